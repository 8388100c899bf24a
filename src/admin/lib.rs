//! The HTTP servers for monitoring: the AdminServer and the Prometheus endpoint.
//!
//! Both are read-only. They run on the event loop's thread and request its status as four-letter
//! commands do. Their connections are limited in number and duration, and a failure to start them
//! does not affect clients.
//!
//! Spec: `spec/6-server.md`.

mod pages;
mod rates;
mod status_page;
mod template;

use config::{AdminServer, HttpAddress, MetricsServer, Monitoring};
use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use port::{ClientPort, listen};
use status_page::StatusPage;
use std::convert::Infallible;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tls::ReloadingAcceptor;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

/// The maximum number of concurrent connections per port. Further connections are closed.
const MAX_CONNECTIONS: usize = 32;
/// The maximum lifetime of a connection, which serves a single request.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for reading the request headers.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// The first byte of a TLS handshake. A plaintext request starts with a letter.
const HANDSHAKE: u8 = 0x16;

type Response = hyper::Response<Full<Bytes>>;

/// The set of pages that a port serves.
enum Site {
    Admin(AdminServer, Rc<StatusPage>),
    Metrics(MetricsServer),
}

/// The TLS settings of a port.
struct Secure {
    acceptor: Arc<ReloadingAcceptor>,
    allow_plaintext: bool,
}

/// Loads the AdminServer's TLS settings, if TLS is configured.
fn secure(admin: &AdminServer) -> Result<Option<Secure>, tls::TlsError> {
    let Some(tls) = &admin.tls else {
        return Ok(None);
    };
    let acceptor = ReloadingAcceptor::new(tls)?;
    acceptor.watch_files();
    let allow_plaintext = admin.allow_plaintext;
    Ok(Some(Secure {
        acceptor,
        allow_plaintext,
    }))
}

/// Starts the configured HTTP servers. A server that cannot start is logged and skipped. Must be
/// called within a `LocalSet`.
pub async fn open(port: Arc<ClientPort>, monitoring: Monitoring) {
    let Monitoring { admin, metrics, .. } = monitoring;
    let admin = admin.and_then(|admin| match secure(&admin) {
        Ok(secure) => {
            let page = Rc::new(StatusPage::default());
            page.start(&port);
            let (endpoint, protocol) = (admin.address.clone(), admin.protocol());
            let site = Site::Admin(admin, page);
            Some((endpoint, "AdminServer", protocol, site, secure))
        }
        Err(error) => {
            tracing::error!(server = %"AdminServer", %error, "cannot start HTTP server");
            None
        }
    });
    let metrics = metrics.map(|metrics| {
        let endpoint = metrics.address.clone();
        (endpoint, "Prometheus", "HTTP", Site::Metrics(metrics), None)
    });
    for (endpoint, name, protocol, site, secure) in admin.into_iter().chain(metrics) {
        match listen(endpoint.port, endpoint.host.as_deref()).await {
            Ok(listener) => {
                let at = listener.local_addr();
                let at = at.map_or(endpoint.port, |address| address.port());
                tracing::info!(server = %name, ?protocol, port = at, "started HTTP server");
                tokio::task::spawn_local(accept(
                    Arc::clone(&port),
                    listener,
                    Rc::new((site, secure)),
                ));
            }
            Err(error) => log_bind_error(name, &endpoint, &error),
        }
    }
}

fn log_bind_error(name: &str, endpoint: &HttpAddress, error: &std::io::Error) {
    let HttpAddress { port, key, .. } = endpoint;
    if endpoint.is_explicit {
        tracing::warn!(server = %name, port, %error, %key, "cannot start HTTP server; configure another port");
    } else {
        // The operator did not ask for this port, and another server on this machine probably has
        // it.
        tracing::info!(server = %name, port, %error, %key, "cannot start HTTP server: the default port is in use");
    }
}

async fn accept(port: Arc<ClientPort>, listener: TcpListener, site: Rc<(Site, Option<Secure>)>) {
    let permits = Rc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::debug!(%error, "cannot accept an HTTP connection");
                sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let (port, site, permits) = (Arc::clone(&port), Rc::clone(&site), Rc::clone(&permits));
        tokio::task::spawn_local(async move {
            let Ok(_permit) = permits.try_acquire() else {
                return;
            };
            // A timeout affects only this client, so it is not logged.
            let _ = timeout(
                CONNECTION_TIMEOUT,
                serve_connection(&port, stream, &site.0, site.1.as_ref()),
            )
            .await;
        });
    }
}

/// Serves one connection, with TLS if it is configured.
async fn serve_connection(
    port: &ClientPort,
    stream: TcpStream,
    site: &Site,
    secure: Option<&Secure>,
) {
    let mut first = [0];
    let served = match secure {
        None => serve(port, stream, site).await,
        Some(secure) => match stream.peek(&mut first).await {
            Ok(1) if first == [HANDSHAKE] => match secure.acceptor.tls().accept(stream).await {
                Ok(stream) => serve(port, stream, site).await,
                Err(error) => {
                    return tracing::debug!(%error, "HTTPS handshake failed");
                }
            },
            Ok(1) if secure.allow_plaintext => {
                port.on_plaintext_admin();
                serve(port, stream, site).await
            }
            _ => return,
        },
    };
    if let Err(error) = served {
        tracing::debug!(%error, "HTTP connection failed");
    }
}

/// Serves a single HTTP request on an established stream.
async fn serve(
    port: &ClientPort,
    stream: impl AsyncRead + AsyncWrite + Unpin,
    site: &Site,
) -> hyper::Result<()> {
    let service = service_fn(async |request: Request<Incoming>| {
        Ok::<_, Infallible>(respond(port, site, request.method(), request.uri().path()).await)
    });
    http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), service)
        .await
}

async fn respond(port: &ClientPort, site: &Site, method: &Method, path: &str) -> Response {
    if !matches!(*method, Method::GET | Method::HEAD) {
        let mut response = text(
            StatusCode::METHOD_NOT_ALLOWED,
            "this server is read-only: use GET\n",
        );
        let allowed = HeaderValue::from_static("GET, HEAD");
        response.headers_mut().insert(ALLOW, allowed);
        return response;
    }
    let page = match site {
        Site::Admin(admin, status) => pages::admin(port, admin, status, path).await,
        Site::Metrics(metrics) => pages::metrics(port, metrics, path).await,
    };
    page.unwrap_or_else(|| text(StatusCode::NOT_FOUND, "page not found\n"))
}

fn text(status: StatusCode, text: impl Into<Bytes>) -> Response {
    page(status, "text/plain; charset=utf-8", text)
}

fn page(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> Response {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}
