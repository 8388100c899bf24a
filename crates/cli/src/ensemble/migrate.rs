//! `keepright migrate`: shows the state of a migration from or to ZooKeeper.

use crate::ensemble::preflight;
use crate::ensemble::status::{self, cell, format_table};
use crate::options::Global;
use keepright_client::status::migration::{self, MigrationStatus, Step};
use keepright_client::status::{
    EnsembleStatus, Health, QueryOptions, ServerStatus, locate_members, query_all,
};
use keepright_platform::outln;
use keepright_server::config::Config;
use keepright_storage::Layout;
use keepright_types::ServerId;
use std::process::ExitCode;
use std::time::Duration;

const HELP: &str = "\
Run this command before each step of a migration. It changes no znode. The book's chapter
\"Migrating a running ensemble\" describes the steps.

If the leader has received any write, the command opens and closes a session on each server, which
shows that writes still commit.

Run it on the host that you will replace, as ZooKeeper's user. It then also checks the configuration
of that server. Lines that start with \"Unknown\" list what it could not check.

DIGEST shows whether a server's tree equals the leader's. A keepright server compares them after
every transaction that has a digest. A ZooKeeper follower can be compared only if
4lw.commands.whitelist allows `hash`. KEY shows whether a keepright server has zookeeperPeers set.

Exit codes:
  0  one server may be replaced now, in either direction; with --finalize, you may finalize
  1  the next step is not safe
  4  the roles, the quorum rule or the configurations of all servers are unknown

Example:
  keepright migrate status one:2181,two:2181,three:2181";

/// The time for which a starting server waits for the status of its peers.
const PEER_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(clap::Subcommand)]
pub enum Command {
    /// Check whether keepright can replace the ZooKeeper server that runs on this host.
    #[command(after_help = preflight::HELP)]
    Preflight(preflight::Options),
    /// Show which server runs what, whether the digests agree, and whether the next step is safe.
    #[command(after_help = HELP)]
    Status(Options),
    /// End the migration. The ensemble then rejects ZooKeeper servers, which rules out a rollback.
    #[command(after_help = crate::ensemble::version::FINALIZE_HELP)]
    Finalize(crate::ensemble::version::Options),
}

#[derive(clap::Args)]
#[group(skip)]
pub struct Options {
    #[command(flatten)]
    query: status::Options,
    /// Check the replacement of this server. By default, the ensemble must be able to spare any
    /// one.
    #[arg(long, value_name = "ID", conflicts_with = "finalize")]
    replace: Option<u64>,
    /// Check whether the migration may be finalized.
    #[arg(long)]
    finalize: bool,
}

/// Prints the state of the migration. The exit code shows whether the next step is safe.
pub fn status(options: &Options, global: &Global) -> anyhow::Result<ExitCode> {
    let (ensemble, query) = options.query.discover(global)?;
    let is_unknown = ensemble.health == Health::Unknown;
    let step = if options.finalize {
        Step::Finalize
    } else if let Some(id) = options.replace {
        Step::ReplaceOnly(ServerId(id))
    } else {
        Step::Replace
    };
    let status = evaluate(ensemble, &query, step)?;
    if global.json {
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
        for unknown in &status.unknowns {
            outln!("Unknown: {unknown}.");
        }
        for obstacle in &status.obstacles {
            outln!("Not safe: {obstacle}.");
        }
        if let Some(step) = &status.next_step {
            outln!("{step}");
        } else if status.obstacles.is_empty() {
            outln!("There is too little evidence to allow the next step.");
        }
    }
    if is_unknown || (status.obstacles.is_empty() && status.next_step.is_none()) {
        return Ok(ExitCode::from(status::EXIT_UNKNOWN));
    }
    Ok(ExitCode::from(u8::from(!status.obstacles.is_empty())))
}

/// Collects the evidence for `step` from the servers and from this host.
pub fn evaluate(
    ensemble: EnsembleStatus,
    query: &QueryOptions,
    step: Step,
) -> std::io::Result<MigrationStatus> {
    MigrationStatus::query(ensemble, query, step, preflight::check_local_servers)
}

/// Fails if another member is a ZooKeeper server of an unsupported version. A member that does not
/// report its version on its plaintext client port is not checked.
pub fn check_versions(config: &Config) -> anyhow::Result<()> {
    match query_peers(config)?
        .iter()
        .find_map(migration::unsupported_version)
    {
        Some(problem) => anyhow::bail!("zookeeperPeers is set, but {problem}"),
        None => Ok(()),
    }
}

/// Fails if ZooKeeper has probably written its logs to another directory than the configured one.
/// The server would forget transactions that it has acknowledged, and its new logs would prevent a
/// rollback. Returns a warning if that is only possible.
pub fn check_logs(config: &Config) -> anyhow::Result<Option<String>> {
    let Some(missing) = Layout::from(config).missing_logs() else {
        return Ok(None);
    };
    if missing.has_advanced {
        return Err(missing.error.into());
    }
    if config.service.is_migrating {
        let latest = query_peers(config)?.iter().filter_map(|it| it.zxid).max();
        if latest.is_none_or(|it| it > missing.last_zxid) {
            return Err(missing.error.into());
        }
    }
    Ok(Some(missing.error.to_string()))
}

/// Returns the status of the other members.
fn query_peers(config: &Config) -> anyhow::Result<Vec<ServerStatus>> {
    let members = config.members.iter().flat_map(|members| members.servers());
    let others = members.filter(|(id, _)| **id != config.my_id);
    let others = others.map(|(id, line)| (id.0, line.clone()));
    let others = locate_members(others, config.client_port.unwrap_or_default());
    Ok(crate::runtime()?.block_on(query_all(others, &PEER_TIMEOUT.into())))
}
