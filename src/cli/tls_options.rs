//! The TLS options that all client tools share.

use anyhow::bail;
use client::{Connector, TlsError};
use std::path::PathBuf;
use std::sync::Arc;
use tls::{Store, store};
use ureq::tls::{Certificate, ClientCert, PrivateKey, RootCerts, TlsConfig};

#[derive(clap::Args)]
pub struct TlsOptions {
    /// Connect with TLS, and trust the certificate authorities in this PEM
    /// file. Each server's certificate must match its host name.
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<PathBuf>,
    /// Authenticate with the private key and the certificate chain in this PEM file.
    #[arg(long, value_name = "FILE", requires = "tls_ca")]
    tls_cert: Option<PathBuf>,
}

impl TlsOptions {
    /// Returns a TLS connector if `--tls-ca` was given, and a plaintext connector otherwise.
    pub fn connector(&self) -> Result<Connector, TlsError> {
        match &self.tls_ca {
            None => Ok(Connector::default()),
            Some(ca) => Connector::with_tls(ca, self.tls_cert.as_deref()),
        }
    }

    /// Returns the settings for an HTTP client. Without `--tls-ca`, it trusts the public
    /// certificate authorities.
    pub fn for_https(&self, is_https: bool) -> anyhow::Result<TlsConfig> {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let mut config = TlsConfig::builder();
        if let Some(ca) = &self.tls_ca {
            if !is_https {
                bail!("--tls-ca needs a URL that starts with https://");
            }
            let roots = store::certificates(&Store::new("--tls-ca", ca))?;
            let roots = roots
                .iter()
                .map(|der| Certificate::from_der(der).to_owned());
            config = config.root_certs(RootCerts::from(roots));
        }
        if let Some(path) = &self.tls_cert {
            let own = store::keys(&Store::new("--tls-cert", path))?.remove(0);
            let chain = own
                .certified
                .cert
                .iter()
                .map(|der| Certificate::from_der(der).to_owned());
            let key = PrivateKey::from_pem(&std::fs::read(path)?)?;
            config = config.client_cert(Some(ClientCert::new_with_certs(
                &Vec::from_iter(chain),
                key,
            )));
        }
        Ok(config.unversioned_rustls_crypto_provider(provider).build())
    }
}
