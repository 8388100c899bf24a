//! Tests of the rejection and readmission of diverged peers.

use super::*;
use crate::testing::{
    ACTIVATE, LEADING, LOOKING, PROPOSE_123, TestServer, at, broadcast, history, record, set,
};
use crate::{Broadcast, EpochRecord, Msg};
use keepright_types::quorum::Membership;
use std::assert_matches;

const DIVERGENCE: Divergence = Divergence {
    reason: Reason::DuplicateEpoch(Epoch(1)),
    common: Zxid::ZERO,
    last: Zxid::ZERO,
    other: Zxid::ZERO,
};
const SUMMARY: StateSummary = StateSummary {
    current_epoch: Epoch(1),
    last_zxid: Zxid(5),
};

/// Returns a server that rejected server 2 in epoch 3.
fn rejecting_2() -> TestServer {
    let mut server = TestServer::new();
    let diverged = Diverged {
        divergence: DIVERGENCE,
        summary: SUMMARY,
        epoch: Epoch(3),
    };
    server.state.to_mut().diverged.insert(ServerId(2), diverged);
    server
}

fn exclude(server: &mut TestServer, peer: u64) -> StepOutcome {
    server
        .step()
        .exclude(ServerId(peer), Epoch(1), SUMMARY, DIVERGENCE)
}

fn stepped_down(peer: u64) -> StepOutcome {
    StepOutcome::StartedElection(ElectionReason::Diverged(ServerId(peer)))
}

fn with_history(txns: &[u8], records: &[EpochRecord]) -> TestServer {
    let mut server = TestServer::new();
    let storage = &mut server.state.to_mut().storage;
    storage.history = history(txns);
    storage.lineage = Lineage::of(records.to_vec());
    server
}

#[test]
fn peer_that_only_proposed_an_epoch_is_readmitted_as_its_established_leader() {
    let mut server = TestServer::new();
    server.receive_status(2, LEADING, false, SUMMARY);
    let _ = (server.step()).exclude(ServerId(2), Epoch(3), SUMMARY, DIVERGENCE);
    let established = StateSummary {
        current_epoch: Epoch(3),
        ..SUMMARY
    };
    server.receive_status(2, LEADING, true, established);
    assert_eq!(server.state.following(), Some(ServerId(2)));
}

#[test]
fn peer_is_readmitted_with_another_history_or_as_the_leader_of_a_later_epoch() {
    for (peer, role, is_serving, epoch, is_readmitted) in [
        (2, LOOKING, false, 0, true),
        (2, LOOKING, false, 1, false),
        (3, LOOKING, false, 0, false),
        (2, PeerRole::Following(ServerId(3)), true, 4, false),
        (2, LEADING, true, 3, false),
        (2, LEADING, true, 4, true),
        (2, LEADING, false, 4, false),
        (3, LEADING, true, 4, false),
    ] {
        let mut server = rejecting_2();
        let history = StateSummary {
            current_epoch: Epoch(epoch),
            ..SUMMARY
        };
        server.receive_status(peer, role, is_serving, history);
        let choice = server.state.candidate().or(server.state.following());
        let found = [
            server.state.diverged.is_empty(),
            choice == Some(ServerId(2)),
        ];
        assert_eq!(found, [is_readmitted; 2], "{peer} {role:?} {epoch}");
    }
}

#[test]
fn sole_voter_has_committed_its_entire_history() {
    let committed = |txns: &[u8], voters: &[u64]| {
        let mut server = with_history(txns, &[record(1, Zxid::ZERO)]);
        let lineage = &mut server.state.to_mut().storage.lineage;
        *lineage = lineage.with_initial_membership(Membership::majority(set(voters)));
        server.step().known_committed()
    };
    assert_eq!(committed(&[1, 2], &[1]), at(2));
    assert_eq!(committed(&[1, 2], &[1, 2, 3]), Zxid::ZERO);
    // The server was the sole voter only until it proposed other voters.
    assert_eq!(committed(&[1, PROPOSE_123], &[1]), Zxid::ZERO);
    // An activation shows that its proposal is committed.
    assert_eq!(committed(&[1, PROPOSE_123, ACTIVATE], &[1]), at(2));
}

#[test]
fn learner_rejects_a_leader_that_would_truncate_committed_transactions() {
    let mut server = with_history(&[1, 2], &[record(1, Zxid::ZERO)]);
    let ours = server.state.storage.lineage.clone();
    assert!(server.step().check_truncation(&ours).is_ok());
    server.state.to_mut().committed = at(2);
    let theirs = Lineage::of(vec![record(2, at(1))]);
    let result = server.step().check_truncation(&theirs);
    let divergence = result.expect_err("a committed transaction would be lost");
    server.step().follow(ServerId(2));
    let mut step = server.step();
    let learner = step.as_learner().unwrap();
    let _ = learner.reject_leader(ServerId(2), Epoch(2), divergence);
    assert!(server.state.diverged.contains_key(&ServerId(2)));
    assert_matches!(server.sent().next(), Some(Message::Reject(_)));
}

#[test]
fn learner_with_a_later_epoch_rejects_the_first_leader_of_another_ensemble() {
    let mut other = with_history(&[1], &[]);
    let mut first = record(1, Zxid::ZERO);
    first.id.incarnation += 1;
    other.state.to_mut().storage.lineage = Lineage::new_ensemble(first.clone());
    for is_foreign in [false, true] {
        let mut server = with_history(&[1], &[]);
        let storage = &mut server.state.to_mut().storage;
        storage.lineage = Lineage::new_ensemble(record(1, Zxid::ZERO));
        storage.accepted_epoch = Epoch(9);
        let status = Status {
            facts: (server.zab).facts(if is_foreign {
                &other.state
            } else {
                &server.state
            }),
            role: LEADING,
            is_serving: true,
            ..Status::default()
        };
        let _ = server.handle(2, Msg::Peer(Message::Status(status.into())));
        server.step().follow(ServerId(2));
        // The proposal describes the time before the first epoch, so it has no ensemble id.
        let proposal = NewEpoch {
            epoch: Epoch(1),
            id: first.id,
            current_epoch: Epoch(0),
            last_zxid: Zxid::ZERO,
            lineage: Lineage::default(),
        };
        let _ = server.handle(2, Msg::Peer(Message::NewEpoch(proposal)));
        assert_eq!(server.state.diverged.contains_key(&ServerId(2)), is_foreign);
    }
}

#[test]
fn partly_synchronized_learner_accepts_a_prospective_leader_that_is_behind_it() {
    let mut server = with_history(&[1, 2], &[record(1, Zxid::ZERO)]);
    server.state.to_mut().committed = at(2);
    assert_eq!(server.state.storage.current_epoch, Epoch(0));
    let mut lineage = server.state.storage.lineage.clone();
    let mut leader = StateSummary {
        current_epoch: Epoch(1),
        last_zxid: at(1),
    };
    assert!(server.step().check_compatible(leader, &lineage).is_ok());
    // A leader that has already started an epoch without the second transaction has diverged.
    leader.current_epoch = Epoch(2);
    lineage = Lineage::of(vec![record(1, Zxid::ZERO), record(2, at(1))]);
    assert!(server.step().check_compatible(leader, &lineage).is_err());
}

#[test]
fn epoch_ids_must_match_if_both_are_known() {
    let check = |current, epoch, id| {
        let mut server = with_history(&[], &[record(1, Zxid::ZERO)]);
        server.state.to_mut().storage.current_epoch = Epoch(current);
        let result = server
            .step()
            .check_epoch_id(Epoch(epoch), id, SUMMARY.last_zxid);
        result.map_err(|divergence| divergence.reason)
    };
    let id = |leader, incarnation| EpochId {
        leader: ServerId(leader),
        incarnation,
    };
    let duplicate = Err(Reason::DuplicateEpoch(Epoch(1)));
    assert_eq!(check(1, 1, id(1, 7)), Ok(()));
    assert_eq!(check(1, 1, id(1, 8)), duplicate);
    assert_eq!(check(1, 1, id(2, 7)), duplicate);
    assert_eq!(check(1, 2, id(1, 8)), Ok(()));
    assert_eq!(check(1, 1, EpochId::NONE), Ok(()));
    assert_eq!(check(2, 1, id(1, 8)), Ok(()), "epoch 1 is not current");
    assert_eq!(check(2, 2, id(1, 8)), Ok(()), "epoch 2 has no record");
}

#[test]
fn second_epoch_with_the_same_number_is_rejected_only_once_it_has_begun() {
    let mut server = with_history(&[], &[record(1, Zxid::ZERO)]);
    let storage = &mut server.state.to_mut().storage;
    (storage.accepted_epoch, storage.current_epoch) = (Epoch(1), Epoch(1));
    let leader = ServerId(2);
    let mut other = record(1, Zxid::ZERO);
    other.id.leader = leader;
    server.step().follow(leader);
    let proposal = NewEpoch {
        epoch: other.epoch,
        id: other.id,
        current_epoch: Epoch(0),
        last_zxid: Zxid::ZERO,
        lineage: Lineage::default(),
    };
    let _ = server
        .step()
        .as_learner()
        .unwrap()
        .on_new_epoch(leader, proposal);
    assert_matches!(server.sent().next(), Some(Message::AckEpoch(ack)) if !ack.promise);
    assert!(server.state.diverged.is_empty() && server.state.epoch().is_none());
    let new_leader = crate::NewLeader {
        epoch: other.epoch,
        last_zxid: Zxid::ZERO,
        lineage: Lineage::new_ensemble(other),
        counts: true,
    };
    assert_eq!(
        server
            .step()
            .as_learner()
            .unwrap()
            .on_new_leader(leader, new_leader),
        stepped_down(2)
    );
}

/// Otherwise the leader would serve stale data forever, because the timeout of a rejected peer has
/// no effect.
#[test]
fn established_leader_steps_down_if_a_rejection_costs_its_quorum() {
    let outcome = |established, followers: &[u64], peer| {
        let mut server = TestServer::new();
        let mut step = server.step();
        step.lead();
        step.as_leader().unwrap().leader_mut().active = set(followers);
        step.as_leader().unwrap().leader_mut().stage = Stage::Broadcast(Broadcast {
            established,
            ..broadcast()
        });
        exclude(&mut server, peer)
    };
    let handled = StepOutcome::Handled;
    assert_eq!(outcome(true, &[2], 2), stepped_down(2));
    assert_eq!(outcome(true, &[2, 3], 2), handled);
    assert_eq!(
        outcome(true, &[2, 4], 4),
        handled,
        "server 4 is not a voter"
    );
    assert_eq!(outcome(true, &[], 2), handled, "server 2 was not active");
    assert_eq!(outcome(false, &[2], 2), handled, "server 3 may still join");
}

#[test]
fn server_steps_down_if_its_role_needs_the_rejected_peer() {
    let mut server = TestServer::new();
    server.step().lead();
    assert_eq!(exclude(&mut server, 2), StepOutcome::Handled);
    assert_eq!(exclude(&mut server, 3), stepped_down(3));
    server.step().follow(ServerId(2));
    assert_eq!(exclude(&mut server, 3), StepOutcome::Handled);
    assert_eq!(exclude(&mut server, 2), stepped_down(2));
    let rejected: ServerSet = server.state.diverged.keys().copied().collect();
    assert_eq!(rejected, set(&[2, 3]));
}

#[test]
fn rejection_is_repeated_only_to_the_rejected_peer() {
    let is_repeated = |sender| {
        let mut server = rejecting_2();
        server.receive_status(sender, LOOKING, false, SUMMARY);
        server.sent().any(|it| matches!(it, Message::Reject(_)))
    };
    assert!(is_repeated(2) && !is_repeated(3));
}

#[test]
fn server_has_no_candidate_while_rejections_deny_it_a_quorum() {
    let mut server = rejecting_2();
    server.receive_status(3, LOOKING, false, SUMMARY);
    // The first rejection concerns another history.
    for (last, candidate) in [(at(9), Some(ServerId(3))), (Zxid::ZERO, None)] {
        let rejection = Rejection {
            epoch: Epoch(1),
            current_epoch: SUMMARY.current_epoch,
            last_zxid: SUMMARY.last_zxid,
            divergence: Divergence {
                last,
                other: SUMMARY.last_zxid,
                ..DIVERGENCE
            },
        };
        let _ = server.handle(3, Msg::Peer(Message::Reject(rejection)));
        assert_eq!(server.state.candidate(), candidate);
    }
    server.receive_status(3, LOOKING, false, StateSummary::default());
    assert_eq!(server.state.candidate(), Some(ServerId(3)));
}
