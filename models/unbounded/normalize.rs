//! Normalizes the state after each step: sends all messages that servers can send without changing
//! state, and removes roles and messages that can have no further effect.
//!
//! Normalization must not disable any step that matters to an invariant.
//!
//! Spec: `spec/12-unbounded-model.md`.

use super::action::is_between_epochs;
use super::model::{SearchCache, Unbounded};
use super::quotient::{Quotient, key};
use crate::zab::model;
use crate::zab::state::{CachedProcess, Envelope, Node, Process, RemoteEffect, World};
use search::intern::{Interned, fingerprint};
use smallvec::SmallVec;
use types::{Epoch, ServerId};
use zab::{Message, Role, Stage, State, StateSummary};

/// An epoch that a server leads or has proposed.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct LedEpoch {
    epoch: Epoch,
    /// The current epoch and last zxid of the leader when it proposed the epoch.
    had: StateSummary,
    /// Whether the epoch has started, which means that a quorum has promised it.
    has_started: bool,
}

/// The epochs that can still make progress, indexed by leader.
#[derive(Hash)]
pub struct ActiveEpochs {
    all: SmallVec<[Option<LedEpoch>; 5]>,
    /// In a sorted run, the latest epoch. All earlier epochs have ended.
    latest: Epoch,
    is_between_epochs: bool,
}

impl ActiveEpochs {
    fn of(&self, id: ServerId) -> Option<LedEpoch> {
        self.all[usize::from(id.0) - 1]
    }

    fn of_epoch(&self, id: ServerId, epoch: Option<Epoch>) -> Option<LedEpoch> {
        self.of(id).filter(|led| Some(led.epoch) == epoch)
    }

    /// Returns whether a server leads or has proposed an active epoch.
    pub fn has_leader(&self, id: ServerId) -> bool {
        self.of(id).is_some()
    }

    /// Returns whether a server has proposed an active epoch that has not started yet.
    pub fn awaits_promises(&self, id: ServerId) -> bool {
        self.of(id).is_some_and(|led| !led.has_started)
    }
}

impl Unbounded {
    /// Returns the active epochs. In a sorted run, only the latest epoch is active, and only until
    /// servers step down to start the next one.
    pub(super) fn active_epochs(&self, world: &World) -> ActiveEpochs {
        let is_sorted = self.bounds.sorts_by_epoch();
        let is_between_epochs = is_between_epochs(world);
        let processes = || world.nodes.iter().map(|node| node.process);
        let promises = processes().map(|process| process.mark.accepted_epoch);
        let latest = promises.max().filter(|_| is_sorted).unwrap_or_default();
        let is_active = |led: &LedEpoch| led.epoch >= latest && !(is_sorted && is_between_epochs);
        let active = |process: Interned<CachedProcess>| led_epoch(&process).filter(is_active);
        ActiveEpochs {
            all: processes().map(active).collect(),
            latest,
            is_between_epochs,
        }
    }

    /// Sends all possible messages, drops irrelevant ones, and makes servers step down from roles
    /// that cannot make progress.
    pub(super) fn normalize(&self, memory: &SearchCache, world: World) -> World {
        let quotient = self.quotient(memory);
        let mut world = if is_between_epochs(&world) {
            quotient.without_dead_fields(world) // Servers that have stepped down send nothing.
        } else {
            self.send_all(memory, world)
        };
        let active_epochs = self.active_epochs(&world);
        let by = fingerprint(&active_epochs);
        loop {
            for node in &mut world.nodes {
                let pruned = || self.pruned(quotient, *node, &active_epochs);
                *node = quotient.cache.current.get(key(*node, by), pruned);
            }
            let Some(server) = world.ids().find(|id| is_idle(&world, &active_epochs, *id)) else {
                return world;
            };
            let timeout = self
                .environment
                .step_of(&world, model::Action::Timeout(server));
            let next =
                timeout.and_then(|step| self.environment.after_step(&memory.steps, &world, step));
            world = next.expect("a server that is not an established leader can time out");
        }
    }

    /// Takes all steps that only send messages, until a fixed point. This disables nothing, because
    /// a message in flight does not have to arrive.
    pub(super) fn send_all(&self, memory: &SearchCache, world: World) -> World {
        let quotient = self.quotient(memory);
        let mut world = quotient.without_dead_fields(world);
        let active_epochs = self.active_epochs(&world);
        let can_send = |node: &&Interned<Node>| {
            active_epochs.has_leader(node.id)
                || !matches!(node.process.role(), Some(Role::Leading(_)))
        };
        loop {
            let mut next = world.clone();
            let senders = world.nodes.iter().filter(can_send);
            for step in senders.flat_map(|node| quotient.responses(*node)) {
                let is_new = |remote: &RemoteEffect| !remote.is_repetition(&next.node(remote.to));
                if step.remote_effects.iter().any(is_new) {
                    let after = self.environment.after_step(&memory.steps, &next, step);
                    next = after.unwrap_or(next);
                }
            }
            let next = quotient.without_dead_fields(next);
            if next.nodes == world.nodes {
                return next;
            }
            world = next;
        }
    }

    /// Removes the messages and fields of a node that have had their effect or that could only
    /// block a step.
    fn pruned(
        &self,
        quotient: Quotient,
        node: Interned<Node>,
        active_epochs: &ActiveEpochs,
    ) -> Interned<Node> {
        let mut process = node.process.process.clone();
        // A LOOKING server between epochs is about to promise a later epoch, and then ignores the
        // earlier ones. Only a non-voter can return to an earlier epoch.
        let moves_on = active_epochs.is_between_epochs
            && matches!(process.role(), Some(Role::Looking(_)))
            && self.environment.always_votes(node.id)
            && !self.bounds.shared.unreduced;
        let mut inbox = node.inbox.clone();
        inbox.retain(|envelope| {
            is_premature(&process, envelope)
                || (!moves_on && self.is_relevant(node, active_epochs, *envelope))
        });
        match process.role_mut() {
            Some(Role::Following(follower)) => {
                let led = active_epochs.of_epoch(follower.leader, follower.epoch);
                if led.is_some_and(|led| led.has_started) {
                    follower.leader_summary = StateSummary::default();
                    follower.promised = true;
                }
            }
            Some(Role::Leading(leader)) if !active_epochs.has_leader(node.id) => {
                if let Stage::Broadcast(over) = &mut leader.stage {
                    over.acked.clear();
                }
            }
            _ => {}
        }
        let mut node = quotient.intern(node.id, process, inbox);
        // All promises for ended epochs are equivalent, so use the latest ended epoch.
        let mark = node.process.mark;
        if mark.current_epoch < mark.accepted_epoch
            && mark.accepted_epoch < active_epochs.latest
            && node.process.unsaved.is_empty()
        {
            quotient.set_accepted_epoch(&mut node, Epoch(active_epochs.latest.0 - 1));
        }
        node
    }

    /// Returns whether a message to `node` can still have a relevant effect.
    fn is_relevant(
        &self,
        node: Interned<Node>,
        active_epochs: &ActiveEpochs,
        envelope: Interned<Envelope>,
    ) -> bool {
        let epoch = envelope.message.epoch();
        let theirs = active_epochs.of_epoch(envelope.src, epoch);
        let own = active_epochs.of_epoch(node.id, epoch);
        if self.bounds.sorts_by_epoch() && theirs.or(own).is_none() {
            return false;
        }
        let is_handled = || {
            let step = self.environment.delivery(node.process, envelope);
            own.is_some_and(|own| own.has_started)
                && step.is_none_or(|step| step.after == node.process)
        };
        match &envelope.message {
            Message::NewEpoch(new) => match theirs {
                Some(LedEpoch { had, .. }) => {
                    (had.current_epoch, had.last_zxid) == (new.current_epoch, new.last_zxid)
                }
                // No server leads this epoch, so a promise gets no response. A non-voter can still
                // join the epoch to receive its old messages.
                None => {
                    !self.environment.always_votes(node.id)
                        && has_leader_message(&node, envelope.src, epoch)
                }
            },
            // Before its epoch starts, a report without a promise can only make the leader step
            // down.
            Message::AckEpoch(report) => {
                own.is_some_and(|own| own.has_started || report.promise) && !is_handled()
            }
            // The leader sends its response to this Ack unprompted (see `responses.rs`).
            Message::Ack(_) => !is_handled(),
            _ => true,
        }
    }
}

/// Returns whether a message acknowledges a transaction that its recipient has not proposed yet.
/// Only a forged message does.
fn is_premature(process: &Process, envelope: &Envelope) -> bool {
    let Message::Ack(zab::Ack { epoch, zxid, .. }) = envelope.message else {
        return false;
    };
    let storage = process.state.as_ref().map_or(&process.disk, State::storage);
    let leads = led_epoch(process).is_some_and(|led_epoch| led_epoch.epoch == epoch);
    epoch > storage.accepted_epoch || (leads && zxid > storage.history.last_zxid())
}

/// Returns whether the role of a server cannot make progress. An established leader is never idle,
/// because invariants refer to it.
fn is_idle(world: &World, active_epochs: &ActiveEpochs, server: ServerId) -> bool {
    match world.role(server) {
        Some(Role::Following(follower)) => {
            let (leader, epoch) = (follower.leader, follower.epoch);
            active_epochs.of_epoch(leader, epoch).is_none()
                && !has_leader_message(&world.node(server), leader, epoch)
        }
        Some(Role::Leading(leader)) => !active_epochs.has_leader(server) && !leader.established(),
        Some(Role::Looking(_)) | None => false,
    }
}

/// Returns whether a synchronization or broadcast message from `leader` in epoch `of` is in flight
/// to the learner.
fn has_leader_message(learner: &Node, leader: ServerId, of: Option<Epoch>) -> bool {
    let mut inbox = learner.inbox.iter();
    inbox.any(|envelope| match envelope.message {
        Message::Sync(_)
        | Message::NewLeader(_)
        | Message::Propose(_)
        | Message::Commit(_)
        | Message::Inform(_) => envelope.src == leader && envelope.message.epoch() == of,
        _ => false,
    })
}

fn led_epoch(process: &Process) -> Option<LedEpoch> {
    let leader = process.state.as_ref()?.leading()?;
    Some(LedEpoch {
        epoch: leader.epoch()?,
        had: leader.own_summary,
        has_started: matches!(leader.stage, Stage::Broadcast(_)),
    })
}
