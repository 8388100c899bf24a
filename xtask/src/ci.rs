//! The steps that must pass before a change is merged. They compile the workspace once.
//! `candidate` has the slower checks.

use crate::steps::{self, Options, Step};
use crate::tools;
use anyhow::Result;
use std::path::PathBuf;
use xshell::{Shell, cmd};

/// The number of simulations that take about a minute of CPU time.
const SIMULATIONS: &str = "130";

const STEPS: &[Step] = &[
    Step::new("build", build),
    // Installations mostly wait, so they run during the build.
    Step::new("tidy", |sh, _| {
        Ok(sh.cmd(tools::this_program()?).arg("tidy").run()?)
    })
    .after(&[]),
    Step::new("install", |sh, _| {
        tools::install(sh, "debian", "solvers").map(drop)
    })
    .after(&[]),
    Step::new("smoke", smoke),
    Step::new("check", |sh, options| checker(sh, options, "check", &[])),
    Step::new("check-server", |sh, options| {
        checker(sh, options, "check-server", &[])
    }),
    Step::new("proof", |sh, options| {
        tools::install(sh, "debian", "solvers")?;
        // The limit is in real time, and the solver has a low priority.
        checker(
            sh,
            options,
            "check",
            &["prove", "--solver=z3", "--timeout=900"],
        )
    }),
    Step::new("simulation", |sh, options| {
        let seed = tools::seed_of_commit(sh)?;
        checker(
            sh,
            options,
            "check-server",
            &["simulate", "--runs", SIMULATIONS, "--seed", &seed],
        )
    }),
    // These two steps often wait, so the ones above run beside them at low priority.
    Step::new("client", client).after(&["build"]),
    Step::new("tests", tests).after(&["build"]),
];

/// Runs the selected steps, and ends with the summary of `cargo test`.
pub fn run(sh: &Shell, options: &Options) -> Result<()> {
    // Each crate is compiled only once, so incremental compilation would only cost time.
    sh.set_var("CARGO_INCREMENTAL", "0");
    tools::compile_with_huge_pages(sh);
    if sh.var_os("RUSTC_WRAPPER").is_none() {
        sh.set_var("RUSTC_WRAPPER", sh.current_dir().join(".ci/rustc"));
    }

    // Clippy is also a compiler. A separate pass would check all dependencies again.
    sh.set_var("RUSTC_WORKSPACE_WRAPPER", "clippy-driver");
    sh.set_var("CLIPPY_ARGS", "-Dwarnings");

    let log = steps::log_path(sh, "ci", "tests")?;
    if options.runs("tests") {
        sh.write_file(&log, "")?;
    }
    let result = steps::run(sh, "ci", STEPS, options);
    if options.runs("tests") {
        let output = sh.read_binary_file(log)?;
        for line in String::from_utf8_lossy(&output)
            .lines()
            .filter(|line| is_summary(line))
        {
            println!("{line}");
        }
    }
    result
}

/// Returns whether `line` is the summary of a test program that has run at least one test.
pub fn is_summary(line: &str) -> bool {
    line.starts_with("test result") && !line.contains(" 0 passed; 0 failed")
}

/// Builds and lints the tests, and collects the programs of that build under their usual names.
fn build(sh: &Shell, _: &Options) -> Result<()> {
    cmd!(sh, "cargo test --locked --no-run").run()?;
    let built = tools::target(sh).join("debug");
    let directory = sh.create_dir(built_programs(sh))?;
    for name in ["check", "check-server", "keepright-under-test"] {
        sh.copy_file(
            built.join(name),
            directory.join(name.trim_end_matches("-under-test")),
        )?;
    }
    Ok(())
}

fn built_programs(sh: &Shell) -> PathBuf {
    tools::target(sh).join("ci/programs")
}

fn programs(sh: &Shell, options: &Options) -> PathBuf {
    options
        .programs
        .clone()
        .unwrap_or_else(|| built_programs(sh))
}

fn checker(sh: &Shell, options: &Options, name: &str, arguments: &[&str]) -> Result<()> {
    let program = programs(sh, options).join(name);
    Ok(cmd!(sh, "nice -n 19 {program} {arguments...}").run()?)
}

/// Keeps the test of the other platforms up to date.
fn smoke(sh: &Shell, options: &Options) -> Result<()> {
    let programs = programs(sh, options);
    Ok(cmd!(sh, "python3 tests/smoke.py {programs}").run()?)
}

/// Runs kazoo on three processes, and kills the leader and then all servers. Also starts servers
/// from the recorded directories of each ensemble version.
fn client(sh: &Shell, options: &Options) -> Result<()> {
    let programs = format!("--programs={}", programs(sh, options).display());
    let tests = [
        "servers/test_session.py",
        "servers/test_upgrade.py::test_recorded_directories",
        "servers/test_upgrade.py::test_example_of_a_new_version_matches_the_source",
    ];
    tools::pytest(sh, &[&[programs.as_str()], &tests[..]].concat())
}

fn tests(sh: &Shell, options: &Options) -> Result<()> {
    let more = options.keep_going.then_some("--no-fail-fast");
    // Many tests wait for servers, so each core runs two.
    let threads = 2 * std::thread::available_parallelism()?.get();
    Ok(cmd!(sh, "cargo test --locked {more...}")
        .env("RUST_TEST_THREADS", threads.to_string())
        .run()?)
}
