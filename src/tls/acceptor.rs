//! TLS on the secure client port.
//!
//! Spec: `spec/6-server.md`, "TLS". What it must never do: start with a key or with authorities other
//! than the files hold.

use super::certificate::{ClientVerifier, valid_until};
use super::pem::PemFile;
use config::{ClientAuth, Offered, Tls};
use rustls::crypto::{CryptoProvider, ring};
use rustls::server::{NoClientAuth, WebPkiClientVerifier};
use rustls::sign::SingleCertAndKey;
use rustls::{ProtocolVersion, ServerConfig, SupportedCipherSuite, SupportedProtocolVersion};
use std::sync::Arc;
use tokio_rustls::TlsAcceptor;

/// What takes TLS connections.
pub struct Acceptor {
    pub tls: TlsAcceptor,
    /// When the certificate that it shows ends, in seconds since the Unix epoch.
    pub valid_until: Option<i64>,
}

/// What takes TLS connections as the configuration says.
///
/// # Errors
/// If a file cannot be used: which, and how to mend that.
pub fn acceptor(tls: &Tls) -> Result<Acceptor, String> {
    let (provider, versions) = offered(&tls.offered)?;
    let provider = Arc::new(provider);
    let verifier = match (&tls.trust_store, tls.client_auth) {
        (_, ClientAuth::None) | (None, ClientAuth::Want | ClientAuth::Need) => {
            Arc::new(NoClientAuth)
        }
        (Some(file), asked) => {
            let option = format!("{}.trustStore.location", tls.family);
            let path = file;
            let trust_store = PemFile {
                option: &option,
                path,
            };
            client_verifier(&provider, trust_store, asked)?
        }
    };
    let option = format!("{}.keyStore.location", tls.family);
    let key_store = PemFile {
        option: &option,
        path: &tls.key_store,
    };
    let key = key_store.certified_key(&provider)?;
    let valid_until = valid_until(&key.cert);
    let config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&versions)
        .map_err(|error| format!("TLS cannot be set up: {error}"))?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
    Ok(Acceptor {
        tls: TlsAcceptor::from(Arc::new(config)),
        valid_until,
    })
}

/// The suites and the versions that the configuration allows.
fn offered(
    offered: &Offered,
) -> Result<(CryptoProvider, Vec<&'static SupportedProtocolVersion>), String> {
    let allows = |allowed: &[String], name: &str| {
        allowed.is_empty() || allowed.iter().any(|known| known.eq_ignore_ascii_case(name))
    };
    let mut provider = ring::default_provider();
    let version = |suite: &SupportedCipherSuite| match suite.version().version {
        ProtocolVersion::TLSv1_3 => "TLSv1.3",
        _ => "TLSv1.2",
    };
    provider.cipher_suites.retain(|suite| {
        // The names are Java's, but for this: what belongs to TLS 1.3 alone says so here.
        let name = format!("{:?}", suite.suite()).replacen("TLS13_", "TLS_", 1);
        allows(&offered.versions, version(suite)) && allows(&offered.suites, &name)
    });
    let mut versions: Vec<_> = provider
        .cipher_suites
        .iter()
        .map(SupportedCipherSuite::version)
        .collect();
    versions.dedup();
    match versions.is_empty() {
        false => Ok((provider, versions)),
        true => {
            let all = ring::default_provider().cipher_suites;
            let all: Vec<String> = all
                .iter()
                .map(|suite| format!("{:?}", suite.suite()).replacen("TLS13_", "TLS_", 1))
                .collect();
            Err(format!(
                "nothing is left of TLS by ssl.enabledProtocols, ssl.protocol and ssl.ciphersuites; there are TLSv1.3, TLSv1.2 and {}",
                all.join(", ")
            ))
        }
    }
}

fn client_verifier(
    provider: &Arc<CryptoProvider>,
    trust_store: PemFile<'_>,
    asked: ClientAuth,
) -> Result<Arc<dyn rustls::server::danger::ClientCertVerifier>, String> {
    let (authorities, roots) = trust_store.authorities()?;
    let builder = WebPkiClientVerifier::builder_with_provider(roots.into(), Arc::clone(provider));
    let builder = match asked {
        ClientAuth::Need => builder,
        ClientAuth::None | ClientAuth::Want => builder.allow_unauthenticated(),
    };
    let strict = builder.build().map_err(|error| {
        let place = trust_store.place();
        format!("{place}: {error}; put certificates of authorities into it")
    })?;
    let algorithms = provider.signature_verification_algorithms;
    Ok(Arc::new(ClientVerifier::new(
        strict,
        authorities,
        algorithms,
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::path::Path;

    /// What is said of a configuration whose key store is this file.
    fn problem(key_store: &Path) -> String {
        let tls = Tls {
            port: 1,
            address: None,
            family: "ssl",
            key_store: key_store.into(),
            trust_store: None,
            client_auth: ClientAuth::None,
            offered: Offered::default(),
        };
        acceptor(&tls).err().unwrap_or_default()
    }

    fn file(name: &str) -> std::path::PathBuf {
        [env!("CARGO_MANIFEST_DIR"), "../../tests/tls", name]
            .iter()
            .collect()
    }

    #[test]
    fn a_file_that_is_no_pem_or_has_a_password_is_refused_with_the_command_that_mends_it() {
        assert_eq!(problem(&file("server.pem")), "");
        for (name, command) in [
            ("store.jks", "keytool -importkeystore -srckeystore "),
            ("store.p12", "store.p12 -nodes -out "),
            ("encrypted.pem", "openssl pkey -in "),
            ("ca.pem", "holds no private key"),
            ("none.pem", "cannot be read"),
        ] {
            let said = problem(&file(name));
            assert!(said.contains(command), "{name}: {said}");
        }
    }

    #[test]
    fn a_key_that_is_not_the_certificates_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let mixed = dir.path().join("mixed.pem");
        let mut text = fs::read_to_string(file("ca.pem")).unwrap();
        text += &fs::read_to_string(file("server.pem")).unwrap();
        fs::write(&mixed, text).unwrap();
        assert!(problem(&mixed).contains("not that of the private key"));
        fs::write(&mixed, "nothing").unwrap();
        assert!(problem(&mixed).contains("holds no certificate"));
    }

    #[test]
    fn a_trust_store_must_hold_what_it_is_for() {
        for (name, said) in [
            ("store.jks", "-nokeys"),
            ("make.sh", "holds no certificate"),
        ] {
            let tls = Tls {
                port: 1,
                address: None,
                family: "ssl",
                key_store: file("server.pem"),
                trust_store: Some(file(name)),
                client_auth: ClientAuth::Want,
                offered: Offered::default(),
            };
            let problem = acceptor(&tls).err().unwrap();
            assert!(
                problem.contains(said) && problem.contains("trustStore"),
                "{problem}"
            );
        }
    }

    #[test]
    fn what_the_configuration_does_not_name_is_not_offered() {
        let of = |versions: &str, suites: &str| {
            let list = |text: &str| text.split_whitespace().map(str::to_owned).collect();
            let found = offered(&Offered {
                versions: list(versions),
                suites: list(suites),
            });
            found.map(|(provider, versions)| (provider.cipher_suites.len(), versions.len()))
        };
        let all = ring::default_provider().cipher_suites.len();
        assert_eq!(of("", ""), Ok((all, 2)));
        assert_eq!(of("TLSv1.3", ""), Ok((3, 1)));
        assert_eq!(of("TLSv1.2 TLSv1.1", ""), Ok((all - 3, 1)));
        assert_eq!(of("", "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384"), Ok((1, 1)));
        assert_eq!(of("", "TLS_AES_128_GCM_SHA256"), Ok((1, 1)));
        let refused = of("TLSv1.1", "").unwrap_err();
        assert!(refused.contains("TLS_AES_128_GCM_SHA256"), "{refused}");
        assert!(of("TLSv1.3", "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384").is_err());
    }
}
