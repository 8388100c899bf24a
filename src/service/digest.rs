//! Whether this server's tree is what the others have: the digests of the tree, compared.
//!
//! Spec: `spec/5-service.md`, "Digests". What it must never do: let a tree be shown to clients that is known to differ from
//! what most servers have, or blame a server for what it has applied before it started.
//!
//! The leader writes into each transaction the digest of the tree after it, and every server compares it with its own when it
//! has applied the transaction. One that differs stops serving, and says so to the leader with each session
//! tick. A leader from which most of the servers differ that it has brought up to date is the one that is wrong: it stops
//! serving, and leaves leading to the others as long as it differs. A server serves again when its tree is as the next leader
//! says, or when it leads itself.
//!
//! Departs from ZooKeeper: D81 in `spec/deviations.toml`.

use crate::reconfig::EnsembleStatus;
use crate::replication::Replication;
use crate::{Effect, Env, PeerMsg, Rank, Service};
use types::persistent::Vector;
use types::quorum::ServerSet;
use types::{ServerId, Zxid};
use znode::Txn;

/// After how many transactions a digest is kept to be shown, and how many are: ZooKeeper's numbers, so that whoever compares servers finds the
/// same transactions at all of them.
const SHOWN_EVERY: u64 = 128;
const SHOWN: usize = 1024;

/// What a server knows of digests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Digests {
    /// The last transaction that was on the disk when the server started: these were judged then.
    pub(crate) recovered: Zxid,
    /// How many comparisons have failed.
    mismatches: u64,
    /// Since when this server's tree differs, if it does.
    differs: Option<Mismatch>,
    /// Whether it was this server that was wrong, as a leader: then it must not lead.
    outvoted: bool,
    /// Who led then.
    leader: Option<ServerId>,
    /// Digests of the tree after some of the transactions, for whoever wants to compare servers.
    shown: Vector<(Zxid, u64)>,
}

/// After a transaction a server's tree is not what others have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Mismatch {
    pub zxid: Zxid,
    /// The digest of the server's tree.
    pub own: u64,
    /// The leader's; `None` if this is the leader, and most of the others differ from it.
    pub leader_digest: Option<u64>,
}

impl Digests {
    /// Keeps the digest after a transaction, if it is one of those that are shown.
    pub(crate) fn keep(&mut self, zxid: Zxid, own: u64) {
        if zxid.0.is_multiple_of(SHOWN_EVERY) {
            self.shown.push_back((zxid, own));
            if self.shown.len() > SHOWN {
                self.shown.pop_front();
            }
        }
    }

    /// A transaction was applied, and the tree has this digest.
    pub(crate) fn compare(&mut self, zxid: Zxid, txn: &Txn, own: u64) {
        let Some(digest) = txn.digest.filter(|_| zxid > self.recovered) else {
            return;
        };
        // What it has said itself as a leader proves nothing; nor does what an earlier leader said.
        let is_earlier = |mismatch: Mismatch| mismatch.zxid.epoch() < zxid.epoch();
        if digest == own {
            let still =
                |mismatch: &Mismatch| mismatch.leader_digest.is_none() && !is_earlier(*mismatch);
            self.differs = self.differs.filter(still);
            self.outvoted &= self.differs.is_some();
            return;
        }
        self.mismatches += 1;
        if self.differs.is_none_or(is_earlier) {
            self.differs = Some(Mismatch {
                zxid,
                own,
                leader_digest: Some(digest),
            });
        }
    }

    /// The tree was replaced by the leader's.
    pub(crate) fn restore(&mut self) {
        self.differs = None;
        self.outvoted = false;
        self.shown = Vector::new();
    }
}

impl Service {
    /// Whether others are to lead: this server has led with a tree that is not what most have, and still has it; or it was asked to
    /// make room.
    pub fn must_not_lead(&self) -> bool {
        self.digests.outvoted || self.is_aside()
    }

    /// Since when this server's tree is not what most servers have, if it is not.
    pub fn mismatch(&self) -> Option<Mismatch> {
        self.digests.differs
    }

    /// The digests of the tree after every 128th transaction since the start, or since another server's tree was taken over.
    pub fn digests(&self) -> &Vector<(Zxid, u64)> {
        &self.digests.shown
    }

    /// How many comparisons of digests have failed since the start.
    pub fn mismatches(&self) -> u64 {
        self.digests.mismatches
    }

    /// Says to the leader, again and again, that this server's tree differs.
    pub(crate) fn tell_of_mismatch(&self, env: &mut Env) {
        if let (Some(Mismatch { zxid, .. }), Some(leader)) =
            (self.digests.differs, self.digests.leader)
        {
            let message = PeerMsg::DigestMismatch { zxid };
            env.out.push(Effect::ToPeer(leader, message));
        }
    }

    /// Another server's tree differs from this leader's.
    pub(crate) fn on_differs(&mut self, from: ServerId, zxid: Zxid) {
        if let Some(Rank::Leader(leading)) = self.period.as_mut().map(|period| &mut period.rank) {
            leading.on_differs(from, zxid);
        }
    }

    /// Under whom clients may be served: nobody, while this server's tree is not to be shown.
    pub(crate) fn leader_to_serve(
        &mut self,
        me: ServerId,
        below: &impl Replication,
    ) -> Option<ServerId> {
        let leader = below.leader()?;
        if let Some(Rank::Leader(leading)) = self.period.as_ref().map(|period| &period.rank)
            && leading.is_outvoted(|| below.ensemble())
        {
            self.digests.mismatches += 1;
            self.digests.outvoted = true;
            self.digests.differs = Some(Mismatch {
                zxid: self.applied,
                own: self.tree.digest(),
                leader_digest: None,
            });
        }
        let Some(mismatch) = self.digests.differs else {
            return Some(leader);
        };
        self.digests.leader = (leader != me).then_some(leader);
        // Whoever leads in a later epoch says what the tree is, until most others differ from it.
        if leader == me && below.epoch() > mismatch.zxid.epoch() {
            self.digests.differs = None;
            return Some(leader);
        }
        None
    }
}

/// Those that differ from a leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Differing(ServerSet);

impl Differing {
    pub(crate) fn insert(&mut self, server: ServerId) {
        self.0 = self.0.union(&ServerSet::of(server));
    }

    /// Whether they are more than the half of those that are up to date.
    pub(crate) fn are_most(&self, ensemble: impl FnOnce() -> EnsembleStatus) -> bool {
        if self.0.is_empty() {
            return false;
        }
        let all = ensemble().synchronized;
        2 * self.0.intersection(&all).len() > all.len()
    }
}
