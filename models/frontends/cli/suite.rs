//! `check` without a subcommand: the quick suite, or every recorded configuration with `--all`.

use super::limits::SearchLimits;
use super::registry::model_names;
use super::run::{self, Engine, Format};
use super::select::Plan;
use crate::error::Result;
use crate::report::overview::{self, Overview};
use crate::report::record;
use clap::Args;
use console::outln;
use explore::exploration::Exploration;
use explore::output::OutputOptions;
use explore::progress::{recorded_states, set_planned_states};
use service_models::scenario::Layer;
use std::path::PathBuf;
use zab_models::liveness::report::{self, Detail};
use zab_models::unbounded;

/// The quick suite has every configuration in `spec/checked.txt` with at most this many states.
const QUICK_MAX_STATES: usize = 70_000;

/// The smaller limit that applies to the model reconfig, the unbounded model and the service, whose
/// states take much longer to check.
const QUICK_MAX_SLOW_STATES: usize = 35_000;

/// Larger configurations that the quick suite also has. They combine writes with leader changes, or
/// are needed to reach a witness.
const QUICK_EXTRAS: &[&str] = &[
    "zab (3,2,1,1)",
    "ensemble (3,2,1,0)",
    "ensemble (2,1,2,0) reconfigure 1=2,3",
    "alone (3,2,0,0) wipes 1",
    "health (3,1,0,0) link failures 1",
    "production (3,1,0,1) link failures 1 batches por",
    "fresh (3,1,0,0) batches por",
    "unbounded 3 servers; in flight: 2",
    "service renewals (2) reconnects 1",
    "disk purging (2,1,1) corruption all",
    "disk zookeeper (2,1,2)",
    "paxos proposers 2, acceptors 3, crashes 1",
    "multi_paxos servers 3, writes 2, timeouts 2",
];

/// The small scenarios of the service that the quick suite omits, because it has no time left.
const OMITTED_SERVICE_SCENARIOS: &[&str] = &[
    "crowds",
    "superuser",
    "closings",
    "sizes",
    "skips",
    "detours",
    "slices",
];

/// The scenarios of the replica model in the quick suite. Together they reach every witness.
const QUICK_REPLICA_SCENARIOS: &[&str] = &[
    "bytes",
    "lag",
    "waiting",
    "closing",
    "snapshot_size",
    "expiry",
    "in_flight",
    "lease",
    "transfer",
    "watchers",
    "sync",
    "invalid",
];

/// The options of `check` without a subcommand.
#[derive(Args)]
pub struct Suite {
    /// Search every recorded configuration and check convergence (several minutes, about 3 GB)
    #[arg(long)]
    all: bool,
    /// Also print tables of all searches, invariants and models
    #[arg(short, long, help_heading = "Output")]
    verbose: bool,
    /// Print how often each kind of input was exercised in each server state
    #[arg(long, conflicts_with = "json", help_heading = "Output")]
    coverage: bool,
    /// Write the state counts to this file, in the format of spec/checked.txt, if all invariants
    /// hold
    #[arg(long, value_name = "FILE", requires = "all", help_heading = "Output")]
    record: Option<PathBuf>,
    #[command(flatten, next_help_heading = "Output")]
    output: OutputOptions,
    #[command(flatten, next_help_heading = "Limits")]
    limits: SearchLimits,
}

impl Suite {
    /// Runs the suite. Returns `Ok(true)` if it passes.
    pub fn run(&self) -> Result<bool> {
        let limits = self.limits.get();
        let format = if self.verbose || self.output.json {
            Format::detailed(&self.output)
        } else {
            Format::Overview
        };
        let mut plan = Plan::recorded(model_names())?;
        if !self.all {
            plan.runs.retain(|model| is_quick(&**model));
        }
        if format == Format::Overview {
            outln!("{}", overview::INTRODUCTION);
        }
        let planned = Vec::from_iter(plan.runs.iter().map(|model| model.model_info()));
        let sizes = planned
            .iter()
            .filter_map(|info| recorded_states(&info.heading()));
        set_planned_states(sizes.sum());
        let mut results = run::run_all(plan, Engine::Check, limits, format, &self.output.files)?;
        set_planned_states(0);
        let coverage = results.coverage();
        let mut progress = None;
        if self.all && results.conclusion.is_passed() {
            if let Some(file) = &self.record {
                record::write(file, &results.runs)?;
            }
            let detail = if format == Format::Tables {
                Detail::Tables
            } else {
                Detail::Quiet
            };
            let (liveness, _) = report::run(&report::suite_checks(), detail, limits, &coverage);
            let further = liveness.and(run::coverage_conclusion(&coverage));
            results.conclusion = results.conclusion.and(further.clone());
            progress = Some(further);
        }
        if self.coverage {
            outln!("{}", coverage.table());
        }
        if format != Format::Json {
            let overview = Overview {
                planned: &planned,
                runs: &results.runs,
            };
            if self.verbose {
                overview.print_models();
            }
            overview.print_statements();
            if results.conclusion.is_passed() {
                overview.print_scope(progress.as_ref());
                results
                    .conclusion
                    .summarize("every invariant holds within the bounds");
            }
            outln!();
        }
        Ok(results.finish())
    }
}

fn is_quick(model: &dyn Exploration) -> bool {
    let info = model.model_info();
    let scenario = info.bounds.split(' ').next().unwrap_or_default();
    if info.name == Layer::Zab.name() {
        return QUICK_REPLICA_SCENARIOS.contains(&scenario);
    }
    if info.name == Layer::Oracle.name() && OMITTED_SERVICE_SCENARIOS.contains(&scenario) {
        return false;
    }
    let limit = if ["reconfig", unbounded::NAME, Layer::Oracle.name()].contains(&info.name) {
        QUICK_MAX_SLOW_STATES
    } else {
        QUICK_MAX_STATES
    };
    let heading = info.heading();
    QUICK_EXTRAS.contains(&&*heading)
        || info.name != disk::NAME
            && recorded_states(&heading).is_some_and(|states| states <= limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quick_suite_covers_every_model_with_a_quarter_of_the_recorded_states() {
        let mut all_states = 0;
        let mut quick_states = 0;
        let mut quick = Vec::new();
        for model in Plan::recorded(model_names())
            .expect("the models exist")
            .runs
        {
            let info = model.model_info();
            let states = recorded_states(&info.heading());
            let states =
                states.unwrap_or_else(|| panic!("spec/checked.txt lacks {}", info.heading()));
            all_states += states;
            if is_quick(&*model) {
                quick_states += states;
                quick.push(info);
            }
        }
        assert!(
            quick_states * 4 <= all_states,
            "{quick_states} of {all_states}"
        );
        for name in model_names() {
            assert!(quick.iter().any(|info| info.name == name), "{name}");
        }
        for extra in QUICK_EXTRAS {
            assert!(quick.iter().any(|info| info.heading() == *extra), "{extra}");
        }
    }
}
