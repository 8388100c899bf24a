//! `keepright ready`: a health check of one server, for containers that have no other tools.

use crate::options::{Global, Hosts};
use anyhow::{Result, anyhow, bail};
use keepright_client::status::{QueryOptions, Role, ServerStatus, query};
use keepright_data::members::Endpoint;
use keepright_server::config::Environment;

pub const HELP: &str = "\
A server is ready if it serves clients, counts toward a quorum, and its disk is not stalled. Unlike
`keepright status`, the command ignores the other servers.

Without an address, the command checks the server that `keepright server` starts with the same
environment variables.

Exit codes:
  0  the server is ready
  1  the server is not ready, or did not respond

Examples:
  keepright ready one.example.org:2181";

#[derive(clap::Args)]
pub struct Options {
    #[command(flatten)]
    hosts: Hosts,
    /// How long to wait for each response.
    #[arg(long, value_name = "SECONDS", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    timeout: u16,
}

/// Prints the role of the server if it is ready, and fails otherwise.
pub fn run(options: &Options, global: &Global) -> Result<()> {
    let addresses = match options.hosts.hosts.as_ref().or(global.server.as_ref()) {
        Some(hosts) => hosts.servers.clone(),
        None => vec![local_address()?],
    };
    let query = global.query(options.timeout)?;
    for address in &addresses {
        let role = check(address, &query)?.role.name();
        let json = serde_json::json!({"address": address.to_string(), "role": role});
        global.print(format!("{address} is ready: {role}"), json);
    }
    Ok(())
}

/// Returns the status of the server at `address`, or the reason why it is not ready.
pub fn check(address: &Endpoint, options: &QueryOptions) -> Result<ServerStatus> {
    let server = crate::runtime()?.block_on(query(address, options));
    let serves = server.role.serves() || server.role == Role::ReadOnly;
    let mut alarms = server.alarms.iter();
    let alarm =
        alarms.find(|it| it.kind.prevents_readiness() || !serves && !it.kind.is_early_warning());
    match server.note.as_ref().or(alarm.map(|it| &it.text)) {
        Some(problem) => bail!("{address} is not ready: {problem}"),
        None if !serves => bail!("{address} is not ready: it does not serve clients"),
        None => Ok(server),
    }
}

/// Returns the client address that the environment variables configure.
fn local_address() -> Result<Endpoint> {
    let config = Environment::of_process().load(None, &[])?;
    let port = config.client_port.ok_or_else(|| {
        anyhow!("the server has no plaintext port; pass its TLS address and --tls-ca")
    })?;
    let host = config.client_address.unwrap_or_default();
    let mut address = Endpoint { host, port };
    if address.is_wildcard() {
        "127.0.0.1".clone_into(&mut address.host);
    }
    Ok(address)
}
