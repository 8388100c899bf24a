//! Raises a counter of a znode, so that a restored znode repeats no sequence number and no version.
//!
//! ZooKeeper's log has no record for this. But each create records the new counter of its parent, so
//! the transaction creates a child with the requested counter, and deletes it again. Likewise, a
//! setData records the new version.
//!
//! Spec: `spec/service/service.md`. Deviations from ZooKeeper: D320 in `spec/deviations.toml`.

use crate::requests::prepare::{self, ANY_VERSION, Requester};
use keepright_data::znode::{Acl, AuthId, Data, ErrorCode, Lifetime, Perms, Tree, TxnBody, path};
use keepright_types::Zxid;

/// The transaction has the path three times, and must stay small enough for ZooKeeper.
const MAX_PATH_BYTES: usize = 64 << 10;

/// Returns the operations that raise the counter of `path` to at least `to`, in the multi `zxid`.
/// A check marks their end.
pub(crate) fn raise(
    tree: &Tree,
    zxid: Zxid,
    requester: Requester,
    path: String,
    is_version: bool,
    to: i32,
) -> Result<TxnBody, ErrorCode> {
    let node = prepare::valid_node(tree, &path)?;
    // An exhausted counter stops the writes of all clients, and nothing can lower it again. The
    // creator of a znode needs no permission, because it also chooses the ACL.
    if node.czxid != zxid {
        requester.require_superuser()?;
    }
    if node.is_ephemeral() {
        return Err(ErrorCode::NoChildrenForEphemerals);
    }
    let child = path::join(&path, &format!(".raise-sequence-{to}"));
    if child.starts_with("/zookeeper/") || path.len() > MAX_PATH_BYTES {
        return Err(ErrorCode::BadArguments);
    }
    let end = TxnBody::Check {
        path: path.clone(),
        version: ANY_VERSION,
    };
    if to
        <= if is_version {
            node.version
        } else {
            node.cversion
        }
    {
        return Ok(end);
    }
    if is_version {
        let (data, version) = (node.data.into(), to);
        let set = TxnBody::SetData {
            path,
            data,
            version,
        };
        return Ok(TxnBody::Multi(vec![set, end]));
    }
    if tree.contains(&child) {
        return Err(ErrorCode::NodeExists);
    }
    // Clients receive no watch events for a znode that they may not read.
    let unreadable = Acl {
        perms: Perms::DELETE,
        who: AuthId::new("world", "anyone"),
    };
    let create = TxnBody::Create {
        path: child.clone(),
        data: Data::NULL,
        acl: [unreadable].into(),
        lifetime: Lifetime::Persistent,
        parent_cversion: to,
    };
    let delete = TxnBody::Delete { path: child };
    Ok(TxnBody::Multi(vec![create, delete, end]))
}
