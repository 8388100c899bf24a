//! Transaction timestamps, and the idle time of container and TTL znodes.
//!
//! The service reads no clock. The runtime supplies the time as an input.
//!
//! The wall clock of any server can be wrong, jump or be corrected. Transactions therefore carry
//! wall-clock timestamps only as information for people. Each server measures how long a container
//! or TTL znode has been unchanged with its own monotonic clock, starting when it applies the
//! change. Any server that becomes leader thus has a measurement that is never too long.
//!
//! For changes from before its start, a server has only timestamps. It counts only the part of
//! their difference that exceeds one day. This applies even if one leader wrote both timestamps,
//! because its clock may have been corrected in between.
//!
//! Spec: `spec/5-service.md`. Deviations from ZooKeeper: D80 in `spec/deviations.toml`.

use serde::{Deserialize, Serialize};
use std::sync::Arc;
use types::Zxid;
use types::persistent::OrdMap;
use znode::{Lifetime, Node, Tree, TxnBody};

/// Maximum wall-clock error that is tolerated when two timestamps are compared.
const TOLERANCE_MS: i64 = 24 * 60 * 60 * 1000;

/// A reading of the runtime's clocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Time {
    /// Wall-clock time in milliseconds since the Unix epoch. It never decreases while a server
    /// runs.
    pub stamp_ms: i64,
    /// Monotonic time in milliseconds since an arbitrary origin.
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
    /// The last transaction that was on disk when the server started.
    recovered: Zxid,
    /// The last timestamp that was on disk when the server started.
    last_stamp: Option<i64>,
    /// The last change of each container and TTL znode.
    unchanged: OrdMap<Arc<str>, Since>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Since {
    mzxid: Zxid,
    now_ms: i64,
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
        self.stamp_ms = self.stamp_ms.max(time.stamp_ms);
        let before = self.elapsed_ms.unwrap_or(time.elapsed_ms);
        self.now_ms += time.elapsed_ms.saturating_sub(before).max(0);
        self.elapsed_ms = Some(time.elapsed_ms.max(before));
    }

    /// Initializes the idle times at startup. `recovered` is the last transaction on disk, and
    /// `last_stamp` is the last timestamp on disk.
    pub fn start(&mut self, tree: &Tree, recovered: Zxid, last_stamp: Option<i64>) {
        (self.recovered, self.last_stamp) = (recovered, last_stamp);
        for (path, node) in expiring_znodes(tree) {
            self.record_change(path, &node, self.before_start(&node));
        }
    }

    /// Updates the idle times after a snapshot has replaced the tree.
    pub fn restore(&mut self, tree: &Tree) {
        let before = std::mem::take(&mut self.unchanged);
        for (path, node) in expiring_znodes(tree) {
            match before.get(path) {
                Some(since) if since.mzxid == node.mzxid => {
                    self.unchanged.insert(path.into(), *since);
                }
                Some(_) | None => self.record_change(path, &node, 0),
            }
        }
    }

    /// Updates the idle times after a transaction has been applied. `tree` includes the
    /// transaction.
    pub fn on_applied(&mut self, body: &TxnBody, tree: &Tree) {
        match body {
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
                        self.record_change(path, &node, self.before_start(&node));
                    }
                    Some(_) | None => drop(self.unchanged.remove(&**path)),
                }
            }
            TxnBody::Multi(bodies) => bodies.iter().for_each(|body| self.on_applied(body, tree)),
            _ => {}
        }
    }

    /// Returns a lower bound on the milliseconds since the znode at `path` last changed.
    pub fn unchanged_ms(&self, path: &str, node: &Node<'_>) -> i64 {
        match self.unchanged.get(path) {
            Some(since) if since.mzxid == node.mzxid => self.now_ms - since.now_ms,
            // The znode has a change that is proposed but not yet committed.
            Some(_) | None => 0,
        }
    }

    /// Returns a lower bound on how long a znode had been unchanged when the server started.
    fn before_start(&self, node: &Node<'_>) -> i64 {
        let Some(last) = self.last_stamp.filter(|_| node.mzxid <= self.recovered) else {
            return 0;
        };
        let stamped = last.saturating_sub(node.mtime);
        stamped.saturating_sub(TOLERANCE_MS).max(0)
    }

    fn record_change(&mut self, path: &str, node: &Node<'_>, before_ms: i64) {
        let since = Since {
            mzxid: node.mzxid,
            now_ms: self.now_ms - before_ms,
        };
        self.unchanged.insert(path.into(), since);
    }
}

fn expiring_znodes(tree: &Tree) -> impl Iterator<Item = (&str, Node<'_>)> {
    tree.containers_and_ttl_znodes()
        .filter_map(|path| Some((path, tree.node(path)?)))
}

/// Returns whether the leader deletes a znode with this lifetime once it is unused.
fn is_deleted_when_unused(lifetime: Lifetime) -> bool {
    matches!(lifetime, Lifetime::Container | Lifetime::Ttl(_))
}
