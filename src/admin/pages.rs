//! Routes requests to the pages of the AdminServer and of the Prometheus endpoint.
//!
//! Spec: `spec/6-server.md`.

use super::status_page::{self, StatusPage};
use super::{Response, page, text};
use config::{AdminServer, MetricsServer};
use hyper::StatusCode;
use port::ClientPort;
use std::rc::Rc;

/// The content type of Prometheus's text format.
const EXPOSITION: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The set of pages that a port serves.
pub(super) enum Pages {
    Admin(AdminServer, Rc<StatusPage>),
    Metrics(MetricsServer),
}

impl Pages {
    /// Returns the response for `path`, or `None` if the server is shutting down.
    pub(super) async fn get(&self, port: &ClientPort, path: &str) -> Option<Response> {
        Some(match (self, path) {
            (Self::Metrics(site), "/metrics") => page(
                StatusCode::OK,
                EXPOSITION,
                port.metrics(site.process).await?,
            ),
            (Self::Metrics(_), _) => not_found(),
            (Self::Admin(_, status), "/") => status_page::html(&status.values(port).await?),
            (Self::Admin(_, status), "/status.json") => {
                json(format!("{:#}", status.values(port).await?))
            }
            // The liveness probe passes if the event loop responds at all.
            (Self::Admin(..), "/live") => port
                .readiness()
                .await
                .map(|_| text(StatusCode::OK, "alive\n"))?,
            (Self::Admin(..), "/ready") => match port.readiness().await {
                Some((true, _)) => text(StatusCode::OK, "ready\n"),
                _ => text(
                    StatusCode::SERVICE_UNAVAILABLE,
                    "this server does not serve clients\n",
                ),
            },
            (Self::Admin(admin, _), _) => match path.strip_prefix(&admin.commands) {
                Some("" | "/") => list_of_commands(&admin.commands),
                Some(name) if name.starts_with('/') => json(port.command(&name[1..]).await),
                _ => not_found(),
            },
        })
    }
}

fn list_of_commands(prefix: &str) -> Response {
    let link = |name| format!("<a href=\"{prefix}/{name}\">{name}</a><br/>\n");
    let list: String = ClientPort::commands().map(link).collect();
    page(StatusCode::OK, "text/html; charset=utf-8", list)
}

fn json(body: String) -> Response {
    page(StatusCode::OK, "application/json", body)
}

fn not_found() -> Response {
    text(StatusCode::NOT_FOUND, "page not found\n")
}
