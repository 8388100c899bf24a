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
//! | `fence` | keeps ZooKeeper servers out once the migration is final |
//! | `resync` | replaces a snapshot from ZooKeeper that a keepright leader's history contradicts |
//! | [`audit`] | compares this server's tree with that of a ZooKeeper leader |
//! | [`requests`] | translates the messages of the service for a ZooKeeper leader |
//! | [`wire`] | encodes and decodes the bytes on the two ports |
//!
//! If no ZooKeeper voter responds, the gateway does nothing, and Zab elects a leader as usual.
//!
//! Like Zab, this crate has no I/O or clock, so the model checker runs the same code as a server.
//!
//! Spec: `spec/server/migration.md`.

pub mod audit;
mod election;
mod fence;
mod handover;
mod interface;
mod learner;
mod packet;
pub mod requests;
mod resync;
#[cfg(test)]
mod tests;
pub mod wire;

pub use interface::{Event, Host, Input, Link, Output, Problem, Replay};
pub use packet::{Notification, Packet, PeerState};

use crate::election::Election;
use crate::handover::Handover;
use crate::interface::start_of;
use crate::learner::Learner;
use service::replica::Restriction;
use std::time::Duration;
use types::ServerId;
use types::quorum::ServerSet;
use zab::Payload;

/// The interval of [`Event::Poll`].
///
/// A ZooKeeper server concludes an election only after 200 ms without any notification, so several
/// keepright servers together must not repeat theirs more often than that.
pub const POLL_INTERVAL: Duration = Duration::from_secs(1);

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
        if host.is_final() {
            self.fence(host);
            return fence::on_event(host, event);
        }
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
        if host.is_final() {
            return self.fence(host);
        }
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
