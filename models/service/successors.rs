//! Computes the successor state for each action of the service model.
//!
//! Spec: `spec/service/service.md`.

use super::cache::key;
use super::client::{Receiver, is_logged, is_sync};
use super::committed::deletes_unused;
use super::explain::name;
use super::oracle::{Log, Transaction};
use super::record::{deletion, expiry, slot};
use super::script::Op;
use super::state::{
    Client, ClientStep, Connection, Envelope, Ghost, Late, Message, SharedClient, SharedRecord,
    World,
};
use super::steps::Input;
use super::transition::FIRST_INCARNATION;
use super::{Action, Model, SWEEP_MS};
use search::intern::Interned;
use service::leader::NO_CXID;
use service::{ClientInput, ClientOutput, PeerMsg};
use types::{Epoch, ServerId, Zxid};
use znode::{SessionId, TxnBody};

/// A step that changes only one client.
#[derive(Clone, Copy)]
pub(super) enum ClientAction {
    Connect(ServerId),
    Send,
    /// The client sends this number of requests and drops its connection.
    Disconnect(u8),
    /// The next input of the dropped connection with this index leaves the network.
    DeliverLate(u8),
    /// The server sends a message.
    Queue(Interned<ClientOutput>),
    DetectCrash,
    /// This server crashes.
    Sever(ServerId),
    /// The client's next request is a sync, which must see this transaction.
    Expect(Zxid),
    ClearGhost,
}

/// A step that changes only the log.
#[derive(Clone, Copy)]
enum LogAction {
    Propose(Interned<Transaction>),
    Commit,
    Elect(ServerId, usize),
    LoseLeader,
}

impl Model {
    /// Returns the state after an enabled action.
    pub(super) fn act(&self, world: &World, action: Action) -> World {
        let mut next = world.clone();
        let world = &mut next;
        self.spend(world, &action);
        match action {
            Action::Start { variant, scenario } => return self.initial_state(variant, scenario),
            Action::Connect { client, server } => self.connect(world, client, server),
            Action::Send { client, .. } => self.send(world, client),
            Action::Receive { client, .. } => self.receive(world, client),
            Action::Disconnect { client, late } => {
                self.record_requests(world, client, late);
                self.change(world, client, ClientAction::Disconnect(late));
            }
            Action::DetectCrash(client) => self.change(world, client, ClientAction::DetectCrash),
            Action::DeliverLate { client, index } => {
                self.change(world, client, ClientAction::DeliverLate(index as u8));
            }
            Action::Deliver(envelope) => {
                if let PeerMsg::Touch(_) = envelope.message {
                    // Duplicates could extend a session forever.
                    world.network.retain(|other| *other != envelope);
                }
                self.input(world, envelope.dst, Input::Peer(envelope));
            }
            Action::Commit(_) => self.commit(world),
            Action::LearnCommit { server, .. } => {
                self.notify_commit(world, server);
            }
            Action::Elect { server, kept } => self.elect(world, server, kept),
            Action::Follow(server) => self.input(world, server, Input::Follows(world.log)),
            Action::LoseLeader(server) => self.input(world, server, Input::Looks),
            Action::InstallSnapshot(server) => {
                self.input(world, server, Input::InstallsSnapshot(world.log))
            }
            Action::Crash(server) => self.crash(world, server),
            Action::Restart(server) => self.restart(world, server),
            Action::Expire(client) => self.expire(world, client),
            Action::Tick(server) => self.tick(world, server),
            Action::Sweep => self.sweep(world),
            Action::Confirm(server) => {
                self.input(world, server, Input::ReadIndex(world.log.last()))
            }
            Action::Retransmit(server) => self.input(world, server, Input::Retransmits),
        }
        self.settle(world);
        next
    }

    fn spend(&self, world: &mut World, action: &Action) {
        let budget = &mut world.budget;
        let left = match *action {
            Action::Connect { client, .. } if world.clients[client].connects > 0 => {
                &mut budget.reconnects
            }
            Action::Elect { .. } if world.log.leader.is_some() => &mut budget.elections,
            Action::LoseLeader(_) => &mut budget.elections,
            Action::Crash(_) => &mut budget.crashes,
            Action::Expire(_) => &mut budget.expirations,
            Action::InstallSnapshot(_) => &mut budget.snapshots,
            Action::Sweep => &mut budget.sweeps,
            _ => return,
        };
        *left -= 1;
        if !matches!(action, Action::Connect { .. } | Action::Elect { .. }) {
            // These faults discard unreported activity or skip ticks, so no timeout is guaranteed.
            self.change_clock(world, &|clock| clock.timers.clear());
        }
    }

    /// Reduces a state to the representative of all states that clients cannot distinguish from it.
    fn settle(&self, world: &mut World) {
        if self.bounds.unreduced {
            return;
        }
        for client in 0..world.clients.len() {
            // A client that cannot reconnect receives the same messages whenever it reads them.
            // Reading them immediately puts the strongest real-time constraints on later requests.
            while has_unread(&world.clients[client]) && !self.may_return(world, client) {
                self.receive(world, client);
            }
        }
        for index in (0..world.network.len()).rev() {
            if self.is_obsolete(world, world.network[index]) {
                world.network.remove(index);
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
            | PeerMsg::LeaderAddress { .. }
            | PeerMsg::DeclineLeadership { .. }
            | PeerMsg::ReadIndex(..)
            | PeerMsg::Renewal(..)
            | PeerMsg::Zab(_) => true,
        }
    }

    /// Returns whether delivering a datagram now would leave the current leader unchanged.
    pub(super) fn is_ignored(&self, world: &World, envelope: Interned<Envelope>) -> bool {
        let server = world.server(envelope.dst);
        !world.leads(envelope.dst) || self.step(server, Input::Peer(envelope)).after == server
    }

    /// Takes a step of a client, and passes the inputs that it sends to their server.
    pub(super) fn change(&self, world: &mut World, client: usize, action: ClientAction) {
        // Only the steps that read the script depend on the variant and on the client's index.
        let of_script = |argument: u8| {
            u64::from(world.variant) << 16 | (client as u64) << 8 | u64::from(argument)
        };
        let key = match action {
            ClientAction::Connect(server) => key(0, of_script(server.0 as u8)),
            ClientAction::Send => key(1, of_script(0)),
            ClientAction::Disconnect(late) => key(2, of_script(late)),
            ClientAction::DeliverLate(index) => key(3, index),
            ClientAction::Queue(output) => key(4, output.number()),
            ClientAction::DetectCrash => key(5, 0_u8),
            ClientAction::Sever(server) => key(6, server.0),
            ClientAction::ClearGhost => key(7, 0_u8),
            ClientAction::Expect(zxid) => key(8, zxid.0),
        };
        let compute = || &*Box::leak(Box::new(self.client_step(world, client, action)));
        let step = world.clients[client].get().cache.0.get(key, compute);
        world.clients[client] = step.after;
        for &(server, message) in &step.sent {
            self.input(world, server, Input::Client(message));
        }
    }

    fn client_step(&self, world: &World, index: usize, action: ClientAction) -> ClientStep {
        let mut client = world.clients[index].value.clone();
        let script = &world.scenario.clients[index];
        let mut inputs = Vec::new();
        let mut late_end = None;
        match action {
            ClientAction::Connect(server) => inputs = client.connect(index, script, server),
            ClientAction::Send => {
                let behind = client.connection.iter().any(|c| !c.waiting.is_empty());
                inputs.push(client.send(index, script.ops, behind));
            }
            ClientAction::Disconnect(late) => {
                let requests = (0..late)
                    .map(|_| client.send(index, script.ops, false))
                    .collect();
                if let Some(connection) = client.connection.take().filter(|c| !c.severed) {
                    let id = connection.id;
                    let server = connection.server;
                    client.late.push(Late {
                        id,
                        server,
                        requests,
                    });
                }
            }
            ClientAction::DeliverLate(index) => {
                let late = &mut client.late[usize::from(index)];
                late_end = Some((late.server, late.id));
                if late.requests.is_empty() {
                    client.late.remove(usize::from(index));
                    inputs.push(ClientInput::Disconnected);
                } else {
                    inputs.push(late.requests.remove(0));
                }
            }
            ClientAction::Queue(output) => client
                .connection
                .iter_mut()
                .for_each(|c| c.unread.push(output)),
            ClientAction::DetectCrash => client.connection = None,
            ClientAction::Sever(server) => {
                client.late.retain(|late| late.server != server);
                client.visited.retain(|id| *id != server);
                client
                    .connection
                    .iter_mut()
                    .for_each(|c| c.severed |= c.server == server);
            }
            ClientAction::Expect(zxid) => client.floors.push((client.sent, zxid)),
            ClientAction::ClearGhost => (client.ghost, client.floors) = (Ghost::default(), vec![]),
        }
        let end = late_end.or(client.connection.as_ref().map(|c| (c.server, c.id)));
        let address =
            |input| end.map(|(server, id)| (server, self.messages.intern(Message { id, input })));
        ClientStep {
            sent: inputs.into_iter().filter_map(address).collect(),
            after: self.clients.share(client),
        }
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

    /// Records that the request in `slot` has been sent.
    fn record_sent(&self, world: &mut World, slot: usize) {
        let before = world.record.get();
        world.record = before.cache.0.get(slot as u64, || {
            let mut record = before.value.clone();
            record.sent(slot);
            self.records.share(record)
        });
    }

    /// Records that a client sends its next `count` requests.
    fn record_requests(&self, world: &mut World, client: usize, count: u8) {
        let first = world.clients[client].sent;
        let ops = self.ops(world, client);
        for number in first..first + count {
            if is_logged(ops, number) {
                self.record_sent(world, slot(client, number));
            }
        }
    }

    /// Records that this step violates an invariant, if the model checks it.
    pub(super) fn violate(&self, world: &mut World, invariant: &'static str, how: String) {
        world.record = self.with_violation(world.record, invariant, how);
    }

    fn with_violation(
        &self,
        record: SharedRecord,
        invariant: &'static str,
        how: String,
    ) -> SharedRecord {
        let is_checked = self.checked.iter().any(|checked| checked.id == invariant);
        if !is_checked || record.violation(invariant).is_some() {
            return record;
        }
        let mut record = record.value.clone();
        record.violations.push((invariant, how));
        self.records.share(record)
    }

    /// Passes an input to a server and applies its outputs to the world.
    pub(super) fn input(&self, world: &mut World, id: ServerId, input: Input) {
        let step = self.step(world.server(id), input);
        if let Input::Peer(envelope) = input
            && matches!(envelope.message, PeerMsg::StreamRejected { .. })
            && step.after != world.server(id)
            && !is_valid_rejection(world, envelope)
        {
            let how = format!("server {id} ends its serving period, although its stream is valid");
            self.violate(world, "connection_stays_open", how);
        }
        self.check_step(world, id, step);
        for (connection, output) in &step.to_clients {
            for client in 0..world.clients.len() {
                let own = world.clients[client].connection.as_ref();
                if own.is_none_or(|own| (own.server, own.id) != (id, *connection)) {
                    continue;
                }
                if matches!(output.get(), ClientOutput::Close)
                    && !may_close(world, id, input, client)
                {
                    let how = format!(
                        "server {id} closes the connection of {} without a reason",
                        name(client)
                    );
                    self.violate(world, "connection_stays_open", how);
                }
                self.change(world, client, ClientAction::Queue(*output));
            }
        }
        world.servers[id.0 as usize - 1] = step.after;
        for envelope in &step.sent {
            world.send(*envelope);
        }
        for entry in &step.proposed {
            if world.leads(id) {
                self.change_log(world, LogAction::Propose(*entry));
            }
        }
    }

    /// Commits the leader's oldest proposal and notifies the leader.
    pub(super) fn commit(&self, world: &mut World) {
        if let (Some(leader), Some(&entry)) = (world.log.leader, world.log.in_flight.first()) {
            self.change_log(world, LogAction::Commit);
            self.input(world, leader, Input::Committed(entry));
        }
    }

    /// Notifies a server of the next commit. Returns whether there was one.
    pub(super) fn notify_commit(&self, world: &mut World, server: ServerId) -> bool {
        let next = self.next_commit(world, server);
        if let Some(entry) = next {
            self.input(world, server, Input::Committed(entry));
        }
        next.is_some()
    }

    pub(super) fn restart(&self, world: &mut World, server: ServerId) {
        self.input(world, server, Input::Starts(self.now_ms(world)));
    }

    pub(super) fn connect(&self, world: &mut World, client: usize, server: ServerId) {
        self.set_timer(world, client, None);
        self.change(world, client, ClientAction::Connect(server));
    }

    pub(super) fn send(&self, world: &mut World, client: usize) {
        self.record_requests(world, client, 1);
        let op = self.ops(world, client)[usize::from(world.clients[client].sent)];
        if is_sync(world.scenario, op) {
            self.change(world, client, ClientAction::Expect(world.log.last()));
        }
        self.reset_timers(world, Some(client));
        self.change(world, client, ClientAction::Send);
    }

    pub(super) fn receive(&self, world: &mut World, client: usize) {
        let before = world.clients[client];
        let history = self.history(world);
        // The id of the connection determines the client's index.
        let context = (std::ptr::from_ref(history).addr() as u64) ^ u64::from(world.variant) << 48;
        let parts = u64::from(before.number()) << 32 | u64::from(world.record.number());
        let compute = || -> (SharedClient, SharedRecord) {
            let mut state = before.value.clone();
            let mut record = world.record.value.clone();
            let output = state.connection.as_mut().map(|c| c.unread.remove(0));
            let mut violations = Vec::new();
            let mut receiver = Receiver {
                scenario: world.scenario,
                number: client,
                client: &mut state,
                history,
                record: &mut record,
                violations: &mut violations,
            };
            output.inspect(|output| receiver.receive(output));
            let add = |record, (invariant, how)| self.with_violation(record, invariant, how);
            let record = violations.into_iter().fold(self.records.share(record), add);
            (self.clients.share(state), record)
        };
        (world.clients[client], world.record) = self.receipts.get((context, parts), compute);
        if let (Some(old), Some(new)) =
            (&before.connection, &world.clients[client].get().connection)
            && old.opened != new.opened
        {
            self.set_timer(world, client, Some(new.server));
        }
    }

    pub(super) fn elect(&self, world: &mut World, server: ServerId, kept: usize) {
        self.change_log(world, LogAction::Elect(server, kept));
        self.reset_timers(world, None); // A new leader gives each session its full timeout.
        self.input(world, server, Input::Leads(world.log));
    }

    fn crash(&self, world: &mut World, server: ServerId) {
        self.input(world, server, Input::Crashes);
        if world.log.leader == Some(server) {
            self.change_log(world, LogAction::LoseLeader);
        }
        for client in 0..world.clients.len() {
            self.change(world, client, ClientAction::Sever(server));
        }
    }

    fn expire(&self, world: &mut World, client: usize) {
        let session = world.clients[client].session;
        if let Some(server) = world.host(session) {
            self.input(world, server, Input::LocalSessionTimeout(session));
        } else if let Some(leader) = world.log.leader {
            self.input(world, leader, Input::SessionTimeout(session));
            self.record_expiry(world, client);
        }
    }

    /// Records the expiry of a client's session if the leader has proposed it, and returns whether
    /// it has.
    pub(super) fn record_expiry(&self, world: &mut World, client: usize) -> bool {
        let session = world.clients[client].session;
        let has_expired = world.log.in_flight.iter().any(|entry| {
            let closes = matches!(entry.txn.body, TxnBody::CloseSession { .. });
            entry.txn.session == session && entry.txn.cxid == NO_CXID && closes
        });
        if has_expired {
            self.record_sent(world, expiry(client));
        }
        has_expired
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
    fn now_ms(&self, world: &World) -> u32 {
        u32::from(self.bounds.sweeps - world.budget.sweeps) * SWEEP_MS
    }
}

/// Returns whether `input` gives the server `id` a reason to close the connection of a client.
fn may_close(world: &World, id: ServerId, input: Input, index: usize) -> bool {
    let server = world.server(id).get();
    let client = world.clients[index].get();
    let Some(service) = &server.service else {
        return true;
    };
    let is_closing =
        || world.scenario.clients[index].ops[..usize::from(client.sent)].contains(&Op::Close);
    let is_local = || service.local_sessions().contains(client.session);
    match input {
        Input::Client(message) => match message.input {
            ClientInput::Connect { .. } => client.seen > service.applied(),
            _ => is_closing(),
        },
        Input::Peer(envelope) => is_valid_rejection(world, envelope),
        // Only handshakes and expirations have negative cxids.
        Input::Committed(entry) => {
            let is_own = entry.txn.session == client.session;
            // The rejection of a reattachment names no session.
            let is_rejection = entry.txn.session == SessionId::default()
                && matches!(entry.txn.body, TxnBody::Error(Some(_)));
            let has_gap = |own: &Connection| server.gaps.contains(&own.id);
            is_own && (is_closing() || entry.txn.cxid < 0 && !is_local())
                || (is_own || is_rejection) && client.connection.as_ref().is_some_and(has_gap)
        }
        Input::SessionTimeout(_) | Input::LocalSessionTimeout(_) | Input::SessionTick => is_local(),
        Input::Leads(_)
        | Input::Follows(_)
        | Input::Looks
        | Input::InstallsSnapshot(_)
        | Input::Crashes => true,
        Input::Starts(_)
        | Input::Sweeps(_)
        | Input::Clock(_)
        | Input::Retransmits
        | Input::ReadIndex(_) => false,
    }
}

/// Returns whether a datagram rejects the current stream of its recipient for a valid reason.
///
/// A leader rejects a stream that began before its epoch. After a restart of the origin, it can
/// also mistake a stream of the previous incarnation for a newer one.
fn is_valid_rejection(world: &World, envelope: Interned<Envelope>) -> bool {
    let origin = world.server(envelope.dst).get();
    let current = origin.service.as_ref().and_then(|service| service.stream());
    matches!(envelope.message, PeerMsg::StreamRejected { stream, .. } if Some(stream) == current)
        && (origin.copy.epoch < world.log.epoch || origin.incarnation != FIRST_INCARNATION)
}

/// Returns whether the client has a message from its server that it has not received yet.
#[inline]
pub(super) fn has_unread(client: &Client) -> bool {
    let connection = client.connection.as_ref();
    connection.is_some_and(|connection| !connection.unread.is_empty())
}
