//! What broken variants take for a quorum.

use crate::{Mutant, Payload, VoterConfig, Zab};
use types::quorum::ServerSet;

impl<P: Payload> Zab<P> {
    /// Whether these servers are a quorum.
    pub(crate) fn variant_quorum(
        &self,
        is_quorum: bool,
        voter_config: VoterConfig<'_>,
        servers: &ServerSet,
    ) -> bool {
        let mut memberships = voter_config.memberships();
        match self.config.variant {
            Mutant::HalfIsQuorum => memberships.all(|membership| {
                // As if one more of them were there.
                let mut voters = membership.voters.iter();
                let absent = voters.find(|voter| !servers.contains(*voter));
                membership.is_quorum(&servers.iter().chain(absent).collect())
            }),
            Mutant::WeightsIgnored => {
                memberships.all(|membership| servers.is_majority_of(&membership.voters))
            }
            _ => is_quorum,
        }
    }

    /// The memberships that decide.
    pub(crate) fn variant_electorate<'a>(&self, voter_config: VoterConfig<'a>) -> VoterConfig<'a> {
        match self.config.variant {
            Mutant::ElectedByOld => VoterConfig::alone(voter_config.now),
            _ => voter_config,
        }
    }

    /// The memberships by which a leader counts acknowledgements.
    pub(crate) fn variant_commit_electorate<'a>(
        &'a self,
        voter_config: VoterConfig<'a>,
    ) -> VoterConfig<'a> {
        match (self.config.variant, voter_config.next) {
            (Mutant::ReconfiguredByOld, Some(_)) => VoterConfig::alone(voter_config.now),
            (Mutant::ReconfiguredByNew, Some((_, next))) => VoterConfig::alone(next),
            (Mutant::AcknowledgedByOld, None) => VoterConfig::alone(&self.config.membership),
            _ => voter_config,
        }
    }
}
