//! Determines the health of an ensemble from its servers' responses to four-letter commands.
//!
//! `keepright status` and the status page display the result. The queries change no znodes, and
//! they also work with Apache ZooKeeper.
//!
//! Spec: `spec/server/monitoring.md`.

mod alarm;
mod discover;
mod link;
mod parse;
mod query;
mod report;
pub mod top;
pub mod versions;

pub use alarm::{Alarm, AlarmKind};
pub use discover::discover;
pub use link::Link;
pub use parse::{Member, locate_members, round_to_tenths, short_version};
pub use query::{QueryOptions, measure_lag, query, query_all};
pub use report::{EnsembleStatus, Health, Role, ServerStatus, lag, leader};
