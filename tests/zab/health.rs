//! Tests of disk health, leader transfers, the leader backoff and long state transfers.
//! Spec: `spec/protocol/election.md`.

use crate::cluster::{Cluster, Effects, config, s, set};
use keepright_properties::Writes;
use keepright_types::Epoch;
use keepright_zab::{Config, DiskHealth, ElectionReason, Msg, StepOutcome, Timer};

const SLOW: Msg<Writes> = Msg::Disk(DiskHealth::Slow);

/// Returns three servers that serve in epoch 1 under server 3.
fn established() -> Cluster {
    Cluster::established(config(3, 0), 1)
}

/// Returns three servers that have elected server 3. It has not completed discovery.
fn elected() -> Cluster {
    let mut cluster = Cluster::started(config(3, 0), 1);
    cluster.until("1 follows", |it| it.state(s(1)).following().is_some());
    cluster
}

/// Runs for `milliseconds`, and returns the leader if it can then commit a write.
fn working_leader(cluster: &mut Cluster, milliseconds: u64) -> Option<u64> {
    cluster.run_ms(milliseconds);
    let leader = cluster.leader()?;
    let zxid = cluster.state(leader).next_zxid()?;
    cluster.write(50 + cluster.record.proposed.len() as u8);
    cluster.run_ms(20);
    (cluster.state(leader).committed() >= zxid).then_some(leader.0)
}

fn starts(effects: &Effects, timer: Timer) -> bool {
    effects.duration(timer).is_some()
}

fn election(reason: ElectionReason) -> StepOutcome {
    StepOutcome::StartedElection(reason)
}

#[test]
fn slow_server_leads_only_if_all_disks_are_slow() {
    for (slow, winner) in [(&[3][..], 2), (&[2, 3], 1), (&[1, 2, 3], 3)] {
        let mut cluster = Cluster::started(config(3, 0), 1);
        for id in slow {
            cluster.input(s(*id), SLOW);
            assert!(!cluster.input(s(*id), SLOW).changed);
        }
        assert_eq!(working_leader(&mut cluster, 100), Some(winner), "{slow:?}");
    }
}

#[test]
fn slow_server_loses_to_a_healthy_one_that_it_cannot_reach() {
    for is_ahead in [false, true] {
        let mut cluster = established();
        if is_ahead {
            cluster.isolate(s(3));
            cluster.input(s(3), Msg::Propose(vec![1]));
            cluster.flush(s(3), 1);
        }
        cluster.restart_all();
        cluster.input(s(3), SLOW);
        cluster.connect(&[[1, 2], [2, 3]]);
        let leader = working_leader(&mut cluster, 1000);
        assert!(matches!(leader, Some(1 | 2)), "{is_ahead}: {leader:?}");
    }
}

#[test]
fn lagging_server_never_beats_a_slow_disk() {
    for links in [&[[1, 2], [1, 3], [2, 3]][..], &[[2, 3]]] {
        let mut cluster = established();
        cluster.crash(s(3), 0);
        assert_eq!(working_leader(&mut cluster, 2000), Some(2));
        cluster.restart_all();
        cluster.input(s(1), SLOW);
        cluster.input(s(2), SLOW);
        cluster.connect(links);
        cluster.until("server 2 leads", |it| {
            assert!(!it.state(s(3)).is_leading());
            it.leader() == Some(s(2))
        });
    }
}

#[test]
fn leader_with_a_stalled_disk_is_replaced_even_if_it_reaches_only_one_voter() {
    for links in [&[[1, 2], [1, 3], [2, 3]][..], &[[1, 2], [2, 3]]] {
        for (mut cluster, wait_ms) in [(elected(), 100), (established(), 1500)] {
            cluster.connect(links);
            cluster.stall_disk(s(3));
            cluster.write(1);
            if links.len() == 3 && cluster.state(s(3)).serving() {
                // The followers commit without the leader, which therefore waits longer.
                cluster.run_ms(29_900);
                assert_eq!(cluster.leader(), Some(s(3)));
                cluster.run_ms(1000);
            }
            assert_eq!(working_leader(&mut cluster, wait_ms), Some(2), "{links:?}");
        }
    }
}

#[test]
fn leader_stays_if_the_stall_is_brief_or_no_server_could_do_better() {
    for (voters, stalled, stall_ms) in [
        (3, &[3][..], 100),
        (3, &[1], 5000),
        (3, &[1, 2, 3], 5000),
        (2, &[2], 5000),
    ] {
        let mut cluster = Cluster::established(config(voters, 0), 1);
        stalled.iter().for_each(|id| cluster.stall_disk(s(*id)));
        cluster.run_ms(stall_ms);
        for id in cluster.ids() {
            cluster.resume_disk(id);
            cluster.input(id, Msg::Disk(DiskHealth::Healthy));
        }
        assert_eq!(working_leader(&mut cluster, 5000), Some(voters));
        assert_eq!(cluster.state(s(1)).epoch(), Some(Epoch(1)), "{stalled:?}");
    }
}

#[test]
fn leader_with_a_slow_disk_is_replaced_if_a_rollover_waits_for_it() {
    let mut cluster = Cluster::established(
        Config {
            max_counter: 1,
            ..config(3, 0)
        },
        1,
    );
    cluster.input(s(3), SLOW);
    cluster.hang_disk(s(3));
    assert!(cluster.write(1));
    assert_eq!(working_leader(&mut cluster, 1500), Some(2));
}

#[test]
fn returning_voter_does_not_interrupt_a_rollover() {
    let mut cluster = Cluster::established(
        Config {
            max_counter: 1,
            ..config(3, 0)
        },
        1,
    );
    cluster.crash(s(1), 0);
    assert!(cluster.write(1));
    cluster.start(s(1));
    cluster.until("all servers have the write", |it| {
        assert!(it.state(s(3)).serving());
        it.converged()
    });
}

#[test]
fn requested_successor_takes_over_without_a_timeout() {
    for (request, successor) in [(None, 2), (Some(1), 1), (Some(9), 3)] {
        let mut cluster = established();
        cluster.input(s(3), Msg::TransferLeader(request.map(s)));
        assert_eq!(working_leader(&mut cluster, 30), Some(successor));
    }
}

/// The disk of server 3 hangs, but its runtime does not report that.
#[test]
fn leader_that_fails_for_an_unknown_reason_is_replaced_before_init_limit() {
    let mut config = config(3, 0);
    config.establish_timeout *= 100;
    let mut cluster = Cluster::started(config, 1);
    cluster.hang_disk(s(3));
    cluster.run(cluster.zab.config.discovery_timeout);
    assert_eq!(working_leader(&mut cluster, 100), Some(2));
}

#[test]
fn penalty_doubles_and_does_not_exclude_the_only_candidate() {
    let mut cluster = elected();
    cluster.decline_leadership(s(1), true);
    cluster.decline_leadership(s(2), true);
    for factor in [2, 4, 8] {
        let penalty = cluster
            .fire(s(3), Timer::Discovery)
            .duration(Timer::Penalty);
        assert_eq!(penalty, Some(factor * cluster.zab.config.penalty));
        cluster.until("3 is elected", |it| it.state(s(3)).is_leading());
    }
    assert_eq!(working_leader(&mut cluster, 500), Some(3));
}

#[test]
fn failed_leader_ranks_last_until_its_penalty_ends() {
    let mut cluster = elected();
    for (timer, candidate) in [(Timer::Discovery, 2), (Timer::Penalty, 3)] {
        cluster.fire(s(3), timer);
        cluster.deliver_status(3, 1);
        assert_eq!(cluster.state(s(1)).candidate(), Some(s(candidate)));
    }
}

/// The leader restarts before its followers notice, so it takes part in each election.
#[test]
fn leaders_that_crash_twice_without_a_commit_rank_last() {
    let mut cluster = established();
    let mut leaders = Vec::new();
    for incarnation in 11..17 {
        let leader = cluster.leader().unwrap();
        cluster.crash(leader, 0);
        cluster.disk_mut(leader).incarnation = incarnation;
        cluster.start(leader);
        cluster.run_ms(500);
        leaders.push(cluster.leader().unwrap().0);
    }
    assert!(leaders[0] == 3 && leaders.contains(&1), "{leaders:?}");
    assert!(working_leader(&mut cluster, 500).is_some());
    cluster.run_ms(200);
    for id in cluster.ids() {
        assert!(cluster.state(id).election.unproductive.is_empty());
    }
}

/// An observer remembers every crash, so all voters have the penalty after some time.
#[test]
fn leaders_take_turns_if_all_of_them_keep_crashing() {
    let mut cluster = Cluster::established(config(3, 1), 1);
    let mut leaders = Vec::new();
    for incarnation in 11..41 {
        let leader = cluster.leader().unwrap();
        cluster.crash(leader, 0);
        cluster.disk_mut(leader).incarnation = incarnation;
        cluster.start(leader);
        cluster.run_ms(500);
        leaders.push(cluster.leader().unwrap().0);
    }
    assert!((1..=3).all(|it| leaders[15..].contains(&it)), "{leaders:?}");
}

#[test]
fn discovery_has_more_time_if_it_needs_a_slow_disk_or_a_transfer() {
    for cause in [SLOW, Msg::Transferring(set(&[1]))] {
        let mut cluster = elected();
        cluster.input(s(3), cause);
        assert!(starts(
            &cluster.fire(s(3), Timer::Discovery),
            Timer::Discovery
        ));
    }
}

#[test]
fn servers_withdraw_their_votes_for_a_hung_candidate() {
    let mut cluster = Cluster::started(config(3, 0), 1);
    cluster.pause(s(3));
    assert_eq!(working_leader(&mut cluster, 700), Some(2));
}

#[test]
fn leader_that_cannot_commit_steps_down_and_names_the_late_voters() {
    let mut cluster = established();
    assert!(!cluster.fire(s(3), Timer::Commit).changed, "it is idle");
    assert!(starts(
        &cluster.input(s(3), Msg::Propose(vec![1])),
        Timer::Commit
    ));
    assert!(!starts(
        &cluster.input(s(3), Msg::Propose(vec![2])),
        Timer::Commit
    ));
    cluster.flush(s(3), 2);
    let outcome = cluster.fire(s(3), Timer::Commit).outcome;
    assert_eq!(
        outcome,
        election(ElectionReason::CannotCommit(set(&[1, 2])))
    );
}

#[test]
fn leader_waits_for_its_commit_while_a_lagging_voter_receives_data() {
    let mut cluster = Cluster::established(config(3, 0), 1);
    cluster.isolate(s(1));
    assert!(cluster.write(1));
    cluster.run_ms(100);
    cluster.input(s(3), Msg::Propose(vec![2]));
    cluster.input(s(3), Msg::Transferring(set(&[1])));
    assert!(starts(&cluster.fire(s(3), Timer::Commit), Timer::Commit));
    cluster.input(s(3), Msg::Transferring(set(&[2])));
    assert!(cluster.fire(s(3), Timer::Commit).changed);
}

#[test]
fn leader_that_restarts_or_declines_releases_its_learners_without_a_timeout() {
    for make in [elected, established] {
        let mut cluster = make();
        cluster.crash(s(3), 0);
        cluster.start(s(3));
        assert_eq!(working_leader(&mut cluster, 30), Some(3));

        let mut cluster = make();
        cluster.decline_leadership(s(3), true);
        assert_eq!(working_leader(&mut cluster, 30), Some(2));
    }
}

#[test]
fn replaced_leader_steps_down_when_it_receives_the_statuses_of_its_learners() {
    for mut cluster in [elected(), established()] {
        cluster.pause(s(3));
        assert_eq!(working_leader(&mut cluster, 1500), Some(2));
        cluster.deliver_status(1, 3);
        cluster.deliver_status(2, 3);
        assert_eq!(cluster.state(s(3)).following(), Some(s(2)));
    }
}

#[test]
fn restarted_voter_joins_a_leader_that_is_transferring() {
    let mut cluster = elected();
    cluster.input(s(3), Msg::Transferring(set(&[2])));
    cluster.pause(s(2));
    cluster.crash(s(1), 0);
    cluster.disk_mut(s(1)).accepted_epoch = Epoch(5);
    cluster.start(s(1));
    assert_eq!(working_leader(&mut cluster, 30), Some(3));
}

#[test]
fn init_limit_is_extended_during_and_after_a_transfer_that_matters() {
    for (id, peer, unrelated) in [(1, 3, 2), (3, 1, 9)] {
        let mut cluster = elected();
        cluster.input(s(id), Msg::Transferring(set(&[peer])));
        assert!(starts(
            &cluster.fire(s(id), Timer::Establish),
            Timer::Establish
        ));
        let ended = Msg::Transferring(set(&[unrelated]));
        assert!(starts(
            &cluster.input(s(id), ended.clone()),
            Timer::Establish
        ));
        assert!(!cluster.input(s(id), ended).changed);
        let outcome = cluster.fire(s(id), Timer::Establish).outcome;
        assert_eq!(outcome, election(ElectionReason::NotEstablished));
    }
}
