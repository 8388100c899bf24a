//! The examples that `check --help` and `check COMMAND --help` end with. A test parses each of them.
//!
//! A paragraph is one line here: the terminal's width breaks it.

pub const CHECK: &str = "\
Examples:
  check                              every model within its default bounds
  check run zab --writes 2           one model, other bounds
  check bugs                         bugs of the past, found again
  check bugs zk962 --svg it.svg      one of them, as a diagram
  check mutants                      broken variants: each must be noticed
  check live                         check recovery after the faults end
  check simulate                     random walks, with more faults and writes
  check explore zab                  walk through the states in a browser
  check compare                      two-phase commit, Paxos, Raft, Zab ...
More: check COMMAND --help

Exit code: 0 if everything was explored and holds; 1 if an invariant is violated, if default bounds do not test every invariant, or if the search ended early (limits, Control-C, SIGTERM); 2 if the command line cannot be used; 3 if the output cannot be written.";

pub const RUN: &str = "\
Examples:
  check run                                every model
  check run zab                            one model, default bounds
  check run zab --writes 2 --timeouts 2    other bounds
  check run zab --crashes 1 --pending-saves
  check run zab --crashes 1 --coverage     which handlers were exercised?
  check run ensemble --max-time 60         a minute at most
  check run unbounded                      no budgets: any number of crashes, timeouts and writes
  check run service --scenario locks --expirations 1
  check run paxos                          with its known weaknesses
  check run paxos --proposers 2 --acceptors 3 --crashes 1
  check run two_phase --claim coordinator_blocks --svg it.svg
  check run ensemble --workers 2           two processes, the same numbers
Without any bound a model has its default bounds (check list). As soon as you give one, the others have the defaults that are listed here.";

pub const MUTANTS: &str = "\
Examples:
  check mutants                            all of them
  check mutants keep_own_history           one, step by step
  check mutants no_trunc --smallest        would smaller bounds do?
Their names: check list";

pub const COMPARE: &str = "\
Examples:
  check compare                            every protocol, and Zab
  check compare --json                     the same for a program
One of them: check run NAME; their names and weaknesses: check list";

pub const SPAWN: &str = "\
Examples:
  check spawn paxos                        proposers and acceptors
  check spawn raft                         three servers, after an election
Their names: check list. Zab runs as a server: keepright cluster --help";

pub const EXACT: &str = "\
Examples:
  check exact --max-states 1000000         every default model, up to a size
  check exact service --scenario locks --expirations 1
Exit code: 1 if a number differs. Then two different states have one hash, and the search misses what follows from one of them.";

pub const BUGS: &str = "\
Examples:
  check bugs                               all of them
  check bugs zk4643                        one, step by step
Their names: check list";

pub const REPLAY: &str = "\
Examples:
  check replay it.json                     a file that --save has written
  check replay it.json --explore           and its last state in a browser
  check replay j1 j2 j3                    the journals of three servers
  check replay j1 j2 j3 --svg run.svg --from 100 --to 160
Exit code: 1 if an invariant is violated.";

pub const EXPLAIN: &str = "\
Examples:
  keepright cluster --journal --dir /tmp/try      an ensemble whose servers keep journals
  check explain /tmp/try                          what has happened to it
Exit code: 1 if an invariant is violated.";

pub const SIMULATE: &str = "\
Examples:
  check simulate                           every model, about a minute in all
  check simulate zab --seed 100000         other runs
  check simulate zab --runs 50000 --shard 2/8
  check simulate zab --mutant zk4643 --invariant committed_survives
Exit code: 1 if an invariant is violated, or if an event that should happen now and then never did. With --mutant it is the other way round: 0 if the bug was found, 1 if not.";

pub const MERGE: &str = "\
Examples:
  check simulate zab --runs 1000000 --shard 1/2 --results one.json
  check simulate zab --runs 1000000 --shard 2/2 --results two.json
  check merge one.json two.json            as if one machine had made all runs
Exit code: as of check simulate.";

pub const LIVE: &str = "\
Examples:
  check live                               all liveness checks with their default bounds
  check live ensemble --worst              one model, and its slowest recovery
  check live zab --writes 1 --crashes 1    one model with other bounds
  check live service                       requests complete and sessions are cleaned up
  check live service --scenario moves --reconnects 1
  check live unbounded                     every fair run of the unbounded model
  check live --election                    the same with the real election
  check live --mutant no_new_epoch --svg it.svg
  check live --election --mutant zk1419    an election that never ends
The properties and assumptions are in spec/7-convergence.md and spec/13-liveness.md.";

pub const INDUCT: &str = "\
Examples:
  check induct                             two epochs, histories of one transaction
  check induct --max-history 2                 of two
  check induct --epochs 3                  three epochs: some minutes
  check induct --pending-saves             slow disks
  check induct --snapshots                 snapshots, and histories whose beginning is dropped
  check induct --mutant keep_own_history   a step that breaks a lemma
What is proved, and of what: spec/14-induction.md";

pub const EXPLORE: &str = "\
Examples:
  check explore zab                        then open http://localhost:3000
  check explore ensemble --writes 1 --port 3001
  check explore zab --mutant no_trunc      with a counterexample to find
  check explore service --scenario watches
  check explore paxos --claim paxos_duel   with a weakness to find";
