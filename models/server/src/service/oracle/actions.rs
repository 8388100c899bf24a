//! The actions of the oracle, their effects on the log, and the reductions that it allows.

use super::{BelievedRole, SWEEP_MS};
use crate::service::bounds::Fault;
use crate::service::cache::key;
use crate::service::committed::deletes_unused;
use crate::service::log::{Log, Transaction};
use crate::service::record::deletion;
use crate::service::server::Step;
use crate::service::state::World;
use crate::service::steps::{Envelope, Input};
use crate::service::{Action, Model};
use keepright_engine::search::intern::Interned;
use keepright_service::replica::Timer;
use keepright_service::{PeerMsg, Service};
use keepright_types::{Epoch, ServerId};

/// A step that changes only the log.
#[derive(Clone, Copy)]
enum LogAction {
    Propose(Interned<Transaction>),
    Commit,
    Elect(ServerId, usize),
    LoseLeader,
}

impl Model {
    /// Appends the actions of the oracle and of its network.
    pub(crate) fn enabled_on_oracle(&self, world: &World, all: &mut Vec<Action>) {
        let budget = world.budget;
        let log = world.log.get();
        let leader = log.leader.filter(|leader| world.leads(*leader));
        if budget.allows(Fault::Expiration) {
            for (client, state) in world.clients.iter().enumerate() {
                let is_open = |leader| world.sessions(leader).any(|open| open == state.session);
                if leader.is_some_and(is_open) || world.host(state.session).is_some() {
                    all.push(Action::Expire(client));
                }
            }
        }
        for envelope in world.messages() {
            // Reduction: the proposals of a superseded leader are never committed or observed.
            let is_superseded =
                matches!(envelope.message, PeerMsg::Forward(_)) && leader != Some(envelope.dst);
            if world.service(envelope.dst).is_some() && (self.bounds.unreduced || !is_superseded) {
                all.push(Action::Deliver(envelope));
            }
        }
        if budget.allows(Fault::Sweep) && !world.scenario.expiring.is_empty() && leader.is_some() {
            all.push(Action::Sweep);
        }
        if let Some(server) = self.next_tick(world) {
            all.push(Action::Tick(server));
        }
        let mut up = 0;
        let mut in_epoch = 0;
        let half = world.servers.len() / 2;
        for server in &world.servers {
            up += usize::from(server.service().is_some());
            in_epoch += usize::from(server.service().is_some() && server.copy().epoch == log.epoch);
        }
        if let (Some(oldest), Some(_), true) = (log.in_flight.first(), leader, in_epoch > half) {
            all.push(Action::Commit(oldest.zxid));
        }
        let may_elect = up > half && (log.leader.is_none() || budget.allows(Fault::Election));
        for server in world.ids() {
            self.enabled_for_server(world, server, may_elect, all);
        }
    }

    fn enabled_for_server(
        &self,
        world: &World,
        server: ServerId,
        may_elect: bool,
        all: &mut Vec<Action>,
    ) {
        let budget = world.budget;
        let log = world.log.get();
        let state = world.server(server).get();
        if state.service().is_none() {
            return;
        }
        if let Some(next) = self
            .next_commit(world, server)
            .filter(|_| self.is_observed(world, server))
        {
            all.push(Action::LearnCommit {
                server,
                zxid: next.zxid,
            });
        }
        if world.service(server).is_some_and(awaits_index) {
            all.push(Action::Confirm(server));
        }
        if state.timers.jobs {
            all.push(Action::Local(server, Input::Timeout(Timer::Jobs), None));
        }
        if self.may_follow(world, server) {
            all.push(Action::Follow(server));
        }
        let follows = matches!(state.copy().role, BelievedRole::Following(_))
            && state.copy().epoch == log.epoch;
        if follows && budget.allows(Fault::Election) {
            all.push(Action::LoseLeader(server));
        }
        if follows && budget.allows(Fault::Snapshot) && state.copy().committed < log.last() {
            all.push(Action::InstallSnapshot(server));
        }

        if world.scenario.streams || self.bounds.unreduced {
            all.push(Action::Local(
                server,
                Input::Timeout(Timer::Retransmit),
                None,
            ));
        }
        if may_elect {
            // A leader that is elected again keeps all its proposals.
            let most = log.in_flight.len();
            for kept in if log.leader == Some(server) { most } else { 0 }..most + 1 {
                all.push(Action::Elect { server, kept });
            }
        }
    }

    /// Reduction: commits at a server without clients can wait, because no client sees it lag.
    fn is_observed(&self, world: &World, server: ServerId) -> bool {
        let mut clients = world.clients.iter().enumerate();
        self.bounds.unreduced
            || world.scenario.has_ticks
            || clients.any(|(number, client)| {
                let late = client.late.iter().any(|late| late.server == server);
                match &client.get().connection {
                    Some(connection) => connection.server == server || late,
                    None => self.may_connect(world, number) || late,
                }
            })
    }

    /// Returns whether a running server can synchronize with the current leader.
    pub(crate) fn may_follow(&self, world: &World, server: ServerId) -> bool {
        let copy = world.server(server).get().copy();
        let log = world.log.get();
        let is_behind = copy.role == BelievedRole::Looking || copy.epoch < log.epoch;
        is_behind
            && log
                .leader
                .is_some_and(|leader| leader != server && world.leads(leader))
    }

    /// Returns the next transaction whose commit the server can learn about. A server in an old
    /// epoch learns only about transactions of that epoch or earlier ones.
    pub(crate) fn next_commit(&self, world: &World, id: ServerId) -> Option<Interned<Transaction>> {
        let server = world.server(id).get();
        let copy = server.copy();
        let is_up = server.service().is_some();
        let next = world.log.get().next_after(copy.committed)?;
        let may_learn = match copy.role {
            BelievedRole::Looking => false,
            BelievedRole::Following(_) => next.zxid.epoch() <= copy.epoch,
            BelievedRole::Leading => copy.history.contains(next.zxid),
        };
        (is_up && may_learn).then_some(next)
    }

    /// Reduces a state to the representative of all states that clients cannot distinguish from it.
    pub(crate) fn reduce_on_oracle(&self, world: &mut World) {
        for client in 0..world.clients.len() {
            // A client that cannot reconnect receives the same messages whenever it reads them.
            // Reading them immediately puts the strongest real-time constraints on later requests.
            while world.clients[client].has_unread() && !self.may_return(world, client) {
                self.receive(world, client);
            }
        }
        for index in 0..world.inboxes.len() {
            for &envelope in &world.inboxes[index].get().value {
                if self.is_obsolete(world, envelope) {
                    self.remove_message(world, envelope);
                }
            }
        }
    }

    /// Returns whether a datagram can be dropped, because it can never have an effect again.
    ///
    /// The server that forwards a stream of writes (its origin) tracks the stream only while it
    /// serves under the same leader. A later leader rejects the stream, and the origin ignores that
    /// rejection. A Forward therefore matters only while a leader would accept it, or while its
    /// origin would react to a rejection.
    ///
    /// This argument assumes that the handlers ignore the messages of earlier streams. The
    /// scenarios with `streams` test that assumption, so they keep all those messages.
    fn is_obsolete(&self, world: &World, envelope: Interned<Envelope>) -> bool {
        let Envelope { src, dst, message } = envelope.get();
        let awaits = |origin: ServerId, leader: ServerId, stream| {
            let service = world.service(origin);
            service.is_some_and(|s| s.stream() == Some(stream) && s.leader(origin) == Some(leader))
        };
        match message {
            PeerMsg::Forward(_) | PeerMsg::Accepted { .. } | PeerMsg::StreamRejected { .. }
                if world.scenario.streams =>
            {
                false
            }
            PeerMsg::Forward(forward) => {
                !awaits(*src, *dst, forward.stream) && self.is_ignored(world, envelope)
            }
            PeerMsg::StreamRejected { stream, .. } => !awaits(*dst, *src, *stream),
            // Without the acknowledgement, the write is only retransmitted, which adds no new
            // state.
            PeerMsg::Accepted { .. } => true,
            // Only a tick of a learner sends a Touch, and only scenarios with ticks have one.
            PeerMsg::Touch(_) => false,
            // Digests differ only in mutants. The oracle chooses the next leader.
            PeerMsg::DigestMismatch { .. }
            | PeerMsg::Capacity(_)
            | PeerMsg::LeaderAddress { .. }
            | PeerMsg::AddressQuery(_)
            | PeerMsg::AddressConfirmation(_)
            | PeerMsg::ReadIndex(..)
            | PeerMsg::Renewal(..)
            | PeerMsg::SilenceQuery(_)
            | PeerMsg::SilenceReport(_)
            | PeerMsg::Zab(_) => true,
        }
    }

    /// Returns whether delivering a datagram now would leave the current leader unchanged.
    pub(crate) fn is_ignored(&self, world: &World, envelope: Interned<Envelope>) -> bool {
        let server = world.server(envelope.dst);
        !world.leads(envelope.dst) || self.step(server, Input::Peer(envelope)).after == server
    }

    fn change_log(&self, world: &mut World, action: LogAction) {
        let key = match action {
            LogAction::Propose(entry) => key(0, entry.number()),
            LogAction::Commit => key(1, 0_u8),
            LogAction::Elect(server, kept) => key(2, (kept as u64) << 8 | server.0),
            LogAction::LoseLeader => key(3, 0_u8),
        };
        let before = world.log.get();
        world.log = before.cache.0.get(key, || {
            let mut log: Log = before.value.clone();
            match action {
                LogAction::Propose(entry) => log.in_flight.push(entry),
                LogAction::Commit => log.committed.push(log.in_flight.remove(0)),
                LogAction::Elect(server, kept) => {
                    log.committed.extend(log.in_flight.drain(..).take(kept));
                    log.epoch = Epoch(log.epoch.0 + 1);
                    (log.leader, log.initial) = (Some(server), log.last());
                }
                LogAction::LoseLeader => log.leader = None,
            }
            self.logs.share(log)
        });
    }

    /// Commits the leader's oldest proposal and notifies the leader.
    pub(crate) fn commit(&self, world: &mut World) {
        if let (Some(leader), Some(&entry)) = (world.log.leader, world.log.in_flight.first()) {
            self.change_log(world, LogAction::Commit);
            self.input(world, leader, Input::Committed(entry));
        }
    }

    /// Notifies a server of the next commit. Returns whether there was one.
    pub(crate) fn notify_commit(&self, world: &mut World, server: ServerId) -> bool {
        let next = self.next_commit(world, server);
        if let Some(entry) = next {
            self.input(world, server, Input::Committed(entry));
        }
        next.is_some()
    }

    pub(crate) fn elect(&self, world: &mut World, server: ServerId, kept: usize) {
        self.change_log(world, LogAction::Elect(server, kept));
        self.reset_timers(world, None); // A new leader gives each session its full timeout.
        self.input(world, server, Input::Leads(world.log));
    }

    pub(crate) fn expire(&self, world: &mut World, client: usize) {
        let session = world.clients[client].session;
        if let Some(server) = world.host(session) {
            self.input(world, server, Input::LocalSessionTimeout(session));
        } else if let Some(leader) = world.log.leader {
            self.input(world, leader, Input::SessionTimeout(session));
        }
    }

    pub(crate) fn sweep(&self, world: &mut World) {
        let Some(leader) = world.log.leader else {
            return;
        };
        // The clocks of all servers advance together.
        let time = self.now_ms(world);
        for server in world.ids() {
            let input = if server == leader {
                Input::Sweeps(time)
            } else {
                Input::Clock(time)
            };
            self.input(world, server, input);
        }
        for (index, (path, _)) in world.scenario.expiring.iter().enumerate() {
            let mut in_flight = world.log.get().in_flight.iter();
            if in_flight.any(|entry| deletes_unused(entry) == Some(path)) {
                self.record_sent(world, deletion(index));
            }
        }
    }

    /// Returns the current time. Time advances only with sweeps, so it adds no states.
    pub(crate) fn now_ms(&self, world: &World) -> u32 {
        u32::from(self.bounds.budget[Fault::Sweep] - world.budget[Fault::Sweep]) * SWEEP_MS
    }

    /// Updates the log after a step of a server.
    pub(crate) fn observe_oracle(&self, world: &mut World, input: Input, step: &Step) {
        let id = step.after.id;
        match input {
            Input::Crashes if world.log.leader == Some(id) => {
                self.change_log(world, LogAction::LoseLeader)
            }
            Input::Peer(envelope) if obeys_invalid_rejection(world, &envelope.message, step) => {
                let how =
                    format!("server {id} ends its serving period, although its stream is valid");
                self.violate(world, "connection_stays_open", how);
            }
            _ => {}
        }
        for entry in &step.effects.proposed {
            if world.leads(id) {
                self.change_log(world, LogAction::Propose(*entry));
            }
        }
    }
}

/// Returns whether a server reacts to the rejection of a stream without a valid reason.
///
/// A leader rejects a stream that began before its epoch. After a restart of the origin, it can
/// also mistake a stream of the previous incarnation for a newer one.
fn obeys_invalid_rejection(world: &World, message: &PeerMsg, step: &Step) -> bool {
    let PeerMsg::StreamRejected { stream, .. } = message else {
        return false;
    };
    let origin = step.before;
    let is_valid = origin.service().and_then(Service::stream) == Some(*stream)
        && (origin.copy().epoch < world.log.epoch || origin.starts > 1);
    !is_valid && step.after != origin
}

/// Returns whether a server can obtain a read index that it needs.
pub(crate) fn awaits_index(service: &Service) -> bool {
    service.is_serving() && service.awaited_round().is_some()
}
