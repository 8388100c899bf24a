//! The state that a server reports to operators: its status, metrics and alarms.

pub(crate) mod alarms;
pub(crate) mod collector;
mod namespaces;
pub(crate) mod overview;
pub(crate) mod sample;
pub(crate) mod status;
