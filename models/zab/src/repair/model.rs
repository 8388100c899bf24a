//! The transitions of the repair model, and their descriptions.

use super::bounds::Bounds;
use super::ensemble::{Code, Ensemble, Setting, subsets};
use super::invariants::Invariant;
use keepright_engine::explore::checked::{Checked, ModelInfo, StateLine};
use keepright_engine::explore::differences::Differences;
use keepright_engine::explore::display::svg::{Diagram, LaneRole, LaneState, Mark};
use keepright_engine::explore::properties::{self, IndexedProperties};
use keepright_engine::explore::trace;
use keepright_engine::search::engine::Expand;
use keepright_properties::Writes;
use keepright_types::quorum::ServerSet;
use keepright_types::{ServerId, Zxid};
use keepright_zab::{RepairResponse, Role};
use serde_json::Value;
use stateright::{Model as _, Property};

/// The name of the model on the command line.
pub const NAME: &str = "repair";

pub struct Model {
    pub bounds: Bounds,
    pub code: Code,
    pub mutant: Option<&'static str>,
    pub invariants: Vec<&'static Invariant>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    ensemble: Ensemble,
    /// The responses that stay in the network, each with its recipient and its sender.
    late: Vec<(ServerId, ServerId, Box<RepairResponse<Writes>>)>,
    left: Bounds,
}

/// A step of one server, in which others may take part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Lead {
        group: ServerSet,
        completes: bool,
    },
    Write(ServerSet),
    Snapshot,
    Corruption {
        loses_snapshot: bool,
        lost: Vec<Zxid>,
    },
    Crash,
    SwapDisk,
    /// A hung disk completes its oldest save.
    LateSave,
    Import,
    /// An election whose epoch no lineage records.
    Rollback(ServerSet),
    AskMisconfigured(ServerId, Setting),
    /// The peer responds from the foreign disk with this index.
    AskForeign(ServerId, usize),
    Ask {
        peer: ServerId,
        is_late: bool,
    },
    /// The late response with this index arrives.
    Receive(usize),
}

/// A server whose disk hangs during a step, and the number of saves that it completes first.
type Hang = (ServerId, usize);
type Action = (ServerId, Step, Option<Hang>);

/// The largest number of saves in a [`Hang`]. An election saves a promise, a history and an epoch.
const MAX_SAVES: usize = 2;

impl State {
    /// Returns the steps that a server can take.
    fn steps(&self, code: &Code, id: ServerId) -> Vec<Step> {
        let server = self.ensemble.server(id);
        let left = self.left;
        let mut steps = Vec::new();
        if left.swaps > 0 && self.ensemble.can_swap(code, id) {
            steps.push(Step::SwapDisk);
        }
        if left.crashes > 0 && (server.is_corrupt() || server.is_hung()) {
            steps.push(Step::Crash);
        }
        if left.late_saves > 0 && server.is_hung() {
            steps.push(Step::LateSave);
        }
        if left.imports > 0 && id == ServerId(1) && self.ensemble.corrupt().is_empty() {
            steps.push(Step::Import);
        }
        if server.is_corrupt() {
            for peer in self.ensemble.ids().filter(|peer| *peer != id) {
                let ask = |is_late| Step::Ask { peer, is_late };
                steps.push(ask(false));
                steps.extend((left.late_responses > 0).then(|| ask(true)));
                if left.misconfigurations > 0 {
                    let settings = [Setting::OneVoter, Setting::TwoVoters, Setting::OnlyEpochs];
                    steps.extend(settings.map(|it| Step::AskMisconfigured(peer, it)));
                }
                let count = (left.foreign_responses > 0).then(|| code.foreign_disks().len());
                let foreign = 0..count.unwrap_or(0);
                steps.extend(foreign.map(|index| Step::AskForeign(peer, index)));
            }
            let late = (0..self.late.len()).filter(|index| self.late[*index].0 == id);
            steps.extend(late.map(Step::Receive));

            return steps;
        }
        for group in code.quorums().filter(|group| {
            left.timeouts > 0 && code.membership.voters.contains(id) && group.contains(id)
        }) {
            steps.extend([true, false].map(|completes| Step::Lead {
                group: group.clone(),
                completes,
            }));
        }
        if left.rollbacks > 0 && code.membership.voters.contains(id) {
            steps.extend(
                code.quorums()
                    .filter(|it| it.contains(id))
                    .map(Step::Rollback),
            );
        }
        if left.writes > 0 && server.state.next_zxid().is_some() {
            steps.extend(code.groups().filter(|it| it.contains(id)).map(Step::Write));
        }
        let snapshot = server.disk.history.snapshot().zxid;
        if left.snapshots > 0 && server.state.committed > snapshot {
            steps.push(Step::Snapshot);
        }
        if left.corruptions > 0 {
            let records = server.disk.history.after(snapshot).map(|entry| entry.zxid);
            for lost in subsets(&Vec::from_iter(records)) {
                let corrupt = |loses_snapshot| Step::Corruption {
                    loses_snapshot,
                    lost: lost.clone(),
                };
                steps.extend((!lost.is_empty()).then(|| corrupt(false)));
                steps.extend((snapshot > Zxid::ZERO).then(|| corrupt(true)));
            }
        }
        steps
    }

    fn lane(&self, id: ServerId) -> LaneState {
        let server = self.ensemble.server(id);
        match server.state.role() {
            _ if server.is_corrupt() => LaneState::new(LaneRole::Down, "corrupt"),
            Role::Looking => LaneState::new(LaneRole::Idle, "LOOKING"),
            Role::Following(_) => LaneState::new(LaneRole::Follows, "FOLLOWING"),
            Role::Leading(_) => LaneState::new(LaneRole::Leads, "LEADING"),
        }
    }

    fn describe(&self, id: ServerId) -> String {
        let server = self.ensemble.server(id);
        let records = server.logged.iter().map(|entry| {
            let note = if server.has_copy(entry.zxid) {
                ""
            } else {
                " unreadable"
            };
            format!("{}{note}", entry.zxid)
        });
        let disk = &server.disk;
        let identity = self.ensemble.replaced().map(|replaced| {
            let recorded = disk.lineage.disks().get(replaced).unwrap_or_default();
            format!(
                ", disk {} ({:?}), expects disk {recorded} in s{replaced}",
                disk.disk_id, disk.disk_state
            )
        });
        format!(
            "s{id} {}, epochs {}/{}, snapshot {}, [{}]{}",
            self.lane(id).label,
            server.disk.accepted_epoch,
            server.disk.current_epoch,
            server.disk.history.snapshot().zxid,
            Vec::from_iter(records).join(", "),
            identity.unwrap_or_default(),
        )
    }
}

impl stateright::Model for Model {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let first = Ensemble::new(&self.code, u64::from(!self.bounds.unnamed_epochs));
        let mut ensembles = vec![first.clone()];
        if self.bounds.copied_disk {
            ensembles.push(first.seeded(&self.code));
            ensembles.push(first.with_unrecorded_disk(&self.code));
        }
        let state = |ensemble| State {
            ensemble,
            late: Vec::new(),
            left: self.bounds,
        };
        ensembles.into_iter().map(state).collect()
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for id in state.ensemble.ids() {
            for step in state.steps(&self.code, id) {
                actions.push((id, step.clone(), None));
                let saving = match &step {
                    _ if state.left.hangs == 0 => continue,
                    Step::Lead { group, .. } | Step::Write(group) => group.clone(),
                    Step::Ask { .. } => ServerSet::of(id),
                    _ => continue,
                };
                for hung in saving
                    .iter()
                    .filter(|it| !state.ensemble.server(*it).is_hung())
                {
                    actions.extend(
                        (0..=MAX_SAVES).map(|saves| (id, step.clone(), Some((hung, saves)))),
                    );
                }
            }
        }
    }

    fn next_state(&self, state: &State, (id, step, hang): Action) -> Option<State> {
        let code = &self.code;
        let mut next = state.clone();
        let State {
            ensemble,
            late,
            left,
        } = &mut next;
        if let Some((hung, saves)) = hang {
            left.hangs -= 1;
            ensemble.hang_disk(hung, saves);
        }
        match step {
            Step::Lead { group, completes } => {
                left.timeouts -= 1;
                ensemble.elect(code, id, &group, completes);
            }
            Step::Write(group) => {
                left.writes -= 1;
                ensemble.write(code, id, &group, self.bounds.writes - left.writes);
            }
            Step::Snapshot => {
                left.snapshots -= 1;
                ensemble.take_snapshot(code, id);
            }
            Step::Corruption {
                loses_snapshot,
                lost,
            } => {
                left.corruptions -= 1;
                ensemble.corrupt_disk(code, id, loses_snapshot, &lost);
            }
            Step::Crash => {
                left.crashes -= 1;
                ensemble.restart(code, id);
            }
            Step::SwapDisk => {
                left.swaps -= 1;
                // No message outlives the replacement of a disk.
                late.retain(|(to, from, _)| *to != id && *from != id);
                ensemble.swap_disk(code, id);
            }
            Step::LateSave => {
                left.late_saves -= 1;
                ensemble.complete_late_save(code, id);
            }
            Step::Import => {
                left.imports -= 1;
                late.clear();
                ensemble.import(code);
            }
            Step::Rollback(group) => {
                left.rollbacks -= 1;
                ensemble.elect(code, id, &group, true);
                ensemble.omit_epoch(ensemble.server(id).state.broadcast()?.epoch);
            }
            Step::AskMisconfigured(peer, setting) => {
                left.misconfigurations -= 1;
                ensemble.ask_misconfigured(code, id, peer, setting)?;
            }
            Step::AskForeign(peer, index) => {
                left.foreign_responses -= 1;
                let response = ensemble
                    .with_foreign_disk(code, peer, index)
                    .ask(code, id, peer)?;
                if response.common > Zxid::ZERO {
                    let problem = "reports a common zxid to another ensemble";
                    ensemble.violation = Some(format!("server {peer} {problem}"));
                }
                ensemble.respond(code, id, peer, response);
            }
            Step::Ask { peer, is_late } => {
                let response = ensemble.ask(code, id, peer)?;
                let mut after = ensemble.clone();
                after.respond(code, id, peer, response.clone());
                if after.server(id).progress() == ensemble.server(id).progress() {
                    left.empty_responses = left.empty_responses.checked_sub(1)?;
                }
                if is_late {
                    left.late_responses -= 1;
                    late.push((id, peer, response));
                } else {
                    *ensemble = after;
                }
            }
            Step::Receive(index) => {
                let (_, peer, response) = late[index].clone();
                ensemble.respond(code, id, peer, response);
            }
        }
        if hang.is_some_and(|(hung, _)| !ensemble.server(hung).is_hung()) {
            return None;
        }
        (next.ensemble != state.ensemble || next.late != state.late).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let ids = self.invariants.iter().map(|it| it.ids);
        properties::all(ids.enumerate(), self.mutant.is_none())
    }

    fn format_action(&self, (id, step, hang): &Action) -> String {
        let text = match step {
            Step::Lead { group, completes } => {
                let note = if *completes {
                    ""
                } else {
                    ", but NewLeader is lost"
                };
                format!("is elected by {group:?}{note}")
            }
            Step::Write(group) => format!("proposes a write, which reaches {group:?}"),
            Step::Snapshot => "takes a snapshot".to_owned(),
            Step::Corruption {
                loses_snapshot,
                lost,
            } => {
                let mut parts = Vec::from_iter(loses_snapshot.then(|| "its snapshot".to_owned()));
                parts.extend(lost.iter().map(Zxid::to_string));
                format!("restarts and cannot read {}", parts.join(", "))
            }
            Step::Crash => "crashes and restarts".to_owned(),
            Step::SwapDisk => "restarts with its other disk".to_owned(),
            Step::LateSave => "completes one save".to_owned(),
            Step::Import => "and all others restart without lineages".to_owned(),
            Step::Rollback(group) => format!("is elected by {group:?}, which run ZooKeeper"),
            Step::AskMisconfigured(peer, Setting::OnlyEpochs) => {
                format!("requests a repair from server {peer}, which has only its epoch files")
            }
            Step::AskMisconfigured(_, Setting::OneVoter) => "runs as the only voter".to_owned(),
            Step::AskMisconfigured(peer, Setting::TwoVoters) => {
                format!("requests a repair from server {peer}, its only configured peer")
            }
            Step::AskForeign(peer, index) => {
                format!("requests a repair from server {peer}, which has foreign disk {index}")
            }
            Step::Ask { peer, is_late } => {
                let note = if *is_late {
                    ", whose response is late"
                } else {
                    ""
                };
                format!("requests a repair from server {peer}{note}")
            }
            Step::Receive(index) => format!("receives late response {}", index + 1),
        };
        let hang = hang.map(|(id, saves)| format!("; save {} of server {id} hangs", saves + 1));
        format!("server {id} {text}{}", hang.unwrap_or_default())
    }
}

impl IndexedProperties for Model {
    fn holds(&self, index: usize, state: &State) -> bool {
        (self.invariants[index].check)(&self.code, &state.ensemble).is_none()
    }

    fn is_witness(&self, index: usize, state: &State) -> bool {
        (self.invariants[index].is_witness)(&self.code, &state.ensemble)
    }
}

impl Expand for Model {
    type Memory = ();
}

impl Checked for Model {
    fn info(&self) -> ModelInfo {
        let config = &self.code.zab.config;
        let server = keepright_zab::Config::new(config.membership.clone());
        let notes = vec!["One step runs a whole election or write, with one order of messages."];
        ModelInfo::unmodified(NAME, self.bounds.to_string(), self.bounds.flags())
            .with_differences(Some(Differences::between(config, &server, notes)))
            .with_invariants(self.invariants.iter().map(|it| it.ids))
            .with_optional_mutant(self.mutant)
    }

    fn lines(&self, before: Option<&State>, state: &State) -> Vec<StateLine> {
        let describe =
            |state: &State| Vec::from_iter(state.ensemble.ids().map(|id| state.describe(id)));
        StateLine::compare(before.map(describe), describe(state))
    }

    fn sent(&self, _: &State, _: &State) -> Vec<String> {
        Vec::new()
    }

    fn action_to_json(&self, action: &Action) -> Value {
        self.format_action(action).into()
    }

    fn explain(&self, id: &str, _: Option<(&State, &Action)>, state: &State) -> Option<String> {
        let invariant = self.invariants.iter().find(|it| it.ids.id == id)?;
        (invariant.check)(&self.code, &state.ensemble)
    }

    fn diagram(&self, path: &[(State, Option<Action>)]) -> Diagram {
        let lanes = Vec::from_iter(self.code.everyone().iter().map(|id| format!("server {id}")));
        trace::diagram(self, path, lanes, |row, state, taken| {
            row.states
                .extend(state.ensemble.ids().map(|id| state.lane(id)));
            row.marks.extend(taken.map(|(_, (id, step, _))| {
                let mark = match step {
                    Step::Corruption { .. } | Step::Crash | Step::SwapDisk => Mark::Fault,
                    _ => Mark::Step,
                };
                (state.ensemble.index(*id), mark)
            }));
        })
    }
}
