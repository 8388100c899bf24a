//! The invariants of the replica model, each with its witness.
//!
//! The monitor and the observer check most of them on every step. Zab's invariants and the
//! fault-free suffix are evaluated on states.
//!
//! Spec: `spec/verification/replica-model.md`, `spec/invariants.toml`.

use crate::replica::state::World;
use crate::replica::violation::{
    COMMANDS, CONNECTIONS, EXACTLY_ONCE, FORWARDING, IN_ORDER, RECONFIG, RECOVERS, REFINEMENT,
    RESPONSES, SESSIONS, SNAPSHOTS, SURVIVE, SYNCHRONIZED, SYNCS, TRANSFER, TREE, UNINTERRUPTED,
    WARNED, ZAB,
};
use service::leader::NO_CXID;
use types::{Epoch, Zxid};
use znode::{SessionId, Txn, TxnBody};

/// An invariant with its witness.
pub struct Invariant {
    /// The name of the invariant in `spec/invariants.toml`.
    pub id: &'static str,
    /// The name of the witness.
    pub witness_id: &'static str,
    /// Returns whether a state exercises the invariant. It reads only the servers and the observer.
    pub(crate) witness: fn(&World) -> bool,
}

const fn invariant(
    id: &'static str,
    witness_id: &'static str,
    witness: fn(&World) -> bool,
) -> Invariant {
    Invariant {
        id,
        witness_id,
        witness,
    }
}

/// All invariants of the replica model.
pub const ALL: &[Invariant] = &[
    invariant(ZAB, "leader_replaced", |world| {
        world.observer.record.leaders.len() > 1
    }),
    invariant(REFINEMENT, "leader_established", |world| {
        !world.observer.record.leaders.is_empty()
    }),
    invariant(COMMANDS, "replica_restarted", |world| {
        world.servers.iter().any(|server| server.starts > 1)
    }),
    invariant(SYNCHRONIZED, "learner_lags", |world| {
        let mut all = world.running();
        all.any(|(_, state)| state.zab().serving() && !state.service().is_serving())
    }),
    invariant(UNINTERRUPTED, "second_period", |world| {
        let mut streams = world.services().filter_map(|service| service.stream());
        streams.any(|stream| stream.period > 1)
    }),
    invariant(CONNECTIONS, "read_only_entered", |world| {
        world.services().any(|service| service.is_read_only())
    }),
    invariant(TREE, "tree_recovered", |world| {
        let mut all = world.running();
        all.any(|(id, state)| world.server(id).starts > 1 && state.service().is_serving())
    }),
    invariant(SNAPSHOTS, "snapshot_taken", |world| {
        let mut disks = world.servers.iter().map(|server| &server.disk);
        disks.any(|disk| disk.history.snapshot().zxid > Zxid::ZERO)
    }),
    invariant(EXACTLY_ONCE, "writes_in_two_epochs", |world| {
        let mut epochs = write_epochs(world);
        epochs
            .next()
            .is_some_and(|first| epochs.any(|other| other > first))
    }),
    invariant(IN_ORDER, "two_writes_resent", |world| {
        writes_after_reattach(world) > 1
    }),
    invariant(SURVIVE, "write_survived_election", |world| {
        let status = world.status(0);
        status.is_open && status.waiting == 0 && writes_after_reattach(world) > 0
    }),
    invariant(WARNED, "expired_during_partition", |world| {
        let mut all = world.log().iter().map(|entry| &entry.txn.body);
        all.any(|body| matches!(body, TxnBody::CloseSession { .. }))
            && world.services().any(|it| it.now_ms() > 0)
    }),
    invariant(RESPONSES, "new_leader_responded", |world| {
        let status = world.status(0);
        status.is_open && status.waiting == 0 && write_epochs(world).any(|epoch| epoch > Epoch(1))
    }),
    invariant(SYNCS, "stale_leader_holds_sync", |world| {
        let last = world.log().last().map(|entry| entry.zxid.epoch());
        world.running().any(|(_, state)| {
            let is_stale = state.zab().is_leading() && state.zab().epoch() < last;
            is_stale && state.service().awaited_round().is_some()
        })
    }),
    invariant(FORWARDING, "window_full", |world| {
        world.services().any(|service| {
            let in_flight = service.forwarded_in_flight();
            in_flight.is_some_and(|(_, first, end)| end - first < service.unaccepted() as u64)
        })
    }),
    invariant(SESSIONS, "expired_by_new_leader", |world| {
        let mut later = world
            .log()
            .iter()
            .filter(|entry| entry.zxid.epoch() > Epoch(1));
        later
            .any(|it| it.txn.cxid == NO_CXID && matches!(it.txn.body, TxnBody::CloseSession { .. }))
    }),
    invariant(RECONFIG, "members_changed", |world| {
        world
            .log()
            .iter()
            .any(|entry| entry.txn.body == TxnBody::Activate)
    }),
    invariant(TRANSFER, "server_yields", |world| {
        world.running().any(|(_, state)| state.zab().yields)
    }),
    invariant(RECOVERS, "no_server_serves", |world| {
        !world.services().any(|service| service.is_serving())
    }),
];

/// Returns the ids of all invariants.
pub fn ids() -> Vec<&'static str> {
    ALL.iter().map(|invariant| invariant.id).collect()
}

/// Returns the number of requests that are committed after a connection has reattached in a later
/// epoch than the first.
fn writes_after_reattach(world: &World) -> usize {
    let later = world.log().iter().filter(|it| it.zxid.epoch() > Epoch(1));
    let is_fence = |txn: &Txn| txn.session == SessionId::default() && txn.cxid != NO_CXID;
    let rest = later.skip_while(|entry| !is_fence(&entry.txn));
    rest.filter(|entry| entry.txn.cxid > 0).count()
}

/// Returns the epoch of each committed request of a script.
fn write_epochs(world: &World) -> impl Iterator<Item = Epoch> {
    let requests = world.log().iter().filter(|entry| entry.txn.cxid > 0);
    requests.map(|entry| entry.zxid.epoch())
}
