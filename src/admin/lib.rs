//! HTTP for those who watch over a server: the AdminServer, and metrics for Prometheus.
//!
//! Spec: `spec/6-server.md`, "AdminServer". It runs on the thread of the event loop, and asks it as four-letter words do. What it must never do:
//! keep a server from serving its clients, change anything, or hold a connection for ever.

mod overview;
mod pace;
mod pages;
mod template;

use config::{AdminServer, HttpPlace, MetricsServer, Monitoring};
use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use overview::StatusPage;
use port::{ClientPort, listen};
use std::convert::Infallible;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tls::FreshAcceptor;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

/// Connections at a time: those beyond are closed.
const CONNECTIONS: usize = 32;
/// How long a connection may take, with its one request and the answer.
const LONGEST: Duration = Duration::from_secs(30);
/// How long its request may take to come.
const REQUEST: Duration = Duration::from_secs(10);

/// The first byte of TLS. A request in the clear begins with a letter.
const HANDSHAKE: u8 = 0x16;

type Response = hyper::Response<Full<Bytes>>;

/// Which pages a port has.
enum Site {
    Admin(AdminServer, Rc<StatusPage>),
    Metrics(MetricsServer),
}

/// How a port speaks that speaks TLS.
struct Secure {
    acceptor: Arc<FreshAcceptor>,
    also_clear: bool,
}

/// How the AdminServer speaks.
fn secure(admin: &AdminServer) -> Result<Option<Secure>, String> {
    let Some(tls) = &admin.tls else {
        return Ok(None);
    };
    let acceptor = FreshAcceptor::new(tls)?;
    acceptor.follow();
    let also_clear = admin.also_clear;
    Ok(Some(Secure {
        acceptor,
        also_clear,
    }))
}

/// Serves what the configuration asks for. A port that cannot be had is a warning. Runs on a `LocalSet`.
pub async fn open(port: Arc<ClientPort>, monitoring: Monitoring) {
    let Monitoring { admin, metrics, .. } = monitoring;
    let admin = admin.and_then(|admin| match secure(&admin) {
        Ok(secure) => {
            let page = Rc::new(StatusPage::default());
            page.start(&port);
            let (place, protocol) = (admin.place.clone(), admin.protocol());
            let site = Site::Admin(admin, page);
            Some((place, "the AdminServer", protocol, site, secure))
        }
        Err(problem) => {
            tracing::error!("no HTTP for the AdminServer: {problem}");
            None
        }
    });
    let metrics = metrics.map(|metrics| {
        let place = metrics.place.clone();
        (place, "Prometheus", "HTTP", Site::Metrics(metrics), None)
    });
    for (place, name, protocol, site, secure) in admin.into_iter().chain(metrics) {
        match listen(place.port, place.host.as_deref()).await {
            Ok(listener) => {
                let at = listener.local_addr();
                let at = at.map_or(place.port, |address| address.port());
                tracing::info!("{protocol} for {name} on port {at}");
                tokio::task::spawn_local(accept(
                    Arc::clone(&port),
                    listener,
                    Rc::new((site, secure)),
                ));
            }
            Err(error) => tell_missing(name, &place, &error),
        }
    }
}

fn tell_missing(name: &str, place: &HttpPlace, error: &std::io::Error) {
    let HttpPlace { port, key, .. } = place;
    match place.is_named {
        true => tracing::warn!(
            "no HTTP for {name}: port {port} cannot be had ({error}). Clients are served all the same; choose another {key}"
        ),
        // Another server on this machine has it, mostly, and nobody has asked for it here.
        false => tracing::info!(
            "no HTTP for {name}: its usual port {port} is in use ({error}); {key} chooses another"
        ),
    }
}

async fn accept(port: Arc<ClientPort>, listener: TcpListener, site: Rc<(Site, Option<Secure>)>) {
    let places = Rc::new(Semaphore::new(CONNECTIONS));
    loop {
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::debug!("cannot accept an HTTP connection: {error}");
                sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let (port, site, places) = (Arc::clone(&port), Rc::clone(&site), Rc::clone(&places));
        tokio::task::spawn_local(async move {
            let Ok(_place) = places.try_acquire() else {
                return;
            };
            // What comes to nothing is the client's affair.
            let _ = timeout(LONGEST, converse(&port, stream, &site.0, site.1.as_ref())).await;
        });
    }
}

/// Answers one request, under TLS if that is wanted.
async fn converse(port: &ClientPort, stream: TcpStream, site: &Site, secure: Option<&Secure>) {
    let mut first = [0];
    let served = match secure {
        None => serve(port, stream, site).await,
        Some(secure) => match stream.peek(&mut first).await {
            Ok(1) if first == [HANDSHAKE] => match secure.acceptor.tls().accept(stream).await {
                Ok(stream) => serve(port, stream, site).await,
                Err(error) => {
                    return tracing::debug!("an HTTPS connection comes to nothing: {error}");
                }
            },
            Ok(1) if secure.also_clear => {
                port.on_clear_admin();
                serve(port, stream, site).await
            }
            _ => return,
        },
    };
    if let Err(error) = served {
        tracing::debug!("an HTTP connection comes to nothing: {error}");
    }
}

/// Answers one request.
async fn serve(
    port: &ClientPort,
    stream: impl AsyncRead + AsyncWrite + Unpin,
    site: &Site,
) -> hyper::Result<()> {
    let service = service_fn(async |request: Request<Incoming>| {
        Ok::<_, Infallible>(answer(port, site, request.method(), request.uri().path()).await)
    });
    http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(REQUEST)
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), service)
        .await
}

async fn answer(port: &ClientPort, site: &Site, method: &Method, path: &str) -> Response {
    if !matches!(*method, Method::GET | Method::HEAD) {
        let mut response = text(
            StatusCode::METHOD_NOT_ALLOWED,
            "everything here only reads: use GET\n",
        );
        let allowed = HeaderValue::from_static("GET, HEAD");
        response.headers_mut().insert(ALLOW, allowed);
        return response;
    }
    let page = match site {
        Site::Admin(admin, status) => pages::admin(port, admin, status, path).await,
        Site::Metrics(metrics) => pages::metrics(port, metrics, path).await,
    };
    page.unwrap_or_else(|| text(StatusCode::NOT_FOUND, "there is no such page\n"))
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
