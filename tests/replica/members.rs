//! An ensemble that knows its members: who does what in it, and that others can join while it serves.

use crate::CALM;
use crate::client::greet;
use crate::network::{Bounds, World};
use jute::{Reconfiguration, Request, Response};
use members::Members;
use service::stats::Mode;
use service::{ClientInput, ClientOutput};
use stateright::actor::Id;
use types::{Epoch, ServerId, Zxid};
use znode::AuthId;

const THREE: &str = "server.1=a:1:2;9\nserver.2=b:1:2;9\nserver.3=c:1:2;9\nversion=0";
const JOINING: &str = "server.4=d:1:2:observer;9";

/// Snapshots take the place of nearly all transactions.
const BOUNDS: Bounds = Bounds {
    max_counter: u32::MAX,
    retain: 2,
};

fn three() -> World {
    let members = Members::parse(THREE).expect("a list of three");
    let mut world = World::with_members(1, members, CALM, BOUNDS);
    world.run(1000);
    world
}

fn mode(world: &World, sid: u8) -> Mode {
    let (replica, state) = world.server(sid);
    replica.stats(state).mode
}

/// Says a request, and what comes of it within a second.
fn ask(world: &mut World, sid: u8, id: Id, request: Request) -> Response {
    world.told.clear();
    world.say(sid, id, ClientInput::Request { xid: 1, request });
    world.run(1000);
    let answer = world.told.iter().find_map(|(to, output)| match output {
        ClientOutput::Reply { reply, .. } if *to == id => reply.result.clone().ok(),
        _ => None,
    });
    answer.expect("it is done")
}

fn known(world: &World, sid: u8) -> Vec<u8> {
    let (replica, state) = world.server(sid);
    replica.servers(state).keys().map(|sid| sid.0).collect()
}

#[test]
fn an_observer_that_is_added_joins_and_is_a_member_after_every_restart() {
    let mut world = three();
    let leader = world.leader().expect("they are three");
    let client = Id::from(1 << 32);
    greet(&mut world, leader, client, vec![AuthId::new("super", "")]);
    world.run(200);
    assert_eq!(known(&world, leader), [1, 2, 3]);
    let asked = Reconfiguration {
        joining: JOINING.to_owned(),
        version: -1,
        ..Reconfiguration::default()
    };
    ask(&mut world, leader, client, Request::Reconfig(asked));
    let (replica, state) = world.server(leader);
    assert!(
        replica
            .quorum(state)
            .membership
            .observers
            .contains(ServerId(4))
    );
    let joined = Members::parse(&format!(
        "{}\n{JOINING}\nversion=0",
        THREE.replace("\nversion=0", "")
    ));
    world.add(4, joined.expect("a list of four"));
    // So many transactions that there are snapshots, and the one that has agreed on the members is gone.
    for _ in 0..60 {
        ask(
            &mut world,
            leader,
            client,
            Request::Sync {
                path: Some("/".to_owned()),
            },
        );
    }
    for sid in world.sids() {
        let history = &world.server(sid).1.zab().storage().history;
        assert!(history.start() > Zxid::ZERO, "server {sid} has a snapshot");
    }
    // The files of three of them still say that they are three.
    world.sids().into_iter().for_each(|sid| world.kill(sid));
    world.sids().into_iter().for_each(|sid| world.restart(sid));
    world.run(2000);
    let leader = world.leader().expect("they are back");
    for sid in 1..=4 {
        let expected = match sid {
            4 => Mode::Observer,
            _ if sid == leader => Mode::Leader,
            _ => Mode::Follower,
        };
        assert_eq!(mode(&world, sid), expected, "server {sid}");
        assert_eq!(known(&world, sid), [1, 2, 3, 4], "server {sid}");
        let (replica, state) = world.server(sid);
        let quorum = replica.quorum(state);
        assert!(state.serving() && quorum.has_quorum());
        assert!(
            quorum.membership.observers.contains(ServerId(4)),
            "server {sid}"
        );
    }
    let (replica, state) = world.server(leader);
    assert_eq!(replica.stats(state).synced_followers, 2);
    assert_eq!(replica.stats(state).synced_learners.len(), 3);
}

#[test]
fn who_does_not_serve_yet_does_not_say_that_it_follows_or_leads() {
    let members = Members::parse(THREE).expect("a list of three");
    let mut world = World::with_members(1, members, CALM, BOUNDS);
    let mut has_waited = false;
    for _ in 0..1000 {
        world.run(1);
        for sid in world.sids() {
            let (_, state) = world.server(sid);
            assert_eq!(state.serving(), mode(&world, sid) != Mode::Looking);
            assert!(state.zab().serving() || !state.serving());
            let leader = state.service().leader(ServerId(sid));
            assert_eq!(leader.is_some(), state.serving(), "of its clients");
            has_waited |= state.zab().following().is_some() && !state.serving();
        }
    }
    assert!(
        has_waited
            && world
                .sids()
                .iter()
                .all(|sid| world.server(*sid).1.serving())
    );
}

#[test]
fn a_server_that_is_left_alone_says_that_it_serves_nobody_and_then_reads_alone() {
    let mut world = three();
    let leader = world.leader().expect("they are three");
    let left = 1 + leader % 3;
    let others: Vec<u8> = (1..=3).filter(|sid| *sid != left).collect();
    others.into_iter().for_each(|sid| world.kill(sid));
    world.run(500);
    assert_eq!(mode(&world, left), Mode::Looking);
    let (replica, state) = world.server(left);
    assert!(!state.serving() && !replica.quorum(state).has_quorum());
    world.run(1500);
    assert_eq!(mode(&world, left), Mode::ReadOnly);
}

#[test]
fn a_server_tells_the_epoch_that_it_has_promised_and_the_one_that_it_is_in() {
    let mut world = three();
    let mut storage = world.server(1).1.zab().storage().clone();
    storage.accepted_epoch = Epoch(storage.current_epoch.0 + 5);
    [2, 3].into_iter().for_each(|sid| world.kill(sid));
    world.replace_disk(1, storage.clone());
    let (replica, state) = world.server(1);
    let quorum = replica.quorum(state);
    assert_eq!(quorum.sid, ServerId(1));
    assert_eq!(
        (quorum.accepted_epoch, quorum.current_epoch),
        (storage.accepted_epoch, storage.current_epoch)
    );
}
