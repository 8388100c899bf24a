//! Checks that the ensemble converges from every state of a bounded model once the faults end.
//!
//! The scheduler in `scheduler.rs` is deterministic, so each state has one run per schedule. The
//! check follows that run until it repeats or joins a run whose result is cached. A run converges
//! only if every state of its final cycle has converged, so a deadlock does not count as success.
//!
//! Spec: `spec/verification/convergence.md`.

use super::outcome::{Measurement, Outcome, Recovery, Runs};
use super::scheduler::{
    Convergence, Length, RoundState, RunCache, Schedule, Scheduler, Walk, has_write,
    is_established, serves_with,
};
use crate::bounded::bounds::Bounds;
use crate::bounded::catalogue::Spec;
use crate::bounded::explain;
use crate::bounded::features::{
    LINK_FAILURE, OBSERVER, PENDING, RECONFIG, SNAPSHOT, WEIGHTS, WIPE,
};
use crate::bounded::graph::{LinkGraph, Links};
use crate::bounded::model::{Disks, Environment, LivenessCheck, Setting};
use crate::bounded::state::{World, Writes};
use keepright_engine::explore::checked::Checked as _;
use keepright_engine::explore::display::style::{Palette, wrapped};
use keepright_engine::explore::fault_free::{Driver, End};
use keepright_engine::explore::run;
use keepright_engine::explore::trace::Trace;
use keepright_engine::search::engine::{self, Limits};
use keepright_properties::invariants::delivered;
use keepright_properties::{Mutant, transaction};
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use keepright_zab::{Entry, Role, State, Storage};
use stateright::Property;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

const CONVERGES: &str = "converges";
const UNDISTURBED: &str = "leader_undisturbed";
const LED: &str = "led_if_possible";
const RESUMES: &str = "writes_resume";
const SERVES: &str = "learner_serves";
const COMPLETES: &str = "reconfig_completes";
const SUFFICE: &str = "new_voters_suffice";

/// The ids of the convergence properties.
pub const IDS: [&str; 7] = [
    CONVERGES,
    UNDISTURBED,
    LED,
    RESUMES,
    SERVES,
    COMPLETES,
    SUFFICE,
];

/// The schedules that are checked from each state.
const SCHEDULES: [Schedule; 5] = [
    Schedule::Restart,
    Schedule::Reversed,
    Schedule::Down,
    Schedule::Delayed,
    Schedule::VeryLate,
];

/// A run that has not converged after this many rounds counts as a violation.
const MAX_ROUNDS: usize = 250;

/// The number of rounds that are printed for a run that violates a property.
const PRINTED_ROUNDS: usize = 16;

/// The models and bounds in which convergence is checked by default.
pub(crate) const DEFAULT: &[(&str, Bounds)] = &[
    ("election", Bounds::new(3, 0, 0, 0)),
    ("zab", Bounds::new(3, 1, 1, 0)),
    ("zab", Bounds::new(3, 1, 0, 1)),
    (
        "zab",
        Bounds::new(2, 2, 0, 0).with(SNAPSHOT | WEIGHTS | LINK_FAILURE),
    ),
    ("zab", Bounds::new(3, 0, 2, 0)),
    ("zab", Bounds::new(2, 1, 1, 0).with(OBSERVER)),
    ("zab", Bounds::new(3, 1, 0, 0).with(OBSERVER | WIPE)),
    ("replaced", Bounds::new(3, 0, 0, 0).with(WIPE)),
    ("replaced", Bounds::new(2, 1, 0, 0).with(WIPE)),
    ("ensemble", Bounds::new(3, 1, 0, 0).with(SNAPSHOT)),
    ("ensemble", Bounds::new(3, 0, 0, 1)),
    (
        "ensemble",
        Bounds {
            malformed_votes: 1,
            ..Bounds::new(3, 0, 0, 0)
        },
    ),
    ("ensemble", Bounds::new(2, 1, 1, 1).with(PENDING)),
    ("ensemble", Bounds::new(2, 1, 1, 0).with(RECONFIG)),
    (
        "ensemble",
        Bounds::new(2, 1, 0, 0).with_reconfiguration(1, 2, 3),
    ),
    (
        "reconfig",
        Bounds::new(3, 1, 0, 0).with_reconfiguration(1, 1, 5),
    ),
    (
        "reconfig",
        Bounds::new(3, 1, 0, 0).with_voters(1, &[1, 2, 4], &[]),
    ),
    (
        "reconfig",
        Bounds::new(3, 1, 1, 0).with_reconfiguration(1, 1, 1),
    ),
    (
        "reconfig",
        Bounds::new(3, 1, 1, 0).with_reconfiguration(1, 1, 2),
    ),
    (
        "reconfig",
        Bounds::new(2, 1, 1, 0)
            .with(OBSERVER)
            .with_reconfiguration(1, 2, 3),
    ),
    (
        "joining",
        Bounds::new(2, 1, 0, 0).with_reconfiguration(1, 1, 3),
    ),
    ("links", Bounds::new(3, 0, 0, 0).with(LINK_FAILURE)),
    ("health", Bounds::new(3, 0, 0, 0)),
    (
        "health",
        Bounds::new(3, 0, 0, 0).with(LINK_FAILURE).with_max_epoch(1),
    ),
];

/// A bounded model with convergence properties.
pub(crate) struct ConvergenceModel {
    pub model: Environment,
    cache: Arc<RunCache>,
}

impl ConvergenceModel {
    /// Builds a model that checks only the convergence properties that apply to it.
    pub fn new(spec: &Spec, bounds: Bounds, mutant: Mutant) -> Self {
        let ids: &[&str] = if spec.setting.election_alone {
            &[CONVERGES]
        } else if spec.setting.links {
            &[CONVERGES, UNDISTURBED, LED]
        } else if spec.setting.health {
            &[CONVERGES, RESUMES]
        } else if bounds.reconfigure.is_none() {
            &[CONVERGES, UNDISTURBED, SERVES]
        } else if spec.setting.disks != Disks::Intact {
            // A quorum of the new voters may include a recovering one.
            &[CONVERGES, UNDISTURBED, SERVES, COMPLETES]
        } else {
            &[CONVERGES, UNDISTURBED, SERVES, COMPLETES, SUFFICE]
        };
        let model = Environment::new(with_ids(spec.setting), bounds, mutant, &[], false);
        Self::of(model, ids)
    }

    /// Adds the convergence properties that occur in `ids` to `model`.
    fn of(model: Environment, ids: &[&str]) -> Self {
        fn holds(model: &Environment, property: &str, world: &World) -> bool {
            let liveness = model.liveness.as_ref();
            liveness.is_none_or(|liveness| liveness.holds(model, property, world))
        }
        let all = [
            Property::always(CONVERGES, |model, world| holds(model, CONVERGES, world)),
            Property::always(UNDISTURBED, |model, world| holds(model, UNDISTURBED, world)),
            Property::always(LED, |model, world| holds(model, LED, world)),
            Property::always(RESUMES, |model, world| holds(model, RESUMES, world)),
            Property::always(SERVES, |model, world| holds(model, SERVES, world)),
            Property::always(COMPLETES, |model, world| holds(model, COMPLETES, world)),
            Property::always(SUFFICE, |model, world| holds(model, SUFFICE, world)),
        ];
        let checked = all.into_iter().filter(|p| ids.contains(&p.name));
        let cache = Arc::new(RunCache::of(&model));
        let model = model.with_liveness(Arc::clone(&cache) as _, checked.collect());
        Self { model, cache }
    }

    /// Returns the scheduler of this model for a schedule.
    pub fn under(&self, schedule: Schedule) -> Scheduler<'_> {
        self.cache.scheduler(&self.model).under(schedule)
    }

    /// Searches the model and measures the recovery time of each state. If all properties hold and
    /// `shows_slowest` is set, the outcome has the trace of the slowest recovery.
    pub fn check(&self, limits: Limits, shows_slowest: bool) -> Outcome {
        let model = &self.model;
        let info = self.model.info();
        let name = info.heading();
        let recoveries = Mutex::default();
        let measure = |world: &World, depth| self.measure(world, depth, &recoveries);
        let search = run::explore(&format!("convergence of {name}"), model, limits, &measure);
        let recoveries = recoveries.into_inner().expect(NOT_POISONED);
        let recoveries: Vec<Recovery> = recoveries.into_values().collect();
        let violation = search.discoveries.first();
        let counterexample = violation.map(|found| {
            let mut report = run::counterexample(model, &search, found);
            // The explorer checks a liveness property only on request.
            let id = IDS.into_iter().find(|id| *id == found.property);
            report.command += &format!(" --invariant {}", id.unwrap_or(CONVERGES));
            report
        });
        let trace = match (&counterexample, recoveries.first()) {
            (Some(counterexample), _) => counterexample.text(Palette::of_stdout()),
            (None, Some(Recovery { slowest, .. })) if shows_slowest => {
                let path = search.path_to(model, slowest.fingerprint);
                let title = format!("the slowest state of {name}");
                let scheduler = self.under(slowest.schedule);
                let rounds = slowest.length.rounds.into();
                Trace::of(model, &path, None).text(&title, Palette::of_stdout())
                    + &scheduler.describe(path.last(), rounds, rounds)
            }
            (None, _) => String::new(),
        };
        let diverges = violation.map(|found| format!("{} is violated in {name}", found.property));
        Outcome {
            model: info,
            runs: Runs::Scheduled(recoveries),
            is_complete: search.end == engine::End::Complete,
            elapsed: search.elapsed,
            failure: model.missing_timer.get().cloned().or(diverges),
            trace,
            diagram: counterexample.map(|counterexample| counterexample.diagram),
        }
    }

    /// Adds the recovery times of a state to `recoveries`, whose keys are the rows of the report.
    fn measure(&self, world: &World, depth: usize, recoveries: &Mutex<BTreeMap<usize, Recovery>>) {
        let scheduler = self.under(Schedule::Restart);
        let fingerprint = engine::fingerprint(world);
        let results = scheduler.results(world);
        let has_faults = self.model.setting.links || self.model.setting.health;
        let of_faults = has_faults.then(|| scheduler.worst_fault(world));
        let mut recoveries = recoveries.lock().expect(NOT_POISONED);
        for (row, result) in results.into_iter().chain([of_faults]).enumerate() {
            if let Some((schedule, Some(length))) = result {
                let slowest = Measurement {
                    schedule,
                    length,
                    depth,
                    fingerprint,
                };
                let histogram = Default::default();
                let empty = Recovery { histogram, slowest };
                recoveries.entry(row).or_insert(empty).add(slowest);
            }
        }
    }
}

const NOT_POISONED: &str = "no thread panics with this lock";

/// Disables the symmetry reduction in a model of whole phases. Its runs continue with the real
/// election, which compares ids.
fn with_ids(setting: Setting) -> Setting {
    Setting {
        symmetry: setting.symmetry && !setting.whole_phases,
        ..setting
    }
}

/// Builds a model like [`Environment::new`], but also accepts convergence properties in `ids`.
pub(crate) fn environment(
    setting: Setting,
    bounds: Bounds,
    mutant: Mutant,
    ids: &[&str],
    witnesses: bool,
) -> Environment {
    let (here, invariants): (Vec<&str>, Vec<_>) = ids.iter().partition(|id| IDS.contains(id));
    let model = |setting| Environment::new(setting, bounds, mutant, &invariants, witnesses);
    if here.is_empty() {
        model(setting)
    } else {
        ConvergenceModel::of(model(with_ids(setting)), &here).model
    }
}

/// The result of each of the [`SCHEDULES`] from one state, or `None` if it does not apply.
type Results = [Option<Convergence>; SCHEDULES.len()];

impl LivenessCheck for RunCache {
    fn holds(&self, model: &Environment, property: &str, world: &World) -> bool {
        self.scheduler(model).violating(property, world).is_none()
    }

    fn explain(&self, model: &Environment, property: &str, world: &World) -> Option<String> {
        let scheduler = self.scheduler(model).violating(property, world)?;
        let schedule = scheduler.schedule;
        if property == UNDISTURBED {
            let leader = stable_leader(model, &scheduler.start_from(world))?;
            return Some(format!(
                "server {leader} serves with a quorum; without faults from here ({schedule}), it does \
                 not stay the only leader until the ensemble has converged"
            ));
        }
        let rounds = scheduler.describe(world, MAX_ROUNDS, 0);
        let end = rounds.lines().next_back().unwrap_or_default();
        Some(format!(
            "without faults from here ({schedule}), the ensemble does not converge: {end}"
        ))
    }

    fn describe_suffix(&self, model: &Environment, property: &str, world: &World) -> String {
        match self.scheduler(model).violating(property, world) {
            None => String::new(),
            Some(scheduler) if property == UNDISTURBED => {
                scheduler.describe(world, PRINTED_ROUNDS, PRINTED_ROUNDS)
            }
            Some(scheduler) => scheduler.describe(world, MAX_ROUNDS, PRINTED_ROUNDS),
        }
    }
}

impl Scheduler<'_> {
    /// Returns the scheduler with the first schedule that violates `property` from `world`. Returns
    /// `None` if the property holds or is not a convergence property.
    fn violating(self, property: &str, world: &World) -> Option<Self> {
        let diverges =
            |(schedule, length): Convergence| length.is_none().then(|| self.under(schedule));
        let fails = |schedule| diverges((schedule, self.under(schedule).recovery_time(world)));
        match property {
            SERVES => fails(Schedule::Idle),
            COMPLETES => fails(Schedule::Reconfiguring),
            SUFFICE => new_quorums(world).map(Schedule::Only).find_map(fails),
            CONVERGES => self.results(world).into_iter().flatten().find_map(diverges),
            LED | RESUMES => diverges(self.worst_fault(world)),
            UNDISTURBED => {
                let ensemble = self.start_from(world);
                let leader = stable_leader(self.model, &ensemble)?;
                let all =
                    [Schedule::Restart, Schedule::Reversed].map(|schedule| self.under(schedule));
                all.into_iter()
                    .find(|scheduler| !scheduler.keeps_leading(leader, &ensemble))
            }
            _ => None,
        }
    }

    /// Returns the result of each schedule. Caches the last query, because each state is queried
    /// once for the property and once for the measurement.
    fn results(&self, world: &World) -> Results {
        thread_local! {
                    /// The model id, state fingerprint and results of this thread's last query.
                    static LAST: Cell<Option<((u64, u64), Results)>> = const { Cell::new(None) };
        }
        let query = (self.model.id, world.fingerprint);
        if let Some((_, results)) = LAST.get().filter(|(last, _)| *last == query) {
            return results;
        }
        let results = SCHEDULES.map(|schedule| {
            let applies = schedule != Schedule::Down || can_stay_down(self.model, world);
            applies.then(|| (schedule, self.under(schedule).recovery_time(world)))
        });
        LAST.set(Some((query, results)));
        results
    }

    /// Returns the lasting fault with the slowest convergence, or the first one with which the
    /// ensemble does not converge. The faults are the link graphs, or the faults of one server in
    /// the model `health`.
    fn worst_fault(&self, world: &World) -> Convergence {
        self.cache
            .worst_faults
            .get(self.key(&self.start_from(world)), || {
                let faults: Vec<Schedule> = if self.model.setting.health {
                    let of_server = |id| {
                        [
                            Schedule::HungDisk(id),
                            Schedule::UnreportedHang(id),
                            Schedule::DeadSuccessor(id),
                        ]
                    };
                    world.ids().flat_map(of_server).collect()
                } else {
                    LinkGraph::all(self.model.size())
                        .map(Schedule::Links)
                        .collect()
                };
                let mut worst = (Schedule::Restart, None);
                for schedule in faults {
                    let scheduler = self.under(schedule);
                    match scheduler.walk(scheduler.start_from(world)) {
                        None => return (schedule, None),
                        Some((length, _)) if Some(length) > worst.1 => {
                            worst = (schedule, Some(length))
                        }
                        Some(_) => {}
                    }
                }
                worst
            })
    }

    /// Returns the time until the run from `world` converges, or `None` if it never does.
    fn recovery_time(&self, world: &World) -> Option<Length> {
        let (before, ensemble) = self.start(world)?;
        Some(before + self.walk(ensemble)?.0)
    }

    /// Returns the state from which the run continues without further old messages, and the part of
    /// the recovery time before it. Returns `None` if the run never gets there.
    fn start(&self, world: &World) -> Option<(Length, RoundState)> {
        let ensemble = self.start_from(world);
        let (before, ensemble) = match self.schedule {
            Schedule::Delayed => {
                let (ensemble, first) = self.round(&ensemble);
                let (ensemble, second) = self.round(&ensemble);
                (first + second, ensemble)
            }
            Schedule::VeryLate => (Length::default(), self.walk(ensemble)?.1.clone()),
            _ => return Some((Length::default(), ensemble)),
        };
        Some((before, self.with_old_messages(ensemble, world)))
    }

    /// Runs rounds until the state has a cached result, the state repeats, or [`MAX_ROUNDS`] is
    /// reached.
    pub fn walk(&self, mut ensemble: RoundState) -> Walk {
        // The election-only model drops the messages of later phases, so the agreement could not
        // last. With a faulty server, only the time until the first write matters.
        let ends_early = self.model.setting.election_alone || self.schedule.faulty().is_some();
        let key = |ensemble: &RoundState, _| Some(self.key(ensemble));
        let driver = Driver::new(MAX_ROUNDS)
            .with_keys(&key)
            .with_cache(&self.cache.walks);
        let mut rounds = Vec::new();
        let run = driver.run(&mut ensemble, |ensemble, _| {
            let is_converged = self.is_converged(ensemble);
            let mut length = Length::default();
            if !(is_converged && ends_early) {
                (*ensemble, length) = self.round(ensemble);
            }
            rounds.push((is_converged, length));
            None
        });
        let mut walk = match run.end {
            End::Decided(cached) => cached,
            End::Cycle(first) if rounds[first..].iter().all(|(converged, _)| *converged) => {
                Some((Length::default(), &*Box::leak(Box::new(ensemble))))
            }
            End::Cycle(_) | End::Limit => None,
        };
        run.store(|number| {
            let (is_converged, length) = rounds[number];
            if let Some((rest, _)) = &mut walk
                && (rest.rounds > 0 || !is_converged)
            {
                *rest = *rest + length;
            }
            walk
        });
        walk
    }

    /// Returns whether the ensemble has converged: all running servers serve clients in the epoch
    /// of one established leader, and have delivered its whole history including the scheduler's
    /// write. In the election-only model, it is sufficient that all running servers agree on a
    /// running leader. If the schedule starts servers, each of them must be able to start.
    ///
    /// The schedules without a write need none. With a reconfiguration instead, its membership must
    /// be active and include the leader.
    ///
    /// With an incomplete link graph, the condition applies only to the servers that are connected
    /// to the leader. If no server is connected to a quorum, the ensemble has converged when no
    /// server leads. With a faulty server, it is sufficient that another one has committed the
    /// write.
    pub fn is_converged(&self, ensemble: &RoundState) -> bool {
        let model = self.model;
        let schedule = self.schedule;
        if let Some(faulty) = schedule.faulty() {
            return ensemble.up().any(|(id, state)| {
                let is_committed = state.committed() == state.storage().history.last_zxid();
                // The followers can commit without the disk of an established leader.
                let may_lead = id != faulty || schedule == Schedule::UnreportedHang(id);
                may_lead && is_established(state) && has_write(state) && is_committed
            });
        }
        let cannot_start = ensemble.servers().any(|(_, process)| {
            process.state.is_none() && process.disk.incomplete_epoch().is_some()
        });
        if cannot_start && !schedule.starts_no_server() {
            return false;
        }
        let graph = schedule.graph();
        let up = ensemble.those(|_, _| true);
        let connected = |id: ServerId| graph.links(id, up.clone()).union(&ServerSet::of(id));
        let can_lead = |id: ServerId, state: &State<Writes>| {
            graph == LinkGraph::COMPLETE || model.zab.voter_config(state).is_quorum(&connected(id))
        };
        let mut leaders = ensemble.up().filter(|(_, state)| state.is_leading());
        let Some((leader, leads)) = leaders.next() else {
            return ensemble.those(can_lead).is_empty();
        };
        if leaders.next().is_some() || !can_lead(leader, leads) {
            return false;
        }
        let with_it = connected(leader);
        let mut members = ensemble.up().filter(|(id, _)| with_it.contains(*id));
        if model.setting.election_alone {
            return members.all(|(id, state)| state.leader(id) == Some(leader));
        }
        let last = leads.storage().history.last_zxid();
        let is_in_step = |(id, state): (ServerId, &State<Writes>)| {
            serves_with(state, id, leader, leads)
                && state.pending_saves() == 0
                && state.storage().history.last_zxid() == last
                && state.committed() == last
                && delivered(state) == delivered(leads)
                && (schedule == Schedule::Idle || model.zab.deliverable(state) == last)
        };
        let voters = model.zab.voter_config(leads);
        let is_done = match schedule {
            Schedule::Reconfiguring => {
                voters.next.is_none()
                    && Some(voters.now.voters.clone()) == self.target()
                    && voters.votes(leader)
            }
            _ => !schedule.writes() || has_write(leads),
        };
        is_established(leads) && is_done && members.all(is_in_step)
    }

    /// Returns whether `leader` remains the only leader and keeps serving until the ensemble
    /// converges.
    fn keeps_leading(&self, leader: ServerId, start: &RoundState) -> bool {
        self.cache.undisturbed.get(self.key(start), || {
            let walk = self.walk(start.clone());
            let rounds = walk.map_or(MAX_ROUNDS, |(length, _)| length.rounds.into());
            let mut ensemble = start.clone();
            (0..rounds).all(|_| {
                ensemble = self.round(&ensemble).0;
                ensemble.those(|_, state| state.is_leading()) == ServerSet::of(leader)
                    && ensemble.those(|_, state| state.serving()).contains(leader)
            })
        })
    }

    /// Follows the run from `world` for `max_rounds` rounds or until it repeats, and describes the
    /// first `printed` of them.
    fn describe(&self, world: &World, max_rounds: usize, printed: usize) -> String {
        let mut text = format!("\nWithout faults from here ({}):\n", self.schedule);
        let Some((_, mut start)) = self.start(world) else {
            return text;
        };
        if matches!(self.schedule, Schedule::Delayed | Schedule::VeryLate) {
            text += "the old messages arrive in this state, and the rounds are counted from it\n";
            text += &changes(&self.start_from(world), &start);
        }
        let key = |ensemble: &RoundState, _| Some(self.key(ensemble));
        let driver = Driver::<_, ()>::new(max_rounds).with_keys(&key);
        let run = driver.run(&mut start, |ensemble, number| {
            let (next, _) = self.round(ensemble);
            if number < printed {
                text += &format!("round {}\n", number + 1);
                for step in self.describe_round(ensemble) {
                    text += &format!("    {step}\n");
                }
                text += &changes(ensemble, &next);
            }
            *ensemble = next;
            None
        });
        let last = run.rounds();
        if let End::Cycle(first) = run.end {
            text += &format!(
                "the state after round {last} equals the state after round {first}, so the run repeats forever\n"
            );
        } else if last == MAX_ROUNDS {
            text += &format!("the ensemble has not converged after {MAX_ROUNDS} rounds\n");
        }
        text
    }
}

/// Returns one line for each server that has changed.
fn changes(before: &RoundState, after: &RoundState) -> String {
    let servers = after.servers().zip(before.servers());
    let changed = servers.filter(|(new, old)| new != old);
    changed
        .map(|((id, process), _)| wrapped("> ", 4, &explain::server_line(id, process)) + "\n")
        .collect()
}

/// Returns whether some server is down, and the others form a quorum in the history of every
/// server.
fn can_stay_down(model: &Environment, world: &World) -> bool {
    let is_up = |id: &ServerId| world.state(*id).is_some();
    let up: ServerSet = world.ids().filter(is_up).collect();
    let suffices = |storage: &Storage<Writes>| {
        let configured = &model.zab.config.membership;
        storage.voter_config(configured).is_quorum(&up)
    };
    up.len() < world.nodes.len()
        && world.ids().all(|id| {
            suffices(&world.server(id).disk)
                && world.state(id).map(State::storage).is_none_or(suffices)
        })
}

/// Returns the smallest quorums of running servers in the last proposed membership, if its
/// activation is committed. An operator may then stop all other servers.
fn new_quorums(world: &World) -> impl Iterator<Item = Links> {
    let record = world.record.get();
    let is_change = |entry: &&Entry<u8>| transaction::is_change(entry.txn);
    let mut changes = record.delivered.iter().rev().filter(is_change);
    let activation = changes.next();
    let proposal = changes.next();
    let is_last = activation == record.proposed.iter().rfind(is_change);
    let is_active = is_last && activation.is_some_and(|it| it.txn == transaction::ACTIVATE);
    let voters = proposal
        .filter(|_| is_active)
        .map(|it| transaction::voters(it.txn));
    let up: ServerSet = world
        .ids()
        .filter(|id| world.state(*id).is_some())
        .collect();
    let sets = 0..1u8 << world.nodes.len();
    voters.into_iter().flat_map(move |voters| {
        let size = voters.len() / 2 + 1;
        let running = voters.intersection(&up);
        let is_quorum =
            move |set: ServerSet| set.len() == size && set.difference(&running).is_empty();
        sets.clone()
            .map(Links)
            .filter(move |set| is_quorum(set.servers()))
    })
}

/// Returns the leader that must stay undisturbed while the other servers join, if there is one.
///
/// A quorum must serve in its epoch, and at least one server must still have to join. Each joining
/// server must be down, or LOOKING with no support from other servers. No server may have promised
/// a later epoch, because that server can join only a new epoch.
fn stable_leader(model: &Environment, ensemble: &RoundState) -> Option<ServerId> {
    let (leader, leads) = ensemble.up().find(|(_, state)| state.is_leading())?;
    let epoch = leads.epoch()?;
    let serving = ensemble.those(|id, state| serves_with(state, id, leader, leads));
    let joins = |id: ServerId, state: &State<Writes>| match state.role() {
        Role::Looking => state.supporters(id).is_empty(),
        Role::Following(_) | Role::Leading(_) => false,
    };
    let is_stable = model.zab.voter_config(leads).is_quorum(&serving)
        && serving.len() < ensemble.members.len()
        && is_established(leads)
        && ensemble
            .up()
            .all(|(id, state)| serving.contains(id) || joins(id, state))
        && ensemble
            .servers()
            .all(|(_, process)| process.disk.accepted_epoch <= epoch);
    is_stable.then_some(leader)
}
