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
use keepright_wire::znode::{Data, ErrorCode, Lifetime, Stat, path};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The usual size of a batch. A multi delays the writes of other clients while it is applied.
const BATCH_BYTES: usize = 128 << 10;
/// The size of the requests for one change, apart from paths, data and ACL entries.
const CHANGE_BYTES: usize = 128;
/// A multi for this many changes is exempt from the limit on the work of checking long ACLs.
const FEW_CHANGES: usize = 40;
/// With the default `jute.maxbuffer`, data of this size may fit into a setData, but not a multi.
const BARELY_FITTING_BYTES: RangeInclusive<usize> = 1_040_000..=1 << 20;

/// Applies the changes in order, and stops after the first batch that fails.
pub fn apply(session: &Session, changes: &[Change]) -> Result<()> {
    let path = "/".to_owned();
    let probe = Request::Multi(vec![Request::RaiseSequence { path, to: 0 }]);
    let mut batch = Batch {
        has_extensions: supports(session, &probe)?,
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
            "warning: this ensemble cannot restore the sequence counters of {first} and {} other \
             znodes; a sequential create there may fail, or repeat an earlier number",
            batch.shortfalls.len() - 1
        );
    }
    Ok(())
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
            new.data.len() + acl.sum::<usize>()
        }
    };
    CHANGE_BYTES + 3 * change.path.len() + contents
}

/// The requests for consecutive changes.
#[derive(Default)]
struct Batch<'a> {
    /// Whether the servers have the operations checkStat and raiseSequence.
    has_extensions: bool,
    /// Whether a quota or a limit on work has made the last multi fail on keepright.
    has_exceeded_limit: bool,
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
                self.raise_sequence(at, 0, new.sequence);
            }
            Action::Update { old, new } => {
                self.require_unchanged(at, &old.stat);
                if old.data != new.data {
                    self.set_data(at, &new.data, old.stat.version);
                }
                if old.acl != new.acl {
                    self.singles.push(Request::SetAcl {
                        path: at.to_owned(),
                        acl: new.acl.to_vec(),
                        version: old.stat.aversion,
                    });
                }
                self.raise_sequence(at, old.sequence, new.sequence);
            }
        }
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
        let mut data = new.data.clone();
        if BARELY_FITTING_BYTES.contains(&data.len()) {
            self.set_data(at, &std::mem::take(&mut data), 0);
        }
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
        if let Some(parent) = path::parent(at).and_then(|it| self.shortfalls.get_mut(it)) {
            parent.missing -= 1;
        }
    }

    fn set_data(&mut self, at: &str, data: &Data, version: i32) {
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

    fn raise_sequence(&mut self, at: &'a str, from: i32, wanted: i32) {
        let missing = wanted.saturating_sub(from);
        if missing > 0 {
            self.shortfalls.insert(at, Shortfall { wanted, missing });
        }
    }

    /// Sends the requests, and leaves the batch empty.
    fn send(&mut self, session: &Session) -> Result<()> {
        let mut multi = std::mem::take(&mut self.multi);
        let singles = std::mem::take(&mut self.singles);
        self.has_exceeded_limit = false;
        // A counter rises in the multi that creates its znode, before any client can use it.
        while self.has_extensions
            && let Some((at, Shortfall { wanted, missing })) = self.shortfalls.pop_first()
        {
            let path = at.to_owned();
            multi.extend((missing > 0).then_some(Request::RaiseSequence { path, to: wanted }));
        }
        if let Response::Multi(results) = session.call(Request::Multi(multi.clone()))? {
            for (request, result) in multi.iter().zip(results) {
                if let MultiResult::Error(Some(code)) = result {
                    self.has_exceeded_limit =
                        self.has_extensions && code == ErrorCode::BadArguments;
                    return Err(failure(request, RequestError::Rejected(code)));
                }
            }
        }
        for (request, result) in singles.iter().zip(session.call_all(singles.clone())) {
            result.map_err(|error| failure(request, error))?;
        }
        Ok(())
    }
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
