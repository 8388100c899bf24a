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
    /// The version of an empty tree or of one from Apache ZooKeeper, before the first leader
    /// initializes it.
    pub const ZOOKEEPER: Self = Self(0);
    /// The first version of keepright.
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
}

impl Build {
    /// This program. `CONTRIBUTING.md` describes how to add a version.
    pub const CURRENT: Self = Self {
        oldest: EnsembleVersion(1),
        latest: EnsembleVersion(1),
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
