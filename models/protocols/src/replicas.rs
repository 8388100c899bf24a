//! The roles, timers, requests and progress properties that Multi-Paxos and Raft share.

use super::bounds::Bounds;
use super::environment::{Ensemble, World};
use super::protocol::{Protocol, Roles, is_majority};
use super::reachability::all_done;
use serde::{Deserialize, Serialize};
use stateright::actor::Id;
use std::ops::Range;
use std::time::Duration;

/// The configuration of an ensemble of identical servers.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Replicas<Rule> {
    pub servers: Vec<Id>,
    pub broken: Option<Rule>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Timer {
    /// The server has had no contact with a leader.
    Election,
    /// The leader retransmits its messages.
    Heartbeat,
}

/// The election timeout on a real network. It is random, so that candidates rarely collide.
pub const ELECTION_TIMEOUT: Range<Duration> =
    Duration::from_millis(150)..Duration::from_millis(300);

/// The interval between a leader's heartbeats on a real network.
pub const HEARTBEAT: Range<Duration> = Duration::from_millis(50)..Duration::from_millis(60);

impl<Rule: Copy + 'static> Roles for Replicas<Rule> {
    type Rule = Rule;

    fn new(bounds: &Bounds, broken: Option<Rule>) -> Self {
        let servers = bounds.ids();
        Self { servers, broken }
    }
}

impl<Rule> Replicas<Rule> {
    /// Iterates over all servers other than `id`.
    pub fn peers(&self, id: Id) -> impl Iterator<Item = &Id> {
        self.servers.iter().filter(move |peer| **peer != id)
    }
}

/// Returns each request for every server, because the client does not know the leader.
pub fn requests<M>(servers: &[Id], writes: u8, request: fn(u8) -> M) -> Vec<(Id, M)> {
    let to_all = |number| servers.iter().map(move |id| (*id, request(number)));
    (1..=writes).flat_map(to_all).collect()
}

/// Returns whether a majority of the servers is up.
fn suffices<P: Protocol>(world: &World<P>) -> bool {
    is_majority(world.up().count(), world.nodes.len())
}

/// Describes a violation if commands cannot complete although only a minority is down.
pub fn minority_blocks<P: Protocol>(model: &Ensemble<P>, world: &World<P>) -> Option<String> {
    // States with all servers up are skipped. Such a state allows every step that would be possible
    // if one of the servers were down.
    let asked = suffices(world) && world.down() > 0;
    let stuck = asked && !model.leads_to(world, all_done);
    stuck.then(|| "a majority is up, but a command cannot complete".to_owned())
}

/// Describes a state in which commands cannot complete because a majority is down.
pub fn majority_blocks<P: Protocol>(model: &Ensemble<P>, world: &World<P>) -> Option<String> {
    let stuck = !suffices(world) && !model.leads_to(world, all_done);
    stuck.then(|| "no command can complete while a majority is down".to_owned())
}
