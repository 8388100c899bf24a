//! Connects the refinement check of `proof` to the simulated servers and to the record.
//!
//! Spec: `spec/verification/proof.md`.

use crate::proof::refinement::Verdict;
use crate::{CrashOutcome, Mutant, Process, Writes, torn};
use keepright_types::ServerId;
use keepright_zab::{Message, Msg, Out, State, Storage, Zab};
use serde::{Deserialize, Serialize};
use stateright::actor::Command;
use std::hash::{Hash, Hasher};

pub use crate::proof::refinement::{
    Monitor, Step, check_initial_message, check_replacement, check_write,
};

/// The id of the invariant that every step refines the abstract specification.
pub const ID: &str = "refinement";

/// The description of the first step that the abstract specification does not allow, if any.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unrefined(pub Option<Box<str>>);

impl Unrefined {
    /// Records the result of a later check.
    pub fn add(&mut self, later: &Self) {
        self.0 = self.0.take().or_else(|| later.0.clone());
    }
}

impl From<Verdict> for Unrefined {
    fn from(verdict: Verdict) -> Self {
        Self(verdict.err().map(|violation| violation.0.into()))
    }
}

impl Hash for Unrefined {
    /// Omits the text, because symmetry reduction cannot rename the servers in it.
    fn hash<H: Hasher>(&self, state: &mut H) {
        if self.0.is_some() {
            state.write_u8(1);
        }
    }
}

/// Checks one call of a handler, which gave the commands in `out` from index `first` on.
pub(crate) fn check_handler(
    (zab, id, disk): (&Zab<Writes>, ServerId, &Storage<Writes>),
    (before, after): (Option<&State<Writes>>, &State<Writes>),
    received: Option<(ServerId, &Message<Writes>)>,
    (out, first): (&Out<Writes>, usize),
) -> Unrefined {
    let mut saves = Vec::new();
    let mut sent = Vec::new();
    for command in out.iter().skip(first) {
        match command {
            Command::Save(save) => saves.push(save),
            Command::Send(to, Msg::Peer(message)) => {
                sent.extend(ServerId::from_actor(*to).map(|to| (to, message)));
            }
            _ => {}
        }
    }
    let step = Step {
        zab,
        id,
        disk,
        before,
        received,
        after,
        saves: &saves,
        sent: &sent,
    };
    step.check().into()
}

/// Checks that a running server may make `save` durable on `disk`.
pub fn check_flush(
    mutant: Mutant,
    id: ServerId,
    state: Option<&State<Writes>>,
    disk: &Storage<Writes>,
    save: &Storage<Writes>,
) -> Unrefined {
    let written =
        (mutant != Mutant::Unmodified).then(|| torn::reported(mutant, disk, save.clone()));
    check_write(id, state, disk, save, written.as_ref().unwrap_or(save)).into()
}

impl Process {
    /// Checks the writes that a crash with the outcome `left` completes or interrupts. `result` is
    /// the disk after the crash.
    pub fn check_crash(
        &self,
        id: ServerId,
        left: CrashOutcome,
        result: &Storage<Writes>,
    ) -> Unrefined {
        let disks = std::iter::once(&self.disk).chain(&self.unsaved);
        let begun = usize::from(left.kept) + usize::from(left.torn > 0);
        let mut writes = disks.zip(&self.unsaved[..begun]).enumerate();
        let check = |(index, (disk, save))| {
            check_write(
                id,
                None,
                disk,
                save,
                if index + 1 == begun { result } else { save },
            )
        };
        writes.try_for_each(check).into()
    }
}
