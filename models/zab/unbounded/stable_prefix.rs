//! Computes the stable prefix of a server: the transactions that no message in flight can remove
//! from its history.
//!
//! Spec: `spec/verification/unbounded-model.md`.

use crate::bounded::state::{Inbox, Process, Writes};
use smallvec::SmallVec;
use types::Zxid;
use zab::{Difference, Entry, Message, Role, Stage, State, Storage};

/// A prefix of a history.
pub type StablePrefix = SmallVec<[Entry<u8>; 4]>;

/// Returns the longest prefix that is shared by the server's histories (in memory, pending and on
/// disk) and by every history that a message in flight could give it.
pub fn stable_prefix(process: &Process, inbox: &Inbox) -> StablePrefix {
    let mut prefix: StablePrefix = whole(&process.disk).cloned().collect();
    for storage in storages(process) {
        keep_shared(&mut prefix, whole(storage));
    }
    for envelope in inbox {
        match &envelope.message {
            Message::Sync(sync) => keep_surviving(&mut prefix, &sync.step),
            Message::AckEpoch(report) => report
                .newer
                .iter()
                .for_each(|step| keep_surviving(&mut prefix, step)),
            Message::NewLeader(new_leader) => end(&mut prefix, new_leader.last_zxid),
            Message::Notification(_)
            | Message::FollowerInfo(_)
            | Message::Reject(_)
            | Message::Notice(_)
            | Message::NewEpoch(_)
            | Message::Propose(_)
            | Message::Ack(_)
            | Message::Commit(_)
            | Message::RepairRequest(_)
            | Message::RepairResponse(_)
            | Message::Fetch(_)
            | Message::Inform(_) => {}
        }
    }
    // A leader that is waiting for more promises may still adopt a history that a follower has
    // reported.
    if let Some(Role::Leading(leader)) = process.role()
        && let Stage::NewEpoch { reports, .. } = &leader.stage
    {
        for step in reports.values().filter_map(|report| report.newer.as_ref()) {
            keep_surviving(&mut prefix, step);
        }
    }
    prefix
}

/// Returns the storage values of a server: in memory, pending and on disk.
pub fn storages(process: &Process) -> impl Iterator<Item = &Storage<Writes>> {
    let memory = process.state.iter().map(State::storage);
    memory.chain(&process.unsaved).chain([&process.disk])
}

/// Returns the transactions of the membership change that was trimmed from a server's history.
pub fn trimmed_change(process: &Process) -> impl Iterator<Item = &Entry<u8>> {
    let entries = process.disk.history.snapshot().state.iter();
    entries.take_while(|entry| entry.zxid == Zxid::ZERO)
}

/// Returns every transaction of a history, including those in its snapshot.
fn whole(storage: &Storage<Writes>) -> impl Iterator<Item = &Entry<u8>> {
    let snapshot = storage.history.snapshot();
    let later = storage.history.after(snapshot.zxid);
    snapshot.state.iter().chain(later)
}

/// Shortens the prefix to the part that it shares with `other`.
fn keep_shared<'a>(prefix: &mut StablePrefix, other: impl Iterator<Item = &'a Entry<u8>>) {
    let same = other.zip(&*prefix).take_while(|(a, b)| a == b).count();
    prefix.truncate(same);
}

fn end(prefix: &mut StablePrefix, last: Zxid) {
    prefix.retain(|entry| entry.zxid <= last);
}

/// Shortens the prefix to the part that survives a synchronization step.
fn keep_surviving(prefix: &mut StablePrefix, step: &Difference<Writes>) {
    match step {
        Difference::Diff { after, .. } => end(prefix, *after),
        Difference::Trunc { to, .. } => end(prefix, *to),
        Difference::Snap { snapshot, entries } => {
            keep_shared(prefix, snapshot.state.iter().chain(entries));
        }
    }
}
