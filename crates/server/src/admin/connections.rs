//! Limits the connections of an HTTP port, so that idle ones cannot starve the health probes.
//!
//! A port that rejected new connections at its limit would fail its probes as soon as a connection
//! pool fills it. A new connection therefore replaces an old one. Each connection is protected for
//! a short time, because otherwise a pool that reconnects at once could replace a probe before its
//! request has arrived.
//!
//! Spec: `spec/server/monitoring.md`.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{Instant, sleep};

/// The maximum number of concurrent connections per port.
const MAX_CONNECTIONS: usize = 32;
/// The time for which a new connection is protected. A probe sends its request much sooner.
const IDLE_GRACE: Duration = Duration::from_millis(20);
/// The time for which a connection is protected after its request has arrived.
const RESPONSE_GRACE: Duration = Duration::from_secs(2);
/// The interval at which a full port looks for a connection that has ended or may be replaced.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The maximum lifetime of a connection, which serves a single request.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(30);

/// The open connections of one port.
#[derive(Default)]
pub(super) struct Connections(Vec<(Lease, JoinHandle<()>)>);

/// The time until which a connection cannot be replaced.
#[derive(Clone)]
pub(super) struct Lease(Rc<Cell<Instant>>);

impl Lease {
    /// Protects the connection while the server responds to its request.
    pub(super) fn on_request(&self) {
        self.extend(RESPONSE_GRACE);
    }

    /// Protects the connection for `duration` from now, even beyond its maximum lifetime.
    pub(super) fn extend(&self, duration: Duration) {
        self.0.set(Instant::now() + duration);
    }

    fn remaining(&self) -> Duration {
        self.0.get().saturating_duration_since(Instant::now())
    }
}

impl Connections {
    /// Runs a new connection in the background. If the port is full, first closes the connection
    /// whose lease has ended first, and waits for that end if necessary.
    pub(super) async fn add<F>(&mut self, serve: impl FnOnce(Lease) -> F)
    where
        F: Future<Output = ()> + 'static,
    {
        self.free_one_slot().await;
        let lease = Lease(Rc::new(Cell::new(Instant::now() + IDLE_GRACE)));
        let connection = serve(lease.clone());
        let own = lease.clone();
        let task = spawn_local(async move {
            let timeout = async {
                sleep(CONNECTION_TIMEOUT).await;
                while !own.remaining().is_zero() {
                    sleep(own.remaining()).await;
                }
            };
            // A timeout affects only this client, so it is not logged.
            tokio::select! {
                () = connection => {}
                () = timeout => {}
            }
        });
        self.0.push((lease, task));
    }

    async fn free_one_slot(&mut self) {
        loop {
            self.0.retain(|(_, task)| !task.is_finished());
            if self.0.len() < MAX_CONNECTIONS {
                return;
            }
            self.0.sort_by_key(|(lease, _)| lease.0.get());
            if self.0[0].0.remaining().is_zero() {
                let (_, task) = self.0.remove(0);
                task.abort();
                // The socket is closed when the task has ended.
                return drop(task.await);
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
