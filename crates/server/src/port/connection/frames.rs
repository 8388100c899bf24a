//! Splits a byte stream into messages that each start with a four-byte length.
//!
//! The buffer grows with the bytes received and not with the announced length, so a client cannot
//! reserve memory cheaply. An idle connection has no buffer.
//!
//! Spec: `spec/server/clients.md`.

use bytes::{Buf, BufMut, BytesMut};

/// The read size of a mostly idle connection.
const MIN_READ_BYTES: usize = 2 << 10;
/// The read size of a busy connection.
const MAX_READ_BYTES: usize = 16 << 10;
/// The buffer is freed after a message above this size, if it is then empty.
const RETAINED_BYTES: usize = 64 << 10;
/// A ping: its length, the xid -2 and the opcode 11.
const PING: [u8; 12] = [0, 0, 0, 8, 255, 255, 255, 254, 0, 0, 0, 11];

/// The bytes of a stream that have been read, but not consumed.
#[derive(Default)]
pub struct Frames {
    buffer: BytesMut,
    /// The number of bytes that the last read returned.
    last: usize,
    /// The size of the buffered messages that [`Self::take_ping`] has already passed.
    searched: usize,
}

impl Frames {
    /// Returns the space for the next read. Its size adapts to the traffic, so that one system call
    /// can return many requests. A read ahead is short, because a ping moves the bytes behind it.
    pub fn space(&mut self, reads_ahead: bool) -> impl BufMut + '_ {
        let wanted = (2 * self.last).clamp(MIN_READ_BYTES, MAX_READ_BYTES);
        if self.buffer.capacity() - self.buffer.len() < wanted / 2 {
            self.buffer.reserve(self.buffer.len().max(wanted));
        }
        let limit = if reads_ahead {
            MAX_READ_BYTES
        } else {
            usize::MAX
        };
        (&mut self.buffer).limit(limit)
    }

    /// Records that a read has added `count` bytes. Zero means that the stream has none yet.
    pub fn on_read(&mut self, count: usize) {
        if count > 0 {
            self.last = count;
        } else if self.buffer.is_empty() {
            self.buffer = BytesMut::new();
        }
    }

    /// Returns the next four bytes without consuming them, if they have arrived.
    pub fn peek(&self) -> Option<[u8; 4]> {
        self.buffer.first_chunk().copied()
    }

    /// Returns whether a length prefix and `length` further bytes have arrived.
    pub(crate) fn has(&self, length: usize) -> bool {
        self.buffer.len().checked_sub(4) >= Some(length)
    }

    /// Consumes the next message if it is complete, and returns it without its length prefix. The
    /// caller has its `length` from [`Self::peek`].
    pub fn take(&mut self, length: usize) -> Option<BytesMut> {
        if !self.has(length) {
            return None;
        }
        self.searched = self.searched.saturating_sub(4 + length);
        self.buffer.advance(4);
        let message = self.buffer.split_to(length);
        if self.buffer.is_empty() && length > RETAINED_BYTES {
            self.buffer = BytesMut::new();
        }
        Some(message)
    }

    /// Consumes the next message if it is complete and has at most `max_bytes` bytes.
    pub fn take_up_to(&mut self, max_bytes: usize) -> Option<BytesMut> {
        let length = usize::try_from(i32::from_be_bytes(self.peek()?)).ok()?;
        (length <= max_bytes).then(|| self.take(length))?
    }

    /// Removes the first ping from the buffered messages, and returns whether there was one.
    pub(crate) fn take_ping(&mut self) -> bool {
        while let Some(rest) = self
            .buffer
            .get(self.searched..)
            .filter(|it| it.len() >= PING.len())
        {
            if rest.starts_with(&PING) {
                self.buffer
                    .copy_within(self.searched + PING.len().., self.searched);
                self.buffer.truncate(self.buffer.len() - PING.len());
                return true;
            }
            let length = (&rest[..4]).get_u32() as usize;
            self.searched = self.searched.saturating_add(length).saturating_add(4);
        }
        false
    }

    /// Frees the unused memory of the buffer.
    pub(crate) fn shrink(&mut self) {
        self.buffer = BytesMut::from(&self.buffer[..]);
    }

    /// Returns the number of bytes that have been read but not consumed.
    pub fn buffered_bytes(&self) -> usize {
        self.buffer.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Adds `bytes` in reads of at most `segment` bytes.
    fn receive(frames: &mut Frames, bytes: &[u8], segment: usize) {
        for part in bytes.chunks(segment) {
            frames.space(false).put_slice(part);
            frames.on_read(part.len());
        }
    }

    fn message(length: usize) -> Vec<u8> {
        [
            &(length as u32).to_be_bytes()[..],
            &vec![length as u8; length],
        ]
        .concat()
    }

    #[test]
    fn messages_survive_any_segmentation_of_the_stream() {
        let messages = [0, 1, 4, 5, 3000, 0, 200_000, 2].map(message);
        let mut frames = Frames::default();
        let mut taken = Vec::new();
        for part in messages.concat().chunks(7) {
            receive(&mut frames, part, 7);
            taken.extend(std::iter::from_fn(|| frames.take_up_to(usize::MAX)));
        }
        assert_eq!(taken, messages.each_ref().map(|it| &it[4..]));
        assert_eq!(frames.peek(), None);
    }

    #[test]
    fn memory_grows_with_received_bytes_not_with_the_announced_length() {
        let mut frames = Frames::default();
        receive(&mut frames, &(1_u32 << 30).to_be_bytes(), 4);
        receive(&mut frames, &[7; 100_000], 1000);
        assert_eq!(frames.take(1 << 30), None);
        assert!(frames.buffer.capacity() <= 200_008);
    }

    #[test]
    fn the_buffer_is_freed_after_a_large_message_and_while_the_stream_is_idle() {
        for length in [RETAINED_BYTES, RETAINED_BYTES + 1] {
            let mut frames = Frames::default();
            receive(&mut frames, &message(length), 1000);
            frames.take(length).unwrap();
            assert_eq!(frames.buffer.capacity() == 0, length > RETAINED_BYTES);
            frames.on_read(0);
            assert_eq!(frames.buffer.capacity(), 0);
        }
    }

    #[test]
    fn only_complete_messages_within_the_limit_are_taken() {
        let mut frames = Frames::default();
        receive(&mut frames, b"\0\0\0\x02ab\0\0\0\x02c", 100);
        assert_eq!(frames.take_up_to(1), None);
        assert_eq!(frames.take_up_to(2).unwrap(), b"ab"[..]);
        assert_eq!(frames.take_up_to(2), None);
    }

    #[test]
    fn pings_overtake_other_messages_but_are_not_found_in_their_data() {
        let ping = keepright_data::jute::encode_request(-2, &keepright_data::jute::Request::Ping);
        let stream = [&[0, 0, 0, 12], &ping[..], &ping].concat().repeat(3);
        for split in 1..stream.len() {
            let mut frames = Frames::default();
            let mut pings = 0;
            let mut others = Vec::new();
            for part in [&stream[..split], &stream[split..]] {
                receive(&mut frames, part, 1000);
                while frames.take_ping() {
                    pings += 1;
                }
                others.extend(std::iter::from_fn(|| frames.take_up_to(100)));
            }
            assert_eq!(pings, 3);
            assert_eq!(others, [&ping[..]; 3]);
        }
    }

    #[test]
    fn the_buffer_grows_by_twice_the_last_read() {
        for (read, capacity) in [(MIN_READ_BYTES / 2, MIN_READ_BYTES), (1500, 4500)] {
            let mut frames = Frames::default();
            receive(&mut frames, &vec![0; read], read);
            frames.space(false).put_slice(&[]);
            assert_eq!(frames.buffer.capacity(), capacity);
        }
    }
}
