//! Compares the search engine of `check` with stateright's engines on the same models.
//!
//! In each round, every engine runs once in its own process, and ratios compare runs of the same
//! round. Stateright's engines use the `Model` trait, and ours uses `Expand`, which allows caching.
//! The benchmark fails if the engines count different numbers of states.
//!
//!     cargo bench --bench engines [-- --rounds N] [-- --small]

#![allow(clippy::disallowed_macros)] // A benchmark may print directly.

// The tests also use `measure`, and know the crate by this name.
extern crate keepright_zab_models as zab_models;

mod measure;

use clap::Parser;
use comfy_table::{CellAlignment, Table, presets};
use measure::{Engine as Kind, Measurement, measure};
use std::error::Error;
use std::process::{Command, ExitCode};
use zab_models::bounded::bounds::Bounds;
use zab_models::bounded::catalogue;

/// Compare the engine of check with stateright's engines
#[derive(Parser)]
struct Options {
    /// Number of times that each engine explores each model
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// Use only the smallest bounds, as a smoke test
    #[arg(long)]
    small: bool,
    /// The flag that cargo bench passes
    #[arg(long, hide = true)]
    bench: bool,
    /// Run only the search with these indices of an engine and of bounds, and print it as JSON
    #[arg(long, hide = true, num_args = 2)]
    measure: Vec<usize>,
}

/// The bounds of the model `zab`, smallest first.
const BOUNDS: [Bounds; 3] = [
    Bounds::new(3, 1, 1, 0),
    Bounds::new(3, 2, 1, 1),
    Bounds::new(3, 2, 2, 0),
];

/// A search engine with a number of threads.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Engine {
    kind: Kind,
    shown: &'static str,
    threads: usize,
    /// Whether the engine visits states in order of depth, and so reports the exact depth.
    by_depth: bool,
}

impl Engine {
    const fn new(kind: Kind, shown: &'static str, threads: usize, by_depth: bool) -> Self {
        Self {
            kind,
            shown,
            threads,
            by_depth,
        }
    }

    fn title(self) -> String {
        format!("{} ({})", self.shown, self.threads)
    }
}

const CHECK: Engine = Engine::new(Kind::Check, "check", 1, true);
const CHECK_2: Engine = Engine::new(Kind::Check, "check", 2, true);
const BFS: Engine = Engine::new(Kind::Bfs, "stateright bfs", 1, true);
/// With two threads, the order is nondeterministic, so some paths are longer than necessary.
const BFS_2: Engine = Engine::new(Kind::Bfs, "stateright bfs", 2, false);
const DFS: Engine = Engine::new(Kind::Dfs, "stateright dfs", 1, false);

const ENGINES: [Engine; 5] = [CHECK, CHECK_2, BFS, BFS_2, DFS];

/// The pairs of engines to compare, as numerator and denominator.
const PAIRS: [(Engine, Engine); 5] = [
    (CHECK, BFS),
    (CHECK_2, BFS_2),
    (CHECK, DFS),
    (CHECK_2, CHECK),
    (BFS_2, BFS),
];

impl Measurement {
    fn states_per_second(&self) -> f64 {
        self.distinct as f64 / self.seconds
    }

    fn bytes_per_state(&self) -> f64 {
        self.peak_bytes as f64 / self.distinct as f64
    }
}

/// One search of each engine, in the order of [`ENGINES`].
struct Round(Vec<Measurement>);

impl Round {
    /// Runs each engine once. Each round starts with a different engine.
    fn run(number: usize, size: usize) -> Result<Self, Box<dyn Error>> {
        let mut all: Vec<_> = ENGINES.iter().map(|_| None).collect();
        for turn in 0..ENGINES.len() {
            let index = (number + turn) % ENGINES.len();
            all[index] = Some(explore(index, size)?);
        }
        Ok(Self(all.into_iter().flatten().collect()))
    }

    fn of(&self, engine: Engine) -> &Measurement {
        let index = ENGINES.iter().position(|known| *known == engine);
        &self.0[index.expect("every engine is in ENGINES")]
    }
}

/// Runs one search in a new process. `engine` and `size` are indices of [`ENGINES`] and [`BOUNDS`].
fn explore(engine: usize, size: usize) -> Result<Measurement, Box<dyn Error>> {
    let arguments = ["--measure", &engine.to_string(), &size.to_string()];
    let output = Command::new(std::env::current_exe()?)
        .args(arguments)
        .output()?;
    let engine = ENGINES[engine];
    let bounds = BOUNDS[size];
    if output.status.success() {
        Ok(serde_json::from_slice(&output.stdout)?)
    } else {
        let title = engine.title();
        let stderr = String::from_utf8_lossy(&output.stderr);
        Err(format!("{title}, zab {bounds}: {}: {stderr}", output.status).into())
    }
}

/// Returns the first measurement, or an error if two searches counted different states.
fn check_counts(rounds: &[Round]) -> Result<&Measurement, Box<dyn Error>> {
    let first = rounds[0].of(CHECK);
    for (number, round) in (1..).zip(rounds) {
        for (engine, measured) in ENGINES.iter().zip(&round.0) {
            let same = (measured.distinct, measured.generated) == (first.distinct, first.generated)
                && (measured.depth == first.depth || !engine.by_depth);
            if !same {
                let title = engine.title();
                return Err(format!(
                    "the counts differ, so nothing can be compared: {title} in round {number} has \
                     {measured:?}, {} in round 1 had {first:?}",
                    CHECK.title()
                )
                .into());
            }
        }
    }
    Ok(first)
}

/// The median, minimum and maximum of some values.
struct Summary {
    median: f64,
    min: f64,
    max: f64,
}

impl Summary {
    fn of(rounds: &[Round], value: impl Fn(&Round) -> f64) -> Self {
        let mut values: Vec<_> = rounds.iter().map(value).collect();
        values.sort_by(f64::total_cmp);
        let below = values[(values.len() - 1) / 2];
        let above = values[values.len() / 2];
        Self {
            median: (below + above) / 2.0,
            min: values[0],
            max: values[values.len() - 1],
        }
    }

    /// Formats the values as table cells with the given number of decimal places.
    fn cells(&self, digits: usize) -> [String; 3] {
        [self.median, self.min, self.max].map(|value| format!("{value:.digits$}"))
    }
}

fn table(head: &[&str], rows: impl Iterator<Item = Vec<String>>) -> Table {
    let mut table = Table::new();
    table
        .load_preset(presets::NOTHING)
        .set_header(head)
        .add_rows(rows);
    for column in table.column_iter_mut().skip(1) {
        column.set_cell_alignment(CellAlignment::Right);
    }
    table
}

fn searches(rounds: &[Round]) -> Table {
    let head = [
        "engine (threads)",
        "states/s: median",
        "min",
        "max",
        "peak MB: median",
        "min",
        "max",
        "B/state",
    ];
    let rows = ENGINES.into_iter().map(|engine| {
        let speed = Summary::of(rounds, |round| round.of(engine).states_per_second());
        let peak = Summary::of(rounds, |round| round.of(engine).peak_bytes as f64 / 1e6);
        let bytes = Summary::of(rounds, |round| round.of(engine).bytes_per_state());
        let mut row = vec![engine.title()];
        row.extend(speed.cells(0));
        row.extend(peak.cells(1));
        row.push(format!("{:.0}", bytes.median));
        row
    });
    table(&head, rows)
}

fn ratios(rounds: &[Round]) -> Table {
    let head = [
        "ratio",
        "speed: median",
        "min",
        "max",
        "memory: median",
        "min",
        "max",
    ];
    let rows = PAIRS.into_iter().map(|(one, other)| {
        let speed = Summary::of(rounds, |round| {
            round.of(one).states_per_second() / round.of(other).states_per_second()
        });
        let memory = Summary::of(rounds, |round| {
            round.of(one).peak_bytes as f64 / round.of(other).peak_bytes as f64
        });
        let mut row = vec![format!("{} / {}", one.title(), other.title())];
        row.extend(speed.cells(2));
        row.extend(memory.cells(2));
        row
    });
    table(&head, rows)
}

fn compare(rounds: u16, size: usize) -> Result<(), Box<dyn Error>> {
    let mut done = Vec::new();
    for number in 0..rounds.into() {
        done.push(Round::run(number, size)?);
    }
    let Measurement {
        distinct,
        generated,
        depth,
        ..
    } = check_counts(&done)?;
    println!("zab {}", BOUNDS[size]);
    println!(
        "{distinct} distinct states, {generated} generated, depth {depth}; rounds: {rounds}\n"
    );
    println!("{}\n\n{}\n", searches(&done), ratios(&done));
    Ok(())
}

/// Runs the search that [`explore`] has asked this process for.
fn measure_here(engine: Engine, bounds: Bounds) -> Result<(), Box<dyn Error>> {
    let model = catalogue::find("zab").ok_or("zab is not in the catalogue")?;
    let measured = measure(model.unmodified(bounds), engine.kind, engine.threads)?;
    println!("{}", serde_json::to_string(&measured)?);
    Ok(())
}

fn run(options: &Options) -> Result<(), Box<dyn Error>> {
    if let [engine, size] = options.measure[..] {
        return measure_here(ENGINES[engine], BOUNDS[size]);
    }
    // Without `cargo bench`, run a quick smoke test.
    let (rounds, sizes) = match (options.bench, options.small) {
        (false, _) => (1, 1),
        (true, true) => (options.rounds, 1),
        (true, false) => (options.rounds, BOUNDS.len()),
    };
    println!("Each search runs in its own process, and the peak memory is that of the process.");
    println!("Each ratio compares two runs of the same round.\n");
    (0..sizes).try_for_each(|size| compare(rounds, size))
}

fn main() -> ExitCode {
    match run(&Options::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("engines: {error}");
            ExitCode::FAILURE
        }
    }
}
