//! Tests of disk health, notices, leadership transfer and long state transfers.
//! Spec: `spec/protocol/election.md`.

use crate::cluster::{Cluster, Effects, config, s};
use keepright_properties::{Envelope, Writes};
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, Round, Zxid};
use keepright_zab::{
    DiskHealth, ElectionReason, Ignored, Message, Msg, Notice, Notification, PeerState, Role,
    StepOutcome, Timer, Vote,
};

const STALLED: Msg<Writes> = Msg::Disk(DiskHealth::Stalled);

fn set(ids: &[u64]) -> ServerSet {
    ids.iter().copied().map(s).collect()
}

/// Returns three servers that serve in epoch 1 under server 3.
fn established() -> Cluster {
    Cluster::established(config(3, 0), 1)
}

/// Returns three servers that have elected server 3. It has proposed epoch 1, but has not saved it.
fn elected() -> Cluster {
    let mut cluster = Cluster::new(config(3, 0));
    hold_election(&mut cluster);
    assert_eq!(cluster.state(s(3)).epoch(), Some(Epoch(1)));
    cluster
}

/// Starts three servers, and delivers their messages until they all wait for their disks.
fn hold_election(cluster: &mut Cluster) {
    let started = [1, 2, 3].map(|id| cluster.start(s(id)).sent);
    let mut queue: Vec<Envelope> = started.into_iter().flatten().collect();
    while !queue.is_empty() {
        let envelope = queue.remove(0);
        queue.extend(cluster.deliver(&envelope).sent);
    }
}

fn asking(round: Round) -> Message<Writes> {
    let peer_state = PeerState::Asking;
    Message::Notification(Notification { round, peer_state })
}

fn starts(effects: &Effects, timer: Timer) -> bool {
    let mut timers = effects.timers.iter();
    timers.any(|(set, duration)| *set == timer && duration.is_some())
}

fn election(reason: ElectionReason) -> StepOutcome {
    StepOutcome::StartedElection(reason)
}

#[test]
fn slow_or_yielding_server_wins_only_if_the_others_are_no_better() {
    for report in [Msg::Disk(DiskHealth::Slow), Msg::Yield(true)] {
        for (affected, winner) in [(&[3][..], 2), (&[2, 3], 1), (&[1, 2, 3], 3)] {
            let mut cluster = Cluster::started(config(3, 0), 1);
            for id in affected {
                cluster.input(s(*id), report.clone());
                let again = cluster.input(s(*id), report.clone()).outcome;
                assert_eq!(again, StepOutcome::Ignored(Ignored::Duplicate));
            }
            cluster.until("all servers serve", Cluster::all_serve);
            assert_eq!(
                cluster.leader(),
                Some(s(winner)),
                "{report:?} at {affected:?}"
            );
        }
    }
}

#[test]
fn prospective_leader_with_a_stalled_disk_steps_down_unless_it_is_needed() {
    let mut cluster = elected();
    let outcome = cluster.input(s(3), STALLED).outcome;
    assert_eq!(outcome, election(ElectionReason::DiskStalled));
    assert!(!cluster.zab.may_lead(s(3), cluster.state(s(3))));

    let mut cluster = elected();
    // Server 1 may be able to reach server 2.
    cluster.input(s(3), Msg::Links(set(&[1])));
    let outcome = cluster.input(s(3), STALLED).outcome;
    assert_eq!(outcome, election(ElectionReason::DiskStalled));

    let mut pair = Cluster::new(config(2, 0));
    pair.start(s(2));
    pair.input(s(2), STALLED);
    assert!(pair.zab.may_lead(s(2), pair.state(s(2))));
}

#[test]
fn slow_server_is_no_candidate_until_it_has_saved_the_epoch_of_its_failed_attempt() {
    let mut cluster = elected();
    cluster.input(s(3), Msg::Disk(DiskHealth::Slow));
    assert!(cluster.state(s(3)).is_leading());
    cluster.fire(s(3), Timer::Establish);
    assert!(!cluster.zab.may_lead(s(3), cluster.state(s(3))));
    let pending = cluster.state(s(3)).pending_saves();
    assert_eq!(cluster.flush(s(3), pending).sent.len(), 2, "it votes");
    assert!(cluster.zab.may_lead(s(3), cluster.state(s(3))));
}

#[test]
fn established_leader_with_a_stalled_disk_steps_down_once_the_others_commit_without_it() {
    let mut cluster = established();
    let proposals = cluster.input(s(3), Msg::Propose(vec![1])).sent;
    assert!(starts(&cluster.input(s(3), STALLED), Timer::Disk));
    assert!(starts(&cluster.fire(s(3), Timer::Disk), Timer::Disk));
    for proposal in &proposals {
        cluster.deliver(proposal);
        for ack in cluster.flush(proposal.dst, 1).sent {
            cluster.deliver(&ack);
        }
    }
    let outcome = cluster.fire(s(3), Timer::Disk).outcome;
    assert_eq!(outcome, election(ElectionReason::DiskStalled));
    assert!(!cluster.fire(s(3), Timer::Disk).changed);
}

#[test]
fn leader_with_a_slow_disk_steps_down_if_a_rollover_waits_for_it() {
    for is_saved in [false, true] {
        let mut config = config(3, 0);
        config.max_counter = 1;
        let mut cluster = Cluster::established(config, 1);
        cluster.input(s(3), Msg::Disk(DiskHealth::Slow));
        let last = cluster.input(s(3), Msg::Propose(vec![1]));
        assert!(starts(&last, Timer::Disk));
        if is_saved {
            let pending = cluster.state(s(3)).pending_saves();
            cluster.flush(s(3), pending);
        }
        cluster.fire(s(3), Timer::Disk);
        assert_eq!(cluster.state(s(3)).is_leading(), is_saved);
    }
}

#[test]
fn leader_with_a_stalled_disk_steps_down_if_its_follower_may_reach_another_voter() {
    let mut cluster = established();
    cluster.input(s(3), Msg::Links(set(&[2])));
    let proposal = cluster.input(s(3), Msg::Propose(vec![1])).sent.remove(0);
    cluster.input(s(3), STALLED);
    assert!(starts(&cluster.fire(s(3), Timer::Disk), Timer::Disk));
    cluster.deliver(&proposal);
    let ack = cluster.flush(s(2), 1).sent.remove(0);
    cluster.deliver(&ack);
    let outcome = cluster.fire(s(3), Timer::Disk).outcome;
    assert_eq!(outcome, election(ElectionReason::DiskStalled));
}

#[test]
fn server_waits_for_a_better_vote_if_it_has_a_link_to_a_non_member() {
    for (links, waits) in [(&[3][..], false), (&[3, 4], true)] {
        let mut cluster = Cluster::new(config(3, 0));
        cluster.start(s(1));
        cluster.input(s(1), Msg::Links(set(links)));
        let vote = cluster.start(s(3)).sent.remove(0);
        assert_eq!(starts(&cluster.deliver(&vote), Timer::Finalize), waits);
        assert_eq!(cluster.state(s(1)).following().is_none(), waits);
    }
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
fn follower_leaves_only_for_a_vote_from_after_the_election() {
    for (mut cluster, later) in [
        (established(), Round::first(Epoch(1))),
        (elected(), Round::first(Epoch(0)).next(Epoch(0))),
    ] {
        let mut leaves = |from, round| {
            starts(
                &cluster.deliver_from(from, 1, asking(round)),
                Timer::Abandon,
            )
        };
        assert!(!leaves(3, Round::first(Epoch(0))) && !leaves(2, later));
        assert!(leaves(3, later));
        let outcome = cluster.fire(s(1), Timer::Abandon).outcome;
        assert_eq!(outcome, election(ElectionReason::LeaderSteppedDown(s(3))));
        assert!(!cluster.fire(s(1), Timer::Abandon).changed);
    }
}

#[test]
fn server_that_no_longer_leads_notifies_its_learners() {
    let mut cluster = established();
    let ack = cluster.fire(s(1), Timer::Heartbeat).sent.remove(0);
    assert!(cluster.deliver(&ack).sent.is_empty());
    cluster.input(s(3), Msg::Yield(true));
    let notice = cluster.deliver(&ack).sent.remove(0);
    assert!(starts(&cluster.deliver(&notice), Timer::Abandon));

    let mut cluster = elected();
    let info = cluster.fire(s(1), Timer::Heartbeat).sent.remove(0).message;
    let notice = cluster.deliver_from(1, 2, info).sent.remove(0).message;
    assert_eq!(notice, Message::Notice(Notice::NotLeading(None)));
    assert!(!starts(
        &cluster.deliver_from(2, 1, notice.clone()),
        Timer::Abandon
    ));
    assert!(!starts(
        &established().deliver_from(3, 1, notice.clone()),
        Timer::Abandon
    ));
    assert!(starts(&cluster.deliver_from(3, 1, notice), Timer::Abandon));
}

#[test]
fn elected_server_that_restarts_in_an_earlier_round_releases_its_followers() {
    let mut cluster = elected();
    cluster.crash(s(3), 0);
    cluster.start(s(3));
    for (count, notices) in [(2, 1), (1, 0)] {
        let round = Round {
            count,
            ..Round::default()
        };
        let peer_state = PeerState::Following(s(3));
        let following = Message::Notification(Notification { round, peer_state });
        let sent = cluster.deliver_from(1, 3, following).sent;
        assert_eq!(sent.len(), notices);
        assert!(
            sent.iter()
                .all(|notice| starts(&cluster.deliver(notice), Timer::Abandon))
        );
    }
}

/// Returns the vote of a LOOKING server.
fn vote_of(cluster: &Cluster, id: u64) -> Vote {
    let Role::Looking(election) = cluster.state(s(id)).role() else {
        panic!("server {id} is LOOKING");
    };
    election.vote
}

fn in_first_round(peer_state: PeerState) -> Message<Writes> {
    let round = Round::first(Epoch(0));
    Message::Notification(Notification { round, peer_state })
}

#[test]
fn follower_of_an_outvoted_server_leaves_only_if_the_candidate_may_need_it() {
    for (size, links, leaves) in [
        (5, &[2, 3][..], true),
        (5, &[2, 4], false),
        (3, &[2, 3], false),
    ] {
        let mut cluster = Cluster::new(config(size, 0));
        for id in 1..=3 {
            cluster.start(s(id));
        }
        let [own, better] = [2, 3].map(|id| PeerState::Looking(vote_of(&cluster, id)));
        cluster.input(s(1), Msg::Links(set(links)));
        let leading = PeerState::Leading { has_quorum: false };
        cluster.deliver_from(2, 1, in_first_round(leading));
        for (vote, expected) in [(own, false), (better, leaves)] {
            let effects = cluster.deliver_from(2, 1, in_first_round(vote));
            assert_eq!(
                starts(&effects, Timer::Abandon),
                expected,
                "{size} {links:?}"
            );
        }

        cluster.deliver_from(3, 2, in_first_round(better));
        let following = in_first_round(PeerState::Following(s(2)));
        assert!(cluster.deliver_from(1, 2, following).sent.is_empty());
    }
}

#[test]
fn prospective_leader_without_an_epoch_gives_way_to_a_later_round_at_once() {
    let mut cluster = Cluster::new(config(3, 0));
    cluster.start(s(3));
    let vote = in_first_round(PeerState::Looking(vote_of(&cluster, 3)));
    cluster.deliver_from(1, 3, vote);
    cluster.fire(s(3), Timer::Finalize);
    let effects = cluster.deliver_from(1, 3, asking(Round::first(Epoch(5))));
    assert!(starts(&effects, Timer::Abandon));
}

#[test]
fn prospective_leader_gives_way_to_a_later_round_except_during_a_transfer() {
    let first = Round::first(Epoch(0));
    let later = Round::first(Epoch(5));
    let gives_way = |cluster: &mut Cluster, round| {
        starts(&cluster.deliver_from(1, 3, asking(round)), Timer::Abandon)
    };
    assert!(!gives_way(&mut established(), later));
    let mut cluster = elected();
    assert!(!gives_way(&mut cluster, later), "it has only just begun");
    assert!(!cluster.fire(s(1), Timer::Overdue).changed);
    cluster.fire(s(3), Timer::Overdue);
    assert!(!gives_way(&mut cluster, first));
    cluster.input(s(3), Msg::Transferring(set(&[2])));
    assert!(!gives_way(&mut cluster, later));
    cluster.input(s(3), Msg::Transferring(set(&[])));
    assert!(gives_way(&mut cluster, later));
    let outcome = cluster.fire(s(3), Timer::Abandon).outcome;
    assert_eq!(outcome, election(ElectionReason::GaveWay));
}

#[test]
fn returning_voter_interrupts_only_an_overdue_rollover() {
    let mut config = config(3, 0);
    config.max_counter = 1;
    let mut cluster = Cluster::established(config, 1);
    cluster.fire(s(3), Timer::Overdue);
    let last = cluster.input(s(3), Msg::Propose(vec![1]));
    let gives_way = |cluster: &mut Cluster| {
        let vote = asking(Round::first(Epoch(1)));
        starts(&cluster.deliver_from(1, 3, vote), Timer::Abandon)
    };
    assert!(!gives_way(&mut cluster));
    assert!(starts(&last, Timer::Overdue));
    cluster.fire(s(3), Timer::Overdue);
    assert!(gives_way(&mut cluster));
}

#[test]
fn overdue_leader_gives_way_to_a_voter_whose_addition_it_has_missed() {
    let gives_way = |cluster: &mut Cluster, has_membership| {
        let vote = Vote {
            leader: s(4),
            current_epoch: Epoch(5),
            last_zxid: Zxid::ZERO,
            change: Zxid::ZERO,
            has_membership,
            penalty: keepright_zab::Penalty::NONE,
        };
        let round = Round::first(Epoch(5));
        let peer_state = PeerState::Looking(vote);
        let message = Message::Notification(Notification { round, peer_state });
        starts(&cluster.deliver_from(4, 3, message), Timer::Abandon)
    };
    let mut cluster = elected();
    assert!(!gives_way(&mut cluster, true), "it has only just begun");
    cluster.fire(s(3), Timer::Overdue);
    assert!(!gives_way(&mut cluster, false), "no member was added");
    assert!(gives_way(&mut cluster, true));
}

#[test]
fn established_leader_gives_way_to_a_rival_only_if_its_followers_have_stalled() {
    let mut config = config(3, 0);
    config.flow_control = Some(keepright_zab::FlowControl::default());
    let mut cluster = Cluster::established(config, 1);
    let round = Round::first(Epoch(1));
    let established = false;
    let rival = Message::Notice(Notice::Leading { round, established });
    assert!(!starts(
        &cluster.deliver_from(1, 3, rival.clone()),
        Timer::Abandon
    ));
    assert!(!cluster.fire(s(3), Timer::Abandon).changed);
    cluster.input(s(3), Msg::Propose(vec![1]));
    for _ in 0..100 {
        cluster.fire(s(3), Timer::Heartbeat);
    }
    assert!(starts(&cluster.deliver_from(1, 3, rival), Timer::Abandon));
    let outcome = cluster.fire(s(3), Timer::Abandon).outcome;
    assert_eq!(outcome, election(ElectionReason::GaveWay));
}

#[test]
fn former_followers_end_the_epoch_of_a_replaced_leader() {
    let mut cluster = established();
    let commit = |epoch| {
        let zxid = keepright_types::Zxid::ZERO;
        let counts = true;
        Message::Commit(keepright_zab::Commit {
            epoch,
            zxid,
            counts,
        })
    };
    let superseded = |epoch| Message::Notice(Notice::Superseded(epoch));
    let responses =
        |effects: Effects| Vec::from_iter(effects.sent.into_iter().map(|it| it.message));
    // Server 1 has accepted epoch 1, and follows server 3.
    let stale = cluster.deliver_from(2, 1, commit(Epoch(0)));
    assert_eq!(responses(stale), [superseded(Epoch(0))]);
    assert_eq!(responses(cluster.deliver_from(2, 1, commit(Epoch(1)))), []);
    assert_eq!(responses(cluster.deliver_from(3, 1, commit(Epoch(0)))), []);
    for (epoch, expires) in [(Epoch(0), false), (Epoch(1), true)] {
        let effects = cluster.deliver_from(1, 3, superseded(epoch));
        assert_eq!(starts(&effects, Timer::Peer(s(1))), expires);
    }
}

#[test]
fn voter_of_a_later_round_can_join_a_leader_that_is_transferring() {
    let mut cluster = established();
    for id in cluster.ids() {
        cluster.crash(id, 0);
    }
    hold_election(&mut cluster);
    let round = cluster.state(s(3)).role.round();
    for (transfers, has_quorum) in [(&[][..], false), (&[2], true)] {
        cluster.input(s(3), Msg::Transferring(set(transfers)));
        let effects = cluster.deliver_from(1, 3, asking(Round::first(Epoch(2))));
        let peer_state = PeerState::Leading { has_quorum };
        let response = Message::Notification(Notification { round, peer_state });
        assert_eq!(effects.sent[0].message, response);
    }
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
        cluster.fire(s(id), Timer::Establish);
        assert!(matches!(cluster.state(s(id)).role(), Role::Looking(_)));
    }
}

#[test]
fn learner_responds_to_a_rival_for_a_leader_that_may_lack_a_quorum() {
    let responds = |voters, leader, rival| {
        let mut cluster = Cluster::new(config(voters, 0));
        cluster.start(s(1));
        let round = cluster.state(s(1)).role.round();
        let established = false;
        let peer_state = PeerState::Leading { has_quorum: false };
        let notification = Message::Notification(Notification { round, peer_state });
        cluster.deliver_from(leader, 1, notification);
        assert_eq!(cluster.state(s(1)).following(), Some(s(leader)));
        let notice = Message::Notice(Notice::Leading { round, established });
        let effects = cluster.deliver_from(rival, 1, notice.clone());
        effects.sent.iter().any(|sent| sent.message == notice)
    };
    assert!(responds(5, 4, 5));
    assert!(!responds(5, 4, 4), "the sender is the learner's own leader");
    assert!(!responds(3, 2, 3), "the leader has a quorum");
}
