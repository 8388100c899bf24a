//! The TCP connections on ZooKeeper's two ports.
//!
//! A connection loses nothing and keeps its order. Its data waits while the link is cut in either
//! direction, or while the recipient is paused.

use super::{Event, World, millis};
use keepright_service::migration;
use keepright_service::migration::{Link, Notification, Output, Packet};
use keepright_service::{PeerMsg, ZooKeeper};
use keepright_types::small::VecMap;
use keepright_wire::members::VersionedList;
use std::collections::VecDeque;
use std::time::Duration;

#[derive(Default)]
pub struct Tcp {
    streams: VecMap<u64, Stream>,
    /// The leader that each machine dials.
    dialing: VecMap<usize, usize>,
    /// The last notification for each sender and recipient. A new connection starts with it.
    notifications: VecMap<(usize, usize), Data>,
}

/// The first end of a connection between quorum ports is the learner's.
struct Stream([End; 2]);

struct End {
    machine: usize,
    /// The name of a connection between quorum ports at this end.
    link: Option<Link>,
    is_open: bool,
    /// The data for this end, with the earliest time of its arrival.
    inbox: VecDeque<(Duration, Data)>,
}

#[derive(Clone)]
pub enum Data {
    /// The flag is whether the sender runs ZooKeeper.
    Notification(Notification, VersionedList, bool),
    Packet(Packet<ZooKeeper>),
    /// The output of the request translator.
    Forwarded(Vec<u8>),
    End,
}

impl World<'_> {
    /// Carries out an action of a gateway or of a ZooKeeper server.
    pub(super) fn act(&mut self, index: usize, output: Output<ZooKeeper>) {
        match output {
            Output::Notify(peer, notification) => {
                let Some(to) = self.index_of(peer) else {
                    return;
                };
                let data = Data::Notification(
                    notification,
                    self.active_list(index),
                    self.machines[index].runs_zookeeper,
                );
                self.tcp.notifications.insert((index, to), data.clone());
                match self.find_end(index, to, None) {
                    Some((number, side)) => self.write(number, side, data),
                    None => self.open_election(index, to),
                }
            }
            Output::Dial(leader) => self
                .tcp
                .dialing
                .extend(Some(index).zip(self.index_of(leader))),
            Output::Send(link, packet) => self.send_on(index, link, Data::Packet(packet)),
            Output::Close(link) => {
                if matches!(link, Link::Leader(_)) {
                    self.tcp.dialing.remove(&index);
                }
                if let Some((number, side)) = self.find_link(index, link) {
                    self.close_end(number, side);
                }
            }
            Output::ToPeer(peer, message) => self.send(index, peer.into(), PeerMsg::Zab(message)),
            Output::Synced(_) | Output::Warn(_) => {}
        }
    }

    pub(super) fn send_on(&mut self, index: usize, link: Link, data: Data) {
        if let Some((number, side)) = self.find_link(index, link) {
            self.write(number, side, data);
        }
    }

    /// Closes the connections of a process that ends.
    pub(super) fn close_streams(&mut self, index: usize) {
        self.tcp.dialing.remove(&index);
        self.tcp.notifications.retain(|(from, _), _| *from != index);
        while let Some((number, side)) = self.find(|own, _| own.machine == index) {
            self.close_end(number, side);
        }
    }

    /// Delivers the data that a fault has delayed, and opens the connections to leaders.
    pub(super) fn update_streams(&mut self) {
        for number in Vec::from_iter(self.tcp.streams.keys().copied()) {
            self.read_stream(number);
        }
        for index in self.indices() {
            let Some(&to) = self.tcp.dialing.get(&index) else {
                continue;
            };
            let leader = &self.machines[to];
            let id = leader.id;
            // ZooKeeper listens only while it leads. The kernel also accepts during a pause.
            let listens = leader.process.is_some() || leader.leader() == Some(id);
            if listens
                && leader.blocked_until <= self.now
                && self.machines[index].is_awake(self.now)
                && !self.network.is_cut(self.now, index, to)
            {
                self.tcp.dialing.remove(&index);
                self.open([
                    (index, Some(Link::Leader(id))),
                    (to, Some(Link::Follower(self.setup.ids[index]))),
                ]);
                self.on_port_event(index, migration::Event::Connected(id));
            }
        }
    }

    pub(super) fn read_stream(&mut self, number: u64) {
        for side in 0..2 {
            while let Some((to, from, link, data)) = self.take_data(number, side) {
                let peer = self.setup.ids[from];
                let event = match (data, link) {
                    (Data::Notification(it, list, is_zookeeper), _)
                        if is_zookeeper || self.machines[to].runs_zookeeper =>
                    {
                        migration::Event::Notified(peer, it, list)
                    }
                    (Data::Notification(_, list, _), _) => migration::Event::Activated(list),
                    (Data::Packet(packet), Some(link)) => migration::Event::Received(link, packet),
                    (Data::Forwarded(bytes), _) => {
                        self.run_zookeeper(to, &mut |process, context| {
                            process
                                .on_forwarded(peer, &bytes, context)
                                .expect("the translator sends valid packets")
                        });
                        continue;
                    }
                    (Data::End, Some(link)) => migration::Event::Closed(link),
                    (Data::End | Data::Packet(_), None) => migration::Event::Disconnected(peer),
                };
                let has_ended = matches!(
                    event,
                    migration::Event::Closed(_) | migration::Event::Disconnected(_)
                );
                // The process must not close or use the next connection in place of this one.
                if has_ended && link.is_none() {
                    self.close_end(number, side);
                }
                self.on_port_event(to, event);
                if has_ended {
                    self.close_end(number, side);
                }
            }
        }
    }

    /// Removes the next data that one end can read now. Also returns its recipient, sender and
    /// link.
    fn take_data(
        &mut self,
        number: u64,
        side: usize,
    ) -> Option<(usize, usize, Option<Link>, Data)> {
        let Stream(ends) = self.tcp.streams.get(&number)?;
        let End {
            machine: to, link, ..
        } = ends[side];
        let from = ends[1 - side].machine;
        let (arrival, _) = ends[side].inbox.front()?;
        let sender = &self.machines[from];
        let can_read = *arrival <= self.now
            && self.machines[to].is_awake(self.now)
            && !self.network.is_cut(self.now, from, to)
            // A machine without power does not end its connections.
            && (sender.is_up() || sender.rejects_datagrams)
            && self.find_end(to, from, link) == Some((number, side));
        let Stream(ends) = self.tcp.streams.get_mut(&number).filter(|_| can_read)?;
        Some((to, from, link, ends[side].inbox.pop_front()?.1))
    }

    fn open_election(&mut self, from: usize, to: usize) {
        if !self.machines[to].is_up() || self.network.is_cut(self.now, from, to) {
            return;
        }
        let number = self.open([(from, None), (to, None)]);
        for (side, key) in [(from, to), (to, from)].into_iter().enumerate() {
            if let Some(data) = self.tcp.notifications.get(&key).cloned() {
                self.write(number, side, data);
            }
        }
    }

    fn open(&mut self, ends: [(usize, Option<Link>); 2]) -> u64 {
        self.sequence += 1;
        let ends = ends.map(|(machine, link)| End {
            machine,
            link,
            is_open: true,
            inbox: VecDeque::new(),
        });
        self.tcp.streams.insert(self.sequence, Stream(ends));
        self.sequence
    }

    fn write(&mut self, number: u64, side: usize, data: Data) {
        let Some(Stream(ends)) = self.tcp.streams.get_mut(&number) else {
            return;
        };
        let network = &mut self.network;
        let mut delay = network.latency(self.now, ends[0].machine, ends[1].machine);
        if self.now < network.degraded_until {
            delay += millis(
                network
                    .rng
                    .below(1 + network.jitter_ms + 10 * network.loss_percent),
            );
        }
        if ends[1 - side].is_open {
            ends[1 - side].inbox.push_back((self.now + delay, data));
            self.schedule(delay, Event::Readable(number));
        }
    }

    fn close_end(&mut self, number: u64, side: usize) {
        self.write(number, side, Data::End);
        if let Some(Stream(ends)) = self.tcp.streams.get_mut(&number) {
            ends[side].is_open = false;
            ends[side].inbox.clear();
            if !ends[1 - side].is_open {
                self.tcp.streams.remove(&number);
            }
        }
    }

    fn find_link(&self, index: usize, link: Link) -> Option<(u64, usize)> {
        self.find(|own, _| own.machine == index && own.link == Some(link))
    }

    fn find_end(&self, index: usize, peer: usize, link: Option<Link>) -> Option<(u64, usize)> {
        self.find(|own, other| (own.machine, other.machine, own.link) == (index, peer, link))
    }

    /// Returns the number and the side of the oldest open end that matches.
    fn find(&self, matches: impl Fn(&End, &End) -> bool) -> Option<(u64, usize)> {
        self.tcp.streams.iter().find_map(|(number, Stream(ends))| {
            let side = (0..2).find(|it| ends[*it].is_open && matches(&ends[*it], &ends[1 - it]))?;
            Some((*number, side))
        })
    }
}
