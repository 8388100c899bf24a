//! Opens plaintext or TLS connections to the client port of a server, and logs in with Kerberos.

use crate::sasl;
use crate::wire::Credentials;
use keepright_data::members::Endpoint;
use keepright_security::kerberos::{Initiator, Login};
use keepright_security::tls::{Store, TlsError, store};
use keepright_types::Zxid;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use rustls::sign::SingleCertAndKey;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// A plaintext or TLS connection.
pub(crate) type Stream = Box<dyn Socket>;

/// The operations that plaintext and TLS connections have in common.
pub(crate) trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

/// Opens connections to servers. The default connector uses plaintext, and does not log in.
#[derive(Clone, Default)]
pub struct Connector {
    tls: Option<TlsConnector>,
    kerberos: Option<Arc<Initiator>>,
}

impl Connector {
    /// Creates a connector that uses TLS.
    ///
    /// The connector accepts only servers whose certificate is signed by an authority in the trust
    /// store `ca`. If `cert` is given, it authenticates with the private key and the certificate
    /// chain in that key store.
    ///
    /// # Errors
    ///
    /// Returns an error if a file is unreadable or invalid, or if its password is wrong.
    pub fn with_tls(ca: &Store, cert: Option<&Store>) -> Result<Self, TlsError> {
        let provider = Arc::new(keepright_security::tls::provider());
        let (_, roots) = store::authorities(ca)?;
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots);
        let config = match cert {
            None => config.with_no_client_auth(),
            Some(cert) => {
                let key = store::keys(cert)?.remove(0);
                config.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key.certified)))
            }
        };
        Ok(Self {
            tls: Some(TlsConnector::from(Arc::new(config))),
            kerberos: None,
        })
    }

    /// Makes each session log in with Kerberos, if there is an initiator.
    pub fn with_kerberos(self, initiator: Option<Initiator>) -> Self {
        let kerberos = initiator.map(Arc::new);
        Self { kerberos, ..self }
    }

    /// Connects to a server, opens or resumes a session, and logs in. Returns the connection and
    /// the session timeout. See [`Credentials::on_connect_response`] for an expired session.
    pub(crate) async fn open_session(
        &self,
        server: &Endpoint,
        credentials: &mut Credentials,
        last_zxid_seen: Zxid,
    ) -> io::Result<(Stream, Duration)> {
        // Get the ticket first, so that a failure leaves no session behind.
        let login = self.start_login(&server.host).await?;
        let mut stream = self.connect(server).await?;
        let timeout = credentials.handshake(&mut stream, last_zxid_seen).await?;
        if let Some((login, token)) = login {
            sasl::log_in(&mut stream, login, token).await?;
        }
        Ok((stream, timeout))
    }

    /// Returns a Kerberos login for the server on `host` and its first token, if there is an initiator.
    pub(crate) async fn start_login(&self, host: &str) -> io::Result<Option<(Login, Vec<u8>)>> {
        match &self.kerberos {
            Some(initiator) => sasl::start(initiator, host).await.map(Some),
            None => Ok(None),
        }
    }

    /// Returns whether this connector uses TLS.
    pub fn uses_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Connects to a server. With TLS, the server's certificate must match the host name.
    pub(crate) async fn connect(&self, server: &Endpoint) -> io::Result<Stream> {
        let stream = TcpStream::connect((server.host.as_str(), server.port)).await?;
        stream.set_nodelay(true)?;
        let Some(tls) = &self.tls else {
            return Ok(Box::new(stream));
        };
        let name = ServerName::try_from(server.host.clone())
            .map_err(|error| io::Error::new(ErrorKind::InvalidInput, error))?;
        Ok(Box::new(tls.connect(name, stream).await?))
    }
}
