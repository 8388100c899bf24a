//! Requests and progress properties that Multi-Paxos and Raft share.

use super::environment::{Ensemble, World};
use super::protocol::{Protocol, is_majority};
use super::reachability::all_done;
use stateright::actor::Id;

/// Returns each request for every server, because the client does not know the leader.
pub fn requests<M: Clone>(servers: &[Id], writes: u8, request: fn(u8) -> M) -> Vec<(Id, M)> {
    (1..=writes)
        .map(request)
        .flat_map(|request| servers.iter().map(move |id| (*id, request.clone())))
        .collect()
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
