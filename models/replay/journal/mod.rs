//! `check replay DIR...`: the journals of an ensemble, run through the same actors.
//!
//! Spec: `spec/6-server.md`, "Journal". The journals are merged into one order in which every message is
//! received after it was sent; where that leaves a choice, the clocks of the servers decide. After each
//! step the invariants are asked. What it must never do: say that a run holds of which it has not seen all
//! that it was given.

mod explain;
mod narrator;
mod observer;
mod page;
mod read;
mod recovery;
mod server;
mod story;
#[cfg(test)]
mod tests;
mod trace;
mod window;

use crate::zab::diagram;
use console::outln;
use display::conclusion::{Conclusion, Verdict};
use display::style::wrapped;
use display::svg::Mark;
use explore::output::OutputFiles;
use narrator::Narrator;
use observer::Observer;
use page::Page;
use read::JournalRecord;
use server::{Letter, Server};
use service::Input;
use service::replica::Timer;
use service::{Msg, PeerMsg, Replica};
use stateright::actor::{Command, Out};
use std::collections::{BTreeMap, HashMap};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use story::Told;
use trace::{Received, Trace};
use types::ServerId;
use zab::{Difference, ElectionReason, Entry, Message, State, StepOutcome};
use znode::Txn;

/// Which part of a run is written or drawn.
#[derive(clap::Args, Clone, Debug, Default)]
pub struct Window {
    /// The first step of journals to write or draw [default: the first of the run]
    #[arg(long, value_name = "STEP")]
    from: Option<u64>,
    /// The last step of journals to write or draw [default: the last of the run]
    #[arg(long, value_name = "STEP")]
    to: Option<u64>,
}

/// Replays journals, one directory a server, and prints what was found. `Ok(false)` if an invariant is violated.
///
/// # Errors
/// If a journal cannot be read, was changed, or is not of the same ensemble; says where.
pub fn run(dirs: &[PathBuf], window: &Window, output: &OutputFiles) -> Result<bool, String> {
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
            "{}: ends with step {last}; the rest found no room: give --from and --to",
            file.display()
        ));
    }
    outln!("{}", run.report());
    let conclusion = run.conclusion();
    conclusion.print();
    Ok(conclusion.is_passed())
}

/// Replays journals, and tells what has happened: the events here, and all of it as a page for the browser. `Ok(false)` if an invariant is
/// violated.
///
/// # Errors
/// As those of [`run`]; or if the page cannot be written.
pub fn explain(dirs: &[PathBuf], file: &Path) -> Result<bool, String> {
    let mut run = Run::open(dirs, None)?;
    run.narrator = Some(Narrator::default());
    while run.step()? {}
    run.observer.finish(run.steps);
    let mut narrator = run.narrator.take().unwrap_or_default();
    narrator.story.finish();
    let conclusion = run.conclusion();
    let page = Page {
        story: &narrator.story,
        searches: &narrator.searches,
        conclusion: conclusion.to_string(),
        holds: conclusion.is_passed(),
        report: run.report(),
    };
    trace::write(file, &page.html())?;
    narrator.story.lines().for_each(|line| outln!("{line}"));
    outln!("\n{}", wrapped("", 0, &narrator.story.summary()));
    outln!("The same as a page, with diagrams: {}", file.display());
    conclusion.print();
    Ok(conclusion.is_passed())
}

/// A run of an ensemble that is replayed.
struct Run {
    servers: BTreeMap<ServerId, Server>,
    observer: Observer,
    /// `None` if nobody wants it.
    trace: Option<Trace>,
    /// `None` if nobody wants to hear the story.
    narrator: Option<Narrator>,
    /// Which messages were sent, and in which step first.
    sent: HashMap<Letter, u64>,
    /// How many messages each server has received that no journal knows to have been sent, by the sender.
    unsent: BTreeMap<(ServerId, ServerId), u64>,
    steps: u64,
    notes: Vec<String>,
}

impl Run {
    fn open(dirs: &[PathBuf], wanted: Option<RangeInclusive<u64>>) -> Result<Self, String> {
        let mut servers = BTreeMap::new();
        let journals = dirs.iter().flat_map(|dir| read::find(dir));
        for dir in &journals.collect::<Vec<_>>() {
            let server = Server::open(dir)?;
            let id = server.id();
            if servers.insert(id, server).is_some() {
                return Err(format!(
                    "{}: a journal of server {id} was given before; give one directory a server",
                    dir.display()
                ));
            }
        }
        let Some(first) = servers.values().next() else {
            return Err("give the journals: one directory a server".to_owned());
        };
        let zab = first.replica.zab().clone();
        for server in servers.values() {
            is_same_ensemble(first, server)?;
        }
        let disks = servers
            .iter()
            .map(|(id, server)| (*id, server.disk.clone()));
        Ok(Self {
            observer: Observer::new(zab, disks.collect()),
            trace: wanted.map(|steps| Trace::new(servers.keys().copied(), steps)),
            narrator: None,
            servers,
            sent: HashMap::new(),
            unsent: BTreeMap::new(),
            steps: 0,
            notes: Vec::new(),
        })
    }

    /// The server whose turn it is: of those that wait for no message, the one whose input came first.
    /// If all wait, the one that has waited longest gets a message that nobody seems to have sent.
    fn whose_turn(&self) -> Option<(ServerId, Option<Letter>)> {
        let waiting = self.servers.iter().filter_map(|(id, server)| {
            let at = server.next.as_ref()?.at;
            let letter = server.letter;
            let comes = letter
                .is_none_or(|letter| self.sent.contains_key(&letter) || self.is_over(letter.from));
            Some((!comes, at, *id, letter))
        });
        let turn = waiting.min_by_key(|(waits, at, id, _)| (*waits, *at, *id));
        turn.map(|(_, _, id, letter)| (id, letter))
    }

    /// Whether nothing more is known of a server. It may have gone on: journals are copied one after the other, and a power failure takes
    /// their ends.
    fn is_over(&self, server: ServerId) -> bool {
        let known = self.servers.get(&server);
        known.is_none_or(|server| server.next.is_none())
    }

    /// Replays one step. Returns whether there was one.
    fn step(&mut self) -> Result<bool, String> {
        let Some((id, letter)) = self.whose_turn() else {
            return Ok(false);
        };
        let is_over = letter.is_some_and(|letter| self.is_over(letter.from));
        let server = self.servers.get_mut(&id).expect("a server of this run");
        let Some(record) = server.next.take() else {
            return Ok(false);
        };
        self.steps += 1;
        if let Input::Start(_) = &record.input {
            // It was down for a while; how long, no journal tells.
            let down = observer::StepEffects::down(id, &server.disk);
            self.observer.on_step(self.steps, &down);
        }
        let sent_in = letter.and_then(|letter| self.sent.get(&letter).copied());
        if let Some(letter) = letter.filter(|_| sent_in.is_none()) {
            *self.unsent.entry((letter.from, id)).or_default() += 1;
            if let Input::Peer(_, message) = &record.input
                && is_over
            {
                self.observer.lose(letter.from);
                self.observer.propose_given(entries(message).iter());
            }
        }
        let number = self.steps;
        let is_wanted = self.trace.as_ref().is_some_and(|t| t.wants(number));
        let told = is_wanted.then(|| tell(number, id, &record, sent_in));
        if let Some((trace, letter)) = self.trace.as_mut().zip(letter) {
            trace.arrived(letter);
        }
        let at = record.at;
        let links = match &record.input {
            Input::Links(links) => Some(*links),
            _ => None,
        };
        let (ends, out) = server.step(record)?;
        let letters: Vec<_> = letters(id, &out).collect();
        for (letter, _) in &letters {
            self.sent.entry(*letter).or_insert(number);
        }
        let of_zab = letters
            .iter()
            .filter_map(|(letter, message)| match *message {
                PeerMsg::Zab(message) => Some((letter.to, message)),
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
        if let Some((trace, mut step)) = self.trace.as_mut().zip(told.filter(|_| is_new)) {
            if ends {
                step.sentence.push_str("; its journal ends here");
                step.mark = Mark::Fault;
            }
            step.broken = self.observer.broken_by(self.steps).collect();
            let servers = self.observer.servers.iter();
            let line = |(id, server): (&ServerId, &observer::Watched)| {
                explain::line(*id, server.state.as_ref(), &server.disk)
            };
            step.lines = servers.clone().map(line).collect();
            let stand = |(_, server): (_, &observer::Watched)| {
                diagram::role_label(server.state.as_ref().map(State::role))
            };
            step.states = servers.map(stand).collect();
            trace.push(step);
            for (letter, message) in letters {
                trace.sent(letter, message);
            }
        }
        if let Some(narrator) = &mut self.narrator {
            let server = &self.servers[&id];
            let told = Told {
                step: number,
                at,
                server: id,
                state: server.state.as_ref(),
                why: why(&out),
                links,
                next: server.next.as_ref().map(|next| next.at),
            };
            narrator.on_step(&told, &mut self.trace, self.servers.keys().copied());
        }
        Ok(true)
    }

    /// What was found, but for the conclusion. `holds` and `vacuous` mean what they do in `check run`.
    fn report(&self) -> String {
        let header = ["invariant", "verdict", "witness", "seen first"];
        let mut table = display::table::table_of(&header);
        for verdict in &self.observer.verdicts {
            let says = match (verdict.broken, verdict.unasked, verdict.witnessed) {
                (Some(step), ..) => format!("VIOLATED in step {step}"),
                (None, Some(why), _) => why.to_owned(),
                (None, None, Some(_)) => "holds".to_owned(),
                (None, None, None) => "vacuous".to_owned(),
            };
            let seen = verdict.witnessed.map(|step| format!("in step {step}"));
            let seen = seen.unwrap_or_else(|| "never".to_owned());
            let (id, witness) = (verdict.invariant.id, verdict.invariant.witness_id);
            table.add_row([id, &says, witness, &seen]);
        }
        let Observer {
            elections,
            states,
            asked,
            window,
            ..
        } = &self.observer;
        let epochs = window.record.leaders.iter();
        let epochs: Vec<_> = epochs.map(|(epoch, _)| epoch.to_string()).collect();
        let figures = format!(
            "{} servers, {} steps, {} restarts; {elections} elections won, epochs led: {}; {} transactions committed",
            self.servers.len(),
            self.steps,
            self.restarts(),
            epochs.join(" "),
            window.committed(),
        );
        let extent = format!(
            "The invariants were evaluated in {asked} of {states} states that could change their values, with the last {} \
             to {} transactions and the others that matter (spec/6-server.md, \"Journal\").",
            window::KEPT,
            2 * window::KEPT,
        );
        let mut text = format!(
            "{}\n\nvacuous: this run has no state that tests the invariant (its witness was never seen)\n\n{}\n{}\n",
            table.trim_fmt(),
            wrapped("", 0, &figures),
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
                "whose journal does not say that it sent them: is a part of it missing, or was it \
                     copied before the others?"
            } else {
                "whose journal was not given"
            };
            note(&format!(
                "server {to} has received {count} messages of server {from}, {why}"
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
            let remedy = "--save and --svg with --from and --to show the steps";
            return Conclusion::new(Verdict::Failed, reason).with_totals(remedy.to_owned());
        }
        let restarts = self.restarts();
        let found = match restarts {
            0 => String::new(),
            1 => ", the restart found what was durable before".to_owned(),
            _ => format!(", all {restarts} restarts found what was durable before"),
        };
        let reason = format!("the actors do what they did, no invariant is violated{found}");
        Conclusion::new(Verdict::Passed, reason)
    }
}

/// Why a server looks for a leader from now on, if it does.
fn why(out: &Out<Replica>) -> Option<ElectionReason> {
    out.iter().find_map(|command| match command {
        Command::Send(_, Msg::Reaction(StepOutcome::StartedElection(why))) => Some(*why),
        _ => None,
    })
}

/// The messages to other servers that a step sends.
fn letters(from: ServerId, out: &Out<Replica>) -> impl Iterator<Item = (Letter, &PeerMsg)> {
    out.iter().filter_map(move |command| match command {
        Command::Send(to, Msg::Peer(message)) => {
            let to = ServerId::from_actor(*to)?;
            Some((Letter::new(from, to, message), message))
        }
        _ => None,
    })
}

/// Refuses journals of different ensembles.
fn is_same_ensemble(a: &Server, b: &Server) -> Result<(), String> {
    let (one, other) = (&a.replica.zab().config, &b.replica.zab().config);
    // Where members are replaced, who joins has another file than those who were there before.
    let replaced = a.replica.config().reconfig || b.replica.config().reconfig;
    if replaced || one.membership == other.membership {
        return Ok(());
    }
    Err(format!(
        "servers {} and {} are not of the same ensemble: {:?} and {:?}",
        a.id(),
        b.id(),
        one.membership,
        other.membership
    ))
}

/// The steps that are to be written or drawn, if any are.
fn wanted(window: &Window, output: &OutputFiles) -> Option<RangeInclusive<u64>> {
    output
        .are_wanted()
        .then(|| window.from.unwrap_or(1)..=window.to.unwrap_or(u64::MAX))
}

/// A step as far as it is known before it is taken.
fn tell(number: u64, server: ServerId, record: &JournalRecord, sent: Option<u64>) -> trace::Step {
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
        sentence: record.input.describe(server),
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

/// The transactions that a message brings.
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
