//! The keys for authentication and encryption between servers.
//!
//! If credentials are configured, a server exchanges plaintext with its peers only if
//! `portUnification` allows it. A key that asks for an unsupported protection is an error.
//!
//! Spec: `spec/6-server.md`.

use crate::error::ConfigError;
use crate::parser::Parser;
use members::Members;
use std::fs;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::SystemTime;
use types::ServerId;

/// The settings for traffic between servers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Peers {
    /// The credentials for encrypted channels. With `None`, traffic is plaintext and a peer is
    /// identified only by its address.
    pub credentials: Option<Credentials>,
    /// Whether unauthenticated plaintext is still accepted while keys are being rolled out
    /// (`portUnification`).
    pub allow_plaintext: bool,
    /// Whether other hosts can read and forge peer traffic: plaintext is allowed, and some peer is
    /// not on a loopback address.
    pub is_exposed: bool,
    /// Whether this server listens on all addresses, regardless of its server line
    /// (`quorumListenOnAllIPs`).
    pub listen_on_all_ips: bool,
}

/// The credentials with which servers authenticate each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credentials {
    /// A file with secret keys that all servers share (`ensembleKeyFile`).
    Secret(PathBuf),
    /// X.509 certificates, as with ZooKeeper's `sslQuorum`.
    Certificates(Certificates),
}

/// The PEM files for authenticating peers with certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificates {
    /// The private key and the certificate chain of this server.
    pub key_store: PathBuf,
    /// The CA certificates for verifying peers.
    pub trust_store: PathBuf,
    /// Whether a peer's certificate must match its host name. The first value applies to a peer
    /// that initiates the handshake, the second to a peer that responds.
    pub verify_hostnames: [bool; 2],
}

impl Credentials {
    /// Returns the modification time of each credential file, or `None` for an inaccessible file.
    pub fn modified(&self) -> Vec<Option<SystemTime>> {
        let files = match self {
            Self::Secret(file) => vec![file],
            Self::Certificates(files) => vec![&files.key_store, &files.trust_store],
        };
        modified(files)
    }
}

/// Returns the modification time of each file, or `None` for an inaccessible file.
pub fn modified<'a>(files: impl IntoIterator<Item = &'a PathBuf>) -> Vec<Option<SystemTime>> {
    let modified = |file: &PathBuf| fs::metadata(file).and_then(|file| file.modified()).ok();
    files.into_iter().map(modified).collect()
}

const SECRET: &str = "ensembleKeyFile";
const TLS: &str = "sslQuorum";
const ALLOW_PLAINTEXT: &str = "portUnification";
const LISTEN_ON_ALL_IPS: &str = "quorumListenOnAllIPs";
const MULTI_ADDRESS: &str = "multiAddress.enabled";
pub(crate) const KEY_STORE: &str = "ssl.quorum.keyStore.location";
pub(crate) const TRUST_STORE: &str = "ssl.quorum.trustStore.location";
const NAMES: &str = "ssl.quorum.hostnameVerification";
const CLIENT_NAMES: &str = "ssl.quorum.clientHostnameVerification";
const SASL: [&str; 3] = [
    "quorum.auth.enableSasl",
    "quorum.auth.learnerRequireSasl",
    "quorum.auth.serverRequireSasl",
];
/// The keys for certificate revocation checks with CRLs and OCSP.
const REVOCATION: [&str; 2] = ["ssl.quorum.crl", "ssl.quorum.ocsp"];
/// The keys that restrict TLS versions and cipher suites, each with the value that it must include.
pub(crate) const RESTRICTIONS: [(&str, &str); 3] = [
    ("ssl.quorum.protocol", "TLSv1.3"),
    ("ssl.quorum.enabledProtocols", "TLSv1.3"),
    ("ssl.quorum.ciphersuites", "TLS_AES_256_GCM_SHA384"),
];
const CLIENT_AUTH: &str = "ssl.quorum.clientAuth";

pub(crate) const KEYS: [&str; 18] = [
    LISTEN_ON_ALL_IPS,
    MULTI_ADDRESS,
    SECRET,
    TLS,
    ALLOW_PLAINTEXT,
    KEY_STORE,
    TRUST_STORE,
    NAMES,
    CLIENT_NAMES,
    SASL[0],
    SASL[1],
    SASL[2],
    REVOCATION[0],
    REVOCATION[1],
    RESTRICTIONS[0].0,
    RESTRICTIONS[1].0,
    RESTRICTIONS[2].0,
    CLIENT_AUTH,
];

/// Keys that are safe to ignore. For example, PEM files have no type or password, and are always
/// reloaded when they change.
pub(crate) const IGNORED: [&str; 15] = [
    "multiAddress.reachabilityCheckEnabled",
    "multiAddress.reachabilityCheckTimeoutMs",
    "ssl.quorum.keyStore.type",
    "ssl.quorum.keyStore.password",
    "ssl.quorum.keyStore.passwordPath",
    "ssl.quorum.trustStore.type",
    "ssl.quorum.trustStore.password",
    "ssl.quorum.trustStore.passwordPath",
    "ssl.quorum.handshakeDetectionTimeoutMillis",
    "ssl.quorum.allowReverseDnsLookup",
    "sslQuorumReloadCertFiles",
    "quorum.auth.learner.saslLoginContext",
    "quorum.auth.server.saslLoginContext",
    "quorum.auth.kerberos.servicePrincipal",
    "quorum.cnxn.threads.size",
];

const MAKE_KEY: &str = "create a key with `keepright keygen FILE`, copy it to all servers, and set ensembleKeyFile=FILE";

impl Parser {
    /// Builds and validates the peer settings.
    pub(crate) fn finish_peers(
        &mut self,
        me: ServerId,
        members: Option<&Members>,
    ) -> Result<Peers, ConfigError> {
        for key in SASL {
            if self.flag(key)? {
                let problem = "SASL between servers is not supported".to_owned();
                let hint = format!("remove the quorum.auth lines, and {MAKE_KEY}");
                return Err(self.key_error(key, problem, &hint));
            }
        }
        self.reject_revocation(REVOCATION)?;
        let has_several = |members: &Members| {
            let mut servers = members.servers().values();
            servers.any(|server| server.addresses.len() > 1)
        };
        // Multiple addresses are allowed by default, but the key can forbid them.
        if self.text(MULTI_ADDRESS).is_some()
            && !self.flag(MULTI_ADDRESS)?
            && members.is_some_and(has_several)
        {
            let problem = "multiple addresses are disabled, but a server has several".to_owned();
            return Err(self.key_error(
                MULTI_ADDRESS,
                problem,
                "remove this line, or the extra addresses",
            ));
        }
        let (credentials, allow_plaintext) = (self.credentials()?, self.flag(ALLOW_PLAINTEXT)?);
        let plaintext_warning = match &credentials {
            None => Some((
                "peer traffic is sent in plaintext, and peers are identified only by their addresses",
                MAKE_KEY,
            )),
            Some(_) if allow_plaintext => Some((
                "unauthenticated peers may connect in plaintext (portUnification)",
                "remove that line when all servers have their keys",
            )),
            Some(_) => None,
        };
        let others = members.map(Members::servers).into_iter().flatten();
        let mut others = others.filter(|(id, _)| **id != me);
        let plaintext_warning =
            plaintext_warning.filter(|_| others.any(|(_, at)| !is_loopback(&at.peer().host)));
        if let Some((what, hint)) = plaintext_warning {
            self.warnings.push(format!("{what}; {hint}"));
        }
        Ok(Peers {
            credentials,
            allow_plaintext,
            is_exposed: plaintext_warning.is_some(),
            listen_on_all_ips: self.flag(LISTEN_ON_ALL_IPS)?,
        })
    }

    fn credentials(&self) -> Result<Option<Credentials>, ConfigError> {
        let secret = self.text(SECRET).map(PathBuf::from);
        if !self.flag(TLS)? {
            return Ok(secret.map(Credentials::Secret));
        }
        if secret.is_some() {
            let problem =
                "servers authenticate either with a key or with certificates, not both".to_owned();
            let hint = format!("remove this line or {TLS}=true");
            return Err(self.key_error(SECRET, problem, &hint));
        }
        let file = |key: &str, what: &str| {
            let named = self.text(key).map(PathBuf::from);
            named.ok_or_else(|| {
                let problem = format!("{key} is not set");
                self.key_error(TLS, problem, &format!("specify a PEM file with {what}"))
            })
        };
        let key_store = file(
            KEY_STORE,
            "the private key of this server and its certificates",
        )?;
        let trust_store = file(TRUST_STORE, "the CA certificates for verifying peers")?;
        for (key, needed) in RESTRICTIONS {
            if let Some(text) = self.text(key)
                && !text.split(',').any(|one| one.trim() == needed)
            {
                let problem =
                    format!("the list lacks {needed}, which servers use between each other");
                return Err(self.key_error(key, problem, "add it, or remove the line"));
            }
        }
        if let Some(asked) = self.text(CLIENT_AUTH)
            && !asked.eq_ignore_ascii_case("need")
        {
            let problem = format!("`{asked}` is not supported, because peers must authenticate");
            return Err(self.key_error(CLIENT_AUTH, problem, "write need, or remove the line"));
        }
        // Both keys default to true.
        let is_on = |key: &str| Ok(self.text(key).is_none() || self.flag(key)?);
        let verify_hostnames = is_on(NAMES)?;
        Ok(Some(Credentials::Certificates(Certificates {
            key_store,
            trust_store,
            verify_hostnames: [verify_hostnames && is_on(CLIENT_NAMES)?, verify_hostnames],
        })))
    }
}

fn is_loopback(host: &str) -> bool {
    let ip: Option<IpAddr> = host.parse().ok();
    ip.map_or(host == "localhost", |ip| ip.to_canonical().is_loopback())
}
