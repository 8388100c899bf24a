//! Output formatting for the checker: colours, line wrapping, tables, verdicts and sequence
//! diagrams.

pub mod conclusion;
pub mod messages;
pub mod page;
pub mod style;
pub mod svg;
pub mod table;
pub mod unknown;
