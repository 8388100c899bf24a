//! The statements of the default report, and the invariants that support each of them.
//!
//! Spec: `spec/promises.md`.

/// A sentence that is true in a search if all its invariants hold there.
pub struct Statement {
    /// The sentence.
    pub text: &'static str,
    /// The ids of the invariants.
    pub invariants: &'static [&'static str],
}

/// Searches that cover runs in the same way.
pub struct Kind {
    /// The runs that such a search covers.
    pub text: &'static str,
    /// The names of the models.
    pub models: &'static [&'static str],
}

/// The sentences of a program's default report.
pub struct Outline {
    /// The statements, in the order of the report.
    pub statements: &'static [Statement],
    /// The kinds of searches. The report states the largest bounds of each.
    pub kinds: &'static [Kind],
    /// What only `--all` covers.
    pub only_in_all: &'static str,
    /// What no search of this program covers.
    pub not_covered: &'static [&'static str],
    /// A command that shows a counterexample.
    pub example: &'static str,
}

pub const OF_ZAB: Outline = Outline {
    statements: &[
        Statement {
            text: "Election: a leader has a quorum's votes, and is the best candidate that it knows.",
            invariants: &["elected_by_quorum", "highest_vote_wins"],
        },
        Statement {
            text: "Discovery: an epoch has at most one leader, which has all committed writes.",
            invariants: &["leadership2", "leader_completeness"],
        },
        Statement {
            text: "Synchronization: a server adopts its leader's history before it serves clients.",
            invariants: &["initial_history", "up_to_date"],
        },
        Statement {
            text: "Broadcast: servers deliver only proposed writes, all in the same order.",
            invariants: &["integrity", "prefix_consistency"],
        },
        Statement {
            text: "Consistency: a committed write stays on a quorum's disks, and survives its leader.",
            invariants: &["committed_survives"],
        },
        Statement {
            text: "One ensemble: servers that have lost their disks do not start a second ensemble.",
            invariants: &["one_ensemble_serves"],
        },
        Statement {
            text: "Progress: on a fair schedule, all members serve and commit again after the last fault.",
            invariants: &["every_member_serves"],
        },
        Statement {
            text: "Stable leader: an idle ensemble keeps its leader and its followers.",
            invariants: &["idle_leader_stays"],
        },
    ],
    kinds: &[
        Kind {
            text: "A server's configuration in long lives with writes, snapshots, failovers and \
                   membership changes, on one fair schedule with deviations at selected steps",
            models: &["lifecycle"],
        },
        Kind {
            text: "Any order of messages, with an oracle as the election and without flow control",
            models: &["zab", "replaced", "joining", "alone"],
        },
        Kind {
            text: "Any order of messages except statuses, with some features off",
            models: &[
                "election",
                "ensemble",
                "bootstrap",
                "strict",
                "links",
                "health",
                "progress",
                "production",
                "fresh",
            ],
        },
        Kind {
            text: "A whole phase in each step",
            models: &["reconfig", "repair"],
        },
        Kind {
            text: "The election alone, from any roles and votes",
            models: &["election_ends"],
        },
    ],
    only_in_all: "More combinations of faults, and other protocols such as Raft.",
    not_covered: &[
        "Clients, sessions, expiry, events, storage, durability, availability, readiness, capacity, \
         and learners that catch up over slow links: cargo run --bin check-server",
        "The transport, threads, real clocks, forged messages and disks that lose flushed data.",
    ],
    example: "check explore ZOOKEEPER-962",
};
