//! Routes requests to the pages of the AdminServer and of the Prometheus endpoint.
//!
//! Spec: `spec/server/monitoring.md`.

use super::authorization::{Requester, is_own_host};
use super::browser;
use super::response::{Response, page, text};
use super::status_page::{self, StatusPage};
use crate::admin::Admin;
use crate::config::{AdminServer, MetricsServer};
use hyper::body::Incoming;
use hyper::{Request, StatusCode};
use std::rc::Rc;

/// The content type of Prometheus's text format.
const EXPOSITION: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The response of the readiness probe when it fails.
const NOT_READY: &str = "this server does not serve clients, or its disk is stalled\n";

/// The names of each ZooKeeper command that keepright lacks (D54). Responses use the first name.
const UNSUPPORTED_COMMANDS: [[&str; 2]; 8] = [
    ["connection_stat_reset", "crst"],
    ["initial_configuration", "icfg"],
    ["observer_connection_stat_reset", "orst"],
    ["restore", "rest"],
    ["set_trace_mask", "stmk"],
    ["snapshot", "snap"],
    ["stat_reset", "srst"],
    ["system_properties", "sysp"],
];

/// The pages and commands that show paths or sessions.
const REVEALING: [&str; 11] = [
    "connections",
    "cons",
    "dump",
    "sessions.json",
    "stat",
    "stats",
    "watches",
    "watches_by_path",
    "wchc",
    "wchp",
    "znodes.json",
];
const FOREIGN_HOST: &str = "The Host header does not name this server. Use its address, or add the \
    name to admin.allowedHosts.";

/// The set of pages that a port serves.
pub(super) enum Pages {
    Admin(Box<AdminServer>, Rc<StatusPage>),
    Metrics(Box<MetricsServer>),
}

impl Pages {
    /// Returns the response to a request, or `None` if the server is shutting down.
    pub(super) async fn get(
        &self,
        admin: &Admin,
        request: &Request<Incoming>,
        requester: Requester,
    ) -> Option<Response> {
        let path = request.uri().path();
        let (site, status) = match self {
            Self::Admin(site, status) => (site, status),
            Self::Metrics(site) if path == "/metrics" => {
                let metrics = admin.metrics(site.process).await?;
                return Some(page(StatusCode::OK, EXPOSITION, metrics));
            }
            Self::Metrics(_) => return Some(not_found()),
        };
        let name = path.rsplit('/').next().unwrap_or_default();
        // With TLS, a browser rejects the certificate under a foreign name.
        if REVEALING.contains(&name)
            && !requester.uses_tls
            && !is_own_host(admin.config(), request.headers())
        {
            let body = serde_json::json!({ "error": FOREIGN_HOST }).to_string();
            return Some(page(StatusCode::FORBIDDEN, "application/json", body));
        }
        Some(match path {
            "/" => status_page::html(&status.values(admin).await?),
            "/status.json" => json(format!("{:#}", status.values(admin).await?)),
            "/znodes" => browser::html(),
            "/znodes.json" | "/sessions.json" => {
                browser::json(admin, request, requester.address).await?
            }
            // The liveness probe passes if the event loop responds at all.
            "/live" => {
                admin.readiness().await?;
                text(StatusCode::OK, "alive\n")
            }
            "/ready" => match admin.readiness().await {
                Some((true, _)) => text(StatusCode::OK, "ready\n"),
                _ => text(StatusCode::SERVICE_UNAVAILABLE, NOT_READY),
            },
            _ => match path.strip_prefix(&site.commands) {
                Some("" | "/") => list_of_commands(&site.commands),
                Some(name) if name.starts_with('/') => command(admin, &name[1..]).await,
                _ => not_found(),
            },
        })
    }
}

/// Runs a command. As in ZooKeeper, an unknown name or a missing quorum has status 200, and a
/// disabled command has 503. With 200, a backup job would store the error as its snapshot.
async fn command(admin: &Admin, name: &str) -> Response {
    let Some([name, _]) = UNSUPPORTED_COMMANDS.iter().find(|it| it.contains(&name)) else {
        return json(admin.command(name).await);
    };
    let advice = match *name {
        "snapshot" => " without streaming=true",
        "restore" => "; use `keepright restore`",
        _ => "",
    };
    let error = format!("keepright does not support this command{advice}");
    let body = serde_json::json!({"command": name, "error": error});
    page(
        StatusCode::SERVICE_UNAVAILABLE,
        "application/json",
        format!("{body:#}"),
    )
}

fn list_of_commands(prefix: &str) -> Response {
    let link = |name| format!("<a href=\"{prefix}/{name}\">{name}</a><br/>\n");
    let list: String = Admin::commands().map(link).collect();
    page(StatusCode::OK, "text/html; charset=utf-8", list)
}

fn json(body: String) -> Response {
    page(StatusCode::OK, "application/json", body)
}

fn not_found() -> Response {
    text(StatusCode::NOT_FOUND, "page not found\n")
}
