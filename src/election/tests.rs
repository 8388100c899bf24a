//! Tests of election rules that the small models do not exercise.

use super::*;
use crate::lineage::Reason;
use crate::testing::{TestServer, at, set};
use crate::{Diverged, Divergence};
use keepright_types::{Epoch, Zxid};
use std::borrow::Cow;

fn vote(candidate: u64, last_zxid: Zxid, has_membership: bool) -> Vote {
    let summary = StateSummary {
        last_zxid,
        ..StateSummary::default()
    };
    Vote::for_self(ServerId(candidate), summary, Zxid::ZERO, has_membership)
}

fn reject(server: &mut TestServer, peer: ServerId) {
    let diverged = Diverged {
        divergence: Divergence {
            reason: Reason::DuplicateEpoch(Epoch(1)),
            common: Zxid::ZERO,
            last: Zxid::ZERO,
            other: Zxid::ZERO,
        },
        summary: StateSummary::default(),
        round: Round::default(),
    };
    server.state.to_mut().diverged.insert(peer, diverged);
}

#[test]
fn vote_of_an_unknown_server_is_valid_only_with_a_newer_membership() {
    let is_valid = |last_zxid, has_membership| {
        let vote = vote(9, last_zxid, has_membership);
        TestServer::new().step().is_valid_vote(ServerId(9), &vote)
    };
    assert!(is_valid(at(1), true));
    assert!(!is_valid(at(1), false), "its history has no membership");
    assert!(!is_valid(Zxid::ZERO, true), "its history is not newer");
}

#[test]
fn vote_for_a_lost_history_starts_a_new_round() {
    let mut server = TestServer::new();
    let before = server.step().election().clone();
    let notification = Notification {
        round: before.round,
        peer_state: PeerState::Looking(vote(1, at(7), false)),
    };
    let outcome = server.step().on_notification(ServerId(2), notification);
    assert_eq!(outcome, StepOutcome::Handled);
    let after = server.step().election().clone();
    assert!(after.round > before.round);
    assert_eq!(
        (after.vote, after.supporters),
        (before.vote, before.supporters)
    );
}

#[test]
fn notification_has_no_effect_if_elections_are_external() {
    let mut server = TestServer::new();
    server.zab.config.elections = Elections::External;
    reject(&mut server, ServerId(2));
    let notification = Notification {
        round: Round::default(),
        peer_state: PeerState::Looking(vote(2, at(1), false)),
    };
    let mut state = Cow::Borrowed(&*server.state);
    let mut out = crate::Out::new();
    let mut step = Step::new(&server.zab, ServerId(1), &mut state, &mut out);
    let outcome = step.on_notification(ServerId(2), notification);
    assert_eq!(outcome, StepOutcome::Ignored(Ignored::NoElection));
    assert!(matches!(state, Cow::Borrowed(_)) && out.is_empty());
}

#[test]
fn server_waits_longer_for_a_successor_only_while_another_voter_is_reachable() {
    let mut server = TestServer::new();
    let _ = server.step().on_yield(true);
    server.step().add_supporter(ServerId(2));
    let usual = server.zab.config.finalize_wait;
    let _ = server.step().on_links(set(&[2, 3, 9]));
    assert!(server.step().finalize_wait() > usual);
    let _ = server.step().on_links(set(&[2, 9]));
    assert_eq!(server.step().finalize_wait(), usual, "9 is not a voter");
}

#[test]
fn rejected_voter_is_not_awaited_as_a_successor() {
    let mut server = TestServer::new();
    let _ = server.step().on_yield(true);
    server.step().add_supporter(ServerId(2));
    reject(&mut server, ServerId(3));
    let usual = server.zab.config.finalize_wait;
    assert_eq!(server.step().finalize_wait(), usual);
}
