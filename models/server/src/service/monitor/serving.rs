//! The rules that decide when a server must serve clients, and when it must not.

use super::transition::{ReplicaStep, Transition, Verdict};
use crate::service::replica::SYNC_LIMIT_TICKS;
use keepright_service::stats::Mode;
use keepright_service::{Input, PeerMsg};
use keepright_types::Zxid;
use keepright_zab::Message;

/// The number of session ticks for which a slow learner may lack a committed transaction.
const MAX_LAG_TICKS: u8 = 2 * (SYNC_LIMIT_TICKS - 1);

/// The commit positions that a learner has received from its current leader.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Lag {
    joining: Joining,
    /// The positions that the learner has not reached, oldest first, each with its age in session
    /// ticks. Of several positions with the same age, only the highest is kept.
    ahead: Vec<(Zxid, u8)>,
    /// The number of ticks for which the learner has been behind without any progress.
    stalled: u8,
}

/// A learner's progress toward the first commit position that it received.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Joining {
    #[default]
    NoPosition,
    Before(Zxid),
    Done,
}

impl Lag {
    /// Updates the ghost state. Returns whether the learner has just reached its first position
    /// within the tick in which it received it.
    fn update(&mut self, t: &Transition<'_>, step: &ReplicaStep<'_>) -> bool {
        let [before, after] = [step.before, step.after].map(|state| state.zab());
        let (Some(follower), true) = (before.follower(), after.following().is_some()) else {
            *self = Self::default();
            return false;
        };
        if let Some(Input::Peer(from, PeerMsg::Zab(Message::Commit(commit)))) = t.input
            && (*from, Some(commit.epoch)) == (follower.leader, follower.epoch)
            && commit.epoch == before.storage().current_epoch
        {
            if self.joining == Joining::NoPosition {
                self.joining = Joining::Before(commit.zxid);
            }
            if self
                .ahead
                .last()
                .is_none_or(|(last, _)| *last < commit.zxid)
            {
                self.ahead.retain(|(_, age)| *age > 0);
                self.ahead.push((commit.zxid, 0));
            }
        }
        let is_prompt = self.age() == 0;
        self.ahead.retain(|(zxid, _)| *zxid > after.committed());
        if t.is_tick() && !self.ahead.is_empty() {
            self.ahead.iter_mut().for_each(|(_, age)| *age += 1);
            self.stalled += 1;
        } else if after.committed() > before.committed() {
            self.stalled = 0;
        }
        let joins = matches!(self.joining, Joining::Before(first) if after.committed() >= first);
        if joins {
            self.joining = Joining::Done;
        }
        joins && is_prompt
    }

    /// Returns the age of the oldest position that the learner has not reached.
    fn age(&self) -> u8 {
        self.ahead.first().map_or(0, |(_, age)| *age)
    }

    /// Returns the reason why the server must not serve, if there is one.
    fn objection(&self, t: &Transition<'_>, step: &ReplicaStep<'_>) -> Option<String> {
        let zab = step.after.zab();
        let age = self.age();
        let stalled = self.stalled;
        Some(if !zab.serving() {
            "it is not synchronized with an established leader".to_owned()
        } else if zab.durable().is_wiped
            || zab.storage().disk_state == keepright_zab::DiskState::Wiped
        {
            "it does not count toward a quorum".to_owned()
        } else if t.after.mismatch().is_some() {
            "its tree has diverged".to_owned()
        } else if (!t.before.is_serving() || t.changes_period())
            && t.after.applied() < step.actor.replica.zab().deliverable(zab)
        {
            "it has not applied the transactions from before this serving period".to_owned()
        } else if zab.is_leading() {
            return None;
        } else if self.joining != Joining::Done {
            "it has not reached a commit position of its leader".to_owned()
        } else if stalled >= SYNC_LIMIT_TICKS {
            format!("it has been behind its leader for {stalled} ticks without progress")
        } else if age >= MAX_LAG_TICKS {
            format!("it lacks a transaction that was committed {age} ticks ago")
        } else {
            return None;
        })
    }

    /// Checks that the server serves exactly when it should, and that a serving period ends only
    /// for a reason.
    pub fn check(&mut self, t: &Transition<'_>, step: &ReplicaStep<'_>) -> Verdict {
        let has_joined = self.update(t, step);
        let id = t.id;
        let zab = step.after.zab();
        let service = t.after;
        let leader = service.leader(id);
        let objection = self.objection(t, step);
        if let Some(why) = objection {
            ensure!(
                "serves_only_synchronized",
                leader.is_none(),
                "server {id} serves, but {why}"
            );
            return Ok(());
        }
        ensure!(
            "serves_only_synchronized",
            leader.is_none() || leader == zab.leader(id),
            "server {id} serves under another leader than the one that Zab has"
        );
        let was_serving = t.before.is_serving();
        let is_recent = was_serving && self.age() < SYNC_LIMIT_TICKS;
        ensure!(
            "serving_uninterrupted",
            leader.is_some() || !(self.ahead.is_empty() || has_joined || is_recent),
            "server {id} does not serve, although it is synchronized and recent enough"
        );
        if was_serving && leader.is_some() {
            let is_rejected = matches!(
                t.input,
                Some(Input::Peer(from, PeerMsg::StreamRejected { stream, began }))
                    if Some(*from) == leader
                    && Some(*stream) == t.before.stream()
                    && (*began <= zab.storage().current_epoch || !t.config.hold_connections)
            );
            let must_restart = is_rejected || t.skips_transactions;
            ensure!(
                "serving_uninterrupted",
                must_restart || !t.changes_period(),
                "server {id} starts a new stream, although nothing has interrupted its service"
            );
            ensure!(
                "serves_only_synchronized",
                !must_restart || t.changes_period(),
                "server {id} keeps its stream, although it cannot know the outcome of its writes"
            );
        }
        Ok(())
    }
}

/// Checks that a server reports its true mode to operators.
pub fn check_mode(t: &Transition<'_>, step: &ReplicaStep<'_>) -> Verdict {
    let id = t.id;
    let replica = &step.actor.replica;
    let members = replica.zab().voter_config(step.after.zab());
    let expected = match t.after.leader(id) {
        None if t.after.is_read_only() => Mode::ReadOnly,
        None => Mode::Looking,
        Some(leader) if leader == id => Mode::Leader,
        Some(_) if members.observers().contains(id) => Mode::Observer,
        Some(_) => Mode::Follower,
    };
    let mode = replica.stats(step.after).mode;
    ensure!(
        "serves_only_synchronized",
        mode == expected,
        "server {id} reports the mode {mode:?}, but its mode is {expected:?}"
    );
    Ok(())
}
