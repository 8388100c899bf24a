//! Checks that a server only copies transactions and snapshots, unless it proposes them.
//!
//! The specification identifies a history with its last zxid. That is justified if every copy of a
//! transaction has the content and the predecessor with which it was proposed.
//!
//! Spec: `spec/verification/proof.md`.

use keepright_types::Zxid;
use keepright_zab::{Difference, Entry, History, Message, Payload, Snapshot};

/// The consecutive transactions in a message, which follow a zxid or a snapshot.
pub struct Segment<'a, P: Payload> {
    after: Zxid,
    entries: &'a [Entry<P::Txn>],
    pub snapshot: Option<&'a Snapshot<P::Snapshot>>,
}

impl<'a, P: Payload> Segment<'a, P> {
    pub fn of_message(message: &'a Message<P>) -> Option<Self> {
        match message {
            Message::Propose(keepright_zab::Proposal { after, batch, .. })
            | Message::Inform(keepright_zab::Proposal { after, batch, .. }) => Some(Self {
                after: *after,
                entries: batch,
                snapshot: None,
            }),
            Message::Sync(sync) => Self::of_difference(&sync.step),
            Message::AckEpoch(ack) => Self::of_difference(ack.newer.as_deref()?),
            _ => None,
        }
    }

    pub fn of_difference(difference: &'a Difference<P>) -> Option<Self> {
        let (after, entries, snapshot) = match difference {
            Difference::Diff { after, entries } => (*after, entries, None),
            Difference::Snap { snapshot, entries } => (snapshot.zxid, entries, Some(&**snapshot)),
            Difference::Trunc { .. } => return None,
        };
        Some(Self {
            after,
            entries,
            snapshot,
        })
    }

    /// Returns whether `entry` directly follows `previous` in this segment.
    pub fn has(&self, previous: Zxid, entry: &Entry<P::Txn>) -> bool {
        let index = self.entries.partition_point(|it| it.zxid < entry.zxid);
        let before = self.entries[..index]
            .last()
            .map_or(self.after, |it| it.zxid);
        before == previous && self.entries.get(index) == Some(entry)
    }

    pub fn is_part_of(&self, history: &History<P>) -> bool {
        history.contains(self.after)
            && self
                .snapshot
                .is_none_or(|it| is_same(it, history.snapshot()))
            && history
                .after(self.after)
                .take(self.entries.len())
                .eq(self.entries)
    }
}

/// Returns whether `entry` directly follows `previous` in `history`.
pub fn has<P: Payload>(history: &History<P>, previous: Zxid, entry: &Entry<P::Txn>) -> bool {
    let mut earlier = history.newest_first(entry.zxid);
    earlier.next() == Some(entry)
        && earlier.next().map_or(history.start(), |it| it.zxid) == previous
}

/// Returns whether `part` is a prefix of `whole`. Only the transactions that both retain are
/// compared.
pub fn is_prefix<P: Payload>(part: &History<P>, whole: &History<P>) -> bool {
    let start = whole.start().max(part.start());
    let end = part.last_zxid();
    let expected = whole.after(start).take_while(|entry| entry.zxid <= end);
    whole.contains(end) && expected.eq(part.after(start))
}

/// Returns the newest transaction of `new` that is neither in `old` nor accepted by `is_given`. The
/// search ends at the first transaction that `old` has, because its zxid identifies the rest.
pub fn unexplained<P: Payload>(
    old: &History<P>,
    new: &History<P>,
    is_given: &dyn Fn(Zxid, &Entry<P::Txn>) -> bool,
) -> Option<Zxid> {
    let entries = new.entries();
    let linked = (0..entries.len()).rev().map(|index| {
        let previous = index
            .checked_sub(1)
            .map_or(new.start(), |it| entries[it].zxid);
        (previous, &entries[index])
    });
    let mut added = linked.take_while(|(previous, entry)| !has(old, *previous, entry));
    let found = added.find(|(previous, entry)| !is_given(*previous, entry));
    found.map(|(_, entry)| entry.zxid)
}

/// Compares two snapshots. A server shares them, so their contents rarely need to be compared.
pub fn is_same<S: PartialEq>(one: &Snapshot<S>, other: &Snapshot<S>) -> bool {
    std::ptr::eq(one, other) || one == other
}
