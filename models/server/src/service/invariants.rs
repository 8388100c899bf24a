//! The guarantees that the service gives to clients, as invariants of the model.
//!
//! Some invariants are about steps, such as the receipt of a message. The state alone never
//! violates them, and the step records a violation in the request log instead. Each invariant has a
//! witness, which shows that it does not hold vacuously.
//!
//! Spec: `spec/invariants.toml`.

use super::Model;
use super::diagnosis::{self, conditional, locals, pairs, sequential_names, trees};
use super::log::is_expiry;
use super::record::Ret;
use super::replica::operators;
use super::scenario::{Layer, ticks};
use super::script::Op;
use super::state::World;
use keepright_data::znode::{ErrorCode, TxnBody};
use keepright_engine::explore::checked::{InvariantIds, ids};
use keepright_types::{Epoch, Zxid};

/// The parts of a state that an invariant and its witness may read, besides the scenario.
#[derive(Clone, Copy)]
pub(super) enum Footprint {
    /// The request log.
    Record,
    /// The clients and the replicated log.
    Clients,
    /// The replicated log and the session ids of the clients.
    Log,
    /// In addition, each server's last applied zxid, tree, snapshot and local sessions.
    Trees,
    /// In addition, the whole state of each server, and Zab's history variables.
    Servers,
    /// The whole state. The verdict is not cached.
    World,
}

/// An invariant with its witness.
pub struct Invariant {
    /// The name of the invariant in `spec/invariants.toml`.
    pub id: &'static str,
    /// The layers whose scenarios exercise the invariant.
    layers: &'static [Layer],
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

impl Invariant {
    pub fn ids(&self) -> InvariantIds {
        ids(self.id, self.witness_id)
    }
}

/// Returns the invariants that are checked on `layer`.
pub fn of(layer: Layer) -> impl Iterator<Item = &'static Invariant> {
    ALL.iter().filter(move |it| it.layers.contains(&layer))
}

const BOTH: &[Layer] = &[Layer::Oracle, Layer::Zab];
const ORACLE: &[Layer] = &[Layer::Oracle];
const ZAB: &[Layer] = &[Layer::Zab];

/// All invariants of the service.
pub const ALL: &[Invariant] = &[
    Invariant {
        id: "writes_linearizable",
        layers: BOTH,
        footprint: Footprint::Record,
        violation: diagnosis::writes_linearizable,
        witness_id: "writes_overlap",
        witness: |_, world| world.record.overlap(),
    },
    Invariant {
        id: "session_reads_monotonic",
        layers: BOTH,
        footprint: Footprint::Clients,
        violation: diagnosis::detected_by_step,
        witness_id: "read_after_reconnect",
        witness: |_, world| world.ghosts().any(|ghost| ghost.read_after_reconnect),
    },
    Invariant {
        id: "session_reads_own_writes",
        layers: BOTH,
        footprint: Footprint::Clients,
        violation: diagnosis::detected_by_step,
        witness_id: "own_write_read",
        witness: own_write_read,
    },
    Invariant {
        id: "requests_in_order",
        layers: BOTH,
        footprint: Footprint::Clients,
        violation: diagnosis::requests_in_order,
        witness_id: "response_within_pipeline",
        witness: |_, world| {
            world.clients.iter().any(|client| {
                client.completed != 0 && client.connection.iter().any(|it| it.waiting.len() > 1)
            })
        },
    },
    Invariant {
        id: "watch_event_before_data",
        layers: BOTH,
        footprint: Footprint::Clients,
        violation: diagnosis::detected_by_step,
        witness_id: "event_received",
        witness: |_, world| world.ghosts().any(|ghost| ghost.event),
    },
    Invariant {
        id: "watch_fires_once",
        layers: BOTH,
        footprint: Footprint::Clients,
        violation: diagnosis::detected_by_step,
        witness_id: "event_caught_up",
        witness: |_, world| world.ghosts().any(|ghost| ghost.event_caught_up),
    },
    Invariant {
        id: "persistent_watch_kept",
        layers: BOTH,
        footprint: Footprint::Clients,
        violation: diagnosis::detected_by_step,
        witness_id: "persistent_event_after_reconnect",
        witness: |_, world| world.ghosts().any(|ghost| ghost.persistent_after_reconnect),
    },
    Invariant {
        id: "watch_respects_acl",
        layers: BOTH,
        footprint: Footprint::Clients,
        violation: diagnosis::detected_by_step,
        witness_id: "change_hidden",
        witness: |_, world| world.ghosts().any(|ghost| ghost.change_hidden),
    },
    Invariant {
        id: "unused_deleted",
        layers: ORACLE,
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
        layers: BOTH,
        footprint: Footprint::Trees,
        violation: diagnosis::ephemerals_have_session,
        witness_id: "ephemerals_deleted",
        witness: ephemerals_deleted,
    },
    Invariant {
        id: "local_owns_nothing",
        layers: ORACLE,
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
        layers: ORACLE,
        footprint: Footprint::Record,
        violation: diagnosis::sequence_unique,
        witness_id: "two_sequential",
        witness: |_, world| sequential_names(world).count() > 1,
    },
    Invariant {
        id: "conditional_once",
        layers: ORACLE,
        footprint: Footprint::Record,
        violation: diagnosis::conditional_once,
        witness_id: "condition_failed",
        witness: |model, world| {
            conditional(model, world).any(|(.., ret)| *ret == Ret::Error(ErrorCode::BadVersion))
        },
    },
    Invariant {
        id: "multi_atomic",
        layers: ORACLE,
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
        layers: ORACLE,
        footprint: Footprint::Trees,
        violation: diagnosis::same_tree,
        witness_id: "two_at_one_zxid",
        witness: |_, world| pairs(world).any(|((_, zxid, _), _)| zxid > world.log.initial),
    },
    Invariant {
        id: "requests_complete",
        layers: BOTH,
        footprint: Footprint::World,
        violation: |model, world| model.find_failure(world, "requests_complete"),
        witness_id: "waits_after_a_fault",
        witness: |model, world| {
            let mut connections = world.clients.iter().flat_map(|c| &c.connection);
            world.budget != model.bounds.budget
                && connections.any(|c| !c.severed && !c.waiting.is_empty())
        },
    },
    Invariant {
        id: "no_session_leaks",
        layers: ORACLE,
        footprint: Footprint::World,
        violation: |model, world| model.find_failure(world, "no_session_leaks"),
        witness_id: "session_without_client",
        witness: |_, world| {
            let mut gone = world.clients.iter().filter(|c| c.connection.is_none());
            gone.any(|c| trees(world).any(|(.., tree)| tree.sessions().contains_key(&c.session)))
        },
    },
    Invariant {
        id: "results_match_reference",
        layers: BOTH,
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
        layers: BOTH,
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
        layers: ORACLE,
        footprint: Footprint::World,
        violation: diagnosis::detected_by_step,
        witness_id: "request_at_last_tick",
        witness: |_, world| {
            let shortest = || ticks(world.scenario.settings().timeouts_ms.0);
            let mut timers = world.clock.timers.iter();
            timers.any(|timer| timer.idle == shortest() && !timer.has_lapsed)
                && world.clients[0].sent > 0
        },
    },
    Invariant {
        id: "idle_session_expires",
        layers: ORACLE,
        footprint: Footprint::Trees,
        violation: diagnosis::detected_by_step,
        witness_id: "expired_by_ticks",
        witness: |_, world| world.scenario.has_ticks && expirations(world).next().is_some(),
    },
    Invariant {
        id: "connection_stays_open",
        layers: BOTH,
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
        layers: BOTH,
        footprint: Footprint::World,
        violation: diagnosis::handshakes_checked,
        witness_id: "handshake_without_leader",
        witness: |_, world| {
            let is_tested = world.scenario.tests_handshakes || world.scenario.connects_early;
            is_tested && world.services().any(|it| !it.is_serving())
        },
    },
    Invariant {
        id: "sync_sees_commits",
        layers: BOTH,
        footprint: Footprint::World,
        violation: diagnosis::detected_by_step,
        witness_id: "sync_on_lagging_server",
        witness: |_, world| {
            world.clients.iter().any(|client| {
                let service = || world.service(client.connection.as_ref()?.server);
                client
                    .floors
                    .iter()
                    .any(|(_, floor)| service().is_some_and(|it| it.applied() < *floor))
            })
        },
    },
    Invariant {
        id: "connections_need_service",
        layers: BOTH,
        footprint: Footprint::World,
        violation: diagnosis::detected_by_step,
        witness_id: "connection_held",
        witness: |_, world| {
            world
                .services()
                .any(|it| it.is_holding() && it.connections().next().is_some())
        },
    },
    Invariant {
        id: "zab_invariants_hold",
        layers: ZAB,
        footprint: Footprint::Servers,
        violation: |model, world| model.check_protocol(world).map(str::to_owned),
        witness_id: "leader_replaced",
        witness: |_, world| world.protocol.leaders.len() > 1,
    },
    Invariant {
        id: "refinement",
        layers: ZAB,
        footprint: Footprint::Servers,
        violation: diagnosis::detected_by_step,
        witness_id: "leader_established",
        witness: |_, world| !world.protocol.leaders.is_empty(),
    },
    Invariant {
        id: "zab_commands_unchanged",
        layers: ZAB,
        footprint: Footprint::Servers,
        violation: diagnosis::detected_by_step,
        witness_id: "replica_restarted",
        witness: |_, world| world.servers.iter().any(|server| server.starts > 1),
    },
    Invariant {
        id: "serves_only_synchronized",
        layers: ZAB,
        footprint: Footprint::Servers,
        violation: diagnosis::detected_by_step,
        witness_id: "learner_lags",
        witness: |_, world| {
            world
                .replicas()
                .any(|(_, state)| state.zab().serving() && !state.service().is_serving())
        },
    },
    Invariant {
        id: "serving_uninterrupted",
        layers: ZAB,
        footprint: Footprint::Servers,
        violation: diagnosis::detected_by_step,
        witness_id: "second_period",
        witness: |_, world| {
            world
                .services()
                .any(|it| it.stream().is_some_and(|stream| stream.period > 1))
        },
    },
    Invariant {
        id: "snapshots_on_schedule",
        layers: ZAB,
        footprint: Footprint::Servers,
        violation: diagnosis::detected_by_step,
        witness_id: "snapshot_taken",
        witness: |_, world| {
            world
                .servers
                .iter()
                .any(|server| diagnosis::snapshot(server).0 > Zxid::ZERO)
        },
    },
    Invariant {
        id: "session_gets_full_timeout",
        layers: ZAB,
        footprint: Footprint::Log,
        violation: diagnosis::detected_by_step,
        witness_id: "expired_by_new_leader",
        witness: |_, world| expirations(world).any(|zxid| zxid.epoch() > Epoch(1)),
    },
    Invariant {
        id: "forwarding_bounded",
        layers: ZAB,
        footprint: Footprint::Servers,
        violation: diagnosis::forwarding_bounded,
        witness_id: "window_full",
        witness: |_, world| {
            world.services().any(|service| {
                let in_flight = service.forwarded_in_flight();
                in_flight.is_some_and(|(_, first, end)| end - first < service.unaccepted() as u64)
            })
        },
    },
    Invariant {
        id: "reconfig_validated",
        layers: ZAB,
        footprint: Footprint::Log,
        violation: operators::reconfig_validated,
        witness_id: "members_changed",
        witness: |_, world| {
            world
                .log
                .committed
                .iter()
                .any(|entry| entry.txn.body == TxnBody::Activate)
        },
    },
    Invariant {
        id: "transfer_as_requested",
        layers: ZAB,
        footprint: Footprint::Servers,
        violation: operators::transfer_as_requested,
        witness_id: "leadership_transferred",
        witness: |_, world| {
            let mut ops = world.scenario.clients.iter().flat_map(|script| script.ops);
            world.protocol.leaders.len() > 1 && ops.any(|op| matches!(op, Op::MoveLeader(_)))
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

fn ephemerals_deleted(_: &Model, world: &World) -> bool {
    let mut entries = world.log.committed.iter();
    entries.any(|entry| match &entry.txn.body {
        TxnBody::CloseSession { ephemerals } => !ephemerals.is_empty(),
        _ => false,
    })
}

/// Returns the zxid of each committed expiry of a session.
fn expirations(world: &World) -> impl Iterator<Item = Zxid> {
    let entries = world.log.committed.iter();
    entries
        .filter(|entry| is_expiry(entry))
        .map(|entry| entry.zxid)
}
