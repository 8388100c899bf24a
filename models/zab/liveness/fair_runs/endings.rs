//! Enumerates the states in which the fault-free suffix can start.
//!
//! One state of the unbounded model represents many concrete states. In that model, a server keeps
//! its role until it takes another one, and promises for epochs that never start are omitted.
//! Neither affects safety, but both affect liveness: a LOOKING server must rejoin, and a server
//! that promised a later epoch rejects the leader's epoch. This module restores those cases.
//!
//! Spec: `spec/verification/liveness.md`.

use super::graph::{Event, Live, Nodes, Stage, Target, Transition};
use crate::bounded::state::Node;
use crate::unbounded::action::RoleLoss;
use search::intern::{Interned, mix};
use smallvec::SmallVec;
use types::quorum::ServerSet;
use types::{Epoch, ServerId};
use verification::prelude::*;
use zab::Role;

/// The id of the leader after renaming.
const FIRST: ServerId = ServerId(1);

/// The state of one server when the faults end, and how it lost its role (`None` if it kept it).
type Ending = (Interned<Node>, Option<RoleLoss>);

impl Live<'_> {
    /// Returns a transition for each choice of the future leader and each combination of lost
    /// roles.
    pub fn last_faults(&self, nodes: &Nodes) -> Vec<Transition> {
        let model = self.model;
        let world = self.world(nodes);
        let quotient = model.quotient(&self.cache);
        let mut steps = Vec::new();
        model.environment.actions_of_servers(&world, &mut steps);
        let without_role = |id| {
            let mut endings: Vec<Ending> = Vec::new();
            for lost in quotient.role_losses(world.server(id), &steps, id) {
                let mut draft = quotient.draft(&world);
                quotient.end_role(&mut draft, lost);
                let node = self.node(id, draft.server(id));
                if endings.iter().all(|(known, _)| *known != node) {
                    endings.push((node, Some(lost)));
                }
            }
            endings
        };
        let without_role: Vec<_> = world.ids().map(without_role).collect();
        let mut transitions = Vec::new();
        for leader in world.ids() {
            let choices = world.ids().zip(&without_role).map(|(id, lost)| {
                let can_keep = world.state(id).and_then(|state| state.leader(id)) == Some(leader);
                let kept = can_keep.then(|| (self.node(id, world.server(id)), None));
                kept.into_iter().chain(lost.iter().copied())
            });
            for endings in combinations(choices) {
                let nodes = self.after_last_faults(leader, &endings);
                let lost = endings.iter().filter_map(|(_, lost)| (*lost)?).collect();
                let (name, nodes) = self.renamed(leader, nodes);
                transitions
                    .push(Event::Last { leader, lost }.leads_to(Stage::Elected(name), nodes));
            }
        }
        transitions
    }

    /// Returns the servers after the last faults. A leader that keeps its role has disconnected the
    /// followers that left. If all of them left, it has not noticed yet, because it would otherwise
    /// have stepped down.
    fn after_last_faults(&self, leader: ServerId, endings: &[Ending]) -> Nodes {
        let nodes: Nodes = endings.iter().map(|(node, _)| *node).collect();
        let kept = endings.iter().filter(|(_, lost)| lost.is_none());
        let mut followers: ServerSet = kept.map(|(node, _)| node.id).collect();
        if !followers.remove(leader) || followers.is_empty() {
            return nodes;
        }
        let mut process = nodes[leader.0 as usize - 1].process.process.clone();
        if let Some(Role::Leading(leader)) = process.role_mut() {
            leader.active = followers;
        }
        let process = self.model.environment.intern_process(process);
        self.with(&nodes, leader, process)
    }

    /// Renames the servers so that the leader is server 1, if renaming is enabled. Chooses the ids
    /// of the other servers canonically.
    fn renamed(&self, leader: ServerId, nodes: Nodes) -> (ServerId, Nodes) {
        let order =
            |nodes: &Nodes| -> SmallVec<[_; 3]> { nodes.iter().map(|node| node.order()).collect() };
        match self.images(leader, &nodes).min_by_key(order) {
            Some(image) if self.renames => (FIRST, image),
            _ => (leader, nodes),
        }
    }

    /// Returns the state under each permutation that maps the leader to server 1.
    pub fn images(&self, leader: ServerId, nodes: &Nodes) -> impl Iterator<Item = Nodes> {
        let environment = &self.model.environment;
        let renamings = &environment.renamings;
        let image = move |index: usize| {
            let names = |id| renamings.name(index, id);
            let mut image = nodes.clone();
            for node in nodes {
                let id = names(node.id);
                let key = mix(node.number().into(), index as u64);
                image[id.0 as usize - 1] = self.changed_nodes.get(key, || {
                    self.node(
                        id,
                        environment.intern_process(node.process.process.renamed(&names)),
                    )
                });
            }
            image
        };
        (0..renamings.len())
            .filter(move |index| renamings.name(*index, leader) == FIRST)
            .map(image)
    }

    /// Returns a transition for each order in which the LOOKING servers may have promised epochs
    /// above all known epochs, combined with each choice of at most one permanently faulty server.
    pub fn promises(&self, leader: ServerId, nodes: &Nodes) -> Vec<Transition> {
        let quotient = self.model.quotient(&self.cache);
        let world = self.world(nodes);
        let latest = self.latest_epoch(&world);
        let looks = |id: &ServerId| matches!(world.role(*id), Some(Role::Looking(_)));
        let looking: SmallVec<[ServerId; 3]> = world.ids().filter(looks).collect();
        let mut transitions = Vec::new();
        for ranks in orders(looking.len()) {
            let mut next = world.clone();
            let mut by = SmallVec::new();
            for (id, rank) in looking.iter().zip(ranks).filter(|(_, rank)| *rank > 0) {
                let process = quotient.with_accepted_epoch(next.server(*id), Epoch(latest + rank));
                *next.node_mut(*id) = self.node(*id, process);
                by.push(*id);
            }
            let (nodes, _) = self.canonical(&next.nodes);
            let others = world.ids().filter(|id| *id != leader).map(Some);
            for faulty in [None].into_iter().chain(others) {
                let by = by.clone();
                let stage = Stage::Suffix(Target { leader, faulty });
                transitions.push(Event::Promised { by, faulty }.leads_to(stage, nodes.clone()));
            }
        }
        transitions
    }
}

/// Returns every relative order of promises by `count` servers. The value 0 means no new promise.
/// Other values are ranks without gaps, and servers can share a rank.
fn orders(count: usize) -> Vec<SmallVec<[u32; 3]>> {
    let mut all = combinations(std::iter::repeat_n(0..=count as u32, count));
    all.retain(|order| {
        order
            .iter()
            .all(|rank| *rank <= 1 || order.contains(&(rank - 1)))
    });
    all
}

/// Returns every way to take one element from each of the `choices`, in lexicographic order.
fn combinations<T: Copy>(
    choices: impl Iterator<Item: Iterator<Item = T> + Clone>,
) -> Vec<SmallVec<[T; 3]>> {
    choices.fold(vec![SmallVec::new()], |prefixes, elements| {
        let mut all = Vec::new();
        for prefix in prefixes {
            all.extend(
                elements
                    .clone()
                    .map(|last| prefix.iter().copied().chain([last]).collect()),
            );
        }
        all
    })
}

#[cfg(test)]
mod tests {
    use super::orders;

    #[test]
    fn counts_orders_with_ties() {
        let count = |servers| orders(servers).len();
        assert_eq!([count(0), count(1), count(2), count(3)], [1, 2, 6, 26]);
    }
}
