//! Checks that shared URLs still reproduce their bugs, and that the page's requests work.

use super::step::Step;
use super::*;
use keepright_engine::search::engine::{self, Limits};
use keepright_types::ServerId;
use keepright_zab::State;
use std::fmt::Write as _;

fn scenario(name: &str) -> &'static Scenario {
    let mut all = scenario::all().iter();
    all.find(|scenario| scenario.name == name)
        .expect("the scenario exists")
}

fn playground() -> Playground {
    Playground::new(include_str!("../../../../spec/invariants.toml")).expect("valid TOML")
}

/// Sends a request as the page does, and returns the response.
fn send(playground: &Playground, request: &Value) -> Value {
    let response = playground.respond(&request.to_string());
    serde_json::from_str(&response).expect("JSON")
}

/// Returns whether the recorded steps of a bug violate its invariant exactly at the last step.
fn reproduces(scenario: &'static Scenario) -> bool {
    let steps = step::read(scenario.counterexample()).expect("valid steps");
    let mut run = Run::of(scenario);
    run.replay(&steps).is_ok()
        && run.frames.iter().position(|it| !it.violated.is_empty()) == Some(steps.len())
}

#[test]
fn recorded_steps_violate_the_invariant_exactly_at_the_last_step() {
    for scenario in scenario::all().iter().filter(|it| it.mutant.is_some()) {
        let name = scenario.name;
        let hint = "cargo test -p keepright-zab-models --lib playground -- --ignored";
        assert!(reproduces(scenario), "{name}: regenerate the steps: {hint}");
        let bug = scenario.bug.expect("a mutant belongs to a bug");
        assert!(!bug.happened.is_empty(), "{name}: `happened` is empty");
        assert!(!bug.decision.is_empty(), "{name}: `decision` is empty");
    }
}

/// Searches for a new counterexample of each bug whose recorded steps no longer reproduce it.
#[test]
#[ignore = "writes models/zab/src/playground/steps.txt"]
fn regenerate_recorded_steps() {
    let mut text = String::new();
    for scenario in scenario::all() {
        let Some(case) = scenario.mutant else {
            continue;
        };
        let name = case.name;
        if reproduces(scenario) {
            let _ = writeln!(text, "{name} {}", scenario.counterexample());
            continue;
        }
        let model = case.environment();
        let outcome = engine::search(&model, Limits::none(2), &Progress::default());
        let path = outcome.path(&model, &outcome.discoveries[0]);
        let mut run = Run::of(scenario);
        if path.init_index > 0 {
            run.replay(&[Step::Initial(path.init_index)])
                .expect("the initial state exists");
        }
        let actions = path.steps.into_iter().map(|step| step.action);
        if let Err(error) = run.append_actions(actions) {
            panic!("{name}: {error}");
        }
        let _ = writeln!(text, "{name} {}", step::write(&run.steps(1)));
    }
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/src/playground/steps.txt");
    std::fs::write(file, text).expect("the file is writable");
}

#[test]
fn fault_free_run_elects_a_leader_and_commits_a_write() {
    for name in ["zab", "slow-disks"] {
        let mut run = Run::of(scenario(name));
        fault_free::steps(&mut run);
        let serving = |run: &Run| {
            let world = &run.last().world;
            let states = world.ids().map(|id| world.server(id).get().state.as_ref());
            states
                .map(|state| state.is_some_and(State::serving))
                .collect::<Vec<_>>()
        };
        assert_eq!(serving(&run), [true; 3], "{name}");
        let write = |run: &mut Run| {
            let local_actions = run.local_actions(run.last()).into_iter();
            let mut writes =
                local_actions.filter(|act| matches!(act, crate::bounded::model::Action::Write(_)));
            let write = Step::Local(writes.next().expect("a leader exists"));
            run.push(write).expect("the write is enabled");
            fault_free::steps(run);
        };
        write(&mut run);
        assert_eq!(run.last().world.record.get().delivered.len(), 1, "{name}");
        // Crash the leader, then disconnect the other two servers.
        for steps in ["c3", "k1-2"] {
            let steps = step::read(steps).expect("a step");
            run.push(steps[0]).expect("the fault is enabled");
            fault_free::steps(&mut run);
        }
        let steps = step::read("m1-2.r3").expect("steps");
        for step in steps {
            run.push(step).expect("the repair is enabled");
        }
        fault_free::steps(&mut run);
        assert_eq!(serving(&run), [true; 3], "{name}");
        write(&mut run);
        assert_eq!(run.last().world.record.get().delivered.len(), 2, "{name}");
        assert!(run.last().violated.is_empty());
        // Replaying the encoded steps gives the same result.
        let text = step::write(&run.steps(1));
        let mut again = Run::of(scenario(name));
        again
            .replay(&step::read(&text).expect("steps"))
            .expect("the same steps");
        assert!(again.last().world.record.get() == run.last().world.record.get());
    }
}

#[test]
fn search_continues_from_the_end_of_a_run() {
    let playground = playground();
    // The first five steps to ZOOKEEPER-962; the search finds the rest.
    let steps = scenario("zk962").counterexample().split('.').take(5);
    let steps = steps.collect::<Vec<_>>().join(".");
    let request = json!({ "type": "search", "scenario": "zk962", "steps": steps });
    let found = send(&playground, &request);
    let rest = found["steps"].as_str().expect("a path");
    let steps = format!("{steps}.{rest}");
    let request = json!({ "type": "view", "scenario": "zk962", "steps": steps, "position": 1000 });
    let view = send(&playground, &request);
    let last = view["steps"].as_array().and_then(|steps| steps.last());
    assert!(last.expect("a step")["violations"][0]["why"].is_string());
}

#[test]
fn search_solves_the_last_lesson() {
    let request = json!({ "type": "search", "scenario": "lose-a-write", "steps": "w3" });
    let found = send(&playground(), &request);
    assert!(found["steps"].is_string(), "{found}");
}

#[test]
fn random_walk_is_reproducible_and_violates_no_invariant() {
    let playground = playground();
    for seed in 0..5 {
        let request = json!({ "type": "random", "scenario": "slow-disks", "steps": "", "seed": seed, "count": 150 });
        let steps = send(&playground, &request);
        assert_eq!(steps, send(&playground, &request));
        let steps = steps["steps"].as_str().expect("steps");
        assert_eq!(
            steps.split('.').count(),
            150,
            "it ended in a violation: {steps}"
        );
    }
}

#[test]
fn invalid_steps_are_rejected_with_a_reason() {
    let playground = playground();
    for (scenario, steps, error) in [
        ("zab", "d999", "step 1, d999: no such message is in flight"),
        ("zab", "w1", "step 1, w1: this step is not enabled"),
        (
            "zab",
            "k1-1",
            "step 1, k1-1: there is no link between servers 1 and 1",
        ),
        ("zab", "c9", "step 1, c9: this step is not enabled"),
        ("zab", "u9", "step 1, u9: this step is not enabled"),
        ("zab", "u1", "step 1, u1: this step is not enabled"),
        ("zab", "?", "invalid step \"?\""),
        ("zab", "d0", "step 1, d0: no such message is in flight"),
        ("zab", "r1-1-1-1-99999", "invalid step \"r1-1-1-1-99999\""),
        ("zkx", "", "unknown scenario \"zkx\""),
    ] {
        let request =
            json!({ "type": "view", "scenario": scenario, "steps": steps, "position": 0 });
        assert_eq!(send(&playground, &request)["error"], error);
    }
}

#[test]
fn the_view_marks_steps_without_effect_and_draws_dropped_messages() {
    let playground = playground();
    let view = |steps: &str| {
        let request =
            json!({ "type": "view", "scenario": "zk962", "steps": steps, "position": 99 });
        send(&playground, &request)
    };
    // The follower's first message arrives twice, and the leader's response is dropped.
    let repeated = view("e1-1.e2-1.d1.d1");
    assert_eq!(repeated["steps"][3]["idle"], false);
    assert_eq!(repeated["steps"][4]["idle"], true);
    let dropped = view("e1-1.e2-1.d1.x2.d1");
    let strip = |number: &str| {
        dropped["diagram"]["strips"][number]
            .as_str()
            .expect("a strip")
    };
    assert!(strip("3").contains(">FollowerInfo") && !strip("3").contains("'lost'"));
    assert!(strip("4").contains("'lost'") && strip("4").contains(">NewEpoch 1<"));
    assert_eq!(dropped["steps"][4]["idle"], false);
}

/// Returns whether one of the methods `names` is `target` or calls it, possibly through others.
fn leads_to(mut names: Vec<&str>, target: &str) -> bool {
    let mut index = 0;
    while index < names.len() && !names.contains(&target) {
        if let Some(source::Method { text, lines, .. }) = source::find(names[index]) {
            let lines = text.lines().take(lines.end).skip(lines.start);
            let members = lines.flat_map(|line| line.split('.').skip(1));
            for (name, _) in members.filter_map(|member| member.split_once('(')) {
                names.extend((!names.contains(&name)).then_some(name));
            }
        }
        index += 1;
    }
    names.contains(&target)
}

#[test]
fn lessons_make_true_claims_and_link_to_their_handlers() {
    let mut failures = Vec::new();
    for lesson in lesson::all() {
        let played = script::start(scenario(&lesson.name))
            .and_then(|mut run| Ok((script::play(&mut run, lesson)?, run)));
        let Ok((ends, run)) = played.map_err(|error| failures.push(error.to_string())) else {
            continue;
        };
        let mut first = 1;
        for (step, last) in lesson.steps.iter().zip(ends) {
            let text = &step.text;
            assert!(!step.claims.is_empty(), "no claims: {text}");
            assert!(!text.contains(". "), "more than one sentence: {text}");
            assert_eq!(step.hint.is_some(), lesson.challenge.is_some(), "{text}");
            let frames = run.frames[first..=last].iter();
            let actions = frames.filter_map(|frame| frame.transition.as_ref()?.action);
            let mut handlers = Vec::from_iter(actions.filter_map(source::handler));
            // The save of a write completes in the same step.
            handlers.extend(handlers.contains(&"on_propose").then_some("on_saved"));
            handlers.push("run_election"); // It ends every step.
            for name in handlers.iter().chain([&step.handler.as_str()]) {
                assert!(source::find(name).is_some(), "the actor has no {name}");
            }
            assert!(leads_to(handlers, &step.handler), "wrong handler: {text}");
            first = last + 1;
        }
        let violation = run.frames.iter().position(|it| !it.violated.is_empty());
        let expected = lesson.challenge.as_ref().map(|_| run.frames.len() - 1);
        assert_eq!(violation, expected, "{}", lesson.name);
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

#[test]
fn the_introduction_links_to_all_lessons_and_quotes_the_transcripts() {
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let read = |path: &str| std::fs::read_to_string(root.join(path)).expect(path);
    let page = read("docs/src/zab.md");
    let appendix = read("docs/src/transcripts.md");
    for lesson in lesson::all() {
        let link = format!("playground/index.html#{})", lesson.name);
        assert!(page.contains(&link), "no link to {link}");
    }
    let mut transcripts = Vec::new();
    for entry in std::fs::read_dir(root.join("tests/transcripts")).unwrap() {
        let path = format!("tests/transcripts/{}", entry.unwrap().file_name().display());
        if path.ends_with(".txt") {
            assert!(
                page.contains(&path) && appendix.contains(&path),
                "no link to {path}"
            );
            transcripts.push(read(&path));
        }
    }
    for block in page.split("```text").skip(1) {
        let (quote, _) = block.split_once("```").expect("the block ends");
        let is_source = |transcript: &String| {
            let mut lines = transcript.lines();
            quote
                .trim()
                .lines()
                .all(|quoted| lines.any(|line| line.trim() == quoted.trim()))
        };
        assert!(
            transcripts.iter().any(is_source),
            "no transcript has these lines:{quote}"
        );
    }
}

#[test]
fn ensembles_of_each_size_recover_from_repeated_restarts() {
    for scenario in scenario::all()
        .iter()
        .filter(|it| it.name.starts_with("zab"))
    {
        let mut run = Run::of(scenario);
        // After the second restart, the peers only repeat messages that they have sent before.
        for steps in ["", "c1.r1", "c1.r1"] {
            for step in step::read(steps).expect("steps") {
                run.push(step).expect("the step is enabled");
            }
            fault_free::steps(&mut run);
            let world = &run.last().world;
            let serves = |id| world.state(id).is_some_and(State::serving);
            assert!(world.ids().all(serves), "{}: {world:?}", scenario.name);
        }
    }
}

#[test]
fn only_server_with_links_to_a_quorum_is_elected() {
    let mut run = Run::of(scenario("zab-5"));
    let cuts = step::read("k2-3.k2-4.k2-5.k3-4.k3-5.k4-5").expect("steps");
    run.replay(&cuts).expect("the links exist");
    fault_free::steps(&mut run);
    let world = &run.last().world;
    assert!(
        world
            .ids()
            .all(|id| world.state(id).is_some_and(State::serving))
    );
}

/// The timeout of a prospective leader starts its penalty.
#[test]
fn next_steps_of_a_failed_leader_have_an_encoding() {
    let mut run = Run::of(scenario("zab"));
    let leads = |run: &Run| {
        run.last()
            .world
            .state(ServerId(3))
            .is_some_and(State::is_leading)
    };
    fault_free::until(&mut run, &leads);
    let text = format!("{}.t3.g3-0", step::write(&run.steps(1)));
    run.replay(&step::read(&text).expect("steps"))
        .expect("the steps are enabled");
    assert_eq!(step::write(&run.steps(1)), text);
}
