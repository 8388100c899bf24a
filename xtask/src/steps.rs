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

#[derive(Clone, Copy)]
pub struct Step {
    pub name: &'static str,
    action: Action,
    is_logged: bool,
    starts_with: Option<&'static str>,
}

impl Step {
    pub const fn new(name: &'static str, action: Action) -> Self {
        Self {
            name,
            action,
            is_logged: false,
            starts_with: None,
        }
    }

    /// Writes the step's output only to a file.
    pub const fn logged(mut self) -> Self {
        self.is_logged = true;
        self
    }

    /// Starts the step in the background when the runner reaches the step `earlier`. At the step's
    /// own position, the runner waits for it. It then prints the output, unless the step is logged.
    /// A logged step in the background has the lowest priority.
    pub const fn starts_with(mut self, earlier: &'static str) -> Self {
        self.starts_with = Some(earlier);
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
        return perform(sh, step, options);
    }
    let selected = || steps.iter().filter(|step| options.selects(step.name));
    if options.list {
        selected().for_each(|step| println!("{}", step.name));
        return Ok(());
    }

    let start = Instant::now();
    let mut background = Vec::new();
    let mut failed = Vec::new();
    for step in steps {
        for later in selected().filter(|later| later.starts_with == Some(step.name)) {
            // If the inputs are missing, the step reports that at its own position.
            if let Ok(record) = find_record(sh, later, options)
                && !record.is_some_and(|it| it.exists())
            {
                background.push(Job::start(sh, task, later, options)?);
            }
        }
        if !options.selects(step.name) {
            continue;
        }
        println!("\n=== {} (after {})", step.name, elapsed(start));
        let started = background.iter().position(|it| it.name == step.name);
        let started = started.map(|index| background.remove(index));
        if let Err(error) = complete(sh, task, step, options, started) {
            println!("FAILED: {}: {error:#}", step.name);
            failed.push(step.name);
            if !options.keep_going {
                break;
            }
        }
    }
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

fn find_record(sh: &Shell, step: &Step, options: &Options) -> Result<Option<PathBuf>> {
    let find = |find: Record| find(sh, options, step.name);
    options.record.map(find).transpose()
}

/// Runs a step, or waits for the process that has `started` it in the background.
fn complete(
    sh: &Shell,
    task: &str,
    step: &Step,
    options: &Options,
    started: Option<Job>,
) -> Result<()> {
    if started.is_none()
        && let Some(record) = find_record(sh, step, options)?.filter(|it| it.exists())
    {
        println!(
            "passed before with the same inputs:\n{}",
            sh.read_file(record)?
        );
        return Ok(());
    }
    let mut job = match started {
        Some(job) => job,
        None if step.is_logged => Job::start(sh, task, step, options)?,
        None => return perform(sh, step, options),
    };
    let result = job.wait();
    let output = String::from_utf8_lossy(&fs::read(&job.log)?).into_owned();
    let prefix = format!("--- {} took ", step.name);
    let duration = output.lines().rfind(|it| it.starts_with(&prefix));
    let duration = duration.unwrap_or_default();
    println!(
        "{}",
        if step.is_logged {
            duration
        } else {
            output.trim_end()
        }
    );
    result
}

/// Returns the path of a step's log, and creates its directory.
pub fn log_path(sh: &Shell, task: &str, step: &str) -> Result<PathBuf> {
    let directory = sh.create_dir(tools::target(sh).join(task))?;
    Ok(directory.join(Path::new(step).with_extension("log")))
}

/// Runs a step in this process, prints its duration and the CPU time of its commands, and records
/// its success. The record therefore survives if the runner is interrupted before it reaches the step.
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

/// A step that runs in another process, with its output in a file.
struct Job {
    name: &'static str,
    process: Child,
    log: PathBuf,
}

impl Job {
    fn start(sh: &Shell, task: &str, step: &Step, options: &Options) -> Result<Self> {
        let name = step.name;
        let log = log_path(sh, task, name)?;
        let file = File::create(&log)?;
        let is_idle = step.is_logged && step.starts_with.is_some();
        let mut command = Command::new("nice");
        command.args(["-n", if is_idle { "19" } else { "0" }]);
        command.arg(tools::this_program()?);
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
