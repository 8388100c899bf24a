//! Transaction timestamps, and the idle time of container and TTL znodes.
//!
//! The service reads no clock. The runtime supplies the time as an input.
//!
//! The wall clock of any server can be wrong, jump or be corrected. Transactions therefore carry
//! wall-clock timestamps only as information for people. Each server measures how long a container
//! or TTL znode has been unchanged with its own monotonic clock, starting when it applies the
//! change. Any server that becomes leader thus has a measurement that is never too long.
//!
//! The leader regularly stores its measurements in the tree, as a [`checkpoint`]. A server that
//! restarts or installs a snapshot continues from there.
//!
//! A data directory from ZooKeeper has only timestamps, so its idle times start at zero. The
//! difference of two timestamps proves nothing, because a clock may have jumped in between.
//!
//! Spec: `spec/service/service.md`. Deviations from ZooKeeper: D80 in `spec/deviations.toml`.

pub mod checkpoint;

use crate::sessions::secret;
use checkpoint::{Ages, Checkpoint, Written};
use keepright_data::znode::{Lifetime, Node, Tree, TxnBody};
use keepright_types::Zxid;
use keepright_types::persistent::OrdMap;
use serde::{Deserialize, Serialize};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

/// A reading of the runtime's clocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Time {
    /// Wall-clock time in milliseconds since the Unix epoch. It can jump in both directions.
    pub stamp_ms: i64,
    /// Monotonic time in milliseconds. Its origin is the boot of the machine if the configuration
    /// has a `boot_id`, and is otherwise arbitrary.
    pub elapsed_ms: i64,
}

/// The current time on one server, and the time of the last change to each container and TTL znode.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Clock {
    stamp_ms: i64,
    /// Monotonic time. Only differences are meaningful.
    now_ms: i64,
    /// The most recent [`Time::elapsed_ms`].
    elapsed_ms: Option<i64>,
    /// The last change of each container and TTL znode.
    unchanged: OrdMap<Arc<str>, Since>,
    /// The number of TTL znodes in `unchanged`.
    ttl_znodes: usize,
    /// The checkpoint in the tree, and the value of `now_ms` when this server first had it.
    checkpoint: Option<(Checkpoint, i64)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Since {
    mzxid: Zxid,
    mtime: i64,
    now_ms: i64,
    has_ttl: bool,
}

impl Clock {
    /// Returns the timestamp for new transactions, in milliseconds since the Unix epoch.
    pub fn stamp_ms(&self) -> i64 {
        self.stamp_ms
    }

    /// Returns the monotonic time in milliseconds. Values from different servers are not
    /// comparable.
    pub fn now_ms(&self) -> i64 {
        self.now_ms
    }

    /// Advances the clock to a new reading.
    pub fn on_time(&mut self, time: Time) {
        self.stamp_ms = time.stamp_ms;
        let before = self.elapsed_ms.unwrap_or(time.elapsed_ms);
        self.now_ms += time.elapsed_ms.saturating_sub(before).max(0);
        self.elapsed_ms = Some(time.elapsed_ms.max(before));
    }

    /// Updates the idle times for the tree of a snapshot, which was recovered or received.
    pub fn restore(&mut self, tree: &Tree) {
        let before = std::mem::take(&mut self.unchanged);
        self.ttl_znodes = 0;
        for (path, node) in expiring_znodes(tree) {
            let same = before.get(path).filter(|since| since.mzxid == node.mzxid);
            let before_ms = same.map_or(0, |since| self.now_ms - since.now_ms);
            self.record_change(path, &node, before_ms);
        }
        self.read_checkpoint(tree);
    }

    /// Updates the idle times after a transaction has been applied. `tree` includes the
    /// transaction.
    pub fn on_applied(&mut self, body: &TxnBody, tree: &Tree) {
        match body {
            TxnBody::Create { path, .. }
            | TxnBody::SetData { path, .. }
            | TxnBody::SetAcl { path, .. }
                if path == checkpoint::PATH =>
            {
                self.read_checkpoint(tree);
            }
            TxnBody::Create { path, .. }
            | TxnBody::SetData { path, .. }
            | TxnBody::Delete { path } => {
                let creates_expiring = matches!(body, TxnBody::Create { lifetime, .. } if is_deleted_when_unused(*lifetime));
                // Most trees have no container or TTL znodes. Skip the lookup for them.
                if !creates_expiring && self.unchanged.is_empty() {
                    return;
                }
                match tree.node(path) {
                    Some(node) if is_deleted_when_unused(node.lifetime()) => {
                        self.record_change(path, &node, 0);
                    }
                    Some(_) | None => self.forget(path),
                }
            }
            TxnBody::Multi(bodies) => bodies.iter().for_each(|body| self.on_applied(body, tree)),
            _ => {}
        }
    }

    /// Returns a lower bound on the milliseconds since the znode at `path` last changed.
    pub fn unchanged_ms(&self, boot_id: u64, path: &str, node: &Node<'_>) -> i64 {
        match self.unchanged.get(path) {
            Some(since) if since.mzxid == node.mzxid => self.elapsed_since(boot_id, since),
            // The znode has a change that is proposed but not yet committed.
            Some(_) | None => 0,
        }
    }

    /// Returns whether there are any container or TTL znodes.
    pub(crate) fn tracks_znodes(&self) -> bool {
        !self.unchanged.is_empty()
    }

    /// Returns the shared copy of `path` if it is a container or TTL znode.
    pub(crate) fn tracked_path(&self, path: &str) -> Option<&Arc<str>> {
        self.unchanged.get_key_value(path).map(|(path, _)| path)
    }

    /// Iterates over the sorted paths of the container and TTL znodes after `last`.
    pub(crate) fn paths_after(&self, last: &str) -> impl Iterator<Item = &Arc<str>> {
        let later = self.unchanged.range::<_, str>((Excluded(last), Unbounded));
        later.map(|(path, _)| path)
    }

    /// Returns whether the deletion of any znode depends on its idle time.
    pub(crate) fn has_timed_znodes(&self, never_used_ms: i64) -> bool {
        self.ttl_znodes > 0 || never_used_ms > 0 && !self.unchanged.is_empty()
    }

    /// Returns the transaction that stores the current idle times in `tree`, or `None` if the tree
    /// has no place for them.
    pub(crate) fn write_checkpoint(
        &self,
        boot_id: u64,
        ages: &Ages,
        tree: &Tree,
    ) -> Option<TxnBody> {
        let time = Time {
            stamp_ms: self.stamp_ms,
            elapsed_ms: self.elapsed_ms?,
        };
        let written = Written { boot_id, time };
        let checkpoint = Checkpoint::new(written, ages, self.now_ms);
        secret::write_private(tree, checkpoint::PATH, checkpoint.encode())
    }

    fn read_checkpoint(&mut self, tree: &Tree) {
        self.checkpoint = Checkpoint::of(tree).map(|checkpoint| (checkpoint, self.now_ms));
    }

    /// Returns the better of two lower bounds on the time since a change: this server's own
    /// measurement, and the checkpoint plus the time since it was written.
    fn elapsed_since(&self, boot_id: u64, since: &Since) -> i64 {
        let stored = self.checkpoint.as_ref().and_then(|(checkpoint, read_ms)| {
            let then_ms = checkpoint.unchanged_ms(since.mzxid, since.mtime)?;
            let on_this_machine = self.elapsed_on_this_machine(boot_id, checkpoint.written);
            Some(then_ms.saturating_add(on_this_machine.max(self.now_ms - read_ms)))
        });
        stored.unwrap_or(0).max(self.now_ms - since.now_ms)
    }

    /// Returns the time since a checkpoint was written if that happened on this machine since its
    /// last boot, and 0 otherwise. This time includes any period in which no server ran.
    fn elapsed_on_this_machine(&self, boot_id: u64, written: Written) -> i64 {
        let is_same_boot = boot_id != 0 && boot_id == written.boot_id;
        let Some(elapsed_ms) = self.elapsed_ms.filter(|_| is_same_boot) else {
            return 0;
        };
        // Clones of a running virtual machine have the same boot id but different uptimes. Time
        // therefore counts only if the wall clock agrees that it has passed.
        let by_wall_clock = self.stamp_ms.saturating_sub(written.time.stamp_ms);
        by_wall_clock.min(elapsed_ms.saturating_sub(written.time.elapsed_ms))
    }

    fn record_change(&mut self, path: &str, node: &Node<'_>, before_ms: i64) {
        let since = Since {
            mzxid: node.mzxid,
            mtime: node.mtime,
            now_ms: self.now_ms - before_ms,
            has_ttl: matches!(node.lifetime(), Lifetime::Ttl(_)),
        };
        let before = self.unchanged.insert(path.into(), since);
        self.ttl_znodes += usize::from(since.has_ttl);
        self.ttl_znodes -= usize::from(before.is_some_and(|before| before.has_ttl));
    }

    fn forget(&mut self, path: &str) {
        let before = self.unchanged.remove(path);
        self.ttl_znodes -= usize::from(before.is_some_and(|before| before.has_ttl));
    }
}

fn expiring_znodes(tree: &Tree) -> impl Iterator<Item = (&str, Node<'_>)> {
    tree.containers_and_ttl_znodes()
        .filter_map(|path| Some((path, tree.node(path)?)))
}

/// Returns whether the leader deletes a znode with this lifetime once it is unused.
pub(crate) fn is_deleted_when_unused(lifetime: Lifetime) -> bool {
    matches!(lifetime, Lifetime::Container | Lifetime::Ttl(_))
}
