//! A thread with a queue of jobs, as used by the log writer and the snapshot writer.

use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{self, JoinHandle};

/// The handle of a thread and its queue. Dropping it closes the queue and waits for the thread.
pub(crate) struct Worker<Job>(Option<(Sender<Job>, JoinHandle<()>)>);

impl<Job: Send + 'static> Worker<Job> {
    /// Starts a thread that runs `work`, which must return when the queue is closed.
    pub(crate) fn spawn(
        name: &str,
        work: impl FnOnce(Receiver<Job>) + Send + 'static,
    ) -> io::Result<Self> {
        let (queue, jobs) = channel();
        let thread = thread::Builder::new().name(name.to_owned());
        Ok(Self(Some((queue, thread.spawn(move || work(jobs))?))))
    }

    /// Returns another handle of the queue. It must be dropped before this worker.
    pub(crate) fn sender(&self) -> Option<Sender<Job>> {
        self.0.as_ref().map(|(queue, _)| queue.clone())
    }

    /// Queues a job without blocking. The job is dropped if the thread has exited.
    pub(crate) fn send(&self, job: Job) {
        if let Some((queue, _)) = &self.0 {
            let _ = queue.send(job);
        }
    }
}

impl<Job> Drop for Worker<Job> {
    fn drop(&mut self) {
        if let Some((queue, thread)) = self.0.take() {
            drop(queue);
            let _ = thread.join();
        }
    }
}
