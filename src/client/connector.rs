//! Opens plaintext or TLS connections to the client port of a server.

use members::Endpoint;
use rustls::ClientConfig;
use rustls::crypto::ring;
use rustls::pki_types::ServerName;
use rustls::sign::SingleCertAndKey;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use tls::{Store, TlsError, store};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// A plaintext or TLS connection.
pub(crate) type Stream = Box<dyn Socket>;

/// The operations that plaintext and TLS connections have in common.
pub(crate) trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

/// Opens connections to servers. The default connector uses plaintext.
#[derive(Clone, Default)]
pub struct Connector(Option<TlsConnector>);

impl Connector {
    /// Creates a connector that uses TLS.
    ///
    /// The connector accepts only servers whose certificate is signed by an authority in the PEM
    /// file `ca`. If `cert` is given, it authenticates with the private key and the certificate
    /// chain in that PEM file.
    ///
    /// # Errors
    ///
    /// Returns an error if a file is unreadable or invalid.
    pub fn with_tls(ca: &Path, cert: Option<&Path>) -> Result<Self, TlsError> {
        let provider = Arc::new(ring::default_provider());
        let (_, roots) = store::authorities(&Store::new("--tls-ca", ca))?;
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots);
        let config = match cert {
            None => config.with_no_client_auth(),
            Some(path) => {
                let key = store::keys(&Store::new("--tls-cert", path))?.remove(0);
                config.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key.certified)))
            }
        };
        Ok(Self(Some(TlsConnector::from(Arc::new(config)))))
    }

    /// Returns whether this connector uses TLS.
    pub(crate) fn uses_tls(&self) -> bool {
        self.0.is_some()
    }

    /// Connects to a server. With TLS, the server's certificate must match the host name.
    pub(crate) async fn connect(&self, server: &Endpoint) -> io::Result<Stream> {
        let stream = TcpStream::connect((server.host.as_str(), server.port)).await?;
        stream.set_nodelay(true)?;
        let Some(tls) = &self.0 else {
            return Ok(Box::new(stream));
        };
        let name = ServerName::try_from(server.host.clone())
            .map_err(|error| io::Error::new(ErrorKind::InvalidInput, error))?;
        Ok(Box::new(tls.connect(name, stream).await?))
    }
}
