//! Combines consecutive steps of one server, and applies them to a state at once.
//!
//! The steps of a server depend only on that server. Their effects on its inbox, on each other
//! server and on the record are independent of each other, so each effect takes one lookup,
//! whatever the number of steps.
//!
//! Spec: `spec/verification/unbounded-model.md`.

use super::action::{RoleLoss, discovers};
use super::assumptions::Broken;
use super::cache::{Change, Quotient, leak};
use super::draft::{Draft, id_at, index_of, key};
use super::member::{Member, Recipient, Sequence};
use crate::bounded::model::Action;
use crate::bounded::node::{RemainingFaults, peer};
use crate::bounded::state::{Budget, CachedProcess, Envelope, LocalStep, RemoteEffect};
use search::intern::{Interned, mix};
use search::lossy_cache::Word;
use types::{Epoch, ServerId};
use verification::invariants::Record;
use zab::Message;

/// A description of consecutive steps of one server.
#[derive(Clone, Copy)]
pub enum Plan {
    /// One step of the bounded model.
    Step(Action),
    /// The server times out, or crashes and restarts. Nothing happens if it cannot restart.
    EndRole(Action),
    /// The server loses its role, follows the sender of a NewEpoch message and receives it. A new
    /// promise is flushed at once, because it has no effect until it is durable.
    Join(RoleLoss, Interned<Envelope>),
    /// A LOOKING server joins in the same way, and then flushes all its saves.
    Promise(Interned<Envelope>),
    /// A LOOKING server proposes the epoch after this one, and flushes its own promise.
    Propose(Epoch),
    /// The server proposes in the same way, receives no promise, and steps down. The plan is
    /// enabled only if it changes more than the server's own promise, which requires a mutant.
    FailProposal(Epoch),
}

impl Plan {
    /// Returns the number that identifies this plan of `server` in a cache key.
    #[inline]
    fn key(self, server: ServerId, budget: &Budget) -> u64 {
        let of = |action: Action| action.key(server, budget);
        let (kind, argument) = match self {
            Self::Step(action) => (0, of(action)),
            Self::EndRole(lost) => (1, of(lost)),
            Self::Join(lost, by) => (2, key(by, lost.map_or(0, of))),
            Self::Promise(by) => (3, key(by, 0)),
            Self::Propose(accepted) => (4, accepted.0.into()),
            Self::FailProposal(accepted) => (5, accepted.0.into()),
        };
        mix(argument, kind << 8 | server.0)
    }
}

impl Quotient<'_> {
    /// Makes a server take the steps of a plan. Returns `None` if they change nothing.
    pub(super) fn execute(&self, draft: &mut Draft, server: ServerId, plan: Plan) -> Option<()> {
        let sequence = self.sequence(draft, server, plan);
        draft.broken = draft.broken.or(sequence.broken);
        self.apply(draft, server, sequence).then_some(())
    }

    /// Returns the steps of a plan. The sequence is empty if the plan is not enabled.
    pub(super) fn sequence(
        &self,
        draft: &Draft,
        server: ServerId,
        plan: Plan,
    ) -> &'static Sequence {
        let process = draft.server(server);
        let budget = draft.budget;
        let key = key(process, plan.key(server, &budget));
        self.cache.sequences.get(key, || {
            let mut planner = Planner {
                quotient: self,
                server,
                budget,
                first: process,
                steps: Vec::new(),
                broken: None,
            };
            if planner.follow(plan).is_none() {
                planner.steps.clear();
            }
            leak(Sequence::of(planner.steps, planner.broken))
        })
    }

    /// Applies steps to their server, to the network and to the record. Returns whether they
    /// changed any of them.
    pub(super) fn apply(
        &self,
        draft: &mut Draft,
        server: ServerId,
        sequence: &'static Sequence,
    ) -> bool {
        let Some(after) = sequence.after else {
            return false;
        };
        let index = index_of(server);
        let member = draft.members[index];
        let record = draft.record;
        if sequence.updates_record {
            draft.record = self.record_after(draft, server, sequence);
        }
        // In the model of the election, every message is in flight from the start.
        let has_network = !self.bounds.election;
        draft.members[index] = if has_network && sequence.view_changes && member.senders != 0 {
            self.without_obsolete(draft, member, after, sequence)
        } else {
            self.with_process(member, after)
        };
        let mut has_changed = draft.record != record || draft.members[index] != member;
        for recipient in sequence.recipients.iter().filter(|_| has_network) {
            if recipient.receives || draft.member(recipient.id).has_sender(index) {
                let effects = sequence.steps.iter().flat_map(|step| &step.remote_effects);
                has_changed |= self.receive(draft, recipient, effects);
            }
        }
        has_changed
    }

    fn record_after(
        &self,
        draft: &Draft,
        server: ServerId,
        sequence: &'static Sequence,
    ) -> Interned<Record<u8>> {
        let find = || {
            let mut record = draft.record;
            let mut before = draft.server(server);
            for step in &sequence.steps {
                if step.updates_record {
                    let servers = |id| {
                        if id == server {
                            before
                        } else {
                            draft.server(id)
                        }
                    };
                    record = self.environment.recorded(record, &servers, step);
                }
                before = step.after;
            }
            record
        };
        if sequence.is_elected {
            return find(); // The result also depends on the other servers, so it is not cached.
        }
        self.cache
            .records
            .get(key(draft.record, Change::Steps.with(sequence.word())), find)
    }

    /// Returns a member after its own steps, without the messages that have become obsolete.
    fn without_obsolete(
        &self,
        draft: &Draft,
        member: Interned<Member>,
        after: Interned<CachedProcess>,
        sequence: &'static Sequence,
    ) -> Interned<Member> {
        let mut by = Change::Steps.with(sequence.word());
        for other in 0..draft.size {
            if member.has_sender(other) {
                by = mix(draft.members[other].sender_hash, by);
            }
        }
        self.changed_member(member, by, || {
            let inbox = self.changed_inbox(member.inbox, &mut |inbox| {
                for step in sequence.steps.iter().filter(|step| step.view_changes) {
                    let to = peer(member.id, &step.after);
                    let senders = |id| draft.server(id);
                    self.environment
                        .drop_obsolete(&to, inbox, &senders, self.faults());
                }
            });
            (after, inbox)
        })
    }

    /// Applies those of the `effects` of another server that concern `recipient`. Returns whether
    /// its inbox changed.
    #[inline]
    pub(super) fn receive<'a>(
        &self,
        draft: &mut Draft,
        recipient: &Recipient,
        effects: impl Iterator<Item = &'a RemoteEffect>,
    ) -> bool {
        let old = draft.member(recipient.id);
        let new = self.changed_member(old, Change::Effects.with(recipient.effects), || {
            let mut effects = effects.filter(|remote| remote.to == old.id);
            let inbox = self.changed_inbox(old.inbox, &mut |inbox| {
                for remote in &mut effects {
                    if remote.is_repetition(inbox) {
                        continue;
                    }
                    let to = peer(old.id, &old.process);
                    self.environment
                        .receive(&to, inbox, &remote.effect, self.faults());
                    // A leader responds to a FollowerInfo from every server without receiving one.
                    inbox.retain(|envelope| !matches!(envelope.message, Message::FollowerInfo(_)));
                }
            });
            (old.process, inbox)
        });
        draft.members[index_of(recipient.id)] = new;
        new != old
    }

    fn faults(&self) -> RemainingFaults {
        RemainingFaults::of(Budget::of(&self.environment.bounds))
    }
}

/// Collects the steps of a plan.
struct Planner<'a> {
    quotient: &'a Quotient<'a>,
    server: ServerId,
    budget: Budget,
    /// The server before the first step.
    first: Interned<CachedProcess>,
    steps: Vec<&'static LocalStep>,
    broken: Option<&'static Broken>,
}

impl Planner<'_> {
    /// Appends the steps of a plan. Returns `None` if the plan is not enabled.
    fn follow(&mut self, plan: Plan) -> Option<()> {
        let server = self.server;
        let start = self.steps.len();
        match plan {
            Plan::Step(action) => self.step(action)?,
            Plan::EndRole(lost) => {
                self.step(lost);
                if matches!(lost, Action::Crash { .. })
                    && self.step(Action::Restart(server)).is_none()
                {
                    self.steps.truncate(start);
                }
            }
            Plan::Join(lost, by) => {
                if let Some(lost) = lost {
                    self.follow(Plan::EndRole(lost))?;
                }
                let is_promise = by.message.epoch() > Some(self.process().mark.accepted_epoch);
                let leader = by.src;
                self.step(Action::Elect { server, leader })?;
                self.step(Action::Deliver(by))?;
                if is_promise {
                    self.flush();
                }
            }
            Plan::Promise(by) => {
                self.follow(Plan::Join(None, by))?;
                self.flush();
            }
            Plan::Propose(accepted) => {
                let leader = server;
                self.step(Action::Elect { server, leader })?;
                let all = (0..self.quotient.environment.size().into()).map(id_at);
                for follower in all.filter(|id| *id != server) {
                    if discovers(&self.process()) {
                        let info = self.quotient.follower_info(follower, server, accepted);
                        self.step(Action::Deliver(info));
                    }
                }
                self.flush();
            }
            Plan::FailProposal(accepted) => {
                self.flush();
                let before = self.process().mark;
                self.steps.truncate(start);
                self.follow(Plan::Propose(accepted))?;
                let after = self.process().mark;
                if (before.current_epoch, before.last_zxid)
                    == (after.current_epoch, after.last_zxid)
                {
                    return None;
                }
                self.step(Action::Timeout(server));
            }
        }
        Some(())
    }

    /// Flushes all pending saves, which releases the messages that wait for them.
    fn flush(&mut self) {
        for _ in 0..self.process().unsaved.len() {
            let flushed = self.step(Action::Flush(self.server));
            flushed.expect("the server has a pending save");
        }
    }

    /// Appends one step. Returns `None` if the action has no effect.
    fn step(&mut self, action: Action) -> Option<()> {
        let checked = self
            .quotient
            .checked_step(self.process(), &self.budget, action);
        self.broken = self.broken.or(checked.broken);
        self.steps.push(checked.step?);
        Some(())
    }

    /// Returns the server after the steps so far.
    fn process(&self) -> Interned<CachedProcess> {
        self.steps.last().map_or(self.first, |step| step.after)
    }
}
