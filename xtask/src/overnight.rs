//! The checks that are too long for `candidate`. They take a night on two cores.
//!
//! They need Python 3.11 with venv, a C++ compiler, 12 GB of memory, and root. Each step writes its
//! output to `target/overnight/STEP.log`. To test the packaged server, pass the directory that
//! `candidate` has built as `--programs`.

use crate::steps::{self, Options, Step};
use crate::tools;
use anyhow::{Result, ensure};
use std::process::Command;
use xshell::{Cmd, Shell, cmd};

/// The fastest steps come first.
const STEPS: &[Step] = &[
    Step::new("quick", quick),
    Step::new("liveness", |sh, options| both(sh, options, "live")),
    Step::new("large-searches", large_searches),
    Step::new("slow-tests", |sh, _| {
        let tests = cmd!(sh, "cargo test --locked --no-fail-fast --");
        // The playground's test writes a source file, and `candidate` runs those that need a solver.
        let filter = ["--ignored", "--skip=playground", "--skip=proof_"];
        Ok(tests.args(filter).run()?)
    }),
    Step::new("cross", |sh, _| {
        Ok(sh
            .cmd(tools::this_program()?)
            .args(["cross", "--keep-going"])
            .run()?)
    }),
    Step::new("imports", |sh, options| {
        pytest(sh, options, "zookeeper/test_data_directories.py")
    }),
    Step::new("corruption", |sh, options| {
        pytest(sh, options, "servers/test_corruption.py --rounds=200")
    }),
    Step::new("kills", |sh, options| {
        pytest(sh, options, "soak/test_kills.py --rounds=200")
    }),
    Step::new("resources", |sh, options| {
        pytest(sh, options, "soak/test_memory.py soak/test_leaks.py")
    }),
    Step::new("overload", |sh, options| {
        pytest(sh, options, "soak/test_elections.py")
    }),
    // The soak mostly waits, so the remaining steps run beside it.
    Step::new("soak", soak).after(&["overload"]),
    Step::new("coverage", coverage).idle(),
    Step::new("simulations", |sh, options| {
        let seed = tools::seed_of_commit(sh)?;
        check_server(sh, options, &format!("simulate --runs 20000 --seed {seed}"))
    })
    .idle(),
    Step::new("fuzzing", |sh, _| Ok(cmd!(sh, "tests/fuzz/run.sh").run()?)).idle(),
    // A mutant that runs out of time counts as detected, so this step must not be slowed down.
    Step::new("mutation", mutation).after(&["soak", "fuzzing"]),
];

pub fn run(sh: &Shell, mut options: Options) -> Result<()> {
    options.keep_going = true;
    let logged: Vec<_> = STEPS.iter().map(|step| step.logged()).collect();
    steps::run(sh, "overnight", &logged, &options)
}

/// Checks that the report of the README's first command fits on one screen.
fn quick(sh: &Shell, options: &Options) -> Result<()> {
    let output = checker(sh, options, "check").ignore_status().output()?;
    let report = String::from_utf8_lossy(&output.stdout);
    println!("{}{report}", String::from_utf8_lossy(&output.stderr));
    ensure!(output.status.success(), "check failed");
    ensure!(
        report.lines().count() <= 36,
        "the report has more than 36 lines"
    );
    Ok(())
}

/// Runs the searches of `spec/verification/` that `--all` omits.
fn large_searches(sh: &Shell, options: &Options) -> Result<()> {
    for line in [
        "run election_ends --membership-changes 1 --faulty-disks 1",
        "run repair --writes 2 --timeouts 2 --corruptions 0 --swaps 3",
        "run repair --writes 2 --timeouts 1 --corruptions 2 --imports 1",
        "run repair --writes 3 --timeouts 1 --corruptions 2 --long-diffs",
        "run repair --servers 5 --writes 1 --timeouts 1 --empty-responses 1",
    ] {
        checker(sh, options, "check").args(line.split(' ')).run()?;
    }
    let leases = "run lease --last-tick 3 --faults partition,timeout,swap,swap";
    check_server(sh, options, leases)
}

/// Serves clients for two hours, and fails if the memory, the descriptors or the files grow.
fn soak(sh: &Shell, options: &Options) -> Result<()> {
    let server = options.programs.as_ref().map(|it| it.join("keepright"));
    let server = server.as_ref().map(|it| it.to_string_lossy());
    tools::bench(
        sh,
        &Vec::from_iter(["soak"].into_iter().chain(server.as_deref())),
    )
}

fn checker<'a>(sh: &'a Shell, options: &Options, name: &str) -> Cmd<'a> {
    match &options.programs {
        Some(programs) => cmd!(sh, "{programs}/{name}"),
        None => cmd!(sh, "cargo run --quiet --locked --bin {name} --"),
    }
}

fn check(sh: &Shell, options: &Options, argument: &str) -> Result<()> {
    Ok(checker(sh, options, "check").arg(argument).run()?)
}

fn check_server(sh: &Shell, options: &Options, arguments: &str) -> Result<()> {
    let program = checker(sh, options, "check-server");
    Ok(program.args(arguments.split(' ')).run()?)
}

/// Runs a command of both checkers, even if the first fails.
fn both(sh: &Shell, options: &Options, argument: &str) -> Result<()> {
    check(sh, options, argument).and(check_server(sh, options, argument))
}

fn pytest(sh: &Shell, options: &Options, arguments: &str) -> Result<()> {
    let programs = options
        .programs
        .as_ref()
        .map(|path| format!("--programs={}", path.display()));
    let mut words = vec!["--capture=no"];
    words.extend(arguments.split(' ').chain(programs.as_deref()));
    tools::pytest(sh, &words)
}

/// Reports the lines that no search reaches, in `target/llvm-cov/html`.
fn coverage(sh: &Shell, _: &Options) -> Result<()> {
    // Several threads would compete for the counters.
    Ok(tools::cargo_plugin(sh, "llvm-cov")?
        .args("run --locked --html --bin check -- --all --threads 1".split(' '))
        .env("LLVM_COV", tools::llvm(sh, "llvm-cov")?)
        .env("LLVM_PROFDATA", tools::llvm(sh, "llvm-profdata")?)
        .run()?)
}

/// Tests a share of Zab's mutants that depends on the commit, because all of them would take days.
/// Fails unless the quick tests detect more than half. The report is in `target/mutants.out`.
fn mutation(sh: &Shell, _: &Options) -> Result<()> {
    // The lowest bits of the seed are zero, so an odd number is needed to vary the shard.
    const SHARDS: u64 = 25;
    // Some mutants have no effect, and others never terminate, so a run can have both results.
    const MISSED: i32 = 2;
    const TIMED_OUT: i32 = 3;

    let shard = tools::seed_of_commit(sh)?.parse::<u64>()? % SHARDS;
    let mutants = tools::cargo_plugin(sh, "mutants")?
        .args(["-p", "keepright-zab", "--sharding=round-robin"])
        .arg(format!("--shard={shard}/{SHARDS}"));
    let status = Command::from(mutants).status()?;
    let is_complete = matches!(status.code(), Some(0 | MISSED | TIMED_OUT));
    ensure!(is_complete, "cargo-mutants failed ({status})");
    let count = |name| {
        let list = sh.read_file(format!("target/mutants.out/{name}.txt"));
        list.map(|it| it.lines().count())
    };
    let (detected, missed) = (count("caught")? + count("timeout")?, count("missed")?);
    ensure!(
        detected > missed,
        "the tests detect {detected} mutants, and miss {missed}"
    );
    Ok(())
}
