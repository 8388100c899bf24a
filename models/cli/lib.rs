//! The command line of `check`: its subcommands and options, and the dispatch to each of them.
//!
//! Commands return `Ok(false)` if a check fails, and an [`Error`] if they cannot run.

mod bench;
mod bounds;
mod bugs;
mod checkpoint;
mod compare;
mod error;
mod exact;
mod files;
mod help;
mod induct;
mod limits;
mod live;
mod mutants;
mod reopen;
mod report;
mod run;
mod select;
mod suite;
#[cfg(test)]
mod tests;
mod workers;

use crate::error::{Error, Result};

use crate::report::json;
use crate::report::list;
use clap::error::{ContextKind, ContextValue};
use clap::{Args, Parser, Subcommand};
use console::outln;
use explore::output::{OutputFiles, OutputOptions};
use limits::{BasicLimits, SearchLimits};
use models::service::bounds::Options;
use models::simulate;
use models::unbounded;
use models::zab::bounds::Bounds;

use search::engine::Limits;
use search::intern;

use select::Plan;
use std::path::PathBuf;
use suite::Suite;
use workers::WorkerOptions;

/// Runs `check` with the arguments of this process and returns its exit code.
pub fn main() -> std::process::ExitCode {
    use console::errln;
    use std::io::IsTerminal as _;
    use std::process::ExitCode;

    let cli = Cli::try_parse().unwrap_or_else(|error| {
        if let Some(hint) = hint(&error) {
            errln!("{hint}\n");
        }
        // A write error while printing the help or the version gets the usual exit code.
        console::exit_on_write_error(error.print());
        std::process::exit(error.exit_code())
    });
    match cli.run() {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            // Wrap the message only for people. Scripts get a single line.
            if std::io::stderr().is_terminal() {
                errln!(
                    "{}",
                    display::style::wrapped("check: ", 4, &error.to_string())
                );
            } else {
                errln!("check: {error}");
            }
            ExitCode::from(2)
        }
    }
}

/// Model checker for keepright's replication protocol and service
///
/// Searches every reachable state of small ensembles that run the server's protocol code, with
/// crashes, restarts, and lost, duplicated, delayed and reordered messages. Without a command, runs
/// a quick suite over all models.
#[derive(Parser)]
#[command(name = "check", version, after_help = help::CHECK, max_term_width = 100, args_conflicts_with_subcommands = true)]
struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    suite: Suite,
}

/// The model to search and its bounds.
#[derive(Args)]
pub struct Scope {
    /// The model to search (see check list models) [default: all models]
    model: Option<String>,
    #[command(flatten)]
    bounds: AllBounds,
}

/// The bound options of all models. Each group is `None` if none of its options was given.
#[derive(Args, Default)]
struct AllBounds {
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
    /// Search a model and report which invariants hold
    #[command(after_help = help::RUN)]
    Run {
        #[command(flatten)]
        scope: Scope,
        /// Print how often each kind of input was exercised in each server state
        #[arg(long, help_heading = "Output")]
        coverage: bool,
        #[command(flatten, next_help_heading = "Output")]
        output: OutputOptions,
        #[command(flatten, next_help_heading = "Search")]
        workers: WorkerOptions,
        #[command(flatten, next_help_heading = "Limits")]
        limits: SearchLimits,
    },
    /// List the models, invariants, scenarios, mutants and historical bugs
    #[command(after_help = help::LIST)]
    List {
        /// Show only the entries that contain this text, or one section such as invariants
        filter: Option<String>,
        /// Print the list as JSON (described in spec/8-reports.md)
        #[arg(long)]
        json: bool,
    },
    /// Verify that each deliberately broken version of the code violates its invariant
    #[command(after_help = help::MUTANTS)]
    Mutants {
        /// Search only this mutant and print its counterexample
        name: Option<String>,
        /// Search the mutants and the reproduced bugs in the unbounded model
        #[arg(long, conflicts_with = "smallest")]
        unbounded: bool,
        /// Also verify that the next smaller bounds have no violation
        #[arg(long)]
        smallest: bool,
        #[command(flatten, next_help_heading = "Output (--save and --svg need a name)")]
        output: OutputOptions,
        #[command(flatten, next_help_heading = "Limits")]
        limits: SearchLimits,
    },
    /// Verify that the models detect historical bugs of ZooKeeper and other systems
    #[command(after_help = help::BUGS)]
    Bugs {
        /// Explain only this bug, such as zk4643 or ZOOKEEPER-4643, and print its counterexample
        name: Option<String>,
        /// Also verify that the next smaller bounds have no violation
        #[arg(long)]
        smallest: bool,
        #[command(flatten, next_help_heading = "Output (--save and --svg need a name)")]
        output: OutputOptions,
        #[command(flatten, next_help_heading = "Limits")]
        limits: SearchLimits,
    },
    /// Check that the ensemble serves clients again after the faults end
    #[command(alias = "converge", after_help = help::LIVE)]
    Live {
        #[command(flatten)]
        options: live::Options,
        #[command(flatten, next_help_heading = "Limits")]
        limits: SearchLimits,
    },
    /// Check that the lemmas behind the invariants are inductive: every step preserves them
    #[command(after_help = help::INDUCT)]
    Induct {
        #[command(flatten)]
        options: induct::Options,
        #[command(flatten, next_help_heading = "Limits")]
        limits: BasicLimits,
    },
    /// Run random walks with more faults and writes than an exhaustive search can cover
    #[command(after_help = help::SIMULATE)]
    Simulate {
        #[command(flatten)]
        options: simulate::Options,
        #[command(flatten, next_help_heading = "Output")]
        files: OutputFiles,
        #[command(flatten, next_help_heading = "Limits")]
        limits: BasicLimits,
    },
    /// Combine the results of a simulation that was split into shards
    #[command(after_help = help::MERGE)]
    Merge {
        /// Files written by check simulate --results, or logs that contain their lines; - reads
        /// standard input
        #[arg(required = true, value_name = "FILE")]
        results: Vec<PathBuf>,
        #[command(flatten, next_help_heading = "Output")]
        files: OutputFiles,
    },
    /// Step through the states of a model in a browser
    #[command(after_help = help::EXPLORE)]
    Explore {
        /// The model to open (see check list models)
        model: String,
        /// The port to listen on, on localhost
        #[arg(long, default_value_t = 3000)]
        port: u16,
        /// Open this mutant or historical bug instead of the unmodified protocol
        #[arg(long, value_name = "NAME")]
        mutant: Option<String>,
        #[command(flatten)]
        bounds: AllBounds,
    },
    /// Replay saved counterexamples, or the journals of real servers, against the current code
    #[command(after_help = help::REPLAY)]
    Replay {
        /// Trace files written by --save, or one journal directory per server
        #[arg(required = true, value_name = "PATH")]
        paths: Vec<PathBuf>,
        /// Open the last state of the last file in a browser
        #[arg(long)]
        explore: bool,
        /// The port that --explore listens on, on localhost
        #[arg(long, default_value_t = 3000)]
        port: u16,
        #[command(flatten, next_help_heading = "Output")]
        files: OutputFiles,
        #[command(flatten, next_help_heading = "Output")]
        window: Option<replay::Window>,
    },
    /// Build an HTML timeline of an incident from the journals of real servers
    #[command(after_help = help::EXPLAIN)]
    Explain {
        /// One journal directory per server, or a directory that contains all of them
        #[arg(required = true, value_name = "DIR")]
        journals: Vec<PathBuf>,
        /// The HTML file to write
        #[arg(long, value_name = "FILE", default_value = "incident.html")]
        page: PathBuf,
    },
    /// Compare the guarantees, weaknesses and costs of Zab and the other protocols
    #[command(after_help = help::COMPARE)]
    Compare {
        /// Print the report as JSON (described in spec/8-reports.md)
        #[arg(long)]
        json: bool,
        #[command(flatten, next_help_heading = "Limits")]
        limits: SearchLimits,
    },
    /// Run one of the other protocols over UDP on this machine
    #[command(after_help = help::SPAWN)]
    Spawn {
        /// The protocol to run (see check list models)
        protocol: String,
    },
    /// Verify that hash collisions hide no states, by also comparing full states
    #[command(after_help = help::EXACT, mut_arg("claim", |claim| claim.hide(true)))]
    Exact {
        #[command(flatten)]
        scope: Scope,
        #[command(flatten, next_help_heading = "Limits")]
        limits: SearchLimits,
    },
    /// Measure one search with one engine, for `cargo bench --bench engines`
    #[command(hide = true)]
    Bench {
        /// The model: election, zab or ensemble
        model: String,
        #[arg(long)]
        engine: bench::Engine,
        #[command(flatten)]
        bounds: Option<Bounds>,
        #[command(flatten)]
        limits: SearchLimits,
    },
}

impl Scope {
    fn plan(self) -> Result<Plan> {
        select::plan(self.model.as_deref(), self.bounds)
    }
}

/// Suggests a command if an unknown subcommand is the name of a model, a bug or a mutant.
pub fn hint(error: &clap::Error) -> Option<String> {
    let name = match error.get(ContextKind::InvalidSubcommand) {
        Some(ContextValue::String(name)) => name.as_str(),
        _ => return None,
    };
    if select::models().any(|model| model == name) {
        return Some(format!("{name} is a model: check run {name}"));
    }
    if models::bugs::find(name).is_some() {
        return Some(format!("{name} is a historical bug: check bugs {name}"));
    }
    let is_mutant = models::mutants::everywhere().any(|(mutant, _)| mutant == name);
    is_mutant.then(|| format!("{name} is a mutant: check mutants {name}"))
}

impl Cli {
    /// Returns the value of `--hash-seed`, if it was given.
    fn hash_seed(&self) -> Option<u64> {
        match &self.command {
            None => self.suite.limits.hash_seed,
            Some(
                Command::Run { limits, .. }
                | Command::Mutants { limits, .. }
                | Command::Bugs { limits, .. }
                | Command::Live { limits, .. }
                | Command::Compare { limits, .. }
                | Command::Exact { limits, .. }
                | Command::Bench { limits, .. },
            ) => limits.hash_seed,
            Some(_) => None,
        }
    }

    /// Runs the command. Returns `Ok(false)` if a check fails.
    pub fn run(self) -> Result<bool> {
        if let Some(number) = self.hash_seed() {
            intern::set_hash_seed(number);
        }
        match self.command {
            None => self.suite.run(),
            Some(Command::Run {
                scope,
                coverage,
                output,
                workers,
                limits,
            }) => {
                let plan = scope.plan()?;
                let results = workers.run(plan, &limits, &output)?;
                if coverage && !output.json {
                    outln!("{}", results.coverage().table());
                }
                Ok(results.finish())
            }
            Some(Command::Explain { journals, page }) => Ok(replay::explain(&journals, &page)?),
            Some(Command::Compare { json, limits }) => Ok(compare::run(limits.get(), json)),
            Some(Command::Spawn { protocol }) => protocols::spawn::run(&protocol)
                .map(|()| true)
                .map_err(Error::from),
            Some(Command::List { filter, json }) => print_list(filter.as_deref(), json),
            Some(Command::Live { options, limits }) => live::run(&options, limits.get()),
            Some(Command::Induct { options, limits }) => induct::run(&options, limits.get()),
            Some(Command::Exact { scope, limits }) => {
                let plan = scope.plan()?;
                if plan.runs.is_empty() {
                    return Err(Error::usage(
                        "--claim does not apply to check exact; use check run",
                    ));
                }
                Ok(exact::run(plan.runs, limits.get()))
            }
            Some(Command::Mutants {
                name,
                unbounded,
                smallest,
                output,
                limits,
            }) => {
                require_name_for_files("mutants", name.as_deref(), &output)?;
                mutants::run(name.as_deref(), smallest, unbounded, limits.get(), &output)
            }
            Some(Command::Bugs {
                name,
                smallest,
                output,
                limits,
            }) => {
                require_name_for_files("bugs", name.as_deref(), &output)?;
                bugs::run(name.as_deref(), smallest, limits.get(), &output)
            }
            Some(Command::Simulate {
                options,
                files,
                limits,
            }) => simulate::simulate(&options, limits.get(), &files).map_err(Error::Usage),
            Some(Command::Merge { results, files }) => {
                simulate::merge(&results, Limits::none(1), &files).map_err(Error::Usage)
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
                limits,
            }) => {
                let model = select::to_explore(&model, None, bounds)?;
                let measured = bench::measure(model, engine, limits.get().threads)?;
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

fn print_list(filter: Option<&str>, as_json: bool) -> Result<bool> {
    let selection = list::Filter::new(filter);
    if as_json {
        outln!("{:#}", json::list(&selection));
        return Ok(true);
    }
    let text = list::text(&selection);
    if text.is_empty() {
        return Err(Error::usage(format!(
            "nothing matches {:?}; to see everything: check list",
            filter.unwrap_or_default()
        )));
    }
    outln!("{}", text.trim_end());
    Ok(true)
}

/// Rejects `--save` and `--svg` without a name, because there would be many counterexamples.
fn require_name_for_files(command: &str, name: Option<&str>, output: &OutputOptions) -> Result<()> {
    if name.is_none() && output.files.are_wanted() {
        return Err(Error::usage(format!(
            "--save and --svg need a single counterexample: check {command} NAME --save FILE"
        )));
    }
    Ok(())
}

/// Replays trace files, or journals if `paths` are directories.
fn replay(
    paths: &[PathBuf],
    port: Option<u16>,
    files: &OutputFiles,
    window: Option<replay::Window>,
) -> Result<bool> {
    match paths.iter().filter(|path| path.is_dir()).count() {
        0 if window.is_some() => Err(Error::usage("--from and --to apply only to journals")),
        0 => files::run(paths, reopen::model_of, port, files),
        journals if journals < paths.len() => {
            let mut others = paths.iter().filter(|path| !path.is_dir());
            let other = others.next().map(|path| path.display().to_string());
            Err(Error::usage(format!(
                "{} is not a directory, but other arguments are: pass either trace files or journal directories",
                other.unwrap_or_default()
            )))
        }
        _ if port.is_some() => Err(Error::usage(
            "--explore applies only to trace files, not to journals",
        )),
        _ => Ok(replay::run(paths, &window.unwrap_or_default(), files)?),
    }
}
