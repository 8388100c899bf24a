//! Enumerates every server state that satisfies the lemmas for a ghost state.
//!
//! The enumeration must be complete. `candidates.rs` checks that it contains the result of each
//! step.

use crate::Writes;
use crate::datagrams::{had, reports};
use crate::facts::Facts;
use crate::lemmas;
use crate::saves;
use crate::state::{Server, others, subsets};
use crate::step::{normalized, started};
use std::collections::BTreeMap;
use types::quorum::ServerSet;
use types::{Epoch, Round, ServerId, Zxid};
use verification::prelude::*;
use zab::{Broadcast, Follower, Leader, Lineage, Role, Stage, State, StateSummary, Storage, Zab};

/// Returns every state of server `id` that satisfies the lemmas.
pub fn servers(zab: &Zab<Writes>, facts: &Facts, id: ServerId) -> Vec<Server> {
    let mut all = Vec::new();
    for mut saves in saves::all(facts, id) {
        let Some(newest) = saves.last() else {
            continue;
        };
        let Some(looking) = started(zab, id, newest.clone()) else {
            continue;
        };
        let mut roles = vec![looking.server.state.role().clone()];
        roles.extend(following(facts, id, newest));
        roles.extend(leading(facts, id, newest));
        let disk = saves.remove(0);
        for committed in facts
            .known_histories()
            .iter()
            .filter(|known_history| known_history.is_committed)
        {
            for role in &roles {
                let state = State::synthesized(&disk, &saves, committed.end, role.clone());
                all.push(Server {
                    id,
                    disk: disk.clone(),
                    unsaved: saves.clone(),
                    state: normalized(id, state),
                });
            }
        }
    }
    all.retain(|server| lemmas::violated_by_server(facts, server).is_none());
    all
}

fn following(facts: &Facts, id: ServerId, disk: &Storage<Writes>) -> Vec<Role<Writes>> {
    let mut all = Vec::new();
    for leader in others(id) {
        let mut follower = Follower {
            leader,
            round: Round::default(),
            epoch: None,
            promised: false,
            leader_summary: StateSummary::default(),
            serving: false,
        };
        all.push(follower.clone());
        let epoch = disk.accepted_epoch;
        follower.epoch = Some(epoch);
        if disk.current_epoch == epoch {
            follower.promised = true;
            all.push(follower.clone());
            follower.serving = true;
            all.push(follower);
            continue;
        }
        let own = StateSummary {
            current_epoch: disk.current_epoch,
            last_zxid: disk.history.last_zxid(),
        };
        let mut known = had(facts, leader, epoch);
        known.extend((!known.contains(&own)).then_some(own));
        for leader_summary in known {
            for (promised, serving) in [(false, false), (false, true), (true, false), (true, true)]
            {
                all.push(Follower {
                    promised,
                    leader_summary,
                    serving,
                    ..follower.clone()
                });
            }
        }
    }
    all.into_iter().map(Role::Following).collect()
}

fn leading(facts: &Facts, id: ServerId, disk: &Storage<Writes>) -> Vec<Role<Writes>> {
    let epoch = disk.accepted_epoch;
    let mut all = Vec::new();
    let normalized = |stage| Leader {
        round: Round::default(),
        active: ServerSet::EMPTY,
        serving: false,
        own_summary: StateSummary::default(),
        own_lineage: Lineage::default(),
        stage,
    };
    all.push(normalized(Stage::Discovery { highest: epoch }));
    let last_zxid = disk.history.last_zxid();
    // The ghost state records the proposal only after the leader's own promise is durable.
    let is_saved = epoch == facts.ghost.server_ghost(id).accepted;
    let proposal = facts.ghost.proposal(id);
    if !is_saved || proposal.is_some_and(|proposal| proposal.end == last_zxid) {
        let one = others(id).flat_map(|peer| {
            let reports = reports(facts, peer, id, epoch).into_iter();
            let without_promise = reports.filter(|report| !report.promised);
            without_promise.map(move |report| BTreeMap::from([(peer, report)]))
        });
        for reports in one.chain([BTreeMap::new()]) {
            for active in subsets(id) {
                let reports = reports.clone();
                all.push(Leader {
                    active,
                    own_summary: StateSummary {
                        current_epoch: disk.current_epoch,
                        last_zxid,
                    },
                    own_lineage: disk.known_lineage(),
                    ..normalized(Stage::NewEpoch { epoch, reports })
                });
            }
        }
    }
    let begun = facts.ghost.epoch_start(epoch);
    if let Some(begun) = begun.filter(|begun| begun.leader == id) {
        for acked in acknowledged(facts, id, epoch, begun.initial) {
            let had = had(facts, id, epoch);
            for (had, established) in had.iter().flat_map(|had| [(*had, false), (*had, true)]) {
                let Some(known_history) = facts.known_history(had.last_zxid) else {
                    continue;
                };
                all.push(Leader {
                    serving: established,
                    own_summary: had,
                    own_lineage: known_history.lineage.clone(),
                    ..normalized(Stage::Broadcast(Broadcast {
                        epoch,
                        initial: begun.initial,
                        acked: acked.clone(),
                        recovering: BTreeMap::new(),
                        incarnations: BTreeMap::new(),
                        established,
                    }))
                });
            }
        }
    }
    all.into_iter().map(Role::Leading).collect()
}

/// Returns every possible map of acknowledgements from the other servers.
fn acknowledged(
    facts: &Facts,
    id: ServerId,
    epoch: Epoch,
    initial: Zxid,
) -> Vec<BTreeMap<ServerId, Zxid>> {
    let mut all = vec![BTreeMap::new()];
    for other in others(id) {
        let Some(held) = facts.ghost.server_ghost(other).held(epoch) else {
            continue;
        };
        let mut zxids: Vec<_> = facts.ghost.back_from(held).collect();
        zxids.push(Zxid::ZERO);
        zxids.retain(|zxid| *zxid >= initial);
        let with = |known: &BTreeMap<_, _>| {
            let known = known.clone();
            zxids.iter().map(move |zxid| {
                let mut known = known.clone();
                known.insert(other, *zxid);
                known
            })
        };
        let with: Vec<_> = all.iter().flat_map(with).collect();
        all.extend(with);
    }
    all
}
