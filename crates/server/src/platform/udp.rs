//! A nonblocking UDP socket that any thread can read and write, and that a runtime can wait for.

use quinn_udp::{RecvMeta, Transmit, UdpSocketState};
use socket2::{SockRef, Socket};
use std::io::{self, ErrorKind, IoSliceMut};
use std::net::IpAddr;
use tokio::io::Interest;

/// The events of a socket. On Linux, an ICMP error does not make it readable.
#[cfg(unix)]
const EVENTS: Interest = Interest::READABLE.add(Interest::ERROR);
/// Smaller socket buffers than this are not worth requesting.
const MIN_BUFFER_BYTES: usize = 1 << 20;

/// A UDP socket. If it is connected, it also receives the ICMP error of a closed port.
pub struct Udp {
    /// Tokio's `UdpSocket` would also wake the runtime after each send
    /// (`findings/tokio-udp-wakes-after-each-send.sh`).
    #[cfg(unix)]
    io: tokio::io::unix::AsyncFd<Socket>,
    #[cfg(windows)]
    io: tokio::net::UdpSocket,
    state: UdpSocketState,
    /// Whether a send must not name the destination. macOS requires that on a connected socket.
    omits_destination: bool,
}

impl Udp {
    /// Registers a bound or connected socket with the current runtime, and requests buffers of up
    /// to `buffer_bytes` from the kernel.
    ///
    /// # Errors
    /// Fails if the socket cannot be configured or registered.
    pub fn new(socket: Socket, buffer_bytes: usize) -> io::Result<Self> {
        for set in [Socket::set_recv_buffer_size, Socket::set_send_buffer_size] {
            // Linux reduces a size that is too large, but macOS rejects it.
            let mut bytes = buffer_bytes;
            while set(&socket, bytes).is_err() && bytes > MIN_BUFFER_BYTES {
                bytes /= 2;
            }
        }
        let state = UdpSocketState::new((&socket).into())?;
        let omits_destination = !cfg!(target_os = "linux") && socket.peer_addr().is_ok();
        // The deprecation concerns types that do not own their descriptor. This type does, and the
        // replacement is unsafe.
        #[cfg(unix)]
        #[allow(deprecated)]
        let io = tokio::io::unix::AsyncFd::with_interest(socket, EVENTS)?;
        #[cfg(windows)]
        let io = tokio::net::UdpSocket::from_std(socket.into())?;
        Ok(Self {
            io,
            state,
            omits_destination,
        })
    }

    /// Returns the local address.
    pub fn local_ip(&self) -> Option<IpAddr> {
        Some(SockRef::from(&self.io).local_addr().ok()?.as_socket()?.ip())
    }

    /// Sends a datagram.
    ///
    /// # Errors
    /// Fails if the kernel rejects it, or reports the ICMP error of an earlier datagram instead.
    pub fn send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        if self.omits_destination {
            return SockRef::from(&self.io).send(transmit.contents).map(drop);
        }
        self.state.try_send((&self.io).into(), transmit)
    }

    /// Receives with one system call, and returns the number of buffers that it has filled.
    ///
    /// # Errors
    /// Returns `WouldBlock` if nothing has arrived, and `ConnectionRefused` if an earlier datagram
    /// has reached a closed port. Windows also reports the latter if the socket is not connected.
    pub fn receive(
        &self,
        buffers: &mut [IoSliceMut<'_>],
        metas: &mut [RecvMeta],
    ) -> Result<usize, ErrorKind> {
        let received = self.state.recv((&self.io).into(), buffers, metas);
        received.map_err(|error| kind_of(&error))
    }

    /// Discards the datagrams and the ICMP errors that have arrived.
    pub fn discard_received(&self) {
        let socket = SockRef::from(&self.io);
        let is_empty = |error| kind_of(&error) != ErrorKind::ConnectionRefused;
        while !socket
            .recv(&mut [std::mem::MaybeUninit::uninit()])
            .is_err_and(is_empty)
        {}
    }

    /// Waits until something may have arrived, and calls `receive`. That function returns whether
    /// more may be waiting, and this one returns the same.
    ///
    /// # Errors
    /// Fails if the runtime is shutting down.
    pub async fn when_ready(&self, receive: impl FnOnce() -> bool) -> io::Result<bool> {
        #[cfg(unix)]
        {
            let mut ready = self.io.ready(EVENTS).await?;
            let has_more = receive();
            if !has_more {
                ready.clear_ready();
            }
            Ok(has_more)
        }
        #[cfg(windows)]
        {
            self.io.readable().await?;
            // Only this error makes Tokio watch the socket again.
            let read = || receive().then_some(()).ok_or(ErrorKind::WouldBlock.into());
            Ok(self.io.try_io(Interest::READABLE, read).is_ok())
        }
    }
}

/// Returns the kind that an error would have on Unix.
fn kind_of(error: &io::Error) -> ErrorKind {
    match error.kind() {
        ErrorKind::ConnectionReset if cfg!(windows) => ErrorKind::ConnectionRefused,
        kind => kind,
    }
}
