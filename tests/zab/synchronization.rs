//! Tests of discovery and synchronization. Spec: `spec/protocol/discovery.md`,
//! `spec/protocol/synchronization.md`.

use crate::cluster::{Cluster, Effects, Faults, config, s, z};
use keepright_properties::{Envelope, Writes};
use keepright_types::persistent::Vector;
use keepright_types::{Epoch, EpochId, Zxid};
use keepright_zab::{Config, Difference, Elections, Entry, Message, Msg, Snapshot, Storage, Timer};
use keepright_zab::{DiskState, Lineage};
use std::assert_matches;

/// Returns an ensemble with server 3 as its leader, in which all servers have delivered `count`
/// transactions.
fn with_writes(config: Config, count: u8) -> Cluster {
    let mut cluster = Cluster::established(config, 1);
    for number in 1..=count {
        assert!(cluster.write(number));
    }
    cluster.until("all servers have delivered everything", Cluster::converged);
    assert_eq!(cluster.leader(), Some(s(3)));
    cluster
}

fn numbers(range: std::ops::RangeInclusive<u8>) -> Vec<u8> {
    range.collect()
}

/// Returns the synchronization steps sent to server `to` since `cluster.sent` was cleared.
fn steps(cluster: &Cluster, to: u64) -> Vec<Difference<Writes>> {
    let steps = cluster
        .sent
        .iter()
        .filter_map(|(_, envelope)| match &envelope.message {
            Message::Sync(keepright_zab::SyncStep { step, .. }) if envelope.dst == s(to) => {
                Some(step.clone())
            }
            _ => None,
        });
    let mut steps: Vec<_> = steps.collect();
    steps.dedup();
    steps
}

#[test]
fn diff_for_a_learner_that_is_slightly_behind() {
    let mut cluster = with_writes(config(3, 0), 2);
    cluster.crash(s(1), 0);
    assert!(cluster.write(3) && cluster.write(4));
    cluster.run_ms(100);
    cluster.sent.clear();
    // Force a new epoch, so that server 1 receives a DIFF instead of proposals.
    cluster.crash(s(3), 0);
    cluster.start(s(1));
    cluster.until("all servers have delivered everything", Cluster::converged);
    let entries = [3, 4].map(|n| Entry {
        zxid: z(1, n),
        txn: n as u8,
    });
    let diff = Difference::Diff {
        after: z(1, 2),
        entries: entries.into(),
    };
    assert_eq!(steps(&cluster, 1), [diff]);
    assert_eq!(cluster.delivered(s(1)), numbers(1..=4));
}

#[test]
fn trunc_for_a_learner_with_uncommitted_transactions() {
    let mut cluster = with_writes(config(3, 0), 2);
    cluster.isolate(s(3));
    cluster.input(s(3), Msg::Propose(vec![100]));
    cluster.input(s(3), Msg::Propose(vec![101]));
    cluster.until("a new leader is established", |cluster| {
        cluster.leader() == Some(s(2))
    });
    assert!(cluster.write(3));
    cluster.run_ms(3000);
    assert_eq!(cluster.mark(s(3)).last_zxid, z(1, 4), "it is on disk");
    cluster.sent.clear();
    cluster.heal();
    cluster.until("all servers have delivered everything", Cluster::converged);
    let trunc = Difference::Trunc {
        from: z(1, 4),
        to: z(1, 2),
    };
    assert_eq!(steps(&cluster, 3).first(), Some(&trunc));
    for id in cluster.ids() {
        assert_eq!(cluster.delivered(id), numbers(1..=3));
    }
}

#[test]
fn snap_for_a_learner_that_is_behind_the_retained_log() {
    let config = Config {
        retain: 2,
        ..config(3, 0)
    };
    let mut cluster = with_writes(config, 2);
    cluster.crash(s(1), 0);
    cluster.run_ms(3000);
    for number in 3..=9 {
        assert!(cluster.write(number));
    }
    cluster.run_ms(100);
    for id in [2, 3] {
        cluster.snapshot(s(id));
        let history = cluster.state(s(id)).storage().history.clone();
        assert_eq!(history.start(), z(1, 7), "two transactions are retained");
    }
    cluster.sent.clear();
    cluster.crash(s(3), 0);
    cluster.start(s(1));
    cluster.until("all servers have delivered everything", Cluster::converged);
    let steps = steps(&cluster, 1);
    assert!(
        matches!(&steps[..], [Difference::Snap { snapshot, .. }] if snapshot.zxid == z(1, 9)),
        "{steps:?}"
    );
    assert_eq!(cluster.delivered(s(1)), numbers(1..=9));
}

#[test]
fn snap_for_a_lagging_learner_of_the_same_epoch() {
    let config = Config {
        retain: 0,
        ..config(3, 0)
    };
    let mut cluster = with_writes(config, 2);
    cluster.crash(s(1), 0);
    cluster.run_ms(3000);
    for number in 3..=9 {
        assert!(cluster.write(number));
    }
    cluster.run_ms(100);
    cluster.snapshot(s(3));
    cluster.start(s(1));
    cluster.until("all servers have delivered everything", Cluster::converged);
    assert_eq!(cluster.state(s(3)).epoch(), Some(Epoch(1)));
    assert_eq!(cluster.delivered(s(1)), numbers(1..=9));
}

#[test]
fn compaction_keeps_unacknowledged_transactions() {
    let config = Config {
        retain: 0,
        ..config(3, 0)
    };
    let mut cluster = with_writes(config, 2);
    cluster.cut(s(1), s(3));
    for number in 3..=5 {
        assert!(cluster.write(number));
    }
    cluster.run_ms(100);
    cluster.snapshot(s(3));
    cluster.sent.clear();
    cluster.heal();
    cluster.until("all servers have delivered everything", Cluster::converged);
    assert_eq!(steps(&cluster, 1), [], "proposals are enough");
}

#[test]
fn late_joiners_catch_up_during_writes() {
    let mut cluster = Cluster::new(config(5, 1));
    for id in 1..=3 {
        cluster.start(s(id));
    }
    cluster.until("all servers serve", Cluster::all_serve);
    let mut written = 0;
    for late in 4..=6 {
        for _ in 0..10 {
            written += 1;
            assert!(cluster.write(written), "writes continue");
            cluster.run_ms(5);
        }
        cluster.start(s(late));
        while !cluster.all_serve() {
            written += 1;
            assert!(cluster.write(written), "writes continue");
            cluster.run_ms(5);
            assert!(cluster.now < 20_000_000);
        }
    }
    cluster.until("all servers have delivered everything", Cluster::converged);
    for id in cluster.ids() {
        assert_eq!(cluster.delivered(id), numbers(1..=written));
    }
    assert_eq!(cluster.state(s(3)).epoch(), Some(Epoch(1)));
}

#[test]
fn committed_transactions_survive_every_leader_change() {
    let mut cluster = Cluster::established(config(3, 0), 1);
    for number in 1..=10 {
        assert!(cluster.write(number));
        let leader = cluster.leader().expect("it has just proposed");
        cluster.until("it is delivered by the leader", |cluster| {
            cluster.delivered(leader).last() == Some(&number)
        });
        cluster.crash(leader, 0);
        cluster.until("a new leader is established", Cluster::all_serve);
        assert_ne!(cluster.leader(), Some(leader));
        cluster.start(leader);
        cluster.until("all servers have delivered everything", Cluster::converged);
        for id in cluster.ids() {
            assert_eq!(cluster.delivered(id), numbers(1..=number));
        }
    }
    assert!(cluster.record.leaders.len() > 10, "a leader for each");
}

/// Returns a cluster in which server 1 follows server 2. Saves stay pending until they are flushed.
fn follower() -> Cluster {
    let mut cluster = Cluster::new(Config {
        elections: Elections::External,
        ..config(3, 0)
    });
    cluster.start(s(1));
    cluster.input(s(1), Msg::Elected(s(2)));
    // Record the transaction that server 2 sends below as a proposal of epoch 1.
    cluster.record.proposed = vec![Entry {
        zxid: z(1, 1),
        txn: 7,
    }];
    cluster
}

fn from_leader(cluster: &mut Cluster, message: Message<Writes>) -> Effects {
    cluster.deliver(&Envelope {
        src: s(2),
        dst: s(1),
        message,
    })
}

fn new_epoch() -> Message<Writes> {
    Message::NewEpoch(keepright_zab::NewEpoch {
        epoch: Epoch(2),
        id: EpochId::NONE,
        lineage: Lineage::default(),
        current_epoch: Epoch(1),
        last_zxid: z(1, 1),
    })
}

fn sync() -> Message<Writes> {
    Message::Sync(keepright_zab::SyncStep {
        epoch: Epoch(2),
        lineage: Lineage::default(),
        step: Difference::Diff {
            after: Zxid::ZERO,
            entries: vec![Entry {
                zxid: z(1, 1),
                txn: 7,
            }],
        },
    })
}

fn new_leader() -> Message<Writes> {
    Message::NewLeader(keepright_zab::NewLeader {
        epoch: Epoch(2),
        lineage: Lineage::default(),
        counts: true,
        last_zxid: z(1, 1),
    })
}

#[test]
fn leader_proposes_an_epoch_above_all_accepted_epochs() {
    let mut cluster = Cluster::new(Config {
        elections: Elections::External,
        ..config(5, 0)
    });
    cluster.start(s(5));
    cluster.input(s(5), Msg::Elected(s(5)));
    // Server 1 accepts a later epoch between its first and its second message.
    for (from, accepted) in [(1, 0), (1, 7), (1, 7), (2, 3)] {
        assert_eq!(cluster.state(s(5)).epoch(), None, "no quorum yet");
        cluster.deliver(&Envelope {
            src: s(from),
            dst: s(5),
            message: Message::FollowerInfo(keepright_zab::FollowerInfo::new(Epoch(accepted))),
        });
    }
    assert_eq!(cluster.state(s(5)).epoch(), Some(Epoch(8)));
}

#[test]
fn leader_repeats_its_epoch_to_a_late_learner() {
    let mut cluster = with_writes(config(3, 0), 1);
    let leader = cluster.leader().expect("there is a leader");
    cluster.crash(s(1), 0);
    cluster.run_ms(3000);
    let ticks = |cluster: &mut Cluster| cluster.fire(leader, Timer::Heartbeat).without_statuses();
    let to_it = |sent: Vec<Envelope>| sent.into_iter().filter(|e| e.dst == s(1)).count();
    assert_eq!(
        to_it(ticks(&mut cluster)),
        0,
        "the leader has dropped server 1"
    );
    let accepted_epoch = Epoch(0);
    cluster.deliver(&Envelope {
        src: s(1),
        dst: leader,
        message: Message::FollowerInfo(keepright_zab::FollowerInfo::new(accepted_epoch)),
    });
    assert_eq!(to_it(ticks(&mut cluster)), 1);
}

#[test]
fn learner_with_a_newer_history_sends_the_difference() {
    for (current_epoch, last_zxid, lacks) in [
        (Epoch(0), Zxid::ZERO, true),
        (Epoch(0), z(1, 9), true),
        (Epoch(1), Zxid::ZERO, true),
        (Epoch(1), z(1, 1), false),
        (Epoch(1), z(1, 2), false),
        (Epoch(2), Zxid::ZERO, false),
    ] {
        let mut cluster = follower();
        cluster.crash(s(1), 0);
        let disk = cluster.disk_mut(s(1));
        disk.accepted_epoch = Epoch(1);
        disk.current_epoch = Epoch(1);
        disk.history.append(z(1, 1), 7);
        cluster.start(s(1));
        cluster.input(s(1), Msg::Elected(s(2)));
        let new_epoch = Message::NewEpoch(keepright_zab::NewEpoch {
            epoch: Epoch(3),
            id: EpochId::NONE,
            lineage: Lineage::default(),
            current_epoch,
            last_zxid,
        });
        from_leader(&mut cluster, new_epoch);
        let sent = cluster.flush(s(1), 1).sent;
        let [
            Envelope {
                message: Message::AckEpoch(keepright_zab::AckEpoch { newer, .. }),
                ..
            },
        ] = &sent[..]
        else {
            panic!("{sent:?}");
        };
        assert_eq!(newer.is_some(), lacks, "{current_epoch} {last_zxid}");
    }
}

#[test]
fn accepted_epoch_is_durable_before_ack_epoch() {
    let mut cluster = follower();
    assert_eq!(cluster.state(s(1)).pending_saves(), 0);
    let effects = from_leader(&mut cluster, new_epoch());
    assert_eq!(effects.saved[0].accepted_epoch, Epoch(2));
    assert_eq!(effects.sent, []);
    assert_eq!(cluster.state(s(1)).pending_saves(), 1);
    let again = from_leader(&mut cluster, new_epoch());
    assert_eq!(
        (again.saved.len(), again.sent.len()),
        (0, 0),
        "a duplicate NewEpoch triggers nothing"
    );
    let effects = cluster.flush(s(1), 1);
    assert_matches!(
        effects.sent[..],
        [Envelope {
            message: Message::AckEpoch(keepright_zab::AckEpoch {
                epoch: Epoch(2),
                promise: true,
                ..
            }),
            ..
        }]
    );
}

#[test]
fn history_then_current_epoch_are_durable_before_ack() {
    let mut cluster = follower();
    from_leader(&mut cluster, new_epoch());
    cluster.flush(s(1), 1);
    let early = from_leader(&mut cluster, new_leader());
    assert!(!early.changed, "NewLeader must wait for the history");
    let history = from_leader(&mut cluster, sync());
    let epoch = from_leader(&mut cluster, new_leader());
    assert_eq!(history.saved.len(), 1);
    assert_eq!(history.saved[0].current_epoch, Epoch(0));
    assert_eq!(history.saved[0].history.last_zxid(), z(1, 1));
    assert_eq!(epoch.saved.len(), 1);
    assert_eq!(epoch.saved[0].current_epoch, Epoch(2));
    assert_eq!(epoch.saved[0].history, history.saved[0].history);
    assert!(history.sent.is_empty() && epoch.sent.is_empty());
    assert_eq!(cluster.flush(s(1), 1).sent, [], "the epoch is not durable");
    let effects = cluster.flush(s(1), 1);
    let ack = Message::Ack(keepright_zab::Ack {
        epoch: Epoch(2),
        zxid: z(1, 1),
        recovering: false,
        disk_id: keepright_zab::DiskId::NONE,
    });
    assert_eq!(effects.sent.len(), 1);
    assert_eq!(effects.sent[0].message, ack);
}

#[test]
fn crash_between_history_and_current_epoch_leaves_the_old_epoch() {
    for kept in 0..=2 {
        let mut cluster = follower();
        from_leader(&mut cluster, new_epoch());
        cluster.flush(s(1), 1);
        from_leader(&mut cluster, sync());
        from_leader(&mut cluster, new_leader());
        cluster.crash(s(1), kept);
        let mark = cluster.mark(s(1));
        assert_eq!(mark.accepted_epoch, Epoch(2));
        assert_eq!(mark.last_zxid == z(1, 1), kept >= 1);
        assert_eq!(mark.current_epoch == Epoch(2), kept == 2);
    }
}

#[test]
fn leader_is_established_only_by_a_quorum_of_acks() {
    let mut cluster = Cluster::new(config(3, 0));
    cluster.faults = Faults {
        save: (20_000, 20_000),
        ..Faults::NONE
    };
    cluster.start_all();
    cluster.until("a leader", |cluster| cluster.leader().is_some());
    let ours = cluster.mark(s(3)).current_epoch == Epoch(1);
    let acks = (1..=2).filter(|id| cluster.mark(s(*id)).current_epoch == Epoch(1));
    assert!(acks.count() + usize::from(ours) >= 2, "on the disks of two");
}

#[test]
fn restart_keeps_the_epochs_and_the_history() {
    let mut cluster = with_writes(config(3, 0), 5);
    let before: Vec<_> = cluster.ids().iter().map(|id| cluster.mark(*id)).collect();
    for id in cluster.ids() {
        cluster.crash(id, 0);
    }
    for id in cluster.ids() {
        cluster.start(id);
        let state = cluster.state(id);
        assert_eq!(state.durable(), before[id.0 as usize - 1]);
        assert_eq!(
            state.committed(),
            Zxid::ZERO,
            "the commit point is not durable"
        );
    }
    cluster.until("all servers have delivered everything", Cluster::converged);
    for id in cluster.ids() {
        assert_eq!(cluster.delivered(id), numbers(1..=5));
        assert_eq!(cluster.mark(id).accepted_epoch, Epoch(2));
    }
}

/// Returns a cluster of five voters in which server 5 has proposed epoch 1 to the servers 1 to
/// `last`.
fn proposing(last: u64) -> Cluster {
    let mut cluster = Cluster::new(Config {
        elections: Elections::External,
        ..config(5, 1)
    });
    cluster.start(s(5));
    cluster.input(s(5), Msg::Elected(s(5)));
    for id in 1..=last {
        let accepted_epoch = Epoch(0);
        deliver_from(
            &mut cluster,
            id,
            Message::FollowerInfo(keepright_zab::FollowerInfo::new(accepted_epoch)),
        );
    }
    cluster.flush(s(5), 1);
    cluster
}

/// Delivers a message to server 5.
fn deliver_from(cluster: &mut Cluster, from: u64, message: Message<Writes>) -> Effects {
    cluster.deliver(&Envelope {
        src: s(from),
        dst: s(5),
        message,
    })
}

fn ack_epoch(epoch: u32, promise: bool) -> Message<Writes> {
    Message::AckEpoch(keepright_zab::AckEpoch {
        epoch: Epoch(epoch),
        proposer: 0,
        lineage: Lineage::default(),
        disk_state: DiskState::Intact,
        incarnation: 0,
        current_epoch: Epoch(0),
        last_zxid: Zxid::ZERO,
        promise,
        newer: None,
        disk_id: keepright_zab::DiskId::NONE,
    })
}

#[test]
fn follower_restart_after_its_promise_does_not_depose_the_leader() {
    let mut cluster = proposing(2);
    deliver_from(&mut cluster, 1, ack_epoch(1, true));
    deliver_from(&mut cluster, 1, ack_epoch(1, false));
    assert!(
        cluster.state(s(5)).is_leading(),
        "1 has promised it this epoch"
    );
    deliver_from(&mut cluster, 2, ack_epoch(1, true));
    assert_eq!(cluster.state(s(5)).summary().current_epoch, Epoch(1));
}

#[test]
fn follower_that_cannot_promise_does_not_block_the_epoch() {
    let mut cluster = proposing(3);
    deliver_from(&mut cluster, 1, ack_epoch(1, false));
    deliver_from(&mut cluster, 2, ack_epoch(1, true));
    let begun = deliver_from(&mut cluster, 3, ack_epoch(1, true));
    assert_eq!(cluster.state(s(5)).summary().current_epoch, Epoch(1));
    let to: Vec<_> = begun.sent.iter().map(|envelope| envelope.dst).collect();
    assert!(
        to.contains(&s(1)),
        "server 1 is synchronized anyway: {to:?}"
    );
}

#[test]
fn leader_proposes_the_next_epoch_if_too_few_can_promise() {
    let proposed = |cluster: &Cluster| cluster.state(s(5)).storage().accepted_epoch;
    let mut cluster = proposing(2);
    deliver_from(&mut cluster, 1, ack_epoch(1, false));
    assert_eq!(
        proposed(&cluster),
        Epoch(2),
        "server 2 and the leader are not a quorum"
    );

    let mut cluster = proposing(3);
    deliver_from(&mut cluster, 1, ack_epoch(1, false));
    assert_eq!(proposed(&cluster), Epoch(1), "2 and 3 may promise it");
    cluster.fire(s(5), Timer::Peer(s(3)));
    assert_eq!(proposed(&cluster), Epoch(2), "3 is gone");
    cluster.flush(s(5), 1);
    for id in 1..=2 {
        deliver_from(&mut cluster, id, ack_epoch(2, true));
    }
    assert_eq!(cluster.state(s(5)).summary().current_epoch, Epoch(2));
}

#[test]
fn leader_keeps_its_epoch_if_a_later_one_would_not_help() {
    let proposed = |cluster: &Cluster| cluster.state(s(5)).storage().accepted_epoch;
    let mut cluster = proposing(2);
    cluster.fire(s(5), Timer::Peer(s(2)));
    assert_eq!(
        proposed(&cluster),
        Epoch(1),
        "no voter has declined the epoch"
    );

    let mut cluster = proposing(2);
    let accepted_epoch = Epoch(0);
    deliver_from(
        &mut cluster,
        6,
        Message::FollowerInfo(keepright_zab::FollowerInfo::new(accepted_epoch)),
    );
    deliver_from(&mut cluster, 6, ack_epoch(1, false));
    cluster.fire(s(5), Timer::Peer(s(2)));
    assert_eq!(proposed(&cluster), Epoch(1), "an observer promises nothing");

    let mut cluster = proposing(3);
    deliver_from(&mut cluster, 1, ack_epoch(1, false));
    deliver_from(&mut cluster, 2, ack_epoch(1, true));
    cluster.fire(s(5), Timer::Peer(s(2)));
    assert_eq!(proposed(&cluster), Epoch(1), "2 has promised it, and 3 may");
}

#[test]
fn establish_timer_is_cancelled_once() {
    let mut cluster = follower();
    from_leader(&mut cluster, new_epoch());
    from_leader(&mut cluster, sync());
    from_leader(&mut cluster, new_leader());
    cluster.flush(s(1), 3);
    let leaders_disk = cluster.disk_mut(s(2));
    leaders_disk.history.append(z(1, 1), 7);
    let commit = Message::Commit(keepright_zab::Commit {
        epoch: Epoch(2),
        zxid: z(1, 1),
        counts: true,
    });
    let ended = |effects: &Effects| effects.timers.contains(&(Timer::Establish, None));
    let first = from_leader(&mut cluster, commit.clone());
    assert!(first.changed && ended(&first));
    let again = from_leader(&mut cluster, commit);
    assert!(
        !again.changed && !ended(&again),
        "the Commit is a duplicate"
    );

    let mut alone = Cluster::new(config(1, 0));
    alone.start(s(1));
    alone.flush(s(1), 1);
    assert!(ended(&alone.flush(s(1), 1)), "established");
    alone.input(s(1), Msg::Propose(vec![1]));
    let effects = alone.flush(s(1), 1);
    assert!(effects.changed && !ended(&effects));
}

#[test]
fn snapshot_is_stored_only_if_newer_and_committed() {
    let mut cluster = with_writes(config(3, 0), 3);
    let snapshot = |zxid| {
        Msg::Snapshot(Snapshot {
            zxid,
            state: Vector::new(),
        })
    };
    cluster.snapshot(s(1));
    for known in [Zxid::ZERO, z(1, 2), z(1, 3)] {
        let effects = cluster.input(s(1), snapshot(known));
        assert!(effects.saved.is_empty(), "{known}");
    }
    cluster.input(s(3), Msg::Propose(vec![4]));
    let effects = cluster.input(s(3), snapshot(z(1, 4)));
    assert!(effects.saved.is_empty(), "not committed");
    let effects = cluster.input(s(3), snapshot(z(0, 9)));
    assert!(effects.saved.is_empty(), "not in this history");
    let effects = cluster.snapshot(s(3));
    assert_eq!(effects.saved[0].history.snapshot().zxid, z(1, 3));
}

#[test]
fn leader_repeats_its_epoch_until_a_learner_responds() {
    let mut cluster = proposing(2);
    deliver_from(&mut cluster, 1, ack_epoch(1, true));
    let sent = cluster.fire(s(5), Timer::Heartbeat).sent;
    let to: Vec<_> = sent.iter().map(|envelope| envelope.dst).collect();
    assert_eq!(to, [s(2)]);
}

#[test]
fn delayed_snapshot_removes_nothing() {
    let mut cluster = follower();
    let entry = |zxid: Zxid| Entry { zxid, txn: 7 };
    cluster.record.proposed.push(entry(z(2, 1)));
    let snap = Message::Sync(keepright_zab::SyncStep {
        epoch: Epoch(2),
        lineage: Lineage::default(),
        step: Difference::Snap {
            snapshot: Snapshot::default().into(),
            entries: vec![entry(z(1, 1))],
        },
    });
    from_leader(&mut cluster, new_epoch());
    assert!(from_leader(&mut cluster, snap.clone()).changed);
    from_leader(&mut cluster, new_leader());
    let proposal = Message::Propose(keepright_zab::Proposal {
        epoch: Epoch(2),
        after: z(1, 1),
        batch: entry(z(2, 1)).into(),
        disks: None,
    });
    assert!(from_leader(&mut cluster, proposal).changed);
    assert!(
        !from_leader(&mut cluster, snap).changed,
        "the history is already longer"
    );
}

#[test]
fn server_with_a_replaced_disk_resynchronizes_without_an_election() {
    for (voters, observers, joiner) in [(3, 0, 1), (3, 1, 4)] {
        let mut cluster = with_writes(config(voters, observers), 5);
        let leader = cluster.leader().expect("there is a leader");
        // The empty disk claims to be intact. This breaks an assumption, so invariants may fail.
        cluster.ignore_invariants();
        cluster.crash(s(joiner), 0);
        *cluster.disk_mut(s(joiner)) = Storage::default();
        cluster.start(s(joiner));
        cluster.until("all servers have delivered everything", Cluster::converged);
        assert_eq!(cluster.delivered(s(joiner)), numbers(1..=5));
        assert_eq!(cluster.leader(), Some(leader), "no election was needed");
    }
}
