//! Decides which HTTP clients may use the znode browser, and authenticates them.
//!
//! The AdminServer listens on all addresses by default, and firewalls often allow it for probes.
//! The browser must not turn that port into a way around the restrictions of the client port. By
//! default, it therefore serves only local clients, and none if clients must use TLS.
//!
//! Spec: `spec/server/monitoring.md`.

use super::Rejection;
use crate::config::{BrowserAccess, Config};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use hyper::header::AUTHORIZATION;
use hyper::{HeaderMap, StatusCode};
use keepright_data::znode::{AuthId, Identities};
use std::net::IpAddr;

/// The headers with which a proxy marks a request that it forwards.
const PROXY_HEADERS: [&str; 4] = ["forwarded", "via", "x-forwarded-for", "x-real-ip"];

const DISABLED: &str = "The znode browser is disabled. To enable it, set admin.znodeBrowser to \
    local or all.";
const NOT_LOCAL: &str = "The znode browser serves only requests from the server's own \
    machine. Use an SSH tunnel or kubectl port-forward, or set admin.znodeBrowser=all.";

/// Returns the identities of a request from `peer`, or the reason why it is not served.
pub(super) fn identities(
    config: &Config,
    headers: &HeaderMap,
    peer: IpAddr,
) -> Result<Identities, Rejection> {
    // The address of a proxy does not identify the user behind it.
    let is_direct = !PROXY_HEADERS.iter().any(|name| headers.contains_key(*name));
    let is_local = is_direct && peer.is_loopback();
    let admin = config.monitoring.admin.as_ref();
    let default = match config.client_port {
        Some(_) => BrowserAccess::Local,
        None => BrowserAccess::Off,
    };
    let configured = admin.and_then(|admin| admin.znode_browser);
    match configured.unwrap_or(default) {
        BrowserAccess::Off => return Err(Rejection::new(StatusCode::FORBIDDEN, DISABLED)),
        BrowserAccess::Local if !is_local => {
            return Err(Rejection::new(StatusCode::FORBIDDEN, NOT_LOCAL));
        }
        BrowserAccess::Local | BrowserAccess::All => {}
    }
    let mut ids = Vec::from_iter(is_direct.then(|| AuthId::ip(peer)));
    ids.extend(digest_identities(config, headers)?);
    let enforced = &config.security.enforced;
    if !enforced.is_empty() && !ids.iter().any(|id| enforced.contains(&id.scheme)) {
        let schemes = Vec::from_iter(enforced.clone()).join(" or ");
        let reason = format!(
            "This server requires authentication with {schemes} (enforce.auth.schemes). The znode \
             browser can sign in only with digest."
        );
        return Err(Rejection::new(StatusCode::FORBIDDEN, reason));
    }
    ids.extend(config.skip_acl.then(AuthId::superuser));
    Ok(ids.into_iter().collect())
}

/// Converts HTTP Basic credentials to the identities that `addauth digest` would give a client.
fn digest_identities(config: &Config, headers: &HeaderMap) -> Result<Vec<AuthId>, Rejection> {
    let Some(header) = headers.get(AUTHORIZATION) else {
        return Ok(Vec::new());
    };
    if config.security.no_digest {
        let reason = "This server does not accept digest authentication.";
        return Err(Rejection::new(StatusCode::FORBIDDEN, reason));
    }
    let parts = header.to_str().ok().and_then(|text| text.split_once(' '));
    let parts = parts.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("basic"));
    let Some(Ok(credentials)) = parts.map(|(_, encoded)| BASE64_STANDARD.decode(encoded)) else {
        let reason = "The Authorization header must contain Basic credentials.";
        return Err(Rejection::new(StatusCode::BAD_REQUEST, reason));
    };
    let id = config.security.digest.identify(&credentials);
    Ok(config.security.identities(id))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOCAL: &[(&str, &str)] = &[("host", "localhost:8080")];
    /// The credentials `super:test`.
    const SUPER: &[(&str, &str)] = &[LOCAL[0], ("authorization", "Basic c3VwZXI6dGVzdA==")];

    fn config(more: &str) -> Config {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zoo.cfg");
        let text = format!(
            "dataDir={}\nclientPort=2181\n{more}",
            crate::config::escape_path(dir.path())
        );
        std::fs::write(&file, text).unwrap();
        Config::load(&file).unwrap()
    }

    /// Returns the schemes of the request's identities, or `None` if the request is rejected.
    fn schemes(config: &Config, peer: &str, headers: &[(&str, &str)]) -> Option<String> {
        let parse = |(name, value): &(&str, &str)| (name.parse().unwrap(), value.parse().unwrap());
        let headers: HeaderMap = headers.iter().map(parse).collect();
        let ids = identities(config, &headers, peer.parse().unwrap()).ok()?;
        Some(Vec::from_iter(ids.iter().map(|id| &*id.scheme)).join(" "))
    }

    #[test]
    fn only_local_clients_are_served_by_default() {
        let default = config("");
        assert_eq!(schemes(&default, "127.0.0.1", LOCAL).unwrap(), "ip");
        assert!(schemes(&default, "::1", &[("host", "[::1]:8080")]).is_some());
        assert_eq!(schemes(&default, "10.0.0.1", LOCAL), None);
        let forwarded = [LOCAL[0], ("x-forwarded-for", "10.0.0.1")];
        assert_eq!(schemes(&default, "127.0.0.1", &forwarded), None);

        let all = config("admin.znodeBrowser=all\n");
        assert_eq!(schemes(&all, "10.0.0.1", LOCAL).unwrap(), "ip");
        assert_eq!(schemes(&all, "127.0.0.1", &forwarded).unwrap(), "");
        let off = config("admin.znodeBrowser=off\n");
        assert_eq!(schemes(&off, "127.0.0.1", LOCAL), None);
        let tls_only = Config {
            client_port: None,
            ..default
        };
        assert_eq!(schemes(&tls_only, "127.0.0.1", LOCAL), None);
    }

    #[test]
    fn the_authentication_settings_of_the_client_port_apply() {
        let mut config = config("");
        let local = |config: &Config, headers| schemes(config, "127.0.0.1", headers);
        assert_eq!(local(&config, SUPER).unwrap(), "digest ip");
        config.security.super_digest = Some(AuthId::digest(b"super:test").id);
        assert_eq!(local(&config, SUPER).unwrap(), "digest ip super");
        config.security.enforced = ["digest".to_owned()].into();
        assert_eq!(local(&config, LOCAL), None);
        assert!(local(&config, SUPER).is_some());
        config.security.enforced = ["sasl".to_owned()].into();
        assert_eq!(local(&config, SUPER), None);
        config.security.enforced.clear();
        config.security.no_digest = true;
        assert_eq!(local(&config, SUPER), None);
    }
}
