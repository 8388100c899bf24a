//! Prepares and runs the benchmarks in `benches/`.

use crate::{Forwarded, tools};
use anyhow::{Context, Result, bail, ensure};
use clap::Subcommand;
use std::path::{self, PathBuf};
use xshell::{Shell, cmd};

const SERVERS: [&str; 7] = [
    "cargo",
    "bench",
    "--quiet",
    "-p",
    "keepright",
    "--bench",
    "servers",
];

#[derive(Subcommand)]
pub enum Benchmark {
    /// Print the book's comparison with ZooKeeper. Needs root and up to 9 minutes.
    Compare(Forwarded),
    /// Count the system calls, wake-ups and datagrams of one write. Needs root.
    Counts(Forwarded),
    /// Compare with ZooKeeper at larger sizes, with packet loss and with small socket buffers.
    ///
    /// Needs root. The last run temporarily lowers net.core.rmem_max on this machine.
    Growth(Requests),
    /// Compare with ZooKeeper when packets between servers are lost. Needs root.
    Lossy {
        /// The lost packets per thousand.
        #[arg(long, default_value_t = 10)]
        lost: u16,
        #[command(flatten)]
        requests: Requests,
    },
    /// Compare the peer transport with that of another build. Needs root and 12 GB of memory.
    Peers {
        /// The other keepright program.
        other: PathBuf,
        #[command(flatten)]
        requests: Requests,
    },
    /// Measure what clients observe when the leader fails. Takes 10 minutes.
    Failover(Forwarded),
    /// Compare the stalls and the memory that heavy clients cause in two keepright programs.
    Stalls(Forwarded),
    /// Compare the time to undo the deletion of 100,000 znodes with the time to create them.
    Undo(Forwarded),
    /// Measure the time until a test ensemble is ready.
    Startup(Forwarded),
    /// Measure the cost of retaining the history, as a share of the write rate.
    Retention(Forwarded),
    /// Measure the cost of verification and scrubbing for the write rate. Builds a second server.
    Verification(Forwarded),
    /// Compare the instruction count of 5,000 writes with benches/instructions.txt.
    Instructions {
        /// Record the count for this compiler and architecture.
        #[arg(long)]
        record: bool,
    },
    /// Compare the speed of two builds of the checker.
    Checker(Forwarded),
    /// Run one search with different numbers of processes.
    Processes(Forwarded),
    /// Compare the build time with that of another commit.
    BuildTime(Forwarded),
    /// Measure how long the disk takes to flush, without a server.
    FlushLatency(Forwarded),
}

#[derive(clap::Args)]
pub struct Requests {
    /// Options of `cargo bench -p keepright --bench servers -- requests`.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    options: Vec<String>,
}

pub fn run(sh: &Shell, benchmark: Benchmark) -> Result<()> {
    match benchmark {
        Benchmark::Compare(rest) => script(sh, "compare/compare", rest),
        Benchmark::Counts(rest) => script(sh, "counts", rest),
        Benchmark::Growth(requests) => growth(sh, &requests.options),
        Benchmark::Lossy { lost, requests } => lossy(sh, lost, "", &requests.options),
        Benchmark::Peers { other, requests } => peers(sh, other, requests.options),
        Benchmark::Failover(rest) => script(sh, "failover/failover", rest),
        Benchmark::Stalls(rest) => script(sh, "stalls/stalls", rest),
        Benchmark::Undo(rest) => script(sh, "undo", rest),
        Benchmark::Startup(rest) => script(sh, "startup", rest),
        Benchmark::Retention(rest) => script(sh, "retention", rest),
        Benchmark::Verification(rest) => script(sh, "verification", rest),
        Benchmark::Instructions { record } => instructions(sh, record),
        Benchmark::Checker(rest) => script(sh, "checker", rest),
        Benchmark::Processes(rest) => script(sh, "processes", rest),
        Benchmark::BuildTime(rest) => script(sh, "build-time", rest),
        Benchmark::FlushLatency(rest) => script(sh, "flush-latency", rest),
    }
}

/// Runs a benchmark in Python, which can import the harness of the system tests.
pub fn script(sh: &Shell, name: &str, rest: Forwarded) -> Result<()> {
    let bin = tools::install(sh, "python", "system")?;
    let _path = sh.push_env("PYTHONPATH", path::absolute("tests/system")?);
    Ok(cmd!(sh, "{bin}/python benches/{name}.py")
        .args(rest.arguments)
        .run()?)
}

fn growth(sh: &Shell, options: &[String]) -> Result<()> {
    let many_files = ["sh", "-ec", r#"ulimit -n "$(ulimit -Hn)"; exec "$@""#, "-"];
    for size in [
        "--voters 1 --loads set:16x100,get:16x100",
        "--voters 5 --loads set:16x100,get:16x100",
        "--observers 2 --loads set:16x100,get:16x100",
        "--loads set:16x100:1,set:16x10:10000,set:3x8:1000000,get:3x8:1000000,\
         set:1000x1,get:1000x1,set:10000x1,get:10000x1",
    ] {
        servers(
            sh,
            &many_files,
            &format!("requests --zookeeper {size}"),
            options,
        )?;
    }
    for lost in [1, 10] {
        println!("Lost of a thousand: {lost}");
        lossy(sh, lost, "--loads set:16x1,set:16x100", options)?;
    }
    println!("net.core.rmem_max: 212992");
    // Unlike a destructor, the shell's trap also restores the limit after Control-C.
    let small_buffers = r#"limit=/proc/sys/net/core/rmem_max
        trap "echo $(cat $limit) > $limit" EXIT
        trap 'exit 130' INT TERM
        echo 212992 > $limit
        "$@""#;
    servers(
        sh,
        &["sh", "-ec", small_buffers, "-"],
        "requests --zookeeper --loads set:16x100:1000",
        options,
    )
}

fn lossy(sh: &Shell, lost: u16, loads: &str, options: &[String]) -> Result<()> {
    tools::install(sh, "zookeeper", "3.9")?;
    // Only the traffic between servers uses this address.
    let setup = drop_packets("ip daddr 127.0.0.2", lost);
    let arguments = format!("requests --zookeeper --peers-at 127.0.0.2 {loads}");
    in_namespace(sh, &setup, &arguments, options)
}

fn peers(sh: &Shell, other: PathBuf, mut options: Vec<String>) -> Result<()> {
    // Outside 127.0.0.0/8, the servers' datagrams are as small as on Ethernet.
    let address = "ip address add 10.77.0.1/32 dev lo";
    let common = [
        path::absolute(other)?.display().to_string(),
        "--peers-at=10.77.0.1".to_owned(),
    ];
    options.extend_from_slice(&common);
    let requests = "requests --warm-up 3 --loads set:1x1,set:16x100,set:3x8:1000000";
    in_namespace(sh, address, requests, &options)?;
    in_namespace(sh, address, "rejoin --znodes 100000 --bytes 10000", &common)?;

    println!("With 1 % packet loss:");
    // Only the traffic between servers uses UDP. Without batches, the rule sees each packet.
    let loss = drop_packets("meta l4proto udp", 10);
    let setup = format!("{address}; ip link set lo gso_max_segs 1; {loss}");
    in_namespace(sh, &setup, requests, &options)
}

/// Returns a command that drops `lost` of a thousand packets that match an nftables expression.
fn drop_packets(expression: &str, lost: u16) -> String {
    format!(
        "nft 'add table ip lossy; \
         add chain ip lossy input {{ type filter hook input priority 0; }}; \
         add rule ip lossy input {expression} numgen random mod 1000 < {lost} drop'"
    )
}

/// Runs `benches/servers` in a new network namespace, after the shell commands in `setup`.
fn in_namespace(sh: &Shell, setup: &str, arguments: &str, options: &[String]) -> Result<()> {
    tools::install(sh, "debian", "network")?;
    // The build comes first, because the namespace cannot download anything.
    cmd!(sh, "env {SERVERS...} --no-run").quiet().run()?;
    let _offline = sh.push_env("CARGO_NET_OFFLINE", "true");
    let script = format!(r#"ip link set lo up; {setup}; exec "$@""#);
    servers(
        sh,
        &["unshare", "--net", "sh", "-ec", &script, "-"],
        arguments,
        options,
    )
}

/// Runs `benches/servers` through the command `wrapper`, which may be empty.
fn servers(sh: &Shell, wrapper: &[&str], arguments: &str, options: &[String]) -> Result<()> {
    let arguments = arguments.split_whitespace();
    cmd!(
        sh,
        "env {wrapper...} {SERVERS...} -- {arguments...} {options...}"
    )
    .quiet()
    .run()?;
    println!();
    Ok(())
}

/// Counts the instructions that three simulated servers execute, which detects a performance
/// regression without measuring time.
///
/// The count comes from the test build, so it shows only relative changes. Nothing is compared if
/// there is no record for this compiler and architecture.
pub fn instructions(sh: &Shell, record: bool) -> Result<()> {
    const TEST: &str = "the_io_cost_of_writes";
    const RECORDS: &str = "benches/instructions.txt";
    const TOLERANCE_PERCENT: u64 = 5;

    tools::install(sh, "debian", "valgrind")?;
    let program = program_with_test(sh, TEST)?;
    let valgrind = cmd!(
        sh,
        "valgrind --tool=cachegrind --cache-sim=no --cachegrind-out-file=/dev/null"
    );
    let mut output = String::new();
    tools::tee(valgrind.arg(program).arg(TEST), &mut output)?;
    ensure!(
        output.contains("ok. 1 passed"),
        "{TEST} must match one test"
    );
    let (_, count) = output
        .lines()
        .find_map(|line| line.split_once(" refs:"))
        .context("valgrind has reported no count")?;
    let count: u64 = count.trim().replace(',', "").parse()?;

    let compiler = cmd!(sh, "rustc --version").read()?;
    let version = compiler
        .split(' ')
        .nth(1)
        .context("rustc has reported no version")?;
    let key = format!("{version}-{} ", std::env::consts::ARCH);
    let records = sh.read_file(RECORDS)?;
    println!("{count} instructions");
    if record {
        let new = format!("{key}{count}");
        let mut lines: Vec<_> = records
            .lines()
            .filter(|line| !line.starts_with(&key))
            .collect();
        lines.push(&new);
        sh.write_file(RECORDS, lines.join("\n") + "\n")?;
    } else if let Some(known) = records.lines().find_map(|line| line.strip_prefix(&key)) {
        println!("{known} are recorded");
        ensure!(
            count * 100 <= known.parse::<u64>()? * (100 + TOLERANCE_PERCENT),
            "the count has grown by more than {TOLERANCE_PERCENT} %; if that is intended, run \
             `cargo xtask bench instructions --record`"
        );
    } else {
        println!("no count is recorded for {key}");
    }
    Ok(())
}

/// Builds the tests, and returns the program that contains `test`.
fn program_with_test(sh: &Shell, test: &str) -> Result<String> {
    let _incremental = sh.push_env("CARGO_INCREMENTAL", "0");
    let output = cmd!(sh, "cargo test --locked --no-run --color never").read_stderr()?;
    for line in output.lines().filter(|line| line.contains("Executable ")) {
        let (_, program) = line
            .trim_end_matches(')')
            .split_once('(')
            .unwrap_or_default();
        if cmd!(sh, "{program} --list {test}").read()?.contains(test) {
            return Ok(program.to_owned());
        }
    }
    bail!("no test program contains {test}")
}
