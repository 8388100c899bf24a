//! Model-independent parts of the model checker: running a search, reporting its result, and
//! printing, saving and browsing counterexamples.
//!
//! A model implements [`checked::Checked`], and describes its bounds, invariants and mutants with a
//! [`registry::Definition`]. The search engine itself is in the `search` crate.

pub mod checked;
pub mod coverage;
pub mod display;
pub mod erased;
mod error;
pub mod exact;
pub mod exploration;
pub mod explorer;
pub mod fault_free;
pub mod flags;
pub mod output;
pub mod progress;
pub mod properties;
pub mod random;
pub mod registry;
mod replay;
pub mod rng;
pub mod run;
pub mod summary;
pub mod trace;
pub mod trace_file;

pub use error::{Error, FormatError};
