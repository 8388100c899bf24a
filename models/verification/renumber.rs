//! Renumbering of epochs and removal of a common prefix, which make the unbounded model finite.
//!
//! The handlers only compare epochs with each other, and never read transactions far behind the end
//! of a history. A state therefore behaves like its renumbered copy, provided that the renumbering
//! preserves the order of all epochs and zxids and is applied to all of them. A test compares the
//! steps of both states.
//!
//! Spec: `spec/12-unbounded-model.md`.

use super::invariants::{Record, Recorded};
use std::sync::Arc;
use types::persistent::Vector;
use types::{Epoch, Round, Zxid};
use zab::{
    Broadcast, Diverged, Divergence, Election, Entry, EpochRecord, Follower, History, Leader,
    Lineage, Message, Notification, PeerState, Report, Role, Snapshot, Stage, State, StateSummary,
    Storage, Vote,
};
use zab::{Difference, DurableMark, lineage::Reason};

/// An order-preserving mapping of epochs, and a prefix to remove from all histories.
#[derive(Clone, Copy, Debug)]
pub struct Renumbering<F, G> {
    /// The last zxid of the prefix that is removed.
    pub cut: Zxid,
    /// Maps an epoch to its new number.
    pub epoch: F,
    /// Maps an accepted epoch to its new number. If `epoch` does not retain that epoch, this may
    /// round it down to one that is retained.
    pub promised: G,
}

impl<F: Fn(Epoch) -> Epoch, G: Fn(Epoch) -> Epoch> Renumbering<F, G> {
    fn epoch(&self, epoch: Epoch) -> Epoch {
        (self.epoch)(epoch)
    }

    fn promised(&self, epoch: Epoch) -> Epoch {
        (self.promised)(epoch)
    }

    /// Returns the new value of a zxid. Every zxid in the removed prefix becomes zero.
    pub fn zxid(&self, zxid: Zxid) -> Zxid {
        match zxid {
            Zxid(u64::MAX) => zxid, // A sentinel, not a transaction.
            _ if zxid <= self.cut => Zxid::ZERO,
            _ => {
                let is_in_prefix_epoch = zxid.epoch() == self.cut.epoch();
                let before = if is_in_prefix_epoch {
                    self.cut.counter()
                } else {
                    0
                };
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

    /// Renumbers a server's own lineage, which includes its current epoch.
    fn lineage(&self, lineage: &Lineage) -> Lineage {
        let records = lineage.records();
        let renumbered = records.iter().enumerate().filter_map(|(index, record)| {
            let after = self.zxid(record.after);
            let end = records.get(index + 1).map(|next| self.zxid(next.after));
            // An epoch whose transactions are all removed is dropped.
            end.is_none_or(|end| after < end).then(|| EpochRecord {
                epoch: self.epoch(record.epoch),
                after,
                ..*record
            })
        });
        Lineage::of(renumbered.collect())
    }

    /// Renumbers the lineage that a server reports for a history that ends at `last`.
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

    /// Renumbers a snapshot that is followed by the transactions `later`. The last reconfiguration
    /// in the removed prefix stays in the snapshot, because it defines the membership.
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
            // Only a mutant creates such a history, for example with a duplicate entry.
            let mut history = History::from_snapshot(snapshot);
            let entries = entries.into_iter();
            entries.for_each(|entry| history.append_unchecked(entry));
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
            Stage::Broadcast(broadcast) => Stage::Broadcast(Broadcast {
                epoch: self.epoch(broadcast.epoch),
                initial: self.zxid(broadcast.initial),
                acked: broadcast
                    .acked
                    .iter()
                    .map(|(peer, zxid)| (*peer, self.zxid(*zxid)))
                    .collect(),
                recovering: broadcast
                    .recovering
                    .iter()
                    .map(|(peer, mark)| (*peer, self.zxid(*mark)))
                    .collect(),
                ..broadcast.clone()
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

/// A value that contains epochs or zxids.
pub trait Renumber {
    /// The type of the renumbered value.
    type Output;

    /// Returns a copy in which all epochs and zxids are renumbered.
    fn renumbered(
        &self,
        to: &Renumbering<impl Fn(Epoch) -> Epoch, impl Fn(Epoch) -> Epoch>,
    ) -> Self::Output;
}

impl<P: Recorded> Renumber for Storage<P> {
    type Output = Self;

    fn renumbered(
        &self,
        to: &Renumbering<impl Fn(Epoch) -> Epoch, impl Fn(Epoch) -> Epoch>,
    ) -> Self {
        Self {
            accepted_epoch: to.promised(self.accepted_epoch),
            current_epoch: to.epoch(self.current_epoch),
            history: to.history(&self.history),
            lineage: to.lineage(&self.lineage),
            ..*self
        }
    }
}

impl<P: Recorded> Renumber for State<P> {
    type Output = Self;

    fn renumbered(
        &self,
        to: &Renumbering<impl Fn(Epoch) -> Epoch, impl Fn(Epoch) -> Epoch>,
    ) -> Self {
        let diverged = self.diverged.iter().map(|(peer, diverged)| {
            let diverged = Diverged {
                divergence: to.divergence(diverged.divergence),
                summary: to.summary(diverged.summary),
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
}

impl<P: Recorded> Renumber for Message<P> {
    /// `None` if the message carries a transaction of the removed prefix, which its recipient has.
    type Output = Option<Self>;

    fn renumbered(
        &self,
        to: &Renumbering<impl Fn(Epoch) -> Epoch, impl Fn(Epoch) -> Epoch>,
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
            Self::FollowerInfo(m) => Self::FollowerInfo(zab::FollowerInfo {
                accepted_epoch: to.promised(m.accepted_epoch),
            }),
            Self::Reject(m) => Self::Reject(zab::Rejection {
                epoch: to.epoch(m.epoch),
                current_epoch: to.epoch(m.current_epoch),
                last_zxid: to.zxid(m.last_zxid),
                divergence: to.divergence(m.divergence),
            }),
            Self::NewEpoch(m) => Self::NewEpoch(zab::NewEpoch {
                epoch: to.epoch(m.epoch),
                id: m.id,
                current_epoch: to.epoch(m.current_epoch),
                last_zxid: to.zxid(m.last_zxid),
                lineage: to.known_lineage(&m.lineage, m.last_zxid),
            }),
            Self::AckEpoch(m) => Self::AckEpoch(zab::AckEpoch {
                epoch: to.epoch(m.epoch),
                current_epoch: to.epoch(m.current_epoch),
                last_zxid: to.zxid(m.last_zxid),
                lineage: to.known_lineage(&m.lineage, m.last_zxid),
                newer: to.newer(m.newer.as_deref()),
                ..*m
            }),
            Self::Sync(m) => Self::Sync(zab::SyncStep {
                epoch: to.epoch(m.epoch),
                step: to.difference(&m.step),
                lineage: to.lineage(&m.lineage),
            }),
            Self::NewLeader(m) => Self::NewLeader(zab::NewLeader {
                epoch: to.epoch(m.epoch),
                last_zxid: to.zxid(m.last_zxid),
                lineage: to.lineage(&m.lineage),
                counts: m.counts,
            }),
            Self::Propose(m) => Self::Propose(zab::Proposal {
                epoch: to.epoch(m.epoch),
                after: to.zxid(m.after),
                entry: to.entry(&m.entry)?,
            }),
            Self::Ack(m) => Self::Ack(zab::Ack {
                epoch: to.epoch(m.epoch),
                zxid: to.zxid(m.zxid),
            }),
            Self::Commit(m) => Self::Commit(zab::Commit {
                epoch: to.epoch(m.epoch),
                zxid: to.zxid(m.zxid),
                counts: m.counts,
            }),
            Self::Inform(m) => Self::Inform(zab::Inform {
                epoch: to.epoch(m.epoch),
                after: to.zxid(m.after),
                entry: to.entry(&m.entry)?,
            }),
        })
    }
}

impl<T: Clone> Record<T> {
    /// Returns a renumbered copy that keeps only the epochs for which `known` is true. The other
    /// epochs can no longer affect an invariant.
    pub fn renumbered(
        &self,
        to: &Renumbering<impl Fn(Epoch) -> Epoch, impl Fn(Epoch) -> Epoch>,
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
