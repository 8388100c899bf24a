//! A server's configuration: ZooKeeper's `zoo.cfg` and `myid`.
//!
//! Spec: `spec/6-server.md`, "Configuration". What it must never do: panic on what a file says, or
//! refuse a file for a key that it does not know.
//!
//! Departs from ZooKeeper: D48 in `spec/deviations.toml`.

mod ensemble;
pub mod jaas;
mod monitoring;
mod peers;
pub mod properties;
pub mod requests;
mod restrictions;
mod security;
mod snapshots;
mod throttling;
mod values;
mod without_effect;

pub use monitoring::{AdminServer, HttpPlace, MetricsServer, Monitoring};
pub use peers::{Certificates, Peers, Proof, modified};
pub use requests::ServiceOptions;
use security::READ_ONLY_MODE;
pub use security::{ClientAuth, Offered, Security, Tls};
pub use throttling::{ConnectionThrottle, Throttling, Weights};

use members::{Draft, Members, MembersError};
use properties::Property;
pub use snapshots::{Compression, Purge};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;
use types::ServerId;
use types::quorum::{Membership, ServerSet};
use types::spelling;

/// What one server is told about itself and its ensemble.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The unit of the limits below, and of heartbeats.
    pub tick_time: Duration,
    /// How many ticks a follower may take to connect to a leader and to be synchronized.
    pub init_limit: u32,
    /// How many ticks a follower and its leader may be without word of each other.
    pub sync_limit: u32,
    /// Where snapshots, epochs and `myid` are.
    pub data_dir: PathBuf,
    /// Where the transaction log is.
    pub data_log_dir: PathBuf,
    /// Whether a server with an empty directory may found an ensemble with others that have nothing either
    /// (`db.autocreate`); otherwise it has to be told by a file `initialize` that it is new.
    pub db_autocreate: bool,
    /// The port for clients without TLS, if there is one, and the address to which it is bound (all
    /// addresses if `None`).
    /// With 0 the system chooses one.
    pub client_port: Option<u16>,
    pub client_address: Option<String>,
    /// Connections that one client address may have at one port; 0 is no limit.
    pub max_client_cnxns: u32,
    /// Connections that all clients together may have; 0 is no limit.
    pub max_cnxns: u32,
    /// How much clients may ask for in a time, and at a time.
    pub throttling: Throttling,
    /// Whether reads are served without a leader, to those that ask for it.
    pub read_only_mode: bool,
    /// Who clients are, and how it is known.
    pub security: Security,
    /// How the other servers are spoken with.
    pub peers: Peers,
    pub min_session_timeout: Duration,
    pub max_session_timeout: Duration,
    /// Transactions between two snapshots.
    pub snap_count: u32,
    /// Bytes of transactions between two snapshots (`snapSizeLimitInKb`); 0 is no limit.
    pub snap_size_limit: u64,
    /// How snapshots are written (`snapshot.compression.method`).
    pub snapshot_compression: Compression,
    /// Snapshots that are kept, and the logs that they need (`autopurge.snapRetainCount`).
    pub snap_retain_count: u32,
    /// What clients may ask for, and how much.
    pub service: ServiceOptions,
    /// When the others are removed (`autopurge.purgeInterval`).
    pub purge: Purge,
    /// Whether missing directories are made (`datadir.autocreate`).
    pub make_directories: bool,
    /// Whether it is recorded who changes what (`audit.enable`).
    pub audit: bool,
    /// What longer flushes of the disk than this are worth a warning (`fsync.warningthresholdms`).
    pub slow_flush: Duration,
    /// What is served over HTTP to those who watch over the server.
    pub monitoring: Monitoring,
    /// The four-letter words that are answered.
    pub four_letter_words: BTreeSet<String>,
    /// This server.
    pub my_id: ServerId,
    /// The ensemble with this server in it; `None` if this server stands alone.
    pub members: Option<Members>,
    /// What was odd but did no harm: for the log.
    pub warnings: Vec<String>,
}

/// Why a configuration cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}{}: {problem}; {remedy}", file.display(), line.map(|l| format!(", line {l}")).unwrap_or_default())]
pub struct ConfigError {
    pub file: PathBuf,
    /// From 1.
    pub line: Option<usize>,
    /// What is wrong.
    pub problem: String,
    /// What would mend it.
    pub remedy: String,
}

/// All that is wrong with a configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Faults {
    pub first: Box<ConfigError>,
    pub others: Vec<ConfigError>,
    /// What was odd beside that.
    pub warnings: Vec<String>,
}

/// The four-letter words that are answered when the configuration says nothing.
pub const WORDS: [&str; 9] = [
    "ruok", "srvr", "stat", "mntr", "conf", "cons", "envi", "isro", "quor",
];

/// Those that tell strangers of the data, znodes and sessions, too: they are answered if the configuration names them, or all words by `*`.
pub const LISTINGS: [&str; 6] = ["dirs", "dump", "wchs", "wchc", "wchp", "hash"];

/// Those that begin to count anew, of all connections or of the server: answered as the listings are.
pub const RESETS: [&str; 2] = ["crst", "srst"];

/// Those that tell and set which lines about clients the log has at its level `trace`: answered likewise.
pub const MASKS: [&str; 2] = ["gtmk", "stmk"];

/// All four-letter words that are served.
pub fn all_words() -> Vec<&'static str> {
    [&WORDS[..], &LISTINGS, &RESETS, &MASKS].concat()
}

/// The key that is not `true` if `version-2` must be there when the server starts, in both directories.
const DATADIR_AUTOCREATE: &str = "datadir.autocreate";

/// The number of this server, on the command line in place of the file of that name.
const MY_ID: &str = "myid";

/// The key that names another file with the lines about members.
const DYNAMIC_FILE: &str = "dynamicConfigFile";

/// The keys that [`Parser::on_key`] takes one by one.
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

/// The key that somebody may have meant who has written `key`.
fn nearest(key: &str) -> Option<String> {
    // What stands before the number of a server.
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
    /// Reads a configuration file, the dynamic file that it may name, and `myid`.
    ///
    /// # Errors
    /// If a file cannot be read, a value makes no sense, or a needed one is missing.
    pub fn load(file: &Path) -> Result<Self, ConfigError> {
        Self::load_with(file, &[])
    }

    /// Like [`Self::load`], with keys from the command line, `key=value` each. They count more than
    /// the file. ZooKeeper's users give them to the Java virtual machine.
    ///
    /// # Errors
    /// As [`Self::load`].
    pub fn load_with(file: &Path, options: &[String]) -> Result<Self, ConfigError> {
        Self::examine(file, options).map_err(|faults| *faults.first)
    }

    /// The same, but it goes on after an error to find the others.
    ///
    /// # Errors
    /// As [`Self::load`], all of them.
    pub fn examine(file: &Path, options: &[String]) -> Result<Self, Faults> {
        let mut parser = Parser::new(file);
        let mut errors = parser.read_all(file, options).into_iter();
        let warnings = parser.warnings.clone();
        let first = match errors.next() {
            Some(first) => first,
            // What follows from wrong lines would be said of them as well.
            None => match parser.settle() {
                Ok(config) => return Ok(config),
                Err(error) => error,
            },
        };
        Err(Faults {
            first: Box::new(first),
            others: errors.collect(),
            warnings,
        })
    }

    /// Who votes, this server alone included, and what a quorum is.
    pub fn membership(&self) -> Membership {
        match &self.members {
            Some(members) => members.membership().clone(),
            None => Membership::majority(ServerSet::of(self.my_id)),
        }
    }

    /// Whether this server forms an ensemble of one.
    pub fn is_standalone(&self) -> bool {
        self.members.is_none()
    }
}

/// No configuration is longer, in bytes; a device may never end.
const LONGEST: u64 = 1 << 20;

fn read(file: &Path, remedy: &str) -> Result<String, ConfigError> {
    let error = |problem| ConfigError {
        file: file.to_owned(),
        line: None,
        problem,
        remedy: remedy.to_owned(),
    };
    let mut bytes = Vec::new();
    let read = fs::File::open(file)
        .and_then(|opened| opened.take(LONGEST + 1).read_to_end(&mut bytes))
        .map_err(|cause| error(format!("cannot be read: {cause}")))?;
    if read as u64 > LONGEST {
        return Err(error("is longer than 1 MB".to_owned()));
    }
    let text = String::from_utf8_lossy(&bytes);
    // Some editors begin a file with the mark of its encoding, which belongs to no key.
    Ok(text.strip_prefix('\u{feff}').unwrap_or(&text).to_owned())
}

/// What has been read so far.
struct Parser {
    file: PathBuf,
    values: BTreeMap<&'static str, u64>,
    data_dir: Option<PathBuf>,
    data_log_dir: Option<PathBuf>,
    client_port: Option<u16>,
    client_address: Option<String>,
    words: Option<BTreeSet<String>>,
    db_autocreate: bool,
    compression: Compression,
    observer: Option<bool>,
    members: Draft,
    security: security::Values,
    monitoring: monitoring::Values,
    warnings: Vec<String>,
    /// Those of the warnings that are about a key which resembles another.
    misspelt: Vec<String>,
}

/// The keys that hold a number, and the range that makes sense.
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
    fn new(file: &Path) -> Self {
        Self {
            file: file.to_owned(),
            values: BTreeMap::new(),
            data_dir: None,
            data_log_dir: None,
            client_port: None,
            client_address: None,
            words: None,
            db_autocreate: true,
            compression: Compression::None,
            observer: None,
            members: Draft::default(),
            security: security::Values::new(),
            monitoring: monitoring::Values::default(),
            warnings: Vec::new(),
            misspelt: Vec::new(),
        }
    }

    /// As in Java the last of equal keys counts. The others are named in a warning.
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
                &format!("stands again in line {later}: that one counts"),
            );
        }
        counts
    }

    /// Takes the files and the command line. Returns what is wrong there.
    fn read_all(&mut self, file: &Path, options: &[String]) -> Vec<ConfigError> {
        let text = match read(file, "give the path of a zoo.cfg") {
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
                let problem = format!("{} stands beside {DYNAMIC_FILE}", property.key);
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

    /// Takes the file that has the lines about members alone.
    fn read_dynamic(&mut self, file: PathBuf) -> Vec<ConfigError> {
        let text = match read(&file, "mend or remove dynamicConfigFile") {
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
                let problem = format!("{} is not about members", property.key);
                let remedy = "remove the line, or move it into zoo.cfg";
                Some(self.error(property.line, problem, remedy))
            })
            .collect()
    }

    /// Makes a configuration of what was read.
    fn settle(self) -> Result<Config, ConfigError> {
        let misspelt = self.misspelt.clone();
        self.finish().map_err(|mut error| {
            // What is missing may be there under another name.
            for warning in misspelt.iter().filter(|_| error.line.is_none()) {
                error.remedy += &format!(". {warning}");
            }
            error
        })
    }

    fn on_property(&mut self, property: Property) -> Result<(), ConfigError> {
        self.on_key(Some(property.line), &property.key, &property.value)
    }

    fn on_key(&mut self, line: Option<usize>, key: &str, value: &str) -> Result<(), ConfigError> {
        // ZooKeeper takes system properties from the file too, with or without their prefix.
        let key = throttling::known_as(key.strip_prefix("zookeeper.").unwrap_or(key));
        // ZooKeeper's own files may say -1 for "the default".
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
        self.check_form(line, key, value)?;
        if self.on_restriction(line, key, value)? || self.on_monitoring(line, key, value)? {
            return Ok(());
        }
        match key {
            requests::LEADER_SERVES => {
                // For ZooKeeper all but `no` is a yes, also `false`: who writes that means something else.
                let serves = value.eq_ignore_ascii_case("true")
                    || self.yes(line, key, &value.to_ascii_lowercase())?;
                self.values.insert(requests::LEADER_SERVES, serves.into());
            }
            requests::SKIP_ACL => {
                let skips = self.yes(line, key, value)?;
                if skips {
                    self.warn(
                        line,
                        key,
                        "lets every client do everything, whatever the access control lists say",
                    );
                }
                self.values.insert(requests::SKIP_ACL, skips.into());
            }
            requests::MAX_REQUEST => {
                let (least, most) = requests::REQUEST_BYTES.into_inner();
                match members::number(key, value, least, most) {
                    Ok(number) => drop(self.values.insert(requests::MAX_REQUEST, number)),
                    // ZooKeeper takes no notice of this key in a file, so files may say anything.
                    Err(_) => self.warn(line, key, &format!("is `{value}`: the default counts")),
                }
            }
            MY_ID if line.is_none() => {
                let id = self.number(line, key, value, 0, u8::MAX.into())?;
                self.values.insert(MY_ID, id);
            }
            // Servers share the file, and two with one number are a danger to all of them.
            MY_ID => self.warn(line, key, "counts on the command line alone"),
            "dataDir" | "dataLogDir" if value.is_empty() => {
                return Err(self.error(line, format!("{key} is empty"), "name a directory"));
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
                let words = value.split(',').map(str::trim);
                let words: BTreeSet<_> = words.filter(|word| !word.is_empty()).collect();
                let unknown = words.iter().copied();
                let served = all_words();
                let unknown: Vec<_> = unknown
                    .filter(|word| *word != "*" && !served.contains(word))
                    .collect();
                if !unknown.is_empty() {
                    let (unknown, known) = (unknown.join(" "), served.join(" "));
                    let what =
                        format!("names words that are not served: {unknown}; there are {known}");
                    self.warn(line, key, &what);
                }
                self.words = Some(words.into_iter().map(str::to_owned).collect());
            }
            "snapshot.compression.method" => {
                self.compression = Compression::from_name(value).ok_or_else(|| {
                    let problem = format!("{key} is `{value}`");
                    self.error(line, problem, "write gz, snappy or nothing")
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
                taken.map_err(|error| self.of_members(line, error))?;
            }
            _ if self.on_security(line, key, value) => {}
            _ if without_effect::is_known(key) => self.warn(line, key, "has no effect here"),
            _ => {
                let meant = nearest(key).map(|meant| format!("; is {meant} meant?"));
                let meant = meant.unwrap_or_default();
                self.warn(
                    line,
                    key,
                    &format!("is not a key that this server knows: it is ignored{meant}"),
                );
                if !meant.is_empty() {
                    self.misspelt.extend(self.warnings.last().cloned());
                }
            }
        }
        Ok(())
    }

    fn of_members(&self, line: Option<usize>, error: MembersError) -> ConfigError {
        self.error(line, error.problem, &error.hint)
    }

    fn finish(mut self) -> Result<Config, ConfigError> {
        let value = |key: &str, default: u64| self.values.get(key).copied().unwrap_or(default);
        let Some(data_dir) = self.data_dir.clone() else {
            let remedy = "add a line dataDir=... that names a directory";
            return Err(self.error(None, "dataDir is not set".into(), remedy));
        };
        let tick_time = Duration::from_millis(value("tickTime", 3000));
        let least = value("minSessionTimeout", 2 * tick_time.as_millis() as u64);
        let most = value("maxSessionTimeout", 20 * tick_time.as_millis() as u64);
        if least > most {
            let problem = format!("minSessionTimeout {least} is above maxSessionTimeout {most}");
            return Err(self.error(None, problem, "lower the first or raise the second"));
        }
        let names_nobody = self.members.servers().is_empty();
        if names_nobody && !requests::standalone_enabled(&self.values) {
            let problem = "standaloneEnabled is false, and there is no server line".to_owned();
            let remedy = "add this server's line, or remove standaloneEnabled";
            return Err(self.error(None, problem, remedy));
        }
        if names_nobody && self.members.has_groups() {
            let problem = "there are groups or weights, and no server line".to_owned();
            return Err(self.error(None, problem, "add the lines of the servers"));
        }
        let my_id = self.my_id(&data_dir)?;
        let members = self.settle_ensemble(my_id)?;
        let security = self.finish_security()?;
        let peers = self.finish_peers(my_id, members.as_ref())?;
        let monitoring = self.finish_monitoring()?;
        let read_only_mode = self.flag(READ_ONLY_MODE)?;
        for key in ["initLimit", "syncLimit"] {
            if members.is_some() && self.values.get(key) == Some(&0) {
                let problem = format!("{key} is 0");
                return Err(self.error(None, problem, "give a number of ticks"));
            }
        }
        if self.client_port.is_none() && security.tls.is_none() {
            let remedy =
                "add a line clientPort=2181, or ;2181 at the end of this server's own line";
            return Err(self.error(None, "there is no port for clients".into(), remedy));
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
            // As in ZooKeeper, fewer than three are never kept.
            snap_retain_count: value("autopurge.snapRetainCount", 3).max(3) as u32,
            make_directories: value(DATADIR_AUTOCREATE, 1) == 1,
            service: ServiceOptions::of(&self.values),
            audit: value(requests::AUDIT, 0) == 1,
            slow_flush: Duration::from_millis(value("fsync.warningthresholdms", 1000)),
            four_letter_words: words(self.words, read_only_mode),
            my_id,
            members,
            warnings: self.warnings,
        })
    }

    fn number(
        &self,
        line: Option<usize>,
        key: &str,
        value: &str,
        least: u64,
        most: u64,
    ) -> Result<u64, ConfigError> {
        let number = members::number(key, value, least, most);
        number.map_err(|error| self.of_members(line, error))
    }

    fn warn(&mut self, line: Option<usize>, key: &str, what: &str) {
        let file = self.file.display();
        let line = line
            .map(|line| format!(", line {line}"))
            .unwrap_or_default();
        self.warnings.push(format!("{file}{line}: {key} {what}"));
    }

    fn error(&self, line: impl Into<Option<usize>>, problem: String, remedy: &str) -> ConfigError {
        ConfigError {
            file: self.file.clone(),
            line: line.into(),
            problem,
            remedy: remedy.to_owned(),
        }
    }
}

fn words(listed: Option<BTreeSet<String>>, read_only_mode: bool) -> BTreeSet<String> {
    match listed {
        // As in ZooKeeper: its own scripts, and clients that look for a server with a leader, count on these.
        Some(words) => {
            let always = [Some("srvr"), read_only_mode.then_some("isro")];
            let always = always.into_iter().flatten().map(str::to_owned);
            words.into_iter().chain(always).collect()
        }
        None => WORDS.map(str::to_owned).into(),
    }
}

#[cfg(test)]
mod tests;
