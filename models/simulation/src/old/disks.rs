//! Checks at the end of a run that each data directory passes `keepright fsck`, recovers, and is
//! readable by ZooKeeper.
//!
//! Spec: `spec/verification/simulation.md`.

use super::World;
use super::machine::Machine;
use crate::promises::oracle::Oracle;
use keepright_storage::inspect::{FileState, fsck};
use keepright_storage::testing::{oldest, open};
use keepright_types::Zxid;

impl World {
    /// Stops each member and checks its data directory.
    pub(super) fn examine_disks(&mut self) {
        let members = self.members();
        let last = self.oracle.last();
        for sid in members.servers().keys().map(|id| id.0 as u8) {
            self.scrub(sid);
            self.stop(sid);
            let machine = &self.machines[&sid];
            let examined = machine.examine(last);
            if let Err(problem) = examined.and_then(|()| machine.check_oldest(&self.oracle)) {
                self.fail(format!("invalid data directory on server {sid}: {problem}"));
            }
        }
    }
}

impl Machine {
    /// Checks that the directory of this stopped machine is valid and reaches `last`.
    fn examine(&self, last: Zxid) -> Result<(), String> {
        let config = self.configure();
        let layout = keepright_storage::Layout::from(&config);
        let report = fsck(&layout).map_err(|error| error.to_string())?;
        for finding in &report.findings {
            let is_valid = match (&finding.state, &finding.zookeeper) {
                (FileState::Valid(_), Some(theirs)) => is_read(theirs),
                // Recovery ignores the remains of an interrupted write.
                (FileState::Valid(_) | FileState::Repairable(_), None) => true,
                (FileState::Repairable(_) | FileState::Corrupt { .. }, _) => false,
            };
            // The scrubber leaves a torn end if other files have its transactions.
            let is_torn = self.was_corrupt && !matches!(finding.state, FileState::Corrupt { .. });
            if !is_valid && !is_torn {
                return Err(format!("{finding:?}"));
            }
        }
        report.start.map_err(|error| error.to_string())?;
        let dir = open(
            layout,
            config.service.digests,
            &self.disk,
            keepright_storage::OnCorruption::Fail,
        );
        let dir = dir.map_err(|error| error.to_string())?;
        let storage = dir.storage();
        // ZooKeeper starts only if these epochs are in order.
        let epochs = [last.epoch(), storage.current_epoch, storage.accepted_epoch];
        let own = storage.history.last_zxid();
        // While the servers stop, the leader may still propose a transaction for the TTL znodes.
        let is_complete = own >= last && own.epoch() == last.epoch();
        if is_complete && epochs.is_sorted() {
            return Ok(());
        }
        Err(format!(
            "the history ends at {own}, the ensemble's at {last}; epochs {epochs:?}"
        ))
    }
}

impl Machine {
    /// Checks that recovery could use the oldest snapshot if all newer ones were corrupt.
    fn check_oldest(&self, oracle: &Oracle) -> Result<(), String> {
        let layout = keepright_storage::Layout::from(&self.configure());
        match oldest(&layout).map_err(|error| error.to_string())? {
            _ if self.was_corrupt => Ok(()),
            (Some(snapshot), Some(log)) if log > snapshot && oracle.is_between(snapshot, log) => {
                Err(format!(
                    "transactions are missing between the oldest snapshot, {snapshot}, and the first log, {log}"
                ))
            }
            _ => Ok(()),
        }
    }
}

/// Returns whether fsck's verdict means that ZooKeeper reads the file without a warning.
fn is_read(theirs: &str) -> bool {
    theirs.starts_with("reads ") && !theirs.contains(',')
}
