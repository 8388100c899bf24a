//! What a server proves to the others that it belongs to them by, and whom it believes.
//!
//! Spec: `spec/6-server.md`, "Strangers". What it must never do: believe anybody whom the configured files do not vouch for.
//!
//! Either all servers hold the same secret key, from a file of theirs, or each has a certificate, as for ZooKeeper's `sslQuorum`. To TLS
//! both are certificates: that of a secret key is the public key that belongs to it (RFC 7250).

use crate::transport::PROTOCOL;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use config::{Certificates, Credentials};
use rustls::client::{Resumption, verify_server_name};
use rustls::crypto::{CryptoProvider, SecureRandom, ring};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, SubjectPublicKeyInfoDer};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection};
use std::fs;
use std::path::Path;
use std::sync::Arc;
use tls::pem::PemFile;
use tls::{PeerVerifier, valid_until};

/// The bytes of a secret key.
const SECRET: usize = 32;
/// What stands before them in the format of private keys (RFC 8410).
const PKCS8: [u8; 16] = [
    0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20,
];
const REMEDY: &str = "write a key as `keepright keygen` prints it on a line of its own";

/// Where the numbers of handshakes are drawn that nobody may foresee.
pub type Random = &'static dyn SecureRandom;

/// Those of the operating system.
pub fn system_random() -> Random {
    ring::default_provider().secure_random
}

/// What TLS is told.
#[derive(Clone, Debug)]
pub struct Identity {
    random: Random,
    initiator: Arc<ClientConfig>,
    responder: Arc<ServerConfig>,
    /// Whether a certificate must name the host of who has begun, and of who answers.
    names: [bool; 2],
    /// When its certificates end, if it has any, in seconds since the Unix epoch.
    pub valid_until: Option<i64>,
}

impl Identity {
    /// Reads the files that the configuration names.
    ///
    /// # Errors
    /// If one cannot be used: which, and how to mend that.
    pub fn load(credentials: &Credentials, random: Random) -> Result<Self, String> {
        match credentials {
            Credentials::Secret(file) => Self::of_secrets(&secrets(file)?, random),
            Credentials::Certificates(files) => Self::of_certificates(files, random),
        }
    }

    /// A server that proves itself by the first secret, and believes who has any of them.
    pub(super) fn of_secrets(secrets: &[[u8; SECRET]], random: Random) -> Result<Self, String> {
        let provider = provider(random);
        let keys = secrets.iter().map(|secret| {
            let pkcs8 = PrivatePkcs8KeyDer::from([&PKCS8[..], secret].concat());
            ring::sign::any_eddsa_type(&pkcs8).map_err(|error| format!("a key is none: {error}"))
        });
        let keys = keys.collect::<Result<Vec<_>, _>>()?;
        let public = keys.iter().filter_map(|key| key.public_key());
        let public: Vec<SubjectPublicKeyInfoDer<'static>> =
            public.map(|key| key.as_ref().to_vec().into()).collect();
        let (Some(own), Some(shown)) = (keys.first(), public.first()) else {
            return Err("there is no key".to_owned());
        };
        let shown = CertificateDer::from(shown.as_ref().to_vec());
        let own = Arc::new(CertifiedKey::new(vec![shown], Arc::clone(own)));
        let verifier = PeerVerifier::of_keys(public, &provider);
        let initiator = rustls::client::AlwaysResolvesClientRawPublicKeys::new(Arc::clone(&own));
        let responder = rustls::server::AlwaysResolvesServerRawPublicKeys::new(own);
        let resolvers = (Arc::new(initiator) as _, Arc::new(responder) as _);
        Self::new(&provider, Arc::new(verifier), resolvers, [false; 2])
    }

    /// That of servers with one key.
    #[cfg(test)]
    pub fn for_tests() -> Self {
        Self::of_secrets(&[[7; SECRET]], system_random()).expect("it is a key")
    }

    /// That of a server with a certificate of `tests/tls`.
    #[cfg(test)]
    pub fn certified(key_store: &str, names: [bool; 2]) -> Self {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/tls");
        let files = Certificates {
            key_store: folder.join(key_store),
            trust_store: folder.join("ca.pem"),
            verify_hostnames: names,
        };
        Self::load(&Credentials::Certificates(files), system_random()).expect("PEM files")
    }

    fn of_certificates(files: &Certificates, random: Random) -> Result<Self, String> {
        let provider = provider(random);
        let key_store = PemFile {
            option: "ssl.quorum.keyStore.location",
            path: &files.key_store,
        };
        let trust_store = PemFile {
            option: "ssl.quorum.trustStore.location",
            path: &files.trust_store,
        };
        let own = key_store
            .certified_key(&provider)
            .map_err(|error| error.to_string())?;
        let valid_until = valid_until(&own.cert);
        let own = Arc::new(SingleCertAndKey::from(own));
        let (authorities, roots) = trust_store
            .authorities()
            .map_err(|error| error.to_string())?;
        let strict =
            WebPkiClientVerifier::builder_with_provider(roots.into(), Arc::clone(&provider));
        let strict = strict
            .build()
            .map_err(|error| trust_store.verifier_error(error).to_string())?;
        let verifier = PeerVerifier::of_certificates(strict, authorities, &provider);
        let resolvers = (Arc::clone(&own) as _, own as _);
        let identity = Self::new(
            &provider,
            Arc::new(verifier),
            resolvers,
            files.verify_hostnames,
        )?;
        Ok(Self {
            valid_until,
            ..identity
        })
    }

    fn new(
        provider: &Arc<CryptoProvider>,
        verifier: Arc<PeerVerifier>,
        resolvers: (
            Arc<dyn rustls::client::ResolvesClientCert>,
            Arc<dyn rustls::server::ResolvesServerCert>,
        ),
        names: [bool; 2],
    ) -> Result<Self, String> {
        let fail = |error| format!("TLS cannot be set up: {error}");
        let mut initiator = ClientConfig::builder_with_provider(Arc::clone(provider))
            .with_protocol_versions(&[&TLS13])
            .map_err(fail)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::clone(&verifier) as _)
            .with_client_cert_resolver(resolvers.0);
        let mut responder = ServerConfig::builder_with_provider(Arc::clone(provider))
            .with_protocol_versions(&[&TLS13])
            .map_err(fail)?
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
            names,
            valid_until: None,
        })
    }

    /// A number that nobody can foresee.
    pub(super) fn draw(&self) -> u32 {
        let mut bytes = [0; 4];
        // Without random bytes there is no handshake either.
        let _ = self.random.fill(&mut bytes);
        u32::from_ne_bytes(bytes)
    }

    pub(super) fn initiate(&self) -> Result<ClientConnection, rustls::Error> {
        // Who it must be is judged by `is_named`.
        let anybody = ServerName::IpAddress(std::net::Ipv4Addr::UNSPECIFIED.into());
        ClientConnection::new(Arc::clone(&self.initiator), anybody)
    }

    pub(super) fn respond(&self) -> Result<ServerConnection, rustls::Error> {
        ServerConnection::new(Arc::clone(&self.responder))
    }

    /// Whether a peer's certificate names the host that it is expected at, if it has to.
    pub(super) fn is_named(
        &self,
        shown: Option<&[CertificateDer<'_>]>,
        has_begun: bool,
        host: Option<&str>,
    ) -> Result<(), rustls::Error> {
        let is_checked = self.names[usize::from(!has_begun)];
        let (Some(host), Some([shown, ..])) = (host.filter(|_| is_checked), shown) else {
            return Ok(());
        };
        let name = ServerName::try_from(host)
            .map_err(|_| rustls::Error::General(format!("`{host}` is no name")))?;
        verify_server_name(&ParsedCertificate::try_from(shown)?, &name)
    }
}

fn provider(random: Random) -> Arc<CryptoProvider> {
    Arc::new(CryptoProvider {
        secure_random: random,
        ..ring::default_provider()
    })
}

/// The keys of a file: a line each, beside comments.
fn secrets(file: &Path) -> Result<Vec<[u8; SECRET]>, String> {
    let place = format!("ensembleKeyFile {}", file.display());
    let text = fs::read_to_string(file).map_err(|error| {
        format!("{place} cannot be read: {error}; make one with `keepright keygen`, and copy it to all servers")
    })?;
    let lines = text
        .lines()
        .enumerate()
        .map(|(at, line)| (at + 1, line.trim()));
    let keys = lines
        .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
        .map(|(number, line)| {
            let key = BASE64_STANDARD.decode(line).ok();
            let key = key.and_then(|key| <[u8; SECRET]>::try_from(key).ok());
            key.ok_or_else(|| format!("{place}, line {number}: that is no key; {REMEDY}"))
        });
    let keys = keys.collect::<Result<Vec<_>, _>>()?;
    match keys.is_empty() {
        true => Err(format!("{place} holds no key; {REMEDY}")),
        false => Ok(keys),
    }
}

/// A new secret, as a line of such a file.
///
/// # Errors
/// If the operating system has no random bytes.
pub fn generate() -> std::io::Result<String> {
    let mut secret = [0; SECRET];
    getrandom::fill(&mut secret)?;
    Ok(BASE64_STANDARD.encode(secret))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_holds_keys_as_they_are_generated_beside_comments_and_nothing_else() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let [one, other] = [generate().unwrap(), generate().unwrap()];
        let text = format!("# Keys\n{one}\n\n {other}\n");
        fs::write(&file, &text).unwrap();
        assert!(matches!(secrets(file.path()).unwrap()[..], [one, other] if one != other));
        fs::write(&file, text + "rubbish").unwrap();
        assert!(secrets(file.path()).unwrap_err().contains("line 5"));
    }

    #[test]
    fn the_name_of_who_has_begun_and_of_who_answers_are_checked_each_by_its_own_switch() {
        let identity = Identity::certified("server.pem", [true, false]);
        let shown = [CertificateDer::from(Vec::new())];
        let passes = |has_begun| {
            identity
                .is_named(Some(&shown), has_begun, Some("host"))
                .is_ok()
        };
        assert!(!passes(true) && passes(false));
    }
}
