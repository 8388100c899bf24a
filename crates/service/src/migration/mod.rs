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
//! | `status` | describes each ZooKeeper server to Zab's election |
//! | `learner` | follows or observes a ZooKeeper leader |
//! | `handover` | gives the history of a keepright leader to a ZooKeeper server, and resigns |
//! | `fence` | keeps ZooKeeper servers out once the migration is final |
//! | `membership` | follows ZooKeeper's reconfigurations |
//! | `suspension` | ignores a ZooKeeper server that fails to lead |
//! | `resync` | replaces a snapshot from ZooKeeper that a keepright leader's history contradicts |
//! | [`audit`] | compares this server's tree with that of a ZooKeeper leader |
//! | [`requests`] | translates the messages of the service for a ZooKeeper leader |
//! | [`wire`] | encodes and decodes the bytes on the two ports |
//!
//! If no ZooKeeper voter responds, the gateway does nothing, and Zab elects a leader as usual.
//!
//! Like Zab, this module has no I/O or clock, so the simulator runs the same code as a server.
//!
//! Spec: `spec/server/migration.md`.

pub mod audit;
mod election;
mod fence;
mod handover;
mod interface;
mod learner;
mod membership;
mod packet;
pub mod requests;
mod resync;
mod status;
mod suspension;
#[cfg(test)]
mod tests;
pub mod wire;

pub use interface::{Event, Host, Input, Link, Output, Problem, Replay};
pub use packet::{Notification, Packet, PeerState};

use crate::migration::election::Election;
use crate::migration::handover::Handover;
use crate::migration::interface::start_of;
use crate::migration::learner::Learner;
use crate::migration::membership::Lists;
use crate::migration::suspension::Suspensions;
use crate::replica::Restriction;
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use keepright_wire::members::{VersionedList, ZooKeeperLists};
use keepright_zab::{DiskHealth, Fitness, Message, Payload};
use std::time::Duration;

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
    /// The member lists. Without them, the configured membership always applies.
    lists: Option<Box<Lists>>,
    suspensions: Suspensions,
    restriction: Restriction,
}

impl<P: Payload> Default for Gateway<P> {
    fn default() -> Self {
        Self {
            election: Election::default(),
            learner: Learner::default(),
            handover: Handover::default(),
            lists: None,
            suspensions: Suspensions::default(),
            restriction: Restriction::None,
        }
    }
}

impl<P: Replay> Gateway<P> {
    /// Creates the gateway of a server. Call [`Self::review`] as soon as Zab has started.
    pub fn new(config: &crate::Config) -> Self {
        let lists = config.lists_in_files.clone();
        Self {
            lists: lists.map(|it| Box::new(Lists::new(it, config.reconfig))),
            ..Self::default()
        }
    }

    /// Handles an event. Call [`Self::review`] after one or several events.
    pub fn handle(&mut self, host: &mut impl Host<P>, event: Event<P>) {
        if host.is_final() {
            self.fence(host);
            return fence::on_event(host, event);
        }
        match event {
            Event::Notified(peer, notification, list) => {
                self.update_lists(host, |it| it.activate(list.clone()));
                let conflicts = self
                    .lists
                    .as_ref()
                    .is_some_and(|it| it.conflicts_with(&list));
                self.election.set_conflict(host, peer, conflicts);
                let counts_me = list.members.membership().voters.contains(host.id());
                self.election
                    .on_notification(host, peer, notification, counts_me);
            }
            Event::Activated(list) => self.update_lists(host, |it| it.activate(list)),
            Event::Disconnected(peer) => self.election.on_disconnected(peer),
            Event::Connected(leader) => {
                self.election.on_connected(host, leader);
                self.learner.on_connected(host, leader);
            }
            Event::Received(Link::Leader(leader), packet) => {
                let announced = match &packet {
                    Packet::NewLeader(epoch, list) => Some((*epoch, list.clone())),
                    _ => None,
                };
                self.learner.on_packet(host, leader, packet);
                self.update_lists(host, |lists| {
                    if let Some((epoch, list)) = announced {
                        lists.on_new_leader(epoch, list);
                    }
                });
            }
            Event::Received(Link::Follower(peer), _) if self.election.suspended.contains(peer) => {
                self.handover.on_closed(host, peer);
            }
            Event::Received(Link::Follower(peer), packet) => {
                self.handover.on_packet(host, peer, packet);
            }
            Event::Closed(Link::Leader(leader)) => self.learner.on_closed(host, leader),
            Event::Closed(Link::Follower(peer)) => self.handover.on_closed(host, peer),
            Event::Peer(peer, message) => self.on_peer(host, peer, message),
            Event::Poll => self.on_poll(host),
        }
    }

    /// Takes the steps that Zab's current state allows. Call this whenever Zab has handled inputs,
    /// before their effects leave the server.
    pub fn review(&mut self, host: &mut impl Host<P>) {
        if host.is_final() {
            return self.fence(host);
        }
        self.update_lists(host, |_| {});
        self.review_suspensions(host);
        let list = self.used_lists().map(|it| it.latest().clone());
        self.handover
            .review(host, self.election.declines(host), list.as_ref());
        if self.handover.take_resignation() {
            self.suspensions.on_handover(&self.handover.finished());
            self.restrict(host, Restriction::Declines);
            self.handover.review(host, true, None);
        }
        self.learner.review(host);
        self.election.review(host, self.learner.serving_under());
        let restriction = if self.election.declines(host) {
            Restriction::Declines
        } else if self.handover.is_finishing() {
            Restriction::Pauses
        } else {
            Restriction::None
        };
        let was_leading = host.state().is_leading();
        self.restrict(host, restriction);
        self.report_statuses(host);
        if host.state().is_leading() != was_leading {
            self.handover.review(host, false, list.as_ref());
        }
        self.election.notify(host);
        self.learner.dial(host, self.election.likely_leader(host));
    }

    /// Returns the ZooKeeper leader that this server is up to date with.
    pub fn leader(&self) -> Option<ServerId> {
        self.learner.serving_under()
    }

    /// Returns the ZooKeeper servers that this server ignores for a while, because they failed to
    /// lead.
    pub fn suspended(&self) -> &ServerSet {
        &self.election.suspended
    }

    /// Returns the ZooKeeper servers that are connected to this server. The host must count them
    /// among Zab's links, because Zab ignores unreachable servers.
    pub fn zookeeper_servers(&self) -> ServerSet {
        let others = self.learner.leader().into_iter().collect();
        (self.election.servers().union(&others)).union(&self.handover.servers())
    }

    fn on_peer(&mut self, host: &mut impl Host<P>, peer: ServerId, message: Message<P>) {
        // The connections to the ZooKeeper server that it replaces may not have failed yet.
        self.election.on_disconnected(peer);
        self.learner.on_closed(host, peer);
        if self.handover.relation(peer).is_some() {
            self.handover.on_closed(host, peer);
        }
        self.election.conflicts.remove(peer);
        self.suspensions.forget(peer);
        if let Message::Status(status) = &message
            && self.leader().is_some()
            && host.voter_config().votes(peer)
            && status.facts.disk_health != DiskHealth::Stalled
            && (self.election).on_accepted_epoch(host, status.facts.accepted_epoch)
        {
            self.learner.close(host);
        }
        // The leader resigns for ZooKeeper. With a longer suspension, this server would take over.
        if let Message::Status(status) = &message
            && host.state().following() == Some(peer)
            && host.state().serving()
            && (status.leader(peer), status.fitness) == (None, Fitness::Unable)
        {
            self.suspensions.end_all();
        }
        resync::on_message(host, peer, message);
        self.update_lists(host, |_| {});
    }

    /// Updates Zab's statuses of the ZooKeeper servers. The learner reports that of its leader.
    fn report_statuses(&self, host: &mut impl Host<P>) {
        for id in self.zookeeper_servers().iter() {
            if self.learner.following() != Some(id) {
                let connected = self.handover.relation(id);
                let relation = connected.unwrap_or_else(|| self.election.relation(host, id));
                status::report(host, id, relation);
            }
        }
    }

    fn on_poll(&mut self, host: &mut impl Host<P>) {
        // A ZooKeeper leader under which the others serve has not failed, even if this server needs
        // a long time to download the tree.
        let zookeeper = self.zookeeper_servers();
        let serving = host.state().peers_with(|id, status| {
            status.is_serving && status.leader(id).is_some_and(|it| zookeeper.contains(it))
        });
        let is_waiting = !host.state().serving() && self.has_own_quorum(host, &serving);
        let awaited = match host.state().leader(host.id()) {
            _ if !is_waiting => ServerSet::EMPTY,
            Some(_) => self.learner.leader().into_iter().collect(),
            None => self.election.awaited(host),
        };
        let dialed = self
            .election
            .likely_leader(host)
            .filter(|_| self.learner.leader().is_none());
        let unreachable = dialed.filter(|it| self.election.leads(*it));
        self.suspensions.on_poll(host, &awaited, unreachable);
        self.election.on_poll(host);
        self.learner.on_poll(host);
        for late in self
            .handover
            .on_poll(host, self.election.has_looking_voter())
            .iter()
        {
            self.suspensions.suspend(host, late);
        }
    }

    /// Applies the suspensions while the keepright servers can and must serve by themselves.
    fn review_suspensions(&mut self, host: &mut impl Host<P>) {
        if host.state().serving() {
            self.suspensions.on_serving(host, self.leader());
        }
        let suspended = self.suspensions.suspended();
        let applies = !suspended.is_empty()
            && self.leader().is_none()
            && self.has_own_quorum(host, &ServerSet::EMPTY);
        self.election.suspended = if applies { suspended } else { ServerSet::EMPTY };
        for id in self.election.suspended.iter() {
            self.learner.on_closed(host, id);
        }
    }

    /// Returns whether this server has links to a quorum of keepright servers whose disks work, and
    /// which are not `excluded`.
    fn has_own_quorum(&self, host: &impl Host<P>, excluded: &ServerSet) -> bool {
        let links = host.state().links().unwrap_or_default();
        let mut servers = links.difference(&self.zookeeper_servers().union(excluded));
        servers.insert(host.id());
        let stalled = host.state().stalled_servers(host.id());
        host.voter_config().is_quorum(&servers.difference(&stalled))
    }

    fn used_lists(&self) -> Option<&ZooKeeperLists> {
        self.lists.as_ref()?.used.as_ref()
    }

    /// Changes the member lists, and passes the result to Zab.
    fn update_lists(&mut self, host: &mut impl Host<P>, change: impl FnOnce(&mut Lists)) {
        let Some(lists) = &mut self.lists else { return };
        let before = lists.active.clone();
        change(lists);
        lists.review(host);
        // Zab would count the promises for an adopted history before it knows that history's lists.
        let forbids = lists.may_change() && !host.is_final();
        if host.state().forbids_adoption != forbids {
            host.run(Input::ForbidAdoption(forbids));
        }
        if lists.active.version == before.version {
            return;
        }
        self.election.conflicts = ServerSet::EMPTY;
        // A ZooKeeper leader that is removed or moved stops committing, and waits for its learners
        // to leave.
        if let Some(leader) = self.learner.leader() {
            let address = |list: &VersionedList| {
                let line = list.members.servers().get(&leader);
                line.filter(|it| !it.observer).map(|it| it.peer().clone())
            };
            if lists.active.is_reconfigured() && address(&before) != address(&lists.active) {
                self.learner.on_closed(host, leader);
            }
        }
    }

    fn restrict(&mut self, host: &mut impl Host<P>, restriction: Restriction) {
        if std::mem::replace(&mut self.restriction, restriction) != restriction {
            host.run(Input::Restrict(restriction));
        }
    }
}

/// Returns the number of polls that take at least `time`.
fn polls_in(time: Duration) -> u32 {
    let polls = time.as_millis().div_ceil(POLL_INTERVAL.as_millis());
    u16::try_from(polls).unwrap_or(u16::MAX).into()
}
