//! Sends fragmented messages, with congestion control and retransmission.
//!
//! A congestion window limits the fragments in flight. It grows with each acknowledgement and
//! halves on a loss.
//!
//! Networks reorder datagrams slightly. A fragment therefore counts as lost only when a fragment
//! sent more than three positions later is acknowledged, and its own acknowledgement is late by a
//! quarter of the round-trip time. Only that fragment is retransmitted. If no acknowledgement
//! arrives at all, the latest fragment is retransmitted as a probe.
//!
//! A message that makes no progress for [`STALL_TIMEOUT`] is abandoned. The actor will retransmit
//! whatever its peer still lacks.
//!
//! Spec: `spec/6-server.md`.

use super::progress::Progress;
use super::wire::{Ack, Fragment, MessageId, MessageInfo, checksum};
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};
use types::rtt::RttEstimator;

/// A message is abandoned after this time without progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum congestion window per peer.
const MAX_WINDOW_BYTES: u32 = 4 << 20;
/// A fragment may be overtaken by this many later ones before it counts as lost.
const REORDERING: u64 = 3;
/// After this many consecutive timeouts the path counts as down, and sending resumes with slow
/// start.
const TIMEOUTS_UNTIL_SLOW_START: u32 = 3;

/// The large messages that are queued or in flight to one peer.
#[derive(Default)]
pub(super) struct Outgoing {
    /// The length of a fragment, in bytes.
    chunk: u32,
    next_id: MessageId,
    messages: BTreeMap<MessageId, Message>,
    /// An index of the messages, for detecting duplicates.
    keys: BTreeMap<MessageKey, MessageId>,
    /// The messages that have fragments that were never sent, oldest first.
    unsent: VecDeque<MessageId>,
    queued: usize,
    /// The transmissions in sending order, from the oldest one that is neither acknowledged nor
    /// lost.
    in_flight: VecDeque<Sent>,
    /// The sequence number of the first entry in `in_flight`. Every transmission gets a new number.
    first_sequence: u64,
    /// The number of unacknowledged entries in `in_flight`.
    unacked: usize,
    /// The sequence number after that of the latest acknowledged transmission.
    newest: u64,
    lost: VecDeque<(MessageId, u32)>,
    window: Window,
    rtt: RttEstimator,
    /// The time of the last probe after a retransmission timeout.
    probed: Option<Instant>,
    progress: Progress,
    /// The number of abandoned messages.
    pub(super) dropped: u64,
}

/// A key that is equal for duplicate messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum MessageKey {
    /// The tag that the caller gave the message.
    Tag(u64),
    /// The length and the checksum of an untagged message.
    Content(usize, u32),
}

struct Message {
    bytes: Vec<u8>,
    checksum: u32,
    key: MessageKey,
    fragments: Vec<FragmentState>,
    missing: u32,
    /// All fragments below this index are acknowledged.
    base: u32,
    next: u32,
    progress: Instant,
}

impl Message {
    fn info(&self, chunk: u32) -> MessageInfo {
        MessageInfo {
            total: self.bytes.len() as u64,
            checksum: self.checksum,
            chunk,
        }
    }
}

/// The delivery state of a fragment.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FragmentState {
    /// Not acknowledged. The value is the sequence number of the last transmission, or 0 if there
    /// was none.
    Unacked(u64),
    Acked,
}

struct Sent {
    id: MessageId,
    index: u32,
    at: Instant,
    is_retransmission: bool,
    arrived: bool,
}

impl Outgoing {
    pub(super) fn new(chunk: usize, first_id: u64) -> Self {
        let chunk = chunk as u32;
        Self {
            chunk,
            next_id: MessageId(first_id),
            window: Window::new((MAX_WINDOW_BYTES / chunk).max(8)),
            ..Self::default()
        }
    }

    /// Queues a message, unless an identical one is already queued. The actor often repeats
    /// messages.
    pub(super) fn push(&mut self, now: Instant, tag: Option<u64>, bytes: Vec<u8>) {
        let checksum = checksum(&bytes);
        let key = match tag {
            Some(tag) => MessageKey::Tag(tag),
            None => MessageKey::Content(bytes.len(), checksum),
        };
        if let Some(known) = self.keys.get(&key)
            && self.messages[known].bytes == bytes
        {
            return;
        }
        let Ok(count) = u32::try_from(bytes.len().div_ceil(self.chunk as usize)) else {
            self.dropped += 1;
            return;
        };
        self.queued += bytes.len();
        let message = Message {
            bytes,
            checksum,
            key,
            fragments: vec![FragmentState::Unacked(0); count as usize],
            missing: count,
            base: 0,
            next: 0,
            progress: now,
        };
        self.keys.insert(key, self.next_id);
        self.messages.insert(self.next_id, message);
        self.unsent.push_back(self.next_id);
        self.next_id.0 = self.next_id.0.wrapping_add(1);
    }

    /// Returns the id of the next message.
    pub(super) fn next_id(&self) -> u64 {
        self.next_id.0
    }

    /// Returns the total size of the unacknowledged messages, in bytes.
    pub(super) fn queued(&self) -> usize {
        self.queued
    }

    /// Returns the last time at which new data was acknowledged.
    pub(super) fn progress(&self) -> Option<Instant> {
        self.progress.at()
    }

    /// Returns whether a message with this tag is queued or in flight.
    pub(super) fn is_in_flight(&self, tag: u64) -> bool {
        self.keys.contains_key(&MessageKey::Tag(tag))
    }

    /// Abandons all queued messages.
    pub(super) fn clear(&mut self) {
        self.dropped += self.messages.len() as u64;
        self.messages.clear();
        self.keys.clear();
        self.unsent.clear();
        self.lost.clear();
        self.first_sequence += self.in_flight.len() as u64;
        self.in_flight.clear();
        self.unacked = 0;
        self.queued = 0;
    }

    /// Returns whether [`Self::transmit`] has nothing to do.
    pub(super) fn is_idle(&self) -> bool {
        self.messages.is_empty() && self.in_flight.is_empty()
    }

    /// Emits as many fragments as the congestion window allows.
    pub(super) fn transmit(&mut self, now: Instant, mut emit: impl FnMut(&Fragment<'_>)) {
        let mut probes = self.check_time(now);
        while std::mem::take(&mut probes) || self.unacked < self.window.size() {
            let Some((id, index, is_retransmission)) = self.next_fragment() else {
                break;
            };
            let sequence = self.first_sequence + self.in_flight.len() as u64;
            let Some(message) = self.messages.get_mut(&id) else {
                continue;
            };
            message.fragments[index as usize] = FragmentState::Unacked(sequence);
            let start = index as usize * self.chunk as usize;
            let end = message.bytes.len().min(start + self.chunk as usize);
            emit(&Fragment {
                id,
                info: message.info(self.chunk),
                index,
                bytes: &message.bytes[start..end],
            });
            self.unacked += 1;
            self.in_flight.push_back(Sent {
                id,
                index,
                at: now,
                is_retransmission,
                arrived: false,
            });
        }
    }

    fn next_fragment(&mut self) -> Option<(MessageId, u32, bool)> {
        while let Some((id, index)) = self.lost.pop_front() {
            let message = self.messages.get(&id);
            if message
                .is_some_and(|message| message.fragments[index as usize] != FragmentState::Acked)
            {
                return Some((id, index, true));
            }
        }
        while let Some(id) = self.unsent.front() {
            if let Some(message) = self.messages.get_mut(id)
                && (message.next as usize) < message.fragments.len()
            {
                message.next += 1;
                return Some((*id, message.next - 1, false));
            }
            self.unsent.pop_front();
        }
        None
    }

    pub(super) fn on_ack(&mut self, now: Instant, ack: &Ack) {
        let Some(message) = self.messages.get_mut(&ack.id) else {
            return;
        };
        let before = message.missing;
        let end = message
            .next
            .min(ack.base.saturating_add(8 * ack.bits.len() as u32));
        for index in message.base..end {
            let state = &mut message.fragments[index as usize];
            let FragmentState::Unacked(sequence) = *state else {
                continue;
            };
            if !acknowledges(ack, index) {
                continue;
            }
            *state = FragmentState::Acked;
            message.missing -= 1;
            // A fragment that was declared lost and arrived late is no longer in flight.
            let Some(sent) = sequence
                .checked_sub(self.first_sequence)
                .and_then(|at| self.in_flight.get_mut(at as usize))
                .filter(|sent| sent.id == ack.id && sent.index == index && !sent.arrived)
            else {
                continue;
            };
            sent.arrived = true;
            self.unacked -= 1;
            self.window.on_ack();
            if !sent.is_retransmission {
                self.rtt.on_sample(now - sent.at);
            }
            self.newest = self.newest.max(sequence + 1);
        }
        message.base = message.base.max(ack.base.min(message.next));
        if message.missing < before {
            message.progress = now;
            self.rtt.on_progress();
            self.progress.on_part(now, message.info(self.chunk));
        }
        if message.missing == 0 {
            self.progress.on_complete(message.info(self.chunk));
            self.discard(now, ack.id);
        }
        self.find_losses(now);
    }

    /// Returns the time at which the oldest fragment in flight counts as lost, if a sufficiently
    /// later one has been acknowledged.
    fn lost_at(&self) -> Option<Instant> {
        let sent = self.in_flight.front()?;
        let is_overtaken = !sent.arrived && self.first_sequence + REORDERING + 1 < self.newest;
        is_overtaken.then(|| sent.at + self.rtt.late())
    }

    /// Declares the fragments lost that have been overtaken for long enough. Resolved entries are
    /// removed, so they are never scanned again.
    fn find_losses(&mut self, now: Instant) {
        let mut any = false;
        while let Some(sent) = self.in_flight.front() {
            if !sent.arrived && self.lost_at().is_none_or(|at| at > now) {
                break;
            }
            if !sent.arrived {
                any |= self.window.is_after_reduction(sent.at);
            }
            self.take_first();
        }
        if any {
            self.window.on_loss(now);
        }
    }

    /// Removes the oldest entry from `in_flight`, and marks it as lost unless it was acknowledged.
    fn take_first(&mut self) {
        let Some(sent) = self.in_flight.pop_front() else {
            return;
        };
        self.first_sequence += 1;
        if !sent.arrived {
            self.unacked -= 1;
            self.lost.push_back((sent.id, sent.index));
        }
    }

    /// Schedules the latest unacknowledged fragment as a probe, ahead of all others.
    ///
    /// A peer that is merely slow acknowledges the earlier fragments first. Any fragment that is
    /// still missing when this one is acknowledged is therefore lost, whichever copy the peer
    /// received.
    fn take_latest(&mut self) {
        let mut in_flight = self.in_flight.iter_mut();
        if let Some(sent) = in_flight.rfind(|sent| !sent.arrived) {
            sent.arrived = true; // Stop waiting for this copy.
            self.unacked -= 1;
            self.lost.push_front((sent.id, sent.index));
        }
    }

    /// Handles timeouts and abandons stalled messages. Returns whether a probe is due.
    ///
    /// A timeout does not prove a loss, because the peer may just be slow. So only one fragment is
    /// retransmitted.
    fn check_time(&mut self, now: Instant) -> bool {
        self.find_losses(now);
        while let Some(sent) = self.in_flight.front()
            && (sent.arrived || !self.messages.contains_key(&sent.id))
        {
            self.take_first();
        }
        let is_silent = self.silent_at().is_some_and(|at| at <= now);
        if is_silent {
            self.take_latest();
            self.probed = Some(now);
            self.rtt.on_timeout();
            if self.rtt.backoff() == TIMEOUTS_UNTIL_SLOW_START {
                self.window.on_timeout();
            }
        }
        while let Some((&id, message)) = self.messages.first_key_value()
            && now.saturating_duration_since(message.progress) >= STALL_TIMEOUT
        {
            self.dropped += 1;
            self.discard(now, id);
        }
        is_silent
    }

    /// Returns the time at which the retransmission timeout expires.
    fn silent_at(&self) -> Option<Instant> {
        let sent = self.in_flight.front()?.at;
        let since = self.probed.map_or(sent, |probed| probed.max(sent));
        Some(since + self.rtt.timeout())
    }

    /// Removes a message. Its entries in `in_flight` and `lost` are skipped later.
    fn discard(&mut self, now: Instant, id: MessageId) {
        // The second message's timeout starts only when the first is delivered or abandoned.
        if let Some(next) = self.messages.values_mut().nth(1) {
            next.progress = now;
        }
        let Some(message) = self.messages.remove(&id) else {
            return;
        };
        self.queued -= message.bytes.len();
        if self.keys.get(&message.key) == Some(&id) {
            self.keys.remove(&message.key);
        }
    }

    /// Returns the time at which [`Self::transmit`] has work even if nothing arrives.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.silent_at().into_iter().chain(self.lost_at()).min()
    }
}

fn acknowledges(ack: &Ack, index: u32) -> bool {
    let Some(beyond) = index.checked_sub(ack.base) else {
        return true;
    };
    let byte = ack.bits.get(beyond as usize / 8);
    byte.is_some_and(|byte| byte & (1 << (beyond % 8)) != 0)
}

/// The congestion window, in fragments.
#[derive(Default)]
struct Window {
    size: usize,
    most: usize,
    /// The slow start threshold. Per round trip, the window doubles below it and grows by one above
    /// it.
    threshold: usize,
    credit: usize,
    /// The time of the last reduction. Losses of fragments that were sent earlier cause no further
    /// one.
    reduced: Option<Instant>,
}

impl Window {
    fn new(most: u32) -> Self {
        Self {
            size: 4,
            most: most as usize,
            threshold: most as usize,
            ..Self::default()
        }
    }

    fn size(&self) -> usize {
        self.size
    }

    fn on_ack(&mut self) {
        self.credit += 1;
        if self.size < self.threshold || self.credit >= self.size {
            self.size = (self.size + 1).min(self.most);
            self.credit = 0;
        }
    }

    fn is_after_reduction(&self, sent: Instant) -> bool {
        self.reduced.is_none_or(|reduced| sent > reduced)
    }

    fn on_loss(&mut self, now: Instant) {
        self.size = (self.size / 2).max(4);
        self.threshold = self.size;
        self.reduced = Some(now);
    }

    fn on_timeout(&mut self) {
        self.threshold = (self.size / 2).max(4);
        self.size = 2;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::rtt::MIN_TIMEOUT;

    #[test]
    fn the_window_halves_at_a_loss_and_grows_slowly_from_there() {
        let now = Instant::now();
        let mut window = Window::new(12);
        let sizes = |window: &mut Window, acks: [usize; 4]| {
            acks.map(|count| {
                (0..count).for_each(|_| window.on_ack());
                window.size()
            })
        };
        assert_eq!(sizes(&mut window, [0, 6, 2, 96]), [4, 10, 12, 12]);
        assert!(window.is_after_reduction(now));
        window.on_loss(now);
        assert!(!window.is_after_reduction(now) && window.is_after_reduction(now + MIN_TIMEOUT));
        assert_eq!(sizes(&mut window, [0, 5, 1, 7]), [6, 6, 7, 8]);
        window.on_timeout();
        assert_eq!(sizes(&mut window, [0, 2, 3, 1]), [2, 4, 4, 5]);
        window.on_loss(now);
        assert_eq!(window.size(), 4);
    }

    /// Returns a sender with messages 7, 8, ... of these fragment counts, and a window of 12 in
    /// flight.
    fn sending(now: Instant, lengths: &[usize]) -> Outgoing {
        let mut outgoing = Outgoing::new(1, 7);
        outgoing.window.size = 12;
        for length in lengths {
            outgoing.push(now, None, vec![0; *length]);
        }
        sent(&mut outgoing, now);
        outgoing
    }

    fn sent(outgoing: &mut Outgoing, now: Instant) -> Vec<u32> {
        let mut indices = Vec::new();
        outgoing.transmit(now, |fragment| indices.push(fragment.index));
        indices
    }

    fn ack(id: u64, base: u32, bits: u8) -> Ack {
        let (id, bits) = (MessageId(id), vec![bits]);
        Ack { id, base, bits }
    }

    #[test]
    fn a_fragment_is_lost_when_the_fourth_after_it_has_arrived_and_then_the_window_halves() {
        let now = Instant::now();
        let mut outgoing = sending(now, &[99]);
        outgoing.on_ack(now, &ack(7, 2, 0b1110));
        assert_eq!((outgoing.lost.len(), outgoing.window.size()), (0, 17));
        outgoing.on_ack(now, &ack(7, 2, 0b1_1110));
        assert_eq!((outgoing.lost.len(), outgoing.window.size()), (1, 9));
        assert_eq!(sent(&mut outgoing, now), [2, 12, 13, 14]);
        assert_eq!(outgoing.messages[&MessageId(7)].base, 2);
    }

    #[test]
    fn silent_peer_is_probed_with_backoff_and_resumes_with_slow_start() {
        let start = Instant::now();
        let mut outgoing = sending(start, &[99]);
        for (ms, window) in [(200, 12), (600, 12), (1400, 2)] {
            let now = start + Duration::from_millis(ms);
            assert_eq!(outgoing.deadline(), Some(now));
            assert_eq!(sent(&mut outgoing, now), [11]);
            assert_eq!(outgoing.window.size(), window);
        }
        assert_eq!(outgoing.window.threshold, 6);
    }

    #[test]
    fn fragments_of_an_abandoned_message_are_not_awaited() {
        let now = Instant::now();
        let mut outgoing = sending(now, &[1, 2]);
        outgoing.on_ack(now, &ack(8, 1, 0));
        outgoing.discard(now, MessageId(7));
        assert_eq!(sent(&mut outgoing, now), [0; 0]);
        assert_eq!(outgoing.in_flight.len(), 1);
    }

    #[test]
    fn clearing_keeps_message_ids_and_sequence_numbers() {
        let now = Instant::now();
        let mut outgoing = sending(now, &[1, 99]);
        outgoing.take_first();
        outgoing.clear();
        assert!(outgoing.is_idle() && outgoing.unsent.is_empty() && outgoing.lost.is_empty());
        assert_eq!((outgoing.dropped, outgoing.unacked), (2, 0));
        assert_eq!((outgoing.next_id(), outgoing.first_sequence), (9, 12));
    }

    #[test]
    fn loss_halves_the_window_even_if_its_message_is_abandoned() {
        let now = Instant::now();
        let mut outgoing = sending(now, &[1, 4]);
        outgoing.on_ack(now + MIN_TIMEOUT, &ack(8, 4, 0));
        assert_eq!(outgoing.window.size(), 16);
        outgoing.discard(now, MessageId(7));
        sent(&mut outgoing, now + 2 * MIN_TIMEOUT);
        assert_eq!(outgoing.window.size(), 8);
    }
}
