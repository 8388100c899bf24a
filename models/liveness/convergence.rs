//! Checks that the ensemble converges from every state of a bounded model once the faults end.
//!
//! The scheduler in `scheduler.rs` is deterministic, so each state has one run per schedule. The
//! check follows that run until it repeats or joins a run whose result is cached. A run converges
//! only if every state of its final cycle has converged, so a deadlock does not count as success.
//!
//! Spec: `spec/7-convergence.md`.

use super::scheduler::{
    Inbox, OldMessages, RoundState, Schedule, Scheduler, ServerRound, has_write,
};
use crate::zab::bounds::Bounds;
use crate::zab::graph::LinkGraph;
use crate::zab::model::{Environment, LivenessCheck, Setting};
use crate::zab::state::{World, Writes};
use search::intern::Interner;
use search::memo::Memo;
use stateright::Property;
use std::cell::Cell;
use std::sync::{Arc, Mutex};
use types::ServerId;
use types::quorum::ServerSet;
use verification::Mutant;
use verification::invariants::delivered;
use zab::{History, Role, State};

/// A run that has not converged after this many rounds counts as a violation.
pub const MAX_ROUNDS: usize = 250;

/// The ids of the convergence properties.
pub const CONVERGES: &str = "converges";
pub const UNDISTURBED: &str = "leader_undisturbed";
pub const LED: &str = "led_if_possible";
pub const IDS: [&str; 3] = [CONVERGES, UNDISTURBED, LED];

/// The time until a run converges permanently.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Length {
    pub rounds: u16,
    pub steps: u16,
}

/// The time until convergence, or `None` if the run never converges.
pub type Convergence = Option<Length>;

/// The time until convergence and the converged state, or `None` if the run never converges.
pub type Walk = Option<(Length, &'static RoundState)>;

impl std::ops::Add for Length {
    type Output = Self;
    fn add(self, other: Self) -> Self {
        Self {
            rounds: self.rounds + other.rounds,
            steps: self.steps + other.steps,
        }
    }
}

/// The caches and measurements of one convergence check.
#[derive(Default)]
pub struct ConvergenceCache {
    pub inboxes: Interner<Inbox>,
    pub server_rounds: Memo<&'static ServerRound>,
    results: Memo<Walk>,
    undisturbed: Memo<bool>,
    /// For each state, the link graph with the slowest convergence and its result.
    graphs: Memo<(LinkGraph, Convergence)>,
    found: Mutex<Vec<Measurements>>,
}

/// The convergence times of all visited states under one schedule.
pub struct Measurements {
    pub schedule: Schedule,
    /// The number of states, indexed by rounds until convergence.
    pub histogram: Vec<usize>,
    pub worst: Length,
    pub depth: usize,
    /// The fingerprint of the slowest state. Ties go to the smallest depth, then to the smallest
    /// fingerprint.
    pub fingerprint: u64,
}

/// A bounded model with convergence properties.
pub struct ConvergenceModel {
    pub model: Environment,
    cache: Arc<ConvergenceCache>,
}

impl ConvergenceModel {
    /// Adds the convergence properties that occur in `ids` to `model`.
    pub fn new(model: Environment, ids: &[&str]) -> Self {
        fn holds(model: &Environment, property: &str, world: &World) -> bool {
            let liveness = model.liveness.as_ref();
            liveness.is_none_or(|liveness| liveness.holds(model, property, world))
        }
        let all = [
            Property::always(CONVERGES, |model, world| holds(model, CONVERGES, world)),
            Property::always(UNDISTURBED, |model, world| holds(model, UNDISTURBED, world)),
            Property::always(LED, |model, world| holds(model, LED, world)),
        ];
        let checked = all.into_iter().filter(|p| ids.contains(&p.name));
        let cache = Arc::new(ConvergenceCache::default());
        let model = model.with_liveness(Arc::clone(&cache) as _, checked.collect());
        Self { model, cache }
    }

    /// Removes and returns the measurements.
    pub fn take_measurements(&self) -> Vec<Measurements> {
        let found = self.cache.found.lock();
        std::mem::take(&mut found.expect("no thread panics with this lock"))
    }

    /// Returns the scheduler for this model.
    pub fn scheduler(&self) -> Scheduler<'_> {
        self.cache.scheduler(&self.model)
    }
}

/// Builds a model like [`Environment::new`], but also accepts convergence properties in `ids`.
pub fn environment(
    setting: Setting,
    bounds: Bounds,
    variant: Mutant,
    ids: &[&str],
    witnesses: bool,
) -> Environment {
    let is_here = |id: &&str| IDS.contains(id);
    let (here, invariants): (Vec<_>, Vec<_>) = ids.iter().copied().partition(is_here);
    let model = Environment::new(setting, bounds, variant, &invariants, witnesses);
    if here.is_empty() {
        model
    } else {
        ConvergenceModel::new(model, &here).model
    }
}

impl ConvergenceCache {
    fn scheduler<'a>(&'a self, model: &'a Environment) -> Scheduler<'a> {
        let cache = self;
        Scheduler { model, cache }
    }
}

impl LivenessCheck for ConvergenceCache {
    fn holds(&self, model: &Environment, property: &str, world: &World) -> bool {
        let scheduler = self.scheduler(model);
        match property {
            CONVERGES => scheduler.converges(world),
            LED => scheduler.worst_graph(world).1.is_some(),
            _ => scheduler.is_leader_undisturbed(world),
        }
    }

    fn explain(&self, model: &Environment, property: &str, world: &World) -> Option<String> {
        if !IDS.contains(&property) {
            return None;
        }
        self.scheduler(model).explain(property, world)
    }

    fn describe_suffix(&self, model: &Environment, property: &str, world: &World) -> String {
        if !IDS.contains(&property) {
            return String::new();
        }
        self.scheduler(model).describe_suffix(world, property)
    }
}

/// The schedules that are checked from each state: restart, reversed, down, delayed and very late.
pub const SCHEDULES: [Schedule; 5] = [
    schedule(true, false, OldMessages::Lost),
    schedule(true, true, OldMessages::Lost),
    schedule(false, false, OldMessages::Lost),
    schedule(true, false, OldMessages::InRound(3)),
    schedule(true, false, OldMessages::Afterwards),
];

const fn schedule(restart: bool, descending: bool, old: OldMessages) -> Schedule {
    Schedule {
        restart,
        descending,
        old,
        graph: LinkGraph::COMPLETE,
    }
}

/// Returns the schedule "restart" restricted to the links in `graph`.
pub const fn within(graph: LinkGraph) -> Schedule {
    Schedule {
        graph,
        ..SCHEDULES[0]
    }
}

/// The result of each schedule from one state, or `None` for a schedule that does not apply.
type Results = [Option<Convergence>; SCHEDULES.len()];

thread_local! {
    /// The model id, state fingerprint and results of this thread's last query.
    static LAST_RESULTS: Cell<Option<(u64, u64, Results)>> = const { Cell::new(None) };
}

impl Scheduler<'_> {
    /// Returns whether every applicable schedule converges from `world`.
    pub fn converges(&self, world: &World) -> bool {
        self.results(world)
            .iter()
            .all(|result| *result != Some(None))
    }

    /// Returns the result of each schedule. Caches the last query, because each state is queried
    /// once for the property and once for the measurement.
    fn results(&self, world: &World) -> Results {
        LAST_RESULTS.with(|last| match last.get() {
            Some((id, hash, results)) if (id, hash) == (self.model.id, world.fingerprint) => {
                results
            }
            _ => {
                let results = SCHEDULES.map(|schedule| self.result(schedule, world));
                last.set(Some((self.model.id, world.fingerprint, results)));
                results
            }
        })
    }

    /// Returns the result of one schedule, or `None` if it does not apply. A schedule without
    /// restarts applies only if some server is down and the others form a quorum.
    pub fn result(&self, schedule: Schedule, world: &World) -> Option<Convergence> {
        let up = world.ids().filter(|id| world.server(*id).state.is_some());
        let up: ServerSet = up.collect();
        let suffices = |history: &History<Writes>| {
            let configured = &self.model.zab.config.membership;
            history.voter_config(configured).is_quorum(&up)
        };
        let is_quorum = || {
            world.ids().all(|id| {
                let process = world.server(id).get();
                let state = process.state.as_ref();
                suffices(&process.disk.history)
                    && state.is_none_or(|state| suffices(&state.storage().history))
            })
        };
        if !schedule.restart && (up.len() == world.nodes.len() || !is_quorum()) {
            return None; // The run equals the one with restarts, or no quorum is available.
        }
        let ensemble = self.start_from(world);
        let mut before = Length::default();
        let rest = match schedule.old {
            OldMessages::Lost => self.walk(schedule, ensemble),
            OldMessages::InRound(round) => {
                let mut ensemble = ensemble;
                for _ in 1..round {
                    let (next, steps) = self.round(schedule, &ensemble);
                    before = before + Length { rounds: 1, steps };
                    ensemble = next;
                }
                self.walk(schedule, self.with_old(&ensemble, world, schedule))
            }
            OldMessages::Afterwards => self.walk(schedule, ensemble).and_then(|(_, ensemble)| {
                self.walk(schedule, self.with_old(ensemble, world, schedule))
            }),
        };
        Some(rest.map(|(length, _)| before + length))
    }

    /// Returns the link graph with the slowest convergence, or the first graph that does not
    /// converge.
    fn worst_graph(&self, world: &World) -> (LinkGraph, Convergence) {
        let ensemble = self.start_from(world);
        self.cache.graphs.get(ensemble.key(SCHEDULES[0]), || {
            let mut worst = (LinkGraph::COMPLETE, Some(Length::default()));
            for graph in LinkGraph::all(self.model.size()) {
                let walk = self.walk(within(graph), ensemble.clone());
                let result = walk.map(|(length, _)| length);
                if result.is_none() {
                    return (graph, None);
                }
                if result > worst.1 {
                    worst = (graph, result);
                }
            }
            worst
        })
    }

    /// Runs rounds until the state has a cached result, the state repeats, or [`MAX_ROUNDS`] is
    /// reached.
    pub fn walk(&self, schedule: Schedule, start: RoundState) -> Walk {
        let mut path: Vec<(search::memo::Key, bool, u16)> = Vec::new();
        let mut ensemble = start;
        let mut result = loop {
            let key = ensemble.key(schedule);
            if let Some(result) = self.cache.results.find(key) {
                break result;
            }
            if let Some(first) = path.iter().position(|(known, ..)| *known == key) {
                let works = path[first..].iter().all(|(_, works, _)| *works);
                break works.then(|| (Length::default(), &*Box::leak(Box::new(ensemble))));
            }
            let is_whole = !(schedule.restart && ensemble.has_unusable_disk());
            let works = is_whole && self.is_converged(schedule.graph, &ensemble);
            if works && self.model.setting.election_alone {
                // This model drops the messages of later phases, so the agreement cannot last.
                let end = &*Box::leak(Box::new(ensemble));
                self.cache
                    .results
                    .insert(key, Some((Length::default(), end)));
                break Some((Length::default(), end));
            }
            if path.len() == MAX_ROUNDS {
                break None;
            }
            let (next, steps) = self.round(schedule, &ensemble);
            path.push((key, works, steps));
            ensemble = next;
        };
        for (key, works, steps) in path.into_iter().rev() {
            result = result.map(|(rest, end)| match (rest.rounds, works) {
                (0, true) => (rest, end),
                _ => (rest + Length { rounds: 1, steps }, end),
            });
            self.cache.results.insert(key, result);
        }
        result
    }

    /// Returns whether the ensemble has converged: all running servers serve clients in the epoch
    /// of one established leader, and have delivered its whole history including the scheduler's
    /// write. In the election-only model, it is sufficient that all running servers agree on a
    /// running leader.
    ///
    /// With an incomplete link graph, the condition applies only to the servers that are connected
    /// to the leader. If no server is connected to a quorum, the ensemble has converged when no
    /// server leads.
    pub fn is_converged(&self, graph: LinkGraph, ensemble: &RoundState) -> bool {
        let up: ServerSet = ensemble.up().map(|(id, _)| id).collect();
        let circle = |id: ServerId| graph.links(id, up).union(&ServerSet::of(id));
        let can_lead = |id: ServerId, state: &State<Writes>| {
            graph == LinkGraph::COMPLETE
                || self.model.zab.voter_config(state).is_quorum(&circle(id))
        };
        let mut leaders = ensemble.up().filter(|(_, state)| state.is_leading());
        let Some((leader, leads)) = leaders.next() else {
            return !ensemble.up().any(|(id, state)| can_lead(id, state));
        };
        if leaders.next().is_some() || !can_lead(leader, leads) {
            return false;
        }
        let with_it = circle(leader);
        let followers = || ensemble.up().filter(|(id, _)| with_it.contains(*id));
        if self.model.setting.election_alone {
            return followers().all(|(id, s)| is_with(s, id, leader));
        }
        let last = leads.storage().history.last_zxid();
        let in_step = |id: ServerId, state: &State<Writes>| {
            state.serving()
                && is_with(state, id, leader)
                && state.epoch() == leads.epoch()
                && state.pending_saves() == 0
                && state.storage().history.last_zxid() == last
                && state.committed() == last
        };
        matches!(leads.role(), Role::Leading(leader) if leader.established())
            && has_write(leads)
            && followers().all(|(id, state)| in_step(id, state))
            && followers().all(|(_, s)| delivered(s) == delivered(leads))
    }

    /// Returns whether the stable leader, if there is one, remains the only leader while the other
    /// servers join. The property does not apply if some server has promised a later epoch, because
    /// that server can join only a new epoch.
    fn is_leader_undisturbed(&self, world: &World) -> bool {
        let ensemble = self.start_from(world);
        let Some(leader) = self.stable_leader(&ensemble) else {
            return true;
        };
        let mut joins = SCHEDULES
            .iter()
            .filter(|s| s.restart && s.old == OldMessages::Lost);
        joins.all(|schedule| {
            let known = &self.cache.undisturbed;
            known.get(ensemble.key(*schedule), || {
                self.keeps_leading(leader, *schedule, ensemble.clone())
            })
        })
    }

    /// Returns the first schedule that violates `property` from `world`.
    pub fn violating_schedule(&self, property: &str, world: &World) -> Option<Schedule> {
        if property == LED {
            let (graph, result) = self.worst_graph(world);
            return result.is_none().then(|| within(graph));
        }
        let ensemble = self.start_from(world);
        let violates = |schedule: &Schedule| match property {
            CONVERGES => self.result(*schedule, world) == Some(None),
            _ => self
                .stable_leader(&ensemble)
                .is_some_and(|leader| !self.keeps_leading(leader, *schedule, ensemble.clone())),
        };
        SCHEDULES.into_iter().find(violates)
    }

    /// Returns whether `leader` remains the only leader and keeps serving until the ensemble
    /// converges.
    fn keeps_leading(
        &self,
        leader: ServerId,
        schedule: Schedule,
        mut ensemble: RoundState,
    ) -> bool {
        let result = self.walk(schedule, ensemble.clone());
        let rounds = result.map_or(MAX_ROUNDS, |(length, _)| length.rounds.into());
        (0..rounds).all(|_| {
            ensemble = self.round(schedule, &ensemble).0;
            let alone = ensemble
                .up()
                .all(|(id, s)| s.is_leading() == (id == leader));
            alone && ensemble.up().any(|(id, s)| id == leader && s.serving())
        })
    }

    /// Returns the leader if a quorum serves in its epoch, at least one server still has to join,
    /// and no server has promised a later epoch. Each joining server must be down, or LOOKING with
    /// no support from other servers.
    pub fn stable_leader(&self, ensemble: &RoundState) -> Option<ServerId> {
        let (leader, leads) = ensemble.up().find(|(_, state)| state.is_leading())?;
        let epoch = leads.epoch()?;
        let serves = |id: ServerId, state: &State<Writes>| {
            state.serving() && is_with(state, id, leader) && state.epoch() == Some(epoch)
        };
        let joins = |id: ServerId, state: &State<Writes>| match state.role() {
            Role::Looking(election) => election.supporters == ServerSet::of(id),
            Role::Following(_) | Role::Leading(_) => false,
        };
        let serving: ServerSet = ensemble
            .up()
            .filter(|(id, s)| serves(*id, s))
            .map(|(id, _)| id)
            .collect();
        let is_stable = self.model.zab.voter_config(leads).is_quorum(&serving)
            && serving.len() < ensemble.members.len()
            && matches!(leads.role(), Role::Leading(leader) if leader.established())
            && ensemble
                .up()
                .all(|(id, state)| serves(id, state) || joins(id, state))
            && ensemble
                .servers()
                .all(|(_, p)| p.disk.accepted_epoch <= epoch);
        is_stable.then_some(leader)
    }

    /// Adds the convergence times of a visited state to the measurements.
    pub fn measure(&self, world: &World, depth: usize) {
        let results = SCHEDULES.into_iter().zip(self.results(world));
        let graphs = self.model.setting.links.then(|| {
            let (graph, result) = self.worst_graph(world);
            (within(graph), Some(result))
        });
        let results: Vec<_> = results.chain(graphs).collect();
        let hash = search::engine::fingerprint(world);
        let mut found = self
            .cache
            .found
            .lock()
            .expect("no thread panics with this lock");
        if found.is_empty() {
            found.extend(
                results
                    .iter()
                    .map(|(schedule, _)| Measurements::none(*schedule)),
            );
        }
        for (found, (schedule, result)) in found.iter_mut().zip(results) {
            let Some(Some(length)) = result else { continue };
            let rounds = usize::from(length.rounds);
            if found.histogram.len() <= rounds {
                found.histogram.resize(rounds + 1, 0);
            }
            found.histogram[rounds] += 1;
            let rank = |length, depth, hash| (length, std::cmp::Reverse((depth, hash)));
            if found.fingerprint == 0
                || rank(length, depth, hash) > rank(found.worst, found.depth, found.fingerprint)
            {
                found.schedule = schedule;
                found.worst = length;
                found.depth = depth;
                found.fingerprint = hash;
            }
        }
    }
}

impl Measurements {
    fn none(schedule: Schedule) -> Self {
        Self {
            schedule,
            histogram: Vec::new(),
            worst: Length::default(),
            depth: 0,
            fingerprint: 0,
        }
    }
}

/// Returns whether a server is `leader` itself or follows it.
fn is_with(state: &State<Writes>, id: ServerId, leader: ServerId) -> bool {
    state.following() == Some(leader) || (id == leader && state.is_leading())
}
