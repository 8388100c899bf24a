//! `keepright config check`: validates a configuration without starting a server.

mod preflight;

use crate::options::Global;
use keepright_client::status::{ServerStatus, locate_members, query_all};
use keepright_platform::outln;
use keepright_server::config::{Config, Environment};
use keepright_server::config_check;
use keepright_storage::Layout;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

pub const HELP: &str = "\
The command reads the configuration file, myid, and the keys and certificates that the file refers
to. It also tests whether it can write to the data directories, so run it as the server's user. It
reads the data as a start does, and warns if the memory or the disk is too small for it. It opens no
ports. To check each file of the data directory, use `keepright fsck`.

Exit codes:
  0  a server would start, possibly with warnings
  1  a server would start with warnings, and --strict was given
  2  a server would not start

With --preflight, the command checks whether keepright can replace the ZooKeeper server that runs on
this host: its Java options, the UDP paths, the certificates and a trial recovery. It needs as much
memory as a keepright server. A host responds to the UDP check only while it runs keepright or this
command, so start it on all hosts within the time that --wait specifies.

Exit codes with --preflight:
  0  all checks passed, possibly with warnings
  1  a check failed
  4  no check failed, but the result of a check is unknown

Examples:
  keepright config check /etc/zookeeper/conf/zoo.cfg --preflight
  keepright config check /etc/keepright/zoo.cfg && systemctl restart keepright
  keepright config check zoo.cfg -D myid=2";

const EXIT_WARNINGS: u8 = 1;
const EXIT_INVALID: u8 = 2;
/// The time for which a starting server waits for the status of its peers.
const PEER_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(clap::Subcommand)]
pub enum Command {
    /// Report errors and warnings in a configuration, and the addresses that a server would bind.
    #[command(after_help = HELP)]
    Check(Options),
}

#[derive(clap::Args)]
pub struct Options {
    /// The configuration file (zoo.cfg).
    file: PathBuf,
    /// Override a configuration key, as for `keepright server`.
    #[arg(short = 'D', value_name = "KEY=VALUE")]
    define: Vec<String>,
    /// Exit with code 1 if there are warnings.
    #[arg(long)]
    strict: bool,
    /// Check whether keepright can replace the ZooKeeper server that runs with this file.
    #[arg(long, conflicts_with = "strict")]
    preflight: bool,
    /// How long --preflight waits for the other hosts to respond over UDP.
    #[arg(
        long,
        value_name = "SECONDS",
        default_value_t = 60,
        requires = "preflight"
    )]
    wait: u16,
}

pub fn run(options: &Options, global: &Global) -> ExitCode {
    if options.preflight {
        return preflight::run(options, global);
    }
    let start = Environment::of_process().load_for_start(Some(&options.file), &options.define);
    let (config, errors, warnings) = match start {
        Ok(config) => {
            let mut warnings = [config.warnings.clone(), config_check::warnings(&config)].concat();
            let mut errors = config_check::errors(&config);
            match check_logs(&config) {
                Ok(found) => warnings.extend(found),
                Err(error) => errors.push(error.to_string()),
            }
            match config_check::data_warnings(&config) {
                Ok(found) => warnings.extend(found),
                Err(error) => errors.push(error.to_string()),
            }
            (Some(config), errors, warnings)
        }
        Err(faults) => {
            let errors = [*faults.first].into_iter().chain(faults.others);
            let errors = errors.map(|error| error.to_string()).collect();
            (None, errors, faults.warnings)
        }
    };
    if global.json {
        outln!(
            "{}",
            serde_json::json!({"errors": errors, "warnings": warnings})
        );
    }
    for error in &errors {
        global.note(format_args!("error: {error}"));
    }
    for warning in &warnings {
        global.note(format_args!("warning: {warning}"));
    }
    let Some(config) = config.filter(|_| errors.is_empty()) else {
        global.note("a server would not start");
        return ExitCode::from(EXIT_INVALID);
    };
    for listener in config_check::listeners(&config) {
        global.note(listener);
    }
    let ensemble = match &config.members {
        None => "in standalone mode".to_owned(),
        Some(members) => format!("as one of {} servers", members.servers().len()),
    };
    global.note(format_args!(
        "server {} would start {ensemble}",
        config.my_id
    ));
    if options.strict && !warnings.is_empty() {
        ExitCode::from(EXIT_WARNINGS)
    } else {
        ExitCode::SUCCESS
    }
}

/// Fails if ZooKeeper has probably written its logs to another directory than the configured one.
/// The server would forget transactions that it has acknowledged, and its new logs would prevent a
/// rollback. Returns a warning if that is only possible.
pub fn check_logs(config: &Config) -> anyhow::Result<Option<String>> {
    let Some(missing) = Layout::from(config).missing_logs() else {
        return Ok(None);
    };
    let is_suggested_by_peers = || -> anyhow::Result<bool> {
        let latest = query_peers(config)?.iter().filter_map(|it| it.zxid).max();
        // Only a peer can confirm that an ensemble has never had a client.
        Ok(latest.map_or(missing.snapshots_with_data == 0, |it| {
            it > missing.last_zxid
        }))
    };
    // A purge removes the empty first snapshot of a standalone server, but keeps at least three.
    let is_purged = config.is_standalone() && missing.snapshots_with_data > 1;
    if missing.is_evident || is_purged || missing.is_member && is_suggested_by_peers()? {
        return Err(missing.error.into());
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
