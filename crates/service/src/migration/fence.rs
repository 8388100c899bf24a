//! Keeps ZooKeeper servers out of an ensemble whose migration is final.
//!
//! A committed finalization is in the logs of a quorum. Those servers no longer vote for, follow or
//! synchronize a ZooKeeper server, so one that starts by mistake finds no quorum.
//!
//! Spec: `spec/server/versions.md`.

use crate::migration::interface::{Event, Host, Link, Output, Problem, Replay};
use crate::migration::{Gateway, resync};
use crate::replica::Restriction;

impl<P: Replay> Gateway<P> {
    /// Closes the connections to ZooKeeper servers, and forgets their votes.
    pub(crate) fn fence(&mut self, host: &mut impl Host<P>) {
        self.learner.close(host);
        let connected = self.handover.servers().union(&self.handover.non_voters);
        for follower in connected.iter() {
            host.emit(Output::Close(Link::Follower(follower)));
        }
        self.restrict(host, Restriction::None);
        // A server that was behind can receive a list together with the finalization.
        self.update_lists(host, |_| {});
        *self = Self {
            lists: self.lists.take(),
            ..Self::default()
        };
    }
}

/// Handles an event after the finalization.
pub(crate) fn on_event<P: Replay>(host: &mut impl Host<P>, event: Event<P>) {
    match event {
        Event::Peer(peer, message) => resync::on_message(host, peer, message),
        Event::Notified(peer, ..) => host.emit(Output::Warn(Problem::Fenced(peer))),
        Event::Received(link, _) | Event::Closed(link) => host.emit(Output::Close(link)),
        Event::Activated(_) | Event::Connected(_) | Event::Disconnected(_) | Event::Poll => {}
    }
}
