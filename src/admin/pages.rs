//! Routes requests to the pages of the AdminServer and of the Prometheus endpoint.
//!
//! Spec: `spec/6-server.md`.

use super::status_page::{self, StatusPage};
use super::{Response, page, text};
use config::{AdminServer, MetricsServer};
use hyper::StatusCode;
use port::ClientPort;
use std::fmt::Write;

/// The content type of Prometheus's text format.
const EXPOSITION: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Returns the AdminServer's page at `path`, if there is one.
pub(super) async fn admin(
    port: &ClientPort,
    admin: &AdminServer,
    status: &StatusPage,
    path: &str,
) -> Option<Response> {
    let stopping = || text(StatusCode::SERVICE_UNAVAILABLE, "stopping\n");
    match path {
        "/" => {
            let html = status.html(port).await;
            return Some(html.map_or_else(stopping, status_page::response));
        }
        "/status.json" => {
            let json = status.json(port).await;
            let body = json.map(|json| page(StatusCode::OK, "application/json", json));
            return Some(body.unwrap_or_else(stopping));
        }
        // The liveness probe passes if the event loop responds at all.
        "/live" => {
            return Some(match port.is_ready().await {
                Some(_) => text(StatusCode::OK, "alive\n"),
                None => stopping(),
            });
        }
        "/ready" => {
            return Some(match port.is_ready().await {
                Some(true) => text(StatusCode::OK, "ready\n"),
                Some(false) | None => text(
                    StatusCode::SERVICE_UNAVAILABLE,
                    "this server does not serve clients\n",
                ),
            });
        }
        _ => {}
    }
    let name = path.strip_prefix(&admin.commands)?;
    if name.is_empty() || name == "/" {
        let list = list_of_commands(&admin.commands);
        return Some(page(StatusCode::OK, "text/html; charset=utf-8", list));
    }
    let body = port.command(name.strip_prefix('/')?).await;
    Some(page(StatusCode::OK, "application/json", body))
}

fn list_of_commands(prefix: &str) -> String {
    let mut list = String::new();
    for name in ClientPort::commands() {
        // Writing to a string cannot fail.
        let _ = writeln!(list, "<a href=\"{prefix}/{name}\">{name}</a><br/>");
    }
    list
}

/// Returns the Prometheus metrics if `path` is `/metrics`.
pub(super) async fn metrics(
    port: &ClientPort,
    site: &MetricsServer,
    path: &str,
) -> Option<Response> {
    if path != "/metrics" {
        return None;
    }
    Some(match port.metrics(site.process).await {
        Some(metrics) => page(StatusCode::OK, EXPOSITION, metrics),
        None => text(StatusCode::SERVICE_UNAVAILABLE, "stopping\n"),
    })
}
