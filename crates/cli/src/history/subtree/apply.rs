//! Applies changes to a running ensemble, in multis that fail if a znode has changed meanwhile.
//!
//! Spec: `spec/service/service.md`, "Restoring znodes".

use super::live::supports;
use super::{Action, Change, Znode};
use anyhow::{Result, anyhow};
use keepright_client::{RequestError, Session};
use keepright_platform::errln;
use keepright_types::Zxid;
use keepright_wire::jute::{CreateMode, KeeperWrite, MultiResult, Request, Response};
use keepright_wire::znode::{Acl, AuthId, Data, ErrorCode, Lifetime, Perms, Stat, path};
use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

/// The usual size of a batch. A multi delays the writes of other clients while it is applied.
const BATCH_BYTES: usize = 128 << 10;
/// The size of the requests for one change, apart from paths, data and ACL entries.
const CHANGE_BYTES: usize = 128;
/// A multi for this many changes is exempt from the limit on the work of checking long ACLs.
const FEW_CHANGES: usize = 40;
/// The most requests with which the version of one ACL is raised.
const MAX_ACL_WRITES: usize = 100_000;
/// With the default `jute.maxbuffer`, data of this size may fit into a setData, but not a multi.
const BARELY_FITTING_BYTES: RangeInclusive<usize> = 1_040_000..=1 << 20;

/// Applies the changes in order, and stops after the first batch that fails.
pub fn apply(session: &Session, changes: &[Change]) -> Result<()> {
    let probe = Request::Multi(vec![raise("/", false, 0)]);
    let has_extensions = supports(session, &probe)?;
    let denied = Response::Multi(vec![MultiResult::Error(Some(ErrorCode::NoAuth))]);
    let mut batch = Batch {
        has_extensions,
        is_superuser: has_extensions && session.call(probe)? != denied,
        ..Batch::default()
    };
    let total = changes.len();
    let mut done = 0;
    let mut max_count = total;
    while done < total {
        let count = batch_length(&changes[done..total.min(done + max_count)]);
        for change in &changes[done..done + count] {
            batch.add(change);
        }
        let sent = batch.send(session);
        if batch.has_exceeded_limit && count > FEW_CHANGES {
            max_count = FEW_CHANGES;
            continue;
        }
        sent.map_err(|error| anyhow!("{error}; at least {done} of {total} changes were applied"))?;
        done += count;
    }
    batch.shortfalls.retain(|_, it| it.missing > 0);
    if let Some(first) = batch.shortfalls.keys().next() {
        errln!(
            "warning: this session cannot restore the sequence counters of {first} and {} other \
             znodes; a sequential create there may fail, or repeat an earlier number",
            batch.shortfalls.len() - 1
        );
    }
    Ok(())
}

fn raise(at: &str, is_version: bool, to: i32) -> Request {
    let path = at.to_owned();
    Request::RaiseCounter {
        path,
        is_version,
        to,
    }
}

/// Returns the ACL that must replace the present one before the new data is written, if the present
/// one has readers that the new one lacks. A multi cannot change the data and the ACL together.
fn without_other_readers(old: &Znode, new: &Znode) -> Option<Vec<Acl>> {
    let may_read = |who: &AuthId| {
        let mut readers = new.acl.iter().filter(|it| it.perms.0 & Perms::READ.0 != 0);
        readers.any(|it| it.who == *who || it.who == AuthId::anyone())
    };
    let mut acl = old.acl.to_vec();
    for entry in acl.iter_mut().filter(|it| !may_read(&it.who)) {
        entry.perms.0 &= !Perms::READ.0;
    }
    (old.data != new.data && acl[..] != old.acl[..]).then_some(acl)
}

/// Returns the number of changes for the next batch, which is at least 1.
fn batch_length(changes: &[Change]) -> usize {
    let mut bytes = changes.first().map_or(0, size);
    let fitting = changes.windows(2).take_while(|pair| {
        bytes += size(&pair[1]);
        // The leader could delete a container or a TTL znode before its first child arrives.
        let is_needed = path::parent(pair[1].path) == Some(pair[0].path)
            && matches!(pair[0].action, Action::Create { new } if new.lifetime != Lifetime::Persistent);
        bytes <= BATCH_BYTES * if is_needed { 7 } else { 1 }
    });
    1 + fitting.count()
}

/// Returns an upper bound on the bytes that a change adds to a multi.
fn size(change: &Change) -> usize {
    let contents = match change.action {
        Action::Delete { .. } => 0,
        Action::Create { new } | Action::Update { new, .. } => {
            let entries = new.acl.iter().map(|entry| &entry.who);
            let acl = entries.map(|who| 3 * size_of::<i32>() + who.scheme.len() + who.id.len());
            // The transaction that raises a version repeats the present data.
            let repeated = match change.action {
                Action::Update { old, .. } if new.version > old.version => old.data.len(),
                _ => 0,
            };
            new.data.len() + repeated + acl.sum::<usize>()
        }
    };
    CHANGE_BYTES + 6 * change.path.len() + contents
}

/// The requests for consecutive changes.
#[derive(Default)]
struct Batch<'a> {
    /// Whether the servers have the operations checkStat and raiseCounter.
    has_extensions: bool,
    /// Whether this session may raise the counters of existing znodes.
    is_superuser: bool,
    /// Whether a quota or a limit on work has made the last multi fail on keepright.
    has_exceeded_limit: bool,
    /// The requests that must succeed before the multi.
    preparations: Vec<Request>,
    multi: Vec<Request>,
    /// The requests that a multi cannot contain. They follow if the multi succeeds.
    singles: Vec<Request>,
    shortfalls: BTreeMap<&'a str, Shortfall>,
}

/// A sequence counter that is too low.
struct Shortfall {
    wanted: i32,
    /// The number of further creates that would raise the counter to `wanted`.
    missing: i32,
    /// Whether this session may raise it.
    may_raise: bool,
}

impl<'a> Batch<'a> {
    fn add(&mut self, change: &Change<'a>) {
        let at = change.path;
        match change.action {
            Action::Delete { old } => {
                self.require_unchanged(at, &old.stat);
                self.multi.push(Request::Delete {
                    path: at.to_owned(),
                    version: old.stat.version,
                });
            }
            Action::Create { new } => {
                self.create(at, new);
                self.raise_sequence(at, 0, new.sequence, self.has_extensions);
                self.set_acl(at, new, 0..new.acl_version);
            }
            Action::Update { old, new } => {
                let mut stat = old.stat;
                if let Some(acl) = without_other_readers(old, new) {
                    let (path, version) = (at.to_owned(), stat.aversion);
                    self.preparations
                        .push(Request::SetAcl { path, acl, version });
                    stat.aversion = version.wrapping_add(1);
                }
                self.require_unchanged(at, &stat);
                if old.data != new.data {
                    self.set_data(at, &new.data, old.stat.version, new.version);
                } else if new.version > old.version && self.is_superuser {
                    self.multi.push(raise(at, true, new.version));
                }
                if old.acl != new.acl {
                    let end = new.acl_version.max(stat.aversion.saturating_add(1));
                    self.set_acl(at, new, stat.aversion..end);
                }
                self.raise_sequence(at, old.sequence, new.sequence, self.is_superuser);
            }
        }
    }

    /// Sets the ACL once for each of its `versions`. No request raises that version by more than 1.
    fn set_acl(&mut self, at: &str, new: &Znode, versions: Range<i32>) {
        let versions = versions.take(MAX_ACL_WRITES);
        self.singles.extend(versions.map(|version| Request::SetAcl {
            path: at.to_owned(),
            acl: new.acl.to_vec(),
            version,
        }));
    }

    /// Adds a check of the zxids. A version alone would miss that a znode was created again.
    fn require_unchanged(&mut self, at: &str, old: &Stat) {
        if !self.has_extensions {
            return;
        }
        // Earlier changes affect the children, and -1 matches any value.
        let stat = Stat {
            cversion: -1,
            num_children: -1,
            pzxid: Zxid(u64::MAX),
            ..*old
        };
        self.multi
            .push(Request::KeeperWrite(KeeperWrite::CheckStat {
                path: at.to_owned(),
                version: old.version,
                stat,
            }));
    }

    fn create(&mut self, at: &str, new: &Znode) {
        let is_set_later = new.version > 0 || BARELY_FITTING_BYTES.contains(&new.data.len());
        let data = if is_set_later {
            Data::default()
        } else {
            new.data.clone()
        };
        let mode = match new.lifetime {
            Lifetime::Persistent => CreateMode::Persistent,
            Lifetime::Ephemeral => CreateMode::Ephemeral,
            Lifetime::Container => CreateMode::Container,
            Lifetime::Ttl(ttl) => CreateMode::Ttl(ttl.ms()),
        };
        self.multi.push(Request::Create {
            path: at.to_owned(),
            data,
            acl: new.acl.to_vec(),
            mode,
            with_stat: mode != CreateMode::Persistent,
        });
        if is_set_later {
            self.set_data(at, &new.data, 0, new.version);
        }
        if let Some(parent) = path::parent(at).and_then(|it| self.shortfalls.get_mut(it)) {
            parent.missing -= 1;
        }
    }

    /// Sets the data of a znode that has `version`. Its new version is at least `wanted`.
    fn set_data(&mut self, at: &str, data: &Data, mut version: i32, wanted: i32) {
        if wanted.saturating_sub(version) > 1 && self.is_superuser {
            version = wanted - 1;
            self.multi.push(raise(at, true, version));
        }
        let request = Request::SetData {
            path: at.to_owned(),
            data: data.clone(),
            version,
        };
        if BARELY_FITTING_BYTES.contains(&data.len()) {
            self.singles.push(request);
        } else {
            self.multi.push(request);
        }
    }

    fn raise_sequence(&mut self, at: &'a str, from: i32, wanted: i32, may_raise: bool) {
        let missing = wanted.saturating_sub(from);
        if missing > 0 {
            self.shortfalls.insert(
                at,
                Shortfall {
                    wanted,
                    missing,
                    may_raise,
                },
            );
        }
    }

    /// Sends the requests, and leaves the batch empty.
    fn send(&mut self, session: &Session) -> Result<()> {
        let mut multi = std::mem::take(&mut self.multi);
        let singles = std::mem::take(&mut self.singles);
        self.has_exceeded_limit = false;
        let preparations = std::mem::take(&mut self.preparations);
        send_all(session, &preparations)?;
        // A counter rises in the multi that creates its znode, before any client can use it.
        for (at, it) in self.shortfalls.extract_if(.., |_, it| it.may_raise) {
            multi.extend((it.missing > 0).then(|| raise(at, false, it.wanted)));
        }
        if let Response::Multi(results) = session.call(Request::Multi(multi.clone()))? {
            for (request, result) in multi.iter().zip(results) {
                if let MultiResult::Error(Some(code)) = result {
                    self.has_exceeded_limit = self.has_extensions
                        && code == ErrorCode::BadArguments
                        && preparations.is_empty();
                    return Err(failure(request, RequestError::Rejected(code)));
                }
            }
        }
        send_all(session, &singles)
    }
}

fn send_all(session: &Session, requests: &[Request]) -> Result<()> {
    let mut results = requests.iter().zip(session.call_all(requests.to_vec()));
    results.try_for_each(|(request, result)| result.map(drop).map_err(|it| failure(request, it)))
}

fn failure(request: &Request, error: RequestError) -> anyhow::Error {
    use ErrorCode::*;
    let at = request.path().unwrap_or_default();
    let RequestError::Rejected(code) = error else {
        return anyhow!("cannot write {at}: {error}");
    };
    let cause = match code {
        BadVersion | NodeExists | NotEmpty => "it was changed concurrently",
        NoNode => "it or its parent was deleted concurrently",
        NoChildrenForEphemerals => "its parent is ephemeral",
        NoAuth => "this session lacks the permission",
        InvalidAcl => {
            "its ACL is invalid or too long, or has a scheme that the servers have not enabled"
        }
        Unimplemented => "a TTL znode requires extendedTypesEnabled=true",
        QuotaExceeded => "a quota would be exceeded",
        OperationTimeout => "the ensemble is full; `keepright status` shows its limit",
        _ => &error.to_string(),
    };
    anyhow!("cannot write {at}: {cause}")
}
