//! Phase 3, broadcast: the leader proposes transactions and commits them in order.
//!
//! | paper | action | function |
//! | --- | --- | --- |
//! | l.3.1 | The leader assigns a zxid and proposes the transaction. | `on_propose` |
//! | f.3.2 | The follower logs the proposal and acknowledges it. | `on_proposal` |
//! | l.3.2 | The leader commits when a quorum has acknowledged. | `advance_commit` |
//! | f.3.3 | The follower delivers the transaction. | `deliver` |
//! | l.3.3, l.3.4 | The leader admits a late learner. | `on_late_report`, `bring_up_to_date` |
//!
//! A follower appends only the transaction that directly follows its last one, so its history is
//! always a prefix of the leader's. This lets Ack and Commit be cumulative: each names one zxid and
//! covers everything before it. A later message replaces one that was lost.
//!
//! The paper proposes one transaction at a time. Here, transactions that are submitted together
//! share one save and one message, which is a [`Batch`].
//!
//! Observers are ZooKeeper's addition to the paper. They receive only committed transactions
//! (`on_inform`) and never count toward a quorum.
//!
//! Spec: `spec/protocol/broadcast.md`.

use crate::actor::Timer;
use crate::handler::{BroadcastHandler, LearnerHandler};
use crate::history::{Batch, Entry, Payload};
use crate::message::{Ack, Commit, Message, Msg, Proposal};
use crate::mutant;
use crate::outcome::{ElectionReason, Ignored, StepOutcome};
use crate::retransmission::Window;
use crate::state::Broadcast;
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, ServerId, Zxid};

/// The leader's side of broadcast.
///
/// A proposal may use the last zxid of the epoch. A method that proposes therefore consumes the
/// handler, and returns it only if the epoch continues.
impl<P: Payload> BroadcastHandler<'_, '_, '_, P> {
    /// Step l.3.1: handles the transactions that the service submits.
    pub(crate) fn on_propose(mut self, txns: Vec<P::Txn>) -> StepOutcome {
        let after = self.state.storage.history.last_zxid();
        let appended = txns.into_iter().try_for_each(|txn| {
            let zxid = self.next_zxid().ok_or(Ignored::CannotPropose)?;
            self.check_membership_change(&txn)?;
            self.storage_mut().history.append(zxid, txn);
            Ok(())
        });
        if self.state.storage.history.last_zxid() > after
            && let Some(leader) = self.propose_appended(after)
        {
            mutant!(leader.hooks, transaction_proposed(leader.into_step()));
        }
        appended.map_or_else(StepOutcome::Ignored, |()| StepOutcome::Handled)
    }

    /// Proposes one of the protocol's own transactions. Does nothing unless this leader is
    /// established and has a zxid left in its epoch.
    pub fn propose(mut self, txn: P::Txn) -> Option<Self> {
        let Some(zxid) = self.next_zxid() else {
            return Some(self);
        };
        let after = self.state.storage.history.last_zxid();
        self.storage_mut().history.append(zxid, txn);
        self.propose_appended(after)
    }

    fn next_zxid(&self) -> Option<Zxid> {
        let next = self.state.next_zxid();
        next.filter(|zxid| zxid.counter() <= self.zab.config.max_counter)
    }

    /// Saves the transactions that were appended behind `after`, and proposes them to all streaming
    /// followers.
    ///
    /// Departs from ZooKeeper: D14 in `spec/deviations.toml`.
    fn propose_appended(mut self, after: Zxid) -> Option<Self> {
        // The leader does not wait for this save. It counts itself once the save is durable.
        self.save();
        if after <= self.state.committed {
            self.expect_commit();
        }
        self.send_proposals(after);
        match self.next_zxid() {
            Some(_) => Some(self),
            None => self.roll_over(),
        }
    }

    fn send_proposals(&mut self, mut after: Zxid) {
        // If a transaction turns an observer into a follower, that server lacks the earlier
        // uncommitted proposals. The next heartbeat resends them.
        let observers = self.voter_config().observers();
        let followers = self.state.streaming().difference(&observers);
        let is_current = |peer: &ServerId| !self.state.has_unsent_backlog(*peer);
        let followers: ServerSet = followers.iter().filter(is_current).collect();
        let epoch = self.broadcast().epoch;
        let max_bytes = self.zab.config.max_batch_bytes;
        let (state, out) = self.state_and_out();
        let entries = state.storage.history.after(after).cloned();
        let entries = entries.take_while(|_| !followers.is_empty());
        for batch in Batch::split::<P>(entries, max_bytes) {
            let proposal = Proposal {
                epoch,
                after,
                batch,
                disks: state.disks_to_send(after),
            };
            for peer in followers.iter() {
                out.send(peer.into(), Msg::Peer(Message::Propose(proposal.clone())));
            }
            after = proposal.batch.last_zxid();
        }
    }

    /// Repeats discovery with the same learners, because the epoch has no zxids left. This needs no
    /// election. The epoch continues only if it is the last possible one.
    fn roll_over(self) -> Option<Self> {
        let mut leader = self.into_leader();
        leader.set_timer(Timer::Establish);
        leader.set_timer(Timer::Discovery);
        leader.propose_epoch(leader.state.storage.accepted_epoch);
        leader.into_broadcaster().ok()
    }

    /// Records how far a learner's history is durable, and commits what a quorum now has. A
    /// learner's first Ack completes its synchronization.
    ///
    /// Departs from ZooKeeper: D01, D16 in `spec/deviations.toml`.
    pub(crate) fn on_ack(mut self, peer: ServerId, ack: Ack) -> StepOutcome {
        let Ack { epoch, zxid, .. } = ack;
        let broadcast = self.broadcast();
        let is_stale = epoch != broadcast.epoch;
        mutant!(self.hooks, is_stale = ack_is_stale(epoch, broadcast.epoch));
        if is_stale {
            return StepOutcome::Ignored(Ignored::StaleEpoch);
        }
        if self.is_replaced(peer, ack.disk_id) {
            return self.reject_disk(peer, ack.disk_id);
        }
        let history = &self.state.storage.history;
        let is_in_history = history.covers(zxid);
        mutant!(self.hooks, is_in_history = ack_is_in_history(history, zxid));
        if !is_in_history {
            return StepOutcome::Ignored(Ignored::Malformed);
        }
        let previous = broadcast.acked.get(&peer).copied();
        self.set_timer(Timer::Peer(peer));
        self.record_recovery(peer, zxid, ack.recovering);

        let is_new = previous < Some(zxid);
        if !is_new && self.leader().active.contains(peer) {
            self.on_duplicate_ack(peer, zxid);
            return StepOutcome::Handled;
        }
        let was_streaming = self.state.streaming().contains(peer);
        self.active_mut().insert(peer);
        if is_new {
            self.broadcast_mut().acked.insert(peer, zxid);
            self.record_advance(peer, zxid);
        }
        if zxid >= self.last_for(peer) {
            self.record_return(peer);
        }
        self.continue_backlog(peer, zxid);
        if !was_streaming {
            // After an outage, the Ack may be old, and its sender may discard all proposals. After
            // a stall, the learner may already have them. It therefore fetches what it lacks.
            if previous.is_some() && self.zab.config.flow_control.is_some() {
                self.reveal_gap(peer);
                self.repeat_commit(peer);
            } else {
                self.bring_up_to_date(peer);
            }
        }
        if self.catches_up(peer, zxid) {
            let leader = self.on_caught_up(peer);
            return leader.map_or(StepOutcome::Handled, Self::advance_commit);
        }
        self.advance_commit()
    }

    /// Step l.3.4: if a learner has just become a streaming one, sends it the proposals and the
    /// commit that it missed. From now on it receives every new proposal.
    pub(crate) fn bring_up_to_date(&mut self, peer: ServerId) {
        if !self.state.streaming().contains(peer) {
            return;
        }
        self.send_missed_proposals(peer);
        if self.broadcast().established {
            let committed = self.state.committed;
            mutant!(self.hooks, committed = first_commit(self.broadcast()));
            self.send_commit(peer, committed);
        }
    }

    /// Steps l.2.2 and l.3.2: commits everything that is durable on a quorum, and notifies the
    /// learners. The first commit covers the initial history and *establishes* the leader.
    pub(crate) fn advance_commit(mut self) -> StepOutcome {
        let broadcast = self.broadcast();
        let was_established = broadcast.established;
        let previous = self.state.committed;
        let durable_on_quorum = self.durable_on_quorum(broadcast);
        mutant!(
            self.hooks,
            durable_on_quorum = commit_point(self.state, broadcast)
        );
        let Some(zxid) = durable_on_quorum else {
            return StepOutcome::Handled;
        };
        if was_established && zxid <= previous {
            return StepOutcome::Handled;
        }
        self.commit(zxid);
        if !was_established {
            self.establish();
        }
        self.expect_commit();
        self.readmit_recovered();
        self.announce_commit(previous, was_established);
        if self.is_removed() {
            return self.step_down(ElectionReason::Removed);
        }
        if let Some(leader) = self.activate_membership() {
            leader.propose_noop_if_needed();
        }
        StepOutcome::Handled
    }

    /// Sends the new commit point to the followers, and the transactions after the `previous` one
    /// to the observers.
    fn announce_commit(&mut self, previous: Zxid, was_established: bool) {
        let observers = self.voter_config().observers();
        let learners = self.state.streaming();
        for peer in learners.iter() {
            if was_established && observers.contains(peer) && !self.state.has_unsent_backlog(peer) {
                self.send_entries(peer, previous, Window::ALL);
            } else {
                self.send_commit(peer, self.state.committed);
            }
        }
    }

    /// Returns the highest zxid that is durable on a quorum in this epoch, or `None` if no quorum
    /// has adopted the epoch yet.
    fn durable_on_quorum(&self, broadcast: &Broadcast) -> Option<Zxid> {
        // The leader counts itself like any follower: only for what is durable on its own disk.
        let durable = self.state.durable;
        let own =
            (durable.current_epoch == broadcast.epoch).then_some((self.me, durable.last_zxid));
        let acks = || {
            let learners = broadcast.acked.iter().map(|(peer, zxid)| (*peer, *zxid));
            learners
                .chain(own)
                .filter(|(id, _)| self.state.counts_toward_quorum(*id))
        };
        let configured = &self.zab.config.membership;
        let voters = self.state.storage.voter_config(configured);
        mutant!(self.hooks, voters = commit_voters(configured));
        let has_quorum = |zxid: &Zxid| {
            let holders = acks().filter(|(_, acked)| acked >= zxid);
            self.zab
                .is_quorum(voters, &holders.map(|(id, _)| id).collect())
        };
        acks().map(|(_, zxid)| zxid).filter(has_quorum).max()
    }

    /// Advances the leader's commit point to `zxid`.
    ///
    /// # Panics
    /// Panics if the leader does not have `zxid`. `on_ack` accepts no such acknowledgement.
    fn commit(&mut self, zxid: Zxid) {
        let last = self.state.storage.history.last_zxid();
        let is_in_history = zxid <= last;
        mutant!(self.hooks, is_in_history = assertion());
        assert!(
            is_in_history,
            "cannot commit {zxid}: the leader's history ends at {last}"
        );
        self.set_committed(self.state.committed.max(zxid));
    }

    pub(crate) fn send_commit(&mut self, peer: ServerId, zxid: Zxid) {
        let commit = Commit {
            epoch: self.broadcast().epoch,
            zxid,
            counts: self.state.counts_toward_quorum(peer),
        };
        self.send(peer, Message::Commit(commit));
    }
}

/// The learner's side of broadcast.
///
/// A learner ignores all broadcast messages until it has adopted the epoch. The leader resends
/// those that arrived too early.
impl<P: Payload> LearnerHandler<'_, '_, '_, P> {
    /// Step f.3.2: logs a proposal. The follower sends Ack when the save is durable.
    pub(crate) fn on_proposal(&mut self, peer: ServerId, proposal: Proposal<P>) -> StepOutcome {
        if let Err(reason) = self.check_proposal(peer, &proposal) {
            return StepOutcome::Ignored(reason);
        }
        let last = self.state.storage.history.last_zxid();
        // A retransmitted batch may start with transactions that this follower already has.
        let (after, new) = proposal.batch.beyond(proposal.after, last);
        // After a gap, a cumulative Ack would cover transactions that this follower lacks.
        let is_next = after == last;
        mutant!(self.hooks, is_next = proposal_is_next());
        if !is_next || self.is_disk_behind() {
            return self.postpone(Message::Propose(proposal));
        }
        self.adopt_disks(proposal.disks.clone());
        self.log(new.iter().cloned());
        mutant!(self.hooks, proposal_logged(self.for_hook()));
        StepOutcome::Handled
    }

    /// Appends and saves the next transactions from the leader.
    fn log(&mut self, entries: impl Iterator<Item = Entry<P::Txn>>) {
        for entry in entries {
            self.record_received(&entry);
            self.storage_mut().history.append(entry.zxid, entry.txn);
        }
        self.save();
    }

    /// Checks that a Propose or an Inform is from this learner's leader and has a new transaction.
    /// Even a duplicate shows that the leader is alive.
    fn check_proposal(&mut self, peer: ServerId, proposal: &Proposal<P>) -> Result<(), Ignored> {
        if !self.is_synchronized(peer, proposal.epoch) {
            return Err(Ignored::StaleEpoch);
        }
        if proposal.batch.last_zxid().epoch() != proposal.epoch {
            return Err(Ignored::Malformed);
        }
        self.set_timer(Timer::Peer(peer));
        let is_new = proposal.batch.last_zxid() > self.state.storage.history.last_zxid();
        is_new.then_some(()).ok_or(Ignored::Duplicate)
    }

    /// Sends Ack for the durable part of the history. Sends nothing until the adoption of `epoch`
    /// is durable; `on_saved` calls this again.
    pub(crate) fn acknowledge(&mut self, epoch: Epoch) {
        let durable = self.state.durable;
        let breaks_promise =
            epoch < self.state.storage.accepted_epoch && self.may_vote_at(durable.last_zxid);
        let may_send = durable.current_epoch == epoch && !breaks_promise;
        let zxid = may_send.then_some(durable.last_zxid);
        mutant!(self.hooks, zxid = acknowledged_zxid(self.state));
        if let Some(zxid) = zxid {
            let recovering = self.zab.config.strict_reconfig && durable.is_wiped;
            let ack = Ack {
                epoch,
                zxid,
                recovering,
                disk_id: self.state.storage.disk_id,
            };
            self.send(self.follower().leader, Message::Ack(ack));
        }
    }

    /// Returns false if the history up to `zxid` is known to give this server no vote.
    ///
    /// A server follows despite a promise for a later epoch if its history *in memory* gives it no
    /// vote. An Ack describes the *durable* history, which a pending save may be about to replace.
    /// If the server votes there, its Ack could commit a transaction that the later epoch lacks.
    fn may_vote_at(&self, zxid: Zxid) -> bool {
        let history = &self.state.storage.history;
        let is_known = history.snapshot().zxid <= zxid && history.contains(zxid);
        let voters = self.zab.voter_config_at(self.state, zxid);
        !is_known || voters.votes(self.me)
    }

    /// Handles the leader's commit point.
    ///
    /// Departs from ZooKeeper: D02, D16 in `spec/deviations.toml`.
    pub(crate) fn on_commit(&mut self, peer: ServerId, commit: Commit) -> StepOutcome {
        if !self.is_synchronized(peer, commit.epoch) {
            return StepOutcome::Ignored(Ignored::StaleEpoch);
        }
        self.set_timer(Timer::Peer(peer));
        if commit.counts {
            self.on_commit_while_recovering(commit.epoch);
        }
        // A Commit may overtake the proposals that it covers, or they may have been lost.
        let last = self.state.storage.history.last_zxid();
        if commit.zxid > last {
            self.on_commit_beyond_history(commit);
        }
        let committed = commit.zxid.min(last);
        mutant!(
            self.hooks,
            committed = delivered_zxid(self.state, commit.zxid)
        );
        self.deliver(committed);
        StepOutcome::Handled
    }

    /// Steps f.2.2 and f.3.3: advances the commit point, which lets the service deliver the
    /// transactions. The first Commit also allows the learner to serve clients.
    fn deliver(&mut self, committed: Zxid) {
        let was_serving = self.state.serving();
        let is_heartbeat = was_serving && committed <= self.state.committed;
        if is_heartbeat {
            return;
        }
        // A learner that has rejoined its leader may receive an older Commit again.
        let highest = self.state.committed.max(committed);
        mutant!(self.hooks, highest = learner_commit_point(committed));
        self.set_committed(highest);
        self.begin_serving();
        mutant!(self.hooks, commit_received(self.for_hook(), was_serving));
    }

    /// Observer: logs and delivers the next committed transactions.
    ///
    /// Departs from ZooKeeper: D10 in `spec/deviations.toml`.
    pub(crate) fn on_inform(&mut self, peer: ServerId, inform: Proposal<P>) -> StepOutcome {
        if let Err(reason) = self.check_proposal(peer, &inform) {
            return StepOutcome::Ignored(reason);
        }
        let last = self.state.storage.history.last_zxid();
        let (after, new) = inform.batch.beyond(inform.after, last);
        if after != last || self.is_disk_behind() {
            return self.postpone(Message::Inform(inform));
        }
        self.set_committed(inform.batch.last_zxid());
        self.begin_serving();
        self.adopt_disks(inform.disks.clone());
        self.log(new.iter().cloned());
        StepOutcome::Handled
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestServer, at};

    #[test]
    #[should_panic(expected = "cannot commit")]
    fn committing_a_missing_transaction_panics() {
        let mut server = TestServer::new();
        let mut step = server.step();
        step.lead();
        let mut leader = step.as_leader().unwrap();
        leader.begin_synchronization(Epoch(1), Default::default(), Default::default());
        let mut leader = step.as_broadcaster().unwrap();
        leader.commit(Zxid::ZERO);
        leader.commit(at(1));
    }
}
