//! Messages from a stream, each with its length in four bytes before it.
//!
//! Spec: `spec/6-server.md`, "Greedy clients". What it must never do: take memory for what a client has only announced.

use bytes::{Buf, BytesMut};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt};

/// What a connection that says little has for reading, in bytes.
const LEAST: usize = 2 << 10;
/// The same for one that says much.
const BUSY: usize = 16 << 10;
/// Above this a buffer goes back to the system as soon as it is empty.
const MOST: usize = 64 << 10;

/// The bytes that have come and are not used yet.
pub struct Frames<R> {
    reader: R,
    buffer: BytesMut,
    /// How many bytes the last read has brought.
    last: usize,
}

impl<R: AsyncRead + Unpin> Frames<R> {
    pub fn new(reader: R) -> Self {
        let buffer = BytesMut::new();
        Self {
            reader,
            buffer,
            last: 0,
        }
    }

    /// The next four bytes, which stay.
    pub async fn peek(&mut self) -> io::Result<[u8; 4]> {
        while self.buffer.len() < 4 {
            self.more().await?;
        }
        let mut first = [0; 4];
        first.copy_from_slice(&self.buffer[..4]);
        Ok(first)
    }

    /// Takes the message that [`Self::peek`] has shown the length of.
    pub async fn take(&mut self, length: usize) -> io::Result<BytesMut> {
        while self.buffer.len() < 4 + length {
            self.more().await?;
        }
        self.buffer.advance(4);
        let message = self.buffer.split_to(length);
        if self.buffer.is_empty() && message.len() > MOST {
            self.buffer = BytesMut::new();
        }
        Ok(message)
    }

    /// Takes the next message if it has come whole, and has at most so many bytes.
    pub fn take_now(&mut self, most: usize) -> Option<BytesMut> {
        let (length, rest) = self.buffer.split_first_chunk()?;
        let length = usize::try_from(i32::from_be_bytes(*length)).ok()?;
        (length <= most.min(rest.len())).then(|| {
            self.buffer.advance(4);
            self.buffer.split_to(length)
        })
    }

    /// Waits until there is more than there was. The buffer grows with what has come, so that many requests take one call.
    async fn more(&mut self) -> io::Result<()> {
        let wanted = (2 * self.last).clamp(LEAST, BUSY);
        if self.buffer.capacity() - self.buffer.len() < wanted / 2 {
            self.buffer.reserve(self.buffer.len().max(wanted));
        }
        self.last = self.reader.read_buf(&mut self.buffer).await?;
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
    fn messages_come_out_as_they_went_in_however_the_stream_cuts_them() {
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
    fn a_message_takes_memory_for_what_has_come_of_it_and_not_for_what_was_announced() {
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
    fn without_waiting_only_what_has_come_whole_and_is_small_enough_is_taken() {
        run(async {
            let mut frames = Frames::new(&b"\0\0\0\x02ab\0\0\0\x02c"[..]);
            frames.peek().await.unwrap();
            assert_eq!(frames.take_now(1), None);
            assert_eq!(frames.take_now(2).unwrap(), b"ab"[..]);
            assert_eq!(frames.take_now(2), None);
        });
    }

    #[test]
    fn four_bytes_are_enough_to_look_at() {
        run(async {
            let mut frames = Frames::new(&b"ruok"[..]);
            assert_eq!(&frames.peek().await.unwrap(), b"ruok");
            assert_eq!(frames.buffer.capacity(), LEAST);
        });
    }

    #[test]
    fn the_buffer_of_a_message_that_is_not_large_serves_the_next_one() {
        run(async {
            let mut frames = Frames::new(&[0; 4 + MOST][..]);
            frames.take(MOST).await.unwrap();
            assert!(frames.buffer.capacity() > 0);
        });
    }

    #[test]
    fn where_the_last_read_would_not_fit_again_room_is_made_for_twice_as_much() {
        run(async {
            for (read, capacity) in [(LEAST / 2, LEAST), (1500, 4500)] {
                let mut frames = Frames::new(&[0; LEAST][..read]);
                frames.take(LEAST).await.unwrap_err();
                assert_eq!(frames.buffer.capacity(), capacity);
            }
        });
    }
}
