//! Tests of one keepright server against scripted ZooKeeper servers.

use crate::keepright::{Effect, Keepright, Stimulus, Zxids};
use crate::world::Setup;
use crate::zookeeper::{Disk, ZooKeeper};
use migration::{Event, Link, Notification, Output, Packet, PeerState, Problem};
use types::{Epoch, ServerId, Zxid};
use zab::{Entry, StateSummary};

const ID: ServerId = ServerId(1);
const LEADER: ServerId = ServerId(3);
const EPOCH: Epoch = Epoch(2);

fn zxid(epoch: u32, counter: u32) -> Zxid {
    Zxid::new(Epoch(epoch), counter)
}

/// A keepright server, and everything that it has done.
struct Script {
    setup: Setup,
    server: Keepright,
    effects: Vec<Effect>,
}

impl Script {
    /// Starts a server with one transaction, and lets it accept the leader's epoch.
    fn join() -> Self {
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
        let (server, effects) = Keepright::start(ID, &setup.zab, disk);
        let mut script = Self {
            setup,
            server,
            effects,
        };
        script.handle(Event::Poll);
        script.notify(LEADER, PeerState::Leading);
        script.handle(Event::Connected(LEADER));
        script.receive(vec![Packet::LeaderInfo(EPOCH)]);
        script
    }

    fn handle(&mut self, event: Event<Zxids>) {
        let mut next = Some(Stimulus::Gateway(event));
        while let Some(stimulus) = next {
            let effects = self.server.handle(ID, &self.setup.zab, None, stimulus);
            self.effects.extend(effects);
            next = (!self.server.saves.is_empty()).then_some(Stimulus::Saved);
        }
    }

    /// Delivers a notification in which `leader` names itself.
    fn notify(&mut self, leader: ServerId, state: PeerState) {
        let notification = Notification {
            state,
            leader,
            summary: StateSummary {
                current_epoch: EPOCH,
                last_zxid: zxid(1, 1),
            },
            round: 1,
        };
        self.handle(Event::Notified(
            leader,
            notification,
            self.setup.list.clone(),
        ));
    }

    fn receive(&mut self, packets: Vec<Packet<Zxids>>) {
        for packet in packets {
            self.handle(Event::Received(Link::Leader(LEADER), packet));
        }
    }

    fn last_dialed(&self) -> Option<ServerId> {
        self.effects.iter().rev().find_map(|it| match it {
            Effect::Gateway(Output::Dial(id)) => Some(*id),
            _ => None,
        })
    }
}

/// Sends `packets` to a server with one transaction. Returns its log, and whether it has warned.
fn synchronize(packets: Vec<Packet<Zxids>>) -> (Vec<Zxid>, bool) {
    let mut script = Script::join();
    script.receive(packets);
    let warns = |it: &Effect| matches!(it, Effect::Gateway(Output::Warn(Problem::Incomplete(_))));
    (script.server.disk.log, script.effects.iter().any(warns))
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

#[test]
fn server_that_has_reached_a_winner_does_not_return_to_its_former_leader() {
    let winner = ServerId(2);
    for has_reached in [false, true] {
        let mut script = Script::join();
        script.receive(vec![
            Packet::Diff,
            Packet::NewLeader(EPOCH, None),
            Packet::UpToDate,
        ]);
        script.handle(Event::Closed(Link::Leader(LEADER)));
        script.notify(winner, PeerState::Looking);
        assert_eq!(script.last_dialed(), Some(winner));
        if has_reached {
            script.handle(Event::Connected(winner));
        }
        script.notify(LEADER, PeerState::Leading);
        let expected = if has_reached { winner } else { LEADER };
        assert_eq!(script.last_dialed(), Some(expected));
    }
}
