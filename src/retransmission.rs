//! Retransmission, which replaces the paper's reliable channels.
//!
//! A server keeps no queue of unacknowledged messages. On each heartbeat it derives from its state
//! what its peers may lack, and sends that again. Receivers recognize duplicates. This repairs any
//! loss, but slowly, so a server's transport also repeats lost packets.
//!
//! With [`FlowControl`](crate::FlowControl), the leader repeats transactions only to a learner that
//! makes no [`progress`](crate::progress), and it responds to a learner's [`Fetch`].
//!
//! Spec: `spec/protocol/broadcast.md`. Departs from ZooKeeper: D13 in `spec/deviations.toml`.

use crate::actor::Timer;
use crate::handler::{BroadcastHandler, LeaderHandler, LearnerHandler};
use crate::history::{Batch, Payload};
use crate::message::{Fetch, Message, Msg, Proposal, SyncStep};
use crate::mutant;
use crate::outcome::{Ignored, StepOutcome};
use crate::progress::fits;
use crate::state::{Backlog, Stage};
use crate::step::Step;
use keepright_types::quorum::ServerSet;
use keepright_types::{ServerId, Zxid};

/// The limits on the transactions that a leader sends to one learner at once.
#[derive(Clone, Copy)]
pub(crate) struct Window {
    /// The last zxid to send.
    through: Zxid,
    /// The maximum number of transactions.
    count: usize,
    /// The size in bytes at which sending ends. The last transaction may exceed it.
    bytes: usize,
}

impl Window {
    pub(crate) const ALL: Self = Self {
        through: Zxid(u64::MAX),
        count: usize::MAX,
        bytes: usize::MAX,
    };
}

impl<P: Payload> Step<'_, '_, P> {
    /// Repeats this server's status. The messages also show its peers that it is alive.
    pub(crate) fn on_heartbeat_timeout(&mut self) -> StepOutcome {
        self.set_timer(Timer::Heartbeat);
        self.advance_search();
        self.advance_consultation();
        self.advance_repair();
        self.needs_status = self.zab.linked_peers(self.me, self.state);
        if let Some(mut learner) = self.as_learner() {
            learner.report_progress();
        } else if let Some(mut leader) = self.as_broadcaster() {
            leader.detect_stalls();
            leader.repeat_to_learners();
        } else if let Some(mut leader) = self.as_leader() {
            leader.repeat_new_epoch();
        }
        StepOutcome::Handled
    }

    /// Records the peers to which the runtime is still sending earlier data.
    pub(crate) fn on_congested(&mut self, peers: ServerSet) -> StepOutcome {
        self.state.to_mut().congested = peers;
        StepOutcome::Handled
    }
}

impl<P: Payload> LearnerHandler<'_, '_, '_, P> {
    /// Sends the leader the message that matches this learner's progress, which is
    /// FollowerInfo, AckEpoch or Ack.
    pub fn report_progress(&mut self) {
        let storage = &self.state.storage;
        match self.follower().epoch {
            Some(epoch) if storage.current_epoch < epoch => self.ack_epoch(epoch),
            Some(epoch) if !self.has_promised_later_epoch(epoch) => self.acknowledge(epoch),
            // Either the learner does not know the epoch yet, or it joined as a non-voter despite
            // its promise for a later epoch and has since become a voter. In that case an Ack would
            // break the promise. Reporting the accepted epoch makes the leader step down, which
            // leads to a later epoch.
            Some(_) | None => self.send_follower_info(),
        }
    }
}

impl<P: Payload> LeaderHandler<'_, '_, '_, P> {
    /// Sends NewEpoch to the learners that have not responded to it yet.
    pub(crate) fn repeat_new_epoch(&mut self) {
        let leader = self.leader();
        if let Stage::NewEpoch { reports, .. } = &leader.stage {
            let responded: ServerSet = reports.keys().copied().collect();
            self.announce_epoch(leader.active.difference(&responded));
        }
    }
}

impl<P: Payload> BroadcastHandler<'_, '_, '_, P> {
    /// Sends each active learner what it may lack according to its last report.
    fn repeat_to_learners(&mut self) {
        let synchronized = self.broadcast().synchronized();
        for peer in self.leader().active.iter() {
            if synchronized.contains(peer) {
                self.repeat_to(peer);
            } else {
                // The learner responds with AckEpoch, which triggers the next synchronization step.
                self.announce_epoch(ServerSet::of(peer));
            }
        }
    }

    /// Sends a synchronized learner the commit point, and the next transactions unless they
    /// are probably in transit.
    fn repeat_to(&mut self, peer: ServerId) {
        let config = &self.zab.config;
        let progress = self.state.progress(peer);
        // `idle` stops growing at a stall, which a short timeout causes on the first heartbeat.
        let has_advanced = config.flow_control.is_some()
            && !progress.is_stalled
            && progress.idle <= config.heartbeat;
        let is_in_transit = has_advanced || self.state.congested.contains(peer);
        let acked = self.broadcast().acked[&peer];
        if !is_in_transit && !self.waits_for_fetch(peer) {
            let bytes = config.flow_control.map(|it| it.repeat_bytes);
            let window = Window {
                count: config.repeat_window,
                bytes: bytes.unwrap_or(usize::MAX),
                ..Window::ALL
            };
            self.send_entries(peer, acked, window);
        } else if !is_in_transit {
            self.reveal_gap(peer);
        }
        self.repeat_commit(peer);
    }

    /// Returns whether the leader repeats transactions to a learner only on request.
    ///
    /// If a long backlog is lost, the learner would mistake the short repetitions for it. It would
    /// not repeat its request, and would receive only one repetition in each round trip.
    fn waits_for_fetch(&self, peer: ServerId) -> bool {
        let progress = self.state.progress(peer);
        let in_flight = progress.backlog.zip(self.zab.config.flow_control);
        progress.is_stalled
            || progress.may_return
            || in_flight.is_some_and(|(it, flow)| it.bytes > flow.repeat_bytes)
    }

    /// Sends a learner the last proposal if the commit point cannot reveal its gap. A quorum may
    /// need that learner.
    pub(crate) fn reveal_gap(&mut self, peer: ServerId) {
        let acked = self.broadcast().acked[&peer];
        if acked >= self.state.committed && acked < self.last_for(peer) {
            self.announce_last_proposal(peer);
        }
    }

    pub(crate) fn repeat_commit(&mut self, peer: ServerId) {
        if self.broadcast().established {
            self.send_commit(peer, self.state.committed);
        }
    }

    /// Handles an Ack that reports no progress. It is a heartbeat or a delayed message, or
    /// the learner's disk was replaced. The learner may be stuck at a gap, so the leader resends
    /// the next transaction, unless the learner is congested or must fetch it.
    pub(crate) fn on_duplicate_ack(&mut self, peer: ServerId, zxid: Zxid) {
        if !self.waits_for_fetch(peer) && !self.state.congested.contains(peer) {
            let window = Window {
                count: 1,
                ..Window::ALL
            };
            self.send_entries(peer, zxid, window);
        }
    }

    /// Sends a learner the range that it requests, or the snapshot if that range has been
    /// compacted.
    pub(crate) fn on_fetch(&mut self, peer: ServerId, fetch: Fetch) -> StepOutcome {
        let broadcast = self.broadcast();
        if fetch.epoch != broadcast.epoch || !broadcast.acked.contains_key(&peer) {
            return StepOutcome::Ignored(Ignored::StaleEpoch);
        }
        // The request may precede the learner's last Ack. That does not make it obsolete, because
        // the learner may have restarted from an older copy of its data.
        if !self.leader().active.contains(peer) {
            return StepOutcome::Ignored(Ignored::Obsolete);
        }
        let history = &self.state.storage.history;
        if self.zab.config.flow_control.is_none() || !history.covers(fetch.after) {
            return StepOutcome::Ignored(Ignored::Malformed);
        }
        let is_compacted = fetch.after < history.start();
        self.record_return(peer);
        let is_congested = self.state.congested.contains(peer);
        if is_compacted {
            if !is_congested {
                self.send_snapshot(peer);
            }
            return StepOutcome::Handled;
        }
        let progress = self.state.progress(peer);
        if let Some(flow) = self.zab.config.flow_control
            && fetch.through <= self.broadcast().acked[&peer]
        {
            // No new Ack will continue this range, and it must not replace a later one.
            let window = Window {
                through: fetch.through,
                bytes: flow.window_bytes,
                ..Window::ALL
            };
            self.send_entries(peer, fetch.after, window);
            return StepOutcome::Handled;
        }
        let is_in_flight = |it: Backlog| (it.after..it.sent).contains(&fetch.after);
        if is_congested && !progress.is_stalled && progress.backlog.is_some_and(is_in_flight) {
            return StepOutcome::Ignored(Ignored::Duplicate);
        }
        self.start_backlog(peer, fetch.after, fetch.through);
        StepOutcome::Handled
    }

    /// Sends a learner the transactions after its last Ack.
    pub(crate) fn send_missed_proposals(&mut self, peer: ServerId) {
        mutant!(self.hooks, return skip_missed_proposals());
        let acked = self.broadcast().acked[&peer];
        let last = self.last_for(peer);
        if self.start_backlog(peer, acked, last) < last && self.zab.config.flow_control.is_some() {
            self.announce_last_proposal(peer);
        }
    }

    /// Starts to send a learner the transactions that it has missed. Returns the last zxid sent,
    /// or `after` if nothing was sent.
    ///
    /// A learner that is more than one window behind receives everything after `after`. It may
    /// have many gaps beyond `through`, each of which would otherwise cost a round trip.
    fn start_backlog(&mut self, peer: ServerId, after: Zxid, through: Zxid) -> Zxid {
        let last = self.last_for(peer);
        let is_close = !self.state.has_unsent_backlog(peer)
            && fits(
                &self.state.storage.history,
                after,
                last,
                self.window_bytes(),
            );
        let backlog = Backlog {
            after,
            sent: after,
            bytes: 0,
            has_unsent: true,
        };
        self.send_backlog(
            peer,
            backlog,
            if is_close { through.min(last) } else { last },
        )
    }

    /// Removes the acknowledged transactions from a learner's window, and fills it again.
    pub(crate) fn continue_backlog(&mut self, peer: ServerId, acked: Zxid) {
        let backlog = self.state.progress(peer).backlog;
        let Some(mut backlog) = backlog.filter(|it| it.after < acked) else {
            return;
        };
        if acked < backlog.sent {
            backlog.bytes -= self.bytes_between(backlog.after, acked);
        } else {
            backlog.sent = acked;
            backlog.bytes = 0;
        }
        backlog.after = acked;
        let through = if backlog.has_unsent {
            self.last_for(peer)
        } else {
            backlog.sent
        };
        self.send_backlog(peer, backlog, through);
    }

    /// Fills the window with transactions up to `through`, and returns the last zxid in it.
    fn send_backlog(&mut self, peer: ServerId, mut backlog: Backlog, through: Zxid) -> Zxid {
        let window = Window {
            through,
            bytes: self.window_bytes().saturating_sub(backlog.bytes),
            ..Window::ALL
        };
        let sent = self.send_entries(peer, backlog.sent, window);
        backlog.bytes += self.bytes_between(backlog.sent, sent);
        backlog.sent = sent;
        backlog.has_unsent = sent < through;
        let is_in_flight = backlog.after < sent;
        self.update_progress(peer, |it| it.backlog = is_in_flight.then_some(backlog));
        sent
    }

    fn window_bytes(&self) -> usize {
        let flow = self.zab.config.flow_control;
        flow.map_or(usize::MAX, |it| it.window_bytes)
    }

    fn bytes_between(&self, after: Zxid, through: Zxid) -> usize {
        let entries = self.state.storage.history.after(after);
        let entries = entries.take_while(|entry| entry.zxid <= through);
        entries.map(|entry| P::weight(&entry.txn)).sum()
    }

    /// Sends a follower the last proposal, so that it notices if it lacks any. This is not
    /// needed once that proposal is committed, because the commit point then reveals the gap.
    fn announce_last_proposal(&mut self, peer: ServerId) {
        let history = &self.state.storage.history;
        let last = self.last_for(peer);
        if last > self.state.committed {
            let previous = history.newest_first(last).nth(1);
            let after = previous.map_or(history.start(), |entry| entry.zxid);
            self.send_entries(peer, after, Window::ALL);
        }
    }

    /// Returns the last zxid that a learner should have. An observer receives only
    /// committed transactions.
    pub(crate) fn last_for(&self, peer: ServerId) -> Zxid {
        if self.voter_config().observers().contains(peer) {
            self.state.committed
        } else {
            self.state.storage.history.last_zxid()
        }
    }

    /// Sends a synchronized learner the transactions after `from` that fit in `window`. A
    /// follower gets them as Propose, and an observer as Inform. Returns the last zxid sent, or
    /// `from` if there is none.
    pub(crate) fn send_entries(&mut self, peer: ServerId, from: Zxid, window: Window) -> Zxid {
        if from < self.state.storage.history.start() {
            // Only the snapshot can close this gap. With flow control the learner must request it,
            // because an Ack does not show whether the learner already has it in memory.
            if self.zab.config.flow_control.is_none() {
                self.send_snapshot(peer);
            }
            return from;
        }
        let epoch = self.broadcast().epoch;
        let through = window.through.min(self.last_for(peer));
        let kind = if self.voter_config().observers().contains(peer) {
            Message::Inform
        } else {
            Message::Propose
        };
        let mut after = from;
        let mut bytes = 0;
        let max_bytes = self.zab.config.max_batch_bytes;
        let (state, out) = self.state_and_out();
        let entries = state.storage.history.after(from).take(window.count);
        let entries = entries.take_while(|entry| {
            let fits = entry.zxid <= through && bytes < window.bytes;
            bytes += P::weight(&entry.txn);
            fits
        });
        for batch in Batch::split::<P>(entries.cloned(), max_bytes) {
            let zxid = batch.last_zxid();
            let proposal = Proposal {
                epoch,
                after,
                batch,
                disks: state.disks_to_send(after),
            };
            out.send(peer.into(), Msg::Peer(kind(proposal)));
            after = zxid;
        }
        after
    }

    /// Sends its snapshot to a synchronized learner, and keeps the later transactions for
    /// it.
    fn send_snapshot(&mut self, peer: ServerId) {
        mutant!(self.hooks, return skip_snapshot());
        let history = &self.state.storage.history;
        let target = history.snapshot().zxid;
        let sync = SyncStep {
            epoch: self.broadcast().epoch,
            step: history.up_to_snapshot(),
            lineage: self.state.storage.lineage.clone(),
        };
        self.send(peer, Message::Sync(sync));
        self.record_sync(peer, target);
    }
}
