//! The state of the service on one server. The other modules contain its handlers.

use crate::capacity::Capacities;
use crate::clock::Clock;
use crate::forwarding::Forwarder;
use crate::forwarding::StreamId;
use crate::jobs::QuotaCount;
use crate::leader::state::LeaderState;
use crate::requests::connection::Connection;
use crate::requests::rounds::Rounds;
use crate::sessions::handshakes::Handshakes;
use crate::sessions::hold::Holding;
use crate::sessions::lifetime::Sessions;
use crate::sessions::shares::Shares;
use crate::sessions::tracker::Expiry;
use crate::watches::backlog::Backlog;
use crate::watches::table::Watches;
use keepright_data::members::Moves;
use keepright_data::znode::{SessionId, Tree};
use keepright_types::persistent::{OrdMap, Vector};
use keepright_types::small::VecMap;
use keepright_types::version::{Build, EnsembleVersion};
use keepright_types::{Epoch, ServerId, Zxid};
use stateright::actor::Id;

/// The state of the service on one server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Service {
    pub(crate) tree: Tree,
    /// The last transaction that the tree includes.
    pub(crate) applied: Zxid,
    /// The count for which the next committed transaction waits.
    pub(crate) quota_count: QuotaCount,
    /// The ensemble version in the tree.
    pub(crate) version: EnsembleVersion,
    /// The versions that each other server has last reported.
    pub(crate) builds: VecMap<ServerId, Build>,
    /// The capacities of the servers. Without them, nothing limits the data.
    pub(crate) capacities: Option<Box<Capacities>>,
    pub(crate) role: ServingRole,
    /// The current epoch of this server.
    pub(crate) epoch: Epoch,
    /// The id of the latest serving period, which is the default until the server first serves.
    pub(crate) period: StreamId,
    pub(crate) connections: OrdMap<Id, Connection>,
    /// The connection of each session that is open here.
    pub(crate) connection_of: OrdMap<SessionId, Id>,
    /// The activity, the leases and the silence of the global sessions.
    pub(crate) sessions: Sessions,
    /// The sessions that are local to this server.
    pub(crate) local: LocalSessions,
    pub(crate) handshakes: Handshakes,
    pub(crate) holding: Holding,
    /// The last applied transaction of each session, which the next leader needs.
    pub(crate) last_transactions: LastTransactions,
    pub(crate) watches: Watches,
    /// The changes whose events have not reached all their watchers yet.
    pub(crate) backlog: Backlog,
    /// The connections whose setWatches waits for a later slice.
    pub(crate) restoring: Vector<Id>,
    /// The rounds for which syncs wait.
    pub(crate) rounds: Rounds,
    pub(crate) clock: Clock,
    pub(crate) digests: Digests,
    /// The address changes that the member list does not contain yet.
    pub(crate) moves: Moves,
    /// The number of session ticks outside a serving period, up to the delay of read-only mode. It
    /// stays 0 if that mode is disabled.
    pub(crate) leaderless: u8,
}

/// The role in which a server serves clients. A *serving period* is an uninterrupted time in which
/// it serves them under one leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum ServingRole {
    #[default]
    NotServing,
    Learner(Forwarder),
    Leader(Box<LeaderState>),
}

/// The local sessions of a server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct LocalSessions {
    pub(crate) sessions: OrdMap<SessionId, Local>,
    /// The time that each local session has left.
    pub(crate) expiry: Expiry,
    pub(crate) shares: Shares,
    /// The timeouts in milliseconds of sessions that are being upgraded to global sessions. An
    /// entry stays until the transaction that creates the session is applied.
    pub(crate) upgraded: OrdMap<SessionId, i32>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Local {
    pub(crate) timeout_ms: i32,
    /// The connection that most recently created or resumed the session.
    pub(crate) connection: Id,
}

/// The last transaction of each global session. Snapshots do not contain this information.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct LastTransactions {
    /// Only the transactions after this one are known.
    pub(crate) since: Zxid,
    pub(crate) by_session: OrdMap<SessionId, Zxid>,
}

/// A difference between this server's tree and that of other servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Mismatch {
    /// The transaction after which the difference was detected.
    pub zxid: Zxid,
    /// The digest of this server's tree.
    pub own: u64,
    /// The leader's digest, or `None` if this server is the leader and most others differ from it.
    pub leader_digest: Option<u64>,
}

/// The state of digest checking on one server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Digests {
    /// The last transaction that was on disk at startup. Recovery checked the digests up to here.
    pub(crate) recovered: Zxid,
    /// Number of failed comparisons.
    pub(crate) mismatches: u64,
    /// The first mismatch, while this server's tree differs.
    pub(crate) differs: Option<Mismatch>,
    /// Whether most servers disagreed with this server while it led. If so, it must not lead.
    pub(crate) outvoted: bool,
    /// The leader to which the mismatch is reported.
    pub(crate) leader: Option<ServerId>,
    /// Recent digests, with which operators can compare servers.
    pub(crate) logged: Vector<(Zxid, u64)>,
}
