//! Elections that never wait for a heartbeat.
//!
//! Servers enter and leave an election at slightly different times, and each one discards the
//! messages of a phase that it has not reached:
//!
//! * A server that still follows the failed leader discards the votes of faster servers.
//! * A candidate that still counts votes discards the FollowerInfo of faster servers.
//! * An observer that still follows a leader that has stepped down discards the result.
//!
//! The next heartbeat repeats these messages, but that wait would take much longer than the whole
//! election. With [`FlowControl`](crate::FlowControl), a server therefore repeats such a message as
//! soon as its peer is ready for it. Each message here is one that a heartbeat also causes. The
//! model `production` checks these rules.
//!
//! Spec: `spec/protocol/election.md`.

use crate::config::Elections;
use crate::history::Payload;
use crate::message::{Message, Notice};
use crate::step::Step;
use crate::vote::Vote;
use keepright_types::ServerId;

impl<P: Payload> Step<'_, '_, P> {
    /// Sends this LOOKING server's vote to a `peer` that has cast a worse `vote` in the same round.
    /// Only the server with the better vote responds, so the exchange ends.
    pub(crate) fn repeat_better_vote(&mut self, peer: ServerId, vote: &Vote) {
        if self.repairs_early() && self.has_candidate() && self.election().vote.order(vote).is_gt()
        {
            self.send(peer, self.notification());
        }
    }

    /// Reports to all other members that this server has won the election. Those that are still
    /// LOOKING, including the observers, follow it without asking first.
    pub(crate) fn announce_victory(&mut self) {
        if self.repairs_early() {
            let mut members =
                (self.voter_config().voters()).union(&self.voter_config().observers());
            members.remove(self.me);
            for peer in members.iter() {
                self.send(peer, self.notification());
            }
        }
    }

    /// Repeats FollowerInfo if `peer` is this server's leader and has not responded to it. The
    /// caller has just learned that `peer` is no longer LOOKING.
    pub(crate) fn repeat_follower_info(&mut self, peer: ServerId) {
        let waits = self.state.following() == Some(peer) && self.state.epoch().is_none();
        if waits && self.repairs_early() {
            self.send_status();
        }
    }

    /// Notifies the observers of a leader that steps down. Its votes reach only the voters.
    pub(crate) fn release_observers(&mut self) {
        if self.repairs_early() {
            let observers = self.voter_config().observers();
            let notice = Notice::NotLeading(self.state.epoch());
            for peer in self.state.streaming().intersection(&observers).iter() {
                self.send(peer, Message::Notice(notice));
            }
        }
    }

    fn repairs_early(&self) -> bool {
        let config = &self.zab.config;
        config.flow_control.is_some() && config.elections == Elections::Held
    }
}
