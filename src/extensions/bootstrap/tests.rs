//! Tests of the search for an existing ensemble.

use super::*;
use crate::testing::{TestServer, at, set};
use crate::{Message, Notification, StateSummary, Vote};
use keepright_types::Epoch;
use keepright_types::Round;

/// Returns an empty server that listens for one heartbeat and waits for `wait` heartbeats.
fn searching(disk_state: DiskState, wait: Option<u32>) -> TestServer {
    let mut server = TestServer::new();
    let listen = server.zab.config.heartbeat;
    let wait = wait.map(|count| listen * count);
    server.zab.config.bootstrap = Some(Bootstrap { listen, wait });
    server.state.to_mut().storage.disk_state = disk_state;
    server.step().begin_search();
    server
}

fn contact(server: &mut TestServer, peer: u64, has_data: bool) -> StepOutcome {
    let peer = ServerId(peer);
    server.step().on_contact(Contact { peer, has_data })
}

/// Returns the number of heartbeats after which the server is a candidate, if it is below 10.
fn heartbeats_until_candidate(server: &mut TestServer) -> Option<u32> {
    (1..10).find(|_| {
        server.step().advance_search();
        server.zab.may_lead(ServerId(1), &server.state)
    })
}

fn notify(server: &mut TestServer, peer: u64, peer_state: PeerState) -> StepOutcome {
    let round = Round::first(Epoch(0));
    let notification = Notification { round, peer_state };
    server.step().on_notification(ServerId(peer), notification)
}

fn vote(candidate: u64, last_zxid: Zxid) -> PeerState {
    let summary = StateSummary {
        current_epoch: last_zxid.epoch(),
        last_zxid,
    };
    PeerState::Looking(Vote::for_self(
        ServerId(candidate),
        summary,
        Zxid::ZERO,
        false,
    ))
}

#[test]
fn search_ends_when_all_voters_are_empty_or_the_time_is_up() {
    let duration = |disk_state, wait, empty: &[u64]| {
        let mut server = searching(disk_state, wait);
        for peer in empty {
            let _ = contact(&mut server, *peer, false);
        }
        heartbeats_until_candidate(&mut server)
    };
    assert_eq!(duration(DiskState::New, None, &[2, 3]), Some(1));
    assert_eq!(duration(DiskState::New, None, &[2, 4]), None);
    assert_eq!(duration(DiskState::Wiped, Some(3), &[2]), Some(3));
    assert_eq!(
        duration(DiskState::Intact, None, &[]),
        Some(1),
        "declared as new"
    );
}

#[test]
fn evidence_from_a_non_member_lasts_until_that_server_is_empty() {
    let mut server = searching(DiskState::Intact, Some(1));
    for peer in [8, 9] {
        let _ = contact(&mut server, peer, true);
    }
    server.step().notify_voters();
    assert_eq!(server.sent().count(), 4, "it asks the non-members too");
    let _ = contact(&mut server, 8, false);
    assert_eq!(heartbeats_until_candidate(&mut server), None);
    let _ = contact(&mut server, 9, false);
    assert!(matches!(
        server.state.search(),
        Some(Search::Running { .. })
    ));
    assert_eq!(
        contact(&mut server, 1, true),
        StepOutcome::Ignored(Ignored::NoPeer)
    );
    assert_eq!(heartbeats_until_candidate(&mut server), Some(1));
}

#[test]
fn searching_server_supports_only_servers_with_data() {
    let mut server = searching(DiskState::New, None);
    let ignored = StepOutcome::Ignored(Ignored::NoData);
    assert_eq!(notify(&mut server, 3, vote(3, Zxid::ZERO)), ignored);
    assert_eq!(
        notify(&mut server, 3, PeerState::Leading { has_quorum: false }),
        ignored
    );
    assert_eq!(notify(&mut server, 3, vote(2, at(1))), StepOutcome::Handled);
    assert_eq!(server.step().election().vote.leader, ServerId(2));
    let _ = notify(&mut server, 3, PeerState::Leading { has_quorum: true });
    assert_eq!(server.state.following(), Some(ServerId(3)));
    assert_eq!(server.state.search(), Some(Search::Found(set(&[2, 3]))));
}

#[test]
fn late_evidence_stops_an_attempt_to_start_an_ensemble() {
    let outcome = |leader: Option<u64>| {
        let mut server = searching(DiskState::New, Some(1));
        server.step().advance_search();
        match leader {
            Some(1) => server.step().lead(Round::default()),
            Some(leader) => server.step().follow(ServerId(leader), Round::default()),
            None => {}
        }
        let outcome = contact(&mut server, 3, true);
        let asks = |message: &Message<_>| matches!(message, Message::Notification(n) if n.peer_state == PeerState::Asking);
        (outcome, server.sent().any(asks))
    };
    let stopped = (
        StepOutcome::StartedElection(ElectionReason::EnsembleExists),
        true,
    );
    assert_eq!(
        [outcome(Some(1)), outcome(Some(2))],
        [stopped.clone(), stopped]
    );
    assert_eq!(outcome(Some(3)), (StepOutcome::Handled, false));
    assert_eq!(outcome(None), (StepOutcome::Handled, true));
}

#[test]
fn search_of_a_wiped_server_ends_only_when_it_counts_again() {
    let mut server = searching(DiskState::Wiped, None);
    server.state.to_mut().storage.current_epoch = Epoch(1);
    server.step().save();
    assert!(server.state.search().is_some() && !server.state.storage.has_data());
    server.step().mark_disk_intact();
    assert!(server.state.search().is_none() && server.state.storage.has_data());
    assert_eq!(
        contact(&mut server, 2, true),
        StepOutcome::Ignored(Ignored::Obsolete)
    );
}
