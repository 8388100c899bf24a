//! The keys for authentication and encryption between servers.
//!
//! If credentials are configured, a server accepts unauthenticated peers only if
//! `portUnification` allows it. A key that asks for an unsupported protection is an error.
//!
//! Spec: `spec/server/server.md`.

use crate::config::error::ConfigError;
use crate::config::parser::{Parser, items};
use keepright_data::members::Members;
use keepright_security::tls::{Store, Trust};
use std::path::PathBuf;
use std::time::Duration;

/// The settings for traffic between servers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Peers {
    /// The credentials. With `None`, traffic is encrypted, but peers are not authenticated.
    pub credentials: Option<Credentials>,
    /// Whether unauthenticated peers are still accepted while keys are being rolled out
    /// (`portUnification`).
    pub allow_unauthenticated: bool,
    /// Whether other hosts can pose as a peer: unauthenticated peers are accepted, and some server
    /// listens on an address other than loopback.
    pub is_exposed: bool,
    /// Whether this server listens on all addresses, regardless of its server line
    /// (`quorumListenOnAllIPs`).
    pub listen_on_all_ips: bool,
    /// The silence after which a peer counts as failed (`peerFailureTimeoutMs`). With `None`, the
    /// timeout adapts to the round-trip time.
    pub failure_timeout: Option<Duration>,
}

/// The credentials with which servers authenticate each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credentials {
    /// A file with secret keys that all servers share (`ensembleKeyFile`).
    Secret(PathBuf),
    /// X.509 certificates, as with ZooKeeper's `sslQuorum`.
    Certificates(Box<Certificates>),
}

/// The files for authenticating peers with certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificates {
    /// The private key and the certificate chain of this server.
    pub key_store: Store,
    /// The files for verifying peers.
    pub trust: Trust,
    /// Whether a peer's certificate must match its host name. The first value applies to a peer
    /// that initiates the handshake, the second to a peer that responds.
    pub verify_hostnames: [bool; 2],
}

impl Credentials {
    /// Returns the paths of the credential files.
    pub fn files(&self) -> Vec<PathBuf> {
        match self {
            Self::Secret(file) => vec![file.clone()],
            Self::Certificates(files) => [files.key_store.files(), files.trust.files()].concat(),
        }
    }
}

pub(crate) const KEY_STORE: &str = "ssl.quorum.keyStore.location";
pub(crate) const TRUST_STORE: &str = "ssl.quorum.trustStore.location";
const SASL: [&str; 3] = [
    "quorum.auth.enableSasl",
    "quorum.auth.learnerRequireSasl",
    "quorum.auth.serverRequireSasl",
];
/// The keys that restrict TLS versions and cipher suites, each with the value that it must include.
const RESTRICTIONS: [(&str, &str); 3] = [
    ("ssl.quorum.protocol", "TLSv1.3"),
    ("ssl.quorum.enabledProtocols", "TLSv1.3"),
    ("ssl.quorum.ciphersuites", "TLS_AES_256_GCM_SHA384"),
];

const MAKE_KEY: &str = "create a key with `keepright keygen FILE`, copy it to all servers, and set ensembleKeyFile=FILE";

impl Parser {
    /// Builds and validates the peer settings.
    pub(crate) fn peers(&mut self, members: Option<&Members>) -> Result<Peers, ConfigError> {
        self.revocation_lists("ssl.quorum")?;
        let servers = || members.map(Members::servers).into_iter().flatten();
        let has_several = servers().any(|(_, server)| server.addresses.len() > 1);
        // Multiple addresses are allowed by default, but the key can forbid them.
        if has_several && !self.get_or("multiAddress.enabled", true) {
            let problem = "multiple addresses are disabled, but a server has several";
            let hint = "remove this line, or the extra addresses";
            return Err(self.key_error("multiAddress.enabled", problem, hint));
        }
        let credentials = self.credentials()?;
        let allow_unauthenticated = self.flag("portUnification")?;
        self.replace_sasl(credentials.as_ref(), allow_unauthenticated)?;
        let listen_on_all_ips = self.flag("quorumListenOnAllIPs")?;
        let has_remote = servers().any(|(_, at)| listen_on_all_ips || !at.peer().is_loopback());
        let is_exposed = has_remote && (credentials.is_none() || allow_unauthenticated);
        if is_exposed {
            self.warnings.push(match credentials {
                None => format!(
                    "peers are not authenticated, so anyone who reaches the peer port can pose as \
                     one; {MAKE_KEY}"
                ),
                Some(_) => "peers are not authenticated (portUnification); remove that \
                            line when all servers have their keys"
                    .to_owned(),
            });
        }
        Ok(Peers {
            credentials,
            allow_unauthenticated,
            failure_timeout: self.get("peerFailureTimeoutMs").map(Duration::from_millis),
            is_exposed,
            listen_on_all_ips,
        })
    }

    /// Accepts the keys for SASL between servers only if another mechanism restricts the ensemble
    /// to its members. Differs from ZooKeeper: D187 in `spec/deviations.toml`.
    fn replace_sasl(
        &mut self,
        credentials: Option<&Credentials>,
        allow_unauthenticated: bool,
    ) -> Result<(), ConfigError> {
        let hint = match credentials {
            None => MAKE_KEY,
            Some(_) if allow_unauthenticated => "set portUnification=false",
            // Any certificate of the same authority would be accepted, such as that of a client.
            Some(Credentials::Certificates(it)) if it.verify_hostnames != [true; 2] => {
                "set ssl.quorum.hostnameVerification=true and \
                 ssl.quorum.clientHostnameVerification=true"
            }
            Some(Credentials::Certificates(_)) if self.get_or("reconfigEnabled", false) => {
                "set reconfigEnabled=false, because it lets any trusted certificate join; or use a \
                 certificate authority only for this ensemble, and remove the quorum.auth lines"
            }
            Some(credentials) => {
                let replacement = match credentials {
                    Credentials::Secret(_) => "the key in ensembleKeyFile",
                    Credentials::Certificates(_) => "their certificates (sslQuorum)",
                };
                let values = SASL.map(|key| self.flag(key)).into_iter();
                if values.collect::<Result<Vec<_>, _>>()?.contains(&true) {
                    self.warnings.push(format!(
                        "quorum.auth.* has no effect; servers authenticate each other with \
                         {replacement} instead of SASL"
                    ));
                }
                return Ok(());
            }
        };
        let problem = "SASL between servers is not supported, and nothing replaces it";
        self.reject(&SASL, problem, hint)
    }

    fn credentials(&self) -> Result<Option<Credentials>, ConfigError> {
        let secret = self.text("ensembleKeyFile").map(PathBuf::from);
        if !self.flag("sslQuorum")? {
            return Ok(secret.map(Credentials::Secret));
        }
        if secret.is_some() {
            let problem = "servers authenticate either with a key or with certificates, not both";
            let hint = "remove this line or sslQuorum=true";
            return Err(self.key_error("ensembleKeyFile", problem, hint));
        }
        let missing = |key: &str, what: &str| {
            let hint = format!("specify a file with {what}");
            self.key_error("sslQuorum", &format!("{key} is not set"), &hint)
        };
        let Some(key_store) = self.key_store("ssl.quorum")? else {
            return Err(missing(KEY_STORE, "this server's key and certificates"));
        };
        let Some(trust) = self.trust("ssl.quorum")? else {
            return Err(missing(TRUST_STORE, "the CA certificates of the peers"));
        };
        for (key, needed) in RESTRICTIONS {
            if let Some(list) = self.text(key)
                && !items(&list).any(|item| item == needed)
            {
                let problem =
                    format!("the list lacks {needed}, which servers use between each other");
                return Err(self.key_error(key, &problem, "add it, or remove the line"));
            }
        }
        if let Some(asked) = self.text("ssl.quorum.clientAuth")
            && !asked.eq_ignore_ascii_case("need")
        {
            let problem = format!("`{asked}` is not supported, because peers must authenticate");
            let hint = "write need, or remove the line";
            return Err(self.key_error("ssl.quorum.clientAuth", &problem, hint));
        }
        let responders = self.flag_or_true("ssl.quorum.hostnameVerification")?;
        let initiators =
            responders && self.flag_or_true("ssl.quorum.clientHostnameVerification")?;
        Ok(Some(Credentials::Certificates(Box::new(Certificates {
            key_store,
            trust,
            verify_hostnames: [initiators, responders],
        }))))
    }
}
