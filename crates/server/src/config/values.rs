//! Validates values. Numbers, booleans and hosts are parsed as ZooKeeper parses them.
//!
//! An invalid boolean is an error. It is never treated as `false`.
//!
//! Spec: `spec/server/server.md`. Differs from ZooKeeper: D46 in `spec/deviations.toml`.

use crate::config::error::ConfigError;
use crate::config::four_letter::all_commands;
use crate::config::parser::{Parser, items};
use keepright_data::members;
use keepright_types::storage::Compression;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use tracing_subscriber::EnvFilter;

/// The metrics provider that enables the Prometheus endpoint.
pub(crate) const PROMETHEUS: &str =
    "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
/// The metrics providers that ZooKeeper includes.
const METRICS_PROVIDERS: [&str; 3] = [
    "org.apache.zookeeper.metrics.impl.DefaultMetricsProvider",
    "org.apache.zookeeper.metrics.impl.NullMetricsProvider",
    PROMETHEUS,
];

/// The values that a key accepts.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    /// `true` or `false`.
    Switch,
    /// A number from a minimum to a maximum.
    Number(u64, u64),
    /// Like [`Self::Number`], but a lower value is raised to the minimum, as in ZooKeeper.
    Clamped(u64, u64),
    /// A host name or an IP address.
    Host,
    /// Any text. The code that uses the key validates it, possibly together with other keys.
    /// This includes the security switches, some of which matter only if another one is set.
    Text,
    /// One of at least two words, in any case.
    OneOf(&'static [&'static str]),
    /// A value with a syntax of its own. The function receives the key and the value.
    Other(fn(&mut Parser, &str, &str) -> Validated),
}

pub(crate) const NOT_NEGATIVE: Kind = Kind::Clamped(0, i32::MAX as u64);
pub(crate) const POSITIVE: Kind = Kind::Clamped(1, i32::MAX as u64);
pub(crate) const LONG: Kind = Kind::Clamped(0, i64::MAX as u64);
pub(crate) const PORT: Kind = Kind::Number(0, 65_535);

/// A valid value in the syntax of its destination, or `None` if the value is ignored.
type Validated = Result<Option<String>, ConfigError>;

impl Parser {
    /// Validates a value.
    pub(crate) fn validate(&mut self, kind: Kind, key: &str, value: &str) -> Validated {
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
            Kind::OneOf(words) => match words.iter().find(|it| it.eq_ignore_ascii_case(value)) {
                Some(word) => (*word).to_owned(),
                None => {
                    let (last, others) = words.split_last().expect("there are words");
                    let hint = format!("write {} or {last}", others.join(", "));
                    return self.unknown(key, value, &hint);
                }
            },
            Kind::Other(validate) => return validate(self, key, value),
        }))
    }

    /// Rejects a value that is not among those that `hint` lists.
    fn unknown(&self, key: &str, value: &str, hint: &str) -> Validated {
        Err(self.error(&format!("{key} is `{value}`"), hint))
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
            "connectToLearnerMasterLimit"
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

/// Accepts a path that is not empty.
pub(crate) fn directory(parser: &mut Parser, key: &str, value: &str) -> Validated {
    if value.is_empty() {
        return Err(parser.error(&format!("{key} is empty"), "specify a directory"));
    }
    Ok(Some(value.to_owned()))
}

/// Accepts a number of milliseconds, or `forever`.
pub(crate) fn time_or_forever(parser: &mut Parser, key: &str, value: &str) -> Validated {
    if !value.eq_ignore_ascii_case("forever") && value.parse::<u32>().is_err() {
        return parser.unknown(key, value, "write a number of milliseconds, or forever");
    }
    Ok(Some(value.to_owned()))
}

/// Accepts a number of milliseconds. ZooKeeper's own files may use -1 to select the default.
pub(crate) fn session_timeout(parser: &mut Parser, key: &str, value: &str) -> Validated {
    if value == "-1" {
        return Ok(None);
    }
    parser.validate(NOT_NEGATIVE, key, value)
}

/// Accepts a port, or -1, which is the same as omitting the key.
pub(crate) fn optional_port(parser: &mut Parser, key: &str, value: &str) -> Validated {
    match value {
        "-1" => Ok(None),
        _ => parser.validate(PORT, key, value),
    }
}

/// Accepts a number of hours, or a number with a unit as in ZooKeeper 3.10. Returns milliseconds.
pub(crate) fn hours_or_unit(parser: &mut Parser, key: &str, value: &str) -> Validated {
    const HOUR_MS: u64 = 3_600_000;
    let number = value.trim_end_matches(char::is_alphabetic);
    let unit_ms = match &*value[number.len()..].to_ascii_lowercase() {
        "ms" => 1,
        "s" => 1000,
        "m" => 60_000,
        "h" | "" => HOUR_MS,
        "d" => 24 * HOUR_MS,
        _ => return parser.unknown(key, value, "write a number, followed by ms, s, m, h or d"),
    };
    let count = parser.validate(Kind::Clamped(0, 1_000_000 * HOUR_MS / unit_ms), key, number)?;
    Ok(count.and_then(|count| Some((count.parse::<u64>().ok()? * unit_ms).to_string())))
}

/// Accepts the name of a compression method.
pub(crate) fn compression(parser: &mut Parser, key: &str, value: &str) -> Validated {
    if Compression::from_name(value).is_none() {
        return parser.unknown(key, value, "write gz or snappy, or leave it empty");
    }
    Ok(Some(value.to_owned()))
}

/// Accepts `yes`, `true` or `no`. ZooKeeper treats every value except `no` as yes. We reject
/// `false`, because its author intends the opposite.
pub(crate) fn leader_serves(parser: &mut Parser, key: &str, value: &str) -> Validated {
    match &*value.to_ascii_lowercase() {
        "yes" | "true" => Ok(Some(true.to_string())),
        "no" => Ok(Some(false.to_string())),
        _ => parser.unknown(key, value, "write yes or no"),
    }
}

/// Accepts `no`, or `yes` with a warning.
pub(crate) fn skip_acl(parser: &mut Parser, key: &str, value: &str) -> Validated {
    match value {
        "no" => Ok(Some(false.to_string())),
        "yes" => {
            let what = "disables all ACL checks, so every client may do everything";
            parser.warn(key, what);
            Ok(Some(true.to_string()))
        }
        _ => parser.unknown(key, value, "write yes or no"),
    }
}

/// Accepts a number of bytes, and ignores other values with a warning. ZooKeeper ignores
/// `jute.maxbuffer` in a file, so existing files may contain any value. A line of a file
/// therefore cannot set a limit below 1 kB, which would reject ordinary requests.
pub(crate) fn request_size(parser: &mut Parser, key: &str, value: &str) -> Validated {
    let least = parser.origin.line.map_or(1, |_| 1 << 10);
    let bytes = parser.number(key, value, least, i32::MAX as u64).ok();
    if bytes.is_none() {
        parser.warn(key, &format!("is `{value}`; using the default"));
    }
    Ok(bytes.map(|bytes| bytes.to_string()))
}

/// Validates an integer that may be negative.
pub(crate) fn integer(parser: &mut Parser, key: &str, value: &str) -> Validated {
    match value.parse::<i32>() {
        Ok(number) => Ok(Some(number.to_string())),
        Err(_) => parser.unknown(key, value, "write an integer, or remove the line"),
    }
}

/// Accepts a list of four-letter commands, and warns about unsupported ones.
pub(crate) fn commands(parser: &mut Parser, key: &str, value: &str) -> Validated {
    let known = all_commands();
    let unknown = items(value).filter(|word| *word != "*" && !known.contains(word));
    let unknown = Vec::from_iter(unknown.collect::<BTreeSet<_>>()).join(" ");
    if !unknown.is_empty() {
        let known = known.join(" ");
        let what =
            format!("contains unsupported commands: {unknown}; the supported ones are {known}");
        parser.warn(key, &what);
    }
    Ok(Some(value.to_owned()))
}

/// Accepts the path of a URL, other than the root.
pub(crate) fn url_path(parser: &mut Parser, key: &str, value: &str) -> Validated {
    if !value.starts_with('/') || value.len() < 2 {
        let problem = format!("{key}: `{value}` is not a URL path");
        return Err(parser.error(&problem, "write a path such as /commands"));
    }
    Ok(Some(value.to_owned()))
}

/// Accepts the class of one of ZooKeeper's own metrics providers.
pub(crate) fn metrics_provider(parser: &mut Parser, key: &str, value: &str) -> Validated {
    if !METRICS_PROVIDERS.contains(&value) {
        let hint = "specify one of ZooKeeper's own providers, or remove the line";
        return Err(parser.error(&format!("{key}: `{value}` is invalid"), hint));
    }
    Ok(Some(value.to_owned()))
}

/// Accepts a filter in the syntax of `RUST_LOG`.
pub(crate) fn log_filter(parser: &mut Parser, key: &str, value: &str) -> Validated {
    if let Err(error) = EnvFilter::try_new(value) {
        let hint = "write error, warn, info, debug or trace";
        return Err(parser.error(&format!("{key}: `{value}` is invalid: {error}"), hint));
    }
    Ok(Some(value.to_owned()))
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
