//! Builds the server with profile-guided optimization.

use crate::tools;
use anyhow::Result;
use std::path::{Path, PathBuf};
use xshell::{Shell, cmd};

/// Builds an instrumented server, runs `benches/training.py`, and builds with the profile.
pub fn build(sh: &Shell) -> Result<()> {
    let host = tools::compiler_property(sh, "host")?;
    let profdata = tools::llvm(sh, "llvm-profdata")?;
    let directory = tools::target(sh).join("pgo");
    let raw = directory.join("raw");
    let profile = directory.join("keepright.profdata");
    sh.remove_path(&raw)?;

    let instrumented = compile(sh, &host, "profile-generate", &raw)?;
    tools::bench(sh, &["training", &instrumented.to_string_lossy()])?;
    cmd!(sh, "{profdata} merge --output {profile} {raw}").run()?;
    let optimized = compile(sh, &host, "profile-use", &profile)?;

    let result = directory.join("keepright");
    sh.copy_file(optimized, &result)?;
    println!("The optimized server is {}.", result.display());
    Ok(())
}

/// Makes a release build with a code generation option, and returns the path of the program.
fn compile(sh: &Shell, host: &str, option: &str, path: &Path) -> Result<PathBuf> {
    // Unlike RUSTFLAGS, this variable permits spaces in the path.
    let flag = format!("-C{option}={}", path.display());
    let _flags = sh.push_env("CARGO_ENCODED_RUSTFLAGS", flag);
    // The path of one write crosses many crates.
    let _lto = sh.push_env("CARGO_PROFILE_RELEASE_LTO", "fat");
    // With an explicit target, the flags do not apply to build scripts.
    cmd!(
        sh,
        "cargo build --release --locked --target {host} -p keepright"
    )
    .run()?;
    Ok(tools::target(sh).join(host).join("release/keepright"))
}
