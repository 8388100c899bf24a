//! The failure detector, which tracks the links between this server and its peers.
//!
//! Every [`HEARTBEAT_INTERVAL`], each server sends every peer a heartbeat that lists the servers it
//! receives from. A link is up while both ends receive from each other.
//!
//! A pause of this server must not look like silence of its peers. Time is therefore measured in
//! this server's own heartbeat intervals, and a long loop iteration counts as one interval.
//!
//! Spec: `spec/6-server.md`. Differs from ZooKeeper: D97 in `spec/deviations.toml`.

use std::collections::BTreeMap;
use std::time::Duration;
use types::ServerId;
use types::quorum::ServerSet;

/// The interval between link heartbeats.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(50);
/// The minimum number of silent intervals after which a link is down (half a second).
const MIN_SILENT_INTERVALS: u32 = 10;
/// The maximum number of silent intervals (ten seconds, the usual `syncLimit` of ZooKeeper).
const MAX_SILENT_INTERVALS: u32 = 200;
/// A link is down after this many consecutive heartbeats that omit this server. A server that only
/// paused briefly reappears in them sooner.
const MAX_OMISSIONS: u32 = 4;
/// The number of intervals after which the longest observed pause is halved (one minute).
const PAUSE_DECAY_INTERVALS: u32 = 1200;

/// The content of a link heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkHeartbeat {
    /// The sequence number. It lets the receiver distinguish lost heartbeats from a pause of the
    /// sender.
    pub sequence: u32,
    /// The servers from which the sender currently receives datagrams.
    pub receives_from: ServerSet,
    /// Whether the sender is shutting down, so that peers need not wait for a timeout.
    pub shutting_down: bool,
    /// Whether the sender has data, which shows an empty recipient that an ensemble exists.
    pub has_data: bool,
}

/// The state of this server's links to its peers.
#[derive(Debug, Default)]
pub struct Links {
    links: BTreeMap<ServerId, Link>,
    /// The number of intervals since startup.
    intervals: u32,
    /// The peers whose links went down since the last [`Self::take_lost`].
    lost: ServerSet,
    /// Whether this server has data. Its heartbeats report this.
    pub has_data: bool,
}

#[derive(Debug, Default)]
struct Link {
    /// The number of intervals since the peer's last heartbeat.
    silent: u32,
    /// The number of intervals since the peer's last datagram of any kind.
    quiet: u32,
    /// The sequence number of the peer's last heartbeat.
    sequence: u32,
    /// The peer's longest recent pause, in intervals.
    pause: u32,
    /// The number of consecutive heartbeats that omitted this server.
    omissions: u32,
    /// The servers from which the peer receives.
    receives_from: ServerSet,
}

impl Link {
    fn is_receiving(&self) -> bool {
        self.quiet < (3 * self.pause).clamp(MIN_SILENT_INTERVALS, MAX_SILENT_INTERVALS)
    }

    fn is_up(&self) -> bool {
        self.is_receiving() && self.omissions < MAX_OMISSIONS
    }
}

impl Links {
    /// Processes a heartbeat from `peer`. `me` is the id of this server.
    pub(super) fn on_heartbeat(&mut self, me: ServerId, peer: ServerId, heartbeat: LinkHeartbeat) {
        let link = self.links.entry(peer).or_insert(Link {
            sequence: heartbeat.sequence,
            ..Link::default()
        });
        let was_up = link.is_up();
        if link.is_receiving() {
            let lost = heartbeat
                .sequence
                .wrapping_sub(link.sequence)
                .saturating_sub(1);
            link.pause = link.pause.max(link.silent.saturating_sub(lost));
        }
        (link.silent, link.quiet, link.sequence) = (0, 0, heartbeat.sequence);
        link.receives_from = heartbeat.receives_from;
        link.omissions = match heartbeat.receives_from.contains(me) {
            _ if heartbeat.shutting_down => MAX_OMISSIONS,
            true => 0,
            false => link.omissions.saturating_add(1),
        };
        if was_up && !link.is_up() {
            self.lost.insert(peer);
        }
    }

    /// Records a datagram other than a heartbeat. On a saturated link, heartbeats are delayed or
    /// lost behind such traffic.
    pub(super) fn on_datagram(&mut self, peer: ServerId) {
        if let Some(link) = self.links.get_mut(&peer).filter(|link| link.is_receiving()) {
            link.quiet = 0;
        }
    }

    /// Marks a link as down because the peer's host reported that its port is closed.
    pub fn on_port_closed(&mut self, peer: ServerId) {
        if let Some(link) = self.links.get_mut(&peer).filter(|link| link.is_up()) {
            link.omissions = MAX_OMISSIONS;
            self.lost.insert(peer);
        }
    }

    /// Advances time by one heartbeat interval.
    pub(super) fn tick(&mut self) {
        self.intervals = self.intervals.saturating_add(1);
        let decays = self.intervals.is_multiple_of(PAUSE_DECAY_INTERVALS);
        for (peer, link) in &mut self.links {
            let was_up = link.is_up();
            link.silent = link.silent.saturating_add(1);
            link.quiet = link.quiet.saturating_add(1);
            if decays {
                link.pause /= 2;
            }
            if was_up && !link.is_up() {
                self.lost.insert(*peer);
            }
        }
    }

    /// Returns the heartbeat that this server should send now.
    pub fn heartbeat(&self) -> LinkHeartbeat {
        LinkHeartbeat {
            sequence: self.intervals,
            receives_from: self.receiving_from(),
            shutting_down: false,
            has_data: self.has_data,
        }
    }

    /// Returns the peers whose links work in both directions.
    pub fn up(&self) -> ServerSet {
        let up = self.links.iter().filter(|(_, link)| link.is_up());
        up.map(|(peer, _)| *peer).collect()
    }

    /// Returns whether enough time has passed since startup for every live peer to send a
    /// heartbeat.
    pub fn are_known(&self) -> bool {
        self.intervals > MIN_SILENT_INTERVALS
    }

    /// Maps each peer from which this server receives to the servers from which that peer receives.
    pub fn peer_views(&self) -> BTreeMap<ServerId, ServerSet> {
        let received = self.links.iter().filter(|(_, link)| link.is_receiving());
        received
            .map(|(peer, link)| (*peer, link.receives_from))
            .collect()
    }

    /// Returns the peers from which this server currently receives datagrams.
    pub fn receiving_from(&self) -> ServerSet {
        let received = self.links.iter().filter(|(_, link)| link.is_receiving());
        received.map(|(peer, _)| *peer).collect()
    }

    /// Returns whether [`Self::take_lost`] would return any peer.
    pub fn has_lost(&self) -> bool {
        !self.lost.is_empty()
    }

    /// Returns the peers whose links went down since the previous call.
    pub fn take_lost(&mut self) -> ServerSet {
        std::mem::take(&mut self.lost)
    }

    /// Removes the links to all servers except `peers`.
    pub(super) fn retain(&mut self, peers: ServerSet) {
        self.links.retain(|peer, _| peers.contains(*peer));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: ServerId = ServerId(1);
    const PEER: ServerId = ServerId(2);

    /// Returns a heartbeat whose sequence number indicates no loss.
    fn heartbeat(lists_me: bool) -> LinkHeartbeat {
        let receives_from = if lists_me {
            ServerSet::of(ME)
        } else {
            ServerSet::EMPTY
        };
        LinkHeartbeat {
            sequence: 1,
            receives_from,
            shutting_down: false,
            has_data: true,
        }
    }

    /// Returns a failure detector with one working link.
    fn up() -> Links {
        let mut links = Links::default();
        links.on_heartbeat(ME, PEER, heartbeat(true));
        assert_eq!(links.up(), ServerSet::of(PEER));
        links
    }

    #[test]
    fn silence_takes_a_link_down_once() {
        let mut links = up();
        for _ in 1..MIN_SILENT_INTERVALS {
            links.tick();
            assert_eq!(links.take_lost(), ServerSet::EMPTY);
        }
        assert!(!links.has_lost());
        links.tick();
        assert!(links.has_lost());
        assert_eq!(links.take_lost(), ServerSet::of(PEER));
        links.tick();
        assert_eq!(links.take_lost(), ServerSet::EMPTY);
        assert_eq!(links.up(), ServerSet::EMPTY);
    }

    #[test]
    fn closed_port_takes_a_link_down_immediately_and_once() {
        let mut links = up();
        for lost in [ServerSet::of(PEER), ServerSet::EMPTY] {
            links.on_port_closed(PEER);
            assert_eq!((links.take_lost(), links.up()), (lost, ServerSet::EMPTY));
        }
        links.retain(ServerSet::EMPTY);
        assert!(
            links.peer_views().is_empty(),
            "the peer is no longer a member"
        );
    }

    #[test]
    fn links_are_known_after_the_minimum_timeout() {
        let mut links = Links::default();
        let known = (0..=MIN_SILENT_INTERVALS + 1).filter(|_| {
            links.tick();
            links.are_known()
        });
        assert_eq!(known.count(), 2);
    }

    #[test]
    fn a_long_pause_is_forgotten_after_some_minutes() {
        let mut links = up();
        let mut pause = |intervals| {
            (0..intervals).for_each(|_| links.tick());
            links.on_heartbeat(ME, PEER, heartbeat(true));
            !links.take_lost().is_empty()
        };
        assert!(!pause(MIN_SILENT_INTERVALS - 1));
        assert!(
            !pause(2 * MIN_SILENT_INTERVALS),
            "an earlier pause extends the timeout"
        );
        for _ in 0..PAUSE_DECAY_INTERVALS {
            pause(1);
        }
        assert!(
            !pause(2 * MIN_SILENT_INTERVALS),
            "half of the earlier pause still counts"
        );
        for _ in 0..8 * PAUSE_DECAY_INTERVALS {
            pause(1);
        }
        assert!(pause(MIN_SILENT_INTERVALS));
    }

    #[test]
    fn peer_view_comes_from_its_latest_heartbeat() {
        let mut links = up();
        assert_eq!(links.peer_views()[&PEER], ServerSet::of(ME));
        links.on_heartbeat(ME, PEER, heartbeat(false));
        assert_eq!(links.peer_views()[&PEER], ServerSet::EMPTY);
    }

    #[test]
    fn link_goes_down_when_the_peer_stops_receiving() {
        let mut links = up();
        for _ in 1..MAX_OMISSIONS {
            links.on_heartbeat(ME, PEER, heartbeat(false));
            assert_eq!(links.take_lost(), ServerSet::EMPTY);
        }
        for lost in [ServerSet::of(PEER), ServerSet::EMPTY] {
            links.on_heartbeat(ME, PEER, heartbeat(false));
            assert_eq!(links.take_lost(), lost);
        }
    }

    #[test]
    fn shutdown_notice_takes_a_link_down_immediately() {
        let mut links = up();
        let shutting_down = LinkHeartbeat {
            shutting_down: true,
            ..heartbeat(true)
        };
        links.on_heartbeat(ME, PEER, shutting_down);
        assert_eq!(links.take_lost(), ServerSet::of(PEER));
        links.on_heartbeat(ME, PEER, heartbeat(true));
        assert_eq!(links.up(), ServerSet::of(PEER), "the peer has restarted");
    }

    #[test]
    fn lost_heartbeats_do_not_extend_the_timeout() {
        let mut links = up();
        for _ in 1..MIN_SILENT_INTERVALS {
            links.tick();
        }
        let next = LinkHeartbeat {
            sequence: 1 + MIN_SILENT_INTERVALS,
            ..heartbeat(true)
        };
        links.on_heartbeat(ME, PEER, next);
        for _ in 0..MIN_SILENT_INTERVALS {
            links.tick();
        }
        assert_eq!(links.take_lost(), ServerSet::of(PEER));
    }

    #[test]
    fn restarted_sequence_numbers_keep_the_link_up() {
        let mut links = Links::default();
        for sequence in (1000..1010).chain(0..2 * MIN_SILENT_INTERVALS) {
            links.tick();
            let heartbeat = LinkHeartbeat {
                sequence,
                ..heartbeat(true)
            };
            links.on_heartbeat(ME, PEER, heartbeat);
            assert_eq!(links.take_lost(), ServerSet::EMPTY);
        }
    }

    #[test]
    fn a_server_with_long_pauses_is_given_more_time() {
        let mut links = up();
        for _ in 1..MIN_SILENT_INTERVALS {
            links.tick();
        }
        links.on_heartbeat(ME, PEER, heartbeat(true));
        for _ in 1..2 * MIN_SILENT_INTERVALS {
            links.tick();
        }
        assert_eq!(links.take_lost(), ServerSet::EMPTY);
        for _ in 0..MIN_SILENT_INTERVALS {
            links.tick();
        }
        assert_eq!(links.take_lost(), ServerSet::of(PEER));
    }
}
