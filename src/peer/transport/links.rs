//! Who hears whom: the failure detector of a server.
//!
//! Spec: `spec/6-server.md`, "Links". Every server says hello to every other one with each [`BEAT`], and whom it hears. A link is up
//! while the two hear each other. What it must never do: take time in which this server itself stood still for
//! silence of the others. So silence is counted in beats of its own, and a turn of the event loop that takes long is one beat.
//!
//! Departs from ZooKeeper: D97 in `spec/deviations.toml`.

use std::collections::BTreeMap;
use std::time::Duration;
use types::ServerId;
use types::quorum::ServerSet;

/// How often a server says hello.
pub const BEAT: Duration = Duration::from_millis(50);
/// After so many beats without a hello a link is down, at least: half a second.
const SILENCE: u32 = 10;
/// At most: ten seconds, ZooKeeper's syncLimit.
const LONGEST_SILENCE: u32 = 200;
/// After so many hellos in a row that do not name this server, the sender does not hear it. One that stood still for a while is
/// heard again sooner.
const OMISSIONS: u32 = 4;
/// After so many beats the longest pause of a network that was busy counts half: a minute.
const MEMORY: u32 = 1200;

/// What is said in a hello.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hello {
    /// Its number: a hello with each beat of the sender. So what the network has lost is told from what the sender has not said.
    pub beat: u32,
    /// Whom the sender hears.
    pub hears: ServerSet,
    /// Whether the sender stops: nobody is to wait for it.
    pub stops: bool,
}

/// The links of one server to the others.
#[derive(Debug, Default)]
pub struct Links {
    links: BTreeMap<ServerId, Link>,
    /// Beats since the start.
    beats: u32,
    /// The peers whose links have gone down, until that is taken.
    lost: ServerSet,
}

#[derive(Debug)]
struct Link {
    /// Beats since its last hello.
    silent: u32,
    /// Beats since that, or since another datagram of it if one has come later.
    quiet: u32,
    /// The number of its last hello.
    beat: u32,
    /// The longest time of late in which it said nothing, in beats.
    pause: u32,
    /// Hellos in a row that did not name this server.
    omissions: u32,
    /// Whom it hears.
    hears: ServerSet,
}

impl Link {
    fn is_heard(&self) -> bool {
        self.quiet < (3 * self.pause).clamp(SILENCE, LONGEST_SILENCE)
    }

    fn is_up(&self) -> bool {
        self.is_heard() && self.omissions < OMISSIONS
    }
}

impl Links {
    /// A peer says hello to server `me`.
    pub(super) fn on_hello(&mut self, me: ServerId, peer: ServerId, hello: Hello) {
        let link = self.links.entry(peer).or_insert(Link {
            silent: 0,
            quiet: 0,
            beat: hello.beat,
            pause: 0,
            omissions: 0,
            hears: ServerSet::EMPTY,
        });
        let was_up = link.is_up();
        if link.is_heard() {
            let lost = hello.beat.wrapping_sub(link.beat).saturating_sub(1);
            link.pause = link.pause.max(link.silent.saturating_sub(lost));
        }
        (link.silent, link.quiet, link.beat) = (0, 0, hello.beat);
        link.hears = hello.hears;
        link.omissions = match hello.hears.contains(me) {
            _ if hello.stops => OMISSIONS,
            true => 0,
            false => link.omissions.saturating_add(1),
        };
        if was_up && !link.is_up() {
            self.lost.insert(peer);
        }
    }

    /// A datagram of a peer has come that is no hello. Where much is sent by a narrow link, hellos are late or lost behind that.
    pub(super) fn on_datagram(&mut self, peer: ServerId) {
        if let Some(link) = self.links.get_mut(&peer).filter(|link| link.is_heard()) {
            link.quiet = 0;
        }
    }

    /// A peer's host says that nobody listens there.
    pub fn on_gone(&mut self, peer: ServerId) {
        if let Some(link) = self.links.get_mut(&peer).filter(|link| link.is_up()) {
            link.omissions = OMISSIONS;
            self.lost.insert(peer);
        }
    }

    /// A beat has passed.
    pub(super) fn beat(&mut self) {
        self.beats = self.beats.saturating_add(1);
        let forgets = self.beats.is_multiple_of(MEMORY);
        for (peer, link) in &mut self.links {
            let was_up = link.is_up();
            link.silent = link.silent.saturating_add(1);
            link.quiet = link.quiet.saturating_add(1);
            if forgets {
                link.pause /= 2;
            }
            if was_up && !link.is_up() {
                self.lost.insert(*peer);
            }
        }
    }

    /// What this server has to say.
    pub fn hello(&self) -> Hello {
        Hello {
            beat: self.beats,
            hears: self.audible(),
            stops: false,
        }
    }

    /// The peers that hear this server, and that it hears.
    pub fn up(&self) -> ServerSet {
        let up = self.links.iter().filter(|(_, link)| link.is_up());
        up.map(|(peer, _)| *peer).collect()
    }

    /// Whether the peers have had the time to say hello.
    pub fn are_known(&self) -> bool {
        self.beats > SILENCE
    }

    /// Whom each peer hears that is heard itself.
    pub fn heard(&self) -> BTreeMap<ServerId, ServerSet> {
        let heard = self.links.iter().filter(|(_, link)| link.is_heard());
        heard.map(|(peer, link)| (*peer, link.hears)).collect()
    }

    /// The peers that this server hears.
    pub fn audible(&self) -> ServerSet {
        let heard = self.links.iter().filter(|(_, link)| link.is_heard());
        heard.map(|(peer, _)| *peer).collect()
    }

    /// Whether [`Self::take_lost`] has something to tell.
    pub fn has_lost(&self) -> bool {
        !self.lost.is_empty()
    }

    /// The peers whose links have gone down since this was last asked.
    pub fn take_lost(&mut self) -> ServerSet {
        std::mem::take(&mut self.lost)
    }

    /// Keeps the links to these peers.
    pub(super) fn retain(&mut self, peers: ServerSet) {
        self.links.retain(|peer, _| peers.contains(*peer));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: ServerId = ServerId(1);
    const PEER: ServerId = ServerId(2);

    /// A hello that follows the last one.
    fn hello(hears_me: bool) -> Hello {
        let hears = if hears_me {
            ServerSet::of(ME)
        } else {
            ServerSet::EMPTY
        };
        Hello {
            beat: 1,
            hears,
            stops: false,
        }
    }

    /// Links of which one is up.
    fn up() -> Links {
        let mut links = Links::default();
        links.on_hello(ME, PEER, hello(true));
        assert_eq!(links.up(), ServerSet::of(PEER));
        links
    }

    #[test]
    fn silence_takes_a_link_down_once() {
        let mut links = up();
        for _ in 1..SILENCE {
            links.beat();
            assert_eq!(links.take_lost(), ServerSet::EMPTY);
        }
        assert!(!links.has_lost());
        links.beat();
        assert!(links.has_lost());
        assert_eq!(links.take_lost(), ServerSet::of(PEER));
        links.beat();
        assert_eq!(links.take_lost(), ServerSet::EMPTY);
        assert_eq!(links.up(), ServerSet::EMPTY);
    }

    #[test]
    fn who_does_not_listen_any_more_is_missed_at_once_and_once() {
        let mut links = up();
        for lost in [ServerSet::of(PEER), ServerSet::EMPTY] {
            links.on_gone(PEER);
            assert_eq!((links.take_lost(), links.up()), (lost, ServerSet::EMPTY));
        }
        links.retain(ServerSet::EMPTY);
        assert!(links.heard().is_empty(), "it is no member any more");
    }

    #[test]
    fn links_are_known_when_who_is_silent_would_be_missed() {
        let mut links = Links::default();
        let known = (0..=SILENCE + 1).filter(|_| {
            links.beat();
            links.are_known()
        });
        assert_eq!(known.count(), 2);
    }

    #[test]
    fn a_long_pause_is_forgotten_after_some_minutes() {
        let mut links = up();
        let mut pause = |beats| {
            (0..beats).for_each(|_| links.beat());
            links.on_hello(ME, PEER, hello(true));
            !links.take_lost().is_empty()
        };
        assert!(!pause(SILENCE - 1));
        assert!(!pause(2 * SILENCE), "it has paused before");
        for _ in 0..MEMORY {
            pause(1);
        }
        assert!(!pause(2 * SILENCE), "of that a half counts");
        for _ in 0..8 * MEMORY {
            pause(1);
        }
        assert!(pause(SILENCE));
    }

    #[test]
    fn whom_a_peer_hears_is_what_it_said_last() {
        let mut links = up();
        assert_eq!(links.heard()[&PEER], ServerSet::of(ME));
        links.on_hello(ME, PEER, hello(false));
        assert_eq!(links.heard()[&PEER], ServerSet::EMPTY);
    }

    #[test]
    fn who_is_not_heard_any_more_learns_it_from_the_others() {
        let mut links = up();
        for _ in 1..OMISSIONS {
            links.on_hello(ME, PEER, hello(false));
            assert_eq!(links.take_lost(), ServerSet::EMPTY);
        }
        for lost in [ServerSet::of(PEER), ServerSet::EMPTY] {
            links.on_hello(ME, PEER, hello(false));
            assert_eq!(links.take_lost(), lost);
        }
    }

    #[test]
    fn who_stops_is_missed_at_once() {
        let mut links = up();
        let stops = Hello {
            stops: true,
            ..hello(true)
        };
        links.on_hello(ME, PEER, stops);
        assert_eq!(links.take_lost(), ServerSet::of(PEER));
        links.on_hello(ME, PEER, hello(true));
        assert_eq!(links.up(), ServerSet::of(PEER), "it is back");
    }

    #[test]
    fn a_link_that_was_cut_for_a_moment_is_missed_as_soon_as_any() {
        let mut links = up();
        for _ in 1..SILENCE {
            links.beat();
        }
        let next = Hello {
            beat: 1 + SILENCE,
            ..hello(true)
        };
        links.on_hello(ME, PEER, next);
        for _ in 0..SILENCE {
            links.beat();
        }
        assert_eq!(links.take_lost(), ServerSet::of(PEER));
    }

    #[test]
    fn a_server_that_was_restarted_counts_from_the_beginning_and_is_heard() {
        let mut links = Links::default();
        for beat in (1000..1010).chain(0..2 * SILENCE) {
            links.beat();
            let hello = Hello {
                beat,
                ..hello(true)
            };
            links.on_hello(ME, PEER, hello);
            assert_eq!(links.take_lost(), ServerSet::EMPTY);
        }
    }

    #[test]
    fn a_server_with_long_pauses_is_given_more_time() {
        let mut links = up();
        for _ in 1..SILENCE {
            links.beat();
        }
        links.on_hello(ME, PEER, hello(true));
        for _ in 1..2 * SILENCE {
            links.beat();
        }
        assert_eq!(links.take_lost(), ServerSet::EMPTY);
        for _ in 0..SILENCE {
            links.beat();
        }
        assert_eq!(links.take_lost(), ServerSet::of(PEER));
    }
}
