//! The optional threads that serve client connections (`clientThreads`).
//!
//! A connection stays on one thread for its whole lifetime.
//!
//! Spec: `spec/server/clients.md`.

use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// The client threads. Dropping this value stops them and closes their connections.
pub struct Threads(Vec<(oneshot::Sender<()>, JoinHandle<()>)>);

/// Assigns each new connection to a thread.
#[derive(Default)]
pub struct Dispatcher(Vec<Arc<Handle>>);

impl Threads {
    /// Starts `count` threads. If `count` is zero, the accepting thread serves all connections.
    ///
    /// # Errors
    /// Fails if a thread or its runtime cannot be created.
    pub fn start(count: usize) -> io::Result<(Self, Dispatcher)> {
        let mut threads = Self(Vec::new());
        let mut dispatcher = Dispatcher::default();
        for number in 1..=count {
            let runtime = Builder::new_current_thread().enable_all().build()?;
            dispatcher.0.push(Arc::new(runtime.handle().clone()));
            let (end, ended) = oneshot::channel();
            let thread = thread::Builder::new().name(format!("clients-{number}"));
            let thread = thread.spawn(move || {
                let _ = runtime.block_on(ended);
                // Do not delay shutdown for a deferred response that is still being built.
                runtime.shutdown_background();
            })?;
            threads.0.push((end, thread));
        }
        Ok((threads, dispatcher))
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        for (end, thread) in self.0.drain(..) {
            drop(end);
            // The panic hook has already reported any panic.
            let _ = thread.join();
        }
    }
}

impl Dispatcher {
    /// Runs `serve` on the thread with the fewest connections. `serve` receives an error if the
    /// socket cannot be moved to that thread.
    pub(super) fn spawn<F: Future<Output = ()> + Send + 'static>(
        &self,
        stream: TcpStream,
        serve: impl FnOnce(io::Result<TcpStream>) -> F + Send + 'static,
    ) {
        // Each connection holds a clone of its thread's handle, so the reference count is the load.
        let Some(thread) = self.0.iter().min_by_key(|thread| Arc::strong_count(thread)) else {
            return drop(tokio::spawn(serve(Ok(stream))));
        };
        let counted = Arc::clone(thread);
        let stream = stream.into_std();
        thread.spawn(async move {
            serve(stream.and_then(TcpStream::from_std)).await;
            drop(counted);
        });
    }
}
