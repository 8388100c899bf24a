//! The data tree: all znodes and sessions that result from a sequence of transactions.
//!
//! Two trees that have applied the same transactions are equal and have the same hash. No function
//! recurses along a path, because clients control the depth.
//!
//! [`Nodes`] stores the znodes. The other fields are sessions and indexes over the znodes.
//!
//! Spec: `spec/service/service.md`.

use super::acl::{self, AclList};
use super::data::DataRef;
use super::digest::{self, CorruptZnode};
use super::node::Node;
use super::nodes::Nodes;
use super::packed::{Packed, Znode};
use super::{Lifetime, SessionId, Stat, path, quota, size};
use keepright_types::Zxid;
use keepright_types::persistent::{OrdMap, OrdSet};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// The path of the znode that holds the member list of the ensemble.
pub const CONFIG: &str = "/zookeeper/config";

/// The state of the service after a transaction. A clone costs O(1) and shares all data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tree {
    pub(super) last_zxid: Zxid,
    pub(super) sessions: OrdMap<SessionId, i32>,
    pub(super) nodes: Nodes,
    /// An index of the ephemeral, container and TTL znodes by owner; see [`Lifetime::owner`].
    pub(super) owned: OrdMap<SessionId, OrdSet<Arc<str>>>,
    /// An index of the paths that have a quota.
    pub(super) quotas: OrdSet<Arc<str>>,
    /// An index of the znodes that have a counter near its end.
    ending: OrdSet<Arc<str>>,
    /// The interned ACLs, so that equal lists are stored once.
    pub(super) acls: OrdMap<AclList, InternedAcl>,
    /// The total length of all paths and data in bytes.
    pub(super) data_size: u64,
    /// The shares of `owned` and of `acls` in the [logical size](Self::logical_size).
    pub(super) owned_size: u64,
    pub(super) acls_size: u64,
    /// The digest of all znodes; see [`crate::znode::digest`].
    digest: u64,
}

/// An interned ACL and the number of znodes that use it.
#[derive(Clone, Debug)]
pub(super) struct InternedAcl {
    pub(super) count: u64,
    share: AclList,
}

/// Compares only the count, because the ACL is also the key of the map.
impl PartialEq for InternedAcl {
    fn eq(&self, other: &Self) -> bool {
        self.count == other.count
    }
}

impl Eq for InternedAcl {}

/// Omits the indexes, because they are derived from the znodes.
impl Hash for Tree {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.last_zxid.hash(state);
        self.sessions.hash(state);
        self.nodes.hash(state);
    }
}

/// Creates the tree of a new server, which has the root and ZooKeeper's built-in znodes.
impl Default for Tree {
    fn default() -> Self {
        let mut tree = Self::bare();
        for path in ["/", "/zookeeper", "/zookeeper/quota"] {
            tree.add_built_in(path, &Node::initial());
        }
        tree.add_config();
        tree
    }
}

impl Tree {
    /// Adds `/zookeeper/config` if it is missing and no transaction has created or deleted a child
    /// of `/zookeeper`. ZooKeeper 3.4 did not have this znode, and later releases add it when they
    /// load a snapshot.
    pub fn add_config(&mut self) {
        let above = self.node("/zookeeper");
        if self.contains(CONFIG) || above.is_none_or(|node| node.pzxid != Zxid::ZERO) {
            return;
        }
        let acl = acl::read_unsafe();
        let mut config = Node {
            acl: &acl,
            ..Node::initial()
        };
        // ZooKeeper creates this znode with ACL version -1, and clients see that value.
        config.aversion = -1;
        self.add_built_in(CONFIG, &config);
    }

    /// Returns the znode at `path`, if it exists.
    pub fn node(&self, path: &str) -> Option<Node<'_>> {
        self.nodes.get(path).map(Znode::node)
    }

    /// Returns whether a znode exists at `path`.
    pub fn contains(&self, path: &str) -> bool {
        self.nodes.get(path).is_some()
    }

    /// Returns the stat of the znode at `path`, if it exists.
    pub fn stat(&self, path: &str) -> Option<Stat> {
        self.node(path).map(|node| node.stat())
    }

    /// Returns the sorted names of the children of `path`, or `None` if the znode does not exist.
    pub fn children(&self, path: &str) -> Option<Vec<String>> {
        let name = |child: Znode<'_>| child.name_as_str().to_owned();
        let names = || self.nodes.below(path).map(name).collect();
        self.contains(path).then(names)
    }

    /// Iterates over the sorted names of the children of `path` without copying them. The iterator
    /// is empty if the znode does not exist.
    pub fn names(&self, path: &str) -> impl Iterator<Item = &[u8]> + use<'_> {
        self.nodes.below(path).map(|child| child.name)
    }

    /// Like [`Self::names`], but starts at the name `first`.
    pub fn names_from(&self, path: &str, first: &[u8]) -> impl Iterator<Item = &[u8]> {
        self.nodes.below_from(path, first).map(|child| child.name)
    }

    /// Returns the open sessions, each with its timeout in milliseconds.
    pub fn sessions(&self) -> &OrdMap<SessionId, i32> {
        &self.sessions
    }

    /// Returns the sorted paths of the ephemeral znodes of a session.
    pub fn ephemerals(&self, session: SessionId) -> Vec<String> {
        let paths = self.owned.get(&session).filter(|_| is_session(session));
        let owned = |paths: &OrdSet<Arc<str>>| paths.iter().map(|path| (**path).into()).collect();
        paths.map_or_else(Vec::new, owned)
    }

    /// Returns the number of ephemeral znodes of a session.
    pub fn owned_count(&self, session: SessionId) -> usize {
        self.owned.get(&session).map_or(0, |paths| paths.len())
    }

    /// Iterates over sessions that own ephemeral znodes but are not open. keepright never produces
    /// such a tree, but ZooKeeper does if it writes a snapshot while a session is being opened.
    pub fn owners_without_session(&self) -> impl Iterator<Item = SessionId> {
        let owners = self.owned.keys().copied();
        owners.filter(|owner| is_session(*owner) && !self.sessions.contains_key(owner))
    }

    /// Iterates over the paths of all containers and TTL znodes in a deterministic order.
    pub fn containers_and_ttl_znodes(&self) -> impl Iterator<Item = &str> {
        let owned = |first: SessionId| self.owned.range(first..SessionId(first.0 + (1 << 40)));
        let all = owned(Lifetime::CONTAINER).chain(owned(Lifetime::NO_TTL));
        all.flat_map(|(_, paths)| paths).map(|path| &**path)
    }

    /// Returns the number of descendants of `path`, or `None` if the znode does not exist.
    pub fn descendants(&self, path: &str) -> Option<usize> {
        let mut parents = vec![self.contains(path).then(|| path.to_owned())?];
        let mut count = 0;
        while let Some(parent) = parents.pop() {
            let children = self.nodes.below(&parent).inspect(|_| count += 1);
            let children = children.filter(|child| child.was_parent());
            parents.extend(children.map(|child| path::join(&parent, child.name_as_str())));
        }
        Some(count)
    }

    /// Returns the zxid of the last applied transaction.
    pub fn last_zxid(&self) -> Zxid {
        self.last_zxid
    }

    /// Returns the sequence number for the next sequential child of `parent`, or `None` if `parent`
    /// does not exist. It is the number of children of any kind that were ever created there.
    pub fn next_sequence(&self, parent: &str) -> Option<i32> {
        self.node(parent).map(|node| node.cversion)
    }

    /// Returns the `parent_cversion` for the next create transaction under `parent`.
    pub fn next_parent_cversion(&self, parent: &str) -> Option<i32> {
        self.node(parent).map(|node| node.cversion.wrapping_add(1))
    }

    /// Iterates over the znodes that have a counter near its end, sorted by path.
    pub fn with_ending_counters(&self) -> impl Iterator<Item = (&str, Node<'_>)> {
        self.ending
            .iter()
            .filter_map(|path| Some((&**path, self.node(path)?)))
    }

    /// Returns the number of znodes, including the root and the built-in znodes.
    pub fn znode_count(&self) -> usize {
        self.nodes.len()
    }

    /// Returns the number of ephemeral znodes.
    pub fn ephemeral_count(&self) -> usize {
        let of_sessions = self.owned.iter().filter(|(owner, _)| is_session(**owner));
        of_sessions.map(|(_, paths)| paths.len()).sum()
    }

    /// Returns the total length of all paths and data in bytes (ZooKeeper's approximate data size).
    pub fn approximate_data_size(&self) -> u64 {
        self.data_size
    }

    /// Returns the bytes of all paths, data and distinct ACLs, with an overhead for each of them.
    /// Sessions do not count.
    pub fn logical_size(&self) -> u64 {
        let znodes = self.nodes.len() as u64 * size::ZNODE_BYTES;
        let child_lists = self.nodes.child_list_count() as u64 * size::CHILD_LIST_BYTES;
        self.data_size + znodes + child_lists + self.owned_size + self.acls_size
    }

    /// Returns the digest of the znodes, as ZooKeeper computes it.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// Returns the digest as ZooKeeper computes it if Java's default character set has one byte for
    /// each character up to `last`: 0x7f for ASCII, and 0xff for ISO 8859-1. Java replaces all
    /// other characters of a path with `?`. This function visits every znode.
    pub fn digest_in_charset(&self, last: u8) -> u64 {
        let encode = |it: char| u8::try_from(it).ok().filter(|it| *it <= last);
        let affected = self.walk().filter(|(path, _)| !path.is_ascii());
        affected.fold(self.digest(), |sum, (path, node)| {
            let encoded = Vec::from_iter(path.chars().map(|it| encode(it).unwrap_or(b'?')));
            sum.wrapping_sub(digest::of_node(&path, &node).into())
                .wrapping_add(digest::of_encoded(&encoded, &node).into())
        })
    }

    /// Iterates over the distinct ACLs of all znodes in sorted order.
    pub fn acls(&self) -> impl ExactSizeIterator<Item = &AclList> {
        self.acls.keys()
    }

    /// Iterates over all znodes with their paths, depth first. Siblings are sorted by name.
    pub fn walk(&self) -> impl Iterator<Item = (String, Node<'_>)> {
        self.walk_packed().map(|(path, znode)| (path, znode.node()))
    }

    /// Returns the path that follows that of an existing znode in [`Self::walk`].
    pub fn path_after(&self, znode: &str) -> Option<String> {
        let child = self.nodes.below(znode).next();
        let child = child.map(|it| path::join(znode, it.name_as_str()));
        let mut ancestors = std::iter::successors(Some(znode), |it| path::parent(it));
        let sibling = |at: &str| {
            let (parent, (_, name)) = (path::parent(at)?, path::prefix_and_name(at));
            let next = self.nodes.below_from(parent, name.as_bytes()).nth(1)?;
            Some(path::join(parent, next.name_as_str()))
        };
        child.or_else(|| ancestors.find_map(sibling))
    }

    /// Like [`Self::walk`], but also recomputes the digest of each znode from its bytes. Yields an
    /// error if that differs from the digest that was computed when the znode was last changed.
    pub fn walk_verified(
        &self,
    ) -> impl Iterator<Item = Result<(String, Node<'_>, u64), CorruptZnode>> {
        self.walk_packed().map(|(path, znode)| {
            let node = znode.node();
            if u64::from(digest::of_node(&path, &node)) != znode.digest() {
                return Err(CorruptZnode(path));
            }
            Ok((path, node, znode.digest()))
        })
    }

    pub(super) fn walk_packed(&self) -> impl Iterator<Item = (String, Znode<'_>)> {
        let root = self.nodes.get("/").map(|root| ("/".to_owned(), root));
        // For each ancestor of the current znode: the length of its path and its remaining
        // children.
        let mut above = vec![(0, self.nodes.below("/"))];
        let mut path = String::new();
        root.into_iter().chain(std::iter::from_fn(move || {
            loop {
                let (length, children) = above.last_mut()?;
                let Some(child) = children.next() else {
                    above.pop();
                    continue;
                };
                path.truncate(*length);
                path.extend(["/", child.name_as_str()]);
                if child.was_parent() {
                    above.push((path.len(), self.nodes.below(&path)));
                }
                return Some((path.clone(), child));
            }
        }))
    }

    /// Creates a tree without any znode, not even the root.
    pub(super) fn bare() -> Self {
        Self {
            last_zxid: Zxid::ZERO,
            sessions: OrdMap::new(),
            nodes: Nodes::of(Vec::new(), 0),
            owned: OrdMap::new(),
            quotas: OrdSet::new(),
            ending: OrdSet::new(),
            acls: OrdMap::new(),
            data_size: 0,
            owned_size: 0,
            acls_size: 0,
            digest: 0,
        }
    }

    /// Merges the indexes and counters of `other`, whose znodes are registered but not yet stored.
    pub(super) fn count_in(&mut self, other: Self) {
        self.digest = self.digest.wrapping_add(other.digest);
        self.data_size += other.data_size;
        self.owned_size += other.owned_size;
        self.quotas.extend(other.quotas);
        for (owner, paths) in other.owned {
            self.owned.entry(owner).or_default().extend(paths);
        }
        self.ending.extend(other.ending);
        for (acl, users) in other.acls {
            self.intern(&acl, users.count);
        }
    }

    /// Changes the metadata of the znode at `path`, if it exists.
    pub(super) fn edit<R>(
        &mut self,
        path: &str,
        change: impl FnOnce(&mut Node<'_>) -> R,
    ) -> Option<R> {
        self.edit_with(path, None, change).map(|(result, _)| result)
    }

    /// Like [`Self::edit`], but also replaces the data if `data` is given. Returns the result of
    /// `change` and the change in data length in bytes.
    pub(super) fn edit_with<R>(
        &mut self,
        path: &str,
        data: Option<DataRef<'_>>,
        change: impl FnOnce(&mut Node<'_>) -> R,
    ) -> Option<(R, i64)> {
        let mut edited = None;
        self.nodes.edit(path, |znode, packed| {
            let before = znode.node();
            let mut after = Node {
                data: data.unwrap_or(before.data),
                ..before
            };
            let result = change(&mut after);
            match (before.has_ending_counter(), after.has_ending_counter()) {
                (false, true) => drop(self.ending.insert(path.into())),
                (true, false) => drop(self.ending.remove(path)),
                (false, false) | (true, true) => {}
            }
            let digest = match data {
                Some(_) => digest::of_node(path, &after),
                None => digest::with_new_stat(path, znode.digest() as u32, &before, &after),
            };
            packed.fill(znode.name, &after, digest);
            let others = self.digest.wrapping_sub(znode.digest());
            self.digest = others.wrapping_add(digest.into());
            let before = before.data.len();
            let after = after.data.len();
            self.data_size = self.data_size - before as u64 + after as u64;
            edited = Some((result, after as i64 - before as i64));
        });
        edited
    }

    /// Adds a new znode without a transaction. Its parent must exist, unless it is the root.
    fn add_built_in(&mut self, path: &str, node: &Node<'_>) {
        if let Some(parent) = path::parent(path) {
            self.edit(parent, |parent| parent.num_children += 1);
        }
        self.insert(path, node);
    }

    /// Adds a znode unless its path exists, and returns whether it was added. The caller must
    /// update the parent.
    pub(super) fn insert(&mut self, path: &str, node: &Node<'_>) -> bool {
        let packed = Packed::new(path, path::prefix_and_name(path).1.as_bytes(), node);
        let acl = self.intern(node.acl, 1);
        let znode = packed.znode(&acl);
        let is_new = self.nodes.insert(path, znode);
        if is_new {
            self.register(path, node, znode);
        } else {
            self.release(&acl);
        }
        is_new
    }

    /// Adds a new znode to all indexes and counters, except the reference count of its ACL.
    pub(super) fn register(&mut self, path: &str, node: &Node<'_>, znode: Znode<'_>) {
        self.data_size += (path.len() + node.data.len()) as u64;
        if node.lifetime() != Lifetime::Persistent {
            let paths = self.owned.entry(node.ephemeral_owner).or_default();
            paths.insert(path.into());
            self.owned_size += size::of_owned(path);
        }
        if let Some(limited) = quota::limited_by(path) {
            self.quotas.insert(limited.into());
        }
        if node.has_ending_counter() {
            self.ending.insert(path.into());
        }
        self.digest = self.digest.wrapping_add(znode.digest());
    }

    /// Replaces the data of a znode, if it exists, without changing its metadata.
    pub(super) fn replace_data(&mut self, path: &str, data: &[u8]) {
        self.edit_with(path, Some(data.into()), |_| ());
    }

    /// Replaces the ACL of a znode, if it exists, without changing its metadata.
    pub(super) fn replace_acl(&mut self, path: &str, acl: &AclList) {
        let keep = |znode: Znode<'_>| (Packed::from(znode), znode.acl.clone());
        if let Some((packed, before)) = self.nodes.remove(path, keep) {
            let acl = self.intern(acl, 1);
            self.release(&before);
            self.nodes.insert(path, packed.znode(&acl)); // The digest does not include the ACL.
        }
    }

    /// Removes an existing znode. In a single edit of its parent, it decrements the child count and
    /// calls `change`.
    pub(super) fn remove<R>(
        &mut self,
        path: &str,
        change: impl FnOnce(&mut Node<'_>) -> R,
    ) -> Option<R> {
        let (acl, owner) = self.nodes.remove(path, |znode| {
            let node = znode.node();
            if node.has_ending_counter() {
                self.ending.remove(path);
            }
            self.digest = self.digest.wrapping_sub(znode.digest());
            self.data_size -= (path.len() + node.data.len()) as u64;
            (node.acl.clone(), node.ephemeral_owner)
        })?;
        if let Some(limited) = quota::limited_by(path) {
            self.quotas.remove(limited);
        }
        self.release(&acl);
        if let Some(paths) = self.owned.get_mut(&owner) {
            paths.remove(path);
            self.owned_size -= size::of_owned(path);
            if paths.is_empty() {
                self.owned.remove(&owner);
            }
        }
        self.edit(path::parent(path)?, |parent| {
            parent.num_children -= 1;
            change(parent)
        })
    }

    /// Returns the shared copy of `acl` and adds `count` to its reference count.
    pub(super) fn intern(&mut self, acl: &AclList, count: u64) -> AclList {
        if let Some(users) = self.acls.get_mut(acl) {
            users.count += count;
            return users.share.clone();
        }
        self.acls_size += size::of_interned(acl);
        let share = acl.clone();
        self.acls.insert(acl.clone(), InternedAcl { count, share });
        acl.clone()
    }

    /// Decrements the reference count of a shared ACL.
    fn release(&mut self, acl: &AclList) {
        if let Some(users) = self.acls.get_mut(acl) {
            users.count -= 1;
            if users.count == 0 {
                self.acls.remove(acl);
                self.acls_size -= size::of_interned(acl);
            }
        }
    }
}

/// Returns whether the owner of a znode is a session, and not an encoded lifetime.
fn is_session(owner: SessionId) -> bool {
    Lifetime::of(owner) == Lifetime::Ephemeral
}
