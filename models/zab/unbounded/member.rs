//! A server with its inbox, and the values that transitions derive from them.
//!
//! Reading a server or its messages usually misses the processor's caches. A member therefore
//! stores the derived values that transitions need. This module declares them; the other modules
//! compute them.

use super::action::{Action, RoleLoss};
use super::assumptions::Broken;
use crate::bounded::state::{CachedProcess, Envelope, Inbox, LocalStep, Node, RemoteEffect};
use search::intern::{Interned, mix};
use smallvec::SmallVec;
use std::hash::{Hash, Hasher};
use std::sync::OnceLock;
use types::{Epoch, ServerId, Zxid};
use zab::{Entry, StateSummary};

/// A server and the messages in flight to it. `id`, `process` and `inbox` determine the other
/// fields. The fields that every transition reads come first.
#[repr(C)]
pub struct Member {
    pub id: ServerId,
    /// The senders of the messages. Bit `id - 1` represents server `id`.
    pub senders: u8,
    /// Whether a synchronization or broadcast message from its leader is in flight to a learner.
    pub has_leader_message: bool,
    pub process: Interned<CachedProcess>,
    pub plain: &'static Plain,
    /// See [`CachedProcess::sender_hash`].
    pub sender_hash: u64,
    pub responses: OnceLock<&'static Responses>,
    pub numbers: OnceLock<&'static Numbers>,
    pub node: OnceLock<Interned<Node>>,
    pub actions: OnceLock<&'static MemberActions>,
    /// The messages in their canonical order.
    pub inbox: Interned<Inbox>,
}

impl Member {
    /// Returns whether a message comes from the server with this index.
    #[inline]
    pub fn has_sender(&self, index: usize) -> bool {
        self.senders >> index & 1 == 1
    }
}

impl PartialEq for Member {
    fn eq(&self, other: &Self) -> bool {
        (self.id, self.process, self.inbox) == (other.id, other.process, other.inbox)
    }
}

impl Eq for Member {}

impl Hash for Member {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.id, self.process.address(), self.inbox.address()).hash(state);
    }
}

/// The actions of one server with its inbox.
pub struct MemberActions {
    pub own: &'static OwnActions,
    /// The NewEpoch messages in the inbox.
    pub proposals: Vec<Interned<Envelope>>,
    /// The deliveries that can lead to another state.
    pub deliveries: Vec<Action>,
}

/// The actions of one server that do not depend on its inbox.
pub struct OwnActions {
    /// The ways in which the server can lose its role. The flag is set if it can then start an
    /// epoch by itself.
    pub losses: Vec<(RoleLoss, bool)>,
    /// The actions that leave the role unchanged.
    pub steps: Vec<Action>,
}

/// The result of an action on one server.
#[derive(Clone, Copy)]
pub struct CheckedStep {
    /// The step, or `None` if the action has no effect.
    pub step: Option<&'static LocalStep>,
    /// The assumption that the handlers break in this step, if any.
    pub broken: Option<&'static Broken>,
}

/// A server without its dead fields, and the facts about it that normalization reads.
pub struct Plain {
    pub process: Interned<CachedProcess>,
    /// The accepted epoch on the disk.
    pub accepted_epoch: Epoch,
    /// The accepted epoch in memory, which may not be durable yet.
    pub accepted_in_memory: Epoch,
    pub role: RoleSummary,
    pub progress: Progress,
    pub has_pending_saves: bool,
    /// The zxid of a leader's next proposal.
    pub next_zxid: Option<Zxid>,
    /// The first transaction of the membership change that was trimmed from the history, or 0.
    pub trimmed_change: u8,
    pub led: Option<LedEpoch>,
    /// The hash of the id and of `led`.
    pub led_hash: u64,
    /// The assumption that the handlers break in this state, if any.
    pub broken: Option<&'static Broken>,
    /// The responses that do not depend on the inbox, computed on first use.
    pub unprompted: OnceLock<Vec<CheckedStep>>,
    /// Whether a LOOKING server can start an epoch by itself, computed on first use.
    pub is_quorum_alone: OnceLock<bool>,
}

/// A key that sorts servers by their progress: the accepted epoch, whether the server leads and
/// whether it follows, the committed zxid, the current epoch and the last zxid.
pub type Progress = (Epoch, [bool; 2], Zxid, Epoch, Zxid);

/// The role of a server, with the details that determine whether it can make progress.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RoleSummary {
    Down,
    Looking,
    Following(ServerId, Option<Epoch>),
    Leading { is_established: bool },
}

/// An epoch that a server leads or has proposed.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct LedEpoch {
    pub epoch: Epoch,
    /// The current epoch and last zxid of the leader when it proposed the epoch.
    pub had: StateSummary,
    /// Whether the epoch has started, which means that a quorum has promised it.
    pub has_started: bool,
}

/// The steps in which a server sends messages without changing its state.
#[derive(Default)]
pub struct Responses {
    /// The messages of all steps, with one effect for each recipient.
    pub effects: Vec<RemoteEffect>,
    pub recipients: Recipients,
    /// The steps that also change the record. Only a mutant has any.
    pub recorded: Vec<&'static Sequence>,
    /// The first assumption that the handlers break for a message to the server.
    pub broken: Option<&'static Broken>,
}

/// The epochs that a value refers to.
#[derive(Clone, Default, Hash)]
pub struct EpochUse {
    /// The epochs other than promises, as a bit mask.
    pub epochs: u64,
    /// The promised epochs, as a bit mask.
    pub promised: u64,
    /// The pairs (current epoch, accepted epoch) in the storage values of a server in which the
    /// accepted epoch is later.
    pub later: Vec<(Epoch, Epoch)>,
}

/// The facts about a member that determine the canonical numbering of a state.
#[derive(Hash)]
pub struct Numbers {
    /// See [`stable_prefix`](super::stable_prefix::stable_prefix).
    pub prefix: SmallVec<[Entry<u8>; 4]>,
    /// The epochs of the server and its inbox, if no prefix is trimmed.
    pub epochs: EpochUse,
}

/// Consecutive steps of one server. Each flag is set if it is set in any [`LocalStep`].
pub struct Sequence {
    pub steps: Vec<&'static LocalStep>,
    /// The server after the last step, or `None` if there are no steps.
    pub after: Option<Interned<CachedProcess>>,
    pub recipients: Recipients,
    pub view_changes: bool,
    pub updates_record: bool,
    pub is_elected: bool,
    /// The first assumption that the handlers break, if any.
    pub broken: Option<&'static Broken>,
}

impl Sequence {
    pub fn of(steps: Vec<&'static LocalStep>, broken: Option<&'static Broken>) -> Self {
        Self {
            after: steps.last().map(|step| step.after),
            recipients: recipients(steps.iter().flat_map(|step| &step.remote_effects)),
            view_changes: steps.iter().any(|step| step.view_changes),
            updates_record: steps.iter().any(|step| step.updates_record),
            is_elected: steps.iter().any(|step| step.is_elected),
            steps,
            broken,
        }
    }
}

/// A server that the steps of another server affect.
pub struct Recipient {
    pub id: ServerId,
    /// Whether it receives a message. Otherwise, the steps can only make its messages obsolete.
    pub receives: bool,
    /// The hash of the effects on it, in their order.
    pub effects: u64,
}

pub type Recipients = SmallVec<[Recipient; 2]>;

/// Groups effects by their recipients.
pub fn recipients<'a>(effects: impl Iterator<Item = &'a RemoteEffect>) -> Recipients {
    let mut all = Recipients::new();
    for remote in effects {
        let receives = !remote.effect.sent.is_empty();
        let effects = mix(remote.number.into(), 1 + u64::from(remote.changes_sender));
        if let Some(known) = all.iter_mut().find(|known| known.id == remote.to) {
            known.receives |= receives;
            known.effects = mix(effects, known.effects);
        } else {
            let id = remote.to;
            all.push(Recipient {
                id,
                receives,
                effects,
            });
        }
    }
    all
}
