//! The manifest of a backup, which records the state that the archive must reproduce.
//!
//! Checksums show that each file is intact, but not that the files are complete and belong
//! together. The manifest is one checksummed line with a zxid and the digest of the tree at that
//! zxid, both in hexadecimal.
//!
//! Spec: `spec/server/server.md`.

use crate::checksummed::{read_checksummed, with_checksum};
use crate::error::StorageError;
use crate::recovery::Recovered;
use crate::zookeeper::replay;
use service::ZooKeeper;
use std::fmt;
use std::path::Path;
use types::Zxid;

/// The name of the manifest in an archive.
pub(crate) const NAME: &str = "keepright.backup";

/// The identity of the last state in a backup.
#[derive(Clone, Copy, Debug)]
pub struct Manifest {
    /// The zxid of the last transaction.
    pub zxid: Zxid,
    /// The digest of the tree. A server that sends a backup omits it, because it would have to load
    /// the tree a second time.
    pub digest: Option<u64>,
}

impl Manifest {
    /// Describes the recovered state after the transactions up to `zxid`.
    pub(crate) fn of(found: &Recovered<ZooKeeper>, zxid: Zxid) -> Self {
        let known = found.end.clone().filter(|end| end.zxid <= zxid);
        let end = known.unwrap_or_else(|| replay(&found.storage.history, zxid).0);
        Self {
            zxid: end.zxid,
            digest: Some(end.state.digest()),
        }
    }

    /// Returns whether `found` is the state that this manifest records.
    pub(crate) fn matches(self, found: Self) -> bool {
        self.zxid == found.zxid && (self.digest.is_none() || self.digest == found.digest)
    }

    /// Returns the content of the file.
    pub(crate) fn encode(self) -> String {
        let digest = self.digest.map(|digest| format!(" {digest:x}"));
        with_checksum(&format!("{:x}{}", self.zxid.0, digest.unwrap_or_default()))
    }

    /// Reads the manifest of an unpacked archive. An archive from another tool has none.
    pub(crate) fn read(dir: &Path) -> Result<Option<Self>, StorageError> {
        read_checksummed(&dir.join(NAME), "a manifest", |line| {
            let mut fields = line.splitn(2, ' ').map(|it| u64::from_str_radix(it, 16));
            Some(Self {
                zxid: Zxid(fields.next()?.ok()?),
                digest: fields.next().transpose().ok()?,
            })
        })
    }
}

impl fmt::Display for Manifest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "zxid {:#x}", self.zxid.0)?;
        self.digest
            .map_or(Ok(()), |digest| write!(f, " with the digest {digest:#x}"))
    }
}
