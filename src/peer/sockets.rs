//! Binds a server's UDP sockets, and chooses the socket for each peer.
//!
//! A server has one socket for each configured address, and fails if it cannot bind all of them.
//! For a loopback or wildcard address it also binds the equivalent address of the other IP family,
//! so that an ensemble can mix IPv4 and IPv6.
//!
//! Spec: `spec/6-server.md`.

use crate::backlog::Backlog;
use crate::offload::{self, Receiver, receive, wait};
use members::{Endpoint, PeerAddress};
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::lookup_host;
use tokio::time::sleep;

/// The requested size of the kernel's socket buffers. The kernel may grant less.
const SOCKET_BUFFER_BYTES: usize = 8 << 20;
/// If the kernel grants less than this, datagrams are queued in a [`Backlog`] instead.
const MIN_SOCKET_BUFFER_BYTES: usize = 2 << 20;
/// The number of attempts to resolve this server's own name, and the delay between them.
const RESOLVE_ATTEMPTS: u32 = 6;
const RESOLVE_RETRY_DELAY: Duration = Duration::from_secs(1);

/// The reason why the sockets cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum SocketError {
    /// An address cannot be resolved or bound.
    #[error("cannot listen for peers on {address}: {source}")]
    Bind {
        /// The configured address.
        address: Endpoint,
        /// The error from the operating system.
        source: io::Error,
    },
    /// The sockets cannot be registered for receiving.
    #[error("cannot receive datagrams: {0}")]
    Receive(io::Error),
}

/// The bound peer sockets of a server.
pub struct Sockets {
    inbox: Inbox,
    /// The sending side of the sockets.
    pub senders: Arc<Senders>,
}

enum Inbox {
    Sockets(Vec<Receiver>),
    Backlog(Backlog),
}

impl fmt::Debug for Sockets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.senders.fmt(f)
    }
}

impl Inbox {
    fn new(sockets: Vec<UdpSocket>) -> io::Result<Self> {
        let capacity = sockets
            .iter()
            .map(|socket| SockRef::from(socket).recv_buffer_size());
        let least = capacity.collect::<io::Result<Vec<_>>>()?.into_iter().min();
        if least.is_some_and(|capacity| capacity < MIN_SOCKET_BUFFER_BYTES) {
            tracing::debug!("socket buffers are small; receiving on a dedicated thread");
            return Backlog::start(sockets, SOCKET_BUFFER_BYTES).map(Self::Backlog);
        }
        let sockets = sockets.into_iter().map(offload::receiver);
        sockets.collect::<io::Result<_>>().map(Self::Sockets)
    }
}

/// The sending side of the sockets, with their local addresses. Any thread can use it.
#[derive(Debug)]
pub struct Senders(Vec<(SocketAddr, UdpSocket)>);

impl Sockets {
    /// Binds the addresses in a server line, or their ports on all addresses. Reuses the matching
    /// sockets in `former`, because an address cannot be bound twice.
    ///
    /// # Errors
    /// Fails if an address cannot be resolved or bound.
    pub async fn open(
        own: &PeerAddress,
        listen_on_all_ips: bool,
        former: Option<&Senders>,
    ) -> Result<Self, SocketError> {
        // A server that already has sockets retries in its own loop.
        let tries = if former.is_some() {
            1
        } else {
            RESOLVE_ATTEMPTS
        };
        let (mut sockets, mut senders) = (Vec::new(), Vec::new());
        for entry in &own.addresses {
            let fail = |source| SocketError::Bind {
                address: entry.peer.clone(),
                source,
            };
            let ip = if listen_on_all_ips {
                IpAddr::V4(Ipv4Addr::UNSPECIFIED)
            } else {
                resolve(&entry.peer, tries).await.map_err(fail)?
            };
            let wanted = Some((ip, true));
            // The other IP family is optional. If this host lacks it, no peer can use it here.
            let beside = counterpart(ip).map(|ip| (ip, false));
            for (ip, is_needed) in wanted.into_iter().chain(beside) {
                let address = SocketAddr::new(ip, entry.peer.port);
                let bound = former
                    .and_then(|former| former.socket_at(address))
                    .map_or_else(|| bind(address), UdpSocket::try_clone);
                match bound.and_then(|socket| Ok((socket.try_clone()?, socket))) {
                    Ok((socket, sender)) => {
                        sockets.push(socket);
                        senders.push((address, sender));
                    }
                    Err(error) if is_needed => return Err(fail(error)),
                    Err(error) => tracing::debug!(%address, %error, "skipped optional peer socket"),
                }
            }
        }
        Ok(Self {
            inbox: Inbox::new(sockets).map_err(SocketError::Receive)?,
            senders: Arc::new(Senders(senders)),
        })
    }

    /// Waits until a datagram can be received.
    pub async fn readable(&self) {
        match &self.inbox {
            Inbox::Sockets(sockets) => wait(sockets).await,
            Inbox::Backlog(backlog) => backlog.readable().await,
        }
    }

    /// Passes about `limit` datagrams from each socket to `take`, without blocking.
    pub fn receive(
        &self,
        limit: usize,
        buffer: &mut [u8],
        mut take: impl FnMut(SocketAddr, &[u8]),
    ) {
        match &self.inbox {
            Inbox::Sockets(sockets) => {
                receive(sockets, limit, buffer, |from, datagrams, segment_size| {
                    datagrams
                        .chunks(segment_size)
                        .for_each(|datagram| take(from, datagram));
                })
            }
            Inbox::Backlog(backlog) => backlog.receive(limit, take),
        }
    }
}

impl Senders {
    /// Wraps a single socket.
    #[cfg(test)]
    pub fn of(socket: UdpSocket) -> Arc<Self> {
        let address = socket.local_addr().expect("the socket is bound");
        Arc::new(Self(vec![(address, socket)]))
    }

    /// Sends a datagram. If the send buffer is full, the datagram is dropped, as any network may
    /// do.
    pub fn send(&self, to: SocketAddr, datagram: &[u8]) {
        self.send_all(to, datagram, datagram.len());
    }

    /// Like [`Self::send`], for concatenated datagrams of `segment_size` bytes. The last one may be
    /// shorter.
    pub fn send_all(&self, to: SocketAddr, datagrams: &[u8], segment_size: usize) {
        let Some(socket) = self.socket_for(to) else {
            tracing::debug!(%to, "no socket for the address family of peer");
            return;
        };
        if let Err(error) = offload::send(socket, to, datagrams, segment_size) {
            tracing::debug!(%to, %error, "failed to send datagram");
        }
    }

    /// Returns the first socket whose address shares the longest prefix with `to`, because it is
    /// probably in the same network.
    fn socket_for(&self, to: SocketAddr) -> Option<&UdpSocket> {
        let common_prefix = |own: &SocketAddr| (bits(own.ip()) ^ bits(to.ip())).leading_zeros();
        let same_family = self
            .0
            .iter()
            .filter(|(own, _)| own.is_ipv4() == to.is_ipv4());
        // `max_by_key` returns the last maximum, so iterate in reverse.
        let best = same_family.rev().max_by_key(|(own, _)| common_prefix(own));
        best.map(|(_, socket)| socket)
    }

    /// Returns the socket that receives datagrams for this local address.
    fn socket_at(&self, address: SocketAddr) -> Option<&UdpSocket> {
        let gets = |own: &SocketAddr| {
            let all_of_family = own.ip().is_unspecified() && own.is_ipv4() == address.is_ipv4();
            own.port() == address.port() && (own.ip() == address.ip() || all_of_family)
        };
        let found = self.0.iter().find(|(own, _)| gets(own));
        found.map(|(_, socket)| socket)
    }

    /// Chooses one of a peer's addresses that this server can send to. Prefers the IP family of
    /// this server's first address.
    pub fn choose(&self, addresses: impl Iterator<Item = SocketAddr>) -> Option<SocketAddr> {
        let canonical = addresses.map(|at| SocketAddr::new(at.ip().to_canonical(), at.port()));
        let reachable: Vec<_> = canonical
            .filter(|at| self.socket_for(*at).is_some())
            .collect();
        let is_first = |at: &&SocketAddr| at.is_ipv4() == self.0[0].0.is_ipv4();
        let first = reachable.iter().find(is_first);
        first.or(reachable.first()).copied()
    }
}

fn bits(ip: IpAddr) -> u128 {
    match ip {
        IpAddr::V4(ip) => ip.to_ipv6_mapped().to_bits(),
        IpAddr::V6(ip) => ip.to_bits(),
    }
}

/// Resolves this server's own name. In a new container, the name often becomes resolvable only
/// after a few seconds.
async fn resolve(own: &Endpoint, tries: u32) -> io::Result<IpAddr> {
    let mut tried = 1;
    let mut found = loop {
        match lookup_host((own.host.as_str(), own.port)).await {
            Ok(found) => break found,
            Err(error) if tried >= tries => return Err(error),
            Err(error) => {
                tracing::warn!(address = %own, %error, "cannot resolve own address; retrying");
                tried += 1;
                sleep(RESOLVE_RETRY_DELAY).await;
            }
        }
    };
    let none = || io::Error::other("the name has no address");
    Ok(found.next().ok_or_else(none)?.ip().to_canonical())
}

/// Returns the loopback or wildcard address of the other IP family, if `ip` is such an address.
fn counterpart(ip: IpAddr) -> Option<IpAddr> {
    match ip {
        IpAddr::V4(ip) if ip.is_loopback() => Some(Ipv6Addr::LOCALHOST.into()),
        IpAddr::V4(ip) if ip.is_unspecified() => Some(Ipv6Addr::UNSPECIFIED.into()),
        IpAddr::V6(ip) if ip.is_loopback() => Some(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(ip) if ip.is_unspecified() => Some(Ipv4Addr::UNSPECIFIED.into()),
        _ => None,
    }
}

fn bind(address: SocketAddr) -> io::Result<UdpSocket> {
    let domain = Domain::for_address(address);
    let socket = Socket::new(domain, Type::DGRAM, Some(Protocol::UDP))?;
    if address.is_ipv6() {
        socket.set_only_v6(true)?; // IPv4 has its own socket.
    }
    socket.set_nonblocking(true)?;
    // Without the privilege to exceed the kernel's limit, the buffers may end up smaller.
    if !offload::force_buffers(&socket, SOCKET_BUFFER_BYTES) {
        let _ = socket.set_recv_buffer_size(SOCKET_BUFFER_BYTES);
        let _ = socket.set_send_buffer_size(SOCKET_BUFFER_BYTES);
    }
    socket.bind(&address.into())?;
    let socket = socket.into();
    offload::prepare(&socket);
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(addresses: &[SocketAddr]) -> PeerAddress {
        let addresses: Vec<String> = addresses.iter().map(|at| format!("{at}:1")).collect();
        addresses.join("|").parse().expect("a valid server line")
    }

    fn free(ip: &str) -> SocketAddr {
        let probe = UdpSocket::bind((ip, 0)).expect("a free port");
        probe.local_addr().expect("the socket is bound")
    }

    #[tokio::test]
    async fn second_address_can_be_added_while_the_first_is_in_use() {
        let (present, other) = (free("127.0.0.1"), free("127.0.0.2"));
        let former = Sockets::open(&line(&[present]), false, None).await.unwrap();
        let both = line(&[present, other]);
        assert!(Sockets::open(&both, false, None).await.is_err());
        let sockets = Sockets::open(&both, false, Some(&former.senders)).await;
        let sockets = sockets.unwrap();
        drop(former);
        for to in [present, other] {
            let sender = UdpSocket::bind("127.0.0.1:0").unwrap();
            sender.send_to(b"hello", to).unwrap();
            let mut came: Vec<u8> = Vec::new();
            while came.is_empty() {
                sockets.readable().await;
                sockets.receive(1, &mut [0; 100], |_, datagram| {
                    came.extend_from_slice(datagram)
                });
            }
            assert_eq!(came, b"hello", "at {to}");
        }
    }
}
