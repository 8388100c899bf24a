//! Scenarios in which the ensemble loses its leader.
//!
//! The network returns no ICMP errors, as behind a firewall. Clients write continuously, and
//! failover must not take as long as `syncLimit`.
//!
//! Spec: `spec/verification/simulation.md` and `spec/server/server.md`.

use super::super::faults::FaultKind;
use super::super::foreign::ATTACKER;
use super::super::machine::{Machine, line};
use super::super::sockets::Sockets;
use super::super::{CLIENTS, Settings, World};
use super::{SECOND, SOON};
use crate::promises::client::Workload;
use keepright_server::peer::link_layer::LinkLayer;
use keepright_service::PeerMsg;
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, ServerId};
use keepright_wire::jute::Request;
use keepright_zab::Message;
use std::time::{Duration, Instant};

/// The longest acceptable interval without an acknowledged write.
const OUTAGE: Duration = SECOND;
/// The downtime of a process that is restarted immediately.
const RESTART: Duration = Duration::from_millis(20);

/// The leader is killed.
pub fn killed(world: &mut World) {
    lose_leader(world, World::kill);
}

/// The leader is killed and restarts before any follower notices.
pub fn killed_and_back(world: &mut World) {
    lose_leader(world, |world, leader| {
        world.kill(leader);
        world.advance(RESTART);
        world.start(leader);
    });
}

/// The leader is stopped with SIGTERM and restarts immediately.
pub fn stopped_and_back(world: &mut World) {
    lose_leader(world, restart);
}

/// The leader pauses for longer than `syncLimit`.
pub fn hangs(world: &mut World) {
    lose_leader(world, |world, leader| {
        world.inject_fault(FaultKind::Pause, leader, 3 * SOON)
    });
}

/// The leader can send, but receives nothing.
pub fn cannot_receive(world: &mut World) {
    lose_leader(world, |world, leader| {
        world
            .network
            .cut
            .extend((1..=3).map(|other| (other, leader)))
    });
}

/// The leader can receive, but its messages are lost.
pub fn cannot_send(world: &mut World) {
    lose_leader(world, silence);
}

/// A reconfiguration removes the leader.
pub fn removed(world: &mut World) {
    lose_leader(world, |world, leader| {
        world.reconfigure(String::new(), leader.to_string())
    });
}

/// A reconfiguration makes the leader an observer.
pub fn demoted(world: &mut World) {
    lose_leader(world, |world, leader| {
        world.reconfigure(line(leader, true), String::new())
    });
}

/// Each server restarts as soon as the previous one serves again.
pub fn rolling_restart(world: &mut World) {
    world.direct_clients(Workload::Writes, None);
    let since = world.now;
    for sid in world.sids() {
        restart(world, sid);
        world.within(12 * SOON, "a restarted server serves", |world| {
            world.machines[&sid].serves()
        });
    }
    check_outage(world, since, OUTAGE);
}

/// All messages from a follower are lost. It cannot forward writes, so it must stop serving.
pub fn follower_cannot_send(world: &mut World) {
    let [sid, _] = world.followers();
    silence(world, sid);
    world.within(
        6 * SOON,
        "a follower whose messages are lost has stopped serving",
        |world| !world.machines[&sid].serves(),
    );
}

/// While a member is down, a new server joins and becomes the leader. The member must find it after
/// restarting.
pub fn unknown(world: &mut World) {
    let leader = world.leader();
    let [sid, _] = world.followers();
    world.direct_clients(Workload::Writes, Some(leader));
    world.stop(sid);
    let new = world.add_member();
    world.advance(SECOND);
    world.ask(
        CLIENTS,
        Request::MoveLeader {
            to: Some(ServerId(u64::from(new))),
        },
    );
    world.within(SOON, "the new member leads", |world| {
        world.machines[&new].leads()
    });
    world.advance(SECOND);
    world.start(sid);
    world.within(
        6 * SOON,
        "a member serves that did not know its leader",
        |world| world.machines[&sid].serves(),
    );
}

/// While a follower is down, an attacker without the key connects with its id and announces a later
/// accepted epoch. The leader must not receive that message.
pub fn forged_datagram(world: &mut World) {
    let leader = ServerId(u64::from(world.leader()));
    let [sid, _] = world.followers();
    world.kill(sid);
    world.advance(SECOND);
    let epoch = world.oracle.epoch();
    let accepted_epoch = Epoch(epoch.0 + 1);
    let lie = PeerMsg::Zab(Message::FollowerInfo(keepright_zab::FollowerInfo::new(
        accepted_epoch,
    )));
    let root = world.root.path();
    let members = world.settings.initial_members();
    let root = root.join("attacker");
    let config = Machine::new(sid, &Settings::PLAIN, members, &root, None, world.now).configure();
    let transport = keepright_server::runtime::setup::transport(&config, 1, [0; 32]);
    let mut forger = LinkLayer::new(transport.expect("no credentials are configured"));
    let hosts = [leader, ServerId(u64::from(sid))].map(|id| (id, String::new()));
    forger.transport().set_members(hosts.into());
    let mut sockets = Sockets::default();
    sockets.set_peers([leader].into_iter());
    for _ in 0..200 {
        let now = world.now;
        sockets.resolve(now, &mut forger.transport(), &world.routes);
        for (route, bytes) in world.intercepted.drain(..) {
            sockets.receive(now, &mut forger.transport(), route, &bytes);
        }
        forger.send(leader, &lie);
        forger.transmit(now, ServerSet::of(leader), |batch| sockets.send(&batch));
        for sent in sockets.sent.drain(..) {
            world.send_datagram(ATTACKER, sent);
        }
        world.advance(Duration::from_millis(5));
    }
    world.advance(SECOND);
    if world.oracle.epoch() != epoch {
        world.fail("a forged datagram has ended the leader's epoch".to_owned());
    }
}

pub fn restart(world: &mut World, sid: u8) {
    world.stop(sid);
    world.advance(RESTART);
    world.start(sid);
}

fn silence(world: &mut World, sid: u8) {
    world.network.cut.extend((1..=3).map(|other| (sid, other)));
}

/// Applies `act` to the leader while all clients write through a follower. Checks the outage, and
/// that no client loses its connection.
fn lose_leader(world: &mut World, act: impl FnOnce(&mut World, u8)) {
    let leader = world.leader();
    let [follower, _] = world.followers();
    world.direct_clients(Workload::Writes, Some(follower));
    let connections = |world: &World| Vec::from_iter(world.clients.iter().map(|it| it.stream));
    let since = world.now;
    let before = connections(world);
    act(world, leader);
    check_outage(world, since, OUTAGE);
    if connections(world) != before {
        world.fail("a client of a follower has lost its connection".to_owned());
    }
}

/// Checks that writes resume, and that no gap between acknowledgements after `since` exceeds
/// `limit`.
pub fn check_outage(world: &mut World, since: Instant, limit: Duration) {
    world.advance(2 * limit);
    world.await_responses("writes are acknowledged again");
    let latencies = world.clients.iter().flat_map(|client| &client.took);
    let mut moments: Vec<Instant> = latencies
        .map(|(sent, took)| since.max(*sent + *took))
        .collect();
    moments.sort();
    let longest = moments.windows(2).map(|pair| pair[1] - pair[0]).max();
    let longest = longest.unwrap_or_default();
    world.note(|| format!("longest interval without a response: {longest:.2?}"));
    if longest > limit {
        world.fail(format!("no write is acknowledged for {longest:.1?}"));
    }
}
