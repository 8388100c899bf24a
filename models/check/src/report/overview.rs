//! The report of `check` without a subcommand: the result for each phase and each promise, and the
//! limits of the verdict.
//!
//! Spec: `spec/verification/reports.md`.

use super::statements::Statement;
use crate::program::{self, Program};
use keepright_engine::explore;
use keepright_engine::explore::checked::{InvariantIds, ModelInfo};
use keepright_engine::explore::display::conclusion::Conclusion;
use keepright_engine::explore::display::style::{Palette, wrapped};
use keepright_engine::explore::display::table::{align_right, counted, grouped, seconds, table_of};
use keepright_engine::explore::run::Run;
use keepright_engine::explore::summary;
use keepright_engine::search::engine::End;
use keepright_platform::outln;

/// The text that precedes the searches.
pub const INTRODUCTION: &str = "\
Searching every reachable state of small ensembles that run the server's code.
Messages can be lost, duplicated, delayed and reordered. Other events have bounds.";

/// The column at which the text of a statement begins.
const INDENT: usize = 15;

/// The options that count something, each with its noun in the singular and in the plural.
const COUNTS: &[(&str, &str, &str)] = &[
    ("servers", "server", "servers"),
    ("observers", "observer", "observers"),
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
    ("disk-errors", "disk error", "disk errors"),
    ("link-failures", "link failure", "link failures"),
    ("partitions", "partition", "partitions"),
    ("snapshots", "snapshot", "snapshots"),
    ("max-epoch", "epoch", "epochs"),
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
        for runs in self.runs.chunk_by(|run, next| run.name == next.name) {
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
            for statement in outline.statements() {
                if statement.invariants.iter().any(|id| run.found(id)) {
                    print_row("VIOLATED", statement.text);
                }
            }
            return;
        }
        for (heading, statements) in outline.sections {
            print_heading(heading);
            statements.iter().for_each(|it| self.print_statement(it));
        }
    }

    /// Returns the statements, and the invariants of production code, that no search has tested.
    pub fn untested(&self) -> Vec<&'static str> {
        let statements = program::current().outline.statements();
        let statements = statements.filter(|it| self.evaluate(it).1.is_none());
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

    fn print_statement(&self, statement: &Statement) {
        let (result, bounds) = self.evaluate(statement);
        print_row(result, statement.text);
        if let Some(bounds) = bounds {
            let line = wrapped(&" ".repeat(INDENT), INDENT, &bounds);
            outln!("{}", Palette::of_stdout().quiet(&line));
        }
    }

    /// Returns the result of a statement that no search has violated and, if it holds, its bounds.
    /// They are those of one search, because no search combines the maxima of all bounds.
    fn evaluate(&self, statement: &Statement) -> (&'static str, Option<String>) {
        let is_needed = |ids: &&InvariantIds| statement.invariants.contains(&ids.id);
        let mut tested = Vec::new();
        for (index, info) in self.planned.iter().enumerate() {
            let checked = Vec::from_iter(info.invariants.iter().filter(is_needed));
            if checked.is_empty() {
                continue;
            }
            let run = self.runs.get(index);
            let Some(run) = run.filter(|run| run.outcome.end == End::Complete) else {
                return ("incomplete", None);
            };
            let witnessed = checked.iter().filter(|ids| run.found(ids.witness_id));
            if witnessed.count() == statement.invariants.len() {
                tested.push((info, run.outcome.distinct));
            }
        }
        let shown = tested
            .iter()
            .max_by_key(|(info, states)| (info.name == statement.model, *states));
        let Some((info, _)) = shown else {
            return ("not tested", None);
        };
        let bounds = describe_bounds(info);
        let text = match tested.len() {
            1 => format!("1 search, with {bounds}"),
            count => format!("{count} searches, such as one with {bounds}"),
        };
        ("holds", Some(text))
    }

    /// Prints the other results and the limits of a suite that has passed. `progress` is the result
    /// of the further checks of `--all`.
    pub fn print_scope(&self, is_all: bool, progress: Option<&Conclusion>) {
        let Program { name, outline, .. } = program::current();
        print_heading("Also checked");
        print_item(outline.also_checked);
        if let Some(progress) = progress {
            print_item(&format!("Progress: {}.", progress.reasons().join("; ")));
        }

        print_heading("Not covered by this verdict (spec/verification/zab-models.md)");
        print_item(
            "Runs beyond the bounds: a bug that needs one more server, write or fault can be missed.",
        );
        if !is_all {
            print_item(&format!("{} Run {name} --all.", outline.only_in_all));
        }
        outline.not_covered.iter().copied().for_each(print_item);
        print_item("Forged messages, and disks that silently lose data that they have flushed.");
        let differences = self.runs.iter().map(|run| &run.differences);
        if let Some(summary) = explore::differences::summarize(differences) {
            print_item(&summary);
        }
        let probability = summary::collision_probability(self.runs);
        print_item(&format!(
            "A state that a hash collision hides. The probability is {probability:.0e}."
        ));
        outln!(
            "\nAll searches: {name} --verbose. A counterexample: {}",
            outline.example
        );
    }
}

/// Lists the numbers of servers, writes and faults of a search in words.
pub fn describe_bounds(info: &ModelInfo) -> String {
    let words = Vec::from_iter(info.bounds_as_flags.split(' '));
    let value = |option: &str| {
        let pair = words
            .windows(2)
            .find(|pair| pair[0].strip_prefix("--") == Some(option));
        pair.map(|pair| pair[1])
    };
    let scenario = value("scenario");
    let mut parts = Vec::new();
    if scenario.is_some() && value("servers").is_none() {
        // The scenario determines the number, which its bounds show as in "lease (3)".
        let servers = info.bounds.split(['(', ')']).nth(1);
        parts.extend(servers.and_then(|it| Some(counted(it.parse().ok()?, "server"))));
    }
    for (option, singular, plural) in COUNTS {
        match value(option) {
            None | Some("0") => {}
            Some("1") => parts.push(format!("1 {singular}")),
            Some(count) => parts.push(format!("{count} {plural}")),
        }
    }
    parts.extend(value("reconfigure").map(|_| "a membership change".to_owned()));
    parts.extend(scenario.map(|_| "scripted clients".to_owned()));
    let last = parts.pop().unwrap_or_default();
    if parts.is_empty() {
        return last;
    }
    format!("{} and {last}", parts.join(", "))
}

fn print_heading(text: &str) {
    outln!("\n{}", Palette::of_stdout().strong(text));
}

fn print_row(result: &str, text: &str) {
    let start = format!("  {result:<width$}", width = INDENT - 2);
    outln!("{}", wrapped(&start, INDENT, text));
}

fn print_item(text: &str) {
    outln!("{}", wrapped("  * ", 4, text));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry;
    use crate::report::statements::PHASES;
    use keepright_engine::search::engine::Limits;

    #[test]
    fn statement_holds_only_if_its_searches_finish_and_test_it() {
        let mut recorded = registry::find("ensemble").unwrap().recorded.iter();
        let small = recorded.find(|it| it.bounds() == "(2,1,0,0) observers 1");
        let model = small.unwrap().unmodified();
        let runs = &[model.run(Limits::none(1))];
        let planned = [model.model_info(), model.model_info()];
        let evaluate = |planned, phase: usize| Overview { planned, runs }.evaluate(&PHASES[phase]);

        let bounds = "1 search, with 2 servers, 1 observer and 1 write".to_owned();
        assert_eq!(evaluate(&planned[..1], 0), ("holds", Some(bounds)));
        // Without a fault, there is no second epoch.
        assert_eq!(evaluate(&planned[..1], 1), ("not tested", None));
        assert_eq!(evaluate(&planned, 0), ("incomplete", None));
        let planned = &planned[..1];
        let untested = Overview { planned, runs }.untested();
        assert_eq!(untested[0], PHASES[1].text);
        assert!(untested.contains(&"leadership2") && !untested.contains(&"integrity"));
    }
}
