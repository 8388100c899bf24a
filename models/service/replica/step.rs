//! One step of one server: the production replica with its disk and its timers.
//!
//! A step depends only on the server and the event, so the model computes and checks it once.

use crate::replica::Model;
use crate::replica::actor::{Actor, NOW, Output, Transaction, run};
use crate::replica::monitor::{Monitor, Transition};
use crate::replica::state::{Envelope, Event, Server, Timers, intern, key, leak};
use crate::replica::violation::{REFINEMENT, Violation, ZAB};
use search::intern::{Interned, Interner};
use search::memo::Memo;
use service::leader::NO_CXID;
use service::replica::{State, Timer};
use service::{ClientOutput, Input, PeerMsg, Replica, ZooKeeper};
use stateright::actor::Id;
use types::ServerId;
use verification::invariants::is_durable;
use verification::obsolete::Sender;
use verification::refinement;
use zab::{DiskState, DurableMark, Entry, History, Snapshot, Storage, Zab};
use znode::{SessionId, Tree, TxnBody};

/// Returns the incarnation id of a server that has started `starts` times.
///
/// Real ids are random and unordered, so the model makes each id smaller than the previous one. The
/// difference exceeds every counter that starts from an id.
pub fn incarnation(starts: u8) -> u64 {
    (1 << 20) - 100 * u64::from(starts)
}

/// The result of one event at one server.
pub struct Step {
    pub before: Interned<Server>,
    pub after: Interned<Server>,
    /// The inputs that the step causes at other servers, or later at this one.
    pub sent: Vec<Interned<Envelope>>,
    pub effects: Effects,
    pub violations: Vec<Violation>,
}

/// The effects of a step that the observer sees.
#[derive(Default)]
pub struct Effects {
    pub to_clients: Vec<(Id, ClientOutput)>,
    /// The transactions that the server has committed, except those that it got as a snapshot.
    pub committed: Vec<Transaction>,
    /// The sessions whose expiry the server has proposed.
    pub expired: Vec<SessionId>,
}

/// The interned values and the cached steps.
#[derive(Default)]
pub struct Cache {
    servers: Interner<Server>,
    senders: Interner<Sender>,
    envelopes: Interner<Envelope>,
    actors: Memo<&'static Actor>,
    steps: Memo<&'static Step>,
    probes: Memo<&'static [Violation]>,
}

/// A step that is being computed.
struct Run<'a> {
    model: &'a Model,
    server: Server,
    sent: Vec<Interned<Envelope>>,
    effects: Effects,
    violations: Vec<Violation>,
}

impl Model {
    pub(crate) fn envelope(&self, to: ServerId, event: Event) -> Interned<Envelope> {
        intern(&self.steps.envelopes, Envelope { to, event })
    }

    pub(crate) fn input(&self, to: ServerId, input: Input) -> Interned<Envelope> {
        self.envelope(to, Event::Input(input))
    }

    /// Returns the actor of the server `id` after it has started `starts` times.
    pub(crate) fn actor(&self, id: ServerId, starts: u8) -> &'static Actor {
        self.steps.actors.get((id.0, starts.into()), || {
            let (config, mut zab) = self.scenario().config(id, incarnation(starts));
            let mut running = config.clone();
            if let Some(mutant) = self.mutant {
                mutant.configure(&mut running, &mut zab);
            }
            let replica = Replica::new(Zab::new(zab), running);
            leak(Actor { replica, config })
        })
    }

    /// Returns a server that has never run.
    pub(crate) fn new_server(&self, id: ServerId) -> Interned<Server> {
        let disk_state = match (self.scenario().members)(id) {
            Some(_) => DiskState::New,
            None => DiskState::Intact,
        };
        let disk = Storage {
            disk_state,
            ..Storage::default()
        };
        intern(&self.steps.servers, self.stopped(id, 0, disk))
    }

    /// Returns a server that is down and has `history` in place of its own.
    pub(crate) fn with_history(
        &self,
        server: &Server,
        history: History<ZooKeeper>,
    ) -> Interned<Server> {
        let disk = Storage {
            history,
            ..server.disk.clone()
        };
        let server = self.stopped(server.id, server.starts, disk);
        intern(&self.steps.servers, server)
    }

    fn stopped(&self, id: ServerId, starts: u8, disk: Storage<ZooKeeper>) -> Server {
        Server {
            id,
            starts,
            sender: self.sender(id, &disk, None),
            disk,
            unsaved: Vec::new(),
            state: None,
            timers: Timers::default(),
            monitor: Monitor::default(),
        }
    }

    fn sender(
        &self,
        id: ServerId,
        disk: &Storage<ZooKeeper>,
        state: Option<&State>,
    ) -> Interned<Sender> {
        let sender = Sender {
            id,
            durable: DurableMark::from(disk),
            follows: state.is_some_and(|state| state.zab().following().is_some()),
        };
        intern(&self.steps.senders, sender)
    }

    /// Returns the result of an event at a server.
    pub(crate) fn step(
        &self,
        before: Interned<Server>,
        envelope: Interned<Envelope>,
    ) -> &'static Step {
        let compute = || leak(self.compute(before, &envelope.event));
        let numbers = [before.number(), envelope.number()];
        self.steps.steps.get(key(numbers), compute)
    }

    fn compute(&self, before: Interned<Server>, event: &Event) -> Step {
        let mut run = Run {
            model: self,
            server: before.get().clone(),
            sent: Vec::new(),
            effects: Effects::default(),
            violations: Vec::new(),
        };
        match event {
            Event::Crash => run.server = self.stopped(before.id, before.starts, run.server.disk),
            Event::Start => run.start(),
            Event::Input(_) if before.state.is_none() => {}
            Event::Input(input) => run.handle(input),
        }
        run.finish(before)
    }
}

impl Run<'_> {
    fn actor(&self) -> &'static Actor {
        self.model.actor(self.server.id, self.server.starts)
    }

    /// Starts the server as its runtime does, which also computes the tree at the end of the log.
    fn start(&mut self) {
        self.server.starts += 1;
        self.server.disk.incarnation = self.actor().config.incarnation;
        let storage = self.server.disk.clone();
        let Snapshot { zxid, state } = storage.history.snapshot();
        let mut tree: Tree = state.clone();
        for entry in storage.history.after(*zxid) {
            let _ = tree.apply(entry.zxid, &entry.txn);
        }
        let zxid = storage.history.last_zxid();
        let state = tree;
        self.handle(&Input::Start(Box::new(storage)));
        self.handle(&Input::Clock(NOW));
        if let Some(running) = &mut self.server.state {
            running.set_recovered_state(Snapshot { zxid, state });
        }
    }

    /// Passes one input to the replica, checks the transition and executes its commands.
    fn handle(&mut self, input: &Input) {
        let actor = self.actor();
        let mutant = self.model.mutant;
        let server = &mut self.server;
        match input {
            Input::Saved(count) => {
                let count = server.unsaved.len().min(*count);
                let state = server.state.as_ref().map(State::zab);
                for save in server.unsaved.drain(..count) {
                    let disk = &server.disk;
                    let verdict = refinement::check_write(server.id, state, disk, &save, &save);
                    self.violations
                        .extend(verdict.err().map(|it| unrefined(it.0)));
                    server.disk = save;
                }
            }
            Input::Timeout(timer) => server.timers.put(*timer, false),
            _ => {}
        }
        let before = server.state.clone();
        let mut received = input.clone();
        if let (Some(mutant), Some(state)) = (mutant, &before) {
            mutant.change_input(&mut received, server.id, state);
        }
        let mut outputs = run(&actor.replica, &mut server.state, received);
        outputs.retain(|output| mutant.is_none_or(|mutant| mutant.keeps(output)));
        let after = server.state.as_ref().expect("the server is running");
        let transition = Transition::new(actor, input, before.as_ref(), after, &outputs);
        self.violations.extend(server.monitor.check(&transition));
        if self.model.checks(REFINEMENT) {
            let found = check_refinement(actor, server, before.as_ref(), input, &outputs);
            self.violations.extend(found);
        }
        self.effects.committed.extend(transition.committed());
        for Entry { txn, .. } in transition.proposals() {
            if txn.cxid == NO_CXID && matches!(txn.body, TxnBody::CloseSession { .. }) {
                self.effects.expired.push(txn.session);
            }
        }
        for output in outputs {
            self.execute(output);
        }
    }

    fn execute(&mut self, output: Output) {
        let model = self.model;
        let server = &mut self.server;
        match output {
            Output::Peer(to, message) => {
                if let PeerMsg::Zab(message) = &message
                    && !is_durable(&server.disk, message)
                {
                    let id = server.id;
                    let why = format!("server {id} sends {message} before it is durable");
                    self.violations.push(Violation { id: ZAB, why });
                }
                if (1..=u64::from(model.scenario().servers)).contains(&to.0) {
                    let input = Input::Peer(server.id, message);
                    self.sent.push(model.input(to, input));
                }
            }
            Output::Client(id, output) => self.effects.to_clients.push((id, output)),
            Output::SetTimer(timer @ Timer::Zab(zab::Timer::Abandon), _) => {
                self.sent
                    .push(model.input(server.id, Input::Timeout(timer)));
            }
            Output::SetTimer(timer, _) => server.timers.put(timer, true),
            Output::CancelTimer(timer) => server.timers.put(timer, false),
            Output::Save(storage) => server.unsaved.push(storage),
        }
    }

    /// Handles the inputs that follow at once in this scenario, and interns the result.
    fn finish(mut self, before: Interned<Server>) -> Step {
        let model = self.model;
        let scenario = self.model.scenario();
        while !scenario.pending_saves && !self.server.unsaved.is_empty() {
            self.handle(&Input::Saved(self.server.unsaved.len()));
        }
        if !scenario.batches && self.server.timers.accept {
            self.handle(&Input::Timeout(Timer::Accept));
        }
        let actor = self.actor();
        let mut server = self.server;
        // With an empty outbox the timer has no effect, and the next write must set it again.
        let state = server.state.as_ref();
        server.timers.retransmit &= state.is_some_and(|state| state.service().unaccepted() > 0);
        server.sender = model.sender(server.id, &server.disk, state);
        let after = intern(&model.steps.servers, server);
        let probe = || &*after.monitor.probe(actor, after.state.as_ref()).leak();
        let probed = model.steps.probes.get(key([after.number()]), probe);
        self.violations.extend_from_slice(probed);
        self.violations.retain(|found| model.checks(found.id));
        Step {
            before,
            after,
            sent: self.sent,
            effects: self.effects,
            violations: self.violations,
        }
    }
}

/// Checks that the abstract specification allows the step that has led to the state of `server`.
fn check_refinement(
    actor: &Actor,
    server: &Server,
    before: Option<&State>,
    input: &Input,
    outputs: &[Output],
) -> Option<Violation> {
    let mut saves = Vec::new();
    let mut sent = Vec::new();
    for output in outputs {
        match output {
            Output::Save(save) => saves.push(save),
            Output::Peer(to, PeerMsg::Zab(message)) => sent.push((*to, message)),
            _ => {}
        }
    }
    let step = refinement::Step {
        zab: actor.replica.zab(),
        id: server.id,
        disk: &server.disk,
        before: before.map(State::zab),
        received: match input {
            Input::Peer(from, PeerMsg::Zab(message)) => Some((*from, message)),
            _ => None,
        },
        after: server.state.as_ref()?.zab(),
        saves: &saves,
        sent: &sent,
    };
    step.check().err().map(|violation| unrefined(violation.0))
}

fn unrefined(why: String) -> Violation {
    let id = REFINEMENT;
    Violation { id, why }
}

impl Step {
    /// Returns whether the observer need not see this step.
    pub fn is_invisible(&self) -> bool {
        self.before == self.after && self.effects.to_clients.is_empty()
    }
}

impl Timers {
    fn put(&mut self, timer: Timer, is_set: bool) {
        match timer {
            Timer::Session => self.session = is_set,
            Timer::Retransmit => self.retransmit = is_set,
            Timer::Accept => self.accept = is_set,
            Timer::Zab(_) => {}
        }
    }
}
