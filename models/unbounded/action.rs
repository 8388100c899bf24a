//! The actions of the unbounded model.
//!
//! Every step of the bounded model must be covered by one of these actions or by the normalization
//! that follows it.
//!
//! Spec: `spec/12-unbounded-model.md`.

use super::model::{SearchCache, Unbounded, discovers};
use crate::zab::model;
use crate::zab::state::{CachedProcess, Envelope, World};
use search::intern::Interned;
use smallvec::SmallVec;
use std::fmt;
use types::{Epoch, ServerId, Zxid};
use verification::prelude::*;
use zab::{Message, Role, State};

/// The crash or timeout that ends the role of a server, or `None` if the server is already LOOKING.
pub type RoleLoss = Option<model::Action>;
pub type RoleLosses = SmallVec<[RoleLoss; 3]>;

/// One step of the unbounded model. Most variants combine several steps of the bounded model.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// A single step of the bounded model.
    Step(model::Action),
    /// A server loses its role and joins the leader that sent the NewEpoch message `by`.
    Join {
        lost: RoleLoss,
        by: Interned<Envelope>,
    },
    /// A server with pending saves crashes and restarts.
    Restart(model::Action),
    /// Two servers lose their roles. A server that is a quorum by itself is listed twice. Only
    /// [`Self::BeginEpoch`] can follow. This is a separate step because many states become equal
    /// after it, so the ways to start an epoch are explored only once for all of them.
    StepDown([(ServerId, RoleLoss); 2]),
    /// A server starts the epoch after `accepted`. Renumbering removes the gaps between epochs, so
    /// both cases are explored: the new epoch has the next known number, or (`apart`) it lies in a
    /// gap before that number.
    BeginEpoch {
        server: ServerId,
        accepted: Epoch,
        apart: bool,
        /// The server that promises first. `None` if the leader is a quorum by itself or receives
        /// no promise.
        first: Option<ServerId>,
    },
    /// A leader proposes a new membership.
    Reconfigure(ServerId),
    /// A leader takes a snapshot and retains the transactions that `waits_for` has not
    /// acknowledged. It has disconnected any learners that are further behind.
    Compact {
        server: ServerId,
        waits_for: Option<ServerId>,
    },
}

/// Returns whether the state lies between [`Action::StepDown`] and [`Action::BeginEpoch`]. No
/// server can time out there, so an empty timeout budget marks such a state.
pub fn is_between_epochs(world: &World) -> bool {
    world.budget.timeouts == 0
}

impl Unbounded {
    /// Appends all enabled actions.
    pub(crate) fn all_actions(
        &self,
        memory: &SearchCache,
        world: &World,
        actions: &mut Vec<Action>,
    ) {
        if is_between_epochs(world) {
            return self.epoch_starts(memory, world, actions);
        }
        let mut steps = Vec::new();
        self.environment.actions_of_servers(world, &mut steps);
        if self.bounds.election {
            // The initial state already contains every message, so only steps that change a server
            // matter.
            let changes = |step: &model::Action| {
                let taken = self.environment.step_of(world, *step);
                taken.is_some_and(|taken| taken.after != world.server(taken.server))
            };
            return actions.extend(steps.into_iter().filter(changes).map(Action::Step));
        }
        // The model omits epochs that never start, so a proposed epoch collects its promises before
        // any other step.
        let active_epochs = self.active_epochs(world);
        let waits =
            |id: &ServerId| self.bounds.sorts_by_epoch() && active_epochs.awaits_promises(*id);
        let waiting = world.ids().find(waits);
        self.other_roles(world, &steps, waiting, actions);
        if waiting.is_some() {
            return;
        }
        for step in steps {
            match step {
                // These steps are parts of combined actions.
                model::Action::Elect { .. }
                | model::Action::Timeout(_)
                | model::Action::Crash { .. } => {}
                model::Action::Write(server) => {
                    if active_epochs.has_leader(server) && self.can_write(world, server) {
                        actions.push(Action::Step(step));
                        actions.extend(
                            self.bounds
                                .shared
                                .reconfigure
                                .map(|_| Action::Reconfigure(server)),
                        );
                    }
                }
                model::Action::Snapshot(server) => {
                    match world.state(server).and_then(State::broadcast) {
                        None => actions.push(Action::Step(step)),
                        Some(epoch) => {
                            let all = epoch.acked.keys().copied().map(Some).chain([None]);
                            actions
                                .extend(all.map(|waits_for| Action::Compact { server, waits_for }));
                        }
                    }
                }
                _ => actions.push(Action::Step(step)),
            }
        }
    }

    /// Appends the actions in which servers lose their roles to join a leader or start an epoch.
    /// While a leader is `waiting` for promises, servers can join only that leader.
    fn other_roles(
        &self,
        world: &World,
        steps: &[model::Action],
        waiting: Option<ServerId>,
        actions: &mut Vec<Action>,
    ) {
        // In a sorted run, pending saves are flushed or lost before the next epoch starts. A server
        // sends no AckEpoch while it has pending saves.
        let is_saving = |id| self.bounds.sorts_by_epoch() && !world.server(id).unsaved.is_empty();
        let may_end = waiting.is_none() && !world.ids().any(is_saving);
        let is_crash = |lost: &model::Action| matches!(lost, model::Action::Crash { .. });
        let mut before: SmallVec<[(ServerId, RoleLoss); 8]> = SmallVec::new();
        for server in world.ids() {
            let mut ways = self.role_losses(world, steps, server);
            if is_saving(server) {
                let crashes = ways.iter().flatten().filter(|lost| is_crash(lost));
                actions.extend(crashes.map(|crash| Action::Restart(*crash)));
                ways.retain(|lost| !lost.as_ref().is_some_and(is_crash));
            }
            let inbox = world.node(server).get().inbox.iter().copied();
            let proposals = inbox.filter(|by| matches!(by.message, Message::NewEpoch(_)));
            for by in proposals.filter(|by| waiting.is_none_or(|leader| leader == by.src)) {
                actions.extend(ways.iter().map(|lost| Action::Join { lost: *lost, by }));
            }
            if !may_end || self.observes(server) {
                continue;
            }
            for lost in ways {
                let alone = self.is_quorum_alone(world, server, lost);
                let others = before.iter().copied().filter(|(other, _)| *other != server);
                let others = others.chain(alone.then_some((server, lost)));
                actions.extend(others.map(|other| Action::StepDown([other, (server, lost)])));
                before.push((server, lost));
            }
        }
    }

    /// Appends every way in which a LOOKING server can start an epoch.
    fn epoch_starts(&self, memory: &SearchCache, world: &World, actions: &mut Vec<Action>) {
        let latest = self.quotient(memory).latest_epoch(world, self.retain());
        // In a sorted run, the new epoch follows the latest epoch or reuses its number.
        let is_sorted = self.bounds.sorts_by_epoch();
        let earliest = if is_sorted {
            latest.saturating_sub(1)
        } else {
            0
        };
        let looks = |id: &ServerId| matches!(world.role(*id), Some(Role::Looking(_)));
        let looking = || world.ids().filter(looks).filter(|id| !self.observes(*id));
        let accepted = |id| {
            world
                .state(id)
                .map_or(0, |state| state.storage().accepted_epoch.0)
        };
        for server in looking() {
            let is_alone = self.is_quorum_alone(world, server, None);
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
        let membership = &self.environment.zab.config.membership;
        self.bounds.shared.reconfigure.is_none() && membership.observers.contains(id)
    }

    /// Returns whether a server can start an epoch by itself after it loses its role through
    /// `lost`.
    pub(crate) fn is_quorum_alone(&self, world: &World, server: ServerId, lost: RoleLoss) -> bool {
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
        let leads = actions.try_fold(world.server(server), after);
        leads.is_some_and(|process| !discovers(&process))
    }

    /// Returns the distinct ways in which a server can lose its role. The list includes `None` if
    /// the server is LOOKING.
    pub(crate) fn role_losses(
        &self,
        world: &World,
        steps: &[model::Action],
        server: ServerId,
    ) -> RoleLosses {
        let process = world.server(server);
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

impl Action {
    /// Returns the step of the bounded model that represents this action in diagrams and trace
    /// files.
    pub fn step(self) -> model::Action {
        match self {
            Self::Step(step) | Self::Restart(step) => step,
            Self::Join { by, .. } => model::Action::Deliver(by),
            Self::StepDown([(_, first), (server, second)]) => {
                second.or(first).unwrap_or(model::Action::Heartbeat(server))
            }
            Self::BeginEpoch { server, .. } => model::Action::Elect {
                server,
                leader: server,
            },
            Self::Reconfigure(server) => model::Action::Write(server),
            Self::Compact { server, .. } => model::Action::Snapshot(server),
        }
    }
}

/// Describes the action in one line.
impl fmt::Debug for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Step(step) => write!(f, "{step:?}"),
            Self::Restart(crash) => write!(f, "{crash:?}, and restarts"),
            Self::Join { lost, by } => {
                lost.iter().try_for_each(|lost| write!(f, "{lost:?}; "))?;
                write!(f, "server {} follows server {}: {:?}", by.dst, by.src, *by)
            }
            Self::StepDown([one, other]) => {
                let describe = |(server, lost): (ServerId, RoleLoss)| match lost {
                    Some(lost) => format!("{lost:?}"),
                    None => format!("server {server} is LOOKING"),
                };
                if one == other {
                    f.write_str(&describe(one))
                } else {
                    write!(f, "{}; {}", describe(one), describe(other))
                }
            }
            Self::BeginEpoch {
                server,
                accepted,
                apart,
                first,
            } => {
                let epoch = accepted.0 + 1;
                write!(f, "server {server} leads, and proposes epoch {epoch}")?;
                if apart {
                    f.write_str(" (the later epochs are renumbered)")?;
                }
                first.map_or(Ok(()), |first| write!(f, "; server {first} promises it"))
            }
            Self::Reconfigure(server) => write!(f, "server {server} proposes a new membership"),
            Self::Compact { waits_for, .. } => {
                write!(f, "{:?}", self.step())?;
                waits_for.map_or(Ok(()), |peer| {
                    write!(f, ", but retains the transactions that server {peer} lacks")
                })
            }
        }
    }
}
