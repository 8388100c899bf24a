//! Watches, which notify a client when a znode changes.
//!
//! A connection gets at most one event for each change, even if several of its watches match. A
//! one-time watch is removed when it fires, and a persistent watch stays.
//!
//! Watches are not replicated. They exist only on the server that holds the connection, and end
//! with the connection. After reconnecting, the client restores them with setWatches.
//!
//! Spec: `spec/service/service.md`. Deviations from ZooKeeper: D98 in `spec/deviations.toml`.

pub(crate) mod backlog;
mod delivery;
pub(crate) mod events;
mod memory;
pub(crate) mod restore;
pub(crate) mod table;

pub use events::{Event, EventMeter, Events};
pub use table::{WatchKind, Watches};

use keepright_types::Zxid;

/// The zxid of an event whose transaction is unknown, because setWatches or a snapshot has caused
/// it. It is -1 on the wire.
pub const NO_ZXID: Zxid = Zxid(u64::MAX);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobs::{Budget, Paused};
    use keepright_data::jute::{EventType, WatchEvent};
    use keepright_data::znode::{TreeEvent, TreeEventKind, acl};
    use stateright::actor::Id;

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
        let mut backlog = backlog::Backlog::default();
        backlog.push(watches, &TreeEvent { kind, path, acl }, Zxid(9), None);
        let mut events = Vec::new();
        for id in [client(1), client(2)] {
            for list in backlog.take(watches, id, usize::MAX, &|_| true).0 {
                events.extend(list.decode().map(|event| (id, event)));
            }
        }
        events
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
        assert_eq!((watches.path_count(), watches.connection_count()), (1, 2));
        watches.close(client(1));
        assert!(watches.iter().eq([("/a", client(2))]));
        for left in [1, 0] {
            watches.remove_closed(&mut Budget::new(1, Paused::default()));
            assert_eq!(watches.count_of(client(1)), left);
        }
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
