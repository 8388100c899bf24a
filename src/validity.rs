//! The structural invariants of one server's state.
//!
//! The safety properties relate several servers, and a mistake may need many steps to violate one.
//! These assertions fail in the step that makes the mistake.
//!
//! Spec: `spec/protocol/assumptions.md`.

use crate::history::Payload;
use crate::state::State;

impl<P: Payload> State<P> {
    /// Checks the invariants that hold between any two steps. Models and tests call this after each
    /// step of the unmodified protocol. Its cost does not depend on the length of the history.
    ///
    /// # Panics
    /// Panics if an invariant is violated, which is a bug in this crate.
    pub fn assert_valid(&self) {
        let storage = &self.storage;
        let last = storage.history.last_zxid();
        assert!(
            storage.current_epoch <= storage.accepted_epoch,
            "the current epoch is above the accepted epoch"
        );
        assert!(
            self.epoch() <= Some(storage.accepted_epoch),
            "the epoch of the role is above the accepted epoch"
        );
        assert!(
            self.committed <= last,
            "the commit point is beyond the history"
        );

        let saved = self.pending.back().unwrap_or(&self.durable);
        assert_eq!(
            (saved.accepted_epoch, saved.current_epoch, saved.last_zxid),
            (storage.accepted_epoch, storage.current_epoch, last),
            "the storage has changed without a save"
        );
        assert!(
            !self.pending.is_empty() || self.receive_window.unsaved_bytes == 0,
            "data waits for the disk although no save is pending"
        );

        assert!(
            storage.corruption.is_none() || self.repair.is_some(),
            "a corrupt history is used"
        );
        assert!(
            self.repair.is_none() || (self.follower().is_none() && !self.is_leading()),
            "the server has a leader during its repair"
        );

        if let Some(follower) = self.follower() {
            assert!(
                follower.epoch.is_some() || !follower.serving,
                "the learner serves without an epoch"
            );
        }
        if let Some(broadcast) = self.broadcast() {
            assert_eq!(
                broadcast.epoch, storage.current_epoch,
                "the leader has not adopted its epoch"
            );
            assert!(
                broadcast.initial <= last,
                "the leader lacks a part of its initial history"
            );
            assert!(
                broadcast.acked.values().all(|acked| *acked <= last),
                "an acknowledgement is beyond the leader's history"
            );
            assert!(
                self.serving() || !broadcast.established,
                "the established leader does not serve"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{TestServer, at, history};

    #[test]
    fn a_saved_and_committed_transaction_is_valid() {
        let mut server = TestServer::new();
        server.step().storage_mut().history = history(&[1]);
        server.step().save();
        server.state.to_mut().committed = at(1);
        server.state.assert_valid();
    }

    #[test]
    #[should_panic(expected = "the storage has changed without a save")]
    fn a_change_without_a_save_panics() {
        let mut server = TestServer::new();
        server.step().storage_mut().history = history(&[1]);
        server.state.assert_valid();
    }

    #[test]
    #[should_panic(expected = "the commit point is beyond the history")]
    fn a_commit_point_beyond_the_history_panics() {
        let mut server = TestServer::new();
        server.state.to_mut().committed = at(1);
        server.state.assert_valid();
    }
}
