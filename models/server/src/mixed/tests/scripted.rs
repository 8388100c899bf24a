//! Tests of one keepright server against scripted ZooKeeper servers.

use super::keepright::{Effect, Keepright, Stimulus};
use super::world::Setup;
use crate::mixed::payload::Zxids;
use crate::mixed::zookeeper::{Disk, ZooKeeper};
use keepright_service::migration::{Event, Link, Notification, Output, Packet, PeerState, Problem};
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_wire::members::VersionedList;
use keepright_zab::{Entry, Facts, Fitness, Message, PeerRole, Snapshot, StateSummary, Timer};
use std::sync::Arc;

const ID: ServerId = ServerId(1);
const PEER: ServerId = ServerId(2);
const LEADER: ServerId = ServerId(3);
const EPOCH: Epoch = Epoch(2);

fn zxid(epoch: u32, counter: u32) -> Zxid {
    Zxid::new(Epoch(epoch), counter)
}

fn proposal(epoch: u32, counter: u32) -> Packet<Zxids> {
    let zxid = zxid(epoch, counter);
    Packet::Proposal(Entry { zxid, txn: () })
}

/// A keepright server, and everything that it has done.
struct Script {
    setup: Setup,
    server: Keepright,
    effects: Vec<Effect>,
}

impl Script {
    /// Starts a server with one transaction.
    fn start() -> Self {
        let zookeeper = ZooKeeper {
            voters: (1..=3).map(ServerId).collect(),
            elects: true,
            snap: false,
            epoch_first: false,
        };
        let setup = Setup::new(zookeeper);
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
        script
    }

    /// Starts a server, and connects it to the leader.
    fn connect() -> Self {
        let mut script = Self::start();
        script.notify(LEADER, PeerState::Leading);
        script.handle(Event::Connected(LEADER));
        script
    }

    /// Starts a server, and lets it accept the leader's epoch.
    fn join() -> Self {
        let mut script = Self::connect();
        script.receive(vec![Packet::LeaderInfo(EPOCH)]);
        script
    }

    fn stimulate(&mut self, stimulus: Stimulus) {
        let effects = self.server.handle(ID, &self.setup.zab, stimulus);
        self.effects.extend(effects);
    }

    fn finish_saves(&mut self) {
        while !self.server.saves.is_empty() {
            self.stimulate(Stimulus::Saved);
        }
    }

    fn handle(&mut self, event: Event<Zxids>) {
        self.stimulate(Stimulus::Gateway(event));
        self.finish_saves();
    }

    /// Returns the packets that the server has sent since the last call.
    fn take_sent(&mut self) -> Vec<Packet<Zxids>> {
        let sent = self.effects.drain(..).filter_map(|it| match it {
            Effect::Gateway(Output::Send(_, packet)) => Some(packet),
            _ => None,
        });
        sent.collect()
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

    /// Delivers a status of a LOOKING keepright server. Its facts are this server's after `change`.
    fn receive_status(&mut self, change: impl FnOnce(&mut Facts)) {
        let mut status = self.setup.zab.status(ID, &self.server.zab);
        status.role = PeerRole::Looking(None);
        status.fitness = Fitness::Unable;
        status.is_serving = false;
        change(&mut status.facts);
        self.handle(Event::Peer(PEER, Message::Status(status.into())));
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

#[test]
fn learner_reports_the_latest_epoch_of_any_voter() {
    let mut script = Script::start();
    script.receive_status(|it| it.accepted_epoch = Epoch(9));
    script.notify(LEADER, PeerState::Leading);
    script.handle(Event::Connected(LEADER));
    let info = Packet::Info {
        id: ID,
        accepted_epoch: Epoch(9),
        is_observer: false,
    };
    assert_eq!(script.take_sent(), [info]);
}

#[test]
fn learner_sends_its_list_to_a_peer_with_other_voters() {
    for is_outdated in [false, true] {
        let mut script = Script::join();
        script.receive(vec![
            Packet::Diff,
            Packet::NewLeader(EPOCH, None),
            Packet::UpToDate,
        ]);
        script.receive_status(|it| {
            if is_outdated {
                it.voter_info.now.voters.remove(LEADER);
            }
        });
        script.effects.clear();
        script.handle(Event::Poll);
        let notifies = |it: &Effect| matches!(it, Effect::Gateway(Output::Notify(PEER, _)));
        assert_eq!(script.effects.iter().any(notifies), is_outdated);
    }
}

#[test]
fn learner_reports_each_fact_once_it_is_durable() {
    use Packet::{Ack, AckEpoch, Diff, LeaderInfo, NewLeader};
    let promise = AckEpoch {
        current_epoch: Some(Epoch(1)),
        last_zxid: zxid(1, 1),
    };
    let mut script = Script::connect();
    script.take_sent();
    for (packets, responses) in [
        (vec![LeaderInfo(EPOCH)], vec![promise]),
        (vec![Diff, NewLeader(EPOCH, None)], vec![Ack(zxid(2, 0))]),
        (
            vec![proposal(2, 1), proposal(2, 2)],
            vec![Ack(zxid(2, 1)), Ack(zxid(2, 2))],
        ),
    ] {
        for packet in packets {
            let event = Event::Received(Link::Leader(LEADER), packet);
            script.stimulate(Stimulus::Gateway(event));
        }
        assert_eq!(script.take_sent(), []);
        script.finish_saves();
        assert_eq!(script.take_sent(), responses);
    }
}

#[test]
fn fuzzy_snapshot_is_stored_exactly_and_committed_only_by_uptodate() {
    let last = zxid(1, 3);
    let all = vec![zxid(1, 1), zxid(1, 2), last];
    let fuzzy = Snapshot {
        zxid: zxid(1, 2),
        state: all.clone(),
    };
    let mut script = Script::join();
    script.receive(vec![
        Packet::Snap(Arc::new(fuzzy)),
        proposal(1, 3),
        Packet::Commit(last),
        Packet::NewLeader(EPOCH, None),
        Packet::Ping(last),
    ]);
    assert_eq!(script.server.disk.snapshot, last);
    assert_eq!(script.server.disk.log, all);
    assert_eq!(script.server.zab.committed(), Zxid::ZERO);
    script.receive(vec![Packet::UpToDate]);
    assert_eq!(script.server.zab.committed(), last);
}

#[test]
fn leader_resigns_if_a_zookeeper_follower_is_ahead() {
    let id = ServerId(2);
    for (last_zxid, stays) in [(zxid(1, 1), true), (zxid(1, 2), false)] {
        let mut script = Script::start();
        let info = Packet::Info {
            id,
            accepted_epoch: Epoch(1),
            is_observer: false,
        };
        script.handle(Event::Received(Link::Follower(id), info));
        script.stimulate(Stimulus::Timeout(Timer::Finalize));
        script.finish_saves();
        assert_eq!(script.take_sent(), [Packet::LeaderInfo(EPOCH)]);
        let promise = Packet::AckEpoch {
            current_epoch: Some(Epoch(1)),
            last_zxid,
        };
        script.handle(Event::Received(Link::Follower(id), promise));
        assert_eq!(script.server.zab.is_leading(), stays);
    }
}

#[test]
fn learner_responds_once_to_a_server_that_does_not_list_it() {
    let mut script = Script::join();
    script.receive(vec![
        Packet::Diff,
        Packet::NewLeader(EPOCH, None),
        Packet::UpToDate,
    ]);
    script.setup.list = VersionedList::parse("server.3=host3:1:2").unwrap();
    // A new connection gets its first response at once.
    script.notify(PEER, PeerState::Looking);
    for _ in 0..2 {
        script.effects.clear();
        script.notify(PEER, PeerState::Looking);
        for _ in 0..5 {
            script.handle(Event::Poll);
        }
        let responds = |it: &&Effect| matches!(it, Effect::Gateway(Output::Notify(PEER, _)));
        assert_eq!(script.effects.iter().filter(responds).count(), 1);
    }
}

#[test]
fn server_that_is_no_voter_stays_connected_until_the_leader_resigns() {
    let outsider = ServerId(4);
    let connect = |script: &mut Script, id| {
        let info = Packet::Info {
            id,
            accepted_epoch: Epoch(1),
            is_observer: false,
        };
        script.handle(Event::Received(Link::Follower(id), info));
    };
    let is_closed = |script: &Script| {
        let link = Link::Follower(outsider);
        let closes = |it: &Effect| matches!(it, Effect::Gateway(Output::Close(it)) if *it == link);
        script.effects.iter().any(closes)
    };
    let mut script = Script::start();
    connect(&mut script, PEER);
    script.stimulate(Stimulus::Timeout(Timer::Finalize));
    script.finish_saves();
    script.take_sent();
    connect(&mut script, outsider);
    assert!(script.server.zab.is_leading() && !is_closed(&script));
    assert_eq!(script.take_sent(), []);
    script.handle(Event::Closed(Link::Follower(PEER)));
    assert!(!script.server.zab.is_leading() && is_closed(&script));
}

#[test]
fn server_does_not_lead_after_zookeeper_has_listed_other_voters() {
    for agrees in [true, false] {
        let mut script = Script::start();
        script.server.gateway = script.setup.gateway(false);
        if !agrees {
            script.setup.list = VersionedList::parse("server.3=host3:1:2").unwrap();
        }
        script.notify(LEADER, PeerState::Looking);
        script.handle(Event::Disconnected(LEADER));
        assert_eq!(script.setup.zab.may_lead(ID, &script.server.zab), agrees);
    }
}
