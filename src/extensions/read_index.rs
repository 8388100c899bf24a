//! Read indexes: linearizable reads that write nothing to the log.
//!
//! A read is linearizable if it sees everything that was committed before it began. The commit
//! point of a leader is such a position, or *read index*, unless a later epoch has started without
//! that leader. To rule this out, the leader collects *confirmations*: each one states that its
//! sender had promised no later epoch at some time after the read began. A later epoch needs the
//! promises of a quorum, so it had not started if a quorum confirms.
//!
//! The argument uses no clock. It is that of ReadIndex in Raft (Ongaro, "Consensus: Bridging Theory
//! and Practice", section 6.4). The service exchanges the messages, because they change nothing in
//! this actor.
//!
//! Spec: `spec/service/service.md`. Departs from ZooKeeper: D18 in `spec/deviations.toml`.

use crate::actor::Zab;
use crate::history::Payload;
use crate::state::State;
use keepright_types::quorum::ServerSet;
use keepright_types::{ServerId, Zxid};

impl<P: Payload> Zab<P> {
    /// Returns the read index for the reads that began before the servers in `confirmed` stated
    /// that their accepted epoch is that of the leader `me`. Returns `None` if they are not a
    /// quorum together with `me`, or if `me` is not an established leader.
    pub fn read_index(&self, me: ServerId, state: &State<P>, confirmed: ServerSet) -> Option<Zxid> {
        let broadcast = state.broadcast().filter(|it| it.established)?;
        // A voter that has lost its disk may have forgotten a promise. The leader knows the state
        // of a learner's disk only if that learner has joined the epoch.
        let joined = confirmed.intersection(&broadcast.synchronized());
        let servers = joined.iter().chain([me]);
        let counted = servers.filter(|id| state.counts_toward_quorum(*id));
        self.is_quorum(self.voter_config(state), &counted.collect())
            .then_some(state.committed)
    }
}
