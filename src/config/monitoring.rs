//! The keys for the AdminServer, the Prometheus endpoint and the log level.
//!
//! The names and defaults are ZooKeeper's. If the configuration restricts access to a port, the
//! port is never opened in plaintext.
//!
//! Spec: `spec/6-server.md`.

use crate::error::ConfigError;
use crate::parser::Parser;
use crate::peers::{KEY_STORE, RESTRICTIONS, TRUST_STORE};
use crate::security::{ClientAuth, Tls};
use crate::values;
use std::path::PathBuf;
use tracing_subscriber::EnvFilter;

/// The default port and URL prefix of ZooKeeper's AdminServer.
const ADMIN_PORT: u16 = 8080;
const COMMANDS: &str = "/commands";
/// The default port of ZooKeeper's Prometheus endpoint.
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
/// The AdminServer's TLS keys: TLS only, TLS and plaintext on one port, and mandatory client
/// certificates.
const FORCE_TLS: &str = "admin.forceHttps";
const ALSO_TLS: &str = "admin.portUnification";
const CLIENT_CERTIFICATES: &str = "admin.needClientAuth";
/// The log filter, in the syntax of `RUST_LOG`.
const LOG_LEVEL: &str = "logLevel";

/// The keys of this module, for spelling suggestions.
pub(crate) const KEYS: [&str; 12] = [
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

/// The HTTP endpoints and the log level.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Monitoring {
    /// The AdminServer, unless it is disabled.
    pub admin: Option<AdminServer>,
    /// The Prometheus endpoint, if it is enabled.
    pub metrics: Option<MetricsServer>,
    /// The log filter (`logLevel`). It overrides `RUST_LOG`.
    pub log_level: Option<String>,
}

/// The settings of the AdminServer, ZooKeeper's HTTP interface for operators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdminServer {
    /// The address to listen on.
    pub address: HttpAddress,
    /// The URL prefix of the commands (`admin.commandURL`).
    pub commands: String,
    /// The TLS settings, if TLS is enabled.
    pub tls: Option<Tls>,
    /// Whether the port accepts plaintext HTTP even if TLS is enabled.
    pub allow_plaintext: bool,
}

impl AdminServer {
    /// Returns the accepted protocols, for display.
    pub fn protocol(&self) -> &'static str {
        match (&self.tls, self.allow_plaintext) {
            (None, _) => "HTTP",
            (Some(_), true) => "HTTP and HTTPS",
            (Some(_), false) => "HTTPS",
        }
    }
}

/// The settings of the Prometheus endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetricsServer {
    /// The address to listen on.
    pub address: HttpAddress,
    /// Whether process metrics are exported too (`metricsProvider.exportJvmInfo`).
    pub process: bool,
}

/// The listen address of an HTTP server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpAddress {
    /// The host to bind to. `None` means all addresses.
    pub host: Option<String>,
    /// The TCP port.
    pub port: u16,
    /// Whether the configuration sets the port explicitly, which suggests that a tool depends on
    /// it.
    pub is_explicit: bool,
    /// The configuration key that sets the port.
    pub key: &'static str,
}

impl Parser {
    /// Records a monitoring key. Returns `false` if `key` is not one.
    pub(crate) fn on_monitoring(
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
                    let problem = format!("{key}: `{value}` is not a URL path");
                    return Err(self.error(line, problem, "write a path such as /commands"));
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
                    let problem = format!("{key}: `{value}` is invalid: {error}");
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

    /// Builds the monitoring settings. Fails if the AdminServer's TLS keys are inconsistent.
    pub(crate) fn finish_monitoring(&self) -> Result<Monitoring, ConfigError> {
        let values = &self.monitoring;
        let address = |host: &Option<String>, port: Option<u16>, default, key| HttpAddress {
            host: host.clone(),
            port: port.unwrap_or(default),
            is_explicit: port.is_some(),
            key,
        };
        let admin = |address: HttpAddress| -> Result<_, ConfigError> {
            Ok(AdminServer {
                tls: self.admin_tls(&address)?,
                allow_plaintext: !values.forces_tls,
                address,
                commands: values.commands.clone().unwrap_or_else(|| COMMANDS.into()),
            })
        };
        let admin_address = address(
            &values.admin_host,
            values.admin_port,
            ADMIN_PORT,
            ADMIN_SERVER_PORT,
        );
        let metrics = || MetricsServer {
            address: address(
                &values.metrics_host,
                values.metrics_port,
                METRICS_PORT,
                METRICS_HTTP_PORT,
            ),
            process: !values.without_process,
        };
        Ok(Monitoring {
            admin: if values.without_admin {
                None
            } else {
                Some(admin(admin_address)?)
            },
            metrics: values.for_prometheus.then(metrics),
            log_level: values.log_level.clone(),
        })
    }

    /// Returns the AdminServer's TLS settings. As in ZooKeeper, it uses the `ssl.quorum`
    /// certificate.
    fn admin_tls(&self, address: &HttpAddress) -> Result<Option<Tls>, ConfigError> {
        let values = &self.monitoring;
        if values.client_certificates && !values.forces_tls {
            let problem = format!(
                "{CLIENT_CERTIFICATES} is true, but plaintext clients cannot present a certificate"
            );
            let hint = format!("write {FORCE_TLS}=true, or remove the line");
            return Err(self.error(None, problem, &hint));
        }
        if !values.forces_tls && !values.also_tls {
            return Ok(None);
        }
        let file = |key: &str, what: &str| {
            let named = self.text(key).map(PathBuf::from);
            let problem = || format!("TLS is enabled for the AdminServer, but {key} is not set");
            named.ok_or_else(|| {
                self.error(None, problem(), &format!("specify a PEM file with {what}"))
            })
        };
        let key_store = file(KEY_STORE, "a private key and its certificates")?;
        let (trust_store, client_auth) = if values.client_certificates {
            let trust_store = file(TRUST_STORE, "the CA certificates for verifying clients")?;
            (Some(trust_store), ClientAuth::Need)
        } else {
            (None, ClientAuth::None)
        };
        let [(protocol, _), (enabled, _), (suites, _)] = RESTRICTIONS;
        Ok(Some(Tls {
            port: address.port,
            address: address.host.clone(),
            key_prefix: "ssl.quorum",
            key_store,
            trust_store,
            client_auth,
            offered: self.offered([enabled, protocol], suites),
        }))
    }
}

/// Parses a listen host. Returns `None` for the wildcard address.
fn address(value: &str) -> Option<String> {
    let host = values::host(value);
    (!values::is_same_host(&host, "")).then_some(host)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;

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
    fn admin_server_is_on_and_prometheus_is_off_by_default() {
        let Monitoring { admin, metrics, .. } = load("").unwrap();
        let admin = admin.unwrap();
        assert_eq!((admin.address.port, admin.address.host), (8080, None));
        assert_eq!((admin.commands.as_str(), metrics), ("/commands", None));
        let text =
            format!("admin.enableServer=false\n{PROVIDER}={PROMETHEUS}\n{METRICS_HOST}=::1\n");
        let Monitoring { admin, metrics, .. } = load(&text).unwrap();
        let address = metrics.unwrap().address;
        assert_eq!(
            (admin, address.port, address.host),
            (None, 7000, Some("::1".to_owned()))
        );
    }

    #[test]
    fn restricted_admin_server_is_not_served_in_plaintext() {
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
            (admin.tls.map(|tls| tls.client_auth), admin.allow_plaintext)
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
    fn log_level_uses_the_syntax_of_rust_log() {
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
