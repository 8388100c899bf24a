//! Reassembles fragmented messages.
//!
//! Memory grows only with the bytes that were received, not with the length that a fragment claims.
//! Apart from one message of any length, the memory per peer is bounded. A message is delivered
//! only if its checksum matches.
//!
//! Spec: `spec/6-server.md`.

use super::progress::Progress;
use super::wire::{ACK_SPAN_FRAGMENTS, Ack, Fragment, MessageId, MessageInfo, checksum};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

/// The limits on the number and the total size of incomplete messages. A single message may be
/// larger. An evicted message is lost, so both limits are well above what a sender keeps in flight.
const MAX_INCOMPLETE_MESSAGES: usize = 8192;
const MAX_INCOMPLETE_BYTES: usize = 64 << 20;
/// The maximum distance between the end of a fragment and the number of bytes received so far.
const MAX_AHEAD_BYTES: u64 = 16 << 20;
/// An incomplete message is dropped after this time without a fragment.
const REASSEMBLY_TIMEOUT: Duration = Duration::from_secs(30);
/// The interval between checks for such messages.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// The number of completed message ids to remember, so that late fragments are acknowledged but not
/// stored.
const REMEMBERED_IDS: usize = 8192;

/// A fragment that is inconsistent with its message, or a message with a wrong checksum.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct InvalidFragment;

/// The incomplete messages from one peer.
#[derive(Default)]
pub(super) struct Incoming {
    messages: BTreeMap<MessageId, Assembly>,
    /// The total size of the incomplete messages, in bytes.
    total_bytes: usize,
    swept: Option<Instant>,
    complete: BTreeMap<MessageId, u32>,
    order: VecDeque<MessageId>,
    /// The messages for which an acknowledgement is due.
    to_ack: BTreeSet<MessageId>,
    progress: Progress,
}

struct Assembly {
    info: MessageInfo,
    bytes: Vec<u8>,
    present: Vec<bool>,
    /// All fragments below this index have arrived.
    base: u32,
    /// The number of bytes that have arrived.
    received: u64,
    touched: Instant,
}

impl Incoming {
    /// Stores a fragment. Returns the message if the fragment completes it.
    ///
    /// Fails if the fragment contradicts earlier ones or is too far ahead, or if the complete
    /// message has a wrong checksum. In the last case the message is lost but acknowledged, so that
    /// the sender stops retransmitting it.
    pub(super) fn on_fragment(
        &mut self,
        now: Instant,
        fragment: &Fragment<'_>,
    ) -> Result<Option<Vec<u8>>, InvalidFragment> {
        let id = fragment.id;
        if self.complete.contains_key(&id) {
            self.to_ack.insert(id);
            return Ok(None);
        }
        let end = u64::from(fragment.index) * u64::from(fragment.info.chunk)
            + fragment.bytes.len() as u64;
        // Validate before storing anything. Otherwise a stream of invalid fragments could fill
        // memory.
        let known = self.messages.get(&id);
        let contradicts = known.is_some_and(|known| known.info != fragment.info);
        if contradicts || end > known.map_or(0, |known| known.received) + MAX_AHEAD_BYTES {
            return Err(InvalidFragment);
        }
        let assembly = self.messages.entry(id).or_insert_with(|| Assembly {
            info: fragment.info,
            bytes: Vec::new(),
            present: Vec::new(),
            base: 0,
            received: 0,
            touched: now,
        });
        assembly.touched = now;
        let before = assembly.bytes.len();
        if assembly.put(fragment, end as usize) {
            self.progress.on_part(now, fragment.info);
        }
        self.total_bytes += assembly.bytes.len() - before;
        self.to_ack.insert(id);
        let message = (assembly.received == assembly.info.total)
            .then(|| self.messages.remove(&id))
            .flatten()
            .map(|assembly| {
                self.total_bytes -= assembly.bytes.len();
                self.remember(id, assembly.base);
                self.progress.on_complete(assembly.info);
                let is_valid = checksum(&assembly.bytes) == assembly.info.checksum;
                is_valid.then_some(assembly.bytes).ok_or(InvalidFragment)
            });
        self.evict(now);
        message.transpose()
    }

    /// Returns the last time at which new data arrived.
    pub(super) fn progress(&self) -> Option<Instant> {
        self.progress.at()
    }

    /// Returns the total size of the incomplete messages, in bytes.
    pub(super) fn incomplete(&self) -> usize {
        self.total_bytes
    }

    /// Returns the number of incomplete messages.
    #[cfg(test)]
    pub(super) fn begun(&self) -> usize {
        self.messages.len()
    }

    /// Drops all incomplete messages.
    pub(super) fn clear(&mut self) {
        self.messages.clear();
        self.total_bytes = 0;
    }

    fn remember(&mut self, id: MessageId, count: u32) {
        self.complete.insert(id, count);
        self.order.push_back(id);
        if self.order.len() > REMEMBERED_IDS
            && let Some(oldest) = self.order.pop_front()
        {
            self.complete.remove(&oldest);
        }
    }

    fn evict(&mut self, now: Instant) {
        let is_due = |swept: Instant| now.saturating_duration_since(swept) >= SWEEP_INTERVAL;
        if self.swept.is_none_or(is_due) {
            self.swept = Some(now);
            self.messages.retain(|_, assembly| {
                now.saturating_duration_since(assembly.touched) < REASSEMBLY_TIMEOUT
            });
            let left = self.messages.values();
            self.total_bytes = left.map(|assembly| assembly.bytes.len()).sum();
        }
        // Evict by age and not by id, because a restarted sender may use smaller ids.
        while (self.messages.len() > MAX_INCOMPLETE_MESSAGES
            || self.total_bytes > MAX_INCOMPLETE_BYTES)
            && self.messages.len() > 1
            && let Some(oldest) = self.messages.iter().min_by_key(|(_, m)| m.touched)
        {
            let id = *oldest.0;
            let removed = self.messages.remove(&id);
            self.total_bytes -= removed.map_or(0, |assembly| assembly.bytes.len());
        }
    }

    /// Returns whether an acknowledgement is due.
    pub(super) fn owes_acks(&self) -> bool {
        !self.to_ack.is_empty()
    }

    /// Takes the acknowledgements that are due.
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
        let beyond = &assembly.present[assembly.base as usize..];
        let beyond = &beyond[..beyond.len().min(ACK_SPAN_FRAGMENTS as usize)];
        let bits = beyond
            .chunks(8)
            .map(|bits| {
                bits.iter()
                    .rev()
                    .fold(0, |byte, present| byte << 1 | u8::from(*present))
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
    /// Stores a fragment. Returns `false` if it is a duplicate.
    fn put(&mut self, fragment: &Fragment<'_>, end: usize) -> bool {
        let index = fragment.index as usize;
        if self.present.len() <= index {
            self.present.resize(index + 1, false);
        }
        if std::mem::replace(&mut self.present[index], true) {
            return false;
        }
        if self.bytes.len() < end {
            self.bytes.resize(end, 0);
        }
        self.bytes[end - fragment.bytes.len()..end].copy_from_slice(fragment.bytes);
        self.received += fragment.bytes.len() as u64;
        while self.present.get(self.base as usize) == Some(&true) {
            self.base += 1;
        }
        true
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Returns the second fragment of an endless message. Storing it takes `end` bytes.
    pub fn ending_at(id: usize, end: u64) -> Fragment<'static> {
        let info = MessageInfo {
            total: u64::MAX,
            checksum: 0,
            chunk: end as u32 - 1,
        };
        Fragment {
            id: MessageId(id as u64),
            info,
            index: 1,
            bytes: &[7],
        }
    }

    #[test]
    fn exceeding_a_limit_evicts_one_incomplete_message() {
        let now = Instant::now();
        for (most, each) in [
            (MAX_INCOMPLETE_MESSAGES, 2),
            (
                MAX_INCOMPLETE_BYTES / MAX_AHEAD_BYTES as usize,
                MAX_AHEAD_BYTES,
            ),
        ] {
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
    fn single_message_may_exceed_the_size_limit_until_it_times_out() {
        let (mut incoming, now) = (Incoming::default(), Instant::now());
        incoming.on_fragment(now, &ending_at(1, 2)).unwrap();
        incoming.total_bytes += MAX_INCOMPLETE_BYTES;
        incoming.evict(now);
        assert!(incoming.begun() == 1 && incoming.incomplete() > MAX_INCOMPLETE_BYTES);
        incoming.evict(now + REASSEMBLY_TIMEOUT);
        assert_eq!(incoming.begun(), 0);
    }

    #[test]
    fn late_fragment_of_a_completed_message_is_acknowledged_but_not_stored() {
        let (mut incoming, now) = (Incoming::default(), Instant::now());
        (0..=REMEMBERED_IDS as u64).for_each(|id| incoming.remember(MessageId(id), 2));
        for (id, base, begun) in [(1, 2, 0), (0, 0, 1)] {
            assert!(!incoming.owes_acks());
            incoming.on_fragment(now, &ending_at(id, 2)).unwrap();
            assert_eq!((incoming.acks()[0].base, incoming.begun()), (base, begun));
        }
    }
}
