//! Computes the stable prefix of a server: the transactions that no message in flight can remove
//! from its history.
//!
//! Spec: `spec/12-unbounded-model.md`.

use crate::zab::state::{Node, Writes};
use smallvec::SmallVec;
use types::Zxid;
use zab::{Difference, Entry, Message, Role, Stage, State, Storage};

/// A prefix of a history.
pub type StablePrefix = SmallVec<[Entry<u8>; 4]>;

/// Returns the longest prefix that is shared by the server's histories (in memory, pending and on
/// disk) and by every history that a message in flight could give it.
pub fn stable_prefix(node: &Node) -> StablePrefix {
    let process = &node.process;
    let mut stable_prefix: StablePrefix = whole(&process.disk).cloned().collect();
    let memory = process.state.as_ref().map(State::storage);
    for storage in memory.into_iter().chain(&process.unsaved) {
        keep_shared(&mut stable_prefix, whole(storage));
    }
    for envelope in &node.inbox {
        match &envelope.message {
            Message::Sync(zab::SyncStep { step, .. }) => keep_surviving(&mut stable_prefix, step),
            Message::AckEpoch(zab::AckEpoch {
                newer: Some(step), ..
            }) => keep_surviving(&mut stable_prefix, step),
            Message::NewLeader(zab::NewLeader { last_zxid, .. }) => {
                end(&mut stable_prefix, *last_zxid)
            }
            Message::Notification(_)
            | Message::FollowerInfo(_)
            | Message::Reject(_)
            | Message::NewEpoch(_)
            | Message::AckEpoch(zab::AckEpoch { newer: None, .. })
            | Message::Propose(_)
            | Message::Ack(_)
            | Message::Commit(_)
            | Message::Inform(_) => {}
        }
    }
    // A leader that is waiting for more promises may still adopt a history that a follower has
    // reported.
    if let Some(Role::Leading(leader)) = process.state.as_ref().map(State::role)
        && let Stage::NewEpoch { reports, .. } = &leader.stage
    {
        for step in reports.values().filter_map(|report| report.newer.as_ref()) {
            keep_surviving(&mut stable_prefix, step);
        }
    }
    stable_prefix
}

/// Returns every transaction of a history, including those in its snapshot.
fn whole(storage: &Storage<Writes>) -> impl Iterator<Item = &Entry<u8>> {
    let snapshot = storage.history.snapshot();
    let later = storage.history.after(snapshot.zxid);
    snapshot.state.iter().chain(later)
}

/// Shortens the prefix to the part that it shares with `other`.
fn keep_shared<'a>(stable_prefix: &mut StablePrefix, other: impl Iterator<Item = &'a Entry<u8>>) {
    let same = other
        .zip(&*stable_prefix)
        .take_while(|(a, b)| a == b)
        .count();
    stable_prefix.truncate(same);
}

fn end(stable_prefix: &mut StablePrefix, last: Zxid) {
    stable_prefix.retain(|entry| entry.zxid <= last);
}

/// Shortens the prefix to the part that survives a synchronization step.
fn keep_surviving(stable_prefix: &mut StablePrefix, step: &Difference<Writes>) {
    match step {
        Difference::Diff { after, .. } => end(stable_prefix, *after),
        Difference::Trunc { to, .. } => end(stable_prefix, *to),
        Difference::Snap { snapshot, entries } => {
            keep_shared(stable_prefix, snapshot.state.iter().chain(entries));
        }
    }
}
