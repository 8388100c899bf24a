//! Helpers for benchmarks that send their own ZooKeeper requests. A failed request is an error.

use client::{Connection, requests};
use jute::Request;
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

/// A reply that takes longer than this counts as a failure.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);

/// Opens a session on a new connection.
pub fn connect(address: SocketAddr) -> io::Result<Connection> {
    connect_within(address, REPLY_TIMEOUT)
}

/// Opens a session with a custom timeout. A starting server may accept connections before it
/// responds to them.
pub fn connect_within(address: SocketAddr, timeout: Duration) -> io::Result<Connection> {
    let stream = TcpStream::connect(address)?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(timeout))?;
    Connection::open(stream)
}

/// Sends a batch of requests and returns the time until the last reply arrives.
pub fn time(connection: &mut Connection, batch: &[Request]) -> io::Result<Duration> {
    let start = Instant::now();
    connection.call_batch(batch)?;
    Ok(start.elapsed())
}

/// Sends requests in batches of `batch_size` and returns the duration of the slowest batch.
pub fn send_all(
    connection: &mut Connection,
    mut requests: impl Iterator<Item = Request>,
    batch_size: usize,
) -> io::Result<Duration> {
    let mut slowest = Duration::ZERO;
    loop {
        let batch: Vec<_> = requests.by_ref().take(batch_size).collect();
        if batch.is_empty() {
            return Ok(slowest);
        }
        slowest = slowest.max(time(connection, &batch)?);
    }
}

/// Returns a request to create a znode with `bytes` bytes of data.
pub fn create(path: String, bytes: usize) -> Request {
    requests::create(path, vec![b'x'; bytes])
}

/// Returns a request to write `bytes` bytes of data to a znode.
pub fn set(path: String, bytes: usize) -> Request {
    requests::set_data(path, vec![b'x'; bytes])
}
