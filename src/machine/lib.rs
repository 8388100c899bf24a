//! A durable, replicated state machine on the protocol, transport and storage of keepright.
//!
//! Implement [`StateMachine`], and start a [`Node`] on each server. All nodes apply the same
//! commands in the same order. [`Node::submit`] returns only when its command is on the disks of a
//! majority, so the command survives the crash of any or all servers.
//!
//! ```no_run
//! use keepright_machine::{BoxError, Node, Options, StateMachine};
//!
//! #[derive(Default)]
//! struct Counter(u64);
//!
//! impl StateMachine for Counter {
//!     type Command = u64;
//!     type Output = u64;
//!
//!     fn apply(&mut self, amount: u64) -> u64 {
//!         self.0 = self.0.saturating_add(amount);
//!         self.0
//!     }
//!
//!     fn snapshot(&self) -> Result<Vec<u8>, BoxError> {
//!         Ok(self.0.to_be_bytes().into())
//!     }
//!
//!     fn restore(snapshot: &[u8]) -> Result<Self, BoxError> {
//!         Ok(Self(u64::from_be_bytes(snapshot.try_into()?)))
//!     }
//! }
//!
//! let servers = ["10.0.0.1:7000", "10.0.0.2:7000", "10.0.0.3:7000"];
//! let node = Node::<Counter>::start(&Options::new(1, servers, "data"))?;
//! let total = node.submit(&5)?;
//! # Ok::<(), keepright_machine::Error>(())
//! ```
//!
//! The crate `keepright-machine-check` explores a state machine on the same [`replica`] actor.
//!
//! | module | job |
//! | --- | --- |
//! | [`replica`] | the deterministic actor: forwards commands to Zab's leader, and applies them |
//! | [`format`](mod@format) | the transactions, the messages and the files |
//! | `application` | runs the actor on the event loop that the server also uses |
//! | `node`, `options` | the interface of a running server |

mod application;
pub mod format;
mod node;
mod options;
pub mod replica;

pub use node::{Error, MAX_COMMAND_BYTES, Node};
pub use options::Options;
use serde::{Serialize, de::DeserializeOwned};

/// Any error of a state machine.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The state that an application replicates. `Default` is the state before the first command.
///
/// If a method panics or returns an error, the node stops, because it could otherwise differ from
/// the others.
pub trait StateMachine: Default + Send + 'static {
    /// A request to the state machine. The log stores it in the
    /// [postcard](https://docs.rs/postcard) format, which has no field names. A later version of
    /// the type may therefore only add enum variants at the end.
    type Command: Serialize + DeserializeOwned;
    /// The result of a command. It never leaves the server on which the command was submitted.
    type Output: Send + 'static;

    /// Executes a committed command. The new state must depend only on the old state and on the
    /// command: not on a clock, a random number, a file or the order of a hash map.
    fn apply(&mut self, command: Self::Command) -> Self::Output;

    /// Encodes the whole state. The snapshot replaces the earlier commands in the log.
    ///
    /// # Errors
    /// Fails if the state cannot be encoded.
    fn snapshot(&self) -> Result<Vec<u8>, BoxError>;

    /// Rebuilds the state from the snapshot of any server. A node does this when it restarts, and
    /// when it is too far behind the leader.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid snapshot.
    fn restore(snapshot: &[u8]) -> Result<Self, BoxError>;
}
