//! What follows from a chronicle, found once: histories with their lineages, and what is committed.

use crate::Writes;
use crate::ghost::{Ghost, SERVERS};
use crate::universe::Universe;
use types::persistent::Vector;
use types::quorum::ServerSet;
use types::{Epoch, EpochId, Zxid};
use zab::{Entry, EpochRecord, History, Lineage, Snapshot};

pub struct Facts {
    pub universe: Universe,
    pub ghost: Ghost,
    /// Every history that there can be.
    histories: Vec<KnownHistory>,
}

/// A history as a leader has made it.
pub struct KnownHistory {
    pub end: Zxid,
    pub history: History<Writes>,
    /// The same as servers may have it: whole, or with a part of what is committed in a snapshot.
    pub forms: Vec<History<Writes>>,
    /// The epochs that it has transactions of.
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
                forms: match universe.snapshots {
                    true => forms(&ghost, &history),
                    false => vec![history.clone()],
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

    /// The history that ends there, if there is one.
    pub fn known_history(&self, end: Zxid) -> Option<&KnownHistory> {
        self.histories
            .iter()
            .find(|known_history| known_history.end == end)
    }

    /// The lineage of a server that has taken over an epoch.
    pub fn lineage_of(&self, epoch: Epoch) -> Option<Lineage> {
        let initial = self.ghost.beginning(epoch)?.initial;
        let known = &self.known_history(initial)?.lineage;
        let mut terms = known.records().to_vec();
        terms.push(term(epoch, initial));
        Some(Lineage::of(terms))
    }

    /// The lineages of all epochs that go on from `end`.
    pub fn lineages_from(&self, end: Zxid) -> impl Iterator<Item = Lineage> + '_ {
        let begun = self.ghost.begun();
        let from = begun.filter(move |(_, begun)| begun.initial == end);
        from.filter_map(|(epoch, _)| self.lineage_of(epoch))
    }
}

/// A history with every snapshot that it may have, and everything that may be kept before that.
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

/// What the service makes of a history up to there.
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
        let beginning = ghost.beginning(epoch)?;
        Some(term(epoch, beginning.initial))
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
