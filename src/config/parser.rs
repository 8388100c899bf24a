//! The state that accumulates while a configuration is read, and helpers for errors and warnings.
//!
//! The other modules each add the methods for their own keys.

use crate::error::ConfigError;
use crate::snapshots::Compression;
use members::{Draft, MembersError};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// The values and warnings that have been collected from the configuration so far.
pub(crate) struct Parser {
    pub(crate) file: PathBuf,
    pub(crate) values: BTreeMap<&'static str, u64>,
    pub(crate) data_dir: Option<PathBuf>,
    pub(crate) data_log_dir: Option<PathBuf>,
    pub(crate) client_port: Option<u16>,
    pub(crate) client_address: Option<String>,
    pub(crate) commands: Option<BTreeSet<String>>,
    pub(crate) db_autocreate: bool,
    pub(crate) compression: Compression,
    pub(crate) observer: Option<bool>,
    pub(crate) members: Draft,
    pub(crate) security: BTreeMap<String, RawValue>,
    pub(crate) monitoring: MonitoringValues,
    pub(crate) warnings: Vec<String>,
    /// The warnings about keys that resemble a known key.
    pub(crate) misspelled: Vec<String>,
}

/// A raw value and its location in the configuration.
#[derive(Clone, Debug)]
pub(crate) struct RawValue {
    pub(crate) file: PathBuf,
    pub(crate) line: Option<usize>,
    pub(crate) text: String,
}

/// The values of the monitoring keys that have been read so far.
#[derive(Default)]
pub(crate) struct MonitoringValues {
    pub(crate) without_admin: bool,
    pub(crate) admin_host: Option<String>,
    pub(crate) admin_port: Option<u16>,
    pub(crate) commands: Option<String>,
    pub(crate) forces_tls: bool,
    pub(crate) also_tls: bool,
    pub(crate) client_certificates: bool,
    pub(crate) log_level: Option<String>,
    pub(crate) for_prometheus: bool,
    pub(crate) metrics_host: Option<String>,
    pub(crate) metrics_port: Option<u16>,
    pub(crate) without_process: bool,
}

impl Parser {
    pub(crate) fn new(file: &Path) -> Self {
        Self {
            file: file.to_owned(),
            values: BTreeMap::new(),
            data_dir: None,
            data_log_dir: None,
            client_port: None,
            client_address: None,
            commands: None,
            db_autocreate: true,
            compression: Compression::None,
            observer: None,
            members: Draft::default(),
            security: BTreeMap::new(),
            monitoring: MonitoringValues::default(),
            warnings: Vec::new(),
            misspelled: Vec::new(),
        }
    }

    pub(crate) fn members_error(&self, line: Option<usize>, error: MembersError) -> ConfigError {
        self.error(line, error.problem, &error.hint)
    }

    pub(crate) fn number(
        &self,
        line: Option<usize>,
        key: &str,
        value: &str,
        least: u64,
        most: u64,
    ) -> Result<u64, ConfigError> {
        let number = members::number(key, value, least, most);
        number.map_err(|error| self.members_error(line, error))
    }

    pub(crate) fn warn(&mut self, line: Option<usize>, key: &str, what: &str) {
        let file = self.file.display();
        let line = line
            .map(|line| format!(", line {line}"))
            .unwrap_or_default();
        self.warnings.push(format!("{file}{line}: {key} {what}"));
    }

    pub(crate) fn error(
        &self,
        line: impl Into<Option<usize>>,
        problem: String,
        hint: &str,
    ) -> ConfigError {
        ConfigError {
            file: self.file.clone(),
            line: line.into(),
            problem,
            hint: hint.to_owned(),
        }
    }

    /// Fails if one of these keys enables revocation checks, which are not supported.
    pub(crate) fn reject_revocation(&self, keys: [&str; 2]) -> Result<(), ConfigError> {
        for key in keys {
            if self.flag(key)? {
                let problem = "certificate revocation checks are not supported".to_owned();
                let hint = "remove the line, or use short-lived certificates";
                return Err(self.key_error(key, problem, hint));
            }
        }
        Ok(())
    }

    /// Returns the value of a security key, unless it is missing or empty.
    pub(crate) fn text(&self, key: &str) -> Option<String> {
        let value = self.security.get(key)?;
        (!value.text.is_empty()).then(|| value.text.clone())
    }

    /// Returns the value of a boolean security key, which defaults to false.
    pub(crate) fn flag(&self, key: &str) -> Result<bool, ConfigError> {
        let Some(value) = self.security.get(key) else {
            return Ok(false);
        };
        match value.text.to_ascii_lowercase().as_str() {
            "false" => Ok(false),
            "true" => Ok(true),
            other => {
                let problem = format!("`{other}` is invalid");
                Err(self.key_error(key, problem, "write true or false"))
            }
        }
    }

    /// Builds an error at the file and line of a security key.
    pub(crate) fn key_error(&self, key: &str, problem: String, hint: &str) -> ConfigError {
        let setting = self.security.get(key);
        ConfigError {
            file: setting.map_or_else(|| self.file.clone(), |value| value.file.clone()),
            line: setting.and_then(|value| value.line),
            problem: format!("{key}: {problem}"),
            hint: hint.to_owned(),
        }
    }
}
