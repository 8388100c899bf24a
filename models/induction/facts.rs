//! Values that are derived once from a ghost state: the possible histories, their lineages, and
//! which of them are committed.

use crate::ghost::Ghost;
use crate::state::SERVERS;
use crate::universe::Universe;
use types::persistent::Vector;
use types::{Epoch, EpochId, Zxid};
use verification::Writes;
use zab::{Difference, Entry, EpochRecord, History, Lineage, Snapshot};

/// A ghost state with its derived values.
pub struct Facts {
    pub universe: Universe,
    pub ghost: Ghost,
    /// Every history that a server can have, ordered by its last zxid.
    pub histories: Vec<KnownHistory>,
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
            let zxids: Vec<_> = ghost.back_from(end).collect();
            let mut history = History::default();
            for zxid in zxids.into_iter().rev() {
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

    /// Returns the history that ends at `end`, if one exists.
    pub fn history(&self, end: Zxid) -> Option<&KnownHistory> {
        self.histories.iter().find(|known| known.end == end)
    }

    /// Returns the forms in which a server can store the history that ends at `end`.
    pub fn forms(&self, end: Zxid) -> &[History<Writes>] {
        self.history(end).map_or(&[], |known| &known.forms)
    }

    /// Returns whether `lineage` is that of the history that ends at `end`.
    pub fn is_lineage(&self, end: Zxid, lineage: &Lineage) -> bool {
        self.history(end).map(|known| &known.lineage) == Some(lineage)
    }

    /// Returns the lineage of a server that has joined `epoch`.
    pub fn lineage_of(&self, epoch: Epoch) -> Option<Lineage> {
        let initial = self.ghost.epoch_start(epoch)?.initial;
        let earlier = self.history(initial)?.lineage.records();
        Some(Lineage::of([earlier, &[record(epoch, initial)]].concat()))
    }

    /// Returns the lineages of all epochs whose initial history ends at `end`.
    pub fn lineages_from(&self, end: Zxid) -> impl Iterator<Item = Lineage> + '_ {
        let started = self.ghost.started_epochs();
        let from = started.filter(move |(_, start)| start.initial == end);
        from.filter_map(|(epoch, _)| self.lineage_of(epoch))
    }

    /// Returns the transactions after `after` in the history that ends at `end`.
    pub fn between(&self, after: Zxid, end: Zxid) -> Vec<Entry<u8>> {
        let entries = |known: &KnownHistory| known.history.after(after).cloned().collect();
        self.history(end).map_or(Vec::new(), entries)
    }

    /// Returns the DIFF from `after` to the history that ends at `end`.
    pub fn diff(&self, after: Zxid, end: Zxid) -> Difference<Writes> {
        let entries = self.between(after, end);
        Difference::Diff { after, entries }
    }

    /// Returns each SNAP that the leader of an epoch can send, with the part of the initial history
    /// that follows the snapshot.
    pub fn snapshots_of(&self, epoch: Epoch) -> Vec<Difference<Writes>> {
        let Some(start) = self.ghost.epoch_start(epoch) else {
            return Vec::new();
        };
        let whole = self.history(start.end).into_iter();
        let forms = whole.flat_map(KnownHistory::one_of_each_snapshot);
        let forms = forms.filter(|form| form.snapshot().zxid > Zxid::ZERO);
        let snap = |form: &History<Writes>| Difference::Snap {
            snapshot: form.snapshot().clone().into(),
            entries: self.between(form.snapshot().zxid, start.initial),
        };
        forms.map(snap).collect()
    }
}

impl KnownHistory {
    /// Returns the form without a snapshot, and one form for each possible snapshot.
    pub fn one_of_each_snapshot(&self) -> impl Iterator<Item = &History<Writes>> {
        self.forms.iter().filter(|form| {
            let snapshot = form.snapshot().zxid;
            form.start() == snapshot || snapshot == Zxid::ZERO
        })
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
    let record = |epoch| Some(record(epoch, ghost.epoch_start(epoch)?.initial));
    Lineage::of(epochs.into_iter().rev().filter_map(record).collect())
}

fn record(epoch: Epoch, after: Zxid) -> EpochRecord {
    EpochRecord {
        epoch,
        id: EpochId::NONE,
        after,
        voters: SERVERS.into_iter().collect(),
    }
}
