//! Schedules the requests of a load test with a fixed rate.
//!
//! A request's latency starts when it is due. Tokio's timers fire up to two milliseconds late,
//! which is longer than most requests take. A thread with a precise sleep wakes the clients
//! instead.

use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// The schedule of all clients. They share the rate and send in rotation.
pub(super) struct Pacer {
    /// The total number of requests per second.
    rate: u32,
    /// The time of the first request. The first call that needs it sets it.
    start: OnceLock<Instant>,
    /// One signal for each client.
    signals: Vec<Notify>,
}

impl Pacer {
    /// Creates a schedule of `rate` requests per second for at least one client.
    pub(super) fn new(rate: u32, clients: u32) -> Self {
        Self {
            rate: rate.max(1),
            start: OnceLock::new(),
            signals: (0..clients).map(|_| Notify::new()).collect(),
        }
    }

    /// Starts the thread that wakes the clients. It ends after they have dropped the pacer.
    pub(super) fn start(self: &Arc<Self>) {
        let pacer = Arc::clone(self);
        thread::spawn(move || {
            for number in (0..).take_while(|_| Arc::strong_count(&pacer) > 1) {
                for (client, signal) in pacer.signals.iter().enumerate() {
                    thread::sleep(pacer.due(client, number) - Instant::now());
                    signal.notify_one();
                }
            }
        });
    }

    /// Returns the time at which a client's request is due. Both arguments count from 0.
    pub(super) fn due(&self, client: usize, number: u64) -> Instant {
        let position = number * self.signals.len() as u64 + client as u64;
        *self.start.get_or_init(Instant::now) + Duration::from_secs(position) / self.rate
    }

    /// Waits until another request of the client has become due.
    pub(super) async fn wait(&self, client: usize) {
        self.signals[client].notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_share_the_rate_in_rotation() {
        let pacer = Pacer::new(100, 3);
        let requests = [(1, 0), (2, 0), (0, 1), (2, 100)];
        let delays = requests.map(|(client, number)| pacer.due(client, number) - pacer.due(0, 0));
        assert_eq!(delays.map(|delay| delay.as_millis()), [10, 20, 30, 3020]);
    }
}
