//! Runs the transcripts: text files that list commands and every effect that they have.
//!
//! `tests/transcripts/README.md` describes the commands and how to regenerate the files.

use crate::cluster::{Cluster, Effects, Event, config, s, voters};
use keepright_properties::invariants;
use keepright_properties::{Envelope, Writes};
use keepright_types::{ServerId, Zxid};
use keepright_zab::{Config, Message, Msg, State, StepOutcome, Timer, display};
use std::fmt::Write as _;
use std::path::Path;

/// Runs commands on a cluster, and describes their effects as text.
struct Transcript {
    cluster: Cluster,
    lines: Vec<String>,
}

/// The number of heartbeat rounds after which `settle` assumes a livelock.
const MAX_SETTLE_ROUNDS: usize = 10_000;

impl Transcript {
    fn new(config: Config) -> Self {
        let mut cluster = Cluster::new(config);
        cluster.instant_saves = true;
        Self {
            cluster,
            lines: Vec::new(),
        }
    }

    /// Returns a server's role and commit point. The transcript gets a line when either changes.
    fn status(&self, id: ServerId) -> (String, Zxid) {
        let Some(state) = &self.cluster.nodes[&id].state else {
            return ("down".to_owned(), Zxid::ZERO);
        };
        let role = state.role().to_string();
        let role = role.split(" (").next().unwrap_or_default();
        (role.to_owned(), state.committed())
    }

    /// Runs a step of a server and writes down its result. Returns whether the step had an effect.
    fn step(&mut self, id: ServerId, step: &dyn Fn(&mut Cluster) -> Effects) -> bool {
        let (role, committed) = self.status(id);
        let effects = step(&mut self.cluster);
        let why = match effects.outcome {
            StepOutcome::StartedElection(ref why) => format!(": {why}"),
            StepOutcome::Handled | StepOutcome::Ignored(_) => String::new(),
        };
        let now = self.status(id);
        if now.0 != role {
            self.lines.push(format!("{id} is {}{why}", now.0));
        }
        if now.1 > committed {
            let state = self.cluster.state(id);
            let delivered = invariants::delivered(state);
            let new = delivered.iter().filter(|entry| entry.zxid > committed);
            let new = display::entries::<Writes>(new.copied());
            if new != "-" {
                self.lines.push(format!("{id} delivers {new}"));
            }
        }
        effects.changed || !effects.sent.is_empty()
    }

    /// Delivers a message. Consecutive identical messages from one sender share a line.
    fn deliver(&mut self, envelope: &Envelope) {
        let Envelope { src, dst, message } = envelope;
        if !self.cluster.arrives(envelope) {
            return;
        }
        let at = self.lines.len();
        let known = self.cluster.state(*dst).status_of(*src).map(|it| it.role);
        let repeats_role = matches!(message, Message::Status(it) if Some(it.role) == known);
        let has_effect = self.step(*dst, &|cluster| cluster.deliver(envelope));
        if !has_effect || (repeats_role && self.lines.len() == at) {
            return;
        }
        let head = format!("{src} -> ");
        let tail = format!(": {message}");
        let same = |line: &String| line.starts_with(&head) && line.ends_with(&tail);
        match at.checked_sub(1).filter(|last| same(&self.lines[*last])) {
            Some(last) => {
                let end = self.lines[last].len() - tail.len();
                let receivers = &self.lines[last][head.len()..end];
                if receivers.split(' ').all(|known| known != dst.to_string()) {
                    self.lines[last].insert_str(end, &format!(" {dst}"));
                }
            }
            None => self.lines.insert(at, format!("{head}{dst}{tail}")),
        }
    }

    /// Delivers all messages in order and fires heartbeats until no state changes. The last round,
    /// which changes nothing, is omitted from the transcript.
    fn settle(&mut self) {
        for _ in 0..MAX_SETTLE_ROUNDS {
            self.deliver_all();
            let before = self.states();
            let lines = self.lines.len();
            for id in self.cluster.ids() {
                if self.cluster.up(id) {
                    self.step(id, &|cluster| cluster.fire(id, Timer::Heartbeat));
                }
            }
            self.deliver_all();
            if self.states() == before {
                self.lines.truncate(lines);
                return;
            }
        }
        panic!("the ensemble does not settle:\n{}", self.lines.join("\n"));
    }

    fn deliver_all(&mut self) {
        loop {
            if let Some(envelope) = self.cluster.intercept() {
                self.deliver(&envelope);
            } else if let Some(id) = self.finalizing() {
                self.step(id, &|cluster| cluster.fire(id, Timer::Finalize));
            } else {
                return;
            }
        }
    }

    /// Returns the first server whose `Timer::Finalize` is running.
    fn finalizing(&self) -> Option<ServerId> {
        let mut ids = self.cluster.ids().into_iter();
        ids.find(|id| self.cluster.is_queued(&Event::Fire(*id, Timer::Finalize)))
    }

    fn states(&self) -> Vec<Option<State<Writes>>> {
        let nodes = self.cluster.nodes.values();
        nodes.map(|node| node.state.clone()).collect()
    }

    /// Returns the oldest message in flight that matches `SRC -> DST NAME`.
    fn find(&self, words: &[&str]) -> Envelope {
        let [src, "->", dst, name] = words else {
            panic!("expected a message such as `1 -> 3 NewEpoch`, not {words:?}");
        };
        let src = server(src);
        let dst = server(dst);
        let wanted =
            |e: &Envelope| e.src == src && e.dst == dst && e.message.to_string().starts_with(name);
        let found = self.cluster.in_flight().find(|e| wanted(e)).cloned();
        found.unwrap_or_else(|| panic!("no {name} is in flight from {src} to {dst}"))
    }

    fn show(&mut self) {
        for id in self.cluster.ids() {
            let node = &self.cluster.nodes[&id];
            let disk = &node.disk;
            let mut line = match &node.state {
                None => format!("{id} is down"),
                Some(state) => format!("{id} is {}", state.role()),
            };
            let snapshot = disk.history.snapshot().zxid;
            let entries = disk.history.entries();
            let _ = write!(
                line,
                "; epoch {}, accepted {}; ",
                disk.current_epoch, disk.accepted_epoch
            );
            if snapshot > Zxid::ZERO {
                let _ = write!(line, "snapshot {snapshot}, ");
            }
            line.push_str(&display::entries::<Writes>(entries));
            self.lines.push(line);
        }
    }

    fn execute(&mut self, command: &str) {
        let words: Vec<_> = command.split_whitespace().collect();
        match words[..] {
            ["start", ref ids @ ..] => {
                for id in servers(ids) {
                    self.step(id, &|cluster| cluster.start(id));
                }
            }
            ["crash", ref ids @ ..] => {
                for id in servers(ids) {
                    self.cluster.crash(id, 0);
                }
            }
            ["settle"] => self.settle(),
            ["established", ref ids @ ..] => {
                for id in servers(ids) {
                    self.step(id, &|cluster| cluster.start(id));
                }
                self.settle();
                self.lines.clear();
                self.show();
            }
            ["deliver", ref datagram @ ..] => {
                let envelope = self.find(datagram);
                self.cluster.lose(&envelope);
                self.deliver(&envelope);
            }
            ["repeat", ref datagram @ ..] => {
                let envelope = self.find(datagram);
                self.deliver(&envelope);
            }
            ["lose", "everything"] => while self.cluster.intercept().is_some() {},
            ["lose", ref datagram @ ..] => {
                self.cluster.lose(&self.find(datagram));
            }
            ["write", id, number] => {
                let id = server(id);
                let number = number.parse().expect("a number");
                self.step(id, &|cluster| cluster.input(id, Msg::Propose(vec![number])));
            }
            ["reconfigure", id, "to", ref ids @ ..] => {
                let ids: Vec<u64> = servers(ids).map(|id| id.0).collect();
                let id = server(id);
                self.step(id, &|cluster| {
                    cluster.input(id, Msg::Propose(vec![voters(&ids)]))
                });
            }
            ["heartbeat", ref ids @ ..] => {
                for id in servers(ids) {
                    self.step(id, &|cluster| cluster.fire(id, Timer::Heartbeat));
                }
            }
            [id, "misses", peer] => {
                let id = server(id);
                let peer = server(peer);
                self.step(id, &|cluster| cluster.fire(id, Timer::Peer(peer)));
            }
            [id, "times", "out"] => {
                let id = server(id);
                self.step(id, &|cluster| cluster.fire(id, Timer::Establish));
            }
            ["snapshot", id] => {
                let id = server(id);
                self.step(id, &|cluster| cluster.snapshot(id));
            }
            ["slow", "disk", id] => self.cluster.hang_disk(server(id)),
            ["flush", id] => {
                self.step(server(id), &|cluster| cluster.resume_disk(server(id)));
            }
            ["cut", ref ids @ ..] => servers(ids).for_each(|id| self.cluster.isolate(id)),
            ["heal"] => self.cluster.heal(),
            ["show"] => self.show(),
            _ => panic!("unknown command: {command}"),
        }
    }
}

fn server(word: &str) -> ServerId {
    s(word
        .parse()
        .unwrap_or_else(|_| panic!("{word} is not a server id")))
}

fn servers<'a>(words: &'a [&'a str]) -> impl Iterator<Item = ServerId> + 'a {
    words.iter().map(|word| server(word))
}

/// Creates the ensemble from a line such as
/// `ensemble: 3 voters, 1 observers, counters to 2, 0 retained`.
fn ensemble(line: &str) -> Transcript {
    let parts = line.strip_prefix("ensemble:");
    let parts = parts.unwrap_or_else(|| panic!("the first line names the ensemble, not {line}"));
    let mut voters = 3;
    let mut observers = 0;
    let mut rest = Vec::new();
    for part in parts.split(',') {
        let words: Vec<_> = part.split_whitespace().collect();
        let number = |word: &str| word.parse().expect("a number");
        match words[..] {
            [count, "voters"] => voters = number(count),
            [count, "observers"] => observers = number(count),
            _ => rest.push(words),
        }
    }
    let mut config = config(voters, observers);
    for words in rest {
        match words[..] {
            ["counters", "to", last] => config.max_counter = last.parse().expect("a number"),
            [count, "retained"] => config.retain = count.parse().expect("a number"),
            _ => panic!("no such property: {words:?}"),
        }
    }
    Transcript::new(config)
}

/// Runs the commands of a transcript, and returns the transcript with their actual effects.
fn perform(text: &str) -> String {
    let mut written = String::new();
    let mut transcript: Option<Transcript> = None;
    for line in text.lines().filter(|line| !line.starts_with("    ")) {
        let _ = writeln!(written, "{line}");
        if line.starts_with('#') || line.trim().is_empty() {
            continue;
        }
        let Some(transcript) = &mut transcript else {
            transcript = Some(ensemble(line));
            continue;
        };
        transcript.execute(line);
        for response in transcript.lines.drain(..) {
            let _ = writeln!(written, "    {response}");
        }
    }
    written
}

#[test]
fn actors_match_the_transcripts() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/transcripts");
    let entries = std::fs::read_dir(&folder).expect("the folder of transcripts");
    let mut files: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    files.retain(|file| file.extension().is_some_and(|ending| ending == "txt"));
    files.sort();
    assert!(files.len() >= 12, "{files:?}");
    for file in files {
        let text = std::fs::read_to_string(&file).expect("a transcript");
        compare(&file, &perform(&text));
    }
}

/// Compares the actual output with a file, or overwrites the file if `TRANSCRIPTS=write` is set.
pub fn compare(file: &Path, performed: &str) {
    if std::env::var("TRANSCRIPTS").is_ok_and(|value| value == "write") {
        return std::fs::write(file, performed).expect("a transcript can be written");
    }
    let text = std::fs::read_to_string(file).expect("a transcript");
    let differs = text
        .lines()
        .zip(performed.lines())
        .position(|(a, b)| a != b);
    let line = differs.unwrap_or(text.lines().count().min(performed.lines().count()));
    assert!(
        text == performed,
        "{}:{}: the output has changed:\n{performed}\nIf the change is intended, run: TRANSCRIPTS=write cargo test -p keepright-zab --test zab",
        file.display(),
        line + 1,
    );
}
