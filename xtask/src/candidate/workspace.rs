//! The steps that build the sources or the documents themselves.

use super::program;
use super::suites::pytest;
use crate::steps::Options;
use crate::{ci, tools};
use anyhow::{Result, ensure};
use std::path::PathBuf;
use xshell::{Shell, cmd};

/// Runs the two commands of the README without any earlier build.
pub fn fresh_clone(sh: &Shell, _: &Options) -> Result<()> {
    sh.remove_path(clone_path(sh))?;
    cargo_in_clone(sh, "run --bin check")?;
    cargo_in_clone(sh, "test").map(drop)
}

pub fn lints(sh: &Shell, _: &Options) -> Result<()> {
    sh.cmd(tools::this_program()?).arg("tidy").run()?;
    cmd!(sh, "cargo clippy --locked --all-targets -- -D warnings").run()?;
    // The default members have the features of the tests, which the server lacks.
    cmd!(sh, "cargo clippy --locked -p keepright -- -D warnings").run()?;
    let _flags = sh.push_env("RUSTDOCFLAGS", "-D warnings");
    Ok(cmd!(sh, "cargo doc --locked --workspace --no-deps --keep-going").run()?)
}

/// Runs everything that reads a document, including the check of the listed failures.
pub fn book(sh: &Shell, options: &Options) -> Result<()> {
    known_failures(sh)?;
    cargo_in_clone(sh, "test --test spec")?;
    cargo_in_clone(sh, "test --tests -- specification documented")?;
    cargo_in_clone(sh, "xtask book")?;
    let book = format!("--book={}/target/book", clone_path(sh).display());
    pytest(
        sh,
        options,
        "check",
        &["-n3", "-m", "not timing", "book", "browser", &book],
    )
}

pub fn corpus(sh: &Shell, _: &Options) -> Result<()> {
    tools::corpus(sh, &[])
}

pub fn fuzzing(sh: &Shell, _: &Options) -> Result<()> {
    let fuzz = cmd!(sh, "tests/fuzz/run.sh");
    Ok(fuzz.env("SECONDS_EACH", "15").run()?)
}

/// Runs the proof with both solvers, and the tests that need a solver.
pub fn proof(sh: &Shell, options: &Options) -> Result<()> {
    tools::install(sh, "debian", "solvers")?;
    let output = cargo_in_clone(sh, "test --quiet --tests -- --ignored proof_")?;
    ensure!(
        output.lines().any(ci::is_summary),
        "no test matches the filter"
    );
    let check = program(sh, options, "check")?;
    for arguments in ["z3", "cvc5", "z3 --without commit.acknowledged"] {
        // The limit is in real time, and the solver has a low priority.
        let prove = cmd!(sh, "{check} prove --timeout=900 --solver");
        prove.args(arguments.split(' ')).run()?;
    }
    Ok(())
}

/// Accepts only safety exceptions. `tests/spec.rs` checks that the limitations explain each of them.
fn known_failures(sh: &Shell) -> Result<()> {
    let list = sh.read_file("spec/known-failures.toml")?;
    let blocking = list
        .split("\n[[failure]]")
        .filter(|it| !it.contains("\nlimitation = "));
    let ids: Vec<_> = blocking
        .flat_map(str::lines)
        .filter_map(|it| it.strip_prefix("id = "))
        .collect();
    ensure!(ids.is_empty(), "known failures remain: {}", ids.join(", "));
    Ok(())
}

fn clone_path(sh: &Shell) -> PathBuf {
    tools::target(sh).join("candidate/clone")
}

/// Runs Cargo in a clone of the current commit, and returns its output. The steps share that clone,
/// so that the tests are built only once.
fn cargo_in_clone(sh: &Shell, arguments: &str) -> Result<String> {
    let clone = clone_path(sh);
    if !clone.exists() {
        cmd!(sh, "git clone --quiet . {clone}").run()?;
    }
    let _directory = sh.push_dir(clone);
    cmd!(sh, "git fetch --quiet origin HEAD").run()?;
    cmd!(sh, "git checkout --quiet --detach FETCH_HEAD").run()?;
    let cargo = sh.cmd("cargo").env_remove("CARGO_TARGET_DIR");
    let mut output = String::new();
    tools::tee(cargo.args(arguments.split(' ')), &mut output)?;
    Ok(output)
}
