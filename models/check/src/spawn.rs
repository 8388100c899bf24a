//! `check spawn`: runs the actors of a protocol over UDP, with stateright's runtime.
//!
//! Each server of Zab is a child process, so that the leader can be killed.

use crate::error::{Error, Result};
use crate::plain::Msg;
use clap::Args;
use keepright_platform::outln;
use keepright_protocols::spawn::bind;
use std::collections::BTreeMap;
use std::net::SocketAddrV4;
use std::process::{self, Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, io, thread};

/// The time after which the client repeats a request that has no response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// The time after which the client stops repeating a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The options of `check spawn`.
#[derive(Args)]
pub struct Spawn {
    /// The protocol to run: zab, or one of the teaching models in check list models
    protocol: String,
    /// Run only the Zab server at this address, until standard input ends
    #[arg(long, hide = true, requires = "voter")]
    server: Option<SocketAddrV4>,
    /// A voter of that server's ensemble
    #[arg(long, hide = true, requires = "server")]
    voter: Vec<SocketAddrV4>,
}

impl Spawn {
    pub fn run(&self) -> Result<()> {
        if let Some(kind) = keepright_protocols::find(&self.protocol) {
            return Ok(keepright_protocols::spawn::run(kind)?);
        }
        if self.protocol != "zab" {
            let others = keepright_protocols::ALL.iter().map(|kind| kind.info.name);
            return Err(Error::unknown(
                "protocol",
                &self.protocol,
                others.chain(["zab"]),
            ));
        }
        let result = match self.server {
            None => replace_the_leader(),
            Some(address) => {
                // The pipe closes when the parent ends, even if the parent is killed.
                thread::spawn(|| {
                    let _ = io::copy(&mut io::stdin(), &mut io::sink());
                    process::exit(0)
                });
                crate::plain::spawn(&self.voter, &[address])
            }
        };
        result.map_err(Error::io("cannot run Zab over UDP"))
    }
}

/// A server's process, which is killed when it is dropped.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts three servers, and shows that a committed write survives the loss of their leader.
fn replace_the_leader() -> io::Result<()> {
    let directory = tempfile::tempdir()?;
    let sockets = [bind()?, bind()?, bind()?];
    let addresses = sockets.map(|(_, address)| address);
    let mut servers = BTreeMap::new();
    outln!("Starting three servers. Each is a process that runs the Zab actor over UDP.");
    for address in addresses {
        let mut command = Command::new(env::current_exe()?);
        command.args(["spawn", "zab", &format!("--server={address}")]);
        command.args(addresses.map(|voter| format!("--voter={voter}")));
        command.current_dir(&directory).stdin(Stdio::piped());
        servers.insert(address, Server(command.spawn()?));
    }
    let leader = wait_for_leader(addresses[0], None)?;
    let followers = Vec::from_iter(addresses.into_iter().filter(|it| *it != leader));

    outln!("\nWriting a znode through a follower.");
    set(followers[0], "/hello", "world")?;

    outln!("\nKilling the leader {leader}. The other two servers elect a new leader.");
    servers.remove(&leader);
    wait_for_leader(followers[1], Some(leader))?;

    outln!("\nReading the znode from the other survivor, and writing it again.");
    let get = Msg::Get {
        path: "/hello".to_owned(),
    };
    let data = request(followers[1], &get, |it| matches!(it, Msg::Data(_)))?;
    if data != Msg::Data(Some("world".to_owned())) {
        return Err(io::Error::other(
            "a committed write was lost; please report this bug",
        ));
    }
    set(followers[1], "/hello", "again")?;
    outln!("\nThe committed write has survived its leader. A zxid is EPOCH.COUNTER.");
    Ok(())
}

/// Waits until `server` serves under a leader other than `former`, and returns that leader.
fn wait_for_leader(server: SocketAddrV4, former: Option<SocketAddrV4>) -> io::Result<SocketAddrV4> {
    let is_new = |it: &Msg| matches!(it, Msg::Leader(leader) if Some(*leader) != former);
    match request(server, &Msg::Status, is_new)? {
        Msg::Leader(leader) => Ok(leader),
        _ => unreachable!("no other response is accepted"),
    }
}

fn set(server: SocketAddrV4, path: &str, data: &str) -> io::Result<Msg> {
    let set = Msg::Set {
        path: path.to_owned(),
        data: data.to_owned(),
    };
    request(server, &set, |it| matches!(it, Msg::Committed { .. }))
}

/// Repeats a request until `accepts` accepts its response, and prints both.
fn request(server: SocketAddrV4, request: &Msg, accepts: impl Fn(&Msg) -> bool) -> io::Result<Msg> {
    let request = serde_json::to_string(request)?;
    outln!("  to   {server}  {request}");
    // A new socket cannot receive a late response to an earlier request.
    let (socket, _) = bind()?;
    socket.connect(server)?;
    socket.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    let began = Instant::now();
    let mut buffer = [0; 1024];
    while began.elapsed() < REQUEST_TIMEOUT {
        if socket.send(request.as_bytes()).is_ok()
            && let Ok(length) = socket.recv(&mut buffer)
            && let Ok(response) = serde_json::from_slice(&buffer[..length])
            && accepts(&response)
        {
            outln!("  from {server}  {}", serde_json::to_string(&response)?);
            return Ok(response);
        }
        thread::sleep(RETRY_INTERVAL);
    }
    Err(io::Error::other(format!(
        "{server} did not complete {request} within {REQUEST_TIMEOUT:?}; check that no firewall \
         blocks UDP on the loopback interface"
    )))
}
