//! The transaction log: its format, its reader, and the writer that makes saves durable.

pub(crate) mod diff;
pub mod format;
pub(crate) mod limits;
pub(crate) mod log_reader;
pub(crate) mod replacement;
pub(crate) mod save;
pub(crate) mod segment;
pub(crate) mod store;
pub(crate) mod writer;
