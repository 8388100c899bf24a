//! Compares the ZooKeeper actor with recordings of real servers.
//!
//! `tests/system/migration/test_recordings.py` runs a script on three real servers, and records the
//! packets on each connection after each command. The actor must send the same packets for the same
//! script.

use super::world::{Channel, Internal, Run, Server, Setup, World};
use crate::mixed::payload::Zxids;
use crate::mixed::zookeeper::{Disk, ZooKeeper};
use keepright_service::migration::Packet;
use keepright_types::ServerId;
use keepright_types::small::VecMap;
use std::rc::Rc;

const SERVERS: [ServerId; 3] = [ServerId(1), ServerId(2), ServerId(3)];

/// Describes a packet with ZooKeeper's name for it.
fn describe_packet(packet: &Packet<Zxids>) -> String {
    match packet {
        Packet::Info { accepted_epoch, .. } => format!("FOLLOWERINFO {accepted_epoch}"),
        Packet::LeaderInfo(epoch) => format!("LEADERINFO {epoch}"),
        Packet::AckEpoch {
            current_epoch,
            last_zxid,
        } => {
            let epoch = current_epoch.map_or(-1, |epoch| i64::from(epoch.0));
            format!("ACKEPOCH {epoch} {last_zxid}")
        }
        Packet::Diff => "DIFF".to_owned(),
        Packet::Trunc(zxid) => format!("TRUNC {zxid}"),
        Packet::Snap(snapshot) => format!("SNAP {}", snapshot.zxid),
        Packet::NewLeader(epoch, _) => format!("NEWLEADER {epoch}"),
        Packet::UpToDate => "UPTODATE".to_owned(),
        Packet::Ack(zxid) => format!("ACK {zxid}"),
        Packet::Proposal(entry) => format!("PROPOSAL {}", entry.zxid),
        Packet::Inform(entry) => format!("INFORM {}", entry.zxid),
        Packet::Commit(zxid) => format!("COMMIT {zxid}"),
        Packet::Ping(_) => "PING".to_owned(),
        Packet::Sync => "SYNC".to_owned(),
    }
}

/// Runs the commands of a recording, and returns them with the packets that the actor sends.
fn replay(recording: &str, epoch_first: bool) -> String {
    let zookeeper = ZooKeeper {
        voters: SERVERS.into_iter().collect(),
        elects: false,
        snap: false,
        epoch_first,
    };
    let setup = Setup::new(zookeeper);
    let mut world = World::default();
    world.servers = SERVERS
        .map(|id| (id, Rc::new(Server::Down(Disk::default()))))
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
