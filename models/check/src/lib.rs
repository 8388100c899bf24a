//! The command line of `check`: its subcommands and options, and the dispatch to each of them.
//! The program `check-server` runs the same commands on other models; see [`Program`].
//!
//! Commands return `Ok(false)` if a check fails, and an error if they cannot run.

mod bugs;
mod checkpoint;
mod compare;
mod controls;
mod error;
mod exact;
mod explorer;
mod files;
mod help;
mod limits;
mod live;
mod loss;
mod mutants;
pub mod plain;
mod program;
mod prove;
mod redirect;
mod registry;
mod report;
mod run;
mod select;
mod spawn;
mod suite;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod workers;

pub use error::{Error, Result};
pub use files::Replay;
pub use limits::BasicLimits;
pub use program::{CHECK, Program};
pub use registry::{ModelOptions, reject_options};
pub use report::statements::{Kind, Outline, Statement};
pub use select::saved_options;

use clap::error::{ContextKind, ContextValue};
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use keepright_engine::explore::display::style::wrapped;
use keepright_engine::explore::output::OutputOptions;
use keepright_engine::search;
use keepright_platform::console;
use keepright_platform::{errln, outln};
use limits::SearchLimits;
use report::{json, list};
use select::Plan;
use std::ffi::OsString;
use std::io::IsTerminal;
use std::process::ExitCode;
use suite::Suite;
use workers::WorkerOptions;

/// Runs `program` with the arguments of this process and returns its exit code.
pub fn main(program: &'static Program) -> ExitCode {
    // A search reads large tables at random addresses. With small pages, it would spend much of its
    // time on TLB misses.
    keepright_platform::process::restart_with_huge_pages();
    program.install();
    keepright_platform::process::run_main(run_process)
}

fn run_process() -> ExitCode {
    let name = program::current().name;
    let error = match execute(std::env::args_os().collect()) {
        Ok(true) => return ExitCode::SUCCESS,
        Ok(false) => return ExitCode::FAILURE,
        Err(Error::Arguments(error)) => exit_with(&error),
        Err(error) => error.to_string(),
    };
    // Wrap the message only for people. Scripts get a single line.
    if std::io::stderr().is_terminal() {
        errln!("{}", wrapped(&format!("{name}: "), 4, &error));
    } else {
        errln!("{name}: {error}");
    }
    ExitCode::from(2)
}

/// Returns the definition of the program's command line.
fn command() -> clap::Command {
    let program = program::current();
    let shared = Cli::command().name(program.name).mut_subcommands(|it| {
        let is_foreign = redirect::is_foreign_command(it.get_name());
        it.hide(is_foreign)
    });
    help::abridge((program.extend)(shared))
}

/// Parses and runs a command line.
fn execute(arguments: Vec<OsString>) -> Result<bool> {
    redirect::check_arguments(&arguments)?;
    let matches = command().try_get_matches_from(arguments)?;
    // Building a model hashes states, so the seed comes first.
    let options = matches.subcommand().map_or(&matches, |(_, inner)| inner);
    if let Ok(Some(seed)) = options.try_get_one("hash_seed") {
        search::intern::set_hash_seed(*seed);
    }
    match (program::current().run)(&matches)? {
        Some(is_passed) => Ok(is_passed),
        None => Cli::from_arg_matches(&matches)?.run(),
    }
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

/// Model checker for keepright's replication protocol, Zab. Within stated bounds, it searches the
/// runs of small ensembles that run the server's protocol code, with crashes, restarts, and lost,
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
    /// The model to search (see the command list) [default: all models]
    model: Option<String>,
    /// Check only this invariant, even if another one is violated earlier
    #[arg(long, value_name = "NAME", requires = "model")]
    #[arg(conflicts_with_all = program::is_check().then_some("claim"))]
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
    /// Verify that the models detect historical bugs of ZooKeeper and the Zab paper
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
    /// Open the lessons and the playground in a browser, or step through the states of any model
    #[command(after_help = help::EXPLORE)]
    Explore {
        /// A model, or a bug or mutant whose counterexample to open [default: the lessons and the
        /// playground]
        #[arg(value_name = "NAME")]
        model: Option<String>,
        /// The port to listen on, on localhost
        #[arg(long, default_value_t = 3000)]
        port: u16,
        /// Open this mutant or historical bug instead of the unmodified protocol
        #[arg(long, value_name = "NAME", requires = "model")]
        mutant: Option<String>,
        /// Check only this invariant or liveness property
        #[arg(
            long,
            value_name = "NAME",
            requires = "model",
            conflicts_with = "mutant"
        )]
        invariant: Option<String>,
        #[command(flatten)]
        bounds: ModelOptions,
    },
    /// Replay saved counterexamples against the current code
    #[command(after_help = help::REPLAY)]
    Replay(files::Replay),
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
    #[command(after_help = help::EXACT, mut_args(help::hide_claim))]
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
            Command::Explore {
                model,
                port,
                mutant,
                invariant,
                bounds,
            } => {
                explorer::serve(
                    model.as_deref(),
                    mutant.as_deref(),
                    invariant.as_deref(),
                    &bounds.flags,
                    port,
                )?;
                Ok(true)
            }
            Command::Replay(replay) => replay.run(),
            Command::Compare { json, limits } => Ok(compare::run(limits.get(), json)),
            Command::Spawn(spawn) => spawn.run().map(|()| true),
            Command::Exact { scope, limits } => exact::run(scope.plan()?, limits.get()),
        }
    }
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
        let program = program::current().name;
        let problem = format!("nothing matches {filter:?}; to see everything: {program} list");
        return Err(Error::Usage(problem));
    }
    outln!("{}", text.trim_end());
    Ok(true)
}
