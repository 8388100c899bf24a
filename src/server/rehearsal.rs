//! What a start would say of a configuration, and where it would listen, without one.
//!
//! Spec: `spec/6-server.md`, "Configuration". What it must never do: open a port or the data, or write anything.

use config::{Config, HttpPlace};
use members::Endpoint;
use peer::channel::system_random;
use tls::FreshAcceptor;

/// What would stop the start although the configuration makes sense: files that cannot be used.
pub fn problems(config: &Config) -> Vec<String> {
    let directories = match config.make_directories {
        true => Ok(()),
        false => storage::Layout::from(config).must_exist(),
    };
    let admin = config.monitoring.admin.as_ref();
    let ports = config.security.tls.iter();
    let ports = ports.chain(admin.and_then(|admin| admin.tls.as_ref()));
    let peers = crate::runtime::transport(config, 0, system_random());
    [
        directories.map_err(|error| error.to_string()).err(),
        peers.err(),
    ]
    .into_iter()
    .flatten()
    .chain(ports.filter_map(|tls| FreshAcceptor::new(tls).err()))
    .collect()
}

/// What does no harm here, and elsewhere: ZooKeeper needs two ports for each server, and Curator's clients do not follow members with one.
pub fn oddities(config: &Config) -> Vec<String> {
    let servers = config.members.iter().flat_map(|members| members.servers());
    let one_port = servers.filter(|(_, address)| {
        let mut places = address.addresses.iter();
        places.any(|place| place.peer.port == place.election_port)
    });
    one_port
        .map(|(id, address)| {
            let port = address.peer().port;
            format!("server.{id} has port {port} twice, and clients with Curator cannot follow that; write another one as the second")
        })
        .collect()
}

/// Where the server would listen, and for whom.
pub fn places(config: &Config) -> Vec<String> {
    let mut places = Vec::new();
    let mut put = |whom: &str, protocol: &str, host: Option<&str>, port: u16| {
        let host = host.filter(|host| !host.is_empty());
        let at = host.map_or(format!("port {port}, all addresses"), |host| {
            let host = host.to_owned();
            Endpoint { host, port }.to_string()
        });
        places.push(format!("{whom}: {protocol}, {at}"));
    };
    if let Some(port) = config.client_port {
        put("clients", "TCP", config.client_address.as_deref(), port);
    }
    if let Some(tls) = &config.security.tls {
        put("clients", "TLS", tls.address.as_deref(), tls.port);
    }
    let members = config.members.as_ref();
    let own = members.and_then(|members| members.servers().get(&config.my_id));
    for place in own.into_iter().flat_map(|own| &own.addresses) {
        let host = place.peer.host.as_str();
        let host = Some(host).filter(|_| !config.peers.everywhere);
        put("other servers", "UDP", host, place.peer.port);
    }
    let mut http = |whom, protocol, HttpPlace { host, port, .. }: &HttpPlace| {
        put(whom, protocol, host.as_deref(), *port);
    };
    if let Some(admin) = &config.monitoring.admin {
        http("the AdminServer", admin.protocol(), &admin.place);
    }
    if let Some(metrics) = &config.monitoring.metrics {
        http("Prometheus", "HTTP", &metrics.place);
    }
    places
}
