//! The memberships that a history contains, and the voter configuration that follows from them.
//!
//! The result depends only on the history and, before its first reconfiguration, on the initial
//! membership. The protocol uses it to decide which servers form a quorum.
//!
//! Spec: `spec/extensions/reconfiguration.md`.

use super::log::{Entry, History, Payload};
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::{ServerId, Zxid};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The effect of a transaction on the membership.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Change {
    /// Proposes the next membership. From this transaction on, decisions need a quorum of both the
    /// active membership and this one.
    Propose(Membership),
    /// Activates the proposed membership. From this transaction on, it decides alone.
    Activate,
}

/// An index of the memberships in a history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct MembershipLog {
    /// The membership in the snapshot.
    base: Option<Membership>,
    /// The changes after the snapshot, in order.
    changes: Vec<(Zxid, Change)>,
}

/// The memberships whose quorums a decision needs: one normally, and two during a reconfiguration
/// (a joint configuration).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoterConfig<'a> {
    /// The active membership.
    pub now: &'a Membership,
    /// The proposed membership, with the zxid of the transaction that proposes it.
    pub next: Option<(Zxid, &'a Membership)>,
}

impl<'a> VoterConfig<'a> {
    /// Creates the configuration in which one membership decides alone.
    pub fn single(now: &'a Membership) -> Self {
        Self { now, next: None }
    }

    /// Returns each membership of which a decision needs a quorum.
    pub fn memberships(self) -> impl Iterator<Item = &'a Membership> {
        let next = self.next.map(|(_, membership)| membership);
        [self.now].into_iter().chain(next)
    }

    /// Returns whether `servers` are a quorum of the current membership and of any proposed one.
    #[inline]
    pub fn is_quorum(self, servers: &ServerSet) -> bool {
        let mut memberships = self.memberships();
        memberships.all(|membership| membership.is_quorum(servers))
    }

    /// Returns the servers that are voters in at least one of the memberships.
    #[inline]
    pub fn voters(self) -> ServerSet {
        match self.next {
            None => self.now.voters.clone(),
            Some((_, next)) => self.now.voters.union(&next.voters),
        }
    }

    /// Returns whether a server is a voter in at least one of the memberships.
    pub fn votes(self, server: ServerId) -> bool {
        let mut memberships = self.memberships();
        memberships.any(|membership| membership.voters.contains(server))
    }

    /// Returns the observers, which receive only committed transactions. A server that is neither a
    /// voter nor an observer is treated as a follower without a vote. Such a server is about to
    /// join, has left, or has weight 0.
    pub fn observers(self) -> ServerSet {
        match self.next {
            None => self.now.observers.clone(),
            Some((_, next)) => {
                let observers = self.now.observers.union(&next.observers);
                observers.difference(&self.voters())
            }
        }
    }
}

impl MembershipLog {
    /// Builds the index for a snapshot and the `later` transactions. Returns `None` if they contain
    /// no membership.
    pub(crate) fn of<'a, P: Payload>(
        snapshot: &P::Snapshot,
        later: impl Iterator<Item = &'a Entry<P::Txn>>,
    ) -> Option<Arc<Self>>
    where
        P::Txn: 'a,
    {
        let changes = later.filter_map(|entry| Some((entry.zxid, P::change(&entry.txn)?)));
        let log = Self {
            base: P::membership(snapshot),
            changes: changes.collect(),
        };
        (log != Self::default()).then(|| Arc::new(log))
    }

    pub(crate) fn push(log: &mut Option<Arc<Self>>, zxid: Zxid, change: Change) {
        let log = Arc::make_mut(log.get_or_insert_default());
        log.changes.push((zxid, change));
    }

    /// Removes the changes after `zxid`.
    pub(crate) fn truncate(log: &mut Option<Arc<Self>>, zxid: Zxid) {
        if let Some(known) = log {
            let changes = &mut Arc::make_mut(known).changes;
            changes.retain(|(at, _)| *at <= zxid);
            if **known == Self::default() {
                *log = None;
            }
        }
    }

    /// Returns the voter configuration after all changes up to `end`.
    fn voter_config<'a>(&'a self, initial: &'a Membership, end: Zxid) -> VoterConfig<'a> {
        let mut voter_config = VoterConfig::single(self.base.as_ref().unwrap_or(initial));
        for (zxid, change) in self.changes.iter().filter(|(zxid, _)| *zxid <= end) {
            match change {
                Change::Propose(membership) => voter_config.next = Some((*zxid, membership)),
                Change::Activate => {
                    voter_config = VoterConfig::single(
                        voter_config.next.map_or(voter_config.now, |(_, next)| next),
                    );
                }
            }
        }
        voter_config
    }
}

impl<P: Payload> History<P> {
    /// Returns the voter configuration at the end of this history. The `initial` membership
    /// applies until the first reconfiguration.
    pub fn voter_config<'a>(&'a self, initial: &'a Membership) -> VoterConfig<'a> {
        self.voter_config_at(initial, Zxid(u64::MAX))
    }

    /// Returns the voter configuration after the transaction `end`, which must not precede the
    /// snapshot.
    pub fn voter_config_at<'a>(&'a self, initial: &'a Membership, end: Zxid) -> VoterConfig<'a> {
        match &self.membership_log {
            None => VoterConfig::single(initial),
            Some(log) => log.voter_config(initial, end),
        }
    }

    /// Returns the membership changes after the snapshot, in order.
    pub fn changes(&self) -> &[(Zxid, Change)] {
        self.membership_log.as_ref().map_or(&[], |log| &log.changes)
    }

    /// Returns the zxid of the last membership change after the snapshot, or zero.
    pub fn last_change(&self) -> Zxid {
        self.changes().last().map_or(Zxid::ZERO, |(zxid, _)| *zxid)
    }

    /// Returns whether this history contains a reconfiguration.
    pub fn is_reconfigured(&self) -> bool {
        self.membership_log.is_some()
    }
}
