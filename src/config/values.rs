//! Parses numbers, booleans and hosts as ZooKeeper does, and validates keys that have no effect.
//!
//! An invalid boolean is an error. It is never treated as `false`.
//!
//! Spec: `spec/6-server.md`. Differs from ZooKeeper: D46 in `spec/deviations.toml`.

use crate::error::ConfigError;
use crate::parser::Parser;
use std::net::{IpAddr, Ipv4Addr};

/// The keys for which a value below the minimum is an error. For other keys, ZooKeeper uses the
/// minimum.
const STRICT_MINIMUM_KEYS: [&str; 3] = ["tickTime", "initLimit", "syncLimit"];

/// Keys that ZooKeeper requires to be `true` or `false`. Except for `multiAddress.enabled`, they
/// have no effect in keepright.
const SWITCHES: [&str; 5] = [
    "syncEnabled",
    "sslQuorumReloadCertFiles",
    "multiAddress.enabled",
    "multiAddress.reachabilityCheckEnabled",
    "jvm.pause.monitor",
];

/// Keys without effect that ZooKeeper requires to be integers.
const NUMBERS: [&str; 8] = [
    "clientPortListenBacklog",
    "connectToLearnerMasterLimit",
    "quorum.cnxn.threads.size",
    "observerMasterPort",
    "multiAddress.reachabilityCheckTimeoutMs",
    "jvm.pause.warn-threshold.ms",
    "jvm.pause.info-threshold.ms",
    "jvm.pause.sleep.time.ms",
];

/// The metrics providers that ZooKeeper includes.
const METRICS: [&str; 3] = [
    "org.apache.zookeeper.metrics.impl.DefaultMetricsProvider",
    "org.apache.zookeeper.metrics.impl.NullMetricsProvider",
    "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
];

impl Parser {
    /// Parses `true` or `false`.
    pub(crate) fn switch(
        &self,
        line: Option<usize>,
        key: &str,
        value: &str,
    ) -> Result<bool, ConfigError> {
        match value.to_ascii_lowercase().as_str() {
            "true" => Ok(true),
            "false" => Ok(false),
            _ => {
                let problem = format!("{key}: `{value}` is neither true nor false");
                let hint = "write true or false, and put comments on separate lines";
                Err(self.error(line, problem, hint))
            }
        }
    }

    /// Parses `yes` or `no`.
    pub(crate) fn yes_or_no(
        &self,
        line: Option<usize>,
        key: &str,
        value: &str,
    ) -> Result<bool, ConfigError> {
        match value {
            "yes" => Ok(true),
            "no" => Ok(false),
            _ => Err(self.error(line, format!("{key} is `{value}`"), "write yes or no")),
        }
    }

    /// Parses a number. Where ZooKeeper does so, a value below the minimum is raised to it, with a
    /// warning.
    pub(crate) fn bounded(
        &mut self,
        line: Option<usize>,
        key: &str,
        value: &str,
        least: u64,
        most: u64,
    ) -> Result<u64, ConfigError> {
        let is_below = value
            .parse::<i64>()
            .is_ok_and(|number| number < least as i64);
        if is_below && !STRICT_MINIMUM_KEYS.contains(&key) {
            self.warn(line, key, &format!("is {value}; using the minimum {least}"));
            return Ok(least);
        }
        self.number(line, key, value, least, most)
    }

    /// Rejects a value that ZooKeeper rejects, even if its key has no effect in keepright.
    pub(crate) fn check_syntax(
        &self,
        line: Option<usize>,
        key: &str,
        value: &str,
    ) -> Result<(), ConfigError> {
        let reject = |hint| {
            let problem = format!("{key}: `{value}` is invalid");
            Err(self.error(line, problem, hint))
        };
        match key {
            "electionAlg" if value.parse() != Ok(3) => reject("write 3, or remove the line"),
            "metricsProvider.className" if !METRICS.contains(&value) => {
                reject("specify one of ZooKeeper's own providers, or remove the line")
            }
            _ if SWITCHES.contains(&key) => self.switch(line, key, value).map(drop),
            _ if NUMBERS.contains(&key) && value.parse::<i32>().is_err() => {
                reject("write an integer, or remove the line")
            }
            _ => Ok(()),
        }
    }
}

/// Normalizes a host: removes brackets, and the zone unless the address is link-local. As in Java,
/// an empty host means loopback.
pub(crate) fn host(value: &str) -> String {
    let host = value.trim_matches(['[', ']']);
    if host.is_empty() {
        return Ipv4Addr::LOCALHOST.to_string();
    }
    match host.split_once('%') {
        Some((address, _)) if !is_link_local(address) => address.to_owned(),
        _ => host.to_owned(),
    }
}

/// Returns whether `address` is a link-local IPv6 address.
fn is_link_local(address: &str) -> bool {
    address
        .parse()
        .is_ok_and(|address: std::net::Ipv6Addr| address.is_unicast_link_local())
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
