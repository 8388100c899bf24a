//! The refinement mapping: the facts that a message, a save or the state of a server claims.
//!
//! The same functions list what a step may assume and what it must establish. An error here
//! therefore makes the check fail, and does not hide a wrong step.
//!
//! Spec: `spec/verification/proof.md`.

use super::execution::Fact;
use super::quorums::Deciders;
use crate::proof::interpreter::Value;
use keepright_types::quorum::Membership;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{
    Difference, History, Message, Payload, Role, Stage, State, StateSummary, Storage,
};

/// Receives each claim.
pub type Sink<'a> = &'a mut dyn FnMut(Fact, &[Value]);

/// Returns the abstract value of an epoch.
pub fn epoch(epoch: Epoch) -> Value {
    epoch.0.into()
}

/// Returns the abstract value of a server.
pub fn server(id: ServerId) -> Value {
    id.0
}

/// Decides which acknowledgements claim something.
///
/// A server that has no vote at a zxid may acknowledge it despite a later promise, so that Ack
/// claims nothing. If `history` does not show whether the server has a vote, the check assumes no
/// claim and requires one.
pub struct Votes<'a, P: Payload> {
    pub history: &'a History<P>,
    pub configured: &'a Membership,
    pub is_assumed: bool,
}

impl<P: Payload> Votes<'_, P> {
    fn of_ack(&self, from: ServerId, e: Epoch, zxid: Zxid, claim: Sink<'_>) {
        let history = self.history;
        // A snapshot is committed, so a leader has no use for an earlier acknowledgement.
        if zxid < history.snapshot().zxid {
            return;
        }
        let votes = || Deciders::at(history, self.configured, zxid).has_voter(from);
        if history
            .contains(zxid)
            .then(votes)
            .unwrap_or(!self.is_assumed)
        {
            claim(Fact::Acked, &[server(from), epoch(e), zxid.0]);
        }
    }
}

/// Lists the claims of a message.
pub fn of_message<P: Payload>(
    (from, to): (ServerId, ServerId),
    message: &Message<P>,
    votes: &Votes<'_, P>,
    claim: Sink<'_>,
) {
    let e = message.epoch().map_or(0, epoch);
    match message {
        Message::AckEpoch(ack) if ack.promise => {
            let summary = StateSummary {
                current_epoch: ack.current_epoch,
                last_zxid: ack.last_zxid,
            };
            of_report((from, to), e, summary, ack.newer.as_deref(), claim);
        }
        Message::Sync(sync) => match &sync.step {
            Difference::Diff { after, entries } => {
                claim(
                    Fact::Line,
                    &[e, entries.last().map_or(*after, |it| it.zxid).0],
                );
            }
            Difference::Trunc { from, to } => claim(Fact::Lacks, &[e, to.0, from.0]),
            Difference::Snap { snapshot, entries } => {
                let end = entries.last().map_or(snapshot.zxid, |it| it.zxid);
                claim(Fact::Line, &[e, end.0]);
                claim(Fact::Chosen, &[snapshot.zxid.0]);
                if sync.lineage.last().is_none_or(|record| record.after <= end) {
                    claim(Fact::Complete, &[e, end.0]);
                }
            }
        },
        Message::NewLeader(new_leader) => of_made(e, new_leader.last_zxid, claim),
        Message::Propose(proposal) | Message::Inform(proposal) => {
            of_batch(message, proposal.batch.last_zxid(), claim);
        }
        Message::Ack(ack) => votes.of_ack(from, ack.epoch, ack.zxid, claim),
        Message::Commit(commit) => of_commit(e, commit.zxid, claim),
        // The specification has no corrupt disks.
        Message::RepairRequest(_) | Message::RepairResponse(_) => {}
        // Safety depends on none of these.
        Message::AckEpoch(_)
        | Message::Status(_)
        | Message::FollowerInfo(_)
        | Message::NewEpoch(_)
        | Message::Reject(_)
        | Message::Fetch(_)
        | Message::DiskReplaced(_) => {}
    }
}

/// Lists the claims of a Propose or an Inform about its transactions up to `zxid`.
///
/// The sender establishes them for the last transaction. They follow for each earlier one, because
/// the batch is a part of the sender's history and has only one epoch.
pub fn of_batch<P: Payload>(message: &Message<P>, zxid: Zxid, claim: Sink<'_>) {
    let e = message.epoch().map_or(0, epoch);
    claim(Fact::Line, &[e, zxid.0]);
    // An observer ignores a transaction of an earlier epoch.
    if matches!(message, Message::Inform(_)) && epoch(zxid.epoch()) == e {
        of_commit(e, zxid, claim);
    }
}

/// Lists the claims of a storage in memory or on a disk.
pub fn of_storage<P: Payload>(storage: &Storage<P>, claim: Sink<'_>) {
    let current = epoch(storage.current_epoch);
    let accepted = epoch(storage.accepted_epoch);
    claim(
        Fact::Position,
        &[current, storage.history.last_zxid().0, accepted],
    );
    claim(Fact::Chosen, &[storage.history.snapshot().zxid.0]);
}

/// Lists the claims of the save that replaces `old` by `new`.
pub fn of_save<P: Payload>(old: &Storage<P>, new: &Storage<P>, claim: Sink<'_>) {
    let h = old.history.last_zxid();
    let z = new.history.last_zxid();
    if h != z {
        claim(
            Fact::Saving,
            &[
                epoch(old.current_epoch),
                epoch(new.accepted_epoch),
                h.0,
                z.0,
            ],
        );
    }
    if old.current_epoch != new.current_epoch {
        of_made(epoch(new.current_epoch), z, claim);
    }
    if old.history.snapshot().zxid != new.history.snapshot().zxid {
        claim(Fact::Chosen, &[new.history.snapshot().zxid.0]);
    }
}

/// Lists the claims of a server's state. A promise counts once `disk` holds it.
pub fn of_state<P: Payload>(
    id: ServerId,
    state: &State<P>,
    disk: &Storage<P>,
    votes: &Votes<'_, P>,
    claim: Sink<'_>,
) {
    let me = server(id);
    let accepted = disk.accepted_epoch;
    of_storage(&state.storage, claim);
    claim(Fact::Chosen, &[state.committed.0]);
    if let Some(commit) = state.receive_window.early().and_then(|early| early.commit) {
        of_commit(epoch(commit.epoch), commit.zxid, claim);
    }
    let stage = match &state.role {
        Role::Following(follower) if follower.promised && follower.epoch == Some(accepted) => {
            return claim(
                Fact::Promised,
                &[me, epoch(accepted), server(follower.leader)],
            );
        }
        Role::Looking | Role::Following(_) => return,
        Role::Leading(leader) => &leader.stage,
    };
    match stage {
        Stage::Discovery { .. } => {}
        Stage::NewEpoch { epoch: e, reports } => {
            if *e == accepted {
                claim(Fact::Candidate, &[me, epoch(*e)]);
                claim(Fact::Promised, &[me, epoch(*e), me]);
            }
            for (peer, report) in reports.iter().filter(|(_, report)| report.promised) {
                let newer = report.newer.as_deref();
                of_report((*peer, id), epoch(*e), report.summary(), newer, claim);
            }
        }
        Stage::Broadcast(broadcast) => {
            let e = epoch(broadcast.epoch);
            let last = state.storage.history.last_zxid();
            claim(Fact::Leads, &[me, e, last.0]);
            of_made(e, broadcast.initial, claim);
            claim(Fact::Line, &[e, last.0]);
            for (peer, zxid) in &broadcast.acked {
                votes.of_ack(*peer, broadcast.epoch, *zxid, claim);
            }
            if broadcast.established || state.committed > broadcast.initial {
                of_commit(e, state.committed, claim);
            }
        }
    }
}

fn of_report<P: Payload>(
    (from, to): (ServerId, ServerId),
    e: Value,
    summary: StateSummary,
    newer: Option<&Difference<P>>,
    claim: Sink<'_>,
) {
    let current = epoch(summary.current_epoch);
    let last = summary.last_zxid;
    claim(
        Fact::Reported,
        &[server(from), e, server(to), current, last.0],
    );
    if let Some(Difference::Snap { snapshot, .. }) = newer {
        claim(Fact::Chosen, &[snapshot.zxid.0]);
    }
}

fn of_made(e: Value, zxid: Zxid, claim: Sink<'_>) {
    claim(Fact::Line, &[e, zxid.0]);
    claim(Fact::Complete, &[e, zxid.0]);
}

fn of_commit(e: Value, zxid: Zxid, claim: Sink<'_>) {
    claim(Fact::Committed, &[e, zxid.0]);
    claim(Fact::Complete, &[e, zxid.0]);
    claim(Fact::Chosen, &[zxid.0]);
}
