//! Searches by several members, all in this process: what they find does not depend on how many they are.

use super::connect::Greeting;
use super::{Hosts, Member, connect, members};
use search::engine::{self, End, Expand, Keep, Limits, Outcome, Progress, Trail};
use search::team::{Failure, Team};
use stateright::{Model, Property};
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Duration;
use timely_communication::Config;

/// Numbers below a limit: each leads to two others, and most are reached in many ways.
#[derive(Clone, Copy)]
struct Numbers {
    below: u64,
    forbidden: u64,
}

const ALL: u64 = 60_000;

/// All of them allowed.
const FREE: Numbers = Numbers {
    below: ALL,
    forbidden: ALL,
};

impl Model for Numbers {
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

impl Expand for Numbers {
    type Memory = ();

    fn pack(&self, states: &[u64]) -> Option<Vec<u8>> {
        let bytes = states.iter().flat_map(|state| state.to_le_bytes());
        Some(bytes.collect())
    }

    fn unpack(&self, bytes: &[u8]) -> Option<Vec<u64>> {
        let (words, _) = bytes.as_chunks::<8>();
        Some(words.iter().map(|word| u64::from_le_bytes(*word)).collect())
    }

    /// Of some and not of others, so that both forms wait side by side.
    fn numbers(&self, states: &[u64]) -> Option<Vec<u32>> {
        let numbers = states.iter().map(|state| *state as u32);
        (states.len() % 2 == 1).then(|| numbers.collect())
    }

    fn numbered(&self, numbers: &[u32]) -> Vec<u64> {
        numbers.iter().copied().map(u64::from).collect()
    }
}

/// What is told of a search.
#[derive(Debug, PartialEq)]
struct Told {
    distinct: usize,
    generated: usize,
    depth: usize,
    end: End,
    paths: Vec<(&'static str, usize, Vec<u64>)>,
}

impl Told {
    fn of(model: &Numbers, outcome: &Outcome) -> Self {
        let paths = outcome.discoveries.iter().map(|found| {
            let steps = match outcome.knows_way(found) {
                true => outcome.path(model, found).steps,
                false => Vec::new(),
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

fn team(count: usize) -> Vec<&'static Member> {
    let (builders, _) = Config::Process(count).try_build().expect("threads");
    let members = members(builders, count, &Arc::default()).expect("threads");
    members
        .into_iter()
        .map(|member| &*Box::leak(Box::new(member)))
        .collect()
}

/// What each of so many members finds within limits.
fn search_together(count: usize, model: Numbers, limits: Limits) -> Told {
    let searches = team(count).into_iter().map(|member| {
        thread::spawn(move || {
            let team = Some(member as &'static dyn Team);
            let outcome = engine::search(&model, Limits { team, ..limits }, &Progress::default());
            Told::of(&model, &outcome)
        })
    });
    let searches: Vec<_> = searches.collect();
    let told = searches
        .into_iter()
        .map(|search| search.join().expect("no panic"));
    let told: Vec<Told> = told.collect();
    assert!(
        told.iter().all(|other| *other == told[0]),
        "{count}: {told:?}"
    );
    told.into_iter().next().expect("at least one")
}

#[test]
fn what_is_found_does_not_depend_on_how_many_search() {
    for forbidden in [ALL, 3_456] {
        let model = Numbers { forbidden, ..FREE };
        let told = |count| search_together(count, model, Limits::none_in_tests(2));
        let alone = told(1);
        let known = engine::search(&model, Limits::none_in_tests(1), &Progress::default());
        assert_eq!(
            (alone.distinct, alone.generated, alone.depth),
            (known.distinct, known.generated, known.depth)
        );
        let lengths = |told: &Told| {
            told.paths
                .iter()
                .map(|(name, depth, steps)| (*name, *depth, steps.len()))
                .collect::<Vec<_>>()
        };
        assert_eq!(lengths(&alone), lengths(&Told::of(&model, &known)));
        assert_eq!(
            alone.end,
            if forbidden == ALL {
                End::Complete
            } else {
                End::Violation
            }
        );
        for count in [2, 3, 4, 8] {
            assert_eq!(told(count), alone, "{count} members");
        }
    }
}

#[test]
fn a_way_that_was_forgotten_is_found_by_a_second_search() {
    let model = Numbers {
        forbidden: 53, // At a depth where most are known.
        ..FREE
    };
    let all = Limits::none_in_tests(2);
    let few = Limits {
        ways_within: 1_000,
        ..all
    };
    let alone = |limits| engine::search(&model, limits, &Progress::default());
    let (known, again) = (alone(all), alone(few));
    assert!(known.distinct > 10_000, "so many that it has forgotten");
    assert_eq!(Told::of(&model, &again), Told::of(&model, &known));
    for count in [1, 3] {
        let told = search_together(count, model, few);
        assert!(told.paths.iter().all(|(.., steps)| !steps.is_empty()));
        assert_eq!(told, search_together(count, model, all), "{count} members");
    }
}

#[test]
fn a_search_that_was_stopped_goes_on_and_finds_the_same() {
    // Once with what came before each state, and once without.
    for (count, ways_within) in [(1, 1_000), (3, 1_000), (3, usize::MAX)] {
        let common = Limits {
            ways_within,
            ..Limits::none_in_tests(2)
        };
        let expected = search_together(count, FREE, common);
        let directory = tempfile::tempdir().expect("a directory");
        let directory: &'static Path = Box::leak(directory.keep().into_boxed_path());
        let keep = |resume| {
            Some(Keep {
                directory,
                every: Duration::ZERO,
                resume,
                what: "numbers",
            })
        };
        let stopped = Limits {
            max_states: Some(expected.distinct / 2),
            keep: keep(false),
            ..common
        };
        assert_eq!(search_together(count, FREE, stopped).end, End::Stopped);
        let kept = Trail::all_in(directory);
        let [trail] = &*Vec::from_iter(&kept) else {
            panic!("one level of one search: {kept:?}");
        };
        assert_eq!((&*trail.what, trail.processes), ("numbers", count));
        assert!(trail.depth > 1, "{trail:?}");
        // It is called the same, but leads elsewhere.
        let others = Numbers {
            below: ALL - 1,
            ..FREE
        };
        let resumed = Limits {
            keep: keep(true),
            ..common
        };
        assert_eq!(search_together(count, others, resumed).end, End::Failed);
        let files = std::fs::read_dir(directory).expect("readable").count();
        assert_eq!(files, 1, "one search is kept");
        let resumed = Limits {
            keep: keep(true),
            ..common
        };
        assert_eq!(search_together(count, FREE, resumed), expected);
        let left = std::fs::read_dir(directory).expect("readable").count();
        assert_eq!(left, 0, "what is finished is not kept");
        std::fs::remove_dir(directory).expect("it is empty");
    }
}

#[test]
fn states_that_are_put_aside_are_explored_in_their_turn() {
    let directory = tempfile::tempdir().expect("a directory");
    let directory: &'static Path = Box::leak(directory.keep().into_boxed_path());
    let few = Limits {
        slab: 32, // So that only some thousand states are in memory.
        ..Limits::none_in_tests(1)
    };
    let spill = Some(directory);
    let model = Numbers {
        below: 3 * ALL,
        forbidden: 3 * ALL,
    };
    let alone = |limits| {
        Told::of(
            &model,
            &engine::search(&model, limits, &Progress::default()),
        )
    };
    assert_eq!(alone(Limits { spill, ..few }), alone(few));
    let expected = search_together(2, model, few);
    assert_eq!(search_together(2, model, Limits { spill, ..few }), expected);
    let missing: &'static Path = Box::leak(directory.join("missing").into_boxed_path());
    let spill = Some(missing);
    assert_eq!(alone(Limits { spill, ..few }).end, End::Failed);
    std::fs::remove_dir(directory).expect("nothing is left in it");
}

#[test]
fn nobody_goes_on_from_a_damaged_file() {
    let directory = tempfile::tempdir().expect("a directory");
    let directory: &'static Path = Box::leak(directory.keep().into_boxed_path());
    let limits = |resume| Limits {
        max_states: Some(ALL as usize / 2),
        keep: Some(Keep {
            directory,
            every: Duration::ZERO,
            resume,
            what: "numbers",
        }),
        ..Limits::none_in_tests(1)
    };
    assert_eq!(search_together(1, FREE, limits(false)).end, End::Stopped);
    let search = std::fs::read_dir(directory).expect("readable").next();
    let search = search.expect("one search").expect("readable").path();
    let file = std::fs::read_dir(search).expect("readable").next();
    let file = file.expect("one level").expect("readable").path();
    let mut bytes = std::fs::read(&file).expect("readable");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&file, bytes).expect("writable");
    assert_eq!(search_together(1, FREE, limits(true)).end, End::Failed);
    std::fs::remove_dir_all(directory).expect("removable");
}

#[test]
fn who_gives_up_tells_the_others_why() {
    let [first, second] = team(2)[..] else {
        panic!("there are two");
    };
    let gives_up = thread::spawn(|| second.give_up(&Failure("the disk is full".to_owned())));
    let why = Failure("process 1 has given up: the disk is full".to_owned());
    assert_eq!(first.exchange(vec![vec![7]; 2]), Err(why));
    gives_up.join().expect("no panic");
}

/// Free ports on this machine, as hosts.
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
    let hosts = hosts(3);
    let meet = |index| {
        let hosts = hosts.clone();
        thread::spawn(move || connect(&hosts, index, 7, &mut || Ok(())).expect("they meet"))
    };
    let members: Vec<_> = (0..3).map(meet).collect();
    let members: Vec<Member> = members
        .into_iter()
        .map(|member| member.join().expect("no panic"))
        .collect();
    let exchanged = thread::scope(|scope| {
        let calls: Vec<_> = members
            .iter()
            .map(|member| {
                let index = member.index() as u64;
                // More than a buffer holds.
                let words = (0..3).map(|to| vec![10 * index + to; 300_000]).collect();
                scope.spawn(move || member.exchange(words))
            })
            .collect();
        calls
            .into_iter()
            .map(|call| call.join().expect("no panic").expect("all are there"))
            .collect::<Vec<_>>()
    });
    for (index, answers) in (0..).zip(exchanged) {
        let first: Vec<u64> = answers.iter().map(|words| words[0]).collect();
        assert_eq!(first, [index, 10 + index, 20 + index]);
        assert!(answers.iter().all(|words| words.len() == 300_000));
    }
}

#[test]
fn who_searches_something_else_is_told() {
    let hosts = hosts(2);
    let meet = |index: usize| {
        let hosts = hosts.clone();
        thread::spawn(move || connect(&hosts, index, index as u64, &mut || Ok(())).map(drop))
    };
    let (first, second) = (meet(0), meet(1));
    let told = second
        .join()
        .expect("no panic")
        .expect_err("another purpose");
    assert!(told.contains("searches something else"), "{told}");
    assert!(first.join().expect("no panic").is_err());
}

#[test]
fn who_has_gone_is_named_and_nobody_waits_for_it() {
    let hosts = hosts(2);
    let waits = {
        let hosts = hosts.clone();
        thread::spawn(move || connect(&hosts, 0, 7, &mut || Ok(())).expect("they meet"))
    };
    // Another process that greets, and goes.
    let mut stream = loop {
        match std::net::TcpStream::connect(hosts.address(0)) {
            Ok(stream) => break stream,
            Err(_) => thread::yield_now(),
        }
    };
    let greeting = Greeting {
        purpose: 7,
        index: 1,
        count: 2,
    };
    greeting.exchange(&mut stream).expect("a greeting");
    // A machine that has lost its power closes nothing.
    let is_watched = socket2::SockRef::from(&stream).keepalive();
    assert!(is_watched.expect("it is a socket"));
    let member = waits.join().expect("no panic");
    drop(stream);
    let lost = member
        .exchange(vec![Vec::new(); 2])
        .expect_err("nobody answers");
    assert!(
        lost.0
            .contains(&format!("process 1 at {}", hosts.address(1))),
        "{lost:?}"
    );
}
