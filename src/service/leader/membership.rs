//! The leader's work on the member list: delaying a reconfiguration until the new voters have caught
//! up, and keeping `/zookeeper/config` up to date.
//!
//! Spec: `spec/9-reconfiguration.md`. Deviations from ZooKeeper: D125 in `spec/deviations.toml`.

use super::{LeaderState, Queued};
use crate::Config;
use crate::reconfig::{self, EnsembleStatus};
use crate::requests::classify::Write;
use members::Moves;
use types::Zxid;
use types::persistent::Vector;
use types::quorum::Membership;
use zab::Readiness;
use znode::{CONFIG, Data, SessionId, TxnBody};

/// The number of session ticks for which a reconfiguration may wait. Two are at most one tickTime,
/// so the client gets a response before the shortest default session times out.
const MAX_DELAY_TICKS: u8 = 2;

/// A reconfiguration request that waits for servers that are catching up.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Delayed {
    /// The requested membership.
    next: Membership,
    session: SessionId,
    /// The request and the later writes of its session, which must not overtake it.
    writes: Vector<Queued>,
    ticks_left: u8,
}

impl Delayed {
    /// Counts a session tick.
    pub(super) fn on_tick(&mut self) {
        self.ticks_left = self.ticks_left.saturating_sub(1);
    }
}

impl LeaderState {
    /// Removes the next item that may become a transaction now.
    pub(super) fn next_item(
        &mut self,
        config: &Config,
        ensemble: &dyn Fn() -> EnsembleStatus,
        moves: &Moves,
    ) -> Option<Queued> {
        let must_wait =
            |next: &Membership| ensemble().readiness(config.sid, next) == Readiness::CatchingUp;
        let is_over = |delayed: &mut Delayed| delayed.ticks_left == 0 || !must_wait(&delayed.next);
        if let Some(Delayed { mut writes, .. }) = self.delayed.take_if(is_over) {
            let request = writes.pop_front();
            self.waiting.put_back(writes.iter().cloned());
            return request;
        }
        loop {
            let item = self.waiting.next()?;
            let Queued::Submitted { write, .. } = &item else {
                return Some(item);
            };
            let session = write.session;
            match (&mut self.delayed, &write.write) {
                (Some(delayed), _) if delayed.session == session => delayed.writes.push_back(item),
                (None, Write::Reconfigure(requested)) if config.reconfig => {
                    let now = reconfig::current(config, &self.tree, moves);
                    let next = now.and_then(|now| reconfig::requested(&now, requested).ok());
                    let Some(next) = next.filter(|next| must_wait(next.membership())) else {
                        return Some(item);
                    };
                    self.delayed = Some(Delayed {
                        next: next.membership().clone(),
                        session,
                        writes: [item].into_iter().collect(),
                        ticks_left: MAX_DELAY_TICKS,
                    });
                }
                _ => return Some(item),
            }
        }
    }

    /// Returns the transaction that writes the current member list to `/zookeeper/config`, from
    /// which clients read it. Returns `None` if the znode is up to date or cannot be changed now.
    pub(super) fn update_members(
        &self,
        config: &Config,
        zxid: Zxid,
        ensemble: &dyn Fn() -> EnsembleStatus,
        moves: &Moves,
    ) -> Option<TxnBody> {
        let members = reconfig::current(config, &self.tree, moves)?;
        if let Some(agreed) = reconfig::agreed(&self.tree) {
            return (members != agreed && !ensemble().is_changing)
                .then(|| reconfig::proposal(members, zxid));
        }
        let text = |zxid| Data::from(members.shown_at(zxid).into_bytes());
        let shown = self.tree.node(CONFIG)?;
        (shown.data != (&text(shown.mzxid)).into()).then(|| TxnBody::SetData {
            path: CONFIG.to_owned(),
            data: text(zxid),
            // ZooKeeper gives this znode the version -1.
            version: -1,
        })
    }
}
