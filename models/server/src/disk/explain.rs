//! Describes the states and steps of the disk model as text and as a diagram.

use crate::disk::changes::Change;
use crate::disk::invariants;
use crate::disk::model::{Model, file_name};
use crate::disk::state::{Action, Corruption, Kind, Phase, State, Task, View};
use keepright_engine::explore::checked::{Checked, ModelInfo, StateLine};
use keepright_engine::explore::display::svg::{Diagram, LaneRole, LaneState, Mark};
use keepright_engine::explore::trace;
use keepright_storage::testing::FileOp;
use serde_json::Value;
use std::fmt;
use std::path::Path;

impl fmt::Display for View {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let zxids = Vec::from_iter(self.history.iter().map(|entry| entry.zxid.to_string()));
        let records = self.lineage.records().iter();
        let lineage = Vec::from_iter(records.map(|record| record.epoch.to_string())).join(" ");
        let disk_state = format!("{:?}", self.disk_state).to_lowercase();
        let accepted = self.accepted;
        let current = self.current;
        let zxids = zxids.join(" ");
        write!(
            f,
            "epochs {accepted}/{current}, [{zxids}], lineage [{lineage}], {disk_state}"
        )
    }
}

impl State {
    /// Describes the activity of the server in a few words.
    pub fn describe_server(&self) -> String {
        match &self.phase {
            Phase::Down if !self.expected.was_rejected => "down".to_owned(),
            Phase::Down | Phase::Rejected => "down, recovery has failed".to_owned(),
            Phase::Up(server) if server.queue.is_empty() => "running".to_owned(),
            Phase::Up(server) => format!("running, queued saves: {}", server.queue.len()),
            Phase::Busy(execution, done) => {
                let task = describe_task(execution.task);
                let count = execution.operations.len();
                format!("{task}, {done} of {count} file operations")
            }
        }
    }
}

impl Model {
    /// Describes an action in one line.
    pub fn describe_action(&self, action: &Action) -> String {
        match action {
            Action::Queue(change) => format!("the server {}", describe_change(*change)),
            Action::Amend(change) => {
                format!("in the same save, the server {}", describe_change(*change))
            }
            Action::Run(task) => format!("the server {}", describe_task(*task)),
            Action::Perform(operation) if self.omits(operation) => {
                format!("the mutant omits: {}", describe_operation(operation))
            }
            Action::Perform(operation) => describe_operation(operation),
            Action::Fail(operation) => format!("I/O error: {}", describe_operation(operation)),
            Action::Kill => "the server is killed".to_owned(),
            Action::PowerLoss(number, _) => format!("the power fails (outcome {number})"),
            Action::Corruption(corruption) => {
                format!("corruption: {}", describe_corruption(corruption))
            }
            Action::RunZooKeeper => "ZooKeeper accepts an epoch and truncates the log".to_owned(),
        }
    }

    /// Describes the server, the reported state and the files. A star marks a file that is not
    /// durable.
    fn describe(&self, state: &State) -> [String; 5] {
        let files = &state.files;
        let mut groups = [const { String::new() }; 3];
        for path in self.dirs.iter().flat_map(|dir| files.list(dir)) {
            let name = file_name(path);
            let star = if files.is_durable(path) { "" } else { "*" };
            if name.starts_with("log.") {
                let length = files.read(path).map_or(0, |content| content.len());
                groups[0] += &format!(" {name}{star} ({length} bytes)");
            } else if name.starts_with("snapshot.") {
                groups[1] += &format!(" {name}{star}");
            } else {
                let name = name.trim_start_matches("keepright.");
                groups[2] += &format!(" {}{star}", name.replace("Epoch", ""));
            }
        }
        let [logs, snapshots, others] = groups;
        [
            format!("s1 {}", state.describe_server()),
            format!("reported: {}", state.expected.allowed[0]),
            format!("logs:{logs}"),
            format!("snapshots:{snapshots}"),
            format!("others:{others}"),
        ]
    }
}

fn describe_change(change: Change) -> String {
    match change {
        Change::Append => "appends a transaction".to_owned(),
        Change::Accept => "accepts the next epoch".to_owned(),
        Change::Adopt => "adopts the accepted epoch".to_owned(),
        Change::Truncate(count) => format!("shortens its history by {count}"),
        Change::Rewind => "replaces its last transaction with two of an earlier epoch".to_owned(),
        Change::Replace => "receives a snapshot".to_owned(),
        Change::ReplaceWithOlder => "receives a snapshot with a lower zxid".to_owned(),
        Change::Compact(0) => "takes a snapshot of its whole history".to_owned(),
        Change::Compact(count) => format!("takes a snapshot of all transactions except {count}"),
        Change::Mark(state) => format!("marks its disk as {state:?}").to_lowercase(),
    }
}

fn describe_task(task: Task) -> &'static str {
    match task {
        Task::Start => "recovers its directories",
        Task::Write => "writes the queued saves",
        Task::Snapshot => "writes the snapshot and purges",
        Task::Idle => "commits the durable end",
        Task::SyncEnd => "flushes the durable end",
        Task::Stop => "shuts down",
    }
}

fn describe_operation(operation: &FileOp) -> String {
    let shown = |dir: &Path| dir.display().to_string();
    match operation {
        FileOp::CreateDir(dir) => format!("create the directory {}", shown(dir)),
        FileOp::Create(path) => format!("create {}", file_name(path)),
        FileOp::Write(path, offset, bytes) => {
            let length = bytes.len();
            let name = file_name(path);
            format!("write {length} bytes to {name} at offset {offset}")
        }
        FileOp::Sync(path) => format!("flush {}", file_name(path)),
        FileOp::SetLength(path, length) => {
            format!("truncate {} to {length} bytes", file_name(path))
        }
        FileOp::Rename(from, to) => format!("rename {} to {}", file_name(from), file_name(to)),
        FileOp::Remove(path) => format!("remove {}", file_name(path)),
        FileOp::SyncDir(dir) => format!("flush the directory {}", shown(dir)),
        FileOp::Failed(operation) => format!("I/O error: {}", describe_operation(operation)),
    }
}

fn describe_corruption(Corruption { path, kind, .. }: &Corruption) -> String {
    let name = file_name(path);
    match kind {
        Kind::Lose => format!("{name} is lost"),
        Kind::LoseAll => format!("all files in {} are lost", path.display()),
        Kind::Truncate(length) => format!("{name} is truncated to {length} bytes"),
        Kind::LoseMetadata => "both copies of the metadata are lost".to_owned(),
        Kind::LosePrefix => format!("{name} and all snapshots are lost"),
        Kind::Flip(offset) => format!("a bit of {name} changes at offset {offset}"),
        Kind::Forge(offset) => format!("the record at offset {offset} of {name} is forged"),
        Kind::Foreign => format!("{name} is replaced by that of another server"),
        Kind::Zero(number) => format!("sector {number} of {name} is zeroed"),
        Kind::Restore(epoch) => format!("{name} is replaced by an old copy with epoch {epoch}"),
    }
}

impl Checked for Model {
    fn info(&self) -> ModelInfo {
        let invariants = self.invariants.iter().map(|index| invariants::ALL[*index]);
        ModelInfo::unmodified(
            crate::disk::NAME,
            self.bounds.to_string(),
            self.bounds.flags(),
        )
        .with_invariants(invariants)
        .with_optional_mutant(self.mutant.map(|case| case.name))
    }

    fn lines(&self, before: Option<&State>, state: &State) -> Vec<StateLine> {
        StateLine::compare(before.map(|it| self.describe(it)), self.describe(state))
    }

    fn sent(&self, _: &State, _: &State) -> Vec<String> {
        Vec::new()
    }

    fn action_to_json(&self, action: &Action) -> Value {
        self.describe_action(action).into()
    }

    fn explain(&self, id: &str, _: Option<(&State, &Action)>, state: &State) -> Option<String> {
        let index = invariants::ALL.iter().position(|ids| ids.id == id)?;
        state.findings.violation(index).cloned()
    }

    fn diagram(&self, path: &[(State, Option<Action>)]) -> Diagram {
        let lanes = vec!["server 1".to_owned()];
        trace::diagram(self, path, lanes, |row, state, taken| {
            row.states.push(match state.phase {
                Phase::Down | Phase::Rejected => LaneState::new(LaneRole::Down, "down"),
                Phase::Up(_) | Phase::Busy(..) => LaneState::new(LaneRole::Idle, "running"),
            });
            row.marks.extend(taken.map(|(_, action)| match action {
                Action::Fail(_) | Action::Kill | Action::PowerLoss(..) | Action::Corruption(_) => {
                    (0, Mark::Fault)
                }
                _ => (0, Mark::Step),
            }));
        })
    }
}
