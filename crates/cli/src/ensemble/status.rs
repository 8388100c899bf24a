//! `keepright status`: prints the health of an ensemble as a table or as JSON.

use crate::options::{Global, Hosts};
use comfy_table::{Table, presets};
use keepright_client::status::{EnsembleStatus, Health, QueryOptions, ServerStatus, discover};
use keepright_platform::outln;
use std::process::ExitCode;

pub const HELP: &str = "\
One address is enough, because each server knows the other members. List all servers if their client
ports differ and the server.N lines do not specify them, or if their TLS ports differ. The command
also works with Apache ZooKeeper. Given one address on localhost, it also finds containers that are
published at consecutive ports.

LAG is the number of transactions by which a server is behind the leader. LATENCY is the average and
the maximum request latency since the server started. Each server's links follow the table. A
non-member follows the leader without a vote, because no reconfiguration has added it. HISTORY
SINCE is the earliest time that `keepright history` can read on that server.

Exit codes:
  0  there is a leader, and all servers are healthy
  1  the ensemble serves clients, but there is an alarm, or a server or a link has a problem
  2  the servers that responded have no leader, so they accept no writes
  4  no server reported its role, so the status is unknown

Examples:
  keepright status                                 query the server on this machine
  keepright status one.example.org:2181
  keepright status one,two,three --json | jq .health";

#[derive(clap::Args)]
pub struct Options {
    #[command(flatten)]
    hosts: Hosts,
    /// How long to wait for each response.
    #[arg(long, value_name = "SECONDS", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    timeout: u16,
}

/// The exit code if no server reported its role, or if the query failed.
pub const EXIT_UNKNOWN: u8 = 4;

impl Options {
    /// Queries all servers. Also returns the settings for further queries.
    pub fn discover(&self, global: &Global) -> anyhow::Result<(EnsembleStatus, QueryOptions)> {
        let query = global.query(self.timeout)?;
        Ok((discover(&self.hosts.or(global).servers, &query)?, query))
    }
}

/// Prints the status, and returns an exit code that reflects the health of the ensemble.
pub fn run(options: &Options, global: &Global) -> anyhow::Result<ExitCode> {
    let (ensemble, _) = options.discover(global)?;
    if global.json {
        outln!("{}", serde_json::to_string_pretty(&ensemble)?);
    } else {
        outln!("{}\n", table(&ensemble.servers));
        for server in ensemble.servers.iter().filter(|it| !it.links.is_empty()) {
            let links = server.links.iter().map(|link| format!("  {link}\n"));
            outln!("{}:\n{}", server.name(), String::from_iter(links));
        }
        let leader = keepright_client::status::leader(&ensemble.servers);
        if let Some(reason) = leader.and_then(|it| it.last_election.as_ref()) {
            outln!("last election: {reason}");
        }
        outln!("{}", ensemble.summary);
        for (alarm, servers) in ensemble.alarms() {
            outln!("{alarm} ({servers})");
        }
        for server in &ensemble.servers {
            if let Some(repairs) = &server.repairs {
                outln!("{}: repaired files: {repairs}", server.name());
            }
            for note in server.ignored_configuration.iter().chain(&server.note) {
                outln!("{}: {note}", server.name());
            }
        }
    }
    Ok(ExitCode::from(match ensemble.health {
        Health::Healthy => 0,
        Health::Degraded => 1,
        Health::Down => 2,
        Health::Unknown => EXIT_UNKNOWN,
    }))
}

fn table(servers: &[ServerStatus]) -> String {
    let header = [
        "SERVER",
        "ROLE",
        "ADDRESS",
        "VERSION",
        "EPOCH",
        "ZXID",
        "LAG",
        "CONNECTIONS",
        "LATENCY",
        "HISTORY SINCE",
    ];
    let rows = servers.iter().map(|server| {
        let latency = server.avg_latency_ms.zip(server.max_latency_ms);
        [
            cell(server.id),
            server.role.name().to_owned(),
            cell(server.address.as_ref()),
            cell(server.version.as_ref()),
            cell(server.epoch),
            cell(server.zxid.map(|zxid| format!("{:#x}", zxid.0))),
            cell(server.lag),
            cell(server.connections),
            cell(latency.map(|(average, max)| format!("{average}/{max} ms"))),
            cell(server.history_since.as_ref()),
        ]
    });
    format_table(header, rows)
}

/// Formats a value of a table that may be unknown.
pub fn cell<T: ToString>(value: Option<T>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Formats a table without borders.
pub fn format_table<const N: usize>(
    header: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_header(header).add_rows(rows);
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table.trim_fmt()
}
