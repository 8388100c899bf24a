//! The checks that one commit must pass before it is released. They publish nothing.
//!
//! They need root, Debian 12, `micromamba` and `npm`, and take about a day on two cores. Each step
//! writes its output to `target/candidate/STEP.log`, or to the log of its `overnight` step. A step
//! that has passed on this commit is not repeated, so the same command continues after an
//! interruption or a failure.
//!
//! Without access to GitHub, set `KEEPER_TESTS` (see `tests/system/clients/test_suites.py`).

use crate::steps::{self, Options, Step};
use crate::{ci, tools};
use anyhow::{Result, ensure};
use std::path::PathBuf;
use xshell::{Shell, cmd};

const STEPS: &[Step] = &[
    Step::new("known-failures", known_failures),
    Step::new("fresh-clone", fresh_clone),
    Step::new("ci", |sh, _| xtask(sh, "ci")),
    // CI lints only the default members, with the features of the tests.
    Step::new("clippy", |sh, _| {
        Ok(cmd!(sh, "cargo clippy --locked -p keepright -- -D warnings").run()?)
    }),
    Step::new("doc", doc),
    Step::new("proof", proof),
    Step::new("counts", counts),
    Step::new("models", |sh, _| overnight(sh, "models")),
    Step::new("large-searches", |sh, _| overnight(sh, "large-searches")),
    Step::new("slow-tests", |sh, _| overnight(sh, "slow-tests")),
    Step::new("liveness", |sh, _| overnight(sh, "liveness")),
    Step::new("bugs", |sh, _| overnight(sh, "bugs")),
    Step::new("mutants", |sh, _| overnight(sh, "mutants")),
    Step::new("corpus", |sh, _| xtask(sh, "corpus")),
    Step::new("simulations", |sh, _| {
        simulate(sh, "--runs 20000 --without servers")
    }),
    Step::new("server-simulations", |sh, _| {
        simulate(sh, "--runs 2000 --with servers")
    }),
    Step::new("control", |sh, _| xtask(sh, "bench control --jobs 4")),
    Step::new("zookeeper", |sh, _| xtask(sh, "system zookeeper")),
    Step::new("servers", |sh, _| {
        xtask(sh, "system servers network security")
    }),
    Step::new("clients", |sh, _| xtask(sh, "system clients")),
    Step::new("applications", |sh, _| xtask(sh, "system apps")),
    Step::new("replacement", |sh, _| xtask(sh, "system replacement")),
    Step::new("book", |sh, _| {
        tools::book_pages(sh)?;
        xtask(sh, "system book browser")
    }),
    Step::new("kubernetes", |sh, _| cluster(sh, "kubernetes")),
    Step::new("docker", |sh, _| cluster(sh, "docker")),
    Step::new("platforms", |sh, _| xtask(sh, "cross")),
    Step::new("packages", |sh, _| xtask(sh, "system deploy")),
    Step::new("soak", |sh, _| xtask(sh, "bench soak")),
];

pub fn run(sh: &Shell, mut options: Options) -> Result<()> {
    options.keep_going = true;
    options.passed = Some(records);
    let logged: Vec<_> = STEPS.iter().map(|step| step.logged()).collect();
    steps::run(sh, "candidate", &logged, &options)
}

/// Returns the directory for the results of the current commit. Fails if any file differs from it.
fn records(sh: &Shell) -> Result<PathBuf> {
    let changes = cmd!(sh, "git status --porcelain").read()?;
    ensure!(
        changes.is_empty(),
        "the results must belong to one commit; commit or remove these changes:\n{changes}"
    );
    Ok(directory(sh).join(commit(sh)?))
}

fn directory(sh: &Shell) -> PathBuf {
    tools::target(sh).join("candidate")
}

fn commit(sh: &Shell) -> Result<String> {
    Ok(cmd!(sh, "git rev-parse HEAD").read()?)
}

fn xtask(sh: &Shell, arguments: &str) -> Result<()> {
    let program = sh.cmd(tools::this_program()?);
    Ok(program.args(arguments.split(' ')).run()?)
}

/// Accepts only safety exceptions. `tests/spec.rs` checks that the limitations explain each of them.
fn known_failures(sh: &Shell, _: &Options) -> Result<()> {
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

fn doc(sh: &Shell, _: &Options) -> Result<()> {
    let _flags = sh.push_env("RUSTDOCFLAGS", "-D warnings");
    Ok(cmd!(sh, "cargo doc --locked --workspace --no-deps --keep-going").run()?)
}

/// Repeats the proof with the second solver, and runs the tests that need a solver.
fn proof(sh: &Shell, _: &Options) -> Result<()> {
    tools::install(sh, "debian", "solvers")?;
    let mut output = String::new();
    tools::tee(
        cmd!(
            sh,
            "cargo test --locked --quiet --tests -- --ignored proof_"
        ),
        &mut output,
    )?;
    ensure!(
        output.lines().any(ci::is_summary),
        "no test matches the filter"
    );
    let check = tools::target(sh).join("debug/check");
    cmd!(sh, "{check} prove --solver cvc5").run()?;
    Ok(cmd!(
        sh,
        "{check} prove --solver z3 --without commit.acknowledged"
    )
    .run()?)
}

/// Limits the system calls and the datagrams of one write.
fn counts(sh: &Shell, _: &Options) -> Result<()> {
    tools::build_server(sh)?;
    let program = tools::target(sh).join("debug/keepright");
    tools::bench(sh, &["counts", &program.to_string_lossy(), "--check"])
}

/// Runs the two commands of the README without any earlier build.
fn fresh_clone(sh: &Shell, _: &Options) -> Result<()> {
    let clone = directory(sh).join("clone");
    sh.remove_path(&clone)?;
    cmd!(sh, "git clone --quiet . {clone}").run()?;
    for arguments in ["run --bin check", "test"] {
        let _directory = sh.push_dir(&clone);
        let cargo = sh.cmd("cargo").env_remove("CARGO_TARGET_DIR");
        cargo.args(arguments.split(' ')).run()?;
    }
    Ok(sh.remove_path(clone)?)
}

/// Simulates plans that no other commit is likely to have run.
fn simulate(sh: &Shell, options: &str) -> Result<()> {
    let seed = tools::seed_of_commit(sh)?;
    let checker = cmd!(sh, "cargo run --locked --release --bin check-server --");
    let simulate = checker.args(["simulate", "--seed", &seed]);
    Ok(simulate.args(options.split(' ')).run()?)
}

/// Runs one step of `cargo xtask overnight`.
fn overnight(sh: &Shell, step: &str) -> Result<()> {
    xtask(sh, &format!("overnight --only {step}"))
}

fn cluster(sh: &Shell, kind: &str) -> Result<()> {
    let build = cmd!(sh, "cargo build --locked --release -p keepright");
    build.arg(tools::PACKAGE_FEATURES).run()?;
    let program = tools::target(sh).join("release/keepright");
    Ok(cmd!(sh, "tests/system/cluster/run.sh {kind} {program}").run()?)
}
