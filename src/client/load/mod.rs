//! Clients that ask for as much as they are told to, and measure how long the answers take.
//!
//! Spec: `spec/6-server.md`, "Tools". `keepright bench` and the benchmarks of this repository use it. It speaks ZooKeeper's protocol
//! alone, and so measures ZooKeeper as well. What it must never do: count what was not answered, or leave a znode behind unasked: each client has
//! one of its own, which goes with its session.

mod client;
mod figures;

pub use figures::Figures;

use crate::dial::Dialer;
use client::{Client, Requests};
use figures::Tally;
use members::Endpoint;
use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::task::{JoinSet, LocalSet};

/// How long the first connection of a client may take, and the answers that are under way at the end.
const PATIENCE: Duration = Duration::from_secs(15);

/// What is asked for.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Clients, spread over the servers.
    pub clients: u16,
    /// Requests that each has on the way; not counted if there is a rate.
    pub outstanding: u16,
    /// How many requests in a hundred are reads; the others write.
    pub reads: u8,
    /// Whether each write creates a znode, which stays: for ensembles that are thrown away.
    pub creates: bool,
    /// The data of a znode, in bytes.
    pub size: usize,
    /// Requests of all clients in a second, whether answers come or not; `None` if each answer makes room for the next request.
    pub rate: Option<u32>,
}

/// Where the clients go.
#[derive(Clone)]
pub struct Target {
    pub places: Vec<Endpoint>,
    /// The path under which their znodes are; empty for the root.
    pub root: String,
    /// What their names begin with, another word for each run.
    pub name: String,
    pub dialer: Dialer,
}

impl Target {
    /// These servers, under a name that nobody else has.
    ///
    /// # Errors
    /// If the operating system has no random numbers.
    pub fn new(places: Vec<Endpoint>, root: String, dialer: Dialer) -> io::Result<Self> {
        let mut number = [0; 4];
        getrandom::fill(&mut number)?;
        let name = format!("keepright-bench-{:08x}", u32::from_ne_bytes(number));
        Ok(Self {
            places,
            root,
            name,
            dialer,
        })
    }
}

/// What all clients are doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Gathering,
    Working,
    Ending,
}

/// Clients at work.
pub struct Running {
    phase: watch::Sender<Phase>,
    threads: Vec<JoinHandle<io::Result<Figures>>>,
    answered: Arc<AtomicU64>,
    begun: Instant,
}

impl Plan {
    /// Lets the clients begin, when all of them have a session.
    ///
    /// # Errors
    /// If one of them gets none.
    pub fn start(&self, target: &Target) -> io::Result<Running> {
        // With a rate, who has less than a request a second would lose the session.
        let most = self.rate.unwrap_or(u32::MAX).max(1);
        let clients = most.min(self.clients.max(1).into()) as usize;
        let count = thread::available_parallelism().map_or(1, usize::from);
        let count = count.min(clients);
        let (phase, _) = watch::channel(Phase::Gathering);
        let (ready, gathered) = mpsc::channel();
        let answered = Arc::<AtomicU64>::default();
        let mut threads = Vec::new();
        for first in 0..count {
            let numbers = (first..clients).step_by(count);
            let own: Vec<Client> = numbers
                .map(|number| self.client(target, number, clients))
                .collect();
            let (phase, ready) = (phase.subscribe(), ready.clone());
            let answered = Arc::clone(&answered);
            threads.push(thread::spawn(move || work(own, &phase, &ready, &answered)));
        }
        drop(ready);
        let mut running = Running {
            phase,
            threads,
            answered,
            begun: Instant::now(),
        };
        // Each thread says it once, or ends.
        for _ in 0..count {
            match gathered.recv() {
                Ok(Ok(())) => {}
                Ok(Err(error)) => return Err(error),
                Err(_) => return Err(io::Error::other("a thread of the clients has ended")),
            }
        }
        running.begun = Instant::now();
        running.phase.send_replace(Phase::Working);
        Ok(running)
    }

    fn client(&self, target: &Target, number: usize, clients: usize) -> Client {
        let requests = Requests {
            reads: self.reads.min(100),
            creates: self.creates,
            size: self.size,
            outstanding: self.outstanding.max(1).into(),
            // The clients share the rate, and take turns.
            pace: self.rate.map(|rate| {
                let between = Duration::from_secs(1) / rate.max(1);
                let turn = u32::try_from(number).unwrap_or(0);
                let clients = u32::try_from(clients).unwrap_or(1);
                (between * turn, between * clients)
            }),
        };
        Client::new(target.clone(), number, requests)
    }
}

/// What one thread does: some of the clients.
fn work(
    clients: Vec<Client>,
    phase: &watch::Receiver<Phase>,
    ready: &mpsc::Sender<io::Result<()>>,
    answered: &Arc<AtomicU64>,
) -> io::Result<Figures> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let tally = Rc::new(RefCell::new(Tally::new(Arc::clone(answered))?));
    LocalSet::new().block_on(&runtime, async {
        let mut connecting = JoinSet::new();
        for mut client in clients {
            connecting.spawn_local(async move { client.begin(PATIENCE).await.map(|()| client) });
        }
        let gathered: io::Result<Vec<Client>> = connecting.join_all().await.into_iter().collect();
        let gathered = match gathered {
            Ok(clients) => clients,
            Err(error) => {
                // Who waits for it may have heard of another one.
                let _ = ready.send(Err(error));
                return;
            }
        };
        let _ = ready.send(Ok(()));
        let mut working = JoinSet::new();
        for client in gathered {
            let (phase, tally) = (phase.clone(), Rc::clone(&tally));
            working.spawn_local(client.work(phase, tally));
        }
        working.join_all().await;
    });
    let tally = Rc::try_unwrap(tally).map_err(|_| io::Error::other("a client has not ended"))?;
    Ok(tally.into_inner().figures)
}

impl Running {
    /// How many requests were answered until now.
    pub fn answered(&self) -> u64 {
        self.answered.load(Ordering::Relaxed)
    }

    /// Ends the clients, waits for the answers that are under way, and says what all of it came to.
    ///
    /// # Errors
    /// If a thread has failed.
    pub fn stop(self) -> io::Result<Figures> {
        let took = self.begun.elapsed();
        self.phase.send_replace(Phase::Ending);
        let mut all = Figures::new()?;
        for thread in self.threads {
            let ended = thread.join();
            all.add(&ended.map_err(|_| io::Error::other("a thread of the clients has failed"))??);
        }
        all.took = took;
        Ok(all)
    }
}
