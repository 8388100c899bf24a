//! The member lists of a running ZooKeeper ensemble.
//!
//! Spec: `spec/server/migration.md`.

use crate::members::{Members, MembersError, PeerAddress};
use keepright_types::{ServerId, Zxid};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// A member list with ZooKeeper's version.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct VersionedList {
    /// The zxid of the reconfiguration. A static file has zero, which the first leader with
    /// `reconfigEnabled` replaces by the start of its epoch.
    pub version: Zxid,
    /// The members.
    pub members: Arc<Members>,
}

/// The lists of which a decision needs a quorum.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ZooKeeperLists {
    /// The latest list that is known to be committed.
    pub active: VersionedList,
    /// A later list, which may be committed.
    pub next: Option<VersionedList>,
}

impl VersionedList {
    /// Gives `members` a version.
    pub fn new(version: Zxid, members: Members) -> Self {
        let members = Arc::new(members);
        Self { version, members }
    }

    /// Parses the content of `/zookeeper/config`. Without a valid `version` line, the version is
    /// zero.
    ///
    /// # Errors
    /// Fails if the other lines do not form a valid list.
    pub fn parse(text: &str) -> Result<Self, MembersError> {
        let digits = text.lines().find_map(|line| line.strip_prefix("version="));
        let version = digits.and_then(|it| u64::from_str_radix(it.trim(), 16).ok());
        Ok(Self::new(Zxid(version.unwrap_or(0)), Members::parse(text)?))
    }

    /// Returns whether a reconfiguration has created this list.
    pub fn is_reconfigured(&self) -> bool {
        self.version.counter() > 0
    }
}

impl fmt::Display for VersionedList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.members.shown_at(self.version))
    }
}

impl ZooKeeperLists {
    /// Returns the list that is active when no reconfiguration is in progress anymore.
    pub fn latest(&self) -> &VersionedList {
        self.next.as_ref().unwrap_or(&self.active)
    }

    /// Returns the servers of both lists. A server moves to a new address only when that is active.
    pub fn servers(&self) -> BTreeMap<ServerId, PeerAddress> {
        let both = self.next.iter().chain([&self.active]);
        both.flat_map(|it| it.members.servers().clone()).collect()
    }
}
