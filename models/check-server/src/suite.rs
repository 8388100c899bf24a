//! The default searches, and the statements of their report.
//!
//! Spec: `spec/promises.md`.

use keepright_check::{Kind, Outline, Statement};

pub const DEFAULT_SEARCHES: &[(&str, usize)] = &[
    ("service locks (3) expirations 1", 9_318),
    ("service multis (3) elections 1", 10_268),
    ("service ttl (2) elections 1, sweeps 2", 8_786),
    ("service upgrades (3) expirations 1", 6_735),
    ("service handshakes (2) crashes 1", 81),
    ("service watchers (2) no faults", 7_653),
    ("service failovers (2) reconnects 1, snapshots 1", 18_191),
    ("service timeouts (2) no faults", 5_921),
    ("service holds (2) elections 1, snapshots 1", 5_267),
    (
        "replica waiting (2) crashes 1, timeouts 1, reconnects 1, ticks 2",
        384,
    ),
    ("replica closing (2) timeouts 1, reconnects 1", 66),
    ("replica bytes (2) partitions 2, resends 3", 887),
    (
        "replica sync (3) partitions 1, timeouts 2, reconnects 1",
        574,
    ),
    ("replica snapshot_size (2) crashes 1, reconnects 1", 94),
    ("replica expiry (2) crashes 1, reconnects 1, ticks 5", 2_524),
    ("replica transfer (3) no faults", 4),
    ("replica invalid (3) no faults", 183),
    ("replica watchers (3) crashes 1, reconnects 1", 6_250),
    ("lease (3) 4000 ms, ticks 8, partition, timeout", 29_625),
    ("lease (2) 4000 ms, ticks 7, silence, event, event", 4_463),
    ("disk purging (2,1,1) corruption all", 15_221),
    ("disk zookeeper (2,1,2)", 4_148),
];

pub const OUTLINE: Outline = Outline {
    statements: PROMISES,
    kinds: &[
        Kind {
            text: "The service with scripted clients, on an abstract log",
            models: &["service"],
        },
        Kind {
            text: "Whole servers with scripted clients",
            models: &["replica"],
        },
        Kind {
            text: "Whole servers in real time",
            models: &["lease"],
        },
        Kind {
            text: "The log writer and recovery",
            models: &["disk"],
        },
    ],
    only_in_all: "The other scenarios, and more combinations of faults.",
    not_covered: &[
        "The four phases of Zab: cargo run --bin check",
        "Availability, readiness and capacity. Run check-server simulate, which samples random runs.",
        "The network transport, threads, real clocks and a server's exact settings. Most searches \
         of whole servers also deliver some messages promptly, and lack flow control.",
    ],
    example: "check-server mutants watch_kept",
};

const PROMISES: &[Statement] = &[
    Statement {
        text: "Consistency: all clients see the writes in one order, which respects real time.",
        invariants: &["writes_linearizable"],
    },
    Statement {
        text: "Consistency: a client's requests take effect in order, and at most once.",
        invariants: &["requests_in_order"],
    },
    Statement {
        text: "Consistency: data that a server has reported as saved survives a power loss.",
        invariants: &["reported_saves_survive"],
    },
    Statement {
        text: "Sessions: a client is disconnected before its session expires.",
        invariants: &["client_warned_before_expiry"],
    },
    Statement {
        text: "Sessions: an active client keeps its session.",
        invariants: &["active_session_survives"],
    },
];
