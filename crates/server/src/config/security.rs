//! The keys for client authentication and client TLS.
//!
//! A server never starts with less protection than its configuration asks for.
//!
//! Spec: `spec/server/clients.md`.

use crate::config::digest::DigestAlgorithm;
use crate::config::error::{ConfigError, Origin};
use crate::config::keys::AUTH_PROVIDER;
use crate::config::parser::Parser;
use crate::config::sasl::Mechanism;
use crate::config::values;
use keepright_data::znode::AuthId;
use keepright_security::tls::{ClientAuth, Tls, TlsProtocols};
use std::collections::BTreeSet;

/// The authentication and TLS settings for clients.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Security {
    /// The hash function of the scheme `digest`.
    pub digest: DigestAlgorithm,
    /// The digest id (`user:hash`) of the superuser, who bypasses ACLs.
    pub super_digest: Option<String>,
    /// The password of the owner of the data directory, which a starting server generates.
    pub owner_password: Option<String>,
    /// The certificate subject of the superuser.
    pub super_subject: Option<String>,
    /// The SASL user names of the superusers.
    pub super_users: BTreeSet<String>,
    /// The mechanism with which clients can authenticate, if SASL is configured.
    pub mechanism: Option<Mechanism>,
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
    /// The port that accepts only TLS (`secureClientPort`), if there is one.
    pub secure_port: Option<u16>,
    /// The address of the secure port. `None` means all addresses.
    pub secure_address: Option<String>,
    /// Whether `clientPort` accepts TLS as well as plaintext (`client.portUnification`).
    pub port_unification: bool,
    /// The TLS settings, if a client port accepts TLS or a reconfiguration can add such a port.
    pub tls: Option<Tls>,
}

const SUPER_DIGEST: &str = "DigestAuthenticationProvider.superDigest";
const SUPER_FILE: &str = "superDigestAuthFile";
const REQUIRE_SASL: &str = "sessionRequireClientSASLAuth";
const SECURE_PORT: &str = "secureClientPort";
const SECURE_ADDRESS: &str = "secureClientPortAddress";
const PORT_UNIFICATION: &str = "client.portUnification";

const SASL_PROVIDER: &str = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider";
const ENSEMBLE_PROVIDER: &str = "org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider";
/// The providers that are available without an `authProvider` line.
const BUILT_IN: [&str; 3] = [
    "org.apache.zookeeper.server.auth.DigestAuthenticationProvider",
    "org.apache.zookeeper.server.auth.IPAuthenticationProvider",
    "org.apache.zookeeper.server.auth.X509AuthenticationProvider",
];

impl Parser {
    /// Builds and validates the client security settings.
    pub(crate) fn security(&self) -> Result<Security, ConfigError> {
        self.revocation_lists("ssl")?;
        // Setting a name enables the check of the ensemble's name even without the provider.
        let has_name = self.text("ensembleAuthName").is_some();
        let checks_name = has_name || self.has_provider(ENSEMBLE_PROVIDER);
        let mechanism = self.sasl_mechanism()?;
        let digest = self.digest_algorithm()?;
        let mut security = Security {
            digest,
            super_digest: self.super_digest(digest)?,
            owner_password: None,
            super_subject: self.text("X509AuthenticationProvider.superUser"),
            super_users: self.super_users(),
            sasl: self.has_provider(SASL_PROVIDER) || mechanism.is_some(),
            mechanism,
            no_digest: !self.flag_or_true("DigestAuthenticationProvider.enabled")?,
            ensemble: checks_name.then(|| BTreeSet::from_iter(self.list("ensembleAuthName"))),
            allow_sasl_failed: self.flag("allowSaslFailedClients")?,
            enforced: BTreeSet::new(),
            secure_port: self.secure_port()?,
            secure_address: self.text(SECURE_ADDRESS).as_deref().map(values::host),
            port_unification: self.flag(PORT_UNIFICATION)?,
            tls: self.tls()?,
        };
        // An unknown provider is an error, because the checks that it performs would be skipped.
        for (key, class) in self.providers() {
            // A template with an unset variable leaves an empty value, which selects no provider.
            if !matches!(class, SASL_PROVIDER | ENSEMBLE_PROVIDER | "")
                && !BUILT_IN.contains(&class)
            {
                let problem = format!("the provider `{class}` is not supported");
                let hint =
                    "remove the line; the supported schemes are world, digest, ip, x509 and sasl";
                return Err(self.key_error(key, &problem, hint));
            }
        }
        security.enforced = self.enforced(&security)?;
        Ok(security)
    }

    /// Returns the digest id of the superuser, from the configuration or from a credentials file.
    fn super_digest(&self, digest: DigestAlgorithm) -> Result<Option<String>, ConfigError> {
        let Some(file) = self.text(SUPER_FILE) else {
            return Ok(self.text(SUPER_DIGEST));
        };
        if self.text(SUPER_DIGEST).is_some() {
            let problem = format!("cannot be combined with {SUPER_DIGEST}");
            return Err(self.key_error(SUPER_FILE, &problem, "remove one of them"));
        }
        let hint = "specify a file with one line such as `digest super:secret`";
        let text = crate::config::load::read_text(file.as_ref(), hint)?;
        let credentials = text.trim().strip_prefix("digest ").map(str::trim);
        let has_password = |text: &&str| text.split_once(':').is_some_and(|it| !it.1.is_empty());
        match credentials.filter(has_password) {
            Some(credentials) => Ok(Some(digest.identify(credentials.as_bytes()).id)),
            None => Err(Origin::file(file).error("contains no digest credentials", hint)),
        }
    }

    /// Iterates over the `authProvider` keys and the classes that they name.
    fn providers(&self) -> impl Iterator<Item = (&str, &str)> {
        let values = self.values.iter().map(|(key, (text, _))| (&**key, &**text));
        values.filter(|(key, _)| key.starts_with(AUTH_PROVIDER))
    }

    fn has_provider(&self, class: &str) -> bool {
        self.providers().any(|(_, named)| named == class)
    }

    fn enforced(&self, security: &Security) -> Result<BTreeSet<String>, ConfigError> {
        let (key, schemes) = if self.flag(REQUIRE_SASL)? {
            (REQUIRE_SASL, "sasl".to_owned())
        } else if !self.flag("enforce.auth.enabled")? {
            return Ok(BTreeSet::new());
        } else if let Some(schemes) = self.text("enforce.auth.schemes") {
            ("enforce.auth.schemes", schemes)
        } else {
            let problem = "authentication is enforced, but no scheme is specified";
            let hint = "add a line such as enforce.auth.schemes=sasl,x509";
            return Err(self.key_error("enforce.auth.enabled", problem, hint));
        };
        let schemes: BTreeSet<String> = schemes.split(',').map(|s| s.trim().to_owned()).collect();
        for scheme in &schemes {
            let hint = match scheme.as_str() {
                "ip" => continue,
                "digest" if !security.no_digest => continue,
                "digest" => "do not disable it with DigestAuthenticationProvider.enabled",
                "sasl" if security.mechanism.is_some() => continue,
                "sasl" => {
                    "set java.security.auth.login.config to a JAAS file with a server section"
                }
                "x509" if security.asks_certificates() => continue,
                "x509" => "set secureClientPort, and ssl.clientAuth to want or need",
                _ => "choose from digest, ip, sasl and x509",
            };
            let problem = format!("no client can authenticate with the scheme `{scheme}`");
            return Err(self.key_error(key, &problem, hint));
        }
        Ok(schemes)
    }

    fn secure_port(&self) -> Result<Option<u16>, ConfigError> {
        let Some(port) = self.get::<String>(SECURE_PORT) else {
            if self.text(SECURE_ADDRESS).is_some() {
                let problem = "the secure client port has an address but no port number";
                let hint = "add a line secureClientPort=2281, or remove this one";
                return Err(self.key_error(SECURE_ADDRESS, problem, hint));
            }
            return Ok(None);
        };
        port.parse().map(Some).map_err(|_| {
            let problem = format!("`{port}` is not a port");
            self.key_error(SECURE_PORT, &problem, "write a number from 1 to 65535")
        })
    }

    fn tls(&self) -> Result<Option<Tls>, ConfigError> {
        if self.secure_port()?.is_some() {
            self.tls_for(SECURE_PORT).map(Some)
        } else if self.flag(PORT_UNIFICATION)? {
            self.tls_for(PORT_UNIFICATION).map(Some)
        } else if self.get_or("reconfigEnabled", false) {
            // If the settings are complete, a reconfiguration can add a TLS port.
            Ok(self.tls_for(SECURE_PORT).ok())
        } else {
            Ok(None)
        }
    }

    /// Returns the TLS settings that the key `enabled_by` needs.
    fn tls_for(&self, enabled_by: &str) -> Result<Tls, ConfigError> {
        let Some(key_store) = self.key_store("ssl")? else {
            let hint = "set ssl.keyStore.location to a file with the key and its certificates";
            return Err(self.key_error(enabled_by, "no private key is configured", hint));
        };
        let trust = self.trust("ssl")?;
        let asked = self.get_or("ssl.clientAuth", String::new());
        let client_auth = match asked.to_ascii_lowercase().as_str() {
            "none" => ClientAuth::None,
            "want" => ClientAuth::Want,
            "need" | "" => ClientAuth::Need,
            other => {
                let problem = format!("`{other}` is invalid");
                return Err(self.key_error("ssl.clientAuth", &problem, "write none, want or need"));
            }
        };
        if trust.is_none() && client_auth != ClientAuth::None {
            let problem = "no trust store is configured for verifying client certificates";
            let hint = "set ssl.trustStore.location, or set ssl.clientAuth=none";
            return Err(self.key_error(enabled_by, problem, hint));
        }
        Ok(Tls {
            key_store,
            trust,
            client_auth,
            offered: self.offered("ssl"),
        })
    }

    /// Reads the enabled versions and cipher suites from the keys with this prefix. In Java, `TLS`
    /// means all versions.
    pub(crate) fn offered(&self, prefix: &str) -> TlsProtocols {
        let list = |name: &str| {
            let mut items = self.list(&format!("{prefix}.{name}"));
            items.retain(|item| item != "TLS" && item != "Default");
            items
        };
        let mut versions = list("enabledProtocols");
        let suites = list("ciphersuites");
        if versions.is_empty() {
            versions = list("protocol");
        }
        TlsProtocols { versions, suites }
    }
}

impl Security {
    /// Returns the identities of a client that has authenticated as `id`. They include that of a
    /// superuser if the configuration names `id` as one. All ports decide this here.
    pub(crate) fn identities(&self, id: AuthId) -> Vec<AuthId> {
        let is_named = |name: &Option<String>| name.as_ref() == Some(&id.id);
        let superuser = match id.scheme.as_str() {
            "digest" => is_named(&self.super_digest).then(AuthId::superuser),
            "sasl" => self.super_users.contains(&id.id).then(AuthId::superuser),
            // As in ZooKeeper, this identity repeats the subject.
            "x509" => is_named(&self.super_subject).then(|| AuthId::new("super", id.id.clone())),
            _ => None,
        };
        superuser.into_iter().chain([id]).collect()
    }

    /// Returns whether TLS connections request client certificates.
    pub fn asks_certificates(&self) -> bool {
        let has_port = self.secure_port.is_some() || self.port_unification;
        let tls = self.tls.as_ref().filter(|_| has_port);
        tls.is_some_and(|tls| tls.client_auth != ClientAuth::None)
    }
}
