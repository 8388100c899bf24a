//! What broken variants decide otherwise in broadcast.

use crate::{Broadcast, DurableMark, Entry, History, Mutant, Out, Payload, State, Zab};
use std::borrow::Cow;
use types::{Epoch, ServerId, Zxid};

impl<P: Payload> Zab<P> {
    /// The leader has proposed a transaction of a client.
    pub(crate) fn variant_proposed(&self, s: &mut Cow<State<P>>, o: &mut Out<P>) {
        if self.config.variant == Mutant::ActivatedWhenProposed
            && self.voter_config(s).next.is_some()
            && let Some(txn) = P::activation()
        {
            self.propose(s.to_mut(), txn, o);
        }
    }

    /// Whether a proposal is taken out of order.
    pub(crate) fn variant_takes_proposal(
        &self,
        s: &mut Cow<State<P>>,
        peer: ServerId,
        epoch: Epoch,
        entry: &Entry<P::Txn>,
        o: &mut Out<P>,
    ) -> bool {
        let known = || s.storage.history.entries().contains(entry);
        let takes = match self.config.variant {
            Mutant::StaleProposalAccepted => epoch < s.storage.current_epoch && !known(),
            Mutant::ProposalTwice => self.is_synchronized(s, peer, epoch) && known(),
            _ => false,
        };
        if takes {
            let s = s.to_mut();
            s.storage.history.append_out_of_order(entry.clone());
            self.save(s, o);
        }
        takes
    }

    /// Whether a proposal follows the last one.
    pub(crate) fn variant_follows(&self, follows: bool) -> bool {
        follows || self.config.variant == Mutant::GapAccepted
    }

    /// The zxid of a proposal.
    pub(crate) fn variant_zxid(&self, zxid: Zxid, last: Zxid) -> Zxid {
        match self.config.variant {
            Mutant::FollowerAssignsZxids => Zxid::new(zxid.epoch(), last.counter() + 1),
            _ => zxid,
        }
    }

    /// A follower has appended a proposal; that is not durable yet.
    pub(crate) fn variant_took_proposal(&self, me: ServerId, s: &mut State<P>, o: &mut Out<P>) {
        match self.config.variant {
            Mutant::DeliverProposal => s.committed = s.storage.history.last_zxid(),
            Mutant::AckBeforeSaved | Mutant::DurableMarkNotReset => self.send_status(me, s, o),
            _ => {}
        }
    }

    /// What a learner acknowledges.
    pub(crate) fn variant_acknowledged(&self, zxid: Option<Zxid>, s: &State<P>) -> Option<Zxid> {
        let durable = s.durable.last_zxid;
        match self.config.variant {
            Mutant::AckBeforeSaved | Mutant::SaveAtUpToDate => Some(s.storage.history.last_zxid()),
            Mutant::AckBeforeEpoch if durable > Zxid::ZERO => Some(durable),
            Mutant::DurableMarkNotReset => zxid.map(|mark| {
                // What has taken the place of a transaction that was cut counts as durable.
                let history = &s.storage.history;
                let next = history.after(mark).next().map(|entry| entry.zxid);
                let is_cut = !history.covers(mark);
                next.filter(|_| is_cut)
                    .unwrap_or(mark.min(history.last_zxid()))
            }),
            Mutant::CurrentAtUpToDate => Some(durable),
            _ => zxid,
        }
    }

    /// Whether what a learner acknowledges is about another epoch than the leader's.
    pub(crate) fn variant_other_term(&self, other: bool, epoch: Epoch, ours: Epoch) -> bool {
        other && !(self.config.variant == Mutant::StaleAckCounts && epoch < ours)
    }

    /// What is known to be durable after a save.
    pub(crate) fn variant_mark(&self, mark: DurableMark, before: DurableMark) -> DurableMark {
        match self.config.variant {
            Mutant::DurableMarkNotReset => DurableMark {
                last_zxid: mark.last_zxid.max(before.last_zxid),
                ..mark
            },
            _ => mark,
        }
    }

    /// Whether what a learner acknowledges is in the leader's history.
    pub(crate) fn variant_known(&self, known: bool, history: &History<P>, zxid: Zxid) -> bool {
        self.variant_holds(known, history, zxid) || self.config.variant == Mutant::NoTrunc
    }

    /// Whether a learner that is synchronized late is sent the proposals before.
    pub(crate) fn variant_repeats(&self, repeats: bool) -> bool {
        repeats && self.config.variant != Mutant::LateJoinerNotCaughtUp
    }

    /// What a learner that is synchronized late is told to be committed.
    pub(crate) fn variant_told(&self, committed: Zxid, initial: Zxid) -> Zxid {
        match self.config.variant {
            Mutant::LateJoinerStaleCommit => initial,
            _ => committed,
        }
    }

    /// What the leader takes for committed.
    pub(crate) fn variant_committed(
        &self,
        committed: Option<Zxid>,
        s: &State<P>,
        epoch: &Broadcast,
    ) -> Option<Zxid> {
        match self.config.variant {
            Mutant::CommitWithoutQuorum if epoch.established => Some(s.storage.history.last_zxid()),
            Mutant::ServeBeforeQuorum if !epoch.established => Some(epoch.initial),
            _ => committed,
        }
    }

    /// What a learner delivers when it is told that everything up to `told` is committed.
    pub(crate) fn variant_delivered(&self, held: Zxid, told: Zxid, s: &State<P>) -> Zxid {
        match self.config.variant {
            Mutant::CommitUnheld => told,
            Mutant::ServeUndelivered if !s.serving() => s.committed,
            _ => held,
        }
    }

    /// A learner has been told that it is up to date, for the first time or again.
    pub(crate) fn variant_up_to_date(&self, s: &mut State<P>, was_serving: bool, o: &mut Out<P>) {
        match self.config.variant {
            Mutant::SaveAtUpToDate if !was_serving => self.save(s, o),
            Mutant::CurrentAtUpToDate => self.save(s, o),
            _ => {}
        }
    }
}
