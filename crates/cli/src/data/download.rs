//! Sends authenticated requests to the AdminServer of a running server.

use crate::options::tls_options::TlsOptions;
use anyhow::{Result, anyhow};
use base64::prelude::{BASE64_STANDARD, Engine};
use keepright_security::kerberos::Initiator;
use keepright_wire::jute::Request;
use std::io::Read;
use std::time::Duration;
use ureq::Agent;
use ureq::http::{StatusCode, Uri};

/// The time limit for connecting, and for the start of the response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum length of an error message from the server.
const MAX_MESSAGE_BYTES: u64 = 500;

/// An error that an AdminServer has returned.
#[derive(Debug)]
pub struct Rejection {
    pub status: StatusCode,
    pub message: String,
}

impl std::fmt::Display for Rejection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Rejection {}

/// Returns the value of the `Authorization` header for the AdminServer at `url`, if there are
/// credentials.
pub fn credentials(
    url: &str,
    auth: Option<Request>,
    kerberos: Option<Initiator>,
) -> Result<Option<Vec<u8>>> {
    if let Some(initiator) = kerberos {
        let uri: Uri = url.parse().map_err(|error| anyhow!("{url}: {error}"))?;
        let token = initiator.backup_token(uri.host().unwrap_or_default())?;
        return Ok(Some(
            format!("kerberos {}", BASE64_STANDARD.encode(token)).into(),
        ));
    }
    Ok(match auth {
        Some(Request::Auth { scheme, auth }) => Some([scheme.as_bytes(), b" ", &auth].concat()),
        _ => None,
    })
}

/// Requests `path` from the AdminServer at `url`, with POST if there is a `body`. Returns the body
/// of the response. Reading it fails after `timeout`.
pub fn request(
    url: &str,
    path: &str,
    body: Option<String>,
    credentials: Option<Vec<u8>>,
    tls: &TlsOptions,
    timeout: Duration,
) -> Result<impl Read + use<>> {
    let config = Agent::config_builder()
        .tls_config(tls.for_https(url.starts_with("https:"))?)
        .timeout_connect(Some(RESPONSE_TIMEOUT))
        .timeout_recv_body(Some(timeout))
        .timeout_global(Some(RESPONSE_TIMEOUT + timeout))
        .http_status_as_error(false)
        // Only the named server may receive the password.
        .max_redirects(0)
        .proxy(None);
    let endpoint = format!("{}{path}", url.trim_end_matches('/'));
    let mut request = ureq::http::Request::builder().uri(endpoint);
    if let Some(credentials) = credentials {
        request = request.header("Authorization", credentials);
    }
    let agent = config.build().new_agent();
    let invalid = |error| anyhow!("cannot send a request to {url}: {error}; use http://HOST:PORT");
    let response = match body {
        Some(body) => agent.run(request.method("POST").body(body).map_err(invalid)?),
        None => agent.run(request.body(()).map_err(invalid)?),
    };
    let response = response.map_err(|error| {
        anyhow!("{url}: {error}; specify the address of the AdminServer, usually at port 8080")
    })?;
    let status = response.status();
    let body = response.into_body().into_reader();
    if status.is_success() {
        return Ok(body);
    }
    let message = std::io::read_to_string(body.take(MAX_MESSAGE_BYTES)).unwrap_or_default();
    let fields: serde_json::Value = serde_json::from_str(&message).unwrap_or_default();
    let message = fields["error"].as_str().unwrap_or(&message);
    // The text is untrusted, and a terminal would interpret control characters.
    let message = message.replace(char::is_control, " ");
    let hint = if status == 401 {
        "; use --auth or --kerberos"
    } else {
        ""
    };
    let message = format!("{url} responded with {status}: {}{hint}", message.trim());
    Err(Rejection { status, message }.into())
}
