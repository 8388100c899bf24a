//! Putting together messages that came in fragments.
//!
//! Spec: `spec/6-server.md`, "Datagrams". What it must never do: keep more than a bounded amount for
//! a peer, set memory aside for bytes that have not come, or hand on a message that nobody has sent.

use super::progress::Progress;
use super::wire::{ACK_SPAN, Ack, Fragment, MessageId, Whole, checksum};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

/// Messages that may be incomplete at one time, and the room for all but the oldest, in bytes. What is forgotten the
/// sender has to give up, so both are more than a sender has in its queue.
const MESSAGES: usize = 8192;
const ROOM: usize = 64 << 20;
/// How far a fragment may lie beyond the bytes that are here, in bytes.
const AHEAD: u64 = 16 << 20;
/// An incomplete message to which nothing is added for so long is forgotten.
const PATIENCE: Duration = Duration::from_secs(30);
/// How often it is looked for those.
const SWEEP: Duration = Duration::from_secs(1);
/// Complete messages that are remembered, so that late fragments are acknowledged and not kept.
const REMEMBERED: usize = 8192;

/// The incomplete messages of one peer.
#[derive(Default)]
pub(super) struct Incoming {
    messages: BTreeMap<MessageId, Assembly>,
    /// The room that the incomplete messages take, in bytes.
    room: usize,
    swept: Option<Instant>,
    complete: BTreeMap<MessageId, u32>,
    order: VecDeque<MessageId>,
    /// Those of which the sender is to be told.
    to_ack: BTreeSet<MessageId>,
    progress: Progress,
}

struct Assembly {
    whole: Whole,
    bytes: Vec<u8>,
    here: Vec<bool>,
    /// Every fragment below is here.
    base: u32,
    /// How many bytes are here.
    received: u64,
    touched: Instant,
}

impl Incoming {
    /// Takes a fragment. Returns the message if it is complete, or an error if the fragment
    /// contradicts others or lies too far ahead, or if all of them do not make the message that was sent. Then the message is
    /// lost: it counts as one that has come, so that its sender does not go on with it.
    pub(super) fn on_fragment(
        &mut self,
        now: Instant,
        fragment: &Fragment<'_>,
    ) -> Result<Option<Vec<u8>>, ()> {
        let id = fragment.id;
        if self.complete.contains_key(&id) {
            self.to_ack.insert(id);
            return Ok(None);
        }
        let end = u64::from(fragment.index) * u64::from(fragment.whole.chunk)
            + fragment.bytes.len() as u64;
        // It is judged before anything is kept: whoever sends nothing but such fragments would fill the memory.
        let known = self.messages.get(&id);
        let contradicts = known.is_some_and(|known| known.whole != fragment.whole);
        if contradicts || end > known.map_or(0, |known| known.received) + AHEAD {
            return Err(());
        }
        let assembly = self.messages.entry(id).or_insert_with(|| Assembly {
            whole: fragment.whole,
            bytes: Vec::new(),
            here: Vec::new(),
            base: 0,
            received: 0,
            touched: now,
        });
        assembly.touched = now;
        let before = assembly.bytes.len();
        if assembly.put(fragment, end as usize) {
            self.progress.on_part(now, fragment.whole);
        }
        self.room += assembly.bytes.len() - before;
        self.to_ack.insert(id);
        let message = (assembly.received == assembly.whole.total)
            .then(|| self.messages.remove(&id))
            .flatten()
            .map(|assembly| {
                self.room -= assembly.bytes.len();
                self.remember(id, assembly.base);
                self.progress.on_whole(assembly.whole);
                let is_sound = checksum(&assembly.bytes) == assembly.whole.checksum;
                is_sound.then_some(assembly.bytes).ok_or(())
            });
        self.forget_some(now);
        message.transpose()
    }

    /// When something has come that had not come before.
    pub(super) fn progress(&self) -> Option<Instant> {
        self.progress.at()
    }

    /// The bytes of the messages that are not complete.
    pub(super) fn incomplete(&self) -> usize {
        self.room
    }

    /// How many messages are not complete.
    #[cfg(test)]
    pub(super) fn begun(&self) -> usize {
        self.messages.len()
    }

    /// Forgets them.
    pub(super) fn clear(&mut self) {
        self.messages.clear();
        self.room = 0;
    }

    fn remember(&mut self, id: MessageId, count: u32) {
        self.complete.insert(id, count);
        self.order.push_back(id);
        if self.order.len() > REMEMBERED
            && let Some(oldest) = self.order.pop_front()
        {
            self.complete.remove(&oldest);
        }
    }

    fn forget_some(&mut self, now: Instant) {
        let is_due = |swept: Instant| now.saturating_duration_since(swept) >= SWEEP;
        if self.swept.is_none_or(is_due) {
            self.swept = Some(now);
            self.messages
                .retain(|_, assembly| now.saturating_duration_since(assembly.touched) < PATIENCE);
            let left = self.messages.values();
            self.room = left.map(|assembly| assembly.bytes.len()).sum();
        }
        // Not by their ids: those of a sender's next life may be smaller.
        while (self.messages.len() > MESSAGES || self.room > ROOM)
            && self.messages.len() > 1
            && let Some(oldest) = self.messages.iter().min_by_key(|(_, m)| m.touched)
        {
            let id = *oldest.0;
            let removed = self.messages.remove(&id);
            self.room -= removed.map_or(0, |assembly| assembly.bytes.len());
        }
    }

    /// Whether [`Self::acks`] has any.
    pub(super) fn owes_acks(&self) -> bool {
        !self.to_ack.is_empty()
    }

    /// The acknowledgements that are due.
    pub(super) fn acks(&mut self) -> Vec<Ack> {
        let due = std::mem::take(&mut self.to_ack);
        due.into_iter().filter_map(|id| self.ack(id)).collect()
    }

    fn ack(&self, id: MessageId) -> Option<Ack> {
        if let Some(&base) = self.complete.get(&id) {
            let bits = Vec::new();
            return Some(Ack { id, base, bits });
        }
        let assembly = self.messages.get(&id)?;
        let beyond = &assembly.here[assembly.base as usize..];
        let beyond = &beyond[..beyond.len().min(ACK_SPAN as usize)];
        let bits = beyond
            .chunks(8)
            .map(|bits| {
                bits.iter()
                    .rev()
                    .fold(0, |byte, here| byte << 1 | u8::from(*here))
            })
            .collect();
        Some(Ack {
            id,
            base: assembly.base,
            bits,
        })
    }
}

impl Assembly {
    /// Adds a fragment. Says whether it was missing.
    fn put(&mut self, fragment: &Fragment<'_>, end: usize) -> bool {
        let index = fragment.index as usize;
        if self.here.len() <= index {
            self.here.resize(index + 1, false);
        }
        if std::mem::replace(&mut self.here[index], true) {
            return false;
        }
        if self.bytes.len() < end {
            self.bytes.resize(end, 0);
        }
        self.bytes[end - fragment.bytes.len()..end].copy_from_slice(fragment.bytes);
        self.received += fragment.bytes.len() as u64;
        while self.here.get(self.base as usize) == Some(&true) {
            self.base += 1;
        }
        true
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// The second fragment of a message without an end, which takes so much room.
    pub fn ending_at(id: usize, end: u64) -> Fragment<'static> {
        let whole = Whole {
            total: u64::MAX,
            checksum: 0,
            chunk: end as u32 - 1,
        };
        Fragment {
            id: MessageId(id as u64),
            whole,
            index: 1,
            bytes: &[7],
        }
    }

    #[test]
    fn one_incomplete_message_too_many_takes_the_place_of_another() {
        let now = Instant::now();
        for (most, each) in [(MESSAGES, 2), (ROOM / AHEAD as usize, AHEAD)] {
            let mut incoming = Incoming::default();
            for id in 0..=most {
                incoming.on_fragment(now, &ending_at(id, each)).unwrap();
            }
            assert_eq!(incoming.begun(), most);
            assert_eq!(incoming.incomplete(), most * each as usize);
            incoming.clear();
            assert_eq!((incoming.begun(), incoming.incomplete()), (0, 0));
        }
    }

    #[test]
    fn one_message_alone_may_take_any_room_until_patience_ends() {
        let (mut incoming, now) = (Incoming::default(), Instant::now());
        incoming.on_fragment(now, &ending_at(1, 2)).unwrap();
        incoming.room += ROOM;
        incoming.forget_some(now);
        assert!(incoming.begun() == 1 && incoming.incomplete() > ROOM);
        incoming.forget_some(now + PATIENCE);
        assert_eq!(incoming.begun(), 0);
    }

    #[test]
    fn a_late_fragment_of_a_message_that_is_remembered_is_answered_and_not_kept() {
        let (mut incoming, now) = (Incoming::default(), Instant::now());
        (0..=REMEMBERED as u64).for_each(|id| incoming.remember(MessageId(id), 2));
        for (id, base, begun) in [(1, 2, 0), (0, 0, 1)] {
            assert!(!incoming.owes_acks());
            incoming.on_fragment(now, &ending_at(id, 2)).unwrap();
            assert_eq!((incoming.acks()[0].base, incoming.begun()), (base, begun));
        }
    }
}
