//! The ports of a test server.
//!
//! All ports of an ensemble are bound before its first server starts, and they stay bound while a
//! server is down. Parallel tests therefore do not compete for them.

use crate::{Error, Options};
use socket2::Socket;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::thread::sleep;
use std::time::Duration;

/// The address on which all servers listen.
pub(crate) const HOST: Ipv4Addr = Ipv4Addr::LOCALHOST;
/// A child process shares the sockets of its parent until it has started, so a closed port may
/// briefly remain in use. Binding it is attempted this often, at this interval.
const BIND_ATTEMPTS: u32 = 200;
const BIND_INTERVAL: Duration = Duration::from_millis(5);

/// The ports of one server.
pub(crate) struct Ports {
    pub(crate) client: TcpPort,
    pub(crate) admin: Option<TcpPort>,
    pub(crate) peer: UdpPort,
}

impl Ports {
    /// Binds the ports of the server `id`.
    pub(crate) fn bind(options: &Options, id: u8) -> Result<Self, Error> {
        let admin = |first| bind("admin", first, id, TcpPort::reserve);
        Ok(Self {
            client: bind("client", options.client_port, id, TcpPort::reserve)?,
            peer: bind("peer", options.peer_port, id, UdpPort::reserve)?,
            admin: options.admin_port.map(admin).transpose()?,
        })
    }
}

/// Binds the port of the server `id`, given the port of server 1.
fn bind<T>(
    kind: &'static str,
    first: u16,
    id: u8,
    reserve: fn(SocketAddr) -> io::Result<T>,
) -> Result<T, Error> {
    let offset = if first == 0 { 0 } else { id - 1 };
    let Some(port) = first.checked_add(offset.into()) else {
        let problem = format!("the {kind} ports would exceed 65535; choose a lower port");
        return Err(Error::Invalid(problem));
    };
    reserve((HOST, port).into()).map_err(|error| Error::Port(kind, port, error))
}

/// A TCP port that refuses connections unless a listener is open on it.
pub(crate) struct TcpPort {
    pub(crate) address: SocketAddr,
    /// A socket that is bound and does not listen. Only Linux lets a listener share its port, so
    /// on other systems the port is free while the server is down.
    _reservation: Option<Socket>,
}

impl TcpPort {
    fn reserve(address: SocketAddr) -> io::Result<Self> {
        let (address, _reservation) = platform::net::reserve_tcp_port(address)?;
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
    fn reserve(address: SocketAddr) -> io::Result<Self> {
        let socket = UdpSocket::bind(address)?;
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

    /// Makes the port look closed, as after the end of a process. A socket that is connected to
    /// itself keeps its port, and all other senders receive an ICMP error.
    pub(crate) fn close(&mut self) {
        // If this fails, the peers detect the failure by a timeout.
        let _ = self.socket.as_ref().map(|it| it.connect(self.address));
    }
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
