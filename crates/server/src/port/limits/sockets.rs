//! The open sockets of clients, and the limits on their number.
//!
//! Spec: `spec/server/clients.md`.

use crate::config::Config;
use crate::port::ConnectionId;
use keepright_data::members::PortKind;
use std::collections::{BTreeMap, HashMap, hash_map::Entry};
use std::net::{IpAddr, SocketAddr};

pub(crate) struct Sockets {
    next: ConnectionId,
    /// The connections that have not requested a session, such as four-letter commands.
    pub(crate) sessionless: BTreeMap<ConnectionId, SocketAddr>,
    /// The number of sockets for each port and client address.
    by_source: HashMap<(PortKind, IpAddr), u32>,
    count: u64,
    /// The number of sockets that the file descriptor limit allows.
    max_count: u64,
}

/// The limit that a new connection would exceed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectionLimit {
    #[error("the server has {0} connections (maxCnxns)")]
    Total(u32),
    #[error(
        "the server has {0} connections and needs its remaining file descriptors for storage; \
raise the limit (ulimit -Hn, or LimitNOFILE in systemd)"
    )]
    Descriptors(u64),
    #[error("the client's address has {0} connections (maxClientCnxns)")]
    PerAddress(u32),
}

impl Sockets {
    pub(crate) fn new(max_count: u64) -> Self {
        Self {
            next: ConnectionId::FIRST,
            sessionless: BTreeMap::new(),
            by_source: HashMap::new(),
            count: 0,
            max_count,
        }
    }

    /// Returns the number of open sockets, including those without a session.
    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    /// Counts a new socket against the limits, and returns the id of its connection.
    pub(crate) fn open(
        &mut self,
        config: &Config,
        port: PortKind,
        from: SocketAddr,
    ) -> Result<ConnectionId, ConnectionLimit> {
        if config.max_cnxns > 0 && self.count >= config.max_cnxns.into() {
            return Err(ConnectionLimit::Total(config.max_cnxns));
        }
        if self.count >= self.max_count {
            return Err(ConnectionLimit::Descriptors(self.count));
        }
        let own = self.by_source.entry((port, from.ip())).or_default();
        if config.max_client_cnxns > 0 && *own >= config.max_client_cnxns {
            return Err(ConnectionLimit::PerAddress(config.max_client_cnxns));
        }
        *own += 1;
        self.count += 1;
        let id = self.next;
        self.next.0 += 1;
        self.sessionless.insert(id, from);
        Ok(id)
    }

    pub(crate) fn close(&mut self, id: ConnectionId, port: PortKind, from: SocketAddr) {
        if let Entry::Occupied(mut count) = self.by_source.entry((port, from.ip())) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
        self.count -= 1;
        self.sessionless.remove(&id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::port::tests::config;

    #[test]
    fn a_closed_connection_no_longer_counts_toward_the_limits() {
        let config = config("maxClientCnxns=2\nmaxCnxns=3");
        let mut sockets = Sockets::new(100);
        let sources = [1, 1, 1, 2, 2].map(|last| SocketAddr::from(([10, 0, 0, last], 7)));
        for _ in 0..3 {
            let ids = sources.map(|from| sockets.open(&config, PortKind::Plain, from).ok());
            assert_eq!(ids.map(|it| it.is_some()), [true, true, false, true, false]);
            for (id, from) in ids.into_iter().zip(sources) {
                id.into_iter()
                    .for_each(|id| sockets.close(id, PortKind::Plain, from));
            }
            assert!(sockets.sessionless.is_empty() && sockets.by_source.is_empty());
        }
    }
}
