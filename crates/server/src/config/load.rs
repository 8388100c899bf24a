//! Reads the configuration files, dispatches each key, and assembles the [`Config`].

use crate::config::Config;
use crate::config::ensemble::MY_ID;
use crate::config::error::{ConfigError, ConfigErrors, Origin};
use crate::config::keys::{self, DYNAMIC_FILE};
use crate::config::parser::Parser;
use crate::config::properties::{self, Property};
use crate::config::without_effect;
use keepright_data::members::Draft;
use keepright_data::znode::acl::Schemes;
use keepright_types::ServerId;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The maximum size of a configuration file. The path might refer to an endless device.
const MAX_FILE_BYTES: u64 = 1 << 20;

impl Config {
    /// Reads a configuration file, its dynamic configuration file if it has one, and `myid`.
    ///
    /// # Errors
    /// Fails if a file cannot be read, a value is invalid, or a required key is missing.
    pub fn load(file: &Path) -> Result<Self, ConfigError> {
        Self::load_with(file, &[])
    }

    /// Like [`Self::load`], with `key=value` options from the command line that override the file.
    /// They correspond to the system properties that ZooKeeper's users pass to the JVM.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::load`].
    pub fn load_with(file: &Path, options: &[String]) -> Result<Self, ConfigError> {
        Self::examine(file, options).map_err(|faults| *faults.first)
    }

    /// Builds a configuration from `key=value` options alone, without a configuration file.
    ///
    /// # Errors
    /// Fails if a value is invalid, or if a required key is missing.
    pub fn from_options(options: &[String]) -> Result<Self, ConfigError> {
        let mut parser = Parser::default();
        parser.read_options(options);
        parser.examine().map_err(|faults| *faults.first)
    }

    /// Like [`Self::load_with`], but continues after an error in order to find further errors.
    ///
    /// # Errors
    /// Returns all errors that were found.
    pub fn examine(file: &Path, options: &[String]) -> Result<Self, ConfigErrors> {
        let mut parser = Parser::default();
        parser.read_all(file, options);
        parser.examine()
    }
}

impl Default for Parser {
    fn default() -> Self {
        Self {
            is_declared: |key| keys::row(key).is_some(),
            origin: Origin::default(),
            values: BTreeMap::new(),
            members: Draft::default(),
            given_id: None,
            default_port: None,
            errors: Vec::new(),
            warnings: Vec::new(),
            misspelled: Vec::new(),
        }
    }
}

impl Parser {
    /// Returns the configuration, or all errors in the keys that have been read.
    pub(crate) fn examine(&mut self) -> Result<Config, ConfigErrors> {
        let warnings = self.warnings.clone();
        let mut errors = std::mem::take(&mut self.errors).into_iter();
        // Check combinations of keys only if all lines are valid, to avoid follow-up errors.
        let config = errors.next().map_or_else(|| self.build(), Err);
        config.map_err(|first| ConfigErrors {
            first: Box::new(first),
            others: errors.collect(),
            warnings,
        })
    }

    /// Reads the files and the command-line options.
    pub(crate) fn read_all(&mut self, file: &Path, options: &[String]) {
        let Some(mut properties) = self.read_file(file, "specify the path of a zoo.cfg") else {
            return;
        };
        let dynamic = properties
            .extract_if(.., |found| found.key == DYNAMIC_FILE)
            .last();
        for Property { line, key, value } in properties {
            self.origin.line = Some(line);
            if dynamic.is_some() && Draft::knows(&key) {
                let problem = format!("{key} cannot be combined with {DYNAMIC_FILE}");
                self.errors
                    .push(self.error(&problem, "move the line into that file"));
            } else {
                self.read_key(&key, &value);
            }
        }
        if let Some(dynamic) = dynamic {
            self.read_dynamic(Path::new(&dynamic.value));
        }
        self.read_options(options);
        self.origin = Origin::file(file);
    }

    fn read_options(&mut self, options: &[String]) {
        self.origin = Origin::file("the command line");
        for option in options {
            let (key, value) = option.split_once('=').unwrap_or((option, "true"));
            self.read_key(key, value);
        }
    }

    /// Reads the dynamic configuration file, which may contain only membership keys.
    pub(crate) fn read_dynamic(&mut self, file: &Path) {
        let properties = self.read_file(file, "correct or remove dynamicConfigFile");
        for Property { line, key, value } in properties.unwrap_or_default() {
            self.origin.line = Some(line);
            if Draft::knows(&key) {
                self.read_key(&key, &value);
            } else {
                let problem = format!("{key} is not a membership key");
                let hint = "remove the line, or move it into zoo.cfg";
                self.errors.push(self.error(&problem, hint));
            }
        }
    }

    /// Returns the last occurrence of each key in a file, as Java does, and warns about the others.
    /// If the file cannot be read, it records an error with `hint` and returns `None`.
    fn read_file(&mut self, file: &Path, hint: &str) -> Option<Vec<Property>> {
        self.origin = Origin::file(file);
        let text = read_text(file, hint).map_err(|error| self.errors.push(error));
        let mut properties = properties::parse(&text.ok()?);
        let lines = properties
            .iter()
            .map(|found| (found.key.clone(), found.line));
        let last: BTreeMap<String, usize> = lines.collect();
        for Property { line, key, .. } in
            properties.extract_if(.., |found| last[&found.key] != found.line)
        {
            self.origin.line = Some(line);
            let what = format!("is repeated in line {}; using that line", last[&key]);
            self.warn(&key, &what);
        }
        Some(properties)
    }

    /// Records the value of a key, or the error in it.
    pub(crate) fn read_key(&mut self, key: &str, value: &str) {
        if let Err(error) = self.on_key(keys::canonical(key), value) {
            self.errors.push(error);
        }
    }

    fn on_key(&mut self, key: &str, value: &str) -> Result<(), ConfigError> {
        if let Some(row) = keys::row(key) {
            if let Some(value) = self.validate(row.kind, key, value)? {
                self.set(key, value);
            }
            return Ok(());
        }
        self.check_unused(key, value)?;
        match key {
            MY_ID if self.origin.line.is_none() => {
                self.given_id = Some(self.number(key, value, 0, ServerId::MAX.0)?);
            }
            // Servers often share this file, and two servers with the same id endanger the
            // ensemble.
            MY_ID => self.warn(key, "is ignored here; it is valid only on the command line"),
            _ if Draft::knows(key) => {
                let taken = self.members.on_line(key, value);
                taken.map_err(|error| self.error(&error.problem, &error.hint))?;
            }
            _ if without_effect::is_harmless(key) || self.on_restriction(key, value)? => {}
            _ if without_effect::is_known(key) => {
                self.warn(key, "has no effect in keepright");
                self.set(key, value.to_owned());
            }
            _ => {
                let what = "is not a known key and is ignored";
                match keys::nearest(key) {
                    None => self.warn(key, what),
                    Some(meant) => {
                        self.warn(key, &format!("{what}; did you mean {meant}?"));
                        self.misspelled.extend(self.warnings.last().cloned());
                    }
                }
            }
        }
        Ok(())
    }

    /// Builds the configuration, and adds spelling suggestions to an error.
    pub(crate) fn build(&mut self) -> Result<Config, ConfigError> {
        self.finish().map_err(|mut error| {
            // A key that seems to be missing may just be misspelled.
            for warning in self.misspelled.iter().filter(|_| error.line.is_none()) {
                error.hint += &format!(". {warning}");
            }
            error
        })
    }

    /// Builds the configuration from the defaults and the values that have been read.
    pub(crate) fn finish(&mut self) -> Result<Config, ConfigError> {
        let Some(data_dir) = self.get::<PathBuf>("dataDir") else {
            return Err(self.error("dataDir is not set", "add a line dataDir=DIRECTORY"));
        };
        let tick_time = Duration::from_millis(self.get_or("tickTime", 3000));
        let (my_id, members) = self.ensemble(&data_dir)?;
        let has_port = self.text("clientPort").or(self.text("secureClientPort"));
        if let (Some(port), None) = (self.default_port, has_port) {
            self.set("clientPort", port.to_string());
        }
        let mut config = Config {
            security: self.security()?,
            peers: self.peers(members.as_ref())?,
            monitoring: self.monitoring()?,
            members,
            ..Config::new(ServerId(my_id), data_dir, tick_time)
        };
        for (key, (value, _)) in &self.values {
            if let Some(store) = keys::row(key).and_then(|row| row.store) {
                store(&mut config, value);
            }
        }
        self.combine(&mut config);
        self.check_combinations(&config)?;
        config.warnings = self.warnings.clone();
        Ok(config)
    }

    /// Computes the settings that depend on several keys.
    pub(crate) fn combine(&self, config: &mut Config) {
        config.bootstrap_wait = match self.text("bootstrapWait") {
            None => Some(config.tick_time * config.sync_limit),
            // The only valid value that is not a number is `forever`.
            Some(text) => text.parse().ok().map(Duration::from_millis),
        };
        let snap_size_kb = self.get::<u64>("snapSizeLimitInKb");
        config.snapshots_by_size = snap_size_kb.is_none() && self.text("snapCount").is_none();
        // As in ZooKeeper, at least three snapshots are kept.
        config.snap_retain_count = config.snap_retain_count.max(3);
        config.throttling.connections.weights = self.connection_weights();
        config.four_letter_commands = self.enabled_commands(config.service.read_only_mode);

        let service = &mut config.service;
        service.snap_size = snap_size_kb.map_or(service.snap_size, |kb| kb << 10);
        service.max_hold = config.tick_time * config.sync_limit.max(1);
        service.schemes = Schemes {
            sasl: config.security.sasl,
            x509: config.security.tls.is_some(),
            no_digest: config.security.no_digest,
        };
        // As in ZooKeeper, a standalone server ignores these two keys.
        if config.members.is_none() {
            service.leader_serves = true;
            service.local_sessions = false;
        }
    }

    /// Rejects values that are valid alone, but not together.
    fn check_combinations(&self, config: &Config) -> Result<(), ConfigError> {
        let least = config.service.min_session_timeout_ms;
        let most = config.service.max_session_timeout_ms;
        if least > most {
            let problem = format!("minSessionTimeout {least} is above maxSessionTimeout {most}");
            return Err(self.error(&problem, "lower the first or raise the second"));
        }
        for key in ["initLimit", "syncLimit"] {
            if !config.is_standalone() && self.get(key) == Some(0) {
                let problem = format!("{key} is 0");
                return Err(self.error(&problem, "specify a positive number of ticks"));
            }
        }
        if config.client_port.is_none() && config.security.secure_port.is_none() {
            let hint =
                "add a line clientPort=2181, or append ;2181 to this server's own server line";
            return Err(self.error("there is no port for clients", hint));
        }
        Ok(())
    }
}

/// Reads a configuration file. `hint` is the advice if that fails.
pub(crate) fn read_text(file: &Path, hint: &str) -> Result<String, ConfigError> {
    let error = |problem: &str| Origin::file(file).error(problem, hint);
    let mut bytes = Vec::new();
    let read = File::open(file)
        .and_then(|opened| opened.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes))
        .map_err(|cause| error(&format!("cannot be read: {cause}")))?;
    if read as u64 > MAX_FILE_BYTES {
        return Err(error("is longer than 1 MB"));
    }
    let text = String::from_utf8_lossy(&bytes);
    // Some editors add a byte order mark, which is not part of the first key.
    Ok(text.strip_prefix('\u{feff}').unwrap_or(&text).to_owned())
}
