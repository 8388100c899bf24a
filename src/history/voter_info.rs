//! The facts of a history that determine whose promises can start an epoch with it.
//!
//! Spec: `spec/protocol/discovery.md`.

use super::disks::DiskTable;
use super::lineage::Lineage;
use super::log::{History, Payload};
use super::membership::VoterConfig;
use keepright_types::Zxid;
use keepright_types::quorum::{Membership, ServerSet};
use serde::{Deserialize, Serialize};

/// The voters of a history, and the facts that decide which of their disks count.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct VoterInfo {
    /// The active membership.
    pub now: Membership,
    /// The proposed membership, with the zxid of the transaction that proposes it.
    pub next: Option<(Zxid, Membership)>,
    /// Whether the history contains the membership. Otherwise it is the configured one.
    pub has_membership: bool,
    /// Whether the history contains any transaction.
    pub has_transactions: bool,
    /// The configured voters in the epoch of the last transaction, unless the history contains a
    /// membership or that epoch has no record.
    pub last_voters: Option<ServerSet>,
    /// Whether that epoch has created this ensemble from the data of another one.
    pub is_forced: bool,
    /// The disk with which each server has joined most recently.
    pub disks: DiskTable,
}

impl VoterInfo {
    /// Describes a history that has these voters and this lineage.
    pub(crate) fn of<P: Payload>(
        voters: VoterConfig<'_>,
        history: &History<P>,
        lineage: &Lineage,
    ) -> Self {
        let last = lineage.epoch_of(history.last_zxid());
        let last = last.filter(|_| !history.has_membership());
        Self {
            now: voters.now.clone(),
            next: voters.next.map(|(zxid, next)| (zxid, next.clone())),
            has_membership: history.has_membership(),
            has_transactions: history.last_zxid() > Zxid::ZERO,
            last_voters: last.map(|record| record.voters.clone()),
            is_forced: last.is_some_and(|record| {
                record.epoch == lineage.ensemble().epoch && record.after > Zxid::ZERO
            }),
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
