//! The same state with other numbers: epochs called otherwise, and a beginning that all histories have left out.
//!
//! Spec: `spec/12-unbounded-model.md`. No handler asks more of an epoch than whether it is before another one, and none looks at what is
//! far behind. So a state and the same with other numbers have the same future. What it must never do: change the order of two
//! numbers, or leave one unchanged inside (a test compares the steps of both).

use super::invariants::{Record, Recorded};
use crate::{
    Broadcast, Diverged, Divergence, Election, Entry, EpochRecord, Follower, History, Leader,
    Lineage, Message, Notification, PeerState, Report, Role, Snapshot, Stage, State, StateSummary,
    Storage, Vote,
};
use crate::{Difference, DurableMark, lineage::Reason};
use std::sync::Arc;
use types::persistent::Vector;
use types::{Epoch, Round, Zxid};

/// Other names for epochs, in the same order, and the last transaction of the beginning that is left out.
#[derive(Clone, Copy, Debug)]
pub struct Numbers<F, G> {
    pub cut: Zxid,
    pub epoch: F,
    /// The same for an epoch that a server has promised: nothing else may be left of it.
    pub promised: G,
}

impl<F: Fn(Epoch) -> Epoch, G: Fn(Epoch) -> Epoch> Numbers<F, G> {
    fn epoch(&self, epoch: Epoch) -> Epoch {
        (self.epoch)(epoch)
    }

    fn promised(&self, epoch: Epoch) -> Epoch {
        (self.promised)(epoch)
    }

    /// What is left out has no zxid any more: all that is at or before its end is "nothing".
    pub fn zxid(&self, zxid: Zxid) -> Zxid {
        match zxid {
            Zxid(u64::MAX) => zxid, // No transaction, but a mark.
            _ if zxid <= self.cut => Zxid::ZERO,
            _ => {
                let is_cut = zxid.epoch() == self.cut.epoch();
                let before = if is_cut { self.cut.counter() } else { 0 };
                Zxid::new(self.epoch(zxid.epoch()), zxid.counter() - before)
            }
        }
    }

    fn entry<T: Clone>(&self, entry: &Entry<T>) -> Option<Entry<T>> {
        (entry.zxid > self.cut).then(|| Entry {
            zxid: self.zxid(entry.zxid),
            txn: entry.txn.clone(),
        })
    }

    fn entries<T: Clone>(&self, entries: &[Entry<T>]) -> Vec<Entry<T>> {
        entries
            .iter()
            .filter_map(|entry| self.entry(entry))
            .collect()
    }

    fn round(&self, round: Round) -> Round {
        Round {
            epoch: self.promised(round.epoch),
            ..round
        }
    }

    fn summary(&self, summary: StateSummary) -> StateSummary {
        StateSummary {
            current_epoch: self.epoch(summary.current_epoch),
            last_zxid: self.zxid(summary.last_zxid),
        }
    }

    fn mark(&self, mark: DurableMark) -> DurableMark {
        DurableMark {
            accepted_epoch: self.promised(mark.accepted_epoch),
            current_epoch: self.epoch(mark.current_epoch),
            last_zxid: self.zxid(mark.last_zxid),
            ..mark
        }
    }

    /// The lineage of a server, with its current epoch.
    fn lineage(&self, lineage: &Lineage) -> Lineage {
        let terms = lineage.records();
        let renumbered = terms.iter().enumerate().filter_map(|(place, term)| {
            let after = self.zxid(term.after);
            let end = terms.get(place + 1).map(|next| self.zxid(next.after));
            // Nothing is left of the others.
            end.is_none_or(|end| after < end).then(|| EpochRecord {
                epoch: self.epoch(term.epoch),
                after,
                ..*term
            })
        });
        Lineage::of(renumbered.collect())
    }

    /// The lineage of a history that ends at `last`, as it is told to others.
    fn known_lineage(&self, lineage: &Lineage, last: Zxid) -> Lineage {
        self.lineage(&lineage.up_to(last)).up_to(self.zxid(last))
    }

    fn divergence(&self, divergence: Divergence) -> Divergence {
        Divergence {
            reason: match divergence.reason {
                Reason::DuplicateEpoch(epoch) => Reason::DuplicateEpoch(self.epoch(epoch)),
                Reason::Committed(zxid) => Reason::Committed(self.zxid(zxid)),
                apart @ Reason::DisjointQuorums(..) => apart,
            },
            common: self.zxid(divergence.common),
            last: self.zxid(divergence.last),
            other: self.zxid(divergence.other),
        }
    }

    fn vote(&self, vote: Vote) -> Vote {
        Vote {
            current_epoch: self.epoch(vote.current_epoch),
            last_zxid: self.zxid(vote.last_zxid),
            change: self.zxid(vote.change),
            ..vote
        }
    }

    /// A snapshot, with the transactions that follow it. Of what is left out one thing stays, in the snapshot: the last change of the members.
    fn snapshot<'a, P: Recorded>(
        &self,
        snapshot: &'a Snapshot<P::Snapshot>,
        later: impl Iterator<Item = &'a Entry<P::Txn>>,
    ) -> Arc<Snapshot<P::Snapshot>> {
        let left_out = snapshot.state.iter().chain(later);
        let is_change =
            |entry: &&Entry<_>| entry.zxid <= self.cut && P::change(&entry.txn).is_some();
        let changes: Vec<_> = left_out.filter(is_change).collect();
        let last = changes.rchunks(2).take(1).flatten().map(|entry| Entry {
            zxid: Zxid::ZERO,
            txn: entry.txn.clone(),
        });
        let state = snapshot.state.iter().filter_map(|entry| self.entry(entry));
        Arc::new(Snapshot {
            zxid: self.zxid(snapshot.zxid),
            state: last.chain(state).collect(),
        })
    }

    fn history<P: Recorded>(&self, history: &History<P>) -> History<P> {
        let entries = history.entries().iter();
        let entries: Vector<_> = entries.filter_map(|entry| self.entry(entry)).collect();
        let snapshot = history.snapshot();
        let later = history.entries().iter();
        let later = later.filter(|entry| entry.zxid > snapshot.zxid);
        let snapshot = self.snapshot::<P>(snapshot, later);
        let start = self.zxid(history.start());
        History::from_parts(start, entries.clone(), Arc::clone(&snapshot)).unwrap_or_else(|| {
            // Of a broken variant, which has something twice.
            let mut history = History::from_snapshot(snapshot);
            let entries = entries.into_iter();
            entries.for_each(|entry| history.append_out_of_order(entry));
            history
        })
    }

    fn difference<P: Recorded>(&self, step: &Difference<P>) -> Difference<P> {
        match step {
            Difference::Diff { after, entries } => Difference::Diff {
                after: self.zxid(*after),
                entries: self.entries(entries),
            },
            Difference::Trunc { from, to } => Difference::Trunc {
                from: self.zxid(*from),
                to: self.zxid(*to),
            },
            Difference::Snap { snapshot, entries } => Difference::Snap {
                snapshot: self.snapshot::<P>(snapshot, entries.iter()),
                entries: self.entries(entries),
            },
        }
    }

    fn newer<P: Recorded>(&self, newer: Option<&Difference<P>>) -> Option<Box<Difference<P>>> {
        newer.map(|step| Box::new(self.difference(step)))
    }

    fn report<P: Recorded>(&self, report: &Report<P>) -> Report<P> {
        Report {
            current_epoch: self.epoch(report.current_epoch),
            last_zxid: self.zxid(report.last_zxid),
            lineage: self.known_lineage(&report.lineage, report.last_zxid),
            newer: self.newer(report.newer.as_deref()),
            ..*report
        }
    }

    fn leader<P: Recorded>(&self, leader: &Leader<P>) -> Leader<P> {
        let stage = match &leader.stage {
            Stage::Discovery { highest } => Stage::Discovery {
                highest: self.promised(*highest),
            },
            Stage::NewEpoch { epoch, reports } => Stage::NewEpoch {
                epoch: self.epoch(*epoch),
                reports: reports
                    .iter()
                    .map(|(peer, report)| (*peer, self.report(report)))
                    .collect(),
            },
            Stage::Broadcast(ours) => Stage::Broadcast(Broadcast {
                epoch: self.epoch(ours.epoch),
                initial: self.zxid(ours.initial),
                acked: ours
                    .acked
                    .iter()
                    .map(|(peer, zxid)| (*peer, self.zxid(*zxid)))
                    .collect(),
                recovering: ours
                    .recovering
                    .iter()
                    .map(|(peer, mark)| (*peer, self.zxid(*mark)))
                    .collect(),
                ..ours.clone()
            }),
        };
        Leader {
            round: self.round(leader.round),
            own_summary: self.summary(leader.own_summary),
            own_lineage: self.known_lineage(&leader.own_lineage, leader.own_summary.last_zxid),
            stage,
            ..*leader
        }
    }

    fn role<P: Recorded>(&self, role: &Role<P>) -> Role<P> {
        match role {
            Role::Looking(election) => Role::Looking(Election {
                round: self.round(election.round),
                vote: self.vote(election.vote),
                ..*election
            }),
            Role::Following(follower) => Role::Following(Follower {
                round: self.round(follower.round),
                epoch: follower.epoch.map(|epoch| self.epoch(epoch)),
                leader_summary: self.summary(follower.leader_summary),
                ..*follower
            }),
            Role::Leading(leader) => Role::Leading(self.leader(leader)),
        }
    }
}

impl<P: Recorded> Storage<P> {
    /// The storage with other numbers.
    pub fn renumbered(
        &self,
        to: &Numbers<impl Fn(Epoch) -> Epoch, impl Fn(Epoch) -> Epoch>,
    ) -> Self {
        Self {
            accepted_epoch: to.promised(self.accepted_epoch),
            current_epoch: to.epoch(self.current_epoch),
            history: to.history(&self.history),
            lineage: to.lineage(&self.lineage),
            ..*self
        }
    }

    /// The storage without what no later step reads: once a later epoch is promised, the epochs of which it has no transactions.
    pub fn without_hearsay(mut self) -> Self {
        if self.accepted_epoch > self.current_epoch {
            self.lineage = self.known_lineage();
        }
        self
    }
}

impl<P: Recorded> State<P> {
    /// The state with other numbers.
    pub fn renumbered(
        &self,
        to: &Numbers<impl Fn(Epoch) -> Epoch, impl Fn(Epoch) -> Epoch>,
    ) -> Self {
        let diverged = self.diverged.iter().map(|(peer, diverged)| {
            let diverged = Diverged {
                divergence: to.divergence(diverged.divergence),
                had: to.summary(diverged.had),
                round: to.round(diverged.round),
            };
            (*peer, diverged)
        });
        Self {
            storage: self.storage.renumbered(to),
            durable: to.mark(self.durable),
            pending: self.pending.iter().map(|mark| to.mark(*mark)).collect(),
            committed: to.zxid(self.committed),
            role: to.role(&self.role),
            diverged: diverged.collect(),
            ..*self
        }
    }

    /// What the server does, to be changed.
    pub fn role_mut(&mut self) -> &mut Role<P> {
        &mut self.role
    }

    /// The state in which nothing is kept of what is in the snapshot.
    pub fn compacted(mut self) -> Self {
        let history = &mut self.storage.history;
        let snapshot = history.snapshot().clone();
        let all = snapshot.zxid;
        history.compact(snapshot, 0, all);
        self
    }

    /// The state in which its round is the one with this count in its epoch.
    pub fn with_round_count(mut self, count: u32) -> Self {
        match &mut self.role {
            Role::Looking(Election { round, .. })
            | Role::Following(Follower { round, .. })
            | Role::Leading(Leader { round, .. }) => round.count = count,
        }
        self
    }

    /// The state with [`Storage::without_hearsay`].
    pub fn with_normalized_storage(mut self) -> Self {
        self.storage = self.storage.without_hearsay();
        self
    }

    /// Forgets one of the saves that are pending, which another one repeats.
    pub fn forget_pending(&mut self, place: usize) {
        self.pending.remove(place);
    }

    /// The state without what no later step reads or what may as well be otherwise: how recent a history its leader had, once the epoch has begun.
    pub fn without_hearsay(mut self) -> Self {
        let current = self.storage.current_epoch;
        match &mut self.role {
            Role::Following(follower) if follower.epoch == Some(current) => {
                follower.leader_summary = StateSummary::default();
                follower.promised = true;
            }
            Role::Leading(leader) => {
                if let Stage::Broadcast(_) = leader.stage {
                    leader.own_summary = StateSummary::default();
                    leader.own_lineage = Lineage::default();
                }
            }
            Role::Looking(_) | Role::Following(_) => {}
        }
        self
    }
}

impl<P: Recorded> Message<P> {
    /// The message with other numbers; `None` if it brings what is left out, which its recipient has.
    pub fn renumbered(
        &self,
        to: &Numbers<impl Fn(Epoch) -> Epoch, impl Fn(Epoch) -> Epoch>,
    ) -> Option<Self> {
        Some(match self {
            Self::Notification(n) => Self::Notification(Notification {
                round: to.round(n.round),
                peer_state: match n.peer_state {
                    PeerState::Looking(vote) => PeerState::Looking(to.vote(vote)),
                    PeerState::Asking | PeerState::Following(_) | PeerState::Leading { .. } => {
                        n.peer_state
                    }
                },
            }),
            Self::FollowerInfo(crate::FollowerInfo { accepted_epoch }) => {
                Self::FollowerInfo(crate::FollowerInfo {
                    accepted_epoch: to.promised(*accepted_epoch),
                })
            }
            Self::Reject(crate::Rejection {
                epoch,
                current_epoch,
                last_zxid,
                divergence,
            }) => Self::Reject(crate::Rejection {
                epoch: to.epoch(*epoch),
                current_epoch: to.epoch(*current_epoch),
                last_zxid: to.zxid(*last_zxid),
                divergence: to.divergence(*divergence),
            }),
            Self::NewEpoch(crate::NewEpoch {
                epoch,
                id: name,
                current_epoch,
                last_zxid,
                lineage,
            }) => Self::NewEpoch(crate::NewEpoch {
                epoch: to.epoch(*epoch),
                id: *name,
                current_epoch: to.epoch(*current_epoch),
                last_zxid: to.zxid(*last_zxid),
                lineage: to.known_lineage(lineage, *last_zxid),
            }),
            Self::AckEpoch(crate::AckEpoch {
                epoch,
                current_epoch,
                last_zxid,
                promise,
                lineage,
                disk_state,
                incarnation,
                newer,
            }) => Self::AckEpoch(crate::AckEpoch {
                epoch: to.epoch(*epoch),
                current_epoch: to.epoch(*current_epoch),
                last_zxid: to.zxid(*last_zxid),
                promise: *promise,
                lineage: to.known_lineage(lineage, *last_zxid),
                disk_state: *disk_state,
                incarnation: *incarnation,
                newer: to.newer(newer.as_deref()),
            }),
            Self::Sync(crate::SyncStep {
                epoch,
                step,
                lineage,
            }) => Self::Sync(crate::SyncStep {
                epoch: to.epoch(*epoch),
                step: to.difference(step),
                lineage: to.lineage(lineage),
            }),
            Self::NewLeader(crate::NewLeader {
                epoch,
                last_zxid,
                lineage,
                counts,
            }) => Self::NewLeader(crate::NewLeader {
                epoch: to.epoch(*epoch),
                last_zxid: to.zxid(*last_zxid),
                lineage: to.lineage(lineage),
                counts: *counts,
            }),
            Self::Propose(crate::Proposal {
                epoch,
                after,
                entry,
            }) => Self::Propose(crate::Proposal {
                epoch: to.epoch(*epoch),
                after: to.zxid(*after),
                entry: to.entry(entry)?,
            }),
            Self::Ack(crate::Ack { epoch, zxid }) => Self::Ack(crate::Ack {
                epoch: to.epoch(*epoch),
                zxid: to.zxid(*zxid),
            }),
            Self::Commit(crate::Commit {
                epoch,
                zxid,
                counts,
            }) => Self::Commit(crate::Commit {
                epoch: to.epoch(*epoch),
                zxid: to.zxid(*zxid),
                counts: *counts,
            }),
            Self::Inform(crate::Inform {
                epoch,
                after,
                entry,
            }) => Self::Inform(crate::Inform {
                epoch: to.epoch(*epoch),
                after: to.zxid(*after),
                entry: to.entry(entry)?,
            }),
        })
    }
}

impl<T: Clone> Record<T> {
    /// The record with other numbers, of the epochs that are `known` alone: of the others nothing can come any more.
    pub fn renumbered(
        &self,
        to: &Numbers<impl Fn(Epoch) -> Epoch, impl Fn(Epoch) -> Epoch>,
        known: impl Fn(Epoch) -> bool,
    ) -> Self {
        let leaders = self.leaders.iter().filter(|(epoch, _)| known(*epoch));
        let initial = self.initial.iter().filter(|(epoch, _)| known(*epoch));
        let proposed = self.proposed.iter();
        let proposed = proposed.filter(|entry| known(entry.zxid.epoch()));
        Self {
            leaders: leaders
                .map(|(epoch, set)| (to.epoch(*epoch), *set))
                .collect(),
            initial: initial
                .map(|(epoch, zxid)| (to.epoch(*epoch), to.zxid(*zxid)))
                .collect(),
            proposed: proposed.filter_map(|entry| to.entry(entry)).collect(),
            delivered: to.entries(&self.delivered),
            alone: self.alone.clone(),
            ..*self
        }
    }
}
