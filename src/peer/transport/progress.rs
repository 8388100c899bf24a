//! Whether large messages get on, in one direction.
//!
//! Spec: `spec/6-server.md`, "Patience". What it must never do: take for progress what only comes again. The actor repeats itself until something comes of
//! it, which may be never.

use super::wire::Whole;
use std::time::Instant;

/// When something of a large message has arrived last.
#[derive(Default)]
pub(super) struct Progress {
    at: Option<Instant>,
    /// The last message that has arrived in full.
    complete: Option<Whole>,
}

impl Progress {
    /// A part of this message has arrived that was missing.
    pub(super) fn on_part(&mut self, now: Instant, whole: Whole) {
        if self.complete != Some(whole) {
            self.at = Some(now);
        }
    }

    /// All of it has arrived.
    pub(super) fn on_whole(&mut self, whole: Whole) {
        self.complete = Some(whole);
    }

    /// When something of a message has arrived that had not arrived before.
    pub(super) fn at(&self) -> Option<Instant> {
        self.at
    }
}
