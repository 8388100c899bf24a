//! The statements of the default report, and the invariants that support each of them.
//!
//! Spec: `spec/promises.md`.

/// A sentence that is true in a search if all its invariants hold there.
pub struct Statement {
    pub text: &'static str,
    pub invariants: &'static [&'static str],
    /// The model whose bounds the report spells out. Other models can check the statement too.
    pub model: &'static str,
}

pub const PHASES: &[Statement] = &[
    Statement {
        text: "Election: a quorum supports at most one leader in each round.",
        invariants: &["one_leader_per_round"],
        model: "election",
    },
    Statement {
        text: "Discovery: an epoch has at most one leader, which has all earlier committed writes.",
        invariants: &["leadership2", "leader_completeness"],
        model: "zab",
    },
    Statement {
        text: "Synchronization: a server adopts its new leader's history before it serves clients.",
        invariants: &["initial_history", "up_to_date"],
        model: "zab",
    },
    Statement {
        text: "Broadcast: servers deliver only proposed writes, all in the same order.",
        invariants: &["integrity", "prefix_consistency"],
        model: "zab",
    },
];

pub const PROMISES: &[Statement] = &[
    Statement {
        text: "Consistency: a committed write stays on a quorum's disks, and survives its leader.",
        invariants: &["committed_survives"],
        model: "zab",
    },
    Statement {
        text: "Consistency: all clients see the writes in one order, which respects real time.",
        invariants: &["writes_linearizable"],
        model: "service",
    },
    Statement {
        text: "Consistency: a client's requests take effect in order, and at most once.",
        invariants: &["requests_in_order"],
        model: "service",
    },
    Statement {
        text: "Consistency: data that a server has reported as saved survives a power loss.",
        invariants: &["reported_saves_survive"],
        model: "disk",
    },
    Statement {
        text: "Sessions: a client is disconnected before its session expires.",
        invariants: &["client_warned_before_expiry"],
        model: "replica",
    },
    Statement {
        text: "Sessions: an active client keeps its session.",
        invariants: &["active_session_survives"],
        model: "service",
    },
    Statement {
        text: "One ensemble: servers that have lost their disks do not start a second ensemble.",
        invariants: &["one_ensemble_serves"],
        model: "bootstrap",
    },
];

/// The promises that no exhaustive search covers.
pub const SIMULATED: &[&str] = &[
    "Availability: a connected quorum serves within a bounded time.",
    "Readiness: if all voters report that they serve, a minority may fail.",
    "Capacity: the leader rejects data that a quorum cannot hold.",
];
