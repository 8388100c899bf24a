//! The steps of the service model, and the inputs that they give to a server.

use super::cache::key;
use super::oracle::Transaction;
use super::script::{Op, Scenario};
use super::state::{Envelope, Message, SharedLog};
use search::intern::Interned;
use service::ClientOutput;
use types::{ServerId, Zxid};
use znode::SessionId;

/// A step of the service model. Clients are identified by their index in the scenario.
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
    /// A datagram is delivered. It stays in the network and can be delivered again, unless it is
    /// a Touch.
    Deliver(Interned<Envelope>),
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
    /// A server crashes.
    Crash(ServerId),
    /// A crashed server restarts.
    Restart(ServerId),
    /// The session of a client times out.
    Expire(usize),
    /// One session tick passes on a server.
    Tick(ServerId),
    /// Time passes, and the leader sweeps for unused container and TTL znodes.
    Sweep,
    /// A server obtains the read index for its syncs, which is the last committed transaction.
    Confirm(ServerId),
    /// A server retransmits its forwarded writes.
    Retransmit(ServerId),
}

/// An input to one server.
#[derive(Clone, Copy)]
pub enum Input {
    Client(Interned<Message>),
    Peer(Interned<Envelope>),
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
    Crashes,
    /// The server starts at this time, in milliseconds.
    Starts(u32),
    /// On the leader, this session times out while the other sessions stay active.
    SessionTimeout(SessionId),
    /// This local session times out.
    LocalSessionTimeout(SessionId),
    /// One session tick passes.
    SessionTick,
    /// The leader sweeps for unused znodes at this time, in milliseconds.
    Sweeps(u32),
    /// The clock advances to this time, in milliseconds.
    Clock(u32),
    /// The retransmission timer fires.
    Retransmits,
    /// The server obtains this read index for the round that its syncs wait for.
    ReadIndex(Zxid),
}

impl Input {
    /// Returns the cache key. A session id has 60 bits, because server ids are below 16.
    #[inline]
    pub(super) fn key(self) -> u64 {
        match self {
            Self::Client(message) => key(0, message.number()),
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
            Self::SessionTick => 11,
            Self::Sweeps(now_ms) => key(12, now_ms),
            Self::Clock(now_ms) => key(13, now_ms),
            Self::Retransmits => 14,
            Self::ReadIndex(index) => key(15, index.0),
        }
    }
}
