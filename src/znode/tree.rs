//! The data tree: every znode, and the sessions. The state that the transactions add up to.
//!
//! Spec: `spec/5-service.md`, "The tree". What it must never do: read anything but its transactions,
//! so that two trees that applied the same ones are equal and hash equally; or recurse along a path,
//! whose depth a client chooses.
//!
//! All znodes stand in one map ([`Nodes`]), each in one piece of memory ([`Znode`]). Nested maps of children would
//! drop, compare and hash recursively, along paths as deep as a client likes.

use super::acl::{self, AclList};
use super::beside::Beside;
use super::data::DataRef;
use super::node::Node;
use super::nodes::{self, Nodes};
use super::packed::Znode;
use super::{Lifetime, SessionId, Stat, names, path, quota};
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use types::Zxid;
use types::persistent::{OrdMap, OrdSet};

/// Siblings lie all over the memory. The processor waits for so many of them at a time, if it is asked for them before they are
/// read.
const TOGETHER: usize = 16;

/// So many siblings are asked whether they have the ACL of a new znode.
const ASKED: usize = 4;

/// The znode that shows the members of the ensemble.
pub const CONFIG: &str = "/zookeeper/config";

/// The state of the service at one transaction. A clone costs O(1) and shares everything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tree {
    pub(super) last_zxid: Zxid,
    pub(super) sessions: OrdMap<SessionId, i32>,
    pub(super) nodes: Nodes,
    /// The paths of the znodes that end by themselves, by their owners (see [`Lifetime::owner`]): found in
    /// `nodes` too, but not quickly.
    pub(super) owned: OrdMap<SessionId, OrdSet<Arc<str>>>,
    /// The paths that have a quota: the znodes with the limits are in `nodes` too.
    pub(super) quotas: OrdSet<Arc<str>>,
    /// Every ACL, so that equal lists are kept once.
    pub(super) acls: OrdMap<AclList, Users>,
    /// The lengths of all paths and data.
    pub(super) data_size: u64,
    /// The sum over all znodes: see [`crate::digest`].
    digest: u64,
}

/// The znodes that have one ACL.
#[derive(Clone, Debug)]
pub(super) struct Users {
    pub(super) count: u64,
    share: AclList,
}

/// What they share follows from the ACL.
impl PartialEq for Users {
    fn eq(&self, other: &Self) -> bool {
        self.count == other.count
    }
}

impl Eq for Users {}

/// What is only a second view of the znodes does not take part.
impl Hash for Tree {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.last_zxid.hash(state);
        self.sessions.hash(state);
        self.nodes.hash(state);
    }
}

/// The tree of a server that has applied nothing: the root and ZooKeeper's own znodes.
impl Default for Tree {
    fn default() -> Self {
        let mut tree = Self::bare();
        for path in ["/", "/zookeeper", "/zookeeper/quota"] {
            tree.insert(path, &Node::initial(), |_| ());
        }
        tree.add_config();
        tree
    }
}

impl Tree {
    /// Adds the znode that shows the members, where it is missing: ZooKeeper 3.4 had none, and later releases add
    /// it to what they read. What a transaction has taken away stays away.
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
        // ZooKeeper sets this ACL with version -1 when it makes the znode, and shows it.
        config.aversion = -1;
        self.insert(CONFIG, &config, |_| ());
    }

    /// The znode at `path`.
    pub fn node(&self, path: &str) -> Option<Node<'_>> {
        self.nodes.get(path).map(Znode::node)
    }

    /// Whether there is a znode at `path`.
    pub fn contains(&self, path: &str) -> bool {
        self.nodes.get(path).is_some()
    }

    /// What a client is told of the znode at `path`.
    pub fn stat(&self, path: &str) -> Option<Stat> {
        self.node(path).map(|node| node.stat())
    }

    /// The names of the children of the znode at `path`, sorted.
    pub fn children(&self, path: &str) -> Option<Vec<String>> {
        let children = self.sorted_children(self.nodes.get(path)?).into_iter();
        // Each was a string when it was packed.
        let name = |child: &Znode| str::from_utf8(child.name()).unwrap_or_default().to_owned();
        Some(children.map(name).collect())
    }

    /// The sessions that are open, each with its timeout in milliseconds.
    pub fn sessions(&self) -> &OrdMap<SessionId, i32> {
        &self.sessions
    }

    /// The paths of the ephemerals of a session, sorted.
    pub fn ephemerals(&self, session: SessionId) -> Vec<String> {
        let is_session = Lifetime::of(session) == Lifetime::Ephemeral;
        let paths = self.owned.get(&session).filter(|_| is_session);
        paths.map_or_else(Vec::new, |paths| {
            paths.iter().map(|p| (**p).into()).collect()
        })
    }

    /// The sessions that own ephemerals and are not open. There are none in a tree that this server made;
    /// ZooKeeper leaves them in a snapshot that it takes while a session is opened.
    pub fn owners_without_session(&self) -> impl Iterator<Item = SessionId> {
        let of_session = |owner: &SessionId| Lifetime::of(*owner) == Lifetime::Ephemeral;
        let owners = self.owned.keys().copied();
        owners.filter(move |owner| of_session(owner) && !self.sessions.contains_key(owner))
    }

    /// The paths of the containers and of the znodes with a TTL, in an order.
    pub fn mortals(&self) -> impl Iterator<Item = &str> {
        let owned = |first: SessionId| self.owned.range(first..SessionId(first.0 + (1 << 40)));
        let all = owned(Lifetime::CONTAINER).chain(owned(Lifetime::NO_TTL));
        all.flat_map(|(_, paths)| paths).map(|path| &**path)
    }

    /// How many znodes are below the one at `path`, at any depth.
    pub fn descendants(&self, path: &str) -> Option<usize> {
        let mut ahead = vec![self.nodes.get(path)?];
        let mut count = 0;
        while let Some(node) = ahead.pop() {
            let before = ahead.len();
            ahead.extend(self.unsorted_children(node));
            count += ahead.len() - before;
        }
        Some(count)
    }

    /// The zxid of the last transaction that was applied.
    pub fn last_zxid(&self) -> Zxid {
        self.last_zxid
    }

    /// The suffix of the next sequential child of `parent`, which is written with ten digits. It
    /// counts the children that were ever created there, of whatever kind.
    pub fn next_sequence(&self, parent: &str) -> Option<i32> {
        self.node(parent).map(|node| node.cversion)
    }

    /// The `parent_cversion` of the next create under `parent`.
    pub fn next_parent_cversion(&self, parent: &str) -> Option<i32> {
        self.node(parent).map(|node| node.cversion.wrapping_add(1))
    }

    /// How many znodes there are, the root and ZooKeeper's own among them.
    pub fn znode_count(&self) -> usize {
        self.nodes.len()
    }

    /// How many ephemerals there are.
    pub fn ephemeral_count(&self) -> usize {
        let of_session = |owner: &SessionId| Lifetime::of(*owner) == Lifetime::Ephemeral;
        let of_sessions = self.owned.iter().filter(|(owner, _)| of_session(owner));
        of_sessions.map(|(_, paths)| paths.len()).sum()
    }

    /// The bytes of all paths and data: what ZooKeeper calls the approximate data size.
    pub fn approximate_data_size(&self) -> u64 {
        self.data_size
    }

    /// The digest of the znodes, as ZooKeeper computes it.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// The distinct ACLs of all znodes, in order.
    pub fn acls(&self) -> impl ExactSizeIterator<Item = &AclList> {
        self.acls.keys()
    }

    /// Every znode with its path; parents before children, siblings by name.
    pub fn walk(&self) -> impl Iterator<Item = (String, Node<'_>)> {
        let mut ahead: Vec<&Znode> = self.nodes.get("/").into_iter().collect();
        std::iter::from_fn(move || {
            let node = ahead.pop()?;
            ahead.extend(self.sorted_children(node).into_iter().rev());
            Some((node.path(), node.node()))
        })
    }

    /// The children of a znode, in an order that nobody may see.
    fn unsorted_children(&self, node: &Znode) -> Vec<&Znode> {
        if !node.was_parent() {
            return Vec::new();
        }
        let path = node.path();
        // Among them are those of other paths with the same hash, if there are any.
        let below: Vec<&Znode> = self.nodes.below(&path).collect();
        let mut children = Vec::with_capacity(below.len());
        for some in below.chunks(TOGETHER) {
            let first_bytes = some.iter().map(|child| child.first_byte());
            std::hint::black_box(first_bytes.fold(0, |all, byte| all ^ byte));
            children.extend(some.iter().filter(|child| child.is_below(&path)));
        }
        children
    }

    /// The same by name.
    fn sorted_children(&self, node: &Znode) -> Vec<&Znode> {
        let mut children = self.unsorted_children(node);
        names::sort(&mut children, Znode::name);
        children
    }

    /// Keeps the znode at `path` once for both trees, if it is the same in both. Nothing changes that could be seen.
    pub fn share_with(&mut self, other: &Self, path: &str) {
        if let (Some(own), Some(theirs)) = (self.nodes.get_mut(path), other.nodes.get(path))
            && own.digest() == theirs.digest()
            && own == theirs
        {
            own.clone_from(theirs);
        }
    }

    /// A tree without even a root.
    pub(super) fn bare() -> Self {
        Self {
            last_zxid: Zxid::ZERO,
            sessions: OrdMap::new(),
            nodes: Nodes::new(),
            owned: OrdMap::new(),
            quotas: OrdSet::new(),
            acls: OrdMap::new(),
            data_size: 0,
            digest: 0,
        }
    }

    /// Counts znodes that another tree has registered, and that are in the map of neither.
    pub(super) fn count_in(&mut self, other: Self) {
        self.digest = self.digest.wrapping_add(other.digest);
        self.data_size += other.data_size;
        self.quotas.extend(other.quotas);
        for (owner, paths) in other.owned {
            self.owned.entry(owner).or_default().extend(paths);
        }
        for (acl, users) in other.acls {
            match self.acls.get_mut(&acl) {
                Some(known) => known.count += users.count,
                None => drop(self.acls.insert(acl, users)),
            }
        }
    }

    /// Changes the numbers of the znode at `path`, if there is one.
    pub(super) fn edit<R>(
        &mut self,
        path: &str,
        change: impl FnOnce(&mut Node<'_>) -> R,
    ) -> Option<R> {
        self.edit_with(path, None, change).map(|(result, _)| result)
    }

    /// The same, and replaces the data if there are any. Returns by how many bytes these have grown, too.
    pub(super) fn edit_with<R>(
        &mut self,
        path: &str,
        data: Option<DataRef<'_>>,
        change: impl FnOnce(&mut Node<'_>) -> R,
    ) -> Option<(R, i64)> {
        let place = self.nodes.get_mut(path)?;
        let before = place.node();
        let mut after = Node {
            data: data.unwrap_or(before.data),
            ..before
        };
        let result = change(&mut after);
        let new = Znode::new(path, &after, place.beside());
        self.digest = self
            .digest
            .wrapping_sub(place.digest())
            .wrapping_add(new.digest());
        let (before, after) = (before.data.len(), after.data.len());
        *place = new;
        self.data_size = self.data_size - before as u64 + after as u64;
        Some((result, after as i64 - before as i64))
    }

    /// Adds a znode where there is none, under a parent that is there (unless it is the root). That is changed once: it counts the
    /// child, and does what else there is to do.
    pub(super) fn insert(
        &mut self,
        path: &str,
        node: &Node<'_>,
        change: impl FnOnce(&mut Node<'_>),
    ) {
        if let Some(parent) = path::parent(path) {
            self.edit(parent, |parent| {
                parent.num_children += 1;
                change(parent);
            });
        }
        let znode = self.register(path, node, self.beside_sibling(path, node.acl));
        self.nodes.insert(nodes::hash(path), znode);
    }

    /// Packs a new znode, and counts it wherever the tree keeps more of it than itself. `shared` is what it has in common with a sibling.
    pub(super) fn register(
        &mut self,
        path: &str,
        node: &Node<'_>,
        shared: Option<Beside>,
    ) -> Znode {
        self.data_size += (path.len() + node.data.len()) as u64;
        if node.lifetime() != Lifetime::Persistent {
            let paths = self.owned.entry(node.ephemeral_owner).or_default();
            paths.insert(path.into());
        }
        if let Some(limited) = quota::limited_by(path) {
            self.quotas.insert(limited.into());
        }
        let znode = self.pack(path, node, shared);
        self.digest = self.digest.wrapping_add(znode.digest());
        znode
    }

    /// Packs a znode, which is one more user of its ACL.
    fn pack(&mut self, path: &str, node: &Node<'_>, shared: Option<Beside>) -> Znode {
        let acl = self.intern(node.acl);
        let beside = shared.unwrap_or_else(|| Beside::new(path::prefix_and_name(path).0, acl));
        Znode::new(path, node, &beside)
    }

    /// What a znode with this ACL can share with a sibling, if one is at hand.
    fn beside_sibling(&self, path: &str, acl: &AclList) -> Option<Beside> {
        let (prefix, _) = path::prefix_and_name(path);
        let siblings = self.nodes.below(path::parent(path)?).take(ASKED);
        siblings
            .map(Znode::beside)
            .find(|beside| beside.is_for(prefix, acl))
            .cloned()
    }

    /// Changes the data of a znode, if it is there, and nothing else.
    pub(super) fn replace_data(&mut self, path: &str, data: &[u8]) {
        self.edit_with(path, Some(data.into()), |_| ());
    }

    /// Changes the ACL of a znode, if it is there, and nothing else.
    pub(super) fn replace_acl(&mut self, path: &str, acl: &AclList) {
        let Some(before) = self.nodes.get(path).cloned() else {
            return;
        };
        let node = Node {
            acl,
            ..before.node()
        };
        let after = self.pack(path, &node, self.beside_sibling(path, acl));
        self.release(before.node().acl);
        if let Some(znode) = self.nodes.get_mut(path) {
            *znode = after; // It is not in the digest.
        }
    }

    /// Takes away a znode that is there. Its parent is changed once, as by [`Self::insert`].
    pub(super) fn remove<R>(
        &mut self,
        path: &str,
        change: impl FnOnce(&mut Node<'_>) -> R,
    ) -> Option<R> {
        let znode = self.nodes.remove(path)?;
        let node = znode.node();
        self.digest = self.digest.wrapping_sub(znode.digest());
        if let Some(limited) = quota::limited_by(path) {
            self.quotas.remove(limited);
        }
        self.release(node.acl);
        self.data_size -= (path.len() + node.data.len()) as u64;
        if let Some(paths) = self.owned.get_mut(&node.ephemeral_owner) {
            paths.remove(path);
            if paths.is_empty() {
                self.owned.remove(&node.ephemeral_owner);
            }
        }
        self.edit(path::parent(path)?, |parent| {
            parent.num_children -= 1;
            change(parent)
        })
    }

    /// What the znodes with this ACL share, for one more of them.
    fn intern(&mut self, acl: &AclList) -> AclList {
        if let Some(users) = self.acls.get_mut(acl) {
            users.count += 1;
            return users.share.clone();
        }
        let share = acl.clone();
        let users = Users {
            count: 1,
            share: share.clone(),
        };
        self.acls.insert(acl.clone(), users);
        share
    }

    /// Takes away one user of a shared list.
    fn release(&mut self, acl: &AclList) {
        if let Some(users) = self.acls.get_mut(acl) {
            users.count -= 1;
            if users.count == 0 {
                self.acls.remove(acl);
            }
        }
    }
}
