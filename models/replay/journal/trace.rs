//! A real run as a trace: JSON for programs, a sequence diagram for people.
//!
//! Spec: `spec/6-server.md`, "Journal". Only steps that the invariants can see are told; their numbers are
//! those of all steps. What it must never do: show a message where nobody received it.

use super::server::Letter;
use display::messages::{Messages, short};
use display::svg::{Arrow, Diagram, LaneState, Mark, Row};
use serde::Serialize;
use service::PeerMsg;
use std::fs;
use std::ops::RangeInclusive;
use std::path::Path;
use types::ServerId;

/// The version of the JSON.
const VERSION: u32 = 1;
/// The most rows of a diagram: a person reads no more, and browsers show no more.
const ROWS: usize = 500;

/// What is told of a run.
#[derive(Serialize)]
pub struct Trace {
    format: &'static str,
    version: u32,
    servers: Vec<u8>,
    steps: Vec<Step>,
    #[serde(skip)]
    window: RangeInclusive<u64>,
    /// What was sent in the steps that find room in a diagram.
    #[serde(skip)]
    messages: Messages<Letter>,
}

/// One step.
#[derive(Serialize)]
pub struct Step {
    /// Counts every step of the run, from 1.
    pub number: u64,
    /// Nanoseconds since the Unix epoch, by the clock of the server.
    pub at: u64,
    pub server: u8,
    /// What happened.
    pub sentence: String,
    /// The message that was received: from whom, in which step it was sent, and what it says.
    pub received: Option<Received>,
    /// A line a server, after the step.
    pub lines: Vec<String>,
    /// The invariants that it broke.
    pub broken: Vec<&'static str>,
    /// What it is in a diagram.
    #[serde(skip)]
    pub mark: Mark,
    /// How the servers stand after it, in a diagram.
    #[serde(skip)]
    pub states: Vec<LaneState>,
}

/// A message at its destination.
#[derive(Serialize)]
pub struct Received {
    pub from: u8,
    /// The step in which it was sent first; `None` if no journal tells.
    pub sent: Option<u64>,
    pub message: String,
}

impl Trace {
    /// The trace of some steps of a run.
    pub fn new(servers: impl Iterator<Item = ServerId>, window: RangeInclusive<u64>) -> Self {
        Self {
            format: "keepright journal trace",
            version: VERSION,
            servers: servers.map(|id| id.0).collect(),
            steps: Vec::new(),
            window,
            messages: Messages::default(),
        }
    }

    /// Whether a step is to be told.
    pub fn wants(&self, number: u64) -> bool {
        self.window.contains(&number)
    }

    /// Tells a step.
    pub fn push(&mut self, step: Step) {
        self.steps.push(step);
    }

    /// A message that was sent in the step that was told last.
    pub fn sent(&mut self, letter: Letter, message: &PeerMsg) {
        let lane = |id: ServerId| self.servers.iter().position(|known| *known == id.0);
        let row = self.steps.len() - 1;
        if let (Some(from), Some(to)) = (lane(letter.from), lane(letter.to))
            && row < ROWS
        {
            let words = || message.to_string();
            self.messages.record_in_flight(letter, row, from, to, words);
        }
    }

    /// A message has arrived, whether that step is told or not.
    pub fn arrived(&mut self, letter: Letter) {
        self.messages.arrive(&letter, self.steps.len());
    }

    /// Writes it as JSON.
    pub fn save(&self, file: &Path) -> Result<(), String> {
        let text =
            serde_json::to_string_pretty(self).expect("a trace is made of texts and numbers");
        write(file, &text)
    }

    /// Writes it as a sequence diagram. Returns the last step that found room, if not all did.
    pub fn draw(&self, file: &Path) -> Result<Option<u64>, String> {
        write(file, &self.svg())?;
        Ok((ROWS < self.steps.len()).then(|| self.steps[ROWS - 1].number))
    }

    /// The sequence diagram.
    pub fn svg(&self) -> String {
        let shown = &self.steps[..self.steps.len().min(ROWS)];
        self.diagram(shown).draw()
    }

    /// The first and the last step that is told; `None` if there is none.
    pub fn bounds(&self) -> Option<(u64, u64)> {
        let ends = self.steps.first().zip(self.steps.last());
        ends.map(|(first, last)| (first.number, last.number))
    }

    fn diagram(&self, steps: &[Step]) -> Diagram {
        let lane = |id: u8| self.servers.iter().position(|known| *known == id);
        let row = |step: &Step| Row {
            number: step.number,
            clock: Some(clock(step.at)),
            text: step.sentence.clone(),
            states: step.states.clone(),
            marks: lane(step.server)
                .map(|lane| (lane, step.mark))
                .into_iter()
                .collect(),
            arrow: step.received.as_ref().and_then(|received| {
                Some(Arrow {
                    from: lane(received.from)?,
                    since: sent_in(steps, received),
                    to: lane(step.server)?,
                    label: short(&received.message),
                })
            }),
        };
        let broken = steps
            .iter()
            .flat_map(|step| step.broken.iter().map(|id| (id, step.number)));
        let broken: Vec<_> = broken
            .map(|(id, number)| format!("{id} in step {number}"))
            .collect();
        let bounds = steps.first().zip(steps.last());
        Diagram {
            title: match bounds {
                Some((first, last)) => {
                    format!(
                        "journals, steps {} to {}, times in UTC",
                        first.number, last.number
                    )
                }
                None => "journals, no step that can be told".to_owned(),
            },
            lanes: self
                .servers
                .iter()
                .map(|id| format!("server {id}"))
                .collect(),
            rows: steps.iter().map(row).collect(),
            // Votes are repeated, and the next one makes up for the last.
            undelivered: self
                .messages
                .undelivered(&["Propose", "Inform"], "Notification"),
            violation: (!broken.is_empty()).then(|| broken.join("; ")),
        }
    }
}

/// The row in which a message was sent; if that step is not shown, the last one before it. `None` if it came before all of them, or
/// no journal tells.
fn sent_in(steps: &[Step], received: &Received) -> Option<usize> {
    let sent = received.sent?;
    let rows = steps.partition_point(|step| step.number <= sent);
    rows.checked_sub(1)
}

/// The time of day, in UTC, as in the log of a server.
pub fn clock(nanoseconds: u64) -> String {
    let milliseconds = nanoseconds / 1_000_000;
    let seconds = milliseconds / 1000 % 86_400;
    let (hour, minute, second) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    format!(
        "{hour:02}:{minute:02}:{second:02}.{:03}",
        milliseconds % 1000
    )
}

pub fn write(file: &Path, text: &str) -> Result<(), String> {
    fs::write(file, text).map_err(|error| format!("cannot write {}: {error}", file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_that_one_server_of_two_received_is_drawn_as_lost_to_the_other() {
        let [first, second, third] = [1, 2, 3].map(ServerId);
        let mut trace = Trace::new([first, second, third].into_iter(), 1..=2);
        trace.push(Step {
            number: 1,
            at: 0,
            server: 1,
            sentence: "server 1 commits".to_owned(),
            received: None,
            lines: Vec::new(),
            broken: Vec::new(),
            mark: Mark::Step,
            states: Vec::new(),
        });
        let epoch = types::Epoch(1);
        let zxid = types::Zxid::new(epoch, 1);
        let commit = PeerMsg::Zab(zab::Message::Commit(zab::Commit {
            epoch,
            zxid,
            counts: true,
        }));
        let letters = [second, third].map(|to| Letter::new(first, to, &commit));
        for letter in letters {
            trace.sent(letter, &commit);
        }
        let lost = |trace: &Trace| -> Vec<usize> {
            let diagram = trace.diagram(&trace.steps);
            diagram.undelivered.iter().map(|lost| lost.to).collect()
        };
        assert!(lost(&trace).is_empty(), "neither has it, so it may be late");
        trace.arrived(letters[0]);
        assert_eq!(lost(&trace), [2]);
    }
}
