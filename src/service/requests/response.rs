//! Builds responses: from the tree for a read, and from the transaction's outcome for a write.
//!
//! A read never changes the tree. A client without read permission can learn that a znode exists,
//! but not its data, stat or children. A failed read sets no watch, except `exists` on a missing
//! znode.
//!
//! Spec: `spec/5-service.md`. Deviations from ZooKeeper: D96 and D98 in `spec/deviations.toml`.

use crate::keeper::features::Features;
use crate::keeper::listing;
use crate::keeper::result::KeeperResultKind;
use crate::requests::classify::{Read, ResponseKind};
use crate::requests::visible;
use jute::{
    ClientInfo, EventType, KeeperList, KeeperRead, MultiResult, Response, SetWatches, WatchEvent,
    opcode,
};
use stateright::actor::Id;
use types::Zxid;
use watches::{NO_ZXID, WatchKind, Watches};
use znode::{Acl, AuthId, ErrorCode, Identities, Node, Outcome, Perms, SessionId, Tree, acl};

/// Maximum size of a multiRead response or of a listing with data. Clients accept less by default.
pub(crate) const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// Estimated size of one name in a listing. Names from ZooKeeper's recipes are longer, and most
/// other names are shorter.
const AVERAGE_NAME_BYTES: usize = 32;

/// The result of a read, and the watch events to send before it.
pub struct ReadResult {
    pub result: Result<Response, ErrorCode>,
    pub events: Vec<WatchEvent>,
}

/// Executes reads against a tree on behalf of one connection.
pub struct Reader<'a> {
    pub tree: &'a Tree,
    pub watches: &'a mut Watches,
    pub connection: Id,
    pub session: SessionId,
    pub auth: &'a Identities,
    /// The ClickHouse Keeper features that this server advertises, if any.
    pub features: Option<Features>,
}

impl Reader<'_> {
    /// Executes a read and sets the watch that it requests.
    pub fn read(&mut self, request: Read) -> ReadResult {
        let mut events = Vec::new();
        let features = self.features.as_ref();
        if let Some(result) = features.and_then(|features| features.respond(&request)) {
            return ReadResult { result, events };
        }
        let result = match request {
            Read::Exists { path, watch } => self.exists(&path, watch),
            Read::GetData { path, watch } => {
                let result = get_data(self.tree, self.auth, &path);
                self.watch_if(watch && result.is_ok(), WatchKind::Data, &path);
                result
            }
            Read::GetChildren {
                ref path,
                with_stat,
                ..
            } => {
                self.watch_children(&request);
                get_children(self.tree, self.auth, path, with_stat)
            }
            Read::GetAcl { path } => get_acl(self.tree, self.auth, &path),
            Read::Multi(reads) => Ok(Response::Multi(self.multi(reads))),
            Read::Ephemerals { prefix } => Ok(Response::Ephemerals(self.ephemerals(&prefix))),
            Read::Descendants { path } => descendants(self.tree, self.auth, &path),
            Read::WhoAmI => Ok(Response::WhoAmI(
                self.auth.iter().map(client_info).collect(),
            )),
            Read::AddWatch { path, kind } => {
                self.watches.add(kind, &path, self.connection);
                Ok(Response::WatchAdded)
            }
            Read::CheckWatches { path, kinds } => {
                let (watches, connection) = (&self.watches, self.connection);
                let mut kinds = kinds.iter();
                watched(kinds.any(|kind| watches.has(*kind, &path, connection)))
            }
            Read::RemoveWatches { path, kinds } => {
                let remove =
                    |kind: &&WatchKind| self.watches.remove(**kind, &path, self.connection);
                watched(kinds.iter().filter(remove).count() > 0)
            }
            Read::SetWatches(watches) => {
                self.set_watches(watches, &mut events);
                Ok(Response::Empty)
            }
            Read::Ping | Read::EndLocal => Ok(Response::Empty),
            Read::Keeper(requested) => self.keeper_list(requested),
            Read::Authenticated(response) => Ok(response),
            Read::Rejected(error) => Err(error),
        };
        ReadResult { result, events }
    }

    /// Executes the reads of a multiRead. Once the response reaches its size limit, the remaining
    /// reads fail. Without the limit, a small request could fetch one large znode thousands of
    /// times.
    fn multi(&mut self, reads: Vec<Read>) -> Vec<MultiResult> {
        let mut remaining_bytes = MAX_RESPONSE_BYTES;
        let mut respond = |read| {
            if remaining_bytes == 0 {
                return MultiResult::Error(Some(ErrorCode::MarshallingError));
            }
            let opcode = self.features.and_then(|_| opcode_of(&read));
            let result = match (self.read(read).result, opcode) {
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
        reads.into_iter().map(&mut respond).collect()
    }

    /// Sets the watch of a getChildren request. A long read calls this before another thread builds
    /// its response.
    pub fn watch_children(&mut self, request: &Read) {
        if let Read::GetChildren { path, watch, .. } = request {
            let node = visible::node(self.tree, path);
            let may_read = node.is_some_and(|node| acl::permits(node.acl, Perms::READ, self.auth));
            self.watch_if(*watch && may_read, WatchKind::Children, path);
        }
    }

    /// Executes a Keeper listing. A listing with data also watches the children's data, because the
    /// client's cached response would otherwise become stale unnoticed.
    fn keeper_list(&mut self, requested: KeeperRead) -> Result<Response, ErrorCode> {
        let KeeperRead { path, watch, list } = requested;
        let result = listing::list(self.tree, self.auth, &path, list);
        let kind = match list {
            KeeperList::WithStatsAndData { data: true, .. } => WatchKind::Contents,
            _ => WatchKind::Children,
        };
        self.watch_if(watch && result.is_ok(), kind, &path);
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
        let node = visible::node(self.tree, path);
        if let Some(node) = node {
            permit(node.acl, Perms::READ, self.auth)?;
        }
        self.watch_if(watch, WatchKind::Data, path);
        let stat = node.map(|node| Response::Stat(visible::stat(self.tree, path, &node)));
        stat.ok_or(ErrorCode::NoNode)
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
    fn set_watches(&mut self, requested: SetWatches, events: &mut Vec<WatchEvent>) {
        let mut restorer = WatchRestorer {
            tree: self.tree,
            watches: self.watches,
            connection: self.connection,
            auth: self.auth,
            seen: requested.relative_zxid,
            events,
        };
        requested
            .data
            .into_iter()
            .for_each(|path| restorer.data(path));
        requested
            .exists
            .into_iter()
            .for_each(|path| restorer.exists(path));
        let children = requested.children.into_iter();
        children.for_each(|path| restorer.children(path));
        let (watches, id) = (&mut *self.watches, self.connection);
        for path in &requested.persistent {
            watches.add(WatchKind::Persistent, path, id);
        }
        for path in &requested.recursive {
            watches.add(WatchKind::Recursive, path, id);
        }
    }
}

/// Returns the response to checkWatches or removeWatches.
fn watched(exists: bool) -> Result<Response, ErrorCode> {
    exists
        .then_some(Response::Empty)
        .ok_or(ErrorCode::NoWatcher)
}

/// Returns the opcode of a read, if the read is allowed in a multiRead.
fn opcode_of(read: &Read) -> Option<i32> {
    match read {
        Read::Exists { .. } => Some(opcode::EXISTS),
        Read::GetData { .. } => Some(opcode::GET_DATA),
        Read::GetChildren { with_stat, .. } => {
            if *with_stat {
                Some(opcode::GET_CHILDREN2)
            } else {
                Some(opcode::GET_CHILDREN)
            }
        }
        Read::Keeper(requested) => Some(requested.opcode()),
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
    let node = visible::node(tree, path).ok_or(ErrorCode::NoNode)?;
    permit(node.acl, Perms::READ, auth)?;
    let count = visible::descendants(tree, path).ok_or(ErrorCode::NoNode)?;
    Ok(Response::Count(i32::try_from(count).unwrap_or(i32::MAX)))
}

fn get_data(tree: &Tree, auth: &Identities, path: &str) -> Result<Response, ErrorCode> {
    let node = visible::node(tree, path).ok_or(ErrorCode::NoNode)?;
    permit(node.acl, Perms::READ, auth)?;
    Ok(Response::Data(
        node.data.into(),
        visible::stat(tree, path, &node),
    ))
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
    let node = visible::node(tree, path).ok_or(ErrorCode::NoNode)?;
    permit(node.acl, Perms::READ, auth)?;
    let children = visible::children(tree, path).ok_or(ErrorCode::NoNode)?;
    Ok(if with_stat {
        Response::ChildrenAndStat(children, visible::stat(tree, path, &node))
    } else {
        Response::Children(children)
    })
}

fn get_acl(tree: &Tree, auth: &Identities, path: &str) -> Result<Response, ErrorCode> {
    let node = visible::node(tree, path).ok_or(ErrorCode::NoNode)?;
    permit(node.acl, Perms(Perms::READ.0 | Perms::ADMIN.0), auth)?;
    let list = if acl::permits(node.acl, Perms::ADMIN, auth) {
        node.acl.to_vec()
    } else {
        node.acl.iter().map(without_hash).collect()
    };
    Ok(Response::Acl(list, visible::stat(tree, path, &node)))
}

/// Hides the password hash of an ACL entry, for a client without the ADMIN permission.
fn without_hash(entry: &Acl) -> Acl {
    let mut entry = entry.clone();
    if entry.who.scheme == "digest" {
        let user = entry.who.id.split(':').next().unwrap_or_default();
        entry.who.id = format!("{user}:x");
    }
    entry
}

pub(crate) fn permit(list: &[Acl], perms: Perms, auth: &Identities) -> Result<(), ErrorCode> {
    if acl::permits(list, perms, auth) {
        Ok(())
    } else {
        Err(ErrorCode::NoAuth)
    }
}

/// Processes a setWatches request: each watch either fires immediately or is set again.
struct WatchRestorer<'a> {
    tree: &'a Tree,
    watches: &'a mut Watches,
    connection: Id,
    auth: &'a Identities,
    /// The last transaction that the client has seen.
    seen: Zxid,
    events: &'a mut Vec<WatchEvent>,
}

impl WatchRestorer<'_> {
    /// Compares zxids as signed numbers, because a client that has seen nothing may send -1.
    fn is_unseen(&self, zxid: Zxid) -> bool {
        zxid.0 as i64 > self.seen.0 as i64
    }

    /// Returns whether the client may learn that this znode changed. Deletions need no permission,
    /// because `exists` reveals them too.
    fn may_read(&self, node: &Node<'_>) -> bool {
        acl::permits(node.acl, Perms::READ, self.auth)
    }

    fn data(&mut self, path: String) {
        match visible::node(self.tree, &path) {
            None => self.event(EventType::Deleted, path),
            Some(node) if self.is_unseen(node.mzxid) && self.may_read(&node) => {
                self.event(EventType::DataChanged, path)
            }
            Some(_) => self.watches.add(WatchKind::Data, &path, self.connection),
        }
    }

    fn exists(&mut self, path: String) {
        match visible::node(self.tree, &path) {
            Some(node) if self.may_read(&node) => self.event(EventType::Created, path),
            Some(_) | None => self.watches.add(WatchKind::Data, &path, self.connection),
        }
    }

    fn children(&mut self, path: String) {
        match visible::node(self.tree, &path) {
            None => self.event(EventType::Deleted, path),
            Some(node) if self.is_unseen(node.pzxid) && self.may_read(&node) => {
                self.event(EventType::ChildrenChanged, path)
            }
            Some(_) => self
                .watches
                .add(WatchKind::Children, &path, self.connection),
        }
    }

    fn event(&mut self, kind: EventType, path: String) {
        let zxid = NO_ZXID;
        self.events.push(WatchEvent { kind, path, zxid });
    }
}

/// Converts the outcome of a transaction to the kind of response that its request expects.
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
        (ResponseKind::Synced(path), Outcome::Synced) => {
            path.map_or(Response::NoPath, Response::Path)
        }
        (ResponseKind::Empty, Outcome::Deleted | Outcome::Checked | Outcome::Synced)
        | (ResponseKind::Closed, Outcome::SessionClosed) => Response::Empty,
        (ResponseKind::Multi(forms), Outcome::Multi(outcomes)) => {
            let mut outcomes = outcomes.into_iter();
            let result = |form| match form {
                ResponseKind::Keeper(form) => form.result(&mut outcomes),
                form => outcomes.next().map(|outcome| multi_result((form, outcome))),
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

fn multi_result((form, outcome): (ResponseKind, Outcome)) -> MultiResult {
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
