//! Checks that the lemmas imply the invariants of `check run`.
//!
//! The same predicates are evaluated on every combination of servers that satisfies the lemmas.
//!
//! Spec: `spec/14-induction.md`.

use crate::Writes;
use crate::cache::{Number, StepCache};
use crate::counterexample::{Counterexample, Report, Subject};
use crate::facts::Facts;
use crate::state::SERVERS;
use std::collections::BTreeMap;
use types::ServerId;
use types::quorum::ServerSet;
use verification::invariants::{self, Ensemble, Invariant, Record, Scope, Server};
use zab::{Role, Stage};

/// The ids of the invariants that follow from the lemmas.
pub const IDS: &[&str] = &[
    "leadership1",
    "leadership2",
    "prefix_consistency",
    "integrity",
    "agreement",
    "total_order",
    "local_primary_order",
    "global_primary_order",
    "primary_integrity",
    "committed_survives",
    "history_identified",
    "initial_history",
    "epochs_ordered",
    "initial_history_integrity",
    "history_consistency",
    "leader_completeness",
    "acknowledged_is_held",
    "commit_held",
];

/// Evaluates the invariants on all combinations of `servers`, and adds violations to `report`.
pub fn check(facts: &Facts, cache: &StepCache, servers: &[Number], report: &mut Report) {
    let record = record(facts);
    let representatives = SERVERS.map(|id| representatives(cache, servers, id));
    for invariant in context() {
        let mut ask = |of: &[Number]| {
            let of = || of.iter().map(|number| cache.server(*number));
            let seen = of().map(|server| Server {
                id: server.id,
                disk: &server.disk,
                state: Some(&server.state),
            });
            let ensemble = Ensemble {
                zab: &cache.zab,
                servers: &seen.collect::<Vec<_>>(),
                record: &record,
            };
            if !(invariant.holds)(&ensemble) {
                report.found(invariant.id, || Counterexample {
                    violated: invariant.id,
                    before: facts.ghost,
                    step: None,
                    of: of().map(Subject::from).collect(),
                });
            }
        };
        let [ones, twos, threes] = &representatives;
        match invariant.scope {
            Scope::Record => ask(&[]),
            Scope::Server => representatives
                .iter()
                .flatten()
                .for_each(|one| ask(&[*one])),
            Scope::Pair => {
                for (these, those) in [(ones, twos), (ones, threes), (twos, threes)] {
                    for one in these {
                        those.iter().for_each(|other| ask(&[*one, *other]));
                    }
                }
            }
            Scope::Ensemble => {
                for (one, two) in ones
                    .iter()
                    .flat_map(|one| twos.iter().map(move |two| (one, two)))
                {
                    threes.iter().for_each(|three| ask(&[*one, *two, *three]));
                }
            }
        }
    }
}

fn context() -> impl Iterator<Item = Invariant<Writes>> {
    let all = invariants::all().into_iter();
    all.filter(|invariant| IDS.contains(&invariant.id))
}

/// Returns one server from each class that the invariants cannot distinguish. The invariants read
/// only the histories, the epochs, the committed zxid and a leader's acknowledgements.
fn representatives(cache: &StepCache, servers: &[Number], id: ServerId) -> Vec<Number> {
    let mut representatives = BTreeMap::new();
    for number in servers {
        let server = cache.server(*number);
        if server.id != id {
            continue;
        }
        let acked = match server.state.role() {
            Role::Leading(leader) => match &leader.stage {
                Stage::Broadcast(ours) => Some((ours.established, ours.acked.clone())),
                Stage::Discovery { .. } | Stage::NewEpoch { .. } => None,
            },
            Role::Looking(_) | Role::Following(_) => None,
        };
        let newest = server.state.storage();
        let epochs = (newest.accepted_epoch, newest.current_epoch);
        let ends = (server.disk.history.last_zxid(), server.last());
        let view = (ends, epochs, server.state.committed(), acked);
        representatives.entry(view).or_insert(*number);
    }
    representatives.into_values().collect()
}

/// Converts the ghost state into the record that the invariants read.
fn record(facts: &Facts) -> Record<u8> {
    let known = &facts.ghost;
    let begun = known.started_epochs();
    let led = begun
        .clone()
        .filter(|(epoch, _)| known.is_established(*epoch));
    let mut known_histories: Vec<_> = facts.known_histories().iter().collect();
    known_histories.sort_by_key(|known_history| known_history.end);
    let proposed = known_histories
        .iter()
        .filter_map(|known_history| known_history.history.entries().last().cloned());
    let committed = known_histories
        .iter()
        .filter(|known_history| known_history.is_committed);
    let longest = committed.max_by_key(|known_history| known_history.history.entries().len());
    let delivered =
        longest.map(|known_history| known_history.history.entries().iter().cloned().collect());
    Record {
        leaders: led
            .map(|(epoch, b)| (epoch, ServerSet::of(b.leader)))
            .collect(),
        initial: begun.map(|(epoch, b)| (epoch, b.initial)).collect(),
        proposed: proposed.collect(),
        delivered: delivered.unwrap_or_default(),
        ..Record::default()
    }
}
