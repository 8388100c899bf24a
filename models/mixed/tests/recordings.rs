//! Compares the ZooKeeper actor with recordings of real servers.
//!
//! `tests/system/migration/test_recordings.py` runs a script on three real servers, and records the
//! packets on each connection after each command. The actor must send the same packets for the same
//! script.

use crate::explain::describe_packet;
use crate::model::SERVERS;
use crate::shared::Shared;
use crate::world::{Channel, Internal, Run, Server, Setup, World};
use crate::zookeeper::{Disk, ZooKeeper};
use types::ServerId;
use types::small::VecMap;

/// Runs the commands of a recording, and returns them with the packets that the actor sends.
fn replay(recording: &str, epoch_first: bool) -> String {
    let zookeeper = ZooKeeper {
        voters: SERVERS.into_iter().collect(),
        elects: false,
        snap: false,
        epoch_first,
    };
    let setup = Setup::new(zookeeper, None);
    let mut world = World::default();
    world.servers = SERVERS
        .map(|id| (id, Shared::new(Server::Down(Disk::default()))))
        .into();
    let mut run = Run::new(&setup, &mut world);
    let mut text = String::new();
    for command in recording.lines().filter(|line| !line.starts_with(' ')) {
        let mut words = command.split(' ');
        let verb = words.next().unwrap();
        let ids = Vec::from_iter(words.filter_map(|it| it.parse().ok()).map(ServerId));
        match verb {
            // The first server is the leader that the real servers have elected.
            "start" => {
                for &id in &ids {
                    if let Server::Down(disk) = (*run.world.servers[&id]).clone() {
                        run.start(id, disk, false);
                        run.assign(id, ids[0]);
                    }
                }
            }
            "write" | "lose" => run.write(ids[0]),
            "stop" => ids.iter().for_each(|id| drop(run.crash(*id))),
            _ => assert_eq!(verb, "#"),
        }
        let is_allowed = |step: &Internal| verb != "lose" || matches!(step, Internal::Work(_));
        while let Some(step) = { run.world.internal_steps().find(is_allowed) } {
            run.take(step);
        }
        let mut sent = VecMap::<Channel, Vec<String>>::new();
        for (channel, packet) in run.packets.drain(..) {
            sent.entry(channel)
                .or_default()
                .push(describe_packet(&packet));
        }
        text += &format!("{command}\n");
        for ((from, to, _), packets) in sent {
            text += &format!("  {from} to {to}: {}\n", packets.join(", "));
        }
    }
    text
}

/// Sorts the ACKs of each line, because ZooKeeper sends them from two threads.
fn normalize(text: &str) -> Vec<Vec<&str>> {
    let lines = text
        .lines()
        .map(|line| Vec::from_iter(line.split([',', ':'])));
    let sorted = lines.map(|mut packets| {
        packets.sort_by_key(|it| it.starts_with(" ACK ").then_some(*it));
        packets
    });
    sorted.collect()
}

#[test]
fn actor_sends_the_packets_of_both_releases() {
    let recordings = [
        (include_str!("zookeeper-3.9.txt"), false),
        (include_str!("zookeeper-3.8.txt"), true),
    ];
    for (recording, epoch_first) in recordings {
        let [own, other] = [epoch_first, !epoch_first].map(|it| replay(recording, it));
        let expected = normalize(recording);
        assert!(normalize(&own) == expected, "the actor sends:\n{own}");
        assert!(normalize(&other) != expected, "the releases differ");
    }
}
