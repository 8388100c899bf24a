//! The report of `check` without a subcommand: the result for each phase and each promise, and the
//! limits of the verdict.
//!
//! Spec: `spec/verification/reports.md`.

use super::statements::Statement;
use crate::program::{self, Program};

use keepright_engine::explore::checked::{InvariantIds, ModelInfo};
use keepright_engine::explore::display::conclusion::Conclusion;
use keepright_engine::explore::display::style::{Palette, wrapped};
use keepright_engine::explore::display::table::{align_right, grouped, seconds, table_of};
use keepright_engine::explore::run::Run;
use keepright_engine::explore::summary;
use keepright_engine::search::engine::End;
use keepright_platform::outln;

/// Returns the text that precedes the searches.
pub fn introduction(searches: usize) -> String {
    format!("Running {searches} bounded searches of small ensembles with the server's code.")
}

/// The result of a statement that the searches have tested and not violated.
const HOLDS: &str = "holds";

/// The options that count something, each with its noun in the singular and in the plural.
const COUNTS: &[(&str, &str, &str)] = &[
    ("servers", "server", "servers"),
    ("observers", "observer", "observers"),
    ("deviations", "deviation", "deviations"),
    ("devices", "disk", "disks"),
    ("writes", "write", "writes"),
    ("timeouts", "timeout", "timeouts"),
    ("crashes", "crash", "crashes"),
    ("outages", "power outage", "power outages"),
    (
        "membership-changes",
        "membership change",
        "membership changes",
    ),
    ("faulty-disks", "faulty disk", "faulty disks"),
    ("wipes", "lost disk", "lost disks"),
    ("corruptions", "corrupt disk", "corrupt disks"),
    ("swaps", "swapped disk", "swapped disks"),
    ("disk-errors", "disk error", "disk errors"),
    ("link-failures", "link failure", "link failures"),
    ("partitions", "partition", "partitions"),
    ("snapshots", "snapshot", "snapshots"),
    ("elections", "election", "elections"),
    ("reconnects", "reconnect", "reconnects"),
    ("expirations", "expiry", "expiries"),
];

/// The searches of the suite.
pub struct Overview<'a> {
    /// The searches that should run.
    pub planned: &'a [ModelInfo],
    /// The results of the first searches of `planned`.
    pub runs: &'a [Run],
}

impl Overview<'_> {
    /// Prints one row for each model.
    pub fn print_models(&self) {
        let mut table = table_of(&["model", "subject", "searches", "states", "time"]);
        let mut runs = Vec::from_iter(self.runs);
        runs.sort_by_key(|run| self.runs.iter().position(|first| first.name == run.name));
        for runs in runs.chunk_by(|run, next| run.name == next.name) {
            let outcomes = || runs.iter().map(|run| &run.outcome);
            let model = crate::registry::find(runs[0].name).ok();
            let subject = model.and_then(|model| model.description.subject);
            table.add_row([
                runs[0].name,
                subject.unwrap_or("teaching model, for comparison"),
                &runs.len().to_string(),
                &grouped(outcomes().map(|outcome| outcome.distinct).sum()),
                &seconds(outcomes().map(|outcome| outcome.elapsed).sum()),
            ]);
        }
        align_right(&mut table, 2..5);
        outln!("\n{}", table.trim_fmt());
    }

    /// Prints the result of each statement. After a counterexample, which should stay on the
    /// screen, prints only the statements that it violates.
    pub fn print_statements(&self) {
        let outline = &program::current().outline;
        if let Some(run) = self.runs.iter().find(|run| run.violation().is_some()) {
            for statement in outline.statements {
                if statement.invariants.iter().any(|id| run.found(id)) {
                    print_row("VIOLATED", statement.text);
                }
            }
            return;
        }
        outln!();
        for statement in outline.statements {
            print_row(self.evaluate(statement), statement.text);
        }
    }

    /// Returns the statements, and the invariants of production code, that no search has tested.
    pub fn untested(&self) -> Vec<&'static str> {
        let statements = program::current().outline.statements.iter();
        let statements = statements.filter(|it| self.evaluate(it) != HOLDS);
        let runs = || {
            self.runs
                .iter()
                .filter(|run| keepright_protocols::find(run.name).is_none())
        };
        let invariants = runs().flat_map(|run| &run.invariants);
        let invariants = invariants.filter(|ids| !runs().any(|run| run.found(ids.witness_id)));
        let texts = statements.map(|it| it.text);
        texts.chain(invariants.map(|ids| ids.id)).collect()
    }

    /// Returns the result of a statement that no search has violated.
    fn evaluate(&self, statement: &Statement) -> &'static str {
        let is_needed = |ids: &&InvariantIds| statement.invariants.contains(&ids.id);
        let mut result = "not tested";
        for (index, info) in self.planned.iter().enumerate() {
            let checked = Vec::from_iter(info.invariants.iter().filter(is_needed));
            if checked.is_empty() {
                continue;
            }
            let run = self.runs.get(index);
            let Some(run) = run.filter(|run| run.outcome.end == End::Complete) else {
                return "incomplete";
            };
            let witnessed = checked.iter().filter(|ids| run.found(ids.witness_id));
            if witnessed.count() == statement.invariants.len() {
                result = HOLDS;
            }
        }
        result
    }

    /// Prints the bounds and the limits of a suite that has passed. `progress` is the result of the
    /// further checks of `--all`.
    pub fn print_scope(&self, is_all: bool, progress: Option<&Conclusion>) {
        let Program { name, outline, .. } = program::current();
        print_heading(
            "The largest bounds of each kind of search. No search has all of them at once.",
        );
        for kind in outline.kinds {
            let searches = self
                .planned
                .iter()
                .filter(|it| kind.models.contains(&it.name));
            let is_sample = |info: &&ModelInfo| count(info, "samples") > 0;
            if let Some(bounds) = largest_bounds(searches.clone().filter(|it| !is_sample(it))) {
                print_item(&format!("{}: {bounds}.", kind.text));
            }
            if let Some(bounds) = largest_bounds(searches.filter(is_sample)) {
                print_item(&format!("Only a sample of such runs: {bounds}."));
            }
        }
        if let Some(progress) = progress {
            print_item(&format!("Progress: {}.", progress.reasons().join("; ")));
        }

        print_heading("Not covered by this verdict");
        let probability = summary::collision_probability(self.runs);
        print_item(&format!(
            "Runs beyond the bounds, and states that a hash collision hides (probability \
             {probability:.0e})."
        ));
        if !is_all {
            print_item(&format!("{} Run {name} --all.", outline.only_in_all));
        }
        outline.not_covered.iter().copied().for_each(print_item);
        outln!(
            "\nAll searches: {name} --verbose. A counterexample: {}",
            outline.example
        );
    }
}

/// Lists the largest numbers of servers, writes and faults among `searches` in words. Returns
/// `None` if there is no search.
pub fn largest_bounds<'a>(searches: impl Iterator<Item = &'a ModelInfo> + Clone) -> Option<String> {
    let mut parts = Vec::new();
    for (option, singular, plural) in COUNTS {
        match searches.clone().map(|info| count(info, option)).max()? {
            0 => {}
            1 => parts.push(format!("1 {singular}")),
            most => parts.push(format!("{most} {plural}")),
        }
    }
    let mut flags = searches.map(|info| &info.bounds_as_flags);
    let reconfigures = flags.any(|it| it.contains("--reconfigure"));
    parts.extend(reconfigures.then(|| "a membership change".to_owned()));
    let last = parts.pop()?;
    Some(match &parts[..] {
        [] => last,
        _ => format!("{} and {last}", parts.join(", ")),
    })
}

/// Returns the value of an option of a search, or 0 if it has none.
fn count(info: &ModelInfo, option: &str) -> usize {
    let mut words = info.bounds_as_flags.split(' ');
    let value = words.find(|it| it.strip_prefix("--") == Some(option));
    let value = value.and_then(|_| words.next());
    // A scenario determines the number of servers, which its bounds show as in "lease (3)".
    let implied = || {
        info.bounds
            .split(['(', ')'])
            .nth(1)
            .filter(|_| option == "servers")
    };
    value
        .or_else(implied)
        .and_then(|it| it.parse().ok())
        .unwrap_or(0)
}

fn print_heading(text: &str) {
    outln!("\n{}", Palette::of_stdout().strong(text));
}

fn print_row(result: &str, text: &str) {
    outln!("{}", wrapped(&format!("  {result}  "), 4, text));
}

fn print_item(text: &str) {
    outln!("{}", wrapped("  * ", 4, text));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry;
    use crate::report::statements::OF_ZAB;
    use keepright_engine::search::engine::Limits;

    #[test]
    fn statement_holds_only_if_its_searches_finish_and_test_it() {
        let mut recorded = registry::find("ensemble").unwrap().recorded.iter();
        let small = recorded.find(|it| it.bounds() == "(2,1,0,0) observers 1");
        let model = small.unwrap().unmodified();
        let runs = &[model.run(Limits::none(1), "")];
        let planned = [model.model_info(), model.model_info()];
        let evaluate =
            |planned, phase: usize| Overview { planned, runs }.evaluate(&OF_ZAB.statements[phase]);

        let bounds = largest_bounds(planned.iter());
        assert_eq!(bounds.unwrap(), "2 servers, 1 observer and 1 write");
        assert_eq!(evaluate(&planned[..1], 0), "holds");
        // Without a fault, there is no second epoch.
        assert_eq!(evaluate(&planned[..1], 1), "not tested");
        assert_eq!(evaluate(&planned, 0), "incomplete");
        let planned = &planned[..1];
        let untested = Overview { planned, runs }.untested();
        assert_eq!(untested[0], OF_ZAB.statements[1].text);
        assert!(untested.contains(&"leadership2") && !untested.contains(&"integrity"));
    }
}
