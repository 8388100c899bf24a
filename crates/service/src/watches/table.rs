//! The table of watches, indexed by kind and path, and by connection.
//!
//! A change looks up only the kinds that it can fire, so other watches add nothing to its cost.

use crate::capacity::is_within_share;
use crate::jobs::{Budget, Job, cost};
use keepright_data::znode::{TreeEvent, TreeEventKind, path};
use keepright_types::persistent::{OrdMap, OrdSet};
use stateright::actor::Id;
use std::sync::Arc;

/// The memory for watches that each connection has regardless of the limit. A lock needs one watch.
const GUARANTEED_BYTES: u64 = 4096;

/// The kind of a watch, which defines the changes that fire it and whether it is persistent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum WatchKind {
    /// Set by getData and exists. Fires once, when the znode is created or deleted or its data
    /// changes.
    Data,
    /// Set by getChildren. Fires once, when the znode is deleted or gains or loses a child.
    Children,
    /// Set by ClickHouse Keeper's listing with data. Fires once, like `Children` or when a child's
    /// data changes.
    Contents,
    /// Set by addWatch. Fires on every change that would fire `Data` or `Children`.
    Persistent,
    /// Set by addWatch. Fires on every creation, deletion and data change of the znode or a
    /// descendant.
    Recursive,
}

impl WatchKind {
    const ALL: [Self; 5] = [
        Self::Data,
        Self::Children,
        Self::Contents,
        Self::Persistent,
        Self::Recursive,
    ];

    /// Decodes the mode of an addWatch request. Returns `None` for an unknown mode.
    pub fn of_mode(mode: i32) -> Option<Self> {
        match mode {
            0 => Some(Self::Persistent),
            1 => Some(Self::Recursive),
            _ => None,
        }
    }

    /// Decodes the watcher type of checkWatches or removeWatches. Returns `None` for an unknown
    /// type.
    pub fn of_type(kind: i32) -> Option<&'static [Self]> {
        match kind {
            1 => Some(&[Self::Children, Self::Contents]),
            2 => Some(&[Self::Data]),
            3 => Some(&Self::ALL),
            4 => Some(&[Self::Persistent]),
            5 => Some(&[Self::Recursive]),
            _ => None,
        }
    }

    /// Returns whether a watch of this kind remains after it has fired.
    pub fn stays(self) -> bool {
        matches!(self, Self::Persistent | Self::Recursive)
    }

    /// Returns whether this change to the watched znode fires the watch.
    fn waits_for(self, change: TreeEventKind) -> bool {
        match change {
            TreeEventKind::Created | TreeEventKind::DataChanged => {
                !matches!(self, Self::Children | Self::Contents)
            }
            TreeEventKind::ChildrenChanged => !matches!(self, Self::Data | Self::Recursive),
            TreeEventKind::ChildSet => self == Self::Contents,
            TreeEventKind::Deleted => true,
        }
    }
}

/// The path and the kind of a watch.
pub(crate) type Key = (Arc<str>, WatchKind);

/// All watches on one server. A clone costs O(1).
///
/// The counts include the watches of closed connections until a job has removed them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Watches {
    /// The watchers of each path, with one map for each kind.
    by_kind: [OrdMap<Arc<str>, Watchers>; WatchKind::ALL.len()],
    by_connection: OrdMap<Id, Owned>,
    /// The closed connections that still have watches.
    closed: OrdSet<Id>,
    count: usize,
    path_count: usize,
    bytes: u64,
}

/// The watches of one connection, and their memory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Owned {
    keys: OrdSet<Key>,
    bytes: u64,
}

/// The connections that have the same watch. Most watches have one, which needs no allocation.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Watchers {
    One(Id),
    /// At least two connections.
    Many(OrdSet<Id>),
}

impl Watches {
    /// Adds a watch, unless the connection already has the same one.
    pub fn add(&mut self, kind: WatchKind, path: &str, connection: Id) {
        let known = self.shared_path(path).cloned();
        self.path_count += usize::from(known.is_none());
        let path = known.unwrap_or_else(|| path.into());
        let own = self.by_connection.entry(connection).or_default();
        if own.keys.insert((path.clone(), kind)).is_some() {
            return;
        }
        self.count += 1;
        own.bytes += size_of_watch(&path);
        self.bytes += size_of_watch(&path);
        let by_path = &mut self.by_kind[kind as usize];
        match by_path.get_mut(&path) {
            Some(watchers) => watchers.insert(connection),
            None => drop(by_path.insert(path, Watchers::One(connection))),
        }
    }

    /// Returns whether the connection has a watch of this kind on `path`.
    pub fn has(&self, kind: WatchKind, path: &str, connection: Id) -> bool {
        self.watchers(kind, path)
            .is_some_and(|it| it.contains(connection))
    }

    /// Removes a watch and returns whether it existed.
    pub fn remove(&mut self, kind: WatchKind, path: &str, connection: Id) -> bool {
        self.remove_key(&(path.into(), kind), connection)
    }

    pub(super) fn remove_key(&mut self, key: &Key, connection: Id) -> bool {
        let Some(own) = self.by_connection.get_mut(&connection) else {
            return false;
        };
        if own.keys.remove(key).is_none() {
            return false;
        }
        own.bytes -= size_of_watch(&key.0);
        self.bytes -= size_of_watch(&key.0);
        if own.keys.is_empty() {
            self.by_connection.remove(&connection);
            self.closed.remove(&connection);
        }
        self.count -= 1;
        let (path, kind) = key;
        let by_path = &mut self.by_kind[*kind as usize];
        if !by_path
            .get_mut(path)
            .is_some_and(|it| it.remove_unless_last(connection))
        {
            by_path.remove(path);
            self.path_count -= usize::from(self.shared_path(path).is_none());
        }
        true
    }

    /// Marks the watches of a connection for [`Self::remove_closed`].
    pub(crate) fn close(&mut self, connection: Id) {
        if self.by_connection.contains_key(&connection) {
            self.closed.insert(connection);
        }
    }

    /// Marks all watches for [`Self::remove_closed`].
    pub(crate) fn close_all(&mut self) {
        self.closed = self.by_connection.keys().copied().collect();
    }

    /// Runs a slice of the job that removes the watches of closed connections.
    pub(crate) fn remove_closed(&mut self, budget: &mut Budget) {
        while let Some(&id) = self.closed.get_min()
            && let Some(key) = self.by_connection[&id].keys.get_max().cloned()
            && budget.take(Job::Watches, 2 * cost::ENTRY)
        {
            self.remove_key(&key, id);
        }
    }

    /// Returns the path and connection of every watch. A pair appears once for each kind of watch.
    pub fn iter(&self) -> impl Iterator<Item = (&str, Id)> {
        self.iter_with_kinds().map(|(path, _, id)| (path, id))
    }

    /// Returns the path, kind and connection of every watch of an open connection, sorted by path.
    pub fn iter_with_kinds(&self) -> impl Iterator<Item = (&str, WatchKind, Id)> {
        let all = self.groups().flat_map(|(path, kind, watchers)| {
            watchers
                .starting_at(Id::default())
                .map(move |id| (path, kind, id))
        });
        all.filter(|(.., id)| !self.closed.contains(id))
    }

    /// Returns each watched path and kind with its watchers, sorted by path.
    pub(crate) fn groups(&self) -> impl Iterator<Item = (&str, WatchKind, &Watchers)> {
        let mut maps = self.by_kind.each_ref().map(|it| it.iter().peekable());
        std::iter::from_fn(move || {
            let heads = maps.iter_mut().zip(WatchKind::ALL);
            let (_, kind) = heads
                .filter_map(|(map, kind)| Some((map.peek()?.0, kind)))
                .min()?;
            let (path, watchers) = maps[kind as usize].next()?;
            Some((&**path, kind, watchers))
        })
    }

    /// Returns whether any watch has the kind [`WatchKind::Contents`].
    pub fn wait_for_contents(&self) -> bool {
        !self.by_kind[WatchKind::Contents as usize].is_empty()
    }

    /// Returns the number of watches.
    pub fn len(&self) -> usize {
        self.count
    }

    /// Returns whether there are no watches.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Estimates the memory of all watches in bytes.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns whether a connection stays within its share of `limit` bytes if it watches `paths`.
    ///
    /// The limit can fall below what other connections already have, so a few watches always fit.
    pub(crate) fn has_memory_for(
        &self,
        connection: Id,
        paths: &mut dyn Iterator<Item = &str>,
        limit: u64,
    ) -> bool {
        let more: u64 = paths.map(size_of_watch).sum();
        let own = self.by_connection.get(&connection).map_or(0, |it| it.bytes);
        more == 0
            || own + more <= GUARANTEED_BYTES
            || is_within_share(own + more, self.bytes + more, limit)
    }

    /// Returns the number of watched paths.
    pub fn path_count(&self) -> usize {
        self.path_count
    }

    /// Returns the number of connections that have watches.
    pub fn connection_count(&self) -> usize {
        self.by_connection.len()
    }

    /// Returns the number of watches of one connection.
    pub fn count_of(&self, connection: Id) -> usize {
        self.by_connection
            .get(&connection)
            .map_or(0, |it| it.keys.len())
    }

    /// Returns the watches of one connection, sorted by path.
    pub fn of_connection(&self, connection: Id) -> impl Iterator<Item = (&str, WatchKind)> {
        let own = self.by_connection.get(&connection).into_iter();
        own.flat_map(|it| &it.keys)
            .map(|(path, kind)| (&**path, *kind))
    }

    /// Returns the watches that wait for `change`. The cost is independent of their watchers.
    pub(super) fn matching(&self, change: &TreeEvent) -> Vec<(Key, Watchers)> {
        let mut found = Vec::new();
        for (by_path, kind) in self.by_kind.iter().zip(WatchKind::ALL) {
            let may_fire = !by_path.is_empty() && kind.waits_for(change.kind);
            let mut next = may_fire.then_some(change.path.as_str());
            while let Some(at) = next {
                if let Some((path, watchers)) = by_path.get_key_value(at) {
                    found.push(((path.clone(), kind), watchers.clone()));
                }
                next = path::parent(at).filter(|_| kind == WatchKind::Recursive);
            }
        }
        found
    }

    pub(super) fn watchers(&self, kind: WatchKind, path: &str) -> Option<&Watchers> {
        self.by_kind[kind as usize].get(path)
    }

    /// Returns the copy of `path` that its watches share, if it has any.
    fn shared_path(&self, path: &str) -> Option<&Arc<str>> {
        self.by_kind
            .iter()
            .find_map(|it| Some(it.get_key_value(path)?.0))
    }
}

/// Estimates the memory of a watch whose path no other watch shares.
fn size_of_watch(path: &str) -> u64 {
    const ENTRY_BYTES: u64 = 150;
    ENTRY_BYTES + path.len() as u64
}

impl Watchers {
    pub(super) fn len(&self) -> usize {
        match self {
            Self::One(_) => 1,
            Self::Many(all) => all.len(),
        }
    }

    pub(super) fn contains(&self, id: Id) -> bool {
        match self {
            Self::One(only) => *only == id,
            Self::Many(all) => all.contains(&id),
        }
    }

    /// Returns the connections from `first` on, in ascending order.
    pub(crate) fn starting_at(&self, first: Id) -> impl Iterator<Item = Id> {
        let (one, many) = match self {
            Self::One(only) => ((*only >= first).then_some(only), None),
            Self::Many(all) => (None, Some(all.range(first..))),
        };
        one.into_iter().chain(many.into_iter().flatten()).copied()
    }

    /// Adds a connection that is not a watcher yet.
    fn insert(&mut self, id: Id) {
        match self {
            Self::One(first) => *self = Self::Many(OrdSet::from_iter([*first, id])),
            Self::Many(all) => drop(all.insert(id)),
        }
    }

    /// Removes a watcher, or returns `false` if it is the only one.
    fn remove_unless_last(&mut self, id: Id) -> bool {
        let Self::Many(all) = self else {
            return false;
        };
        all.remove(&id);
        if all.len() == 1
            && let Some(&only) = all.get_min()
        {
            *self = Self::One(only);
        }
        true
    }
}
