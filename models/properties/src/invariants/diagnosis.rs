//! Helpers for the descriptions of violations, and explanations of violating steps.
//!
//! The checker calls these functions only in a violating state, so they may be slow.
//!
//! Spec: `spec/invariants.toml`.

use super::describe::{epochs, history, list, servers};
use super::election::{better_candidate, votes};
use super::synchronization::{Omission, left_behind};
use super::{Ensemble, Recorded, breaks_promise, delivered, is_durable};
use keepright_types::ServerId;
use keepright_zab::{Message, Payload, State, StateSummary, Storage};

/// The last step of a counterexample. Some invariants concern what a server does in a step, which
/// no state shows.
pub struct LastStep<'a, P: Payload> {
    /// The server that took the step.
    pub server: ServerId,
    /// The server's state before the step, or `None` if it was down.
    pub before: Option<&'a State<P>>,
    /// The server's disk before the step.
    pub disk: &'a Storage<P>,
    /// The messages that the server sent, with their recipients.
    pub sent: &'a [(ServerId, &'a Message<P>)],
}

impl<P: Recorded> LastStep<'_, P> {
    /// Describes how this step, which led to `e`, violates the invariant with this id. Returns
    /// `None` if that invariant does not concern steps, or if an earlier step violated it.
    pub(super) fn explain(&self, invariant: &str, e: &Ensemble<'_, P>) -> Option<String> {
        let now = e.server(self.server)?;
        match invariant {
            "durable_before_sent" => self.undurable(now.disk).or(self.undurable(self.disk)),
            "promise_kept" => self.broken_promise(e, now.disk),
            "commit_never_decreases" => self.lowered_commit(now.state?),
            "recovery_needs_a_later_commit" => self.early_readmission(now.state?),
            "elected_by_quorum" => self.minority_won(now.state?),
            "highest_vote_wins" => self.lower_vote_won(now.state?),
            "up_to_date" => self.served_too_early(e, now.state?),
            "late_joiner_caught_up" => self.left_behind(e, now.state?),
            _ => None,
        }
    }

    /// Describes a sent message whose content is not durable on `disk`.
    fn undurable(&self, disk: &Storage<P>) -> Option<String> {
        let mut sent = self.sent.iter();
        let (to, message) = sent.find(|(_, message)| !is_durable(disk, message))?;
        let epoch = message.epoch()?;
        let message = match message {
            Message::Ack(ack) => format!("an acknowledgement of epoch {epoch} up to {}", ack.zxid),
            Message::AckEpoch(ack) => {
                format!(
                    "a promise of epoch {epoch} with a history up to {}",
                    ack.last_zxid
                )
            }
            _ => format!("a proposal of epoch {epoch}"),
        };
        let server = self.server;
        let epochs = epochs(disk);
        let has = history(disk);
        Some(format!(
            "server {server} has sent server {to} {message}, but its disk has {epochs} and {has}"
        ))
    }

    fn broken_promise(&self, e: &Ensemble<'_, P>, disk: &Storage<P>) -> Option<String> {
        let id = self.server;
        let mut sent = self.sent.iter();
        let (to, ack) = sent.find(|(_, message)| breaks_promise(e.zab, id, disk, message))?;
        let epoch = ack.epoch()?;
        let promised = disk.accepted_epoch;
        let has = history(disk);
        Some(format!(
            "server {id} has sent server {to} an acknowledgement of epoch {epoch}, but it has \
             promised epoch {promised} and is a voter in {has} on its disk"
        ))
    }

    fn lowered_commit(&self, after: &State<P>) -> Option<String> {
        let id = self.server;
        let old = self.before?.committed();
        let new = after.committed();
        (new < old).then(|| format!("server {id} has lowered its commit point from {old} to {new}"))
    }

    fn early_readmission(&self, after: &State<P>) -> Option<String> {
        let id = self.server;
        let (voter, earlier) = super::lineage::readmitted_early(self.before?, after)?;
        Some(format!(
            "server {id} lets server {voter} count again without a commit after {earlier}, which \
             it had proposed before that server caught up"
        ))
    }

    fn minority_won(&self, after: &State<P>) -> Option<String> {
        after.leading()?;
        let winner = self.server;
        let votes = servers(votes(winner, after));
        Some(format!(
            "server {winner} has won the election with the votes of {votes}, which is not a quorum"
        ))
    }

    fn lower_vote_won(&self, after: &State<P>) -> Option<String> {
        after.leading()?;
        let winner = self.server;
        let id = better_candidate(winner, after)?;
        let has = |it: StateSummary| format!("{}/{}", it.current_epoch, it.last_zxid);
        let won = has(after.summary());
        let other = has(after.status_of(id)?.facts.history);
        Some(format!(
            "server {winner}, which has {won}, has won the election against server {id}, which has \
             {other}"
        ))
    }

    fn served_too_early(&self, e: &Ensemble<'_, P>, after: &State<P>) -> Option<String> {
        let id = self.server;
        let epoch = after.epoch()?;
        let zxid = e.initial_ends(epoch).find(|zxid| *zxid > after.committed)?;
        let delivered = list::<P>(delivered(after));
        Some(format!(
            "server {id} begins to serve in epoch {epoch}, whose initial history ends at {zxid}; \
             it has delivered {delivered}"
        ))
    }

    fn left_behind(&self, e: &Ensemble<'_, P>, after: &State<P>) -> Option<String> {
        let (peer, omission) = left_behind(e.zab, self.before?, after, self.sent)?;
        let id = self.server;
        let has = after.broadcast()?.acked.get(&peer)?;
        let omission = match omission {
            Omission::Proposal(zxid) => format!("has not sent it {zxid}"),
            Omission::Commit(zxid) => format!("has not sent it the commit of {zxid}"),
        };
        Some(format!(
            "leader {id} counts server {peer} as synchronized up to {has}, but {omission}"
        ))
    }
}
