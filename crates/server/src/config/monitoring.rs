//! The keys for the AdminServer, the Prometheus endpoint and the log level.
//!
//! The names and defaults are ZooKeeper's. If the configuration restricts access to a port, the
//! port is never opened in plaintext.
//!
//! Spec: `spec/server/monitoring.md`.

use crate::config::error::ConfigError;
use crate::config::parser::Parser;
use crate::config::peers::{KEY_STORE, TRUST_STORE};
use crate::config::values::{PROMETHEUS, is_same_host};
use keepright_security::tls::{ClientAuth, Tls, TlsProtocols, Trust};
use std::time::Duration;

const HTTP_PORT: &str = "metricsProvider.httpPort";
const HTTPS_PORT: &str = "metricsProvider.httpsPort";
/// The prefix of the TLS keys of the Prometheus endpoint.
const METRICS_TLS: &str = "metricsProvider.ssl";

/// The HTTP endpoints and the log level.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Monitoring {
    /// The AdminServer, unless it is disabled.
    pub admin: Option<AdminServer>,
    /// The Prometheus endpoints: at most one for HTTP, and one for HTTPS.
    pub metrics: Vec<MetricsServer>,
    /// The shortest interval between two backups over the network (`admin.rateLimiterIntervalInMS`).
    /// `None` if they are disabled (`admin.snapshot.enabled`).
    pub backup_interval: Option<Duration>,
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
    /// Further names under which clients reach the AdminServer (`admin.allowedHosts`).
    pub allowed_hosts: Vec<String>,
    /// The clients that may use the znode browser, if `admin.znodeBrowser` is set.
    pub znode_browser: Option<BrowserAccess>,
}

/// The HTTP clients that may use the znode browser. ACLs apply to all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrowserAccess {
    /// The browser is disabled.
    Off,
    /// Only clients on the server's machine.
    Local,
    /// Every client that reaches the AdminServer.
    All,
}

impl AdminServer {
    /// Returns the accepted protocols, for display.
    pub fn protocol(&self) -> &'static str {
        protocol(self.tls.as_ref(), self.allow_plaintext)
    }
}

fn protocol(tls: Option<&Tls>, allow_plaintext: bool) -> &'static str {
    match (tls, allow_plaintext) {
        (None, _) => "HTTP",
        (Some(_), true) => "HTTP and HTTPS",
        (Some(_), false) => "HTTPS",
    }
}

/// The settings of the Prometheus endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetricsServer {
    /// The address to listen on.
    pub address: HttpAddress,
    /// Whether process metrics are exported too (`metricsProvider.exportJvmInfo`).
    pub process: bool,
    /// The TLS settings, if this is the HTTPS port.
    pub tls: Option<Tls>,
    /// Whether the port accepts plaintext HTTP even if TLS is enabled.
    pub allow_plaintext: bool,
}

impl MetricsServer {
    /// Returns the accepted protocols, for display.
    pub fn protocol(&self) -> &'static str {
        protocol(self.tls.as_ref(), self.allow_plaintext)
    }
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
    /// Builds the monitoring settings. Fails if their TLS keys are inconsistent.
    pub(crate) fn monitoring(&self) -> Result<Monitoring, ConfigError> {
        let has_admin = self.get_or("admin.enableServer", true);
        Ok(Monitoring {
            admin: has_admin.then(|| self.admin_server()).transpose()?,
            metrics: self.metrics_servers()?,
            backup_interval: (self.get_or("admin.snapshot.enabled", true))
                .then(|| Duration::from_millis(self.get_or("admin.rateLimiterIntervalInMS", 0))),
            log_level: self.get("logLevel"),
        })
    }

    /// Returns the Prometheus endpoints. With TLS, there is a plaintext port only on request.
    fn metrics_servers(&self) -> Result<Vec<MetricsServer>, ConfigError> {
        let mut servers = Vec::new();
        if self.text("metricsProvider.className").as_deref() != Some(PROMETHEUS) {
            return Ok(servers);
        }
        let http = self.get::<u16>(HTTP_PORT);
        let https = self.get::<u16>(HTTPS_PORT);
        let server = |port_key, tls| MetricsServer {
            address: self.address("metricsProvider.httpHost", port_key, 7000),
            process: self.get_or("metricsProvider.exportJvmInfo", true),
            tls,
            allow_plaintext: http == https,
        };
        if https.is_some() {
            servers.push(server(HTTPS_PORT, Some(self.metrics_tls()?)));
        } else if let Some(key) = self.values.keys().find(|key| key.starts_with(METRICS_TLS)) {
            let hint = format!("set {HTTPS_PORT}, or remove the line");
            return Err(self.key_error(key, "the metrics have no HTTPS port", &hint));
        }
        if servers.is_empty() || http.is_some() && http != https {
            servers.push(server(HTTP_PORT, None));
        }
        Ok(servers)
    }

    fn metrics_tls(&self) -> Result<Tls, ConfigError> {
        let Some(key_store) = self.key_store(METRICS_TLS)? else {
            let hint = format!("set {METRICS_TLS}.keyStore.location");
            return Err(self.key_error(HTTPS_PORT, "no private key is configured", &hint));
        };
        let is_set = |word| self.get_or(&format!("{METRICS_TLS}.{word}.client.auth"), true);
        let client_auth = match (is_set("need"), is_set("want")) {
            (true, _) => ClientAuth::Need,
            (false, true) => ClientAuth::Want,
            (false, false) => ClientAuth::None,
        };
        let trusted = self.store(&format!("{METRICS_TLS}.trustStore"))?;
        if trusted.is_none() && client_auth == ClientAuth::Need {
            let problem = "no trust store is configured for verifying client certificates";
            let hint = format!(
                "set {METRICS_TLS}.trustStore.location, or {METRICS_TLS}.need.client.auth=false"
            );
            return Err(self.key_error(HTTPS_PORT, problem, &hint));
        }
        Ok(Tls {
            key_store,
            trust: trusted.map(|store| Trust {
                store,
                revocation_lists: None,
            }),
            client_auth,
            offered: TlsProtocols {
                versions: self.list(&format!("{METRICS_TLS}.enabledProtocols")),
                suites: self.list(&format!("{METRICS_TLS}.ciphersuites")),
            },
        })
    }

    fn admin_server(&self) -> Result<AdminServer, ConfigError> {
        let address = self.address("admin.serverAddress", "admin.serverPort", 8080);
        let commands = self.get_or("admin.commandURL", "/commands".to_owned());
        let tls_only = self.get_or("admin.forceHttps", false);
        let needs_certificates = self.get_or("admin.needClientAuth", false);
        if needs_certificates && !tls_only {
            return Err(self.error(
                "admin.needClientAuth is true, but plaintext clients cannot present a certificate",
                "write admin.forceHttps=true, or remove the line",
            ));
        }
        let has_tls = tls_only || self.get_or("admin.portUnification", false);
        let tls = has_tls.then(|| self.admin_tls(needs_certificates));
        let znode_browser = self.text("admin.znodeBrowser").map(|text| match &*text {
            "all" => BrowserAccess::All,
            "local" => BrowserAccess::Local,
            _ => BrowserAccess::Off,
        });
        let hosts = self.text("admin.allowedHosts").unwrap_or_default();
        Ok(AdminServer {
            allowed_hosts: hosts.split(',').map(|it| it.trim().to_owned()).collect(),
            znode_browser,
            tls: tls.transpose()?,
            allow_plaintext: !tls_only,
            address,
            commands: commands.trim_end_matches('/').to_owned(),
        })
    }

    /// Returns the AdminServer's TLS settings. As in ZooKeeper, it uses the `ssl.quorum`
    /// certificate.
    fn admin_tls(&self, needs_certificates: bool) -> Result<Tls, ConfigError> {
        let missing = |key: &str, what: &str| {
            let problem = format!("TLS is enabled for the AdminServer, but {key} is not set");
            self.error(&problem, &format!("specify a file with {what}"))
        };
        let Some(key_store) = self.key_store("ssl.quorum")? else {
            return Err(missing(KEY_STORE, "a private key and its certificates"));
        };
        let (trust, client_auth) = if needs_certificates {
            let Some(trust) = self.trust("ssl.quorum")? else {
                return Err(missing(TRUST_STORE, "the CA certificates of the clients"));
            };
            (Some(trust), ClientAuth::Need)
        } else {
            (None, ClientAuth::None)
        };
        Ok(Tls {
            key_store,
            trust,
            client_auth,
            offered: self.offered("ssl.quorum"),
        })
    }

    /// Reads a listen address from the keys for its host and its port.
    fn address(&self, host_key: &str, port_key: &'static str, default_port: u16) -> HttpAddress {
        HttpAddress {
            host: self.text(host_key).filter(|host| !is_same_host(host, "")),
            port: self.get_or(port_key, default_port),
            is_explicit: self.values.contains_key(port_key),
            key: port_key,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    fn load(more: &str) -> Result<Monitoring, String> {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zoo.cfg");
        let text = format!(
            "dataDir={}\nclientPort=2181\n{more}",
            crate::config::escape_path(dir.path())
        );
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
        assert_eq!((admin.commands.as_str(), metrics), ("/commands", vec![]));
        let text = format!(
            "admin.enableServer=false\nmetricsProvider.className={PROMETHEUS}\n\
             metricsProvider.httpHost=::1\n"
        );
        let Monitoring { admin, metrics, .. } = load(&text).unwrap();
        let address = metrics[0].address.clone();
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
    fn metrics_with_tls_have_a_plaintext_port_only_on_request() {
        let ports = |keys: &str| {
            let keys = format!(" className={PROMETHEUS} {keys}").replace(' ', "\nmetricsProvider.");
            let port = |it: MetricsServer| (it.address.port, it.tls.map(|tls| tls.client_auth));
            load(&keys).map(|found| Vec::from_iter(found.metrics.into_iter().map(port)))
        };
        let https = "httpsPort=9 ssl.keyStore.location=k";
        let strict = ports(&format!("{https} ssl.trustStore.location=t httpPort=-1"));
        assert_eq!(strict, Ok(vec![(9, Some(ClientAuth::Need))]));
        let both = ports(&format!("{https} ssl.need.client.auth=false httpPort=8"));
        assert_eq!(both, Ok(vec![(9, Some(ClientAuth::Want)), (8, None)]));
        for (keys, expected) in [
            ("httpsPort=9", "no private key"),
            (https, "no trust store"),
            ("ssl.keyStore.location=k", "no HTTPS port"),
        ] {
            assert!(ports(keys).unwrap_err().contains(expected), "{keys}");
        }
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
