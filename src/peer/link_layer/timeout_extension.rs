//! Extends `initLimit` while a state transfer makes progress, or while a sole voter waits for
//! fsync.
//!
//! Transferring a large tree can take longer than `initLimit`. Without the extension, each new
//! epoch would restart the transfer, and the ensemble would never start. The timeout is not
//! extended for a transfer that has stalled, or if the active servers are not a quorum.
//!
//! Spec: `spec/6-server.md`. Differs from ZooKeeper: D99 in `spec/deviations.toml`.

use crate::transport::Transport;
use service::{PeerMsg, ZooKeeper};
use std::time::Instant;
use types::quorum::ServerSet;
use types::{Epoch, ServerId};
use zab::{Message, Role, State, Zab};

/// Tracks whether a follower is waiting for a transfer that its leader has announced but not yet
/// started.
#[derive(Debug, Default)]
pub struct TimeoutExtension {
    /// The leader's epoch.
    epoch: Epoch,
    /// The last time at which the leader announced a history that differs from this server's.
    announced: Option<Instant>,
    /// Whether a synchronization message has arrived in this epoch. Later announcements are then
    /// ignored, because repeating a message that did not help is not progress.
    has_synced: bool,
}

impl TimeoutExtension {
    /// Records a received message.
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
            && !self.has_synced
        {
            self.announced = Some(now);
        }
        self.has_synced |= matches!(message, Message::Sync(_));
    }

    /// Returns the time until which the `Establish` timer is postponed, or `None` if it should fire
    /// now. `encoding` is the set of peers whose messages are being encoded.
    pub fn extended_until(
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
                    // No other server could lead. A new epoch would wait for the same disk, with
                    // more to write.
                    return Some(now + zab.config.peer_timeout);
                }
                let present = leader.active.union(&own);
                if !voter_config.is_quorum(&present) {
                    return None;
                }
                let progress = |peer| {
                    if encoding.contains(peer) {
                        Some(now)
                    } else {
                        transport.progress(peer)
                    }
                };
                let voters = present.intersection(&voter_config.voters());
                voters.iter().filter_map(progress).max()
            }
        };
        let until = progress? + zab.config.peer_timeout;
        (until > now).then_some(until)
    }
}
