//! The data with which a learner [catches up](crate::catch_up): its unsaved transactions, its gap
//! and its pending request.
//!
//! Spec: `spec/4-broadcast.md`.

use crate::config::FlowControl;
use crate::message::Fetch;
use history::{Entry, Payload};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use types::{Epoch, ServerId, Zxid};

/// The shortest timeout of a request, in ticks.
const MIN_TIMEOUT_TICKS: u32 = 4;
/// The timeout of a request before any round trip has been measured, in ticks.
const FIRST_TIMEOUT_TICKS: u32 = 40;
/// The time limit for a whole response, as a multiple of the timeout between its transactions. The
/// leader also resends transactions on heartbeats, so some arrive even if the request was lost.
const RESPONSE_TIMEOUTS: u32 = 4;
/// After a timeout, the window grows by the smallest window divided by this number. If it doubled
/// again, the queue that overflowed would overflow on every second response.
const WINDOW_STEPS: usize = 16;

/// A learner's record of the transactions in flight from the leader to its disk. It stays empty
/// without [`FlowControl`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Inflow<T> {
    /// The transactions and snapshots that are not durable yet, each with its size in bytes.
    pub(crate) unsaved: VecDeque<(Zxid, usize)>,
    /// The sum of those sizes.
    pub(crate) unsaved_bytes: usize,
    /// The estimated round-trip time of a request, in ticks.
    round_trip: Option<u32>,
    pub(crate) gap: Option<Box<Gap<T>>>,
}

/// The transactions that a learner knows about but has not appended yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Gap<T> {
    /// The leader and the epoch from which the transactions come.
    pub(crate) source: (ServerId, Epoch),
    /// The transactions that arrived early, keyed by the zxid that precedes each.
    pub(crate) early: BTreeMap<Zxid, Entry<T>>,
    pub(crate) early_bytes: usize,
    /// The highest zxid that the leader has mentioned.
    pub(crate) known: Zxid,
    /// The value of `known` when the timer was last set.
    pub(crate) known_at_tick: Zxid,
    /// Transactions up to this zxid have been missing for a whole tick. Later ones may only have
    /// been overtaken, so the learner does not request them yet.
    pub(crate) overdue: Zxid,
    /// The highest commit point that the leader has reported.
    pub(crate) committed: Zxid,
    /// The size of the next request, in bytes.
    pub(crate) window: usize,
    /// Whether a request has timed out since the gap was opened.
    pub(crate) has_overrun: bool,
    /// The ticks for which the learner waits for the next transaction of a response.
    pub(crate) timeout: u32,
    pub(crate) request: Option<Request>,
}

/// The information that a learner with a gap keeps from the messages of its leader.
#[derive(Debug)]
pub struct Early<'a, T> {
    /// The leader's epoch.
    pub epoch: Epoch,
    /// The transactions that arrived early, keyed by the zxid that precedes each.
    pub entries: &'a BTreeMap<Zxid, Entry<T>>,
    /// The highest commit point that the leader has reported.
    pub committed: Zxid,
}

/// A [`Fetch`] whose response is incomplete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Request {
    through: Zxid,
    /// The part of the window that has not arrived, in bytes.
    missing: usize,
    /// The ticks since the request was sent.
    age: u32,
    /// The ticks since the request was sent or a part of the response arrived.
    idle: u32,
    has_response: bool,
}

impl<T> Default for Inflow<T> {
    fn default() -> Self {
        Self {
            unsaved: VecDeque::new(),
            unsaved_bytes: 0,
            round_trip: None,
            gap: None,
        }
    }
}

impl<T> Inflow<T> {
    /// Returns whether the learner knows of transactions that it has not appended.
    pub fn has_gap(&self) -> bool {
        self.gap.is_some()
    }

    /// Returns the information that waits for the gap to close, or `None` if there is no gap.
    pub fn early(&self) -> Option<Early<'_, T>> {
        self.gap.as_ref().map(|gap| Early {
            epoch: gap.source.1,
            entries: &gap.early,
            committed: gap.committed,
        })
    }

    /// Returns the timeout of a request that follows from the round-trip time, in ticks.
    pub(crate) fn timeout(&self, flow: FlowControl) -> u32 {
        let measured = self.round_trip.map(|ticks| 2 * ticks + MIN_TIMEOUT_TICKS);
        let ticks = measured.unwrap_or(FIRST_TIMEOUT_TICKS);
        ticks.min(flow.max_fetch_ticks)
    }

    /// Counts an appended transaction toward the response to the pending request.
    pub(crate) fn count_response(&mut self, flow: FlowControl, bytes: usize) {
        let Some(request) = self.gap.as_mut().and_then(|gap| gap.request.as_mut()) else {
            return;
        };
        if !std::mem::replace(&mut request.has_response, true) {
            // The estimate falls slowly, because a delayed proposal looks like a quick response.
            let decayed = self.round_trip.map_or(0, |ticks| ticks * 3 / 4);
            self.round_trip = Some(request.age.max(decayed));
        }
        request.missing = request.missing.saturating_sub(bytes);
        request.idle = 0;
        let timeout = self.timeout(flow);
        self.gap.iter_mut().for_each(|gap| gap.timeout = timeout);
    }
}

impl<T> Gap<T> {
    /// Keeps an early transaction. If the buffer is full, drops those with the highest zxids.
    pub(crate) fn keep<P: Payload<Txn = T>>(&mut self, after: Zxid, entry: Entry<T>, limit: usize) {
        self.early_bytes += P::weight(&entry.txn);
        if let Some(duplicate) = self.early.insert(after, entry) {
            self.early_bytes -= P::weight(&duplicate.txn);
        }
        while self.early_bytes > limit
            && let Some((_, dropped)) = self.early.pop_last()
        {
            self.early_bytes -= P::weight(&dropped.txn);
        }
    }

    /// Removes and returns the transaction that follows `last`, and drops all earlier ones.
    pub(crate) fn take_next<P: Payload<Txn = T>>(&mut self, last: Zxid) -> Option<Entry<T>> {
        loop {
            let first = self.early.first_entry().filter(|it| *it.key() <= last)?;
            let (after, entry) = first.remove_entry();
            self.early_bytes -= P::weight(&entry.txn);
            if after == last {
                return Some(entry);
            }
        }
    }

    /// Counts a tick, and abandons a request that has timed out.
    pub(crate) fn tick(&mut self, flow: FlowControl) {
        self.overdue = std::mem::replace(&mut self.known_at_tick, self.known);
        let Some(request) = &mut self.request else {
            return;
        };
        request.age += 1;
        request.idle += 1;
        if request.idle >= self.timeout || request.age >= RESPONSE_TIMEOUTS * self.timeout {
            self.request = None;
            self.has_overrun = true;
            self.window = (self.window / 2).max(flow.min_window_bytes);
            self.timeout = (2 * self.timeout).min(flow.max_fetch_ticks);
        }
    }

    /// Returns the request to send now for a history that ends at `last`, if one is due.
    pub(crate) fn next_request(&mut self, flow: FlowControl, last: Zxid) -> Option<Fetch> {
        let is_complete = |request: &mut Request| request.missing == 0 || last >= request.through;
        if self.request.take_if(is_complete).is_some() {
            let growth = if self.has_overrun {
                flow.min_window_bytes / WINDOW_STEPS
            } else {
                self.window
            };
            self.window = (self.window + growth).min(flow.max_window_bytes);
        }
        let through = self.early.keys().next().copied().unwrap_or(self.known);
        if self.request.is_some() || last >= through.min(self.overdue) {
            return None;
        }
        self.request = Some(Request {
            through,
            missing: self.window,
            age: 0,
            idle: 0,
            has_response: false,
        });
        Some(Fetch {
            epoch: self.source.1,
            after: last,
            through,
            window_bytes: self.window,
        })
    }
}
