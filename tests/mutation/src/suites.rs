//! Defines what is mutated and which test suites run on it, and runs the suites, fastest first.
//!
//! Each caught mutant is recorded immediately, so that an interrupted run can resume.

use crate::list::Mutant;
use crate::runner::SuiteRunner;
use crate::workspace::Workspace;
use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;

/// A test program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Target {
    /// The unit tests of the package with this name.
    Units(&'static str),
    /// A package, and the name of one of its test targets.
    Test(&'static str, &'static str),
}

/// A group of tests from one test program.
pub struct Suite {
    /// The name for `--suites`.
    pub name: &'static str,
    /// The description in the report.
    pub description: &'static str,
    /// The test program.
    pub target: Target,
    /// The filters that select the tests.
    pub arguments: &'static [&'static str],
    /// The CPU time after which a test counts as hanging, which catches the mutant. It is many
    /// times what the tests need on the unmodified code.
    pub timeout_s: u64,
}

/// A set of source files to mutate, with the suites that test them.
pub struct Subject {
    /// The name for `--crate`.
    pub name: &'static str,
    /// The root file of the mutated crate.
    pub root: &'static str,
    /// The files to mutate, as globs for cargo-mutants.
    pub files: &'static [&'static str],
    /// The suites, fastest first.
    pub suites: &'static [Suite],
}

impl Subject {
    /// Returns the files of all subjects in the same crate, which are compiled together.
    pub fn files_of_crate(&self) -> Vec<&'static str> {
        let same = SUBJECTS.iter().filter(|other| other.root == self.root);
        same.flat_map(|other| other.files.iter().copied()).collect()
    }
}

/// All subjects. The first is the default.
pub const SUBJECTS: &[Subject] = &[
    Subject {
        name: "zab",
        root: "src/zab/lib.rs",
        files: &["src/zab/**"],
        suites: ZAB_SUITES,
    },
    Subject {
        name: "verification",
        root: "models/properties/verification/lib.rs",
        files: &["models/properties/verification/**"],
        suites: ZAB_SUITES,
    },
    Subject {
        name: "service",
        root: "src/service/lib.rs",
        files: &["src/service/**"],
        suites: SERVICE_SUITES,
    },
    Subject {
        name: "transport",
        root: "src/peer/lib.rs",
        files: &[
            "src/peer/transport/**",
            "src/peer/encoding.rs",
            "src/peer/identity.rs",
            "src/peer/link_layer.rs",
        ],
        suites: TRANSPORT_SUITES,
    },
    Subject {
        name: "storage",
        root: "src/storage/lib.rs",
        files: &[
            "src/storage/diff.rs",
            "src/storage/epochs.rs",
            "src/storage/format.rs",
            "src/storage/lineage.rs",
            "src/storage/pairing.rs",
            "src/storage/identity.rs",
            "src/storage/purge.rs",
            "src/storage/metadata/mod.rs",
            "src/storage/metadata/writer.rs",
            "src/storage/purge_lock.rs",
            "src/storage/recovery.rs",
            "src/storage/save.rs",
            "src/storage/segment.rs",
            "src/storage/snapshots.rs",
            "src/storage/store.rs",
            "src/storage/writer.rs",
        ],
        suites: STORAGE_SUITES,
    },
    Subject {
        name: "port",
        root: "src/port/lib.rs",
        files: &[
            "src/port/output_queue.rs",
            "src/port/frames.rs",
            "src/port/throttle.rs",
            "src/port/scheduler.rs",
        ],
        suites: PORT_SUITES,
    },
];

const ZAB_TESTS: Target = Target::Test("keepright-zab", "zab");
const ZAB_MODELS: Target = Target::Units("keepright-zab-models");

const TRANSPORT_SUITES: &[Suite] = &[
    Suite {
        name: "units",
        description: "unit tests",
        target: Target::Units("keepright-peer"),
        arguments: &[],
        timeout_s: 30,
    },
    Suite {
        name: "ensembles",
        description: "simulated ensembles that catch up, fail over and use difficult paths",
        target: Target::Units("keepright-simulation"),
        arguments: &[
            "peer_links::catching_up",
            "peer_links::failover",
            "peer_links::paths",
        ],
        timeout_s: 120,
    },
];

const STORAGE_SUITES: &[Suite] = &[
    Suite {
        name: "units",
        description: "unit tests",
        target: Target::Units("keepright-storage"),
        arguments: &[
            "--skip", FAULTS, "--skip", STARTS[0], "--skip", STARTS[1], "--skip", STARTS[2],
            "--skip", STARTS[3], "--skip", STARTS[4], "--skip", STARTS[5], "--skip", STARTS[6],
            "--skip", STARTS[7], "--skip", STARTS[8],
        ],
        timeout_s: 10,
    },
    Suite {
        name: "starts",
        description: "unit tests that recover a directory many times, or that wait",
        target: Target::Units("keepright-storage"),
        arguments: STARTS,
        timeout_s: 20,
    },
    Suite {
        name: "faults",
        description: "I/O errors, power loss and corruption at every position",
        target: Target::Units("keepright-storage"),
        arguments: &[FAULTS],
        timeout_s: 120,
    },
];

const FAULTS: &str = "disk_faults";
const STARTS: &[&str] = &[
    "reported_saves_survive_a_power_loss_at_any_moment",
    "zookeeper_killed_during_a_record_loses_only_that_record",
    "replaced_history_is_never_recovered_even_if_it_was_longer",
    "at_every_save_boundary",
    "idle_writer_commits_the_durable_end",
    "recovery_from_old_epoch_files_can_be_interrupted_at_any_call",
    "log_truncated_at_any_byte_is_recovered_up_to_the_last_complete_record",
    "missing_tail_is_detected_after_a_crash_while_accepting_an_epoch",
    "saves_that_share_a_flush_become_durable_in_order",
];

const PORT_SUITES: &[Suite] = &[Suite {
    name: "units",
    description: "unit tests",
    target: Target::Units("keepright-port"),
    arguments: &[],
    timeout_s: 30,
}];

const SERVICE_SUITES: &[Suite] = &[
    Suite {
        name: "units",
        description: "unit tests",
        target: Target::Units("keepright-service"),
        arguments: &["--skip", LARGE[0], "--skip", LARGE[1], "--skip", LARGE[2]],
        timeout_s: 5,
    },
    Suite {
        name: "large",
        description: "unit tests with many or large inputs",
        target: Target::Units("keepright-service"),
        arguments: LARGE,
        timeout_s: 15,
    },
    Suite {
        name: "counts",
        description: "state counts of the service model",
        target: Target::Test("keepright-model-tests", "models"),
        arguments: &["service_state_counts_are_as_recorded"],
        timeout_s: 300,
    },
];

const LARGE: &[&str] = &[
    "oversized_multi_read",
    "long_listing_shows_the_tree",
    "writes_beyond_the_window",
];

const ZAB_SUITES: &[Suite] = &[
    Suite {
        name: "units",
        description: "unit tests",
        target: Target::Units("keepright-zab"),
        arguments: &[],
        timeout_s: 15,
    },
    Suite {
        name: "tests",
        description: "scenarios in tests/zab",
        target: ZAB_TESTS,
        arguments: &[
            "--skip",
            "history::",
            "--skip",
            "codec::",
            "--skip",
            "symmetry::",
            "--skip",
            "walk::",
            "--skip",
            "random::",
            "--skip",
            "obsolete::",
            "--skip",
            "peer_timers::",
            "--skip",
            MEMBERSHIPS,
            "--skip",
            MESSAGES,
        ],
        timeout_s: 15,
    },
    Suite {
        name: "histories",
        description: "properties of histories in tests/zab",
        target: ZAB_TESTS,
        arguments: &["history::"],
        timeout_s: 60,
    },
    Suite {
        name: "properties",
        description: "message encoding and symmetry in tests/zab",
        target: ZAB_TESTS,
        arguments: &["codec::", "symmetry::"],
        timeout_s: 60,
    },
    Suite {
        name: "counts",
        description: "state counts of small models",
        target: ZAB_MODELS,
        arguments: COUNTS,
        timeout_s: 120,
    },
    Suite {
        name: "witnesses",
        description: "the recorded depth of each invariant's witness",
        target: ZAB_MODELS,
        arguments: &[WITNESSES],
        timeout_s: 60,
    },
    Suite {
        name: "walks",
        description: "random walks and peer timers in tests/zab",
        target: ZAB_TESTS,
        arguments: &["walk::", "--skip", MUTANT_WALKS, "peer_timers::"],
        timeout_s: 60,
    },
    Suite {
        name: "schedules",
        description: "random schedules in virtual time and obsolete messages in tests/zab",
        target: ZAB_TESTS,
        arguments: &["random::", "obsolete::", MEMBERSHIPS, MESSAGES],
        timeout_s: 120,
    },
    Suite {
        name: "mutant-walks",
        description: "random walks of the hand-written mutants in tests/zab",
        target: ZAB_TESTS,
        arguments: &[MUTANT_WALKS],
        timeout_s: 60,
    },
    Suite {
        name: "mutants",
        description: "check mutants, check bugs",
        target: Target::Units("keepright-check"),
        arguments: &[MUTANTS_AND_BUGS],
        timeout_s: 300,
    },
    Suite {
        name: "models",
        description: "the other model tests, with small bounds",
        target: ZAB_MODELS,
        arguments: &[
            "--skip", COUNTS[0], "--skip", COUNTS[1], "--skip", WITNESSES,
        ],
        timeout_s: 900,
    },
    Suite {
        name: "default",
        description: "state counts with the default bounds",
        target: ZAB_MODELS,
        arguments: &["--ignored", "large_recorded_counts_are_correct"],
        timeout_s: 3600,
    },
];

const MUTANTS_AND_BUGS: &str =
    "every_mutant_and_every_bug_is_caught_after_as_many_steps_as_recorded";
const WITNESSES: &str = "every_witness_is_found_after_as_many_steps_as_recorded";
const COUNTS: &[&str] = &[
    "the_numbers_of_states_are_as_recorded",
    "small_recorded_counts_are_correct",
];

const MUTANT_WALKS: &str = "walk::walks_detect_mutants";
const MEMBERSHIPS: &str = "ensemble_recovers_after_random_reconfigurations";
const MESSAGES: &str = "no_well_formed_message_panics";

/// The suite and the test that caught each mutant, by [`Mutant::key`].
pub type Ledger = BTreeMap<String, (String, String)>;

/// Runs the suites on the mutants that the ledger in `file` does not record as caught, with one
/// thread per CPU. Returns the updated ledger.
pub fn test_mutants(
    workspace: &Workspace,
    mutants: &[&Mutant],
    suites: &[&'static Suite],
    file: &Path,
) -> Result<Ledger, String> {
    let ledger = Mutex::new(read(file));
    let write_error = |error| format!("{}: {error}", file.display());
    let writer = OpenOptions::new().create(true).append(true).open(file);
    let writer = writer.map_err(write_error)?;
    let workers = thread::available_parallelism().map_or(1, usize::from);
    for suite in suites {
        let known = locked(&ledger).clone();
        let left = mutants.iter().filter(|mutant| {
            !workspace.unviable.contains(&mutant.id) && !known.contains_key(&mutant.key())
        });
        let left: Vec<_> = left.collect();
        if left.is_empty() {
            break;
        }
        let runner = SuiteRunner::new(workspace, suite)?;
        let next = AtomicUsize::new(0);
        let work = || {
            while let Some(mutant) = left.get(next.fetch_add(1, Relaxed)) {
                let caught = runner.catches(mutant)?;
                let verdict = caught.as_deref().unwrap_or("-");
                println!("{}: {} [{verdict}]", suite.name, mutant.name);
                if let Some(by) = caught {
                    let mut ledger = locked(&ledger);
                    writeln!(&writer, "{}\t{}\t{by}", mutant.key(), suite.name)
                        .map_err(write_error)?;
                    ledger.insert(mutant.key(), (suite.name.to_owned(), by));
                }
            }
            Ok(())
        };
        let results: Vec<Result<(), String>> = thread::scope(|scope| {
            let workers: Vec<_> = (0..workers).map(|_| scope.spawn(work)).collect();
            let ended = workers.into_iter().map(|worker| worker.join());
            ended
                .map(|end| end.unwrap_or_else(|_| Err("a worker panicked".to_owned())))
                .collect()
        });
        results.into_iter().collect::<Result<(), _>>()?;
        println!("{}: {} mutants tested", suite.name, left.len());
    }
    let ledger = locked(&ledger).clone();
    Ok(ledger)
}

/// Locks a mutex, even if it is poisoned.
pub fn locked<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

fn read(file: &Path) -> Ledger {
    let text = fs::read_to_string(file).unwrap_or_default();
    let lines = text.lines().filter_map(|line| {
        let mut fields = line.split('\t').map(str::to_owned);
        Some((fields.next()?, (fields.next()?, fields.next()?)))
    });
    lines.collect()
}
