//! The threads that serve connections beside that of the event loop (`clientThreads`).
//!
//! Spec: `spec/6-server.md`, "Reads on every core". What it must never do: move a connection from one thread to another.

use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// The threads, which end with their connections when this is dropped.
pub struct Threads(Vec<(oneshot::Sender<()>, JoinHandle<()>)>);

/// Finds a thread for each connection.
#[derive(Default)]
pub struct Dispatcher(Vec<Arc<Handle>>);

impl Threads {
    /// Starts so many. With none, connections are served by the thread that accepts them.
    ///
    /// # Errors
    /// If the system refuses a thread.
    pub fn start(count: usize) -> io::Result<(Self, Dispatcher)> {
        let (mut threads, mut dispatcher) = (Self(Vec::new()), Dispatcher::default());
        for number in 1..=count {
            let runtime = Builder::new_current_thread().enable_all().build()?;
            dispatcher.0.push(Arc::new(runtime.handle().clone()));
            let (end, ended) = oneshot::channel();
            let thread = thread::Builder::new().name(format!("clients-{number}"));
            let thread = thread.spawn(move || {
                let _ = runtime.block_on(ended);
                // A long answer that is just being made must not hold up the end.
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
            // A panic has been told of.
            let _ = thread.join();
        }
    }
}

impl Dispatcher {
    /// Whether connections have threads of their own.
    pub(super) fn has_threads(&self) -> bool {
        !self.0.is_empty()
    }

    /// Has a socket served by the thread that has fewest. `serve` is told if the system does not let it go there.
    pub(super) fn spawn<F: Future<Output = ()> + Send + 'static>(
        &self,
        stream: TcpStream,
        serve: impl FnOnce(io::Result<TcpStream>) -> F + Send + 'static,
    ) {
        // Each connection has a clone.
        let Some(thread) = self.0.iter().min_by_key(|thread| Arc::strong_count(thread)) else {
            return drop(tokio::spawn(serve(Ok(stream))));
        };
        let (counted, stream) = (Arc::clone(thread), stream.into_std());
        thread.spawn(async move {
            serve(stream.and_then(TcpStream::from_std)).await;
            drop(counted);
        });
    }
}
