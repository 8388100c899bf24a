//! The state that a server reports to operators: counters, metrics and alarms.

pub(crate) mod alarms;
pub(crate) mod collector;
pub(crate) mod operation;
pub(crate) mod overview;
pub(crate) mod stats;
pub(crate) mod status;
pub(crate) mod usage;
