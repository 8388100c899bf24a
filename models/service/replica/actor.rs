//! The production replica as the model runs it, and the constants that its monitors rely on.

use service::clock::Time;
use service::replica::{State, Timer};
use service::{ClientOutput, Config, Input, Msg, PeerMsg, Replica, ZooKeeper};
use stateright::actor::{Command, Id, Out};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use types::ServerId;
use zab::{Entry, Storage};
use znode::{AuthId, Txn};

/// The first reading of the clocks. Only the scenarios with real time have others.
pub const NOW: Time = Time {
    stamp_ms: 1000,
    elapsed_ms: 0,
};
/// A transaction with its zxid.
pub type Transaction = Entry<Arc<Txn>>;

/// A command of the replica to its runtime.
#[derive(Debug, PartialEq)]
pub enum Output {
    /// Sends a message to a server.
    Peer(ServerId, PeerMsg),
    /// Sends a message to a client.
    Client(Id, ClientOutput),
    /// Starts a timer.
    SetTimer(Timer, Range<Duration>),
    /// Stops a timer.
    CancelTimer(Timer),
    /// Requests a save.
    Save(Storage<ZooKeeper>),
}

/// The actor of one incarnation of a server.
pub struct Actor {
    /// The actor that runs, which may have a mutant injected.
    pub replica: Replica,
    /// The configuration that the scenario specifies.
    pub config: Config,
}

/// Passes an input to a replica and returns its commands, except those that are only logged.
pub fn run(replica: &Replica, state: &mut Option<State>, input: Input) -> Vec<Output> {
    let mut out = Out::new();
    input.run(replica, state, &mut out);
    let convert = |command| match command {
        Command::Send(to, Msg::Peer(message)) => {
            Some(Output::Peer(ServerId::from_actor(to)?, message))
        }
        Command::Send(to, Msg::ToClient(output)) => Some(Output::Client(to, output)),
        Command::SetTimer(timer, range) => Some(Output::SetTimer(timer, range)),
        Command::CancelTimer(timer) => Some(Output::CancelTimer(timer)),
        Command::Save(storage) => Some(Output::Save(storage)),
        Command::Send(..) | Command::ChooseRandom(..) => None,
    };
    out.into_iter().filter_map(convert).collect()
}

/// Returns the identity of the superuser.
pub fn superuser() -> AuthId {
    AuthId::new("super", "")
}

/// The size of [`WRITE`] in bytes, as the window of forwarded writes counts it.
pub(crate) const WRITE_BYTES: usize = 3;

/// The number of session ticks in syncLimit.
pub(crate) const SYNC_LIMIT_TICKS: u8 = 3;
