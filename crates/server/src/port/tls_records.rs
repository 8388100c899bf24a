//! Puts each message to a client into its own TLS record, as ZooKeeper does.
//!
//! Some clients depend on this. kazoo reads one message and then waits until its socket is
//! readable. A second message in the same record has already left the socket, so kazoo would not
//! process it until more data arrives, which can take a third of the session timeout.
//!
//! The records collect in the buffer of rustls, and a flush sends many with one system call.
//!
//! Spec: `spec/server/clients.md`.

use crate::port::stats::LENGTH_PREFIX_BYTES;
use std::io::{self, Write};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

/// A TLS stream that starts a new record for each length-prefixed message.
///
/// A write that starts a message must contain its whole length prefix. The response to a
/// four-letter command has no prefix and is sent unchanged, in records of any size.
pub(crate) struct RecordPerMessage {
    stream: TlsStream<TcpStream>,
    /// The number of bytes of the current message that have not been written yet.
    remaining: usize,
}

impl RecordPerMessage {
    pub(crate) fn new(stream: TlsStream<TcpStream>) -> Self {
        Self {
            stream,
            remaining: 0,
        }
    }

    /// Encrypts `bytes` until the buffer of rustls is full, and returns how many it has taken.
    fn encrypt(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut writer = self.stream.get_mut().1.writer();
        let mut rest = bytes;
        while !rest.is_empty() {
            if self.remaining == 0 {
                let length = rest.first_chunk().map_or(0, |it| u32::from_be_bytes(*it));
                self.remaining = LENGTH_PREFIX_BYTES.saturating_add(length as usize);
            }
            // rustls never combines two writes in one record.
            let taken = writer.write(&rest[..self.remaining.min(rest.len())])?;
            if taken == 0 {
                break;
            }
            self.remaining -= taken;
            rest = &rest[taken..];
        }
        Ok(bytes.len() - rest.len())
    }
}

impl AsyncWrite for RecordPerMessage {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let taken = self.encrypt(bytes)?;
        if taken > 0 {
            return Poll::Ready(Ok(taken));
        }
        ready!(self.as_mut().poll_flush(context))?;
        Poll::Ready(self.encrypt(bytes))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

impl AsyncRead for RecordPerMessage {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}
