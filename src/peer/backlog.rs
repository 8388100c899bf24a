//! A bounded receive queue in user space, for systems with small socket buffers.
//!
//! Most systems limit a socket buffer to 208 KB by default (`net.core.rmem_max`). It fills up when
//! the event loop is busy for a few milliseconds, and further datagrams are dropped. A dedicated
//! thread therefore moves datagrams from the sockets into this queue as soon as they arrive.
//!
//! Spec: `spec/6-server.md`.

use crate::offload::{Receiver, receive, receiver, wait};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::thread;
use tokio::sync::Notify;

/// The number of datagrams that the thread reads before it checks whether it must stop.
const READ_BATCH_DATAGRAMS: usize = 512;

/// Datagrams from one peer that were received in one system call.
struct ReceivedBatch {
    from: SocketAddr,
    bytes: Vec<u8>,
    /// The length of each datagram. The last one may be shorter.
    segment_size: usize,
}

#[derive(Default)]
struct Shared {
    /// The queued datagrams and their total size in bytes.
    waiting: Mutex<(VecDeque<ReceivedBatch>, usize)>,
    has_data: Notify,
    stop: Notify,
}

impl Shared {
    /// Queues datagrams, or drops them if the queue would exceed `capacity` bytes.
    fn push(&self, capacity: usize, from: SocketAddr, bytes: &[u8], segment_size: usize) {
        let mut waiting = self.waiting.lock();
        if waiting.1 + bytes.len() > capacity {
            return;
        }
        waiting.1 += bytes.len();
        let bytes = bytes.to_vec();
        waiting.0.push_back(ReceivedBatch {
            from,
            bytes,
            segment_size,
        });
        drop(waiting);
        self.has_data.notify_one();
    }
}

/// The datagrams that a background thread has read from the sockets. Dropping it stops the thread.
pub struct Backlog(Arc<Shared>);

impl Backlog {
    /// Starts a thread that reads from `sockets` and queues up to `capacity` bytes.
    ///
    /// # Errors
    /// Fails if the thread or its runtime cannot be created.
    pub fn start(sockets: Vec<UdpSocket>, capacity: usize) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_io()
            .build()?;
        let sockets = {
            let _context = runtime.enter();
            let sockets = sockets.into_iter().map(receiver);
            sockets.collect::<io::Result<Vec<_>>>()?
        };
        let shared = Arc::<Shared>::default();
        let kept = Arc::clone(&shared);
        thread::Builder::new()
            .name("datagrams".to_owned())
            .spawn(move || runtime.block_on(take(&sockets, capacity, &kept)))?;
        Ok(Self(shared))
    }

    /// Waits until a datagram is queued.
    pub async fn readable(&self) {
        while self.0.waiting.lock().0.is_empty() {
            self.0.has_data.notified().await;
        }
    }

    /// Passes about `limit` queued datagrams to `take`, without blocking.
    pub fn receive(&self, limit: usize, mut take: impl FnMut(SocketAddr, &[u8])) {
        let mut taken = 0;
        while taken < limit {
            let mut waiting = self.0.waiting.lock();
            let Some(arrived) = waiting.0.pop_front() else {
                return;
            };
            waiting.1 -= arrived.bytes.len();
            drop(waiting);
            for datagram in arrived.bytes.chunks(arrived.segment_size) {
                take(arrived.from, datagram);
                taken += 1;
            }
        }
    }
}

impl Drop for Backlog {
    fn drop(&mut self) {
        self.0.stop.notify_one();
    }
}

async fn take(sockets: &[Receiver], capacity: usize, shared: &Shared) {
    let mut buffer = vec![0; 1 << 16];
    loop {
        tokio::select! {
            () = wait(sockets) => {}
            () = shared.stop.notified() => return,
        }
        let push = |from, bytes: &[u8], size| shared.push(capacity, from, bytes, size);
        receive(sockets, READ_BATCH_DATAGRAMS, &mut buffer, push);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    #[tokio::test]
    async fn backlog_holds_more_than_the_socket_buffer() {
        const LENGTH: usize = 1000;
        let bind = || UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).expect("a socket");
        let (sender, receiver) = (bind(), bind());
        let to = receiver.local_addr().expect("an address");
        receiver
            .set_nonblocking(true)
            .expect("a nonblocking socket");
        socket2::SockRef::from(&receiver)
            .set_recv_buffer_size(1)
            .expect("the minimum buffer size");
        let backlog = Backlog::start(vec![receiver], usize::MAX).expect("a thread");
        for number in 0..100 {
            sender
                .send_to(&[number; LENGTH], to)
                .expect("sending succeeds");
            // Send no faster than the thread reads.
            while backlog.0.waiting.lock().0.len() <= usize::from(number) {
                thread::yield_now();
            }
        }
        let mut numbers = Vec::new();
        backlog.readable().await;
        backlog.receive(60, |_, datagram| numbers.push(datagram[0]));
        assert_eq!(numbers, Vec::from_iter(0..60));
        backlog.receive(usize::MAX, |_, datagram| numbers.push(datagram[0]));
        assert_eq!(numbers, Vec::from_iter(0..100));
    }

    #[test]
    fn datagrams_beyond_the_capacity_are_dropped() {
        let backlog = Backlog(Arc::default());
        let from = (Ipv4Addr::LOCALHOST, 1).into();
        for letter in [b"aaab", b"bbbc", b"cccd"] {
            backlog.0.push(10, from, letter, 3);
        }
        let mut taken = Vec::new();
        backlog.receive(usize::MAX, |_, datagram| taken.push(datagram.to_vec()));
        assert_eq!(taken, [&b"aaa"[..], b"b", b"bbb", b"c"]);
        backlog.0.push(10, from, b"e", 1);
        backlog.receive(1, |_, datagram| taken.push(datagram.to_vec()));
        assert_eq!(
            taken.pop(),
            Some(b"e".to_vec()),
            "the queue has capacity again"
        );
    }
}
