//! The program `keepright-simulate`: whole servers under faults, one run for each seed.

use clap::Parser;
use clap::builder::PossibleValuesParser;
use console::{errln, outln};
use simulation::{
    ALONE, Failure, INCIDENTS, MARKS, Options, Part, Report, Shard, Slowdown, blackouts, give_up,
    learn_anew, lose, need_latecomer, on_large_tree, one_fault, run, shrink, toll, use_up, work,
    write_large,
};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use zab::Mutant;

/// As in `keepright`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Whole servers in a simulated world in which everything may go wrong. Each seed is one run, always the same.
#[derive(Parser)]
#[command(version, max_term_width = 100)]
struct Arguments {
    /// One run alone, told in full
    #[arg(long, value_name = "SEED", conflicts_with_all = ["runs", "from"])]
    seed: Option<u64>,
    /// How many runs
    #[arg(long, value_name = "N", default_value_t = 100)]
    runs: u64,
    /// The first seed; by default another one each time
    #[arg(long, value_name = "SEED")]
    from: Option<u64>,
    /// Only the part I of N of the runs, 1/N to N/N
    #[arg(long, value_name = "I/N", requires = "from", conflicts_with = "seed")]
    shard: Option<Shard>,
    /// How many seconds of simulated time faults happen in a run
    #[arg(long, value_name = "N", default_value_t = 30)]
    seconds: u64,
    /// Only these of the faults that the run draws, by their numbers; 0 is none
    #[arg(long, value_name = "N,...", requires = "seed", value_delimiter = ',')]
    faults: Option<Vec<u64>>,
    /// Only so many clients
    #[arg(long, value_name = "N", requires = "seed")]
    clients: Option<usize>,
    /// Write journals of the servers for `check replay` (with --seed)
    #[arg(long, value_name = "DIR", requires = "seed")]
    journal: Option<PathBuf>,
    /// Cut the power of all servers at each call to a disk of the first second, in a run for each
    #[arg(long, requires = "seed", conflicts_with_all = ["journal", "mutant"])]
    blackouts: bool,
    /// Let one thing happen alone, in a run for each, and say how long requests take before and after it
    #[arg(long, requires = "seed", conflicts_with_all = ["journal", "mutant", "blackouts"])]
    trials: bool,
    /// Make the trials of single faults and of members that learn on a tree of so many megabytes; that takes ten times as much memory
    #[arg(long, value_name = "MB", requires = "trials")]
    tree: Option<usize>,
    /// Let something happen that has once done harm
    #[arg(
        long,
        value_name = "NAME",
        requires = "seed",
        conflicts_with_all = ["journal", "blackouts", "trials"],
        value_parser = PossibleValuesParser::new(INCIDENTS.iter().map(|incident| incident.name))
    )]
    incident: Option<String>,
    /// Let clients have much to do for so many seconds and nothing go wrong, to count what a request costs
    #[arg(
        long,
        value_name = "SECONDS",
        requires = "seed",
        default_value_t = 0,
        hide_default_value = true
    )]
    work: u64,
    /// Say what so many writes cost an ensemble that has as many as it can take
    #[arg(long, value_name = "N", conflicts_with_all = ["seed", "runs", "from", "mutant"])]
    writes: Option<u64>,
    /// The last counter of an epoch; by default each run draws one
    #[arg(long, value_name = "N")]
    max_counter: Option<u32>,
    /// Break the protocol on purpose, to see whether a run notices: ack_before_saved and others that `check list` names
    #[arg(long, value_name = "NAME")]
    mutant: Option<String>,
}

/// So many runs must have met everything that is rare.
const STANDARD: u64 = 300;

fn main() -> ExitCode {
    let arguments = Arguments::try_parse().unwrap_or_else(|error| {
        console::exit_on_write_error(error.print());
        std::process::exit(error.exit_code())
    });
    let options = Options {
        turmoil: Duration::from_secs(arguments.seconds),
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
        part: Part {
            faults: arguments.faults.clone().map(BTreeSet::from_iter),
            clients: arguments.clients,
        },
        ..Options::default()
    };
    if let Some(writes) = arguments.writes {
        return match toll(writes, Duration::ZERO) {
            Ok(toll) => {
                outln!("{toll:?}");
                ExitCode::SUCCESS
            }
            Err(problem) => {
                outln!("FAILED: {problem}");
                ExitCode::FAILURE
            }
        };
    }
    let mut incidents = INCIDENTS.iter();
    let incident = incidents.find(|incident| arguments.incident.as_deref() == Some(incident.name));
    if let (Some(seed), Some(incident)) = (arguments.seed, incident) {
        let done = incident.run(seed, options.variant);
        return end(done.map(|()| outln!("PASSED: it has done no harm")));
    }
    if let (Some(seed), Some(megabytes)) = (arguments.seed, arguments.tree) {
        let done = on_large_tree(seed, megabytes, |line| outln!("{line}"));
        return end(done.map(|()| outln!("PASSED: all limits are kept")));
    }
    match arguments.seed {
        Some(seed) if arguments.blackouts => end(blackouts(seed, 1).map(|(runs, holes)| {
            outln!("PASSED: nothing acknowledged was lost in {runs} power cuts");
            outln!("{holes} logs had holes, and their servers started all the same");
        })),
        Some(seed) if arguments.trials => end(trials(seed)),
        Some(seed) if arguments.work > 0 => end(work(seed, Duration::from_secs(arguments.work))
            .map(|answered| outln!("{answered} requests answered"))),
        Some(seed) => match run(seed, &options) {
            Ok(report) => {
                outln!("{report:#?}");
                ExitCode::SUCCESS
            }
            Err(_) => ExitCode::FAILURE, // Its last line has said it.
        },
        None => many(&arguments, &options),
    }
}

/// The end of what was done for one seed.
fn end(done: Result<(), Failure>) -> ExitCode {
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            outln!("{}\nFAILED: {}", failure.story.join("\n"), failure.what);
            ExitCode::FAILURE
        }
    }
}

/// Says what clients notice of one thing alone.
fn trials(seed: u64) -> Result<(), Failure> {
    let bear = |noticed: Slowdown| match noticed.is_bearable() {
        true => Ok(()),
        false => Err(Failure {
            seed,
            what: format!("answers take more than twice as long: {noticed:?}"),
            faults: Vec::new(),
            story: Vec::new(),
        }),
    };
    for kind in ALONE {
        for hits_leader in [false, true] {
            let noticed = one_fault(seed, kind, hits_leader)?;
            outln!("{kind:?}: {noticed:?}");
            bear(noticed)?;
        }
    }
    for flush in [1, 100, 500].map(Duration::from_millis) {
        let life = use_up(seed, 9, flush)?;
        outln!("nine epochs end, and a flush of the leader takes {flush:?}: {life:?}");
    }
    for loss in [1, 10, 30, 100] {
        let noticed = lose(seed, loss)?;
        outln!("of 1,000 datagrams {loss} are lost: {noticed:?}");
    }
    for loss in [0, 10, 30] {
        let took = write_large(seed, 20, loss)?;
        outln!("of 1,000 datagrams {loss} are lost: 20 values of 900 KB take {took:?}");
    }
    for loss in [10, 30, 100] {
        let times = give_up(seed, loss)?;
        outln!(
            "of 1,000 datagrams {loss} are lost: the leader lacks a follower at {times} looks of 1,200"
        );
    }
    let (noticed, took) = learn_anew(seed, 20_000, 5 << 20)?;
    outln!("a member learns 20 MB anew, 5 MB a second: it takes {took:?}; {noticed:?}");
    bear(noticed)?;
    let took = need_latecomer(seed, 20_000, 3 << 20)?;
    outln!(
        "a leader needs a member that lacks 20 MB, 3 MB a second: it has a quorum after {took:?}"
    );
    Ok(())
}

/// The variant of the protocol with this name.
fn variant(name: &str) -> Result<Mutant, String> {
    let plain = |name: &str| name.replace('_', "").to_lowercase();
    let mut all = Mutant::ALL.iter();
    let found = all.find(|variant| plain(&format!("{variant:?}")) == plain(name));
    found.copied().ok_or_else(|| {
        format!("there is no mutant {name} of the protocol; `check list` names them")
    })
}

fn many(arguments: &Arguments, options: &Options) -> ExitCode {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let from = arguments.from.unwrap_or(now.unwrap_or_default().as_secs());
    let shard = arguments.shard.unwrap_or(Shard::ALL);
    let seeds = shard.part(&(from..from.saturating_add(arguments.runs)));
    if seeds.is_empty() {
        outln!("PASSED: there is no run in this part");
        return ExitCode::SUCCESS;
    }
    outln!("seeds {} to {}", seeds.start, seeds.end - 1);
    let (next, began) = (AtomicU64::new(seeds.start), Instant::now());
    let (reports, failures) = (Mutex::new(Vec::new()), Mutex::new(Vec::new()));
    let threads = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    let is_found = arguments.mutant.is_some()
                        && !failures
                            .lock()
                            .unwrap_or_else(PoisonError::into_inner)
                            .is_empty();
                    if seed >= seeds.end || is_found {
                        return;
                    }
                    match run(seed, options) {
                        Ok(report) => reports
                            .lock()
                            .unwrap_or_else(PoisonError::into_inner)
                            .push(report),
                        Err(failure) => {
                            tell(arguments, options, &failure);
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
    match failures.is_empty() {
        true if !missed.is_empty() && reports.len() as u64 >= STANDARD => {
            outln!("FAILED: what should be rare has not happened at all: {missed:?}");
            ExitCode::FAILURE
        }
        true => {
            outln!("PASSED: nothing was wrong in {} runs", reports.len());
            ExitCode::SUCCESS
        }
        false => {
            outln!(
                "FAILED: something was wrong in {} runs of {}",
                failures.len(),
                failures.len() + reports.len()
            );
            ExitCode::FAILURE
        }
    }
}

/// Says what is wrong, and looks for a smaller run that fails as well.
fn tell(arguments: &Arguments, options: &Options, failure: &Failure) {
    let Failure { seed, what, .. } = failure;
    outln!(
        "seed {seed}: {what}\n    {}",
        command(arguments, options, *seed)
    );
    let (shrunk, smaller) = shrink(options, failure);
    outln!(
        "seed {seed}, shrunk from {} faults to {}: {}\n    {}",
        failure.faults.len(),
        smaller.faults.len(),
        smaller.what,
        command(arguments, &shrunk, *seed)
    );
}

/// What makes this run.
fn command(arguments: &Arguments, options: &Options, seed: u64) -> String {
    let mut command = format!(
        "keepright-simulate --seconds {} --seed {seed}",
        options.turmoil.as_secs()
    );
    let part = &options.part;
    let faults = part.faults.as_ref().map(|faults| match faults.is_empty() {
        true => "0".to_owned(),
        false => {
            let faults: Vec<String> = faults.iter().map(u64::to_string).collect();
            faults.join(",")
        }
    });
    let rest = [
        ("faults", faults),
        ("clients", part.clients.map(|clients| clients.to_string())),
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

/// Says what the runs come to, and returns the marks that none has met.
fn summarize(reports: &[Report], took: Duration) -> Vec<&'static str> {
    let simulated: Duration = reports.iter().map(|report| report.simulated).sum();
    let answered: u64 = reports.iter().map(|report| report.answered).sum();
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
        "{:.1} simulated hours in {:.0} s, {:.0} times real time; {answered} requests answered, {expirations} sessions expired",
        simulated.as_secs_f64() / 3600.0,
        took.as_secs_f64(),
        simulated.as_secs_f64() / took.as_secs_f64()
    );
    if let (Some(half), Some(most)) = (recovered.get(recovered.len() / 2), recovered.last()) {
        outln!(
            "everybody was served again after {half:?} in half of the runs, and after {most:?} at most"
        );
    }
    let mut leaderless: Vec<u64> = reports.iter().map(|report| report.leaderless).collect();
    leaderless.sort_unstable();
    if let (Some(half), Some(most)) = (leaderless.get(leaderless.len() / 2), leaderless.last()) {
        outln!(
            "nobody served for {half} ticks after the last fault in half of the runs, and for {most} at most"
        );
    }
    let kept = reports.iter().map(|report| report.kept).max();
    outln!(
        "no server kept more than {} KB because of another one",
        kept.unwrap_or_default() >> 10
    );
    outln!("faults: {faults:?}");
    outln!("met on the way: {marks:?}");
    let missed = MARKS.iter().filter(|mark| !marks.contains_key(*mark));
    missed.copied().collect()
}
