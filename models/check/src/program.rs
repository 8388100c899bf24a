//! The differences between the programs `check` and `check-server`, which share their commands.

use crate::error::Result;
use crate::report::statements::{self, Outline};
use clap::{ArgMatches, Command};
use keepright_engine::explore;
use keepright_engine::explore::exploration::Exploration;
use keepright_engine::explore::registry::Entry;
use keepright_engine::explore::trace::Trace;
use keepright_protocols::kind::Kind;
use std::sync::OnceLock;

/// A model checker with its own models, default searches and further commands.
pub struct Program {
    /// The name of the executable.
    pub name: &'static str,
    /// Returns the program's own models, in the order in which it searches them.
    pub models: fn() -> Vec<Entry>,
    /// The searches that run without arguments, as the report names them. Each is a recorded
    /// configuration. Together they must reach the witness of every invariant that they check,
    /// except for those of the teaching protocols.
    pub default_searches: &'static [&'static str],
    /// The sentences of the default report.
    pub outline: Outline,
    /// Adds the program's commands, options and help to those of this library.
    pub extend: fn(Command) -> Command,
    /// Runs a command line and returns whether it has passed. `None` leaves it to this library.
    pub run: fn(&ArgMatches) -> Result<Option<bool>>,
    /// Builds the model of a trace. `None` leaves it to the registry.
    pub model_of: fn(&Trace) -> Result<Option<BoxedModel>>,
}

type BoxedModel = Box<dyn Exploration>;

/// The checker of Zab and of the teaching protocols.
pub static CHECK: Program = Program {
    name: "check",
    models: || {
        let mut all = keepright_zab_models::entries();
        all.extend(keepright_protocols::ALL.iter().map(Kind::entry));
        all
    },
    default_searches: &[
        // The real election, flow control and batches, as in a server.
        "production (3,1,0,1) por",
        "production (3,1,0,0) link failures 1 batches por",
        "production (2,1,1,0) link failures 1 batches pending por",
        "production (2,1,0,1) link failures 1 batches pending por",
        "production (2,2,0,0) link failures 1 batches unreduced",
        "fresh (2,1,0,1) link failures 1 batches",
        // An oracle elects the leaders, which leaves time for more epochs and faults.
        "zab (3,2,1,1)",
        "zab (3,1,1,0) disk errors 1 pending por",
        "zab (3,2,1,0) snapshots 1",
        "zab (2,2,1,0) snapshots 1 reconfigure 2=1",
        "reconfig (3,1,1,0) observers 1 reconfigure 1=2,3,4",
        "bootstrap (2,1,0,0) wipes 2",
        "bootstrap (2,6,0,0) wipes 1 counter 2",
        // The election ends from arbitrary roles and votes.
        "convergence (3) membership changes 1",
        "convergence (3) faulty disks 1",
        // The teaching protocols.
        "primary_backup servers 3, writes 2, crashes 1",
        "two_phase servers 3, writes 2, timeouts 2, crashes 1",
        "three_phase servers 3, writes 2, timeouts 3, crashes 1, timely",
        "scheme_one proposers 2, acceptors 1, crashes 2",
        "scheme_two proposers 3, acceptors 1, crashes 1",
        "paxos proposers 2, acceptors 3",
        "multi_paxos servers 3, writes 1, timeouts 2, crashes 1",
        "raft servers 3, writes 1, timeouts 2, crashes 1",
    ],
    outline: statements::OF_ZAB,
    extend: |command| command,
    run: |_| Ok(None),
    model_of: |_| Ok(None),
};

static CURRENT: OnceLock<&Program> = OnceLock::new();

impl Program {
    /// Makes this the program of the process. The choice is global because clap derives the options
    /// of the models from types, which cannot take a parameter at run time.
    ///
    /// # Panics
    /// Panics if the process already uses another program.
    pub fn install(&'static self) {
        assert_eq!(CURRENT.get_or_init(|| self).name, self.name);
        explore::set_program_name(self.name);
    }
}

/// Returns the program of this process.
pub fn current() -> &'static Program {
    CURRENT.get_or_init(|| &CHECK)
}

/// Returns whether this process is `check`.
pub fn is_check() -> bool {
    current().name == CHECK.name
}
