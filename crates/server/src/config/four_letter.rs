//! The supported four-letter commands, and which of them are enabled (`4lw.commands.whitelist`).

use crate::config::parser::Parser;
use std::collections::BTreeSet;

/// The four-letter commands that are enabled by default.
pub const DEFAULT_COMMANDS: [&str; 10] = [
    "ruok", "srvr", "stat", "mntr", "conf", "cons", "envi", "isro", "quor", "busy",
];

/// The commands that reveal znodes, sessions or files to unauthenticated callers. They are disabled
/// by default.
pub const LISTING_COMMANDS: [&str; 6] = ["dirs", "dump", "wchs", "wchc", "wchp", "hash"];

/// The commands that reset the connection or server statistics. They are disabled by default.
pub const RESET_COMMANDS: [&str; 2] = ["crst", "srst"];

/// The commands that get and set the trace mask, which selects the client events that are logged at
/// level `trace`. They are disabled by default.
pub const TRACE_MASK_COMMANDS: [&str; 2] = ["gtmk", "stmk"];

/// Returns all supported four-letter commands.
pub fn all_commands() -> Vec<&'static str> {
    [
        &DEFAULT_COMMANDS[..],
        &LISTING_COMMANDS,
        &RESET_COMMANDS,
        &TRACE_MASK_COMMANDS,
    ]
    .concat()
}

impl Parser {
    /// Returns the enabled commands.
    pub(crate) fn enabled_commands(&self, read_only_mode: bool) -> BTreeSet<String> {
        if !self.values.contains_key("4lw.commands.whitelist") {
            return DEFAULT_COMMANDS.map(str::to_owned).into();
        }
        let mut commands = BTreeSet::from_iter(self.list("4lw.commands.whitelist"));
        // As in ZooKeeper, `srvr` is always enabled, because its scripts need it. In read-only mode
        // `isro` is enabled too, because read-only clients use it to find a server that has a
        // leader.
        commands.insert("srvr".to_owned());
        commands.extend(read_only_mode.then(|| "isro".to_owned()));
        commands
    }
}
