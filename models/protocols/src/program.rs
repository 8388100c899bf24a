//! The command line of a program that checks one protocol from another crate.
//!
//! Spec: `spec/introduction/consensus.md`.

use super::bounds::{Bounds, Options};
use super::claims;
use super::kind::{Error, Kind};
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand, value_parser};
use keepright_engine::explore::display::conclusion::{Conclusion, Verdict};
use keepright_engine::explore::exploration::Exploration;
use keepright_engine::explore::run::{Run, interrupted};
use keepright_engine::explore::summary::{self, Witnesses};
use keepright_engine::explore::trace_file;
use keepright_engine::search;
use keepright_engine::search::engine::{End, Limits};
use keepright_platform::{errln, outln};
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

#[derive(Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    selection: Selection,
    /// Save the counterexample to this file, for the command replay
    #[arg(long, value_name = "FILE")]
    save: Option<PathBuf>,
    /// Draw the counterexample as a sequence diagram in this SVG file
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
}

#[derive(Subcommand)]
enum Command {
    /// Step through the states in a browser
    Explore {
        /// The name of the model, as a counterexample prints it
        model: Option<String>,
        #[command(flatten)]
        selection: Selection,
        /// The port on localhost
        #[arg(long, default_value_t = 3000)]
        port: u16,
    },
    /// Take the steps of a saved counterexample again
    Replay {
        /// The file that --save has written
        file: PathBuf,
    },
}

/// The options that select a model. They are those that [`Bounds::flags`] prints.
#[derive(Args)]
struct Selection {
    /// Number of servers, 1 to 7
    #[arg(long, value_name = "N", value_parser = value_parser!(u8).range(1..=7))]
    servers: Option<u8>,
    /// Number of client requests
    #[arg(long, value_name = "N")]
    writes: Option<u8>,
    /// Number of times that a timer may fire
    #[arg(long, value_name = "N")]
    timeouts: Option<u8>,
    /// Number of crashes, each of which may be followed by a restart
    #[arg(long, value_name = "N")]
    crashes: Option<u8>,
    /// Check the protocol with this deliberate bug
    #[arg(long, value_name = "NAME")]
    mutant: Option<String>,
    #[command(flatten)]
    others: Options,
}

impl Selection {
    /// Returns the selected bounds, or `None` if no option sets one. The size and the number of
    /// requests default to those of `default`, and all faults to 0.
    fn bounds(&self, default: Bounds) -> Result<Option<Bounds>, Error> {
        let others = &self.others;
        let proposers = others.proposers;
        let acceptors = others.acceptors;
        let own = [self.servers, self.writes, self.timeouts, self.crashes];
        if own == [None; 4] && others.sets_no_bounds() {
            return Ok(None);
        }
        let size = match (default.servers, self.servers, proposers.or(acceptors)) {
            (0, None, _) => Bounds::roles(
                proposers.unwrap_or(default.proposers),
                acceptors.unwrap_or(default.acceptors),
            ),
            (1.., servers, None) => Bounds::servers(servers.unwrap_or(default.servers))
                .writes(self.writes.unwrap_or(default.writes)),
            _ => {
                let options = default.size_options();
                return Err(Error::Usage(format!("this protocol has {options}")));
            }
        };
        Ok(Some(Bounds {
            timeouts: self.timeouts.unwrap_or(0),
            crashes: self.crashes.unwrap_or(0),
            partitions: others.partitions,
            timely: others.timely,
            ..size
        }))
    }
}

impl Kind {
    /// Runs a program that checks this protocol, with the arguments of the process.
    ///
    /// Without arguments, the program searches the default bounds, requires a witness for each
    /// invariant, and confirms the known weaknesses and the mutants. `--help` lists the options and
    /// the commands `explore` and `replay`. The exit code is 0 if the check passes, 1 if it fails
    /// or is incomplete, and 2 after an error.
    pub fn main(&self) -> ExitCode {
        match self.execute(std::env::args_os().collect()) {
            Ok(true) => ExitCode::SUCCESS,
            Ok(false) => ExitCode::FAILURE,
            Err(error) => {
                errln!("error: {error}");
                ExitCode::from(2)
            }
        }
    }

    fn execute(&self, arguments: Vec<OsString>) -> Result<bool, Error> {
        let matches = Cli::command()
            .about(self.info.about)
            .get_matches_from(arguments);
        let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
        match &cli.command {
            None => self.check(&cli),
            Some(Command::Replay { file }) => self.replay(file),
            Some(Command::Explore {
                model,
                selection,
                port,
            }) => {
                self.ensure_is(model.as_deref().unwrap_or(self.info.name))?;
                self.select(selection)?.erased().serve(*port)?;
                Ok(true)
            }
        }
    }

    fn bounds(&self, selection: &Selection) -> Result<Option<Bounds>, Error> {
        let missing = || Error::Usage("the protocol has no default bounds in its INFO".into());
        let bounds = selection.bounds(*self.info.bounds.first().ok_or_else(missing)?)?;
        Ok(bounds.map(|it| self.validate(it)).transpose()?)
    }

    fn select(&self, selection: &Selection) -> Result<Box<dyn Exploration>, Error> {
        let mutant = selection.mutant.as_deref();
        let given = self.bounds(selection)?.map(|bounds| self.within(bounds));
        Ok(match &selection.others.claim {
            Some(id) => self.claim(id, given, mutant)?.case.exploration(),
            None => self.entry().open(given, mutant)?,
        })
    }

    fn ensure_is(&self, model: &str) -> Result<(), Error> {
        let name = self.info.name;
        let other = || Error::Usage(format!("this program has the model {name}, not {model}"));
        (model == name).then_some(()).ok_or_else(other)
    }

    /// Runs the selected searches, prints the report, and returns whether the check has passed.
    fn check(&self, cli: &Cli) -> Result<bool, Error> {
        let selection = &cli.selection;
        let bounds = self.bounds(selection)?;
        let is_one_case = selection.mutant.is_some() || selection.others.claim.is_some();
        let (models, witnesses) = match bounds {
            _ if is_one_case => (vec![self.select(selection)?], Witnesses::Optional),
            Some(_) => (self.runs(bounds), Witnesses::Optional),
            None => (self.runs(None), Witnesses::Required),
        };
        let planned = models.len();
        let runs = search(models, |run| outln!("{}", summary::line(run)));
        let remarks = summary::remarks(&runs);
        let table = summary::invariant_table(&runs);
        outln!("{remarks}\n{table}\n");
        if let Some(report) = runs.iter().find_map(|run| run.counterexample.as_ref()) {
            report.print();
            if let Some(file) = &cli.save {
                trace_file::save(file, &report.trace)?;
            }
            if let Some(file) = &cli.svg {
                trace_file::write(file, &report.diagram)?;
            }
        } else if cli.save.is_some() || cli.svg.is_some() {
            errln!("There is no counterexample, so no file was written.");
        }
        let mut conclusion = summary::conclusion(&runs, planned, witnesses);
        if conclusion.is_passed() && witnesses == Witnesses::Required {
            conclusion = self.confirm_violations(conclusion);
        }
        conclusion.print();
        Ok(conclusion.is_passed())
    }

    /// Searches for the violations that must exist: those of the claims and of the mutants.
    fn confirm_violations(&self, mut conclusion: Conclusion) -> Conclusion {
        let claimed = self.claims(None);
        if !claimed.is_empty() {
            let found = claims::try_all(&claimed, limits());
            outln!("{}", claims::table(&found));
            conclusion = conclusion.and(claims::conclusion(&found, claimed.len()));
        }
        for case in self.entry().mutants {
            let name = case.name;
            let (outcome, _) = case.exploration().find_violation(name, limits(), false);
            let id = case.invariant;
            let (verdict, reason) = match outcome.end {
                End::Violation if outcome.has_panicked() => {
                    (Verdict::Failed, "panics instead of violating")
                }
                End::Violation => {
                    outln!("The mutant {name} violates {id}. To see how, add --mutant {name}");
                    continue;
                }
                End::Complete => (Verdict::Failed, "does not violate"),
                _ => (Verdict::Incomplete, "has not yet violated"),
            };
            return Conclusion::new(verdict, format!("the mutant {name} {reason} {id}"));
        }
        conclusion
    }

    /// Replays a trace file, and returns whether its last state satisfies the invariants.
    fn replay(&self, file: &Path) -> Result<bool, Error> {
        let saved = trace_file::load(file)?;
        self.ensure_is(&saved.model)?;
        let flags = ["replay"]
            .into_iter()
            .chain(saved.bounds.split_whitespace());
        let invalid = || Error::Usage(format!("{} has invalid bounds", file.display()));
        let cli = Cli::try_parse_from(flags).map_err(|_| invalid())?;
        let bounds = self.bounds(&cli.selection)?.ok_or_else(invalid)?;
        let model = self.entry().reopen(&self.within(bounds), &saved)?;
        model.erased().replay(&saved)?.print();
        Ok(saved.invariant.is_none())
    }
}

/// Searches the models in order until one is not complete, and passes each result to `report`.
fn search(models: Vec<Box<dyn Exploration>>, report: impl Fn(&Run)) -> Vec<Run> {
    let mut runs = Vec::new();
    for model in models {
        let run = model.run(limits(), "");
        report(&run);
        let must_stop = run.outcome.end != End::Complete || interrupted();
        runs.push(run);
        if must_stop {
            break;
        }
    }
    runs
}

/// Returns limits that allow all cores and most of the memory.
fn limits() -> Limits {
    Limits {
        max_memory: search::memory::limit(),
        ..Limits::none(std::thread::available_parallelism().map_or(1, usize::from))
    }
}
