//! Tests distributed search: it gives the same counts as one process, and resumes after a crash.

use serde_json::Value;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

/// Builds a `check run --json` command with these options.
fn check(options: &str) -> Command {
    let mut program = Command::new(env!("CARGO_BIN_EXE_check"));
    program.args(["run", "--json"]).args(options.split(' '));
    program.stdout(Stdio::piped()).stderr(Stdio::piped());
    program
}

/// Returns the report of each search without its timing fields.
fn found(output: &Output) -> Vec<Value> {
    let report: Value = serde_json::from_slice(&output.stdout)
        .unwrap_or_else(|error| panic!("{error}: {}", String::from_utf8_lossy(&output.stderr)));
    let mut runs = report["runs"].as_array().expect("a list of runs").clone();
    for run in &mut runs {
        let run = run.as_object_mut().expect("an object");
        run.retain(|name, _| !name.contains("second"));
    }
    runs
}

#[test]
fn state_counts_do_not_depend_on_the_number_of_workers() {
    for options in [
        "zab --writes 1 --timeouts 1 --crashes 0",
        "election --timeouts 0 --crashes 1",
    ] {
        let single = found(&check(options).output().expect("check starts"));
        assert_eq!(single[0]["end"], "complete", "{options}");
        let workers = format!("{options} --workers 3");
        let distributed = check(&workers).output().expect("check starts");
        let stderr = String::from_utf8_lossy(&distributed.stderr);
        assert!(stderr.contains("3 processes sent"), "{stderr}");
        assert!(stderr.contains("of memory"), "{stderr}");
        assert_eq!(found(&distributed), single, "{options}");
    }
}

#[test]
fn coverage_does_not_depend_on_the_number_of_workers() {
    // Compare only which cells are non-zero: a step that two workers reach is counted twice.
    let exercised = |options: &str| {
        let mut program = Command::new(env!("CARGO_BIN_EXE_check"));
        let run = "run zab --writes 1 --timeouts 1 --crashes 0 --coverage".split(' ');
        let output = program.args(run).args(options.split(' ')).output();
        let text = String::from_utf8(output.expect("check starts").stdout).expect("text");
        let cells = text
            .split_whitespace()
            .filter(|cell| *cell == "." || cell.contains('/'));
        let happened = cells.map(|cell| cell.split('/').map(|steps| steps != "0").collect());
        happened.collect::<Vec<Vec<_>>>()
    };
    let single = exercised("--threads 1");
    assert!(single.len() > 100, "{single:?}");
    assert_eq!(exercised("--workers 4"), single);
}

/// Starts two workers of one search, with `options` followed by `directory`.
fn start_both(options: &str, directory: &Path) -> [Child; 2] {
    let free = [(), ()].map(|()| TcpListener::bind("127.0.0.1:0").expect("a free port"));
    let addresses = free.map(|port| port.local_addr().expect("bound").to_string());
    [0, 1].map(|index| {
        let mut program = check(options);
        program.arg(directory).args([
            "--threads",
            "1",
            "--hosts",
            &addresses.join(","),
            "--process",
            &index.to_string(),
        ]);
        program.spawn().expect("check starts")
    })
}

/// Waits until both workers have written a checkpoint.
fn wait_for_checkpoints(checkpoints: &Path) {
    let both_have_checkpoints = || {
        let searches = std::fs::read_dir(checkpoints)
            .into_iter()
            .flatten()
            .flatten();
        let files =
            searches.flat_map(|search| std::fs::read_dir(search.path()).into_iter().flatten());
        let names = files.flatten().map(|file| file.file_name());
        let names: Vec<_> = names
            .map(|name| name.into_string().expect("text"))
            .collect();
        let has_checkpoint = |process: &str| {
            let mut own = names.iter().filter(|name| name.starts_with(process));
            own.any(|name| !name.ends_with("unfinished"))
        };
        has_checkpoint("0-of-2") && has_checkpoint("1-of-2")
    };
    let started = Instant::now();
    while !both_have_checkpoints() {
        assert!(
            started.elapsed() < Duration::from_secs(120),
            "no checkpoint was written"
        );
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[test]
#[cfg_attr(windows, ignore = "needs signals")]
fn interrupting_one_worker_ends_a_series_of_searches_in_both() {
    let directory = tempfile::tempdir().expect("a directory");
    let options = "ensemble --checkpoint-interval 0 --checkpoint";
    let [first, second] = start_both(options, directory.path());
    wait_for_checkpoints(directory.path());
    keepright_test_support::send_signal(first.id(), "SIGINT").expect("it runs");
    let [first, second] = [first, second].map(|worker| worker.wait_with_output().expect("it ends"));
    assert_eq!(first.status.code(), Some(1));
    let last = found(&second).pop().expect("a search");
    assert_eq!(last["failure"], "process 0 aborted: it was interrupted");
}

#[test]
fn single_process_resumes_from_its_checkpoint() {
    let directory = tempfile::tempdir().expect("a directory");
    let search = "zab --writes 1 --timeouts 1 --crashes 1";
    let whole = found(&check(search).output().expect("check starts"));
    let run = |options: &str| {
        let mut command = check(&format!("{search} {options}"));
        found(
            &command
                .arg(directory.path())
                .output()
                .expect("check starts"),
        )
    };
    let limit = whole[0]["distinct"].as_u64().expect("a count") * 3 / 4;
    let part = run(&format!(
        "--max-states {limit} --checkpoint-interval 0 --checkpoint"
    ));
    assert_eq!(part[0]["end"], "stopped");
    assert_eq!(run("--resume"), whole);
}

#[test]
fn killed_worker_is_reported_and_the_search_can_be_resumed() {
    let directory = tempfile::tempdir().expect("a directory");
    let checkpoints = directory.path().join("checkpoints");
    let search = "zab --writes 3 --timeouts 1";
    let options = format!("{search} --checkpoint-interval 0 --checkpoint");
    let [first, mut second] = start_both(&options, &checkpoints);
    wait_for_checkpoints(&checkpoints);
    second.kill().expect("it runs");
    second.wait().expect("it has ended");
    let first = first.wait_with_output().expect("it ends by itself");
    assert_eq!(first.status.code(), Some(1));
    let run = &found(&first)[0];
    assert_eq!(run["end"], "failed", "{run}");
    assert!(
        run["failure"]
            .to_string()
            .contains("process 1 at 127.0.0.1"),
        "{run}"
    );

    let mut others = check("zab --writes 3 --timeouts 2");
    let others = others.arg("--resume").arg(&checkpoints).output();
    let others = others.expect("check starts");
    assert!(!others.status.success());
    let stderr = String::from_utf8_lossy(&others.stderr);
    for difference in [
        "timeouts: 1 in the checkpoint, 2 now",
        "processes: 2 in the checkpoint, 1 now",
        "check run zab --servers 3 --writes 3",
    ] {
        assert!(stderr.contains(difference), "{stderr}");
    }

    let both = start_both(&format!("{search} --resume"), &checkpoints)
        .map(|process| process.wait_with_output().expect("it ends"));
    let expected = check(search).output();
    let expected = found(&expected.expect("check starts"));
    for process in both {
        assert_eq!(found(&process), expected);
    }
}
