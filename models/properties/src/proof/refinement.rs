//! Checks that a step of the production code is a sequence of actions of the specification.
//!
//! Each message, each save and the state of each server *claims* some facts of the specification
//! (`claims.rs`). The check of a step assumes the claims of the old state and of the input,
//! executes actions (`step.rs`), and requires the claims of the new state and of the outputs. By
//! induction, all claims of a run are true. The check reads only one server and no ghost state.
//!
//! Spec: `spec/verification/proof.md`.

mod claims;
mod disks;
mod execution;
mod origin;
mod quorums;
mod rules;
mod step;
#[cfg(test)]
mod tests;
mod tree;

pub use disks::check_replacement;
pub use step::{Step, check_initial_message, check_write};

use keepright_types::{ServerId, Zxid};
use keepright_zab::{Message, Payload, State, Storage, Zab};
use std::collections::VecDeque;

/// The description of a step that the specification does not allow.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Violation(pub String);

/// The result of a check.
pub type Verdict = Result<(), Violation>;

/// Returns a violation by the server `id` unless `holds`. `problem` continues "server 1 ...".
fn ensure(id: ServerId, holds: bool, problem: impl FnOnce() -> String) -> Verdict {
    if holds {
        return Ok(());
    }
    Err(Violation(format!("server {id} {}", problem())))
}

/// Checks the successive steps of one server, from its start to its crash.
pub struct Monitor<P: Payload> {
    id: ServerId,
    /// The last save that the server knows to be durable.
    disk: Storage<P>,
    /// The zxid of the newest snapshot in any durable save.
    newest_snapshot: Zxid,
    /// The later saves, oldest first.
    pending: VecDeque<Storage<P>>,
    /// The state after the previous step.
    state: Option<State<P>>,
}

impl<P: Payload> Monitor<P> {
    /// Creates the monitor of a server that is about to start from `disk`.
    pub fn new(id: ServerId, disk: Storage<P>) -> Self {
        Self {
            id,
            newest_snapshot: disk.history.snapshot().zxid,
            disk,
            pending: VecDeque::new(),
            state: None,
        }
    }

    /// Checks the next step, and the saves that it learns to be durable. The arguments are as in
    /// [`Step`].
    ///
    /// # Errors
    /// Describes why the specification does not allow the step.
    pub fn check(
        &mut self,
        zab: &Zab<P>,
        received: Option<(ServerId, &Message<P>)>,
        after: &State<P>,
        saves: &[&Storage<P>],
        sent: &[(ServerId, &Message<P>)],
    ) -> Verdict {
        if self.disk.corruption.is_some() {
            if after.repair().is_some() {
                self.pending.extend(saves.iter().copied().cloned());
                return disks::check_repair(self.id, &self.disk, saves, sent);
            }
            // To the specification, the server was down until now.
            let Some(repaired) = self.pending.pop_back().filter(|it| it.corruption.is_none())
            else {
                return ensure(self.id, false, || {
                    "ignores the gaps in its history".to_owned()
                });
            };
            *self = Self::new(self.id, repaired);
        }
        let durable = (self.pending.len() + saves.len()).saturating_sub(after.pending_saves());
        let mut verdict = Ok(());
        for save in self.pending.drain(..durable.min(self.pending.len())) {
            let state = self.state.as_ref();
            verdict = verdict.and(check_write(self.id, state, &self.disk, &save, &save));
            self.newest_snapshot = self.newest_snapshot.max(save.history.snapshot().zxid);
            self.disk = save;
        }
        let step = Step {
            zab,
            id: self.id,
            disk: &self.disk,
            before: self.state.as_ref(),
            received,
            after,
            saves,
            sent,
        };
        // Most steps of a real server concern only its clients.
        if step.is_stutter() {
            return verdict;
        }
        verdict = verdict.and(step.check());
        self.pending.extend(saves.iter().copied().cloned());
        self.state = Some(after.clone());
        verdict
    }

    /// Checks the storage that the server recovers after its last step. The crash may have
    /// completed some pending saves, and it may have interrupted the next one.
    ///
    /// # Errors
    /// Fails if no sequence of writes that the specification allows results in `found`.
    pub fn check_recovery(&self, found: &Storage<P>) -> Verdict {
        if self.disk.corruption.is_some() || found.corruption.is_some() {
            return Ok(()); // The specification has no corrupt disks.
        }
        let id = self.id;
        let mut old = &self.disk;
        let mut newest = self.newest_snapshot;
        for save in &self.pending {
            if step::may_recover(id, old, save, found, newest) {
                return Ok(());
            }
            check_write(id, None, old, save, save)?;
            newest = newest.max(save.history.snapshot().zxid);
            old = save;
        }
        ensure(id, step::may_recover(id, old, old, found, newest), || {
            let [found, durable] = [found, &self.disk].map(step::describe);
            format!("recovers {found}, but {durable} were durable")
        })
    }

    /// Returns whether only steps that this monitor has not seen can explain the recovered storage
    /// `found`, and it has everything that such steps must preserve.
    pub fn has_missed_saves(&self, found: &Storage<P>) -> bool {
        let last = self.pending.back().unwrap_or(&self.disk);
        if found.accepted_epoch < last.accepted_epoch
            || found.current_epoch < last.current_epoch
            || self.check_recovery(found).is_ok()
        {
            return false;
        }
        let end = last.history.last_zxid();
        if found.accepted_epoch > last.accepted_epoch || found.current_epoch > last.current_epoch {
            // The leader of a later epoch may have removed uncommitted transactions.
            let committed = self.state.as_ref().map_or(end, State::committed);
            return found.history.covers(committed.min(end));
        }
        end < found.history.start() || origin::is_prefix(&last.history, &found.history)
    }
}
