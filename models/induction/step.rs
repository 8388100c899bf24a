//! The inputs of a server, and the production actor that handles them.

use crate::state::{SERVERS, Server, others, subsets};
use types::quorum::{Membership, ServerSet};
use types::{ServerId, Zxid};
use verification::runtime::Runtime;
use verification::{CrashOutcome, Mutant, Writes};
use zab::{Config, Elections, Timer, Zab};

/// The index of an interned server or message.
pub type Number = u32;

/// An input to a server.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Input {
    /// The interned message with this number arrives.
    Arrives(Number),
    /// The election oracle names a leader.
    Elected(ServerId),
    /// A client sends a write.
    Write,
    Fires(Timer),
    /// All peer timers and the establish timer fire.
    AllTimeouts,
    /// The server takes a snapshot at this zxid. For a leader, the set lists its active learners.
    Snapshot(Zxid, ServerSet),
    /// The oldest save is durable.
    Saved,
    /// The server crashes and restarts from its disk.
    Crash(CrashOutcome),
}

/// Returns the actor that all servers run. All three servers vote.
pub fn actor(mutant: Mutant) -> Zab<Writes> {
    let config = Config {
        elections: Elections::External,
        retain: 0,
        ..Config::new(Membership::majority(SERVERS.into_iter().collect()))
    };
    Writes::actor(mutant, config)
}

/// Returns the runtime of server `id`.
pub fn runtime(zab: &Zab<Writes>, id: ServerId, pending_saves: bool) -> Runtime<'_> {
    Runtime {
        zab,
        id,
        pending_saves,
        checks_refinement: true,
        on_handled: &|_, _, _| {},
    }
}

/// Appends the inputs of a server other than messages and snapshots.
pub fn own_inputs(mutant: Mutant, server: &Server, all: &mut Vec<Input>) {
    all.extend([Input::Write, Input::AllTimeouts, Input::Saved]);
    all.extend(SERVERS.map(Input::Elected));
    all.extend(others(server.id).map(Timer::Peer).map(Input::Fires));
    all.extend([Timer::Establish, Timer::Heartbeat].map(Input::Fires));
    all.extend(server.crash_outcomes(mutant).map(Input::Crash));
}

/// Appends every snapshot that a server can take.
pub fn snapshots(server: &Server, all: &mut Vec<Input>) {
    let (state, history) = (server.state(), &server.state().storage.history);
    let sets = subsets(others(server.id).filter(|_| state.broadcast().is_some()));
    let entries = history.after(history.snapshot().zxid);
    for entry in entries.take_while(|entry| entry.zxid <= state.committed) {
        all.extend(
            sets.iter()
                .map(|set| Input::Snapshot(entry.zxid, set.clone())),
        );
    }
}
