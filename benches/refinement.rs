//! Measures how much CPU time the refinement check adds to a search.
//!
//! Each round runs a row on one thread with the check and without it, in alternating order. All
//! other invariants are checked in both runs. The table shows the median CPU seconds (user and
//! system) and the median, lowest and highest overhead of a round.
//!
//! It needs a Unix system.
//!
//!     cargo bench --bench refinement [-- --rounds N] [-- MODEL]

#![allow(clippy::disallowed_macros)] // A benchmark may print directly.

use clap::Parser;
use explore::exploration::Exploration;
use keepright_zab_models::bounded::bounds::Bounds;
use keepright_zab_models::bounded::catalogue;
use keepright_zab_models::bounded::model::Environment;
use keepright_zab_models::unbounded::{self, Unbounded};
use search::engine::{End, Limits};
use verification::Mutant::Unmodified;
use verification::refinement;

/// Measure the overhead of the refinement check
#[derive(Parser)]
struct Options {
    /// Run only the rows that contain this text
    filter: Option<String>,
    /// Number of times that each row runs with the check and without it
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// The flag that cargo bench passes
    #[arg(long, hide = true)]
    bench: bool,
}

/// Runs a complete check with or without the refinement check, and returns its number of states.
type Work = Box<dyn Fn(bool) -> usize>;

fn main() {
    let options = Options::parse();
    let rows = [
        bounded("zab", Bounds::new(3, 2, 1, 0)),
        bounded("zab", Bounds::new(3, 1, 1, 0).with_reconfiguration(1, 1, 2)),
        bounded(
            "reconfig",
            Bounds::new(3, 1, 1, 0).with_reconfiguration(1, 1, 5),
        ),
        bounded(
            "reconfig",
            Bounds::new(3, 2, 2, 0).with_reconfiguration(1, 1, 1),
        ),
        unbounded(unbounded::BOUNDS[2]),
        unbounded(unbounded::BOUNDS[7]),
    ];
    println!("without    with  overhead         range  row");
    for (name, work) in rows {
        if options.filter.iter().all(|text| name.contains(text)) {
            measure(&name, &work, options.rounds.into());
        }
    }
}

fn bounded(model: &str, bounds: Bounds) -> (String, Work) {
    let spec = catalogue::find(model).expect("it is in the catalogue");
    search(spec.invariants(), move |ids| {
        Environment::new(spec.setting, bounds, Unmodified, ids, true).into()
    })
}

fn unbounded(bounds: unbounded::bounds::Bounds) -> (String, Work) {
    search(unbounded::invariants(bounds), move |ids| {
        Unbounded::new(bounds, Unmodified, ids).into()
    })
}

/// Returns the row of a model that `build` creates for a list of invariants.
fn search(
    all: Vec<&'static str>,
    build: impl Fn(&[&str]) -> Box<dyn Exploration> + 'static,
) -> (String, Work) {
    assert!(all.contains(&refinement::ID), "the model has the check");
    let name = build(&all).model_info().heading();
    let work = move |checks_refinement| {
        let mut ids = all.clone();
        ids.retain(|id| checks_refinement || *id != refinement::ID);
        let outcome = build(&ids).run(Limits::none(1)).outcome;
        assert_eq!(outcome.end, End::Complete);
        outcome.distinct
    };
    (name, Box::new(work))
}

fn measure(name: &str, work: &Work, rounds: usize) {
    let mut seconds = [Vec::new(), Vec::new()];
    let mut overheads = Vec::new();
    for round in 0..rounds {
        let sizes = [round % 2, 1 - round % 2].map(|side| {
            let started = cpu_seconds();
            let size = work(side == 1);
            seconds[side].push(cpu_seconds() - started);
            size
        });
        assert_eq!(sizes[0], sizes[1], "the check changes no count");
        overheads.push(100.0 * (seconds[1][round] / seconds[0][round] - 1.0));
    }
    let [without, with] = seconds.each_mut().map(|all| median(all));
    let overhead = median(&mut overheads);
    let range = format!("{:+.0} to {:+.0}", overheads[0], overheads[rounds - 1]);
    println!("{without:>7.2} {with:>7.2} {overhead:>+7.0} % {range:>13}  {name}");
}

/// Sorts the values and returns the middle one.
fn median(values: &mut [f64]) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

fn cpu_seconds() -> f64 {
    let time = platform::usage::cpu_time().expect("the system reports the CPU time");
    time.as_secs_f64()
}
