//! Checks a configuration without starting a server, for `keepright config check`.
//!
//! The checks open no ports, read no data files and leave no files behind.
//!
//! Spec: `spec/server/server.md`.

use crate::config::{Config, HttpAddress};
use crate::peer::identity::Identity;
use keepright_security::tls::ReloadingAcceptor;
use keepright_wire::members::Endpoint;

/// Returns a message for each directory, key or certificate that would prevent a start.
pub fn errors(config: &Config) -> Vec<String> {
    let mut errors = Vec::new();
    let layout = keepright_storage::Layout::from(config);
    let missing = layout.must_exist().err();
    let missing = missing.filter(|_| !config.create_directories);
    let unusable = missing.or_else(|| layout.check_access().err());
    errors.extend(unusable.map(|error| error.to_string()));
    errors.extend(credential_errors(config));
    errors
}

/// Returns a message for each key or certificate that would prevent a start.
pub fn credential_errors(config: &Config) -> Vec<String> {
    let mut errors = Vec::from_iter(Identity::load(config).err().map(|error| error.to_string()));
    let admin = config.monitoring.admin.iter().flat_map(|admin| &admin.tls);
    let metrics = config.monitoring.metrics.iter().flat_map(|it| &it.tls);
    for tls in config.security.tls.iter().chain(admin).chain(metrics) {
        errors.extend(
            ReloadingAcceptor::new(tls)
                .err()
                .map(|error| error.to_string()),
        );
    }
    errors
}

/// Returns warnings about a member list that is valid but probably unintended.
pub fn warnings(config: &Config) -> Vec<String> {
    let mut warnings = repeated_ports(config);
    warnings.extend(even_voters(config));
    warnings
}

/// Returns a warning if the number of voters is even. Weighted groups have no such simple rule.
fn even_voters(config: &Config) -> Option<String> {
    let membership = config.members.as_ref()?.membership();
    let voters = membership.voters.len();
    if voters == 0 || !voters.is_multiple_of(2) || membership.groups().next().is_some() {
        return None;
    }
    let fewer = voters - 1;
    let needed = voters / 2 + 1;
    Some(format!(
        "the ensemble has an even number of voters: a quorum needs {needed} of the {voters}, so it \
         tolerates no more failures than an ensemble of {fewer}; add a voter, or make one an observer"
    ))
}

/// Returns a warning for each server whose peer port and election port are equal.
///
/// keepright accepts such a line, but ZooKeeper needs two ports, and Curator clients cannot track a
/// member that has only one.
fn repeated_ports(config: &Config) -> Vec<String> {
    let servers = config.members.iter().flat_map(|members| members.servers());
    let one_port = servers.filter(|(_, address)| {
        let mut addresses = address.addresses.iter();
        addresses.any(|address| address.peer.port == address.election_port)
    });
    one_port
        .map(|(id, address)| {
            let port = address.peer().port;
            format!("server.{id} has port {port} twice, which Curator clients cannot handle; choose a different election port")
        })
        .collect()
}

/// Describes each address on which the server would listen, with its purpose and protocol.
pub fn listeners(config: &Config) -> Vec<String> {
    let mut lines = Vec::new();
    let mut put = |purpose: &str, protocol: &str, host: Option<&str>, port: u16| {
        let host = host.filter(|host| !host.is_empty());
        let at = host.map_or(format!("port {port}, all addresses"), |host| {
            let host = host.to_owned();
            Endpoint { host, port }.to_string()
        });
        lines.push(format!("{purpose}: {protocol}, {at}"));
    };
    let security = &config.security;
    if let Some(port) = config.client_port {
        let protocol = if security.port_unification {
            "TCP and TLS"
        } else {
            "TCP"
        };
        put("clients", protocol, config.client_address.as_deref(), port);
    }
    if let Some(port) = security.secure_port {
        put("clients", "TLS", security.secure_address.as_deref(), port);
    }
    let members = config.members.as_ref();
    let own = members.and_then(|members| members.servers().get(&config.my_id));
    for address in own.into_iter().flat_map(|own| &own.addresses) {
        let host = address.peer.host.as_str();
        let host = Some(host).filter(|_| !config.peers.listen_on_all_ips);
        put("other servers", "UDP", host, address.peer.port);
    }
    let mut http = |purpose, protocol, HttpAddress { host, port, .. }: &HttpAddress| {
        put(purpose, protocol, host.as_deref(), *port);
    };
    if let Some(admin) = &config.monitoring.admin {
        http("the AdminServer", admin.protocol(), &admin.address);
    }
    for metrics in &config.monitoring.metrics {
        http("Prometheus", metrics.protocol(), &metrics.address);
    }
    lines
}
