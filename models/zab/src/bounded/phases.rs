//! The actions of the model `reconfig`, each of which runs a whole phase of the protocol.
//!
//! With single messages as steps, a reconfiguration among four or five servers has too many states.
//! Mistakes about quorums do not depend on the order of messages, but on which servers take part in
//! each phase. This model therefore tries every set of participants, and only one order of
//! messages. A message is delivered within the action that sends it, or it is lost.
//!
//! Every action is a sequence of steps of the model `zab`, so every counterexample is a real run.
//! The converse is false: this is a restriction of the runs, and not a reduction.
//!
//! Spec: `spec/extensions/reconfiguration.md`.

use super::action::{Action, CrashOutcome};
use super::enabled::service_actions;
use super::graph::Links;
use super::model::Environment;
use super::state::{Envelope, World};
use super::successors::SuccessorCache;
use keepright_engine::search::engine::{self, Successor};
use keepright_engine::search::intern::Interned;
use keepright_types::{Epoch, ServerId};
use keepright_zab::{Message, Role};
use smallvec::SmallVec;
use std::cmp::Reverse;

/// The most messages that a leader and one learner exchange in one action. The protocol needs far
/// fewer, but two faulty servers could respond to each other forever.
const MAX_MESSAGES: usize = 64;

type Messages = SmallVec<Interned<Envelope>, 16>;

impl Environment {
    /// Appends the enabled actions.
    pub(super) fn phase_actions(&self, world: &World, actions: &mut Vec<Action>) {
        let may_elect = world.budget.timeouts > 0 || is_initial(world);
        for server in world.ids() {
            let Some(state) = world.state(server) else {
                continue;
            };
            service_actions(server, state, &world.budget, actions);
            if state.broadcast().is_some() {
                let peers = world.ids().filter(|peer| *peer != server);
                actions.extend(peers.map(|peer| Action::Replicate { server, peer }));
            }
            if may_elect {
                let all = Links::all(server, self.size());
                actions.extend(all.map(|peers| Action::Discover { server, peers }));
            }
        }
    }

    /// Appends the successors of `worlds` for the search.
    pub(super) fn phase_successors(
        &self,
        memory: &SuccessorCache,
        worlds: &[World],
        found: &mut Vec<Successor<World>>,
    ) {
        let mut actions = Vec::new();
        for (parent, world) in worlds.iter().enumerate() {
            self.phase_actions(world, &mut actions);
            let next = |action| self.successor(memory, world, action);
            found.extend(actions.drain(..).filter_map(next).map(|state| Successor {
                hash: engine::fingerprint(&state.fingerprint),
                parent,
                state,
            }));
        }
    }

    /// Makes `leader` and `peers` leave their roles, and runs discovery among them. Each election
    /// except the first uses one timeout. Returns `None` if the leader proposes no epoch.
    pub(super) fn discover(
        &self,
        memory: &SuccessorCache,
        world: &World,
        leader: ServerId,
        peers: Links,
    ) -> Option<World> {
        let mut phase = Phase::new(self, memory, world);
        phase.world.budget.timeouts -= u8::from(!is_initial(world));
        phase.join(leader, leader);
        phase.world.state(leader)?.leading()?;

        // The highest accepted epoch arrives first, so that the leader proposes only one epoch.
        let mut peers: SmallVec<ServerId, 8> = peers.servers().iter().collect();
        peers.sort_by_key(|peer| Reverse(world.server(*peer).disk.accepted_epoch));
        for peer in peers {
            let infos = phase.join(peer, leader);
            phase.deliver(infos);
        }
        phase.world.state(leader)?.leading()?.epoch()?;

        // The oldest history arrives first, so that a leader that decides early misses the most.
        let proposals = phase.take(Action::Heartbeat(leader));
        let mut reports = phase.deliver(proposals);
        reports.sort_by_key(|report| (world.state(report.src).map(|it| it.summary()), report.src));
        phase.deliver(&reports);
        Some(phase.world)
    }

    /// Lets `leader` and `peer` exchange messages until neither has a response. A new learner
    /// receives the leader's whole history, and a synchronized one receives the next transaction.
    /// Returns `None` if nothing changes or the peer does not adopt the leader's epoch.
    pub(super) fn replicate(
        &self,
        memory: &SuccessorCache,
        world: &World,
        leader: ServerId,
        peer: ServerId,
    ) -> Option<World> {
        let leads = world.state(leader)?;
        let epoch = leads.epoch();
        let end = leads.summary().last_zxid;
        let follows = |world: &World| {
            let follower = world.state(peer).and_then(|state| state.follower());
            follower.is_some_and(|it| it.leader == leader && it.epoch == epoch)
        };
        let is_delivered = |envelope: &&Interned<Envelope>| match &envelope.message {
            _ if ![leader, peer].contains(&envelope.dst) => false,
            // What a learner knows to be committed affects no quorum, but multiplies the states.
            Message::Commit(_) => false,
            // An activation that this exchange triggers may reach any server first, or none.
            Message::Propose(proposal) => proposal.batch.last_zxid() <= end,
            _ => true,
        };
        let mut phase = Phase::new(self, memory, world);
        let mut queue = Messages::from(if follows(world) {
            phase.take(Action::Heartbeat(peer))
        } else {
            phase.join(peer, leader)
        });
        let mut next = 0;
        while next < queue.len().min(MAX_MESSAGES) {
            let responses = phase.take(Action::Deliver(queue[next]));
            next += 1;
            for response in responses.iter().filter(is_delivered) {
                if !queue[next..].contains(response) {
                    queue.push(*response);
                }
            }
        }
        let has_adopted = Some(phase.world.server(peer).disk.current_epoch) == epoch;
        (follows(&phase.world) && has_adopted && phase.world != *world).then_some(phase.world)
    }
}

/// Returns whether no server has been elected yet.
fn is_initial(world: &World) -> bool {
    let is_new = |id| world.server(id).disk.accepted_epoch == Epoch(0);
    world.ids().all(is_new)
}

/// An action in progress.
struct Phase<'a> {
    model: &'a Environment,
    memory: &'a SuccessorCache,
    /// The state after the steps so far. Its fingerprint is not updated.
    world: World,
}

impl<'a> Phase<'a> {
    fn new(model: &'a Environment, memory: &'a SuccessorCache, world: &World) -> Self {
        let world = world.clone();
        Self {
            model,
            memory,
            world,
        }
    }

    /// Takes one step without using any budget, and returns the messages that it sends.
    fn take(&mut self, action: Action) -> &'static [Interned<Envelope>] {
        let Some(step) = self.model.step_of(&self.world, action) else {
            return &[];
        };
        if let Some(next) = self.model.after_step(self.memory, &self.world, step) {
            self.world = next;
        }
        &step.sent
    }

    /// Delivers messages in order, and returns the responses.
    fn deliver(&mut self, messages: &[Interned<Envelope>]) -> Messages {
        let mut responses = Messages::new();
        for message in messages {
            responses.extend(self.take(Action::Deliver(*message)));
        }
        responses
    }

    /// Names the `leader` for `server`, and returns the messages that the server then sends. A
    /// server that has a role restarts first. A timeout would not end the role of a sole voter.
    fn join(&mut self, server: ServerId, leader: ServerId) -> &'static [Interned<Envelope>] {
        if !matches!(self.world.role(server), Some(Role::Looking)) {
            let left = CrashOutcome::default();
            self.take(Action::Crash { server, left });
            self.take(Action::Restart(server));
        }
        self.take(Action::Elect { server, leader })
    }
}
