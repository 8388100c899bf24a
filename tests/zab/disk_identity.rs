//! Tests of replaced servers that return with their old disks.
//!
//! Spec: `spec/extensions/lineage.md`.

use crate::cluster::{config, s};
use crate::sim::{Faults, Sim, with_seeds};
use std::collections::{BTreeMap, BTreeSet};
use types::ServerId;
use verification::{Envelope, Writes};
use zab::{DiskState, Message, Notice, Storage};

fn empty_disk() -> Storage<Writes> {
    Storage {
        disk_state: DiskState::New,
        ..Storage::default()
    }
}

/// Returns a serving ensemble that has committed the write 1.
fn ensemble(voters: u64, seed: u64) -> Sim {
    let mut sim = Sim::new(config(voters, 0), seed);
    // Some invariants assume that disks keep their data. The tests check the writes instead.
    sim.cluster.violated = Some(BTreeSet::new());
    for id in sim.cluster.ids() {
        start_with(&mut sim, id, empty_disk());
    }
    settle(&mut sim);
    commit(&mut sim, 1);
    sim
}

fn start_with(sim: &mut Sim, id: ServerId, disk: Storage<Writes>) {
    let node = sim.cluster.nodes.get_mut(&id).expect("the server exists");
    node.disk = disk.for_process(sim.random.next());
    sim.start(id);
}

/// Stops a server, waits until its messages have arrived, and returns its disk.
fn remove(sim: &mut Sim, id: ServerId) -> Storage<Writes> {
    if sim.cluster.up(id) {
        sim.crash(id, 0);
    }
    sim.isolate(id);
    sim.run_ms(100);
    sim.heal();
    sim.cluster.nodes[&id].disk.clone()
}

/// Replaces the disk of a server, waits until the server counts again, and returns the old disk.
fn swap(sim: &mut Sim, id: ServerId, disk: Storage<Writes>) -> Storage<Writes> {
    let old = remove(sim, id);
    start_with(sim, id, disk);
    settle(sim);
    old
}

/// Waits until all running servers are up to date, with an intact disk that the leader knows.
fn settle(sim: &mut Sim) {
    // The payload has no no-op, so a recovering voter needs these writes.
    for _ in 0..3 {
        sim.run_ms(500);
        sim.until("there is a leader", |sim| sim.leader().is_some());
        sim.write(0);
    }
    sim.until("all running servers count", |sim| {
        let Some(leader) = sim.leader() else {
            return false;
        };
        let leader = sim.cluster.state(leader).storage();
        let mut running = sim
            .cluster
            .nodes
            .iter()
            .filter(|(id, _)| sim.cluster.up(**id));
        running.all(|(id, node)| {
            let state = sim.cluster.state(*id);
            state.serving()
                && state.committed() == leader.history.last_zxid()
                && node.unsaved.is_empty()
                && node.disk.disk_state == DiskState::Intact
                && !leader.lineage.disks().is_replaced(*id, node.disk.disk_id)
        })
    });
}

fn commit(sim: &mut Sim, number: u8) {
    settle(sim);
    assert!(sim.write(number));
    settle(sim);
}

fn all_have(sim: &Sim, number: u8) -> bool {
    sim.cluster
        .ids()
        .iter()
        .all(|id| sim.cluster.delivered(*id).contains(&number))
}

/// Commits the write 2 without `lagging`. Then only `lagging` and the disk `old` of `replaced` run.
fn return_beside(sim: &mut Sim, lagging: ServerId, replaced: ServerId, old: Storage<Writes>) {
    remove(sim, lagging);
    commit(sim, 2);
    for id in sim.cluster.ids() {
        remove(sim, id);
    }
    sim.start(lagging);
    start_with(sim, replaced, old);
    sim.run_ms(10_000);
}

#[test]
fn old_disk_and_lagging_server_are_not_a_quorum() {
    for (replaced, lagging, third) in [(3, 2, 1), (1, 2, 3), (1, 3, 2), (2, 1, 3)] {
        let mut sim = ensemble(3, 1);
        let old = swap(&mut sim, s(replaced), empty_disk());
        return_beside(&mut sim, s(lagging), s(replaced), old);
        assert_eq!(sim.leader(), None);
        sim.start(s(third));
        settle(&mut sim);
        assert!(all_have(&sim, 2));
    }
}

#[test]
fn old_disk_commits_nothing_in_the_epoch_that_it_has_adopted() {
    let mut sim = ensemble(3, 1);
    let leader = sim.leader().unwrap();
    let followers = Vec::from_iter(sim.cluster.ids().into_iter().filter(|id| *id != leader));
    let old = swap(&mut sim, followers[0], empty_disk());
    assert_eq!(Some(old.current_epoch), sim.cluster.state(leader).epoch());
    remove(&mut sim, followers[0]);
    sim.hang_disk(followers[1]);
    start_with(&mut sim, followers[0], old);
    assert!(sim.write(2));
    sim.run_ms(2_000);
    assert!(!sim.cluster.delivered(leader).contains(&2));
    sim.resume_disk(followers[1]);
    settle(&mut sim);
}

#[test]
fn delayed_notice_does_not_undo_the_recovery_of_an_old_disk() {
    let mut sim = ensemble(3, 1);
    let leader = sim.leader().unwrap();
    let follower = s(leader.0 % 3 + 1);
    let old = swap(&mut sim, follower, empty_disk());
    let last = sim.cluster.state(leader).storage().history.last_zxid();
    let notice = Notice::Replaced(old.current_epoch, old.disk_id, last);
    swap(&mut sim, follower, old);
    sim.cluster.deliver(&Envelope {
        src: leader,
        dst: follower,
        message: Message::Notice(notice),
    });
    let storage = sim.cluster.state(follower).storage();
    assert_eq!(storage.disk_state, DiskState::Intact);
}

/// This is the run from the proof that no protocol can tolerate the rollback of a disk.
#[test]
fn earlier_copy_of_the_same_disk_is_not_detected() {
    let mut sim = ensemble(3, 1);
    let copy = sim.cluster.nodes[&s(3)].disk.clone();
    return_beside(&mut sim, s(2), s(3), copy);
    assert!(!sim.cluster.delivered(sim.leader().unwrap()).contains(&2));
}

#[test]
fn one_directory_can_be_copied_to_all_voters() {
    for voters in [1, 3] {
        let disk = remove(&mut ensemble(3, 1), s(2));
        let mut sim = Sim::new(config(voters, 0), 2);
        sim.cluster.violated = Some(BTreeSet::new());
        for id in sim.cluster.ids() {
            start_with(&mut sim, id, disk.clone());
        }
        settle(&mut sim);
        assert!(all_have(&sim, 1));
    }
}

#[test]
fn disks_that_are_declared_as_new_count_in_discovery() {
    let mut sim = ensemble(3, 1);
    for id in sim.cluster.ids() {
        remove(&mut sim, id);
    }
    sim.start(s(1));
    start_with(&mut sim, s(2), Storage::default());
    start_with(&mut sim, s(3), Storage::default());
    settle(&mut sim);
    assert!(all_have(&sim, 1));
}

#[test]
fn no_write_is_lost_whichever_disks_return() {
    with_seeds("no_write_is_lost_whichever_disks_return", 20, |seed| {
        let mut sim = ensemble([3, 5][seed as usize % 2], seed);
        sim.faults = Faults {
            loss: 5,
            duplicate: 5,
            delay: (1, 20),
            save: (1, 20),
        };
        let ids = sim.cluster.ids();
        let mut spare = BTreeMap::<ServerId, Vec<_>>::new();
        let mut committed = Vec::new();
        for number in 2..30 {
            for &id in &ids {
                let spare = spare.entry(id).or_default();
                let disk = match sim.random.below(12) {
                    // A majority of empty disks would start a new ensemble.
                    0..4 if spare.is_empty() && id.0 <= ids.len() as u64 / 2 => empty_disk(),
                    0..4 if !spare.is_empty() => spare.remove(0),
                    4..7 => {
                        remove(&mut sim, id);
                        continue;
                    }
                    _ if sim.cluster.up(id) => continue,
                    _ => {
                        sim.start(id);
                        continue;
                    }
                };
                spare.push(remove(&mut sim, id));
                start_with(&mut sim, id, disk);
            }
            for _ in 0..sim.random.below(20) {
                sim.run_ms(150);
                for id in ids.iter().filter(|id| sim.cluster.up(**id)) {
                    let delivered = sim.cluster.delivered(*id);
                    if delivered.starts_with(&committed) {
                        committed = delivered;
                    } else {
                        assert!(
                            committed.starts_with(&delivered),
                            "{committed:?} {delivered:?}"
                        );
                    }
                }
                if sim.random.chance(20) {
                    sim.write(number);
                }
            }
        }
    });
}
