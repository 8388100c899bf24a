//! Replays operations on a tree that comes from a fuzzy snapshot.
//!
//! ZooKeeper keeps applying transactions while it writes a snapshot, so each znode is from another
//! moment. The log repeats all transactions since the first moment. After the last of them, the
//! tree must be the same as if each had been applied once.
//!
//! An operation finds its path in one of three states:
//!
//! * The path has the right znode, possibly with later values. Operations only assign values, so
//!   the last assignment wins, and no special rule is needed.
//! * The znode is missing, because this operation or a later one deletes it. Only the effect on the
//!   parent remains to be applied.
//! * The path has a *premature* znode, which this transaction or a later one creates. If that znode
//!   obstructs the operation, it is discarded with its descendants. The log creates them again.
//!
//! A conflict selects these rules, and no flag does, because the end of the replay is unknown. A
//! snapshot of ZooKeeper 3.5 does not record it. A follower's snapshot can also be ahead of its own
//! log, so that the last transactions come from the leader. A transaction that keepright has
//! validated never conflicts with an exact tree.
//!
//! Spec: `spec/server/storage.md`. `crates/storage/src/tests/fuzzy_search.rs` checks all
//! interleavings.

use super::{Events, Outcome, count_child};
use crate::znode::quota::Growth;
use crate::znode::{ErrorCode, Node, Tree, path};
use keepright_types::Zxid;

impl Tree {
    /// Replays a create that has failed with `error`.
    #[cold]
    pub(super) fn redo_create(
        &mut self,
        error: ErrorCode,
        path: &str,
        node: &Node<'_>,
        parent_cversion: i32,
        events: &mut Events,
    ) -> Result<Outcome, ErrorCode> {
        // If the parent is missing or ephemeral, the log deletes the right parent later.
        let (ErrorCode::NodeExists, Some(above)) = (error, path::parent(path)) else {
            return Err(error);
        };
        if !self.is_premature(path, node.czxid) {
            // The log does not fit the tree. ZooKeeper then counts the child anyway.
            self.edit(above, |parent| {
                count_child(parent, parent_cversion, node.czxid)
            });
            return Err(error);
        }
        self.discard(vec![path.to_owned()]);
        self.create(path, node, parent_cversion, None, events)
    }

    /// Replays a delete that has failed with `error`.
    #[cold]
    pub(super) fn redo_delete(
        &mut self,
        error: ErrorCode,
        zxid: Zxid,
        path: &str,
        events: &mut Events,
    ) -> Result<(), ErrorCode> {
        let above = path::parent(path).ok_or(error)?;
        if error == ErrorCode::NoNode {
            self.edit(above, |parent| parent.pzxid = parent.pzxid.max(zxid));
            return Err(error);
        }
        let children = self.child_paths(path);
        if !children.iter().all(|child| self.is_premature(child, zxid)) {
            return Err(error);
        }
        self.discard(children);
        self.delete(zxid, path, events)
    }

    /// Replays the deletion of an ephemeral znode that its closing session does not own here.
    #[cold]
    pub(super) fn redo_expiry(&mut self, zxid: Zxid, path: &str, events: &mut Events) {
        if (!self.contains(path) || self.is_premature(path, zxid))
            && let Err(error) = self.delete(zxid, path, events)
        {
            // The session ends in any case.
            let _ = self.redo_delete(error, zxid, path, events);
        }
    }

    /// Returns whether `path` names a znode that the transaction `zxid` or a later one creates.
    fn is_premature(&self, path: &str, zxid: Zxid) -> bool {
        self.node(path).is_some_and(|node| node.czxid >= zxid)
    }

    fn child_paths(&self, path: &str) -> Vec<String> {
        let names = self.children(path).unwrap_or_default();
        names.iter().map(|name| path::join(path, name)).collect()
    }

    /// Removes premature znodes with their descendants. No client has seen them, so there are no
    /// events.
    fn discard(&mut self, mut paths: Vec<String>) {
        while let Some(path) = paths.pop() {
            let children = self.child_paths(&path);
            if children.is_empty() {
                let bytes = self.node(&path).map_or(0, |node| -(node.data.len() as i64));
                self.remove(&path, |_| ());
                self.count_growth(&path, Growth { count: -1, bytes });
            } else {
                paths.push(path);
                paths.extend(children);
            }
        }
    }
}
