//! Reads the configuration files, dispatches each key, and assembles the [`Config`].

use crate::Config;
use crate::ensemble::MY_ID;
use crate::error::{ConfigError, ConfigErrors};
use crate::four_letter::{all_commands, enabled_commands};
use crate::parser::Parser;
use crate::properties::{self, Property};
use crate::requests::{self, ServiceOptions};
use crate::security::{self, READ_ONLY_MODE};
use crate::snapshots::{Compression, Purge};
use crate::throttling::{self, Throttling};
use crate::{monitoring, peers, values, without_effect};
use members::Draft;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;
use types::spelling;

/// If this key is `false`, `version-2` must exist in both directories at startup.
const DATADIR_AUTOCREATE: &str = "datadir.autocreate";

/// The key for a separate file that contains the membership lines.
const DYNAMIC_FILE: &str = "dynamicConfigFile";

/// The keys that [`Parser::on_key`] handles individually.
const OTHER_KEYS: [&str; 13] = [
    requests::LEADER_SERVES,
    requests::SKIP_ACL,
    requests::MAX_REQUEST,
    "db.autocreate",
    DATADIR_AUTOCREATE,
    "dataDir",
    "dataLogDir",
    "clientPort",
    "clientPortAddress",
    "4lw.commands.whitelist",
    "snapshot.compression.method",
    "peerType",
    DYNAMIC_FILE,
];

/// Returns the known key that `key` is probably a misspelling of.
pub(crate) fn nearest(key: &str) -> Option<String> {
    // For a key such as `server.1`, compare only the part before the number.
    if let Some((start, number)) = key.split_once('.')
        && number.parse::<u8>().is_ok()
    {
        let start = spelling::nearest(start, ["server", "group", "weight"]);
        return start.map(|start| format!("{start}.{number}"));
    }
    let numbers = NUMBERS.iter().chain(&requests::NUMBERS);
    let numbers = numbers.chain(&throttling::NUMBERS);
    let known = numbers
        .map(|(key, ..)| *key)
        .chain(requests::SWITCHES)
        .chain(OTHER_KEYS)
        .chain(security::KEYS)
        .chain(monitoring::KEYS)
        .chain(peers::KEYS);
    spelling::nearest(key, known).map(str::to_owned)
}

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

    /// Like [`Self::load_with`], but continues after an error in order to find further errors.
    ///
    /// # Errors
    /// Returns all errors that were found.
    pub fn examine(file: &Path, options: &[String]) -> Result<Self, ConfigErrors> {
        let mut parser = Parser::new(file);
        let mut errors = parser.read_all(file, options).into_iter();
        let warnings = parser.warnings.clone();
        let first = match errors.next() {
            Some(first) => first,
            // Check combinations of keys only if all lines are valid, to avoid follow-up errors.
            None => match parser.build() {
                Ok(config) => return Ok(config),
                Err(error) => error,
            },
        };
        Err(ConfigErrors {
            first: Box::new(first),
            others: errors.collect(),
            warnings,
        })
    }
}

/// The maximum size of a configuration file. The path might refer to an endless device.
const MAX_FILE_BYTES: u64 = 1 << 20;

fn read(file: &Path, hint: &str) -> Result<String, ConfigError> {
    let error = |problem| ConfigError {
        file: file.to_owned(),
        line: None,
        problem,
        hint: hint.to_owned(),
    };
    let mut bytes = Vec::new();
    let read = fs::File::open(file)
        .and_then(|opened| opened.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes))
        .map_err(|cause| error(format!("cannot be read: {cause}")))?;
    if read as u64 > MAX_FILE_BYTES {
        return Err(error("is longer than 1 MB".to_owned()));
    }
    let text = String::from_utf8_lossy(&bytes);
    // Some editors add a byte order mark, which is not part of the first key.
    Ok(text.strip_prefix('\u{feff}').unwrap_or(&text).to_owned())
}

/// The numeric keys, each with its minimum and maximum.
const NUMBERS: [(&str, u64, u64); 12] = [
    ("tickTime", 1, 3_600_000),
    ("initLimit", 0, 1_000_000),
    ("syncLimit", 0, 1_000_000),
    ("maxClientCnxns", 0, u32::MAX as u64),
    ("maxCnxns", 0, u32::MAX as u64),
    ("minSessionTimeout", 0, i32::MAX as u64),
    ("maxSessionTimeout", 0, i32::MAX as u64),
    ("snapCount", 2, u32::MAX as u64),
    ("snapSizeLimitInKb", 0, u64::MAX / 1024),
    ("autopurge.snapRetainCount", 0, 1_000_000),
    ("autopurge.purgeInterval", 0, 1_000_000),
    ("fsync.warningthresholdms", 0, i32::MAX as u64),
];

impl Parser {
    /// Keeps the last occurrence of each key, as Java does, and warns about the others.
    fn last_of_each(&mut self, properties: Vec<Property>) -> Vec<Property> {
        let last: BTreeMap<String, usize> = properties
            .iter()
            .map(|property| (property.key.clone(), property.line))
            .collect();
        let (counts, rest): (Vec<_>, Vec<_>) = properties
            .into_iter()
            .partition(|property| last.get(&property.key) == Some(&property.line));
        for Property { line, key, .. } in &rest {
            let later = last.get(key).copied().unwrap_or_default();
            self.warn(
                Some(*line),
                key,
                &format!("is repeated in line {later}; using that line"),
            );
        }
        counts
    }

    /// Reads the files and the command-line options. Returns the errors in individual lines.
    fn read_all(&mut self, file: &Path, options: &[String]) -> Vec<ConfigError> {
        let text = match read(file, "specify the path of a zoo.cfg") {
            Ok(text) => text,
            Err(error) => return vec![error],
        };
        let mut errors = Vec::new();
        let properties = self.last_of_each(properties::parse(&text));
        let dynamic = properties.iter().find(|found| found.key == DYNAMIC_FILE);
        let dynamic = dynamic.map(|found| PathBuf::from(&found.value));
        for property in properties {
            if property.key == DYNAMIC_FILE {
                continue;
            }
            errors.extend(if dynamic.is_some() && Draft::knows(&property.key) {
                let problem = format!("{} cannot be combined with {DYNAMIC_FILE}", property.key);
                Some(self.error(property.line, problem, "move the line into that file"))
            } else {
                self.on_property(property).err()
            });
        }
        if let Some(dynamic) = dynamic {
            errors.extend(self.read_dynamic(dynamic));
        }
        self.file = "the command line".into();
        for option in options {
            let (key, value) = option.split_once('=').unwrap_or((option, "true"));
            errors.extend(self.on_key(None, key, value).err());
        }
        self.file = file.to_owned();
        errors
    }

    /// Reads the dynamic configuration file, which may contain only membership keys.
    fn read_dynamic(&mut self, file: PathBuf) -> Vec<ConfigError> {
        let text = match read(&file, "correct or remove dynamicConfigFile") {
            Ok(text) => text,
            Err(error) => return vec![error],
        };
        self.file = file;
        let properties = self.last_of_each(properties::parse(&text));
        let properties = properties.into_iter();
        properties
            .filter_map(|property| {
                if Draft::knows(&property.key) {
                    return self.on_property(property).err();
                }
                let problem = format!("{} is not a membership key", property.key);
                let hint = "remove the line, or move it into zoo.cfg";
                Some(self.error(property.line, problem, hint))
            })
            .collect()
    }

    /// Builds the configuration, and adds spelling suggestions to an error.
    fn build(self) -> Result<Config, ConfigError> {
        let misspelled = self.misspelled.clone();
        self.finish().map_err(|mut error| {
            // A key that seems to be missing may just be misspelled.
            for warning in misspelled.iter().filter(|_| error.line.is_none()) {
                error.hint += &format!(". {warning}");
            }
            error
        })
    }

    fn on_property(&mut self, property: Property) -> Result<(), ConfigError> {
        self.on_key(Some(property.line), &property.key, &property.value)
    }

    fn on_key(&mut self, line: Option<usize>, key: &str, value: &str) -> Result<(), ConfigError> {
        // ZooKeeper also accepts system properties in the file, with or without their prefix.
        let key = throttling::canonical_key(key.strip_prefix("zookeeper.").unwrap_or(key));
        // ZooKeeper's own files may use -1 to select the default.
        if value == "-1" && matches!(key, "minSessionTimeout" | "maxSessionTimeout") {
            return Ok(());
        }
        if let Some(switch) = requests::SWITCHES.iter().find(|name| **name == key) {
            let is_on = self.switch(line, key, value)?;
            self.values.insert(switch, is_on.into());
            return Ok(());
        }
        let numbers = NUMBERS.iter().chain(&requests::NUMBERS);
        let mut numbers = numbers.chain(&throttling::NUMBERS);
        if let Some(&(key, least, most)) = numbers.find(|(name, ..)| *name == key) {
            let number = self.bounded(line, key, value, least, most)?;
            self.values.insert(key, number);
            return Ok(());
        }
        self.check_syntax(line, key, value)?;
        if self.on_restriction(line, key, value)? || self.on_monitoring(line, key, value)? {
            return Ok(());
        }
        match key {
            requests::LEADER_SERVES => {
                // ZooKeeper treats every value except `no` as yes. We reject `false`, because its
                // author intends the opposite.
                let serves = value.eq_ignore_ascii_case("true")
                    || self.yes_or_no(line, key, &value.to_ascii_lowercase())?;
                self.values.insert(requests::LEADER_SERVES, serves.into());
            }
            requests::SKIP_ACL => {
                let skips = self.yes_or_no(line, key, value)?;
                if skips {
                    self.warn(
                        line,
                        key,
                        "disables all ACL checks, so every client may do everything",
                    );
                }
                self.values.insert(requests::SKIP_ACL, skips.into());
            }
            requests::MAX_REQUEST => {
                let (least, most) = requests::REQUEST_BYTES.into_inner();
                match members::number(key, value, least, most) {
                    Ok(number) => drop(self.values.insert(requests::MAX_REQUEST, number)),
                    // ZooKeeper ignores this key in a file, so existing files may contain any
                    // value.
                    Err(_) => self.warn(line, key, &format!("is `{value}`; using the default")),
                }
            }
            MY_ID if line.is_none() => {
                let id = self.number(line, key, value, 0, u8::MAX.into())?;
                self.values.insert(MY_ID, id);
            }
            // Servers often share this file, and two servers with the same id endanger the
            // ensemble.
            MY_ID => self.warn(
                line,
                key,
                "is ignored here; it is valid only on the command line",
            ),
            "dataDir" | "dataLogDir" if value.is_empty() => {
                return Err(self.error(line, format!("{key} is empty"), "specify a directory"));
            }
            "db.autocreate" => self.db_autocreate = self.switch(line, key, value)?,
            DATADIR_AUTOCREATE => {
                let is_on = self.switch(line, key, value)?;
                self.values.insert(DATADIR_AUTOCREATE, is_on.into());
            }
            "dataDir" => self.data_dir = Some(value.into()),
            "dataLogDir" => self.data_log_dir = Some(value.into()),
            "clientPort" => {
                self.client_port = Some(self.number(line, key, value, 0, 65_535)? as u16);
            }
            "clientPortAddress" => {
                self.client_address = Some(values::host(value));
            }
            "4lw.commands.whitelist" => {
                let commands = value.split(',').map(str::trim);
                let commands: BTreeSet<_> = commands.filter(|word| !word.is_empty()).collect();
                let unknown = commands.iter().copied();
                let served = all_commands();
                let unknown: Vec<_> = unknown
                    .filter(|word| *word != "*" && !served.contains(word))
                    .collect();
                if !unknown.is_empty() {
                    let (unknown, known) = (unknown.join(" "), served.join(" "));
                    let what = format!(
                        "contains unsupported commands: {unknown}; the supported ones are {known}"
                    );
                    self.warn(line, key, &what);
                }
                self.commands = Some(commands.into_iter().map(str::to_owned).collect());
            }
            "snapshot.compression.method" => {
                self.compression = Compression::from_name(value).ok_or_else(|| {
                    let problem = format!("{key} is `{value}`");
                    self.error(line, problem, "write gz or snappy, or leave it empty")
                })?;
            }
            "peerType" => {
                self.observer = Some(match value.to_ascii_lowercase().as_str() {
                    "observer" => true,
                    "participant" => false,
                    _ => {
                        let problem = format!("peerType is `{value}`");
                        return Err(self.error(line, problem, "write participant or observer"));
                    }
                });
            }
            _ if Draft::knows(key) => {
                let taken = self.members.on_line(key, value);
                taken.map_err(|error| self.members_error(line, error))?;
            }
            _ if self.on_security(line, key, value) => {}
            _ if without_effect::is_known(key) => {
                self.warn(line, key, "has no effect in keepright")
            }
            _ => {
                let meant = nearest(key).map(|meant| format!("; did you mean {meant}?"));
                let meant = meant.unwrap_or_default();
                self.warn(
                    line,
                    key,
                    &format!("is not a known key and is ignored{meant}"),
                );
                if !meant.is_empty() {
                    self.misspelled.extend(self.warnings.last().cloned());
                }
            }
        }
        Ok(())
    }

    fn finish(mut self) -> Result<Config, ConfigError> {
        let value = |key: &str, default: u64| self.values.get(key).copied().unwrap_or(default);
        let Some(data_dir) = self.data_dir.clone() else {
            let hint = "add a line dataDir=DIRECTORY";
            return Err(self.error(None, "dataDir is not set".into(), hint));
        };
        let tick_time = Duration::from_millis(value("tickTime", 3000));
        let least = value("minSessionTimeout", 2 * tick_time.as_millis() as u64);
        let most = value("maxSessionTimeout", 20 * tick_time.as_millis() as u64);
        if least > most {
            let problem = format!("minSessionTimeout {least} is above maxSessionTimeout {most}");
            return Err(self.error(None, problem, "lower the first or raise the second"));
        }
        let has_no_servers = self.members.servers().is_empty();
        if has_no_servers && !requests::standalone_enabled(&self.values) {
            let problem = "standaloneEnabled is false, but there is no server line".to_owned();
            let hint = "add this server's line, or remove standaloneEnabled";
            return Err(self.error(None, problem, hint));
        }
        if has_no_servers && self.members.has_groups() {
            let problem = "there are groups or weights, but no server line".to_owned();
            return Err(self.error(None, problem, "add a server line for each member"));
        }
        let my_id = self.my_id(&data_dir)?;
        let members = self.finish_ensemble(my_id)?;
        let security = self.finish_security()?;
        let peers = self.finish_peers(my_id, members.as_ref())?;
        let monitoring = self.finish_monitoring()?;
        let read_only_mode = self.flag(READ_ONLY_MODE)?;
        for key in ["initLimit", "syncLimit"] {
            if members.is_some() && self.values.get(key) == Some(&0) {
                let problem = format!("{key} is 0");
                return Err(self.error(None, problem, "specify a positive number of ticks"));
            }
        }
        if self.client_port.is_none() && security.tls.is_none() {
            let hint =
                "add a line clientPort=2181, or append ;2181 to this server's own server line";
            return Err(self.error(None, "there is no port for clients".into(), hint));
        }
        let value = |key: &str, default: u64| self.values.get(key).copied().unwrap_or(default);
        Ok(Config {
            tick_time,
            init_limit: value("initLimit", 10) as u32,
            sync_limit: value("syncLimit", 5) as u32,
            data_log_dir: self.data_log_dir.unwrap_or_else(|| data_dir.clone()),
            data_dir,
            db_autocreate: self.db_autocreate,
            client_port: self.client_port,
            client_address: self.client_address,
            max_client_cnxns: value("maxClientCnxns", 60) as u32,
            max_cnxns: value("maxCnxns", 0) as u32,
            throttling: Throttling::of(&self.values),
            read_only_mode,
            security,
            monitoring,
            peers,
            min_session_timeout: Duration::from_millis(least),
            max_session_timeout: Duration::from_millis(most),
            snap_count: value("snapCount", 100_000) as u32,
            snap_size_limit: value("snapSizeLimitInKb", 4 << 20) << 10,
            snapshot_compression: self.compression,
            purge: match self.values.get("autopurge.purgeInterval") {
                None => Purge::WithSnapshots,
                Some(0) => Purge::Never,
                Some(hours) => Purge::Every(Duration::from_secs(hours * 3600)),
            },
            // As in ZooKeeper, at least three snapshots are kept.
            snap_retain_count: value("autopurge.snapRetainCount", 3).max(3) as u32,
            create_directories: value(DATADIR_AUTOCREATE, 1) == 1,
            service: ServiceOptions::of(&self.values),
            audit: value(requests::AUDIT, 0) == 1,
            slow_fsync_threshold: Duration::from_millis(value("fsync.warningthresholdms", 1000)),
            four_letter_commands: enabled_commands(self.commands, read_only_mode),
            my_id,
            members,
            warnings: self.warnings,
        })
    }
}
