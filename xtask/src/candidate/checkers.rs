//! The steps that only run the checkers.

use super::{CHECKERS, program};
use crate::steps::{self, Options};
use crate::tools;
use anyhow::{Context, Result};
use xshell::{Shell, cmd};

/// The CPU time for each of the two kinds of random simulations, in seconds.
const SIMULATION_SECONDS: u64 = 400;

pub fn searches(sh: &Shell, options: &Options) -> Result<()> {
    for name in CHECKERS {
        let checker = program(sh, options, name)?;
        for argument in ["--all", "mutants"] {
            cmd!(sh, "{checker} {argument}").run()?;
        }
    }
    let check = program(sh, options, "check")?;
    Ok(cmd!(sh, "{check} bugs").run()?)
}

/// Simulates plans that no other commit is likely to have run.
pub fn simulations(sh: &Shell, options: &Options) -> Result<()> {
    let checker = program(sh, options, "check-server")?;
    let mut seed: u64 = tools::seed_of_commit(sh)?.parse()?;
    let used = || steps::cpu_seconds().context("the CPU time is unknown");
    for (kind, runs) in [("--with=servers", 200), ("--without=servers", 800)] {
        let end = used()? + SIMULATION_SECONDS;
        while used()? < end {
            cmd!(sh, "{checker} simulate {kind}")
                .args([format!("--seed={seed}"), format!("--runs={runs}")])
                .run()?;
            seed += runs;
        }
    }
    Ok(())
}
