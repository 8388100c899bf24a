//! Values as ZooKeeper takes them: numbers beyond their bounds, switches, hosts; and the form of values that have no effect here.
//!
//! Spec: `spec/6-server.md`, "Configuration". What it must never do: take a word that is no switch for `false`.
//!
//! Departs from ZooKeeper: D46 in `spec/deviations.toml`.

use super::{ConfigError, Parser};
use std::net::{IpAddr, Ipv4Addr};

/// The numbers that nothing works without: below their least they stop the start. Of the others ZooKeeper takes the least then.
const UNITS: [&str; 3] = ["tickTime", "initLimit", "syncLimit"];

/// Keys without an effect whose values stop ZooKeeper's start unless they are `true` or `false`.
const SWITCHES: [&str; 5] = [
    "syncEnabled",
    "sslQuorumReloadCertFiles",
    "multiAddress.enabled",
    "multiAddress.reachabilityCheckEnabled",
    "jvm.pause.monitor",
];

/// The same with whole numbers.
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

/// The classes that ZooKeeper has for its metrics.
const METRICS: [&str; 3] = [
    "org.apache.zookeeper.metrics.impl.DefaultMetricsProvider",
    "org.apache.zookeeper.metrics.impl.NullMetricsProvider",
    "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
];

impl Parser {
    /// A value that must be `true` or `false`.
    pub(super) fn switch(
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
                let remedy = "write true or false, and comments in lines of their own";
                Err(self.error(line, problem, remedy))
            }
        }
    }

    /// A value that must be `yes` or `no`.
    pub(super) fn yes(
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

    /// A number. What is below its bounds counts as the least, with a warning, where ZooKeeper does that, too.
    pub(super) fn bounded(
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
        if is_below && !UNITS.contains(&key) {
            self.warn(line, key, &format!("is {value}: {least} counts"));
            return Ok(least);
        }
        self.number(line, key, value, least, most)
    }

    /// Refuses a value that ZooKeeper refuses, though it has no effect here.
    pub(super) fn check_form(
        &self,
        line: Option<usize>,
        key: &str,
        value: &str,
    ) -> Result<(), ConfigError> {
        let refuse = |remedy| {
            let problem = format!("{key}: `{value}` cannot be used");
            Err(self.error(line, problem, remedy))
        };
        match key {
            "electionAlg" if value.parse() != Ok(3) => refuse("write 3, or remove the line"),
            "metricsProvider.className" if !METRICS.contains(&value) => {
                refuse("name one of ZooKeeper's own classes, or remove the line")
            }
            _ if SWITCHES.contains(&key) => self.switch(line, key, value).map(drop),
            _ if NUMBERS.contains(&key) && value.parse::<i32>().is_err() => {
                refuse("write a whole number, or remove the line")
            }
            _ => Ok(()),
        }
    }
}

/// The host that a key names: without brackets, and without a zone that says nothing. An empty one is this machine alone, as in Java.
pub(super) fn host(value: &str) -> String {
    let host = value.trim_matches(['[', ']']);
    if host.is_empty() {
        return Ipv4Addr::LOCALHOST.to_string();
    }
    match host.split_once('%') {
        Some((address, _)) if !is_link_local(address) => address.to_owned(),
        _ => host.to_owned(),
    }
}

/// Whether an address is one that each network of a machine may have.
fn is_link_local(address: &str) -> bool {
    address
        .parse()
        .is_ok_and(|address: std::net::Ipv6Addr| address.is_unicast_link_local())
}

/// Whether two hosts are the same address. An empty one stands for all addresses.
pub(super) fn is_same_host(one: &str, other: &str) -> bool {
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
