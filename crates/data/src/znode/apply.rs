//! Applies transactions to the tree.
//!
//! The result depends only on the tree and the transaction. The leader validates every transaction,
//! but a log can come from anywhere, so an invalid transaction returns an error and never panics.
//!
//! An operation in this module either applies exactly or changes nothing. If a create or a delete
//! does not apply, the tree may come from a fuzzy snapshot, and the module `fuzzy` takes over.
//!
//! Spec: `spec/service/service.md`.
//!
//! Departs from ZooKeeper: D39 in `spec/deviations.toml`.

mod fuzzy;

use super::node::{Metadata, Node};
use super::quota::{Growth, UsageCount};
use super::tree::CONFIG;
use super::{AclList, Data, ErrorCode, SessionId, Stat, Tree, Txn, TxnBody, path};
use keepright_types::Zxid;

/// The result of applying a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Applied {
    /// The result for the client. It is `Err` if the request failed on the leader, in which case
    /// only the tree's last zxid changes, or if the transaction is invalid for this tree.
    pub outcome: Result<Outcome, ErrorCode>,
    /// The changes to the tree, in the order in which they trigger watches.
    pub events: Vec<TreeEvent>,
}

/// The events of one transaction, or `None` if the caller does not need them.
struct Events(Option<Vec<TreeEvent>>);

impl Events {
    fn push(&mut self, kind: TreeEventKind, path: &str, acl: &AclList) {
        if let Some(events) = &mut self.0 {
            let path = path.to_owned();
            let acl = acl.clone();
            events.push(TreeEvent { kind, path, acl });
        }
    }
}

/// A successful transaction, with the values that the response to the client needs.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// A znode was created. The fields are its path and its stat.
    Created(String, Stat),
    /// A znode was deleted.
    Deleted,
    /// The data of a znode was set. The field is its new stat.
    DataSet(Stat),
    /// A new member list was proposed. The fields are the data and stat of `/zookeeper/config`.
    Reconfigured(Data, Stat),
    /// The proposed member list became active.
    Activated,
    /// The ACL of a znode was set. The field is its new stat.
    AclSet(Stat),
    /// A version check succeeded.
    Checked,
    /// A session was opened.
    SessionCreated,
    /// A session was closed, and its ephemeral znodes were deleted.
    SessionClosed,
    /// A no-op reached its position in the transaction order.
    Synced,
    /// A multi succeeded. The field has the outcome of each operation.
    Multi(Vec<Outcome>),
    /// A multi failed and changed nothing. The list has `None` for each operation before the failed
    /// one, then the error, then `RuntimeInconsistency` for each remaining operation.
    FailedMulti(Vec<Option<ErrorCode>>),
}

/// A change to the tree that can trigger watches.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TreeEvent {
    /// The kind of change.
    pub kind: TreeEventKind,
    /// The path of the affected znode.
    pub path: String,
    /// The ACL of the znode. Only clients that may read the znode receive the event.
    pub acl: AclList,
}

/// The kind of a [`TreeEvent`], which determines the watches that it triggers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TreeEventKind {
    /// The znode was created. This triggers its data (`exists`) watches.
    Created,
    /// The znode was deleted. This triggers its data watches and child watches.
    Deleted,
    /// The data of the znode was set. This triggers its data watches.
    DataChanged,
    /// A child was created or deleted. This triggers the znode's child watches.
    ChildrenChanged,
    /// The data of a child was set. This triggers watches on the children's data. The tree never
    /// produces this event; the service derives it from the child's event.
    ChildSet,
}

/// The fields of a transaction that all its operations share.
#[derive(Clone, Copy)]
struct Header {
    zxid: Zxid,
    session: SessionId,
    time: i64,
    /// The usage of the quota that the transaction creates, if it was counted in advance.
    counted: Option<Growth>,
}

impl Tree {
    /// Applies one transaction. `zxid` must be greater than [`Self::last_zxid`].
    pub fn apply(&mut self, zxid: Zxid, txn: &Txn) -> Applied {
        self.apply_with(zxid, txn, true, None)
    }

    /// Applies one transaction like [`Self::apply`], but returns no events, which is faster.
    pub fn apply_unwatched(&mut self, zxid: Zxid, txn: &Txn) -> Applied {
        self.apply_with(zxid, txn, false, None)
    }

    /// Applies one transaction, and returns its events if `is_watched` is set. A complete `count`
    /// saves time, but does not change the result.
    pub fn apply_with(
        &mut self,
        zxid: Zxid,
        txn: &Txn,
        is_watched: bool,
        count: Option<&UsageCount>,
    ) -> Applied {
        let mut events = Events(is_watched.then(Vec::new));
        let count = count.filter(|it| it.is_complete() && it.is_for(self, &txn.body));
        let header = Header {
            zxid,
            session: txn.session,
            time: txn.time,
            counted: count.map(|it| it.usage),
        };
        self.last_zxid = self.last_zxid.max(zxid);
        Applied {
            outcome: self.apply_body(header, &txn.body, &mut events),
            events: events.0.unwrap_or_default(),
        }
    }

    fn apply_body(
        &mut self,
        header: Header,
        body: &TxnBody,
        events: &mut Events,
    ) -> Result<Outcome, ErrorCode> {
        match body {
            TxnBody::Create {
                path,
                data,
                acl,
                lifetime,
                parent_cversion,
            } => {
                let owner = lifetime.owner(header.session);
                let node = Node {
                    data: data.into(),
                    acl,
                    numbers: Metadata::new(header.zxid, header.time, owner),
                };
                self.create(path, &node, *parent_cversion, header.counted, events)
                    .or_else(|error| self.redo_create(error, path, &node, *parent_cversion, events))
            }
            TxnBody::Delete { path } => {
                self.delete(header.zxid, path, events)
                    .or_else(|error| self.redo_delete(error, header.zxid, path, events))?;
                Ok(Outcome::Deleted)
            }
            TxnBody::SetData {
                path,
                data,
                version,
            } => self.set_data(header, path, data, *version, events),
            TxnBody::Reconfigure { data } => {
                // The list contains its own version. In ZooKeeper, the znode's version is always
                // -1.
                self.set_data(header, CONFIG, data, -1, events)?;
                let stat = self.stat(CONFIG).ok_or(ErrorCode::NoNode)?;
                Ok(Outcome::Reconfigured(data.clone(), stat))
            }
            TxnBody::Activate => Ok(Outcome::Activated),
            TxnBody::SetAcl { path, acl, version } => self.set_acl(path, acl, *version),
            TxnBody::Check { path, .. } if self.contains(path) => Ok(Outcome::Checked),
            TxnBody::Check { .. } => Err(ErrorCode::NoNode),
            TxnBody::CreateSession { timeout_ms } => {
                self.sessions.insert(header.session, *timeout_ms);
                Ok(Outcome::SessionCreated)
            }
            TxnBody::CloseSession { ephemerals } => {
                self.close_session(header, ephemerals, events);
                Ok(Outcome::SessionClosed)
            }
            TxnBody::Noop => Ok(Outcome::Synced),
            TxnBody::Error(error) => Err(*error),
            TxnBody::Multi(bodies) => self.multi(header, bodies, events),
            TxnBody::FailedMulti(results) => Ok(Outcome::FailedMulti(results.clone())),
        }
    }

    fn create(
        &mut self,
        path: &str,
        node: &Node<'_>,
        parent_cversion: i32,
        counted: Option<Growth>,
        events: &mut Events,
    ) -> Result<Outcome, ErrorCode> {
        let above = path::parent(path).ok_or(ErrorCode::BadArguments)?;
        if path::basename(path).is_empty() || path.starts_with("//") {
            return Err(ErrorCode::BadArguments);
        }
        // The znode is almost always new, so each of the two paths is looked up only once.
        let edited = self.edit(above, |parent| {
            if parent.is_ephemeral() {
                return Err(ErrorCode::NoChildrenForEphemerals);
            }
            let before = (parent.cversion, parent.pzxid);
            parent.num_children += 1;
            count_child(parent, parent_cversion, node.czxid);
            Ok((parent.acl.clone(), before))
        });
        let (parent_acl, before) = edited.ok_or(ErrorCode::NoNode)??;
        if !self.insert(path, node) {
            self.edit(above, |parent| {
                parent.num_children -= 1;
                (parent.cversion, parent.pzxid) = before;
            });
            return Err(ErrorCode::NodeExists);
        }
        events.push(TreeEventKind::Created, path, node.acl);
        events.push(TreeEventKind::ChildrenChanged, above, &parent_acl);
        let bytes = node.data.len() as i64;
        self.begin_count(path, counted);
        self.count_growth(path, Growth { count: 1, bytes });
        Ok(Outcome::Created(path.to_owned(), node.stat()))
    }

    fn delete(&mut self, zxid: Zxid, path: &str, events: &mut Events) -> Result<(), ErrorCode> {
        let above = path::parent(path).ok_or(ErrorCode::BadArguments)?;
        let node = self.node(path).ok_or(ErrorCode::NoNode)?;
        if node.num_children > 0 {
            return Err(ErrorCode::NotEmpty);
        }
        events.push(TreeEventKind::Deleted, path, node.acl);
        let bytes = -(node.data.len() as i64);
        let acl = self.remove(path, |parent| {
            parent.pzxid = parent.pzxid.max(zxid);
            parent.acl.clone()
        });
        self.count_growth(path, Growth { count: -1, bytes });
        if let Some(acl) = acl {
            events.push(TreeEventKind::ChildrenChanged, above, &acl);
        }
        Ok(())
    }

    fn set_data(
        &mut self,
        header: Header,
        path: &str,
        data: &Data,
        version: i32,
        events: &mut Events,
    ) -> Result<Outcome, ErrorCode> {
        let edited = self.edit_with(path, Some(data.into()), |node| {
            node.mzxid = header.zxid;
            node.mtime = header.time;
            node.version = version;
            events.push(TreeEventKind::DataChanged, path, node.acl);
            node.stat()
        });
        let (stat, bytes) = edited.ok_or(ErrorCode::NoNode)?;
        self.count_growth(path, Growth { count: 0, bytes });
        Ok(Outcome::DataSet(stat))
    }

    fn set_acl(&mut self, path: &str, acl: &AclList, version: i32) -> Result<Outcome, ErrorCode> {
        self.replace_acl(path, acl);
        let stat = self.edit(path, |node| {
            node.aversion = version;
            node.stat()
        });
        Ok(Outcome::AclSet(stat.ok_or(ErrorCode::NoNode)?))
    }

    /// Closes a session. It first deletes the ephemeral znodes that the leader listed, in that
    /// order, and then any others. Logs of old ZooKeeper versions list none.
    fn close_session(&mut self, header: Header, listed: &[String], events: &mut Events) {
        self.sessions.remove(&header.session);
        self.delete_ephemerals(header, listed, events);
        self.delete_ephemerals(header, &self.ephemerals(header.session), events);
    }

    /// Deletes each znode in `paths` that belongs to the transaction's session.
    fn delete_ephemerals(&mut self, header: Header, paths: &[String], events: &mut Events) {
        let is_own = |node: Node<'_>| node.is_ephemeral() && node.ephemeral_owner == header.session;
        for path in paths {
            if self.node(path).is_some_and(is_own) && self.delete(header.zxid, path, events).is_ok()
            {
                continue;
            }
            self.redo_expiry(header.zxid, path, events);
        }
    }

    /// Applies the operations of a multi, which the leader has already validated. An operation can
    /// fail only if the tree is from a fuzzy snapshot that already has its effect. The snapshot may
    /// lack the effects of the other operations, so they are still applied.
    fn multi(
        &mut self,
        header: Header,
        bodies: &[TxnBody],
        events: &mut Events,
    ) -> Result<Outcome, ErrorCode> {
        let mut outcomes = Vec::with_capacity(bodies.len());
        let mut first_error = None;
        for body in bodies {
            match self.apply_body(header, body, events) {
                Ok(outcome) => outcomes.push(outcome),
                Err(error) => drop(first_error.get_or_insert(error)),
            }
        }
        first_error.map_or(Ok(Outcome::Multi(outcomes)), Err)
    }
}

/// Updates a parent for a child that was created at `zxid`. A `parent_cversion` of -1 comes from
/// logs of old ZooKeeper versions, which did not record the number.
fn count_child(parent: &mut Node<'_>, parent_cversion: i32, zxid: Zxid) {
    let cversion = match parent_cversion {
        -1 => parent.cversion.wrapping_add(1),
        given => given,
    };
    if cversion > parent.cversion {
        parent.cversion = cversion;
        parent.pzxid = zxid;
    }
}
