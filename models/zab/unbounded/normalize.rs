//! Normalizes the state after each step: sends all messages that servers can send without changing
//! state, and removes roles and messages that can have no further effect.
//!
//! Normalization must not disable any step that matters to an invariant.
//!
//! Spec: `spec/verification/unbounded-model.md`.

use super::cache::{Change, Quotient, leak};
use super::draft::{Draft, MAX_SERVERS, index_of, key};
use super::member::{LedEpoch, Member, Plain, RoleSummary};
use super::stable_prefix::trimmed_change;
use crate::bounded::model;
use crate::bounded::state::{Budget, CachedProcess, Envelope, Inbox, Process};
use search::intern::{Images, Interned, fingerprint, mix};
use std::sync::OnceLock;
use types::{Epoch, ServerId, Zxid};
use zab::{Message, Role, Stage, State, StateSummary};

/// The epochs that can still make progress.
pub struct ActiveEpochs {
    /// The servers, indexed like [`Draft::members`].
    servers: [&'static Plain; MAX_SERVERS],
    /// The servers that lead or have proposed an active epoch. Bit `id - 1` represents server `id`.
    leaders: u8,
    /// In a sorted run, the latest epoch. All earlier epochs have ended.
    latest: Epoch,
    is_between_epochs: bool,
    /// The hash of everything that the methods return.
    hash: u64,
}

impl ActiveEpochs {
    fn of(&self, id: ServerId) -> Option<LedEpoch> {
        self.servers[index_of(id)]
            .led
            .filter(|_| self.has_leader(id))
    }

    fn of_epoch(&self, id: ServerId, epoch: Option<Epoch>) -> Option<LedEpoch> {
        self.of(id).filter(|led| Some(led.epoch) == epoch)
    }

    /// Returns whether a server leads or has proposed an active epoch.
    #[inline]
    pub fn has_leader(&self, id: ServerId) -> bool {
        self.leaders >> index_of(id) & 1 == 1
    }

    /// Returns whether a server has proposed an active epoch that has not started yet.
    pub fn awaits_promises(&self, id: ServerId) -> bool {
        self.of(id).is_some_and(|led| !led.has_started)
    }
}

impl Quotient<'_> {
    /// Sends all possible messages, drops irrelevant ones, and makes servers step down from roles
    /// that cannot make progress.
    pub(super) fn normalize(&self, draft: &mut Draft) {
        let active_epochs = if draft.is_between_epochs() {
            self.clear_dead_fields(draft) // Servers that have stepped down send nothing.
        } else {
            self.send_all(draft)
        };
        // The last result for each server. A timeout usually changes only one of them.
        let mut results = [None; MAX_SERVERS];
        loop {
            for (member, result) in draft.members[..draft.size].iter_mut().zip(&mut results) {
                if *result != Some(*member) {
                    *member = self.pruned(*member, &active_epochs);
                    *result = Some(*member);
                }
            }
            let idle = draft
                .members()
                .iter()
                .find(|member| is_idle(member, &active_epochs));
            let Some(server) = idle.map(|member| member.id) else {
                return;
            };
            let timeout = self.step(draft, model::Action::Timeout(server));
            timeout.expect("a server that is not an established leader can time out");
        }
    }

    /// Returns the active epochs. In a sorted run, only the latest epoch is active, and only until
    /// servers step down to start the next one.
    pub(super) fn active_epochs(&self, draft: &Draft) -> ActiveEpochs {
        let mut servers = [draft.members[0].plain; MAX_SERVERS];
        let mut latest = servers[0].accepted_epoch;
        for index in 1..draft.size {
            servers[index] = draft.members[index].plain;
            latest.0 = latest.0.max(servers[index].accepted_epoch.0);
        }
        let latest = if self.is_sorted { latest } else { Epoch(0) };
        let is_between_epochs = draft.is_between_epochs();
        let mut leaders = 0;
        let mut hash = mix(latest.0.into(), is_between_epochs.into());
        for index in 0..draft.size {
            let is_latest = servers[index]
                .led
                .is_some_and(|led| led.epoch.0 >= latest.0);
            if is_latest && !(self.is_sorted && is_between_epochs) {
                leaders |= 1 << index;
                hash = hash.wrapping_add(servers[index].led_hash);
            }
        }
        ActiveEpochs {
            servers,
            leaders,
            latest,
            is_between_epochs,
            hash: Change::Pruning.with(hash),
        }
    }

    /// Clears the fields of every server that no later step depends on.
    pub(super) fn clear_dead_fields(&self, draft: &mut Draft) -> ActiveEpochs {
        let active_epochs = self.active_epochs(draft);
        for index in 0..draft.size {
            let plain = active_epochs.servers[index];
            draft.members[index] = self.with_process(draft.members[index], plain.process);
            draft.broken = draft.broken.or(plain.broken);
        }
        active_epochs
    }

    /// Interns a server with its inbox.
    pub(super) fn member(
        &self,
        id: ServerId,
        process: Interned<CachedProcess>,
        inbox: Interned<Inbox>,
    ) -> Interned<Member> {
        let plain = self.plain(id, process);
        let member = Member {
            id,
            process,
            inbox,
            senders: inbox
                .iter()
                .fold(0, |all, envelope| all | 1 << index_of(envelope.src)),
            sender_hash: process.sender_hash,
            plain,
            has_leader_message: matches!(plain.role, RoleSummary::Following(leader, epoch)
                if has_leader_message(&inbox, leader, epoch)),
            responses: OnceLock::new(),
            numbers: OnceLock::new(),
            actions: OnceLock::new(),
            node: OnceLock::new(),
        };
        self.members.intern(member, |_| Images::new())
    }

    fn plain(&self, id: ServerId, old: Interned<CachedProcess>) -> &'static Plain {
        self.cache.plain.get(key(old, id.0), || {
            let mut process = old.process.clone().without_dead_fields();
            // A leader responds to every server, whether or not that server is in its active set.
            if let Some(Role::Leading(leader)) = process.role_mut() {
                let all = (1..=self.environment.size()).map(|id| ServerId(id.into()));
                leader.active = all.filter(|other| *other != id).collect();
            }
            let process = self.intern_changed(old, process);
            if process != old {
                return self.plain(id, process);
            }
            let led = led_epoch(&process);
            let mark = process.mark;
            let state = process.state.as_ref();
            leak(Plain {
                process,
                accepted_epoch: mark.accepted_epoch,
                accepted_in_memory: state.map_or(Epoch(0), |state| state.storage().accepted_epoch),
                role: match process.role() {
                    None => RoleSummary::Down,
                    Some(Role::Looking(_)) => RoleSummary::Looking,
                    Some(Role::Following(own)) => RoleSummary::Following(own.leader, own.epoch),
                    Some(Role::Leading(leader)) => RoleSummary::Leading {
                        is_established: leader.established(),
                    },
                },
                progress: (
                    mark.accepted_epoch,
                    [state.is_some_and(State::is_leading), process.follows],
                    state.map_or(Zxid::ZERO, State::committed),
                    mark.current_epoch,
                    mark.last_zxid,
                ),
                has_pending_saves: !process.unsaved.is_empty(),
                next_zxid: state.and_then(State::next_zxid),
                trimmed_change: trimmed_change(&process).next().map_or(0, |entry| entry.txn),
                led,
                led_hash: fingerprint(&(id, led)),
                broken: self.assumptions.check_server(self.environment, id, process),
                unprompted: OnceLock::new(),
                is_quorum_alone: OnceLock::new(),
            })
        })
    }

    /// Removes the messages and fields of a server that have had their effect or that could only
    /// block a step.
    fn pruned(&self, member: Interned<Member>, active_epochs: &ActiveEpochs) -> Interned<Member> {
        self.changed_member(member, active_epochs.hash, || {
            let id = member.id;
            let mut process = member.process;
            // A LOOKING server between epochs is about to promise a later epoch, and then ignores
            // the earlier ones. Only a non-voter can return to an earlier epoch.
            let moves_on = active_epochs.is_between_epochs
                && matches!(process.role(), Some(Role::Looking(_)))
                && self.environment.always_votes(id)
                && !self.bounds.shared.unreduced;
            let inbox = self.changed_inbox(member.inbox, &mut |inbox| {
                inbox.retain(|envelope| {
                    is_premature(&process, envelope)
                        || (!moves_on && self.is_relevant(&member, active_epochs, *envelope))
                });
            });
            let has_ended = match process.role() {
                Some(Role::Following(follower)) => {
                    let led = active_epochs.of_epoch(follower.leader, follower.epoch);
                    led.is_some_and(|led| led.has_started)
                }
                Some(Role::Leading(_)) => !active_epochs.has_leader(id),
                Some(Role::Looking(_)) | None => false,
            };
            if has_ended {
                let by = Change::EndedPhase.with(0);
                process = self.changed_process(process, by, &without_ended_phase);
            }
            // All promises for ended epochs are equivalent, so use the latest ended epoch.
            let mark = process.mark;
            let latest = active_epochs.latest;
            if mark.current_epoch < mark.accepted_epoch
                && mark.accepted_epoch < latest
                && process.unsaved.is_empty()
            {
                process = self.with_accepted_epoch(process, Epoch(latest.0 - 1));
            }
            (process, inbox)
        })
    }

    /// Returns whether a message to `member` can still have a relevant effect.
    fn is_relevant(
        &self,
        member: &Member,
        active_epochs: &ActiveEpochs,
        envelope: Interned<Envelope>,
    ) -> bool {
        let id = member.id;
        let epoch = envelope.message.epoch();
        let theirs = active_epochs.of_epoch(envelope.src, epoch);
        let own = active_epochs.of_epoch(id, epoch);
        if self.is_sorted && theirs.or(own).is_none() {
            return false;
        }
        let is_handled = || {
            let action = model::Action::Deliver(envelope);
            let budget = Budget::default();
            let step = || self.checked_step(member.process, &budget, action).step;
            own.is_some_and(|own| own.has_started)
                && step().is_none_or(|step| step.after == member.process)
        };
        match &envelope.message {
            Message::NewEpoch(new) => match theirs {
                Some(LedEpoch { had, .. }) => {
                    (had.current_epoch, had.last_zxid) == (new.current_epoch, new.last_zxid)
                }
                // No server leads this epoch, so a promise gets no response. A non-voter can still
                // join the epoch to receive its old messages.
                None => {
                    !self.environment.always_votes(id)
                        && has_leader_message(&member.inbox, envelope.src, epoch)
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

/// Clears the data of a follower's discovery, or the acknowledgements of a leader's ended epoch.
fn without_ended_phase(process: &Process) -> Process {
    let mut process = process.clone();
    match process.role_mut() {
        Some(Role::Following(follower)) => {
            follower.leader_summary = StateSummary::default();
            follower.promised = true;
        }
        Some(Role::Leading(leader)) => {
            if let Stage::Broadcast(over) = &mut leader.stage {
                over.acked.clear();
            }
        }
        Some(Role::Looking(_)) | None => {}
    }
    process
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
fn is_idle(member: &Member, active_epochs: &ActiveEpochs) -> bool {
    match member.plain.role {
        RoleSummary::Following(leader, epoch) => {
            active_epochs.of_epoch(leader, epoch).is_none() && !member.has_leader_message
        }
        RoleSummary::Leading { is_established } => {
            !active_epochs.has_leader(member.id) && !is_established
        }
        RoleSummary::Looking | RoleSummary::Down => false,
    }
}

/// Returns whether a synchronization or broadcast message from `leader` in epoch `of` is in
/// `inbox`.
fn has_leader_message(inbox: &Inbox, leader: ServerId, of: Option<Epoch>) -> bool {
    inbox.iter().any(|envelope| match envelope.message {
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
