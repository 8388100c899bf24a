//! The command line of `check`: its subcommands and options, and the dispatch to each of them.
//!
//! Commands return `Ok(false)` if a check fails, and an error if they cannot run.

mod bugs;
mod checkpoint;
mod compare;
mod controls;
mod error;
mod exact;
mod files;
mod help;
mod limits;
mod live;
mod mutants;
mod prove;
mod registry;
mod report;
mod run;
mod select;
mod spawn;
mod suite;
#[cfg(test)]
mod tests;
mod workers;

use clap::error::{ContextKind, ContextValue};
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use console::{errln, outln};
use error::{Error, Result};
use explore::display::style::wrapped;
use explore::output::{OutputFiles, OutputOptions};
use limits::{BasicLimits, SearchLimits};
use registry::ModelOptions;
use report::{json, list};
use select::Plan;
use std::io::IsTerminal;
use std::path::PathBuf;
use std::process::ExitCode;
use suite::Suite;
use workers::WorkerOptions;
use zab_models::playground::Playground;

/// Runs `check` with the arguments of this process and returns its exit code.
pub fn main() -> ExitCode {
    let error = match parse().unwrap_or_else(|error| exit_with(&error)).run() {
        Ok(true) => return ExitCode::SUCCESS,
        Ok(false) => return ExitCode::FAILURE,
        Err(error) => error.to_string(),
    };
    // Wrap the message only for people. Scripts get a single line.
    if std::io::stderr().is_terminal() {
        errln!("{}", wrapped("check: ", 4, &error));
    } else {
        errln!("check: {error}");
    }
    ExitCode::from(2)
}

/// Parses the arguments. Applies `--hash-seed` at once, because building a model hashes states.
fn parse() -> Result<Cli, clap::Error> {
    let matches = help::abridge(Cli::command()).try_get_matches()?;
    let options = matches.subcommand().map_or(&matches, |(_, inner)| inner);
    if let Ok(Some(seed)) = options.try_get_one("hash_seed") {
        search::intern::set_hash_seed(*seed);
    }
    Cli::from_arg_matches(&matches)
}

/// Prints a usage error, the help or the version, and exits.
fn exit_with(error: &clap::Error) -> ! {
    if let Some(ContextValue::String(name)) = error.get(ContextKind::InvalidSubcommand)
        && let Some(hint) = select::hint(name)
    {
        errln!("{hint}\n");
    }
    // A write error while printing the help or the version gets the usual exit code.
    console::exit_on_write_error(error.print());
    std::process::exit(error.exit_code())
}

/// Model checker for keepright's replication protocol and service. It searches every reachable state
/// of small ensembles that run the server's protocol code, with crashes, restarts, and lost,
/// duplicated, delayed and reordered messages. Without a command, it runs a quick suite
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
struct Scope {
    /// The model to search (see check list models) [default: all models]
    model: Option<String>,
    /// Check only this invariant, even if another one is violated earlier
    #[arg(
        long,
        value_name = "NAME",
        requires = "model",
        conflicts_with = "claim"
    )]
    invariant: Option<String>,
    #[command(flatten)]
    bounds: ModelOptions,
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
        /// Print the list as JSON (described in spec/verification/reports.md)
        #[arg(long)]
        json: bool,
    },
    /// Verify that each deliberately broken version of the code violates its invariant
    #[command(after_help = help::MUTANTS)]
    Mutants(mutants::Mutants),
    /// Verify that the models detect historical bugs of ZooKeeper and other systems
    #[command(after_help = help::BUGS)]
    Bugs(bugs::Bugs),
    /// Check that the ensemble serves clients again after the faults end
    #[command(alias = "converge", after_help = help::LIVE)]
    Live {
        #[command(flatten)]
        options: live::Options,
        #[command(flatten, next_help_heading = "Limits")]
        limits: SearchLimits,
    },
    /// Prove with an SMT solver that abstract Zab is safe for any number of servers
    #[command(after_help = help::PROVE)]
    Prove(prove::Options),
    /// Explore whole replicas under random, overlapping faults, and check their promises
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
    /// Open the lessons and the playground in a browser, or step through the states of any model
    #[command(after_help = help::EXPLORE)]
    Explore {
        /// The model to open (see check list models) [default: the lessons and the playground]
        model: Option<String>,
        /// The port to listen on, on localhost
        #[arg(long, default_value_t = 3000)]
        port: u16,
        /// Open this mutant or historical bug instead of the unmodified protocol
        #[arg(long, value_name = "NAME", requires = "model")]
        mutant: Option<String>,
        #[command(flatten)]
        bounds: ModelOptions,
        #[command(
            flatten,
            next_help_heading = "A run of check simulate (the model simulation)"
        )]
        run: simulate::RunOptions,
    },
    /// Replay saved counterexamples, or the journals of real servers, against the current code
    #[command(after_help = help::REPLAY)]
    Replay(files::Replay),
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
        /// Print the report as JSON (described in spec/verification/reports.md)
        #[arg(long)]
        json: bool,
        #[command(flatten, next_help_heading = "Limits")]
        limits: SearchLimits,
    },
    /// Run the actors of Zab or another protocol over UDP on this machine
    #[command(after_help = help::SPAWN)]
    Spawn(spawn::Spawn),
    /// Verify that hash collisions hide no states, by also comparing full states
    #[command(after_help = help::EXACT, mut_arg("claim", |claim| claim.hide(true)))]
    Exact {
        #[command(flatten)]
        scope: Scope,
        #[command(flatten, next_help_heading = "Limits")]
        limits: SearchLimits,
    },
}

impl Scope {
    fn plan(&self) -> Result<Plan> {
        let flags = &self.bounds.flags;
        match (self.model.as_deref(), &self.invariant) {
            (Some(model), Some(id)) => Plan::of_invariant(model, id, flags),
            (model, _) => Plan::new(model, flags),
        }
    }
}

impl Cli {
    /// Runs the command. Returns `Ok(false)` if a check fails.
    fn run(self) -> Result<bool> {
        let Some(command) = self.command else {
            return self.suite.run();
        };
        match command {
            Command::Run {
                scope,
                coverage,
                output,
                workers,
                limits,
            } => {
                let results = workers.run(scope.plan()?, &limits, &output)?;
                if coverage && !output.json {
                    outln!("{}", results.coverage().table());
                }
                Ok(results.finish())
            }
            Command::List { filter, json } => print_list(filter.as_deref(), json),
            Command::Mutants(mutants) => mutants.run(),
            Command::Bugs(bugs) => bugs.run(),
            Command::Live { options, limits } => live::run(&options, limits.get()),
            Command::Prove(options) => prove::run(&options),
            Command::Simulate {
                options,
                files,
                limits,
            } => Ok(simulate::simulate(
                &options,
                &select::bugs(),
                limits.get(),
                &files,
            )?),
            Command::Merge { results, files } => {
                Ok(simulate::merge(&results, &select::bugs(), &files)?)
            }
            Command::Explore {
                model,
                port,
                mutant,
                bounds,
                run,
            } => {
                match model {
                    Some(model) if model == simulate::NAME => {
                        registry::reject_options(&bounds.flags)?;
                        let recording = run.record(mutant.as_deref(), &select::bugs())?;
                        let address = recording.address();
                        outln!("The whole run is at http://localhost:{port}/#/steps/{address}");
                        recording.into_exploration().erased().serve(port)?;
                    }
                    _ if run != simulate::RunOptions::default() => {
                        return Err(Error::usage(
                            "--plan and --only apply only to check explore simulation",
                        ));
                    }
                    Some(model) => select::open(&model, mutant.as_deref(), &bounds.flags)?
                        .erased()
                        .serve(port)?,
                    None => serve_playground(&bounds, port)?,
                }
                Ok(true)
            }
            Command::Replay(replay) => replay.run(),
            Command::Explain { journals, page } => Ok(replay::explain(&journals, &page)?),
            Command::Compare { json, limits } => Ok(compare::run(limits.get(), json)),
            Command::Spawn(spawn) => spawn.run().map(|()| true),
            Command::Exact { scope, limits } => exact::run(scope.plan()?, limits.get()),
        }
    }
}

fn serve_playground(bounds: &ModelOptions, port: u16) -> Result<()> {
    registry::reject_options(&bounds.flags)?;
    let playground = Playground::new(list::INVARIANTS).expect("the list of invariants is valid");
    let respond = |request: &str| playground.respond(request);
    Ok(explore::explorer::serve_playground(port, &respond)?)
}

fn print_list(filter: Option<&str>, as_json: bool) -> Result<bool> {
    let selection = list::Filter::new(filter);
    let text = if as_json {
        format!("{:#}", json::list(&selection))
    } else {
        list::text(&selection)
    };
    if text.is_empty() {
        let filter = filter.unwrap_or_default();
        let problem = format!("nothing matches {filter:?}; to see everything: check list");
        return Err(Error::Usage(problem));
    }
    outln!("{}", text.trim_end());
    Ok(true)
}
