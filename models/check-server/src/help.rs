//! The descriptions and the examples in the help. A test parses each example.

pub const ABOUT: &str = "\
Model checker and simulator for keepright's service and storage. It searches every reachable state \
of small ensembles with clients, and of disks that lose power. Without a command, it runs a quick suite";

pub const PROGRAM: &str = "\
Examples:
  check-server                             run the default searches
  check-server --all                       search every recorded configuration
  check-server simulate --runs 200         run whole replicas under random faults

The program check checks the replication protocol. Its help explains the exit codes.";

/// Returns the examples of a command that `check` also has.
pub fn examples(command: &str) -> Option<&'static str> {
    Some(match command {
        "run" => RUN,
        "list" => "Examples:\n  check-server list\n  check-server list replica",
        "mutants" => "Examples:\n  check-server mutants\n  check-server mutants watch_kept",
        "live" => LIVE,
        "explore" => "Example:\n  check-server explore service --scenario watches",
        "replay" => REPLAY,
        "exact" => "Example:\n  check-server exact service --scenario locks --expirations 1",
        _ => return None,
    })
}

const RUN: &str = "\
Examples:
  check-server run disk                    search the recorded configurations of one model
  check-server run service --scenario locks --expirations 1

If you give any bound, the other bounds take their defaults.";

const LIVE: &str = "\
Examples:
  check-server live service --scenario locks      sessions are cleaned up
  check-server live service --scenario moves --reconnects 1";

const REPLAY: &str = "\
Examples:
  check-server replay it.json              replay a file written by --save
  check-server replay j1 j2 j3             replay the journals of three servers
  check-server replay j1 j2 j3 --svg run.svg --from 100 --to 160

Exit code: 1 if an invariant is violated.";

pub const EXPLAIN: &str = "\
Examples:
  keepright cluster --journal --dir /tmp/try      start an ensemble that writes journals
  check-server explain /tmp/try                   build the timeline from those journals

Exit code: 1 if an invariant is violated.";

pub const SIMULATE: &str = "\
Examples:
  check-server simulate --runs 200                a short simulation
  check-server simulate --runs 200 --seed 9000    start at a different seed
  check-server simulate --runs 2000 --shard 2/8
  check-server simulate --mutant no_trunc --only consistency

Exit code: 1 if a check fails, if an expected kind of event never occurred, or if a limit or a signal stopped the simulation. With --mutant: 0 if a violation is found, otherwise 1.";

pub const MERGE: &str = "\
Examples:
  check-server simulate --runs 4 --shard 1/2 --results one.json
  check-server simulate --runs 4 --shard 2/2 --results two.json
  check-server merge one.json two.json            report both shards as one simulation

Exit code: the same as for check-server simulate. It is also 1 if a shard is missing.";
