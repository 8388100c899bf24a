//! The ports of a test server.
//!
//! All ports of an ensemble are bound before its first server starts, and they stay bound while a
//! server is down. Parallel tests therefore do not compete for them.

use crate::Error;
use socket2::Socket;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::thread::sleep;
use std::time::Duration;

/// The address on which servers listen by default.
pub(crate) const HOST: Ipv4Addr = Ipv4Addr::LOCALHOST;
/// A child process shares the sockets of its parent until it has started, so a closed port may
/// briefly remain in use. Binding it is attempted this often, at this interval.
const BIND_ATTEMPTS: u32 = 200;
const BIND_INTERVAL: Duration = Duration::from_millis(5);

/// Returns the port of the server `id`, given the port of server 1.
pub(crate) fn nth(kind: &str, first: u16, id: u8) -> Result<u16, Error> {
    let offset = if first == 0 { 0 } else { id - 1 };
    let problem = || format!("the {kind} ports would exceed 65535; choose a lower port");
    let port = first.checked_add(offset.into());
    port.ok_or_else(|| Error::Invalid(problem()))
}

/// A TCP port that refuses connections unless a listener is open on it.
pub(crate) struct TcpPort {
    pub(crate) address: SocketAddr,
    /// A socket that is bound and does not listen. Only Linux lets a listener share its port, so
    /// on other systems the port is free while the server is down.
    _reservation: Option<Socket>,
}

impl TcpPort {
    pub(crate) fn reserve(kind: &'static str, address: SocketAddr) -> Result<Self, Error> {
        let (address, _reservation) = keepright_platform::net::reserve_tcp_port(address)
            .map_err(|error| Error::Port(kind, address.port(), error))?;
        Ok(Self {
            address,
            _reservation,
        })
    }

    pub(crate) fn listen(&self) -> Result<TcpListener, Error> {
        bind_again("client", self.address, TcpListener::bind)
    }
}

/// The UDP port on which a server receives from its peers.
pub(crate) struct UdpPort {
    pub(crate) address: SocketAddr,
    socket: Option<UdpSocket>,
}

impl UdpPort {
    pub(crate) fn reserve(port: u16) -> Result<Self, Error> {
        let socket =
            UdpSocket::bind((HOST, port)).map_err(|error| Error::Port("peer", port, error))?;
        Ok(Self {
            address: socket.local_addr()?,
            socket: Some(socket),
        })
    }

    /// Returns the socket for a server that starts.
    pub(crate) fn open(&mut self) -> Result<UdpSocket, Error> {
        let is_open = |socket: &UdpSocket| socket.peer_addr().is_err();
        let socket = match self.socket.take().filter(is_open) {
            Some(socket) => socket,
            None => bind_again("peer", self.address, UdpSocket::bind)?,
        };
        Ok(self.socket.insert(socket).try_clone()?)
    }

    /// Frees the port until the next call of [`Self::open`].
    pub(crate) fn release(&mut self) {
        self.socket = None;
    }

    /// Makes the port look closed, as after the end of a process. A socket that is connected to
    /// itself keeps its port, and all other senders receive an ICMP error.
    pub(crate) fn close(&mut self) {
        // If this fails, the peers detect the failure by a timeout.
        let _ = self.socket.as_ref().map(|it| it.connect(self.address));
    }
}

/// Waits briefly for a peer port that a thread of a stopped server may still hold. If the port
/// remains in use, the next server reports that.
pub(crate) fn wait_for_peer_port(port: u16) {
    let _ = bind_again("peer", (HOST, port).into(), UdpSocket::bind);
}

fn bind_again<T>(
    kind: &'static str,
    address: SocketAddr,
    bind: fn(SocketAddr) -> io::Result<T>,
) -> Result<T, Error> {
    let mut result = bind(address);
    for _ in 1..BIND_ATTEMPTS {
        if matches!(&result, Err(error) if error.kind() == ErrorKind::AddrInUse) {
            sleep(BIND_INTERVAL);
            result = bind(address);
        }
    }
    result.map_err(|error| Error::Port(kind, address.port(), error))
}
