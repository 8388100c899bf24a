//! Enumerates every message that satisfies the lemmas for a ghost state.
//!
//! The enumeration must be complete. `candidates.rs` checks that it contains every message that a
//! step sends.

use crate::Writes;
use crate::facts::{Facts, between, one_of_each_snapshot, snapshots_of};
use crate::lemmas;
use crate::state::{Datagram, SERVERS};
use types::{Epoch, EpochId, ServerId, Zxid};
use zab::{Difference, DiskState, Entry, Message, Report, StateSummary};

/// Returns all messages that can be in flight.
pub fn datagrams(facts: &Facts) -> Vec<Datagram> {
    let mut all = Vec::new();
    for src in SERVERS {
        for dst in SERVERS.into_iter().filter(|dst| *dst != src) {
            let sent = messages(facts, src, dst).into_iter();
            all.extend(sent.map(|message| Datagram { src, dst, message }));
        }
    }
    all.retain(|datagram| lemmas::violated_by_datagram(facts, datagram).is_none());
    all
}

fn messages(facts: &Facts, src: ServerId, dst: ServerId) -> Vec<Message<Writes>> {
    let known = &facts.ghost;
    // FollowerInfo can report a promise that a crash later loses, so allow any epoch. No lemma
    // depends on it.
    let latest = known
        .servers
        .iter()
        .map(|server_ghost| server_ghost.accepted.0)
        .max();
    let latest = latest.max(Some(facts.universe.epochs)).unwrap_or_default();
    let accepted_epochs = (0..=latest).map(Epoch);
    let mut all: Vec<_> = accepted_epochs
        .map(|accepted_epoch| Message::FollowerInfo(zab::FollowerInfo { accepted_epoch }))
        .collect();
    for epoch in (0..=known.server_ghost(src).accepted.0).map(Epoch) {
        for had in had(facts, src, epoch) {
            let known_history = facts.known_history(had.last_zxid);
            all.extend(known_history.map(|known_history| {
                Message::NewEpoch(zab::NewEpoch {
                    epoch,
                    id: EpochId::NONE,
                    current_epoch: had.current_epoch,
                    last_zxid: had.last_zxid,
                    lineage: known_history.lineage.clone(),
                })
            }));
        }
        let reports = reports(facts, src, dst, epoch).into_iter();
        all.extend(reports.map(|report| {
            Message::AckEpoch(zab::AckEpoch {
                epoch,
                current_epoch: report.current_epoch,
                last_zxid: report.last_zxid,
                promise: report.promised,
                lineage: report.lineage,
                disk_state: report.disk_state,
                incarnation: report.incarnation,
                newer: report.newer,
            })
        }));
        if known.server_ghost(src).held(epoch).is_some() {
            all.extend(facts.known_histories().iter().map(|known_history| {
                Message::Ack(zab::Ack {
                    epoch,
                    zxid: known_history.end,
                })
            }));
        }
        if known.epoch_start(epoch).is_some_and(|b| b.leader == src) {
            all.extend(of_leader(facts, epoch));
        }
    }
    all
}

/// Returns the candidate messages from the leader of an epoch.
fn of_leader(facts: &Facts, epoch: Epoch) -> Vec<Message<Writes>> {
    let known = &facts.ghost;
    let mut all = Vec::new();
    let (Some(begun), Some(lineage)) = (known.epoch_start(epoch), facts.lineage_of(epoch)) else {
        return all;
    };
    for known_history in facts.known_histories() {
        let end = known_history.end;
        let diff = Difference::Diff {
            after: end,
            entries: between(facts, end, begun.initial),
        };
        let cut = |to| Difference::Trunc { from: end, to };
        let cuts = known.back_from(begun.initial).chain([Zxid::ZERO]).map(cut);
        all.extend(cuts.chain([diff]).map(|step| {
            Message::Sync(zab::SyncStep {
                epoch,
                step,
                lineage: lineage.clone(),
            })
        }));
        all.push(Message::Commit(zab::Commit {
            epoch,
            zxid: end,
            counts: true,
        }));
        if end.epoch() == epoch {
            all.push(Message::Propose(zab::Proposal {
                epoch,
                after: known.before(end),
                entry: Entry {
                    zxid: end,
                    txn: known.txn(end),
                },
            }));
        }
    }
    for last_zxid in known.written(epoch) {
        all.push(Message::NewLeader(zab::NewLeader {
            epoch,
            last_zxid,
            lineage: lineage.clone(),
            counts: true,
        }));
    }
    all.extend(snapshots_of(facts, epoch).into_iter().map(|step| {
        Message::Sync(zab::SyncStep {
            epoch,
            step,
            lineage: lineage.clone(),
        })
    }));
    all
}

/// Returns the candidates for the current epoch and last zxid of a server when it promised `epoch`.
pub fn had(facts: &Facts, id: ServerId, epoch: Epoch) -> Vec<StateSummary> {
    let current_epoch = facts.ghost.server_ghost(id).before(epoch);
    let had = facts
        .known_histories()
        .iter()
        .map(|known_history| StateSummary {
            current_epoch,
            last_zxid: known_history.end,
        });
    had.collect()
}

/// Returns the candidate AckEpoch reports from server `id` to the server that proposed `epoch`.
pub fn reports(facts: &Facts, id: ServerId, leader: ServerId, epoch: Epoch) -> Vec<Report<Writes>> {
    let known = &facts.ghost;
    let server_ghost = known.server_ghost(id);
    let current_epoch = server_ghost.before(epoch);
    let mut all = Vec::new();
    if server_ghost.accepted < epoch || !known.has_proposed(leader, epoch) {
        return all;
    }
    let may_report = |end: Epoch| end < epoch || end == epoch && facts.universe.snapshots;
    let known_histories = facts.known_histories().iter();
    for known_history in
        known_histories.filter(|known_history| may_report(known_history.end.epoch()))
    {
        let rests = facts
            .known_histories()
            .iter()
            .filter(|of| known.has(known_history.end, of.end));
        let diffs = rests.filter(|of| of.end < known_history.end).map(|of| {
            Some(Box::new(Difference::Diff {
                after: of.end,
                entries: between(facts, of.end, known_history.end),
            }))
        });
        let whole = one_of_each_snapshot(known_history).map(|form| Some(Box::new(form.whole())));
        for newer in diffs.chain([None]).chain(whole) {
            for promised in [false, true] {
                all.push(Report {
                    promised,
                    current_epoch,
                    last_zxid: known_history.end,
                    lineage: known_history.lineage.clone(),
                    disk_state: DiskState::Intact,
                    incarnation: 0,
                    newer: newer.clone(),
                });
            }
        }
    }
    all
}
