//! Lists the enabled actions of a state.
//!
//! Every step of the bounded model must be covered by one of these actions or by the normalization
//! that follows it.
//!
//! Spec: `spec/verification/unbounded-model.md`.

use super::action::{Action, RoleLoss, RoleLosses, discovers};
use super::cache::{Quotient, leak};
use super::draft::{Draft, MAX_SERVERS, id_at, index_of, key};
use super::election;
use super::member::{Member, MemberActions, OwnActions, RoleSummary};
use crate::bounded::model;
use crate::bounded::state::{Budget, CachedProcess};
use search::intern::Interned;
use types::{Epoch, ServerId, Zxid};
use verification::prelude::*;
use zab::{Message, Role, State};

/// The deliveries that [`Quotient::actions`] lists.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Deliveries {
    /// All deliveries, as the explorer shows them.
    All,
    /// Only those that can lead to another state. The others are ignored, or cause a response that
    /// normalization has already sent.
    Effective,
}

impl Quotient<'_> {
    /// Appends the enabled actions.
    pub fn actions(&self, draft: &Draft, deliveries: Deliveries, actions: &mut Vec<Action>) {
        if draft.is_between_epochs() {
            return self.epoch_starts(draft, actions);
        }
        let members = draft.members();
        let mut all = [self.member_actions(&members[0]); MAX_SERVERS];
        for index in 1..members.len() {
            all[index] = self.member_actions(&members[index]);
        }
        let all = &all[..members.len()];
        let active_epochs = self.active_epochs(draft);
        if !self.bounds.election {
            // The model omits epochs that never start, so a proposed epoch collects its promises
            // before any other step.
            let waits = |id: &ServerId| self.is_sorted && active_epochs.awaits_promises(*id);
            let waiting = draft.ids().find(waits);
            self.other_roles(draft, all, waiting, actions);
            if waiting.is_some() {
                return;
            }
        }
        for (member, of_member) in members.iter().zip(all) {
            if deliveries == Deliveries::Effective || self.bounds.election {
                actions.extend_from_slice(&of_member.deliveries);
            } else if member.process.state.is_some() {
                let steps = member.inbox.iter().copied().map(model::Action::Deliver);
                actions.extend(steps.map(Action::Step));
            }
        }
        for of_member in all {
            for action in of_member.own.steps.as_slice() {
                match action {
                    Action::Step(model::Action::Write(server)) | Action::Reconfigure(server)
                        if !active_epochs.has_leader(*server) => {}
                    _ => actions.push(*action),
                }
            }
        }
    }

    fn member_actions(&self, member: &Member) -> &'static MemberActions {
        member.actions.get_or_init(|| {
            let inbox = || member.inbox.iter().copied();
            let steps = inbox().map(model::Action::Deliver).collect();
            leak(MemberActions {
                own: self.own_actions(member.id, member.process),
                proposals: inbox()
                    .filter(|by| matches!(by.message, Message::NewEpoch(_)))
                    .collect(),
                deliveries: self.effective(member.process, steps),
            })
        })
    }

    /// Returns those of the `steps` of a server that change more than the network, or that break an
    /// assumption.
    fn effective(
        &self,
        process: Interned<CachedProcess>,
        steps: Vec<model::Action>,
    ) -> Vec<Action> {
        let budget = Budget::of(&self.environment.bounds);
        let mut results = Vec::new();
        let is_effective = |action: &model::Action| {
            let checked = self.checked_step(process, &budget, *action);
            let changes = checked.step.is_some_and(|step| {
                if !self.bounds.election {
                    return step.after != process || step.updates_record;
                }
                // Every message is in flight from the start, so the server determines the result.
                let is_new = step.after != process && !results.contains(&step.after);
                results.push(step.after);
                is_new && election::is_tracked_round(self.environment, &step.after)
            });
            changes || checked.broken.is_some()
        };
        steps
            .into_iter()
            .filter(is_effective)
            .map(Action::Step)
            .collect()
    }

    fn own_actions(&self, id: ServerId, process: Interned<CachedProcess>) -> &'static OwnActions {
        self.cache.own_actions.get(key(process, id.0), || {
            let environment = self.environment;
            let mut all = Vec::new();
            environment.local_actions(id, &process, &Budget::of(&environment.bounds), &mut all);
            if self.bounds.election {
                let losses = Vec::new();
                let steps = self.effective(process, all);
                return leak(OwnActions { losses, steps });
            }
            let losses = self.role_losses(process, &all, id).into_iter();
            let losses = losses.map(|lost| (lost, self.is_quorum_alone(process, id, lost)));
            let losses = losses.collect();
            let mut steps = Vec::new();
            let broadcast = process.state.as_ref().and_then(State::broadcast);
            for step in all {
                match (step, broadcast) {
                    // These steps are parts of combined actions.
                    (
                        model::Action::Elect { .. }
                        | model::Action::Timeout(_)
                        | model::Action::Crash { .. },
                        _,
                    ) => {}
                    (model::Action::Write(_), _) if !self.bounds.can_write(&process) => {}
                    (model::Action::Write(_), _) => {
                        let change = self.bounds.shared.reconfigure;
                        steps.push(Action::Step(step));
                        steps.extend(change.map(|_| Action::Reconfigure(id)));
                    }
                    (model::Action::Snapshot(server), Some(epoch)) => {
                        let all = epoch.acked.keys().copied().map(Some).chain([None]);
                        steps.extend(all.map(|waits_for| Action::Compact { server, waits_for }));
                    }
                    _ => steps.push(Action::Step(step)),
                }
            }
            leak(OwnActions { losses, steps })
        })
    }

    /// Appends the actions in which servers lose their roles to join a leader or start an epoch.
    /// While a leader is `waiting` for promises, servers can join only that leader.
    fn other_roles(
        &self,
        draft: &Draft,
        all: &[&MemberActions],
        waiting: Option<ServerId>,
        actions: &mut Vec<Action>,
    ) {
        // In a sorted run, pending saves are flushed or lost before the next epoch starts. A server
        // sends no AckEpoch while it has pending saves.
        let is_saving = |id| self.is_sorted && draft.member(id).plain.has_pending_saves;
        let may_end = waiting.is_none() && !draft.ids().any(is_saving);
        for (index, member) in all.iter().enumerate() {
            let server = id_at(index);
            let losses = member.own.losses.as_slice();
            let separate_crash = |lost: RoleLoss| {
                lost.filter(|lost| matches!(lost, model::Action::Crash { .. }) && is_saving(server))
            };
            for (lost, _) in losses {
                if let Some(crash) = separate_crash(*lost) {
                    actions.push(Action::Restart(crash));
                }
            }
            for &by in member.proposals.as_slice() {
                for &(lost, _) in losses {
                    let is_open = waiting.is_none_or(|leader| leader == by.src);
                    if is_open && separate_crash(lost).is_none() {
                        actions.push(Action::Join { lost, by });
                    }
                }
            }
            if !may_end || self.observes(server) {
                continue;
            }
            for &(lost, is_alone) in losses {
                for other in (0..index).map(id_at).filter(|id| !self.observes(*id)) {
                    for &(theirs, _) in all[index_of(other)].own.losses.as_slice() {
                        actions.push(Action::StepDown([(other, theirs), (server, lost)]));
                    }
                }
                if is_alone {
                    actions.push(Action::StepDown([(server, lost); 2]));
                }
            }
        }
    }

    /// Appends every way in which a LOOKING server can start an epoch.
    fn epoch_starts(&self, draft: &Draft, actions: &mut Vec<Action>) {
        let latest = self.latest_epoch(draft, self.retain());
        // In a sorted run, the new epoch follows the latest epoch or reuses its number.
        let is_sorted = self.is_sorted;
        let earliest = if is_sorted {
            latest.saturating_sub(1)
        } else {
            0
        };
        let looks = |id: &ServerId| draft.member(*id).plain.role == RoleSummary::Looking;
        let looking = || draft.ids().filter(looks).filter(|id| !self.observes(*id));
        let accepted = |id| draft.member(id).plain.accepted_in_memory.0;
        for server in looking() {
            let is_alone = self.starts_alone(&draft.member(server));
            for epoch in accepted(server).max(earliest)..=latest {
                let can_promise =
                    |id: &ServerId| !is_alone && *id != server && accepted(*id) <= epoch;
                for first in looking().filter(can_promise).map(Some).chain([None]) {
                    let begin = |apart| Action::BeginEpoch {
                        server,
                        accepted: Epoch(epoch),
                        apart,
                        first,
                    };
                    actions.push(begin(false));
                    if epoch < latest && !is_sorted {
                        actions.push(begin(true));
                    }
                }
            }
        }
    }

    fn observes(&self, id: ServerId) -> bool {
        self.bounds.shared.reconfigure.is_none() && id.0 > u64::from(self.bounds.shared.servers)
    }

    /// Returns whether a LOOKING server can start an epoch by itself.
    pub(super) fn starts_alone(&self, member: &Member) -> bool {
        let find = || self.is_quorum_alone(member.plain.process, member.id, None);
        *member.plain.is_quorum_alone.get_or_init(find)
    }

    /// Returns whether a server can start an epoch by itself after it loses its role through
    /// `lost`.
    fn is_quorum_alone(
        &self,
        process: Interned<CachedProcess>,
        server: ServerId,
        lost: RoleLoss,
    ) -> bool {
        let leader = server;
        let then = [
            model::Action::Restart(server),
            model::Action::Elect { server, leader },
        ];
        let after = |process: Interned<CachedProcess>, action| match action {
            model::Action::Restart(_) if process.state.is_some() => Some(process),
            _ => Some(self.environment.step_at(process, action)?.after),
        };
        let mut actions = lost.into_iter().chain(then);
        let leads = actions.try_fold(process, after);
        leads.is_some_and(|process| !discovers(&process))
    }

    /// Returns the distinct ways in which a server can lose its role. The list includes `None` if
    /// the server is LOOKING.
    pub fn role_losses(
        &self,
        process: Interned<CachedProcess>,
        steps: &[model::Action],
        server: ServerId,
    ) -> RoleLosses {
        let looks =
            |process: Interned<CachedProcess>| matches!(process.role(), Some(Role::Looking(_)));
        let steps_down = || {
            let timeout = model::Action::Timeout(server);
            let step = self.environment.step_at(process, timeout);
            step.is_some_and(|step| looks(step.after))
        };
        // A crash that loses nothing is equivalent to a timeout. A mutant may restart in a
        // different state, so it always needs the crash.
        let committed = process.state.as_ref().map(State::committed);
        let loses = !process.unsaved.is_empty()
            || committed > Some(Zxid::ZERO)
            || !(looks(process) || steps_down())
            || self.environment.zab.mutant() != verification::Mutant::Unmodified;
        let role_losses = steps.iter().copied().filter(|step| match step {
            model::Action::Timeout(of) => *of == server,
            model::Action::Crash { server: of, .. } => *of == server && loses,
            _ => false,
        });
        let none = looks(process).then_some(None);
        none.into_iter().chain(role_losses.map(Some)).collect()
    }
}
