//! `keepright set-members`: reconfigures an ensemble to a given member list, for scripts.
//!
//! The shell's `reconfig` sends one request. This command also waits for new servers, retries, and
//! does nothing if the list is already active, so a deployment tool can run it after every change.

use crate::ensemble::ready;
use crate::options::{Global, Login};
use anyhow::{Result, anyhow, bail, ensure};
use keepright_client::operator::Channel;
use keepright_client::requests::get_data;
use keepright_client::status::locate_members;
use keepright_client::{RequestError, Session};
use keepright_data::jute::{Reconfiguration, Request, Response};
use keepright_data::members::{Endpoint, Members, PeerAddress, PortKind};
use keepright_data::znode::{CONFIG, ErrorCode};
use keepright_platform::errln;
use serde_json::json;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io};

pub const HELP: &str = "\
The command connects to the listed servers, so each line needs a client port. It waits
until all added servers are ready, and then changes the membership in one step. Writes continue.
The servers need reconfigEnabled=true. Afterwards, their data decides who the members are, and the
server.N lines in their files do not. If that list is already active, the command changes nothing.

Exit codes:
  0  the ensemble has the requested members
  1  the change was rejected, or did not complete in time

Examples:
  keepright set-members --auth super.txt \"$(grep ^server server-1.cfg)\"";

/// The time limit of each request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(500);

#[derive(clap::Args)]
pub struct Options {
    /// The members, each as server.N=HOST:PORT:PORT;CLIENT_PORT.
    #[arg(value_name = "MEMBER", required = true)]
    members: Vec<String>,
    /// Remove the servers that are not listed, but add none. Use this before you stop servers or
    /// edit their files.
    #[arg(long)]
    remove_only: bool,
    /// A file that lists the currently deployed servers. If it does not exist or has the same
    /// members, --remove-only succeeds without a quorum.
    #[arg(long, value_name = "FILE", requires = "remove_only")]
    deployed: Option<PathBuf>,
    /// How long to wait for the servers.
    #[arg(long, value_name = "SECONDS", default_value_t = 300)]
    timeout: u16,
}

/// Repeats the change until it is complete, is rejected permanently, or the timeout passes.
pub fn run(options: &Options, global: &Global) -> Result<()> {
    let wanted = Members::parse(&options.members.join("\n"))?;
    let login = global.login()?;
    let mut servers = wanted.servers().iter();
    if let Some((id, _)) = servers.find(|(_, line)| client_port(line, &login).is_none()) {
        bail!("server.{id} has no client port; append ;PORT to its line");
    }
    if let Some(file) = &options.deployed {
        let deployed = read_deployed(file)
            .map_err(|error| anyhow!("cannot read the members in {}: {error}", file.display()))?;
        if deployed.is_none_or(|it| it.lines() == wanted.lines()) {
            global.print("no deployed server is leaving", json!({}));
            return Ok(());
        }
    }
    let addresses = match &global.server {
        Some(hosts) => hosts.servers.clone(),
        None => client_addresses(&wanted, &login)
            .map(|(_, at)| at)
            .collect(),
    };
    let deadline = Instant::now() + Duration::from_secs(options.timeout.into());
    let mut reported = String::new();
    loop {
        let connector = login.connector.clone();
        let session = Session::open(&addresses, connector, REQUEST_TIMEOUT, Box::new(drop))?;
        let result = change(&session, &login, &wanted, options.remove_only);
        session.close();
        let error = match result {
            Ok(members) => {
                let lines = members.lines();
                let json = json!({"members": Vec::from_iter(lines.lines())});
                global.print(format!("the members are:\n{}", lines.trim_end()), json);
                return Ok(());
            }
            Err(error) => error,
        };
        if let Some(problem) = permanent_problem(&error) {
            bail!("{problem}");
        }
        if Instant::now() > deadline {
            bail!(
                "the change did not complete within {} s: {error}",
                options.timeout
            );
        }
        if reported != error.to_string() {
            reported = error.to_string();
            errln!("waiting: {reported}");
        }
        std::thread::sleep(RETRY_DELAY);
    }
}

/// Returns the members in `file`, or `None` if it does not exist.
fn read_deployed(file: &Path) -> Result<Option<Members>> {
    match fs::read_to_string(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        text => Ok(Some(Members::parse(&text?)?)),
    }
}

/// Makes one attempt, and returns the members that are active afterwards.
fn change(
    session: &Session,
    login: &Login,
    wanted: &Members,
    remove_only: bool,
) -> Result<Members> {
    if let Some(auth) = &login.auth {
        session.call(auth.clone())?;
    }
    session.call(Request::Sync { path: None })?;
    let (current, version) = read(session.call(get_data(CONFIG))?)?;
    let next = if remove_only {
        let ids = current.servers().keys();
        let leaving = ids.filter(|id| !wanted.servers().contains_key(id));
        let leaving: Vec<String> = leaving.map(ToString::to_string).collect();
        let leaving: Vec<&str> = leaving.iter().map(String::as_str).collect();
        current.change(&leaving, &[])?
    } else {
        wanted.clone()
    };
    // A list without a version comes from the files. It is stored even if it is equal, so that a
    // server that restarts with a longer list in its file cannot use another quorum.
    if current.version().is_some() && current.lines() == next.lines() {
        return Ok(current);
    }
    for (id, address) in client_addresses(&next, login) {
        if current.servers().keys().all(|known| known.0 != id) {
            check_new_member(id, &address, login)?;
        }
    }
    let request = Request::Reconfig(Reconfiguration {
        joining: String::new(),
        leaving: String::new(),
        members: next.lines().trim_end().replace('\n', ","),
        version,
    });
    Ok(read(session.call(request)?)?.0)
}

/// Fails unless the server `id` is ready at `address`. If the address were mistyped, another server
/// could respond, and the change would add a voter that does not run.
fn check_new_member(id: u64, address: &Endpoint, login: &Login) -> Result<()> {
    let server = ready::check(address, &login.query())?;
    // ZooKeeper has no channel for operators.
    if server.version.is_some_and(|it| it.starts_with("keepright")) {
        let found = Channel::open(&login.connector, address)?.greeting.server;
        ensure!(
            found == id,
            "server {found} responds at {address}, the client address of server.{id}; correct that line"
        );
    }
    Ok(())
}

/// Returns the member list in a response, and the version that a change must name.
fn read(response: Response) -> Result<(Members, i64)> {
    let Response::Data(data, _) = response else {
        bail!("the server's response contains no member list");
    };
    let text = String::from_utf8_lossy(&data);
    let digits = text.lines().find_map(|line| line.strip_prefix("version="));
    let version = digits.and_then(|digits| i64::from_str_radix(digits, 16).ok());
    let version = version.ok_or_else(|| anyhow!("the server has no member list"))?;
    Ok((Members::parse(&text)?, version))
}

/// Returns the client port of a member that suits the connections of `login`.
fn client_port(line: &PeerAddress, login: &Login) -> Option<Endpoint> {
    let secure = PortKind::Secure
        .in_line(line)
        .filter(|_| login.connector.uses_tls());
    secure.or(line.client.as_ref()).cloned()
}

fn client_addresses(
    members: &Members,
    login: &Login,
) -> impl Iterator<Item = (u64, Endpoint)> + use<> {
    let lines = members.servers().iter().map(|(id, line)| {
        let client = client_port(line, login);
        (
            id.0,
            PeerAddress {
                client,
                ..line.clone()
            },
        )
    });
    let located = locate_members(lines, 0).into_iter();
    located.map(|member| (member.id, member.address))
}

/// Explains an error that another attempt would not fix.
fn permanent_problem(error: &anyhow::Error) -> Option<&'static str> {
    let RequestError::Rejected(code) = error.downcast_ref()? else {
        return None;
    };
    Some(match code {
        ErrorCode::NoAuth | ErrorCode::AuthFailed => {
            "permission denied; pass the credentials of the superuser with --auth"
        }
        ErrorCode::ReconfigDisabled => "reconfiguration is disabled; set reconfigEnabled=true",
        ErrorCode::BadArguments => "the leader rejected the list; its log has the reason",
        _ => return None,
    })
}
