//! The servers over which the induction ranges.

use std::ops::Deref;
use types::quorum::ServerSet;
use types::{ServerId, Zxid};
use verification::{Process, Writes};
use zab::{DurableMark, Role, Stage, State, StateSummary, Storage};

/// The three servers. Any two form a quorum.
pub const SERVERS: [ServerId; 3] = [ServerId(1), ServerId(2), ServerId(3)];

/// A running server.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Server {
    pub(crate) id: ServerId,
    pub(crate) process: Process,
}

impl Deref for Server {
    type Target = Process;
    fn deref(&self) -> &Process {
        &self.process
    }
}

impl Server {
    /// Creates server `id` from a running process, and normalizes the fields that do not affect
    /// later steps. A follower that has joined the epoch forgets the leader's earlier history. A
    /// leader whose epoch has started treats all peers as active, because it responds to all of
    /// them.
    pub fn normalized(id: ServerId, mut process: Process) -> Self {
        let current = process.state.as_ref().map(|s| s.storage.current_epoch);
        match process.role_mut() {
            Some(Role::Following(follower)) if follower.epoch == current => {
                follower.leader_summary = StateSummary::default();
                follower.promised = true;
            }
            Some(Role::Leading(leader)) if matches!(leader.stage, Stage::Broadcast(_)) => {
                leader.active = others(id).collect();
            }
            _ => {}
        }
        Self { id, process }
    }

    /// Returns the state of the actor.
    pub(crate) fn state(&self) -> &State<Writes> {
        self.process.state.as_ref().expect("the server is running")
    }

    /// Returns the last zxid of the history in memory.
    pub(crate) fn last(&self) -> Zxid {
        self.state().storage.history.last_zxid()
    }

    /// Returns the durable state followed by the pending saves.
    pub(crate) fn saves(&self) -> impl Iterator<Item = &Storage<Writes>> {
        std::iter::once(&self.disk).chain(&self.unsaved)
    }

    /// Returns whether the latest promise of the server is durable.
    pub(crate) fn has_saved_promise(&self) -> bool {
        self.disk.accepted_epoch == self.state().storage.accepted_epoch
    }
}

/// Creates the state of a server with the disk and the pending saves of `process`, and with this
/// commit point and role. No run needs to have reached it.
pub fn synthesized(process: &Process, committed: Zxid, role: &Role<Writes>) -> State<Writes> {
    let newest = process.unsaved.last().unwrap_or(&process.disk);
    State {
        committed,
        durable: process.mark(),
        pending: process.unsaved.iter().map(DurableMark::from).collect(),
        ..State::restored(newest.clone(), role.clone())
    }
}

/// Returns whether the servers that satisfy the predicate form a quorum.
pub fn is_quorum(is_it: impl Fn(ServerId) -> bool) -> bool {
    let servers = SERVERS.into_iter().filter(|id| is_it(*id));
    servers.count() * 2 > SERVERS.len()
}

/// Returns the peers of server `id`.
pub fn others(id: ServerId) -> impl Iterator<Item = ServerId> {
    SERVERS.into_iter().filter(move |other| *other != id)
}

/// Returns every subset of these servers.
pub fn subsets(servers: impl Iterator<Item = ServerId>) -> Vec<ServerSet> {
    let mut all = vec![ServerSet::EMPTY];
    for id in servers {
        for index in 0..all.len() {
            all.push(all[index].union(&ServerSet::of(id)));
        }
    }
    all
}
