//! Liveness with the real election instead of the oracle.
//!
//! While faults continue, any server can crash or time out at any time, any number of times. After
//! the faults end, the servers must elect a leader by themselves, and a timer fires only after the
//! messages that it waits for have arrived.
//!
//! Spec: `spec/13-liveness.md`.

use super::suffix::LocalClass;
use super::{Event, Live, LiveCache, LiveState, Nodes, Target, Transition};
use crate::unbounded::quotient;
use crate::zab::model::Action;
use crate::zab::state::{Node, Process, World};
use search::fair::{Class, Step};
use search::intern::{Interned, fingerprint};
use smallvec::SmallVec;
use types::{Epoch, Round, ServerId};
use verification::prelude::*;
use zab::{State, Storage};

/// The enabled actions, each with its fairness class if it has one.
type Possible = SmallVec<[(Action, Option<Class>); 16]>;

impl Live<'_> {
    /// Returns all transitions with the real election, in a deterministic order.
    pub fn with_elections(
        &self,
        cache: &LiveCache,
        faults: bool,
        nodes: &Nodes,
    ) -> Vec<Transition> {
        let mut all: Vec<Transition> = Vec::new();
        // The next round or epoch can equal a number that is already in use, or lie in a gap before
        // it.
        for nodes in [nodes.clone(), self.spread(cache, nodes)] {
            let world = self.world(&nodes);
            for (action, class) in self.possible(cache, faults, &world) {
                let Some(nodes) = self.after(&world, action) else {
                    continue;
                };
                let (nodes, is_progress) = self.renumber(cache, &nodes);
                let is_within = !faults || self.is_within_bounds(cache, &nodes);
                let step = Step {
                    to: LiveState::Held { faults, nodes },
                    class,
                    is_progress,
                };
                if is_within && all.iter().all(|known| known.step != step) {
                    let event = Event::Step(action);
                    all.push(Transition { event, step });
                }
            }
        }
        if faults {
            let ids = nodes.iter().map(|node| Some(node.id));
            let endings = [None].into_iter().chain(ids);
            all.extend(endings.map(|down| self.end(cache, nodes, down)));
        }
        all
    }

    fn possible(&self, cache: &LiveCache, faults: bool, world: &World) -> Possible {
        let repeated = self.repeated(world);
        let malformed_votes = self.malformed_votes.iter().filter(|_| faults);
        let deliverable = repeated
            .iter()
            .chain(malformed_votes)
            .filter(|envelope| self.changes(world, **envelope));
        let class = |envelope| self.message_class(envelope).filter(|_| !faults);
        let mut all: Possible = deliverable
            .map(|envelope| (Action::Deliver(*envelope), class(envelope)))
            .collect();
        let own = |server, kind| self.local_class(server, kind).filter(|_| !faults);
        let mut steps = Vec::new();
        self.model.environment.actions_of_servers(world, &mut steps);
        for step in &steps {
            match *step {
                Action::Write(server) if self.model.can_write(world, server) => {
                    all.push((*step, None))
                }
                Action::Flush(server) => all.push((*step, own(server, LocalClass::Saves))),
                Action::Finalize(_) | Action::Timeout(_) | Action::Crash { .. } if faults => {
                    all.push((*step, None))
                }
                _ => {}
            }
        }
        // The wait for a better vote is longer than any message delay, and all other timeouts are
        // longer still.
        let is_quiescent = |all: &Possible| !faults && all.iter().all(|(_, class)| class.is_none());
        let timer = |server, kind| own(server, kind).map(Class::strong);
        if is_quiescent(&all) {
            let ends = |server: &ServerId| self.after(world, Action::Finalize(*server)).is_some();
            let ending = world.ids().filter(ends);
            all.extend(
                ending.map(|server| (Action::Finalize(server), timer(server, LocalClass::Elected))),
            );
        }
        if is_quiescent(&all) {
            let is_due =
                |id: &ServerId| self.steps_down(cache, world, (*id, None), &repeated, true);
            let due = world.ids().filter(is_due);
            all.extend(due.map(|server| {
                (
                    Action::Timeout(server),
                    timer(server, LocalClass::StepsDown),
                )
            }));
        }
        all
    }

    /// Returns the servers after a step, or `None` if no server changes. A crashed server restarts
    /// at once, because being down for a while is equivalent to being slow.
    fn after(&self, world: &World, action: Action) -> Option<Nodes> {
        let (environment, server) = (&self.model.environment, action.server());
        let mut process = environment.step_of(world, action)?.after;
        if process.state.is_none() {
            process = environment.step_at(process, Action::Restart(server))?.after;
        }
        let mut nodes = world.nodes.clone();
        nodes[usize::from(server.0) - 1] = self.node(server, process);
        (process != world.server(server)).then_some(nodes)
    }

    /// Returns the transition that ends the faults. The server `down`, if any, stays down
    /// permanently.
    fn end(&self, cache: &LiveCache, nodes: &Nodes, down: Option<ServerId>) -> Transition {
        let mut nodes = nodes.clone();
        if let Some(id) = down {
            // The server never restarts, so its disk contents do not matter.
            let gone = self.model.environment.intern_process(Process {
                disk: Storage::default(),
                unsaved: Vec::new(),
                state: None,
            });
            nodes[usize::from(id.0) - 1] = self.node(id, gone);
        }
        let to = LiveState::Held {
            faults: false,
            nodes: self.renumber(cache, &nodes).0,
        };
        Transition::unfair(Event::End { down }, to)
    }

    /// Returns the current leader (server 1 if there is none) and the server that is down.
    pub fn target_of(&self, nodes: &Nodes) -> Target {
        let down = nodes.iter().find(|node| node.process.state.is_none());
        let leads =
            |node: &&Interned<Node>| node.process.state.as_ref().is_some_and(State::is_leading);
        let leader = nodes.iter().find(leads).unwrap_or(&nodes[0]);
        (leader.id, down.map(|node| node.id))
    }

    fn is_within_bounds(&self, cache: &LiveCache, nodes: &Nodes) -> bool {
        let parts = &cache.memory.parts;
        let live_epochs = || quotient::epochs(parts, &self.world(nodes), super::PROMISES).ilog2();
        self.model
            .bounds
            .epochs
            .is_none_or(|most| live_epochs() <= most.into())
    }

    /// Renumbers epochs and rounds by their order, and clears fields that no later step reads. Also
    /// returns whether a delivered transaction was trimmed.
    fn renumber(&self, cache: &LiveCache, nodes: &Nodes) -> (Nodes, bool) {
        let states = || {
            nodes
                .iter()
                .filter_map(|node| node.get().process.get().state.as_ref())
        };
        let rounds = states().map(|state| state.role().round());
        let mut later: SmallVec<[Round; 3]> = rounds.filter(|round| round.count > 1).collect();
        later.sort_unstable();
        later.dedup();
        let before = |round: Round| {
            let earlier = |other: &&Round| other.epoch == round.epoch && **other < round;
            later.iter().filter(earlier).count() as u32
        };
        let plain = |node: &Interned<Node>| {
            let round = node
                .process
                .state
                .as_ref()
                .map(|state| state.role().round());
            let count = round.map_or(0, |round| round.count.min(2) + before(round));
            self.changed(cache, *node, ("counted", count), |process| {
                let process = process.without_dead_fields();
                let state = process.state.map(|state| state.with_round_count(count));
                Process { state, ..process }
            })
        };
        self.canonical(&cache.memory, &nodes.iter().map(plain).collect())
    }

    /// Renumbers epochs and rounds so that an unused number follows each of them.
    fn spread(&self, cache: &LiveCache, nodes: &Nodes) -> Nodes {
        let twice = |epoch: Epoch| Epoch(2 * epoch.0);
        let spread = |node: &Interned<Node>| {
            self.changed(cache, *node, ("spread", 0), |process| {
                let process = quotient::with_epochs(process, twice);
                let state = process.state.map(|state| {
                    let count = 2 * state.role().round().count - 1;
                    state.with_round_count(count)
                });
                Process { state, ..process }
            })
        };
        nodes.iter().map(spread).collect()
    }

    /// Applies `change` to a server. The result is cached under `name`.
    fn changed(
        &self,
        cache: &LiveCache,
        node: Interned<Node>,
        name: (&str, u32),
        change: impl FnOnce(&Process) -> Process,
    ) -> Interned<Node> {
        cache
            .renamed
            .get(quotient::key(node, fingerprint(&name)), || {
                let process = self.model.environment.intern_process(change(&node.process));
                self.node(node.id, process)
            })
    }
}
