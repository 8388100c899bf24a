//! Model-independent parts of the model checker: running a search, reporting its result, and
//! printing, saving and browsing counterexamples.
//!
//! A model implements [`checked::Checked`], and describes its bounds, invariants and mutants with a
//! [`registry::Definition`]. The search engine itself is in the `search` module.

pub mod checked;
pub mod coverage;
pub mod differences;
pub mod display;
pub mod erased;
mod error;
pub mod exact;
pub mod exploration;
pub mod explorer;
pub mod fault_free;
pub mod flags;
mod guarded;
pub mod output;
pub mod progress;
pub mod properties;
pub mod random;
pub mod registry;
mod replay;
pub mod run;
pub mod summary;
pub mod trace;
pub mod trace_file;

pub use error::{Error, FormatError};
use std::sync::OnceLock;

static PROGRAM_NAME: OnceLock<&str> = OnceLock::new();

/// Returns the name of this program for messages and suggested commands. The default is `check`.
pub fn program_name() -> &'static str {
    PROGRAM_NAME.get().unwrap_or(&"check")
}

/// Sets the result of [`program_name`]. Only the first call has an effect.
pub fn set_program_name(name: &'static str) {
    PROGRAM_NAME.get_or_init(|| name);
}
