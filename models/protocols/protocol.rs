//! The traits that a protocol implements in addition to its handlers: requests, invariants, known
//! weaknesses and mutants.

use super::bounds::Bounds;
use super::environment::{Ensemble, Envelope, World};
use display::svg::LaneState;
use serde::Serialize;
use serde::de::DeserializeOwned;
use stateright::actor::{Actor, Id};
use std::fmt::Debug;
use std::hash::Hash;

/// Describes the servers, states and messages of an actor in traces.
pub trait Describe: Actor {
    /// Returns the name of a server, such as "proposer 1".
    fn name_of(&self, id: Id) -> String;
    /// Describes the volatile state of a server in a few words.
    fn state(&self, state: &Self::State) -> String;
    /// Describes the durable state of a server.
    fn disk(&self, disk: &Self::Storage) -> String;
    /// Describes a message.
    fn message(&self, message: &Self::Msg) -> String;
    /// Describes a timeout as a phrase that follows the server's name.
    fn timeout(&self, timer: &Self::Timer) -> &'static str;
    /// Returns the colour and label of a server's lane in a sequence diagram.
    fn lane(&self, state: &Self::State) -> LaneState;
}

/// An actor that the checker can explore and describe. One value configures all servers.
pub trait Protocol:
    Actor<
        Msg: Ord + Send + Sync + Serialize + DeserializeOwned,
        Timer: Ord + Send + Sync,
        State: Eq + Send + Sync,
        Storage: Eq + Send + Sync + Serialize + DeserializeOwned,
        Random: Send + Sync,
    > + Describe
    + Clone
    + Debug
    + Eq
    + Hash
    + Send
    + Sync
    + 'static
{
    /// The rules that a mutant can disable.
    type Rule: Copy + Debug + PartialEq + Send + Sync + 'static;
    /// The ghost state: history that the invariants need but no server or message keeps.
    type Ghost: Clone + Debug + Default + Eq + Hash + Send + Sync;

    /// Whether the protocol decides a sequence of commands rather than a single value.
    const LOG: bool = true;
    /// Whether all servers are interchangeable and idle until the first timeout or fault. The model
    /// then lets that event happen only on server 1, because all other runs are symmetric.
    const SYMMETRIC: bool = false;
    /// The name, description and default bounds.
    const INFO: ProtocolInfo;
    /// The invariants, which must hold in every state.
    const INVARIANTS: &'static [Invariant<Self>];
    /// The known weaknesses, which the search must find.
    const CLAIMS: &'static [Claim<Self>];
    /// The mutants, each with an invariant that it must violate.
    const MUTANTS: &'static [Mutant<Self::Rule>];

    /// Creates the configuration of an ensemble, with the rule `broken` disabled if given.
    fn new(bounds: &Bounds, broken: Option<Self::Rule>) -> Self;

    /// Returns the client's requests for `writes` commands. A command may be sent to several
    /// servers.
    fn requests(&self, writes: u8) -> Vec<(Id, Self::Msg)>;

    /// Returns whether a message can never affect its receiver again, even after a crash. The model
    /// removes such messages.
    fn is_obsolete(&self, _receiver: &Self::State, _: &Envelope<Self::Msg>) -> bool {
        false
    }

    /// Updates the ghost state after a step.
    fn update_ghost(&self, _world: &mut World<Self>) {}

    /// Returns whether the client has received responses for `writes` commands. For a protocol
    /// without a log, one response is enough.
    fn done(world: &World<Self>, writes: u8) -> bool {
        let count = if Self::LOG { usize::from(writes) } else { 1 };
        world.responses().take(count).count() == count
    }
}

/// The description of a protocol.
pub struct ProtocolInfo {
    /// The name of the model on the command line.
    pub name: &'static str,
    /// A one-line summary.
    pub about: &'static str,
    /// The default bounds.
    pub bounds: &'static [Bounds],
    /// A description of the state that must be durable, and of when it is saved.
    pub durable: &'static str,
}

/// The category of a property, by which `check compare` compares protocols.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PropertyKind {
    /// No two servers decide differently.
    Agreement,
    /// Only requested values are decided.
    Validity,
    /// A decision never changes.
    Stability,
    /// Each ballot, term or epoch has at most one leader.
    Leadership,
    /// The protocol can complete requests despite the stated faults.
    Progress,
}

/// A property that must hold in every state.
pub struct Invariant<P: Protocol> {
    /// The name of the invariant.
    pub id: &'static str,
    /// The category of the invariant.
    pub term: PropertyKind,
    /// A one-sentence explanation.
    pub prose: &'static str,
    /// Describes how a state violates the invariant, or returns `None` if the invariant holds.
    pub broken: fn(&Ensemble<P>, &World<P>) -> Option<String>,
    /// The name of the witness.
    pub witness_id: &'static str,
    /// Returns whether the invariant's premise holds in a state, which shows that it is not
    /// vacuous.
    pub witness: fn(&Ensemble<P>, &World<P>) -> bool,
}

/// A known weakness of a protocol. The check fails if no state shows it.
pub struct Claim<P: Protocol> {
    /// The name of the claim.
    pub id: &'static str,
    /// The category of the property that the protocol lacks.
    pub term: PropertyKind,
    /// A one-sentence explanation.
    pub prose: &'static str,
    /// Bounds within which the weakness appears.
    pub bounds: Bounds,
    /// Describes how a state shows the weakness, or returns `None` if it does not.
    pub found: fn(&Ensemble<P>, &World<P>) -> Option<String>,
}

/// A protocol with one rule disabled, and an invariant that it must violate.
pub struct Mutant<R> {
    /// The name of the mutant on the command line.
    pub name: &'static str,
    /// The disabled rule.
    pub rule: R,
    /// Bounds within which the violation appears.
    pub bounds: Bounds,
    /// The id of the violated invariant.
    pub invariant: &'static str,
}

/// Creates a row for a table of mutants.
pub const fn mutant<R>(
    name: &'static str,
    rule: R,
    bounds: Bounds,
    invariant: &'static str,
) -> Mutant<R> {
    Mutant {
        name,
        rule,
        bounds,
        invariant,
    }
}

/// Returns whether `count` is more than half of `size`.
pub fn is_majority(count: usize, size: usize) -> bool {
    count * 2 > size
}
