//! The program `check` as a process: the actors of the other protocols, over UDP; and how it ends in shells and batch systems.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs::File;
use std::io::{self, Read};
use std::process::{Command, Stdio};
use std::time::Duration;

/// What the program prints, and its exit code.
fn spawn(protocol: &str) -> (String, Option<i32>) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_check"));
    let output = command.args(["spawn", protocol]).output();
    let output = output.expect("check can be started");
    let text = [output.stdout, output.stderr].concat();
    let text = String::from_utf8(text).expect("it prints text");
    (text, output.status.code())
}

#[test]
fn every_protocol_answers_a_client_over_udp() {
    let answers = [
        ("primary_backup", "command 1"),
        ("two_phase", "commit"),
        ("three_phase", "commit"),
        ("scheme_one", "value 1"),
        ("scheme_two", "value 1"),
        ("paxos", "value 1"),
        ("multi_paxos", "command 1"),
        ("raft", "command 1"),
    ];
    for (protocol, answer) in answers {
        let (mut text, mut code) = spawn(protocol);
        // Who waits for half a second aborts, and a busy machine may pause somebody for as long.
        for _ in 0..9 {
            if text.contains("Ended: abort") {
                (text, code) = spawn(protocol);
            }
        }
        let told = text.lines().last().unwrap_or_default();
        assert!(
            told.contains("responds to the client"),
            "{protocol}: {text}"
        );
        assert!(told.contains(answer), "{protocol}: {text}");
        assert_eq!(code, Some(0), "{protocol}: {text}");
    }
}

#[test]
fn what_cannot_be_spawned_is_an_error_that_says_what_can() {
    let (text, code) = spawn("zab");
    assert!(
        text.contains("zab runs as a server: keepright cluster"),
        "{text}"
    );
    assert_eq!(code, Some(2), "{text}");
}

#[test]
fn an_output_that_cannot_be_written_is_an_error_and_a_reader_that_has_gone_is_none() {
    let run = |arguments: &str, output: Stdio| {
        let mut program = Command::new(env!("CARGO_BIN_EXE_check"));
        program.args(arguments.split(' ')).stdout(output);
        let ended = program.stderr(Stdio::piped()).output().unwrap();
        let said = String::from_utf8(ended.stderr).unwrap();
        (ended.status.code(), said.contains("panicked"))
    };
    for arguments in ["--help", "list", "list --json", "run election --timeouts 0"] {
        let full = File::options().write(true).open("/dev/full").unwrap();
        assert_eq!(run(arguments, full.into()), (Some(3), false), "{arguments}");
        let (reader, writer) = io::pipe().unwrap();
        drop(reader);
        let closed = run(arguments, writer.into());
        assert_eq!(closed, (Some(141), false), "{arguments}");
    }
}

#[test]
fn sigterm_ends_a_search_with_what_is_known_so_far() {
    let mut program = Command::new(env!("CARGO_BIN_EXE_check"));
    program.args(["run", "zab", "--writes", "3", "--timeouts", "3"]);
    program.stdout(Stdio::piped()).stderr(Stdio::null());
    let mut search = program.spawn().unwrap();
    // It has to be under way; it would take minutes.
    std::thread::sleep(Duration::from_secs(2));
    let pid = i32::try_from(search.id()).unwrap();
    kill(Pid::from_raw(pid), Signal::SIGTERM).unwrap();
    let mut report = String::new();
    let mut output = search.stdout.take().unwrap();
    output.read_to_string(&mut report).unwrap();
    assert!(report.contains("INCOMPLETE"), "{report}");
    assert_eq!(search.wait().unwrap().code(), Some(1));
}
