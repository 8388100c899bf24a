//! The results of ClickHouse Keeper's write operations.

use keepright_data::jute::{KeeperWrite, MultiResult};
use keepright_data::znode::Outcome;

/// Describes how to build the result of a successful Keeper operation in a multi.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum KeeperResultKind {
    /// The result is only the operation's opcode.
    Done(i32),
    /// The result is the path of a znode that was created or already existed.
    Created(String),
    /// The transaction has any number of changes, followed by a check that marks their end. The
    /// result is the opcode.
    Several(i32),
}

impl KeeperResultKind {
    /// Returns the kind of result that `requested` expects.
    pub fn of(requested: &KeeperWrite) -> Self {
        match requested {
            KeeperWrite::CreateIfNotExists { path, .. } => Self::Created(path.clone()),
            KeeperWrite::RemoveRecursive { .. } => Self::Several(requested.opcode()),
            KeeperWrite::CheckNotExists { .. }
            | KeeperWrite::CheckStat { .. }
            | KeeperWrite::TryRemove { .. } => Self::Done(requested.opcode()),
        }
    }

    /// Consumes this operation's outcomes and returns its result.
    pub fn result(self, outcomes: &mut impl Iterator<Item = Outcome>) -> Option<MultiResult> {
        let (last, result) = match self {
            Self::Done(opcode) => (outcomes.next(), MultiResult::Done(opcode)),
            Self::Created(path) => (outcomes.next(), MultiResult::CreateIfNotExists(path)),
            Self::Several(opcode) => {
                let end = outcomes.find(|outcome| *outcome == Outcome::Checked);
                (end, MultiResult::Done(opcode))
            }
        };
        last.map(|_| result)
    }
}
