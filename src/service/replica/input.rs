//! The inputs of a replica: what the event loop of a server hands to it, one after the other.
//!
//! Spec: `spec/6-server.md`, "Event loop". What it must never do: reach the actor in another way than [`Input::run`], which
//! the replay of a journal uses too.

use crate::clock::Time;
use crate::replica::{State, Timer};
use crate::{ClientInput, Msg, PeerMsg, Replica, ZooKeeper};
use serde::{Deserialize, Serialize};
use stateright::actor::{Actor, Id, Out};
use types::ServerId;
use types::quorum::ServerSet;
use zab::Storage;

/// An input of the actor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Input {
    /// The server starts with what recovery found. The first input of a server, and only that.
    Start(Box<Storage<ZooKeeper>>),
    /// A message of another server.
    Peer(ServerId, PeerMsg),
    /// That many of the oldest pending saves are durable now.
    Saved(usize),
    /// A client connection brings something; it is named by its actor id.
    Client(u64, ClientInput),
    /// A timer has fired.
    Timeout(Timer),
    /// What the clocks say.
    Clock(Time),
    /// These servers hear this one, and it hears them.
    Links(ServerSet),
}

impl Input {
    /// Gives the input to the actor.
    ///
    /// # Panics
    /// If the server has not started: the caller's bug.
    pub fn run(self, replica: &Replica, state: &mut Option<State>, out: &mut Out<Replica>) {
        let id = Id::from(replica.config().sid);
        if let Self::Start(storage) = self {
            *state = Some(replica.on_start(id, &Some(*storage), out));
            return;
        }
        let state = state
            .as_mut()
            .expect("a server starts before anything else");
        let (src, msg) = match self {
            Self::Start(_) => return, // See above.
            Self::Timeout(timer) => return replica.handle_timeout(id, state, &timer, out),
            Self::Peer(peer, message) => (peer.into(), Msg::Peer(message)),
            Self::Saved(count) => (id, Msg::Saved(count)),
            Self::Clock(time) => (id, Msg::Clock(time)),
            Self::Links(links) => (id, Msg::Links(links)),
            Self::Client(connection, input) => (Id::from(connection as usize), Msg::Client(input)),
        };
        replica.handle(id, state, src, msg, out);
    }

    /// What happens to a server, as a sentence.
    pub fn describe(&self, server: ServerId) -> String {
        match self {
            Self::Start(storage) => {
                let (current, accepted) = (storage.current_epoch, storage.accepted_epoch);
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
            Self::Clock(_) => format!("server {server} reads its clock"),
            Self::Links(links) if links.is_empty() => {
                format!("server {server} and the others do not hear each other")
            }
            Self::Links(links) => {
                let ids = links.iter().map(|sid| sid.to_string());
                let ids = ids.collect::<Vec<_>>().join(", ");
                format!("server {server} and these servers hear each other: {ids}")
            }
            Self::Timeout(Timer::Session) => {
                format!("server {server} counts a tick of its sessions")
            }
            Self::Timeout(Timer::Retransmit) => format!("server {server} forwards writes again"),
            Self::Timeout(Timer::Zab(timer)) => match timer {
                zab::Timer::Heartbeat => format!("server {server} repeats its status"),
                zab::Timer::Finalize => format!("server {server} has waited for better votes"),
                zab::Timer::Establish => format!("server {server} is not established in time"),
                zab::Timer::Peer(peer) => {
                    format!("server {server} hears from server {peer} no more")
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
            format!("a client asks server {server}: {name}")
        }
        ClientInput::Auth { result: Ok(_), .. } => {
            format!("a client authenticates at server {server}")
        }
        ClientInput::Auth { result: Err(_), .. } => {
            format!("a client fails to authenticate at server {server}")
        }
        ClientInput::Disconnected => format!("a client leaves server {server}"),
    }
}
