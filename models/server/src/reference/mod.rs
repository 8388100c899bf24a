//! A sequential specification of ZooKeeper: the result and the effect of each request.
//!
//! It shares only the types of requests and responses with the production code, so that it cannot
//! share its bugs. This file specifies the writes. `reads` specifies the reads and the watches.
//!
//! Spec: `spec/service/service.md`.

mod reads;

pub use reads::{Watch, WatchKind};

use ErrorCode::{BadArguments, BadVersion, InvalidAcl, NoAuth, NoNode, NodeExists, NotEmpty};
use keepright_data::jute;
use keepright_data::jute::{CreateMode, EventType, KeeperWrite, MultiResult, Request, Response};
use keepright_data::znode::{
    Acl, AuthId, Data, ErrorCode, Lifetime, Perms, SessionId, Stat, Tree, Ttl, TxnBody,
};
use keepright_types::Zxid;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The znodes that always exist.
const BUILT_IN: [&str; 4] = ["/", "/zookeeper", "/zookeeper/quota", CONFIG];
/// The znode with the member list.
pub const CONFIG: &str = "/zookeeper/config";
/// The server's private subtree. Clients can neither see it nor create it.
pub const PRIVATE: &str = "/zookeeper/keepright";
/// The address of every client.
const ADDRESS: &str = "127.0.0.1";

/// The state of the specification.
#[derive(Clone, Debug)]
pub struct ReferenceTree {
    /// The znodes, by path.
    pub znodes: BTreeMap<Arc<str>, Arc<Znode>>,
    /// The sessions that have ended.
    pub closed: BTreeSet<SessionId>,
    /// The changes of the current transaction, in order.
    pub changes: Vec<Change>,
    /// The zxid of the current transaction.
    zxid: Zxid,
    /// The timestamp of the current transaction.
    time: i64,
}

/// A znode of the specification.
#[derive(Clone, Debug)]
pub struct Znode {
    /// The value.
    pub data: Data,
    /// The access control list.
    pub acl: Vec<Acl>,
    /// The metadata that clients can read.
    pub stat: Stat,
    /// The condition under which the servers delete the znode.
    pub lifetime: Lifetime,
    /// The number of children that were ever created.
    created: u32,
}

/// A change that can fire watches.
#[derive(Clone, Debug)]
pub struct Change {
    /// The type of the resulting event.
    pub kind: EventType,
    /// The path in the resulting event.
    pub path: String,
    /// Whether the change is to the data of a child of `path`.
    is_child_data: bool,
    /// Whether an ordinary client and a privileged client may learn of the change.
    visible: [bool; 2],
}

/// The sender of a request, and the settings of the servers.
#[derive(Clone, Copy, Debug, Hash)]
pub struct Caller {
    /// The session that sends the request.
    pub session: SessionId,
    /// Whether the client has authenticated as [`privileged_id`].
    pub is_privileged: bool,
    /// Whether the client is exempt from all ACLs.
    pub is_superuser: bool,
    /// The settings of the servers.
    pub features: Features,
}

/// The settings of the servers that affect the result of a request.
#[derive(Clone, Copy, Debug, Hash)]
pub struct Features {
    /// Whether the session may own ephemerals. A local session may only if it can be upgraded.
    pub ephemerals: bool,
    /// Whether znodes may have a TTL.
    pub ttl: bool,
    /// Whether hard quotas are enforced.
    pub quotas: bool,
}

/// Returns the identity of a privileged client.
pub fn privileged_id() -> AuthId {
    // The digest of `insider:password`.
    AuthId::new("digest", "insider:PoxdVQLdo8180SKIENbVazwGetQ=")
}

impl Caller {
    /// Returns whether the caller may learn of a change.
    pub fn may_see(self, change: &Change) -> bool {
        self.is_superuser || change.is_visible(self.is_privileged)
    }

    /// Returns whether the caller has at least one of `perms` on a znode.
    fn may(self, perms: Perms, znode: &Znode) -> bool {
        self.is_superuser || znode.allows(self.is_privileged, perms)
    }
}

impl Change {
    /// Returns whether a client that is not the superuser may learn of the change.
    pub fn is_visible(&self, is_privileged: bool) -> bool {
        self.visible[usize::from(is_privileged)]
    }
}

impl Znode {
    /// Returns whether the ACL gives a client at least one of `perms`.
    fn allows(&self, is_privileged: bool, perms: Perms) -> bool {
        let mut entries = self.acl.iter().filter(|entry| entry.perms.0 & perms.0 != 0);
        entries.any(|Acl { who, .. }| match &*who.scheme {
            "world" => true,
            "ip" => who.id == ADDRESS,
            _ => is_privileged && *who == privileged_id(),
        })
    }

    fn readers(&self) -> [bool; 2] {
        [false, true].map(|is_privileged| self.allows(is_privileged, Perms::READ))
    }
}

impl Default for ReferenceTree {
    fn default() -> Self {
        let built_in = |path: &str| {
            let children = BUILT_IN.iter().filter(|other| parent(other) == Some(path));
            let num_children = children.count() as i32;
            let is_config = path == CONFIG;
            let perms = if is_config { Perms::READ } else { Perms::ALL };
            let who = AuthId::anyone();
            // ZooKeeper reports these negative versions for its built-in znodes.
            let stat = Stat {
                num_children,
                cversion: -num_children,
                aversion: -i32::from(is_config),
                ..Stat::default()
            };
            let znode = Znode {
                data: Data::default(),
                acl: vec![Acl { perms, who }],
                stat,
                lifetime: Lifetime::Persistent,
                // The private subtree has used one sequence number.
                created: u32::from(parent(PRIVATE) == Some(path)),
            };
            (path.into(), Arc::new(znode))
        };
        Self {
            znodes: BUILT_IN.into_iter().map(built_in).collect(),
            closed: BTreeSet::new(),
            changes: Vec::new(),
            zxid: Zxid::ZERO,
            time: 0,
        }
    }
}

impl ReferenceTree {
    /// Starts the transaction `zxid` with the timestamp `time`.
    pub fn begin(&mut self, zxid: Zxid, time: i64) {
        (self.zxid, self.time) = (zxid, time);
        self.changes.clear();
    }

    /// Executes a write and returns its result.
    ///
    /// # Errors
    ///
    /// Returns the error code that a server must send.
    pub fn write(&mut self, caller: Caller, request: &Request) -> Result<Response, ErrorCode> {
        if self.closed.contains(&caller.session) {
            return Err(ErrorCode::SessionExpired);
        }
        Ok(match request {
            Request::CloseSession => {
                self.close(caller.session);
                Response::Empty
            }
            Request::Multi(parts) => Response::Multi(self.multi(caller, parts)),
            Request::RaiseCounter { .. } => return Err(ErrorCode::Unimplemented),
            _ => match self.operation(caller, request)? {
                MultiResult::Create(path) | MultiResult::CreateIfNotExists(path) => {
                    Response::Path(path)
                }
                MultiResult::Create2(path, stat) => Response::PathAndStat(path, stat),
                MultiResult::SetData(stat) => Response::Stat(stat),
                _ => Response::Empty,
            },
        })
    }

    /// Applies a transaction that no client write has caused: the creation of initial znodes, the
    /// expiry of a session, the deletion of an unused znode, or a change to the member list.
    pub fn apply_internal(&mut self, session: SessionId, body: &TxnBody) {
        match body {
            TxnBody::CloseSession { .. } => self.close(session),
            TxnBody::Reconfigure { data } => _ = self.set_data(CONFIG, data, -1),
            _ if session != SessionId::default() => {}
            TxnBody::Create {
                path,
                data,
                acl,
                lifetime,
                ..
            } if !path.starts_with(PRIVATE) => {
                self.insert(path, data, acl, *lifetime, session);
            }
            TxnBody::Delete { path } => self.remove(path),
            TxnBody::SetData { path, data, .. } if path == CONFIG => {
                self.set_data(path, data, -1);
            }
            _ => {}
        }
    }

    /// Describes a difference between the production tree and the specification. The subtree
    /// `/zookeeper` holds private data, so only reads compare it.
    pub fn difference(&self, tree: &Tree) -> Option<String> {
        if let Some(session) = self
            .closed
            .iter()
            .find(|id| tree.sessions().contains_key(*id))
        {
            return Some(format!("session {session} is open, but it has ended"));
        }
        let is_compared = |path: &str| !path.starts_with("/zookeeper");
        // An extra znode changes the stat of its parent.
        let mut znodes = self.znodes.iter().filter(|(path, _)| is_compared(path));
        znodes.find_map(|(path, expected)| {
            let Some(node) = tree.node(path) else {
                return Some(format!("{path} is missing"));
            };
            let found = (node.stat(), node.lifetime(), node.data, &**node.acl);
            let correct = (
                expected.stat,
                expected.lifetime,
                (&expected.data).into(),
                &*expected.acl,
            );
            (found != correct).then(|| format!("{path} is {found:?} instead of {correct:?}"))
        })
    }

    /// Ends a session and deletes its ephemerals.
    pub fn close(&mut self, session: SessionId) {
        self.closed.insert(session);
        for path in self.ephemerals(session) {
            self.remove(&path);
        }
    }

    fn multi(&mut self, caller: Caller, parts: &[Request]) -> Vec<MultiResult> {
        let before = self.clone();
        let mut results = Vec::new();
        for part in parts {
            match self.operation(caller, part) {
                Ok(result) => results.push(result),
                Err(error) => {
                    *self = before;
                    results.fill(MultiResult::Error(None));
                    results.push(MultiResult::Error(Some(error)));
                    let skipped = MultiResult::Error(Some(ErrorCode::RuntimeInconsistency));
                    results.resize(parts.len(), skipped);
                    break;
                }
            }
        }
        results
    }

    /// Executes an operation. If it fails, nothing has changed.
    fn operation(&mut self, caller: Caller, request: &Request) -> Result<MultiResult, ErrorCode> {
        Ok(match request {
            Request::Create {
                path,
                data,
                acl,
                mode,
                with_stat,
            } => {
                let path = self.create(caller, path, data, acl, *mode)?;
                let stat = self.znodes[&*path].stat;
                if *with_stat {
                    MultiResult::Create2(path, stat)
                } else {
                    MultiResult::Create(path)
                }
            }
            Request::Delete { path, version } => {
                self.check_delete(caller, path, *version)?;
                self.remove(path);
                MultiResult::Delete
            }
            Request::SetData {
                path,
                data,
                version,
            } => {
                validate(path)?;
                let old = self.access(caller, path, Perms::WRITE)?.stat;
                if path == CONFIG && self.is_reconfigured() {
                    return Err(BadArguments);
                }
                self.check_quota(caller, path, 0, data.len() as i32 - old.data_length)?;
                expect(*version, old.version)?;
                MultiResult::SetData(self.set_data(path, data, successor(old.version)))
            }
            Request::SetAcl { path, acl, version } => {
                validate(path)?;
                let acl = resolve(caller, acl)?;
                expect(
                    *version,
                    self.access(caller, path, Perms::ADMIN)?.stat.aversion,
                )?;
                let znode = self.edit(path);
                znode.acl = acl;
                znode.stat.aversion = successor(znode.stat.aversion);
                MultiResult::SetData(znode.stat)
            }
            Request::Check { path, version } => {
                self.check(caller, path, *version)?;
                MultiResult::Check
            }
            Request::RaiseCounter {
                path,
                is_version,
                to,
            } => {
                self.raise_counter(caller, path, *is_version, *to)?;
                MultiResult::Done(jute::opcode::RAISE_COUNTER)
            }
            Request::KeeperWrite(write) => self.keeper(caller, write)?,
            _ => return Err(ErrorCode::Unimplemented),
        })
    }

    /// Changes a znode as if its data was set, or children were created and deleted, until its
    /// counter is `to`.
    fn raise_counter(
        &mut self,
        caller: Caller,
        path: &str,
        is_version: bool,
        to: i32,
    ) -> Result<(), ErrorCode> {
        validate(path)?;
        let zxid = self.zxid;
        let znode = self.znodes.get(path).ok_or(NoNode)?;
        if znode.stat.czxid != zxid && !caller.is_superuser {
            return Err(ErrorCode::NoAuth);
        }
        if znode.lifetime == Lifetime::Ephemeral {
            return Err(ErrorCode::NoChildrenForEphemerals);
        }
        let child = format!("{}/.raise-sequence-{to}", path.trim_end_matches('/'));
        if is_below(&child, "/zookeeper") {
            return Err(BadArguments);
        }
        if is_version {
            if to > znode.stat.version {
                self.set_data(path, &znode.data.clone(), to);
            }
            return Ok(());
        }
        let to = to.try_into().unwrap_or(0u32);
        let more = to.saturating_sub(znode.created);
        if more == 0 {
            return Ok(());
        }
        if self.znodes.contains_key(&*child) {
            return Err(NodeExists);
        }
        let znode = self.edit(path);
        znode.created = to;
        znode.stat.cversion = znode.stat.cversion.wrapping_add_unsigned(2 * more);
        znode.stat.pzxid = zxid;
        // A persistent watch receives one event for the creation, and one for the deletion.
        self.report(EventType::ChildrenChanged, path);
        self.report(EventType::ChildrenChanged, path);
        Ok(())
    }

    /// Returns whether a reconfiguration has stored the member list, whose version then has 16
    /// digits.
    fn is_reconfigured(&self) -> bool {
        let znode = &self.znodes[CONFIG];
        let digits = znode.data.iter().rev().position(|byte| *byte == b'=');
        znode.stat.version == -1 && digits == Some(16)
    }

    fn keeper(&mut self, caller: Caller, write: &KeeperWrite) -> Result<MultiResult, ErrorCode> {
        match write {
            KeeperWrite::CheckNotExists { path, version } => {
                match self.check(caller, path, *version) {
                    Ok(_) => return Err(NodeExists),
                    Err(error) => tolerate(error, &[NoNode, BadVersion])?,
                }
            }
            KeeperWrite::CheckStat {
                path,
                version,
                stat,
            } => {
                let found = self.check(caller, path, *version)?;
                for (expected, found) in fields(stat).into_iter().zip(fields(&found)) {
                    expect(expected, found)?;
                }
            }
            KeeperWrite::CreateIfNotExists {
                path,
                data,
                acl,
                mode,
            } => {
                if !matches!(mode, CreateMode::Persistent | CreateMode::Ephemeral) {
                    return Err(BadArguments);
                }
                if let Err(error) = self.create(caller, path, data, acl, *mode) {
                    tolerate(error, &[NodeExists])?;
                }
                return Ok(MultiResult::CreateIfNotExists(path.clone()));
            }
            KeeperWrite::TryRemove { path, version } => {
                match self.check_delete(caller, path, *version) {
                    Ok(()) => self.remove(path),
                    Err(error) => tolerate(error, &[NoNode, BadVersion, NotEmpty])?,
                }
            }
            KeeperWrite::RemoveRecursive { path, limit } => {
                match self.check_delete(caller, path, -1) {
                    Ok(()) | Err(NotEmpty) => self.remove_all(caller, path, *limit as usize)?,
                    Err(error) => tolerate(error, &[NoNode])?,
                }
            }
        }
        Ok(MultiResult::Done(write.opcode()))
    }

    /// Creates a znode and returns its path.
    fn create(
        &mut self,
        caller: Caller,
        path: &str,
        data: &Data,
        acl: &[Acl],
        mode: CreateMode,
    ) -> Result<String, ErrorCode> {
        let (lifetime, is_sequential) = lifetime(caller.features, mode)?;
        if !path.contains('/') || path.contains('\0') {
            return Err(BadArguments);
        }
        let acl = resolve(caller, acl)?;
        let above = self.access(caller, parent(path).unwrap_or("/"), Perms::CREATE)?;
        let mut path = path.to_owned();
        if is_sequential {
            path += &format!("{:010}", above.created);
        }
        validate(&path)?;
        if self.znodes.contains_key(&*path) || path == PRIVATE {
            return Err(NodeExists);
        }
        if above.lifetime == Lifetime::Ephemeral {
            return Err(ErrorCode::NoChildrenForEphemerals);
        }
        self.check_quota(caller, &path, 1, data.len() as i32)?;
        self.insert(&path, data, &acl, lifetime, caller.session);
        Ok(path)
    }

    fn check(&self, caller: Caller, path: &str, version: i32) -> Result<Stat, ErrorCode> {
        validate(path)?;
        let stat = self.access(caller, path, Perms::READ)?.stat;
        expect(version, stat.version).map(|()| stat)
    }

    fn check_delete(&self, caller: Caller, path: &str, version: i32) -> Result<(), ErrorCode> {
        let is_allowed = !path.contains('\0') && !BUILT_IN.contains(&path);
        let above = parent(path).filter(|_| is_allowed).ok_or(BadArguments)?;
        self.access(caller, above, Perms::DELETE)?;
        let stat = self.znodes.get(path).ok_or(NoNode)?.stat;
        expect(version, stat.version)?;
        (stat.num_children == 0).then_some(()).ok_or(NotEmpty)
    }

    /// Checks the permissions and the limit in breadth-first order, and deletes in reverse order.
    fn remove_all(&mut self, caller: Caller, path: &str, limit: usize) -> Result<(), ErrorCode> {
        let mut all = vec![path.to_owned()];
        let mut next = 0;
        while let Some(above) = all.get(next).cloned() {
            for (child, _) in self.children(&above) {
                self.access(caller, &above, Perms::DELETE)?;
                all.push(child.to_owned());
            }
            if all.len() > limit {
                return Err(NotEmpty);
            }
            next += 1;
        }
        all.iter().rev().for_each(|path| self.remove(path));
        Ok(())
    }

    /// Fails if `count` more znodes or `bytes` more bytes exceed the nearest hard quota.
    fn check_quota(
        &self,
        caller: Caller,
        path: &str,
        count: i32,
        bytes: i32,
    ) -> Result<(), ErrorCode> {
        if !caller.features.quotas {
            return Ok(());
        }
        let limits_of = |top| {
            self.znodes
                .get(&*format!("/zookeeper/quota{top}/zookeeper_limits"))
        };
        let mut ancestors = std::iter::successors(Some(path), |path| parent(path));
        let Some((top, limits)) = ancestors.find_map(|top| Some((top, limits_of(top)?))) else {
            return Ok(());
        };
        let inside = self
            .znodes
            .iter()
            .filter(|(path, _)| ***path == *top || is_below(path, top));
        let sizes: Vec<i32> = inside.map(|(_, znode)| znode.stat.data_length).collect();
        let limits = String::from_utf8_lossy(&limits.data);
        let exceeds = |name: &str, used: i32, more: i32| {
            let limit = limits
                .split([',', ';'])
                .find_map(|part| part.strip_prefix(name)?.parse::<i32>().ok());
            more > 0 && limit.is_some_and(|limit| used + more > limit)
        };
        if exceeds("countHardLimit=", sizes.len() as i32, count)
            || exceeds("byteHardLimit=", sizes.iter().sum(), bytes)
        {
            return Err(ErrorCode::QuotaExceeded);
        }
        Ok(())
    }

    /// Returns a znode if it exists and the caller has at least one of `perms` on it.
    fn access(&self, caller: Caller, path: &str, perms: Perms) -> Result<&Znode, ErrorCode> {
        let znode = self.znodes.get(path).ok_or(NoNode)?;
        let is_allowed = caller.may(perms, znode);
        is_allowed.then_some(&**znode).ok_or(NoAuth)
    }

    /// Returns the path and the content of each child, sorted by name.
    fn children<'a>(&'a self, above: &'a str) -> impl Iterator<Item = (&'a str, &'a Znode)> {
        let all = self.znodes.iter().map(|(path, znode)| (&**path, &**znode));
        all.filter(move |(path, _)| parent(path) == Some(above))
    }

    fn ephemerals(&self, session: SessionId) -> Vec<String> {
        let own = self.znodes.iter().filter(|(_, znode)| {
            znode.lifetime == Lifetime::Ephemeral && znode.stat.ephemeral_owner == session
        });
        own.map(|(path, _)| path.to_string()).collect()
    }

    fn edit(&mut self, path: &str) -> &mut Znode {
        Arc::make_mut(
            self.znodes
                .get_mut(path)
                .expect("the caller has found the znode"),
        )
    }

    /// Adds a znode without any check. Its parent must exist.
    pub fn insert(
        &mut self,
        path: &str,
        data: &Data,
        acl: &[Acl],
        lifetime: Lifetime,
        session: SessionId,
    ) {
        let is_ephemeral = lifetime == Lifetime::Ephemeral;
        let stat = Stat {
            czxid: self.zxid,
            mzxid: self.zxid,
            pzxid: self.zxid,
            ctime: self.time,
            mtime: self.time,
            ephemeral_owner: if is_ephemeral { session } else { SessionId(0) },
            data_length: data.len() as i32,
            ..Stat::default()
        };
        let data = data.clone();
        let acl = acl.to_vec();
        let znode = Znode {
            data,
            acl,
            stat,
            lifetime,
            created: 0,
        };
        self.znodes.insert(path.into(), Arc::new(znode));
        self.report(EventType::Created, path);
        self.count_child(path, 1);
    }

    /// Deletes a znode if it exists and has no children.
    pub fn remove(&mut self, path: &str) {
        if self
            .znodes
            .get(path)
            .is_some_and(|znode| znode.stat.num_children == 0)
        {
            self.report(EventType::Deleted, path);
            self.znodes.remove(path);
            self.count_child(path, -1);
        }
    }

    /// Replaces the data of an existing znode without any check, and returns its stat.
    pub fn set_data(&mut self, path: &str, data: &Data, version: i32) -> Stat {
        let mzxid = self.zxid;
        let mtime = self.time;
        let data_length = data.len() as i32;
        let znode = self.edit(path);
        znode.data = data.clone();
        znode.stat = Stat {
            mzxid,
            mtime,
            version,
            data_length,
            ..znode.stat
        };
        let stat = znode.stat;
        let of_child = znode.readers();
        self.report(EventType::DataChanged, path);
        if let Some(above) = parent(path) {
            let of_parent = self.znodes[above].readers();
            self.changes.push(Change {
                kind: EventType::ChildrenChanged,
                path: above.to_owned(),
                is_child_data: true,
                visible: [0, 1].map(|client| of_child[client] && of_parent[client]),
            });
        }
        stat
    }

    /// Updates the parent of `path`, which has gained (1) or lost (-1) that child.
    fn count_child(&mut self, path: &str, more: i32) {
        let above = parent(path).unwrap_or("/");
        let zxid = self.zxid;
        let znode = self.edit(above);
        znode.created += u32::from(more > 0);
        znode.stat.num_children += more;
        znode.stat.cversion += 1;
        znode.stat.pzxid = zxid;
        self.report(EventType::ChildrenChanged, above);
    }

    fn report(&mut self, kind: EventType, path: &str) {
        self.changes.push(Change {
            kind,
            path: path.to_owned(),
            is_child_data: false,
            visible: self.znodes[path].readers(),
        });
    }
}

/// Returns the lifetime of a new znode, and whether its name is sequential.
fn lifetime(features: Features, mode: CreateMode) -> Result<(Lifetime, bool), ErrorCode> {
    use CreateMode::{
        Container, Ephemeral, EphemeralSequential, Persistent, PersistentSequential,
        SequentialContainer, SequentialTtl,
    };
    let lifetime = match mode {
        Persistent | PersistentSequential => Lifetime::Persistent,
        Ephemeral | EphemeralSequential if !features.ephemerals => {
            return Err(ErrorCode::EphemeralOnLocalSession);
        }
        Ephemeral | EphemeralSequential => Lifetime::Ephemeral,
        Container | SequentialContainer => Lifetime::Container,
        CreateMode::Ttl(ms) | SequentialTtl(ms) if features.ttl => {
            Lifetime::Ttl(Ttl::new(ms).ok_or(BadArguments)?)
        }
        CreateMode::Ttl(_) | SequentialTtl(_) => return Err(ErrorCode::Unimplemented),
        CreateMode::Other(_) => return Err(BadArguments),
    };
    let is_sequential = matches!(
        mode,
        PersistentSequential | EphemeralSequential | SequentialContainer | SequentialTtl(_)
    );
    Ok((lifetime, is_sequential))
}

/// Validates the ACL of a request, removes duplicates, and resolves the scheme `auth`.
fn resolve(caller: Caller, acl: &[Acl]) -> Result<Vec<Acl>, ErrorCode> {
    let mut resolved = Vec::new();
    for mut entry in acl.iter().cloned() {
        match (&*entry.who.scheme, &*entry.who.id) {
            ("auth", _) if caller.is_privileged => entry.who = privileged_id(),
            ("world", "anyone") => {}
            ("digest", id) if id.split(':').count() == 2 => {}
            ("ip", id) if id.parse::<std::net::IpAddr>().is_ok() => {}
            _ => return Err(InvalidAcl),
        }
        if !resolved.contains(&entry) {
            resolved.push(entry);
        }
    }
    (!resolved.is_empty()).then_some(resolved).ok_or(InvalidAcl)
}

fn validate(path: &str) -> Result<(), ErrorCode> {
    let is_name = |name: &str| !["", ".", ".."].contains(&name) && !name.contains(char::is_control);
    let names = path.strip_prefix('/');
    let is_valid = path == "/" || names.is_some_and(|names| names.split('/').all(is_name));
    is_valid.then_some(()).ok_or(BadArguments)
}

/// Fails unless `expected` is `found` or -1.
fn expect(expected: impl Into<i64>, found: impl Into<i64>) -> Result<(), ErrorCode> {
    let is_match = [-1, found.into()].contains(&expected.into());
    is_match.then_some(()).ok_or(BadVersion)
}

/// Fails with `error` unless it is one of `harmless`.
fn tolerate(error: ErrorCode, harmless: &[ErrorCode]) -> Result<(), ErrorCode> {
    harmless.contains(&error).then_some(()).ok_or(error)
}

fn fields(stat: &Stat) -> Vec<i64> {
    let zxids = [stat.czxid, stat.mzxid, stat.pzxid].map(|zxid| zxid.0.cast_signed());
    let counts = [
        stat.version,
        stat.cversion,
        stat.aversion,
        stat.data_length,
        stat.num_children,
    ];
    let others = [stat.ctime, stat.mtime, stat.ephemeral_owner.0];
    [&zxids[..], &counts.map(i64::from), &others].concat()
}

fn parent(path: &str) -> Option<&str> {
    match path.rsplit_once('/')? {
        ("", "") => None,
        ("", _) => Some("/"),
        (above, _) => Some(above),
    }
}

fn is_below(path: &str, top: &str) -> bool {
    std::iter::successors(parent(path), |path| parent(path)).any(|above| above == top)
}

/// Returns the next version, which is never -1.
fn successor(version: i32) -> i32 {
    version.wrapping_add(1 + i32::from(version == -2))
}
