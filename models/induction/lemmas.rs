//! The lemmas whose conjunction is the inductive invariant.
//!
//! Each lemma refers to the ghost state and to at most one server or one message. Every reachable
//! state must satisfy all lemmas.
//!
//! Spec: `spec/verification/induction.md` states each lemma.

use crate::facts::Facts;
use crate::ghost::{EpochProposal, EpochStart, Ghost};
use crate::saves;
use crate::state::{SERVERS, Server, is_quorum, synthesized};
use types::{Epoch, ServerId, Zxid};
use verification::{Envelope, Writes};
use zab::{Broadcast, Difference, Message, Report, Stage, StateSummary, Storage};

/// A lemma about the ghost state.
pub type GhostLemma = fn(&Ghost) -> bool;
/// A lemma about the ghost state and one server.
pub type ServerLemma = fn(&Facts, &Server) -> bool;
/// A lemma about the ghost state and one message.
pub type MessageLemma = fn(&Facts, &Envelope) -> bool;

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
pub const MESSAGE_LEMMAS: &[(&str, MessageLemma)] = named![MessageLemma:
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
    let mut lemmas = SERVER_LEMMAS.iter();
    let violated = lemmas.find(|(_, holds)| !holds(facts, server));
    violated.map(|(id, _)| *id)
}

/// Returns the id of the first lemma that a message violates.
pub fn violated_by_message(facts: &Facts, envelope: &Envelope) -> Option<&'static str> {
    if is_never_sent(&envelope.message) {
        return Some("no_extra_state");
    }
    let mut lemmas = MESSAGE_LEMMAS.iter();
    let violated = lemmas.find(|(_, holds)| !holds(facts, envelope));
    violated.map(|(id, _)| *id)
}

/// Evaluates the ghost lemmas that do not refer to epoch proposals. The enumeration uses this to
/// prune early.
pub fn holds_without_proposals(ghost: &Ghost) -> bool {
    let is_promised = |(epoch, _)| is_promised(ghost, epoch);
    ghost.started_epochs().all(is_promised)
        && epoch_has_one_history(ghost)
        && later_epochs_extend_committed(ghost)
}

/// Returns whether a quorum has promised `epoch` or a later epoch.
fn is_promised(ghost: &Ghost, epoch: Epoch) -> bool {
    is_quorum(|id| ghost.server(id).accepted >= epoch)
}

fn epoch_starts_once(ghost: &Ghost) -> bool {
    !ghost.started_twice
}

fn epoch_has_one_history(ghost: &Ghost) -> bool {
    let is_start = |(epoch, start): (Epoch, EpochStart)| {
        // The leader proposes transactions only after a quorum holds the initial history.
        let is_written = start.end > start.initial;
        ghost.server(start.leader).accepted >= epoch
            && start.initial.epoch() < epoch
            && ghost.is_known(start.initial)
            && ghost.has(start.end, start.initial)
            && (!is_written || ghost.is_established(epoch))
    };
    let is_part = |id: ServerId, epoch: Epoch, held: Zxid| {
        let contains = |start: EpochStart| start.initial <= held && ghost.has(start.end, held);
        ghost.server(id).accepted >= epoch && ghost.epoch_start(epoch).is_some_and(contains)
    };
    ghost.started_epochs().all(is_start)
        && SERVERS.into_iter().all(|id| {
            let mut held = (1..).map(Epoch).zip(ghost.server(id).held);
            held.all(|(epoch, held)| held.is_none_or(|held| is_part(id, epoch, held)))
        })
}

/// Returns the open proposals, each with its proposer and epoch.
fn proposals(ghost: &Ghost) -> impl Iterator<Item = (ServerId, Epoch, EpochProposal)> + Clone + '_ {
    let proposal = |id| Some((id, ghost.server(id).accepted, ghost.proposal(id)?));
    SERVERS.into_iter().filter_map(proposal)
}

fn epoch_is_promised_by_quorum(ghost: &Ghost) -> bool {
    let may_start = |rival: ServerId, epoch: Epoch, proposal: EpochProposal| {
        is_quorum(|id| {
            id == rival || proposal.promised_by.contains(id) || ghost.server(id).accepted < epoch
        })
    };
    ghost.started_epochs().all(|(started, _)| {
        let mut rivals = proposals(ghost).filter(|(_, epoch, _)| *epoch == started);
        is_promised(ghost, started)
            && !rivals.any(|(id, epoch, proposal)| may_start(id, epoch, proposal))
    })
}

fn epoch_is_promised_once(ghost: &Ghost) -> bool {
    proposals(ghost).all(|(one, epoch, proposal)| {
        let mut promised_by = proposal.promised_by.iter();
        let mut rivals = proposals(ghost).filter(|(id, theirs, _)| *id != one && *theirs == epoch);
        promised_by.all(|id| ghost.server(id).accepted >= epoch)
            && rivals.all(|(rival, _, theirs)| {
                let both = proposal.promised_by.intersection(&theirs.promised_by);
                both.is_empty() && !proposal.promised_by.contains(rival)
            })
    })
}

fn later_epochs_extend_committed(ghost: &Ghost) -> bool {
    ghost.started_epochs().all(|(epoch, _)| {
        let Some(possible) = ghost.possible(epoch) else {
            return true;
        };
        let mut later = ghost.started_epochs().filter(|(later, _)| *later > epoch);
        later.all(|(_, start)| ghost.extends_from(start.initial, possible, epoch))
    })
}

fn no_extra_state(_: &Facts, server: &Server) -> bool {
    let state = server.state();
    *state == synthesized(server, state.committed, &state.role)
}

fn epochs_match_ghost(facts: &Facts, server: &Server) -> bool {
    let (disk, of_ghost) = (&server.disk, facts.ghost.server(server.id));
    (disk.accepted_epoch, disk.current_epoch) == (of_ghost.accepted, of_ghost.current())
}

/// Returns whether the lemmas allow server `id` to have this disk.
pub fn is_disk(facts: &Facts, id: ServerId, disk: &Storage<Writes>) -> bool {
    is_leader_prefix(facts, id, disk) && keeps_possible(&facts.ghost, id, disk.summary())
}

fn history_is_leader_prefix(facts: &Facts, server: &Server) -> bool {
    is_leader_prefix(facts, server.id, &server.disk)
}

fn is_leader_prefix(facts: &Facts, id: ServerId, disk: &Storage<Writes>) -> bool {
    let Some(known) = facts.history(disk.history.last_zxid()) else {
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
    let has_all = Some(known.end) == facts.ghost.server(id).held(current);
    // A server can install a snapshot from its accepted epoch before it joins that epoch.
    let end = known.end.epoch();
    let is_earlier = end < accepted || end == accepted && snapshot == known.end;
    // A crash during the replacement of a history can leave an epoch in the lineage without any of
    // its transactions.
    let mut named = facts.lineages_from(known.end);
    let mut is_known = || known.lineage == *lineage || named.any(|named| named == *lineage);
    let mut is_left = || is_earlier && is_known();
    let is_new = accepted == Epoch(0) && known.end == Zxid::ZERO && known.lineage == *lineage;
    known.forms.contains(&disk.history)
        && is_committed
        && (has_all && is_whole() || current < accepted && is_left() || is_new)
}

/// Returns whether the history that `summary` describes contains every possibly committed
/// transaction that the server must keep. These are all such transactions of epochs before the
/// current one, and those of the current one that the server has held.
fn keeps_possible(ghost: &Ghost, id: ServerId, summary: StateSummary) -> bool {
    let (current, last) = (summary.current_epoch, summary.last_zxid);
    let earlier = ghost.started_epochs().filter(|(epoch, _)| *epoch < current);
    let mut earlier = earlier.filter_map(|(epoch, _)| Some((epoch, ghost.possible(epoch)?)));
    let held = ghost.server(id).held(current).unwrap_or_default();
    let is_possible = |zxid: &Zxid| ghost.possible(current).is_some_and(|last| last >= *zxid);
    let mut own = ghost.written(current).filter(is_possible);
    let own = own.find(|zxid| *zxid <= held.max(last));
    earlier.all(|(epoch, possible)| ghost.extends_from(last, possible, epoch))
        && own.is_none_or(|possible| ghost.extends_from(last, possible, current))
}

fn proposer_has_committed(ghost: &Ghost) -> bool {
    proposals(ghost).all(|(id, epoch, EpochProposal { end, .. })| {
        let had = ghost.summary(id, end);
        let is_earlier = had.current_epoch < epoch && end.epoch() < epoch && ghost.is_known(end);
        is_earlier && keeps_possible(ghost, id, had)
    })
}

fn keeps_possibly_committed(facts: &Facts, server: &Server) -> bool {
    keeps_possible(&facts.ghost, server.id, server.disk.summary())
}

fn saves_are_ordered(facts: &Facts, server: &Server) -> bool {
    saves::are_ordered(facts, server)
}

fn committed_zxid_is_valid(facts: &Facts, server: &Server) -> bool {
    let (ghost, committed) = (&facts.ghost, server.state().committed());
    // The server learned of the commit in its current epoch, and the transaction is in the history
    // of that epoch.
    let current = server.state().storage().current_epoch;
    let held = had(ghost, server, current).unwrap_or_default();
    // Alternatively, the committed zxid is that of its snapshot, which contains only committed
    // transactions.
    let snapshot = server.state().storage().history.snapshot().zxid;
    let is_justified = || {
        ghost.is_committed(committed, current)
            && ghost.has(server.last(), committed)
            && ghost.has(held, committed)
    };
    committed == snapshot || committed > snapshot && is_justified()
}

/// Returns the highest zxid that a server has held in an epoch, on disk or in a pending save.
/// Returns `None` if it never joined the epoch.
fn had(ghost: &Ghost, server: &Server, epoch: Epoch) -> Option<Zxid> {
    let saves = server.saves();
    let in_epoch = saves.filter(|save| (save.accepted_epoch, save.current_epoch) == (epoch, epoch));
    let last = in_epoch.map(|save| save.history.last_zxid()).max();
    last.max(ghost.server(server.id).held(epoch))
}

/// Returns whether a server can have had the current epoch and last zxid `had` when it promised
/// `epoch`.
fn is_possible_position(facts: &Facts, id: ServerId, epoch: Epoch, had: StateSummary) -> bool {
    let ghost = &facts.ghost;
    ghost.server(id).before(epoch) == had.current_epoch
        && had.last_zxid.epoch() < epoch
        && ghost.is_known(had.last_zxid)
        && keeps_possible(ghost, id, had)
}

/// Returns whether a server can have had the current epoch and last zxid `had` when it proposed
/// `epoch`.
fn may_have_proposed(facts: &Facts, leader: ServerId, epoch: Epoch, had: StateSummary) -> bool {
    let proposed_with = facts.ghost.proposal(leader).map(|proposal| proposal.end);
    is_possible_position(facts, leader, epoch, had)
        && (facts.ghost.is_ended(leader, epoch) || proposed_with == Some(had.last_zxid))
}

fn follower_state_is_valid(facts: &Facts, server: &Server) -> bool {
    let Some(follower) = server.state().follower() else {
        return true;
    };
    let ghost = &facts.ghost;
    let leader = follower.leader;
    match follower.epoch {
        None => !follower.promised && follower.leader_summary == StateSummary::default(),
        Some(epoch) => {
            let newest = server.state().storage();
            let is_in = newest.current_epoch == epoch;
            let is_recorded = || ghost.has_promised(server.id, leader, epoch);
            epoch == newest.accepted_epoch
                && epoch > Epoch(0)
                && ghost.has_proposed(leader, epoch)
                && (is_in
                    || (may_have_proposed(facts, leader, epoch, follower.leader_summary)
                        // After synchronization, the follower knows that the leader has the history
                        // that it sent.
                        || ghost.has_started(leader, epoch)
 && is_sync_target(facts, epoch, server.last())
                            && follower.leader_summary == server.state().summary())
                        && (!follower.promised || !server.has_saved_promise() || is_recorded()))
        }
    }
}

fn serves_up_to_date(facts: &Facts, server: &Server) -> bool {
    let ghost = &facts.ghost;
    let Some(leader) = server.state().leader(server.id) else {
        return true;
    };
    // A follower keeps serving while its leader moves to a later epoch.
    let mut epochs = ghost
        .started_epochs()
        .filter(|(epoch, start)| start.leader == leader && had(ghost, server, *epoch).is_some());
    !server.state().serving()
        || epochs.any(|(_, start)| start.initial <= server.state().committed())
}

fn leader_state_is_valid(facts: &Facts, server: &Server) -> bool {
    let Some(leader) = server.state().leading() else {
        return true;
    };
    let (ghost, newest) = (&facts.ghost, server.state().storage());
    let (accepted, had, serving) = (newest.accepted_epoch, leader.own_summary, leader.serving);
    match &leader.stage {
        Stage::Discovery { highest } => {
            *highest == accepted && leader.active.is_empty() && !serving
        }
        Stage::NewEpoch { epoch, reports } => {
            *epoch == accepted
                && newest.current_epoch < accepted
                && !serving
                && if server.has_saved_promise() {
                    ghost.proposal(server.id).map(|proposal| proposal.end) == Some(server.last())
                } else {
                    reports.is_empty()
                }
                && had == server.state().summary()
                && facts.is_lineage(had.last_zxid, &leader.own_lineage)
                && reports.len() <= 1
                && reports.values().all(|report| !report.promised)
        }
        Stage::Broadcast(ours) => {
            let is_served =
                ghost.is_established(ours.epoch) && ours.initial <= server.state().committed();
            (ours.epoch, ours.epoch) == (accepted, newest.current_epoch)
                && server.has_saved_promise()
                && ghost.end(ours.epoch) == Some(server.last())
                && serving == ours.established
                && is_possible_position(facts, server.id, ours.epoch, had)
                && facts.is_lineage(had.last_zxid, &leader.own_lineage)
                && initial_zxid_if_leader(facts, server.id, ours.epoch) == Some(ours.initial)
                && (!ours.established || is_served)
        }
    }
}

fn leader_counts_are_valid(facts: &Facts, server: &Server) -> bool {
    match server.state().leading().map(|leader| &leader.stage) {
        None | Some(Stage::Discovery { .. }) => true,
        Some(Stage::NewEpoch { epoch, reports }) => reports
            .iter()
            .all(|(peer, report)| is_accurate(facts, *peer, server.id, *epoch, report)),
        Some(Stage::Broadcast(Broadcast { epoch, acked, .. })) => acked
            .iter()
            .all(|(peer, zxid)| has_held(facts, *peer, *epoch, *zxid)),
    }
}

/// Returns whether a server has held the history of `epoch` up to `zxid`, which must cover the
/// initial history.
fn has_held(facts: &Facts, id: ServerId, epoch: Epoch, zxid: Zxid) -> bool {
    let ghost = &facts.ghost;
    let initial = ghost.initial(epoch);
    let held = ghost.server(id).held(epoch);
    initial.is_some_and(|initial| initial <= zxid) && held.is_some_and(|held| ghost.has(held, zxid))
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
    let ghost = &facts.ghost;
    let Some(known) = facts.history(report.last_zxid) else {
        return false;
    };
    let has = report.summary();
    let brings = |end: Zxid| {
        let (of_leader, step) = (facts.history(end), report.newer.as_deref());
        let after = of_leader.and_then(|of| of.history.apply(step?, Zxid::ZERO));
        after.is_some_and(|after| known.forms.contains(&after))
    };
    let is_enough = ghost.is_ended(leader, epoch)
        || ghost.proposal(leader).is_some_and(|proposal| {
            if has > ghost.summary(leader, proposal.end) {
                brings(proposal.end)
            } else {
                report.newer.is_none()
            }
        });
    // Another leader with the same epoch number has already sent this server a snapshot.
    let has_snapshot = || {
        has.last_zxid.epoch() == epoch
            && has.current_epoch == ghost.server(id).before(epoch)
            && is_sync_target(facts, epoch, has.last_zxid)
    };
    let is_committed = match report.newer.as_deref() {
        Some(Difference::Snap { snapshot, .. }) => ghost.is_committed(snapshot.zxid, epoch),
        _ => true,
    };
    ghost.server(id).accepted >= epoch
        && is_committed
        && ghost.has_proposed(leader, epoch)
        && (!report.promised || ghost.has_promised(id, leader, epoch))
        && (is_possible_position(facts, id, epoch, has) || has_snapshot())
        && report.lineage == known.lineage
        && is_enough
}

fn new_epoch_is_valid(facts: &Facts, envelope: &Envelope) -> bool {
    let Message::NewEpoch(m) = &envelope.message else {
        return true;
    };
    facts.ghost.has_proposed(envelope.src, m.epoch)
        && may_have_proposed(facts, envelope.src, m.epoch, m.summary())
        && facts.is_lineage(m.last_zxid, &m.lineage)
}

fn ack_epoch_is_valid(facts: &Facts, Envelope { src, dst, message }: &Envelope) -> bool {
    let Message::AckEpoch(m) = message else {
        return true;
    };
    is_accurate(facts, *src, *dst, m.epoch, &Report::from(m.clone()))
}

/// Returns whether the leader of `epoch` can synchronize a follower to `end`. That is the end of
/// the initial history or a later committed snapshot.
pub fn is_sync_target(facts: &Facts, epoch: Epoch, end: Zxid) -> bool {
    let ghost = &facts.ghost;
    ghost.epoch_start(epoch).is_some_and(|start| {
        let is_written = start.initial < end && ghost.has(start.end, end);
        let has_snapshot = || facts.universe.snapshots && ghost.is_committed(end, epoch);
        start.initial == end || is_written && has_snapshot()
    })
}

/// Returns the last zxid of the initial history of `epoch`, if `leader` started that epoch.
fn initial_zxid_if_leader(facts: &Facts, leader: ServerId, epoch: Epoch) -> Option<Zxid> {
    let start = facts.ghost.epoch_start(epoch)?;
    (start.leader == leader).then_some(start.initial)
}

fn sync_is_valid(facts: &Facts, envelope: &Envelope) -> bool {
    let Message::Sync(m) = &envelope.message else {
        return true;
    };
    let (ghost, epoch) = (&facts.ghost, m.epoch);
    let Some(initial) = initial_zxid_if_leader(facts, envelope.src, epoch) else {
        return false;
    };
    let makes_progress = match &m.step {
        Difference::Diff { after, .. } => {
            let history = |end| facts.history(end).map(|known| &known.history);
            let then = history(*after).and_then(|history| history.apply(&m.step, Zxid::ZERO));
            ghost.has(initial, *after) && then.as_ref() == history(initial)
        }
        Difference::Trunc { from, to } => {
            let mut shared = ghost.back_from(initial);
            ghost.is_known(*from)
                && from.epoch() < epoch
                && !ghost.has(initial, *from)
                && *to == shared.find(|zxid| zxid < from).unwrap_or_default()
        }
        Difference::Snap { snapshot, entries } => {
            let mut forms = ghost
                .end(epoch)
                .into_iter()
                .flat_map(|end| facts.forms(end));
            snapshot.zxid > Zxid::ZERO
                && ghost.is_committed(snapshot.zxid, epoch)
                && forms.any(|form| form.snapshot() == &**snapshot)
                && *entries == facts.between(snapshot.zxid, initial)
        }
    };
    ghost.server(envelope.dst).accepted >= epoch
        && makes_progress
        && facts.lineage_of(epoch).as_ref() == Some(&m.lineage)
}

fn new_leader_is_valid(facts: &Facts, envelope: &Envelope) -> bool {
    let Message::NewLeader(m) = &envelope.message else {
        return true;
    };
    facts.ghost.server(envelope.dst).accepted >= m.epoch
        && facts.ghost.has_started(envelope.src, m.epoch)
        && is_sync_target(facts, m.epoch, m.last_zxid)
        && facts.lineage_of(m.epoch).as_ref() == Some(&m.lineage)
        && m.counts
}

fn proposal_is_valid(facts: &Facts, envelope: &Envelope) -> bool {
    let Message::Propose(m) = &envelope.message else {
        return true;
    };
    // This model proposes one transaction at a time.
    let [entry] = &*m.batch else {
        return false;
    };
    let (ghost, zxid) = (&facts.ghost, entry.zxid);
    ghost.has_started(envelope.src, m.epoch)
        && zxid.epoch() == m.epoch
        && ghost.is_known(zxid)
        && ghost.before(zxid) == m.after
        && ghost.txn(zxid) == entry.txn
}

fn ack_is_valid(facts: &Facts, envelope: &Envelope) -> bool {
    let Message::Ack(m) = envelope.message else {
        return true;
    };
    has_held(facts, envelope.src, m.epoch, m.zxid)
}

fn commit_is_valid(facts: &Facts, envelope: &Envelope) -> bool {
    let Message::Commit(m) = envelope.message else {
        return true;
    };
    let ghost = &facts.ghost;
    let initial = initial_zxid_if_leader(facts, envelope.src, m.epoch);
    m.counts
        && initial.is_some_and(|initial| initial <= m.zxid)
        && ghost.end(m.epoch).is_some_and(|end| ghost.has(end, m.zxid))
        && ghost.is_committed(m.zxid, m.epoch)
}

/// Returns whether the model excludes this message type. It has no diverged histories, no observers
/// and no real election.
fn is_never_sent(message: &Message<Writes>) -> bool {
    matches!(
        message,
        Message::Reject(_) | Message::Inform(_) | Message::Fetch(_) | Message::Notification(_)
    )
}
