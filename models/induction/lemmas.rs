//! The lemmas whose conjunction is the inductive invariant.
//!
//! Each lemma refers to the ghost state and to at most one server or one message. Every reachable
//! state must satisfy all lemmas.
//!
//! Spec: `spec/14-induction.md` states each lemma.

use crate::Writes;
use crate::facts::{Facts, between};
use crate::ghost::{EpochProposal, EpochStart, Ghost};
use crate::saves;
use crate::state::{Datagram, SERVERS, Server, is_quorum};
use types::{Epoch, ServerId, Zxid};
use verification::prelude::*;
use zab::{
    Broadcast, Difference, Leader, Lineage, Message, Report, Role, Stage, State, StateSummary,
    Storage,
};

/// A lemma about the ghost state.
pub type GhostLemma = fn(&Ghost) -> bool;
/// A lemma about the ghost state and one server.
pub type ServerLemma = fn(&Facts, &Server) -> bool;
/// A lemma about the ghost state and one message.
pub type DatagramLemma = fn(&Facts, &Datagram) -> bool;

macro_rules! named {
    ($of:ident: $($id:ident),* $(,)?) => {
        &[$((stringify!($id), $id as $of)),*]
    };
}

/// The lemmas about the ghost state, with their ids.
pub const GHOST_LEMMAS: &[(&str, GhostLemma)] = named![GhostLemma:
    epoch_starts_once,
    epoch_has_one_history,
    epoch_is_promised_by_quorum,
    epoch_is_promised_once,
    later_epochs_extend_committed,
    proposer_has_committed,
];

/// The lemmas about a server, with their ids.
pub const SERVER_LEMMAS: &[(&str, ServerLemma)] = named![ServerLemma:
    no_extra_state,
    epochs_match_ghost,
    history_is_leader_prefix,
    keeps_possibly_committed,
    saves_are_ordered,
    committed_zxid_is_valid,
    follower_state_is_valid,
    serves_up_to_date,
    leader_state_is_valid,
    leader_counts_are_valid,
];

/// The lemmas about a message, with their ids.
pub const DATAGRAM_LEMMAS: &[(&str, DatagramLemma)] = named![DatagramLemma:
    new_epoch_is_valid,
    ack_epoch_is_valid,
    sync_is_valid,
    new_leader_is_valid,
    proposal_is_valid,
    ack_is_valid,
    commit_is_valid,
];

/// Returns the id of the first lemma that a ghost state violates.
pub fn violated_by_ghost(ghost: &Ghost) -> Option<&'static str> {
    let violated = GHOST_LEMMAS.iter().find(|(_, holds)| !holds(ghost));
    violated.map(|(id, _)| *id)
}

/// Returns the id of the first lemma that a server violates.
pub fn violated_by_server(facts: &Facts, server: &Server) -> Option<&'static str> {
    let violated = SERVER_LEMMAS
        .iter()
        .find(|(_, holds)| !holds(facts, server));
    violated.map(|(id, _)| *id)
}

/// Returns the id of the first lemma that a message violates.
pub fn violated_by_datagram(facts: &Facts, datagram: &Datagram) -> Option<&'static str> {
    if is_never_sent(&datagram.message) {
        return Some("no_extra_state");
    }
    let mut lemmas = DATAGRAM_LEMMAS.iter();
    let violated = lemmas.find(|(_, holds)| !holds(facts, datagram));
    violated.map(|(id, _)| *id)
}

/// Evaluates the ghost lemmas that do not refer to epoch proposals. The enumeration uses this to
/// prune early.
pub fn holds_without_proposals(known: &Ghost) -> bool {
    let is_promised = |(epoch, _)| is_promised(known, epoch);
    known.started_epochs().all(is_promised)
        && epoch_has_one_history(known)
        && later_epochs_extend_committed(known)
}

/// Returns whether a quorum has promised `epoch` or a later epoch.
fn is_promised(known: &Ghost, epoch: Epoch) -> bool {
    is_quorum(|id| known.server_ghost(id).accepted >= epoch)
}

fn epoch_starts_once(known: &Ghost) -> bool {
    !known.started_twice
}

fn epoch_has_one_history(known: &Ghost) -> bool {
    let is_beginning = |(epoch, epoch_start): (Epoch, EpochStart)| {
        let EpochStart {
            leader,
            initial,
            end,
        } = epoch_start;
        // The leader proposes transactions only after a quorum holds the initial history.
        let is_written = end > initial;
        known.server_ghost(leader).accepted >= epoch
            && initial.epoch() < epoch
            && known.is_known(initial)
            && known.has(end, initial)
            && (!is_written || known.is_established(epoch))
    };
    let is_part = |id: ServerId, epoch: Epoch, held: Zxid| {
        let (epoch_start, end) = (known.epoch_start(epoch), known.end(epoch));
        known.server_ghost(id).accepted >= epoch
            && epoch_start.is_some_and(|epoch_start| epoch_start.initial <= held)
            && end.is_some_and(|end| known.has(end, held))
    };
    known.started_epochs().all(is_beginning)
        && SERVERS.into_iter().all(|id| {
            let held = (1..).map(Epoch).zip(&known.server_ghost(id).held);
            let mut held = held.filter_map(|(epoch, held)| Some((epoch, (*held)?)));
            held.all(|(epoch, held)| is_part(id, epoch, held))
        })
}

/// Returns the open proposals, each with its proposer and epoch.
fn proposals(known: &Ghost) -> impl Iterator<Item = (ServerId, Epoch, EpochProposal)> + Clone + '_ {
    let proposal = |id| Some((id, known.server_ghost(id).accepted, known.proposal(id)?));
    SERVERS.into_iter().filter_map(proposal)
}

fn epoch_is_promised_by_quorum(known: &Ghost) -> bool {
    let may_begin = |rival: ServerId, epoch: Epoch, proposal: EpochProposal| {
        is_quorum(|id| {
            id == rival
                || proposal.promised_by.contains(id)
                || known.server_ghost(id).accepted < epoch
        })
    };
    known.started_epochs().all(|(begun, _)| {
        let mut rivals = proposals(known).filter(|(_, epoch, _)| *epoch == begun);
        is_promised(known, begun)
            && !rivals.any(|(id, epoch, proposal)| may_begin(id, epoch, proposal))
    })
}

fn epoch_is_promised_once(known: &Ghost) -> bool {
    proposals(known).all(|(one, epoch, proposal)| {
        let mut promised_by = proposal.promised_by.iter();
        let mut rivals = proposals(known).filter(|(id, theirs, _)| *id != one && *theirs == epoch);
        promised_by.all(|id| known.server_ghost(id).accepted >= epoch)
            && rivals.all(|(rival, _, theirs)| {
                let both = proposal.promised_by.intersection(&theirs.promised_by);
                both.is_empty() && !proposal.promised_by.contains(rival)
            })
    })
}

fn later_epochs_extend_committed(known: &Ghost) -> bool {
    known.started_epochs().all(|(epoch, _)| {
        let Some(possible) = known.possible(epoch) else {
            return true;
        };
        let mut later = known.started_epochs().filter(|(later, _)| *later > epoch);
        later.all(|(_, epoch_start)| known.extends_from(epoch_start.initial, possible, epoch))
    })
}

fn no_extra_state(_: &Facts, server: &Server) -> bool {
    let (committed, role) = (server.state.committed(), server.state.role());
    server.state == State::synthesized(&server.disk, &server.unsaved, committed, role.clone())
}

fn epochs_match_ghost(facts: &Facts, server: &Server) -> bool {
    let server_ghost = facts.ghost.server_ghost(server.id);
    (server.disk.accepted_epoch, server.disk.current_epoch)
        == (server_ghost.accepted, server_ghost.current())
}

/// Returns whether the lemmas allow server `id` to have this disk.
pub fn is_disk(facts: &Facts, id: ServerId, disk: &Storage<Writes>) -> bool {
    is_leader_prefix(facts, id, disk)
        && keeps_possible(
            &facts.ghost,
            id,
            disk.current_epoch,
            disk.history.last_zxid(),
        )
}

fn history_is_leader_prefix(facts: &Facts, server: &Server) -> bool {
    is_leader_prefix(facts, server.id, &server.disk)
}

fn is_leader_prefix(facts: &Facts, id: ServerId, disk: &Storage<Writes>) -> bool {
    let Some(known_history) = facts.known_history(disk.history.last_zxid()) else {
        return false;
    };
    let (accepted, current) = (disk.accepted_epoch, disk.current_epoch);
    let lineage = &disk.lineage;
    // The lineage must include the current epoch only if the server still has everything that it
    // held in that epoch. After a later promise, the next leader can truncate or replace that
    // history.
    let is_whole = || facts.lineage_of(current).as_ref() == Some(lineage);
    // The server learned of the commit in its accepted epoch or an earlier one.
    let snapshot = disk.history.snapshot().zxid;
    let is_committed = facts.ghost.is_committed(snapshot, accepted);
    let has_all = Some(known_history.end) == facts.ghost.server_ghost(id).held(current);
    // A server can install a snapshot from its accepted epoch before it joins that epoch.
    let end = known_history.end.epoch();
    let is_earlier = end < accepted || end == accepted && snapshot == known_history.end;
    // A crash during the replacement of a history can leave an epoch in the lineage without any of
    // its transactions.
    let mut named = facts.lineages_from(known_history.end);
    let mut is_known = || known_history.lineage == *lineage || named.any(|named| named == *lineage);
    let mut is_left = || is_earlier && is_known();
    let is_new = accepted == Epoch(0)
        && known_history.end == Zxid::ZERO
        && known_history.lineage == *lineage;
    known_history.forms.contains(&disk.history)
        && is_committed
        && (has_all && is_whole() || current < accepted && is_left() || is_new)
}

/// Returns whether the history that ends at `last` contains every possibly committed transaction
/// that the server must keep. These are all such transactions of epochs before `current`, and those
/// of `current` that the server has held.
fn keeps_possible(known: &Ghost, id: ServerId, current: Epoch, last: Zxid) -> bool {
    let earlier = known.started_epochs().filter(|(epoch, _)| *epoch < current);
    let mut earlier = earlier.filter_map(|(epoch, _)| Some((epoch, known.possible(epoch)?)));
    let held = known.server_ghost(id).held(current).unwrap_or_default();
    let is_possible = |zxid: &Zxid| known.possible(current).is_some_and(|last| last >= *zxid);
    let mut own = known.written(current).filter(is_possible);
    let own = own.find(|zxid| *zxid <= held.max(last));
    earlier.all(|(epoch, possible)| known.extends_from(last, possible, epoch))
        && own.is_none_or(|possible| known.extends_from(last, possible, current))
}

fn proposer_has_committed(known: &Ghost) -> bool {
    proposals(known).all(|(id, epoch, EpochProposal { end, .. })| {
        let current = known.server_ghost(id).current();
        let is_earlier = current < epoch && end.epoch() < epoch && known.is_known(end);
        is_earlier && keeps_possible(known, id, current, end)
    })
}

fn keeps_possibly_committed(facts: &Facts, server: &Server) -> bool {
    let (current, last) = (server.disk.current_epoch, server.disk.history.last_zxid());
    keeps_possible(&facts.ghost, server.id, current, last)
}

fn saves_are_ordered(facts: &Facts, server: &Server) -> bool {
    saves::are_ordered(facts, server)
}

fn committed_zxid_is_valid(facts: &Facts, server: &Server) -> bool {
    let (known, committed) = (&facts.ghost, server.state.committed());
    // The server learned of the commit in its current epoch, and the transaction is in the history
    // of that epoch.
    let current = server.state.storage().current_epoch;
    let held = had(known, server, current).unwrap_or_default();
    // Alternatively, the committed zxid is that of its snapshot, which contains only committed
    // transactions.
    let snapshot = server.state.storage().history.snapshot().zxid;
    let is_justified = || {
        known.is_committed(committed, current)
            && known.has(server.last(), committed)
            && known.has(held, committed)
    };
    committed == snapshot || committed > snapshot && is_justified()
}

/// Returns the highest zxid that a server has held in an epoch, on disk or in a pending save.
/// Returns `None` if it never joined the epoch.
fn had(known: &Ghost, server: &Server, epoch: Epoch) -> Option<Zxid> {
    let saves = server.saves();
    let in_epoch = saves.filter(|save| (save.accepted_epoch, save.current_epoch) == (epoch, epoch));
    let last = in_epoch.map(|save| save.history.last_zxid()).max();
    last.max(known.server_ghost(server.id).held(epoch))
}

/// Returns whether a server can have had the current epoch and last zxid `had` when it promised
/// `epoch`.
fn is_possible_position(facts: &Facts, id: ServerId, epoch: Epoch, had: StateSummary) -> bool {
    let known = &facts.ghost;
    known.server_ghost(id).before(epoch) == had.current_epoch
        && had.last_zxid.epoch() < epoch
        && known.is_known(had.last_zxid)
        && keeps_possible(known, id, had.current_epoch, had.last_zxid)
}

/// Returns whether a server can have had the current epoch and last zxid `had` when it proposed
/// `epoch`.
fn may_have_proposed(facts: &Facts, leader: ServerId, epoch: Epoch, had: StateSummary) -> bool {
    let proposal = facts.ghost.proposal(leader);
    let is_offer = || proposal.is_some_and(|proposal| proposal.end == had.last_zxid);
    is_possible_position(facts, leader, epoch, had)
        && (facts.ghost.is_ended(leader, epoch) || is_offer())
}

fn follower_state_is_valid(facts: &Facts, server: &Server) -> bool {
    let Role::Following(follower) = server.state.role() else {
        return true;
    };
    let known = &facts.ghost;
    let leader = follower.leader;
    match follower.epoch {
        None => !follower.promised && follower.leader_summary == StateSummary::default(),
        Some(epoch) => {
            let newest = server.state.storage();
            let is_in = newest.current_epoch == epoch;
            let is_recorded = || known.has_promised(server.id, leader, epoch);
            epoch == newest.accepted_epoch
                && epoch > Epoch(0)
                && known.has_proposed(leader, epoch)
                && (is_in
                    || (may_have_proposed(facts, leader, epoch, follower.leader_summary)
                        // After synchronization, the follower knows that the leader has the history
                        // that it sent.
                        || known.has_started(leader, epoch)
 && is_sync_target(facts, epoch, server.last())
                            && follower.leader_summary == server.state.summary())
                        && (!follower.promised || !server.has_saved_promise() || is_recorded()))
        }
    }
}

fn serves_up_to_date(facts: &Facts, server: &Server) -> bool {
    let known = &facts.ghost;
    let Some(leader) = server.state.leader(server.id) else {
        return true;
    };
    // A follower keeps serving while its leader moves to a later epoch.
    let mut epochs = known.started_epochs().filter(|(epoch, epoch_start)| {
        epoch_start.leader == leader && had(known, server, *epoch).is_some()
    });
    !server.state.serving() || epochs.any(|(_, b)| b.initial <= server.state.committed())
}

fn leader_state_is_valid(facts: &Facts, server: &Server) -> bool {
    let Role::Leading(leader) = server.state.role() else {
        return true;
    };
    let newest = server.state.storage();
    let accepted = newest.accepted_epoch;
    let proposal = facts.ghost.proposal(server.id);
    let Leader {
        active,
        serving,
        own_summary: had,
        own_lineage,
        ..
    } = leader;
    let is_lineage = |of: &Lineage| {
        facts
            .known_history(had.last_zxid)
            .is_some_and(|known_history| known_history.lineage == *of)
    };
    match &leader.stage {
        Stage::Discovery { highest } => *highest == accepted && active.is_empty() && !serving,
        Stage::NewEpoch { epoch, reports } => {
            *epoch == accepted
                && newest.current_epoch < accepted
                && !serving
                && if server.has_saved_promise() {
                    proposal.is_some_and(|proposal| proposal.end == server.last())
                } else {
                    reports.is_empty()
                }
                && *had == server.state.summary()
                && is_lineage(own_lineage)
                && reports.len() <= 1
                && reports.values().all(|report| !report.promised)
        }
        Stage::Broadcast(ours) => {
            let begun = facts.ghost.epoch_start(ours.epoch);
            let is_served =
                facts.ghost.is_established(ours.epoch) && ours.initial <= server.state.committed();
            (ours.epoch, ours.epoch) == (accepted, newest.current_epoch)
                && server.has_saved_promise()
                && facts.ghost.end(ours.epoch) == Some(server.last())
                && *serving == ours.established
                && is_possible_position(facts, server.id, ours.epoch, *had)
                && is_lineage(own_lineage)
                && begun.is_some_and(|b| (b.leader, b.initial) == (server.id, ours.initial))
                && (!ours.established || is_served)
        }
    }
}

fn leader_counts_are_valid(facts: &Facts, server: &Server) -> bool {
    let Role::Leading(leader) = server.state.role() else {
        return true;
    };
    match &leader.stage {
        Stage::Discovery { .. } => true,
        Stage::NewEpoch { epoch, reports } => reports
            .iter()
            .all(|(peer, report)| is_accurate(facts, *peer, server.id, *epoch, report)),
        Stage::Broadcast(Broadcast { epoch, acked, .. }) => acked
            .iter()
            .all(|(peer, zxid)| has_held(facts, *peer, *epoch, *zxid)),
    }
}

/// Returns whether a server has held the history of `epoch` up to `zxid`, which must cover the
/// initial history.
fn has_held(facts: &Facts, id: ServerId, epoch: Epoch, zxid: Zxid) -> bool {
    let known = &facts.ghost;
    let initial = known.epoch_start(epoch).map(|b| b.initial);
    let held = known.server_ghost(id).held(epoch);
    initial.is_some_and(|initial| initial <= zxid) && held.is_some_and(|held| known.has(held, zxid))
}

/// Returns whether server `id` can have sent `report` in response to the proposal of `epoch` by
/// `leader`.
fn is_accurate(
    facts: &Facts,
    id: ServerId,
    leader: ServerId,
    epoch: Epoch,
    report: &Report<Writes>,
) -> bool {
    let known = &facts.ghost;
    let server_ghost = known.server_ghost(id);
    let Some(known_history) = facts.known_history(report.last_zxid) else {
        return false;
    };
    let has = StateSummary {
        current_epoch: report.current_epoch,
        last_zxid: report.last_zxid,
    };
    let brings = |end: Zxid| {
        let (of_leader, step) = (facts.known_history(end), report.newer.as_deref());
        let after = of_leader.and_then(|of| of.history.apply(step?, Zxid::ZERO));
        after.is_some_and(|after| known_history.forms.contains(&after))
    };
    let is_enough = known.is_ended(leader, epoch)
        || known.proposal(leader).is_some_and(|proposal| {
            let had = StateSummary {
                current_epoch: known.server_ghost(leader).current(),
                last_zxid: proposal.end,
            };
            if has > had {
                brings(proposal.end)
            } else {
                report.newer.is_none()
            }
        });
    // Another leader with the same epoch number has already sent this server a snapshot.
    let has_snapshot = || {
        has.last_zxid.epoch() == epoch
            && has.current_epoch == server_ghost.before(epoch)
            && is_sync_target(facts, epoch, has.last_zxid)
    };
    let is_committed = match report.newer.as_deref() {
        Some(Difference::Snap { snapshot, .. }) => known.is_committed(snapshot.zxid, epoch),
        _ => true,
    };
    server_ghost.accepted >= epoch
        && is_committed
        && known.has_proposed(leader, epoch)
        && (!report.promised || known.has_promised(id, leader, epoch))
        && (is_possible_position(facts, id, epoch, has) || has_snapshot())
        && report.lineage == known_history.lineage
        && is_enough
}

fn new_epoch_is_valid(facts: &Facts, datagram: &Datagram) -> bool {
    let (known, src) = (&facts.ghost, datagram.src);
    match &datagram.message {
        Message::NewEpoch(zab::NewEpoch {
            epoch,
            current_epoch,
            last_zxid,
            lineage,
            ..
        }) => {
            let had = StateSummary {
                current_epoch: *current_epoch,
                last_zxid: *last_zxid,
            };
            let known_history = facts.known_history(*last_zxid);
            known.has_proposed(src, *epoch)
                && may_have_proposed(facts, src, *epoch, had)
                && known_history.is_some_and(|known_history| known_history.lineage == *lineage)
        }
        _ => true,
    }
}

fn ack_epoch_is_valid(facts: &Facts, datagram: &Datagram) -> bool {
    let Datagram { src, dst, message } = datagram;
    let Message::AckEpoch(zab::AckEpoch {
        epoch,
        current_epoch,
        last_zxid,
        promise,
        lineage,
        disk_state,
        incarnation,
        newer,
    }) = message
    else {
        return true;
    };
    let report = Report {
        promised: *promise,
        current_epoch: *current_epoch,
        last_zxid: *last_zxid,
        lineage: lineage.clone(),
        disk_state: *disk_state,
        incarnation: *incarnation,
        newer: newer.clone(),
    };
    is_accurate(facts, *src, *dst, *epoch, &report)
}

/// Returns whether the leader of `epoch` can synchronize a follower to `end`. That is the end of
/// the initial history or a later committed snapshot.
pub fn is_sync_target(facts: &Facts, epoch: Epoch, end: Zxid) -> bool {
    let known = &facts.ghost;
    known.epoch_start(epoch).is_some_and(|begun| {
        let is_written = begun.initial < end && known.has(begun.end, end);
        let has_snapshot = || facts.universe.snapshots && known.is_committed(end, epoch);
        begun.initial == end || is_written && has_snapshot()
    })
}

/// Returns the last zxid of the initial history of `epoch`, if `leader` started that epoch.
fn initial_zxid_if_leader(facts: &Facts, leader: ServerId, epoch: Epoch) -> Option<Zxid> {
    let epoch_start = facts.ghost.epoch_start(epoch)?;
    (epoch_start.leader == leader).then_some(epoch_start.initial)
}

fn sync_is_valid(facts: &Facts, datagram: &Datagram) -> bool {
    let Message::Sync(zab::SyncStep {
        epoch,
        step,
        lineage,
    }) = &datagram.message
    else {
        return true;
    };
    let Some(initial) = initial_zxid_if_leader(facts, datagram.src, *epoch) else {
        return false;
    };
    let known = &facts.ghost;
    let is_promised = known.server_ghost(datagram.dst).accepted >= *epoch;
    let leads_on = match step {
        Difference::Diff { after, .. } => {
            let from = facts.known_history(*after);
            let then = from.and_then(|known_history| known_history.history.apply(step, Zxid::ZERO));
            known.has(initial, *after)
                && then.as_ref()
                    == facts
                        .known_history(initial)
                        .map(|known_history| &known_history.history)
        }
        Difference::Trunc { from, to } => {
            let mut shared = known.back_from(initial);
            known.is_known(*from)
                && from.epoch() < *epoch
                && !known.has(initial, *from)
                && *to == shared.find(|zxid| zxid < from).unwrap_or_default()
        }
        Difference::Snap { snapshot, entries } => {
            let of_leader = known.end(*epoch).and_then(|end| facts.known_history(end));
            let mut forms = of_leader
                .iter()
                .flat_map(|known_history| &known_history.forms);
            snapshot.zxid > Zxid::ZERO
                && known.is_committed(snapshot.zxid, *epoch)
                && forms.any(|form| form.snapshot() == &**snapshot)
                && *entries == between(facts, snapshot.zxid, initial)
        }
    };
    is_promised && leads_on && facts.lineage_of(*epoch).as_ref() == Some(lineage)
}

fn new_leader_is_valid(facts: &Facts, datagram: &Datagram) -> bool {
    let Message::NewLeader(zab::NewLeader {
        epoch,
        last_zxid,
        lineage,
        counts,
    }) = &datagram.message
    else {
        return true;
    };
    facts.ghost.server_ghost(datagram.dst).accepted >= *epoch
        && facts.ghost.has_started(datagram.src, *epoch)
        && is_sync_target(facts, *epoch, *last_zxid)
        && facts.lineage_of(*epoch).as_ref() == Some(lineage)
        && *counts
}

fn proposal_is_valid(facts: &Facts, datagram: &Datagram) -> bool {
    let Message::Propose(zab::Proposal {
        epoch,
        after,
        entry,
    }) = &datagram.message
    else {
        return true;
    };
    let known = &facts.ghost;
    initial_zxid_if_leader(facts, datagram.src, *epoch).is_some()
        && entry.zxid.epoch() == *epoch
        && known.is_known(entry.zxid)
        && known.before(entry.zxid) == *after
        && known.txn(entry.zxid) == entry.txn
}

fn ack_is_valid(facts: &Facts, datagram: &Datagram) -> bool {
    match datagram.message {
        Message::Ack(zab::Ack { epoch, zxid }) => has_held(facts, datagram.src, epoch, zxid),
        _ => true,
    }
}

fn commit_is_valid(facts: &Facts, datagram: &Datagram) -> bool {
    let Message::Commit(zab::Commit {
        epoch,
        zxid,
        counts,
    }) = datagram.message
    else {
        return true;
    };
    let known = &facts.ghost;
    let initial = initial_zxid_if_leader(facts, datagram.src, epoch);
    counts
        && initial.is_some_and(|initial| initial <= zxid)
        && known.end(epoch).is_some_and(|end| known.has(end, zxid))
        && known.is_committed(zxid, epoch)
}

/// Returns whether the model excludes this message type. It has no diverged histories, no observers
/// and no real election.
fn is_never_sent(message: &Message<Writes>) -> bool {
    matches!(
        message,
        Message::Reject(_) | Message::Inform(_) | Message::Notification(_)
    )
}
