//! Selects and runs the named steps of `ci`, `tidy`, `cross`, `overnight` and `candidate`.

use crate::tools;
use anyhow::{Result, ensure};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Instant;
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
    /// Take `check` and `keepright` from this directory.
    #[arg(long, value_name = "DIR")]
    pub programs: Option<PathBuf>,
    /// Run this step directly. The runner starts itself in this way to capture a step's output.
    #[arg(long, hide = true)]
    child: Option<String>,
    /// Returns the directory with an empty file for each step that has passed on the current
    /// sources, and need not run again.
    #[arg(skip)]
    pub passed: Option<fn(&Shell) -> Result<PathBuf>>,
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

type Action = fn(&Shell, &Options) -> Result<()>;

#[derive(Clone, Copy)]
pub struct Step {
    name: &'static str,
    action: Action,
    mode: Mode,
}

#[derive(Clone, Copy, PartialEq)]
enum Mode {
    Direct,
    Logged,
    StartsWith(&'static str),
}

impl Step {
    pub const fn new(name: &'static str, action: Action) -> Self {
        Self {
            name,
            action,
            mode: Mode::Direct,
        }
    }

    /// Writes the step's output only to a file.
    pub const fn logged(mut self) -> Self {
        self.mode = Mode::Logged;
        self
    }

    /// Starts the step in the background when the runner reaches the step `earlier`. At the step's
    /// own position, the runner waits for it and prints its output.
    pub const fn starts_with(mut self, earlier: &'static str) -> Self {
        self.mode = Mode::StartsWith(earlier);
        self
    }
}

/// Runs the selected steps of the subcommand `task` in order.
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
        return timed(step.name, || (step.action)(sh, options));
    }
    let selected = || steps.iter().filter(|step| options.selects(step.name));
    if options.list {
        selected().for_each(|step| println!("{}", step.name));
        return Ok(());
    }

    let find_records = || options.passed.map(|find| find(sh)).transpose();
    let records = find_records()?;
    let start = Instant::now();
    let mut background = Vec::new();
    let mut failed = Vec::new();
    for step in steps {
        for later in selected().filter(|later| later.mode == Mode::StartsWith(step.name)) {
            background.push(Job::start(sh, task, later.name, options)?);
        }
        if !options.selects(step.name) {
            continue;
        }
        let record = records.as_ref().map(|it| it.join(step.name));
        if record.as_ref().is_some_and(|it| it.exists()) {
            println!("\n=== {} has passed before", step.name);
            continue;
        }
        println!("\n=== {} (after {})", step.name, elapsed(start));
        let result = if let Some(job) = background.iter_mut().find(|job| job.name == step.name) {
            let result = job.wait();
            print!("{}", String::from_utf8_lossy(&fs::read(&job.log)?));
            result
        } else if step.mode == Mode::Logged {
            timed(step.name, || {
                Job::start(sh, task, step.name, options)?.wait()
            })
        } else {
            timed(step.name, || (step.action)(sh, options))
        };
        if let Err(error) = result {
            println!("FAILED: {}: {error:#}", step.name);
            failed.push(step.name);
            if !options.keep_going {
                break;
            }
        } else if let Some(record) = record {
            ensure!(
                find_records()? == records,
                "the sources changed during the step {}; run the command again",
                step.name
            );
            sh.write_file(record, "")?;
        }
    }
    ensure!(
        failed.is_empty(),
        "some steps failed; to repeat them, run `cargo xtask {task} --only {}`",
        failed.join(",")
    );
    println!("\n=== passed in {}", elapsed(start));
    Ok(())
}

/// Returns the path of a step's log, and creates its directory.
pub fn log_path(sh: &Shell, task: &str, step: &str) -> Result<PathBuf> {
    let directory = sh.create_dir(tools::target(sh).join(task))?;
    Ok(directory.join(Path::new(step).with_extension("log")))
}

/// Runs a step, and prints its duration and the CPU time of its commands.
fn timed(name: &str, action: impl FnOnce() -> Result<()>) -> Result<()> {
    let start = Instant::now();
    let before = cpu_seconds();
    let result = action();
    let cpu = before
        .zip(cpu_seconds())
        .map(|(before, after)| format!(", with {} CPU s", after - before));
    println!(
        "--- {name} took {}{}",
        elapsed(start),
        cpu.unwrap_or_default()
    );
    result
}

/// Returns the CPU time of all finished commands on Linux (`cutime` and `cstime` in proc(5)).
fn cpu_seconds() -> Option<u64> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    let fields = stat.rsplit_once(") ")?.1.split(' ').skip(13).take(2);
    let ticks: Option<u64> = fields.map(|it| it.parse::<u64>().ok()).sum();
    Some(ticks? / 100)
}

fn elapsed(start: Instant) -> String {
    let seconds = start.elapsed().as_secs();
    format!("{} min {:02} s", seconds / 60, seconds % 60)
}

/// A step that runs in another process, with its output in a file.
struct Job {
    name: &'static str,
    process: Child,
    log: PathBuf,
}

impl Job {
    fn start(sh: &Shell, task: &str, name: &'static str, options: &Options) -> Result<Self> {
        let log = log_path(sh, task, name)?;
        let file = File::create(&log)?;
        let mut command = Command::new(tools::this_program()?);
        command.args([task, "--child", name]);
        command.args(options.keep_going.then_some("--keep-going"));
        if let Some(programs) = &options.programs {
            command.arg("--programs").arg(programs);
        }
        command
            .stdin(Stdio::null())
            .stdout(file.try_clone()?)
            .stderr(file);
        Ok(Self {
            name,
            process: command.spawn()?,
            log,
        })
    }

    fn wait(&mut self) -> Result<()> {
        ensure!(self.process.wait()?.success(), "see {}", self.log.display());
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
