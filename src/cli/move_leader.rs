//! `keepright move-leader`: another server is to lead, because somebody is about to work on the one that does.

use super::hosts::Hosts;
use super::session::{Failure, Session};
use super::status;
use super::tls::TlsOptions;
use client::survey::{self, Ensemble, Manner, Role, Server};
use console::{errln, outln};
use jute::Request;
use members::Endpoint;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};
use types::ServerId;
use znode::ErrorCode;

pub const HELP: &str = "\
One address is enough, as for `keepright status`. The leader gives up, and the others elect the
server that is named, or any that is up to date. That is an election like any other: for a moment
nothing can be written, and clients connect anew. How long that took is said at the end.

Who may replace the members of the ensemble may do this: the superuser, or whoever has WRITE
permission for /zookeeper/config. The file for --auth holds what `addauth` is told, as in
`digest super:secret`; - is the standard input.

It is refused if there is no quorum, or if no other server that votes is up to date.

Exit codes:
  0  the other server leads
  1  it does not
  3  the output cannot be written
  64 the command is wrong

Examples:
  keepright move-leader one.example.org --auth super.txt       whichever can
  keepright move-leader one,two,three 2 --auth super.txt       server 2";

#[derive(clap::Args)]
pub struct Options {
    /// One server or more: HOST or HOST:PORT,...
    hosts: Hosts,
    /// The server that is to lead, by its number in the configuration.
    id: Option<u8>,
    /// Who asks: a file with a scheme and what it wants to know.
    #[arg(long, value_name = "FILE")]
    auth: Option<PathBuf>,
    /// How many seconds it may take until another server leads.
    #[arg(long, value_name = "SECONDS", default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..))]
    timeout: u16,
    #[command(flatten)]
    tls: TlsOptions,
}

/// Asks for another leader, waits until there is one, and says which.
pub fn run(options: &Options) -> ExitCode {
    match move_leader(options) {
        Ok(outcome) => {
            outln!("{outcome}");
            ExitCode::SUCCESS
        }
        Err(problem) => {
            errln!("{problem}");
            ExitCode::FAILURE
        }
    }
}

fn move_leader(options: &Options) -> Result<String, String> {
    let proof = options.auth.as_deref().map(proof).transpose()?;
    let manner = Manner {
        patience: Duration::from_secs(3),
        dialer: options.tls.dialer()?,
    };
    let look = || {
        let ensemble = status::ensemble_of(&options.hosts.places, &manner);
        ensemble.map_err(|error| format!("the operating system refuses: {error}"))
    };
    let before = look()?;
    let old = leader_to_replace(&before)?;
    if old.id.is_some() && old.id == options.id {
        return Ok(format!("{} leads already", old.name()));
    }
    let patience = Duration::from_secs(options.timeout.into());
    let places = serving(&before);
    let session = Session::open(&places, manner.dialer.clone(), patience, Box::new(|_| ()))
        .map_err(|error| format!("the operating system refuses: {error}"))?;
    if let Some(proof) = proof {
        let proved = session.ask(proof);
        proved.map_err(|failure| why_not(&failure, options.id))?;
    }
    // If the answer is lost, the leader may have given up all the same.
    let to = options.id.map(ServerId);
    match session.ask(Request::MoveLeader { to }) {
        Ok(_) | Err(Failure::Lost) => {}
        Err(failure) => return Err(why_not(&failure, options.id)),
    }
    let asked = Instant::now();
    let late = || {
        let seconds = options.timeout;
        format!("after {seconds} s no other server leads: see `keepright status`")
    };
    // What takes a place among the writes, and changes nothing.
    while session.ask(Request::Sync { path: None }).is_err() {
        if asked.elapsed() > patience {
            return Err(late());
        }
    }
    let pause = asked.elapsed().as_secs_f64();
    session.close();
    let new = loop {
        let now = look()?;
        match survey::leader(&now.servers) {
            Some(leader) if leader.epoch > old.epoch => break leader.clone(),
            _ if asked.elapsed() > patience => return Err(late()),
            _ => {}
        }
    };
    let (old, new_name) = (old.name(), new.name());
    match options.id {
        Some(id) if new.id != Some(id) => {
            Err(format!("{new_name} leads, not server {id}: try again"))
        }
        None if new_name == old => Err(format!("{old} leads again: nobody has taken over")),
        _ => Ok(format!(
            "{new_name} leads, in place of {old}. Nothing could be written for {pause:.2} s."
        )),
    }
}

/// What a new connection says of the one who asks.
fn proof(file: &Path) -> Result<Request, String> {
    let mut text = String::new();
    let read = match file.to_str() {
        Some("-") => io::stdin().read_to_string(&mut text),
        _ => std::fs::File::open(file).and_then(|mut file| file.read_to_string(&mut text)),
    };
    let name = file.display();
    read.map_err(|error| format!("{name} cannot be read: {error}"))?;
    let (scheme, auth) = text.trim().split_once(' ').ok_or_else(|| {
        format!(
            "{name} does not say who asks: write a scheme and a name, as in `digest super:secret`"
        )
    })?;
    Ok(Request::Auth {
        scheme: scheme.to_owned(),
        auth: auth.trim().as_bytes().to_vec().into(),
    })
}

/// The server that leads, if it can be asked to stop that.
fn leader_to_replace(ensemble: &Ensemble) -> Result<&Server, String> {
    let leader = survey::leader(&ensemble.servers).ok_or_else(|| ensemble.summary.clone())?;
    let is_known = |version: &String| !version.starts_with("keepright");
    match leader.version.as_ref().filter(|version| is_known(version)) {
        Some(version) => Err(format!(
            "{} is {version}, which cannot be asked for that: stop it, and another one leads",
            leader.name()
        )),
        None => Ok(leader),
    }
}

/// Where clients are served.
fn serving(ensemble: &Ensemble) -> Vec<Endpoint> {
    let serves =
        |server: &&Server| matches!(server.role, Role::Leader | Role::Follower | Role::Observer);
    let servers = ensemble.servers.iter().filter(serves);
    servers
        .filter_map(|server| server.address.clone())
        .collect()
}

/// Why the leader stays.
fn why_not(failure: &Failure, asked: Option<u8>) -> String {
    let named = match asked {
        Some(id) => format!("server {id}"),
        None => "no other server that votes".to_owned(),
    };
    match failure {
        Failure::Refused(ErrorCode::NoAuth) => {
            "this is for those who may replace the members, such as the superuser: say who you are by --auth or --tls-own"
                .to_owned()
        }
        Failure::Refused(ErrorCode::NewConfigNoQuorum) => match asked {
            Some(_) => format!("{named} is not up to date with the leader: see `keepright status`"),
            None => format!("{named} is up to date with the leader: see `keepright status`"),
        },
        Failure::Refused(ErrorCode::BadArguments) => {
            format!("{named} is no other server that votes")
        }
        Failure::Refused(ErrorCode::ReconfigInProgress) => {
            "the members are being replaced at this moment: try again".to_owned()
        }
        Failure::Refused(ErrorCode::Unimplemented) => {
            "this server has nobody who could lead in its place".to_owned()
        }
        Failure::Refused(code) => format!("the leader refuses: {code:?}"),
        Failure::Lost => "the connection has broken".to_owned(),
        Failure::NotConnected(problem) => format!("no server takes the request: {problem}"),
    }
}
