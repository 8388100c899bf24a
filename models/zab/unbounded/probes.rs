//! Builds stale and duplicate messages for a server, to check that it ignores the obsolete ones.
//!
//! The search drops an obsolete message, so it never delivers that message in a later state. It
//! would not be enough to deliver the message when it is dropped: an Ack from epoch 1 is dropped
//! when its leader steps down, but it can do harm only once that server leads epoch 2. The messages
//! are therefore built from each state of the recipient.
//!
//! Spec: `spec/verification/unbounded-model.md`.

use crate::bounded::state::Writes;
use std::sync::Arc;
use types::{Epoch, EpochId, Zxid};
use zab::{Difference, DiskState, Entry, Lineage, Message, Snapshot, State};

/// Returns messages of every kind of discovery, synchronization and broadcast. They name the
/// server's epoch or the one before it, and the end of its history or the position before that.
pub fn probes(state: &State<Writes>) -> Vec<Message<Writes>> {
    let storage = state.storage();
    let history = &storage.history;
    let lineage = &storage.lineage;
    let last = history.last_zxid();
    let logged = history.entries().last();
    let previous = history.newest_first(last).nth(1);
    let previous = previous.map_or(history.start(), |entry| entry.zxid);
    let own = state.epoch().unwrap_or(storage.accepted_epoch);
    let mut all = Vec::new();
    for epoch in (own.0.max(2) - 1..=own.0).map(Epoch) {
        let next = Entry {
            zxid: Zxid(last.max(Zxid::new(epoch, 0)).0 + 1),
            txn: 1,
        };
        let sync = |step| {
            let lineage = lineage.clone();
            Message::Sync(zab::SyncStep {
                epoch,
                step,
                lineage,
            })
        };
        all.push(Message::NewEpoch(zab::NewEpoch {
            epoch,
            id: EpochId::NONE,
            current_epoch: Epoch(0),
            last_zxid: last,
            lineage: storage.known_lineage(),
        }));
        all.push(Message::AckEpoch(zab::AckEpoch {
            epoch,
            current_epoch: Epoch(0),
            last_zxid: Zxid::ZERO,
            promise: true,
            lineage: Lineage::default(),
            disk_state: DiskState::Intact,
            incarnation: 0,
            newer: None,
            disk_id: zab::DiskId::NONE,
        }));
        all.push(Message::NewLeader(zab::NewLeader {
            epoch,
            last_zxid: last,
            lineage: lineage.clone(),
            counts: true,
        }));
        let zxid = last;
        let counts = true;
        all.push(Message::Commit(zab::Commit {
            epoch,
            zxid,
            counts,
        }));
        all.push(Message::Ack(zab::Ack::new(epoch, last)));
        let after = last;
        let entries = vec![next.clone()];
        all.push(sync(Difference::Diff { after, entries }));
        if previous < last {
            all.push(Message::Ack(zab::Ack::new(epoch, previous)));
            all.push(sync(Difference::Trunc {
                from: last,
                to: previous,
            }));
            let whole = history.snapshot().state.iter();
            let whole = whole.chain(history.after(history.snapshot().zxid));
            let state = whole.filter(|entry| entry.zxid <= previous).cloned();
            let snapshot = Arc::new(Snapshot {
                zxid: previous,
                state: state.collect(),
            });
            all.push(sync(Difference::Snap {
                snapshot,
                entries: Vec::new(),
            }));
        }
        let duplicate = logged.map(|entry| (previous, entry.clone()));
        for (after, entry) in duplicate.into_iter().chain([(last, next)]) {
            all.push(Message::Inform(zab::Proposal {
                epoch,
                after,
                batch: entry.clone().into(),
                disks: None,
            }));
            all.push(Message::Propose(zab::Proposal {
                epoch,
                after,
                batch: entry.into(),
                disks: None,
            }));
        }
    }
    all
}
