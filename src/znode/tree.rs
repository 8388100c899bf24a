//! The data tree: every znode, and the sessions. The state that the transactions add up to.
//!
//! Spec: `spec/5-service.md`, "The tree". What it must never do: read anything but its transactions,
//! so that two trees that applied the same ones are equal and hash equally; or recurse along a path,
//! whose depth a client chooses.
//!
//! The znodes are in [`Nodes`]; all else here follows from them, or is about sessions.

use super::acl::{self, AclList};
use super::data::DataRef;
use super::node::Node;
use super::nodes::Nodes;
use super::packed::{Packed, Znode};
use super::{Lifetime, SessionId, Stat, path, quota};
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use types::Zxid;
use types::persistent::{OrdMap, OrdSet};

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
        let names = || {
            self.nodes
                .below(path)
                .map(|child| child.name_as_str().to_owned())
        };
        self.contains(path).then(|| names().collect())
    }

    /// The same where they lie, for who sends them; none if there is no such znode.
    pub fn names(&self, path: &str) -> impl Iterator<Item = &[u8]> + use<'_> {
        self.nodes.below(path).map(|child| child.name)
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
        let mut parents = vec![self.contains(path).then(|| path.to_owned())?];
        let mut count = 0;
        while let Some(parent) = parents.pop() {
            let children = self.nodes.below(&parent).inspect(|_| count += 1);
            let children = children.filter(|child| child.was_parent());
            parents.extend(children.map(|child| path::join(&parent, child.name_as_str())));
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
        let root = self.node("/").map(|root| ("/".to_owned(), root));
        // The parents on the way to the last znode: how much of its path is theirs, and their children that are left.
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
                return Some((path.clone(), child.node()));
            }
        }))
    }

    /// Keeps once for both trees what a change of the znode at `path` has made, if that is the same in both. Nothing changes that could be
    /// seen. A tree that follows another one, and does so after each change, has hardly a page for itself when it has caught up.
    pub fn share_with(&mut self, other: &Self, path: &str) {
        self.nodes.share_with(&other.nodes, path);
    }

    /// A tree without even a root.
    pub(super) fn bare() -> Self {
        Self {
            last_zxid: Zxid::ZERO,
            sessions: OrdMap::new(),
            nodes: Nodes::of(Vec::new(), 0),
            owned: OrdMap::new(),
            quotas: OrdSet::new(),
            acls: OrdMap::new(),
            data_size: 0,
            digest: 0,
        }
    }

    /// Counts znodes that another tree has registered, and that are among the nodes of neither.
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
        let mut edited = None;
        self.nodes.edit(path, |znode| {
            let before = znode.node();
            let mut after = Node {
                data: data.unwrap_or(before.data),
                ..before
            };
            let result = change(&mut after);
            let packed = Packed::new(path, znode.name, &after);
            let others = self.digest.wrapping_sub(znode.digest());
            self.digest = others.wrapping_add(packed.znode(znode.acl).digest());
            let (before, after) = (before.data.len(), after.data.len());
            self.data_size = self.data_size - before as u64 + after as u64;
            edited = Some((result, after as i64 - before as i64));
            packed
        });
        edited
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
        let packed = Packed::new(path, path::prefix_and_name(path).1.as_bytes(), node);
        let acl = self.intern(node.acl, 1);
        self.register(path, node, packed.znode(&acl));
        self.nodes.insert(path, packed.znode(&acl));
    }

    /// Counts a new znode wherever the tree keeps more of it than itself, but among the users of its ACL.
    pub(super) fn register(&mut self, path: &str, node: &Node<'_>, znode: Znode<'_>) {
        self.data_size += (path.len() + node.data.len()) as u64;
        if node.lifetime() != Lifetime::Persistent {
            let paths = self.owned.entry(node.ephemeral_owner).or_default();
            paths.insert(path.into());
        }
        if let Some(limited) = quota::limited_by(path) {
            self.quotas.insert(limited.into());
        }
        self.digest = self.digest.wrapping_add(znode.digest());
    }

    /// Changes the data of a znode, if it is there, and nothing else.
    pub(super) fn replace_data(&mut self, path: &str, data: &[u8]) {
        self.edit_with(path, Some(data.into()), |_| ());
    }

    /// Changes the ACL of a znode, if it is there, and nothing else.
    pub(super) fn replace_acl(&mut self, path: &str, acl: &AclList) {
        let keep = |znode: Znode<'_>| (Packed::from(znode), znode.acl.clone());
        if let Some((packed, before)) = self.nodes.remove(path, keep) {
            let acl = self.intern(acl, 1);
            self.release(&before);
            self.nodes.insert(path, packed.znode(&acl)); // It is not in the digest.
        }
    }

    /// Takes away a znode that is there. Its parent is changed once, as by [`Self::insert`].
    pub(super) fn remove<R>(
        &mut self,
        path: &str,
        change: impl FnOnce(&mut Node<'_>) -> R,
    ) -> Option<R> {
        let (acl, owner) = self.nodes.remove(path, |znode| {
            let node = znode.node();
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
            if paths.is_empty() {
                self.owned.remove(&owner);
            }
        }
        self.edit(path::parent(path)?, |parent| {
            parent.num_children -= 1;
            change(parent)
        })
    }

    /// What the znodes with this ACL share, for so many more of them.
    pub(super) fn intern(&mut self, acl: &AclList, count: u64) -> AclList {
        if let Some(users) = self.acls.get_mut(acl) {
            users.count += count;
            return users.share.clone();
        }
        let share = acl.clone();
        let users = Users {
            count,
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
