//! Network topologies for checks with partial connectivity.

use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use std::fmt;

/// A directed graph of servers. An edge from A to B means that messages from A reach B.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LinkGraph(u64);

impl LinkGraph {
    /// The graph in which every server reaches every other server.
    pub const COMPLETE: Self = Self(u64::MAX);

    /// Returns all graphs on servers `1..=size`. There are `2^(size * (size - 1))` of them.
    pub fn all(size: u8) -> impl Iterator<Item = Self> {
        let ids = move || (1..=size).map(|id| ServerId(id.into()));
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

    fn edge(from: ServerId, to: ServerId) -> u64 {
        1 << (8 * (from.0 - 1) + (to.0 - 1))
    }

    /// Returns whether messages from `from` reach `to`.
    pub fn is_connected(self, to: ServerId, from: ServerId) -> bool {
        self.0 & Self::edge(from, to) != 0
    }

    /// Returns the servers in `others` that are connected to `server` in both directions.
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
            return f.write_str("all links work");
        }
        let ids = || (1..=8).map(ServerId);
        let receivers = ids().filter_map(|to| {
            let from = ids().filter(|from| self.is_connected(to, *from));
            let from: Vec<_> = from.map(|from| from.to_string()).collect();
            (!from.is_empty()).then(|| format!("server {to} receives from {}", from.join(" ")))
        });
        match receivers.collect::<Vec<_>>() {
            receivers if receivers.is_empty() => f.write_str("no link works"),
            receivers => f.write_str(&receivers.join(", ")),
        }
    }
}

/// The peers that a server considers reachable, as a bit mask. Bit `id - 1` represents server `id`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Links(pub u8);

impl Links {
    /// Returns every possible set of reachable peers for `server` in an ensemble of `size` servers.
    pub fn all(server: ServerId, size: u8) -> impl Iterator<Item = Self> {
        let own = 1 << (server.0 - 1);
        (0..1u8 << size)
            .filter(move |links| links & own == 0)
            .map(Self)
    }

    /// Returns the reachable peers as a set.
    pub fn servers(self) -> ServerSet {
        let ids = (1..=8).filter(|id| self.0 >> (id - 1) & 1 == 1);
        ids.map(ServerId).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl LinkGraph {
        /// Builds an undirected graph on servers `1..=size`. Calls `is_linked` once for each pair.
        pub fn mutual(size: u8, mut is_linked: impl FnMut(ServerId, ServerId) -> bool) -> Self {
            let mut edges = 0;
            for one in (1..=size).map(|id| ServerId(id.into())) {
                for other in (one.0 + 1..=u64::from(size)).map(ServerId) {
                    if is_linked(one, other) {
                        edges |= Self::edge(one, other) | Self::edge(other, one);
                    }
                }
            }
            Self(edges)
        }
    }

    #[test]
    fn three_servers_have_64_graphs_of_which_8_are_undirected() {
        let all: Vec<_> = LinkGraph::all(3).collect();
        assert_eq!(all.len(), 64);
        let others: ServerSet = (1..=3).map(ServerId).collect();
        let linked = |graph: &LinkGraph| {
            let links = (1..=3).map(|id| graph.links(ServerId(id), others.clone()).len());
            links.sum::<usize>()
        };
        assert_eq!(all.iter().filter(|graph| linked(graph) == 6).count(), 1);
        let edges = |graph: &LinkGraph| graph.0.count_ones() as usize;
        let mutual = all.iter().filter(|graph| linked(graph) == edges(graph));
        assert_eq!(mutual.count(), 8);
    }
}
