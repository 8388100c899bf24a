//! `keepright end-session`: ends the session of another client.

use crate::options::{Global, Hosts};
use anyhow::{Result, bail};
use keepright_client::status::discover;
use keepright_client::{RequestError, Session};
use keepright_data::jute::Request;
use keepright_data::znode::{ErrorCode, SessionId};
use keepright_platform::errln;
use std::time::Duration;

pub const HELP: &str = "\
The client is disconnected at once, and cannot resume the session. The command then waits for up to
the session timeout until the session has expired, so that the client cannot still rely on a lock.
Most applications then open a new session, so set a limit first.

The command needs the credentials of a superuser.

Example:
  keepright end-session one.example.org 0x1a3f09c51e70001 --auth super.txt";

/// The interval at which the request is repeated, because a new leader does not know of it.
const REPEAT_INTERVAL: Duration = Duration::from_secs(1);

#[derive(clap::Args)]
pub struct Options {
    #[command(flatten)]
    hosts: Hosts,
    /// The id of the session, as `keepright top` shows it or in decimal.
    #[arg(value_parser = parse_session, allow_negative_numbers = true)]
    session: SessionId,
}

pub fn parse_session(text: &str) -> Result<SessionId, &'static str> {
    let id = match text.strip_prefix("0x") {
        Some(digits) => u64::from_str_radix(digits, 16).map(u64::cast_signed),
        None => text.parse(),
    };
    id.map(SessionId)
        .or(Err("expected an id such as 0x1a3f09c51e70001"))
}

/// Ends the session, and prints the outcome.
pub fn run(options: &Options, global: &Global) -> Result<()> {
    let session = options.session;
    let login = global.login()?;
    let hosts = options.hosts.or(global).servers;
    let end = |own: &Session| end(own, session);
    let mut has_ended = login.run(&hosts, end)?;
    if !has_ended {
        // Only one server knows a local session.
        let servers = discover(&hosts, &login.query())?.servers;
        let is_candidate = |it: &&keepright_client::status::ServerStatus| {
            it.role.serves() && it.connections > Some(1)
        };
        for server in servers.iter().filter(is_candidate) {
            has_ended = has_ended || login.run(server.address.as_slice(), end)?;
        }
    }
    if !has_ended {
        bail!("session {session} is not open; `keepright top` shows the ids of sessions");
    }
    let json = serde_json::json!({ "session": session.to_string() });
    global.print(format!("ended session {session}"), json);
    Ok(())
}

/// Repeats the request until the session is not open. Returns whether it has been open.
fn end(own: &Session, session: SessionId) -> Result<bool> {
    let mut accepted = 0;
    loop {
        match own.call(Request::EndSession { session }) {
            Ok(_) => accepted += 1,
            Err(RequestError::Rejected(ErrorCode::NoNode)) => return Ok(accepted > 0),
            Err(RequestError::Rejected(ErrorCode::Unimplemented)) => {
                bail!("ZooKeeper cannot end a session; replace all ZooKeeper servers first")
            }
            Err(error @ RequestError::Rejected(_)) => return Err(error.into()),
            Err(error) => bail!("{error}; the session may still be open, so repeat the command"),
        }
        if accepted == 2 {
            errln!("revoked session {session}; waiting until it expires");
        }
        std::thread::sleep(REPEAT_INTERVAL);
    }
}
