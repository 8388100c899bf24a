//! Tests that a keepright server keeps its history if a ZooKeeper leader omits transactions.

use crate::keepright::{Effect, Keepright, Stimulus, Zxids};
use crate::world::Setup;
use crate::zookeeper::{Disk, ZooKeeper};
use migration::{Event, Link, Notification, Output, Packet, PeerState, Problem};
use types::{Epoch, ServerId, Zxid};
use zab::{Entry, StateSummary};

const LEADER: ServerId = ServerId(3);
const EPOCH: Epoch = Epoch(2);

fn zxid(epoch: u32, counter: u32) -> Zxid {
    Zxid::new(Epoch(epoch), counter)
}

/// Sends `packets` to a server with one transaction. Returns its log, and whether it has warned.
fn synchronize(packets: Vec<Packet<Zxids>>) -> (Vec<Zxid>, bool) {
    let zookeeper = ZooKeeper {
        voters: (1..=3).map(ServerId).collect(),
        elects: true,
        snap: false,
        epoch_first: false,
    };
    let setup = Setup::new(zookeeper, None);
    let disk = Disk {
        accepted: Epoch(1),
        current: Epoch(1),
        log: vec![zxid(1, 1)],
        ..Disk::default()
    };
    let leading = Notification {
        state: PeerState::Leading,
        leader: LEADER,
        summary: StateSummary {
            current_epoch: EPOCH,
            last_zxid: Zxid::ZERO,
        },
        round: 1,
    };
    let mut events = vec![
        Event::Poll,
        Event::Notified(LEADER, leading, setup.list.clone()),
        Event::Connected(LEADER),
    ];
    let packets = [Packet::LeaderInfo(EPOCH)].into_iter().chain(packets);
    events.extend(packets.map(|it| Event::Received(Link::Leader(LEADER), it)));
    let id = ServerId(1);
    let (mut server, mut effects) = Keepright::start(id, &setup.zab, disk);
    for event in events {
        effects.extend(server.handle(id, &setup.zab, None, Stimulus::Gateway(event)));
        while !server.saves.is_empty() {
            server.handle(id, &setup.zab, None, Stimulus::Saved);
        }
    }
    let warns = |it: &Effect| matches!(it, Effect::Gateway(Output::Warn(Problem::Incomplete(_))));
    (server.disk.log, effects.iter().any(warns))
}

#[test]
fn history_with_a_gap_is_not_adopted() {
    use Packet::{Commit, Diff, Trunc};
    let new_leader = || Packet::NewLeader(EPOCH, None);
    let proposal = |epoch, counter| {
        let zxid = zxid(epoch, counter);
        Packet::Proposal(Entry { zxid, txn: () })
    };
    let complete = vec![Diff, proposal(1, 2), new_leader(), proposal(2, 1)];
    let all = vec![zxid(1, 1), zxid(1, 2), zxid(2, 1)];
    assert_eq!(synchronize(complete), (all, false));
    for packets in [
        vec![Diff, proposal(1, 3), new_leader()],
        vec![Diff, proposal(1, 2), proposal(2, 2), new_leader()],
        vec![Diff, Commit(zxid(1, 2)), new_leader()],
        vec![Diff, new_leader(), proposal(2, 2)],
        vec![Trunc(Zxid::ZERO), new_leader()],
    ] {
        let found = synchronize(packets.clone());
        assert_eq!(found, (vec![zxid(1, 1)], true), "{packets:?}");
    }
}
