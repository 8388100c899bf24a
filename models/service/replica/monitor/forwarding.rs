//! The rules for both ends of a stream of forwarded writes.

use super::transition::{Transition, Verdict};
use crate::replica::actor::{Output, WRITE_BYTES};
use crate::replica::violation::FORWARDING;
use service::replica::Timer;
use service::requests::forward::{Forward, StreamId};
use service::{Input, PeerMsg};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use types::{Epoch, ServerId};

/// The number of duplicate acknowledgements that indicates a loss.
const DUPLICATE_ACKS: u8 = 3;
/// The shortest duration of the retransmission timer.
const MIN_TIMEOUT: Duration = Duration::from_millis(5);
/// The longest duration of the retransmission timer.
const MAX_TIMEOUT: Duration = Duration::from_secs(1);

/// The writes that a learner has sent on its current stream.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Origin {
    /// The learner's current epoch when the stream began.
    began: Epoch,
    /// The duration of the retransmission timer, unless a write was acknowledged since its start.
    timeout: Option<Duration>,
    /// The number of writes that the leader has acknowledged.
    accepted: u64,
    /// The sizes of the later writes that were sent, in bytes.
    in_flight: Vec<usize>,
    /// The number of acknowledgements without progress since the last one with progress.
    duplicates: u8,
    /// The writes up to this number were in flight when a loss was last detected.
    lost_through: u64,
    /// Whether the link to the leader has been congested, which hides the detection of a loss.
    was_congested: bool,
}

impl Origin {
    /// Checks the window, and the times at which a learner retransmits.
    pub fn check(&mut self, t: &Transition<'_>) -> Verdict {
        if t.changes_period() {
            *self = Self::default();
            if t.after.service().forwarded_in_flight().is_some() {
                self.began = t.plain.storage().current_epoch;
            }
        }
        let id = t.id;
        let limits = t.config().forwarding;
        let Some((stream, first, _)) = t.after.service().forwarded_in_flight() else {
            return Ok(());
        };
        let leader = t.after.service().leader(id);
        let is_congested = leader.is_some_and(|leader| t.plain.congested.contains(leader));
        self.was_congested |= is_congested;
        let (may_resend, must_resend) = self.on_input(t, stream);
        ensure!(
            FORWARDING,
            first == self.accepted + 1,
            "server {id} considers {} writes of stream {} accepted, but its leader has accepted {}",
            first - 1,
            stream.period,
            self.accepted
        );
        let mut resent = None;
        for (to, message) in t.sent() {
            let PeerMsg::Forward(forward) = message else {
                continue;
            };
            let sizes = forward.writes.iter().map(|it| it.write.weight());
            let next = first + self.in_flight.len() as u64;
            ensure!(
                FORWARDING,
                (Some(to), forward.stream, forward.began) == (leader, stream, self.began)
                    && [first, next].contains(&forward.first),
                "server {id} sends {message} to server {to}, but must send write {next} of \
                 its current stream to its leader"
            );
            if forward.first == next {
                self.in_flight.extend(sizes);
            } else {
                resent = Some(forward.writes.len());
            }
        }
        let count = self.in_flight.len();
        let waiting = t.after.service().unaccepted();
        let fitting = |limit: usize, bytes| fitting(&self.in_flight, limit, bytes);
        ensure!(
            FORWARDING,
            fitting(limits.window_writes as usize, limits.window_bytes) == count,
            "server {id} has {count} writes in flight, which exceeds its window"
        );
        let bytes = self.in_flight.iter().sum::<usize>() + WRITE_BYTES;
        let is_full =
            count as u64 == limits.window_writes || count > 0 && bytes > limits.window_bytes;
        ensure!(
            FORWARDING,
            waiting == count || is_full,
            "server {id} holds back a write, although only {count} are in flight"
        );
        let burst = fitting(limits.burst_writes, limits.burst_bytes);
        match resent {
            None => ensure!(
                FORWARDING,
                !must_resend || is_congested,
                "server {id} does not retransmit write {first}, which counts as lost"
            ),
            Some(resent) => ensure!(
                FORWARDING,
                may_resend && !is_congested && (1..=burst).contains(&resent),
                "server {id} retransmits {resent} writes from {first} on, which are too many, \
                 probably still in transit, or behind other data"
            ),
        }
        if resent.is_some() && self.lost_through <= self.accepted {
            self.lost_through = self.accepted + count as u64;
        }
        self.check_timer(t, resent.is_some())
    }

    /// Checks that the timer runs while writes are in flight, and that it backs off while the
    /// leader does not respond.
    fn check_timer(&mut self, t: &Transition<'_>, has_resent: bool) -> Verdict {
        let set = t.outputs.iter().find_map(|output| match output {
            Output::SetTimer(Timer::Retransmit, range) => Some(range.start),
            _ => None,
        });
        let id = t.id;
        let is_due = *t.input == Input::Timeout(Timer::Retransmit);
        if self.in_flight.is_empty() {
            self.timeout = None;
        } else if let Some(timeout) = set {
            let previous = self
                .timeout
                .replace(timeout)
                .filter(|_| is_due && has_resent);
            let least = previous.map_or(MIN_TIMEOUT, |it| MAX_TIMEOUT.min(2 * it));
            ensure!(
                FORWARDING,
                (least..=MAX_TIMEOUT).contains(&timeout),
                "server {id} retransmits after {timeout:?}, and not after {least:?} to \
                 {MAX_TIMEOUT:?}"
            );
        } else {
            ensure!(
                FORWARDING,
                !is_due && t.before.service().unaccepted() > 0,
                "server {id} has writes in flight, but does not set its retransmission timer"
            );
        }
        Ok(())
    }

    /// Updates the ghost state. Returns whether the input allows a retransmission, and whether it
    /// requires one.
    fn on_input(&mut self, t: &Transition<'_>, current: StreamId) -> (bool, bool) {
        if *t.input == Input::Timeout(Timer::Retransmit) {
            let is_stuck = self.timeout.is_some();
            if is_stuck {
                self.lost_through = self.accepted + self.in_flight.len() as u64;
            }
            return (is_stuck, is_stuck);
        }
        let Input::Peer(_, PeerMsg::Accepted { stream, through }) = t.input else {
            return (false, false);
        };
        let is_current = *stream == current && t.leader_message().is_some();
        let new = through.saturating_sub(self.accepted) as usize;
        let new = if is_current {
            new.min(self.in_flight.len())
        } else {
            0
        };
        self.in_flight.drain(..new);
        self.accepted += new as u64;
        let is_lost = self.accepted < self.lost_through;
        if new > 0 {
            (self.timeout, self.duplicates) = (None, 0);
            return (
                is_lost || self.was_congested,
                is_lost && !self.was_congested,
            );
        }
        if self.in_flight.is_empty() || self.duplicates > DUPLICATE_ACKS {
            return (self.was_congested, false);
        }
        // The first acknowledgement after a pause need not count as a duplicate.
        self.duplicates += 1;
        let may = self.duplicates >= DUPLICATE_ACKS || self.duplicates == 1 && is_lost;
        let must = self.duplicates > DUPLICATE_ACKS && !is_lost && !self.was_congested;
        (may || self.was_congested, must)
    }
}

/// Returns how many of the first `sizes` fit in both limits. The first always fits.
fn fitting(sizes: &[usize], max_count: usize, max_bytes: usize) -> usize {
    let fits = |count: &usize| *count == 1 || sizes[..*count].iter().sum::<usize>() <= max_bytes;
    (1..=sizes.len().min(max_count)).take_while(fits).count()
}

/// The streams that a leader has seen.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Streams {
    /// The epoch in which the server began to lead.
    began: Epoch,
    /// The streams of each origin in the order of their arrival, and the numbers of the writes that
    /// have arrived on the last one.
    origins: BTreeMap<ServerId, (Vec<StreamId>, BTreeSet<u64>)>,
    /// The acknowledgements that are not sent yet.
    held: BTreeMap<ServerId, PeerMsg>,
}

impl Streams {
    /// Checks that a leader responds correctly to each Forward, at the latest when
    /// [`Timer::Accept`] fires.
    pub fn check(&mut self, t: &Transition<'_>) -> Verdict {
        let id = t.id;
        let mut expected = Vec::new();
        match t.input {
            Input::Peer(origin, PeerMsg::Forward(forward)) if t.leads(t.before) => {
                let response = self.response(*origin, forward);
                let is_first = self.held.is_empty();
                // A duplicate shows the origin that a write is missing, so it must not be merged.
                let is_held = matches!(response, PeerMsg::Accepted { .. })
                    && self.held.insert(*origin, response.clone()).as_ref() != Some(&response);
                let sets_timer = Output::SetTimer(Timer::Accept, Duration::ZERO..Duration::ZERO);
                ensure!(
                    FORWARDING,
                    !is_first || !is_held || t.outputs.contains(&sets_timer),
                    "server {id} holds back an acknowledgement, but sets no timer without delay"
                );
                expected.extend((!is_held).then_some((*origin, response)));
            }
            Input::Timeout(Timer::Accept) => expected.extend(std::mem::take(&mut self.held)),
            _ => {}
        }
        if t.changes_period() {
            let epoch = t.after.zab().storage().current_epoch;
            self.began = if t.leads(t.after) {
                epoch
            } else {
                Epoch::default()
            };
            self.origins.clear();
        }
        let responses = t.sent().filter(|(_, message)| {
            matches!(
                message,
                PeerMsg::Accepted { .. } | PeerMsg::StreamRejected { .. }
            )
        });
        let responses = Vec::from_iter(responses.map(|(to, message)| (to, message.clone())));
        let names = |all: &[(ServerId, PeerMsg)]| {
            let all = all.iter().map(|(to, it)| format!("{it} to server {to}"));
            format!("[{}]", Vec::from_iter(all).join(", "))
        };
        ensure!(
            FORWARDING,
            responses == expected,
            "server {id} sends {}, but must send {}",
            names(&responses),
            names(&expected)
        );
        Ok(())
    }

    fn response(&mut self, origin: ServerId, forward: &Forward) -> PeerMsg {
        let stream = forward.stream;
        let began = self.began;
        if forward.began < self.began {
            return PeerMsg::StreamRejected { stream, began };
        }
        let (seen, arrived) = self.origins.entry(origin).or_default();
        if seen.last() != Some(&stream) {
            let mut siblings = seen
                .iter()
                .filter(|it| it.incarnation == stream.incarnation);
            if siblings.any(|other| other.period >= stream.period) {
                return PeerMsg::StreamRejected { stream, began };
            }
            seen.push(stream);
            arrived.clear();
        }
        arrived.extend((forward.first..).take(forward.writes.len()));
        let through = (1..).take_while(|number| arrived.contains(number)).count() as u64;
        PeerMsg::Accepted { stream, through }
    }
}
