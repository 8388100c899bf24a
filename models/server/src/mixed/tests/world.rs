//! The servers of both kinds, and the network between them.
//!
//! All channels keep their order. A connection between quorum ports loses the packets in flight to
//! the side that closes it, and the other side notices after it has received the rest.

use super::invariants::Ghost;
use super::keepright::{Effect, Keepright, Stimulus};
use crate::mixed::payload::Zxids;
use crate::mixed::zookeeper::{self, Disk, Msg, Role, ZooKeeper};
use keepright_service::migration::{Event, Gateway, Link, Notification, Output, Packet};
use keepright_service::replica::Restriction;
use keepright_types::quorum::Membership;
use keepright_types::small::{VecMap, VecSet};
use keepright_types::{ServerId, Zxid};
use keepright_wire::members::{VersionedList, ZooKeeperLists};
use keepright_zab::{Message, Zab};
use stateright::actor::{Actor, Command, Out};
use std::borrow::Cow;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

/// The programs that the servers run.
pub struct Setup {
    pub zookeeper: ZooKeeper,
    pub zab: Zab<Zxids>,
    pub list: VersionedList,
}

impl Setup {
    pub fn new(zookeeper: ZooKeeper) -> Self {
        let mut config = keepright_zab::Config::new(Membership::majority(zookeeper.voters.clone()))
            .without(keepright_zab::Feature::ALL);
        config.provisional_snapshots = true;
        config.flow_control = Some(keepright_zab::FlowControl::default());
        let zab = Zab::new(config);
        let lines = zookeeper
            .voters
            .iter()
            .map(|id| format!("server.{id}=host{id}:1:2"));
        let list =
            VersionedList::parse(&Vec::from_iter(lines).join("\n")).expect("the lines are valid");
        Self {
            zookeeper,
            list,
            zab,
        }
    }

    /// Returns a gateway that knows the member list. `reconfig` is the value of `reconfigEnabled`.
    pub fn gateway(&self, reconfig: bool) -> Gateway<Zxids> {
        let mut config = keepright_service::Config::new(ServerId(1), 0, Duration::from_secs(2));
        config.reconfig = reconfig;
        config.lists_in_files = Some(ZooKeeperLists {
            active: self.list.clone(),
            next: None,
        });
        Gateway::new(&config)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(
    clippy::large_enum_variant,
    reason = "the world keeps each server in an `Rc`"
)]
pub enum Server {
    ZooKeeper(zookeeper::State),
    Keepright(Keepright),
    Down(Disk),
}

impl Server {
    pub fn disk(&self) -> &Disk {
        match self {
            Self::ZooKeeper(state) => &state.disk,
            Self::Keepright(Keepright { disk, .. }) | Self::Down(disk) => disk,
        }
    }

    pub fn describe(&self, id: ServerId) -> String {
        let kind = match self {
            Self::ZooKeeper(_) => "ZooKeeper",
            Self::Keepright(_) => "keepright",
            Self::Down(_) => "down",
        };
        let leading = if self.is_leading() { ", leading" } else { "" };
        let serving = self.served().map_or("", |_| ", serving");
        format!("s{id} {kind}{leading}{serving}: {:?}", self.disk())
    }

    pub fn is_keepright(&self) -> bool {
        matches!(self, Self::Keepright(_))
    }

    pub fn is_leading(&self) -> bool {
        match self {
            Self::ZooKeeper(state) => matches!(state.role, Role::Leading(_)),
            Self::Keepright(it) => it.zab.is_leading(),
            Self::Down(_) => false,
        }
    }

    pub fn can_propose(&self) -> bool {
        match self {
            Self::ZooKeeper(state) => matches!(&state.role, Role::Leading(it) if it.is_established),
            Self::Keepright(it) => {
                it.zab.next_zxid().is_some() && it.restriction == Restriction::None
            }
            Self::Down(_) => false,
        }
    }
}

/// The kind of a channel from one server to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lane {
    ToLeader,
    ToLearner,
    Native,
    Election,
}

/// A sender, a recipient and a lane.
pub type Channel = (ServerId, ServerId, Lane);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item {
    Packet(Packet<Zxids>),
    /// The sender has closed the connection.
    End,
    Message(Message<Zxids>),
    Notification(Notification),
}

/// A step of the network or of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Internal {
    /// The server's dialing succeeds.
    Connect(ServerId),
    /// The server's next disk write completes, or its thread takes the next step.
    Work(ServerId),
    Deliver(Channel),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct World {
    pub servers: VecMap<ServerId, Rc<Server>>,
    pub channels: VecMap<Channel, VecDeque<Item>>,
    /// The leader that each learner dials.
    pub dialing: VecMap<ServerId, ServerId>,
    /// The open connections, as learner and leader.
    open: VecSet<(ServerId, ServerId)>,
    pub ghost: Ghost,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    ZooKeeper(zookeeper::Timer),
    Zab(keepright_zab::Timer),
}

impl World {
    pub fn is_open(&self, learner: ServerId, leader: ServerId) -> bool {
        self.open.contains(&(learner, leader))
    }

    /// Returns the enabled internal steps.
    pub fn internal_steps(&self) -> impl Iterator<Item = Internal> {
        // ZooKeeper listens only while it leads, and keepright always does.
        let accepts = |(learner, leader): &(&ServerId, &ServerId)| match &*self.servers[leader] {
            Server::Keepright(_) => !self.servers[learner].is_keepright(),
            other => other.is_leading(),
        };
        let connects = self.dialing.iter().filter(accepts);
        let has_work = |(_, server): &(_, &Rc<Server>)| match &***server {
            Server::ZooKeeper(state) => !state.steps.is_empty(),
            Server::Keepright(it) => !it.saves.is_empty(),
            Server::Down(_) => false,
        };
        let work = self.servers.iter().filter(has_work);
        // A follower's thread reads nothing while it is busy.
        let is_ready = |(_, to, _): &&Channel| match &*self.servers[to] {
            Server::ZooKeeper(it) => it.steps.is_empty() || matches!(it.role, Role::Leading(_)),
            _ => true,
        };
        let deliveries = self.channels.keys().filter(is_ready);
        (connects.map(|(id, _)| Internal::Connect(*id)))
            .chain(deliveries.map(|channel| Internal::Deliver(*channel)))
            .chain(work.map(|(id, _)| Internal::Work(*id)))
    }
}

/// A world while it takes steps.
pub struct Run<'a> {
    pub setup: &'a Setup,
    pub world: &'a mut World,
    /// The timers that servers have set, or cancelled if they have no duration.
    pub timers: Vec<(ServerId, Timer, Option<Duration>)>,
    /// The packets that servers have sent.
    pub packets: Vec<(Channel, Packet<Zxids>)>,
}

impl<'a> Run<'a> {
    pub fn new(setup: &'a Setup, world: &'a mut World) -> Self {
        let (timers, packets) = Default::default();
        Self {
            setup,
            world,
            timers,
            packets,
        }
    }

    pub fn start(&mut self, id: ServerId, disk: Disk, is_keepright: bool) {
        if is_keepright {
            let (server, effects) = Keepright::start(id, &self.setup.zab, disk);
            (self.world.servers).insert(id, Rc::new(Server::Keepright(server)));
            self.carry_out(id, effects);
        } else {
            let mut out = Out::new();
            let state = (self.setup.zookeeper).on_start(id.into(), &Some(disk), &mut out);
            (self.world.servers).insert(id, Rc::new(Server::ZooKeeper(state)));
            self.execute(id, out);
        }
    }

    /// Stops a server, and returns its disk.
    pub fn crash(&mut self, id: ServerId) -> Disk {
        let disk = self.world.servers[&id].disk().clone();
        let down = Rc::new(Server::Down(disk.clone()));
        self.world.servers.insert(id, down);
        self.world.channels.retain(|(from, to, lane), _| {
            *to != id && (*from != id || matches!(lane, Lane::ToLeader | Lane::ToLearner))
        });
        for peer in self.setup.zookeeper.voters.iter() {
            self.close(id, Link::Leader(peer));
            self.close(id, Link::Follower(peer));
            self.stimulate(peer, Stimulus::Gateway(Event::Disconnected(id)));
        }
        disk
    }

    /// Makes a ZooKeeper server leave its role, and lead or follow `leader`.
    pub fn assign(&mut self, id: ServerId, leader: ServerId) {
        self.send_to_actor(id, id, Msg::Elected(leader));
    }

    /// Breaks a connection. The server `id` notices that at once.
    pub fn break_connection(&mut self, id: ServerId, link: Link) {
        self.receive(Self::resolve(id, link).1[1], Item::End);
    }

    pub fn write(&mut self, leader: ServerId) {
        self.stimulate(leader, Stimulus::Zab(keepright_zab::Msg::Propose(vec![()])));
        self.send_to_actor(leader, leader, Msg::Write);
    }

    pub fn take(&mut self, step: Internal) {
        match step {
            Internal::Connect(id) => {
                let leader = self.world.dialing.remove(&id).expect("the server dials");
                self.world.open.insert((id, leader));
                self.stimulate(id, Stimulus::Gateway(Event::Connected(leader)));
                self.send_to_actor(id, leader, Msg::Connect);
            }
            Internal::Work(id) => {
                self.stimulate(id, Stimulus::Saved);
                self.send_to_actor(id, id, Msg::Work);
            }
            Internal::Deliver(channel) => {
                let mut queue = self.world.channels.remove(&channel).unwrap_or_default();
                let item = queue.pop_front().expect("the channel is not empty");
                if !queue.is_empty() {
                    self.world.channels.insert(channel, queue);
                }
                self.receive(channel, item);
            }
        }
    }

    fn receive(&mut self, (from, to, lane): Channel, item: Item) {
        let link = match lane {
            Lane::ToLeader => Link::Follower(from),
            _ => Link::Leader(from),
        };
        if !self.world.servers[&to].is_keepright() {
            return match item {
                Item::Packet(packet) => self.send_to_actor(to, from, Msg::Packet(link, packet)),
                Item::End => self.send_to_actor(to, from, Msg::Close(link)),
                Item::Notification(it) => self.send_to_actor(to, from, Msg::Notify(it)),
                Item::Message(_) => {}
            };
        }

        let event = match item {
            Item::Packet(packet) => Event::Received(link, packet),
            Item::End => Event::Closed(link),
            Item::Message(message) => Event::Peer(from, message),
            Item::Notification(it) => Event::Notified(from, it, self.setup.list.clone()),
        };
        self.stimulate(to, Stimulus::Gateway(event));
    }

    /// Passes an input to the server if it runs keepright.
    pub fn stimulate(&mut self, id: ServerId, stimulus: Stimulus) {
        if let Some(server) = self
            .world
            .servers
            .get_mut(&id)
            .filter(|it| it.is_keepright())
            && let Server::Keepright(server) = Rc::make_mut(server)
        {
            let effects = server.handle(id, &self.setup.zab, stimulus);
            self.carry_out(id, effects);
        }
    }

    /// Passes a message to the server if it runs ZooKeeper.
    fn send_to_actor(&mut self, id: ServerId, from: ServerId, msg: Msg) {
        self.run_zookeeper(id, |actor, state, out| {
            actor.on_msg(id.into(), state, from.into(), msg, out);
        });
    }

    pub fn run_zookeeper(
        &mut self,
        id: ServerId,
        run: impl FnOnce(&ZooKeeper, &mut Cow<zookeeper::State>, &mut Out<ZooKeeper>),
    ) {
        if let Server::ZooKeeper(state) = &*self.world.servers[&id] {
            let mut state = Cow::Borrowed(state);
            let mut out = Out::new();
            run(&self.setup.zookeeper, &mut state, &mut out);
            if let Cow::Owned(state) = state {
                let server = Rc::new(Server::ZooKeeper(state));
                self.world.servers.insert(id, server);
            }
            self.execute(id, out);
        }
    }

    fn execute(&mut self, id: ServerId, out: Out<ZooKeeper>) {
        for command in out {
            match command {
                Command::Send(to, msg) => {
                    let to = ServerId::from_actor(to).expect("the recipient is a server");
                    match msg {
                        Msg::Notify(it) => {
                            self.push((id, to, Lane::Election), Item::Notification(it))
                        }
                        Msg::Connect => drop(self.world.dialing.insert(id, to)),
                        Msg::Packet(link, packet) => self.send(id, link, packet),
                        Msg::Close(link) => self.close(id, link),
                        Msg::Elected(_)
                        | Msg::Listed(_)
                        | Msg::Proposed(_)
                        | Msg::Write
                        | Msg::Work => {}
                    }
                }
                Command::SetTimer(it, time) => {
                    (self.timers).push((id, Timer::ZooKeeper(it), Some(time.start)));
                }
                Command::CancelTimer(it) => self.timers.push((id, Timer::ZooKeeper(it), None)),
                Command::Save(_) | Command::ChooseRandom(..) => {}
            }
        }
    }

    fn carry_out(&mut self, id: ServerId, effects: Vec<Effect>) {
        let is_keepright = |run: &Self, id| {
            run.world
                .servers
                .get(&id)
                .is_some_and(|it| it.is_keepright())
        };
        for effect in effects {
            let output = match effect {
                Effect::Zab(Command::Send(to, keepright_zab::Msg::Peer(message))) => {
                    let to = ServerId::from_actor(to).expect("the recipient is a server");
                    Output::ToPeer(to, message)
                }
                Effect::Zab(Command::SetTimer(it, time)) => {
                    self.timers.push((id, Timer::Zab(it), Some(time.start)));
                    continue;
                }
                Effect::Zab(Command::CancelTimer(it)) => {
                    self.timers.push((id, Timer::Zab(it), None));
                    continue;
                }
                Effect::Zab(_) => continue,
                Effect::Gateway(output) => output,
            };
            match output {
                Output::ToPeer(to, message) if is_keepright(self, to) => {
                    self.push((id, to, Lane::Native), Item::Message(message));
                }
                Output::Notify(to, it) if !is_keepright(self, to) => {
                    self.push((id, to, Lane::Election), Item::Notification(it));
                }
                Output::Dial(leader) => drop(self.world.dialing.insert(id, leader)),
                Output::Send(link, packet) => {
                    (self.world.ghost).on_send(id, self.world.servers[&id].disk(), &packet);
                    self.send(id, link, packet);
                }
                Output::Close(link) => self.close(id, link),
                Output::ToPeer(..) | Output::Notify(..) | Output::Synced(_) | Output::Warn(_) => {}
            }
        }
    }

    /// Returns the connection that `link` names at the server `id`, and the channels in both
    /// directions, starting with the outgoing one.
    fn resolve(id: ServerId, link: Link) -> ((ServerId, ServerId), [Channel; 2]) {
        match link {
            Link::Leader(to) => (
                (id, to),
                [(id, to, Lane::ToLeader), (to, id, Lane::ToLearner)],
            ),
            Link::Follower(to) => (
                (to, id),
                [(id, to, Lane::ToLearner), (to, id, Lane::ToLeader)],
            ),
        }
    }

    fn send(&mut self, id: ServerId, link: Link, packet: Packet<Zxids>) {
        let (connection, [outgoing, incoming]) = Self::resolve(id, link);
        // A leader that has not noticed the end of the previous connection still writes to that
        // one.
        let is_old = |queue: &VecDeque<Item>| queue.contains(&Item::End);
        if self.world.open.contains(&connection)
            && !self.world.channels.get(&incoming).is_some_and(is_old)
        {
            self.packets.push((outgoing, packet.clone()));
            self.push(outgoing, Item::Packet(packet));
        }
    }

    fn close(&mut self, id: ServerId, link: Link) {
        let (connection, [outgoing, incoming]) = Self::resolve(id, link);
        if matches!(link, Link::Leader(to) if self.world.dialing.get(&id) == Some(&to)) {
            self.world.dialing.remove(&id);
        }
        if !self.world.open.contains(&connection) {
            self.world.channels.remove(&incoming);
            return;
        }
        let mut queue = self.world.channels.remove(&incoming).unwrap_or_default();
        // If the learner has connected again, the leader closes only the previous connection.
        if let Some(end) = queue.iter().position(|item| *item == Item::End) {
            queue.drain(..=end);
        } else if !matches!(queue.front(), Some(Item::Packet(Packet::Info { .. }))) {
            self.world.open.remove(&connection);
            return self.push(outgoing, Item::End);
        }
        if !queue.is_empty() {
            self.world.channels.insert(incoming, queue);
        }
    }

    fn push(&mut self, channel: Channel, item: Item) {
        let is_up = |it: &Rc<Server>| !matches!(**it, Server::Down(_));
        if self.world.servers.get(&channel.1).is_some_and(is_up) {
            let queue = self.world.channels.entry(channel).or_default();
            queue.push_back(item);
        }
    }
}

/// Returns whether `zxid` is the start of an epoch, which no transaction has.
pub fn is_start(zxid: Zxid) -> bool {
    zxid.counter() == 0
}
