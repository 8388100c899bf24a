//! Whether an ensemble that is left in peace gets to work again, from every state of a model.
//!
//! Spec: `spec/7-convergence.md`, "What is checked". The fair schedule of `models/liveness/scheduler.rs` is a function from
//! the ensemble at one round to the ensemble at the next, so what becomes of a state is found by walking; where
//! two walks meet, the rest is known. What it must never do: take an ensemble for one that works because nothing
//! moves any more.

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
use zab::invariants::delivered;
use zab::{History, Mutant, Role, State};

/// A walk of so many rounds that has not come to work never will.
pub const MAX_ROUNDS: usize = 250;

/// The ids of what is checked here.
pub const CONVERGES: &str = "converges";
pub const UNDISTURBED: &str = "leader_undisturbed";
pub const LED: &str = "led_if_possible";
pub const IDS: [&str; 3] = [CONVERGES, UNDISTURBED, LED];

/// How long a walk takes until the ensemble works, and does so for ever.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Length {
    pub rounds: u16,
    pub steps: u16,
}

/// What becomes of an ensemble: `None` if it never comes to work.
pub type Convergence = Option<Length>;

/// A fate, with the ensemble at work at its end.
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

/// What convergence needs to know, and what it has found.
#[derive(Default)]
pub struct ConvergenceCache {
    pub inboxes: Interner<Inbox>,
    pub server_rounds: Memo<&'static ServerRound>,
    results: Memo<Walk>,
    undisturbed: Memo<bool>,
    /// How long it takes in the worst graph of links, and in which.
    graphs: Memo<(LinkGraph, Convergence)>,
    found: Mutex<Vec<Measurements>>,
}

/// What the walks from the visited states have shown.
pub struct Measurements {
    pub schedule: Schedule,
    /// How many states take so many rounds.
    pub histogram: Vec<usize>,
    pub worst: Length,
    pub depth: usize,
    /// The hash of the worst state, the first of the shallowest.
    pub fingerprint: u64,
}

/// A model that is asked for convergence.
pub struct ConvergenceModel {
    pub model: Environment,
    cache: Arc<ConvergenceCache>,
}

impl ConvergenceModel {
    /// The model, asked for those of the [`IDS`] that are among these.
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

    /// What was found, once.
    pub fn take_measurements(&self) -> Vec<Measurements> {
        let found = self.cache.found.lock();
        std::mem::take(&mut found.expect("no thread panics with this lock"))
    }

    /// The model without faults, from any of its states.
    pub fn scheduler(&self) -> Scheduler<'_> {
        self.cache.scheduler(&self.model)
    }
}

/// The model `setting` as [`Environment::new`] makes it, where properties of convergence may be among the `ids`.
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
    match here.is_empty() {
        true => model,
        false => ConvergenceModel::new(model, &here).model,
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
        match IDS.contains(&property) {
            true => self.scheduler(model).explain(property, world),
            false => None,
        }
    }

    fn aftermath(&self, model: &Environment, property: &str, world: &World) -> String {
        match IDS.contains(&property) {
            true => self.scheduler(model).aftermath(world, property),
            false => String::new(),
        }
    }
}

/// The schedules that are tried: whoever is down starts or stays down, and both orders of arrival.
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

/// The schedule under a graph of links.
pub const fn within(graph: LinkGraph) -> Schedule {
    Schedule {
        graph,
        ..SCHEDULES[0]
    }
}

/// The fate of a state under each schedule that asks something of it.
type Results = [Option<Convergence>; SCHEDULES.len()];

thread_local! {
    /// The model, the state and the fates that this thread asked for last: see `LAST_VERDICT` in `models/zab/properties.rs`.
    static LAST_RESULTS: Cell<Option<(u64, u64, Results)>> = const { Cell::new(None) };
}

impl Scheduler<'_> {
    pub fn converges(&self, world: &World) -> bool {
        self.results(world)
            .iter()
            .all(|result| *result != Some(None))
    }

    /// What becomes of a state under each schedule. A world is asked for twice in a row: for the property
    /// and to be measured.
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

    /// What becomes of a state under a schedule. `None` if the schedule asks nothing of it: those that
    /// are up are no quorum and nobody starts.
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
            return None; // The same as with restarts, or nothing to hope for.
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

    /// The graph of links in which it takes longest until there is a leader, or until it is clear that there can be none; the first
    /// in which that never comes.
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

    /// Goes on round by round, to a state whose fate is known, to one that was met before, or to the limit.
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
                // There is nothing after the election, so it does not last.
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

    /// Whether everybody who is up serves, follows one established leader in its epoch, and has delivered
    /// all that it has, the write of the schedule included. With the election alone: whether everybody
    /// who is up follows one of them who leads.
    ///
    /// Where not everybody hears everybody: whether those who can speak with the leader do so; or, if no server and a quorum hear
    /// each other, whether nobody leads.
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

    /// Whether a server that starts while the others are at work leaves them at work, and does not lead
    /// itself. A server that has promised a later epoch is no such joiner: only a new epoch can win it.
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

    /// The first schedule under which a property of convergence falls in this state.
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

    /// Whether `leader` and nobody else leads until everybody is at work.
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

    /// The leader, if a quorum serves in its epoch, somebody is still to join, and nobody has promised a
    /// later epoch. Who joins is down, or LOOKING and has not heard from anybody yet.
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

    /// Notes how long a visited state takes under each schedule.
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

/// Whether a server follows this leader, or is it.
fn is_with(state: &State<Writes>, id: ServerId, leader: ServerId) -> bool {
    state.following() == Some(leader) || (id == leader && state.is_leading())
}
