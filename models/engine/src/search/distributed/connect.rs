//! Connects the processes of a search, using a list of addresses and a handshake.
//!
//! There is no authentication, so use it only on a trusted network.

use super::{Error, Member, words_of};
use keepright_platform::errln;
use socket2::{SockRef, TcpKeepalive};
use std::fs;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream, ToSocketAddrs};
use std::path::Path;
use std::time::{Duration, Instant};

/// The time limit for connecting and for the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// The interval between attempts to reach a process that is not listening yet.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The time after which a process prints which process it is waiting for.
const WAITING_NOTICE_DELAY: Duration = Duration::from_secs(3);

/// The time after which a silent machine counts as disconnected. Its kernel responds to keepalives
/// even if the process is busy.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);

/// The first word of the handshake.
const MAGIC: u64 = u64::from_le_bytes(*b"keepdist");

/// The address of each process, by index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hosts(Vec<String>);

impl Hosts {
    /// Creates the list from addresses of the form `HOST:PORT`.
    pub const fn new(addresses: Vec<String>) -> Self {
        Self(addresses)
    }

    /// Reads a file with one address per line. Empty lines and comments after `#` are ignored.
    ///
    /// # Errors
    /// Fails if the file cannot be read, has an invalid line, or has no address.
    pub fn read(path: &Path) -> Result<Self, Error> {
        let source = path.display().to_string();
        match fs::read_to_string(path) {
            Ok(text) => Self::parse(&source, &text),
            Err(error) => Err(Error::ReadHosts(source, error)),
        }
    }

    /// Parses the content of a hosts file. `source` names the file in error messages.
    ///
    /// # Errors
    /// Fails if the text has an invalid line or no address.
    pub fn parse(source: &str, text: &str) -> Result<Self, Error> {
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
                _ => Err(Error::InvalidHost(
                    source.to_owned(),
                    number,
                    address.to_owned(),
                )),
            }
        });
        let hosts: Vec<String> = hosts.collect::<Result<_, _>>()?;
        if hosts.is_empty() {
            return Err(Error::NoHosts(source.to_owned()));
        }
        Ok(Self(hosts))
    }

    /// Returns the number of processes.
    pub const fn count(&self) -> usize {
        self.0.len()
    }

    /// Returns the address of a process. `index` must be less than [`Self::count`].
    pub fn address(&self, index: usize) -> &str {
        &self.0[index]
    }
}

/// The first message that each process sends on a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Handshake {
    /// A hash of the program version and the search options, which must match in all processes.
    pub purpose: u64,
    pub index: u64,
    pub count: u64,
}

impl Handshake {
    pub fn exchange(self, stream: &mut TcpStream) -> io::Result<Self> {
        stream.set_nonblocking(false)?;
        stream.set_nodelay(true)?;
        enable_keepalives(stream)?;
        stream.set_read_timeout(Some(HANDSHAKE_TIMEOUT))?;
        let words = [MAGIC, self.purpose, self.index, self.count];
        stream.write_all(words.map(u64::to_le_bytes).as_flattened())?;
        let mut bytes = [0; 32];
        stream.read_exact(&mut bytes)?;
        stream.set_read_timeout(None)?;
        match words_of(&bytes)[..] {
            [MAGIC, purpose, index, count] => Ok(Self {
                purpose,
                index,
                count,
            }),
            _ => Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the peer is not a process of a search",
            )),
        }
    }
}

/// Connects to all other processes as process `index`, and waits until they have started.
///
/// `purpose` identifies the search and must be the same in all processes. While it waits, the
/// function calls `is_needed` regularly. If `is_needed` returns an error, the function stops
/// waiting and fails with that error.
///
/// # Errors
/// Fails if `index` is not in `hosts`, the process cannot listen, or `is_needed` returns an error.
/// It also fails if another process reports a different `purpose`, a different number of hosts or
/// an unexpected index. The addresses in the lists of hosts are not compared.
pub fn connect(
    hosts: &Hosts,
    index: usize,
    purpose: u64,
    is_needed: &mut dyn FnMut() -> Result<(), Error>,
) -> Result<Member, Error> {
    let count = hosts.count();
    let own = hosts
        .0
        .get(index)
        .ok_or(Error::NoSuchProcess(index, count))?;
    let handshake = Handshake {
        purpose,
        index: index as u64,
        count: count as u64,
    };
    let listener = TcpListener::bind(own)
        .and_then(|listener| listener.set_nonblocking(true).map(|()| listener))
        .map_err(|error| Error::Listen(index, own.clone(), error))?;
    let mut streams: Vec<Option<TcpStream>> = (0..count).map(|_| None).collect();
    let started = Instant::now();
    let mut has_printed = false;
    // Each process connects to those with a lower index and accepts those with a higher index.
    while let Some(missing) = (0..count).find(|other| *other != index && streams[*other].is_none())
    {
        is_needed()?;
        if !has_printed && started.elapsed() > WAITING_NOTICE_DELAY {
            has_printed = true;
            errln!("waiting for process {missing} at {}", hosts.0[missing]);
        }
        let mut is_idle = true;
        if let Ok((mut stream, _)) = listener.accept() {
            is_idle = false;
            // Ignore a connection that does not complete the handshake.
            if let Ok(other) = handshake.exchange(&mut stream) {
                let number = check_handshake(handshake, other, index + 1..count)?;
                streams[number] = Some(stream);
            }
        }
        if missing < index
            && let Some(mut stream) = call(&hosts.0[missing])
        {
            is_idle = false;
            if let Ok(other) = handshake.exchange(&mut stream) {
                check_handshake(handshake, other, missing..missing + 1)?;
                streams[missing] = Some(stream);
            }
        }
        if is_idle {
            std::thread::sleep(RETRY_INTERVAL);
        }
    }
    Member::join(hosts, index, streams).map_err(Error::Start)
}

/// Connects to an address. Returns `None` if no process is listening there.
fn call(address: &str) -> Option<TcpStream> {
    let addresses = address.to_socket_addrs().ok()?;
    addresses
        .into_iter()
        .find_map(|address| TcpStream::connect_timeout(&address, HANDSHAKE_TIMEOUT).ok())
}

/// Validates the handshake of another process and returns its index.
fn check_handshake(
    own: Handshake,
    other: Handshake,
    expected: std::ops::Range<usize>,
) -> Result<usize, Error> {
    let number = other.index as usize;
    if other.purpose != own.purpose {
        return Err(Error::DifferentSearch(number));
    }
    if other.count != own.count || !expected.contains(&number) {
        return Err(Error::DifferentHosts(number, other.count));
    }
    Ok(number)
}

/// Enables TCP keepalives, because a machine that loses power or its network closes no connection.
fn enable_keepalives(stream: &TcpStream) -> io::Result<()> {
    let socket = SockRef::from(stream);
    keepright_platform::net::limit_retransmission(stream, SILENCE_TIMEOUT)?;
    let pause = SILENCE_TIMEOUT / 10;
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(pause).with_interval(pause))
}
