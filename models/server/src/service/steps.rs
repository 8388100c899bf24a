//! The steps of the model, and the inputs that they give to a server.

use crate::service::bounds::Fault;
use crate::service::cache::key;
use crate::service::log::{SharedLog, Transaction};
use crate::service::scenario::Scenario;
use crate::service::script::Op;
use keepright_data::znode::SessionId;
use keepright_engine::search::intern::{Interned, fingerprint};
use keepright_service::replica::Timer;
use keepright_service::{ClientOutput, PeerMsg, TreePayload};
use keepright_types::{ServerId, Zxid};
use keepright_zab::Storage;
use stateright::actor::Id;
use std::ops::Range;
use std::time::Duration;

/// A step of the model. Clients are identified by their index in the scenario.
#[derive(Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum Action {
    /// In a family of scenarios, the run starts with `scenario`, which has the number `variant`.
    Start {
        variant: u16,
        scenario: &'static Scenario,
    },
    /// `client` connects to `server` and restores its watches.
    Connect { client: usize, server: ServerId },
    /// `client` sends `op`, the next request of its script, and `server` receives it. A delayed
    /// request is equivalent to sending it later, except after [`Self::Disconnect`].
    Send {
        client: usize,
        server: ServerId,
        op: &'static Op,
    },
    /// `client` receives `output`, the next message from its server.
    Receive {
        client: usize,
        output: Interned<ClientOutput>,
    },
    /// `client` sends `late` more requests and drops its connection. The server may receive those
    /// requests later.
    Disconnect { client: usize, late: u8 },
    /// A client detects that its server has crashed. Messages that it has not received are lost.
    DetectCrash(usize),
    /// A server receives the next late request on the dropped connection `index` of `client`. If no
    /// request is left, the server learns that the connection is closed.
    DeliverLate { client: usize, index: usize },
    /// `client` sends a ping that is not part of its script, and `server` receives it.
    Ping { client: usize, server: ServerId },
    /// An unreliable message is delivered. It stays in the network and can be delivered again.
    Deliver(Interned<Envelope>),
    /// A server handles the oldest timely input.
    Timely(ServerId, Input),
    /// A timer of a server fires, or its runtime reports a fact. That can use up one fault.
    Local(ServerId, Input, Option<Fault>),
    /// A server crashes.
    Crash(ServerId),
    /// A crashed server restarts.
    Restart(ServerId),
    /// A partition isolates a server. Timely messages to and from it are lost.
    Isolate(ServerId),
    /// The partition ends.
    Heal,
    /// In a scenario with ticks, time passes until the next session tick of this server.
    Tick(ServerId),

    // The remaining actions are those of the oracle.
    /// The leader commits its oldest proposal.
    Commit(Zxid),
    /// `server` learns that the next transaction, `zxid`, is committed.
    LearnCommit { server: ServerId, zxid: Zxid },
    /// `server` becomes the leader of a new epoch. The oldest `kept` uncommitted proposals of the
    /// previous leader survive.
    Elect { server: ServerId, kept: usize },
    /// A server synchronizes with the leader and follows it.
    Follow(ServerId),
    /// A follower loses contact with its leader.
    LoseLeader(ServerId),
    /// A follower installs a snapshot instead of the transactions that it lacks.
    InstallSnapshot(ServerId),

    /// The session of a client times out.
    Expire(usize),

    /// Time passes, and the leader sweeps for unused container and TTL znodes.
    Sweep,
    /// A server obtains the read index for its syncs, which is the last committed transaction.
    Confirm(ServerId),
}

/// An input to one server.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Input {
    /// An input from a client, or a report of the runtime.
    Runtime(Interned<keepright_service::Input>),
    Peer(Interned<Envelope>),
    Timeout(Timer),
    Crashes,
    /// The server starts at this time, in milliseconds.
    Starts(u32),
    /// The clock advances to this time, in milliseconds.
    Clock(u32),

    // The remaining inputs are those of the oracle.
    /// The next transaction is committed. A leader already has it in its history.
    Committed(Interned<Transaction>),
    /// The server becomes the leader. The log holds the epoch's initial history, which is
    /// committed.
    Leads(SharedLog),
    /// The server synchronizes with the leader of the log.
    Follows(SharedLog),
    /// The server loses contact with its leader and enters LOOKING.
    Looks,
    /// The server installs a snapshot of the committed transactions.
    InstallsSnapshot(SharedLog),

    /// On the leader, this session times out while the other sessions stay active.
    SessionTimeout(SessionId),
    /// This local session times out.
    LocalSessionTimeout(SessionId),

    /// The leader sweeps for unused znodes at this time, in milliseconds.
    Sweeps(u32),

    /// The server obtains this read index for the round that its syncs wait for.
    ReadIndex(Zxid),
}

impl Input {
    /// Returns the input of a real server that this one stands for, if it is the same on both
    /// layers.
    pub(crate) fn to_runtime(self) -> Option<keepright_service::Input> {
        match self {
            Self::Runtime(input) => Some(input.get().clone()),
            Self::Peer(envelope) => Some(keepright_service::Input::Peer(
                envelope.src,
                envelope.message.clone(),
            )),
            Self::Timeout(timer) => Some(keepright_service::Input::Timeout(timer)),
            Self::SessionTimeout(_) => Some(keepright_service::Input::Timeout(Timer::Session)),
            _ => None,
        }
    }

    /// Returns the cache key. A session id has 60 bits, because server ids are below 16.
    #[inline]
    pub(crate) fn key(self) -> u64 {
        match self {
            Self::Runtime(input) => key(0, input.number()),
            Self::Peer(envelope) => key(1, envelope.number()),
            Self::Committed(entry) => key(2, entry.number()),
            Self::Leads(log) => key(3, log.number()),
            Self::Follows(log) => key(4, log.number()),
            Self::Looks => 5,
            Self::InstallsSnapshot(log) => key(6, log.number()),
            Self::Crashes => 7,
            Self::Starts(now_ms) => key(8, now_ms),
            Self::SessionTimeout(session) => key(9, session.0.cast_unsigned()),
            Self::LocalSessionTimeout(session) => key(10, session.0.cast_unsigned()),
            Self::Timeout(timer) => key(11, fingerprint(&timer) >> 4),
            Self::Sweeps(now_ms) => key(12, now_ms),
            Self::Clock(now_ms) => key(13, now_ms),

            Self::ReadIndex(index) => key(14, index.0),
        }
    }
}

/// A command of a server to its runtime.
#[derive(Debug, PartialEq)]
pub enum Output {
    /// Sends a message to a server.
    Peer(ServerId, PeerMsg),
    /// Sends a message to a client.
    Client(Id, ClientOutput),
    /// Starts a timer.
    SetTimer(Timer, Range<Duration>),
    /// Stops a timer.
    CancelTimer(Timer),
    /// Requests a save.
    Save(Storage<TreePayload>),
}

/// A message between two servers.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Envelope {
    /// The sender.
    pub src: ServerId,
    /// The recipient.
    pub dst: ServerId,
    /// The content.
    pub message: PeerMsg,
}
