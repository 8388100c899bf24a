//! A scenario: the servers, their replication layer, their network and their clients.
//!
//! A scenario is either written by hand or is a *family*, whose variants are generated as the
//! product of lists of operations, watches and settings. Each layer has a catalogue of scenarios.
//!
//! Spec: `spec/verification/service-model.md`.

use crate::reference::{Caller, Features};
use crate::service::script::{ExpiringKind, Feature, Script, Sessions, client};
use keepright_data::znode;
use keepright_service::PeerMsg;
use keepright_types::ServerId;
use keepright_zab::Message;
use std::sync::{Mutex, PoisonError};

/// The duration of a session tick on the oracle. The shortest timeout is not a multiple of it.
pub const TICK_MS: i32 = 2;
/// The shortest and the longest session timeout in a scenario with ticks.
pub(crate) const TICKED_TIMEOUTS_MS: (i32, i32) = (5, 8);

/// Converts a session timeout to the number of ticks that covers it.
pub(crate) fn ticks(timeout_ms: i32) -> i32 {
    (timeout_ms + TICK_MS - 1) / TICK_MS
}

/// The replication layer below the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layer {
    /// An abstract log that has only Zab's guarantees. See [`crate::service::oracle`].
    Oracle,
    /// The production replica, with real elections. See [`crate::service::replica`].
    Zab,
}

/// An ensemble with its clients and its initial znodes.
pub struct Scenario {
    /// The name on the command line.
    pub name: &'static str,
    /// A one-line description.
    pub about: &'static str,
    /// The replication layer.
    pub layer: Layer,
    /// The default number of servers.
    pub servers: u8,
    /// The script of each client.
    pub clients: &'static [Script],
    /// The persistent znodes in the initial state.
    pub znodes: &'static [&'static str],
    /// The container and TTL znodes in the initial state. There can be at most one per client.
    pub expiring: &'static [(&'static str, ExpiringKind)],
    /// Znodes that only atomic operations create and delete, so that all or none of them exist.
    pub atomic: &'static [&'static str],

    /// The kind of the clients' sessions.
    pub sessions: Sessions,

    /// The option that is enabled on all servers, if any.
    pub feature: Option<Feature>,

    /// For a family, the function that generates its variants. They have as many clients as the
    /// family. On Zab, they differ from it only in their scripts.
    pub generator: Option<fn() -> Vec<Self>>,
    /// Whether the servers on the oracle tick in turn, so that the model checks when sessions expire.
    pub has_ticks: bool,
    /// The kinds of messages that are unreliable, as a union of the constants in [`kinds`]. All
    /// other messages are timely. On the oracle, all messages must be unreliable.
    pub unreliable: u8,
    /// The server to whose links `unreliable` is limited, if any.
    pub only_at: Option<u8>,
    /// The servers that can crash or be isolated, or `None` for all of them.
    pub faulty: Option<&'static [u8]>,

    // The following fields apply only to the oracle.
    /// Whether acknowledgements and retransmissions of forwarded writes are explored, and the
    /// network keeps the messages of earlier streams.
    pub streams: bool,
    /// Whether the oracle proposes a no-op before a new leader's service starts, as Zab may do.
    pub zab_proposes: bool,
    /// Whether each state of a server is tested with every kind of handshake.
    pub tests_handshakes: bool,

    // The following fields apply only to Zab.
    /// Whether server 1 starts as an observer. All other servers are voters.
    pub has_observer: bool,
    /// The lines of the member list that define groups and weights.
    pub groups: &'static str,
    /// Changes the default configuration of a server.
    pub configure: fn(&mut keepright_service::Config, &mut keepright_zab::Config),
    /// Whether the search begins when the servers start with empty disks. Otherwise it begins when
    /// they have a leader, the znodes exist, and each client has a session.
    pub starts_empty: bool,
    /// Whether a save becomes durable in a later step than the one that requests it.
    pub pending_saves: bool,
    /// Whether a leader can handle further inputs before it acknowledges forwarded writes.
    pub batches: bool,
    /// The peers that a server can time out.
    pub suspects: Suspects,
    /// Whether clients send pings.
    pub pings: bool,
    /// Whether a client can connect to a server that is waiting for a leader.
    pub connects_early: bool,
    /// The servers whose session timers can fire in any order, within the budget of ticks.
    pub ticking: &'static [u8],
}

/// The default field values for a scenario: three servers on the oracle, with one znode.
pub const EMPTY: Scenario = Scenario {
    name: "",
    about: "",
    clients: &[],
    znodes: &["/a"],
    expiring: &[],
    atomic: &[],
    streams: false,
    sessions: Sessions::Global,
    zab_proposes: false,
    feature: None,
    has_ticks: false,
    tests_handshakes: false,
    layer: Layer::Oracle,
    servers: 3,
    unreliable: kinds::ALL,
    only_at: None,
    faulty: None,
    has_observer: false,
    groups: "",
    configure: |_, _| {},
    starts_empty: false,
    pending_saves: false,
    batches: false,
    suspects: Suspects::LostLeader,
    pings: false,
    connects_early: false,
    ticking: &[],
    generator: None,
};

/// The peers that a server can time out.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Suspects {
    /// A learner can time out a leader that has stopped, has stepped down or is unreachable.
    LostLeader,
    /// In addition, a leader can time out a learner that has stopped, has left or is unreachable.
    LostPeer,
    /// A server can time out any peer, and a prospective leader can abandon its attempt.
    Any,
}

/// The kinds of messages between servers.
pub mod kinds {
    /// The messages of election and discovery.
    pub const ELECTION: u8 = 1;
    /// DIFF, TRUNC, SNAP and NewLeader.
    pub const SYNC: u8 = 2;
    /// Propose, Inform and Fetch.
    pub const PROPOSALS: u8 = 4;
    /// Ack.
    pub const ACKS: u8 = 8;
    /// Commit.
    pub const COMMITS: u8 = 16;
    /// The messages of the service, such as forwarded writes.
    pub const SERVICE: u8 = 32;
    /// All messages.
    pub const ALL: u8 = 63;
}

impl Scenario {
    /// Returns the sender of the operation `number` of the script of `client`.
    pub(crate) fn caller(&self, client: usize, number: u8, session: znode::SessionId) -> Caller {
        let script = &self.clients[client];
        Caller {
            session,
            is_privileged: script.is_privileged || script.authenticates_before(number),
            is_superuser: script.is_superuser,
            features: Features {
                ephemerals: self.sessions != Sessions::Local,
                ttl: self.feature == Some(Feature::Ttl),
                quotas: self.feature == Some(Feature::Quotas),
            },
        }
    }

    /// Returns the variants of a family, or nothing for any other scenario.
    pub fn variants(&self) -> &'static [Self] {
        static GENERATED: Mutex<Vec<(Layer, &str, &[Scenario])>> = Mutex::new(Vec::new());
        let Some(generate) = self.generator else {
            return &[];
        };
        let mut generated = GENERATED.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = generated
            .iter()
            .find(|it| (it.0, it.1) == (self.layer, self.name))
        {
            return known.2;
        }
        let variants = &*generate().leak();
        generated.push((self.layer, self.name, variants));
        variants
    }

    /// Returns the session timeout that a client must get when it has connected `connects` times.
    pub(crate) fn timeout_ms(&self, client: usize, connects: u8) -> i32 {
        let (shortest, longest) = self.settings().timeouts_ms;
        self.clients[client].timeouts_ms[usize::from(connects > 1)].clamp(shortest, longest)
    }

    /// Returns whether the network can lose, duplicate, delay and reorder this message.
    pub(crate) fn is_unreliable(&self, from: ServerId, to: ServerId, message: &PeerMsg) -> bool {
        let kind = match message {
            PeerMsg::Zab(message) => match message {
                Message::Status(_) => return false,
                Message::DiskReplaced(_)
                | Message::FollowerInfo(_)
                | Message::NewEpoch(_)
                | Message::AckEpoch(_)
                | Message::Reject(_) => kinds::ELECTION,
                Message::Sync(_)
                | Message::NewLeader(_)
                | Message::RepairRequest(_)
                | Message::RepairResponse(_) => kinds::SYNC,
                Message::Propose(_) | Message::Inform(_) | Message::Fetch(_) => kinds::PROPOSALS,
                Message::Ack(_) => kinds::ACKS,
                Message::Commit(_) => kinds::COMMITS,
            },
            _ => kinds::SERVICE,
        };
        self.unreliable & kind != 0
            && self
                .only_at
                .is_none_or(|id| [from.0, to.0].contains(&id.into()))
    }

    /// Returns whether the server `id` can crash or be isolated.
    pub(crate) fn is_faulty(&self, id: ServerId) -> bool {
        self.faulty.is_none_or(|all| all.contains(&(id.0 as u8)))
    }

    /// Returns this scenario as a family whose variants have `clients` clients.
    pub(crate) const fn family(
        self,
        name: &'static str,
        about: &'static str,
        clients: usize,
        generate: fn() -> Vec<Self>,
    ) -> Self {
        const IDLE: &[Script] = &[client(1, 1), client(1, 1)];
        Self {
            name,
            about,
            clients: IDLE.split_at(clients).0,
            generator: Some(generate),
            ..self
        }
    }

    pub(crate) fn settings(&self) -> Settings {
        Settings {
            sessions: self.sessions,
            feature: self.feature,
            zab_proposes: self.zab_proposes,
            timeouts_ms: if self.has_ticks {
                TICKED_TIMEOUTS_MS
            } else {
                (1, 1)
            },
        }
    }
}

impl PartialEq for Scenario {
    fn eq(&self, other: &Self) -> bool {
        self.layer == other.layer && self.name == other.name
    }
}

impl Eq for Scenario {}

/// The parts of a scenario that affect the servers. The fields are those of [`Scenario`].
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Settings {
    pub sessions: Sessions,
    pub feature: Option<Feature>,
    pub zab_proposes: bool,
    /// The shortest and the longest session timeout.
    pub timeouts_ms: (i32, i32),
}

impl Settings {
    /// Sets the kind of the sessions and enables the feature.
    pub fn apply(self, config: &mut keepright_service::Config) {
        let Self {
            sessions, feature, ..
        } = self;
        config.local_sessions = sessions != Sessions::Global;
        config.local_sessions_upgrading = sessions == Sessions::Upgraded;
        let limits = &mut config.forwarding;
        match feature {
            None => {}
            Some(Feature::HeldConnections) => config.hold_connections = true,
            Some(Feature::Slices) => (config.job_budget, config.hold_connections) = (1, true),
            Some(Feature::Ttl) => config.extended_types = true,
            Some(Feature::Quotas) => config.enforce_quota = true,
            Some(Feature::QuorumReads) => config.reads_through_quorum = true,
            Some(Feature::LongReads) => config.max_queued_response_bytes = 0,
            Some(Feature::FewForwards) => (limits.window_writes, limits.burst_writes) = (2, 1),
            Some(Feature::SmallForwards) => (limits.window_bytes, limits.burst_bytes) = (1, 1),
        }
    }
}
