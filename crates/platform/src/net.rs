//! Socket options, and the socket of a service manager.

use socket2::{Domain, Socket, Type};
use std::ffi::OsStr;
use std::io;
use std::net::{Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

/// Returns a nonblocking listener on all IPv6 and IPv4 addresses.
///
/// # Errors
/// Fails if the port is in use, or if the system has no IPv6.
pub fn listen_dual_stack(port: u16) -> io::Result<TcpListener> {
    let socket = bind_dual_stack(tcp_socket(Domain::IPV6)?, port)?;
    socket.listen(i32::MAX)?;
    Ok(socket.into())
}

/// Returns a nonblocking UDP socket on all IPv6 and IPv4 addresses.
///
/// # Errors
/// Fails if the port is in use, or if the system has no IPv6.
pub fn udp_dual_stack(port: u16) -> io::Result<UdpSocket> {
    Ok(bind_dual_stack(Socket::new(Domain::IPV6, Type::DGRAM, None)?, port)?.into())
}

fn bind_dual_stack(socket: Socket, port: u16) -> io::Result<Socket> {
    socket.set_only_v6(false)?; // Windows has the opposite default.
    socket.set_nonblocking(true)?;
    socket.bind(&SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)).into())?;
    Ok(socket)
}

/// Binds a TCP port without listening. Returns the address, and a socket that keeps it reserved.
/// Only Linux lets a listener share the port with that socket, so the other systems return none.
///
/// # Errors
/// Fails if the port is in use.
pub fn reserve_tcp_port(address: SocketAddr) -> io::Result<(SocketAddr, Option<Socket>)> {
    let socket = tcp_socket(Domain::for_address(address))?;
    socket.bind(&address.into())?;
    let address = socket.local_addr()?.as_socket().unwrap_or(address);
    Ok((address, cfg!(target_os = "linux").then_some(socket)))
}

/// Creates a socket that can bind a port whose earlier connections are still closing.
fn tcp_socket(domain: Domain) -> io::Result<Socket> {
    let socket = Socket::new(domain, Type::STREAM, None)?;
    // Windows always allows that. There, the option would take the port of a running program.
    socket.set_reuse_address(cfg!(unix))?;
    Ok(socket)
}

/// Returns the longest queue of connections that a listener can have. It is known only on Linux.
pub fn max_backlog() -> Option<i32> {
    crate::system::read_proc("sys/net/core/somaxconn")?
        .trim()
        .parse()
        .ok()
}

/// Limits the time for which Linux retransmits unacknowledged data, which is 15 minutes by default.
/// The other systems keep their defaults.
///
/// # Errors
/// Fails if the system rejects the option.
#[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
pub fn limit_retransmission(stream: &TcpStream, limit: Duration) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    socket2::SockRef::from(stream).set_tcp_user_timeout(Some(limit))?;
    Ok(())
}

/// Makes a socket count as full while Linux holds `bytes` that it has not sent (TCP_NOTSENT_LOWAT).
/// Bytes in flight do not count, so a fast link stays busy. The other systems keep their defaults.
///
/// # Errors
/// Fails if the system rejects the option.
#[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
pub fn limit_unsent(socket: socket2::SockRef<'_>, bytes: u32) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    socket.set_tcp_notsent_lowat(bytes)?;
    Ok(())
}

/// Sends a datagram to a Unix socket without blocking. The address is a path, or `@` followed by a
/// name in Linux's abstract namespace.
///
/// # Errors
/// Fails if the receiver is missing or does not read, and always on Windows.
#[cfg_attr(windows, allow(unused_variables))]
pub fn send_local_datagram(address: &OsStr, message: &[u8]) -> io::Result<()> {
    #[cfg(unix)]
    {
        let sender = std::os::unix::net::UnixDatagram::unbound()?;
        sender.set_nonblocking(true)?;
        #[cfg(target_os = "linux")]
        if let [b'@', name @ ..] = address.as_encoded_bytes() {
            use std::os::linux::net::SocketAddrExt;
            let address = std::os::unix::net::SocketAddr::from_abstract_name(name)?;
            return sender.send_to_addr(message, &address).map(drop);
        }
        sender.send_to(message, address).map(drop)
    }
    #[cfg(windows)]
    Err(io::ErrorKind::Unsupported.into())
}
