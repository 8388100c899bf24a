//! Evaluates the invariants of the disk model after each recovery and each write.

use crate::disk::invariants::{
    DETECTED, EPOCHS, Findings, IDEMPOTENT, REPAIRED, SAVES_SURVIVE, SNAPSHOTS, STARTS, VOTES,
};
use crate::disk::metadata;
use crate::disk::model::{Model, file_name};
use crate::disk::payload::Storage;
use crate::disk::state::{Duty, Execution, Expected, Server, State, Task, View};
use keepright_storage::Purge;
use keepright_zab::DiskState;

impl Model {
    /// Evaluates the invariants when a task ends in `state`.
    pub(crate) fn check(&self, execution: &Execution, state: &State) -> Findings {
        let mut findings = Findings::default();
        let expected = &*state.expected;
        match &execution.result {
            // An I/O error may stop the server.
            Err(_) if execution.failing.is_some() => {}
            // A full disk may stop it too, but must not prevent its recovery.
            Err(_) if execution.is_full && execution.task != Task::Start => {}
            Err(error) => check_rejection(&mut findings, expected, error),
            Ok(server) => {
                if execution.task == Task::Start {
                    check_recovery(&mut findings, expected, &server.storage);
                    if execution.failing.is_none() {
                        self.check_repairs(&mut findings, state, &server.storage);
                    }
                }
                self.check_snapshots(&mut findings, execution, state, server);
            }
        }
        findings
    }

    /// Checks that recovery leaves nothing for the next one to repair. A missing repair would only
    /// show after a second fault, or when the disk is full.
    fn check_repairs(&self, findings: &mut Findings, state: &State, storage: &Storage) {
        let mut require = |holds: bool, name: &str| {
            findings.ensure(IDEMPOTENT, holds, &|| {
                format!("server 1 recovers, but does not repair or remove {name}")
            });
        };
        for name in self
            .dirs
            .iter()
            .flat_map(|dir| state.files.list(dir))
            .map(file_name)
        {
            require(
                !name.ends_with(".tmp") && name != "keepright.incoming",
                name,
            );
        }
        let read = |name| state.files.read(&self.dirs[0].join(name));
        for (name, epoch) in [
            ("acceptedEpoch", storage.accepted_epoch),
            ("currentEpoch", storage.current_epoch),
        ] {
            let start = format!("{epoch}\nadler32");
            require(
                read(name).is_some_and(|it| it.starts_with(start.as_bytes())),
                name,
            );
        }
        let [first, second] = self
            .metadata_paths()
            .map(|path| metadata::fields(state.files.read(&path)));
        require(first.is_some() && first == second, "a copy of the metadata");
    }

    /// Checks that the server's snapshot is the newest one on the disk, and that a purge keeps as
    /// many snapshots as configured.
    fn check_snapshots(
        &self,
        findings: &mut Findings,
        execution: &Execution,
        state: &State,
        server: &Server,
    ) {
        let budget = state.budget;
        let is_corrupt = self.bounds.has_corruption() && !budget.can_corrupt;
        let has_failed = budget.disk_errors < self.bounds.disk_errors;
        if is_corrupt || has_failed || server.log.has_pending_snapshot() {
            return;
        }
        let stored = self.snapshots(&state.files);
        let zxid = server.storage.history.snapshot().zxid;
        let retain = match self.layout.purge {
            Purge::WithSnapshots => self.layout.retain,
            Purge::Every(_) | Purge::Never => usize::MAX,
        };
        let mut holds = stored.last() == Some(&zxid);
        if execution.task == Task::Snapshot {
            let count = self.snapshots(&execution.origin.files).len() + 1;
            holds &= stored.len() == count.min(retain);
            findings.witness(SNAPSHOTS, count > retain);
        }
        findings.ensure(SNAPSHOTS, holds, &|| {
            let stored = Vec::from_iter(stored.iter().map(ToString::to_string)).join(" ");
            format!(
                "server 1 has taken a snapshot at {zxid} and must retain {retain} \
                 snapshots, but its disk has the snapshots [{stored}]"
            )
        });
    }
}

/// Checks a task that has stopped the server although no file operation failed.
fn check_rejection(findings: &mut Findings, expected: &Expected, error: &str) {
    let explain = || format!("server 1 stops: {error}");
    match expected
        .corruption
        .as_ref()
        .map(|corruption| corruption.duty)
    {
        None => findings.ensure(STARTS, false, &explain),
        Some(duty) => findings.ensure(REPAIRED, duty != Duty::Repair, &explain),
    }
    findings.ensure(IDEMPOTENT, expected.recovered.is_none(), &explain);
    findings.witness(DETECTED, expected.corruption.is_some());
}

/// Compares the result of a successful recovery with the expected states.
fn check_recovery(findings: &mut Findings, expected: &Expected, storage: &Storage) {
    let found = View::of(storage);
    let allowed = &expected.allowed;
    let reported = &allowed[0];
    let explain = || format!("server 1 recovers {found}, but it has reported {reported}");
    let duty = expected
        .corruption
        .as_ref()
        .map(|corruption| corruption.duty);
    let votes = |view: &View| view.disk_state.has_all_promises(view.current);

    let is_same = expected
        .recovered
        .as_ref()
        .is_none_or(|before| before == storage);
    findings.ensure(IDEMPOTENT, is_same && !expected.was_rejected, &|| {
        format!("server 1 recovers {found}, but its previous recovery had another result")
    });
    findings.witness(IDEMPOTENT, expected.recovered.is_some());
    findings.witness(VOTES, !votes(&found));
    if duty == Some(Duty::StartAsNew) {
        return findings.ensure(VOTES, !votes(&found), &explain);
    }

    let is_wiped = |view: &View| view.disk_state == DiskState::Wiped;
    let may_vote = !votes(&found) || allowed.iter().any(votes);
    let stays_wiped = is_wiped(&found) || !allowed.iter().all(is_wiped);
    findings.ensure(VOTES, may_vote && stays_wiped, &explain);

    let keeps_epochs = found.accepted >= reported.accepted && found.current >= reported.current;
    findings.ensure(
        EPOCHS,
        keeps_epochs && found.accepted >= found.current,
        &explain,
    );
    findings.witness(EPOCHS, reported.accepted.0 > 0);

    let is_consistent = found.history.starts_with(&storage.history.snapshot().state);
    let Some(duty) = duty else {
        findings.ensure(
            SAVES_SURVIVE,
            is_consistent && allowed.contains(&found),
            &explain,
        );
        let was_interrupted = allowed.len() > 1;
        findings.witness(
            SAVES_SURVIVE,
            was_interrupted && !reported.history.is_empty(),
        );
        findings.witness(STARTS, was_interrupted);
        return;
    };
    let explains = |view: &View| {
        let lost = view.history.strip_prefix(&found.history[..]);
        let may_be_lost = |zxid| match duty {
            Duty::DetectBelowMark => Some(zxid) > expected.marked,
            Duty::DetectUpTo(proven) => zxid > proven,
            _ => false,
        };
        // A transaction proves that the history contains the initial history of its epoch.
        let highest = view.current.max(storage.history.last_zxid().epoch());
        found.current <= highest
            && lost.is_some_and(|lost| lost.iter().all(|entry| may_be_lost(entry.zxid)))
    };
    findings.ensure(
        DETECTED,
        duty != Duty::Reject && is_consistent && allowed.iter().any(explains),
        &explain,
    );
    findings.witness(REPAIRED, duty == Duty::Repair);
}
