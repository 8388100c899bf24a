//! The value of a `server.N` line: where a server listens and whether it votes.
//!
//! Spec: `spec/6-server.md`, "Configuration". What it must never do: guess. A value that does not
//! have the form is an error that says which part is wrong.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// How ZooKeeper writes that clients are served at all addresses.
const ALL: &str = "0.0.0.0";

/// A host (a name or an address, without brackets) and a port.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Endpoint {
    pub host: String,
    pub port: u16,
}

/// A host with the two ports that a server has there.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Place {
    /// Where it speaks UDP with its peers: the host and the first port.
    pub peer: Endpoint,
    /// The second port, for elections in ZooKeeper. It is not used here: one port serves all.
    pub election_port: u16,
}

/// The addresses of one server.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PeerAddress {
    /// Where its peers find it, each in a network of its own; one at least.
    pub places: Vec<Place>,
    /// An observer learns what is committed, and does not vote.
    pub observer: bool,
    /// Where it serves clients, if the line says so; an empty host stands for all addresses.
    pub client: Option<Endpoint>,
}

impl PeerAddress {
    /// Where its peers look for it first.
    pub fn peer(&self) -> &Endpoint {
        &self.places[0].peer
    }

    /// A place that it and another server would both listen at.
    pub fn shared_with(&self, other: &Self) -> Option<Endpoint> {
        let theirs = other.endpoints();
        self.endpoints()
            .into_iter()
            .find(|place| theirs.contains(place))
    }

    /// Each host and port of its own. A host that stands for all addresses says nothing of where that is.
    fn endpoints(&self) -> Vec<Endpoint> {
        let of_peers = self.places.iter().flat_map(|place| {
            let election = Endpoint {
                host: place.peer.host.clone(),
                port: place.election_port,
            };
            [place.peer.clone(), election]
        });
        let is_one = |place: &Endpoint| !["", "0.0.0.0", "::"].contains(&place.host.as_str());
        of_peers.chain(self.client.clone()).filter(is_one).collect()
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
        let role = if self.observer {
            "observer"
        } else {
            "participant"
        };
        for (number, place) in self.places.iter().enumerate() {
            let before = if number > 0 { "|" } else { "" };
            write!(f, "{before}{}:{}", place.peer, place.election_port)?;
        }
        write!(f, ":{role}")?;
        match &self.client {
            None => Ok(()),
            Some(client) if client.host.is_empty() => write!(f, ";{ALL}:{}", client.port),
            Some(client) => write!(f, ";{client}"),
        }
    }
}

impl FromStr for PeerAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // ZooKeeper takes a line that ends with its marks for one without them.
        let text = text.trim().trim_end_matches(';');
        let (servers, client) = match text.split_once(';') {
            Some((servers, client)) => (servers.trim(), Some(parse_client(client.trim())?)),
            None => (text.trim(), None),
        };
        let (mut places, mut observer) = (Vec::new(), false);
        for place in servers.split('|') {
            let (place, role) = parse_place(place.trim())?;
            if !places.contains(&place) {
                places.push(place);
            }
            observer |= match role {
                None => false,
                Some(role) if role.eq_ignore_ascii_case("participant") => false,
                Some(role) if role.eq_ignore_ascii_case("observer") => true,
                Some(role) => return Err(format!("`{role}` is neither participant nor observer")),
            };
        }
        Ok(Self {
            places,
            observer,
            client,
        })
    }
}

/// `host:port:port`, perhaps with what follows another colon.
fn parse_place(text: &str) -> Result<(Place, Option<&str>), String> {
    let (host, rest) = split_host(text)?;
    let mut parts = rest.split(':');
    let port = parse_port(parts.next())?;
    let election_port = parse_port(parts.next())?;
    let role = parts.next().filter(|role| !role.is_empty());
    if let Some(more) = parts.find(|part| !part.is_empty()) {
        return Err(format!("`{more}` is too much"));
    }
    let peer = Endpoint { host, port };
    let place = Place {
        peer,
        election_port,
    };
    Ok((place, role))
}

/// Splits `host:rest` or `[v6]:rest`.
fn split_host(text: &str) -> Result<(String, &str), String> {
    let (host, rest) = match text.strip_prefix('[') {
        Some(bracketed) => bracketed
            .split_once("]:")
            .ok_or_else(|| format!("`{text}` has no `]:` after the address"))?,
        None => text
            .split_once(':')
            .ok_or_else(|| format!("`{text}` has no port"))?,
    };
    if host.is_empty() || host.contains(char::is_whitespace) {
        return Err(format!("`{text}` has no host"));
    }
    // In a list of members a comma ends a line: no server could read that list again.
    if host.contains(',') {
        return Err(format!("`{host}` is no host: it has a comma"));
    }
    Ok((host.to_owned(), rest))
}

fn parse_client(text: &str) -> Result<Endpoint, String> {
    if !text.contains(':') {
        return Ok(Endpoint {
            host: String::new(),
            port: parse_port(Some(text))?,
        });
    }
    let (host, port) = split_host(text)?;
    Ok(Endpoint {
        host: if host == ALL { String::new() } else { host },
        port: parse_port(Some(port))?,
    })
}

fn parse_port(text: Option<&str>) -> Result<u16, String> {
    let text = text.ok_or("there must be two ports")?.trim();
    match text.parse() {
        Ok(port) if port > 0 => Ok(port),
        _ => Err(format!("`{text}` is not a port")),
    }
}
