//! The membership, timeouts and limits of a server.
//!
//! Spec: `spec/protocol/assumptions.md`.

use keepright_types::quorum::Membership;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The interval of the heartbeat, unless half a tick is shorter.
const MAX_HEARTBEAT: Duration = Duration::from_millis(100);
/// The minimum time for which an empty server listens. It covers the interval between two
/// connection attempts of a peer, and a handshake.
const MIN_LISTEN: Duration = Duration::from_millis(300);

/// The minimum time for which a server waits for a voter before its first vote. It covers several
/// connection attempts in each direction.
const MIN_CONSULTATION: Duration = Duration::from_secs(1);

/// The membership, timeouts and limits of a server.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Config {
    /// The voters, the observers and the definition of a quorum in the configuration file. They
    /// start a new ensemble. Afterwards they are only a
    /// [request](crate::extensions::configuration_files).
    pub membership: Membership,
    /// Whether clients may change the membership (`reconfigEnabled`). The file then requests
    /// nothing once the history contains a reconfiguration.
    pub reconfig_enabled: bool,
    /// The interval at which a server repeats its status, which also shows that it is alive.
    pub heartbeat: Duration,
    /// The time without a message after which a peer is considered failed (ZooKeeper's syncLimit).
    pub peer_timeout: Duration,
    /// The time limit for discovery and synchronization together (ZooKeeper's initLimit).
    pub establish_timeout: Duration,
    /// The time for which a candidate with enough votes waits for the remaining ones.
    pub finalize_wait: Duration,
    /// The time without a status after which a server withdraws its vote for a candidate.
    pub candidate_timeout: Duration,
    /// The time limit for a discovery that waits for no slow disk and no transfer. It doubles with
    /// each [failure](crate::extensions::leader_backoff).
    pub discovery_timeout: Duration,
    /// The unit of the time for which a failed leader ranks last. It doubles with each failure.
    pub penalty: Duration,
    /// Whether a server with an incarnation id numbers its statuses, so that a delayed one cannot
    /// replace a later one. A model whose links keep statuses in order disables this.
    pub numbers_statuses: bool,
    /// The time after which a pending save shows that the disk is slow. An established leader waits
    /// for the same time again before it steps down.
    pub disk_timeout: Duration,
    /// The time for which a leader waits for the next commit before it steps down.
    pub commit_timeout: Duration,
    /// The operator's preference for this server as the leader. A higher value wins among equal
    /// histories, and is a reason for a [leader transfer](crate::extensions::leader_transfer).
    pub priority: u16,
    /// The time for which another server must be better before a working leader hands over. It
    /// doubles with each such move. With `None`, a working leader stays.
    pub leader_transfer_wait: Option<Duration>,
    /// The highest zxid counter of an epoch. When the leader has used it, it starts a new epoch
    /// without an election.
    pub max_counter: u32,
    /// The maximum number of transactions before a snapshot that a server keeps, so that a learner
    /// that is slightly behind does not need the whole snapshot.
    pub retain: usize,
    /// The limits of an empty server's [search](crate::extensions::bootstrap) for an existing
    /// ensemble. With `None`, it does not search, which suits a standalone server.
    pub bootstrap: Option<Bootstrap>,
    /// The time after its start for which a server with data waits for a voter that it cannot
    /// [consult](crate::extensions::consultation). With zero, it votes at once.
    pub consultation_wait: Duration,
    /// The number of earlier epochs that a [lineage](crate::lineage) remembers in addition to the
    /// current one. It must be at least 1. Older epochs are compared only by their zxids and voters.
    pub remembered_epochs: usize,
    /// The maximum total size of the transactions that [`Self::retain`] keeps, in bytes.
    pub retain_bytes: usize,
    /// The maximum size in bytes of the transactions before a snapshot that a leader keeps because
    /// its learners need them. [`Zab::learner_log_limit`](crate::Zab::learner_log_limit) adds
    /// the size of the snapshot.
    pub learner_log_bytes: usize,
    /// The maximum number of transactions that a leader resends to one learner per heartbeat. It
    /// also limits the early messages that a learner handles in one step.
    pub repeat_window: usize,
    /// The size in bytes at which a leader ends a [`Batch`](crate::Batch). A follower can log a
    /// batch only when all of it has arrived. With 1, each message has one transaction, as in the
    /// paper.
    pub max_batch_bytes: usize,
    /// The limits of flow control, which a server always enables. Without it, a leader treats every
    /// active learner as healthy, and only heartbeats repair a loss. The large models use that
    /// simpler protocol, because flow control only withholds, delays and repeats its messages.
    pub flow_control: Option<FlowControl>,
    /// Whether the leader proposes a membership only if its servers are
    /// [ready](crate::extensions::readiness). A server enables this. Most models do not, because
    /// the protocol must be safe for any proposal.
    pub strict_reconfig: bool,
    /// Whether the servers elect their leader themselves.
    pub elections: Elections,
}

impl Config {
    /// The default of [`Self::retain_bytes`].
    pub const RETAIN_BYTES: usize = 32 << 20;
    /// The default of [`Self::priority`].
    pub const DEFAULT_PRIORITY: u16 = 1;

    /// Creates the configuration of a server with default settings. Every model starts from it too,
    /// so a feature is checked unless a model [disables](Self::without) it.
    pub fn new(membership: Membership) -> Self {
        Self::with_settings(membership, Settings::default())
    }

    /// Creates the configuration of a server with the operator's settings.
    pub fn with_settings(membership: Membership, settings: Settings) -> Self {
        let tick = settings.tick;
        Self {
            heartbeat: MAX_HEARTBEAT.min(tick / 2),
            // A standalone server accepts limits of 0, but a timer needs a positive duration.
            peer_timeout: tick * settings.sync_limit.max(1),
            establish_timeout: tick * settings.init_limit.max(1),
            finalize_wait: Duration::from_millis(200),
            candidate_timeout: 4 * MAX_HEARTBEAT,
            // Discovery takes two round trips and two saves.
            discovery_timeout: Duration::from_secs(2) + 2 * settings.disk_stall_threshold,
            penalty: Duration::from_secs(15),
            numbers_statuses: true,
            disk_timeout: settings.disk_stall_threshold,
            // With short ticks, syncLimit would turn every brief stall of all disks into an
            // election.
            commit_timeout: (tick * settings.sync_limit).max(10 * settings.disk_stall_threshold),
            priority: settings.priority,
            leader_transfer_wait: Some(Duration::from_secs(10)),
            max_counter: u32::MAX,
            retain: 500,
            bootstrap: settings.search_limits(&membership),
            consultation_wait: settings.consultation_wait(),
            remembered_epochs: 64,
            retain_bytes: Self::RETAIN_BYTES,
            learner_log_bytes: 64 << 20,
            repeat_window: 64,
            max_batch_bytes: 32 << 10,
            flow_control: Some(FlowControl::default()),
            strict_reconfig: true,
            elections: Elections::Held,
            reconfig_enabled: false,
            membership,
        }
    }

    /// Disables `features`, which simplifies the protocol for a model, a test or an example.
    pub fn without(mut self, features: &[Feature]) -> Self {
        for feature in features {
            match feature {
                Feature::Batches => self.max_batch_bytes = 1,
                Feature::Bootstrap => self.bootstrap = None,
                Feature::Consultation => self.consultation_wait = Duration::ZERO,
                Feature::FlowControl => self.flow_control = None,
                Feature::Readiness => self.strict_reconfig = false,
            }
        }
        self
    }
}

/// An addition to the paper's protocol that [`Config::without`] can disable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// A message can carry several transactions. See [`Config::max_batch_bytes`].
    Batches,
    /// An empty server searches for an existing ensemble. See [`Config::bootstrap`].
    Bootstrap,
    /// A server consults the voters before its first vote. See [`Config::consultation_wait`].
    Consultation,
    /// A leader adapts to the progress of each learner. See [`Config::flow_control`].
    FlowControl,
    /// The servers of a new membership must be ready. See [`Config::strict_reconfig`].
    Readiness,
}

impl Feature {
    /// All features that can be disabled.
    pub const ALL: &[Self] = &[
        Self::Batches,
        Self::Bootstrap,
        Self::Consultation,
        Self::FlowControl,
        Self::Readiness,
    ];
}

/// The operator's settings, from which [`Config::with_settings`] derives all timeouts and limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The unit of the two limits below (`tickTime`).
    pub tick: Duration,
    /// The time limit for discovery and synchronization, in ticks (`initLimit`).
    pub init_limit: u32,
    /// The time after which a silent peer is considered failed, in ticks (`syncLimit`).
    pub sync_limit: u32,
    /// The time after which a pending save shows that the disk is slow (`diskStallThresholdMs`).
    pub disk_stall_threshold: Duration,
    /// The preference for this server as the leader (`leaderPriority`).
    pub priority: u16,
    /// The time for which an empty server waits for a voter that does not respond
    /// (`bootstrapWait`). `None` means forever.
    pub bootstrap_wait: Option<Duration>,
    /// Whether the configuration file lists no servers.
    pub is_standalone: bool,
}

impl Default for Settings {
    /// Returns the settings of an ensemble with the limits of ZooKeeper's sample configuration.
    fn default() -> Self {
        Self {
            tick: Duration::from_secs(2),
            init_limit: 10,
            sync_limit: 5,
            disk_stall_threshold: Duration::from_millis(500),
            bootstrap_wait: Some(Duration::from_secs(10)),
            priority: Config::DEFAULT_PRIORITY,
            is_standalone: false,
        }
    }
}

impl Settings {
    /// Returns the time for which a server waits for the statuses of its voters.
    fn consultation_wait(self) -> Duration {
        if self.is_standalone {
            return Duration::ZERO;
        }
        let wait = MIN_CONSULTATION.max(self.tick / 2);
        self.bootstrap_wait.map_or(wait, |limit| limit.min(wait))
    }

    /// Returns the limits of an empty server's search for an existing ensemble, or `None` for a
    /// standalone server, which has no peers.
    fn search_limits(self, membership: &Membership) -> Option<Bootstrap> {
        let mut listen = MIN_LISTEN.max(self.tick / 2);
        if membership.voters.len() == 1 {
            // A sole voter has no peer to ask. The others may first have to resolve its name again.
            listen *= 3;
        }
        let wait = self.bootstrap_wait;
        let listen = wait.map_or(listen, |wait| wait.min(listen));
        (!self.is_standalone).then_some(Bootstrap { listen, wait })
    }
}

/// The timeouts and limits with which a leader adapts to the [`progress`](crate::progress) of each
/// learner, and with which a learner [catches up](crate::catch_up). Sizes are sums of
/// [`Payload::weight`](crate::Payload::weight).
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct FlowControl {
    /// The time for which a learner may lack transactions without acknowledging any. After this
    /// time it counts as stalled.
    pub stall_timeout: Duration,
    /// The interval at which a learner checks a gap. A gap that closes sooner is not requested.
    pub fetch_tick: Duration,
    /// The longest time for which a learner waits for a response before it requests again, in
    /// ticks.
    pub max_fetch_ticks: u32,
    /// The maximum size of the transactions that a heartbeat repeats, in bytes.
    pub repeat_bytes: usize,
    /// The maximum size in bytes of the missed transactions that a leader has sent to one learner
    /// without an acknowledgement. It bounds the leader's queue. The transport adapts to the path.
    pub window_bytes: usize,
    /// The maximum size of the transactions that a learner keeps after a gap, in bytes.
    pub early_bytes: usize,
    /// The size in bytes of the data that waits for the disk at which a learner accepts no more.
    pub unsaved_bytes: usize,
}

impl Default for FlowControl {
    fn default() -> Self {
        Self {
            stall_timeout: Duration::from_secs(1),
            fetch_tick: Duration::from_millis(5),
            max_fetch_ticks: 200,
            repeat_bytes: 128 << 10,
            // Half of this fills 300 Mbit/s with a round trip of 200 ms. The other half keeps the
            // link busy while a lost packet holds up the Acks.
            window_bytes: 16 << 20,
            early_bytes: 32 << 20,
            unsaved_bytes: 64 << 20,
        }
    }
}

/// The way in which leaders are chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Elections {
    /// The servers hold an [election](crate::election).
    Held,
    /// An oracle assigns a leader to each LOOKING server with
    /// [`Msg::Elected`](crate::Msg::Elected). Models use this to check that the later phases are
    /// safe for any election result.
    External,
}

/// The time limits of the search for an existing ensemble.
///
/// The server measures them in [heartbeats](crate::Config::heartbeat), so that a pause of the
/// process does not count as time in which it has listened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Bootstrap {
    /// The minimum duration of the search.
    pub listen: Duration,
    /// The time for which the server waits for a voter that does not respond. `None` means forever.
    pub wait: Option<Duration>,
}
