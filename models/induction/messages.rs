//! Enumerates every message that satisfies the lemmas for a ghost state.
//!
//! The enumeration must be complete. `candidates.rs` checks that it contains every message that a
//! step sends.

use crate::facts::{Facts, KnownHistory};
use crate::lemmas;
use crate::state::{SERVERS, others};
use types::{Epoch, EpochId, ServerId, Zxid};
use verification::{Envelope, Writes};
use zab::{Ack, AckEpoch, Commit, Difference, DiskState, Entry, FollowerInfo, Message, NewEpoch};
use zab::{NewLeader, Proposal, SyncStep};

/// Returns all messages that can be in flight.
pub fn all(facts: &Facts) -> Vec<Envelope> {
    let mut all = Vec::new();
    for src in SERVERS {
        for dst in others(src) {
            let sent = messages(facts, src, dst).into_iter();
            all.extend(sent.map(|message| Envelope { src, dst, message }));
        }
    }
    all.retain(|envelope| lemmas::violated_by_message(facts, envelope).is_none());
    all
}

fn messages(facts: &Facts, src: ServerId, dst: ServerId) -> Vec<Message<Writes>> {
    let (ghost, sender) = (&facts.ghost, facts.ghost.server(src));
    let mut all = Vec::new();
    // FollowerInfo can report a promise that a crash later loses, so allow any epoch. No lemma
    // depends on it.
    for accepted_epoch in (0..=ghost.latest_promise().0.max(facts.universe.epochs)).map(Epoch) {
        all.push(Message::FollowerInfo(FollowerInfo::new(accepted_epoch)));
    }
    for epoch in (0..=sender.accepted.0).map(Epoch) {
        let proposals = facts.histories.iter().map(|known| NewEpoch {
            epoch,
            id: EpochId::NONE,
            current_epoch: sender.before(epoch),
            last_zxid: known.end,
            lineage: known.lineage.clone(),
        });
        all.extend(proposals.map(Message::NewEpoch));
        let reports = reports(facts, src, dst, epoch).into_iter();
        all.extend(reports.map(Message::AckEpoch));
        if sender.held(epoch).is_some() {
            all.extend(ghost.ends().map(|zxid| Message::Ack(Ack::new(epoch, zxid))));
        }
        if ghost.has_started(src, epoch) {
            all.extend(of_leader(facts, epoch).into_iter().flatten());
        }
    }
    all
}

/// Returns the candidate messages from the leader of an epoch, or `None` if it has not started.
fn of_leader(facts: &Facts, epoch: Epoch) -> Option<Vec<Message<Writes>>> {
    let ghost = &facts.ghost;
    let (initial, lineage) = (ghost.epoch_start(epoch)?.initial, facts.lineage_of(epoch)?);
    let sync = |step| {
        Message::Sync(SyncStep {
            epoch,
            step,
            lineage: lineage.clone(),
        })
    };
    let (mut all, counts) = (Vec::new(), true);
    for zxid in ghost.ends() {
        let targets = ghost.back_from(initial).chain([Zxid::ZERO]);
        all.extend(targets.map(|to| sync(Difference::Trunc { from: zxid, to })));
        all.push(sync(facts.diff(zxid, initial)));
        all.push(Message::Commit(Commit {
            epoch,
            zxid,
            counts,
        }));
        if zxid.epoch() == epoch {
            let (after, txn) = (ghost.before(zxid), ghost.txn(zxid));
            all.push(Message::Propose(Proposal {
                epoch,
                after,
                batch: Entry { zxid, txn }.into(),
                disks: None,
            }));
        }
    }
    for last_zxid in ghost.written(epoch) {
        all.push(Message::NewLeader(NewLeader {
            epoch,
            last_zxid,
            lineage: lineage.clone(),
            counts,
        }));
    }
    all.extend(facts.snapshots_of(epoch).into_iter().map(sync));
    Some(all)
}

/// Returns the candidate reports from server `id` to the server that proposed `epoch`.
pub fn reports(
    facts: &Facts,
    id: ServerId,
    leader: ServerId,
    epoch: Epoch,
) -> Vec<AckEpoch<Writes>> {
    let (ghost, mut all) = (&facts.ghost, Vec::new());
    if ghost.server(id).accepted < epoch || !ghost.has_proposed(leader, epoch) {
        return all;
    }
    let may_report = |known: &&KnownHistory| {
        known.end.epoch() < epoch || known.end.epoch() == epoch && facts.universe.snapshots
    };
    for known in facts.histories.iter().filter(may_report) {
        let is_prefix = |end: &Zxid| *end < known.end && ghost.has(known.end, *end);
        let prefixes = ghost.ends().filter(is_prefix);
        let diffs = prefixes.map(|end| Some(facts.diff(end, known.end)));
        let whole = known.one_of_each_snapshot().map(|form| Some(form.whole()));
        for newer in diffs.chain([None]).chain(whole) {
            all.extend([false, true].map(|promise| AckEpoch {
                epoch,
                current_epoch: ghost.server(id).before(epoch),
                last_zxid: known.end,
                promise,
                lineage: known.lineage.clone(),
                disk_state: DiskState::Intact,
                incarnation: 0,
                newer: newer.clone().map(Box::new),
                disk_id: zab::DiskId::NONE,
            }));
        }
    }
    all
}
