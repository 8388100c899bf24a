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

mod checkers;
mod clone;
mod pauses;
mod suites;
mod workspace;

use crate::steps::{self, Options, Step};
use crate::{pgo, tools};
use anyhow::{Context, Result, ensure};
use std::path::{Path, PathBuf};
use xshell::{Shell, cmd};

/// The files and the programs on which the result of a step depends.
#[derive(Clone, Copy)]
enum Inputs {
    /// The sources of the server.
    ServerSources,
    /// The sources of the three programs.
    Sources,
    /// The sources and their tests, but not the system tests.
    Workspace,
    /// The same, and the deployment files, which `cargo test` also reads.
    Tests,
    /// All files except the documents and the list of known failures.
    Code,
    /// The two checkers.
    Checkers,
    /// The server, the harness of the system tests, and these paths.
    Suite(&'static [&'static str]),
    /// The three programs, the harness, the benchmarks, and these paths.
    Benchmarks(&'static [&'static str]),
    /// The three programs and all files.
    Everything,
}

use Inputs::{
    Benchmarks, Checkers, Code, Everything, ServerSources, Sources, Suite, Tests, Workspace,
};

const SERVER: &str = "keepright";
const CHECKERS: [&str; 2] = ["check", "check-server"];

const SERVERS: Inputs = Suite(&[
    "tests/system/servers",
    "tests/system/network",
    "tests/system/security",
    "tests/versions",
]);
const KILLS: Inputs = Suite(&["tests/system/soak"]);
const CLIENTS: Inputs = Suite(&["tests/system/clients"]);
const APPS: Inputs = Suite(&["tests/system/apps"]);
const CLUSTER: Inputs = Suite(&[
    "tests/system/cluster",
    "docs/src/operators/kubernetes.md",
    "docs/src/operators/statefulset.md",
]);
const ZOOKEEPER: Inputs = Suite(&[
    "tests/system/zookeeper",
    "crates/server/src/config/tests/as_zookeeper.txt",
    "spec/deviations.toml",
]);
const REPLACEMENT: Inputs = Suite(&[
    "tests/system/replacement",
    "tests/system/apps/test_clickhouse.py",
    "docs/src/operators/zookeeper.md",
]);
const PACKAGES: Inputs = Suite(&[
    "tests/system/deploy",
    "xtask/src/release.rs",
    "Cargo.*",
    "LICENSE-*",
    "README.md",
    "docs/src/operators/deployment.md",
]);

const TIMING: Inputs = Benchmarks(&["tests/system", "tests/versions"]);
/// The rounds of the comparison do not depend on the known failures, but its verdict does.
const CONTROL_ROUNDS: Inputs = Benchmarks(&[RUST_CLIENT]);
const CONTROL: Inputs = Benchmarks(&[RUST_CLIENT, "spec/known-failures.toml"]);
const RUST_CLIENT: &str = "tests/system/clients/rust";

/// Four sequences of steps keep two cores busy. Two of them run suites, which often wait. The other
/// two only compute, and mostly use the remaining time.
#[rustfmt::skip]
const STEPS: &[(Inputs, Step)] = &[
    (ServerSources, Step::new("build", build)),
    (CLUSTER, Step::new("kubernetes", suites::kubernetes)),
    (CLUSTER, Step::new("docker", suites::docker)),
    (PACKAGES, Step::new("packages", suites::packages)),
    (REPLACEMENT, Step::new("replacement", suites::replacement)),
    (SERVERS, Step::new("servers", suites::servers)),
    (KILLS, Step::new("kills", suites::kills)),

    (Tests, Step::new("first-command", clone::first_command).after(&[])),
    (Tests, Step::new("tests", clone::tests).after(&["first-command"])),
    (Sources, Step::new("checkers", build_checkers).after(&["tests", "build"])),
    (CLIENTS, Step::new("clients", suites::clients).after(&["checkers"])),
    (APPS, Step::new("applications", suites::applications).after(&["clients"])),
    (ZOOKEEPER, Step::new("zookeeper", suites::zookeeper).after(&["applications"])),

    // The corpus uses only one core, so it would end last if it had a low priority.
    (Workspace, Step::new("corpus", workspace::corpus).after(&["build"])),
    (Workspace, Step::new("fuzzing", workspace::fuzzing).after(&["corpus"]).idle()),
    (Code, Step::new("lints", workspace::lints).after(&["fuzzing"]).idle()),

    (Checkers, Step::new("simulations", checkers::simulations).after(&["checkers"]).idle()),
    (Checkers, Step::new("searches", checkers::searches).after(&["simulations"]).idle()),

    (Workspace, Step::new("proof", workspace::proof).after(&["kills", "checkers"])),
    (Everything, Step::new("book", workspace::book).after(&["proof"])),
    // No other suite runs beside the comparison, and nothing at all beside the tests of timing.
    (CONTROL, Step::new("control", pauses::control).after(&["book", "zookeeper"])),
    (TIMING, Step::new("timing", pauses::timing).after(&["control", "lints", "searches"])),
];

pub fn run(sh: &Shell, mut options: Options) -> Result<()> {
    options.keep_going = true;
    options.record = Some(record);
    let logged: Vec<_> = STEPS.iter().map(|(_, step)| step.logged()).collect();
    steps::run(sh, "candidate", &logged, &options)
}

impl Inputs {
    /// Returns the selected files, as Git's pathspecs.
    fn paths(self) -> Vec<&'static str> {
        const SERVER_SOURCES: &[&str] = &[
            ".cargo",
            "Cargo.*",
            "src",
            "crates",
            "benches/training.py",
            "deploy/static.sh",
            "xtask/src/pgo.rs",
            ":(exclude,glob)crates/*/tests/**",
            ":!*.md",
        ];
        const CHECKERS_SPEC: &[&str] = &["spec/bugs.toml", "spec/invariants.toml"];
        const CODE: &[&str] = &[
            ".",
            ":!docs",
            ":!findings",
            ":!*.md",
            ":!spec/known-failures.toml",
        ];
        const SCRIPTS: &[&str] = &[":!benches", ":!tests/system", ":!xtask"];
        const HARNESS: &[&str] = &[
            "deploy",
            "tests/tls",
            "tests/system/harness",
            "tests/system/pyproject.toml",
            "tests/system/zookeeper/wire.py",
        ];
        match self {
            ServerSources => SERVER_SOURCES.to_vec(),
            Sources => [SERVER_SOURCES, CHECKERS_SPEC, &["models"]].concat(),
            Workspace => [CODE, SCRIPTS, &[":!deploy"]].concat(),
            Tests => [CODE, SCRIPTS].concat(),
            Code => CODE.to_vec(),
            Checkers => CHECKERS_SPEC.to_vec(),
            Suite(paths) => [HARNESS, paths].concat(),
            Benchmarks(paths) => [HARNESS, &["benches"], paths].concat(),
            Everything => vec!["."],
        }
    }

    /// Returns the code that defines the commands of the step.
    fn commands(self) -> &'static [&'static str] {
        const SUITES: &str = include_str!("suites.rs");
        match self {
            ServerSources | Sources | Code | Everything => &[],
            Workspace => &[include_str!("workspace.rs")],
            Tests => &[include_str!("clone.rs")],
            Checkers => &[include_str!("checkers.rs")],
            Suite(_) => &[SUITES],
            Benchmarks(_) => &[SUITES, include_str!("pauses.rs")],
        }
    }

    /// Returns the names of the programs that the step runs.
    fn programs(self) -> Vec<&'static str> {
        match self {
            ServerSources | Sources | Workspace | Tests | Code => vec![],
            Checkers => CHECKERS.to_vec(),
            Suite(_) => vec![SERVER],
            Benchmarks(_) | Everything => [&[SERVER][..], &CHECKERS].concat(),
        }
    }

    /// Returns a hash of the files and of the compiler. Fails if a file differs from the commit.
    fn hash(self, sh: &Shell, more: &str) -> Result<String> {
        let paths = &self.paths();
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
    // The record of a build must not outlive its programs.
    match inputs {
        ServerSources => Ok(built_server(sh)?.join("passed")),
        Sources => Ok(built_programs(sh)?.join("passed")),
        _ => cache_entry(sh, options, name, *inputs),
    }
}

/// Returns a path in the cache that changes with the `inputs`.
fn cache_entry(sh: &Shell, options: &Options, name: &str, inputs: Inputs) -> Result<PathBuf> {
    let mut more = inputs.commands().concat() + include_str!("../tools.rs");
    // Two builds of the same sources have different profiles, so they are different programs.
    for name in inputs.programs() {
        more += &checksum(sh, &program(sh, options, name)?)?;
    }
    let hash = inputs.hash(sh, &more)?;
    Ok(cache(sh)?.join(format!("{name}-{hash}")))
}

fn checksum(sh: &Shell, file: &Path) -> Result<String> {
    Ok(cmd!(sh, "git hash-object --no-filters {file}").read()?)
}

fn cache(sh: &Shell) -> Result<PathBuf> {
    let root = match sh.var_os("XDG_CACHE_HOME").filter(|it| !it.is_empty()) {
        Some(root) => root.into(),
        None => PathBuf::from(sh.var("HOME")?).join(".cache"),
    };
    Ok(root.join("keepright/candidate"))
}

/// Returns the directory with the packaged server and its profile.
fn built_server(sh: &Shell) -> Result<PathBuf> {
    Ok(cache(sh)?.join(format!("server-{}", ServerSources.hash(sh, "")?)))
}

/// Returns the directory with both checkers and a copy of the packaged server.
fn built_programs(sh: &Shell) -> Result<PathBuf> {
    let server = built_server(sh)?.join(SERVER);
    ensure!(server.exists(), "there is no server; run the step build");
    let hash = Sources.hash(sh, &checksum(sh, &server)?)?;
    Ok(cache(sh)?.join(format!("programs-{hash}")))
}

/// Returns the path of a program under test.
fn program(sh: &Shell, options: &Options, name: &str) -> Result<PathBuf> {
    let directory = match &options.programs {
        Some(given) => sh.current_dir().join(given),
        None if name == SERVER => built_server(sh)?,
        None => built_programs(sh)?,
    };
    ensure!(
        directory.join(name).exists(),
        "{} has no program {name}; run the steps build and checkers, or correct --programs",
        directory.display()
    );
    Ok(directory.join(name))
}

/// Builds the packaged server.
fn build(sh: &Shell, _: &Options) -> Result<()> {
    let directory = sh.create_dir(built_server(sh)?)?;
    tools::compile_with_huge_pages(sh);
    let packaged = pgo::build(sh, None)?;
    for name in [SERVER, pgo::PROFILE] {
        sh.copy_file(packaged.join(name), &directory)?;
    }
    println!(
        "To package it: cargo xtask release --binary {}/{SERVER}",
        directory.display()
    );
    Ok(())
}

/// Collects the checkers that `cargo test` has built in the clone.
fn build_checkers(sh: &Shell, _: &Options) -> Result<()> {
    let directory = sh.create_dir(built_programs(sh)?)?;
    sh.copy_file(built_server(sh)?.join(SERVER), &directory)?;
    clone::cargo(sh, ["test", "--no-run"])?;
    for name in CHECKERS {
        sh.copy_file(clone::path(sh).join("target/debug").join(name), &directory)?;
    }
    println!("The three programs are in {}.", directory.display());
    Ok(())
}
