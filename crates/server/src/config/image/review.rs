//! Compares one requested setting with the configuration, and collects the differences.

use crate::config::Config;
use crate::config::error::{ConfigError, ConfigErrors, Origin};
use crate::config::keys;
use crate::config::parser::Parser;
use std::path::Path;

/// The sections of the key table in which every key concerns ports or security.
const ESSENTIAL_SECTIONS: [&str; 4] = ["Authentication", "TLS", "Between servers", "HTTP"];
/// The other keys that concern members, ports, data or security.
const ESSENTIAL_KEYS: [&str; 6] = [
    "clientPort",
    "clientPortAddress",
    "dataDir",
    "dataLogDir",
    "peerType",
    "skipACL",
];
/// The defaults that containers often repeat. A request for `false` matches any other unset key.
const DEFAULTS: [(&str, &str); 13] = [
    ("DigestAuthenticationProvider.enabled", "true"),
    ("admin.commandURL", "/commands"),
    ("admin.enableServer", "true"),
    ("admin.serverAddress", "0.0.0.0"),
    ("admin.serverPort", "8080"),
    ("admin.snapshot.enabled", "true"),
    ("allowSaslFailedClients", "true"),
    ("clientPortAddress", "0.0.0.0"),
    ("initLimit", "10"),
    ("peerType", "participant"),
    ("ssl.quorum.hostnameVerification", "true"),
    ("standaloneEnabled", "true"),
    ("syncLimit", "5"),
];

/// The comparison of a container's settings with the configuration that the server would use.
pub(crate) struct Review<'a> {
    /// The keys that are set.
    pub(crate) parser: &'a Parser,
    pub(crate) config: &'a Config,
    /// The `zoo.cfg` that replaces the variables, if there is one.
    pub(crate) file: Option<&'a Path>,
    /// Returns the instruction that sets a key to a value with a variable.
    pub(crate) instruction_for: fn(&str, &str) -> String,
    pub(crate) errors: Vec<ConfigError>,
    pub(crate) warnings: Vec<String>,
}

impl Review<'_> {
    /// Returns the warnings, or one error that describes all problems.
    pub(crate) fn finish(self) -> Result<Vec<String>, ConfigErrors> {
        let mut errors = self.errors.into_iter();
        let Some(mut first) = errors.next() else {
            return Ok(self.warnings);
        };
        for other in errors {
            first.hint += &format!(". {other}");
        }
        Err(ConfigErrors {
            first: Box::new(first),
            others: Vec::new(),
            warnings: self.warnings,
        })
    }

    /// Records that `source` prevents the start.
    pub(super) fn reject(&mut self, source: &str, problem: &str, hint: &str) {
        self.errors.push(Origin::file(source).error(problem, hint));
    }

    /// Records a difference if `source` asks for a value that the configuration does not have.
    pub(super) fn compare(&mut self, source: &str, key: &str, value: &str) {
        let Some(row) = keys::row(key) else {
            if let Err(error) = self.parser.on_restriction(key, value) {
                self.reject(source, &error.problem, "remove that setting");
            }
            return;
        };
        if self.has_value(key, value) {
            return;
        }
        let is_secret = key.ends_with("assword") || key.ends_with("superDigest");
        let value = match as_switch(value) {
            _ if is_secret => "SECRET",
            Some(true) if key != "skipACL" => "true",
            Some(false) if key != "skipACL" => "false",
            _ => value,
        };
        let problem = format!("keepright does not read {key} from here");
        let hint = self.instruction(key, value);
        if ESSENTIAL_SECTIONS.contains(&row.section) || ESSENTIAL_KEYS.contains(&key) {
            self.reject(source, &problem, &hint);
        } else {
            self.warnings.push(format!("{source}: {problem}; {hint}"));
        }
    }

    /// Returns the instruction that gives `key` this value.
    pub(super) fn instruction(&self, key: &str, value: &str) -> String {
        match self.file {
            Some(file) => format!("write {key}={value} in {}", file.display()),
            None => (self.instruction_for)(key, value),
        }
    }

    fn has_value(&self, key: &str, value: &str) -> bool {
        let default = DEFAULTS.iter().find(|it| it.0 == key);
        let actual = match (key, self.parser.values.get(key)) {
            ("dataDir", _) => return self.config.data_dir == Path::new(value),
            ("dataLogDir", _) => return self.config.data_log_dir == Path::new(value),
            (_, Some((actual, _))) => actual,
            (_, None) => default.map_or("false", |it| it.1),
        };
        actual == value || as_switch(actual).is_some_and(|it| as_switch(value) == Some(it))
    }
}

/// Parses a boolean. Some images write `yes` and `no`.
pub(super) fn as_switch(value: &str) -> Option<bool> {
    match value.to_ascii_lowercase().as_str() {
        "true" | "yes" => Some(true),
        "false" | "no" => Some(false),
        _ => None,
    }
}
