//! Histories that are not one: servers that ran alone, disks that were replaced, servers from elsewhere.
//!
//! Spec: `spec/10-lineage.md`. Each test is named as the statement that it tries.

use crate::cluster::{Cluster, Effects, Envelope, Numbers, config, s, voters, z};
use crate::sim::Sim;
use std::collections::BTreeSet;
use types::quorum::ServerSet;
use types::{Epoch, EpochId, ServerId, Zxid};
use zab::{
    Config, Difference, DiskState, Elections, Entry, EpochRecord, Lineage, Message, Msg, Storage,
};

/// The disk of server `id` when it starts for the first time, with a number that it has drawn.
fn new_disk(id: u8) -> Storage<Numbers> {
    Storage {
        disk_state: DiskState::New,
        incarnation: u64::from(id) << 8,
        ..Storage::default()
    }
}

/// An ensemble whose epochs have names and whose disks know that they are new.
fn ensemble(config: Config) -> Sim {
    let mut sim = Sim::new(config, 1);
    for (id, node) in &mut sim.cluster.nodes {
        node.disk = new_disk(id.0);
    }
    // What happened before the test is in no record.
    sim.cluster.fallen = Some(BTreeSet::new());
    sim
}

fn set(ids: &[u8]) -> ServerSet {
    ids.iter().copied().map(ServerId).collect()
}

/// Puts an epoch that `leader` has begun, with these numbers as its transactions, behind the history of a disk.
fn begin(sim: &mut Sim, id: u8, epoch: u32, leader: u8, voters: &[u8], numbers: &[u32]) {
    let disk = &mut sim.cluster.nodes.get_mut(&s(id)).expect("it is there").disk;
    let term = EpochRecord {
        epoch: Epoch(epoch),
        id: EpochId {
            leader: s(leader),
            incarnation: 7 + u64::from(leader),
        },
        after: disk.history.last_zxid(),
        voters: set(voters),
    };
    disk.lineage = disk.lineage.begin(term);
    disk.accepted_epoch = Epoch(epoch);
    disk.current_epoch = Epoch(epoch);
    disk.disk_state = DiskState::Intact;
    for (counter, number) in (1..).zip(numbers) {
        disk.history.append(z(epoch, counter), *number);
    }
}

fn start(sim: &mut Sim, ids: &[u8]) {
    for id in ids {
        sim.start(s(*id));
    }
}

fn has(sim: &Sim, id: u8) -> Vec<u32> {
    let storage = sim.cluster.state(s(id)).storage();
    storage
        .history
        .entries()
        .iter()
        .map(|entry| entry.txn)
        .collect()
}

fn leads(sim: &Sim, among: &[u8]) -> bool {
    sim.leader().is_some_and(|leader| among.contains(&leader.0))
}

#[test]
fn who_was_used_alone_is_kept_out_and_the_others_go_on() {
    let mut sim = ensemble(config(3, 0));
    for id in [1, 2, 3] {
        begin(&mut sim, id, 1, 3, &[1, 2, 3], &[11, 12]);
    }
    begin(&mut sim, 1, 2, 1, &[1], &[91, 92]);
    for id in [2, 3] {
        let disk = &mut sim.cluster.nodes.get_mut(&s(id)).expect("it is there").disk;
        disk.history.append(z(1, 3), 13);
    }
    start(&mut sim, &[1, 2, 3]);
    sim.until("the two have a leader", |sim| leads(sim, &[2, 3]));
    sim.until("both sides know", |sim| {
        let knows = |id| !sim.cluster.state(s(id)).diverged().is_empty();
        knows(1) && (knows(2) || knows(3))
    });
    sim.until("the others are at one", |sim| {
        has(sim, 2) == [11, 12, 13] && has(sim, 3) == [11, 12, 13]
    });
    assert_eq!(has(&sim, 1), [11, 12, 91, 92], "nothing is cut");
    assert!(!sim.cluster.state(s(1)).serving());
}

#[test]
fn what_was_decided_alone_is_taken_over_where_nothing_stands_against_it() {
    let mut sim = ensemble(config(3, 0));
    begin(&mut sim, 1, 1, 1, &[1], &[91, 92]);
    start(&mut sim, &[1, 2, 3]);
    sim.until("all have it", |sim| {
        [1, 2, 3].iter().all(|id| has(sim, *id) == [91, 92])
    });
    sim.until("it leads", |sim| leads(sim, &[1, 2, 3]));
}

#[test]
fn one_epoch_number_that_was_given_out_twice_makes_two_histories() {
    let mut sim = ensemble(config(3, 0));
    begin(&mut sim, 1, 1, 1, &[1, 2, 3], &[21]);
    for id in [2, 3] {
        begin(&mut sim, id, 1, 3, &[1, 2, 3], &[31]);
    }
    start(&mut sim, &[1, 2, 3]);
    sim.until("the two have a leader", |sim| leads(sim, &[2, 3]));
    sim.until("the first knows", |sim| {
        !sim.cluster.state(s(1)).diverged().is_empty()
    });
    assert_eq!((has(&sim, 1), has(&sim, 2)), (vec![21], vec![31]));
}

#[test]
fn an_empty_disk_and_one_that_is_behind_are_no_quorum() {
    let mut sim = ensemble(config(3, 0));
    for id in [1, 3] {
        begin(&mut sim, id, 1, 3, &[1, 2, 3], &[11]);
    }
    let disk = &mut sim.cluster.nodes.get_mut(&s(1)).expect("it is there").disk;
    disk.history.append(z(1, 2), 12);
    start(&mut sim, &[2, 3]);
    sim.run_ms(20_000);
    assert_eq!(sim.leader(), None, "who has data is alone");
    start(&mut sim, &[1]);
    sim.until("all have all", |sim| {
        [1, 2, 3].iter().all(|id| has(sim, *id) == [11, 12])
    });
}

#[test]
fn a_newcomer_counts_once_something_later_is_committed_without_it() {
    let mut sim = ensemble(config(3, 0));
    for id in [1, 3] {
        begin(&mut sim, id, 1, 3, &[1, 2, 3], &[11]);
    }
    start(&mut sim, &[1, 2, 3]);
    sim.until("all have it", |sim| {
        [1, 2, 3].iter().all(|id| has(sim, *id) == [11])
    });
    let disk_state = |sim: &Sim| sim.cluster.state(s(2)).storage().disk_state;
    sim.run_ms(2_000);
    assert_eq!(
        disk_state(&sim),
        DiskState::Wiped,
        "nothing was proposed since it came"
    );
    assert!(sim.write(12));
    sim.until("it counts", |sim| disk_state(sim) == DiskState::Intact);
}

#[test]
fn a_server_without_a_vote_follows_in_an_epoch_below_the_one_that_it_has_accepted() {
    let mut sim = ensemble(config(3, 1));
    start(&mut sim, &[1, 2, 3]);
    sim.until("they have a leader", |sim| sim.leader().is_some());
    let leader = sim.leader();
    let disk = &mut sim.cluster.nodes.get_mut(&s(4)).expect("it is there").disk;
    disk.accepted_epoch = Epoch(9);
    start(&mut sim, &[4]);
    assert!(sim.write(1));
    sim.until("all have it", |sim| {
        [1, 2, 3, 4].iter().all(|id| has(sim, *id) == [1])
    });
    sim.run_ms(20_000);
    assert_eq!(sim.leader(), leader, "it costs nobody the leader");
    let observer = sim.cluster.state(s(4));
    assert!(observer.serving());
    assert_eq!(
        observer.storage().accepted_epoch,
        Epoch(9),
        "its promise stands"
    );
}

#[test]
fn who_is_given_a_vote_keeps_the_promise_that_it_gave_without_one() {
    let mut sim = ensemble(config(3, 1));
    start(&mut sim, &[1, 2, 3]);
    sim.until("they have a leader", |sim| sim.leader().is_some());
    let disk = &mut sim.cluster.nodes.get_mut(&s(4)).expect("it is there").disk;
    disk.accepted_epoch = Epoch(9);
    start(&mut sim, &[4]);
    for number in [1, 2] {
        assert!(sim.write(number));
        sim.until("the observer has it", |sim| has(sim, 4).contains(&number));
    }
    // As the service asks before it proposes members.
    sim.until("a quorum of the new members counts", |sim| {
        let counted = sim.cluster.nodes.values();
        let counted = counted.filter(|node| node.disk.disk_state == DiskState::Intact);
        counted.count() >= 3
    });
    assert!(sim.write(voters(&[1, 2, 3, 4])));
    sim.until("all serve in an epoch that it can accept", |sim| {
        sim.all_serve() && sim.cluster.state(s(4)).epoch() > Some(Epoch(9))
    });
    let early = sim.sent.iter().filter(|(_, envelope)| {
        let gives = voters(&[1, 2, 3, 4]);
        let has_vote = has(&sim, 4).contains(&gives);
        let of_old = matches!(envelope.message, Message::Ack(zab::Ack { epoch, zxid })
            if epoch < Epoch(9) && zxid >= z(1, 3));
        has_vote && envelope.src == s(4) && of_old
    });
    assert_eq!(early.count(), 0, "nothing is acknowledged that would count");
}

/// A server that is told to lead, and has heard of these others.
fn leader(id: u8, voters: u8, disk: Storage<Numbers>, of: &[(u8, Epoch)]) -> Cluster {
    let mut cluster = Cluster::new(Config {
        elections: Elections::External,
        ..config(voters, 0)
    });
    cluster.nodes.get_mut(&s(id)).expect("it is there").disk = disk;
    cluster.start(s(id));
    cluster.input(s(id), Msg::Elected(s(id)));
    for (from, accepted_epoch) in of {
        let accepted_epoch = *accepted_epoch;
        say(
            &mut cluster,
            *from,
            id,
            Message::FollowerInfo(zab::FollowerInfo { accepted_epoch }),
        );
    }
    cluster.flush(s(id), 1);
    cluster
}

fn say(cluster: &mut Cluster, from: u8, to: u8, message: Message<Numbers>) -> Effects {
    let (src, dst) = (s(from), s(to));
    cluster.deliver(&Envelope { src, dst, message })
}

/// The promise of epoch 2 by a server that has this number in epoch 1, which `begun_by` has begun with these voters.
fn promise(begun_by: u8, voters: &[u8], number: u32) -> Message<Numbers> {
    let term = EpochRecord {
        epoch: Epoch(1),
        id: EpochId {
            leader: s(begun_by),
            incarnation: 7,
        },
        after: Zxid::ZERO,
        voters: set(voters),
    };
    let entry = Entry {
        zxid: z(1, 1),
        txn: number,
    };
    Message::AckEpoch(zab::AckEpoch {
        epoch: Epoch(2),
        current_epoch: Epoch(1),
        last_zxid: z(1, 1),
        promise: true,
        lineage: Lineage::of(vec![term]),
        disk_state: DiskState::Intact,
        incarnation: 0,
        newer: Some(Box::new(Difference::Diff {
            after: Zxid::ZERO,
            entries: [entry].into_iter().collect(),
        })),
    })
}

/// The promise of an epoch by a server that has nothing.
fn promise_of_nothing(epoch: Epoch, disk_state: DiskState, incarnation: u64) -> Message<Numbers> {
    Message::AckEpoch(zab::AckEpoch {
        epoch,
        current_epoch: Epoch(0),
        last_zxid: Zxid::ZERO,
        promise: true,
        lineage: Lineage::default(),
        disk_state,
        incarnation,
        newer: None,
    })
}

#[test]
fn of_two_reports_that_are_not_one_history_that_of_a_quorum_is_taken() {
    let all = [1, 2, 3, 4];
    let others = [(1, Epoch(1)), (4, Epoch(1))];
    let mut cluster = leader(3, 4, Storage::default(), &others);
    say(&mut cluster, 1, 3, promise(1, &[1], 91));
    say(&mut cluster, 4, 3, promise(2, &all, 11));
    let begun = |cluster: &Cluster| cluster.state(s(3)).summary().current_epoch;
    assert_eq!(begun(&cluster), Epoch(0), "no three can go on with one");
    let effects = say(
        &mut cluster,
        2,
        3,
        promise_of_nothing(Epoch(2), DiskState::Intact, 0),
    );
    assert_eq!(begun(&cluster), Epoch(2));
    let history = &cluster.state(s(3)).storage().history;
    let numbers: Vec<_> = history.entries().iter().map(|entry| entry.txn).collect();
    assert_eq!(numbers, [11], "three can go on with that");
    let refused = effects
        .sent
        .iter()
        .any(|envelope| envelope.dst == s(1) && matches!(envelope.message, Message::Reject(_)));
    assert!(refused && cluster.state(s(3)).diverged().contains_key(&s(1)));
}

#[test]
fn who_was_kept_out_is_let_in_as_soon_as_it_reports_another_history() {
    let others = [(1, Epoch(1)), (2, Epoch(1))];
    let mut cluster = leader(3, 3, Storage::default(), &others);
    say(&mut cluster, 2, 3, promise(2, &[1, 2, 3], 11));
    let is_kept_out = |cluster: &Cluster| cluster.state(s(3)).diverged().contains_key(&s(1));
    let mut come = |report| {
        let accepted_epoch = Epoch(0);
        let asks = say(
            &mut cluster,
            1,
            3,
            Message::FollowerInfo(zab::FollowerInfo { accepted_epoch }),
        );
        let is_answer = |sent: &Envelope| matches!(sent.message, Message::NewEpoch(_));
        assert!(asks.sent.iter().any(is_answer), "it may compare");
        say(&mut cluster, 1, 3, report);
        is_kept_out(&cluster)
    };
    assert!(come(promise(1, &[1], 91)));
    assert!(come(promise(1, &[1], 91)), "it has the same still");
    assert!(!come(promise_of_nothing(Epoch(2), DiskState::Wiped, 5)));
}

#[test]
fn a_founder_whose_promise_is_repeated_still_counts_and_one_with_another_disk_does_not() {
    let mut cluster = leader(3, 3, new_disk(3), &[(1, Epoch(0))]);
    let mut counts = |incarnation| {
        let promise = promise_of_nothing(Epoch(1), DiskState::New, incarnation);
        let effects = say(&mut cluster, 1, 3, promise);
        effects
            .sent
            .iter()
            .find_map(|envelope| match envelope.message {
                Message::NewLeader(zab::NewLeader { counts, .. }) => Some(counts),
                _ => None,
            })
    };
    assert_eq!(counts(5), Some(true));
    assert_eq!(counts(5), Some(true), "it says what it has said before");
    assert_eq!(counts(6), Some(false), "its disk is another one");
    assert_eq!(counts(6), Some(false));
}

#[test]
fn an_epoch_of_a_lineage_goes_on_from_the_end_of_the_history_before() {
    let mut sim = ensemble(config(3, 0));
    start(&mut sim, &[1, 2, 3]);
    sim.until("they have a leader", |sim| sim.leader().is_some());
    let leader = sim.leader().expect("it leads");
    assert!(sim.write(1));
    sim.until("all have it", |sim| {
        [1, 2, 3].iter().all(|id| has(sim, *id) == [1])
    });
    // Who came after the first one was proposed counts with the second.
    assert!(sim.write(2));
    sim.until("all count", |sim| {
        let disk_state = |id| sim.cluster.state(s(id)).storage().disk_state;
        [1, 2, 3]
            .iter()
            .all(|id| disk_state(*id) == DiskState::Intact)
    });
    sim.crash(leader, 0);
    sim.until("they have another one", |sim| {
        sim.leader().is_some_and(|other| other != leader)
    });
    let next = sim.leader().expect("it leads");
    let lineage: &Lineage = &sim.cluster.state(next).storage().lineage;
    let known: Vec<_> = lineage
        .records()
        .iter()
        .map(|term| (term.epoch, term.id.leader, term.after))
        .collect();
    let last = z(1, 2);
    assert_eq!(known[0], (Epoch(1), leader, Zxid::ZERO));
    assert_eq!((known[1].1, known[1].2), (next, last));
}
