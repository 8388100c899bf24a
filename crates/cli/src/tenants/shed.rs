//! `keepright shed-connections`: closes a percentage of the client connections of one server.

use super::credentials::{Credentials, TIMEOUT};
use crate::data::download;
use anyhow::{Result, bail};
use keepright_platform::outln;
use serde_json::{Value, json};

pub const HELP: &str = "\
The clients reconnect to any server in their connect strings. Use this command to balance the
connections after a restart. It requires the digest or Kerberos credentials of a superuser.

Example:
  keepright shed-connections http://one.example.org:8080 25 --auth super.txt";

#[derive(clap::Args)]
pub struct Options {
    /// The address of the server's AdminServer, such as `http://HOST:8080`.
    url: String,
    /// The percentage of connections to close.
    #[arg(value_parser = clap::value_parser!(u8).range(..=100))]
    percentage: u8,
    /// The server's admin.commandURL.
    #[arg(long, value_name = "PATH", default_value = "/commands")]
    command_url: String,
    #[command(flatten)]
    credentials: Credentials,
}

/// Sends the command, and prints the number of closed connections.
pub fn run(options: &Options) -> Result<()> {
    let Options {
        url, credentials, ..
    } = options;
    let header =
        download::credentials(url, credentials.auth()?, credentials.kerberos.initiator()?)?;
    let path = format!("{}/shed_connections", options.command_url);
    let body = json!({ "percentage": options.percentage }).to_string();
    let response = download::request(url, &path, Some(body), header, &credentials.tls, TIMEOUT)?;
    let fields: Value = serde_json::from_reader(response).unwrap_or_default();
    let Some(count) = fields["connections_shed"].as_u64() else {
        bail!("{url} does not have the command shed_connections; specify a keepright server");
    };
    outln!("connections closed: {count}");
    Ok(())
}
