//! What a server has for good: the beginning of its history that nothing on its way to it can take away.
//!
//! Spec: `spec/12-unbounded-model.md`, "The quotient". What it must never do: count a transaction that a step could still remove.

use crate::zab::node::Node;
use crate::zab::state::Writes;
use smallvec::SmallVec;
use types::Zxid;
use zab::{Difference, Entry, Message, Role, Stage, State, Storage};

/// A beginning of a history.
pub type StablePrefix = SmallVec<[Entry<u8>; 4]>;

/// What all histories of a server begin with, and all that it may be given.
pub fn stable_prefix(node: &Node) -> StablePrefix {
    let process = &node.process;
    let mut stable_prefix: StablePrefix = whole(&process.disk).cloned().collect();
    let memory = process.state.as_ref().map(State::storage);
    for storage in memory.into_iter().chain(&process.unsaved) {
        share(&mut stable_prefix, whole(storage));
    }
    for envelope in &node.inbox {
        match &envelope.message {
            Message::Sync(zab::SyncStep { step, .. }) => survive(&mut stable_prefix, step),
            Message::AckEpoch(zab::AckEpoch {
                newer: Some(step), ..
            }) => survive(&mut stable_prefix, step),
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
    // A leader that waits for more promises may still take over a history that it was told of.
    if let Some(Role::Leading(leader)) = process.state.as_ref().map(State::role)
        && let Stage::NewEpoch { reports, .. } = &leader.stage
    {
        for step in reports.values().filter_map(|report| report.newer.as_ref()) {
            survive(&mut stable_prefix, step);
        }
    }
    stable_prefix
}

/// Every transaction of a history.
fn whole(storage: &Storage<Writes>) -> impl Iterator<Item = &Entry<u8>> {
    let snapshot = storage.history.snapshot();
    let later = storage.history.after(snapshot.zxid);
    snapshot.state.iter().chain(later)
}

/// Keeps what another history begins with, too.
fn share<'a>(stable_prefix: &mut StablePrefix, other: impl Iterator<Item = &'a Entry<u8>>) {
    let same = other
        .zip(&*stable_prefix)
        .take_while(|(a, b)| a == b)
        .count();
    stable_prefix.truncate(same);
}

fn end(stable_prefix: &mut StablePrefix, last: Zxid) {
    stable_prefix.retain(|entry| entry.zxid <= last);
}

/// Keeps what stays whatever a step makes of the history.
fn survive(stable_prefix: &mut StablePrefix, step: &Difference<Writes>) {
    match step {
        Difference::Diff { after, .. } => end(stable_prefix, *after),
        Difference::Trunc { to, .. } => end(stable_prefix, *to),
        Difference::Snap { snapshot, entries } => {
            share(stable_prefix, snapshot.state.iter().chain(entries));
        }
    }
}
