//! Decisions of the election that small models do not depend on.

use super::*;
use crate::lineage::Reason;
use crate::testing::{at, started};
use crate::{Diverged, Divergence};

#[test]
fn who_has_no_vote_as_far_as_is_known_has_a_say_only_with_a_later_history() {
    let (zab, s) = started();
    let has_a_say = |last_zxid, has_membership| {
        let has = StateSummary {
            last_zxid,
            ..s.summary()
        };
        let vote = Vote::for_self(ServerId(9), has, Zxid::ZERO, has_membership);
        zab.has_a_say(ServerId(1), &s, ServerId(9), &vote)
    };
    assert!(has_a_say(at(1), true));
    assert!(!has_a_say(at(1), false), "it knows of no other members");
    assert!(!has_a_say(Zxid::ZERO, true), "nor does it know more");
}

#[test]
fn a_server_is_not_elected_for_a_history_that_it_had_before_its_disk_was_replaced() {
    let (zab, s) = started();
    let Role::Looking(before) = &s.role else {
        panic!("it looks for a leader");
    };
    let had = StateSummary {
        last_zxid: at(7),
        ..s.summary()
    };
    let vote = Vote::for_self(ServerId(1), had, Zxid::ZERO, false);
    let notification = Notification {
        round: before.round,
        peer_state: PeerState::Looking(vote),
    };
    let (mut after, mut out) = (Cow::Owned(s.clone()), Out::new());
    let peer = ServerId(2);
    let reaction = zab.on_notification(ServerId(1), &mut after, peer, notification, &mut out);
    assert_eq!(reaction, StepOutcome::Handled);
    let Role::Looking(election) = &after.role else {
        panic!("it looks for a leader");
    };
    assert!(
        election.round > before.round,
        "who remembers it starts anew"
    );
    assert_eq!(
        (election.vote, &election.supporters),
        (before.vote, &before.supporters)
    );
}

#[test]
fn where_others_hold_the_elections_a_notification_says_nothing() {
    let (mut zab, mut s) = started();
    zab.config.elections = Elections::External;
    let diverged = Diverged {
        divergence: Divergence {
            reason: Reason::DuplicateEpoch(Epoch(1)),
            common: Zxid::ZERO,
            last: Zxid::ZERO,
            other: Zxid::ZERO,
        },
        had: StateSummary::default(),
        round: Round::default(),
    };
    let (peer, mut out) = (ServerId(2), Out::new());
    s.diverged.insert(peer, diverged);
    let has = StateSummary {
        last_zxid: at(1),
        ..s.summary()
    };
    let notification = Notification {
        round: Round::default(),
        peer_state: PeerState::Looking(Vote::for_self(peer, has, Zxid::ZERO, false)),
    };
    let mut after = Cow::Borrowed(&s);
    let reaction = zab.on_notification(ServerId(1), &mut after, peer, notification, &mut out);
    assert_eq!(reaction, StepOutcome::Ignored(Ignored::NoElection));
    assert!(matches!(after, Cow::Borrowed(_)) && out.is_empty());
}
