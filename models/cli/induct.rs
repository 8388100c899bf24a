//! `check induct`: are the lemmas true after one step from everything that could be?
//!
//! Spec: `spec/14-induction.md`. What it must never do: say that the induction holds where a part of it was left out.

use crate::mutants::cases;
use clap::Args;
use console::{errln, outln};
use display::conclusion::{Conclusion, Verdict};
use display::table::{grouped, seconds};
use display::unknown::unknown;
use induction::{Options as Induction, Report, Universe};
use search::engine::Limits;
use std::time::Instant;
use zab::Mutant;

/// What is asked, and of which protocol.
#[derive(Args)]
pub struct Options {
    /// A mutant or a bug instead of the unmodified protocol: a step that breaks a lemma is looked for
    #[arg(long, value_name = "NAME")]
    mutant: Option<String>,
    /// How many epochs may be promised
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=3))]
    epochs: u8,
    /// How many transactions a history may have
    #[arg(long = "max-history", value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(0..=4))]
    max_history: u8,
    /// Saves become durable later, and a crash may come before
    #[arg(long)]
    pending_saves: bool,
    /// Services take snapshots, and what is before them is dropped
    #[arg(long)]
    snapshots: bool,
}

/// `Ok(true)` if the induction holds; of a mutant if it does not.
pub fn run(options: &Options, limits: Limits) -> Result<bool, String> {
    let variant = match &options.mutant {
        None => Mutant::Unmodified,
        Some(name) => {
            let mut all = cases::all();
            let names = || cases::all().map(|(name, _)| name);
            let case = all.find(|(known, _)| known == name);
            case.ok_or_else(|| unknown("mutant", name, names()))?
                .1
                .variant
        }
    };
    explore::run::listen_for_interrupt();
    let started = Instant::now();
    let is_over = || {
        explore::run::interrupted() || limits.max_time.is_some_and(|most| started.elapsed() > most)
    };
    let universe = Universe {
        epochs: options.epochs.into(),
        max_history: options.max_history.into(),
        pending_saves: options.pending_saves,
        snapshots: options.snapshots,
    };
    let report = induction::check(Induction {
        variant,
        threads: limits.threads,
        finds_all: variant == Mutant::Unmodified,
        is_over: &is_over,
        ..Induction::of(universe)
    });
    for (times, first) in report.violations.values() {
        outln!("{first}");
        if *times > 1 {
            errln!("That is the first of {}.\n", grouped(*times));
        }
    }
    outln!(
        "{} pasts of three servers. {} servers and {} datagrams satisfy the lemmas; {} steps in {}.",
        grouped(report.ghosts),
        grouped(report.servers),
        grouped(report.datagrams),
        grouped(report.steps),
        seconds(started.elapsed()),
    );
    let conclusion = match variant {
        Mutant::Unmodified => of_faithful(&report, options),
        _ => of_mutant(&report),
    };
    conclusion.print();
    Ok(conclusion.is_passed())
}

fn of_faithful(report: &Report, options: &Options) -> Conclusion {
    let Options {
        epochs,
        max_history,
        pending_saves,
        snapshots,
        ..
    } = options;
    if !report.violations.is_empty() {
        let broken: Vec<_> = report.violations.keys().copied().collect();
        return Conclusion::new(Verdict::Failed, broken.join(", "));
    }
    if !report.is_complete {
        let reason = match report.steps {
            0 => "no step was taken: there was no time to list what there is to begin from",
            _ => "every lemma was true after every step so far, but not all were taken",
        };
        return Conclusion::new(Verdict::Incomplete, reason);
    }
    let reason = format!(
        "every lemma is true at first and after every step, and {} invariants follow: in runs of any length with {} and \
         histories of {}{}{}",
        induction::consequences::IDS.len(),
        counted(*epochs, "epoch"),
        counted(*max_history, "transaction"),
        match pending_saves {
            true => ", on slow disks",
            false => "",
        },
        match snapshots {
            true => ", with snapshots",
            false => "",
        },
    );
    Conclusion::new(Verdict::Passed, reason)
}

fn counted(number: u8, thing: &str) -> String {
    match number {
        1 => format!("1 {thing}"),
        _ => format!("{number} {thing}s"),
    }
}

fn of_mutant(report: &Report) -> Conclusion {
    match (report.violations.is_empty(), report.is_complete) {
        (false, _) => Conclusion::new(Verdict::Passed, "it was caught, as it should be"),
        (true, true) => Conclusion::new(
            Verdict::Failed,
            "no step breaks a lemma here; it may take more --epochs, --max-history, --pending-saves or --snapshots, or what only check mutants has",
        ),
        (true, false) => Conclusion::new(
            Verdict::Incomplete,
            "no step was found so far that breaks a lemma",
        ),
    }
}
