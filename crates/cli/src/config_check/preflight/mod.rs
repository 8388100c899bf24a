//! `keepright config check --preflight`: checks whether keepright can replace the ZooKeeper server
//! that runs on this host.
//!
//! Each check uses the code that a starting server uses. No check writes a file.
//!
//! Spec: `spec/server/replacement.md`.

mod java;
mod udp;

use super::{Options, check_logs};
use crate::ensemble::status::EXIT_UNKNOWN;
use crate::options::Global;
use keepright_data::members::PeerAddress;
use keepright_server::config::{Config, Credentials};
use keepright_server::config_check;
use keepright_server::peer::identity::Identity;
use keepright_service::tenants::LIMITS_PATH;
use keepright_storage::inspect::trial_recovery;
use keepright_storage::{Layout, OnCorruption, ZooKeeperCodec, ZooKeeperProcess};
use keepright_types::ServerId;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, UNIX_EPOCH};

/// The remaining validity below which a certificate could expire during the replacement.
const MIN_VALID_DAYS: i64 = 7;

/// The result of a check, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Passed,
    Warning,
    Unknown,
    Failed,
}

/// An outcome and its explanation.
type Finding = (Outcome, String);

/// Prints the result of each check. The exit code reflects the worst one.
pub fn run(options: &Options, global: &Global) -> ExitCode {
    let mut worst = Outcome::Passed;
    let mut report = |check: &str, findings: Vec<Finding>| {
        for (outcome, text) in findings {
            let label = match outcome {
                Outcome::Passed => "ok",
                Outcome::Warning => "warning",
                Outcome::Unknown => "UNKNOWN",
                Outcome::Failed => "FAILED",
            };
            let json =
                serde_json::json!({"check": check, "outcome": label.to_lowercase(), "text": text});
            global.print(format!("{label:9}{check:15}{text}"), json);
            worst = worst.max(outcome);
        }
    };
    let loaded = load(&options.file, &options.define);
    report("configuration", configuration(&loaded));
    let process = ZooKeeperProcess::all().find(|it| it.is_configured_by(&options.file));
    report("Java process", java::check(process.as_ref(), options));
    if let Ok(config) = &loaded {
        // This check comes before the slow ones, because the other hosts wait for it.
        let wait = Duration::from_secs(options.wait.into());
        report("UDP", udp::check(config, wait));
        report("certificates", certificates(config));
        report("recovery", recovery(config));
    } else {
        for check in ["UDP", "certificates", "recovery"] {
            let text = "this check needs a valid configuration".to_owned();
            report(check, vec![(Outcome::Unknown, text)]);
        }
    }
    let (code, verdict) = match worst {
        Outcome::Passed | Outcome::Warning => (0, "Ready: all checks of this host passed."),
        Outcome::Unknown => (EXIT_UNKNOWN, "Unknown: some checks were not possible."),
        Outcome::Failed => (1, "Not ready: do not stop ZooKeeper on this host."),
    };
    global.note(format_args!("\n{verdict}"));
    ExitCode::from(code)
}

/// Loads the configuration, or returns all errors.
fn load(file: &Path, overrides: &[String]) -> Result<Config, Vec<String>> {
    Config::examine(file, overrides).map_err(|errors| {
        let all = [*errors.first].into_iter().chain(errors.others);
        all.map(|error| error.to_string()).collect()
    })
}

fn findings(outcome: Outcome, texts: impl IntoIterator<Item = String>) -> Vec<Finding> {
    texts.into_iter().map(|text| (outcome, text)).collect()
}

fn servers(config: &Config) -> impl Iterator<Item = (ServerId, &PeerAddress)> {
    let servers = config.members.iter().flat_map(|members| members.servers());
    servers.map(|(id, line)| (*id, line))
}

fn configuration(loaded: &Result<Config, Vec<String>>) -> Vec<Finding> {
    let config = match loaded {
        Ok(config) => config,
        Err(errors) => return findings(Outcome::Failed, errors.clone()),
    };
    let mut all = findings(Outcome::Warning, config.warnings.clone());
    all.push((
        Outcome::Passed,
        format!("it is valid for server {}", config.my_id),
    ));
    all
}

fn certificates(config: &Config) -> Vec<Finding> {
    let errors = config_check::credential_errors(config);
    if !errors.is_empty() {
        return findings(Outcome::Failed, errors);
    }
    let mut all = vec![(
        Outcome::Passed,
        "all configured keys and stores are usable".to_owned(),
    )];
    if !matches!(config.peers.credentials, Some(Credentials::Certificates(_))) {
        return all;
    }
    let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() as i64;
    let expiries = Identity::load(config)
        .into_iter()
        .flat_map(|it| it.expiries);
    for expiry in expiries.filter(|it| it.at < now + MIN_VALID_DAYS * 86_400) {
        let text = format!(
            "{} expires within {MIN_VALID_DAYS} days; renew it",
            expiry.what
        );
        all.push((Outcome::Warning, text));
    }
    all
}

fn recovery(config: &Config) -> Vec<Finding> {
    let warning = match check_logs(config) {
        Ok(warning) => warning,
        Err(error) => return vec![(Outcome::Failed, error.to_string())],
    };
    let digests = config.service.digests;
    let layout = Layout::from(config);
    // A new server would start, but a server that replaces ZooKeeper must find its data.
    let trial = Layout::existing(&layout.data_dir, Some(&layout.log_dir))
        .and_then(|_| trial_recovery(&layout, &ZooKeeperCodec { digests }, OnCorruption::Fail));
    match trial {
        Ok(trial) => {
            if let Err(error) = keepright_server::check_data(config, &trial.storage) {
                return vec![(Outcome::Failed, error.to_string())];
            }
            let last = trial.storage.history.last_zxid();
            let of_size =
                config_check::capacity_warnings(&layout, Some(config), trial.tree.logical_size());
            let warnings = warning.into_iter().chain(trial.warnings).chain(of_size);
            // ZooKeeper does not reserve this znode for the superuser.
            let limits = trial.tree.contains(LIMITS_PATH).then(|| {
                format!("keepright will apply the rate limits in {LIMITS_PATH}; check its data")
            });
            let mut all = findings(Outcome::Warning, warnings.chain(limits));
            all.push((
                Outcome::Passed,
                format!("the data is readable up to zxid {:#x}", last.0),
            ));
            all
        }
        Err(error) => vec![(Outcome::Failed, error.to_string())],
    }
}
