//! Describes and creates a large tree of znodes.

use super::zookeeper::{connect, create, send_all};
use std::net::SocketAddr;
use std::{fmt, io};

/// The number of requests that a client keeps in flight while it creates znodes.
pub const PIPELINE: usize = 200;
/// The number of clients that create znodes.
pub const FILLERS: usize = 4;
/// The number of children of each parent.
const SIBLINGS: usize = 1000;

/// The number and the shape of the znodes.
#[derive(clap::Args)]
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
        let work = |filler: usize| -> io::Result<()> {
            let mut client = connect(address)?;
            let own = (filler..parents).step_by(FILLERS);
            let requests = own.flat_map(|parent| {
                let first = parent * SIBLINGS;
                let znodes = first..self.znodes.min(first + SIBLINGS);
                let parent = create(self.parent(parent), 0);
                std::iter::once(parent)
                    .chain(znodes.map(|number| create(self.path(number), self.bytes)))
            });
            send_all(&mut client, requests, PIPELINE)?;
            Ok(())
        };
        std::thread::scope(|scope| {
            let fillers: Vec<_> = (0..FILLERS)
                .map(|filler| scope.spawn(move || work(filler)))
                .collect();
            let mut done = fillers
                .into_iter()
                .map(|filler| filler.join().expect("a client does not panic"));
            done.try_for_each(|done| done)
        })
    }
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
