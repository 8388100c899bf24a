//! How the tools reach servers at their client ports: in clear, or by TLS.
//!
//! Spec: `spec/6-server.md`, "Tools". What it must never do: speak with a server that no authority vouches for, if authorities are named.

pub mod session;

use members::Endpoint;
use rustls::ClientConfig;
use rustls::crypto::ring;
use rustls::pki_types::ServerName;
use rustls::sign::SingleCertAndKey;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use tls::pem::PemFile;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// A connection of either kind.
pub type Stream = Box<dyn Socket>;

/// What both kinds can do.
pub trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

/// Opens connections: in clear, unless it was told whom to trust.
#[derive(Clone, Default)]
pub struct Dialer(Option<TlsConnector>);

impl Dialer {
    /// One that speaks TLS with servers whose certificates an authority of the file `trust` has signed, and proves itself by the private
    /// key and the certificates of the file `own`.
    ///
    /// # Errors
    /// If a file cannot be used: which, and how to mend that.
    pub fn over_tls(trust: &Path, own: Option<&Path>) -> Result<Self, String> {
        let provider = Arc::new(ring::default_provider());
        let trust = PemFile {
            option: "--tls-trust",
            path: trust,
        };
        let (_, roots) = trust.authorities()?;
        let config = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .map_err(|error| format!("TLS cannot be set up: {error}"))?
            .with_root_certificates(roots);
        let config = match own {
            None => config.with_no_client_auth(),
            Some(path) => {
                let own = PemFile {
                    option: "--tls-own",
                    path,
                };
                let key = own.certified_key(&provider)?;
                config.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key)))
            }
        };
        Ok(Self(Some(TlsConnector::from(Arc::new(config)))))
    }

    /// Whether it speaks TLS.
    pub fn is_secure(&self) -> bool {
        self.0.is_some()
    }

    /// Connects to a server.
    ///
    /// # Errors
    /// If nobody listens there, or it is not who it has to be.
    pub async fn dial(&self, place: &Endpoint) -> io::Result<Stream> {
        let stream = TcpStream::connect((place.host.as_str(), place.port)).await?;
        stream.set_nodelay(true)?;
        let Some(tls) = &self.0 else {
            return Ok(Box::new(stream));
        };
        let name = ServerName::try_from(place.host.clone())
            .map_err(|error| io::Error::new(ErrorKind::InvalidInput, error))?;
        Ok(Box::new(tls.connect(name, stream).await?))
    }
}
