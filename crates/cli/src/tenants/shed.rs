//! `keepright shed-connections`: closes a percentage of the client connections of a server.

use crate::options::{Global, Hosts};
use anyhow::{Result, anyhow};
use keepright_client::operator::Command;
use serde_json::json;
use std::io;

pub const HELP: &str = "\
The clients reconnect to any server in their connect strings. Use this command to balance the
connections after a restart. It requires the credentials of a superuser, and affects only the named
servers.

Example:
  keepright shed-connections one.example.org 25 --auth super.txt";

#[derive(clap::Args)]
pub struct Options {
    #[command(flatten)]
    hosts: Hosts,
    /// The percentage of connections to close.
    #[arg(value_parser = clap::value_parser!(u8).range(..=100))]
    percentage: u8,
}

/// Sends the command, and prints the number of closed connections.
pub fn run(options: &Options, global: &Global) -> Result<()> {
    let login = global.login()?;
    let percentage = options.percentage;
    for server in options.hosts.or(global).servers {
        let shed = || -> io::Result<u64> {
            let response = login.command(&server, &Command::Shed { percentage })?;
            Ok(serde_json::from_reader(response)?)
        };
        let count = shed().map_err(|error| anyhow!("{server}: {error}"))?;
        let json = json!({"address": server.to_string(), "closed": count});
        global.print(format!("connections closed: {count}"), json);
    }
    Ok(())
}
