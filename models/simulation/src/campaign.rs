//! Makes many runs, and keeps the plans that reach new behaviour.
//!
//! Half of the runs vary a plan that was kept, and the others draw a new one. The runs of one
//! generation are independent, so the result does not depend on the number of threads.

use crate::world::{self, Outcome};
use crate::{Plan, Subject};
use keepright_types::rng::Rng;
use keepright_types::small::{VecMap, VecSet};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

/// The number of runs after which the kept plans are updated.
const GENERATION: u64 = 64;

/// The totals of some runs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Stats {
    pub runs: u64,
    pub steps: u64,
    pub simulated_ms: u64,
    /// The number of plans that were kept.
    pub kept: u64,
    pub behaviours: VecSet<u64>,
    pub events: VecMap<String, u64>,
    /// For each known failure, the number of runs in which it has occurred.
    pub known: VecMap<String, u64>,
    /// For each `PROMISE: CHECK`, the time for which it has applied.
    pub checked_ms: VecMap<String, u64>,
    /// The plan of each failed run, as text.
    pub failures: Vec<String>,
}

impl Stats {
    pub fn add(&mut self, other: Self) {
        self.runs = self.runs.saturating_add(other.runs);
        self.steps = self.steps.saturating_add(other.steps);
        self.simulated_ms = self.simulated_ms.saturating_add(other.simulated_ms);
        self.kept = self.kept.saturating_add(other.kept);
        self.behaviours.extend(other.behaviours);
        for (totals, counts) in [
            (&mut self.events, other.events),
            (&mut self.known, other.known),
            (&mut self.checked_ms, other.checked_ms),
        ] {
            for (name, count) in counts {
                let total = totals.entry(name).or_default();
                *total = total.saturating_add(count);
            }
        }
        self.failures.extend(other.failures);
    }
}

pub struct Campaign<'a> {
    pub subject: &'a Subject,
    pub threads: usize,
    pub is_mixed: bool,
    /// The number of failed runs at which the campaign ends.
    pub max_failures: usize,
    /// Returns whether a time limit or a signal ends the campaign.
    pub is_over: &'a (dyn Fn() -> bool + Sync),
    /// The number of completed runs, for progress reports.
    pub completed: AtomicU64,
}

impl Campaign<'_> {
    /// Makes one run for each seed.
    pub fn run(&self, seeds: Range<u64>) -> Stats {
        let mut stats = Stats::default();
        let mut kept = Vec::new();
        for first in seeds.clone().step_by(GENERATION as usize) {
            let generation = first..seeds.end.min(first.saturating_add(GENERATION));
            let plans: Vec<Plan> = generation
                .map(|seed| choose(seed, &kept, self.is_mixed))
                .collect();
            let outcomes = self.run_all(&plans, self.max_failures - stats.failures.len());
            for (plan, outcome) in plans.into_iter().zip(outcomes) {
                let Some(outcome) = outcome.into_inner() else {
                    return stats;
                };
                let mut behaviours = outcome.behaviours;
                behaviours.retain(|it| !stats.behaviours.contains(it));
                let is_kept = !behaviours.is_empty() && outcome.violation.is_none();
                if let Some(violation) = &outcome.violation
                    && stats.failures.len() + 1 < self.max_failures
                {
                    // The report may be hours away, and a killed process prints none.
                    keepright_platform::errln!(
                        "A run violates {}: {violation}. To repeat it, use --plan '{plan}'",
                        violation.id
                    );
                }
                let checked_ms = outcome.checked.iter().map(|((promise, check), samples)| {
                    let time_ms = samples * world::SAMPLE_INTERVAL.as_millis() as u64;
                    (format!("{}: {check}", promise.id()), time_ms)
                });
                stats.add(Stats {
                    runs: 1,
                    steps: outcome.steps,
                    simulated_ms: outcome.simulated.as_millis() as u64,
                    kept: is_kept.into(),
                    behaviours: behaviours.into_iter().collect(),
                    events: outcome.events,
                    known: outcome.known.iter().map(|id| (id.to_string(), 1)).collect(),
                    checked_ms: checked_ms.collect(),
                    failures: Vec::from_iter(outcome.violation.map(|_| plan.to_string())),
                });
                if stats.failures.len() >= self.max_failures {
                    return stats;
                }
                kept.extend(is_kept.then_some(plan));
            }
        }
        stats
    }

    /// Makes the runs in parallel. If it stops early, the last outcomes are missing.
    fn run_all(&self, plans: &[Plan], max_failures: usize) -> Vec<OnceLock<Outcome>> {
        let outcomes: Vec<_> = plans.iter().map(|_| OnceLock::new()).collect();
        let next = AtomicUsize::new(0);
        let failures = AtomicUsize::new(0);
        let work = || {
            while !(self.is_over)()
                && failures.load(Relaxed) < max_failures
                && let index = next.fetch_add(1, Relaxed)
                && let Some(plan) = plans.get(index)
            {
                let outcome = outcomes[index].get_or_init(|| world::run(plan, self.subject, false));
                failures.fetch_add(outcome.violation.is_some().into(), Relaxed);
                self.completed.fetch_add(1, Relaxed);
            }
        };
        std::thread::scope(|scope| {
            for _ in 0..self.threads.min(plans.len()) {
                scope.spawn(work);
            }
        });
        outcomes
    }
}

fn choose(seed: u64, kept: &[Plan], is_mixed: bool) -> Plan {
    if kept.is_empty() || seed.is_multiple_of(2) {
        return Plan::draw(seed, is_mixed);
    }
    // The later plans have reached the rarer behaviours.
    let mut rng = Rng::new(seed);
    let count = kept.len() as u64;
    let index = rng.below(count).max(rng.below(count));
    kept[index as usize].vary(&mut rng)
}
