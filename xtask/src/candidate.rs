//! The checks that one commit must pass before it is released. They publish nothing.
//!
//! They need root, Debian 12, `micromamba` and `npm`. Each step writes its output to
//! `target/candidate/STEP.log`. The step `build` makes the packaged server, and every later step
//! tests that file. `--programs DIR` tests other programs instead.
//!
//! A step that has passed is recorded in the user's cache, under a hash of its inputs. The same
//! command therefore continues after a failure, and an edit repeats only the steps that read it.
//!
//! Without access to GitHub, set `KEEPER_TESTS` (see `tests/system/clients/test_suites.py`).

use crate::steps::{self, Options, Step};
use crate::{ci, pgo, tools};
use anyhow::{Context, Result, ensure};
use std::path::PathBuf;
use xshell::{Shell, cmd};

/// The files and the programs on which the result of a step depends.
#[derive(Clone, Copy, PartialEq)]
enum Inputs {
    /// The sources of the three programs.
    Sources,
    /// All files except the documents.
    Code,
    /// The programs, and the scripts that test or package them.
    Programs,
    /// The programs and all files.
    Everything,
}

use Inputs::{Code, Everything, Programs, Sources};

const PROGRAMS: [&str; 3] = ["keepright", "check", "check-server"];
/// The CPU time for each of the two kinds of random simulations, in seconds.
const SIMULATION_SECONDS: u64 = 400;

/// The steps that mostly compute run at low priority, beside those that mostly wait.
const STEPS: &[(Inputs, Step)] = &[
    (Code, Step::new("fresh-clone", fresh_clone)),
    (
        Sources,
        Step::new("build", build).starts_with("fresh-clone"),
    ),
    (
        Programs,
        Step::new("servers", |sh, it| {
            suite(sh, it, "servers network security")
        }),
    ),
    (
        Programs,
        Step::new("kills", |sh, it| {
            suite(sh, it, "soak/test_kills.py --rounds=30")
        }),
    ),
    (
        Programs,
        Step::new("searches", searches).starts_with("servers"),
    ),
    (
        Programs,
        Step::new("clients", |sh, it| suite(sh, it, "clients")),
    ),
    (
        Programs,
        Step::new("simulations", simulations).starts_with("clients"),
    ),
    (
        Programs,
        Step::new("applications", |sh, it| suite(sh, it, "apps")),
    ),
    (
        Programs,
        Step::new("zookeeper", |sh, it| {
            suite(sh, it, "zookeeper --znodes=20000")
        }),
    ),
    (Code, Step::new("lints", lints).starts_with("zookeeper")),
    (
        Programs,
        Step::new("replacement", |sh, it| suite(sh, it, "replacement")),
    ),
    (
        Code,
        Step::new("fuzzing", fuzzing).starts_with("replacement"),
    ),
    (
        Programs,
        Step::new("packages", |sh, it| suite(sh, it, "deploy")),
    ),
    (Code, Step::new("proof", proof).starts_with("packages")),
    (Everything, Step::new("book", book)),
    (
        Programs,
        Step::new("kubernetes", |sh, it| cluster(sh, it, "kubernetes")),
    ),
    (
        Programs,
        Step::new("docker", |sh, it| cluster(sh, it, "docker")),
    ),
    (Code, Step::new("corpus", corpus).starts_with("kubernetes")),
    // The remaining steps measure pauses, so they run alone.
    (Programs, Step::new("timing", timing)),
    (Programs, Step::new("control", control)),
];

pub fn run(sh: &Shell, mut options: Options) -> Result<()> {
    options.keep_going = true;
    options.record = Some(record);
    let logged: Vec<_> = STEPS.iter().map(|(_, step)| step.logged()).collect();
    steps::run(sh, "candidate", &logged, &options)
}

impl Inputs {
    /// Returns the selected files, as Git's pathspecs.
    fn paths(self) -> &'static [&'static str] {
        match self {
            Sources => &[
                ".cargo",
                "Cargo.*",
                "src",
                "crates",
                "models",
                "spec/*.toml",
                "benches/training.py",
                "deploy/static.sh",
                ":!*.md",
            ],
            Code => &[".", ":!docs", ":!findings", ":!*.md"],
            Programs => &[
                "benches",
                "deploy",
                "tests",
                "xtask",
                "spec/*.toml",
                ":!*.md",
            ],
            Everything => &["."],
        }
    }

    /// Returns a hash of the files and of the compiler. Fails if a file differs from the commit.
    fn hash(self, sh: &Shell, more: &str) -> Result<String> {
        let paths = self.paths();
        let changes = cmd!(sh, "git status --porcelain -- {paths...}").read()?;
        ensure!(
            changes.is_empty(),
            "the results must belong to a commit; commit or remove these changes:\n{changes}"
        );
        let files = cmd!(sh, "git ls-files --stage -- {paths...}").read()?;
        let compiler = cmd!(sh, "rustc --version").read()?;
        let hash = cmd!(sh, "git hash-object --stdin").stdin(files + &compiler + more);
        Ok(hash.read()?)
    }
}

/// Returns the file that exists if a step has passed with its current inputs.
fn record(sh: &Shell, options: &Options, name: &str) -> Result<PathBuf> {
    let (inputs, _) = STEPS
        .iter()
        .find(|it| it.1.name == name)
        .context("no such step")?;
    let checksums = match inputs {
        // The record must not outlive the programs.
        Sources => return Ok(built_programs(sh)?.join("passed")),
        Code => String::new(),
        // Two builds of the same sources have different profiles, so they are different programs.
        Programs | Everything => {
            let _directory = sh.push_dir(programs(sh, options)?);
            cmd!(sh, "sha256sum {PROGRAMS...}").read()?
        }
    };
    let hash = inputs.hash(sh, &checksums)?;
    Ok(cache(sh)?.join(format!("{name}-{hash}")))
}

fn cache(sh: &Shell) -> Result<PathBuf> {
    let root = match sh.var_os("XDG_CACHE_HOME").filter(|it| !it.is_empty()) {
        Some(root) => root.into(),
        None => PathBuf::from(sh.var("HOME")?).join(".cache"),
    };
    Ok(root.join("keepright/candidate"))
}

fn built_programs(sh: &Shell) -> Result<PathBuf> {
    Ok(cache(sh)?.join(format!("programs-{}", Sources.hash(sh, "")?)))
}

/// Returns the directory with the programs under test.
fn programs(sh: &Shell, options: &Options) -> Result<PathBuf> {
    let directory = match &options.programs {
        Some(given) => sh.current_dir().join(given),
        None => built_programs(sh)?,
    };
    for name in PROGRAMS {
        ensure!(
            directory.join(name).exists(),
            "{} has no program {name}; run the step build, or correct --programs",
            directory.display()
        );
    }
    Ok(directory)
}

/// Builds the packaged server and both checkers.
fn build(sh: &Shell, _: &Options) -> Result<()> {
    let directory = sh.create_dir(built_programs(sh)?)?;
    let packaged = pgo::build(sh, None)?;
    for name in ["keepright", pgo::PROFILE] {
        sh.copy_file(packaged.join(name), &directory)?;
    }
    let checkers = cmd!(sh, "cargo build --locked --bin check --bin check-server");
    checkers
        .arg("--features=keepright-check/distributed")
        .run()?;
    for name in ["check", "check-server"] {
        sh.copy_file(tools::target(sh).join("debug").join(name), &directory)?;
    }
    println!(
        "To package it: cargo xtask release --binary {}/keepright",
        directory.display()
    );
    Ok(())
}

/// Runs system tests. A skipped test counts as a failure.
fn pytest(sh: &Shell, options: &Options, arguments: &[&str]) -> Result<()> {
    let programs = programs(sh, options)?;
    let given = [
        format!("--programs={}", programs.display()),
        format!("--static={}/keepright", programs.display()),
    ];
    let common = [&given[0], &given[1], "--no-skips", "--durations=10"];
    tools::pytest(sh, &[&common, arguments].concat())
}

/// Runs system tests three at a time, except for those that measure pauses.
fn suite(sh: &Shell, options: &Options, arguments: &str) -> Result<()> {
    let mut words = vec!["-n3", "-m", "not timing"];
    words.extend(arguments.split(' '));
    pytest(sh, options, &words)
}

fn timing(sh: &Shell, options: &Options) -> Result<()> {
    pytest(sh, options, &["-m", "timing"])?;
    // These are the limits on the system calls and the datagrams of one write.
    let server = programs(sh, options)?.join("keepright");
    tools::bench(sh, &["counts", &server.to_string_lossy(), "--check"])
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

/// Runs the two commands of the README without any earlier build.
fn fresh_clone(sh: &Shell, _: &Options) -> Result<()> {
    sh.remove_path(clone_path(sh))?;
    cargo_in_clone(sh, "run --bin check")?;
    cargo_in_clone(sh, "test").map(drop)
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

fn lints(sh: &Shell, _: &Options) -> Result<()> {
    sh.cmd(tools::this_program()?).arg("tidy").run()?;
    cmd!(sh, "cargo clippy --locked --all-targets -- -D warnings").run()?;
    // The default members have the features of the tests, which the server lacks.
    cmd!(sh, "cargo clippy --locked -p keepright -- -D warnings").run()?;
    let _flags = sh.push_env("RUSTDOCFLAGS", "-D warnings");
    Ok(cmd!(sh, "cargo doc --locked --workspace --no-deps --keep-going").run()?)
}

/// Runs everything that reads a document, including the check of the listed failures.
fn book(sh: &Shell, options: &Options) -> Result<()> {
    known_failures(sh)?;
    cargo_in_clone(sh, "test --test spec")?;
    cargo_in_clone(sh, "test --tests -- specification documented")?;
    cargo_in_clone(sh, "xtask book")?;
    let book = format!("--book={}/target/book", clone_path(sh).display());
    pytest(
        sh,
        options,
        &["-n3", "-m", "not timing", "book", "browser", &book],
    )
}

fn searches(sh: &Shell, options: &Options) -> Result<()> {
    let programs = programs(sh, options)?;
    for name in ["check", "check-server"] {
        for argument in ["--all", "mutants"] {
            cmd!(sh, "{programs}/{name} {argument}").run()?;
        }
    }
    Ok(cmd!(sh, "{programs}/check bugs").run()?)
}

/// Simulates plans that no other commit is likely to have run.
fn simulations(sh: &Shell, options: &Options) -> Result<()> {
    let programs = programs(sh, options)?;
    let mut seed: u64 = tools::seed_of_commit(sh)?.parse()?;
    let used = || steps::cpu_seconds().context("the CPU time is unknown");
    for (kind, runs) in [("--with=servers", 200), ("--without=servers", 800)] {
        let end = used()? + SIMULATION_SECONDS;
        while used()? < end {
            cmd!(sh, "{programs}/check-server simulate {kind}")
                .args([format!("--seed={seed}"), format!("--runs={runs}")])
                .run()?;
            seed += runs;
        }
    }
    Ok(())
}

fn corpus(sh: &Shell, _: &Options) -> Result<()> {
    tools::corpus(sh, &[])
}

fn fuzzing(sh: &Shell, _: &Options) -> Result<()> {
    let fuzz = cmd!(sh, "tests/fuzz/run.sh");
    Ok(fuzz.env("SECONDS_EACH", "15").run()?)
}

/// Runs the proof with both solvers, and the tests that need a solver.
fn proof(sh: &Shell, options: &Options) -> Result<()> {
    tools::install(sh, "debian", "solvers")?;
    let output = cargo_in_clone(sh, "test --quiet --tests -- --ignored proof_")?;
    ensure!(
        output.lines().any(ci::is_summary),
        "no test matches the filter"
    );
    let check = programs(sh, options)?.join("check");
    for arguments in ["z3", "cvc5", "z3 --without commit.acknowledged"] {
        // The limit is in real time, and the solver has a low priority.
        let prove = cmd!(sh, "{check} prove --timeout=900 --solver");
        prove.args(arguments.split(' ')).run()?;
    }
    Ok(())
}

/// Compares what clients experience with keepright and with ZooKeeper.
fn control(sh: &Shell, options: &Options) -> Result<()> {
    let programs = programs(sh, options)?;
    let [server, checker] = ["keepright", "check-server"].map(|it| programs.join(it));
    // The benchmark reuses the rounds that it finds, so they must belong to these programs.
    let results = record(sh, options, "control")?.with_extension("rounds");
    let [server, checker, results] = [&server, &checker, &results].map(|it| it.to_string_lossy());
    tools::bench(
        sh,
        &[
            "control",
            &server,
            "--checker",
            &checker,
            "--results",
            &results,
            "--jobs=4",
        ],
    )
}

fn cluster(sh: &Shell, options: &Options, kind: &str) -> Result<()> {
    let server = programs(sh, options)?.join("keepright");
    Ok(cmd!(sh, "tests/system/cluster/run.sh {kind} {server} --no-skips").run()?)
}
