//! Exports a replayed run as JSON or as a sequence diagram.
//!
//! The trace contains only the steps that can affect an invariant. They keep their numbers from the
//! full run.
//!
//! Spec: `spec/6-server.md`.

use super::error::Error;
use super::server::MessageId;
use display::messages::{Messages, short};
use display::svg::{Arrow, Diagram, LaneState, Mark, Row};
use serde::Serialize;
use service::PeerMsg;
use std::fs;
use std::ops::RangeInclusive;
use std::path::Path;
use types::ServerId;

/// The version of the JSON format.
const VERSION: u32 = 1;
/// The maximum number of rows in a diagram. Larger diagrams are too long to read or for browsers to
/// show.
const MAX_ROWS: usize = 500;

/// The exported steps of a run.
#[derive(Serialize)]
pub struct Trace {
    format: &'static str,
    version: u32,
    servers: Vec<u8>,
    steps: Vec<Step>,
    #[serde(skip)]
    window: RangeInclusive<u64>,
    /// The messages sent in the steps that fit in a diagram.
    #[serde(skip)]
    messages: Messages<MessageId>,
}

/// One step.
#[derive(Serialize)]
pub struct Step {
    /// The number of the step in the full run, starting at 1.
    pub number: u64,
    /// The time on the server's clock, in nanoseconds since the Unix epoch.
    pub at: u64,
    pub server: u8,
    /// A description of the step.
    pub description: String,
    /// The message that the step received, if any.
    pub received: Option<Received>,
    /// The state after the step, with one line per server.
    pub lines: Vec<String>,
    /// The invariants that the step violated.
    pub broken: Vec<&'static str>,
    /// The marker for the step in a diagram.
    #[serde(skip)]
    pub mark: Mark,
    /// The state of each server's lane after the step.
    #[serde(skip)]
    pub states: Vec<LaneState>,
}

/// A received message.
#[derive(Serialize)]
pub struct Received {
    pub from: u8,
    /// The step in which the message was first sent, or `None` if no journal shows that.
    pub sent: Option<u64>,
    pub message: String,
}

impl Trace {
    /// Creates an empty trace for the steps in `window`.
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

    /// Returns whether step `number` is in the trace's window.
    pub fn wants(&self, number: u64) -> bool {
        self.window.contains(&number)
    }

    /// Appends a step.
    pub fn push(&mut self, step: Step) {
        self.steps.push(step);
    }

    /// Records a message that the last appended step sent.
    pub fn sent(&mut self, message_id: MessageId, message: &PeerMsg) {
        let lane = |id: ServerId| self.servers.iter().position(|known| *known == id.0);
        let row = self.steps.len() - 1;
        if let (Some(from), Some(to)) = (lane(message_id.from), lane(message_id.to))
            && row < MAX_ROWS
        {
            let label = || message.to_string();
            self.messages
                .record_in_flight(message_id, row, from, to, label);
        }
    }

    /// Records that a message was received, even if the receiving step is not in the trace.
    pub fn arrived(&mut self, message_id: MessageId) {
        self.messages.arrive(&message_id, self.steps.len());
    }

    /// Writes the trace as JSON.
    pub fn save(&self, file: &Path) -> Result<(), Error> {
        let text = serde_json::to_string_pretty(self).expect("a trace is serializable");
        write(file, &text)
    }

    /// Writes the trace as a sequence diagram. If the diagram is truncated, returns its last step.
    pub fn draw(&self, file: &Path) -> Result<Option<u64>, Error> {
        write(file, &self.svg())?;
        Ok((MAX_ROWS < self.steps.len()).then(|| self.steps[MAX_ROWS - 1].number))
    }

    /// Renders the sequence diagram as SVG.
    pub fn svg(&self) -> String {
        let shown = &self.steps[..self.steps.len().min(MAX_ROWS)];
        self.diagram(shown).draw()
    }

    /// Returns the numbers of the first and last step, or `None` if the trace is empty.
    pub fn bounds(&self) -> Option<(u64, u64)> {
        let ends = self.steps.first().zip(self.steps.last());
        ends.map(|(first, last)| (first.number, last.number))
    }

    fn diagram(&self, steps: &[Step]) -> Diagram {
        let lane = |id: u8| self.servers.iter().position(|known| *known == id);
        let row = |step: &Step| Row {
            number: step.number,
            clock: Some(clock(step.at)),
            text: step.description.clone(),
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
                None => "journals, no steps to show".to_owned(),
            },
            lanes: self
                .servers
                .iter()
                .map(|id| format!("server {id}"))
                .collect(),
            rows: steps.iter().map(row).collect(),
            // Votes are repeated, so a lost one is not worth showing.
            undelivered: self
                .messages
                .undelivered(&["Propose", "Inform"], "Notification"),
            violation: (!broken.is_empty()).then(|| broken.join("; ")),
        }
    }
}

/// Returns the row in which a message was sent, or the last row before that step. Returns `None` if
/// the message was sent before the first row or at an unknown time.
fn sent_in(steps: &[Step], received: &Received) -> Option<usize> {
    let sent = received.sent?;
    let rows = steps.partition_point(|step| step.number <= sent);
    rows.checked_sub(1)
}

/// Formats the time of day in UTC, as in a server's log.
pub fn clock(nanoseconds: u64) -> String {
    let milliseconds = nanoseconds / 1_000_000;
    let seconds = milliseconds / 1000 % 86_400;
    let (hour, minute, second) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    format!(
        "{hour:02}:{minute:02}:{second:02}.{:03}",
        milliseconds % 1000
    )
}

pub fn write(file: &Path, text: &str) -> Result<(), Error> {
    fs::write(file, text).map_err(|source| Error::Write {
        path: file.to_owned(),
        source,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broadcast_that_reaches_one_recipient_is_drawn_as_lost_to_the_other() {
        let [first, second, third] = [1, 2, 3].map(ServerId);
        let mut trace = Trace::new([first, second, third].into_iter(), 1..=2);
        trace.push(Step {
            number: 1,
            at: 0,
            server: 1,
            description: "server 1 commits".to_owned(),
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
        let outgoing = [second, third].map(|to| MessageId::new(first, to, &commit));
        for message_id in outgoing {
            trace.sent(message_id, &commit);
        }
        let lost = |trace: &Trace| -> Vec<usize> {
            let diagram = trace.diagram(&trace.steps);
            diagram.undelivered.iter().map(|lost| lost.to).collect()
        };
        assert!(
            lost(&trace).is_empty(),
            "no recipient has it yet, so it may only be delayed"
        );
        trace.arrived(outgoing[0]);
        assert_eq!(lost(&trace), [2]);
    }
}
