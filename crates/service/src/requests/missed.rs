//! Fires the watches whose changes a snapshot has skipped.
//!
//! A comparison of the trees before and after the snapshot gives the event of a one-time watch, as
//! setWatches does after a reconnect. It cannot give every event of a persistent watch, or those of
//! a znode that was created and deleted again. If a connection may have missed such an event, the
//! server closes it, so that its client knows of the gap.
//!
//! Spec: `spec/service/elections-and-clients.md`.

use crate::requests::visible;
use crate::watches::{NO_ZXID, WatchKind};
use crate::{Env, Service};
use keepright_data::znode::{Tree, TreeEvent, TreeEventKind, acl, path};
use keepright_types::Zxid;
use stateright::actor::Id;
use std::collections::BTreeSet;

/// The effect of the skipped transactions on one watch.
enum Missed {
    Nothing,
    Event(TreeEvent),
    Unknown,
}

impl Service {
    /// Sends the events for the changes since `old`, which is the tree at `seen`.
    pub(crate) fn fire_missed_watches(&mut self, env: &mut Env, old: &Tree, seen: Zxid) {
        // A watch that has already fired must not close its connection.
        self.deliver_events(env);
        let mut changes = Vec::new();
        let mut unknown = BTreeSet::new();
        for (path, kind, watchers) in self.watches.groups() {
            match missed(old, &self.tree, seen, path, kind) {
                Missed::Nothing => {}
                Missed::Event(change) => changes.push(change),
                Missed::Unknown => unknown.extend(watchers.starting_at(Id::default())),
            }
        }
        unknown.retain(|id| self.connections.contains_key(id));
        unknown.into_iter().for_each(|id| self.close(env, id));
        for change in changes {
            self.backlog.push(&self.watches, &change, NO_ZXID, None);
        }
    }
}

fn missed(old: &Tree, new: &Tree, seen: Zxid, path: &str, kind: WatchKind) -> Missed {
    use TreeEventKind::{ChildrenChanged, Created, DataChanged, Deleted};
    if visible::is_hidden(path) {
        return Missed::Nothing;
    }
    let (change, node) = match (old.node(path), new.node(path)) {
        (None, None) => {
            let mut above = std::iter::successors(path::parent(path), |it| path::parent(it));
            return match above.find_map(|path| new.node(path)) {
                Some(ancestor) if ancestor.pzxid > seen => Missed::Unknown,
                Some(_) | None => Missed::Nothing,
            };
        }
        (None, Some(node)) => (Created, node),
        (Some(node), None) => (Deleted, node),
        (Some(node), Some(other)) if node.czxid != other.czxid => (Deleted, node),
        (Some(_), Some(node)) => {
            let depth = match kind {
                WatchKind::Data | WatchKind::Children | WatchKind::Persistent => 0,
                WatchKind::Contents => 1,
                WatchKind::Recursive => usize::MAX,
            };
            if node.mzxid > seen && !matches!(kind, WatchKind::Children | WatchKind::Contents) {
                (DataChanged, node)
            } else if node.pzxid > seen && kind != WatchKind::Data {
                (ChildrenChanged, node)
            } else if has_changed_below(new, path, depth, seen) {
                return Missed::Unknown;
            } else {
                return Missed::Nothing;
            }
        }
    };
    // The ACL at the time of a change decides who receives its event.
    let first_aversion = old.node(path).map_or(0, |node| node.aversion);
    if kind.stays() || node.aversion != first_aversion {
        return Missed::Unknown;
    }
    // The last ACL of a deleted znode is unknown. As with setWatches, every watcher gets the event.
    let acl = if change == Deleted {
        acl::read_unsafe()
    } else {
        node.acl.clone()
    };
    Missed::Event(TreeEvent {
        kind: change,
        path: path.to_owned(),
        acl,
    })
}

/// Returns whether a descendant of `path`, at most `depth` levels below it, changed after `seen`.
fn has_changed_below(tree: &Tree, path: &str, depth: usize, seen: Zxid) -> bool {
    let mut pending = vec![(path.to_owned(), depth)];
    while let Some((above, depth)) = pending.pop() {
        let names = (depth > 0)
            .then(|| visible::children(tree, &above))
            .flatten();
        for name in names.unwrap_or_default() {
            let path = path::join(&above, &name);
            let node = tree.node(&path);
            if node.is_some_and(|node| node.mzxid > seen || depth > 1 && node.pzxid > seen) {
                return true;
            }
            pending.push((path, depth - 1));
        }
    }
    false
}
