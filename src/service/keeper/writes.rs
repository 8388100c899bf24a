//! ClickHouse Keeper's writes: operations that ZooKeeper does not have, made of those that it has.
//!
//! Spec: `spec/5-service.md`, "ClickHouse Keeper's operations". The log holds nothing that ZooKeeper could not read. What this must never
//! do: delete, or tell of, what an access control list forbids; or let a transaction through that [`Tree::apply`] would refuse.
//!
//! Departs from ZooKeeper: D61 in `spec/deviations.toml`.

use crate::requests::prepare::{self, ANY_VERSION, Asker};
use crate::requests::visible;
use crate::variant::Variant;
use jute::{CreateMode, KeeperWrite, MultiResult};
use znode::{ErrorCode, Outcome, Perms, Stat, Tree, TxnBody, path};

/// How many bytes of paths one removal may put into the log: ZooKeeper reads no transaction that is much larger.
const LARGEST_REMOVAL: usize = 1 << 20;

/// What the log has for a path, beside the path.
const DELETION: usize = 16;

/// What an operation is answered with in a multi, when it was one.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Form {
    /// Its opcode.
    Done(i32),
    /// The path of a znode that was created, or was there.
    Created(String),
    /// As many deletions as there were, and a check behind them.
    Removed(i32),
}

impl Form {
    /// What a request is to be answered with.
    pub fn of(asked: &KeeperWrite) -> Self {
        match asked {
            KeeperWrite::CreateIfNotExists { path, .. } => Self::Created(path.clone()),
            KeeperWrite::RemoveRecursive { .. } => Self::Removed(asked.opcode()),
            KeeperWrite::CheckNotExists { .. }
            | KeeperWrite::CheckStat { .. }
            | KeeperWrite::TryRemove { .. } => Self::Done(asked.opcode()),
        }
    }

    /// The answer, from the first of the outcomes that are left.
    pub fn result(self, outcomes: &mut impl Iterator<Item = Outcome>) -> Option<MultiResult> {
        Some(match self {
            Self::Done(opcode) => outcomes.next().map(|_| MultiResult::Done(opcode))?,
            Self::Created(path) => outcomes
                .next()
                .map(|_| MultiResult::CreateIfNotExists(path))?,
            Self::Removed(opcode) => outcomes
                .find(|outcome| *outcome == Outcome::Checked)
                .map(|_| MultiResult::Done(opcode))?,
        })
    }
}

/// What an operation changes in `tree`, or why it may not.
pub fn operation(tree: &Tree, asker: Asker, asked: KeeperWrite) -> Result<TxnBody, ErrorCode> {
    match asked {
        KeeperWrite::CheckNotExists { path, version } => {
            match prepare::check(tree, asker, &path, version) {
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
            let node = prepare::check(tree, asker, &path, version)?;
            match is_like(&visible::stat(tree, &path, &node), &stat) {
                true => Ok(nothing()),
                false => Err(ErrorCode::BadVersion),
            }
        }
        KeeperWrite::CreateIfNotExists {
            path,
            data,
            acl,
            mode,
        } => {
            // A name that gets a number is always new.
            if !matches!(mode, CreateMode::Persistent | CreateMode::Ephemeral) {
                return Err(ErrorCode::BadArguments);
            }
            content_with(
                &[ErrorCode::NodeExists],
                prepare::create(tree, asker, path, data, &acl, mode),
            )
        }
        KeeperWrite::TryRemove { path, version } => content_with(
            &[
                ErrorCode::NoNode,
                ErrorCode::BadVersion,
                ErrorCode::NotEmpty,
            ],
            prepare::delete(tree, asker, path, version),
        ),
        KeeperWrite::RemoveRecursive { path, limit } => removal(tree, asker, path, limit),
    }
}

/// A part of a multi that changes nothing: the root is always there.
fn nothing() -> TxnBody {
    let path = "/".to_owned();
    let version = ANY_VERSION;
    TxnBody::Check { path, version }
}

/// Takes these errors for a success.
fn content_with(
    errors: &[ErrorCode],
    result: Result<TxnBody, ErrorCode>,
) -> Result<TxnBody, ErrorCode> {
    match result {
        Err(error) if errors.contains(&error) => Ok(nothing()),
        result => result,
    }
}

/// Whether a stat is what was expected; -1 expects nothing.
fn is_like(stat: &Stat, expected: &Stat) -> bool {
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

/// The deletion of a znode and all below it, from the leaves up. Each needs the permission that a delete of its own would need.
fn removal(tree: &Tree, asker: Asker, path: String, limit: u32) -> Result<TxnBody, ErrorCode> {
    match prepare::delete(tree, asker, path.clone(), ANY_VERSION) {
        Err(ErrorCode::NoNode) => return Ok(nothing()),
        Err(ErrorCode::NotEmpty) | Ok(_) => {}
        Err(error) => return Err(error),
    }
    let variant = asker.config.variant;
    let mut paths = vec![path];
    let (mut looked_at, mut bytes) = (0, 0);
    while let Some(above) = paths.get(looked_at).cloned() {
        looked_at += 1;
        bytes += above.len() + DELETION;
        let node = visible::node(tree, &above).ok_or(ErrorCode::NoNode)?;
        if node.num_children > 0 && variant != Variant::RemovalIgnoresAcl {
            prepare::permit(&node, Perms::DELETE, asker)?;
        }
        if paths.len() + node.num_children as usize > limit as usize || bytes > LARGEST_REMOVAL {
            if variant != Variant::PartialRemoval {
                return Err(ErrorCode::NotEmpty);
            }
            let is_leaf =
                |path: &String| tree.node(path).is_some_and(|node| node.num_children == 0);
            paths.retain(is_leaf);
            break;
        }
        let names = visible::children(tree, &above).unwrap_or_default();
        paths.extend(names.iter().map(|name| path::join(&above, name)));
    }
    let deletions = paths.into_iter().rev();
    let deletions = deletions.map(|path| TxnBody::Delete { path });
    Ok(TxnBody::Multi(deletions.chain([nothing()]).collect()))
}
