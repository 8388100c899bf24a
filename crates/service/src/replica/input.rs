//! The inputs that a server's event loop passes to the replica.
//!
//! The event loop and journal replay both call [`Input::run`], so they drive the actor identically.
//!
//! Spec: `spec/server/server.md`.

use crate::capacity::Resources;
use crate::clock::Time;
use crate::replica::{State, Timer};
use crate::{ClientInput, Msg, PeerMsg, Replica, TreePayload};
use keepright_data::znode::SessionId;
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use keepright_types::version::Build;
use keepright_zab::Timer::{
    Candidate, Commit, Discovery, Establish, Fetch, Finalize, Heartbeat, LeaderTransfer, Peer,
    Penalty,
};
use keepright_zab::{DiskHealth, Storage};
use serde::{Deserialize, Serialize};
use stateright::actor::{Command, Out};

/// An input to the replica actor.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Input {
    /// The server starts with the recovered storage. This is always the first input, and occurs
    /// once.
    Start(Box<Storage<TreePayload>>),
    /// A message from another server.
    Peer(ServerId, PeerMsg),
    /// The given number of pending saves, oldest first, have become durable.
    Saved(usize),
    /// An input from a client connection, identified by its actor id.
    Client(u64, ClientInput),
    /// A timer has fired.
    Timeout(Timer),
    /// A new reading of the clocks. It precedes any input that depends on the time.
    Clock(Time),
    /// The set of servers to which this server has a working link in both directions.
    Links(ServerSet),
    /// A new measurement of the disk.
    Disk(DiskHealth),
    /// The set of servers with which a large message is making progress.
    Transferring(ServerSet),
    /// The set of servers to which this server is still sending a large amount of earlier data.
    Congested(ServerSet),
    /// Another server has contacted this one, and has reported whether it has data.
    Contact(keepright_zab::Contact),
    /// New measurements of the network.
    RoundTrips(keepright_zab::RoundTrips),
    /// The server is about to stop. If it leads, it transfers the leadership.
    Stopping,
    /// Several inputs that arrived together on one client connection.
    Pipeline(u64, Vec<ClientInput>),
    /// The runtime has output for these sessions, but their leases have ended.
    Renew(Vec<SessionId>),
    /// A process of this server has connected, and supports these versions. This precedes all
    /// messages of that process.
    Build(ServerId, Build),
    /// A new measurement of the memory and the disk space. The first one directly follows the start.
    Resources(Resources),
    /// An operator needs a snapshot of the current tree.
    TakeSnapshot,
    /// An operator needs all transactions that are committed by now.
    Sync,
}

/// The saves of a step, and its messages of the replication protocol with their recipients.
pub type ProtocolOutputs<'a> = (
    Vec<&'a Storage<TreePayload>>,
    Vec<(ServerId, &'a keepright_zab::Message<TreePayload>)>,
);

impl Replica {
    /// Returns the commands of a step that belong to the replication protocol, in order.
    pub fn protocol_outputs(out: &Out<Self>) -> ProtocolOutputs<'_> {
        let mut saves = Vec::new();
        let mut sent = Vec::new();
        for command in out.iter() {
            match command {
                Command::Save(save) => saves.push(save),
                Command::Send(to, Msg::Peer(PeerMsg::Zab(message))) => {
                    sent.extend(ServerId::from_actor(*to).map(|to| (to, message)));
                }
                _ => {}
            }
        }
        (saves, sent)
    }
}

impl Input {
    /// Wraps the next inputs of the client connection with the actor id `connection`.
    pub fn from_client(connection: u64, inputs: Vec<ClientInput>) -> Self {
        match <[_; 1]>::try_from(inputs) {
            Ok([input]) => Self::Client(connection, input),
            Err(inputs) => Self::Pipeline(connection, inputs),
        }
    }

    /// Returns a copy of the input with its sender, if it is a message of the replication protocol.
    pub fn protocol_message(&self) -> Option<(ServerId, keepright_zab::Message<TreePayload>)> {
        match self {
            Self::Peer(from, PeerMsg::Zab(message)) => Some((*from, message.clone())),
            _ => None,
        }
    }

    /// Passes the input to the actor and collects its commands in `out`.
    ///
    /// # Panics
    /// Panics if the first input is not [`Input::Start`].
    pub fn run(self, replica: &Replica, state: &mut Option<State>, out: &mut Out<Replica>) {
        match (self, state) {
            (Self::Start(storage), state) => *state = Some(replica.start(*storage, out)),
            (input, Some(state)) => replica.handle(state, input, out),
            (_, None) => panic!("the first input must be Start"),
        }
    }

    /// Describes the input in English, for logs and traces.
    pub fn describe(&self, server: ServerId) -> String {
        match self {
            Self::Start(storage) => {
                let current = storage.current_epoch;
                let accepted = storage.accepted_epoch;
                let last = storage.history.last_zxid();
                format!(
                    "server {server} starts with epochs {current}/{accepted}, history to {last}"
                )
            }
            Self::Peer(from, message) => {
                format!("server {server} receives {message} from server {from}")
            }
            Self::Saved(1) => format!("server {server}: its oldest pending save is durable"),
            Self::Saved(count) => {
                format!("server {server}: its {count} oldest pending saves are durable")
            }
            Self::Client(_, input) => client(server, input),
            Self::Pipeline(_, inputs) => format!(
                "a client sends {} requests to server {server}",
                inputs.len()
            ),
            Self::Contact(keepright_zab::Contact { peer, has_data }) => {
                let data = if *has_data { "has data" } else { "is empty" };
                format!("server {server} learns that server {peer} {data}")
            }
            Self::RoundTrips(all) => {
                format!("server {server} measures its round trips: {all:?}")
            }
            Self::Renew(all) => format!("server {server} renews {} sessions", all.len()),
            Self::Build(peer, _) => format!("server {server} learns the versions of server {peer}"),
            Self::Resources(it) => format!(
                "server {server} can hold {} bytes",
                it.capacity().data_bytes
            ),
            Self::TakeSnapshot => format!("server {server} takes a snapshot"),
            Self::Sync => format!("server {server} starts a sync for an operator"),
            Self::Stopping => format!("server {server} prepares to stop"),
            Self::Clock(_) => format!("server {server} reads its clock"),
            Self::Links(links) if links.is_empty() => {
                format!("server {server} has no working links")
            }
            Self::Links(links) => {
                let ids: Vec<_> = links.iter().map(|sid| sid.to_string()).collect();
                format!("server {server} has working links to: {}", ids.join(", "))
            }
            Self::Disk(health) => format!("server {server} measures its disk: {health:?}"),
            Self::Transferring(peers) => {
                format!("server {server} transfers large messages with {peers:?}")
            }
            Self::Congested(peers) if peers.is_empty() => {
                format!("server {server} has no congested links")
            }
            Self::Congested(peers) => {
                let ids: Vec<_> = peers.iter().map(|sid| sid.to_string()).collect();
                format!("server {server} has congested links to: {}", ids.join(", "))
            }
            Self::Timeout(timer) => match timer {
                Timer::Session => format!("server {server}: session tick"),
                Timer::Retransmit => format!("server {server} retransmits forwarded writes"),
                Timer::Jobs => format!("server {server} continues its paused jobs"),
                Timer::Sweep => format!("server {server} looks for unused znodes"),
                Timer::Accept => format!("server {server} acknowledges forwarded writes"),
                Timer::Zab(Fetch) => format!("server {server} checks for missing transactions"),
                Timer::Zab(Heartbeat) => format!("server {server} repeats its status"),
                Timer::Zab(Finalize) => format!("server {server} has waited for better votes"),
                Timer::Zab(Establish) => format!("server {server} is not established in time"),
                Timer::Zab(Candidate) => format!("server {server} has waited for its candidate"),
                Timer::Zab(Discovery) => format!("server {server} has waited for promises"),
                Timer::Zab(Penalty) => format!("server {server} ends its penalty"),
                Timer::Zab(LeaderTransfer) => {
                    format!("server {server} reviews its leader transfer")
                }
                Timer::Zab(Commit) => format!("server {server} has waited for a commit"),
                Timer::Zab(Peer(peer)) => {
                    format!("server {server} times out waiting for server {peer}")
                }
            },
        }
    }
}

fn client(server: ServerId, input: &ClientInput) -> String {
    match input {
        ClientInput::Connect { request, .. } => match request.session.0 {
            0 => format!("a client connects to server {server}"),
            _ => format!(
                "the client of session {} connects to server {server}",
                request.session
            ),
        },
        ClientInput::Request { request, .. } => {
            let whole = format!("{request:?}");
            let name = whole.split([' ', '(', '{']).next().unwrap_or_default();
            format!("a client sends {name} to server {server}")
        }
        ClientInput::Auth { result: Ok(_), .. } => {
            format!("a client authenticates at server {server}")
        }
        ClientInput::Auth { result: Err(_), .. } => {
            format!("a client fails to authenticate at server {server}")
        }
        ClientInput::Disconnected => format!("a client disconnects from server {server}"),
    }
}
