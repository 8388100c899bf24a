//! Detection of obsolete messages, which can never affect their recipient again.
//!
//! The checker removes such messages from its network, which greatly reduces the number of states.
//! This is sound only if no sequence of later steps can give an obsolete message an effect. A
//! property test checks that.
//!
//! Spec: `spec/verification/zab-models.md`.

use crate::{Mutant, Mutated};
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{
    Difference, DurableMark, Elections, Message, Payload, Role, Stage, State, Zab,
};
use std::cmp::Ordering;

/// The facts about a message's sender that decide whether the message is obsolete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Sender {
    /// The id of the server.
    pub id: ServerId,
    /// The part of the server's state that survives a crash.
    pub durable: DurableMark,
}

/// The facts about a message's recipient that decide whether the message is obsolete.
#[derive(Debug)]
pub struct Peer<'a, P: Payload> {
    /// The id of the server.
    pub id: ServerId,
    /// The part of the server's state that survives a crash.
    pub durable: DurableMark,
    /// The state of the actor, or `None` while the server is down.
    pub state: Option<&'a State<P>>,
}

/// The events that a model allows. The more it allows, the fewer messages are obsolete.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct FaultModel {
    /// A server may take a snapshot and drop older transactions, or has already done so.
    pub compacts: bool,
    /// A server may crash and restart from its disk.
    pub crashes: bool,
    /// A server may time out and leave its role.
    pub steps_down: bool,
    /// A leader may drop one learner and continue with the others, or has already done so.
    pub drops_learners: bool,
    /// The membership may change, so a server may stop being a voter.
    pub reconfigures: bool,
    /// A server may be treated as a recovering voter that has lost its disk.
    pub wipes_disks: bool,
}

impl FaultModel {
    /// Returns whether a follower keeps its leader forever. Unless it receives statuses, it looks
    /// for another leader only after a timeout or a crash.
    fn followers_are_permanent(self, elections: Elections) -> bool {
        elections == Elections::External && !self.crashes && !self.steps_down
    }
}

impl<P: Payload> Peer<'_, P> {
    fn has_same_epoch_state(&self, other: &Self) -> bool {
        let leads = |peer: &Self| {
            let state = peer.state?;
            let history = &state.storage().history;
            match state.role() {
                Role::Leading(leader) => Some((
                    leader.stage.clone(),
                    history.start(),
                    history.snapshot().zxid,
                )),
                Role::Looking | Role::Following(_) => None,
            }
        };
        self.durable == other.durable && leads(self) == leads(other)
    }

    /// Returns the server that this one follows.
    fn leader(&self) -> Option<ServerId> {
        self.state.and_then(State::following)
    }
}

/// The rules that decide which messages the checker may remove from its network.
pub trait Obsolescence<P: Payload> {
    /// Returns whether `message` can never affect `to` again, whatever steps follow.
    ///
    /// All rules follow from three facts about the protocol:
    ///
    /// 1. A durable epoch never decreases.
    /// 2. Within an epoch, a durable history only grows.
    /// 3. With external elections, a follower leaves its role only after a timeout or a crash.
    fn is_obsolete(
        &self,
        from: Sender,
        to: &Peer<'_, P>,
        message: &Message<P>,
        faults: FaultModel,
    ) -> bool;

    /// Returns whether [`Self::is_obsolete`] gives the same result for every message in these two
    /// states of one server.
    fn is_alike(&self, one: &Peer<'_, P>, other: &Peer<'_, P>) -> bool;
}

impl<P: Payload> Obsolescence<P> for Zab<P> {
    fn is_obsolete(
        &self,
        from: Sender,
        to: &Peer<'_, P>,
        message: &Message<P>,
        faults: FaultModel,
    ) -> bool {
        if !self.mutant().keeps_epochs() {
            return false; // No rule below applies if epochs can decrease.
        }
        if faults.followers_are_permanent(self.config.elections)
            && let Some(leader) = to.leader()
            && is_irrelevant_to_follower(leader, from, message)
        {
            return true;
        }
        let least = least_epoch(self, to.id, to.durable, faults);
        // A later leader may truncate the history of a non-voter, which may then return to the
        // earlier leader.
        let grows = !faults.reconfigures;
        let current = if self.mutant().keeps_histories() {
            to.durable.current_epoch
        } else {
            Epoch(0) // Disables the rules that depend on the current epoch.
        };
        // The zxid up to which the sender will always ignore the transactions of an epoch.
        let logged = |epoch| {
            (grows && self.mutant().keeps_histories()).then(|| {
                match from.durable.current_epoch.cmp(&epoch) {
                    Ordering::Less => Zxid::ZERO,
                    Ordering::Equal => from.durable.last_zxid,
                    Ordering::Greater => Zxid(u64::MAX),
                }
            })
        };
        match message {
            // A restart makes any status new again.
            Message::Status(_) => false,
            // The recipient may count it whenever it leads again.
            Message::FollowerInfo(_) => false,
            Message::NewEpoch(keepright_zab::NewEpoch { epoch, .. })
            | Message::Commit(keepright_zab::Commit { epoch, .. }) => least > *epoch,
            Message::NewLeader(keepright_zab::NewLeader { epoch, counts, .. }) => {
                let may_admit = faults.wipes_disks && *counts && current == *epoch;
                least > *epoch || (current >= *epoch && !may_admit)
            }
            Message::Sync(keepright_zab::SyncStep { epoch, step, .. }) => {
                // After adopting the epoch, a learner accepts only a snapshot beyond its history.
                let is_new = match step {
                    Difference::Diff { .. } | Difference::Trunc { .. } => false,
                    Difference::Snap { snapshot, .. } => {
                        !grows || snapshot.zxid > to.durable.last_zxid
                    }
                };
                least > *epoch || (current >= *epoch && !is_new)
            }
            Message::Propose(keepright_zab::Proposal { epoch, batch, .. })
            | Message::Inform(keepright_zab::Proposal { epoch, batch, .. }) => {
                let has_it = grows && to.durable.last_zxid >= batch.last_zxid();
                least > *epoch || (current >= *epoch && has_it)
            }
            // An Ack may reactivate a learner that the leader has dropped, as FollowerInfo may.
            Message::Ack(keepright_zab::Ack { epoch, zxid, .. }) => match stage(to, *epoch) {
                Leadership::Over => true,
                Leadership::Possible => false,
                Leadership::Now(Stage::Broadcast(broadcast)) => {
                    // The leader responds to an old Ack with the next transaction, which it has
                    // usually sent before. The response is new if it is a snapshot because the log
                    // was compacted. It is also new if the sender has become a voter, or was
                    // dropped when the proposals were made, or if it is a part of a batch.
                    let snapshot_helps = to.state.is_some_and(|leader| {
                        let history = &leader.storage().history;
                        *zxid < history.start() && from.durable.last_zxid < history.snapshot().zxid
                    });
                    let known = broadcast
                        .acked
                        .get(&from.id)
                        .is_some_and(|known| known >= zxid);
                    let misses_none =
                        !faults.compacts && !faults.reconfigures && !faults.drops_learners;
                    let is_old = sends_singly(self) || logged(*epoch) > Some(*zxid);
                    known && misses_none && !snapshot_helps && is_old
                }
                Leadership::Now(Stage::Discovery { .. } | Stage::NewEpoch { .. }) => false,
            },
            Message::Fetch(fetch) => match stage(to, fetch.epoch) {
                Leadership::Over => true,
                Leadership::Now(Stage::Broadcast(broadcast)) => {
                    !faults.compacts
                        && logged(fetch.epoch) >= Some(fetch.through)
                        && broadcast.acked.get(&from.id) >= Some(&fetch.through)
                }
                _ => false,
            },
            Message::RepairRequest(_) | Message::RepairResponse(_) => false,
            // These are sent only after a fault.
            Message::Reject(_) | Message::DiskReplaced(_) => false,
            Message::AckEpoch(keepright_zab::AckEpoch { epoch, .. }) => match stage(to, *epoch) {
                Leadership::Over => true,
                // Until discovery ends, the report counts even if its sender has moved to a later
                // epoch. After discovery, even a duplicate triggers a response.
                Leadership::Possible
                | Leadership::Now(Stage::Discovery { .. } | Stage::NewEpoch { .. }) => false,
                // A sender that has moved to a later epoch ignores the response. A sender that has
                // adopted this epoch may still accept it, if it is a snapshot. With flow control,
                // the leader also records its response.
                Leadership::Now(Stage::Broadcast(_)) => {
                    self.config.flow_control.is_none()
                        && least_epoch(self, from.id, from.durable, faults) > *epoch
                }
            },
        }
    }

    fn is_alike(&self, one: &Peer<'_, P>, other: &Peer<'_, P>) -> bool {
        one.has_same_epoch_state(other) && one.leader() == other.leader()
    }
}

/// Returns whether a leader sends each transaction in its own message to every active learner.
fn sends_singly<P: Payload>(zab: &Zab<P>) -> bool {
    zab.config.max_batch_bytes == 1 && zab.config.flow_control.is_none()
}

/// Returns the earliest epoch in which a server can still follow. For a voter this is its
/// accepted epoch. A non-voter can also follow in earlier epochs, down to its current one.
fn least_epoch<P: Payload>(
    zab: &Zab<P>,
    id: ServerId,
    durable: DurableMark,
    faults: FaultModel,
) -> Epoch {
    let has_vote = zab.config.membership.voters.contains(id) && !durable.has_membership;
    if has_vote && !faults.reconfigures {
        durable.accepted_epoch
    } else {
        durable.current_epoch
    }
}

/// Returns whether a message cannot affect a server that follows `leader` forever.
fn is_irrelevant_to_follower<P: Payload>(
    leader: ServerId,
    from: Sender,
    message: &Message<P>,
) -> bool {
    match message {
        // Only leaders handle these.
        Message::FollowerInfo(_) | Message::AckEpoch(_) | Message::Ack(_) | Message::Fetch(_) => {
            true
        }
        Message::Status(_)
        | Message::DiskReplaced(_)
        | Message::Reject(_)
        | Message::RepairRequest(_)
        | Message::RepairResponse(_) => false,
        // A follower accepts these only from its leader.
        Message::NewEpoch(_)
        | Message::Sync(_)
        | Message::NewLeader(_)
        | Message::Propose(_)
        | Message::Commit(_)
        | Message::Inform(_) => from.id != leader,
    }
}

/// Whether a server leads a given epoch, or can still do so.
enum Leadership<'a, P: Payload> {
    /// The server does not lead the epoch now, and has promised it or a later one. It will never
    /// lead it again.
    Over,
    Possible,
    Now(&'a Stage<P>),
}

fn stage<'a, P: Payload>(server: &Peer<'a, P>, epoch: Epoch) -> Leadership<'a, P> {
    if let Some(Role::Leading(leader)) = server.state.map(State::role)
        && leader.epoch() == Some(epoch)
    {
        return Leadership::Now(&leader.stage);
    }
    if server.durable.accepted_epoch >= epoch {
        Leadership::Over
    } else {
        Leadership::Possible
    }
}

impl Mutant {
    /// Returns whether this mutant keeps the rule that, within an epoch, a durable history contains
    /// the initial history and only grows.
    fn keeps_histories(self) -> bool {
        !matches!(
            self,
            Self::EpochBeforeHistory
                | Self::ProposalTwice
                | Self::BatchOverlapLogged
                | Self::TruncateToCommitted
                | Self::RemovedDropsLog
                | Self::SnapshotKeepsLog
        )
    }

    /// Returns whether this mutant keeps the rule that epochs never decrease. Except for the
    /// mutants in [`Self::keeps_histories`], it then also keeps the history within an epoch.
    fn keeps_epochs(self) -> bool {
        !matches!(
            self,
            Self::NoNewEpoch
                | Self::StaleEpochAccepted
                | Self::StaleProposalAccepted
                | Self::GapAccepted
                | Self::EpochsFromLog
                | Self::LeaderPromisesNothing
        )
    }
}
