//! Computes the successor state for each action.
//!
//! Spec: `spec/verification/service-model.md`.

use crate::service::bounds::Fault;
use crate::service::cache::key;
use crate::service::client::{PING, Receiver, is_logged, is_sync};
use crate::service::log::is_expiry;
use crate::service::record::{expiry, slot};
use crate::service::scenario::Layer;
use crate::service::state::{
    ClientStep, Clock, Ghost, Late, SharedClient, SharedRecord, World, index,
};
use crate::service::steps::{Envelope, Input};
use crate::service::{Action, Model, diagnosis};
use keepright_data::jute::Request;
use keepright_engine::search::intern::Interned;
use keepright_service::{ClientInput, ClientOutput, PeerMsg};
use keepright_types::{ServerId, Zxid};
use stateright::actor::Id;

/// The number of timely inputs in a row after which the servers count as never coming to rest.
const MAX_TIMELY_INPUTS: usize = 1000;

/// A step that changes only one client.
#[derive(Clone, Copy)]
pub(crate) enum ClientAction {
    Connect(ServerId),
    Send,
    Ping,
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

impl Model {
    /// Performs an enabled action, charges it to its budget, and reduces the resulting state.
    pub(crate) fn act(&self, world: &mut World, action: Action) {
        if let Some(fault) = cost(world, action) {
            world.budget.spend(fault);
            if !matches!(action, Action::Connect { .. } | Action::Elect { .. }) {
                // These faults discard unreported activity or skip ticks, so no timeout is certain.
                self.change_clock(world, &|clock| clock.timers.clear());
            }
        }
        self.perform(world, action);
        if world.scenario.layer == Layer::Oracle && !self.bounds.unreduced {
            self.reduce_on_oracle(world);
        }
    }

    pub(crate) fn perform(&self, world: &mut World, action: Action) {
        let is_oracle = world.scenario.layer == Layer::Oracle;

        match action {
            Action::Start { variant, scenario } => *world = self.initial_state(variant, scenario),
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
            Action::Ping { client, .. } => self.change(world, client, ClientAction::Ping),
            Action::Timely(server, input) => {
                world.timely.remove(0);
                self.input(world, server, input);
            }
            Action::Local(server, input, _) => self.input(world, server, input),
            Action::Isolate(server) => world.isolated = Some(server),
            Action::Heal => world.isolated = None,
            Action::Deliver(envelope) => {
                if is_oracle && matches!(envelope.message, PeerMsg::Touch(_)) {
                    // Without leases, duplicates could extend a session forever.
                    self.remove_message(world, envelope);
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
            Action::Restart(server) => self.input(world, server, Input::Starts(self.now_ms(world))),
            Action::Expire(client) => self.expire(world, client),
            Action::Tick(server) => self.tick(world, server),
            Action::Sweep => self.sweep(world),
            Action::Confirm(server) => {
                self.input(world, server, Input::ReadIndex(world.log.last()))
            }
        }
    }

    /// Handles timely inputs until none is left or an invariant is violated. Calls `visit` with the
    /// state after each one.
    pub(crate) fn drain(&self, world: &mut World, visit: &mut dyn FnMut(&World)) {
        for _ in 0..MAX_TIMELY_INPUTS {
            let Some(&(server, input)) = world.timely.first().filter(|_| !world.has_failed())
            else {
                return;
            };
            if world.is_fault_free {
                self.perform(world, Action::Timely(server, input));
            } else {
                self.act(world, Action::Timely(server, input));
            }
            visit(world);
        }
        // The search continues from here, and the fault-free run from this state fails.
        if world.is_fault_free {
            let how = format!("the servers exchange {MAX_TIMELY_INPUTS} messages without a pause");
            self.violate(world, "requests_complete", how);
        }
    }

    /// Passes an input to a server and applies its effects to the log, the clients and the network.
    pub(crate) fn input(&self, world: &mut World, id: ServerId, input: Input) {
        let layer = world.scenario.layer;
        let step = self.step(world.server(id), input);
        let effects = &step.effects;
        world.servers[index(id)] = step.after;
        for (invariant, how) in &effects.violations {
            self.violate(world, invariant, how.clone());
        }
        // The oracle discards the proposals of a superseded leader.
        for entry in &effects.proposed {
            if layer == Layer::Zab || world.leads(id) {
                if let Some((invariant, how)) = diagnosis::find_invalid(world, entry) {
                    self.violate(world, invariant, how);
                }
                let owner = world
                    .clients
                    .iter()
                    .position(|it| it.session == entry.txn.session);
                if let Some(client) = owner.filter(|_| is_expiry(entry)) {
                    self.record_sent(world, expiry(client));
                }
            }
        }
        match layer {
            Layer::Oracle => self.observe_oracle(world, input, step),
            Layer::Zab => self.observe_zab(world, step),
        }
        for (connection, output) in &effects.to_clients {
            for client in 0..world.clients.len() {
                let own = world.clients[client].connection.as_ref();
                if own.is_some_and(|own| (own.server, own.id) == (id, *connection)) {
                    self.change(world, client, ClientAction::Queue(*output));
                    // Only the oracle explores responses that a client has not read yet.
                    if layer == Layer::Zab {
                        self.receive(world, client);
                    }
                }
            }
        }
        for &(to, sent) in &effects.sent {
            self.route(world, id, to, sent);
        }
    }

    fn route(&self, world: &mut World, from: ServerId, to: ServerId, input: Input) {
        let scenario = world.scenario;
        match input {
            _ if world.is_fault_free => {}
            Input::Peer(envelope) if scenario.is_unreliable(from, to, &envelope.message) => {
                return self.add_message(world, envelope);
            }
            Input::Peer(_) if world.is_separated(from, to) => return,
            _ => {}
        }
        world.timely.push((to, input));
    }

    /// Adds an unreliable message to the network, unless it is already there.
    fn add_message(&self, world: &mut World, envelope: Interned<Envelope>) {
        let inbox = &mut world.inboxes[index(envelope.dst)];
        *inbox = inbox.cache.0.get(key(0, envelope.number()), || {
            let mut all = inbox.value.clone();
            if let Err(position) = all.binary_search_by_key(&envelope.order(), |it| it.order()) {
                all.insert(position, envelope);
            }
            self.inboxes.share(all)
        });
    }

    pub(crate) fn remove_message(&self, world: &mut World, envelope: Interned<Envelope>) {
        let inbox = &mut world.inboxes[index(envelope.dst)];
        *inbox = inbox.cache.0.get(key(1, envelope.number()), || {
            let others = inbox.iter().copied().filter(|other| *other != envelope);
            self.inboxes.share(others.collect())
        });
    }

    /// Interns an input from the client connection `id`.
    pub(crate) fn client_input(&self, id: Id, input: ClientInput) -> Input {
        self.runtime_input(keepright_service::Input::Client(
            usize::from(id) as u64,
            input,
        ))
    }

    pub(crate) fn runtime_input(&self, input: keepright_service::Input) -> Input {
        Input::Runtime(self.inputs.intern(input))
    }

    /// Changes the clock, in a scenario with ticks.
    pub(crate) fn change_clock(&self, world: &mut World, change: &dyn Fn(&mut Clock)) {
        if world.scenario.has_ticks {
            let mut clock = world.clock.get().clone();
            change(&mut clock);
            world.clock = self.clocks.intern(clock);
        }
    }

    /// Takes a step of a client, and passes the inputs that it sends to their server.
    pub(crate) fn change(&self, world: &mut World, client: usize, action: ClientAction) {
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
            ClientAction::Ping => key(9, 0_u8),
        };
        let compute = || &*Box::leak(Box::new(self.client_step(world, client, action)));
        let step = world.clients[client].get().cache.0.get(key, compute);
        world.clients[client] = step.after;
        for &(server, input) in &step.sent {
            self.input(world, server, input);
        }
    }

    fn client_step(&self, world: &World, index: usize, action: ClientAction) -> ClientStep {
        let mut client = world.clients[index].value.clone();
        let script = &world.scenario.clients[index];
        let mut inputs = Vec::new();
        let mut late_end = None;
        match action {
            ClientAction::Connect(server) => inputs = client.connect(index, script, server),
            ClientAction::Send => inputs.push(client.send(index, script.ops)),
            ClientAction::Ping => inputs.push(ClientInput::Request {
                xid: PING,
                request: Request::Ping,
            }),
            ClientAction::Disconnect(late) => {
                let requests = (0..late).map(|_| client.send(index, script.ops)).collect();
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
        let address = |input| end.map(|(server, id)| (server, self.client_input(id, input)));
        ClientStep {
            sent: inputs.into_iter().filter_map(address).collect(),
            after: self.clients.share(client),
        }
    }

    /// Records that the request in `slot` has been sent.
    pub(crate) fn record_sent(&self, world: &mut World, slot: usize) {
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
    pub(crate) fn violate(&self, world: &mut World, invariant: &'static str, how: String) {
        world.record = self.with_violation(world.record, invariant, how);
    }

    fn with_violation(
        &self,
        record: SharedRecord,
        invariant: &'static str,
        how: String,
    ) -> SharedRecord {
        if !self.checks(invariant) || record.violation(invariant).is_some() {
            return record;
        }
        let mut record = record.value.clone();
        record.violations.push((invariant, how));
        self.records.share(record)
    }

    pub(crate) fn connect(&self, world: &mut World, client: usize, server: ServerId) {
        self.set_timer(world, client, None);
        self.change(world, client, ClientAction::Connect(server));
    }

    pub(crate) fn send(&self, world: &mut World, client: usize) {
        self.record_requests(world, client, 1);
        let op = self.ops(world, client)[usize::from(world.clients[client].sent)];
        if is_sync(world.scenario, op) {
            self.change(world, client, ClientAction::Expect(world.log.last()));
        }
        self.reset_timers(world, Some(client));
        self.change(world, client, ClientAction::Send);
    }

    pub(crate) fn receive(&self, world: &mut World, client: usize) {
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

    fn crash(&self, world: &mut World, server: ServerId) {
        self.input(world, server, Input::Crashes);

        for client in 0..world.clients.len() {
            self.change(world, client, ClientAction::Sever(server));
            let own = world.clients[client].connection.as_ref();
            if world.scenario.layer == Layer::Zab && own.is_some_and(|it| it.severed) {
                self.change(world, client, ClientAction::DetectCrash);
            }
        }
    }
}

/// Returns the kind of fault that an action uses up, if any.
pub fn cost(world: &World, action: Action) -> Option<Fault> {
    Some(match action {
        Action::Connect { client, .. } if world.clients[client].connects > 0 => Fault::Reconnect,
        Action::Elect { .. } if world.log.leader.is_some() => Fault::Election,
        Action::LoseLeader(_) => Fault::Election,
        Action::Crash(_) => Fault::Crash,
        Action::Isolate(_) => Fault::Partition,
        Action::Expire(_) => Fault::Expiration,
        Action::InstallSnapshot(_) => Fault::Snapshot,
        Action::Sweep => Fault::Sweep,
        Action::Local(.., fault) => fault?,
        _ => return None,
    })
}
