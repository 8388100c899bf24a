//! Members that no datagram comes from: most often a firewall that lets TCP through, as ZooKeeper needs it, and not UDP.
//!
//! Spec: `spec/6-server.md`, "What the log says". What it must never do: name a member twice that was not heard in between.

use members::PeerAddress;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use types::ServerId;
use types::quorum::ServerSet;

/// How long a member may be silent before that is worth a line.
const PATIENCE: Duration = Duration::from_secs(10);

/// Since when each member is silent; without a moment if that was told.
#[derive(Debug, Default)]
pub struct Silence {
    silent: BTreeMap<ServerId, Option<Instant>>,
}

impl Silence {
    /// These of the others are heard at this moment. Returns those that have been silent for long, each once.
    pub fn look(
        &mut self,
        now: Instant,
        others: impl Iterator<Item = ServerId>,
        heard: ServerSet,
    ) -> Vec<ServerId> {
        let silent: Vec<ServerId> = others.filter(|peer| !heard.contains(*peer)).collect();
        self.silent.retain(|peer, _| silent.contains(peer));
        let mut due = Vec::new();
        for peer in silent {
            let since = self.silent.entry(peer).or_insert(Some(now));
            if since.is_some_and(|since| now.duration_since(since) >= PATIENCE) {
                *since = None;
                due.push(peer);
            }
        }
        due
    }
}

/// A line about a silent member.
pub fn describe(peer: ServerId, servers: &BTreeMap<ServerId, PeerAddress>) -> String {
    let places = servers.get(&peer).map(|server| &server.addresses[..]);
    let places = places.unwrap_or_default().iter();
    let places: Vec<String> = places.map(|place| place.peer.to_string()).collect();
    format!(
        "no datagram has come from server {peer} for {} s: does it run at {}, and may UDP pass between here and there? (ZooKeeper uses TCP)",
        PATIENCE.as_secs(),
        places.join(" or ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_named_once_each_time_that_it_falls_silent() {
        let start = Instant::now();
        let mut silence = Silence::default();
        let mut look = |seconds, heard: &[u8]| {
            let now = start + Duration::from_secs(seconds);
            let heard = heard.iter().copied().map(ServerId).collect();
            silence.look(now, [2, 3].map(ServerId).into_iter(), heard)
        };
        assert_eq!(look(0, &[3]), []);
        assert_eq!(look(9, &[3]), []);
        assert_eq!(look(10, &[]), [ServerId(2)]);
        assert_eq!(look(15, &[]), []);
        assert_eq!(look(20, &[2]), [ServerId(3)]);
        assert_eq!(look(21, &[]), []);
        assert_eq!(look(31, &[]), [ServerId(2)]);
    }
}
