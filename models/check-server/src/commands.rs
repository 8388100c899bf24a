//! The commands and options that `check-server` adds to those of `check`.

use crate::help;
use crate::replay;
use clap::{ArgMatches, Args, FromArgMatches, Subcommand};
use keepright_check::{BasicLimits, Error, ModelOptions, Replay, Result};
use keepright_engine::explore::exploration::Exploration;
use keepright_engine::explore::explorer::Start;
use keepright_engine::explore::output::OutputFiles;
use keepright_engine::explore::trace::{Trace, UNMODIFIED};
use keepright_simulation as simulate;
use keepright_simulation::RunOptions;
use std::path::PathBuf;

#[derive(Subcommand)]
enum Command {
    /// Explore whole replicas under random, overlapping faults, and check their promises
    #[command(after_help = help::SIMULATE)]
    Simulate {
        #[command(flatten)]
        options: Box<simulate::Options>,
        #[command(flatten, next_help_heading = "Output")]
        files: OutputFiles,
        #[command(flatten, next_help_heading = "Limits")]
        limits: BasicLimits,
    },
    /// Combine the results of a simulation that was split into shards
    #[command(after_help = help::MERGE)]
    Merge {
        /// Files written by check-server simulate --results, or logs that contain their lines; -
        /// reads standard input
        #[arg(required = true, value_name = "FILE")]
        results: Vec<PathBuf>,
        #[command(flatten, next_help_heading = "Output")]
        files: OutputFiles,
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
}

/// Adds the commands, options and help of this program.
pub fn extend(shared: clap::Command) -> clap::Command {
    let paths = "Trace files written by --save, or one journal directory per server";
    let models = "A model, a mutant whose counterexample to open, or simulation";
    Command::augment_subcommands(shared)
        .about(help::ABOUT)
        .after_help(help::PROGRAM)
        .mut_arg("all", |it| it.help("Search every recorded configuration"))
        .mut_subcommand("list", |it| {
            it.about("List the models, invariants, scenarios and mutants")
        })
        .mut_subcommand("explore", |it| {
            RunOptions::augment_args(it.next_help_heading("Options for the model simulation"))
                .about("Step through the states of a model or a simulated run in a browser")
                .mut_arg("model", |it| it.required(true).help(models))
        })
        .mut_subcommand("replay", |it| {
            replay::Window::augment_args(it)
                .about("Replay saved counterexamples, or the journals of real servers")
                .mut_arg("paths", |it| it.help(paths))
        })
        .mut_subcommands(|it| match help::examples(it.get_name()) {
            Some(examples) => it.after_help(examples),
            None => it,
        })
}

/// Runs a command line if it needs the simulator or a journal.
pub fn run(matches: &ArgMatches) -> Result<Option<bool>> {
    match matches.subcommand() {
        Some(("explore", options)) => explore_simulation(options),
        Some(("replay", options)) => replay_journals(options),
        Some((name, _)) if Command::has_subcommand(name) => {
            Command::from_arg_matches(matches)?.run().map(Some)
        }
        _ => Ok(None),
    }
}

/// Repeats the run of a trace that the simulator has saved.
pub fn model_of(trace: &Trace) -> Result<Option<Box<dyn Exploration>>> {
    if trace.model != simulate::NAME {
        return Ok(None);
    }
    let run: RunOptions = keepright_check::saved_options(trace)?;
    let mutant = Some(&*trace.mutant).filter(|name| *name != UNMODIFIED);
    let recording = run.record(mutant, &bugs()).map_err(boxed)?;
    Ok(Some(recording.into_exploration()))
}

impl Command {
    fn run(self) -> Result<bool> {
        match self {
            Self::Simulate {
                options,
                files,
                limits,
            } => simulate::simulate(&options, &bugs(), limits.get(), &files).map_err(boxed),
            Self::Merge { results, files } => {
                simulate::merge(&results, &bugs(), &files).map_err(boxed)
            }
            Self::Explain { journals, page } => replay::explain(&journals, &page).map_err(boxed),
        }
    }
}

fn explore_simulation(options: &ArgMatches) -> Result<Option<bool>> {
    let text = |id| options.get_one(id).map(String::as_str);
    let run = RunOptions::from_arg_matches(options)?;
    if text("model") != Some(simulate::NAME) {
        if run != RunOptions::default() {
            let problem = "--plan and --only apply only to check-server explore simulation";
            return Err(Error::usage(problem));
        }
        return Ok(None);
    }
    if text("invariant").is_some() {
        return Err(Error::usage(
            "for a simulation, use --only instead of --invariant",
        ));
    }
    let port: u16 = *options.get_one("port").expect("the port has a default");
    let bounds: ModelOptions = ModelOptions::from_arg_matches(options)?;
    keepright_check::reject_options(&bounds.flags)?;
    let recording = run.record(text("mutant"), &bugs()).map_err(boxed)?;
    let address = recording.address();
    recording
        .into_exploration()
        .erased()
        .serve_from(port, Start::Path(&address))?;
    Ok(Some(true))
}

fn replay_journals(options: &ArgMatches) -> Result<Option<bool>> {
    let Replay {
        paths,
        explore,
        files,
        ..
    } = Replay::from_arg_matches(options)?;
    let has_journals = paths.iter().any(|path| path.is_dir());
    let has_window = options.contains_id("from") || options.contains_id("to");
    let problem = match paths.iter().find(|path| !path.is_dir()) {
        Some(file) if has_journals => &format!(
            "{} is not a directory, but other arguments are: pass either trace files or journal \
             directories",
            file.display()
        ),
        Some(_) if has_window => "--from and --to apply only to journals",
        Some(_) => return Ok(None),
        None if explore => "--explore applies only to trace files, not to journals",
        None => {
            let window = replay::Window::from_arg_matches(options)?;
            return Ok(Some(replay::run(&paths, &window, &files).map_err(boxed)?));
        }
    };
    Err(Error::usage(problem))
}

/// Returns the mutants and the historical bugs that `check-server simulate` can run.
fn bugs() -> Vec<simulate::Bug> {
    let named = |name| simulate::Bug {
        name: Some(name),
        ..simulate::Bug::default()
    };
    let of_protocol = keepright_zab_models::mutants::cases::all().map(|case| simulate::Bug {
        protocol: case.mutant,
        ..named(case.name)
    });
    let of_service = keepright_server_models::service::mutants::ALL
        .iter()
        .filter(|case| case.mutant.hooks().is_some())
        .map(|case| simulate::Bug {
            service: case.mutant.hooks(),
            ..named(case.name)
        });
    of_protocol
        .chain(of_service)
        .chain(simulate::Bug::of_capacity())
        .chain(simulate::Bug::of_events())
        .collect()
}

fn boxed(error: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::Extension(Box::new(error))
}
