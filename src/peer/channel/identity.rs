//! The credentials with which a server authenticates to its peers and verifies them.
//!
//! Either all servers share a secret key from a file, or each has a certificate, as with
//! ZooKeeper's `sslQuorum`. TLS handles both: a secret key is used as an Ed25519 private key with a
//! raw public key (RFC 7250). Only peers that the configured files vouch for are trusted.
//!
//! Spec: `spec/6-server.md`.

use crate::transport::wire::PROTOCOL;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use config::{Certificates, Credentials};
use rustls::client::{Resumption, verify_server_name};
use rustls::crypto::{CryptoProvider, SecureRandom, ring};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, SubjectPublicKeyInfoDer};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tls::pem::PemFile;
use tls::{PeerVerifier, TlsError, valid_until};

/// The length of a secret key.
const SECRET_BYTES: usize = 32;
/// The PKCS #8 prefix that turns a secret into an Ed25519 private key (RFC 8410).
const PKCS8: [u8; 16] = [
    0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20,
];
const KEY_FILE_HINT: &str = "put each key from `keepright keygen` on its own line";

/// The reason why a server's peer credentials cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// The key file cannot be read.
    #[error(
        "ensembleKeyFile {} cannot be read: {source}; create one with `keepright keygen`, and copy \
         it to all servers",
        path.display()
    )]
    Unreadable {
        /// The key file.
        path: PathBuf,
        /// The error from the operating system.
        source: std::io::Error,
    },
    /// A line of the key file is neither a key nor a comment.
    #[error("ensembleKeyFile {}, line {line}: invalid key; {KEY_FILE_HINT}", path.display())]
    InvalidKey {
        /// The key file.
        path: PathBuf,
        /// The line number, starting at 1.
        line: usize,
    },
    /// This key file contains no key.
    #[error("ensembleKeyFile {} contains no key; {KEY_FILE_HINT}", .0.display())]
    NoKey(PathBuf),
    /// A PEM file is invalid, or TLS cannot be set up.
    #[error(transparent)]
    Tls(#[from] TlsError),
}

/// The source of unpredictable numbers for handshakes. A simulation supplies a seeded one.
pub type Random = &'static dyn SecureRandom;

/// Returns the random number generator of the operating system.
pub fn system_random() -> Random {
    ring::default_provider().secure_random
}

/// The TLS configuration of a server for both roles of the handshake.
#[derive(Clone, Debug)]
pub struct Identity {
    random: Random,
    initiator: Arc<ClientConfig>,
    responder: Arc<ServerConfig>,
    /// Whether the host name is verified for a peer that initiates, and for a peer that responds.
    verify_hostnames: [bool; 2],
    /// The earliest expiry time of this server's certificates, in seconds since the Unix epoch.
    /// `None` for a secret key.
    pub valid_until: Option<i64>,
}

impl Identity {
    /// Loads the credential files.
    ///
    /// # Errors
    /// Fails if a file is unreadable or invalid.
    pub fn load(credentials: &Credentials, random: Random) -> Result<Self, IdentityError> {
        Ok(match credentials {
            Credentials::Secret(file) => Self::of_secrets(&secrets(file)?, random)?,
            Credentials::Certificates(files) => Self::of_certificates(files, random)?,
        })
    }

    /// Creates an identity that authenticates with the first secret, and trusts peers that have any
    /// of them.
    pub(super) fn of_secrets(
        secrets: &[[u8; SECRET_BYTES]],
        random: Random,
    ) -> Result<Self, TlsError> {
        let provider = provider(random);
        let keys = secrets.iter().map(|secret| {
            let pkcs8 = PrivatePkcs8KeyDer::from([&PKCS8[..], secret].concat());
            ring::sign::any_eddsa_type(&pkcs8)
        });
        let keys = keys.collect::<Result<Vec<_>, _>>()?;
        let public = keys.iter().filter_map(|key| key.public_key());
        let public: Vec<SubjectPublicKeyInfoDer<'static>> =
            public.map(|key| key.as_ref().to_vec().into()).collect();
        let (Some(own), Some(presented)) = (keys.first(), public.first()) else {
            return Err(rustls::Error::General("no key was given".to_owned()).into());
        };
        let presented = CertificateDer::from(presented.as_ref().to_vec());
        let own = Arc::new(CertifiedKey::new(vec![presented], Arc::clone(own)));
        let verifier = PeerVerifier::of_keys(public, &provider);
        let initiator = rustls::client::AlwaysResolvesClientRawPublicKeys::new(Arc::clone(&own));
        let responder = rustls::server::AlwaysResolvesServerRawPublicKeys::new(own);
        let resolvers = (Arc::new(initiator) as _, Arc::new(responder) as _);
        Self::new(&provider, Arc::new(verifier), resolvers, [false; 2])
    }

    /// Returns an identity with a fixed secret key.
    #[cfg(test)]
    pub fn for_tests() -> Self {
        Self::of_secrets(&[[7; SECRET_BYTES]], system_random()).expect("a valid key")
    }

    /// Returns an identity with a certificate from `tests/tls`.
    #[cfg(test)]
    pub fn certified(key_store: &str, verify_hostnames: [bool; 2]) -> Self {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/tls");
        let files = Certificates {
            key_store: folder.join(key_store),
            trust_store: folder.join("ca.pem"),
            verify_hostnames,
        };
        Self::load(&Credentials::Certificates(files), system_random()).expect("PEM files")
    }

    fn of_certificates(files: &Certificates, random: Random) -> Result<Self, TlsError> {
        let provider = provider(random);
        let key_store = PemFile::new("ssl.quorum.keyStore.location", &files.key_store);
        let trust_store = PemFile::new("ssl.quorum.trustStore.location", &files.trust_store);
        let own = key_store.certified_key(&provider)?;
        let valid_until = valid_until(&own.cert);
        let own = Arc::new(SingleCertAndKey::from(own));
        let verifier = Arc::new(PeerVerifier::of_certificates(trust_store, &provider)?);
        let resolvers = (Arc::clone(&own) as _, own as _);
        let mut identity = Self::new(&provider, verifier, resolvers, files.verify_hostnames)?;
        identity.valid_until = valid_until;
        Ok(identity)
    }

    fn new(
        provider: &Arc<CryptoProvider>,
        verifier: Arc<PeerVerifier>,
        resolvers: (
            Arc<dyn rustls::client::ResolvesClientCert>,
            Arc<dyn rustls::server::ResolvesServerCert>,
        ),
        verify_hostnames: [bool; 2],
    ) -> Result<Self, TlsError> {
        let mut initiator = ClientConfig::builder_with_provider(Arc::clone(provider))
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::clone(&verifier) as _)
            .with_client_cert_resolver(resolvers.0);
        let mut responder = ServerConfig::builder_with_provider(Arc::clone(provider))
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(resolvers.1);
        initiator.resumption = Resumption::disabled();
        initiator.enable_sni = false;
        responder.send_tls13_tickets = 0;
        initiator.alpn_protocols = vec![PROTOCOL.to_vec()];
        responder.alpn_protocols = vec![PROTOCOL.to_vec()];
        Ok(Self {
            random: provider.secure_random,
            initiator: Arc::new(initiator),
            responder: Arc::new(responder),
            verify_hostnames,
            valid_until: None,
        })
    }

    /// Returns an unpredictable number.
    pub(super) fn random_u32(&self) -> u32 {
        let mut bytes = [0; 4];
        // If the generator fails, the handshake fails too.
        let _ = self.random.fill(&mut bytes);
        u32::from_ne_bytes(bytes)
    }

    pub(super) fn initiate(&self) -> Result<ClientConnection, rustls::Error> {
        // This name is a placeholder. `verify_hostname` verifies the real one.
        let placeholder = ServerName::IpAddress(std::net::Ipv4Addr::UNSPECIFIED.into());
        ClientConnection::new(Arc::clone(&self.initiator), placeholder)
    }

    pub(super) fn respond(&self) -> Result<ServerConnection, rustls::Error> {
        ServerConnection::new(Arc::clone(&self.responder))
    }

    /// Checks that a peer's certificate matches its configured host, if verification is enabled for
    /// its role. A peer without a configured host, such as a joining server, passes the check.
    pub(super) fn verify_hostname(
        &self,
        presented: Option<&[CertificateDer<'_>]>,
        is_initiator: bool,
        host: Option<&str>,
    ) -> Result<(), rustls::Error> {
        let is_checked = self.verify_hostnames[usize::from(!is_initiator)];
        let (Some(host), Some([presented, ..])) = (host.filter(|_| is_checked), presented) else {
            return Ok(());
        };
        let name = ServerName::try_from(host)
            .map_err(|_| rustls::Error::General(format!("`{host}` is not a valid host name")))?;
        verify_server_name(&ParsedCertificate::try_from(presented)?, &name)
    }
}

fn provider(random: Random) -> Arc<CryptoProvider> {
    Arc::new(CryptoProvider {
        secure_random: random,
        ..ring::default_provider()
    })
}

/// Reads a key file, which has one base64 key per line. Empty lines and comments are skipped.
fn secrets(file: &Path) -> Result<Vec<[u8; SECRET_BYTES]>, IdentityError> {
    let path = || file.to_owned();
    let text = fs::read_to_string(file).map_err(|source| IdentityError::Unreadable {
        path: path(),
        source,
    })?;
    let keys = (1..)
        .zip(text.lines().map(str::trim))
        .filter(|(_, text)| !text.is_empty() && !text.starts_with('#'))
        .map(|(line, text)| {
            let key = BASE64_STANDARD.decode(text).ok();
            let key = key.and_then(|key| <[u8; SECRET_BYTES]>::try_from(key).ok());
            key.ok_or_else(|| IdentityError::InvalidKey { path: path(), line })
        });
    let keys = keys.collect::<Result<Vec<_>, _>>()?;
    if keys.is_empty() {
        return Err(IdentityError::NoKey(path()));
    }
    Ok(keys)
}

/// Generates a secret key, encoded as a line for the key file.
///
/// # Errors
/// Fails if the operating system's random number generator fails.
pub fn generate() -> std::io::Result<String> {
    let mut secret = [0; SECRET_BYTES];
    getrandom::fill(&mut secret)?;
    Ok(BASE64_STANDARD.encode(secret))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_file_contains_only_generated_keys_and_comments() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let [one, other] = [generate().unwrap(), generate().unwrap()];
        let text = format!("# Keys\n{one}\n\n {other}\n");
        fs::write(&file, &text).unwrap();
        assert!(matches!(secrets(file.path()).unwrap()[..], [one, other] if one != other));
        fs::write(&file, text + "rubbish").unwrap();
        assert!(
            secrets(file.path())
                .unwrap_err()
                .to_string()
                .contains("line 5")
        );
    }

    #[test]
    fn host_names_of_initiators_and_responders_are_verified_separately() {
        let identity = Identity::certified("server.pem", [true, false]);
        let presented = [CertificateDer::from(Vec::new())];
        let passes = |is_initiator| {
            identity
                .verify_hostname(Some(&presented), is_initiator, Some("host"))
                .is_ok()
        };
        assert!(!passes(true) && passes(false));
    }
}
