//! Timers whose deadline can move without waking a thread.
//!
//! On Linux, each one is a `timerfd`. A Tokio timer interrupts the runtime whenever it moves
//! earlier, and it wakes the thread once more for each level of the timer wheel that it passes.
//! Other systems use Tokio's timer and a plain sleep, and wake up more often.

use std::io;
use std::time::Instant;

/// A timer for a task of the current runtime.
pub struct TaskTimer(system::TaskTimer);

impl TaskTimer {
    /// Creates a timer. Set it before the first wait.
    ///
    /// # Errors
    /// Fails if the process has no free file descriptor.
    pub fn new() -> io::Result<Self> {
        system::TaskTimer::new().map(Self)
    }

    /// Replaces the deadline.
    pub fn set(&mut self, deadline: Instant) {
        self.0.set(deadline);
    }

    /// Waits until the deadline, or until a replaced one. Set the timer again afterwards. Dropping
    /// the future has no effect on the timer.
    pub async fn wait(&mut self) {
        self.0.wait().await;
    }
}

/// A timer for which one thread waits, and which any thread can set.
pub struct ThreadTimer(system::ThreadTimer);

impl ThreadTimer {
    /// Creates a timer. Set it before the first wait.
    ///
    /// # Errors
    /// Fails if the process has no free file descriptor.
    pub fn new() -> io::Result<Self> {
        system::ThreadTimer::new().map(Self)
    }

    /// Replaces the deadline. Only on Linux does this affect a wait that has already begun.
    pub fn set(&self, deadline: Instant) {
        self.0.set(deadline);
    }

    /// Blocks until the deadline. Set the timer again afterwards.
    pub fn wait(&self) {
        self.0.wait();
    }
}

#[cfg(target_os = "linux")]
mod system {
    use super::{Instant, io};
    use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
    use std::future::poll_fn;
    use std::os::fd::{AsFd, AsRawFd, RawFd};
    use std::time::Duration;
    use tokio::io::{Interest, unix::AsyncFd};

    pub struct TaskTimer(AsyncFd<ThreadTimer>);

    impl TaskTimer {
        pub fn new() -> io::Result<Self> {
            // The deprecation concerns types that do not own their descriptor.
            #[allow(deprecated)]
            AsyncFd::with_interest(ThreadTimer::new()?, Interest::READABLE).map(Self)
        }

        pub fn set(&mut self, deadline: Instant) {
            self.0.get_ref().set(deadline);
        }

        pub async fn wait(&mut self) {
            // The descriptor needs no read, because setting the timer resets it.
            if let Ok(mut ready) = poll_fn(|context| self.0.poll_read_ready(context)).await {
                ready.clear_ready();
            }
        }
    }

    pub struct ThreadTimer(TimerFd);

    impl ThreadTimer {
        pub fn new() -> io::Result<Self> {
            let timer = TimerFd::new(ClockId::CLOCK_MONOTONIC, TimerFlags::TFD_CLOEXEC)?;
            Ok(Self(timer))
        }

        pub fn set(&self, deadline: Instant) {
            let delay = deadline.saturating_duration_since(Instant::now());
            // A delay of zero would stop the timer.
            let expiration = Expiration::OneShot(delay.max(Duration::from_nanos(1)).into());
            let result = self.0.set(expiration, TimerSetTimeFlags::empty());
            result.expect("the descriptor and the delay are valid");
        }

        pub fn wait(&self) {
            self.0.wait().expect("the descriptor is valid and blocks");
        }
    }

    impl AsRawFd for ThreadTimer {
        fn as_raw_fd(&self) -> RawFd {
            self.0.as_fd().as_raw_fd()
        }
    }
}

#[cfg(not(target_os = "linux"))]
mod system {
    use super::{Instant, io};
    use std::pin::Pin;
    use std::sync::{Mutex, PoisonError};
    use tokio::time::{Sleep, sleep_until};

    pub struct TaskTimer(Pin<Box<Sleep>>);

    impl TaskTimer {
        pub fn new() -> io::Result<Self> {
            Ok(Self(Box::pin(sleep_until(Instant::now().into()))))
        }

        pub fn set(&mut self, deadline: Instant) {
            self.0.as_mut().reset(deadline.into());
        }

        pub async fn wait(&mut self) {
            self.0.as_mut().await;
        }
    }

    pub struct ThreadTimer(Mutex<Instant>);

    impl ThreadTimer {
        pub fn new() -> io::Result<Self> {
            Ok(Self(Mutex::new(Instant::now())))
        }

        pub fn set(&self, deadline: Instant) {
            *self.0.lock().unwrap_or_else(PoisonError::into_inner) = deadline;
        }

        pub fn wait(&self) {
            let deadline = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
            std::thread::sleep(deadline.saturating_duration_since(Instant::now()));
        }
    }
}
