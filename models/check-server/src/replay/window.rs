//! Abridges long histories before the invariants are evaluated on them.
//!
//! The protocol's invariants compare all pairs of transactions in every state. That is affordable
//! for the few transactions of a model, but not for thousands. The window therefore omits most old
//! transactions, and it omits the same ones from every history. An invariant that holds for all
//! transactions also holds for a subset, so this causes no false violation.
//!
//! The window always keeps:
//!
//! * the last [`WINDOW_TXNS`] transactions that any server has delivered, and all later ones;
//! * the last transaction of each epoch's initial history;
//! * each transaction that changes the membership;
//! * each old transaction that a server delivers differently from the servers before it.
//!
//! An omitted transaction was checked while it was recent. When another server delivers it later,
//! it is compared once with the first delivery.
//!
//! Spec: `spec/server/journal.md`.

use keepright_data::znode::Txn;
use keepright_properties::invariants::Record;
use keepright_service::TreePayload;
use keepright_service::journal::digest;
use keepright_types::Zxid;
use keepright_types::quorum::Membership;
use keepright_zab::{Change, Entry, History, Payload, Snapshot};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The window keeps at least this many of the most recently delivered transactions, and fewer than
/// twice as many.
pub const WINDOW_TXNS: usize = 12;

/// The payload that the invariants see, in which each transaction is replaced by a 64-bit digest.
/// Collisions are assumed not to occur.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Abridged;

/// The abridged form of a transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Digest {
    digest: u64,
    /// The membership change, which the invariants need in full.
    change: Option<Change>,
}

impl Digest {
    /// Returns the membership that this transaction proposes, if it proposes one.
    fn proposed_membership(&self) -> Option<&Membership> {
        match &self.change {
            Some(Change::Propose(membership)) => Some(membership),
            Some(Change::Activate) | None => None,
        }
    }
}

impl Payload for Abridged {
    type Txn = Digest;
    type Snapshot = keepright_types::persistent::Vector<Entry<Digest>>;

    fn change(txn: &Digest) -> Option<Change> {
        txn.change.clone()
    }

    fn membership(shown: &Self::Snapshot) -> Option<Membership> {
        let mut newest_first = shown.iter().rev();
        newest_first.find_map(|entry| entry.txn.proposed_membership().cloned())
    }
}

/// The set of transactions that the invariants see, and a record of the omitted ones.
#[derive(Default)]
pub struct Window {
    /// The history up to this zxid predates the journals and is assumed to be correct.
    given: Zxid,
    /// All transactions after this zxid are kept.
    base: Zxid,
    /// The transactions that are kept regardless of `base`.
    pivots: BTreeSet<Zxid>,
    /// All transactions delivered after [`Self::given`], in order.
    delivered: Vec<Entry<Digest>>,
    pub record: Record<Digest>,
    /// Whether the kept transactions have changed since the histories were last abridged.
    moved: bool,
}

/// Converts a transaction to its abridged form.
fn abridge(entry: &Entry<Arc<Txn>>) -> Entry<Digest> {
    let bytes = postcard::to_vec(&entry.txn).expect("a transaction can be encoded");
    Entry {
        zxid: entry.zxid,
        txn: Digest {
            digest: digest(entry.zxid.0, &bytes),
            change: TreePayload::change(&entry.txn),
        },
    }
}

impl Window {
    /// Assumes that a server's initial history is correct up to its snapshot.
    pub fn give(&mut self, history: &History<TreePayload>) {
        self.given = self.given.max(history.snapshot().zxid);
        self.base = self.base.max(self.given);
    }

    /// Records transactions as proposed although no journal shows their proposal.
    pub fn propose_given<'a>(&mut self, entries: impl Iterator<Item = &'a Entry<Arc<Txn>>>) {
        for entry in entries.filter(|entry| entry.zxid > self.base).map(abridge) {
            insert(&mut self.record.proposed, entry);
        }
    }

    /// Returns the number of transactions committed since the journals began.
    pub fn committed(&self) -> usize {
        self.delivered.len()
    }

    /// Returns the memberships delivered after the first `known` transactions.
    pub fn proposed_after(&self, known: usize) -> impl Iterator<Item = &Membership> {
        let new = self.delivered[known..].iter();
        new.filter_map(|entry| entry.txn.proposed_membership())
    }

    /// Returns the abridged form of a history.
    pub fn view(&self, history: &History<TreePayload>) -> History<Abridged> {
        let from = self.shared(history);
        let old = self.pivots.range(..=from);
        let state = old
            .filter_map(|zxid| self.entry_of(history, *zxid))
            .collect();
        // The transactions that a snapshot covers are taken from the record of deliveries.
        let covered = self.delivered_between(from, history.start()).to_vec();
        let own = history.after(from).map(abridge);
        let snapshot = Snapshot { zxid: from, state };
        History::from_parts(from, covered.into_iter().chain(own).collect(), snapshot)
            .expect("a history is in order, and begins where its snapshot ends")
    }

    /// Returns the last zxid of `history` that can be omitted. It is at or before the base, and the
    /// history matches the delivered transactions there.
    fn shared(&self, history: &History<TreePayload>) -> Zxid {
        let Some(mut from) = history.floor(self.base) else {
            return self.base;
        };
        while from > self.given
            && from > history.start()
            && self.recorded(from) != self.entry_of(history, from)
        {
            from = history.floor(Zxid(from.0 - 1)).unwrap_or(history.start());
        }
        // A snapshot holds a single membership, so it must not end inside a reconfiguration.
        let mut old = self.pivots.range(..=from).rev();
        let last = old.find_map(|zxid| self.entry_of(history, *zxid)?.txn.change.zip(Some(*zxid)));
        match last {
            Some((Change::Propose(_), zxid)) => Zxid(zxid.0 - 1),
            Some((Change::Activate, _)) | None => from,
        }
    }

    /// Returns the abridged transaction of `history` at `zxid`.
    fn entry_of(&self, history: &History<TreePayload>, zxid: Zxid) -> Option<Entry<Digest>> {
        if zxid > history.last_zxid() || !history.covers(zxid) {
            return None;
        }
        if zxid > self.given.max(history.start()) {
            history.after(Zxid(zxid.0 - 1)).next().map(abridge)
        } else {
            self.recorded(zxid)
        }
    }

    /// Returns the transaction that was first delivered at `zxid`. One that predates the
    /// journals has only its zxid.
    fn recorded(&self, zxid: Zxid) -> Option<Entry<Digest>> {
        if zxid <= self.given {
            let txn = Digest::default();
            return Some(Entry { zxid, txn });
        }
        let index = self.delivered.binary_search_by_key(&zxid, |e| e.zxid);
        Some(self.delivered[index.ok()?].clone())
    }

    /// Returns the delivered transactions after `from`, up to and including `to`.
    fn delivered_between(&self, from: Zxid, to: Zxid) -> &[Entry<Digest>] {
        let index = |zxid| self.delivered.partition_point(|entry| entry.zxid <= zxid);
        self.delivered
            .get(index(from)..index(to))
            .unwrap_or_default()
    }

    /// Keeps the transaction at `zxid` from now on, regardless of its age.
    fn keep(&mut self, zxid: Zxid) {
        if zxid == Zxid::ZERO || !self.pivots.insert(zxid) || zxid > self.base {
            return;
        }
        if let Some(entry) = self.recorded(zxid) {
            insert(&mut self.record.proposed, entry.clone());
            insert(&mut self.record.delivered, entry);
            self.moved = true;
        }
    }

    /// Compares the transactions that a server has just delivered with the first deliveries. Any
    /// that differ are kept, so that the invariants see both versions.
    pub fn compare(&mut self, history: &History<TreePayload>, after: Zxid, up_to: Zxid) {
        let from = after.max(history.start()).max(self.given);
        let to = up_to.min(self.base);
        let own = history.after(from).take_while(|entry| entry.zxid <= to);
        let own: Vec<_> = own.map(abridge).collect();
        let others = self.delivered_between(from, to);
        if own != others {
            let differ = |a: &[Entry<Digest>], b: &[Entry<Digest>]| -> Vec<Zxid> {
                let missing = a.iter().filter(|entry| !b.contains(entry));
                missing.map(|entry| entry.zxid).collect()
            };
            let missing = [differ(&own, others), differ(others, &own)].concat();
            missing.into_iter().for_each(|zxid| self.keep(zxid));
        }
    }

    /// Processes new deliveries in the record and moves the window if needed. Returns whether the
    /// histories must be abridged again.
    pub fn advance(&mut self) -> bool {
        let last = self.delivered.last().map_or(self.given, |entry| entry.zxid);
        let all = &self.record.delivered;
        let new = &all[all.partition_point(|entry| entry.zxid <= last)..];
        self.delivered.extend_from_slice(new);
        let changes = new.iter().filter(|entry| entry.txn.change.is_some());
        let changes = changes.map(|entry| entry.zxid);
        let initial = self.record.initial.iter().map(|(_, zxid)| *zxid);
        let kept: Vec<Zxid> = changes.chain(initial).collect();
        kept.into_iter().for_each(|zxid| self.keep(zxid));
        let shown = self.delivered_between(self.base, Zxid(u64::MAX)).len();
        if shown < 2 * WINDOW_TXNS {
            return std::mem::take(&mut self.moved);
        }
        self.moved = false;
        self.base = self.delivered[self.delivered.len() - WINDOW_TXNS - 1].zxid;
        let is_shown =
            |entry: &Entry<Digest>| entry.zxid > self.base || self.pivots.contains(&entry.zxid);
        self.record.delivered.retain(is_shown);
        self.record.proposed.retain(is_shown);
        true
    }
}

fn insert(entries: &mut Vec<Entry<Digest>>, entry: Entry<Digest>) {
    if !entries.contains(&entry) {
        let index = entries.partition_point(|known| known.zxid <= entry.zxid);
        entries.insert(index, entry);
    }
}
