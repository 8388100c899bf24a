//! The selection of options in `check COMMAND --help`, and the examples at the end of each help. A
//! test parses each example.
//!
//! Each paragraph is a single line here, because clap wraps it to the width of the terminal.

use clap::{Arg, ArgAction, Command};

/// The commands that have the options of several models.
const ABRIDGED_COMMANDS: [&str; 4] = ["run", "live", "explore", "exact"];

/// The options that `--help` shows for those commands.
const COMMON_OPTIONS: &[&str] = &[
    "port",
    "mutant",
    "invariant",
    "servers",
    "observers",
    "writes",
    "timeouts",
    "crashes",
    "snapshots",
    "pending-saves",
    "scenario",
    "json",
    "save",
    "svg",
    "threads",
    "max-time",
    "max-states",
];

/// Limits `--help` to the common options where a command has many, and adds `--help-all` there.
pub fn abridge(program: Command) -> Command {
    let hide_if_rare = |option: Arg| {
        let is_rare = option
            .get_long()
            .is_some_and(|name| !COMMON_OPTIONS.contains(&name));
        option.hide_short_help(is_rare)
    };
    let flag = |name, action, text| {
        Arg::new(name)
            .long(name)
            .action(action)
            .help(text)
            .help_heading(None)
    };
    program.mut_subcommands(|command| {
        if !ABRIDGED_COMMANDS.contains(&command.get_name()) {
            return command;
        }
        command
            .mut_args(hide_if_rare)
            .disable_help_flag(true)
            .arg(flag("help", ArgAction::HelpShort, "Print the common options").short('h'))
            .arg(flag(
                "help-all",
                ArgAction::HelpLong,
                "Print all options, including those of each model",
            ))
    })
}

/// Hides the option `--claim`, which only the teaching protocols declare.
pub fn hide_claim(option: Arg) -> Arg {
    let is_hidden = option.is_hide_set() || option.get_id() == "claim";
    option.hide(is_hidden)
}

pub const CHECK: &str = "\
Examples:
  check                              run the default searches
  check explore                      learn Zab in guided lessons, in a browser
  check --all                        search every recorded configuration
  check run zab --writes 2           search one model within your own bounds
  check bugs zk4643                  explain a ZooKeeper bug and reproduce it
  check bugs zk962 --svg it.svg      draw a counterexample as a sequence diagram
  check list invariants              explain each invariant
  check explore zab                  step through the states in a browser
  check compare                      compare two-phase commit, Paxos, Raft and Zab

The program check-server checks the service and the storage, simulates servers, and replays journals.

Exit code: 0 if the check passes. 1 if an invariant is violated, if the recorded bounds do not test every invariant, or if a limit or a signal stopped the search. 2 if the command line is invalid. 3 if the output cannot be written.";

pub const RUN: &str = "\
Examples:
  check run zab                            search the recorded configurations of one model
  check run zab --writes 2 --timeouts 1    choose the bounds
  check run zab --writes 1 --crashes 1 --pending-saves
  check run zab --crashes 1 --coverage     show which handlers were exercised
  check run election --max-time 60         stop each search after a minute
  check run paxos                          also find the known weaknesses of Paxos
  check run paxos --proposers 2 --acceptors 3 --timeouts 0 --crashes 1
  check run two_phase --claim coordinator_blocks --svg it.svg
  check run election --threads 2           use two threads

Without a bound option, a model is searched in all its recorded configurations (see check list MODEL). If you give any bound, the other bounds take their defaults.";

pub const MUTANTS: &str = "\
Examples:
  check mutants                            search all mutants
  check mutants keep_own_history           print the counterexample of one mutant
  check mutants no_trunc --smallest        verify that its bounds are minimal

To see all names: check list mutants";

pub const LIST: &str = "\
Examples:
  check list                               list everything
  check list invariants                    list one section; others are models, mutants and bugs
  check list zab                           show the bounds and invariants of a model
  check list snapshot                      show the entries that mention snapshots";

pub const COMPARE: &str = "\
Examples:
  check compare                            print the comparison as tables
  check compare --json                     print it as JSON

To search one protocol: check run NAME. To see the known weaknesses: check list claims";

pub const SPAWN: &str = "\
Examples:
  check spawn zab                          write a znode, kill the leader, and read it back
  check spawn paxos                        run proposers and acceptors
  check spawn raft                         run three Raft servers

To send your own messages to Zab, see models/check/examples/zab_stateright.rs. For ZooKeeper clients, start real servers with keepright cluster.";

pub const EXACT: &str = "\
Examples:
  check exact --max-states 10000           compare the recorded configurations up to this size

The limits select the searches to compare. Exit code: 1 if they select none, if a search fails, or if two counts differ. In the last case, two different states have the same hash, and the normal search misses the successors of one of them.";

pub const BUGS: &str = "\
Examples:
  check bugs                               search all bugs
  check bugs zk4643                        explain one bug and print its counterexample
  check bugs ZOOKEEPER-4643                do the same

Each bug has a mutant that reintroduces it into the production code. To see all names: check list bugs";

pub const REPLAY: &str = "\
Examples:
  check replay it.json                     replay a file written by --save
  check replay it.json --explore           also open its last state in a browser

Exit code: 1 if an invariant is violated.";

pub const LIVE: &str = "\
Examples:
  check live                               all liveness checks (several minutes)
  check live ensemble --worst              one model, and its slowest recovery
  check live zab --writes 1 --crashes 1    one model with other bounds
  check live --fair                        every fair run of the model production
  check live paxos                         progress and known livelocks of another protocol
  check live --fair --mutant commit_waits_for_all --svg it.svg

The properties and assumptions are in spec/verification/convergence.md and
spec/verification/liveness.md.";

pub const PROVE: &str = "\
Examples:
  check prove                                 use each installed solver
  check prove --solver z3 --no-vacuity        only discharge the obligations with Z3
  check prove --without commit.acknowledged   show why the proof needs a guard

The specification, the theorems and their limits are described in spec/verification/proof.md.";

pub const EXPLORE: &str = "\
Examples:
  check explore                            serve the lessons and the playground
  check explore zab                        serve the explorer at http://localhost:3000
  check explore ensemble --writes 1 --port 3001
  check explore ZOOKEEPER-962              open the counterexample of a bug or a mutant
  check explore paxos --claim paxos_duel   look for a known weakness of Paxos";
