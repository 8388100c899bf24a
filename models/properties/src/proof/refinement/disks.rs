//! The rules for disks that were replaced, corrupted or used standalone.
//!
//! The specification assumes that a voter keeps its disk, so no theorem covers these faults. The
//! rules below are checked for every step, but they are **not proved** to be sufficient.
//!
//! Spec: `spec/verification/proof.md`, `spec/extensions/lineage.md`.

use super::quorums::{self, Deciders};
use super::step::Step;
use super::{Verdict, ensure};
use keepright_types::quorum::ServerSet;
use keepright_types::{ServerId, Zxid};
use keepright_zab::{DiskState, EpochRecord, Message, Payload, Search, Stage, State, Storage, Zab};

/// Checks the disk that replaces the one of the server `id`.
///
/// # Errors
/// Fails if the server is a voter and the new disk passes for the old one.
pub fn check_replacement<P: Payload>(zab: &Zab<P>, id: ServerId, disk: &Storage<P>) -> Verdict {
    let is_marked = !zab.config.membership.voters.contains(id) || !has_all_promises(disk);
    ensure(id, is_marked, || {
        "has lost its disk, but the new one is marked as intact".to_owned()
    })
}

/// Checks the outputs of a server that is repairing the disk `corrupt`.
pub(super) fn check_repair<P: Payload>(
    id: ServerId,
    corrupt: &Storage<P>,
    saves: &[&Storage<P>],
    sent: &[(ServerId, &Message<P>)],
) -> Verdict {
    for (_, message) in sent {
        let is_passive = matches!(
            message,
            Message::RepairRequest(_) | Message::RepairResponse(_) | Message::Status(_)
        );
        ensure(id, is_passive, || {
            format!("sends {message} before it has repaired its history")
        })?;
    }
    let is_repaired = |save: &&Storage<P>| {
        (save.corruption.is_none() || save.end() == corrupt.end())
            && save.current_epoch == corrupt.current_epoch
            && save.accepted_epoch >= corrupt.accepted_epoch
            && (save.end() >= corrupt.end() || save.accepted_epoch > save.current_epoch)
    };
    ensure(id, saves.iter().all(is_repaired), || {
        "loses a promise or an acknowledgement in a repair".to_owned()
    })
}

impl<P: Payload> Step<'_, P> {
    pub(super) fn check_disk_rules(&self) -> Verdict {
        let id = self.id;
        let old = self.old();
        let new = &self.after.storage;
        let message = self.received.map(|(_, message)| message);
        let is_readmitted =
            old.disk_state == DiskState::Wiped && new.disk_state != DiskState::Wiped;
        let is_confirmed = matches!(message, Some(Message::NewLeader(it)) if it.counts);
        ensure(
            id,
            !is_readmitted || is_confirmed || self.stage().is_some(),
            || "trusts its wiped disk again without a NewLeader that counts it".to_owned(),
        )?;
        let last = old.history.last_zxid();
        let initial = old.lineage.initial_membership();
        ensure(
            id,
            last == Zxid::ZERO || initial.is_none() || initial == new.lineage.initial_membership(),
            || "changes the initial membership of a history with transactions".to_owned(),
        )?;
        let is_alone = || {
            let is_sole_voter = initial.is_some_and(|it| it.voters == ServerSet::of(id));
            is_sole_voter && !old.history.is_reconfigured()
        };
        ensure(
            id,
            self.saves.is_empty() || new.history.covers(last) || !is_alone(),
            || format!("discards {last}, which it has committed as the sole voter"),
        )?;
        match (self.stage(), self.after.broadcast(), self.received) {
            (Some(Stage::NewEpoch { reports, .. }), Some(_), _) => {
                let reports = reports.iter();
                let intact =
                    reports.filter(|(_, it)| it.disk_state.has_all_promises(it.current_epoch));
                self.check_start(intact.map(|(peer, _)| *peer).collect())
            }
            (Some(Stage::Broadcast(before)), Some(after), Some((peer, Message::AckEpoch(ack)))) => {
                let is_lost = ack.epoch == after.epoch
                    && !ack.disk_state.has_all_promises(ack.current_epoch)
                    && before.incarnations.get(&peer) != Some(&ack.incarnation)
                    && !self.after.diverged.contains_key(&peer);
                ensure(id, !is_lost || after.recovering.contains_key(&peer), || {
                    format!("counts server {peer} toward a quorum, although it has an empty disk")
                })
            }
            _ => Ok(()),
        }
    }

    /// Checks the start of an epoch. `intact` lists the learners that had reported an intact disk.
    fn check_start(&self, mut intact: ServerSet) -> Verdict {
        let search = self.before.and_then(State::search);
        ensure(
            self.id,
            search.is_none_or(|it| it == Search::NothingFound),
            || "begins an epoch although another ensemble may exist".to_owned(),
        )?;
        intact = intact.union(&match self.received {
            Some((peer, Message::AckEpoch(ack)))
                if ack.disk_state.has_all_promises(ack.current_epoch) =>
            {
                ServerSet::of(peer)
            }
            _ => ServerSet::EMPTY,
        });
        if has_all_promises(self.old()) {
            intact.insert(self.id);
        }
        // Empty disks may start an ensemble, also from imported or restored data.
        let Storage {
            history, lineage, ..
        } = &self.after.storage;
        let deciders = Deciders::at(history, self.configured(), history.last_zxid());
        let record = lineage.epoch_of(history.last_zxid());
        let is_restored =
            |it: &EpochRecord| lineage.is_restored() && it.epoch == lineage.ensemble().epoch;
        let continues = history.is_reconfigured() || record.is_some_and(|it| !is_restored(it));
        let mut memberships = deciders.memberships();
        let is_missed = memberships.any(|it| quorums::is_quorum(it, |id| !intact.contains(id)));
        ensure(self.id, !continues || !is_missed, || {
            "begins an epoch although a quorum may have had no server with an intact disk"
                .to_owned()
        })
    }
}

fn has_all_promises<P: Payload>(storage: &Storage<P>) -> bool {
    storage.disk_state.has_all_promises(storage.current_epoch)
}
