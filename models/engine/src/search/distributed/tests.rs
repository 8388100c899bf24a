//! Tests distributed searches with all members in one process. The results must not depend on the
//! number of members.

use super::connect::Handshake;
use super::{Hosts, Member, connect};
use crate::search::engine::{
    self, CheckpointConfig, CheckpointInfo, End, Expand, Limits, Outcome, Progress,
};
use crate::search::workers::{Failure, WorkerGroup};
use stateright::{Model, Property};
use std::path::Path;
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

/// A model whose states are numbers below a limit. Most are reachable by many paths.
#[derive(Clone, Copy)]
struct NumberModel {
    below: u64,
    forbidden: u64,
}

const ALL: u64 = 60_000;

/// The model without a forbidden state.
const FREE: NumberModel = NumberModel {
    below: ALL,
    forbidden: ALL,
};

impl Model for NumberModel {
    type State = u64;
    type Action = u64;

    fn init_states(&self) -> Vec<u64> {
        vec![1]
    }

    fn actions(&self, _: &u64, actions: &mut Vec<u64>) {
        actions.extend([2, 3, 7]);
    }

    fn next_state(&self, state: &u64, by: u64) -> Option<u64> {
        Some((state * by + by) % self.below)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("allowed", |model: &Self, state| {
                *state / 10 != model.forbidden
            }),
            Property::sometimes("large", |_, state| *state > ALL - 100),
        ]
    }
}

impl Expand for NumberModel {
    type Memory = ();

    fn pack(&self, states: &[u64]) -> Option<Vec<u8>> {
        let bytes = states.iter().flat_map(|state| state.to_le_bytes());
        Some(bytes.collect())
    }

    fn unpack(&self, bytes: &[u8]) -> Option<Vec<u64>> {
        let (words, _) = bytes.as_chunks::<8>();
        Some(words.iter().map(|word| u64::from_le_bytes(*word)).collect())
    }

    /// Encodes only some batches, so that the frontier contains both forms.
    fn numbers(&self, states: &[u64]) -> Option<Vec<u32>> {
        let numbers = states.iter().map(|state| *state as u32);
        (states.len() % 2 == 1).then(|| numbers.collect())
    }

    fn numbered(&self, numbers: &[u32]) -> Vec<u64> {
        numbers.iter().copied().map(u64::from).collect()
    }
}

/// The reported results of a search.
#[derive(Debug, PartialEq)]
struct Report {
    distinct: usize,
    generated: usize,
    depth: usize,
    end: End,
    paths: Vec<(&'static str, usize, Vec<u64>)>,
}

impl Report {
    fn of(model: &NumberModel, outcome: &Outcome) -> Self {
        let paths = outcome.discoveries.iter().map(|found| {
            let steps = if outcome.has_path(found) {
                outcome.path(model, found).steps
            } else {
                Vec::new()
            };
            let steps = steps.into_iter().map(|step| step.state);
            (found.property, found.depth, steps.collect())
        });
        Self {
            distinct: outcome.distinct,
            generated: outcome.generated,
            depth: outcome.depth,
            end: outcome.end,
            paths: paths.collect(),
        }
    }
}

/// Connects `count` members over the loopback interface.
fn workers(count: usize) -> Vec<&'static Member> {
    // Another test could take a port between its selection and its use.
    static PORTS: Mutex<()> = Mutex::new(());
    let _ports = PORTS.lock();
    let hosts = &hosts(count);
    thread::scope(|scope| {
        let join = |index| scope.spawn(move || connect(hosts, index, 7, &mut || Ok(())));
        let threads: Vec<_> = (0..count).map(join).collect();
        let members = threads
            .into_iter()
            .map(|thread| thread.join().unwrap().unwrap());
        members
            .map(|member| &*Box::leak(Box::new(member)))
            .collect()
    })
}

/// Runs a search with `count` members and checks that they all report the same results.
fn search_distributed(count: usize, model: NumberModel, limits: Limits) -> Report {
    let searches = workers(count).into_iter().map(|member| {
        thread::spawn(move || {
            let workers = Some(member as &'static dyn WorkerGroup);
            let outcome =
                engine::search(&model, Limits { workers, ..limits }, &Progress::default());
            Report::of(&model, &outcome)
        })
    });
    let searches: Vec<_> = searches.collect();
    let report = searches
        .into_iter()
        .map(|search| search.join().expect("no panic"));
    let report: Vec<Report> = report.collect();
    assert!(
        report.iter().all(|other| *other == report[0]),
        "{count}: {report:?}"
    );
    report.into_iter().next().expect("at least one")
}

#[test]
fn results_do_not_depend_on_the_number_of_members() {
    for forbidden in [ALL, 3_456] {
        let model = NumberModel { forbidden, ..FREE };
        let report = |count| search_distributed(count, model, Limits::none_in_tests(2));
        let alone = report(1);
        let known = engine::search(&model, Limits::none_in_tests(1), &Progress::default());
        assert_eq!(
            (alone.distinct, alone.generated, alone.depth),
            (known.distinct, known.generated, known.depth)
        );
        let lengths = |report: &Report| {
            report
                .paths
                .iter()
                .map(|(name, depth, steps)| (*name, *depth, steps.len()))
                .collect::<Vec<_>>()
        };
        assert_eq!(lengths(&alone), lengths(&Report::of(&model, &known)));
        assert_eq!(
            alone.end,
            if forbidden == ALL {
                End::Complete
            } else {
                End::Violation
            }
        );
        for count in [2, 3, 4, 8] {
            assert_eq!(report(count), alone, "{count} members");
        }
    }
}

#[test]
fn second_search_recovers_the_path() {
    let model = NumberModel {
        forbidden: 53, // The search reaches this state late.
        ..FREE
    };
    let all = Limits::none_in_tests(2);
    let few = Limits {
        max_states_with_parents: 1_000,
        ..all
    };
    let alone = |limits| engine::search(&model, limits, &Progress::default());
    let known = alone(all);
    let again = alone(few);
    assert!(
        known.distinct > 10_000,
        "the search must have dropped its parents"
    );
    assert_eq!(Report::of(&model, &again), Report::of(&model, &known));
    for count in [1, 3] {
        let report = search_distributed(count, model, few);
        assert!(report.paths.iter().all(|(.., steps)| !steps.is_empty()));
        assert_eq!(
            report,
            search_distributed(count, model, all),
            "{count} members"
        );
    }
}

#[test]
fn resumed_search_finds_the_same_results() {
    // Test with and without recorded parents.
    for (count, max_states_with_parents) in [(1, 1_000), (3, 1_000), (3, usize::MAX)] {
        let common = Limits {
            max_states_with_parents,
            ..Limits::none_in_tests(2)
        };
        let expected = search_distributed(count, FREE, common);
        let directory = tempfile::tempdir().expect("a directory");
        let directory: &'static Path = Box::leak(directory.keep().into_boxed_path());
        let config = |resume| {
            Some(CheckpointConfig {
                directory,
                interval: Duration::ZERO,
                resume,
                description: "numbers",
            })
        };
        let stopped = Limits {
            max_states: Some(expected.distinct / 2),
            checkpoint: config(false),
            ..common
        };
        assert_eq!(search_distributed(count, FREE, stopped).end, End::Stopped);
        let kept = CheckpointInfo::all_in(directory);
        let [checkpoint] = &*Vec::from_iter(&kept) else {
            panic!("one level of one search: {kept:?}");
        };
        assert_eq!(
            (&*checkpoint.description, checkpoint.processes),
            ("numbers", count)
        );
        assert!(checkpoint.depth > 1, "{checkpoint:?}");
        // This model has the same description but different states.
        let others = NumberModel {
            below: ALL - 1,
            ..FREE
        };
        let resumed = Limits {
            checkpoint: config(true),
            ..common
        };
        assert_eq!(search_distributed(count, others, resumed).end, End::Failed);
        let files = std::fs::read_dir(directory).expect("readable").count();
        assert_eq!(files, 1, "one checkpoint exists");
        let resumed = Limits {
            checkpoint: config(true),
            ..common
        };
        assert_eq!(search_distributed(count, FREE, resumed), expected);
        let left = std::fs::read_dir(directory).expect("readable").count();
        assert_eq!(left, 0, "a finished search deletes its checkpoint");
        std::fs::remove_dir(directory).expect("it is empty");
    }
}

#[test]
fn corrupt_checkpoint_is_rejected() {
    let directory = tempfile::tempdir().expect("a directory");
    let directory: &'static Path = Box::leak(directory.keep().into_boxed_path());
    let limits = |resume| Limits {
        max_states: Some(ALL as usize / 2),
        checkpoint: Some(CheckpointConfig {
            directory,
            interval: Duration::ZERO,
            resume,
            description: "numbers",
        }),
        ..Limits::none_in_tests(1)
    };
    assert_eq!(search_distributed(1, FREE, limits(false)).end, End::Stopped);
    let search = std::fs::read_dir(directory).expect("readable").next();
    let search = search.expect("one search").expect("readable").path();
    let file = std::fs::read_dir(search).expect("readable").next();
    let file = file.expect("one level").expect("readable").path();
    let mut bytes = std::fs::read(&file).expect("readable");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&file, bytes).expect("writable");
    assert_eq!(search_distributed(1, FREE, limits(true)).end, End::Failed);
    std::fs::remove_dir_all(directory).expect("removable");
}

#[test]
fn abort_reason_reaches_the_other_processes() {
    let [first, second] = workers(2)[..] else {
        panic!("there are two");
    };
    let aborts = thread::spawn(|| second.abort(&Failure("the disk is full".to_owned())));
    let why = Failure("process 1 aborted: the disk is full".to_owned());
    assert_eq!(first.exchange(vec![vec![7]; 2]), Err(why.clone()));
    first.abort(&why);
    aborts.join().expect("no panic");
}

/// Returns addresses with free ports on the loopback interface.
fn hosts(count: usize) -> Hosts {
    let listeners: Vec<_> = (0..count)
        .map(|_| std::net::TcpListener::bind("127.0.0.1:0").expect("a free port"))
        .collect();
    let addresses = listeners
        .iter()
        .map(|listener| listener.local_addr().expect("bound").to_string());
    Hosts::new(addresses.collect())
}

#[test]
fn processes_meet_over_the_network() {
    let members = workers(3);
    let exchanged = thread::scope(|scope| {
        let calls: Vec<_> = members
            .iter()
            .map(|member| {
                let index = member.index() as u64;
                // The message is larger than a socket buffer.
                let words = (0..3).map(|to| vec![10 * index + to; 300_000]).collect();
                scope.spawn(move || member.exchange(words))
            })
            .collect();
        calls
            .into_iter()
            .map(|call| call.join().expect("no panic").expect("all are there"))
            .collect::<Vec<_>>()
    });
    for (index, responses) in (0..).zip(exchanged) {
        let first: Vec<u64> = responses.iter().map(|words| words[0]).collect();
        assert_eq!(first, [index, 10 + index, 20 + index]);
        assert!(responses.iter().all(|words| words.len() == 300_000));
    }
}

#[test]
fn process_with_a_different_search_is_rejected() {
    let hosts = hosts(2);
    let meet = |index: usize| {
        let hosts = hosts.clone();
        thread::spawn(move || connect(&hosts, index, index as u64, &mut || Ok(())).map(drop))
    };
    let first = meet(0);
    let second = meet(1);
    let error = second
        .join()
        .expect("no panic")
        .expect_err("another purpose");
    assert!(
        error.to_string().contains("runs a different search"),
        "{error}"
    );
    assert!(first.join().expect("no panic").is_err());
}

#[test]
fn disconnected_process_is_reported() {
    let hosts = hosts(2);
    let waits = {
        let hosts = hosts.clone();
        thread::spawn(move || connect(&hosts, 0, 7, &mut || Ok(())).expect("they meet"))
    };
    // Simulate a process that completes the handshake and then disconnects.
    let mut stream = loop {
        match std::net::TcpStream::connect(hosts.address(0)) {
            Ok(stream) => break stream,
            Err(_) => thread::yield_now(),
        }
    };
    let handshake = Handshake {
        purpose: 7,
        index: 1,
        count: 2,
    };
    handshake.exchange(&mut stream).expect("a greeting");
    // Keepalives must be enabled to detect a machine that loses power.
    let is_watched = socket2::SockRef::from(&stream).keepalive();
    assert!(is_watched.expect("it is a socket"));
    let member = waits.join().expect("no panic");
    drop(stream);
    let lost = member
        .exchange(vec![Vec::new(); 2])
        .expect_err("the other process has disconnected");
    assert!(
        lost.0
            .contains(&format!("process 1 at {}", hosts.address(1))),
        "{lost:?}"
    );
}
