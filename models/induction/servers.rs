//! Enumerates every server state that satisfies the lemmas for a ghost state.
//!
//! The enumeration must be complete. `candidates.rs` checks that it contains the result of each
//! step.

use crate::facts::Facts;
use crate::state::{Server, others, subsets, synthesized};
use crate::step::runtime;
use crate::{lemmas, messages, saves};
use std::collections::BTreeMap;
use types::quorum::ServerSet;
use types::{Epoch, Round, ServerId, Zxid};
use verification::{Process, Writes};
use zab::{Broadcast, Follower, Leader, Lineage, Role, Stage, StateSummary, Storage, Zab};

/// Returns every state of server `id` that satisfies the lemmas.
pub fn all(zab: &Zab<Writes>, facts: &Facts, id: ServerId) -> Vec<Server> {
    let mut all = Vec::new();
    for mut saves in saves::all(facts, id) {
        let newest = &saves[saves.len() - 1];
        let Some(looking) = runtime(zab, id, true).start(newest) else {
            continue;
        };
        let mut roles = Vec::from_iter(looking.process.role().cloned());
        roles.extend(
            following(facts, id, newest)
                .into_iter()
                .map(Role::Following),
        );
        roles.extend(leading(facts, id, newest).into_iter().map(Role::Leading));
        let mut down = Process::down(saves.remove(0));
        down.unsaved = saves;
        for committed in facts.histories.iter().filter(|known| known.is_committed) {
            for role in &roles {
                let mut process = down.clone();
                process.state = Some(synthesized(&down, committed.end, role));
                all.push(Server::normalized(id, process));
            }
        }
    }
    all.retain(|server| lemmas::violated_by_server(facts, server).is_none());
    all
}

fn following(facts: &Facts, id: ServerId, disk: &Storage<Writes>) -> Vec<Follower> {
    let (mut all, epoch) = (Vec::new(), disk.accepted_epoch);
    for leader in others(id) {
        let follower = |epoch, leader_summary, promised, serving| Follower {
            leader,
            round: Round::default(),
            epoch,
            promised,
            leader_summary,
            serving,
        };
        let unknown = StateSummary::default();
        all.push(follower(None, unknown, false, false));
        if disk.current_epoch == epoch {
            all.extend([false, true].map(|serving| follower(Some(epoch), unknown, true, serving)));
            continue;
        }
        let mut summaries: Vec<_> = summaries(facts, leader, epoch).collect();
        summaries.extend(Some(disk.summary()).filter(|own| !summaries.contains(own)));
        for summary in summaries {
            for (promised, serving) in [(false, false), (false, true), (true, false), (true, true)]
            {
                all.push(follower(Some(epoch), summary, promised, serving));
            }
        }
    }
    all
}

fn leading(facts: &Facts, id: ServerId, disk: &Storage<Writes>) -> Vec<Leader<Writes>> {
    let (ghost, epoch) = (&facts.ghost, disk.accepted_epoch);
    let leader = |stage, own_summary, own_lineage| Leader {
        round: Round::default(),
        active: ServerSet::EMPTY,
        serving: false,
        own_summary,
        own_lineage,
        is_overdue: false,
        stage,
    };
    let discovery = Stage::Discovery { highest: epoch };
    let mut all = vec![leader(
        discovery,
        StateSummary::default(),
        Lineage::default(),
    )];
    // The ghost state records the proposal only after the leader's own promise is durable.
    let is_saved = epoch == ghost.server(id).accepted;
    let proposed_with = ghost.proposal(id).map(|proposal| proposal.end);
    if !is_saved || proposed_with == Some(disk.history.last_zxid()) {
        let one = others(id).flat_map(|peer| {
            let reports = messages::reports(facts, peer, id, epoch).into_iter();
            let without_promise = reports.filter(|report| !report.promise);
            without_promise.map(move |report| Some((peer, report.into())))
        });
        for report in one.chain([None]) {
            let mut reports = BTreeMap::new();
            reports.extend(report);
            let stage = Stage::NewEpoch { epoch, reports };
            let idle = leader(stage, disk.summary(), disk.known_lineage());
            for active in subsets(others(id)) {
                all.push(Leader {
                    active,
                    ..idle.clone()
                });
            }
        }
    }
    let Some(start) = ghost.epoch_start(epoch).filter(|start| start.leader == id) else {
        return all;
    };
    for acked in acknowledged(facts, id, epoch) {
        for (summary, known) in summaries(facts, id, epoch).zip(&facts.histories) {
            for established in [false, true] {
                let stage = Stage::Broadcast(Broadcast {
                    epoch,
                    initial: start.initial,
                    acked: acked.clone(),
                    progress: BTreeMap::new(),
                    recovering: BTreeMap::new(),
                    incarnations: BTreeMap::new(),
                    unconfirmed: Default::default(),
                    established,
                    disks_changed_after: None,
                });
                all.push(Leader {
                    serving: established,
                    ..leader(stage, summary, known.lineage.clone())
                });
            }
        }
    }
    all
}

/// Returns the candidates for the current epoch and last zxid of a server when it promised `epoch`,
/// one for each of [`Facts::histories`].
fn summaries(facts: &Facts, id: ServerId, epoch: Epoch) -> impl Iterator<Item = StateSummary> {
    let current_epoch = facts.ghost.server(id).before(epoch);
    facts.histories.iter().map(move |known| StateSummary {
        current_epoch,
        last_zxid: known.end,
    })
}

/// Returns every possible map of acknowledgements from the other servers.
fn acknowledged(facts: &Facts, id: ServerId, epoch: Epoch) -> Vec<BTreeMap<ServerId, Zxid>> {
    let mut all = vec![BTreeMap::new()];
    for other in others(id) {
        let held = facts.ghost.server(other).held(epoch);
        for without in all.clone() {
            for zxid in facts
                .ghost
                .written(epoch)
                .filter(|zxid| Some(*zxid) <= held)
            {
                let mut acked = without.clone();
                acked.insert(other, zxid);
                all.push(acked);
            }
        }
    }
    all
}
