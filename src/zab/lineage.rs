//! Which history it is: the epochs that it consists of, by name, and where each goes on from.
//!
//! Spec: `spec/10-lineage.md`. A zxid names a transaction only as long as each epoch number is given out once. Disks
//! that forget and servers that ran alone break that, so an epoch has a name beside its number. This is the one place in
//! which two histories are compared by it. What it must never do: call two histories one where a transaction that was
//! acknowledged in one of them would be lost.

use serde::{Deserialize, Serialize};
use std::sync::Arc;
use types::quorum::ServerSet;
use types::{Epoch, EpochId, Zxid};

/// So many epochs are remembered: the first one, with which the history began, and the newest ones.
const REMEMBERED: usize = 64;

/// How an epoch was begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct EpochRecord {
    pub epoch: Epoch,
    pub id: EpochId,
    /// The last transaction of the history that it goes on from.
    pub after: Zxid,
    /// Who had a vote then, by the configuration. Nobody, if the history says who votes: then two that go on from one
    /// history go by the same members.
    pub voters: ServerSet,
}

impl EpochRecord {
    /// Whether two terms may be one. An epoch without a name may be any of its number.
    fn may_be(&self, other: &Self) -> bool {
        let named = self.id != EpochId::NONE && other.id != EpochId::NONE;
        self.epoch == other.epoch && (!named || self.id == other.id)
    }
}

/// The epochs of a history that have transactions in it, oldest first; and the current one, which may have none yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Lineage(Arc<Vec<EpochRecord>>);

/// Why one history cannot be cut to go on with another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Divergence {
    pub reason: Reason,
    /// The last transaction that both have.
    pub common: Zxid,
    /// The last transaction of the history that would be cut.
    pub last: Zxid,
    /// The last transaction of the other one.
    pub other: Zxid,
}

/// What is wrong about two histories.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Reason {
    /// Both have transactions of an epoch of this number, begun by different leaders.
    DuplicateEpoch(Epoch),
    /// What would be cut is committed up to here.
    Committed(Zxid),
    /// They went apart under voters of which two quorums may have nobody in common.
    DisjointQuorums(ServerSet, ServerSet),
}

impl std::fmt::Display for Divergence {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self {
            reason,
            common,
            last,
            other,
        } = self;
        let ends = |zxid: &Zxid| match zxid.0 {
            u64::MAX => "a later one".to_owned(),
            raw => format!("{zxid} (0x{raw:x})"),
        };
        let (common, last, other) = (ends(common), ends(last), ends(other));
        write!(
            f,
            "the histories diverge after {common}: one ends at {last}, the other at {other}; "
        )?;
        match reason {
            Reason::DuplicateEpoch(epoch) => {
                write!(
                    f,
                    "epoch {epoch} was begun twice, by servers that did not know of each other"
                )
            }
            Reason::Committed(zxid) => write!(f, "what would be lost is committed up to {zxid}"),
            Reason::DisjointQuorums(one, two) => write!(
                f,
                "one was decided by the voters {one:?}, the other by {two:?}"
            ),
        }
    }
}

impl Lineage {
    /// A lineage of these terms, oldest first.
    pub fn of(terms: Vec<EpochRecord>) -> Self {
        Self(Arc::new(terms))
    }

    /// The terms, oldest first.
    pub fn records(&self) -> &[EpochRecord] {
        &self.0
    }

    /// The newest term.
    pub fn last(&self) -> Option<&EpochRecord> {
        self.0.last()
    }

    /// The lineage after a history that ends at `term.after` has gone on to this term.
    pub fn begin(&self, term: EpochRecord) -> Self {
        let mut terms = self.up_to(term.after).0.to_vec();
        terms.push(term);
        let forgotten = terms.len().saturating_sub(REMEMBERED);
        terms.drain(1..=forgotten);
        Self::of(terms)
    }

    /// The terms that follow each other: between the first one and these some may be forgotten.
    fn recent(&self) -> &[EpochRecord] {
        match self.records() {
            [first, rest @ ..]
                if self.0.len() == REMEMBERED && rest[0].after.epoch() != first.epoch =>
            {
                rest
            }
            all => all,
        }
    }

    /// That part of it which a history that ends at `last` has transactions of.
    pub fn up_to(&self, last: Zxid) -> Self {
        let spans = self.spans(last).map(|(term, _)| *term);
        Self::of(spans.collect())
    }

    /// Those of its epochs that go on from `end` or what is before it: no other can have begun if the history ends there.
    pub fn begun_by(&self, end: Zxid) -> Self {
        let terms = self.0.iter().filter(|term| term.after <= end);
        Self::of(terms.copied().collect())
    }

    /// Each term of which a history that ends at `last` has transactions, and the last one of these.
    fn spans(&self, last: Zxid) -> impl Iterator<Item = (&EpochRecord, Zxid)> {
        spans(self.records(), last)
    }

    /// The term that the first transaction after `zxid` is of.
    fn term_after(&self, zxid: Zxid, last: Zxid) -> Option<&EpochRecord> {
        spans(self.recent(), last)
            .find(|(_, end)| *end > zxid)
            .map(|(term, _)| term)
    }
}

/// Each of some terms of which a history that ends at `last` has transactions, and the last one of these.
fn spans(terms: &[EpochRecord], last: Zxid) -> impl Iterator<Item = (&EpochRecord, Zxid)> {
    let ends = terms.iter().skip(1).map(|next| next.after);
    let ends = ends.chain([last]).map(move |end| end.min(last));
    terms
        .iter()
        .zip(ends)
        .filter(|(term, end)| term.after < *end)
}

/// A history, as far as it has to be known to be compared.
#[derive(Clone, Copy, Debug)]
pub struct HistoryId<'a> {
    pub lineage: &'a Lineage,
    /// Its last transaction.
    pub last: Zxid,
}

impl<'a> HistoryId<'a> {
    fn spans(self) -> impl Iterator<Item = (&'a EpochRecord, Zxid)> {
        spans(self.lineage.recent(), self.last)
    }

    /// The term that its first transaction is of, if that is known.
    fn founding(self) -> Option<&'a EpochRecord> {
        let first = self.lineage.records().first();
        first.filter(|term| term.after == Zxid::ZERO)
    }

    /// The last transaction that both have, or `None` if what is known of them does not tell.
    fn meets(self, other: Self) -> Option<Zxid> {
        let common = self.spans().filter_map(|(term, end)| {
            let mut theirs = other.spans();
            let same = theirs.find(|(theirs, _)| theirs.may_be(term));
            same.map(|(_, theirs)| end.min(theirs))
        });
        if let Some(common) = common.last() {
            return Some(common);
        }
        if self.last == Zxid::ZERO || other.last == Zxid::ZERO {
            return Some(Zxid::ZERO);
        }
        if let (Some(ours), Some(theirs)) = (self.founding(), other.founding())
            && !ours.may_be(theirs)
        {
            return Some(Zxid::ZERO);
        }
        // Nothing in common: they have nothing to do with each other, if both are known from so early
        // on that they would have to.
        let begins = |line: Self| line.spans().next().map(|(term, _)| term.after);
        let (ours, theirs) = (begins(self)?, begins(other)?);
        (ours < other.last && theirs < self.last).then_some(Zxid::ZERO)
    }

    /// The epoch number that both have transactions of, and that was begun twice.
    fn number_twice(self, other: Self) -> Option<Epoch> {
        let twice = |term: &EpochRecord| {
            let mut theirs = other.lineage.spans(other.last);
            theirs.any(|(theirs, _)| theirs.epoch == term.epoch && !theirs.may_be(term))
        };
        let ours = self.lineage.spans(self.last);
        ours.map(|(term, _)| term)
            .find(|term| twice(term))
            .map(|term| term.epoch)
    }

    /// What is committed whatever anybody says: transactions of an epoch are proposed only when a quorum has what it
    /// goes on from.
    fn committed(self) -> Zxid {
        let last = self.spans().last();
        last.map_or(Zxid::ZERO, |(term, _)| term.after)
    }

    /// Whether a server with this history, of which it knows everything up to `committed` to be committed, may go on with
    /// the other one instead.
    ///
    /// # Errors
    /// Why not.
    pub fn may_follow(self, other: Self, committed: Zxid) -> Result<(), Divergence> {
        let Some(common) = self.meets(other) else {
            return Ok(()); // Not known; as far as zxids tell, they are one.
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
        if let Some(epoch) = self.number_twice(other) {
            return diverge(Reason::DuplicateEpoch(epoch));
        }
        let committed = committed.max(self.committed());
        if common < committed {
            return diverge(Reason::Committed(committed));
        }
        let after = |line: Self| line.lineage.term_after(common, line.last);
        match (after(self), after(other)) {
            (Some(ours), Some(theirs)) if apart(&ours.voters, &theirs.voters) => {
                diverge(Reason::DisjointQuorums(ours.voters, theirs.voters))
            }
            _ => Ok(()),
        }
    }
}

/// Whether there may be a majority of the one and a majority of the other with no server in common.
fn apart(one: &ServerSet, other: &ServerSet) -> bool {
    let majority = |set: &ServerSet| set.len() / 2 + 1;
    let known = !one.is_empty() && !other.is_empty();
    known && majority(one) + majority(other) <= one.union(other).len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::ServerId;

    const ALL: [u8; 3] = [1, 2, 3];

    fn term(epoch: u32, incarnation: u64, after: Zxid, voters: &[u8]) -> EpochRecord {
        EpochRecord {
            epoch: Epoch(epoch),
            id: EpochId {
                leader: ServerId(1),
                incarnation,
            },
            after,
            voters: voters.iter().copied().map(ServerId).collect(),
        }
    }

    fn at(epoch: u32, counter: u32) -> Zxid {
        Zxid::new(Epoch(epoch), counter)
    }

    /// May one history be cut to follow another?
    fn judge(one: (&[EpochRecord], Zxid), two: (&[EpochRecord], Zxid)) -> Result<(), Reason> {
        let (mine, theirs) = (Lineage::of(one.0.to_vec()), Lineage::of(two.0.to_vec()));
        let line = |lineage, last| HistoryId { lineage, last };
        let verdict = line(&mine, one.1).may_follow(line(&theirs, two.1), Zxid::ZERO);
        verdict.map_err(|divergence| divergence.reason)
    }

    #[test]
    fn a_history_that_is_a_beginning_of_another_follows_it() {
        let first = term(1, 7, Zxid::ZERO, &ALL);
        let later = [first, term(2, 8, at(1, 3), &ALL)];
        assert_eq!(judge((&[first], at(1, 3)), (&later, at(2, 5))), Ok(()));
        assert_eq!(judge((&[], Zxid::ZERO), (&later, at(2, 5))), Ok(()));
    }

    #[test]
    fn an_epoch_without_a_name_may_be_any_of_its_number() {
        let named = term(1, 7, Zxid::ZERO, &ALL);
        let unnamed = EpochRecord {
            id: EpochId::NONE,
            ..named
        };
        let later = |first| [first, term(2, 8, at(1, 2), &ALL)];
        for (one, other) in [(named, unnamed), (unnamed, named)] {
            assert_eq!(judge((&[one], at(1, 3)), (&later(other), at(2, 1))), Ok(()));
        }
    }

    /// What do two histories have in common, of which each is known from `after` on?
    fn common(one: (Zxid, Zxid), other: (Zxid, Zxid)) -> Option<Zxid> {
        let lineage = |(after, last): (Zxid, Zxid), incarnation| match after == last {
            true => Lineage::default(),
            false => Lineage::of(vec![term(last.epoch().0, incarnation, after, &ALL)]),
        };
        let (mine, theirs) = (lineage(one, 7), lineage(other, 8));
        let line = |lineage, last| HistoryId { lineage, last };
        line(&mine, one.1).meets(line(&theirs, other.1))
    }

    #[test]
    fn two_histories_have_nothing_in_common_only_if_both_are_known_from_so_early_on() {
        let (zero, empty, unknown) = (Zxid::ZERO, (Zxid::ZERO, Zxid::ZERO), (at(5, 1), at(5, 1)));
        assert_eq!(common(empty, unknown), Some(zero));
        assert_eq!(common(unknown, empty), Some(zero));
        assert_eq!(common(unknown, unknown), None);
        assert_eq!(common((zero, at(1, 1)), (zero, at(1, 2))), Some(zero));
        let (early, late) = ((zero, at(1, 1)), (at(5, 1), at(6, 1)));
        assert_eq!(common(early, late), None);
        assert_eq!(common(late, early), None);
        // The one ends where the other is known from.
        let before = (at(4, 1), at(5, 1));
        assert_eq!(common(before, late), None);
        assert_eq!(common(late, before), None);
    }

    #[test]
    fn what_one_leader_proposed_to_nobody_is_cut() {
        let first = term(1, 7, Zxid::ZERO, &ALL);
        let later = [first, term(2, 8, at(1, 3), &ALL)];
        assert_eq!(judge((&[first], at(1, 4)), (&later, at(2, 5))), Ok(()));
    }

    #[test]
    fn what_an_epoch_goes_on_from_is_committed_and_not_cut() {
        let first = term(1, 7, Zxid::ZERO, &ALL);
        let ours = [first, term(2, 8, at(1, 4), &ALL)];
        let theirs = [first, term(3, 9, at(1, 3), &ALL)];
        assert_eq!(
            judge((&ours, at(2, 1)), (&theirs, at(3, 5))),
            Err(Reason::Committed(at(1, 4)))
        );
    }

    #[test]
    fn a_number_that_was_given_out_twice_is_noticed() {
        let first = term(1, 7, Zxid::ZERO, &ALL);
        let (ours, theirs) = (term(2, 8, at(1, 3), &ALL), term(2, 9, at(1, 3), &ALL));
        assert_eq!(
            judge((&[first, ours], at(2, 1)), (&[first, theirs], at(2, 1))),
            Err(Reason::DuplicateEpoch(Epoch(2)))
        );
    }

    #[test]
    fn who_decided_alone_and_the_others_do_not_follow_each_other() {
        let first = term(1, 7, Zxid::ZERO, &ALL);
        let alone = [first, term(2, 8, at(1, 3), &[1])];
        let together = [first];
        let apart = |verdict| matches!(verdict, Err(Reason::DisjointQuorums(..)));
        assert!(apart(judge((&alone, at(2, 9)), (&together, at(1, 5)))));
        assert!(apart(judge((&together, at(1, 5)), (&alone, at(2, 9)))));
        assert_eq!(judge((&together, at(1, 3)), (&alone, at(2, 9))), Ok(()));
    }

    #[test]
    fn of_an_ensemble_that_grew_by_one_two_quorums_have_a_server_in_common() {
        let set = |ids: &[u8]| ids.iter().copied().map(ServerId).collect::<ServerSet>();
        assert!(!apart(&set(&ALL), &set(&[1, 2, 3, 4])));
        assert!(apart(&set(&ALL), &set(&[1, 2, 3, 4, 5])));
        assert!(apart(&set(&ALL), &set(&[1])));
        // The history says who votes.
        assert!(!apart(&set(&ALL), &set(&[])) && !apart(&set(&[]), &set(&ALL)));
    }

    #[test]
    fn of_a_lineage_only_what_a_history_reaches_can_have_begun() {
        let first = term(1, 7, Zxid::ZERO, &ALL);
        let lineage = Lineage::of(vec![first, term(2, 8, at(1, 3), &ALL)]);
        assert_eq!(lineage.begun_by(at(1, 3)), lineage);
        assert_eq!(lineage.begun_by(at(1, 2)).records(), [first]);
    }

    #[test]
    fn an_epoch_without_transactions_is_forgotten_when_the_next_begins() {
        let lineage = Lineage::default()
            .begin(term(1, 7, Zxid::ZERO, &ALL))
            .begin(term(2, 8, at(1, 3), &ALL))
            .begin(term(3, 9, at(1, 3), &ALL));
        let epochs: Vec<_> = lineage.records().iter().map(|term| term.epoch.0).collect();
        assert_eq!(epochs, [1, 3]);
    }

    #[test]
    fn of_as_many_epochs_as_are_remembered_none_is_missing() {
        let (mut lineage, mut last) = (Lineage::default(), Zxid::ZERO);
        for epoch in 1..=REMEMBERED as u32 {
            lineage = lineage.begin(term(epoch, 7, last, &ALL));
            last = at(epoch, 1);
        }
        let first = Lineage::of(lineage.records()[..1].to_vec());
        let line = |lineage, last| HistoryId { lineage, last };
        let common = line(&lineage, last).meets(line(&first, at(1, 2)));
        assert_eq!(common, Some(at(1, 1)));
    }

    #[test]
    fn of_many_epochs_the_first_and_the_newest_are_remembered() {
        let mut lineage = Lineage::default();
        let mut last = Zxid::ZERO;
        for epoch in 1..=200 {
            lineage = lineage.begin(term(epoch, 7, last, &ALL));
            last = at(epoch, 1);
        }
        assert_eq!(lineage.records().len(), REMEMBERED);
        assert_eq!(lineage.last().map(|term| term.epoch.0), Some(200));
        assert_eq!(lineage.records()[0], term(1, 7, Zxid::ZERO, &ALL));
        assert_eq!(lineage.records()[1].epoch, Epoch(138));
        let now = (lineage.records(), last);
        // Who was away since an epoch that is forgotten goes on with it, wherever it stood.
        let first = term(1, 7, Zxid::ZERO, &ALL);
        let away = [
            first,
            term(2, 7, at(1, 1), &ALL),
            term(3, 7, at(2, 1), &ALL),
        ];
        for (terms, last) in [
            (&away[..1], at(1, 1)),
            (&away[..], at(3, 1)),
            (&away[1..], at(3, 1)),
        ] {
            assert_eq!(judge((terms, last), now), Ok(()), "{terms:?}");
        }
        // Who has begun otherwise does not, however long ago that was.
        for (epoch, reason) in [
            (1, Reason::DuplicateEpoch(Epoch(1))),
            (2, Reason::Committed(at(2, 1))),
        ] {
            let other = [term(epoch, 3, Zxid::ZERO, &ALL), term(9, 3, at(2, 1), &ALL)];
            assert_eq!(judge((&other, at(9, 1)), now), Err(reason));
            assert!(judge(now, (&other, at(9, 1))).is_err());
        }
    }
}
