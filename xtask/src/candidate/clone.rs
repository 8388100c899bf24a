//! The steps that run the two commands of the README in a fresh clone.
//!
//! Later steps take the checkers and the tests from that clone, so that those are built only once.

use crate::steps::Options;
use crate::tools;
use anyhow::Result;
use std::path::PathBuf;
use xshell::{Shell, cmd};

/// Runs the README's first command without any earlier build.
pub fn first_command(sh: &Shell, _: &Options) -> Result<()> {
    sh.remove_path(path(sh))?;
    cargo(sh, "run --bin check".split(' ')).map(drop)
}

pub fn tests(sh: &Shell, _: &Options) -> Result<()> {
    cargo(sh, ["test"]).map(drop)
}

pub fn path(sh: &Shell) -> PathBuf {
    tools::target(sh).join("candidate/clone")
}

/// Runs Cargo in a clone of the current commit, and returns its output.
pub fn cargo<'a>(sh: &Shell, arguments: impl IntoIterator<Item = &'a str>) -> Result<String> {
    let clone = path(sh);
    if !clone.exists() {
        cmd!(sh, "git clone --quiet . {clone}").run()?;
    }
    let sh = sh.clone();
    sh.change_dir(clone);
    cmd!(sh, "git fetch --quiet origin HEAD").run()?;
    cmd!(sh, "git checkout --quiet --detach FETCH_HEAD").run()?;
    tools::compile_with_huge_pages(&sh);
    let cargo = sh.cmd("cargo").env_remove("CARGO_TARGET_DIR");
    let mut output = String::new();
    tools::tee(cargo.args(arguments), &mut output)?;
    Ok(output)
}
