//! The canonical form of a state.
//!
//! Epochs are renumbered 0, 1, 2, ... in their order, and the prefix that every server has is
//! trimmed from all histories. Two states may share a canonical form only if they have equivalent
//! futures.
//!
//! Spec: `spec/12-unbounded-model.md`.

use super::stable_prefix::{StablePrefix, stable_prefix, storages};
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
use zab::{Entry, Message, Role};

/// Transforms the states of one model, and caches the results.
#[derive(Clone, Copy)]
pub struct Quotient<'a> {
    pub environment: &'a Environment,
    pub cache: &'a QuotientCache,
}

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
    pub(super) responses: Cache<&'static Vec<&'static LocalStep>>,
}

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
    stable_prefix: StablePrefix,
}

/// The epochs that a state refers to, and the last zxid of the prefix to trim.
#[derive(Clone, Copy, Hash)]
pub struct Numbering {
    epochs: u64,
    promised: u64,
    cut: Zxid,
}

/// The information that renumbering retains.
#[derive(Clone, Copy)]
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

impl Quotient<'_> {
    /// Returns the canonical form of a state and the numbering that produced it.
    pub fn canonical(self, world: &World, retain: Retain) -> (World, Numbering) {
        let mut next = world.clone();
        let numbering = self.numbering(world, retain);
        let (to, by) = (numbering.numbers(), fingerprint(&numbering));
        if !numbering.is_canonical() {
            self.renumber_nodes(&mut next, &to, by);
        }
        self.renumber_record(&mut next, by, || {
            let mut record = to.record(&world.record, |epoch| numbering.epochs >> epoch.0 & 1 == 1);
            // Epochs before the latest one cannot start again, so their leaders do not matter.
            for (_, leaders) in record.leaders.iter_mut().rev().skip(1) {
                if !retain.leaders && leaders.len() == 1 {
                    *leaders = ServerSet::EMPTY;
                }
            }
            record
        });
        (next, numbering)
    }

    /// Increments `epoch` and all later epochs, which leaves the number `epoch` unused.
    pub fn with_gap_at(self, world: &World, epoch: Epoch) -> World {
        let to = mapping(move |known| Epoch(known.0 + u32::from(known >= epoch)));
        let (mut next, by) = (world.clone(), fingerprint(&("apart", epoch)));
        self.renumber_nodes(&mut next, &to, by);
        self.renumber_record(&mut next, by, || to.record(&world.record, |_| true));
        next
    }

    /// Renumbers the servers and their inboxes. `by` identifies `to` in the cache.
    fn renumber_nodes(
        self,
        world: &mut World,
        to: &Renumbering<impl Fn(Epoch) -> Epoch, impl Fn(Epoch) -> Epoch>,
        by: u64,
    ) {
        let envelope = |old: &Interned<Envelope>| {
            let message = to.message(&old.message)?;
            Some(Envelope { message, ..**old })
        };
        for node in &mut world.nodes {
            *node = self.cache.nodes.get(key(*node, by), || {
                let inbox = node.inbox.iter().filter_map(envelope).collect();
                let inbox = self.environment.intern_envelopes(inbox);
                self.intern(node.id, to.process(&node.process), inbox)
            });
        }
    }

    /// Renumbers the record of a state whose servers are already renumbered. A trimmed membership
    /// change remains in the snapshots, so the record lists it as proposed and delivered.
    fn renumber_record(self, world: &mut World, by: u64, renumbered: impl FnOnce() -> Record<u8>) {
        let process = world.nodes[0].process;
        let members = || {
            let entries = process.get().disk.history.snapshot().state.iter();
            entries
                .take_while(|entry| entry.zxid == Zxid::ZERO)
                .cloned()
        };
        let reconfiguration = self.environment.bounds.reconfigure;
        let first = reconfiguration.and_then(|_| members().next());
        let first = u64::from(first.map_or(0, |entry| entry.txn));
        let key = mix(by, first << 32 | u64::from(world.record.number()));
        world.record = self.cache.records.get(key, || {
            let mut record = renumbered();
            record.proposed.splice(..0, members());
            record.delivered.splice(..0, members());
            self.environment.intern_record(record)
        });
    }

    /// Returns the latest epoch that a canonical state refers to.
    pub fn latest_epoch(self, world: &World, retain: Retain) -> u32 {
        self.numbering(world, retain).epochs.ilog2()
    }

    fn numbering(self, world: &World, retain: Retain) -> Numbering {
        let cut = self.cut(world, retain);
        let (mut epochs, mut promised) = (1, 1);
        let mut later: SmallVec<[(Epoch, Epoch); 12]> = SmallVec::new();
        for summary in world.nodes.iter().map(|node| self.summary(*node, cut)) {
            epochs |= summary.epochs;
            promised |= summary.promised;
            later.extend_from_slice(&summary.later);
        }
        // Preserve the fact that the accepted epoch of a server is above its current epoch. Such a
        // server may be partway through synchronization with a later leader.
        later.sort_unstable_by_key(|(_, accepted)| *accepted);
        for (current, accepted) in later {
            let between = ((2 << accepted.0) - 1) & !((2 << current.0) - 1);
            if epochs & between == 0 {
                epochs |= 1 << accepted.0;
            }
        }
        // Always retain the epoch of the most recent leader.
        if let Some((last, _)) = world.record.leaders.last() {
            epochs |= 1 << last.0;
        }
        if retain.promises {
            epochs |= promised;
        }
        Numbering {
            epochs,
            promised,
            cut,
        }
    }

    /// Returns the last zxid of the prefix to trim from all histories.
    fn cut(self, world: &World, retain: Retain) -> Zxid {
        let prefix = |node: &Interned<Node>| &self.summary(*node, Zxid::ZERO).stable_prefix[..];
        let mut shared = prefix(&world.nodes[0]);
        for other in world.nodes[1..].iter().map(prefix) {
            shared = &shared[..shared.iter().zip(other).take_while(|(a, b)| a == b).count()];
        }
        // Trim the proposal of a membership change only together with its activation.
        let is_change = |entry: &Entry<u8>| transaction::is_change(entry.txn);
        if let Some(index) = shared.iter().rposition(is_change)
            && shared[index].txn != transaction::ACTIVATE
        {
            shared = &shared[..index];
        }
        let last = shared.iter().rfind(|entry| entry.zxid <= retain.after);
        last.map_or(Zxid::ZERO, |entry| entry.zxid)
    }

    /// Summarizes a node, assuming that all transactions up to `cut` are trimmed.
    fn summary(self, node: Interned<Node>, cut: Zxid) -> &'static NodeSummary {
        self.cache.summary.get(key(node, cut.0), || {
            let (seen, promised) = (Cell::new(0), Cell::new(0));
            let add = |all: &Cell<u64>, epoch: Epoch| {
                all.update(|all| all | 1 << epoch.0);
                epoch
            };
            let note = Renumbering {
                cut,
                epoch: |epoch| add(&seen, epoch),
                promised: |epoch| add(&promised, epoch),
            };
            note.process(&node.process);
            for envelope in &node.inbox {
                note.message(&envelope.message);
            }
            let pairs = storages(&node.process)
                .map(|storage| (storage.current_epoch, storage.accepted_epoch));
            Box::leak(Box::new(NodeSummary {
                epochs: seen.get(),
                promised: promised.get(),
                later: pairs
                    .filter(|(current, accepted)| accepted > current)
                    .collect(),
                stable_prefix: stable_prefix(&node),
            }))
        })
    }

    /// Clears the fields and messages of every node that no later step depends on.
    pub fn without_dead_fields(self, mut world: World) -> World {
        for node in &mut world.nodes {
            *node = self.cache.plain.get(key(*node, 0), || {
                let mut process = node.process.without_dead_fields();
                // A leader responds to every server, whether or not that server is in its active
                // set.
                if let Some(Role::Leading(leader)) = process.role_mut() {
                    let all = (1..=self.environment.size()).map(ServerId);
                    leader.active = all.filter(|id| *id != node.id).collect();
                }
                let mut inbox = node.inbox.clone();
                inbox.retain(|envelope| !matches!(envelope.message, Message::FollowerInfo(_)));
                self.intern(node.id, process, inbox)
            });
        }
        world
    }

    /// Sets the active learners of a leader to `learner` only, or to none.
    pub fn set_active_learner(self, node: &mut Interned<Node>, learner: Option<ServerId>) {
        let by = fingerprint(&("active learner", learner));
        *node = self.cache.nodes.get(key(*node, by), || {
            let mut process = node.process.process.clone();
            if let Some(Role::Leading(leader)) = process.role_mut() {
                leader.active = learner.into_iter().collect();
            }
            self.intern(node.id, process, node.inbox.clone())
        });
    }

    /// Replaces the accepted epoch of a server with `epoch`.
    pub fn set_accepted_epoch(self, node: &mut Interned<Node>, epoch: Epoch) {
        let to = Renumbering {
            cut: Zxid::ZERO,
            epoch: |known| known,
            promised: |_| epoch,
        };
        let mut process = to.process(&node.process).without_dead_fields();
        if let Some(Role::Looking(election)) = process.role_mut() {
            election.round = Round::default(); // The oracle does not use rounds.
        }
        *node = self.intern(node.id, process, node.inbox.clone());
    }

    /// Interns a node, after sorting its inbox and removing duplicates.
    pub fn intern(self, id: ServerId, mut process: Process, mut inbox: Inbox) -> Interned<Node> {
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
        let process = self.environment.intern_process(process);
        self.environment.intern_node(id, process, inbox)
    }
}

/// Returns the cache key for a change of a node. `by` identifies the change.
pub fn key(node: Interned<Node>, by: u64) -> u64 {
    mix(by, node.number().into())
}

/// Returns the renumbering that maps all epochs through `epoch` and trims nothing.
pub fn mapping<F: Fn(Epoch) -> Epoch + Copy>(epoch: F) -> Renumbering<F, F> {
    Renumbering {
        cut: Zxid::ZERO,
        epoch,
        promised: epoch,
    }
}
