//! `check-server replay DIR...` and `check-server explain`: replay the journals of an ensemble
//! through the production actors.
//!
//! The journals are merged into one order in which every message is sent before it is received. The
//! servers' clocks break ties. The protocol's invariants are evaluated during the replay, and the
//! report lists any part of the run that the journals do not cover.
//!
//! Spec: `spec/server/journal.md`.

mod error;
mod message;
mod observer;
mod page;
mod read;
mod recorder;
mod server;
#[cfg(test)]
mod tests;
mod timeline;
mod trace;
mod window;

pub use error::Error;
use keepright_engine::explore;
use keepright_engine::explore::display::conclusion::{Conclusion, Verdict};
use keepright_engine::explore::display::style::wrapped;
use keepright_engine::explore::output::OutputFiles;
use keepright_engine::explore::trace_file;
use keepright_platform::outln;
use keepright_service::{Input, Msg, Output, PeerMsg, Replica};
use keepright_types::ServerId;
use keepright_types::small::VecMap;
use keepright_zab::{ElectionReason, StepOutcome};
use observer::Observer;
use recorder::Recorder;
use server::{MessageId, Server};
use stateright::actor::{Command, Out};
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use timeline::StepInfo;
use trace::Trace;

/// The range of steps to save or draw.
#[derive(clap::Args, Clone, Debug, Default)]
pub struct Window {
    /// First journal step to save or draw [default: the first step]
    #[arg(long, value_name = "STEP")]
    from: Option<u64>,
    /// Last journal step to save or draw [default: the last step]
    #[arg(long, value_name = "STEP")]
    to: Option<u64>,
}

/// Replays the journals in `dirs`, one directory per server, and prints a report. Returns
/// `Ok(false)` if an invariant is violated or durable data was lost.
///
/// # Errors
/// Fails if a journal is unreadable, modified or from a different ensemble, if the replay diverges
/// from a journal, or if an output file cannot be written.
pub fn run(dirs: &[PathBuf], window: &Window, output: &OutputFiles) -> Result<bool, Error> {
    let mut run = Run::open(dirs)?;
    let steps = window.from.unwrap_or(1)..=window.to.unwrap_or(u64::MAX);
    if output.are_wanted() {
        run.trace = Some(Trace::new(
            run.servers.keys().copied(),
            steps,
            message::Detail::Operations,
        ));
    }
    let conclusion = run.replay()?;
    let mut report = run.report();
    if let (Some(trace), Some(file)) = (&run.trace, &output.save) {
        trace_file::write(file, &trace.json())?;
    }
    if let (Some(trace), Some(file)) = (&run.trace, &output.svg) {
        trace_file::write(file, &trace.svg())?;
        if let Some(last) = trace.truncated_after() {
            report += &note(&format!(
                "{}: the diagram is limited and ends at step {last}; select other steps with --from and --to",
                file.display()
            ));
        }
    }
    outln!("{report}");
    conclusion.print();
    Ok(conclusion.is_passed())
}

/// Replays the journals, prints a timeline of events and writes it to `file` as a web page. Returns
/// the same result as [`run`].
///
/// # Errors
/// Fails in the same cases as [`run`], or if the page cannot be written.
pub fn explain(dirs: &[PathBuf], file: &Path) -> Result<bool, Error> {
    let mut run = Run::open(dirs)?;
    run.recorder = Some(Recorder::default());
    let conclusion = run.replay()?;
    let mut recorder = run.recorder.take().unwrap_or_default();
    recorder.timeline.finish();
    trace_file::write(file, &page::html(&recorder, &conclusion, &run.report()))?;
    recorder.timeline.lines().for_each(|line| outln!("{line}"));
    outln!("\n{}", wrapped("", 0, &recorder.timeline.summary()));
    outln!("Wrote this timeline with diagrams to {}", file.display());
    conclusion.print();
    Ok(conclusion.is_passed())
}

/// The replay of an ensemble's journals.
struct Run {
    servers: VecMap<ServerId, Server>,
    observer: Observer,
    /// The steps that are kept for output, or `None` if no output needs them.
    trace: Option<Trace>,
    /// The timeline, which only `check-server explain` records.
    recorder: Option<Recorder>,
    /// The step in which each message was first sent.
    sent: HashMap<MessageId, u64>,
    /// The number of received messages that no journal shows as sent, by sender and recipient.
    unsent: VecMap<(ServerId, ServerId), u64>,
    steps: u64,
}

impl Run {
    fn open(dirs: &[PathBuf]) -> Result<Self, Error> {
        let mut servers = VecMap::new();
        for dir in dirs.iter().flat_map(|dir| read::find(dir)) {
            let server = Server::open(&dir)?;
            let id = server.id();
            if servers.insert(id, server).is_some() {
                return Err(Error::DuplicateServer(dir, id));
            }
        }
        let first = servers.values().next().ok_or(Error::NoDirectories)?;
        for server in servers.values() {
            check_same_ensemble(first, server)?;
        }
        let disks = servers.values().map(|s| (s.id(), s.disk.clone()));
        Ok(Self {
            observer: Observer::new(first.replica.zab().clone(), disks.collect()),
            trace: None,
            recorder: None,
            servers,
            sent: HashMap::new(),
            unsent: VecMap::new(),
            steps: 0,
        })
    }

    /// Replays all steps and returns the verdict.
    fn replay(&mut self) -> Result<Conclusion, Error> {
        while let Some(id) = self.next_server() {
            self.step(id)?;
        }
        self.observer.finish(self.steps);
        Ok(self.conclusion())
    }

    /// Selects the server with the earliest next input, among those that do not wait. A server
    /// waits if that input is a message that has not been sent yet and the sender's journal has not
    /// ended. If all servers wait, the earliest one receives its message anyway.
    fn next_server(&self) -> Option<ServerId> {
        let is_ready = |message| self.sent.contains_key(&message) || self.has_ended(message.from);
        let candidates = self.servers.iter().filter_map(|(id, server)| {
            let waits = !server.message_id.is_none_or(is_ready);
            Some((waits, server.next.as_ref()?.at, *id))
        });
        candidates.min().map(|(_, _, id)| id)
    }

    /// Returns whether the server's journal has ended, at least until a restart. The server may
    /// have kept running: journals are copied at different times, and a power failure loses their
    /// last records.
    fn has_ended(&self, server: ServerId) -> bool {
        let known = self.servers.get(&server);
        known.is_none_or(|server| server.next.is_none() || server.is_in_gap)
    }

    /// Records the arrival of the next input of server `id`, if it is a message. Returns the step
    /// in which it was sent, if a journal shows that.
    fn on_arrival(&mut self, id: ServerId) -> Option<u64> {
        let server = &self.servers[&id];
        let message_id = server.message_id?;
        if let Some(trace) = &mut self.trace {
            trace.arrived(message_id);
        }
        let sent_in = self.sent.get(&message_id).copied();
        if sent_in.is_none() {
            *self.unsent.entry((message_id.from, id)).or_default() += 1;
            // The missing end of an earlier file may have had messages but no saves.
            if self.has_ended(message_id.from) || self.servers[&message_id.from].starts > 1 {
                self.observer.lose(message_id.from);
                if let Input::Peer(_, message) = &server.next.as_ref()?.input {
                    let entries = message::entries(message);
                    self.observer.window.propose_given(entries.iter());
                }
            }
        }
        sent_in
    }

    /// Replays the next input of server `id`, which must have one.
    fn step(&mut self, id: ServerId) -> Result<(), Error> {
        self.steps += 1;
        let number = self.steps;
        let sent_in = self.on_arrival(id);
        let server = self.servers.get_mut(&id).expect("a server of this run");
        let record = server.next.take().expect("the server has an input");
        if let Input::Start(found) = &record.input {
            // The server was down before this start, for an unknown time.
            self.observer.on_down(number, id, &server.disk);
            if server.is_in_gap {
                self.observer
                    .window
                    .propose_given(found.history.entries().iter());
            }
        }
        let at = record.at;
        let is_last = record.is_last;
        let links = match record.input {
            Input::Links(ref links) => Some(links.clone()),
            _ => None,
        };
        let trace = self.trace.as_ref();
        let step = trace.and_then(|it| it.begin(number, id, at, &record.input, sent_in));

        let out = server.step(record)?;
        let outgoing: Vec<_> = outgoing(id, &out).collect();
        let mut of_zab = Vec::new();
        for &(message_id, message) in &outgoing {
            self.sent.entry(message_id).or_insert(number);
            if let PeerMsg::Zab(message) = message {
                of_zab.push((message_id.to, message));
            }
        }
        let observer = &mut self.observer;
        observer.on_refinement_checked(number, &server.unrefined);
        let state = server.state.as_ref().map(|state| state.zab());
        let mut is_new = observer.on_step(number, id, state, &server.disk, &of_zab);
        if is_last {
            server.state = None;
            is_new |= observer.on_down(number, id, &server.disk);
        }

        if is_new && let (Some(trace), Some(step)) = (&mut self.trace, step) {
            trace.push(step.finish(observer, is_last));
            for (message_id, message) in outgoing {
                trace.sent(message_id, message);
            }
        }
        if let Some(recorder) = &mut self.recorder {
            let server = &self.servers[&id];
            let info = StepInfo {
                step: number,
                at,
                server: id,
                state: server.state.as_ref(),
                why: election_reason(&out),
                links,
                next: server.next.as_ref().map(|next| next.at),
            };
            recorder.on_step(&info, &mut self.trace, self.servers.keys().copied());
        }
        Ok(())
    }

    /// Formats the report without the conclusion. "holds" and "vacuous" have the same meaning as in
    /// `check run`.
    fn report(&self) -> String {
        let header = ["invariant", "verdict", "witness", "seen first"];
        let mut table = explore::display::table::table_of(&header);
        for finding in &self.observer.findings {
            let result = match (finding.violated_in, finding.witnessed_in) {
                (Some(step), _) => &format!("VIOLATED in step {step}"),
                _ if finding.is_skipped => "needs all voters",
                (None, Some(_)) => "holds",
                (None, None) => "vacuous",
            };
            let seen = finding.witnessed_in.map(|step| format!("in step {step}"));
            let id = finding.invariant.id;
            let witness = finding.invariant.witness_id;
            table.add_row([id, result, witness, seen.as_deref().unwrap_or("never")]);
        }
        let elections = self.observer.elections;
        let window = &self.observer.window;
        let evaluated = self.observer.evaluated;
        let states = self.observer.states;
        let epochs = window.record.leaders.iter();
        let epochs: Vec<_> = epochs.map(|(epoch, _)| epoch.to_string()).collect();
        let totals = format!(
            "{} servers, {} steps, {} restarts; {elections} elections won, epochs led: {}; {} transactions committed",
            self.servers.len(),
            self.steps,
            self.restarts(),
            epochs.join(" "),
            window.committed(),
        );
        let extent = format!(
            "The invariants were evaluated in {evaluated} of the {states} states that could affect them, on the last {} \
             to {} transactions and selected older ones (see spec/server/journal.md).",
            window::WINDOW_TXNS,
            2 * window::WINDOW_TXNS,
        );
        let mut text = format!(
            "{}\n\nvacuous: this run has no state that tests the invariant (its witness was never seen)\n\n{}\n{}\n",
            table.trim_fmt(),
            wrapped("", 0, &totals),
            wrapped("", 0, &extent),
        );
        let of_journals = self.servers.values().flat_map(|s| &s.journal.notes);
        text.extend(window.record.unrefined.0.as_deref().map(note));
        text.extend(of_journals.map(|text| note(text)));
        for ((from, to), count) in &self.unsent {
            let why = if self.servers.contains_key(from) {
                "but its journal does not show that they were sent; it may be incomplete, or copied \
                 before the others"
            } else {
                "whose journal was not given"
            };
            text += &note(&format!(
                "server {to} received {count} messages from server {from}, {why}"
            ));
        }
        text
    }

    fn restarts(&self) -> u64 {
        let starts = self.servers.values().map(|server| server.starts);
        starts.map(|starts| starts.saturating_sub(1)).sum()
    }

    fn conclusion(&self) -> Conclusion {
        let lost = self.servers.values().filter_map(|s| s.lost.clone());
        let lost = lost.map(|lost| format!("LOST: {lost}"));
        let findings = self.observer.findings.iter();
        let violated = findings.filter(|finding| finding.violated_in.is_some());
        let violated = violated.map(|finding| format!("{} is violated", finding.invariant.id));
        let problems: Vec<_> = lost.chain(violated).collect();
        if !problems.is_empty() {
            let reason = problems.join(", ");
            let hint = "to inspect the steps, use --save or --svg with --from and --to";
            return Conclusion::new(Verdict::Failed, reason).with_totals(hint.to_owned());
        }
        let restarts = self.restarts();
        let found = match restarts {
            0 => String::new(),
            1 => ", and the restart recovered all durable data".to_owned(),
            _ => format!(", and all {restarts} restarts recovered all durable data"),
        };
        let reason = format!("the replay matches the journals, no invariant is violated{found}");
        Conclusion::new(Verdict::Passed, reason)
    }
}

/// Formats a remark below the report.
fn note(text: &str) -> String {
    wrapped("note: ", 4, text) + "\n"
}

/// Returns the reason why a step started an election, if it did.
fn election_reason(out: &Out<Replica>) -> Option<ElectionReason> {
    out.iter().find_map(|command| match command {
        Command::Send(_, Msg::Output(Output::Outcome(StepOutcome::StartedElection(why)))) => {
            Some(why.clone())
        }
        _ => None,
    })
}

/// Returns the messages that a step sends to other servers.
fn outgoing(from: ServerId, out: &Out<Replica>) -> impl Iterator<Item = (MessageId, &PeerMsg)> {
    out.iter().filter_map(move |command| match command {
        Command::Send(to, Msg::Peer(message)) => {
            let to = ServerId::from_actor(*to)?;
            Some((MessageId::new(from, to, message), message))
        }
        _ => None,
    })
}

/// Rejects journals from different ensembles.
fn check_same_ensemble(a: &Server, b: &Server) -> Result<(), Error> {
    let one = &a.replica.zab().config;
    let other = &b.replica.zab().config;
    // With reconfiguration, a joining server has a different configuration than the original
    // members.
    let replaced = a.replica.config().reconfig || b.replica.config().reconfig;
    if replaced || one.membership == other.membership {
        return Ok(());
    }
    let memberships = format!("{:?} and {:?}", one.membership, other.membership);
    Err(Error::DifferentEnsembles(a.id(), b.id(), memberships))
}
