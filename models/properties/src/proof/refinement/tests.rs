//! Tests of the check of what a restart recovers. The mutants of the models test the other checks.

use super::Monitor;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{History, Payload, Snapshot, Storage};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Empty;

impl Payload for Empty {
    type Txn = ();
    type Snapshot = ();
}

fn storage(epoch: u32, entries: &[(u32, u32)]) -> Storage<Empty> {
    let mut storage = Storage {
        accepted_epoch: Epoch(epoch),
        current_epoch: Epoch(epoch),
        ..Storage::default()
    };
    for (epoch, counter) in entries {
        storage
            .history
            .append(Zxid::new(Epoch(*epoch), *counter), ());
    }
    storage
}

/// Returns whether a server may recover `found`. `saves` starts with the last durable save.
fn recovers(saves: &[&Storage<Empty>], found: &Storage<Empty>) -> bool {
    let mut monitor = Monitor::new(ServerId(1), saves[0].clone());
    monitor.pending.extend(saves[1..].iter().copied().cloned());
    monitor.check_recovery(found).is_ok()
}

#[test]
fn restart_recovers_the_durable_state_or_a_prefix_of_the_pending_saves() {
    let durable = storage(1, &[(1, 1), (1, 2)]);
    let pending = storage(1, &[(1, 1), (1, 2), (1, 3), (1, 4)]);
    for (found, valid) in [
        (&durable, true),
        (&storage(1, &[(1, 1), (1, 2), (1, 3)]), true),
        (&pending, true),
        (&storage(1, &[(1, 1)]), false),
        (&storage(1, &[(1, 2)]), false),
        (&storage(1, &[(1, 1), (1, 2), (1, 4)]), false),
        (
            &storage(1, &[(1, 1), (1, 2), (1, 3), (1, 4), (1, 5)]),
            false,
        ),
        (&storage(0, &[(1, 1), (1, 2)]), false),
        (&storage(2, &[(1, 1), (1, 2)]), false),
    ] {
        assert_eq!(recovers(&[&durable, &pending], found), valid, "{found:?}");
    }
    assert!(!recovers(
        &[&durable],
        &storage(1, &[(1, 1), (1, 2), (1, 3)])
    ));
}

#[test]
fn restart_during_a_truncation_recovers_at_least_the_common_prefix() {
    let long = storage(1, &[(1, 1), (1, 2), (1, 3)]);
    let other = storage(1, &[(1, 1), (2, 1), (2, 2)]);
    for (found, valid) in [
        (storage(1, &[(1, 1), (1, 2)]), true),
        (storage(1, &[(1, 1)]), true),
        (storage(1, &[(1, 1), (2, 1)]), true),
        (storage(1, &[(1, 1), (1, 2), (2, 1)]), false),
        (storage(1, &[]), false),
    ] {
        assert_eq!(recovers(&[&long, &other], &found), valid, "{found:?}");
    }
}

#[test]
fn restart_during_a_snapshot_install_recovers_the_old_or_the_new_history() {
    let old = storage(1, &[(1, 1), (1, 2)]);
    let mut new = storage(1, &[]);
    let snapshot = |counter| Snapshot {
        zxid: Zxid::new(Epoch(2), counter),
        state: (),
    };
    new.history = History::from_snapshot(snapshot(5));
    assert!(recovers(&[&old, &new], &old));
    assert!(recovers(&[&old, &new], &new));
    assert!(!recovers(&[&old, &new], &storage(1, &[(1, 1)])));
    new.history = History::from_snapshot(snapshot(4));
    assert!(!recovers(&[&old, &storage(1, &[])], &new));
}
