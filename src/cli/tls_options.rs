//! The TLS options that all client tools share.

use client::{Connector, TlsError};
use std::path::PathBuf;

#[derive(clap::Args)]
pub struct TlsOptions {
    /// Connect to a secureClientPort with TLS, and trust the certificate authorities in this PEM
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
}
