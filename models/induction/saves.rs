//! Defines the valid sequences of pending saves.
//!
//! Spec: `spec/verification/induction.md`.

use crate::facts::{Facts, KnownHistory};
use crate::lemmas::{self, is_sync_target};
use crate::state::Server;
use types::{Epoch, ServerId, Zxid};
use verification::Writes;
use zab::{Difference, History, Lineage, Storage};

/// Returns every valid sequence that consists of a disk state followed by pending saves.
pub fn all(facts: &Facts, id: ServerId) -> Vec<Vec<Storage<Writes>>> {
    let disks = disks(facts, id).into_iter();
    let mut all: Vec<_> = disks.map(|disk| vec![disk]).collect();
    let mut from = 0;
    while facts.universe.pending_saves && from < all.len() {
        for next in after(facts, id, &all[from]) {
            all.push([&all[from][..], &[next]].concat());
        }
        from += 1;
    }
    all
}

/// Returns whether each pending save of a server is a valid successor of the previous one.
pub fn are_ordered(facts: &Facts, server: &Server) -> bool {
    let saves: Vec<_> = server.saves().cloned().collect();
    (1..saves.len()).all(|index| {
        let (before, save) = (&saves[..index], &saves[index]);
        is_promise(&saves[index - 1], save) || steps(facts, server.id, before).contains(save)
    })
}

fn disks(facts: &Facts, id: ServerId) -> Vec<Storage<Writes>> {
    let (accepted_epoch, current_epoch) = (
        facts.ghost.server(id).accepted,
        facts.ghost.server(id).current(),
    );
    let whole = facts.lineage_of(current_epoch);
    let mut all = Vec::new();
    for known in &facts.histories {
        let mut lineages = vec![known.lineage.clone()];
        for other in whole.iter().cloned().chain(facts.lineages_from(known.end)) {
            if !lineages.contains(&other) {
                lineages.push(other);
            }
        }
        for history in &known.forms {
            all.extend(lineages.iter().map(|lineage| Storage {
                accepted_epoch,
                current_epoch,
                history: history.clone(),
                lineage: lineage.clone(),
                ..Storage::default()
            }));
        }
    }
    all.retain(|disk| lemmas::is_disk(facts, id, disk));
    all
}

/// Returns every valid next save after `saves`, which start with the disk.
fn after(facts: &Facts, id: ServerId, saves: &[Storage<Writes>]) -> Vec<Storage<Writes>> {
    let newest = &saves[saves.len() - 1];
    let later = newest.accepted_epoch.0 + 1..=facts.universe.epochs;
    let promises = later.map(|epoch| Storage {
        accepted_epoch: Epoch(epoch),
        ..newest.clone()
    });
    promises.chain(steps(facts, id, saves)).collect()
}

/// Returns whether `save` differs from `before` only by a promise of a later epoch.
fn is_promise(before: &Storage<Writes>, save: &Storage<Writes>) -> bool {
    let promise = Storage {
        accepted_epoch: save.accepted_epoch,
        ..before.clone()
    };
    save.accepted_epoch > before.accepted_epoch && *save == promise
}

/// Returns the valid next saves other than promises. A server synchronizes with an epoch only after
/// its promise is durable.
fn steps(facts: &Facts, id: ServerId, saves: &[Storage<Writes>]) -> Vec<Storage<Writes>> {
    let (disk, before) = (&saves[0], &saves[saves.len() - 1]);
    let (epoch, last) = (before.accepted_epoch, before.history.last_zxid());
    let with = |history, lineage: &Lineage| Storage {
        history,
        lineage: lineage.clone(),
        ..before.clone()
    };
    // The server can take a later snapshot of the same history.
    let (first, snapshot) = (before.history.start(), before.history.snapshot().zxid);
    let forms = facts.forms(last).iter();
    let compacted = forms.filter(|form| form.snapshot().zxid > snapshot && form.start() >= first);
    let mut all = Vec::from_iter(compacted.map(|form| with(form.clone(), &before.lineage)));
    let start = facts
        .ghost
        .epoch_start(epoch)
        .filter(|_| disk.accepted_epoch == epoch);
    let (Some(start), Some(whole)) = (start, facts.lineage_of(epoch)) else {
        return all;
    };
    let is_in = before.current_epoch == epoch;
    if !is_in && is_sync_target(facts, epoch, last) {
        all.push(Storage {
            current_epoch: epoch,
            lineage: whole.clone(),
            ..before.clone()
        });
    }
    let next = match (is_in, start.leader == id) {
        (true, _) => in_epoch(facts, epoch, last, start.end),
        // The leader saves the adopted history once, even if it equals its own history.
        (false, true) if saves.len() > 1 && saves[saves.len() - 2] == *before => Vec::new(),
        (false, true) => adopted(facts, last, start.initial),
        (false, false) => led(facts, epoch, last, start.initial),
    };
    for step in next {
        // Transactions in a snapshot cannot be truncated.
        if let Some(history) = before.history.apply(&step, snapshot)
            && let Some(known) = facts.history(history.last_zxid())
        {
            let save = with(history, if is_in { &whole } else { &known.lineage });
            if !all.contains(&save) {
                all.push(save);
            }
        }
    }
    all
}

/// Returns the changes for a server that has joined the epoch, whose history ends at `end`: the
/// next transaction, or a snapshot of later transactions.
fn in_epoch(facts: &Facts, epoch: Epoch, last: Zxid, end: Zxid) -> Vec<Difference<Writes>> {
    let mut written = facts.ghost.written(epoch);
    let next = written.find(|next| *next > last && facts.ghost.before(*next) == last);
    let next = next.map(|next| facts.diff(last, next));
    let whole = facts.history(end).into_iter();
    let forms = whole.flat_map(KnownHistory::one_of_each_snapshot);
    let later = forms.filter(|form| form.snapshot().zxid > last);
    let later = later.map(History::up_to_snapshot);
    next.into_iter().chain(later).collect()
}

/// Returns the changes by which a leader adopts the initial history of its epoch.
fn adopted(facts: &Facts, last: Zxid, initial: Zxid) -> Vec<Difference<Writes>> {
    let is_prefix = facts.ghost.has(initial, last);
    let rest = is_prefix.then(|| facts.diff(last, initial));
    let whole = facts.history(initial).into_iter();
    let forms = whole.flat_map(KnownHistory::one_of_each_snapshot);
    rest.into_iter().chain(forms.map(History::whole)).collect()
}

/// Returns the changes that move a follower one step towards the initial history.
fn led(facts: &Facts, epoch: Epoch, last: Zxid, initial: Zxid) -> Vec<Difference<Writes>> {
    let target = facts.history(initial);
    let step = target.and_then(|known| known.history.difference(last, initial));
    let snapshots = facts.snapshots_of(epoch).into_iter();
    let is_new = |step: &Difference<Writes>| match step {
        Difference::Snap { snapshot, .. } => snapshot.zxid.max(initial) != last,
        Difference::Diff { .. } | Difference::Trunc { .. } => true,
    };
    step.into_iter().chain(snapshots.filter(is_new)).collect()
}
