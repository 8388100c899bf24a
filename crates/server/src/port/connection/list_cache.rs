//! A cache of recently encoded child lists.
//!
//! When a list changes, all clients that watch it request it again. A cache hit produces exactly
//! the bytes that encoding the list again would produce.
//!
//! Spec: `spec/server/clients.md`.

use crate::port::monitoring::stats::LENGTH_PREFIX_BYTES;
use crate::port::scheduler::LARGE_RESPONSE_BYTES;
use bytes::Bytes;
use foldhash::HashMap;
use keepright_service::LongRead;
use keepright_service::requests::long_read::ListVersion;
use keepright_wire::jute;
use keepright_wire::jute::{Reply, Response};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The maximum number of cached lists.
const MAX_ENTRIES: usize = 1024;
/// The maximum total size of the cached lists and their paths. A larger list is cached alone.
const MAX_BYTES: usize = 16 << 20;

/// Encoded responses, which all threads share.
#[derive(Default)]
pub(crate) struct ListCache {
    entries: Mutex<Entries>,
    /// The number of responses that were copied from the cache.
    pub(crate) hits: AtomicU64,
    /// The number of responses that were encoded from the tree.
    pub(crate) misses: AtomicU64,
}

#[derive(Default)]
struct Entries {
    messages: HashMap<ListVersion, Bytes>,
    /// The key and the size in bytes of each entry, oldest first.
    order: VecDeque<(ListVersion, usize)>,
    bytes: usize,
}

impl ListCache {
    /// Appends the response to `read` if that is cheap: the list is short, or it is cached and has
    /// at most `max_bytes`. Returns the reply without its payload.
    pub(crate) fn append(
        &self,
        read: &LongRead,
        max_bytes: usize,
        out: &mut Vec<u8>,
    ) -> Option<Reply> {
        let version = read.version()?;
        let cached = self.entries.lock().messages.get(&version).cloned();
        let reply = without_payload(read);
        match cached {
            Some(message) if message.len() <= max_bytes => {
                self.hits.fetch_add(1, Relaxed);
                let start = out.len();
                jute::append_reply(out, &reply);
                out[start..][..LENGTH_PREFIX_BYTES]
                    .copy_from_slice(&message[..LENGTH_PREFIX_BYTES]);
                out.extend_from_slice(&message[out.len() - start..]);
            }
            None if read.names_fit(LARGE_RESPONSE_BYTES) => out.extend(self.encode(read, version)?),
            Some(_) | None => return None,
        }
        Some(reply)
    }

    /// Returns the encoded response to `read`, and the reply without its payload. The payload is
    /// dropped on this thread, because freeing thousands of names is slow too.
    pub(crate) fn response(&self, read: &LongRead) -> (Vec<u8>, Reply) {
        let mut message = Vec::new();
        if let Some(reply) = self.append(read, usize::MAX, &mut message) {
            return (message, reply);
        }
        let bare = without_payload(read);
        if let Some(message) = read.version().and_then(|it| self.encode(read, it)) {
            return (message, bare);
        }
        let reply = read.respond();
        let message = jute::encode_reply(&reply);
        let result = reply.result.and(bare.result);
        (message, Reply { result, ..bare })
    }

    fn encode(&self, read: &LongRead, version: ListVersion) -> Option<Vec<u8>> {
        let message = read.encode_children()?;
        self.misses.fetch_add(1, Relaxed);
        let copy = Bytes::copy_from_slice(&message);
        self.entries.lock().insert(version, copy);
        Some(message)
    }
}

impl Entries {
    fn insert(&mut self, version: ListVersion, message: Bytes) {
        // Another thread may have encoded the same list.
        if self.messages.contains_key(&version) {
            return;
        }
        let size = 2 * version.path.len() + message.len();
        self.bytes += size;
        while (self.order.len() >= MAX_ENTRIES || self.bytes > MAX_BYTES)
            && let Some((oldest, size)) = self.order.pop_front()
        {
            self.messages.remove(&oldest);
            self.bytes -= size;
        }
        self.order.push_back((version.clone(), size));
        self.messages.insert(version, message);
    }
}

fn without_payload(read: &LongRead) -> Reply {
    Reply {
        xid: read.xid,
        zxid: read.zxid,
        result: Ok(Response::Empty),
    }
}
