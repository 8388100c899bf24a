//! Tests `check simulate` as a program: its child processes, its exit code and its replay command.

use std::process::Command;

/// Runs `check`. Returns its standard output, or its standard error if that is empty, and its exit
/// code.
fn check(arguments: &str) -> (String, Option<i32>) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_check"));
    command.args(arguments.split_whitespace());
    let output = command.output().expect("check can be started");
    let text = if output.stdout.is_empty() {
        output.stderr
    } else {
        output.stdout
    };
    let text = String::from_utf8(text).expect("it prints text");
    (text, output.status.code())
}

/// Returns the lines that contain no timing.
fn timeless(text: &str) -> Vec<&str> {
    text.lines()
        .filter(|line| !line.contains("steps/s"))
        .collect()
}

#[test]
fn result_does_not_depend_on_the_number_of_processes() {
    let (one, code) = check("simulate election --runs 230 --threads 1");
    let (three, _) = check("simulate election --runs 230 --threads 3");
    assert_eq!(timeless(&one), timeless(&three));
    assert!(
        one.contains("PASSED: election, seeds 1 to 230: 230 runs"),
        "{one}"
    );
    assert_eq!(code, Some(0));
}

#[test]
fn failure_is_reported_with_a_command_that_repeats_it() {
    let (one, code) = check("simulate zab --mutant no_trunc --threads 1");
    let (three, _) = check("simulate zab --mutant no_trunc --threads 3");
    let line = |text: &str| {
        let found = text
            .lines()
            .find_map(|line| line.strip_prefix("To repeat this run: check "));
        found
            .unwrap_or_else(|| panic!("no such line: {text}"))
            .to_owned()
    };
    assert_eq!((line(&one), code), (line(&three), Some(0)));
    let (again, code) = check(&line(&one));
    assert_eq!((line(&again), code), (line(&one), Some(0)));
    let steps = |text: &str| {
        let (_, after) = text
            .split_once(" is violated after ")
            .expect("an invariant is violated");
        after
            .to_owned()
            .lines()
            .take_while(|line| !line.starts_with("PASSED"))
            .fold(String::new(), |steps, line| steps + line + "\n")
    };
    assert_eq!(steps(&again), steps(&one));
}

#[test]
fn shard_runs_its_share_of_the_seeds() {
    let (text, code) = check("simulate zab --runs 30 --seed 100 --shard 2/3");
    assert!(
        text.contains("PASSED: zab, seeds 110 to 119: 10 runs"),
        "{text}"
    );
    assert_eq!(code, Some(0));
}

#[test]
fn simulation_that_reaches_its_time_limit_is_incomplete() {
    let (text, code) = check("simulate zab --runs 1000000000 --max-time 1 --threads 1");
    assert!(text.contains("INCOMPLETE: zab, seeds 1 to "), "{text}");
    assert_eq!(code, Some(1));
}

#[test]
fn invalid_arguments_are_rejected_with_a_hint() {
    for (arguments, expected) in [
        (
            "simulate zoo",
            "expected one of: election, zab, ensemble, replaced, alone, service",
        ),
        (
            "simulate zab --mutant nothing",
            "expected one of: ack_before_saved",
        ),
        (
            "simulate service --mutant no_trunc",
            "expected one of: child_data_unwatched",
        ),
        ("simulate --mutant no_trunc", "needs a model"),
        ("simulate zab --shard 4/3", "with I from 1 to N"),
        (
            "simulate zab --seed 18446744073709551615",
            "exceeds the largest seed",
        ),
    ] {
        let (text, code) = check(arguments);
        assert!(text.contains(expected), "{arguments}: {text}");
        assert_eq!(code, Some(2), "{arguments}");
    }
}

#[test]
fn merged_shards_are_reported_as_one_simulation() {
    let directory = tempfile::tempdir().expect("a directory");
    let files = [1, 2, 3].map(|shard| {
        let file = directory.path().join(format!("{shard}.json"));
        let file = file.to_str().expect("text").to_owned();
        let (text, code) = check(&format!(
            "simulate election --runs 230 --shard {shard}/3 --results {file}"
        ));
        assert_eq!(code, Some(0), "{text}");
        file
    });
    let (whole, _) = check("simulate election --runs 230");
    let (merged, code) = check(&format!("merge {}", files.join(" ")));
    assert_eq!(timeless(&merged), timeless(&whole));
    let last = "PASSED: election, seeds 1 to 230: 230 runs";
    assert!(merged.contains(last), "{merged}");
    assert_eq!(code, Some(0));

    for [one, other] in [[0, 1], [0, 2], [1, 2]] {
        let (missing, code) = check(&format!("merge {} {}", files[one], files[other]));
        assert!(
            missing.contains("INCOMPLETE: election, seeds 1 to 230"),
            "{missing}"
        );
        assert_eq!(code, Some(1));
    }
    let (twice, code) = check(&format!("merge {0} {0}", files[0]));
    assert!(twice.contains("occurs twice"), "{twice}");
    assert_eq!(code, Some(2));
}
