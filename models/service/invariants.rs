//! The guarantees that the service gives to clients, as invariants of the service model.
//!
//! Some invariants are about the messages that a client receives. Their predicate here is always
//! true, and the receiving step records a violation in the request log instead. Each invariant has
//! a witness, which shows that it does not hold vacuously.
//!
//! Spec: `spec/invariants.toml`.

use super::oracle::Transaction;
use super::record::{SLOTS, slot};
use super::reference::Ret;
use super::script::Op;
use super::state::{Budget, Client, Waiting, World};
use super::{Model, diagnosis};
use std::collections::BTreeSet;
use types::{ServerId, Zxid};
use znode::{ErrorCode, Node, SessionId, Tree, TxnBody};

/// An invariant with its witness.
pub struct Invariant {
    /// The name of the invariant in `spec/invariants.toml`.
    pub id: &'static str,
    /// Returns whether a state satisfies the invariant.
    pub holds: fn(&Model, &World) -> bool,
    /// The name of the witness.
    pub witness_id: &'static str,
    /// Returns whether a state exercises the invariant.
    pub witness: fn(&Model, &World) -> bool,
    /// Names the clients, servers and values that violate the invariant. Returns `None` if the
    /// state shows no violation.
    pub explain: fn(&Model, &World) -> Option<String>,
}

/// All invariants of the service.
pub const ALL: &[Invariant] = &[
    Invariant {
        id: "writes_linearizable",
        holds: |model, world| world.record.is_linearizable(model.scenario()),
        witness_id: "writes_overlap",
        witness: |_, world| world.record.overlap(),
        explain: diagnosis::writes_linearizable,
    },
    Invariant {
        id: "session_reads_monotonic",
        holds: |_, _| true,
        witness_id: "read_after_reconnect",
        witness: |_, world| world.clients.iter().any(|c| c.ghost.read_after_reconnect),
        explain: diagnosis::detected_on_receipt,
    },
    Invariant {
        id: "session_reads_own_writes",
        holds: |_, _| true,
        witness_id: "own_write_read",
        witness: own_write_read,
        explain: diagnosis::detected_on_receipt,
    },
    Invariant {
        id: "requests_in_order",
        holds: in_order,
        witness_id: "write_completed_before_another",
        witness: write_completed_before_another,
        explain: diagnosis::requests_in_order,
    },
    Invariant {
        id: "watch_event_before_data",
        holds: |_, _| true,
        witness_id: "event_received",
        witness: |_, world| world.clients.iter().any(|c| c.ghost.event),
        explain: diagnosis::detected_on_receipt,
    },
    Invariant {
        id: "watch_fires_once",
        holds: |_, _| true,
        witness_id: "event_caught_up",
        witness: |_, world| world.clients.iter().any(|c| c.ghost.event_caught_up),
        explain: diagnosis::detected_on_receipt,
    },
    Invariant {
        id: "persistent_watch_kept",
        holds: |_, _| true,
        witness_id: "persistent_event_after_reconnect",
        witness: |_, world| {
            world
                .clients
                .iter()
                .any(|c| c.ghost.persistent_after_reconnect)
        },
        explain: diagnosis::detected_on_receipt,
    },
    Invariant {
        id: "watch_respects_acl",
        holds: |_, _| true,
        witness_id: "change_hidden",
        witness: |_, world| world.clients.iter().any(|c| c.ghost.change_hidden),
        explain: diagnosis::detected_on_receipt,
    },
    Invariant {
        id: "unused_deleted",
        holds: |model, world| model.history(world.log).deletions().all(Result::is_ok),
        witness_id: "unused_znode_removed",
        witness: |model, world| model.history(world.log).deletions().next().is_some(),
        explain: diagnosis::unused_deleted,
    },
    Invariant {
        id: "ephemerals_have_session",
        holds: |_, world| trees(world).all(|(_, _, tree)| owners_are_open(tree)),
        witness_id: "ephemerals_deleted",
        witness: ephemerals_deleted,
        explain: diagnosis::ephemerals_have_session,
    },
    Invariant {
        id: "local_owns_nothing",
        holds: |_, world| {
            let mut all = diagnosis::locals(world);
            all.all(|(_, session)| trees(world).all(|(.., tree)| knows_nothing_of(tree, session)))
        },
        witness_id: "local_has_written",
        witness: |_, world| {
            let mut all = diagnosis::locals(world);
            let entries = &world.log.committed;
            all.any(|(_, session)| entries.iter().any(|entry| entry.txn.session == session))
        },
        explain: diagnosis::local_owns_nothing,
    },
    Invariant {
        id: "sequence_unique",
        holds: |_, world| {
            let names = sequential_names(world);
            let different: BTreeSet<_> = names.iter().map(|(_, path)| path).collect();
            different.len() == names.len()
        },
        witness_id: "two_sequential",
        witness: |_, world| sequential_names(world).len() > 1,
        explain: diagnosis::sequence_unique,
    },
    Invariant {
        id: "conditional_once",
        holds: conditional_once,
        witness_id: "condition_failed",
        witness: |model, world| {
            conditional(model, world).any(|(.., ret)| ret == Ret::Error(ErrorCode::BadVersion))
        },
        explain: diagnosis::conditional_once,
    },
    Invariant {
        id: "multi_atomic",
        holds: |model, world| {
            let atomic = model.scenario().atomic;
            trees(world).all(|(_, _, tree)| {
                let count = atomic.iter().filter(|path| tree.contains(path)).count();
                count == 0 || count == atomic.len()
            })
        },
        witness_id: "multi_seen",
        witness: |model, world| {
            let atomic = model.scenario().atomic;
            trees(world).any(|(_, _, tree)| atomic.iter().any(|path| tree.contains(path)))
        },
        explain: diagnosis::multi_atomic,
    },
    Invariant {
        id: "same_tree",
        holds: |_, world| pairs(world).all(|((.., one), (.., two))| one == two),
        witness_id: "two_at_one_zxid",
        witness: |_, world| pairs(world).any(|((_, zxid, _), _)| zxid > world.log.initial),
        explain: diagnosis::same_tree,
    },
    Invariant {
        id: "requests_complete",
        holds: |model, world| model.suffix_result(world).completed,
        witness_id: "waits_after_a_fault",
        witness: |model, world| {
            let waits = |client: &Client| {
                let connection = client.connection.as_ref();
                connection.is_some_and(|c| !c.severed && !c.waiting.is_empty())
            };
            world.budget != Budget::of(&model.bounds)
                && world.clients.iter().any(|c| waits(c.get()))
        },
        explain: Model::find_stuck_request,
    },
    Invariant {
        id: "no_session_leaks",
        holds: |model, world| model.suffix_result(world).cleared,
        witness_id: "session_without_client",
        witness: |_, world| {
            let gone = world
                .clients
                .iter()
                .filter(|client| client.connection.is_none());
            let mut gone = gone.map(|client| client.session);
            gone.any(|session| {
                trees(world).any(|(.., tree)| tree.sessions().contains_key(&session))
            })
        },
        explain: Model::find_leaked_state,
    },
];

/// Returns the index of an invariant in [`ALL`].
///
/// # Panics
/// Panics if there is no invariant with this id.
pub fn number(id: &str) -> usize {
    let index = ALL.iter().position(|invariant| invariant.id == id);
    index.expect("the invariant id must be in the list")
}

/// Returns the tree of each running server, with its last applied zxid.
pub fn trees(world: &World) -> impl Iterator<Item = At> {
    world.ids().filter_map(|id| {
        let service = world.server(id).get().service.as_ref()?;
        Some((id, service.applied(), service.tree()))
    })
}

/// A server, its last applied zxid and its tree.
pub type At = (ServerId, Zxid, &'static Tree);

/// Returns every pair of servers that have applied the same zxid.
pub fn pairs(world: &World) -> impl Iterator<Item = (At, At)> {
    let all: Vec<At> = trees(world).collect();
    let pairs = (0..all.len()).flat_map(move |i| (0..i).map(move |j| (i, j)));
    let all: Vec<(At, At)> = pairs.map(|(i, j)| (all[i], all[j])).collect();
    all.into_iter().filter(|(one, two)| one.1 == two.1)
}

fn owners_are_open(tree: &Tree) -> bool {
    tree.walk().all(|(_, node)| !owner_is_gone(tree, &node))
}

/// Returns whether a znode is an ephemeral whose session has ended.
pub fn owner_is_gone(tree: &Tree, node: &Node<'_>) -> bool {
    node.is_ephemeral() && !tree.sessions().contains_key(&node.ephemeral_owner)
}

/// Returns whether `tree` contains neither the session nor any of its ephemerals.
pub fn knows_nothing_of(tree: &Tree, session: SessionId) -> bool {
    !tree.sessions().contains_key(&session) && tree.ephemerals(session).is_empty()
}

fn own_write_read(model: &Model, world: &World) -> bool {
    world.clients.iter().enumerate().any(|(number, client)| {
        let ops = model.ops(number);
        let completed = |i: usize| client.completed & 1 << i != 0;
        let write = (0..ops.len()).find(|i| completed(*i) && !ops[*i].is_read());
        write.is_some_and(|write| (write..ops.len()).any(|i| completed(i) && ops[i].is_read()))
    })
}

/// Checks that each session's writes are committed at most once and in request order. Also checks
/// that its last read saw exactly those of its writes that were sent earlier.
fn in_order(_: &Model, world: &World) -> bool {
    world.clients.iter().all(|client| {
        let mut last = 0;
        own_entries(world, client.get()).all(|entry| {
            let cxid = entry.txn.cxid;
            let follows = cxid > last;
            last = cxid;
            follows && client.ghost.read.is_none_or(|read| fits(entry, read))
        })
    })
}

/// Returns the committed transactions that a client has requested.
pub fn own_entries<'a>(
    world: &'a World,
    client: &'a Client,
) -> impl Iterator<Item = &'a Transaction> {
    world.log.committed.iter().filter(|entry| {
        // Handshakes use negative cxids, which no client request has.
        client.session != SessionId::default()
            && entry.txn.session == client.session
            && entry.txn.cxid > 0
    })
}

/// Returns whether a read, given as its xid and the zxid that it saw, is ordered correctly relative
/// to a write of the same client.
pub fn fits(entry: &Transaction, (xid, seen): (i32, Zxid)) -> bool {
    if entry.txn.cxid < xid {
        entry.zxid <= seen
    } else {
        entry.zxid > seen
    }
}

fn write_completed_before_another(_: &Model, world: &World) -> bool {
    world.clients.iter().any(|client| {
        let connection = client.connection.as_ref();
        let first = connection.and_then(|connection| connection.waiting.first());
        match first {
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

/// Returns the slot and the resulting path of each successful sequential create.
pub fn sequential_names(world: &World) -> Vec<(usize, &'static str)> {
    let requests = 0..world.clients.len() * usize::from(SLOTS);
    let reported = requests.filter_map(|slot| match world.record.get().ret(slot) {
        Some(Ret::Path(path)) => Some((slot, path.as_str())),
        _ => None,
    });
    reported
        .filter(|(_, path)| path.ends_with(|c: char| c.is_ascii_digit()))
        .collect()
}

/// Returns the slot, the path with its expected version, and the result of each completed set or
/// delete that expects a version.
pub fn conditional<'a>(
    model: &'a Model,
    world: &'a World,
) -> impl Iterator<Item = (usize, (&'static str, i32), Ret)> + 'a {
    (0..world.clients.len()).flat_map(move |client| {
        let ops = model.ops(client).iter().enumerate();
        ops.filter_map(move |(number, op)| match op {
            Op::Set(path, version) | Op::Delete(path, version) if *version >= 0 => {
                let index = slot(client, number as u8);
                let ret = world.record.ret(index)?;
                Some((index, (*path, *version), ret.clone()))
            }
            _ => None,
        })
    })
}

/// Checks that at most one write succeeds for each expected version of a znode. No scenario
/// recreates a znode whose version it checks.
fn conditional_once(model: &Model, world: &World) -> bool {
    let mut had = BTreeSet::new();
    conditional(model, world)
        .filter(|(.., ret)| !matches!(ret, Ret::Error(_)))
        .all(|(_, expected, _)| had.insert(expected))
}
