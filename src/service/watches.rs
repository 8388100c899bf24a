//! Watches: who is to be told of the next change of which znode, or of every change.
//!
//! Spec: `spec/5-service.md`, "Watches". What it must never do: tell a connection of one change
//! twice, keep a one-shot watch that has fired, or lose a persistent one. The watches live on the server
//! that holds the connection, and die with it: the client sets them again with setWatches.
//!
//! Departs from ZooKeeper: D98 in `spec/deviations.toml`.

use jute::{EventType, WatchEvent};
use stateright::actor::Id;
use std::sync::Arc;
use types::Zxid;
use types::persistent::OrdSet;
use znode::{TreeEvent, TreeEventKind, path};

/// The zxid of an event that setWatches finds: no transaction is known (-1 on the wire).
pub const NO_ZXID: Zxid = Zxid(u64::MAX);

/// Which changes a watch waits for, and whether it stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum WatchKind {
    /// Set by getData and exists: the znode is created or deleted, or its data changes. Fires once.
    Data,
    /// Set by getChildren: the znode is deleted, or gets or loses a child. Fires once.
    Children,
    /// Set by ClickHouse Keeper's list with data: the same, or the data of a child changes. Fires once.
    Contents,
    /// Set by addWatch: all that the other two wait for, every time.
    Persistent,
    /// Set by addWatch: the creation, the deletion and the data of the znode and of all below it, every
    /// time.
    Recursive,
}

impl WatchKind {
    /// The kind that addWatch names by a number; `None` if it names none.
    pub fn of_mode(mode: i32) -> Option<Self> {
        match mode {
            0 => Some(Self::Persistent),
            1 => Some(Self::Recursive),
            _ => None,
        }
    }

    /// The kinds that checkWatches and removeWatches name by a number; `None` if it names none.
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

    fn stays(self) -> bool {
        matches!(self, Self::Persistent | Self::Recursive)
    }

    /// Whether such a watch on a znode waits for a change of that znode.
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

/// All the watches that a server holds: the same ones twice, in two orders. A watch takes about 200 bytes beside its path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Watches {
    by_path: OrdSet<(Arc<str>, Watcher)>,
    by_connection: OrdSet<(Id, Arc<str>, WatchKind)>,
    /// How many of them are recursive: without any, what is above a changed znode need not be looked at.
    recursive: usize,
    /// How many of them wait for the data of children.
    contents: usize,
}

/// A connection that watches a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Watcher {
    connection: Id,
    kind: WatchKind,
}

impl Watches {
    /// Sets a watch. One that is there already stays as it is.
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

    /// The watches on a path.
    fn of<'a>(&'a self, path: &'a str) -> impl Iterator<Item = &'a (Arc<str>, Watcher)> {
        let first = Watcher {
            connection: Id::from(0),
            kind: WatchKind::Data,
        };
        let from_there = self.by_path.range((path.into(), first)..);
        from_there.take_while(move |(at, _)| **at == *path)
    }

    /// Whether a connection has a watch of the kind on the path.
    pub fn has(&self, kind: WatchKind, path: &str, connection: Id) -> bool {
        let watch = (path.into(), Watcher { connection, kind });
        self.by_path.contains(&watch)
    }

    /// Takes a watch away. Says whether there was one.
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

    /// Forgets every watch of a connection.
    pub fn remove_connection(&mut self, connection: Id) {
        let first = (connection, "".into(), WatchKind::Data);
        let from_there = self.by_connection.range(first..);
        let own = from_there.take_while(|(owner, ..)| *owner == connection);
        for (_, path, kind) in own.cloned().collect::<Vec<_>>() {
            self.remove(kind, &path, connection);
        }
    }

    /// Each path that is watched, with a connection that watches it. One that has several kinds of watches there comes several times.
    pub fn iter(&self) -> impl Iterator<Item = (&str, Id)> {
        let watches = self.by_path.iter();
        watches.map(|(path, watcher)| (&**path, watcher.connection))
    }

    /// Whether somebody waits for the data of a znode's children.
    pub fn wait_for_contents(&self) -> bool {
        self.contents > 0
    }

    /// How many watches are set.
    pub fn len(&self) -> usize {
        self.by_path.len()
    }

    /// Whether no watch is set.
    pub fn is_empty(&self) -> bool {
        self.by_path.is_empty()
    }

    /// The tree changed: whoever watches for that and may know of it is to be told, each once, however many of
    /// its watches wait for it. The watches of the others stay as they are.
    pub fn on_event(
        &mut self,
        event: &TreeEvent,
        zxid: Zxid,
        may_know: impl Fn(Id) -> bool,
    ) -> Vec<(Id, WatchEvent)> {
        if self.by_path.is_empty() {
            return Vec::new();
        }
        let mut told = self.watchers_of(event, &may_know);
        let is_of_children = matches!(
            event.kind,
            TreeEventKind::ChildrenChanged | TreeEventKind::ChildSet
        );
        if self.recursive > 0 && !is_of_children {
            let above = self.recursive_above(&event.path).into_iter();
            told.extend(above.filter(|connection| may_know(*connection)));
        }
        let kind = match event.kind {
            TreeEventKind::Created => EventType::Created,
            TreeEventKind::Deleted => EventType::Deleted,
            TreeEventKind::DataChanged => EventType::DataChanged,
            TreeEventKind::ChildrenChanged | TreeEventKind::ChildSet => EventType::ChildrenChanged,
        };
        let tell = |connection: Id| {
            let path = event.path.clone();
            (connection, WatchEvent { kind, path, zxid })
        };
        told.into_iter().map(tell).collect()
    }

    /// Who watches the znode itself for such a change, and may know of it. Watches that fire once are gone with
    /// this.
    fn watchers_of(&mut self, event: &TreeEvent, may_know: impl Fn(Id) -> bool) -> OrdSet<Id> {
        let watchers = self.of(&event.path).map(|(_, watcher)| *watcher);
        let waits =
            |watcher: &Watcher| watcher.kind.waits_for(event.kind) && may_know(watcher.connection);
        let fired: Vec<Watcher> = watchers.filter(waits).collect();
        for Watcher { connection, kind } in fired.iter().filter(|watcher| !watcher.kind.stays()) {
            self.remove(*kind, &event.path, *connection);
        }
        fired.iter().map(|watcher| watcher.connection).collect()
    }

    /// Who watches everything below a znode that is above `path`.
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
    fn a_deleted_znode_is_told_once_to_a_connection_that_watches_data_and_children() {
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
    fn data_watches_and_child_watches_wait_for_different_changes() {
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
    fn a_watch_for_contents_tells_once_of_the_children_or_their_data() {
        for change in [
            TreeEventKind::ChildSet,
            TreeEventKind::ChildrenChanged,
            TreeEventKind::Deleted,
        ] {
            let mut watches = Watches::default();
            watches.add(WatchKind::Contents, "/a", client(1));
            assert_eq!(happen(&mut watches, TreeEventKind::DataChanged, "/a"), []);
            let told = match change {
                TreeEventKind::Deleted => EventType::Deleted,
                _ => EventType::ChildrenChanged,
            };
            assert_eq!(happen(&mut watches, change, "/a"), [event(1, told, "/a")]);
            assert_eq!(watches, Watches::default());
        }
    }

    #[test]
    fn the_watches_of_a_connection_die_with_it() {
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
        for (change, told) in [
            (TreeEventKind::Created, EventType::Created),
            (TreeEventKind::DataChanged, EventType::DataChanged),
            (TreeEventKind::ChildrenChanged, EventType::ChildrenChanged),
            (TreeEventKind::Deleted, EventType::Deleted),
            (TreeEventKind::Created, EventType::Created),
        ] {
            assert_eq!(happen(&mut watches, change, "/a"), [event(1, told, "/a")]);
        }
        assert_eq!(happen(&mut watches, TreeEventKind::Created, "/a/b"), []);
    }

    #[test]
    fn a_recursive_watch_fires_for_all_below_and_never_for_children() {
        for above in ["/", "/a", "/a/b"] {
            let mut watches = Watches::default();
            watches.add(WatchKind::Recursive, above, client(1));
            for _ in 0..2 {
                assert_eq!(
                    happen(&mut watches, TreeEventKind::Created, "/a/b"),
                    [event(1, EventType::Created, "/a/b")]
                );
                for path in ["/", "/a", "/a/b"] {
                    let told = happen(&mut watches, TreeEventKind::ChildrenChanged, path);
                    assert_eq!(told, [], "{above} {path}");
                }
            }
        }
        let mut watches = Watches::default();
        watches.add(WatchKind::Recursive, "/a", client(1));
        assert_eq!(happen(&mut watches, TreeEventKind::Created, "/ab"), []);
        assert_eq!(happen(&mut watches, TreeEventKind::DataChanged, "/"), []);
    }

    #[test]
    fn a_change_is_told_once_however_many_watches_wait_for_it_and_the_others_stay() {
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
        let told = [event(1, EventType::Deleted, "/a")];
        assert_eq!(happen(&mut watches, TreeEventKind::Deleted, "/a"), told);
        assert_eq!(watches.len(), 3);
        assert!(!watches.has(WatchKind::Data, "/a", client(1)));
        assert!(watches.has(WatchKind::Persistent, "/a", client(1)));
        assert_eq!(happen(&mut watches, TreeEventKind::Deleted, "/a"), told);
    }

    #[test]
    fn a_watch_that_is_removed_fires_no_more_and_leaves_the_others() {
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
