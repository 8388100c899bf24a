//! Builds the TLS acceptor for the secure client port and the AdminServer.
//!
//! Spec: `spec/server/clients.md`.

use super::certificate::ClientVerifier;
use super::error::TlsError;
use super::expiry::Expiry;
use super::{provider, store};
use crate::tls::settings::{ClientAuth, Tls, TlsProtocols};
use rustls::crypto::CryptoProvider;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ClientHello, NoClientAuth, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{ProtocolVersion, ServerConfig, SupportedCipherSuite, SupportedProtocolVersion};
use std::sync::Arc;
use tokio_rustls::TlsAcceptor;

/// A TLS acceptor and the expiry times of its certificates.
pub struct Acceptor {
    pub tls: TlsAcceptor,
    /// The first expiry in each store.
    pub expiries: Vec<Expiry>,
}

/// Builds an acceptor from the configuration and the current content of its files.
pub fn acceptor(tls: &Tls) -> Result<Acceptor, TlsError> {
    let (provider, versions) = offered(&tls.offered)?;
    let provider = Arc::new(provider);
    let mut expiries = Vec::new();
    let verifier: Arc<dyn ClientCertVerifier> = match (&tls.trust, tls.client_auth) {
        (None, _) => Arc::new(NoClientAuth),
        (Some(trust), ClientAuth::None) => {
            // The server does not need this store, but its clients probably trust the same
            // authority.
            let authorities = store::certificates(&trust.store).unwrap_or_default();
            expiries.extend(Expiry::of_certificates(&trust.store, &authorities));
            Arc::new(NoClientAuth)
        }
        (Some(trust), asked) => {
            let verifier = ClientVerifier::load(trust, &provider, asked)?;
            expiries.clone_from(&verifier.expiries);
            Arc::new(verifier)
        }
    };
    let keys = store::keys(&tls.key_store)?.into_iter();
    let keys = Keys(keys.map(|key| key.certified).collect());
    let chains = Vec::from_iter(keys.0.iter().flat_map(|key| key.cert.clone()));
    expiries.extend(Expiry::of_certificates(&tls.key_store, &chains));
    let config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&versions)?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(Arc::new(keys));
    Ok(Acceptor {
        tls: TlsAcceptor::from(Arc::new(config)),
        expiries,
    })
}

/// The keys of a server, in the order of preference. The list is not empty.
#[derive(Debug)]
struct Keys(Vec<Arc<CertifiedKey>>);

impl ResolvesServerCert for Keys {
    /// Selects the first key whose signatures the client can verify.
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let schemes = hello.signature_schemes();
        let mut keys = self.0.iter();
        let usable = keys.find(|it| it.key.choose_scheme(schemes).is_some());
        usable.or(self.0.first()).cloned()
    }
}

/// Returns a provider with the enabled cipher suites, and the enabled protocol versions.
fn offered(
    offered: &TlsProtocols,
) -> Result<(CryptoProvider, Vec<&'static SupportedProtocolVersion>), TlsError> {
    let allows = |allowed: &[String], name: &str| {
        allowed.is_empty() || allowed.iter().any(|known| known.eq_ignore_ascii_case(name))
    };
    let version = |suite: &SupportedCipherSuite| match suite.version().version {
        ProtocolVersion::TLSv1_3 => "TLSv1.3",
        _ => "TLSv1.2",
    };
    let mut provider = provider();
    let supported = provider.cipher_suites.iter().map(java_name).collect();
    provider.cipher_suites.retain(|suite| {
        allows(&offered.versions, version(suite)) && allows(&offered.suites, &java_name(suite))
    });
    let suites = provider.cipher_suites.iter();
    let mut versions: Vec<_> = suites.map(SupportedCipherSuite::version).collect();
    versions.dedup();
    if versions.is_empty() {
        return Err(TlsError::NoCipherSuite { supported });
    }
    Ok((provider, versions))
}

/// Returns Java's name for a suite. It differs from rustls's name only in the TLS 1.3 prefix.
fn java_name(suite: &SupportedCipherSuite) -> String {
    format!("{:?}", suite.suite()).replacen("TLS13_", "TLS_", 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_configured_versions_and_suites_are_offered() {
        let of = |versions: &str, suites: &str| {
            let list = |text: &str| text.split_whitespace().map(str::to_owned).collect();
            let found = offered(&TlsProtocols {
                versions: list(versions),
                suites: list(suites),
            });
            let found = found.map_err(|error| error.to_string());
            found.map(|(provider, versions)| (provider.cipher_suites.len(), versions.len()))
        };
        let all = provider().cipher_suites.len();
        assert_eq!(of("", ""), Ok((all, 2)));
        assert_eq!(of("TLSv1.3", ""), Ok((3, 1)));
        assert_eq!(of("TLSv1.2 TLSv1.1", ""), Ok((all - 3, 1)));
        assert_eq!(of("", "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384"), Ok((1, 1)));
        assert_eq!(of("", "TLS_AES_128_GCM_SHA256"), Ok((1, 1)));
        let rejected = of("TLSv1.1", "").unwrap_err();
        assert!(rejected.contains("TLS_AES_128_GCM_SHA256"), "{rejected}");
        assert!(of("TLSv1.3", "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384").is_err());
    }
}
