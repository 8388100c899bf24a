//! A cache of recently encoded long child lists.
//!
//! When a list changes, all clients that watch it request it again. A cache hit produces exactly
//! the bytes that encoding the list again would produce.
//!
//! Spec: `spec/server/server.md`.

use super::stats::LENGTH_PREFIX_BYTES;
use jute::{Reply, Response};
use parking_lot::Mutex;
use service::LongRead;
use service::requests::long_read::ListVersion;
use std::collections::VecDeque;

/// The maximum number of cached lists.
const MAX_ENTRIES: usize = 16;
/// The maximum total size of the cached lists.
const MAX_BYTES: usize = 16 << 20;

/// Encoded responses, oldest first. Only the threads that build deferred responses use them.
#[derive(Default)]
pub(super) struct ListCache(Mutex<VecDeque<(ListVersion, Vec<u8>)>>);

impl ListCache {
    /// Returns the encoded response to `read`, and the reply without its payload. The payload is
    /// dropped on this thread, because freeing thousands of names is slow too.
    pub(super) fn response(&self, read: &LongRead) -> (Vec<u8>, Reply) {
        let xid = read.xid;
        let zxid = read.zxid;
        let version = read.version();
        let result = Ok(Response::Empty);
        let bare = Reply { xid, zxid, result };
        if let Some(mut message) = version.as_ref().and_then(|version| self.find(version)) {
            let header = jute::encode_reply(&bare);
            message[LENGTH_PREFIX_BYTES..header.len()]
                .copy_from_slice(&header[LENGTH_PREFIX_BYTES..]);
            return (message, bare);
        }
        if let Some((version, message)) = version.zip(read.encode_children()) {
            if message.len() <= MAX_BYTES {
                self.insert(version, message.clone());
            }
            return (message, bare);
        }
        let reply = read.respond();
        let message = jute::encode_reply(&reply);
        let result = reply.result.and(bare.result);
        (message, Reply { result, ..bare })
    }

    fn find(&self, version: &ListVersion) -> Option<Vec<u8>> {
        let entries = self.0.lock();
        let (_, message) = entries.iter().find(|(cached, _)| cached == version)?;
        Some(message.clone())
    }

    fn insert(&self, version: ListVersion, message: Vec<u8>) {
        let mut entries = self.0.lock();
        entries.push_back((version, message));
        let size = |(_, message): &(_, Vec<u8>)| message.len();
        while entries.len() > MAX_ENTRIES || entries.iter().map(size).sum::<usize>() > MAX_BYTES {
            entries.pop_front();
        }
    }
}
