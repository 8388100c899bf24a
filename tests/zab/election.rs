//! Tests of the election. Spec: `spec/protocol/election.md`.

use crate::cluster::{Cluster, Effects, config, s, z};
use keepright_properties::{Envelope, Writes};
use keepright_types::{Epoch, Round, ServerId, Zxid};
use keepright_zab::{
    Config, Elections, Entry, Ignored, Message, Msg, Notification, PeerState, Role, StepOutcome,
    Timer, Vote, Zab,
};
use stateright::actor::{Actor, Id, Out};
use std::borrow::Cow;

/// Writes a history to the disk of a stopped server, as if earlier leaders had proposed it.
fn write_disk(cluster: &mut Cluster, id: u64, current_epoch: u32, zxids: &[Zxid]) {
    let disk = cluster.disk_mut(s(id));
    disk.accepted_epoch = Epoch(current_epoch);
    disk.current_epoch = Epoch(current_epoch);
    for zxid in zxids {
        let entry = Entry {
            zxid: *zxid,
            txn: zxid.counter() as u8,
        };
        cluster
            .disk_mut(s(id))
            .history
            .append(entry.zxid, entry.txn);
        let proposed = &mut cluster.record.proposed;
        if !proposed.contains(&entry) {
            let index = proposed.partition_point(|known| known.zxid < entry.zxid);
            proposed.insert(index, entry);
        }
    }
}

fn elected_leader(prepare: impl FnOnce(&mut Cluster)) -> ServerId {
    let mut cluster = Cluster::new(config(3, 0));
    prepare(&mut cluster);
    cluster.start_all();
    cluster.until("all servers serve", Cluster::all_serve);
    cluster.leader().expect("there is a leader")
}

#[test]
fn third_of_five_servers_to_start_becomes_the_leader() {
    let mut cluster = Cluster::new(config(5, 0));
    for id in 1..=2 {
        cluster.start(s(id));
        cluster.run_ms(3000);
        assert_eq!(
            cluster.leader(),
            None,
            "{id} of 5 servers are not a majority"
        );
    }
    for id in 3..=5 {
        cluster.start(s(id));
        cluster.until("all servers serve", Cluster::all_serve);
        assert_eq!(cluster.leader(), Some(s(3)));
        cluster.run_ms(3000);
        assert!(cluster.all_serve(), "the leader is stable");
    }
    assert_eq!(
        cluster.state(s(3)).epoch(),
        Some(Epoch(1)),
        "only one epoch"
    );
}

#[test]
fn votes_are_ordered_by_current_epoch_then_zxid_then_server_id() {
    let vote = |epoch, zxid, leader| Vote {
        leader: s(leader),
        current_epoch: Epoch(epoch),
        last_zxid: zxid,
        change: Zxid::ZERO,
        has_membership: false,
        penalty: keepright_zab::Penalty::NONE,
    };
    let ascending = [
        vote(1, z(1, 1), 1),
        vote(1, z(1, 1), 3),
        vote(1, z(1, 9), 1),
        vote(1, z(2, 1), 1),
        vote(2, z(1, 1), 1),
        vote(2, z(1, 1), 2),
    ];
    assert!(ascending.is_sorted_by(|a, b| a.order(b).is_lt()));
}

#[test]
fn highest_server_id_wins_if_all_histories_are_equal() {
    assert_eq!(elected_leader(|_| {}), s(3));
}

#[test]
fn highest_zxid_wins_if_the_current_epochs_are_equal() {
    let leader = elected_leader(|cluster| {
        write_disk(cluster, 1, 1, &[z(1, 1), z(1, 2)]);
        write_disk(cluster, 2, 1, &[z(1, 1)]);
        write_disk(cluster, 3, 1, &[z(1, 1)]);
    });
    assert_eq!(leader, s(1));
}

#[test]
fn highest_current_epoch_wins_even_with_a_lower_zxid() {
    let leader = elected_leader(|cluster| {
        write_disk(cluster, 1, 2, &[z(1, 1)]);
        write_disk(cluster, 2, 1, &[z(1, 1), z(1, 2)]);
        write_disk(cluster, 3, 1, &[z(1, 1), z(1, 2), z(1, 3)]);
    });
    assert_eq!(leader, s(1));
}

#[test]
fn followers_count_as_supporters_of_their_leader() {
    let cluster = Cluster::established(config(3, 0), 1);
    let witnessed = cluster.witnessed();
    assert!(witnessed.contains(&"leader_supported"), "{witnessed:?}");
}

#[test]
fn restarted_server_joins_the_established_leader() {
    let mut cluster = Cluster::established(config(3, 0), 1);
    for id in 1..=2 {
        cluster.crash(s(id), 0);
        cluster.run_ms(3000);
        cluster.start(s(id));
        cluster.until("all servers serve", Cluster::all_serve);
        assert_eq!(cluster.leader(), Some(s(3)));
        assert_eq!(cluster.state(s(3)).epoch(), Some(Epoch(1)));
    }
}

#[test]
fn higher_vote_does_not_depose_an_established_leader() {
    let mut cluster = Cluster::new(config(3, 0));
    cluster.start(s(1));
    cluster.start(s(2));
    cluster.until("all servers serve", Cluster::all_serve);
    cluster.start(s(3));
    cluster.until("all servers serve", Cluster::all_serve);
    cluster.run_ms(3000);
    assert_eq!(cluster.leader(), Some(s(2)));
    assert_eq!(cluster.state(s(2)).epoch(), Some(Epoch(1)));
}

#[test]
fn restarted_old_leader_follows_the_new_one() {
    let mut cluster = Cluster::established(config(3, 0), 1);
    cluster.crash(s(3), 0);
    cluster.until("a new leader is established", Cluster::all_serve);
    assert_eq!(cluster.leader(), Some(s(2)));
    cluster.start(s(3));
    cluster.until("all servers serve", Cluster::all_serve);
    assert_eq!(cluster.leader(), Some(s(2)));
}

#[test]
fn leader_and_followers_start_an_election_after_a_partition() {
    let mut cluster = Cluster::established(config(3, 0), 1);
    cluster.isolate(s(3));
    let looks =
        |id| move |cluster: &Cluster| matches!(cluster.state(s(id)).role(), Role::Looking(_));
    cluster.until("the follower is LOOKING", looks(1));
    cluster.until("the leader is LOOKING", looks(3));
    assert!(!cluster.state(s(3)).serving());
    assert!(cluster.now < 5_000_000, "within the time limits");
}

#[test]
fn declining_leadership_elects_another_leader_without_data_loss() {
    let mut cluster = Cluster::established(config(3, 0), 1);
    cluster.cut(s(3), s(1));
    // Only the leader and server 2 receive this write.
    assert!(cluster.write(7));
    cluster.run_ms(50);
    cluster.crash(s(2), 0);
    assert_eq!(cluster.delivered(s(3)), [7]);
    cluster.decline_leadership(s(3), true);
    assert!(cluster.leader().is_none());
    cluster.heal();
    // The next leader adopts the history of server 3.
    cluster.until("a new leader is established", Cluster::all_serve);
    assert_eq!(cluster.leader(), Some(s(1)));
    assert_eq!(cluster.delivered(s(1)), [7]);
    cluster.start(s(2));
    cluster.crash(s(1), 0);
    cluster.until("server 2 leads", Cluster::all_serve);
    assert_eq!(cluster.leader(), Some(s(2)));
    cluster.crash(s(2), 0);
    cluster.start(s(1));
    cluster.decline_leadership(s(3), false);
    cluster.until("server 3 leads again", |cluster| {
        cluster.leader() == Some(s(3))
    });
}

#[test]
fn observers_never_vote() {
    let mut cluster = Cluster::established(config(3, 2), 1);
    cluster.crash(s(3), 0);
    cluster.until("a new leader is established", Cluster::all_serve);
    for (_, envelope) in &cluster.sent {
        if let Message::Notification(n) = &envelope.message {
            let observer = envelope.src > s(3);
            assert!(!observer || !matches!(n.peer_state, PeerState::Looking(_)));
            assert!(envelope.dst <= s(3) || !matches!(n.peer_state, PeerState::Looking(_)));
        }
    }
    cluster.crash(s(2), 0);
    cluster.run_ms(10_000);
    assert_eq!(
        cluster.leader(),
        None,
        "one voter of three and two observers"
    );
}

#[test]
fn vote_for_a_non_member_without_a_newer_history_only_advances_the_round() {
    let mut cluster = Cluster::new(config(3, 1));
    cluster.start(s(1));
    for outsider in [0, 4, 77] {
        let vote = Vote {
            leader: s(outsider),
            current_epoch: Epoch(0),
            last_zxid: Zxid::ZERO,
            change: Zxid::ZERO,
            has_membership: false,
            penalty: keepright_zab::Penalty::NONE,
        };
        let effects = cluster.deliver(&Envelope {
            src: s(2),
            dst: s(1),
            message: Message::Notification(Notification {
                round: round(7),
                peer_state: PeerState::Looking(vote),
            }),
        });
        assert_eq!(
            effects.changed,
            outsider == 0,
            "the first vote is from a later round"
        );
        let keepright_zab::Role::Looking(election) = cluster.state(s(1)).role() else {
            panic!("the vote for {outsider} has ended the election");
        };
        assert_eq!((election.round, election.vote.leader), (round(7), s(1)));
        assert_eq!(election.supporters.len(), 1);
    }
}

#[test]
fn messages_from_an_invalid_server_id_are_ignored() {
    let cluster = Cluster::established(config(3, 0), 1);
    let zab: &Zab<Writes> = &cluster.zab;
    for (_, envelope) in &cluster.sent {
        for outsider in [1 << 63, (1 << 63) + 3] {
            let mut state = Cow::Borrowed(cluster.state(envelope.dst));
            let mut out = Out::new();
            let msg = Msg::Peer(envelope.message.clone());
            let outsider = Id::from(outsider);
            zab.on_msg(envelope.dst.into(), &mut state, outsider, msg, &mut out);
            assert!(matches!(state, Cow::Borrowed(_)) && out.is_empty());
        }
    }
}

/// The checker calls the `Actor` methods, and the server calls `handle` and `handle_timeout`.
#[test]
fn actor_methods_run_the_handlers() {
    let mut cluster = Cluster::new(config(3, 0));
    cluster.start(s(1));
    let zab = &cluster.zab;
    let me = s(1).into();
    let mut state = Cow::Borrowed(cluster.state(s(1)));
    let mut out = Out::new();
    zab.on_timeout(me, &mut state, &Timer::Heartbeat, &mut out);
    assert_eq!(
        out.len(),
        3,
        "the next heartbeat timer and a vote for each peer"
    );
    zab.on_msg(
        me,
        &mut state,
        me,
        Msg::Links([2].map(s).into_iter().collect()),
        &mut out,
    );
    assert_eq!(state.links(), Some([2].map(s).into_iter().collect()));
}

#[test]
fn server_ignores_its_own_messages() {
    let mut cluster = Cluster::established(config(3, 0), 1);
    let sent = cluster.sent.clone();
    for (_, mut envelope) in sent {
        envelope.src = envelope.dst;
        let effects = cluster.deliver(&envelope);
        assert!(!effects.changed && effects.sent.is_empty());
    }
}

/// Returns a round of servers that have not accepted any epoch.
fn round(count: u32) -> Round {
    Round {
        epoch: Epoch(0),
        count,
    }
}

/// Delivers a notification from `src` to `dst` in round `count`.
fn notify(cluster: &mut Cluster, src: u64, dst: u64, count: u32, peer_state: PeerState) -> Effects {
    let round = round(count);
    cluster.deliver(&Envelope {
        src: s(src),
        dst: s(dst),
        message: Message::Notification(Notification { round, peer_state }),
    })
}

fn vote_for(leader: u64) -> PeerState {
    PeerState::Looking(Vote {
        leader: s(leader),
        current_epoch: Epoch(0),
        last_zxid: Zxid::ZERO,
        change: Zxid::ZERO,
        has_membership: false,
        penalty: keepright_zab::Penalty::NONE,
    })
}

#[test]
fn external_result_is_ignored_if_servers_hold_elections() {
    let mut cluster = Cluster::new(config(3, 0));
    cluster.start(s(1));
    assert!(!cluster.input(s(1), Msg::Elected(s(2))).changed);
}

#[test]
fn standalone_server_waits_for_an_external_election() {
    let mut cluster = Cluster::new(Config {
        elections: Elections::External,
        ..config(1, 0)
    });
    cluster.start(s(1));
    assert!(!cluster.fire(s(1), Timer::Finalize).changed);
    let vote = notify(&mut cluster, 2, 1, 1, vote_for(2));
    assert_eq!(vote.outcome, StepOutcome::Ignored(Ignored::NoElection));
    assert!(!cluster.state(s(1)).is_leading());
    cluster.input(s(1), Msg::Elected(s(1)));
    assert!(cluster.state(s(1)).is_leading());
}

#[test]
fn no_votes_are_sent_if_elections_are_external() {
    let mut cluster = Cluster::new(Config {
        elections: Elections::External,
        ..config(3, 0)
    });
    assert!(cluster.start(s(1)).sent.is_empty());
    assert!(cluster.fire(s(1), Timer::Heartbeat).sent.is_empty());
}

#[test]
fn finalize_timeout_needs_a_quorum() {
    let mut cluster = Cluster::new(config(5, 0));
    cluster.start(s(1));
    notify(&mut cluster, 5, 1, 1, vote_for(5));
    assert!(!cluster.fire(s(1), Timer::Finalize).changed, "two of five");
    notify(&mut cluster, 2, 1, 1, vote_for(5));
    assert!(cluster.fire(s(1), Timer::Finalize).changed);
    assert_eq!(cluster.state(s(1)).following(), Some(s(5)));
}

#[test]
fn server_waits_if_the_candidate_has_a_different_membership() {
    let follows_at_once = |change| {
        let mut cluster = Cluster::new(config(3, 0));
        cluster.start(s(1));
        let vote = PeerState::Looking(Vote {
            leader: s(3),
            current_epoch: Epoch(0),
            last_zxid: Zxid::ZERO,
            change,
            has_membership: false,
            penalty: keepright_zab::Penalty::NONE,
        });
        notify(&mut cluster, 3, 1, 1, vote);
        notify(&mut cluster, 2, 1, 1, vote);
        cluster.state(s(1)).following().is_some()
    };
    assert!(follows_at_once(Zxid::ZERO) && !follows_at_once(z(1, 1)));
}

#[test]
fn obsolete_timers_change_nothing() {
    let mut cluster = Cluster::established(config(3, 0), 1);
    for (id, timer) in [
        (1, Timer::Establish),
        (3, Timer::Establish),
        (1, Timer::Peer(s(2))),
        (3, Timer::Peer(s(9))),
    ] {
        let effects = cluster.fire(s(id), timer);
        assert_eq!(effects.outcome, StepOutcome::Ignored(Ignored::Obsolete));
        assert!(!effects.changed, "{id} {timer:?}");
    }
}

#[test]
fn leader_keeps_its_quorum_after_losing_an_observer() {
    let mut cluster = Cluster::established(config(3, 1), 1);
    for lost in [2, 4] {
        let effects = cluster.fire(s(3), Timer::Peer(s(lost)));
        assert_eq!(effects.outcome, StepOutcome::Handled, "{lost}");
    }
}

#[test]
fn observer_does_not_lead_even_if_voters_follow_it() {
    let mut cluster = Cluster::new(config(3, 1));
    cluster.start(s(4));
    for voter in 1..=3 {
        notify(&mut cluster, voter, 4, 1, PeerState::Following(s(4)));
    }
    assert!(!cluster.state(s(4)).is_leading());
}

#[test]
fn external_result_applies_only_while_looking_and_only_voters_lead() {
    let mut cluster = Cluster::new(Config {
        elections: Elections::External,
        ..config(3, 1)
    });
    cluster.start(s(1));
    cluster.start(s(4));
    assert!(!cluster.input(s(4), Msg::Elected(s(4))).changed);
    assert!(
        cluster.input(s(4), Msg::Elected(s(2))).changed,
        "it follows"
    );
    assert!(cluster.input(s(1), Msg::Elected(s(2))).changed);
    assert!(!cluster.input(s(1), Msg::Elected(s(3))).changed);
    assert_eq!(cluster.state(s(1)).following(), Some(s(2)));
}

#[test]
fn observer_supports_a_candidate_that_considers_it_a_voter() {
    let mut cluster = Cluster::new(config(3, 1));
    cluster.start(s(4));
    let effects = notify(&mut cluster, 3, 4, 0, vote_for(3));
    let response = |round, peer_state| Message::Notification(Notification { round, peer_state });
    assert!(!effects.changed);
    assert_eq!(
        effects.sent[0].message,
        response(round(1), PeerState::Asking)
    );
    let vote = PeerState::Looking(Vote {
        leader: s(3),
        current_epoch: Epoch(1),
        last_zxid: z(1, 1),
        change: Zxid::ZERO,
        has_membership: false,
        penalty: keepright_zab::Penalty::NONE,
    });
    let effects = notify(&mut cluster, 3, 4, 2, vote);
    assert!(effects.changed);
    let to_3 = effects.sent.iter().find(|envelope| envelope.dst == s(3));
    assert_eq!(
        to_3.expect("a notification is sent").message,
        response(round(2), vote)
    );
}

#[test]
fn voter_joins_the_later_round_of_a_voter_that_is_not_a_candidate() {
    let mut cluster = Cluster::new(config(3, 1));
    cluster.start(s(1));
    let observer = notify(&mut cluster, 4, 1, 5, PeerState::Asking);
    assert!(!observer.changed, "an observer starts no round");
    let effects = notify(&mut cluster, 2, 1, 5, PeerState::Asking);
    let message = Message::Notification(Notification {
        round: round(5),
        peer_state: vote_for(1),
    });
    assert!(
        effects
            .sent
            .iter()
            .all(|envelope| envelope.message == message)
    );
    assert_eq!(effects.sent.len(), 2);
    assert!(notify(&mut cluster, 3, 1, 5, vote_for(3)).changed);
    let again = notify(&mut cluster, 2, 1, 5, PeerState::Asking);
    let chosen = !again.changed && again.sent.is_empty();
    assert!(chosen, "server 1 is already in that round and votes for 3");
}

#[test]
fn declining_leadership_invalidates_earlier_votes() {
    let mut cluster = Cluster::new(config(3, 0));
    cluster.start(s(1));
    cluster.start(s(3));
    notify(&mut cluster, 3, 1, 1, vote_for(3));
    let effects = cluster.decline_leadership(s(3), true);
    let notification_of = |peer_state| {
        let round = round(2);
        Message::Notification(Notification { round, peer_state })
    };
    let to_1 = effects.sent.iter().find(|envelope| envelope.dst == s(1));
    assert_eq!(
        to_1.expect("a notification is sent").message,
        notification_of(PeerState::Asking)
    );
    let effects = notify(&mut cluster, 3, 1, 2, PeerState::Asking);
    let mut votes = effects.sent.iter().map(|envelope| &envelope.message);
    assert!(!effects.sent.is_empty() && votes.all(|vote| *vote == notification_of(vote_for(1))));
}

#[test]
fn server_asks_an_unknown_leader_that_a_voter_follows() {
    let asked = |src, dst, leader| -> Vec<u64> {
        let mut cluster = Cluster::new(config(3, 1));
        cluster.start(s(dst));
        let effects = notify(&mut cluster, src, dst, 7, PeerState::Following(s(leader)));
        assert!(!effects.changed, "{src} is in another round");
        effects.sent.iter().map(|envelope| envelope.dst.0).collect()
    };
    assert_eq!(asked(2, 1, 9), [9]);
    assert_eq!(asked(2, 1, 3), [0; 0], "server 3 is a known voter");
    assert_eq!(asked(4, 1, 9), [0; 0], "the sender is an observer");
    assert_eq!(
        asked(2, 4, 4),
        [2],
        "the recipient reports that it does not lead"
    );
}

#[test]
fn follower_of_the_candidate_in_the_same_round_is_a_supporter() {
    let mut cluster = Cluster::new(config(5, 0));
    cluster.start(s(1));
    assert!(notify(&mut cluster, 5, 1, 1, vote_for(5)).changed);
    for (round, leader) in [(2, 5), (0, 5), (1, 4)] {
        let effects = notify(&mut cluster, 2, 1, round, PeerState::Following(s(leader)));
        assert!(
            !effects.changed && effects.timers.is_empty(),
            "{round} {leader}"
        );
    }
    let effects = notify(&mut cluster, 2, 1, 1, PeerState::Following(s(5)));
    let wait = cluster.zab.config.finalize_wait;
    assert_eq!(effects.timers, [(Timer::Finalize, Some(wait))], "a quorum");
}

#[test]
fn leader_is_joined_if_it_is_established_or_not_in_an_earlier_round() {
    for (round, established, follows) in [
        (4, false, false),
        (5, false, true),
        (6, false, true),
        (4, true, true),
        (6, true, true),
    ] {
        let mut cluster = Cluster::new(config(5, 0));
        cluster.start(s(1));
        assert!(notify(&mut cluster, 2, 1, 5, vote_for(2)).changed);
        let effects = notify(
            &mut cluster,
            3,
            1,
            round,
            PeerState::Leading {
                has_quorum: established,
            },
        );
        assert_eq!(effects.changed, follows, "{round} {established}");
        let leader = cluster.state(s(1)).following();
        assert_eq!(leader, follows.then_some(s(3)));
    }
}

#[test]
fn restarted_supporter_does_not_violate_highest_vote_wins() {
    let mut cluster = Cluster::new(config(3, 0));
    write_disk(&mut cluster, 2, 1, &[z(1, 1)]);
    cluster.start(s(2));
    cluster.start(s(3));
    let vote = PeerState::Looking(Vote {
        leader: s(2),
        current_epoch: Epoch(1),
        last_zxid: z(1, 1),
        change: Zxid::ZERO,
        has_membership: false,
        penalty: keepright_zab::Penalty::NONE,
    });
    for (src, dst) in [(2, 3), (3, 2)] {
        let round = Round::first(Epoch(1));
        let vote = Notification {
            round,
            peer_state: vote,
        };
        let effects = cluster.deliver(&Envelope {
            src: s(src),
            dst: s(dst),
            message: Message::Notification(vote),
        });
        assert!(effects.changed);
    }
    cluster.crash(s(3), 0);
    write_disk(&mut cluster, 3, 1, &[z(1, 1), z(1, 2)]);
    cluster.start(s(3));
    cluster.fire(s(2), Timer::Finalize);
    assert!(cluster.state(s(2)).is_leading());
    assert!(!cluster.record.lower_vote_won);
}
