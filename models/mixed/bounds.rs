//! The bounds of the mixed model.

use clap::Args;
use std::fmt;

/// The command-line options for bounds that only the mixed model has.
#[derive(Args, Clone, Copy, Debug, PartialEq, Eq)]
#[command(next_help_heading = "Mixed model")]
#[group(id = "mixed")]
pub struct Options {
    /// Number of the three servers that run keepright at the start
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(0..=3))]
    pub keepright: u8,
    /// Maximum number of elections
    #[arg(long, value_name = "N", default_value_t = 2)]
    pub leaders: u8,
    /// Maximum number of times that a learner joins a leader late or again
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub joins: u8,
    /// Maximum number of times that a delivery or a disk write overtakes the one that is next in
    /// turn. 255 means no limit
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub overtakes: u8,
    /// Leaders send SNAP instead of DIFF
    #[arg(long)]
    pub snap: bool,
    /// A server restarts as the other kind after a crash
    #[arg(long)]
    pub replace: bool,
    /// ZooKeeper's followers save the epoch before the history, like 3.8.0, but do not crash between
    #[arg(long)]
    pub epoch_first: bool,
}

impl Options {
    /// The values without any flag.
    pub const DEFAULT: Self = Self {
        keepright: 1,
        leaders: 2,
        joins: 0,
        overtakes: 0,
        snap: false,
        replace: false,
        epoch_first: false,
    };
}

/// The value of [`Options::overtakes`] that allows every order of steps.
pub const ANY_ORDER: u8 = u8::MAX;

/// All bounds of one search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// The bounds that only this model has.
    pub options: Options,
    /// The maximum number of writes, in addition to those on the initial disks.
    pub writes: u8,
    /// The maximum number of crashes.
    pub crashes: u8,
}

impl Bounds {
    /// Creates bounds with `keepright` servers of that kind, and these budgets.
    pub const fn new(keepright: u8, leaders: u8, writes: u8, crashes: u8) -> Self {
        let mut options = Options::DEFAULT;
        (options.keepright, options.leaders) = (keepright, leaders);
        Self {
            options,
            writes,
            crashes,
        }
    }

    /// Sets [`Options::joins`].
    pub const fn joins(mut self, count: u8) -> Self {
        self.options.joins = count;
        self
    }

    /// Sets [`Options::overtakes`].
    pub const fn overtakes(mut self, count: u8) -> Self {
        self.options.overtakes = count;
        self
    }

    /// Sets [`Options::snap`].
    pub const fn snap(mut self) -> Self {
        self.options.snap = true;
        self
    }

    /// Sets [`Options::replace`].
    pub const fn replace(mut self) -> Self {
        self.options.replace = true;
        self
    }

    /// Sets [`Options::epoch_first`].
    pub const fn epoch_first(mut self) -> Self {
        self.options.epoch_first = true;
        self
    }

    /// Returns the bounds in which one budget is lower by one.
    pub fn smaller(self) -> impl Iterator<Item = Self> {
        let budgets: [fn(&mut Self) -> &mut u8; 5] = [
            |it| &mut it.options.leaders,
            |it| &mut it.options.joins,
            |it| &mut it.options.overtakes,
            |it| &mut it.writes,
            |it| &mut it.crashes,
        ];
        budgets.into_iter().filter_map(move |budget| {
            let mut smaller = self;
            *budget(&mut smaller) = budget(&mut smaller).checked_sub(1)?;
            Some(smaller)
        })
    }

    /// Returns the command-line flags that select these bounds.
    pub fn flags(&self) -> String {
        let Self {
            options: it,
            writes,
            crashes,
        } = self;
        let numbers = format!(
            "--keepright {} --leaders {} --writes {writes} --crashes {crashes} --joins {} \
             --overtakes {}",
            it.keepright, it.leaders, it.joins, it.overtakes
        );
        self.switches().fold(numbers, |all, it| all + " --" + it)
    }

    fn switches(&self) -> impl Iterator<Item = &'static str> {
        let it = self.options;
        let all = [
            (it.snap, "snap"),
            (it.replace, "replace"),
            (it.epoch_first, "epoch-first"),
        ];
        all.into_iter().filter(|it| it.0).map(|it| it.1)
    }
}

/// Formats the kinds of the servers, the numbers of elections, writes and crashes, and the rest.
impl fmt::Display for Bounds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let it = self.options;
        let kinds = &"ZZZKKK"[it.keepright.into()..][..3];
        write!(
            f,
            "{kinds} ({},{},{})",
            it.leaders, self.writes, self.crashes
        )?;
        if it.joins > 0 {
            write!(f, " joins {}", it.joins)?;
        }
        match it.overtakes {
            ANY_ORDER => f.write_str(" any order")?,
            count => write!(f, " overtakes {count}")?,
        }
        self.switches().try_for_each(|it| write!(f, " {it}"))
    }
}
