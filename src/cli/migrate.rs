//! `keepright migrate`: shows the state of a migration from or to ZooKeeper.

use crate::status::{self, cell, format_table};
use client::status::migration::{self, MigrationStatus, Step};
use client::status::{Health, locate_members, query_all};
use config::Config;
use console::outln;
use std::process::ExitCode;
use std::time::Duration;

const HELP: &str = "\
Run this command before each step of a migration. It changes nothing. The book's chapter
\"Migrating a running ensemble\" describes the steps.

DIGEST shows whether a server's tree equals the leader's. A keepright server compares them after
every transaction that has a digest. A ZooKeeper follower can be compared only if
4lw.commands.whitelist allows `hash`. KEY shows whether a keepright server has zookeeperPeers set.

Exit codes:
  0  one server may be replaced now, in either direction; with --finalize, its key may be removed
  1  the next step is not safe
  4  no server reported its role, or the query failed

Example:
  keepright migrate status one:2181,two:2181,three:2181";

/// The time for which a starting server waits for the versions of its peers.
const VERSION_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(clap::Subcommand)]
pub enum Command {
    /// Show which server runs what, whether the digests agree, and whether the next step is safe.
    #[command(after_help = HELP)]
    Status(Options),
    /// End the migration. The ensemble then rejects ZooKeeper servers, which rules out a rollback.
    #[command(after_help = crate::version::FINALIZE_HELP)]
    Finalize(crate::version::Options),
}

#[derive(clap::Args)]
#[group(skip)]
pub struct Options {
    #[command(flatten)]
    query: status::Options,
    /// Check whether zookeeperPeers may be removed from the next server.
    #[arg(long)]
    finalize: bool,
}

/// Prints the state of the migration. The exit code shows whether the next step is safe.
pub fn status(options: &Options) -> anyhow::Result<ExitCode> {
    let (ensemble, query) = options.query.discover()?;
    let is_unknown = ensemble.health == Health::Unknown;
    let step = if options.finalize {
        Step::Finalize
    } else {
        Step::Replace
    };
    let status = crate::runtime()?.block_on(MigrationStatus::query(ensemble, &query, step));
    if options.query.json {
        outln!("{}", serde_json::to_string_pretty(&status)?);
    } else {
        let rows = status.servers.iter().map(|it| {
            [
                cell(it.status.id),
                it.status.role.name().to_owned(),
                cell(it.status.address.as_ref()),
                cell(it.status.version.as_ref()),
                cell(
                    it.zookeeper_peers
                        .map(|it| if it { "set" } else { "not set" }),
                ),
                cell(it.status.lag),
                cell(
                    it.digests_agree
                        .map(|it| if it { "agrees" } else { "DIFFERS" }),
                ),
            ]
        });
        let header = ["SERVER", "ROLE", "ADDRESS", "RUNS", "KEY", "LAG", "DIGEST"];
        outln!("{}\n", format_table(header, rows));
        for obstacle in &status.obstacles {
            outln!("Not safe: {obstacle}.");
        }
        if let Some(step) = &status.next_step {
            outln!("{step}");
        }
    }
    if is_unknown {
        return Ok(ExitCode::from(status::EXIT_UNKNOWN));
    }
    Ok(ExitCode::from(u8::from(!status.obstacles.is_empty())))
}

/// Fails if another member is a ZooKeeper server of an unsupported version. A member that does not
/// report its version on its plaintext client port is not checked.
pub fn check_versions(config: &Config) -> anyhow::Result<()> {
    let members = config.members.iter().flat_map(|members| members.servers());
    let others = members.filter(|(id, _)| **id != config.my_id);
    let others = others.map(|(id, line)| (id.0, line.clone()));
    let others = locate_members(others, config.client_port.unwrap_or_default());
    let servers = crate::runtime()?.block_on(query_all(others, &VERSION_TIMEOUT.into()));
    match servers.iter().find_map(migration::unsupported_version) {
        Some(problem) => anyhow::bail!("zookeeperPeers is set, but {problem}"),
        None => Ok(()),
    }
}
