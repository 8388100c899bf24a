//! `POST /commands/shed_connections`: closes a percentage of the client connections.
//!
//! The request and the response are those of ZooKeeper's command with the same name.
//!
//! Spec: `spec/service/tenants.md`. Differs from ZooKeeper: D54 in `spec/deviations.toml`.

use super::authorization::{Rejection, Requester, authorize};
use super::response::{Response, page};
use crate::admin::Admin;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::{Method, Request, StatusCode};
use serde_json::{Value, json};

/// The names of the command. Responses use the first.
const NAMES: [&str; 2] = ["shed_connections", "shed"];
/// The maximum size of the request's body.
const MAX_BODY_BYTES: usize = 1 << 10;

/// Returns whether a request is this command. `prefix` is `admin.commandURL`.
pub(super) fn is_requested(request: &Request<Incoming>, prefix: &str) -> bool {
    let rest = request.uri().path().strip_prefix(prefix);
    let name = rest.and_then(|it| it.strip_prefix('/'));
    request.method() == Method::POST && name.is_some_and(|it| NAMES.contains(&it))
}

/// Runs the command, and responds with its result.
pub(super) async fn post(
    admin: &Admin,
    request: Request<Incoming>,
    requester: Requester,
) -> Response {
    let (status, mut body) = match run(admin, request, requester).await {
        Ok(fields) => (StatusCode::OK, fields),
        Err((status, reason)) => (status, json!({ "error": reason })),
    };
    body["command"] = NAMES[0].into();
    page(status, "application/json", format!("{body:#}"))
}

async fn run(
    admin: &Admin,
    request: Request<Incoming>,
    requester: Requester,
) -> Result<Value, Rejection> {
    // Closing a connection with an unread body could discard the response.
    let (head, body) = request.into_parts();
    let percentage = percentage(body).await;
    authorize(admin, &head.headers, requester, "shedConnections").await?;
    let percentage = percentage.ok_or_else(|| {
        let problem = "the body must be a JSON object with a percentage from 0 to 100";
        (StatusCode::BAD_REQUEST, problem.to_owned())
    })?;
    let count = admin.clients.shed_connections(percentage);
    Ok(json!({"connections_shed": count, "percentage_requested": percentage, "error": null}))
}

async fn percentage(body: Incoming) -> Option<usize> {
    let body = Limited::new(body, MAX_BODY_BYTES).collect().await.ok()?;
    let fields: Value = serde_json::from_slice(&body.to_bytes()).ok()?;
    let percentage = fields.get("percentage")?.as_u64()?;
    (percentage <= 100).then_some(percentage as usize)
}
