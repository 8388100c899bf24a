//! Incidents in which a leader is lost. No host says here that nobody listens, as behind a firewall.
//!
//! Spec: `spec/11-simulation.md`, "Past faults"; `spec/6-server.md`, "Links". Clients write all the time, and must not wait for syncLimit.

use super::super::client::Habit;
use super::super::machine::{address, line};
use super::super::turmoil::Kind;
use super::super::{CLIENTS, World};
use super::{SECOND, SOON};
use jute::Request;
use peer::encoding::encode;
use peer::transport::Transport;
use service::PeerMsg;
use std::time::{Duration, Instant};
use types::{Epoch, ServerId};
use zab::Message;

/// For how long no write may be acknowledged.
const OUTAGE: Duration = SECOND;
/// How long a process is gone that is restarted at once.
const RESTART: Duration = Duration::from_millis(20);

/// It is killed.
pub fn killed(world: &mut World) {
    lose_leader(world, World::kill);
}

/// It is killed, and back before anybody has missed it.
pub fn killed_and_back(world: &mut World) {
    lose_leader(world, |world, leader| {
        world.kill(leader);
        world.go(RESTART);
        world.start(leader);
    });
}

/// The same by SIGTERM.
pub fn stopped_and_back(world: &mut World) {
    lose_leader(world, restart);
}

/// It stands still for longer than syncLimit.
pub fn hangs(world: &mut World) {
    lose_leader(world, |world, leader| {
        world.strike_at(Kind::Pause, leader, 3 * SOON)
    });
}

/// It hears nobody.
pub fn deaf(world: &mut World) {
    lose_leader(world, |world, leader| {
        world
            .network
            .cut
            .extend((1..=3).map(|other| (other, leader)))
    });
}

/// Nobody hears it.
pub fn unheard(world: &mut World) {
    lose_leader(world, silence);
}

/// It is no member any more.
pub fn removed(world: &mut World) {
    lose_leader(world, |world, leader| {
        world.reconfigure(String::new(), leader.to_string())
    });
}

/// It is made an observer.
pub fn demoted(world: &mut World) {
    lose_leader(world, |world, leader| {
        world.reconfigure(line(leader, true), String::new())
    });
}

/// Each server is restarted as soon as the one before it serves.
pub fn rolling_restart(world: &mut World) {
    world.direct_clients(Habit::Writes, None);
    let since = world.now;
    for sid in world.sids() {
        restart(world, sid);
        world.within(12 * SOON, "a restarted server serves", |world| {
            world.machines[&sid].serves()
        });
    }
    check_outage(world, since);
}

/// Nobody hears a follower. It can serve no write, and must not say that it serves.
pub fn follower_unheard(world: &mut World) {
    let [sid, _] = world.followers();
    silence(world, sid);
    world.within(
        6 * SOON,
        "a follower that nobody hears has stopped serving",
        |world| !world.machines[&sid].serves(),
    );
}

/// A member is down while a server is added, which leads when it is back.
pub fn unknown(world: &mut World) {
    let (leader, [sid, _]) = (world.leader(), world.followers());
    world.direct_clients(Habit::Writes, Some(leader));
    world.stop(sid);
    let new = world.add_member();
    world.go(SECOND);
    world.ask(
        CLIENTS,
        Request::MoveLeader {
            to: Some(ServerId(new)),
        },
    );
    world.within(SOON, "the new member leads", |world| {
        world.machines[&new].leads()
    });
    world.go(SECOND);
    world.start(sid);
    world.within(
        6 * SOON,
        "a member serves that has not heard of its leader",
        |world| world.machines[&sid].serves(),
    );
}

/// Somebody without the key says from the address of a follower that it has accepted a later epoch.
pub fn deceived(world: &mut World) {
    let (leader, [sid, _]) = (world.leader(), world.followers());
    let (now, epoch) = (world.now, world.chronicle.epoch());
    let accepted_epoch = Epoch(epoch.0 + 1);
    let lie = encode(&PeerMsg::Zab(Message::FollowerInfo(zab::FollowerInfo {
        accepted_epoch,
    })));
    let mut forger = Transport::new(ServerId(sid), 0, false);
    forger.set_address(ServerId(leader), address(leader));
    forger.send(now, ServerId(leader), None, lie.expect("it is short"));
    forger.transmit(now, |_, datagram| {
        world.on_datagram(sid, leader, datagram.to_vec(), false)
    });
    world.go(SOON);
    if world.chronicle.epoch() != epoch {
        world.fail("a forged datagram has ended the leader's epoch".to_owned());
    }
}

fn restart(world: &mut World, sid: u8) {
    world.stop(sid);
    world.go(RESTART);
    world.start(sid);
}

fn silence(world: &mut World, sid: u8) {
    world.network.cut.extend((1..=3).map(|other| (sid, other)));
}

/// Something happens to the leader while all clients write to a follower.
fn lose_leader(world: &mut World, act: impl FnOnce(&mut World, u8)) {
    let (leader, [follower, _]) = (world.leader(), world.followers());
    world.direct_clients(Habit::Writes, Some(follower));
    let since = world.now;
    act(world, leader);
    check_outage(world, since);
}

/// Writes are acknowledged again, and there was no long time without one since that moment.
fn check_outage(world: &mut World, since: Instant) {
    world.go(2 * OUTAGE);
    world.await_answers("writes are acknowledged again");
    let answers = world.clients.iter().flat_map(|client| &client.took);
    let mut moments: Vec<Instant> = answers
        .map(|(sent, took)| since.max(*sent + *took))
        .collect();
    moments.sort();
    let longest = moments.windows(2).map(|pair| pair[1] - pair[0]).max();
    let longest = longest.unwrap_or_default();
    world.note(|| format!("the longest time without an answer: {longest:.2?}"));
    if longest > OUTAGE {
        world.fail(format!("no write is acknowledged for {longest:.1?}"));
    }
}
