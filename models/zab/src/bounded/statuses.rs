//! The statuses of the election in the network of a model.
//!
//! Each server stores a status of each peer. If each of those could have any age, three servers
//! would have too many states. The models therefore omit some runs:
//!
//! 1. A link holds only its newest status, so statuses need no numbers.
//! 2. A leader or learner repeats the status that it has last announced, and does not report its
//!    progress since then.
//! 3. A *quiet* status, which its recipient would only store, arrives at once. Any other status can
//!    be delayed or lost. `--late-statuses` removes this rule.
//!
//! These rules are restrictions, not reductions. They limit only who is elected and when, and the
//! models with the election oracle check safety for every result.
//!
//! Spec: `spec/verification/zab-models.md`.

use super::action::Action;
use super::model::Environment;
use super::state::{CachedProcess, Envelope, Inbox, Process, Step, Writes};
use keepright_engine::search::intern::Interned;
use keepright_zab::{Elections, Message, PeerRole, State, Status};

/// Returns whether a message is a status.
pub fn is_status(envelope: &Envelope) -> bool {
    matches!(envelope.message, Message::Status(_))
}

/// Rule 1: returns whether `later` removes `earlier` from the network.
pub fn replaces(later: &Envelope, earlier: &Envelope) -> bool {
    is_status(later) && is_status(earlier) && (later.src, later.dst) == (earlier.src, earlier.dst)
}

/// Applies rules 1 and 2 to a step that started in the state `before`.
pub fn restrict(before: Option<&State<Writes>>, step: &mut Step) {
    for envelope in std::mem::take(&mut step.sent) {
        step.sent.retain(|earlier| !replaces(&envelope, earlier));
        step.sent.push(envelope);
    }
    if let Some(old) = before.and_then(|state| state.election.sent.as_ref())
        && let Some(after) = &mut step.process.state
        && let Some(new) = &mut after.election.sent
        && reports_only_progress(old, new)
    {
        *new = old.clone();
        for envelope in step.sent.iter_mut().filter(|it| is_status(it)) {
            envelope.message = Message::Status(old.clone());
        }
    }
}

/// Returns whether a server that has sent `old` could wait for a heartbeat to send `new`.
fn reports_only_progress(old: &Status, new: &Status) -> bool {
    let announced = |status: &Status| {
        // The pattern lists every field, so that this rule cannot hide a new one.
        let Status {
            role,
            is_serving,
            successor,
            is_successor,
            facts,
            incarnation: _,
            sequence: _,
            vetoes: _,
            fitness: _,
            penalty: _,
            crashed_leaders: _,
        } = status;
        let is_established = status.is_leading() && *is_serving;
        (
            *role,
            is_established,
            facts.disk_health,
            *successor,
            *is_successor,
        )
    };
    !matches!(new.role, PeerRole::Looking(_)) && announced(old) == announced(new)
}

impl Environment {
    /// Returns whether `action` delivers a status that its recipient only stores. The recipient may
    /// also repeat its own status to the peers to which it announces every change.
    pub(super) fn is_quiet(&self, action: Action, before: &Process, step: &Step) -> bool {
        let (Action::Deliver(envelope), Some(old), Some(new)) =
            (action, &before.state, &step.process.state)
        else {
            return false;
        };
        if !is_status(&envelope) {
            return false;
        }
        let mut stored = old.clone();
        stored.election.statuses = new.election.statuses.clone();
        stored.election.expired = new.election.expired.clone();
        stored.election.is_finalizing = new.election.is_finalizing;
        let informed = self.actor(envelope.dst).linked_peers(envelope.dst, old);
        let is_repeated = |it: &Envelope| is_status(it) && informed.contains(it.dst);
        stored == *new && step.sent.iter().all(is_repeated)
    }

    /// Rule 3: returns the server after it has received the quiet statuses in `inbox`.
    pub(super) fn after_quiet_statuses(
        &self,
        mut process: Interned<CachedProcess>,
        inbox: &Inbox,
    ) -> Interned<CachedProcess> {
        if self.setting.elections == Elections::External || self.bounds.late_statuses {
            return process;
        }
        let mut statuses = inbox.clone();
        statuses.retain(|it| is_status(it));
        statuses.sort_unstable_by_key(|it| it.src);
        // Storing one status can make another one quiet.
        for _ in 0..statuses.len() {
            for status in &statuses {
                let quiet = self.delivery(process, *status).filter(|it| it.is_quiet);
                process = quiet.map_or(process, |step| step.after);
            }
        }
        process
    }
}
