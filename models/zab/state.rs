//! The state of a model: the servers with their disks, the network, the remaining budgets, and the
//! ghost record.

use super::bounds::Bounds;
use super::node::Node;
use super::transaction;
use super::transition::LocalStep;
use search::intern::{Interned, fingerprint};
use search::row::Row;
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use types::ServerId;
use types::persistent::Vector;
use types::quorum::Membership;
use zab::invariants::Record;
use zab::{Change, DurableMark, Entry, Message, Payload, State, Storage};

/// The payload that the models replicate: client writes, numbered from 1, and membership changes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Writes;

impl Payload for Writes {
    type Txn = u8;
    type Snapshot = Vector<Entry<u8>>;

    fn describe(txn: &u8) -> String {
        transaction::name(*txn)
    }

    fn change(txn: &u8) -> Option<Change> {
        transaction::change(*txn)
    }

    fn activation() -> Option<u8> {
        Some(transaction::ACTIVATE)
    }

    fn membership(snapshot: &Self::Snapshot) -> Option<Membership> {
        let proposed = |entry: &Entry<u8>| match Self::change(&entry.txn)? {
            Change::Propose(membership) => Some(membership),
            Change::Activate => None,
        };
        snapshot.iter().rev().find_map(proposed)
    }
}

/// One server and its disk.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Process {
    /// The durable state.
    pub disk: Storage<Writes>,
    /// Saves that are not durable yet, oldest first. The newest is the actor's own storage.
    pub unsaved: Vec<Storage<Writes>>,
    /// The state of the actor, or `None` while the server is down.
    pub state: Option<State<Writes>>,
}

impl Process {
    /// Returns a summary of the durable state.
    pub fn mark(&self) -> DurableMark {
        DurableMark::from(&self.disk)
    }

    /// Returns whether the server follows another server.
    pub fn follows(&self) -> bool {
        let leader = self.state.as_ref().and_then(State::following);
        leader.is_some()
    }
}

/// The steps other than message deliveries that a server can take.
pub type OwnSteps = SmallVec<[&'static LocalStep; 6]>;

/// A [`Process`] with derived values and a cache of its steps.
pub struct CachedProcess {
    pub process: Process,
    pub mark: DurableMark,
    /// Whether the server follows another server.
    pub follows: bool,
    /// The hash of `mark` and `follows`, which determine whether messages from this server are
    /// obsolete.
    pub sender_hash: u64,
    /// The cached steps, keyed by action.
    pub steps: Row<Option<&'static LocalStep>>,
    /// The cached [`OwnSteps`], keyed by server id and budget.
    pub own_steps: Row<&'static OwnSteps>,
}

impl From<Process> for CachedProcess {
    fn from(process: Process) -> Self {
        let mark = process.mark();
        let follows = process.follows();
        Self {
            mark,
            sender_hash: fingerprint(&(mark, follows)),
            follows,
            process,
            steps: Row::default(),
            own_steps: Row::default(),
        }
    }
}

impl Deref for CachedProcess {
    type Target = Process;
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

/// A message in flight.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Envelope {
    pub src: ServerId,
    pub dst: ServerId,
    pub message: Message<Writes>,
}

/// The remaining budget for each kind of event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Budget {
    pub writes: u8,
    pub timeouts: u8,
    pub crashes: u8,
    pub outages: u8,
    pub disk_errors: u8,
    pub wipes: u8,
    pub link_failures: u8,
    pub snapshots: u8,
}

impl Budget {
    /// The value of an unlimited budget. The unbounded model restores it after every step.
    pub const UNCOUNTED: u8 = u8::MAX;

    pub fn of(bounds: &Bounds) -> Self {
        Self::from_parts([
            bounds.writes,
            bounds.timeouts,
            bounds.crashes,
            bounds.outages,
            bounds.disk_errors,
            bounds.wipes,
            bounds.link_failures,
            bounds.snapshots,
        ])
    }

    fn from_parts(parts: [u8; 8]) -> Self {
        let [
            writes,
            timeouts,
            crashes,
            outages,
            disk_errors,
            wipes,
            link_failures,
            snapshots,
        ] = parts;
        Self {
            writes,
            timeouts,
            crashes,
            outages,
            disk_errors,
            wipes,
            link_failures,
            snapshots,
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
        Self::from_parts(code.to_le_bytes())
    }

    /// Encodes the budget with four bits per field. Returns `None` if a limited field exceeds 14.
    pub fn short_code(self) -> Option<u32> {
        let mut parts = self.code().to_le_bytes().into_iter().rev();
        parts.try_fold(0, |code, part| match part {
            0..15 => Some(code << 4 | u32::from(part)),
            Self::UNCOUNTED => Some(code << 4 | 15),
            _ => None,
        })
    }

    /// Decodes the output of [`Self::short_code`].
    pub fn from_short_code(code: u32) -> Self {
        Self::from_parts(std::array::from_fn(|part| {
            match (code >> (4 * part) & 15) as u8 {
                15 => Self::UNCOUNTED,
                left => left,
            }
        }))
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
    pub nodes: SmallVec<[Interned<Node>; 4]>,
    /// The ghost state: the facts about the past that the invariants need.
    pub record: Interned<Record<u8>>,
    pub budget: Budget,
    /// The hash of the state. See [`HashSums::seal`].
    pub fingerprint: u64,
}

impl World {
    pub fn node(&self, id: ServerId) -> Interned<Node> {
        self.nodes[usize::from(id.0) - 1]
    }

    pub fn server(&self, id: ServerId) -> Interned<CachedProcess> {
        self.node(id).process
    }

    pub fn ids(&self) -> impl Iterator<Item = ServerId> + use<> {
        (1..=self.nodes.len() as u8).map(ServerId)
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
#[derive(Debug, PartialEq, Eq)]
pub struct HashSums(SmallVec<[u64; 6]>);

impl HashSums {
    pub fn of(world: &World) -> Self {
        let mut sums = Self(SmallVec::from_slice(world.record.images()));
        for node in &world.nodes {
            sums.add(node.images());
        }
        sums
    }

    pub fn add(&mut self, images: &[u64]) {
        for (sum, image) in self.0.iter_mut().zip(images) {
            *sum = sum.wrapping_add(*image);
        }
    }

    /// Replaces the hashes of one component.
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

impl Clone for HashSums {
    fn clone(&self) -> Self {
        Self(SmallVec::from_slice(&self.0)) // This is one memcpy. A derived `Clone` copies each element.
    }
}

impl Hash for World {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.fingerprint);
    }
}
