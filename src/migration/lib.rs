//! Lets a keepright server take part in an ensemble of Apache ZooKeeper servers.
//!
//! An operator replaces the servers of an ensemble one at a time, in either direction. Meanwhile,
//! each keepright server runs a [`Gateway`] in front of its Zab actor:
//!
//! ```text
//! ZooKeeper servers <--- TCP ---> Gateway <---> Zab <--- QUIC ---> keepright servers
//! ```
//!
//! The gateway stores nothing. It translates ZooKeeper's packets into messages of Zab, and it sends
//! a promise or an acknowledgement only when Zab's state shows that the fact is durable. Both
//! protocols therefore share one accepted epoch and one history, and Zab's own promise fences a
//! leader of either kind.
//!
//! | module | job |
//! | --- | --- |
//! | `election` | votes for a ZooKeeper server, unless a keepright server has a more recent history |
//! | `learner` | follows or observes a ZooKeeper leader |
//! | `handover` | gives the history of a keepright leader to a ZooKeeper server, and resigns |
//! | `resync` | replaces a snapshot from ZooKeeper that a keepright leader's history contradicts |
//! | [`requests`] | translates the messages of the service for a ZooKeeper leader |
//! | [`wire`] | encodes and decodes the bytes on the two ports |
//!
//! If no ZooKeeper voter responds, the gateway does nothing, and Zab elects a leader as usual.
//!
//! Like Zab, this crate has no I/O or clock, so the model checker runs the same code as a server.
//!
//! Spec: `spec/21-migration.md`.

mod election;
mod handover;
mod learner;
mod packet;
pub mod requests;
mod resync;
pub mod wire;

pub use packet::{Notification, Packet, PeerState};

use crate::election::Election;
use crate::handover::Handover;
use crate::learner::Learner;
use service::replica::Restriction;
use std::time::Duration;
use types::quorum::{Membership, ServerSet};
use types::{Epoch, ServerId, Zxid};
use zab::{Entry, Message, Payload, State, Zab};

/// The interval of [`Event::Poll`].
///
/// A ZooKeeper server concludes an election only after 200 ms without any notification, so several
/// keepright servers together must not repeat theirs more often than that.
pub const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A payload whose transactions the gateway can apply to a snapshot.
pub trait Replay: Payload {
    /// Applies `entry` to `state`, which may already include it and some later transactions.
    fn replay(state: &mut Self::Snapshot, entry: &Entry<Self::Txn>);
}

/// The server in which a gateway runs.
pub trait Host<P: Payload> {
    /// Returns the id of the server.
    fn id(&self) -> ServerId;
    /// Returns its Zab actor.
    fn zab(&self) -> &Zab<P>;
    /// Returns the current state of that actor.
    fn state(&self) -> &State<P>;
    /// Passes an input to the actor, and returns when the actor has handled it.
    fn run(&mut self, input: Input<P>);
    /// Carries out an action on the network.
    fn emit(&mut self, output: Output<P>);

    /// Returns the configured voters and observers.
    fn membership(&self) -> &Membership {
        &self.zab().config.membership
    }
}

/// An input that the gateway passes to Zab.
#[derive(Clone, Debug)]
pub enum Input<P: Payload> {
    /// This server leads, so a LOOKING actor must follow it.
    Follow(ServerId),
    /// The connection to the leader has ended, so the actor must look for another one.
    Leave,
    /// A message from this server.
    Receive(ServerId, Message<P>),
    /// This ZooKeeper server has data, so an empty actor must not start a new ensemble.
    HasData(ServerId),
    /// The limit on the actor's leadership from now on.
    Restrict(Restriction),
}

/// A TCP connection between quorum ports. The learner is always the one that dials.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Link {
    /// The connection from this server to a ZooKeeper leader.
    Leader(ServerId),
    /// The connection from a ZooKeeper follower to this server.
    Follower(ServerId),
}

/// An action that the gateway requests from its host.
#[derive(Clone, Debug)]
pub enum Output<P: Payload> {
    /// Sends a notification to the election port of this server. It replaces an unsent one.
    Notify(ServerId, Notification),
    /// Dials the quorum port of this server until it accepts, and then reports
    /// [`Event::Connected`].
    Dial(ServerId),
    /// Sends a packet.
    Send(Link, Packet<P>),
    /// Closes a connection or stops dialing. No further event of that connection may be reported.
    Close(Link),
    /// Sends a message to a keepright server.
    ToPeer(ServerId, Message<P>),
    /// The ZooKeeper leader has responded to the oldest sync request, and had committed this zxid.
    Synced(Zxid),
    /// Logs a problem that an operator should know about.
    Warn(Problem),
}

/// An event that the host reports to the gateway.
#[derive(Clone, Debug)]
pub enum Event<P: Payload> {
    /// A ZooKeeper server has sent a notification, together with its member list.
    Notified(ServerId, Notification, Membership),
    /// The connection to the election port of a ZooKeeper server has ended.
    Disconnected(ServerId),
    /// The server that [`Output::Dial`] named has accepted the connection.
    Connected(ServerId),
    /// A packet has arrived.
    Received(Link, Packet<P>),
    /// A connection has ended.
    Closed(Link),
    /// A keepright server has sent a message.
    Peer(ServerId, Message<P>),
    /// [`POLL_INTERVAL`] has passed.
    Poll,
}

/// A reason why this server cannot work with a ZooKeeper server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// The two servers would count different quorums.
    #[error(
        "ZooKeeper server {0} lists other voters than this server, so this server neither votes \
         nor leads; copy that server's server.N lines into the configuration, and restart"
    )]
    OtherVoters(ServerId),
    /// This server has promised to ignore the leader's epoch.
    #[error(
        "ZooKeeper server {0} leads epoch {1}, but this server has accepted a later one; it will \
         join after the next election, which you can start by restarting that leader"
    )]
    EarlierEpoch(ServerId, Epoch),
    /// The server has sent a packet that the protocol does not allow at that point.
    #[error("ZooKeeper server {0} has sent an unexpected packet; closing the connection")]
    Unexpected(ServerId),
}

/// The state of one server's contact with ZooKeeper servers.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Gateway<P: Payload> {
    election: Election,
    learner: Learner<P>,
    handover: Handover,
    restriction: Restriction,
}

impl<P: Payload> Default for Gateway<P> {
    fn default() -> Self {
        Self {
            election: Election::default(),
            learner: Learner::default(),
            handover: Handover::default(),
            restriction: Restriction::None,
        }
    }
}

impl<P: Replay> Gateway<P> {
    /// Handles an event. Call [`Self::review`] after one or several events.
    pub fn handle(&mut self, host: &mut impl Host<P>, event: Event<P>) {
        match event {
            Event::Notified(peer, notification, members) => {
                (self.election).on_notification(host, peer, notification, members);
            }
            Event::Disconnected(peer) => self.election.on_disconnected(peer),
            Event::Connected(leader) => self.learner.on_connected(host, leader),
            Event::Received(Link::Leader(leader), packet) => {
                self.learner.on_packet(host, leader, packet);
            }
            Event::Received(Link::Follower(peer), packet) => {
                self.handover.on_packet(host, peer, packet);
            }
            Event::Closed(Link::Leader(leader)) => self.learner.on_closed(host, leader),
            Event::Closed(Link::Follower(peer)) => self.handover.on_closed(host, peer),
            Event::Peer(peer, message) => {
                // The connection to the ZooKeeper server that it replaces may not have failed yet.
                self.election.on_disconnected(peer);
                resync::on_message(host, peer, message);
            }
            Event::Poll => {
                self.election.on_poll(host);
                self.learner.on_poll(host);
                self.handover
                    .on_poll(host, self.election.has_looking_voter());
            }
        }
    }

    /// Takes the steps that Zab's current state allows. Call this whenever Zab has handled inputs,
    /// before their effects leave the server.
    pub fn review(&mut self, host: &mut impl Host<P>) {
        self.handover.review(host, self.election.declines(host));
        if self.handover.take_resignation() {
            self.restrict(host, Restriction::Declines);
            self.handover.review(host, true);
        }
        self.learner.review(host);
        self.election.review(host);
        let restriction = if self.election.declines(host) {
            Restriction::Declines
        } else if self.handover.is_finishing() {
            Restriction::Pauses
        } else {
            Restriction::None
        };
        self.restrict(host, restriction);
        self.election.pass_on_votes(host, self.handover.waiting());
        self.election.notify(host);
        self.learner.dial(host, self.election.likely_leader(host));
    }

    /// Returns the ZooKeeper leader that this server is up to date with.
    pub fn leader(&self) -> Option<ServerId> {
        self.learner.serving_under()
    }

    /// Returns the ZooKeeper servers that are connected to this server. The host must count them
    /// among Zab's links, because Zab ignores unreachable servers.
    pub fn zookeeper_servers(&self) -> ServerSet {
        let others = self.learner.leader().into_iter().collect();
        (self.election.servers().union(&others)).union(&self.handover.servers())
    }

    fn restrict(&mut self, host: &mut impl Host<P>, restriction: Restriction) {
        if std::mem::replace(&mut self.restriction, restriction) != restriction {
            host.run(Input::Restrict(restriction));
        }
    }
}

/// Returns the zxid with which ZooKeeper names the start of `epoch`. No transaction has it.
fn start_of(epoch: Epoch) -> Zxid {
    Zxid::new(epoch, 0)
}
