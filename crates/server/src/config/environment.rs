//! The configuration of a server that is started without a file.
//!
//! The defaults describe a standalone server that accepts only local connections. The environment
//! variables of the official ZooKeeper container image override them.
//!
//! Spec: `spec/server/server.md`.

use crate::config::ensemble::MY_ID;
use crate::config::error::{ConfigError, Origin};
use crate::config::keys::DYNAMIC_FILE;
use crate::config::parser::Parser;
use crate::config::{Config, ConfigFile};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The directory that may contain a `zoo.cfg`, which then replaces most other variables.
const CONF_DIR: &str = "ZOO_CONF_DIR";
const DATA_DIR: &str = "ZOO_DATA_DIR";
const SERVER_ID: &str = "ZOO_MY_ID";
/// The `server.N` lines, separated by white space.
const SERVERS: &str = "ZOO_SERVERS";
/// Any other lines, separated by white space.
const EXTRA: &str = "ZOO_CFG_EXTRA";
/// The variables whose `-D` options may contain security settings, which must not be ignored.
const JVM_FLAGS: [&str; 2] = ["JVMFLAGS", "SERVER_JVMFLAGS"];

/// The variables that each set one key.
const KEYS: [(&str, &str); 11] = [
    (DATA_DIR, "dataDir"),
    ("ZOO_DATA_LOG_DIR", "dataLogDir"),
    ("ZOO_TICK_TIME", "tickTime"),
    ("ZOO_INIT_LIMIT", "initLimit"),
    ("ZOO_SYNC_LIMIT", "syncLimit"),
    ("ZOO_MAX_CLIENT_CNXNS", "maxClientCnxns"),
    ("ZOO_STANDALONE_ENABLED", "standaloneEnabled"),
    ("ZOO_ADMINSERVER_ENABLED", "admin.enableServer"),
    ("ZOO_AUTOPURGE_PURGEINTERVAL", "autopurge.purgeInterval"),
    ("ZOO_AUTOPURGE_SNAPRETAINCOUNT", "autopurge.snapRetainCount"),
    ("ZOO_4LW_COMMANDS_WHITELIST", "4lw.commands.whitelist"),
];

const DEFAULTS: [&str; 2] = ["dataDir=keepright-data", "tickTime=2000"];
/// The further defaults if [`SERVERS`] is not set.
const LOOPBACK_DEFAULTS: [&str; 4] = [
    "clientPort=2181",
    "clientPortAddress=127.0.0.1",
    "admin.serverAddress=127.0.0.1",
    "metricsProvider.httpHost=127.0.0.1",
];

/// The directories of the official image for snapshots and for the transaction log.
const IMAGE_DIRS: [&str; 2] = ["/data", "/datalog"];

/// The environment variables of a process.
#[derive(Clone, Debug)]
pub struct Environment(BTreeMap<String, String>);

impl Environment {
    /// Reads the variables of this process.
    pub fn of_process() -> Self {
        let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
        let variables = std::env::vars_os().map(|(name, value)| (text(name), text(value)));
        Self(variables.collect())
    }

    /// Builds the configuration. The `key=value` options of the command line override it.
    ///
    /// # Errors
    /// Fails if a value is invalid, or if a file that a variable names cannot be used.
    pub fn load(&self, options: &[String]) -> Result<Config, ConfigError> {
        let mut parser = Parser::default();
        let file = self.file();
        match &file {
            Some(file) => parser.read_all(file, &[]),
            None => self.read_keys(&mut parser),
        }
        self.warn_about_unused(&mut parser, file.as_deref());
        for name in JVM_FLAGS {
            // Compose lists and environment files pass quotes on as a part of the value.
            let flags = self.words(name).map(|flag| flag.trim_matches(['"', '\'']));
            let flags = flags.filter_map(|flag| flag.strip_prefix("-D"));
            read(&mut parser, name, flags);
        }
        let id = self.get(SERVER_ID).map(|id| format!("{MY_ID}={id}"));
        read(&mut parser, SERVER_ID, id.as_deref());
        let options = options.iter().map(String::as_str);
        read(&mut parser, "the command line", options);
        parser.origin = Origin::file(file.unwrap_or_else(|| "the environment".into()));
        let first_error = std::mem::take(&mut parser.errors).into_iter().next();
        first_error.map_or_else(|| parser.build(), Err)
    }

    /// Returns the file that the server rewrites after a reconfiguration.
    pub fn config_file(&self, options: &[String]) -> ConfigFile {
        let file = self.file();
        file.map_or_else(ConfigFile::absent, |file| ConfigFile::new(&file, options))
    }

    /// Returns the path of `zoo.cfg`, unless it is certain that there is none.
    fn file(&self) -> Option<PathBuf> {
        let file = Path::new(self.get(CONF_DIR)?).join("zoo.cfg");
        file.try_exists().unwrap_or(true).then_some(file)
    }

    fn read_keys(&self, parser: &mut Parser) {
        read(parser, "the defaults", DEFAULTS);
        let [data_dir, log_dir] = IMAGE_DIRS;
        if self.get(DATA_DIR) == Some(data_dir) && is_volume(Path::new(log_dir)) {
            parser.set("dataLogDir", log_dir.to_owned());
        }
        for (name, key) in KEYS {
            let line = self.get(name).map(|value| format!("{key}={value}"));
            read(parser, name, line.as_deref());
        }
        // The image sets this variable to an empty value, so that it serves other machines.
        match self.0.get(SERVERS).map(|servers| servers.trim()) {
            None => read(parser, "the defaults", LOOPBACK_DEFAULTS),
            Some("") if parser.standalone_enabled() => read(parser, SERVERS, ["clientPort=2181"]),
            Some("") => read(
                parser,
                SERVERS,
                ["server.1=localhost:2888:3888;2181", "myid=1"],
            ),
            Some(_) => read(parser, SERVERS, self.words(SERVERS)),
        }
        read(parser, EXTRA, self.words(EXTRA));
    }

    fn warn_about_unused(&self, parser: &mut Parser, file: Option<&Path>) {
        let names = self.0.keys().map(String::as_str);
        for name in names.filter(|name| name.starts_with("ZOO_") && self.get(name).is_some()) {
            let sets_keys = [SERVERS, EXTRA].contains(&name) || KEYS.iter().any(|it| it.0 == name);
            let warning = match file {
                // The image always sets the two directories.
                _ if [CONF_DIR, DATA_DIR, SERVER_ID].contains(&name) => continue,
                None if sets_keys => continue,
                Some(file) if sets_keys => format!("is ignored, because {} exists", file.display()),
                _ => "has no effect in keepright".to_owned(),
            };
            parser.warnings.push(format!("{name} {warning}"));
        }
    }

    /// Returns the value of a variable, unless it is missing or empty.
    fn get(&self, name: &str) -> Option<&str> {
        Some(self.0.get(name)?.trim()).filter(|value| !value.is_empty())
    }

    fn words(&self, name: &str) -> impl Iterator<Item = &str> {
        self.get(name).unwrap_or_default().split_whitespace()
    }
}

/// Reads `key=value` lines. Errors and warnings name `source`.
fn read<'a>(parser: &mut Parser, source: &str, lines: impl IntoIterator<Item = &'a str>) {
    for line in lines {
        parser.origin = Origin::file(source);
        match line.split_once('=').unwrap_or((line, "true")) {
            (DYNAMIC_FILE, file) => parser.read_dynamic(Path::new(file)),
            (key, value) => parser.read_key(key, value),
        }
    }
}

/// Returns whether a volume is mounted at `dir`, or `dir` already contains data.
///
/// The official image always keeps the log in its own directory. A user who mounts only the data
/// directory then loses the log with the container.
fn is_volume(dir: &Path) -> bool {
    let device = |path: &Path| Some(keepright_platform::fs::FileId::at(path).ok()?.volume);
    dir.join("version-2").exists() || dir.is_dir() && device(dir) != device(&dir.join(".."))
}

#[cfg(test)]
mod tests {
    use super::*;
    use keepright_types::ServerId;

    fn load(variables: &[(&str, &str)]) -> Result<Config, String> {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        let environment = Environment(variables.iter().map(owned).collect());
        environment.load(&[]).map_err(|error| error.to_string())
    }

    #[test]
    fn only_the_server_list_opens_the_ports_to_other_machines() {
        let hosts = |variables| {
            let config = load(variables).unwrap();
            assert_eq!(config.client_port, Some(2181));
            assert!(config.is_standalone() && config.warnings.is_empty());
            let admin = config.monitoring.admin.unwrap();
            [config.client_address, admin.address.host].map(Option::unwrap_or_default)
        };
        assert_eq!(hosts(&[]), ["127.0.0.1"; 2]);
        assert_eq!(hosts(&[(DATA_DIR, "elsewhere")]), ["127.0.0.1"; 2]);
        assert_eq!(hosts(&[(SERVERS, "")]), [""; 2]);
        let single = load(&[(SERVERS, ""), ("ZOO_STANDALONE_ENABLED", "false")]);
        assert!(!single.unwrap().is_standalone());
    }

    #[test]
    fn variables_of_the_official_image_set_their_keys() {
        assert!(
            KEYS.iter()
                .all(|(_, key)| crate::config::keys::row(key).is_some())
        );
        let config = load(&[
            (SERVER_ID, "2"),
            (SERVERS, "server.1=a:1:2;3\n server.2=b:1:2;4"),
            ("ZOO_SYNC_LIMIT", "7"),
            (EXTRA, "maxCnxns=9 audit.enable=true"),
            ("JVMFLAGS", "\"-Xmx1g -Dzookeeper.snapCount=77\""),
            ("ZOO_SERVER_ID", "5"),
        ]);
        let config = config.unwrap();
        assert_eq!((config.my_id, config.client_port), (ServerId(2), Some(4)));
        assert_eq!((config.sync_limit, config.max_cnxns), (7, 9));
        assert_eq!(config.service.snap_count, 77);
        assert_eq!(
            config.warnings[0],
            "ZOO_SERVER_ID has no effect in keepright"
        );
    }

    #[test]
    fn an_error_names_its_variable() {
        for (name, value) in [
            ("ZOO_TICK_TIME", "soon"),
            (SERVER_ID, "-1"),
            (SERVERS, "server.1=a"),
            ("JVMFLAGS", "-Dzookeeper.fips-mode=true"),
        ] {
            let error = load(&[(name, value)]).unwrap_err();
            assert!(error.starts_with(name), "{error}");
        }
    }

    #[test]
    fn a_file_replaces_all_variables_except_the_id() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().to_str().unwrap();
        let variables = [(CONF_DIR, path), (SERVER_ID, "2"), ("ZOO_SYNC_LIMIT", "7")];
        assert_eq!(load(&variables).unwrap().sync_limit, 7);
        let path = crate::config::escape_path(dir.path());
        let text = format!("dataDir={path}\nserver.1=a:1:2;3\nserver.2=b:1:2;4");
        std::fs::write(dir.path().join("zoo.cfg"), text).unwrap();
        let config = load(&variables).unwrap();
        assert_eq!((config.sync_limit, config.client_port), (5, Some(4)));
        assert!(config.warnings[0].starts_with("ZOO_SYNC_LIMIT is ignored"));
    }
}
