//! The actions of the replica model, and the network between its servers.
//!
//! Spec: `spec/verification/replica-model.md`.

use crate::replica::Model;
use crate::replica::observer::Request;
use crate::replica::scenario::{Fault, Start, Suspects, kinds};
use crate::replica::state::{Envelope, Event, Inbox, Server, World, index, intern, key, leak};
use crate::replica::violation::{RECOVERS, Violation};
use search::intern::{Interned, Interner};
use search::memo::Memo;
use service::replica::{State, Timer};
use service::{Input, PeerMsg, Service};
use smallvec::SmallVec;
use types::ServerId;
use verification::obsolete::{FaultModel, Peer};
use verification::prelude::*;
use zab::{Contact, Message, Role};

/// The number of timely inputs in a row after which the servers count as never coming to rest.
const MAX_TIMELY_INPUTS: usize = 1000;
/// The number of unreliable messages to one server that a walk keeps. Older ones are lost.
const MAX_WALK_INBOX: usize = 6;

/// A step of the replica model. Clients are identified by their index in the scenario.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// The oldest timely input is handled.
    Timely(Interned<Envelope>),
    /// An event occurs at a server, and uses up one fault of the given kind.
    At(Interned<Envelope>, Option<Fault>),
    /// A client sends something to a server.
    Client(usize, ServerId, Request),
    /// A partition isolates a server. Timely messages to and from it are lost.
    Isolate(ServerId),
    /// The partition ends.
    Heal,
    /// The random walk with this seed begins.
    Seed(u16),
}

/// The behaviour of the network during a step.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Network {
    /// The network is as unreliable as the scenario specifies.
    OfScenario,
    /// All messages are timely.
    Timely,
}

/// The interned inboxes and the cached operations on them.
#[derive(Default)]
pub struct Cache {
    inboxes: Interner<Inbox>,
    violations: Interner<Violation>,
    inserted: Memo<Interned<Inbox>>,
    filtered: Memo<Interned<Inbox>>,
    deliveries: Memo<&'static [Interned<Envelope>]>,
    own_events: Memo<&'static [(Interned<Envelope>, Option<Fault>)]>,
}

impl Model {
    pub(crate) fn empty_inbox(&self) -> Interned<Inbox> {
        intern(&self.network.inboxes, Inbox::new())
    }

    pub(crate) fn timeout(&self, id: ServerId, timer: zab::Timer) -> Interned<Envelope> {
        self.input(id, Input::Timeout(Timer::Zab(timer)))
    }

    /// Appends the actions that are enabled in `world`.
    pub(crate) fn enabled(&self, world: &World, all: &mut Vec<Action>) {
        if let Some(next) = world.timely.front() {
            return all.push(Action::Timely(*next));
        }
        let scenario = self.scenario();
        let budget = world.budget;
        for (server, inbox) in world.servers.iter().zip(&world.inboxes) {
            let id = server.id;
            for envelope in self.deliveries(*server, *inbox) {
                let sender = envelope.message();
                if sender.is_none_or(|(from, _)| !world.is_separated(from, id)) {
                    all.push(Action::At(*envelope, None));
                }
            }
            for (envelope, fault) in self.own_events(*server) {
                if fault.is_none_or(|fault| budget.allows(fault)) {
                    all.push(Action::At(*envelope, *fault));
                }
            }
            if budget.allows(Fault::Timeout) {
                let timers = timeouts(world, id, scenario.suspects).into_iter();
                let fault = Some(Fault::Timeout);
                all.extend(timers.map(|timer| Action::At(self.timeout(id, timer), fault)));
            }
            if scenario.start == Start::Empty {
                all.extend(self.contacts(world, id).map(|it| Action::At(it, None)));
            }
            let may_isolate = world.isolated.is_none() && scenario.faulty.contains(&(id.0 as u8));
            if may_isolate && budget.allows(Fault::Partition) {
                all.push(Action::Isolate(id));
            }
        }
        all.extend(world.isolated.map(|_| Action::Heal));
        for client in 0..scenario.workload.clients.len() {
            self.enabled_for_client(world, client, all);
        }
        if scenario.is_timed {
            self.restrict_to_time(world, all);
        }
        if scenario.walks > 0 {
            self.restrict_to_walk(world, all);
        }
    }

    fn enabled_for_client(&self, world: &World, client: usize, all: &mut Vec<Action>) {
        let scenario = self.scenario();
        let script = &scenario.workload.clients[client];
        let status = world.status(client);
        if status.has_ended {
            return;
        }
        if let Some((server, id)) = status.connection.filter(|_| status.is_open) {
            if status.sent < script.ops.len() && status.waiting < script.window.into() {
                all.push(Action::Client(client, server, Request::Next));
                let count = (script.ops.len() - status.sent)
                    .min(usize::from(script.window) - status.waiting);
                if scenario.pipelines && count > 1 {
                    all.push(Action::Client(
                        client,
                        server,
                        Request::Pipeline(count as u8),
                    ));
                }
                let choices = (0..scenario.choices.len()).filter(|_| status.sent == 0);
                all.extend(
                    choices.map(|it| Action::Client(client, server, Request::Choice(it as u8))),
                );
            }
            // A server without a leader can hold a ping, and the client then waits for it.
            let is_held = |state: &State| {
                let mut connections = state.service().connections();
                connections.any(|it| it.id == id && it.outstanding > 0)
            };
            if scenario.pings && status.waiting == 0 && !world.state(server).is_some_and(is_held) {
                all.push(Action::Client(client, server, Request::Ping));
            }
        }
        let may_leave = status.connection.is_none() || scenario.moves;
        if may_leave && script.returns && world.budget.allows(Fault::Reconnect) {
            // The other servers close or hold the connection, which `monitor::probe` checks.
            let accepts =
                |it: &Service| it.is_serving() || scenario.connects_early && it.is_holding();
            let serving = world.running().filter(|(_, it)| accepts(it.service()));
            all.extend(serving.map(|(id, _)| Action::Client(client, id, Request::Connect)));
        }
    }

    /// Returns the messages of an inbox whose delivery has an effect.
    fn deliveries(
        &self,
        server: Interned<Server>,
        inbox: Interned<Inbox>,
    ) -> &'static [Interned<Envelope>] {
        let has_effect = |envelope: &Interned<Envelope>| {
            let step = self.step(server, *envelope);
            !(step.is_invisible() && step.sent.is_empty() && step.violations.is_empty())
        };
        let find = || &*Vec::from_iter(inbox.iter().copied().filter(has_effect)).leak();
        let numbers = [server.number(), inbox.number()];
        self.network.deliveries.get(key(numbers), find)
    }

    /// Returns the events that depend only on the server itself, each with its cost.
    fn own_events(
        &self,
        server: Interned<Server>,
    ) -> &'static [(Interned<Envelope>, Option<Fault>)] {
        let find = || {
            let events = self.find_own_events(server.get()).into_iter();
            let interned = |(event, fault)| (self.envelope(server.id, event), fault);
            leak(Vec::from_iter(events.map(interned))).as_slice()
        };
        self.network.own_events.get(key([server.number()]), find)
    }

    fn find_own_events(&self, server: &Server) -> Vec<(Event, Option<Fault>)> {
        let Some(state) = &server.state else {
            return vec![(Event::Start, None)];
        };
        let scenario = self.scenario();
        let id = server.id;
        let timers = server.timers;
        let mut all = Vec::new();
        let mut fire = |is_enabled: bool, timer, fault| {
            all.extend(is_enabled.then(|| (Event::Input(Input::Timeout(timer)), fault)));
        };
        // Flow control counts heartbeats, so they need a budget. Otherwise they only repeat facts.
        let config = &self.actor(id, server.starts).replica.zab().config;
        let resend = Some(Fault::Retransmit);
        let is_looking = matches!(state.zab().role(), Role::Looking(_));
        let heartbeat = config.flow_control.and(resend).filter(|_| !is_looking);
        fire(true, Timer::Zab(zab::Timer::Heartbeat), heartbeat);
        fire(is_looking, Timer::Zab(zab::Timer::Finalize), None);
        let has_gap = state.zab().inflow.has_gap();
        fire(has_gap, Timer::Zab(zab::Timer::Fetch), resend);
        fire(timers.accept, Timer::Accept, None);
        fire(timers.retransmit, Timer::Retransmit, resend);
        let ticks = timers.session && scenario.ticking.contains(&(id.0 as u8));
        fire(ticks, Timer::Session, Some(Fault::Tick));
        if !server.unsaved.is_empty() {
            all.push((Event::Input(Input::Saved(1)), None));
        }
        if scenario.faulty.contains(&(id.0 as u8)) {
            all.push((Event::Crash, Some(Fault::Crash)));
        }
        if id == ServerId(1) {
            let reports = (scenario.reports)().into_iter();
            all.extend(reports.map(|input| (Event::Input(input), Some(Fault::Report))));
        }
        all
    }

    /// Returns the runtime's reports about the running peers, while the server `id` searches for an
    /// existing ensemble.
    pub(crate) fn contacts(
        &self,
        world: &World,
        id: ServerId,
    ) -> impl Iterator<Item = Interned<Envelope>> {
        let searches = world.state(id).is_some_and(|it| it.zab().search.is_some());
        let peers = world.running();
        let peers = peers.filter(move |(peer, _)| searches && *peer != id);
        peers.map(move |(peer, state)| {
            let has_data = state.zab().storage().has_data();
            self.input(id, Input::Contact(Contact { peer, has_data }))
        })
    }

    /// Performs an enabled action.
    pub(crate) fn act(&self, world: &mut World, action: Action, network: Network) {
        match action {
            Action::Timely(envelope) => {
                world.timely.pop_front();
                self.occur(world, envelope, network);
            }
            Action::At(envelope, fault) => {
                fault.inspect(|fault| world.budget.spend(*fault));
                self.occur(world, envelope, network);
            }
            Action::Client(client, server, request) => {
                if request == Request::Connect && network == Network::OfScenario {
                    world.budget.spend(Fault::Reconnect);
                }
                let (observer, inputs) = self.request(world.observer, client, server, request);
                world.observer = *observer;
                for input in inputs {
                    self.occur(world, *input, network);
                }
            }
            Action::Isolate(id) => {
                world.budget.spend(Fault::Partition);
                world.isolated = Some(id);
                world.time.had_partition = self.scenario().is_timed;
            }
            Action::Heal => world.isolated = None,
            Action::Seed(seed) => world.walk.seed = seed,
        }
        if self.scenario().walks > 0 && network == Network::OfScenario {
            world.walk.steps += u16::from(!matches!(action, Action::Timely(_)));
        }
        if self.scenario().drops_obsolete && network == Network::OfScenario {
            self.drop_obsolete(world);
        }
    }

    /// Handles timely inputs until none is left or an invariant is violated. Calls `visit` with the
    /// state after each one.
    pub(crate) fn drain(&self, world: &mut World, network: Network, visit: &mut dyn FnMut(&World)) {
        for _ in 0..MAX_TIMELY_INPUTS {
            let (Some(next), None) = (world.timely.front().copied(), world.violation) else {
                return;
            };
            self.act(world, Action::Timely(next), network);
            visit(world);
        }
        // The search continues from here, and the fault-free suffix of this state fails.
        if network == Network::Timely {
            let why = format!("the servers exchange {MAX_TIMELY_INPUTS} messages without a pause");
            self.report(world, &Violation { id: RECOVERS, why });
        }
    }

    /// Records a violation, unless an earlier one is known.
    pub(crate) fn report(&self, world: &mut World, violation: &Violation) {
        if world.violation.is_none() && self.checks(violation.id) {
            world.violation = Some(intern(&self.network.violations, violation.clone()));
        }
    }

    /// Lets an event occur at its server, and passes the effects to the network and the observer.
    pub(crate) fn occur(&self, world: &mut World, envelope: Interned<Envelope>, network: Network) {
        let scenario = self.scenario();
        let id = envelope.to;
        let is_faulty = network == Network::OfScenario;
        if is_faulty && scenario.is_timed {
            self.pass_time(world, &envelope);
        }
        let step = self.step(world.server(id), envelope);
        world.servers[index(id)] = step.after;
        for violation in &step.violations {
            self.report(world, violation);
        }
        if !step.is_invisible() {
            self.observe(world, step);
        }
        if is_faulty && scenario.is_timed {
            self.check_lease(world, step);
        }
        for sent in &step.sent {
            match sent.message() {
                Some((_, message)) if is_faulty && scenario.is_unreliable(id, sent.to, message) => {
                    let inbox = &mut world.inboxes[index(sent.to)];
                    *inbox = self.insert(*inbox, *sent);
                }
                Some(_) if world.is_separated(id, sent.to) => {}
                // A stale vote could fire `Timer::Abandon` any number of times. The budget of
                // timeouts stands for that timer, because both have the same effect.
                None if is_faulty && scenario.unreliable & kinds::ELECTION != 0 => {}
                Some(_) | None => world.timely.push_back(*sent),
            }
        }
    }

    fn insert(&self, inbox: Interned<Inbox>, envelope: Interned<Envelope>) -> Interned<Inbox> {
        let numbers = [inbox.number(), envelope.number()];
        self.network.inserted.get(key(numbers), || {
            let mut all = inbox.get().clone();
            let found = all.binary_search_by_key(&envelope.order(), |other| other.order());
            // A notice has no effect other than to start `Timer::Abandon`.
            let is_notice = matches!(zab_message(&envelope), Some((_, Message::Notice(_))));
            if self.scenario().walks > 0 {
                // A walk must not depend on the hash seed, so its messages are not sorted.
                all.retain(|other| *other != envelope);
                all.push(envelope);
                all.drain(..all.len().saturating_sub(MAX_WALK_INBOX));
            } else if self.scenario().is_timed {
                // Each renewal is different, so only the latest message stays.
                all = vec![envelope];
            } else if let (Err(position), false) = (found, is_notice) {
                all.insert(position, envelope);
            }
            intern(&self.network.inboxes, all)
        })
    }

    /// Removes the messages of Zab that can never affect their recipient again, by the rule of the
    /// protocol models. The replica itself inspects Commit and the messages of the service, so
    /// those always stay.
    fn drop_obsolete(&self, world: &mut World) {
        let faults = FaultModel {
            crashes: world.budget.allows(Fault::Crash),
            steps_down: world.budget.allows(Fault::Timeout),
            drops_learners: self.scenario().suspects != Suspects::LostLeader,
            ..FaultModel::default()
        };
        let flags = u64::from(faults.crashes) << 1 | u64::from(faults.steps_down);
        let senders = world.servers.iter().map(|server| server.sender.number());
        let context = senders.fold(flags, |all, number| {
            assert!(number < 1 << 20, "too many senders for a 20-bit key");
            all << 20 | u64::from(number)
        });
        let servers = &world.servers;
        for (server, inbox) in servers.iter().zip(&mut world.inboxes) {
            let filter = || {
                let zab = self.actor(server.id, server.starts).replica.zab();
                let to = Peer {
                    id: server.id,
                    durable: server.sender.durable,
                    state: server.state.as_ref().map(State::zab),
                };
                let is_useful = |envelope: &Interned<Envelope>| match zab_message(envelope) {
                    None | Some((_, Message::Commit(_))) => true,
                    Some((from, message)) => {
                        let mut others = inbox.iter().filter_map(|other| zab_message(other));
                        !zab.is_obsolete(*servers[index(from)].sender, &to, message, faults)
                            && !others.any(|(sender, other)| {
                                sender == from && zab.is_superseded(&to, message, other, faults)
                            })
                    }
                };
                let useful = inbox.iter().copied().filter(is_useful).collect();
                intern(&self.network.inboxes, useful)
            };
            let (_, own) = key([server.number(), inbox.number()]);
            *inbox = self.network.filtered.get((context, own), filter);
        }
    }
}

fn zab_message(envelope: &Envelope) -> Option<(ServerId, &Message<service::ZooKeeper>)> {
    match envelope.message()? {
        (from, PeerMsg::Zab(message)) => Some((from, message)),
        _ => None,
    }
}

/// Returns the failure detectors of the server `id` that can fire.
pub fn timeouts(world: &World, id: ServerId, suspects: Suspects) -> SmallVec<[zab::Timer; 3]> {
    let mut all = SmallVec::new();
    let is_any = suspects == Suspects::Any;
    let Some(zab) = world.state(id).map(State::zab) else {
        return all;
    };
    match zab.role() {
        Role::Looking(_) => {}
        Role::Following(follower) => {
            let leader = world.state(follower.leader).map(State::zab);
            let leads = leader.is_some_and(|it| it.is_leading() && it.epoch() == follower.epoch);
            let is_gone = !leads && (follower.epoch.is_some() || leader.is_none());
            if is_any || is_gone || world.is_separated(id, follower.leader) {
                all.push(zab::Timer::Peer(follower.leader));
            }
        }
        Role::Leading(_) if suspects == Suspects::LostLeader => {}
        Role::Leading(leader) => {
            let is_gone = |peer: ServerId| {
                let follows = world.state(peer).and_then(|it| it.zab().following());
                follows != Some(id) || world.is_separated(id, peer)
            };
            let peers = leader.active.iter();
            let peers = peers.filter(|peer| is_any || is_gone(*peer));
            all.extend(peers.map(zab::Timer::Peer));
            if is_any && !leader.established() {
                all.push(zab::Timer::Establish);
            }
        }
    }
    all
}
