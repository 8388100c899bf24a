//! Checks the other platforms from Linux. It needs rustup, micromamba, and Debian's packages for Arm.

use crate::steps::{self, Options, Step};
use crate::tools;
use anyhow::{Context, Result, ensure};
use std::path::PathBuf;
use xshell::{Cmd, Shell, cmd};

const STEPS: &[Step] = &[
    Step::new("workflow", workflow),
    Step::new("windows", |sh, _| type_check(sh, "x86_64-pc-windows-msvc")),
    Step::new("macos", |sh, _| type_check(sh, "aarch64-apple-darwin")),
    Step::new("arm", arm),
];

pub fn run(sh: &Shell, options: &Options) -> Result<()> {
    steps::run(sh, "cross", STEPS, options)
}

fn workflow(sh: &Shell, _: &Options) -> Result<()> {
    let bin = tools::install(sh, "conda", "actionlint")?;
    let files = sh.read_dir(".github/workflows")?;
    Ok(cmd!(sh, "{bin}/actionlint {files...}").run()?)
}

/// Type-checks all programs and tests. Fails on a warning.
fn type_check(sh: &Shell, target: &str) -> Result<()> {
    // The C code of these libraries needs the system's headers. Nothing is linked, so an empty
    // table can replace each build script.
    let ring = cmd!(sh, "cargo pkgid ring").read()?;
    let (_, version) = ring.rsplit_once('@').context("ring has no version")?;
    let version = version.replace('.', "_");
    let config = directory(sh, target).join("without-c.toml");
    sh.write_file(
        &config,
        [&format!("ring_core_{version}_"), "mimalloc", "zstd"]
            .map(|library| format!("[target.{target}.{library}]\n"))
            .concat(),
    )?;
    let check = cargo(sh, "check", target)?
        .args(["--workspace", "--all-targets", "--config"])
        .arg(config);
    let mut output = String::new();
    tools::tee(check, &mut output)?;
    ensure!(!output.contains(": warning"), "the compiler has warned");
    Ok(())
}

/// Builds both programs for Linux on aarch64, and runs the smoke test in an emulator.
fn arm(sh: &Shell, _: &Options) -> Result<()> {
    const TARGET: &str = "aarch64-unknown-linux-gnu";
    tools::install(sh, "debian", "aarch64")?;
    for package in ["keepright-check", "keepright"] {
        cargo(sh, "build", TARGET)?.args(["-p", package]).run()?;
    }
    let programs = directory(sh, TARGET).join(TARGET).join("debug");
    let test = cmd!(sh, "python3 tests/smoke.py {programs} qemu-aarch64")
        .env("QEMU_LD_PREFIX", "/usr/aarch64-linux-gnu")
        // Otherwise the programs would restart themselves outside the emulator.
        .env("GLIBC_TUNABLES", "")
        .env("MIMALLOC_PAGE_RECLAIM_ON_FREE", "-1")
        .env("MIMALLOC_ALLOW_THP", "0")
        .env("MIMALLOC_ARENA_PURGE_MULT", "1");
    Ok(test.run()?)
}

/// Returns the build directory of a target. Each has its own, so that steps can run concurrently.
fn directory(sh: &Shell, target: &str) -> PathBuf {
    tools::target(sh).join("cross").join(target)
}

/// Returns an unoptimized, incremental Cargo command for another target.
fn cargo<'a>(sh: &'a Shell, action: &str, target: &str) -> Result<Cmd<'a>> {
    tools::add_target(sh, target)?;
    let command = cmd!(sh, "cargo {action} --locked --keep-going --target {target}");
    Ok(command
        .args(["--quiet", "--message-format=short"])
        .env("CARGO_TARGET_DIR", directory(sh, target))
        .env("CARGO_INCREMENTAL", "1")
        .env("CARGO_PROFILE_DEV_OPT_LEVEL", "0")
        .env("CARGO_PROFILE_DEV_CODEGEN_UNITS", "256")
        .env(
            "CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER",
            "aarch64-linux-gnu-gcc",
        ))
}
