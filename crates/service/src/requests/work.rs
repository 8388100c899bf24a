//! Limits the work of a multi or a multiRead, which is atomic and cannot run in slices.
//!
//! `jute.maxbuffer` limits the number of operations, but a short operation can check a long ACL,
//! expand `auth` to many identities, or count a subtree for a quota. Only such *extra* work counts
//! here, in the units of a [job](crate::jobs).
//!
//! Spec: `spec/service/admission.md`. Deviations from ZooKeeper: D261 in `spec/deviations.toml`.

use keepright_data::jute::Request;
use keepright_data::znode::{Acl, Tree, TxnBody, path};

/// The extra work after which a request may cause no more of it.
pub(crate) const MAX_EXTRA: usize = 50_000;
/// A request with up to this number of operations needs no lookups. `maxAclEntries` limits it.
const FEW_OPERATIONS: usize = 128;
/// An ACL of this size is no extra work.
const SHORT_ACL_BYTES: usize = 2048;
/// The size that an ACL entry counts for, apart from its id.
const ENTRY_BYTES: usize = 96;
const CHECKED_BYTES_PER_UNIT: usize = 512;
const STORED_BYTES_PER_UNIT: usize = 128;
const COUNTED_ZNODES_PER_UNIT: usize = 16;
/// The size of the records that raise a sequence counter, apart from their paths.
const RAISE_BYTES: usize = 64;
const LOGGED_BYTES_PER_UNIT: usize = 10;

/// Returns the extra work of one of the `count` operations of a multi, which `tree` includes.
pub(crate) fn of_write(tree: &Tree, body: &TxnBody, count: usize) -> usize {
    let checked = |path: Option<&str>| of_check(tree, path.filter(|_| count > FEW_OPERATIONS));
    match body {
        TxnBody::Create { path, acl, .. } => {
            let counted = tree.counted_at(path).unwrap_or(0) / COUNTED_ZNODES_PER_UNIT;
            checked(path::parent(path)) + extra_bytes(acl) / STORED_BYTES_PER_UNIT + counted
        }
        TxnBody::SetAcl { acl, .. } => extra_bytes(acl) / STORED_BYTES_PER_UNIT,
        TxnBody::Delete { path } => checked(path::parent(path)),
        TxnBody::SetData { path, .. } | TxnBody::Check { path, .. } => checked(Some(path)),
        // A raised counter takes more space in the log than in the request, and ZooKeeper cannot
        // read a very large transaction.
        TxnBody::Multi(parts) => match parts.first() {
            Some(TxnBody::Create { path, .. }) => {
                checked(path::parent(path)) + (RAISE_BYTES + 2 * path.len()) / LOGGED_BYTES_PER_UNIT
            }
            _ => 0,
        },
        _ => 0,
    }
}

/// Returns whether a read stays within the limit.
pub(crate) fn allows_read(tree: &Tree, request: &Request) -> bool {
    let Request::MultiRead(parts) = request else {
        return true;
    };
    let spend = |left: usize, part: &Request| left.checked_sub(of_check(tree, part.path()));
    parts.len() <= FEW_OPERATIONS || parts.iter().try_fold(MAX_EXTRA, spend).is_some()
}

fn of_check(tree: &Tree, path: Option<&str>) -> usize {
    let node = path.and_then(|path| super::visible::node(tree, path));
    node.map_or(0, |node| extra_bytes(node.acl) / CHECKED_BYTES_PER_UNIT)
}

fn extra_bytes(acl: &[Acl]) -> usize {
    let sizes = acl.iter().map(|entry| ENTRY_BYTES + entry.who.id.len());
    sizes.sum::<usize>().saturating_sub(SHORT_ACL_BYTES)
}
