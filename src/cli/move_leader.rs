//! `keepright move-leader`: transfers leadership to another server.

use crate::tls_options::TlsOptions;
use crate::{fail, os_error};
use client::status::{self, EnsembleStatus, QueryOptions, Role, ServerStatus};
use client::{ConnectString, RequestError, Session};
use console::outln;
use jute::Request;
use members::Endpoint;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};
use std::{fs, io};
use types::ServerId;
use znode::ErrorCode;

pub const HELP: &str = "\
One address is enough, as for `keepright status`. The leader steps down, and the ensemble elects the
server with the given ID, or any server that is caught up. As in every election, writes pause and
clients reconnect. The command reports how long the pause lasted.

The command requires the same permission as reconfig: you must be the superuser or have WRITE
permission on /zookeeper/config.

The leader rejects the request if there is no quorum, or if no other voter is caught up.

Exit codes:
  0  the leadership was transferred
  1  the leadership was not transferred

Examples:
  keepright move-leader one.example.org --auth super.txt       to any server that is caught up
  keepright move-leader one,two,three 2 --auth super.txt       to server 2";

#[derive(clap::Args)]
pub struct Options {
    /// One or more servers, as HOST or HOST:PORT, separated by commas.
    hosts: ConnectString,
    /// The id of the server that should become the leader.
    id: Option<u8>,
    /// A file with the arguments of addauth, such as `digest super:secret`. Use - for standard
    /// input.
    #[arg(long, value_name = "FILE")]
    auth: Option<PathBuf>,
    /// How long to wait for the new leader.
    #[arg(long, value_name = "SECONDS", default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..))]
    timeout: u16,
    #[command(flatten)]
    tls: TlsOptions,
}

/// Requests the transfer, waits for the new leader, and prints the outcome.
pub fn run(options: &Options) -> ExitCode {
    match move_leader(options) {
        Ok(outcome) => {
            outln!("{outcome}");
            ExitCode::SUCCESS
        }
        Err(error) => fail(1, error),
    }
}

fn move_leader(options: &Options) -> Result<String, String> {
    let auth = options.auth.as_deref().map(read_auth).transpose()?;
    let connector = options.tls.connector().map_err(|error| error.to_string())?;
    let query = QueryOptions {
        timeout: Duration::from_secs(3),
        connector: connector.clone(),
    };
    let discover = || status::discover(&options.hosts.servers, &query).map_err(os_error);
    let before = discover()?;
    let old = current_leader(&before)?;
    if old.id.is_some() && old.id == options.id {
        return Ok(format!("{} is already the leader", old.name()));
    }
    let timeout = Duration::from_secs(options.timeout.into());
    let session = Session::open(&serving(&before), connector, timeout, Box::new(drop));
    let session = session.map_err(os_error)?;
    if let Some(auth) = auth {
        session
            .call(auth)
            .map_err(|error| explain(&error, options.id))?;
    }
    let to = options.id.map(ServerId);
    match session.call(Request::MoveLeader { to }) {
        // The leader may have stepped down even if its reply was lost.
        Ok(_) | Err(RequestError::ConnectionLoss) => {}
        Err(error) => return Err(explain(&error, options.id)),
    }
    let start = Instant::now();
    let timed_out = || {
        let seconds = options.timeout;
        format!("no new leader was elected within {seconds} s; run `keepright status`")
    };
    // A sync is ordered with the writes but changes nothing, so it shows when writes resume.
    while session.call(Request::Sync { path: None }).is_err() {
        if start.elapsed() > timeout {
            return Err(timed_out());
        }
    }
    let pause = start.elapsed().as_secs_f64();
    session.close();
    let new = loop {
        match status::leader(&discover()?.servers) {
            Some(leader) if leader.epoch > old.epoch => break leader.clone(),
            _ if start.elapsed() > timeout => return Err(timed_out()),
            _ => {}
        }
    };
    let (old_name, new_name) = (old.name(), new.name());
    match options.id {
        Some(id) if new.id != Some(id) => Err(format!(
            "{new_name} was elected instead of server {id}; try again"
        )),
        None if new_name == old_name => Err(format!("{old_name} was elected again; try again")),
        _ => Ok(format!(
            "leadership moved from {old_name} to {new_name}; writes paused for {pause:.2} s"
        )),
    }
}

/// Reads the file of `--auth` and returns the authentication request.
fn read_auth(file: &Path) -> Result<Request, String> {
    let text = match file.to_str() {
        Some("-") => io::read_to_string(io::stdin()),
        _ => fs::read_to_string(file),
    };
    let name = file.display();
    let text = text.map_err(|error| format!("cannot read {name}: {error}"))?;
    let (scheme, auth) = text.trim().split_once(' ').ok_or_else(|| {
        format!("{name} must contain a scheme and credentials, such as `digest super:secret`")
    })?;
    Ok(Request::Auth {
        scheme: scheme.to_owned(),
        auth: auth.trim().as_bytes().to_vec().into(),
    })
}

/// Returns the leader, or an error if there is no leader or it does not support the transfer.
fn current_leader(ensemble: &EnsembleStatus) -> Result<&ServerStatus, String> {
    let leader = status::leader(&ensemble.servers).ok_or_else(|| ensemble.summary.clone())?;
    match &leader.version {
        Some(version) if !version.starts_with("keepright") => Err(format!(
            "{} runs {version}, which cannot transfer leadership; stop it to force an election",
            leader.name()
        )),
        _ => Ok(leader),
    }
}

/// Returns the addresses of the members that serve clients.
fn serving(ensemble: &EnsembleStatus) -> Vec<Endpoint> {
    let servers = ensemble.servers.iter();
    servers
        .filter(|server| matches!(server.role, Role::Leader | Role::Follower | Role::Observer))
        .filter_map(|server| server.address.clone())
        .collect()
}

/// Explains why the transfer to the server `target` failed.
fn explain(error: &RequestError, target: Option<u8>) -> String {
    let RequestError::Rejected(code) = error else {
        return error.to_string();
    };
    match (code, target) {
        (ErrorCode::NoAuth, _) => "permission denied; authenticate with --auth or --tls-cert as \
                                   the superuser, or as a user who may reconfigure the ensemble"
            .to_owned(),
        (ErrorCode::NewConfigNoQuorum, Some(id)) => {
            format!("server {id} is not caught up with the leader; run `keepright status`")
        }
        (ErrorCode::NewConfigNoQuorum, None) => {
            "no other voter is caught up with the leader; run `keepright status`".to_owned()
        }
        (ErrorCode::BadArguments, Some(id)) => {
            format!("server {id} is not one of the other voters")
        }
        (ErrorCode::ReconfigInProgress, _) => {
            "a reconfiguration is in progress; try again".to_owned()
        }
        (ErrorCode::BadArguments | ErrorCode::Unimplemented, _) => {
            "there is no other server that could become the leader".to_owned()
        }
        _ => error.to_string(),
    }
}
