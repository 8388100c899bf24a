//! Tests `check spawn`, and how `check` handles write errors and signals.

use std::fs::File;
use std::io::Read;
use std::process::{Command, Stdio};
use std::time::Duration;

/// Runs `check spawn` and returns its output and its exit code.
fn spawn(protocol: &str) -> (String, Option<i32>) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_check"));
    let output = command.args(["spawn", protocol]).output();
    let output = output.expect("check can be started");
    let text = [output.stdout, output.stderr].concat();
    let text = String::from_utf8(text).expect("it prints text");
    (text, output.status.code())
}

#[test]
fn every_protocol_responds_to_a_client_over_udp() {
    let responses = [
        ("primary_backup", "command 1"),
        ("two_phase", "commit"),
        ("three_phase", "commit"),
        ("scheme_one", "value 1"),
        ("scheme_two", "value 1"),
        ("paxos", "value 1"),
        ("multi_paxos", "command 1"),
        ("raft", "command 1"),
    ];
    for (protocol, response) in responses {
        let (mut text, mut code) = spawn(protocol);
        // The commit protocols abort after half a second, which a busy machine can exceed. Retry.
        for _ in 0..9 {
            if text.contains("Ended: abort") {
                (text, code) = spawn(protocol);
            }
        }
        let last_line = text.lines().last().unwrap_or_default();
        assert!(
            last_line.contains("responds to the client"),
            "{protocol}: {text}"
        );
        assert!(last_line.contains(response), "{protocol}: {text}");
        assert_eq!(code, Some(0), "{protocol}: {text}");
    }
}

#[test]
fn zab_keeps_a_committed_write_when_its_leader_is_killed() {
    // The servers inherit the output pipes, so this call returns only when all have ended.
    let (text, code) = spawn("zab");
    assert_eq!(code, Some(0), "{text}");
    let (before, after) = text.split_once("Killing the leader").expect(&text);
    assert!(after.contains(r#"{"Data":"world"}"#), "{text}");
    let epoch = |part: &str| -> u32 {
        let (_, zxid) = part.split_once(r#""zxid":""#).expect(&text);
        zxid.split('.').next().unwrap().parse().unwrap()
    };
    assert!(epoch(before) < epoch(after), "{text}");
}

#[test]
fn write_error_exits_with_3_and_closed_pipe_with_141() {
    let run = |arguments: &str, output: Stdio| {
        let mut program = Command::new(env!("CARGO_BIN_EXE_check"));
        program.args(arguments.split(' ')).stdout(output);
        let ended = program.stderr(Stdio::piped()).output().unwrap();
        let stderr = String::from_utf8(ended.stderr).unwrap();
        (ended.status.code(), stderr.contains("panicked"))
    };
    for arguments in ["--help", "list", "list --json", "run election --timeouts 0"] {
        if cfg!(target_os = "linux") {
            let full = File::options().write(true).open("/dev/full").unwrap();
            assert_eq!(run(arguments, full.into()), (Some(3), false), "{arguments}");
        }
        let writer = keepright_test_support::closed_pipe();
        let closed = run(arguments, writer.into());
        assert_eq!(closed, (Some(141), false), "{arguments}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn sigterm_stops_a_search_with_a_partial_report() {
    let mut program = Command::new(env!("CARGO_BIN_EXE_check"));
    program.args(["run", "zab", "--writes", "3", "--timeouts", "3"]);
    program.stdout(Stdio::piped()).stderr(Stdio::null());
    let mut search = program.spawn().unwrap();
    // The search catches the signal once it has started. It would run for minutes.
    let status = format!("/proc/{}/status", search.id());
    let catches_sigterm = || {
        let status = std::fs::read_to_string(&status).unwrap();
        let mask = status.lines().find_map(|it| it.strip_prefix("SigCgt:\t"));
        u64::from_str_radix(mask.unwrap(), 16).unwrap() & (1 << 14) != 0
    };
    while !catches_sigterm() {
        assert_eq!(search.try_wait().unwrap(), None);
        std::thread::sleep(Duration::from_millis(10));
    }
    keepright_test_support::send_signal(search.id(), "SIGTERM").unwrap();
    let mut report = String::new();
    let mut output = search.stdout.take().unwrap();
    output.read_to_string(&mut report).unwrap();
    assert!(report.contains("INCOMPLETE"), "{report}");
    assert_eq!(search.wait().unwrap().code(), Some(1));
}
