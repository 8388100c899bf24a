//! The membership, timeouts and limits of a server.
//!
//! Spec: `spec/0-assumptions.md`.

use serde::{Deserialize, Serialize};
use std::time::Duration;
use types::quorum::Membership;

/// The membership, timeouts and limits of a server.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Config {
    /// The voters, the observers and the definition of a quorum. It applies until the history
    /// contains a membership of its own.
    pub membership: Membership,
    /// The interval at which a server repeats its status, which also shows that it is alive.
    pub heartbeat: Duration,
    /// The time without a message after which a peer is considered failed (ZooKeeper's syncLimit).
    pub peer_timeout: Duration,
    /// The time limit for discovery and synchronization together (ZooKeeper's initLimit).
    pub establish_timeout: Duration,
    /// The time for which a server waits for a better vote once a quorum supports its vote.
    pub finalize_wait: Duration,
    /// The time after which a pending save shows that the disk is slow. An established leader waits
    /// for the same time again before it steps down.
    pub disk_timeout: Duration,
    /// The time for which a leader waits for the next commit before it steps down.
    pub commit_timeout: Duration,
    /// The highest zxid counter of an epoch. When the leader has used it, it starts a new epoch
    /// without an election.
    pub max_counter: u32,
    /// The maximum number of transactions before a snapshot that a server keeps, so that a learner
    /// that is slightly behind does not need the whole snapshot.
    pub retain: usize,
    /// The limits of an empty server's [search](crate::extensions::bootstrap) for an existing
    /// ensemble. With `None`, it does not search, which suits a standalone server.
    pub bootstrap: Option<Bootstrap>,
    /// The number of earlier epochs that a [lineage](crate::lineage) remembers in addition to the
    /// current one. It must be at least 1. Older epochs are compared only by their zxids.
    pub remembered_epochs: usize,
    /// The maximum total size of those transactions, in bytes.
    pub retain_bytes: usize,
    /// The maximum size in bytes of the transactions before a snapshot that a leader keeps because
    /// its learners need them. [`Zab::learner_log_limit`](crate::Zab::learner_log_limit) adds
    /// the size of the snapshot.
    pub learner_log_bytes: usize,
    /// The maximum number of transactions that a leader resends to one learner per heartbeat.
    pub repeat_window: usize,
    /// The size in bytes at which a leader ends a [`Batch`](history::Batch). With the default of 1,
    /// each message has one transaction, as in the paper.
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
    /// Whether a snapshot may include uncommitted transactions, as one from Apache ZooKeeper can.
    /// It then does not advance the commit point, and another history may replace it.
    pub provisional_snapshots: bool,
}

impl Config {
    /// The default of [`Self::retain_bytes`].
    pub const RETAIN_BYTES: usize = 32 << 20;
    /// Creates a configuration with ZooKeeper's defaults: a tick of 2 s, an initLimit of 10 ticks
    /// and a syncLimit of 5 ticks.
    pub fn new(membership: Membership) -> Self {
        Self {
            membership,
            heartbeat: Duration::from_millis(100),
            peer_timeout: Duration::from_secs(10),
            establish_timeout: Duration::from_secs(20),
            finalize_wait: Duration::from_millis(200),
            disk_timeout: Duration::from_millis(500),
            commit_timeout: Duration::from_secs(10),
            max_counter: u32::MAX,
            retain: 500,
            bootstrap: None,
            remembered_epochs: 64,
            retain_bytes: Self::RETAIN_BYTES,
            learner_log_bytes: 64 << 20,
            repeat_window: 64,
            max_batch_bytes: 1,
            flow_control: None,
            strict_reconfig: false,
            elections: Elections::Held,
            provisional_snapshots: false,
        }
    }
}

/// The timeouts and limits with which a leader adapts to the [`progress`](crate::progress) of each
/// learner, and with which a learner [catches up](crate::catch_up). Sizes are sums of
/// [`Payload::weight`](history::Payload::weight).
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct FlowControl {
    /// The time for which a learner may lack transactions without acknowledging any. After this
    /// time it counts as stalled.
    pub stall_timeout: Duration,
    /// The time after its last broadcast message at which a server repeats its status. The loss of
    /// a message is normally revealed by the next one, but the last one of a burst has none.
    pub probe_delay: Duration,
    /// The interval at which a learner checks a gap. A gap that closes sooner is not requested.
    pub fetch_tick: Duration,
    /// The longest time for which a learner waits for a response before it requests again, in
    /// ticks.
    pub max_fetch_ticks: u32,
    /// The smallest window of a request, in bytes. It also limits the transactions that a heartbeat
    /// repeats.
    pub min_window_bytes: usize,
    /// The largest window of a request, in bytes.
    pub max_window_bytes: usize,
    /// The maximum size of the transactions that a learner keeps after a gap, in bytes.
    pub early_bytes: usize,
    /// The size in bytes of the data that waits for the disk at which a learner accepts no more.
    pub unsaved_bytes: usize,
}

impl Default for FlowControl {
    fn default() -> Self {
        Self {
            stall_timeout: Duration::from_secs(1),
            probe_delay: Duration::from_millis(10),
            fetch_tick: Duration::from_millis(5),
            max_fetch_ticks: 200,
            min_window_bytes: 128 << 10, // This fits in a socket buffer.
            max_window_bytes: 1 << 20,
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
