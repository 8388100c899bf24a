//! ClickHouse Keeper's write operations, expressed as ZooKeeper transactions.
//!
//! The log therefore contains nothing that ZooKeeper cannot read. Each operation checks the same
//! ACLs as the ZooKeeper operations that it consists of.
//!
//! Spec: `spec/service/service.md`. Deviations from ZooKeeper: D61 in `spec/deviations.toml`.

#[cfg(feature = "mutants")]
use crate::hooks::condition::Condition::RemovalHasChildren;
use crate::requests::prepare::{self, ANY_VERSION, Requester};
use crate::requests::visible;
use keepright_data::jute::{CreateMode, KeeperWrite};
use keepright_data::znode::{ErrorCode, Perms, Stat, Tree, TxnBody, path};
use keepright_zab::mutant;

/// Maximum size of the transaction for one recursive removal. ZooKeeper cannot read transactions
/// that are much larger.
const MAX_REMOVAL_BYTES: usize = 1 << 20;

/// Size of one deletion in the log, excluding its path.
const DELETION_BYTES: usize = 16;

/// Validates an operation against `tree` and returns its transaction, or the error for the client.
pub fn operation(
    tree: &Tree,
    requester: Requester,
    requested: KeeperWrite,
) -> Result<TxnBody, ErrorCode> {
    match requested {
        KeeperWrite::CheckNotExists { path, version } => {
            match prepare::check(tree, requester, &path, version) {
                Ok(_) => Err(ErrorCode::NodeExists),
                Err(ErrorCode::NoNode | ErrorCode::BadVersion) => Ok(nothing()),
                Err(error) => Err(error),
            }
        }
        KeeperWrite::CheckStat {
            path,
            version,
            stat,
        } => {
            let node = prepare::check(tree, requester, &path, version)?;
            if matches_stat(&visible::stat(tree, &path, &node), &stat) {
                Ok(nothing())
            } else {
                Err(ErrorCode::BadVersion)
            }
        }
        KeeperWrite::CreateIfNotExists {
            path,
            data,
            acl,
            mode,
        } => {
            // A sequential name is always new, so "if not exists" is meaningless for it.
            if !matches!(mode, CreateMode::Persistent | CreateMode::Ephemeral) {
                return Err(ErrorCode::BadArguments);
            }
            match prepare::create(tree, requester, path, data, &acl, mode) {
                Err(ErrorCode::NodeExists) => Ok(nothing()),
                result => result,
            }
        }
        KeeperWrite::TryRemove { path, version } => {
            match prepare::delete(tree, requester, path, version) {
                Err(ErrorCode::NoNode | ErrorCode::BadVersion | ErrorCode::NotEmpty) => {
                    Ok(nothing())
                }
                result => result,
            }
        }
        KeeperWrite::RemoveRecursive { path, limit } => removal(tree, requester, path, limit),
    }
}

/// Returns a no-op for a multi: a check of the root, which always exists.
fn nothing() -> TxnBody {
    let path = "/".to_owned();
    let version = ANY_VERSION;
    TxnBody::Check { path, version }
}

/// Returns whether `stat` matches `expected`, in which -1 matches any value.
fn matches_stat(stat: &Stat, expected: &Stat) -> bool {
    let mut fields = numbers(stat).into_iter().zip(numbers(expected));
    fields.all(|(is, expected)| expected == -1 || is == expected)
}

fn numbers(stat: &Stat) -> [i64; 11] {
    [
        stat.czxid.0 as i64,
        stat.mzxid.0 as i64,
        stat.ctime,
        stat.mtime,
        stat.version.into(),
        stat.cversion.into(),
        stat.aversion.into(),
        stat.ephemeral_owner.0,
        stat.data_length.into(),
        stat.num_children.into(),
        stat.pzxid.0 as i64,
    ]
}

/// Prepares the deletion of a subtree, leaves first. Each znode needs the same permission as an
/// ordinary delete.
fn removal(
    tree: &Tree,
    requester: Requester,
    path: String,
    limit: u32,
) -> Result<TxnBody, ErrorCode> {
    match prepare::delete(tree, requester, path.clone(), ANY_VERSION) {
        Err(ErrorCode::NoNode) => return Ok(nothing()),
        Err(ErrorCode::NotEmpty) | Ok(_) => {}
        Err(error) => return Err(error),
    }
    let mut paths = vec![path];
    let mut looked_at = 0;
    let mut bytes = 0;
    while let Some(above) = paths.get(looked_at).cloned() {
        looked_at += 1;
        bytes += above.len() + DELETION_BYTES;
        let node = visible::node(tree, &above).ok_or(ErrorCode::NoNode)?;
        let has_children = node.num_children > 0;
        mutant!(
            requester.config.hooks,
            has_children = condition(RemovalHasChildren)
        );
        if has_children {
            prepare::permit(&node, Perms::DELETE, requester)?;
        }
        if paths.len() + node.num_children as usize > limit as usize || bytes > MAX_REMOVAL_BYTES {
            return Err(ErrorCode::NotEmpty);
        }
        let names = visible::children(tree, &above).unwrap_or_default();
        paths.extend(names.iter().map(|name| path::join(&above, name)));
    }
    let deletions = paths.into_iter().rev();
    let deletions = deletions.map(|path| TxnBody::Delete { path });
    Ok(TxnBody::Multi(deletions.chain([nothing()]).collect()))
}
