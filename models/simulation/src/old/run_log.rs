//! Records the log of a run with simulated timestamps, and counts coverage marks.
//!
//! Recording does not influence the run.
//!
//! Spec: `spec/verification/simulation.md`.

use keepright_platform::outln;
use keepright_zab::Ignored;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::Duration;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Metadata, Subscriber, span};

/// The number of recent lines that are kept.
const MAX_LINES: usize = 60;

/// The text that recovery logs if a power loss left a hole in the log. It is counted like a mark,
/// but is not required: only one random run in 200 reaches it. The power-loss test requires it
/// instead.
pub const HOLE: &str = "a sector is missing";

/// The coverage marks: rare branches that a thousand runs must reach.
///
/// Each mark is a fragment of a log line, or of the reason for which the actor ignored an input.
pub const MARKS: [&str; 30] = [
    "left by an interrupted write",
    "failed to write snapshot",
    "history replaced by a snapshot",
    "the disk of this server is stalled",
    "is no longer the leader",
    "the epoch was not established within initLimit",
    "lost contact with the leader",
    "no quorum remains",
    "no links to a quorum",
    "this server is no longer a voter",
    "ran out of zxids",
    "deleted unused znode",
    "transaction logs have diverged",
    "both servers have a leader",
    "earlier election round",
    "no link to the candidate",
    "different leader or epoch",
    "the sender or candidate is not a voter",
    "the peer's history has diverged",
    "duplicate",
    "an earlier message is missing",
    "the leader retains its log for a learner",
    "a wiped server has a stale configuration file",
    "a disk is wiped during a reconfiguration",
    "gets its original disk back",
    "dies after a reconfiguration",
    "a backup is restored",
    "repaired history is durable",
    "the disk cannot read a sector",
    "a write completes on its connection after an election",
];

thread_local! {
    /// The simulated time, and the server that is running. Server 0 is the simulator itself.
    static MOMENT: Cell<(Duration, u8)> = const { Cell::new((Duration::ZERO, 0)) };
    static RUN_LOG: RefCell<RunLog> = RefCell::new(RunLog::default());
}

/// The record of a run.
#[derive(Default)]
pub struct RunLog {
    /// The last lines.
    pub lines: VecDeque<String>,
    /// The number of times that each of the [`MARKS`] was reached.
    pub marks: BTreeMap<&'static str, u64>,
    /// The sequence numbers of the injected faults.
    pub faults: Vec<u64>,
    ignored: Vec<(Ignored, u64)>,
    prints: bool,
}

/// Counts an input that the actor ignored.
pub fn on_ignored(why: Ignored) {
    RUN_LOG.with_borrow_mut(
        |log| match log.ignored.iter_mut().find(|(known, _)| *known == why) {
            Some((_, count)) => *count += 1,
            None => log.ignored.push((why, 1)),
        },
    );
}

/// Records that the fault with this sequence number was injected.
pub fn on_fault(number: u64) {
    RUN_LOG.with_borrow_mut(|log| log.faults.push(number));
}

/// Sets the time and the server id for the following log lines.
pub fn set_moment(elapsed: Duration, sid: u8) {
    MOMENT.set((elapsed, sid));
}

/// Calls `run` and records what it logs on this thread. Also prints the lines if `prints` is set.
pub fn record<T>(prints: bool, run: impl FnOnce() -> T) -> (T, RunLog) {
    RUN_LOG.set(RunLog {
        prints,
        ..RunLog::default()
    });
    let done = tracing::subscriber::with_default(Recorder, run);
    let mut log = RUN_LOG.take();
    for (why, count) in &log.ignored {
        let reason = why.to_string();
        if let Some(mark) = MARKS.iter().find(|mark| reason.contains(**mark)) {
            *log.marks.entry(mark).or_default() += count;
        }
    }
    (done, log)
}

/// Calls `run` without recording its log or its marks.
pub fn unrecorded<T>(run: impl FnOnce() -> T) -> T {
    let log = RUN_LOG.take();
    let done = run();
    RUN_LOG.set(log);
    done
}

/// Appends a line to the log, and counts the marks in it.
pub fn append(message: &str) {
    let (elapsed, sid) = MOMENT.get();
    let who = match sid {
        0 => String::new(),
        sid => format!(" server {sid}:"),
    };
    let line = format!("{:>10.6}{who} {message}", elapsed.as_secs_f64());
    RUN_LOG.with_borrow_mut(|log| {
        let counted = MARKS.iter().chain([&HOLE]);
        for mark in counted.filter(|mark| message.contains(**mark)) {
            *log.marks.entry(mark).or_default() += 1;
        }
        if log.prints {
            outln!("{line}");
        }
        log.lines.push_back(line);
        if log.lines.len() > MAX_LINES {
            log.lines.pop_front();
        }
    });
}

/// A `tracing` subscriber that appends events to the current thread's log.
struct Recorder;

impl Subscriber for Recorder {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= Level::INFO
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut line = Line(String::new());
        event.record(&mut line);
        append(&line.0);
    }

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}

/// The message of an event, followed by its fields.
struct Line(String);

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        match field.name() {
            "message" => self.0.insert_str(0, &format!("{value:?}")),
            name => self.0 += &format!(" {name}={value:?}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::MARKS;
    use std::fs;
    use std::path::Path;

    /// Appends the Rust sources under `path` to `code`, except for this file and comment lines.
    fn read_code(path: &Path, code: &mut String) {
        if path.is_dir() && !path.ends_with("target") {
            for entry in fs::read_dir(path).unwrap() {
                read_code(&entry.unwrap().path(), code);
            }
        } else if path.extension().is_some_and(|it| it == "rs") && !path.ends_with("run_log.rs") {
            let text = fs::read_to_string(path).unwrap();
            code.extend(text.lines().filter(|line| !line.trim().starts_with("//")));
        }
    }

    /// Otherwise only a batch of a thousand runs would reveal that a message has been reworded.
    #[test]
    fn every_mark_is_part_of_a_message() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let mut code = String::new();
        for directory in ["src", "crates", "models/simulation"] {
            read_code(&root.join(directory), &mut code);
        }
        for mark in MARKS {
            assert!(code.contains(mark), "no message contains {mark:?}");
        }
    }
}
