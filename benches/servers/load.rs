//! The loads of the benchmarks. They use the closed-loop clients of `keepright bench`.

use client::load::{LoadTest, Pattern, Workload};
use client::{ConnectString, Connector};
use hdrhistogram::Histogram;
use members::Endpoint;
use std::error::Error;
use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;

/// The default size of a value.
const DEFAULT_DATA_BYTES: usize = 100;
/// The kinds of load: the name, the percentage of reads, and the pattern.
const KINDS: [(&str, u8, Pattern); 5] = [
    ("set", 0, Pattern::Sets),
    ("get", 100, Pattern::Sets),
    ("mix", 90, Pattern::Sets),
    ("create", 0, Pattern::Creates),
    ("table", 0, Pattern::Table),
];

/// A load, written as `KIND:CLIENTSxIN_FLIGHT[:BYTES]`, for example `set:16x100:1000`.
#[derive(Clone)]
pub struct Load {
    name: String,
    pub workload: Workload,
}

/// A running load.
pub trait Clients {
    /// Returns the number of requests that have succeeded so far.
    fn completed(&self) -> u64;
    /// Stops the load and returns the latencies in microseconds. Fails if any request failed.
    fn stop(self: Box<Self>) -> Result<Histogram<u64>, Box<dyn Error>>;
}

impl Load {
    /// Returns this load with a fixed number of requests per second (open loop).
    pub fn at_rate(&self, rate: u32) -> Self {
        Self {
            name: format!("{self} at {rate}/s"),
            workload: Workload {
                rate: Some(rate),
                ..self.workload.clone()
            },
        }
    }

    /// Starts clients that use ZooKeeper's protocol.
    pub fn start(
        &self,
        servers: &[SocketAddr],
        connector: &Connector,
    ) -> Result<LoadTest, Box<dyn Error>> {
        let servers = servers.iter().map(|address| Endpoint {
            host: address.ip().to_string(),
            port: address.port(),
        });
        let target = ConnectString {
            servers: servers.collect(),
            chroot: String::new(),
        };
        Ok(LoadTest::start(&self.workload, &target, connector)?)
    }
}

impl Clients for LoadTest {
    fn completed(&self) -> u64 {
        LoadTest::completed(self)
    }

    fn stop(self: Box<Self>) -> Result<Histogram<u64>, Box<dyn Error>> {
        let results = LoadTest::stop(*self)?;
        match results.rejected + results.lost {
            0 => Ok(results.reads + results.writes),
            _ => Err(format!("some requests failed: {:?}", results.last_error).into()),
        }
    }
}

impl FromStr for Load {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let workload = workload(text).ok_or(
            "expected KIND:CLIENTSxIN_FLIGHT[:BYTES], such as set:16x100; kinds: set, get, mix, create, table",
        )?;
        let name = text.to_owned();
        Ok(Self { name, workload })
    }
}

fn workload(text: &str) -> Option<Workload> {
    let mut parts = text.splitn(3, ':');
    let kind = parts.next()?;
    let (_, reads, pattern) = KINDS.into_iter().find(|(name, ..)| *name == kind)?;
    let (clients, outstanding) = parts.next()?.split_once('x')?;
    let count = |text: &str| text.parse().ok().filter(|count| *count > 0);
    Some(Workload {
        clients: count(clients)?,
        outstanding: count(outstanding)?,
        read_percent: reads,
        pattern,
        data_bytes: parts
            .next()
            .map_or(Ok(DEFAULT_DATA_BYTES), str::parse)
            .ok()?,
        rate: None,
    })
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}
