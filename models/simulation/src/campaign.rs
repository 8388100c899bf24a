//! Makes many runs, and keeps the plans that reach new behaviour.
//!
//! Half of the runs vary a plan that was kept, and the others draw a new one. The runs of one
//! generation are independent, so the result does not depend on the number of threads.

use crate::checks::Exemption;
use crate::features::Selection;
use crate::promises::faults::FaultKind;
use crate::witness::Witness;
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
    pub faults: VecMap<FaultKind, u64>,
    pub witnesses: VecMap<Witness, u64>,
    /// For each `PROMISE: CHECK`, the time for which it has applied.
    pub checked_ms: VecMap<String, u64>,
    /// The time for which each exemption has applied.
    pub exempted_ms: VecMap<Exemption, u64>,
    /// The plan of each failed run, as text.
    pub failures: Vec<String>,
    /// A description of each plan whose two runs differed. Such a run cannot be replayed.
    pub unrepeatable: Vec<String>,
}

impl Stats {
    pub fn add(&mut self, other: Self) {
        self.runs = self.runs.saturating_add(other.runs);
        self.steps = self.steps.saturating_add(other.steps);
        self.simulated_ms = self.simulated_ms.saturating_add(other.simulated_ms);
        self.kept = self.kept.saturating_add(other.kept);
        self.behaviours.extend(other.behaviours);
        add_counts(&mut self.faults, other.faults);
        add_counts(&mut self.witnesses, other.witnesses);
        add_counts(&mut self.checked_ms, other.checked_ms);
        add_counts(&mut self.exempted_ms, other.exempted_ms);
        self.failures.extend(other.failures);
        self.unrepeatable.extend(other.unrepeatable);
    }
}

fn add_counts<K: Ord>(totals: &mut VecMap<K, u64>, counts: VecMap<K, u64>) {
    for (key, count) in counts {
        let total = totals.entry(key).or_default();
        *total = total.saturating_add(count);
    }
}

pub struct Campaign<'a> {
    pub subject: &'a Subject,
    pub threads: usize,
    pub selection: &'a Selection,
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
                .map(|seed| choose(seed, &kept, self.selection))
                .collect();
            let outcomes = self.run_all(&plans, self.max_failures - stats.failures.len());
            for (plan, outcome) in plans.into_iter().zip(outcomes) {
                let outcome = match outcome.into_inner() {
                    Some(Ok(outcome)) => outcome,
                    Some(Err(difference)) => {
                        keepright_platform::errln!("{difference}");
                        stats.runs += 1;
                        stats.unrepeatable.push(difference);
                        continue;
                    }
                    None => return stats,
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
                let to_ms = |samples: &u64| samples * world::SAMPLE_INTERVAL.as_millis() as u64;
                let checked_ms = outcome.checked.iter().map(|((promise, check), samples)| {
                    (format!("{}: {check}", promise.id()), to_ms(samples))
                });
                let exempted_ms = outcome
                    .exempted
                    .iter()
                    .map(|(it, samples)| (*it, to_ms(samples)));
                stats.add(Stats {
                    runs: 1,
                    steps: outcome.steps,
                    simulated_ms: outcome.simulated.as_millis() as u64,
                    kept: is_kept.into(),
                    behaviours: behaviours.into_iter().collect(),
                    faults: outcome.faults,
                    witnesses: outcome.witnesses,
                    checked_ms: checked_ms.collect(),
                    exempted_ms: exempted_ms.collect(),
                    failures: Vec::from_iter(outcome.violation.map(|_| plan.to_string())),
                    unrepeatable: Vec::new(),
                });
                if stats.failures.len() >= self.max_failures {
                    return stats;
                }
                kept.extend(is_kept.then_some(plan));
            }
        }
        stats
    }

    /// Makes a run. If it fails, or if `repeats` is set, a second run must be equal to it. The error
    /// describes their difference.
    fn run_one(&self, plan: &Plan, repeats: bool) -> Result<Outcome, String> {
        let outcome = world::run(plan, self.subject, false);
        if (repeats || outcome.violation.is_some())
            && let Some(difference) = outcome.difference(&world::run(plan, self.subject, false))
        {
            return Err(format!("Two runs of --plan '{plan}' differ: {difference}."));
        }
        Ok(outcome)
    }

    /// Makes the runs in parallel. If it stops early, the last outcomes are missing.
    fn run_all(
        &self,
        plans: &[Plan],
        max_failures: usize,
    ) -> Vec<OnceLock<Result<Outcome, String>>> {
        let outcomes: Vec<_> = plans.iter().map(|_| OnceLock::new()).collect();
        let next = AtomicUsize::new(0);
        let failures = AtomicUsize::new(0);
        let work = || {
            while !(self.is_over)()
                && failures.load(Relaxed) < max_failures
                && let index = next.fetch_add(1, Relaxed)
                && let Some(plan) = plans.get(index)
            {
                let outcome = outcomes[index].get_or_init(|| self.run_one(plan, index == 0));
                let has_failed = outcome.as_ref().is_ok_and(|it| it.violation.is_some());
                failures.fetch_add(has_failed.into(), Relaxed);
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

fn choose(seed: u64, kept: &[Plan], selection: &Selection) -> Plan {
    if kept.is_empty() || seed.is_multiple_of(2) {
        return Plan::draw(seed, selection);
    }
    // The later plans have reached the rarer behaviours.
    let mut rng = Rng::new(seed);
    let count = kept.len() as u64;
    let index = rng.below(count).max(rng.below(count));
    kept[index as usize].vary(selection, &mut rng)
}
