//! Runs the suites on each mutant, the cheapest first, until one fails.
//!
//! What is caught is written down at once, so that an interrupted run goes on where it was. What it must never do: take a
//! mutant for caught by a suite that fails without any.

use crate::list::Mutant;
use crate::tree::Tree;
use crate::trial::Trial;
use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;

/// Tests of one target that judge together.
pub struct Suite {
    pub name: &'static str,
    pub about: &'static str,
    pub target: &'static str,
    pub arguments: &'static [&'static str],
    /// Seconds of processor time after which any of its tests hangs, which is a failure: many times what they take without any mutant.
    pub patience: u64,
}

/// A part of the repository that is mutated, with those who judge it.
pub struct Subject {
    /// As the command line has it.
    pub name: &'static str,
    pub package: &'static str,
    /// The root of its crate.
    pub root: &'static str,
    /// The sources that are changed, as cargo-mutants takes them.
    pub files: &'static [&'static str],
    /// Cheapest first.
    pub suites: &'static [Suite],
}

impl Subject {
    /// The sources of all that is mutated in the same crate: they are compiled together.
    pub fn files_of_crate(&self) -> Vec<&'static str> {
        let same = SUBJECTS.iter().filter(|other| other.root == self.root);
        same.flat_map(|other| other.files.iter().copied()).collect()
    }
}

/// What can be mutated; the first is, if nothing else is said.
pub const SUBJECTS: &[Subject] = &[
    Subject {
        name: "zab",
        package: "keepright-zab",
        root: "src/zab/lib.rs",
        files: &["src/zab/**"],
        suites: OF_ZAB,
    },
    Subject {
        name: "verification",
        // The integration tests of the protocol exercise this crate.
        package: "keepright-zab",
        root: "models/verification/lib.rs",
        files: &["models/verification/**"],
        suites: OF_ZAB,
    },
    Subject {
        name: "service",
        package: "keepright-service",
        root: "src/service/lib.rs",
        files: &["src/service/**"],
        suites: OF_SERVICE,
    },
    Subject {
        name: "transport",
        package: "keepright-peer",
        root: "src/peer/lib.rs",
        files: &[
            "src/peer/transport/**",
            "src/peer/link_layer/mod.rs",
            "src/peer/link_layer/leader_loss.rs",
            "src/peer/link_layer/send_filter.rs",
            "src/peer/link_layer/timeout_extension.rs",
            "src/peer/link_layer/gap_repair.rs",
            "src/peer/resend.rs",
        ],
        suites: OF_TRANSPORT,
    },
    Subject {
        name: "channel",
        package: "keepright-peer",
        root: "src/peer/lib.rs",
        files: &["src/peer/channel/**"],
        suites: OF_CHANNEL,
    },
    Subject {
        name: "storage",
        package: "keepright-storage",
        root: "src/storage/lib.rs",
        files: &[
            "src/storage/diff.rs",
            "src/storage/flushed.rs",
            "src/storage/format.rs",
            "src/storage/lineage.rs",
            "src/storage/pairing.rs",
            "src/storage/identity.rs",
            "src/storage/purge.rs",
            "src/storage/high_water.rs",
            "src/storage/purge_lock.rs",
            "src/storage/recovery.rs",
            "src/storage/save.rs",
            "src/storage/segment.rs",
            "src/storage/snapshots.rs",
            "src/storage/store.rs",
            "src/storage/writer.rs",
        ],
        suites: OF_STORAGE,
    },
    Subject {
        name: "port",
        package: "keepright-port",
        root: "src/port/lib.rs",
        files: &[
            "src/port/output_queue.rs",
            "src/port/frames.rs",
            "src/port/throttle.rs",
            "src/port/scheduler.rs",
        ],
        suites: OF_PORT,
    },
];

/// The test program of the models.
pub const OF_MODELS: &str = "lib checker";

const OF_TRANSPORT: &[Suite] = &[
    Suite {
        name: "units",
        about: "unit tests of the same files",
        target: "lib peer",
        arguments: &[
            "transport::",
            "link_layer::",
            "resend::",
            "--skip",
            FLOODS[0],
            "--skip",
            FLOODS[1],
            "--skip",
            FLOODS[2],
            "--skip",
            FLOODS[3],
        ],
        patience: 10,
    },
    Suite {
        name: "floods",
        about: "those unit tests that send very much",
        target: "lib peer",
        arguments: FLOODS,
        patience: 30,
    },
    Suite {
        name: "edge",
        about: "simulated ensembles that catch up and fail over",
        target: "lib simulation",
        arguments: &["peer_links::catching_up", "peer_links::failover"],
        patience: 120,
    },
];

const FLOODS: &[&str] = &[
    "the_latest_messages_are_remembered",
    "non_members_cannot_fill_memory_with_endless_messages",
    "a_message_of_50_mb_arrives_whole",
    "thousands_of_messages_of_two_fragments",
];

const OF_CHANNEL: &[Suite] = &[
    Suite {
        name: "units",
        about: "unit tests of the same files",
        target: "lib peer",
        arguments: &[
            "channel::",
            "certificates_that_replace",
            "--skip",
            LONG[0],
            "--skip",
            LONG[1],
            "--skip",
            LONG[2],
        ],
        patience: 10,
    },
    Suite {
        name: "long",
        about: "those unit tests that make hundreds of handshakes",
        target: "lib peer",
        arguments: LONG,
        patience: 60,
    },
];

const LONG: &[&str] = &[
    "unauthenticated_handshakes_use_bounded_resources_and_block_no_member",
    "handshakes_bear_loss",
    "keys_are_renewed_and_rotated_without_losing_a_heartbeat",
];

const OF_STORAGE: &[Suite] = &[
    Suite {
        name: "units",
        about: "unit tests of the same files",
        target: "lib storage",
        arguments: &[
            "--skip", FAULTS, "--skip", STARTS[0], "--skip", STARTS[1], "--skip", STARTS[2],
            "--skip", STARTS[3], "--skip", STARTS[4], "--skip", STARTS[5], "--skip", STARTS[6],
            "--skip", STARTS[7],
        ],
        patience: 10,
    },
    Suite {
        name: "starts",
        about: "those unit tests that start servers dozens of times, or wait",
        target: "lib storage",
        arguments: STARTS,
        patience: 20,
    },
    Suite {
        name: "faults",
        about: "whatever call of the disk fails, wherever the power is cut, whatever byte changes",
        target: "lib storage",
        arguments: &[FAULTS],
        patience: 120,
    },
];

const FAULTS: &str = "disk_faults";
const STARTS: &[&str] = &[
    "reported_saves_survive_a_power_loss_at_any_moment",
    "zookeeper_killed_during_a_record_loses_only_that_record",
    "replaced_history_is_never_recovered_even_if_it_was_longer",
    "at_every_save_boundary",
    "idle_writer_updates_the_high_water_mark",
    "recovery_from_old_epoch_files_can_be_interrupted_at_any_call",
    "log_truncated_at_any_byte_is_recovered_up_to_the_last_complete_record",
    "missing_tail_is_detected_after_a_crash_while_accepting_an_epoch",
    "saves_that_share_a_flush_become_durable_in_order",
];

const OF_PORT: &[Suite] = &[Suite {
    name: "units",
    about: "unit tests of the same files",
    target: "lib port",
    arguments: &[],
    patience: 30,
}];

const OF_SERVICE: &[Suite] = &[
    Suite {
        name: "units",
        about: "unit tests of the crate",
        target: "lib service",
        arguments: &[
            "--skip", LARGE[0], "--skip", LARGE[1], "--skip", LARGE[2], "--skip", LARGE[3],
            "--skip", LARGE[4],
        ],
        patience: 5,
    },
    Suite {
        name: "large",
        about: "those unit tests that take as long as all the others: many inputs, or large ones",
        target: "lib service",
        arguments: LARGE,
        patience: 15,
    },
    Suite {
        name: "pairs",
        about: "each kind of write, then each kind of request",
        target: OF_MODELS,
        arguments: &["service::tests::pairs"],
        patience: 120,
    },
    Suite {
        name: "counts",
        about: "numbers of states of the model of the service",
        target: OF_MODELS,
        arguments: &[
            "service_state_counts_are_as_recorded",
            "recorded_service_rows_match",
        ],
        patience: 300,
    },
];

const LARGE: &[&str] = &[
    "oversized_multi_read",
    "long_listing_shows_the_tree",
    "writes_beyond_the_window",
    "on_an_unreliable_network",
    "listing_larger_than_64_mib",
];

const OF_ZAB: &[Suite] = &[
    Suite {
        name: "units",
        about: "unit tests of the crate",
        target: "lib zab",
        // A test that wants a panic cannot be used where the first panic decides.
        arguments: &["--skip", "_transaction_panics"],
        patience: 15,
    },
    Suite {
        name: "tests",
        about: "scenarios, tests/zab",
        target: "test zab",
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
        patience: 15,
    },
    Suite {
        name: "histories",
        about: "what holds for any history, tests/zab",
        target: "test zab",
        arguments: &["history::", "--skip", SHOULD_PANIC],
        patience: 60,
    },
    Suite {
        name: "laws",
        about: "what holds for any message and any names of the servers, tests/zab",
        target: "test zab",
        arguments: &["codec::", "symmetry::"],
        patience: 60,
    },
    Suite {
        name: "counts",
        about: "numbers of states of small models",
        target: OF_MODELS,
        arguments: COUNTS,
        patience: 120,
    },
    Suite {
        name: "witnesses",
        about: "what makes the premise of each invariant true, in as many steps as recorded",
        target: OF_MODELS,
        arguments: &[WITNESSES],
        patience: 60,
    },
    Suite {
        name: "walks",
        about: "random walks of the protocol, whom a server listens to, tests/zab",
        target: "test zab",
        arguments: &["walk::walks_reach", "peer_timers::"],
        patience: 60,
    },
    Suite {
        name: "schedules",
        about: "random schedules in virtual time, obsolete messages, tests/zab",
        target: "test zab",
        arguments: &["random::", "obsolete::", MEMBERSHIPS, MESSAGES],
        patience: 120,
    },
    Suite {
        name: "variants",
        about: "random walks of the broken variants, tests/zab",
        target: "test zab",
        arguments: &["walk::walks_detect_mutants"],
        patience: 60,
    },
    Suite {
        name: "mutants",
        about: "check mutants, check bugs",
        target: OF_MODELS,
        arguments: &[FOUND],
        patience: 300,
    },
    Suite {
        name: "models",
        about: "the other tests of the models, in small bounds",
        target: OF_MODELS,
        arguments: &[
            "--skip", COUNTS[0], "--skip", COUNTS[1], "--skip", FOUND, "--skip", WITNESSES,
        ],
        patience: 900,
    },
    Suite {
        name: "default",
        about: "models in their default bounds",
        target: OF_MODELS,
        arguments: &["--ignored"],
        patience: 3600,
    },
];

const FOUND: &str = "every_mutant_and_every_bug_is_caught_after_as_many_steps_as_recorded";
const WITNESSES: &str = "every_witness_is_found_after_as_many_steps_as_recorded";
const COUNTS: &[&str] = &[
    "the_numbers_of_states_are_as_recorded",
    "the_record_is_of_the_default_bounds_and_its_small_counts_are_right",
];

const MEMBERSHIPS: &str = "ensemble_recovers_after_random_reconfigurations";
const MESSAGES: &str = "no_well_formed_message_panics";
const SHOULD_PANIC: &str = "appending_out_of_order_panics";

/// By [`Mutant::key`]: the suite that caught it, and the test if it is known.
pub type Ledger = BTreeMap<String, (String, String)>;

/// Judges the mutants that the ledger in a file does not know as caught, as many at a time as there are processors.
pub fn judge(
    tree: &Tree,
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
            !tree.unviable.contains(&mutant.id) && !known.contains_key(&mutant.key())
        });
        let left: Vec<_> = left.collect();
        if left.is_empty() {
            break;
        }
        let trial = Trial::new(tree, suite)?;
        let next = AtomicUsize::new(0);
        let work = || {
            while let Some(mutant) = left.get(next.fetch_add(1, Relaxed)) {
                let caught = trial.catches(mutant)?;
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
                .map(|end| end.unwrap_or_else(|_| Err("a worker has panicked".to_owned())))
                .collect()
        });
        results.into_iter().collect::<Result<(), _>>()?;
        println!("{}: {} mutants judged", suite.name, left.len());
    }
    let ledger = locked(&ledger).clone();
    Ok(ledger)
}

pub fn locked<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

fn read(file: &Path) -> Ledger {
    let text = fs::read_to_string(file).unwrap_or_default();
    let lines = text.lines().filter_map(|line| {
        let mut words = line.split('\t').map(str::to_owned);
        Some((words.next()?, (words.next()?, words.next()?)))
    });
    lines.collect()
}
