//! What a server tells of itself, and that it forgets the clients that have gone.

use super::*;
use crate::stats::{ConnectionStats, Mode, Stats};

fn stats(bench: &Bench, sid: u8) -> Stats {
    bench.service(sid).stats(Mode::Follower, Vec::new(), 0)
}

/// Lets the messages arrive that are under way, and the leader propose nothing.
fn deliver_all(bench: &mut Bench) {
    while let Some((from, to, message)) = bench.under_way.pop_front() {
        bench.deliver(from, to, message);
    }
}

#[test]
fn the_figures_count_what_is_there() {
    let mut bench = Bench::new(2);
    let (one, two) = (bench.connect(2, 1), bench.connect(2, 2));
    for (xid, name) in (1..).zip(["/e", "/f"]) {
        let made = bench.ask(&one, xid, create(name, CreateMode::Ephemeral));
        assert_eq!(made, path(name));
        assert!(bench.ask(&two, xid, exists(name, true)).is_ok());
    }
    let idle = stats(&bench, 2);
    assert_eq!((idle.sessions, idle.connections), (2, 2));
    assert_eq!((idle.watches, idle.ephemerals), (2, 2));
    let watches = bench.service(2).watches().iter();
    assert!(watches.eq([("/e", two.id), ("/f", two.id)]));
    assert_eq!((idle.outstanding, idle.waiting_proposals), (0, 0));
    assert_eq!(bench.service(LEADER).tracked_sessions(), 2);
    assert_eq!(bench.service(2).tracked_sessions(), 0, "it does not lead");
    // Two writes and a read behind them, and two more clients.
    bench.say(one.id, 3, set("/e", "y", -1));
    bench.say(one.id, 4, set("/f", "y", -1));
    bench.say(one.id, 5, Request::Ping);
    let newcomers = [3, 4].map(|client| bench.greet(2, client, greeting()));
    let follower = bench.service(2);
    assert_eq!(
        (follower.unaccepted(), follower.pending_session_count()),
        (4, 2)
    );
    assert_eq!(stats(&bench, 2).outstanding, 3);
    let told = |bench: &Bench, id: Id| -> ConnectionStats {
        let mut all = bench.service(2).connections();
        all.find(|connection| connection.id == id).unwrap()
    };
    let busy = told(&bench, one.id);
    assert_eq!((busy.session, busy.outstanding), (Some(one.session), 3));
    assert_eq!(told(&bench, newcomers[0]).session, None, "it is not open");
    deliver_all(&mut bench);
    assert_eq!(bench.service(2).unaccepted(), 0);
    assert_eq!(stats(&bench, LEADER).waiting_proposals, 4);
    bench.settle();
    assert_eq!(stats(&bench, LEADER).waiting_proposals, 0);
    assert_eq!(stats(&bench, 2).outstanding, 0);
    assert_eq!(bench.service(2).pending_session_count(), 0);
    assert_eq!(bench.service(LEADER).tracked_sessions(), 4);
    // A new leader has a note of every session, though nobody has been heard of under it.
    bench.at(LEADER, |service, env| {
        service.begin_leading(env, Epoch(1), std::iter::empty());
    });
    assert_eq!(bench.service(LEADER).tracked_sessions(), 4);
}

#[test]
fn clients_that_have_gone_leave_no_notes() {
    let mut bench = Bench::new(2);
    let clients = [1, 2].map(|client| bench.connect(2, client));
    // One leaves while its session is being opened.
    let hasty = bench.greet(2, 3, greeting());
    bench.at(2, |service, env| {
        service.on_client(env, hasty, ClientInput::Disconnected);
    });
    assert_eq!(bench.service(2).pending_session_count(), 0);
    for client in &clients {
        bench.say(client.id, 1, Request::CloseSession);
    }
    // And one asks for a session that has ended.
    bench.settle();
    let late = bench.greet(2, 4, clients[0].resumption());
    bench.settle();
    assert_eq!(bench.hear(late), refusal());
    bench.session_ticks(6);
    assert!(bench.service(LEADER).tree().sessions().is_empty());
    assert_eq!(bench.service(LEADER).tracked_sessions(), 0);
    assert_eq!(bench.service(2).connections().count(), 0);
}

#[test]
fn the_leader_has_no_notes_of_local_sessions() {
    let mut bench = Bench::new(2);
    bench.servers.get_mut(&2).unwrap().0.local_sessions = true;
    let clients = [1, 2].map(|client| bench.connect(2, client));
    let mut known: Vec<_> = bench.service(2).local_sessions().ids().collect();
    known.sort();
    assert_eq!(known, [clients[0].session, clients[1].session]);
    assert_eq!(stats(&bench, 2).local_sessions, 2);
    let id = bench.greet(2, 3, clients[0].resumption());
    bench.settle();
    assert!(matches!(&bench.hear(id)[..], [ClientOutput::Connected(_)]));
    assert_eq!(bench.service(LEADER).tracked_sessions(), 0);
}

#[test]
fn a_period_that_ends_leaves_nothing_of_its_clients() {
    let mut bench = Bench::new(2);
    let client = bench.connect(2, 1);
    assert!(bench.ask(&client, 1, exists("/", true)).is_ok());
    bench.session_ticks(1);
    assert!(bench.ask(&client, 2, Request::Ping).is_ok());
    bench.greet(2, 2, greeting());
    bench.servers.get_mut(&2).unwrap().0.local_sessions = true;
    bench.greet(2, 3, greeting());
    bench.at(2, |service, env| service.end(env));
    let ended = bench.service(2).clone();
    let fresh = Service::new(ended.tree.clone(), ended.applied);
    let expected = Service {
        // What must not be given out twice, and what is no client's.
        periods: ended.periods,
        sessions_made: ended.sessions_made,
        tickets: ended.tickets,
        clock: ended.clock.clone(),
        digests: ended.digests.clone(),
        ..fresh
    };
    assert_eq!(ended, expected);
}
