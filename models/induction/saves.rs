//! Defines the valid sequences of pending saves.
//!
//! Spec: `spec/14-induction.md`.

use crate::Writes;
use crate::facts::{Facts, between, one_of_each_snapshot, snapshots_of};
use crate::lemmas::{self, is_sync_target};
use crate::state::Server;
use types::{Epoch, ServerId, Zxid};
use zab::{Difference, History, Storage};

/// Returns every valid sequence that consists of a disk state followed by pending saves.
pub fn all(facts: &Facts, id: ServerId) -> Vec<Vec<Storage<Writes>>> {
    let mut all: Vec<_> = disks(facts, id)
        .into_iter()
        .map(|disk| vec![disk])
        .collect();
    if facts.universe.pending_saves {
        let mut from = 0;
        while let Some(saves) = all.get(from) {
            let longer = after(facts, id, saves).into_iter().map(|next| {
                let mut saves = saves.clone();
                saves.push(next);
                saves
            });
            all.extend(longer.collect::<Vec<_>>());
            from += 1;
        }
    }
    all
}

/// Returns whether each pending save of a server is a valid successor of the previous one.
pub fn are_ordered(facts: &Facts, server: &Server) -> bool {
    let saves: Vec<_> = server.saves().cloned().collect();
    let mut indexes = 1..saves.len();
    indexes.all(|index| {
        let (before, save) = (&saves[..index], &saves[index]);
        is_promise(&saves[index - 1], save) || steps(facts, server.id, before).contains(save)
    })
}

fn disks(facts: &Facts, id: ServerId) -> Vec<Storage<Writes>> {
    let server_ghost = facts.ghost.server_ghost(id);
    let whole = facts.lineage_of(server_ghost.current());
    let mut all = Vec::new();
    for known_history in facts.known_histories() {
        let mut lineages = vec![known_history.lineage.clone()];
        for other in whole
            .clone()
            .into_iter()
            .chain(facts.lineages_from(known_history.end))
        {
            if !lineages.contains(&other) {
                lineages.push(other);
            }
        }
        for (history, lineage) in each_with_each(&known_history.forms, &lineages) {
            all.push(Storage {
                accepted_epoch: server_ghost.accepted,
                current_epoch: server_ghost.current(),
                history: history.clone(),
                lineage: lineage.clone(),
                ..Storage::default()
            });
        }
    }
    all.retain(|disk| lemmas::is_disk(facts, id, disk));
    all
}

fn each_with_each<'a, A, B>(
    ones: &'a [A],
    others: &'a [B],
) -> impl Iterator<Item = (&'a A, &'a B)> {
    let with = move |one| others.iter().map(move |other| (one, other));
    ones.iter().flat_map(with)
}

/// Returns every valid next save.
fn after(facts: &Facts, id: ServerId, saves: &[Storage<Writes>]) -> Vec<Storage<Writes>> {
    let Some(newest) = saves.last() else {
        return Vec::new();
    };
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
    let known = &facts.ghost;
    let (Some(disk), Some(before)) = (saves.first(), saves.last()) else {
        return Vec::new();
    };
    let last = before.history.last_zxid();
    let with_history = |history| Storage {
        history,
        ..before.clone()
    };
    let mut all: Vec<_> = compacted(facts, &before.history)
        .map(with_history)
        .collect();
    let epoch = before.accepted_epoch;
    let begun = known
        .epoch_start(epoch)
        .filter(|_| disk.accepted_epoch == epoch);
    let (Some(begun), Some(whole)) = (begun, facts.lineage_of(epoch)) else {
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
    let next = match (is_in, begun.leader == id) {
        (true, _) => in_epoch(facts, epoch, last),
        // The leader saves the adopted history once, even if it equals its own history.
        (false, true) if saves.len() > 1 && saves[saves.len() - 2] == *before => Vec::new(),
        (false, true) => adopted(facts, last, begun.initial),
        (false, false) => led(facts, epoch, last),
    };
    for step in next {
        // Transactions in a snapshot cannot be truncated.
        let kept = before.history.snapshot().zxid;
        let Some(history) = before.history.apply(&step, kept) else {
            continue;
        };
        let Some(known_history) = facts.known_history(history.last_zxid()) else {
            continue;
        };
        let lineage = if is_in {
            &whole
        } else {
            &known_history.lineage
        };
        let save = Storage {
            lineage: lineage.clone(),
            ..with_history(history)
        };
        if !all.contains(&save) {
            all.push(save);
        }
    }
    all
}

/// Returns the forms of a history that have a later snapshot.
fn compacted<'a>(
    facts: &'a Facts,
    history: &History<Writes>,
) -> impl Iterator<Item = History<Writes>> + 'a {
    let (start, snapshot) = (history.start(), history.snapshot().zxid);
    let known_history = facts.known_history(history.last_zxid()).into_iter();
    let forms = known_history.flat_map(|known_history| &known_history.forms);
    let later = forms.filter(move |form| form.snapshot().zxid > snapshot && form.start() >= start);
    later.cloned()
}

/// Returns the changes for a server that has joined the epoch: the next transaction, or a snapshot
/// of later transactions.
fn in_epoch(facts: &Facts, epoch: Epoch, last: Zxid) -> Vec<Difference<Writes>> {
    let known = &facts.ghost;
    let mut written = known.written(epoch);
    let next = written.find(|end| *end > last && known.before(*end) == last);
    let next = next.map(|next| Difference::Diff {
        after: last,
        entries: between(facts, last, next),
    });
    let whole = known.end(epoch).and_then(|end| facts.known_history(end));
    let forms = whole.into_iter().flat_map(one_of_each_snapshot);
    let later = forms.filter(|form| form.snapshot().zxid > last);
    let later = later.map(History::up_to_snapshot);
    next.into_iter().chain(later).collect()
}

/// Returns the changes by which a leader adopts the initial history of its epoch.
fn adopted(facts: &Facts, last: Zxid, initial: Zxid) -> Vec<Difference<Writes>> {
    let rest = Difference::Diff {
        after: last,
        entries: between(facts, last, initial),
    };
    let rest = facts.ghost.has(initial, last).then_some(rest);
    let known_history = facts.known_history(initial).into_iter();
    let whole = known_history
        .flat_map(one_of_each_snapshot)
        .map(History::whole);
    rest.into_iter().chain(whole).collect()
}

/// Returns the changes that move a follower one step towards the initial history.
fn led(facts: &Facts, epoch: Epoch, last: Zxid) -> Vec<Difference<Writes>> {
    let Some(begun) = facts.ghost.epoch_start(epoch) else {
        return Vec::new();
    };
    let initial = facts.known_history(begun.initial);
    let step =
        initial.and_then(|known_history| known_history.history.difference(last, begun.initial));
    let snapshots = snapshots_of(facts, epoch).into_iter();
    let is_new = |step: &Difference<Writes>| match step {
        Difference::Snap { snapshot, .. } => snapshot.zxid.max(begun.initial) != last,
        Difference::Diff { .. } | Difference::Trunc { .. } => true,
    };
    step.into_iter().chain(snapshots.filter(is_new)).collect()
}
