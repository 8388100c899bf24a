//! The control API: the methods of [`Ensemble`] over HTTP, for tests in other languages.
//!
//! A request is `POST /TOKEN/COMMAND` with a JSON object of arguments, and the response is a JSON
//! object. Only the process that has started the cluster learns the random token, so neither other
//! users of the machine nor web pages can use the API. It listens only on the loopback interface.

use crate::ports::HOST;
use crate::proxy::accept;
use crate::{Ensemble, Error, ServerOptions, ServerStatus, WriteFilter};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::header::{self, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use keepright_data::znode::SessionId;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use subtle::ConstantTimeEq;
use tokio::net::TcpListener;
use tokio::task::spawn_blocking;

/// The size limit of a request's body.
const MAX_BODY_BYTES: usize = 64 << 10;

/// The HTTP server of the control API.
pub struct Control {
    listener: TcpListener,
    url: String,
    token: Arc<str>,
}

/// A request. The name of the variant is the path, and its fields are the body.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
enum Command {
    Status {},
    WaitForLeader {},
    ExpireSession {
        session: Id,
    },
    DropConnection {
        session: Id,
    },
    BlockSession {
        session: Id,
    },
    UnblockSession {
        session: Id,
    },
    DropResponse {
        session: Option<Id>,
        path: Option<String>,
    },
    DelayResponses {
        session: Option<Id>,
        ms: u64,
    },
    StartServer(StartServer),
    StopServer {
        server: u64,
    },
    Kill {
        server: u64,
    },
    Restart {
        server: u64,
    },
    Pause {
        server: u64,
    },
    Resume {
        server: u64,
    },
    Partition {
        servers: Vec<u64>,
    },
    Heal {},
    AdvanceClock {
        ms: u64,
    },
}

/// The arguments of `start-server`. [`ServerOptions`] describes them.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StartServer {
    server: u64,
    client_host: Option<IpAddr>,
    client_port: Option<u16>,
    peer_port: Option<u16>,
    directory: Option<PathBuf>,
    settings: Option<BTreeMap<String, Value>>,
}

impl StartServer {
    fn run(self, ensemble: &Ensemble) -> Result<Value, Error> {
        let settings = self
            .settings
            .iter()
            .flatten()
            .map(|(key, value)| match value {
                Value::String(text) => Ok(format!("{key}={text}")),
                Value::Bool(_) | Value::Number(_) => Ok(format!("{key}={value}")),
                Value::Null | Value::Array(_) | Value::Object(_) => Err(Error::Invalid(format!(
                    "the value of {key} must be a string, a number or a boolean"
                ))),
            });
        let options = ServerOptions {
            client_host: self.client_host.unwrap_or(HOST.into()),
            client_port: self.client_port.unwrap_or(0),
            peer_port: self.peer_port.unwrap_or(0),
            directory: self.directory,
            settings: settings.collect::<Result<_, _>>()?,
        };
        Ok(json!({"line": ensemble.start_server(self.server, options)?}))
    }
}

/// A session id. It may be a hexadecimal string, because many JSON libraries round large numbers.
#[derive(Deserialize)]
#[serde(try_from = "Value")]
struct Id(i64);

impl TryFrom<Value> for Id {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, String> {
        // The sessions of a server with an id above 127 can be negative.
        let hex = || u64::from_str_radix(value.as_str()?.strip_prefix("0x")?, 16).ok();
        let problem =
            || format!("{value} is not a session id; use a number or a string like \"0x1f\"");
        let unsigned = || value.as_u64().or_else(hex).map(u64::cast_signed);
        value
            .as_i64()
            .or_else(unsigned)
            .map(Self)
            .ok_or_else(problem)
    }
}

impl Control {
    /// Binds a loopback port. With 0, the operating system chooses one.
    ///
    /// # Errors
    /// Fails if the port is in use.
    pub async fn bind(port: u16) -> Result<Self, Error> {
        let fail = |error: io::Error| Error::Port("control", port, error);
        let listener = TcpListener::bind((HOST, port)).await.map_err(fail)?;
        let mut bytes = [0; 16];
        getrandom::fill(&mut bytes).map_err(io::Error::from)?;
        let token: Arc<str> = format!("{:032x}", u128::from_ne_bytes(bytes)).into();
        let url = format!("http://{}/{token}", listener.local_addr()?);
        Ok(Self {
            listener,
            url,
            token,
        })
    }

    /// Returns the URL of the API, with the token and without a trailing slash.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Accepts requests for `ensemble` until the future is dropped.
    pub async fn serve(self, ensemble: Arc<Ensemble>) -> Infallible {
        loop {
            let stream = accept(&self.listener).await;
            let ensemble = Arc::clone(&ensemble);
            let token = Arc::clone(&self.token);
            let service = service_fn(move |request| {
                respond(Arc::clone(&ensemble), Arc::clone(&token), request)
            });
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
        }
    }
}

/// Returns the response to the `status` command.
pub fn describe(ensemble: &Ensemble) -> Value {
    let status = ensemble.status();
    let server = |it: &ServerStatus| {
        let page = it.admin_address.map(|address| format!("http://{address}/"));
        json!({"id": it.id, "role": it.role.name(), "address": it.address, "status_page": page})
    };
    let session =
        |(id, server): (&i64, _)| json!({"id": SessionId(*id).to_string(), "server": server});
    json!({
        "connect_string": ensemble.connect_string(),
        "servers": Vec::from_iter(status.servers.iter().map(server)),
        "sessions": Vec::from_iter(status.sessions.iter().map(session)),
        "pending_drops": status.pending_drops,
    })
}

async fn respond(
    ensemble: Arc<Ensemble>,
    token: Arc<str>,
    request: Request<Incoming>,
) -> Result<Response<Full<Bytes>>, Infallible> {
    let (status, body) = match handle(ensemble, &token, request).await {
        Ok(body) => (StatusCode::OK, body),
        Err((status, error)) => (status, json!({"error": error})),
    };
    let mut response = Response::new(Full::from(format!("{body}\n")));
    *response.status_mut() = status;
    let kind = HeaderValue::from_static("application/json");
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    Ok(response)
}

async fn handle(
    ensemble: Arc<Ensemble>,
    token: &str,
    request: Request<Incoming>,
) -> Result<Value, (StatusCode, String)> {
    let path = request.uri().path().trim_matches('/');
    let (given, name) = path.split_once('/').unwrap_or((path, ""));
    if !bool::from(given.as_bytes().ct_eq(token.as_bytes())) {
        let problem = "the token is wrong; use the URL that `keepright cluster` has printed";
        return Err((StatusCode::FORBIDDEN, problem.to_owned()));
    }
    if request.method() != Method::POST {
        let problem = "use POST, for example: curl -X POST URL/status";
        return Err((StatusCode::METHOD_NOT_ALLOWED, problem.to_owned()));
    }
    let name = name.to_owned();
    let invalid = |problem: String| {
        (
            StatusCode::BAD_REQUEST,
            format!("invalid request: {problem}"),
        )
    };
    let body = Limited::new(request.into_body(), MAX_BODY_BYTES)
        .collect()
        .await;
    let body = body.map_err(|error| invalid(error.to_string()))?.to_bytes();
    let command = serde_json::from_slice::<Value>(if body.is_empty() { b"{}" } else { &body })
        .and_then(|arguments| serde_json::from_value(json!({name: arguments})))
        .map_err(|error| invalid(error.to_string()))?;
    match spawn_blocking(move || run(&ensemble, command)).await {
        Ok(Ok(response)) => Ok(response),
        Ok(Err(error @ (Error::Invalid(_) | Error::Config(_)))) => {
            Err((StatusCode::BAD_REQUEST, error.to_string()))
        }
        Ok(Err(error)) => Err((StatusCode::CONFLICT, error.to_string())),
        Err(error) => Err((StatusCode::INTERNAL_SERVER_ERROR, error.to_string())),
    }
}

fn run(ensemble: &Ensemble, command: Command) -> Result<Value, Error> {
    match command {
        Command::Status {} => return Ok(describe(ensemble)),
        Command::WaitForLeader {} => return Ok(json!({"leader": ensemble.wait_for_leader()?})),
        Command::ExpireSession { session } => ensemble.expire_session(session.0)?,
        Command::DropConnection { session } => ensemble.drop_connection(session.0)?,
        Command::BlockSession { session } => ensemble.block_session(session.0)?,
        Command::UnblockSession { session } => ensemble.unblock_session(session.0)?,
        Command::DropResponse { session, path } => {
            let session = session.map(|id| id.0);
            ensemble.drop_response(WriteFilter { session, path })?;
        }
        Command::DelayResponses { session, ms } => {
            ensemble.delay_responses(session.map(|id| id.0), Duration::from_millis(ms))?;
        }
        Command::StartServer(arguments) => return arguments.run(ensemble),
        Command::StopServer { server } => ensemble.stop_server(server)?,
        Command::Kill { server } => ensemble.kill(server)?,
        Command::Restart { server } => ensemble.restart(server)?,
        Command::Pause { server } => ensemble.pause(server)?,
        Command::Resume { server } => ensemble.resume(server)?,
        Command::Partition { servers } => ensemble.partition(&servers)?,
        Command::Heal {} => ensemble.heal(),
        Command::AdvanceClock { ms } => ensemble.advance_clock(Duration::from_millis(ms))?,
    }
    Ok(json!({}))
}
