//! The state of the actor: its storage, its pending saves and its role.
//!
//! The state holds only values that a later step reads. Any other value would multiply the number
//! of states that the model checker has to visit.
//!
//! Spec: `spec/protocol/assumptions.md`.

use crate::config::Bootstrap;
use crate::history::lineage::HistoryId;
use crate::history::{
    Difference, DiskId, DiskState, Divergence, DurableMark, Lineage, Payload, StateSummary, Storage,
};
use crate::message::AckEpoch;
use crate::receive_window::ReceiveWindow;
use crate::status::{DiskHealth, Election};
use keepright_types::quorum::ServerSet;
use keepright_types::small::VecMap;
use keepright_types::{Epoch, ServerId, Zxid};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::time::Duration;

/// The state of one server.
///
/// The fields are public so that the model checker can construct and normalize states. A runtime
/// must change the state only through the handlers of [`Zab`](crate::Zab).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound = "P: crate::Serializable")]
pub struct State<P: Payload> {
    /// The latest storage that the actor has asked the runtime to save. It may not be durable yet.
    pub storage: Storage<P>,
    /// A summary of the latest save that is known to be durable.
    pub durable: DurableMark,
    /// Summaries of the saves that are not yet known to be durable, oldest first.
    pub pending: VecDeque<DurableMark>,
    /// The commit point. All transactions up to this zxid may be delivered.
    pub committed: Zxid,
    /// The role, with the data that only this role needs.
    pub role: Role<P>,
    /// The search for an existing ensemble, until this server has joined one.
    pub search: Option<Box<Search>>,
    /// The statuses of the peers, and this server's own part in the election.
    pub election: Election,
    /// The peers that are rejected because their histories have diverged from this server's.
    pub diverged: VecMap<ServerId, Diverged>,
    /// Whether the service forbids this server to lead. See
    /// [`Zab::decline_leadership`](crate::Zab::decline_leadership).
    pub service_declines: bool,
    /// The peers with a working link in both directions, or `None` before the first report.
    pub links: Option<ServerSet>,
    /// The latest measurement of this server's disk.
    pub disk_health: DiskHealth,
    /// The peers with which a large message is making progress.
    pub transferring: ServerSet,
    /// The peers to which the runtime is still sending a large amount of earlier data.
    pub congested: ServerSet,
    /// The transactions in flight from the leader to this server's disk.
    pub receive_window: ReceiveWindow<P>,
    /// The repair of a corrupt history, until its result is durable.
    pub repair: Option<Box<Repair<P>>>,
}

/// The role of a server.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound = "P: crate::Serializable")]
pub enum Role<P: Payload> {
    /// LOOKING: the server takes part in an election.
    Looking,
    /// FOLLOWING, or OBSERVING if the server is an observer.
    Following(Follower),
    /// LEADING: the server is a prospective or established leader.
    Leading(Leader<P>),
}

/// The state of a learner, which is a follower or an observer.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Follower {
    /// The server that this learner follows.
    pub leader: ServerId,
    /// The leader's epoch, once this learner has accepted it.
    pub epoch: Option<Epoch>,
    /// The [incarnation id](crate::Storage::incarnation) of the process that proposed that epoch.
    pub proposer: u64,
    /// Whether this learner has promised that epoch to this leader.
    pub promised: bool,
    /// A lower bound for the leader's history: what it reported in NewEpoch or has sent since.
    pub leader_summary: StateSummary,
    /// Whether this learner is synchronized and knows that the leader is established.
    pub serving: bool,
}

/// The state of a prospective or established leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound = "P: crate::Serializable")]
pub struct Leader<P: Payload> {
    /// This server's accepted epoch when it won the election, or zero if an oracle chose it.
    pub after: Epoch,
    /// The learners that have contacted this leader and have not timed out since.
    pub active: ServerSet,
    /// Whether this leader has been established. It stays true while the leader starts a new epoch
    /// after a counter rollover.
    pub serving: bool,
    /// The summary of the leader's own history when it proposed its epoch.
    pub own_summary: StateSummary,
    /// The lineage of the leader's own history when it proposed its epoch.
    pub own_lineage: Lineage,
    /// The leader's progress through the phases.
    pub stage: Stage<P>,
}

/// A leader's progress through the phases.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound = "P: crate::Serializable")]
pub enum Stage<P: Payload> {
    /// First half of discovery: the leader waits for FollowerInfo from a quorum.
    Discovery {
        /// The highest accepted epoch that the leader has seen so far.
        highest: Epoch,
    },
    /// Second half of discovery: the leader waits for AckEpoch from a quorum.
    NewEpoch {
        /// The proposed epoch.
        epoch: Epoch,
        /// The responses so far.
        reports: VecMap<ServerId, Report<P>>,
    },
    /// Synchronization and broadcast. They share one stage because a late learner is synchronized
    /// while the others already receive proposals.
    Broadcast(Broadcast),
}

/// The leader's state for an epoch whose discovery is complete.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Broadcast {
    /// The epoch.
    pub epoch: Epoch,
    /// The last zxid of the initial history.
    pub initial: Zxid,
    /// The highest zxid that each synchronized learner has acknowledged.
    pub acked: VecMap<ServerId, Zxid>,
    /// The progress of each learner. It stays empty without [`FlowControl`](crate::FlowControl).
    pub progress: VecMap<ServerId, Progress>,
    /// The recovering voters, each with the last zxid that was proposed before it caught up (the
    /// maximum zxid until then). A voter counts again when a later transaction is committed.
    pub recovering: VecMap<ServerId, Zxid>,
    /// The incarnation id of each learner that joined with an empty disk. The leader uses it to
    /// recognize a duplicate AckEpoch.
    pub incarnations: VecMap<ServerId, u64>,
    /// The last zxid that was proposed before the latest change of the disk table in this epoch.
    pub disks_changed_after: Option<Zxid>,
    /// The learners whose latest Ack reports that they are recovering. The leader may already count
    /// them, but a later leader would not.
    pub unconfirmed: ServerSet,
    /// Whether a quorum has acknowledged the initial history.
    pub established: bool,
}

/// The progress of one learner in the leader's epoch, in addition to its
/// [acknowledged zxid](crate::Broadcast::acked).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Progress {
    /// The zxid at which the learner's history will end after the DIFF or snapshot that the leader
    /// has sent. It is `None` once the learner has acknowledged that zxid.
    pub sync_target: Option<Zxid>,
    /// For a recovering voter that has not caught up, the commit point at its first Ack.
    pub catch_up_target: Option<Zxid>,
    /// The time for which the learner has lacked transactions without acknowledging any, counted
    /// in heartbeats.
    pub idle: Duration,
    /// Whether `idle` has exceeded [`stall_timeout`](crate::FlowControl::stall_timeout).
    pub is_stalled: bool,
    /// Whether the learner has lost its link, and has neither returned nor timed out. An Ack does
    /// not prove its return, because the link may deliver one from before the outage.
    pub may_return: bool,
    /// The missed transactions that the leader is sending, until the learner has acknowledged them.
    pub backlog: Option<Backlog>,
}

/// The transactions in flight to a learner that has missed them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Backlog {
    /// The zxid before the first transaction that may still be in flight.
    pub after: Zxid,
    /// The last zxid that the leader has sent.
    pub sent: Zxid,
    /// The size of the transactions between those two zxids, in bytes.
    pub bytes: usize,
    /// Whether later transactions wait for the window. New proposals then wait behind them.
    pub has_unsent: bool,
}

/// The content of a learner's [`AckEpoch`], as the leader stores it during discovery.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound = "P: crate::Serializable")]
pub struct Report<P: Payload> {
    /// Whether the learner has promised the epoch to this leader.
    pub promised: bool,
    /// The learner's current epoch.
    pub current_epoch: Epoch,
    /// The last zxid of the learner's history.
    pub last_zxid: Zxid,
    /// The lineage of the learner's history.
    pub lineage: Lineage,
    /// The state of the learner's disk.
    pub disk_state: DiskState,
    /// The identity of the learner's disk.
    pub disk_id: DiskId,
    /// The learner's incarnation id.
    pub incarnation: u64,
    /// The part of the learner's history that the leader lacks, if that history is more recent.
    pub newer: Option<Box<Difference<P>>>,
}

/// The record of a peer that is rejected because its history has diverged.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Diverged {
    /// Where and why the histories diverge.
    pub divergence: Divergence,
    /// The summary of the peer's history. The peer is readmitted if it is LOOKING with a
    /// different one.
    pub summary: StateSummary,
    /// The epoch in which the divergence was detected, or the peer's current epoch if that was
    /// earlier. The peer is readmitted as the established leader of a later one.
    pub epoch: Epoch,
}

/// The progress of a server's [search](crate::extensions::bootstrap) for an existing ensemble.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Search {
    /// The server has no evidence so far.
    Running {
        /// The remaining time.
        left: Bootstrap,
        /// The voters whose responses the server still waits for.
        silent: ServerSet,
    },
    /// An ensemble exists, because these servers have data.
    Found(ServerSet),
    /// The search has ended without evidence, so the server may help to start an ensemble.
    NothingFound,
}

/// The progress of a server's [repair](crate::extensions::repair) of its history.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound = "P: crate::Serializable")]
pub struct Repair<P: Payload> {
    /// The recovered storage, with all parts that peers have sent so far.
    pub storage: Storage<P>,
    /// The peer that the last heartbeat asked, or initially this server.
    pub asked: ServerId,
    /// The time for which the server still waits for that peer, counted in heartbeats.
    pub response_wait: Duration,
    /// The peers that have none of the missing parts, each with the last transaction of this
    /// history that it may have logged.
    pub without_copy: VecMap<ServerId, Zxid>,
    /// Those of them that have not acknowledged the first missing transaction, and never will in
    /// its epoch.
    pub behind: ServerSet,
    /// Whether `storage` has changed since the last save.
    pub has_unsaved_parts: bool,
}

impl<P: Payload> State<P> {
    /// Creates the state of a server that has just loaded `storage` from its disk. The commit point
    /// is not durable, so only the snapshot is known to be committed.
    pub fn restored(storage: Storage<P>, role: Role<P>) -> Self {
        Self {
            durable: DurableMark::from(&storage),
            pending: VecDeque::new(),
            committed: storage.history.snapshot().zxid,
            role,
            search: None,
            election: Election::default(),
            diverged: VecMap::new(),
            service_declines: false,
            links: None,
            disk_health: DiskHealth::Healthy,
            transferring: ServerSet::EMPTY,
            congested: ServerSet::EMPTY,
            receive_window: ReceiveWindow::default(),
            repair: None,
            storage,
        }
    }

    /// Returns the latest storage, which may not be durable yet.
    pub fn storage(&self) -> &Storage<P> {
        &self.storage
    }

    /// Returns a summary of the latest save that is known to be durable.
    pub fn durable(&self) -> DurableMark {
        self.durable
    }

    /// Returns the number of saves that are not yet known to be durable.
    pub fn pending_saves(&self) -> usize {
        self.pending.len()
    }

    /// Returns the commit point. All transactions up to it may be delivered. It never decreases
    /// while the server runs.
    pub fn committed(&self) -> Zxid {
        self.committed
    }

    /// Returns the peers that are rejected because their histories have diverged.
    pub fn diverged(&self) -> &VecMap<ServerId, Diverged> {
        &self.diverged
    }

    /// Returns the peers with a working link in both directions, or `None` before the first report.
    pub fn links(&self) -> Option<ServerSet> {
        self.links.clone()
    }

    /// Returns the role.
    pub fn role(&self) -> &Role<P> {
        &self.role
    }

    /// Returns whether this server is an established leader or a synchronized learner of one.
    pub fn serving(&self) -> bool {
        match &self.role {
            Role::Looking => false,
            Role::Following(follower) => follower.serving,
            Role::Leading(leader) => leader.serving,
        }
    }

    /// Returns whether the protocol allows this server to accept clients and to report that it
    /// does. It must be [serving](Self::serving), and the next leader must be able to count it. An
    /// operator who sees that all voters are ready may therefore stop any minority.
    pub fn is_ready(&self) -> bool {
        let is_recovering = self.durable.is_wiped || self.storage.disk_state == DiskState::Wiped;
        self.serving() && !is_recovering
    }

    /// Returns the zxid that the next [`Msg::Propose`](crate::Msg::Propose) will get. Returns
    /// `None` unless this server is an established leader with a zxid left in its epoch.
    pub fn next_zxid(&self) -> Option<Zxid> {
        let epoch = self.broadcast().filter(|it| it.established)?.epoch;
        let last = self.storage.history.last_zxid();
        let is_first = last.epoch() != epoch;
        let counter = if is_first { 0 } else { last.counter() };
        Some(Zxid::new(epoch, counter.checked_add(1)?))
    }

    /// Returns the learner's state if this server is FOLLOWING.
    pub fn follower(&self) -> Option<&Follower> {
        match &self.role {
            Role::Following(follower) => Some(follower),
            Role::Looking | Role::Leading(_) => None,
        }
    }

    /// Returns the leader's state if this server is LEADING.
    pub fn leading(&self) -> Option<&Leader<P>> {
        match &self.role {
            Role::Leading(leader) => Some(leader),
            Role::Looking | Role::Following(_) => None,
        }
    }

    /// Returns the state of the epoch if this server is a leader that has completed discovery.
    pub fn broadcast(&self) -> Option<&Broadcast> {
        match &self.leading()?.stage {
            Stage::Broadcast(broadcast) => Some(broadcast),
            Stage::Discovery { .. } | Stage::NewEpoch { .. } => None,
        }
    }

    /// Returns the same value as [`Self::broadcast`], for modification.
    pub fn broadcast_mut(&mut self) -> Option<&mut Broadcast> {
        match &mut self.role {
            Role::Leading(Leader {
                stage: Stage::Broadcast(broadcast),
                ..
            }) => Some(broadcast),
            _ => None,
        }
    }

    /// Returns whether this server is a prospective or established leader.
    pub fn is_leading(&self) -> bool {
        self.leading().is_some()
    }

    /// Returns the server that this server follows, `me` if it leads, or `None` if it is LOOKING.
    pub fn leader(&self, me: ServerId) -> Option<ServerId> {
        self.following().or(self.is_leading().then_some(me))
    }

    /// Returns the server that this server follows, or `None` if it is LOOKING or LEADING.
    pub fn following(&self) -> Option<ServerId> {
        self.follower().map(|follower| follower.leader)
    }

    /// Returns the epoch that this server takes part in, once that epoch is known.
    pub fn epoch(&self) -> Option<Epoch> {
        match &self.role {
            Role::Looking => None,
            Role::Following(follower) => follower.epoch,
            Role::Leading(leader) => leader.epoch(),
        }
    }

    /// Returns the current epoch and last zxid, which decide whose history is the most recent.
    pub fn summary(&self) -> StateSummary {
        self.storage.summary()
    }
}

impl<P: Payload> Leader<P> {
    /// Returns the epoch that this leader has proposed, if any.
    pub fn epoch(&self) -> Option<Epoch> {
        match &self.stage {
            Stage::Discovery { .. } => None,
            Stage::NewEpoch { epoch, .. } | Stage::Broadcast(Broadcast { epoch, .. }) => {
                Some(*epoch)
            }
        }
    }

    /// Returns whether a quorum is synchronized in this leader's latest epoch.
    pub fn established(&self) -> bool {
        matches!(&self.stage, Stage::Broadcast(broadcast) if broadcast.established)
    }
}

impl Broadcast {
    /// Returns the learners that have acknowledged the initial history.
    #[inline]
    pub(crate) fn synchronized(&self) -> ServerSet {
        self.acked.keys().copied().collect()
    }
}

impl<P: Payload> Report<P> {
    /// Returns the summary of the learner's history.
    pub fn summary(&self) -> StateSummary {
        StateSummary {
            current_epoch: self.current_epoch,
            last_zxid: self.last_zxid,
        }
    }

    pub(crate) fn history_id(&self) -> HistoryId<'_> {
        HistoryId {
            lineage: &self.lineage,
            last: self.last_zxid,
        }
    }

    pub(crate) fn has_all_promises(&self) -> bool {
        self.disk_state.has_all_promises(self.current_epoch)
    }
}

impl<P: Payload> From<AckEpoch<P>> for Report<P> {
    fn from(ack: AckEpoch<P>) -> Self {
        Self {
            promised: ack.promise,
            current_epoch: ack.current_epoch,
            last_zxid: ack.last_zxid,
            lineage: ack.lineage,
            disk_state: ack.disk_state,
            disk_id: ack.disk_id,
            incarnation: ack.incarnation,
            newer: ack.newer,
        }
    }
}
