//! Many datagrams in one call to the operating system.
//!
//! Spec: `spec/6-server.md`, "Datagrams". In a network a datagram holds 1,400 bytes, so a value of 1 MB is 750 of them, and each call costs as much
//! as many a write. Linux takes datagrams of one length to one peer all at once, and gives them so (`UDP_SEGMENT`, `UDP_GRO` in `udp(7)`). Where
//! that is not to be had they go one by one. What this must never do: bring datagrams out of order, or in parts.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// A socket of which the runtime tells when it has datagrams.
pub type Receiver = AsyncFd<UdpSocket>;

/// Lets the runtime watch a socket that does not block. Nobody waits to send by it: a socket of tokio would wake the loop after each
/// datagram, to say that there is room for another one (`findings/tokio-udp-wakes-after-each-send.sh`).
///
/// # Errors
/// If the system cannot watch one more.
#[allow(deprecated)] // Because of types that do not own their descriptor. This one does, and the successor is unsafe.
pub fn receiver(socket: UdpSocket) -> io::Result<Receiver> {
    AsyncFd::with_interest(socket, Interest::READABLE)
}

/// What one call takes, in bytes, and in datagrams.
const BYTES: usize = 65_000;
const SEGMENTS: usize = 64;

/// Datagrams that leave together: all of one length, but for the last one, which may be shorter.
#[derive(Debug, Default)]
pub struct Batch {
    to: Option<SocketAddr>,
    each: usize,
    bytes: Vec<u8>,
}

impl Batch {
    /// Adds a datagram if it goes with those that are there.
    pub fn add(&mut self, to: SocketAddr, datagram: &[u8]) -> bool {
        if self.bytes.is_empty() {
            self.each = datagram.len();
            self.to = Some(to);
        }
        let fits = self.to == Some(to)
            && (1..=self.each).contains(&datagram.len())
            && self.bytes.len().is_multiple_of(self.each)
            && self.bytes.len() < self.each * SEGMENTS
            && self.bytes.len() + datagram.len() <= BYTES.max(self.each);
        if fits {
            self.bytes.extend_from_slice(datagram);
        }
        fits
    }

    /// Hands out what is there, to be sent by [`send`].
    pub fn take(&mut self, send: impl FnOnce(SocketAddr, &[u8], usize)) {
        if let Some(to) = self.to.take() {
            send(to, &self.bytes, self.each);
            self.bytes.clear();
        }
    }
}

/// Sends datagrams of `each` bytes, of which the last one may be shorter.
///
/// # Errors
/// That of the last one that could not be sent.
pub fn send(socket: &UdpSocket, to: SocketAddr, datagrams: &[u8], each: usize) -> io::Result<()> {
    // Where a link takes less than a datagram, the system refuses to cut for it, but not to send.
    if datagrams.len() > each && system::send(socket, to, datagrams, each).is_ok() {
        return Ok(());
    }
    let mut done = Ok(());
    for datagram in datagrams.chunks(each.max(1)) {
        if let Err(error) = socket.send_to(datagram, to) {
            done = Err(error);
        }
    }
    done
}

pub use system::{force_buffers, prepare, receive};

#[cfg(target_os = "linux")]
mod system {
    use super::*;
    use nix::sys::socket::sockopt::{RcvBufForce, SndBufForce, UdpGroSegment};
    use nix::sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage};
    use nix::sys::socket::{recvmsg, sendmsg, setsockopt};
    use std::io::{IoSlice, IoSliceMut};
    use std::os::fd::AsRawFd;

    /// Makes room for so many bytes whatever the limit is: `CAP_NET_ADMIN` allows that. Says whether it was done.
    pub fn force_buffers(socket: &socket2::Socket, bytes: usize) -> bool {
        setsockopt(socket, RcvBufForce, &bytes).is_ok()
            && setsockopt(socket, SndBufForce, &bytes).is_ok()
    }

    /// Lets a socket receive several datagrams at a time, if the system can.
    pub fn prepare(socket: &UdpSocket) {
        if let Err(error) = setsockopt(socket, UdpGroSegment, &true) {
            tracing::debug!("datagrams come one by one: {error}");
        }
    }

    pub fn send(
        socket: &UdpSocket,
        to: SocketAddr,
        datagrams: &[u8],
        each: usize,
    ) -> io::Result<()> {
        let each = u16::try_from(each).map_err(io::Error::other)?;
        let how = [ControlMessage::UdpGsoSegments(&each)];
        let (bytes, to) = ([IoSlice::new(datagrams)], SockaddrStorage::from(to));
        sendmsg(
            socket.as_raw_fd(),
            &bytes,
            &how,
            MsgFlags::empty(),
            Some(&to),
        )?;
        Ok(())
    }

    /// Receives datagrams without waiting: from whom, how many bytes they have together, and how many each but the last.
    ///
    /// # Errors
    /// Those of `recvmsg(2)`; `WouldBlock` if there is none.
    pub fn receive(socket: &Receiver, buffer: &mut [u8]) -> io::Result<(SocketAddr, usize, usize)> {
        let mut room = nix::cmsg_space!(i32);
        let mut parts = [IoSliceMut::new(buffer)];
        let received = socket.try_io(Interest::READABLE, |socket| {
            let (fd, flags) = (socket.as_raw_fd(), MsgFlags::empty());
            Ok(recvmsg::<SockaddrStorage>(
                fd,
                &mut parts,
                Some(&mut room),
                flags,
            )?)
        })?;
        let each = received.cmsgs()?.find_map(|how| match how {
            ControlMessageOwned::UdpGroSegments(each) => usize::try_from(each).ok(),
            _ => None,
        });
        let from = received.address.and_then(|from| {
            let v4 = from.as_sockaddr_in().map(|at| SocketAddr::V4((*at).into()));
            v4.or_else(|| Some(SocketAddr::V6((*from.as_sockaddr_in6()?).into())))
        });
        let from = from.ok_or_else(|| io::Error::other("it has no sender"))?;
        let length = received.bytes;
        Ok((from, length, each.unwrap_or(length)))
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
    fn datagrams_of_one_length_leave_together_and_a_shorter_one_is_the_last() {
        let mut batch = Batch::default();
        assert!(batch.add(at(1), b"12345") && batch.add(at(1), b"67890"));
        assert!(!batch.add(at(2), b"12345"), "another peer");
        assert!(!batch.add(at(1), b"123456"), "a longer one");
        assert!(batch.add(at(1), b"1"));
        assert!(!batch.add(at(1), b"1"), "there is a shorter one");
        let mut sent = None;
        batch.take(|to, datagrams, each| sent = Some((to, datagrams.to_vec(), each)));
        assert_eq!(sent, Some((at(1), b"12345678901".to_vec(), 5)));
        assert!(batch.add(at(2), b"1"), "it is empty again");
    }

    #[test]
    fn no_more_datagrams_leave_together_than_the_system_takes() {
        for length in [1, 1400, 32 << 10, 65_507] {
            let (mut batch, datagram) = (Batch::default(), vec![0; length]);
            let count = (0..100).take_while(|_| batch.add(at(1), &datagram)).count();
            assert!((1..=SEGMENTS).contains(&count) && (count == 1 || count * length <= BYTES));
        }
    }

    #[test]
    fn a_datagram_that_leaves_does_not_wake_the_runtime() {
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
                    send(&socket, to, b"hello", 5).expect("it is sent");
                    std::thread::sleep(std::time::Duration::from_millis(2));
                }
            });
            sending.await.expect("it ends");
        });
        assert!(runtime.metrics().worker_park_count(0) < 5);
    }

    #[tokio::test]
    async fn what_leaves_together_arrives_one_by_one() {
        let bind = || UdpSocket::bind(at(0)).expect("a socket");
        let (sender, receiver) = (bind(), bind());
        let to = receiver.local_addr().expect("an address");
        prepare(&receiver);
        receiver.set_nonblocking(true).expect("it can be");
        let receiver = super::receiver(receiver).expect("there is a runtime");
        let datagrams: Vec<u8> = (0..10_000).map(|place| (place / 1400) as u8).collect();
        send(&sender, to, &datagrams, 1400).expect("it is sent");
        let (mut buffer, mut found) = (vec![0; 1 << 16], Vec::new());
        while found.len() < 8 {
            drop(receiver.readable().await.expect("it comes"));
            let Ok((from, length, each)) = receive(&receiver, &mut buffer) else {
                continue;
            };
            assert_eq!(Some(from), sender.local_addr().ok());
            found.extend(buffer[..length].chunks(each).map(<[u8]>::to_vec));
        }
        assert_eq!(found.concat(), datagrams);
        assert_eq!(found.iter().map(Vec::len).max(), Some(1400));
    }
}
