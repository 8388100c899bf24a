//! The program `keepright-simulate`, which runs the whole-server simulation.

use clap::Parser;
use clap::builder::PossibleValuesParser;
use keepright_platform::console;
use keepright_platform::{errln, outln};
use keepright_properties::Mutant;
use keepright_simulation::old::{
    COMBINATIONS, Coverage, Failure, FaultKind, KINDS, MARKS, Options, Report, SCENARIOS, Shard,
    Subset, corrupt_copies, run, shrink, sweep_power_loss,
};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The same allocator as in `keepright`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Simulate whole keepright servers under random faults. Each seed gives one reproducible run.
#[derive(Parser)]
#[command(version, max_term_width = 100)]
struct Arguments {
    /// Run only this seed, and print its log
    #[arg(long, value_name = "SEED", conflicts_with_all = ["runs", "from"])]
    seed: Option<u64>,
    /// Number of runs
    #[arg(long, value_name = "N", default_value_t = 100)]
    runs: u64,
    /// First seed [default: the current time]
    #[arg(long, value_name = "SEED")]
    from: Option<u64>,
    /// Split the runs into N parts, and run only part I (1 to N)
    #[arg(long, value_name = "I/N", requires = "from", conflicts_with = "seed")]
    shard: Option<Shard>,
    /// Skip the seeds that do not enable this kind of fault, such as HungDisk
    #[arg(long, value_name = "KIND", conflicts_with = "seed", value_parser = fault_kind)]
    with: Option<FaultKind>,
    /// Stop at the first run that fails
    #[arg(long, conflicts_with = "seed")]
    fail_fast: bool,
    /// Do not search for a smaller run with the same failure
    #[arg(long, conflicts_with = "seed")]
    no_shrink: bool,
    /// Simulated seconds of fault injection in each run
    #[arg(long, value_name = "N", default_value_t = 30)]
    seconds: u64,
    /// Inject only the faults with these sequence numbers; 0 injects no faults
    #[arg(long, value_name = "N,...", requires = "seed", value_delimiter = ',')]
    faults: Option<Vec<u64>>,
    /// Use only N clients
    #[arg(long, value_name = "N", requires = "seed")]
    clients: Option<usize>,
    /// Write the servers' journals for `check-server replay` to this directory
    #[arg(long, value_name = "DIR", requires = "seed")]
    journal: Option<PathBuf>,
    /// Cut the power of all servers at each disk operation of the first second, in one run each
    #[arg(long, requires = "seed", conflicts_with_all = ["journal", "mutant"])]
    power_loss: bool,
    /// Corrupt each combination of the copies of four records on three servers, in one run each
    #[arg(long, requires = "seed", conflicts_with_all = ["journal", "mutant", "power_loss"])]
    corrupt_copies: bool,
    /// Run a regression scenario
    #[arg(
        long,
        value_name = "NAME",
        requires = "seed",
        conflicts_with_all = ["journal", "power_loss"],
        value_parser = PossibleValuesParser::new(SCENARIOS.iter().map(|scenario| scenario.name))
    )]
    scenario: Option<String>,
    /// Highest zxid counter in an epoch [default: random for each run]
    #[arg(long, value_name = "N")]
    max_counter: Option<u32>,
    /// Inject a protocol bug, such as ack_before_saved, to test the simulator; see `check list`
    #[arg(long, value_name = "NAME")]
    mutant: Option<String>,
}

/// A batch of at least this many runs must reach every coverage mark.
const MIN_RUNS_FOR_COVERAGE: u64 = 1000;

fn main() -> ExitCode {
    let arguments = Arguments::try_parse().unwrap_or_else(|error| {
        console::exit_on_write_error(error.print());
        std::process::exit(error.exit_code())
    });
    let options = Options {
        fault_duration: Duration::from_secs(arguments.seconds),
        prints: arguments.seed.is_some(),
        journals: arguments.journal.clone(),
        max_counter: arguments.max_counter,
        variant: match arguments.mutant.as_deref().map(variant).transpose() {
            Ok(variant) => variant.unwrap_or_default(),
            Err(error) => {
                errln!("error: {error}");
                return ExitCode::FAILURE;
            }
        },
        subset: Subset {
            faults: arguments.faults.clone().map(BTreeSet::from_iter),
            clients: arguments.clients,
            required: arguments.with,
        },
        ..Options::default()
    };
    let mut scenarios = SCENARIOS.iter();
    let scenario = scenarios.find(|scenario| arguments.scenario.as_deref() == Some(scenario.name));
    if let (Some(seed), Some(scenario)) = (arguments.seed, scenario) {
        let done = scenario.run(seed, options.variant);
        return end(done.map(|()| outln!("PASSED: the scenario found no problem")));
    }
    match arguments.seed {
        Some(seed) if arguments.power_loss => {
            end(sweep_power_loss(seed, 1).map(|(runs, holes)| {
                outln!("PASSED: no acknowledged write was lost in {runs} power losses");
                outln!("{holes} logs had holes, and their servers recovered");
            }))
        }
        Some(seed) if arguments.corrupt_copies => end(try_combinations(seed)),
        Some(seed) => match run(seed, &options) {
            Ok(report) => {
                outln!("{report:#?}");
                ExitCode::SUCCESS
            }
            Err(_) => ExitCode::FAILURE, // The printed log ends with the failure.
        },
        None => run_batch(&arguments, &options),
    }
}

/// Prints the failure of a single-seed command, if any, and returns the exit code.
fn end(done: Result<(), Failure>) -> ExitCode {
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            outln!("{}\nFAILED: {}", failure.log.join("\n"), failure.what);
            ExitCode::FAILURE
        }
    }
}

/// Runs all combinations of corrupt copies, and prints the number of each outcome.
fn try_combinations(seed: u64) -> Result<(), Failure> {
    let mut recovered = 0;
    for combination in 0..COMBINATIONS {
        let outcome = corrupt_copies(seed, combination);
        recovered += u64::from(outcome.inspect_err(|_| outln!("combination {combination:012b}"))?);
    }
    let lost = COMBINATIONS - recovered;
    outln!("PASSED: {recovered} combinations recovered; in {lost}, the servers reported the loss");
    Ok(())
}

/// Looks up a kind of fault by name.
fn fault_kind(name: &str) -> Result<FaultKind, String> {
    let found = KINDS.into_iter().find(|kind| format!("{kind:?}") == name);
    found.ok_or_else(|| format!("the kinds of faults are {KINDS:?}"))
}

/// Looks up a protocol mutant by name.
fn variant(name: &str) -> Result<Mutant, String> {
    let plain = |name: &str| name.replace('_', "").to_lowercase();
    let mut all = Mutant::ALL.iter();
    let found = all.find(|variant| plain(&format!("{variant:?}")) == plain(name));
    found
        .copied()
        .ok_or_else(|| format!("unknown protocol mutant {name}; see `check list`"))
}

fn run_batch(arguments: &Arguments, options: &Options) -> ExitCode {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let from = arguments.from.unwrap_or(now.unwrap_or_default().as_secs());
    let shard = arguments.shard.unwrap_or(Shard::ALL);
    let seeds = shard.part(&(from..from.saturating_add(arguments.runs)));
    if seeds.is_empty() {
        outln!("PASSED: this shard has no runs");
        return ExitCode::SUCCESS;
    }
    outln!("seeds {} to {}", seeds.start, seeds.end - 1);
    let next = AtomicU64::new(seeds.start);
    let began = Instant::now();
    let reports = Mutex::new(Vec::new());
    let failures = Mutex::new(Vec::new());
    let threads = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    let is_found = (arguments.fail_fast || arguments.mutant.is_some())
                        && !failures
                            .lock()
                            .unwrap_or_else(PoisonError::into_inner)
                            .is_empty();
                    if seed >= seeds.end || is_found {
                        return;
                    }
                    match run(seed, options) {
                        Ok(report) if report.simulated.is_zero() => {} // `--with` skipped it.
                        Ok(report) => reports
                            .lock()
                            .unwrap_or_else(PoisonError::into_inner)
                            .push(report),
                        Err(failure) => {
                            report_failure(arguments, options, &failure);
                            failures
                                .lock()
                                .unwrap_or_else(PoisonError::into_inner)
                                .push(seed);
                        }
                    }
                }
            });
        }
    });
    let reports = reports.into_inner().unwrap_or_else(PoisonError::into_inner);
    let failures = failures
        .into_inner()
        .unwrap_or_else(PoisonError::into_inner);
    let missed = summarize(&reports, began.elapsed());
    if !failures.is_empty() {
        let runs = failures.len() + reports.len();
        outln!("FAILED: {} of {runs} runs failed", failures.len());
        return ExitCode::FAILURE;
    }
    if !missed.is_empty()
        && arguments.with.is_none()
        && reports.len() as u64 >= MIN_RUNS_FOR_COVERAGE
    {
        outln!("FAILED: no run reached these coverage marks: {missed:?}");
        return ExitCode::FAILURE;
    }
    outln!("PASSED: no failure in {} runs", reports.len());
    ExitCode::SUCCESS
}

/// Prints a failure, shrinks the run, and prints the commands that replay both.
fn report_failure(arguments: &Arguments, options: &Options, failure: &Failure) {
    let Failure { seed, what, .. } = failure;
    outln!(
        "seed {seed}: {what}\n    {}",
        command(arguments, options, *seed)
    );
    if arguments.no_shrink {
        return;
    }
    let (shrunk, smaller) = shrink(options, failure);
    outln!(
        "seed {seed}, shrunk from {} faults to {}: {}\n    {}",
        failure.faults.len(),
        smaller.faults.len(),
        smaller.what,
        command(arguments, &shrunk, *seed)
    );
}

/// Returns the command line that replays a run.
fn command(arguments: &Arguments, options: &Options, seed: u64) -> String {
    let mut command = format!(
        "keepright-simulate --seconds {} --seed {seed}",
        options.fault_duration.as_secs()
    );
    let subset = &options.subset;
    let faults = subset.faults.as_ref().map(|faults| {
        let faults: Vec<String> = faults.iter().map(u64::to_string).collect();
        if faults.is_empty() {
            "0".to_owned()
        } else {
            faults.join(",")
        }
    });
    let rest = [
        ("faults", faults),
        ("clients", subset.clients.map(|clients| clients.to_string())),
        (
            "max-counter",
            arguments.max_counter.map(|counter| counter.to_string()),
        ),
        ("mutant", arguments.mutant.clone()),
    ];
    for (name, value) in rest {
        command += &value.map_or(String::new(), |value| format!(" --{name} {value}"));
    }
    command
}

/// Prints the statistics of all runs, and returns the coverage marks that no run reached.
fn summarize(reports: &[Report], took: Duration) -> Vec<&'static str> {
    let simulated: Duration = reports.iter().map(|report| report.simulated).sum();
    let completed: u64 = reports.iter().map(|report| report.completed).sum();
    let expirations: u64 = reports.iter().map(|report| report.expirations).sum();
    let mut faults = BTreeMap::new();
    let mut marks = BTreeMap::new();
    for report in reports {
        for (kind, count) in &report.faults {
            *faults.entry(kind).or_insert(0) += count;
        }
        for (mark, count) in &report.marks {
            *marks.entry(*mark).or_insert(0) += count;
        }
    }
    let mut recovered: Vec<Duration> = reports.iter().map(|report| report.recovered).collect();
    recovered.sort();
    outln!(
        "{:.1} simulated hours in {:.0} s, {:.0} times real time; {completed} requests completed, {expirations} sessions expired",
        simulated.as_secs_f64() / 3600.0,
        took.as_secs_f64(),
        simulated.as_secs_f64() / took.as_secs_f64()
    );
    if let (Some(half), Some(most)) = (recovered.get(recovered.len() / 2), recovered.last()) {
        outln!("time until all clients were served again: median {half:?}, maximum {most:?}");
    }
    let mut leaderless: Vec<u64> = reports.iter().map(|report| report.leaderless).collect();
    leaderless.sort_unstable();
    if let (Some(half), Some(most)) = (leaderless.get(leaderless.len() / 2), leaderless.last()) {
        outln!("ticks without service after the last fault: median {half}, maximum {most}");
    }
    let kept = reports.iter().map(|report| report.kept).max();
    outln!(
        "largest buffer for one peer: {} KB",
        kept.unwrap_or_default() >> 10
    );
    let mut coverage = Coverage::default();
    reports
        .iter()
        .for_each(|report| coverage += report.coverage);
    let percent =
        |time: Duration| 100.0 * time.as_secs_f64() / coverage.total.as_secs_f64().max(1.0);
    outln!(
        "a healthy quorum was connected for {:.0} % of the time with faults; the progress check was enforced for {:.0} %, and for {:.0} % with a faulty voter or link; longest stall {:?}",
        percent(coverage.with_quorum),
        percent(coverage.enforced),
        percent(coverage.enforced_with_fault),
        coverage.longest_stall
    );
    let elections = reports.iter().map(|report| report.elections).max();
    outln!("most elections in a row: {}", elections.unwrap_or_default());
    outln!("faults: {faults:?}");
    outln!("coverage marks: {marks:?}");
    let missed = MARKS.iter().filter(|mark| !marks.contains_key(*mark));
    missed.copied().collect()
}
