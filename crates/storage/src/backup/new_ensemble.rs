//! Starts a new ensemble from the data of an old one, for `restore`.
//!
//! The data may lack transactions that the old ensemble acknowledged, so nothing that depends on
//! the old ensemble may continue:
//!
//! * The ensemble id is new, so old and new servers reject each other.
//! * All sessions end, and their ephemerals are deleted. A client cannot keep a lock that the data
//!   no longer shows.
//! * The secret is erased, and the first leader generates another. No old session password is valid
//!   afterwards, not even that of a session that the data does not contain.
//! * The epoch jumps ahead, so zxids keep increasing for clients that have seen lost transactions.
//! * The stored membership is erased, so the members come from the configuration file again.
//!
//! Spec: `spec/server/tools.md`, `spec/extensions/lineage.md`. Differs from ZooKeeper: D130 in
//! `spec/deviations.toml`.

use crate::backup::BackupError;
use crate::directory::data_dir::DataDir;
use crate::directory::examined_dir::ExaminedDir;
use crate::directory::layout::Layout;
use crate::error::StorageError;
use crate::recovery::OnCorruption;
use crate::zookeeper::{ZooKeeperCodec, replay};
use keepright_data::znode;
use keepright_data::znode::{CONFIG, Data, SessionId, Tree, Txn, TxnBody};
use keepright_service::TreePayload;
use keepright_service::sessions::secret;
use keepright_types::{Epoch, EpochId, ServerId, Zxid};
use keepright_zab::{DiskState, EnsembleId, EpochRecord, History, Lineage, Snapshot, Storage};
use std::path::PathBuf;

/// By default, a new ensemble starts this many epochs after its data. The old ensemble would have
/// needed an election every 30 seconds for a month to get that far.
const EPOCH_GAP: u32 = 100_000;
/// The highest epoch in which a new ensemble may start. Clients compare zxids as signed numbers,
/// and the first leader needs one more epoch.
pub(crate) const MAX_FIRST_EPOCH: Epoch = Epoch(i32::MAX as u32 - 1);

/// A description of a new ensemble, for the operator.
#[derive(Clone, Copy, Debug)]
pub struct Summary {
    /// The id of the new ensemble.
    pub id: EnsembleId,
    /// The last transaction of the old ensemble that the new one includes.
    pub last: Zxid,
    /// The last transaction that the old files mention, if they lack it.
    pub missing_through: Option<Zxid>,
    /// The number of znodes in the new ensemble.
    pub znodes: usize,
    /// The number of sessions that end.
    pub sessions: usize,
    /// The number of ephemeral znodes that are deleted.
    pub ephemerals: usize,
}

/// Returns the default first epoch for data that has accepted the epoch `accepted`. Near the end of
/// the range, the gap shrinks so that half of the remaining epochs stay available for elections.
pub(crate) fn default_epoch(accepted: Epoch) -> Epoch {
    let remaining = MAX_FIRST_EPOCH.0.saturating_sub(accepted.0);
    Epoch(accepted.0 + EPOCH_GAP.min(remaining.div_ceil(2)))
}

/// Returns whether a history contains nothing that a server or a client has written.
pub(crate) fn is_empty(history: &History<TreePayload>) -> bool {
    let znodes = history.snapshot().state.znode_count();
    history.last_zxid() == Zxid::ZERO && znodes <= Tree::default().znode_count()
}

/// Builds the initial state of a new ensemble from the transactions of `old` up to `to`.
///
/// `founder` receives the digest of the new tree, and returns the id of the first epoch. With the
/// leader in that id, empty servers count toward the first quorum.
pub(crate) fn derive(
    old: &Storage<TreePayload>,
    to: Zxid,
    epoch: Option<Epoch>,
    founder: impl FnOnce(u64) -> EpochId,
) -> Result<(Storage<TreePayload>, Summary), BackupError> {
    let accepted = old.accepted_epoch;
    if accepted >= MAX_FIRST_EPOCH {
        return Err(BackupError::EpochsExhausted(accepted));
    }
    let epoch = epoch.unwrap_or_else(|| default_epoch(accepted));
    if epoch <= accepted || epoch > MAX_FIRST_EPOCH {
        return Err(BackupError::EpochOutOfRange(accepted));
    }
    let (Snapshot { zxid: last, state }, mismatch) = replay(&old.history, to);
    // ZooKeeper's snapshots are fuzzy, so the state is consistent only some transactions later.
    let end = old.history.last_zxid();
    let agrees_later = || replay(&old.history, end).1.is_none();
    let has_later_change = || {
        state
            .walk()
            .any(|(_, node)| node.mzxid.max(node.pzxid) > last)
    };
    if mismatch.is_some_and(|it| it.some_agree || agrees_later())
        || last < end && has_later_change()
    {
        return Err(BackupError::Inconsistent(last));
    }
    let mut tree = state;
    let zxid = Zxid::new(epoch, 1);
    let sessions = tree.sessions().len();
    let znodes_before = tree.znode_count();
    detach(&mut tree, zxid);
    let id = founder(tree.digest());
    let lineage = Lineage::new_ensemble(EpochRecord {
        epoch,
        id,
        after: last,
    })
    .restored();
    let summary = Summary {
        id: lineage.ensemble(),
        last,
        missing_through: old.corruption.as_ref().map(|it| it.end),
        znodes: tree.znode_count(),
        sessions,
        ephemerals: znodes_before - tree.znode_count(),
    };
    let storage = Storage {
        accepted_epoch: epoch,
        current_epoch: epoch,
        history: History::from_snapshot(Snapshot { zxid, state: tree }),
        lineage,
        disk_state: DiskState::Intact,
        ..Storage::default()
    };
    Ok((storage, summary))
}

/// Ends all sessions, and erases the secret and the membership. The changes are ordinary
/// transactions with the same zxid, so they keep the digest and the quotas correct.
fn detach(tree: &mut Tree, zxid: Zxid) {
    let owners = tree.sessions().keys().copied();
    let close = |session| {
        let ephemerals = Vec::new(); // The tree finds them itself.
        (session, 0, TxnBody::CloseSession { ephemerals })
    };
    let mut changes: Vec<_> = owners
        .chain(tree.owners_without_session())
        .map(close)
        .collect();
    for path in [CONFIG, secret::PATH] {
        if let Some(node) = tree.node(path) {
            let body = TxnBody::SetData {
                path: path.to_owned(),
                data: Data::default(),
                // ZooKeeper gives the configuration znode the version -1.
                version: if path == CONFIG {
                    -1
                } else {
                    znode::version_after(node.version)
                },
            };
            // The result must not depend on a clock, so that servers can restore independently.
            changes.push((SessionId::default(), node.mtime, body));
        }
    }
    // A snapshot of a tree that nothing else changes must still have the new zxid.
    changes.push((SessionId::default(), 0, TxnBody::Noop));
    for (session, time, body) in changes {
        let txn = Txn {
            session,
            cxid: 0,
            time,
            body,
            digest: None,
        };
        // These transactions cannot fail, because they refer only to what the tree contains.
        let _ = tree.apply(zxid, &txn);
    }
}

/// Replaces the content of a data directory. After a crash, the directory has either the old or the
/// new history.
pub(crate) fn install(
    dir: &mut DataDir<TreePayload, ZooKeeperCodec>,
    storage: Storage<TreePayload>,
) -> Result<(), StorageError> {
    dir.store.apply(storage)?;
    dir.store.flush()?;
    dir.store.finish()
}

/// A new ensemble that is ready to replace the data of one server (`keepright restore --config zoo.cfg`).
///
/// The value holds the lock of the data directory, so the server cannot start in the meantime.
pub struct ForcedEnsemble {
    dir: DataDir<TreePayload, ZooKeeperCodec>,
    storage: Storage<TreePayload>,
    summary: Summary,
}

impl ForcedEnsemble {
    /// Recovers the data of the stopped server `me`, and derives a new ensemble from its history up
    /// to the first gap. `epoch` overrides the first epoch.
    ///
    /// The ensemble id is random, so the other servers must join with empty directories. They count
    /// toward the first quorum, because the first epoch names `me` as its leader.
    ///
    /// # Errors
    /// Fails if the server is running, if its directory is invalid or has no data, or if `epoch` is
    /// out of range.
    pub fn prepare(
        layout: Layout,
        codec: ZooKeeperCodec,
        me: ServerId,
        epoch: Option<Epoch>,
    ) -> Result<Self, BackupError> {
        // Opening would create the files of an empty server.
        Layout::existing(&layout.data_dir, Some(&layout.log_dir))?;
        if layout.list_snapshots()?.is_empty() && layout.list_logs()?.is_empty() {
            return Err(BackupError::NoData(layout.data_dir));
        }
        Self::of(
            ExaminedDir::read(layout, codec)?.open_with(OnCorruption::Repair)?,
            me,
            epoch,
        )
    }

    pub(crate) fn of(
        dir: DataDir<TreePayload, ZooKeeperCodec>,
        me: ServerId,
        epoch: Option<Epoch>,
    ) -> Result<Self, BackupError> {
        let old = dir.storage();
        let data_dir = &dir.store.layout.data_dir;
        if is_empty(&old.history) && old.corruption.is_none() {
            return Err(BackupError::NoData(data_dir.clone()));
        }
        let failed = |error: getrandom::Error| {
            StorageError::io("generate an id for", data_dir)(error.into())
        };
        let founder = EpochId {
            leader: me,
            incarnation: getrandom::u64().map_err(failed)?,
        };
        let (storage, summary) = derive(old, old.history.last_zxid(), epoch, |_| founder)?;
        Ok(Self {
            dir,
            storage,
            summary,
        })
    }

    /// Returns a description of the new ensemble.
    pub fn summary(&self) -> Summary {
        self.summary
    }

    /// Returns the state of the server in the old ensemble.
    pub fn old(&self) -> &Storage<TreePayload> {
        self.dir.storage()
    }

    /// Keeps a copy of the old data, and then replaces it. Returns the directories of the copy.
    ///
    /// # Errors
    /// Fails if a file system call fails. The directory then has either the old or the new history.
    pub fn commit(mut self) -> Result<Vec<PathBuf>, StorageError> {
        // ZooKeeper may have started while the operator was reading the summary.
        self.dir.store.layout.ensure_no_other_writer()?;
        let copies = self.dir.store.layout.copy_aside()?;
        install(&mut self.dir, self.storage)?;
        Ok(copies)
    }
}
