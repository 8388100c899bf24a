//! Retransmission, which replaces the paper's reliable channels.
//!
//! A server keeps no queue of unacknowledged messages. On each heartbeat it derives from its state
//! what its peers may lack, and sends that again. Receivers recognize duplicates.
//!
//! Spec: `spec/4-broadcast.md`. Departs from ZooKeeper: D13 in `spec/deviations.toml`.

use crate::actor::{Timer, Zab};
use crate::history::Payload;
use crate::message::{FollowerInfo, Inform, Message, Msg, Proposal, SyncStep};
use crate::outcome::StepOutcome;
use crate::state::{Broadcast, Role, Stage, State};
use crate::step::Step;
use types::quorum::ServerSet;
use types::{Epoch, ServerId, Zxid};

/// The maximum number of transactions that a leader resends to one learner per heartbeat.
const MAX_RESENT_TXNS: usize = 64;

impl<P: Payload> Step<'_, '_, P> {
    /// Repeats this server's status. The messages also show its peers that it is alive.
    pub(crate) fn on_heartbeat_timeout(&mut self) -> StepOutcome {
        self.set_timer(Timer::Heartbeat);
        match self.state.role {
            Role::Looking(_) => self.notify_voters(),
            Role::Following(_) => self.send_status(),
            Role::Leading(_) => {
self.repeat_to_learners();
self.notify_rivals();
}
        }
        StepOutcome::Handled
    }

    /// Learner: sends the leader the message that matches this learner's progress, which is
    /// FollowerInfo, AckEpoch or Ack.
    ///
    /// # Panics
    /// Panics if this server is not FOLLOWING.
    pub fn send_status(&mut self) {
        let (leader, storage) = (self.follower().leader, &self.state.storage);
        match self.follower().epoch {
            Some(epoch) if storage.current_epoch < epoch => self.ack_epoch(epoch),
            Some(epoch) if !self.has_promised_later_epoch(epoch) => self.acknowledge(epoch),
            // Either the learner does not know the epoch yet, or it joined as a non-voter despite
            // its promise for a later epoch and has since become a voter. In that case an Ack would
            // break the promise. Reporting the accepted epoch makes the leader step down, which
            // leads to a later epoch.
            Some(_) | None => {
                let accepted_epoch = storage.accepted_epoch;
                let info = FollowerInfo { accepted_epoch };
                self.send(leader, Message::FollowerInfo(info));
            }
        }
    }

    /// Leader: sends each active learner what it may lack according to its last status.
    fn repeat_to_learners(&mut self) {
        let Some(&Broadcast {
            epoch, established, ..
        }) = self.state.broadcast()
        else {
            return self.repeat_new_epoch();
        };
        let learners = self.leader().active;
        for peer in learners.iter() {
            match self.broadcast().acked.get(&peer) {
                // The learner responds with AckEpoch, which triggers the next synchronization step.
                None => self.announce_epoch(ServerSet::of(peer)),
                Some(&acked) => {
                    self.send_entries(peer, epoch, acked, MAX_RESENT_TXNS);
                    if established {
                        self.send_commit(peer, self.state.committed);
                    }
                }
            }
        }
    }

    /// Leader: sends NewEpoch to the learners that have not responded to it yet.
    pub(crate) fn repeat_new_epoch(&mut self) {
        let leader = self.leader();
        if let Stage::NewEpoch { reports, .. } = &leader.stage {
            let responded: ServerSet = reports.keys().copied().collect();
            self.announce_epoch(leader.active.difference(&responded));
        }
    }

    /// Leader: sends a synchronized learner up to `limit` transactions after `from`, or the
    /// snapshot if those transactions have been compacted.
    pub(crate) fn send_entries(&mut self, peer: ServerId, epoch: Epoch, from: Zxid, limit: usize) {
        if from < self.state.storage.history.start() {
            // The next transactions have been compacted, so only the snapshot can close the gap.
            return self.send_snapshot(peer);
        }
        for message in self.zab.entries(self.state, peer, epoch, from).take(limit) {
            self.out.send(peer.into(), Msg::Peer(message));
        }
    }

    /// Leader: sends its snapshot to a synchronized learner. The later transactions follow when the
    /// learner has acknowledged the snapshot.
    fn send_snapshot(&mut self, peer: ServerId) {
        let sync = SyncStep {
            epoch: self.broadcast().epoch,
            step: self.state.storage.history.up_to_snapshot(),
            lineage: self.state.storage.lineage.clone(),
        };
        self.send(peer, Message::Sync(sync));
    }
}

impl<P: Payload> Zab<P> {
    /// Returns the messages that carry a leader's transactions after `from` to `peer`. A follower
    /// gets all of them as Propose, and an observer gets the committed ones as Inform.
    ///
    /// The runtime may use this to resend messages that the actor has already sent. That is safe
    /// because the network may duplicate messages anyway.
    pub fn entries<'a>(
        &self,
        state: &'a State<P>,
        peer: ServerId,
        epoch: Epoch,
        from: Zxid,
    ) -> impl Iterator<Item = Message<P>> + use<'a, P> {
        let is_observer = self.voter_config(state).observers().contains(peer);
        let mut previous = from;
        let entries = state.storage.history.after(from);
        let entries =
            entries.take_while(move |entry| !is_observer || entry.zxid <= state.committed);
        entries.cloned().map(move |entry| {
            let after = std::mem::replace(&mut previous, entry.zxid);
            if is_observer {
                Message::Inform(Inform {
                    epoch,
                    after,
                    entry,
                })
            } else {
                Message::Propose(Proposal {
                    epoch,
                    after,
                    entry,
                })
            }
        })
    }
}
