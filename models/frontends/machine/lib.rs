//! Checks a [`StateMachine`] exhaustively on the actor that a [`machine::Node`] runs: the production
//! Zab actor, with the library's forwarding, snapshots and recovery.
//!
//! [`model`] returns a protocol for the environment of the crate `keepright-protocols`, which has
//! the search, the traces and the explorer. `examples/replicated_kv` is an example.
//!
//! # The model
//!
//! A search starts from an established ensemble, in which the last server leads. Command 1 is
//! submitted on server 1, command 2 on server 2, and so on in a cycle, each once and at any time.
//! Any message can be lost, duplicated, delayed or reordered. The bounds limit crashes and
//! timeouts. Each server takes a snapshot whenever it has applied commands, and drops its log.
//!
//! To keep the search small, a save is durable at once, an election does not wait for better votes,
//! and there are no heartbeats, link reports or flow control. The program `check` covers those for
//! Zab itself. The threads, files and sockets of a node are not part of the model.
//!
//! | invariant | meaning |
//! | --- | --- |
//! | `your_invariant` | The given function holds after each command and each restored snapshot. |
//! | `matches_log` | Each state equals the result of applying the committed commands in order. |
//! | `at_most_once` | No submitted command is committed twice. |

mod actor;
mod properties;
mod subject;

use actor::{Replicated, Setup};
use machine::StateMachine;
pub use protocols::bounds::Bounds;
pub use protocols::kind::Kind;
use std::fmt::Debug;
use std::hash::Hash;
use std::sync::Arc;

/// Returns the model of the state machine `M` with these `commands` and this `invariant`.
///
/// Call [`Kind::main`] on it in a program, or [`Kind::search`] in a test. The default bounds use
/// all commands. Their cost grows quickly, so start with two. A search with more `--writes` than
/// commands repeats the commands.
///
/// # Panics
/// Panics if there is no command, or if a command cannot be encoded.
pub fn model<M>(commands: &[M::Command], invariant: fn(&M) -> bool) -> Kind
where
    M: StateMachine<Command: Debug> + Clone + Debug + Eq + Hash + Sync,
{
    let encode = |command| {
        let bytes = postcard::to_stdvec(command).expect("a command must be serializable");
        (bytes.into(), format!("{command:?}"))
    };
    let initial = subject::Subject::new(M::default(), invariant);
    let commands = commands.iter().map(encode).collect();
    erased_model(Setup { initial, commands })
}

/// This function is not generic, so the model is compiled in this crate and not in each program.
fn erased_model(setup: Setup) -> Kind {
    assert!(!setup.commands.is_empty(), "the model needs a command");
    let writes = u8::try_from(setup.commands.len()).unwrap_or(u8::MAX);
    let setup = Arc::new(setup);
    let mut kind = Kind::configured::<Replicated>(move |actor, _| actor.establish(&setup));
    let bounds = kind.info.bounds.iter().map(|bounds| bounds.writes(writes));
    kind.info.bounds = Vec::from_iter(bounds).leak();
    kind
}
