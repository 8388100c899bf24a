//! Lets the transfer of a snapshot outlast the epoch in which it began.
//!
//! A snapshot is committed, so it stays valid under every later leader. Its sender therefore
//! finishes the transfer after it has stepped down, and the receiver [reports](Awaited) its progress
//! to all peers. A new leader waits meanwhile, and then sends only the later transactions. The
//! receiver joins both parts. Its actor gets the SNAP that the new leader would have sent if it had
//! compacted its log at the earlier snapshot.
//!
//! The new leader may have a much faster link, so it waits only after a `Trial`.
//!
//! Spec: `spec/server/server.md`.

use super::encoding::{Logged, TransferId};
use keepright_data::znode::Tree;
use keepright_service::{PeerMsg, TreePayload};
use keepright_types::{EpochId, ServerId, Zxid};
use keepright_zab::{Difference, EpochRecord, History, Lineage, Message, Snapshot, SyncStep};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The longest duration of a [`Trial`], which leaves time for QUIC's slow start.
const TRIAL_TIME: Duration = Duration::from_millis(1500);
/// The factor by which a trial must exceed the rate of the earlier transfer. Two senders that share
/// the receiver's narrow link cannot reach it.
const TRIAL_FACTOR: f64 = 2.0;

/// What the transport knows about the sender of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Presence {
    Responding,
    Silent,
    /// It has no connection, or its process has ended.
    Gone,
}

/// The state of the snapshot that a server waits for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Awaited {
    /// The snapshot is arriving.
    Arriving {
        /// The server that sends it.
        sender: ServerId,
        /// The id of that server's transfer.
        id: TransferId,
        /// Another server that must wait, because its recent `Trial` has failed.
        slower: Option<ServerId>,
        /// Whether the sender is silent. All others then wait until it returns or is given up.
        is_silent: bool,
    },
    /// The snapshot has arrived, but the actor has not adopted it.
    Complete(Base),
}

/// The transfer of a second snapshot, which the receiver only measures.
pub(super) struct Trial {
    pub(super) sender: ServerId,
    pub(super) id: TransferId,
    /// The bytes that have arrived, and whether the transfer has ended.
    pub(super) bytes: usize,
    pub(super) is_complete: bool,
    /// The end of the trial, and the bytes that must arrive until then.
    goal: Option<(Instant, f64)>,
}

impl Trial {
    pub(super) fn new(sender: ServerId, id: TransferId) -> Self {
        Self {
            sender,
            id,
            bytes: 0,
            is_complete: false,
            goal: None,
        }
    }

    /// Returns whether this transfer is much faster than the earlier one, once that is known. The
    /// first call must give the `rate` of the earlier one, in bytes per second.
    pub(super) fn is_faster(&mut self, now: Instant, rate: f64) -> Option<bool> {
        let needed = TRIAL_FACTOR * rate * TRIAL_TIME.as_secs_f64();
        let (end, needed) = *self.goal.get_or_insert((now + TRIAL_TIME, needed));
        let is_faster = self.is_complete || self.bytes as f64 > needed;
        (is_faster || now >= end).then_some(is_faster)
    }
}

/// Identifies the history in a SNAP.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Base {
    pub(super) snapshot: Zxid,
    pub(super) end: Zxid,
    /// The epoch that has proposed `end`. Its id shows whether two servers mean the same transaction.
    pub(super) epoch: EpochRecord,
}

/// A SNAP that has arrived.
pub(super) struct Kept {
    pub(super) base: Base,
    pub(super) tree: Tree,
    pub(super) entries: Vec<Logged>,
}

/// The parts of a SNAP.
struct Snap<'a> {
    sync: &'a SyncStep<TreePayload>,
    snapshot: &'a Snapshot<Tree>,
    entries: &'a [Logged],
}

impl<'a> Snap<'a> {
    fn of(message: &'a PeerMsg) -> Option<Self> {
        let PeerMsg::Zab(Message::Sync(sync)) = message else {
            return None;
        };
        let Difference::Snap { snapshot, entries } = &sync.step else {
            return None;
        };
        Some(Self {
            sync,
            snapshot,
            entries,
        })
    }

    fn end(&self) -> Zxid {
        self.entries.last().map_or(self.snapshot.zxid, |it| it.zxid)
    }
}

/// Returns whether a message is a leader's SNAP.
pub(crate) fn is_snapshot(message: &PeerMsg) -> bool {
    Snap::of(message).is_some()
}

/// Returns the epoch that has proposed `zxid`, if it has an id.
fn epoch_of(lineage: &Lineage, zxid: Zxid) -> Option<&EpochRecord> {
    let record = lineage.epoch_of(zxid)?;
    (record.epoch == zxid.epoch() && record.id != EpochId::NONE).then_some(record)
}

impl Kept {
    /// Returns `None` for any other message, and if a later leader could not identify the history.
    pub(super) fn of(message: &PeerMsg) -> Option<Self> {
        let snap = Snap::of(message)?;
        Some(Self {
            base: Base {
                snapshot: snap.snapshot.zxid,
                end: snap.end(),
                epoch: epoch_of(&snap.sync.lineage, snap.end())?.clone(),
            },
            tree: snap.snapshot.state.clone(),
            entries: snap.entries.to_vec(),
        })
    }
}

impl Base {
    /// Returns the part of a SNAP that follows this base, with an empty tree in place of the base.
    /// Returns `None` unless the sender's `history` continues the base.
    pub(super) fn rest_of(
        &self,
        message: &PeerMsg,
        history: &History<TreePayload>,
    ) -> Option<PeerMsg> {
        let snap = Snap::of(message)?;
        let is_continued = history.contains(self.end)
            && history.contains(snap.end())
            && epoch_of(&snap.sync.lineage, self.end) == Some(&self.epoch);
        is_continued.then_some(())?;
        let entries = history.after(self.end);
        let entries = entries.take_while(|it| it.zxid <= snap.end());
        let snapshot = Arc::new(Snapshot {
            zxid: self.snapshot,
            state: Tree::default(),
        });
        Some(PeerMsg::Zab(Message::Sync(SyncStep {
            epoch: snap.sync.epoch,
            step: Difference::Snap {
                snapshot,
                entries: entries.cloned().collect(),
            },
            lineage: snap.sync.lineage.clone(),
        })))
    }
}
