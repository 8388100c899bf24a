//! Tracks whether large messages make progress in one direction.
//!
//! Another copy of a message that has already arrived is not progress. The actor repeats a message
//! until it has an effect, which may never happen.
//!
//! Spec: `spec/6-server.md`.

use super::wire::MessageInfo;
use std::time::Instant;

/// The last time at which new data of a large message arrived.
#[derive(Default)]
pub(super) struct Progress {
    at: Option<Instant>,
    /// The last message that arrived completely.
    complete: Option<MessageInfo>,
}

impl Progress {
    /// Records that a missing fragment of this message has arrived.
    pub(super) fn on_part(&mut self, now: Instant, info: MessageInfo) {
        if self.complete != Some(info) {
            self.at = Some(now);
        }
    }

    /// Records that this message has arrived completely.
    pub(super) fn on_complete(&mut self, info: MessageInfo) {
        self.complete = Some(info);
    }

    /// Returns the last time at which new data arrived.
    pub(super) fn at(&self) -> Option<Instant> {
        self.at
    }
}
