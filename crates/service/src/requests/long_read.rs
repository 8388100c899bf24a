//! Expensive reads: listings with thousands of names, counts of large subtrees, and large responses
//! that must wait for the client.
//!
//! Cloning the tree is O(1), and the clone is immutable. Another thread can therefore build the
//! response while the event loop serves other clients. The response is the same as if it had been
//! built immediately. Shorter listings take the same path, so that the server can encode them once
//! for all clients.
//!
//! Spec: `spec/server/clients.md`.

use crate::requests::keeper::features::Features;
use crate::requests::response::{self, Reader};
use crate::requests::{keeper::listing, size, visible};
use crate::watches::Watches;
use keepright_data::jute;
use keepright_data::jute::{KeeperList, KeeperRead, Reply, Request};
use keepright_data::znode::{Identities, Node, SessionId, Stat, Tree};
use keepright_types::Zxid;
use serde::{Serialize, Serializer};
use stateright::actor::Id;

/// A getChildren is a long read if its estimated size exceeds this, which is 16 names.
const SHARED_LISTING_BYTES: usize = 512;
/// Any other listing is a long read if its estimated size exceeds this.
const LONG_LISTING_BYTES: usize = 64 << 10;
/// A multiRead is a long read if its estimated size exceeds this.
const LONG_MULTI_BYTES: usize = 256 << 10;
/// Counting descendants is a long read if the tree has more znodes than this.
const LONG_COUNT_ZNODES: usize = 10_000;

/// An expensive read, with all the state that is needed to build its response.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LongRead {
    /// The session that sent the request.
    pub session: SessionId,
    /// The id that the client gave the request.
    pub xid: i32,
    /// The last transaction that the tree includes.
    pub zxid: Zxid,
    tree: Tree,
    auth: Identities,
    path: String,
    query: Query,
}

/// A cache key for listings. Two listings with equal keys have identical responses.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ListVersion {
    /// The path of the listed znode.
    pub path: String,
    stat: Stat,
    with_stat: bool,
}

/// The kind of a long read.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Query {
    /// Lists the names of a znode's children.
    Names {
        /// Whether the response includes the znode's stat.
        with_stat: bool,
    },
    /// Counts a znode's descendants.
    Count,
    /// One of ClickHouse Keeper's listings.
    Keeper(KeeperList),
    /// A read of any kind whose watches are set already.
    Any {
        /// The read.
        request: Request,
        /// The features of Keeper that the server advertises.
        features: Option<Features>,
        /// The size of the response in bytes.
        size: usize,
    },
}

impl Query {
    /// Returns the kind and path of `request` if it is a long read.
    pub fn of<'a>(request: &'a Request, tree: &Tree) -> Option<(Self, &'a str)> {
        match request {
            Request::GetChildren {
                path, with_stat, ..
            } => {
                let with_stat = *with_stat;
                let is_long = response::list_size(tree, path) > SHARED_LISTING_BYTES;
                is_long.then_some((Self::Names { with_stat }, path))
            }
            Request::GetAllChildrenNumber { path } => {
                (tree.znode_count() > LONG_COUNT_ZNODES).then_some((Self::Count, path))
            }
            // A Keeper listing with a watch is always served immediately, because its result
            // decides whether the watch is set.
            Request::KeeperRead(KeeperRead { path, watch, list }) if !watch => {
                let is_long = match list {
                    KeeperList::Recursive { limit } => {
                        tree.znode_count().min(*limit as usize) > LONG_COUNT_ZNODES
                    }
                    _ => response::list_size(tree, path) > LONG_LISTING_BYTES,
                };
                is_long.then_some((Self::Keeper(*list), path))
            }
            _ => None,
        }
    }
}

/// If `request` is a multiRead or a list of ephemerals that is too long for the event loop, returns
/// the estimated size of its response.
pub(crate) fn size_if_long(request: &Request, tree: &Tree, session: SessionId) -> Option<usize> {
    let of_part = |part: &Request| match part {
        // The result of a Keeper listing decides whether its watch is set.
        Request::KeeperRead(KeeperRead { watch: true, .. }) => None,
        Request::KeeperRead(KeeperRead {
            list: KeeperList::Recursive { limit },
            ..
        }) => Some(tree.znode_count().min(*limit as usize) * response::AVERAGE_NAME_BYTES),
        Request::KeeperRead(KeeperRead { path, .. }) => Some(response::list_size(tree, path)),
        _ => Some(size::of_response(tree, part)),
    };
    let size = match request {
        Request::MultiRead(parts) => parts.iter().try_fold(0_usize, |sum, part| {
            Some(sum.saturating_add(of_part(part)?))
        })?,
        Request::GetEphemerals { .. } => tree.owned_count(session) * response::AVERAGE_NAME_BYTES,
        _ => return None,
    };
    (size > LONG_MULTI_BYTES).then_some(size.min(response::MAX_RESPONSE_BYTES))
}

impl LongRead {
    /// Captures a read of `path` in `tree` by a client with the identities `auth`.
    pub fn new(
        (session, xid, zxid): (SessionId, i32, Zxid),
        tree: &Tree,
        auth: &Identities,
        (query, path): (Query, &str),
    ) -> Self {
        Self {
            session,
            xid,
            zxid,
            tree: tree.clone(),
            auth: auth.clone(),
            path: path.to_owned(),
            query,
        }
    }

    /// Builds the response. This takes up to several hundred milliseconds.
    pub fn respond(&self) -> Reply {
        let tree = &self.tree;
        let auth = &self.auth;
        let path = &self.path;
        Reply {
            xid: self.xid,
            zxid: self.zxid,
            result: match self.query {
                Query::Names { with_stat } => response::get_children(tree, auth, path, with_stat),
                Query::Count => response::descendants(tree, auth, path),
                Query::Keeper(list) => listing::list(tree, auth, path, list),
                Query::Any {
                    ref request,
                    features,
                    ..
                } => Reader {
                    tree,
                    watches: &mut Watches::default(),
                    connection: Id::default(),
                    session: self.session,
                    auth,
                    features,
                    events: Vec::new(),
                }
                .read(request),
            },
        }
    }

    /// Returns the cache key if this is a listing of names that the client may read.
    pub fn version(&self) -> Option<ListVersion> {
        let (node, with_stat) = self.listed()?;
        Some(ListVersion {
            path: self.path.clone(),
            stat: node.stat(),
            with_stat,
        })
    }

    /// Encodes the response directly from the tree, which is several times faster than allocating a
    /// string per name. Returns `None` when [`Self::version`] does.
    pub fn encode_children(&self) -> Option<Vec<u8>> {
        let (node, with_stat) = self.listed()?;
        let stat = with_stat.then(|| visible::stat(&self.tree, &self.path, &node));
        let names = visible::names(&self.tree, &self.path);
        let header = (self.xid, self.zxid);
        Some(jute::encode_children(header, names, stat, self.size()))
    }

    /// Returns the number of names and their encoded size, or `None` when [`Self::version`] does.
    pub fn measure_names(&self) -> Option<(usize, usize)> {
        self.listed()?;
        let names = visible::names(&self.tree, &self.path);
        Some(names.fold((0, 0), |(count, bytes), name| {
            (count + 1, bytes + 4 + name.len())
        }))
    }

    /// Returns whether the encoded names of the children take at most `bytes`, both by the estimate
    /// and in fact.
    pub fn names_fit(&self, bytes: usize) -> bool {
        let sizes = self.tree.names(&self.path).map(|name| 4 + name.len());
        self.size() <= bytes && sizes.sum::<usize>() <= bytes
    }

    /// Returns the listed znode and whether its stat is requested, if the client may read it.
    fn listed(&self) -> Option<(Node<'_>, bool)> {
        let Query::Names { with_stat } = self.query else {
            return None;
        };
        let node = visible::readable(&self.tree, &self.auth, &self.path).ok()?;
        Some((node, with_stat))
    }

    /// Estimates the size of the response in bytes.
    pub fn size(&self) -> usize {
        match self.query {
            Query::Names { .. } | Query::Keeper(_) => response::list_size(&self.tree, &self.path),
            Query::Count => 0,
            Query::Any { size, .. } => size,
        }
    }
}

/// The response to a getChildren, which is encoded one part at a time.
pub struct ListParts {
    read: Box<LongRead>,
    /// The bytes before the names, until the first part has them.
    head: Vec<u8>,
    tail: Vec<u8>,
    /// The first name of the next part, or `None` after the last part.
    next: Option<Vec<u8>>,
    total_bytes: usize,
}

impl ListParts {
    /// Starts to encode a list. `measured` is the result of [`LongRead::measure_names`].
    pub fn new(read: Box<LongRead>, measured: (usize, usize)) -> Self {
        let listed = read.listed().filter(|(_, with_stat)| *with_stat);
        let stat = listed.map(|(node, _)| visible::stat(&read.tree, &read.path, &node));
        let (head, tail) = jute::reply::frame_children((read.xid, read.zxid), measured, stat);
        Self {
            read,
            total_bytes: head.len() + measured.1 + tail.len(),
            head,
            tail,
            next: Some(Vec::new()),
        }
    }

    /// Returns the size of all parts together.
    pub fn total_bytes(&self) -> usize {
        self.total_bytes
    }

    /// Returns whether the last part has been taken.
    pub fn is_complete(&self) -> bool {
        self.next.is_none()
    }

    /// Encodes the next part, which has about `bytes`.
    pub fn next_part(&mut self, bytes: usize) -> Vec<u8> {
        let mut part = std::mem::take(&mut self.head);
        let Some(first) = self.next.take() else {
            return part;
        };
        let mut names = visible::names_from(&self.read.tree, &self.read.path, &first);
        jute::reply::append_names(&mut part, &mut names, bytes);
        self.next = names.next().map(<[u8]>::to_vec);
        if self.next.is_none() {
            part.append(&mut self.tail);
        }
        part
    }
}

/// Serializes the response rather than the tree, because the journal digests what the client
/// receives.
impl Serialize for LongRead {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.session, self.respond()).serialize(serializer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keepright_data::jute::Kinds;
    use keepright_data::znode::{TreeBuilder, acl};

    /// Returns a tree whose root has the given number of children.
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
    fn listing_has_a_cache_key_only_with_read_permission() {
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
        let version = |scheme, query| {
            let auth = [keepright_data::znode::AuthId::new(scheme, "bob")].into();
            LongRead::new((SessionId(1), 1, Zxid(1)), &tree, &auth, (query, "/")).version()
        };
        let names = |with_stat| Query::Names { with_stat };
        assert_ne!(
            version("super", names(true)),
            version("super", names(false))
        );
        assert_eq!(version("digest", names(true)), None);
        assert_eq!(version("super", Query::Count), None);
    }

    #[test]
    fn direct_encoding_equals_the_encoded_response() {
        let mut builder = TreeBuilder::new(Zxid(1));
        for path in [
            "/",
            "/zookeeper",
            "/zookeeper/a",
            "/zookeeper/é",
            visible::SECRET_PATH,
        ] {
            builder.node(path, Node::initial()).expect("a path");
        }
        let hiding = builder.finish().expect("a tree");
        for (tree, path) in [(tree(3000), "/"), (tree(1), "/0"), (hiding, "/zookeeper")] {
            for with_stat in [false, true] {
                let query = (Query::Names { with_stat }, path);
                let long = LongRead::new((SessionId(1), 2, Zxid(3)), &tree, &[].into(), query);
                let expected = jute::encode_reply(&long.respond());
                assert_eq!(long.encode_children().as_ref(), Some(&expected));
                let measured = long.measure_names().expect("a listing");
                let mut parts = ListParts::new(Box::new(long), measured);
                assert_eq!(parts.total_bytes(), expected.len());
                let mut encoded = Vec::new();
                while !parts.is_complete() {
                    encoded.extend(parts.next_part(100));
                }
                assert_eq!(encoded, expected);
            }
        }
    }

    #[test]
    fn large_listings_and_counts_are_long_reads() {
        let path = "/".to_owned();
        let watch = false;
        let with_stat = true;
        let list = Request::GetChildren {
            path: path.clone(),
            watch,
            with_stat,
        };
        let count = Request::GetAllChildrenNumber { path: path.clone() };
        let keeper = |list| {
            let path = path.clone();
            Request::KeeperRead(KeeperRead { path, watch, list })
        };
        let of_one_kind = KeeperList::Filtered(Kinds::Persistent);
        let below = |limit| KeeperList::Recursive { limit };
        let all = below(u32::MAX);
        let names = Query::Names { with_stat };
        let others = tree(0).znode_count();
        for (read, most, query, size) in [
            (list, 16, names, 17 * 32),
            (count, LONG_COUNT_ZNODES - others, Query::Count, 0),
            (
                keeper(of_one_kind),
                2048,
                Query::Keeper(of_one_kind),
                2049 * 32,
            ),
            (
                keeper(all),
                LONG_COUNT_ZNODES - others,
                Query::Keeper(all),
                (LONG_COUNT_ZNODES - others + 1) * 32,
            ),
        ] {
            assert_eq!(Query::of(&read, &tree(most)), None);
            let tree = tree(most + 1);
            assert_eq!(Query::of(&read, &tree), Some((query.clone(), "/")));
            let of = (SessionId(1), 1, Zxid(1));
            let long = LongRead::new(of, &tree, &[].into(), (query, "/"));
            assert_eq!(long.size(), size);
        }
        let few = keeper(below(LONG_COUNT_ZNODES as u32));
        assert_eq!(Query::of(&few, &tree(2 * LONG_COUNT_ZNODES)), None);
    }
}
