//! Which kinds of events meet in the default bounds.
//!
//! Most bugs of such protocols need two or three of them at once: a restart while members change, a snapshot while a learner is brought
//! up to date. What it must never do: count bounds in which one of the two cannot happen.

use super::bounds::{Bounds, Weights};
use super::catalogue;
use std::fmt::Write as _;

/// A kind of events, or another way to explore them.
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

/// In how many of the default bounds, of all models, both kinds happen.
fn cooccurrences(one: &Kind, other: &Kind) -> usize {
    let all = catalogue::ALL.iter().flat_map(|spec| spec.bounds);
    all.filter(|bounds| (one.happens)(bounds) && (other.happens)(bounds))
        .count()
}

/// A row and a column for each kind.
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

    /// Those of which it is said why they need not meet.
    fn is_exempt(one: &str, other: &str) -> bool {
        // A stray is a vote, and elections know nothing but who is up and what they have.
        let concerns_elections = ["timeouts", "crashes", "no reduction"];
        one == "strays" && !concerns_elections.contains(&other)
            || other == "strays" && !concerns_elections.contains(&one)
    }

    #[test]
    fn every_two_kinds_of_events_meet_in_some_default_bounds() {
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
    fn every_three_features_meet_in_some_default_bounds() {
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
