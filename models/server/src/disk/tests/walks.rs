//! Long random walks through the disk model, with settings that change at each restart.

use super::directories::generate;
use super::encoding::checksummed;
use super::random::{COMPRESSIONS, Random, Verdict};
use super::rules::LogFile;
use crate::disk::bounds::{Bounds, Start};
use crate::disk::changes::Change;
use crate::disk::invariants;
use crate::disk::metadata::has_line;
use crate::disk::model::{Model, SMALL_LIMITS, file_name};
use crate::disk::payload::{FAILED_REQUEST, transactions};
use crate::disk::state::{Action, Phase, State, Task, View};
use keepright_storage::Purge;
use keepright_storage::testing::Limits;
use stateright::Model as _;
use std::sync::Arc;
use std::time::Duration;

const STEPS: usize = 200;

pub fn check(random: &mut Random) -> Verdict {
    let mut bounds = Bounds::new(Start::Empty, random.pick(&[1, 2]), u8::MAX, 1);
    bounds.disk_errors = random.pick(&[0, 0, 9]);
    let mut model = Model::new(bounds, None);
    let mut state = initial_state(random, &model);
    let mut steps = Vec::new();
    for _ in 0..STEPS {
        if state.phase == Phase::Down {
            let usual = Purge::WithSnapshots;
            let periodic = Purge::Every(Duration::MAX);
            model.layout.purge = random.pick(&[usual, usual, usual, periodic, Purge::Never]);
            model.layout.retain = random.pick(&[2, 3, 4]);
            model.layout.compression = random.pick(COMPRESSIONS);
            model.limits = random.pick(&[SMALL_LIMITS, Limits::default()]);
        }
        // Without a budget for crashes, a task ends in the step that starts it.
        let action = choose(random, &state);
        state.budget.crashes = u8::from(!matches!(action, Action::Run(_)) || random.one_in(4));
        let Some(mut next) = model.next_state(&state, action.clone()) else {
            continue;
        };
        steps.push(model.describe_action(&action));
        if let Phase::Busy(execution, done) = next.phase.clone() {
            let end = done + random.below(execution.operations.len() - done + 1);
            steps.push(format!("it reaches file operation {end}"));
            next = model.advance(next, execution, done..end);
        }
        let result = check_step(&model, &state, &action, &next);
        result.map_err(|error| format!("{error}, after these steps: {}", steps.join("; ")))?;
        state = next;
    }
    Ok(())
}

/// Returns a stopped server with a generated directory that contains a prefix of its true history.
fn initial_state(random: &mut Random, model: &Model) -> State {
    loop {
        let (dir, files) = generate(random, model);
        let has_transaction = |log: &LogFile| log.records.iter().any(|it| it.txn != FAILED_REQUEST);
        if let Ok(storage) = dir.recovered()
            && dir.history.starts_with(&transactions(&storage.history))
            && dir.snapshots.iter().all(|(_, is_readable)| *is_readable)
            && dir.logs.iter().all(has_transaction)
        {
            let mut state = model.init_states().remove(0);
            Arc::make_mut(&mut state.expected).allowed = vec![View::of(&storage)];
            return State { files, ..state };
        }
    }
}

fn choose(random: &mut Random, state: &State) -> Action {
    let crash = |random: &mut Random| {
        if random.one_in(3) {
            return Action::Kill;
        }
        let mut outcomes = state.files.power_losses();
        let index = random.below(outcomes.len());
        Action::PowerLoss(index + 1, outcomes.swap_remove(index))
    };
    let server = match &state.phase {
        Phase::Down | Phase::Rejected => return Action::Run(Task::Start),
        Phase::Busy(task, done) if state.budget.disk_errors > 0 && task.failing.is_none() => {
            return Action::Fail(task.operations[*done].clone());
        }
        Phase::Busy(..) => return crash(random),
        Phase::Up(server) => server,
    };
    let count = 1 + random.below(5);
    let change = match random.below(10) {
        0..3 => Change::Append,
        3 => Change::Accept,
        4 => Change::Compact(count - 1),
        5 => Change::Truncate(count),
        _ => random.pick(&Change::ALL),
    };
    // The snapshot of a save decides how it is written, so a save with a new one is not amended.
    let snapshot = server.storage.history.snapshot();
    let may_amend = server
        .queue
        .iter()
        .all(|it| it.history.snapshot() == snapshot)
        && !matches!(change, Change::ReplaceWithOlder);
    match (server.queue.len(), random.below(12)) {
        (0, 0) => crash(random),
        (0, 1 | 2) => Action::Run(random.pick(&[Task::Idle, Task::SyncEnd, Task::Stop])),
        (0, 3..9) if server.log.has_pending_snapshot() => Action::Run(Task::Snapshot),
        (1.., 0..4) => Action::Run(Task::Write),
        (1.., 4..8) if may_amend => Action::Amend(change),
        _ => Action::Queue(change),
    }
}

/// Checks the invariants, and the files whose content would matter only after corruption.
fn check_step(model: &Model, before: &State, action: &Action, state: &State) -> Verdict {
    for (index, ids) in invariants::ALL.iter().enumerate() {
        if let Some(explanation) = state.findings.violation(index) {
            return Err(format!("{}: {explanation}", ids.id).into());
        }
    }
    let (&Action::Run(task), Phase::Up(_) | Phase::Down) = (action, &state.phase) else {
        return Ok(());
    };
    let files = &state.files;
    let view = &state.expected.allowed[0];
    let last = view.history.last().map_or(0, |entry| entry.zxid.0);
    let is_committed = matches!(task, Task::Start | Task::Idle | Task::Stop);
    // After an I/O error, a copy can stay behind until its next write.
    let is_reliable = state.budget.disk_errors == model.bounds.disk_errors || is_committed;
    for (path, is_first) in model.metadata_paths().iter().zip([true, false]) {
        let mut lines = vec![
            format!("accepted {}", view.accepted),
            format!("current {}", view.current),
            format!("open {}", task != Task::Stop),
        ];
        lines.extend((is_first || is_committed).then(|| format!("end {last:016x}")));
        for line in lines {
            require!(
                has_line(files.read(path), &line),
                "{path:?} lacks `{line}` (S10)"
            );
        }
        let may_be_unflushed = is_first && !is_committed && task != Task::SyncEnd;
        require!(
            files.is_durable(path) || may_be_unflushed || !is_reliable,
            "{path:?} is not durable (S11)"
        );
    }
    for (name, epoch) in [
        ("acceptedEpoch", view.accepted),
        ("currentEpoch", view.current),
    ] {
        let path = model.dirs[0].join(name);
        let is_current = files.read(&path) == Some(checksummed(&epoch.to_string()));
        require!(
            is_current && files.is_durable(&path),
            "ZooKeeper would not find {name}"
        );
    }
    if task == Task::Snapshot {
        let snapshots = model.snapshots(files);
        let mut needed = logs(model, before);
        let purges =
            model.layout.purge == Purge::WithSnapshots && snapshots.len() >= model.layout.retain;
        while purges && needed.get(1).is_some_and(|next| *next <= snapshots[0].0) {
            needed.remove(0);
        }
        require!(
            logs(model, state) == needed,
            "the purge must leave the logs {needed:x?}"
        );
    }
    Ok(())
}

/// Returns the zxids in the names of the logs, oldest first.
fn logs(model: &Model, state: &State) -> Vec<u64> {
    let zxid = |path| u64::from_str_radix(file_name(path).strip_prefix("log.")?, 16).ok();
    let mut zxids = Vec::from_iter(state.files.list(model.log_dir()).filter_map(zxid));
    zxids.sort();
    zxids
}
