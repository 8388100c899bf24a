//! The `group.G` and `weight.N` lines, which configure ZooKeeper's hierarchical quorums.
//!
//! If a list uses groups or weights, each participant must be in exactly one group.
//!
//! Spec: `spec/protocol/assumptions.md`.

use crate::members::{MembersError, PeerAddress, server_id};
use keepright_types::ServerId;
use keepright_types::quorum::{Membership, ServerSet, Weight};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The groups and weights of a member list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Groups {
    /// The group of each server. The map is empty if the list has no groups.
    group_of: BTreeMap<ServerId, u64>,
    /// The configured weights. The default weight is 1.
    weights: BTreeMap<ServerId, Weight>,
}

/// The reason why groups or weights are invalid.
#[derive(Debug, thiserror::Error)]
pub(super) enum GroupError {
    #[error("server {0} is listed twice")]
    Duplicate(ServerId),
    #[error("server {0} is in group {1} as well")]
    TwoGroups(ServerId, u64),
    #[error("a group or a weight names server {0}, and there is no server.{0}")]
    UnknownServer(ServerId),
    #[error("server {0} votes and is in no group, while there are groups or weights")]
    NoGroup(ServerId),
    #[error("no server has a weight above 0")]
    NoWeight,
}

impl Groups {
    /// Adds the line `group.G=1:2:3`.
    pub(super) fn on_group(
        &mut self,
        key: &str,
        group: u64,
        members: &str,
    ) -> Result<(), MembersError> {
        // A trailing colon is allowed, as in `server.N` lines.
        for member in members.trim_end_matches(':').split(':') {
            let sid = server_id(key, member)?;
            let problem = match self.group_of.insert(sid, group) {
                None => continue,
                Some(other) if other == group => GroupError::Duplicate(sid),
                Some(other) => GroupError::TwoGroups(sid, other),
            };
            let form = "write group.G=N:N:N, and each server in one group only";
            return Err(MembersError::new(format!("{key}: {problem}"), form));
        }
        Ok(())
    }

    /// Adds the line `weight.N=2`.
    pub(super) fn on_weight(&mut self, sid: ServerId, weight: Weight) {
        self.weights.insert(sid, weight);
    }

    /// Returns whether there are neither groups nor weights.
    pub(super) fn is_empty(&self) -> bool {
        self.group_of.is_empty() && self.weights.is_empty()
    }

    /// Computes the voters, observers and quorum rule for `servers`.
    pub(super) fn membership(
        &self,
        servers: &BTreeMap<ServerId, PeerAddress>,
    ) -> Result<Membership, GroupError> {
        let select = |observer: bool| -> ServerSet {
            let selected = servers.iter().filter(|(_, s)| s.observer == observer);
            selected.map(|(sid, _)| *sid).collect()
        };
        let participants = select(false);
        let observers = select(true);
        let mut named = self.group_of.keys().chain(self.weights.keys());
        if let Some(sid) = named.find(|sid| !servers.contains_key(sid)) {
            return Err(GroupError::UnknownServer(*sid));
        }
        if self.is_empty() {
            return Ok(Membership::majority(participants).with_observers(observers));
        }
        let mut groups: BTreeMap<u64, Vec<(ServerId, Weight)>> = BTreeMap::new();
        for sid in participants.iter() {
            let group = self.group_of.get(&sid);
            let group = group.ok_or(GroupError::NoGroup(sid))?;
            let weight = self.weights.get(&sid).copied().unwrap_or(1);
            groups.entry(*group).or_default().push((sid, weight));
        }
        let membership = Membership::weighted(groups.into_values()).with_observers(observers);
        if membership.voters.is_empty() {
            return Err(GroupError::NoWeight);
        }
        Ok(membership)
    }

    /// Formats the groups and weights as configuration lines.
    pub(super) fn lines(&self) -> String {
        let mut groups: BTreeMap<u64, Vec<String>> = BTreeMap::new();
        for (sid, group) in &self.group_of {
            groups.entry(*group).or_default().push(sid.to_string());
        }
        let mut text = String::new();
        for (group, members) in groups {
            text += &format!("group.{group}={}\n", members.join(":"));
        }
        for (sid, weight) in &self.weights {
            text += &format!("weight.{sid}={weight}\n");
        }
        text
    }
}
