//! The UDP sockets of a server: where it listens, and from where it speaks with whom.
//!
//! Spec: `spec/6-server.md`, "Peers". What it must never do: listen at fewer addresses than the configuration says.
//!
//! A server has a socket for each of its addresses, and on loopback, or where it listens everywhere, one for each family, so that IPv4 and IPv6
//! may stand in one list.

use crate::backlog::Backlog;
use crate::batches::{self, Receiver};
use members::{Endpoint, PeerAddress};
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use std::fmt;
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::net::lookup_host;
use tokio::time::sleep;

/// Room for datagrams in the kernel, in bytes; it may grant less.
const BUFFER: usize = 8 << 20;
/// If it grants less than this, they wait here instead.
const ENOUGH: usize = 2 << 20;
/// How often this server's own name is looked up before it is given up, and how long that is waited for each time.
const TRIES: u32 = 6;
const BETWEEN_TRIES: Duration = Duration::from_secs(1);

/// The sockets, to read from.
pub struct Sockets {
    inbox: Inbox,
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
        let room = sockets
            .iter()
            .map(|socket| SockRef::from(socket).recv_buffer_size());
        let least = room.collect::<io::Result<Vec<_>>>()?.into_iter().min();
        if least.is_some_and(|room| room < ENOUGH) {
            tracing::debug!("the system has little room for datagrams: a thread empties it");
            return Backlog::start(sockets, BUFFER).map(Self::Backlog);
        }
        let sockets = sockets.into_iter().map(batches::receiver);
        sockets.collect::<io::Result<_>>().map(Self::Sockets)
    }
}

/// The same sockets, to send by from any thread.
#[derive(Debug)]
pub struct Senders(Vec<(SocketAddr, UdpSocket)>);

impl Sockets {
    /// Listens where the line of a server says, or everywhere at its ports. Where it listens already, by `former`, it goes on: an address cannot
    /// be had twice.
    ///
    /// # Errors
    /// If an address cannot be had.
    pub async fn open(
        own: &PeerAddress,
        listen_on_all_ips: bool,
        former: Option<&Senders>,
    ) -> Result<Self, String> {
        // Who listens somewhere already can try again later.
        let tries = if former.is_some() { 1 } else { TRIES };
        let (mut sockets, mut senders) = (Vec::new(), Vec::new());
        for place in &own.addresses {
            let fail = |error: io::Error| {
                format!(
                    "cannot use {} to speak with the other servers: {error}",
                    place.peer
                )
            };
            let ip = match listen_on_all_ips {
                true => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
                false => resolve(&place.peer, tries).await.map_err(fail)?,
            };
            let wanted = Some((ip, true));
            // Without IPv6 there is nobody to speak with there.
            let beside = counterpart(ip).map(|ip| (ip, false));
            for (ip, is_needed) in wanted.into_iter().chain(beside) {
                let address = SocketAddr::new(ip, place.peer.port);
                let bound = former
                    .and_then(|former| former.socket_at(address))
                    .map_or_else(|| bind(address), UdpSocket::try_clone);
                match bound.and_then(|socket| Ok((socket.try_clone()?, socket))) {
                    Ok((socket, sender)) => {
                        sockets.push(socket);
                        senders.push((address, sender));
                    }
                    Err(error) if is_needed => return Err(fail(error)),
                    Err(error) => tracing::debug!("no socket at {address}: {error}"),
                }
            }
        }
        Ok(Self {
            inbox: Inbox::new(sockets)
                .map_err(|error| format!("datagrams cannot be received: {error}"))?,
            senders: Arc::new(Senders(senders)),
        })
    }

    /// Waits until there are datagrams.
    pub async fn readable(&self) {
        match &self.inbox {
            Inbox::Sockets(sockets) => wait(sockets).await,
            Inbox::Backlog(backlog) => backlog.readable().await,
        }
    }

    /// Takes up to `limit` datagrams of each socket without waiting.
    pub fn receive(
        &self,
        limit: usize,
        buffer: &mut [u8],
        mut take: impl FnMut(SocketAddr, &[u8]),
    ) {
        match &self.inbox {
            Inbox::Sockets(sockets) => receive(sockets, limit, buffer, |from, datagrams, each| {
                datagrams
                    .chunks(each)
                    .for_each(|datagram| take(from, datagram));
            }),
            Inbox::Backlog(backlog) => backlog.receive(limit, take),
        }
    }
}

/// Waits until one of these sockets has datagrams.
pub async fn wait(sockets: &[Receiver]) {
    poll_fn(|context| {
        // An error shows when the datagram is read.
        let is_ready = |socket: &Receiver| socket.poll_read_ready(context).is_ready();
        match sockets.iter().any(is_ready) {
            true => Poll::Ready(()),
            false => Poll::Pending,
        }
    })
    .await;
}

/// Takes up to `limit` datagrams of each socket without waiting. Those that came together are handed on so, with the length of each but the
/// last one.
pub fn receive(
    sockets: &[Receiver],
    limit: usize,
    buffer: &mut [u8],
    mut take: impl FnMut(SocketAddr, &[u8], usize),
) {
    for socket in sockets {
        let mut taken = 0;
        while taken < limit {
            match batches::receive(socket, buffer) {
                Ok((from, length, each)) => {
                    let each = each.max(1);
                    take(from, &buffer[..length], each);
                    taken += 1 + length / each;
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => {
                    taken += 1;
                    tracing::debug!("a datagram was not received: {error}");
                }
            }
        }
    }
}

impl Senders {
    /// One socket.
    #[cfg(test)]
    pub fn of(socket: UdpSocket) -> Arc<Self> {
        let address = socket.local_addr().expect("it is bound");
        Arc::new(Self(vec![(address, socket)]))
    }

    /// Sends a datagram, or loses it: a full buffer is one more way for a network to lose.
    pub fn send(&self, to: SocketAddr, datagram: &[u8]) {
        self.send_all(to, datagram, datagram.len());
    }

    /// The same with several datagrams of `each` bytes, of which the last one may be shorter.
    pub fn send_all(&self, to: SocketAddr, datagrams: &[u8], each: usize) {
        let Some(socket) = self.socket_for(to) else {
            tracing::debug!("there is no socket to speak with {to}");
            return;
        };
        if let Err(error) = batches::send(socket, to, datagrams, each) {
            tracing::debug!("a datagram to {to} was not sent: {error}");
        }
    }

    /// The first of the sockets whose addresses are most like this one: it is in the same network.
    fn socket_for(&self, to: SocketAddr) -> Option<&UdpSocket> {
        let likeness = |own: &SocketAddr| (bits(own.ip()) ^ bits(to.ip())).leading_zeros();
        let same_family = self
            .0
            .iter()
            .filter(|(own, _)| own.is_ipv4() == to.is_ipv4());
        // Of equals `max_by_key` takes the last one.
        let best = same_family.rev().max_by_key(|(own, _)| likeness(own));
        best.map(|(_, socket)| socket)
    }

    /// The socket that gets what is sent to this address of the server.
    fn socket_at(&self, address: SocketAddr) -> Option<&UdpSocket> {
        let gets = |own: &SocketAddr| {
            let all_of_family = own.ip().is_unspecified() && own.is_ipv4() == address.is_ipv4();
            own.port() == address.port() && (own.ip() == address.ip() || all_of_family)
        };
        let found = self.0.iter().find(|(own, _)| gets(own));
        found.map(|(_, socket)| socket)
    }

    /// An address by which this server can speak with a peer: one of the family of its own first address, if there is one.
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

/// The address of this server's own name. Where containers are started, names are often known some seconds later.
async fn resolve(own: &Endpoint, tries: u32) -> io::Result<IpAddr> {
    let mut tried = 1;
    let mut found = loop {
        match lookup_host((own.host.as_str(), own.port)).await {
            Ok(found) => break found,
            Err(error) if tried >= tries => return Err(error),
            Err(error) => {
                tracing::warn!("the own address {own} is not known yet ({error}); trying again");
                tried += 1;
                sleep(BETWEEN_TRIES).await;
            }
        }
    };
    let none = || io::Error::other("the name has no address");
    Ok(found.next().ok_or_else(none)?.ip().to_canonical())
}

/// What means the same in the other family.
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
        socket.set_only_v6(true)?; // IPv4 has a socket of its own.
    }
    socket.set_nonblocking(true)?;
    // The kernel's limit may be lower, unless this server may pass over it.
    if !batches::force_buffers(&socket, BUFFER) {
        let _ = socket.set_recv_buffer_size(BUFFER);
        let _ = socket.set_send_buffer_size(BUFFER);
    }
    socket.bind(&address.into())?;
    let socket = socket.into();
    batches::prepare(&socket);
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(places: &[SocketAddr]) -> PeerAddress {
        let places: Vec<String> = places.iter().map(|at| format!("{at}:1")).collect();
        places.join("|").parse().expect("it is a line")
    }

    fn free(ip: &str) -> SocketAddr {
        let probe = UdpSocket::bind((ip, 0)).expect("there is a free port");
        probe.local_addr().expect("it is bound")
    }

    #[tokio::test]
    async fn another_address_beside_the_present_one_is_had_while_that_is_in_use() {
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
