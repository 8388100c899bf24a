//! `keepright move-leader`: transfers leadership to another server.

use crate::options::{Global, Hosts, NOT_SUPERUSER};
use anyhow::{Result, anyhow, bail};
use keepright_client::status;
use keepright_client::{RequestError, Session};
use keepright_data::jute::Request;
use keepright_data::znode::ErrorCode;
use keepright_types::ServerId;
use serde_json::json;
use std::time::{Duration, Instant};

pub const HELP: &str = "\
One address is enough, as for `keepright status`. The leader steps down, and the ensemble elects the
server with the given ID, or any server that is caught up. As in every election, requests pause, but
connections stay open. The command reports how long the pause lasted.

The command needs the credentials of a superuser.

The leader rejects the request if there is no quorum, or if no other voter is caught up.

Exit codes:
  0  the leadership was transferred
  1  the leadership was not transferred

Examples:
  keepright move-leader one.example.org --auth super.txt       to any server that is caught up
  keepright move-leader one,two,three 2 --auth super.txt       to server 2";

#[derive(clap::Args)]
pub struct Options {
    #[command(flatten)]
    hosts: Hosts,
    /// The id of the server that should become the leader.
    id: Option<u64>,
    /// How long to wait for the new leader.
    #[arg(long, value_name = "SECONDS", default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..))]
    timeout: u16,
}

impl Options {
    /// Returns the only argument if it is a number. That is an id, because it is not a host name.
    pub fn only_id(&self) -> Option<u64> {
        let first = self.hosts.hosts.as_ref().filter(|_| self.id.is_none())?;
        first.servers[0].host.parse().ok()
    }
}

/// Requests the transfer, waits for the new leader, and prints the outcome.
pub fn run(options: &Options, global: &Global) -> Result<()> {
    let login = global.login()?;
    let (hosts, id) = match options.only_id() {
        Some(id) => (global.hosts(), Some(id)),
        None => (options.hosts.or(global), options.id),
    };
    let query = login.query();
    let discover = || status::discover(&hosts.servers, &query);
    let before = discover()?;
    let old = status::leader(&before.servers).ok_or_else(|| anyhow!("{}", before.summary))?;
    let old_name = old.name();
    if let Some(version) = &old.version
        && !version.starts_with("keepright")
    {
        bail!(
            "{old_name} runs {version}, which cannot transfer leadership; stop it to force an election"
        );
    }
    if old.id.is_some() && old.id == id {
        global.print(
            format!("{old_name} is already the leader"),
            json!({ "leader": id }),
        );
        return Ok(());
    }
    let to = id.map(ServerId);
    let serving = before.serving_addresses(&hosts.servers);
    let seconds = options.timeout;
    let timeout = Duration::from_secs(seconds.into());
    let session = Session::open(&serving, login.connector, timeout, Box::new(drop))?;
    if let Some(Err(error)) = login.auth.map(|auth| session.call(auth)) {
        return Err(explain(error, id));
    }
    match session.call(Request::MoveLeader { to }) {
        // The leader may have stepped down even if its reply was lost.
        Ok(_) | Err(RequestError::ConnectionLoss) => {}
        Err(error) => return Err(explain(error, id)),
    }
    let start = Instant::now();
    let check_timeout = || {
        if start.elapsed() > timeout {
            bail!("no new leader was elected within {seconds} s; run `keepright status`");
        }
        Ok(())
    };
    let (new_id, new_name) = loop {
        // A sync waits during an election. The old leader may still complete the first ones.
        while session.call(Request::Sync { path: None }).is_err() {
            check_timeout()?;
        }
        let servers = discover()?.servers;
        match status::leader(&servers) {
            Some(leader) if leader.epoch > old.epoch => break (leader.id, leader.name()),
            // Without client ports in the member list, the new leader cannot be queried.
            None if servers.iter().any(|it| it.address.is_none())
                && (servers.iter()).any(|it| it.role.serves() && it.epoch > old.epoch) =>
            {
                break (None, "a server whose client address is unknown".to_owned());
            }
            _ => check_timeout()?,
        }
    };
    let pause = start.elapsed().as_secs_f64();
    session.close();
    match id {
        Some(id) if new_id.is_some_and(|new| new != id) => {
            bail!("{new_name} was elected instead of server {id}; try again")
        }
        Some(id) if new_id.is_none() => bail!(
            "{old_name} has stepped down, but it is unknown whether server {id} leads; pass the \
             client addresses of all servers"
        ),
        None if new_name == old_name => bail!("{old_name} was elected again; try again"),
        _ => {
            global.print(format!("leadership moved from {old_name} to {new_name}; writes paused for at most {pause:.2} s"), json!({"leader": new_id, "pause_seconds": pause}))
        }
    }
    Ok(())
}

/// Explains why the transfer to the server `target` failed.
fn explain(error: RequestError, target: Option<u64>) -> anyhow::Error {
    let RequestError::Rejected(code) = error else {
        return error.into();
    };
    match (code, target) {
        (ErrorCode::NoAuth, _) => anyhow!(NOT_SUPERUSER),
        (ErrorCode::NewConfigNoQuorum, Some(id)) => {
            anyhow!("server {id} is not caught up with the leader; run `keepright status`")
        }
        (ErrorCode::NewConfigNoQuorum, None) => {
            anyhow!("no other voter is caught up with the leader; run `keepright status`")
        }
        (ErrorCode::BadArguments, Some(id)) => {
            anyhow!("server {id} is not one of the other voters")
        }
        (ErrorCode::ReconfigInProgress, _) => {
            anyhow!("a reconfiguration is in progress; try again")
        }
        (ErrorCode::BadArguments | ErrorCode::Unimplemented, _) => {
            anyhow!("there is no other server that could become the leader")
        }
        _ => error.into(),
    }
}
