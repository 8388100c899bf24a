//! The steps that must pass before a change is merged. Those of `tidy` come first.

use crate::steps::{self, Options, Step};
use crate::{tidy, tools};
use anyhow::{Result, ensure};
use std::path::PathBuf;
use xshell::{Shell, cmd};

const STEPS: &[Step] = &[
    Step::new("clippy", clippy),
    Step::new("doc", doc),
    Step::new("build", |sh, _| {
        Ok(cmd!(sh, "cargo test --locked --no-run").run()?)
    }),
    Step::new("server", |sh, _| tools::build_server(sh)),
    // Installations mostly wait, so they run during the build.
    Step::new("install", install).starts_with("clippy"),
    Step::new("book", |sh, _| tools::book_pages(sh)),
    Step::new("smoke", smoke),
    Step::new("counts", counts),
    Step::new("instructions", |sh, _| tools::bench(sh, &["instructions"])),
    Step::new("proof", proof),
    Step::new("system", |sh, options| {
        pytest(sh, options, "ci and not timing", "--numprocesses=3")
    }),
    // These tests measure pauses, so no other test runs beside them.
    Step::new("timing", |sh, options| {
        pytest(sh, options, "ci and timing", "--longest-pause=4")
    }),
    Step::new("tests", tests),
    Step::new("proof-tests", proof_tests),
    Step::new("corpus", |sh, _| tools::corpus(sh, &["--only", "check"])),
    // The steps after the build often wait, so the searches run beside them at low priority.
    Step::new("searches", searches).starts_with("instructions"),
];

/// Runs the selected steps, and ends with the summary of `cargo test`.
pub fn run(sh: &Shell, options: &Options) -> Result<()> {
    // Each crate is compiled only once, so incremental compilation would only cost time.
    sh.set_var("CARGO_INCREMENTAL", "0");
    // The compiler is faster with huge pages.
    sh.set_var("MALLOC_CONF", "thp:always,metadata_thp:always");
    if sh.var_os("RUSTC_WRAPPER").is_none() {
        sh.set_var("RUSTC_WRAPPER", sh.current_dir().join(".ci/rustc"));
    }

    let log = steps::log_path(sh, "ci", "tests")?;
    if options.runs("tests") {
        sh.write_file(&log, "")?;
    }
    let result = steps::run(sh, "ci", &[tidy::STEPS, STEPS].concat(), options);
    if options.runs("tests") {
        for line in sh.read_file(log)?.lines().filter(|line| is_summary(line)) {
            println!("{line}");
        }
    }
    result
}

/// Returns whether `line` is the summary of a test program that has run at least one test.
fn is_summary(line: &str) -> bool {
    line.starts_with("test result") && !line.contains(" 0 passed; 0 failed")
}

/// Returns the directory with the three programs. By default, the checkers come from the test
/// build, and the server from its own build with the features of a release package.
fn programs(sh: &Shell, options: &Options) -> PathBuf {
    options
        .programs
        .clone()
        .unwrap_or_else(|| tools::target(sh).join("debug"))
}

fn clippy(sh: &Shell, options: &Options) -> Result<()> {
    let more = options.keep_going.then_some("--keep-going");
    cmd!(
        sh,
        "cargo clippy --locked --workspace --all-targets {more...} -- -D warnings"
    )
    .run()?;
    Ok(cmd!(
        sh,
        "cargo clippy --locked --manifest-path xtask/Cargo.toml -- -D warnings"
    )
    .run()?)
}

fn doc(sh: &Shell, options: &Options) -> Result<()> {
    let more = options.keep_going.then_some("--keep-going");
    let _flags = sh.push_env("RUSTDOCFLAGS", "-D warnings");
    Ok(cmd!(sh, "cargo doc --locked --workspace --no-deps {more...}").run()?)
}

fn install(sh: &Shell, _: &Options) -> Result<()> {
    for name in ["solvers", "chromium", "valgrind"] {
        tools::install(sh, "debian", name)?;
    }
    Ok(())
}

/// Keeps the test of the other platforms up to date.
fn smoke(sh: &Shell, options: &Options) -> Result<()> {
    let programs = programs(sh, options);
    Ok(cmd!(sh, "python3 tests/smoke.py {programs}").run()?)
}

fn counts(sh: &Shell, options: &Options) -> Result<()> {
    let program = programs(sh, options).join("keepright");
    tools::bench(sh, &["counts", &program.to_string_lossy(), "--check"])
}

fn proof(sh: &Shell, options: &Options) -> Result<()> {
    tools::install(sh, "debian", "solvers")?;
    let check = programs(sh, options).join("check");
    cmd!(sh, "{check} prove --solver cvc5").run()?;
    cmd!(sh, "{check} prove --solver z3").run()?;
    Ok(cmd!(
        sh,
        "{check} prove --solver z3 --without commit.acknowledged"
    )
    .run()?)
}

fn pytest(sh: &Shell, options: &Options, markers: &str, option: &str) -> Result<()> {
    let programs = format!("--programs={}", programs(sh, options).display());
    tools::pytest(sh, &[&programs, "-m", markers, option])
}

fn tests(sh: &Shell, options: &Options) -> Result<()> {
    let more = options.keep_going.then_some("--no-fail-fast");
    let mut output = String::new();
    let result = tools::tee(cmd!(sh, "cargo test --locked {more...}"), &mut output);
    sh.write_file(steps::log_path(sh, "ci", "tests")?, output)?;
    result
}

/// Runs the tests that `cargo test` ignores because they need a solver.
fn proof_tests(sh: &Shell, _: &Options) -> Result<()> {
    tools::install(sh, "debian", "solvers")?;
    let mut output = String::new();
    tools::tee(
        cmd!(
            sh,
            "cargo test --locked --quiet --tests -- --ignored proof_"
        ),
        &mut output,
    )?;
    ensure!(output.lines().any(is_summary), "no test matches the filter");
    Ok(())
}

fn searches(sh: &Shell, options: &Options) -> Result<()> {
    let check = programs(sh, options).join("check");
    let server = programs(sh, options).join("check-server");
    let commands = [
        // The default searches can lack a witness that the full suite has.
        cmd!(sh, "nice -n 19 {check}"),
        cmd!(sh, "nice -n 19 {server}"),
        cmd!(sh, "nice -n 19 {check} --all --verbose"),
        cmd!(sh, "nice -n 19 {server} --all --verbose"),
        cmd!(sh, "nice -n 19 {server} simulate --runs 1000"),
    ];
    // A failure must not hide the results of the later searches.
    let errors: Vec<_> = commands
        .iter()
        .filter_map(|command| command.run().err())
        .map(|error| error.to_string())
        .collect();
    ensure!(errors.is_empty(), "{}", errors.join("\n"));
    Ok(())
}
