//! Drives the event loop on a real machine.
//!
//! One task waits for the sockets, the log writer, the timers and the clients, and divides the time
//! between them. It never waits for a flush, and it ends at the first disk error.
//!
//! Spec: `spec/server/server.md`.

use super::Exit;
use super::control::Control;
use super::machine::Server;
use super::wake_timer::WakeTimer;
use crate::error::RunError;
use crate::peer::stall::Iteration;
use keepright_storage::LogEvent;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{self, Waker};
use std::time::{Duration, Instant};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};
use tokio::task::{spawn_blocking, yield_now};

/// The time after which a loop that always has work lets the runtime poll the sockets.
const POLL_INTERVAL: Duration = Duration::from_millis(4);
/// The interval of the periodic checks. They run in the next iteration, without a wake-up.
const HOUSEKEEPING_INTERVAL: Duration = Duration::from_secs(1);
/// The longest wait in which the log writer may leave the loop asleep.
const MAX_SAVED_DELAY: Duration = Duration::from_millis(50);

/// An event of the log writer, and the time at which it occurred.
pub(crate) type TimedLogEvent = (Instant, LogEvent);

/// Runs the event loop until it ends. Returns `None` if a test has killed the server. Call this on
/// a `LocalSet`.
///
/// # Errors
///
/// Returns an error if the log writer fails, or if no timer is available.
pub(crate) async fn run(
    server: &mut Server,
    log_events: &mut UnboundedReceiver<TimedLogEvent>,
    controls: &mut UnboundedReceiver<Control>,
) -> Result<Option<Exit>, RunError> {
    let network = Arc::clone(&server.io.network);
    let mut timer = WakeTimer::new().map_err(RunError::Timer)?;
    let mut housekeeping_at = Instant::now() + HOUSEKEEPING_INTERVAL;
    // Client requests can be slow. After each batch of them, all other work gets up to the same
    // amount of time, which also lets the connections send their responses.
    let mut pause_until = Instant::now();
    let mut woke_at = Instant::now();
    let mut busy = Duration::ZERO;
    loop {
        server.end_iteration();
        for encoding in server.link_layer.take_encodings() {
            let network = Arc::clone(&network);
            spawn_blocking(move || encoding.run(|| network.wake.notify_one()));
        }
        let now = Instant::now();
        network.on_iteration(Iteration {
            ended_at: now,
            cpu_limit: server.cpu_limit(),
        });
        if let Some(exit) = server.poll_exit() {
            return Ok(Some(exit));
        }
        let requests_paused = now < pause_until && server.clients.has_requests();
        let deadline = server.deadline();
        let is_due = deadline <= now;
        busy += now - woke_at;
        if requests_paused || is_due || busy >= POLL_INTERVAL {
            busy = Duration::ZERO;
            yield_now().await;
        }
        let delays_saved = server.may_delay_saved() && deadline <= now + MAX_SAVED_DELAY;
        let next_log_event = poll_fn(|context| {
            if delays_saved {
                // The queue remembers the waker of the last poll, so this must replace it.
                log_events.poll_recv(&mut task::Context::from_waker(Waker::noop()))
            } else {
                log_events.poll_recv(context)
            }
        });
        let mut has_datagrams = false;
        let mut has_fired = false;
        let mut log_event = None;
        tokio::select! {
            () = network.wake.notified() => has_datagrams = true,
            // The requests are handled after this statement.
            () = server.clients.requests(), if !requests_paused => pause_until = now,
            // This branch becomes ready when there is no other work.
            () = yield_now(), if requests_paused => pause_until = now,
            event = next_log_event => log_event = Some(event.ok_or(RunError::WriterGone)?),
            () = timer.wait(now, deadline) => has_fired = true,
            Some(control) = controls.recv() => {
                if server.on_control(control).is_break() {
                    return Ok(None);
                }
            }
        }
        woke_at = Instant::now();
        // All events that are ready share one iteration, and thus its packets and its flush.
        if is_due || has_fired {
            server.on_timers();
        }
        if pin!(network.wake.notified()).enable() || has_datagrams {
            on_datagrams(server);
        }
        while let Some(event) = log_event.take().or_else(|| log_events.try_recv().ok()) {
            on_log_event(server, event)?;
        }
        if server.clients.has_requests()
            && let start = Instant::now()
            && start >= pause_until
        {
            server.on_requests();
            pause_until = Instant::now() + start.elapsed();
        }
        if woke_at >= housekeeping_at {
            housekeeping_at = woke_at + HOUSEKEEPING_INTERVAL;
            network.review_addresses();
            server.on_housekeeping();
        }
        server.review_memory(woke_at);
    }
}

/// Returns the failure that the log writer has reported after the end of [`run`], if there is one.
pub(crate) fn last_failure(events: &mut UnboundedReceiver<TimedLogEvent>) -> Result<(), RunError> {
    while let Ok((_, event)) = events.try_recv() {
        if let LogEvent::Failed(error) = event {
            return Err(RunError::Storage(error));
        }
    }
    Ok(())
}

/// Returns the function through which a log writer reports to [`run`].
pub(crate) fn report_to(events: UnboundedSender<TimedLogEvent>) -> impl FnMut(LogEvent) {
    // The receiver is dropped only during shutdown.
    move |event| drop(events.send((Instant::now(), event)))
}

fn on_datagrams(server: &mut Server) {
    server.process_peer_messages();
    let undecodable = std::mem::take(&mut server.link_layer.undecodable);
    if undecodable > 0 {
        tracing::warn!(
            count = undecodable,
            hint =
                "read the logs of the other servers: the sender of a corrupt snapshot reports it",
            "discarded peer messages that are malformed or fail verification"
        );
    }
}

fn on_log_event(server: &mut Server, (at, event): TimedLogEvent) -> Result<(), RunError> {
    let count = match event {
        LogEvent::Saved(count) => count,
        LogEvent::Failed(error) => return Err(RunError::Storage(error)),
    };
    server.on_flush(at, count);
    server.on_saved(count);
    Ok(())
}
