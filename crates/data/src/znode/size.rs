//! The logical size of a tree: an estimate of its size in memory and in a snapshot.
//!
//! It depends only on the znodes, so all servers compute the same value, and a delete reduces it at
//! once.
//!
//! Spec: `spec/service/admission.md`.

use super::Acl;

/// The size of a znode without its path and data. It takes 76 bytes in a snapshot.
pub(super) const ZNODE_BYTES: u64 = 96;
/// The additional size of a znode that has children.
pub(super) const CHILD_LIST_BYTES: u64 = 192;
/// The size of an entry in an index, without its key.
const INDEX_ENTRY_BYTES: u64 = 128;
/// The size of an ACL entry without its scheme and id.
const ACL_ENTRY_BYTES: usize = 80;

/// Returns the additional size of an ephemeral, container or TTL znode. Indexes repeat its path.
pub(super) fn of_owned(path: &str) -> u64 {
    INDEX_ENTRY_BYTES + 2 * path.len() as u64
}

/// Returns the size of a distinct ACL in a tree.
pub(super) fn of_interned(acl: &[Acl]) -> u64 {
    INDEX_ENTRY_BYTES + of_acl(acl) as u64
}

/// Returns the size of the entries of an ACL.
pub(super) fn of_acl(acl: &[Acl]) -> usize {
    let size = |entry: &Acl| ACL_ENTRY_BYTES + entry.who.scheme.len() + entry.who.id.len();
    acl.iter().map(size).sum()
}
