//! `check induct`: checks that the lemmas hold after one step from every state that satisfies them.
//!
//! Spec: `spec/verification/induction.md`.

use crate::error::Result;
use crate::select::zab_mutant;
use clap::Args;
use console::{errln, outln};
use display::conclusion::{Conclusion, Verdict};
use display::table::{counted, grouped, seconds};
use induction::{Options as Induction, Report, Universe};
use search::engine::Limits;
use std::time::Instant;
use verification::Mutant;

/// The options of `check induct`.
#[derive(Args)]
pub struct Options {
    /// Check a mutant or a historical bug, and search for a step that violates a lemma
    #[arg(long, value_name = "NAME")]
    mutant: Option<String>,
    /// Highest epoch that a server can have promised
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=3))]
    epochs: u8,
    /// Maximum number of transactions in a history
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(0..=4))]
    max_history: u8,
    /// Make saves durable in a later step, so that a crash can lose them
    #[arg(long)]
    pending_saves: bool,
    /// Let servers take snapshots and discard older transactions
    #[arg(long)]
    snapshots: bool,
}

/// Runs the induction. Returns `Ok(true)` if it holds for the unmodified protocol or fails for the
/// selected mutant.
pub fn run(options: &Options, limits: Limits) -> Result<bool> {
    let mutant = match &options.mutant {
        None => Mutant::Unmodified,
        Some(name) => zab_mutant(name)?.mutant,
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
        mutant,
        threads: limits.threads,
        finds_all: mutant == Mutant::Unmodified,
        is_cancelled: &is_over,
        ..Induction::of(universe)
    });
    for (times, first) in report.violations.values() {
        outln!("{first}");
        if *times > 1 {
            errln!("This is the first of {} violations.\n", grouped(*times));
        }
    }
    outln!(
        "{} ghost states of three servers. {} server states and {} messages satisfy the lemmas; {} steps in {}.",
        grouped(report.ghosts),
        grouped(report.servers),
        grouped(report.messages),
        grouped(report.steps),
        seconds(started.elapsed()),
    );
    let conclusion = match mutant {
        Mutant::Unmodified => of_unmodified(&report, options),
        _ => of_mutant(&report),
    };
    conclusion.print();
    Ok(conclusion.is_passed())
}

fn of_unmodified(report: &Report, options: &Options) -> Conclusion {
    if !report.violations.is_empty() {
        let broken: Vec<_> = report.violations.keys().copied().collect();
        return Conclusion::new(Verdict::Failed, broken.join(", "));
    }
    if !report.is_complete {
        let reason = match report.steps {
            0 => "the run was stopped while it enumerated the states, so no step was checked",
            _ => "no lemma was violated, but the run was stopped before all steps were checked",
        };
        return Conclusion::new(Verdict::Incomplete, reason);
    }
    let saves = if options.pending_saves {
        "pending"
    } else {
        "instant"
    };
    let no = if options.snapshots { "" } else { "no " };
    let reason = format!(
        "the lemmas are inductive and imply {} invariants, in runs of any length with 3 voters, an \
         election oracle, at most {} and histories of at most {}, with {saves} saves and {no}snapshots",
        induction::consequences::IDS.len(),
        counted(options.epochs.into(), "epoch"),
        counted(options.max_history.into(), "transaction"),
    );
    Conclusion::new(Verdict::Passed, reason)
}

fn of_mutant(report: &Report) -> Conclusion {
    let (verdict, reason) = match (report.violations.is_empty(), report.is_complete) {
        (false, _) => (Verdict::Passed, "the mutant was caught"),
        (true, true) => (
            Verdict::Failed,
            "no step violates a lemma; try more --epochs or --max-history, --pending-saves or --snapshots, or use check mutants",
        ),
        (true, false) => (
            Verdict::Incomplete,
            "no lemma was violated before the run was stopped",
        ),
    };
    Conclusion::new(verdict, reason)
}
