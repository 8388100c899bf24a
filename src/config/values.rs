//! Validates values. Numbers, booleans and hosts are parsed as ZooKeeper parses them.
//!
//! An invalid boolean is an error. It is never treated as `false`.
//!
//! Spec: `spec/server/server.md`. Differs from ZooKeeper: D46 in `spec/deviations.toml`.

use crate::error::ConfigError;
use crate::four_letter::all_commands;
use crate::keys::Kind;
use crate::parser::{Parser, items};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use tracing_subscriber::EnvFilter;
use types::storage::Compression;

/// The metrics provider that enables the Prometheus endpoint.
pub(crate) const PROMETHEUS: &str =
    "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
/// The metrics providers that ZooKeeper includes.
const METRICS_PROVIDERS: [&str; 3] = [
    "org.apache.zookeeper.metrics.impl.DefaultMetricsProvider",
    "org.apache.zookeeper.metrics.impl.NullMetricsProvider",
    PROMETHEUS,
];

impl Parser {
    /// Validates a value. Returns it in the syntax that [`Self::get`] parses, or `None` if it is
    /// ignored.
    pub(crate) fn validate(
        &mut self,
        kind: Kind,
        key: &str,
        value: &str,
    ) -> Result<Option<String>, ConfigError> {
        // ZooKeeper's own files may use -1 to select the default.
        if value == "-1" && matches!(key, "minSessionTimeout" | "maxSessionTimeout") {
            return Ok(None);
        }
        Ok(Some(match kind {
            Kind::Switch => self.switch(key, value)?.to_string(),
            Kind::Clamped(least, _) if value.parse().is_ok_and(|n: i64| n < least as i64) => {
                self.warn(key, &format!("is {value}; using the minimum {least}"));
                least.to_string()
            }
            Kind::Number(least, most) | Kind::Clamped(least, most) => {
                self.number(key, value, least, most)?.to_string()
            }
            Kind::Host => host(value),
            Kind::Text => value.trim().to_owned(),
            Kind::Other => return self.validate_other(key, value),
        }))
    }

    /// Like [`Self::validate`], for a key with a syntax of its own.
    fn validate_other(&mut self, key: &str, value: &str) -> Result<Option<String>, ConfigError> {
        let lowercase = value.to_ascii_lowercase();
        let unknown = |hint| Err(self.error(&format!("{key} is `{value}`"), hint));
        let invalid =
            |problem: &str, hint| Err(self.error(&format!("{key}: `{value}` {problem}"), hint));
        let mut valid = value.to_owned();
        match key {
            "dataDir" | "dataLogDir" if value.is_empty() => {
                return Err(self.error(&format!("{key} is empty"), "specify a directory"));
            }
            "bootstrapWait" if lowercase != "forever" && value.parse::<u32>().is_err() => {
                return unknown("write a number of milliseconds, or forever");
            }
            "bootstrapWait" => valid = lowercase,
            "peerType" if !matches!(&*lowercase, "participant" | "observer") => {
                return unknown("write participant or observer");
            }
            "peerType" => valid = lowercase,
            "snapshot.compression.method" if Compression::from_name(value).is_none() => {
                return unknown("write gz or snappy, or leave it empty");
            }
            // ZooKeeper treats every value except `no` as yes. We reject `false`, because its
            // author intends the opposite.
            "leaderServes" if matches!(&*lowercase, "yes" | "true" | "no") => {
                valid = (lowercase != "no").to_string()
            }
            "skipACL" if value == "no" => valid = false.to_string(),
            "skipACL" if value == "yes" => {
                let what = "disables all ACL checks, so every client may do everything";
                self.warn(key, what);
                valid = true.to_string();
            }
            "leaderServes" | "skipACL" => return unknown("write yes or no"),
            "jute.maxbuffer" => match self.number(key, value, 1 << 10, i32::MAX as u64) {
                Ok(bytes) => valid = bytes.to_string(),
                // ZooKeeper ignores this key in a file, so existing files may contain any value.
                Err(_) => {
                    self.warn(key, &format!("is `{value}`; using the default"));
                    return Ok(None);
                }
            },
            "4lw.commands.whitelist" => self.check_commands(key, value),
            "admin.commandURL" if !value.starts_with('/') || value.len() < 2 => {
                return invalid("is not a URL path", "write a path such as /commands");
            }
            "admin.znodeBrowser" if !matches!(&*lowercase, "off" | "local" | "all") => {
                return unknown("write off, local or all");
            }
            "admin.znodeBrowser" => valid = lowercase,
            "metricsProvider.className" if !METRICS_PROVIDERS.contains(&value) => {
                let hint = "specify one of ZooKeeper's own providers, or remove the line";
                return invalid("is invalid", hint);
            }
            "logLevel" => {
                if let Err(error) = EnvFilter::try_new(value) {
                    let hint = "write error, warn, info, debug or trace";
                    return invalid(&format!("is invalid: {error}"), hint);
                }
            }
            _ => {}
        }
        Ok(Some(valid))
    }

    /// Warns if a list of four-letter commands contains unsupported ones.
    fn check_commands(&mut self, key: &str, list: &str) {
        let known = all_commands();
        let unknown = items(list).filter(|word| *word != "*" && !known.contains(word));
        let unknown = Vec::from_iter(unknown.collect::<BTreeSet<_>>()).join(" ");
        if !unknown.is_empty() {
            let known = known.join(" ");
            let what =
                format!("contains unsupported commands: {unknown}; the supported ones are {known}");
            self.warn(key, &what);
        }
    }

    /// Rejects a value that ZooKeeper rejects, although its key has no effect in keepright.
    pub(crate) fn check_unused(&self, key: &str, value: &str) -> Result<(), ConfigError> {
        let reject = |hint| Err(self.error(&format!("{key}: `{value}` is invalid"), hint));
        match key {
            "electionAlg" if value.parse() != Ok(3) => reject("write 3, or remove the line"),
            "syncEnabled"
            | "sslQuorumReloadCertFiles"
            | "multiAddress.reachabilityCheckEnabled"
            | "jvm.pause.monitor" => self.switch(key, value).map(drop),
            "clientPortListenBacklog"
            | "connectToLearnerMasterLimit"
            | "quorum.cnxn.threads.size"
            | "observerMasterPort"
            | "multiAddress.reachabilityCheckTimeoutMs"
            | "jvm.pause.warn-threshold.ms"
            | "jvm.pause.info-threshold.ms"
            | "jvm.pause.sleep.time.ms"
                if value.parse::<i32>().is_err() =>
            {
                reject("write an integer, or remove the line")
            }
            _ => Ok(()),
        }
    }

    /// Parses `true` or `false`.
    fn switch(&self, key: &str, value: &str) -> Result<bool, ConfigError> {
        value.to_ascii_lowercase().parse().map_err(|_| {
            let hint = "write true or false, and put comments on separate lines";
            self.error(&format!("{key}: `{value}` is neither true nor false"), hint)
        })
    }

    /// Parses a number from `least` to `most`.
    pub(crate) fn number(
        &self,
        key: &str,
        value: &str,
        least: u64,
        most: u64,
    ) -> Result<u64, ConfigError> {
        let number = members::number(key, value, least, most);
        number.map_err(|error| self.error(&error.problem, &error.hint))
    }
}

/// Normalizes a host: removes brackets, and the zone unless the address is link-local. As in Java,
/// an empty host means loopback.
pub(crate) fn host(value: &str) -> String {
    let host = value.trim_matches(['[', ']']);
    if host.is_empty() {
        return Ipv4Addr::LOCALHOST.to_string();
    }
    let is_link_local = |address: Ipv6Addr| address.is_unicast_link_local();
    match host.split_once('%') {
        Some((address, _)) if !address.parse().is_ok_and(is_link_local) => address.to_owned(),
        _ => host.to_owned(),
    }
}

/// Returns whether two hosts are the same address. An empty host is the wildcard address.
pub(crate) fn is_same_host(one: &str, other: &str) -> bool {
    let address = |host: &str| match host {
        "" => Some(IpAddr::V4(Ipv4Addr::UNSPECIFIED)),
        "localhost" => Some(IpAddr::V4(Ipv4Addr::LOCALHOST)),
        host => host.parse().ok(),
    };
    match (address(one), address(other)) {
        (Some(one), Some(other)) => one == other || one.is_unspecified() && other.is_unspecified(),
        _ => one == other,
    }
}
