//! Assertions about the installed [`Program`](crate::Program), for the tests of both programs.

use crate::error::Error;
use crate::registry::{self, find_mutant};
use crate::report::overview::largest_bounds;
use crate::{Cli, Command, bugs, files, mutants, program, redirect, select, suite};
use clap::{FromArgMatches as _, Subcommand as _};
use keepright_engine::explore::checked::{Checked, ModelInfo};
use keepright_engine::explore::display::style::{Palette, columns};
use keepright_engine::explore::registry::AnyCase;
use keepright_engine::explore::trace::{Trace, TraceReport, step_diff};
use keepright_engine::explore::trace_file;
use keepright_engine::search::engine::Limits;
use stateright::Model as _;
use std::ffi::OsString;

/// Runs a command line that must be invalid, and returns its error.
pub fn error_of(line: &str) -> String {
    crate::execute(arguments(line)).expect_err(line).to_string()
}

fn arguments(line: &str) -> Vec<OsString> {
    line.split_whitespace().map(OsString::from).collect()
}

/// Asserts that the commands are consistent, and that each has valid examples for this program.
pub fn assert_help_is_valid() {
    let program = crate::command();
    program.clone().debug_assert();
    let commands = program.get_subcommands().filter(|it| !it.is_hide_set());
    for command in commands.chain([&program]) {
        let help = command.get_after_help().expect("examples").to_string();
        assert!(help.contains("\n  check"), "{help}");
        for line in help.lines().filter(|line| line.starts_with("  check")) {
            // Two spaces separate an example from its description.
            let example = line.trim().split("  ").next().unwrap_or_default();
            assert_eq!(arguments(example)[0], program.get_name(), "{example}");
            assert_valid(example);
        }
    }
}

/// Asserts that a command line parses, and that its model, bounds and names exist.
pub fn assert_valid(example: &str) {
    redirect::check_arguments(&arguments(example)).expect(example);
    let matches = crate::command().try_get_matches_from(arguments(example));
    let matches = matches.unwrap_or_else(|error| panic!("{example}: {error}"));
    if !matches
        .subcommand_name()
        .is_some_and(Command::has_subcommand)
    {
        return;
    }
    let cli = Cli::from_arg_matches(&matches).expect(example);
    let is_known = match cli.command {
        Some(Command::Run { scope, .. } | Command::Exact { scope, .. }) => scope.plan().map(|_| ()),
        Some(Command::Bugs(bugs::Bugs {
            name: Some(name), ..
        })) => keepright_zab_models::bugs::find(&name)
            .map(|_| ())
            .ok_or(Error::Usage(name)),
        Some(Command::Mutants(mutants::Mutants {
            name: Some(name), ..
        })) => find_mutant(&name).map(|_| ()).ok_or(Error::Usage(name)),
        Some(Command::Live { options, .. }) => options.checks().map(|_| ()),
        Some(Command::Explore {
            model: Some(model),
            mutant,
            bounds,
            ..
        }) => select::open(&model, mutant.as_deref(), &bounds.flags)
            .or_else(|error| crate::explorer::open_mutant(&model, &bounds.flags).or(Err(error)))
            .map(|_| ()),
        _ => Ok(()),
    };
    is_known.unwrap_or_else(|error| panic!("{example}: {error}"));
}

/// Asserts that the default searches exist, and that some of them check each statement.
pub fn assert_suite_is_consistent() {
    let outline = &program::current().outline;
    let planned = Vec::from_iter(suite::default_plan().runs.iter().map(|it| it.model_info()));
    for id in outline.statements.iter().flat_map(|it| it.invariants) {
        let mut checked = planned.iter().flat_map(|it| &it.invariants);
        assert!(checked.any(|it| it.id == *id), "{id}");
    }
    for model in registry::own() {
        let has_kind = outline
            .kinds
            .iter()
            .any(|it| it.models.contains(&model.name()));
        assert_eq!(
            has_kind,
            model.description.subject.is_some(),
            "{}",
            model.name()
        );
    }
    for info in &planned {
        let text = largest_bounds([info].into_iter()).unwrap_or_default();
        assert!(text.contains(" server") || text.contains(" disk"), "{text}");
    }
    assert_valid(outline.example);
}

/// Asserts that the printed command of each search opens the same bounds, mutant and invariants.
pub fn assert_printed_commands_reopen() {
    let mut command = crate::command();
    let mut assert_reopens = |info: ModelInfo| {
        let line = format!("check explore {} {}", info.name, info.flags);
        let matches = command.try_get_matches_from_mut(line.split_whitespace());
        let cli = Cli::from_arg_matches(&matches.expect(&line)).expect(&line);
        let Some(Command::Explore { mutant, bounds, .. }) = cli.command else {
            panic!("{line}: not the explorer");
        };
        let again = select::open(info.name, mutant.as_deref(), &bounds.flags);
        let again = again.expect(&line).model_info();
        assert_eq!(again.heading(), info.heading());
        assert_eq!(again.flags, info.flags);
        let mut invariants = info.invariants.iter();
        assert!(invariants.all(|it| again.invariants.contains(it)), "{line}");
    };
    for model in registry::own() {
        for configuration in &model.recorded {
            assert_reopens(configuration.unmodified().model_info());
        }
        for case in model.cases() {
            assert_reopens(case.exploration().model_info());
        }
    }
    for kind in registry::teaching_protocols() {
        let first = kind.info.bounds[0];
        for bounds in [first.timeouts(0), first.partitions(2).timely()] {
            assert_reopens(kind.within(bounds).unmodified().model_info());
        }
        for claimed in kind.claims(None) {
            assert_reopens(claimed.case.exploration().model_info());
        }
    }
}

/// Asserts that each case has a counterexample that is explained, readable and replayable.
pub fn assert_counterexamples(cases: impl Iterator<Item = AnyCase>) {
    let mut widths = Vec::new();
    for case in cases {
        let name = case.name;
        let (_, report) = case
            .exploration()
            .find_violation(name, Limits::none(1), true);
        let report = report.unwrap_or_else(|| panic!("{name} survives {}", case.invariant));
        assert_eq!(
            report.trace.invariant.as_deref(),
            Some(case.invariant),
            "{name}"
        );
        assert_names_the_violating_values(name, &report.trace);
        assert_replays_identically(name, &report);
        assert_narrow(&report.text(Palette::PLAIN));
        // The histories of a whole life do not fit on one line.
        if report.trace.model != "lifecycle" {
            let lines = report.trace.steps.iter().flat_map(|step| &step.lines);
            widths.extend(lines.map(|line| line.text.chars().count() + 4));
        }
    }
    let all = widths.len();
    let wrapped = widths.iter().filter(|width| **width > columns()).count();
    assert!(wrapped * 50 < all, "{wrapped} of {all} lines are wrapped");
}

fn assert_names_the_violating_values(name: &str, trace: &Trace) {
    let why = trace.explanation.as_deref().unwrap_or_default();
    assert!(!why.is_empty(), "{name}");
    assert!(!why.contains("an earlier step"), "{name}: {why}");
    // The teaching protocols use other names for their participants.
    if keepright_protocols::find(&trace.model).is_none() {
        let nouns = ["server", "client", "epoch", "ensemble"];
        assert!(nouns.iter().any(|it| why.contains(it)), "{name}: {why}");
        assert!(why.contains(|c: char| c.is_ascii_digit()), "{name}: {why}");
    }
}

fn assert_replays_identically(name: &str, report: &TraceReport) {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join(name);
    trace_file::save(&file, &report.trace).expect("it can be written");
    let (_, again) = files::file(&file).unwrap_or_else(|error| panic!("{name}: {error}"));
    assert_eq!(again.trace, report.trace, "{name}");
    assert_eq!(again.address, report.address, "{name}");
    assert_eq!(again.diagram, report.diagram, "{name}");
}

/// Asserts that `text` fits the width of a terminal.
pub fn assert_narrow(text: &str) {
    let program = std::env::args().next().expect("a test has a path");
    // Neither a URL nor the path of this program can be wrapped.
    for line in text.lines() {
        let word = line.trim().trim_end_matches(" \\");
        let is_address = word.starts_with("http://") || word == program;
        let width = line.chars().count();
        assert!(width <= columns() || is_address, "{width} columns: {line}");
    }
}

/// Asserts that the explorer shows a step of this model that changes nothing.
pub fn assert_shows_idle_steps(name: &str) {
    let model = registry::find(name).expect("the name is known");
    let model = model.recorded[0].unmodified().erased();
    let (state, index) = idle_step(&model);
    let model = model.keep_idle_steps();
    let action = || {
        let mut actions = Vec::new();
        model.actions(&state, &mut actions);
        actions.swap_remove(index)
    };
    assert!(model.next_state(&state, action()) == Some(state.clone()));
    let shown = step_diff(&model, &state, &action(), &state);
    assert!(shown.contains("Nothing changes."), "{shown}");
    for line in model.lines(None, &state) {
        assert!(shown.contains(&format!("  {}\n", line.text)), "{shown}");
    }
}

/// Returns a shallow state and the index of one of its actions that changes nothing.
fn idle_step<M: Checked>(model: &M) -> (M::State, usize) {
    let mut states = model.init_states();
    for _ in 0..6 {
        let mut next = Vec::new();
        for state in &states {
            let mut actions = Vec::new();
            model.actions(state, &mut actions);
            for (index, action) in actions.into_iter().enumerate() {
                match model.next_state(state, action) {
                    None => return (state.clone(), index),
                    Some(after) => next.push(after),
                }
            }
        }
        states = next;
    }
    panic!("every step changes something");
}
