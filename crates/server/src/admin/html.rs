//! Completes the AdminServer's web pages with their style sheet and their security policy.
//!
//! Spec: `spec/server/monitoring.md`.

use super::response::{Response, page};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use hyper::StatusCode;
use hyper::header::{CONTENT_SECURITY_POLICY, HeaderValue};
use ring::digest::{SHA256, digest};

const STYLE: &str = include_str!("style.css");

/// Returns the response for a document that has one script. Its content security policy allows only
/// that script, inline styles and images, and requests to this server. The caller must have escaped
/// all values in the document.
pub(super) fn response(document: &str) -> Response {
    let script = document.split_once("<script>");
    let script = script.and_then(|(_, rest)| rest.split_once("</script>"));
    let hash = digest(&SHA256, script.map_or("", |(script, _)| script).as_bytes());
    let hash = BASE64_STANDARD.encode(hash);
    let policy = format!(
        "default-src 'none'; connect-src 'self'; style-src 'unsafe-inline'; img-src data:; \
         script-src 'sha256-{hash}'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
    );
    let html = document.replacen("<style>/*style*/", &format!("<style>{STYLE}"), 1);
    let mut response = page(StatusCode::OK, "text/html; charset=utf-8", html);
    let headers = response.headers_mut();
    if let Ok(policy) = HeaderValue::from_str(&policy) {
        headers.insert(CONTENT_SECURITY_POLICY, policy);
    }
    response
}
