//! One search by several processes: the numbers are the same, and a search whose process was killed goes on where it stood.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

/// `check run` with these options.
fn check(options: &str) -> Command {
    let mut program = Command::new(env!("CARGO_BIN_EXE_check"));
    program.arg("run").args(options.split(' ')).arg("--json");
    program.stdout(Stdio::piped()).stderr(Stdio::piped());
    program
}

/// What is said of each search, but for the time that it took.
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
fn what_is_counted_does_not_depend_on_how_many_processes_search() {
    for options in [
        "zab --writes 1 --timeouts 2 --crashes 1",
        "unbounded --epochs 2",
        "service --scenario locks --expirations 1",
    ] {
        let alone = found(&check(options).output().expect("it can be started"));
        assert_eq!(alone[0]["end"], "complete", "{options}");
        let workers = format!("{options} --workers 3");
        let together = check(&workers).output().expect("it can be started");
        let told = String::from_utf8_lossy(&together.stderr);
        assert!(told.contains("3 processes sent"), "{told}");
        assert!(told.contains("of memory"), "{told}");
        assert_eq!(found(&together), alone, "{options}");
    }
}

#[test]
fn what_is_exercised_does_not_depend_on_how_many_processes_search() {
    // The numbers do: a step that two come upon counts twice.
    let exercised = |options: &str| {
        let mut program = Command::new(env!("CARGO_BIN_EXE_check"));
        let run = "run zab --writes 1 --timeouts 1 --crashes 1 --coverage".split(' ');
        let output = program.args(run).args(options.split(' ')).output();
        let text = String::from_utf8(output.expect("it can be started").stdout).expect("text");
        let cells = text
            .split_whitespace()
            .filter(|cell| *cell == "." || cell.contains('/'));
        let happened = cells.map(|cell| cell.split('/').map(|steps| steps != "0").collect());
        happened.collect::<Vec<Vec<_>>>()
    };
    let alone = exercised("--threads 1");
    assert!(alone.len() > 100, "{alone:?}");
    assert_eq!(exercised("--workers 4"), alone);
}

/// Two processes that search together, with these options beside.
fn start_both(options: &str, directory: &Path) -> [Child; 2] {
    let free = [(), ()].map(|()| TcpListener::bind("127.0.0.1:0").expect("a free port"));
    let addresses = free.map(|port| port.local_addr().expect("bound").to_string());
    [0, 1].map(|index| {
        let mut program = check("zab --writes 2 --timeouts 1 --crashes 1 --threads 1");
        program.args([
            "--hosts",
            &addresses.join(","),
            "--process",
            &index.to_string(),
        ]);
        program.args(options.split(' ')).arg(directory);
        program.spawn().expect("it can be started")
    })
}

#[test]
fn a_search_whose_process_was_killed_says_so_and_goes_on_later() {
    let directory = tempfile::tempdir().expect("a directory");
    let kept = directory.path().join("kept");
    let [first, mut second] = start_both("--checkpoint-interval 0 --checkpoint", &kept);
    let is_under_way = || {
        let searches = std::fs::read_dir(&kept).into_iter().flatten().flatten();
        let files =
            searches.flat_map(|search| std::fs::read_dir(search.path()).into_iter().flatten());
        let names = files.flatten().map(|file| file.file_name());
        let names: Vec<_> = names
            .map(|name| name.into_string().expect("text"))
            .collect();
        let is_kept = |process: &str| {
            let mut own = names.iter().filter(|name| name.starts_with(process));
            own.any(|name| !name.ends_with("unfinished"))
        };
        is_kept("0-of-2") && is_kept("1-of-2")
    };
    let started = Instant::now();
    while !is_under_way() {
        assert!(
            started.elapsed() < Duration::from_secs(120),
            "nothing is kept"
        );
        std::thread::sleep(Duration::from_millis(5));
    }
    let pid = i32::try_from(second.id()).expect("a pid");
    kill(Pid::from_raw(pid), Signal::SIGKILL).expect("it runs");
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

    let mut others = check("zab --writes 2 --timeouts 2 --crashes 1");
    let others = others.arg("--resume").arg(&kept).output();
    let others = others.expect("it can be started");
    assert!(!others.status.success());
    let told = String::from_utf8_lossy(&others.stderr);
    for difference in [
        "timeouts: 1 in the checkpoint, 2 now",
        "processes: 2 in the checkpoint, 1 now",
        "check run zab --servers 3 --writes 2",
    ] {
        assert!(told.contains(difference), "{told}");
    }

    let both =
        start_both("--resume", &kept).map(|process| process.wait_with_output().expect("it ends"));
    let expected = check("zab --writes 2 --timeouts 1 --crashes 1").output();
    let expected = found(&expected.expect("it can be started"));
    for process in both {
        assert_eq!(found(&process), expected);
    }
}
