//! The steps that run system tests on the packaged server.

use super::{SERVER, program};
use crate::steps::Options;
use crate::tools;
use anyhow::{Context, Result};
use xshell::{Shell, cmd};

pub fn servers(sh: &Shell, options: &Options) -> Result<()> {
    suite(sh, options, "servers network security")
}

pub fn kills(sh: &Shell, options: &Options) -> Result<()> {
    suite(sh, options, "soak/test_kills.py --rounds=30")
}

pub fn clients(sh: &Shell, options: &Options) -> Result<()> {
    suite(sh, options, "clients")
}

pub fn applications(sh: &Shell, options: &Options) -> Result<()> {
    suite(sh, options, "apps")
}

pub fn zookeeper(sh: &Shell, options: &Options) -> Result<()> {
    suite(sh, options, "zookeeper --znodes=20000")
}

pub fn replacement(sh: &Shell, options: &Options) -> Result<()> {
    suite(sh, options, "replacement")
}

pub fn packages(sh: &Shell, options: &Options) -> Result<()> {
    // Each worker that gets a test of the packages would build all of them.
    suite(sh, options, "deploy --dist=loadfile")
}

pub fn kubernetes(sh: &Shell, options: &Options) -> Result<()> {
    cluster(sh, options, "kubernetes")
}

pub fn docker(sh: &Shell, options: &Options) -> Result<()> {
    cluster(sh, options, "docker")
}

/// Runs system tests three at a time, except for those that measure pauses.
fn suite(sh: &Shell, options: &Options, arguments: &str) -> Result<()> {
    let mut words = vec!["-n3", "-m", "not timing"];
    words.extend(arguments.split(' '));
    pytest(sh, options, SERVER, &words)
}

fn cluster(sh: &Shell, options: &Options, kind: &str) -> Result<()> {
    let server = program(sh, options, SERVER)?;
    Ok(cmd!(sh, "tests/system/cluster/run.sh {kind} {server} --no-skips").run()?)
}

/// Runs system tests with the programs in the directory of `name`. A skipped test counts as a failure.
pub fn pytest(sh: &Shell, options: &Options, name: &str, arguments: &[&str]) -> Result<()> {
    let server = program(sh, options, name)?.with_file_name(SERVER);
    let programs = server.parent().context("the server has no directory")?;
    let given = [
        format!("--programs={}", programs.display()),
        format!("--static={}", server.display()),
    ];
    let common = [&given[0], &given[1], "--no-skips", "--durations=10"];
    tools::pytest(sh, &[&common, arguments].concat())
}
