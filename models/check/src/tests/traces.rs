//! Tests that the counterexample of every mutant and bug is explained, readable, and can be saved
//! and replayed.

use crate::controls::Controls;
use crate::files;
use crate::registry::{self, all_mutants, find_mutant};
use crate::report::bugs::BugResult;
use crate::report::cases::Search;
use crate::report::list::Filter;
use crate::report::{self, cases, json, list};
use crate::testing::{self, assert_narrow, assert_shows_idle_steps};
use crate::{Cli, Command};
use clap::Parser as _;
use keepright_engine::explore;
use keepright_engine::explore::display::style::Palette;
use keepright_engine::explore::exploration::Exploration;
use keepright_engine::explore::registry::Entry;
use keepright_engine::explore::run::Run;
use keepright_engine::explore::summary::{self, Witnesses};
use keepright_engine::explore::trace::{Trace, step_diff};
use keepright_engine::explore::trace_file;
use keepright_engine::search::engine::Limits;
use keepright_zab_models::bounded::bounds::Bounds;
use keepright_zab_models::bounded::catalogue;
use keepright_zab_models::bugs;
use serde_json::{Value, json};
use stateright::Model as _;
use std::path::PathBuf;
use std::sync::OnceLock;

const LIMITS: Limits = Limits::none(2);

fn trace_of(name: &str) -> Trace {
    let case = find_mutant(name).expect("the name is known");
    let (_, counterexample) = case.exploration().find_violation(name, LIMITS, true);
    counterexample.expect("the case has a counterexample").trace
}

#[test]
fn every_mutant_and_every_bug_of_zab_has_a_good_counterexample() {
    let models = registry::all().iter().filter(|it| runs_zab(it));
    testing::assert_counterexamples(models.flat_map(Entry::cases).cloned());
}

#[test]
fn every_other_mutant_and_every_known_weakness_has_a_good_counterexample() {
    let models = registry::all().iter().filter(|it| !runs_zab(it));
    let mutants = models.flat_map(|model| &model.mutants).cloned();
    let claims = keepright_protocols::ALL
        .iter()
        .flat_map(|kind| kind.claims(None));
    testing::assert_counterexamples(mutants.chain(claims.map(|claimed| claimed.case)));
}

fn runs_zab(model: &Entry) -> bool {
    model.name() == "lifecycle" || catalogue::find(model.name()).is_some()
}

/// Saves the counterexample of `gap_accepted`, applies `change` to the file, and returns the error
/// from replaying it.
fn replay_error(change: impl FnOnce(&mut Value)) -> String {
    static SAVED: OnceLock<Trace> = OnceLock::new();
    let trace = SAVED.get_or_init(|| trace_of("gap_accepted"));
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("trace.json");
    trace_file::save(&file, trace).expect("it can be written");
    let text = std::fs::read_to_string(&file).expect("the name is known");
    let mut value: Value = serde_json::from_str(&text).expect("it is JSON");
    change(&mut value);
    std::fs::write(&file, value.to_string()).expect("it can be written");
    match files::file(&file) {
        Ok(_) => "the file was accepted".to_owned(),
        Err(error) => {
            let error = error.to_string();
            let named = file.display().to_string();
            assert!(error.starts_with(&named), "{error} names the file");
            error[named.len()..].to_owned()
        }
    }
}

#[test]
fn rejects_a_modified_step_and_reports_its_number() {
    let error_text = replay_error(|file| file["steps"][4]["action"]["deliver"]["from"] = json!(3));
    assert!(
        error_text.starts_with(": step 5 is not possible"),
        "{error_text}"
    );
    let error_text = replay_error(|file| file["steps"][4]["lines"][0]["text"] = json!("s1 down"));
    assert!(
        error_text.starts_with(": step 5 differs from the file"),
        "{error_text}"
    );
    assert!(error_text.contains("recorded: s1 down"), "{error_text}");
    let error_text = replay_error(|file| file["steps"][4]["description"] = json!("all is well"));
    assert!(
        error_text.starts_with(": step 5 differs from the file"),
        "{error_text}"
    );
    let error_text = replay_error(|file| file["steps"][4]["sent"] = json!(["s1 to s2: nothing"]));
    assert!(
        error_text.starts_with(": step 5 differs from the file"),
        "{error_text}"
    );
    let error_text = replay_error(|file| file["start"]["lines"][0]["text"] = json!("s1 down"));
    assert!(
        error_text.starts_with(": the initial state differs from the file"),
        "{error_text}"
    );
    let error_text = replay_error(|file| file["start"]["number"] = json!(7));
    assert!(error_text.contains("no initial state 7"), "{error_text}");
    let error_text = replay_error(|file| file["explanation"] = json!("bad luck"));
    assert!(error_text.starts_with(": the explanation"), "{error_text}");
}

#[test]
fn rejects_a_trace_without_its_last_step() {
    let error_text = replay_error(|file| {
        file["steps"].as_array_mut().expect("steps").pop();
    });
    assert!(
        error_text.contains("holds after the last step"),
        "{error_text}"
    );
}

#[test]
fn rejects_a_mutant_trace_for_the_unmodified_protocol() {
    let error_text = replay_error(|file| file["mutant"] = json!("Unmodified"));
    assert!(error_text.contains("step 10"), "{error_text}");
}

#[test]
fn rejects_unknown_names_and_fields() {
    for (field, value) in [
        ("model", "raft"),
        ("mutant", "NoSuchMutant"),
        ("invariant", "no_such_invariant"),
        ("bounds", "--servers many"),
        ("bounds", "--no-such-bound 1"),
        ("format", "a shopping list"),
    ] {
        let error_text = replay_error(|file| file[field] = json!(value));
        let unknown = value.split_whitespace().next().unwrap_or_default();
        assert!(
            error_text.contains(unknown),
            "{field} {value}: {error_text}"
        );
    }
    let error_text = replay_error(|file| file["bounds"] = json!(""));
    assert!(error_text.contains("no bounds"), "{error_text}");
    let error_text = replay_error(|file| file["version"] = json!(2));
    assert!(error_text.contains("version 2"), "{error_text}");
    let error_text = replay_error(|file| file["steps"][0]["surprise"] = json!(1));
    assert!(
        error_text.contains("corrupt") && error_text.contains("surprise"),
        "{error_text}"
    );
    let error_text = replay_error(|file| {
        file.as_object_mut().expect("an object").remove("steps");
    });
    assert!(
        error_text.contains("corrupt") && error_text.contains("steps"),
        "{error_text}"
    );
}

#[test]
fn rejects_missing_and_invalid_files_and_reports_the_path() {
    let folder = tempfile::tempdir().expect("a folder");
    let error_text = |path: PathBuf| match files::file(&path) {
        Ok(_) => panic!("{} was taken", path.display()),
        Err(error) => {
            let error = error.to_string();
            assert!(error.contains(&path.display().to_string()), "{error}");
            error
        }
    };
    error_text(folder.path().join("not there"));
    let file = folder.path().join("half");
    std::fs::write(&file, r#"{ "format": "keepright trace", "ver"#).expect("a file");
    assert!(error_text(file).contains("line 1 column"));
    let file = folder.path().join("list");
    std::fs::write(&file, "[1, 2]").expect("a file");
    assert!(error_text(file).contains("not a trace file"));
    let output = explore::output::OutputFiles::default();
    let result = files::run(&[folder.path().to_owned()], None, &output);
    assert!(
        result
            .expect_err("a directory")
            .to_string()
            .contains("directory")
    );
}

#[test]
fn plain_output_has_no_colours_and_marks_changes() {
    let trace = trace_of("gap_accepted");
    let text = trace.text(&trace.title(), Palette::PLAIN);
    assert!(!text.contains('\x1b'));
    assert!(
        text.contains("  > s1 LEADING, discovery"),
        "changed servers are marked: {text}"
    );
    assert!(
        text.contains("    s2 LOOKING;"),
        "unchanged servers are not marked: {text}"
    );
}

/// Returns limits that end a search early, so that the reported numbers are small.
fn short() -> Limits {
    Limits {
        max_states: Some(10),
        ..LIMITS
    }
}

#[test]
fn no_line_of_a_report_is_wider_than_a_terminal() {
    // The longest bounds of a model make its widest row.
    let models = registry::all().iter().map(|model| model.recorded.iter());
    let recorded = models.filter_map(|all| all.max_by_key(|it| it.bounds().len()));
    let runs: Vec<Run> = recorded
        .map(|it| it.unmodified().run(short(), ""))
        .collect();
    let table = summary::runs();
    assert_narrow(summary::BOUNDS_LEGEND);
    assert_narrow(&table.header());
    for run in &runs {
        assert_narrow(&table.row(summary::row(run)));
    }
    assert_narrow(&summary::remarks(&runs));
    assert_narrow(&summary::invariant_table(&runs));
    assert_narrow(&list::text(&Filter::new(None)));
    let claims: Vec<_> = keepright_protocols::ALL
        .iter()
        .flat_map(|kind| kind.claims(None))
        .collect();
    assert_narrow(&keepright_protocols::claims::table(
        &keepright_protocols::claims::try_all(&claims, short()),
    ));
    let selected: Vec<_> = all_mutants().collect();
    let table = cases::table("mutant", &selected);
    assert_narrow(&table.header());
    for named in selected {
        assert_narrow(&table.row(Search::run(named, short(), false).0.row()));
    }
    let table = report::bugs::table();
    assert_narrow(&table.header());
    let search = |bug: &'static bugs::Bug| {
        let case = find_mutant(&bug.name);
        let search = case.map(|case| Search::run(case, short(), false).0);
        BugResult { bug, search }
    };
    let results: Vec<_> = bugs::all().iter().map(search).collect();
    for result in &results {
        assert_narrow(&report::bugs::explanation(result.bug));
        assert_narrow(&table.row(result.cells()));
    }
    assert_narrow(&report::bugs::comparison_with_tlc(&results).expect("some costs are published"));
}

#[test]
fn vacuous_invariants_fail_only_with_default_bounds() {
    let spec = catalogue::find("zab").expect("the name is known");
    let model: Box<dyn Exploration> = spec.unmodified(Bounds::new(3, 1, 0, 0)).into();
    let runs = vec![model.run(LIMITS, "")];
    let vacuous = summary::invariant_results(&runs)
        .into_iter()
        .filter(|result| {
            let vacuous = matches!(result.status, summary::InvariantStatus::Vacuous);
            assert_eq!(vacuous, result.found_in.is_empty(), "{}", result.id);
            vacuous
        });
    assert!(vacuous.count() > 0);
    let conclusion_text = |witnesses| summary::conclusion(&runs, 1, witnesses).to_string();
    assert!(conclusion_text(Witnesses::Optional).starts_with("PASSED: nothing is violated"));
    assert!(conclusion_text(Witnesses::Required).starts_with("FAILED: vacuous"));
    let asked = |line: &str| match Cli::parse_from(line.split(' ')).command {
        Some(Command::Run { scope, .. }) => scope.plan().expect(line).witnesses,
        _ => unreachable!(),
    };
    assert_eq!(asked("check run zab --writes 1"), Witnesses::Optional);
    assert_eq!(asked("check run zab"), Witnesses::Required);
}

#[test]
fn the_json_of_a_run_has_everything_that_the_tables_have() {
    let spec = catalogue::find("election").expect("the name is known");
    let bounds = Bounds::new(3, 0, 0, 0);
    let model: Box<dyn Exploration> = spec.unmodified(bounds).into();
    let runs = vec![model.run(LIMITS, "")];
    let report = parsed(&json::runs(
        &runs,
        1,
        &summary::conclusion(&runs, 1, Witnesses::Optional),
    ));
    assert_eq!(report["report"], "run");
    assert_eq!(report["version"], json::VERSION);
    assert_eq!(report["passed"], true);
    let run = &report["runs"][0];
    assert_eq!(run["model"], "election");
    assert_eq!(run["bounds"], bounds.to_string());
    assert_eq!(run["distinct"], runs[0].outcome.distinct);
    assert_eq!(run["generated"], runs[0].outcome.generated);
    assert_eq!(run["depth"], runs[0].outcome.depth);
    assert_eq!(run["end"], "complete");
    assert_eq!(run["counterexample"], Value::Null);
    let invariant = &report["invariants"][0];
    assert_eq!(invariant["id"], "elected_by_quorum");
    assert_eq!(invariant["verdict"], "holds");
    assert_eq!(invariant["witness"], "leader_supported");
    assert_eq!(invariant["witness_found_in"], json!(["election"]));
}

#[test]
fn the_json_of_mutants_and_bugs_has_everything_that_the_tables_have() {
    let case = find_mutant("commit_without_quorum").expect("the name is known");
    let (search, counterexample) = Search::run(case, LIMITS, true);
    let name = search.case.name;
    let invariant = search.case.invariant;
    let steps = search.outcome.depth - 1;
    let counterexamples: Vec<_> = counterexample.into_iter().collect();
    let report = parsed(&json::mutants(&[&search], &counterexamples));
    let row = &report["mutants"][0];
    assert_eq!(
        (&row["name"], &row["invariant"]),
        (&json!(name), &json!(invariant))
    );
    assert_eq!(
        (&row["caught"], &row["steps"]),
        (&json!(true), &json!(steps))
    );
    let trace = &report["counterexamples"][0]["trace"];
    let trace: Trace = serde_json::from_value(trace.clone()).expect("a trace");
    assert_eq!(trace, counterexamples[0].trace);

    let results: Vec<_> = bugs::all()
        .iter()
        .map(|bug| BugResult { bug, search: None })
        .collect();
    let report = parsed(&json::bugs(&results, &[], &Controls::default()));
    let rows = report["bugs"].as_array().expect("a list");
    assert_eq!(rows.len(), results.len());
    for (row, bug) in rows.iter().zip(bugs::all()) {
        assert_eq!(row["name"], bug.name);
        assert_eq!(row["title"], bug.title);
        assert_eq!(row["happened"], bug.happened);
        let published = bug
            .published
            .as_ref()
            .map(|published| published.states as u64);
        assert_eq!(row["published"]["states"].as_u64(), published);
    }
}

#[test]
fn the_json_of_the_list_names_every_model_mutant_and_bug() {
    let report = parsed(&json::list(&Filter::new(None)));
    let names = |list: &str| -> Vec<String> {
        let rows = report[list].as_array().expect("a list");
        let name = |row: &Value| row["name"].as_str().expect("a name").to_owned();
        rows.iter().map(name).collect()
    };
    let others = keepright_protocols::ALL.iter().map(|kind| kind.info.name);
    let models = [
        "election",
        "zab",
        "reconfig",
        "ensemble",
        "replaced",
        "joining",
        "bootstrap",
        "strict",
        "alone",
        "links",
        "health",
        "progress",
        "production",
        "fresh",
        "lifecycle",
        "election_ends",
        "repair",
    ]
    .into_iter();
    assert_eq!(names("models"), models.chain(others).collect::<Vec<_>>());
    assert_eq!(
        names("mutants"),
        all_mutants().map(|case| case.name).collect::<Vec<_>>()
    );
    assert_eq!(
        names("bugs"),
        bugs::all().iter().map(|bug| &*bug.name).collect::<Vec<_>>()
    );
}

/// Serializes a report and parses it again, as a consumer would.
fn parsed(report: &Value) -> Value {
    serde_json::from_str(&format!("{report:#}")).expect("a report is JSON")
}

#[test]
fn the_explorer_shows_the_state_after_a_step_that_changes_nothing() {
    assert_shows_idle_steps("zab");
}

#[test]
fn the_explorer_shows_what_a_step_has_changed_before_and_after() {
    let zab = registry::find("zab").expect("the name is known");
    let model = zab.recorded[0].unmodified().erased();
    let start = model.init_states().remove(0);
    let mut actions = Vec::new();
    model.actions(&start, &mut actions);
    let elects_server_1 = |action: &_| model.format_action(action) == "server 1 is elected leader";
    let action = actions.into_iter().find(elects_server_1);
    let action = action.expect("the oracle can elect server 1");
    let after = model
        .next_state(&start, action.clone())
        .expect("it is a step");
    let shown = step_diff(&model, &start, &action, &after);
    let lines: Vec<_> = shown.lines().collect();
    assert_eq!(
        lines[..4],
        [
            "- s1 LOOKING; epochs 0/0; [-]",
            "+ s1 LEADING, discovery; epochs 0/0; [-]",
            "  s2 LOOKING; epochs 0/0; [-]",
            "  s3 LOOKING; epochs 0/0; [-]",
        ],
        "{shown}"
    );
}

#[test]
fn the_mutant_of_every_bug_exists() {
    for bug in bugs::all() {
        assert!(find_mutant(&bug.name).is_some(), "{}", bug.name);
    }
}
