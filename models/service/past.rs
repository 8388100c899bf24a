//! What the committed transactions have made, step by step: what reads and watch events are held against.

use super::oracle::{Log, Transaction};
use super::state::{Watch, WatchKind};
use jute::{EventType, Response, WatchEvent};
use service::leader::NO_CXID;
use types::Zxid;
use znode::{
    ErrorCode, Identities, Lifetime, Node, Perms, SessionId, Tree, TreeEvent, TreeEventKind,
    TxnBody, acl,
};

use super::script::Op;

/// One committed transaction, and what it made.
pub struct Moment {
    pub zxid: Zxid,
    pub session: SessionId,
    pub cxid: i32,
    pub closes: bool,
    /// Whether it is the resumption of a session that the leader does not know.
    pub refuses: bool,
    pub events: Vec<TreeEvent>,
    pub tree: Tree,
    /// Whether the leader has deleted a znode because nobody used it; and if somebody did, how.
    pub deletion: Option<Result<(), String>>,
}

/// All of them, in order.
pub struct Past(Vec<Moment>);

impl Past {
    pub fn of(log: &Log) -> Self {
        let mut tree = Tree::default();
        let moments = log.committed.iter().map(|entry| {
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
                // Who may know of a change the service learns from the event; here it is looked up.
                let node = tree.node(&event.path).or(before.node(&event.path));
                if let Some(node) = node {
                    event.acl = node.acl.clone();
                }
            }
            Moment {
                deletion,
                zxid: entry.zxid,
                session: entry.txn.session,
                cxid: entry.txn.cxid,
                closes: matches!(entry.txn.body, TxnBody::CloseSession { .. }),
                refuses: entry.txn.body == TxnBody::Error(Some(ErrorCode::SessionExpired)),
                events: events.into_vec(),
                tree: tree.clone(),
            }
        });
        Self(moments.collect())
    }

    /// The tree at a zxid; `None` if nothing that is committed has it.
    pub fn tree(&self, zxid: Zxid) -> Option<&Tree> {
        let moment = self.0.iter().find(|moment| moment.zxid == zxid);
        moment.map(|moment| &moment.tree)
    }

    /// The zxid of a client's request, if it is committed.
    pub fn zxid_of(&self, session: SessionId, cxid: i32) -> Option<Zxid> {
        let own = |moment: &&Moment| moment.session == session && moment.cxid == cxid;
        self.0.iter().find(own).map(|moment| moment.zxid)
    }

    /// Whether a client may be told that a session is over: it is closed, or was refused before it was opened, or is
    /// not one of the ensemble.
    pub fn is_over(&self, session: SessionId) -> bool {
        let has = |moment: &&Moment| moment.tree.sessions().contains_key(&session);
        let ends = |moment: &Moment| moment.closes || moment.refuses && !has(&moment);
        let mut own = self.0.iter().filter(|moment| moment.session == session);
        own.any(ends) || !self.0.iter().any(|moment| has(&moment))
    }

    /// What has happened after `watch.since` and up to `until` that a watch waits for.
    fn changes<'a>(&'a self, watch: &'a Watch, until: Zxid) -> impl Iterator<Item = &'a TreeEvent> {
        let since = watch.since;
        let later = move |moment: &&Moment| moment.zxid > since && moment.zxid <= until;
        let events = self.0.iter().filter(later).flat_map(|m| &m.events);
        events.filter(|event| covers(watch, &event.path) && concerns(event.kind, watch.kind))
    }

    /// Whether something has happened after `watch.since` and up to `until` that a watch waits for, and that
    /// its client may know of.
    pub fn fires(&self, watch: &Watch, until: Zxid, client: &Identities) -> bool {
        let mut changes = self.changes(watch, until);
        changes.any(|event| acl::permits(&event.acl, Perms::READ, client))
    }

    /// The same of something that its client may not know of.
    pub fn hides(&self, watch: &Watch, until: Zxid, client: &Identities) -> bool {
        let mut changes = self.changes(watch, until);
        changes.any(|event| !acl::permits(&event.acl, Perms::READ, client))
    }

    /// What setWatches must find for a watch in the tree at a zxid.
    pub fn found(&self, watch: &Watch, at: Zxid, client: &Identities) -> Option<EventType> {
        let node = self.tree(at)?.node(watch.path);
        let has_changed = || self.changes(watch, at).next().is_some();
        match (watch.kind, node) {
            // What happens while its client is away a watch that stays does not tell.
            (WatchKind::Persistent | WatchKind::Recursive, _) => None,
            // A znode that has come and gone while its client was away leaves no trace, as in
            // ZooKeeper: an exists watch is set again as if nothing had happened.
            (WatchKind::Exist, None) => None,
            (WatchKind::Data | WatchKind::Child, None) => Some(EventType::Deleted),
            (_, Some(node)) if !may_read(&node, client) => None,
            (WatchKind::Exist, Some(_)) => Some(EventType::Created),
            (WatchKind::Data, Some(_)) => has_changed().then_some(EventType::DataChanged),
            (WatchKind::Child, Some(_)) => has_changed().then_some(EventType::ChildrenChanged),
        }
    }

    /// The events of this kind, path and zxid.
    fn same<'a>(&'a self, event: &'a WatchEvent) -> impl Iterator<Item = &'a TreeEvent> {
        let at = |moment: &&Moment| moment.zxid == event.zxid;
        let events = self.0.iter().filter(at).flat_map(|m| &m.events);
        events.filter(|other| other.path == event.path && type_of(other.kind) == event.kind)
    }

    /// Whether this has happened.
    pub fn has_happened(&self, event: &WatchEvent) -> bool {
        self.same(event).next().is_some()
    }

    /// Whether an event tells a client what it may not know: of a znode that it may not read. `at` is the state that
    /// setWatches has found it in, if it has.
    pub fn is_secret(&self, event: &WatchEvent, at: Option<Zxid>, client: &Identities) -> bool {
        let found = at.and_then(|at| self.tree(at)?.node(&event.path));
        let mut same = self.same(event);
        found.is_some_and(|node| !may_read(&node, client))
            || same.any(|event| !acl::permits(&event.acl, Perms::READ, client))
    }

    /// Whether the leader has deleted a znode because nobody used it; and each time, how somebody did.
    pub fn deletions(&self) -> impl Iterator<Item = &Result<(), String>> {
        self.0.iter().filter_map(|moment| moment.deletion.as_ref())
    }

    /// What a client's read is answered by a tree.
    pub fn answer(
        &self,
        op: Op,
        zxid: Zxid,
        client: &Identities,
    ) -> Option<Result<Response, ErrorCode>> {
        let tree = self.tree(zxid)?;
        Some(match op {
            Op::Get(path, _) | Op::Exists(path, _) | Op::Children(path, _)
                if tree.node(path).is_some_and(|node| !may_read(&node, client)) =>
            {
                Err(ErrorCode::NoAuth)
            }
            Op::Get(path, _) => match tree.node(path) {
                Some(node) => Ok(Response::Data(node.data.into(), node.stat())),
                None => Err(ErrorCode::NoNode),
            },
            Op::Exists(path, _) => tree.stat(path).map(Response::Stat).ok_or(ErrorCode::NoNode),
            Op::Children(path, _) => tree
                .children(path)
                .map(Response::Children)
                .ok_or(ErrorCode::NoNode),
            Op::Watch(..) => Ok(Response::WatchAdded),
            // That a watch is there is not a matter of the tree.
            Op::Unwatch(..) => return None,
            Op::Create(..)
            | Op::Set(..)
            | Op::Delete(..)
            | Op::Permit(..)
            | Op::Check(..)
            | Op::Sync(_)
            | Op::Multi(_)
            | Op::CreateMissing(_)
            | Op::TryDelete(..)
            | Op::DeleteAll(..)
            | Op::Close => return None,
        })
    }
}

fn may_read(node: &Node<'_>, client: &Identities) -> bool {
    acl::permits(node.acl, Perms::READ, client)
}

/// The path of the znode that a transaction deletes because nobody uses it.
pub fn deletes_unused(entry: &Transaction) -> Option<&str> {
    let by_leader = entry.txn.session == SessionId::default() && entry.txn.cxid == NO_CXID;
    match &entry.txn.body {
        TxnBody::Delete { path } if by_leader => Some(path),
        _ => None,
    }
}

/// Whether nobody uses a znode at a time: a container that had a child and has none, or a znode that was not set
/// for its TTL and has no child. If not, why.
fn was_unused(tree: &Tree, path: &str, time: i64) -> Result<(), String> {
    let node = tree.node(path).ok_or("it was not there")?;
    match node.lifetime() {
        _ if node.num_children > 0 => Err("it had a child".to_owned()),
        Lifetime::Container if node.cversion == 0 => Err("it never had a child".to_owned()),
        Lifetime::Ttl(ttl) if time - node.mtime <= ttl.ms() => {
            Err(format!("it was set {} ms before", time - node.mtime))
        }
        Lifetime::Container | Lifetime::Ttl(_) => Ok(()),
        Lifetime::Persistent | Lifetime::Ephemeral => Err("it was not mortal".to_owned()),
    }
}

/// Whether a watch looks at a path.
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

/// Whether a watch waits for such a change.
fn concerns(change: TreeEventKind, watch: WatchKind) -> bool {
    match watch {
        // The first change that a watch for a znode waits for is its creation. If that is hidden from its client, another one is.
        WatchKind::Data | WatchKind::Exist => matches!(
            change,
            TreeEventKind::DataChanged | TreeEventKind::Deleted | TreeEventKind::Created
        ),
        WatchKind::Persistent => true,
        WatchKind::Recursive => change != TreeEventKind::ChildrenChanged,
        WatchKind::Child => matches!(
            change,
            TreeEventKind::ChildrenChanged | TreeEventKind::Deleted
        ),
    }
}
