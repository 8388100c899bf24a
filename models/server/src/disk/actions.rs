//! The initial states of the disk model, its actions and their results.

use crate::disk::bounds::{Bounds, Start};
use crate::disk::changes::Change;
use crate::disk::invariants::{self, Findings};
use crate::disk::model::{METADATA_BYTES, Model, RETAINED_SNAPSHOTS, SMALL_LIMITS, file_name};
use crate::disk::mutants::Bug;
use crate::disk::payload::{Format, Storage};
use crate::disk::starts::script;
use crate::disk::state::{Action, Budget, Duty, Expected, Phase, Server, State, Task};
use keepright_engine::explore::erased::AnyModel;
use keepright_engine::explore::exploration::Exploration;
use keepright_engine::explore::properties::{self, IndexedProperties};
use keepright_engine::explore::registry::Case;
use keepright_engine::search::engine::Expand;
use keepright_storage::testing::{FileOp, FileSystem, Limits};
use keepright_storage::{Compression, Layout, Purge};
use keepright_types::Zxid;
use stateright::Property;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Builds the model, optionally with a mutant. It checks those of the invariants `ids` that apply
/// within `bounds`.
pub fn open(
    bounds: Bounds,
    mutant: Option<Case<Bug, Bounds>>,
    ids: &[&str],
) -> Box<dyn Exploration> {
    let mut model = Model::new(bounds, mutant);
    model
        .invariants
        .retain(|index| ids.contains(&invariants::ALL[*index].id));
    AnyModel::of(model).into()
}

impl Model {
    pub fn new(bounds: Bounds, mutant: Option<Case<Bug, Bounds>>) -> Self {
        let options = bounds.options;
        let devices = &["/data", "/logs"].map(PathBuf::from)[..options.devices.into()];
        let (limits, compression) = if options.small_limits {
            (SMALL_LIMITS, Compression::Snappy)
        } else {
            (
                Limits {
                    metadata_bytes: METADATA_BYTES,
                    ..Limits::default()
                },
                Compression::None,
            )
        };
        Self {
            bounds,
            mutant,
            invariants: invariants::within(bounds),
            layout: Layout {
                data_dir: devices[0].clone(),
                log_dir: devices[devices.len() - 1].clone(),
                retain: RETAINED_SNAPSHOTS,
                purge: Purge::WithSnapshots,
                history: Default::default(),
                compression,
            },
            dirs: devices.iter().map(|dir| dir.join("version-2")).collect(),
            // ZooKeeper's files have no lineage, so only the digests reveal some missing logs. In
            // other directories, the digests would hide a bug in the remaining checks.
            format: Format {
                digests: matches!(options.start, Start::Zookeeper | Start::Standalone),
            },
            limits,
            script: script(options.start),
        }
    }

    pub fn log_dir(&self) -> &Path {
        &self.dirs[self.dirs.len() - 1]
    }

    /// Returns the zxids of the snapshot files, oldest first.
    pub fn snapshots(&self, files: &FileSystem) -> Vec<Zxid> {
        let zxid = |path| {
            let name = file_name(path).strip_prefix("snapshot.")?;
            let hexadecimal = name.trim_end_matches(".snappy").trim_end_matches(".gz");
            u64::from_str_radix(hexadecimal, 16).ok().map(Zxid)
        };
        let mut zxids = Vec::from_iter(files.list(&self.dirs[0]).filter_map(zxid));
        zxids.sort();
        zxids
    }

    /// Returns whether a fault can follow `state`. After the last crash, only the restart matters.
    pub fn has_faults(&self, state: &State) -> bool {
        state.budget.crashes > 0 && state.budget.step > self.script.len()
    }

    /// Returns the newest state of `server` after a change, if the change is possible.
    fn changed(&self, state: &State, server: &Server, change: Change) -> Option<Storage> {
        // A snapshot contains only committed transactions, even if recovery could not read it.
        let committed = self.snapshots(&state.files).pop().unwrap_or_default();
        change.apply(server.queue.last().unwrap_or(&server.storage), committed)
    }

    fn add_crashes(&self, state: &State, actions: &mut Vec<Action>) {
        actions.push(Action::Kill);
        let outcomes = (1..).zip(state.files.power_losses());
        actions.extend(outcomes.map(|(number, files)| Action::PowerLoss(number, files)));
    }

    /// Adds the actions of a running server that has no task.
    fn add_work(&self, state: &State, server: &Server, actions: &mut Vec<Action>) {
        let can_write = state.budget.writes > 0;
        if can_write && server.queued_changes < self.bounds.options.group {
            let mut changes = Change::ALL.to_vec();
            // Recovery cannot distinguish the two histories if the metadata is lost.
            changes.retain(|change| {
                *change != Change::ReplaceWithOlder || !self.bounds.has_corruption()
            });
            for change in changes {
                actions.push(Action::Queue(change));
                actions.extend((!server.queue.is_empty()).then_some(Action::Amend(change)));
            }
        }
        if !server.queue.is_empty() {
            return actions.push(Action::Run(Task::Write));
        }
        actions.extend(can_write.then_some(Action::Run(Task::Idle)));
        let is_due = server.log.has_pending_snapshot();
        actions.extend(is_due.then_some(Action::Run(Task::Snapshot)));
        actions.push(Action::Run(Task::Stop));
        self.add_crashes(state, actions);
    }

    /// Returns whether a crash after `operation` can leave a state that an earlier crash cannot,
    /// apart from the content of a temporary file.
    fn is_crash_point(&self, operation: &FileOp) -> bool {
        match operation {
            // A kill leaves the file behind, and recovery must remove it.
            FileOp::Create(path) => !path.is_temporary() || !self.bounds.has_corruption(),
            FileOp::Write(path, ..) | FileOp::SetLength(path, _) | FileOp::Sync(path) => {
                !path.is_temporary()
            }
            _ => true,
        }
    }
}

impl stateright::Model for Model {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let (files, view) = self.initial_files();
        vec![State {
            files,
            phase: Phase::Down,
            expected: Arc::new(Expected {
                allowed: vec![view],
                ..Expected::default()
            }),
            budget: Budget {
                step: 0,
                writes: self.bounds.writes,
                crashes: self.bounds.crashes,
                disk_errors: self.bounds.disk_errors,
                can_corrupt: self.bounds.has_corruption(),
            },
            findings: Findings::default(),
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let budget = state.budget;
        if let Some(action) = self.script.get(budget.step) {
            return actions.push(action.clone());
        }
        match &state.phase {
            Phase::Down => {
                actions.push(Action::Run(Task::Start));
                // Before the first startup, the directories record nothing about their content.
                if budget.can_corrupt && state.expected.marked.is_some() {
                    actions.extend(self.corruptions(state).into_iter().map(Action::Corruption));
                }
            }
            Phase::Up(server) if budget.crashes > 0 => self.add_work(state, server, actions),
            Phase::Up(_) | Phase::Rejected => {}
            Phase::Busy(execution, done) => {
                let (performed, next) = execution.operations.split_at(*done);
                actions.push(Action::Perform(next[0].clone()));
                if budget.disk_errors > 0 && execution.failing.is_none() {
                    actions.push(Action::Fail(next[0].clone()));
                }
                if performed
                    .last()
                    .is_some_and(|last| self.is_crash_point(last))
                {
                    self.add_crashes(state, actions);
                }
            }
        }
    }

    fn next_state(&self, before: &State, action: Action) -> Option<State> {
        let mut state = before.clone();
        state.findings = Findings::default();
        // The counter stops one step after the script.
        state.budget.step = before.budget.step.min(self.script.len()) + 1;
        let cost = u8::from(state.budget.step > self.script.len());
        match (&action, &before.phase) {
            (Action::Queue(change) | Action::Amend(change), Phase::Up(server)) => {
                let storage = self.changed(before, server, *change)?;
                let mut server = Server::clone(server);
                server.queue.pop_if(|_| matches!(action, Action::Amend(_)));
                server.queue.push(storage);
                server.queued_changes += 1;
                state.phase = Phase::Up(Arc::new(server));
                state.budget.writes -= cost;
            }
            (Action::Run(task @ Task::Start), Phase::Down) | (Action::Run(task), Phase::Up(_)) => {
                state.budget.writes -= u8::from(*task == Task::Idle);
                return Some(self.begin(&state, *task, None));
            }
            (Action::Perform(_), Phase::Busy(execution, done)) => {
                return Some(self.advance(state, Arc::clone(execution), *done..done + 1));
            }
            (Action::Fail(_), Phase::Busy(execution, done)) => {
                return Some(self.begin(&execution.origin, execution.task, Some(*done)));
            }
            (Action::Kill | Action::PowerLoss(..), _) => {
                state.phase = Phase::Down;
                state.budget.crashes -= 1;
                if let Action::PowerLoss(_, files) = action {
                    state.files = files;
                    // Corruption has destroyed one copy, and this tears an earlier write of the
                    // other.
                    if state.expected.has_no_flushed_copy
                        && self.valid_copies(&state.files).is_empty()
                        && let Some(corruption) = &mut Arc::make_mut(&mut state.expected).corruption
                    {
                        corruption.duty = Duty::StartAsNew;
                    }
                    if state.budget.can_corrupt {
                        Arc::make_mut(&mut state.expected).lost_power = true;
                    }
                }
            }
            (Action::Corruption(corruption), _) => {
                self.corrupt(&mut state.files, corruption);
                state.budget.can_corrupt = false;
                let expected = Arc::make_mut(&mut state.expected);
                (expected.corruption, expected.recovered) = (Some(corruption.clone()), None);
                let copies = self.valid_copies(&state.files);
                expected.has_no_flushed_copy = !copies.iter().any(|it| state.files.is_durable(it));
            }
            (Action::RunZooKeeper, Phase::Down) => {
                let expected = Arc::make_mut(&mut state.expected);
                self.run_zookeeper(&mut state.files, &mut expected.allowed[0]);
                expected.marked = None;
            }
            // An error has stopped the server in the middle of the script.
            _ => return None,
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let checked = self.invariants.iter().map(|&it| (it, invariants::ALL[it]));
        properties::all(checked, self.mutant.is_none())
    }

    fn format_action(&self, action: &Action) -> String {
        self.describe_action(action)
    }
}

impl IndexedProperties for Model {
    fn holds(&self, index: usize, state: &State) -> bool {
        state.findings.violation(index).is_none()
    }

    fn is_witness(&self, index: usize, state: &State) -> bool {
        state.findings.is_witness(index)
    }
}

impl Expand for Model {
    type Memory = ();
}
