//! Tests of broadcast. Spec: `spec/protocol/broadcast.md`.

use crate::cluster::{Cluster, Faults, config, s, z};
use keepright_types::{Epoch, Zxid};
use keepright_zab::{Config, Ignored, Message, Msg, Role, StepOutcome, Timer};
use std::time::Duration;

#[test]
fn standalone_server_serves() {
    let mut cluster = Cluster::established(config(1, 0), 1);
    for number in 1..=3 {
        assert!(cluster.write(number));
    }
    cluster.until("all servers have delivered everything", Cluster::converged);
    assert_eq!(cluster.delivered(s(1)), [1, 2, 3]);
    assert!(cluster.sent.is_empty(), "it has no peers");
    cluster.crash(s(1), 0);
    cluster.start(s(1));
    cluster.until("all servers have delivered everything", Cluster::converged);
    assert_eq!(cluster.delivered(s(1)), [1, 2, 3]);
}

#[test]
fn zxid_counter_restarts_in_each_epoch() {
    let mut cluster = Cluster::established(config(3, 0), 1);
    for epoch in 1..=4 {
        let leader = cluster.leader().expect("all servers serve");
        assert_eq!(cluster.state(leader).next_zxid(), Some(z(epoch, 1)));
        assert!(cluster.write(epoch as u8) && cluster.write(epoch as u8));
        cluster.until("all servers have delivered everything", Cluster::converged);
        assert_eq!(cluster.state(leader).committed(), z(epoch, 2));
        cluster.crash(leader, 0);
        cluster.start(leader);
        cluster.until("all servers have delivered everything", Cluster::converged);
    }
}

#[test]
fn counter_rollover_starts_a_new_epoch_without_an_outage() {
    let config = Config {
        max_counter: 3,
        ..config(3, 1)
    };
    let mut cluster = Cluster::established(config, 1);
    let leader = cluster.leader().expect("all servers serve");
    let mut written = 0;
    let mut waited_since = None;
    let mut longest = 0;
    while written < 31 {
        if cluster.write(written + 1) {
            written += 1;
            if let Some(since) = waited_since.take() {
                longest = longest.max(cluster.now - since);
            }
        } else {
            waited_since.get_or_insert(cluster.now);
        }
        cluster.step();
        for id in cluster.ids() {
            let state = cluster.state(id);
            assert!(state.serving(), "{id:?} {:?}", state.role());
            assert!(!matches!(state.role(), Role::Looking));
        }
        assert_eq!(cluster.leader(), Some(leader));
    }
    cluster.until("all servers have delivered everything", Cluster::converged);
    for id in cluster.ids() {
        assert_eq!(cluster.delivered(id), (1..=31).collect::<Vec<_>>());
    }
    assert_eq!(cluster.state(leader).committed(), z(11, 1));
    assert!(0 < longest && longest < 20_000, "waited {longest} us");
}

#[test]
fn counter_rollover_has_a_timeout() {
    let mut cluster = Cluster::new(Config {
        max_counter: 1,
        ..config(1, 0)
    });
    cluster.start(s(1));
    let early = cluster.input(s(1), Msg::Propose(vec![7]));
    assert_eq!(early.outcome, StepOutcome::Ignored(Ignored::CannotPropose));
    assert!(!early.changed);
    cluster.flush(s(1), 1);
    cluster.flush(s(1), 1);
    let last = cluster.input(s(1), Msg::Propose(vec![7]));
    let limit = cluster.zab.config.establish_timeout;
    assert!(last.timers.contains(&(Timer::Establish, Some(limit))));
}

#[test]
fn proposal_in_flight_at_rollover_is_committed_in_the_new_epoch() {
    let config = Config {
        max_counter: 3,
        ..config(3, 0)
    };
    let mut cluster = Cluster::established(config, 1);
    assert!(cluster.write(1) && cluster.write(2) && cluster.write(3));
    assert!(!cluster.write(4), "the counter is full");
    cluster.until("all servers have delivered everything", Cluster::converged);
    for id in cluster.ids() {
        assert_eq!(cluster.delivered(id), [1, 2, 3]);
        assert_eq!(cluster.state(id).epoch(), Some(Epoch(2)));
    }
}

#[test]
fn proposals_are_pipelined() {
    let mut cluster = Cluster::established(config(3, 0), 1);
    cluster.faults = Faults {
        save: (20_000, 20_000),
        ..Faults::NONE
    };
    cluster.sent.clear();
    for number in 1..=20 {
        assert!(cluster.write(number));
    }
    let proposals = |message: &&Message<_>| matches!(message, Message::Propose(_));
    let count = cluster
        .sent_between(s(3), s(1))
        .into_iter()
        .filter(proposals)
        .count();
    assert_eq!(count, 20, "all are sent before the first Ack");
    let took = cluster.until("all servers have delivered everything", Cluster::converged);
    assert!(
        took < Duration::from_millis(150),
        "{took:?}, not 20 times 20 ms"
    );
}

#[test]
fn commits_are_in_zxid_order() {
    let mut cluster = Cluster::established(config(3, 1), 1);
    cluster.faults = Faults {
        loss: 20,
        duplicate: 20,
        delay: (100, 20_000),
        save: (100, 20_000),
    };
    let mut committed = [Zxid::ZERO; 5];
    for number in 1..=50 {
        cluster.write(number);
        for _ in 0..20 {
            cluster.step();
            for id in cluster.ids() {
                let now = cluster.state(id).committed();
                assert!(
                    now >= committed[id.0 as usize],
                    "the commit point decreased"
                );
                committed[id.0 as usize] = now;
            }
        }
    }
    cluster.recover();
    cluster.until("all servers have delivered everything", Cluster::converged);
    for id in 1..=3 {
        let mut last = Zxid::ZERO;
        for message in cluster.sent_between(s(3), s(id)) {
            if let Message::Commit(keepright_zab::Commit { zxid, .. }) = message {
                assert!(*zxid >= last, "commits are sent in order");
                last = *zxid;
            }
        }
    }
    let all = cluster.delivered(s(3));
    assert_eq!(all, (1..=50).collect::<Vec<_>>());
}

#[test]
fn commit_needs_a_majority_of_the_voters() {
    let mut cluster = Cluster::established(config(5, 2), 1);
    let leader = cluster.leader().expect("all servers serve");
    for id in 1..=2 {
        cluster.crash(s(id), 0);
    }
    assert!(cluster.write(1));
    cluster.run_ms(50);
    assert_eq!(cluster.delivered(leader), [1], "three of five");
    cluster.crash(s(3), 0);
    assert!(cluster.write(2));
    cluster.run_ms(500);
    let state = cluster.state(leader);
    assert!(state.is_leading(), "the leader has not timed out yet");
    assert_eq!(
        cluster.delivered(leader),
        [1],
        "two of five and two observers"
    );
}

#[test]
fn observers_receive_inform_instead_of_proposals() {
    let mut cluster = Cluster::established(config(3, 2), 1);
    for number in 1..=10 {
        assert!(cluster.write(number));
        cluster.run_ms(5);
    }
    cluster.until("all servers have delivered everything", Cluster::converged);
    for observer in 4..=5 {
        let sent = cluster.sent_between(s(3), s(observer));
        let informs = sent.iter().filter(|m| matches!(m, Message::Inform(_)));
        assert!(informs.count() >= 10);
        assert!(!sent.iter().any(|m| matches!(m, Message::Propose(_))));
        assert_eq!(cluster.delivered(s(observer)), (1..=10).collect::<Vec<_>>());
    }
    assert!(
        !cluster
            .sent_between(s(3), s(1))
            .iter()
            .any(|m| matches!(m, Message::Inform(_)))
    );
}

#[test]
fn observers_do_not_count_toward_the_leaders_quorum() {
    let mut cluster = Cluster::established(config(3, 2), 1);
    cluster.crash(s(1), 0);
    cluster.crash(s(2), 0);
    cluster.until("the leader is LOOKING", |cluster| {
        cluster.leader().is_none()
    });
    cluster.run_ms(10_000);
    assert_eq!(cluster.leader(), None);
}

#[test]
fn messages_of_a_stale_epoch_are_ignored() {
    let mut cluster = Cluster::established(config(3, 1), 1);
    for number in 1..=5 {
        assert!(cluster.write(number));
        cluster.run_ms(10);
    }
    cluster.crash(s(3), 0);
    cluster.until("a new leader is established", Cluster::all_serve);
    cluster.start(s(3));
    cluster.until("all servers have delivered everything", Cluster::converged);
    let old: Vec<_> = cluster
        .sent
        .iter()
        .map(|(_, envelope)| envelope.clone())
        .filter(|envelope| envelope.message.epoch() == Some(Epoch(1)))
        .collect();
    assert!(old.len() > 50);
    for envelope in old {
        let effects = cluster.deliver(&envelope);
        assert!(
            !effects.changed && effects.sent.is_empty() && effects.timers.is_empty(),
            "{envelope:?} {effects:?}"
        );
    }
}

#[test]
fn proposal_after_a_gap_is_ignored_until_the_gap_is_filled() {
    let mut cluster = Cluster::established(config(3, 0), 1);
    cluster.cut(s(1), s(3));
    assert!(cluster.write(1));
    cluster.run_ms(20);
    cluster.heal();
    assert!(cluster.write(2));
    cluster.run_ms(20);
    assert_eq!(
        cluster.state(s(1)).storage().history.last_zxid(),
        Zxid::ZERO
    );
    cluster.until("all servers have delivered everything", Cluster::converged);
    assert_eq!(cluster.delivered(s(1)), [1, 2]);
}

/// Returns a leader's messages to one follower for the transactions 1 to 5, in batches of two.
fn five_writes_in_batches() -> (Cluster, Vec<keepright_properties::Envelope>) {
    let mut cluster = Cluster::established(
        Config {
            max_batch_bytes: 2,
            ..config(2, 0)
        },
        1,
    );
    let leader = cluster.leader().expect("all servers serve");
    let effects = cluster.input(leader, Msg::Propose((1..=5).collect()));
    assert_eq!((effects.saved.len(), effects.sent.len()), (1, 3));
    (cluster, effects.sent)
}

#[test]
fn follower_logs_only_the_new_part_of_a_batch() {
    let (mut cluster, sent) = five_writes_in_batches();
    let mut first = sent[0].clone();
    if let Message::Propose(proposal) = &mut first.message {
        proposal.batch = proposal.batch[0].clone().into();
    }
    let outcomes = [&first, &sent[1], &sent[0], &sent[0], &sent[1], &sent[2]]
        .map(|envelope| cluster.deliver(envelope).outcome);
    let [gap, duplicate] = [Ignored::Gap, Ignored::Duplicate].map(StepOutcome::Ignored);
    let handled = StepOutcome::Handled;
    assert_eq!(
        outcomes,
        [
            handled.clone(),
            gap,
            handled.clone(),
            duplicate,
            handled.clone(),
            handled
        ]
    );
    let history = |id| &cluster.state(id).storage().history;
    assert_eq!(history(first.dst), history(first.src));
}

#[test]
fn batch_ends_with_the_last_zxid_of_the_epoch() {
    let mut cluster = Cluster::established(
        Config {
            max_counter: 2,
            ..config(1, 0)
        },
        1,
    );
    let effects = cluster.input(s(1), Msg::Propose(vec![1, 2, 3]));
    assert_eq!(
        effects.outcome,
        StepOutcome::Ignored(Ignored::CannotPropose)
    );
    assert_eq!(effects.saved[0].history.last_zxid(), z(1, 2));
}

#[test]
fn invalid_batches_cannot_be_decoded() {
    let is_valid = |zxids: &[Zxid]| {
        let entries = Vec::from_iter(
            zxids
                .iter()
                .map(|&zxid| keepright_zab::Entry { zxid, txn: 7_u32 }),
        );
        postcard::from_bytes::<keepright_zab::Batch<u32>>(&postcard::to_vec(&entries).unwrap())
            .is_ok()
    };
    assert!(is_valid(&[z(1, 1), z(1, 2)]));
    for zxids in [
        &[][..],
        &[z(1, 1), z(1, 1)],
        &[z(1, 2), z(1, 1)],
        &[z(1, 1), z(2, 1)],
    ] {
        assert!(!is_valid(zxids), "{zxids:?}");
    }
}
