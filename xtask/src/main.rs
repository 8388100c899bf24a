//! The project's task runner. Run `cargo xtask --help` in the root of the repository.

mod candidate;
mod ci;
mod cross;
mod overnight;
mod pgo;
mod release;
mod steps;
mod tidy;
mod tools;

use anyhow::Result;
use clap::{Args, Parser};
use std::env;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use xshell::Shell;

/// Runs keepright's checks and benchmarks, and builds its book and packages.
#[derive(Parser)]
#[command(bin_name = "cargo xtask")]
enum Task {
    /// Run everything that must pass before a change is merged.
    Ci(steps::Options),
    /// Check the formatting, the structure and the dependencies, without building the workspace.
    Tidy(steps::Options),
    /// Type-check for Windows and macOS, and run both programs for Linux on Arm in an emulator.
    Cross(steps::Options),
    /// Run the tests with real clients, applications and networks. Arguments go to pytest.
    System(Forwarded),
    /// Check that the bugs of the corpus are still detected.
    Corpus(Forwarded),
    /// Run the slow tests, larger searches, fuzzing and mutation. A failure does not stop the run.
    Overnight(steps::Options),
    /// Run all checks for a release. A step that has passed with the same inputs is not repeated.
    Candidate(steps::Options),
    /// Run a benchmark.
    Bench(Forwarded),
    /// Build the book and its lessons in target/book, and check its links.
    Book {
        /// Take `check`, `check-server` and `keepright` from this directory.
        #[arg(long, value_name = "DIR")]
        programs: Option<PathBuf>,
    },
    /// Build the packaged program, target/pgo/keepright, with profile-guided optimization.
    Pgo {
        /// Use this profile of a release, instead of compiling twice and recording one.
        #[arg(long)]
        profile: Option<PathBuf>,
    },
    /// Build all packages for this machine's architecture. Nothing is published.
    Release {
        /// An empty or new directory for the packages.
        #[arg(default_value = "target/artifacts")]
        directory: PathBuf,
        /// Package this static binary instead of building one.
        #[arg(long)]
        binary: Option<PathBuf>,
    },
    /// Build only the Java test kit. This installs the Debian packages that compile it.
    Jar(release::Package),
    /// Build only the npm package.
    Npm(release::Package),
    /// Build only the Python wheel.
    Wheel {
        /// The directory for the wheel.
        #[arg(default_value = "target/wheels")]
        directory: PathBuf,
        /// Package this program instead of building one.
        #[arg(long)]
        binary: Option<PathBuf>,
        /// Options for maturin, such as --target TRIPLE for a program of another platform.
        #[arg(last = true)]
        options: Vec<String>,
    },
}

// The arguments of a task that starts another program, which also handles `--help`.
#[derive(Args)]
#[command(disable_help_flag = true)]
struct Forwarded {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

impl Forwarded {
    fn words(&self) -> Vec<&str> {
        self.arguments.iter().map(String::as_str).collect()
    }
}

fn main() -> ExitCode {
    // `cargo run` describes this package in variables that some build scripts watch. If builds
    // inherited them, they could not share their results with builds from the user's shell.
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            // SAFETY: No other thread exists.
            unsafe { env::remove_var(&name) };
        }
    }
    match run(Task::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(task: Task) -> Result<()> {
    env::set_current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(".."))?;
    let sh = &Shell::new()?;
    match task {
        Task::Ci(options) => ci::run(sh, &options),
        Task::Tidy(options) => steps::run(sh, "tidy", tidy::STEPS, &options),
        Task::Cross(options) => cross::run(sh, &options),
        Task::System(rest) => tools::pytest(sh, &rest.words()),
        Task::Corpus(rest) => tools::corpus(sh, &rest.words()),
        Task::Overnight(options) => overnight::run(sh, options),
        Task::Candidate(options) => candidate::run(sh, options),
        Task::Bench(rest) => tools::bench(sh, &rest.words()),
        Task::Book { programs } => tools::book(sh, programs.as_deref()),
        Task::Pgo { profile } => pgo::build(sh, profile.as_deref()).map(drop),
        Task::Release { directory, binary } => release::all(sh, &directory, binary.as_deref()),
        Task::Jar(package) => package.build(sh, release::jar),
        Task::Npm(package) => package.build(sh, release::npm),
        Task::Wheel {
            directory,
            binary,
            options,
        } => release::wheel(sh, &directory, binary.as_deref(), &options),
    }
}
