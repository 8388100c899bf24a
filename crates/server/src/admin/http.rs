//! The HTTP servers for monitoring: the AdminServer and the Prometheus endpoint.
//!
//! They change no znode. They run on the event loop's thread and request its status as four-letter
//! commands do. Their connections are limited in number and duration, and a failure to bind their
//! ports does not affect clients.
//!
//! Spec: `spec/server/monitoring.md`.

use super::Admin;
use super::authorization::Requester;
use super::connections::{Connections, Lease};
use super::pages::Pages;
use super::response::{Response, text};
use super::status_page::StatusPage;
use super::{shed, snapshot};
use crate::config::{HttpAddress, Monitoring};
use crate::port::listen;
use http_body_util::{Either, Full};
use hyper::body::{Bytes, Incoming};
use hyper::header::{ALLOW, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use keepright_security::tls;
use keepright_security::tls::{ReloadingAcceptor, TlsError};
use std::convert::Infallible;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

/// The timeout for reading the request headers.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// One HTTP server.
struct Site {
    admin: Arc<Admin>,
    pages: Pages,
    /// The TLS acceptor, if TLS is configured.
    tls: Option<Arc<ReloadingAcceptor>>,
}

/// The TLS acceptors of the HTTP servers that use TLS.
#[derive(Clone)]
pub struct Acceptors {
    admin: Option<Arc<ReloadingAcceptor>>,
    metrics: Option<Arc<ReloadingAcceptor>>,
}

impl Acceptors {
    /// Loads the key stores.
    ///
    /// # Errors
    /// Fails if a file cannot be used.
    pub fn load(monitoring: &Monitoring) -> Result<Self, TlsError> {
        let admin = monitoring.admin.as_ref().and_then(|it| it.tls.as_ref());
        let metrics = monitoring.metrics.iter().find_map(|it| it.tls.as_ref());
        Ok(Self {
            admin: admin.map(ReloadingAcceptor::new).transpose()?,
            metrics: metrics.map(ReloadingAcceptor::new).transpose()?,
        })
    }

    /// Iterates over the acceptors.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<ReloadingAcceptor>> {
        self.admin.iter().chain(&self.metrics)
    }
}

/// Starts the configured HTTP servers. A server that cannot bind its port is logged and skipped.
/// Must be called within a `LocalSet`.
pub async fn open(admin: Arc<Admin>, acceptors: Acceptors) {
    let monitoring = admin.config().monitoring.clone();
    acceptors.iter().for_each(ReloadingAcceptor::watch_files);
    if let Some(server) = monitoring.admin {
        let tls = acceptors.admin;
        let address = server.address.clone();
        let protocol = server.protocol();
        let pages = Pages::Admin(Box::new(server), StatusPage::start(&admin));
        let admin = Arc::clone(&admin);
        let site = Site { admin, pages, tls };
        site.start("AdminServer", protocol, &address).await;
    }
    for metrics in monitoring.metrics {
        let address = metrics.address.clone();
        let protocol = metrics.protocol();
        let tls = acceptors.metrics.clone().filter(|_| metrics.tls.is_some());
        let pages = Pages::Metrics(Box::new(metrics));
        let admin = Arc::clone(&admin);
        let site = Site { admin, pages, tls };
        site.start("Prometheus", protocol, &address).await;
    }
}

impl Site {
    /// Binds `address` and accepts connections in the background. `server` and `protocol` describe
    /// the site in the log.
    async fn start(self, server: &str, protocol: &str, address: &HttpAddress) {
        let HttpAddress { port, key, .. } = address;
        match listen(*port, address.host.as_deref()).await {
            Ok(listener) => {
                let port = listener.local_addr().map_or(*port, |bound| bound.port());
                tracing::info!(%server, ?protocol, port, "started HTTP server");
                tokio::task::spawn_local(Rc::new(self).accept(listener));
            }
            Err(error) if address.is_explicit => {
                tracing::warn!(%server, port, %error, %key, "cannot start HTTP server; configure another port");
            }
            // The operator did not ask for this port, and another server on this machine probably
            // has it.
            Err(error) => {
                tracing::info!(%server, port, %error, %key, "cannot start HTTP server: the default port is in use");
            }
        }
    }

    async fn accept(self: Rc<Self>, listener: TcpListener) {
        let mut connections = Connections::default();
        loop {
            let stream = match listener.accept().await {
                Ok((stream, _)) => stream,
                Err(error) => {
                    tracing::debug!(%error, "cannot accept an HTTP connection");
                    sleep(Duration::from_millis(100)).await;
                    continue;
                }
            };
            let site = Rc::clone(&self);
            let serve = |lease| async move { site.serve_connection(stream, &lease).await };
            connections.add(serve).await;
        }
    }

    /// Serves one connection, with TLS if it is configured.
    async fn serve_connection(&self, stream: TcpStream, lease: &Lease) {
        let Ok(address) = stream.peer_addr().map(|peer| peer.ip().to_canonical()) else {
            return;
        };
        let requester = |uses_tls| Requester { address, uses_tls };
        let Some(acceptor) = &self.tls else {
            return self.serve(stream, requester(false), lease).await;
        };
        let mut first = [0];
        match stream.peek(&mut first).await {
            Ok(1) if first == [tls::HANDSHAKE] => match acceptor.tls().accept(stream).await {
                Ok(stream) => self.serve(stream, requester(true), lease).await,
                Err(error) => tracing::debug!(%error, "HTTPS handshake failed"),
            },
            Ok(1) if matches!(&self.pages, Pages::Admin(site, _) if site.allow_plaintext) => {
                self.admin.clients.stats.lock().connects.plaintext_admin += 1;
                self.serve(stream, requester(false), lease).await;
            }
            Ok(1) if matches!(&self.pages, Pages::Metrics(metrics) if metrics.allow_plaintext) => {
                self.serve(stream, requester(false), lease).await;
            }
            _ => {}
        }
    }

    /// Serves a single HTTP request on an established stream.
    async fn serve(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        requester: Requester,
        lease: &Lease,
    ) {
        let service = service_fn(async |request| {
            Ok::<_, Infallible>(self.route(request, requester, lease).await)
        });
        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(HEADER_TIMEOUT)
            .keep_alive(false)
            .serve_connection(TokioIo::new(stream), service);
        if let Err(error) = connection.await {
            tracing::debug!(%error, "HTTP connection failed");
        }
    }

    async fn route(
        &self,
        request: Request<Incoming>,
        requester: Requester,
        lease: &Lease,
    ) -> hyper::Response<Either<Full<Bytes>, snapshot::Download>> {
        if let Pages::Admin(site, _) = &self.pages
            && shed::is_requested(&request, &site.commands)
        {
            return shed::post(&self.admin, request, requester)
                .await
                .map(Either::Left);
        }
        lease.on_request();
        if let Pages::Admin(site, _) = &self.pages
            && snapshot::is_requested(&request, &site.commands)
        {
            return match snapshot::get(&self.admin, &request, requester, lease).await {
                Ok(response) => response.map(Either::Right),
                Err((status, reason)) => text(status, reason + "\n").map(Either::Left),
            };
        }
        self.respond(request, requester).await.map(Either::Left)
    }

    async fn respond(&self, request: Request<Incoming>, requester: Requester) -> Response {
        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            let problem = "this page is read-only: use GET\n";
            let mut response = text(StatusCode::METHOD_NOT_ALLOWED, problem);
            let allowed = HeaderValue::from_static("GET, HEAD");
            response.headers_mut().insert(ALLOW, allowed);
            return response;
        }
        let page = self.pages.get(&self.admin, &request, requester).await;
        page.unwrap_or_else(|| text(StatusCode::SERVICE_UNAVAILABLE, "stopping\n"))
    }
}
