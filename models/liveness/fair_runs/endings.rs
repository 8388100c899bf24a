//! Enumerates the states in which the fault-free suffix can start.
//!
//! One state of the unbounded model represents many concrete states. In that model, a server keeps
//! its role until it takes another one, and promises for epochs that never start are omitted.
//! Neither affects safety, but both affect liveness: a LOOKING server must rejoin, and a server
//! that promised a later epoch rejects the leader's epoch. This module restores those cases.
//!
//! Spec: `spec/13-liveness.md`.

use super::{Event, Live, LiveCache, LiveState, Nodes, PROMISES, Transition};
use crate::unbounded::model::role;
use crate::unbounded::quotient;
use crate::zab::model;
use crate::zab::state::Node;
use crate::zab::symmetry::Renamed;
use search::intern::{Interned, mix};
use smallvec::SmallVec;
use types::quorum::ServerSet;
use types::{Epoch, ServerId};
use verification::prelude::*;
use zab::{Role, State};

/// The id of the leader after renaming.
const FIRST: ServerId = ServerId(1);

/// The possible states of one server when the faults end. Each entry holds how the server lost its
/// role (`None` if it kept the role) and the resulting node.
type Endings = SmallVec<[(Option<Option<model::Action>>, Interned<Node>); 4]>;

impl Live<'_> {
    /// Returns a transition for each choice of the future leader and each combination of lost
    /// roles.
    pub fn last_faults(&self, cache: &LiveCache, nodes: &Nodes) -> Vec<Transition> {
        let world = self.world(nodes);
        let mut steps = Vec::new();
        self.model
            .environment
            .actions_of_servers(&world, &mut steps);
        let without_role = |id| {
            let mut choices = Endings::new();
            for lost in self.model.role_losses(&world, &steps, id) {
                let after = self.model.without_role(&cache.memory, &world, lost);
                let node = self.node(id, after.server(id));
                if !choices.iter().any(|(_, known)| *known == node) {
                    choices.push((Some(lost), node));
                }
            }
            choices
        };
        let lost: SmallVec<[Endings; 3]> = world.ids().map(without_role).collect();
        let mut endings = Vec::new();
        for leader in world.ids() {
            let keeps = |id: ServerId| match role(&world, id) {
                Some(Role::Leading(_)) => id == leader,
                Some(Role::Following(follower)) => follower.leader == leader,
                Some(Role::Looking(_)) | None => false,
            };
            let mut all: Vec<SmallVec<[_; 3]>> = vec![SmallVec::new()];
            for (id, lost) in world.ids().zip(&lost) {
                let retained = keeps(id).then(|| (None, self.node(id, world.server(id))));
                let choices: Endings = retained.into_iter().chain(lost.iter().copied()).collect();
                let with = |before: &SmallVec<[_; 3]>, choice| {
                    let mut all = before.clone();
                    all.push(choice);
                    all
                };
                all = all
                    .iter()
                    .flat_map(|before| choices.iter().map(|choice| with(before, *choice)))
                    .collect();
            }
            endings.extend(all.into_iter().map(|choices| {
                let nodes = self.after_last_faults(leader, &choices);
                let (leader_then, nodes) = self.renamed(cache, leader, nodes);
                let lost = choices.iter().filter_map(|(lost, _)| (*lost)?);
                let lost = lost.collect();
                Transition::unfair(
                    Event::Last { leader, lost },
                    LiveState::Elected {
                        leader: leader_then,
                        nodes,
                    },
                )
            }));
        }
        endings
    }

    /// Returns the servers after the last faults. A leader that keeps its role has disconnected the
    /// followers that left. If all of them left, it has not noticed yet, because it would otherwise
    /// have stepped down.
    fn after_last_faults(
        &self,
        leader: ServerId,
        choices: &[(Option<Option<model::Action>>, Interned<Node>)],
    ) -> Nodes {
        let mut nodes: Nodes = choices.iter().map(|(_, node)| *node).collect();
        let is_kept = |id: &ServerId| choices[usize::from(id.0) - 1].0.is_none();
        let ids = (1..=nodes.len() as u8).map(ServerId);
        let with_it: ServerSet = ids.filter(|id| *id != leader && is_kept(id)).collect();
        if is_kept(&leader) && !with_it.is_empty() {
            let slot = usize::from(leader.0) - 1;
            let mut process = nodes[slot].process.process.clone();
            if let Some(Role::Leading(leader)) = process.state.as_mut().map(State::role_mut) {
                leader.active = with_it;
            }
            let process = self.model.environment.intern_process(process);
            nodes[slot] = self.node(leader, process);
        }
        nodes
    }

    /// Renames the servers so that the leader is server 1, if renaming is enabled. Chooses the ids
    /// of the other servers canonically.
    fn renamed(&self, cache: &LiveCache, leader: ServerId, nodes: Nodes) -> (ServerId, Nodes) {
        let order =
            |nodes: &Nodes| -> SmallVec<[_; 3]> { nodes.iter().map(|node| node.order()).collect() };
        let images = self.images(cache, leader, &nodes);
        match images.min_by_key(order).filter(|_| self.renames) {
            Some(image) => (FIRST, image),
            None => (leader, nodes),
        }
    }

    /// Returns the state under each permutation that maps the leader to server 1.
    pub fn images(
        &self,
        cache: &LiveCache,
        leader: ServerId,
        nodes: &Nodes,
    ) -> impl Iterator<Item = Nodes> {
        let renamings = &self.model.environment.renamings;
        let names =
            (0..renamings.len()).filter(move |index| renamings.name(*index, leader) == FIRST);
        names.map(move |index| {
            let mut image = nodes.clone();
            for node in nodes {
                let slot = usize::from(renamings.name(index, node.id).0) - 1;
                let key = mix(node.number().into(), index as u64);
                let rename = || self.image(*node, index);
                image[slot] = cache.renamed.get(key, rename);
            }
            image
        })
    }

    fn image(&self, node: Interned<Node>, index: usize) -> Interned<Node> {
        let environment = &self.model.environment;
        let names = |id| environment.renamings.name(index, id);
        let process = environment.intern_process(node.process.process.renamed(&names));
        self.node(names(node.id), process)
    }

    /// Returns a transition for each order in which the LOOKING servers may have promised epochs
    /// above all known epochs, combined with each choice of at most one permanently faulty server.
    pub fn promises(&self, cache: &LiveCache, leader: ServerId, nodes: &Nodes) -> Vec<Transition> {
        let world = self.world(nodes);
        let parts = &cache.memory.parts;
        let latest = quotient::epochs(parts, &world, PROMISES).ilog2();
        let looks = |id: &ServerId| matches!(role(&world, *id), Some(Role::Looking(_)));
        let looking: SmallVec<[ServerId; 3]> = world.ids().filter(looks).collect();
        let others = world.ids().filter(|id| *id != leader).map(Some);
        let faulty_choices: SmallVec<[_; 4]> = [None].into_iter().chain(others).collect();
        let mut all = Vec::new();
        for later in orders(looking.len()) {
            let mut nodes = nodes.clone();
            let mut by: SmallVec<[_; 3]> = SmallVec::new();
            for (id, later) in looking.iter().zip(later).filter(|(_, later)| *later > 0) {
                let node = &mut nodes[usize::from(id.0) - 1];
                *node = quotient::with_accepted_epoch(
                    &self.model.environment,
                    *node,
                    Epoch(latest + later),
                );
                by.push(*id);
            }
            let (next, _) = self.canonical(&cache.memory, &nodes);
            all.extend(faulty_choices.iter().map(|faulty| {
                let event = Event::Promised {
                    by: by.clone(),
                    faulty: *faulty,
                };
                let to = LiveState::Suffix {
                    leader,
                    faulty: *faulty,
                    nodes: next.clone(),
                };
                Transition::unfair(event, to)
            }));
        }
        all
    }
}

/// Returns every relative order of promises by `count` servers. The value 0 means no new promise.
/// Other values are ranks without gaps, and servers can share a rank.
fn orders(count: usize) -> Vec<SmallVec<[u32; 3]>> {
    let mut all: Vec<SmallVec<[u32; 3]>> = vec![SmallVec::new()];
    for _ in 0..count {
        let with = |before: &SmallVec<[u32; 3]>, later| {
            let mut all = before.clone();
            all.push(later);
            all
        };
        all = all
            .iter()
            .flat_map(|before| (0..=count as u32).map(|later| with(before, later)))
            .collect();
    }
    all.retain(|order| {
        let highest = order.iter().max().copied().unwrap_or_default();
        (1..=highest).all(|later| order.contains(&later))
    });
    all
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
