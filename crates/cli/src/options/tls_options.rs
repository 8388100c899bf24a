//! The TLS options that all client tools share.

use anyhow::bail;
use base64::prelude::{BASE64_STANDARD, Engine};
use keepright_client::{Connector, TlsError};
use keepright_security::tls::{Store, store};
use rustls::pki_types::PrivateKeyDer;
use std::path::PathBuf;
use std::sync::Arc;
use ureq::tls::{Certificate, ClientCert, PrivateKey, RootCerts, TlsConfig};

#[derive(Clone, clap::Args)]
pub struct TlsOptions {
    /// Connect with TLS, and trust the certificate authorities in this PEM, JKS or PKCS #12
    /// file. Each server's certificate must match its host name.
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<PathBuf>,
    /// A file with the password of --tls-ca.
    #[arg(long, value_name = "FILE", requires = "tls_ca")]
    tls_ca_password_file: Option<PathBuf>,
    /// Authenticate with the private key and the certificate chain in this PEM, JKS or PKCS #12
    /// file.
    #[arg(long, value_name = "FILE", requires = "tls_ca")]
    tls_cert: Option<PathBuf>,
    /// A file with the password of --tls-cert.
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_cert_password_file: Option<PathBuf>,
}

impl TlsOptions {
    /// Returns a TLS connector if `--tls-ca` was given, and a plaintext connector otherwise.
    pub fn connector(&self) -> Result<Connector, TlsError> {
        match self.trust_store() {
            None => Ok(Connector::default()),
            Some(ca) => Connector::with_tls(&ca, self.key_store().as_ref()),
        }
    }

    /// Returns the settings for an HTTP client. Without `--tls-ca`, it trusts the public
    /// certificate authorities.
    pub fn for_https(&self, is_https: bool) -> anyhow::Result<TlsConfig> {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let mut config = TlsConfig::builder();
        if let Some(ca) = self.trust_store() {
            if !is_https {
                bail!("--tls-ca needs a URL that starts with https://");
            }
            let roots = store::certificates(&ca)?;
            let roots = roots
                .iter()
                .map(|der| Certificate::from_der(der).to_owned());
            config = config.root_certs(RootCerts::from(roots));
        }
        if let Some(cert) = self.key_store() {
            let own = store::keys(&cert)?.remove(0);
            let chain = own
                .certified
                .cert
                .iter()
                .map(|der| Certificate::from_der(der).to_owned());
            let key = PrivateKey::from_pem(to_pem(&own.der).as_bytes())?;
            config = config.client_cert(Some(ClientCert::new_with_certs(
                &Vec::from_iter(chain),
                key,
            )));
        }
        Ok(config.unversioned_rustls_crypto_provider(provider).build())
    }

    fn trust_store(&self) -> Option<Store> {
        Some(Store {
            password_path: self.tls_ca_password_file.clone(),
            ..Store::new("--tls-ca", self.tls_ca.as_ref()?)
        })
    }

    fn key_store(&self) -> Option<Store> {
        Some(Store {
            password_path: self.tls_cert_password_file.clone(),
            ..Store::new("--tls-cert", self.tls_cert.as_ref()?)
        })
    }
}

/// Encodes a private key as PEM. ureq does not export the type that its DER constructor needs.
fn to_pem(key: &PrivateKeyDer) -> String {
    let label = match key {
        PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
        PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
        _ => "PRIVATE KEY",
    };
    let content = BASE64_STANDARD.encode(key.secret_der());
    format!("-----BEGIN {label}-----\n{content}\n-----END {label}-----\n")
}
