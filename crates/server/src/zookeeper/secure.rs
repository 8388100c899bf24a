//! Opens the connections to ZooKeeper servers, with TLS if `sslQuorum` is set.
//!
//! Spec: `spec/server/migration.md`.

use crate::config::{Certificates, Config, Credentials};
use keepright_security::tls;
use keepright_security::tls::{PeerVerifier, TlsError};
use keepright_wire::members::{Endpoint, PeerAddress};
use rustls::crypto::ring::default_provider;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::sign::SingleCertAndKey;
use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// The time limit for each of the two steps of [`try_handshake`].
const TRIAL_TIMEOUT: Duration = Duration::from_secs(10);

/// A plaintext or TLS connection.
pub(super) type Stream = Box<dyn Duplex>;

pub(crate) trait Duplex: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Duplex for T {}

/// The TLS settings for both roles, or `None` for plaintext.
pub(super) struct Security(Rc<RefCell<Option<Tls>>>);

#[derive(Clone)]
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

/// Opens a TLS connection to the election port of `peer`, and closes it without a message. Does
/// nothing unless `sslQuorum` is set.
///
/// # Errors
/// Fails if the handshake fails. The kind is `NotConnected` if the port cannot be reached.
pub async fn try_handshake(config: &Config, peer: &PeerAddress) -> io::Result<()> {
    let Some(Credentials::Certificates(files)) = &config.peers.credentials else {
        return Ok(());
    };
    let tls = Tls::load(files).map_err(io::Error::other)?;
    let host = peer.peer().host.as_str();
    let connecting = TcpStream::connect((host, peer.addresses[0].election_port));
    let socket = async { timeout(TRIAL_TIMEOUT, connecting).await? }.await;
    let socket = socket.map_err(|error| io::Error::new(io::ErrorKind::NotConnected, error))?;
    timeout(TRIAL_TIMEOUT, tls.connect(host, socket))
        .await?
        .map(drop)
}

impl Security {
    /// Loads the certificates, and reloads them whenever their files change.
    pub(super) fn reloading(credentials: Option<&Credentials>) -> Result<Self, TlsError> {
        let Some(credentials @ Credentials::Certificates(files)) = credentials else {
            return Ok(Self(Rc::default()));
        };
        let current = Rc::new(RefCell::new(Some(Tls::load(files)?)));
        let shared = Rc::clone(&current);
        let files = files.clone();
        let apply = move |new| {
            shared.replace(Some(new));
            tracing::info!("reloaded certificates for ZooKeeper servers");
        };
        tls::reload_on_change(credentials.files(), move || Tls::load(&files), apply);
        Ok(Self(current))
    }

    fn current(&self) -> Option<Tls> {
        self.0.borrow().clone()
    }

    /// Starts a connection on a socket that has dialed `to`.
    pub(super) async fn connect(&self, to: &Endpoint, socket: TcpStream) -> io::Result<Stream> {
        socket.set_nodelay(true)?;
        match self.current() {
            Some(tls) => tls.connect(&to.host, socket).await,
            None => Ok(Box::new(socket)),
        }
    }

    pub(super) async fn accept(&self, socket: TcpStream) -> io::Result<(Stream, Caller)> {
        socket.set_nodelay(true)?;
        let Some(tls) = self.current() else {
            return Ok((Box::new(socket), Caller(None)));
        };
        let stream = tls.acceptor.accept(socket).await?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let caller = Caller(tls.verify_hostnames[0].then(|| chain.to_vec()));
        Ok((Box::new(stream), caller))
    }
}

impl Tls {
    async fn connect(&self, host: &str, socket: TcpStream) -> io::Result<Stream> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let stream = self.connector.connect(name, socket).await?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        Caller(self.verify_hostnames[1].then(|| chain.to_vec())).verify(host)?;
        Ok(Box::new(stream))
    }

    /// Unlike QUIC, these connections allow TLS 1.2, which is the default of ZooKeeper 3.8.
    fn load(files: &Certificates) -> Result<Self, TlsError> {
        let own = tls::store::keys(&files.key_store)?.remove(0).certified;
        let verifier = Arc::new(PeerVerifier::of_certificates(&files.trust)?);
        // As for QUIC, a reload must not replace a working certificate by one that peers reject.
        let checked = verifier.check_own(&own, None);
        checked.map_err(|problem| problem.in_store(&files.key_store))?;
        let own = Arc::new(SingleCertAndKey::from(own));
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
