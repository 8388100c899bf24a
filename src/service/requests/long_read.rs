//! Reads that take long: lists of thousands of names, and counts of large parts of the tree.
//!
//! Spec: `spec/6-server.md`, "Long answers". A clone of the tree costs nothing and never changes, so another thread can make such an
//! answer while this one serves others. What it must never do: say anything else than an answer that is made at once.

use crate::requests::classify::Read;
use crate::requests::response;
use crate::{keeper::listing, requests::visible};
use jute::{KeeperList, KeeperRead, Reply};
use serde::{Serialize, Serializer};
use types::Zxid;
use znode::{Identities, Node, Perms, SessionId, Stat, Tree, acl};

/// A list takes long if its answer has more bytes than this.
const LONG: usize = 64 << 10;
/// To count the znodes below one takes long if the tree has more than this.
const MANY: usize = 10_000;

/// A read, and all that its answer depends on.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LongRead {
    pub session: SessionId,
    pub xid: i32,
    /// The last transaction that the tree includes.
    pub zxid: Zxid,
    tree: Tree,
    auth: Identities,
    path: String,
    asked: Asked,
}

/// Lists of children with the same version are the same, whoever has asked and when.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListVersion {
    path: String,
    stat: Stat,
    with_stat: bool,
}

/// What a read wants to know of a znode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Asked {
    /// The names of its children.
    Names { with_stat: bool },
    /// How many znodes are below it.
    Count,
    /// ClickHouse Keeper's list.
    Keeper(KeeperList),
}

impl Asked {
    /// What a read asks, and of which znode, if the answer takes long.
    pub(crate) fn of<'a>(read: &'a Read, tree: &Tree) -> Option<(Self, &'a str)> {
        match read {
            Read::GetChildren {
                path, with_stat, ..
            } => {
                let with_stat = *with_stat;
                let is_long = response::list_size(tree, path) > LONG;
                is_long.then_some((Self::Names { with_stat }, path))
            }
            Read::Descendants { path } => {
                (tree.znode_count() > MANY).then_some((Self::Count, path))
            }
            // Whether there is a watch depends on the answer, so such a one is made at once.
            Read::Keeper(KeeperRead {
                path,
                watch: false,
                list,
            }) => {
                let is_long = match list {
                    KeeperList::Recursive { limit } => {
                        tree.znode_count().min(*limit as usize) > MANY
                    }
                    _ => response::list_size(tree, path) > LONG,
                };
                is_long.then_some((Self::Keeper(*list), path))
            }
            _ => None,
        }
    }
}

impl LongRead {
    pub(crate) fn new(
        (session, xid, zxid): (SessionId, i32, Zxid),
        tree: &Tree,
        auth: &Identities,
        (asked, path): (Asked, &str),
    ) -> Self {
        Self {
            session,
            xid,
            zxid,
            tree: tree.clone(),
            auth: auth.clone(),
            path: path.to_owned(),
            asked,
        }
    }

    /// The answer. To make it takes from a millisecond up to some hundreds.
    pub fn answer(&self) -> Reply {
        let (tree, auth, path) = (&self.tree, &self.auth, &self.path);
        Reply {
            xid: self.xid,
            zxid: self.zxid,
            result: match self.asked {
                Asked::Names { with_stat } => response::get_children(tree, auth, path, with_stat),
                Asked::Count => response::descendants(tree, auth, path),
                Asked::Keeper(list) => listing::list(tree, auth, path, list),
            },
        }
    }

    /// The version of the answer, if that is a list of names which this client may read.
    pub fn version(&self) -> Option<ListVersion> {
        let (node, with_stat) = self.listed()?;
        Some(ListVersion {
            path: self.path.clone(),
            stat: node.stat(),
            with_stat,
        })
    }

    /// The bytes of an answer that has a version, straight from the tree: a string for each name would take several times as long.
    pub fn encode_children(&self) -> Option<Vec<u8>> {
        let (node, with_stat) = self.listed()?;
        let stat = with_stat.then(|| visible::stat(&self.tree, &self.path, &node));
        let names = visible::names(&self.tree, &self.path);
        Some(jute::encode_children(
            (self.xid, self.zxid),
            names,
            stat,
            self.size(),
        ))
    }

    /// The znode whose children's names are asked for, if this client may read it; and whether with its stat.
    fn listed(&self) -> Option<(Node<'_>, bool)> {
        let Asked::Names { with_stat } = self.asked else {
            return None;
        };
        let node = visible::node(&self.tree, &self.path)?;
        acl::permits(node.acl, Perms::READ, &self.auth).then_some((node, with_stat))
    }

    /// About how many bytes the answer will have.
    pub fn size(&self) -> usize {
        match self.asked {
            Asked::Names { .. } | Asked::Keeper(_) => response::list_size(&self.tree, &self.path),
            Asked::Count => 0,
        }
    }
}

/// In a journal stands what the client is told.
impl Serialize for LongRead {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.session, self.answer()).serialize(serializer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jute::Kinds;
    use znode::TreeBuilder;

    /// The root has so many children.
    fn tree(children: usize) -> Tree {
        let mut builder = TreeBuilder::new(Zxid(1));
        let paths = (0..children).map(|number| format!("/{number}"));
        for path in ["/".to_owned()].into_iter().chain(paths) {
            builder
                .node(&path, Node::initial())
                .expect("it has a parent");
        }
        builder.finish().expect("a tree")
    }

    #[test]
    fn a_list_has_a_version_only_for_who_may_read_it() {
        let mut builder = TreeBuilder::new(Zxid(1));
        let acl = &acl::deny_all();
        builder
            .node(
                "/",
                Node {
                    acl,
                    ..Node::initial()
                },
            )
            .expect("a path");
        let tree = builder.finish().expect("a tree");
        let version = |scheme, asked| {
            let auth = [znode::AuthId::new(scheme, "bob")].into();
            LongRead::new((SessionId(1), 1, Zxid(1)), &tree, &auth, (asked, "/")).version()
        };
        let names = |with_stat| Asked::Names { with_stat };
        assert_ne!(
            version("super", names(true)),
            version("super", names(false))
        );
        assert_eq!(version("digest", names(true)), None);
        assert_eq!(version("super", Asked::Count), None);
    }

    #[test]
    fn a_list_straight_from_the_tree_has_the_bytes_of_the_answer() {
        let mut builder = TreeBuilder::new(Zxid(1));
        for path in [
            "/",
            "/zookeeper",
            "/zookeeper/a",
            "/zookeeper/é",
            crate::sessions::secret::PATH,
        ] {
            builder.node(path, Node::initial()).expect("a path");
        }
        let hiding = builder.finish().expect("a tree");
        for (tree, path) in [(tree(3000), "/"), (tree(1), "/0"), (hiding, "/zookeeper")] {
            for with_stat in [false, true] {
                let asked = (Asked::Names { with_stat }, path);
                let long = LongRead::new((SessionId(1), 2, Zxid(3)), &tree, &[].into(), asked);
                assert_eq!(
                    long.encode_children(),
                    Some(jute::encode_reply(&long.answer()))
                );
            }
        }
    }

    #[test]
    fn an_answer_takes_long_with_thousands_of_names_and_a_count_of_many_znodes() {
        let (path, watch, with_stat) = ("/".to_owned(), false, true);
        let list = Read::GetChildren {
            path: path.clone(),
            watch,
            with_stat,
        };
        let count = Read::Descendants { path: path.clone() };
        let keeper = |list| {
            let path = path.clone();
            Read::Keeper(KeeperRead { path, watch, list })
        };
        let of_one_kind = KeeperList::Filtered(Kinds::Persistent);
        let below = |limit| KeeperList::Recursive { limit };
        let all = below(u32::MAX);
        let names = Asked::Names { with_stat };
        let others = tree(0).znode_count();
        for (read, most, asked, size) in [
            (list, 2048, names, 2049 * 32),
            (count, MANY - others, Asked::Count, 0),
            (
                keeper(of_one_kind),
                2048,
                Asked::Keeper(of_one_kind),
                2049 * 32,
            ),
            (
                keeper(all),
                MANY - others,
                Asked::Keeper(all),
                (MANY - others + 1) * 32,
            ),
        ] {
            assert_eq!(Asked::of(&read, &tree(most)), None);
            let tree = tree(most + 1);
            assert_eq!(Asked::of(&read, &tree), Some((asked, "/")));
            let of = (SessionId(1), 1, Zxid(1));
            let long = LongRead::new(of, &tree, &[].into(), (asked, "/"));
            assert_eq!(long.size(), size);
        }
        let few = keeper(below(MANY as u32));
        assert_eq!(Asked::of(&few, &tree(2 * MANY)), None);
    }
}
