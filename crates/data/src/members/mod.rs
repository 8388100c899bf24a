//! The member list of an ensemble in ZooKeeper's format: server ids, addresses, roles, groups and
//! weights.
//!
//! The same lines appear in a configuration file, in a `reconfig` request and in the znode
//! `/zookeeper/config`. Every list that this module accepts has a well-defined quorum.
//!
//! Spec: `spec/extensions/reconfiguration.md`.
//!
//! Departs from ZooKeeper: D47, D49 in `spec/deviations.toml`.

mod address;
mod groups;
mod moves;
mod ports;

pub use address::{AddressError, Endpoint, PeerAddress, QuorumAddress};
pub use groups::Groups;
pub use moves::{Address, Move, Moves};
pub use ports::{ClientPorts, PortKind};

use keepright_types::quorum::{Membership, Weight};
use keepright_types::{ServerId, Zxid};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The number of hexadecimal digits in the version of a list that keepright has committed.
/// ZooKeeper writes no leading zeros, so the length distinguishes these lists from a list that
/// ZooKeeper left in `/zookeeper/config`.
const VERSION_DIGITS: usize = 16;

/// The members of an ensemble.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Members {
    servers: BTreeMap<ServerId, PeerAddress>,
    groups: Groups,
    membership: Membership,
    /// The transaction that proposed this list, or `None` if the list is from a configuration file.
    version: Option<Zxid>,
}

/// A member list under construction, which is filled one line at a time.
#[derive(Clone, Debug, Default)]
pub struct Draft {
    servers: BTreeMap<ServerId, PeerAddress>,
    groups: Groups,
}

/// The reason why configuration lines do not form a valid member list.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{problem}; {hint}")]
pub struct MembersError {
    /// A description of the error.
    pub problem: String,
    /// A suggestion for how to fix the error.
    pub hint: String,
    /// Whether the error is only a limit of keepright, such as a negative server id. ZooKeeper
    /// would accept the line.
    pub is_bound: bool,
}

impl MembersError {
    /// Creates an error for a malformed line.
    pub fn new(problem: impl Into<String>, hint: &str) -> Self {
        Self {
            problem: problem.into(),
            hint: hint.to_owned(),
            is_bound: false,
        }
    }
}

impl Draft {
    /// Returns whether a configuration key belongs to the member list.
    pub fn knows(key: &str) -> bool {
        let prefixes = ["server.", "group.", "weight."];
        prefixes.iter().any(|prefix| key.starts_with(prefix))
    }

    /// Adds a line `server.N=...`, `group.G=...` or `weight.N=...`.
    ///
    /// # Errors
    /// Fails if the key is unknown, the value is malformed, or the line conflicts with an earlier
    /// one.
    pub fn on_line(&mut self, key: &str, value: &str) -> Result<(), MembersError> {
        if let Some(id) = key.strip_prefix("server.") {
            let (id, address) = Self::server_line(key, id, value)?;
            if self.servers.insert(id, address).is_some() {
                let problem = format!("there is a second line for server.{id}");
                return Err(MembersError::new(
                    problem,
                    "give each server its own number",
                ));
            }
        } else if let Some(group) = key.strip_prefix("group.") {
            let group = number(key, group, 0, i64::MAX as u64)?;
            self.groups.on_group(key, group, value)?;
        } else if let Some(id) = key.strip_prefix("weight.") {
            let weight = number(key, value, 0, Weight::MAX.into())?;
            self.groups.on_weight(server_id(key, id)?, weight as Weight);
        } else {
            let problem = format!("`{key}` is not about members");
            let form = "write lines server.N, group.G and weight.N";
            return Err(MembersError::new(problem, form));
        }
        Ok(())
    }

    /// Returns the servers that have been added so far.
    pub fn servers(&self) -> &BTreeMap<ServerId, PeerAddress> {
        &self.servers
    }

    /// Returns whether the list has groups or weights.
    pub fn has_groups(&self) -> bool {
        !self.groups.is_empty()
    }

    /// Validates the lines and returns the member list.
    ///
    /// # Errors
    /// Fails if no server votes, or if the groups and weights do not match the servers.
    pub fn finish(self) -> Result<Members, MembersError> {
        let Self { servers, groups } = self;
        if servers.values().all(|server| server.observer) {
            let hint = "make at least one server a participant";
            return Err(MembersError::new("every server is an observer", hint));
        }
        let hint = "list each participant in exactly one group.G line, and list no other server";
        let membership = groups.membership(&servers);
        Ok(Members {
            membership: membership.map_err(|error| MembersError::new(error.to_string(), hint))?,
            servers,
            groups,
            version: None,
        })
    }

    /// Parses the line `key=value`, whose key is `server.` followed by `id`.
    fn server_line(
        key: &str,
        id: &str,
        value: &str,
    ) -> Result<(ServerId, PeerAddress), MembersError> {
        let form = "write server.N=host:port:port[:participant|observer][;[address:]clientPort]\
                    [;[address:]secureClientPort]";
        let malformed =
            |problem: AddressError| MembersError::new(format!("{key}: {problem}"), form);
        Ok((server_id(key, id)?, value.parse().map_err(malformed)?))
    }
}

impl Members {
    /// Parses lines that are separated by newlines or commas. A `version` line is kept only if
    /// it marks a list that keepright has committed.
    ///
    /// # Errors
    /// Fails if a line has another key, or if the lines do not form a valid list.
    pub fn parse(text: &str) -> Result<Self, MembersError> {
        let mut draft = Draft::default();
        let mut version = None;
        let lines = text.split(['\n', ',']).map(str::trim);
        for line in lines.filter(|line| !line.is_empty()) {
            let form = "write server.N=host:port:port";
            let (key, value) = line
                .split_once('=')
                .ok_or_else(|| MembersError::new(format!("`{line}` has no ="), form))?;
            match (key.trim(), value.trim()) {
                ("version", value) if value.len() == VERSION_DIGITS => {
                    version = u64::from_str_radix(value, 16).ok().map(Zxid);
                }
                ("version", _) => {}
                (key, value) => draft.on_line(key, value)?,
            }
        }
        let members = draft.finish()?;
        Ok(Self { version, ..members })
    }

    /// Sets the version of the list to the zxid of the transaction that proposes it.
    pub fn proposed_at(self, zxid: Zxid) -> Self {
        let version = Some(zxid);
        Self { version, ..self }
    }

    /// Applies an incremental reconfiguration. It first removes the ids in `leaving`, and then adds
    /// the `server.N=...` lines in `joining`.
    ///
    /// # Errors
    /// Fails if the list has groups or weights, an id or line is malformed, a
    /// joining server has no client port, two servers would share an address, or no voter remains.
    pub fn change(&self, leaving: &[&str], joining: &[&str]) -> Result<Self, MembersError> {
        if !self.groups.is_empty() {
            let hint = "give the whole list of the new members";
            return Err(MembersError::new("votes have groups and weights", hint));
        }
        let mut draft = Draft {
            servers: self.servers.clone(),
            groups: Groups::default(),
        };
        for id in leaving {
            let server = server_id("leaving", id)?;
            draft.servers.remove(&server);
        }
        for line in joining {
            let (key, value) = line.split_once('=').unwrap_or((line, ""));
            let Some(id) = key.trim().strip_prefix("server.") else {
                let problem = format!("`{line}` is not a server line");
                let form = "write server.N=host:port:port;clientPort";
                return Err(MembersError::new(problem, form));
            };
            let (id, address) = Draft::server_line(key.trim(), id, value.trim())?;
            if address.client.is_none() && address.secure_client.is_none() {
                let problem = format!("server.{id} has no port for clients");
                return Err(MembersError::new(problem, "add ;port to its line"));
            }
            draft.servers.remove(&id);
            for (other, theirs) in &draft.servers {
                if let Some(shared) = address.shared_with(theirs) {
                    let problem = format!("server.{id} and server.{other} share {shared}");
                    let hint = "give each server its own addresses";
                    return Err(MembersError::new(problem, hint));
                }
            }
            draft.servers.insert(id, address);
        }
        draft.finish()
    }

    /// Returns this list with the addresses that `other` has for its servers. A wildcard replaces no
    /// peer address.
    pub fn with_addresses_of(&self, other: &Self) -> Self {
        let mut members = self.clone();
        for (id, line) in &mut members.servers {
            let Some(theirs) = other.servers.get(id) else {
                continue;
            };
            if !theirs.addresses.iter().any(|it| it.peer.is_wildcard()) {
                line.addresses.clone_from(&theirs.addresses);
            }
            line.client.clone_from(&theirs.client);
            line.secure_client.clone_from(&theirs.secure_client);
        }
        members
    }

    /// Describes `membership` with the lines of this list. Returns `None` if a line is missing, or
    /// if the groups differ.
    pub fn describing(&self, membership: &Membership) -> Option<Self> {
        if self.membership == *membership {
            return Some(self.clone());
        }
        let mut draft = Draft::default();
        for id in membership.voters.union(&membership.observers).iter() {
            let mut line = self.servers.get(&id)?.clone();
            line.observer = membership.observers.contains(id);
            draft.servers.insert(id, line);
        }
        draft
            .finish()
            .ok()
            .filter(|it| it.membership == *membership)
    }

    /// Checks that the list is valid for every server, so that a reconfiguration may store it.
    ///
    /// # Errors
    /// Fails if a peer address is a wildcard such as `0.0.0.0`, unless all servers are on one
    /// machine. That requires loopback or wildcard hosts, and a port that no other server has.
    pub fn ensure_reachable(&self) -> Result<(), MembersError> {
        let is_local = self
            .peers()
            .all(|(_, it)| it.is_loopback() || it.is_wildcard());
        let mut users = BTreeMap::<u16, BTreeSet<ServerId>>::new();
        for (id, peer) in self.peers() {
            users.entry(peer.port).or_default().insert(id);
        }
        for (id, peer) in self.peers().filter(|(_, peer)| peer.is_wildcard()) {
            if !is_local || users[&peer.port].len() > 1 {
                let problem = format!("server.{id} has the wildcard address {peer}");
                let hint = "add its line to the request, with an address that its peers can reach";
                return Err(MembersError::new(problem, hint));
            }
        }
        Ok(())
    }

    /// Iterates over the peer addresses of all servers.
    pub fn peers(&self) -> impl Iterator<Item = (ServerId, &Endpoint)> {
        let servers = self.servers.iter();
        servers.flat_map(|(id, line)| line.addresses.iter().map(|it| (*id, &it.peer)))
    }

    /// Formats the list of a configuration file as the content of `/zookeeper/config`.
    ///
    /// As in ZooKeeper, the version is `zxid`, the transaction that writes the znode. The version
    /// never has 16 digits, because that length marks a committed list.
    pub fn shown_at(&self, zxid: Zxid) -> String {
        let mut digits = format!("{:x}", zxid.0);
        if digits.len() == VERSION_DIGITS {
            digits.insert(0, '0');
        }
        format!("{}version={digits}", self.lines())
    }

    /// Formats all lines except the version.
    pub fn lines(&self) -> String {
        let line = |(id, server)| format!("server.{id}={server}\n");
        self.servers.iter().map(line).collect::<String>() + &self.groups.lines()
    }

    /// Returns the servers with their addresses.
    pub fn servers(&self) -> &BTreeMap<ServerId, PeerAddress> {
        &self.servers
    }

    /// Returns the voters, the observers and the quorum rule.
    pub fn membership(&self) -> &Membership {
        &self.membership
    }

    /// Returns the transaction that proposed this list, or `None` if the list is from a
    /// configuration file.
    pub fn version(&self) -> Option<Zxid> {
        self.version
    }
}

/// Formats the list for a configuration file or, if it is committed, for `/zookeeper/config`.
impl fmt::Display for Members {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.lines())?;
        match self.version {
            None => write!(f, "version=0"),
            Some(Zxid(zxid)) => write!(f, "version={zxid:0VERSION_DIGITS$x}"),
        }
    }
}

/// Parses a server id that occurs in the line `key`.
fn server_id(key: &str, text: &str) -> Result<ServerId, MembersError> {
    let id = number(key, text.trim(), 0, ServerId::MAX.0);
    id.map(ServerId).map_err(|error| MembersError {
        is_bound: text.trim().parse::<i64>().is_ok(),
        ..error
    })
}

/// Parses the value of `key` as a decimal number, or as a hexadecimal number with the prefix `0x`.
///
/// # Errors
/// Fails if the value is not a number in the inclusive range from `least` to `most`.
pub fn number(key: &str, value: &str, least: u64, most: u64) -> Result<u64, MembersError> {
    let parsed = match value.strip_prefix("0x") {
        Some(digits) => u64::from_str_radix(digits, 16),
        None => value.parse::<u64>(),
    };
    let valid = parsed.ok().filter(|number| (least..=most).contains(number));
    valid.ok_or_else(|| {
        let hint = format!("write a number from {least} to {most}");
        MembersError::new(format!("{key}: `{value}` cannot be used"), &hint)
    })
}

#[cfg(test)]
mod tests;
