//! The keys that say how servers prove to each other that they belong together, and keep others from reading what they say.
//!
//! Spec: `spec/6-server.md`, "Strangers". What it must never do: start a server that speaks in clear, or believes more than its
//! configuration allows.

use super::{ConfigError, Parser};
use members::Members;
use std::fs;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::SystemTime;
use types::ServerId;

/// How this server speaks with the others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Peers {
    /// `None` if everything is said in clear, to anybody at the right address.
    pub proof: Option<Proof>,
    /// Whether who proves nothing may speak in clear, as long as not all servers have their keys (`portUnification`).
    pub also_clear: bool,
    /// Whether others than these servers may read and forge what they say to each other.
    pub are_exposed: bool,
    /// Whether this server listens at all addresses of the machine, whatever its line says (`quorumListenOnAllIPs`).
    pub everywhere: bool,
}

/// What a server proves itself by, and whom it believes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Proof {
    /// A file with secret keys that all servers have (`ensembleKeyFile`).
    Secret(PathBuf),
    /// As for ZooKeeper's `sslQuorum`.
    Certificates(Certificates),
}

/// PEM files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificates {
    /// The private key of this server, and its certificates.
    pub key_store: PathBuf,
    /// By whom the others are trusted.
    pub trust_store: PathBuf,
    /// Whether a certificate must name the host of the server that it comes from: of who has begun, and of who answers.
    pub names: [bool; 2],
}

impl Proof {
    /// When each of its files was written, as far as that can be seen.
    pub fn modified(&self) -> Vec<Option<SystemTime>> {
        let files = match self {
            Self::Secret(file) => vec![file],
            Self::Certificates(files) => vec![&files.key_store, &files.trust_store],
        };
        modified(files)
    }
}

/// When each of these files was written, as far as that can be seen.
pub fn modified<'a>(files: impl IntoIterator<Item = &'a PathBuf>) -> Vec<Option<SystemTime>> {
    let modified = |file: &PathBuf| fs::metadata(file).and_then(|file| file.modified()).ok();
    files.into_iter().map(modified).collect()
}

const SECRET: &str = "ensembleKeyFile";
const TLS: &str = "sslQuorum";
const ALSO_CLEAR: &str = "portUnification";
const EVERYWHERE: &str = "quorumListenOnAllIPs";
const SEVERAL: &str = "multiAddress.enabled";
pub(super) const KEY_STORE: &str = "ssl.quorum.keyStore.location";
pub(super) const TRUST_STORE: &str = "ssl.quorum.trustStore.location";
const NAMES: &str = "ssl.quorum.hostnameVerification";
const CLIENT_NAMES: &str = "ssl.quorum.clientHostnameVerification";
const SASL: [&str; 3] = [
    "quorum.auth.enableSasl",
    "quorum.auth.learnerRequireSasl",
    "quorum.auth.serverRequireSasl",
];
/// Revocation of certificates, by list and by asking.
const REVOCATION: [&str; 2] = ["ssl.quorum.crl", "ssl.quorum.ocsp"];
/// What must be among the versions and the ciphers, if some are named.
pub(super) const RESTRICTIONS: [(&str, &str); 3] = [
    ("ssl.quorum.protocol", "TLSv1.3"),
    ("ssl.quorum.enabledProtocols", "TLSv1.3"),
    ("ssl.quorum.ciphersuites", "TLS_AES_256_GCM_SHA384"),
];
const CLIENT_AUTH: &str = "ssl.quorum.clientAuth";

pub(super) const KEYS: [&str; 18] = [
    EVERYWHERE,
    SEVERAL,
    SECRET,
    TLS,
    ALSO_CLEAR,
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

/// Keys that nothing is lost without: PEM files have no type and no password, and are read again when they change.
pub(super) const NOT_NEEDED: [&str; 15] = [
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

const MAKE_KEY: &str =
    "make a key with `keepright keygen FILE`, copy it to all servers, and set ensembleKeyFile=FILE";

impl Parser {
    /// Makes of the keys what they mean together.
    pub(super) fn finish_peers(
        &mut self,
        me: ServerId,
        members: Option<&Members>,
    ) -> Result<Peers, ConfigError> {
        for key in SASL {
            if self.flag(key)? {
                let problem = "SASL between servers is not served".to_owned();
                let remedy = format!("remove the lines quorum.auth, and {MAKE_KEY}");
                return Err(self.fault(key, problem, &remedy));
            }
        }
        self.refuse_revocation(REVOCATION)?;
        let has_several = |members: &Members| {
            let mut servers = members.servers().values();
            servers.any(|server| server.addresses.len() > 1)
        };
        // Several addresses need not be allowed, but may be forbidden.
        if self.text(SEVERAL).is_some() && !self.flag(SEVERAL)? && members.is_some_and(has_several)
        {
            let problem = "a server has several addresses, and this forbids it".to_owned();
            return Err(self.fault(SEVERAL, problem, "remove this line, or the addresses"));
        }
        let (proof, also_clear) = (self.proof()?, self.flag(ALSO_CLEAR)?);
        let in_clear = match &proof {
            None => Some((
                "this server speaks with the others in clear, and believes whoever has their address",
                MAKE_KEY,
            )),
            Some(_) if also_clear => Some((
                "who proves nothing may speak in clear with this server (portUnification)",
                "remove that line when all servers have their keys",
            )),
            Some(_) => None,
        };
        let others = members.map(Members::servers).into_iter().flatten();
        let mut others = others.filter(|(id, _)| **id != me);
        let in_clear = in_clear.filter(|_| others.any(|(_, at)| !is_loopback(&at.peer().host)));
        if let Some((what, remedy)) = in_clear {
            self.warnings.push(format!("{what}; {remedy}"));
        }
        Ok(Peers {
            proof,
            also_clear,
            are_exposed: in_clear.is_some(),
            everywhere: self.flag(EVERYWHERE)?,
        })
    }

    fn proof(&self) -> Result<Option<Proof>, ConfigError> {
        let secret = self.text(SECRET).map(PathBuf::from);
        if !self.flag(TLS)? {
            return Ok(secret.map(Proof::Secret));
        }
        if secret.is_some() {
            let problem = "servers prove themselves either by a key or by certificates".to_owned();
            let remedy = format!("remove this line or {TLS}=true");
            return Err(self.fault(SECRET, problem, &remedy));
        }
        let file = |key: &str, what: &str| {
            let named = self.text(key).map(PathBuf::from);
            named.ok_or_else(|| {
                let problem = format!("{key} is not set");
                self.fault(TLS, problem, &format!("name a PEM file with {what}"))
            })
        };
        let key_store = file(
            KEY_STORE,
            "the private key of this server and its certificates",
        )?;
        let trust_store = file(
            TRUST_STORE,
            "the certificates by which the others are trusted",
        )?;
        for (key, needed) in RESTRICTIONS {
            if let Some(text) = self.text(key)
                && !text.split(',').any(|one| one.trim() == needed)
            {
                let problem = format!("servers speak {needed} with each other, which is not there");
                return Err(self.fault(key, problem, "add it, or remove the line"));
            }
        }
        if let Some(asked) = self.text(CLIENT_AUTH)
            && !asked.eq_ignore_ascii_case("need")
        {
            let problem = format!("`{asked}`: a server has to prove who it is");
            return Err(self.fault(CLIENT_AUTH, problem, "write need, or remove the line"));
        }
        // Both are true unless it is said otherwise.
        let is_on = |key: &str| Ok(self.text(key).is_none() || self.flag(key)?);
        let names = is_on(NAMES)?;
        Ok(Some(Proof::Certificates(Certificates {
            key_store,
            trust_store,
            names: [names && is_on(CLIENT_NAMES)?, names],
        })))
    }
}

fn is_loopback(host: &str) -> bool {
    let ip: Option<IpAddr> = host.parse().ok();
    ip.map_or(host == "localhost", |ip| ip.to_canonical().is_loopback())
}
