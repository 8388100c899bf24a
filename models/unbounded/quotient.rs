//! One state for all that differ only in numbers.
//!
//! Spec: `spec/12-unbounded-model.md`, "The quotient". Epochs are called 0, 1, 2, ... in their order, and what every server has
//! is left out of all histories. What it must never do: take two states for one of which something else can become.

use super::stable_prefix::stable_prefix;
use crate::zab::model::Environment;
use crate::zab::node::{Inbox, Node};
use crate::zab::state::{Envelope, Process, World};
use crate::zab::transaction;
use crate::zab::transition::LocalStep;
use search::intern::{Interned, fingerprint, mix};
use search::lossy_cache::Cache;
use smallvec::SmallVec;
use std::cell::Cell;
use types::quorum::ServerSet;
use types::{Epoch, Round, ServerId, Zxid};
use zab::invariants::Record;
use zab::renumber::Numbers;
use zab::{Entry, Message, Role, State, Storage};

/// What a search remembers of the parts of states.
#[derive(Default)]
pub struct QuotientCache {
    /// A node without hearsay, by number.
    plain: Cache<Interned<Node>>,
    /// A node without the proposals of leaders that have gone.
    pub(super) current: Cache<Interned<Node>>,
    /// What a node tells, by its number and what is left out.
    summary: Cache<&'static NodeSummary>,
    /// A node with other numbers.
    nodes: Cache<Interned<Node>>,
    /// A record with other numbers.
    records: Cache<Interned<Record<u8>>>,
    /// What followers may say of the epochs that they have accepted.
    pub(super) follower_info: Cache<Interned<Envelope>>,
    /// The steps of a node that only say something.
    pub(super) responses: Cache<&'static Responses>,
}

/// Steps that leave a server as it is.
pub type Responses = Vec<&'static LocalStep>;

impl QuotientCache {
    /// Makes room for more.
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

/// What the numbers of a state depend on.
struct NodeSummary {
    /// The epochs that a server and the datagrams for it know of: a bit for each.
    epochs: u64,
    /// Those that it has promised.
    promised: u64,
    /// The epochs that it has taken over, with the later ones that it has promised then.
    later: SmallVec<[(Epoch, Epoch); 4]>,
    /// What all of its histories begin with, and what no datagram for it can make it lose.
    stable_prefix: SmallVec<[Entry<u8>; 4]>,
}

/// The epochs that are alive in a state, and the end of the beginning that all have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Numbering {
    pub epochs: u64,
    promised: u64,
    cut: Zxid,
}

/// What stays as it is when a state is settled.
#[derive(Clone, Copy, Debug)]
pub struct Retain {
    /// Whether epochs stay known that were promised and came to nothing.
    pub promises: bool,
    /// Whether it stays known who has led earlier epochs.
    pub leaders: bool,
    /// Transactions after this one stay, even if every server has them.
    pub after: Zxid,
}

impl Retain {
    /// For invariants: what can come to nothing, and what all have, makes no difference to them.
    pub const MINIMAL: Self = Self {
        promises: false,
        leaders: true,
        after: Zxid(u64::MAX),
    };
}

impl Numbering {
    /// Whether transactions are left out that were not before.
    pub fn trims(self) -> bool {
        self.cut > Zxid::ZERO
    }

    /// Whether nothing would change.
    fn is_canonical(self) -> bool {
        let all = self.epochs | self.promised;
        self.cut == Zxid::ZERO && self.epochs & (self.epochs + 1) == 0 && all == self.epochs
    }

    fn knows(self, epoch: Epoch) -> bool {
        self.epochs >> epoch.0 & 1 == 1
    }

    /// How many epochs are alive, but for the one before the first.
    pub fn alive(self) -> u32 {
        self.epochs.count_ones() - 1
    }

    fn numbers(self) -> Numbers<impl Fn(Epoch) -> Epoch, impl Fn(Epoch) -> Epoch> {
        let earlier = move |epoch: Epoch| self.epochs & ((1 << epoch.0) - 1);
        let until = move |epoch: Epoch| self.epochs & ((2 << epoch.0) - 1);
        Numbers {
            cut: self.cut,
            epoch: move |epoch| Epoch(earlier(epoch).count_ones()),
            promised: move |epoch| Epoch(until(epoch).count_ones() - 1),
        }
    }
}

/// The state without what may as well be otherwise.
pub fn without_hearsay(
    environment: &Environment,
    parts: &QuotientCache,
    mut world: World,
) -> World {
    for node in &mut world.nodes {
        *node = parts.plain.get(key(*node, 0), || plain(environment, *node));
    }
    world
}

/// The state in which the numbers of all that is alive follow each other, and how it came to that.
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
        let mut record = world.record.renumbered(&numbering.numbers(), known);
        // No epoch before the latest one is begun again: who has led it makes no difference.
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

/// The record of a world whose servers have other numbers already. What stays of a change of the members that is left out has been
/// proposed and delivered.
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

/// The state in which a number is free before `epoch` and what is later.
pub fn apart(
    environment: &Environment,
    parts: &QuotientCache,
    world: &World,
    epoch: Epoch,
) -> World {
    let later = |known: Epoch| match known < epoch {
        true => known,
        false => Epoch(known.0 + 1),
    };
    let to = Numbers {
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
    let record = || world.record.renumbered(&to, |_| true);
    next.record = with_members(environment, parts, &next, by, record);
    next
}

/// The epochs that anybody knows of in a settled state.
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
    // A change of the members is left out whole.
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
    // That a server has promised a later epoch than that which it has taken over must remain true: its history may be on the way
    // to another one.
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
    // Which leader was the last one stays known.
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

impl Process {
    /// The same without what no later step reads.
    pub fn without_hearsay(&self) -> Self {
        let unsaved = self.unsaved.iter().cloned();
        Self {
            disk: self.disk.clone().without_hearsay(),
            unsaved: unsaved.map(Storage::without_hearsay).collect(),
            state: self
                .state
                .clone()
                .map(|state| state.without_hearsay().with_normalized_storage()),
        }
    }
}

/// A server whose epochs have other numbers.
pub fn with_epochs(process: &Process, epoch: impl Fn(Epoch) -> Epoch + Copy) -> Process {
    let to = Numbers {
        cut: Zxid::ZERO,
        epoch,
        promised: epoch,
    };
    renumbered_process(process, &to)
}

/// A node without what may as well be otherwise.
fn plain(environment: &Environment, node: Interned<Node>) -> Interned<Node> {
    let process = &node.process.process;
    let others = (1..=environment.size()).map(ServerId);
    let others = others.filter(|id| *id != node.id).collect();
    let mut process = process.without_hearsay();
    // It answers each, whether it has heard of it or not.
    if let Some(Role::Leading(leader)) = process.state.as_mut().map(State::role_mut) {
        leader.active = others;
    }
    let inbox = node.inbox.iter().copied();
    let inbox = inbox.filter(|envelope| !matches!(envelope.message, Message::FollowerInfo(_)));
    intern(environment, node, process, inbox.collect())
}

/// A leader that hears of this learner alone, or of none.
pub fn with_active_learner(
    environment: &Environment,
    parts: &QuotientCache,
    node: Interned<Node>,
    learner: Option<ServerId>,
) -> Interned<Node> {
    let by = fingerprint(&("hearing", learner));
    parts.nodes.get(key(node, by), || {
        let mut process = node.process.process.clone();
        if let Some(Role::Leading(leader)) = process.state.as_mut().map(State::role_mut) {
            leader.active = learner.into_iter().collect();
        }
        intern(environment, node, process, node.inbox.clone())
    })
}

/// A server that has promised this epoch, whatever it had promised before.
pub fn with_accepted_epoch(
    environment: &Environment,
    node: Interned<Node>,
    epoch: Epoch,
) -> Interned<Node> {
    let to = Numbers {
        cut: Zxid::ZERO,
        epoch: |known| known,
        promised: |_| epoch,
    };
    let mut process = renumbered_process(&node.process, &to).without_hearsay();
    if let Some(Role::Looking(election)) = process.state.as_mut().map(State::role_mut) {
        election.round = Round::default(); // The election is held elsewhere.
    }
    intern(environment, node, process, node.inbox.clone())
}

fn renumbered(
    environment: &Environment,
    node: Interned<Node>,
    to: &Numbers<impl Fn(Epoch) -> Epoch, impl Fn(Epoch) -> Epoch>,
) -> Interned<Node> {
    let process = renumbered_process(&node.process, to);
    let inbox = node.inbox.iter().filter_map(|envelope| {
        let message = envelope.message.renumbered(to)?;
        Some(Envelope {
            message,
            ..**envelope
        })
    });
    let inbox = environment.intern_envelopes(inbox.collect());
    intern(environment, node, process, inbox)
}

fn renumbered_process(
    process: &Process,
    to: &Numbers<impl Fn(Epoch) -> Epoch, impl Fn(Epoch) -> Epoch>,
) -> Process {
    Process {
        disk: process.disk.renumbered(to),
        unsaved: process
            .unsaved
            .iter()
            .map(|save| save.renumbered(to))
            .collect(),
        state: process.state.as_ref().map(|state| state.renumbered(to)),
    }
}

/// The node with another process and inbox.
pub(super) fn intern(
    environment: &Environment,
    node: Interned<Node>,
    mut process: Process,
    mut inbox: Inbox,
) -> Interned<Node> {
    inbox.sort_by_key(|envelope| envelope.order());
    inbox.dedup();
    // One of two equal saves is enough. Otherwise promises that came to nothing would pile up before a disk that is slow.
    for index in (1..process.unsaved.len()).rev() {
        if process.unsaved[index] == process.unsaved[index - 1] {
            process.unsaved.remove(index);
            if let Some(state) = &mut process.state {
                state.forget_pending(index);
            }
        }
    }
    environment.intern_node(node.id, environment.intern_process(process), inbox)
}

impl NodeSummary {
    /// What a node tells if everything up to `cut` is left out.
    fn of(node: &Node, cut: Zxid) -> Self {
        let (seen, promised) = (Cell::new(0), Cell::new(0));
        let into = |all: &Cell<u64>, epoch: Epoch| {
            all.set(all.get() | 1 << epoch.0);
            epoch
        };
        let note = Numbers {
            cut,
            epoch: |epoch| into(&seen, epoch),
            promised: |epoch| into(&promised, epoch),
        };
        renumbered_process(&node.process, &note);
        for envelope in &node.inbox {
            envelope.message.renumbered(&note);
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
