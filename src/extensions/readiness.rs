//! Readiness: whether the servers of a new membership could continue without the leader.
//!
//! A server that joins with an empty disk starts as a [recovering](super::recovering) voter. It
//! cannot help to elect a leader until its disk is marked as intact. If the leader failed before
//! that, a running majority of the new membership would stay without a leader. Therefore:
//!
//! 1. Each Ack reports whether the learner is still recovering according to its disk.
//! 2. The leader proposes a membership only if the servers that are ready form a quorum of it. If
//!    the other running voters form a quorum without the leader, so must the ones that are ready.
//!
//! Voters that are not running do not delay a reconfiguration. As in ZooKeeper, an operator may add
//! a server before starting it.
//!
//! Safety does not depend on these rules. Spec: `spec/extensions/reconfiguration.md`. Departs from
//! ZooKeeper: D125 in `spec/deviations.toml`.

use crate::actor::Zab;
use crate::handler::BroadcastHandler;
use crate::history::Payload;
use crate::state::State;
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::{ServerId, Zxid};

/// Whether a leader may propose a membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// The leader may propose the membership.
    Ready,
    /// The membership depends on servers that are still catching up.
    CatchingUp,
    /// The healthy servers are not a quorum of the membership.
    NoQuorum,
}

impl Readiness {
    /// Evaluates the membership `next`. The two sets are the results of
    /// [`Zab::up_to_date_servers`] and [`Zab::catching_up_servers`] on the server `leader`.
    pub fn of(
        next: &Membership,
        leader: ServerId,
        up_to_date: ServerSet,
        catching_up: ServerSet,
    ) -> Self {
        let running = up_to_date.union(&catching_up);
        let ready = up_to_date.difference(&catching_up);
        let survives =
            |servers: ServerSet| next.is_quorum(&servers.difference(&ServerSet::of(leader)));
        if !next.is_quorum(&running) {
            Self::NoQuorum
        } else if next.is_quorum(&ready) && survives(ready) == survives(running) {
            Self::Ready
        } else {
            Self::CatchingUp
        }
    }
}

impl<P: Payload> Zab<P> {
    /// Returns the servers that are expected to become ready, according to the leader `me`: the
    /// non-voters that it is still synchronizing, and the servers that are recovering.
    pub fn catching_up_servers(&self, state: &State<P>, me: ServerId) -> ServerSet {
        let (Some(leader), Some(broadcast)) = (state.leading(), state.broadcast()) else {
            return ServerSet::EMPTY;
        };
        let non_voters = leader.active.difference(&self.voter_config(state).voters());
        let running = state.learners().union(&non_voters);
        let mut ready = self.up_to_date_servers(state, me);
        if state.durable.is_wiped {
            ready.remove(me);
        }
        let ready = ready.difference(&broadcast.unconfirmed);
        running.union(&ServerSet::of(me)).difference(&ready)
    }

    /// Returns whether the leader `me` may propose the membership `next` now. A proposal that
    /// changes only addresses need not wait, because it cannot make the ensemble weaker.
    pub(crate) fn is_ready_for(&self, me: ServerId, state: &State<P>, next: &Membership) -> bool {
        let up_to_date = self.up_to_date_servers(state, me);
        let catching_up = self.catching_up_servers(state, me);
        !self.config.strict_reconfig
            || next == self.voter_config(state).now
            || Readiness::of(next, me, up_to_date, catching_up) == Readiness::Ready
    }
}

impl<P: Payload> State<P> {
    /// Returns those of the leader `me` and its healthy learners that do not have `zxid` on disk
    /// yet.
    pub fn servers_behind(&self, me: ServerId, zxid: Zxid) -> ServerSet {
        let acked = |peer| self.broadcast()?.acked.get(&peer).copied();
        let learners = self.learners().iter();
        let behind = learners.filter(|peer| acked(*peer) < Some(zxid));
        behind
            .chain((self.durable.last_zxid < zxid).then_some(me))
            .collect()
    }
}

impl<P: Payload> BroadcastHandler<'_, '_, '_, P> {
    /// Records whether a learner that has acknowledged `zxid` is still recovering. Call
    /// this before the Ack itself is recorded.
    pub(crate) fn record_recovery(&mut self, peer: ServerId, zxid: Zxid, is_recovering: bool) {
        let broadcast = self.broadcast();
        let previous = broadcast.acked.get(&peer).copied();
        if is_recovering == broadcast.unconfirmed.contains(peer) {
            return;
        }
        // Acks may be reordered. Of two Acks with the same zxid, the one that reports the end of
        // the recovery is the later one.
        if is_recovering && Some(zxid) > previous {
            self.broadcast_mut().unconfirmed.insert(peer);
        } else if !is_recovering && Some(zxid) >= previous {
            self.broadcast_mut().unconfirmed.remove(peer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestServer, set};

    #[test]
    fn membership_waits_only_for_running_servers_that_it_depends_on() {
        use Readiness::{CatchingUp, NoQuorum, Ready};
        type Ids = &'static [u64];
        let cases: [(Ids, Ids, Ids, Readiness); 9] = [
            (&[1, 2], &[1], &[], NoQuorum),
            (&[1, 2], &[1], &[2], CatchingUp),
            (&[1, 2], &[1, 2], &[2], CatchingUp),
            (&[1, 2], &[1, 2], &[], Ready),
            (&[1, 2, 3], &[1, 2], &[], Ready),
            (&[1, 2, 3], &[1, 2], &[3], CatchingUp),
            (&[1, 2, 3, 4], &[1, 2, 3], &[4], CatchingUp),
            (&[1, 2, 3, 4, 5], &[1, 2, 3, 4], &[5], Ready),
            (&[2, 3], &[1, 2], &[3], CatchingUp),
        ];
        for (voters, up_to_date, catching_up, expected) in cases {
            let next = Membership::majority(set(voters));
            let found = Readiness::of(&next, ServerId(1), set(up_to_date), set(catching_up));
            assert_eq!(found, expected, "{voters:?} {up_to_date:?} {catching_up:?}");
        }
    }

    #[test]
    fn only_a_leader_knows_who_is_catching_up() {
        let TestServer { zab, state, .. } = TestServer::new();
        assert!(zab.catching_up_servers(&state, ServerId(1)).is_empty());
    }
}
