//! The steps that measure pauses, which other suites would disturb.

use super::suites::pytest;
use super::{CONTROL_ROUNDS, SERVER, cache_entry, program};
use crate::steps::Options;
use crate::tools;
use anyhow::Result;
use xshell::Shell;

pub fn timing(sh: &Shell, options: &Options) -> Result<()> {
    pytest(sh, options, SERVER, &["-m", "timing"])?;
    // These are the limits on the system calls and the datagrams of one write.
    let server = program(sh, options, SERVER)?;
    tools::bench(sh, &["counts", &server.to_string_lossy(), "--check"])
}

/// Compares what clients experience with keepright and with ZooKeeper.
pub fn control(sh: &Shell, options: &Options) -> Result<()> {
    let server = program(sh, options, SERVER)?;
    let checker = program(sh, options, "check-server")?;
    // The benchmark reuses the rounds that it finds, so they must belong to these programs.
    let results = cache_entry(sh, options, "rounds", CONTROL_ROUNDS)?;
    let [server, checker, results] = [&server, &checker, &results].map(|it| it.to_string_lossy());
    tools::bench(
        sh,
        &[
            "control",
            &server,
            "--checker",
            &checker,
            "--results",
            &results,
            "--jobs=4",
        ],
    )
}
