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

use super::{EventLoop, Exit, Io};
use keepright_service::ZooKeeper;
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

impl<S: Io> EventLoop<S> {
    /// Compares the memory in use with its maximum, and restarts the server if necessary.
    pub(super) fn review_memory(&mut self) {
        self.review_unloaded();
        let service = self.state().service();
        let (resources, logical_size) = (service.resources(), service.tree().logical_size());
        let max_bytes = resources.max_used_bytes(logical_size);
        let Some((max_bytes, tree_bytes)) = max_bytes.zip(self.io.tree_bytes()) else {
            return;
        };
        let indexes = service.tree().index_bytes() + service.watches().bytes();
        let used = tree_bytes + indexes + self.retained_bytes();
        let margin = max_bytes / HYSTERESIS * u64::from(resources.is_memory_short);
        let is_short = used > max_bytes - margin;
        if is_short != resources.is_memory_short {
            if is_short {
                tracing::info!(used, max_bytes, "memory is short; writes will slow down");
            }
            self.update_resources(|it| it.is_memory_short = is_short);
        }
        let is_learner = self.state().zab().following().is_some();
        let assembly = &mut self.link_layer.assembly;
        if is_learner && assembly.is_receiving_snapshot() {
            let lacks_space = is_short && !assembly.release() || resources.is_large(logical_size);
            if lacks_space && self.memory.unloaded.is_none() && self.io.can_unload() {
                self.restart(Exit::Unload);
            }
        }
    }

    /// Returns the memory of the transactions before the snapshot, which only learners need.
    fn retained_bytes(&mut self) -> u64 {
        let history = &self.state().zab().storage().history;
        let snapshot = history.snapshot().zxid;
        if self.memory.retained.0 != snapshot {
            let entries = history.entries().iter();
            let entries = entries.take_while(|it| it.zxid <= snapshot);
            let sizes = entries.map(|it| (ZooKeeper::weight(&it.txn) + ENTRY_BYTES) as u64);
            self.memory.retained = (snapshot, sizes.sum());
        }
        self.memory.retained.1
    }

    /// Restarts a server that has only an outline, unless a snapshot is about to replace it.
    fn review_unloaded(&mut self) {
        let zab = self.state().zab();
        let history = &zab.storage().history;
        if !history.snapshot().state.is_outline() {
            self.memory.unloaded = None;
            return;
        }
        let (now, last_zxid) = (self.io.now(), history.last_zxid());
        let needs_tree = self.memory.needs_tree || zab.is_leading();
        let deadline = now + SNAPSHOT_TIMEOUT;
        let is_receiving = !zab.transferring.is_empty();
        let unloaded = self.memory.unloaded.get_or_insert(Unloaded {
            last_zxid,
            deadline,
        });
        if needs_tree || last_zxid != unloaded.last_zxid || now >= unloaded.deadline {
            self.restart(Exit::Reload);
        } else if is_receiving {
            unloaded.deadline = deadline;
        }
    }
}
