//! What broken variants decide otherwise in discovery.

use crate::{DiskState, Divergence, Mutant, Payload, State, Storage, Zab};
use std::borrow::Cow;
use types::quorum::ServerSet;
use types::{Epoch, ServerId, Zxid};

impl<P: Payload> Zab<P> {
    /// A server has started from its disk.
    pub(crate) fn variant_started(&self, storage: &mut Storage<P>) {
        if self.config.variant == Mutant::EpochsFromLog {
            storage.accepted_epoch = storage.history.last_zxid().epoch();
            storage.current_epoch = storage.accepted_epoch;
        }
    }

    /// A server begins to lead.
    pub(crate) fn variant_leads(&self, s: &mut State<P>) {
        if self.config.variant == Mutant::LogTakenForCommitted {
            s.committed = s.storage.history.last_zxid();
        }
    }

    /// The epoch that a leader proposes when `highest` is the highest one that it has heard of.
    pub(crate) fn variant_next_epoch(&self, next: Option<Epoch>, highest: Epoch) -> Option<Epoch> {
        match self.config.variant {
            Mutant::NoNewEpoch if highest > Epoch(0) => Some(highest),
            _ => next,
        }
    }

    /// The epoch that a leader accepts when it proposes `epoch`.
    pub(crate) fn variant_own_promise(&self, epoch: Epoch, s: &mut State<P>) -> Epoch {
        match self.config.variant {
            Mutant::LeaderPromisesNothing => return s.storage.accepted_epoch,
            Mutant::CurrentWhenProposed => s.storage.current_epoch = epoch,
            _ => {}
        }
        epoch
    }

    /// Whether the leader's own promise is durable.
    pub(crate) fn variant_has_promised(&self, promised: bool) -> bool {
        promised || self.config.variant == Mutant::LeaderPromisesNothing
    }

    /// Whether a leader gives up its role, because a server has promised a later epoch.
    pub(crate) fn variant_gives_way(&self, is_passed: bool) -> bool {
        is_passed && self.config.variant != Mutant::LaterPromiseIgnored
    }

    /// Whether a follower refuses an epoch, because it has accepted a later one.
    pub(crate) fn variant_refuses_epoch(&self, later: bool) -> bool {
        later && self.config.variant != Mutant::StaleEpochAccepted
    }

    /// Whether a follower promises an epoch.
    pub(crate) fn variant_promises(&self, promises: bool) -> bool {
        let anyway = [Mutant::StaleEpochAccepted, Mutant::NoNewEpoch];
        promises || anyway.contains(&self.config.variant)
    }

    /// The epoch that a follower accepts when it promises `epoch`.
    pub(crate) fn variant_accepted(&self, epoch: Epoch, s: &State<P>) -> Epoch {
        match self.config.variant {
            Mutant::CurrentWithoutAccepted => s.storage.accepted_epoch,
            _ => epoch,
        }
    }

    /// Whether a follower waits for its disk before it reports its history.
    pub(crate) fn variant_waits(&self, pending: bool) -> bool {
        let at_once = [Mutant::PromiseBeforeSaved, Mutant::QueueKept];
        pending && !at_once.contains(&self.config.variant)
    }

    /// Whether a leader may take over the history of a follower.
    pub(crate) fn variant_takes_over(&self, newer: bool) -> bool {
        newer && self.config.variant != Mutant::KeepOwnHistory
    }

    /// Whether a follower can go on with the leader's history.
    pub(crate) fn variant_agrees(&self, agrees: bool) -> bool {
        agrees || self.config.variant == Mutant::KeepOwnHistory
    }

    /// Whether two histories are one.
    pub(crate) fn variant_names(&self, one: Result<(), Divergence>) -> Result<(), Divergence> {
        match self.config.variant {
            Mutant::EpochIdsIgnored => Ok(()),
            _ => one,
        }
    }

    /// A learner that joins late has said that its history ends with `last`.
    pub(crate) fn variant_reported(&self, s: &mut Cow<State<P>>, learner: ServerId, last: Zxid) {
        if self.config.variant == Mutant::ReportCountsAsAck
            && let Some(ours) = s.to_mut().broadcast_mut()
        {
            let acked = ours.acked.entry(learner).or_default();
            *acked = last.max(*acked);
        }
    }

    /// Whether a server remembers what it has promised.
    pub(crate) fn variant_remembers(&self, remembers: bool) -> bool {
        remembers || self.config.variant == Mutant::EmptyDisksVote
    }

    /// What a learner takes its disk for when a Commit says that its word counts.
    pub(crate) fn variant_doubts(&self, disk_state: DiskState) -> DiskState {
        match (self.config.variant, disk_state) {
            (Mutant::StaleCommitReadmits, DiskState::Wiped) => DiskState::New,
            _ => disk_state,
        }
    }

    /// The servers whose acknowledgements do not count in an epoch that can begin.
    pub(crate) fn variant_newcomers(&self, recovering: Option<ServerSet>) -> Option<ServerSet> {
        match self.config.variant {
            Mutant::EmptyDisksVote => Some(ServerSet::EMPTY),
            _ => recovering,
        }
    }

    /// Where a learner says that its history ends.
    pub(crate) fn variant_end(&self, last: Zxid, s: &State<P>) -> Zxid {
        match self.config.variant {
            Mutant::MemoryKept => s.committed,
            Mutant::QueueKept => s.durable.last_zxid,
            _ => last,
        }
    }
}
