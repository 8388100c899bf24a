//! Address changes that the stored member list does not contain yet.
//!
//! After a reconfiguration, the history holds the addresses of the members. If the servers are
//! moved while they are stopped, they cannot reach each other to change these addresses. Each
//! server therefore applies the changes in its own configuration file, until a leader has stored
//! them.
//!
//! Spec: `spec/extensions/reconfiguration.md`.

use crate::members::{Endpoint, Members, PeerAddress, QuorumAddress};
use keepright_types::ServerId;
use serde::{Deserialize, Serialize};

/// One of the parts of a `server.N` line that can change independently.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Address {
    /// The addresses at which the other servers reach the server.
    Peers(Vec<QuorumAddress>),
    /// The address at which the server accepts clients.
    Clients(Endpoint),
    /// The address at which the server accepts TLS clients.
    SecureClients(Endpoint),
}

impl Address {
    /// Returns the addresses in a `server.N` line.
    pub fn all_of(line: &PeerAddress) -> impl Iterator<Item = Self> + use<> {
        let clients = line.client.clone().map(Self::Clients);
        [Self::Peers(line.addresses.clone())]
            .into_iter()
            .chain(clients)
            .chain(line.secure_client.clone().map(Self::SecureClients))
    }

    /// Returns whether both addresses are the same part of a line.
    pub fn is_same_kind(&self, other: &Self) -> bool {
        std::mem::discriminant(self) == std::mem::discriminant(other)
    }

    /// Returns whether this is a peer address that identifies no machine, such as `0.0.0.0`.
    pub fn is_wildcard(&self) -> bool {
        matches!(self, Self::Peers(all) if all.iter().any(|one| one.peer.is_wildcard()))
    }
}

/// The replacement of one address of one server.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Move {
    /// The server that has moved.
    pub server: ServerId,
    /// Its earlier addresses. Any other address is from a later reconfiguration, and stays.
    pub from: Vec<Address>,
    /// Its new address.
    pub to: Address,
}

impl Move {
    fn applies_to(&self, members: &Members) -> bool {
        let line = members.servers.get(&self.server);
        line.is_some_and(|line| match (&self.to, &line.secure_client) {
            (Address::SecureClients(_), None) => true, // An edit can also add a TLS port.
            _ => Address::all_of(line).any(|address| self.from.contains(&address)),
        })
    }
}

/// The moves that one server knows of. It has at most one for each server and kind of address.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Moves(Vec<Move>);

impl Moves {
    /// Returns the moves.
    pub fn as_slice(&self) -> &[Move] {
        &self.0
    }

    /// Returns the moves whose new addresses are valid for other servers, too.
    pub fn public(&self) -> impl Iterator<Item = &Move> {
        self.0.iter().filter(|one| !one.to.is_wildcard())
    }

    /// Returns a copy with only the moves that satisfy a condition.
    pub fn filtered(&self, condition: impl Fn(&Move) -> bool) -> Self {
        Self(self.0.iter().filter(|it| condition(it)).cloned().collect())
    }

    /// Adds a move. If the same address has moved before, its earlier values move along.
    pub fn insert(&mut self, mut new: Move) {
        let is_earlier = |old: &mut Move| old.server == new.server && old.to.is_same_kind(&new.to);
        for old in self.0.extract_if(.., is_earlier).collect::<Vec<_>>() {
            new.from.extend(old.from);
        }
        new.from.retain(|address| *address != new.to);
        self.0.push(new);
    }

    /// Drops the moves that do not change `members`, because it has the new address or a later one.
    pub fn retain_pending(&mut self, members: &Members) {
        self.0.retain(|one| one.applies_to(members));
    }

    /// Returns the list with the addresses that this server uses. Its own line may then have a
    /// wildcard address to listen on.
    pub fn apply(&self, members: &Members) -> Members {
        apply(self.0.iter(), members)
    }

    /// Returns the list with the new addresses that are valid for other servers, too.
    pub fn apply_public(&self, members: &Members) -> Members {
        apply(self.public(), members)
    }
}

fn apply<'a>(moves: impl Iterator<Item = &'a Move>, members: &Members) -> Members {
    let mut moved = members.clone();
    for one in moves.filter(|one| one.applies_to(members)) {
        let line = moved.servers.entry(one.server);
        line.and_modify(|line| match &one.to {
            Address::Peers(addresses) => line.addresses.clone_from(addresses),
            Address::Clients(endpoint) => line.client = Some(endpoint.clone()),
            Address::SecureClients(endpoint) => line.secure_client = Some(endpoint.clone()),
        });
    }
    moved
}
