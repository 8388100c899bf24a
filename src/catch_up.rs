//! The learner's side of flow control: gap repair, and a limit on data that waits for the disk.
//!
//! A learner appends only the transaction that directly follows its last one. With
//! [`FlowControl`], it keeps a message that arrives early, and asks the leader for the missing
//! range with [`Fetch`](crate::Fetch). The leader then sends more of that range with each Ack, so
//! one request is enough. The learner repeats it only if nothing arrives.
//!
//! This module never changes the history or the commit point. It passes the early messages
//! unchanged to the handlers of [`broadcast`](crate::broadcast), as if the network had delayed or
//! duplicated them.
//!
//! A learner whose disk is slow or hung accepts and requests nothing more once too much data is not
//! yet durable. Its memory stays bounded, and it fetches the rest when the disk has caught up.
//!
//! The actor has no clock. While a gap is open, it counts the ticks of [`Timer::Fetch`].
//!
//! Spec: `spec/protocol/broadcast.md`. Departs from ZooKeeper: D136 in `spec/deviations.toml`.

use crate::actor::{Timer, Zab};
use crate::config::FlowControl;
use crate::handler::LearnerHandler;
use crate::history::{Entry, Payload};
use crate::message::{Commit, Message};
use crate::outcome::{Ignored, StepOutcome};
use crate::receive_window::Gap;
use crate::state::State;
use crate::step::Step;
use keepright_types::{ServerId, Zxid};
use std::collections::BTreeMap;

impl<P: Payload> Zab<P> {
    /// Returns whether so much data waits for a learner's disk that the learner accepts no more.
    pub fn is_disk_behind(&self, state: &State<P>) -> bool {
        let flow = self.config.flow_control;
        flow.is_some_and(|flow| state.receive_window.unsaved_bytes >= flow.unsaved_bytes)
    }
}

impl<P: Payload> LearnerHandler<'_, '_, '_, P> {
    /// Handles a Propose or an Inform whose transactions the learner cannot append now.
    pub(crate) fn postpone(&mut self, message: Message<P>) -> StepOutcome {
        let (Some(flow), Some(proposal)) = (self.zab.config.flow_control, message.proposal())
        else {
            return StepOutcome::Ignored(Ignored::Gap);
        };
        let is_disk_behind = self.is_disk_behind();
        // A batch that spans the end of the history without continuing it will never fit.
        let may_fit = is_disk_behind || proposal.after > self.state.storage.history.last_zxid();
        if !may_fit || proposal.batch[0].zxid <= proposal.after {
            return StepOutcome::Ignored(Ignored::Malformed);
        }
        let gap = self.open_gap(flow, proposal.batch.last_zxid());
        if is_disk_behind {
            gap.request = None; // The leader will not send this part of its response again.
            return StepOutcome::Ignored(Ignored::DiskBehind);
        }
        gap.keep(proposal.after, message, flow.early_bytes);
        StepOutcome::Handled
    }

    /// Handles a commit point beyond the end of the history, which reveals a gap.
    pub(crate) fn on_commit_beyond_history(&mut self, commit: Commit) {
        if let Some(flow) = self.zab.config.flow_control {
            let gap = self.open_gap(flow, commit.zxid);
            if gap.commit.is_none_or(|kept| kept.zxid < commit.zxid) {
                gap.commit = Some(commit);
            }
        }
    }

    /// Counts a transaction that the learner appends as unsaved, and as a part of the response to
    /// its request.
    pub(crate) fn record_received(&mut self, entry: &Entry<P::Txn>) {
        if let Some(flow) = self.zab.config.flow_control {
            let bytes = P::weight(&entry.txn);
            self.record_unsaved(entry.zxid, bytes);
            self.receive_window_mut().count_response(flow, bytes);
        }
    }

    /// Handles a snapshot that has replaced the history of a synchronized learner.
    pub(crate) fn on_snapshot_received(&mut self) {
        if self.zab.config.flow_control.is_none() {
            return;
        }
        let snapshot = self.state.storage.history.snapshot();
        self.record_unsaved(snapshot.zxid, P::snapshot_weight(&snapshot.state));
        if let Some(gap) = &mut self.receive_window_mut().gap {
            gap.request = None; // The snapshot is the response.
        }
    }

    /// Records that the leader has the transactions up to `known`. The learner must be
    /// synchronized.
    fn open_gap(&mut self, flow: FlowControl, known: Zxid) -> &mut Gap<P> {
        let source = (self.follower().leader, self.state.storage.current_epoch);
        let open = self
            .receive_window_mut()
            .gap
            .take()
            .filter(|it| it.source == source);
        let gap = open.unwrap_or_else(|| {
            self.set_timer(Timer::Fetch);
            Box::new(Gap {
                source,
                early: BTreeMap::new(),
                early_bytes: 0,
                known,
                known_at_tick: known,
                overdue: Zxid::ZERO,
                commit: None,
                timeout: self.state.receive_window.timeout(flow),
                request: None,
            })
        });
        let gap = self.receive_window_mut().gap.insert(gap);
        gap.known = gap.known.max(known);
        gap
    }

    fn record_unsaved(&mut self, zxid: Zxid, bytes: usize) {
        let receive_window = self.receive_window_mut();
        receive_window.unsaved.push_back((zxid, bytes));
        receive_window.unsaved_bytes += bytes;
    }
}

/// The repair of a gap. Unsaved data and a gap can outlast the role of learner.
impl<P: Payload> Step<'_, '_, P> {
    /// Forgets the transactions that have become durable, and resumes the repair of a gap that
    /// waited for the disk.
    pub(crate) fn release_unsaved(&mut self) {
        let was_disk_behind = self.is_disk_behind();
        let state = self.state.to_mut();
        let receive_window = &mut state.receive_window;
        // A later leader may have truncated the history, so the zxid alone does not decide.
        while let Some(&(zxid, bytes)) = receive_window.unsaved.front()
            && (zxid <= state.durable.last_zxid || state.pending.is_empty())
        {
            receive_window.unsaved.pop_front();
            receive_window.unsaved_bytes -= bytes;
        }
        if was_disk_behind && receive_window.has_gap() && !self.is_disk_behind() {
            self.set_timer(Timer::Fetch);
        }
    }

    /// Counts a tick of an open gap, and requests the missing transactions if that is due.
    pub(crate) fn on_fetch_timeout(&mut self) -> StepOutcome {
        self.drop_stale_gap();
        let flow = self.zab.config.flow_control;
        let (Some(flow), true) = (flow, self.state.receive_window.has_gap()) else {
            return StepOutcome::Ignored(Ignored::Obsolete);
        };
        if !self.is_disk_behind() {
            self.set_timer(Timer::Fetch);
            self.gap_mut().tick(flow);
            self.repair_gap();
        }
        StepOutcome::Handled
    }

    /// Handles the messages that are no longer early. Then closes the gap, or requests the next
    /// missing range if that is due.
    pub(crate) fn repair_gap(&mut self) {
        self.drop_stale_gap();
        let flow = self.zab.config.flow_control;
        let (Some(flow), true) = (flow, self.state.receive_window.has_gap()) else {
            return;
        };
        let (leader, _) = self.gap_mut().source;
        self.redeliver(leader, flow);
        let last = self.state.storage.history.last_zxid();
        if last >= self.gap_mut().known {
            self.state.to_mut().receive_window.gap = None;
            self.out.cancel_timer(Timer::Fetch);
        } else if !self.is_disk_behind()
            && let Some(fetch) = self.gap_mut().next_request(last)
        {
            self.send(leader, Message::Fetch(fetch));
        }
    }

    /// Passes at most one window of early proposals to their handlers, which bounds the work of a
    /// step, and then the early Commit. The next message or tick continues.
    fn redeliver(&mut self, leader: ServerId, flow: FlowControl) {
        let mut last = self.state.storage.history.last_zxid();
        let mut count = 0;
        let mut total_bytes = 0;
        while count < self.zab.config.repeat_window
            && total_bytes < flow.window_bytes
            && !self.is_disk_behind()
            && let Some((message, bytes)) = self.gap_mut().take_next(last)
        {
            if self.on_peer_message(leader, message) == StepOutcome::Handled {
                count += 1;
                total_bytes += bytes;
            }
            last = self.state.storage.history.last_zxid();
        }
        // A Commit also shows that the leader is alive. If it were repeated on every tick, the
        // learner would never detect the leader's failure.
        if let Some(commit) = self.gap_mut().commit
            && commit.zxid.min(last) > self.state.committed
        {
            let _ = self.on_peer_message(leader, Message::Commit(commit));
        }
    }

    pub(crate) fn is_disk_behind(&self) -> bool {
        self.zab.is_disk_behind(self.state)
    }

    /// Drops the gap if it belongs to an earlier leader or epoch. Its transactions may since have
    /// been discarded by the ensemble.
    fn drop_stale_gap(&mut self) {
        if let Some(gap) = &self.state.receive_window.gap
            && !self.is_synchronized(gap.source.0, gap.source.1)
        {
            self.state.to_mut().receive_window.gap = None;
        }
    }

    fn gap_mut(&mut self) -> &mut Gap<P> {
        let gap = self.state.to_mut().receive_window.gap.as_mut();
        gap.expect("a gap must be open")
    }
}
