//! Interprets the environment variables and Java options of other images.
//!
//! Most images derive the name of a variable from a key of `zoo.cfg`, so the key table recognizes
//! them. Member lists and Java options are recognized by their values, under any name.

use crate::config::image::members::{self, Member};
use crate::config::image::review::{Review, as_switch};
use crate::config::keys;
use crate::config::values::PROMETHEUS;

/// The prefixes that mark a variable as a setting of ZooKeeper. Longer ones come first.
const PREFIXES: [&str; 6] = [
    "ZOOKEEPER_CFG_",
    "ZOOKEEPER_",
    "ZOO_CFG_",
    "ZOOCFG_",
    "ZOO_",
    "ZK_",
];

/// The names, after their prefix, that differ from their key.
const ALIASES: [(&str, &str); 15] = [
    ("ADMIN_SERVER_PORT_NUMBER", "admin.serverPort"),
    ("AUTOPURGE_INTERVAL", "autopurge.purgeInterval"),
    ("AUTOPURGE_RETAIN_COUNT", "autopurge.snapRetainCount"),
    ("ENABLE_ADMIN_SERVER", "admin.enableServer"),
    ("LISTEN_ALLIPS_ENABLED", "quorumListenOnAllIPs"),
    ("PORT", "clientPort"),
    ("PORT_NUMBER", "clientPort"),
    ("PROMETHEUS_METRICS_PORT_NUMBER", "metricsProvider.httpPort"),
    ("TLS_CLIENT_AUTH", "ssl.clientAuth"),
    ("TLS_CLIENT_KEYSTORE_FILE", "ssl.keyStore.location"),
    ("TLS_CLIENT_KEYSTORE_PASSWORD", "ssl.keyStore.password"),
    ("TLS_CLIENT_TRUSTSTORE_FILE", "ssl.trustStore.location"),
    ("TLS_CLIENT_TRUSTSTORE_PASSWORD", "ssl.trustStore.password"),
    ("TLS_PORT_NUMBER", "secureClientPort"),
    ("TLS_QUORUM_ENABLE", "sslQuorum"),
];

const JAAS: &str = "java.security.auth.login.config";
/// The names that enable a feature, each with the key that enables it and an example of its value.
const FEATURES: [(&str, &str, &str); 6] = [
    ("ENABLE_AUTH", JAAS, "JAAS_FILE"),
    ("SERVER_USERS", JAAS, "JAAS_FILE"),
    ("SERVER_PASSWORDS", JAAS, "JAAS_FILE"),
    ("ENABLE_QUORUM_AUTH", "ensembleKeyFile", "KEY_FILE"),
    ("TLS_CLIENT_ENABLE", "secureClientPort", "3181"),
    (
        "ENABLE_PROMETHEUS_METRICS",
        "metricsProvider.className",
        PROMETHEUS,
    ),
];

/// The parts of a name that mark an otherwise unknown variable as a security setting.
const SECURITY_WORDS: &str = "ACL AUTH AUTHENTICATION DIGEST JAAS KERBEROS KEYSTORE KEYTAB \
    PASSWORD PASSWORDS SASL SECURE SECURITY SSL SUPERUSER TLS TRUSTSTORE USERS";
/// The names that configure only the command-line client of an image.
const CLIENT_NAMES: [&str; 3] = ["CLIENT_JVMFLAGS", "CLIENT_PASSWORD", "CLIENT_USER"];
/// The names of the server id.
const ID_NAMES: [&str; 4] = ["ID", "MYID", "MY_ID", "SERVER_ID"];
/// The id variables of the images that run standalone unless another variable lists the servers.
const IDS_WITH_LIST: [&str; 2] = ["ZOOKEEPER_SERVER_ID", "ZOO_SERVER_ID"];
/// The names whose value may be the hosts of the members, or their number.
const LIST_NAMES: &str = "CLUSTER_SIZE ENSEMBLE ENSEMBLE_SIZE MEMBERS NODES PEERS REPLICAS \
    SERVERS SERVER_COUNT";
/// The member list in a hint, if the hosts are unknown.
const UNKNOWN_MEMBERS: &str = "server.1=HOST:2888:3888 server.2=...";

/// Returns whether Kubernetes or a Docker link has set a variable to describe another container.
pub(crate) fn is_injected(name: &str, value: &str) -> bool {
    let words = Vec::from_iter(name.split('_'));
    let is_port = |it: &[&str]| it[0] == "PORT" && ["TCP", "UDP", "SCTP"].contains(&it[2]);
    let is_address = |scheme: &&str| value.starts_with(scheme);
    name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || name.contains("_ENV_")
        || name.ends_with("_NAME") && value.starts_with('/')
        || name.ends_with("_PORT") && ["tcp://", "udp://", "sctp://"].iter().any(is_address)
        || words.windows(3).any(is_port)
}

impl Review<'_> {
    /// Checks a variable that keepright does not read.
    pub(crate) fn check_variable(&mut self, name: &str, value: &str) {
        let value = value.trim_matches(['"', '\'']);
        let (has_prefix, rest) = split_prefix(name);
        if value.is_empty() || CLIENT_NAMES.contains(&rest.as_str()) {
            return;
        }
        self.check_options(name, value);
        if name == "ALLOW_ANONYMOUS_LOGIN" && as_switch(value) == Some(false) {
            self.require(name, JAAS, "JAAS_FILE");
        } else if ID_NAMES.contains(&rest.as_str()) && name != "ID" {
            self.check_id(name, value);
        } else if has_prefix {
            self.check_setting(name, &rest, value);
        }
    }

    /// Checks the `-Dkey=value` options in the value of a variable, or in a shell script.
    pub(super) fn check_options(&mut self, source: &str, text: &str) {
        for word in text.split(|it: char| it.is_whitespace() || "\"'".contains(it)) {
            let assigned = || Some(word.split_once("=-D")?.1);
            if let Some(option) = word.strip_prefix("-D").or_else(assigned) {
                let (key, value) = option.split_once('=').unwrap_or((option, "true"));
                self.compare(source, keys::canonical(key), value);
            }
        }
    }

    /// Rejects the variables that describe an ensemble, if the configuration has no other server.
    pub(crate) fn check_members(&mut self, variables: &[(&str, &str)]) {
        if self.has_peers() {
            return;
        }
        // Some images have one numbered variable for each server.
        let mut numbered = (Vec::new(), Vec::new());
        for (name, value) in variables {
            let found = members::find(value);
            let (has_prefix, rest) = split_prefix(name);
            let is_list = LIST_NAMES.split(' ').any(|it| it == rest);
            if found.len() > 1 {
                self.reject_members(name, &members::lines(&found));
            } else if is_list && (has_prefix || rest.starts_with("SERVER")) && !value.contains(':')
            {
                let hosts = Vec::from_iter(members::words(value).map(Member::at));
                if hosts.len() > 1 {
                    self.reject_members(name, &members::lines(&hosts));
                } else if value.parse().is_ok_and(|count: u8| count > 1) {
                    self.reject_members(name, UNKNOWN_MEMBERS);
                }
            } else if !found.is_empty() && name.ends_with(|it: char| it.is_ascii_digit()) {
                numbered.0.push(*name);
                numbered.1.extend(found);
            }
        }
        let (names, found) = numbered;
        if found.len() > 1 {
            self.reject_members(&names.join(", "), &members::lines(&found));
        }
    }

    fn reject_members(&mut self, source: &str, lines: &str) {
        let problem = "this describes an ensemble, but the server would run alone";
        self.reject(source, problem, &self.members_instruction(lines));
    }

    fn members_instruction(&self, lines: &str) -> String {
        let list = match self.file {
            Some(file) => format!("write the lines {lines} in {}", file.display()),
            None => format!("set ZOO_SERVERS=\"{lines}\""),
        };
        format!("{list} and set ZOO_MY_ID on every server, also on one that has started")
    }

    fn check_id(&mut self, name: &str, value: &str) {
        let Ok(id) = value.parse::<u64>() else {
            return;
        };
        if self.has_peers() && id != self.config.my_id.0 {
            let problem = format!("the server would use the id {}", self.config.my_id);
            let hint = format!("set ZOO_MY_ID={id}, or remove the variable");
            self.reject(name, &problem, &hint);
        } else if !self.has_peers() && !IDS_WITH_LIST.contains(&name) {
            // The member list may have been a file inside the other image. Single servers often have
            // the id 1 too, so only the other ids prove that.
            if id > 1 {
                self.reject_members(name, UNKNOWN_MEMBERS);
            } else {
                let hint = self.members_instruction(UNKNOWN_MEMBERS);
                self.warnings.push(format!(
                    "{name}: this server runs alone, because it has no member list; if it belongs \
                     to an ensemble, {hint}"
                ));
            }
        }
    }

    /// Checks a variable with one of the [`PREFIXES`]. `rest` is the remainder of its name.
    fn check_setting(&mut self, name: &str, rest: &str, value: &str) {
        let is_off = as_switch(value) == Some(false) || ["0", "none"].contains(&value);
        let is_security = |word| SECURITY_WORDS.split(' ').any(|it| it == word);
        if let Some(key) = key_of(rest) {
            self.compare(name, &key, value);
        } else if let Some((_, key, example)) = FEATURES.iter().find(|it| it.0 == rest) {
            if !is_off {
                self.require(name, key, example);
            }
        } else if rest.split('_').any(is_security) && !is_off {
            let problem = "this looks like a security setting, which keepright would not apply";
            let hint = self.instruction("KEY", "VALUE");
            let hint = format!("{hint} with the matching key of zoo.cfg, and remove the variable");
            self.reject(name, problem, &hint);
        }
    }

    /// Rejects the variable `name` unless `key` has a value.
    fn require(&mut self, name: &str, key: &str, example: &str) {
        if self.parser.text(key).is_none() {
            let hint = self.instruction(key, example);
            self.reject(name, "keepright would not enable this feature", &hint);
        }
    }

    fn has_peers(&self) -> bool {
        let members = self.config.members.as_ref();
        members.is_some_and(|it| it.servers().len() > 1)
    }
}

/// Returns whether a name has one of the [`PREFIXES`], and the remainder in upper case.
fn split_prefix(name: &str) -> (bool, String) {
    let name = name.to_ascii_uppercase();
    let rest = PREFIXES.iter().find_map(|it| name.strip_prefix(it));
    (rest.is_some(), rest.unwrap_or(&name).to_owned())
}

/// Returns the key that a name without its prefix stands for.
fn key_of(name: &str) -> Option<String> {
    if let Some(suffix) = name.strip_prefix("AUTH_PROVIDER_") {
        return Some(format!("authProvider.{}", suffix.to_ascii_lowercase()));
    }
    let letters = |text: &str| text.replace(['_', '.', '-'], "").to_ascii_uppercase();
    let alias = ALIASES.iter().find(|it| it.0 == name).map(|it| it.1);
    let mut known = keys::KEYS.iter().flat_map(|row| row.names).copied();
    let key = alias.or_else(|| known.find(|key| letters(key) == letters(name)));
    key.map(str::to_owned)
}
