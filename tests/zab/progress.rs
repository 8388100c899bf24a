//! Tests of flow control: the leader's record of progress, log retention and gap repair.
//!
//! In these tests each transaction has a size of one byte. Spec: `spec/protocol/broadcast.md`.

use crate::cluster::{Cluster, Effects, config, s, z};
use keepright_properties::refinement;
use keepright_properties::{Envelope, Writes};
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, ServerId};
use keepright_zab::{
    Config, Fetch, FlowControl, Ignored, Message, Msg, Role, State, StepOutcome, Timer,
};

const LEADER: ServerId = ServerId(3);

/// Returns three voters and an observer with flow control. Server 3 leads.
fn ensemble() -> Cluster {
    let flow_control = FlowControl {
        stall_timeout: std::time::Duration::from_millis(300),
        repeat_bytes: 2,
        window_bytes: 4,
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
    Cluster::established(config, 1)
}

fn write(cluster: &mut Cluster, count: u8) {
    for number in 1..=count {
        assert!(cluster.write(number));
        cluster.run_ms(6);
    }
}

/// Writes while a learner receives nothing.
fn write_without(cluster: &mut Cluster, learner: u64, count: u8) {
    cluster.cut_one_way(LEADER, s(learner));
    write(cluster, count);
    cluster.heal();
}

fn leader(cluster: &Cluster) -> &State<Writes> {
    cluster.state(LEADER)
}

fn count(
    cluster: &Cluster,
    from: ServerId,
    to: ServerId,
    kind: fn(&Message<Writes>) -> bool,
) -> usize {
    let sent = cluster.sent_between(from, to);
    sent.into_iter().filter(|message| kind(message)).count()
}

fn is_data(message: &Message<Writes>) -> bool {
    matches!(
        message,
        Message::Propose(_) | Message::Inform(_) | Message::Sync(_)
    )
}

/// Delivers a request from server 1 for everything after this counter, in the given epoch.
fn fetch(cluster: &mut Cluster, epoch: u32, after: u32) -> Effects {
    let message = Message::Fetch(Fetch {
        epoch: Epoch(epoch),
        after: z(1, after),
        through: z(1, 99),
    });
    let src = s(1);
    let dst = LEADER;
    cluster.deliver(&Envelope { src, dst, message })
}

#[test]
fn learner_does_not_keep_a_proposal_that_precedes_its_predecessor() {
    let mut cluster = ensemble();
    let zxid = z(1, 1);
    let txn = 7;
    let message = Message::Propose(keepright_zab::Proposal {
        epoch: Epoch(1),
        after: z(1, 2),
        batch: keepright_zab::Entry { zxid, txn }.into(),
        disks: None,
    });
    let src = LEADER;
    let dst = s(1);
    cluster.deliver(&Envelope { src, dst, message });
    write(&mut cluster, 3);
    cluster.until("the learner has the real writes", |cluster| {
        cluster.delivered(s(1)) == [1, 2, 3]
    });
}

/// Returns a message from the leader with the transactions after `after` and up to `last`. It is a
/// Propose for a follower, and an Inform for the observer.
fn batch(dst: ServerId, after: u8, last: u8) -> Envelope {
    let entries = (after + 1..=last).map(|txn| keepright_zab::Entry {
        zxid: z(1, txn.into()),
        txn,
    });
    let kind = if dst == s(4) {
        Message::Inform
    } else {
        Message::Propose
    };
    let message = kind(keepright_zab::Proposal {
        epoch: Epoch(1),
        after: z(1, after.into()),
        batch: keepright_zab::Batch::new(entries.collect()).expect("the zxids ascend"),
        disks: None,
    });
    Envelope {
        src: LEADER,
        dst,
        message,
    }
}

/// Returns an ensemble whose `learner` has only the first of five committed transactions.
fn with_lagging(learner: ServerId) -> Cluster {
    let mut cluster = ensemble();
    write(&mut cluster, 1);
    cluster.cut_one_way(LEADER, learner);
    assert!((2..=5).all(|number| cluster.write(number)));
    cluster.run_ms(20);
    cluster
}

fn commit(dst: ServerId, counter: u32) -> Envelope {
    let message = Message::Commit(keepright_zab::Commit {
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
            let mut cluster = with_lagging(id);
            let saves = order.map(|index| cluster.deliver(&messages[index]).saved);
            (saves.concat(), cluster.state(id).clone())
        };
        assert_eq!(result([3, 2, 1, 0]), result([0, 1, 2, 3]));
    }
}

#[test]
fn early_commit_does_not_keep_a_failed_leader_alive() {
    let mut cluster = with_lagging(s(1));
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
            let mut cluster = with_lagging(id);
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
        let mut cluster = ensemble();
        write_without(&mut cluster, learner, 20);
        write(&mut cluster, 5);
        let took = cluster.until("the learner has caught up", Cluster::converged);
        assert!(took.as_millis() < 30, "{took:?}");
        assert!(!cluster.state(s(learner)).receive_window.has_gap());
    }
}

#[test]
fn one_request_is_enough_for_several_windows() {
    let mut cluster = ensemble();
    write_without(&mut cluster, 1, 20);
    cluster.sent.clear();
    cluster.until("the learner has caught up", Cluster::converged);
    let is_fetch = |message: &Message<_>| matches!(message, Message::Fetch(_));
    assert_eq!(count(&cluster, s(1), LEADER, is_fetch), 1);
}

#[test]
fn new_transactions_do_not_overtake_a_backlog() {
    for learner in [s(1), s(4)] {
        let mut cluster = ensemble();
        write_without(&mut cluster, learner.0, 20);
        cluster.hang_disk(learner);
        cluster.input(LEADER, Msg::Congested(ServerSet::of(learner)));
        write(&mut cluster, 3);
        cluster.sent.clear();
        write(&mut cluster, 5);
        let is_new = |it: &Message<_>| it.proposal().is_some_and(|it| it.after > z(1, 20));
        assert_eq!(count(&cluster, LEADER, learner, is_new), 0);
        cluster.resume_disk(learner);
        cluster.until("the learner has caught up", Cluster::converged);
    }
}

#[test]
fn learner_that_is_far_behind_receives_more_than_its_first_gap() {
    let mut cluster = ensemble();
    write(&mut cluster, 1);
    cluster.cut_one_way(LEADER, s(1));
    assert!((2..=9).all(|number| cluster.write(number)));
    cluster.run_ms(20);
    cluster.heal();
    cluster.sent.clear();
    for last in [3, 5, 7] {
        cluster.deliver(&batch(s(1), last - 1, last));
    }
    cluster.until("the leader responds", |it| {
        count(it, LEADER, s(1), is_data) > 0
    });
    assert_eq!(count(&cluster, LEADER, s(1), is_data), 4, "one window");
    cluster.until("the learner has caught up", Cluster::converged);
}

#[test]
fn lost_backlog_is_repeated_only_on_request() {
    let mut cluster = ensemble();
    write(&mut cluster, 1);
    cluster.cut_one_way(LEADER, s(1));
    write(&mut cluster, 9);
    fetch(&mut cluster, 1, 1);
    cluster.sent.clear();
    cluster.run_ms(250);
    assert_eq!(count(&cluster, LEADER, s(1), is_data), 0);
    cluster.heal();
    cluster.until("the learner has caught up", Cluster::converged);
}

#[test]
fn lost_request_is_repeated_with_a_growing_timeout() {
    let mut cluster = ensemble();
    write_without(&mut cluster, 1, 9);
    cluster.cut_one_way(s(1), LEADER);
    cluster.run_ms(800);
    let is_fetch = |message: &Message<_>| matches!(message, Message::Fetch(_));
    let requests = count(&cluster, s(1), LEADER, is_fetch);
    assert!((2..12).contains(&requests), "{requests}");
    cluster.heal();
    cluster.until("the learner has caught up", Cluster::converged);
}

#[test]
fn lost_last_proposal_is_repeated_by_a_heartbeat() {
    let mut cluster = ensemble();
    cluster.run_ms(120);
    cluster.isolate(LEADER);
    write(&mut cluster, 1);
    cluster.heal();
    let took = cluster.until("the proposal is committed", Cluster::converged);
    assert!(took <= 2 * cluster.zab.config.heartbeat, "{took:?}");
}

#[test]
fn learner_with_a_hung_disk_is_not_counted_and_accepts_a_bounded_amount() {
    for learner in [s(1), s(4)] {
        let mut cluster = ensemble();
        cluster.hang_disk(learner);
        write(&mut cluster, 20);
        assert!(leader(&cluster).learners().contains(learner));
        cluster.run_ms(500);
        let healthy = cluster.zab.up_to_date_servers(leader(&cluster), LEADER);
        assert_eq!((healthy.len(), healthy.contains(learner)), (3, false));

        cluster.sent.clear();
        write(&mut cluster, 20);
        cluster.snapshot(LEADER);
        cluster.run_ms(500);
        assert_eq!(count(&cluster, LEADER, learner, is_data), 0);
        assert_eq!(leader(&cluster).storage().history.entries().len(), 0);
        let history = &cluster.state(learner).storage().history;
        assert_eq!(history.entries().len(), 8);

        cluster.resume_disk(learner);
        cluster.until("the learner has caught up", Cluster::converged);
        cluster.run_ms(10);
        assert!(leader(&cluster).learners().contains(learner));
    }
}

#[test]
fn stalled_followers_receive_an_uncommitted_proposal() {
    let mut cluster = ensemble();
    cluster.cut_one_way(LEADER, s(1));
    cluster.cut_one_way(LEADER, s(2));
    write(&mut cluster, 9);
    cluster.run_ms(500);
    assert_eq!(leader(&cluster).learners(), ServerSet::of(s(4)));
    cluster.heal();
    let took = cluster.until("the proposals are committed", Cluster::converged);
    assert!(took.as_millis() < 150, "{took:?}");
}

#[test]
fn log_is_kept_for_a_learner_only_if_all_of_it_fits() {
    for (missed, kept) in [(5, 5), (6, 0)] {
        let mut cluster = ensemble();
        write_without(&mut cluster, 1, missed);
        cluster.snapshot(LEADER);
        assert_eq!(leader(&cluster).storage().history.entries().len(), kept);
    }
}

#[test]
fn log_after_a_snapshot_in_transit_is_kept_within_the_limit() {
    let mut cluster = ensemble();
    write(&mut cluster, 1);
    cluster.pause(s(1));
    write(&mut cluster, 6);
    cluster.snapshot(LEADER);
    assert_eq!(fetch(&mut cluster, 1, 1).sent.len(), 1);
    assert!(!leader(&cluster).learners().contains(s(1)));
    // The learner times out, as it does while it saves a large snapshot.
    cluster.fire(LEADER, Timer::Peer(s(1)));
    for (writes, start, target) in [(3, 7, Some(z(1, 7))), (2, 7, Some(z(1, 7))), (1, 13, None)] {
        write(&mut cluster, writes);
        cluster.snapshot(LEADER);
        assert_eq!(leader(&cluster).storage().history.start(), z(1, start));
        assert_eq!(leader(&cluster).progress(s(1)).sync_target, target);
    }
}

#[test]
fn response_is_limited_to_the_window_and_to_valid_requests() {
    let mut cluster = ensemble();
    write(&mut cluster, 2);
    write_without(&mut cluster, 1, 9);
    assert_eq!(fetch(&mut cluster, 1, 2).sent.len(), 4);
    for (epoch, after, reason) in [(2, 2, Ignored::StaleEpoch), (1, 50, Ignored::Malformed)] {
        let effects = fetch(&mut cluster, epoch, after);
        assert_eq!(effects.outcome, StepOutcome::Ignored(reason));
        assert!(effects.sent.is_empty());
    }
    cluster.fire(LEADER, Timer::Peer(s(1)));
    assert!(fetch(&mut cluster, 1, 2).sent.is_empty(), "it is inactive");
}

#[test]
fn observer_catches_up_from_an_older_copy_of_its_data() {
    let mut cluster = ensemble();
    write(&mut cluster, 1);
    let copy = cluster.nodes[&s(4)].disk.clone();
    write(&mut cluster, 9);
    cluster.snapshot(LEADER);
    cluster.crash(s(4), 0);
    *cluster.disk_mut(s(4)) = copy;
    cluster.start(s(4));
    cluster.until("the observer has caught up", Cluster::converged);
}

#[test]
fn learner_with_a_hung_disk_accepts_no_snapshot() {
    let mut cluster = ensemble();
    cluster.hang_disk(s(1));
    write(&mut cluster, 20);
    cluster.snapshot(LEADER);
    let response = fetch(&mut cluster, 1, 8).sent;
    let outcome = cluster.deliver(&response[0]).outcome;
    assert_eq!(outcome, StepOutcome::Ignored(Ignored::DiskBehind));
}

#[test]
fn learner_does_not_repeat_its_history_on_a_congested_link() {
    let mut cluster = ensemble();
    write(&mut cluster, 1);
    cluster.crash(LEADER, 0);
    cluster.until("a new leader serves", Cluster::all_serve);
    let mut state = cluster.state(s(1)).clone();
    // Server 1 is in discovery for the next epoch, and is ahead of its leader.
    let Role::Following(follower) = &mut state.role else {
        panic!("server 1 follows server 2")
    };
    (follower.epoch, follower.leader_summary) = (Some(Epoch(3)), Default::default());
    state.storage.accepted_epoch = Epoch(3);
    state.durable.accepted_epoch = Epoch(3);
    let node = cluster.nodes.get_mut(&s(1)).expect("a server");
    (node.disk, node.state) = (state.storage.clone(), Some(state));
    for (congested, sent) in [(ServerSet::EMPTY, 1), (ServerSet::of(s(2)), 0)] {
        cluster.input(s(1), Msg::Congested(congested));
        let effects = cluster.fire(s(1), Timer::Heartbeat);
        assert_eq!(effects.without_statuses().len(), sent);
    }
}

#[test]
fn nothing_is_repeated_on_a_congested_link() {
    // The learner lacks transactions, needs a snapshot, or has restarted with an earlier epoch.
    for (compacts, restarts) in [(false, false), (true, false), (true, true)] {
        let mut cluster = ensemble();
        cluster.input(LEADER, Msg::Congested(ServerSet::of(s(4))));
        write_without(&mut cluster, 4, 9);
        if compacts {
            cluster.snapshot(LEADER);
        } else {
            cluster.pause(s(4));
        }
        if restarts {
            cluster.crash(s(4), 0);
            *cluster.disk_mut(s(4)) = Default::default();
            cluster.start(s(4));
        }
        cluster.sent.clear();
        cluster.run_ms(250);
        assert_eq!(count(&cluster, LEADER, s(4), is_data), 0);
        cluster.input(LEADER, Msg::Congested(ServerSet::EMPTY));
        cluster.resume(s(4));
        cluster.until("the learner has caught up", Cluster::converged);
    }
}

#[test]
fn inactive_learner_receives_nothing_until_it_is_back() {
    let mut cluster = ensemble();
    cluster.pause(s(1));
    cluster.run_ms(1100);
    assert!(!leader(&cluster).partners().contains(s(1)));
    cluster.sent.clear();
    write(&mut cluster, 3);
    cluster.run_ms(200);
    assert!(cluster.sent_between(LEADER, s(1)).is_empty());
    cluster.resume(s(1));
    cluster.until("the learner has caught up", Cluster::converged);
}

#[test]
fn early_transactions_of_a_former_leader_are_dropped() {
    let mut cluster = ensemble();
    cluster.isolate(LEADER);
    write(&mut cluster, 1);
    cluster.heal();
    cluster.cut(LEADER, s(2));
    cluster.cut_one_way(s(1), LEADER);
    write(&mut cluster, 1);
    assert!(cluster.state(s(1)).receive_window.has_gap());
    cluster.crash(LEADER, 0);
    cluster.until("a new leader serves", Cluster::all_serve);
    assert!(!cluster.state(s(1)).receive_window.has_gap());
    assert_eq!(cluster.delivered(s(1)), [0; 0]);
}

#[test]
fn peer_does_not_time_out_while_a_transfer_makes_progress() {
    let mut cluster = ensemble();
    cluster.input(s(1), Msg::Transferring(ServerSet::of(LEADER)));
    cluster.input(LEADER, Msg::Transferring(ServerSet::of(s(1))));
    cluster.cut(s(1), LEADER);
    cluster.run_ms(2500);
    assert!(cluster.all_serve() && leader(&cluster).partners().contains(s(1)));
    cluster.input(s(1), Msg::Transferring(ServerSet::EMPTY));
    cluster.run_ms(1100);
    assert!(!cluster.state(s(1)).serving());
}

#[test]
fn learner_fetches_a_dropped_response_as_soon_as_its_disk_has_caught_up() {
    let fetches = |it: &Cluster| count(it, s(1), LEADER, |it| matches!(it, Message::Fetch(_)));
    let mut cluster = ensemble();
    write(&mut cluster, 1);
    cluster.run_ms(20);
    cluster.hang_disk(s(1));
    cluster.cut_one_way(LEADER, s(1));
    assert!((2..=12).all(|number| cluster.write(number)));
    cluster.run_ms(50);
    cluster.deliver(&commit(s(1), 12));
    cluster.until("the learner has sent its request", |it| fetches(it) == 1);
    for after in 1..10 {
        cluster.deliver(&batch(s(1), after, after + 1));
    }
    assert_eq!(cluster.state(s(1)).storage.history.last_zxid(), z(1, 9));
    cluster.run_ms(10);
    assert_eq!(fetches(&cluster), 1);
    cluster.resume_disk(s(1));
    cluster.fire(s(1), Timer::Fetch);
    assert_eq!(fetches(&cluster), 2);
}

#[test]
fn repeated_proposals_hide_a_lost_request_for_at_most_two_seconds() {
    let fetches = |it: &Cluster| count(it, s(1), LEADER, |it| matches!(it, Message::Fetch(_)));
    let tick = |it: &mut Cluster, ticks| (0..ticks).for_each(|_| drop(it.fire(s(1), Timer::Fetch)));
    let mut cluster = ensemble();
    write(&mut cluster, 1);
    cluster.run_ms(20);
    cluster.cut_one_way(LEADER, s(1));
    assert!((2..=12).all(|number| cluster.write(number)));
    cluster.run_ms(50);
    cluster.deliver(&commit(s(1), 12));
    // Three requests time out, and each doubles the timeout.
    tick(&mut cluster, 290);
    assert_eq!(fetches(&cluster), 4);
    for after in 1..=3 {
        tick(&mut cluster, 120);
        cluster.deliver(&batch(s(1), after, after + 1));
    }
    assert_eq!(fetches(&cluster), 4);
    tick(&mut cluster, 40);
    assert_eq!(fetches(&cluster), 5);
}
