//! Exports a replayed run as JSON or as a sequence diagram.
//!
//! The trace contains only the steps that can affect an invariant. They keep their numbers from the
//! full run.
//!
//! Spec: `spec/server/journal.md`.

use super::message::{Detail, describe};
use super::observer::Observer;
use super::server::MessageId;
use keepright_engine::explore::display::messages::{Messages, short};
use keepright_engine::explore::display::svg::{Arrow, Diagram, LaneState, Mark, Row};
use keepright_service::replica::Timer;
use keepright_service::{Input, PeerMsg};
use keepright_types::ServerId;
use keepright_zab_models::bounded::diagram::role_label;
use serde::Serialize;
use std::ops::RangeInclusive;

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
    servers: Vec<u64>,
    steps: Vec<Step>,
    #[serde(skip)]
    window: RangeInclusive<u64>,
    #[serde(skip)]
    detail: Detail,
    /// The messages sent in the steps that fit in a diagram.
    #[serde(skip)]
    messages: Messages<MessageId>,
}

/// One step.
#[derive(Default, Serialize)]
pub struct Step {
    /// The number of the step in the full run, starting at 1.
    number: u64,
    /// The time on the server's clock, in nanoseconds since the Unix epoch.
    at: u64,
    server: u64,
    /// A description of the step.
    description: String,
    /// The message that the step received, if any.
    received: Option<Received>,
    /// The state after the step, with one line per server.
    lines: Vec<String>,
    /// The invariants that the step violated.
    broken: Vec<&'static str>,
    /// The marker for the step in a diagram, unless it is an ordinary step.
    #[serde(skip)]
    mark: Option<Mark>,
    /// The state of each server's lane after the step.
    #[serde(skip)]
    states: Vec<LaneState>,
}

/// A received message.
#[derive(Serialize)]
struct Received {
    from: u64,
    /// The step in which the message was first sent, or `None` if no journal shows that.
    sent: Option<u64>,
    message: String,
}

impl Step {
    /// Adds the state after the step. `is_last` is true if the server's journal file ends here.
    pub fn finish(mut self, observer: &Observer, is_last: bool) -> Self {
        if is_last {
            self.description.push_str("; its journal ends here");
            self.mark = Some(Mark::Fault);
        }
        self.broken = observer.violated_by(self.number).collect();
        for (id, server) in &observer.servers {
            let role = server.state.as_ref().map(keepright_zab::State::role);
            self.lines.push(server.describe(*id));
            self.states.push(role_label(role));
        }
        self
    }
}

impl Trace {
    /// Creates an empty trace for the steps in `window`.
    pub fn new(
        servers: impl Iterator<Item = ServerId>,
        window: RangeInclusive<u64>,
        detail: Detail,
    ) -> Self {
        Self {
            format: "keepright journal trace",
            version: VERSION,
            servers: servers.map(|id| id.0).collect(),
            steps: Vec::new(),
            window,
            detail,
            messages: Messages::default(),
        }
    }

    /// Builds the part of a step that is known before it runs, or returns `None` if the step is
    /// outside the window. `sent` is the step that sent the input, if it is a message.
    pub fn begin(
        &self,
        number: u64,
        server: ServerId,
        at: u64,
        input: &Input,
        sent: Option<u64>,
    ) -> Option<Step> {
        if !self.window.contains(&number) {
            return None;
        }
        let mut step = Step {
            number,
            at,
            server: server.0,
            ..Step::default()
        };
        if let Input::Peer(from, message) = input {
            let message = describe(message, self.detail);
            step.description = format!("server {server} receives {message} from server {from}");
            step.received = Some(Received {
                from: from.0,
                sent,
                message,
            });
        } else {
            step.description = input.describe(server);
        }
        if let Input::Timeout(Timer::Zab(
            keepright_zab::Timer::Establish | keepright_zab::Timer::Peer(_),
        )) = input
        {
            step.mark = Some(Mark::Timeout);
        }
        Some(step)
    }

    /// Appends a step.
    pub fn push(&mut self, step: Step) {
        self.steps.push(step);
    }

    /// Records a message that the last appended step sent.
    pub fn sent(&mut self, message_id: MessageId, message: &PeerMsg) {
        let row = self.steps.len() - 1;
        if let (Some(from), Some(to)) = (self.lane(message_id.from.0), self.lane(message_id.to.0))
            && row < MAX_ROWS
        {
            let label = || describe(message, self.detail);
            self.messages
                .record_in_flight(message_id, row, from, to, label);
        }
    }

    /// Records that a message was received, even if the receiving step is not in the trace.
    pub fn arrived(&mut self, message_id: MessageId) {
        self.messages.arrive(&message_id);
    }

    /// Renders the trace as JSON.
    pub fn json(&self) -> String {
        serde_json::to_string_pretty(self).expect("a trace is serializable")
    }

    /// Renders the sequence diagram as SVG.
    pub fn svg(&self) -> String {
        let shown = &self.steps[..self.steps.len().min(MAX_ROWS)];
        self.diagram(shown).draw()
    }

    /// Returns the last step in the diagram, if later steps do not fit.
    pub fn truncated_after(&self) -> Option<u64> {
        (MAX_ROWS < self.steps.len()).then(|| self.steps[MAX_ROWS - 1].number)
    }

    /// Returns the numbers of the first and last step, or `None` if the trace is empty.
    pub fn bounds(&self) -> Option<(u64, u64)> {
        bounds(&self.steps)
    }

    fn lane(&self, server: u64) -> Option<usize> {
        self.servers.iter().position(|known| *known == server)
    }

    fn diagram(&self, steps: &[Step]) -> Diagram {
        let row = |step: &Step| {
            let lane = self.lane(step.server);
            let mark = step.mark.unwrap_or(Mark::Step);
            Row {
                number: step.number,
                clock: Some(clock(step.at)),
                text: step.description.clone(),
                states: step.states.clone(),
                marks: Vec::from_iter(lane.zip(Some(mark))),
                arrow: step.received.as_ref().and_then(|received| {
                    Some(Arrow {
                        from: self.lane(received.from)?,
                        since: sent_in(steps, received),
                        to: lane?,
                        label: short(&received.message),
                    })
                }),
            }
        };
        let mut broken = Vec::new();
        for step in steps {
            let violated = step.broken.iter();
            broken.extend(violated.map(|id| format!("{id} in step {}", step.number)));
        }
        let lanes = self.servers.iter().map(|id| format!("server {id}"));
        Diagram {
            title: match bounds(steps) {
                Some((first, last)) => format!("journals, steps {first} to {last}, times in UTC"),
                None => "journals, no steps to show".to_owned(),
            },
            lanes: lanes.collect(),
            rows: steps.iter().map(row).collect(),
            // Votes are repeated, so a lost one is not worth showing.
            undelivered: self.messages.undelivered(&["Propose", "Inform"], "Status"),
            violation: (!broken.is_empty()).then(|| broken.join("; ")),
        }
    }
}

fn bounds(steps: &[Step]) -> Option<(u64, u64)> {
    Some((steps.first()?.number, steps.last()?.number))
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
    let hour = seconds / 3600;
    let minute = seconds / 60 % 60;
    let second = seconds % 60;
    let millisecond = milliseconds % 1000;
    format!("{hour:02}:{minute:02}:{second:02}.{millisecond:03}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn diagram_shows_paths_only_on_request() {
        let servers = [1, 2].map(ServerId);
        let epoch = keepright_types::Epoch(1);
        let txn = keepright_data::znode::Txn {
            session: keepright_data::znode::SessionId(1),
            cxid: 0,
            time: 0,
            body: keepright_data::znode::TxnBody::Delete {
                path: "/private".to_owned(),
            },
            digest: None,
        };
        let entry = keepright_zab::Entry {
            zxid: keepright_types::Zxid::new(epoch, 7),
            txn: txn.into(),
        };
        let proposal = keepright_zab::Proposal {
            epoch,
            after: keepright_types::Zxid::ZERO,
            batch: keepright_zab::Batch::new(vec![entry]).unwrap(),
            disks: None,
        };
        let input = Input::Peer(
            servers[0],
            PeerMsg::Zab(keepright_zab::Message::Propose(proposal)),
        );
        let draw = |detail| {
            let mut trace = Trace::new(servers.into_iter(), 1..=1, detail);
            let step = trace.begin(1, servers[1], 0, &input, None).unwrap();
            trace.push(Step {
                states: vec![role_label::<keepright_service::TreePayload>(None); 2],
                ..step
            });
            trace.svg()
        };
        assert!(draw(Detail::Operations).contains("/private"));
        let shared = draw(Detail::Zxids);
        assert!(
            shared.contains("Propose(1.7)") && !shared.contains("/private"),
            "{shared}"
        );
    }

    #[test]
    fn broadcast_that_reaches_one_recipient_is_drawn_as_lost_to_the_other() {
        let [first, second, third] = [1, 2, 3].map(ServerId);
        let mut trace = Trace::new(
            [first, second, third].into_iter(),
            1..=2,
            Detail::Operations,
        );
        trace.push(Step {
            number: 1,
            server: 1,
            description: "server 1 commits".to_owned(),
            ..Step::default()
        });
        let epoch = keepright_types::Epoch(1);
        let zxid = keepright_types::Zxid::new(epoch, 1);
        let commit = PeerMsg::Zab(keepright_zab::Message::Commit(keepright_zab::Commit {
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
