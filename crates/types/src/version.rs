//! The ensemble version, which determines the formats and features that the servers may use.
//!
//! Spec: `spec/server/versions.md`.

use serde::{Deserialize, Serialize};
use std::fmt::{self, Display, Formatter};

/// A version of the messages, the files and the replicated behavior of an ensemble.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct EnsembleVersion(pub u32);

impl EnsembleVersion {
    /// The version at which Apache ZooKeeper servers can be members.
    pub const ZOOKEEPER: Self = Self(0);
    /// The first version that only keepright supports.
    pub const FIRST: Self = Self(1);
}

impl Display for EnsembleVersion {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The versions that a server process supports. They do not change while it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Build {
    /// The oldest version whose formats it supports.
    pub oldest: EnsembleVersion,
    /// The latest version that it supports.
    pub latest: EnsembleVersion,
    /// Whether it was started as a part of a migration.
    pub is_migrating: bool,
}

impl Build {
    /// This program. `CONTRIBUTING.md` describes how to add a version.
    pub const CURRENT: Self = Self {
        oldest: EnsembleVersion(1),
        latest: EnsembleVersion(1),
        is_migrating: false,
    };
    /// An Apache ZooKeeper server.
    pub const ZOOKEEPER: Self = Self {
        oldest: EnsembleVersion::ZOOKEEPER,
        latest: EnsembleVersion::ZOOKEEPER,
        is_migrating: true,
    };

    /// Returns whether the process can be a member of an ensemble with this version. Every build
    /// supports ZooKeeper's version, which is also that of an empty server.
    pub fn supports(self, version: EnsembleVersion) -> bool {
        version == EnsembleVersion::ZOOKEEPER || (self.oldest..=self.latest).contains(&version)
    }
}

impl Default for Build {
    fn default() -> Self {
        Self::CURRENT
    }
}
