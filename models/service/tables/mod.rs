//! Checks one server with more connections, clocks and options than the search can afford.
//!
//! Each check enumerates its cases on copies of the server, so it adds no states. Only [`walks`]
//! runs several servers, and samples its cases.
//!
//! Spec: `spec/service/service.md`.

/// Returns an error with the formatted message unless the condition holds.
macro_rules! ensure {
    ($condition:expr, $($message:tt)+) => {
        if !$condition {
            return Err(format!($($message)+));
        }
    };
}

mod ages;
mod connections;
mod leaders;
mod options;
mod responses;
mod walks;
mod watches;

use super::alone::Alone;
use super::state::{Server, Violations};
use service::Config;
use std::fmt::Debug;

/// The result of a check. An error describes what the server does wrong.
type Verdict = Result<(), String>;

type Check = fn(Alone) -> Verdict;

/// All checks, each with the invariant that it belongs to.
const CHECKS: &[(&str, Check)] = &[
    ("requests_in_order", leaders::check_owners),
    ("requests_in_order", leaders::check_encoding),
    ("requests_in_order", leaders::check_mixed_sizes),
    ("requests_in_order", leaders::check_queue),
    ("same_tree", leaders::check_listed_ephemerals),
    ("idle_session_expires", leaders::check_expiry),
    ("active_session_survives", leaders::check_activity),
    ("unused_deleted", leaders::check_sweeps),
    ("unused_deleted", leaders::check_checkpoints),
    ("results_match_reference", responses::check_queued_reads),
    ("handshakes_checked", options::check_migration),
    ("handshakes_checked", options::check_secret),
    ("handshakes_checked", options::check_wrong_passwords),
    ("results_match_reference", options::check_quorum_reads),
    ("connection_stays_open", options::check_leader_serves),
    ("results_match_reference", responses::check_listings),
    ("results_match_reference", responses::check_identities),
    ("results_match_reference", responses::check_authentications),
    ("requests_in_order", responses::check_gap),
    ("connection_stays_open", options::check_rejections),
    ("same_tree", options::check_digests),
    ("same_tree", options::check_outvoting),
    ("same_tree", options::check_recovered_tree),
    ("same_tree", leaders::check_sharing),
    ("watch_fires_once", watches::check_independence),
    ("watch_fires_once", watches::check_large_listings),
    ("watch_fires_once", watches::check_permissions),
    ("watch_fires_once", watches::check_restoration),
    ("watch_fires_once", watches::check_relative_zxids),
    ("watch_fires_once", watches::check_snapshots),
    ("unused_deleted", ages::check),
    ("connection_stays_open", connections::check),
    ("results_match_reference", walks::check),
];

/// Runs the checks from the state of `server`, which has no sessions, until one fails.
pub fn check(server: &Server, config: &Config) -> Violations {
    let config = Config {
        hold_connections: true,
        extended_types: true,
        ..config.clone()
    };
    let alone = Alone::new(server, &config, 0).expect("the server has applied a transaction");
    Vec::from_iter(CHECKS.iter().find_map(|(invariant, check)| {
        let what = check(alone.clone()).err()?;
        Some((*invariant, format!("a copy of server {} {what}", server.id)))
    }))
}

/// A server with ghost state, on which every sequence of events is tried.
trait Run: Clone {
    type Event: Copy + Debug + 'static;
    const EVENTS: &[Self::Event];

    fn is_enabled(&self, event: Self::Event) -> bool;

    fn step(&mut self, event: Self::Event) -> Verdict;

    /// Checks a fault-free continuation.
    fn finish(self) -> Verdict;

    /// Checks each extension of `trace` up to `length` events.
    fn explore(self, trace: &[Self::Event], length: usize) -> Verdict {
        for &event in Self::EVENTS {
            if trace.len() < length && self.is_enabled(event) {
                let (mut next, trace) = (self.clone(), [trace, &[event]].concat());
                next.step(event)
                    .map_err(|what| format!("{what} in {trace:?}"))?;
                next.explore(&trace, length)?;
            }
        }
        self.finish()
            .map_err(|what| format!("{what} after {trace:?}"))
    }
}
