//! The canonical form of a state.
//!
//! Epochs are renumbered 0, 1, 2, ... in their order, and the prefix that every server has is
//! trimmed from all histories. Two states may share a canonical form only if they have equivalent
//! futures.
//!
//! Spec: `spec/12-unbounded-model.md`.

use super::stable_prefix::stable_prefix;
use crate::zab::model::Environment;
use crate::zab::state::{Envelope, Inbox, LocalStep, Node, Process, World};
use crate::zab::transaction;
use search::intern::{Interned, fingerprint, mix};
use search::lossy_cache::Cache;
use smallvec::SmallVec;
use std::cell::Cell;
use types::quorum::ServerSet;
use types::{Epoch, Round, ServerId, Zxid};
use verification::invariants::Record;
use verification::renumber::Renumbering;
use zab::{Entry, Message, Role, State};

/// Caches of transformed nodes and records for one search.
#[derive(Default)]
pub struct QuotientCache {
    /// Nodes with their unread fields cleared, keyed by node.
    plain: Cache<Interned<Node>>,
    /// Nodes without irrelevant messages, keyed by node and active epochs.
    pub(super) current: Cache<Interned<Node>>,
    /// Node summaries, keyed by node and trimmed prefix.
    summary: Cache<&'static NodeSummary>,
    /// Renumbered nodes.
    nodes: Cache<Interned<Node>>,
    /// Renumbered records.
    records: Cache<Interned<Record<u8>>>,
    /// FollowerInfo messages, keyed by sender, recipient and accepted epoch.
    pub(super) follower_info: Cache<Interned<Envelope>>,
    /// The steps of each node that only send messages.
    pub(super) responses: Cache<&'static Responses>,
}

/// Steps that send messages and leave the server unchanged.
pub type Responses = Vec<&'static LocalStep>;

impl QuotientCache {
    /// Enlarges the caches.
    pub fn grow(&mut self) {
        self.plain.grow();
        self.current.grow();
        self.summary.grow();
        self.nodes.grow();
        self.records.grow();
        self.follower_info.grow();
        self.responses.grow();
    }
}

/// The facts about one node that determine the numbering of a state.
struct NodeSummary {
    /// The epochs that the server and its inbox refer to, as a bit mask.
    epochs: u64,
    /// The epochs that the server has promised, as a bit mask.
    promised: u64,
    /// The pairs (current epoch, accepted epoch) in its storage values in which the accepted epoch
    /// is later.
    later: SmallVec<[(Epoch, Epoch); 4]>,
    /// The prefix of its history that no message in flight can remove.
    stable_prefix: SmallVec<[Entry<u8>; 4]>,
}

/// The epochs that a state refers to, and the last zxid of the prefix to trim.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Numbering {
    pub epochs: u64,
    promised: u64,
    cut: Zxid,
}

/// The information that renumbering retains.
#[derive(Clone, Copy, Debug)]
pub struct Retain {
    /// Whether to retain promised epochs that never started.
    pub promises: bool,
    /// Whether to retain the leaders of earlier epochs in the record.
    pub leaders: bool,
    /// Transactions after this zxid are retained even if every server has them.
    pub after: Zxid,
}

impl Retain {
    /// The setting for safety checks. The invariants depend neither on promises for epochs that
    /// never start nor on the shared prefix.
    pub const MINIMAL: Self = Self {
        promises: false,
        leaders: true,
        after: Zxid(u64::MAX),
    };
}

impl Numbering {
    /// Returns whether this numbering trims any transaction.
    pub fn trims(self) -> bool {
        self.cut > Zxid::ZERO
    }

    /// Returns whether renumbering would change nothing.
    fn is_canonical(self) -> bool {
        let all = self.epochs | self.promised;
        self.cut == Zxid::ZERO && self.epochs & (self.epochs + 1) == 0 && all == self.epochs
    }

    fn knows(self, epoch: Epoch) -> bool {
        self.epochs >> epoch.0 & 1 == 1
    }

    /// Returns the number of epochs that the state refers to, not counting epoch 0.
    pub fn live_epochs(self) -> u32 {
        self.epochs.count_ones() - 1
    }

    fn numbers(self) -> Renumbering<impl Fn(Epoch) -> Epoch, impl Fn(Epoch) -> Epoch> {
        let earlier = move |epoch: Epoch| self.epochs & ((1 << epoch.0) - 1);
        let until = move |epoch: Epoch| self.epochs & ((2 << epoch.0) - 1);
        Renumbering {
            cut: self.cut,
            epoch: move |epoch| Epoch(earlier(epoch).count_ones()),
            promised: move |epoch| Epoch(until(epoch).count_ones() - 1),
        }
    }
}

/// Clears the fields and messages of every node that no later step depends on.
pub fn without_dead_fields(
    environment: &Environment,
    parts: &QuotientCache,
    mut world: World,
) -> World {
    for node in &mut world.nodes {
        *node = parts.plain.get(key(*node, 0), || plain(environment, *node));
    }
    world
}

/// Returns the canonical form of a state and the numbering that produced it.
pub fn canonical(
    environment: &Environment,
    parts: &QuotientCache,
    world: &World,
    retain: Retain,
) -> (World, Numbering) {
    let mut next = world.clone();
    let numbering = numbering(parts, &next, retain);
    let by = fingerprint(&numbering);
    if !numbering.is_canonical() {
        let to = numbering.numbers();
        for node in &mut next.nodes {
            let renumber = || renumbered(environment, *node, &to);
            *node = parts.nodes.get(key(*node, by), renumber);
        }
    }
    let known = |epoch| numbering.knows(epoch);
    let record = || {
        let mut record = numbering.numbers().record(&world.record, known);
        // Epochs before the latest one cannot start again, so their leaders do not matter.
        let over = record.leaders.iter_mut().rev().skip(1);
        over.filter(|_| !retain.leaders).for_each(|(_, leaders)| {
            if leaders.len() == 1 {
                *leaders = ServerSet::EMPTY;
            }
        });
        record
    };
    next.record = with_members(environment, parts, &next, by, record);
    (next, numbering)
}

/// Renumbers the record of a state whose servers are already renumbered. A trimmed membership
/// change remains in the snapshots, so the record lists it as proposed and delivered.
fn with_members(
    environment: &Environment,
    parts: &QuotientCache,
    world: &World,
    by: u64,
    renumbered: impl FnOnce() -> Record<u8>,
) -> Interned<Record<u8>> {
    let members = || {
        let snapshot = world.nodes[0].get().process.get().disk.history.snapshot();
        let all = snapshot.state.iter();
        all.take_while(|entry| entry.zxid == Zxid::ZERO).cloned()
    };
    let which = environment
        .bounds
        .reconfigure
        .and_then(|_| members().next());
    let which = u64::from(which.map_or(0, |entry| entry.txn));
    let key = mix(by, which << 32 | u64::from(world.record.number()));
    parts.records.get(key, || {
        let mut record = renumbered();
        record.proposed.splice(..0, members());
        record.delivered.splice(..0, members());
        environment.intern_record(record)
    })
}

/// Increments `epoch` and all later epochs, which leaves the number `epoch` unused.
pub fn apart(
    environment: &Environment,
    parts: &QuotientCache,
    world: &World,
    epoch: Epoch,
) -> World {
    let later = |known: Epoch| {
        if known < epoch {
            known
        } else {
            Epoch(known.0 + 1)
        }
    };
    let to = Renumbering {
        cut: Zxid::ZERO,
        epoch: later,
        promised: later,
    };
    let mut next = world.clone();
    let by = fingerprint(&("apart", epoch));
    for node in &mut next.nodes {
        *node = parts
            .nodes
            .get(key(*node, by), || renumbered(environment, *node, &to));
    }
    let record = || to.record(&world.record, |_| true);
    next.record = with_members(environment, parts, &next, by, record);
    next
}

/// Returns the epochs that a canonical state refers to, as a bit mask.
pub fn epochs(parts: &QuotientCache, world: &World, retain: Retain) -> u64 {
    numbering(parts, world, retain).epochs
}

pub fn key(node: Interned<Node>, by: u64) -> u64 {
    mix(by, node.number().into())
}

fn numbering(parts: &QuotientCache, world: &World, retain: Retain) -> Numbering {
    let summary = |node: Interned<Node>, cut: Zxid| {
        let find = || &*Box::leak(Box::new(NodeSummary::of(node.get(), cut)));
        parts.summary.get(key(node, cut.0), find)
    };
    let mut epoch_starts = world
        .nodes
        .iter()
        .map(|node| &summary(*node, Zxid::ZERO).stable_prefix);
    let first = epoch_starts.next().expect("there is a server");
    let stable_prefix = epoch_starts.fold(first.len(), |stable_prefix, other| {
        let same = first.iter().zip(other).take_while(|(a, b)| a == b);
        stable_prefix.min(same.count())
    });
    // Trim the proposal of a membership change only together with its activation.
    let is_change = |entry: &Entry<u8>| transaction::is_change(entry.txn);
    let last_change = first[..stable_prefix].iter().rposition(is_change);
    let open = last_change.filter(|index| first[*index].txn != transaction::ACTIVATE);
    let mut trimmed = first[..open.unwrap_or(stable_prefix)].iter().rev();
    let cut = trimmed
        .find(|entry| entry.zxid <= retain.after)
        .map_or(Zxid::ZERO, |entry| entry.zxid);
    let all = world.nodes.iter().map(|node| summary(*node, cut));
    let (mut epochs, promised) = all.clone().fold((1, 1), |(epochs, promised), summary| {
        (epochs | summary.epochs, promised | summary.promised)
    });
    // Preserve the fact that the accepted epoch of a server is above its current epoch. Such a
    // server may be partway through synchronization with a later leader.
    let mut later: SmallVec<[_; 12]> = all
        .flat_map(|summary| summary.later.iter().copied())
        .collect();
    later.sort_unstable_by_key(|(_, accepted)| *accepted);
    for (current, accepted) in later {
        let between = ((2 << accepted.0) - 1) & !((2 << current.0) - 1);
        if epochs & between == 0 {
            epochs |= 1 << accepted.0;
        }
    }
    // Always retain the epoch of the most recent leader.
    let last = world
        .record
        .leaders
        .last()
        .map_or(0, |(epoch, _)| 1 << epoch.0);
    let of_promises = if retain.promises { promised } else { 0 };
    Numbering {
        epochs: epochs | last | of_promises,
        promised,
        cut,
    }
}

/// Maps the epochs of a server through `epoch`.
pub fn with_epochs(process: &Process, epoch: impl Fn(Epoch) -> Epoch + Copy) -> Process {
    let to = Renumbering {
        cut: Zxid::ZERO,
        epoch,
        promised: epoch,
    };
    to.process(process)
}

/// Clears the fields and messages of a node that no later step depends on.
fn plain(environment: &Environment, node: Interned<Node>) -> Interned<Node> {
    let process = &node.process.process;
    let others = (1..=environment.size()).map(ServerId);
    let others = others.filter(|id| *id != node.id).collect();
    let mut process = process.without_dead_fields();
    // A leader responds to every server, whether or not that server is in its active set.
    if let Some(Role::Leading(leader)) = process.role_mut() {
        leader.active = others;
    }
    let inbox = node.inbox.iter().copied();
    let inbox = inbox.filter(|envelope| !matches!(envelope.message, Message::FollowerInfo(_)));
    intern(environment, node, process, inbox.collect())
}

/// Sets the active learners of a leader to `learner` only, or to none.
pub fn with_active_learner(
    environment: &Environment,
    parts: &QuotientCache,
    node: Interned<Node>,
    learner: Option<ServerId>,
) -> Interned<Node> {
    let by = fingerprint(&("hearing", learner));
    parts.nodes.get(key(node, by), || {
        let mut process = node.process.process.clone();
        if let Some(Role::Leading(leader)) = process.role_mut() {
            leader.active = learner.into_iter().collect();
        }
        intern(environment, node, process, node.inbox.clone())
    })
}

/// Replaces the accepted epoch of a server with `epoch`.
pub fn with_accepted_epoch(
    environment: &Environment,
    node: Interned<Node>,
    epoch: Epoch,
) -> Interned<Node> {
    let to = Renumbering {
        cut: Zxid::ZERO,
        epoch: |known| known,
        promised: |_| epoch,
    };
    let mut process = to.process(&node.process).without_dead_fields();
    if let Some(Role::Looking(election)) = process.role_mut() {
        election.round = Round::default(); // The oracle does not use rounds.
    }
    intern(environment, node, process, node.inbox.clone())
}

fn renumbered(
    environment: &Environment,
    node: Interned<Node>,
    to: &Renumbering<impl Fn(Epoch) -> Epoch, impl Fn(Epoch) -> Epoch>,
) -> Interned<Node> {
    let process = to.process(&node.process);
    let inbox = node.inbox.iter().filter_map(|envelope| {
        let message = to.message(&envelope.message)?;
        Some(Envelope {
            message,
            ..**envelope
        })
    });
    let inbox = environment.intern_envelopes(inbox.collect());
    intern(environment, node, process, inbox)
}

/// Interns a node with the id of `node` and the given process and inbox.
pub(super) fn intern(
    environment: &Environment,
    node: Interned<Node>,
    mut process: Process,
    mut inbox: Inbox,
) -> Interned<Node> {
    inbox.sort_by_key(|envelope| envelope.order());
    inbox.dedup();
    // Merge equal consecutive saves. Otherwise, promises for epochs that never start would
    // accumulate without limit on a slow disk.
    for index in (1..process.unsaved.len()).rev() {
        if process.unsaved[index] == process.unsaved[index - 1] {
            process.unsaved.remove(index);
            if let Some(state) = &mut process.state {
                state.pending.remove(index);
            }
        }
    }
    environment.intern_node(node.id, environment.intern_process(process), inbox)
}

impl NodeSummary {
    /// Summarizes a node, assuming that all transactions up to `cut` are trimmed.
    fn of(node: &Node, cut: Zxid) -> Self {
        let (seen, promised) = (Cell::new(0), Cell::new(0));
        let into = |all: &Cell<u64>, epoch: Epoch| {
            all.set(all.get() | 1 << epoch.0);
            epoch
        };
        let note = Renumbering {
            cut,
            epoch: |epoch| into(&seen, epoch),
            promised: |epoch| into(&promised, epoch),
        };
        note.process(&node.process);
        for envelope in &node.inbox {
            note.message(&envelope.message);
        }
        Self {
            epochs: seen.get(),
            promised: promised.get(),
            later: later(&node.process),
            stable_prefix: stable_prefix(node),
        }
    }
}

fn later(process: &Process) -> SmallVec<[(Epoch, Epoch); 4]> {
    let memory = process.state.as_ref().map(State::storage);
    let storages = memory
        .into_iter()
        .chain(&process.unsaved)
        .chain([&process.disk]);
    let epochs = storages.map(|storage| (storage.current_epoch, storage.accepted_epoch));
    epochs
        .filter(|(current, accepted)| accepted > current)
        .collect()
}
