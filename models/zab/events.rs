//! Measures which kinds of events occur together in the recorded configurations.
//!
//! Most bugs in replication protocols need two or three kinds of events at once, such as a restart
//! during a reconfiguration or a snapshot during synchronization. A configuration counts only if it
//! enables all kinds in question.

use super::bounds::{Bounds, Weights};
use super::catalogue;
use std::fmt::Write as _;

/// A kind of event, or a search option.
struct Kind {
    name: &'static str,
    happens: fn(&Bounds) -> bool,
}

const fn kind(name: &'static str, happens: fn(&Bounds) -> bool) -> Kind {
    Kind { name, happens }
}

const KINDS: [Kind; 14] = [
    kind("timeouts", |b| b.timeouts > 0),
    kind("crashes", |b| b.crashes > 0),
    kind("outages", |b| b.outages > 0),
    kind("disk errors", |b| b.disk_errors > 0),
    kind("wipes", |b| b.wipes > 0),
    kind("cuts", |b| b.link_failures > 0),
    kind("snapshots", |b| b.snapshots > 0),
    kind("pending saves", |b| b.pending_saves),
    kind("small counter", |b| b.max_counter != u32::MAX),
    kind("weights", |b| b.weights != Weights::EQUAL),
    kind("observers", |b| b.observers > 0),
    kind("reconfiguration", |b| b.reconfigure.is_some()),
    kind("strays", |b| b.malformed_votes > 0),
    kind("no reduction", |b| b.unreduced),
];

/// Counts the recorded configurations, over all models, that enable both kinds.
fn cooccurrences(one: &Kind, other: &Kind) -> usize {
    let all = catalogue::ALL.iter().flat_map(|spec| spec.bounds);
    all.filter(|bounds| (one.happens)(bounds) && (other.happens)(bounds))
        .count()
}

/// Formats the counts as a triangular table with one row and one column per kind.
pub fn table() -> String {
    let mut text = String::new();
    for (row, one) in KINDS.iter().enumerate() {
        let _ = write!(text, "  {:<16}", one.name);
        for other in &KINDS[..=row] {
            let _ = write!(text, "{:>4}", cooccurrences(one, other));
        }
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether a pair of kinds does not need to occur together.
    fn is_exempt(one: &str, other: &str) -> bool {
        // A malformed vote affects only the election, which depends only on which servers are up
        // and on their histories.
        let concerns_elections = ["timeouts", "crashes", "no reduction"];
        one == "strays" && !concerns_elections.contains(&other)
            || other == "strays" && !concerns_elections.contains(&one)
    }

    #[test]
    fn recorded_bounds_cover_every_pair_of_event_kinds() {
        let uncovered = KINDS.iter().enumerate().flat_map(|(row, one)| {
            let others = KINDS[..row].iter();
            let uncovered = others.filter(|other| cooccurrences(one, other) == 0);
            uncovered.map(|other| (one.name, other.name))
        });
        let uncovered: Vec<_> = uncovered
            .filter(|(one, other)| !is_exempt(one, other))
            .collect();
        assert!(uncovered.is_empty(), "{uncovered:?}");
    }

    #[test]
    fn recorded_bounds_cover_every_triple_of_features() {
        let others = ["timeouts", "crashes", "strays", "no reduction"];
        let features = KINDS.iter().filter(|kind| !others.contains(&kind.name));
        let features: Vec<_> = features.collect();
        let all = || catalogue::ALL.iter().flat_map(|spec| spec.bounds);
        for (index, one) in features.iter().enumerate() {
            for (index, two) in features[..index].iter().enumerate() {
                for three in &features[..index] {
                    let kinds = [one, two, three];
                    let meet = |bounds| kinds.iter().all(|kind| (kind.happens)(bounds));
                    assert!(all().any(meet), "{:?}", kinds.map(|kind| kind.name));
                }
            }
        }
    }
}
