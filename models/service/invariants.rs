//! The guarantees that the service gives to clients, as invariants of the service model.
//!
//! Some invariants are about the messages that a client receives. The state alone never violates
//! them, and the receiving step records a violation in the request log instead. Each invariant has
//! a witness, which shows that it does not hold vacuously.
//!
//! Spec: `spec/invariants.toml`.

use super::Model;
use super::diagnosis::{self, conditional, locals, pairs, sequential_names, trees};
use super::reference::Ret;
use super::state::{Budget, Waiting, World};
use znode::{ErrorCode, TxnBody};

/// An invariant with its witness.
pub struct Invariant {
    /// The name of the invariant in `spec/invariants.toml`.
    pub id: &'static str,
    /// Names the clients, servers and values that violate the invariant. Returns `None` if the
    /// state shows no violation.
    pub(super) violation: fn(&Model, &World) -> Option<String>,
    /// The name of the witness.
    pub witness_id: &'static str,
    /// Returns whether a state exercises the invariant.
    pub(super) witness: fn(&Model, &World) -> bool,
}

/// All invariants of the service.
pub const ALL: &[Invariant] = &[
    Invariant {
        id: "writes_linearizable",
        violation: diagnosis::writes_linearizable,
        witness_id: "writes_overlap",
        witness: |_, world| world.record.overlap(),
    },
    Invariant {
        id: "session_reads_monotonic",
        violation: diagnosis::detected_on_receipt,
        witness_id: "read_after_reconnect",
        witness: |_, world| world.ghosts().any(|ghost| ghost.read_after_reconnect),
    },
    Invariant {
        id: "session_reads_own_writes",
        violation: diagnosis::detected_on_receipt,
        witness_id: "own_write_read",
        witness: own_write_read,
    },
    Invariant {
        id: "requests_in_order",
        violation: diagnosis::requests_in_order,
        witness_id: "write_completed_before_another",
        witness: write_completed_before_another,
    },
    Invariant {
        id: "watch_event_before_data",
        violation: diagnosis::detected_on_receipt,
        witness_id: "event_received",
        witness: |_, world| world.ghosts().any(|ghost| ghost.event),
    },
    Invariant {
        id: "watch_fires_once",
        violation: diagnosis::detected_on_receipt,
        witness_id: "event_caught_up",
        witness: |_, world| world.ghosts().any(|ghost| ghost.event_caught_up),
    },
    Invariant {
        id: "persistent_watch_kept",
        violation: diagnosis::detected_on_receipt,
        witness_id: "persistent_event_after_reconnect",
        witness: |_, world| world.ghosts().any(|ghost| ghost.persistent_after_reconnect),
    },
    Invariant {
        id: "watch_respects_acl",
        violation: diagnosis::detected_on_receipt,
        witness_id: "change_hidden",
        witness: |_, world| world.ghosts().any(|ghost| ghost.change_hidden),
    },
    Invariant {
        id: "unused_deleted",
        violation: diagnosis::unused_deleted,
        witness_id: "unused_znode_removed",
        witness: |model, world| model.history(world.log).deletions().next().is_some(),
    },
    Invariant {
        id: "ephemerals_have_session",
        violation: diagnosis::ephemerals_have_session,
        witness_id: "ephemerals_deleted",
        witness: ephemerals_deleted,
    },
    Invariant {
        id: "local_owns_nothing",
        violation: diagnosis::local_owns_nothing,
        witness_id: "local_has_written",
        witness: |_, world| {
            let entries = &world.log.committed;
            locals(world).any(|(_, local)| entries.iter().any(|entry| entry.txn.session == local))
        },
    },
    Invariant {
        id: "sequence_unique",
        violation: diagnosis::sequence_unique,
        witness_id: "two_sequential",
        witness: |_, world| sequential_names(world).count() > 1,
    },
    Invariant {
        id: "conditional_once",
        violation: diagnosis::conditional_once,
        witness_id: "condition_failed",
        witness: |model, world| {
            conditional(model, world).any(|(.., ret)| *ret == Ret::Error(ErrorCode::BadVersion))
        },
    },
    Invariant {
        id: "multi_atomic",
        violation: diagnosis::multi_atomic,
        witness_id: "multi_seen",
        witness: |model, world| {
            let atomic = model.scenario().atomic;
            trees(world).any(|(_, _, tree)| atomic.iter().any(|path| tree.contains(path)))
        },
    },
    Invariant {
        id: "same_tree",
        violation: diagnosis::same_tree,
        witness_id: "two_at_one_zxid",
        witness: |_, world| pairs(world).any(|((_, zxid, _), _)| zxid > world.log.initial),
    },
    Invariant {
        id: "requests_complete",
        violation: diagnosis::requests_complete,
        witness_id: "waits_after_a_fault",
        witness: |model, world| {
            let mut connections = world.clients.iter().flat_map(|c| &c.connection);
            world.budget != Budget::of(&model.bounds)
                && connections.any(|c| !c.severed && !c.waiting.is_empty())
        },
    },
    Invariant {
        id: "no_session_leaks",
        violation: diagnosis::no_session_leaks,
        witness_id: "session_without_client",
        witness: |_, world| {
            let mut gone = world.clients.iter().filter(|c| c.connection.is_none());
            gone.any(|c| trees(world).any(|(.., tree)| tree.sessions().contains_key(&c.session)))
        },
    },
];

/// Returns the index of an invariant in [`ALL`].
///
/// # Panics
/// Panics if there is no invariant with this id.
pub(super) fn number(id: &str) -> usize {
    let index = ALL.iter().position(|invariant| invariant.id == id);
    index.expect("the invariant id must be in the list")
}

fn own_write_read(model: &Model, world: &World) -> bool {
    world.clients.iter().enumerate().any(|(number, client)| {
        let ops = model.ops(number);
        let completed = |i: usize| client.completed & 1 << i != 0;
        let write = (0..ops.len()).find(|i| completed(*i) && !ops[*i].is_read());
        write.is_some_and(|write| (write..ops.len()).any(|i| completed(i) && ops[i].is_read()))
    })
}

fn write_completed_before_another(_: &Model, world: &World) -> bool {
    world.clients.iter().any(|client| {
        let connection = client.connection.as_ref();
        match connection.and_then(|connection| connection.waiting.first()) {
            Some(Waiting::Op { number, behind }) => {
                *behind && client.completed & 1 << (number - 1) != 0
            }
            Some(Waiting::SetWatches) | None => false,
        }
    })
}

fn ephemerals_deleted(_: &Model, world: &World) -> bool {
    let mut entries = world.log.committed.iter();
    entries.any(|entry| match &entry.txn.body {
        TxnBody::CloseSession { ephemerals } => !ephemerals.is_empty(),
        _ => false,
    })
}
