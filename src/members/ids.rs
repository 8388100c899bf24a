//! The configured ids of the servers in a member list.
//!
//! ZooKeeper allows ids of 63 bits, but a [`ServerId`] has 8. A list may use any ids that result in
//! different values of [`ServerId::from_configured`].
//!
//! Spec: `spec/6-server.md`.
//!
//! Departs from ZooKeeper: D47 in `spec/deviations.toml`.

use crate::{MembersError, number};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use types::ServerId;

/// The largest configured id of a server.
pub const MAX_SERVER_ID: u64 = i64::MAX as u64;

/// The configured id of each server that a member list mentions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct ConfiguredIds(BTreeMap<ServerId, u64>);

impl ConfiguredIds {
    /// Parses and records an id that occurs in the line `key`.
    pub(crate) fn add(&mut self, key: &str, text: &str) -> Result<ServerId, MembersError> {
        let id = number(key, text.trim(), 0, MAX_SERVER_ID).map_err(|error| MembersError {
            is_bound: text.trim().parse::<i64>().is_ok(),
            ..error
        })?;
        let server = ServerId::from_configured(id);
        match *self.0.entry(server).or_insert(id) {
            known if known == id => Ok(server),
            known => Err(MembersError {
                problem: format!("{key}: the server ids {known} and {id} cannot be used together"),
                hint: "change one of them; an id above 255 must differ from every other id in its \
                       remainder after division by 255"
                    .to_owned(),
                is_bound: true,
            }),
        }
    }

    /// Fails if an id is above 255, which a reconfiguration does not support.
    pub(crate) fn ensure_small(&self) -> Result<(), MembersError> {
        let large = self.0.values().find(|id| **id > u8::MAX.into());
        large.map_or(Ok(()), |id| {
            Err(MembersError {
                problem: format!("server.{id}: reconfig does not support ids above 255"),
                hint: "use smaller ids, or change the members in the configuration files"
                    .to_owned(),
                is_bound: true,
            })
        })
    }

    /// Forgets the id of a server that leaves the list.
    pub(crate) fn remove(&mut self, server: ServerId) {
        self.0.remove(&server);
    }

    /// Returns the configured id of a server. If the list does not mention it, that is its number.
    pub(crate) fn get(&self, server: ServerId) -> u64 {
        self.0.get(&server).copied().unwrap_or(server.0.into())
    }
}
