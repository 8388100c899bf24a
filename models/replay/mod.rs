//! Replays recorded runs against the current code: saved counterexamples, and journals of real
//! servers.

pub mod files;
pub mod journal;
