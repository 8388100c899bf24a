//! Tests of the cases that the repair model lacks: foreign, wiped and malformed sources, histories
//! without a lineage, and the real election.

use super::*;
use crate::testing::{LEADING, Numbers, TestServer, at, history, record, set};
use crate::{Corruption, DiskId, DiskState, History, Lineage, Snapshot};
use keepright_types::Epoch;
use keepright_types::quorum::Membership;
use stateright::actor::Actor;
use std::borrow::Cow;

const PEER: ServerId = ServerId(2);

fn intact(numbers: &[u8]) -> Storage<Numbers> {
    Storage {
        accepted_epoch: Epoch(1),
        current_epoch: Epoch(1),
        history: history(numbers),
        lineage: Lineage::new_ensemble(record(1, Zxid::ZERO)),
        ..Storage::default()
    }
}

fn start(storage: Storage<Numbers>) -> TestServer {
    let mut server = TestServer::new();
    server.step();
    let state = server
        .zab
        .on_start(ServerId(1).into(), &Some(storage), &mut server.out);
    server.state = Cow::Owned(state);
    server
}

/// Starts a server that can read none of the records of `storage`.
fn corrupt(mut storage: Storage<Numbers>) -> TestServer {
    let end = std::mem::take(&mut storage.history).last_zxid();
    let runs = Vec::new();
    storage.set_corruption(Corruption { runs, end });
    start(storage)
}

/// Lets `server` ask a peer with this storage for as long as that helps. Returns the remaining
/// gaps.
fn repair(server: &mut TestServer, source: Storage<Numbers>) -> Vec<Gap> {
    repair_from(server, PEER, source)
}

fn repair_from(server: &mut TestServer, id: ServerId, source: Storage<Numbers>) -> Vec<Gap> {
    let mut peer = start(source);
    server.step().request_repair(id);
    let first = |server: &TestServer| server.sent().next().cloned();
    while let Some(request) = first(server) {
        let _ = peer.step().on_peer_message(PEER, request);
        let _ = server.step().on_peer_message(id, first(&peer).unwrap());
        server.state.assert_valid();
    }
    server.state.repair().unwrap().gaps()
}

#[test]
fn server_joins_the_election_only_when_its_repair_is_durable() {
    let mut server = corrupt(intact(&[1, 2]));
    assert_eq!(server.state.candidate(), None);
    assert_eq!(repair(&mut server, intact(&[1, 2, 3])), []);
    server.receive_status(2, LEADING, true, intact(&[1, 2, 3]).summary());
    assert_eq!(server.state.following(), None);
    let _ = server.handle(1, crate::Msg::Saved(1));
    assert_eq!(server.state.storage, intact(&[1, 2]));
    assert_eq!(server.state.following(), Some(PEER));
}

#[test]
fn same_zxids_of_another_epoch_or_ensemble_are_not_copies() {
    let mut other = record(1, Zxid::ZERO);
    other.id.incarnation += 1;
    let same_ensemble = intact(&[]).lineage.with_records(vec![other.clone()]);
    let snapshot = |zxid| History::from_snapshot(Snapshot { zxid, state: 9 });
    for lineage in [same_ensemble, Lineage::new_ensemble(other)] {
        for history in [history(&[7]), snapshot(at(2)), snapshot(at(3))] {
            let source = Storage {
                history,
                lineage: lineage.clone(),
                accepted_epoch: Epoch(2),
                current_epoch: Epoch(2),
                ..intact(&[])
            };
            let mut server = corrupt(intact(&[1, 2]));
            assert_eq!(repair(&mut server, source), server.state.storage.gaps());
            assert_eq!(server.state.pending_saves(), 0);
        }
    }
}

#[test]
fn snapshot_of_a_forgotten_epoch_is_a_copy() {
    let first_of = |epoch| Zxid::new(Epoch(epoch), 1);
    let mut own = intact(&[1, 2]);
    own.history.append(first_of(2), 3);
    own.history.append(first_of(3), 4);
    own.accepted_epoch = Epoch(3);
    own.current_epoch = Epoch(3);
    let newest = record(3, first_of(2));
    own.lineage = own.lineage.with_records(vec![newest]);
    let zxid = at(2);
    let source = Storage {
        history: History::from_snapshot(Snapshot { zxid, state: 9 }),
        ..intact(&[])
    };
    let rest = Gap {
        after: zxid,
        through: first_of(3),
    };
    assert_eq!(repair(&mut corrupt(own), source), [rest]);
}

#[test]
fn only_an_intact_disk_proves_that_a_later_epoch_lacks_the_tail() {
    let source = |disk_state| Storage {
        accepted_epoch: Epoch(2),
        current_epoch: Epoch(2),
        disk_state,
        ..intact(&[1])
    };
    let mut server = corrupt(intact(&[1, 2]));
    let gaps = repair(&mut server, source(DiskState::Wiped));
    assert_eq!(gaps[0].to_string(), "0x100000002");
    assert_eq!(repair(&mut server, source(DiskState::Intact)), []);
    assert_eq!(server.state.storage.history, history(&[1]));
    assert_eq!(server.state.storage.accepted_epoch, Epoch(2));
}

#[test]
fn history_from_zookeeper_needs_no_lineage() {
    let mut storage = Storage {
        accepted_epoch: Epoch(3),
        current_epoch: Epoch(3),
        history: history(&[1, 2]),
        ..Storage::default()
    };
    storage.history.append(Zxid::new(Epoch(3), 1), 3);
    let mut server = corrupt(storage.clone());
    assert_eq!(repair(&mut server, storage.clone()), []);
    assert_eq!(server.state.storage, storage);
}

#[test]
fn malformed_diff_is_ignored() {
    for counters in [&[][..], &[2, 1], &[1, 1], &[1, 2, 3]] {
        let source = intact(&[1, 2, 3]);
        let entries = counters.iter().map(|it| Entry {
            zxid: at(*it),
            txn: 1,
        });
        let response = RepairResponse {
            has_more: false,
            accepted_epoch: source.accepted_epoch,
            history: source.summary(),
            lineage: source.lineage,
            has_all_promises: true,
            common: at(2),
            step: Some(Difference::Diff {
                after: Zxid::ZERO,
                entries: entries.collect(),
            }),
        };
        let outcome = corrupt(intact(&[1, 2]))
            .step()
            .on_repair_response(PEER, response);
        assert_ne!(outcome, StepOutcome::Handled, "{counters:?}");
    }
}

#[test]
fn no_other_peer_is_asked_during_a_transfer() {
    let mut server = corrupt(intact(&[1]));
    for (transferring, requests) in [(set(&[]), 1), (set(&[2]), 0)] {
        let _ = server.step().on_transferring(transferring);
        let _ = server.step().on_heartbeat_timeout();
        assert_eq!(server.sent().count(), requests);
    }
}

#[test]
fn loss_is_not_reported_while_a_voter_has_not_responded() {
    let mut server = corrupt(intact(&[1]));
    repair(&mut server, corrupt(intact(&[1])).state.storage.clone());
    assert_eq!(server.zab.lost(ServerId(1), &server.state), None);
}

#[test]
fn partial_save_delays_the_report_and_does_not_end_the_repair() {
    let mut source = corrupt(intact(&[1, 2])).state.storage.clone();
    source.fill_gaps(intact(&[1]).intact_runs());
    for is_completed in [false, true] {
        let mut server = corrupt(intact(&[1, 2]));
        repair(&mut server, source.clone());
        let gaps = repair_from(&mut server, ServerId(3), source.clone());
        assert_eq!(server.state.storage, source);
        assert_eq!(server.zab.lost(ServerId(1), &server.state), None);
        if is_completed {
            repair(&mut server, intact(&[1, 2]));
        }
        let _ = server.step().on_saved(1);
        assert!(server.state.repair().is_some());
        let lost = server.zab.lost(ServerId(1), &server.state);
        assert_eq!(lost, (!is_completed).then_some(gaps));
    }
}

#[test]
fn tail_is_discarded_only_if_its_stopped_leader_lacked_a_quorum() {
    // Server 1 and all servers that are not `behind` have lost the second transaction.
    let discards = |count, leader, behind: &[u64], change: fn(&mut Storage<Numbers>)| {
        let voters = Vec::from_iter(1..=count);
        let mut epoch = record(1, Zxid::ZERO);
        epoch.id.leader = ServerId(leader);
        let disk = |numbers| {
            let mut disk = intact(numbers);
            disk.lineage = Lineage::new_ensemble(epoch.clone());
            change(&mut disk);
            disk
        };
        let mut server = corrupt(disk(&[1, 2]));
        server.zab = Zab::new(
            crate::Config::new(Membership::majority(set(&voters))).without(crate::Feature::ALL),
        );
        for id in 2..=count {
            let source = if behind.contains(&id) {
                disk(&[1])
            } else {
                corrupt(disk(&[1, 2])).state.storage.clone()
            };
            repair_from(&mut server, ServerId(id), source);
        }
        assert_eq!(server.state.storage.history, history(&[1]));
        server.state.storage.corruption.is_none()
    };
    assert!(discards(2, 1, &[2], |_| ()));
    assert!(discards(2, 2, &[2], |_| ()));
    assert!(discards(4, 1, &[2, 3], |_| ()));
    assert!(!discards(4, 1, &[2], |_| ()));
    assert!(!discards(4, 3, &[2, 3], |_| ()));
    assert!(discards(4, 3, &[2, 3], |it| it.accepted_epoch = Epoch(2)));
    assert!(!discards(4, 3, &[2], |it| it.accepted_epoch = Epoch(2)));
    assert!(!discards(2, 1, &[2], |it| it.disk_state = DiskState::Wiped));
    assert!(!discards(2, 1, &[2], |it| {
        it.lineage = it
            .lineage
            .with_disks([(PEER, DiskId(5))].into_iter().collect());
    }));
}

#[test]
fn later_epoch_is_evidence_only_when_it_is_durable() {
    let server = corrupt(intact(&[1]));
    let request = RepairRequest::of(&server.state.storage, Zxid::ZERO);
    let sends_step = |peer: &mut TestServer| {
        let _ = peer.step().on_repair_request(PEER, request.clone());
        peer.sent()
            .any(|it| matches!(it, Message::RepairResponse(it) if it.step.is_some()))
    };
    let mut peer = start(intact(&[]));
    peer.state.to_mut().storage.accepted_epoch = Epoch(2);
    peer.step().save();
    assert!(!sends_step(&mut peer));
    let _ = peer.step().on_saved(1);
    assert!(sends_step(&mut peer));
}
