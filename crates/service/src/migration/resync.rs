//! Replaces a snapshot from ZooKeeper that a keepright leader's history contradicts.
//!
//! Such a snapshot may include transactions that were never committed, or may have the start of an
//! epoch as its zxid. In both cases a keepright leader finds no common zxid, and asks for a
//! truncation that would split the snapshot. The learner then reports an empty history, and
//! receives the whole of the leader's. That is safe, because the leader's discovery is over.
//!
//! Spec: `spec/server/migration.md`.

use crate::migration::{Host, Input, Output};
use keepright_types::{ServerId, Zxid};
use keepright_zab::{AckEpoch, Difference, Lineage, Message, Payload};
use std::sync::Arc;

/// Passes a message from the keepright server `peer` to Zab.
pub(crate) fn on_message<P: Payload>(
    host: &mut impl Host<P>,
    peer: ServerId,
    mut message: Message<P>,
) {
    let state = host.state();
    let storage = host.state().storage();
    if let Message::Sync(sync) = &mut message
        && (state.following(), state.epoch()) == (Some(peer), Some(sync.epoch))
        && storage.current_epoch < sync.epoch
    {
        let history = &storage.history;
        match &mut sync.step {
            Difference::Trunc { from, to }
                if *from == history.last_zxid() && *to < history.snapshot().zxid =>
            {
                let report = AckEpoch {
                    epoch: sync.epoch,
                    current_epoch: storage.current_epoch,
                    last_zxid: Zxid::ZERO,
                    promise: false,
                    lineage: Lineage::default(),
                    disk_state: storage.disk_state,
                    incarnation: storage.incarnation,
                    newer: None,
                    disk_id: storage.disk_id,
                };
                return host.emit(Output::ToPeer(peer, Message::AckEpoch(report)));
            }
            // A leader that has never compacted its history responds without a snapshot.
            Difference::Diff { after, entries }
                if *after == Zxid::ZERO && history.snapshot().zxid > Zxid::ZERO =>
            {
                let snapshot = Arc::default();
                let entries = std::mem::take(entries);
                sync.step = Difference::Snap { snapshot, entries };
            }
            _ => {}
        }
    }
    host.run(Input::Receive(peer, message));
}
