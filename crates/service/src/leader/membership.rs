//! The leader's work on the member list: delaying a reconfiguration until the new voters are ready,
//! proposing the list that the configuration files request, and keeping `/zookeeper/config` up to
//! date.
//!
//! A proposed membership cannot be withdrawn, and a disk that has just begun to hang still looks
//! healthy. The leader therefore first proposes a no-op, the *probe*. A server is ready only if it
//! has acknowledged the probe.
//!
//! Spec: `spec/extensions/reconfiguration.md`. Deviations from ZooKeeper: D125 in
//! `spec/deviations.toml`.

use super::state::{Delayed, LeaderState, Queued};
use crate::Config;
use crate::reconfig::{self, EnsembleStatus};
use crate::requests::classify::Write;
use crate::requests::prepare::Requester;
use keepright_data::members::Moves;
use keepright_data::znode::{CONFIG, Data, TxnBody};
use keepright_types::quorum::ServerSet;
use keepright_types::{ServerId, Zxid};
use keepright_zab::Readiness;

/// The number of session ticks for which a reconfiguration may wait. Two are at most one tickTime,
/// so the client gets a response before the shortest default session times out.
const MAX_DELAY_TICKS: u8 = 2;

impl Delayed {
    /// Returns whether `leader` must now accept or reject the request.
    fn is_over(&self, leader: ServerId, mut ensemble: EnsembleStatus) -> bool {
        if ensemble.readiness(leader, &self.next) == Readiness::Ready {
            // An added voter that is not in contact may have been started a moment ago. If it does
            // not appear in time, the request succeeds without it.
            let absent = self.added.difference(&ensemble.synchronized);
            ensemble.catching_up = ensemble.catching_up.union(&absent);
        }
        self.ticks_left == 0 || ensemble.readiness(leader, &self.next) != Readiness::CatchingUp
    }

    /// Counts a session tick.
    pub(super) fn on_tick(&mut self) {
        self.ticks_left = self.ticks_left.saturating_sub(1);
    }
}

impl LeaderState {
    /// Returns the zxid of the probe for which a reconfiguration is waiting.
    pub(crate) fn probe(&self) -> Option<Zxid> {
        Some(self.delayed.as_ref()?.probe)
    }

    /// Removes the next item that may become the transaction `zxid`.
    pub(super) fn next_item(
        &mut self,
        config: &Config,
        zxid: Zxid,
        ensemble: &dyn Fn() -> EnsembleStatus,
        moves: &Moves,
    ) -> Option<Queued> {
        let is_over = |delayed: &mut Delayed| delayed.is_over(config.sid, ensemble());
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
                (None, Write::Reconfigure(request)) => {
                    let requester = Requester {
                        session,
                        auth: &write.auth,
                        is_local: write.is_local,
                        config,
                    };
                    let next =
                        reconfig::validate(&self.tree, requester, ensemble(), moves, request);
                    let (Ok(next), Ok(())) = (next, reconfig::permit(&self.tree, requester)) else {
                        return Some(item);
                    };
                    let unlisted = ensemble().unlisted;
                    let now = reconfig::current(config, &self.tree, moves, unlisted.as_ref());
                    let voters =
                        now.map_or(ServerSet::EMPTY, |now| now.membership().voters.clone());
                    self.delayed = Some(Delayed {
                        added: next.membership().voters.difference(&voters),
                        next: next.membership().clone(),
                        probe: zxid,
                        session,
                        writes: [item].into_iter().collect(),
                        ticks_left: MAX_DELAY_TICKS,
                    });
                    return Some(Queued::Probe);
                }
                _ => return Some(item),
            }
        }
    }

    /// Returns the transaction that proposes the list in the configuration file, if that is due.
    pub(super) fn propose_file(
        &mut self,
        config: &Config,
        zxid: Zxid,
        ensemble: &dyn Fn() -> EnsembleStatus,
        moves: &Moves,
    ) -> Option<TxnBody> {
        if !std::mem::take(&mut self.is_file_due) || self.delayed.is_some() {
            return None;
        }
        let next = reconfig::requested(config, &self.tree, moves, &ensemble())?;
        Some(reconfig::proposal(next, zxid))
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
        let ensemble = ensemble();
        let members = reconfig::current(config, &self.tree, moves, ensemble.unlisted.as_ref())?;
        if let Some(agreed) = reconfig::agreed(&self.tree) {
            return (members != agreed && !ensemble.is_changing)
                .then(|| reconfig::proposal(members, zxid));
        }
        let text = |zxid| Data::from(members.shown_at(zxid).into_bytes());
        let shown = self.tree.node(CONFIG)?;
        // ZooKeeper sets the znode without a transaction, so the other servers may have another list.
        let is_replicated = shown.mzxid > Zxid::ZERO;
        (!is_replicated || reconfig::published(&self.tree) != Some(&text(shown.mzxid))).then(|| {
            TxnBody::SetData {
                path: CONFIG.to_owned(),
                data: text(zxid),
                // ZooKeeper gives this znode the version -1.
                version: -1,
            }
        })
    }
}
