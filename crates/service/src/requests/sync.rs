//! Syncs: reads that see everything that was committed before they arrived.
//!
//! A sync writes nothing to the log. It waits for a *round* that starts after its arrival. In a
//! round, the server obtains a [read index](keepright_zab::extensions::read_index) from the leader,
//! and applies the transactions up to it. The rounds overlap, and an index also completes all
//! earlier rounds.
//!
//! A read index never becomes wrong, so a round continues across elections and snapshots.
//!
//! Spec: `spec/service/service.md`. Deviations from ZooKeeper: D18 and D34 in
//! `spec/deviations.toml`.

#[cfg(feature = "mutants")]
use crate::hooks::condition::Condition::SyncsAreServed;
use crate::requests::connection::{Pending, SessionStage, Waiting};
use crate::{Env, Service};
use keepright_data::znode::Txn;
use keepright_types::Zxid;
use keepright_zab::mutant;
use stateright::actor::Id;

impl Service {
    /// Returns the number of the latest round, if it needs a read index.
    pub fn awaited_round(&self) -> Option<u64> {
        self.rounds.awaited()
    }

    /// Starts a round for which no client waits.
    pub fn start_round(&mut self) {
        self.rounds.join(Id::default());
    }

    /// Returns the numbers of the last completed round and of the last started one.
    pub fn rounds(&self) -> (u64, u64) {
        (self.rounds.completed(), self.rounds.latest())
    }

    /// Provides the read index for `round`. It must cover everything that was committed when
    /// [`Self::awaited_round`] first returned that round.
    pub fn on_read_index(&mut self, env: &mut Env, round: u64, index: Zxid) {
        self.rounds.set_index(round, index);
        self.complete_round(env);
    }

    /// Serves the syncs whose read indexes the tree has reached.
    pub fn complete_round(&mut self, env: &mut Env) {
        if !self.is_serving() {
            return;
        }
        self.rounds.advance(self.applied);
        while let Some(id) = self.rounds.next_ready(&mut env.budget) {
            let connection = self.connections.get(&id);
            if connection.is_some_and(|it| it.stage == SessionStage::Open) {
                self.serve_queued_reads(env, id);
            }
        }
    }

    /// If `txn` is a write of a client whose earlier syncs still wait, serves them now, because
    /// they must not see that write. They need no round: the write was proposed after they arrived,
    /// so it follows everything that was committed before.
    pub(crate) fn serve_syncs_before(&mut self, env: &mut Env, txn: &Txn) {
        let are_served = self.rounds.are_served();
        mutant!(env.config.hooks, are_served = condition(SyncsAreServed));
        // The rest of a setWatches must also precede the write.
        if !self.rounds.is_in_flight() && are_served && self.restoring.is_empty() {
            return;
        }
        let Some(&id) = self.connection_of.get(&txn.session) else {
            return;
        };
        let is_write = |it: &&Pending| matches!(it.request, Waiting::ForTransaction(..));
        let connection = self.connections.get(&id);
        let write = connection.and_then(|it| it.pending.iter().map(|it| &**it).find(is_write));
        if write.is_some_and(|write| write.xid == txn.cxid) {
            self.serve_reads_through(env, id, u64::MAX);
        }
    }
}
