//! The znode browser: a read-only web page that shows znodes, sessions and watches.
//!
//! `access` decides whether a request is served and which identities it has. `contents` then reads
//! an immutable copy of the tree with the ACL checks that the service applies to clients. The
//! browser opens no session and sets no watch.
//!
//! Spec: `spec/server/monitoring.md`.

mod access;
mod contents;

use super::response::{Response, page};
use crate::admin::Admin;
use contents::Contents;
use hyper::body::Incoming;
use hyper::{Request, StatusCode};
use keepright_service::stats::Mode;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use std::net::IpAddr;
use tokio::task::spawn_blocking;

/// The HTTP status of a request that is not served, and an explanation for the user.
#[derive(Debug)]
struct Rejection(StatusCode, String);

impl Rejection {
    fn new(status: StatusCode, reason: impl Into<String>) -> Self {
        Self(status, reason.into())
    }
}

/// Returns the page, which contains no data. Its script requests the data.
pub(super) fn html() -> Response {
    super::html::response(include_str!("page.html"))
}

/// Responds to a request for `/znodes.json` or `/sessions.json`. Returns `None` during shutdown.
pub(super) async fn json(
    admin: &Admin,
    request: &Request<Incoming>,
    peer: IpAddr,
) -> Option<Response> {
    let auth = match access::identities(admin.config(), request.headers(), peer) {
        Ok(auth) => auth,
        Err(rejection) => return Some(respond(Err(rejection))),
    };
    let status = admin.status().await?;
    // A server in this mode rejects clients too, because its tree may be stale or corrupt.
    if status.stats.mode == Mode::Looking {
        let reason = "This server does not serve clients at the moment. See its status page.";
        let rejection = Rejection::new(StatusCode::SERVICE_UNAVAILABLE, reason);
        return Some(respond(Err(rejection)));
    }
    let contents = Contents {
        status,
        connections: admin.session_connections(),
        auth,
    };
    let uri = request.uri().clone();
    // A listing visits every child or watch, so it must not run on the event loop's thread.
    let build = move || {
        let get = |name| parameter(uri.query().unwrap_or_default(), name);
        let after = get("after").unwrap_or_default();
        respond(match (uri.path(), get("id")) {
            ("/znodes.json", _) => contents.znode(get("path").as_deref().unwrap_or("/"), &after),
            (_, Some(id)) => contents.session(&id),
            (_, None) => contents.sessions(&after),
        })
    };
    spawn_blocking(build).await.ok()
}

fn respond(result: Result<Value, Rejection>) -> Response {
    let (status, body) = match result {
        Ok(body) => (StatusCode::OK, body),
        Err(Rejection(status, reason)) => (status, json!({ "error": reason })),
    };
    page(status, "application/json", format!("{body:#}"))
}

/// Returns the decoded value of a parameter in a query string.
pub(super) fn parameter(query: &str, name: &str) -> Option<String> {
    let mut pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    let (_, value) = pairs.find(|(key, _)| *key == name)?;
    // Forms encode a space as a plus sign.
    let value = value.replace('+', " ");
    Some(percent_decode_str(&value).decode_utf8_lossy().into_owned())
}
