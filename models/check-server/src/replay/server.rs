//! Replays one server: feeds its journal to the actor and tracks its disk.
//!
//! The replay stops as soon as the actor's outputs differ from the recorded ones.

use super::error::Error;
use super::read::{Journal, JournalRecord};
use keepright_properties::refinement::{Monitor, Unrefined};
use keepright_service::journal::message_digest;
use keepright_service::replica::State;
use keepright_service::{Input, Msg, Output, PeerMsg, Replica, TreePayload};
use keepright_types::ServerId;
use keepright_zab::Storage;
use stateright::actor::{Command, Out};
use std::path::Path;

/// A server that is being replayed.
pub struct Server {
    pub journal: Journal,
    pub replica: Replica,
    /// The next input, or `None` at the end of the journal.
    pub next: Option<JournalRecord>,
    /// The id of the next input, if it is a message from another server.
    pub message_id: Option<MessageId>,
    /// The actor's state, or `None` while the server is down.
    pub state: Option<State>,
    /// The durable state.
    pub disk: Storage<TreePayload>,
    /// Saves that are not known to be durable, oldest first.
    pending: Vec<Storage<TreePayload>>,
    /// The number of times that the server has started.
    pub starts: u64,
    /// A description of the first restart that lost durable data, if any.
    pub lost: Option<String>,
    /// Whether the next input is a start that has recovered saves which the journal lacks. A power
    /// failure causes this, because the server flushes its log but not its journal.
    pub is_in_gap: bool,
    /// The result of the refinement check for the last step.
    pub unrefined: Unrefined,
    monitor: Monitor<TreePayload>,
    scratch: Vec<u8>,
}

/// Identifies a message between servers by its sender, recipient and digest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MessageId {
    pub from: ServerId,
    pub to: ServerId,
    digest: u64,
}

impl MessageId {
    pub fn new(from: ServerId, to: ServerId, message: &PeerMsg) -> Self {
        let digest = message_digest(message);
        Self { from, to, digest }
    }
}

impl Server {
    /// Opens the journal in `dir`. The server is down until its first step.
    pub fn open(dir: &Path) -> Result<Self, Error> {
        let mut journal = Journal::open(dir)?;
        let next = journal.next()?;
        let Some(Input::Start(storage)) = next.as_ref().map(|record| &record.input) else {
            return Err(Error::NoRecords(dir.to_owned()));
        };
        Ok(Self {
            replica: journal.header.replica(),
            disk: (**storage).clone(),
            unrefined: Unrefined::default(),
            monitor: Monitor::new(journal.header.server(), (**storage).clone()),
            journal,
            next,
            message_id: None,
            state: None,
            pending: Vec::new(),
            starts: 0,
            lost: None,
            is_in_gap: false,
            scratch: Vec::new(),
        })
    }

    pub fn id(&self) -> ServerId {
        self.journal.header.server()
    }

    /// Runs the next input and compares the actor's outputs with the recorded digest. Returns the
    /// outputs.
    pub fn step(&mut self, record: JournalRecord) -> Result<Out<Replica>, Error> {
        match &record.input {
            Input::Start(storage) => self.on_start(storage),
            Input::Saved(count) => {
                let count = (*count).min(self.pending.len());
                if let Some(storage) = self.pending.drain(..count).next_back() {
                    self.disk = storage;
                }
            }
            _ => {}
        }
        let mut out = Out::new();
        let received = record.input.protocol_message();
        record.input.run(&self.replica, &mut self.state, &mut out);
        let digests = record.before.after_actions(&out, &mut self.scratch);
        if digests != record.after {
            return Err(Error::Diverged {
                location: record.location.to_string(),
                outputs: describe_outputs(&out),
                actual: digests.actions,
                recorded: record.after.actions,
                writer: self.journal.header.program.clone(),
            });
        }
        for command in out.iter() {
            if let Command::Save(storage) = command {
                self.pending.push(storage.clone());
            }
        }
        if let Some(state) = &self.state {
            let (saves, sent) = Replica::protocol_outputs(&out);
            let received = received.as_ref().map(|(from, message)| (*from, message));
            let verdict =
                self.monitor
                    .check(self.replica.zab(), received, state.zab(), &saves, &sent);
            self.unrefined = verdict.into();
        }
        self.next = self.journal.next()?;
        self.message_id = match self.next.as_ref().map(|next| &next.input) {
            Some(Input::Peer(from, message)) => Some(MessageId::new(*from, self.id(), message)),
            _ => None,
        };
        self.is_in_gap = false;
        if let Some(next) = &self.next
            && let Input::Start(found) = &next.input
            && self.monitor.has_missed_saves(found)
        {
            self.is_in_gap = true;
            self.journal.notes.push(format!(
                "{}: the server has recovered more than its journal shows; the steps that are \
                 missing before this start were not checked",
                next.location
            ));
        }
        Ok(out)
    }

    fn on_start(&mut self, found: &Storage<TreePayload>) {
        if !self.is_in_gap
            && let Err(violation) = self.monitor.check_recovery(found)
        {
            self.lost.get_or_insert(violation.0);
        }
        self.starts += 1;
        self.disk = found.clone();
        self.pending.clear();
        self.monitor = Monitor::new(self.id(), found.clone());
        self.replica = self.journal.header.replica();
        self.state = None;
    }
}

/// Describes the actor's outputs.
fn describe_outputs(out: &Out<Replica>) -> String {
    let actions = out.iter().map(|command| match command {
        Command::Send(to, Msg::Peer(message)) => {
            format!("sends {message} to server {}", usize::from(*to))
        }
        Command::Send(_, Msg::Output(Output::ToClient(output))) => {
            format!("sends {output:?} to a client")
        }
        Command::Send(_, Msg::Output(Output::Warning(label))) => format!("warns: {label}"),
        Command::Send(_, Msg::Output(Output::Outcome(outcome))) => outcome.to_string(),
        Command::Send(..) => "sends an input".to_owned(),
        Command::SetTimer(timer, range) => format!("sets {timer:?} to {:?}", range.start),
        Command::CancelTimer(timer) => format!("cancels {timer:?}"),
        Command::Save(storage) => format!("saves up to {}", storage.history.last_zxid()),
        Command::ChooseRandom(..) => "makes a choice".to_owned(),
    });
    let actions: Vec<_> = actions.collect();
    if actions.is_empty() {
        "does nothing".to_owned()
    } else {
        actions.join(", ")
    }
}
