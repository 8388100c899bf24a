//! Interns servers and messages and caches their steps. Many ghost states share the same servers
//! and messages.

use crate::facts::snapshot_at;
use crate::options::Options;
use crate::state::{Server, others, synthesized};
use crate::step::{Input, Number, actor, runtime};
use crate::universe::Universe;
use foldhash::fast::RandomState;
use indexmap::IndexSet;
use std::collections::HashMap;
use std::sync::Arc;
use verification::prelude::*;
use verification::refinement::{self, Unrefined};
use verification::runtime::{
    self,
    Input::{Deliver, Local, Timeout},
};
use verification::{Envelope, Process, Writes, invariants};
use zab::{Message, Msg, Role, Timer, Zab};

/// The interned servers and messages of one thread, with their steps.
pub struct StepCache {
    pub zab: Zab<Writes>,
    pub universe: Universe,
    checks_refinement: bool,
    servers: IndexSet<Server, RandomState>,
    envelopes: IndexSet<Envelope, RandomState>,
    /// The computed steps, keyed by server and input.
    steps: HashMap<(Number, Input), Option<Arc<Step>>, RandomState>,
}

/// The result of a step.
pub struct Step {
    pub after: Number,
    pub sent: Vec<Number>,
    /// Whether a leader failed to send a synchronized follower a proposal or the commit point.
    pub leaves_behind: bool,
    /// Whether the server sent a message that depends on data that is not durable yet.
    pub sends_too_early: bool,
    pub unrefined: Unrefined,
}

impl StepCache {
    pub fn new(options: Options<'_>) -> Self {
        Self {
            zab: actor(options.mutant),
            universe: options.universe,
            checks_refinement: options.checks_refinement,
            servers: IndexSet::default(),
            envelopes: IndexSet::default(),
            steps: HashMap::default(),
        }
    }

    pub fn server(&self, number: Number) -> &Server {
        &self.servers[number as usize]
    }

    pub fn envelope(&self, number: Number) -> &Envelope {
        &self.envelopes[number as usize]
    }

    pub fn intern_server(&mut self, server: Server) -> Number {
        self.servers.insert_full(server).0 as Number
    }

    pub fn intern_envelope(&mut self, envelope: Envelope) -> Number {
        self.envelopes.insert_full(envelope).0 as Number
    }

    /// Returns the step that an input causes, or `None` if the input has no effect.
    pub fn step(&mut self, server: Number, input: Input) -> Option<Arc<Step>> {
        if let Some(known) = self.steps.get(&(server, input.clone())) {
            return known.clone();
        }
        let step = self.new_step(server, input.clone()).map(Arc::new);
        self.steps.insert((server, input), step.clone());
        step
    }

    fn new_step(&mut self, number: Number, input: Input) -> Option<Step> {
        let before = self.server(number);
        let mut step = self.run(before, input)?;
        step.check_omissions(&self.zab, before.state());
        let mut after = Server::normalized(before.id, step.process);
        if self.universe.snapshots {
            // This model has no epoch ids, so a server with a snapshot from an epoch can mistake a
            // repeated NewEpoch for a different history and reject it. For safety, a rejection is
            // equivalent to a lost message.
            step.sent
                .retain(|e| !matches!(e.message, Message::Reject(_)));
            let state = after.state();
            if !state.diverged.is_empty() {
                after.process.state = Some(synthesized(&after, state.committed, &state.role));
            }
        }
        let is_durable = |e: &Envelope| invariants::is_durable(&after.disk, &e.message);
        let sends_too_early = !step.sent.iter().all(is_durable);
        let sent = step.sent.into_iter().map(|e| self.intern_envelope(e));
        let mut sent: Vec<_> = sent.collect();
        sent.sort_unstable();
        sent.dedup();
        let after = self.intern_server(after);
        let is_idle = after == number && sent.is_empty();
        (!is_idle).then_some(Step {
            after,
            sent,
            leaves_behind: step.left_behind,
            sends_too_early,
            unrefined: step.unrefined,
        })
    }

    /// Runs the handlers for an input. Returns `None` if the input has no effect.
    fn run(&self, server: &Server, input: Input) -> Option<runtime::Step> {
        let (id, mutant) = (server.id, self.zab.mutant());
        let mut runtime = runtime(&self.zab, id, self.universe.pending_saves);
        runtime.checks_refinement = self.checks_refinement;
        let check =
            |check: &dyn Fn() -> Unrefined| self.checks_refinement.then(check).unwrap_or_default();
        let handle = |process: &Process, inputs: &[runtime::Input<'_>]| {
            let (step, has_effect) = runtime.handle(process, inputs)?;
            has_effect.then_some(step)
        };
        match input {
            Input::Arrives(number) => handle(server, &[Deliver(self.envelope(number))]),
            Input::Elected(leader) => handle(server, &[Local(Msg::Elected(leader))]),
            // A transaction is the id of the leader that proposed it.
            Input::Write => handle(server, &[Local(Msg::Propose(vec![id.0 as u8]))]),
            Input::Fires(timer) => handle(server, &[Timeout(timer)]),
            Input::AllTimeouts => {
                let timers = others(id).map(Timer::Peer).chain([Timer::Establish]);
                handle(server, &Vec::from_iter(timers.map(Timeout)))
            }
            Input::Snapshot(zxid, active) => {
                let mut process = server.process.clone();
                // The leader retains the transactions that its active learners have not
                // acknowledged.
                if server.state().broadcast().is_some()
                    && let Some(Role::Leading(leader)) = process.role_mut()
                {
                    leader.active = active;
                }
                let snapshot = snapshot_at(&server.state().storage.history, zxid);
                handle(&process, &[Local(Msg::Snapshot(snapshot))])
            }
            Input::Saved if server.unsaved.is_empty() => None,
            Input::Saved => {
                let mut process = server.process.clone();
                let save = process.unsaved.remove(0);
                let state = Some(server.state());
                let found =
                    check(&|| refinement::check_flush(mutant, id, state, &server.disk, &save));
                process.persist(mutant, save);
                Some(handle(&process, &[Local(Msg::Saved(1))])?.preceded_by(found))
            }
            Input::Crash(left) => {
                let disk = server.disk_after(mutant, left);
                let found = check(&|| server.check_crash(id, left, &disk));
                Some(runtime.start(&disk)?.preceded_by(found))
            }
        }
    }
}
