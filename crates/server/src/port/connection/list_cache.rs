//! A cache of recently encoded child lists.
//!
//! When a list changes, all clients that watch it request it again. A cache hit produces exactly
//! the bytes that encoding the list again would produce. A very long list is neither cached nor
//! built as a whole.
//!
//! Spec: `spec/server/clients.md`.

use crate::port::scheduler::LARGE_RESPONSE_BYTES;
use crate::port::stats::LENGTH_PREFIX_BYTES;
use bytes::Bytes;
use foldhash::HashMap;
use keepright_data::jute;
use keepright_data::jute::{Reply, Response};
use keepright_data::znode::ErrorCode;
use keepright_service::LongRead;
use keepright_service::requests::long_read::{ListParts, ListVersion};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The maximum number of cached lists.
const MAX_ENTRIES: usize = 1024;
/// The maximum total size of the cached lists and their paths, on a server with much memory.
const MAX_BYTES: usize = 16 << 20;
/// A list is built as a whole only up to this multiple of the memory that was reserved for it.
const MAX_BYTES_PER_ESTIMATE: usize = 4;

/// The body of a deferred response.
pub(crate) enum Built {
    Whole(Vec<u8>),
    /// A list that must be encoded in parts.
    Parts(ListParts),
}

/// Encoded responses, which all threads share.
pub(crate) struct ListCache {
    max_bytes: usize,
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
    /// Creates a cache that is no larger than the memory for responses.
    pub(crate) fn new(response_bytes: usize) -> Self {
        Self {
            max_bytes: MAX_BYTES.min(response_bytes),
            entries: Mutex::default(),
            hits: AtomicU64::new(0),
            misses: AtomicU64::new(0),
        }
    }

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
    pub(crate) fn response(&self, read: Box<LongRead>) -> (Built, Reply) {
        let mut message = Vec::new();
        if let Some(reply) = self.append(&read, usize::MAX, &mut message) {
            return (Built::Whole(message), reply);
        }
        let mut bare = without_payload(&read);
        let reserved = (MAX_BYTES_PER_ESTIMATE * read.size()).max(LARGE_RESPONSE_BYTES);
        match read.measure_names() {
            // The length of a message is a signed 32-bit number.
            Some((_, bytes)) if bytes > i32::MAX as usize - LARGE_RESPONSE_BYTES => {
                bare.result = Err(ErrorCode::MarshallingError);
                return (Built::Whole(jute::encode_reply(&bare)), bare);
            }
            Some(measured @ (_, bytes)) if bytes > reserved.min(self.max_bytes) => {
                self.misses.fetch_add(1, Relaxed);
                return (Built::Parts(ListParts::new(read, measured)), bare);
            }
            Some(_) | None => {}
        }
        if let Some(message) = read.version().and_then(|it| self.encode(&read, it)) {
            return (Built::Whole(message), bare);
        }
        let reply = read.respond();
        let message = jute::encode_reply(&reply);
        let result = reply.result.and(bare.result);
        (Built::Whole(message), Reply { result, ..bare })
    }

    fn encode(&self, read: &LongRead, version: ListVersion) -> Option<Vec<u8>> {
        let message = read.encode_children()?;
        self.misses.fetch_add(1, Relaxed);
        let copy = Bytes::copy_from_slice(&message);
        self.entries.lock().insert(version, copy, self.max_bytes);
        Some(message)
    }
}

impl Entries {
    fn insert(&mut self, version: ListVersion, message: Bytes, max_bytes: usize) {
        // Another thread may have encoded the same list.
        if self.messages.contains_key(&version) {
            return;
        }
        let size = 2 * version.path.len() + message.len();
        self.bytes += size;
        while (self.order.len() >= MAX_ENTRIES || self.bytes > max_bytes)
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
