//! Tests of discovery rules that the small models do not exercise.

use super::*;
use crate::testing::{
    ACTIVATE, Numbers, PROPOSE_9, PROPOSE_123, TestServer, at, broadcast, history, record, set,
};
use crate::{DiskState, DurableMark, EpochRecord, Role, Snapshot, SyncStep};
use keepright_types::EpochId;
use keepright_types::quorum::Membership;

const LEADER: ServerId = ServerId(2);

/// Returns the proposal of a leader with an empty history.
fn new_epoch(epoch: u32, current: u32) -> NewEpoch {
    NewEpoch {
        epoch: Epoch(epoch),
        id: EpochId::NONE,
        current_epoch: Epoch(current),
        last_zxid: Zxid::ZERO,
        lineage: Lineage::default(),
    }
}

/// Makes the server follow [`LEADER`] and delivers the proposal.
fn join(server: &mut TestServer, proposal: NewEpoch) -> StepOutcome {
    server.step().follow(LEADER);
    server
        .step()
        .as_learner()
        .unwrap()
        .on_new_epoch(LEADER, proposal)
}

fn with_epochs(accepted: u32, current: u32) -> TestServer {
    let mut server = TestServer::new();
    let storage = &mut server.state.to_mut().storage;
    storage.accepted_epoch = Epoch(accepted);
    storage.current_epoch = Epoch(current);
    server
}

#[test]
fn new_leader_starts_above_the_epochs_in_the_statuses() {
    let mut server = with_epochs(1, 1);
    let mut status = crate::Status::default();
    status.facts.accepted_epoch = Epoch(4);
    let statuses = &mut server.state.to_mut().election.statuses;
    statuses.insert(ServerId(3), status.into());
    server.step().lead();
    let stage = &server.state.leading().unwrap().stage;
    assert_eq!(*stage, Stage::Discovery { highest: Epoch(4) });
}

#[test]
fn leader_retries_if_the_only_possible_promise_would_not_count() {
    for (disk_state, expected) in [(DiskState::Intact, 2), (DiskState::Wiped, 3)] {
        let mut server = with_epochs(1, 1);
        server.state.to_mut().storage.history = history(&[1]);
        for (peer, disk_state) in [(2, DiskState::Intact), (3, disk_state)] {
            let mut vote = server.zab.status(ServerId(1), &server.state);
            vote.role = PeerRole::Looking(Some(ServerId(1)));
            vote.facts.disk_state = disk_state;
            let statuses = &mut server.state.to_mut().election.statuses;
            statuses.insert(ServerId(peer), vote.into());
        }
        server.step().lead();
        let declined = AckEpoch {
            epoch: Epoch(2),
            proposer: 0,
            current_epoch: Epoch(1),
            last_zxid: at(1),
            promise: false,
            lineage: Lineage::default(),
            disk_state: DiskState::Intact,
            disk_id: crate::DiskId::NONE,
            incarnation: 0,
            newer: None,
        };
        let _ = server.handle(2, crate::Msg::Peer(Message::AckEpoch(declined)));
        assert_eq!(server.state.epoch(), Some(Epoch(expected)));
    }
}

#[test]
fn epoch_is_promised_only_once() {
    let promises = |epoch, accepted| {
        let mut server = with_epochs(accepted, 1);
        assert_eq!(join(&mut server, new_epoch(epoch, 1)), StepOutcome::Handled);
        assert_eq!(server.state.storage.accepted_epoch, Epoch(epoch));
        server.step().as_learner().unwrap().follower().promised
    };
    assert!(promises(3, 2));
    // The server may have promised this epoch to another leader before a restart.
    assert!(!promises(2, 2));
}

#[test]
fn non_voter_does_not_return_to_an_epoch_before_its_current_one() {
    let follows = |epoch| {
        let mut server = with_epochs(2, 2);
        server.zab.config.membership = Membership::majority(set(&[2, 3, 4]));
        let outcome = join(&mut server, new_epoch(epoch, 2));
        (server.state.epoch().is_some(), outcome)
    };
    let ignored = StepOutcome::Ignored(Ignored::LaterEpochAccepted);
    assert_eq!(follows(1), (false, ignored));
    assert_eq!(follows(2), (true, StepOutcome::Handled));
}

/// Returns the report of a learner that has `txns` from the epoch 1 with this incarnation id. The
/// leader has the transactions up to `common`.
fn report(txns: &[u8], incarnation: u64, common: Zxid) -> Report<Numbers> {
    let mut first = record(1, Zxid::ZERO);
    first.id.incarnation = incarnation;
    let last_zxid = at(txns.len() as u32);
    let difference = history(txns).difference(common, last_zxid);
    Report {
        promised: true,
        current_epoch: Epoch(1),
        last_zxid,
        lineage: Lineage::of(vec![first]),
        disk_state: DiskState::Intact,
        incarnation: 0,
        newer: difference.map(Box::new),
        disk_id: crate::history::DiskId::NONE,
    }
}

/// Concludes discovery on a leader of `size` voters that has one transaction and these reports.
/// Returns the length of the initial history, or `None` if the epoch does not start. `durable`
/// selects whether the leader's own promise is durable.
fn initial_length(size: u64, reports: &[(u64, Report<Numbers>)], durable: bool) -> Option<usize> {
    let voters: ServerSet = (1..=size).map(ServerId).collect();
    let mut server = with_epochs(2, 1);
    server.zab.config.membership = Membership::majority(voters.clone());
    let state = server.state.to_mut();
    let own = report(&[1], 7, at(1));
    state.storage.history = history(&[1]);
    state.storage.lineage = own.lineage.clone();
    state.durable = DurableMark::from(&state.storage);
    if !durable {
        state.durable.accepted_epoch = Epoch(1);
    }
    let reports = reports.iter().cloned();
    state.role = Role::Leading(Leader {
        after: Epoch(0),
        active: voters,
        serving: false,
        own_summary: own.summary(),
        own_lineage: own.lineage,
        stage: Stage::NewEpoch {
            epoch: Epoch(2),
            reports: reports
                .map(|(peer, report)| (ServerId(peer), report))
                .collect(),
        },
    });
    server.step().as_leader().unwrap().conclude_discovery();
    server.state.broadcast()?;
    Some(server.state.storage.history.entries().len())
}

#[test]
fn epoch_starts_only_when_the_leaders_promise_is_durable() {
    let same = || [(2, report(&[1], 7, at(1)))];
    assert_eq!(initial_length(3, &same(), true), Some(1));
    assert_eq!(initial_length(3, &same(), false), None);
}

#[test]
fn leader_adopts_the_most_recent_history_that_is_compatible_with_a_quorum() {
    let same = || report(&[1], 7, at(1));
    let longer = [(2, report(&[1, 2, 3], 7, at(1))), (3, same())];
    assert_eq!(initial_length(5, &longer, true), Some(3));
    let [first, second] = [&[1, 2, 3][..], &[1, 2]].map(|txns| report(txns, 7, at(1)));
    let three = [(2, first), (3, second), (4, same())];
    assert_eq!(initial_length(5, &three, true), Some(3));
    // Server 2 has a history from a different epoch with the same number.
    let foreign = [
        (2, report(&[8, 9, 9], 8, Zxid::ZERO)),
        (3, same()),
        (4, same()),
    ];
    assert_eq!(initial_length(5, &foreign, true), Some(1));
}

#[test]
fn leader_truncates_its_history_instead_of_receiving_a_snapshot() {
    let mut learner = with_epochs(2, 2);
    let later = Zxid::new(Epoch(2), 1);
    let state = learner.state.to_mut();
    state.storage.history = history(&[1]);
    state.storage.history.append(later, 5);
    let expected = state.storage.history.clone();
    learner.step().follow(LEADER);
    let step = learner.step().as_learner().unwrap().missing_history(at(2));
    assert!(matches!(step, Difference::Diff { .. }), "{step:?}");

    let mut leader = with_epochs(2, 1);
    leader.state.to_mut().storage.history = history(&[1, 2]);
    leader.step().lead();
    let report = Report {
        newer: Some(step.into()),
        ..report(&[], 7, Zxid::ZERO)
    };
    let mut adopted = |committed| {
        leader.state.to_mut().committed = committed;
        leader.step().as_leader().unwrap().reported_history(&report)
    };
    assert_eq!(adopted(at(1)), Some(expected));
    assert_eq!(adopted(at(2)), None);
}

#[test]
fn leader_waits_for_the_voters_of_the_most_recent_history_once_they_are_active() {
    let reports = |txns| [(2, report(txns, 7, at(1))), (3, report(&[1], 7, at(1)))];
    let activated = reports(&[1, PROPOSE_9, ACTIVATE]);
    assert_eq!(initial_length(3, &activated, true), None);
    // Only a quorum without the proposal shows that it is not committed.
    let proposed = reports(&[1, PROPOSE_9]);
    assert_eq!(initial_length(3, &proposed, true), Some(1));
    assert_eq!(initial_length(3, &proposed[..1], true), None);
}

#[test]
fn history_of_a_non_voter_is_adopted_only_if_it_makes_that_server_a_voter() {
    let is_adopted = |peer, txns: &[u8]| {
        let mut reports = VecMap::from([2, 9].map(|id| (id, report(&[1], 7, at(1)))));
        reports.insert(peer, report(txns, 7, at(1)));
        initial_length(3, &Vec::from_iter(reports), true) >= Some(txns.len())
    };
    assert!(is_adopted(3, &[1, 2]) && !is_adopted(9, &[1, 2]));
    assert!(is_adopted(9, &[1, PROPOSE_9]) && !is_adopted(8, &[1, PROPOSE_123]));
    // This history removes server 3, but it is still a voter in the leader's membership.
    assert!(is_adopted(3, &[1, PROPOSE_9, ACTIVATE]));
}

#[test]
fn reported_lineage_omits_epochs_without_transactions() {
    let [first, next] = [record(1, Zxid::ZERO), record(2, at(2))];
    let storage = crate::Storage {
        history: history(&[1, 2]),
        lineage: Lineage::of(vec![first.clone(), next]),
        ..Default::default()
    };
    assert_eq!(storage.known_lineage().records(), [first]);
}

/// Joins epoch 1 and delivers a snapshot at transaction 7, with `records` as the leader's lineage.
fn receive_snapshot(server: &mut TestServer, records: &[EpochRecord]) {
    let lineage = Lineage::of(records.to_vec());
    let proposal = NewEpoch {
        lineage: lineage.clone(),
        ..new_epoch(1, 0)
    };
    assert_eq!(join(server, proposal), StepOutcome::Handled);
    // The leader has served for a while and has compacted its initial history.
    let snapshot = Snapshot {
        zxid: at(7),
        state: 3,
    }
    .into();
    let epoch = Epoch(1);
    let entries = Vec::new();
    let step = Difference::Snap { snapshot, entries };
    let outcome = server.step().as_learner().unwrap().on_sync(
        LEADER,
        SyncStep {
            epoch,
            step,
            lineage,
        },
    );
    assert_eq!(outcome, StepOutcome::Handled);
}

#[test]
fn learner_does_not_return_the_data_that_its_leader_sent() {
    let mut server = TestServer::new();
    receive_snapshot(&mut server, &[]);
    let pending = server.state.pending_saves();
    assert_eq!(server.step().on_saved(pending), StepOutcome::Handled);
    let reported = server.sent().find_map(|message| match message {
        Message::AckEpoch(ack) => Some((ack.last_zxid, ack.newer.is_some())),
        _ => None,
    });
    assert_eq!(reported, Some((at(7), false)));
}

#[test]
fn learner_stores_the_record_of_an_epoch_only_after_adopting_it() {
    let records = [record(0, Zxid::ZERO), record(1, at(7))];
    let stored = |current| {
        let mut server = with_epochs(1, current);
        receive_snapshot(&mut server, &records);
        server.state.storage.lineage.records().len()
    };
    assert_eq!((stored(0), stored(1)), (1, 2));
}

/// The learner received a snapshot in this epoch, left before it adopted the epoch, and returns.
/// Its current epoch is old, so the leader's history from before the epoch looks more recent
/// although it is shorter. That must not count as a divergence.
#[test]
fn learner_with_transactions_of_the_proposed_epoch_is_compatible() {
    let zxid = |epoch, counter| Zxid::new(Epoch(epoch), counter);
    let previous = record(2, at(3));
    let proposed = record(3, zxid(2, 4));
    let snapshot = Snapshot {
        zxid: zxid(3, 5),
        state: 3,
    };
    let mut server = with_epochs(0, 1);
    let state = server.state.to_mut();
    state.committed = snapshot.zxid;
    state.storage.history = History::from_snapshot(snapshot);
    state.storage.lineage = Lineage::of(vec![previous.clone(), proposed.clone()]);
    let proposal = NewEpoch {
        id: proposed.id,
        last_zxid: zxid(2, 4),
        lineage: Lineage::of(vec![previous]),
        ..new_epoch(3, 2)
    };
    assert_eq!(join(&mut server, proposal), StepOutcome::Handled);
    assert!(server.state.diverged.is_empty());
}

#[test]
fn observer_forces_a_later_epoch_only_if_it_considers_itself_a_voter() {
    let proposed = |is_voter| {
        let mut server = TestServer::new();
        server.zab.config.membership = Membership::majority(set(&[1])).with_observers(set(&[3]));
        server.step().lead();
        let info = FollowerInfo {
            is_voter,
            ..FollowerInfo::new(Epoch(5))
        };
        let _ = server
            .step()
            .as_leader()
            .unwrap()
            .on_follower_info(ServerId(3), info);
        server.state.epoch()
    };
    assert_eq!(proposed(false), Some(Epoch(1)));
    assert_eq!(proposed(true), Some(Epoch(6)));
}

/// Only the status shows whether the learner's epoch belongs to another ensemble.
#[test]
fn leader_steps_down_for_a_later_epoch_only_if_it_has_the_learners_status() {
    let keeps_leading = |has_status| {
        let mut server = TestServer::new();
        server.step().lead();
        if has_status {
            let status = server.zab.status(ServerId(3), &TestServer::new().state);
            let statuses = &mut server.state.to_mut().election.statuses;
            statuses.insert(ServerId(3), status.into());
        }
        let mut step = server.step();
        step.as_leader().unwrap().leader_mut().stage = Stage::Broadcast(broadcast());
        let leader = step.as_leader().unwrap();
        let _ = leader.on_follower_info(ServerId(3), FollowerInfo::new(Epoch(5)));
        server.state.is_leading()
    };
    assert!(keeps_leading(false));
    assert!(!keeps_leading(true));
}
