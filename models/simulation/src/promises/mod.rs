//! The promises that users rely on, as checks for a simulated ensemble.
//!
//! The checks observe responses, connections, committed logs and the mode that each server reports.
//!
//! Spec: `spec/promises.md`.

pub mod client;
pub mod event_queue;
pub mod faults;
pub mod oracle;
pub mod progress;
pub mod sessions;
mod specification;

/// A promise to clients and operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Promise {
    /// An acknowledged write is never lost or applied twice, and responses match the sequential
    /// specification.
    Consistency,
    /// A client is disconnected before its session expires, and a responsive client of a healthy
    /// quorum keeps its session.
    Sessions,
    /// A running, connected quorum with its data serves within a bounded time.
    Availability,
    /// If all voters report that they serve, then any tolerated minority may fail.
    Readiness,
    /// At most one ensemble accepts writes.
    OneEnsemble,
    /// Clients cannot fill a quorum, and a full ensemble can be restarted and cleaned up.
    Capacity,
    /// The session of a silent client ends within a bounded time.
    Expiry,
    /// A healthy quorum delivers watch events promptly.
    Events,
    /// The most recent disk of every quorum has the last committed transaction.
    Durability,
    /// A connected learner catches up if its link is faster than the writes.
    CatchUp,
    /// The leader does not keep changing.
    StableLeader,
}

impl Promise {
    /// All promises, in the order of `spec/promises.md`.
    pub const ALL: [Self; 11] = [
        Self::Consistency,
        Self::Sessions,
        Self::Availability,
        Self::Readiness,
        Self::OneEnsemble,
        Self::Capacity,
        Self::Expiry,
        Self::Events,
        Self::Durability,
        Self::CatchUp,
        Self::StableLeader,
    ];

    /// Returns the name of the promise in reports and on the command line.
    pub fn id(self) -> &'static str {
        match self {
            Self::Consistency => "consistency",
            Self::Sessions => "sessions",
            Self::Availability => "availability",
            Self::Readiness => "readiness",
            Self::OneEnsemble => "one_ensemble",
            Self::Capacity => "capacity",
            Self::Expiry => "expiry",
            Self::Events => "events",
            Self::Durability => "durability",
            Self::CatchUp => "catch_up",
            Self::StableLeader => "stable_leader",
        }
    }

    /// Creates a violation of this promise.
    pub fn violation(self, what: String) -> Violation {
        Violation::new(self.id(), what)
    }
}

/// A failed check.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what}")]
pub struct Violation {
    /// The [id](Promise::id) of the promise, or the name of another check.
    pub id: &'static str,
    /// The servers, clients and values that violate it.
    pub what: String,
}

impl Violation {
    /// Creates a violation of the check `id`.
    pub fn new(id: &'static str, what: String) -> Self {
        Self { id, what }
    }
}
