//! The value of a `server.N` line: the addresses of a server and whether it votes.
//!
//! The parser does not guess. It rejects a malformed value with an error that names the bad part.
//!
//! Spec: `spec/server/server.md`.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

/// The host that ZooKeeper writes for a client port that listens on all addresses.
const ALL: &str = "0.0.0.0";

/// A host and a port.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Endpoint {
    /// A host name or an IP address, without brackets.
    pub host: String,
    /// The port number.
    pub port: u16,
}

/// One host of a server, with its quorum port and its election port.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct QuorumAddress {
    /// The host and the first port. The server exchanges UDP datagrams with its peers here.
    pub peer: Endpoint,
    /// The second port, which ZooKeeper uses for elections. keepright does not open it.
    pub election_port: u16,
}

/// The addresses of one server.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PeerAddress {
    /// The addresses at which peers reach the server, one for each network. The list is not empty.
    pub addresses: Vec<QuorumAddress>,
    /// Whether the server is an observer, which receives committed transactions and does not vote.
    pub observer: bool,
    /// The client address, if the line has one. An empty host means all addresses.
    pub client: Option<Endpoint>,
    /// The address for TLS clients, which follows a second semicolon (ZOOKEEPER-4276).
    pub secure_client: Option<Endpoint>,
}

impl Endpoint {
    /// Returns whether the host stands for all addresses of a machine, as `0.0.0.0` and `::` do.
    pub fn is_wildcard(&self) -> bool {
        let ip = self.host.parse::<IpAddr>();
        self.host.is_empty() || ip.is_ok_and(|ip| ip.to_canonical().is_unspecified())
    }

    /// Returns whether the host is `localhost` or a loopback address.
    pub fn is_loopback(&self) -> bool {
        let ip = self.host.parse::<IpAddr>();
        self.host == "localhost" || ip.is_ok_and(|ip| ip.to_canonical().is_loopback())
    }
}

impl PeerAddress {
    /// Returns the endpoint that peers try first.
    pub fn peer(&self) -> &Endpoint {
        &self.addresses[0].peer
    }

    /// Returns an endpoint that appears in the addresses of both servers, if there is one. Election
    /// ports count, and wildcard hosts do not.
    pub fn shared_with(&self, other: &Self) -> Option<Endpoint> {
        let own = self.endpoints();
        let theirs = other.endpoints();
        own.into_iter().find(|endpoint| theirs.contains(endpoint))
    }

    /// Lists the endpoints of this server. Wildcard hosts are omitted, because they do not identify
    /// a machine.
    fn endpoints(&self) -> Vec<Endpoint> {
        let mut endpoints = Vec::new();
        for QuorumAddress {
            peer,
            election_port,
        } in &self.addresses
        {
            let host = peer.host.clone();
            let port = *election_port;
            endpoints.extend([peer.clone(), Endpoint { host, port }]);
        }
        endpoints.extend(self.client.clone());
        endpoints.extend(self.secure_client.clone());
        endpoints.retain(|endpoint| !endpoint.is_wildcard());
        endpoints
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

impl fmt::Display for PeerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, address) in self.addresses.iter().enumerate() {
            let before = if number > 0 { "|" } else { "" };
            write!(f, "{before}{}:{}", address.peer, address.election_port)?;
        }
        f.write_str(if self.observer {
            ":observer"
        } else {
            ":participant"
        })?;
        if self.client.is_none() && self.secure_client.is_some() {
            f.write_str(";")?;
        }
        for client in self.client.iter().chain(&self.secure_client) {
            if client.host.is_empty() {
                write!(f, ";{ALL}:{}", client.port)?;
            } else {
                write!(f, ";{client}")?;
            }
        }
        Ok(())
    }
}

/// The reason why the value of a `server.N` line is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    /// The text after the second port is not a known role.
    #[error("`{0}` is neither participant nor observer")]
    Role(String),
    /// There is more text after the role.
    #[error("`{0}` is unexpected after the role")]
    Trailing(String),
    /// There is more text after the TLS port.
    #[error("`{0}` is unexpected after the TLS port")]
    ThirdClientPort(String),
    /// An IPv6 address lacks its closing bracket.
    #[error("`{0}` has no `]:` after the address")]
    Bracket(String),
    /// The host is not followed by a port.
    #[error("`{0}` has no port")]
    NoPort(String),
    /// The host is empty or contains white space.
    #[error("`{0}` has no host")]
    NoHost(String),
    /// The host contains a comma, which separates the lines of a member list.
    #[error("`{0}` is not a valid host: it has a comma, which does not separate servers here")]
    Comma(String),
    /// The host contains a bracket other than the pair around an IPv6 address.
    #[error("`{0}` is not a valid host: remove the extra bracket")]
    ExtraBracket(String),
    /// The election port is missing.
    #[error("there must be two ports")]
    OnePort,
    /// A port is not a number from 1 to 65535.
    #[error("`{0}` is not a port")]
    Port(String),
}

impl FromStr for PeerAddress {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let mut parts = text.split(';').map(str::trim);
        let servers = parts.next().unwrap_or_default();
        let mut next_client = || parts.next().filter(|it| !it.is_empty()).map(parse_client);
        let client = next_client().transpose()?;
        let secure_client = next_client().transpose()?;
        // ZooKeeper ignores trailing semicolons.
        if let Some(more) = parts.find(|part| !part.is_empty()) {
            return Err(AddressError::ThirdClientPort(more.to_owned()));
        }
        let mut addresses = Vec::new();
        let mut observer = false;
        for part in servers.split('|') {
            let (address, role) = parse_quorum_address(part.trim())?;
            if !addresses.contains(&address) {
                addresses.push(address);
            }
            match role.to_ascii_lowercase().as_str() {
                "" | "participant" => {}
                "observer" => observer = true,
                _ => return Err(AddressError::Role(role.to_owned())),
            }
        }
        Ok(Self {
            addresses,
            observer,
            client,
            secure_client,
        })
    }
}

/// Parses `host:port:port[:role]` and returns the role unparsed. It is empty if it is missing.
fn parse_quorum_address(text: &str) -> Result<(QuorumAddress, &str), AddressError> {
    let (host, rest) = split_host(text)?;
    let mut parts = rest.split(':');
    let port = parse_port(parts.next())?;
    let address = QuorumAddress {
        peer: Endpoint { host, port },
        election_port: parse_port(parts.next())?,
    };
    let role = parts.next().unwrap_or_default();
    match parts.find(|part| !part.is_empty()) {
        Some(more) => Err(AddressError::Trailing(more.to_owned())),
        None => Ok((address, role)),
    }
}

/// Splits `host:rest` or `[v6]:rest`.
fn split_host(text: &str) -> Result<(String, &str), AddressError> {
    let (host, rest) = match text.strip_prefix('[') {
        Some(bracketed) => bracketed
            .split_once("]:")
            .ok_or_else(|| AddressError::Bracket(text.to_owned()))?,
        None => text
            .split_once(':')
            .ok_or_else(|| AddressError::NoPort(text.to_owned()))?,
    };
    if host.is_empty() || host.contains(char::is_whitespace) {
        return Err(AddressError::NoHost(text.to_owned()));
    }
    // A comma separates the lines of a member list, so no server could parse the list again.
    if host.contains(',') {
        return Err(AddressError::Comma(host.to_owned()));
    }
    // The host of `[[a]:1:2` would be stored as `[a:1:2`, which no server could parse either.
    if host.contains(['[', ']']) {
        return Err(AddressError::ExtraBracket(host.to_owned()));
    }
    Ok((host.to_owned(), rest))
}

fn parse_client(text: &str) -> Result<Endpoint, AddressError> {
    let (host, port) = if text.contains(':') {
        split_host(text)?
    } else {
        (String::new(), text)
    };
    let host = if host == ALL { String::new() } else { host };
    parse_port(Some(port)).map(|port| Endpoint { host, port })
}

fn parse_port(text: Option<&str>) -> Result<u16, AddressError> {
    let text = text.ok_or(AddressError::OnePort)?.trim();
    match text.parse() {
        Ok(port) if port > 0 => Ok(port),
        _ => Err(AddressError::Port(text.to_owned())),
    }
}
