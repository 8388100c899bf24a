//! The tables of the specification that the model checker embeds.

/// The descriptions of the invariants and the mutants, in TOML.
pub const INVARIANTS: &str = include_str!("../../../spec/invariants.toml");
/// The historical bugs, in TOML.
pub const BUGS: &str = include_str!("../../../spec/bugs.toml");
