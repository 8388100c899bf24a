//! Computes the successor state for each action of the service model.
//!
//! Spec: `spec/5-service.md`.

use super::actions::host;
use super::client::{Receiver, SET_WATCHES, Violations, xid};
use super::committed::deletes_unused;
use super::oracle::{Log, Transaction};
use super::record::{data, deletion, expiry, slot};
use super::script::{Op, WatchKind};
use super::state::{Client, Connection, Envelope, Late, Waiting, World};
use super::transition::{Input, LocalStep};
use super::{ADDRESS, Action, CONNECTIONS, Model, SWEEP_MS};
use jute::{ConnectRequest, Request, SetWatches};
use search::intern::Interned;
use service::leader::NO_CXID;
use service::sessions::secret;
use service::{ClientInput, PeerMsg};
use smallvec::SmallVec;
use stateright::actor::Id;
use types::{Epoch, ServerId};
use znode::{SessionId, TxnBody};

impl Model {
    /// Returns the state after an enabled action.
    pub(super) fn act(&self, world: &World, action: Action) -> World {
        self.act_and_explain(world, action, &mut Violations::Recorded)
    }

    /// Takes a step and describes each violation that a client detects in it.
    pub(super) fn violations(&self, world: &World, action: Action) -> Vec<(&'static str, String)> {
        let mut violations = Violations::Explained(Vec::new());
        self.act_and_explain(world, action, &mut violations);
        match violations {
            Violations::Explained(descriptions) => descriptions,
            Violations::Recorded => Vec::new(),
        }
    }

    fn act_and_explain(&self, world: &World, action: Action, violations: &mut Violations) -> World {
        let mut next = world.clone();
        self.spend(&mut next, &action);
        match action {
            Action::Connect { client, server } => self.connect(&mut next, client, server),
            Action::Send { client, .. } => self.send(&mut next, client),
            Action::Receive { client, .. } => self.receive(&mut next, client, violations),
            Action::Disconnect { client, late } => self.disconnect(&mut next, client, late),
            Action::DetectCrash(client) => self.change(&mut next, client, |c| c.connection = None),
            Action::DeliverLate { client, index } => self.deliver_late(&mut next, client, index),
            Action::Deliver(envelope) => {
                let Envelope { src, dst, message } = envelope.get();
                self.input(&mut next, *dst, &Input::Peer(*src, message.clone()));
            }
            Action::Commit(_) => self.commit(&mut next),
            Action::LearnCommit { server, .. } => {
                self.notify_commit(&mut next, server);
            }
            Action::Elect { server, kept } => self.elect(&mut next, server, kept),
            Action::Follow(server) => self.follow(&mut next, server),
            Action::LoseLeader(server) => self.input(&mut next, server, &Input::Looks),
            Action::InstallSnapshot(server) => {
                let zxid = next.log.last();
                if let Some(tree) = self.history(next.log).tree(zxid) {
                    self.input(
                        &mut next,
                        server,
                        &Input::InstallsSnapshot(zxid, tree.clone()),
                    );
                }
            }
            Action::Crash(server) => self.crash(&mut next, server),
            Action::Restart(server) => self.restart(&mut next, server),
            Action::Expire(client) => self.expire(&mut next, client),
            Action::Sweep => self.sweep(&mut next),
            Action::Retransmit(server) => self.input(&mut next, server, &Input::Retransmits),
        }
        self.settle(&mut next, violations);
        next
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
            Action::Connect { .. }
            | Action::Elect { .. }
            | Action::Send { .. }
            | Action::Receive { .. }
            | Action::Disconnect { .. }
            | Action::DetectCrash(_)
            | Action::DeliverLate { .. }
            | Action::Deliver(_)
            | Action::Commit(_)
            | Action::LearnCommit { .. }
            | Action::Follow(_)
            | Action::Restart(_)
            | Action::Retransmit(_) => {}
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
            let service = world.server(origin).get().service.as_ref();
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
            | PeerMsg::DeclineLeadership { .. }
            | PeerMsg::Zab(_) => true,
        }
    }

    pub(super) fn change(
        &self,
        world: &mut World,
        client: usize,
        change: impl FnOnce(&mut Client),
    ) {
        let mut state = world.clients[client].get().clone();
        change(&mut state);
        world.clients[client] = self.clients.intern(state);
    }

    /// Passes an input to a server and applies its outputs to the world.
    pub(super) fn input(&self, world: &mut World, id: ServerId, input: &Input) {
        let LocalStep {
            after,
            to_clients,
            sent,
        } = self.step(id, world.server(id), input);
        world.servers[usize::from(id.0) - 1] = *after;
        for envelope in sent {
            world.send(*envelope);
        }
        for (connection, output) in to_clients {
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
            let in_flight = after.copy.history.after(log.last()).cloned().collect();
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
        let next = self.next_commit(world, server).cloned();
        if let Some(entry) = next.clone() {
            self.input(world, server, &Input::Committed(entry));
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
        state.connects += 1;
        let id = Id::from(CONNECTIONS * (client + 1) + usize::from(state.connects));
        let sets_watches = !state.watches.is_empty();
        state.connection = Some(Connection {
            id,
            server,
            opened: false,
            unread: SmallVec::new(),
            waiting: sets_watches
                .then_some(Waiting::SetWatches)
                .into_iter()
                .collect(),
            severed: false,
        });
        let (session, seen) = (state.session, state.seen);
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: seen,
            timeout_ms: 1,
            session,
            password: if session == SessionId::default() {
                vec![0; 16].into()
            } else {
                secret::password(&[0; secret::SECRET_BYTES], session)
            },
            read_only: None,
        };
        let of_kind = |kind| {
            let watches = state.watches.iter().filter(|watch| watch.kind == kind);
            watches.map(|watch| watch.path.to_owned()).collect()
        };
        let set_watches = Request::SetWatches(SetWatches {
            relative_zxid: seen,
            data: of_kind(WatchKind::Data),
            exists: of_kind(WatchKind::Exist),
            children: of_kind(WatchKind::Child),
            persistent: of_kind(WatchKind::Persistent),
            recursive: of_kind(WatchKind::Recursive),
        });
        world.clients[client] = self.clients.intern(state);
        let input = ClientInput::Connect {
            request,
            from: ADDRESS,
            auth_ids: self.scenario().clients[client]
                .identities()
                .iter()
                .cloned()
                .collect(),
        };
        self.input(world, server, &Input::Client(id, input));
        if sets_watches {
            self.ask(world, server, id, SET_WATCHES, set_watches);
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
        let synced = matches!(ops.get(usize::from(number) + 1), Some(Op::Get(..)));
        let counts = match op {
            Op::Sync(_) => synced,
            _ => !op.is_read(),
        };
        if counts {
            let mut record = world.record.get().clone();
            record.sent(slot(client, number));
            world.record = self.records.intern(record);
        }
        self.change(world, client, |client| client.sent += 1);
        (number, op.request(data(client, number)))
    }

    pub(super) fn send(&self, world: &mut World, client: usize) {
        let (number, request) = self.next_request(world, client);
        let mut to = None;
        self.change(world, client, |client| {
            if let Some(connection) = &mut client.connection {
                let behind = !connection.waiting.is_empty();
                connection.waiting.push(Waiting::Op { number, behind });
                to = Some((connection.server, connection.id));
            }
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
            if let Some(Connection {
                id,
                server,
                severed,
                ..
            }) = client.connection.take()
                && !severed
            {
                client.late.push(Late {
                    id,
                    server,
                    requests,
                });
            }
        });
    }

    pub(super) fn deliver_late(&self, world: &mut World, client: usize, index: usize) {
        let mut arrived = None;
        self.change(world, client, |client| {
            let late = &mut client.late[index];
            let (server, id) = (late.server, late.id);
            let request = if late.requests.is_empty() {
                None
            } else {
                Some(late.requests.remove(0))
            };
            if request.is_none() {
                client.late.remove(index);
            }
            arrived = Some((server, id, request));
        });
        match arrived {
            Some((server, id, Some((xid, request)))) => self.ask(world, server, id, xid, request),
            Some((server, id, None)) => {
                self.input(world, server, &Input::Client(id, ClientInput::Disconnected));
            }
            None => {}
        }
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
        let service = world.server(leader).get().service.as_ref();
        let sessions = service.map(|service| service.tree().sessions().keys().copied());
        let others = sessions.into_iter().flatten().filter(|s| *s != session);
        let input = Input::SessionTimeout(session, others.collect());
        self.input(world, leader, &input);
        let ends = |entry: &Transaction| {
            let closes = matches!(entry.txn.body, TxnBody::CloseSession { .. });
            entry.txn.session == session && entry.txn.cxid == NO_CXID && closes
        };
        if world.log.in_flight.iter().any(ends) {
            let mut record = world.record.get().clone();
            record.sent(expiry(client));
            world.record = self.records.intern(record);
        }
    }

    fn sweep(&self, world: &mut World) {
        let Some(leader) = world.log.leader else {
            return;
        };
        // The clocks of all servers advance together.
        let time = self.now_ms(world);
        for server in world.ids().collect::<Vec<_>>() {
            let input = if server == leader {
                Input::Sweeps(time)
            } else {
                Input::Clock(time)
            };
            self.input(world, server, &input);
        }
        let mut record = world.record.get().clone();
        for (index, (path, _)) in self.scenario().expiring.iter().enumerate() {
            let mut in_flight = world.log.in_flight.iter();
            if in_flight.any(|entry| deletes_unused(entry) == Some(path)) {
                record.sent(deletion(index));
            }
        }
        world.record = self.records.intern(record);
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
