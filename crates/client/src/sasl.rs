//! Carries the tokens of a Kerberos login in SASL requests.

use crate::connector::Stream;
use crate::wire::{read_short_frame, send};
use keepright_data::jute::{Request, Response, decode_reply, encode_request};
use keepright_data::znode::Data;
use keepright_security::kerberos::{Initiator, Login};
use std::io::{self, ErrorKind};
use std::sync::Arc;
use tokio::task::spawn_blocking;

/// The xid of the SASL requests. No other request is in flight during a login.
const SASL_XID: i32 = 0;

/// Gets a ticket for the server on `host`, and returns a login and its first token.
pub(crate) async fn start(initiator: &Arc<Initiator>, host: &str) -> io::Result<(Login, Vec<u8>)> {
    let initiator = Arc::clone(initiator);
    let host = host.to_owned();
    let login = spawn_blocking(move || initiator.login(&host)).await?;
    login.map_err(denied)
}

/// Completes a login on a connection that has a session.
pub(crate) async fn log_in(
    stream: &mut Stream,
    mut login: Login,
    first: Vec<u8>,
) -> io::Result<()> {
    let mut challenge = call(stream, first).await?;
    loop {
        // A server sends a null token if it has no SASL, or if it tolerates failed logins.
        if challenge.is_null() {
            return Err(denied(
                "the server did not accept the Kerberos ticket, or has no Kerberos",
            ));
        }
        let (response, is_last) = login.step(&challenge).map_err(denied)?;
        challenge = call(stream, response).await?;
        if is_last {
            return Ok(());
        }
    }
}

/// Sends a token, and returns the token in the reply.
async fn call(stream: &mut Stream, token: Vec<u8>) -> io::Result<Data> {
    let token = token.into();
    let request = Request::Sasl { token };
    send(stream, &encode_request(SASL_XID, &request)).await?;
    let reply = decode_reply(&read_short_frame(stream).await?, &request);
    match reply.map_err(io::Error::other)?.result {
        Ok(Response::Sasl(token)) => Ok(token),
        _ => Err(denied(
            "the server rejected the Kerberos login; its log has the cause",
        )),
    }
}

fn denied(problem: impl ToString) -> io::Error {
    io::Error::new(ErrorKind::PermissionDenied, problem.to_string())
}
