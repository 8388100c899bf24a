//! What follows a step by itself: servers say what they can say, and forget what is over.
//!
//! Spec: `spec/12-unbounded-model.md`, "Fewer steps". What it must never do: take away something that could happen.

use super::action::is_between_epochs;
use super::model::{SearchCache, Unbounded, role};
use super::quotient::{self, intern, key};
use super::responses;
use crate::zab::model;
use crate::zab::node::{Node, RemoteEffect};
use crate::zab::state::{Envelope, Process, World};
use search::intern::{Interned, fingerprint};
use smallvec::SmallVec;
use types::{Epoch, ServerId};
use zab::{Message, Role, Stage, State, StateSummary};

/// What a server says of the epoch that it leads.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct LedEpoch {
    pub epoch: Epoch,
    had: StateSummary,
    /// Whether it has begun: a quorum has promised it.
    pub has_begun: bool,
}

/// For each server the epoch that it leads, if anything can still happen in it.
#[derive(Hash)]
pub struct ActiveEpochs {
    all: SmallVec<[Option<LedEpoch>; 5]>,
    /// Where epochs come one after the other: all before this one are over.
    latest: Epoch,
    is_between_epochs: bool,
}

impl ActiveEpochs {
    pub fn of(&self, id: ServerId) -> Option<LedEpoch> {
        self.all[usize::from(id.0) - 1]
    }

    fn of_epoch(&self, id: ServerId, epoch: Option<Epoch>) -> Option<LedEpoch> {
        self.of(id)
            .filter(|led_epoch| Some(led_epoch.epoch) == epoch)
    }
}

impl Unbounded {
    /// The epochs that go on. Where they come one after the other, that is the latest one, until the next is about to begin.
    pub fn active_epochs(&self, world: &World) -> ActiveEpochs {
        let (in_order, is_between_epochs) = (self.bounds.is_in_order(), is_between_epochs(world));
        let promises = world
            .nodes
            .iter()
            .map(|node| node.process.mark.accepted_epoch);
        let latest = promises.max().filter(|_| in_order).unwrap_or_default();
        let goes_on =
            |led_epoch: &LedEpoch| led_epoch.epoch >= latest && !(in_order && is_between_epochs);
        let all = world.nodes.iter().map(|node| led_epoch(&node.process));
        ActiveEpochs {
            all: all.map(|led_epoch| led_epoch.filter(goes_on)).collect(),
            latest,
            is_between_epochs,
        }
    }

    /// The state in which everything is said, and nobody has a role that can come to nothing.
    pub fn normalize(&self, memory: &SearchCache, world: World) -> World {
        let mut world = match is_between_epochs(&world) {
            // Whoever gives up says nothing.
            true => quotient::without_hearsay(&self.environment, &memory.parts, world),
            false => self.send_all(memory, world),
        };
        let active_epochs = self.active_epochs(&world);
        let by = fingerprint(&active_epochs);
        loop {
            for node in &mut world.nodes {
                let present = || self.pruned(*node, &active_epochs);
                *node = memory.parts.current.get(key(*node, by), present);
            }
            let Some(server) = world.ids().find(|id| is_idle(&world, &active_epochs, *id)) else {
                return world;
            };
            let steps_down = self
                .environment
                .step_at(world.server(server), model::Action::Timeout(server));
            let next = steps_down
                .and_then(|step| self.environment.after_step(&memory.steps, &world, step));
            world = next.expect("who is not established can give up");
        }
    }

    /// The state after all steps that only say something: what is on its way need not arrive, so they take no possibility away.
    pub fn send_all(&self, memory: &SearchCache, world: World) -> World {
        let (environment, parts) = (&self.environment, &memory.parts);
        let mut world = quotient::without_hearsay(environment, parts, world);
        let active_epochs = self.active_epochs(&world);
        loop {
            let mut next = world.clone();
            let is_over = |node: &&Interned<Node>| {
                node.process.state.as_ref().is_some_and(State::is_leading)
                    && active_epochs.of(node.id).is_none()
            };
            for node in world.nodes.iter().filter(|node| !is_over(node)) {
                for step in responses::of(environment, parts, *node) {
                    let is_new =
                        |reach: &RemoteEffect| !reach.is_repetition(next.node(reach.to).get());
                    if step.remote_effects.iter().any(is_new) {
                        let after = environment.after_step(&memory.steps, &next, step);
                        next = after.unwrap_or(next);
                    }
                }
            }
            let next = quotient::without_hearsay(environment, parts, next);
            if next.nodes == world.nodes {
                return next;
            }
            world = next;
        }
    }

    /// A node without what has had its effect, or can have none but to keep somebody from something.
    fn pruned(&self, node: Interned<Node>, active_epochs: &ActiveEpochs) -> Interned<Node> {
        let process = &node.process.process;
        // It is about to promise a later epoch.
        let looks = matches!(
            process.state.as_ref().map(State::role),
            Some(Role::Looking(_))
        );
        let moves_on = active_epochs.is_between_epochs && looks && self.forgets(node.id);
        let inbox = node.inbox.iter().copied();
        let inbox = inbox.filter(|envelope| {
            is_premature(process, envelope)
                || (!moves_on && self.matters(node, active_epochs, *envelope))
        });
        let mut process = process.clone();
        match process.state.as_mut().map(State::role_mut) {
            Some(Role::Following(follower)) => {
                let led_epoch = active_epochs.of_epoch(follower.leader, follower.epoch);
                if led_epoch.is_some_and(|led_epoch| led_epoch.has_begun) {
                    follower.leader_summary = StateSummary::default();
                    follower.promised = true;
                }
            }
            Some(Role::Leading(leader)) if active_epochs.of(node.id).is_none() => {
                if let Stage::Broadcast(over) = &mut leader.stage {
                    over.acked.clear();
                }
            }
            _ => {}
        }
        let node = intern(&self.environment, node, process, inbox.collect());
        // Which of the epochs that are over a server has promised makes no difference.
        let mark = node.process.mark;
        match mark.current_epoch < mark.accepted_epoch
            && mark.accepted_epoch < active_epochs.latest
            && node.process.unsaved.is_empty()
        {
            true => quotient::with_accepted_epoch(
                &self.environment,
                node,
                Epoch(active_epochs.latest.0 - 1),
            ),
            false => node,
        }
    }

    /// Whether a server is done with an epoch once it has promised a later one. Without a vote it may come back.
    fn forgets(&self, id: ServerId) -> bool {
        self.environment.always_votes(id) && !self.bounds.unreduced
    }

    fn matters(
        &self,
        node: Interned<Node>,
        active_epochs: &ActiveEpochs,
        envelope: Interned<Envelope>,
    ) -> bool {
        let epoch = envelope.message.epoch();
        let (theirs, own) = (
            active_epochs.of_epoch(envelope.src, epoch),
            active_epochs.of_epoch(node.id, epoch),
        );
        if self.bounds.is_in_order() && theirs.or(own).is_none() {
            return false;
        }
        let is_handled = || {
            let step = self.environment.delivery(node.process, envelope);
            own.is_some_and(|own| own.has_begun)
                && step.is_none_or(|step| step.after == node.process)
        };
        match &envelope.message {
            Message::NewEpoch(zab::NewEpoch {
                current_epoch,
                last_zxid,
                ..
            }) => match theirs {
                Some(LedEpoch { had, .. }) => {
                    (had.current_epoch, had.last_zxid) == (*current_epoch, *last_zxid)
                }
                // Who promises an epoch that nobody leads is never answered. It can only take what was said there before.
                None => {
                    !self.environment.always_votes(node.id)
                        && has_leader_message(&node, envelope.src, epoch)
                }
            },
            // Before its epoch has begun a leader gives up if it is promised nothing.
            Message::AckEpoch(zab::AckEpoch { promise, .. }) => {
                own.is_some_and(|own| own.has_begun || *promise) && !is_handled()
            }
            // What it would be answered with, the leader says by itself.
            Message::Ack(_) => !is_handled(),
            _ => true,
        }
    }
}

/// Whether a datagram acknowledges what its recipient has yet to propose. No server says such a thing, but a stranger may.
fn is_premature(process: &Process, envelope: &Envelope) -> bool {
    let Message::Ack(zab::Ack { epoch, zxid }) = envelope.message else {
        return false;
    };
    let storage = process.state.as_ref().map_or(&process.disk, State::storage);
    let leads = led_epoch(process).is_some_and(|led_epoch| led_epoch.epoch == epoch);
    epoch > storage.accepted_epoch || (leads && zxid > storage.history.last_zxid())
}

/// Whether nothing can come of a server's role any more. An established leader stays all the same: something is asked of it.
fn is_idle(world: &World, active_epochs: &ActiveEpochs, server: ServerId) -> bool {
    match role(world, server) {
        Some(Role::Following(follower)) => {
            let (leader, epoch) = (follower.leader, follower.epoch);
            active_epochs.of_epoch(leader, epoch).is_none()
                && !has_leader_message(&world.node(server), leader, epoch)
        }
        Some(Role::Leading(leader)) => active_epochs.of(server).is_none() && !leader.established(),
        Some(Role::Looking(_)) | None => false,
    }
}

/// Whether something is on its way that a leader has for a learner in an epoch.
fn has_leader_message(learner: &Node, leader: ServerId, of: Option<Epoch>) -> bool {
    let mut inbox = learner
        .inbox
        .iter()
        .filter(|envelope| envelope.src == leader);
    inbox.any(|envelope| match envelope.message {
        Message::Sync(zab::SyncStep { epoch, .. })
        | Message::NewLeader(zab::NewLeader { epoch, .. })
        | Message::Propose(zab::Proposal { epoch, .. })
        | Message::Commit(zab::Commit { epoch, .. })
        | Message::Inform(zab::Inform { epoch, .. }) => Some(epoch) == of,
        _ => false,
    })
}

fn led_epoch(process: &Process) -> Option<LedEpoch> {
    match process.state.as_ref()?.role() {
        Role::Leading(leader) => Some(LedEpoch {
            epoch: leader.epoch()?,
            had: leader.own_summary,
            has_begun: matches!(leader.stage, Stage::Broadcast(_)),
        }),
        Role::Looking(_) | Role::Following(_) => None,
    }
}
