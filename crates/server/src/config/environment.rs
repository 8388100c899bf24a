//! The configuration of a server that is started without a file.
//!
//! The defaults describe a standalone server that accepts only local connections. The environment
//! variables of the official ZooKeeper container image override them.
//!
//! Spec: `spec/server/server.md`.

use crate::config::ensemble::MY_ID;
use crate::config::error::{ConfigError, ConfigErrors, Origin};
use crate::config::image::{self, Review, members, volumes};
use crate::config::keys::DYNAMIC_FILE;
use crate::config::parser::Parser;
use crate::config::{Config, ConfigFile};
use keepright_platform::mounts::{self, Mount};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The variable that keepright's container image sets.
const IMAGE: &str = "KEEPRIGHT_IMAGE";
/// The directory that may contain a `zoo.cfg`, which then replaces most other variables.
const CONF_DIR: &str = "ZOO_CONF_DIR";
const DATA_DIR: &str = "ZOO_DATA_DIR";
const SERVER_ID: &str = "ZOO_MY_ID";
/// The `server.N` lines, separated by white space.
const SERVERS: &str = "ZOO_SERVERS";
/// The client port, unless a key or the server's own line names one.
const PORT: &str = "ZOO_PORT";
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
const LOOPBACK_DEFAULTS: [&str; 3] = [
    "clientPortAddress=127.0.0.1",
    "admin.serverAddress=127.0.0.1",
    "metricsProvider.httpHost=127.0.0.1",
];

/// The directories of the official image for snapshots and for the transaction log.
const IMAGE_DIRS: [&str; 2] = ["/data", "/datalog"];

/// The environment variables of a process, and the volumes of its container.
#[derive(Clone, Debug)]
pub struct Environment {
    pub(crate) variables: BTreeMap<String, String>,
    pub(crate) mounts: Vec<Mount>,
}

impl Environment {
    /// Reads the variables and the mounts of this process.
    pub fn of_process() -> Self {
        let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
        let variables = std::env::vars_os().map(|(name, value)| (text(name), text(value)));
        Self {
            variables: variables.collect(),
            mounts: mounts::all(),
        }
    }

    /// Returns whether this process runs in keepright's container image.
    pub fn is_image(&self) -> bool {
        self.get(IMAGE) == Some("true")
    }

    /// Builds the configuration. The `key=value` options of the command line override it.
    ///
    /// A `given` file replaces all variables, unless it is the `zoo.cfg` in `ZOO_CONF_DIR`. A server
    /// reads that file anyway, so it makes no difference whether the user names it.
    ///
    /// # Errors
    /// Fails if a value is invalid, or if a file that a variable names cannot be used.
    pub fn load(&self, given: Option<&Path>, options: &[String]) -> Result<Config, ConfigError> {
        let mut parser = self.parse(self.other_file(given), options);
        parser.examine().map_err(|faults| *faults.first)
    }

    /// Like [`Self::load`], but returns all errors, and in the image it also examines what the
    /// configuration leaves out.
    ///
    /// # Errors
    /// Also fails if a variable, a file or a volume asks for members, ports, data or security that
    /// the server would not apply.
    pub fn load_for_start(
        &self,
        given: Option<&Path>,
        options: &[String],
    ) -> Result<Config, ConfigErrors> {
        let given = self.other_file(given);
        let mut parser = self.parse(given, options);
        let mut config = parser.examine()?;
        if !self.is_image() {
            return Ok(config);
        }
        let file = self.file();
        let mut review = Review {
            parser: &parser,
            config: &config,
            file: given.or(file.as_deref()),
            instruction_for,
            errors: Vec::new(),
            warnings: config.warnings.clone(),
        };
        let variables = Vec::from_iter(self.settings());
        review.check_members(&variables);
        for (name, value) in variables {
            let is_read = given.is_none() && JVM_FLAGS.contains(&name);
            if !is_read && !sets_keys(name) && name != SERVER_ID {
                review.check_variable(name, value);
            }
        }
        review.check_mounts(&self.mounts);
        config.warnings = review.finish()?;
        Ok(config)
    }

    /// Reads all keys. A `given` file replaces the variables.
    fn parse(&self, given: Option<&Path>, options: &[String]) -> Parser {
        let mut parser = Parser::default();
        if let Some(file) = given {
            parser.read_all(file, options);
            return parser;
        }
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
        parser
    }

    /// Returns the file that the server rewrites after a reconfiguration.
    pub fn config_file(&self, given: Option<&Path>, options: &[String]) -> ConfigFile {
        let file = given.map(Path::to_owned).or_else(|| self.file());
        file.map_or_else(ConfigFile::absent, |file| ConfigFile::new(&file, options))
    }

    /// Returns `given`, unless it is the same file as [`Self::file`].
    fn other_file<'a>(&self, given: Option<&'a Path>) -> Option<&'a Path> {
        let own = self.file().and_then(|it| it.canonicalize().ok());
        given.filter(|it| own.is_none() || it.canonicalize().ok() != own)
    }

    /// Returns the path of `zoo.cfg`, unless it is certain that there is none.
    fn file(&self) -> Option<PathBuf> {
        let file = Path::new(self.get(CONF_DIR)?).join("zoo.cfg");
        file.try_exists().unwrap_or(true).then_some(file)
    }

    fn read_keys(&self, parser: &mut Parser) {
        read(parser, "the defaults", DEFAULTS);
        let [data_dir, log_dir] = IMAGE_DIRS;
        if self.get(DATA_DIR) == Some(data_dir)
            && volumes::uses_log_volume(Path::new(data_dir), Path::new(log_dir), &self.mounts)
        {
            parser.set("dataLogDir", log_dir.to_owned());
        }
        for (name, key) in KEYS {
            let line = self.get(name).map(|value| format!("{key}={value}"));
            read(parser, name, line.as_deref());
        }
        self.read_servers(parser);
        read(parser, EXTRA, self.words(EXTRA));
    }

    /// Reads the members and the client port.
    fn read_servers(&self, parser: &mut Parser) {
        parser.origin = Origin::file(PORT);
        let port = self
            .get(PORT)
            .map(|it| parser.number("clientPort", it, 0, 65_535));
        let port = port.and_then(|it| it.map_err(|error| parser.errors.push(error)).ok());
        let port = port.map_or(2181, |it| it as u16);
        parser.default_port = Some(port);
        let client_port = format!("clientPort={port}");
        // The image sets this variable to an empty value, so that it serves other machines.
        let Some(servers) = self.variables.get(SERVERS) else {
            read(parser, "the defaults", [client_port.as_str()]);
            return read(parser, "the defaults", LOOPBACK_DEFAULTS);
        };
        // Bitnami's image has the same variable with another syntax.
        let is_foreign = self.words(SERVERS).any(|word| !word.contains('='));
        let listed = members::find(servers);
        if is_foreign && listed.len() != 1 {
            let lines = match listed.len() {
                0 => "server.1=HOST:2888:3888 server.2=...".to_owned(),
                _ => members::lines(&listed),
            };
            let hint =
                format!("set {SERVERS}=\"{lines}\", and set {SERVER_ID} to the id of each server");
            let error =
                Origin::file(SERVERS).error("the value is not a list of server.N lines", &hint);
            parser.errors.push(error);
        } else if !is_foreign && self.get(SERVERS).is_some() {
            read(parser, SERVERS, self.words(SERVERS));
        } else if parser.standalone_enabled() {
            read(parser, SERVERS, [client_port.as_str()]);
        } else {
            let line = format!("server.1=localhost:2888:3888;{port}");
            read(parser, SERVERS, [line.as_str(), "myid=1"]);
        }
    }

    fn warn_about_unused(&self, parser: &mut Parser, file: Option<&Path>) {
        for (name, _) in self.settings().filter(|it| it.0.starts_with("ZOO_")) {
            let sets_keys = sets_keys(name);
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

    /// Iterates over the variables for which [`Self::get`] returns a value.
    fn settings(&self) -> impl Iterator<Item = (&str, &str)> {
        let names = self.variables.keys();
        names.filter_map(|name| Some((name.as_str(), self.get(name)?)))
    }

    /// Returns the value of a variable, unless it is missing or empty, or describes a service.
    fn get(&self, name: &str) -> Option<&str> {
        let value = self.variables.get(name)?.trim();
        (!value.is_empty() && !image::is_injected(name, value)).then_some(value)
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

/// Returns whether a variable sets keys, unless there is a configuration file.
fn sets_keys(name: &str) -> bool {
    [SERVERS, PORT, EXTRA].contains(&name) || KEYS.iter().any(|it| it.0 == name)
}

/// Returns the instruction that sets a key with a variable.
fn instruction_for(key: &str, value: &str) -> String {
    match KEYS.iter().find(|it| it.1 == key) {
        Some((name, _)) => format!("set {name}={value}"),
        None if key == "clientPort" => format!("set {PORT}={value}"),
        None => format!("add {key}={value} to {EXTRA}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keepright_types::ServerId;

    fn load(variables: &[(&str, &str)]) -> Result<Config, String> {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        let environment = Environment {
            variables: variables.iter().map(owned).collect(),
            mounts: Vec::new(),
        };
        environment
            .load(None, &[])
            .map_err(|error| error.to_string())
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
    fn the_client_port_has_a_default_unless_a_line_or_a_key_names_one() {
        let port = |more: &[_]| {
            let servers = (SERVERS, "server.1=a:1:2 server.2=b:1:2;4");
            let config = load(&[&[servers, (SERVER_ID, "1")], more].concat());
            config.unwrap().client_port
        };
        assert_eq!(port(&[]), Some(2181));
        assert_eq!(port(&[(PORT, "2182")]), Some(2182));
        assert_eq!(port(&[(PORT, "tcp://10.0.0.1:2182")]), Some(2181));
        assert_eq!(port(&[(PORT, "2182"), (SERVER_ID, "2")]), Some(4));
        assert_eq!(port(&[(PORT, "2182"), (EXTRA, "clientPort=5")]), Some(5));
    }

    #[test]
    fn an_error_names_its_variable() {
        for (name, value) in [
            ("ZOO_TICK_TIME", "soon"),
            (SERVER_ID, "-1"),
            (SERVERS, "server.1=a"),
            (SERVERS, "a,b,c"),
            (PORT, "65536"),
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
