//! The actions of the Zab models.

use super::countdown::Timers;
use super::graph::Links;
use super::state::{Budget, Envelope, World, Writes};
use keepright_engine::search::intern::Interned;
use keepright_properties::Mutant;
use keepright_types::ServerId;
use keepright_zab::{Contact, DiskHealth, Msg, Timer};

pub use keepright_properties::CrashOutcome;

/// One step of the model.
#[derive(Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum Action {
    /// A message arrives. It stays in the network and can arrive again.
    Deliver(Interned<Envelope>),
    /// The oldest pending save of a server becomes durable.
    Flush(ServerId),
    /// The election oracle names the `leader` for a LOOKING `server`.
    Elect { server: ServerId, leader: ServerId },
    /// A candidate that has the votes of a quorum stops waiting for the remaining ones.
    Finalize(ServerId),
    /// A client sends a write to an established leader.
    Write(ServerId),
    /// A leader or follower times out on all its peers and goes LOOKING, or a LOOKING server times
    /// out on its candidate.
    Timeout(ServerId),
    /// A `timer` of the leader backoff or of a leader transfer fires at `server`.
    Expire { server: ServerId, timer: Timer },
    /// A leader times out on the learner `peer` and disconnects it.
    PeerTimeout { server: ServerId, peer: ServerId },
    /// A server receives a report of which peers are reachable.
    Links { server: ServerId, links: Links },
    /// A server receives a `report` from its runtime or its service.
    Report { server: ServerId, report: Report },
    /// A server that searches for an ensemble learns whether a peer has data.
    Contact { server: ServerId, contact: Contact },
    /// A server crashes, and `left` describes which of its pending saves survive.
    Crash {
        server: ServerId,
        left: CrashOutcome,
    },
    /// A power failure crashes all servers at once.
    Outage(OutageOutcome),
    /// The oldest pending save of a server fails, and the server stops. `torn` is as in
    /// [`CrashOutcome`].
    DiskError { server: ServerId, torn: u8 },
    /// A server crashes, and its disk is replaced by an empty one.
    Wipe(ServerId),
    /// A server stops, runs standalone, acknowledges a write to a client, and stops again.
    Alone(ServerId),
    /// A server that is down starts from the contents of its disk.
    Restart(ServerId),
    /// A server takes a snapshot and discards older transactions.
    Snapshot(ServerId),
    /// The heartbeat timer of a server fires, and the server retransmits its status.
    Heartbeat(ServerId),
    /// A server waits so long for transactions or their Ack that the timers of flow control fire.
    Delay(ServerId),
    /// In a model of whole phases, `server` is elected and runs discovery with `peers`.
    Discover { server: ServerId, peers: Links },
    /// In a model of whole phases, the leader `server` synchronizes `peer` or sends it a proposal.
    Replicate { server: ServerId, peer: ServerId },
}

impl Action {
    /// Returns the server that takes the step. Panics for an outage.
    #[inline]
    pub fn server(self) -> ServerId {
        match self {
            Self::Deliver(envelope) => envelope.dst,
            Self::Flush(server)
            | Self::Elect { server, .. }
            | Self::Finalize(server)
            | Self::Write(server)
            | Self::Timeout(server)
            | Self::Expire { server, .. }
            | Self::PeerTimeout { server, .. }
            | Self::Links { server, .. }
            | Self::Report { server, .. }
            | Self::Contact { server, .. }
            | Self::Crash { server, .. }
            | Self::DiskError { server, .. }
            | Self::Wipe(server)
            | Self::Alone(server)
            | Self::Restart(server)
            | Self::Snapshot(server)
            | Self::Discover { server, .. }
            | Self::Replicate { server, .. }
            | Self::Delay(server)
            | Self::Heartbeat(server) => server,
            Self::Outage(_) => unreachable!("an outage is a crash of each server"),
        }
    }

    /// Returns the budget that the action uses, encoded as a [`Budget::code`].
    pub fn spends(self) -> u64 {
        let mut spent = Budget::default();
        match self {
            Self::Write(_) => spent.writes = 1,
            // An earlier fault has started these timers.
            Self::Expire {
                timer: Timer::Penalty | Timer::LeaderTransfer,
                ..
            } => {}
            Self::Timeout(_) | Self::Expire { .. } => spent.timeouts = 1,
            Self::PeerTimeout { .. } | Self::Links { .. } | Self::Report { .. } | Self::Delay(_) => {
                spent.link_failures = 1
            }
            Self::Crash { .. } => spent.crashes = 1,
            Self::Outage(_) => spent.outages = 1,
            Self::DiskError { .. } => spent.disk_errors = 1,
            Self::Wipe(_) | Self::Alone(_) => spent.wipes = 1,
            Self::Snapshot(_) => spent.snapshots = 1,
            Self::Deliver(_)
            | Self::Flush(_)
            | Self::Elect { .. }
            | Self::Contact { .. }
            | Self::Finalize(_)
            | Self::Restart(_)
            | Self::Discover { .. } // Only a change of the leader uses a timeout; see `phases.rs`.
            | Self::Replicate { .. }
            | Self::Heartbeat(_) => {}
        }
        spent.code()
    }

    /// Returns a cache key. The key and the state of the server determine the effect of the action.
    #[inline]
    pub(crate) fn key(self, server: ServerId, budget: &Budget) -> u64 {
        // The key includes the server id, because the state of a server that is down does not
        // identify it.
        let key = |kind: u64, detail: u16| kind << 32 | server.0 << 16 | u64::from(detail);
        match self {
            Self::Deliver(envelope) => envelope.number().into(),
            Self::Contact { contact, .. } => key(
                40,
                u16::from_le_bytes([contact.peer.0 as u8, contact.has_data.into()]),
            ),
            Self::Flush(_) => key(1, 0),
            Self::Elect { leader, .. } => key(2, leader.0 as u16),
            Self::Finalize(_) => key(3, 0),
            Self::Write(_) => key(4, budget.writes.into()),
            Self::Timeout(_) => key(5, 0),
            Self::PeerTimeout { peer, .. } => key(6, peer.0 as u16),
            Self::Crash { left, .. } => key(7, u16::from_le_bytes([left.kept, left.torn])),
            Self::DiskError { torn, .. } => key(8, torn.into()),
            Self::Wipe(_) => key(9, 0),
            Self::Restart(_) => key(10, 0),
            Self::Snapshot(_) => key(11, 0),
            Self::Heartbeat(_) => key(12, 0),
            Self::Expire { timer, .. } => key(16, Timers::index(timer) as u16),
            Self::Delay(_) => key(15, 0),
            Self::Alone(_) => key(13, 0),
            Self::Links { links, .. } => key(14, links.0.into()),
            Self::Report { report, .. } => key(20, report as u16),
            Self::Discover { .. } | Self::Replicate { .. } => {
                unreachable!("a phase has several steps")
            }
            Self::Outage(_) => unreachable!("an outage is a crash of each server"),
        }
    }
}

/// An input that affects who leads, and for how long a server waits. It may be right or wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Report {
    /// The disk is healthy.
    DiskHealthy,
    /// The disk is slow.
    DiskSlow,
    /// The disk is stalled.
    DiskStalled,
    /// Large messages are making progress with all peers.
    TransferStarted,
    /// No large message is making progress.
    TransferEnded,
    /// The server should hand over its leadership.
    TransferLeader,
    /// The server is about to exit.
    Stopping,
}

impl Report {
    /// Every report.
    pub const ALL: [Self; 7] = [
        Self::DiskHealthy,
        Self::DiskSlow,
        Self::DiskStalled,
        Self::TransferStarted,
        Self::TransferEnded,
        Self::TransferLeader,
        Self::Stopping,
    ];

    /// Returns the input of the actor.
    pub fn input(self) -> Msg<Writes> {
        match self {
            Self::DiskHealthy => Msg::Disk(DiskHealth::Healthy),
            Self::DiskSlow => Msg::Disk(DiskHealth::Slow),
            Self::DiskStalled => Msg::Disk(DiskHealth::Stalled),
            Self::TransferStarted => Msg::Transferring(Links(u8::MAX).servers()),
            Self::TransferEnded => Msg::Transferring(Links(0).servers()),
            Self::TransferLeader => Msg::TransferLeader(None),
            Self::Stopping => Msg::Stopping,
        }
    }

    /// Describes that `server` receives this report.
    pub fn describe(self, server: ServerId) -> String {
        let fact = match self {
            Self::DiskHealthy => "its disk is healthy",
            Self::DiskSlow => "its disk is slow",
            Self::DiskStalled => "its disk is stalled",
            Self::TransferStarted => "a state transfer makes progress",
            Self::TransferEnded => "no state transfer makes progress",
            Self::TransferLeader => "another server should lead",
            Self::Stopping => "it is about to exit",
        };
        format!("server {server} learns that {fact}")
    }
}

/// The [`CrashOutcome`] of each server in an outage. Each server has one byte, with `kept` in the
/// high four bits and `torn` in the low four bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutageOutcome(u64);

impl OutageOutcome {
    /// The byte for a server that was already down.
    const DOWN: u8 = 0xff;
    pub(super) const ALL_DOWN: Self = Self(u64::MAX);

    pub(super) fn with(self, server: ServerId, left: CrashOutcome) -> Self {
        let mut bytes = self.0.to_le_bytes();
        bytes[server.0 as usize - 1] = left.kept.min(14) << 4 | left.torn.min(15);
        Self(u64::from_le_bytes(bytes))
    }

    /// Returns each server that was up, with the outcome of its crash.
    pub fn of_servers(self) -> impl Iterator<Item = (ServerId, CrashOutcome)> {
        let bytes = (1..).zip(self.0.to_le_bytes());
        let up = bytes.filter(|(_, byte)| *byte != Self::DOWN);
        up.map(|(id, byte)| {
            let kept = byte >> 4;
            let torn = byte & 15;
            (ServerId(id), CrashOutcome { kept, torn })
        })
    }

    pub(super) fn all(mutant: Mutant, world: &World) -> Vec<Self> {
        let mut all = vec![Self::ALL_DOWN];
        for id in world.ids().filter(|id| world.server(*id).state.is_some()) {
            let outcomes = || world.server(id).get().crash_outcomes(mutant);
            let extend = |outage: Self| outcomes().map(move |left| outage.with(id, left));
            all = all.into_iter().flat_map(extend).collect();
        }
        all
    }
}
