//! The rules for a replica's commands, snapshots and session ticks.

use super::transition::{ReplicaStep, Transition, Verdict};
use crate::service::log::is_expiry;
use crate::service::replica::NOW;
use crate::service::steps::Output;
use keepright_data::znode::SessionId;
use keepright_service::replica::Timer;
use keepright_service::{Input, PeerMsg, TreePayload};
use keepright_types::Zxid;
use keepright_zab::History;

/// The ticks that a session gets in addition to its timeout. The first tick can follow a request
/// immediately, and a learner reports a request only at its next tick.
const GRACE_TICKS: u32 = 2;

/// Checks that Zab receives its inputs, and that its commands come first and unchanged.
pub fn check_commands(t: &Transition<'_>, step: &ReplicaStep<'_>) -> Verdict {
    let id = t.id;
    for (index, expected) in step.plain_outputs.iter().enumerate() {
        let name = || match expected {
            Output::Peer(to, message) => format!("send {message} to server {to}"),
            Output::Save(_) => "save".to_owned(),
            timer => format!("{timer:?}"),
        };
        ensure!(
            "zab_commands_unchanged",
            t.outputs.get(index) == Some(expected),
            "server {id} does not pass on this command of Zab: {}",
            name()
        );
    }

    if t.is_tick() || matches!(t.input, Some(Input::Start(_))) {
        let tick = t.config.session_tick;
        ensure!(
            "zab_commands_unchanged",
            t.outputs
                .contains(&Output::SetTimer(Timer::Session, tick..tick)),
            "server {id} does not set its session timer"
        );
    }
    Ok(())
}

/// Checks that the service has applied exactly the transactions that Zab may deliver, unless a job
/// is paused. Also checks that its proposals carry the time and a digest.
pub fn check_applied(t: &Transition<'_>, step: &ReplicaStep<'_>) -> Verdict {
    let id = t.id;
    let applied = t.after.applied();
    let deliverable = step.actor.replica.zab().deliverable(step.after.zab());
    ensure!(
        "tree_matches_reference",
        applied == deliverable || applied < deliverable && !step.after.paused().is_empty(),
        "server {id} has applied {applied}, but Zab has delivered {deliverable}"
    );
    for entry in t.proposed.iter().filter(|entry| entry.txn.cxid > 0) {
        ensure!(
            "tree_matches_reference",
            entry.txn.time == NOW.stamp_ms && entry.txn.digest.is_some(),
            "server {id} proposes {} without the current time or without a digest",
            entry.zxid
        );
    }
    Ok(())
}

/// The ghost state for the schedule of snapshots.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Snapshots {
    /// The zxid of the latest snapshot that the service has taken or restored since it started.
    latest: Option<Zxid>,
}

impl Snapshots {
    /// Checks that a server takes a snapshot whenever its transactions add up to `snapCount`. Each
    /// counts 1, plus its share of the size limit. Only the first snapshot after a start can be
    /// earlier.
    pub fn check(&mut self, t: &Transition<'_>, step: &ReplicaStep<'_>) -> Verdict {
        let id = t.id;
        let limit = t.config.snap_count;
        let progress = |history: &History<TreePayload>, since, until| -> u64 {
            let entries = history.after(since).filter(|entry| entry.zxid <= until);
            let sizes = entries.map(|entry| entry.txn.body.weight() as u64);
            sizes
                .map(|size| 1 + size * limit / t.config.snap_size)
                .sum()
        };
        let plain = &step.plain.storage().history;
        let history = &step.after.zab().storage().history;
        if t.skips_transactions {
            self.latest = Some(plain.snapshot().zxid);
        }
        let zxid = history.snapshot().zxid;
        // A snapshot from the leader may have removed the transactions since the latest one.
        if zxid != plain.snapshot().zxid
            && let Some(since) = self.latest.replace(zxid)
            && since >= plain.start()
        {
            let count = progress(plain, since, zxid);
            ensure!(
                "snapshots_on_schedule",
                count >= limit,
                "server {id} takes a snapshot at a count of {count}; snapCount is {limit}"
            );
        }
        let count = progress(history, zxid, t.after.applied());
        ensure!(
            "snapshots_on_schedule",
            count < limit,
            "server {id} takes no snapshot at a count of {count}; snapCount is {limit}"
        );
        Ok(())
    }
}

/// For each session that was inactive at a tick of this leader, the number of ticks since its last
/// activity.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Sessions(Vec<(SessionId, u32)>);

impl Sessions {
    fn idle_ticks(&self, session: SessionId) -> u32 {
        self.0
            .iter()
            .find(|it| it.0 == session)
            .map_or(0, |it| it.1)
    }

    /// Checks that a leader expires a session only after its whole timeout has passed under this
    /// leader. `active` is the session from which the input is a request.
    pub fn check(&mut self, t: &Transition<'_>, active: Option<SessionId>) -> Verdict {
        let timeouts = t.before.tree().sessions();
        self.0
            .retain(|(session, _)| !t.changes_period() && Some(*session) != active);
        if let Some(Input::Peer(_, PeerMsg::Touch(touch))) = t.input {
            self.0
                .retain(|(session, _)| !touch.sessions.contains(session));
        }
        if t.is_tick() && t.leads() {
            self.0 = timeouts
                .keys()
                .map(|it| (*it, self.idle_ticks(*it) + 1))
                .collect();
        }
        for entry in t.proposed.iter().filter(|entry| is_expiry(entry)) {
            let id = t.id;
            let session = entry.txn.session;
            if let Some(timeout) = timeouts.get(&session) {
                let idle = self.idle_ticks(session);
                let timeout = *timeout as u32 / t.config.session_tick.as_millis() as u32;
                ensure!(
                    "session_gets_full_timeout",
                    idle >= timeout + GRACE_TICKS,
                    "server {id} expires session {session} after {idle} idle ticks under its \
                     leadership; the timeout is {timeout}, plus {GRACE_TICKS} ticks of grace"
                );
            }
        }
        Ok(())
    }
}
