//! Tests of the election. Spec: `spec/protocol/election.md`.

use crate::cluster::{Cluster, config, s, z};
use keepright_properties::Writes;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{
    Config, Elections, Entry, Ignored, Message, Msg, Role, StepOutcome, Timer, Zab,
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
fn server_first_votes_for_itself() {
    let cluster = Cluster::started(config(3, 0), 1);
    for id in cluster.ids() {
        assert_eq!(cluster.state(id).candidate(), Some(id));
    }
    assert_eq!(cluster.in_flight().count(), 6);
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
    let looks = |id| move |cluster: &Cluster| matches!(cluster.state(s(id)).role(), Role::Looking);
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
fn observers_do_not_count() {
    let mut cluster = Cluster::established(config(3, 2), 1);
    cluster.crash(s(3), 0);
    cluster.until("a new leader is established", Cluster::all_serve);
    cluster.crash(s(2), 0);
    cluster.run_ms(10_000);
    assert_eq!(
        cluster.leader(),
        None,
        "one voter of three and two observers"
    );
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
    let mut cluster = Cluster::started(config(5, 0), 1);
    for (voter, leads) in [(1, false), (2, true)] {
        cluster.deliver_status(5, voter);
        cluster.deliver_status(voter, 5);
        assert!(!cluster.state(s(5)).is_leading());
        cluster.fire(s(5), Timer::Finalize);
        assert_eq!(cluster.state(s(5)).is_leading(), leads);
    }
}

#[test]
fn obsolete_timers_change_nothing() {
    let mut cluster = Cluster::established(config(3, 0), 1);
    for (id, timer) in [
        (1, Timer::Establish),
        (3, Timer::Establish),
        (1, Timer::Candidate),
        (3, Timer::Discovery),
        (3, Timer::Penalty),
        (3, Timer::LeaderTransfer),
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
fn observer_does_not_lead_even_with_the_most_recent_history() {
    let mut cluster = Cluster::new(config(3, 1));
    for voter in 1..=3 {
        write_disk(&mut cluster, voter, 1, &[]);
    }
    write_disk(&mut cluster, 4, 1, &[z(1, 1)]);
    cluster.start_all();
    cluster.until("a leader is established", |it| it.leader().is_some());
    assert_eq!(cluster.leader(), Some(s(3)));
}

#[test]
fn delayed_statuses_change_nothing() {
    let mut cluster = Cluster::new(config(3, 0));
    for id in cluster.ids() {
        cluster.disk_mut(id).incarnation = 7;
    }
    cluster.start_all();
    cluster.run_ms(550);
    assert!(cluster.all_serve());
    for (_, envelope) in cluster.sent.clone() {
        if let Message::Status(_) = envelope.message {
            assert!(!cluster.deliver(&envelope).changed, "{envelope:?}");
        }
    }
    // The numbers start again after a restart.
    cluster.crash(s(3), 0);
    cluster.disk_mut(s(3)).incarnation = 5;
    cluster.start(s(3));
    cluster.deliver_status(3, 1);
    assert_eq!(cluster.state(s(1)).following(), None);
}

#[test]
fn learner_leaves_a_leader_whose_second_election_it_has_missed() {
    let mut cluster = Cluster::established(config(3, 0), 1);
    cluster.isolate(s(1));
    cluster.crash(s(3), 0);
    cluster.start(s(3));
    cluster.until("3 is elected", |it| it.state(s(3)).is_leading());
    assert!(cluster.state(s(1)).serving());
    cluster.deliver_status(3, 1);
    assert!(!cluster.state(s(1)).serving());
}

#[test]
fn restarted_supporter_does_not_violate_highest_vote_wins() {
    let mut cluster = Cluster::new(config(3, 0));
    write_disk(&mut cluster, 2, 1, &[z(1, 1)]);
    cluster.start(s(2));
    cluster.start(s(3));
    cluster.deliver_status(2, 3);
    cluster.deliver_status(3, 2);
    cluster.crash(s(3), 0);
    write_disk(&mut cluster, 3, 1, &[z(1, 1), z(1, 2)]);
    cluster.start(s(3));
    cluster.fire(s(2), Timer::Finalize);
    assert!(cluster.state(s(2)).is_leading());
    assert!(!cluster.record.lower_vote_won);
}
