//! Checks one server with more connections, clocks and options than the search can afford.
//!
//! Each check enumerates its cases on copies of the server.
//!
//! Spec: `spec/verification/service-model.md`.

mod ages;
mod connections;
mod leaders;
mod options;
mod responses;
mod restoring;
mod watches;

use super::Verdict;
use super::alone::lone_server;
use std::fmt::Debug;

/// Defines a test for each check.
macro_rules! tests {
    ($($name:ident: $check:path;)*) => {$(
        #[test]
        fn $name() {
            if let Err(what) = $check(lone_server()) {
                panic!("the server {what}");
            }
        }
    )*};
}

tests! {
    ages: ages::check;
    connections: connections::check;
    leaders_owners: leaders::check_owners;
    leaders_encoding: leaders::check_encoding;
    leaders_mixed_sizes: leaders::check_mixed_sizes;
    leaders_queue: leaders::check_queue;
    leaders_listed_ephemerals: leaders::check_listed_ephemerals;
    leaders_expiry: leaders::check_expiry;
    leaders_activity: leaders::check_activity;
    leaders_sweeps: leaders::check_sweeps;
    leaders_checkpoints: leaders::check_checkpoints;
    leaders_sharing: leaders::check_sharing;
    options_secret: options::check_secret;
    options_wrong_passwords: options::check_wrong_passwords;
    options_quorum_reads: options::check_quorum_reads;
    options_leader_serves: options::check_leader_serves;
    options_rejections: options::check_rejections;
    options_digests: options::check_digests;
    options_outvoting: options::check_outvoting;
    options_recovered_tree: options::check_recovered_tree;
    responses_queued_reads: responses::check_queued_reads;
    responses_listings: responses::check_listings;
    responses_identities: responses::check_identities;
    responses_authentications: responses::check_authentications;
    responses_gap: responses::check_gap;
    restoring: restoring::check;
    watches_independence: watches::check_independence;
    watches_large_listings: watches::check_large_listings;
    watches_permissions: watches::check_permissions;
    watches_restoration: watches::check_restoration;
    watches_relative_zxids: watches::check_relative_zxids;
    watches_snapshots: watches::check_snapshots;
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
                let mut next = self.clone();
                let trace = [trace, &[event]].concat();
                next.step(event)
                    .map_err(|what| format!("{what} in {trace:?}"))?;
                next.explore(&trace, length)?;
            }
        }
        self.finish()
            .map_err(|what| format!("{what} after {trace:?}"))
    }
}
