//! The lease and the withheld output of each connection.

use crate::{ClientOutput, Config, Msg};
use stateright::actor::Id;
use std::time::Duration;
use types::persistent::{OrdMap, OrdSet, Vector};
use znode::SessionId;

/// The leases of one server's connections.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Leases {
    pub(super) by_connection: OrdMap<Id, Lease>,
    pub(super) withheld: OrdMap<Id, Withheld>,
    /// The keys of `withheld`, in a form that views can share.
    pub blocked: OrdSet<Id>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Lease {
    /// The time at which the last granted renewal was requested, according to `Clock::now_ms`.
    pub(super) start_ms: i64,
    /// The session and its timeout, as in the response to the handshake.
    pub(super) session: SessionId,
    pub(super) timeout_ms: i32,
    pub(super) scope: Scope,
}

/// Determines whether a connection needs its lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Scope {
    /// The connection has no session that another server could expire.
    Local,
    /// The connection has a global session, and needs its lease.
    Global,
    /// The client has sent closeSession, so it no longer relies on its session.
    Closing,
}

/// The output of one connection that waits for a lease.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Withheld {
    pub(super) outputs: Vector<ClientOutput>,
    /// The size of the watch events among them. The runtime's backpressure limits the responses.
    pub(super) event_bytes: usize,
    /// The session, if its client has been active. Events alone must not cause a renewal, because
    /// they would keep the session of a failed client open.
    pub(super) active: Option<SessionId>,
}

impl Lease {
    /// Returns the time until a third of the timeout and `grace` have passed since the start.
    fn remaining(&self, now_ms: i64, grace: Duration) -> Duration {
        let timeout = Duration::from_millis(self.timeout_ms.unsigned_abs().into());
        let age = Duration::from_millis(now_ms.abs_diff(self.start_ms));
        (timeout / 3 + grace).saturating_sub(age)
    }

    /// Returns whether the connection may get output.
    ///
    /// The leader waits for one tick more than the timeout. A quarter of that tick lets a lease
    /// cover the client's next ping, a quarter is for the runtime, and half is for the network.
    pub(super) fn is_valid(&self, config: &Config, now_ms: i64) -> bool {
        let is_valid = !self.remaining(now_ms, config.session_tick / 4).is_zero();
        is_valid || self.scope != Scope::Global
    }

    /// Returns the runtime's deadline for writing to the socket.
    pub(super) fn deadline(&self, config: &Config, now_ms: i64) -> Msg {
        let remaining = self.remaining(now_ms, config.session_tick / 2);
        Msg::Lease((self.scope == Scope::Global).then_some(remaining))
    }
}

impl Leases {
    /// Returns the sessions of the active clients whose output waits for a renewal.
    pub fn awaited(&self) -> Vec<SessionId> {
        self.withheld.values().filter_map(|it| it.active).collect()
    }

    pub(super) fn remove(&mut self, id: Id) -> Option<Withheld> {
        self.by_connection.remove(&id);
        self.blocked.remove(&id);
        self.withheld.remove(&id)
    }
}
