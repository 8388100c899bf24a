//! Attributes the load of a server to namespaces, subtrees and sessions.
//!
//! A *namespace* is a top-level znode with its descendants. The namespaces are always counted,
//! which costs one lookup in a hash table for each operation. Subtrees and sessions are counted
//! only while `keepright top` takes a sample.
//!
//! Spec: `spec/service/tenants.md`.

use super::frequent::Frequent;
use crate::metrics::Aggregate;
use crate::port::stats::operation::{operations, request_bytes};
use foldhash::HashMap;
use keepright_client::status::top::{Load, MAX_DEPTH};
use keepright_data::jute::{Class, MultiResult, Reply, Request, Response};
use keepright_data::znode::{ErrorCode, SessionId, TxnBody};
use keepright_service::ClientInput;
use keepright_service::capacity::REFUSED;
use std::collections::VecDeque;
use std::sync::Arc;

/// The maximum number of namespaces that have their own label in a metric.
pub(crate) const MAX_NAMESPACES: usize = 100;
/// The maximum number of subtrees in a sample.
const MAX_SUBTREES: usize = 2000;
/// Longer paths are truncated.
const MAX_PREFIX_BYTES: usize = 200;
/// The size of a stat, which ZooKeeper counts for each read.
const STAT_BYTES: usize = 68;

/// The usage of one server.
#[derive(Clone, Debug, Default)]
pub(crate) struct Usage {
    /// The sizes of the successful reads in each namespace.
    pub(crate) reads: Frequent<Aggregate, MAX_NAMESPACES>,
    /// The sizes of the applied writes in each namespace.
    pub(crate) writes: Frequent<Aggregate, MAX_NAMESPACES>,
    /// The requests that a quota or a limit has refused in each namespace.
    pub(crate) rejections: Frequent<u64, MAX_NAMESPACES>,
    /// The number of times that a rate limit has paused a connection.
    pub(crate) pauses: u64,
    /// The sample that is being taken.
    pub(crate) sample: Option<Box<Sample>>,
}

/// The operations that have completed since the start of a sample.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sample {
    pub(crate) sessions: HashMap<SessionId, Load>,
    pub(crate) subtrees: Frequent<Load, MAX_SUBTREES>,
}

impl Usage {
    /// Counts an applied transaction. As in ZooKeeper, each server counts all writes.
    pub(crate) fn on_applied(&mut self, body: &TxnBody) {
        match body {
            TxnBody::Create { path, data, .. } | TxnBody::SetData { path, data, .. } => {
                self.on_write(path, data.len())
            }
            TxnBody::Delete { path } => self.on_write(path, 0),
            TxnBody::CloseSession { ephemerals } => {
                ephemerals.iter().for_each(|path| self.on_write(path, 0))
            }
            TxnBody::Multi(parts) => parts.iter().for_each(|part| self.on_applied(part)),
            _ => {}
        }
    }

    fn on_write(&mut self, path: &str, bytes: usize) {
        if let Some(name) = namespace(path) {
            self.writes.touch(name).add((path.len() + bytes) as u64);
        }
    }

    /// Counts a pause that a rate limit has caused.
    pub(crate) fn on_pause(&mut self, session: SessionId) {
        self.pauses += 1;
        if let Some(sample) = &mut self.sample {
            sample.sessions.entry(session).or_default().limited += 1;
        }
    }

    /// Counts an operation. `result` has the size of the data or the names in its response.
    fn on_completed(
        &mut self,
        session: SessionId,
        operation: &Pending,
        result: Result<usize, ErrorCode>,
    ) {
        let is_rejected = matches!(result, Err(ErrorCode::QuotaExceeded | REFUSED));
        let read_bytes = result.ok().filter(|_| operation.reads_tree);
        let read_bytes = read_bytes.map(|it| (operation.bytes as usize + it + STAT_BYTES) as u64);
        if (is_rejected || read_bytes.is_some())
            && let Some(name) = namespace(&operation.prefix)
        {
            match read_bytes {
                Some(bytes) => self.reads.touch(name).add(bytes),
                None => *self.rejections.touch(name) += 1,
            }
        }
        let Some(sample) = &mut self.sample else {
            return;
        };
        let writes = u64::from(operation.is_write);
        let load = Load {
            reads: 1 - writes,
            writes,
            read_bytes: read_bytes.unwrap_or(0),
            write_bytes: writes * u64::from(operation.bytes),
            limited: is_rejected.into(),
        };
        *sample.sessions.entry(session).or_default() += load;
        if operation.prefix.starts_with('/') {
            for depth in 1..=operation.prefix.matches('/').count() {
                *sample.subtrees.touch(prefix(&operation.prefix, depth)) += load;
            }
        }
    }
}

/// The operations of one connection that have no response yet.
#[derive(Default)]
pub(crate) struct ConnectionUsage {
    pending: VecDeque<Pending>,
    /// The last prefix. The next operation usually shares it, and then needs no allocation.
    prefix: Arc<str>,
    /// Whether the client has requested a change of the tree.
    pub(crate) has_written: bool,
}

struct Pending {
    xid: i32,
    /// The first components of the path.
    prefix: Arc<str>,
    /// The size of the operation.
    bytes: u32,
    is_write: bool,
    reads_tree: bool,
    /// The number of operations in the same request.
    parts: u32,
}

impl ConnectionUsage {
    pub(crate) fn on_input(&mut self, server: &Usage, input: &ClientInput) {
        let ClientInput::Request { xid, request } = input else {
            return;
        };
        if matches!(request, Request::Ping) {
            return;
        }
        let depth = if server.sample.is_some() {
            MAX_DEPTH
        } else {
            1
        };
        let class = request.class();
        self.has_written |= matches!(class, Class::TreeWrite);
        let operations = operations(request);
        for operation in operations {
            let prefix = prefix(operation.path().unwrap_or_default(), depth);
            if *self.prefix != *prefix {
                self.prefix = prefix.into();
            }
            self.pending.push_back(Pending {
                xid: *xid,
                prefix: Arc::clone(&self.prefix),
                bytes: request_bytes(operation) as u32,
                is_write: class.is_write(),
                reads_tree: class.reads_tree(),
                parts: operations.len() as u32,
            });
        }
    }

    /// Counts the operations that `reply` completes. `length` is the size of its encoding.
    pub(crate) fn on_reply(
        &mut self,
        server: &mut Usage,
        session: SessionId,
        reply: &Reply,
        length: usize,
    ) {
        // Later responses overtake a deferred one here, because another thread builds it.
        let Some(first) = self.pending.iter().position(|it| it.xid == reply.xid) else {
            return;
        };
        let parts = self.pending[first].parts as usize;
        for (index, operation) in self.pending.drain(first..first + parts).enumerate() {
            let result = result_of(reply, index).map(|size| size.unwrap_or(length / parts));
            server.on_completed(session, &operation, result);
        }
        if self.pending.is_empty() {
            // An idle connection keeps no buffer.
            self.pending = VecDeque::new();
        }
    }
}

/// Returns the result of the operation `index`, with the size of its contents if `reply` has them.
fn result_of(reply: &Reply, index: usize) -> Result<Option<usize>, ErrorCode> {
    let of_names = |names: &[String]| names.iter().map(String::len).sum();
    Ok(match reply.result.as_ref().map_err(|error| *error)? {
        Response::Data(data, _) => Some(data.len()),
        Response::Stat(_) => Some(0),
        Response::Children(names) | Response::ChildrenAndStat(names, _) => Some(of_names(names)),
        Response::Multi(results) => match results.get(index) {
            Some(MultiResult::Error(Some(error)) | MultiResult::Failed(_, error)) => {
                return Err(*error);
            }
            Some(MultiResult::Data(data, _)) => Some(data.len()),
            Some(MultiResult::Children(names)) => Some(of_names(names)),
            _ => None,
        },
        _ => None,
    })
}

/// Returns the name of the top-level znode of a path. The root has none.
pub(crate) fn namespace(path: &str) -> Option<&str> {
    prefix(path, 1)
        .strip_prefix('/')
        .filter(|it| !it.is_empty())
}

/// Returns the first `depth` components of a path.
fn prefix(path: &str, depth: usize) -> &str {
    let limit = (MAX_PREFIX_BYTES..path.len()).find(|at| path.is_char_boundary(*at));
    let path = &path[..limit.unwrap_or(path.len())];
    let end = memchr::memchr_iter(b'/', path.as_bytes()).nth(depth);
    &path[..end.unwrap_or(path.len())]
}
