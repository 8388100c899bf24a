//! Tests of the rejection and readmission of diverged peers.

use super::*;
use crate::testing::{PROPOSE_123, TestServer, at, history, record, set};
use crate::{Broadcast, EpochRecord};
use keepright_types::small::VecMap;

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

fn round(count: u32) -> Round {
    Round {
        epoch: Epoch(0),
        count,
    }
}

/// Returns a server that rejected server 2 in round 3.
fn rejecting_2() -> TestServer {
    let mut server = TestServer::new();
    let diverged = Diverged {
        divergence: DIVERGENCE,
        summary: SUMMARY,
        round: round(3),
    };
    server.state.to_mut().diverged.insert(ServerId(2), diverged);
    server
}

fn vote(candidate: u64, summary: StateSummary) -> Vote {
    Vote::for_self(ServerId(candidate), summary, Zxid::ZERO, false)
}

fn exclude(server: &mut TestServer, peer: u64) -> StepOutcome {
    server.step().exclude(ServerId(peer), SUMMARY, DIVERGENCE)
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
fn peer_is_readmitted_only_when_it_reports_a_different_history() {
    let stays_rejected = |peer, vote| {
        let mut server = rejecting_2();
        server
            .step()
            .readmit_if_history_changed(ServerId(peer), &vote);
        server.state.diverged.contains_key(&ServerId(2))
    };
    let empty = StateSummary::default();
    assert!(!stays_rejected(2, vote(2, empty)));
    assert!(stays_rejected(2, vote(2, SUMMARY)));
    assert!(
        stays_rejected(2, vote(3, empty)),
        "the vote describes server 3"
    );
    assert!(stays_rejected(3, vote(3, empty)));
}

#[test]
fn vote_for_a_rejected_peer_is_ignored() {
    let outcome = |candidate| {
        let peer_state = crate::PeerState::Looking(vote(candidate, SUMMARY));
        let round = round(1);
        let notification = crate::Notification { round, peer_state };
        rejecting_2()
            .step()
            .on_notification(ServerId(3), notification)
    };
    assert_eq!(outcome(2), StepOutcome::Ignored(Ignored::Diverged));
    assert_eq!(outcome(3), StepOutcome::Handled);
}

#[test]
fn rejected_leader_is_readmitted_once_established_in_a_later_round() {
    let check = |leader, count, established| {
        let mut server = rejecting_2();
        let rejects =
            server
                .step()
                .still_rejects_leader(ServerId(leader), round(count), established);
        (rejects, server.state.diverged.len())
    };
    assert_eq!(check(2, 2, true), (true, 1));
    assert_eq!(check(2, 3, true), (true, 1));
    assert_eq!(check(2, 4, true), (false, 0));
    assert_eq!(check(2, 4, false), (true, 1));
    assert_eq!(check(3, 4, true), (false, 1));
}

#[test]
fn sole_voter_has_committed_its_entire_history() {
    let committed =
        |txns: &[u8], records: &[_]| with_history(txns, records).step().known_committed();
    let [alone, together] = [&[1][..], &[1, 2, 3]].map(|voters| record(1, Zxid::ZERO, voters));
    assert_eq!(committed(&[1, 2], std::slice::from_ref(&alone)), at(2));
    assert_eq!(
        committed(&[1, 2], std::slice::from_ref(&together)),
        Zxid::ZERO
    );
    let empty_epoch = record(2, at(2), &[1]);
    assert_eq!(committed(&[1, 2], &[together, empty_epoch]), Zxid::ZERO);
    // The server was the sole voter only until it proposed other voters.
    assert_eq!(committed(&[1, PROPOSE_123], &[alone]), Zxid::ZERO);
}

#[test]
fn learner_rejects_a_leader_that_would_truncate_committed_transactions() {
    let mut server = with_history(&[1, 2], &[record(1, Zxid::ZERO, &[1, 2, 3])]);
    let ours = server.state.storage.lineage.clone();
    assert!(server.step().check_truncation(&ours).is_ok());
    server.state.to_mut().committed = at(2);
    let theirs = Lineage::of(vec![record(2, at(1), &[1, 2, 3])]);
    let result = server.step().check_truncation(&theirs);
    let divergence = result.expect_err("a committed transaction would be lost");
    let _ = server
        .step()
        .reject_leader(ServerId(2), Epoch(2), divergence);
    assert!(server.state.diverged.contains_key(&ServerId(2)));
    assert!(matches!(server.sent().next(), Some(Message::Reject(_))));
}

#[test]
fn partly_synchronized_learner_accepts_a_prospective_leader_that_is_behind_it() {
    let mut server = with_history(&[1, 2], &[record(1, Zxid::ZERO, &[1, 2, 3])]);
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
    lineage = Lineage::of(vec![
        record(1, Zxid::ZERO, &[1, 2, 3]),
        record(2, at(1), &[1, 2, 3]),
    ]);
    assert!(server.step().check_compatible(leader, &lineage).is_err());
}

#[test]
fn epoch_ids_must_match_if_both_are_known() {
    let check = |current, epoch, id| {
        let mut server = with_history(&[], &[record(1, Zxid::ZERO, &[1, 2, 3])]);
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
    let mut server = with_history(&[], &[record(1, Zxid::ZERO, &[1, 2, 3])]);
    let storage = &mut server.state.to_mut().storage;
    (storage.accepted_epoch, storage.current_epoch) = (Epoch(1), Epoch(1));
    let leader = ServerId(2);
    let mut other = record(1, Zxid::ZERO, &[1, 2, 3]);
    other.id.leader = leader;
    server.step().follow(leader, round(1));
    let proposal = NewEpoch {
        epoch: other.epoch,
        id: other.id,
        current_epoch: Epoch(0),
        last_zxid: Zxid::ZERO,
        lineage: Lineage::default(),
    };
    let _ = server.step().on_new_epoch(leader, proposal);
    assert!(matches!(server.sent().next(), Some(Message::AckEpoch(ack)) if !ack.promise));
    assert!(server.state.diverged.is_empty() && server.state.epoch().is_none());
    let new_leader = crate::NewLeader {
        epoch: other.epoch,
        last_zxid: Zxid::ZERO,
        lineage: Lineage::new_ensemble(other),
        counts: true,
    };
    assert_eq!(
        server.step().on_new_leader(leader, new_leader),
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
        step.lead(round(1));
        step.leader_mut().active = set(followers);
        step.leader_mut().stage = Stage::Broadcast(Broadcast {
            epoch: Epoch(1),
            initial: Zxid::ZERO,
            acked: VecMap::new(),
            progress: VecMap::new(),
            recovering: VecMap::new(),
            incarnations: VecMap::new(),
            unconfirmed: Default::default(),
            established,
            disks_changed_after: None,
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
    server.step().lead(round(1));
    assert_eq!(exclude(&mut server, 2), StepOutcome::Handled);
    assert_eq!(exclude(&mut server, 3), stepped_down(3));
    server.step().follow(ServerId(2), round(2));
    assert_eq!(exclude(&mut server, 3), StepOutcome::Handled);
    assert_eq!(exclude(&mut server, 2), stepped_down(2));
    let rejected: ServerSet = server.state.diverged.keys().copied().collect();
    assert_eq!(rejected, set(&[2, 3]));
}

#[test]
fn rejection_is_repeated_only_to_the_candidate() {
    let is_repeated = |sender| {
        let peer_state = crate::PeerState::Looking(vote(2, SUMMARY));
        let round = round(1);
        let mut server = rejecting_2();
        let notification = crate::Notification { round, peer_state };
        let _ = server
            .step()
            .on_notification(ServerId(sender), notification);
        server.sent().any(|it| matches!(it, Message::Reject(_)))
    };
    assert!(is_repeated(2) && !is_repeated(3));
}

#[test]
fn candidate_declines_while_rejections_deny_it_a_quorum() {
    let may_lead = |server: &TestServer| server.zab.may_lead(ServerId(1), &server.state);
    let rejection = |last| Rejection {
        epoch: Epoch(1),
        current_epoch: SUMMARY.current_epoch,
        last_zxid: SUMMARY.last_zxid,
        divergence: Divergence {
            last,
            other: SUMMARY.last_zxid,
            ..DIVERGENCE
        },
    };
    let mut server = rejecting_2();
    let _ = server.step().on_rejection(ServerId(3), rejection(at(9)));
    assert!(may_lead(&server), "the rejection concerns another history");
    let _ = server
        .step()
        .on_rejection(ServerId(3), rejection(Zxid::ZERO));
    assert!(!may_lead(&server) && server.sent().next().is_some());

    for has_data in [true, false] {
        let peer = ServerId(3);
        let _ = server.step().on_contact(Contact { peer, has_data });
        assert_eq!(may_lead(&server), !has_data);
    }
    assert!(server.sent().next().is_some(), "the server votes again");
}

#[test]
fn vote_for_a_candidate_is_withdrawn_when_that_candidate_is_rejected() {
    let candidate_after = |rejected| {
        let mut server = TestServer::new();
        server.step().election_mut().vote = vote(2, SUMMARY);
        let _ = exclude(&mut server, rejected);
        server.step().election().vote.leader
    };
    assert_eq!([2, 3].map(candidate_after), [1, 2].map(ServerId));
}
