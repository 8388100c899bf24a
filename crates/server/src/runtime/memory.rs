//! Keeps the versions of a large tree within the memory.
//!
//! A tree can take more than half of the memory, so a second one may not fit:
//!
//! * A snapshot keeps the old version of each changed znode while it is written or sent, and a
//!   leader keeps the later transactions for its recipient. If those take too much memory, the
//!   server reports that, and the leader slows down.
//! * A learner that receives a snapshot would have two whole trees. It restarts with only the
//!   [outline](keepright_wire::znode::Tree::outline) of its own, which stays on its disk. If it needs
//!   that tree after all, it restarts again. The protocol sees only two crashes.
//!
//! Spec: `spec/service/admission.md`.

use crate::peer::assembly::Assembly;
use keepright_service::ZooKeeper;
use keepright_service::replica::State;
use keepright_types::Zxid;
use keepright_zab::Payload;
use std::time::{Duration, Instant};

/// The time for which a server without its tree waits for the next part of a snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(30);
/// The memory stays short until its use is below the maximum by this fraction.
const HYSTERESIS: u64 = 64;

/// The size of a transaction in memory, in addition to its weight.
const ENTRY_BYTES: usize = 128;

/// The state of this module.
#[derive(Default)]
pub(super) struct Memory {
    /// The zxid of the last snapshot, and the bytes of the transactions that are retained before it.
    retained: (Zxid, u64),
    unloaded: Option<Unloaded>,
    /// Whether a peer needs a snapshot that this process has not loaded.
    pub(super) needs_tree: bool,
}

/// The state of a server that has started without its tree.
struct Unloaded {
    /// The end of the history at the start.
    last_zxid: Zxid,
    /// The time at which the server reloads its tree.
    deadline: Instant,
}

impl Memory {
    /// Returns whether the memory in use is too high, or `None` if there is no limit. `tree_bytes`
    /// is the size of all versions of the tree.
    pub(super) fn is_short(&mut self, state: &State, tree_bytes: u64) -> Option<bool> {
        let service = state.service();
        let resources = service.resources();
        let max_bytes = resources.max_used_bytes(service.tree().logical_size())?;
        let indexes = service.tree().index_bytes() + service.watches().bytes();
        let used = tree_bytes + indexes + self.retained_bytes(state);
        let margin = max_bytes / HYSTERESIS * u64::from(resources.is_memory_short);
        let is_short = used > max_bytes - margin;
        if is_short && !resources.is_memory_short {
            tracing::info!(used, max_bytes, "memory is short; writes will slow down");
        }
        Some(is_short)
    }

    /// Returns whether a learner must drop its tree, because the snapshot in `assembly` does not fit
    /// beside it. First frees the chunks that the snapshot does not need.
    pub(super) fn must_unload(&self, state: &State, assembly: &mut Assembly) -> bool {
        let resources = state.service().resources();
        state.zab().following().is_some()
            && assembly.is_receiving_snapshot()
            && (resources.is_memory_short && !assembly.release()
                || resources.is_large(state.service().tree().logical_size()))
            && self.unloaded.is_none()
    }

    /// Returns the memory of the transactions before the snapshot, which only learners need.
    fn retained_bytes(&mut self, state: &State) -> u64 {
        let history = &state.zab().storage().history;
        let snapshot = history.snapshot().zxid;
        if self.retained.0 != snapshot {
            let entries = history.entries().iter();
            let entries = entries.take_while(|it| it.zxid <= snapshot);
            let sizes = entries.map(|it| (ZooKeeper::weight(&it.txn) + ENTRY_BYTES) as u64);
            self.retained = (snapshot, sizes.sum());
        }
        self.retained.1
    }

    /// Returns whether the server has only an outline, and no snapshot is about to replace it.
    pub(super) fn must_reload(&mut self, state: &State, now: Instant) -> bool {
        let zab = state.zab();
        let history = &zab.storage().history;
        if !history.snapshot().state.is_outline() {
            self.unloaded = None;
            return false;
        }
        let last_zxid = history.last_zxid();
        let deadline = now + SNAPSHOT_TIMEOUT;
        let unloaded = self.unloaded.get_or_insert(Unloaded {
            last_zxid,
            deadline,
        });
        let is_overdue = now >= unloaded.deadline;
        if !zab.transferring.is_empty() {
            unloaded.deadline = deadline;
        }
        self.needs_tree || zab.is_leading() || last_zxid != unloaded.last_zxid || is_overdue
    }
}
