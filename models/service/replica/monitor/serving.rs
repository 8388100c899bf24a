//! The rules that decide when a server must serve clients, and when it must not.

use super::transition::{Transition, Verdict};
use crate::replica::actor::SYNC_LIMIT_TICKS;
use crate::replica::violation::{SYNCHRONIZED, UNINTERRUPTED};
use service::replica::Restriction;
use service::{Input, PeerMsg};
use types::Zxid;
use zab::Message;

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
    fn update(&mut self, t: &Transition<'_>) -> bool {
        let [before, after] = [t.before, t.after].map(|state| state.zab());
        let (Some(follower), true) = (before.follower(), after.following().is_some()) else {
            *self = Self::default();
            return false;
        };
        if let Input::Peer(from, PeerMsg::Zab(Message::Commit(commit))) = t.input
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
    fn objection(&self, t: &Transition<'_>) -> Option<String> {
        let zab = t.after.zab();
        let age = self.age();
        let stalled = self.stalled;
        Some(if !zab.serving() {
            "it is not synchronized with an established leader".to_owned()
        } else if zab.durable().is_wiped || zab.storage().disk_state == zab::DiskState::Wiped {
            "it does not count toward a quorum".to_owned()
        } else if t.after.service().mismatch().is_some() {
            "its tree has diverged".to_owned()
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
    pub fn check(&mut self, t: &Transition<'_>) -> Verdict {
        let has_joined = self.update(t);
        let id = t.id;
        let zab = t.after.zab();
        let service = t.after.service();
        let leader = service.leader(id);
        let objection = self.objection(t);
        if let Some(why) = objection {
            ensure!(
                SYNCHRONIZED,
                leader.is_none(),
                "server {id} serves, but {why}"
            );
            return Ok(());
        }
        ensure!(
            SYNCHRONIZED,
            leader.is_none() || leader == zab.leader(id),
            "server {id} serves under another leader than the one that Zab has"
        );
        let was_serving = t.before.service().is_serving();
        let is_recent = was_serving && self.age() < SYNC_LIMIT_TICKS;
        ensure!(
            UNINTERRUPTED,
            leader.is_some() || !(self.ahead.is_empty() || has_joined || is_recent),
            "server {id} does not serve, although it is synchronized and recent enough"
        );
        if was_serving && leader.is_some() {
            let is_rejected = matches!(
                t.leader_message(),
                Some(PeerMsg::StreamRejected { stream, began }) if Some(*stream) == t.periods()[0]
                    && (*began <= zab.storage().current_epoch || !t.config().hold_connections)
            );
            let must_restart = is_rejected || t.skips_transactions();
            ensure!(
                UNINTERRUPTED,
                must_restart || !t.changes_period(),
                "server {id} starts a new stream, although nothing has interrupted its service"
            );
            ensure!(
                SYNCHRONIZED,
                !must_restart || t.changes_period(),
                "server {id} keeps its stream, although it cannot know the outcome of its writes"
            );
        }
        Ok(())
    }
}

/// Checks that a server obeys the restriction of a migration.
pub fn check_leadership(t: &Transition<'_>, restriction: &mut Restriction) -> Verdict {
    if let Input::Restrict(new) = t.input {
        *restriction = *new;
    }
    let id = t.id;
    let obeys = match restriction {
        Restriction::None => true,
        Restriction::Pauses => t.proposals().all(|it| it.txn.cxid <= 0),
        Restriction::Declines => !t.leads(t.after),
    };
    ensure!(
        SYNCHRONIZED,
        obeys,
        "server {id} ignores the restriction {restriction:?}"
    );
    Ok(())
}
