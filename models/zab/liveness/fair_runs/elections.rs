//! Liveness with the real election instead of the oracle.
//!
//! While faults continue, any server can crash or time out at any time, any number of times. After
//! the faults end, the servers must elect a leader by themselves, and a timer fires only after the
//! messages that it waits for have arrived.
//!
//! Spec: `spec/verification/liveness.md`.

use super::graph::{Event, Live, LiveState, Nodes, Stage, Transition};
use super::suffix::{Enabled, Network, is_quiescent};
use crate::bounded::model::Action;
use crate::bounded::state::{Node, Process, World};
use crate::unbounded::{draft, quotient};
use search::fair::Step;
use search::intern::{Interned, fingerprint};
use smallvec::SmallVec;
use types::{Epoch, Round, ServerId};
use zab::Storage;

impl Live<'_> {
    /// Returns all transitions with the real election, in a deterministic order.
    pub fn with_elections(&self, faults: bool, nodes: &Nodes) -> Vec<Transition> {
        let mut all: Vec<Transition> = Vec::new();
        let max_epochs = self.model.bounds.epochs.filter(|_| faults).map(u32::from);
        // The next round or epoch can equal a number that is already in use, or lie in a gap before
        // it.
        for nodes in [nodes, &self.spread(nodes)] {
            let network = Network::of(self, nodes, None);
            for (action, class) in self.enabled(faults, &network) {
                let Some(nodes) = self.after(&network.world, action) else {
                    continue;
                };
                let (nodes, is_progress) = self.renumber(&nodes);
                if max_epochs.is_some_and(|most| self.latest_epoch(&self.world(&nodes)) > most) {
                    continue;
                }
                let stage = Stage::Held { faults };
                let class = class.filter(|_| !faults);
                let to = LiveState { stage, nodes };
                let step = Step {
                    to,
                    class,
                    is_progress,
                };
                if all.iter().all(|(_, known)| *known != step) {
                    all.push((Event::Step(action), step));
                }
            }
        }
        if faults {
            all.push(self.end(nodes, None));
            all.extend(nodes.iter().map(|down| self.end(nodes, Some(down.id))));
        }
        all
    }

    /// Returns the enabled actions. Their classes apply only after the faults have ended.
    fn enabled(&self, faults: bool, network: &Network) -> Enabled {
        let world = &network.world;
        let malformed_votes = faults.then_some(&self.malformed_votes[..]);
        let mut enabled = network.deliveries(malformed_votes.unwrap_or_default());
        let mut steps = Vec::new();
        self.model.environment.actions_of_servers(world, &mut steps);
        steps.retain(|step| match *step {
            Action::Write(server) => self.model.bounds.can_write(&world.server(server)),
            Action::Flush(_) => true,
            Action::Finalize(_) | Action::Timeout(_) | Action::Crash { .. } => faults,
            _ => false,
        });
        enabled.extend(steps.into_iter().map(|step| network.fair(step)));
        // The wait for a better vote is longer than any message delay, and all other timeouts are
        // longer still.
        if !faults && is_quiescent(&enabled) {
            let waits = world.ids().map(Action::Finalize);
            let ending = waits.filter(|wait| self.after(world, *wait).is_some());
            enabled.extend(ending.map(|wait| network.fair(wait)));
            if is_quiescent(&enabled) {
                enabled.extend(network.timeouts(true));
            }
        }
        enabled
    }

    /// Returns the servers after a step, or `None` if no server changes. A crashed server restarts
    /// at once, because being down for a while is equivalent to being slow.
    fn after(&self, world: &World, action: Action) -> Option<Nodes> {
        let environment = &self.model.environment;
        let server = action.server();
        let mut process = environment.step_of(world, action)?.after;
        if process.state.is_none() {
            process = environment.step_at(process, Action::Restart(server))?.after;
        }
        (process != world.server(server)).then(|| self.with(&world.nodes, server, process))
    }

    /// Returns the transition that ends the faults. The server `down`, if any, stays down
    /// permanently.
    fn end(&self, nodes: &Nodes, down: Option<ServerId>) -> Transition {
        // A server that is down never restarts, so its disk contents do not matter.
        let gone = Process::down(Storage::default());
        let without = |id| self.with(nodes, id, self.model.environment.intern_process(gone));
        let (nodes, _) = self.renumber(&down.map_or_else(|| nodes.clone(), without));
        Event::End { down }.leads_to(Stage::Held { faults: false }, nodes)
    }

    /// Renumbers epochs and rounds by their order, and clears fields that no later step reads. Also
    /// returns whether a delivered transaction was trimmed.
    fn renumber(&self, nodes: &Nodes) -> (Nodes, bool) {
        let round = |node: &Interned<Node>| Some(node.process.state.as_ref()?.role().round());
        let mut later: SmallVec<[Round; 3]> = nodes.iter().filter_map(round).collect();
        later.retain(|round| round.count > 1);
        later.sort_unstable();
        later.dedup();
        let count = |round: Round| {
            let is_earlier = |other: &&Round| other.epoch == round.epoch && **other < round;
            round.count.min(2) + later.iter().filter(is_earlier).count() as u32
        };
        let plain = |node: &Interned<Node>| {
            let count = round(node).map_or(0, count);
            self.changed(*node, ("counted", count), |process| {
                process
                    .clone()
                    .without_dead_fields()
                    .with_round_count(|_| count)
            })
        };
        self.canonical(&nodes.iter().map(plain).collect())
    }

    /// Renumbers epochs and rounds so that an unused number follows each of them.
    fn spread(&self, nodes: &Nodes) -> Nodes {
        let spread = |process: &Process| {
            let process = quotient::mapping(|epoch| Epoch(2 * epoch.0)).process(process);
            process.with_round_count(|count| 2 * count - 1)
        };
        nodes
            .iter()
            .map(|node| self.changed(*node, ("spread", 0), spread))
            .collect()
    }

    /// Applies `change` to a server. The result is cached under `name`.
    fn changed(
        &self,
        node: Interned<Node>,
        name: (&str, u32),
        change: impl FnOnce(&Process) -> Process,
    ) -> Interned<Node> {
        let key = draft::key(node, fingerprint(&name));
        self.changed_nodes.get(key, || {
            let process = self.model.environment.intern_process(change(&node.process));
            self.node(node.id, process)
        })
    }
}
