//! Tests that the observer reports violations, even if it abridges a long history.

mod journals;

use super::observer::Observer;
use super::window::WINDOW_TXNS;
use keepright_data::znode::{SessionId, Tree, Txn, TxnBody};
use keepright_properties::refinement::Monitor;
use keepright_service::TreePayload;
use keepright_types::quorum::Membership;
use keepright_types::small::VecMap;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{Entry, Snapshot, Storage, Zab};
use stateright::actor::{Actor, Out};
use std::sync::Arc;

const FIRST: ServerId = ServerId(1);
const SECOND: ServerId = ServerId(2);
/// A history length at which most transactions are omitted.
const LENGTH: u32 = 10 * WINDOW_TXNS as u32;

fn zxid(counter: u32) -> Zxid {
    Zxid::new(Epoch(1), counter)
}

fn entry(counter: u32, cxid: i32) -> Entry<Arc<Txn>> {
    let txn = Txn {
        session: SessionId(1),
        cxid,
        time: 0,
        body: TxnBody::Noop,
        digest: None,
    };
    let zxid = zxid(counter);
    Entry {
        zxid,
        txn: txn.into(),
    }
}

/// Returns a storage whose whole history is committed.
fn committed(entries: impl Iterator<Item = Entry<Arc<Txn>>>) -> Storage<TreePayload> {
    let mut storage = Storage {
        accepted_epoch: Epoch(1),
        current_epoch: Epoch(1),
        ..Storage::default()
    };
    entries.for_each(|entry| storage.history.append(entry.zxid, entry.txn));
    let snapshot = Snapshot {
        zxid: storage.history.last_zxid(),
        state: Tree::default(),
    };
    storage.history.compact(snapshot, usize::MAX, Zxid::ZERO);
    storage
}

fn actor() -> Zab<TreePayload> {
    let voters = [FIRST, SECOND].into_iter().collect();
    Zab::new(keepright_zab::Config::new(Membership::majority(voters)))
}

fn new_observer() -> Observer {
    let disks: VecMap<_, _> = [FIRST, SECOND].map(|id| (id, Storage::default())).into();
    Observer::new(actor(), disks)
}

/// Lets one of two servers restart with `disk`, and reports that to the observer.
fn observe(observer: &mut Observer, number: u64, server: ServerId, disk: &Storage<TreePayload>) {
    let state = actor().on_start(server.into(), &Some(disk.clone()), &mut Out::new());
    observer.on_down(number, server, disk);
    observer.on_step(number, server, Some(&state), disk, &[]);
}

/// Lets the first server deliver every transaction, and then restarts the second with the history
/// `second`. Returns the invariants that this violates.
fn violations(second: impl Iterator<Item = Entry<Arc<Txn>>>) -> Vec<&'static str> {
    let mut observer = new_observer();
    observer.window.propose_given(
        (1..=LENGTH)
            .map(|counter| entry(counter, 0))
            .collect::<Vec<_>>()
            .iter(),
    );
    for length in 1..=LENGTH {
        let disk = committed((1..=length).map(|counter| entry(counter, 0)));
        observe(&mut observer, length.into(), FIRST, &disk);
    }
    assert_eq!(observer.window.committed(), LENGTH as usize);
    assert!(observer.window.record.delivered.len() < 2 * WINDOW_TXNS);
    let number = u64::from(LENGTH) + 1;
    observe(&mut observer, number, SECOND, &committed(second));
    observer.violated_by(number).collect()
}

fn all() -> impl Iterator<Item = Entry<Arc<Txn>>> {
    (1..=LENGTH).map(|counter| entry(counter, 0))
}

#[test]
fn delivering_the_same_transactions_later_violates_nothing() {
    assert_eq!(violations(all()), Vec::<&str>::new());
    assert_eq!(violations(all().take(5)), Vec::<&str>::new());
}

#[test]
fn commit_point_without_a_commit_violates_refinement() {
    let disk = Storage::default();
    let mut observer = new_observer();
    let mut state = actor().on_start(FIRST.into(), &Some(disk.clone()), &mut Out::new());
    state.committed = zxid(1);
    let verdict = Monitor::new(FIRST, disk).check(&actor(), None, &state, &[], &[]);
    observer.on_refinement_checked(1, &verdict.into());
    assert_eq!(Vec::from_iter(observer.violated_by(1)), ["refinement"]);
}

#[test]
fn different_old_transaction_violates_the_delivery_order() {
    let other = all().map(|known| {
        if known.zxid == zxid(7) {
            entry(7, 1)
        } else {
            known
        }
    });
    let broken = violations(other);
    for id in [
        "prefix_consistency",
        "integrity",
        "agreement",
        "total_order",
        "history_identified",
    ] {
        assert!(broken.contains(&id), "{id}: {broken:?}");
    }
}

#[test]
fn missing_old_transaction_violates_the_delivery_order() {
    let broken = violations(all().filter(|known| known.zxid != zxid(7)));
    for id in ["prefix_consistency", "local_primary_order"] {
        assert!(broken.contains(&id), "{id}: {broken:?}");
    }
}

#[test]
fn unproposed_transaction_violates_integrity() {
    let broken = violations(all().chain([entry(LENGTH + 1, 0)]));
    assert!(broken.contains(&"integrity"), "{broken:?}");
}

#[test]
fn server_that_outlives_its_journal_causes_no_false_violation() {
    let zab = Zab::new(keepright_zab::Config::new(Membership::majority(
        [1, 2].map(ServerId).into_iter().collect(),
    )));
    let disks: VecMap<_, _> = [FIRST, SECOND].map(|id| (id, Storage::default())).into();
    for is_lost in [true, false] {
        let mut observer = Observer::new(zab.clone(), disks.clone());
        if is_lost {
            observer.lose(SECOND);
        }
        observer.window.propose_given([entry(1, 0)].iter());
        observe(
            &mut observer,
            1,
            FIRST,
            &committed([entry(1, 0)].into_iter()),
        );
        // According to the journals, only one of two servers has the transaction, which is not a
        // quorum.
        let survives = !observer.violated_by(1).any(|id| id == "committed_survives");
        assert_eq!(survives, is_lost);
    }
}
