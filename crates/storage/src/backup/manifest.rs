//! The manifest of a backup, which records the state that the archive must reproduce.
//!
//! Checksums show that each file is intact, but not that the files are complete and belong
//! together. The manifest is one checksummed line with a zxid and the digest of the tree at that
//! zxid, both in hexadecimal. The word `committed` follows if that zxid is known to be committed.
//!
//! Spec: `spec/server/tools.md`.

use crate::directory::layout::{Layout, is_locked};
use crate::disk::checksummed::{read_checksummed, with_checksum};
use crate::error::StorageError;
use crate::metadata;
use crate::recovery::Recovered;
use crate::zookeeper::replay;
use keepright_service::TreePayload;
use keepright_types::Zxid;
use keepright_zab::{History, Payload};
use std::fmt;
use std::path::Path;
use std::time::Duration;

/// The name of the manifest in an archive.
pub(crate) const NAME: &str = "keepright.backup";
const COMMITTED: &str = " committed";
/// A backup waits up to five seconds for a running server to record a commit.
const COMMIT_POLLS: usize = 100;
const COMMIT_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The identity of the last state in a backup.
#[derive(Clone, Copy, Debug)]
pub struct Manifest {
    /// The zxid of the last transaction.
    pub zxid: Zxid,
    /// The digest of the tree. A server that sends a backup omits it, because it would have to load
    /// the tree a second time.
    pub digest: Option<u64>,
    /// Whether the server knew that the last transaction is committed.
    pub is_committed: bool,
}

impl Manifest {
    /// Chooses the end of a backup of `history`, which was read from `layout`. Omits the digest.
    ///
    /// A running server learns of each commit, so its backup ends at a committed transaction. A
    /// stopped server may have acknowledged writes whose commit it has not recorded, so its backup
    /// keeps them.
    pub(crate) fn choose<P: Payload>(
        layout: &Layout,
        history: &History<P>,
    ) -> Result<Self, StorageError> {
        let last = history.last_zxid();
        let mut polls = 0..COMMIT_POLLS;
        loop {
            let committed = metadata::read(layout)?.unwrap_or_default().committed;
            let is_running = committed > Zxid::ZERO && is_locked(&layout.data_dir);
            if !is_running || committed >= last || polls.next().is_none() {
                let zxid = if is_running {
                    committed.clamp(history.snapshot().zxid, last)
                } else {
                    last
                };
                return Ok(Self {
                    zxid,
                    digest: None,
                    is_committed: committed > Zxid::ZERO && zxid <= committed,
                });
            }
            std::thread::sleep(COMMIT_POLL_INTERVAL);
        }
    }

    /// Describes the recovered state after the transactions up to `zxid`.
    pub(crate) fn of(found: &Recovered<TreePayload>, zxid: Zxid) -> Self {
        let known = found.end.clone().filter(|end| end.zxid <= zxid);
        let end = known.unwrap_or_else(|| replay(&found.storage.history, zxid).0);
        Self {
            zxid: end.zxid,
            digest: Some(end.state.digest()),
            is_committed: false,
        }
    }

    /// Returns whether `found` is the state that this manifest records.
    pub(crate) fn matches(self, found: Self) -> bool {
        self.zxid == found.zxid && (self.digest.is_none() || self.digest == found.digest)
    }

    /// Returns the content of the file.
    pub(crate) fn encode(self) -> String {
        let digest = self.digest.map(|digest| format!(" {digest:x}"));
        let suffix = if self.is_committed { COMMITTED } else { "" };
        with_checksum(&format!(
            "{:x}{}{suffix}",
            self.zxid.0,
            digest.unwrap_or_default()
        ))
    }

    /// Reads the manifest of an unpacked archive. An archive from another tool has none.
    pub(crate) fn read(dir: &Path) -> Result<Option<Self>, StorageError> {
        read_checksummed(&dir.join(NAME), "a manifest", |line| {
            let mut fields = line
                .trim_end_matches(COMMITTED)
                .splitn(2, ' ')
                .map(|it| u64::from_str_radix(it, 16));
            Some(Self {
                zxid: Zxid(fields.next()?.ok()?),
                digest: fields.next().transpose().ok()?,
                is_committed: line.ends_with(COMMITTED),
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
