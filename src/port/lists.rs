//! The latest long lists of children, as they were sent: when one changes, all who watch it ask for it.
//!
//! Spec: `spec/6-server.md`, "Long answers". What it must never do: give a client other bytes than would be made for it.

use jute::{Reply, Response};
use service::LongRead;
use service::requests::long_read::ListVersion;
use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// So many are kept, with so many bytes together.
const COUNT: usize = 16;
const BYTES: usize = 16 << 20;
/// The bytes before a message that say how long it is.
const LENGTH: usize = 4;

/// Messages, the oldest first. Only the threads that make long answers use them.
#[derive(Default)]
pub(super) struct Lists(Mutex<VecDeque<(ListVersion, Vec<u8>)>>);

impl Lists {
    /// The message that answers a read; and the reply without its content, since to drop thousands of names takes time as well.
    pub(super) fn answer(&self, read: &LongRead) -> (Vec<u8>, Reply) {
        let (xid, zxid, version) = (read.xid, read.zxid, read.version());
        let result = Ok(Response::Empty);
        let bare = Reply { xid, zxid, result };
        if let Some(mut message) = version.as_ref().and_then(|version| self.find(version)) {
            let header = jute::encode_reply(&bare);
            message[LENGTH..header.len()].copy_from_slice(&header[LENGTH..]);
            return (message, bare);
        }
        if let Some((version, message)) = version.zip(read.encode_children()) {
            if message.len() <= BYTES {
                self.keep(version, message.clone());
            }
            return (message, bare);
        }
        let reply = read.answer();
        let message = jute::encode_reply(&reply);
        let result = reply.result.and(bare.result);
        (message, Reply { result, ..bare })
    }

    fn find(&self, version: &ListVersion) -> Option<Vec<u8>> {
        let kept = self.kept();
        let (_, message) = kept.iter().find(|(kept, _)| kept == version)?;
        Some(message.clone())
    }

    fn keep(&self, version: ListVersion, message: Vec<u8>) {
        let mut kept = self.kept();
        kept.push_back((version, message));
        while kept.len() > COUNT
            || kept.iter().map(|(_, message)| message.len()).sum::<usize>() > BYTES
        {
            kept.pop_front();
        }
    }

    fn kept(&self) -> MutexGuard<'_, VecDeque<(ListVersion, Vec<u8>)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
