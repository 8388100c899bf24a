//! The data with which a learner [catches up](crate::catch_up): its unsaved transactions, its gap
//! and its pending request.
//!
//! Spec: `spec/protocol/broadcast.md`.

use crate::config::FlowControl;
use crate::history::Payload;
use crate::message::{Commit, Fetch, Message};
use keepright_types::{Epoch, ServerId, Zxid};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// The shortest timeout of a request, in ticks.
const MIN_TIMEOUT_TICKS: u32 = 4;
/// The timeout of a request before any round trip has been measured, in ticks.
const FIRST_TIMEOUT_TICKS: u32 = 40;
/// The time within which more must arrive than a heartbeat repeats, as a multiple of the timeout
/// between two transactions. Those repetitions arrive even if the request was lost.
const RESPONSE_TIMEOUTS: u32 = 4;
/// The upper limit of that time, in ticks. After an outage, the timeout itself can be very long.
const MAX_RESPONSE_TICKS: u32 = 400;

/// A learner's record of the transactions in flight from the leader to its disk. It stays empty
/// without [`FlowControl`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound = "P: crate::Serializable")]
pub struct ReceiveWindow<P: Payload> {
    /// The transactions and snapshots that are not durable yet, each with its size in bytes.
    pub(crate) unsaved: VecDeque<(Zxid, usize)>,
    /// The sum of those sizes.
    pub(crate) unsaved_bytes: usize,
    /// The estimated round-trip time of a request, in ticks.
    round_trip: Option<u32>,
    pub(crate) gap: Option<Box<Gap<P>>>,
}

/// The transactions that a learner knows about but has not appended yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound = "P: crate::Serializable")]
pub(crate) struct Gap<P: Payload> {
    /// The leader and the epoch from which the transactions come.
    pub(crate) source: (ServerId, Epoch),
    /// The Propose and Inform messages that arrived early, keyed by the zxid that precedes each.
    pub(crate) early: BTreeMap<Zxid, Message<P>>,
    pub(crate) early_bytes: usize,
    /// The highest zxid that the leader has mentioned.
    pub(crate) known: Zxid,
    /// The value of `known` when the timer was last set.
    pub(crate) known_at_tick: Zxid,
    /// Transactions up to this zxid have been missing for a whole tick. Later ones may only have
    /// been overtaken, so the learner does not request them yet.
    pub(crate) overdue: Zxid,
    /// The highest Commit that arrived before its transactions.
    pub(crate) commit: Option<Commit>,
    /// The ticks for which the learner waits for the next transaction of a response.
    pub(crate) timeout: u32,
    pub(crate) request: Option<Request>,
}

/// The messages of its leader that a learner with a gap keeps, in order to handle them later.
#[derive(Debug)]
pub struct Early<'a, P: Payload> {
    /// The Propose and Inform messages that arrived early, keyed by the zxid that precedes each.
    pub proposals: &'a BTreeMap<Zxid, Message<P>>,
    /// The highest Commit that arrived before its transactions.
    pub commit: Option<Commit>,
}

/// A [`Fetch`] whose response is incomplete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Request {
    through: Zxid,
    /// The ticks since the request was sent, or since more had arrived than heartbeats repeat.
    age: u32,
    /// The bytes that have arrived in that time.
    received: usize,
    /// The ticks since the request was sent or a part of the response arrived.
    idle: u32,
    has_response: bool,
}

impl<P: Payload> Default for ReceiveWindow<P> {
    fn default() -> Self {
        Self {
            unsaved: VecDeque::new(),
            unsaved_bytes: 0,
            round_trip: None,
            gap: None,
        }
    }
}

impl<P: Payload> ReceiveWindow<P> {
    /// Returns whether the learner knows of transactions that it has not appended.
    pub fn has_gap(&self) -> bool {
        self.gap.is_some()
    }

    /// Returns the messages that wait for the gap to close, or `None` if there is no gap.
    pub fn early(&self) -> Option<Early<'_, P>> {
        self.gap.as_ref().map(|gap| Early {
            proposals: &gap.early,
            commit: gap.commit,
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
        request.received += bytes;
        if request.received > RESPONSE_TIMEOUTS as usize * flow.repeat_bytes {
            request.received = 0;
            request.age = 0;
        }
        request.idle = 0;
        let timeout = self.timeout(flow);
        self.gap.iter_mut().for_each(|gap| gap.timeout = timeout);
    }
}

impl<P: Payload> Gap<P> {
    /// Keeps a message whose transactions follow `after`, unless a longer one starts there. If the
    /// buffer is full, drops the messages with the highest zxids.
    pub(crate) fn keep(&mut self, after: Zxid, message: Message<P>, limit: usize) {
        let kept_bytes = self.early.get(&after).map_or(0, weight);
        if let Some(growth) = weight(&message).checked_sub(kept_bytes) {
            self.early_bytes += growth;
            self.early.insert(after, message);
        }
        while self.early_bytes > limit
            && let Some((_, dropped)) = self.early.pop_last()
        {
            self.early_bytes -= weight(&dropped);
        }
    }

    /// Removes the first message if it is no longer early for a history that ends at `last`.
    /// Returns it with its size in bytes.
    pub(crate) fn take_next(&mut self, last: Zxid) -> Option<(Message<P>, usize)> {
        let first = self.early.first_entry().filter(|it| *it.key() <= last)?;
        let message = first.remove();
        let bytes = weight(&message);
        self.early_bytes -= bytes;
        Some((message, bytes))
    }

    /// Counts a tick, and abandons a request that has timed out.
    pub(crate) fn tick(&mut self, flow: FlowControl) {
        self.overdue = std::mem::replace(&mut self.known_at_tick, self.known);
        let Some(request) = &mut self.request else {
            return;
        };
        request.age += 1;
        request.idle += 1;
        let max_age = (RESPONSE_TIMEOUTS * self.timeout).min(MAX_RESPONSE_TICKS);
        if request.idle >= self.timeout || request.age >= max_age {
            self.request = None;
            self.timeout = (2 * self.timeout).min(flow.max_fetch_ticks);
        }
    }

    /// Returns the request to send now for a history that ends at `last`, if one is due.
    pub(crate) fn next_request(&mut self, last: Zxid) -> Option<Fetch> {
        self.request.take_if(|request| last >= request.through);
        let through = self.early.keys().next().copied().unwrap_or(self.known);
        if self.request.is_some() || last >= through.min(self.overdue) {
            return None;
        }
        self.request = Some(Request {
            through,
            age: 0,
            received: 0,
            idle: 0,
            has_response: false,
        });
        Some(Fetch {
            epoch: self.source.1,
            after: last,
            through,
        })
    }
}

/// Returns the size of the transactions in a Propose or an Inform, in bytes.
fn weight<P: Payload>(message: &Message<P>) -> usize {
    let entries = message.proposal().map_or(&[][..], |it| &it.batch);
    entries.iter().map(|entry| P::weight(&entry.txn)).sum()
}
