//! The lease and the withheld output of each connection.

use crate::jobs::{Budget, Job, cost};
use crate::watches::events::{EVENTS_PER_UNIT, Events};
use crate::{ClientOutput, Config};
use keepright_data::znode::SessionId;
use keepright_types::persistent::{OrdMap, OrdSet, Vector};
use stateright::actor::Id;
use std::time::Duration;

/// The leases of one server's connections.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Leases {
    pub(super) by_connection: OrdMap<Id, Lease>,
    pub(super) withheld: OrdMap<Id, Withheld>,
    /// The keys of `withheld`, in a form that views can share.
    pub(super) blocked: OrdSet<Id>,
    /// The connections whose withheld output a new lease allows.
    pub(super) releasing: OrdSet<Id>,
    /// The output of closed connections, which is freed in slices.
    discarded: Vector<Vector<Output>>,
    /// The number of connections that withhold each list of events.
    holders: OrdMap<Events, usize>,
    /// The memory of all withheld events. A shared list counts once.
    event_bytes: usize,
    /// The connections that have received events without a lease, by [`Lease::close_ms`].
    pub(super) late: OrdSet<(i64, Id)>,
    /// The times of the last two heartbeats, oldest first.
    heartbeats_ms: [i64; 2],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Lease {
    /// The time at which the last granted renewal was requested, according to `Clock::now_ms`.
    pub(super) start_ms: i64,
    /// The last time at which the server found that the client is late.
    pub(super) late_ms: Option<i64>,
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
    outputs: Vector<Output>,
    /// The size of the watch events among them. The runtime's backpressure limits the responses.
    event_bytes: usize,
    /// The session, if its client has been active. Events alone must not cause a renewal, because
    /// they would keep the session of a failed client open.
    pub(super) active: Option<SessionId>,
}

/// A compact form of [`ClientOutput`]. Most withheld outputs are events.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Output {
    Events(Events),
    Other(Box<ClientOutput>),
}

impl Lease {
    /// Returns the time until a third of the timeout and `grace` have passed since the start.
    fn remaining(&self, now_ms: i64, grace: Duration) -> Duration {
        let age = Duration::from_millis(now_ms.abs_diff(self.start_ms));
        (self.timeout() / 3 + grace).saturating_sub(age)
    }

    /// Returns the time until `grace` has passed since the client was last found to be late.
    fn remaining_if_late(&self, now_ms: i64, grace: Duration) -> Duration {
        let age = |late_ms| Duration::from_millis(now_ms.abs_diff(late_ms));
        (self.late_ms).map_or(Duration::ZERO, |it| grace.saturating_sub(age(it)))
    }

    fn timeout(&self) -> Duration {
        Duration::from_millis(self.timeout_ms.unsigned_abs().into())
    }

    /// Returns whether a client that pings in time would have been active again by `at_ms`.
    pub(super) fn is_ping_overdue(&self, config: &Config, at_ms: i64) -> bool {
        let interval = self.timeout() / 3 + config.session_tick / 4;
        at_ms - self.start_ms > interval.as_millis() as i64
    }

    /// Returns the time from which a late client must be disconnected. The leader's additional tick
    /// is left for the next heartbeat and for the network.
    pub(super) fn close_ms(&self) -> i64 {
        self.start_ms + self.timeout().as_millis() as i64
    }

    /// Returns whether the connection may get a response, or a watch event.
    ///
    /// The leader waits for one tick more than the timeout. A quarter of that tick lets a lease
    /// cover the client's next ping, a quarter is for the runtime, and half is for the network.
    pub(super) fn is_valid(&self, config: &Config, now_ms: i64, is_event: bool) -> bool {
        let grace = config.session_tick / 4;
        self.scope != Scope::Global
            || !self.remaining(now_ms, grace).is_zero()
            || is_event && !self.remaining_if_late(now_ms, grace).is_zero()
    }

    /// Returns the runtime's deadline for writing to the socket.
    pub(super) fn deadline(&self, config: &Config, now_ms: i64) -> Option<Duration> {
        let grace = config.session_tick / 2;
        let remaining = self.remaining(now_ms, grace);
        let remaining = remaining.max(self.remaining_if_late(now_ms, grace));
        (self.scope == Scope::Global).then_some(remaining)
    }
}

impl Leases {
    /// Returns the start of a connection's lease, according to `Clock::now_ms`.
    pub(super) fn start_ms(&self, id: Id) -> Option<i64> {
        Some(self.by_connection.get(&id)?.start_ms)
    }

    pub(super) fn on_heartbeat(&mut self, now_ms: i64) {
        self.heartbeats_ms = [self.heartbeats_ms[1], now_ms];
    }

    /// Returns a time after which the runtime has read its sockets. It does that between any two
    /// heartbeats.
    pub(super) fn polled_ms(&self) -> i64 {
        self.heartbeats_ms[0]
    }

    /// Returns the connections of inactive clients whose events are withheld.
    pub(super) fn with_only_events(&self) -> Vec<Id> {
        let inactive = self.withheld.iter().filter(|(_, it)| it.active.is_none());
        inactive.map(|(id, _)| *id).collect()
    }

    /// Returns whether the output of a connection is withheld, and its client has been active.
    pub(super) fn awaits_renewal(&self, id: Id) -> bool {
        self.withheld.get(&id).is_some_and(|it| it.active.is_some())
    }

    /// Returns the sessions of the active clients whose output waits for a renewal.
    pub(super) fn awaited(&self) -> Vec<SessionId> {
        self.withheld.values().filter_map(|it| it.active).collect()
    }

    /// Withholds an output.
    pub(super) fn push(&mut self, id: Id, output: ClientOutput) -> &mut Withheld {
        self.blocked.insert(id);
        let withheld = self.withheld.entry(id).or_default();
        withheld.outputs.push_back(match output {
            ClientOutput::Events(events) => {
                withheld.event_bytes += events.memory_bytes();
                let holders = self.holders.entry(events.clone()).or_default();
                *holders += 1;
                self.event_bytes += added_bytes(&events, *holders);
                Output::Events(events)
            }
            other => Output::Other(Box::new(other)),
        });
        withheld
    }

    /// Returns whether the lease of a connection allows its oldest withheld output.
    pub(super) fn allows_next(&self, id: Id, config: &Config, now_ms: i64) -> bool {
        let next = self.withheld.get(&id).and_then(|it| it.outputs.front());
        let is_event = matches!(next, Some(Output::Events(_)));
        self.by_connection[&id].is_valid(config, now_ms, is_event)
    }

    /// Removes the oldest withheld output of a connection.
    pub(super) fn pop(&mut self, id: Id) -> Option<ClientOutput> {
        let withheld = self.withheld.get_mut(&id)?;
        let output = withheld.outputs.pop_front()?;
        if let Output::Events(events) = &output {
            withheld.event_bytes -= events.memory_bytes();
        }
        if withheld.outputs.is_empty() {
            self.unblock(id);
        }
        Some(self.uncount(output))
    }

    /// Returns whether all withheld events exceed `limit`, and this connection exceeds its share.
    pub(super) fn is_flooded(&self, id: Id, limit: usize) -> bool {
        let exceeds_share = |it: &Withheld| it.event_bytes > limit / self.withheld.len();
        self.event_bytes > limit
            && self.discarded.is_empty()
            && self.withheld.get(&id).is_some_and(exceeds_share)
    }

    /// Ends the lease of a connection, and discards its withheld output.
    pub(super) fn remove(&mut self, id: Id) {
        self.by_connection.remove(&id);
        if let Some(withheld) = self.unblock(id) {
            self.discarded.push_back(withheld.outputs);
        }
    }

    /// Frees discarded output until the budget is spent.
    pub(super) fn free_discarded(&mut self, budget: &mut Budget) {
        while let Some(outputs) = self.discarded.front_mut()
            && budget.take(Job::Release, 0)
        {
            match outputs.pop_front() {
                Some(output) => budget.charge(Job::Release, cost_of(&self.uncount(output))),
                None => drop(self.discarded.pop_front()),
            }
        }
    }

    fn unblock(&mut self, id: Id) -> Option<Withheld> {
        self.blocked.remove(&id);
        self.releasing.remove(&id);
        self.withheld.remove(&id)
    }

    fn uncount(&mut self, output: Output) -> ClientOutput {
        let events = match output {
            Output::Events(events) => events,
            Output::Other(other) => return *other,
        };
        let holders = &mut self.holders[&events];
        self.event_bytes -= added_bytes(&events, *holders);
        *holders -= 1;
        if *holders == 0 {
            self.holders.remove(&events);
        }
        ClientOutput::Events(events)
    }
}

/// Returns the memory that the last of `holders` adds by withholding these events.
fn added_bytes(events: &Events, holders: usize) -> usize {
    size_of::<Output>()
        + if holders == 1 {
            events.memory_bytes()
        } else {
            0
        }
}

/// Returns the cost of sending or freeing a withheld output.
pub(super) fn cost_of(output: &ClientOutput) -> usize {
    match output {
        ClientOutput::Events(events) => cost::ENTRY + events.as_slice().len() / EVENTS_PER_UNIT,
        _ => cost::ENTRY,
    }
}
