//! Datagrams that wait for the event loop here, because the system has little room for them.
//!
//! Spec: `spec/6-server.md`, "Datagrams". Most systems give a socket 208 KB unless they are told otherwise (`net.core.rmem_max`). That is
//! full when the event loop is busy for some milliseconds, and what comes then is lost. So a thread that does nothing else takes datagrams
//! as soon as they come. What it must never do: keep more than a bounded amount.

use crate::batches::{Receiver, receiver};
use crate::sockets::{receive, wait};
use std::collections::VecDeque;
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use tokio::sync::Notify;

/// So many are taken before the thread looks whether it is to end.
const BATCH: usize = 512;

/// Datagrams from one peer that came together.
struct Arrived {
    from: SocketAddr,
    bytes: Vec<u8>,
    /// The length of each; the last one may be shorter.
    each: usize,
}

#[derive(Default)]
struct Shared {
    /// What waits, and how many bytes that is.
    waiting: Mutex<(VecDeque<Arrived>, usize)>,
    has_come: Notify,
    ends: Notify,
}

impl Shared {
    fn waiting(&self) -> MutexGuard<'_, (VecDeque<Arrived>, usize)> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keeps datagrams, or loses them, as any network may, if there is no room.
    fn keep(&self, room: usize, from: SocketAddr, bytes: &[u8], each: usize) {
        let mut waiting = self.waiting();
        if waiting.1 + bytes.len() > room {
            return;
        }
        waiting.1 += bytes.len();
        let bytes = bytes.to_vec();
        waiting.0.push_back(Arrived { from, bytes, each });
        drop(waiting);
        self.has_come.notify_one();
    }
}

/// What a thread has taken out of some sockets. Dropping it ends the thread.
pub struct Backlog(Arc<Shared>);

impl Backlog {
    /// Begins to take datagrams, and keeps up to `room` bytes of them.
    ///
    /// # Errors
    /// If the system has no thread for that.
    pub fn start(sockets: Vec<UdpSocket>, room: usize) -> io::Result<Self> {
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
            .spawn(move || runtime.block_on(take(&sockets, room, &kept)))?;
        Ok(Self(shared))
    }

    /// Waits until there are datagrams.
    pub async fn readable(&self) {
        while self.0.waiting().0.is_empty() {
            self.0.has_come.notified().await;
        }
    }

    /// Takes about `limit` datagrams without waiting.
    pub fn receive(&self, limit: usize, mut take: impl FnMut(SocketAddr, &[u8])) {
        let mut taken = 0;
        while taken < limit {
            let mut waiting = self.0.waiting();
            let Some(arrived) = waiting.0.pop_front() else {
                return;
            };
            waiting.1 -= arrived.bytes.len();
            drop(waiting);
            for datagram in arrived.bytes.chunks(arrived.each) {
                take(arrived.from, datagram);
                taken += 1;
            }
        }
    }
}

impl Drop for Backlog {
    fn drop(&mut self) {
        self.0.ends.notify_one();
    }
}

async fn take(sockets: &[Receiver], room: usize, shared: &Shared) {
    let mut buffer = vec![0; 1 << 16];
    loop {
        tokio::select! {
            () = wait(sockets) => {}
            () = shared.ends.notified() => return,
        }
        receive(sockets, BATCH, &mut buffer, |from, bytes, each| {
            shared.keep(room, from, bytes, each);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    #[tokio::test]
    async fn more_waits_than_the_system_has_room_for() {
        const LENGTH: usize = 1000;
        let bind = || UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).expect("a socket");
        let (sender, receiver) = (bind(), bind());
        let to = receiver.local_addr().expect("an address");
        receiver.set_nonblocking(true).expect("it can be");
        socket2::SockRef::from(&receiver)
            .set_recv_buffer_size(1)
            .expect("it gets the least");
        let backlog = Backlog::start(vec![receiver], usize::MAX).expect("a thread");
        for number in 0..100 {
            sender.send_to(&[number; LENGTH], to).expect("it is sent");
            // The network is as fast as the thread.
            while backlog.0.waiting().0.len() <= usize::from(number) {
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
    fn what_there_is_no_room_for_is_lost() {
        let backlog = Backlog(Arc::default());
        let from = (Ipv4Addr::LOCALHOST, 1).into();
        for letter in [b"aaab", b"bbbc", b"cccd"] {
            backlog.0.keep(10, from, letter, 3);
        }
        let mut taken = Vec::new();
        backlog.receive(usize::MAX, |_, datagram| taken.push(datagram.to_vec()));
        assert_eq!(taken, [&b"aaa"[..], b"b", b"bbb", b"c"]);
        backlog.0.keep(10, from, b"e", 1);
        backlog.receive(1, |_, datagram| taken.push(datagram.to_vec()));
        assert_eq!(taken.pop(), Some(b"e".to_vec()), "there is room again");
    }
}
