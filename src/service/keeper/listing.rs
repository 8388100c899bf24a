//! ClickHouse Keeper's lists: children of one kind, with their stats and data, and all that is below a znode.
//!
//! Spec: `spec/5-service.md`, "ClickHouse Keeper's operations". What it must never do: say more of a znode than its name to who may not
//! read it, or make an answer that has no end.

use crate::requests::response::{LARGEST, permit};
use crate::requests::visible;
use jute::{KeeperList, Kinds, Listed, Response};
use znode::{ErrorCode, Identities, Node, Perms, Tree, acl, path};

/// The answer to a list.
pub(crate) fn list(
    tree: &Tree,
    auth: &Identities,
    path: &str,
    list: KeeperList,
) -> Result<Response, ErrorCode> {
    let node = visible::node(tree, path).ok_or(ErrorCode::NoNode)?;
    permit(node.acl, Perms::READ, auth)?;
    let (kinds, with_stats, with_data) = match list {
        KeeperList::Recursive { limit } => return below(tree, auth, path, limit as usize),
        KeeperList::Filtered(kinds) => (kinds, false, false),
        KeeperList::WithStatsAndData { kinds, stats, data } => (kinds, stats, data),
    };
    let mut listed = Listed {
        names: visible::children(tree, path).unwrap_or_default(),
        stat: visible::stat(tree, path, &node),
        stats: Vec::new(),
        data: Vec::new(),
    };
    if kinds != Kinds::All || with_stats || with_data {
        let mut room = LARGEST;
        for name in std::mem::take(&mut listed.names) {
            let path = path::join(path, &name);
            let child = visible::node(tree, &path).ok_or(ErrorCode::NoNode)?;
            // Its name is no secret, but what kind it is would be one.
            permit(child.acl, Perms::READ, auth)?;
            if !is_one_of(kinds, &child) {
                continue;
            }
            let size = name.len() + usize::from(with_data) * child.data.len();
            room = room.checked_sub(size).ok_or(ErrorCode::MarshallingError)?;
            listed.names.push(name);
            if with_stats {
                listed.stats.push(visible::stat(tree, &path, &child));
            }
            if with_data {
                listed.data.push(child.data.into());
            }
        }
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

/// The paths below a znode, level by level. What the client may not read is left out, with all that is below it.
fn below(tree: &Tree, auth: &Identities, top: &str, limit: usize) -> Result<Response, ErrorCode> {
    let mut paths: Vec<String> = Vec::new();
    let (mut looked_at, mut room) = (0, LARGEST);
    let mut above = top.to_owned();
    loop {
        for name in visible::children(tree, &above).unwrap_or_default() {
            let path = path::join(&above, &name);
            let may_read = |node: Node<'_>| acl::permits(node.acl, Perms::READ, auth);
            if !visible::node(tree, &path).is_some_and(may_read) {
                continue;
            }
            if paths.len() == limit {
                return Ok(Response::Children(paths));
            }
            let left = room.checked_sub(path.len());
            room = left.ok_or(ErrorCode::MarshallingError)?;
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
    use jute::Kinds;
    use types::Zxid;
    use znode::{Data, SessionId, TreeBuilder};

    #[test]
    fn a_list_is_refused_if_its_names_and_data_are_more_than_64_mib() {
        let half = LARGEST / 2;
        let (name, data) = ("a".repeat(half), Data::from(vec![0; half]));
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
        let fits = |asked| list(&tree, &[].into(), "/", asked).map(drop);
        let of_kind = |kinds, data| KeeperList::WithStatsAndData {
            kinds,
            stats: true,
            data,
        };
        let too_long = Err(ErrorCode::MarshallingError);
        assert_eq!(fits(of_kind(Kinds::Persistent, true)), Ok(()), "just so");
        assert_eq!(fits(of_kind(Kinds::All, true)), too_long);
        assert_eq!(fits(of_kind(Kinds::All, false)), Ok(()));
        // The path of the third has the name of the first in it.
        assert_eq!(fits(KeeperList::Recursive { limit: 2 }), Ok(()));
        assert_eq!(fits(KeeperList::Recursive { limit: 3 }), too_long);
    }
}
