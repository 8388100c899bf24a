//! The keys of what watches over a server: the AdminServer and Prometheus.
//!
//! Spec: `spec/6-server.md`, "Configuration". Names and defaults are ZooKeeper's. What this must never do: open a port in the clear that the file
//! wants to be seen by few.

use super::peers::{KEY_STORE, RESTRICTIONS, TRUST_STORE};
use super::security::{ClientAuth, Tls};
use super::{ConfigError, Parser, values};
use std::path::PathBuf;
use tracing_subscriber::EnvFilter;

/// Where ZooKeeper's AdminServer listens, and what its commands begin with.
const ADMIN_PORT: u16 = 8080;
const COMMANDS: &str = "/commands";
/// Where its metrics are.
const METRICS_PORT: u16 = 7000;
const PROMETHEUS: &str = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";

const ADMIN_ENABLED: &str = "admin.enableServer";
const ADMIN_HOST: &str = "admin.serverAddress";
const ADMIN_SERVER_PORT: &str = "admin.serverPort";
const ADMIN_URL: &str = "admin.commandURL";
const PROVIDER: &str = "metricsProvider.className";
const METRICS_HOST: &str = "metricsProvider.httpHost";
const METRICS_HTTP_PORT: &str = "metricsProvider.httpPort";
const PROCESS: &str = "metricsProvider.exportJvmInfo";
/// TLS for the AdminServer: alone, or beside what is in the clear; and whether clients must show a certificate.
const FORCE_TLS: &str = "admin.forceHttps";
const ALSO_TLS: &str = "admin.portUnification";
const CLIENT_CERTIFICATES: &str = "admin.needClientAuth";
/// What the log says, in the form of `RUST_LOG`.
const LOG_LEVEL: &str = "logLevel";

/// The keys of this file, for who has misspelt one.
pub(super) const KEYS: [&str; 12] = [
    ADMIN_ENABLED,
    ADMIN_HOST,
    ADMIN_SERVER_PORT,
    ADMIN_URL,
    FORCE_TLS,
    ALSO_TLS,
    CLIENT_CERTIFICATES,
    LOG_LEVEL,
    PROVIDER,
    METRICS_HOST,
    METRICS_HTTP_PORT,
    PROCESS,
];

/// What is served over HTTP, and what the log says.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Monitoring {
    pub admin: Option<AdminServer>,
    pub metrics: Option<MetricsServer>,
    /// It counts more than `RUST_LOG`.
    pub log_level: Option<String>,
}

/// ZooKeeper's AdminServer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdminServer {
    pub place: HttpPlace,
    /// What the paths of commands begin with.
    pub commands: String,
    /// The key and the certificates of its TLS, if it speaks that; and whether it also speaks in the clear then.
    pub tls: Option<Tls>,
    pub also_clear: bool,
}

impl AdminServer {
    /// What it speaks, for whoever wants to connect.
    pub fn protocol(&self) -> &'static str {
        match (&self.tls, self.also_clear) {
            (None, _) => "HTTP",
            (Some(_), true) => "HTTP and HTTPS",
            (Some(_), false) => "HTTPS",
        }
    }
}

/// Metrics for Prometheus.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetricsServer {
    pub place: HttpPlace,
    /// Whether the figures of the process are told, too.
    pub process: bool,
}

/// Where HTTP is served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpPlace {
    /// All addresses if `None`.
    pub host: Option<String>,
    pub port: u16,
    /// Whether the configuration names the port: somebody counts on it then.
    pub is_named: bool,
    /// The key that chooses the port.
    pub key: &'static str,
}

/// What the file has said.
#[derive(Default)]
pub(super) struct Values {
    without_admin: bool,
    admin_host: Option<String>,
    admin_port: Option<u16>,
    commands: Option<String>,
    forces_tls: bool,
    also_tls: bool,
    client_certificates: bool,
    log_level: Option<String>,
    for_prometheus: bool,
    metrics_host: Option<String>,
    metrics_port: Option<u16>,
    without_process: bool,
}

impl Parser {
    /// Takes a key of this file. Says whether it is one.
    pub(super) fn on_monitoring(
        &mut self,
        line: Option<usize>,
        key: &str,
        value: &str,
    ) -> Result<bool, ConfigError> {
        let port = |parser: &Self| Ok(Some(parser.number(line, key, value, 0, 65_535)? as u16));
        match key {
            ADMIN_ENABLED => self.monitoring.without_admin = !self.switch(line, key, value)?,
            ADMIN_HOST => self.monitoring.admin_host = address(value),
            ADMIN_SERVER_PORT => self.monitoring.admin_port = port(self)?,
            ADMIN_URL => {
                if !value.starts_with('/') || value.len() < 2 {
                    let problem = format!("{key}: `{value}` is no path");
                    return Err(self.error(line, problem, "write one like /commands"));
                }
                self.monitoring.commands = Some(value.trim_end_matches('/').to_owned());
            }
            FORCE_TLS => self.monitoring.forces_tls = self.switch(line, key, value)?,
            ALSO_TLS => self.monitoring.also_tls = self.switch(line, key, value)?,
            CLIENT_CERTIFICATES => {
                self.monitoring.client_certificates = self.switch(line, key, value)?;
            }
            LOG_LEVEL => {
                if let Err(error) = EnvFilter::try_new(value) {
                    let problem = format!("{key}: `{value}` cannot be used: {error}");
                    return Err(self.error(
                        line,
                        problem,
                        "write error, warn, info, debug or trace",
                    ));
                }
                self.monitoring.log_level = Some(value.to_owned());
            }
            PROVIDER => self.monitoring.for_prometheus = value == PROMETHEUS,
            METRICS_HOST => self.monitoring.metrics_host = address(value),
            METRICS_HTTP_PORT => self.monitoring.metrics_port = port(self)?,
            PROCESS => self.monitoring.without_process = !self.switch(line, key, value)?,
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// What all of it comes to.
    ///
    /// # Errors
    /// If what is said of the AdminServer's TLS cannot be.
    pub(super) fn finish_monitoring(&self) -> Result<Monitoring, ConfigError> {
        let values = &self.monitoring;
        let place = |host: &Option<String>, port: Option<u16>, default, key| HttpPlace {
            host: host.clone(),
            port: port.unwrap_or(default),
            is_named: port.is_some(),
            key,
        };
        let admin = |place: HttpPlace| -> Result<_, ConfigError> {
            Ok(AdminServer {
                tls: self.admin_tls(&place)?,
                also_clear: !values.forces_tls,
                place,
                commands: values.commands.clone().unwrap_or_else(|| COMMANDS.into()),
            })
        };
        let admin_place = place(
            &values.admin_host,
            values.admin_port,
            ADMIN_PORT,
            ADMIN_SERVER_PORT,
        );
        let metrics = || MetricsServer {
            place: place(
                &values.metrics_host,
                values.metrics_port,
                METRICS_PORT,
                METRICS_HTTP_PORT,
            ),
            process: !values.without_process,
        };
        Ok(Monitoring {
            admin: match values.without_admin {
                true => None,
                false => Some(admin(admin_place)?),
            },
            metrics: values.for_prometheus.then(metrics),
            log_level: values.log_level.clone(),
        })
    }

    /// As in ZooKeeper the AdminServer shows what the server shows to others of its ensemble.
    fn admin_tls(&self, place: &HttpPlace) -> Result<Option<Tls>, ConfigError> {
        let values = &self.monitoring;
        if values.client_certificates && !values.forces_tls {
            let problem =
                format!("{CLIENT_CERTIFICATES} is true, and who speaks in the clear shows none");
            let remedy = format!("write {FORCE_TLS}=true, or remove the line");
            return Err(self.error(None, problem, &remedy));
        }
        if !values.forces_tls && !values.also_tls {
            return Ok(None);
        }
        let file = |key: &str, what: &str| {
            let named = self.text(key).map(PathBuf::from);
            let problem = || format!("the AdminServer is to speak TLS, and {key} is not set");
            named
                .ok_or_else(|| self.error(None, problem(), &format!("name a PEM file with {what}")))
        };
        let key_store = file(KEY_STORE, "a private key and its certificates")?;
        let (trust_store, client_auth) = match values.client_certificates {
            true => {
                let trust_store =
                    file(TRUST_STORE, "the certificates by which clients are trusted")?;
                (Some(trust_store), ClientAuth::Need)
            }
            false => (None, ClientAuth::None),
        };
        let [(protocol, _), (enabled, _), (suites, _)] = RESTRICTIONS;
        Ok(Some(Tls {
            port: place.port,
            address: place.host.clone(),
            family: "ssl.quorum",
            key_store,
            trust_store,
            client_auth,
            offered: self.offered([enabled, protocol], suites),
        }))
    }
}

/// The host that a key names, or `None` for all addresses.
fn address(value: &str) -> Option<String> {
    let host = values::host(value);
    (!values::is_same_host(&host, "")).then_some(host)
}

#[cfg(test)]
mod tests {
    use super::super::Config;
    use super::*;

    fn load(more: &str) -> Result<Monitoring, String> {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zoo.cfg");
        let text = format!("dataDir={}\nclientPort=2181\n{more}", dir.path().display());
        std::fs::write(&file, text).unwrap();
        let loaded = Config::load(&file);
        loaded
            .map(|config| config.monitoring)
            .map_err(|error| error.to_string())
    }

    #[test]
    fn the_admin_server_is_there_unless_it_is_switched_off_and_prometheus_if_it_is_asked_for() {
        let Monitoring { admin, metrics, .. } = load("").unwrap();
        let admin = admin.unwrap();
        assert_eq!((admin.place.port, admin.place.host), (8080, None));
        assert_eq!((admin.commands.as_str(), metrics), ("/commands", None));
        let text =
            format!("admin.enableServer=false\n{PROVIDER}={PROMETHEUS}\n{METRICS_HOST}=::1\n");
        let Monitoring { admin, metrics, .. } = load(&text).unwrap();
        let place = metrics.unwrap().place;
        assert_eq!(
            (admin, place.port, place.host),
            (None, 7000, Some("::1".to_owned()))
        );
    }

    #[test]
    fn what_only_few_may_see_is_not_served_in_the_clear() {
        let error = load("admin.needClientAuth=true\n").unwrap_err();
        assert!(error.contains("admin.needClientAuth is true"), "{error}");
        let error = load("admin.forceHttps=true\n").unwrap_err();
        assert!(
            error.contains("ssl.quorum.keyStore.location is not set"),
            "{error}"
        );
        let files = format!("{KEY_STORE}=own.pem\n{TRUST_STORE}=trusted.pem\n");
        let tls = |more: &str| {
            let admin = load(&format!("{files}{more}")).unwrap().admin.unwrap();
            (admin.tls.map(|tls| tls.client_auth), admin.also_clear)
        };
        assert_eq!(tls(""), (None, true));
        assert_eq!(
            tls("admin.portUnification=true\n"),
            (Some(ClientAuth::None), true)
        );
        assert_eq!(
            tls("admin.forceHttps=true\n"),
            (Some(ClientAuth::None), false)
        );
        let both = "admin.forceHttps=true\nadmin.needClientAuth=true\n";
        assert_eq!(tls(both), (Some(ClientAuth::Need), false));
        let off = load("admin.needClientAuth=true\nadmin.enableServer=false\n").unwrap();
        assert_eq!(off.admin, None);
        assert!(load("admin.serverPort=http\n").is_err());
        assert!(load("admin.commandURL=commands\n").is_err());
    }

    #[test]
    fn a_level_of_the_log_is_what_rust_log_may_be() {
        let level = |text: &str| load(&format!("logLevel={text}\n")).map(|found| found.log_level);
        assert_eq!(level("debug"), Ok(Some("debug".to_owned())));
        assert_eq!(
            level("off,audit=info"),
            Ok(Some("off,audit=info".to_owned()))
        );
        assert!(
            level("loud=very")
                .unwrap_err()
                .contains("write error, warn")
        );
    }
}
