//! `check replay DIR...` and `check explain`: replay the journals of an ensemble through the
//! production actors.
//!
//! The journals are merged into one order in which every message is sent before it is received. The
//! servers' clocks break ties. The protocol's invariants are evaluated during the replay, and the
//! report lists any part of the run that the journals do not cover.
//!
//! Spec: `spec/6-server.md`.

mod error;
mod explain;
mod observer;
mod page;
mod read;
mod recorder;
mod recovery;
mod server;
#[cfg(test)]
mod tests;
mod timeline;
mod trace;
mod window;

use console::outln;
use display::conclusion::{Conclusion, Verdict};
use display::style::wrapped;
use display::svg::Mark;
pub use error::Error;
use explore::output::OutputFiles;
use models::zab::diagram;
use observer::Observer;
use page::Page;
use read::JournalRecord;
use recorder::Recorder;
use server::{MessageId, Server};
use service::Input;
use service::replica::Timer;
use service::{Msg, PeerMsg, Replica};
use stateright::actor::{Command, Out};
use std::collections::{BTreeMap, HashMap};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use timeline::StepInfo;
use trace::{Received, Trace};
use types::ServerId;
use zab::{Difference, ElectionReason, Entry, Message, State, StepOutcome};
use znode::Txn;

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
    let mut run = Run::open(dirs, wanted(window, output))?;
    while run.step()? {}
    run.observer.finish(run.steps);
    if let (Some(trace), Some(file)) = (&run.trace, &output.save) {
        trace.save(file)?;
    }
    if let (Some(trace), Some(file)) = (&run.trace, &output.svg)
        && let Some(last) = trace.draw(file)?
    {
        run.notes.push(format!(
            "{}: the diagram is limited and ends at step {last}; select other steps with --from and --to",
            file.display()
        ));
    }
    outln!("{}", run.report());
    let conclusion = run.conclusion();
    conclusion.print();
    Ok(conclusion.is_passed())
}

/// Replays the journals, prints a timeline of events and writes it to `file` as a web page. Returns
/// the same result as [`run`].
///
/// # Errors
/// Fails in the same cases as [`run`], or if the page cannot be written.
pub fn explain(dirs: &[PathBuf], file: &Path) -> Result<bool, Error> {
    let mut run = Run::open(dirs, None)?;
    run.recorder = Some(Recorder::default());
    while run.step()? {}
    run.observer.finish(run.steps);
    let mut recorder = run.recorder.take().unwrap_or_default();
    recorder.timeline.finish();
    let conclusion = run.conclusion();
    let page = Page {
        timeline: &recorder.timeline,
        leaderless: &recorder.leaderless,
        conclusion: conclusion.to_string(),
        holds: conclusion.is_passed(),
        report: run.report(),
    };
    trace::write(file, &page.html())?;
    recorder.timeline.lines().for_each(|line| outln!("{line}"));
    outln!("\n{}", wrapped("", 0, &recorder.timeline.summary()));
    outln!("Wrote this timeline with diagrams to {}", file.display());
    conclusion.print();
    Ok(conclusion.is_passed())
}

/// The replay of an ensemble's journals.
struct Run {
    servers: BTreeMap<ServerId, Server>,
    observer: Observer,
    /// The steps that are kept for output, or `None` if no output needs them.
    trace: Option<Trace>,
    /// The timeline, which only `check explain` records.
    recorder: Option<Recorder>,
    /// The step in which each message was first sent.
    sent: HashMap<MessageId, u64>,
    /// The number of received messages that no journal shows as sent, by sender and recipient.
    unsent: BTreeMap<(ServerId, ServerId), u64>,
    steps: u64,
    notes: Vec<String>,
}

impl Run {
    fn open(dirs: &[PathBuf], wanted: Option<RangeInclusive<u64>>) -> Result<Self, Error> {
        let mut servers = BTreeMap::new();
        let journals = dirs.iter().flat_map(|dir| read::find(dir));
        for dir in &journals.collect::<Vec<_>>() {
            let server = Server::open(dir)?;
            let id = server.id();
            if servers.insert(id, server).is_some() {
                let dir = dir.clone();
                return Err(Error::DuplicateServer { dir, server: id });
            }
        }
        let Some(first) = servers.values().next() else {
            return Err(Error::NoDirectories);
        };
        let zab = first.replica.zab().clone();
        for server in servers.values() {
            check_same_ensemble(first, server)?;
        }
        let disks = servers
            .iter()
            .map(|(id, server)| (*id, server.disk.clone()));
        Ok(Self {
            observer: Observer::new(zab, disks.collect()),
            trace: wanted.map(|steps| Trace::new(servers.keys().copied(), steps)),
            recorder: None,
            servers,
            sent: HashMap::new(),
            unsent: BTreeMap::new(),
            steps: 0,
            notes: Vec::new(),
        })
    }

    /// Selects the server with the earliest next input, among those that do not wait. A server
    /// waits if that input is a message that has not been sent yet and the sender's journal has not
    /// ended. If all servers wait, the earliest one receives its message anyway.
    fn next_server(&self) -> Option<(ServerId, Option<MessageId>)> {
        let waiting = self.servers.iter().filter_map(|(id, server)| {
            let at = server.next.as_ref()?.at;
            let message_id = server.message_id;
            let comes = message_id.is_none_or(|message_id| {
                self.sent.contains_key(&message_id) || self.has_ended(message_id.from)
            });
            Some((!comes, at, *id, message_id))
        });
        let next = waiting.min_by_key(|(waits, at, id, _)| (*waits, *at, *id));
        next.map(|(_, _, id, message_id)| (id, message_id))
    }

    /// Returns whether the server's journal has ended. The server may have kept running: journals
    /// are copied at different times, and a power failure loses their last records.
    fn has_ended(&self, server: ServerId) -> bool {
        let known = self.servers.get(&server);
        known.is_none_or(|server| server.next.is_none())
    }

    /// Replays one step. Returns whether there was one.
    fn step(&mut self) -> Result<bool, Error> {
        let Some((id, message_id)) = self.next_server() else {
            return Ok(false);
        };
        let has_ended = message_id.is_some_and(|message_id| self.has_ended(message_id.from));
        let server = self.servers.get_mut(&id).expect("a server of this run");
        let Some(record) = server.next.take() else {
            return Ok(false);
        };
        self.steps += 1;
        if let Input::Start(_) = &record.input {
            // The server was down before this start, for an unknown time.
            let down = observer::StepEffects::down(id, &server.disk);
            self.observer.on_step(self.steps, &down);
        }
        let sent_in = message_id.and_then(|message_id| self.sent.get(&message_id).copied());
        if let Some(message_id) = message_id.filter(|_| sent_in.is_none()) {
            *self.unsent.entry((message_id.from, id)).or_default() += 1;
            if let Input::Peer(_, message) = &record.input
                && has_ended
            {
                self.observer.lose(message_id.from);
                self.observer.propose_given(entries(message).iter());
            }
        }
        let number = self.steps;
        let is_wanted = self.trace.as_ref().is_some_and(|t| t.wants(number));
        let info = is_wanted.then(|| begin_step(number, id, &record, sent_in));
        if let Some((trace, message_id)) = self.trace.as_mut().zip(message_id) {
            trace.arrived(message_id);
        }
        let at = record.at;
        let links = match &record.input {
            Input::Links(links) => Some(*links),
            _ => None,
        };
        let (ends, out) = server.step(record)?;
        let outgoing: Vec<_> = outgoing(id, &out).collect();
        for (message_id, _) in &outgoing {
            self.sent.entry(*message_id).or_insert(number);
        }
        let of_zab = outgoing
            .iter()
            .filter_map(|(message_id, message)| match *message {
                PeerMsg::Zab(message) => Some((message_id.to, message)),
                _ => None,
            });
        let sent: Vec<_> = of_zab.collect();
        let step = observer::StepEffects {
            server: id,
            state: server.state.as_ref().map(|state| state.zab()),
            disk: &server.disk,
            sent: &sent,
        };
        let mut is_new = self.observer.on_step(number, &step);
        if ends {
            server.state = None;
            let disk = &server.disk;
            is_new |= self
                .observer
                .on_step(number, &observer::StepEffects::down(id, disk));
        }
        if let Some((trace, mut step)) = self.trace.as_mut().zip(info.filter(|_| is_new)) {
            if ends {
                step.description.push_str("; its journal ends here");
                step.mark = Mark::Fault;
            }
            step.broken = self.observer.violated_by(self.steps).collect();
            let servers = self.observer.servers.iter();
            let line = |(id, server): (&ServerId, &observer::ObservedServer)| {
                explain::line(*id, server.state.as_ref(), &server.disk)
            };
            step.lines = servers.clone().map(line).collect();
            let lane_state = |(_, server): (_, &observer::ObservedServer)| {
                diagram::role_label(server.state.as_ref().map(State::role))
            };
            step.states = servers.map(lane_state).collect();
            trace.push(step);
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
                why: why(&out),
                links,
                next: server.next.as_ref().map(|next| next.at),
            };
            recorder.on_step(&info, &mut self.trace, self.servers.keys().copied());
        }
        Ok(true)
    }

    /// Formats the report without the conclusion. "holds" and "vacuous" have the same meaning as in
    /// `check run`.
    fn report(&self) -> String {
        let header = ["invariant", "verdict", "witness", "seen first"];
        let mut table = display::table::table_of(&header);
        for verdict in &self.observer.verdicts {
            let result = match (verdict.broken, verdict.unasked, verdict.witnessed) {
                (Some(step), ..) => format!("VIOLATED in step {step}"),
                (None, Some(why), _) => why.to_owned(),
                (None, None, Some(_)) => "holds".to_owned(),
                (None, None, None) => "vacuous".to_owned(),
            };
            let seen = verdict.witnessed.map(|step| format!("in step {step}"));
            let seen = seen.unwrap_or_else(|| "never".to_owned());
            let (id, witness) = (verdict.invariant.id, verdict.invariant.witness_id);
            table.add_row([id, &result, witness, &seen]);
        }
        let Observer {
            elections,
            states,
            evaluated,
            window,
            ..
        } = &self.observer;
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
             to {} transactions and selected older ones (see spec/6-server.md).",
            window::WINDOW_TXNS,
            2 * window::WINDOW_TXNS,
        );
        let mut text = format!(
            "{}\n\nvacuous: this run has no state that tests the invariant (its witness was never seen)\n\n{}\n{}\n",
            table.trim_fmt(),
            wrapped("", 0, &totals),
            wrapped("", 0, &extent),
        );
        let mut note = |note: &str| {
            text.push_str(&wrapped("note: ", 4, note));
            text.push('\n');
        };
        let of_journals = self.servers.values().flat_map(|s| &s.journal.notes);
        of_journals.chain(&self.notes).for_each(|text| note(text));
        for ((from, to), count) in &self.unsent {
            let why = if self.servers.contains_key(from) {
                "but its journal does not show that they were sent; it may be incomplete, or copied \
                 before the others"
            } else {
                "whose journal was not given"
            };
            note(&format!(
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
        let broken = self.observer.verdicts.iter();
        let broken = broken.filter(|verdict| verdict.broken.is_some());
        let broken = broken.map(|verdict| format!("{} is violated", verdict.invariant.id));
        let problems: Vec<_> = lost.chain(broken).collect();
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

/// Returns the reason why a step started an election, if it did.
fn why(out: &Out<Replica>) -> Option<ElectionReason> {
    out.iter().find_map(|command| match command {
        Command::Send(_, Msg::Outcome(StepOutcome::StartedElection(why))) => Some(*why),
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
    let (one, other) = (&a.replica.zab().config, &b.replica.zab().config);
    // With reconfiguration, a joining server has a different configuration than the original
    // members.
    let replaced = a.replica.config().reconfig || b.replica.config().reconfig;
    if replaced || one.membership == other.membership {
        return Ok(());
    }
    Err(Error::DifferentEnsembles {
        first: a.id(),
        second: b.id(),
        memberships: format!("{:?} and {:?}", one.membership, other.membership),
    })
}

/// Returns the range of steps to save or draw, or `None` if no output was requested.
fn wanted(window: &Window, output: &OutputFiles) -> Option<RangeInclusive<u64>> {
    output
        .are_wanted()
        .then(|| window.from.unwrap_or(1)..=window.to.unwrap_or(u64::MAX))
}

/// Builds the part of a trace step that is known before the step runs.
fn begin_step(
    number: u64,
    server: ServerId,
    record: &JournalRecord,
    sent: Option<u64>,
) -> trace::Step {
    let received = match &record.input {
        Input::Peer(from, message) => Some(Received {
            from: from.0,
            sent,
            message: message.to_string(),
        }),
        Input::Start(_)
        | Input::Saved(_)
        | Input::Client(..)
        | Input::Timeout(_)
        | Input::Clock(_)
        | Input::Links(_) => None,
    };
    trace::Step {
        number,
        at: record.at,
        server: server.0,
        description: record.input.describe(server),
        received,
        lines: Vec::new(),
        broken: Vec::new(),
        mark: mark(&record.input),
        states: Vec::new(),
    }
}

fn mark(input: &Input) -> Mark {
    match input {
        Input::Timeout(Timer::Zab(zab::Timer::Establish | zab::Timer::Peer(_))) => Mark::Timeout,
        Input::Start(_)
        | Input::Peer(..)
        | Input::Saved(_)
        | Input::Client(..)
        | Input::Clock(_)
        | Input::Links(_)
        | Input::Timeout(
            Timer::Session
            | Timer::Retransmit
            | Timer::Zab(zab::Timer::Heartbeat | zab::Timer::Finalize),
        ) => Mark::Step,
    }
}

/// Returns the transactions that a message contains.
fn entries(message: &PeerMsg) -> Vec<Entry<Arc<Txn>>> {
    let PeerMsg::Zab(message) = message else {
        return Vec::new();
    };
    match message {
        Message::Propose(zab::Proposal { entry, .. })
        | Message::Inform(zab::Inform { entry, .. }) => vec![entry.clone()],
        Message::Sync(zab::SyncStep { step, .. }) => entries_of(step),
        Message::AckEpoch(zab::AckEpoch { newer, .. }) => {
            newer.as_deref().map(entries_of).unwrap_or_default()
        }
        Message::Notification(_)
        | Message::FollowerInfo(_)
        | Message::NewEpoch(_)
        | Message::Reject(_)
        | Message::NewLeader(_)
        | Message::Ack(_)
        | Message::Commit(_) => Vec::new(),
    }
}

fn entries_of(step: &Difference<service::ZooKeeper>) -> Vec<Entry<Arc<Txn>>> {
    match step {
        Difference::Diff { entries, .. } | Difference::Snap { entries, .. } => entries.clone(),
        Difference::Trunc { .. } => Vec::new(),
    }
}
