//! Checks that the lemmas imply the invariants of `check run`.
//!
//! The same predicates are evaluated on every combination of servers that satisfies the lemmas.
//!
//! Spec: `spec/verification/induction.md`.

use crate::cache::StepCache;
use crate::explain;
use crate::facts::Facts;
use crate::report::Report;
use crate::state::{SERVERS, Server};
use crate::step::Number;
use std::collections::BTreeMap;
use types::ServerId;
use types::quorum::ServerSet;
use verification::Writes;
use verification::invariants::{self, Ensemble, Record, Scope};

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
pub(crate) fn check(facts: &Facts, cache: &StepCache, servers: &[Number], report: &mut Report) {
    let record = record(facts);
    let [ones, twos, threes] = &SERVERS.map(|id| representatives(cache, servers, id));
    for invariant in Writes::invariants(IDS) {
        let mut check = |servers: &[&Server]| {
            let seen = servers.iter().map(|server| invariants::Server {
                id: server.id,
                disk: &server.disk,
                state: server.state.as_ref(),
            });
            let ensemble = Ensemble {
                zab: &cache.zab,
                servers: &seen.collect::<Vec<_>>(),
                record: &record,
            };
            if !invariant.holds(&ensemble) {
                let id = invariant.id;
                report.found(id, || explain::in_state(id, &facts.ghost, servers));
            }
        };
        match invariant.scope {
            Scope::Record => check(&[]),
            Scope::Server => ones
                .iter()
                .chain(twos)
                .chain(threes)
                .for_each(|a| check(&[a])),
            Scope::Pair => {
                for (these, those) in [(ones, twos), (ones, threes), (twos, threes)] {
                    for a in these {
                        those.iter().for_each(|b| check(&[a, b]));
                    }
                }
            }
            Scope::Ensemble => {
                for (a, b) in ones.iter().flat_map(|a| twos.iter().map(move |b| (a, b))) {
                    threes.iter().for_each(|c| check(&[a, b, c]));
                }
            }
        }
    }
}

/// Returns one server from each class that the invariants cannot distinguish. The invariants read
/// only the histories, the epochs, the committed zxid and a leader's acknowledgements.
fn representatives<'a>(cache: &'a StepCache, servers: &[Number], id: ServerId) -> Vec<&'a Server> {
    let mut representatives = BTreeMap::new();
    let servers = servers.iter().map(|number| cache.server(*number));
    for server in servers.filter(|server| server.id == id) {
        let state = server.state();
        let acked = state.broadcast().map(|b| (b.established, &b.acked));
        let epochs = (state.storage.accepted_epoch, state.storage.current_epoch);
        let ends = (server.disk.history.last_zxid(), server.last());
        let view = (ends, epochs, state.committed, acked);
        representatives.entry(view).or_insert(server);
    }
    representatives.into_values().collect()
}

/// Converts the ghost state into the record that the invariants read.
fn record(facts: &Facts) -> Record<u8> {
    let mut record = Record::default();
    for (epoch, start) in facts.ghost.started_epochs() {
        record.initial.push((epoch, start.initial));
        if facts.ghost.is_established(epoch) {
            record.leaders.push((epoch, ServerSet::of(start.leader)));
        }
    }
    for known in &facts.histories {
        let entries = known.history.entries();
        record.proposed.extend(entries.last().cloned());
        if known.is_committed && entries.len() >= record.delivered.len() {
            record.delivered = entries.iter().cloned().collect();
        }
    }
    record
}
