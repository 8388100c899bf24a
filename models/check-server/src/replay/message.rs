//! Finds the transactions in a message between servers, and describes the message.

use keepright_data::znode::Txn;
use keepright_service::{PeerMsg, TreePayload};
use keepright_zab::{Difference, Entry, Message};
use std::sync::Arc;

/// What a description shows of the transactions in a message.
#[derive(Clone, Copy)]
pub enum Detail {
    /// Their zxids, operations and paths.
    Operations,
    /// Only their zxids, so that the description contains no client data.
    Zxids,
}

/// Describes a message on one line.
pub fn describe(message: &PeerMsg, detail: Detail) -> String {
    let whole = message.to_string();
    let name = whole.split('(').next().unwrap_or_default();
    match (detail, entries(message)) {
        (Detail::Operations, _) | (_, []) => whole,
        (Detail::Zxids, [only]) => format!("{name}({})", only.zxid),
        (Detail::Zxids, [first, .., last]) => format!("{name}({} to {})", first.zxid, last.zxid),
    }
}

/// Returns the transactions that a message contains.
pub fn entries(message: &PeerMsg) -> &[Entry<Arc<Txn>>] {
    let PeerMsg::Zab(message) = message else {
        return &[];
    };
    match message {
        Message::Propose(keepright_zab::Proposal { batch, .. })
        | Message::Inform(keepright_zab::Proposal { batch, .. }) => batch,
        Message::Sync(sync) => entries_of(&sync.step),
        Message::AckEpoch(ack) => ack.newer.as_deref().map_or(&[], entries_of),
        Message::RepairResponse(response) => response.step.as_ref().map_or(&[], entries_of),
        _ => &[],
    }
}

fn entries_of(step: &Difference<TreePayload>) -> &[Entry<Arc<Txn>>] {
    match step {
        Difference::Diff { entries, .. } | Difference::Snap { entries, .. } => entries,
        Difference::Trunc { .. } => &[],
    }
}
