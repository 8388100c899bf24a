//! What a run leaves on the disks: what a start, `keepright fsck` and ZooKeeper make of it.
//!
//! Spec: `spec/11-simulation.md`, "Judges".

use super::World;
use super::chronicle::Chronicle;
use super::machine::Machine;
use storage::inspect::{FileState, fsck};
use storage::simulated::{oldest, open};
use types::Zxid;

impl World {
    /// Stops the members, and looks at what each leaves.
    pub(super) fn examine_disks(&mut self) {
        let (members, last) = (self.members(), self.chronicle.last());
        for sid in members.servers().keys().map(|id| id.0) {
            self.stop(sid);
            let machine = &self.machines[&sid];
            let examined = machine.examine(last);
            if let Err(problem) = examined.and_then(|()| machine.check_oldest(&self.chronicle)) {
                self.fail(format!("what server {sid} leaves on its disk: {problem}"));
            }
        }
    }
}

impl Machine {
    /// Whether the directory of this machine, which does not run, is whole, and goes up to `last`.
    fn examine(&self, last: Zxid) -> Result<(), String> {
        let config = self.configure();
        let layout = storage::Layout::from(&config);
        let report = fsck(&layout).map_err(|error| error.to_string())?;
        for finding in &report.findings {
            let is_sound = match (&finding.state, &finding.zookeeper) {
                (FileState::Valid(_), Some(theirs)) => is_read(theirs),
                // Nobody reads what is left of an interrupted write.
                (FileState::Valid(_) | FileState::Repairable(_), None) => true,
                (FileState::Repairable(_) | FileState::Corrupt { .. }, _) => false,
            };
            if !is_sound {
                return Err(format!("{finding:?}"));
            }
        }
        report.start.map_err(|error| error.to_string())?;
        let dir = open(layout, config.service.digests, &self.disk);
        let dir = dir.map_err(|error| error.to_string())?;
        let storage = dir.storage();
        // ZooKeeper does not start otherwise.
        let epochs = [last.epoch(), storage.current_epoch, storage.accepted_epoch];
        match storage.history.last_zxid() == last && epochs.is_sorted() {
            true => Ok(()),
            false => Err(format!(
                "the history ends with {}, the ensemble's with {last}; epochs {epochs:?}",
                storage.history.last_zxid()
            )),
        }
    }
}

impl Machine {
    /// Whether a start would be possible from the oldest snapshot, if the others were damaged.
    fn check_oldest(&self, chronicle: &Chronicle) -> Result<(), String> {
        let layout = storage::Layout::from(&self.configure());
        match oldest(&layout).map_err(|error| error.to_string())? {
            (Some(snapshot), Some(log))
                if log > snapshot && chronicle.is_between(snapshot, log) =>
            {
                Err(format!(
                    "nothing has the transactions between the oldest snapshot, {snapshot}, and the first log, {log}"
                ))
            }
            _ => Ok(()),
        }
    }
}

/// Whether ZooKeeper reads a file without a remark.
fn is_read(theirs: &str) -> bool {
    theirs.starts_with("reads ") && !theirs.contains(',')
}
