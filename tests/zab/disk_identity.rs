//! Tests of replaced servers that return with their old disks.
//!
//! Spec: `spec/extensions/lineage.md`.

use crate::cluster::{Cluster, Faults, config, s};
use crate::seeds::with_seeds;
use keepright_properties::{Envelope, Writes};
use keepright_types::ServerId;
use keepright_zab::{DiskReplaced, DiskState, Message, Storage};

fn empty_disk() -> Storage<Writes> {
    Storage {
        disk_state: DiskState::New,
        ..Storage::default()
    }
}

/// Returns a serving ensemble that has committed the write 1.
fn ensemble(voters: u64, seed: u64) -> Cluster {
    let mut cluster = Cluster::new(config(voters, 0)).with_seed(seed);
    // Some invariants assume that disks keep their data. The tests check the writes instead.
    cluster.ignore_invariants();
    for id in cluster.ids() {
        start_with(&mut cluster, id, empty_disk());
    }
    settle(&mut cluster);
    commit(&mut cluster, 1);
    cluster
}

fn start_with(cluster: &mut Cluster, id: ServerId, disk: Storage<Writes>) {
    let node = cluster.nodes.get_mut(&id).expect("the server exists");
    node.disk = disk.for_process(cluster.random.next());
    cluster.start(id);
}

/// Stops a server, waits until its messages have arrived, and returns its disk.
fn remove(cluster: &mut Cluster, id: ServerId) -> Storage<Writes> {
    if cluster.up(id) {
        cluster.crash(id, 0);
    }
    cluster.isolate(id);
    cluster.run_ms(100);
    cluster.heal();
    cluster.nodes[&id].disk.clone()
}

/// Replaces the disk of a server, waits until the server counts again, and returns the old disk.
fn swap(cluster: &mut Cluster, id: ServerId, disk: Storage<Writes>) -> Storage<Writes> {
    let old = remove(cluster, id);
    start_with(cluster, id, disk);
    settle(cluster);
    old
}

/// Waits until all running servers are up to date, with an intact disk that the leader knows.
fn settle(cluster: &mut Cluster) {
    // The payload has no no-op, so a recovering voter needs these writes.
    for _ in 0..3 {
        cluster.run_ms(500);
        cluster.until("there is a leader", |cluster| cluster.leader().is_some());
        cluster.write(0);
    }
    cluster.until("all running servers count", |cluster| {
        let Some(leader) = cluster.leader() else {
            return false;
        };
        let leader = cluster.state(leader).storage();
        let mut running = cluster.nodes.iter().filter(|(id, _)| cluster.up(**id));
        running.all(|(id, node)| {
            let state = cluster.state(*id);
            state.serving()
                && state.committed() == leader.history.last_zxid()
                && node.unsaved.is_empty()
                && node.disk.disk_state == DiskState::Intact
                && !leader.lineage.disks().is_replaced(*id, node.disk.disk_id)
        })
    });
}

fn commit(cluster: &mut Cluster, number: u8) {
    settle(cluster);
    assert!(cluster.write(number));
    settle(cluster);
}

fn all_have(cluster: &Cluster, number: u8) -> bool {
    cluster
        .ids()
        .iter()
        .all(|id| cluster.delivered(*id).contains(&number))
}

/// Commits the write 2 without `lagging`. Then only `lagging` and the disk `old` of `replaced` run.
fn return_beside(
    cluster: &mut Cluster,
    lagging: ServerId,
    replaced: ServerId,
    old: Storage<Writes>,
) {
    remove(cluster, lagging);
    commit(cluster, 2);
    for id in cluster.ids() {
        remove(cluster, id);
    }
    cluster.start(lagging);
    start_with(cluster, replaced, old);
    cluster.run_ms(10_000);
}

#[test]
fn old_disk_and_lagging_server_are_not_a_quorum() {
    for (replaced, lagging, third) in [(3, 2, 1), (1, 2, 3), (1, 3, 2), (2, 1, 3)] {
        let mut cluster = ensemble(3, 1);
        let old = swap(&mut cluster, s(replaced), empty_disk());
        return_beside(&mut cluster, s(lagging), s(replaced), old);
        assert_eq!(cluster.leader(), None);
        cluster.start(s(third));
        settle(&mut cluster);
        assert!(all_have(&cluster, 2));
    }
}

#[test]
fn old_disk_commits_nothing_in_the_epoch_that_it_has_adopted() {
    let mut cluster = ensemble(3, 1);
    let leader = cluster.leader().unwrap();
    let followers = Vec::from_iter(cluster.ids().into_iter().filter(|id| *id != leader));
    let old = swap(&mut cluster, followers[0], empty_disk());
    assert_eq!(Some(old.current_epoch), cluster.state(leader).epoch());
    remove(&mut cluster, followers[0]);
    cluster.hang_disk(followers[1]);
    start_with(&mut cluster, followers[0], old);
    assert!(cluster.write(2));
    cluster.run_ms(2_000);
    assert!(!cluster.delivered(leader).contains(&2));
    cluster.resume_disk(followers[1]);
    settle(&mut cluster);
}

#[test]
fn delayed_notice_does_not_undo_the_recovery_of_an_old_disk() {
    let mut cluster = ensemble(3, 1);
    let leader = cluster.leader().unwrap();
    let follower = s(leader.0 % 3 + 1);
    let old = swap(&mut cluster, follower, empty_disk());
    let last = cluster.state(leader).storage().history.last_zxid();
    let notice = DiskReplaced {
        epoch: old.current_epoch,
        disk_id: old.disk_id,
        last_zxid: last,
    };
    swap(&mut cluster, follower, old);
    cluster.deliver(&Envelope {
        src: leader,
        dst: follower,
        message: Message::DiskReplaced(notice),
    });
    let storage = cluster.state(follower).storage();
    assert_eq!(storage.disk_state, DiskState::Intact);
}

/// This is the run from the proof that no protocol can tolerate the rollback of a disk.
#[test]
fn earlier_copy_of_the_same_disk_is_not_detected() {
    let mut cluster = ensemble(3, 1);
    let copy = cluster.nodes[&s(3)].disk.clone();
    return_beside(&mut cluster, s(2), s(3), copy);
    assert!(!cluster.delivered(cluster.leader().unwrap()).contains(&2));
}

#[test]
fn one_directory_can_be_copied_to_all_voters() {
    let disk = remove(&mut ensemble(3, 1), s(2));
    let mut cluster = Cluster::new(config(3, 0)).with_seed(2);
    cluster.ignore_invariants();
    for id in cluster.ids() {
        start_with(&mut cluster, id, disk.clone());
    }
    settle(&mut cluster);
    assert!(all_have(&cluster, 1));
}

#[test]
fn copies_of_a_standalone_directory_wait_for_its_voter() {
    let disk = remove(&mut ensemble(1, 1), s(1));
    let mut cluster = Cluster::new(config(3, 0)).with_seed(2);
    cluster.ignore_invariants();
    start_with(&mut cluster, s(2), disk.clone());
    start_with(&mut cluster, s(3), disk.clone());
    cluster.run_ms(20_000);
    assert_eq!(cluster.leader(), None);
    start_with(&mut cluster, s(1), disk);
    settle(&mut cluster);
    assert!(all_have(&cluster, 1));
}

#[test]
fn misplaced_directory_counts_after_its_return_or_without_a_table() {
    for discards_table in [false, true] {
        let mut cluster = ensemble(3, 1);
        let [first, mut second, _] = [1, 2, 3].map(|id| remove(&mut cluster, s(id)));
        start_with(&mut cluster, s(3), first);
        let mut first = cluster.state(s(3)).storage().clone();
        remove(&mut cluster, s(3));
        if discards_table {
            (first.lineage, second.lineage) = Default::default();
        }
        start_with(&mut cluster, s(1), first);
        start_with(&mut cluster, s(2), second);
        commit(&mut cluster, 2);
    }
}

#[test]
fn disks_that_are_declared_as_new_count_in_discovery() {
    let mut cluster = ensemble(3, 1);
    for id in cluster.ids() {
        remove(&mut cluster, id);
    }
    cluster.start(s(1));
    start_with(&mut cluster, s(2), Storage::default());
    start_with(&mut cluster, s(3), Storage::default());
    settle(&mut cluster);
    assert!(all_have(&cluster, 1));
}

#[test]
fn no_write_is_lost_whichever_disks_return() {
    with_seeds("no_write_is_lost_whichever_disks_return", 20, |seed| {
        let mut cluster = ensemble([3, 5][seed as usize % 2], seed);
        cluster.faults = Faults {
            loss: 5,
            duplicate: 5,
            delay: (1, 20),
            save: (1, 20),
        };
        let ids = cluster.ids();
        let mut spare = vec![Vec::new(); ids.len()];
        let mut committed = Vec::new();
        for number in 2..30 {
            for (&id, spare) in ids.iter().zip(&mut spare) {
                let disk = match cluster.random.below(12) {
                    // A majority of empty disks would start a new ensemble.
                    0..4 if spare.is_empty() && id.0 <= ids.len() as u64 / 2 => empty_disk(),
                    0..4 if !spare.is_empty() => spare.remove(0),
                    4..7 => {
                        remove(&mut cluster, id);
                        continue;
                    }
                    _ if cluster.up(id) => continue,
                    _ => {
                        cluster.start(id);
                        continue;
                    }
                };
                spare.push(remove(&mut cluster, id));
                start_with(&mut cluster, id, disk);
            }
            for _ in 0..cluster.random.below(20) {
                cluster.run_ms(150);
                for id in ids.iter().filter(|id| cluster.up(**id)) {
                    let delivered = cluster.delivered(*id);
                    if delivered.starts_with(&committed) {
                        committed = delivered;
                    } else {
                        assert!(
                            committed.starts_with(&delivered),
                            "{committed:?} {delivered:?}"
                        );
                    }
                }
                if cluster.random.chance(20) {
                    cluster.write(number);
                }
            }
        }
    });
}
