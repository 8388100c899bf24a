//! Compares this server's tree with that of a ZooKeeper leader.
//!
//! ZooKeeper's digest can differ although the trees are equal. It depends on the locale, and the
//! leader predicts it wrongly for some valid requests. If the trees do differ, the leader's may be
//! the wrong one. A difference therefore never stops this server:
//!
//! 1. [`Audit`] applies each proposal to a tree of its own, and replaces a digest that differs. The
//!    log thus has keepright's digests, which recovery and the service verify as strictly as ever.
//! 2. A digest that differs raises an alarm, which blocks the next step of the migration.
//! 3. The server then [downloads](Download) the leader's tree, and [compares](compare) all znodes.
//!    It also does so if the leader sends no digests, like ZooKeeper 3.5.
//! 4. If the trees are equal, the alarm ends. A digest is a sum, so the *offset* between the two
//!    digests stays the same, and later transactions are checked against that offset.
//!
//! Spec: `spec/server/migration.md`. Departs from ZooKeeper: D81 in `spec/deviations.toml`.

use crate::digest::Comparison;
use crate::migration::interface::snapshot_request;
use crate::migration::{Packet, Replay};
use crate::{Service, ZooKeeper};
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_wire::znode::{CONFIG, CorruptZnode, Metadata, Node, Tree, Txn, TxnBody};
use keepright_zab::{Entry, History, Snapshot};
use std::sync::Arc;

/// The minimum number of transactions after which the tree of proposals is derived from the
/// service's tree again. Until then, each changed znode is stored twice.
const SHARE_INTERVAL_TXNS: usize = 1024;
/// The id that ZooKeeper reserves for an observer that is not a member.
const ANONYMOUS_OBSERVER: ServerId = ServerId(i64::MAX as u64);

/// The evidence about the trees of ZooKeeper leaders. Only an alarm outlasts a restart.
#[derive(Clone, Debug, Default)]
pub struct Audit {
    /// The tree after the last proposal.
    proposed: Option<Snapshot<Tree>>,
    /// The number of transactions until that tree is derived again.
    remaining_txns: usize,
    /// The epoch of the last digest or comparison.
    epoch: Epoch,
    /// The leader's last digest minus this server's.
    offset: u64,
    /// An offset at which the trees are known to be equal.
    harmless: Option<u64>,
    /// The transaction that a comparison must include in order to end the alarm.
    suspect: Option<Zxid>,
    /// The zxid of the last comparison, if it found a difference.
    differs: Option<Zxid>,
}

impl Audit {
    /// Checks the digests of transactions that continue `history`, and replaces those that differ.
    pub fn on_entries(
        &mut self,
        history: &History<ZooKeeper>,
        service: &Service,
        entries: &mut [Entry<Arc<Txn>>],
    ) {
        let last = history.last_zxid();
        let mut proposed = match self.proposed.take() {
            Some(it) if it.zxid == last && self.remaining_txns > 0 => it,
            _ if entries.iter().all(|it| it.txn.digest.is_none()) => return,
            _ => {
                let mut tree = latest_tree(history, service);
                let backlog = Vec::from_iter(history.after(tree.zxid));
                // A long backlog is replayed rarely, so the cost for each transaction is constant.
                self.remaining_txns = SHARE_INTERVAL_TXNS.max(8 * backlog.len());
                ZooKeeper::roll_forward(&mut tree, backlog);
                tree
            }
        };
        self.remaining_txns = self.remaining_txns.saturating_sub(entries.len());
        for entry in entries.iter_mut().filter(|it| it.zxid > last) {
            ZooKeeper::roll_forward(&mut proposed, [&*entry]);
            let own = proposed.state.digest();
            if let Some(digest) = entry.txn.digest {
                self.on_offset(entry, digest.wrapping_sub(own));
                Arc::make_mut(&mut entry.txn).digest = Some(own);
            }
        }
        self.proposed = Some(proposed);
    }

    fn on_offset(&mut self, entry: &Entry<Arc<Txn>>, offset: u64) {
        let change = offset.wrapping_sub(std::mem::replace(&mut self.offset, offset));
        let epoch = std::mem::replace(&mut self.epoch, entry.zxid.epoch());
        // In another locale, every write to such a path changes the offset. If each needed another
        // comparison, the alarm of a busy ensemble would never end.
        let is_expected = change == 0 || (epoch == self.epoch && !has_ascii_paths(&entry.txn.body));
        if is_expected {
            self.harmless = self.harmless.map(|it| it.wrapping_add(change));
        }
        if offset == 0 || self.harmless == Some(offset) {
            self.suspect = None;
        } else if self.suspect.is_none() || !is_expected {
            self.suspect = Some(entry.zxid);
        }
    }

    /// Records the result of a comparison with the tree that the leader of `epoch` had at `zxid`.
    pub fn on_compared(&mut self, epoch: Epoch, zxid: Zxid, is_equal: bool) {
        if epoch < self.epoch {
            return;
        }
        self.epoch = epoch;
        self.differs = (!is_equal).then_some(zxid);
        if self.suspect.take_if(|it| is_equal && *it <= zxid).is_some() {
            self.harmless = Some(self.offset);
        }
    }

    /// Raises the alarm of an earlier process again. Only a comparison ends it, because equal
    /// digests do not show that the ACLs are equal.
    pub fn restore_alarm(&mut self, zxid: Zxid) {
        self.differs = Some(zxid);
    }

    /// Returns the zxid at which the trees may differ.
    pub fn alarm(&self) -> Option<Zxid> {
        self.differs.or(self.suspect)
    }

    /// Frees the tree of proposals. Call this when a keepright server leads.
    pub fn release(&mut self) {
        self.proposed = None;
    }

    /// Returns the state of the comparison. `epoch` is that of the current ZooKeeper leader. An
    /// alarm remains when there is no such leader anymore.
    pub fn status(&self, epoch: Option<Epoch>) -> Option<Comparison> {
        Some(match (self.differs, self.suspect) {
            (Some(zxid), _) => Comparison::Differs(zxid),
            (None, Some(zxid)) => Comparison::DigestDiffers(zxid),
            (None, None) if epoch? == self.epoch => Comparison::Agrees,
            (None, None) => Comparison::Pending,
        })
    }
}

/// Returns the most recent tree that `history` continues.
pub fn latest_tree(history: &History<ZooKeeper>, service: &Service) -> Snapshot<Tree> {
    let zxid = service.applied();
    if !history.contains(zxid) {
        return history.snapshot().clone();
    }
    let state = service.tree().clone();
    Snapshot { zxid, state }
}

/// Returns whether all paths that a transaction changes are ASCII.
fn has_ascii_paths(body: &TxnBody) -> bool {
    match body {
        TxnBody::Create { path, .. }
        | TxnBody::Delete { path }
        | TxnBody::SetData { path, .. }
        | TxnBody::SetAcl { path, .. } => path.is_ascii(),
        TxnBody::CloseSession { ephemerals } => ephemerals.iter().all(|path| path.is_ascii()),
        TxnBody::Multi(bodies) => bodies.iter().all(has_ascii_paths),
        _ => true,
    }
}

/// Receives a leader's tree on a second connection to its quorum port, as an observer.
///
/// That observer is no member and acknowledges no transaction, so it cannot affect a quorum.
#[derive(Debug)]
pub struct Download {
    epoch: Epoch,
    tree: Option<Snapshot<Tree>>,
}

/// The reaction of a [`Download`] to a packet.
#[derive(Debug)]
pub enum Progress {
    /// The download needs more packets.
    Wait,
    /// The leader expects this packet.
    Send(Packet<ZooKeeper>),
    /// The tree is exact, and the connection can be closed.
    Done(Box<Snapshot<Tree>>),
    /// The server leads another epoch, or has sent no snapshot.
    Failed,
}

impl Download {
    /// Starts a download from the leader of `epoch`. Also returns the first packet.
    pub fn new(epoch: Epoch) -> (Self, Packet<ZooKeeper>) {
        let info = Packet::Info {
            id: ANONYMOUS_OBSERVER,
            accepted_epoch: Epoch(0),
            is_observer: true,
        };
        (Self { epoch, tree: None }, info)
    }

    /// Handles the leader's next packet.
    pub fn on_packet(&mut self, packet: Packet<ZooKeeper>) -> Progress {
        match (&mut self.tree, packet) {
            (None, Packet::LeaderInfo(epoch)) if epoch == self.epoch => {
                return Progress::Send(Packet::AckEpoch {
                    current_epoch: None,
                    last_zxid: snapshot_request(epoch),
                });
            }
            (None, Packet::Snap(snapshot)) => self.tree = Some(Arc::unwrap_or_clone(snapshot)),
            (None, _) => return Progress::Failed,
            // An observer receives only committed transactions, in either form.
            (Some(tree), Packet::Proposal(entry) | Packet::Inform(entry)) => {
                ZooKeeper::roll_forward(tree, [&entry]);
            }
            (Some(tree), Packet::NewLeader(..)) => return Progress::Done(Box::new(tree.clone())),
            (Some(_), _) => {}
        }
        Progress::Wait
    }
}

/// The first difference between two trees.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Difference {
    /// Only the leader has this znode.
    #[error("this server lacks the znode {0:?}")]
    Missing(String),
    /// Only this server has this znode.
    #[error("ZooKeeper lacks the znode {0:?}")]
    Extra(String),
    /// The named part of this znode differs.
    #[error("the {1} of the znode {0:?} differs")]
    Content(String, &'static str),
    /// A znode has changed without a transaction.
    #[error("the memory of this server is corrupt: {0}")]
    Corrupt(#[from] CorruptZnode),
}

/// Applies the rest of `history` to both trees, and compares all znodes. This can take seconds.
///
/// # Errors
/// Returns the first difference.
pub fn compare(
    history: &History<ZooKeeper>,
    mut own: Snapshot<Tree>,
    mut theirs: Snapshot<Tree>,
) -> Result<(), Difference> {
    for tree in [&mut own, &mut theirs] {
        ZooKeeper::roll_forward(tree, history.after(tree.zxid));
    }
    if let Some((path, _)) = theirs.state.walk().find(|it| !own.state.contains(&it.0)) {
        return Err(Difference::Missing(path));
    }
    if let Some((path, _)) = own.state.walk().find(|it| !theirs.state.contains(&it.0)) {
        return Err(Difference::Extra(path));
    }
    for (znode, (_, other)) in own.state.walk_verified().zip(theirs.state.walk()) {
        let (path, node, _) = znode?;
        if let Some(part) = differing_part(&node, &other).filter(|_| !is_local(&path)) {
            return Err(Difference::Content(path, part));
        }
    }
    Ok(())
}

fn differing_part(one: &Node<'_>, other: &Node<'_>) -> Option<&'static str> {
    let pzxid = other.numbers.pzxid;
    if one.data[..] != other.data[..] {
        Some("data")
    } else if one.acl != other.acl {
        Some("ACL")
    } else if (Metadata {
        pzxid,
        ..one.numbers
    }) != other.numbers
    {
        Some("stat")
    } else {
        // ZooKeeper 3.5 can leave this field too low. That is not harmless: the digest covers it,
        // so a server that differs would stop serving under a keepright leader.
        (one.numbers.pzxid != pzxid).then_some("pzxid")
    }
}

/// Returns whether each ZooKeeper server writes this znode on its own, without a transaction.
fn is_local(path: &str) -> bool {
    path == CONFIG || (path.starts_with("/zookeeper/quota/") && path.ends_with("/zookeeper_stats"))
}
