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
    /// The searches that run without arguments, as the report names them, each with its usual
    /// number of states. Each is a recorded configuration. Together they must reach the witness of
    /// every invariant that they check.
    pub default_searches: &'static [(&'static str, usize)],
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
        // Cheap searches come first, so that most edits fail within a second.
        ("lifecycle long (3) observers 1 deviations 0", 11),
        ("lifecycle long (5) deviations 0", 11),
        ("lifecycle overlaps (3) deviations 0", 17),
        ("lifecycle foreign (3) observers 1 deviations 0", 8),
        ("lifecycle outdated (3) deviations 0", 6),
        ("lifecycle transfer (3) deviations 0", 4),
        ("lifecycle loss (3) deviations 0", 3),
        ("lifecycle copy (3) deviations 0", 6),
        ("lifecycle identity (3) deviations 0", 4),
        ("lifecycle backlog (3) observers 1 deviations 0", 10),
        ("election (3,0,0,1)", 1_003),
        ("zab (2,2,0,0) snapshots 1 weights 2 pending", 3_552),
        ("zab (2,2,0,0) counter 3 batches", 507),
        ("zab (1,2,0,0) observers 1 snapshots 1 batches", 12_783),
        ("zab (3,1,1,0)", 11_101),
        ("zab (3,1,1,0) weights 1/1", 8_042),
        ("zab (3,1,0,1)", 11_270),
        ("zab (2,2,0,0) outages 1 pending", 9_835),
        ("zab (3,1,0,0) observers 1 wipes 1", 17_997),
        ("zab (2,2,1,0) snapshots 1 reconfigure 2=1", 8_463),
        ("zab (2,1,1,0) reconfigure 1=2,3 por", 24_467),
        ("zab (2,1,1,1) reconfigure 1=1 pending", 127_579),
        ("zab (5,1,0,0)", 3_983),
        ("zab (3,1,0,0) disk errors 1 pending", 57_068),
        (
            "progress (1,2,0,0) observers 1 link failures 1 snapshots 1",
            53_318,
        ),
        ("joining (2,1,0,0) reconfigure 1=1,2,3 por", 40_286),
        ("production (2,2,0,0) link failures 1 batches", 3_339),
        ("fresh (2,1,0,1) link failures 1 batches", 3_340),
        ("bootstrap (2,1,0,0) wipes 2", 3_467),
        ("bootstrap (1,1,0,0) observers 1 wipes 1", 25_636),
        ("alone (2,1,0,0) wipes 1 por", 157),
        ("repair (3,2,0,0) corruptions 1 empty 2 swaps 2", 8_313),
        ("repair (2,2,1,0) corruptions 2 snapshots 1 late 1", 20_233),
        ("repair (5,1,0,0) swaps 2 copied", 951),
        ("repair (3,2,0,1) corruptions 3 snapshots 1", 14_703),
        ("repair (2,2,0,0) corruptions 1 empty 1 swaps 1", 129),
        ("repair (3,1,1,0) even corruptions 2 empty 2", 4_052),
        ("repair (3,2,0,0) corruptions 1 empty 1 foreign 1", 783),
        ("repair (2,2,1,0) corruptions 1 foreign 1", 978),
        ("repair (2,2,1,0) forged corruptions 1 snapshots 1", 1_504),
        ("repair (3,2,0,0) corruptions 1 empty 1 rollbacks 1", 4_476),
        ("repair (3,1,0,0) unnamed corruptions 1 empty 1", 30),
        ("repair (3,2,0,0) long corruptions 3", 1_337),
        ("repair (3,0,2,0) swaps 1", 2_119),
        ("repair (3,1,1,0) corruptions 1 empty 1 hangs 1", 4_689),
        ("repair (3,2,1,0) corruptions 1 misconfigurations 1", 6_347),
        (
            "repair (2,2,0,0) corruptions 2 late 1 empty 1 hangs 1 late-saves 1",
            2_563,
        ),
        ("reconfig (3,1,1,0) observers 1 reconfigure 1=2,3,4", 12_114),
        // The configuration that ships.
        ("lifecycle import (3) deviations 1", 656),
        ("lifecycle migration (3) deviations 1", 1_205),
        ("lifecycle restore (3) deviations 1", 1_302),
        ("lifecycle late (3) deviations 1", 1_323),
        ("lifecycle priority (3) deviations 1", 2_224),
        ("lifecycle growth (1) deviations 1", 2_286),
        ("lifecycle edits (1) deviations 1", 6_695),
        ("lifecycle network (3) deviations 1", 6_844),
        ("lifecycle foreign (3) deviations 1", 5_105),
        ("lifecycle rollover (3) deviations 1", 5_764),
        ("lifecycle backlog (3) deviations 1", 6_793),
        ("lifecycle handover (3) deviations 1", 7_621),
        ("lifecycle short (5) deviations 1", 4_184),
        ("lifecycle overlaps (3) deviations 1", 22_244),
        ("lifecycle long (3) observers 1 deviations 1", 11_679),
        // Drawn runs with several deviations.
        ("lifecycle restore (3) samples 8 depth 4", 1_685),
        ("lifecycle migration (3) samples 8 depth 4", 1_405),
        ("lifecycle late (3) observers 1 samples 8 depth 4", 2_539),
        ("lifecycle foreign (3) samples 2 depth 4", 2_598),
        // The failover of the lessons: the leader is lost, and both followers time out.
        ("zab (3,1,2,0) por", 591_219),
        ("zab (3,2,1,0) snapshots 1 por", 338_258),
        ("replaced (3,0,1,0) wipes 1 por", 334_824),
        ("bootstrap (2,6,0,0) wipes 1 counter 2", 146_293),
        ("production (3,0,0,1) por", 60_045),
        ("election_ends (3) faulty disks 1", 560),
        ("election_ends (3) membership changes 1", 2_264),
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
