//! The lineage of a history, which identifies the history even if epoch numbers are reused.
//!
//! Zab identifies a history by its last zxid. That works only while each epoch number is used once.
//! A number can be reused if a disk is replaced or restored from a backup, or if a server runs
//! standalone for a while. Two servers can then have the same last zxid but different transactions.
//!
//! Each epoch therefore has an [`EpochId`] in addition to its number, and each history has a
//! [`Lineage`] that lists its epochs. [`HistoryId::may_follow`] compares two lineages and decides
//! whether one history may be truncated to match the other without losing an acknowledged write.
//!
//! A lineage remembers only the newest epochs. Its [`EnsembleId`] and its initial membership
//! distinguish histories with different origins, however old those are.
//!
//! Spec: `spec/extensions/lineage.md`.

use super::disks::DiskTable;
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::{Epoch, EpochId, Zxid};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The identity of an ensemble, like etcd's cluster id. It is the number and the id of the epoch
/// that started the ensemble. Every later epoch inherits it.
///
/// Departs from ZooKeeper: D120 in `spec/deviations.toml`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct EnsembleId {
    /// The number of the ensemble's first epoch.
    pub epoch: Epoch,
    /// The id of that epoch.
    pub founder: EpochId,
}

impl EnsembleId {
    /// The value for a history without an id, such as an empty one or one from Apache ZooKeeper.
    pub const NONE: Self = Self {
        epoch: Epoch(0),
        founder: EpochId::NONE,
    };
}

/// Formats the random part of the id as 16 hexadecimal digits.
impl std::fmt::Display for EnsembleId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:016x}", self.founder.incarnation)
    }
}

/// The record of how an epoch started.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct EpochRecord {
    /// The number of the epoch.
    pub epoch: Epoch,
    /// Distinguishes the epoch from other epochs with the same number.
    pub id: EpochId,
    /// The last zxid of the epoch's initial history.
    pub after: Zxid,
}

impl EpochRecord {
    /// Returns whether two records may describe the same epoch.
    fn may_be(&self, other: &Self) -> bool {
        self.epoch == other.epoch && self.may_have_id(other.id)
    }

    /// Returns whether this epoch may have the given id. A missing id matches any id.
    pub fn may_have_id(&self, id: EpochId) -> bool {
        self.id == EpochId::NONE || id == EpochId::NONE || self.id == id
    }
}

/// The ensemble to which a history belongs, and the newest epochs that have transactions in it,
/// oldest first. They are followed by the current epoch, which may have none yet.
///
/// A lineage also contains the initial membership and the [`DiskTable`], which thus accompany the
/// history wherever it goes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Lineage(Arc<Parts>);

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Parts {
    ensemble: EnsembleId,
    is_restored: bool,
    initial_membership: Option<Membership>,
    records: Vec<EpochRecord>,
    disks: DiskTable,
}

/// Evidence that one history must not be truncated to match another.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Divergence {
    /// The reason why truncation is unsafe.
    pub reason: Reason,
    /// The last zxid that both histories have in common.
    pub common: Zxid,
    /// The last zxid of the history that would be truncated.
    pub last: Zxid,
    /// The last zxid of the other history, or the maximum zxid if it is not known.
    pub other: Zxid,
}

/// The reason why two histories have diverged.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Reason {
    /// Both servers know an epoch with this number, but the epoch ids differ.
    DuplicateEpoch(Epoch),
    /// Truncation would remove transactions that are known to be committed, up to this zxid.
    Committed(Zxid),
    /// The same data has started two ensembles, with these two sets of voters. Both may have
    /// acknowledged writes to clients.
    OtherVoters(ServerSet, ServerSet),
    /// The histories belong to these two different ensembles.
    OtherEnsemble(EnsembleId, EnsembleId),
}

impl std::fmt::Display for Divergence {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self {
            reason,
            common,
            last,
            other,
        } = self;
        let show = |zxid: &Zxid| match zxid.0 {
            u64::MAX => "a later zxid".to_owned(),
            raw => format!("0x{raw:x}"),
        };
        let common = show(common);
        let last = show(last);
        let other = show(other);
        write!(
            f,
            "the histories diverge after {common}: one ends at {last}, the other at {other}; "
        )?;
        match reason {
            Reason::DuplicateEpoch(epoch) => {
                write!(f, "epoch {epoch} was started twice by different leaders")
            }
            Reason::Committed(zxid) => write!(
                f,
                "truncation would lose transactions committed up to {}",
                show(zxid)
            ),
            Reason::OtherVoters(one, two) => write!(
                f,
                "one has started with the voters {one:?}, the other with {two:?}"
            ),
            Reason::OtherEnsemble(one, two) => {
                write!(
                    f,
                    "one belongs to ensemble {one}, the other to ensemble {two}"
                )
            }
        }
    }
}

impl Lineage {
    /// Creates a lineage without an ensemble id from its records, oldest first.
    pub fn of(records: Vec<EpochRecord>) -> Self {
        Self::default().with_records(records)
    }

    /// Creates the lineage of a new ensemble whose first epoch is `record`. Servers that pass the
    /// same record belong to the same ensemble.
    pub fn new_ensemble(record: EpochRecord) -> Self {
        Self::default().begin(record)
    }

    /// Returns the ensemble id, even if it is not binding yet; see [`HistoryId::ensemble`].
    pub fn ensemble(&self) -> EnsembleId {
        self.0.ensemble
    }

    /// Returns whether an operator has created the ensemble's first epoch from the data of another
    /// ensemble.
    pub fn is_restored(&self) -> bool {
        self.0.is_restored
    }

    /// Returns the membership before the first reconfiguration, which the first leader has taken
    /// from its configuration file. An empty, imported or restored history has none yet.
    pub fn initial_membership(&self) -> Option<&Membership> {
        self.0.initial_membership.as_ref()
    }

    /// Returns the disks of the servers.
    pub fn disks(&self) -> &DiskTable {
        &self.0.disks
    }

    /// Returns the records, oldest first.
    pub fn records(&self) -> &[EpochRecord] {
        &self.0.records
    }

    /// Returns the same records with another ensemble id.
    pub fn with_ensemble(&self, ensemble: EnsembleId) -> Self {
        self.with(|it| it.ensemble = ensemble)
    }

    /// Returns the same lineage, marked as [restored](Self::is_restored).
    pub fn restored(&self) -> Self {
        self.with(|it| it.is_restored = true)
    }

    /// Returns the same lineage with another initial membership.
    pub fn with_initial_membership(&self, membership: Membership) -> Self {
        self.with(|it| it.initial_membership = Some(membership))
    }

    /// Returns a lineage of the same ensemble with other records.
    pub fn with_records(&self, records: Vec<EpochRecord>) -> Self {
        self.with(|it| it.records = records)
    }

    /// Returns the same lineage with another disk table.
    pub fn with_disks(&self, disks: DiskTable) -> Self {
        self.with(|it| it.disks = disks)
    }

    fn with(&self, change: impl FnOnce(&mut Parts)) -> Self {
        let mut parts = Parts::clone(&self.0);
        change(&mut parts);
        Self(Arc::new(parts))
    }

    /// Returns the newest record.
    pub fn last(&self) -> Option<&EpochRecord> {
        self.records().last()
    }

    /// Returns this lineage with `record` appended as the current epoch. Earlier epochs that have
    /// no transactions up to `record.after` are dropped. If the lineage has no ensemble id, this
    /// epoch provides one.
    pub fn begin(&self, record: EpochRecord) -> Self {
        let mut records = self.up_to(record.after).records().to_vec();
        records.push(record.clone());
        // An id is inherited even if it is not binding here. Another server may hold a transaction
        // of the first epoch that this server has not received.
        let mut ensemble = self.ensemble();
        if ensemble == EnsembleId::NONE && record.id != EpochId::NONE {
            (ensemble.epoch, ensemble.founder) = (record.epoch, record.id);
        }
        self.with(|it| (it.ensemble, it.records) = (ensemble, records))
    }

    /// Returns the newest record, and at most `earlier` records before it.
    pub fn newest(&self, earlier: usize) -> Self {
        let records = self.records();
        let excess = records.len().saturating_sub(1).saturating_sub(earlier);
        self.with_records(records[excess..].to_vec())
    }

    /// Returns the records of the epochs that have transactions in a history that ends at `last`.
    pub fn up_to(&self, last: Zxid) -> Self {
        if self.spans(last).count() == self.records().len() {
            return self.clone();
        }
        let spans = self.spans(last).map(|(record, _)| record.clone());
        self.with_records(spans.collect())
    }

    /// Returns the records of the epochs whose initial history ends at or before `end`. The store
    /// keeps only these when it truncates the log to `end`, because it no longer has the whole
    /// initial history of any other epoch.
    pub fn begun_by(&self, end: Zxid) -> Self {
        let records = self.records().iter().filter(|record| record.after <= end);
        self.with_records(records.cloned().collect())
    }

    /// Returns the record of the epoch that wrote the transaction `zxid`, unless it is forgotten.
    #[inline]
    pub fn epoch_of(&self, zxid: Zxid) -> Option<&EpochRecord> {
        self.records()
            .iter()
            .rev()
            .find(|record| record.after < zxid)
    }

    /// Returns each epoch that has transactions in a history that ends at `last`, together with the
    /// zxid of its last transaction in that history.
    fn spans(&self, last: Zxid) -> impl Iterator<Item = (&EpochRecord, Zxid)> {
        let ends = self.records().iter().skip(1).map(|next| next.after);
        let ends = ends.chain([last]).map(move |end| end.min(last));
        let spans = self.records().iter().zip(ends);
        spans.filter(|(record, end)| record.after < *end)
    }
}

/// The identity of a history, which consists of its lineage and its last zxid.
#[derive(Clone, Copy, Debug)]
pub struct HistoryId<'a> {
    /// The epochs of the history.
    pub lineage: &'a Lineage,
    /// The last zxid of the history.
    pub last: Zxid,
}

impl<'a> HistoryId<'a> {
    /// Returns the id of the ensemble to which the history belongs, if that id is binding.
    ///
    /// An id is binding once the history has a transaction that was written under it. A leader
    /// proposes only after a quorum has adopted its epoch, so every later epoch has the same id.
    /// Until then, the first epoch may fail, and another leader may choose another id. The id of an
    /// imported history, which has no records, is not binding either.
    pub fn ensemble(self) -> Option<EnsembleId> {
        let id = self.lineage.ensemble();
        let is_used = self.lineage.last().is_some() && self.last.epoch() >= id.epoch;
        (id != EnsembleId::NONE && is_used).then_some(id)
    }

    /// Returns whether the last transaction is the one with which an operator has restored the data.
    pub(crate) fn is_just_restored(self) -> bool {
        self.lineage.is_restored() && self.last.epoch() == self.lineage.ensemble().epoch
    }

    /// Returns the initial membership if a transaction was written under it. Until then, the first
    /// epoch may fail, and a leader with another file may store another one.
    fn initial_membership(self) -> Option<&'a Membership> {
        let is_used = self.lineage.epoch_of(self.last).is_some() && !self.is_just_restored();
        self.lineage.initial_membership().filter(|_| is_used)
    }

    fn spans(self) -> impl Iterator<Item = (&'a EpochRecord, Zxid)> {
        self.lineage.spans(self.last)
    }

    /// Returns whether `record` can describe an epoch of this history that the lineage omits.
    fn may_have_forgotten(self, record: &EpochRecord) -> bool {
        let oldest = self.spans().next();
        oldest.is_some_and(|(oldest, _)| record.epoch <= oldest.after.epoch())
    }

    /// Returns the last zxid that both histories can have in common, or `None` if a lineage is
    /// missing. Epochs that a lineage has forgotten are compared only by their zxids.
    fn common_prefix(self, other: Self) -> Option<Zxid> {
        let shorter = self.last.min(other.last);
        if shorter > Zxid::ZERO {
            self.spans().next().and(other.spans().next())?;
        }
        let is_shared = |record: &&EpochRecord| other.spans().any(|(it, _)| it.may_be(record));
        let shared = self.spans().map(|(record, _)| record).filter(is_shared);
        let newest_shared = shared.last().map(|record| record.epoch);
        // The histories differ from the first later epoch that only one of them has.
        let forks = [(self, other), (other, self)].map(|(one, two)| {
            let mut records = one.spans().map(|(record, _)| record);
            records.find(|it| Some(it.epoch) > newest_shared && !two.may_have_forgotten(it))
        });
        Some(
            forks
                .iter()
                .flatten()
                .map(|record| record.after)
                .fold(shorter, Zxid::min),
        )
    }

    /// Returns an epoch number that occurs in both histories with different ids.
    fn duplicate_epoch(self, other: Self) -> Option<Epoch> {
        let is_duplicate = |record: &EpochRecord| {
            let mut theirs = other.lineage.spans(other.last);
            theirs.any(|(theirs, _)| theirs.epoch == record.epoch && !theirs.may_be(record))
        };
        let ours = self.lineage.spans(self.last);
        ours.map(|(record, _)| record)
            .find(|record| is_duplicate(record))
            .map(|record| record.epoch)
    }

    /// Returns the zxid up to which this history is certainly committed. A leader proposes only
    /// after its initial history is committed, so everything before the last epoch with
    /// transactions is committed.
    fn committed(self) -> Zxid {
        let last = self.spans().last();
        last.map_or(Zxid::ZERO, |(record, _)| record.after)
    }

    /// Returns false if the lineages show that the two histories differ at or before `zxid`.
    pub(crate) fn may_share(self, other: Self, zxid: Zxid) -> bool {
        let ensembles = self.ensemble().zip(other.ensemble());
        ensembles.is_none_or(|(ours, theirs)| ours == theirs)
            && self.common_prefix(other).is_none_or(|end| zxid <= end)
    }

    /// Checks that a server with this history may replace it by `other`. The server knows that its
    /// transactions up to `committed` are committed.
    ///
    /// # Errors
    /// Returns the [`Divergence`] if the histories belong to different ensembles, or if the
    /// transactions that would be truncated may have been acknowledged to a client.
    pub fn may_follow(self, other: Self, committed: Zxid) -> Result<(), Divergence> {
        if let (Some(ours), Some(theirs)) = (self.ensemble(), other.ensemble())
            && ours != theirs
        {
            return Err(Divergence {
                reason: Reason::OtherEnsemble(ours, theirs),
                common: Zxid::ZERO,
                last: self.last,
                other: other.last,
            });
        }
        let common = self.common_prefix(other);
        if let (Some(ours), Some(theirs)) = (
            self.initial_membership(),
            other.lineage.initial_membership(),
        ) && !ours.has_quorums_of(theirs)
        {
            return Err(Divergence {
                reason: Reason::OtherVoters(ours.voters.clone(), theirs.voters.clone()),
                common: common.unwrap_or_default(),
                last: self.last,
                other: other.last,
            });
        }
        let Some(common) = common else {
            return Ok(()); // There is no evidence of a divergence, so rely on zxids as Zab does.
        };
        let diverge = |reason| {
            Err(Divergence {
                reason,
                common,
                last: self.last,
                other: other.last,
            })
        };
        if self.last <= common {
            return Ok(());
        }
        if let Some(epoch) = self.duplicate_epoch(other) {
            return diverge(Reason::DuplicateEpoch(epoch));
        }
        let committed = committed.max(self.committed());
        if common < committed {
            return diverge(Reason::Committed(committed));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keepright_types::ServerId;

    fn record(epoch: u32, incarnation: u64, after: Zxid) -> EpochRecord {
        EpochRecord {
            epoch: Epoch(epoch),
            id: EpochId {
                leader: ServerId(1),
                incarnation,
            },
            after,
        }
    }

    fn at(epoch: u32, counter: u32) -> Zxid {
        Zxid::new(Epoch(epoch), counter)
    }

    /// Checks whether the history `one` may be truncated to follow `two`.
    fn check(one: (&[EpochRecord], Zxid), two: (&[EpochRecord], Zxid)) -> Result<(), Reason> {
        let mine = Lineage::of(one.0.to_vec());
        let theirs = Lineage::of(two.0.to_vec());
        let id = |lineage, last| HistoryId { lineage, last };
        let verdict = id(&mine, one.1).may_follow(id(&theirs, two.1), Zxid::ZERO);
        verdict.map_err(|divergence| divergence.reason)
    }

    #[test]
    fn prefix_may_follow() {
        let first = record(1, 7, Zxid::ZERO);
        let later = [first.clone(), record(2, 8, at(1, 3))];
        assert_eq!(check((&[first], at(1, 3)), (&later, at(2, 5))), Ok(()));
        assert_eq!(check((&[], Zxid::ZERO), (&later, at(2, 5))), Ok(()));
    }

    #[test]
    fn epoch_without_id_matches_any_epoch_with_its_number() {
        let named = record(1, 7, Zxid::ZERO);
        let unnamed = EpochRecord {
            id: EpochId::NONE,
            ..named.clone()
        };
        let later = |first| [first, record(2, 8, at(1, 2))];
        for (one, other) in [(named.clone(), unnamed.clone()), (unnamed, named)] {
            assert_eq!(check((&[one], at(1, 3)), (&later(other), at(2, 1))), Ok(()));
        }
    }

    /// Returns the common prefix of two histories. Each is given as the zxid from which its lineage
    /// is known, and its last zxid.
    fn common(one: (Zxid, Zxid), other: (Zxid, Zxid)) -> Option<Zxid> {
        let lineage = |(after, last): (Zxid, Zxid), incarnation| {
            if after == last {
                Lineage::default()
            } else {
                Lineage::of(vec![record(last.epoch().0, incarnation, after)])
            }
        };
        let mine = lineage(one, 7);
        let theirs = lineage(other, 8);
        let id = |lineage, last| HistoryId { lineage, last };
        id(&mine, one.1).common_prefix(id(&theirs, other.1))
    }

    #[test]
    fn forgotten_epochs_are_compared_by_zxids() {
        let zero = Zxid::ZERO;
        let empty = (Zxid::ZERO, Zxid::ZERO);
        let unknown = (at(5, 1), at(5, 1));
        assert_eq!(common(empty, unknown), Some(zero));
        assert_eq!(common(unknown, empty), Some(zero));
        assert_eq!(common(unknown, unknown), None);
        assert_eq!(common((zero, at(1, 1)), (zero, at(1, 2))), Some(zero));
        let early = (zero, at(1, 1));
        let late = (at(5, 1), at(6, 1));
        assert_eq!(common(early, late), Some(at(1, 1)));
        assert_eq!(common(late, early), Some(at(1, 1)));
        // One history continues the forgotten epoch, and another skips it.
        assert_eq!(common((at(4, 1), at(5, 2)), late), Some(at(5, 1)));
        assert_eq!(common((at(4, 1), at(7, 2)), late), Some(at(4, 1)));
        assert_eq!(common((at(5, 1), at(7, 2)), late), Some(at(5, 1)));
    }

    #[test]
    fn uncommitted_tail_may_be_truncated() {
        let first = record(1, 7, Zxid::ZERO);
        let later = [first.clone(), record(2, 8, at(1, 3))];
        assert_eq!(check((&[first], at(1, 4)), (&later, at(2, 5))), Ok(()));
    }

    #[test]
    fn initial_history_of_an_epoch_is_not_truncated() {
        let first = record(1, 7, Zxid::ZERO);
        let ours = [first.clone(), record(2, 8, at(1, 4))];
        let theirs = [first, record(3, 9, at(1, 3))];
        assert_eq!(
            check((&ours, at(2, 1)), (&theirs, at(3, 5))),
            Err(Reason::Committed(at(1, 4)))
        );
    }

    #[test]
    fn reused_epoch_number_is_detected() {
        let first = record(1, 7, Zxid::ZERO);
        let ours = record(2, 8, at(1, 3));
        let theirs = record(2, 9, at(1, 3));
        assert_eq!(
            check(
                (&[first.clone(), ours], at(2, 1)),
                (&[first, theirs], at(2, 1))
            ),
            Err(Reason::DuplicateEpoch(Epoch(2)))
        );
    }

    #[test]
    fn same_data_with_other_initial_voters_has_diverged() {
        let imported = at(1, 3);
        let [alone, together] = [(3, &[1][..]), (2, &[1, 2, 3])].map(|(epoch, voters)| {
            let lineage = Lineage::of(vec![record(epoch, 7, imported)]);
            lineage.with_initial_membership(Membership::majority(crate::testing::set(voters)))
        });
        let has_other_voters = |verdict| matches!(verdict, Err(Reason::OtherVoters(..)));
        for end in [imported, at(3, 9)] {
            assert!(has_other_voters(follows(
                (&together, at(2, 5)),
                (&alone, end)
            )));
        }
        assert!(has_other_voters(follows(
            (&alone, at(3, 9)),
            (&together, at(2, 5))
        )));
        assert_eq!(follows((&alone, imported), (&together, at(2, 5))), Ok(()));
    }

    #[test]
    fn begun_by_drops_epochs_beyond_the_history() {
        let first = record(1, 7, Zxid::ZERO);
        let lineage = Lineage::of(vec![first.clone(), record(2, 8, at(1, 3))]);
        assert_eq!(lineage.begun_by(at(1, 3)), lineage);
        assert_eq!(lineage.begun_by(at(1, 2)).records(), [first]);
    }

    #[test]
    fn empty_epoch_is_dropped_when_the_next_starts() {
        let lineage = Lineage::default()
            .begin(record(1, 7, Zxid::ZERO))
            .begin(record(2, 8, at(1, 3)))
            .begin(record(3, 9, at(1, 3)));
        let epochs: Vec<_> = lineage
            .records()
            .iter()
            .map(|record| record.epoch.0)
            .collect();
        assert_eq!(epochs, [1, 3]);
    }

    fn follows(one: (&Lineage, Zxid), two: (&Lineage, Zxid)) -> Result<(), Reason> {
        let id = |(lineage, last)| HistoryId { lineage, last };
        let verdict = id(one).may_follow(id(two), Zxid::ZERO);
        verdict.map_err(|divergence| divergence.reason)
    }

    /// Covers every limit up to 4, and every choice of the epochs that have transactions.
    #[test]
    fn member_may_follow_however_many_epochs_it_has_missed() {
        for (limit, written) in (1..=4).flat_map(|limit| (0..256).map(move |set| (limit, set))) {
            let mut lineage = Lineage::default();
            let mut last = Zxid::ZERO;
            let mut members = Vec::new();
            for epoch in 1..=8 {
                lineage = lineage.begin(record(epoch, 7, last)).newest(limit);
                assert!(lineage.records().len() <= limit + 1);
                for (earlier, end) in &members {
                    for now in [lineage.clone(), lineage.up_to(last)] {
                        assert_eq!(follows((earlier, *end), (&now, last)), Ok(()));
                    }
                }
                if written >> (epoch - 1) & 1 == 1 {
                    last = at(epoch, 1);
                }
                // The second member also has a transaction that is never committed.
                members.extend([last, at(epoch, 2)].map(|end| (lineage.clone(), end)));
            }
        }
    }

    #[test]
    fn end_of_a_forgotten_epoch_is_unknown() {
        let records = vec![record(5, 7, at(4, 1))];
        let mut storage = crate::testing::TestServer::new().state.storage.clone();
        storage.lineage = Lineage::of(records);
        let runs = Vec::new();
        let end = at(5, 1);
        storage.set_corruption(crate::Corruption { runs, end });
        assert_eq!(storage.floor(at(1, 9)), None);
        assert_eq!(storage.floor(at(4, 9)), Some(at(4, 1)));
    }

    #[test]
    fn other_ensemble_is_rejected_even_if_one_history_is_a_prefix() {
        let old = Lineage::new_ensemble(record(1, 7, Zxid::ZERO));
        let restored = Lineage::new_ensemble(record(9, 8, at(1, 5)));
        let later = restored.begin(record(10, 9, at(9, 1))).newest(0);
        let reason = Reason::OtherEnsemble(old.ensemble(), restored.ensemble());
        assert_eq!(follows((&old, at(1, 2)), (&later, at(10, 1))), Err(reason));
        assert!(follows((&later, at(10, 1)), (&old, at(1, 2))).is_err());
    }

    #[test]
    fn ensemble_id_is_binding_only_with_a_transaction() {
        // Two leaders continue a history from ZooKeeper, and the first one fails.
        let [failed, next] = [5, 6].map(|epoch| record(epoch, epoch.into(), at(4, 1)));
        let [failed, next] = [failed, next].map(Lineage::new_ensemble);
        assert_eq!(follows((&failed, at(4, 1)), (&next, at(6, 1))), Ok(()));
        assert!(follows((&failed, at(5, 1)), (&next, at(6, 1))).is_err());
    }
}
