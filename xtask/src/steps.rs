//! Selects and runs the named steps of `ci`, `tidy`, `cross`, `overnight` and `candidate`.

use crate::tools;
use anyhow::{Result, ensure};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};
use xshell::Shell;

#[derive(clap::Args)]
pub struct Options {
    /// Run only these steps.
    #[arg(long, value_name = "STEP,...", value_delimiter = ',')]
    only: Vec<String>,
    /// Omit these steps.
    #[arg(long, value_name = "STEP,...", value_delimiter = ',')]
    skip: Vec<String>,
    /// Continue after a step has failed.
    #[arg(long)]
    pub keep_going: bool,
    /// Print the names of the steps instead of running them.
    #[arg(long)]
    list: bool,
    /// Take `check`, `check-server` and `keepright` from this directory.
    #[arg(long, value_name = "DIR")]
    pub programs: Option<PathBuf>,
    /// Run this step directly. The runner starts itself in this way to capture a step's output.
    #[arg(long, hide = true)]
    child: Option<String>,
    #[arg(skip)]
    pub record: Option<Record>,
}

impl Options {
    /// Returns whether this process runs the step `name`.
    pub fn runs(&self, name: &str) -> bool {
        !self.list && self.child.is_none() && self.selects(name)
    }

    fn selects(&self, name: &str) -> bool {
        let is_in = |names: &[String]| names.iter().any(|other| other == name);
        (self.only.is_empty() || is_in(&self.only)) && !is_in(&self.skip)
    }
}

/// Returns the file that exists if the named step has passed with its current inputs, and need not
/// run again. That file has the step's duration.
type Record = fn(&Shell, &Options, &str) -> Result<PathBuf>;

type Action = fn(&Shell, &Options) -> Result<()>;

/// A part of a task, which runs in a process of its own.
#[derive(Clone, Copy)]
pub struct Step {
    pub name: &'static str,
    action: Action,
    is_logged: bool,
    is_idle: bool,
    after: Option<&'static [&'static str]>,
}

impl Step {
    /// Creates a step of the main sequence, which starts when the previous such step has ended.
    pub const fn new(name: &'static str, action: Action) -> Self {
        Self {
            name,
            action,
            is_logged: false,
            is_idle: false,
            after: None,
        }
    }

    /// Writes the step's output only to a file.
    pub const fn logged(mut self) -> Self {
        self.is_logged = true;
        self
    }

    /// Runs the step at the lowest priority, so that it uses only the time that others leave.
    pub const fn idle(mut self) -> Self {
        self.is_idle = true;
        self
    }

    /// Takes the step out of the main sequence, and starts it when the `earlier` steps have ended.
    /// Unless the step is logged, the runner prints its output when it ends.
    pub const fn after(mut self, earlier: &'static [&'static str]) -> Self {
        self.after = Some(earlier);
        self
    }

    fn writes_to_terminal(&self) -> bool {
        !self.is_logged && self.after.is_none()
    }
}

/// Runs the selected steps of the subcommand `task`, each as soon as its predecessors have ended.
pub fn run(sh: &Shell, task: &str, steps: &[Step], options: &Options) -> Result<()> {
    let names: Vec<_> = steps.iter().map(|step| step.name).collect();
    for name in options.only.iter().chain(&options.skip) {
        ensure!(
            names.contains(&name.as_str()),
            "there is no step {name}; the steps are {}",
            names.join(", ")
        );
    }
    if let Some(step) = steps
        .iter()
        .find(|step| options.child.as_deref() == Some(step.name))
    {
        return perform(sh, step, options);
    }
    let selected = || steps.iter().filter(|step| options.selects(step.name));
    if options.list {
        selected().for_each(|step| println!("{}", step.name));
        return Ok(());
    }

    let start = Instant::now();
    let failed = schedule(sh, task, steps, options)?;
    ensure!(
        failed.is_empty(),
        "some steps failed; to repeat them, run `cargo xtask {task} --only {}`",
        failed.join(",")
    );
    match (selected().count(), steps.len()) {
        (count, all) if count == all => println!("\n=== passed in {}", elapsed(start)),
        (count, all) => println!(
            "\n=== {count} of {all} steps passed in {}; the others were not selected",
            elapsed(start)
        ),
    }
    Ok(())
}

/// Runs the selected steps, and returns the names of those that have failed.
fn schedule(
    sh: &Shell,
    task: &str,
    steps: &[Step],
    options: &Options,
) -> Result<Vec<&'static str>> {
    let start = Instant::now();
    let mut waiting = with_predecessors(steps);
    let mut running: Vec<Job> = Vec::new();
    let mut ended = Vec::new();
    let mut failed = Vec::new();
    while ended.len() < steps.len() && (failed.is_empty() || options.keep_going) {
        let is_ready = |earlier: &[&str]| earlier.iter().all(|name| ended.contains(name));
        if let Some(index) = waiting.iter().position(|(_, earlier)| is_ready(earlier)) {
            let (step, _) = waiting.remove(index);
            // A step that is not selected still orders the steps before and after it.
            if options.selects(step.name) {
                println!("\n=== {} (after {})", step.name, elapsed(start));
                if !has_passed(sh, &step, options) {
                    running.push(Job::start(sh, task, step, options)?);
                    continue;
                }
            }
            ended.push(step.name);
        } else if let Some(index) = running.iter_mut().position(Job::has_ended) {
            let mut job = running.remove(index);
            if let Err(error) = job.report() {
                println!("FAILED: {}: {error:#}", job.step.name);
                failed.push(job.step.name);
            }
            ended.push(job.step.name);
        } else {
            ensure!(
                !running.is_empty(),
                "the step {} waits for an unknown step, or for itself",
                waiting[0].0.name
            );
            thread::sleep(Duration::from_millis(50));
        }
    }
    Ok(failed)
}

/// Pairs each step with the names of the steps that must end before it starts.
fn with_predecessors(steps: &[Step]) -> Vec<(Step, Vec<&'static str>)> {
    let mut previous = None;
    let pair = |step: &Step| match step.after {
        Some(earlier) => (*step, earlier.to_vec()),
        None => (*step, Vec::from_iter(previous.replace(step.name))),
    };
    steps.iter().map(pair).collect()
}

/// Returns whether the step has passed with its current inputs, and prints that result. If the
/// inputs are missing, the step itself reports the error.
fn has_passed(sh: &Shell, step: &Step, options: &Options) -> bool {
    let record = find_record(sh, step, options).ok().flatten();
    let duration = record.and_then(|it| sh.read_file(it).ok());
    duration
        .inspect(|it| println!("passed before with the same inputs:\n{it}"))
        .is_some()
}

fn find_record(sh: &Shell, step: &Step, options: &Options) -> Result<Option<PathBuf>> {
    let find = |find: Record| find(sh, options, step.name);
    options.record.map(find).transpose()
}

/// Returns the path of a step's log, and creates its directory.
pub fn log_path(sh: &Shell, task: &str, step: &str) -> Result<PathBuf> {
    let directory = sh.create_dir(tools::target(sh).join(task))?;
    Ok(directory.join(Path::new(step).with_extension("log")))
}

/// Runs a step in this process, prints its duration and the CPU time of its commands, and records
/// its success.
fn perform(sh: &Shell, step: &Step, options: &Options) -> Result<()> {
    let record = find_record(sh, step, options)?;
    let start = Instant::now();
    let before = cpu_seconds();
    let result = (step.action)(sh, options);
    let cpu = before
        .zip(cpu_seconds())
        .map(|(before, after)| format!(", with {} CPU s", after - before));
    let cpu = cpu.unwrap_or_default();
    let duration = format!("--- {} took {}{cpu}", step.name, elapsed(start));
    println!("{duration}");
    result?;
    if let Some(record) = record {
        ensure!(
            find_record(sh, step, options)?.as_ref() == Some(&record),
            "its inputs have changed while it ran; run the command again"
        );
        sh.write_file(record, duration)?;
    }
    Ok(())
}

/// Returns the CPU time of all finished commands on Linux (`cutime` and `cstime` in proc(5)).
pub fn cpu_seconds() -> Option<u64> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    let fields = stat.rsplit_once(") ")?.1.split(' ').skip(13).take(2);
    let ticks: Option<u64> = fields.map(|it| it.parse::<u64>().ok()).sum();
    Some(ticks? / 100)
}

fn elapsed(start: Instant) -> String {
    let seconds = start.elapsed().as_secs();
    format!("{} min {:02} s", seconds / 60, seconds % 60)
}

/// A step that runs in another process.
struct Job {
    step: Step,
    process: Child,
    /// The file with the output, unless that goes to the terminal.
    log: Option<PathBuf>,
}

impl Job {
    fn start(sh: &Shell, task: &str, step: Step, options: &Options) -> Result<Self> {
        let mut command = Command::new("nice");
        command.args(["-n", if step.is_idle { "19" } else { "0" }]);
        command.arg(tools::this_program()?);
        command.args([task, "--child", step.name]);
        command.args(options.keep_going.then_some("--keep-going"));
        if let Some(programs) = &options.programs {
            command.arg("--programs").arg(programs);
        }
        let mut log = None;
        if !step.writes_to_terminal() {
            let file = File::create(log.insert(log_path(sh, task, step.name)?))?;
            command.stdout(file.try_clone()?).stderr(file);
        }
        let process = command.stdin(Stdio::null()).spawn()?;
        Ok(Self { step, process, log })
    }

    fn has_ended(&mut self) -> bool {
        !matches!(self.process.try_wait(), Ok(None))
    }

    /// Prints the output or the duration of a step that has ended, and returns its result.
    fn report(&mut self) -> Result<()> {
        let has_passed = self.process.wait()?.success();
        let Some(log) = &self.log else {
            ensure!(has_passed, "see its output above");
            return Ok(());
        };
        let bytes = fs::read(log)?;
        let output = String::from_utf8_lossy(&bytes);
        if self.step.is_logged {
            let prefix = format!("--- {} took ", self.step.name);
            let duration = output.lines().rfind(|it| it.starts_with(&prefix));
            println!("{}", duration.unwrap_or_default());
        } else {
            println!("\n=== output of {}\n{}", self.step.name, output.trim_end());
        }
        ensure!(has_passed, "see {}", log.display());
        Ok(())
    }
}

impl Drop for Job {
    /// Stops an unfinished step and its current command.
    fn drop(&mut self) {
        if let Ok(None) = self.process.try_wait() {
            let parent = self.process.id().to_string();
            let _ = Command::new("pkill").args(["-P", &parent]).status();
            let _ = self.process.kill();
            let _ = self.process.wait();
        }
    }
}
