//! Tests of the recovery of voters that have lost their disks.

use super::*;
use crate::testing::{Numbers, TestServer, at, broadcast, history, record, set};
use crate::{Ack, Broadcast, DurableMark, EpochRecord, Leader, Role, StateSummary, StepOutcome};
use crate::{Config, History, Lineage, Stage};
use keepright_types::quorum::Membership;
use keepright_types::small::VecMap;
use stateright::actor::Command;

fn disks(intact: &[u64], bootstrapping: &[u64], new: &[u64], wiped: &[u64]) -> DiskGroups {
    DiskGroups {
        intact: set(intact),
        bootstrapping: set(bootstrapping),
        new: set(new),
        wiped: set(wiped),
    }
}

/// Returns the recovering voters of an epoch, or `None` if the counted servers are not a quorum.
fn recovering_voters(
    zab: &Zab<Numbers>,
    history: &History<Numbers>,
    lineage: &Lineage,
    disks: DiskGroups,
) -> Option<ServerSet> {
    let counted = zab.counted_disks(&zab.voter_info(history, lineage), disks.clone());
    let is_quorum = zab.is_quorum(zab.voter_config_of(history, lineage), &counted);
    is_quorum.then(|| disks.empty().difference(&counted))
}

/// Returns the recovering voters of an epoch with three voters, or `None` if it cannot start.
fn recovering(txns: &[u8], records: &[EpochRecord], disks: DiskGroups) -> Option<ServerSet> {
    let zab = TestServer::new().zab;
    let lineage = Lineage::of(records.to_vec());
    recovering_voters(&zab, &history(txns), &lineage, disks)
}

fn report(disk_state: DiskState, epoch: u32) -> Report<Numbers> {
    Report {
        promised: true,
        current_epoch: Epoch(epoch),
        last_zxid: Zxid::ZERO,
        lineage: Lineage::default(),
        disk_state,
        incarnation: 1,
        newer: None,
        disk_id: crate::history::DiskId::NONE,
    }
}

fn leader_in(stage: Stage<Numbers>) -> TestServer {
    let mut server = TestServer::new();
    server.state.to_mut().role = Role::Leading(Leader {
        after: Epoch(0),
        active: set(&[2, 3]),
        serving: true,
        own_summary: StateSummary::default(),
        own_lineage: Lineage::default(),
        stage,
    });
    server
}

/// Returns an established leader with one transaction and one recovering voter.
fn established(voter: u64, caught_up_at: Zxid) -> TestServer {
    let mut server = leader_in(Stage::Broadcast(Broadcast {
        recovering: VecMap::from([(ServerId(voter), caught_up_at)]),
        ..broadcast()
    }));
    let storage = &mut server.state.to_mut().storage;
    storage.accepted_epoch = Epoch(1);
    storage.current_epoch = Epoch(1);
    storage.history = history(&[1]);
    storage.disk_state = DiskState::New;
    server
}

fn last_zxid(server: &TestServer) -> Zxid {
    server.state.storage.history.last_zxid()
}

#[test]
fn equal_histories_do_not_excuse_the_disk_of_a_voter_that_decides_alone() {
    let disk = |server, id| Disk {
        server: ServerId(server),
        id: crate::DiskId::new(id),
        state: DiskState::Intact,
        history: report(DiskState::Intact, 1).summary(),
    };
    let recorded = [disk(1, 1 << 40), disk(2, 2 << 40)];
    let table = recorded.iter().map(|it| (it.server, it.id)).collect();
    for (weight, wiped) in [(1, set(&[])), (2, set(&[2]))] {
        let members = Membership::weighted([vec![(ServerId(1), 1), (ServerId(2), weight)]]);
        let disks = [recorded[0], disk(2, 3 << 40)];
        let found = DiskGroups::of(&disks, &table, VoterConfig::single(&members));
        assert_eq!(found.wiped, wiped);
    }
}

#[test]
fn servers_are_grouped_by_disk_state() {
    let disks = [
        (1, DiskState::Intact, 0),
        (2, DiskState::New, 1),
        (3, DiskState::New, 0),
        (4, DiskState::Wiped, 1),
    ];
    let disks = disks.map(|(server, state, epoch)| Disk {
        server: ServerId(server),
        id: crate::DiskId::NONE,
        state,
        history: report(state, epoch).summary(),
    });
    let members = Membership::majority(set(&[1, 2, 3]));
    let found = DiskGroups::of(&disks, &DiskTable::default(), VoterConfig::single(&members));
    let groups = (found.intact, found.bootstrapping, found.new, found.wiped);
    assert_eq!(groups, (set(&[1]), set(&[2]), set(&[3]), set(&[4])));
}

#[test]
fn bootstrap_counts_new_disks_and_counts_wiped_disks_only_if_all_voters_take_part() {
    let start = |disks| recovering(&[], &[], disks);
    assert_eq!(start(disks(&[], &[], &[1, 2], &[])), Some(set(&[])));
    assert_eq!(start(disks(&[], &[1], &[2], &[])), Some(set(&[])));
    assert_eq!(start(disks(&[], &[], &[1], &[2])), None);
    assert_eq!(start(disks(&[], &[], &[1, 2], &[3])), Some(set(&[])));
    assert_eq!(start(disks(&[], &[], &[], &[1, 2, 3])), None);
    // Server 1 knows that an epoch was established, so this is not a bootstrap.
    assert_eq!(start(disks(&[1], &[], &[2, 3], &[])), None);
}

#[test]
fn empty_disks_do_not_count_once_there_is_data() {
    let start = |disks| recovering(&[1], &[record(1, Zxid::ZERO)], disks);
    assert_eq!(start(disks(&[1, 2], &[], &[3], &[])), Some(set(&[3])));
    assert_eq!(start(disks(&[1], &[2], &[], &[3])), Some(set(&[3])));
    assert_eq!(start(disks(&[1], &[], &[2, 3], &[])), None);
}

#[test]
fn wiped_disks_count_in_the_first_epoch_after_a_forced_recovery() {
    let imported = Lineage::new_ensemble(record(1, Zxid(5)));
    let zab = TestServer::new().zab;
    let start = |lineage, disks| recovering_voters(&zab, &history(&[1]), &lineage, disks);
    let with_restorer = disks(&[1], &[], &[], &[2]);
    assert_eq!(
        start(imported.restored(), with_restorer.clone()),
        Some(set(&[]))
    );
    assert_eq!(
        start(imported.restored(), disks(&[3], &[], &[], &[2])),
        None
    );
    assert_eq!(start(imported, with_restorer), None);
}

#[test]
fn empty_disks_count_if_the_intact_servers_are_in_every_quorum() {
    let start = |voters: &[u64], disks| {
        let zab = Zab::new(Config::new(Membership::majority(set(voters))));
        let lineage = Lineage::of(vec![record(1, Zxid::ZERO)]);
        recovering_voters(&zab, &history(&[1]), &lineage, disks)
    };
    let two = &[1, 2];
    let four = &[1, 2, 3, 4];
    let all_count = Some(set(&[]));
    assert_eq!(start(two, disks(&[1], &[], &[], &[2])), all_count);
    assert_eq!(start(four, disks(&[1, 2], &[], &[3], &[])), all_count);
    assert_eq!(
        start(four, disks(&[1, 2, 3], &[], &[4], &[])),
        Some(set(&[4]))
    );
    assert_eq!(start(four, disks(&[1], &[], &[2, 3, 4], &[])), None);
}

#[test]
fn noop_is_proposed_only_for_a_waiting_voter() {
    let proposes = |caught_up_at| {
        let mut server = established(2, caught_up_at);
        server
            .step()
            .as_broadcaster()
            .unwrap()
            .propose_noop_if_needed();
        last_zxid(&server) > at(1)
    };
    assert!(proposes(at(1)));
    assert!(!proposes(NOT_CAUGHT_UP));
    assert!(!proposes(Zxid::ZERO), "a later proposal is in flight");
}

#[test]
fn noop_is_proposed_after_catching_up_and_after_a_commit() {
    let mut server = established(2, NOT_CAUGHT_UP);
    server
        .step()
        .as_broadcaster()
        .unwrap()
        .on_caught_up(ServerId(2));
    assert_eq!(last_zxid(&server), at(2));

    // The commit reaches the voter's zxid but does not pass it.
    let mut server = established(2, at(1));
    server.state.to_mut().durable = DurableMark::from(&server.state.storage);
    server
        .step()
        .as_broadcaster()
        .unwrap()
        .broadcast_mut()
        .acked
        .insert(ServerId(3), at(1));
    assert_eq!(
        server.step().as_broadcaster().unwrap().advance_commit(),
        StepOutcome::Handled
    );
    assert_eq!(last_zxid(&server), at(2));
}

#[test]
fn recovering_voter_receives_the_noop_once() {
    let mut server = established(2, NOT_CAUGHT_UP);
    let epoch = Epoch(1);
    let zxid = at(1);
    let _ = server
        .step()
        .as_broadcaster()
        .unwrap()
        .on_ack(ServerId(2), Ack::new(epoch, zxid));
    let proposals = server
        .sent()
        .filter(|message| matches!(message, Message::Propose(_)));
    assert_eq!(proposals.count(), 1);
}

#[test]
fn duplicate_report_does_not_restart_the_recovery() {
    let mut server = established(3, NOT_CAUGHT_UP);
    let progress = [7, 7, 8].map(|incarnation| {
        let report = Report {
            incarnation,
            ..report(DiskState::Wiped, 0)
        };
        let mut step = server.step();
        step.as_broadcaster()
            .unwrap()
            .check_for_lost_disk(ServerId(2), &report);
        step.as_broadcaster()
            .unwrap()
            .broadcast_mut()
            .recovering
            .insert(ServerId(2), at(1))
    });
    assert_eq!(progress, [NOT_CAUGHT_UP, at(1), NOT_CAUGHT_UP].map(Some));
}

#[test]
fn recovering_voter_is_not_up_to_date() {
    let mut server = established(2, NOT_CAUGHT_UP);
    server
        .step()
        .as_broadcaster()
        .unwrap()
        .broadcast_mut()
        .acked = [2, 3].map(|id| (ServerId(id), at(1))).into();
    let up_to_date = server.zab.up_to_date_servers(&server.state, ServerId(1));
    assert_eq!(up_to_date, set(&[1, 3]));
}

#[test]
fn recovering_leader_marks_its_disk_as_wiped() {
    let disk_state = |recovering: &[u64]| {
        let mut server = established(2, NOT_CAUGHT_UP);
        server.step().as_leader().unwrap().begin_synchronization(
            Epoch(2),
            set(recovering),
            VecMap::new(),
        );
        server.state.storage.disk_state
    };
    assert_eq!(disk_state(&[1]), DiskState::Wiped);
    assert_eq!(disk_state(&[2]), DiskState::New);
}

#[test]
fn leader_marks_its_disk_as_intact_once_as_soon_as_it_counts() {
    let readmit = |voter, disk_state| {
        let mut server = established(voter, NOT_CAUGHT_UP);
        server.state.to_mut().storage.disk_state = disk_state;
        server.step().as_broadcaster().unwrap().readmit_recovered();
        let saved = server.out.iter().filter_map(|command| match command {
            Command::Save(storage) => Some(storage.disk_state),
            _ => None,
        });
        let saved: Vec<_> = saved.collect();
        let caught_up_at = server
            .step()
            .as_broadcaster()
            .unwrap()
            .broadcast()
            .recovering[&ServerId(voter)];
        (server.state.storage.disk_state, saved, caught_up_at)
    };
    let new = DiskState::New;
    let intact = DiskState::Intact;
    assert_eq!(readmit(2, new), (intact, vec![intact], NOT_CAUGHT_UP));
    assert_eq!(readmit(2, intact), (intact, vec![], NOT_CAUGHT_UP));
    // A recovering leader has the whole history, so it has caught up.
    assert_eq!(readmit(1, new), (new, vec![], at(1)));
}
