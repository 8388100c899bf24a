//! Checks that, once the faults end, every request completes and disconnected clients leave no
//! state behind.
//!
//! A deterministic fault-free run starts from each state of the model. It loses the messages that
//! are in flight between servers, and restarts the servers that are down. In each round, the
//! replication layer then makes progress, and the clients continue their scripts. The run contains
//! only steps that a real system would take without intervention.
//!
//! Spec: `spec/verification/service-model.md`.

use crate::service::bounds::{Budget, Fault};
use crate::service::explain::name;
use crate::service::scenario::Layer;
use crate::service::state::{Waiting, World};
use crate::service::{Action, Model};
use keepright_engine::explore::fault_free::{Driver, End};

/// The invariants that are evaluated at the end of a fault-free run.
pub const IDS: [&str; 2] = [COMPLETE, NO_LEAKS];
const COMPLETE: &str = "requests_complete";
const NO_LEAKS: &str = "no_session_leaks";
/// The number of rounds in which a fault-free run must reach its goal.
pub const MAX_ROUNDS: usize = 24;
/// The number of rounds on Zab whose results are cached. Few runs have more.
const CACHED_ROUNDS: usize = 3;

/// The end of a fault-free run that violates an invariant.
pub struct Failure {
    pub invariant: &'static str,
    pub why: String,
    pub world: World,
}

/// The result of a fault-free run. It is `None` if the run reaches its goal.
pub type Outcome = Option<&'static Failure>;

impl Model {
    /// Checks the fault-free runs from `world`.
    pub(crate) fn converge(&self, world: &World) -> Outcome {
        if world.has_failed() {
            return None;
        }
        let mut state = world.clone();
        state.inboxes.copy_from_slice(&self.blank.inboxes);
        state.timely.clear();
        state.isolated = None;
        state.is_fault_free = true;
        state.clock = self.blank.clock;
        // The number of sweeps determines the time. No other budget affects the run.
        state.budget = Budget::default().with(Fault::Sweep, world.budget[Fault::Sweep]);
        match world.scenario.layer {
            Layer::Oracle => {
                let other = self.recover_oracle(&mut state);
                self.run_from(state).or_else(|| self.run_from(other?))
            }
            Layer::Zab => self.run_from(state),
        }
    }

    /// Runs rounds until the result is known. The oracle becomes quiescent. The timers of Zab never
    /// stop, so its run ends at the first state that has reached the goal.
    fn run_from(&self, mut state: World) -> Outcome {
        let layer = state.scenario.layer;
        let key = |state: &World, round: usize| {
            let (servers, clients) = state.key();
            match layer {
                Layer::Oracle => Some((servers, clients)),
                Layer::Zab => (round < CACHED_ROUNDS).then_some((servers, clients ^ round as u64)),
            }
        };
        let driver = Driver::new(MAX_ROUNDS)
            .with_keys(&key)
            .with_cache(&self.outcomes);
        let run = driver.run(&mut state, |state, round| {
            if layer == Layer::Oracle {
                self.round_on_oracle(state);
                return None;
            }
            self.round_on_zab(state, round);
            if let Some((invariant, why)) = self.find_violation(state) {
                let why = format!("a fault-free run from this state violates {invariant}: {why}");
                return Some(self.fail(COMPLETE, why, state));
            }
            self.find_unfinished(state).is_none().then_some(None)
        });
        let outcome = match run.end {
            End::Decided(outcome) => outcome,
            End::Cycle(_) | End::Limit => {
                let endless = (!run.is_quiescent() || !state.timely.is_empty())
                    .then(|| format!("the system is not quiescent after {MAX_ROUNDS} rounds"));
                let stuck = self.find_unfinished(&state).or(endless);
                match stuck.and_then(|why| self.fail(COMPLETE, why, &state)) {
                    None if self.checks(NO_LEAKS) => self
                        .find_leak(&mut state)
                        .and_then(|why| self.fail(NO_LEAKS, why, &state)),
                    outcome => outcome,
                }
            }
        };
        run.store(|_| outcome);
        outcome
    }

    /// Describes how a fault-free run from `world` violates `invariant`, if one does.
    pub(crate) fn find_failure(&self, world: &World, invariant: &str) -> Option<String> {
        let failure = self.converge(world)?;
        (failure.invariant == invariant).then(|| failure.why.clone())
    }

    fn fail(&self, invariant: &'static str, why: String, world: &World) -> Outcome {
        self.checks(invariant).then(|| {
            &*Box::leak(Box::new(Failure {
                invariant,
                why,
                world: world.clone(),
            }))
        })
    }

    /// Runs rounds on the oracle, and returns whether the state stops changing.
    pub(crate) fn becomes_quiescent(&self, state: &mut World) -> bool {
        let driver =
            Driver::<World, Outcome>::new(MAX_ROUNDS).with_keys(&|state, _| Some(state.key()));
        let run = driver.run(state, |state, _| {
            self.round_on_oracle(state);
            None
        });
        run.is_quiescent()
    }

    /// Performs an action of a fault-free run. On Zab, also handles all inputs that follow from it
    /// without a timeout.
    pub(crate) fn run(&self, state: &mut World, action: Action) {
        self.perform(state, action);
        if state.scenario.layer == Layer::Zab {
            self.settle_replicas(state);
        }
    }

    pub(crate) fn restart_all(&self, state: &mut World) {
        for server in state.ids() {
            if state.service(server).is_none() {
                self.run(state, Action::Restart(server));
            }
        }
    }

    /// Lets each client receive its messages and continue with its script. A disconnected client
    /// reconnects if its script allows that.
    pub(crate) fn run_clients(&self, state: &mut World) {
        for (client, script) in state.scenario.clients.iter().enumerate() {
            while !state.clients[client].late.is_empty() {
                self.run(state, Action::DeliverLate { client, index: 0 });
            }
            if state.clients[client]
                .connection
                .as_ref()
                .is_some_and(|it| it.severed)
            {
                self.run(state, Action::DetectCrash(client));
            }
            while state.clients[client].has_unread() {
                self.receive(state, client);
            }
            // The last server follows at first on the oracle, and the first one does on Zab.
            let count = state.servers.len() as u64;
            for id in state.ids() {
                let server = match state.scenario.layer {
                    Layer::Oracle => keepright_types::ServerId(count + 1 - id.0),
                    Layer::Zab => id,
                };
                let own = state.clients[client];
                if own.connection.is_none() && !own.ended && script.returns {
                    self.run(state, Action::Connect { client, server });
                }
            }
            while let Some(op) = self.next_op(state, client)
                && let Some(own) = &state.clients[client].get().connection
            {
                let server = own.server;
                self.run(state, Action::Send { client, server, op });
            }
        }
    }

    /// Describes a server or a client that has not reached the goal of a fault-free run.
    fn find_unfinished(&self, state: &World) -> Option<String> {
        let waiting =
            || (0..state.clients.len()).find_map(|client| self.find_waiting(state, client));
        match state.scenario.layer {
            Layer::Oracle => waiting(),
            Layer::Zab => self
                .find_unsettled(state)
                .or_else(waiting)
                .or_else(|| self.find_outdated(state)),
        }
    }

    fn find_waiting(&self, state: &World, number: usize) -> Option<String> {
        let client = state.clients[number].get();
        let Some(connection) = &client.connection else {
            let needs_one = !client.ended && state.scenario.clients[number].returns;
            return needs_one.then(|| format!("{} never gets a connection", name(number)));
        };
        let what = match connection.waiting.first() {
            _ if !connection.opened => "its session".to_owned(),
            Some(Waiting::SetWatches) => "the response to its setWatches".to_owned(),
            Some(Waiting::Auth) => "the response to its authentication".to_owned(),
            Some(Waiting::Op(number)) => format!("the response to request {}", number + 1),
            None => self
                .next_op(state, number)
                .map(|_| "its turn to send".to_owned())?,
        };
        let who = name(number);
        let server = connection.server;
        Some(format!(
            "{who} is connected to server {server} and waits forever for {what}"
        ))
    }
}
