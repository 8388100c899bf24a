//! Prints the result of a simulation, and combines the results of its shards.

use crate::campaign::Stats;
use crate::checks::{Exemption, QUORUM_CHECK};
use crate::features::Selection;
use crate::promises::Promise;
use crate::promises::faults::{CLIENT_KINDS, KINDS};
use crate::witness::Witness;
use crate::world;
use crate::{Bug, Error, Plan, Recording, RunOptions, Subject};
use keepright_engine::explore::checked::Checked;
use keepright_engine::explore::display::conclusion::{Conclusion, Verdict};
use keepright_engine::explore::display::style::wrapped;
use keepright_engine::explore::display::table::{counted, grouped, seconds, table_of};
use keepright_engine::explore::output::OutputFiles;
use keepright_engine::search::engine::Limits;
use keepright_engine::search::panics::NO_PANIC;
use keepright_platform::outln;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A simulation with this many runs fails if a kind of fault or a witness has never occurred.
const FULL_SIZE: u64 = 1000;
/// The start of the results in a line. A log may put other text before it.
const LINE_PREFIX: &str = "simulated: ";

/// The result of a simulation or of one shard.
#[derive(Serialize, Deserialize)]
pub struct Report {
    pub mutant: Option<String>,
    pub only: Option<String>,
    pub selection: Selection,
    pub seeds: Range<u64>,
    /// The seeds of all shards.
    pub all_seeds: Range<u64>,
    pub elapsed: Duration,
    pub stats: Stats,
}

impl Report {
    /// Prints the report, and returns whether the simulation has passed.
    pub fn print(&self, subject: &Subject, files: &OutputFiles) -> Result<bool, Error> {
        let stats = &self.stats;
        let mut violations = Vec::new();
        for (number, plan) in stats.failures.iter().enumerate() {
            let plan: Plan = plan.parse()?;
            let violated = |plan: &Plan| world::run(plan, subject, false).violation_id();
            let id = violated(&plan);
            violations.extend(id);
            let before = counted(plan.faults.len(), "fault");
            let plan = plan.shrink(|plan| id.is_some() && violated(plan) == id);
            outln!(
                "A run with {before} has failed. It also fails with {}:\n",
                plan.faults.len()
            );
            let none = OutputFiles::default();
            print_trace(&plan, subject, if number == 0 { files } else { &none })?;
        }
        if stats.failures.is_empty() {
            self.print_coverage(subject);
            self.print_shares(subject);
            files.write(None)?;
        }
        for difference in &stats.unrepeatable {
            outln!("{difference}\n");
        }
        let missing = self.missing_coverage();
        let planned = self.seeds.end.saturating_sub(self.seeds.start);
        let conclusion = match missing {
            _ if !stats.unrepeatable.is_empty() => {
                Conclusion::new(Verdict::Failed, "two runs of the same plan differ")
            }
            _ if violations.len() < stats.failures.len() => Conclusion::new(
                Verdict::Failed,
                "a run has failed, but its repetition has not",
            ),
            _ if !violations.is_empty() => conclude(subject, &violations),
            _ if stats.runs < planned => {
                Conclusion::new(Verdict::Incomplete, "no run has failed so far")
            }
            Some(event) => Conclusion::new(Verdict::Failed, format!("no run had {event}")),
            None => conclude(subject, &[]),
        };
        let [runs, planned, steps, minutes, kept] = [
            stats.runs,
            planned,
            stats.steps,
            stats.simulated_ms / 60_000,
            stats.kept,
        ]
        .map(|it| grouped(it as usize));
        let conclusion = conclusion.with_totals(format!(
            "{runs} of {planned} random runs from seed {}: {steps} steps and {minutes} simulated \
             minutes in {}; {} behaviours, {kept} plans kept",
            self.seeds.start,
            seconds(self.elapsed),
            grouped(stats.behaviours.len()),
        ));
        print_differences();
        conclusion.print();
        Ok(conclusion.is_passed())
    }

    /// Returns a fault or a witness that a simulation of this size should have reached.
    fn missing_coverage(&self) -> Option<String> {
        if self.stats.runs < FULL_SIZE || self.selection != Selection::default() {
            return None;
        }
        let mut counts = self
            .faults()
            .chain(self.witnesses(Witness::ALL.iter().copied()));
        counts.find_map(|(count, name)| (count == 0).then_some(name))
    }

    fn faults(&self) -> impl Iterator<Item = (u64, String)> {
        KINDS
            .into_iter()
            .chain(CLIENT_KINDS)
            .map(|it| (*self.stats.faults.get(&it).unwrap_or(&0), format!("{it:?}")))
    }

    fn witnesses(
        &self,
        list: impl IntoIterator<Item = Witness>,
    ) -> impl Iterator<Item = (u64, String)> {
        list.into_iter().map(|it| {
            (
                *self.stats.witnesses.get(&it).unwrap_or(&0),
                it.text().to_owned(),
            )
        })
    }

    /// Prints how often each fault and each witness has occurred.
    fn print_coverage(&self, subject: &Subject) {
        let describe = |(count, name): (u64, String)| format!("{} {name}", grouped(count as usize));
        let of_promises = Promise::ALL.map(Witness::of_promise);
        let mut table = table_of(&["promise", "tested by"]);
        for (promise, witness) in Promise::ALL.into_iter().zip(self.witnesses(of_promises)) {
            if subject.checks(promise.id()) {
                table.add_row([promise.id(), &describe(witness)]);
            }
        }
        outln!("{}\n", table.trim_fmt());
        let others = Witness::ALL
            .iter()
            .copied()
            .filter(|it| !of_promises.contains(it));
        for (title, counts) in [
            ("faults: ", Vec::from_iter(self.faults())),
            ("also reached: ", self.witnesses(others).collect()),
        ] {
            let texts = Vec::from_iter(counts.into_iter().filter(|it| it.0 > 0).map(describe));
            outln!("{}\n", wrapped(title, 4, &texts.join(", ")));
        }
    }

    /// Prints the share of the simulated time for which each check and each exemption has applied.
    fn print_shares(&self, subject: &Subject) {
        let stats = &self.stats;
        let share = |time_ms: u64, total_ms: u64| {
            let percent = 100.0 * time_ms as f64 / total_ms.max(1) as f64;
            format!("{percent:.1} %")
        };
        let quorum_check = format!("{}: {}", QUORUM_CHECK.0.id(), QUORUM_CHECK.1);
        let quorum_ms = stats.checked_ms.get(&quorum_check).copied().unwrap_or(0);
        let mut table = table_of(&[
            "check",
            "share of the time",
            "of that with a healthy quorum",
        ]);
        for promise in Promise::ALL
            .into_iter()
            .filter(|it| subject.checks(it.id()))
        {
            let is_own = |check: &str| check.split(':').next() == Some(promise.id());
            for (check, &time_ms) in stats.checked_ms.iter().filter(|it| is_own(it.0)) {
                let overall = share(time_ms.min(stats.simulated_ms), stats.simulated_ms);
                let needs_quorum = time_ms <= quorum_ms && promise != Promise::Capacity;
                let with_quorum = needs_quorum.then(|| share(time_ms, quorum_ms));
                table.add_row([check, &overall, &with_quorum.unwrap_or_default()]);
            }
        }
        outln!("{}\n", table.trim_fmt());
        let mut table = table_of(&["exemption", "share of the time"]);
        for exemption in Exemption::ALL {
            let time_ms = stats.exempted_ms.get(exemption).copied().unwrap_or(0);
            table.add_row([exemption.title(), &share(time_ms, stats.simulated_ms)]);
        }
        outln!("{}\n", table.trim_fmt());
    }

    pub fn append_to(&self, file: &Path) -> Result<(), Error> {
        let write = || {
            let line = serde_json::to_string(self)?;
            let mut file = File::options().create(true).append(true).open(file)?;
            writeln!(file, "{LINE_PREFIX}{line}")
        };
        write().map_err(|error| Error::File(file.to_owned(), error))
    }
}

/// Prints one run with its verdict, and returns whether it has passed.
pub fn print_run(plan: &Plan, subject: &Subject, files: &OutputFiles) -> Result<bool, Error> {
    let conclusion = conclude(subject, print_trace(plan, subject, files)?.as_slice());
    print_differences();
    conclusion.print();
    Ok(conclusion.is_passed())
}

fn print_differences() {
    let text = "disks, sockets and threads are simulated. A plan with the feature tuned draws its \
                own limits and options. In one without the feature servers, simple models also \
                replace the event loop, the transport, the client port and the storage.";
    outln!("{}\n", wrapped("Differences from a server: ", 4, text));
}

/// Prints the steps of a run, and returns the id of the check that it violates.
fn print_trace(
    plan: &Plan,
    subject: &Subject,
    files: &OutputFiles,
) -> Result<Option<&'static str>, Error> {
    let recording = Recording::new(plan, subject);
    let info = recording.info();
    outln!("{}\n", recording.text());
    let violation = recording.violation.clone();
    if let Some(it) = &violation {
        outln!("{}\n", wrapped("BROKEN: ", 4, &format!("{}: {it}", it.id)));
    }
    outln!(
        "To repeat this run:\n  check-server simulate {}",
        info.flags
    );
    outln!(
        "To step through it in a browser:\n  {}\n",
        info.explore_command()
    );
    if files.are_wanted() {
        let run = recording.into_exploration();
        files.write(
            run.find_violation(crate::NAME, Limits::none(1), true)
                .1
                .as_ref(),
        )?;
    }
    Ok(violation.map(|it| it.id))
}

/// Returns the verdict for runs that have violated the checks with these ids.
fn conclude(subject: &Subject, violations: &[&str]) -> Conclusion {
    match (subject.bug.name, !violations.is_empty()) {
        (None, false) => Conclusion::new(Verdict::Passed, "no run violates a check"),
        (None, true) => Conclusion::new(Verdict::Failed, "a run violates a check"),
        (Some(name), true) if violations.iter().all(|id| *id == NO_PANIC) => Conclusion::new(
            Verdict::Failed,
            format!(
                "the mutant {name} causes a panic, which does not show that a check detects it"
            ),
        ),
        (Some(name), true) => {
            Conclusion::new(Verdict::Passed, format!("the mutant {name} was caught"))
        }
        (Some(name), false) => Conclusion::new(
            Verdict::Failed,
            format!("the mutant {name} was not caught; try more --runs"),
        ),
    }
}

/// Reports the results in `files` as one simulation. The file `-` is the standard input. Returns
/// whether the simulation is complete and has passed.
///
/// # Errors
///
/// Fails if a file cannot be read or written, if there are no valid results, or if the shards
/// overlap or belong to different simulations.
pub fn merge(files: &[PathBuf], bugs: &[Bug], output: &OutputFiles) -> Result<bool, Error> {
    let mut shards = Vec::new();
    for file in files {
        shards.extend(read(file).map_err(|error| Error::File(file.clone(), error))?);
    }
    shards.sort_by_key(|shard| (shard.seeds.start, shard.seeds.end));
    let usage = |problem: &str| Error::Usage(problem.to_owned());
    let mut shards = shards.into_iter();
    let missing =
        || usage("the files have no results; write them with check-server simulate --results");
    let mut total = shards.next().ok_or_else(missing)?;
    for shard in shards {
        if (&shard.mutant, &shard.only, &shard.all_seeds)
            != (&total.mutant, &total.only, &total.all_seeds)
            || shard.selection != total.selection
        {
            return Err(usage(
                "the shards have different options; merge each simulation separately",
            ));
        }
        if shard.seeds.start < total.seeds.end {
            let seed = shard.seeds.start;
            return Err(usage(&format!(
                "two shards overlap at seed {seed}; pass each shard once"
            )));
        }
        total.seeds.end = shard.seeds.end;
        total.elapsed = total.elapsed.max(shard.elapsed);
        total.stats.add(shard.stats);
    }
    total.seeds = total.all_seeds.clone();
    let options = RunOptions {
        only: total.only.clone(),
        ..RunOptions::default()
    };
    total.print(&options.subject(total.mutant.as_deref(), bugs)?, output)
}

fn read(file: &Path) -> io::Result<Vec<Report>> {
    let text = if file.as_os_str() == "-" {
        io::read_to_string(io::stdin())?
    } else {
        fs::read_to_string(file)?
    };
    let results = (1..).zip(text.lines()).filter_map(|(number, line)| {
        let report = serde_json::from_str(line.split_once(LINE_PREFIX)?.1);
        Some(report.map_err(|error| io::Error::other(format!("line {number} is corrupt: {error}"))))
    });
    results.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_does_not_catch_a_mutant() {
        let mut subject = Subject::default();
        subject.bug.name = Some("no_trunc");
        assert!(!conclude(&subject, &[NO_PANIC]).is_passed());
        assert!(conclude(&subject, &[NO_PANIC, "sessions"]).is_passed());
    }
}
