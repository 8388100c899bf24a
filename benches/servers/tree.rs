//! A large tree, and clients that create it.

use super::client::{Client, create};
use std::net::SocketAddr;
use std::{fmt, io};

/// Requests that a client has on the way while it fills the tree.
pub const PIPELINE: usize = 200;
pub const FILLERS: usize = 4;
/// The parent of most znodes holds so many.
const SIBLINGS: usize = 1000;

/// How many znodes there are, and what they are like.
#[derive(clap::Args)]
pub struct Tree {
    /// Znodes, 1,000 of which have one parent
    #[arg(long, default_value_t = 1_000_000)]
    pub znodes: usize,
    /// The data of each, in bytes
    #[arg(long, default_value_t = 100)]
    pub bytes: usize,
    /// The length of its name; a large ClickHouse has 24 on average, with a parent of 90 and 47 bytes of data
    #[arg(long, default_value_t = 16)]
    name: u8,
    /// The length of its parent's path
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

    /// Creates the znodes. The clients share out the parents.
    pub fn fill(&self, address: SocketAddr) -> io::Result<()> {
        let parents = self.znodes.div_ceil(SIBLINGS);
        let work = |filler: usize| -> io::Result<()> {
            let mut client = Client::connect(address)?;
            let own = (filler..parents).step_by(FILLERS);
            let requests = own.flat_map(|parent| {
                let first = parent * SIBLINGS;
                let znodes = first..self.znodes.min(first + SIBLINGS);
                let parent = create(self.parent(parent), 0);
                std::iter::once(parent)
                    .chain(znodes.map(|number| create(self.path(number), self.bytes)))
            });
            client.call_all(requests, PIPELINE)?;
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
