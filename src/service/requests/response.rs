//! The answers: to reads, from the tree; to writes, from what came of their transaction.
//!
//! Spec: `spec/5-service.md`, "Reads". What it must never do: change the tree, or set a watch for a
//! request that failed (but exists, whose failure is an answer), or tell of a znode to who may not read it.
//!
//! Departs from ZooKeeper: D96 and D98 in `spec/deviations.toml`.

use crate::keeper::features::Features;
use crate::keeper::listing;
use crate::keeper::writes::Form;
use crate::requests::classify::{Read, ResponseKind};
use crate::requests::visible;
use crate::variant::Variant;
use crate::watches::{NO_ZXID, WatchKind, Watches};
use jute::{
    ClientInfo, EventType, KeeperList, KeeperRead, MultiResult, Response, SetWatches, WatchEvent,
    opcode,
};
use stateright::actor::Id;
use types::Zxid;
use znode::{Acl, AuthId, ErrorCode, Identities, Node, Outcome, Perms, SessionId, Tree, acl};

/// What the answer to a multiRead may have, in bytes, before it is cut, and a list with data at all. Clients take less by default.
pub(crate) const LARGEST: usize = 64 << 20;

/// What a name in a listing takes, about: ZooKeeper's recipes make longer ones, most people shorter ones.
const NAME: usize = 32;

/// The answer to a read, and the events that must be told before it.
pub struct ReadAnswer {
    pub result: Result<Response, ErrorCode>,
    pub events: Vec<WatchEvent>,
}

/// Who reads, and of which tree.
pub struct Reader<'a> {
    pub tree: &'a Tree,
    pub watches: &'a mut Watches,
    pub connection: Id,
    pub session: SessionId,
    pub auth: &'a Identities,
    /// What the server promises to clients of ClickHouse Keeper.
    pub features: Option<Features>,
    pub variant: Variant,
}

impl Reader<'_> {
    /// Answers a read from the tree, and sets the watch that it asks for.
    pub fn read(&mut self, request: Read) -> ReadAnswer {
        let mut events = Vec::new();
        let features = self.features.as_ref();
        if let Some(result) = features.and_then(|features| features.answer(&request)) {
            return ReadAnswer { result, events };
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
            Read::Keeper(asked) => self.keeper_list(asked),
            Read::Proved(response) => Ok(response),
            Read::Refused(error) => Err(error),
        };
        ReadAnswer { result, events }
    }

    /// The answers to many reads. When they have become too large, the rest gets errors: a small request may ask for the same large
    /// znode thousands of times.
    fn multi(&mut self, reads: Vec<Read>) -> Vec<MultiResult> {
        let mut room = LARGEST;
        let mut answer = |read| {
            if room == 0 {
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
            room = room.saturating_sub(size);
            result
        };
        reads.into_iter().map(&mut answer).collect()
    }

    /// Sets the watch that a getChildren asks for, whoever makes its answer.
    pub fn watch_children(&mut self, request: &Read) {
        if let Read::GetChildren { path, watch, .. } = request {
            let node = visible::node(self.tree, path);
            let may_read = node.is_some_and(|node| acl::permits(node.acl, Perms::READ, self.auth));
            self.watch_if(*watch && may_read, WatchKind::Children, path);
        }
    }

    /// One with data waits for that of the children as well: what the client keeps of the answer would be wrong otherwise.
    fn keeper_list(&mut self, asked: KeeperRead) -> Result<Response, ErrorCode> {
        let KeeperRead { path, watch, list } = asked;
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

    /// The watch is set where there is no znode as well: it waits for one.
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
        // Java's white space is all that comes before the letters.
        match prefix.trim_matches(|letter| letter <= ' ') {
            "" | "/" => all.collect(),
            _ => all.filter(|path| path.starts_with(prefix)).collect(),
        }
    }

    /// Tells what the client has missed, and sets the other watches. Of what persistent watches have
    /// missed nobody is told.
    fn set_watches(&mut self, asked: SetWatches, events: &mut Vec<WatchEvent>) {
        let mut found = Found {
            tree: self.tree,
            watches: self.watches,
            connection: self.connection,
            auth: self.auth,
            variant: self.variant,
            seen: asked.relative_zxid,
            events,
        };
        asked.data.into_iter().for_each(|path| found.data(path));
        asked.exists.into_iter().for_each(|path| found.exists(path));
        let children = asked.children.into_iter();
        children.for_each(|path| found.children(path));
        if self.variant == Variant::PersistentNotRestored {
            return;
        }
        for path in &asked.persistent {
            self.watches
                .add(WatchKind::Persistent, path, self.connection);
        }
        for path in &asked.recursive {
            self.watches
                .add(WatchKind::Recursive, path, self.connection);
        }
    }
}

/// The answer of checkWatches and removeWatches.
fn watched(is_there: bool) -> Result<Response, ErrorCode> {
    match is_there {
        true => Ok(Response::Empty),
        false => Err(ErrorCode::NoWatcher),
    }
}

/// The opcode of a read that may stand in a multiRead.
fn opcode_of(read: &Read) -> Option<i32> {
    match read {
        Read::Exists { .. } => Some(opcode::EXISTS),
        Read::GetData { .. } => Some(opcode::GET_DATA),
        Read::GetChildren { with_stat, .. } => match with_stat {
            false => Some(opcode::GET_CHILDREN),
            true => Some(opcode::GET_CHILDREN2),
        },
        Read::Keeper(asked) => Some(asked.opcode()),
        _ => None,
    }
}

/// The answer to a read inside a multiRead.
fn part(result: Result<Response, ErrorCode>) -> MultiResult {
    match result {
        Ok(Response::Data(data, stat)) => MultiResult::Data(data, stat),
        Ok(Response::Children(names)) => MultiResult::Children(names),
        Ok(Response::Stat(stat)) => MultiResult::Stat(stat),
        Ok(Response::ChildrenAndStat(names, stat)) => MultiResult::ChildrenAndStat(names, stat),
        Ok(Response::Listed(listed)) => MultiResult::Listed(listed),
        Err(error) => MultiResult::Error(Some(error)),
        // Nothing else stands in a multiRead.
        Ok(_) => MultiResult::Error(Some(ErrorCode::SystemError)),
    }
}

/// An identity as whoAmI shows it: of name and password only the name.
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

/// About how many bytes a list of the children of a znode will have.
pub(crate) fn list_size(tree: &Tree, path: &str) -> usize {
    tree.node(path)
        .map_or(0, |node| node.num_children as usize * NAME)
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
    Ok(match with_stat {
        true => Response::ChildrenAndStat(children, visible::stat(tree, path, &node)),
        false => Response::Children(children),
    })
}

fn get_acl(tree: &Tree, auth: &Identities, path: &str) -> Result<Response, ErrorCode> {
    let node = visible::node(tree, path).ok_or(ErrorCode::NoNode)?;
    permit(node.acl, Perms(Perms::READ.0 | Perms::ADMIN.0), auth)?;
    let list = match acl::permits(node.acl, Perms::ADMIN, auth) {
        true => node.acl.to_vec(),
        false => node.acl.iter().map(without_hash).collect(),
    };
    Ok(Response::Acl(list, visible::stat(tree, path, &node)))
}

/// An entry as somebody sees it who may not change the list: the hash of a password is hidden.
fn without_hash(entry: &Acl) -> Acl {
    let mut entry = entry.clone();
    if entry.who.scheme == "digest" {
        let user = entry.who.id.split(':').next().unwrap_or_default();
        entry.who.id = format!("{user}:x");
    }
    entry
}

pub(crate) fn permit(list: &[Acl], perms: Perms, auth: &Identities) -> Result<(), ErrorCode> {
    match acl::permits(list, perms, auth) {
        true => Ok(()),
        false => Err(ErrorCode::NoAuth),
    }
}

/// What a setWatches finds: the events that the client has missed; the other watches are set.
struct Found<'a> {
    tree: &'a Tree,
    watches: &'a mut Watches,
    connection: Id,
    auth: &'a Identities,
    variant: Variant,
    /// The last transaction that the client knows of.
    seen: Zxid,
    events: &'a mut Vec<WatchEvent>,
}

impl Found<'_> {
    /// Zxids are signed in the protocol: a client that has seen nothing may count from -1.
    fn is_news(&self, zxid: Zxid) -> bool {
        zxid.0 as i64 > self.seen.0 as i64
    }

    /// Whether the client may be told of a znode. That there is none it may know in any case: exists says so, too.
    fn may_know(&self, node: &Node<'_>) -> bool {
        self.variant == Variant::WatchIgnoresAcl || acl::permits(node.acl, Perms::READ, self.auth)
    }

    fn data(&mut self, path: String) {
        match visible::node(self.tree, &path) {
            None => self.event(EventType::Deleted, path),
            Some(node) if self.is_news(node.mzxid) && self.may_know(&node) => {
                self.event(EventType::DataChanged, path)
            }
            Some(_) => self.watches.add(WatchKind::Data, &path, self.connection),
        }
    }

    fn exists(&mut self, path: String) {
        match visible::node(self.tree, &path) {
            Some(node) if self.may_know(&node) => self.event(EventType::Created, path),
            Some(_) | None => self.watches.add(WatchKind::Data, &path, self.connection),
        }
    }

    fn children(&mut self, path: String) {
        match visible::node(self.tree, &path) {
            None => self.event(EventType::Deleted, path),
            Some(node) if self.is_news(node.pzxid) && self.may_know(&node) => {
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

/// The answer to a sync.
pub fn synced(path: Option<String>) -> Response {
    path.map_or(Response::NoPath, Response::Path)
}

/// The answer to a write, in the form that its request asks for.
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
        (ResponseKind::Synced(path), Outcome::Synced) => synced(path),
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
        (ResponseKind::KeeperAlone(Form::Created(path)), Outcome::Multi(_)) => Response::Path(path),
        (ResponseKind::KeeperAlone(_), Outcome::Multi(_)) => Response::Empty,
        (ResponseKind::KeeperAlone(_), Outcome::FailedMulti(results)) => {
            let error = results.into_iter().flatten().next();
            return Err(error.unwrap_or(ErrorCode::SystemError));
        }
        (ResponseKind::Multi(_), Outcome::FailedMulti(results)) => {
            Response::Multi(results.into_iter().map(MultiResult::Error).collect())
        }
        // The transaction is not of this request: the client must not take it for an answer.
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
        (
            _,
            Outcome::SessionCreated
            | Outcome::SessionClosed
            | Outcome::Synced
            | Outcome::Reconfigured(..)
            | Outcome::Activated
            | Outcome::Multi(_)
            | Outcome::FailedMulti(_),
        ) => MultiResult::Error(Some(ErrorCode::SystemError)),
    }
}
