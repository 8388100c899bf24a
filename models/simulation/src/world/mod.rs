//! One run: replicas, disks, links, clients and an operator, in simulated time.
//!
//! A machine runs either a [`bare`] replica, for which the world is the runtime, or one of the whole
//! [`servers`]. The faults, the clients, the operator and the checks are the same for both.

mod bare;
mod capacity;
mod checking;
mod clients;
mod corruption;
mod faults;
mod foreign;
mod links;
mod mistakes;
mod operator;
mod procedures;
mod processes;
mod script;
mod servers;
mod tenants;

use crate::Subject;
use crate::checks::{Checks, Exemption};
use crate::features::Feature;
use crate::machine::{Machine, ProcessEvent};
use crate::network::Network;
use crate::overload::Overload;
use crate::plan::{DURATION_MS, Plan};
use crate::promises::event_queue::EventQueue;
use crate::promises::faults::{Fault, FaultKind, MAX_WAIT_MS, Trigger};
use crate::promises::oracle::Oracle;
use crate::promises::{Promise, Violation};
use crate::server::routes::Route;
use crate::setup::{Setup, describe_setup};
use crate::user::{Connection, User};
use crate::witness::Witness;
use keepright_engine::explore::display::svg::{LaneState, Mark};
use keepright_engine::search::panics::{NO_PANIC, catch};
use keepright_types::ServerId;
use keepright_types::rng::Rng;
use keepright_types::small::VecMap;
use operator::Operator;
use std::collections::HashSet;
use std::hash::{BuildHasher, Hash};
use std::time::{Duration, Instant};

pub use script::{Script, Settings};

/// The interval at which links are updated and progress is checked.
pub const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);

/// The result of a run.
#[derive(Default)]
pub struct Outcome {
    pub violation: Option<Violation>,
    /// The number of inputs that the replicas have handled.
    pub steps: u64,
    pub simulated: Duration,
    /// For each [`SAMPLE_INTERVAL`], a hash of the times of its events.
    pub fingerprints: Vec<u64>,
    /// The hashes of the kinds of steps and of ensemble states that the run has reached.
    pub behaviours: HashSet<u64, foldhash::fast::FixedState>,
    /// The number of injected faults of each kind.
    pub faults: VecMap<FaultKind, u64>,
    pub witnesses: VecMap<Witness, u64>,
    /// For each check, the number of samples at which it has applied.
    pub checked: VecMap<(Promise, &'static str), u64>,
    /// For each exemption, the number of samples at which it has applied.
    pub exempted: VecMap<Exemption, u64>,
    /// The notable steps, if the run was recorded.
    pub trace: Option<Vec<Step>>,
}

impl Outcome {
    /// Describes how a second run of the same plan differs from this one, if it does.
    pub fn difference(&self, again: &Self) -> Option<String> {
        if self.fingerprints == again.fingerprints && self.violation_id() == again.violation_id() {
            return None;
        }
        let pairs = self.fingerprints.iter().zip(&again.fingerprints);
        let equal = pairs.take_while(|(one, other)| one == other).count();
        let [first, second] = [self, again].map(|run| match &run.violation {
            Some(it) => format!("violates {} at {:?} ({it})", it.id, run.simulated),
            None => format!("passes after {:?}", run.simulated),
        });
        Some(format!(
            "their events are equal for {:?}. The first {first}, and the second {second}",
            SAMPLE_INTERVAL * equal as u32
        ))
    }

    /// Returns the name of the check that has failed, if one has.
    pub fn violation_id(&self) -> Option<&'static str> {
        self.violation.as_ref().map(|it| it.id)
    }

    fn record_event(&mut self, at: Duration) {
        let interval = (at.as_nanos() / SAMPLE_INTERVAL.as_nanos()) as usize;
        self.fingerprints.resize(interval + 1, 0);
        let hash = &mut self.fingerprints[interval];
        *hash = hash.wrapping_mul(31).wrapping_add(at.as_nanos() as u64 + 1);
    }
}

/// A fault, or a step that changes the status of a server or of a client.
pub struct Step {
    pub at: Duration,
    pub text: String,
    /// The index of the machine that the step concerns.
    pub lane: Option<usize>,
    pub mark: Mark,
    /// The index of the sender and the message, if the step receives one.
    pub received: Option<(usize, String)>,
    /// The state of each server after the step, as a label and as a line.
    pub servers: Vec<(LaneState, String)>,
}

/// Makes the run of `plan`. It ends at the first violation.
pub fn run(plan: &Plan, subject: &Subject, is_recorded: bool) -> Outcome {
    let mut world = World::new(plan, plan.setup(), subject);
    world.outcome.trace = is_recorded.then(Vec::new);
    if let Err(panic) = catch(|| world.run(plan)) {
        world.fail(Violation::new(NO_PANIC, panic.to_string()));
    }
    world.outcome.simulated = world.now;
    world.outcome.checked = world.checks.checked;
    world.outcome.exempted = world.checks.exempted;
    world.outcome
}

enum Event {
    Sample,
    Fault(Fault),
    /// A fault has waited long enough for a server to change its state.
    Overdue(Fault),
    Action(procedures::Action),
    Start(usize),
    Datagram(Route, Vec<u8>),
    /// An event for the process with this machine and incarnation.
    Process(usize, u64, ProcessEvent),
    /// The pause of a machine may have ended.
    Resume(usize),
    /// A client takes its next action.
    Client(usize),
    /// The library of a client runs its timers.
    ClientTimer(usize),
    /// A message, or the end of the connection, reaches a client.
    ToClient(u64, Option<Vec<u8>>),
}

/// Machines are identified by their index, and times are measured from the start of the run.
struct World<'a> {
    subject: &'a Subject,
    setup: Setup,
    /// An arbitrary origin for the parts that need an `Instant`.
    origin: Instant,
    now: Duration,
    events: EventQueue<Event>,
    /// The last number that was given to an event, a link or a connection.
    sequence: u64,
    machines: Vec<Machine>,
    network: Network,
    udp: servers::Udp,
    users: Vec<User>,
    connections: VecMap<u64, Connection>,
    operator: Operator,
    procedure: procedures::Procedure,
    overload: Option<Overload>,
    tenants: Option<tenants::Tenants>,
    /// The faults that wait for a server to change its state.
    waiting: Vec<Fault>,
    /// The time at which the faults that were injected so far have ended.
    faults_end: Duration,
    oracle: Oracle,
    checks: Checks,
    has_ended: bool,
    outcome: Outcome,
}

impl<'a> World<'a> {
    fn new(plan: &Plan, setup: Setup, subject: &'a Subject) -> Self {
        // Each part has its own generator, so that removing a fault changes little else.
        let mut rng = Rng::new(plan.seed.wrapping_add(1 << 63));
        let origin = Instant::now();
        let machine = |id: &ServerId| Machine::new(*id, &setup, rng.next_u64());
        let machines = setup.ids.iter().map(machine).collect();
        Self {
            subject,
            origin,
            now: Duration::ZERO,
            events: EventQueue::default(),
            sequence: 0,
            machines,
            network: Network::new(setup.sites.clone(), setup.ids.len(), rng.next_u64()),
            users: User::all(&setup, plan.clients as usize, origin, &mut rng),
            connections: VecMap::new(),
            udp: servers::Udp::new(&setup),
            operator: Operator::new(&setup),
            procedure: Default::default(),
            has_ended: false,
            overload: None,
            tenants: None,
            waiting: Vec::new(),
            faults_end: Duration::ZERO,
            oracle: Oracle::with_specification(),
            checks: Checks::default(),
            outcome: Outcome::default(),
            setup,
        }
    }

    fn run(&mut self, plan: &Plan) {
        self.oracle.max_drift_ppm = self.setup.max_drift_ppm;
        self.note(None, Mark::Step, |world| describe_setup(&world.setup));
        if plan.has(Feature::Applications) {
            self.start_applications();
        }
        if plan.has(Feature::Tenants) {
            self.tenants = Some(tenants::Tenants::new(plan.seed.rotate_left(16)));
        }
        if plan.has(Feature::Limited) {
            let mut rng = Rng::new(plan.seed.rotate_left(16));
            let overload = Overload::draw(self.machines.len(), rng.next_u64());
            let has_lock = self.overload.insert(overload).has_lock;
            User::add_runaway(
                &mut self.users,
                &self.setup,
                has_lock,
                self.origin,
                &mut rng,
            );
            self.oracle.allow_rejections();
        }
        for index in self.indices() {
            if self.machines[index].is_installed {
                let rng = &mut self.machines[index].rng;
                let most = rng.pick(&[1, 50, 1000]);
                let after = millis(rng.below(most));
                self.schedule(after, Event::Start(index));
            }
        }
        for number in 0..self.users.len() {
            self.schedule(Duration::ZERO, Event::Client(number));
        }
        let occurrences = plan.faults.iter().flat_map(|fault| fault.occurrences());
        for fault in occurrences.filter(|fault| fault.recurs() || fault.at_ms < DURATION_MS * 3 / 2)
        {
            self.faults_end = self.faults_end.max(millis(fault.at_ms + MAX_WAIT_MS));
            self.schedule(millis(fault.at_ms), Event::Fault(fault));
        }
        self.schedule(Duration::ZERO, Event::Sample);
        while !self.has_ended {
            self.run_for(SAMPLE_INTERVAL);
        }
        if self.setup.runs_servers && self.outcome.violation.is_none() {
            self.audit();
        }
    }

    /// Advances the time, unless the run ends first.
    fn run_for(&mut self, time: Duration) {
        let end = self.instant() + time;
        while !self.has_ended {
            let next = self.events.next().filter(|at| *at <= end);
            self.now = next.unwrap_or(end) - self.origin;
            self.oracle.now = self.now;
            let Some(event) = next.and_then(|_| self.events.take()) else {
                return;
            };
            self.outcome.record_event(self.now);
            self.dispatch(event);
        }
    }

    /// Advances the time until a condition holds. Returns false if that takes longer than `limit`.
    fn run_until(&mut self, limit: Duration, holds: impl Fn(&Self) -> bool) -> bool {
        let end = self.now + limit;
        while !self.has_ended && self.now < end {
            if holds(self) {
                return true;
            }
            self.run_for(SAMPLE_INTERVAL);
        }
        false
    }

    fn dispatch(&mut self, event: Event) {
        match event {
            Event::Sample => {
                self.schedule(SAMPLE_INTERVAL, Event::Sample);
                if !self.setup.runs_servers {
                    self.update_links();
                }
                self.operate();
                self.continue_procedure();
                self.restrict_tenants();
                self.check_capacity();
                self.sample();
            }
            Event::Fault(fault) if fault.trigger != Trigger::Time => {
                self.waiting.push(fault);
                self.schedule(millis(MAX_WAIT_MS), Event::Overdue(fault));
            }
            Event::Fault(fault) => self.inject(fault),
            Event::Overdue(fault) => {
                if let Some(index) = self.waiting.iter().position(|other| *other == fault) {
                    self.waiting.remove(index);
                    self.inject(fault);
                }
            }
            Event::Action(action) => self.carry_out(action),
            Event::Start(index) => self.start(index),
            Event::Datagram(route, bytes) => self.on_datagram(route, bytes),
            Event::Process(index, incarnation, event) => self.on_event(index, incarnation, event),
            Event::Resume(index) => self.resume(index),
            Event::Client(number) => self.on_client(number),
            Event::ClientTimer(number) => self.on_client_timer(number),
            Event::ToClient(connection, message) => self.on_response(connection, message),
        }
    }

    fn schedule(&mut self, after: Duration, event: Event) {
        self.sequence += 1;
        self.events
            .add(self.instant() + after, self.sequence, event);
    }

    /// Schedules an event for the process that runs on a machine now, if there is one.
    fn post(&mut self, after: Duration, index: usize, event: ProcessEvent) {
        if let Some(process) = &self.machines[index].process {
            self.schedule(after, Event::Process(index, process.incarnation, event));
        }
    }

    fn instant(&self) -> Instant {
        self.origin + self.now
    }

    fn indices(&self) -> std::ops::Range<usize> {
        0..self.machines.len()
    }

    fn index_of(&self, id: ServerId) -> Option<usize> {
        self.setup.ids.iter().position(|other| *other == id)
    }

    fn count(&mut self, witness: Witness) {
        *self.outcome.witnesses.entry(witness).or_default() += 1;
    }

    /// Records that the run has reached a behaviour.
    fn reach(&mut self, behaviour: impl Hash) {
        let hash = foldhash::quality::FixedState::default().hash_one(behaviour);
        self.outcome.behaviours.insert(hash);
    }

    /// Adds a step to the trace, if the run is recorded. Returns that step.
    fn note(
        &mut self,
        lane: Option<usize>,
        mark: Mark,
        text: impl FnOnce(&Self) -> String,
    ) -> Option<&mut Step> {
        self.outcome.trace.as_ref().filter(|_| !self.has_ended)?;
        let step = Step {
            at: self.now,
            text: text(self),
            lane,
            mark,
            received: None,
            servers: self
                .machines
                .iter()
                .map(|it| it.describe(self.now))
                .collect(),
        };
        let trace = self.outcome.trace.as_mut()?;
        trace.push(step);
        trace.last_mut()
    }
}

pub fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(times_ms: &[u64]) -> Outcome {
        let mut outcome = Outcome::default();
        for &ms in times_ms {
            outcome.simulated = millis(ms);
            outcome.record_event(millis(ms));
        }
        outcome
    }

    #[test]
    fn difference_names_its_time_and_keeps_the_violation() {
        let passed = outcome(&[0, 60, 120, 300]);
        assert_eq!(passed.difference(&outcome(&[0, 60, 120, 300])), None);
        let text = passed.difference(&outcome(&[0, 60, 121, 300])).unwrap();
        assert!(text.contains("equal for 100ms"), "{text}");
        // The last check of a run has no event after it.
        let mut failed = outcome(&[0, 60, 120, 300]);
        failed.violation = Some(Violation::new("limits", "a leak".to_owned()));
        let text = failed.difference(&passed).unwrap();
        assert!(text.contains("violates limits at 300ms (a leak)"), "{text}");
    }
}
