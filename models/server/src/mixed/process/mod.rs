//! A whole ZooKeeper process for the random explorer: the actor with real transactions, timers,
//! socket timeouts and the leader's handling of forwarded requests. It has no clients of its own.
//!
//! Spec: `spec/server/migration.md`.

mod requests;
mod transactions;

pub use transactions::Transactions;

use crate::mixed::zookeeper::{self, INIT_LIMIT, Learner, Msg, Role, Timer};
use keepright_service::ZooKeeper;
use keepright_service::migration::{Event, Link, Output, Packet, Replay};
use keepright_types::small::VecMap;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_wire::members::ZooKeeperLists;
use keepright_wire::znode;
use keepright_wire::znode::Txn;
use keepright_zab::{Entry, Settings, Storage};
use requests::Pipeline;
use stateright::actor::{Actor, Command, Out};
use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

/// The value of `fastleader.maxNotificationInterval`. With the default, a ZooKeeper server can stay
/// out for a minute after a long partition.
pub const MAX_NOTIFICATION_INTERVAL: Duration = Duration::from_secs(13);
/// The time that a round of notifications adds to that interval.
const SENDING_TIME: Duration = Duration::from_millis(200);

/// The state of a process.
pub struct Process {
    config: keepright_service::Config,
    settings: Settings,
    actor: zookeeper::ZooKeeper,
    state: Cow<'static, zookeeper::State>,
    timers: VecMap<Timer, Duration>,
    sockets: VecMap<Link, Socket>,
    /// The state of an established leader.
    pipeline: Option<Pipeline>,
}

/// A connection between quorum ports.
#[derive(Default)]
struct Socket {
    received_at: Duration,
    is_observer: bool,
    /// The oldest proposal without an ACK, and the time since which it has been the oldest.
    unacknowledged: Option<(Zxid, Duration)>,
}

/// The inputs and outputs of one step of a process.
pub struct Context<'a> {
    /// The time since the start of the run.
    pub now: Duration,
    /// The time of day, in milliseconds.
    pub stamp_ms: i64,
    /// The transactions of the run.
    pub transactions: &'a mut Transactions,
    /// The actions on the network.
    pub outputs: Vec<Output<ZooKeeper>>,
    /// The transactions that the leader has committed, each with its index in the history.
    pub commits: Vec<(usize, Entry<Arc<Txn>>)>,
}

impl Process {
    /// Starts a process in a directory. With `snap`, its log is too short for any DIFF.
    pub fn start(
        config: keepright_service::Config,
        settings: Settings,
        snap: bool,
        storage: &Storage<ZooKeeper>,
        context: &mut Context<'_>,
    ) -> Self {
        let members = config.members.iter();
        let actor = zookeeper::ZooKeeper {
            voters: members
                .flat_map(|it| it.membership().voters.iter())
                .collect(),
            elects: true,
            snap,
            epoch_first: false,
        };
        let mut disk = context.transactions.disk(storage);
        disk.lists = config.lists_in_files.clone().map(Box::new);
        let mut out = Out::new();
        let state = Cow::Owned(actor.on_start(config.sid.into(), &Some(disk), &mut out));
        let mut process = Self {
            config,
            settings,
            actor,
            state,
            timers: VecMap::new(),
            sockets: VecMap::new(),
            pipeline: None,
        };
        process.execute(out, context);
        process
    }

    /// Returns the durable content of the data directory.
    pub fn storage(&self, transactions: &Transactions) -> Storage<ZooKeeper> {
        transactions.storage(&self.state.disk)
    }

    /// Returns the content of the configuration files.
    pub fn lists(&self) -> Option<&ZooKeeperLists> {
        self.state.disk.lists.as_deref()
    }

    /// Returns the current and the accepted epoch.
    pub fn epochs(&self) -> (Epoch, Epoch) {
        (self.state.disk.current, self.state.disk.accepted)
    }

    /// Returns the last durable zxid.
    pub fn last_zxid(&self) -> Zxid {
        self.state.disk.last()
    }

    /// Returns the leader that this server has chosen, which may be itself.
    pub fn leader(&self) -> Option<ServerId> {
        match &self.state.role {
            Role::Looking(_) => None,
            Role::Following(it) => Some(it.leader),
            Role::Leading(_) => Some(self.config.sid),
        }
    }

    /// Returns whether the server would accept clients.
    pub fn serves(&self) -> bool {
        self.pipeline.is_some() || matches!(&self.state.role, Role::Following(it) if it.is_serving)
    }

    /// Returns whether the process waits for [`Self::on_flushed`].
    pub fn is_flushing(&self) -> bool {
        !self.state.steps.is_empty()
    }

    /// Completes the pending disk writes.
    pub fn on_flushed(&mut self, context: &mut Context<'_>) {
        for _ in 0..self.state.steps.len() {
            self.receive(self.config.sid, Msg::Work, context);
        }
    }

    /// Handles an event of the network.
    pub fn handle(&mut self, event: Event<ZooKeeper>, context: &mut Context<'_>) {
        match event {
            Event::Notified(peer, notification, list) => {
                self.receive(peer, Msg::Listed(list), context);
                self.receive(peer, Msg::Notify(notification), context);
            }
            Event::Connected(leader) => self.receive(leader, Msg::Connect, context),
            Event::Received(link @ (Link::Leader(peer) | Link::Follower(peer)), packet) => {
                let socket = self.sockets.entry(link).or_default();
                socket.received_at = context.now;
                if let Packet::Info { is_observer, .. } = packet {
                    socket.is_observer = is_observer;
                }
                if let Packet::Proposal(entry) = &packet
                    && matches!(entry.txn.body, znode::TxnBody::Reconfigure { .. })
                    && let Some(list) = ZooKeeper::list_of(&entry.txn)
                {
                    self.receive(peer, Msg::Proposed(list), context);
                }
                let packet = context.transactions.without_content(packet);
                self.receive(peer, Msg::Packet(link, packet), context);
            }
            Event::Closed(link @ (Link::Leader(peer) | Link::Follower(peer))) => {
                self.receive(peer, Msg::Close(link), context);
            }
            Event::Activated(_) | Event::Disconnected(_) | Event::Peer(..) | Event::Poll => {}
        }
    }

    /// Handles the timeouts that are due. Call this at short intervals.
    pub fn on_clock(&mut self, context: &mut Context<'_>) {
        for link in Vec::from_iter(self.sockets.keys().copied()) {
            if self.has_timed_out(link, context.now) {
                self.handle(Event::Closed(link), context);
            }
        }
        while let Some((&timer, _)) = self.timers.iter().find(|it| *it.1 <= context.now) {
            self.timers.remove(&timer);
            let mut out = Out::new();
            self.actor
                .on_timeout(self.config.sid.into(), &mut self.state, &timer, &mut out);
            self.execute(out, context);
            // Sending takes time, so a recipient with the same interval times out before the sender.
            if let Some(next) = self.timers.get_mut(&timer)
                && timer == Timer::Silence
                && *next == context.now + MAX_NOTIFICATION_INTERVAL
            {
                *next += SENDING_TIME;
            }
        }
        self.expire_sessions(context);
    }

    /// Returns whether a connection is silent, or a follower does not acknowledge a proposal.
    fn has_timed_out(&mut self, link: Link, now: Duration) -> bool {
        let Some(socket) = self.sockets.get_mut(&link) else {
            return false;
        };
        let (is_synchronized, missing) = match (&self.state.role, link) {
            (Role::Leading(it), Link::Follower(id)) => match it.learners.get(&id) {
                Some(Learner::UpToDate(missing)) => (true, missing.filter(|_| !socket.is_observer)),
                _ => (false, None),
            },
            (Role::Following(it), _) => (it.is_serving, None),
            _ => (false, None),
        };
        if socket.unacknowledged.map(|it| it.0) != missing {
            socket.unacknowledged = missing.zip(Some(now));
        }
        let since = socket
            .unacknowledged
            .map_or(now, |it| it.1)
            .min(socket.received_at);
        let ticks = if is_synchronized {
            self.settings.sync_limit
        } else {
            self.settings.init_limit
        };
        now > since + self.settings.tick * ticks
    }

    fn receive(&mut self, from: ServerId, msg: Msg, context: &mut Context<'_>) {
        let mut out = Out::new();
        self.actor.on_msg(
            self.config.sid.into(),
            &mut self.state,
            from.into(),
            msg,
            &mut out,
        );
        self.execute(out, context);
    }

    fn execute(&mut self, out: Out<zookeeper::ZooKeeper>, context: &mut Context<'_>) {
        for command in out {
            match command {
                Command::Send(to, msg) => {
                    let to = ServerId::from_actor(to).expect("the recipient is a server");
                    let output = self.output(to, msg, context.transactions);
                    context.outputs.extend(output);
                }
                Command::SetTimer(timer, time) => {
                    let init_limit = self.settings.tick * self.settings.init_limit;
                    let time = match timer {
                        Timer::Ping => self.settings.tick / 2,
                        Timer::Limit if time.start == INIT_LIMIT => init_limit,
                        Timer::Limit => time.start,
                        Timer::Silence => time.start.min(MAX_NOTIFICATION_INTERVAL),
                    };
                    self.timers.insert(timer, context.now + time);
                }
                Command::CancelTimer(timer) => _ = self.timers.remove(&timer),
                Command::Save(_) | Command::ChooseRandom(..) => {}
            }
        }
        self.review_pipeline(context);
    }

    fn output(
        &mut self,
        to: ServerId,
        msg: Msg,
        transactions: &Transactions,
    ) -> Option<Output<ZooKeeper>> {
        Some(match msg {
            Msg::Notify(notification) => Output::Notify(to, notification),
            Msg::Connect => Output::Dial(to),
            Msg::Close(link) => {
                self.sockets.remove(&link);
                Output::Close(link)
            }
            Msg::Packet(link, packet) => {
                let is_observer = self.sockets.get(&link).is_some_and(|it| it.is_observer);
                let packet = match packet {
                    Packet::Proposal(_) if is_observer => return None,
                    Packet::Commit(zxid) if is_observer => Packet::Inform(transactions.entry(zxid)),
                    packet => transactions.with_content(packet),
                };
                Output::Send(link, packet)
            }
            #[cfg(test)]
            Msg::Elected(_) => unreachable!("a process holds elections"),
            Msg::Listed(_) | Msg::Proposed(_) | Msg::Write | Msg::Work => {
                return None;
            }
        })
    }
}
