//! The consequence of a broken rule: a short run in which the same code loses a write.
//!
//! The invariant `refinement` fails in the first wrong step, which is usually long before any harm.
//!
//! Spec: `spec/verification/reports.md`.

use crate::{registry, select, suite};
use keepright_engine::explore::exploration::Exploration;
use keepright_engine::explore::registry::Configuration;
use keepright_engine::explore::run::interrupted;
use keepright_engine::explore::trace::{Trace, TraceReport};
use keepright_engine::search::engine::Limits;
use keepright_platform::outln;
use std::time::{Duration, Instant};

/// The invariants whose violation means that a committed write is gone or was replaced.
const LOSS: &[&str] = &["leader_completeness", "prefix_consistency"];

/// The time limit for each search, and for all of them.
const MAX_TIME: [Duration; 2] = [Duration::from_secs(3), Duration::from_secs(15)];

/// Prints a run that loses a write, if one is found soon. It searches within the bounds of `trace`,
/// and then within those of the default searches.
pub fn print(trace: &Trace, limits: Limits) {
    let own = select::configuration_of(trace).ok();
    let all = own.into_iter().chain(suite::default_configurations());
    let checks_loss = |it: &Configuration| {
        let model = registry::find(it.unmodified().model_info().name);
        model.is_ok_and(|model| LOSS.iter().all(|id| model.invariant(id).is_ok()))
    };
    match find(
        all.filter(checks_loss).map(|it| it.build(None, LOSS)),
        limits,
    ) {
        Some(report) => {
            outln!("The same code loses a committed write in this run:");
            report.print();
        }
        None => outln!("A short search has found no run that loses a write. A longer one may.\n"),
    }
}

fn find(models: impl Iterator<Item = Box<dyn Exploration>>, limits: Limits) -> Option<TraceReport> {
    let [each, total] = MAX_TIME;
    let limits = Limits {
        max_time: Some(each),
        workers: None,
        checkpoint: None,
        ..limits
    };
    let started = Instant::now();
    let mut models = models.take_while(|_| started.elapsed() < total && !interrupted());
    models.find_map(|model| {
        let title = format!("a lost write in {}", model.model_info().heading());
        let report = model.find_violation(&title, limits, true).1?;
        let id = report.trace.invariant.as_deref()?;
        LOSS.contains(&id).then_some(report)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_continues_past_a_broken_rule_to_a_lost_write() {
        let model = registry::find("zab").unwrap();
        let within = |bounds: &str, mutant| {
            let mut recorded = model.recorded.iter();
            let configuration = recorded.find(|it| it.bounds() == bounds).unwrap();
            configuration.build(mutant, LOSS)
        };
        let harmless = || within("(2,5,0,0)", Some("keep_own_history"));
        assert!(find([harmless()].into_iter(), Limits::none(1)).is_none());
        let harmful = model.case("commit_without_quorum").unwrap().mutant;
        let models = [harmless(), within("(3,3,1,0)", harmful)];
        let report = find(models.into_iter(), Limits::none(1)).unwrap();
        assert!(report.trace.explanation.unwrap().contains("delivered"));
    }
}
