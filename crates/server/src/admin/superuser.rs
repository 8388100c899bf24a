//! Authenticates the superuser for backups, for the history, and for commands that change the
//! server.
//!
//! Spec: `spec/server/server.md`.

use crate::port::ClientPort;
use base64::prelude::{BASE64_STANDARD, Engine};
use hyper::header::{AUTHORIZATION, HeaderValue};
use hyper::{HeaderMap, StatusCode};
use std::cell::Cell;
use std::net::IpAddr;
use std::time::{Duration, Instant, SystemTime};

/// The shortest interval between two warnings about rejected requests.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The status and the reason with which a request is rejected.
pub(super) type Rejection = (StatusCode, String);

pub(super) fn forbid(reason: impl Into<String>) -> Result<String, Rejection> {
    Err((StatusCode::FORBIDDEN, reason.into()))
}

/// The client at the other end of a connection.
#[derive(Clone, Copy)]
pub(super) struct Requester {
    pub(super) address: IpAddr,
    pub(super) uses_tls: bool,
}

/// Returns the name of the superuser whose credentials a request has. They must not be weaker than
/// those that the client port requires.
pub(super) fn authenticate(
    port: &ClientPort,
    headers: &HeaderMap,
    requester: Requester,
) -> Result<String, Rejection> {
    let config = port.config();
    if config.client_port.is_none() && !requester.uses_tls {
        return forbid("this server requires TLS from clients; set admin.forceHttps=true");
    }
    let header = headers
        .get(AUTHORIZATION)
        .map_or(&[][..], HeaderValue::as_bytes);
    if let Some(password) = header.strip_prefix(b"digest ") {
        check_password(port, password)
    } else if let Some(token) = header.strip_prefix(b"kerberos ") {
        check_token(port, token)
    } else {
        let problem = "this request needs the credentials of a superuser";
        Err((StatusCode::UNAUTHORIZED, problem.to_owned()))
    }
}

fn check_password(port: &ClientPort, password: &[u8]) -> Result<String, Rejection> {
    let security = &port.config().security;
    if security.no_digest || !suffices(port, "digest") {
        return forbid("this server rejects clients that use only the scheme digest");
    }
    if security.super_digest != Some(security.digest.identify(password).id) {
        return forbid("these are not the credentials of the digest superuser");
    }
    let credentials = String::from_utf8_lossy(password);
    Ok(credentials.split(':').next().unwrap_or_default().to_owned())
}

fn check_token(port: &ClientPort, base64: &[u8]) -> Result<String, Rejection> {
    let Some(acceptor) = port.kerberos().filter(|_| suffices(port, "sasl")) else {
        return forbid("this server rejects clients that use only Kerberos");
    };
    let Ok(token) = BASE64_STANDARD.decode(base64) else {
        return forbid("the Kerberos token is not valid Base64");
    };
    match acceptor.accept_backup_token(&token, SystemTime::now()) {
        Ok(user) if port.config().security.super_users.contains(&user) => Ok(user),
        Ok(user) => forbid(format!("{user:?} is not a superuser")),
        Err(error) => forbid(error.to_string()),
    }
}

/// Returns whether an identity of this scheme satisfies `enforce.auth.schemes`. Every client
/// also has an identity of the scheme `ip`.
fn suffices(port: &ClientPort, scheme: &str) -> bool {
    let enforced = &port.config().security.enforced;
    enforced.is_empty() || enforced.contains(scheme) || enforced.contains("ip")
}

/// Returns whether a rejection may be logged, given the time of the `last` warning.
pub(super) fn may_warn(last: &Cell<Option<Instant>>) -> bool {
    has_passed(last, WARNING_INTERVAL)
}

/// Returns whether `interval` has passed since `last`. If so, sets `last` to the current time.
pub(super) fn has_passed(last: &Cell<Option<Instant>>, interval: Duration) -> bool {
    let has_passed = last.get().is_none_or(|last| last.elapsed() >= interval);
    if has_passed {
        last.set(Some(Instant::now()));
    }
    has_passed
}
