//! ClickHouse Keeper's listings: filtered by kind, with stats and data, or recursive.
//!
//! A client learns at most the name of a znode that it may not read. Responses have a size limit.
//!
//! Spec: `spec/service/service.md`.

use crate::requests::response::MAX_RESPONSE_BYTES;
use crate::requests::visible;
use keepright_data::jute::{KeeperList, Kinds, Listed, Response};
use keepright_data::znode::{ErrorCode, Identities, Node, Tree, path};

/// Returns the response to a listing of `path`.
pub(crate) fn list(
    tree: &Tree,
    auth: &Identities,
    path: &str,
    list: KeeperList,
) -> Result<Response, ErrorCode> {
    let node = visible::readable(tree, auth, path)?;
    let (kinds, with_stats, with_data) = match list {
        KeeperList::Recursive { limit } => return below(tree, auth, path, limit as usize),
        KeeperList::Filtered(kinds) => (kinds, false, false),
        KeeperList::WithStatsAndData { kinds, stats, data } => (kinds, stats, data),
    };
    let mut listed = Listed {
        names: Vec::new(),
        stat: visible::stat(tree, path, &node),
        stats: Vec::new(),
        data: Vec::new(),
    };
    let reads_children = kinds != Kinds::All || with_stats || with_data;
    let mut remaining_bytes = MAX_RESPONSE_BYTES;
    for name in visible::names(tree, path).map(String::from_utf8_lossy) {
        let mut size = name.len();
        if reads_children {
            let path = path::join(path, &name);
            // The parent's ACL allows the client to see the child's name, but not its kind.
            let child = visible::readable(tree, auth, &path)?;
            if !is_one_of(kinds, &child) {
                continue;
            }
            if with_stats {
                listed.stats.push(visible::stat(tree, &path, &child));
            }
            if with_data {
                size += child.data.len();
                listed.data.push(child.data.into());
            }
        }
        remaining_bytes = remaining_bytes
            .checked_sub(size)
            .ok_or(ErrorCode::MarshallingError)?;
        listed.names.push(name.into_owned());
    }
    Ok(match list {
        KeeperList::WithStatsAndData { .. } => Response::Listed(Box::new(listed)),
        _ => Response::ChildrenAndStat(listed.names, listed.stat),
    })
}

fn is_one_of(kinds: Kinds, node: &Node<'_>) -> bool {
    match kinds {
        Kinds::All => true,
        Kinds::Persistent => !node.is_ephemeral(),
        Kinds::Ephemeral => node.is_ephemeral(),
    }
}

/// Lists the descendants of `top` in breadth-first order. A znode that the client may not read is
/// omitted with its subtree.
fn below(tree: &Tree, auth: &Identities, top: &str, limit: usize) -> Result<Response, ErrorCode> {
    let mut paths: Vec<String> = Vec::new();
    let mut looked_at = 0;
    let mut remaining_bytes = MAX_RESPONSE_BYTES;
    let mut above = top.to_owned();
    loop {
        for name in visible::names(tree, &above).map(String::from_utf8_lossy) {
            let path = path::join(&above, &name);
            if visible::readable(tree, auth, &path).is_err() {
                continue;
            }
            if paths.len() == limit {
                return Ok(Response::Children(paths));
            }
            let left = remaining_bytes.checked_sub(path.len());
            remaining_bytes = left.ok_or(ErrorCode::MarshallingError)?;
            paths.push(path);
        }
        let Some(next) = paths.get(looked_at) else {
            return Ok(Response::Children(paths));
        };
        above.clone_from(next);
        looked_at += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keepright_data::jute::Kinds;
    use keepright_data::znode::{Data, SessionId, TreeBuilder};
    use keepright_types::Zxid;

    #[test]
    fn listing_larger_than_64_mib_is_rejected() {
        let half = MAX_RESPONSE_BYTES / 2;
        let name = "a".repeat(half);
        let data = Data::from(vec![0; half]);
        let full = Node {
            data: (&data).into(),
            ..Node::initial()
        };
        let mut ephemeral = Node::initial();
        ephemeral.ephemeral_owner = SessionId(1);
        let mut builder = TreeBuilder::new(Zxid(1));
        for (path, node) in [
            ("/", Node::initial()),
            (&format!("/{name}"), full),
            ("/b", ephemeral),
            (&format!("/{name}/c"), Node::initial()),
        ] {
            builder.node(path, node).expect("it has a parent");
        }
        let tree = builder.finish().expect("a tree");
        let fits = |requested| list(&tree, &[].into(), "/", requested).map(drop);
        let of_kind = |kinds, data| KeeperList::WithStatsAndData {
            kinds,
            stats: true,
            data,
        };
        let too_long = Err(ErrorCode::MarshallingError);
        assert_eq!(
            fits(of_kind(Kinds::Persistent, true)),
            Ok(()),
            "exactly at the limit"
        );
        assert_eq!(fits(of_kind(Kinds::All, true)), too_long);
        assert_eq!(fits(of_kind(Kinds::All, false)), Ok(()));
        // The third path contains the long name of the first znode.
        assert_eq!(fits(KeeperList::Recursive { limit: 2 }), Ok(()));
        assert_eq!(fits(KeeperList::Recursive { limit: 3 }), too_long);
    }
}
