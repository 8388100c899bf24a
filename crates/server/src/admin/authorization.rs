//! Decides who may use the routes that reveal or change more than the health of a server.
//!
//! Spec: `spec/server/monitoring.md`.

use crate::admin::Admin;
use crate::config::Config;
use crate::port::auth::{AUTH_FAILURE_DELAY, audit};
use hyper::header::{AUTHORIZATION, HOST, HeaderValue};
use hyper::http::uri::Authority;
use hyper::{HeaderMap, StatusCode};
use keepright_data::znode::Identities;
use std::net::IpAddr;

/// The suffixes of names that no public name server resolves.
const PRIVATE_SUFFIXES: [&str; 4] = [".localhost", ".local", ".internal", ".svc"];

/// The status and the reason with which a request is rejected.
pub(super) type Rejection = (StatusCode, String);

/// The client at the other end of a connection.
#[derive(Clone, Copy)]
pub(super) struct Requester {
    pub(super) address: IpAddr,
    pub(super) uses_tls: bool,
}

/// Returns whether the `Host` header cannot be the name of a foreign web site. Any site can make its
/// name resolve to this server (DNS rebinding), and its scripts could then read the responses.
pub(super) fn is_own_host(config: &Config, headers: &HeaderMap) -> bool {
    // Browsers always send this header.
    let Some(header) = headers.get(HOST) else {
        return true;
    };
    let Ok(authority) = Authority::try_from(header.as_bytes()) else {
        return false;
    };
    let host = authority
        .host()
        .trim_matches(['[', ']', '.'])
        .to_lowercase();
    let members = config.members.iter().flat_map(|it| it.servers().values());
    let admin = config.monitoring.admin.iter();
    let mut names = (members.map(|it| it.peer().host.clone()))
        .chain(admin.flat_map(|it| it.allowed_hosts.iter().chain(&it.address.host).cloned()))
        .chain(config.client_address.clone())
        .chain(keepright_platform::system::host_name());
    host.parse::<IpAddr>().is_ok()
        || !host.contains('.')
        || PRIVATE_SUFFIXES.iter().any(|it| host.ends_with(it))
        || names.any(|it| it == "*" || it.eq_ignore_ascii_case(&host))
}

/// Checks that a request comes from a superuser, and logs the decision.
///
/// Unlike in ZooKeeper, the ACL of the root grants nothing (D54). It does not cover the znodes
/// below it, so it must not decide who reads them.
pub(super) async fn authorize(
    admin: &Admin,
    headers: &HeaderMap,
    requester: Requester,
    operation: &str,
) -> Result<(), Rejection> {
    let user = superuser(admin, headers, requester);
    let client = requester.address;
    match &user {
        _ if admin.config().audit => {
            audit::on_command(client, user.as_deref().ok(), operation, "/")
        }
        Ok(user) => tracing::info!(%client, user, operation, "accepted an operator's command"),
        Err((_, reason)) => tracing::debug!(%client, reason, "rejected an operator's command"),
    }
    if user.is_err() {
        tokio::time::sleep(AUTH_FAILURE_DELAY).await;
    }
    user.map(drop)
}

/// Returns the superuser's name. The credentials must not be weaker than those that the client
/// port requires.
fn superuser(
    admin: &Admin,
    headers: &HeaderMap,
    requester: Requester,
) -> Result<String, Rejection> {
    let forbid = |reason: &str| Err((StatusCode::FORBIDDEN, reason.to_owned()));
    let security = &admin.config().security;
    if admin.config().client_port.is_none() && !requester.uses_tls {
        return forbid("this server requires TLS from clients; set admin.forceHttps=true");
    }
    let header = headers.get(AUTHORIZATION).map(HeaderValue::as_bytes);
    let id = match header.unwrap_or_default().strip_prefix(b"digest ") {
        Some(_) if security.no_digest => return forbid("the scheme digest is disabled"),
        Some(password) => security.digest.identify(password),
        None => {
            let problem = "this command needs the header `Authorization: digest USER:PASSWORD`";
            return Err((StatusCode::UNAUTHORIZED, problem.to_owned()));
        }
    };
    // Every client also has an identity of the scheme `ip`.
    let enforced = &security.enforced;
    if !enforced.is_empty() && !enforced.contains(&id.scheme) && !enforced.contains("ip") {
        return forbid("enforce.auth.schemes requires another scheme");
    }
    let name = crate::admin::monitoring::sample::identity(&id);
    if !Identities::from_iter(security.identities(id)).is_superuser() {
        return forbid(
            "this command needs the superuser that superDigest or superDigestAuthFile names",
        );
    }
    Ok(name)
}
