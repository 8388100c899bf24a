//! Detects diverged trees by comparing digests.
//!
//! The leader writes the digest of the resulting tree into each transaction. Every server compares
//! it with its own digest after applying the transaction.
//!
//! * A learner whose digest differs stops serving and reports the mismatch to the leader at each
//!   session tick. The leader then proposes a no-op, so that all learners compare their trees.
//! * If most synchronized servers report a mismatch, the leader's tree is the wrong one. The leader
//!   stops serving and declines leadership while its tree differs.
//! * A server resumes serving when its digest matches again, when it installs a snapshot, or when
//!   it leads a later epoch. For an outvoted leader, only a match in a later epoch counts.
//!
//! Transactions that were on disk at startup are not compared here. Recovery has checked them.
//!
//! Spec: `spec/service/service.md`. Deviations from ZooKeeper: D81 in `spec/deviations.toml`.

use crate::leader::state::Differing;
use crate::reconfig::EnsembleStatus;
use crate::replication::Replication;
use crate::sessions::secret::Secret;
use crate::sessions::tracker;
use crate::state::Digests;
pub use crate::state::Mismatch;
use crate::{Env, PeerMsg, Service};
use keepright_data::znode::Txn;
use keepright_types::persistent::Vector;
use keepright_types::{ServerId, Zxid};

/// A digest is logged for every zxid that is a multiple of this. ZooKeeper uses the same interval,
/// so operators can compare the logs of all servers.
const LOG_INTERVAL_TXNS: u64 = 128;
/// Maximum number of logged digests, as in ZooKeeper.
const MAX_LOGGED_DIGESTS: usize = 1024;

impl Digests {
    /// Logs the digest after `zxid` if the zxid is a multiple of the logging interval.
    pub(crate) fn log(&mut self, zxid: Zxid, own: u64) {
        // During the replay after a fuzzy snapshot, the tree already has some later changes.
        if zxid.0.is_multiple_of(LOG_INTERVAL_TXNS) && zxid >= self.recovered {
            self.logged.push_back((zxid, own));
            if self.logged.len() > MAX_LOGGED_DIGESTS {
                self.logged.pop_front();
            }
        }
    }

    /// Compares `own`, the digest of the tree after `txn`, with the digest that the leader wrote.
    pub(crate) fn compare(&mut self, zxid: Zxid, txn: &Txn, own: u64) {
        let Some(digest) = txn.digest.filter(|_| zxid > self.recovered) else {
            return;
        };
        // A match with a digest that this server wrote as leader proves nothing. The same holds for
        // digests from earlier leaders.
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

    /// Resets the state after the leader's snapshot has replaced the tree.
    pub(crate) fn restore(&mut self) {
        self.differs = None;
        self.outvoted = false;
        self.logged = Vector::new();
    }
}

impl Service {
    /// Returns whether this server must decline leadership. That is the case while it has a tree
    /// that most servers rejected when it led.
    pub fn must_not_lead(&self) -> bool {
        self.digests.outvoted
    }

    /// Returns the mismatch if this server's tree currently differs from that of other servers.
    pub fn mismatch(&self) -> Option<Mismatch> {
        self.digests.differs
    }

    /// Returns the digests at every 128th zxid since startup or since the last installed snapshot.
    pub fn digests(&self) -> &Vector<(Zxid, u64)> {
        &self.digests.logged
    }

    /// Returns the number of failed digest comparisons since startup.
    pub fn mismatches(&self) -> u64 {
        self.digests.mismatches
    }

    /// Returns whether the leader may have read this transaction from ZooKeeper's files. Its digest
    /// may then depend on a locale, or precede the end of a fuzzy snapshot. A real difference still
    /// shows at the first transaction of the current epoch.
    pub(crate) fn may_be_imported(&self, zxid: Zxid, txn: &Txn) -> bool {
        zxid.epoch() < self.epoch
            && (Secret::of(&self.tree).is_none() || tracker::is_foreign(txn.session))
    }

    /// Reports a mismatch to the leader. This repeats at each session tick, because messages can be
    /// lost.
    pub(crate) fn report_mismatch(&self, env: &mut Env) {
        if let Some(Mismatch { zxid, .. }) = self.digests.differs
            && let Some(leader) = self.digests.leader
        {
            env.send_to_peer(leader, PeerMsg::DigestMismatch { zxid });
        }
    }

    /// Returns the leader under which clients may be served, or `None` if there is no leader or
    /// this server's tree has diverged.
    pub(crate) fn leader_to_serve(
        &mut self,
        me: ServerId,
        replication: &impl Replication,
    ) -> Option<ServerId> {
        let leader = replication.leader()?;
        if let Some(leading) = self.leader_state()
            && leading.differing.are_most(|| replication.ensemble())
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
        // The leader of a later epoch defines the correct tree, unless most servers differ from it.
        if leader == me && replication.epoch() > mismatch.zxid.epoch() {
            self.digests.differs = None;
            return Some(leader);
        }
        None
    }
}

impl Differing {
    pub(crate) fn insert(&mut self, server: ServerId) {
        self.0.insert(server);
    }

    /// Returns whether more than half of the synchronized servers have reported a mismatch.
    pub(crate) fn are_most(&self, ensemble: impl FnOnce() -> EnsembleStatus) -> bool {
        if self.0.is_empty() {
            return false;
        }
        let all = ensemble().synchronized;
        2 * self.0.intersection(&all).len() > all.len()
    }
}
