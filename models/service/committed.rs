//! The tree and the events after each committed transaction. Reads and watch events are checked
//! against them.

use super::oracle::{Log, Transaction};
use super::script::{Op, WatchKind};
use super::state::Watch;
use jute::{EventType, Response, WatchEvent};
use service::leader::NO_CXID;
use types::Zxid;
use znode::{
    ErrorCode, Identities, Lifetime, Node, Perms, SessionId, Tree, TreeEvent, TreeEventKind,
    TxnBody, acl,
};

/// One committed transaction, with its events and the resulting tree.
pub struct CommittedTxn {
    pub zxid: Zxid,
    pub session: SessionId,
    pub cxid: i32,
    pub closes: bool,
    /// Whether the leader rejected the resumption of an unknown session.
    pub rejects: bool,
    pub events: Vec<TreeEvent>,
    pub tree: Tree,
    /// `Some` if the leader deleted a znode as unused. An error explains why the znode was in use.
    pub deletion: Option<Result<(), String>>,
}

/// All committed transactions, in order.
pub struct CommittedHistory(Vec<CommittedTxn>);

impl CommittedHistory {
    pub fn of(log: &Log) -> Self {
        let mut tree = Tree::default();
        let txns = log.committed.iter().map(|entry| {
            let deleted = deletes_unused(entry);
            let deletion = deleted.map(|path| {
                let unused = was_unused(&tree, path, entry.txn.time);
                unused.map_err(|why| {
                    let (epoch, zxid) = (entry.zxid.epoch(), entry.zxid);
                    format!("the leader of epoch {epoch} has deleted {path} in transaction {zxid}, though {why}")
                })
            });
            let before = tree.clone();
            let mut events = tree.apply(entry.zxid, &entry.txn).events;
            for event in &mut events {
                // The service takes the ACL from the event. The check looks it up independently.
                let node = tree.node(&event.path).or(before.node(&event.path));
                if let Some(node) = node {
                    event.acl = node.acl.clone();
                }
            }
            CommittedTxn {
                deletion,
                zxid: entry.zxid,
                session: entry.txn.session,
                cxid: entry.txn.cxid,
                closes: matches!(entry.txn.body, TxnBody::CloseSession { .. }),
                rejects: entry.txn.body == TxnBody::Error(Some(ErrorCode::SessionExpired)),
                events: events.into_vec(),
                tree: tree.clone(),
            }
        });
        Self(txns.collect())
    }

    /// Returns the tree at `zxid`, or `None` if that zxid is not committed.
    pub fn tree(&self, zxid: Zxid) -> Option<&Tree> {
        let txn = self.0.iter().find(|txn| txn.zxid == zxid);
        txn.map(|txn| &txn.tree)
    }

    /// Returns the zxid of a client's request, if it is committed.
    pub fn zxid_of(&self, session: SessionId, cxid: i32) -> Option<Zxid> {
        let own = |txn: &&CommittedTxn| txn.session == session && txn.cxid == cxid;
        self.0.iter().find(own).map(|txn| txn.zxid)
    }

    /// Returns whether the service may report a session as ended: it was closed, was rejected while
    /// it did not exist, or was never a global session.
    pub fn is_over(&self, session: SessionId) -> bool {
        let has = |txn: &&CommittedTxn| txn.tree.sessions().contains_key(&session);
        let ends = |txn: &CommittedTxn| txn.closes || txn.rejects && !has(&txn);
        let mut own = self.0.iter().filter(|txn| txn.session == session);
        own.any(ends) || !self.0.iter().any(|txn| has(&txn))
    }

    /// Returns the changes after `watch.since`, up to `until`, that match the watch.
    fn changes<'a>(&'a self, watch: &'a Watch, until: Zxid) -> impl Iterator<Item = &'a TreeEvent> {
        let since = watch.since;
        let later = move |txn: &&CommittedTxn| txn.zxid > since && txn.zxid <= until;
        let events = self.0.iter().filter(later).flat_map(|m| &m.events);
        events.filter(|event| covers(watch, &event.path) && concerns(event.kind, watch.kind))
    }

    /// Returns whether a change up to `until` matches the watch and is visible to the client.
    pub fn fires(&self, watch: &Watch, until: Zxid, client: &Identities) -> bool {
        let mut changes = self.changes(watch, until);
        changes.any(|event| acl::permits(&event.acl, Perms::READ, client))
    }

    /// Returns whether a change up to `until` matches the watch but is hidden from the client by an
    /// ACL.
    pub fn hides(&self, watch: &Watch, until: Zxid, client: &Identities) -> bool {
        let mut changes = self.changes(watch, until);
        changes.any(|event| !acl::permits(&event.acl, Perms::READ, client))
    }

    /// Returns the event that setWatches must generate for a watch at the zxid `at`.
    pub fn found(&self, watch: &Watch, at: Zxid, client: &Identities) -> Option<EventType> {
        let node = self.tree(at)?.node(watch.path);
        let has_changed = || self.changes(watch, at).next().is_some();
        match (watch.kind, node) {
            // A persistent watch does not report changes made while its client was disconnected.
            (WatchKind::Persistent | WatchKind::Recursive, _) => None,
            // As in ZooKeeper, an exists watch misses a znode that was created and deleted while
            // its client was disconnected.
            (WatchKind::Exist, None) => None,
            (WatchKind::Data | WatchKind::Child, None) => Some(EventType::Deleted),
            (_, Some(node)) if !may_read(&node, client) => None,
            (WatchKind::Exist, Some(_)) => Some(EventType::Created),
            (WatchKind::Data, Some(_)) => has_changed().then_some(EventType::DataChanged),
            (WatchKind::Child, Some(_)) => has_changed().then_some(EventType::ChildrenChanged),
        }
    }

    /// Returns the committed changes with the same kind, path and zxid as `event`.
    fn same<'a>(&'a self, event: &'a WatchEvent) -> impl Iterator<Item = &'a TreeEvent> {
        let at = |txn: &&CommittedTxn| txn.zxid == event.zxid;
        let events = self.0.iter().filter(at).flat_map(|m| &m.events);
        events.filter(|other| other.path == event.path && type_of(other.kind) == event.kind)
    }

    /// Returns whether `event` reports a committed change.
    pub fn has_happened(&self, event: &WatchEvent) -> bool {
        self.same(event).next().is_some()
    }

    /// Returns whether `event` is about a znode that the client may not read. For an event from
    /// setWatches, `at` is the zxid at which it was generated.
    pub fn is_forbidden(&self, event: &WatchEvent, at: Option<Zxid>, client: &Identities) -> bool {
        let found = at.and_then(|at| self.tree(at)?.node(&event.path));
        let mut same = self.same(event);
        found.is_some_and(|node| !may_read(&node, client))
            || same.any(|event| !acl::permits(&event.acl, Perms::READ, client))
    }

    /// Returns one result for each znode that the leader deleted as unused. An error explains why
    /// the znode was in use.
    pub fn deletions(&self) -> impl Iterator<Item = &Result<(), String>> {
        self.0.iter().filter_map(|txn| txn.deletion.as_ref())
    }

    /// Returns the correct result of a read at `zxid`. Returns `None` if the zxid is not committed
    /// or the tree does not determine the result.
    pub fn expected_result(
        &self,
        op: Op,
        zxid: Zxid,
        client: &Identities,
    ) -> Option<Result<Response, ErrorCode>> {
        let tree = self.tree(zxid)?;
        let readable = |path| match tree.node(path) {
            Some(node) if may_read(&node, client) => Ok(node),
            Some(_) => Err(ErrorCode::NoAuth),
            None => Err(ErrorCode::NoNode),
        };
        Some(match op {
            Op::Get(path, _) => {
                readable(path).map(|node| Response::Data(node.data.into(), node.stat()))
            }
            Op::Exists(path, _) => readable(path).map(|node| Response::Stat(node.stat())),
            Op::Children(path, _) => {
                readable(path).map(|_| Response::Children(tree.children(path).unwrap_or_default()))
            }
            Op::Watch(..) => Ok(Response::WatchAdded),
            // The result of removeWatches depends on the connection's watches, and the remaining
            // operations are writes.
            _ => return None,
        })
    }
}

fn may_read(node: &Node<'_>, client: &Identities) -> bool {
    acl::permits(node.acl, Perms::READ, client)
}

/// Returns the path that a transaction deletes, if it is the leader's deletion of an unused znode.
pub fn deletes_unused(entry: &Transaction) -> Option<&str> {
    let by_leader = entry.txn.session == SessionId::default() && entry.txn.cxid == NO_CXID;
    match &entry.txn.body {
        TxnBody::Delete { path } if by_leader => Some(path),
        _ => None,
    }
}

/// Checks that a znode is unused at `time`. It must have no children, and be a container that once
/// had a child or a TTL znode that has expired. An error gives the reason why it is in use.
fn was_unused(tree: &Tree, path: &str, time: i64) -> Result<(), String> {
    let node = tree.node(path).ok_or("it did not exist")?;
    match node.lifetime() {
        _ if node.num_children > 0 => Err("it had a child".to_owned()),
        Lifetime::Container if node.cversion == 0 => Err("it never had a child".to_owned()),
        Lifetime::Ttl(ttl) if time - node.mtime <= ttl.ms() => {
            Err(format!("it was set {} ms before", time - node.mtime))
        }
        Lifetime::Container | Lifetime::Ttl(_) => Ok(()),
        Lifetime::Persistent | Lifetime::Ephemeral => {
            Err("it was not a container or TTL znode".to_owned())
        }
    }
}

/// Returns whether a watch covers `path`.
pub fn covers(watch: &Watch, path: &str) -> bool {
    let below = path.strip_prefix(watch.path);
    path == watch.path
        || watch.kind == WatchKind::Recursive && below.is_some_and(|rest| rest.starts_with('/'))
}

fn type_of(change: TreeEventKind) -> EventType {
    match change {
        TreeEventKind::Created => EventType::Created,
        TreeEventKind::Deleted => EventType::Deleted,
        TreeEventKind::DataChanged => EventType::DataChanged,
        TreeEventKind::ChildrenChanged | TreeEventKind::ChildSet => EventType::ChildrenChanged,
    }
}

/// Returns whether this kind of change fires this kind of watch.
fn concerns(change: TreeEventKind, watch: WatchKind) -> bool {
    use TreeEventKind::{ChildrenChanged, Created, DataChanged, Deleted};
    match watch {
        // An exists watch normally fires on creation. If an ACL hides the creation, a later change
        // fires it.
        WatchKind::Data | WatchKind::Exist => matches!(change, DataChanged | Deleted | Created),
        WatchKind::Persistent => true,
        WatchKind::Recursive => change != ChildrenChanged,
        WatchKind::Child => matches!(change, ChildrenChanged | Deleted),
    }
}
