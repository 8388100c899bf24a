//! Who is waited for longer than initLimit: a server that gets on with what brings it up to date, and the disk of one that is alone.
//!
//! Spec: `spec/6-server.md`, "Patience". A large tree takes as long as the network takes, and an epoch that ends before it has arrived would begin anew,
//! with the whole tree, for ever. What this must never do: wait for those who do not get on, or where those who are there are too few.
//!
//! Departs from ZooKeeper: D99 in `spec/deviations.toml`.

use crate::transport::Transport;
use service::{PeerMsg, ZooKeeper};
use std::time::Instant;
use types::quorum::ServerSet;
use types::{Epoch, ServerId};
use zab::{Message, Role, State, Zab};

/// What a follower knows of the data that its leader has for it, before any of them come.
#[derive(Debug, Default)]
pub struct Patience {
    /// The epoch of the leader.
    epoch: Epoch,
    /// When it has last said that this server lacks something.
    announced: Option<Instant>,
    /// Whether something has come since. What does not help when it comes will not do so later.
    has_come: bool,
}

impl Patience {
    /// A message has come from a peer.
    pub fn on_message(
        &mut self,
        now: Instant,
        state: &State<ZooKeeper>,
        peer: ServerId,
        message: &PeerMsg,
    ) {
        let PeerMsg::Zab(message) = message else {
            return;
        };
        let Some(epoch) = message.epoch().filter(|_| state.following() == Some(peer)) else {
            return;
        };
        if epoch > self.epoch {
            *self = Self {
                epoch,
                ..Self::default()
            };
        }
        if let Message::NewLeader(zab::NewLeader { last_zxid, .. }) = message
            && *last_zxid != state.storage().history.last_zxid()
            && !self.has_come
        {
            self.announced = Some(now);
        }
        self.has_come |= matches!(message, Message::Sync(_));
    }

    /// Until when the timer `Establish` is to wait; `None` if it is to fire now. Messages for some servers are being encoded.
    pub fn lasts_until(
        &self,
        now: Instant,
        zab: &Zab<ZooKeeper>,
        state: &State<ZooKeeper>,
        transport: &Transport,
        encoding: ServerSet,
    ) -> Option<Instant> {
        let progress = match state.role() {
            Role::Looking(_) => None,
            Role::Following(follower) => transport.progress(follower.leader).max(self.announced),
            Role::Leading(leader) => {
                let voter_config = zab.voter_config(state);
                let own = ServerSet::of(transport.own());
                if voter_config.is_quorum(&own) && state.pending_saves() > 0 {
                    // Nobody else could lead, and the next epoch would wait for the same disk, with more to write.
                    return Some(now + zab.config.peer_timeout);
                }
                let present = leader.active.union(&own);
                if !voter_config.is_quorum(&present) {
                    return None;
                }
                let progress = |peer| match encoding.contains(peer) {
                    true => Some(now),
                    false => transport.progress(peer),
                };
                let voters = present.intersection(&voter_config.voters());
                voters.iter().filter_map(progress).max()
            }
        };
        let until = progress? + zab.config.peer_timeout;
        (until > now).then_some(until)
    }
}
