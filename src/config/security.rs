//! The keys for client authentication and client TLS.
//!
//! A server never starts with less protection than its configuration asks for.
//!
//! Spec: `spec/6-server.md`.

use crate::error::ConfigError;
use crate::jaas::{self, Users};
use crate::parser::{Parser, RawValue};
use crate::{peers, values};
use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

/// The authentication and TLS settings for clients.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Security {
    /// The digest id (`user:hash`) of the superuser, who bypasses ACLs.
    pub super_digest: Option<String>,
    /// The certificate subject of the superuser.
    pub super_subject: Option<String>,
    /// The SASL user name of the superuser.
    pub super_user: Option<String>,
    /// The users who can authenticate with SASL. Empty if SASL authentication is not configured.
    pub sasl_users: Users,
    /// Whether ACLs may use the scheme `sasl`.
    pub sasl: bool,
    /// Whether the scheme `digest` is disabled.
    pub no_digest: bool,
    /// The names of the ensemble, against which a client can check that it reached the right one
    /// (`ensembleAuthName`). `None` if the scheme `ensemble` is disabled.
    pub ensemble: Option<BTreeSet<String>>,
    /// Whether a client stays connected after its SASL authentication fails
    /// (`allowSaslFailedClients`).
    pub allow_sasl_failed: bool,
    /// A client must authenticate with one of these schemes. If the set is empty, authentication is
    /// optional.
    pub enforced: BTreeSet<String>,
    /// The secure client port, if there is one.
    pub tls: Option<Tls>,
}

/// The settings of a TLS port: the secure client port or the AdminServer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tls {
    /// The TCP port.
    pub port: u16,
    /// The address to bind to. `None` means all addresses.
    pub address: Option<String>,
    /// The prefix of the configuration keys for this port, `ssl` or `ssl.quorum`. Used in errors.
    pub key_prefix: &'static str,
    /// The PEM file with the private key and the certificate chain.
    pub key_store: PathBuf,
    /// The PEM file with the CA certificates for verifying clients.
    pub trust_store: Option<PathBuf>,
    /// Whether clients must present a certificate.
    pub client_auth: ClientAuth,
    /// The enabled protocol versions and cipher suites.
    pub offered: TlsProtocols,
}

/// The enabled TLS versions and cipher suites, by their Java names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsProtocols {
    /// The protocol versions, such as `TLSv1.3`. An empty list enables all supported versions.
    pub versions: Vec<String>,
    /// The cipher suites. An empty list enables all supported suites.
    pub suites: Vec<String>,
}

/// The policy for client certificates (`ssl.clientAuth`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    /// The server does not request a certificate.
    None,
    /// A certificate is optional. If a client presents one, it must be trusted.
    Want,
    /// Every client must present a trusted certificate.
    Need,
}

const SUPER_DIGEST: &str = "DigestAuthenticationProvider.superDigest";
const DIGEST_ALGORITHM: &str = "DigestAuthenticationProvider.digestAlg";
const DIGEST_ENABLED: &str = "DigestAuthenticationProvider.enabled";
const ENSEMBLE_NAMES: &str = "ensembleAuthName";
const SUPER_SUBJECT: &str = "X509AuthenticationProvider.superUser";
const SUPER_USER: &str = "superUser";
const SUPER_PASSWORD: &str = "SASLAuthenticationProvider.superPassword";
const JAAS_FILE: &str = "java.security.auth.login.config";
const JAAS_SECTION: &str = "sasl.serverconfig";
const ALLOW_SASL_FAILED: &str = "allowSaslFailedClients";
const REQUIRE_SASL: &str = "sessionRequireClientSASLAuth";
const ENFORCE: &str = "enforce.auth.enabled";
const ENFORCE_SCHEMES: &str = "enforce.auth.schemes";
const SECURE_PORT: &str = "secureClientPort";
const SECURE_ADDRESS: &str = "secureClientPortAddress";
const KEY_STORE: &str = "ssl.keyStore.location";
const TRUST_STORE: &str = "ssl.trustStore.location";
const CLIENT_AUTH: &str = "ssl.clientAuth";
/// The keys for the enabled TLS versions. The second applies only if the first is not set.
const VERSIONS: [&str; 2] = ["ssl.enabledProtocols", "ssl.protocol"];
const SUITES: &str = "ssl.ciphersuites";
/// If `true`, a server without a leader serves reads.
pub(crate) const READ_ONLY_MODE: &str = "readonlymode.enabled";
/// The keys for certificate revocation checks with CRLs and OCSP.
const REVOCATION: [&str; 2] = ["ssl.crl", "ssl.ocsp"];

pub(crate) const KEYS: [&str; 24] = [
    READ_ONLY_MODE,
    SUPER_DIGEST,
    DIGEST_ALGORITHM,
    DIGEST_ENABLED,
    ENSEMBLE_NAMES,
    SUPER_SUBJECT,
    SUPER_USER,
    SUPER_PASSWORD,
    JAAS_FILE,
    JAAS_SECTION,
    ALLOW_SASL_FAILED,
    REQUIRE_SASL,
    ENFORCE,
    ENFORCE_SCHEMES,
    SECURE_PORT,
    SECURE_ADDRESS,
    KEY_STORE,
    TRUST_STORE,
    CLIENT_AUTH,
    VERSIONS[0],
    VERSIONS[1],
    SUITES,
    REVOCATION[0],
    REVOCATION[1],
];

/// Keys that are safe to ignore, for example because PEM files have no type or password.
const IGNORED: [&str; 11] = [
    "serverCnxnFactory",
    // The server does no reverse DNS lookups, host names are verified by clients, and a TLS port
    // never accepts plaintext.
    "ssl.allowReverseDnsLookup",
    "ssl.hostnameVerification",
    "ssl.handshakeDetectionTimeoutMillis",
    "client.portUnification",
    "ssl.keyStore.type",
    "ssl.keyStore.password",
    "ssl.keyStore.passwordPath",
    "ssl.trustStore.type",
    "ssl.trustStore.password",
    "ssl.trustStore.passwordPath",
];

const PROVIDER: &str = "authProvider.";
const SASL_PROVIDER: &str = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider";
const ENSEMBLE_PROVIDER: &str = "org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider";
/// The providers that are available without an `authProvider` line.
const BUILT_IN: [&str; 3] = [
    "org.apache.zookeeper.server.auth.DigestAuthenticationProvider",
    "org.apache.zookeeper.server.auth.IPAuthenticationProvider",
    "org.apache.zookeeper.server.auth.X509AuthenticationProvider",
];

impl Parser {
    /// Records a client or peer security key. Returns `false` if `key` is not one.
    pub(crate) fn on_security(&mut self, line: Option<usize>, key: &str, text: &str) -> bool {
        let is_ours =
            KEYS.contains(&key) || peers::KEYS.contains(&key) || key.starts_with(PROVIDER);
        if is_ours {
            let value = RawValue {
                file: self.file.clone(),
                line,
                text: text.trim().to_owned(),
            };
            self.security.insert(key.to_owned(), value);
        }
        is_ours || IGNORED.contains(&key) || peers::IGNORED.contains(&key)
    }

    /// Builds and validates the client security settings.
    pub(crate) fn finish_security(&mut self) -> Result<Security, ConfigError> {
        self.reject_revocation(REVOCATION)?;
        let mut security = Security {
            super_digest: self.text(SUPER_DIGEST),
            super_subject: self.text(SUPER_SUBJECT),
            super_user: self.text(SUPER_USER),
            sasl_users: self.sasl_users()?,
            sasl: false,
            no_digest: self.text(DIGEST_ENABLED).is_some() && !self.flag(DIGEST_ENABLED)?,
            ensemble: self.ensemble_names(),
            allow_sasl_failed: self.flag(ALLOW_SASL_FAILED)?,
            enforced: BTreeSet::new(),
            tls: self.tls()?,
        };
        if let Some(value) = self.security.get(DIGEST_ALGORITHM)
            && !matches!(value.text.to_ascii_uppercase().as_str(), "SHA1" | "SHA-1")
        {
            let problem = format!("`{}` is not supported", value.text);
            return Err(self.key_error(
                DIGEST_ALGORITHM,
                problem,
                "write SHA1, or remove the line",
            ));
        }
        security.sasl = self.sasl_provider()? || !security.sasl_users.is_empty();
        security.enforced = self.enforced(&security)?;
        Ok(security)
    }

    /// Returns whether the SASL provider is configured. Fails on an unknown provider, because the
    /// checks that it performs would be skipped.
    fn sasl_provider(&self) -> Result<bool, ConfigError> {
        let mut named = false;
        let providers = self.security.iter();
        for (key, value) in providers.filter(|(key, _)| key.starts_with(PROVIDER)) {
            named |= value.text == SASL_PROVIDER;
            // A template with an unset variable leaves an empty value, which selects no provider.
            let asked = [SASL_PROVIDER, ENSEMBLE_PROVIDER, ""];
            if ![&asked[..], &BUILT_IN].concat().contains(&&*value.text) {
                let problem = format!("the provider `{}` is not supported", value.text);
                let hint =
                    "remove the line; the supported schemes are world, digest, ip, x509 and sasl";
                return Err(self.key_error(key, problem, hint));
            }
        }
        Ok(named)
    }

    /// Returns the ensemble's names. Setting a name enables the check even without the provider.
    fn ensemble_names(&self) -> Option<BTreeSet<String>> {
        let mut values = self.security.iter();
        let is_asked =
            values.any(|(key, value)| key.starts_with(PROVIDER) && value.text == ENSEMBLE_PROVIDER);
        let names = self.text(ENSEMBLE_NAMES);
        if !is_asked && names.is_none() {
            return None;
        }
        let names = names.unwrap_or_default();
        let names = names.split(',').map(str::trim);
        let names = names.filter(|name| !name.is_empty());
        Some(names.map(str::to_owned).collect())
    }

    fn enforced(&self, security: &Security) -> Result<BTreeSet<String>, ConfigError> {
        let (key, schemes) = if self.flag(REQUIRE_SASL)? {
            (REQUIRE_SASL, "sasl".to_owned())
        } else if self.flag(ENFORCE)? {
            let schemes = self.text(ENFORCE_SCHEMES).ok_or_else(|| {
                let problem = "authentication is enforced, but no scheme is specified".to_owned();
                let hint = format!("add a line such as {ENFORCE_SCHEMES}=sasl,x509");
                self.key_error(ENFORCE, problem, &hint)
            })?;
            (ENFORCE_SCHEMES, schemes)
        } else {
            return Ok(BTreeSet::new());
        };
        let schemes: BTreeSet<String> = schemes.split(',').map(|s| s.trim().to_owned()).collect();
        for scheme in &schemes {
            let hint = match scheme.as_str() {
                "ip" => continue,
                "digest" if !security.no_digest => continue,
                "digest" => "do not disable it with DigestAuthenticationProvider.enabled",
                "sasl" if !security.sasl_users.is_empty() => continue,
                "sasl" => "set java.security.auth.login.config to a file with users",
                "x509" if security.asks_certificates() => continue,
                "x509" => "set secureClientPort, and ssl.clientAuth to want or need",
                _ => "choose from digest, ip, sasl and x509",
            };
            let problem = format!("no client can authenticate with the scheme `{scheme}`");
            return Err(self.key_error(key, problem, hint));
        }
        Ok(schemes)
    }

    fn sasl_users(&self) -> Result<Users, ConfigError> {
        let Some(file) = self.text(JAAS_FILE) else {
            return Ok(Users::new());
        };
        let text = fs::read_to_string(&file).map_err(|error| {
            let problem = format!("{file} cannot be read: {error}");
            self.key_error(JAAS_FILE, problem, "specify a readable file")
        })?;
        let section = self.text(JAAS_SECTION).unwrap_or("Server".into());
        let users = jaas::users(&text, &section).map_err(|error| ConfigError {
            file: file.clone().into(),
            line: Some(error.line),
            problem: error.problem.to_owned(),
            hint: format!(
                "write {section} {{ org.apache.zookeeper.server.auth.DigestLoginModule required \
                 user_NAME=\"password\"; }};"
            ),
        })?;
        // As in ZooKeeper, SASL is disabled if the file has no server section.
        let Some(mut users) = users else {
            return Ok(Users::new());
        };
        if users.is_empty() {
            let problem = format!("section {section} of {file} has no user_NAME=\"password\"");
            let hint = "use DigestLoginModule; Kerberos is not supported";
            return Err(self.key_error(JAAS_FILE, problem, hint));
        }
        if let Some(password) = self.text(SUPER_PASSWORD)
            && let Some(user) = users.get_mut("super")
        {
            user.0 = password;
        }
        Ok(users)
    }

    fn tls(&self) -> Result<Option<Tls>, ConfigError> {
        let Some(value) = self.security.get(SECURE_PORT) else {
            return match self.text(SECURE_ADDRESS) {
                None => Ok(None),
                Some(_) => {
                    let problem =
                        "the secure client port has an address but no port number".to_owned();
                    let hint = format!("add a line {SECURE_PORT}=2281, or remove this one");
                    Err(self.key_error(SECURE_ADDRESS, problem, &hint))
                }
            };
        };
        let port = value.text.parse::<u16>().map_err(|_| {
            let problem = format!("`{}` is not a port", value.text);
            self.key_error(SECURE_PORT, problem, "write a number from 1 to 65535")
        })?;
        let key_store = self.text(KEY_STORE).ok_or_else(|| {
            let problem = "no private key is configured".to_owned();
            let hint = format!("set {KEY_STORE} to a PEM file with the key and its certificates");
            self.key_error(SECURE_PORT, problem, &hint)
        })?;
        let trust_store = self.text(TRUST_STORE).map(PathBuf::from);
        let asked = self.text(CLIENT_AUTH).map(|text| text.to_ascii_lowercase());
        let client_auth = match asked.as_deref() {
            Some("none") => ClientAuth::None,
            Some("want") => ClientAuth::Want,
            Some("need") | None => ClientAuth::Need,
            Some(other) => {
                let problem = format!("`{other}` is invalid");
                return Err(self.key_error(CLIENT_AUTH, problem, "write none, want or need"));
            }
        };
        if trust_store.is_none() && client_auth != ClientAuth::None {
            let problem =
                "no trust store is configured for verifying client certificates".to_owned();
            let hint = format!("set {TRUST_STORE} to a PEM file, or set {CLIENT_AUTH}=none");
            return Err(self.key_error(SECURE_PORT, problem, &hint));
        }
        let address = self.text(SECURE_ADDRESS);
        Ok(Some(Tls {
            port,
            address: address.as_deref().map(values::host),
            key_prefix: "ssl",
            key_store: key_store.into(),
            trust_store,
            client_auth,
            offered: self.offered(VERSIONS, SUITES),
        }))
    }

    /// Reads the enabled versions and cipher suites. In Java, `TLS` means all versions.
    pub(crate) fn offered(&self, versions: [&str; 2], suites: &str) -> TlsProtocols {
        let list = |key: &str| {
            let text = self.text(key).unwrap_or_default();
            let items = text.split(',').map(str::trim);
            let items = items.filter(|word| !["", "TLS", "Default"].contains(word));
            items.map(str::to_owned).collect::<Vec<_>>()
        };
        let [enabled, protocol] = versions.map(list);
        TlsProtocols {
            versions: if enabled.is_empty() {
                protocol
            } else {
                enabled
            },
            suites: list(suites),
        }
    }
}

impl Security {
    /// Returns whether the secure port requests client certificates.
    pub fn asks_certificates(&self) -> bool {
        let tls = self.tls.as_ref();
        tls.is_some_and(|tls| tls.client_auth != ClientAuth::None)
    }
}
