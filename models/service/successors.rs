//! Computes the successor state for each action of the service model.
//!
//! Spec: `spec/5-service.md`.

use super::actions::host;
use super::client::{Receiver, SET_WATCHES, Violations, is_logged, xid};
use super::committed::deletes_unused;
use super::oracle::{Log, Transaction};
use super::record::{RequestLog, data, deletion, expiry, slot};
use super::state::{Client, Envelope, Late, Waiting, World};
use super::transition::Input;
use super::{Action, Model, SWEEP_MS};
use jute::Request;
use search::intern::Interned;
use service::leader::NO_CXID;
use service::{ClientInput, PeerMsg};
use stateright::actor::Id;
use types::{Epoch, ServerId};
use znode::TxnBody;

impl Model {
    /// Returns the state after an enabled action.
    pub(super) fn act(&self, world: &World, action: Action) -> World {
        self.act_and_explain(world, action).0
    }

    /// Returns the state after an enabled action, and each violation that a client detects in
    /// that step.
    pub(super) fn act_and_explain(&self, world: &World, action: Action) -> (World, Violations) {
        let (mut next, mut violations) = (world.clone(), Violations::new());
        let world = &mut next;
        self.spend(world, &action);
        match action {
            Action::Connect { client, server } => self.connect(world, client, server),
            Action::Send { client, .. } => self.send(world, client),
            Action::Receive { client, .. } => self.receive(world, client, &mut violations),
            Action::Disconnect { client, late } => self.disconnect(world, client, late),
            Action::DetectCrash(client) => self.change(world, client, |c| c.connection = None),
            Action::DeliverLate { client, index } => self.deliver_late(world, client, index),
            Action::Deliver(envelope) => {
                let Envelope { src, dst, message } = envelope.get();
                self.input(world, *dst, &Input::Peer(*src, message.clone()));
            }
            Action::Commit(_) => self.commit(world),
            Action::LearnCommit { server, .. } => {
                self.notify_commit(world, server);
            }
            Action::Elect { server, kept } => self.elect(world, server, kept),
            Action::Follow(server) => self.follow(world, server),
            Action::LoseLeader(server) => self.input(world, server, &Input::Looks),
            Action::InstallSnapshot(server) => {
                let zxid = world.log.last();
                if let Some(tree) = self.history(world.log).tree(zxid) {
                    self.input(world, server, &Input::InstallsSnapshot(zxid, tree.clone()));
                }
            }
            Action::Crash(server) => self.crash(world, server),
            Action::Restart(server) => self.restart(world, server),
            Action::Expire(client) => self.expire(world, client),
            Action::Sweep => self.sweep(world),
            Action::Retransmit(server) => self.input(world, server, &Input::Retransmits),
        }
        self.settle(world, &mut violations);
        (next, violations)
    }

    fn spend(&self, world: &mut World, action: &Action) {
        let budget = &mut world.budget;
        match *action {
            Action::Connect { client, .. } if world.clients[client].connects > 0 => {
                budget.reconnects -= 1;
            }
            Action::Elect { .. } if world.log.leader.is_some() => budget.elections -= 1,
            Action::LoseLeader(_) => budget.elections -= 1,
            Action::Crash(_) => budget.crashes -= 1,
            Action::Expire(_) => budget.expirations -= 1,
            Action::InstallSnapshot(_) => budget.snapshots -= 1,
            Action::Sweep => budget.sweeps -= 1,
            _ => {}
        }
    }

    /// Reduces a state to the representative of all states that clients cannot distinguish from it.
    fn settle(&self, world: &mut World, violations: &mut Violations) {
        if self.bounds.unreduced {
            return;
        }
        for client in 0..world.clients.len() {
            // A client that cannot reconnect receives the same messages whenever it reads them.
            // Reading them immediately puts the strongest real-time constraints on later requests.
            while !self.may_return(world, client) && has_unread(world.clients[client].get()) {
                self.receive(world, client, violations);
            }
        }
        let mut network = std::mem::take(&mut world.network);
        network.retain(|envelope| !self.is_obsolete(world, *envelope));
        world.network = network;
    }

    /// Returns whether a datagram can never have an effect again.
    ///
    /// The server that forwards a stream of writes (its origin) tracks the stream only while it
    /// serves under the same leader. A later leader rejects the stream, and the origin ignores that
    /// rejection. A Forward therefore matters only while a leader would accept it, or while its
    /// origin would react to a rejection.
    fn is_obsolete(&self, world: &World, envelope: Interned<Envelope>) -> bool {
        let Envelope { src, dst, message } = envelope.get();
        let awaits = |origin: ServerId, leader: ServerId, stream| {
            let service = world.service(origin);
            service.is_some_and(|s| s.stream() == Some(stream) && s.leader(origin) == Some(leader))
        };
        match message {
            PeerMsg::Forward(forward) => {
                let taken = || {
                    let input = Input::Peer(*src, message.clone());
                    self.step(*dst, world.server(*dst), &input).after == world.server(*dst)
                };
                !awaits(*src, *dst, forward.stream) && (!self.leads(world, *dst) || taken())
            }
            PeerMsg::StreamRejected { stream, .. } => !awaits(*dst, *src, *stream),
            // Without the acknowledgement, the write is only retransmitted, which adds no new
            // state.
            PeerMsg::Accepted { stream, .. } => !self.has_streams() || !awaits(*dst, *src, *stream),
            // The model lets any session expire, as if its Touch messages were lost. Digests differ
            // only in mutants. The oracle chooses the next leader.
            PeerMsg::Touch { .. }
            | PeerMsg::DigestMismatch { .. }
            | PeerMsg::LeaderAddress { .. }
            | PeerMsg::DeclineLeadership { .. }
            | PeerMsg::Zab(_) => true,
        }
    }

    /// Changes the state of a client, and returns the result of `change`.
    pub(super) fn change<T>(
        &self,
        world: &mut World,
        client: usize,
        change: impl FnOnce(&mut Client) -> T,
    ) -> T {
        let mut state = world.clients[client].get().clone();
        let result = change(&mut state);
        world.clients[client] = self.clients.intern(state);
        result
    }

    fn change_record(&self, world: &mut World, change: impl FnOnce(&mut RequestLog)) {
        let mut record = world.record.get().clone();
        change(&mut record);
        world.record = self.records.intern(record);
    }

    /// Passes an input to a server and applies its outputs to the world.
    pub(super) fn input(&self, world: &mut World, id: ServerId, input: &Input) {
        let step = self.step(id, world.server(id), input);
        world.servers[usize::from(id.0) - 1] = step.after;
        for envelope in &step.sent {
            world.send(*envelope);
        }
        for (connection, output) in &step.to_clients {
            let is_theirs = |client: &Interned<Client>| {
                let own = client.get().connection.as_ref();
                own.is_some_and(|own| own.id == *connection)
            };
            if let Some(client) = world.clients.iter().position(is_theirs) {
                self.change(world, client, |client| {
                    if let Some(connection) = &mut client.connection {
                        connection.unread.push(*output);
                    }
                });
            }
        }
        if self.leads(world, id) {
            let log = world.log.get();
            let in_flight = step.after.copy.history.after(log.last()).cloned().collect();
            if in_flight != log.in_flight {
                world.log = self.logs.intern(Log {
                    in_flight,
                    ..log.clone()
                });
            }
        }
    }

    /// Commits the leader's oldest proposal and notifies the leader.
    pub(super) fn commit(&self, world: &mut World) {
        let mut log = world.log.get().clone();
        if let (Some(leader), Some(entry)) = (log.leader, log.in_flight.pop_front()) {
            log.committed.push_back(entry.clone());
            world.log = self.logs.intern(log);
            self.input(world, leader, &Input::Committed(entry));
        }
    }

    /// Notifies a server of the next commit. Returns whether there was one.
    pub(super) fn notify_commit(&self, world: &mut World, server: ServerId) -> bool {
        let next = self.next_commit(world, server);
        if let Some(entry) = next {
            self.input(world, server, &Input::Committed(entry.clone()));
        }
        next.is_some()
    }

    pub(super) fn follow(&self, world: &mut World, server: ServerId) {
        let log = world.log.get();
        if let Some(leader) = log.leader {
            self.input(world, server, &Input::Follows(leader, log.clone()));
        }
    }

    pub(super) fn restart(&self, world: &mut World, server: ServerId) {
        let now_ms = self.now_ms(world);
        self.input(world, server, &Input::Starts(now_ms));
    }

    pub(super) fn connect(&self, world: &mut World, client: usize, server: ServerId) {
        let mut state = world.clients[client].get().clone();
        let script = &self.scenario().clients[client];
        let (id, handshake, set_watches) = state.connect(client, script, server);
        world.clients[client] = self.clients.intern(state);
        self.input(world, server, &Input::Client(id, handshake));
        if let Some(request) = set_watches {
            self.ask(world, server, id, SET_WATCHES, request);
        }
    }

    fn ask(&self, world: &mut World, server: ServerId, id: Id, xid: i32, request: Request) {
        let input = ClientInput::Request { xid, request };
        self.input(world, server, &Input::Client(id, input));
    }

    /// Records that the client sends its next request, and returns the request with its index.
    fn next_request(&self, world: &mut World, client: usize) -> (u8, Request) {
        let number = world.clients[client].sent;
        let ops = self.ops(client);
        let op = ops[usize::from(number)];
        if is_logged(ops, number) {
            self.change_record(world, |record| record.sent(slot(client, number)));
        }
        self.change(world, client, |client| client.sent += 1);
        (number, op.request(data(client, number)))
    }

    pub(super) fn send(&self, world: &mut World, client: usize) {
        let (number, request) = self.next_request(world, client);
        let to = self.change(world, client, |client| {
            let connection = client.connection.as_mut()?;
            let behind = !connection.waiting.is_empty();
            connection.waiting.push(Waiting::Op { number, behind });
            Some((connection.server, connection.id))
        });
        if let Some((server, id)) = to {
            self.ask(world, server, id, xid(number), request);
        }
    }

    pub(super) fn receive(&self, world: &mut World, client: usize, violations: &mut Violations) {
        let mut state = world.clients[client].get().clone();
        let mut record = world.record.get().clone();
        let Some(connection) = &mut state.connection else {
            return;
        };
        let output = connection.unread.remove(0);
        let mut receiver = Receiver {
            scenario: self.scenario(),
            number: client,
            client: &mut state,
            history: self.history(world.log),
            record: &mut record,
            violations,
        };
        receiver.receive(output.get());
        world.clients[client] = self.clients.intern(state);
        world.record = self.records.intern(record);
    }

    fn disconnect(&self, world: &mut World, client: usize, late: u8) {
        let requests = (0..late).map(|_| {
            let (number, request) = self.next_request(world, client);
            (xid(number), request)
        });
        let requests = requests.collect();
        self.change(world, client, |client| {
            if let Some(connection) = client.connection.take().filter(|c| !c.severed) {
                client.late.push(Late {
                    id: connection.id,
                    server: connection.server,
                    requests,
                });
            }
        });
    }

    pub(super) fn deliver_late(&self, world: &mut World, client: usize, index: usize) {
        let Late { id, server, .. } = world.clients[client].late[index];
        let input = self.change(world, client, |client| {
            if client.late[index].requests.is_empty() {
                client.late.remove(index);
                return ClientInput::Disconnected;
            }
            let (xid, request) = client.late[index].requests.remove(0);
            ClientInput::Request { xid, request }
        });
        self.input(world, server, &Input::Client(id, input));
    }

    pub(super) fn elect(&self, world: &mut World, server: ServerId, kept: usize) {
        let mut log = world.log.get().clone();
        let survivors: Vec<_> = log.in_flight.iter().take(kept).cloned().collect();
        log.committed.extend(survivors);
        log.in_flight.clear();
        log.epoch = Epoch(log.epoch.0 + 1);
        log.leader = Some(server);
        log.initial = log.last();
        world.log = self.logs.intern(log.clone());
        self.input(world, server, &Input::Leads(log));
    }

    fn crash(&self, world: &mut World, server: ServerId) {
        self.input(world, server, &Input::Crashes);
        if world.log.leader == Some(server) {
            let log = Log {
                leader: None,
                ..world.log.get().clone()
            };
            world.log = self.logs.intern(log);
        }
        for client in 0..world.clients.len() {
            self.change(world, client, |client| {
                client.late.retain(|late| late.server != server);
                if let Some(connection) = &mut client.connection
                    && connection.server == server
                {
                    connection.severed = true;
                }
            });
        }
    }

    fn expire(&self, world: &mut World, client: usize) {
        let session = world.clients[client].session;
        if let Some(server) = host(world, session) {
            return self.input(world, server, &Input::LocalSessionTimeout(session));
        }
        let Some(leader) = world.log.leader else {
            return;
        };
        let others = world.sessions(leader).filter(|other| *other != session);
        let input = Input::SessionTimeout(session, others.collect());
        self.input(world, leader, &input);
        let ends = |entry: &Transaction| {
            let closes = matches!(entry.txn.body, TxnBody::CloseSession { .. });
            entry.txn.session == session && entry.txn.cxid == NO_CXID && closes
        };
        if world.log.in_flight.iter().any(ends) {
            self.change_record(world, |record| record.sent(expiry(client)));
        }
    }

    fn sweep(&self, world: &mut World) {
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
            self.input(world, server, &input);
        }
        for (index, (path, _)) in self.scenario().expiring.iter().enumerate() {
            let mut in_flight = world.log.get().in_flight.iter();
            if in_flight.any(|entry| deletes_unused(entry) == Some(path)) {
                self.change_record(world, |record| record.sent(deletion(index)));
            }
        }
    }

    /// Returns the current time. Time advances only with sweeps, so it adds no states.
    fn now_ms(&self, world: &World) -> i64 {
        let sweeps = self.bounds.sweeps - world.budget.sweeps;
        i64::from(sweeps) * SWEEP_MS
    }
}

/// Returns whether the client has a message from its server that it has not received yet.
pub(super) fn has_unread(client: &Client) -> bool {
    let connection = client.connection.as_ref();
    connection.is_some_and(|connection| !connection.unread.is_empty())
}
