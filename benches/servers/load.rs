//! Clients that ask as fast as they are answered: those of `keepright bench`. What it must never do: count a request that was not done.

use client::dial::Dialer;
use client::load::{Plan, Running, Target};
use hdrhistogram::Histogram;
use members::Endpoint;
use std::error::Error;
use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;

/// The size of a value unless another one is named, in bytes.
const USUAL: usize = 100;
/// The kinds of load: the name, how many requests in a hundred read, and whether the others create.
const KINDS: [(&str, u8, bool); 4] = [
    ("set", 0, false),
    ("get", 100, false),
    ("mix", 90, false),
    ("create", 0, true),
];

/// What clients do, written as `set:16x100` or `set:16x100:1000`: the kind, clients times requests on the way, and bytes.
#[derive(Clone)]
pub struct Load {
    name: String,
    pub plan: Plan,
}

/// Clients at work.
pub trait Clients {
    /// How many requests were answered until now.
    fn answered(&self) -> u64;
    /// Ends them, and says how long their requests took, in microseconds. It is an error if one was not done.
    fn stop(self: Box<Self>) -> Result<Histogram<u64>, Box<dyn Error>>;
}

impl Load {
    /// Starts clients of ZooKeeper's protocol.
    pub fn start(&self, servers: &[SocketAddr]) -> Result<Running, Box<dyn Error>> {
        let places = servers.iter().map(|address| Endpoint {
            host: address.ip().to_string(),
            port: address.port(),
        });
        let target = Target::new(places.collect(), String::new(), Dialer::default())?;
        Ok(self.plan.start(&target)?)
    }
}

impl Clients for Running {
    fn answered(&self) -> u64 {
        Running::answered(self)
    }

    fn stop(self: Box<Self>) -> Result<Histogram<u64>, Box<dyn Error>> {
        let figures = Running::stop(*self)?;
        match figures.refused + figures.lost {
            0 => Ok(figures.reads + figures.writes),
            _ => Err(format!("requests were not done: {:?}", figures.problem).into()),
        }
    }
}

impl FromStr for Load {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let plan = plan(text).ok_or(
            "write set:16x100, or with bytes set:16x100:1000; get, mix and create are kinds, too",
        )?;
        let name = text.to_owned();
        Ok(Self { name, plan })
    }
}

fn plan(text: &str) -> Option<Plan> {
    let mut parts = text.splitn(3, ':');
    let kind = parts.next()?;
    let (_, reads, creates) = KINDS.into_iter().find(|(name, ..)| *name == kind)?;
    let (clients, outstanding) = parts.next()?.split_once('x')?;
    let count = |text: &str| text.parse().ok().filter(|count| *count > 0);
    Some(Plan {
        clients: count(clients)?,
        outstanding: count(outstanding)?,
        reads,
        creates,
        size: parts.next().map_or(Ok(USUAL), str::parse).ok()?,
        rate: None,
    })
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}
