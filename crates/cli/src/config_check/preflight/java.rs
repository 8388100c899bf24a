//! Checks the settings of a running ZooKeeper process.
//!
//! ZooKeeper takes settings from `zoo.cfg` and from Java system properties. keepright would
//! silently lose the latter. Their values can be passwords, so a missing option is reported only by
//! name.

use super::{Finding, Options, Outcome, findings, load};
use keepright_server::config::Config;
use keepright_storage::ZooKeeperProcess;
use std::collections::BTreeMap;
use std::path::Path;

/// The prefixes of the system properties that can configure ZooKeeper.
const PREFIXES: [&str; 4] = ["zookeeper.", "jute.", "java.security.", "readonlymode."];
const MAX_BUFFER: &str = "jute.maxbuffer";
const DEFAULT_MAX_BUFFER: &str = "jute.maxbuffer=1048575";

/// Checks that keepright would have the user and the settings of `process`.
pub(super) fn check(process: Option<&ZooKeeperProcess>, options: &Options) -> Vec<Finding> {
    let Some(process) = process else {
        let text = "no visible ZooKeeper process uses this file; run the command on its host or \
                    in its container, as its user";
        return vec![(Outcome::Unknown, text.to_owned())];
    };
    let mut all = match process.java_options() {
        Ok(java) => compare(&options.file, &options.define, &settings(&java)),
        Err(reason) => vec![(Outcome::Unknown, reason.to_owned())],
    };
    if process.user() != keepright_platform::process::user_id() {
        let text = "ZooKeeper runs as another user; run this command and keepright as that user";
        all.push((Outcome::Unknown, text.to_owned()));
    }
    all
}

/// Returns ZooKeeper's settings among Java options, as `key=value`. The last value of a key counts.
fn settings(java: &[String]) -> Vec<String> {
    let properties = java.iter().filter_map(|option| option.strip_prefix("-D"));
    let relevant = properties.filter(|it| PREFIXES.iter().any(|prefix| it.starts_with(prefix)));
    let by_key = BTreeMap::from_iter(relevant.map(|it| (key(it), it.to_owned())));
    by_key.into_values().collect()
}

fn key(setting: &str) -> &str {
    setting.split_once('=').map_or(setting, |(key, _)| key)
}

/// Reports each of the Java `settings` that would change keepright's configuration.
fn compare(file: &Path, overrides: &[String], settings: &[String]) -> Vec<Finding> {
    let with = |settings: &[String]| {
        let config = load(file, &[overrides, settings].concat());
        config.map(|config| Config {
            warnings: Vec::new(),
            ..config
        })
    };
    let planned = with(&[]);
    let running = with(settings);
    let mut problems = Vec::new();
    match &running {
        Err(_) if running == planned => {
            return vec![(
                Outcome::Unknown,
                "this check needs a valid configuration".to_owned(),
            )];
        }
        Err(errors) => problems.extend(errors.iter().map(|it| format!("with its options: {it}"))),
        Ok(_) if running == planned => {}
        Ok(_) => {
            // Some settings have an effect only together, so remove them one at a time.
            let mut needed = settings.to_vec();
            for setting in settings {
                let others = Vec::from_iter(needed.iter().filter(|it| *it != setting).cloned());
                if with(&others) == running {
                    needed = others;
                }
            }
            problems.extend(needed.iter().map(|setting| {
                let option = key(setting);
                let key = option.strip_prefix("zookeeper.").unwrap_or(option);
                format!("ZooKeeper runs with -D{option}; copy its value to a line {key}=VALUE")
            }));
        }
    }
    let has_limit = settings.iter().any(|it| key(it) == MAX_BUFFER);
    if !has_limit && with(&[DEFAULT_MAX_BUFFER.to_owned()]) != planned {
        problems.push(format!(
            "ZooKeeper ignores {MAX_BUFFER} in the file, so the servers would have different \
             limits; remove the line, or restart ZooKeeper with -D{MAX_BUFFER}"
        ));
    }
    if problems.is_empty() {
        let text = "keepright needs no further setting from the Java options";
        return vec![(Outcome::Passed, text.to_owned())];
    }
    findings(Outcome::Failed, problems)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_option_fails_only_if_it_changes_the_configuration() {
        use Outcome::{Failed, Passed};
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zoo.cfg");
        let large = "jute.maxbuffer=4000000";
        for (line, java, outcome, text) in [
            (
                "",
                "-Xmx1g -Dzookeeper.log.dir=/x -Dzookeeper.forceSync=no",
                Passed,
                "",
            ),
            (
                "",
                "-Dzookeeper.log.dir=/x -Dzookeeper.skipACL=yes",
                Failed,
                "line skipACL=VALUE",
            ),
            ("", "-Dreadonlymode.enabled=true", Failed, "readonlymode"),
            ("", "-Dzookeeper.fips-mode=true", Failed, "not supported"),
            (
                large,
                "-Djute.maxbuffer=5000 -Djute.maxbuffer=4000000",
                Passed,
                "",
            ),
            (large, "-Djute.maxbuffer=5000000", Failed, "copy its value"),
            (large, "", Failed, "different limits"),
        ] {
            let servers = "server.1=a:1:2;3\nserver.2=b:1:2;3";
            let content = format!(
                "dataDir={}\n{servers}\n{line}",
                keepright_server::config::escape_path(dir.path())
            );
            std::fs::write(&file, content).unwrap();
            let java = Vec::from_iter(java.split(' ').map(str::to_owned));
            let found = compare(&file, &["myid=1".to_owned()], &settings(&java));
            let is_expected = |it: &Finding| it.0 == outcome && it.1.contains(text);
            assert!(
                matches!(&found[..], [it] if is_expected(it)),
                "{java:?}: {found:?}"
            );
        }
    }
}
