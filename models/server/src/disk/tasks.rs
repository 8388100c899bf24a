//! Runs the production code for a task, and then performs its file operations one at a time.

use crate::disk::changes::snapshot;
use crate::disk::model::{FULL_DISK_FREE_BYTES, Model};
use crate::disk::payload::{Storage, transactions};
use crate::disk::state::{Execution, Expected, Phase, Server, State, Task, View};
use keepright_engine::search::engine::fingerprint;
use keepright_properties::torn;
use keepright_storage::testing::{FileOp, Log, Memory, open_with_limits};
use keepright_storage::{Saves, StorageError};
use std::sync::Arc;

impl Model {
    /// Starts a task in `origin`. If no fault can interrupt the task, also ends it.
    ///
    /// The operation with the index `failing` reports an I/O error, and the result is the state
    /// after it. The code is deterministic, so the earlier operations do not depend on the error.
    pub(crate) fn begin(&self, origin: &State, task: Task, failing: Option<usize>) -> State {
        let mut reported_after = None;
        let (result, mut memory) = Memory::run(origin.files.clone(), failing, || {
            if self.bounds.options.full_disk && origin.budget.step > self.script.len() {
                Memory::fill(if task == Task::Start {
                    0
                } else {
                    FULL_DISK_FREE_BYTES
                });
            }
            self.execute(origin, task, &mut reported_after)
        });
        if let Some(case) = self.mutant {
            let extra = case.mutant.extra_operation(self, task, &memory.files);
            memory.operations.extend(extra);
            case.mutant.change_operations(task, &mut memory.operations);
        }
        let mut state = origin.clone();
        state.budget.disk_errors -= u8::from(failing.is_some());
        if let (Task::Write, Phase::Up(server)) = (task, &origin.phase) {
            Arc::make_mut(&mut state.expected).allow_saves(server);
        }
        // A new snapshot file changes which logs the next recovery reads.
        if matches!(&origin.phase, Phase::Up(server) if server.log.has_pending_snapshot()) {
            Arc::make_mut(&mut state.expected).recovered = None;
        }
        let can_interrupt = self.has_faults(origin);
        let mut execution = Execution {
            origin: origin.clone(),
            task,
            failing,
            hash: 0,
            operations: memory.operations,
            reported_after,
            is_full: result.as_ref().is_err_and(StorageError::is_disk_full),
            result: result.map(Arc::new).map_err(|error| error.to_string()),
        };
        let count = execution.operations.len();
        if can_interrupt {
            execution.hash = fingerprint(&(origin, task, failing));
            return self.advance(
                state,
                Arc::new(execution),
                0..failing.map_or(0, |at| at + 1),
            );
        }
        let skipped = if self.mutant.is_none() {
            state.files = memory.files;
            count
        } else {
            0
        };
        self.advance(state, Arc::new(execution), skipped..count)
    }

    /// Calls the production code. Returns the server after the task.
    fn execute(
        &self,
        origin: &State,
        task: Task,
        reported_after: &mut Option<usize>,
    ) -> Result<Server, StorageError> {
        let Phase::Up(server) = &origin.phase else {
            let mut dir = open_with_limits(self.layout.clone(), self.format, self.limits)?;
            if let Some(end) = dir.take_final_state() {
                let correct = snapshot(transactions(&dir.storage().history));
                assert!(end == correct, "recovery computes a wrong final state");
            }
            return Ok(Server {
                storage: dir.storage().clone(),
                log: Log::new(dir),
                saves: Saves::default(),
                queue: Vec::new(),
                queued_changes: 0,
            });
        };
        let mut server = Server::clone(server);
        match task {
            Task::Start => unreachable!("only a server that is down can start"),
            Task::Write => {
                let queue = std::mem::take(&mut server.queue);
                server.storage = queue.last().expect("a save is queued").clone();
                server.queued_changes = 0;
                let queued = queue.len();
                let saves = queue.into_iter().map(|save| server.saves.next(save));
                let report = |count| {
                    // Zab treats this number of its pending saves as durable.
                    assert_eq!(count, queued, "the log reports a wrong number of saves");
                    *reported_after = Some(Memory::operation_count());
                };
                server.log.save_and_report(saves, report)?;
                assert!(reported_after.is_some(), "the log reports no saves");
            }
            Task::Snapshot => server.log.write_snapshot(),
            Task::Idle => server.log.idle(),
            Task::SyncEnd => server.log.sync_end(),
            Task::Stop => server.log.close(),
        }
        Ok(server)
    }

    /// Performs the operations with these indices, and ends the task after its last operation.
    pub(crate) fn advance(
        &self,
        mut state: State,
        execution: Arc<Execution>,
        indices: std::ops::Range<usize>,
    ) -> State {
        let done = indices.end;
        for operation in &execution.operations[indices] {
            if !self.omits(operation) {
                state.files.apply(operation);
            }
        }
        if execution.reported_after.is_some_and(|count| count <= done) {
            let allowed = &mut Arc::make_mut(&mut state.expected).allowed;
            allowed.drain(..allowed.len() - 1);
        }
        if done < execution.operations.len() {
            state.phase = Phase::Busy(execution, done);
            return state;
        }
        state.findings = self.check(&execution, &state);
        self.finish(&execution, &mut state);
        state
    }

    /// Returns whether the mutant omits an operation.
    pub(crate) fn omits(&self, operation: &FileOp) -> bool {
        self.mutant.is_some_and(|case| case.mutant.omits(operation))
    }

    /// Updates the phase and the ghost state at the end of a task.
    fn finish(&self, execution: &Execution, state: &mut State) {
        let task = execution.task;
        let origin = &execution.origin;
        state.phase = Phase::Down;
        if task == Task::Stop && self.has_faults(origin) {
            state.budget.crashes -= 1;
        }
        let Ok(server) = &execution.result else {
            if task == Task::Start && execution.failing.is_none() {
                Arc::make_mut(&mut state.expected).was_rejected = true;
                let mut operations = execution.operations.iter();
                if operations.all(|operation| matches!(operation, FileOp::SyncDir(_))) {
                    state.phase = Phase::Rejected;
                }
            }
            return;
        };
        if task != Task::Stop {
            state.phase = Phase::Up(Arc::clone(server));
        }
        let storage = &server.storage;
        if task == Task::Start {
            state.expected = Arc::new(Expected {
                allowed: vec![View::of(storage)],
                recovered: Some(storage.clone()),
                ..Expected::default()
            });
        }
        // These are the moments at which S10 requires a flush of the durable end.
        let marked = match (task, &origin.phase) {
            (Task::Start, _) => storage,
            (Task::Idle | Task::Stop, _) if execution.failing.is_none() => storage,
            (Task::Write, Phase::Up(before))
                if before.storage.accepted_epoch < storage.accepted_epoch =>
            {
                &before.storage
            }
            _ => return,
        };
        if state.budget.can_corrupt {
            Arc::make_mut(&mut state.expected).marked = Some(marked.history.last_zxid());
        }
    }
}

impl Expected {
    /// Allows the queued saves of `server`, and the intermediate states of each. The Zab models
    /// restart their servers from the same states.
    fn allow_saves(&mut self, server: &Server) {
        self.recovered = None;
        let mut before: &Storage = &server.storage;
        for after in &server.queue {
            let torn = torn::between(keepright_properties::Mutant::Unmodified, before, after);
            self.allowed
                .extend(torn.iter().chain([after]).map(View::of));
            before = after;
        }
        self.allowed.dedup();
    }
}
