//! Opens the connections to ZooKeeper servers, with TLS if `sslQuorum` is set.
//!
//! Spec: `spec/server/migration.md`.

use config::{Certificates, Credentials};
use members::Endpoint;
use rustls::crypto::ring::default_provider;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::sign::SingleCertAndKey;
use std::io;
use std::sync::Arc;
use tls::{PeerVerifier, TlsError};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// A plaintext or TLS connection.
pub(super) type Stream = Box<dyn Duplex>;

pub(super) trait Duplex: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Duplex for T {}

/// The TLS settings for both roles, or `None` for plaintext.
pub(super) struct Security(Option<Tls>);

struct Tls {
    connector: TlsConnector,
    acceptor: TlsAcceptor,
    /// Whether the host name is verified for a peer that dials, and for a peer that is dialed.
    verify_hostnames: [bool; 2],
}

/// The certificates of a peer that has dialed this server, if they must match its host.
pub(super) struct Caller(Option<Vec<CertificateDer<'static>>>);

impl Caller {
    /// Checks that the caller may act as the member on `host`.
    pub(super) fn verify(&self, host: &str) -> io::Result<()> {
        let verify = |chain: &Vec<_>| tls::verify_host(chain, host).map_err(io::Error::other);
        self.0.as_ref().map_or(Ok(()), verify)
    }
}

impl Security {
    pub(super) fn load(credentials: Option<&Credentials>) -> Result<Self, TlsError> {
        match credentials {
            Some(Credentials::Certificates(files)) => Ok(Self(Some(Tls::load(files)?))),
            Some(Credentials::Secret(_)) | None => Ok(Self(None)),
        }
    }

    pub(super) async fn connect(&self, to: &Endpoint) -> io::Result<Stream> {
        let socket = TcpStream::connect((to.host.as_str(), to.port)).await?;
        socket.set_nodelay(true)?;
        let Some(tls) = &self.0 else {
            return Ok(Box::new(socket));
        };
        let name = ServerName::try_from(to.host.clone()).map_err(io::Error::other)?;
        let stream = tls.connector.connect(name, socket).await?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        Caller(tls.verify_hostnames[1].then(|| chain.to_vec())).verify(&to.host)?;
        Ok(Box::new(stream))
    }

    pub(super) async fn accept(&self, socket: TcpStream) -> io::Result<(Stream, Caller)> {
        socket.set_nodelay(true)?;
        let Some(tls) = &self.0 else {
            return Ok((Box::new(socket), Caller(None)));
        };
        let stream = tls.acceptor.accept(socket).await?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let caller = Caller(tls.verify_hostnames[0].then(|| chain.to_vec()));
        Ok((Box::new(stream), caller))
    }
}

impl Tls {
    /// Unlike QUIC, these connections allow TLS 1.2, which is the default of ZooKeeper 3.8.
    fn load(files: &Certificates) -> Result<Self, TlsError> {
        let own = tls::store::keys(&files.key_store)?.remove(0).certified;
        let own = Arc::new(SingleCertAndKey::from(own));
        let verifier = Arc::new(PeerVerifier::of_certificates(&files.trust)?);
        let client = rustls::ClientConfig::builder_with_provider(default_provider().into())
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::clone(&verifier) as _)
            .with_client_cert_resolver(Arc::clone(&own) as _);
        let server = rustls::ServerConfig::builder_with_provider(default_provider().into())
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(own);
        Ok(Self {
            connector: Arc::new(client).into(),
            acceptor: Arc::new(server).into(),
            verify_hostnames: files.verify_hostnames,
        })
    }
}
