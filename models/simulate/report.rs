//! Formats the output of `check simulate`.

use super::Simulation;
use super::stats::Stats;
use super::workers::Progress;
use display::table::{align_right, grouped, rate, seconds, table_of};
use std::fmt::Write as _;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Returns the progress line.
pub fn progress_line(model: &str, progress: &Progress, elapsed: Duration) -> String {
    let (runs, steps) = (progress.runs.load(Relaxed), progress.steps.load(Relaxed));
    format!(
        "simulate {model}: {} runs, {} steps, {}/s, {}",
        number(runs),
        number(steps),
        rate(steps as usize, elapsed),
        seconds(elapsed)
    )
}

/// Formats the number of events of each kind and the progress towards each goal.
pub fn tables(simulation: &dyn Simulation, stats: &Stats) -> String {
    let mut events = table_of(&["event", "times", "fault"]);
    for (index, (kind, times)) in simulation.kinds().iter().zip(&stats.kinds).enumerate() {
        if *times > 0 || simulation.expects(index) {
            let fault = if kind.is_fault { "fault" } else { "" };
            events.add_row([kind.label, &number(*times), fault]);
        }
    }
    align_right(&mut events, 1..2);
    let mut goals = table_of(&["goal", "in runs", "on average", "at most"]);
    let per_run = |part: u64| part as f64 / stats.runs.max(1) as f64;
    for (label, reached) in simulation.goals().iter().zip(&stats.goals) {
        goals.add_row([
            (*label).to_owned(),
            format!("{:.1} %", 100.0 * per_run(reached.runs)),
            format!("{:.1}", per_run(reached.total)),
            number(reached.most),
        ]);
    }
    align_right(&mut goals, 1..4);
    let mut text = String::new();
    let _ = writeln!(text, "{events}\n\n{goals}\n");
    text
}

/// Returns the expected kinds of event that never occurred.
pub fn missing_events(simulation: &dyn Simulation, stats: &Stats) -> Vec<&'static str> {
    let all = simulation.kinds().iter().zip(&stats.kinds).enumerate();
    all.filter(|(index, (_, times))| **times == 0 && simulation.expects(*index))
        .map(|(_, (kind, _))| kind.label)
        .collect()
}

/// Returns the witnesses that no run found.
pub fn missing_witnesses(stats: &Stats) -> Vec<&str> {
    let all = stats.witnesses.iter();
    all.filter(|(_, runs)| **runs == 0)
        .map(|(name, _)| name.as_str())
        .collect()
}

/// Returns the totals that follow the verdict.
pub fn conclusion(heading: &str, stats: &Stats, planned: u64, elapsed: Duration) -> String {
    let runs = if stats.runs == planned {
        number(planned)
    } else {
        format!("{} of {}", number(stats.runs), number(planned))
    };
    format!(
        "{heading}: {runs} runs, {} steps in {} ({} steps/s), {} steps in the longest run",
        number(stats.steps),
        seconds(elapsed),
        rate(stats.steps as usize, elapsed),
        number(stats.longest)
    )
}

fn number(number: u64) -> String {
    grouped(number as usize)
}
