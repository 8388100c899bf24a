//! Builds the static server with profile-guided optimization.

use crate::tools;
use anyhow::Result;
use std::path::{Path, PathBuf};
use xshell::{Shell, cmd};

/// The name of the merged profile, beside the program that was built with it.
pub const PROFILE: &str = "keepright.profdata";

/// Builds `target/pgo/keepright`, and returns its directory. Without a `profile`, first builds an
/// instrumented server and runs `benches/training.py`.
pub fn build(sh: &Shell, profile: Option<&Path>) -> Result<PathBuf> {
    let directory = sh.create_dir(tools::target(sh).join("pgo"))?;
    let merged = directory.join(PROFILE);
    match profile {
        Some(given) => sh.write_file(&merged, sh.read_binary_file(given)?)?,
        None => train(sh, &directory.join("training"), &merged)?,
    }
    cmd!(sh, "deploy/static.sh {directory}")
        .env("PGO_PROFILE", &merged)
        .run()?;
    println!("The optimized server is in {}.", directory.display());
    Ok(directory)
}

/// Records a profile in the directory `work`, and writes it to the file `merged`.
fn train(sh: &Shell, work: &Path, merged: &Path) -> Result<()> {
    let profdata = tools::llvm(sh, "llvm-profdata")?;
    sh.remove_path(work)?;
    let raw = sh.create_dir(work.join("raw"))?;
    cmd!(sh, "deploy/static.sh {work}")
        .env("PGO_TRAINING", &raw)
        .run()?;
    tools::bench(sh, &["training", &work.join("keepright").to_string_lossy()])?;
    Ok(cmd!(sh, "{profdata} merge --output {merged} {raw}").run()?)
}
