//! The replication layer of the model `replica`: Zab, with its own election.
//!
//! Each server is the production [`Replica`]. The model drives it through [`Input::run`], as the
//! server's event loop does.
//!
//! Spec: `spec/verification/service-model.md`.

mod actions;
pub mod catalogue;
mod fault_free;
pub(crate) mod operators;
mod protocol;
mod step;

use crate::service::steps::Output;
use keepright_service::clock::Time;
use keepright_service::replica::State;
use keepright_service::{Config, Input, Msg, Replica, TreePayload};
use keepright_types::ServerId;
use keepright_zab::Storage;
use stateright::actor::{Command, Out};

/// The reading of the clocks, which stand still in this model.
pub const NOW: Time = Time {
    stamp_ms: 1000,
    elapsed_ms: 0,
};

/// The number of session ticks in syncLimit.
pub(crate) const SYNC_LIMIT_TICKS: u8 = 3;

/// The production replica with its disk.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Node {
    /// The storage that would survive a crash.
    pub(crate) disk: Storage<TreePayload>,
    /// The saves that are not durable yet, oldest first.
    unsaved: Vec<Storage<TreePayload>>,
    /// The state of the production actor, or `None` while the server is down.
    pub(crate) state: Option<State>,
}

/// The interned values and the cached results of this layer.
#[derive(Default)]
pub(crate) struct Cache {
    steps: step::Cache,
    network: actions::Cache,
    protocol: protocol::Cache,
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
        Command::Send(to, Msg::Output(keepright_service::Output::ToClient(output))) => {
            Some(Output::Client(to, output))
        }
        Command::SetTimer(timer, range) => Some(Output::SetTimer(timer, range)),
        Command::CancelTimer(timer) => Some(Output::CancelTimer(timer)),
        Command::Save(storage) => Some(Output::Save(storage)),
        Command::Send(..) | Command::ChooseRandom(..) => None,
    };
    out.into_iter().filter_map(convert).collect()
}

/// Returns the line of the server `id` in a member list, followed by a comma.
pub(crate) fn line(id: u8, is_observer: bool) -> String {
    let host = char::from(b'a' + id - 1);
    let role = if is_observer { ":observer" } else { "" };
    format!("server.{id}={host}:1:2{role};9,")
}
