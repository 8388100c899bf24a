//! Connects the processes of a distributed search, on one machine or several, through the
//! communication layer of timely dataflow.
//!
//! A process never waits forever for a process that has disconnected, and it rejects a process that
//! explores a different model.

mod connect;
mod link;
#[cfg(test)]
mod tests;

pub use connect::{Hosts, connect};
use link::Disconnect;
use search::memory;
use search::workers::{Failure, WorkerGroup};
use std::collections::VecDeque;
use std::fmt;
use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use timely_bytes::arc::Bytes;
use timely_communication::{Allocator, AllocatorBuilder, Bytesable, Config, initialize_from};

/// One message for or from each process, by index.
type Words = Vec<Vec<u64>>;

/// A request to the communication thread: messages to send, or the reason for an abort.
type Call = Result<Words, Failure>;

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
    /// The caller cancelled the wait for this reason.
    #[error("{0}")]
    Cancelled(String),
    /// Timely dataflow could not start its threads for this reason.
    #[error("cannot start the communication threads: {0}")]
    Start(String),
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
    count: usize,
    /// The channels to and from the thread that communicates with the other processes.
    channels: Mutex<(Sender<Call>, Receiver<Words>)>,
    disconnect: Arc<Disconnect>,
    /// The number of bytes that this process has sent to other processes.
    sent: AtomicU64,
}

impl fmt::Debug for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "process {} of {}", self.index, self.count)
    }
}

impl Member {
    /// Creates a group that contains only this process. A local search needs such a group to write
    /// checkpoints.
    ///
    /// # Errors
    /// Fails if the communication thread cannot be started.
    pub fn alone() -> Result<Self, Error> {
        let (builders, _) = Config::Thread.try_build().map_err(Error::Start)?;
        Ok(members(builders, 1, &Arc::default())?.remove(0))
    }

    /// Waits until all processes have finished, so that none exits while another still needs it.
    /// Returns the total cost, or `None` if a process disconnected before it reported its cost.
    pub fn leave(&self) -> Option<Cost> {
        let own = vec![self.sent.load(Relaxed), memory::peak().unwrap_or_default()];
        let all = self.exchange(vec![own; self.count]).ok()?;
        // A process that sends this message has received the previous one, so it may now
        // disconnect.
        let _: Result<Words, Failure> = self.exchange(vec![Vec::new(); self.count]);
        let [sent, memory] = [0, 1].map(|field| all.iter().map(|words| words[field]).sum());
        Some(Cost { sent, memory })
    }

    /// Sends the reason for a failure to the other processes, and waits until one of them has
    /// exited. Call it instead of [`Self::leave`].
    pub fn abort(&self, why: &Failure) {
        if self.count > 1 && self.call(Err(why.clone())).is_ok() {
            while self.take().is_ok() {}
        }
    }

    fn call(&self, call: Call) -> Result<(), Failure> {
        let channels = self.channels.lock().unwrap_or_else(PoisonError::into_inner);
        // If the thread has ended, it has recorded which process disconnected.
        channels
            .0
            .send(call)
            .map_err(|_| Failure(self.disconnect.description()))
    }
}

impl WorkerGroup for Member {
    fn index(&self) -> usize {
        self.index
    }

    fn count(&self) -> usize {
        self.count
    }

    fn give(&self, words: Words) -> Result<(), Failure> {
        let others = words.iter().enumerate().filter(|(to, _)| *to != self.index);
        let sent: usize = others.map(|(_, words)| words.len() * 8).sum();
        self.sent.fetch_add(sent as u64, Relaxed);
        self.call(Ok(words))
    }

    fn take(&self) -> Result<Words, Failure> {
        let channels = self.channels.lock().unwrap_or_else(PoisonError::into_inner);
        channels
            .1
            .recv()
            .map_err(|_| Failure(self.disconnect.description()))
    }
}

/// A message from one process to another.
struct Packet {
    from: usize,
    words: Vec<u64>,
}

impl Packet {
    /// Creates an abort message. It has no valid sender, and each word is one character of the
    /// reason.
    fn abort(text: &str) -> Self {
        Self {
            from: usize::MAX,
            words: text.chars().map(u64::from).collect(),
        }
    }

    fn abort_reason(&self) -> String {
        let letters = self.words.iter().map(|word| char::from_u32(*word as u32));
        letters.flatten().collect()
    }
}

impl Bytesable for Packet {
    fn from_bytes(bytes: Bytes) -> Self {
        let (words, _) = bytes.as_chunks::<8>();
        let mut words = words.iter().map(|word| u64::from_le_bytes(*word));
        Self {
            from: words.next().map_or(usize::MAX, |from| from as usize),
            words: words.collect(),
        }
    }

    fn length_in_bytes(&self) -> usize {
        8 * (1 + self.words.len())
    }

    fn into_bytes<W: Write>(&self, writer: &mut W) {
        let words = std::iter::once(self.from as u64).chain(self.words.iter().copied());
        let written: io::Result<()> = words
            .map(u64::to_le_bytes)
            .try_for_each(|word| writer.write_all(&word));
        written.expect("the buffer has the announced length");
    }
}

/// Starts the members that run in this process: all of them in tests, and otherwise one.
fn members(
    builders: Vec<AllocatorBuilder>,
    count: usize,
    disconnect: &Arc<Disconnect>,
) -> Result<Vec<Member>, Error> {
    let (report, started) = channel();
    let report = Mutex::new(report);
    let of_thread = Arc::clone(disconnect);
    let threads = initialize_from(builders, Box::new(()), move |allocator| {
        let (to_others, calls) = channel();
        let (responses, from_others) = channel();
        let report = report
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        if report
            .send((allocator.index(), to_others, from_others))
            .is_ok()
        {
            run_communication(allocator, &calls, &responses, &of_thread);
        }
    })
    .map_err(Error::Start)?;
    let mut members: Vec<Member> = started
        .iter()
        .take(threads.guards().len())
        .map(|(index, to_others, from_others)| Member {
            index,
            count,
            channels: Mutex::new((to_others, from_others)),
            disconnect: Arc::clone(disconnect),
            sent: AtomicU64::new(0),
        })
        .collect();
    members.sort_by_key(|member| member.index);
    // The threads run until the process exits. Joining them would wait for the other processes.
    std::mem::forget(threads);
    Ok(members)
}

/// Runs the communication thread until the member is dropped or another process disconnects.
fn run_communication(
    mut allocator: Allocator,
    calls: &Receiver<Call>,
    responses: &Sender<Words>,
    disconnect: &Disconnect,
) {
    let index = allocator.index();
    let (mut to, mut from) = allocator.allocate::<Packet>(0);
    // The messages received from each process. A faster process may be one round ahead.
    let mut received: Vec<VecDeque<Vec<u64>>> = to.iter().map(|_| VecDeque::new()).collect();
    for mut call in calls {
        for (other, to) in to.iter_mut().enumerate() {
            to.send(match &mut call {
                Ok(words) => Packet {
                    from: index,
                    words: std::mem::take(&mut words[other]),
                },
                // Without its own message, this thread waits below until a process disconnects.
                Err(_) if other == index => continue,
                Err(Failure(why)) => Packet::abort(&format!("process {index} aborted: {why}")),
            });
            to.done();
        }
        allocator.release();
        while received.iter().any(VecDeque::is_empty) {
            allocator.receive();
            allocator.events().borrow_mut().clear();
            let mut is_idle = true;
            while let Some(packet) = from.recv() {
                is_idle = false;
                match received.get_mut(packet.from) {
                    Some(received) => received.push_back(packet.words),
                    None => disconnect.record(packet.abort_reason()),
                }
            }
            if is_idle {
                if disconnect.is_any() {
                    return;
                }
                allocator.await_events(Some(Duration::from_millis(50)));
            }
        }
        let all = received
            .iter_mut()
            .map(|received| received.pop_front().unwrap_or_default());
        if responses.send(all.collect()).is_err() {
            return;
        }
    }
}
