//! Connects the processes of a distributed search, on one machine or several, with one TCP
//! connection between each pair.
//!
//! A process never waits forever for a process that has disconnected, and it rejects a process that
//! explores a different model.

mod connect;
#[cfg(test)]
mod tests;

use crate::search::memory;
use crate::search::workers::{Failure, WorkerGroup};
pub use connect::{Hosts, connect};
use std::collections::VecDeque;
use std::io::{self, BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Mutex, PoisonError};
use std::{fmt, thread};

/// One message for or from each process, by index.
type Words = Vec<Vec<u64>>;

/// A message with the index of its sender, or the reason why that process sends no more.
type Delivery = (usize, Result<Vec<u64>, Failure>);

/// A frame is a 64-bit length in bytes, followed by a message. If this bit is set in the length,
/// the frame contains the reason for an abort instead.
const ABORT: u64 = 1 << 63;

/// The reason why the processes of a search could not be connected.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The hosts file with this name cannot be read.
    #[error("{0}: {1}")]
    ReadHosts(String, io::Error),
    /// A line of the hosts file is not an address. The fields are the file, line number and text.
    #[error("{0}, line {1}: {2} is not HOST:PORT, such as 10.0.0.7:2101")]
    InvalidHost(String, usize, String),
    /// The hosts file with this name is empty.
    #[error("{0} has no address; write one line HOST:PORT for each process")]
    NoHosts(String),
    /// The index of this process is not less than the number of hosts.
    #[error("there is no process {0}: the list has {1} hosts, numbered from 0")]
    NoSuchProcess(usize, usize),
    /// The process with this index cannot listen at its address.
    #[error("process {0} cannot listen at {1}: {2}")]
    Listen(usize, String, io::Error),
    /// The process with this index has other options or another program version.
    #[error(
        "process {0} runs a different search or version; start all processes with the same \
         options, except for --process"
    )]
    DifferentSearch(usize),
    /// Another process claims this index and number of processes, which contradicts the hosts file.
    #[error(
        "a peer claims to be process {0} of {1}; give all processes the same list of hosts, and \
         each a different --process"
    )]
    DifferentHosts(usize, u64),
    /// The process with this index exited while the others waited for it.
    #[error("process {0} exited before it joined the search: {1}")]
    Exited(usize, std::process::ExitStatus),
    /// The system could not start a thread that reads from a connection.
    #[error("cannot start the communication threads: {0}")]
    Start(io::Error),
}

/// The resources that all processes used together.
#[derive(Clone, Copy, Debug)]
pub struct Cost {
    /// The number of bytes that the processes sent to each other.
    pub sent: u64,
    /// The sum of the peak memory of all processes, in bytes.
    pub memory: u64,
}

/// One process of a distributed search, with its connections to the others.
pub struct Member {
    index: usize,
    /// The connection to each process. The entry of this process is `None`.
    streams: Vec<Option<TcpStream>>,
    /// The sender through which this process delivers its messages to itself.
    loopback: Sender<Delivery>,
    inbox: Mutex<Inbox>,
    /// The number of bytes that this process has sent to other processes.
    sent: AtomicU64,
}

/// The messages that have arrived and have not been taken yet.
struct Inbox {
    arrivals: Receiver<Delivery>,
    /// The deliveries from each process. A faster process may be one round ahead.
    by_sender: Vec<VecDeque<Result<Vec<u64>, Failure>>>,
}

impl fmt::Debug for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "process {} of {}", self.index, self.count())
    }
}

impl Member {
    fn new(index: usize, streams: Vec<Option<TcpStream>>) -> Self {
        let (loopback, arrivals) = channel();
        let by_sender = vec![VecDeque::new(); streams.len()];
        Self {
            index,
            streams,
            loopback,
            inbox: Mutex::new(Inbox {
                arrivals,
                by_sender,
            }),
            sent: AtomicU64::new(0),
        }
    }

    /// Creates the member for established connections, and starts a thread that reads from each.
    /// The threads always read, so two processes that write to each other cannot deadlock.
    fn join(hosts: &Hosts, index: usize, streams: Vec<Option<TcpStream>>) -> io::Result<Self> {
        let member = Self::new(index, streams);
        for (other, stream) in member.streams.iter().enumerate() {
            let Some(stream) = stream else { continue };
            let mut input = BufReader::new(stream.try_clone()?);
            let name = format!("process {other} at {}", hosts.address(other));
            let inbox = member.loopback.clone();
            thread::Builder::new().spawn(move || {
                loop {
                    let frame = read_frame(&mut input).unwrap_or_else(|error| {
                        Err(Failure(format!("{name} disconnected: {error}")))
                    });
                    let is_last = frame.is_err();
                    if inbox.send((other, frame)).is_err() || is_last {
                        return;
                    }
                }
            })?;
        }
        Ok(member)
    }

    /// Waits until all processes have finished, so that none exits while another still needs it.
    /// Returns the total cost, or `None` if a process disconnected before it reported its cost.
    pub fn leave(&self) -> Option<Cost> {
        let own = vec![self.sent.load(Relaxed), memory::peak().unwrap_or_default()];
        let all = self.exchange(vec![own; self.count()]).ok()?;
        // A process that sends this message has received the previous one, so it may now
        // disconnect.
        let _: Result<Words, Failure> = self.exchange(vec![Vec::new(); self.count()]);
        let [sent, memory] = [0, 1].map(|field| all.iter().map(|words| words[field]).sum());
        Some(Cost { sent, memory })
    }

    /// Sends the reason for a failure to the other processes, and waits until they have received
    /// it. Call it instead of [`Self::leave`].
    pub fn abort(&self, Failure(why): &Failure) {
        let text = format!("process {} aborted: {why}", self.index);
        for stream in self.streams.iter().flatten() {
            write_frame(stream, ABORT, text.as_bytes());
        }
        // Closing a socket with unread input resets the connection, which can discard the frame.
        // Each process therefore waits until every other one has aborted or disconnected as well.
        let mut inbox = self.inbox.lock().unwrap_or_else(PoisonError::into_inner);
        for other in (0..self.count()).filter(|other| *other != self.index) {
            while inbox.next_from(other).is_ok() {}
        }
    }
}

impl WorkerGroup for Member {
    fn index(&self) -> usize {
        self.index
    }

    fn count(&self) -> usize {
        self.streams.len()
    }

    fn send(&self, words: Words) {
        for (stream, words) in self.streams.iter().zip(words) {
            if let Some(stream) = stream {
                let bytes: Vec<_> = words.into_iter().map(u64::to_le_bytes).collect();
                self.sent.fetch_add(8 * bytes.len() as u64, Relaxed);
                write_frame(stream, 0, bytes.as_flattened());
            } else {
                let delivered = self.loopback.send((self.index, Ok(words)));
                delivered.expect("the member owns the receiver");
            }
        }
    }

    fn receive(&self) -> Result<Words, Failure> {
        let mut inbox = self.inbox.lock().unwrap_or_else(PoisonError::into_inner);
        (0..self.count())
            .map(|sender| inbox.next_from(sender))
            .collect()
    }
}

impl Inbox {
    /// Waits for the next message from a process. After a failure, returns that failure forever.
    fn next_from(&mut self, sender: usize) -> Result<Vec<u64>, Failure> {
        loop {
            if let Some(Err(failure)) = self.by_sender[sender].front() {
                return Err(failure.clone());
            }
            if let Some(message) = self.by_sender[sender].pop_front() {
                return message;
            }
            let (from, delivery) = self.arrivals.recv().expect("the member owns a sender");
            self.by_sender[from].push_back(delivery);
        }
    }
}

/// Writes a frame. If the connection is broken, the thread that reads from it reports that.
fn write_frame(mut stream: &TcpStream, flags: u64, content: &[u8]) {
    let header = (flags | content.len() as u64).to_le_bytes();
    let _: io::Result<()> = stream
        .write_all(&header)
        .and_then(|()| stream.write_all(content));
}

/// Reads a frame, which contains either a message or the reason for an abort.
fn read_frame(input: &mut impl Read) -> io::Result<Result<Vec<u64>, Failure>> {
    // Memory is allocated as bytes arrive, so a corrupt length cannot exhaust it.
    let mut read = |length: u64| {
        let mut bytes = Vec::new();
        if input.take(length).read_to_end(&mut bytes)? as u64 != length {
            return Err(io::Error::other("it closed the connection"));
        }
        Ok(bytes)
    };
    let header = words_of(&read(8)?)[0];
    let content = read(header & !ABORT)?;
    Ok(match header & ABORT {
        0 => Ok(words_of(&content)),
        _ => Err(Failure(String::from_utf8_lossy(&content).into_owned())),
    })
}

/// Decodes little-endian 64-bit words.
fn words_of(bytes: &[u8]) -> Vec<u64> {
    let (words, _) = bytes.as_chunks();
    words.iter().copied().map(u64::from_le_bytes).collect()
}
