//! The facts of a history that determine whose promises can start an epoch with it.
//!
//! Spec: `spec/protocol/discovery.md`.

use super::disks::DiskTable;
use super::lineage::{HistoryId, Lineage};
use super::log::{History, Payload};
use super::membership::VoterConfig;
use keepright_types::quorum::Membership;
use keepright_types::{ServerId, Zxid};
use serde::{Deserialize, Serialize};

/// The voters of a history, and the facts that decide which of their disks count.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct VoterInfo {
    /// The active membership.
    pub now: Membership,
    /// The proposed membership, with the zxid of the transaction that proposes it.
    pub next: Option<(Zxid, Membership)>,
    /// Where these memberships come from.
    pub source: MembershipSource,
    /// Whether the history contains any transaction.
    pub has_transactions: bool,
    /// The server on which an operator has created this ensemble from the data of another one, if
    /// the history has no later transaction.
    pub restored_on: Option<ServerId>,
    /// The disk with which each server has joined most recently.
    pub disks: DiskTable,
}

/// The origin of a server's membership.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum MembershipSource {
    /// The server's own configuration file, because its data has no membership yet.
    #[default]
    File,
    /// The [initial membership](Lineage::initial_membership).
    FirstEpoch,
    /// A transaction.
    Reconfiguration,
}

impl VoterInfo {
    /// Describes a history that has these voters and this lineage.
    pub(crate) fn of<P: Payload>(
        voters: VoterConfig<'_>,
        history: &History<P>,
        lineage: &Lineage,
    ) -> Self {
        let last = history.last_zxid();
        let is_restored = HistoryId { lineage, last }.is_just_restored();
        let source = match lineage.initial_membership() {
            _ if history.is_reconfigured() => MembershipSource::Reconfiguration,
            Some(_) => MembershipSource::FirstEpoch,
            None => MembershipSource::File,
        };
        Self {
            now: voters.now.clone(),
            next: voters.next.map(|(zxid, next)| (zxid, next.clone())),
            source,
            has_transactions: last > Zxid::ZERO,
            restored_on: is_restored.then_some(lineage.ensemble().founder.leader),
            disks: lineage.disks().clone(),
        }
    }

    /// Returns the memberships of which a decision needs a quorum.
    pub fn voter_config(&self) -> VoterConfig<'_> {
        VoterConfig {
            now: &self.now,
            next: self.next.as_ref().map(|(zxid, next)| (*zxid, next)),
        }
    }
}
