//! Builds responses: from the tree for a read, and from the transaction's outcome for a write.
//!
//! A read never changes the tree. A client without read permission can learn that a znode exists,
//! but not its data, stat or children. A failed read sets no watch, except `exists` on a missing
//! znode and a part of a multiRead that exceeds the size limit.
//!
//! Spec: `spec/service/service.md`. Deviations from ZooKeeper: D96 and D98 in
//! `spec/deviations.toml`.

use crate::requests::classify::ResponseKind;
use crate::requests::keeper::features::Features;
use crate::requests::keeper::listing;
use crate::requests::keeper::result::KeeperResultKind;
use crate::requests::visible;
use crate::watches::{NO_ZXID, WatchKind, Watches};
use keepright_data::jute::{
    ClientInfo, EventType, KeeperList, KeeperRead, MultiResult, Request, Response, SetWatches,
    WatchEvent, opcode,
};
use keepright_data::znode;
use keepright_data::znode::{AuthId, ErrorCode, Identities, Outcome, Perms, SessionId, Tree};
use keepright_types::Zxid;
use stateright::actor::Id;

/// Maximum size of a multiRead response or of a listing with data. Clients accept less by default.
pub(crate) const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// Estimated size of one name in a listing. Names from ZooKeeper's recipes are longer, and most
/// other names are shorter.
pub(crate) const AVERAGE_NAME_BYTES: usize = 32;

/// Executes reads against a tree on behalf of one connection.
pub struct Reader<'a> {
    /// The tree to read.
    pub tree: &'a Tree,
    /// The table in which reads set their watches.
    pub watches: &'a mut Watches,
    /// The actor id of the connection.
    pub connection: Id,
    /// The client's session.
    pub session: SessionId,
    /// The client's identities.
    pub auth: &'a Identities,
    /// The ClickHouse Keeper features that this server advertises, if any.
    pub features: Option<Features>,
    /// Collects the watch events that must be sent before the response.
    pub events: Vec<WatchEvent>,
}

impl Reader<'_> {
    /// Executes a read and sets the watch that it requests.
    ///
    /// # Errors
    /// Returns the error for the client, which is `Unimplemented` if the request is not a read.
    pub fn read(&mut self, request: &Request) -> Result<Response, ErrorCode> {
        let tree = self.tree;
        let auth = self.auth;
        let connection = self.connection;
        if let Some(response) = self.features.and_then(|features| features.respond(request)) {
            return Ok(response);
        }
        match request {
            Request::Exists { path, watch } => self.exists(path, *watch),
            Request::GetData { path, watch } => {
                let node = visible::readable(tree, auth, path)?;
                self.watch_if(*watch, WatchKind::Data, path);
                let stat = visible::stat(tree, path, &node);
                Ok(Response::Data(node.data.into(), stat))
            }
            Request::GetChildren {
                path, with_stat, ..
            } => {
                self.watch_children(request);
                get_children(tree, auth, path, *with_stat)
            }
            Request::GetStoredStat { path } => {
                let node = visible::readable(tree, auth, path)?;
                Ok(Response::Stat(znode::Stat {
                    ephemeral_owner: node.ephemeral_owner,
                    ..visible::stat(tree, path, &node)
                }))
            }
            Request::GetAcl { path } => get_acl(tree, auth, path),
            Request::MultiRead(reads) => Ok(Response::Multi(self.multi(reads))),
            Request::GetEphemerals { prefix } => Ok(Response::Ephemerals(self.ephemerals(prefix))),
            Request::GetAllChildrenNumber { path } => descendants(tree, auth, path),
            Request::WhoAmI => Ok(Response::WhoAmI(auth.iter().map(client_info).collect())),
            Request::AddWatch { path, mode } => {
                let kind = WatchKind::of_mode(*mode).ok_or(ErrorCode::MarshallingError)?;
                self.watches.add(kind, path, connection);
                Ok(Response::WatchAdded)
            }
            Request::CheckWatches { path, kind } => {
                for_kinds(*kind, |kind| self.watches.has(kind, path, connection))
            }
            Request::RemoveWatches { path, kind } => {
                for_kinds(*kind, |kind| self.watches.remove(kind, path, connection))
            }
            Request::SetWatches(watches) => {
                self.set_watches(watches);
                Ok(Response::Empty)
            }
            Request::Ping => Ok(Response::Empty),
            Request::KeeperRead(requested) => self.keeper_list(requested),
            Request::Malformed(_) => Err(ErrorCode::MarshallingError),
            Request::Create { .. }
            | Request::Delete { .. }
            | Request::SetData { .. }
            | Request::SetAcl { .. }
            | Request::Multi(_)
            | Request::Reconfig(_)
            | Request::MoveLeader { .. }
            | Request::RaiseVersion { .. }
            | Request::EndSession { .. }
            | Request::RaiseCounter { .. }
            | Request::CloseSession
            | Request::Sync { .. }
            | Request::Check { .. }
            | Request::Auth { .. }
            | Request::Sasl { .. }
            | Request::KeeperWrite(_)
            | Request::Unimplemented(_) => Err(ErrorCode::Unimplemented),
        }
    }

    /// Executes the reads of a multiRead. Once the response reaches its size limit, the remaining
    /// reads fail. Without the limit, a small request could fetch one large znode thousands of
    /// times.
    fn multi(&mut self, reads: &[Request]) -> Vec<MultiResult> {
        let mut remaining_bytes = MAX_RESPONSE_BYTES;
        let mut respond = |read| {
            if remaining_bytes == 0 {
                return MultiResult::Error(Some(ErrorCode::MarshallingError));
            }
            let opcode = self.features.and_then(|_| opcode_of(read));
            let result = match (self.read(read), opcode) {
                (Err(error), Some(opcode)) => MultiResult::Failed(opcode, error),
                (result, _) => part(result),
            };
            let size = match &result {
                MultiResult::Data(data, _) => data.len(),
                MultiResult::Children(names) | MultiResult::ChildrenAndStat(names, _) => {
                    names.iter().map(String::len).sum()
                }
                MultiResult::Listed(listed) => {
                    let names = listed.names.iter().map(String::len);
                    names.chain(listed.data.iter().map(|data| data.len())).sum()
                }
                _ => 0,
            };
            remaining_bytes = remaining_bytes.saturating_sub(size);
            result
        };
        reads.iter().map(&mut respond).collect()
    }

    /// Returns whether `request` reads one of Keeper's generated znodes instead of the tree.
    pub(crate) fn is_generated(&self, request: &Request) -> bool {
        self.features
            .is_some_and(|it| it.respond(request).is_some())
    }

    /// Sets the watch of a getChildren request. A long read calls this before another thread builds
    /// its response.
    pub fn watch_children(&mut self, request: &Request) {
        if let Request::GetChildren { path, watch, .. } = request {
            let is_set = *watch && visible::readable(self.tree, self.auth, path).is_ok();
            self.watch_if(is_set, WatchKind::Children, path);
        }
    }

    /// Sets the watches of a multiRead whose response another thread builds. This includes the
    /// parts that will fail because the response is too large.
    pub(crate) fn watch_parts(&mut self, request: &Request) {
        let Request::MultiRead(parts) = request else {
            return;
        };
        for part in parts {
            match part {
                Request::Exists { watch: true, .. } | Request::GetData { watch: true, .. } => {
                    drop(self.read(part))
                }
                _ => self.watch_children(part),
            }
        }
    }

    /// Executes a Keeper listing. A listing with data also watches the children's data, because the
    /// client's cached response would otherwise become stale unnoticed.
    fn keeper_list(&mut self, requested: &KeeperRead) -> Result<Response, ErrorCode> {
        let KeeperRead {
            ref path,
            watch,
            list,
        } = *requested;
        let result = listing::list(self.tree, self.auth, path, list);
        let kind = match list {
            KeeperList::WithStatsAndData { data: true, .. } => WatchKind::Contents,
            _ => WatchKind::Children,
        };
        self.watch_if(watch && result.is_ok(), kind, path);
        result
    }

    fn watch_if(&mut self, wanted: bool, kind: WatchKind, path: &str) {
        if wanted {
            self.watches.add(kind, path, self.connection);
        }
    }

    /// Executes `exists`. The watch is set even if the znode is missing, and then fires on
    /// creation.
    fn exists(&mut self, path: &str, watch: bool) -> Result<Response, ErrorCode> {
        if path.contains('\0') {
            return Err(ErrorCode::BadArguments);
        }
        let node = visible::readable(self.tree, self.auth, path);
        let is_denied = matches!(node, Err(ErrorCode::NoAuth));
        self.watch_if(watch && !is_denied, WatchKind::Data, path);
        Ok(Response::Stat(visible::stat(self.tree, path, &node?)))
    }

    fn ephemerals(&self, prefix: &str) -> Vec<String> {
        let all = self.tree.ephemerals(self.session).into_iter();
        // Java's `trim` treats every character up to the space as white space.
        match prefix.trim_matches(|letter| letter <= ' ') {
            "" | "/" => all.collect(),
            _ => all.filter(|path| path.starts_with(prefix)).collect(),
        }
    }

    /// Restores a client's watches after it reconnects. A watch whose znode changed in the meantime
    /// fires immediately. Persistent watches do not report missed changes.
    ///
    /// A client learns about a change only if it may read the znode. Deletions need no permission,
    /// because `exists` reveals them too.
    pub(crate) fn set_watches(&mut self, requested: &SetWatches) {
        let tree = self.tree;
        let auth = self.auth;
        let seen = requested.relative_zxid;
        // Zxids are compared as signed numbers, because a client that has seen nothing may send -1.
        let is_unseen = |zxid: Zxid| zxid.0 as i64 > seen.0 as i64;
        for path in &requested.data {
            match visible::readable(tree, auth, path) {
                Err(ErrorCode::NoNode) => self.fire(EventType::Deleted, path),
                Ok(node) if is_unseen(node.mzxid) => self.fire(EventType::DataChanged, path),
                _ => self.watches.add(WatchKind::Data, path, self.connection),
            }
        }
        for path in &requested.exists {
            match visible::readable(tree, auth, path) {
                Ok(_) => self.fire(EventType::Created, path),
                Err(_) => self.watches.add(WatchKind::Data, path, self.connection),
            }
        }
        let connection = self.connection;
        for path in &requested.children {
            match visible::readable(tree, auth, path) {
                Err(ErrorCode::NoNode) => self.fire(EventType::Deleted, path),
                Ok(node) if is_unseen(node.pzxid) => self.fire(EventType::ChildrenChanged, path),
                _ => self.watches.add(WatchKind::Children, path, connection),
            }
        }
        for path in &requested.persistent {
            self.watches.add(WatchKind::Persistent, path, connection);
        }
        for path in &requested.recursive {
            self.watches.add(WatchKind::Recursive, path, connection);
        }
    }

    fn fire(&mut self, kind: EventType, path: &str) {
        let path = path.to_owned();
        let zxid = NO_ZXID;
        self.events.push(WatchEvent { kind, path, zxid });
    }
}

/// Executes checkWatches or removeWatches. Calls `visit` for every kind of watch that
/// `watcher_type` includes, and succeeds if it finds a watch of at least one kind.
fn for_kinds(
    watcher_type: i32,
    mut visit: impl FnMut(WatchKind) -> bool,
) -> Result<Response, ErrorCode> {
    let kinds = WatchKind::of_type(watcher_type).ok_or(ErrorCode::MarshallingError)?;
    match kinds.iter().filter(|kind| visit(**kind)).count() {
        0 => Err(ErrorCode::NoWatcher),
        _ => Ok(Response::Empty),
    }
}

/// Returns the opcode of a read, if the read is allowed in a multiRead.
fn opcode_of(read: &Request) -> Option<i32> {
    match read {
        Request::Exists { .. } => Some(opcode::EXISTS),
        Request::GetData { .. } => Some(opcode::GET_DATA),
        Request::GetChildren { with_stat, .. } if *with_stat => Some(opcode::GET_CHILDREN2),
        Request::GetChildren { .. } => Some(opcode::GET_CHILDREN),
        Request::KeeperRead(requested) => Some(requested.opcode()),
        _ => None,
    }
}

/// Converts the result of a read to an element of a multiRead response.
fn part(result: Result<Response, ErrorCode>) -> MultiResult {
    match result {
        Ok(Response::Data(data, stat)) => MultiResult::Data(data, stat),
        Ok(Response::Children(names)) => MultiResult::Children(names),
        Ok(Response::Stat(stat)) => MultiResult::Stat(stat),
        Ok(Response::ChildrenAndStat(names, stat)) => MultiResult::ChildrenAndStat(names, stat),
        Ok(Response::Listed(listed)) => MultiResult::Listed(listed),
        Err(error) => MultiResult::Error(Some(error)),
        // No other kind of read is allowed in a multiRead.
        Ok(_) => MultiResult::Error(Some(ErrorCode::SystemError)),
    }
}

/// Formats an identity for whoAmI. A digest identity shows only the user name.
fn client_info(id: &AuthId) -> ClientInfo {
    let user = match id.scheme.as_str() {
        "digest" => id.id.split(':').next().unwrap_or_default(),
        _ => &id.id,
    };
    ClientInfo {
        scheme: id.scheme.clone(),
        user: user.to_owned(),
    }
}

pub(crate) fn descendants(
    tree: &Tree,
    auth: &Identities,
    path: &str,
) -> Result<Response, ErrorCode> {
    visible::readable(tree, auth, path)?;
    let count = visible::descendants(tree, path).ok_or(ErrorCode::NoNode)?;
    Ok(Response::Count(i32::try_from(count).unwrap_or(i32::MAX)))
}

/// Estimates the size in bytes of the list of a znode's children.
pub(crate) fn list_size(tree: &Tree, path: &str) -> usize {
    tree.node(path)
        .map_or(0, |node| node.num_children as usize * AVERAGE_NAME_BYTES)
}

pub(crate) fn get_children(
    tree: &Tree,
    auth: &Identities,
    path: &str,
    with_stat: bool,
) -> Result<Response, ErrorCode> {
    let node = visible::readable(tree, auth, path)?;
    let children = visible::children(tree, path).ok_or(ErrorCode::NoNode)?;
    Ok(if with_stat {
        Response::ChildrenAndStat(children, visible::stat(tree, path, &node))
    } else {
        Response::Children(children)
    })
}

fn get_acl(tree: &Tree, auth: &Identities, path: &str) -> Result<Response, ErrorCode> {
    let node = visible::node(tree, path).ok_or(ErrorCode::NoNode)?;
    visible::permit(&node, Perms(Perms::READ.0 | Perms::ADMIN.0), auth)?;
    let list = visible::acl(&node, auth);
    Ok(Response::Acl(list, visible::stat(tree, path, &node)))
}

/// Converts the outcome of a transaction to the kind of response that its request expects.
///
/// # Errors
/// Returns the error of the transaction, or `SystemError` if its outcome is of another kind.
pub fn written(
    form: ResponseKind,
    outcome: Result<Outcome, ErrorCode>,
) -> Result<Response, ErrorCode> {
    Ok(match (form, outcome?) {
        (ResponseKind::Path, Outcome::Created(path, _)) => Response::Path(path),
        (ResponseKind::PathAndStat, Outcome::Created(path, stat)) => {
            Response::PathAndStat(path, stat)
        }
        (ResponseKind::Stat, Outcome::DataSet(stat) | Outcome::AclSet(stat)) => {
            Response::Stat(stat)
        }
        (ResponseKind::Members, Outcome::Reconfigured(data, stat)) => Response::Data(data, stat),
        (ResponseKind::Empty, Outcome::Deleted | Outcome::Checked | Outcome::Synced)
        | (ResponseKind::Hidden, _)
        | (ResponseKind::Closed, Outcome::SessionClosed) => Response::Empty,
        (ResponseKind::Multi(forms), Outcome::Multi(outcomes)) => {
            let mut outcomes = outcomes.into_iter();
            let result = |form| match form {
                ResponseKind::Keeper(form) => form.result(&mut outcomes),
                form => outcomes.next().map(|outcome| multi_result(form, outcome)),
            };
            Response::Multi(forms.into_iter().map_while(result).collect())
        }
        (ResponseKind::KeeperAlone(KeeperResultKind::Created(path)), Outcome::Multi(_)) => {
            Response::Path(path)
        }
        (ResponseKind::KeeperAlone(_), Outcome::Multi(_)) => Response::Empty,
        (ResponseKind::KeeperAlone(_), Outcome::FailedMulti(results)) => {
            let error = results.into_iter().flatten().next();
            return Err(error.unwrap_or(ErrorCode::SystemError));
        }
        (ResponseKind::Multi(_), Outcome::FailedMulti(results)) => {
            Response::Multi(results.into_iter().map(MultiResult::Error).collect())
        }
        // The outcome does not match the request, so it must not be reported as a success.
        (_, _) => return Err(ErrorCode::SystemError),
    })
}

fn multi_result(form: ResponseKind, outcome: Outcome) -> MultiResult {
    match (form, outcome) {
        (ResponseKind::PathAndStat, Outcome::Created(path, stat)) => {
            MultiResult::Create2(path, stat)
        }
        (_, Outcome::Created(path, _)) => MultiResult::Create(path),
        (_, Outcome::Deleted) => MultiResult::Delete,
        (_, Outcome::DataSet(stat) | Outcome::AclSet(stat)) => MultiResult::SetData(stat),
        (_, Outcome::Checked) => MultiResult::Check,
        _ => MultiResult::Error(Some(ErrorCode::SystemError)),
    }
}
