//! Builds the TLS acceptor for the secure client port and the AdminServer.
//!
//! Spec: `spec/6-server.md`.

use super::certificate::{ClientVerifier, valid_until};
use super::error::TlsError;
use super::pem::PemFile;
use config::{ClientAuth, Tls, TlsProtocols};
use rustls::crypto::{CryptoProvider, ring};
use rustls::server::NoClientAuth;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::SingleCertAndKey;
use rustls::{ProtocolVersion, ServerConfig, SupportedCipherSuite, SupportedProtocolVersion};
use std::sync::Arc;
use tokio_rustls::TlsAcceptor;

/// A TLS acceptor and the expiry time of its certificate.
pub struct Acceptor {
    pub tls: TlsAcceptor,
    /// The expiry time of the certificate, in seconds since the Unix epoch.
    pub valid_until: Option<i64>,
}

/// Builds an acceptor from the configuration and the current content of its PEM files.
pub fn acceptor(tls: &Tls) -> Result<Acceptor, TlsError> {
    let (provider, versions) = offered(&tls.offered)?;
    let provider = Arc::new(provider);
    let verifier: Arc<dyn ClientCertVerifier> = match (&tls.trust_store, tls.client_auth) {
        (_, ClientAuth::None) | (None, _) => Arc::new(NoClientAuth),
        (Some(path), asked) => {
            let option = format!("{}.trustStore.location", tls.key_prefix);
            let trust_store = PemFile::new(&option, path);
            Arc::new(ClientVerifier::load(trust_store, &provider, asked)?)
        }
    };
    let option = format!("{}.keyStore.location", tls.key_prefix);
    let key = PemFile::new(&option, &tls.key_store).certified_key(&provider)?;
    let valid_until = valid_until(&key.cert);
    let config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&versions)?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
    Ok(Acceptor {
        tls: TlsAcceptor::from(Arc::new(config)),
        valid_until,
    })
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
    let mut provider = ring::default_provider();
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
    use std::fs;
    use std::path::Path;

    /// Returns the error for a configuration with this key store, or an empty string.
    fn problem(key_store: &Path) -> String {
        let tls = Tls {
            port: 1,
            address: None,
            key_prefix: "ssl",
            key_store: key_store.into(),
            trust_store: None,
            client_auth: ClientAuth::None,
            offered: TlsProtocols::default(),
        };
        acceptor(&tls)
            .err()
            .map(|error| error.to_string())
            .unwrap_or_default()
    }

    fn file(name: &str) -> std::path::PathBuf {
        [env!("CARGO_MANIFEST_DIR"), "../../tests/tls", name]
            .iter()
            .collect()
    }

    #[test]
    fn error_for_a_non_pem_or_encrypted_file_has_the_conversion_command() {
        assert_eq!(problem(&file("server.pem")), "");
        for (name, command) in [
            ("store.jks", "keytool -importkeystore -srckeystore "),
            ("store.p12", "store.p12 -nodes -out "),
            ("encrypted.pem", "openssl pkey -in "),
            ("ca.pem", "contains no private key"),
            ("none.pem", "cannot be read"),
        ] {
            let message = problem(&file(name));
            assert!(message.contains(command), "{name}: {message}");
        }
    }

    #[test]
    fn key_that_does_not_match_the_certificate_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let mixed = dir.path().join("mixed.pem");
        let mut text = fs::read_to_string(file("ca.pem")).unwrap();
        text += &fs::read_to_string(file("server.pem")).unwrap();
        fs::write(&mixed, text).unwrap();
        assert!(problem(&mixed).contains("does not match the private key"));
        fs::write(&mixed, "nothing").unwrap();
        assert!(problem(&mixed).contains("contains no certificate"));
    }

    #[test]
    fn trust_store_must_contain_pem_certificates() {
        for (name, message) in [
            ("store.jks", "-nokeys"),
            ("make.sh", "contains no certificate"),
        ] {
            let tls = Tls {
                port: 1,
                address: None,
                key_prefix: "ssl",
                key_store: file("server.pem"),
                trust_store: Some(file(name)),
                client_auth: ClientAuth::Want,
                offered: TlsProtocols::default(),
            };
            let problem = acceptor(&tls).err().unwrap().to_string();
            assert!(
                problem.contains(message) && problem.contains("trustStore"),
                "{problem}"
            );
        }
    }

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
        let all = ring::default_provider().cipher_suites.len();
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
