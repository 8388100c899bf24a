//! Checks the promise `durability`: no election could lose a committed transaction.
//!
//! A client notices such a loss only after several more faults. This check fails as soon as the
//! disks allow it.

use super::World;
use crate::machine::Machine;
use crate::promises::Promise;
use crate::witness::Witness;
use keepright_types::quorum::ServerSet;

impl World<'_> {
    /// Checks the disks that a crash could leave during a flush that adopts an epoch. Few crashes
    /// occur in that millisecond.
    pub(super) fn check_partial_flush(&mut self, index: usize) {
        let Machine { process, disk, .. } = &self.machines[index];
        let saves = process.iter().flat_map(|it| &it.pending);
        let saves = saves.filter(|it| it.current_epoch != disk.current_epoch);
        for save in Vec::from_iter(saves.cloned()) {
            let durable = std::mem::replace(&mut self.machines[index].disk, save);
            self.check_durability();
            self.machines[index].disk = durable;
        }
    }

    /// Checks that a disk without the last commit is the most recent one of no quorum.
    pub(super) fn check_durability(&mut self) {
        if self.oracle.has_ended {
            return;
        }
        let last = self.oracle.last();
        let lacks_commit = |it: &&Machine| {
            it.disk.end() < last || it.disk.corruption.is_none() && !it.disk.history.covers(last)
        };
        // A replaced disk counts again once its server has reported that it serves.
        let counted = self
            .machines
            .iter()
            .filter(|it| it.is_installed && (it.has_data || !self.operator.lost.contains(it.id)));
        let Some(best) = counted
            .clone()
            .filter(lacks_commit)
            .max_by_key(|it| it.disk.summary())
        else {
            return;
        };
        let outvoted = counted.filter(|it| it.disk.summary() <= best.disk.summary());
        let quorum: ServerSet = outvoted.map(|it| it.id).collect();
        if self.members().membership().is_quorum(&quorum)
            && self
                .deciding_memberships()
                .iter()
                .all(|it| it.is_quorum(&quorum))
        {
            self.fail(Promise::Durability.violation(format!(
                "the quorum {quorum:?} could lose the committed transaction {last}: its most recent \
                 disk is that of server {}, with epoch {} and a log up to {}",
                best.id, best.disk.current_epoch, best.disk.end()
            )));
        }
        if !self.outcome.witnesses.contains_key(&Witness::DiskBehind) {
            self.count(Witness::DiskBehind);
        }
    }
}
