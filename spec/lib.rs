//! The tables of the specification that the model checker embeds.
//!
//! A package can embed only its own files, and Git for Windows creates no symbolic links by
//! default. This directory is therefore a crate.

/// The descriptions of the invariants and the mutants, in TOML.
pub const INVARIANTS: &str = include_str!("invariants.toml");
/// The historical bugs, in TOML.
pub const BUGS: &str = include_str!("bugs.toml");
