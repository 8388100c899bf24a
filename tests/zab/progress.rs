//! Tests of flow control: the leader's record of progress, log retention and gap repair.
//!
//! In these tests each transaction has a size of one byte. Spec: `spec/protocol/broadcast.md`.

use crate::cluster::{Effects, config, s, z};
use crate::sim::Sim;
use types::quorum::ServerSet;
use types::{Epoch, ServerId};
use verification::refinement;
use verification::{Envelope, Writes};
use zab::{Config, Fetch, FlowControl, Ignored, Message, Msg, Role, State, StepOutcome, Timer};

const LEADER: ServerId = ServerId(3);

/// Returns three voters and an observer with flow control. Server 3 leads.
fn ensemble() -> Sim {
    let flow_control = FlowControl {
        stall_timeout: std::time::Duration::from_millis(300),
        min_window_bytes: 2,
        max_window_bytes: 4,
        early_bytes: 3,
        unsaved_bytes: 8,
        ..FlowControl::default()
    };
    let config = Config {
        retain: 0,
        learner_log_bytes: 5,
        flow_control: Some(flow_control),
        ..config(3, 1)
    };
    Sim::established(config, 1)
}

fn write(sim: &mut Sim, count: u8) {
    for number in 1..=count {
        assert!(sim.write(number));
        sim.run_ms(6);
    }
}

/// Writes while a learner receives nothing.
fn write_without(sim: &mut Sim, learner: u64, count: u8) {
    sim.cut_one_way(LEADER, s(learner));
    write(sim, count);
    sim.heal();
}

fn leader(sim: &Sim) -> &State<Writes> {
    sim.cluster.state(LEADER)
}

fn count(sim: &Sim, from: ServerId, to: ServerId, kind: fn(&Message<Writes>) -> bool) -> usize {
    let sent = sim.sent_between(from, to);
    sent.into_iter().filter(|message| kind(message)).count()
}

fn is_data(message: &Message<Writes>) -> bool {
    matches!(
        message,
        Message::Propose(_) | Message::Inform(_) | Message::Sync(_)
    )
}

/// Delivers a request from server 1 for everything after this counter, in the given epoch.
fn fetch(sim: &mut Sim, epoch: u32, after: u32) -> Effects {
    let message = Message::Fetch(Fetch {
        epoch: Epoch(epoch),
        after: z(1, after),
        through: z(1, 99),
        window_bytes: usize::MAX,
    });
    let src = s(1);
    let dst = LEADER;
    sim.cluster.deliver(&Envelope { src, dst, message })
}

#[test]
fn follower_is_spare_only_if_a_quorum_keeps_up_without_it() {
    let mut sim = ensemble();
    let spare = |sim: &Sim, candidates: &[u64]| {
        let candidates = candidates.iter().copied().map(s).collect();
        let spare = sim
            .cluster
            .zab
            .spare_followers(LEADER, leader(sim), candidates);
        Vec::from_iter(spare.iter().map(|id| id.0))
    };
    write(&mut sim, 1);
    sim.run_ms(100);
    assert_eq!(spare(&sim, &[1, 2]), [1]);
    assert_eq!(spare(&sim, &[2]), [2]);
    write_without(&mut sim, 2, 5);
    assert_eq!(spare(&sim, &[1, 2]), [2]);
    assert!(spare(&sim, &[1]).is_empty());
}

#[test]
fn learner_does_not_keep_a_proposal_that_precedes_its_predecessor() {
    let mut sim = ensemble();
    let zxid = z(1, 1);
    let txn = 7;
    let message = Message::Propose(zab::Proposal {
        epoch: Epoch(1),
        after: z(1, 2),
        batch: zab::Entry { zxid, txn }.into(),
        disks: None,
    });
    let src = LEADER;
    let dst = s(1);
    sim.cluster.deliver(&Envelope { src, dst, message });
    write(&mut sim, 3);
    sim.until("the learner has the real writes", |sim| {
        sim.cluster.delivered(s(1)) == [1, 2, 3]
    });
}

/// Returns a message from the leader with the transactions after `after` and up to `last`. It is a
/// Propose for a follower, and an Inform for the observer.
fn batch(dst: ServerId, after: u8, last: u8) -> Envelope {
    let entries = (after + 1..=last).map(|txn| zab::Entry {
        zxid: z(1, txn.into()),
        txn,
    });
    let kind = if dst == s(4) {
        Message::Inform
    } else {
        Message::Propose
    };
    let message = kind(zab::Proposal {
        epoch: Epoch(1),
        after: z(1, after.into()),
        batch: zab::Batch::new(entries.collect()).expect("the zxids ascend"),
        disks: None,
    });
    Envelope {
        src: LEADER,
        dst,
        message,
    }
}

/// Returns an ensemble whose `learner` has only the first of five committed transactions.
fn with_lagging(learner: ServerId) -> Sim {
    let mut sim = ensemble();
    write(&mut sim, 1);
    sim.cut_one_way(LEADER, learner);
    assert!((2..=5).all(|number| sim.write(number)));
    sim.run_ms(20);
    sim
}

fn commit(dst: ServerId, counter: u32) -> Envelope {
    let message = Message::Commit(zab::Commit {
        epoch: Epoch(1),
        zxid: z(1, counter),
        counts: true,
    });
    Envelope {
        src: LEADER,
        dst,
        message,
    }
}

#[test]
fn early_messages_have_the_same_effect_as_delayed_ones() {
    for id in [s(1), s(4)] {
        let messages = [
            batch(id, 1, 3),
            batch(id, 2, 4),
            batch(id, 4, 5),
            commit(id, 4),
        ];
        let result = |order: [usize; 4]| {
            let mut cluster = with_lagging(id).cluster;
            let saves = order.map(|index| cluster.deliver(&messages[index]).saved);
            (saves.concat(), cluster.state(id).clone())
        };
        assert_eq!(result([3, 2, 1, 0]), result([0, 1, 2, 3]));
    }
}

#[test]
fn early_commit_does_not_keep_a_failed_leader_alive() {
    let mut cluster = with_lagging(s(1)).cluster;
    cluster.deliver(&commit(s(1), 5));
    let timers = cluster.fire(s(1), Timer::Fetch).timers;
    assert!(
        matches!(timers[..], [(Timer::Fetch, Some(_))]),
        "{timers:?}"
    );
}

#[test]
fn refinement_check_accepts_any_prefix_of_a_batch_and_nothing_beyond_it() {
    for id in [s(1), s(4)] {
        for (appended, is_correct) in [(2, true), (3, true), (4, true), (5, false)] {
            let mut cluster = with_lagging(id).cluster;
            let before = cluster.state(id).clone();
            let saved = cluster.deliver(&batch(id, 1, appended)).saved;
            let step = refinement::Step {
                zab: &cluster.zab,
                id,
                disk: &cluster.nodes[&id].disk,
                before: Some(&before),
                received: Some((LEADER, &batch(id, 1, 4).message)),
                after: cluster.state(id),
                saves: &[&saved[0]],
                sent: &[],
            };
            let verdict = step.check();
            assert_eq!(verdict.is_ok(), is_correct, "{id} {appended}: {verdict:?}");
        }
    }
}

#[test]
fn learner_fetches_a_gap_before_the_next_heartbeat() {
    for learner in [1, 4] {
        let mut sim = ensemble();
        write_without(&mut sim, learner, 20);
        write(&mut sim, 5);
        let took = sim.until("the learner has caught up", Sim::converged);
        assert!(took.as_millis() < 30, "{took:?}");
        assert!(!sim.cluster.state(s(learner)).inflow.has_gap());
    }
}

#[test]
fn lost_request_is_repeated_with_a_growing_timeout() {
    let mut sim = ensemble();
    write_without(&mut sim, 1, 9);
    sim.cut_one_way(s(1), LEADER);
    sim.run_ms(800);
    let is_fetch = |message: &Message<_>| matches!(message, Message::Fetch(_));
    let requests = count(&sim, s(1), LEADER, is_fetch);
    assert!((2..12).contains(&requests), "{requests}");
    sim.heal();
    sim.until("the learner has caught up", Sim::converged);
}

#[test]
fn lost_last_proposal_is_repeated_before_the_next_heartbeat() {
    let mut sim = ensemble();
    sim.run_ms(120);
    sim.isolate(LEADER);
    write(&mut sim, 1);
    sim.heal();
    let took = sim.until("the proposal is committed", Sim::converged);
    assert!(took.as_millis() < 20, "{took:?}");
}

#[test]
fn learner_with_a_hung_disk_is_not_counted_and_accepts_a_bounded_amount() {
    for learner in [s(1), s(4)] {
        let mut sim = ensemble();
        sim.hang_disk(learner);
        write(&mut sim, 20);
        assert!(leader(&sim).learners().contains(learner));
        sim.run_ms(500);
        let healthy = sim.cluster.zab.up_to_date_servers(leader(&sim), LEADER);
        assert_eq!((healthy.len(), healthy.contains(learner)), (3, false));

        sim.sent.clear();
        write(&mut sim, 20);
        sim.snapshot(LEADER);
        sim.run_ms(500);
        assert_eq!(count(&sim, LEADER, learner, is_data), 0);
        assert_eq!(leader(&sim).storage().history.entries().len(), 0);
        let history = &sim.cluster.state(learner).storage().history;
        assert_eq!(history.entries().len(), 8);

        sim.resume_disk(learner);
        sim.until("the learner has caught up", Sim::converged);
        sim.run_ms(10);
        assert!(leader(&sim).learners().contains(learner));
    }
}

#[test]
fn stalled_followers_receive_an_uncommitted_proposal() {
    let mut sim = ensemble();
    sim.cut_one_way(LEADER, s(1));
    sim.cut_one_way(LEADER, s(2));
    write(&mut sim, 9);
    sim.run_ms(500);
    assert_eq!(leader(&sim).learners(), ServerSet::of(s(4)));
    sim.heal();
    let took = sim.until("the proposals are committed", Sim::converged);
    assert!(took.as_millis() < 150, "{took:?}");
}

#[test]
fn log_is_kept_for_a_learner_only_if_all_of_it_fits() {
    for (missed, kept) in [(5, 5), (6, 0)] {
        let mut sim = ensemble();
        write_without(&mut sim, 1, missed);
        sim.snapshot(LEADER);
        assert_eq!(leader(&sim).storage().history.entries().len(), kept);
    }
}

#[test]
fn log_after_a_snapshot_in_transit_is_kept_within_the_limit() {
    let mut sim = ensemble();
    write(&mut sim, 1);
    sim.pause(s(1));
    write(&mut sim, 6);
    sim.snapshot(LEADER);
    assert_eq!(fetch(&mut sim, 1, 1).sent.len(), 1);
    assert!(!leader(&sim).learners().contains(s(1)));
    // The learner times out, as it does while it saves a large snapshot.
    sim.cluster.fire(LEADER, Timer::Peer(s(1)));
    for (writes, start, target) in [(3, 7, Some(z(1, 7))), (2, 7, Some(z(1, 7))), (1, 13, None)] {
        write(&mut sim, writes);
        sim.snapshot(LEADER);
        assert_eq!(leader(&sim).storage().history.start(), z(1, start));
        assert_eq!(leader(&sim).progress(s(1)).sync_target, target);
    }
}

#[test]
fn response_is_limited_to_the_window_and_to_valid_requests() {
    let mut sim = ensemble();
    write(&mut sim, 2);
    write_without(&mut sim, 1, 9);
    assert_eq!(fetch(&mut sim, 1, 2).sent.len(), 4);
    for (epoch, after, reason) in [(2, 2, Ignored::StaleEpoch), (1, 50, Ignored::Malformed)] {
        let effects = fetch(&mut sim, epoch, after);
        assert_eq!(effects.outcome, StepOutcome::Ignored(reason));
        assert!(effects.sent.is_empty());
    }
    sim.cluster.fire(LEADER, Timer::Peer(s(1)));
    assert!(fetch(&mut sim, 1, 2).sent.is_empty(), "it is inactive");
}

#[test]
fn observer_catches_up_from_an_older_copy_of_its_data() {
    let mut sim = ensemble();
    write(&mut sim, 1);
    let copy = sim.cluster.nodes[&s(4)].disk.clone();
    write(&mut sim, 9);
    sim.snapshot(LEADER);
    sim.crash(s(4), 0);
    sim.cluster.nodes.get_mut(&s(4)).expect("a server").disk = copy;
    sim.start(s(4));
    sim.until("the observer has caught up", Sim::converged);
}

#[test]
fn learner_with_a_hung_disk_accepts_no_snapshot() {
    let mut sim = ensemble();
    sim.hang_disk(s(1));
    write(&mut sim, 20);
    sim.snapshot(LEADER);
    let response = fetch(&mut sim, 1, 8).sent;
    let outcome = sim.cluster.deliver(&response[0]).outcome;
    assert_eq!(outcome, StepOutcome::Ignored(Ignored::DiskBehind));
}

#[test]
fn learner_does_not_repeat_its_history_on_a_congested_link() {
    let mut sim = ensemble();
    write(&mut sim, 1);
    sim.crash(LEADER, 0);
    sim.until("a new leader serves", Sim::all_serve);
    let mut state = sim.cluster.state(s(1)).clone();
    // Server 1 is in discovery for the next epoch, and is ahead of its leader.
    let Role::Following(follower) = &mut state.role else {
        panic!("server 1 follows server 2")
    };
    (follower.epoch, follower.leader_summary) = (Some(Epoch(3)), Default::default());
    state.storage.accepted_epoch = Epoch(3);
    state.durable.accepted_epoch = Epoch(3);
    let node = sim.cluster.nodes.get_mut(&s(1)).expect("a server");
    (node.disk, node.state) = (state.storage.clone(), Some(state));
    for (congested, sent) in [(ServerSet::EMPTY, 1), (ServerSet::of(s(2)), 0)] {
        sim.cluster.input(s(1), Msg::Congested(congested));
        assert_eq!(sim.cluster.fire(s(1), Timer::Heartbeat).sent.len(), sent);
    }
}

#[test]
fn nothing_is_repeated_on_a_congested_link() {
    // The learner lacks transactions, needs a snapshot, or has restarted with an earlier epoch.
    for (compacts, restarts) in [(false, false), (true, false), (true, true)] {
        let mut sim = ensemble();
        sim.input(LEADER, Msg::Congested(ServerSet::of(s(4))));
        write_without(&mut sim, 4, 9);
        if compacts {
            sim.snapshot(LEADER);
        } else {
            sim.pause(s(4));
        }
        if restarts {
            sim.crash(s(4), 0);
            sim.cluster.nodes.get_mut(&s(4)).expect("a server").disk = Default::default();
            sim.start(s(4));
        }
        sim.sent.clear();
        sim.run_ms(250);
        assert_eq!(count(&sim, LEADER, s(4), is_data), 0);
        sim.input(LEADER, Msg::Congested(ServerSet::EMPTY));
        sim.resume(s(4));
        sim.until("the learner has caught up", Sim::converged);
    }
}

#[test]
fn inactive_learner_receives_nothing_until_it_is_back() {
    let mut sim = ensemble();
    sim.pause(s(1));
    sim.run_ms(1100);
    assert!(!leader(&sim).partners().contains(s(1)));
    sim.sent.clear();
    write(&mut sim, 3);
    sim.run_ms(200);
    assert!(sim.sent_between(LEADER, s(1)).is_empty());
    sim.resume(s(1));
    sim.until("the learner has caught up", Sim::converged);
}

#[test]
fn early_transactions_of_a_former_leader_are_dropped() {
    let mut sim = ensemble();
    sim.isolate(LEADER);
    write(&mut sim, 1);
    sim.heal();
    sim.cut(LEADER, s(2));
    sim.cut_one_way(s(1), LEADER);
    write(&mut sim, 1);
    assert!(sim.cluster.state(s(1)).inflow.has_gap());
    sim.crash(LEADER, 0);
    sim.until("a new leader serves", Sim::all_serve);
    assert!(!sim.cluster.state(s(1)).inflow.has_gap());
    assert_eq!(sim.cluster.delivered(s(1)), [0; 0]);
}

#[test]
fn peer_does_not_time_out_while_a_transfer_makes_progress() {
    let mut sim = ensemble();
    sim.input(s(1), Msg::Transferring(ServerSet::of(LEADER)));
    sim.input(LEADER, Msg::Transferring(ServerSet::of(s(1))));
    sim.cut(s(1), LEADER);
    sim.run_ms(2500);
    assert!(sim.all_serve() && leader(&sim).partners().contains(s(1)));
    sim.input(s(1), Msg::Transferring(ServerSet::EMPTY));
    sim.run_ms(1100);
    assert!(!sim.cluster.state(s(1)).serving());
}
