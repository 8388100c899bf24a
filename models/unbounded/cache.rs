//! The cached functions of servers and inboxes, from which transitions are composed.
//!
//! A search has few distinct servers and inboxes compared with its states. Every function of one
//! server, of one inbox or of both is therefore computed once, and a transition consists almost
//! entirely of lookups. This module declares the results; the other modules compute them.

use super::action::{Action, RoleLoss};
use super::assumptions::{Assumptions, Broken};
use super::bounds::Bounds;
use super::draft::{Draft, MAX_SERVERS, Member, MessageSet, id_at, key};
use super::recent::RecentStates;
use super::stable_prefix::StablePrefix;
use crate::zab::model::Environment;
use crate::zab::properties::EvaluationCache;
use crate::zab::state::{CachedProcess, Envelope, Inbox, LocalStep, Node, Process};
use crate::zab::state::{RemoteEffect, World, sort_inbox};
use crate::zab::successors::SuccessorCache;
use search::intern::{Images, Interned, Interner};
use search::lossy_cache::Cache;
use smallvec::SmallVec;
use types::{Epoch, ServerId};
use verification::invariants::Record;
use zab::StateSummary;

/// Computes the transitions of one model with the caches of one search.
pub struct Quotient<'a> {
    pub environment: &'a Environment,
    pub(super) bounds: &'a Bounds,
    pub(super) assumptions: &'a Assumptions,
    pub(super) message_sets: &'a Interner<MessageSet>,
    pub(super) cache: &'a SearchCache,
    /// See [`Bounds::sorts_by_epoch`].
    pub(super) is_sorted: bool,
}

/// Declares [`SearchCache`] with one cache for each kind of result.
macro_rules! caches {
    ($($(#[$meta:meta])* $name:ident: $value:ty,)*) => {
        /// The caches for one search.
        #[derive(Default)]
        pub struct SearchCache {
            pub(super) bounded: SuccessorCache,
            pub(super) verdicts: EvaluationCache,
            pub(super) recent: RecentStates,
            $($(#[$meta])* pub(super) $name: Cache<$value>,)*
        }

        impl SearchCache {
            /// Enlarges the caches.
            pub fn grow(&mut self) {
                <Environment as search::engine::Expand>::grow_caches(&mut self.bounded);
                self.verdicts.grow();
                self.recent.grow();
                $(self.$name.grow();)*
            }
        }
    };
}

caches! {
    /// The inbox of a node.
    inbox_of: Interned<MessageSet>,
    /// The node of a server and an inbox.
    nodes: Interned<Node>,
    /// The actions of a node.
    actions: &'static NodeActions,
    /// The actions of a server that do not depend on its inbox.
    own_actions: &'static OwnActions,
    /// The result of an action on a server.
    steps: &'static CheckedStep,
    /// An inbox after a step of its own server or of a sender.
    received: Interned<MessageSet>,
    /// A server without its dead fields.
    plain: &'static Plain,
    /// The responses of a server to its inbox.
    responses: &'static Responses,
    /// A server and its inbox after pruning, for given active epochs.
    pruned: &'static Pruned,
    /// The stable prefix of a server with its inbox.
    prefixes: &'static StablePrefix,
    /// The epochs of a server, an inbox or a message, for a given trimmed prefix.
    epochs: &'static EpochUse,
    /// A server after a change that no handler makes, such as renumbering.
    processes: Interned<CachedProcess>,
    /// A renumbered inbox.
    inboxes: Interned<MessageSet>,
    /// A renumbered message, unless it is trimmed.
    envelopes: &'static Option<Interned<Envelope>>,
    /// A renumbered record.
    records: Interned<Record<u8>>,
    /// The FollowerInfo with a given sender, recipient and accepted epoch.
    follower_info: Interned<Envelope>,
}

/// The actions of one server with its inbox.
pub struct NodeActions {
    pub own: &'static OwnActions,
    /// The NewEpoch messages in the inbox.
    pub proposals: Vec<Interned<Envelope>>,
    /// The deliveries that can lead to another state.
    pub deliveries: Vec<Action>,
}

/// The actions of one server that do not depend on its inbox.
pub struct OwnActions {
    /// The ways in which the server can lose its role. The flag is set if it can then start an
    /// epoch by itself.
    pub losses: Vec<(RoleLoss, bool)>,
    /// The actions that leave the role unchanged.
    pub steps: Vec<Action>,
}

/// The result of an action on one server.
#[derive(Clone, Copy)]
pub struct CheckedStep {
    /// The step, or `None` if the action has no effect.
    pub step: Option<&'static LocalStep>,
    /// The assumption that the handlers break in this step, if any.
    pub broken: Option<&'static Broken>,
}

/// A server without its dead fields, and the facts about it that normalization reads.
pub struct Plain {
    pub process: Interned<CachedProcess>,
    pub accepted_epoch: Epoch,
    pub is_leading: bool,
    pub led: Option<LedEpoch>,
    /// The hash of the id and of `led`.
    pub led_hash: u64,
    /// The assumption that the handlers break in this state, if any.
    pub broken: Option<&'static Broken>,
    /// The responses that do not depend on the inbox, computed on first use.
    pub unprompted: std::sync::OnceLock<Vec<CheckedStep>>,
}

/// An epoch that a server leads or has proposed.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct LedEpoch {
    pub epoch: Epoch,
    /// The current epoch and last zxid of the leader when it proposed the epoch.
    pub had: StateSummary,
    /// Whether the epoch has started, which means that a quorum has promised it.
    pub has_started: bool,
}

/// The steps in which a server sends messages without changing its state.
#[derive(Default)]
pub struct Responses {
    /// The messages of all steps, with one effect for each recipient.
    pub effects: SmallVec<[RemoteEffect; 2]>,
    /// The steps that also change the record. Only a mutant has any.
    pub recorded: Vec<&'static LocalStep>,
    /// The first assumption that the handlers break for a message to the server.
    pub broken: Option<&'static Broken>,
}

/// A server and its inbox without the parts that can have no further effect.
pub struct Pruned {
    pub member: Member,
    /// Whether the server has a role that cannot make progress.
    pub is_idle: bool,
}

/// The epochs that a value refers to.
#[derive(Default)]
pub struct EpochUse {
    /// The epochs other than promises, as a bit mask.
    pub epochs: u64,
    /// The promised epochs, as a bit mask.
    pub promised: u64,
    /// The pairs (current epoch, accepted epoch) in the storage values of a server in which the
    /// accepted epoch is later.
    pub later: Vec<(Epoch, Epoch)>,
}

impl Quotient<'_> {
    /// Converts a state to the form that the other methods change.
    pub fn draft(&self, world: &World) -> Draft {
        let nodes = world.nodes.as_slice();
        let mut members = [self.member(nodes[0]); MAX_SERVERS];
        for index in 1..nodes.len() {
            members[index] = self.member(nodes[index]);
        }
        Draft {
            members,
            size: nodes.len(),
            record: world.record,
            budget: world.budget,
            broken: None,
        }
    }

    /// Converts a draft to a state.
    pub fn world(&self, draft: &Draft) -> World {
        let mut nodes = SmallVec::new();
        for index in 0..draft.size {
            nodes.push(self.node(id_at(index), draft.members[index]));
        }
        World::new(nodes, draft.record, draft.budget)
    }

    fn member(&self, node: Interned<Node>) -> Member {
        let intern = || self.message_set(node.inbox.clone());
        Member {
            process: node.process,
            inbox: self.cache.inbox_of.get(key(node, 0), intern),
        }
    }

    fn node(&self, id: ServerId, member: Member) -> Interned<Node> {
        self.cache.nodes.get(member.key(id.0.into()), || {
            let inbox = Inbox::from_slice(&member.inbox.all);
            self.environment.intern_node(id, member.process, inbox)
        })
    }

    /// Interns messages in any order.
    pub(super) fn message_set(&self, mut all: Inbox) -> Interned<MessageSet> {
        sort_inbox(&mut all);
        self.message_sets
            .intern(MessageSet::of(all), |_| Images::new())
    }

    /// Returns the inbox that results from `change`, without caching it.
    pub(super) fn changed_inbox(
        &self,
        inbox: Interned<MessageSet>,
        change: &mut dyn FnMut(&mut Inbox),
    ) -> Interned<MessageSet> {
        let mut all = Inbox::from_slice(&inbox.all);
        change(&mut all);
        if all == inbox.all {
            inbox
        } else {
            self.message_set(all)
        }
    }

    /// Returns the server that `change` makes of `process`. `by` identifies `change` in the cache.
    #[inline]
    pub(super) fn changed_process(
        &self,
        process: Interned<CachedProcess>,
        by: u64,
        change: &dyn Fn(&Process) -> Process,
    ) -> Interned<CachedProcess> {
        let find = || self.intern_changed(process, change(&process));
        self.cache.processes.get(key(process, by), find)
    }

    /// Interns `process`, which is a changed copy of `old`.
    pub(super) fn intern_changed(
        &self,
        old: Interned<CachedProcess>,
        mut process: Process,
    ) -> Interned<CachedProcess> {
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
        if process == old.process {
            old
        } else {
            self.environment.intern_process(process)
        }
    }
}

/// The cached changes of a server or an inbox besides renumbering.
#[derive(Clone, Copy)]
pub enum Change {
    AcceptedEpoch = 1,
    ActiveLearner,
    EndedPhase,
    Gap,
    OnlyAcks,
    Renaming,
}

impl Change {
    /// Returns the number that identifies this change with the given argument.
    pub fn with(self, argument: u32) -> u64 {
        (self as u64) << 32 | u64::from(argument)
    }
}

/// Moves a cached result to memory that is never freed.
pub fn leak<T>(value: T) -> &'static T {
    Box::leak(Box::new(value))
}
