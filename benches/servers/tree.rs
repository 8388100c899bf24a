//! Describes and creates a large tree of znodes.

use super::zookeeper::{connect, create, send_all, set};
use std::net::SocketAddr;
use std::time::Duration;
use std::{fmt, io};

/// The number of requests that a client keeps in flight while it creates znodes.
pub const PIPELINE: usize = 200;
/// The number of requests that a client keeps in flight while write latency is measured.
const STEADY_PIPELINE: usize = 8;
/// The number of clients that write to the tree.
const CLIENTS: usize = 4;
/// The number of children of each parent.
const SIBLINGS: usize = 1000;

/// The number and the shape of the znodes.
#[derive(Clone, clap::Args)]
pub struct Tree {
    /// The number of znodes. Each parent has 1,000 children
    #[arg(long, default_value_t = 1_000_000)]
    pub znodes: usize,
    /// The size of each znode's data
    #[arg(long, default_value_t = 100)]
    pub bytes: usize,
    /// The length of each znode's name. A large ClickHouse installation averages 24, with a parent
    /// path of 90 and 47 bytes of data
    #[arg(long, default_value_t = 16)]
    name: u8,
    /// The length of each parent's path
    #[arg(long, default_value_t = 13)]
    parent: u8,
}

impl Tree {
    fn parent(&self, number: usize) -> String {
        format!(
            "/{number:0length$}",
            length = usize::from(self.parent.saturating_sub(1))
        )
    }

    pub fn path(&self, number: usize) -> String {
        format!(
            "{}/{number:0length$}",
            self.parent(number / SIBLINGS),
            length = usize::from(self.name)
        )
    }

    /// Creates the znodes. Each client creates a share of the parents and their children.
    pub fn fill(&self, address: SocketAddr) -> io::Result<()> {
        let parents = self.znodes.div_ceil(SIBLINGS);
        let work = |filler: usize| {
            let mut client = connect(address)?;
            let own = (filler..parents).step_by(CLIENTS);
            let requests = own.flat_map(|parent| {
                let first = parent * SIBLINGS;
                let znodes = first..self.znodes.min(first + SIBLINGS);
                let parent = create(self.parent(parent), 0);
                std::iter::once(parent)
                    .chain(znodes.map(|number| create(self.path(number), self.bytes)))
            });
            send_all(&mut client, requests, PIPELINE)
        };
        on_each_client(work).map(drop)
    }

    /// Sets the data of `count` znodes in small batches, and returns the duration of the slowest
    /// batch. Each client visits its share of the tree in steps of `distance` znodes, and omits
    /// the first `skip` steps.
    pub fn overwrite(
        &self,
        address: SocketAddr,
        skip: usize,
        distance: usize,
        count: usize,
    ) -> io::Result<Duration> {
        let share = (self.znodes / CLIENTS).max(1);
        on_each_client(|client| {
            let numbers = (skip..skip + count / CLIENTS)
                .map(|it| client * self.znodes / CLIENTS + it * distance % share);
            let requests = numbers.map(|number| set(self.path(number), self.bytes));
            send_all(&mut connect(address)?, requests, STEADY_PIPELINE)
        })
    }
}

/// Calls `work` with the index of each client, in parallel. Returns the greatest result.
fn on_each_client(work: impl Fn(usize) -> io::Result<Duration> + Sync) -> io::Result<Duration> {
    let work = &work;
    std::thread::scope(|scope| {
        let clients = Vec::from_iter((0..CLIENTS).map(|index| scope.spawn(move || work(index))));
        clients
            .into_iter()
            .try_fold(Duration::ZERO, |slowest, client| {
                Ok(slowest.max(client.join().expect("a client does not panic")?))
            })
    })
}

impl fmt::Display for Tree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} znodes with {} bytes of path and {} of data",
            self.znodes,
            self.path(0).len(),
            self.bytes
        )
    }
}
