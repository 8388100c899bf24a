//! The sequential specification of reads and watches.
//!
//! Spec: `spec/service/service.md`.

use super::{ADDRESS, Caller, Change, ReferenceTree, Znode, is_below};
use WatchKind::{Child, Contents, Data, Exist, Persistent, Recursive};
use keepright_data::jute::{
    ClientInfo, EventType, KeeperList, KeeperRead, Kinds, Listed, MultiResult, Request, Response,
};
use keepright_data::znode::{ErrorCode, Lifetime, Perms};
use keepright_types::Zxid;
use std::collections::BTreeSet;

/// A kind of watch, as client libraries distinguish them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum WatchKind {
    /// Set by getData, or by exists on an existing znode.
    Data,
    /// Set by exists on a missing znode.
    Exist,
    /// Set by getChildren.
    Child,
    /// Set by ClickHouse Keeper's listing with data. It also covers the data of the children.
    Contents,
    /// Set by addWatch. It stays until it is removed.
    Persistent,
    /// Like `Persistent`, but it also covers the znode's descendants.
    Recursive,
}

impl WatchKind {
    /// Returns whether the watch stays after it fires.
    pub fn stays(self) -> bool {
        matches!(self, Self::Persistent | Self::Recursive)
    }
}

/// A watch that a client has registered.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Watch {
    /// The kind of the watch.
    pub kind: WatchKind,
    /// The watched path.
    pub path: String,
}

impl Watch {
    /// Returns whether the watch covers the znode at `path`.
    pub fn covers(&self, path: &str) -> bool {
        self.path == path || self.kind == Recursive && is_below(path, &self.path)
    }

    /// Returns whether `change` fires the watch, provided that the client may learn of it.
    pub fn matches(&self, change: &Change) -> bool {
        let kinds: &[WatchKind] = match change.kind {
            _ if change.is_child_data => &[Contents],
            // An exists watch normally fires on creation. If an ACL hides the creation, a later
            // change fires it.
            EventType::Created | EventType::DataChanged => &[Data, Exist, Persistent, Recursive],
            EventType::ChildrenChanged => &[Child, Contents, Persistent],
            EventType::Deleted => &[Data, Exist, Child, Contents, Persistent, Recursive],
        };
        kinds.contains(&self.kind) && self.covers(&change.path)
    }
}

impl ReferenceTree {
    /// Executes a request that needs no transaction, and updates the `watches` of its connection.
    ///
    /// # Errors
    ///
    /// Returns the error code that a server must send.
    pub fn read(
        &self,
        caller: Caller,
        request: &Request,
        watches: &mut BTreeSet<Watch>,
    ) -> Result<Response, ErrorCode> {
        let readable = |path: &str| self.access(caller, or_root(path), Perms::READ);
        let mut add = |is_wanted: bool, kind, path: &str| {
            let path = or_root(path).to_owned();
            watches.extend(is_wanted.then_some(Watch { kind, path }));
        };
        Ok(match request {
            Request::Sync { path } => path.clone().map_or(Response::NoPath, Response::Path),
            Request::Exists { path, .. } if path.contains('\0') => {
                return Err(ErrorCode::BadArguments);
            }
            Request::Exists { path, watch } => {
                let found = readable(path);
                add(
                    *watch && matches!(found, Err(ErrorCode::NoNode)),
                    Exist,
                    path,
                );
                add(*watch && found.is_ok(), Data, path);
                Response::Stat(found?.stat)
            }
            Request::GetData { path, watch } => {
                let znode = readable(path)?;
                add(*watch, Data, path);
                Response::Data(znode.data.clone(), znode.stat)
            }
            Request::GetChildren {
                path,
                watch,
                with_stat,
            } => {
                let stat = readable(path)?.stat;
                add(*watch, Child, path);
                let names = self
                    .children(or_root(path))
                    .map(|(child, _)| name(child))
                    .collect();
                if *with_stat {
                    Response::ChildrenAndStat(names, stat)
                } else {
                    Response::Children(names)
                }
            }
            Request::KeeperRead(KeeperRead { path, watch, list }) => {
                let response = self.list(caller, or_root(path), *list)?;
                let has_data = matches!(list, KeeperList::WithStatsAndData { data: true, .. });
                add(*watch, if has_data { Contents } else { Child }, path);
                response
            }
            Request::GetStoredStat { path } => {
                let znode = readable(path)?;
                let mut stat = znode.stat;
                // These are the owners in ZooKeeper's snapshots.
                match znode.lifetime {
                    Lifetime::Container => stat.ephemeral_owner.0 = i64::MIN,
                    Lifetime::Ttl(ttl) => stat.ephemeral_owner.0 = (0xff << 56) | ttl.ms(),
                    Lifetime::Persistent | Lifetime::Ephemeral => {}
                }
                Response::Stat(stat)
            }
            Request::GetAcl { path } => self.get_acl(caller, or_root(path))?,
            Request::GetAllChildrenNumber { path } => {
                readable(path)?;
                let below = self
                    .znodes
                    .keys()
                    .filter(|other| is_below(other, or_root(path)));
                Response::Count(below.count() as i32)
            }
            Request::MultiRead(parts) => {
                let result = |part| match self.read(caller, part, watches) {
                    Ok(Response::Data(data, stat)) => MultiResult::Data(data, stat),
                    Ok(Response::Children(names)) => MultiResult::Children(names),
                    Ok(Response::Stat(stat)) => MultiResult::Stat(stat),
                    Ok(Response::ChildrenAndStat(names, stat)) => {
                        MultiResult::ChildrenAndStat(names, stat)
                    }
                    Ok(Response::Listed(listed)) => MultiResult::Listed(listed),
                    other => MultiResult::Error(other.err()),
                };
                Response::Multi(parts.iter().map(result).collect())
            }
            Request::GetEphemerals { prefix } => {
                let mut paths = self.ephemerals(caller.session);
                paths.retain(|path| path.starts_with(prefix.trim()));
                Response::Ephemerals(paths)
            }
            Request::WhoAmI => {
                let all =
                    [("digest", "insider"), ("ip", ADDRESS)].map(|(scheme, user)| ClientInfo {
                        scheme: scheme.into(),
                        user: user.into(),
                    });
                Response::WhoAmI(all[usize::from(!caller.is_privileged)..].to_vec())
            }
            Request::AddWatch {
                path,
                mode: mode @ (0 | 1),
            } => {
                add(true, if *mode == 0 { Persistent } else { Recursive }, path);
                Response::WatchAdded
            }
            Request::CheckWatches { path, kind } => remove(&mut watches.clone(), path, *kind)?,
            Request::RemoveWatches { path, kind } => remove(watches, path, *kind)?,
            Request::Ping => Response::Empty,
            Request::AddWatch { .. } | Request::Malformed(_) => {
                return Err(ErrorCode::MarshallingError);
            }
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
            | Request::Check { .. }
            | Request::Auth { .. }
            | Request::Sasl { .. }
            | Request::SetWatches(_)
            | Request::KeeperWrite(_)
            | Request::Unimplemented(_) => return Err(ErrorCode::Unimplemented),
        })
    }

    /// Returns the event that setWatches sends for a watch of a client that has seen the zxid
    /// `seen`.
    ///
    /// # Errors
    ///
    /// Returns `NoAuth` if the client may not read the znode.
    pub fn missed(
        &self,
        caller: Caller,
        watch: &Watch,
        seen: Zxid,
    ) -> Result<Option<EventType>, ErrorCode> {
        Ok(
            match (watch.kind, self.access(caller, &watch.path, Perms::READ)) {
                // As in ZooKeeper, a persistent watch misses all changes while its client is
                // disconnected, and an exists watch misses a creation followed by a deletion.
                (Persistent | Recursive, _) | (Exist, Err(ErrorCode::NoNode)) => None,
                (_, Err(ErrorCode::NoNode)) => Some(EventType::Deleted),
                (_, Err(error)) => return Err(error),
                (Exist, Ok(_)) => Some(EventType::Created),
                (Data, Ok(znode)) => (znode.stat.mzxid > seen).then_some(EventType::DataChanged),
                (Child | Contents, Ok(znode)) => {
                    (znode.stat.pzxid > seen).then_some(EventType::ChildrenChanged)
                }
            },
        )
    }

    fn get_acl(&self, caller: Caller, path: &str) -> Result<Response, ErrorCode> {
        let znode = self.access(caller, path, Perms(Perms::READ.0 | Perms::ADMIN.0))?;
        let mut acl = znode.acl.clone();
        if !caller.may(Perms::ADMIN, znode) {
            for entry in acl.iter_mut().filter(|entry| entry.who.scheme == "digest") {
                if let Some((user, _hash)) = entry.who.id.split_once(':') {
                    entry.who.id = format!("{user}:x");
                }
            }
        }
        Ok(Response::Acl(acl, znode.stat))
    }

    /// Executes one of ClickHouse Keeper's listings.
    fn list(&self, caller: Caller, path: &str, list: KeeperList) -> Result<Response, ErrorCode> {
        let stat = self.access(caller, path, Perms::READ)?.stat;
        let (kinds, has_stats, has_data) = match list {
            KeeperList::Filtered(kinds) => (kinds, false, false),
            KeeperList::WithStatsAndData { kinds, stats, data } => (kinds, stats, data),
            KeeperList::Recursive { limit } => {
                let mut paths = self.descendants(caller, path);
                paths.truncate(limit as usize);
                return Ok(Response::Children(paths));
            }
        };
        let (names, stats, data) = Default::default();
        let mut listed = Listed {
            names,
            stat,
            stats,
            data,
        };
        for (child, znode) in self.children(path) {
            if kinds != Kinds::All || has_stats || has_data {
                self.access(caller, child, Perms::READ)?;
            }
            let is_ephemeral = znode.lifetime == Lifetime::Ephemeral;
            if kinds == Kinds::All || is_ephemeral == (kinds == Kinds::Ephemeral) {
                listed.names.push(name(child));
                listed.stats.extend(has_stats.then_some(znode.stat));
                listed.data.extend(has_data.then(|| znode.data.clone()));
            }
        }
        Ok(match list {
            KeeperList::Filtered(_) => Response::ChildrenAndStat(listed.names, stat),
            _ => Response::Listed(Box::new(listed)),
        })
    }

    /// Returns the readable descendants in breadth-first order.
    fn descendants(&self, caller: Caller, top: &str) -> Vec<String> {
        let is_readable = |(_, znode): &(&str, &Znode)| caller.may(Perms::READ, znode);
        let mut all = vec![top];
        let mut next = 0;
        while let Some(&above) = all.get(next) {
            all.extend(
                self.children(above)
                    .filter(is_readable)
                    .map(|(path, _)| path),
            );
            next += 1;
        }
        all[1..].iter().map(|&path| path.to_owned()).collect()
    }
}

/// Removes the watches on `path` that the watcher type of removeWatches includes.
fn remove(
    watches: &mut BTreeSet<Watch>,
    path: &str,
    watcher_type: i32,
) -> Result<Response, ErrorCode> {
    let kinds: &[WatchKind] = match watcher_type {
        1 => &[Child, Contents],
        2 => &[Data, Exist],
        3 => &[Data, Exist, Child, Contents, Persistent, Recursive],
        4 => &[Persistent],
        5 => &[Recursive],
        _ => return Err(ErrorCode::MarshallingError),
    };
    let before = watches.len();
    watches.retain(|watch| watch.path != path || !kinds.contains(&watch.kind));
    (watches.len() < before)
        .then_some(Response::Empty)
        .ok_or(ErrorCode::NoWatcher)
}

/// In a read, the empty path means the root.
fn or_root(path: &str) -> &str {
    if path.is_empty() { "/" } else { path }
}

fn name(path: &str) -> String {
    path.rsplit('/').next().unwrap_or_default().to_owned()
}
