//! Long state transfers: extending initLimit while synchronization makes progress.
//!
//! Transferring a large tree can take longer than initLimit. Without the extension, each new epoch
//! would restart the transfer, and the ensemble would never start. The runtime reports with which
//! peers a large message is making progress. The timeout is not extended for a transfer that has
//! stalled, or if the leader's learners are not a quorum.
//!
//! Spec: `spec/protocol/synchronization.md`. Departs from ZooKeeper: D99 in `spec/deviations.toml`.

use crate::actor::Timer;
use crate::history::Payload;
use crate::outcome::{Ignored, StepOutcome};
use crate::state::Role;
use crate::step::Step;
use keepright_types::quorum::ServerSet;

impl<P: Payload> Step<'_, '_, P> {
    /// Handles a new set of peers with which a large message is making progress.
    pub(crate) fn on_transferring(&mut self, peers: ServerSet) -> StepOutcome {
        if self.state.transferring == peers {
            return StepOutcome::Ignored(Ignored::Duplicate);
        }
        // A transfer may just have ended. Its receiver still needs time to save the data.
        if self.is_establishing() && !self.transfer_peers().is_empty() {
            self.set_timer(Timer::Establish);
        }
        self.state.to_mut().transferring = peers;
        StepOutcome::Handled
    }

    /// Returns whether this server has a role in which discovery and synchronization have not
    /// finished.
    pub(crate) fn is_establishing(&self) -> bool {
        match &self.state.role {
            Role::Looking => false,
            Role::Following(follower) => !follower.serving,
            Role::Leading(leader) => !leader.established(),
        }
    }

    /// Returns whether a new election would only repeat the work that this server is waiting for:
    /// a transfer, or the save of a sole voter.
    pub(crate) fn needs_more_time(&self) -> bool {
        let is_sole_voter = self.state.is_leading() && self.is_quorum_with_me(&ServerSet::EMPTY);
        !self.transfer_peers().is_empty() || (is_sole_voter && !self.state.pending.is_empty())
    }

    /// Returns the peers whose transfers matter to this server's role: its leader, or the voters
    /// among its learners if those form a quorum with it.
    pub(crate) fn transfer_peers(&self) -> ServerSet {
        let peers = match &self.state.role {
            Role::Following(follower) => ServerSet::of(follower.leader),
            Role::Leading(leader) if self.is_quorum_with_me(&leader.active) => {
                leader.active.intersection(&self.voter_config().voters())
            }
            Role::Looking | Role::Leading(_) => ServerSet::EMPTY,
        };
        peers.intersection(&self.state.transferring)
    }
}
