//! The busiest sessions and subtrees, which a server reports through the command `busy`.

use super::query::{QueryOptions, four_letter_command};
use futures_util::future::join_all;
use keepright_data::members::Endpoint;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::io;
use std::net::SocketAddr;
use std::ops::AddAssign;
use std::time::Duration;

/// The time for which a server measures its load.
pub const SAMPLE_TIME: Duration = Duration::from_secs(1);
/// The maximum number of components in the path of a subtree.
pub const MAX_DEPTH: usize = 4;
/// A server reports at least the first rows of this number in each [`Order`].
pub const MAX_ROWS: usize = 100;

/// The load of one or more servers.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Report {
    /// The busiest sessions.
    pub sessions: Vec<Row>,
    /// The busiest subtrees. An operation counts toward each subtree that contains its znode.
    pub subtrees: Vec<Row>,
    /// Whether the report has identities, and subtrees below the top-level znodes.
    pub is_detailed: bool,
}

/// A session or a subtree. A subtree has only a name and a load.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Row {
    /// The id of the session, or the path of the subtree.
    pub name: String,
    /// The load per second.
    pub load: Load,
    /// The server that has served the session during the sample, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server: Option<u64>,
    /// The address of the client, if it is still connected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<SocketAddr>,
    /// The first identities with which the client has authenticated.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub identities: Vec<String>,
    /// The number of watches.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub watches: Option<u64>,
    /// The number of ephemeral znodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ephemerals: Option<u64>,
}

/// Completed operations. Each operation of a multi counts, and pings do not.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Load {
    /// The operations that are not writes.
    pub reads: u64,
    /// The writes, including those that failed.
    pub writes: u64,
    /// The size of the responses to the reads.
    pub read_bytes: u64,
    /// The size of the writes.
    pub write_bytes: u64,
    /// The operations that a limit or a quota has rejected. For a session, the delayed ones count
    /// too.
    pub limited: u64,
}

/// A quantity by which rows are sorted.
#[derive(Clone, Copy, Debug)]
pub enum Order {
    /// Reads and writes.
    Requests,
    /// Writes.
    Writes,
    /// The bytes of reads and writes.
    Bytes,
    /// Watches.
    Watches,
    /// Ephemeral znodes.
    Ephemerals,
}

impl Order {
    /// All orders.
    pub const ALL: [Self; 5] = [
        Self::Requests,
        Self::Writes,
        Self::Bytes,
        Self::Watches,
        Self::Ephemerals,
    ];

    /// Returns the name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Requests => "requests",
            Self::Writes => "writes",
            Self::Bytes => "bytes",
            Self::Watches => "watches",
            Self::Ephemerals => "ephemerals",
        }
    }
}

/// Lets all servers measure their load at the same time, and returns their responses. This function
/// blocks.
///
/// # Errors
/// Fails if the I/O runtime cannot be created.
pub fn sample(
    addresses: &[Endpoint],
    options: &QueryOptions,
) -> io::Result<Vec<io::Result<String>>> {
    let mut options = options.clone();
    options.timeout += SAMPLE_TIME;
    let queries = addresses
        .iter()
        .map(|it| four_letter_command(it, "busy", &options));
    Ok(crate::runtime()?.block_on(join_all(queries)))
}

impl Report {
    /// Adds the report of another server.
    pub fn merge(mut self, other: Self) -> Self {
        self.sessions.extend(other.sessions);
        // Every server reports the sessions that own ephemerals.
        self.sessions
            .sort_by_cached_key(|it| (it.name.clone(), it.server.is_none()));
        self.sessions
            .dedup_by(|later, first| later.name == first.name && later.server.is_none());
        for row in other.subtrees {
            match self.subtrees.iter_mut().find(|it| it.name == row.name) {
                Some(known) => known.load += row.load,
                None => self.subtrees.push(row),
            }
        }
        self.is_detailed &= other.is_detailed;
        self
    }

    /// Sorts both lists, and keeps the first `count` rows of each.
    pub fn keep_busiest(&mut self, order: Order, count: usize) {
        for rows in [&mut self.sessions, &mut self.subtrees] {
            rows.sort_by_cached_key(|it| {
                (
                    Reverse([order, Order::Requests].map(|by| it.value(by))),
                    it.name.clone(),
                )
            });
            rows.truncate(count);
        }
    }
}

impl Row {
    /// Returns the quantity by which `order` sorts.
    pub fn value(&self, order: Order) -> u64 {
        match order {
            Order::Requests => self.load.reads.saturating_add(self.load.writes),
            Order::Writes => self.load.writes,
            Order::Bytes => self.load.read_bytes.saturating_add(self.load.write_bytes),
            Order::Watches => self.watches.unwrap_or(0),
            Order::Ephemerals => self.ephemerals.unwrap_or(0),
        }
    }

    /// Returns the number of components in the path of a subtree.
    pub fn depth(&self) -> usize {
        self.name.matches('/').count()
    }
}

impl Load {
    /// Divides the load by the duration of its sample, and rounds up.
    pub fn per_second(mut self, seconds: f64) -> Self {
        for count in self.counts() {
            *count = (*count as f64 / seconds).ceil() as u64;
        }
        self
    }

    fn counts(&mut self) -> [&mut u64; 5] {
        [
            &mut self.reads,
            &mut self.writes,
            &mut self.read_bytes,
            &mut self.write_bytes,
            &mut self.limited,
        ]
    }
}

impl AddAssign for Load {
    fn add_assign(&mut self, mut other: Self) {
        for (sum, more) in self.counts().into_iter().zip(other.counts()) {
            *sum = sum.saturating_add(*more);
        }
    }
}
