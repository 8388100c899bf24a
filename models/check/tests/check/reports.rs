//! Tests the reports of the `check` program.

use keepright_properties::proof;
use serde_json::Value;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

/// Runs `check` and returns its standard output and its exit code.
fn check(arguments: &str) -> (String, Option<i32>) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_check"));
    let output = command
        .args(arguments.split_whitespace())
        .output()
        .expect("check starts");
    let text = String::from_utf8(output.stdout).expect("the output is UTF-8");
    (text, output.status.code())
}

fn last_line(text: &str) -> &str {
    text.lines().last().unwrap_or_default()
}

#[test]
fn a_search_that_stops_early_is_incomplete_and_not_failed() {
    for arguments in [
        "--max-states 100",
        "run zab --writes 2 --timeouts 1 --max-states 1000",
        "run paxos --claim paxos_duel --max-states 2",
        "bugs zk4646 --max-states 1000",
        // The mutant is caught, but the search of the unmodified protocol stops early.
        "bugs zk4643 --max-states 10000",
        "mutants no_trunc --max-states 1000 --smallest",
    ] {
        let (text, code) = check(arguments);
        assert!(
            last_line(&text).starts_with("INCOMPLETE"),
            "{arguments}: {text}"
        );
        for claim in ["SURVIVES", "does not pass", "FAILED", "also violated"] {
            assert!(!text.contains(claim), "{arguments}: {text}");
        }
        assert_eq!(code, Some(1), "{arguments}");
    }
}

#[test]
fn report_lists_the_differences_from_a_real_server() {
    let (text, _) = check("run production --servers 2 --writes 1 --batches");
    assert!(text.contains("max_batch_bytes=2"), "{text}");
    assert!(!text.contains("flow_control=off"), "{text}");
    for arguments in [
        "run zab --servers 2 --writes 1",
        "run repair",
        "live zab --servers 2 --writes 1",
        "bugs zk962",
        "bugs",
        "mutants no_trunc",
    ] {
        let (text, _) = check(&format!("{arguments} --max-states 10"));
        assert!(text.contains("flow_control=off"), "{arguments}: {text}");
    }
}

/// A running `check explore`, and its output up to the URL of stateright's explorer.
struct Explorer {
    process: Child,
    port: u16,
    output: String,
}

impl Explorer {
    fn start(arguments: &str) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_check"));
        command
            .args(["explore", "--port", "0"])
            .args(arguments.split_whitespace());
        let mut process = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut reader = BufReader::new(process.stdout.as_mut().unwrap());
        let mut output = String::new();
        while !output.contains("/stateright") {
            assert!(reader.read_line(&mut output).unwrap() > 0, "{output}");
        }
        let port = between(&output, "localhost:", "/").parse().unwrap();
        Self {
            process,
            port,
            output,
        }
    }

    fn get(&self, path: &str) -> String {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        write!(stream, "GET {path} HTTP/1.0\r\n\r\n").unwrap();
        let response = std::io::read_to_string(stream).unwrap();
        response.split_once("\r\n\r\n").unwrap().1.to_owned()
    }

    /// Asserts that the URL in `text` leads to a violation in stateright's explorer.
    fn assert_violation_at_url(&self, text: &str) {
        let address = between(text, "/stateright#/steps/", "\n");
        let (before, last) = address.rsplit_once('/').unwrap();
        let states: Value = self.get(&format!("/.states/{before}")).parse().unwrap();
        let state = &states[last.parse::<usize>().unwrap()];
        assert!(state["outcome"].to_string().contains("BROKEN"), "{state}");
        assert_eq!(state["properties"][0][2], address);
    }
}

impl Drop for Explorer {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    let (_, rest) = text.split_once(start).expect(text);
    rest.split_once(end).expect(text).0
}

#[test]
fn name_of_a_bug_opens_its_counterexample_in_stateright() {
    let explorer = Explorer::start("ZOOKEEPER-962");
    explorer.assert_violation_at_url(&explorer.output);
}

#[test]
fn printed_command_and_url_open_the_counterexample_in_stateright() {
    let (text, _) = check("bugs zk962");
    let arguments = between(&text, " explore ", "then open").replace('\\', "");
    Explorer::start(&arguments).assert_violation_at_url(&text);
}

#[test]
fn lessons_and_stateright_share_a_port() {
    let explorer = Explorer::start("");
    assert!(explorer.get("/").contains("/.playground"));
    assert!(explorer.get("/stateright").contains("Stateright Explorer"));
}

#[test]
fn the_default_report_names_each_phase_and_promise_and_claims_nothing_unfinished() {
    let (text, _) = check("--max-states 10");
    let topics = [
        "election",
        "discovery",
        "synchronization",
        "broadcast",
        "consistency",
        "one ensemble",
    ];
    for topic in topics {
        let label = format!("  {topic}: ");
        assert!(text.to_lowercase().contains(&label), "{topic}: {text}");
    }
    for unwanted in ["  holds", "scheme_one", "(3,"] {
        assert!(!text.contains(unwanted), "{unwanted}: {text}");
    }
}

#[test]
fn options_that_a_search_cannot_honor_are_rejected() {
    for arguments in [
        "run two_phase --writes 3",
        "run three_phase --servers 1",
        "run primary_backup --servers 1",
        "run zab --writes 0 --engine stateright --max-time 1",
    ] {
        assert_eq!(check(arguments), (String::new(), Some(2)), "{arguments}");
    }
}

#[test]
fn a_malformed_vote_disables_the_symmetry() {
    let (text, _) = check("run zab --writes 0 --malformed-votes 1 --max-states 2000");
    assert!(last_line(&text).contains("nothing is violated"), "{text}");
}

#[test]
fn exact_reports_the_searches_that_it_has_not_compared() {
    let (text, code) = check("exact election --max-states 2000");
    assert!(last_line(&text).starts_with("EXACT: 1 of 3 "), "{text}");
    assert_eq!(code, Some(0));
}

#[test]
fn help_is_short_and_leads_to_the_other_options() {
    for command in ["run", "live", "explore", "exact"] {
        let (text, _) = check(&format!("{command} --help"));
        assert!(text.lines().count() <= 60, "{text}");
        assert!(
            text.contains("--writes <N>") && text.contains("--help-all"),
            "{text}"
        );
        let (text, code) = check(&format!("{command} --help-all"));
        assert!(text.contains("--malformed-votes"), "{text}");
        assert_eq!(code, Some(0));
    }
}

#[test]
fn the_verbose_report_has_one_row_per_model() {
    let (text, _) = check("--max-states 10 --verbose");
    let (searches, text) = text.split_once("  subject  ").expect("a table of models");
    assert!(searches.contains("(3,1,0,1)"), "{searches}");
    for (search, _) in keepright_check::CHECK.default_searches {
        let name = search.split(' ').next().expect("a name");
        let rows = text
            .lines()
            .filter(|line| line.starts_with(&format!("{name}  ")));
        assert_eq!(rows.count(), 1, "{name}: {text}");
    }
    let (report, _) = check("--max-states 100 --json");
    let report: Value = serde_json::from_str(&report).expect("the report is JSON");
    assert_eq!(report["passed"], false);
}

#[test]
fn a_bug_is_explained_and_linked_to_its_report() {
    let (text, code) = check("bugs ZOOKEEPER-962");
    for expected in [
        "What happened: ",
        "https://issues.apache.org/jira/browse/ZOOKEEPER-962",
        "local_primary_order is violated after",
        "PASSED: the bug was reproduced and caught",
    ] {
        assert!(text.contains(expected), "{expected}: {text}");
    }
    assert_eq!(code, Some(0));
}

#[test]
fn two_phase_commit_has_agreement_but_can_block() {
    let (report, code) = check("compare --json");
    let report: Value = serde_json::from_str(&report).expect("the report is JSON");
    let mut protocols = report["protocols"]
        .as_array()
        .expect("a list of protocols")
        .iter();
    let row = protocols
        .find(|row| row["name"] == "two_phase")
        .expect("a row for two_phase");
    assert_eq!(row["verdicts"]["agreement"], "holds");
    assert_eq!(row["verdicts"]["progress"], "in part");
    assert_eq!(code, Some(0));
}

#[test]
#[ignore = "needs the solver cvc5; cargo xtask candidate runs it"]
fn proof_fails_if_an_action_is_unreachable() {
    // Without a candidate, no epoch begins, so every theorem still holds.
    let text = proof::SPECIFICATION.replace(", candidate(n, e)", "");
    let file = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join("without_leaders.spec");
    std::fs::write(&file, text + "action idle(n)").expect("the directory is writable");
    let output = Command::new(env!("CARGO_BIN_EXE_check"))
        .args(["prove", "--solver", "cvc5", "--spec"])
        .arg(file)
        .output()
        .expect("check starts");
    let text = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(1), "{text}");
    assert!(!text.contains("every action can occur"), "{text}");
    for problem in ["the action begin in step 3", "the action idle is in no run"] {
        assert!(last_line(&text).contains(problem), "{text}");
    }
}
