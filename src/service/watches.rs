//! Watches, which notify a client when a znode changes.
//!
//! A connection gets at most one event for each change, even if several of its watches match. A
//! one-time watch is removed when it fires, and a persistent watch stays.
//!
//! Watches are not replicated. They exist only on the server that holds the connection, and end
//! with the connection. After reconnecting, the client restores them with setWatches.
//!
//! Spec: `spec/service/service.md`. Deviations from ZooKeeper: D98 in `spec/deviations.toml`.

use jute::{EventType, WatchEvent};
use stateright::actor::Id;
use std::sync::Arc;
use types::Zxid;
use types::persistent::OrdSet;
use znode::{TreeEvent, TreeEventKind, path};

/// The zxid of an event whose transaction is unknown, because setWatches or a snapshot has caused
/// it. It is -1 on the wire.
pub const NO_ZXID: Zxid = Zxid(u64::MAX);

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
            3 => Some(&[
                Self::Data,
                Self::Children,
                Self::Contents,
                Self::Persistent,
                Self::Recursive,
            ]),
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

/// All watches on one server, indexed by path and by connection. Each watch uses about 200 bytes
/// plus its path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Watches {
    by_path: OrdSet<(Arc<str>, Watcher)>,
    by_connection: OrdSet<(Id, Arc<str>, WatchKind)>,
    /// The number of recursive watches. If it is 0, a change needs no lookup of the znode's
    /// ancestors.
    recursive: usize,
    /// The number of watches of the kind [`WatchKind::Contents`].
    contents: usize,
}

/// A connection that watches a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Watcher {
    connection: Id,
    kind: WatchKind,
}

impl Watches {
    /// Adds a watch, unless the connection already has the same one.
    pub fn add(&mut self, kind: WatchKind, path: &str, connection: Id) {
        let known = self.of(path).next().map(|(path, _)| path.clone());
        let path = known.unwrap_or_else(|| path.into());
        let watch = (path.clone(), Watcher { connection, kind });
        if self.by_path.insert(watch).is_none() {
            self.by_connection.insert((connection, path, kind));
            self.recursive += usize::from(kind == WatchKind::Recursive);
            self.contents += usize::from(kind == WatchKind::Contents);
        }
    }

    /// Returns the watches on `path`.
    fn of<'a>(&'a self, path: &'a str) -> impl Iterator<Item = &'a (Arc<str>, Watcher)> {
        let first = Watcher {
            connection: Id::from(0),
            kind: WatchKind::Data,
        };
        let from_there = self.by_path.range((path.into(), first)..);
        from_there.take_while(move |(at, _)| **at == *path)
    }

    /// Returns whether the connection has a watch of this kind on `path`.
    pub fn has(&self, kind: WatchKind, path: &str, connection: Id) -> bool {
        let watch = (path.into(), Watcher { connection, kind });
        self.by_path.contains(&watch)
    }

    /// Removes a watch and returns whether it existed.
    pub fn remove(&mut self, kind: WatchKind, path: &str, connection: Id) -> bool {
        let path: Arc<str> = path.into();
        let watch = (path.clone(), Watcher { connection, kind });
        let there = self.by_path.remove(&watch).is_some();
        if there {
            self.by_connection.remove(&(connection, path, kind));
            self.recursive -= usize::from(kind == WatchKind::Recursive);
            self.contents -= usize::from(kind == WatchKind::Contents);
        }
        there
    }

    /// Removes all watches of a connection.
    pub fn remove_connection(&mut self, connection: Id) {
        let first = (connection, "".into(), WatchKind::Data);
        let from_there = self.by_connection.range(first..);
        let own = from_there.take_while(|(owner, ..)| *owner == connection);
        for (_, path, kind) in own.cloned().collect::<Vec<_>>() {
            self.remove(kind, &path, connection);
        }
    }

    /// Returns the path and connection of every watch. A pair appears once for each kind of watch.
    pub fn iter(&self) -> impl Iterator<Item = (&str, Id)> {
        self.iter_with_kinds().map(|(path, _, id)| (path, id))
    }

    /// Returns the path, kind and connection of every watch.
    pub fn iter_with_kinds(&self) -> impl Iterator<Item = (&str, WatchKind, Id)> {
        let watches = self.by_path.iter();
        watches.map(|(path, watcher)| (&**path, watcher.kind, watcher.connection))
    }

    /// Returns whether any watch has the kind [`WatchKind::Contents`].
    pub fn wait_for_contents(&self) -> bool {
        self.contents > 0
    }

    /// Returns the number of watches.
    pub fn len(&self) -> usize {
        self.by_path.len()
    }

    /// Returns whether there are no watches.
    pub fn is_empty(&self) -> bool {
        self.by_path.is_empty()
    }

    /// Fires the watches that match a change, and returns one event per connection. Connections for
    /// which `may_read` is false get no event and keep their watches.
    pub fn on_event(
        &mut self,
        event: &TreeEvent,
        zxid: Zxid,
        may_read: impl Fn(Id) -> bool,
    ) -> Vec<(Id, WatchEvent)> {
        if self.by_path.is_empty() {
            return Vec::new();
        }
        let mut notified = self.watchers_of(event, &may_read);
        let is_child_event = matches!(
            event.kind,
            TreeEventKind::ChildrenChanged | TreeEventKind::ChildSet
        );
        if self.recursive > 0 && !is_child_event {
            let above = self.recursive_above(&event.path).into_iter();
            notified.extend(above.filter(|connection| may_read(*connection)));
        }
        let kind = match event.kind {
            TreeEventKind::Created => EventType::Created,
            TreeEventKind::Deleted => EventType::Deleted,
            TreeEventKind::DataChanged => EventType::DataChanged,
            TreeEventKind::ChildrenChanged | TreeEventKind::ChildSet => EventType::ChildrenChanged,
        };
        let send_events = |connection: Id| {
            let path = event.path.clone();
            (connection, WatchEvent { kind, path, zxid })
        };
        notified.into_iter().map(send_events).collect()
    }

    /// Fires the matching watches on the changed znode itself and returns their connections.
    /// One-time watches are removed.
    fn watchers_of(&mut self, event: &TreeEvent, may_read: impl Fn(Id) -> bool) -> OrdSet<Id> {
        let watchers = self.of(&event.path).map(|(_, watcher)| *watcher);
        let waits =
            |watcher: &Watcher| watcher.kind.waits_for(event.kind) && may_read(watcher.connection);
        let fired: Vec<Watcher> = watchers.filter(waits).collect();
        for Watcher { connection, kind } in fired.iter().filter(|watcher| !watcher.kind.stays()) {
            self.remove(*kind, &event.path, *connection);
        }
        fired.iter().map(|watcher| watcher.connection).collect()
    }

    /// Returns the connections with a recursive watch on an ancestor of `path`.
    fn recursive_above(&self, path: &str) -> OrdSet<Id> {
        let above = std::iter::successors(path::parent(path), |path| path::parent(path));
        let watchers = above.flat_map(|path| self.of(path));
        let recursive = watchers.filter(|(_, watcher)| watcher.kind == WatchKind::Recursive);
        recursive.map(|(_, watcher)| watcher.connection).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use znode::acl;

    fn client(n: usize) -> Id {
        Id::from((1 << 32) + n)
    }

    fn event(n: usize, kind: EventType, path: &str) -> (Id, WatchEvent) {
        let path = path.to_owned();
        let zxid = Zxid(9);
        (client(n), WatchEvent { kind, path, zxid })
    }

    fn happen(watches: &mut Watches, kind: TreeEventKind, path: &str) -> Vec<(Id, WatchEvent)> {
        let path = path.to_owned();
        let acl = acl::open_unsafe();
        watches.on_event(&TreeEvent { kind, path, acl }, Zxid(9), |_| true)
    }

    #[test]
    fn a_watch_fires_once() {
        let mut watches = Watches::default();
        watches.add(WatchKind::Data, "/a", client(1));
        watches.add(WatchKind::Data, "/a", client(1));
        assert_eq!(watches.len(), 1);
        assert_eq!(
            happen(&mut watches, TreeEventKind::DataChanged, "/a"),
            [event(1, EventType::DataChanged, "/a")]
        );
        assert_eq!(happen(&mut watches, TreeEventKind::DataChanged, "/a"), []);
        assert_eq!(watches, Watches::default());
    }

    #[test]
    fn deletion_sends_one_event_for_data_and_child_watches() {
        let mut watches = Watches::default();
        watches.add(WatchKind::Data, "/a/b", client(1));
        watches.add(WatchKind::Children, "/a/b", client(1));
        watches.add(WatchKind::Children, "/a/b", client(2));
        watches.add(WatchKind::Children, "/a", client(2));
        assert_eq!(
            happen(&mut watches, TreeEventKind::Deleted, "/a/b"),
            [
                event(1, EventType::Deleted, "/a/b"),
                event(2, EventType::Deleted, "/a/b"),
            ]
        );
        assert_eq!(watches.len(), 1);
    }

    #[test]
    fn data_and_child_watches_fire_on_different_changes() {
        let mut watches = Watches::default();
        watches.add(WatchKind::Data, "/a", client(1));
        watches.add(WatchKind::Children, "/a", client(2));
        assert_eq!(
            happen(&mut watches, TreeEventKind::Created, "/a"),
            [event(1, EventType::Created, "/a")]
        );
        assert_eq!(
            happen(&mut watches, TreeEventKind::ChildrenChanged, "/a"),
            [event(2, EventType::ChildrenChanged, "/a")]
        );
        assert!(watches.is_empty());
    }

    #[test]
    fn contents_watch_fires_once_on_children_or_their_data() {
        for change in [
            TreeEventKind::ChildSet,
            TreeEventKind::ChildrenChanged,
            TreeEventKind::Deleted,
        ] {
            let mut watches = Watches::default();
            watches.add(WatchKind::Contents, "/a", client(1));
            assert_eq!(happen(&mut watches, TreeEventKind::DataChanged, "/a"), []);
            let notified = match change {
                TreeEventKind::Deleted => EventType::Deleted,
                _ => EventType::ChildrenChanged,
            };
            assert_eq!(
                happen(&mut watches, change, "/a"),
                [event(1, notified, "/a")]
            );
            assert_eq!(watches, Watches::default());
        }
    }

    #[test]
    fn closing_a_connection_removes_its_watches() {
        let mut watches = Watches::default();
        watches.add(WatchKind::Data, "/a", client(1));
        watches.add(WatchKind::Children, "/a", client(1));
        watches.add(WatchKind::Data, "/a", client(2));
        watches.remove_connection(client(1));
        assert_eq!(
            happen(&mut watches, TreeEventKind::Deleted, "/a"),
            [event(2, EventType::Deleted, "/a")]
        );
        assert_eq!(watches, Watches::default());
    }

    #[test]
    fn a_persistent_watch_fires_every_time_for_the_znode_and_its_children() {
        let mut watches = Watches::default();
        watches.add(WatchKind::Persistent, "/a", client(1));
        for (change, notified) in [
            (TreeEventKind::Created, EventType::Created),
            (TreeEventKind::DataChanged, EventType::DataChanged),
            (TreeEventKind::ChildrenChanged, EventType::ChildrenChanged),
            (TreeEventKind::Deleted, EventType::Deleted),
            (TreeEventKind::Created, EventType::Created),
        ] {
            assert_eq!(
                happen(&mut watches, change, "/a"),
                [event(1, notified, "/a")]
            );
        }
        assert_eq!(happen(&mut watches, TreeEventKind::Created, "/a/b"), []);
    }

    #[test]
    fn recursive_watch_fires_for_descendants_without_child_events() {
        for above in ["/", "/a", "/a/b"] {
            let mut watches = Watches::default();
            watches.add(WatchKind::Recursive, above, client(1));
            for _ in 0..2 {
                assert_eq!(
                    happen(&mut watches, TreeEventKind::Created, "/a/b"),
                    [event(1, EventType::Created, "/a/b")]
                );
                for path in ["/", "/a", "/a/b"] {
                    let notified = happen(&mut watches, TreeEventKind::ChildrenChanged, path);
                    assert_eq!(notified, [], "{above} {path}");
                }
            }
        }
        let mut watches = Watches::default();
        watches.add(WatchKind::Recursive, "/a", client(1));
        assert_eq!(happen(&mut watches, TreeEventKind::Created, "/ab"), []);
        assert_eq!(happen(&mut watches, TreeEventKind::DataChanged, "/"), []);
    }

    #[test]
    fn overlapping_watches_send_one_event_and_persistent_ones_stay() {
        let mut watches = Watches::default();
        for kind in [
            WatchKind::Data,
            WatchKind::Children,
            WatchKind::Persistent,
            WatchKind::Recursive,
        ] {
            watches.add(kind, "/a", client(1));
        }
        watches.add(WatchKind::Recursive, "/", client(1));
        let notified = [event(1, EventType::Deleted, "/a")];
        assert_eq!(happen(&mut watches, TreeEventKind::Deleted, "/a"), notified);
        assert_eq!(watches.len(), 3);
        assert!(!watches.has(WatchKind::Data, "/a", client(1)));
        assert!(watches.has(WatchKind::Persistent, "/a", client(1)));
        assert_eq!(happen(&mut watches, TreeEventKind::Deleted, "/a"), notified);
    }

    #[test]
    fn removing_a_watch_keeps_the_others() {
        let mut watches = Watches::default();
        watches.add(WatchKind::Persistent, "/a", client(1));
        watches.add(WatchKind::Recursive, "/a", client(1));
        assert!(!watches.remove(WatchKind::Data, "/a", client(1)));
        assert!(!watches.remove(WatchKind::Persistent, "/a", client(2)));
        assert!(watches.remove(WatchKind::Persistent, "/a", client(1)));
        assert!(!watches.remove(WatchKind::Persistent, "/a", client(1)));
        assert_eq!(
            happen(&mut watches, TreeEventKind::ChildrenChanged, "/a"),
            []
        );
        assert_eq!(
            happen(&mut watches, TreeEventKind::Created, "/a/b").len(),
            1
        );
        assert!(watches.remove(WatchKind::Recursive, "/a", client(1)));
        assert_eq!(watches, Watches::default());
    }
}
