//! Renumbering of epochs and removal of a common prefix, which make the unbounded model finite.
//!
//! The handlers only compare epochs with each other, and never read transactions far behind the end
//! of a history. A state therefore behaves like its renumbered copy, provided that the renumbering
//! preserves the order of all epochs and zxids and is applied to all of them. The unbounded model
//! checks this for each of its steps: it restores large numbers and a [`Prefix`], and runs the
//! handlers again.
//!
//! Spec: `spec/verification/unbounded-model.md`.

use crate::invariants::Record;
use crate::{Process, Writes, transaction};
use std::sync::Arc;
use types::persistent::Vector;
use types::quorum::ServerSet;
use types::{Epoch, EpochId, Zxid};
use zab::lineage::{EnsembleId, Reason};
use zab::{
    Difference, Divergence, Entry, EpochRecord, History, Leader, Lineage, Message, PeerState, Role,
    Snapshot, Stage, State, StateSummary, Storage, Vote,
};

/// An order-preserving mapping of epochs, and a prefix to remove from all histories.
#[derive(Clone, Copy, Debug)]
pub struct Renumbering<F, G> {
    /// The last zxid of the prefix that is removed.
    pub cut: Zxid,
    /// Maps an epoch to its new number.
    pub epoch: F,
    /// Maps an accepted epoch to its new number. If `epoch` does not retain that epoch, this may
    /// round it down to one that is retained.
    pub promised: G,
}

/// Committed transactions that are inserted before all others. This is the inverse of
/// [`Renumbering::cut`]: the zxid zero becomes `last`, and the counters of its epoch continue
/// there.
#[derive(Clone, Copy, Debug)]
pub struct Prefix {
    /// The zxid of the last inserted transaction. Its epoch is already renumbered.
    pub last: Zxid,
    /// The number of inserted transactions that a log retains, at most the counter of `last`. The
    /// others exist only in the snapshot.
    pub retained: u32,
}

/// A [`Renumbering`] that is not generic, so that its methods are compiled once.
struct Erased<'a> {
    cut: Zxid,
    epoch: &'a dyn Fn(Epoch) -> Epoch,
    promised: &'a dyn Fn(Epoch) -> Epoch,
    prefix: Option<Prefix>,
}

impl<F: Fn(Epoch) -> Epoch, G: Fn(Epoch) -> Epoch> Renumbering<F, G> {
    /// Returns a renumbered copy of a server.
    pub fn process(&self, process: &Process) -> Process {
        self.extended_process(process, None)
    }

    /// Returns a renumbered copy of a message. Returns `None` if the message carries a transaction
    /// of the removed prefix, which its recipient has.
    pub fn message(&self, message: &Message<Writes>) -> Option<Message<Writes>> {
        self.extended_message(message, None)
    }

    /// Like [`Self::process`], but also inserts `prefix` into the histories.
    pub fn extended_process(&self, process: &Process, prefix: Option<Prefix>) -> Process {
        self.erased(prefix).renumber_process(process.clone())
    }

    /// Like [`Self::message`], but for servers whose histories start with `prefix`.
    pub fn extended_message(
        &self,
        message: &Message<Writes>,
        prefix: Option<Prefix>,
    ) -> Option<Message<Writes>> {
        self.erased(prefix).renumber_message(message.clone())
    }

    /// Returns a renumbered copy of the record that keeps only the epochs for which `known` is
    /// true. The other epochs can no longer affect an invariant.
    pub fn record(&self, record: &Record<u8>, known: impl Fn(Epoch) -> bool) -> Record<u8> {
        self.erased(None).renumber_record(record.clone(), &known)
    }

    fn erased(&self, prefix: Option<Prefix>) -> Erased<'_> {
        Erased {
            cut: self.cut,
            epoch: &self.epoch,
            promised: &self.promised,
            prefix,
        }
    }
}

impl Erased<'_> {
    fn renumber_process(&self, mut process: Process) -> Process {
        // The storage in memory usually equals the newest save, so it is renumbered only once.
        let newest = process.unsaved.last().unwrap_or(&process.disk);
        let is_saved = process.state.iter().all(|state| state.storage == *newest);
        process.saves_mut().for_each(|save| self.storage(save));
        if let Some(state) = &mut process.state {
            if is_saved {
                state.storage = process.unsaved.last().unwrap_or(&process.disk).clone();
            } else {
                self.storage(&mut state.storage);
            }
            self.volatile_state(state);
        }
        process
    }

    fn renumber_message(&self, mut message: Message<Writes>) -> Option<Message<Writes>> {
        match &mut message {
            Message::Notification(m) => {
                self.promised(&mut m.round.epoch);
                match &mut m.peer_state {
                    PeerState::Looking(vote) => self.vote(vote),
                    PeerState::Asking | PeerState::Following(_) | PeerState::Leading { .. } => {}
                }
            }
            // No model keeps a notice in its network.
            Message::Notice(_) => return None,
            Message::FollowerInfo(m) => self.promised(&mut m.accepted_epoch),
            Message::Reject(m) => {
                self.epoch(&mut m.epoch);
                self.position(&mut m.current_epoch, &mut m.last_zxid);
                self.divergence(&mut m.divergence);
            }
            Message::NewEpoch(m) => {
                self.epoch(&mut m.epoch);
                self.known_lineage(&mut m.lineage, m.last_zxid);
                self.position(&mut m.current_epoch, &mut m.last_zxid);
            }
            Message::AckEpoch(m) => {
                self.epoch(&mut m.epoch);
                self.known_lineage(&mut m.lineage, m.last_zxid);
                self.position(&mut m.current_epoch, &mut m.last_zxid);
                m.newer.iter_mut().for_each(|step| self.difference(step));
            }
            Message::Sync(m) => {
                self.epoch(&mut m.epoch);
                self.difference(&mut m.step);
                self.lineage(&mut m.lineage, Zxid::ZERO);
            }
            Message::NewLeader(m) => {
                self.lineage(&mut m.lineage, m.last_zxid);
                self.position(&mut m.epoch, &mut m.last_zxid);
            }
            Message::Propose(m) => {
                self.position(&mut m.epoch, &mut m.after);
                m.batch = self.batch(&m.batch)?;
            }
            Message::Inform(m) => {
                self.position(&mut m.epoch, &mut m.after);
                m.batch = self.batch(&m.batch)?;
            }
            Message::RepairRequest(_) | Message::RepairResponse(_) => {
                unreachable!("the unbounded model has no corrupt disks")
            }
            Message::Fetch(m) => {
                self.position(&mut m.epoch, &mut m.after);
                self.zxid(&mut m.through);
            }
            Message::Ack(m) => self.position(&mut m.epoch, &mut m.zxid),
            Message::Commit(m) => self.position(&mut m.epoch, &mut m.zxid),
        }
        Some(message)
    }

    fn renumber_record(&self, mut record: Record<u8>, known: &dyn Fn(Epoch) -> bool) -> Record<u8> {
        record.leaders.retain(|(epoch, _)| known(*epoch));
        record.initial.retain(|(epoch, _)| known(*epoch));
        record.proposed.retain(|entry| known(entry.zxid.epoch()));
        for (epoch, _) in &mut record.leaders {
            self.epoch(epoch);
        }
        for (epoch, zxid) in &mut record.initial {
            self.position(epoch, zxid);
        }
        self.entries(&mut record.proposed);
        self.entries(&mut record.delivered);
        record
    }

    fn volatile_state(&self, state: &mut State<Writes>) {
        for mark in state.pending.iter_mut().chain([&mut state.durable]) {
            self.promised(&mut mark.accepted_epoch);
            self.position(&mut mark.current_epoch, &mut mark.last_zxid);
        }
        self.zxid(&mut state.committed);
        for diverged in state.diverged.values_mut() {
            self.divergence(&mut diverged.divergence);
            self.summary(&mut diverged.summary);
            self.promised(&mut diverged.round.epoch);
        }
        match &mut state.role {
            Role::Looking(election) => {
                self.promised(&mut election.round.epoch);
                self.vote(&mut election.vote);
            }
            Role::Following(follower) => {
                self.promised(&mut follower.round.epoch);
                follower.epoch = follower.epoch.map(self.epoch);
                self.summary(&mut follower.leader_summary);
            }
            Role::Leading(leader) => self.leader(leader),
        }
    }

    fn leader(&self, leader: &mut Leader<Writes>) {
        self.promised(&mut leader.round.epoch);
        self.known_lineage(&mut leader.own_lineage, leader.own_summary.last_zxid);
        self.summary(&mut leader.own_summary);
        match &mut leader.stage {
            Stage::Discovery { highest } => self.promised(highest),
            Stage::NewEpoch { epoch, reports } => {
                self.epoch(epoch);
                for report in reports.values_mut() {
                    self.known_lineage(&mut report.lineage, report.last_zxid);
                    self.position(&mut report.current_epoch, &mut report.last_zxid);
                    if let Some(step) = &mut report.newer {
                        self.difference(step);
                    }
                }
            }
            Stage::Broadcast(broadcast) => {
                self.position(&mut broadcast.epoch, &mut broadcast.initial);
                let acked = broadcast.acked.values_mut();
                for zxid in acked.chain(broadcast.recovering.values_mut()) {
                    self.zxid(zxid);
                }
            }
        }
    }

    fn storage(&self, storage: &mut Storage<Writes>) {
        self.promised(&mut storage.accepted_epoch);
        self.epoch(&mut storage.current_epoch);
        self.lineage(&mut storage.lineage, storage.history.last_zxid());
        storage.history = self.history(&storage.history);
    }

    fn history(&self, history: &History<Writes>) -> History<Writes> {
        let entries = || history.entries().iter();
        let later = entries().filter(|entry| entry.zxid > history.snapshot().zxid);
        let snapshot = self.snapshot(history.snapshot(), later);
        let mut entries: Vector<_> = entries().filter_map(|entry| self.entry(entry)).collect();
        let mut start = self.new_zxid(history.start());
        if let Some(prefix) = self.prefix.filter(|_| history.start() == Zxid::ZERO) {
            let zxids = start.0 - u64::from(prefix.retained)..start.0;
            let later = entries;
            start = Zxid(zxids.start);
            let retained = zxids.map(|previous| Entry {
                zxid: Zxid(previous + 1),
                txn: 1,
            });
            entries = retained.chain(later.iter().cloned()).collect();
        }
        History::from_parts(start, entries.clone(), Arc::clone(&snapshot)).unwrap_or_else(|| {
            // Only a mutant creates such a history, for example with a duplicate entry.
            let mut history = History::from_snapshot(snapshot);
            for entry in entries {
                history.append_unchecked(entry);
            }
            history
        })
    }

    /// Renumbers a snapshot that is followed by the transactions `later`. The last reconfiguration
    /// in the removed prefix stays in the snapshot, because it defines the membership.
    fn snapshot<'a>(
        &self,
        snapshot: &'a Snapshot<Vector<Entry<u8>>>,
        later: impl Iterator<Item = &'a Entry<u8>>,
    ) -> Arc<Snapshot<Vector<Entry<u8>>>> {
        let is_change =
            |entry: &&Entry<u8>| entry.zxid <= self.cut && transaction::is_change(entry.txn);
        let all = snapshot.state.iter().chain(later);
        let changes: Vec<_> = all.filter(is_change).collect();
        let last = changes.rchunks(2).take(1).flatten().map(|entry| Entry {
            zxid: Zxid::ZERO,
            txn: entry.txn,
        });
        let state = snapshot.state.iter().filter_map(|entry| self.entry(entry));
        Arc::new(Snapshot {
            zxid: self.new_zxid(snapshot.zxid),
            state: last.chain(state).collect(),
        })
    }

    fn difference(&self, step: &mut Difference<Writes>) {
        match step {
            Difference::Diff { after, entries } => {
                self.zxid(after);
                self.entries(entries);
            }
            Difference::Trunc { from, to } => {
                self.zxid(from);
                self.zxid(to);
            }
            Difference::Snap { snapshot, entries } => {
                *snapshot = self.snapshot(snapshot, entries.iter());
                self.entries(entries);
            }
        }
    }

    /// Renumbers a server's own lineage, which includes its current epoch. `last` is the end of its
    /// history, and must not be renumbered yet.
    fn lineage(&self, lineage: &mut Lineage, last: Zxid) {
        let records = lineage.records();
        let renumbered = records.iter().enumerate().filter_map(|(index, record)| {
            let after = self.new_zxid(record.after);
            let end = records.get(index + 1).map(|next| self.new_zxid(next.after));
            // An epoch whose transactions are all removed is dropped.
            end.is_none_or(|end| after < end).then(|| EpochRecord {
                epoch: (self.epoch)(record.epoch),
                after,
                ..record.clone()
            })
        });
        let mut renumbered: Vec<_> = renumbered.collect();
        // A lineage that describes the whole history also describes the inserted transactions.
        let is_whole = records.first().map_or(last, |first| first.after) == Zxid::ZERO;
        if let Some(prefix) = self.prefix.filter(|_| is_whole) {
            let epoch = prefix.last.epoch();
            let after = Zxid::ZERO;
            match renumbered.first_mut() {
                Some(first) if first.epoch == epoch => first.after = after,
                _ => {
                    let id = EpochId::NONE;
                    let voters = ServerSet::EMPTY;
                    renumbered.insert(
                        0,
                        EpochRecord {
                            epoch,
                            id,
                            after,
                            voters,
                        },
                    );
                }
            }
        }
        if renumbered != records || lineage.ensemble() != EnsembleId::NONE {
            *lineage = Lineage::of(renumbered);
        }
    }

    /// Renumbers the lineage that a server reports for a history that ends at `last`. That zxid
    /// must not be renumbered yet.
    fn known_lineage(&self, lineage: &mut Lineage, last: Zxid) {
        let mut known = lineage.up_to(last);
        self.lineage(&mut known, last);
        *lineage = known.up_to(self.new_zxid(last));
    }

    fn divergence(&self, divergence: &mut Divergence) {
        match &mut divergence.reason {
            Reason::DuplicateEpoch(epoch) => self.epoch(epoch),
            Reason::Committed(zxid) => self.zxid(zxid),
            // The unbounded model has no epoch ids, and therefore no ensemble ids.
            Reason::DisjointQuorums(..) | Reason::OtherEnsemble(..) => {}
        }
        self.zxid(&mut divergence.common);
        self.zxid(&mut divergence.last);
        self.zxid(&mut divergence.other);
    }

    fn vote(&self, vote: &mut Vote) {
        self.position(&mut vote.current_epoch, &mut vote.last_zxid);
        // Zero means that the history has no membership change.
        if vote.change != Zxid::ZERO {
            self.zxid(&mut vote.change);
        }
    }

    fn summary(&self, summary: &mut StateSummary) {
        self.position(&mut summary.current_epoch, &mut summary.last_zxid);
    }

    fn entries(&self, entries: &mut Vec<Entry<u8>>) {
        entries.retain(|entry| entry.zxid > self.cut);
        for entry in entries {
            self.zxid(&mut entry.zxid);
        }
    }

    fn batch(&self, batch: &zab::Batch<u8>) -> Option<zab::Batch<u8>> {
        let [entry] = &**batch else {
            panic!("a model that renumbers must propose one transaction at a time");
        };
        self.entry(entry).map(Into::into)
    }

    /// Returns a renumbered transaction, or `None` if it is in the removed prefix.
    fn entry(&self, entry: &Entry<u8>) -> Option<Entry<u8>> {
        (entry.zxid > self.cut).then(|| Entry {
            zxid: self.new_zxid(entry.zxid),
            txn: entry.txn,
        })
    }

    /// Renumbers an epoch and a zxid.
    fn position(&self, epoch: &mut Epoch, zxid: &mut Zxid) {
        self.epoch(epoch);
        self.zxid(zxid);
    }

    fn epoch(&self, epoch: &mut Epoch) {
        *epoch = (self.epoch)(*epoch);
    }

    fn promised(&self, epoch: &mut Epoch) {
        *epoch = (self.promised)(*epoch);
    }

    fn zxid(&self, zxid: &mut Zxid) {
        *zxid = self.new_zxid(*zxid);
    }

    /// Returns the new value of a zxid. Every zxid in the removed prefix becomes zero, or the end
    /// of the inserted prefix.
    fn new_zxid(&self, zxid: Zxid) -> Zxid {
        let inserted = self.prefix.map_or(Zxid::ZERO, |prefix| prefix.last);
        if zxid == Zxid(u64::MAX) {
            return zxid; // A sentinel, not a transaction.
        } else if zxid <= self.cut {
            return inserted;
        }
        let within = |epoch, last: Zxid| u32::from(last.epoch() == epoch) * last.counter();
        let epoch = (self.epoch)(zxid.epoch());
        let counter = zxid.counter() - within(zxid.epoch(), self.cut) + within(epoch, inserted);
        Zxid::new(epoch, counter)
    }
}
