//! The options `--checkpoint` and `--resume` of `check run`.
//!
//! If no matching checkpoint exists, `--resume` fails instead of silently starting again.

use crate::error::{Error, Result};
use clap::Args;
use keepright_engine::explore;
use keepright_engine::search::engine::{CheckpointConfig, CheckpointInfo};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The options for checkpoints.
#[derive(Args)]
pub struct CheckpointOptions {
    /// Periodically save the state of the search in this directory
    #[arg(long, value_name = "DIR", group = "directory")]
    checkpoint: Option<PathBuf>,
    /// The minimum time between checkpoints. They are taken only between two levels of the search
    #[arg(
        long,
        value_name = "SECONDS",
        requires = "directory",
        default_value_t = 600
    )]
    checkpoint_interval: u64,
    /// Resume from the checkpoint in this directory, and save later checkpoints there
    #[arg(long, value_name = "DIR", group = "directory")]
    resume: Option<PathBuf>,
}

impl CheckpointOptions {
    /// Returns the checkpoint configuration, if any. `planned` has the commands of the searches.
    /// When resuming, a checkpoint must match one of them and the number of `processes`.
    pub fn config(&self, planned: &[String], processes: usize) -> Result<Option<CheckpointConfig>> {
        let Some(directory) = self.checkpoint.as_ref().or(self.resume.as_ref()) else {
            return Ok(None);
        };
        if self.resume.is_some() {
            check_resumable(directory, planned, processes)?;
        }
        Ok(Some(CheckpointConfig {
            directory: Box::leak(directory.clone().into_boxed_path()),
            interval: Duration::from_secs(self.checkpoint_interval),
            resume: self.resume.is_some(),
            description: "",
        }))
    }
}

/// Fails unless `directory` has a checkpoint of one of the `planned` searches. The error lists the
/// differences.
fn check_resumable(directory: &Path, planned: &[String], processes: usize) -> Result<()> {
    let all = CheckpointInfo::all_in(directory);
    let path = directory.display();
    let mut of_planned = all
        .iter()
        .filter(|info| planned.contains(&info.description));
    if of_planned.any(|info| info.processes == processes) {
        return Ok(());
    }
    let Some(saved) = all.last() else {
        let problem = format!("--resume: there is no checkpoint in {path}");
        return Err(Error::Usage(problem));
    };
    let mut problem = format!(
        "--resume: the checkpoint in {path} belongs to a different search: {} run {}, to depth {}",
        explore::program_name(),
        saved.description,
        saved.depth
    );
    let mut compare = |name: &str, theirs: &str, ours: &str| {
        if theirs != ours {
            problem += &format!("\n  {name}: {theirs} in the checkpoint, {ours} now");
        }
    };
    let [theirs, ours] = [saved.processes, processes].map(|count| count.to_string());
    compare("processes", &theirs, &ours);
    if let [planned] = planned {
        let theirs = options(&saved.description);
        let ours = options(planned);
        for name in BTreeSet::from_iter(theirs.keys().chain(ours.keys())) {
            let [theirs, ours] = [&theirs, &ours].map(|all| all.get(name).map_or("unset", |v| *v));
            compare(name, theirs, ours);
        }
    }
    Err(Error::Usage(problem))
}

/// Splits a command into its model and its options, each with its value.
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
    fn parses_options_with_and_without_values() {
        let all = options("zab --writes 2 --pending-saves");
        let expected = [("model", "zab"), ("pending-saves", "set"), ("writes", "2")];
        assert_eq!(all, BTreeMap::from(expected));
        assert_eq!(options("paxos"), BTreeMap::from([("model", "paxos")]));
    }
}
