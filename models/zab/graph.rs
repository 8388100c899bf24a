//! Who hears whom.

use std::fmt;
use types::ServerId;
use types::quorum::ServerSet;

/// A directed graph among the servers of a model: its edges are the pairs of which the second hears the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LinkGraph(u64);

impl LinkGraph {
    /// Everybody hears everybody.
    pub const COMPLETE: Self = Self(u64::MAX);

    /// Every graph among the servers from 1 to `size`; it is to be small.
    pub fn all(size: u8) -> impl Iterator<Item = Self> {
        let ids = move || (1..=size).map(ServerId);
        let pairs = ids().flat_map(move |from| ids().map(move |to| (from, to)));
        let edges: Vec<u64> = pairs
            .filter(|(from, to)| from != to)
            .map(|(from, to)| Self::edge(from, to))
            .collect();
        (0..1u64 << edges.len()).map(move |chosen| {
            let edges = edges.iter().enumerate();
            let chosen = edges.filter(|(index, _)| chosen >> index & 1 == 1);
            Self(chosen.map(|(_, edge)| edge).sum())
        })
    }

    /// The graph among the servers from 1 to `size` in which those pairs hear each other that `is_linked` says, each asked once.
    #[cfg(test)]
    pub fn mutual(size: u8, mut is_linked: impl FnMut(ServerId, ServerId) -> bool) -> Self {
        let mut edges = 0;
        for one in (1..=size).map(ServerId) {
            for other in (one.0 + 1..=size).map(ServerId) {
                if is_linked(one, other) {
                    edges |= Self::edge(one, other) | Self::edge(other, one);
                }
            }
        }
        Self(edges)
    }

    fn edge(from: ServerId, to: ServerId) -> u64 {
        1 << (8 * (from.0 - 1) + (to.0 - 1))
    }

    /// Whether what one server sends reaches the other.
    pub fn is_connected(self, to: ServerId, from: ServerId) -> bool {
        self.0 & Self::edge(from, to) != 0
    }

    /// Those of `others` that hear a server and that it hears.
    pub fn links(self, server: ServerId, others: ServerSet) -> ServerSet {
        let is_linked = |other: &ServerId| {
            self.is_connected(*other, server) && self.is_connected(server, *other)
        };
        let others = others.iter().filter(|other| *other != server);
        others.filter(is_linked).collect()
    }
}

impl fmt::Display for LinkGraph {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::COMPLETE {
            return f.write_str("everybody hears everybody");
        }
        let ids = || (1..=8).map(ServerId);
        let receivers = ids().filter_map(|to| {
            let from = ids().filter(|from| self.is_connected(to, *from));
            let from: Vec<_> = from.map(|from| from.to_string()).collect();
            (!from.is_empty()).then(|| format!("server {to} hears {}", from.join(" ")))
        });
        match receivers.collect::<Vec<_>>() {
            receivers if receivers.is_empty() => f.write_str("nobody hears anybody"),
            receivers => f.write_str(&receivers.join(", ")),
        }
    }
}

/// The servers with which one can speak, as a number: a bit for each id from 1 to 8.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Links(pub u8);

impl Links {
    /// Everything that a server of an ensemble of this size may find.
    pub fn all(server: ServerId, size: u8) -> impl Iterator<Item = Self> {
        let own = 1 << (server.0 - 1);
        (0..1u8 << size)
            .filter(move |links| links & own == 0)
            .map(Self)
    }

    pub fn servers(self) -> ServerSet {
        let ids = (1..=8).filter(|id| self.0 >> (id - 1) & 1 == 1);
        ids.map(ServerId).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_servers_have_64_graphs_and_in_8_of_them_all_links_go_both_ways() {
        let all: Vec<_> = LinkGraph::all(3).collect();
        assert_eq!(all.len(), 64);
        let others = (1..=3).map(ServerId).collect();
        let linked = |graph: &LinkGraph| {
            let links = (1..=3).map(|id| graph.links(ServerId(id), others).len());
            links.sum::<usize>()
        };
        assert_eq!(all.iter().filter(|graph| linked(graph) == 6).count(), 1);
        let edges = |graph: &LinkGraph| graph.0.count_ones() as usize;
        let mutual = all.iter().filter(|graph| linked(graph) == edges(graph));
        assert_eq!(mutual.count(), 8);
    }
}
