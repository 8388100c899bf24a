//! Repeats the link heartbeat while the event loop is busy.
//!
//! A large snapshot or a long request may block the loop for longer than peers wait for a
//! heartbeat. Replacing a busy leader would not help: its successor would have the same work, and
//! leadership would keep moving. The repetition is limited in time, so that a server that hangs is
//! still detected.
//!
//! Spec: `spec/6-server.md`.

use crate::sockets::Senders;
use crate::transport::HeartbeatDatagram;
use crate::transport::links::HEARTBEAT_INTERVAL;
use parking_lot::Mutex;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

/// The handle of a thread that repeats the last heartbeat when the next one is late. Dropping it
/// stops the thread.
pub struct Keepalive(Arc<Mutex<LastHeartbeat>>);

struct LastHeartbeat {
    at: Instant,
    heartbeat: HeartbeatDatagram,
}

impl Keepalive {
    /// Starts the thread. It covers for an event loop that is busy for at most `max_busy_time`.
    ///
    /// # Errors
    /// Fails if the thread cannot be created.
    pub fn start(senders: Arc<Senders>, max_busy_time: Duration) -> std::io::Result<Self> {
        let last = Arc::new(Mutex::new(LastHeartbeat {
            at: Instant::now(),
            heartbeat: HeartbeatDatagram::default(),
        }));
        let watched = Arc::downgrade(&last);
        thread::Builder::new()
            .name("keepalive".to_owned())
            .spawn(move || repeat(&watched, &senders, max_busy_time))?;
        Ok(Self(last))
    }

    /// Records a heartbeat that the event loop has just sent.
    pub fn on_heartbeat(&self, heartbeat: HeartbeatDatagram) {
        let at = Instant::now();
        *self.0.lock() = LastHeartbeat { at, heartbeat };
    }
}

fn repeat(last: &Weak<Mutex<LastHeartbeat>>, senders: &Senders, max_busy_time: Duration) {
    while let Some(last) = last.upgrade() {
        let last = last.lock();
        let late = last.at.elapsed();
        if late > 2 * HEARTBEAT_INTERVAL && late < max_busy_time {
            last.heartbeat
                .emit(|to, datagram| senders.send(to, datagram));
        }
        drop(last);
        thread::sleep(HEARTBEAT_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::Transport;
    use std::net::{Ipv4Addr, UdpSocket};
    use types::ServerId;

    #[test]
    fn late_heartbeat_is_repeated_until_the_handle_is_dropped() {
        let socket = || UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).expect("a socket");
        let peer = socket();
        let max_busy_time = Some(Duration::from_secs(10));
        peer.set_read_timeout(max_busy_time).expect("a timeout");
        let pulse =
            Keepalive::start(Senders::of(socket()), Duration::from_secs(600)).expect("a thread");
        let mut transport = Transport::new(ServerId(1), 0, false);
        transport.set_address(ServerId(2), peer.local_addr().expect("an address"));
        pulse.on_heartbeat(transport.heartbeat_datagram(transport.links.heartbeat()));
        let mut buffer = [0; 99];
        for _ in 0..2 {
            let length = peer.recv(&mut buffer).expect("a datagram");
            assert!(buffer[..length].starts_with(b"K"), "expected a heartbeat");
        }
        let last = Arc::downgrade(&pulse.0);
        drop(pulse);
        while last.strong_count() > 0 {
            thread::sleep(HEARTBEAT_INTERVAL);
        }
    }
}
