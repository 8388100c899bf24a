//! The command line of `check`. May use: every room; none may use it.

mod bench;
mod bounds;
mod bugs;
mod exact;
mod help;
mod how;
mod induct;
mod kept;
mod live;
mod mutants;
pub mod reopen;
mod run;
pub mod select;
#[cfg(test)]
mod tests;
mod together;

use crate::compare;
use crate::liveness::converge;
use crate::replay::files;
use crate::replay::journal;
use crate::report::baseline;
use crate::report::json;
use crate::report::list;
use crate::service::bounds::Options;
use crate::simulate;
use crate::unbounded;
use crate::zab::bounds::Bounds;
use clap::error::{ContextKind, ContextValue};
use clap::{Args, Parser, Subcommand};
use console::outln;
use explore::output::{OutputFiles, OutputOptions};
use how::{How, Pace};
use run::Engine;
use search::engine::Limits;
use search::intern;
use search::workers::WorkerGroup;
use select::Plan;
use std::path::PathBuf;
use together::Together;

/// Model-check keepright's replication protocol: the actors that the server runs, in a world with
/// crashes, restarts, and messages that are lost, repeated, delayed and reordered. Without a command: every model
/// within its default bounds.
#[derive(Parser)]
#[command(version, after_help = help::CHECK, max_term_width = 100, args_conflicts_with_subcommands = true)]
pub struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    everything: Everything,
}

/// The options without a command.
#[derive(Args)]
struct Everything {
    /// Print which handlers of the protocol were exercised
    #[arg(long)]
    coverage: bool,
    /// Write what was explored to this file, if everything passes
    #[arg(long, value_name = "FILE")]
    record: Option<PathBuf>,
    #[command(flatten, next_help_heading = "Output")]
    files: OutputFiles,
    #[command(flatten, next_help_heading = "Limits")]
    how: How,
}

/// Which model, and how far it is explored.
#[derive(Args)]
pub struct Scope {
    /// The model: election, zab, ensemble, replaced, alone, links, unbounded, service, or another protocol (check list)
    /// [default: all]
    model: Option<String>,
    #[command(flatten)]
    bounds: AllBounds,
}

/// The bounds of any model.
#[derive(Args, Default)]
pub struct AllBounds {
    #[command(flatten, next_help_heading = "Bounds")]
    pub shared: Option<Bounds>,
    #[command(flatten)]
    pub service: Option<Options>,
    #[command(flatten)]
    pub alive: Option<unbounded::bounds::Options>,
    #[command(flatten)]
    pub others: Option<protocols::bounds::Options>,
}

#[derive(Subcommand)]
enum Command {
    /// Explore models, and report which invariants hold
    #[command(after_help = help::RUN)]
    Run {
        #[command(flatten)]
        scope: Scope,
        /// Print which handlers of the protocol were exercised
        #[arg(long, help_heading = "Output")]
        coverage: bool,
        #[command(flatten, next_help_heading = "Output")]
        output: OutputOptions,
        #[command(flatten, next_help_heading = "Search")]
        together: Together,
        #[command(flatten, next_help_heading = "Limits")]
        how: How,
    },
    /// List the models with their bounds and invariants, the mutants and the bugs
    List {
        /// Print one JSON document (its fields: spec/8-reports.md)
        #[arg(long)]
        json: bool,
    },
    /// Explore broken variants of the protocol: each must violate its invariant
    #[command(after_help = help::MUTANTS)]
    Mutants {
        /// Only the mutant with this name, with its counterexample step by step
        name: Option<String>,
        /// Look for them, and for the bugs of the past, in the model unbounded
        #[arg(long, conflicts_with = "smallest")]
        unbounded: bool,
        /// Explore the next smaller bounds too: nothing must be found there
        #[arg(long)]
        smallest: bool,
        #[command(flatten, next_help_heading = "Output (--save and --svg with a name)")]
        output: OutputOptions,
        #[command(flatten, next_help_heading = "Limits")]
        how: How,
    },
    /// Bring back bugs that ZooKeeper and other systems once had: each must violate its invariant
    #[command(after_help = help::BUGS)]
    Bugs {
        /// Only the bug with this name, with its counterexample step by step
        name: Option<String>,
        /// Explore the next smaller bounds too: nothing must be found there
        #[arg(long)]
        smallest: bool,
        #[command(flatten, next_help_heading = "Output (--save and --svg with a name)")]
        output: OutputOptions,
        #[command(flatten, next_help_heading = "Limits")]
        how: How,
    },
    /// Check that the ensemble serves clients again after the faults end
    #[command(alias = "converge", after_help = help::LIVE)]
    Live {
        #[command(flatten)]
        options: live::Options,
        #[command(flatten, next_help_heading = "Limits")]
        how: How,
    },
    /// Are the lemmas behind the invariants true after one step from everything that could be, reached or not?
    #[command(after_help = help::INDUCT)]
    Induct {
        #[command(flatten)]
        options: induct::Options,
        #[command(flatten, next_help_heading = "Limits")]
        pace: Pace,
    },
    /// Walk at random, with more faults than a search can exhaust
    #[command(after_help = help::SIMULATE)]
    Simulate {
        #[command(flatten)]
        options: simulate::Options,
        #[command(flatten, next_help_heading = "Output")]
        files: OutputFiles,
        #[command(flatten, next_help_heading = "Limits")]
        pace: Pace,
    },
    /// Add up the tallies of simulations that were shared out
    #[command(after_help = help::MERGE)]
    Merge {
        /// What check simulate --results has written, or logs in which it stands; - for the standard input
        #[arg(required = true, value_name = "FILE")]
        tallies: Vec<PathBuf>,
        #[command(flatten, next_help_heading = "Output")]
        files: OutputFiles,
    },
    /// Walk through the states of a model in a browser
    #[command(after_help = help::EXPLORE)]
    Explore {
        /// The model: election, zab, ensemble, replaced, alone, links, unbounded, service, or another protocol (check list)
        model: String,
        /// The port on localhost
        #[arg(long, default_value_t = 3000)]
        port: u16,
        /// A mutant or a bug instead of the unmodified protocol
        #[arg(long, value_name = "NAME")]
        mutant: Option<String>,
        #[command(flatten)]
        bounds: AllBounds,
    },
    /// Repeat saved counterexamples, or runs of real servers, with the code of today
    #[command(after_help = help::REPLAY)]
    Replay {
        /// Files that --save has written; or the journals of an ensemble, one directory for each server
        #[arg(required = true, value_name = "PATH")]
        paths: Vec<PathBuf>,
        /// Open the last state of the last file in a browser
        #[arg(long)]
        explore: bool,
        /// The port on localhost, for --explore
        #[arg(long, default_value_t = 3000)]
        port: u16,
        #[command(flatten, next_help_heading = "Output")]
        files: OutputFiles,
        #[command(flatten, next_help_heading = "Output")]
        window: Option<journal::Window>,
    },
    /// Tell what has happened to an ensemble of real servers, from their journals, as a page for the browser
    #[command(after_help = help::EXPLAIN)]
    Explain {
        /// The journals, one directory for each server, or a directory that holds them all
        #[arg(required = true, value_name = "DIR")]
        journals: Vec<PathBuf>,
        /// Where the page goes
        #[arg(long, value_name = "FILE", default_value = "incident.html")]
        page: PathBuf,
    },
    /// Compare the protocols: what holds, what goes wrong, what a command costs
    #[command(after_help = help::COMPARE)]
    Compare {
        /// Print one JSON document instead of tables (its fields: spec/8-reports.md)
        #[arg(long)]
        json: bool,
        #[command(flatten, next_help_heading = "Limits")]
        how: How,
    },
    /// Run the actors of another protocol over UDP on this machine
    #[command(after_help = help::SPAWN)]
    Spawn {
        /// The protocol (check list)
        protocol: String,
    },
    /// Count states with and without hashes: the numbers must be equal
    #[command(after_help = help::EXACT, mut_arg("claim", |claim| claim.hide(true)))]
    Exact {
        #[command(flatten)]
        scope: Scope,
        #[command(flatten, next_help_heading = "Limits")]
        how: How,
    },
    /// Explore a model once with one engine and print what that took: for `cargo bench --bench engines`
    #[command(hide = true)]
    Bench {
        /// The model: election, zab or ensemble
        model: String,
        #[arg(long)]
        engine: bench::Engine,
        #[command(flatten)]
        bounds: Option<Bounds>,
        #[command(flatten)]
        how: How,
    },
}

impl Scope {
    fn plan(self) -> Result<Plan, String> {
        select::plan(self.model.as_deref(), self.bounds)
    }
}

/// What somebody may have meant whose command line is no command of ours.
pub fn hint(error: &clap::Error) -> Option<String> {
    let name = match error.get(ContextKind::InvalidSubcommand) {
        Some(ContextValue::String(name)) => name.as_str(),
        _ => return None,
    };
    if select::models().any(|model| model == name) {
        return Some(format!("{name} is a model: check run {name}"));
    }
    let is_bug = crate::bugs::names().any(|bug| bug == name);
    if is_bug {
        return Some(format!("{name} is a bug of the past: check bugs {name}"));
    }
    let is_mutant = crate::mutants::everywhere().any(|(mutant, _)| mutant == name);
    is_mutant.then(|| format!("{name} is a mutant: check mutants {name}"))
}

impl Cli {
    /// By which hashes states are told apart, if the command line says that.
    fn hashes(&self) -> Option<u64> {
        match &self.command {
            None => self.everything.how.hashes,
            Some(
                Command::Run { how, .. }
                | Command::Mutants { how, .. }
                | Command::Bugs { how, .. }
                | Command::Live { how, .. }
                | Command::Compare { how, .. }
                | Command::Exact { how, .. }
                | Command::Bench { how, .. },
            ) => how.hashes,
            Some(_) => None,
        }
    }

    /// Does what the command line asks for. `Ok(false)` if a check has failed.
    pub fn run(self) -> Result<bool, String> {
        if let Some(number) = self.hashes() {
            intern::set_hash_seed(number);
        }
        match self.command {
            None => self.everything.run(),
            Some(Command::Run {
                scope,
                coverage,
                output,
                together,
                how,
            }) => {
                let plan = scope.plan()?;
                let done = run_together(plan, &together, &how, output.clone())?;
                if coverage && !output.json {
                    outln!("{}", run::exercised(&done.runs).table());
                }
                if !output.json {
                    done.conclusion.print();
                }
                Ok(done.conclusion.is_passed())
            }
            Some(Command::Explain { journals, page }) => journal::explain(&journals, &page),
            Some(Command::Compare { json, how }) => compare::run(how.limits(), json),
            Some(Command::Spawn { protocol }) => protocols::spawn::run(&protocol)
                .map(|()| true)
                .map_err(String::from),
            Some(Command::List { json }) => {
                match json {
                    true => outln!("{:#}", json::list()),
                    false => console::write_stdout(format_args!("{}", list::text())),
                }
                Ok(true)
            }
            Some(Command::Live { options, how }) => live::run(&options, how.limits()),
            Some(Command::Induct { options, pace }) => induct::run(&options, pace.limits()),
            Some(Command::Exact { scope, how }) => {
                let plan = scope.plan()?;
                match plan.runs.is_empty() {
                    true => Err("--claim has no effect here: it is for check run".to_owned()),
                    false => Ok(exact::run(plan.runs, how.limits())),
                }
            }
            Some(Command::Mutants {
                name,
                unbounded,
                smallest,
                output,
                how,
            }) => {
                with_a_name("mutants", name.as_deref(), &output)?;
                mutants::run_mutants(
                    name.as_deref(),
                    (smallest, unbounded),
                    how.limits(),
                    &output,
                )
            }
            Some(Command::Bugs {
                name,
                smallest,
                output,
                how,
            }) => {
                with_a_name("bugs", name.as_deref(), &output)?;
                bugs::run_bugs(name.as_deref(), smallest, how.limits(), &output)
            }
            Some(Command::Simulate {
                options,
                files,
                pace,
            }) => simulate::simulate(&options, pace.limits(), &files),
            Some(Command::Merge { tallies, files }) => {
                simulate::merge(&tallies, Limits::none(1), &files)
            }
            Some(Command::Explore {
                model,
                port,
                mutant,
                bounds,
            }) => {
                select::to_open(&model, mutant.as_deref(), bounds)?.serve(port)?;
                Ok(true)
            }
            Some(Command::Bench {
                model,
                engine,
                bounds,
                how,
            }) => {
                let model = select::to_explore(&model, None, bounds)?;
                let measured = bench::measure(model, engine, how.limits().threads)?;
                outln!("{}", serde_json::json!(measured));
                Ok(true)
            }
            Some(Command::Replay {
                paths,
                explore,
                port,
                files,
                window,
            }) => replay(&paths, explore.then_some(port), &files, window),
        }
    }
}

/// Explores what is planned, with other processes if there are to be some.
fn run_together(
    plan: Plan,
    together: &Together,
    how: &How,
    mut output: OutputOptions,
) -> Result<run::Done, String> {
    let planned: Vec<String> = plan.runs.iter().map(|run| run.command()).collect();
    let limits = Limits {
        keep: together.kept.keep(&planned, together.processes()?)?,
        spill: together.kept.spilled()?,
        ..together.limits(how)
    };
    let joined = together.join(&planned, limits)?;
    if !together.writes() {
        output.files = OutputFiles::default();
    }
    let workers = joined
        .as_ref()
        .map(|joined| joined.member as &'static dyn WorkerGroup);
    let limits = Limits {
        workers,
        // Among processes the ways double what is sent, and mostly nobody asks for them.
        max_states_with_parents: if workers.is_some() { 0 } else { MANY },
        ..limits
    };
    let done = run::run_all(plan, together.engine, limits, &output)?;
    if let Some(joined) = joined {
        joined.leave(&done.runs);
    }
    Ok(done)
}

/// A search of more states forgets the ways to them, for the memory, and searches again if it needs one.
const MANY: usize = 1 << 22;

/// An error if files are asked for and there will be many counterexamples.
fn with_a_name(command: &str, name: Option<&str>, output: &OutputOptions) -> Result<(), String> {
    match name.is_none() && output.files.are_wanted() {
        true => Err(format!(
            "--save and --svg are for one counterexample: check {command} NAME --save FILE"
        )),
        false => Ok(()),
    }
}

fn replay(
    paths: &[PathBuf],
    port: Option<u16>,
    files: &OutputFiles,
    window: Option<journal::Window>,
) -> Result<bool, String> {
    match paths.iter().filter(|path| path.is_dir()).count() {
        0 if window.is_some() => Err("--from and --to are for journals".to_owned()),
        0 => files::run(paths, reopen::model_of, port, files),
        journals if journals < paths.len() => {
            let mut others = paths.iter().filter(|path| !path.is_dir());
            let other = others.next().map(|path| path.display().to_string());
            Err(format!(
                "{} is no directory, and the others are: give either files that --save has written, or journals, which \
                 are directories",
                other.unwrap_or_default()
            ))
        }
        _ if port.is_some() => Err(
            "--explore is for files of counterexamples: a run of real servers is no path of a model"
                .to_owned(),
        ),
        _ => journal::run(paths, &window.unwrap_or_default(), files),
    }
}

impl Everything {
    /// Every model within its default bounds, convergence, and whether that has exercised all handlers.
    fn run(&self) -> Result<bool, String> {
        let limits = self.how.limits();
        let output = OutputOptions {
            json: false,
            files: self.files.clone(),
        };
        let done = run::run_all(Plan::of_all(), Engine::Check, limits, &output)?;
        let mut conclusion = done.conclusion;
        if conclusion.is_passed() {
            if let Some(file) = &self.record {
                baseline::write(file, &done.runs)?;
            }
            let tally = run::exercised(&done.runs);
            let converges = converge::run_all(&converge::runs(None), false, limits, &tally);
            if self.coverage {
                outln!("{}", tally.table());
            }
            conclusion = conclusion.and(converges).and(run::covered(&tally));
        }
        conclusion.print();
        Ok(conclusion.is_passed())
    }
}
