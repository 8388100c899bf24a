//! Runs the tests of a suite one by one: on a mutant only those that reach it, and first those that are likely to catch it soon.
//!
//! What it must never do: take a mutant for caught by a test that fails without any, or because the machine is busy.

use crate::judge::{Suite, locked};
use crate::list::Mutant;
use crate::tree::Tree;
use std::collections::BTreeSet;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// A test hangs if it takes so many times as long as without a mutant.
const SLOWER: u32 = 10;
/// Mutants are neighbours if no more lines than this lie between them.
const NEAR: usize = 12;
/// How `timeout` says that the time is over.
const TIMED_OUT: Option<i32> = Some(124);

/// A suite whose tests have passed without a mutant.
pub struct Trial<'a> {
    program: &'a Path,
    folder: &'a Path,
    patience: u64,
    tests: Vec<Test<'a>>,
}

struct Test<'a> {
    name: String,
    took: Duration,
    reaches: BTreeSet<usize>,
    caught: Mutex<Vec<&'a Mutant>>,
}

impl<'a> Trial<'a> {
    /// Runs each test without a mutant.
    pub fn new(tree: &'a Tree, suite: &Suite) -> Result<Self, String> {
        let program = tree.programs.get(suite.target);
        let mut trial = Self {
            program: program.ok_or_else(|| format!("there is no test program {}", suite.target))?,
            folder: &tree.folder,
            patience: suite.patience,
            tests: Vec::new(),
        };
        let mut names = trial.list(suite.arguments)?;
        if !suite.arguments.contains(&"--ignored") {
            names = &names - &trial.list(&["--ignored"])?;
        }
        for name in names {
            let begin = Instant::now();
            let output = trial.run_test(&name, 0, trial.patience)?;
            if !output.status.success() {
                let why = String::from_utf8_lossy(&output.stdout);
                return Err(format!("{name} fails without any mutant:\n{why}"));
            }
            let said = String::from_utf8_lossy(&output.stderr);
            let reached = |line: &str| line.strip_prefix("reached ")?.parse().ok();
            trial.tests.push(Test {
                name,
                took: begin.elapsed(),
                reaches: said.lines().filter_map(reached).collect(),
                caught: Mutex::default(),
            });
        }
        Ok(trial)
    }

    /// The test that fails with that mutant, if one does.
    pub fn catches(&self, mutant: &'a Mutant) -> Result<Option<String>, String> {
        let tests = self.tests.iter();
        let mut tests: Vec<_> = tests.filter(|t| t.reaches.contains(&mutant.id)).collect();
        tests.sort_by_cached_key(|test| test.cost(mutant));
        for test in tests {
            let seconds = self.patience.min(2 + (SLOWER * test.took).as_secs());
            let status = self.run_test(&test.name, mutant.id, seconds)?.status;
            // The limit of processor time ends a program by SIGKILL, and `timeout` passes that on.
            if [TIMED_OUT, Some(137)].contains(&status.code()) || status.signal() == Some(9) {
                return Ok(Some(format!("{}, which does not end", test.name)));
            }
            if !status.success() {
                locked(&test.caught).push(mutant);
                return Ok(Some(test.name.clone()));
            }
        }
        Ok(None)
    }

    fn list(&self, arguments: &[&str]) -> Result<BTreeSet<String>, String> {
        let output = self.run(&[&["--list"], arguments].concat(), 0, self.patience)?;
        let text = String::from_utf8_lossy(&output.stdout);
        let names = text.lines().filter_map(|line| line.strip_suffix(": test"));
        Ok(names.map(str::to_owned).collect())
    }

    /// The machine may have stood still, so a test that is late by the clock gets a second try.
    fn run_test(&self, name: &str, mutant: usize, seconds: u64) -> Result<Output, String> {
        let run = || self.run(&["--include-ignored", "--exact", name], mutant, seconds);
        match run()? {
            late if late.status.code() == TIMED_OUT => run(),
            output => Ok(output),
        }
    }

    fn run(&self, arguments: &[&str], mutant: usize, seconds: u64) -> Result<Output, String> {
        // A mutant may allocate for ever, so memory has an end as well. On a machine that does other work, a slow run is not a hanging
        // one: so time is that of the processor, and more of it by the clock, for who waits for nothing.
        let asleep = 5 * seconds;
        let command =
            format!("ulimit -v 8000000; ulimit -t {seconds}; exec timeout {asleep} \"$@\"");
        Command::new("sh")
            .args(["-c", &command, "sh"])
            .arg(self.program)
            .args(arguments)
            .current_dir(self.folder)
            .env("MUTANT", mutant.to_string())
            .stdin(Stdio::null())
            .output()
            .map_err(|error| format!("{}: {error}", self.program.display()))
    }
}

impl Test<'_> {
    /// Its time, or a small part of that if it has caught neighbours of the mutant.
    fn cost(&self, mutant: &Mutant) -> Duration {
        let line = mutant.span.start.line;
        let is_near =
            |m: &Mutant| m.file == mutant.file && m.span.start.line.abs_diff(line) <= NEAR;
        let neighbours = locked(&self.caught).iter().filter(|m| is_near(m)).count();
        self.took / (1 + 10 * neighbours as u32)
    }
}
