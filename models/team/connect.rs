//! How processes find each other: by a list of their addresses, and a greeting that says what each wants to search.
//!
//! There is no authentication, as in timely dataflow itself: the port is for a network in which everybody is trusted.

use super::Member;
use super::link::{Gone, Link, watch};
use console::errln;
use std::fs;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream, ToSocketAddrs};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use timely_communication::allocator::ProcessBuilder;
use timely_communication::allocator::zero_copy::initialize::initialize_networking_from_sockets;
use timely_communication::{AllocatorBuilder, Hooks};

/// How long a process may take to greet, once it is connected.
const GREETING: Duration = Duration::from_secs(5);

/// How often a process tries to reach another one that does not listen yet.
const AGAIN: Duration = Duration::from_millis(100);

/// So long it waits for the others before it says for whom.
const PATIENCE: Duration = Duration::from_secs(3);

/// The first bytes that processes send each other.
const MAGIC: u64 = u64::from_le_bytes(*b"keepteam");

/// Where the processes are, by number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hosts(Vec<String>);

impl Hosts {
    /// Addresses, each as HOST:PORT.
    pub const fn new(addresses: Vec<String>) -> Self {
        Self(addresses)
    }

    /// Reads a file with an address in each line. Empty lines, and what follows a `#`, do not count.
    pub fn read(path: &Path) -> Result<Self, String> {
        let place = path.display().to_string();
        let text = fs::read_to_string(path).map_err(|error| format!("{place}: {error}"))?;
        Self::parse(&place, &text)
    }

    /// The same of the text that such a file has. `place` is what errors call it.
    pub fn parse(place: &str, text: &str) -> Result<Self, String> {
        let lines = text.lines().enumerate().filter_map(|(number, line)| {
            let address = line.split('#').next().unwrap_or_default().trim();
            (!address.is_empty()).then_some((number + 1, address))
        });
        let hosts = lines.map(|(number, address)| {
            let port = address
                .rsplit_once(':')
                .map(|(_, port)| port.parse::<u16>());
            match port {
                Some(Ok(port)) if port > 0 => Ok(address.to_owned()),
                _ => Err(format!(
                    "{place}, line {number}: {address} is no HOST:PORT, for instance 10.0.0.7:2101"
                )),
            }
        });
        let hosts: Vec<String> = hosts.collect::<Result<_, _>>()?;
        match hosts.is_empty() {
            true => Err(format!(
                "{place}: it has no address; a line for each process, as HOST:PORT"
            )),
            false => Ok(Self(hosts)),
        }
    }

    pub const fn count(&self) -> usize {
        self.0.len()
    }

    /// Where a process is.
    pub fn address(&self, index: usize) -> &str {
        &self.0[index]
    }
}

/// What a process says first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Greeting {
    /// The same in processes that search the same with the same program.
    pub purpose: u64,
    pub index: u64,
    pub count: u64,
}

impl Greeting {
    pub fn exchange(self, stream: &mut TcpStream) -> io::Result<Self> {
        stream.set_nonblocking(false)?;
        stream.set_nodelay(true)?;
        watch(stream)?;
        stream.set_read_timeout(Some(GREETING))?;
        let words = [MAGIC, self.purpose, self.index, self.count];
        stream.write_all(words.map(u64::to_le_bytes).as_flattened())?;
        let mut bytes = [0; 32];
        stream.read_exact(&mut bytes)?;
        stream.set_read_timeout(None)?;
        let (words, _) = bytes.as_chunks::<8>();
        match words
            .iter()
            .map(|word| u64::from_le_bytes(*word))
            .collect::<Vec<_>>()[..]
        {
            [MAGIC, purpose, index, count] => Ok(Self {
                purpose,
                index,
                count,
            }),
            _ => Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "no process of a search",
            )),
        }
    }
}

/// Waits for the others and joins them as number `index`. `purpose` must be the same in all of them. `is_needed` is asked now and then whether
/// to go on waiting.
pub fn connect(
    hosts: &Hosts,
    index: usize,
    purpose: u64,
    is_needed: &mut dyn FnMut() -> Result<(), String>,
) -> Result<Member, String> {
    let count = hosts.count();
    let own = hosts.0.get(index).ok_or_else(|| {
        format!(
            "there is no process {index}: the list of hosts has 0 to {}",
            count - 1
        )
    })?;
    let greeting = Greeting {
        purpose,
        index: index as u64,
        count: count as u64,
    };
    let listener = TcpListener::bind(own)
        .map_err(|error| format!("process {index} cannot listen at {own}: {error}"))?;
    listener
        .set_nonblocking(true)
        .map_err(|error| format!("{own}: {error}"))?;
    let mut streams: Vec<Option<TcpStream>> = (0..count).map(|_| None).collect();
    let (started, mut has_said) = (Instant::now(), false);
    // Each calls those before it, and is called by those after it.
    while let Some(missing) = (0..count).find(|other| *other != index && streams[*other].is_none())
    {
        is_needed()?;
        if !has_said && started.elapsed() > PATIENCE {
            has_said = true;
            errln!("waiting for process {missing} at {}", hosts.0[missing]);
        }
        let mut is_idle = true;
        if let Ok((mut stream, _)) = listener.accept() {
            is_idle = false;
            // A stranger is no reason to give up.
            if let Ok(other) = greeting.exchange(&mut stream) {
                let number = greet(greeting, other, index + 1..count)?;
                streams[number] = Some(stream);
            }
        }
        if missing < index
            && let Some(mut stream) = call(&hosts.0[missing])
        {
            is_idle = false;
            if let Ok(other) = greeting.exchange(&mut stream) {
                greet(greeting, other, missing..missing + 1)?;
                streams[missing] = Some(stream);
            }
        }
        if is_idle {
            std::thread::sleep(AGAIN);
        }
    }
    join(hosts, index, streams)
}

/// A connection, if somebody listens there.
fn call(address: &str) -> Option<TcpStream> {
    let addresses = address.to_socket_addrs().ok()?;
    addresses
        .into_iter()
        .find_map(|address| TcpStream::connect_timeout(&address, GREETING).ok())
}

/// The number of the process that greets so, if it may take part.
fn greet(
    own: Greeting,
    other: Greeting,
    expected: std::ops::Range<usize>,
) -> Result<usize, String> {
    let number = other.index as usize;
    if other.purpose != own.purpose {
        return Err(format!(
            "process {number} searches something else, or is another version: call all with the same options but for --process"
        ));
    }
    match other.count == own.count && expected.contains(&number) {
        true => Ok(number),
        false => Err(format!(
            "somebody greets as process {number} of {}, which does not fit the list of hosts: it must be the same everywhere, and each line taken once",
            other.count
        )),
    }
}

/// Makes one team of the connections.
fn join(hosts: &Hosts, index: usize, streams: Vec<Option<TcpStream>>) -> Result<Member, String> {
    let gone = Arc::new(Gone::default());
    let links = streams.into_iter().enumerate().map(|(other, stream)| {
        stream.map(|stream| Link {
            stream,
            name: format!("process {other} at {}", hosts.address(other)).into(),
            gone: Arc::clone(&gone),
        })
    });
    let hooks = Hooks::default();
    let own = ProcessBuilder::new_typed_vector(1, hooks.refill.clone(), None);
    let joined = initialize_networking_from_sockets(own, links.collect(), index, 1, hooks);
    let (builders, threads) =
        joined.map_err(|error| format!("the connections cannot be used: {error}"))?;
    // They end with the program.
    std::mem::forget(threads);
    let builders = builders.into_iter().map(AllocatorBuilder::Tcp).collect();
    let members = super::members(builders, hosts.count(), &gone)?;
    members
        .into_iter()
        .next()
        .ok_or_else(|| "no thread for the connections".to_owned())
}
