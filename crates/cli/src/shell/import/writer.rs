//! Writes the znodes of an import, in multis that fail if a znode has changed meanwhile.
//!
//! Spec: `spec/service/service.md`, "Restoring znodes".

use super::acls;
use crate::history::subtree::live::{BATCH_SIZE, supports};
use crate::history::subtree::{RESERVED, Subtree, Znode, belongs_to};
use anyhow::{Result, anyhow, ensure};
use keepright_client::{RequestError, Session};
use keepright_data::jute::{CreateMode, KeeperWrite, MultiResult, Request, Response};
use keepright_data::znode::{Acl, Data, ErrorCode, Lifetime, Perms, Stat, path};
use keepright_platform::errln;
use keepright_types::Zxid;
use std::collections::BTreeMap;

/// The usual size of a batch. A multi delays the writes of other clients while it is applied.
const BATCH_BYTES: usize = 128 << 10;
/// With the default `jute.maxbuffer`, more data may fit into a setData, but not into a multi.
const MAX_MULTI_BYTES: usize = 1_000_000;
/// The size of the requests for one znode, apart from paths, data and ACL entries.
const STEP_BYTES: usize = 128;
/// A multi for this many znodes is exempt from the limit on the work of checking long ACLs.
const FEW_STEPS: usize = 40;

/// A session, and what its servers let it do.
pub struct Writer<'a> {
    session: &'a Session,
    /// Whether the servers have the operations checkStat and raiseCounter.
    has_extensions: bool,
    /// Whether the session is known to bypass ACLs. It may then raise any counter.
    is_superuser: bool,
    /// Whether the session has an identity that the ACL scheme `auth` stands for.
    has_user: bool,
}

/// The requests for one znode, in the order in which they are sent.
#[derive(Default)]
pub struct Step<'a> {
    path: &'a str,
    /// Removes readers before the data is replaced.
    restriction: Option<Request>,
    /// A part of a multi.
    operations: Vec<Request>,
    /// Ends that multi. The sequence counter thus includes the children that the multi creates, and
    /// rises before any client can use it.
    sequence: Option<Request>,
    /// Writes data that is too large for the multi.
    large_data: Option<Request>,
    /// Sets the exported ACL, after all znodes exist.
    final_acl: Option<Request>,
    /// An estimate of the bytes that the step adds to the transaction of its multi.
    bytes: usize,
    /// Whether the step creates a znode that the leader may delete while it has no children.
    needs_child: bool,
    /// Whether the step makes the data shorter.
    frees_space: bool,
    /// Whether the session cannot restore the sequence counter or the version.
    loses_counter: bool,
}

impl<'a> Writer<'a> {
    pub fn new(session: &'a Session) -> Result<Self> {
        let probe = Request::Multi(vec![raise("/", false, 0)]);
        let has_extensions = supports(session, &probe)?;
        let denied = Response::Multi(vec![MultiResult::Error(Some(ErrorCode::NoAuth))]);
        let is_superuser = has_extensions && session.call(probe)? != denied;
        // ZooKeeper before 3.7 lacks this request. The first write then decides.
        let mut has_user = true;
        if (has_extensions || supports(session, &Request::WhoAmI)?)
            && let Response::WhoAmI(ids) = session.call(Request::WhoAmI)?
        {
            let mut schemes = ids.iter().map(|id| id.scheme.as_str());
            has_user = schemes.any(|it| matches!(it, "digest" | "sasl" | "x509"));
        }
        Ok(Self {
            session,
            has_extensions,
            is_superuser,
            has_user,
        })
    }

    /// Returns the steps that lead from `present` to `wanted`. Those that free space in a quota
    /// come first, and the others follow depth first.
    pub fn plan<'b>(&self, present: &Subtree, wanted: &'b Subtree) -> Result<Vec<Step<'b>>> {
        let mut new_children = BTreeMap::<&str, i32>::new();
        let missing = wanted.keys().filter(|at| !present.contains_key(*at));
        for parent in missing.filter_map(|at| path::parent(at)) {
            *new_children.entry(parent).or_default() += 1;
        }
        let mut steps = Vec::new();
        for (at, new) in wanted {
            let children = new_children.get(at.as_str()).copied().unwrap_or_default();
            let old = present.get(at);
            let mut step = match old {
                None => self.create(at, new, children > 0)?,
                Some(old) if old.lifetime == Lifetime::Ephemeral => continue,
                Some(old) => self.update(at, old, new),
            };
            let sequence = old.map_or(0, |it| it.sequence);
            if self.has_counters(at) && (old.is_none() || self.is_superuser) {
                step.sequence = (sequence < new.sequence).then(|| raise(at, false, new.sequence));
            } else {
                step.loses_counter |= sequence.saturating_add(children) < new.sequence;
            }
            step.bytes += STEP_BYTES + 7 * at.len();
            steps.push(step);
        }
        steps.sort_by(|one, other| one.path.split('/').cmp(other.path.split('/')));
        steps.sort_by_key(|it| !it.frees_space);
        Ok(steps)
    }

    /// Sends the steps in batches, and stops after the first batch that fails.
    pub fn write(&self, steps: &[Step]) -> Result<()> {
        let mut rest = steps;
        let mut max_count = steps.len();
        while !rest.is_empty() {
            let (batch, later) = rest.split_at(batch_length(rest, max_count));
            self.send_each(batch, |it| &it.restriction)?;
            match self.send_multi(batch)? {
                None => rest = later,
                // The cause may be the limit on the work of one request.
                Some((_, ErrorCode::BadArguments))
                    if max_count > FEW_STEPS && batch.iter().all(|it| it.restriction.is_none()) =>
                {
                    max_count = FEW_STEPS;
                    continue;
                }
                Some((request, code)) => {
                    return Err(failure(&request, RequestError::Rejected(code)));
                }
            }
            self.send_each(batch, |it| &it.large_data)?;
        }
        for batch in steps.chunks(BATCH_SIZE) {
            self.send_each(batch, |it| &it.final_acl)?;
        }
        let mut losses = steps.iter().filter(|it| it.loses_counter);
        if let Some(Step { path, .. }) = losses.next() {
            errln!(
                "warning: this session cannot restore the sequence counters or versions of {path} \
                 and {} other znodes; their numbers may repeat, and a sequential create may fail",
                losses.count()
            );
        }
        Ok(())
    }

    /// Returns whether the servers can raise the counters of a znode.
    fn has_counters(&self, at: &str) -> bool {
        self.has_extensions && !belongs_to(at, RESERVED)
    }

    fn create<'b>(&self, at: &'b str, new: &Znode, has_children: bool) -> Result<Step<'b>> {
        let is_large = is_large(new);
        let may_add_children = self.is_superuser || acls::is_public(&new.acl, Perms::CREATE);
        let mut acl = new.acl.to_vec();
        let mut final_acl = None;
        if is_large || has_children && !may_add_children {
            let adds_own_user = !self.is_superuser && !acls::lets_anyone_finish(&acl);
            ensure!(
                self.has_user || !adds_own_user,
                "the ACL of {at} restricts who may write it or create its children; run addauth \
                 first, or import with --no-acl"
            );
            final_acl = Some(set_acl(at, &acl, 0));
            acl = acls::unfinished(&acl, adds_own_user);
        }
        let entry_bytes = |it: &Acl| 3 * size_of::<i32>() + it.who.scheme.len() + it.who.id.len();
        let data_bytes = if is_large { 0 } else { logged_bytes(new) };
        let bytes = data_bytes + acl.iter().map(entry_bytes).sum::<usize>();
        let mode = match new.lifetime {
            Lifetime::Persistent => CreateMode::Persistent,
            Lifetime::Ephemeral => CreateMode::Ephemeral,
            Lifetime::Container => CreateMode::Container,
            Lifetime::Ttl(ttl) => CreateMode::Ttl(ttl.ms()),
        };
        let mut operations = vec![Request::Create {
            path: at.to_owned(),
            data: if is_large {
                Data::NULL
            } else {
                new.data.clone()
            },
            acl,
            mode,
            with_stat: mode != CreateMode::Persistent,
        }];
        // The request with the large data adds 1 to the version.
        let wanted = (new.version - i32::from(is_large)).max(0);
        let version = if self.has_counters(at) { wanted } else { 0 };
        operations.extend((version > 0).then(|| raise(at, true, version)));
        Ok(Step {
            path: at,
            operations,
            large_data: is_large.then(|| set_data(at, new, version)),
            final_acl,
            bytes,
            needs_child: has_children && mode != CreateMode::Persistent,
            loses_counter: version < wanted,
            ..Step::default()
        })
    }

    fn update<'b>(&self, at: &'b str, old: &Znode, new: &Znode) -> Step<'b> {
        let mut step = Step {
            path: at,
            frees_space: new.data.len() < old.data.len(),
            ..Step::default()
        };
        let mut stat = old.stat;
        let has_other_acl = !acls::matches(&old.acl, &new.acl);
        if old.data != new.data {
            if has_other_acl {
                let acl = acls::with_common_readers(&old.acl, &new.acl);
                step.restriction = Some(set_acl(at, &acl, stat.aversion));
                stat.aversion = stat.aversion.wrapping_add(1);
            }
            // The check needs the READ permission, which the restriction may remove.
            if self.is_superuser || self.has_extensions && !has_other_acl {
                step.operations.push(require_unchanged(at, stat));
            }
            let write = set_data(at, new, stat.version);
            if is_large(new) {
                step.large_data = Some(write);
            } else {
                step.operations.push(write);
                step.bytes = new.data.len();
            }
        }
        if has_other_acl || acls::is_unfinished(&old.acl) {
            step.final_acl = Some(set_acl(at, &new.acl, stat.aversion));
        }
        step
    }

    /// Sends the multi of a batch. Returns the operation that has failed, if there is one.
    fn send_multi(&self, batch: &[Step]) -> Result<Option<(Request, ErrorCode)>> {
        let operations = batch.iter().flat_map(|it| &it.operations);
        let counters = batch.iter().flat_map(|it| &it.sequence);
        let multi = Vec::from_iter(operations.chain(counters).cloned());
        if !multi.is_empty()
            && let Response::Multi(results) = self.session.call(Request::Multi(multi.clone()))?
        {
            for (request, result) in multi.into_iter().zip(results) {
                if let MultiResult::Error(Some(code)) = result {
                    return Ok(Some((request, code)));
                }
            }
        }
        Ok(None)
    }

    /// Sends the selected request of each step.
    fn send_each(
        &self,
        batch: &[Step],
        select: for<'b> fn(&'b Step) -> &'b Option<Request>,
    ) -> Result<()> {
        let requests = || batch.iter().flat_map(select);
        for (request, result) in requests().zip(self.session.call_all(requests().cloned())) {
            result.map_err(|error| failure(request, error))?;
        }
        Ok(())
    }
}

/// Returns whether the data of a znode needs a request of its own.
pub fn is_large(znode: &Znode) -> bool {
    logged_bytes(znode) > MAX_MULTI_BYTES
}

/// Returns the bytes of data that the creation of a znode logs. Raising its version repeats them.
fn logged_bytes(znode: &Znode) -> usize {
    znode.data.len() * if znode.version > 0 { 2 } else { 1 }
}

/// Returns the number of steps in the next batch, which is at least 1.
fn batch_length(steps: &[Step], max_count: usize) -> usize {
    let mut bytes = steps[0].bytes;
    let fitting = steps.windows(2).zip(2..).take_while(|(pair, count)| {
        bytes += pair[1].bytes;
        if pair[0].needs_child {
            bytes <= MAX_MULTI_BYTES
        } else {
            bytes <= BATCH_BYTES && *count <= max_count
        }
    });
    1 + fitting.count()
}

fn raise(at: &str, is_version: bool, to: i32) -> Request {
    Request::RaiseCounter {
        path: at.to_owned(),
        is_version,
        to,
    }
}

fn set_data(at: &str, new: &Znode, version: i32) -> Request {
    Request::SetData {
        path: at.to_owned(),
        data: new.data.clone(),
        version,
    }
}

fn set_acl(at: &str, acl: &[Acl], version: i32) -> Request {
    Request::SetAcl {
        path: at.to_owned(),
        acl: acl.to_vec(),
        version,
    }
}

/// Returns a check of the zxids. A version alone would miss that a znode was created again.
fn require_unchanged(at: &str, old: Stat) -> Request {
    // Earlier steps affect the children, and -1 matches any value.
    let stat = Stat {
        cversion: -1,
        num_children: -1,
        pzxid: Zxid(u64::MAX),
        ..old
    };
    Request::KeeperWrite(KeeperWrite::CheckStat {
        path: at.to_owned(),
        version: old.version,
        stat,
    })
}

fn failure(request: &Request, error: RequestError) -> anyhow::Error {
    use ErrorCode::*;
    let at = request.path().unwrap_or_default();
    let RequestError::Rejected(code) = error else {
        return anyhow!("cannot write {at}: {error}");
    };
    let cause = match code {
        BadVersion | NodeExists => "it was changed concurrently",
        NoNode => "it or its parent was deleted concurrently",
        NoChildrenForEphemerals => "its parent is ephemeral",
        NoAuth => "this session lacks the permission",
        InvalidAcl => {
            "its ACL is invalid or too long, or has a scheme that the servers have not enabled"
        }
        Unimplemented => "a TTL znode requires extendedTypesEnabled=true",
        QuotaExceeded => "a quota would be exceeded",
        SystemError => "the ensemble is full; `keepright status` shows its limit",
        _ => &error.to_string(),
    };
    anyhow!("cannot write {at}: {cause}")
}
