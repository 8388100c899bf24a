//! Another leader, because an operator asks for one: who may ask, who can take over, and who leaves leading to it.
//!
//! Spec: `spec/5-service.md`, "Another leader". The leader judges the request among the writes, and gives up when its transaction is
//! committed.
//! If a server is named, the leader has asked the other voters before that to leave leading to it, too. Then there is an election like any
//! other. What this must never do: keep servers from standing for election for longer than a few ticks, or decide more than who stands.
//!
//! Departs from ZooKeeper: D88 in `spec/deviations.toml`.

use crate::reconfig::{self, EnsembleStatus};
use crate::requests::prepare::{self, Asker};
use crate::{Env, PeerMsg, Rank, Service};
use types::quorum::ServerSet;
use types::{Epoch, ServerId, Zxid};
use znode::{CONFIG, ErrorCode, Perms, Tree};

/// For how many session ticks a server leaves leading to others, unless there is another leader before: many times as long as an election
/// takes. Whoever was to take over may have stopped.
const PATIENCE: u8 = 10;

/// It is agreed that this leader gives up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Resignation {
    /// As soon as this is committed.
    pub at: Zxid,
    /// The voters that are to leave leading to somebody else, beside this leader.
    pub others: ServerSet,
}

/// A server leaves leading to others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Aside {
    /// Until there is a leader of a later epoch,
    epoch: Epoch,
    /// or so many session ticks have passed.
    ticks: u8,
}

impl Aside {
    fn since(epoch: Epoch) -> Self {
        let ticks = PATIENCE;
        Self { epoch, ticks }
    }
}

/// Whether another server, `to` or any, can take over from this leader now; and which voters are to leave that to it. Who may replace the
/// members of the ensemble may ask.
pub(crate) fn judge(
    tree: &Tree,
    asker: Asker,
    ensemble: EnsembleStatus,
    to: Option<ServerId>,
) -> Result<ServerSet, ErrorCode> {
    let Some(configured) = &asker.config.members else {
        return Err(ErrorCode::Unimplemented); // This server stands alone.
    };
    let node = tree.node(CONFIG).ok_or(ErrorCode::NoNode)?;
    prepare::permit(&node, Perms::WRITE, asker)?;
    if ensemble.is_changing {
        return Err(ErrorCode::ReconfigInProgress);
    }
    let agreed = reconfig::agreed(tree);
    let members = agreed.as_ref().unwrap_or(configured).membership();
    let others = members.voters.difference(&ServerSet::of(asker.config.sid));
    let able = others.intersection(&ensemble.synchronized);
    match to {
        Some(to) if !others.contains(to) => Err(ErrorCode::BadArguments),
        Some(to) if able.contains(to) => Ok(others.difference(&ServerSet::of(to))),
        None if !able.is_empty() => Ok(ServerSet::EMPTY),
        Some(_) | None => Err(ErrorCode::NewConfigNoQuorum),
    }
}

impl Service {
    /// Whether this server has been asked to leave leading to others.
    pub(crate) fn is_aside(&self) -> bool {
        self.aside.is_some()
    }

    /// Asks those to leave leading to somebody else who are to, if the transaction that is proposed makes this leader give up.
    pub(crate) fn announce_resignation(&self, env: &mut Env, proposed: Zxid) {
        if let Some(resignation) = self.resignation_at(proposed) {
            let epoch = proposed.epoch();
            for other in resignation.others.iter() {
                env.tell_peer(other, PeerMsg::DeclineLeadership { epoch });
            }
        }
    }

    /// Gives up if that was agreed on with the transaction that is committed.
    pub(crate) fn resign(&mut self, committed: Zxid) {
        if self.resignation_at(committed).is_some() {
            self.aside = Some(Aside::since(committed.epoch()));
        }
    }

    fn resignation_at(&self, zxid: Zxid) -> Option<Resignation> {
        match &self.period.as_ref()?.rank {
            Rank::Leader(leading) => leading.resignation.filter(|resigns| resigns.at == zxid),
            Rank::Learner { .. } => None,
        }
    }

    /// The leader of this epoch will give up, and names somebody else.
    pub(crate) fn on_stand_aside(&mut self, from: ServerId, epoch: Epoch) {
        if let Some(Rank::Learner { leader, .. }) = self.period.as_ref().map(|period| &period.rank)
            && *leader == from
        {
            self.aside = Some(Aside::since(epoch));
        }
    }

    /// There is a leader of this epoch.
    pub(crate) fn end_aside_before(&mut self, epoch: Epoch) {
        self.aside = self.aside.filter(|aside| epoch <= aside.epoch);
    }

    /// A session tick has passed.
    pub(crate) fn on_tick_aside(&mut self) {
        self.aside = self.aside.and_then(|aside| {
            let ticks = aside.ticks.checked_sub(1).filter(|ticks| *ticks > 0)?;
            Some(Aside { ticks, ..aside })
        });
    }
}
