//! The failure detector for the link to one peer.
//!
//! Each server sends its peers heartbeats that list the servers from which it receives. A link is
//! up while both ends receive from each other. Silence counts only while a packet is expected,
//! which depends on the [pace](super::pace).
//!
//! A pause of this server must not look like silence of its peers. Time is therefore measured in
//! *ticks*, which are this server's own heartbeat intervals. A pause counts as one tick.
//!
//! The timeout must tolerate bad paths, so it is too long for a hung leader. A learner therefore
//! *suspects* its leader much sooner, and reports that in its heartbeats. A suspicion alone has no
//! effect. The link goes down only if all other peers from which the learner receives agree. One
//! slow server or one bad path then cannot cause an election.
//!
//! A link that [loses](super::loss) most round trips also goes down, if the ensemble can do without it.
//!
//! If a leader returns soon after its link went down, the timeouts were too short, and they grow.
//!
//! Spec: `spec/server/server.md`. Differs from ZooKeeper: D97 in `spec/deviations.toml`.

use super::distance::Distance;
use super::loss::Loss;
use crate::peer::status::Shutdown;
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use keepright_types::version::{Build, EnsembleVersion};
use keepright_zab::{EnsembleId, RoundTrip};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The interval between ticks, and between link heartbeats at the fast pace.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(50);
/// The bounds of the adaptive timeout: half a second, and 1.5 s. The upper bound leaves time to
/// replace a failed leader within two seconds.
pub(crate) const MIN_TIMEOUT_TICKS: u32 = 10;
const MAX_TIMEOUT_TICKS: u32 = 30;
/// The silence after which a peer is suspected, if it has not paused recently: 200 to 250 ms.
const MIN_SUSPICION_TICKS: u32 = 5;
/// The longest silence of a peer that counts as a witness. Heartbeats and ticks are not aligned, so
/// one tick can pass without a packet.
const MAX_WITNESS_TICKS: u32 = 2;
/// The time by which the shortest timeout grows while all peers are silent. In total it outlasts an
/// outage of one second, and an isolated leader still steps down within a second of its
/// replacement.
const ISOLATION_TICKS: u32 = 17;
/// A link is down after this many ticks whose heartbeats all omit this server, plus those of one
/// round trip. A server that only paused briefly reappears in them sooner.
const MAX_OMISSIONS: u32 = 4;
/// The longest time for which a link that is down keeps its connections.
const MAX_OUTAGE_TICKS: u32 = ticks(Duration::from_secs(10));
/// The time after which the longest observed pause is halved (one minute).
const PAUSE_DECAY_TICKS: u32 = 1200;

/// A link heartbeat. The first one on a connection identifies the sender.
///
/// All versions must be able to read it. A later one may only append data, which this one ignores.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Heartbeat {
    pub(crate) from: ServerId,
    /// The server that the sender has dialed or admitted on this connection.
    pub(crate) to: Option<ServerId>,
    /// The sender's ensemble id, if it is binding.
    pub(crate) ensemble: Option<EnsembleId>,
    /// The sender's voters, which decide whether an unlisted server is admitted.
    pub(crate) voters: Option<ServerSet>,
    /// A random number that distinguishes the sender's process from others with the same id.
    pub(crate) incarnation: u64,
    /// Whether the sender has data, which shows an empty recipient that an ensemble exists.
    pub(crate) has_data: bool,
    /// Whether the sender has admitted this connection.
    pub(crate) is_admitted: bool,
    /// The sender's tick. It lets the receiver distinguish lost heartbeats from a pause.
    pub(crate) tick: u32,
    pub(crate) receives_from: ServerSet,
    /// A partner of the sender that has been silent for suspiciously long.
    pub(crate) suspect: Option<ServerId>,
    /// The versions that the sender supports.
    pub(crate) build: Build,
    /// The ensemble version that the sender has applied.
    pub(crate) version: EnsembleVersion,
    pub(crate) pace: Pace,
    /// The share of the sender's packets to the recipient that are lost, in percent.
    pub(crate) loss_percent: u8,
    /// The stage of the sender's shutdown. It is appended only if there is one, so a later version
    /// that appends more must also write `None`.
    #[serde(skip)]
    pub(crate) shutdown: Option<Shutdown>,
}

impl Heartbeat {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let encoded = match self.shutdown {
            None => postcard::to_vec(self),
            Some(_) => postcard::to_vec(&(self, self.shutdown)),
        };
        encoded.unwrap_or_default()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (mut heartbeat, rest) = postcard::take_from_bytes::<Self>(bytes).ok()?;
        heartbeat.shutdown = postcard::from_bytes(rest).unwrap_or_default();
        Some(heartbeat)
    }
}

/// The [pace](super::pace) of a server's heartbeats.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Pace {
    /// The fast pace, which the recipient must use too.
    #[default]
    Alert,
    /// The fast pace, because of another server's alert.
    Fast,
    Slow,
}

/// The observation of a peer in one tick, from the least to the most informative.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Activity {
    /// No packet was expected, and none has arrived.
    Resting,
    /// An expected packet has not arrived.
    Silent,
    /// A packet has arrived since the previous tick.
    Received,
    /// The peer's heartbeat has caused this tick.
    Prompted,
}

impl Activity {
    /// Returns the number of ticks of silence, given their number at the previous tick.
    pub(super) fn count(self, quiet: u32) -> u32 {
        match self {
            Self::Resting => quiet,
            Self::Silent => quiet.saturating_add(1),
            Self::Received => 1,
            Self::Prompted => 0,
        }
    }
}

/// The link to one process of a peer. It exists while a connection to that process is admitted.
#[derive(Debug, Default)]
pub(super) struct Link {
    /// The peer's latest heartbeat.
    pub(super) latest: Heartbeat,
    /// The configured timeout in ticks, which replaces the adaptive one.
    pub(super) fixed: Option<u32>,
    /// The round-trip time in ticks.
    rtt: u32,
    pub(super) distance: Distance,
    pub(super) loss: Loss,
    /// Whether this server keeps the link down because of its loss.
    pub(super) is_avoided: bool,
    /// The ticks since the peer's last heartbeat, and since its last packet of any kind.
    silent: u32,
    quiet: u32,
    /// The part of `quiet` during which another peer kept sending. An outage of the whole network
    /// must not make the peer that recovers last look hung.
    quiet_alone: u32,
    /// The peer's longest recent pause, in ticks.
    pause: u32,
    /// The number of consecutive ticks whose heartbeats omitted this server.
    omissions: u32,
    /// Whether the peer's process seems to have ended. Its next heartbeat disproves that.
    pub(super) has_ended: bool,
    /// Whether the link has outlived its timeout because all peers are silent.
    is_held: bool,
    /// Set from a timeout or a confirmed suspicion until the peer reports that it receives again.
    failure: Option<Failure>,
}

/// The record of a link that went down because its peer was silent.
#[derive(Clone, Copy, Debug)]
struct Failure {
    /// Whether the peer was this server's leader.
    was_leader: bool,
    /// The ticks since the peer's last packet before the failure.
    age: u32,
}

/// Converts a duration to ticks, rounding down.
pub(super) const fn ticks(duration: Duration) -> u32 {
    (duration.as_millis() / HEARTBEAT_INTERVAL.as_millis()) as u32
}

impl Link {
    /// Returns the number of ticks without a packet after which the peer counts as failed.
    pub(super) fn timeout(&self) -> u32 {
        let adaptive = (MIN_TIMEOUT_TICKS + 2 * self.rtt).max(3 * self.pause);
        self.fixed.unwrap_or(adaptive.min(MAX_TIMEOUT_TICKS))
    }

    pub(super) fn is_receiving(&self) -> bool {
        !self.has_ended && self.quiet < self.timeout()
    }

    /// Returns whether the peer has sent a packet so recently that it must still be running. Unlike
    /// the failure timeout, this limit does not grow with pauses and congestion.
    pub(super) fn is_live(&self) -> bool {
        !self.has_ended && self.quiet < self.fixed.unwrap_or(MIN_TIMEOUT_TICKS)
    }

    /// Returns whether nothing suggests that the peer has stopped receiving from this server.
    pub(super) fn is_mutual(&self) -> bool {
        !self.has_ended && !self.has_failed() && self.omissions < MAX_OMISSIONS + self.rtt
    }

    /// Returns whether this server can use the link, if it has a connection.
    pub(super) fn is_usable(&self) -> bool {
        self.is_mutual() && !self.is_avoided
    }

    pub(super) fn round_trip(&self) -> RoundTrip {
        RoundTrip {
            time: self.distance.round_trip(),
            loss_percent: self.loss.percent(),
        }
    }

    /// Returns whether there is any sign that the link is failing, or that it is returning.
    pub(super) fn is_in_doubt(&self) -> bool {
        match self.failure {
            Some(_) => self.is_receiving(),
            // The fast pace provides enough packets to measure a loss.
            None => self.has_ended || self.omissions > 0 || !self.loss.is_reliable(),
        }
    }

    /// Returns whether the peer has sent nothing since the previous tick.
    pub(super) fn has_missed_round(&self) -> bool {
        self.quiet > 1
    }

    /// Returns whether the peer has been silent for too long.
    pub(super) fn has_expired(&self) -> bool {
        self.quiet >= self.timeout() && !self.is_held
    }

    /// Returns whether the peer alone has been silent for twice as long as in any recent pause.
    pub(super) fn is_suspected(&self) -> bool {
        let limit = (MIN_SUSPICION_TICKS + 2 * self.rtt).max(2 * self.pause);
        self.fixed.is_none() && !self.has_failed() && self.quiet_alone.min(self.quiet) >= limit
    }

    /// Returns whether the peer's latest heartbeat is recent enough to count as evidence.
    pub(super) fn is_witness(&self) -> bool {
        !self.has_ended && self.quiet <= MAX_WITNESS_TICKS
    }

    /// Returns whether the peer has reported that it does not receive from `server` either.
    pub(super) fn confirms_silence_of(&self, server: ServerId) -> bool {
        self.latest.suspect == Some(server) || !self.latest.receives_from.contains(server)
    }

    /// Takes the link down because the peer is silent.
    pub(super) fn fail(&mut self, was_leader: bool) {
        let age = self.quiet;
        self.failure.get_or_insert(Failure { was_leader, age });
        self.quiet = self.quiet.max(self.fixed.unwrap_or(MAX_TIMEOUT_TICKS));
        self.quiet_alone = 0;
        self.is_held = false;
        self.distance = Distance::default();
    }

    pub(super) fn has_failed(&self) -> bool {
        self.failure.is_some()
    }

    /// Returns whether the link is down, and its connections are unlikely to work again.
    /// That is also true after a silence of `sync_limit`. The connections would otherwise deliver
    /// requests that their clients have long since repeated elsewhere.
    pub(super) fn is_abandoned(&self, sync_limit: Duration) -> bool {
        self.failure.is_some_and(|it| {
            // A failure raises `quiet` at once, so only its age shows the length of the silence.
            let is_stale = self.quiet >= ticks(sync_limit) && it.age >= ticks(sync_limit);
            self.has_ended || is_stale || it.age >= MAX_OUTAGE_TICKS
        })
    }

    /// Ends the failure if the peer reports that it receives from `me`. Returns the length of the
    /// silence in ticks if a leader was suspected wrongly, and a longer timeout can prevent that.
    pub(super) fn recover(&mut self, me: ServerId) -> Option<u32> {
        let failure = (self.failure)
            .take_if(|_| self.quiet == 0 && self.latest.receives_from.contains(me))?;
        (failure.was_leader && failure.age <= MAX_TIMEOUT_TICKS).then_some(failure.age)
    }

    /// Adapts the timeouts to a silence of this many ticks, which did not mean a failure.
    pub(super) fn tolerate(&mut self, silence: u32) {
        self.pause = self.pause.max(silence);
    }

    /// Processes a heartbeat for the server `me`. Each one arrives on up to two connections.
    /// Returns the servers from which the peer has just stopped receiving.
    pub(super) fn on_heartbeat(&mut self, me: ServerId, heartbeat: Heartbeat) -> ServerSet {
        let elapsed = heartbeat.tick.wrapping_sub(self.latest.tick);
        if elapsed.cast_signed() <= 0 {
            return ServerSet::EMPTY;
        }
        if self.is_receiving() && !self.has_failed() {
            let mut pause = self.silent.saturating_sub(elapsed - 1);
            if self.latest.pace == Pace::Slow {
                // A round has a second tick. The limit excludes the drift between the ticks of two
                // servers, which grows between infrequent heartbeats.
                pause = pause.min(self.quiet) + 1;
            }
            self.pause = self.pause.max(pause);
        }
        // The heartbeats that have waited during a pause of this server count as one.
        let is_new_tick = self.silent > 0 || self.omissions == 0;
        (self.silent, self.quiet, self.has_ended) = (0, 0, false);
        let is_omitted = !heartbeat.receives_from.contains(me);
        self.omissions = u32::from(is_omitted) * self.omissions.saturating_add(is_new_tick.into());
        let before = std::mem::replace(&mut self.latest, heartbeat);
        before.receives_from.difference(&self.latest.receives_from)
    }

    /// Advances to the tick `now`. `activity` covers all packets on all connections, because
    /// heartbeats are delayed or lost on a saturated path.
    pub(super) fn tick(&mut self, now: u32, activity: Activity, rtt: Duration) {
        self.silent = self.silent.saturating_add(1);
        self.quiet = activity.count(self.quiet);
        if let Some(failure) = &mut self.failure {
            failure.age = failure.age.saturating_add(1);
        }
        self.rtt = ticks(rtt);
        let has_received = activity >= Activity::Received;
        self.loss.tick(has_received, self.latest.loss_percent);
        if now.is_multiple_of(PAUSE_DECAY_TICKS) {
            self.pause /= 2;
        }
    }
}

/// Counts a tick for each peer that is silent while another one is not.
pub(super) fn count_lone_silence(links: &mut [&mut Link]) {
    let witnesses = links.iter().filter(|it| it.is_witness()).count();
    for link in links {
        let has_witness = witnesses > usize::from(link.is_witness());
        link.quiet_alone = u32::from(has_witness) * link.quiet.min(link.quiet_alone + 1);
    }
}

/// Extends the adaptive timeout of all links while all peers are silent.
///
/// A server that reaches no peer cannot take part in an election, so it gains little by
/// disconnecting early. If the whole network was only interrupted, the ensemble continues with the
/// same leader.
pub(super) fn hold_while_isolated(mut links: Vec<&mut Link>) {
    // The links do not all recover in the same tick, so the others get a new timeout.
    let has_recovered = links.iter().any(|it| it.is_held && it.is_receiving());
    let is_isolated = links.iter().all(|it| 2 * it.quiet >= it.timeout());
    for link in &mut links {
        if has_recovered && link.is_held {
            link.quiet = 0;
        }
        let shortest = (MIN_TIMEOUT_TICKS + 2 * link.rtt).min(MAX_TIMEOUT_TICKS);
        let extension = link.timeout()..shortest + ISOLATION_TICKS;
        link.is_held = is_isolated && link.fixed.is_none() && extension.contains(&link.quiet);
    }
}
