//! A load generator that measures the throughput and latency of an ensemble.
//!
//! `keepright bench` uses it. Each client reads and writes its own ephemeral znode, so a test
//! leaves no data behind with [`Pattern::Sets`].

mod pacer;
mod results;
mod worker;

pub use results::Results;

use crate::{ConnectString, Connector};
use futures_util::future::join_all;
use pacer::Pacer;
use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};
use std::time::Instant;
use tokio::sync::watch;
use tokio::task::{JoinSet, LocalSet};
use worker::Worker;

/// The requests that a load test sends.
#[derive(Clone, Debug)]
pub struct Workload {
    /// The number of clients. They are spread evenly over the servers. If `rate` is set, the test
    /// uses at most `rate` clients.
    pub clients: u16,
    /// The number of requests that each client keeps in flight. It is ignored if `rate` is set.
    pub outstanding: u16,
    /// The percentage of requests that are reads. The others are writes.
    pub read_percent: u8,
    /// The kind of requests.
    pub pattern: Pattern,
    /// The size of each znode's data.
    pub data_bytes: usize,
    /// The total number of requests per second, sent whether or not replies arrive (open loop).
    /// With `None`, a client sends a new request for each reply (closed loop).
    pub rate: Option<u32>,
}

/// The kind of requests in a load test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pattern {
    /// Each write sets the data of the client's znode.
    Sets,
    /// Each write creates a persistent sequential znode, so use it only with disposable ensembles.
    Creates,
}

/// The phase that all clients of a test are in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Connecting,
    Running,
    Stopping,
}

/// A running load test.
pub struct LoadTest {
    phase: watch::Sender<Phase>,
    threads: Vec<JoinHandle<io::Result<Results>>>,
    started: Instant,
}

impl LoadTest {
    /// Connects all clients, and starts the load when each of them has a session.
    ///
    /// # Errors
    ///
    /// Returns an error if a client cannot open a session or create its znode.
    pub fn start(
        workload: &Workload,
        target: &ConnectString,
        connector: &Connector,
    ) -> io::Result<Self> {
        // The random part keeps the znodes of concurrent tests apart.
        let random = getrandom::u32()?;
        let prefix = format!("{}/keepright-bench-{random:08x}", target.chroot);
        // The clients send no pings. Each needs one request per second to keep its session.
        let max_clients = workload.rate.unwrap_or(u32::MAX);
        let clients = max_clients.min(workload.clients.into()).max(1);
        let cores = thread::available_parallelism().map_or(1, usize::from);
        let thread_count = cores.min(clients as usize);
        let (phase, _) = watch::channel(Phase::Connecting);
        let (ready, all_ready) = mpsc::channel();
        let pacer = workload
            .rate
            .map(|rate| Arc::new(Pacer::new(rate, clients)));
        let mut threads = Vec::new();
        for first in (0..).take(thread_count) {
            let worker = |index| {
                let path = format!("{prefix}-{index}");
                Worker::new(workload, target, connector, &path, index, pacer.clone())
            };
            let workers = (first..clients).step_by(thread_count).map(worker).collect();
            let phase = phase.subscribe();
            let ready = ready.clone();
            let thread = thread::spawn(move || run(workers, &phase, &ready));
            threads.push(thread);
        }
        drop(ready);
        // Each thread reports once, unless it fails before it connects.
        for _ in 0..thread_count {
            all_ready.recv().map_err(|_| thread_failed())??;
        }
        let started = Instant::now();
        pacer.iter().for_each(Pacer::start);
        phase.send_replace(Phase::Running);
        Ok(Self {
            phase,
            threads,
            started,
        })
    }

    /// Stops sending, waits for the requests in flight, and returns the results.
    ///
    /// # Errors
    ///
    /// Returns an error if a client thread failed.
    pub fn stop(self) -> io::Result<Results> {
        let mut total = Results::new();
        total.duration = self.started.elapsed();
        self.phase.send_replace(Phase::Stopping);
        for thread in self.threads {
            total.merge(thread.join().map_err(|_| thread_failed())??);
        }
        Ok(total)
    }
}

/// Runs the clients of one thread. Reports on `ready` whether all of them have connected.
fn run(
    workers: Vec<Worker>,
    phase: &watch::Receiver<Phase>,
    ready: &mpsc::Sender<io::Result<()>>,
) -> io::Result<Results> {
    let results = Rc::new(RefCell::new(Results::new()));
    LocalSet::new().block_on(&crate::runtime()?, async {
        let connected = join_all(workers.into_iter().map(Worker::start)).await;
        // The receiver is gone if another thread has already reported an error.
        let workers: Vec<Worker> = match connected.into_iter().collect() {
            Ok(workers) => workers,
            Err(error) => return drop(ready.send(Err(error))),
        };
        let _ = ready.send(Ok(()));
        let mut running = JoinSet::new();
        for worker in workers {
            running.spawn_local(worker.run(phase.clone(), Rc::clone(&results)));
        }
        running.join_all().await;
    });
    let results = Rc::into_inner(results).ok_or_else(thread_failed)?;
    Ok(results.into_inner())
}

fn thread_failed() -> io::Error {
    io::Error::other("a client thread failed")
}
