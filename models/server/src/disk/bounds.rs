//! The bounds of the disk model: its initial files, and a budget for each kind of event.

use clap::{Args, ValueEnum};
use std::fmt;

/// The state from which the model starts to inject faults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Start {
    /// Empty directories
    Empty,
    /// The directories that keepright reset-data leaves
    Wiped,
    /// A running server with two transactions in one log
    #[default]
    Member,
    /// A running server with two logs and three epochs, which has accepted a fourth epoch
    Learner,
    /// A running server with three logs, whose next snapshot starts a purge
    Purging,
    /// A running server with five logs and four epochs, which has accepted a fifth epoch
    Fragmented,
    /// The files of a ZooKeeper server: preallocated logs, a torn tail, and no checksum on epochs
    Zookeeper,
    /// The log of a standalone ZooKeeper server, without a snapshot or epoch files
    Standalone,
    /// ZooKeeper's files, with a gap inside a log that a snapshot covers
    Skipped,
    /// The files of a member, after ZooKeeper has used them and has truncated the log
    Returned,
}

/// The kinds of corruption of which one can occur while the server is down.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Corruptions {
    /// No corruption
    #[default]
    None,
    /// The loss of a file, or of all files on one device
    Loss,
    /// Also a truncated file, a changed bit, a zeroed sector, or an old copy of an epoch file
    All,
    /// Each of these together with the loss of both records of the log's durable end
    Unmarked,
}

/// The command-line options for bounds that only the disk model has.
#[derive(Args, Clone, Copy, Debug, PartialEq, Eq)]
#[command(next_help_heading = "Disk model")]
#[group(id = "disk")]
pub struct Options {
    /// State from which faults are injected
    #[arg(long, value_name = "NAME", default_value = "member")]
    pub start: Start,
    /// Number of devices. With 2, dataLogDir is separate from dataDir
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=2))]
    pub devices: u8,
    /// Maximum number of --writes that share one flush
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=4))]
    pub group: u8,
    /// Kinds of corruption of which one can occur while the server is down
    #[arg(long, value_name = "KINDS", default_value = "none")]
    pub corruption: Corruptions,
    /// Compress snapshots, and lower the size limits of the log writer to a few records
    #[arg(long)]
    pub small_limits: bool,
    /// Leave less free space than one record needs, whenever the server starts or writes
    #[arg(long)]
    pub full_disk: bool,
}

impl Options {
    /// The values of options that are not given.
    pub const DEFAULT: Self = Self {
        start: Start::Member,
        devices: 1,
        group: 1,
        corruption: Corruptions::None,
        small_limits: false,
        full_disk: false,
    };
}

/// The bounds of the disk model. Each budget is a total for the whole run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// The bounds that only this model has.
    pub options: Options,
    /// The number of changes to the durable state, such as a transaction or a new epoch.
    pub writes: u8,
    /// The number of power losses, kills and clean shutdowns. The server restarts after each.
    pub crashes: u8,
    /// The number of file operations that report an I/O error.
    pub disk_errors: u8,
}

impl Bounds {
    /// Creates bounds without corruption and without I/O errors.
    pub const fn new(start: Start, devices: u8, writes: u8, crashes: u8) -> Self {
        Self {
            options: Options {
                start,
                devices,
                ..Options::DEFAULT
            },
            writes,
            crashes,
            disk_errors: 0,
        }
    }

    pub(crate) const fn corruption(mut self, corruption: Corruptions) -> Self {
        self.options.corruption = corruption;
        self
    }

    pub(crate) const fn group(mut self, group: u8) -> Self {
        self.options.group = group;
        self
    }

    pub(crate) const fn small_limits(mut self) -> Self {
        self.options.small_limits = true;
        self
    }

    pub(crate) const fn full_disk(mut self) -> Self {
        self.options.full_disk = true;
        self
    }

    pub(crate) const fn disk_error(mut self) -> Self {
        self.disk_errors = 1;
        self
    }

    pub(crate) fn has_corruption(self) -> bool {
        self.options.corruption != Corruptions::None
    }

    /// Returns the bounds that have one write or one crash less.
    pub(crate) fn smaller(self) -> impl Iterator<Item = Self> {
        let writes = self.writes.checked_sub(1);
        let crashes = self.crashes.checked_sub(1);
        let writes = writes.map(|writes| Self { writes, ..self });
        writes
            .into_iter()
            .chain(crashes.map(|crashes| Self { crashes, ..self }))
    }

    /// Returns the command-line flags that select these bounds.
    pub fn flags(self) -> String {
        let start = name(&self.options.start);
        let devices = self.options.devices;
        let writes = self.writes;
        let crashes = self.crashes;
        let mut flags =
            format!("--start {start} --devices {devices} --writes {writes} --crashes {crashes}");
        flags.extend(self.extras().map(|extra| format!(" --{extra}")));
        flags
    }

    /// Returns the optional bounds that are set, each as a flag without its dashes.
    fn extras(self) -> impl Iterator<Item = String> {
        let options = self.options;
        let errors = self.disk_errors;
        let extras = [
            (options.group > 1).then(|| format!("group {}", options.group)),
            (errors > 0).then(|| format!("disk-errors {errors}")),
            (self.has_corruption()).then(|| format!("corruption {}", name(&options.corruption))),
            options.small_limits.then(|| "small-limits".to_owned()),
            options.full_disk.then(|| "full-disk".to_owned()),
        ];
        extras.into_iter().flatten()
    }
}

impl fmt::Display for Bounds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let start = name(&self.options.start);
        let devices = self.options.devices;
        write!(f, "{start} ({devices},{},{})", self.writes, self.crashes)?;
        self.extras()
            .try_for_each(|extra| write!(f, " {}", extra.replace('-', " ")))
    }
}

/// Returns the name of a value on the command line.
fn name(value: &impl ValueEnum) -> String {
    let value = value.to_possible_value().expect("no value is hidden");
    value.get_name().to_owned()
}
