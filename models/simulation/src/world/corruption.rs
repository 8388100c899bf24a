//! Corrupts the disks of several servers at once, but never destroys a last copy that is needed.

use super::World;
use crate::machine::Machine;
use keepright_properties::corruption;
use keepright_types::Zxid;
use keepright_types::quorum::ServerSet;
use keepright_types::rng::Rng;
use std::time::Duration;

impl World<'_> {
    /// Restarts the server `first`, and perhaps others, with unreadable records or snapshots.
    pub(super) fn corrupt_disks(
        &mut self,
        first: usize,
        downtime: Duration,
        rng: &mut Rng,
    ) -> Option<String> {
        let rarity = rng.pick(&[1, 1, 2, 8]);
        let chosen = self
            .indices()
            .filter(|it| *it == first || rng.one_in(rarity));
        let chosen = Vec::from_iter(chosen.filter(|it| self.machines[*it].has_data));
        if self.setup.runs_servers {
            return self.corrupt_files(chosen, downtime, rng);
        }
        for &index in &chosen {
            self.crash(index, downtime / rng.pick(&[1, 4, 20, 20]));
        }
        let texts = Vec::from_iter(chosen.iter().map(|index| self.corrupt_disk(*index, rng)));
        (!texts.is_empty()).then(|| texts.join("; "))
    }

    fn corrupt_disk(&mut self, index: usize, rng: &mut Rng) -> String {
        let Machine { id, disk, file, .. } = &self.machines[index];
        // A server that has lost the membership finds only the peers in its configuration file.
        let is_source = |it: &&Machine| {
            it.id != *id && it.has_data && file.members.servers().contains_key(&it.id)
        };
        let sources = || self.machines.iter().filter(is_source).map(|it| &it.disk);
        let snapshot = disk.history.snapshot().zxid;
        let loses_snapshot =
            rng.one_in(3) && sources().any(|it| it.history.snapshot().zxid >= snapshot);
        let rarity = rng.pick(&[1, 2, 10]);
        let mut lost = Vec::new();
        for run in disk.intact_runs() {
            lost.extend(run.entries.iter().map(|entry| entry.zxid));
        }
        lost.retain(|zxid| {
            rng.one_in(rarity)
                && (sources().any(|it| corruption::has_copy(it, *zxid))
                    || self.is_unknown_to_a_quorum(*zxid))
        });
        let corrupt = corruption::apply(disk, loses_snapshot, &lost);
        let text = format!(
            "server {id} restarts with a corrupt history (gaps: {})",
            corrupt.gaps().len()
        );
        self.machines[index].disk = corrupt;
        text
    }

    /// Returns whether a quorum of stopped servers has never logged a transaction. Running servers
    /// do not count, because they may still receive it.
    fn is_unknown_to_a_quorum(&self, zxid: Zxid) -> bool {
        let stopped = self
            .machines
            .iter()
            .filter(|it| it.has_data && it.process.is_none());
        let behind: ServerSet = stopped
            .filter(|it| it.disk.end() < zxid)
            .map(|it| it.id)
            .collect();
        zxid > self.oracle.last()
            && self
                .view()
                .deciding_memberships()
                .iter()
                .all(|it| it.is_quorum(&behind))
    }
}
