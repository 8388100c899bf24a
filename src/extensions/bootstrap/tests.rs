//! Tests of the search for an existing ensemble.

use super::*;
use crate::testing::{LEADING, LOOKING, TestServer, at, set};
use crate::{Message, Msg, StateSummary};
use keepright_types::Epoch;
use std::assert_matches;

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
    server.handle(1, Msg::Contact(Contact { peer, has_data }))
}

/// Returns the number of heartbeats after which the server is a candidate, if it is below 10.
fn heartbeats_until_candidate(server: &mut TestServer) -> Option<u32> {
    (1..10).find(|_| {
        server.step().advance_search();
        server.zab.may_lead(ServerId(1), &server.state)
    })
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
    let peers = server.zab.linked_peers(ServerId(1), &server.state);
    assert_eq!(peers, set(&[2, 3, 8, 9]));
    let _ = contact(&mut server, 8, false);
    assert_eq!(heartbeats_until_candidate(&mut server), None);
    let _ = contact(&mut server, 9, false);
    assert_matches!(server.state.search(), Some(Search::Running { .. }));
    assert_eq!(
        contact(&mut server, 1, true),
        StepOutcome::Ignored(Ignored::NoPeer)
    );
    assert_eq!(heartbeats_until_candidate(&mut server), Some(1));
}

#[test]
fn searching_server_supports_only_servers_with_data() {
    let mut server = searching(DiskState::New, None);
    let empty = StateSummary::default();
    for role in [LOOKING, LEADING] {
        server.receive_status(3, role, false, empty);
        assert_eq!(
            (server.state.candidate(), server.state.following()),
            (None, None)
        );
    }
    let history = StateSummary {
        current_epoch: Epoch(1),
        last_zxid: at(1),
    };
    server.receive_status(2, LOOKING, false, history);
    assert_eq!(server.state.candidate(), Some(ServerId(2)));
    server.receive_status(3, LEADING, true, empty);
    assert_eq!(server.state.following(), Some(ServerId(3)));
    assert_eq!(server.state.search(), Some(Search::Found(set(&[2, 3]))));
}

#[test]
fn late_evidence_stops_an_attempt_to_start_an_ensemble() {
    let outcome = |leader: Option<u64>| {
        let mut server = searching(DiskState::New, Some(1));
        server.step().advance_search();
        let empty = StateSummary::default();
        match leader {
            Some(1) => server.step().lead(),
            Some(leader) => server.receive_status(leader, LEADING, false, empty),
            None => server.receive_status(2, LOOKING, false, empty),
        }
        let outcome = contact(&mut server, 3, true);
        let abstains = server
            .sent()
            .any(|it| matches!(it, Message::Status(it) if it.role == LOOKING));
        (outcome, abstains)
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
    server.step().storage_mut().disk_state = DiskState::Intact;
    server.step().save();
    assert!(server.state.search().is_none() && server.state.storage.has_data());
    assert_eq!(
        contact(&mut server, 2, true),
        StepOutcome::Ignored(Ignored::Obsolete)
    );
}
