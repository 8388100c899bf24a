//! A simulated server with its disk, and the messages that such servers exchange.
//!
//! Spec: `spec/verification/zab-models.md`.

use crate::transaction::Writes;
use crate::{Mutant, torn};
use keepright_types::ServerId;
use keepright_zab::{DurableMark, Message, Role, State, Storage};
use serde::{Deserialize, Serialize};
use std::fmt;

/// One server and its disk.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Process {
    /// The durable state.
    pub disk: Storage<Writes>,
    /// Saves that are not durable yet, oldest first. The newest is the actor's own storage.
    pub unsaved: Vec<Storage<Writes>>,
    /// The state of the actor, or `None` while the server is down.
    pub state: Option<State<Writes>>,
}

/// A message in flight.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Envelope {
    /// The sender.
    pub src: ServerId,
    /// The recipient.
    pub dst: ServerId,
    /// The contents.
    pub message: Message<Writes>,
}

impl fmt::Display for Envelope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { src, dst, message } = self;
        write!(f, "from server {src} to server {dst}: {message}")
    }
}

/// The part of a server's pending saves that survives a crash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct CrashOutcome {
    /// The number of pending saves that are completely durable, counted from the oldest.
    pub kept: u8,
    /// The state of the next save: 0 if none of it was written, otherwise the 1-based index of an
    /// intermediate disk state.
    pub torn: u8,
}

impl Process {
    /// Creates a server that is down and has this disk.
    pub fn down(disk: Storage<Writes>) -> Self {
        Self {
            disk,
            unsaved: Vec::new(),
            state: None,
        }
    }

    /// Returns a summary of the durable state.
    pub fn mark(&self) -> DurableMark {
        DurableMark::from(&self.disk)
    }

    /// Returns the role, or `None` while the server is down.
    pub fn role(&self) -> Option<&Role<Writes>> {
        self.state.as_ref().map(State::role)
    }

    /// Returns whether the server follows another server.
    pub fn follows(&self) -> bool {
        matches!(self.role(), Some(Role::Following(_)))
    }

    /// Returns the disk and the pending saves for modification.
    pub(crate) fn saves_mut(&mut self) -> impl Iterator<Item = &mut Storage<Writes>> {
        std::iter::once(&mut self.disk).chain(&mut self.unsaved)
    }

    /// Updates the disk for a save that is reported as durable. A storage mutant may persist less
    /// than it reports.
    pub fn persist(&mut self, mutant: Mutant, save: Storage<Writes>) {
        self.disk = torn::reported(mutant, &self.disk, save);
    }

    /// Returns every possible outcome of a crash of this server.
    pub fn crash_outcomes(&self, mutant: Mutant) -> impl Iterator<Item = CrashOutcome> + '_ {
        (0..=self.unsaved.len() as u8).flat_map(move |kept| {
            let count = self.torn_disks(mutant, kept).len() as u8;
            (0..=count).map(move |torn| CrashOutcome { kept, torn })
        })
    }

    /// Returns the disk contents after a crash with this outcome.
    pub fn disk_after(&self, mutant: Mutant, left: CrashOutcome) -> Storage<Writes> {
        match usize::from(left.torn).checked_sub(1) {
            None => self.on_disk(left.kept).clone(),
            Some(index) => self.torn_disks(mutant, left.kept).swap_remove(index),
        }
    }

    /// Returns the disk contents after the oldest `kept` pending saves are durable.
    fn on_disk(&self, kept: u8) -> &Storage<Writes> {
        self.unsaved[..kept.into()].last().unwrap_or(&self.disk)
    }

    /// Returns the intermediate disk states of the save that follows the oldest `kept` ones.
    fn torn_disks(&self, mutant: Mutant, kept: u8) -> Vec<Storage<Writes>> {
        let next = self.unsaved.get(usize::from(kept));
        next.map_or(Vec::new(), |next| {
            torn::between(mutant, self.on_disk(kept), next)
        })
    }
}
