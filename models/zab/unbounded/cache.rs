//! The cached functions of servers and inboxes, from which transitions are composed.
//!
//! A search has few distinct servers and inboxes compared with its states. Every function of one
//! server, of one inbox or of both is therefore computed once, and a transition consists almost
//! entirely of lookups. `member.rs` declares the results; the other modules compute them.

use super::assumptions::Assumptions;
use super::bounds::Bounds;
use super::draft::{Draft, MAX_SERVERS, key};
use super::member::{
    CheckedStep, EpochUse, Member, Numbers, OwnActions, Plain, Responses, Sequence,
};
use crate::bounded::model::Environment;
use crate::bounded::properties::EvaluationCache;
use crate::bounded::state::{CachedProcess, Envelope, Inbox, Node, Process, World, sort_inbox};
use search::intern::{Images, Interned, Interner, mix};
use search::lossy_cache::Cache;
use smallvec::SmallVec;
use verification::invariants::Record;

/// Computes the transitions of one model with the caches of one search.
pub struct Quotient<'a> {
    pub environment: &'a Environment,
    pub(super) bounds: &'a Bounds,
    pub(super) assumptions: &'a Assumptions,
    pub(super) inboxes: &'a Interner<Inbox>,
    pub(super) members: &'a Interner<Member>,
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
            pub(super) verdicts: EvaluationCache,
            $($(#[$meta])* pub(super) $name: Cache<$value>,)*
        }

        impl SearchCache {
            /// Enlarges the caches.
            pub fn grow(&mut self) {
                self.verdicts.grow();
                $(self.$name.grow();)*
            }
        }
    };
}

caches! {
    /// The member that corresponds to a node.
    member_of: Interned<Member>,
    /// A member after a change.
    members: Interned<Member>,
    /// The actions of a server that do not depend on its inbox.
    own_actions: &'static OwnActions,
    /// The result of an action on a server.
    steps: &'static CheckedStep,
    /// The steps of a server for a plan.
    sequences: &'static Sequence,
    /// A server without its dead fields.
    plain: &'static Plain,
    /// One shared copy of each [`Responses`] value, keyed by its hash.
    responses: &'static Responses,
    /// One shared copy of each [`Numbers`] value, keyed by its hash.
    numbers: &'static Numbers,
    /// The epochs of a server, a member or a message, for a given trimmed prefix.
    epochs: &'static EpochUse,
    /// A server after a change that no handler makes, such as renumbering.
    processes: Interned<CachedProcess>,
    /// A renumbered or renamed inbox.
    inboxes: Interned<Inbox>,
    /// A renumbered message, unless it is trimmed.
    envelopes: &'static Option<Interned<Envelope>>,
    /// A record after a change.
    records: Interned<Record<u8>>,
    /// The FollowerInfo with a given sender, recipient and accepted epoch.
    follower_info: Interned<Envelope>,
}

impl Quotient<'_> {
    /// Converts a state to the form that the other methods change.
    pub fn draft(&self, world: &World) -> Draft {
        let nodes = world.nodes.as_slice();
        let mut members = [self.member_of(nodes[0]); MAX_SERVERS];
        for index in 1..nodes.len() {
            members[index] = self.member_of(nodes[index]);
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
        for member in draft.members() {
            nodes.push(*member.node.get_or_init(|| {
                let inbox = Inbox::from_slice(&member.inbox);
                self.environment
                    .intern_node(member.id, member.process, inbox)
            }));
        }
        World::new(nodes, draft.record, draft.budget)
    }

    fn member_of(&self, node: Interned<Node>) -> Interned<Member> {
        let intern = || self.member(node.id, node.process, self.inbox(node.inbox.clone()));
        self.cache.member_of.get(key(node, 0), intern)
    }

    /// Returns `old` with the server and the inbox that `change` returns. `by` identifies `change`
    /// in the cache.
    #[inline]
    pub(super) fn changed_member(
        &self,
        old: Interned<Member>,
        by: u64,
        change: impl FnOnce() -> (Interned<CachedProcess>, Interned<Inbox>),
    ) -> Interned<Member> {
        self.cache.members.get(key(old, by), || match change() {
            same if same == (old.process, old.inbox) => old,
            (process, inbox) => self.member(old.id, process, inbox),
        })
    }

    /// Returns `old` with another state of its server.
    #[inline]
    pub(super) fn with_process(
        &self,
        old: Interned<Member>,
        process: Interned<CachedProcess>,
    ) -> Interned<Member> {
        if old.process == process {
            return old;
        }
        let by = Change::Process.with(process.address() as u64);
        self.changed_member(old, by, || (process, old.inbox))
    }

    /// Interns messages in any order.
    pub(super) fn inbox(&self, mut all: Inbox) -> Interned<Inbox> {
        sort_inbox(&mut all);
        self.inboxes.intern(all, |_| Images::new())
    }

    /// Returns the inbox that results from `change`, without caching it.
    pub(super) fn changed_inbox(
        &self,
        inbox: Interned<Inbox>,
        change: &mut dyn FnMut(&mut Inbox),
    ) -> Interned<Inbox> {
        let mut all = Inbox::from_slice(&inbox);
        change(&mut all);
        if all == *inbox {
            inbox
        } else {
            self.inbox(all)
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

/// The cached changes of a server, an inbox, a member or a record.
#[derive(Clone, Copy)]
pub enum Change {
    AcceptedEpoch = 1,
    ActiveLearner,
    Effects,
    EndedPhase,
    Gap,
    OnlyAcks,
    Process,
    Pruning,
    Renaming,
    Renumbering,
    Steps,
}

impl Change {
    /// Returns the number that identifies this change with the given argument.
    #[inline]
    pub fn with(self, argument: u64) -> u64 {
        mix(argument, self as u64)
    }
}

/// Moves a cached result to memory that is never freed.
pub fn leak<T>(value: T) -> &'static T {
    Box::leak(Box::new(value))
}
