//! The statements of the default report, and the invariants that support each of them.
//!
//! Spec: `spec/promises.md`.

/// A sentence that is true in a search if all its invariants hold there.
pub struct Statement {
    /// The sentence.
    pub text: &'static str,
    /// The ids of the invariants.
    pub invariants: &'static [&'static str],
    /// The model whose bounds the report spells out. Other models can check the statement too.
    pub model: &'static str,
}

/// The sentences of a program's default report.
pub struct Outline {
    /// The statements, under their headings.
    pub sections: &'static [(&'static str, &'static [Statement])],
    /// The further subjects of the default searches.
    pub also_checked: &'static str,
    /// What only `--all` covers.
    pub only_in_all: &'static str,
    /// What no search of this program covers.
    pub not_covered: &'static [&'static str],
    /// A command that shows a counterexample.
    pub example: &'static str,
}

impl Outline {
    pub(crate) fn statements(&self) -> impl Iterator<Item = &'static Statement> {
        self.sections.iter().flat_map(|(_, statements)| *statements)
    }
}

pub const OF_ZAB: Outline = Outline {
    sections: &[
        ("The four phases of Zab", PHASES),
        (
            "Zab's part of the promises to applications (spec/promises.md)",
            PROMISES,
        ),
    ],
    also_checked: "Membership changes, observers and snapshots. For comparison: Paxos, Raft and \
        other protocols, whose default searches are tiny and do not test all their invariants.",
    only_in_all: "Progress after faults in the later phases, the repair of corrupt disks, and more \
        combinations of faults.",
    not_covered: &[
        "Clients, sessions, expiry, events, storage, durability, availability, readiness, capacity, \
         learners that catch up, and a stable leader. A second program checks or simulates them: \
         cargo run --bin check-server",
        "Some orders of statuses. The searches with an oracle allow every result of an election.",
        "The network transport, threads and real clocks.",
    ],
    example: "check explore ZOOKEEPER-962",
};

pub const PHASES: &[Statement] = &[
    Statement {
        text: "Election: a leader has the votes of a quorum, and is the best candidate that it knows.",
        invariants: &["elected_by_quorum", "highest_vote_wins"],
        model: "production",
    },
    Statement {
        text: "Discovery: an epoch has at most one leader, which has all earlier committed writes.",
        invariants: &["leadership2", "leader_completeness"],
        model: "production",
    },
    Statement {
        text: "Synchronization: a server adopts its new leader's history before it serves clients.",
        invariants: &["initial_history", "up_to_date"],
        model: "production",
    },
    Statement {
        text: "Broadcast: servers deliver only proposed writes, all in the same order.",
        invariants: &["integrity", "prefix_consistency"],
        model: "zab",
    },
];

const PROMISES: &[Statement] = &[
    Statement {
        text: "Consistency: a committed write stays on a quorum's disks, and survives its leader.",
        invariants: &["committed_survives"],
        model: "zab",
    },
    Statement {
        text: "One ensemble: servers that have lost their disks do not start a second ensemble.",
        invariants: &["one_ensemble_serves"],
        model: "bootstrap",
    },
    Statement {
        text: "Progress: from any roles and votes, and with any links, the election ends on every \
            fair run. If a healthy quorum is connected, one server wins and can commit a write.",
        invariants: &["election_converges"],
        model: "convergence",
    },
];
