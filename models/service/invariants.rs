//! The guarantees that the service gives to clients, as invariants of the service model.
//!
//! Some invariants are about steps, such as the receipt of a message. The state alone never
//! violates them, and the step records a violation in the request log instead. Each invariant has a
//! witness, which shows that it does not hold vacuously.
//!
//! Spec: `spec/invariants.toml`.

use super::Model;
use super::diagnosis::{self, conditional, locals, pairs, sequential_names, trees};
use super::record::Ret;
use super::state::{Budget, Waiting, World};
use service::leader::NO_CXID;
use znode::{ErrorCode, TxnBody};

/// The parts of a state that an invariant and its witness may read, besides the scenario.
#[derive(Clone, Copy)]
pub(super) enum Footprint {
    /// The request log.
    Record,
    /// The clients and the replicated log.
    Clients,
    /// The replicated log, the session ids of the clients, and the last applied zxid, the tree and
    /// the local sessions of each server.
    Trees,
    /// The whole state. The verdict is not cached.
    World,
}

/// An invariant with its witness.
pub struct Invariant {
    /// The name of the invariant in `spec/invariants.toml`.
    pub id: &'static str,
    /// The parts of a state on which the verdict depends.
    pub(super) footprint: Footprint,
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
        footprint: Footprint::Record,
        violation: diagnosis::writes_linearizable,
        witness_id: "writes_overlap",
        witness: |_, world| world.record.overlap(),
    },
    Invariant {
        id: "session_reads_monotonic",
        footprint: Footprint::Clients,
        violation: diagnosis::detected_by_step,
        witness_id: "read_after_reconnect",
        witness: |_, world| world.ghosts().any(|ghost| ghost.read_after_reconnect),
    },
    Invariant {
        id: "session_reads_own_writes",
        footprint: Footprint::Clients,
        violation: diagnosis::detected_by_step,
        witness_id: "own_write_read",
        witness: own_write_read,
    },
    Invariant {
        id: "requests_in_order",
        footprint: Footprint::Clients,
        violation: diagnosis::requests_in_order,
        witness_id: "write_completed_before_another",
        witness: write_completed_before_another,
    },
    Invariant {
        id: "watch_event_before_data",
        footprint: Footprint::Clients,
        violation: diagnosis::detected_by_step,
        witness_id: "event_received",
        witness: |_, world| world.ghosts().any(|ghost| ghost.event),
    },
    Invariant {
        id: "watch_fires_once",
        footprint: Footprint::Clients,
        violation: diagnosis::detected_by_step,
        witness_id: "event_caught_up",
        witness: |_, world| world.ghosts().any(|ghost| ghost.event_caught_up),
    },
    Invariant {
        id: "persistent_watch_kept",
        footprint: Footprint::Clients,
        violation: diagnosis::detected_by_step,
        witness_id: "persistent_event_after_reconnect",
        witness: |_, world| world.ghosts().any(|ghost| ghost.persistent_after_reconnect),
    },
    Invariant {
        id: "watch_respects_acl",
        footprint: Footprint::Clients,
        violation: diagnosis::detected_by_step,
        witness_id: "change_hidden",
        witness: |_, world| world.ghosts().any(|ghost| ghost.change_hidden),
    },
    Invariant {
        id: "unused_deleted",
        footprint: Footprint::Trees,
        violation: diagnosis::unused_deleted,
        witness_id: "unused_znode_removed",
        witness: |model, world| {
            model
                .history(world)
                .txns()
                .any(|txn| txn.deletion.is_some())
        },
    },
    Invariant {
        id: "ephemerals_have_session",
        footprint: Footprint::Trees,
        violation: diagnosis::ephemerals_have_session,
        witness_id: "ephemerals_deleted",
        witness: ephemerals_deleted,
    },
    Invariant {
        id: "local_owns_nothing",
        footprint: Footprint::Trees,
        violation: diagnosis::local_owns_nothing,
        witness_id: "local_has_written",
        witness: |_, world| {
            let entries = &world.log.committed;
            locals(world).any(|(_, local)| entries.iter().any(|entry| entry.txn.session == local))
        },
    },
    Invariant {
        id: "sequence_unique",
        footprint: Footprint::Record,
        violation: diagnosis::sequence_unique,
        witness_id: "two_sequential",
        witness: |_, world| sequential_names(world).count() > 1,
    },
    Invariant {
        id: "conditional_once",
        footprint: Footprint::Record,
        violation: diagnosis::conditional_once,
        witness_id: "condition_failed",
        witness: |model, world| {
            conditional(model, world).any(|(.., ret)| *ret == Ret::Error(ErrorCode::BadVersion))
        },
    },
    Invariant {
        id: "multi_atomic",
        footprint: Footprint::Trees,
        violation: diagnosis::multi_atomic,
        witness_id: "multi_seen",
        witness: |_, world| {
            let atomic = world.scenario.atomic;
            trees(world).any(|(_, _, tree)| atomic.iter().any(|path| tree.contains(path)))
        },
    },
    Invariant {
        id: "same_tree",
        footprint: Footprint::Trees,
        violation: diagnosis::same_tree,
        witness_id: "two_at_one_zxid",
        witness: |_, world| pairs(world).any(|((_, zxid, _), _)| zxid > world.log.initial),
    },
    Invariant {
        id: "requests_complete",
        footprint: Footprint::World,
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
        footprint: Footprint::World,
        violation: diagnosis::no_session_leaks,
        witness_id: "session_without_client",
        witness: |_, world| {
            let mut gone = world.clients.iter().filter(|c| c.connection.is_none());
            gone.any(|c| trees(world).any(|(.., tree)| tree.sessions().contains_key(&c.session)))
        },
    },
    Invariant {
        id: "results_match_reference",
        footprint: Footprint::Record,
        violation: diagnosis::detected_by_step,
        witness_id: "request_failed",
        witness: |_, world| {
            world
                .record
                .sent_requests()
                .any(|(_, request)| matches!(request.ret, Some(Ret::Error(_))))
        },
    },
    Invariant {
        id: "tree_matches_reference",
        footprint: Footprint::Trees,
        violation: diagnosis::tree_matches_reference,
        witness_id: "request_changed_tree",
        witness: |model, world| {
            let mut txns = model.history(world).txns();
            txns.any(|txn| txn.result.is_some() && !txn.reference.changes.is_empty())
        },
    },
    Invariant {
        id: "active_session_survives",
        footprint: Footprint::World,
        violation: diagnosis::detected_by_step,
        witness_id: "request_at_last_tick",
        witness: |_, world| {
            let shortest = || super::script::ticks(world.scenario.settings().timeouts_ms.0);
            let mut timers = world.clock.timers.iter();
            timers.any(|timer| timer.idle == shortest() && !timer.has_lapsed)
                && world.clients[0].sent > 0
        },
    },
    Invariant {
        id: "idle_session_expires",
        footprint: Footprint::Trees,
        violation: diagnosis::detected_by_step,
        witness_id: "expired_by_ticks",
        witness: |_, world| {
            let mut txns = world.log.committed.iter().map(|entry| &entry.txn);
            world.scenario.has_ticks
                && txns.any(|txn| {
                    txn.cxid == NO_CXID && matches!(txn.body, TxnBody::CloseSession { .. })
                })
        },
    },
    Invariant {
        id: "connection_stays_open",
        footprint: Footprint::Clients,
        violation: diagnosis::detected_by_step,
        witness_id: "connection_closed",
        witness: |_, world| {
            world
                .clients
                .iter()
                .any(|client| client.ended && client.connection.is_none())
        },
    },
    Invariant {
        id: "handshakes_checked",
        footprint: Footprint::World,
        violation: diagnosis::handshakes_checked,
        witness_id: "handshake_without_leader",
        witness: |_, world| {
            let is_looking = |id| {
                world
                    .service(id)
                    .is_some_and(|service| !service.is_serving())
            };
            world.scenario.tests_handshakes && world.ids().any(is_looking)
        },
    },
];

fn own_write_read(model: &Model, world: &World) -> bool {
    world.clients.iter().enumerate().any(|(number, client)| {
        let ops = model.ops(world, number);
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
                *behind && *number > 0 && client.completed & 1 << (number - 1) != 0
            }
            Some(Waiting::SetWatches | Waiting::Auth) | None => false,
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
