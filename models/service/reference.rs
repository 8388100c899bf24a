//! A sequential specification of the data tree, against which linearizability is checked.
//!
//! It shares no code with the production tree, so that it cannot share its bugs.
//!
//! Spec: `spec/5-service.md`.

use super::script::{Access, Op};
use jute::{CreateMode, MultiResult, Response};
use stateright::semantics::SequentialSpec;
use std::collections::{BTreeMap, BTreeSet};
use znode::ErrorCode;

/// The state of the specification: the znodes, and the clients whose sessions have ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReferenceTree {
    znodes: BTreeMap<String, Znode>,
    over: BTreeSet<u8>,
    /// The clients that may access znodes with [`Access::Restricted`].
    privileged: BTreeSet<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Znode {
    access: Access,
    data: u8,
    version: i32,
    owner: Option<u8>,
    /// The number of children ever created.
    created: u32,
}

/// An operation that takes effect atomically.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A client's request. A create or a set writes `data`.
    Request { client: u8, op: Op, data: u8 },
    /// A sync and the read that follows it.
    SyncedGet { client: u8, path: &'static str },
    /// A client's session expires.
    Expired { client: u8 },
    /// The leader deletes an unused znode.
    Unused { path: &'static str },
}

/// The result of an operation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Ret {
    Done,
    Path(String),
    Version(i32),
    Data(u8, i32),
    Multi(Vec<Self>),
    Error(ErrorCode),
}

impl Ret {
    /// Converts a response to a result.
    pub fn of(result: &Result<Response, ErrorCode>) -> Self {
        match result {
            Ok(Response::Path(path) | Response::PathAndStat(path, _)) => Self::Path(path.clone()),
            Ok(Response::Stat(stat)) => Self::Version(stat.version),
            Ok(Response::Data(data, stat)) => {
                Self::Data(data.first().copied().unwrap_or_default(), stat.version)
            }
            Ok(Response::Multi(results)) => Self::Multi(results.iter().map(part).collect()),
            Ok(_) => Self::Done,
            Err(error) => Self::Error(*error),
        }
    }
}

fn part(result: &MultiResult) -> Ret {
    match result {
        MultiResult::Create(path)
        | MultiResult::Create2(path, _)
        | MultiResult::CreateIfNotExists(path) => Ret::Path(path.clone()),
        MultiResult::SetData(stat) => Ret::Version(stat.version),
        MultiResult::Error(Some(error)) | MultiResult::Failed(_, error) => Ret::Error(*error),
        _ => Ret::Done,
    }
}

impl ReferenceTree {
    /// Creates the root and the znodes at `paths`, each with the data 0 and a public ACL.
    pub fn new(paths: &[&str], privileged: BTreeSet<u8>) -> Self {
        let all = ["/"].iter().chain(paths);
        let znodes = all.map(|path| ((*path).to_owned(), Znode::new(0, None)));
        Self {
            znodes: znodes.collect(),
            over: BTreeSet::new(),
            privileged,
        }
    }

    fn apply(&mut self, client: u8, op: &Op, data: u8) -> Result<Ret, ErrorCode> {
        match *op {
            Op::Create(path, mode) => {
                let above = parent(path);
                self.permitted(client, above)?;
                let parent = &self.znodes[above];
                let (ephemeral, sequential) = match mode {
                    CreateMode::Persistent => (false, false),
                    CreateMode::Ephemeral => (true, false),
                    CreateMode::PersistentSequential => (false, true),
                    CreateMode::EphemeralSequential => (true, true),
                    // No script creates these. Container and TTL znodes exist from the start.
                    _ => return Err(ErrorCode::Unimplemented),
                };
                let path = if sequential {
                    format!("{path}{:010}", parent.created)
                } else {
                    path.to_owned()
                };
                if self.znodes.contains_key(&path) {
                    return Err(ErrorCode::NodeExists);
                }
                if parent.owner.is_some() {
                    return Err(ErrorCode::NoChildrenForEphemerals);
                }
                self.expected(above, -1)?.created += 1;
                let znode = Znode::new(data, ephemeral.then_some(client));
                self.znodes.insert(path.clone(), znode);
                Ok(Ret::Path(path))
            }
            Op::Set(path, version) => {
                self.permitted(client, path)?;
                let znode = self.expected(path, version)?;
                znode.data = data;
                znode.version += 1;
                Ok(Ret::Version(znode.version))
            }
            Op::Delete(path, version) => {
                self.permitted(client, parent(path))?;
                self.expected(path, version)?;
                self.remove(path)
            }
            Op::Permit(path, access) => {
                self.permitted(client, path)?;
                let znode = self.expected(path, -1)?;
                znode.access = access;
                Ok(Ret::Version(znode.version))
            }
            Op::Check(path, version) => {
                self.permitted(client, path)?;
                self.expected(path, version).map(|_| Ret::Done)
            }
            Op::Multi(ops) => Ok(Ret::Multi(self.multi(client, ops, data))),
            Op::CreateMissing(path) => {
                let create = Op::Create(path, CreateMode::Persistent);
                match self.apply(client, &create, data) {
                    Err(ErrorCode::NodeExists) => Ok(Ret::Path(path.to_owned())),
                    result => result,
                }
            }
            Op::TryDelete(path, version) => {
                match self.apply(client, &Op::Delete(path, version), data) {
                    Err(ErrorCode::NoNode | ErrorCode::BadVersion | ErrorCode::NotEmpty) => {
                        Ok(Ret::Done)
                    }
                    result => result,
                }
            }
            Op::DeleteAll(path, limit) => self.delete_all(client, path, limit as usize),
            Op::Close => {
                self.end(client);
                Ok(Ret::Done)
            }
            Op::Sync(_)
            | Op::Reconfigure(_)
            | Op::MoveLeader(_)
            | Op::Get(..)
            | Op::Exists(..)
            | Op::Children(..)
            | Op::Watch(..)
            | Op::Unwatch(..) => Ok(Ret::Done),
        }
    }

    /// Checks that the znode exists and that the client may access it.
    fn permitted(&self, client: u8, path: &str) -> Result<(), ErrorCode> {
        match self.znodes.get(path).map(|znode| znode.access) {
            None => Err(ErrorCode::NoNode),
            Some(Access::Restricted) if !self.privileged.contains(&client) => {
                Err(ErrorCode::NoAuth)
            }
            Some(Access::Restricted | Access::Public) => Ok(()),
        }
    }

    fn remove(&mut self, path: &str) -> Result<Ret, ErrorCode> {
        if self.znodes.keys().any(|other| parent(other) == path) {
            return Err(ErrorCode::NotEmpty);
        }
        self.znodes.remove(path);
        Ok(Ret::Done)
    }

    /// Deletes a subtree, checking permissions and the limit in breadth-first order.
    fn delete_all(&mut self, client: u8, path: &str, limit: usize) -> Result<Ret, ErrorCode> {
        self.permitted(client, parent(path))?;
        if !self.znodes.contains_key(path) {
            return Ok(Ret::Done);
        }
        let mut all = vec![path.to_owned()];
        let mut next = 0;
        while let Some(above) = all.get(next).cloned() {
            let below = self.znodes.keys().filter(|path| parent(path) == above);
            let below: Vec<String> = below.cloned().collect();
            if !below.is_empty() {
                self.permitted(client, &above)?;
            }
            all.extend(below);
            if all.len() > limit {
                return Err(ErrorCode::NotEmpty);
            }
            next += 1;
        }
        self.znodes.retain(|path, _| !all.contains(path));
        Ok(Ret::Done)
    }

    fn expected(&mut self, path: &str, version: i32) -> Result<&mut Znode, ErrorCode> {
        let znode = self.znodes.get_mut(path).ok_or(ErrorCode::NoNode)?;
        if version == -1 || version == znode.version {
            Ok(znode)
        } else {
            Err(ErrorCode::BadVersion)
        }
    }

    fn multi(&mut self, client: u8, ops: &[Op], data: u8) -> Vec<Ret> {
        let before = self.clone();
        let mut results = Vec::new();
        for (index, op) in ops.iter().enumerate() {
            match self.apply(client, op, data) {
                Ok(ret) => results.push(ret),
                Err(error) => {
                    *self = before;
                    results = vec![Ret::Done; index];
                    results.push(Ret::Error(error));
                    results.resize(ops.len(), Ret::Error(ErrorCode::RuntimeInconsistency));
                    return results;
                }
            }
        }
        results
    }

    fn end(&mut self, client: u8) {
        self.over.insert(client);
        self.znodes.retain(|_, znode| znode.owner != Some(client));
    }
}

impl Znode {
    fn new(data: u8, owner: Option<u8>) -> Self {
        Self {
            access: Access::Public,
            data,
            version: 0,
            owner,
            created: 0,
        }
    }
}

fn parent(path: &str) -> &str {
    match path.rfind('/') {
        Some(0) if path != "/" => "/",
        Some(end) => &path[..end],
        None => "",
    }
}

impl SequentialSpec for ReferenceTree {
    type Op = Event;
    type Ret = Ret;

    fn invoke(&mut self, step: &Event) -> Ret {
        match step {
            Event::Request { client, .. } if self.over.contains(client) => {
                Ret::Error(ErrorCode::SessionExpired)
            }
            Event::Request { client, op, data } => {
                self.apply(*client, op, *data).unwrap_or_else(Ret::Error)
            }
            Event::SyncedGet { client, path } => match self.permitted(*client, path) {
                Ok(()) => {
                    let znode = &self.znodes[*path];
                    Ret::Data(znode.data, znode.version)
                }
                Err(error) => Ret::Error(error),
            },
            // The invariant `unused_deleted` checks whether the znode was unused.
            Event::Unused { path } => self.remove(path).unwrap_or_else(Ret::Error),
            Event::Expired { client } => {
                self.end(*client);
                Ret::Done
            }
        }
    }
}
