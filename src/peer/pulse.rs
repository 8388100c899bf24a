//! Says hello while the event loop is busy.
//!
//! Spec: `spec/6-server.md`, "Links". A large snapshot or a long request may hold the loop for longer than the others wait for a hello. A
//! server that is busy is not gone: another leader would have the same to do, and the ensemble would go from one to the next. What
//! this must never do: speak for a server that hangs for good.

use crate::sockets::Senders;
use crate::transport::Greeting;
use crate::transport::links::BEAT;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::thread;
use std::time::{Duration, Instant};

/// The last hello of a server, which a thread repeats when the next one is late. It stops when this is dropped.
pub struct Pulse(Arc<Mutex<Said>>);

struct Said {
    at: Instant,
    hello: Greeting,
}

impl Pulse {
    /// Repeats hellos by these sockets, for a loop that is busy for no longer than `patience`.
    ///
    /// # Errors
    /// If there can be no other thread.
    pub fn start(senders: Arc<Senders>, patience: Duration) -> std::io::Result<Self> {
        let said = Arc::new(Mutex::new(Said {
            at: Instant::now(),
            hello: Greeting::default(),
        }));
        let watched = Arc::downgrade(&said);
        thread::Builder::new()
            .name("pulse".to_owned())
            .spawn(move || repeat(&watched, &senders, patience))?;
        Ok(Self(said))
    }

    /// The loop itself has said hello.
    pub fn on_hello(&self, hello: Greeting) {
        let at = Instant::now();
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Said { at, hello };
    }
}

fn repeat(said: &Weak<Mutex<Said>>, senders: &Senders, patience: Duration) {
    while let Some(said) = said.upgrade() {
        let said = said.lock().unwrap_or_else(PoisonError::into_inner);
        let late = said.at.elapsed();
        if late > 2 * BEAT && late < patience {
            said.hello.say(|to, datagram| senders.send(to, datagram));
        }
        drop(said);
        thread::sleep(BEAT);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::Transport;
    use std::net::{Ipv4Addr, UdpSocket};
    use types::ServerId;

    #[test]
    fn the_last_hello_is_repeated_when_the_next_one_is_late_until_the_server_stops() {
        let socket = || UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).expect("a socket");
        let peer = socket();
        let patience = Some(Duration::from_secs(10));
        peer.set_read_timeout(patience).expect("a timeout");
        let pulse =
            Pulse::start(Senders::of(socket()), Duration::from_secs(600)).expect("a thread");
        let mut transport = Transport::new(ServerId(1), 0, false);
        transport.set_address(ServerId(2), peer.local_addr().expect("an address"));
        pulse.on_hello(transport.greeting(transport.links.hello()));
        let mut buffer = [0; 99];
        for _ in 0..2 {
            let length = peer.recv(&mut buffer).expect("it comes");
            assert!(buffer[..length].starts_with(b"K"), "a hello");
        }
        let said = Arc::downgrade(&pulse.0);
        drop(pulse);
        while said.strong_count() > 0 {
            thread::sleep(BEAT);
        }
    }
}
