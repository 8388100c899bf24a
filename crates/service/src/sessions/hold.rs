//! Keeps client connections open while the server has no leader.
//!
//! When a serving period ends, the server *holds* its connections. It keeps serving their reads.
//! Their writes wait in the usual queues, and the next serving period continues with them.
//! [`super::reattach`] completes the writes that were in flight.
//!
//! Meanwhile, a leader elsewhere may be counting down the same sessions. The replica's leases make
//! that safe, and it closes a connection whose session is at risk. No hold outlasts two thirds of
//! the session's timeout, or syncLimit.
//!
//! Spec: `spec/service/elections-and-clients.md`. Deviations from ZooKeeper: D160 in
//! `spec/deviations.toml`.

use crate::jobs::{Budget, Job, cost};
use crate::requests::connection::{Attachment, SessionStage};
use crate::{ClientInput, ClientOutput, Config, Env, Service, ServingRole, reconfig};
use keepright_types::persistent::{OrdMap, Vector};
use stateright::actor::Id;
use std::time::Duration;

/// The session tick of a hold at which the server stops holding handshakes. That is longer than a
/// normal election, and leaves the client time to try other servers.
const HANDSHAKE_TICKS: u32 = 2;

/// The state of a hold, and of the jobs that visit and close its connections.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Holding {
    /// The number of session ticks since the service was interrupted, if there is a hold. A hold
    /// lasts until a session tick occurs in a serving period.
    ticks: Option<u32>,
    /// All inputs of the connections that began during the hold.
    handshakes: OrdMap<Id, Vector<ClientInput>>,
    /// The first connection that has not been visited since the serving period began, or since the
    /// last tick of the hold.
    unvisited: Option<Id>,
    /// The connections that the service has forgotten, and that the runtime must still close.
    closing: Vector<Id>,
}

/// Returns whether a connection with this session timeout has waited too long for a leader.
fn has_ended(config: &Config, held: Duration, timeout_ms: i32) -> bool {
    let timeout = Duration::from_millis(timeout_ms.unsigned_abs().into());
    held > timeout * 2 / 3 || held >= config.max_hold
}

impl Service {
    /// Returns whether the server is waiting for a leader with its connections open.
    pub fn is_holding(&self) -> bool {
        self.holding.ticks().is_some() && !self.is_serving()
    }

    /// Returns whether the server has been holding for longer than a normal election takes.
    pub(crate) fn has_long_hold(&self) -> bool {
        self.is_holding() && self.holding.is_long()
    }

    /// Ends the serving period, and holds the connections if another period can follow soon.
    /// Otherwise this is [`Self::end`].
    pub fn suspend(&mut self, env: &mut Env) {
        let config = env.config;
        let is_removed = || {
            let members = reconfig::agreed(&self.tree);
            members.is_some_and(|members| !members.servers().contains_key(&config.sid))
        };
        let was_serving = self.is_serving();
        let has_clients = was_serving || self.is_holding();
        if !config.hold_connections || !has_clients || self.mismatch().is_some() || is_removed() {
            return self.end(env);
        }
        self.role = ServingRole::NotServing;
        self.leaderless = 0;
        self.holding.begin();
        self.handshakes.end_all();
        if !was_serving {
            return self.local.retain_upgrades(&self.connection_of); // All are detached already.
        }
        for id in self.connection_ids() {
            match self.connections.get_mut(&id) {
                Some(connection) if connection.stage == SessionStage::Open => {
                    connection.attachment = Attachment::Detached;
                }
                // The outcome of the handshake is unknown. Clients repeat it without an error.
                Some(_) | None => self.close(env, id),
            }
        }
        self.local.retain_upgrades(&self.connection_of);
    }

    /// Continues with the held connections at the start of a serving period.
    pub(crate) fn resume(&mut self, env: &mut Env) {
        self.holding.set_unvisited(Some(Id::default()));
        self.visit_connections(env);
    }

    /// Visits one slice of the connections. A server that serves continues their requests, and then
    /// the held handshakes. A server that holds them closes those whose time has run out.
    pub(crate) fn visit_connections(&mut self, env: &mut Env) {
        let Some(mut first) = self.holding.unvisited() else {
            return;
        };
        let ticks = self.holding.ticks().unwrap_or(0);
        let held = env.config.session_tick.saturating_mul(ticks);
        while let Some((&id, connection)) = self.connections.get_next(&first) {
            if !env.budget.take(Job::Connections, cost::SESSION) {
                return;
            }
            first = Id::from(usize::from(id) + 1);
            self.holding.set_unvisited(Some(first));
            if !self.is_serving() {
                let timeout_ms = self.timeout_ms(connection.session).unwrap_or(0);
                if has_ended(env.config, held, timeout_ms) {
                    self.close(env, id);
                }
            } else if connection.attachment != Attachment::Attached {
                env.budget
                    .charge(Job::Connections, connection.pending.len() * cost::ENTRY);
                self.serve_queued_reads(env, id);
                self.reattach(env, id);
            }
        }
        while self.is_serving() && self.holding.has_handshakes() {
            if !env
                .budget
                .take(Job::Connections, cost::SESSION + cost::TRANSACTION)
            {
                return;
            }
            let (id, inputs) = self.holding.take_handshake().unwrap_or_default();
            for input in inputs {
                self.on_client(env, id, input);
            }
        }
        self.holding.set_unvisited(None);
        if self.has_long_hold() {
            self.holding.close_handshakes();
            self.send_closes(env);
            if self.connections.is_empty() {
                self.close_all(env);
            }
        }
    }

    /// Stores an input of a connection that begins during a hold. Returns any other input.
    ///
    /// The handshake is not checked yet. This server is often behind a client that comes from the
    /// failed leader, but it will have caught up when it serves again.
    pub(crate) fn hold_handshake(&mut self, id: Id, input: ClientInput) -> Option<ClientInput> {
        let is_new = self.is_holding() && !self.connections.contains_key(&id);
        self.holding.store(id, is_new, input)
    }

    /// Counts a session tick of a hold, and closes the connections whose time has run out.
    pub(crate) fn on_hold_tick(&mut self, env: &mut Env) {
        self.holding.on_tick();
        self.visit_connections(env);
    }

    /// Asks the runtime to close one slice of the connections that were forgotten together.
    pub(crate) fn send_closes(&mut self, env: &mut Env) {
        while let Some(id) = self.holding.next_close(&mut env.budget) {
            env.send_to_client(id, ClientOutput::Close);
        }
    }

    pub(crate) fn connection_ids(&self) -> Vec<Id> {
        self.connections.keys().copied().collect()
    }
}

impl Holding {
    /// Returns the session ticks of the hold, or `None` outside a hold.
    fn ticks(&self) -> Option<u32> {
        self.ticks
    }

    /// Returns whether the hold has lasted for longer than a normal election takes.
    fn is_long(&self) -> bool {
        self.ticks >= Some(HANDSHAKE_TICKS)
    }

    /// Begins a hold, or continues the one that no tick of a serving period has ended.
    fn begin(&mut self) {
        self.ticks.get_or_insert_default();
        self.unvisited = None;
    }

    /// Counts a session tick without a leader, and starts a visit of all connections.
    fn on_tick(&mut self) {
        if let Some(ticks) = &mut self.ticks {
            *ticks += 1;
            self.unvisited.get_or_insert_default();
        }
    }

    /// Ends the hold at a tick of a serving period, unless handshakes still wait.
    pub(crate) fn on_serving_tick(&mut self) {
        self.ticks.take_if(|_| self.handshakes.is_empty());
    }

    /// Ends the hold, and queues the close of its handshakes and of `connections`.
    pub(crate) fn end(&mut self, connections: impl Iterator<Item = Id>) {
        self.close_handshakes();
        self.ticks = None;
        self.unvisited = None;
        self.closing.extend(connections);
    }

    /// Returns the first connection that the current visit has not reached.
    fn unvisited(&self) -> Option<Id> {
        self.unvisited
    }

    fn set_unvisited(&mut self, first: Option<Id>) {
        self.unvisited = first;
    }

    /// Stores an input of a connection that has begun during the hold, or that `is_new` in it.
    /// Returns any other input.
    fn store(&mut self, id: Id, is_new: bool, input: ClientInput) -> Option<ClientInput> {
        let is_stored = self.handshakes.contains_key(&id);
        if !is_stored && (!is_new || self.is_long()) {
            return Some(input);
        }
        if input == ClientInput::Disconnected {
            self.handshakes.remove(&id);
        } else if is_stored || matches!(input, ClientInput::Connect { .. }) {
            self.handshakes.entry(id).or_default().push_back(input);
        }
        None
    }

    fn has_handshakes(&self) -> bool {
        !self.handshakes.is_empty()
    }

    /// Removes a connection that has begun during the hold, and returns it with its inputs.
    fn take_handshake(&mut self) -> Option<(Id, Vector<ClientInput>)> {
        let (id, _) = *self.handshakes.get_min()?;
        Some((id, self.handshakes.remove(&id)?))
    }

    /// Queues the close of the connections that have begun during the hold.
    fn close_handshakes(&mut self) {
        (self.closing).extend(std::mem::take(&mut self.handshakes).keys().copied());
    }

    /// Removes a connection that the runtime must close, unless the budget is spent.
    fn next_close(&mut self, budget: &mut Budget) -> Option<Id> {
        let may_close = !self.closing.is_empty() && budget.take(Job::Connections, cost::SESSION);
        may_close.then(|| self.closing.pop_front())?
    }
}
