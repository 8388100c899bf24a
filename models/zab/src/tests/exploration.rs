//! Tests of the `explore` module with the models of Zab.

use crate::bounded::bounds::Bounds;
use crate::bounded::catalogue;
use crate::bounded::model::Environment;
use keepright_engine::explore::erased::AnyModel;
use keepright_engine::explore::exploration::Exploration;
use keepright_engine::explore::explorer;
use keepright_engine::explore::progress::LevelSizes;
use keepright_engine::search::engine::{self, Limits, Progress};
use keepright_properties::Mutant;
use serde_json::Value;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

const LIMITS: Limits = Limits::none_in_tests(1);

/// Sends a GET request to the explorer and returns the response body.
fn get(port: u16, path: &str) -> String {
    let connect = || TcpStream::connect((Ipv4Addr::LOCALHOST, port));
    let mut tries = (0..500).map(|_| {
        thread::sleep(Duration::from_millis(10));
        connect()
    });
    let mut stream = tries.find_map(Result::ok).expect("an explorer");
    write!(stream, "GET {path} HTTP/1.0\r\n\r\n").expect("a request");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a response");
    assert!(response.contains(" 200 "), "{path}: {response}");
    let (_, body) = response.split_once("\r\n\r\n").expect("a body");
    body.to_owned()
}

#[test]
fn explorer_serves_the_model_title_steps_and_distinct_states() {
    let zab = catalogue::find("zab").expect("a model of the catalogue");
    let model = zab.unmodified(Bounds::new(3, 1, 0, 0));
    let free = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
    let port = free.local_addr().expect("a port").port();
    drop(free);
    thread::spawn(move || AnyModel::of(model).serve(port));
    assert!(
        get(port, "/stateright").contains(explorer::STEP_LIST_PATCH[1]),
        "stateright's page has changed"
    );
    let status: Value = serde_json::from_str(&get(port, "/.status")).expect("JSON");
    assert_eq!(status["model"], "zab (3,1,0,0)");
    let states: Value = serde_json::from_str(&get(port, "/.states/0")).expect("JSON");
    let states = states.as_array().expect("the states after the first step");
    // A heartbeat does not change the initial state.
    let changes = |it: &&Value| !it["action"].to_string().contains("heartbeat");
    let states = Vec::from_iter(states.iter().filter(changes));
    let texts = states.iter().map(|state| state["state"].to_string());
    let mut texts: Vec<_> = texts.collect();
    assert!(texts.len() > 1 && texts[0].contains("(state "), "{texts:?}");
    texts.sort();
    texts.dedup();
    assert_eq!(texts.len(), states.len(), "the states must be distinct");

    assert!(get(port, "/").contains("Next steps"));
    let walk: Value = serde_json::from_str(&get(port, "/.walk/0/0")).expect("JSON");
    assert_eq!(walk["title"], "zab (3,1,0,0)");
    assert_eq!(walk["steps"].as_array().map(Vec::len), Some(2), "{walk}");
    let next = walk["next"].as_array().expect("the next steps");
    assert!(next.iter().any(|step| step["idle"] == false), "{walk}");
}

#[test]
fn hashed_and_exact_state_counts_agree() {
    for spec in catalogue::ALL {
        // With a write, three empty servers have too many states for an exact comparison.
        let writes = u8::from(spec.setting.name != "fresh");
        let small = [Bounds::new(3, writes, 0, 0), Bounds::new(2, 1, 1, 0)];
        for bounds in small {
            let compared = Box::<dyn Exploration>::from(spec.unmodified(bounds)).compare(LIMITS);
            assert!(compared.agree(), "{}", compared.line());
        }
    }
}

#[test]
fn an_exact_count_reports_a_violation() {
    let case = crate::mutants::cases::all().find(|case| case.name == "no_trunc");
    let model = case.expect("the mutant exists").environment();
    assert!(
        Box::<dyn Exploration>::from(model)
            .compare(LIMITS)
            .has_failed
    );
}

/// Returns the number of states at each depth of a model.
fn level_sizes(model: &str, bounds: Bounds) -> Vec<usize> {
    let setting = catalogue::find(model).expect("a model").setting;
    let environment = Environment::new(setting, bounds, Mutant::Unmodified, &[], false);
    let sizes = Mutex::new(Vec::new());
    let look = |_: &_, depth: usize| {
        let mut sizes = sizes.lock().expect("no thread panics with this lock");
        sizes.resize(depth, 0);
        sizes[depth - 1] += 1;
    };
    engine::search_and_visit(&environment, LIMITS, &Progress::default(), &look);
    sizes.into_inner().expect("no thread panics with this lock")
}

#[test]
fn estimate_of_remaining_states_is_within_a_factor_of_four() {
    for (model, bounds) in [
        ("zab", Bounds::new(3, 1, 1, 0)),
        ("zab", Bounds::new(3, 1, 0, 1)),
        ("ensemble", Bounds::new(3, 0, 0, 1)),
        ("ensemble", Bounds::new(3, 0, 1, 0)),
    ] {
        let sizes = level_sizes(model, bounds);
        let all: usize = sizes.iter().sum();
        let mut levels = LevelSizes::default();
        let mut found = 0;
        let mut estimates = 0;
        for (depth, size) in sizes.iter().enumerate() {
            // At the start of a level, all its states are known and none of the next level.
            found += size;
            levels.record(depth, found);
            let left = (all - found) as f64;
            let next = sizes.get(depth + 1).unwrap_or(&0);
            let estimate = levels.remaining().filter(|_| left > 50.0);
            levels.record(depth, found + next); // At the end of a level, the whole next level is known.
            let Some(estimate) = estimate else { continue };
            estimates += 1;
            assert!(
                *size < sizes[depth - 1],
                "{model} {bounds}, depth {depth}: estimated while the levels still grow"
            );
            let factor = estimate / left;
            let context = format!("{model} {bounds}, depth {depth}: {estimate} for {left}");
            assert!(factor < 4.0 && factor > 0.25, "{context}");
        }
        assert!(estimates >= 2, "{model} {bounds} has too few estimates");
    }
}
