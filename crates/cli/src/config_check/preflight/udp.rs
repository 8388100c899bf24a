//! Checks that UDP datagrams reach the other members, and responds to their checks.
//!
//! A probe looks like a QUIC packet of an unknown connection, so a keepright server responds with a
//! stateless reset (RFC 9000, section 10.3). Only a response is evidence. A firewall can send the
//! same ICMP error as a host on which no process listens.

use super::{Finding, Outcome, servers};
use keepright_data::members::Endpoint;
use keepright_server::config::Config;
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs, UdpSocket};
use std::time::{Duration, Instant};

/// The start of a probe, before the sender's id. Its first byte marks a short QUIC header.
const PROBE: &[u8] = b"Keepright preflight probe";
const RESPONSE: &[u8] = b"Keepright preflight";
/// The size of the datagrams that QUIC needs a path to carry.
const PROBE_BYTES: usize = 1200;
const INTERVAL: Duration = Duration::from_millis(100);
/// The time for which the check continues to respond, in case a response was lost.
const LINGER: Duration = Duration::from_millis(500);
/// The maximum number of datagrams to read from a socket in each interval.
const MAX_DATAGRAMS: usize = 1024;

/// Probes all other members until they have responded, or until `wait` has passed.
pub(super) fn check(config: &Config, wait: Duration) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut listener = None;
    let mut peers = Vec::new();
    for (id, line) in servers(config) {
        let address = line.peer();
        let opened = if id == config.my_id {
            listen(address, config.peers.listen_on_all_ips).map(|it| listener = Some(it))
        } else {
            dial(address).map(|sockets| peers.push((id, address, sockets)))
        };
        if let Err(error) = opened {
            let text = format!("cannot use {address}: {error}; check the line server.{id}");
            findings.push((Outcome::Failed, text));
        }
    }
    let mut probe = [PROBE, &config.my_id.0.to_be_bytes()].concat();
    probe.resize(PROBE_BYTES, 0);
    let mut reached = ServerSet::EMPTY;
    // The hosts that also run this check, and those of them that have reached this host.
    let mut checking = ServerSet::EMPTY;
    let mut served = ServerSet::EMPTY;
    let mut deadline = Instant::now() + wait.max(LINGER);
    while Instant::now() < deadline {
        for (id, _, sockets) in &peers {
            for socket in sockets {
                let mut buffer = [0; PROBE_BYTES];
                if let Ok(length) = socket.recv(&mut buffer) {
                    reached.insert(*id);
                    if buffer[..length] == *RESPONSE {
                        checking.insert(*id);
                    }
                } else if !reached.contains(*id) {
                    let _ = socket.send(&probe); // A failure counts as a lost probe.
                }
            }
        }
        if let Some(listener) = &listener {
            served = served.union(&respond(config, listener));
        }
        if reached.len() == peers.len() && checking.difference(&served).is_empty() {
            deadline = deadline.min(Instant::now() + LINGER);
        }
        std::thread::sleep(INTERVAL);
    }
    findings.extend(peers.iter().map(|(id, address, _)| {
        if checking.contains(*id) && !served.contains(*id) {
            let text = format!("no probe of server {id} arrived; open this host's UDP port");
            (Outcome::Failed, text)
        } else if reached.contains(*id) {
            (
                Outcome::Passed,
                format!("server {id} responds at {address}"),
            )
        } else {
            let text = format!(
                "server {id} did not respond at {address}; open that UDP port, and run this \
                 command there at the same time"
            );
            (Outcome::Unknown, text)
        }
    }));
    findings
}

/// Responds to the probes that have arrived from members, and returns their senders.
fn respond(config: &Config, listener: &UdpSocket) -> ServerSet {
    let mut senders = ServerSet::EMPTY;
    let mut buffer = [0; PROBE_BYTES];
    for _ in 0..MAX_DATAGRAMS {
        let Ok((length, from)) = listener.recv_from(&mut buffer) else {
            break;
        };
        let rest = buffer[..length].strip_prefix(PROBE).unwrap_or_default();
        if let Some(id) = rest
            .first_chunk()
            .map(|it| ServerId(u64::from_be_bytes(*it)))
            && servers(config).any(|(member, _)| member == id)
            && listener.send_to(RESPONSE, from).is_ok()
        {
            senders.insert(id);
        }
    }
    senders
}

fn listen(own: &Endpoint, on_all_ips: bool) -> io::Result<UdpSocket> {
    if on_all_ips || own.is_wildcard() {
        keepright_platform::net::udp_dual_stack(own.port).or_else(|_| bind("0.0.0.0", own.port))
    } else {
        bind(&own.host, own.port)
    }
}

/// Returns a connected socket for each usable IP address of `peer`.
fn dial(peer: &Endpoint) -> io::Result<Vec<UdpSocket>> {
    let connect = |address: SocketAddr| {
        let socket = bind(if address.is_ipv4() { "0.0.0.0" } else { "::" }, 0).ok()?;
        socket.connect(address).ok().map(|()| socket)
    };
    let addresses = (peer.host.as_str(), peer.port).to_socket_addrs()?;
    Ok(addresses.filter_map(connect).collect())
}

fn bind(host: &str, port: u16) -> io::Result<UdpSocket> {
    let socket = UdpSocket::bind((host, port))?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}
