//! The learner's side of flow control: gap repair, and a limit on data that waits for the disk.
//!
//! A learner appends only the transaction that directly follows its last one. With
//! [`FlowControl`], it keeps a transaction that arrives early, and asks the leader for the missing
//! range with [`Fetch`]. The request names a window in bytes. When the whole window has arrived,
//! the learner requests one twice as large. After a timeout it halves the window, which then grows
//! only in small steps. Missing transactions thus arrive as fast as the network allows.
//!
//! A learner whose disk is slow or hung accepts and requests nothing more once too much data is not
//! yet durable. Its memory stays bounded, and it fetches the rest when the disk has caught up.
//!
//! The actor has no clock. While a gap is open, it counts the ticks of [`Timer::Fetch`].
//!
//! Spec: `spec/4-broadcast.md`. Departs from ZooKeeper: D136 in `spec/deviations.toml`.

use crate::actor::{FlowControl, Timer, Zab};
use crate::message::{Fetch, Message};
use crate::outcome::{Ignored, StepOutcome};
use crate::state::State;
use crate::step::Step;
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
    unsaved: VecDeque<(Zxid, usize)>,
    /// The sum of those sizes.
    unsaved_bytes: usize,
    /// The estimated round-trip time of a request, in ticks.
    round_trip: Option<u32>,
    gap: Option<Box<Gap<T>>>,
}

/// The transactions that a learner knows about but has not appended yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Gap<T> {
    /// The leader and the epoch from which the transactions come.
    source: (ServerId, Epoch),
    /// The transactions that arrived early, keyed by the zxid that precedes each.
    early: BTreeMap<Zxid, Entry<T>>,
    early_bytes: usize,
    /// The highest zxid that the leader has mentioned.
    known: Zxid,
    /// The value of `known` when the timer was last set.
    known_at_tick: Zxid,
    /// Transactions up to this zxid have been missing for a whole tick. Later ones may only have
    /// been overtaken, so the learner does not request them yet.
    overdue: Zxid,
    /// The highest commit point that the leader has reported.
    committed: Zxid,
    /// The size of the next request, in bytes.
    window: usize,
    /// Whether a request has timed out since the gap was opened.
    has_overrun: bool,
    /// The ticks for which the learner waits for the next transaction of a response.
    timeout: u32,
    request: Option<Request>,
}

/// A [`Fetch`] whose response is incomplete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Request {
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

    /// Returns the timeout of a request that follows from the round-trip time, in ticks.
    fn timeout(&self, flow: FlowControl) -> u32 {
        let measured = self.round_trip.map(|ticks| 2 * ticks + MIN_TIMEOUT_TICKS);
        let ticks = measured.unwrap_or(FIRST_TIMEOUT_TICKS);
        ticks.min(flow.max_fetch_ticks)
    }

    /// Counts an appended transaction toward the response to the pending request.
    fn count_response(&mut self, flow: FlowControl, bytes: usize) {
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
    fn keep<P: Payload<Txn = T>>(&mut self, after: Zxid, entry: Entry<T>, limit: usize) {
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
    fn take_next<P: Payload<Txn = T>>(&mut self, last: Zxid) -> Option<Entry<T>> {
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
    fn tick(&mut self, flow: FlowControl) {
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
    fn next_request(&mut self, flow: FlowControl, last: Zxid) -> Option<Fetch> {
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

impl<P: Payload> Zab<P> {
    /// Returns whether so much data waits for a learner's disk that the learner accepts no more.
    pub fn is_disk_behind(&self, state: &State<P>) -> bool {
        let flow = self.config.flow_control;
        flow.is_some_and(|flow| state.inflow.unsaved_bytes >= flow.unsaved_bytes)
    }
}

impl<P: Payload> Step<'_, '_, P> {
    pub(crate) fn is_disk_behind(&self) -> bool {
        self.zab.is_disk_behind(self.state)
    }

    /// Handles a transaction from the leader that the learner cannot append now. `committed` is the
    /// commit point that the message implies.
    pub(crate) fn postpone(
        &mut self,
        after: Zxid,
        entry: Entry<P::Txn>,
        committed: Zxid,
    ) -> StepOutcome {
        let Some(flow) = self.zab.config.flow_control else {
            return StepOutcome::Ignored(Ignored::Gap);
        };
        if entry.zxid <= after {
            return StepOutcome::Ignored(Ignored::Malformed);
        }
        let is_disk_behind = self.is_disk_behind();
        let gap = self.open_gap(flow, entry.zxid, committed);
        if is_disk_behind {
            return StepOutcome::Ignored(Ignored::DiskBehind);
        }
        gap.keep::<P>(after, entry, flow.early_bytes);
        self.repair_gap();
        StepOutcome::Handled
    }

    /// Handles a commit point beyond the end of the history, which reveals a gap.
    pub(crate) fn on_commit_beyond_history(&mut self, committed: Zxid) {
        if let Some(flow) = self.zab.config.flow_control {
            self.open_gap(flow, committed, committed);
        }
    }

    /// Appends and saves the next transaction from the leader, and then those that arrived early.
    pub(crate) fn log(&mut self, entry: Entry<P::Txn>) {
        self.append(entry);
        self.save();
        self.repair_gap();
    }

    /// Handles a snapshot that has replaced the history of a synchronized learner.
    pub(crate) fn on_snapshot_received(&mut self) {
        if self.zab.config.flow_control.is_none() {
            return;
        }
        let snapshot = self.state.storage.history.snapshot();
        self.record_unsaved(snapshot.zxid, P::snapshot_weight(&snapshot.state));
        if let Some(gap) = &mut self.state.to_mut().inflow.gap {
            gap.request = None; // The snapshot is the response.
        }
        self.repair_gap();
    }

    /// Forgets the transactions that have become durable, and resumes the repair of a gap that
    /// waited for the disk.
    pub(crate) fn release_unsaved(&mut self) {
        let was_disk_behind = self.is_disk_behind();
        let state = self.state.to_mut();
        let inflow = &mut state.inflow;
        // A later leader may have truncated the history, so the zxid alone does not decide.
        while let Some(&(zxid, bytes)) = inflow.unsaved.front()
            && (zxid <= state.durable.last_zxid || state.pending.is_empty())
        {
            inflow.unsaved.pop_front();
            inflow.unsaved_bytes -= bytes;
        }
        if was_disk_behind && inflow.has_gap() && !self.is_disk_behind() {
            self.set_timer(Timer::Fetch);
        }
    }

    /// Counts a tick of an open gap, and requests the missing transactions if that is due.
    pub(crate) fn on_fetch_timeout(&mut self) -> StepOutcome {
        self.drop_stale_gap();
        let flow = self.zab.config.flow_control;
        let (Some(flow), true) = (flow, self.state.inflow.has_gap()) else {
            return StepOutcome::Ignored(Ignored::Obsolete);
        };
        if !self.is_disk_behind() {
            self.set_timer(Timer::Fetch);
            self.gap_mut().tick(flow);
            self.repair_gap();
        }
        StepOutcome::Handled
    }

    /// Records that the leader has the transactions up to `known`, and has committed those up to
    /// `committed`. The learner must be synchronized.
    fn open_gap(&mut self, flow: FlowControl, known: Zxid, committed: Zxid) -> &mut Gap<P::Txn> {
        self.drop_stale_gap();
        if !self.state.inflow.has_gap() {
            self.set_timer(Timer::Fetch);
            let gap = Gap {
                source: (self.follower().leader, self.state.storage.current_epoch),
                early: BTreeMap::new(),
                early_bytes: 0,
                known,
                known_at_tick: known,
                overdue: Zxid::ZERO,
                committed,
                window: flow.min_window_bytes,
                has_overrun: false,
                timeout: self.state.inflow.timeout(flow),
                request: None,
            };
            self.state.to_mut().inflow.gap = Some(Box::new(gap));
        }
        let gap = self.gap_mut();
        gap.known = gap.known.max(known);
        gap.committed = gap.committed.max(committed);
        gap
    }

    /// Appends the early transactions that now continue the history, and delivers those that are
    /// committed. Then closes the gap, or requests the next missing range if that is due.
    fn repair_gap(&mut self) {
        self.drop_stale_gap();
        let flow = self.zab.config.flow_control;
        let (Some(flow), true) = (flow, self.state.inflow.has_gap()) else {
            return;
        };
        self.append_early(flow);
        let last = self.state.storage.history.last_zxid();
        let committed = self.gap_mut().committed.min(last);
        if committed > self.state.committed {
            self.state.to_mut().committed = committed;
            self.begin_serving();
        }
        if last >= self.gap_mut().known {
            self.state.to_mut().inflow.gap = None;
            self.out.cancel_timer(Timer::Fetch);
        } else if !self.is_disk_behind()
            && let Some(fetch) = self.gap_mut().next_request(flow, last)
        {
            self.send(self.follower().leader, Message::Fetch(fetch));
        }
    }

    /// Appends and saves at most one window of early transactions, which bounds the work of a step.
    /// The next message or tick continues.
    fn append_early(&mut self, flow: FlowControl) {
        let before = self.state.storage.history.last_zxid();
        let (mut last, mut bytes) = (before, 0);
        while bytes < flow.max_window_bytes
            && !self.is_disk_behind()
            && let Some(entry) = self.gap_mut().take_next::<P>(last)
        {
            last = entry.zxid;
            bytes += P::weight(&entry.txn);
            self.append(entry);
        }
        if last > before {
            self.save();
        }
    }

    fn append(&mut self, Entry { zxid, txn }: Entry<P::Txn>) {
        if let Some(flow) = self.zab.config.flow_control {
            let bytes = P::weight(&txn);
            self.record_unsaved(zxid, bytes);
            self.state.to_mut().inflow.count_response(flow, bytes);
        }
        self.storage_mut().history.append(zxid, txn);
    }

    fn record_unsaved(&mut self, zxid: Zxid, bytes: usize) {
        let inflow = &mut self.state.to_mut().inflow;
        inflow.unsaved.push_back((zxid, bytes));
        inflow.unsaved_bytes += bytes;
    }

    /// Drops the gap if it belongs to an earlier leader or epoch. Its transactions may since have
    /// been discarded by the ensemble.
    fn drop_stale_gap(&mut self) {
        if let Some(gap) = &self.state.inflow.gap
            && !self.is_synchronized(gap.source.0, gap.source.1)
        {
            self.state.to_mut().inflow.gap = None;
        }
    }

    fn gap_mut(&mut self) -> &mut Gap<P::Txn> {
        let gap = self.state.to_mut().inflow.gap.as_mut();
        gap.expect("a gap must be open")
    }
}
