//! Runs the tests of a suite on a mutant, one at a time.
//!
//! Only the tests that reach the mutant run, starting with those that are likely to catch it
//! quickly. A test that fails on the unmodified code, or is slow because the machine is busy, never
//! counts as catching a mutant.

use crate::list::Mutant;
use crate::suites::{Suite, locked};
use crate::workspace::Workspace;
use std::collections::BTreeSet;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// A test counts as hanging if it takes this many times as long as on the unmodified code.
const MAX_SLOWDOWN: u32 = 10;
/// Two mutants are neighbours if they are at most this many lines apart.
const NEIGHBOUR_LINES: usize = 12;
/// The exit code of `timeout` when the limit expires.
const TIMED_OUT: Option<i32> = Some(124);

/// Runs a suite whose tests have passed on the unmodified code.
pub struct SuiteRunner<'a> {
    program: &'a Path,
    folder: &'a Path,
    timeout_s: u64,
    tests: Vec<Test<'a>>,
}

struct Test<'a> {
    name: String,
    duration: Duration,
    reaches: BTreeSet<usize>,
    caught: Mutex<Vec<&'a Mutant>>,
}

impl<'a> SuiteRunner<'a> {
    /// Runs each test on the unmodified code, and records its duration and the mutants that it
    /// reaches.
    pub fn new(workspace: &'a Workspace, suite: &Suite) -> Result<Self, String> {
        let program = workspace.programs.get(&suite.target);
        let mut runner = Self {
            program: program
                .ok_or_else(|| format!("there is no test program {:?}", suite.target))?,
            folder: &workspace.folder,
            timeout_s: suite.timeout_s,
            tests: Vec::new(),
        };
        for filter in suite.arguments.iter().filter(|it| !it.starts_with("--")) {
            if runner.list(&[filter])?.is_empty() {
                return Err(format!(
                    "no test of {:?} matches {filter}; update src/suites.rs",
                    suite.target
                ));
            }
        }
        let mut names = runner.list(suite.arguments)?;
        if !suite.arguments.contains(&"--ignored") {
            names = &names - &runner.list(&["--ignored"])?;
        }
        for name in names {
            let begin = Instant::now();
            let output = runner.run_test(&name, 0, runner.timeout_s)?;
            let stdout = String::from_utf8_lossy(&output.stdout);
            if !output.status.success() {
                return Err(format!("{name} fails on the unmodified code:\n{stdout}"));
            }
            // With a mutant, the first panic ends the program. A test that expects a panic would
            // therefore seem to catch every mutant that it reaches.
            if stdout.contains(" - should panic ") {
                continue;
            }
            let stderr = String::from_utf8_lossy(&output.stderr);
            let reached = |line: &str| line.strip_prefix("reached ")?.parse().ok();
            runner.tests.push(Test {
                name,
                duration: begin.elapsed(),
                reaches: stderr.lines().filter_map(reached).collect(),
                caught: Mutex::default(),
            });
        }
        Ok(runner)
    }

    /// Returns the name of a test that fails with this mutant, if there is one.
    pub fn catches(&self, mutant: &'a Mutant) -> Result<Option<String>, String> {
        let tests = self.tests.iter();
        let mut tests: Vec<_> = tests.filter(|t| t.reaches.contains(&mutant.id)).collect();
        tests.sort_by_cached_key(|test| test.cost(mutant));
        for test in tests {
            let seconds = self
                .timeout_s
                .min(2 + (MAX_SLOWDOWN * test.duration).as_secs());
            let status = self.run_test(&test.name, mutant.id, seconds)?.status;
            // The CPU time limit sends SIGKILL, which `timeout` passes on.
            if [TIMED_OUT, Some(137)].contains(&status.code()) || status.signal() == Some(9) {
                return Ok(Some(format!("{} (timed out)", test.name)));
            }
            if !status.success() {
                locked(&test.caught).push(mutant);
                return Ok(Some(test.name.clone()));
            }
        }
        Ok(None)
    }

    fn list(&self, arguments: &[&str]) -> Result<BTreeSet<String>, String> {
        let output = self.run(&[&["--list"], arguments].concat(), 0, self.timeout_s)?;
        let text = String::from_utf8_lossy(&output.stdout);
        let names = text.lines().filter_map(|line| line.strip_suffix(": test"));
        Ok(names.map(str::to_owned).collect())
    }

    /// Runs one test. It is retried once after a wall-clock timeout, because the machine may have
    /// been paused.
    fn run_test(&self, name: &str, mutant: usize, seconds: u64) -> Result<Output, String> {
        let run = || self.run(&["--include-ignored", "--exact", name], mutant, seconds);
        match run()? {
            late if late.status.code() == TIMED_OUT => run(),
            output => Ok(output),
        }
    }

    fn run(&self, arguments: &[&str], mutant: usize, seconds: u64) -> Result<Output, String> {
        // Limit memory, because a mutant may allocate endlessly. Limit CPU time, so that a busy
        // machine does not look like a hang. The longer wall-clock limit ends tests that block
        // forever.
        let wall_clock_s = 5 * seconds;
        let command =
            format!("ulimit -v 8000000; ulimit -t {seconds}; exec timeout {wall_clock_s} \"$@\"");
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
    /// Returns the sort key: the test's duration, reduced if it has caught neighbours of the
    /// mutant.
    fn cost(&self, mutant: &Mutant) -> Duration {
        let line = mutant.span.start.line;
        let is_near = |m: &Mutant| {
            m.file == mutant.file && m.span.start.line.abs_diff(line) <= NEIGHBOUR_LINES
        };
        let neighbours = locked(&self.caught).iter().filter(|m| is_near(m)).count();
        self.duration / (1 + 10 * neighbours as u32)
    }
}
