//! A minimal znode server on the production [`Zab`] actor, which needs no runtime but stateright.
//!
//! [`Server`] adds two things to Zab: it reports each save as durable, and it lets clients set and
//! get znodes. It has no sessions, watches or parent znodes.
//! `models/check/examples/zab_stateright.rs` checks it with `ActorModel`. That example and
//! `check spawn zab` also run it over UDP.

use keepright_types::ServerId;
use keepright_types::quorum::Membership;
use keepright_zab::{Config, Payload, State, Storage, Timer, Zab};
use serde::{Deserialize, Serialize};
use stateright::actor::{Actor, Command, Id, Out};
use std::net::{SocketAddrV4, UdpSocket};
use std::{borrow::Cow, cmp::Ordering, fmt, io, mem, time::Duration};

/// The maximum size of a znode's path and data. A proposal must fit in one datagram.
const MAX_ZNODE_BYTES: usize = 256;

/// A message. Over UDP it is JSON, such as `{"Get":{"path":"/hello"}}` or `"Status"`.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Msg {
    /// Creates or replaces a znode. A repeated request is a second write.
    Set { path: String, data: String },
    /// Responds to `Set` when the write is committed.
    Committed { path: String, zxid: String },
    /// Reads the server's own copy of a znode. As in ZooKeeper, that copy can lag.
    Get { path: String },
    /// Responds to `Get`.
    Data(Option<String>),
    /// Asks for the server's leader.
    Status,
    /// Responds to `Status`.
    Leader(SocketAddrV4),
    /// Rejects a request.
    Error(String),
    /// Passes a write from a follower to the leader.
    Forward(Write),
    /// Carries a message of the protocol.
    Zab(keepright_zab::Message<Write>),
    /// Stands for a datagram that could not be parsed.
    #[serde(skip)]
    Invalid,
}

/// The transaction that Zab replicates.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Write {
    path: String,
    data: String,
    client: Id,
    /// The server that received the request, and that responds to it.
    origin: Id,
}

impl Payload for Write {
    type Txn = Self;
    type Snapshot = ();

    fn describe(write: &Self) -> String {
        format!("set {} {}", write.path, write.data)
    }
}

/// One server of an ensemble.
#[derive(Clone)]
pub struct Server {
    /// The actor that a keepright server runs.
    pub zab: Zab<Write>,
    /// Selects the timers that may fire. A model uses this to limit its number of states.
    pub has_timer: fn(Timer) -> bool,
}

impl Actor for Server {
    type Msg = Msg;
    type Timer = Timer;
    type State = State<Write>;
    type Storage = Storage<Write>;
    type Random = ();

    fn on_start(&self, id: Id, disk: &Option<Self::Storage>, out: &mut Out<Self>) -> Self::State {
        let mut commands = Out::new();
        let mut state = Cow::Owned(self.zab.on_start(id, disk, &mut commands));
        self.execute(id, &mut state, commands, out);
        state.into_owned()
    }

    fn on_msg(&self, id: Id, state: &mut Cow<Self::State>, src: Id, msg: Msg, out: &mut Out<Self>) {
        let error = |text: &str| Msg::Error(text.to_owned());
        let is_peer = self.zab.config.membership.voters.contains(server_id(src));
        let leader = state.leader(server_id(id)).filter(|_| state.serving());
        let input = match (msg, leader.map(Id::from)) {
            (Msg::Zab(message), _) if is_peer => keepright_zab::Msg::Peer(message),
            (Msg::Forward(write), _) if is_peer => keepright_zab::Msg::Propose(vec![write]),
            // Two servers must never exchange errors endlessly.
            (Msg::Error(_), _) => return,
            (_, None) => return out.send(src, error("this server has no leader; try again")),
            (Msg::Set { path, data }, _) if path.len() + data.len() > MAX_ZNODE_BYTES => {
                return out.send(
                    src,
                    error(&format!("the limit for a znode is {MAX_ZNODE_BYTES} bytes")),
                );
            }
            (Msg::Set { path, data }, Some(leader)) => {
                let write = Write {
                    path,
                    data,
                    client: src,
                    origin: id,
                };
                if leader != id {
                    return out.send(leader, Msg::Forward(write));
                }
                keepright_zab::Msg::Propose(vec![write])
            }
            (Msg::Get { path }, _) => {
                let last = committed(state).filter(|it| it.txn.path == path).last();
                return out.send(src, Msg::Data(last.map(|it| it.txn.data.clone())));
            }
            (Msg::Status, Some(leader)) => return out.send(src, Msg::Leader(leader.into())),
            _ => return out.send(src, error("expected Set, Get or Status as JSON")),
        };
        let before = state.committed();
        let mut commands = Out::new();
        self.zab.on_msg(id, state, src, input, &mut commands);
        self.execute(id, state, commands, out);
        // A server that is still synchronizing commits old writes, whose clients no longer wait.
        for entry in committed(state).filter(|it| leader.is_some() && it.zxid > before) {
            if entry.txn.origin == id {
                let path = entry.txn.path.clone();
                let zxid = entry.zxid.to_string();
                out.send(entry.txn.client, Msg::Committed { path, zxid });
            }
        }
    }

    fn on_timeout(&self, id: Id, state: &mut Cow<Self::State>, timer: &Timer, out: &mut Out<Self>) {
        let mut commands = Out::new();
        self.zab.on_timeout(id, state, timer, &mut commands);
        self.execute(id, state, commands, out);
    }
}

impl Server {
    /// Creates a server of an ensemble in which any majority of `voters` is a quorum.
    pub fn new(voters: &[Id]) -> Self {
        let voters = voters.iter().copied().map(server_id).collect();
        let zab = Zab::new(Config {
            peer_timeout: Duration::from_secs(1),
            establish_timeout: Duration::from_secs(2),
            ..Config::new(Membership::majority(voters)).without(keepright_zab::Feature::ALL)
        });
        let has_timer = |_| true;
        Self { zab, has_timer }
    }

    /// Passes Zab's commands to stateright. Stateright completes a save before it executes the next
    /// command, so Zab can continue at once with the messages that wait for that save.
    fn execute(
        &self,
        id: Id,
        state: &mut Cow<State<Write>>,
        mut commands: keepright_zab::Out<Write>,
        out: &mut Out<Self>,
    ) {
        while !commands.is_empty() {
            for command in mem::take(&mut commands) {
                match command {
                    Command::Save(storage) => {
                        out.save(storage);
                        self.zab
                            .on_msg(id, state, id, keepright_zab::Msg::Saved(1), &mut commands);
                    }
                    Command::Send(to, keepright_zab::Msg::Peer(message)) => {
                        out.send(to, Msg::Zab(message))
                    }
                    Command::SetTimer(timer, _) if !(self.has_timer)(timer) => {}
                    Command::SetTimer(timer, delay) => out.set_timer(timer, delay),
                    Command::CancelTimer(timer) => out.cancel_timer(timer),
                    Command::Send(..) | Command::ChooseRandom(..) => unreachable!("{command:?}"),
                }
            }
        }
    }
}

/// Returns the writes that a server knows to be committed, oldest first.
pub fn committed(state: &State<Write>) -> impl Iterator<Item = &keepright_zab::Entry<Write>> {
    let entries = state.storage.history.entries().iter();
    entries.take_while(|entry| entry.zxid <= state.committed())
}

/// Runs the `local` servers of `ensemble` over UDP until the process ends. Each one saves its state
/// in the working directory, in the file `ADDRESS.storage`. Stateright overwrites that file in
/// place and does not flush it, so a crash during a save or a power loss can destroy it.
///
/// # Errors
/// Fails if an address is in use, or if all servers have failed.
pub fn spawn(ensemble: &[SocketAddrV4], local: &[SocketAddrV4]) -> io::Result<()> {
    // Stateright would panic if it could not bind a socket.
    for address in local {
        UdpSocket::bind(address)
            .map_err(|error| io::Error::other(format!("cannot listen on {address}: {error}")))?;
    }
    let server = Server::new(&Vec::from_iter(ensemble.iter().copied().map(Id::from)));
    stateright::actor::spawn(
        |msg| Ok((serde_json::to_string(msg)? + "\n").into_bytes()),
        |bytes| Ok(serde_json::from_slice(bytes).unwrap_or(Msg::Invalid)),
        serde_json::to_vec,
        |bytes| serde_json::from_slice(bytes),
        local.iter().map(|it| (*it, server.clone())).collect(),
    )
    .map_err(|_| io::Error::other("the servers have failed"))
}

fn server_id(id: Id) -> ServerId {
    ServerId::from_actor(id).expect("an index or an IPv4 socket address is a valid server id")
}

/// Stateright shows this text in counterexamples and in the explorer.
impl fmt::Debug for Msg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Zab(message) => write!(f, "{message}"),
            _ => f.write_str(&serde_json::to_string(self).unwrap_or_default()),
        }
    }
}

/// `ActorModel` sorts its actions, so it needs an arbitrary order of messages.
impl Ord for Msg {
    fn cmp(&self, other: &Self) -> Ordering {
        let json = |msg| serde_json::to_vec(msg).ok();
        json(self).cmp(&json(other))
    }
}

impl PartialOrd for Msg {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
