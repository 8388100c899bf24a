//! The operator's procedures that have several steps. Only one of them runs at a time.

use super::operator::Data;
use super::{Event, ProcessEvent, SAMPLE_INTERVAL, World, millis};
use crate::promises::Promise;
use crate::promises::faults::FaultKind;
use crate::server::ServerEvent;
use crate::setup::with_server;
use keepright_data::members::Members;
use keepright_engine::explore::display::svg::Mark;
use keepright_storage::Layout;
use keepright_storage::testing::Plan;
use keepright_types::quorum::ServerSet;
use keepright_types::rng::Rng;
use keepright_zab::DiskState;
use std::collections::VecDeque;
use std::time::Duration;

/// The operator abandons a procedure after waiting for this long.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// The time for which no fault begins while empty servers depend on finding the ensemble.
const SEARCH_TIME: Duration = Duration::from_secs(5);
/// The longest time until a server notices a change of its key file.
const KEY_RELOAD_MS: u64 = 1000;

#[derive(Default)]
pub struct Procedure {
    steps: VecDeque<Step>,
    /// The start of the first step.
    since: Duration,
}

enum Step {
    Act(Action),
    Wait(Duration),
    /// Waits until a machine has restarted and serves.
    AwaitServer(usize),
    /// Waits for a leader, and kills it.
    KillLeader,
}

/// Something that happens to a machine as a later part of a fault.
pub enum Action {
    /// Another fault begins, with this duration.
    Inject(FaultKind, usize, Duration),
    RepairDisk(usize),
    UpdateName(usize),
    /// Discards foreign data, as `keepright reset-data` does.
    Reset(usize),
    RestoreKeys(usize),
    /// Restarts a server with this member list.
    Edit(usize, Members),
    /// Restarts a server with its own id and the current member list, after a mistake.
    Correct(usize),
    /// Changes the key file of all servers.
    SetKeys(Vec<u8>),
    /// Restarts all servers, some of them with their original disks.
    Remount(Vec<Data>),
}

impl World<'_> {
    /// Restarts each member after the previous one serves again.
    pub(super) fn restart_in_turn(&mut self, downtime: Duration) -> Option<String> {
        let members = self.indices().filter(|it| self.view().is_member(*it));
        let restart = |it| Step::Act(Action::Inject(FaultKind::Restart, it, downtime));
        self.begin(
            members
                .flat_map(|it| [restart(it), Step::AwaitServer(it)])
                .collect(),
        )?;
        Some("the operator begins a rolling restart".to_owned())
    }

    /// Restarts each of the `machines` with the list `next`, after the previous one serves again.
    pub(super) fn edit_in_turn(&mut self, machines: Vec<usize>, next: &Members) -> Option<()> {
        let edit = |it| {
            [
                Step::Act(Action::Edit(it, next.clone())),
                Step::AwaitServer(it),
            ]
        };
        self.begin(machines.into_iter().flat_map(edit).collect())
    }

    /// Kills many leaders in a row, while the server `absent` is down.
    pub(super) fn hold_elections(&mut self, absent: usize, rng: &mut Rng) -> Option<String> {
        // The long series exceeds the number of epochs that a production server remembers.
        let is_long = rng.one_in(16) && !self.outcome.faults.contains_key(&FaultKind::Elections);
        let count = if is_long { 101 } else { 3 + rng.below(5) };
        let round = |_| [Step::KillLeader, Step::Wait(millis(rng.pick(&[0, 0, 600])))];
        self.begin((0..count).flat_map(round).collect())?;
        if self.may_lose_data(absent) {
            self.carry_out(Action::Inject(FaultKind::Kill, absent, millis(count * 450)));
        }
        Some(format!("the next {count} leaders will be killed"))
    }

    /// Lets all servers accept a new key, then use it, and finally drop the old one.
    pub(super) fn rotate_key(&mut self) -> Option<String> {
        let old = *self.operator.keys.first()?;
        let new = old.checked_add(1)?;
        let change = |keys| {
            [
                Step::Act(Action::SetKeys(keys)),
                Step::Wait(millis(2 * KEY_RELOAD_MS)),
            ]
        };
        self.begin(
            [vec![old, new], vec![new, old], vec![new]]
                .into_iter()
                .flat_map(change)
                .collect(),
        )?;
        Some("the operator begins to rotate the ensemble key".to_owned())
    }

    /// Restarts a quorum with empty disks, while a voter keeps its data. The ensemble must wait
    /// until the operator mounts the original disks again.
    pub(super) fn wipe_quorum(&mut self, rng: &mut Rng) -> Option<String> {
        let membership = self.view().members().membership().clone();
        let mut others = Vec::from_iter(membership.voters.iter());
        let mut victims = ServerSet::EMPTY;
        while !membership.is_quorum(&victims) {
            victims.insert(others.swap_remove(rng.below(others.len() as u64) as usize));
        }
        (!others.is_empty() && self.protect_search()).then_some(())?;
        let mut originals = Vec::new();
        for id in victims.iter() {
            let empty = self.empty_data(self.index_of(id)?);
            // The longer downtime lets the other servers notice the failure first.
            originals.push(self.swap_data(empty, millis(rng.pick(&[0, 50, 1000]))));
        }
        self.schedule(
            SEARCH_TIME - SAMPLE_INTERVAL,
            Event::Action(Action::Remount(originals)),
        );
        Some(format!("the quorum {victims:?} restarts with empty disks"))
    }

    /// Prevents faults while empty servers search for the ensemble. Returns false if a fault could
    /// already hide it from them.
    pub(super) fn protect_search(&mut self) -> bool {
        let is_sound = |index: usize| {
            let machine = &self.machines[index];
            !machine.is_installed
                || machine.has_data
                    && machine.is_healthy(self.now)
                    && (machine.serves() || !self.view().is_member(index))
        };
        let is_possible = self.indices().all(is_sound)
            && self.is_connected()
            && self.is_membership_settled()
            && self.procedure.steps.is_empty();
        if is_possible {
            self.indices()
                .for_each(|it| self.carry_out(Action::RepairDisk(it)));
            self.operator.quiet_until = self.now + SEARCH_TIME;
            self.faults_end = self.faults_end.max(self.operator.quiet_until);
        }
        is_possible
    }

    fn begin(&mut self, steps: VecDeque<Step>) -> Option<()> {
        let is_idle = self.procedure.steps.is_empty();
        is_idle.then(|| {
            self.procedure = Procedure {
                steps,
                since: self.now,
            }
        })
    }

    /// Takes the next step of the current procedure, if it is due.
    pub(super) fn continue_procedure(&mut self) {
        let Some(step) = self.procedure.steps.pop_front() else {
            return;
        };
        self.faults_end = self.faults_end.max(self.now + SAMPLE_INTERVAL);
        let waited = self.now - self.procedure.since;
        let serves =
            |it: usize| self.machines[it].serves() && self.machines[it].is_responsive(self.now);
        let leader = self
            .indices()
            .find(|it| serves(*it) && self.machines[*it].leader() == Some(self.setup.ids[*it]));
        match (step, leader) {
            (Step::Act(action), _) => self.carry_out(action),
            (Step::Wait(time), _) if waited >= time => {}
            (Step::AwaitServer(index), _) if serves(index) => {}
            (Step::KillLeader, Some(leader)) => {
                self.carry_out(Action::Inject(FaultKind::Kill, leader, Duration::ZERO))
            }
            _ if waited > STEP_TIMEOUT => self.procedure.steps.clear(),
            (step, _) => return self.procedure.steps.push_front(step),
        }
        self.procedure.since = self.now;
    }

    pub(super) fn carry_out(&mut self, action: Action) {
        match action {
            Action::Inject(kind, index, lasts) => {
                let mut rng = Rng::new(self.machines[index].rng.next_u64());
                self.begin_fault(kind, index, lasts, &mut rng);
            }
            Action::RepairDisk(index) => {
                if let Some(directory) = &self.machines[index].directory {
                    directory.faults.arm(Plan::None);
                }
            }
            Action::UpdateName(index) => self.udp.routes.update_name(index),
            Action::Reset(index) => self.reset(index),
            Action::Edit(index, members) => self.restart_with(index, members),
            Action::Correct(index) => self.correct(index),
            Action::RestoreKeys(index) => {
                self.crash(index, Duration::ZERO);
                self.machines[index].wrong_keys = None;
            }
            Action::SetKeys(keys) => {
                self.operator.keys = keys;
                for index in self.indices() {
                    let after = millis(self.machines[index].rng.below(KEY_RELOAD_MS));
                    self.post(after, index, ProcessEvent::Server(ServerEvent::ReloadKeys));
                }
            }
            Action::Remount(originals) => self.remount(originals),
        }
    }

    fn reset(&mut self, index: usize) {
        let id = self.setup.ids[index];
        self.crash(index, Duration::ZERO);
        let mut data = self.empty_data(index);
        data.disk.disk_state = DiskState::Wiped;
        data.file.members = with_server(self.view().members(), id, false);
        if self.setup.runs_servers {
            let moved = Layout::from(&self.configure(index)).move_aside();
            moved.expect("the directory of a stopped server is not locked");
            data.directory = self.machines[index].directory.clone();
        }
        self.swap_data(data, Duration::ZERO);
        self.note(Some(index), Mark::Fault, |_| {
            format!("the operator resets the data of server {id}")
        });
    }

    fn remount(&mut self, originals: Vec<Data>) {
        // A leader would keep the reports that it has received about the empty disks.
        self.indices().for_each(|it| self.crash(it, Duration::ZERO));
        let indices = Vec::from_iter(originals.iter().map(|it| it.machine));
        if indices.iter().any(|it| self.machines[*it].has_data) {
            self.fail(Promise::OneEnsemble.violation(
                "a quorum has lost its disks, and one of its servers counts again".to_owned(),
            ));
        }
        for original in originals {
            self.swap_data(original, Duration::ZERO);
        }
        for index in indices {
            // An original does not count if the leader has already recorded its replacement.
            let original = &self.machines[index];
            let mut tables = self.machines.iter().map(|it| it.disk.lineage.disks());
            let is_replaced = tables.any(|it| it.is_replaced(original.id, original.disk.disk_id));
            self.machines[index].has_data = !is_replaced;
        }
        self.note(None, Mark::Fault, |_| {
            "all servers restart with their original disks".to_owned()
        });
    }
}
