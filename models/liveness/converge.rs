//! Runs the convergence check on the bounded models and prints its report and counterexamples.
//!
//! Spec: `spec/7-convergence.md`.

use super::convergence::{
    CONVERGES, ConvergenceModel, LED, MAX_ROUNDS, Measurements, SCHEDULES, UNDISTURBED,
};
use super::scheduler::{OldMessages, RoundState, Schedule, Scheduler};
use crate::zab::bounds::{Bounds, Reconfiguration};
use crate::zab::catalogue::{self, Spec};
use crate::zab::explain;
use crate::zab::graph::LinkGraph;
use crate::zab::model::{Environment, Setting};
use crate::zab::state::World;
use console::outln;
use display::conclusion::{Conclusion, Verdict};
use display::style::Palette;
use display::table::{
    StreamingTable, align_right, grouped, number_column, seconds, table_of, text_column,
};
use explore::coverage::Coverage;
use explore::run;
use explore::trace::Trace;
use search::engine::{End, Limits, Outcome};
use std::fmt::Write as _;
use verification::Mutant;

/// The models and bounds in which convergence is checked by default.
pub const DEFAULT: &[(&str, Bounds)] = &[
    ("election", Bounds::new(3, 0, 0, 1)),
    ("zab", Bounds::new(3, 1, 1, 1)),
    ("zab", Bounds::new(3, 0, 2, 0)),
    (
        "zab",
        Bounds {
            observers: 1,
            ..Bounds::new(3, 1, 1, 0)
        },
    ),
    (
        "zab",
        Bounds {
            observers: 1,
            wipes: 1,
            ..Bounds::new(3, 1, 0, 0)
        },
    ),
    (
        "replaced",
        Bounds {
            wipes: 1,
            ..Bounds::new(3, 1, 1, 0)
        },
    ),
    ("ensemble", Bounds::new(3, 1, 0, 0)),
    (
        "ensemble",
        Bounds {
            malformed_votes: 1,
            ..Bounds::new(3, 0, 0, 0)
        },
    ),
    ("ensemble", Bounds::new(2, 1, 1, 1).with_pending_saves()),
    (
        "ensemble",
        Bounds {
            reconfigure: Some(Reconfiguration::of_range(1, 1, 1)),
            ..Bounds::new(2, 1, 1, 0)
        },
    ),
    (
        "links",
        Bounds {
            link_failures: 1,
            ..Bounds::new(3, 0, 0, 0)
        },
    ),
];

/// The result of checking one model within one set of bounds.
struct Explored {
    checked: ConvergenceModel,
    outcome: Outcome,
    found: Vec<Measurements>,
}

/// Builds a model that checks only the convergence properties that apply to it.
pub fn model(spec: &Spec, bounds: Bounds, variant: Mutant) -> ConvergenceModel {
    let ids: &[&str] = match spec.setting {
        Setting {
            election_alone: true,
            ..
        } => &[CONVERGES],
        Setting { links: true, .. } => &[CONVERGES, UNDISTURBED, LED],
        _ => &[CONVERGES, UNDISTURBED],
    };
    let model = Environment::new(spec.setting, bounds, variant, &[], false);
    ConvergenceModel::new(model, ids)
}

/// Returns the default configurations of `model`, or of all models if it is `None`.
pub fn runs(model: Option<&str>) -> Vec<(&'static Spec, Bounds)> {
    let spec = |name| catalogue::find(name).expect("a model of the catalogue");
    DEFAULT
        .iter()
        .filter(|(name, _)| model.is_none_or(|model| model == *name))
        .map(|(name, bounds)| (spec(name), *bounds))
        .collect()
}

/// Checks each configuration and prints the tables. Returns the conclusion without printing it.
/// Adds the handler coverage to the given counters.
pub fn run_all(
    runs: &[(&'static Spec, Bounds)],
    worst: bool,
    limits: Limits,
    coverage: &Coverage,
) -> Conclusion {
    let table = lengths();
    outln!("\n{TABLE_INTRO}\n{}", table.header());
    let done = search_all(runs, limits, coverage, |explored| {
        explored.print_lengths(&table)
    });
    outln!("\nShare of states by rounds until convergence, with the schedule restart:\n");
    outln!("{}", distribution(&done));
    for explored in &done {
        explored.print_violation();
        if worst {
            explored.print_worst();
        }
    }
    conclude(&done, runs.len())
}

/// Runs the same searches as [`run_all`], but prints nothing.
pub fn run_quietly(
    runs: &[(&'static Spec, Bounds)],
    limits: Limits,
    coverage: &Coverage,
) -> Conclusion {
    conclude(&search_all(runs, limits, coverage, |_| {}), runs.len())
}

/// Searches each configuration until one has a violation. Calls `on_result` after each search.
fn search_all(
    runs: &[(&'static Spec, Bounds)],
    limits: Limits,
    coverage: &Coverage,
    on_result: impl Fn(&Explored),
) -> Vec<Explored> {
    let mut done = Vec::new();
    for (spec, bounds) in runs {
        let checked = model(spec, *bounds, Mutant::Unmodified);
        let title = format!("convergence of {} {bounds}", spec.setting.name);
        let look = |world: &World, depth| checked.scheduler().measure(world, depth);
        let outcome = run::explore(&title, &checked.model, limits, &look);
        let found = checked.take_measurements();
        let end = outcome.end;
        coverage.merge(&checked.model.coverage);
        let explored = Explored {
            checked,
            outcome,
            found,
        };
        on_result(&explored);
        done.push(explored);
        if end == End::Violation || run::interrupted() {
            break;
        }
    }
    done
}

fn conclude(done: &[Explored], planned: usize) -> Conclusion {
    let missing_timer = done
        .iter()
        .find_map(|e| e.checked.model.missing_timer.get());
    let most = done.iter().flat_map(|e| &e.found).map(|f| f.worst).max();
    let most = most.unwrap_or_default();
    let violated = done.iter().find(|e| e.outcome.end == End::Violation);
    if let Some(missing_timer) = missing_timer {
        Conclusion::new(Verdict::Failed, missing_timer.to_string())
    } else if let Some(explored) = violated {
        let reason = format!("{} does not converge once faults end", explored.name());
        Conclusion::new(Verdict::Failed, reason)
    } else if done.len() < planned || done.iter().any(|e| e.outcome.end != End::Complete) {
        let complete = done.iter().filter(|e| e.outcome.end == End::Complete);
        let complete = complete.count();
        let reason = format!("convergence was evaluated in {complete} of {planned} searches");
        Conclusion::new(Verdict::Incomplete, reason)
    } else {
        let reason = format!("every state converges within {} rounds", most.rounds);
        Conclusion::new(Verdict::Passed, reason)
    }
}

impl Explored {
    fn name(&self) -> String {
        let environment = &self.checked.model;
        format!("{} {}", environment.setting.name, environment.bounds)
    }

    /// Prints one row per schedule.
    fn print_lengths(&self, table: &StreamingTable) {
        let found = self.found.iter();
        for (i, found) in found
            .filter(|found| !found.histogram.is_empty())
            .enumerate()
        {
            let first = |text: String| if i == 0 { text } else { String::new() };
            let row = table.row([
                first(self.checked.model.setting.name.to_owned()),
                first(self.checked.model.bounds.to_string()),
                grouped(found.histogram.iter().sum()),
                found.schedule.name().to_owned(),
                found.worst.rounds.to_string(),
                found.worst.steps.to_string(),
                (found.depth - 1).to_string(),
                first(seconds(self.outcome.elapsed)),
            ]);
            outln!("{row}");
        }
    }

    fn print_violation(&self) {
        let Some(discovery) = self.outcome.discoveries.first() else {
            return;
        };
        let counterexample = run::counterexample(&self.checked.model, &self.outcome, discovery);
        console::write_stdout(format_args!(
            "{}",
            counterexample.text(Palette::of_stdout())
        ));
    }

    fn print_worst(&self) {
        let Some(found) = self.found.first() else {
            return;
        };
        let path = self.outcome.path_to(&self.checked.model, found.fingerprint);
        let title = format!("the slowest state of {}", self.name());
        let trace = Trace::of(&self.checked.model, &path, None);
        console::write_stdout(format_args!("{}", trace.text(&title, Palette::of_stdout())));
        let last = path.steps.last().map_or(&path.init, |step| &step.state);
        let rounds = usize::from(found.worst.rounds);
        console::write_stdout(format_args!(
            "{}",
            self.checked
                .scheduler()
                .describe_rounds(last, found.schedule, rounds)
        ));
    }
}

/// The text above the first table.
const TABLE_INTRO: &str = "\
Convergence: from every state, the faults end and a fair scheduler continues the run. The table
shows the most rounds until all servers serve clients. In each round, saves become durable, the
messages of the previous round arrive, and due timers fire. The schedules are:
  restart    servers that are down restart; messages in flight are lost
  reversed   like restart, but messages from the highest server id arrive first
  down       servers that are down stay down
  delayed    like restart, but the messages in flight arrive in round 3
  very late  like restart, but the messages in flight arrive after convergence
  any links  like restart, for every graph of working links; there must be a leader if and
             only if some server has two-way links to a quorum
";

/// Returns the table of worst-case convergence times, with one row per configuration and schedule.
fn lengths() -> StreamingTable {
    let columns = vec![
        text_column("model", 8),
        text_column("bounds", 40),
        number_column("states", 9),
        text_column("schedule", 9),
        number_column("rounds", 6),
        number_column("steps", 5),
        number_column("from depth", 10),
        number_column("time", 7),
    ];
    StreamingTable::new(columns, 1)
}

/// The inclusive upper end of each histogram bucket, in rounds.
const BUCKET_ENDS: [usize; 8] = [0, 5, 10, 15, 20, 25, 30, MAX_ROUNDS];

/// Formats the percentage of states in each histogram bucket.
fn distribution(done: &[Explored]) -> String {
    let mut header = vec!["rounds".to_owned()];
    let mut from = 0;
    for to in BUCKET_ENDS {
        header.push(match (from, to) {
            (from, to) if from == to => to.to_string(),
            (from, MAX_ROUNDS) => format!("{from}-"),
            (from, to) => format!("{from}-{to}"),
        });
        from = to + 1;
    }
    let header: Vec<_> = header.iter().map(String::as_str).collect();
    let mut table = table_of(&header);
    for explored in done {
        let Some(found) = explored.found.iter().find(|f| f.schedule == SCHEDULES[0]) else {
            continue;
        };
        let all: usize = found.histogram.iter().sum();
        let mut row = vec![explored.name()];
        let mut from = 0;
        for to in BUCKET_ENDS {
            let class = found.histogram.iter().skip(from).take(to + 1 - from);
            let share = 100.0 * class.sum::<usize>() as f64 / all.max(1) as f64;
            row.push(if share == 0.0 {
                "-".to_owned()
            } else {
                format!("{share:.2} %")
            });
            from = to + 1;
        }
        table.add_row(row);
    }
    align_right(&mut table, 1..BUCKET_ENDS.len() + 1);
    format!("{}\n", table.trim_fmt())
}

impl Schedule {
    /// Returns the name of the schedule in the table.
    fn name(self) -> &'static str {
        if self.graph != LinkGraph::COMPLETE {
            return "any links";
        }
        match (self.restart, self.descending, self.old) {
            (_, _, OldMessages::Afterwards) => "very late",
            (_, _, OldMessages::InRound(_)) => "delayed",
            (false, ..) => "down",
            (true, true, OldMessages::Lost) => "reversed",
            (true, false, OldMessages::Lost) => "restart",
        }
    }
}

impl std::fmt::Display for Schedule {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if self.restart {
            "all servers start"
        } else {
            "servers that are down stay down"
        })?;
        if self.descending {
            f.write_str(", messages in descending order")?;
        }
        if self.graph != LinkGraph::COMPLETE {
            write!(f, ", {}", self.graph)?;
        }
        match self.old {
            OldMessages::Lost => Ok(()),
            OldMessages::InRound(round) => write!(f, ", old messages in round {round}"),
            OldMessages::Afterwards => f.write_str(", old messages afterwards"),
        }
    }
}

/// The number of rounds that are printed for a run that does not converge.
const PRINTED_ROUNDS: usize = 16;

impl Scheduler<'_> {
    /// Describes, round by round, the fault-free run that violates `property`.
    pub fn describe_suffix(&self, world: &World, property: &str) -> String {
        let schedule = self
            .violating_schedule(property, world)
            .unwrap_or(SCHEDULES[0]);
        let rounds = if property == UNDISTURBED {
            PRINTED_ROUNDS
        } else {
            MAX_ROUNDS
        };
        self.describe_rounds(world, schedule, rounds)
    }

    /// Describes why `property` is violated from `world`. Returns `None` if it holds.
    pub fn explain(&self, property: &str, world: &World) -> Option<String> {
        let schedule = self.violating_schedule(property, world)?;
        if let Some(leader) = self.stable_leader(&self.start_from(world))
            && property == UNDISTURBED
        {
            return Some(format!(
                "server {leader} serves with a quorum; without faults from here ({schedule}), it does \
                 not stay the only leader until the ensemble has converged"
            ));
        }
        let describe_rounds = self.describe_suffix(world, property);
        let end = describe_rounds.lines().next_back().unwrap_or_default();
        Some(format!(
            "without faults from here ({schedule}), the ensemble does not converge: {end}"
        ))
    }

    /// Describes up to `rounds` rounds of a schedule, and stops when the state repeats.
    fn describe_rounds(&self, world: &World, schedule: Schedule, rounds: usize) -> String {
        let mut text = format!("\nWithout faults from here ({schedule}):\n");
        let mut ensemble = self.start_from(world);
        if schedule.old == OldMessages::Afterwards
            && let Some((length, works)) = self.walk(schedule, ensemble.clone())
        {
            let _ = writeln!(
                text,
                "converged after {} rounds; then the old messages arrive",
                length.rounds
            );
            ensemble = self.with_old(works, world, schedule);
        }
        let mut seen = vec![ensemble.key(schedule)];
        for round in 1..=rounds {
            if schedule.old == OldMessages::InRound(round as u8) {
                ensemble = self.with_old(&ensemble, world, schedule);
            }
            let (next, _) = self.round(schedule, &ensemble);
            if round <= PRINTED_ROUNDS || rounds < MAX_ROUNDS {
                let _ = writeln!(text, "round {round}");
                for describe in self.describe_round(schedule, &ensemble) {
                    let _ = writeln!(text, "    {describe}");
                }
                text.push_str(&changes(&ensemble, &next));
            }
            ensemble = next;
            let key = ensemble.key(schedule);
            if let Some(first) = seen.iter().position(|known| *known == key) {
                let _ = writeln!(
                    text,
                    "the state after round {round} equals the state after round {first}, so the run repeats forever"
                );
                return text;
            }
            seen.push(key);
        }
        if rounds == MAX_ROUNDS {
            let _ = writeln!(
                text,
                "the ensemble has not converged after {MAX_ROUNDS} rounds"
            );
        }
        text
    }
}

/// Returns one line for each server that changed in a round.
fn changes(before: &RoundState, after: &RoundState) -> String {
    let mut text = String::new();
    for ((id, process), old) in after.servers().zip(&before.members) {
        if process != &old.process.process {
            let _ = writeln!(text, "> {}", explain::server_line(id, process));
        }
    }
    text
}
