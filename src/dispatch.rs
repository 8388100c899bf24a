//! The entry points of the actor, which pass each input to its handler, and the handlers that
//! concern all phases: completed saves and failure detection.
//!
//! Spec: `spec/protocol/election.md` to `spec/protocol/broadcast.md`.

use crate::actor::{Out, Timer, Zab};
use crate::history::{Payload, StateSummary, Storage};
use crate::message::{Message, Msg};
use crate::mutant;
use crate::outcome::{ElectionReason, Ignored, StepOutcome};
use crate::state::{Role, State};
use crate::step::Step;
use crate::vote::{Election, Vote};
use keepright_types::{Round, ServerId, Zxid};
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
        // This role is a placeholder until `look_for_leader` computes the real vote.
        let vote = Vote::for_self(me, StateSummary::default(), Zxid::ZERO, false);
        let role = Role::Looking(Election::new(me, Round::default(), vote));
        let mut state = State::restored(storage, role);
        state.committed = self.committed_by_snapshot(&state.storage.history);
        let mut state = Cow::Owned(state);
        let mut step = Step::new(self, me, &mut state, out);
        step.set_timer(Timer::Heartbeat);
        step.identify_disk();
        step.begin_repair();
        step.begin_search();
        step.begin_consultation();
        step.look_for_leader(Round::default());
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
        match msg {
            Msg::Peer(message) => match ServerId::from_actor(src) {
                Some(peer) if peer != step.me => step.receive(peer, message),
                Some(_) | None => StepOutcome::Ignored(Ignored::NoPeer),
            },
            Msg::Saved(count) => step.on_saved(count),
            Msg::Propose(txns) => step.on_propose(txns),
            Msg::Snapshot(_) | Msg::Elected(_) if step.state.repair.is_some() => {
                StepOutcome::Ignored(Ignored::Corrupt)
            }
            Msg::Snapshot(snapshot) => step.on_snapshot(snapshot),
            Msg::Elected(leader) => step.on_elected(leader),
            Msg::Contact(contact) => step.on_contact(contact),
            Msg::Links(links) => step.on_links(links),
            Msg::Disk(health) => step.on_disk(health),
            Msg::Transferring(peers) => step.on_transferring(peers),
            Msg::Yield(yields) => step.on_yield(yields),
            Msg::Congested(peers) => step.on_congested(peers),
            Msg::Summary(peer, summary) => step.on_summary(peer, *summary),
        }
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
        match *timer {
            Timer::Heartbeat => step.on_heartbeat_timeout(),
            Timer::Finalize => step.on_finalize_timeout(),
            Timer::Establish => step.on_establish_timeout(),
            Timer::Peer(peer) => step.on_peer_silence(peer),
            Timer::Abandon => step.on_abandon_timeout(),
            Timer::Overdue => step.on_overdue_timeout(),
            Timer::Disk => step.on_disk_timeout(),
            Timer::Commit => step.on_commit_timeout(),
            Timer::Probe => step.on_probe_timeout(),
            Timer::Fetch => step.on_fetch_timeout(),
        }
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
        self.notify_stray_learner(peer, &message);
        match message {
            // Extension: a repairing server takes part only in repairs.
            Message::RepairRequest(request) => self.on_repair_request(peer, request),
            Message::RepairResponse(response) => self.on_repair_response(peer, *response),
            _ if self.state.repair.is_some() => StepOutcome::Ignored(Ignored::Corrupt),
            // Phase 0: election.
            Message::Notification(notification) => self.on_notification(peer, notification),
            // Phase 1: discovery.
            Message::FollowerInfo(info) => self.on_follower_info(peer, info),
            Message::NewEpoch(new_epoch) => self.on_new_epoch(peer, new_epoch),
            Message::AckEpoch(ack) => self.on_ack_epoch(peer, ack),
            // Phase 2: synchronization.
            Message::Sync(sync) => self.on_sync(peer, sync),
            Message::NewLeader(new_leader) => self.on_new_leader(peer, new_leader),
            // Phase 3: broadcast. The first Ack and the first Commit complete phase 2.
            Message::Propose(proposal) => self.on_proposal(peer, proposal),
            Message::Ack(ack) => self.on_ack(peer, ack),
            Message::Commit(commit) => self.on_commit(peer, commit),
            Message::Inform(inform) => self.on_inform(peer, inform),
            Message::Fetch(fetch) => self.on_fetch(peer, fetch),
            // Extension: diverged histories.
            Message::Reject(rejection) => self.on_rejection(peer, rejection),
            // Extension: futile roles.
            Message::Notice(notice) => self.on_notice(peer, notice),
        }
    }

    /// Handles the report that the oldest `count` pending saves are durable, and sends the messages
    /// that were waiting for them.
    pub(crate) fn on_saved(&mut self, count: usize) -> StepOutcome {
        let pending = &mut self.state.to_mut().pending;
        let Some(mark) = pending.drain(..count.min(pending.len())).next_back() else {
            return StepOutcome::Ignored(Ignored::Obsolete);
        };
        let declined = self.zab.declines_for_disk(self.me, self.state);
        self.state.to_mut().durable = mark;
        self.release_unsaved();
        match self.state.role {
            Role::Looking(_) if self.state.repair.is_some() => self.on_repair_saved(),
            Role::Looking(_) if declined => {
                self.reconsider_candidacy(None, ElectionReason::DiskStalled)
            }
            Role::Looking(_) => StepOutcome::Handled,
            Role::Following(_) => {
                self.send_status();
                self.schedule_probe();
                StepOutcome::Handled
            }
            Role::Leading(_) => self.on_leader_saved(),
        }
    }

    /// Continues the leader's current phase, because its own promise or acknowledgement may have
    /// become durable.
    fn on_leader_saved(&mut self) -> StepOutcome {
        if self.state.broadcast().is_some() {
            return self.advance_commit();
        }
        self.repeat_new_epoch();
        self.conclude_discovery();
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
        self.step_down(match self.blocking_empty_disks() {
            Some(servers) => ElectionReason::EmptyDisks(servers),
            None => ElectionReason::NotEstablished,
        })
    }

    /// Handles a peer from which no message has arrived for the peer timeout. A large message that
    /// makes progress shows that the peer is alive, and it may use the link's whole capacity.
    fn on_peer_silence(&mut self, peer: ServerId) -> StepOutcome {
        if self.state.transferring.contains(peer) && self.state.partners().contains(peer) {
            self.set_timer(Timer::Peer(peer));
            return StepOutcome::Handled;
        }
        self.on_peer_timeout(peer)
    }

    /// Handles the suspected failure of a peer. A learner that loses its leader starts a new
    /// election. A leader drops the learner. If it is established and no quorum remains, it starts
    /// a new election.
    pub(crate) fn on_peer_timeout(&mut self, peer: ServerId) -> StepOutcome {
        if self.state.following() == Some(peer) {
            return self.step_down(ElectionReason::LeaderTimeout(peer));
        }
        let leader = self.state.leading();
        if !leader.is_some_and(|leader| leader.active.contains(peer)) {
            return StepOutcome::Ignored(Ignored::Obsolete);
        }
        self.leader_mut().active.remove(peer);
        if self.has_lost_quorum() {
            return self.step_down(ElectionReason::QuorumLost(peer));
        }
        self.retry_epoch_if_needed();
        StepOutcome::Handled
    }

    /// Returns whether this leader is established but no longer forms a quorum with its active
    /// followers. Recovering voters do not count. A leader that is not yet established keeps
    /// waiting until [`Timer::Establish`] fires.
    pub(crate) fn has_lost_quorum(&self) -> bool {
        self.leader().established() && !self.is_quorum(&self.state.counted_servers(self.me))
    }
}

#[inline]
fn server_id(id: Id) -> ServerId {
    ServerId::from_actor(id).expect("the id of a Zab actor must be a server id")
}
