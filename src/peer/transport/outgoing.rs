//! Sending messages that do not fit into a datagram.
//!
//! Spec: `spec/6-server.md`, "Datagrams". What it must never do: send faster than acknowledgements
//! allow, or keep what nobody takes.
//!
//! Fragments of the queued messages are in flight up to a window, which grows with every
//! acknowledgement and halves at a loss. A fragment is lost when one that was sent more than three places
//! after it is acknowledged, and its own answer is late by a quarter of the usual time: networks change the
//! order a little. Then it alone is sent again. Where answers stay out for too long the latest one is sent
//! again to get them. A message on which there is no progress for [`PATIENCE`] is given up: the actor will
//! say again what its peer still lacks.

use super::progress::Progress;
use super::wire::{Ack, Fragment, MessageId, Whole, checksum};
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

/// How long a message is tried without any progress.
const PATIENCE: Duration = Duration::from_secs(10);
/// What is in flight to one peer at most, in bytes.
const FLIGHT: u32 = 4 << 20;
/// Bounds of the time in which an answer is expected.
const LEAST_TIMEOUT: Duration = Duration::from_millis(20);
const MOST_TIMEOUT: Duration = Duration::from_secs(1);
const FIRST_TIMEOUT: Duration = Duration::from_millis(200);
/// A fragment is lost when one that was sent more than so many places later has arrived.
const REORDERING: u64 = 3;
/// After so many timeouts in a row the network counts as gone: who comes back begins slowly.
const GONE: u32 = 3;

/// The messages on their way to one peer.
pub(super) struct Outgoing {
    /// The length of a fragment, in bytes.
    chunk: u32,
    next_id: MessageId,
    messages: BTreeMap<MessageId, Message>,
    /// The messages by what tells whether one is queued already.
    names: BTreeMap<Name, MessageId>,
    /// Those of which some fragment was never sent, oldest first.
    unsent: VecDeque<MessageId>,
    queued: usize,
    /// What was sent and is not known to have arrived or be lost, in the order of sending; and what was
    /// sent after the first such.
    in_flight: VecDeque<Sent>,
    /// The place of the first of `in_flight` among all that was ever sent.
    first_place: u64,
    /// How many of `in_flight` are not known to have arrived.
    flying: usize,
    /// The place after that of the latest fragment that has arrived.
    newest: u64,
    lost: VecDeque<(MessageId, u32)>,
    window: Window,
    timing: Timing,
    /// When a fragment was last sent again because answers stayed out.
    probed: Option<Instant>,
    progress: Progress,
    /// Messages that were dropped, because nobody took them.
    pub(super) dropped: u64,
}

/// What two messages that say the same have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Name {
    /// The sender knows it by this number.
    Tag(u64),
    /// Its length and its checksum.
    Content(usize, u32),
}

struct Message {
    bytes: Vec<u8>,
    checksum: u32,
    name: Name,
    fragments: Vec<Fate>,
    missing: u32,
    /// Every fragment below is acknowledged.
    base: u32,
    next: u32,
    progress: Instant,
}

impl Message {
    fn whole(&self, chunk: u32) -> Whole {
        Whole {
            total: self.bytes.len() as u64,
            checksum: self.checksum,
            chunk,
        }
    }
}

/// What has become of a fragment.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    /// It was never sent, or its last place among all that was sent is this.
    Under(u64),
    Acked,
}

struct Sent {
    id: MessageId,
    index: u32,
    at: Instant,
    again: bool,
    arrived: bool,
}

impl Outgoing {
    pub(super) fn new(chunk: usize, first_id: u64) -> Self {
        let chunk = chunk as u32;
        Self {
            chunk,
            next_id: MessageId(first_id),
            messages: BTreeMap::new(),
            names: BTreeMap::new(),
            unsent: VecDeque::new(),
            queued: 0,
            in_flight: VecDeque::new(),
            first_place: 0,
            flying: 0,
            newest: 0,
            lost: VecDeque::new(),
            window: Window::new((FLIGHT / chunk).max(8)),
            timing: Timing::default(),
            probed: None,
            progress: Progress::default(),
            dropped: 0,
        }
    }

    /// Queues a message. One that is queued already is not queued twice: the actor repeats itself.
    pub(super) fn push(&mut self, now: Instant, tag: Option<u64>, bytes: Vec<u8>) {
        let checksum = checksum(&bytes);
        let name = match tag {
            Some(tag) => Name::Tag(tag),
            None => Name::Content(bytes.len(), checksum),
        };
        if let Some(known) = self.names.get(&name)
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
            name,
            fragments: vec![Fate::Under(0); count as usize],
            missing: count,
            base: 0,
            next: 0,
            progress: now,
        };
        self.names.insert(name, self.next_id);
        self.messages.insert(self.next_id, message);
        self.unsent.push_back(self.next_id);
        self.next_id.0 = self.next_id.0.wrapping_add(1);
    }

    /// The id of the next message.
    pub(super) fn next_id(&self) -> u64 {
        self.next_id.0
    }

    /// The bytes of the messages that are not acknowledged yet.
    pub(super) fn queued(&self) -> usize {
        self.queued
    }

    /// When something has arrived that had not arrived before.
    pub(super) fn progress(&self) -> Option<Instant> {
        self.progress.at()
    }

    /// Whether a message with this tag is on its way.
    pub(super) fn carries(&self, tag: u64) -> bool {
        self.names.contains_key(&Name::Tag(tag))
    }

    /// Forgets all that is queued: nobody is there to take it.
    pub(super) fn clear(&mut self) {
        self.dropped += self.messages.len() as u64;
        self.messages.clear();
        self.names.clear();
        self.unsent.clear();
        self.lost.clear();
        self.first_place += self.in_flight.len() as u64;
        self.in_flight.clear();
        self.flying = 0;
        self.queued = 0;
    }

    /// Whether [`Self::transmit`] has nothing to do.
    pub(super) fn is_idle(&self) -> bool {
        self.messages.is_empty() && self.in_flight.is_empty()
    }

    /// Sends what the window allows.
    pub(super) fn transmit(&mut self, now: Instant, mut emit: impl FnMut(&Fragment<'_>)) {
        let mut probes = self.check_time(now);
        while std::mem::take(&mut probes) || self.flying < self.window.size() {
            let Some((id, index, again)) = self.next_fragment() else {
                break;
            };
            let place = self.first_place + self.in_flight.len() as u64;
            let Some(message) = self.messages.get_mut(&id) else {
                continue;
            };
            message.fragments[index as usize] = Fate::Under(place);
            let start = index as usize * self.chunk as usize;
            let end = message.bytes.len().min(start + self.chunk as usize);
            emit(&Fragment {
                id,
                whole: message.whole(self.chunk),
                index,
                bytes: &message.bytes[start..end],
            });
            self.flying += 1;
            self.in_flight.push_back(Sent {
                id,
                index,
                at: now,
                again,
                arrived: false,
            });
        }
    }

    fn next_fragment(&mut self) -> Option<(MessageId, u32, bool)> {
        while let Some((id, index)) = self.lost.pop_front() {
            let message = self.messages.get(&id);
            if message.is_some_and(|message| message.fragments[index as usize] != Fate::Acked) {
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
            let fate = &mut message.fragments[index as usize];
            let Fate::Under(place) = *fate else { continue };
            if !says_here(ack, index) {
                continue;
            }
            *fate = Fate::Acked;
            message.missing -= 1;
            // What was counted as lost and came late is not in flight any more.
            let Some(sent) = place
                .checked_sub(self.first_place)
                .and_then(|at| self.in_flight.get_mut(at as usize))
                .filter(|sent| sent.id == ack.id && sent.index == index && !sent.arrived)
            else {
                continue;
            };
            sent.arrived = true;
            self.flying -= 1;
            self.window.on_ack();
            if !sent.again {
                self.timing.on_sample(now - sent.at);
            }
            self.newest = self.newest.max(place + 1);
        }
        message.base = message.base.max(ack.base.min(message.next));
        if message.missing < before {
            message.progress = now;
            self.timing.on_progress();
            self.progress.on_part(now, message.whole(self.chunk));
        }
        if message.missing == 0 {
            self.progress.on_whole(message.whole(self.chunk));
            self.forget(now, ack.id);
        }
        self.find_losses(now);
    }

    /// When the first fragment in flight counts as lost, if it does not arrive until then: one that was sent well after it has arrived.
    fn lost_at(&self) -> Option<Instant> {
        let sent = self.in_flight.front()?;
        let is_overtaken = !sent.arrived && self.first_place + REORDERING + 1 < self.newest;
        is_overtaken.then(|| sent.at + self.timing.late())
    }

    /// Declares lost what has been overtaken for long enough. Each place is looked at until it is known what has become of it, and never again.
    fn find_losses(&mut self, now: Instant) {
        let mut any = false;
        while let Some(sent) = self.in_flight.front() {
            if !sent.arrived && self.lost_at().is_none_or(|at| at > now) {
                break;
            }
            if !sent.arrived {
                any |= self.window.is_news(sent.at);
            }
            self.take_first();
        }
        if any {
            self.window.on_loss(now);
        }
    }

    /// Takes the first out of `in_flight`; if it has not arrived it is lost.
    fn take_first(&mut self) {
        let Some(sent) = self.in_flight.pop_front() else {
            return;
        };
        self.first_place += 1;
        if !sent.arrived {
            self.flying -= 1;
            self.lost.push_back((sent.id, sent.index));
        }
    }

    /// Takes the latest fragment that is not known to have arrived, to be sent again before any other. If the peer is only late it answers those
    /// before it first. So what is missing when this one is answered is lost, whichever copy the answer is to.
    fn take_latest(&mut self) {
        let mut in_flight = self.in_flight.iter_mut();
        if let Some(sent) = in_flight.rfind(|sent| !sent.arrived) {
            sent.arrived = true; // Nobody waits for this copy any more.
            self.flying -= 1;
            self.lost.push_front((sent.id, sent.index));
        }
    }

    /// Gives up what nobody takes, and says whether answers stay out. That is no sign yet that anything is lost: a peer may be late for many
    /// reasons. So one fragment alone is sent again.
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
            self.timing.on_timeout();
            if self.timing.backoff == GONE {
                self.window.on_timeout();
            }
        }
        while let Some((&id, message)) = self.messages.first_key_value()
            && now.saturating_duration_since(message.progress) >= PATIENCE
        {
            self.dropped += 1;
            self.forget(now, id);
        }
        is_silent
    }

    /// When answers have stayed out for too long.
    fn silent_at(&self) -> Option<Instant> {
        let sent = self.in_flight.front()?.at;
        let since = self.probed.map_or(sent, |probed| probed.max(sent));
        Some(since + self.timing.timeout())
    }

    /// Forgets a message. What of it is in flight or lost is passed over when its turn comes.
    fn forget(&mut self, now: Instant, id: MessageId) {
        // The time of the second one begins when the first has gone, whether that has arrived or is given up.
        if let Some(next) = self.messages.values_mut().nth(1) {
            next.progress = now;
        }
        let Some(message) = self.messages.remove(&id) else {
            return;
        };
        self.queued -= message.bytes.len();
        if self.names.get(&message.name) == Some(&id) {
            self.names.remove(&message.name);
        }
    }

    /// When [`Self::transmit`] has something to do even if nothing arrives.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.silent_at().into_iter().chain(self.lost_at()).min()
    }
}

fn says_here(ack: &Ack, index: u32) -> bool {
    let Some(beyond) = index.checked_sub(ack.base) else {
        return true;
    };
    let byte = ack.bits.get(beyond as usize / 8);
    byte.is_some_and(|byte| byte & (1 << (beyond % 8)) != 0)
}

/// How much may be in flight, in fragments.
struct Window {
    size: usize,
    most: usize,
    /// Below it the window doubles with each round trip, above it grows by one.
    threshold: usize,
    credit: usize,
    /// What was sent before is no news of the network as it is after the last reduction.
    reduced: Option<Instant>,
}

impl Window {
    fn new(most: u32) -> Self {
        Self {
            size: 4,
            most: most as usize,
            threshold: most as usize,
            credit: 0,
            reduced: None,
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

    fn is_news(&self, sent: Instant) -> bool {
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

/// How long an answer takes.
#[derive(Default)]
pub struct Timing {
    smooth: Option<Duration>,
    variation: Duration,
    backoff: u32,
}

impl Timing {
    pub fn on_sample(&mut self, sample: Duration) {
        match self.smooth {
            None => {
                self.smooth = Some(sample);
                self.variation = sample / 2;
            }
            Some(smooth) => {
                self.variation = (self.variation * 3 + smooth.abs_diff(sample)) / 4;
                self.smooth = Some((smooth * 7 + sample) / 8);
            }
        }
    }

    pub fn on_progress(&mut self) {
        self.backoff = 0;
    }

    pub fn on_timeout(&mut self) {
        self.backoff = (self.backoff + 1).min(6);
    }

    /// After so long an answer is late, if others have come.
    fn late(&self) -> Duration {
        self.smooth.unwrap_or_default() * 5 / 4
    }

    pub fn timeout(&self) -> Duration {
        self.timeout_from(LEAST_TIMEOUT)
    }

    /// The same with another lower bound.
    pub fn timeout_from(&self, least: Duration) -> Duration {
        let base = self
            .smooth
            .map_or(FIRST_TIMEOUT, |smooth| smooth + 4 * self.variation);
        (base.max(least) * (1 << self.backoff)).min(MOST_TIMEOUT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_halves_at_a_loss_and_grows_slowly_from_there() {
        let now = Instant::now();
        let mut window = Window::new(12);
        let sizes = |window: &mut Window, answers: [usize; 4]| {
            answers.map(|count| {
                (0..count).for_each(|_| window.on_ack());
                window.size()
            })
        };
        assert_eq!(sizes(&mut window, [0, 6, 2, 96]), [4, 10, 12, 12]);
        assert!(window.is_news(now));
        window.on_loss(now);
        assert!(!window.is_news(now) && window.is_news(now + LEAST_TIMEOUT));
        assert_eq!(sizes(&mut window, [0, 5, 1, 7]), [6, 6, 7, 8]);
        window.on_timeout();
        assert_eq!(sizes(&mut window, [0, 2, 3, 1]), [2, 4, 4, 5]);
        window.on_loss(now);
        assert_eq!(window.size(), 4);
    }

    #[test]
    fn an_answer_is_waited_for_as_long_as_answers_take_and_longer_after_each_timeout() {
        let mut timing = Timing::default();
        let mut waits = vec![timing.timeout()];
        for sample in [80, 160] {
            timing.on_sample(Duration::from_millis(sample));
            waits.push(timing.timeout());
        }
        for timeouts in [1, 1, 40] {
            (0..timeouts).for_each(|_| timing.on_timeout());
            waits.push(timing.timeout());
        }
        timing.on_progress();
        waits.push(timing.timeout());
        (0..99).for_each(|_| timing.on_sample(Duration::ZERO));
        waits.push(timing.timeout());
        let waits: Vec<_> = waits.iter().map(Duration::as_millis).collect();
        assert_eq!(waits, [200, 240, 290, 580, 1000, 1000, 290, 20]);
    }

    /// Messages 7, 8 and so on, of so many fragments, of which a window of 12 is in flight.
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
    fn a_silent_peer_is_asked_ever_more_seldom_and_begins_slowly_when_it_is_back() {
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
    fn nobody_waits_for_the_fragments_of_a_message_that_is_given_up() {
        let now = Instant::now();
        let mut outgoing = sending(now, &[1, 2]);
        outgoing.on_ack(now, &ack(8, 1, 0));
        outgoing.forget(now, MessageId(7));
        assert_eq!(sent(&mut outgoing, now), [0; 0]);
        assert_eq!(outgoing.in_flight.len(), 1);
    }

    #[test]
    fn of_messages_that_are_cleared_only_their_numbers_and_places_stay_taken() {
        let now = Instant::now();
        let mut outgoing = sending(now, &[1, 99]);
        outgoing.take_first();
        outgoing.clear();
        assert!(outgoing.is_idle() && outgoing.unsent.is_empty() && outgoing.lost.is_empty());
        assert_eq!((outgoing.dropped, outgoing.flying), (2, 0));
        assert_eq!((outgoing.next_id(), outgoing.first_place), (9, 12));
    }

    #[test]
    fn a_loss_halves_the_window_even_if_its_message_is_given_up() {
        let now = Instant::now();
        let mut outgoing = sending(now, &[1, 4]);
        outgoing.on_ack(now + LEAST_TIMEOUT, &ack(8, 4, 0));
        assert_eq!(outgoing.window.size(), 16);
        outgoing.forget(now, MessageId(7));
        sent(&mut outgoing, now + 2 * LEAST_TIMEOUT);
        assert_eq!(outgoing.window.size(), 8);
    }
}
