//! Drives the event loop on a real machine.
//!
//! One task waits for the sockets, the log writer, the timers and the clients, and divides the time
//! between them. It never waits for a flush, and it ends at the first disk error.
//!
//! Spec: `spec/server/server.md`.

use super::event_loop::{Application, Context, EventLoop};
use super::wake_timer::WakeTimer;
use peer::network::Network;
use peer::stall::Iteration;
use std::future::poll_fn;
use std::ops::ControlFlow;
use std::pin::pin;
use std::sync::Arc;
use std::task::{self, Waker};
use std::time::{Duration, Instant};
use storage::{LogEvent, StorageError};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};
use tokio::task::{spawn_blocking, yield_now};

/// The time after which a loop that always has work lets the runtime poll the sockets.
const POLL_INTERVAL: Duration = Duration::from_millis(4);
/// The interval of the periodic checks. They run in the next iteration, without a wake-up.
const HOUSEKEEPING_INTERVAL: Duration = Duration::from_secs(1);
/// The longest wait in which the log writer may leave the loop asleep.
const MAX_SAVED_DELAY: Duration = Duration::from_millis(10);

/// An application that has real sockets and clients.
pub trait Process: Application {
    /// An infrequent event, such as a signal. All kinds share one queue, because every iteration
    /// polls every queue.
    type Control;

    /// Returns the sockets for the other servers.
    fn network(&self) -> &Arc<Network>;
    /// Returns whether client requests are waiting.
    fn has_requests(&self) -> bool;
    /// Waits until there are client requests. Dropping the future must not lose a request.
    fn wait_for_requests(&mut self) -> impl Future<Output = ()>;
    /// Passes a limited batch of client requests to the actor.
    fn on_requests(&mut self, context: &mut Context<Self>);
    /// Handles an infrequent event. If it breaks, [`run`] returns without ending the iteration.
    fn on_control(event_loop: &mut EventLoop<Self>, control: Self::Control) -> ControlFlow<Exit>;
    /// Observes that a number of saves became durable at the given time, for metrics.
    fn on_flush(&mut self, _: Instant, _: usize) {}
    /// Returns whether the pending saves can have no effect before the next message from a peer.
    /// Their completion then does not wake the loop. It is called once after each iteration.
    fn may_delay_saved(&mut self) -> bool {
        false
    }
    /// Runs the periodic checks of the process, about once per second.
    fn on_housekeeping(_: &mut EventLoop<Self>) {}
    /// Returns the processor time after which the next iteration counts as stalled, or `None` if
    /// the heartbeats should continue for syncLimit.
    fn cpu_limit(&self) -> Option<Duration> {
        None
    }
    /// Returns whether to stop after the iteration that has just ended.
    fn should_stop(&self) -> bool;
}

/// The way in which a process has asked to end.
pub enum Exit {
    /// An orderly stop. The caller of [`run`] should notify the peers.
    Stop,
    /// An imitated crash, in a test.
    Kill,
}

/// The reason why the event loop cannot continue.
#[derive(Debug, thiserror::Error)]
pub enum LoopError {
    /// The disk failed.
    #[error(transparent)]
    Storage(StorageError),
    /// The log writer thread ended without reporting an error.
    #[error("the log writer stopped unexpectedly; please report this bug and include the log")]
    WriterGone,
    /// The operating system could not provide a timer.
    #[error("cannot create a timer: {0}; raise the limit on open files")]
    Timer(std::io::Error),
}

/// An event of the log writer, and the time at which it occurred.
pub type TimedLogEvent = (Instant, LogEvent);

/// Runs the event loop until the process asks to end. Call this on a `LocalSet`.
///
/// # Errors
///
/// Returns an error if the log writer fails, or if no timer is available.
pub async fn run<P: Process>(
    event_loop: &mut EventLoop<P>,
    log_events: &mut UnboundedReceiver<TimedLogEvent>,
    controls: &mut UnboundedReceiver<P::Control>,
) -> Result<Exit, LoopError> {
    let network = Arc::clone(event_loop.app.network());
    let mut timer = WakeTimer::new().map_err(LoopError::Timer)?;
    let mut housekeeping_at = Instant::now() + HOUSEKEEPING_INTERVAL;
    // Client requests can be slow. After each batch of them, all other work gets up to the same
    // amount of time, which also lets the connections send their responses.
    let mut pause_until = Instant::now();
    let mut woke_at = Instant::now();
    let mut busy = Duration::ZERO;
    loop {
        event_loop.end_iteration();
        for encoding in event_loop.context.link_layer.take_encodings() {
            let network = Arc::clone(&network);
            spawn_blocking(move || encoding.run(|| network.wake.notify_one()));
        }
        let now = Instant::now();
        network.on_iteration(Iteration {
            ended_at: now,
            cpu_limit: event_loop.app.cpu_limit(),
        });
        if event_loop.app.should_stop() {
            return Ok(Exit::Stop);
        }
        let requests_paused = now < pause_until && event_loop.app.has_requests();
        let deadline = event_loop.deadline();
        let is_due = deadline <= now;
        busy += now - woke_at;
        if requests_paused || is_due || busy >= POLL_INTERVAL {
            busy = Duration::ZERO;
            yield_now().await;
        }
        let delays_saved = event_loop.app.may_delay_saved() && deadline <= now + MAX_SAVED_DELAY;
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
            () = event_loop.app.wait_for_requests(), if !requests_paused => pause_until = now,
            // This branch becomes ready when there is no other work.
            () = yield_now(), if requests_paused => pause_until = now,
            event = next_log_event => log_event = Some(event.ok_or(LoopError::WriterGone)?),
            () = timer.wait(now, deadline) => has_fired = true,
            Some(control) = controls.recv() => {
                if let ControlFlow::Break(exit) = P::on_control(event_loop, control) {
                    return Ok(exit);
                }
            }
        }
        woke_at = Instant::now();
        // All events that are ready share one iteration, and thus its packets and its flush.
        if is_due || has_fired {
            event_loop.on_timers();
        }
        if pin!(network.wake.notified()).enable() || has_datagrams {
            on_datagrams(event_loop);
        }
        while let Some(event) = log_event.take().or_else(|| log_events.try_recv().ok()) {
            on_log_event(event_loop, event)?;
        }
        if event_loop.app.has_requests()
            && let start = Instant::now()
            && start >= pause_until
        {
            event_loop.app.on_requests(&mut event_loop.context);
            pause_until = Instant::now() + start.elapsed();
        }
        if woke_at >= housekeeping_at {
            housekeeping_at = woke_at + HOUSEKEEPING_INTERVAL;
            network.review_addresses();
            P::on_housekeeping(event_loop);
        }
    }
}

/// Returns the function through which a log writer reports to [`run`].
pub fn report_to(events: UnboundedSender<TimedLogEvent>) -> impl FnMut(LogEvent) {
    // The receiver is dropped only during shutdown.
    move |event| drop(events.send((Instant::now(), event)))
}

fn on_datagrams(event_loop: &mut EventLoop<impl Process>) {
    event_loop.process_peer_messages();
    let undecodable = std::mem::take(&mut event_loop.context.link_layer.undecodable);
    if undecodable > 0 {
        tracing::warn!(
            count = undecodable,
            hint =
                "read the logs of the other servers: the sender of a corrupt snapshot reports it",
            "discarded peer messages that are malformed or fail verification"
        );
    }
}

fn on_log_event(
    event_loop: &mut EventLoop<impl Process>,
    (at, event): TimedLogEvent,
) -> Result<(), LoopError> {
    let count = match event {
        LogEvent::Saved(count) => count,
        LogEvent::Failed(error) => return Err(LoopError::Storage(error)),
    };
    event_loop.app.on_flush(at, count);
    event_loop.on_saved(count);
    Ok(())
}
