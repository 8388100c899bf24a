//! Splits a byte stream into messages that each start with a four-byte length.
//!
//! The buffer grows with the bytes received and not with the announced length, so a client cannot
//! reserve memory cheaply. An idle connection has no buffer.
//!
//! Spec: `spec/server/clients.md`.

use bytes::{Buf, BufMut, BytesMut};
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use tokio::io::{AsyncRead, AsyncReadExt};

/// The read size of a mostly idle connection.
const MIN_READ_BYTES: usize = 2 << 10;
/// The read size of a busy connection.
const MAX_READ_BYTES: usize = 16 << 10;
/// The buffer is freed after a message above this size, if it is then empty.
const RETAINED_BYTES: usize = 64 << 10;
/// A ping: its length, the xid -2 and the opcode 11.
const PING: [u8; 12] = [0, 0, 0, 8, 255, 255, 255, 254, 0, 0, 0, 11];

/// A buffered reader of length-prefixed messages.
pub struct Frames<R> {
    reader: R,
    buffer: BytesMut,
    /// The number of bytes that the last read returned.
    last: usize,
    /// The size of the buffered messages that [`Self::take_ping`] has already passed.
    searched: usize,
}

impl<R: AsyncRead + Unpin> Frames<R> {
    /// Wraps a stream. No buffer is allocated before the first read.
    pub fn new(reader: R) -> Self {
        let buffer = BytesMut::new();
        Self {
            reader,
            buffer,
            last: 0,
            searched: 0,
        }
    }

    /// Returns the next four bytes without consuming them.
    ///
    /// # Errors
    /// Fails if the stream fails or ends first.
    pub async fn peek(&mut self) -> io::Result<[u8; 4]> {
        loop {
            match self.buffer.first_chunk() {
                Some(first) => return Ok(*first),
                None => self.fill().await?,
            }
        }
    }

    /// Consumes the next message, whose `length` the caller got from [`Self::peek`]. Returns it
    /// without the length prefix.
    ///
    /// # Errors
    /// Fails if the stream fails or ends first.
    pub async fn take(&mut self, length: usize) -> io::Result<BytesMut> {
        while self.buffer.len() < 4 + length {
            self.fill().await?;
        }
        let message = self.consume(length);
        if self.buffer.is_empty() && message.len() > RETAINED_BYTES {
            self.buffer = BytesMut::new();
        }
        Ok(message)
    }

    /// Consumes the next message if it is completely buffered and has at most `max_bytes` bytes.
    pub fn take_now(&mut self, max_bytes: usize) -> Option<BytesMut> {
        let (length, rest) = self.buffer.split_first_chunk()?;
        let length = usize::try_from(i32::from_be_bytes(*length)).ok()?;
        (length <= max_bytes.min(rest.len())).then(|| self.consume(length))
    }

    fn consume(&mut self, length: usize) -> BytesMut {
        self.searched = self.searched.saturating_sub(4 + length);
        self.buffer.advance(4);
        self.buffer.split_to(length)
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

    /// Buffers more bytes. The read is short, because [`Self::take_ping`] has to move them.
    pub(crate) async fn read_ahead(&mut self) -> io::Result<()> {
        self.buffer.reserve(MIN_READ_BYTES);
        match self
            .reader
            .read_buf(&mut (&mut self.buffer).limit(MAX_READ_BYTES))
            .await?
        {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(()),
        }
    }

    /// Frees the unused memory of the buffer.
    pub(crate) fn shrink(&mut self) {
        self.buffer = BytesMut::from(&self.buffer[..]);
    }

    /// Returns the number of bytes that have been read but not consumed.
    pub fn buffered_bytes(&self) -> usize {
        self.buffer.len()
    }

    /// Reads more bytes. The read size adapts to the traffic, so that one system call can return
    /// many requests.
    async fn fill(&mut self) -> io::Result<()> {
        let wanted = (2 * self.last).clamp(MIN_READ_BYTES, MAX_READ_BYTES);
        let read = poll_fn(|context| {
            if self.buffer.capacity() - self.buffer.len() < wanted / 2 {
                self.buffer.reserve(self.buffer.len().max(wanted));
            }
            let read = pin!(self.reader.read_buf(&mut self.buffer)).poll(context);
            if read.is_pending() && self.buffer.is_empty() {
                self.buffer = BytesMut::new();
            }
            read
        });
        self.last = read.await?;
        match self.last {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncWriteExt, duplex};

    fn run(test: impl Future<Output = ()>) {
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        runtime.unwrap().block_on(test);
    }

    #[test]
    fn messages_survive_any_segmentation_of_the_stream() {
        run(async {
            let (mut client, server) = duplex(7);
            let lengths = [0, 1, 4, 5, 3000, 0, 200_000, 2];
            let write = async move {
                for length in lengths {
                    client.write_u32(length).await.unwrap();
                    let message = vec![length as u8; length as usize];
                    client.write_all(&message).await.unwrap();
                }
            };
            let read = async move {
                let mut frames = Frames::new(server);
                for length in lengths {
                    assert_eq!(frames.peek().await.unwrap(), length.to_be_bytes());
                    let message = frames.take(length as usize).await.unwrap();
                    assert_eq!(message, vec![length as u8; length as usize]);
                }
                let end = frames.peek().await.unwrap_err();
                assert_eq!(end.kind(), io::ErrorKind::UnexpectedEof);
            };
            tokio::join!(write, read);
        });
    }

    #[test]
    fn memory_grows_with_received_bytes_not_with_the_announced_length() {
        run(async {
            let (mut client, server) = duplex(1 << 20);
            let mut frames = Frames::new(server);
            client.write_u32(1 << 30).await.unwrap();
            client.write_all(&[7; 100_000]).await.unwrap();
            drop(client);
            assert!(frames.take(1 << 30).await.is_err());
            assert_eq!(frames.buffer.len(), 100_004);
            assert!(frames.buffer.capacity() <= 200_008);
        });
    }

    #[test]
    fn a_large_message_leaves_no_large_buffer_behind() {
        run(async {
            let (mut client, server) = duplex(1 << 20);
            let mut frames = Frames::new(server);
            client.write_u32(500_000).await.unwrap();
            client.write_all(&[7; 500_000]).await.unwrap();
            frames.take(500_000).await.unwrap();
            assert_eq!(frames.buffer.capacity(), 0);
        });
    }

    #[test]
    fn take_now_returns_only_complete_messages_within_the_limit() {
        run(async {
            let mut frames = Frames::new(&b"\0\0\0\x02ab\0\0\0\x02c"[..]);
            frames.peek().await.unwrap();
            assert_eq!(frames.take_now(1), None);
            assert_eq!(frames.take_now(2).unwrap(), b"ab"[..]);
            assert_eq!(frames.take_now(2), None);
        });
    }

    #[test]
    fn pings_overtake_other_messages_but_are_not_found_in_their_data() {
        run(async {
            let ping =
                keepright_wire::jute::encode_request(-2, &keepright_wire::jute::Request::Ping);
            let stream = [&[0, 0, 0, 12], &ping[..], &ping].concat().repeat(3);
            for split in 1..stream.len() {
                let mut frames =
                    Frames::new(AsyncReadExt::chain(&stream[..split], &stream[split..]));
                let mut pings = 0;
                let mut others = Vec::new();
                while frames.read_ahead().await.is_ok() {
                    while frames.take_ping() {
                        pings += 1;
                    }
                    others.extend(std::iter::from_fn(|| frames.take_now(100)));
                }
                assert_eq!(pings, 3);
                assert_eq!(others, [&ping[..]; 3]);
            }
        });
    }

    #[test]
    fn peek_needs_only_four_bytes() {
        run(async {
            let mut frames = Frames::new(&b"ruok"[..]);
            assert_eq!(&frames.peek().await.unwrap(), b"ruok");
            assert_eq!(frames.buffer.capacity(), MIN_READ_BYTES);
        });
    }

    #[test]
    fn the_buffer_is_reused_after_a_small_message() {
        run(async {
            let mut frames = Frames::new(&[0; 4 + RETAINED_BYTES][..]);
            frames.take(RETAINED_BYTES).await.unwrap();
            assert!(frames.buffer.capacity() > 0);
        });
    }

    #[test]
    fn the_buffer_grows_by_twice_the_last_read() {
        run(async {
            for (read, capacity) in [(MIN_READ_BYTES / 2, MIN_READ_BYTES), (1500, 4500)] {
                let mut frames = Frames::new(&[0; MIN_READ_BYTES][..read]);
                frames.take(MIN_READ_BYTES).await.unwrap_err();
                assert_eq!(frames.buffer.capacity(), capacity);
            }
        });
    }
}
