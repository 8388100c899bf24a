//! The steps that build the sources or the documents themselves.

use super::suites::pytest;
use super::{clone, program};
use crate::steps::Options;
use crate::{ci, tools};
use anyhow::{Result, ensure};
use xshell::{Shell, cmd};

pub fn lints(sh: &Shell, _: &Options) -> Result<()> {
    tools::compile_with_huge_pages(sh);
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
    clone::cargo(sh, "test --test spec".split(' '))?;
    clone::cargo(sh, "test --tests -- specification documented".split(' '))?;
    let programs = program(sh, options, "check")?.with_file_name("");
    let programs = format!("--programs={}", programs.display());
    clone::cargo(sh, ["xtask", "book", &programs])?;
    let book = format!("--book={}/target/book", clone::path(sh).display());
    pytest(
        sh,
        options,
        "check",
        &["-n3", "-m", "not timing", "book", "browser", &book],
    )
}

pub fn corpus(sh: &Shell, _: &Options) -> Result<()> {
    tools::compile_with_huge_pages(sh);
    tools::corpus(sh, &[])
}

pub fn fuzzing(sh: &Shell, _: &Options) -> Result<()> {
    tools::compile_with_huge_pages(sh);
    let fuzz = cmd!(sh, "tests/fuzz/run.sh");
    // With so little time for each target, the build takes longer than the fuzzing.
    Ok(fuzz.env("SECONDS_EACH", "15").env("OPT_LEVEL", "s").run()?)
}

/// Runs the proof with both solvers, and the tests that need a solver.
pub fn proof(sh: &Shell, options: &Options) -> Result<()> {
    tools::install(sh, "debian", "solvers")?;
    let output = clone::cargo(sh, "test --quiet --tests -- --ignored proof_".split(' '))?;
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
