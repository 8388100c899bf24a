//! `check run --checkpoint`, `--resume` and `--spill`: what of a search is written to files.
//!
//! What it must never do: begin anew in silence where somebody wants to go on.

use clap::Args;
use search::engine::{CheckpointConfig, CheckpointInfo};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// What is written, and where.
#[derive(Args)]
pub struct Kept {
    /// Write down in this directory how far the search has come, now and then between two levels
    #[arg(long = "checkpoint", value_name = "DIR", group = "directory")]
    keep: Option<PathBuf>,
    /// How much time is between that, at least
    #[arg(
        long = "checkpoint-interval",
        value_name = "SECONDS",
        requires = "directory",
        default_value_t = 600
    )]
    keep_every: u64,
    /// Go on with what is written down in this directory, and write down there how far the search has come
    #[arg(long, value_name = "DIR", group = "directory")]
    resume: Option<PathBuf>,
    /// Put states that wait to be explored into a file in this directory, but for a million: for searches that need all memory for what they have
    /// visited
    #[arg(long, value_name = "DIR")]
    spill: Option<PathBuf>,
}

impl Kept {
    /// Where the search is kept, or was.
    pub fn directory(&self) -> Option<&PathBuf> {
        self.keep.as_ref().or(self.resume.as_ref())
    }

    /// Where states are put that wait, if they are. It is made now: it may be hours until it is needed.
    pub fn spilled(&self) -> Result<Option<&'static Path>, String> {
        let Some(directory) = self.spill.clone() else {
            return Ok(None);
        };
        std::fs::create_dir_all(&directory)
            .map_err(|error| format!("--spill: {}: {error}", directory.display()))?;
        Ok(Some(Box::leak(directory.into_boxed_path())))
    }

    /// Where the search is kept, if it is. `planned` is what so many processes are to search, one after the other: what is kept must be of
    /// that.
    pub fn keep(
        &self,
        planned: &[String],
        processes: usize,
    ) -> Result<Option<CheckpointConfig>, String> {
        let Some(directory) = self.directory() else {
            return Ok(None);
        };
        if let Some(directory) = &self.resume {
            let kept = CheckpointInfo::all_in(directory);
            let is_planned = |trail: &CheckpointInfo| {
                trail.processes == processes && planned.contains(&trail.what)
            };
            if !kept.iter().any(is_planned) {
                let place = directory.display();
                return Err(match kept.last() {
                    None => format!("--resume: no search was kept in {place}"),
                    Some(trail) => format!(
                        "--resume: another search was kept in {place}: {}",
                        difference(trail, planned, processes)
                    ),
                });
            }
        }
        Ok(Some(CheckpointConfig {
            directory: Box::leak(directory.clone().into_boxed_path()),
            every: Duration::from_secs(self.keep_every),
            resume: self.resume.is_some(),
            what: "",
        }))
    }
}

/// What is kept, and what of it is not as planned.
fn difference(kept: &CheckpointInfo, planned: &[String], processes: usize) -> String {
    let CheckpointInfo { what, depth, .. } = kept;
    let mut text = format!("check run {what}, to depth {depth}");
    if kept.processes != processes {
        let (theirs, ours) = (kept.processes, processes);
        text.push_str(&format!("\n  processes: {theirs} there, {ours} here"));
    }
    if let [planned] = planned {
        let (theirs, ours) = (options(what), options(planned));
        let names: BTreeSet<&str> = theirs.keys().chain(ours.keys()).copied().collect();
        for name in names {
            let [theirs, ours] = [&theirs, &ours].map(|all| all.get(name).map_or("not", |v| *v));
            if theirs != ours {
                text.push_str(&format!("\n  {name}: {theirs} there, {ours} here"));
            }
        }
    }
    text
}

/// The model of a command line and its options, each with its value.
fn options(command: &str) -> BTreeMap<&str, &str> {
    let (model, options) = command.split_once(" --").unwrap_or((command, ""));
    let options = options.split(" --").filter(|option| !option.is_empty());
    let options = options.map(|option| option.split_once(' ').unwrap_or((option, "set")));
    options.chain([("model", model)]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_have_values_or_are_set() {
        let all = options("zab --writes 2 --pending-saves");
        let expected = [("model", "zab"), ("pending-saves", "set"), ("writes", "2")];
        assert_eq!(all, BTreeMap::from(expected));
        assert_eq!(options("paxos"), BTreeMap::from([("model", "paxos")]));
    }
}
