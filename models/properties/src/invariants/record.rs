//! The history variables of a run, which record facts about earlier steps for the invariants.

use super::election::{better_candidate, lacks_votes};
use super::ensemble::{Recorded, delivered};
use super::lineage::readmitted_early;
use crate::refinement::Unrefined;
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{Broadcast, Change, Entry, Payload, Stage, State};
use serde::{Deserialize, Serialize};

/// The history variables of a run: facts about earlier steps that only the invariants read.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Record<T> {
    /// The servers that have been established leaders in each epoch, sorted by epoch.
    pub leaders: Vec<(Epoch, ServerSet)>,
    /// The last zxid of each epoch's initial history, for every leader that started the epoch.
    pub initial: Vec<(Epoch, Zxid)>,
    /// All transactions that a leader has proposed, sorted by zxid and then by time of proposal.
    pub proposed: Vec<Entry<T>>,
    /// The longest sequence of transactions that any server has delivered.
    pub delivered: Vec<Entry<T>>,
    /// Whether a server has sent a promise or an acknowledgement that was not durable.
    pub sent_before_durable: bool,
    /// Whether a voter has acknowledged an epoch after it promised a later one.
    pub broke_promise: bool,
    /// Whether a running server has lowered its commit point.
    pub commit_decreased: bool,
    /// Whether a leader has counted a recovering voter again without a later commit.
    pub readmitted_early: bool,
    /// Whether a server has served clients before it delivered the initial history of its epoch.
    pub served_too_early: bool,
    /// Whether a leader has omitted a message that a follower needs; see
    /// [`super::leaves_behind`].
    pub left_behind: bool,
    /// The first step that the abstract specification does not allow.
    pub unrefined: Unrefined,
    /// The transactions that each server committed while it ran standalone.
    pub alone: Vec<(ServerId, Entry<T>)>,
    /// Whether a server has won an election without the votes of a quorum.
    pub minority_won: bool,
    /// Whether a server has won an election although it knew a better candidate.
    pub lower_vote_won: bool,
    /// The zxid of each proposed membership, with the leader's synchronized learners at that time.
    /// See [`Self::observe_reconfiguration`].
    pub learners_at_proposal: Vec<(Zxid, ServerSet)>,
}

impl<T> Default for Record<T> {
    fn default() -> Self {
        Self {
            leaders: Vec::new(),
            initial: Vec::new(),
            proposed: Vec::new(),
            delivered: Vec::new(),
            sent_before_durable: false,
            broke_promise: false,
            commit_decreased: false,
            readmitted_early: false,
            served_too_early: false,
            left_behind: false,
            unrefined: Unrefined::default(),
            alone: Vec::new(),
            minority_won: false,
            lower_vote_won: false,
            learners_at_proposal: Vec::new(),
        }
    }
}

impl<T: Clone + PartialEq> Record<T> {
    /// Records a step of the server `id`.
    pub fn observe<P: Recorded<Txn = T>>(
        &mut self,
        id: ServerId,
        before: Option<&State<P>>,
        after: &State<P>,
    ) {
        // A service may propose in the same step that establishes its leader.
        let proposes =
            |before: &&State<P>| before.next_zxid().is_some() || after.next_zxid().is_some();
        if let Some(before) = before.filter(proposes) {
            self.observe_proposals(before, after);
        }
        if let Some(before) = before
            && let Some(epoch) = rolled_over_epoch(before, after)
        {
            self.observe_proposals(before, after);
            self.observe_established(id, epoch);
        }
        if let Some(broadcast) = after.broadcast() {
            self.observe_broadcast(id, broadcast);
        }
        if after.is_leading() && !before.is_some_and(State::is_leading) {
            self.minority_won |= lacks_votes(id, after);
            self.lower_vote_won |= better_candidate(id, after).is_some();
        }
        self.commit_decreased |= before.is_some_and(|it| after.committed() < it.committed());
        self.readmitted_early |= before.is_some_and(|it| readmitted_early(it, after).is_some());
        self.served_too_early |= serves_too_early(&self.initial, before, after);
        let delivered = delivered(after);
        if delivered.len() > self.delivered.len() {
            self.delivered = delivered.into_iter().cloned().collect();
        }
    }

    /// Returns whether [`Self::observe`] could add anything for this step to a record that has
    /// already observed the state `before`.
    pub fn may_change<P: Recorded<Txn = T>>(
        id: ServerId,
        before: Option<&State<P>>,
        after: &State<P>,
    ) -> bool {
        // Whether a server serves too early also depends on the other servers' part of the record.
        let Some(before) = before.filter(|it| it.serving() == after.serving()) else {
            return true;
        };
        let [old, new] = [before, after].map(|state| {
            let mut record = Self::default();
            record.observe(id, Some(before), state);
            record
        });
        old != new
    }

    /// Records the learners of a leader that proposes a membership in this step. Only the models
    /// with `strict_reconfig` call this, because the record would multiply the states of the
    /// others.
    pub fn observe_reconfiguration<P: Payload>(&mut self, before: &State<P>, after: &State<P>) {
        let Some(next) = before.next_zxid() else {
            return;
        };
        let mut changes = after.storage().history.changes().iter();
        if changes.any(|(zxid, change)| *zxid == next && *change != Change::Activate) {
            self.learners_at_proposal.push((next, before.learners()));
        }
    }

    /// Records the transactions that an established leader appended, which are its proposals.
    fn observe_proposals<P: Recorded<Txn = T>>(&mut self, before: &State<P>, after: &State<P>) {
        let last = before.storage().history.last_zxid();
        for entry in after.storage().history.after(last) {
            if !self.proposed.contains(entry) {
                let index = self.proposed.partition_point(|t| t.zxid <= entry.zxid);
                self.proposed.insert(index, entry.clone());
            }
        }
    }

    fn observe_broadcast(&mut self, id: ServerId, broadcast: &Broadcast) {
        let initial = (broadcast.epoch, broadcast.initial);
        if let Err(index) = self.initial.binary_search(&initial) {
            self.initial.insert(index, initial);
        }
        if broadcast.established {
            self.observe_established(id, broadcast.epoch);
        }
    }

    fn observe_established(&mut self, id: ServerId, epoch: Epoch) {
        match self.leaders.binary_search_by_key(&epoch, |(led, _)| *led) {
            Ok(index) => _ = self.leaders[index].1.insert(id),
            Err(index) => self.leaders.insert(index, (epoch, ServerSet::of(id))),
        }
    }
}

/// Returns the old epoch if one step both established a leader and made it propose the next epoch.
/// This happens if a proposal in that step uses the last zxid counter.
fn rolled_over_epoch<P: Payload>(before: &State<P>, after: &State<P>) -> Option<Epoch> {
    let broadcast = before.broadcast()?;
    let proposes_epoch = matches!(after.leading()?.stage, Stage::NewEpoch { .. });
    (proposes_epoch && !broadcast.established).then_some(broadcast.epoch)
}

/// Returns whether a step made a server start serving before it delivered the initial history.
fn serves_too_early<P: Recorded>(
    initial: &[(Epoch, Zxid)],
    before: Option<&State<P>>,
    after: &State<P>,
) -> bool {
    after.serving()
        && !before.is_some_and(State::serving)
        && initial
            .iter()
            .any(|(epoch, zxid)| Some(*epoch) == after.epoch() && *zxid > after.committed())
}
