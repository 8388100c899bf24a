//! The state of a model: the servers with their disks, the network, the remaining budgets, and the
//! ghost record.
//!
//! An interned server caches its own steps, so the types of those steps are also defined here.

use super::bounds::Bounds;
use keepright_engine::search::intern::{Interned, fingerprint};
use keepright_engine::search::row::Row;
use keepright_properties::invariants::Record;
use keepright_types::ServerId;
use keepright_zab::{Entry, Role, State};
use smallvec::SmallVec;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::OnceLock;

pub use keepright_properties::runtime::Step;
pub use keepright_properties::{Envelope, Process, Writes};

/// The steps other than message deliveries that a server can take.
pub type OwnSteps = SmallVec<&'static LocalStep, 6>;

/// A [`Process`] with a cache of its steps.
pub struct CachedProcess {
    /// The server and its disk.
    pub process: Process,
    /// The cached steps, keyed by action.
    pub steps: Row<Option<&'static LocalStep>>,
    /// The cached [`OwnSteps`], keyed by server id and budget.
    pub own_steps: Row<&'static OwnSteps>,
}

impl From<Process> for CachedProcess {
    fn from(process: Process) -> Self {
        Self {
            process,
            steps: Row::default(),
            own_steps: Row::default(),
        }
    }
}

impl Deref for CachedProcess {
    type Target = Process;
    #[inline]
    fn deref(&self) -> &Process {
        &self.process
    }
}

impl PartialEq for CachedProcess {
    fn eq(&self, other: &Self) -> bool {
        self.process == other.process
    }
}

impl Eq for CachedProcess {}

impl Hash for CachedProcess {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.process.hash(state);
    }
}

/// The remaining budget for each kind of event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Budget {
    /// Client writes.
    pub writes: u8,
    /// Timeouts after which a server goes LOOKING.
    pub timeouts: u8,
    /// Crashes of one server.
    pub crashes: u8,
    /// Crashes of all servers at once.
    pub outages: u8,
    /// Failed saves.
    pub disk_errors: u8,
    /// Disks that are replaced or used standalone.
    pub wipes: u8,
    /// Timeouts of one learner, or reports of reachable peers.
    pub link_failures: u8,
    /// Snapshots.
    pub snapshots: u8,
}

impl Budget {
    /// Returns the budget at the start of a run.
    pub fn of(bounds: &Bounds) -> Self {
        Self {
            writes: bounds.writes,
            timeouts: bounds.timeouts,
            crashes: bounds.crashes,
            outages: bounds.outages,
            disk_errors: bounds.disk_errors,
            wipes: bounds.wipes,
            link_failures: bounds.link_failures,
            snapshots: bounds.snapshots,
        }
    }

    /// Encodes the budget with one byte per field.
    pub fn code(&self) -> u64 {
        u64::from_le_bytes([
            self.writes,
            self.timeouts,
            self.crashes,
            self.outages,
            self.disk_errors,
            self.wipes,
            self.link_failures,
            self.snapshots,
        ])
    }

    /// Decodes the output of [`Self::code`].
    pub fn from_code(code: u64) -> Self {
        let bytes = code.to_le_bytes();
        Self {
            writes: bytes[0],
            timeouts: bytes[1],
            crashes: bytes[2],
            outages: bytes[3],
            disk_errors: bytes[4],
            wipes: bytes[5],
            link_failures: bytes[6],
            snapshots: bytes[7],
        }
    }

    /// Encodes the budget with four bits per field. Returns `None` if a field exceeds 15.
    pub fn short_code(self) -> Option<u32> {
        let mut parts = self.code().to_le_bytes().into_iter().rev();
        parts.try_fold(0, |code, part| {
            (part < 16).then(|| code << 4 | u32::from(part))
        })
    }

    /// Decodes the output of [`Self::short_code`].
    pub fn from_short_code(code: u32) -> Self {
        let bytes = std::array::from_fn(|part| (code >> (4 * part) & 15) as u8);
        Self::from_code(u64::from_le_bytes(bytes))
    }

    /// Subtracts `spends`, which is encoded as a [`Self::code`]. No field of `spends` may exceed
    /// the remaining budget.
    pub fn without(self, spends: u64) -> Self {
        Self::from_code(self.code() - spends)
    }
}

/// A state of the whole ensemble.
///
/// The network is a set, and delivery does not remove a message from it. Loss, duplication, delay
/// and reordering therefore need no separate actions. Each node holds the messages addressed to its
/// server.
#[derive(Clone, PartialEq, Eq)]
pub struct World {
    /// The nodes, indexed by server id minus 1.
    pub nodes: SmallVec<Interned<Node>, 4>,
    /// The ghost state: the facts about the past that the invariants need.
    pub record: Interned<Record<u8>>,
    /// The events that can still occur.
    pub budget: Budget,
    /// The hash of the state. See [`HashSums::seal`].
    pub fingerprint: u64,
}

impl World {
    /// Creates a state and computes its fingerprint.
    pub fn new(
        nodes: SmallVec<Interned<Node>, 4>,
        record: Interned<Record<u8>>,
        budget: Budget,
    ) -> Self {
        let mut world = Self {
            nodes,
            record,
            budget,
            fingerprint: 0,
        };
        world.seal();
        world
    }

    /// Computes the fingerprint again after a change.
    pub fn seal(&mut self) {
        self.fingerprint = HashSums::of(self).seal(self.budget);
    }

    /// Returns a server with the messages in flight to it.
    #[inline]
    pub fn node(&self, id: ServerId) -> Interned<Node> {
        self.nodes[id.0 as usize - 1]
    }

    /// Returns a server and its disk.
    #[inline]
    pub fn server(&self, id: ServerId) -> Interned<CachedProcess> {
        self.node(id).process
    }

    /// Returns the state of a server, or `None` if it is down.
    pub fn state(&self, id: ServerId) -> Option<&'static State<Writes>> {
        self.server(id).get().state.as_ref()
    }

    /// Returns the role of a server, or `None` if it is down.
    pub fn role(&self, id: ServerId) -> Option<&'static Role<Writes>> {
        self.state(id).map(State::role)
    }

    /// Returns the ids of all servers.
    pub fn ids(&self) -> impl Iterator<Item = ServerId> + use<> {
        (1..=self.nodes.len() as u8).map(|id| ServerId(id.into()))
    }

    /// Returns all messages in flight, ordered by recipient.
    pub fn network(&self) -> impl Iterator<Item = Interned<Envelope>> + '_ {
        self.nodes
            .iter()
            .flat_map(|node| node.get().inbox.iter().copied())
    }
}

/// For each permutation of server ids, the sum of the hashes of all components of a state.
///
/// A sum ignores order. This is correct because the network is a set and the hash of a node
/// includes its id. It also allows the sums of a successor to be updated incrementally.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HashSums(SmallVec<u64, 6>);

impl HashSums {
    /// Computes the sums of a state.
    pub fn of(world: &World) -> Self {
        let mut sums = Self(SmallVec::from(world.record.images()));
        let all = sums.0.as_mut_slice();
        for node in world.nodes.as_slice() {
            let images = &node.images()[..all.len()];
            for index in 0..all.len() {
                all[index] = all[index].wrapping_add(images[index]);
            }
        }
        sums
    }

    /// Replaces the hashes of one component.
    #[inline]
    pub fn replace(&mut self, old: &[u64], new: &[u64]) {
        for ((sum, old), new) in self.0.iter_mut().zip(old).zip(new) {
            *sum = sum.wrapping_sub(*old).wrapping_add(*new);
        }
    }

    /// Returns the fingerprint of the state: the hash of the smallest sum and the budget.
    pub fn seal(&self, budget: Budget) -> u64 {
        let least = self.0.iter().fold(u64::MAX, |a, b| a.min(*b));
        fingerprint(&(least, budget.code()))
    }
}

impl Hash for World {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.fingerprint);
    }
}

/// The messages in flight to one server.
pub type Inbox = SmallVec<Interned<Envelope>, 4>;

/// Puts messages into their canonical order and removes duplicates.
pub fn sort_inbox(inbox: &mut Inbox) {
    inbox.sort_unstable_by_key(|envelope| envelope.order());
    inbox.dedup();
}

/// A server, its disk, and the messages in flight to it.
pub struct Node {
    /// The id of the server.
    pub id: ServerId,
    /// The server and its disk.
    pub process: Interned<CachedProcess>,
    /// The messages in flight, sorted by hash.
    pub inbox: Inbox,
    /// The deliveries that have an effect, computed on first use.
    pub(super) deliveries: OnceLock<Box<[&'static LocalStep]>>,
}

impl PartialEq for Node {
    fn eq(&self, other: &Self) -> bool {
        (self.id, self.process, &self.inbox) == (other.id, other.process, &other.inbox)
    }
}

impl Eq for Node {}

impl Hash for Node {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.id, self.process, &self.inbox).hash(state);
    }
}

/// The messages that a step sends to one server.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Effect {
    /// The messages, in their canonical order.
    pub sent: SmallVec<Interned<Envelope>, 4>,
}

/// An [`Effect`] with its recipient.
#[derive(Clone, Copy)]
pub struct RemoteEffect {
    /// The recipient.
    pub to: ServerId,
    /// The interned number of `effect`, stored here to avoid a memory access.
    pub number: u32,
    /// The effect on the recipient.
    pub effect: Interned<Effect>,
}

impl RemoteEffect {
    /// Returns whether the step only repeats messages that are already in the recipient's `inbox`.
    /// Many steps do.
    #[inline]
    pub fn is_repetition(&self, inbox: &[Interned<Envelope>]) -> bool {
        // Both lists are in the canonical order, so one pass is enough.
        let mut known = inbox.iter();
        self.effect
            .sent
            .iter()
            .all(|sent| known.any(|it| it == sent))
    }
}

/// A [`Step`] with interned components. It depends only on the server and the action, so it is
/// computed once and cached.
pub struct LocalStep {
    /// A number that is unique among the steps of this model.
    pub number: u32,
    /// The server that takes the step.
    pub server: ServerId,
    /// See [`Action::spends`](super::action::Action::spends).
    pub spends: u64,
    /// Whether the step changes neither a running server nor a disk. See `por.rs`.
    pub only_enables: bool,
    /// The server after the step.
    pub after: Interned<CachedProcess>,
    /// The interned number of `after`, stored here to avoid a memory access.
    pub after_number: u32,
    /// The effects on other servers.
    pub remote_effects: SmallVec<RemoteEffect, 2>,
    /// The messages in the order of sending, in a model of whole phases. Other models put them into
    /// `remote_effects`.
    pub sent: Box<[Interned<Envelope>]>,
    /// See [`Step::sent_before_durable`].
    pub sent_before_durable: bool,
    /// See [`Step::broke_promise`].
    pub broke_promise: bool,
    /// See [`Step::left_behind`].
    pub left_behind: bool,
    /// See [`Step::unrefined`].
    pub unrefined: keepright_properties::refinement::Unrefined,
    /// See [`Step::alone`].
    pub alone: Option<Entry<u8>>,
    /// Whether the step only stores a status. See `statuses.rs`.
    pub is_quiet: bool,
    /// Whether the step can change the ghost record.
    pub updates_record: bool,
}
