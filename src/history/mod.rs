//! The durable state of a Zab server, as plain data structures.
//!
//! | type | meaning |
//! | --- | --- |
//! | [`Storage`] | Everything that survives a crash: the two epochs, the history and its lineage. |
//! | [`History`] | The transactions in zxid order, of which the oldest may be in a snapshot. |
//! | [`Corruption`] | The remains of a history after its first unreadable transaction. |
//! | [`Batch`] | Consecutive transactions that travel in one message. |
//! | [`Difference`] | A step that brings one history closer to another: DIFF, TRUNC or SNAP. |
//! | [`VoterConfig`] | The voters that follow from the membership changes in a history. |
//! | [`Lineage`] | The epochs that wrote a history, which show whether two histories diverge. |
//!
//! Spec: `spec/protocol/assumptions.md`.

mod batch;
mod corruption;
mod disks;
mod entries;
pub mod lineage;
mod log;
mod membership;
mod storage;
mod voter_info;

pub use batch::Batch;
pub use corruption::{Corruption, Gap, Run};
pub use disks::{DiskId, DiskTable};
pub use lineage::{Divergence, EnsembleId, EpochRecord, Lineage};
pub use log::{Difference, Entry, History, Payload, Serializable, Snapshot, retained};
pub use membership::{Change, VoterConfig};
pub use storage::{DiskState, DurableMark, StateSummary, Storage};
pub use voter_info::{MembershipSource, VoterInfo};
