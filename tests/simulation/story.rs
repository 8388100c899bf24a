//! What the servers of a run log, with the simulated time before it, and which of the rare things have happened of which they log.
//!
//! Spec: `spec/11-simulation.md`, "Marks". What it must never do: change a run.

use console::outln;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::Duration;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Metadata, Subscriber, span};
use zab::Ignored;

/// How many of the last lines are kept.
const KEPT: usize = 60;

/// What a start says of a log in which a power cut has left a hole. It is counted like a mark; but only one drawn run in 200 has it, so
/// blackouts have to meet it.
pub const HOLE: &str = "a sector is missing";

/// What must happen in some run of every few hundred. Each is a rare branch in which mistakes would hide.
///
/// First by words of the log, then by why an input was ignored.
pub const MARKS: [&str; 22] = [
    "left by an interrupted write",
    "failed to write snapshot",
    "history replaced by a snapshot",
    "too few servers follow this one",
    "it does not lead any more",
    "it was not established within initLimit",
    ", is silent",
    "without it there is no quorum",
    "it and a quorum do not hear each other",
    "were empty, and too few others",
    "it has no vote any more",
    "are used up",
    "nobody uses",
    "neither may be cut to go on with the other",
    "both servers have a leader",
    "it is of an earlier round",
    "it is for a server that does not hear this one",
    "it is of another leader or epoch",
    "it is from or for a server without a vote",
    "it is for a server with another history",
    "it is known",
    "something before it is missing",
];

thread_local! {
    /// The simulated time, and the server whose turn it is.
    static MOMENT: Cell<(Duration, u8)> = const { Cell::new((Duration::ZERO, 0)) };
    static STORY: RefCell<Story> = RefCell::new(Story::default());
}

/// What was logged in a run.
#[derive(Default)]
pub struct Story {
    /// The last lines.
    pub lines: VecDeque<String>,
    /// How often each of the [`MARKS`] was met.
    pub marks: BTreeMap<&'static str, u64>,
    /// The numbers of the faults that have happened.
    pub faults: Vec<u64>,
    ignored: Vec<(Ignored, u64)>,
    prints: bool,
}

/// An input was ignored.
pub fn on_ignored(why: Ignored) {
    STORY.with_borrow_mut(|story| {
        match story.ignored.iter_mut().find(|(known, _)| *known == why) {
            Some((_, count)) => *count += 1,
            None => story.ignored.push((why, 1)),
        }
    });
}

/// The fault of this number happens.
pub fn on_fault(number: u64) {
    STORY.with_borrow_mut(|story| story.faults.push(number));
}

/// Says what time it is, and whose turn.
pub fn set_moment(elapsed: Duration, sid: u8) {
    MOMENT.set((elapsed, sid));
}

/// Runs something, and returns what was logged meanwhile on this thread. With `prints` it is printed, too.
pub fn record<T>(prints: bool, run: impl FnOnce() -> T) -> (T, Story) {
    STORY.set(Story {
        prints,
        ..Story::default()
    });
    let done = tracing::subscriber::with_default(Recorder, run);
    let mut story = STORY.take();
    for (why, count) in &story.ignored {
        let words = why.to_string();
        if let Some(mark) = MARKS.iter().find(|mark| words.contains(**mark)) {
            *story.marks.entry(mark).or_default() += count;
        }
    }
    (done, story)
}

/// Runs something that is no part of the story.
pub fn aside<T>(run: impl FnOnce() -> T) -> T {
    let story = STORY.take();
    let done = run();
    STORY.set(story);
    done
}

/// Adds a line.
pub fn tell(words: &str) {
    let (elapsed, sid) = MOMENT.get();
    let who = match sid {
        0 => String::new(),
        sid => format!(" server {sid}:"),
    };
    let line = format!("{:>10.6}{who} {words}", elapsed.as_secs_f64());
    STORY.with_borrow_mut(|story| {
        let counted = MARKS.iter().chain([&HOLE]);
        for mark in counted.filter(|mark| words.contains(**mark)) {
            *story.marks.entry(mark).or_default() += 1;
        }
        if story.prints {
            outln!("{line}");
        }
        story.lines.push_back(line);
        if story.lines.len() > KEPT {
            story.lines.pop_front();
        }
    });
}

/// Takes what is logged on its thread.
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
        let mut words = Words(String::new());
        event.record(&mut words);
        tell(&words.0);
    }

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}

/// The message of an event.
struct Words(String);

impl Visit for Words {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if field.name() == "message" {
            self.0 = format!("{value:?}");
        }
    }
}
