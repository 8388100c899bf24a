//! The keys that say who clients may be, how they prove it, and how their connections are encrypted.
//!
//! Spec: `spec/6-server.md`, "Authentication" and "TLS". What it must never do: start a server that
//! protects less than its configuration asks for.

use super::jaas::{self, Users};
use super::{ConfigError, Parser, peers, values};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;

/// How clients are told apart, and what they must have proved.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Security {
    /// The digest id `user:hash` whose owner may do everything.
    pub super_digest: Option<String>,
    /// The subject of the certificate whose owner may do everything.
    pub super_subject: Option<String>,
    /// The user of SASL who may do everything.
    pub super_user: Option<String>,
    /// Who may authenticate by SASL; empty if nobody can.
    pub sasl_users: Users,
    /// Whether access control lists may name SASL users.
    pub sasl: bool,
    /// Whether the scheme `digest` is switched off.
    pub no_digest: bool,
    /// What the ensemble is called, for clients that say which one they look for; none if no client can say that.
    pub ensemble: Option<BTreeSet<String>>,
    /// Whether a client may stay whom SASL has refused.
    pub allow_sasl_failed: bool,
    /// A client must have proved an identity of one of these schemes; all are served if it is empty.
    pub enforced: BTreeSet<String>,
    /// The port for TLS, if there is one.
    pub tls: Option<Tls>,
}

/// A port that speaks TLS: that of clients, or the AdminServer's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tls {
    pub port: u16,
    /// The address to which it is bound; all if `None`.
    pub address: Option<String>,
    /// What the keys begin with that say the rest: `ssl`, or `ssl.quorum`.
    pub family: &'static str,
    /// The private key and the chain of certificates, as PEM.
    pub key_store: PathBuf,
    /// The certificates of the authorities that clients are trusted by, as PEM.
    pub trust_store: Option<PathBuf>,
    pub client_auth: ClientAuth,
    pub offered: Offered,
}

/// The versions and the cipher suites of TLS that clients may use, by Java's names; all that are served if none is named.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Offered {
    pub versions: Vec<String>,
    pub suites: Vec<String>,
}

/// Whether clients must show a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    /// They are not asked.
    None,
    /// They are asked, and what they show must be trusted.
    Want,
    Need,
}

/// A value as it stands in the configuration.
#[derive(Clone, Debug)]
pub(super) struct Value {
    file: PathBuf,
    line: Option<usize>,
    text: String,
}

/// The values of the keys of this file.
pub(super) type Values = BTreeMap<String, Value>;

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
/// The versions that clients may use; the second counts if the first is not there.
const VERSIONS: [&str; 2] = ["ssl.enabledProtocols", "ssl.protocol"];
const SUITES: &str = "ssl.ciphersuites";
/// What a server without a leader does for clients.
pub(super) const READ_ONLY_MODE: &str = "readonlymode.enabled";
/// Revocation of certificates, by list and by asking.
const REVOCATION: [&str; 2] = ["ssl.crl", "ssl.ocsp"];

pub(super) const KEYS: [&str; 24] = [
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

/// Keys that a PEM file has no use for: nothing is lost without them.
const NOT_NEEDED: [&str; 11] = [
    "serverCnxnFactory",
    // No name is looked up for an address, names are compared by clients, and no client speaks in clear where TLS is spoken.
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
/// Classes that are served without being asked for.
const BUILT_IN: [&str; 3] = [
    "org.apache.zookeeper.server.auth.DigestAuthenticationProvider",
    "org.apache.zookeeper.server.auth.IPAuthenticationProvider",
    "org.apache.zookeeper.server.auth.X509AuthenticationProvider",
];

impl Parser {
    /// Takes a key of this file; says whether it is one.
    pub(super) fn on_security(&mut self, line: Option<usize>, key: &str, text: &str) -> bool {
        let is_ours =
            KEYS.contains(&key) || peers::KEYS.contains(&key) || key.starts_with(PROVIDER);
        if is_ours {
            let value = Value {
                file: self.file.clone(),
                line,
                text: text.trim().to_owned(),
            };
            self.security.insert(key.to_owned(), value);
        }
        is_ours || NOT_NEEDED.contains(&key) || peers::NOT_NEEDED.contains(&key)
    }

    /// Makes of the keys what they mean together.
    pub(super) fn finish_security(&mut self) -> Result<Security, ConfigError> {
        self.refuse_revocation(REVOCATION)?;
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
            let problem = format!("`{}` is not served", value.text);
            return Err(self.fault(DIGEST_ALGORITHM, problem, "write SHA1, or remove the line"));
        }
        security.sasl = self.sasl_provider()? || !security.sasl_users.is_empty();
        security.enforced = self.enforced(&security)?;
        Ok(security)
    }

    /// Whether the provider of SASL is named. A provider that is not known here would have to check
    /// something that nobody checks.
    fn sasl_provider(&self) -> Result<bool, ConfigError> {
        let mut named = false;
        let providers = self.security.iter();
        for (key, value) in providers.filter(|(key, _)| key.starts_with(PROVIDER)) {
            named |= value.text == SASL_PROVIDER;
            // A template that was given nothing leaves an empty value, which asks for nobody.
            let asked = [SASL_PROVIDER, ENSEMBLE_PROVIDER, ""];
            if ![&asked[..], &BUILT_IN].concat().contains(&&*value.text) {
                let problem = format!("there is no provider `{}` here", value.text);
                let remedy = "remove the line; world, digest, ip, x509 and sasl are served";
                return Err(self.fault(key, problem, remedy));
            }
        }
        Ok(named)
    }

    /// A name counts without the provider, too: whoever writes one wants it to be looked at.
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
                let problem = "it is true, and no scheme is named".to_owned();
                let remedy = format!("add a line {ENFORCE_SCHEMES}=sasl,x509 or the like");
                self.fault(ENFORCE, problem, &remedy)
            })?;
            (ENFORCE_SCHEMES, schemes)
        } else {
            return Ok(BTreeSet::new());
        };
        let schemes: BTreeSet<String> = schemes.split(',').map(|s| s.trim().to_owned()).collect();
        for scheme in &schemes {
            let remedy = match scheme.as_str() {
                "ip" => continue,
                "digest" if !security.no_digest => continue,
                "digest" => "do not switch it off by DigestAuthenticationProvider.enabled",
                "sasl" if !security.sasl_users.is_empty() => continue,
                "sasl" => {
                    "name a file with users in java.security.auth.login.config, or nobody could connect"
                }
                "x509" if security.asks_certificates() => continue,
                "x509" => "set secureClientPort, and ssl.clientAuth to want or need",
                _ => "name some of digest, ip, sasl and x509",
            };
            let problem = format!("nobody can prove an identity of the scheme `{scheme}`");
            return Err(self.fault(key, problem, remedy));
        }
        Ok(schemes)
    }

    fn sasl_users(&self) -> Result<Users, ConfigError> {
        let Some(file) = self.text(JAAS_FILE) else {
            return Ok(Users::new());
        };
        let text = fs::read_to_string(&file).map_err(|error| {
            let problem = format!("{file} cannot be read: {error}");
            self.fault(JAAS_FILE, problem, "name a file that can be read")
        })?;
        let section = self.text(JAAS_SECTION).unwrap_or("Server".into());
        let users = jaas::users(&text, &section).map_err(|(line, problem)| ConfigError {
            file: file.clone().into(),
            line: Some(line),
            problem,
            remedy: format!(
                "write {section} {{ org.apache.zookeeper.server.auth.DigestLoginModule required \
                 user_NAME=\"password\"; }};"
            ),
        })?;
        // As in ZooKeeper: a file without the section is a server without SASL.
        let Some(mut users) = users else {
            return Ok(Users::new());
        };
        if users.is_empty() {
            let problem = format!("section {section} of {file} has no user_NAME=\"password\"");
            let remedy = "use DigestLoginModule: Kerberos is not served";
            return Err(self.fault(JAAS_FILE, problem, remedy));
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
                        "there is an address for clients with TLS, and no port".to_owned();
                    let remedy = format!("add a line {SECURE_PORT}=2281, or remove this one");
                    Err(self.fault(SECURE_ADDRESS, problem, &remedy))
                }
            };
        };
        let port = value.text.parse::<u16>().map_err(|_| {
            let problem = format!("`{}` is not a port", value.text);
            self.fault(SECURE_PORT, problem, "write a number from 1 to 65535")
        })?;
        let key_store = self.text(KEY_STORE).ok_or_else(|| {
            let problem = "there is no key for it".to_owned();
            let remedy = format!("name a PEM file with key and certificates in {KEY_STORE}");
            self.fault(SECURE_PORT, problem, &remedy)
        })?;
        let trust_store = self.text(TRUST_STORE).map(PathBuf::from);
        let asked = self.text(CLIENT_AUTH).map(|text| text.to_ascii_lowercase());
        let client_auth = match asked.as_deref() {
            Some("none") => ClientAuth::None,
            Some("want") => ClientAuth::Want,
            Some("need") | None => ClientAuth::Need,
            Some(other) => {
                let problem = format!("`{other}` cannot be used");
                return Err(self.fault(CLIENT_AUTH, problem, "write none, want or need"));
            }
        };
        if trust_store.is_none() && client_auth != ClientAuth::None {
            let problem = "there is nothing to check the certificates of clients by".to_owned();
            let remedy =
                format!("name a PEM file in {TRUST_STORE}, or do not ask: {CLIENT_AUTH}=none");
            return Err(self.fault(SECURE_PORT, problem, &remedy));
        }
        let address = self.text(SECURE_ADDRESS);
        Ok(Some(Tls {
            port,
            address: address.as_deref().map(values::host),
            family: "ssl",
            key_store: key_store.into(),
            trust_store,
            client_auth,
            offered: self.offered(VERSIONS, SUITES),
        }))
    }

    /// What is offered to clients. `TLS` is Java's word for all versions.
    pub(super) fn offered(&self, versions: [&str; 2], suites: &str) -> Offered {
        let list = |key: &str| {
            let text = self.text(key).unwrap_or_default();
            let words = text.split(',').map(str::trim);
            let words = words.filter(|word| !["", "TLS", "Default"].contains(word));
            words.map(str::to_owned).collect::<Vec<_>>()
        };
        let [enabled, protocol] = versions.map(list);
        Offered {
            versions: if enabled.is_empty() {
                protocol
            } else {
                enabled
            },
            suites: list(suites),
        }
    }

    /// Stops the start if one of these keys asks for what is not done here.
    pub(super) fn refuse_revocation(&self, keys: [&str; 2]) -> Result<(), ConfigError> {
        for key in keys {
            if self.flag(key)? {
                let problem = "revocation is not checked here".to_owned();
                let remedy = "remove the line, or use short-lived certificates";
                return Err(self.fault(key, problem, remedy));
            }
        }
        Ok(())
    }

    /// A value that is there and not empty.
    pub(super) fn text(&self, key: &str) -> Option<String> {
        let value = self.security.get(key)?;
        (!value.text.is_empty()).then(|| value.text.clone())
    }

    pub(super) fn flag(&self, key: &str) -> Result<bool, ConfigError> {
        let Some(value) = self.security.get(key) else {
            return Ok(false);
        };
        match value.text.to_ascii_lowercase().as_str() {
            "false" => Ok(false),
            "true" => Ok(true),
            other => {
                let problem = format!("`{other}` cannot be used");
                Err(self.fault(key, problem, "write true or false"))
            }
        }
    }

    /// An error at the place of a key.
    pub(super) fn fault(&self, key: &str, problem: String, remedy: &str) -> ConfigError {
        let place = self.security.get(key);
        ConfigError {
            file: place.map_or_else(|| self.file.clone(), |value| value.file.clone()),
            line: place.and_then(|value| value.line),
            problem: format!("{key}: {problem}"),
            remedy: remedy.to_owned(),
        }
    }
}

impl Security {
    /// Whether clients may show certificates.
    pub fn asks_certificates(&self) -> bool {
        let tls = self.tls.as_ref();
        tls.is_some_and(|tls| tls.client_auth != ClientAuth::None)
    }
}
