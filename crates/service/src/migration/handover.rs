//! Gives the history of a keepright leader to a ZooKeeper server, which can then be elected.
//!
//! 1. The ZooKeeper server joins the leader's epoch. Its promise counts in Zab's discovery.
//! 2. The leader sends its history, and then each committed transaction. An established leader
//!    keeps serving clients during this step, which is the long one.
//! 3. When the server acknowledges NEWLEADER, the leader stops proposing and sends the rest.
//! 4. The leader sends UPTODATE, waits until the server has logged everything, and resigns.
//!
//! The leader sends COMMIT only for the initial history, which must be durable before the epoch.
//! The server applies the rest from its log when it leaves. ZooKeeper 3.8.0 can corrupt its tree if
//! it is still applying commits at that time.
//!
//! Zab never receives an acknowledgement from a ZooKeeper server. A keepright leader therefore
//! commits only with a quorum of keepright servers, and never handles ZooKeeper's requests.
//!
//! The leader does not synchronize a ZooKeeper server that is not a voter, but it keeps that
//! connection open. The server then reports this leader in the election. A voter that holds a
//! proposed member list may need that report before it joins.
//!
//! Spec: `spec/server/migration.md`.

use crate::migration::status::Relation;
use crate::migration::{Host, Input, Link, Output, Packet, Problem, Replay, start_of};
use keepright_types::quorum::ServerSet;
use keepright_types::small::VecMap;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_wire::members::VersionedList;
use keepright_zab::{
    AckEpoch, DiskState, FollowerInfo, History, Lineage, Message, Payload, Role, StateSummary,
};
use std::sync::Arc;

/// The number of polls for which a leader waits for a ZooKeeper server while it cannot serve.
const MAX_WAITING_POLLS: u8 = 4;
/// The number of polls for which a follower may apply commits after UPTODATE. It does not report
/// when it has finished.
const APPLYING_POLLS: u8 = 2;

/// The ZooKeeper servers that are connected to this server's quorum port.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Handover {
    followers: VecMap<ServerId, Follower>,
    /// The connected servers that are not voters. They receive nothing while this server leads.
    pub(crate) non_voters: ServerSet,
    /// The number of consecutive polls at which this leader has waited for a ZooKeeper server.
    waiting_polls: u8,
    must_resign: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Follower {
    /// The follower's accepted epoch, and the leader's epoch from [`Stage::Proposed`] on.
    epoch: Epoch,
    stage: Stage,
    /// The zxid at which the follower's history ends after all packets so far.
    last: Zxid,
    /// Whether the last packet with a transaction was a proposal that is not yet acknowledged.
    owes_ack: bool,
    /// Whether the follower may apply commits only after UPTODATE.
    may_be_applying: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Stage {
    /// The follower has concluded the election before Zab.
    Waiting,
    /// Zab knows the follower's accepted epoch.
    Registered,
    /// The leader has sent LEADERINFO.
    Proposed,
    /// The follower has sent ACKEPOCH.
    Reported,
    /// The leader has sent NEWLEADER.
    Synchronizing,
    /// The follower has acknowledged NEWLEADER.
    Synchronized,
    /// The leader has sent UPTODATE.
    UpToDate,
    /// The follower has acknowledged UPTODATE, this many polls ago.
    Finishing(u8),
}

impl Handover {
    pub(crate) fn servers(&self) -> ServerSet {
        self.reaching(Stage::Waiting)
    }

    /// Returns the relation of the server `id`, if it is connected.
    pub(crate) fn relation(&self, id: ServerId) -> Option<Relation> {
        Some(match self.followers.get(&id)?.stage {
            Stage::Waiting => Relation::Supporter,
            _ => Relation::Follower,
        })
    }

    /// Returns whether the leader must stop proposing, so that a follower can catch up completely.
    pub(crate) fn is_finishing(&self) -> bool {
        !self.reaching(Stage::Synchronized).is_empty()
    }

    /// Returns the followers that have the whole history.
    pub(crate) fn finished(&self) -> ServerSet {
        let finished = self.followers.iter().filter(|(_, it)| it.is_finished());
        finished.map(|(id, _)| *id).collect()
    }

    /// Returns whether the leader must step down now.
    pub(crate) fn take_resignation(&mut self) -> bool {
        std::mem::take(&mut self.must_resign)
    }

    fn reaching(&self, stage: Stage) -> ServerSet {
        let followers = self.followers.iter().filter(|(_, it)| it.stage >= stage);
        followers.map(|(id, _)| *id).collect()
    }

    pub(crate) fn on_packet<P: Payload>(
        &mut self,
        host: &mut impl Host<P>,
        id: ServerId,
        packet: Packet<P>,
    ) {
        match (self.followers.get_mut(&id), packet) {
            // Only a ZooKeeper leader can serve a ZooKeeper observer.
            (None, Packet::Info { is_observer, .. })
                if is_observer || !host.voter_config().votes(id) =>
            {
                self.non_voters.insert(id);
            }
            (None, Packet::Info { accepted_epoch, .. }) => {
                let follower = Follower {
                    epoch: accepted_epoch,
                    stage: Stage::Waiting,
                    last: Zxid::ZERO,
                    owes_ack: false,
                    may_be_applying: false,
                };
                self.followers.insert(id, follower);
            }
            (
                Some(it),
                Packet::AckEpoch {
                    current_epoch,
                    last_zxid,
                },
            ) if it.stage == Stage::Proposed => {
                (it.stage, it.last) = (Stage::Reported, last_zxid);
                self.must_resign |= !it.report(host, id, current_epoch);
            }
            (Some(it), Packet::Ack(zxid)) if it.stage >= Stage::Synchronizing => it.on_ack(zxid),
            _ => {
                host.emit(Output::Warn(Problem::Unexpected(id)));
                self.on_closed(host, id);
            }
        }
    }

    pub(crate) fn on_closed<P: Payload>(&mut self, host: &mut impl Host<P>, id: ServerId) {
        host.emit(Output::Close(Link::Follower(id)));
        self.non_voters.remove(id);
        // A ZooKeeper server cannot join again unless a quorum already follows this leader.
        let was_last = self.followers.remove(&id).is_some() && self.followers.is_empty();
        self.must_resign |= was_last && is_prospective(host);
    }

    /// Limits the time for which a ZooKeeper server can keep this leader from serving. Returns the
    /// followers that have exceeded it.
    pub(crate) fn on_poll<P: Payload>(
        &mut self,
        host: &mut impl Host<P>,
        has_looking_voter: bool,
    ) -> ServerSet {
        for follower in self.followers.values_mut() {
            if let Stage::Finishing(polls) = &mut follower.stage {
                *polls = polls.saturating_add(1);
            }
        }
        let is_deserted = is_prospective(host) && self.followers.is_empty() && has_looking_voter;
        let is_paused = self.is_finishing() && host.state().serving();
        self.waiting_polls = u8::from(is_deserted || is_paused) * (self.waiting_polls + 1);
        if self.waiting_polls < MAX_WAITING_POLLS {
            return ServerSet::EMPTY;
        }
        self.waiting_polls = 0;
        self.must_resign |= is_deserted;
        let late = self.reaching(Stage::Synchronized);
        for id in late.iter() {
            self.on_closed(host, id);
        }
        late
    }

    /// Takes the next steps with each follower. `declines` is whether Zab must not lead, and `list`
    /// is the latest member list.
    pub(crate) fn review<P: Replay>(
        &mut self,
        host: &mut impl Host<P>,
        declines: bool,
        list: Option<&VersionedList>,
    ) {
        for id in self.non_voters.clone().iter() {
            if !host.state().is_leading() || host.voter_config().votes(id) {
                self.on_closed(host, id);
            }
        }
        for id in self.servers().iter() {
            let synchronized = self.reaching(Stage::Synchronized);
            let Some(follower) = self.followers.get_mut(&id) else {
                continue;
            };
            let stays = match host.state().role() {
                Role::Looking => follower.stage == Stage::Waiting && !declines,
                Role::Following(_) => false,
                Role::Leading(_) => follower.advance(host, id, synchronized, list),
            };
            self.must_resign |= stays && follower.is_finished();
            if !stays {
                self.on_closed(host, id);
            }
        }
    }
}

impl Follower {
    fn on_ack(&mut self, zxid: Zxid) {
        match self.stage {
            Stage::Synchronizing if zxid == start_of(self.epoch) => {
                self.stage = Stage::Synchronized
            }
            Stage::UpToDate if zxid == start_of(self.epoch) => self.stage = Stage::Finishing(0),
            // Only releases that apply commits late acknowledge them.
            _ if zxid.epoch() < self.epoch => self.may_be_applying = true,
            _ => self.owes_ack &= zxid != self.last,
        }
    }

    /// Returns whether the follower has the whole history, and can safely leave.
    fn is_finished(&self) -> bool {
        let polls = if self.may_be_applying {
            APPLYING_POLLS
        } else {
            0
        };
        self.stage >= Stage::Finishing(polls) && !self.owes_ack
    }

    /// Sends the packets that the leader's state allows. Returns `false` if the follower cannot
    /// continue.
    fn advance<P: Replay>(
        &mut self,
        host: &mut impl Host<P>,
        id: ServerId,
        synchronized: ServerSet,
        list: Option<&VersionedList>,
    ) -> bool {
        if self.stage == Stage::Waiting {
            self.stage = Stage::Registered;
            let info = FollowerInfo::new(self.epoch);
            host.run(Input::Receive(id, Message::FollowerInfo(info)));
        }
        let state = host.state();
        let durable = host.state().durable();
        let mut packets = Vec::new();
        if self.stage == Stage::Registered {
            let is_ready = |it: &Epoch| *it >= self.epoch && *it == durable.accepted_epoch;
            if let Some(epoch) = state.epoch().filter(is_ready) {
                (self.stage, self.epoch) = (Stage::Proposed, epoch);
                packets.push(Packet::LeaderInfo(epoch));
            }
        } else if state.epoch() != Some(self.epoch) {
            return false;
        } else if let Some(broadcast) = state.broadcast()
            && durable.current_epoch == self.epoch
            && self.stage >= Stage::Reported
        {
            let history = &state.storage().history;
            if self.stage == Stage::Reported {
                packets.push(self.choose_base(history, broadcast.initial));
            } else if self.last < history.start() {
                return false;
            }
            let end = broadcast.initial.max(state.committed());
            for entry in history.after(self.last).take_while(|it| it.zxid <= end) {
                (self.last, self.owes_ack) = (entry.zxid, entry.zxid > broadcast.initial);
                packets.push(Packet::Proposal(entry.clone()));
                packets.extend((!self.owes_ack).then_some(Packet::Commit(entry.zxid)));
            }
            // The follower serves clients after UPTODATE, so a quorum must have all of its history.
            let holders = broadcast.acked.keys().copied().chain([host.id()]);
            let holders = holders.filter(|id| !broadcast.recovering.contains_key(id));
            let holders = synchronized.union(&holders.collect());
            let is_complete = history.last_zxid() <= end && host.voter_config().is_quorum(&holders);
            if self.stage == Stage::Reported {
                self.stage = Stage::Synchronizing;
                // Without a later ACK to wait for, the follower's release remains unknown.
                self.may_be_applying = matches!(packets.last(), Some(Packet::Commit(_)));
                packets.push(Packet::NewLeader(self.epoch, list.cloned()));
            } else if self.stage == Stage::Synchronized && is_complete {
                self.stage = Stage::UpToDate;
                packets.push(Packet::UpToDate);
            }
        }
        for packet in packets {
            host.emit(Output::Send(Link::Follower(id), packet));
        }
        host.state().is_leading()
    }

    /// Returns the DIFF, TRUNC or SNAP after which the follower's history is a prefix of `history`.
    /// `initial` is the last zxid before this epoch.
    fn choose_base<P: Replay>(&mut self, history: &History<P>, initial: Zxid) -> Packet<P> {
        let last = self.last;
        // A ZooKeeper server without transactions in its current epoch may report the start of that
        // epoch. It has nothing to truncate.
        let is_prefix = |common: Zxid| common == last || last.counter() == 0;
        // A TRUNC does not remove a transaction that is in the follower's snapshot (ZOOKEEPER-1549).
        // Like ZooKeeper, this leader sends one only if it has no later snapshot to offer.
        let common = history.floor(last);
        let Some(common) = common.filter(|it| is_prefix(*it) || last > initial) else {
            // The snapshot may be a fuzzy one from ZooKeeper's files. ZooKeeper's own replay can
            // keep the data of a deleted znode, so it must receive an exact one.
            let mut snapshot = history.snapshot().clone();
            let entries = history.after(snapshot.zxid);
            P::roll_forward(&mut snapshot, entries.take_while(|it| it.zxid <= initial));
            self.last = snapshot.zxid;
            return Packet::Snap(Arc::new(snapshot));
        };
        self.last = common;
        if is_prefix(common) {
            Packet::Diff
        } else {
            Packet::Trunc(common)
        }
    }

    /// Passes ACKEPOCH to Zab if its discovery is still running. Returns `false` if the follower is
    /// ahead of this leader, because ZooKeeper's protocol cannot fetch a follower's history.
    fn report<P: Payload>(
        &self,
        host: &mut impl Host<P>,
        id: ServerId,
        current_epoch: Option<Epoch>,
    ) -> bool {
        if host.state().broadcast().is_some() {
            return true;
        }
        let summary = StateSummary {
            current_epoch: current_epoch.unwrap_or_default(),
            last_zxid: self.last,
        };
        if summary > host.state().summary() {
            return false;
        }
        let is_empty = summary == StateSummary::default();
        let report = AckEpoch {
            epoch: self.epoch,
            current_epoch: summary.current_epoch,
            last_zxid: summary.last_zxid,
            promise: current_epoch.is_some(),
            lineage: Lineage::default(),
            disk_state: if is_empty {
                DiskState::New
            } else {
                DiskState::Intact
            },
            incarnation: 0,
            newer: None,
            disk_id: keepright_zab::DiskId::NONE,
        };
        host.run(Input::Receive(id, Message::AckEpoch(report)));
        true
    }
}

/// Returns whether Zab leads, but has not been established.
fn is_prospective<P: Payload>(host: &impl Host<P>) -> bool {
    host.state().is_leading() && !host.state().serving()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ZooKeeper;
    use crate::payload::internal_txn;
    use keepright_wire::znode::TxnBody;

    #[test]
    fn follower_that_has_diverged_within_the_initial_history_gets_a_snapshot() {
        let zxid = |epoch, counter| Zxid::new(Epoch(epoch), counter);
        let initial = zxid(2, 1);
        let mut history = History::<ZooKeeper>::default();
        for at in [zxid(1, 1), initial] {
            history.append(at, Arc::new(internal_txn(0, TxnBody::Error(None))));
        }
        let base = |last| {
            let mut follower = Follower {
                epoch: Epoch(3),
                stage: Stage::Reported,
                last,
                owes_ack: false,
                may_be_applying: false,
            };
            follower.choose_base(&history, initial)
        };
        assert!(matches!(base(zxid(1, 1)), Packet::Diff));
        assert!(matches!(base(zxid(1, 2)), Packet::Snap(it) if it.zxid == initial));
        assert!(matches!(base(zxid(2, 2)), Packet::Trunc(to) if to == initial));
    }
}
