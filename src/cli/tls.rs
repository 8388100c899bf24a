//! The options of those tools that reach servers by TLS as well.

use client::dial::Dialer;
use std::path::PathBuf;

#[derive(clap::Args)]
pub struct TlsOptions {
    /// Speak TLS, as secureClientPort does, with servers that these authorities vouch for: a PEM file.
    #[arg(long, value_name = "FILE")]
    tls_trust: Option<PathBuf>,
    /// Prove who you are by this private key and its certificates: a PEM file.
    #[arg(long, value_name = "FILE", requires = "tls_trust")]
    tls_own: Option<PathBuf>,
}

impl TlsOptions {
    /// What opens the connections.
    ///
    /// # Errors
    /// If a file cannot be used: which, and how to mend that.
    pub fn dialer(&self) -> Result<Dialer, String> {
        match &self.tls_trust {
            None => Ok(Dialer::default()),
            Some(trust) => Dialer::over_tls(trust, self.tls_own.as_deref()),
        }
    }
}
