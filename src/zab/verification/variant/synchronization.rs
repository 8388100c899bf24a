//! What broken variants decide otherwise while a learner is synchronized.

use crate::{
    Difference, DurableMark, History, Message, Mutant, Out, Payload, Role, State, Storage, Zab,
    send,
};
use types::{Epoch, ServerId, Zxid};

impl<P: Payload> Zab<P> {
    /// Whether `zxid` is in the leader's history.
    pub(crate) fn variant_holds(&self, holds: bool, history: &History<P>, zxid: Zxid) -> bool {
        holds
            || (self.config.variant == Mutant::DiffWithinRange
                && (history.start()..=history.last_zxid()).contains(&zxid))
    }

    /// The step that a history ending at `last` needs towards the leader's up to `end`.
    pub(crate) fn variant_step(
        &self,
        step: Option<Difference<P>>,
        s: &State<P>,
        last: Zxid,
        end: Zxid,
    ) -> Option<Difference<P>> {
        let history = &s.storage.history;
        let kept = || {
            let kept = history.after(last);
            kept.take_while(|entry| entry.zxid <= end).cloned()
        };
        let entries = match (self.config.variant, step) {
            (Mutant::NoTrunc, Some(Difference::Trunc { .. })) => return None,
            (Mutant::DiffForSnap, Some(Difference::Snap { .. })) => kept().collect(),
            (Mutant::DiffWithinRange, Some(Difference::Trunc { .. }))
                if self.variant_holds(false, history, last) =>
            {
                kept().collect()
            }
            (Mutant::DiffWithHole, Some(Difference::Diff { mut entries, .. })) => {
                let had = s.leading().map(|leader| leader.own_summary.current_epoch);
                entries.retain(|entry| Some(entry.zxid.epoch()) >= had);
                entries
            }
            (_, step) => return step,
        };
        let after = last;
        Some(Difference::Diff { after, entries })
    }

    /// Whether a learner has everything up to the end of the initial history.
    pub(crate) fn variant_complete(&self, complete: bool, s: &State<P>, end: Zxid) -> bool {
        complete || (self.config.variant == Mutant::NoTrunc && s.storage.history.contains(end))
    }

    /// A learner has taken over the epoch; that is not durable yet.
    pub(crate) fn variant_took_over(
        &self,
        leader: ServerId,
        epoch: Epoch,
        zxid: Zxid,
        o: &mut Out<P>,
    ) {
        if self.config.variant == Mutant::AckNewLeaderBeforeSaved {
            send(leader, Message::Ack(crate::Ack { epoch, zxid }), o);
        }
    }

    /// Whether a learner makes what it is synchronized to durable at once.
    pub(crate) fn variant_saves(&self, saves: bool) -> bool {
        saves && self.config.variant != Mutant::SaveAtUpToDate
    }

    /// The storage that is saved.
    pub(crate) fn variant_saved(&self, mut storage: Storage<P>, s: &State<P>) -> Storage<P> {
        let waits = matches!(&s.role, Role::Following(follower) if !follower.serving);
        if self.config.variant == Mutant::CurrentAtUpToDate && waits {
            storage.current_epoch = s.pending.back().unwrap_or(&s.durable).current_epoch;
        }
        storage
    }

    /// The history has taken the place of the old one, which is not durable yet.
    pub(crate) fn variant_replaced(
        &self,
        s: &mut State<P>,
        old: History<P>,
        epoch: Epoch,
        o: &mut Out<P>,
    ) {
        let has_snapshot = s.storage.history.snapshot().zxid > old.snapshot().zxid;
        let (mark, early) = match self.config.variant {
            Mutant::EpochBeforeHistory if s.following().is_some() => {
                let old = Storage {
                    history: old,
                    ..s.storage.clone()
                };
                let early = Storage {
                    current_epoch: epoch,
                    ..old.clone()
                };
                // The actor does not rely on it: nothing is acknowledged before the history is durable.
                (DurableMark::from(&old), early)
            }
            Mutant::SnapInParts | Mutant::NewLeaderBeforeSnap if has_snapshot => {
                if self.config.variant == Mutant::NewLeaderBeforeSnap {
                    s.storage.current_epoch = epoch;
                }
                let early = Storage {
                    history: s.storage.history.without_content(),
                    ..s.storage.clone()
                };
                (DurableMark::from(&early), early)
            }
            _ => return,
        };
        s.pending.push_back(mark);
        o.save(early);
    }
}
