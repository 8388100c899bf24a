//! Tests of `History`, mostly against a naive model. Spec: `spec/protocol/assumptions.md`.

use crate::cluster::{voters, z};
use keepright_properties::Writes;
use keepright_properties::prelude::*;
use keepright_properties::transaction::ACTIVATE;
use keepright_types::persistent::Vector;
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::{Epoch, EpochId, ServerId, Zxid};
use keepright_zab::{
    Change, Difference, Entry, EpochRecord, History, Lineage, Payload, Snapshot, Storage,
};
use proptest::collection::vec;
use proptest::prelude::*;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

#[test]
fn lookup_finds_only_existing_counters() {
    let mut history = History::<Writes>::default();
    for counter in [1, 4, 5] {
        history.append(z(1, counter), counter as u8);
    }
    let known: Vec<u32> = (0..8).filter(|at| history.contains(z(1, *at))).collect();
    assert_eq!(known, [1, 4, 5]);
    let after = |counter| history.after(z(1, counter)).count();
    assert_eq!([0, 1, 2, 3, 4, 5, 6].map(after), [3, 2, 2, 2, 1, 0, 0]);
}

/// The search distinguishes states by their hashes, and reports show their debug output.
#[test]
fn different_transactions_change_the_hash_and_the_debug_output() {
    let [one, other] = [7, 8].map(|txn| {
        let mut history = History::<Writes>::default();
        history.append(z(1, 1), txn);
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(&history);
        (hash, format!("{history:?}"))
    });
    assert!(one.0 != other.0 && one.1 != other.1, "{one:?}, {other:?}");
}

#[test]
fn step_that_omits_a_committed_transaction_does_not_apply() {
    let mut history = History::<Writes>::default();
    (1..=3).for_each(|counter| history.append(z(1, counter), counter as u8));
    let ahead_of_the_second = |snapshot| {
        let snapshot = Snapshot {
            zxid: snapshot,
            state: Vector::new(),
        };
        let later = Entry {
            zxid: z(2, 1),
            txn: 4,
        };
        let step = Difference::Snap {
            snapshot: snapshot.into(),
            entries: vec![later],
        };
        history.apply(&step, z(1, 2)).is_some()
    };
    assert!(ahead_of_the_second(z(1, 2)) && ahead_of_the_second(z(1, 3)));
    assert!(
        !ahead_of_the_second(z(1, 1)),
        "the step omits the committed transaction"
    );
}

#[test]
fn misaligned_or_unordered_step_does_not_apply() {
    let mut history = History::<Writes>::default();
    (1..=3).for_each(|counter| history.append(z(1, counter), counter as u8));
    let add = |after, next: &[u32]| {
        let entries = next.iter().map(|counter| Entry {
            zxid: z(1, *counter),
            txn: *counter as u8,
        });
        let entries = entries.collect();
        Difference::Diff { after, entries }
    };
    let cut = |from, to| Difference::Trunc { from, to };
    for (step, end) in [
        (add(z(1, 3), &[4, 6]), Some(z(1, 6))),
        (add(z(1, 2), &[4]), None),
        (add(z(1, 3), &[3]), None),
        (add(z(1, 3), &[4, 4]), None),
        (cut(z(1, 3), z(1, 2)), Some(z(1, 2))),
        (cut(z(1, 4), z(1, 2)), None),
    ] {
        let after = history.apply(&step, Zxid::ZERO);
        assert_eq!(after.map(|after| after.last_zxid()), end, "{step:?}");
    }
}

/// A payload in which each transaction is its own size in MiB.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Weights;

impl Payload for Weights {
    type Txn = usize;
    type Snapshot = ();

    fn weight(mb: &usize) -> usize {
        mb << 20
    }
}

#[test]
fn retained_transactions_are_limited_to_32_mib() {
    let kept = |weights: &[usize], most| {
        let entries = weights.iter().map(|mb| Entry {
            zxid: Zxid::ZERO,
            txn: *mb,
        });
        let latest: Vec<_> = entries.collect();
        keepright_zab::retained::<Weights>(latest.iter(), most, keepright_zab::Config::RETAIN_BYTES)
    };
    assert_eq!(kept(&[16, 15, 1, 1, 0], 9), 3);
    assert_eq!(kept(&[16, 15, 1, 1, 0], 2), 2);
    assert_eq!(kept(&[33, 0], 9), 0);
}

/// A naive model of a history: all transactions, and the positions of the snapshot and the log.
#[derive(Clone, Debug, Default)]
struct Naive {
    all: Vec<Entry<u8>>,
    /// The number of transactions that the snapshot covers.
    snapshot: usize,
    /// The number of transactions that are no longer kept as entries.
    dropped: usize,
}

impl Naive {
    fn zxid(&self, count: usize) -> Zxid {
        match count {
            0 => Zxid::ZERO,
            count => self.all[count - 1].zxid,
        }
    }

    fn last(&self) -> Zxid {
        self.zxid(self.all.len())
    }

    /// Returns the active and the proposed membership after `count` transactions.
    fn voter_config(&self, count: usize) -> (Membership, Option<(Zxid, Membership)>) {
        let mut now = configured();
        let mut next = None;
        for entry in &self.all[..count] {
            match Writes::change(&entry.txn) {
                Some(Change::Propose(membership)) => {
                    next = Some((entry.zxid, membership));
                }
                Some(Change::Activate) => now = next.take().map_or(now, |(_, next)| next),
                None => {}
            }
        }
        (now, next)
    }

    fn snapshot_at(&self, count: usize) -> Snapshot<Vector<Entry<u8>>> {
        Snapshot {
            zxid: self.zxid(count),
            state: self.all[..count].iter().cloned().collect(),
        }
    }
}

/// Returns the membership before the first reconfiguration.
fn configured() -> Membership {
    Membership::majority(ServerSet::of(ServerId(30)))
}

#[derive(Clone, Debug)]
enum Edit {
    Append {
        epoch_up: bool,
    },
    Truncate(usize),
    Compact {
        at: usize,
        retain: usize,
        keep: usize,
    },
}

fn change() -> impl Strategy<Value = Edit> {
    prop_oneof![
        6 => any::<bool>().prop_map(|epoch_up| Edit::Append { epoch_up }),
        2 => any::<usize>().prop_map(Edit::Truncate),
        2 => (any::<usize>(), 0..6usize, any::<usize>())
            .prop_map(|(at, retain, keep)| Edit::Compact { at, retain, keep }),
    ]
}

/// Applies the same change to the model and to the history.
fn apply(naive: &mut Naive, history: &mut History<Writes>, change: &Edit) {
    match *change {
        Edit::Append { epoch_up } => {
            let last = naive.last();
            let zxid = if epoch_up || last.epoch().0 == 0 {
                z(last.epoch().0 + 1, 1)
            } else {
                z(last.epoch().0, last.counter() + 1)
            };
            // The content is derived from the zxid, so equal zxids have equal transactions.
            let txn = match zxid.0 % 5 {
                2 => voters(&[1 + zxid.0 % 6]),
                4 => ACTIVATE,
                _ => (zxid.0 % 127) as u8,
            };
            history.append(zxid, txn);
            naive.all.push(Entry { zxid, txn });
        }
        Edit::Truncate(to) => {
            let count = naive.snapshot + to % (naive.all.len() - naive.snapshot + 1);
            history.truncate(naive.zxid(count));
            naive.all.truncate(count);
        }
        Edit::Compact { at, retain, keep } => {
            let mut at = naive.snapshot + at % (naive.all.len() - naive.snapshot + 1);
            while naive.voter_config(at).1.is_some() {
                at -= 1; // A snapshot cannot be taken during a reconfiguration.
            }
            let keep = keep % (naive.all.len() + 1);
            history.compact(naive.snapshot_at(at), retain, naive.zxid(keep));
            naive.snapshot = at;
            naive.dropped = naive
                .dropped
                .max(at.saturating_sub(retain).min(keep))
                .max(naive.dropped);
        }
    }
}

fn build(changes: &[Edit]) -> (Naive, History<Writes>) {
    let (mut naive, mut history) = Default::default();
    for change in changes {
        apply(&mut naive, &mut history, change);
    }
    (naive, history)
}

/// Returns all transactions of a history, including those in its snapshot.
fn whole(history: &History<Writes>) -> Vec<Entry<u8>> {
    let snapshot = history.snapshot();
    let new = history.after(snapshot.zxid);
    snapshot.state.iter().chain(new).cloned().collect()
}

/// Returns a zxid that is in the history, between two of its zxids, or beyond its end.
fn some_zxid(naive: &Naive, pick: u64) -> Zxid {
    let count = pick as usize % (naive.all.len() + 1);
    match pick % 3 {
        0 | 1 => naive.zxid(count),
        _ => Zxid(naive.zxid(count).0 + 1 + pick % 5),
    }
}

proptest! {
    #![proptest_config(crate::seeds::cases(1000))]

    #[test]
    fn history_matches_the_naive_model(
        changes in vec(change(), 0..40),
        pick in any::<u64>(),
    ) {
        let (naive, history) = build(&changes);
        let entries = &naive.all[naive.dropped..];
        prop_assert_eq!(whole(&history), naive.all.clone());
        prop_assert_eq!(history.last_zxid(), naive.last());
        prop_assert_eq!(history.start(), naive.zxid(naive.dropped));
        prop_assert!(history.entries().iter().eq(entries));
        prop_assert_eq!(history.snapshot(), &naive.snapshot_at(naive.snapshot));

        let zxid = some_zxid(&naive, pick);
        let start = naive.zxid(naive.dropped);
        let kept = || std::iter::once(start).chain(entries.iter().map(|entry| entry.zxid));
        prop_assert_eq!(history.contains(zxid), kept().any(|other| other == zxid));
        prop_assert_eq!(history.covers(zxid), zxid < start || kept().any(|other| other == zxid));
        prop_assert_eq!(history.floor(zxid), kept().rfind(|other| *other <= zxid));
        prop_assert!(history.after(zxid).eq(entries.iter().filter(|entry| entry.zxid > zxid)));
    }

    #[test]
    fn voter_config_matches_the_naive_model(changes in vec(change(), 0..60)) {
        let (naive, history) = build(&changes);
        let configured = configured();
        for count in naive.snapshot..=naive.all.len() {
            let voter_config = history.voter_config_at(&configured, naive.zxid(count));
            let next = voter_config.next.map(|(zxid, next)| (zxid, next.clone()));
            prop_assert_eq!((voter_config.now.clone(), next), naive.voter_config(count));
        }
        let later = naive.all[naive.snapshot..].iter();
        let later = later.filter_map(|entry| Some((entry.zxid, Writes::change(&entry.txn)?)));
        prop_assert_eq!(history.changes(), later.collect::<Vec<_>>());
    }

    #[test]
    fn history_is_rebuilt_only_from_consistent_parts(changes in vec(change(), 0..40)) {
        let (_, history) = build(&changes);
        let start = history.start();
        let entries = history.entries().clone();
        let rebuilt = History::from_parts(start, entries.clone(), history.snapshot().clone());
        prop_assert_eq!(rebuilt, Some(history.clone()));
        if entries.len() >= 2 {
            let reversed: Vector<_> = entries.iter().rev().cloned().collect();
            prop_assert_eq!(History::<Writes>::from_parts(start, reversed, history.snapshot().clone()), None);
        }
        let elsewhere = Snapshot { zxid: Zxid(history.last_zxid().0 + 1), ..history.snapshot().clone() };
        prop_assert_eq!(History::<Writes>::from_parts(start, entries, elsewhere), None);
    }

    #[test]
    fn arbitrary_step_preserves_the_committed_prefix(
        changes in vec(change(), 0..30),
        other in vec(change(), 0..30),
        pick in any::<u64>(),
        end in any::<u64>(),
        committed in any::<usize>(),
    ) {
        let (naive, history) = build(&changes);
        let (outsider, outsider_history) = build(&other);
        let committed = naive.snapshot + committed % (naive.all.len() - naive.snapshot + 1);
        let step = outsider_history.difference(some_zxid(&outsider, pick), some_zxid(&outsider, end));
        if let Some(after) = step.and_then(|step| history.apply(&step, naive.zxid(committed))) {
            prop_assert!(after.last_zxid() >= naive.zxid(committed));
            prop_assert!(after.contains(after.snapshot().zxid));
        }
    }

    /// `b` is the leader's history and `a` is the learner's. They share the prefix `common`. The
    /// learner also has proposals of an earlier leader that no other server received.
    #[test]
    fn steps_bring_a_learner_to_the_leaders_history(
        common in vec(change(), 0..20),
        only_a in 0..4u32,
        only_b in vec(change(), 0..20),
        learner_compacts in proptest::option::of((any::<usize>(), 0..4usize)),
        behind in any::<usize>(),
        end in any::<usize>(),
    ) {
        let (shared, history) = build(&common);
        // The learner has a part of the common prefix, followed by transactions of an old epoch.
        let mut a_naive = shared.clone();
        let mut a = history.clone();
        let count = a_naive.snapshot + behind % (a_naive.all.len() - a_naive.snapshot + 1);
        a.truncate(a_naive.zxid(count));
        a_naive.all.truncate(count);
        if let Some((at, retain)) = learner_compacts {
            apply(&mut a_naive, &mut a, &Edit::Compact { at, retain, keep: usize::MAX });
        }
        let committed = a_naive.last();
        // The learner's extra transactions lie after or between the leader's zxids.
        let dead = z(shared.last().epoch().0 + 1, 100);
        for i in 0..only_a {
            a.append(Zxid(dead.0 + u64::from(i)), 7);
        }
        let mut b_naive = shared.clone();
        let mut b = history;
        apply(&mut b_naive, &mut b, &Edit::Append { epoch_up: true });
        apply(&mut b_naive, &mut b, &Edit::Append { epoch_up: true });
        for change in &only_b {
            // The common prefix is never truncated.
            match change {
                Edit::Truncate(_) => {}
                Edit::Append { .. } | Edit::Compact { .. } => apply(&mut b_naive, &mut b, change),
            }
        }
        // The initial history ends at or after the end of the common prefix.
        let end = shared.all.len() + end % (b_naive.all.len() - shared.all.len() + 1);
        let mut goal = b_naive.zxid(end);
        let mut rounds = 0;
        while a.last_zxid() != goal {
            let last = a.last_zxid();
            // This mirrors the leader's `synchronize`.
            let Some(mut step) = b.difference(last, goal) else {
                prop_assert!(last > goal && b.contains(last));
                break;
            };
            match &mut step {
                Difference::Trunc { to, .. } => *to = goal.min(*to),
                Difference::Diff { .. } => {}
                Difference::Snap { snapshot, .. } => goal = goal.max(snapshot.zxid),
            }
            let after = a.apply(&step, committed);
            prop_assert!(after.is_some(), "{step:?} does not apply to {a:?}");
            a = after.expect("checked above");
            prop_assert!(a.last_zxid() >= committed, "a committed transaction was lost");
            rounds += 1;
            prop_assert!(rounds <= 4, "synchronization does not terminate");
        }
        let count = b_naive.all.iter().filter(|entry| entry.zxid <= a.last_zxid()).count();
        prop_assert_eq!(whole(&a), b_naive.all[..count].to_vec());
    }
}

#[test]
fn duplicate_zxid_is_rejected() {
    let entry = |counter, txn| Entry {
        zxid: z(1, counter),
        txn,
    };
    let parts = |entries: [Entry<u8>; 2]| {
        History::<Writes>::from_parts(Zxid::ZERO, entries.into(), Snapshot::default())
    };
    assert!(parts([entry(1, 7), entry(2, 8)]).is_some());
    assert!(parts([entry(1, 7), entry(1, 8)]).is_none());
}

#[test]
#[should_panic(expected = "appended after")]
fn appending_out_of_order_panics() {
    let (_, mut history) = build(&[Edit::Append { epoch_up: true }]);
    history.append(history.last_zxid(), 1);
}

/// Returns a storage with `counters` transactions of epoch 1. Its current epoch is 2, whose initial
/// history ends at 1.2.
fn in_epoch_2(counters: u32, name: EpochId) -> Storage<Writes> {
    let mut storage = Storage {
        current_epoch: Epoch(2),
        ..Storage::default()
    };
    for counter in 1..=counters {
        storage.history.append(z(1, counter), counter as u8);
    }
    let epoch_record = |epoch, after| EpochRecord {
        epoch: Epoch(epoch),
        id: name,
        after,
    };
    storage.lineage = Lineage::of(vec![epoch_record(1, Zxid::ZERO), epoch_record(2, z(1, 2))]);
    storage
}

#[test]
fn has_entries_of_matches_only_the_epoch_of_the_last_transaction() {
    let leader = ServerId(3);
    let [name, other] = [7, 8].map(|incarnation| EpochId {
        leader,
        incarnation,
    });
    let storage = in_epoch_2(2, name);
    assert!(storage.has_entries_of(Epoch(1), name));
    assert!(!storage.has_entries_of(Epoch(2), name) && !storage.has_entries_of(Epoch(1), other));
    let unnamed = in_epoch_2(2, EpochId::NONE);
    assert!(
        !unnamed.has_entries_of(Epoch(1), EpochId::NONE),
        "an epoch without an id is ambiguous"
    );
}

#[test]
fn history_shorter_than_the_initial_history_is_incomplete() {
    let misses = |counters, current| {
        let mut storage = in_epoch_2(counters, EpochId::NONE);
        storage.current_epoch = Epoch(current);
        storage.incomplete_epoch().is_some()
    };
    assert!(misses(1, 2) && !misses(2, 2) && !misses(3, 2));
    assert!(!misses(1, 1), "epoch 2 is not adopted yet");
}

/// The journal replay uses this to evaluate the invariants on real servers.
#[test]
fn replacing_the_history_keeps_the_epochs() {
    let mut history = History::<Writes>::default();
    history.append(z(1, 1), 7);
    let storage = Storage::<Writes> {
        accepted_epoch: Epoch(3),
        current_epoch: Epoch(2),
        ..Storage::default()
    };
    let expected = Storage {
        history: history.clone(),
        ..storage.clone()
    };
    assert_eq!(storage.with_history(history), expected);
}
