//! Warns about members from which no datagram arrives.
//!
//! The usual cause is a firewall that allows TCP, which ZooKeeper needs, but blocks UDP. Each
//! period of silence is reported once.
//!
//! Spec: `spec/6-server.md`.

use members::PeerAddress;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use types::ServerId;
use types::quorum::ServerSet;

/// The time for which a member may be silent before a warning is logged.
const WARN_AFTER: Duration = Duration::from_secs(10);

/// Tracks how long each member has been silent.
#[derive(Debug, Default)]
pub struct SilenceMonitor {
    /// The start of each member's silence, or `None` once it has been reported.
    silent: BTreeMap<ServerId, Option<Instant>>,
}

impl SilenceMonitor {
    /// Records that this server currently receives from the members in `receiving_from`. Returns
    /// the members in `others` whose silence is now due to be reported.
    pub fn update(
        &mut self,
        now: Instant,
        others: impl Iterator<Item = ServerId>,
        receiving_from: ServerSet,
    ) -> Vec<ServerId> {
        let silent: Vec<ServerId> = others
            .filter(|peer| !receiving_from.contains(*peer))
            .collect();
        self.silent.retain(|peer, _| silent.contains(peer));
        let mut due = Vec::new();
        for peer in silent {
            let since = self.silent.entry(peer).or_insert(Some(now));
            if since.is_some_and(|since| now.duration_since(since) >= WARN_AFTER) {
                *since = None;
                due.push(peer);
            }
        }
        due
    }
}

/// Logs the warning about a silent member.
pub fn warn(peer: ServerId, servers: &BTreeMap<ServerId, PeerAddress>) {
    let server = servers.get(&peer).into_iter();
    let addresses = server.flat_map(|server| &server.addresses);
    let addresses: Vec<String> = addresses.map(|address| address.peer.to_string()).collect();
    tracing::warn!(
        %peer,
        address = %addresses.join("|"),
        silent_s = WARN_AFTER.as_secs(),
        "no datagrams from peer; check that it is running and that firewalls allow UDP (ZooKeeper uses TCP)"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_is_reported_once_per_period_of_silence() {
        let start = Instant::now();
        let mut silence = SilenceMonitor::default();
        let mut update = |seconds, receiving_from: &[u8]| {
            let now = start + Duration::from_secs(seconds);
            let receiving_from = receiving_from.iter().copied().map(ServerId).collect();
            silence.update(now, [2, 3].map(ServerId).into_iter(), receiving_from)
        };
        assert_eq!(update(0, &[3]), []);
        assert_eq!(update(9, &[3]), []);
        assert_eq!(update(10, &[]), [ServerId(2)]);
        assert_eq!(update(15, &[]), []);
        assert_eq!(update(20, &[2]), [ServerId(3)]);
        assert_eq!(update(21, &[]), []);
        assert_eq!(update(31, &[]), [ServerId(2)]);
    }
}
