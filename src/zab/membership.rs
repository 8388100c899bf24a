//! Who votes, as a history tells it.
//!
//! Spec: `spec/9-reconfiguration.md`. A membership is replaced by two transactions: one that proposes the next
//! membership and, once that is committed, one that puts it in force. Between the two a quorum is a quorum of both.
//! What this must never do: depend on anything but the history (and, before the first such transaction, the
//! configuration), or take a membership for replaced before a quorum of each has the next one.
//!
//! Departs from ZooKeeper: D44 in `spec/deviations.toml`.

use super::{Entry, History, Payload, State, Zab};
use serde::{Deserialize, Serialize};
use types::quorum::{Membership, ServerSet};
use types::{ServerId, Zxid};

/// What a transaction does to the membership.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Change {
    /// From now on this membership decides too.
    Propose(Membership),
    /// From now on the membership that was proposed decides alone.
    Activate,
}

/// Everything that a history says of memberships.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct MembershipLog {
    /// The membership that the snapshot tells of.
    base: Option<Membership>,
    /// What came after it, in order.
    changes: Vec<(Zxid, Change)>,
}

/// The memberships that decide: one, or two while one is being replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoterConfig<'a> {
    pub now: &'a Membership,
    /// The one that is to replace it, with the transaction that proposes it.
    pub next: Option<(Zxid, &'a Membership)>,
}

impl<'a> VoterConfig<'a> {
    pub(super) fn alone(now: &'a Membership) -> Self {
        Self { now, next: None }
    }

    /// Each membership of which there must be a quorum.
    pub fn memberships(self) -> impl Iterator<Item = &'a Membership> {
        let next = self.next.map(|(_, membership)| membership);
        [self.now].into_iter().chain(next)
    }

    /// Whether these servers are a quorum of each.
    pub fn is_quorum(self, servers: &ServerSet) -> bool {
        let mut memberships = self.memberships();
        memberships.all(|membership| membership.is_quorum(servers))
    }

    /// Whether a membership decides in both.
    pub(super) fn shares_with(self, other: Self) -> bool {
        let mut memberships = self.memberships();
        memberships.any(|membership| other.memberships().any(|theirs| theirs == membership))
    }

    /// The servers with a vote in either.
    pub fn voters(self) -> ServerSet {
        match self.next {
            None => self.now.voters,
            Some((_, next)) => self.now.voters.union(&next.voters),
        }
    }

    /// Whether a server has a vote in either.
    pub fn votes(self, sid: ServerId) -> bool {
        let mut memberships = self.memberships();
        memberships.any(|membership| membership.voters.contains(sid))
    }

    /// The servers that are told only what is committed. Whoever is in no list is a follower without a vote:
    /// a server that is about to join, or one that has left.
    pub fn observers(self) -> ServerSet {
        match self.next {
            None => self.now.observers,
            Some((_, next)) => {
                let observers = self.now.observers.union(&next.observers);
                observers.difference(&self.voters())
            }
        }
    }
}

impl MembershipLog {
    /// What a history with this snapshot and these later transactions says; `None` if nothing.
    pub(super) fn of<'a, P: Payload>(
        snapshot: &P::Snapshot,
        later: impl Iterator<Item = &'a Entry<P::Txn>>,
    ) -> Option<Box<Self>>
    where
        P::Txn: 'a,
    {
        let changes = later.filter_map(|entry| Some((entry.zxid, P::change(&entry.txn)?)));
        let log = Self {
            base: P::membership(snapshot),
            changes: changes.collect(),
        };
        (log != Self::default()).then(|| Box::new(log))
    }

    pub(super) fn push(log: &mut Option<Box<Self>>, zxid: Zxid, change: Change) {
        let log = log.get_or_insert_default();
        log.changes.push((zxid, change));
    }

    /// Forgets what came after `zxid`.
    pub(super) fn truncate(log: &mut Option<Box<Self>>, zxid: Zxid) {
        if let Some(known) = log {
            known.changes.retain(|(at, _)| *at <= zxid);
            if **known == Self::default() {
                *log = None;
            }
        }
    }

    /// The memberships that decide at the end, or as they were up to `end`.
    fn voter_config<'a>(&'a self, configured: &'a Membership, end: Zxid) -> VoterConfig<'a> {
        let mut voter_config = VoterConfig::alone(self.base.as_ref().unwrap_or(configured));
        for (zxid, change) in self.changes.iter().filter(|(zxid, _)| *zxid <= end) {
            match change {
                Change::Propose(membership) => voter_config.next = Some((*zxid, membership)),
                Change::Activate => {
                    voter_config = VoterConfig::alone(
                        voter_config.next.map_or(voter_config.now, |(_, next)| next),
                    );
                }
            }
        }
        voter_config
    }
}

impl<P: Payload> History<P> {
    /// The memberships that decide for a server with this history. Before the first change that is the
    /// configured one.
    pub fn voter_config<'a>(&'a self, configured: &'a Membership) -> VoterConfig<'a> {
        self.voter_config_at(configured, Zxid(u64::MAX))
    }

    /// The same as it was when the history ended at `end`, which does not lie before the snapshot.
    pub fn voter_config_at<'a>(&'a self, configured: &'a Membership, end: Zxid) -> VoterConfig<'a> {
        match &self.membership_log {
            None => VoterConfig::alone(configured),
            Some(log) => log.voter_config(configured, end),
        }
    }

    /// The changes after the snapshot, in order.
    pub fn changes(&self) -> &[(Zxid, Change)] {
        self.membership_log.as_ref().map_or(&[], |log| &log.changes)
    }

    /// The last change after the snapshot; zero if there is none.
    pub(super) fn last_change(&self) -> Zxid {
        self.changes().last().map_or(Zxid::ZERO, |(zxid, _)| *zxid)
    }

    /// Whether the history says who votes; otherwise the configuration does.
    pub(super) fn has_membership(&self) -> bool {
        self.membership_log.is_some()
    }

    /// Whether by this history alone, whatever the configuration, a server has no vote.
    pub(super) fn excludes(&self, sid: ServerId) -> bool {
        let itself = Membership::majority(ServerSet::of(sid));
        !self.voter_config(&itself).votes(sid)
    }
}

impl<P: Payload> Zab<P> {
    /// The memberships that decide, as far as this server knows.
    pub fn voter_config<'a>(&'a self, s: &'a State<P>) -> VoterConfig<'a> {
        self.electorate_by(&s.storage.history)
    }

    /// The memberships that decide for a server with this history.
    pub(super) fn electorate_by<'a>(&'a self, history: &'a History<P>) -> VoterConfig<'a> {
        self.variant_electorate(history.voter_config(&self.config.membership))
    }

    /// The memberships by which a leader counts acknowledgements.
    pub(super) fn commit_electorate<'a>(&'a self, s: &'a State<P>) -> VoterConfig<'a> {
        self.variant_commit_electorate(s.storage.history.voter_config(&self.config.membership))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{ANOTHER, IN_FORCE, at, history, set};

    #[test]
    fn electorates_share_what_decides_in_both() {
        let [one, two, three] = [1, 2, 3].map(|id| Membership::majority(set(&[id])));
        let changing = |now, next| VoterConfig {
            now,
            next: Some((Zxid::ZERO, next)),
        };
        let alone = VoterConfig::alone(&one);
        assert!(alone.shares_with(alone) && alone.shares_with(changing(&two, &one)));
        assert!(!alone.shares_with(VoterConfig::alone(&two)));
        assert!(!alone.shares_with(changing(&two, &three)));
    }

    #[test]
    fn a_history_excludes_who_has_no_vote_by_what_is_in_force() {
        let excludes = |numbers: &[u8], id| history(numbers).excludes(ServerId(id));
        assert!(!excludes(&[1], 1));
        assert!(!excludes(&[ANOTHER], 1), "it is only proposed");
        assert!(excludes(&[ANOTHER, IN_FORCE], 1) && !excludes(&[ANOTHER, IN_FORCE], 9));
        assert_eq!(history(&[1, ANOTHER, 3]).last_change(), at(2));
        assert_eq!(history(&[1]).last_change(), Zxid::ZERO);
    }
}
