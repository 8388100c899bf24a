//! Values that are derived once from a ghost state: the possible histories, their lineages, and
//! which of them are committed.

use crate::Writes;
use crate::ghost::{EpochStart, Ghost};
use crate::state::SERVERS;
use crate::universe::Universe;
use types::persistent::Vector;
use types::quorum::ServerSet;
use types::{Epoch, EpochId, Zxid};
use zab::{Difference, Entry, EpochRecord, History, Lineage, Snapshot};

/// A ghost state with its derived values.
pub struct Facts {
    pub universe: Universe,
    pub ghost: Ghost,
    /// Every history that a server can have.
    histories: Vec<KnownHistory>,
}

/// A prefix of the history of some leader.
pub struct KnownHistory {
    pub end: Zxid,
    pub history: History<Writes>,
    /// The forms in which a server can store this history: in full, or with a committed prefix in a
    /// snapshot.
    pub forms: Vec<History<Writes>>,
    /// The lineage of the epochs that have transactions in this history.
    pub lineage: Lineage,
    pub is_committed: bool,
}

impl Facts {
    pub fn of(universe: Universe, ghost: Ghost) -> Self {
        let known_history = |end: Zxid| {
            let mut zxids: Vec<_> = ghost.back_from(end).collect();
            zxids.reverse();
            let mut history = History::default();
            for zxid in zxids {
                history.append(zxid, ghost.txn(zxid));
            }
            KnownHistory {
                end,
                lineage: lineage(&ghost, end),
                forms: if universe.snapshots {
                    forms(&ghost, &history)
                } else {
                    vec![history.clone()]
                },
                history,
                is_committed: ghost.is_committed(end, Epoch(u32::MAX)),
            }
        };
        Self {
            histories: ghost.ends().map(known_history).collect(),
            ghost,
            universe,
        }
    }

    pub fn known_histories(&self) -> &[KnownHistory] {
        &self.histories
    }

    /// Returns the history that ends at `end`, if one exists.
    pub fn known_history(&self, end: Zxid) -> Option<&KnownHistory> {
        self.histories
            .iter()
            .find(|known_history| known_history.end == end)
    }

    /// Returns the lineage of a server that has joined `epoch`.
    pub fn lineage_of(&self, epoch: Epoch) -> Option<Lineage> {
        let initial = self.ghost.epoch_start(epoch)?.initial;
        let known = &self.known_history(initial)?.lineage;
        let mut terms = known.records().to_vec();
        terms.push(term(epoch, initial));
        Some(Lineage::of(terms))
    }

    /// Returns the lineages of all epochs whose initial history ends at `end`.
    pub fn lineages_from(&self, end: Zxid) -> impl Iterator<Item = Lineage> + '_ {
        let begun = self.ghost.started_epochs();
        let from = begun.filter(move |(_, begun)| begun.initial == end);
        from.filter_map(|(epoch, _)| self.lineage_of(epoch))
    }
}

/// Returns a history with every possible snapshot and every possible number of retained
/// transactions before the snapshot.
fn forms(ghost: &Ghost, history: &History<Writes>) -> Vec<History<Writes>> {
    let mut all = vec![history.clone()];
    let end = history.last_zxid();
    let committed = |zxid: &Zxid| ghost.is_committed(*zxid, Epoch(u32::MAX));
    for zxid in ghost.back_from(end).filter(committed) {
        for kept_after in ghost.back_from(zxid).chain([Zxid::ZERO]) {
            let mut form = history.clone();
            form.compact(snapshot_at(history, zxid), 0, kept_after);
            all.push(form);
        }
    }
    all
}

/// Returns the snapshot of a history at `zxid`.
pub fn snapshot_at(history: &History<Writes>, zxid: Zxid) -> Snapshot<Vector<Entry<u8>>> {
    let mut state = history.snapshot().state.clone();
    let entries = history.after(history.snapshot().zxid);
    state.extend(entries.take_while(|entry| entry.zxid <= zxid).cloned());
    Snapshot { zxid, state }
}

fn lineage(ghost: &Ghost, end: Zxid) -> Lineage {
    let mut epochs: Vec<_> = ghost.back_from(end).map(Zxid::epoch).collect();
    epochs.dedup();
    let terms = epochs.into_iter().rev().filter_map(|epoch| {
        let epoch_start = ghost.epoch_start(epoch)?;
        Some(term(epoch, epoch_start.initial))
    });
    Lineage::of(terms.collect())
}

fn term(epoch: Epoch, after: Zxid) -> EpochRecord {
    EpochRecord {
        epoch,
        id: EpochId::NONE,
        after,
        voters: SERVERS.into_iter().collect::<ServerSet>(),
    }
}

/// Returns each SNAP that the leader of an epoch can send, with the part of the initial history
/// that follows the snapshot.
pub fn snapshots_of(facts: &Facts, epoch: Epoch) -> Vec<Difference<Writes>> {
    let begun = facts.ghost.epoch_start(epoch);
    let with = |begun: EpochStart| {
        let forms = facts
            .known_history(begun.end)
            .into_iter()
            .flat_map(one_of_each_snapshot);
        let some = forms.filter(|form| form.snapshot().zxid > Zxid::ZERO);
        some.map(move |form| match form.up_to_snapshot() {
            Difference::Snap { snapshot, .. } => Difference::Snap {
                entries: between(facts, snapshot.zxid, begun.initial),
                snapshot,
            },
            other => other,
        })
    };
    begun.into_iter().flat_map(with).collect()
}

/// Returns the transactions after `after` in the history that ends at `end`.
pub fn between(facts: &Facts, after: Zxid, end: Zxid) -> Vec<Entry<u8>> {
    let known_history = facts.known_history(end);
    let entries =
        known_history.map(|known_history| known_history.history.after(after).cloned().collect());
    entries.unwrap_or_default()
}

/// Returns the form of a history without a snapshot, and one form for each possible snapshot.
pub fn one_of_each_snapshot(
    known_history: &KnownHistory,
) -> impl Iterator<Item = &History<Writes>> {
    let is_least = |form: &&History<Writes>| {
        let snapshot = form.snapshot().zxid;
        form.start() == snapshot || snapshot == Zxid::ZERO
    };
    known_history.forms.iter().filter(is_least)
}
