//! Sends and receives many datagrams per system call, with UDP segmentation offload.
//!
//! Outside loopback a datagram holds 1,400 bytes, so a 1 MB value takes 750 datagrams, and a system
//! call for each would be expensive. Linux can send and receive equal-sized datagrams for one peer
//! in one call (`UDP_SEGMENT` and `UDP_GRO` in `udp(7)`). Other systems use one call per datagram.
//! Batching never reorders or splits a datagram.
//!
//! `quinn-udp` offers the same offload, but it forbids IP fragmentation. The transport has no path
//! MTU discovery, so it needs fragmentation on links with a small MTU, such as tunnels.
//!
//! Spec: `spec/6-server.md`.

use std::future::poll_fn;
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::task::Poll;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// A socket that the runtime watches for incoming datagrams.
pub type Receiver = AsyncFd<UdpSocket>;

/// Registers a nonblocking socket with the runtime, for reading only.
///
/// Tokio's `UdpSocket` also registers for writing, and would wake the event loop after each sent
/// datagram (`findings/tokio-udp-wakes-after-each-send.sh`).
///
/// # Errors
/// Fails if the socket cannot be registered.
// The deprecation concerns types that do not own their descriptor. This type does, and the
// replacement is unsafe.
#[allow(deprecated)]
pub fn receiver(socket: UdpSocket) -> io::Result<Receiver> {
    AsyncFd::with_interest(socket, Interest::READABLE)
}

/// Waits until one of the sockets is readable.
pub async fn wait(sockets: &[Receiver]) {
    poll_fn(|context| {
        // An error is reported by the following read.
        let is_ready = |socket: &Receiver| socket.poll_read_ready(context).is_ready();
        if sockets.iter().any(is_ready) {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    })
    .await;
}

/// Reads about `limit` datagrams from each socket, without blocking.
///
/// `take` receives the sender, the concatenated datagrams of one system call, and the length of
/// each datagram. The last datagram may be shorter.
pub fn receive(
    sockets: &[Receiver],
    limit: usize,
    buffer: &mut [u8],
    mut take: impl FnMut(SocketAddr, &[u8], usize),
) {
    for socket in sockets {
        let mut taken = 0;
        while taken < limit {
            match system::receive(socket, buffer) {
                Ok((from, length, segment_size)) => {
                    let segment_size = segment_size.max(1);
                    take(from, &buffer[..length], segment_size);
                    taken += 1 + length / segment_size;
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => {
                    taken += 1;
                    tracing::debug!(%error, "failed to receive datagram");
                }
            }
        }
    }
}

/// The limits of one system call, in bytes and in datagrams.
const MAX_BATCH_BYTES: usize = 65_000;
const MAX_BATCH_DATAGRAMS: usize = 64;

/// Datagrams for one peer that are sent together. All have the same length, except that the last
/// may be shorter.
#[derive(Debug, Default)]
pub struct Batch {
    to: Option<SocketAddr>,
    segment_size: usize,
    bytes: Vec<u8>,
}

impl Batch {
    /// Adds a datagram. Returns `false` if it cannot be sent together with the previous ones.
    pub fn add(&mut self, to: SocketAddr, datagram: &[u8]) -> bool {
        if self.bytes.is_empty() {
            self.segment_size = datagram.len();
            self.to = Some(to);
        }
        let fits = self.to == Some(to)
            && (1..=self.segment_size).contains(&datagram.len())
            && self.bytes.len().is_multiple_of(self.segment_size)
            && self.bytes.len() < self.segment_size * MAX_BATCH_DATAGRAMS
            && self.bytes.len() + datagram.len() <= MAX_BATCH_BYTES.max(self.segment_size);
        if fits {
            self.bytes.extend_from_slice(datagram);
        }
        fits
    }

    /// Empties the batch and passes its content to a function that calls [`send`].
    pub fn take(&mut self, send: impl FnOnce(SocketAddr, &[u8], usize)) {
        if let Some(to) = self.to.take() {
            send(to, &self.bytes, self.segment_size);
            self.bytes.clear();
        }
    }
}

/// Sends concatenated datagrams of `segment_size` bytes. The last one may be shorter.
///
/// # Errors
/// Returns the error of the last datagram that could not be sent.
pub fn send(
    socket: &UdpSocket,
    to: SocketAddr,
    datagrams: &[u8],
    segment_size: usize,
) -> io::Result<()> {
    // If the MTU is smaller than a datagram, the kernel rejects segmentation offload. It still
    // sends single datagrams, with IP fragmentation.
    if datagrams.len() > segment_size && system::send(socket, to, datagrams, segment_size).is_ok() {
        return Ok(());
    }
    let mut done = Ok(());
    for datagram in datagrams.chunks(segment_size.max(1)) {
        if let Err(error) = socket.send_to(datagram, to) {
            done = Err(error);
        }
    }
    done
}

pub use system::{force_buffers, prepare};

#[cfg(target_os = "linux")]
mod system {
    use super::*;
    use nix::sys::socket::sockopt::{RcvBufForce, SndBufForce, UdpGroSegment};
    use nix::sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage};
    use nix::sys::socket::{recvmsg, sendmsg, setsockopt};
    use std::io::{IoSlice, IoSliceMut};
    use std::os::fd::AsRawFd;

    /// Sets the socket buffer sizes beyond the system limit, which requires `CAP_NET_ADMIN`.
    /// Returns whether it succeeded.
    pub fn force_buffers(socket: &socket2::Socket, bytes: usize) -> bool {
        setsockopt(socket, RcvBufForce, &bytes).is_ok()
            && setsockopt(socket, SndBufForce, &bytes).is_ok()
    }

    /// Enables receive offload, if the kernel supports it.
    pub fn prepare(socket: &UdpSocket) {
        if let Err(error) = setsockopt(socket, UdpGroSegment, &true) {
            tracing::debug!(%error, "UDP receive offload is unavailable");
        }
    }

    pub fn send(
        socket: &UdpSocket,
        to: SocketAddr,
        datagrams: &[u8],
        segment_size: usize,
    ) -> io::Result<()> {
        let segment_size = u16::try_from(segment_size).map_err(io::Error::other)?;
        let how = [ControlMessage::UdpGsoSegments(&segment_size)];
        let (bytes, to) = ([IoSlice::new(datagrams)], SockaddrStorage::from(to));
        let (fd, flags) = (socket.as_raw_fd(), MsgFlags::empty());
        sendmsg(fd, &bytes, &how, flags, Some(&to))?;
        Ok(())
    }

    /// Receives without blocking. Returns the sender, the total length, and the length of each
    /// datagram except the last.
    ///
    /// # Errors
    /// Returns the errors of `recvmsg(2)`, and `WouldBlock` if no datagram is waiting.
    pub fn receive(socket: &Receiver, buffer: &mut [u8]) -> io::Result<(SocketAddr, usize, usize)> {
        let mut control_buffer = nix::cmsg_space!(i32);
        let mut parts = [IoSliceMut::new(buffer)];
        let received = socket.try_io(Interest::READABLE, |socket| {
            let (fd, flags) = (socket.as_raw_fd(), MsgFlags::empty());
            let control = Some(&mut control_buffer[..]);
            recvmsg::<SockaddrStorage>(fd, &mut parts, control, flags).map_err(io::Error::from)
        })?;
        let segment_size = received.cmsgs()?.find_map(|how| match how {
            ControlMessageOwned::UdpGroSegments(segment_size) => usize::try_from(segment_size).ok(),
            _ => None,
        });
        let from = received.address.and_then(|from| {
            let v4 = from.as_sockaddr_in().map(|at| SocketAddr::V4((*at).into()));
            v4.or_else(|| Some(SocketAddr::V6((*from.as_sockaddr_in6()?).into())))
        });
        let from = from.ok_or_else(|| io::Error::other("the datagram has no source address"))?;
        let length = received.bytes;
        Ok((from, length, segment_size.unwrap_or(length)))
    }
}

#[cfg(not(target_os = "linux"))]
mod system {
    use super::*;

    pub fn force_buffers(_: &socket2::Socket, _: usize) -> bool {
        false
    }

    pub fn prepare(_: &UdpSocket) {}

    pub fn send(_: &UdpSocket, _: SocketAddr, _: &[u8], _: usize) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub fn receive(socket: &Receiver, buffer: &mut [u8]) -> io::Result<(SocketAddr, usize, usize)> {
        let (length, from) =
            socket.try_io(Interest::READABLE, |socket| socket.recv_from(buffer))?;
        Ok((from, length, length))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    fn at(port: u16) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, port).into()
    }

    #[test]
    fn batch_has_datagrams_of_one_length_and_ends_with_a_shorter_one() {
        let mut batch = Batch::default();
        assert!(batch.add(at(1), b"12345") && batch.add(at(1), b"67890"));
        assert!(!batch.add(at(2), b"12345"), "another peer");
        assert!(!batch.add(at(1), b"123456"), "a longer datagram");
        assert!(batch.add(at(1), b"1"));
        assert!(!batch.add(at(1), b"1"), "a shorter datagram ends the batch");
        let mut sent = None;
        batch.take(|to, datagrams, segment_size| {
            sent = Some((to, datagrams.to_vec(), segment_size))
        });
        assert_eq!(sent, Some((at(1), b"12345678901".to_vec(), 5)));
        assert!(batch.add(at(2), b"1"), "the batch is empty again");
    }

    #[test]
    fn batch_stays_within_the_limits_of_one_system_call() {
        for length in [1, 1400, 32 << 10, 65_507] {
            let (mut batch, datagram) = (Batch::default(), vec![0; length]);
            let count = (0..100).take_while(|_| batch.add(at(1), &datagram)).count();
            assert!(
                (1..=MAX_BATCH_DATAGRAMS).contains(&count)
                    && (count == 1 || count * length <= MAX_BATCH_BYTES)
            );
        }
    }

    #[test]
    fn sending_does_not_wake_the_runtime() {
        let bind = || UdpSocket::bind(at(0)).expect("a socket");
        let (socket, peer) = (bind(), bind());
        let to = peer.local_addr().expect("an address");
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_io()
            .build()
            .expect("a runtime");
        runtime.block_on(async {
            let _watched = receiver(socket.try_clone().expect("a socket"));
            let sending = tokio::task::spawn_blocking(move || {
                for _ in 0..50 {
                    send(&socket, to, b"hello", 5).expect("sending succeeds");
                    std::thread::sleep(std::time::Duration::from_millis(2));
                }
            });
            sending.await.expect("the task finishes");
        });
        assert!(runtime.metrics().worker_park_count(0) < 5);
    }

    #[tokio::test]
    async fn batch_arrives_as_individual_datagrams() {
        let bind = || UdpSocket::bind(at(0)).expect("a socket");
        let (sender, receiver) = (bind(), bind());
        let to = receiver.local_addr().expect("an address");
        prepare(&receiver);
        receiver
            .set_nonblocking(true)
            .expect("a nonblocking socket");
        let receiver = super::receiver(receiver).expect("a runtime");
        let datagrams: Vec<u8> = (0..10_000).map(|offset| (offset / 1400) as u8).collect();
        send(&sender, to, &datagrams, 1400).expect("sending succeeds");
        let (mut buffer, mut found) = (vec![0; 1 << 16], Vec::new());
        while found.len() < 8 {
            drop(receiver.readable().await.expect("a readable socket"));
            let Ok((from, length, segment_size)) = system::receive(&receiver, &mut buffer) else {
                continue;
            };
            assert_eq!(Some(from), sender.local_addr().ok());
            found.extend(buffer[..length].chunks(segment_size).map(<[u8]>::to_vec));
        }
        assert_eq!(found.concat(), datagrams);
        assert_eq!(found.iter().map(Vec::len).max(), Some(1400));
    }
}
