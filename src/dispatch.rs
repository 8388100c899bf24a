//! The entry points of the actor, which pass each input to its handler, and the handlers that
//! concern all phases: completed saves and failure detection.
//!
//! Spec: `spec/protocol/election.md` to `spec/protocol/broadcast.md`.

use crate::actor::{Out, Timer, Zab};
use crate::history::{Payload, Storage};
use crate::message::{Message, Msg};
use crate::mutant;
use crate::outcome::{ElectionReason, Ignored, StepOutcome};
use crate::state::{Leader, Role, State};
use crate::step::Step;
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use stateright::actor::{Actor, Id};
use std::borrow::Cow;

impl<P: Payload> Actor for Zab<P> {
    type Msg = Msg<P>;
    type Timer = Timer;
    type State = State<P>;
    type Storage = Storage<P>;
    type Random = ();

    fn on_start(&self, id: Id, storage: &Option<Storage<P>>, out: &mut Out<P>) -> State<P> {
        let me = server_id(id);
        let storage = storage.clone().unwrap_or_default();
        mutant!(self.hooks, storage = restored_storage());
        let mut state = Cow::Owned(State::restored(storage, Role::Looking));
        let mut step = Step::new(self, me, &mut state, out);
        step.set_timer(Timer::Heartbeat);
        step.identify_disk();
        step.begin_repair();
        step.begin_search();
        step.begin_consultation();
        let _ = step.run_election(StepOutcome::Handled);
        state.into_owned()
    }

    fn on_msg(&self, id: Id, state: &mut Cow<State<P>>, src: Id, msg: Msg<P>, out: &mut Out<P>) {
        let _ = self.handle(id, state, src, msg, out);
    }

    fn on_timeout(&self, id: Id, state: &mut Cow<State<P>>, timer: &Timer, out: &mut Out<P>) {
        let _ = self.handle_timeout(id, state, timer, out);
    }
}

impl<P: Payload> Zab<P> {
    /// Handles an input like [`Actor::on_msg`], and returns the outcome for logs and traces.
    ///
    /// # Panics
    /// Panics if `id` is above [`ServerId::MAX`].
    pub fn handle(
        &self,
        id: Id,
        state: &mut Cow<State<P>>,
        src: Id,
        msg: Msg<P>,
        out: &mut Out<P>,
    ) -> StepOutcome {
        let mut step = Step::new(self, server_id(id), state, out);
        let is_routine = step.state.serving() && msg.is_replication();
        let outcome = match msg {
            Msg::Peer(message) => match ServerId::from_actor(src) {
                Some(peer) if peer != step.me => step.receive(peer, message),
                Some(_) | None => StepOutcome::Ignored(Ignored::NoPeer),
            },
            Msg::Saved(count) => step.on_saved(count),
            Msg::Propose(txns) => match step.as_broadcaster() {
                Some(leader) => leader.on_propose(txns),
                None => StepOutcome::Ignored(Ignored::CannotPropose),
            },
            Msg::Snapshot(_) | Msg::Elected(_) if step.state.repair.is_some() => {
                StepOutcome::Ignored(Ignored::Corrupt)
            }
            Msg::Snapshot(snapshot) => step.on_snapshot(snapshot),
            Msg::Elected(leader) => step.on_elected(leader),
            Msg::Contact(contact) => step.on_contact(contact),
            Msg::Links(links) => step.on_links(links),
            Msg::Disk(health) => step.on_disk(health),
            Msg::Transferring(peers) => step.on_transferring(peers),
            Msg::RoundTrips(all) => step.on_round_trips(all),
            Msg::Stopping => step.on_stopping(),
            Msg::TransferLeader(to) => step.on_leader_transfer_request(to),
            Msg::Congested(peers) => step.on_congested(peers),
        };
        if is_routine && step.state.serving() {
            return outcome; // The next status or heartbeat applies the rules of the election.
        }
        step.run_election(outcome)
    }

    /// Handles a timeout like [`Actor::on_timeout`], and returns the outcome for logs and traces.
    ///
    /// # Panics
    /// Panics if `id` is above [`ServerId::MAX`].
    pub fn handle_timeout(
        &self,
        id: Id,
        state: &mut Cow<State<P>>,
        timer: &Timer,
        out: &mut Out<P>,
    ) -> StepOutcome {
        mutant!(self.hooks, return skip_timeout(state, *timer));
        let mut step = Step::new(self, server_id(id), state, out);
        let outcome = match *timer {
            Timer::Heartbeat => step.on_heartbeat_timeout(),
            Timer::Finalize => step.on_finalize_timeout(),
            Timer::Establish => step.on_establish_timeout(),
            Timer::Peer(peer) => step.on_peer_silence(peer),
            Timer::Candidate => step.on_candidate_timeout(),
            Timer::Discovery => step.on_discovery_timeout(),
            Timer::Penalty => step.on_penalty_timeout(),
            Timer::LeaderTransfer => step.on_leader_transfer_timeout(),
            Timer::Commit => match step.as_broadcaster() {
                Some(leader) => leader.on_commit_timeout(),
                None => StepOutcome::Ignored(Ignored::Obsolete),
            },
            Timer::Fetch => step.on_fetch_timeout(),
        };
        step.run_election(outcome)
    }
}

impl<P: Payload> Step<'_, '_, P> {
    /// Handles a message from the network, and then the early messages that were waiting for it.
    fn receive(&mut self, peer: ServerId, message: Message<P>) -> StepOutcome {
        let has_data = message.proposal().is_some() || matches!(message, Message::Sync(_));
        let outcome = self.on_peer_message(peer, message);
        if has_data && outcome == StepOutcome::Handled {
            self.repair_gap();
        }
        outcome
    }

    pub(crate) fn on_peer_message(&mut self, peer: ServerId, message: Message<P>) -> StepOutcome {
        mutant!(self.hooks, return intercept_proposal(self, peer, &message));
        let outcome = self.dispatch(peer, message);
        outcome.unwrap_or(StepOutcome::Ignored(Ignored::StaleEpoch))
    }

    /// Passes a message to its handler. Returns `None` if the message is for another role.
    fn dispatch(&mut self, peer: ServerId, message: Message<P>) -> Option<StepOutcome> {
        Some(match message {
            // Phase 0: election.
            Message::Status(status) => self.on_status(peer, status),
            // Extension: a repairing server takes part only in repairs.
            Message::RepairRequest(request) => self.on_repair_request(peer, request),
            Message::RepairResponse(response) => self.on_repair_response(peer, *response),
            _ if self.state.repair.is_some() => StepOutcome::Ignored(Ignored::Corrupt),
            // Phase 1: discovery.
            Message::FollowerInfo(info) => self.as_leader()?.on_follower_info(peer, info),
            Message::NewEpoch(new_epoch) => self.as_learner()?.on_new_epoch(peer, new_epoch),
            Message::AckEpoch(ack) => self.as_leader()?.on_ack_epoch(peer, ack),
            // Phase 2: synchronization.
            Message::Sync(sync) => self.as_learner()?.on_sync(peer, sync),
            Message::NewLeader(new_leader) => self.as_learner()?.on_new_leader(peer, new_leader),
            // Phase 3: broadcast. The first Ack and the first Commit complete phase 2.
            Message::Propose(proposal) => self.as_learner()?.on_proposal(peer, proposal),
            Message::Ack(ack) => self.as_broadcaster()?.on_ack(peer, ack),
            Message::Commit(commit) => self.as_learner()?.on_commit(peer, commit),
            Message::Inform(inform) => self.as_learner()?.on_inform(peer, inform),
            Message::Fetch(fetch) => self.as_broadcaster()?.on_fetch(peer, fetch),
            // Extension: diverged histories.
            Message::Reject(rejection) => self.on_rejection(peer, rejection),
            // Extension: replaced disks.
            Message::DiskReplaced(notice) => match self.as_learner() {
                Some(mut learner) => learner.on_disk_replaced(peer, notice),
                None => StepOutcome::Ignored(Ignored::Obsolete),
            },
        })
    }

    /// Handles the report that the oldest `count` pending saves are durable, and sends the messages
    /// that were waiting for them.
    pub(crate) fn on_saved(&mut self, count: usize) -> StepOutcome {
        let pending = &mut self.state.to_mut().pending;
        let Some(mark) = pending.drain(..count.min(pending.len())).next_back() else {
            return StepOutcome::Ignored(Ignored::Obsolete);
        };
        self.state.to_mut().durable = mark;
        self.release_unsaved();
        if let Some(mut learner) = self.as_learner() {
            learner.report_progress();
        } else if let Some(leader) = self.as_broadcaster() {
            // The leader's own acknowledgement may have become durable.
            return leader.advance_commit();
        } else if let Some(mut leader) = self.as_leader() {
            // The leader's own promise may have become durable.
            leader.repeat_new_epoch();
            leader.conclude_discovery();
        } else if self.state.repair.is_some() {
            return self.on_repair_saved();
        }
        StepOutcome::Handled
    }

    /// Starts a new election if discovery and synchronization have not finished in time.
    fn on_establish_timeout(&mut self) -> StepOutcome {
        if !self.is_establishing() {
            return StepOutcome::Ignored(Ignored::Obsolete);
        }
        if self.needs_more_time() {
            self.set_timer(Timer::Establish);
            return StepOutcome::Handled;
        }
        self.step_down(ElectionReason::NotEstablished)
    }

    /// Handles a peer from which no message has arrived for the peer timeout. A large message that
    /// makes progress shows that the peer is alive, and it may use the link's whole capacity.
    fn on_peer_silence(&mut self, peer: ServerId) -> StepOutcome {
        if self.state.transferring.contains(peer) && self.state.partners().contains(peer) {
            self.set_timer(Timer::Peer(peer));
            return StepOutcome::Handled;
        }
        if self.state.progress(peer).may_return
            && let Some(mut leader) = self.as_broadcaster()
        {
            leader.update_progress(peer, |it| it.may_return = false);
            if !leader.leader().active.contains(peer) {
                return StepOutcome::Handled;
            }
        }
        self.on_peer_timeout(peer)
    }

    /// Handles the suspected failure of a peer. A learner that loses its leader starts a new
    /// election. A leader drops the learner. If it is established and no quorum remains, it starts
    /// a new election.
    pub(crate) fn on_peer_timeout(&mut self, peer: ServerId) -> StepOutcome {
        if self.state.following() == Some(peer) {
            self.expire_statuses(&ServerSet::of(peer));
            return self.step_down(ElectionReason::LeaderTimeout(peer));
        }
        let leader = self.as_leader();
        let Some(mut leader) = leader.filter(|it| it.leader().active.contains(peer)) else {
            return StepOutcome::Ignored(Ignored::Obsolete);
        };
        leader.active_mut().remove(peer);
        if leader.has_lost_quorum() {
            return leader.step_down(ElectionReason::QuorumLost(peer));
        }
        leader.retry_epoch_if_needed();
        StepOutcome::Handled
    }

    /// Returns whether this leader is established but no longer forms a quorum with its active
    /// followers. Recovering voters do not count. A leader that is not yet established keeps
    /// waiting until [`Timer::Establish`] fires.
    pub(crate) fn has_lost_quorum(&self) -> bool {
        self.state.leading().is_some_and(Leader::established)
            && !self.is_quorum(&self.state.counted_servers(self.me))
    }
}

#[inline]
fn server_id(id: Id) -> ServerId {
    ServerId::from_actor(id).expect("the id of a Zab actor must be a server id")
}
