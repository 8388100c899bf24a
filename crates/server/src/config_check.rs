//! Checks a configuration without starting a server, for `keepright config check`.
//!
//! The checks open no ports and leave no files behind.
//!
//! Spec: `spec/server/tools.md`.

use crate::config::{Config, HttpAddress};
use crate::peer::identity::Identity;
use crate::runtime::machine::memory_limit;
use crate::runtime::setup;
use keepright_data::members::Endpoint;
use keepright_security::tls::ReloadingAcceptor;
use keepright_service::capacity::{ALARM_PERCENT, Resources};
use keepright_storage::{Layout, ZooKeeperCodec, inspect};

/// Returns a message for each directory, key or certificate that would prevent a start.
pub fn errors(config: &Config) -> Vec<String> {
    let mut errors = Vec::new();
    let layout = Layout::from(config);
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

/// Returns warnings about settings that are valid but probably unintended.
pub fn warnings(config: &Config) -> Vec<String> {
    let mut warnings = repeated_ports(config);
    warnings.extend(even_voters(config));
    warnings.extend(raised_limit(config));
    let obstacles = [
        (
            Layout::from(config).history.hours == 0,
            "history.retentionHours=0",
        ),
        (
            config.monitoring.backup_interval.is_none(),
            "admin.snapshot.enabled=false",
        ),
    ];
    for (_, setting) in obstacles.iter().filter(|it| it.0) {
        warnings.push(format!(
            "with {setting}, you cannot rely on the history to bring back znodes; remove the key"
        ));
    }
    warnings
}

/// Reads the data of a server as a start does. Returns its [`capacity_warnings`], and a warning if
/// the server would need a repair.
///
/// # Errors
/// Returns the error that would prevent the start.
pub fn data_warnings(config: &Config) -> Result<Vec<String>, crate::RunError> {
    let layout = Layout::from(config);
    if layout.is_too_large_beside_server() {
        layout.check_directories()?;
        let warning = "the data was not checked, because its tree does not fit in the memory \
                       beside the running server";
        return Ok(vec![warning.to_owned()]);
    }
    let digests = config.service.digests;
    let codec = ZooKeeperCodec { digests };
    let trial = inspect::trial_recovery(&layout, &codec, crate::on_corruption(config))?;
    crate::check_data(config, &trial.storage)?;
    let mut warnings = capacity_warnings(&layout, Some(config), trial.tree.logical_size());
    if trial.storage.corruption.is_some() {
        let warning = "transactions are missing, so the server would serve only after it has \
                       fetched them from its peers; `keepright fsck` shows the cause";
        warnings.push(warning.to_owned());
    }
    Ok(warnings)
}

/// Returns a warning for each resource whose capacity a tree of `logical_size` bytes nearly fills or
/// exceeds. Without a configuration, the server may use all of this machine.
pub fn capacity_warnings(
    layout: &Layout,
    config: Option<&Config>,
    logical_size: u64,
) -> Vec<String> {
    let max_disk_bytes = config.and_then(|it| it.disk_bytes).unwrap_or(u64::MAX);
    let resources = Resources {
        data_bytes: config.and_then(|it| it.data_bytes),
        ..Resources::new(
            memory_limit(config.and_then(|it| it.memory_bytes)),
            inspect::space(layout, max_disk_bytes).filter(|_| max_disk_bytes > 0),
        )
    };
    let capacities = [
        ("memory", resources.data_bytes_in_memory()),
        ("volume of dataDir", resources.data_bytes_on_disk()),
    ];
    let warning = |(place, capacity): (&str, Option<u64>)| {
        let capacity = capacity.filter(|it| logical_size > it / 100 * ALARM_PERCENT)?;
        Some(format!(
            "there are {logical_size} bytes of data, and the {place} allows {capacity}; a full \
             ensemble refuses new data, so delete znodes, or enlarge the {place}"
        ))
    };
    capacities.into_iter().filter_map(warning).collect()
}

/// Returns a warning if the settings admit more data than fits twice in the memory.
fn raised_limit(config: &Config) -> Option<String> {
    let configured = memory_limit(config.memory_bytes)?;
    let memory = configured.min(memory_limit(None).unwrap_or(u64::MAX));
    let safe = Resources::safe_data_bytes(memory);
    let admitted = setup::resources(config, Some(configured), None).data_bytes_in_memory()?;
    let key = match config.data_bytes {
        Some(_) => "admission.dataBytes",
        None => "admission.memoryBytes",
    };
    (admitted > safe).then(|| {
        format!(
            "{key} admits {admitted} bytes of data, but only {safe} fit twice in {memory} bytes of \
             memory. A server holds two trees while it catches up from a snapshot, so the system \
             may then kill it; enlarge the memory, or remove the key"
        )
    })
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
        let host = (!config.peers.listen_on_all_ips).then_some(host);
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
