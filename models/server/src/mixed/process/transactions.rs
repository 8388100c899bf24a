//! The content of the transactions, of which the ZooKeeper actor knows only the zxids.

use crate::mixed::payload::Zxids;
use crate::mixed::zookeeper::Disk;
use keepright_service::ZooKeeper;
use keepright_service::migration::Packet;
use keepright_types::Zxid;
use keepright_wire::znode::{Tree, Txn};
use keepright_zab::{Entry, History, Payload, Snapshot, Storage};
use std::collections::BTreeMap;
use std::sync::Arc;

/// All transactions that the leaders of one run have proposed.
#[derive(Default)]
pub struct Transactions(BTreeMap<Zxid, Proposed>);

struct Proposed {
    previous: Zxid,
    /// The transaction, or `None` for the start of a ZooKeeper leader's epoch.
    txn: Option<Arc<Txn>>,
    tree: Tree,
}

impl Transactions {
    /// Records the new transactions in the history of a keepright server.
    pub fn record(&mut self, history: &History<ZooKeeper>) {
        let mut zxids = history.newest_first(history.last_zxid()).map(|it| it.zxid);
        let mut previous = zxids
            .find(|it| self.0.contains_key(it))
            .unwrap_or(history.start());
        for entry in history.after(previous) {
            self.add(previous, entry.zxid, Some(Arc::clone(&entry.txn)));
            previous = entry.zxid;
        }
    }

    pub(super) fn add(&mut self, previous: Zxid, zxid: Zxid, txn: Option<Arc<Txn>>) {
        let mut tree = self.tree(previous);
        if let Some(txn) = &txn {
            let _ = tree.apply_unwatched(zxid, txn);
        }
        self.0.insert(
            zxid,
            Proposed {
                previous,
                txn,
                tree,
            },
        );
    }

    pub(super) fn tree(&self, zxid: Zxid) -> Tree {
        self.0
            .get(&zxid)
            .map(|it| it.tree.clone())
            .unwrap_or_default()
    }

    pub(super) fn entry(&self, zxid: Zxid) -> Entry<Arc<Txn>> {
        let txn = self.0[&zxid]
            .txn
            .clone()
            .expect("the zxid is not the start of an epoch");
        Entry { zxid, txn }
    }

    /// Returns the transactions of the history that ends at `last`, each with its index.
    pub fn up_to(&self, last: Zxid) -> Vec<(usize, Entry<Arc<Txn>>)> {
        self.log(last)
            .into_iter()
            .map(|it| self.entry(it))
            .enumerate()
            .collect()
    }

    /// Returns the zxids of the history that ends at `last`.
    fn log(&self, last: Zxid) -> Vec<Zxid> {
        let zxids = std::iter::successors(Some(last), |it| Some(self.0.get(it)?.previous));
        let mut log = Vec::from_iter(zxids.filter(|it| it.counter() > 0));
        log.reverse();
        log
    }

    /// Returns what ZooKeeper reads from a directory.
    pub(super) fn disk(&self, storage: &Storage<ZooKeeper>) -> Disk {
        let snapshot = storage.history.snapshot().zxid;
        let mut log = self.log(snapshot);
        log.extend(storage.history.after(snapshot).map(|it| it.zxid));
        Disk {
            accepted: storage.accepted_epoch,
            current: storage.current_epoch,
            log,
            snapshot,
            lists: None,
        }
    }

    /// Returns what keepright reads from a directory.
    pub(super) fn storage(&self, disk: &Disk) -> Storage<ZooKeeper> {
        let zxid = disk.snapshot;
        let mut history = History::from_snapshot(Snapshot {
            zxid,
            state: self.tree(zxid),
        });
        for &later in disk.log.iter().filter(|it| **it > zxid) {
            history.append(later, self.entry(later).txn);
        }
        Storage {
            accepted_epoch: disk.accepted,
            current_epoch: disk.current,
            history,
            ..Storage::default()
        }
    }

    pub(super) fn with_content(&self, packet: Packet<Zxids>) -> Packet<ZooKeeper> {
        convert(
            packet,
            |zxid| self.entry(zxid),
            |it| self.tree(it.state.last().copied().unwrap_or_default()),
        )
    }

    pub(super) fn without_content(&self, packet: Packet<ZooKeeper>) -> Packet<Zxids> {
        convert(
            packet,
            |zxid| Entry { zxid, txn: () },
            |it| self.log(it.zxid),
        )
    }
}

fn convert<A: Payload, B: Payload>(
    packet: Packet<A>,
    entry: impl Fn(Zxid) -> Entry<B::Txn>,
    state: impl Fn(&Snapshot<A::Snapshot>) -> B::Snapshot,
) -> Packet<B> {
    match packet {
        Packet::Snap(it) => Packet::Snap(Arc::new(Snapshot {
            zxid: it.zxid,
            state: state(&it),
        })),
        Packet::Proposal(it) => Packet::Proposal(entry(it.zxid)),
        Packet::Inform(it) => Packet::Inform(entry(it.zxid)),
        Packet::Info {
            id,
            accepted_epoch,
            is_observer,
        } => Packet::Info {
            id,
            accepted_epoch,
            is_observer,
        },
        Packet::LeaderInfo(epoch) => Packet::LeaderInfo(epoch),
        Packet::AckEpoch {
            current_epoch,
            last_zxid,
        } => Packet::AckEpoch {
            current_epoch,
            last_zxid,
        },
        Packet::Diff => Packet::Diff,
        Packet::Trunc(zxid) => Packet::Trunc(zxid),
        Packet::NewLeader(epoch, list) => Packet::NewLeader(epoch, list),
        Packet::UpToDate => Packet::UpToDate,
        Packet::Ack(zxid) => Packet::Ack(zxid),
        Packet::Commit(zxid) => Packet::Commit(zxid),
        Packet::Ping(zxid) => Packet::Ping(zxid),
        Packet::Sync => Packet::Sync,
    }
}
