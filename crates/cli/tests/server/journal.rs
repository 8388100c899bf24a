//! Tests that the checker's `replay` and `explain` process the journals of real servers.
//!
//! Spec: `spec/server/journal.md`.

use super::fixture::checker;
use super::*;
use keepright_data::jute;
use keepright_service::Input;
use keepright_service::PeerMsg;
use keepright_service::journal::{
    ChainDigests, FRAME_HEADER_BYTES, Frame, MAGIC, read_frame, read_header, read_record,
};
use keepright_zab::Message;
use std::ops::Range;
use std::path::Path;

/// Returns a command for a server that writes its journal to `root/ID`.
fn journaling(root: &Path) -> Command {
    // The last argument is the path of zoo.cfg.
    let script = r#"exec "$@" --journal "$0/$(cat "${4%/*}/myid")""#;
    let mut shell = Command::new("sh");
    shell.args(["-c", script]).arg(root).arg(executable());
    shell
}

/// Creates `count` znodes, with up to 16 requests in flight.
fn write(server: &mut Server, prefix: &str, count: usize) {
    let mut client = server.client();
    let paths = (0..count).map(|i| format!("/{prefix}-{i}"));
    let requests = Vec::from_iter(paths.map(|path| create(&path, path.as_bytes())));
    for batch in requests.chunks(16) {
        client.call_batch(batch).unwrap();
    }
}

/// Adds a server through its own client port, and returns the new membership.
fn join(ensemble: &mut Ensemble, id: usize, leaving: &str) -> String {
    let request = Request::Reconfig(jute::Reconfiguration {
        joining: ensemble.lines.lines().nth(id - 1).unwrap().to_owned(),
        leaving: leaving.to_owned(),
        members: String::new(),
        version: -1,
    });
    match ensemble.server(id).client().reconfigure(&request).result {
        Ok(Response::Data(data, _)) => String::from_utf8(data.to_vec()).unwrap(),
        other => panic!("{other:?}"),
    }
}

/// Runs `replay`, and returns whether it succeeded and its output.
fn replay(dirs: &[PathBuf], options: &[&str]) -> (bool, String) {
    let output = checker()
        .arg("replay")
        .args(dirs)
        .args(options)
        .output()
        .unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8(text).unwrap())
}

/// Returns the number that precedes `word` in `text`.
fn number_before(text: &str, word: &str) -> u64 {
    let before = text.split(word).next().unwrap();
    before
        .split_whitespace()
        .next_back()
        .unwrap()
        .parse()
        .unwrap()
}

/// Copies a journal directory, so that a test can modify it.
fn copy(journal: &Path, to: &Path) -> PathBuf {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(journal).unwrap() {
        let entry = entry.unwrap();
        fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
    to.to_owned()
}

/// Returns the byte ranges of the complete records in a journal file, without the header.
fn records(bytes: &[u8]) -> Vec<Range<usize>> {
    let mut ranges = Vec::new();
    let mut offset = MAGIC.len();
    while let Frame::Complete { rest, .. } = read_frame(&bytes[offset..]) {
        let end = bytes.len() - rest.len();
        ranges.push(offset..end);
        offset = end;
    }
    ranges.remove(0);
    ranges
}

/// Recomputes the checksum of a frame.
fn fix_checksum(bytes: &mut [u8], frame: Range<usize>) {
    let content = frame.start + FRAME_HEADER_BYTES..frame.end;
    let checksum = simd_adler32::adler32(&&bytes[content.clone()]).to_be_bytes();
    bytes[content.start - 4..content.start].copy_from_slice(&checksum);
}

/// Recomputes the input digests of all records.
fn forge_inputs(bytes: &mut [u8]) {
    let mut before = ChainDigests::default();
    for frame in records(bytes) {
        let content = frame.start + FRAME_HEADER_BYTES;
        let record = read_record(&bytes[content..frame.end]).unwrap();
        before = before.after_input(record.at, record.bytes);
        let inputs = before.inputs.to_be_bytes();
        bytes[content + 8..content + 16].copy_from_slice(&inputs);
        fix_checksum(bytes, frame);
    }
}

/// Finds the first record that proposes a new znode. Returns its number, its byte range and the
/// offset of the znode's name.
fn find_proposal(bytes: &[u8]) -> (usize, Range<usize>, usize) {
    let of_proposal = |(_, frame): &(usize, Range<usize>)| {
        let record = read_record(&bytes[frame.start + FRAME_HEADER_BYTES..frame.end]).unwrap();
        let is_proposal = matches!(
            record.input,
            Input::Peer(_, PeerMsg::Zab(Message::Propose(_)))
        );
        is_proposal && find(record.bytes, b"/first-").is_some()
    };
    let (index, frame) = records(bytes)
        .into_iter()
        .enumerate()
        .find(of_proposal)
        .expect("a follower was sent a proposal");
    let location = frame.start + find(&bytes[frame.clone()], b"/first-").unwrap() + 1;
    (index + 1, frame, location)
}

fn find(bytes: &[u8], part: &[u8]) -> Option<usize> {
    bytes.windows(part.len()).position(|window| window == part)
}

#[test]
fn journals_of_a_run_with_a_killed_leader_replay_without_violations() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    let mut ensemble = Ensemble::start_by(|| journaling(root), [1, 2, 3], "snapCount=100\n");
    let first = ensemble.leader();
    let follower = first % 3 + 1;
    write(ensemble.server(follower), "first", 120);
    // A kill could tear the last record, but a pause does not interrupt a write.
    ensemble.server(first).pause();
    ensemble.server(first).kill();
    let second = ensemble.leader();
    write(ensemble.server(second), "second", 120);
    ensemble.server(first).start_again();
    ensemble.all_serve();
    write(ensemble.server(first), "third", 120);
    ensemble.servers.iter_mut().for_each(Server::stop);
    let dirs: Vec<_> = (1..=3)
        .map(|server| root.join(server.to_string()))
        .collect();

    let (passed, text) = replay(&dirs, &[]);
    assert!(passed && text.contains("PASSED"), "{text}");
    assert!(
        !text.contains("VIOLATED") && !text.contains("note:"),
        "{text}"
    );
    let verdicts = text.matches(" holds ").count() + text.matches(" vacuous ").count();
    assert_eq!(verdicts, 30, "{text}");
    assert_eq!(number_before(&text, " restarts"), 1, "{text}");
    // Creating a session is a transaction too.
    assert!(
        number_before(&text, " transactions committed") >= 363,
        "{text}"
    );
    assert!(number_before(&text, " elections won") >= 2, "{text}");

    explain_reports_the_failover(root, first, second);
    trace_is_exported(root, &dirs);
    missing_journal_is_reported(&dirs, first);
    torn_record_is_dropped(root, &dirs, first);
    corrupt_record_is_rejected(root, &dirs, follower);
    modified_input_is_rejected(root, &dirs, follower);
    missing_record_is_rejected(root, &dirs, follower);
    forged_input_makes_the_replay_diverge(root, &dirs, follower);
    lost_durable_state_is_reported(root, &dirs, first);
}

/// `explain` finds the journals, and reports the crash and the new leader in its output and
/// its page.
fn explain_reports_the_failover(root: &Path, first: usize, second: usize) {
    let page = root.join("incident.html");
    let mut check = checker();
    check.arg("explain").arg(root);
    let output = check.arg("--page").arg(&page).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success(), "{text}");
    let page = fs::read_to_string(page).unwrap();
    for expected in [
        format!("server {first} is down"),
        format!("server {second} becomes the leader of epoch"),
        " without a leader".to_owned(),
        "made 360 writes".to_owned(),
        "PASSED: ".to_owned(),
    ] {
        // The output is wrapped.
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(text.contains(expected.trim()), "{expected}: {text}");
        assert!(page.contains(&expected), "{expected}: {page}");
    }
    assert!(page.contains("committed_survives") && page.contains("<svg id='lanes'"));
    // The page contains no client data, scripts or external resources.
    for absent in ["/first-", "<script", "src="] {
        assert!(!page.contains(absent), "{absent}: {page}");
    }
}

#[test]
fn journals_of_a_run_with_reconfigurations_replay_without_violations() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    let keys = "reconfigEnabled=true\nskipACL=yes\nsnapCount=50\n";
    let mut ensemble = Ensemble::start_by(|| journaling(root), [1, 2, 3], keys);
    ensemble.all_serve();
    ensemble.add(journaling(root), 4, keys);
    let first = ensemble.leader();
    write(ensemble.server(4), "non-member", 60);
    // Server 4 joins, and the leader leaves.
    let list = join(&mut ensemble, 4, &first.to_string());
    assert!(
        list.contains("server.4=") && !list.contains(&format!("server.{first}=")),
        "{list}"
    );
    eventually("another leader", || ensemble.leader() != first);
    let second = ensemble.leader();
    write(ensemble.server(first), "replaced", 60);
    let quorum = ensemble.server(second).word("quor");
    assert!(quorum.contains("Role: LEADING\nQuorum: yes\n"), "{quorum}");
    for server in (1..=4).filter(|server| *server != second) {
        let line = format!("Server {server}: has acknowledged 0x");
        assert!(quorum.contains(&line), "{quorum}");
    }
    // The ensemble works without the removed server and one of its three voters.
    let third = (1..=4)
        .find(|server| ![first, second].contains(server))
        .unwrap();
    ensemble.server(first).kill();
    ensemble.server(third).kill();
    let leader = ensemble.leader();
    write(ensemble.server(leader), "fewer", 60);
    // The configuration files still list the original members.
    ensemble.server(first).start_again();
    ensemble.server(third).start_again();
    ensemble.leader();
    ensemble.servers.iter_mut().for_each(Server::stop);
    (1..=4).for_each(|server| ensemble.server(server).start_again());
    let leader = ensemble.leader();
    assert_ne!(leader, first, "it has no vote");
    write(ensemble.server(first), "again", 60);
    let list = join(&mut ensemble, first, "");
    assert!(list.contains(&format!("server.{first}=")), "{list}");
    write(ensemble.server(leader), "four", 60);
    ensemble.servers.iter_mut().for_each(Server::stop);
    let dirs: Vec<_> = (1..=4)
        .map(|server| root.join(server.to_string()))
        .collect();
    let (passed, text) = replay(&dirs, &[]);
    assert!(passed && text.contains("PASSED"), "{text}");
    assert!(
        !text.contains("VIOLATED") && !text.contains("needs all voters"),
        "{text}"
    );
    for witness in ["reconfiguration_delivered", "membership_activated"] {
        let line = text.lines().find(|line| line.contains(witness));
        assert!(line.is_some_and(|line| line.contains("in step")), "{text}");
    }
}

fn trace_is_exported(root: &Path, dirs: &[PathBuf]) {
    let json = root.join("run.json");
    let svg = root.join("run.svg");
    let files = [json.to_str().unwrap(), svg.to_str().unwrap()];
    let (passed, text) = replay(
        dirs,
        &["--save", files[0], "--svg", files[1], "--to", "600"],
    );
    assert!(passed, "{text}");
    let trace: serde_json::Value = serde_json::from_slice(&fs::read(&json).unwrap()).unwrap();
    assert_eq!(trace["servers"], serde_json::json!([1, 2, 3]));
    let steps = trace["steps"].as_array().unwrap();
    let descriptions: Vec<_> = steps
        .iter()
        .map(|s| s["description"].as_str().unwrap())
        .collect();
    for expected in [
        "starts with epochs 0/0",
        "receives NewEpoch(1",
        "receives Ack(epoch 1",
    ] {
        assert!(
            descriptions.iter().any(|s| s.contains(expected)),
            "{expected}: {descriptions:?}"
        );
    }
    let numbers: Vec<_> = steps
        .iter()
        .map(|step| step["number"].as_u64().unwrap())
        .collect();
    assert!(numbers.is_sorted() && numbers.iter().all(|number| *number <= 600));
    let received = steps
        .iter()
        .map(|step| (&step["number"], &step["received"]));
    for (number, received) in received.filter(|(_, received)| !received.is_null()) {
        assert!(
            received["sent"].as_u64() < number.as_u64(),
            "{received} in {number}"
        );
    }
    assert_eq!(steps[0]["lines"].as_array().unwrap().len(), 3);
    let svg = fs::read_to_string(svg).unwrap();
    assert!(svg.starts_with("<svg") && svg.contains("NewEpoch(1") && svg.contains("server 3"));
}

fn missing_journal_is_reported(dirs: &[PathBuf], missing: usize) {
    let given: Vec<_> = (1..=3).filter(|server| *server != missing).collect();
    let given: Vec<_> = given
        .iter()
        .map(|server| dirs[server - 1].clone())
        .collect();
    let (passed, text) = replay(&given, &[]);
    let note = format!("messages from server {missing}, whose journal was not given");
    assert!(passed && text.contains(&note), "{text}");
    assert!(text.contains("needs all voters"), "{text}");
}

/// Replaces one server's journal with a copy whose first file is modified. Returns the directories
/// and that file.
fn tampered(
    root: &Path,
    dirs: &[PathBuf],
    server: usize,
    name: &str,
    tamper: impl FnOnce(&mut Vec<u8>),
) -> (Vec<PathBuf>, PathBuf) {
    let mut dirs = dirs.to_vec();
    let copied = copy(&dirs[server - 1], &root.join(name));
    let file = copied.join("journal.00000001");
    let mut bytes = fs::read(&file).unwrap();
    tamper(&mut bytes);
    fs::write(&file, bytes).unwrap();
    dirs[server - 1] = copied;
    (dirs, file)
}

fn torn_record_is_dropped(root: &Path, dirs: &[PathBuf], killed: usize) {
    let (dirs, file) = tampered(root, dirs, killed, "torn", |bytes| {
        let last = records(bytes).pop().unwrap();
        bytes.truncate(last.end - 3);
    });
    let (passed, text) = replay(&dirs, &[]);
    let note = format!("note: {}: record ", file.display());
    // The note may be wrapped.
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(
        passed && text.contains(&note) && text.contains("dropped a torn record"),
        "{text}"
    );
}

fn corrupt_record_is_rejected(root: &Path, dirs: &[PathBuf], server: usize) {
    let mut offset = 0;
    let (dirs, file) = tampered(root, dirs, server, "corrupt", |bytes| {
        let frame = records(bytes).swap_remove(16);
        offset = frame.start;
        bytes[frame.end - 1] ^= 1;
    });
    let (passed, text) = replay(&dirs, &[]);
    let location = format!(
        "{}: record 17 at offset {offset} is corrupt",
        file.display()
    );
    assert!(!passed && text.contains(&location), "{location}: {text}");
}

fn modified_input_is_rejected(root: &Path, dirs: &[PathBuf], server: usize) {
    let mut location = String::new();
    let (dirs, file) = tampered(root, dirs, server, "changed", |bytes| {
        let (number, frame, name) = find_proposal(bytes);
        location = format!("record {number} at offset {}", frame.start);
        bytes[name] ^= 1;
        fix_checksum(bytes, frame);
    });
    let (passed, text) = replay(&dirs, &[]);
    let location = format!("{}: {location}: this input was modified", file.display());
    assert!(!passed && text.contains(&location), "{location}: {text}");
}

fn missing_record_is_rejected(root: &Path, dirs: &[PathBuf], server: usize) {
    let mut location = String::new();
    let (dirs, file) = tampered(root, dirs, server, "missing", |bytes| {
        let (number, frame, _) = find_proposal(bytes);
        location = format!("record {number} at offset {}", frame.start);
        bytes.drain(frame);
    });
    let (passed, text) = replay(&dirs, &[]);
    let location = format!("{}: {location}: this input was modified", file.display());
    assert!(!passed && text.contains(&location), "{location}: {text}");
}

/// If the input digests are recomputed too, the actor's outputs reveal the change, in that step or
/// a later one.
fn forged_input_makes_the_replay_diverge(root: &Path, dirs: &[PathBuf], server: usize) {
    let (dirs, file) = tampered(root, dirs, server, "forged", |bytes| {
        let records = records(bytes);
        let is_save = |frame: &Range<usize>| {
            let record = read_record(&bytes[frame.start + FRAME_HEADER_BYTES..frame.end]).unwrap();
            matches!(record.input, Input::Saved(1))
        };
        let index = records
            .iter()
            .rposition(is_save)
            .expect("a save was durable");
        let frame = records[index].clone();
        bytes[frame.end - 1] = 0; // Saved(0)
        fix_checksum(bytes, frame);
        forge_inputs(bytes);
    });
    let (passed, text) = replay(&dirs, &[]);
    let location = format!("{}: record ", file.display());
    let message = text
        .split_once(&location)
        .map(|(_, message)| message)
        .unwrap_or_default();
    assert!(
        !passed && message.contains(": the replay diverges from the recorded run: "),
        "{location}: {text}"
    );
}

/// Replaces a server's second journal file with one that starts from an empty disk.
fn lost_durable_state_is_reported(root: &Path, dirs: &[PathBuf], restarted: usize) {
    let mut dirs = dirs.to_vec();
    let copied = copy(&dirs[restarted - 1], &root.join("lost"));
    let second = copied.join("journal.00000002");
    let bytes = fs::read(&second).unwrap();
    let Frame::Complete { content, .. } = read_frame(&bytes[MAGIC.len()..]) else {
        panic!("a header");
    };
    let header = read_header(content).unwrap();
    // The new file has a single record: a start with an empty disk.
    let replica = header.replica();
    let mut state = None;
    let mut out = stateright::actor::Out::new();
    let mut file = Vec::new();
    keepright_service::journal::push_start(&mut file, &header);
    let input = Input::Start(Box::default());
    let record = keepright_service::journal::begin_record(&mut file, u64::MAX, &input);
    input.run(&replica, &mut state, &mut out);
    let before = ChainDigests::default();
    keepright_service::journal::end_record(&mut file, record, before, &out, &mut Vec::new());
    fs::write(&second, file).unwrap();
    dirs[restarted - 1] = copied;
    let (passed, text) = replay(&dirs, &[]);
    assert!(!passed && text.contains("FAILED"), "{text}");
    let line = format!("LOST: server {restarted} recovers the epochs 0/0");
    assert!(text.contains(&line), "{text}");
}
