//! Checks the promise `durability`: no election could lose a committed transaction.
//!
//! A client notices such a loss only after several more faults. This check fails as soon as the
//! disks allow it.

use super::{Checks, View};
use crate::machine::Machine;
use crate::promises::Promise;
use crate::witness::Witness;
use keepright_types::quorum::ServerSet;

impl Checks {
    /// Checks that a disk without the last commit is the most recent one of no quorum.
    pub fn check_durability(&mut self, view: &View) {
        if view.oracle.has_ended {
            return;
        }
        let last = view.oracle.last();
        let lacks_commit = |it: &&Machine| {
            it.disk.end() < last || it.disk.corruption.is_none() && !it.disk.history.covers(last)
        };
        // A replaced disk counts again once its server has reported that it serves.
        let counted = view
            .machines
            .iter()
            .filter(|it| it.is_installed && (it.has_data || !view.replaced.contains(it.id)));
        let Some(best) = counted
            .clone()
            .filter(lacks_commit)
            .max_by_key(|it| it.disk.summary())
        else {
            return;
        };
        let outvoted = counted.filter(|it| it.disk.summary() <= best.disk.summary());
        let quorum: ServerSet = outvoted.map(|it| it.id).collect();
        if view.members().membership().is_quorum(&quorum)
            && view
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
        if !std::mem::replace(&mut self.has_disk_behind, true) {
            self.count(Witness::DiskBehind);
        }
    }
}
