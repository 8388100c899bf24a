//! Primary-backup replication. The primary responds to a write only after every server has stored
//! it.
//!
//! Spec: `spec/introduction/consensus.md`.

mod properties;

use super::environment::client;
use keepright_types::small::VecMap;
use serde::{Deserialize, Serialize};
use stateright::actor::{Actor, Id, Out};
use std::borrow::Cow;
use std::time::Duration;

/// The configuration. The first server is always the primary, and the others replicate its log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PrimaryBackup {
    servers: Vec<Id>,
    broken: Option<Rule>,
}

/// A rule of the protocol that a mutant can disable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Rule {
    /// The primary waits for every backup.
    WaitsForAll,
    /// A backup appends an entry only directly after its predecessor.
    InOrder,
    /// The primary appends a command once, even if the request is duplicated.
    Once,
    /// An entry is durable before it is sent or acknowledged.
    SavesLog,
    /// A backup acknowledges an entry again if it already has it.
    AcknowledgesAgain,
}

/// A client's command, identified by a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Command(u8);

/// A number of log entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Length(usize);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Msg {
    Request(Command),
    /// An entry, with the number of entries that precede it.
    Replicate(Length, Command),
    /// The backup has made this many entries durable.
    Stored(Length),
    /// The response to the client.
    Done(Command),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    log: Vec<Command>,
    /// On the primary, the log length that each backup has acknowledged.
    stored: VecMap<Id, Length>,
}

/// The timer after which the primary retransmits unacknowledged entries.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Resend;

impl Actor for PrimaryBackup {
    type Msg = Msg;
    type Timer = Resend;
    type State = State;
    type Storage = Vec<Command>;
    type Random = ();

    fn on_start(&self, id: Id, disk: &Option<Vec<Command>>, out: &mut Out<Self>) -> State {
        let state = State {
            log: disk.clone().unwrap_or_default(),
            stored: VecMap::new(),
        };
        if id == self.primary() {
            self.replicate(&state, out);
        }
        state
    }

    fn on_msg(&self, id: Id, state: &mut Cow<'_, State>, src: Id, msg: Msg, out: &mut Out<Self>) {
        let state = state.to_mut();
        match msg {
            Msg::Request(command) if id == self.primary() => self.on_request(state, command, out),
            Msg::Replicate(before, command) => self.on_replicate(state, src, before, command, out),
            Msg::Stored(length) => self.on_stored(state, src, length, out),
            // A backup ignores requests, and only the client receives `Done`.
            Msg::Request(_) | Msg::Done(_) => {}
        }
    }

    fn on_timeout(&self, _: Id, state: &mut Cow<'_, State>, _: &Resend, out: &mut Out<Self>) {
        self.replicate(state, out);
    }
}

impl PrimaryBackup {
    fn primary(&self) -> Id {
        self.servers[0]
    }

    fn backups(&self) -> &[Id] {
        &self.servers[1..]
    }

    fn on_request(&self, state: &mut State, command: Command, out: &mut Out<Self>) {
        if state.log.contains(&command) && self.broken != Some(Rule::Once) {
            return; // The command is already in flight or done.
        }
        self.append(state, command, out);
        self.replicate(state, out);
    }

    /// Sends each backup the entries that it has not acknowledged.
    fn replicate(&self, state: &State, out: &mut Out<Self>) {
        for (index, command) in state.log.iter().enumerate() {
            let lacks = |backup: &&Id| state.stored.get(*backup) <= Some(&Length(index));
            for backup in self.backups().iter().filter(lacks) {
                out.send(*backup, Msg::Replicate(Length(index), *command));
            }
        }
        out.set_timer(Resend, WAIT);
    }

    fn on_replicate(
        &self,
        state: &mut State,
        src: Id,
        before: Length,
        command: Command,
        out: &mut Out<Self>,
    ) {
        let length = state.log.len();
        if before.0 > length && self.broken != Some(Rule::InOrder) {
            return; // An earlier entry is missing.
        }
        if before.0 >= length {
            self.append(state, command, out);
        } else if self.broken == Some(Rule::AcknowledgesAgain) {
            return;
        }
        out.send(src, Msg::Stored(Length(state.log.len())));
    }

    fn on_stored(&self, state: &mut State, src: Id, length: Length, out: &mut Out<Self>) {
        let known = state.stored.entry(src).or_insert(length);
        *known = length.max(*known);
        let acknowledged = |backup| state.stored.get(backup).map_or(0, |length| length.0);
        let all = self.backups().iter().map(acknowledged);
        let everywhere = match self.broken {
            Some(Rule::WaitsForAll) => all.max(),
            _ => all.min(),
        };
        for command in state.log.iter().take(everywhere.unwrap_or(0)) {
            out.send(client(), Msg::Done(*command));
        }
    }

    fn append(&self, state: &mut State, command: Command, out: &mut Out<Self>) {
        state.log.push(command);
        if self.broken != Some(Rule::SavesLog) {
            out.save(state.log.clone());
        }
    }
}

/// The time after which the primary retransmits on a real network.
const WAIT: std::ops::Range<Duration> = Duration::from_millis(100)..Duration::from_millis(200);
