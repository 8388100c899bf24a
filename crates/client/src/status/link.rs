//! The status of a link between two servers, and its line in the response to `quor`.

use serde::Serialize;
use std::fmt;

/// A server's view of its link to one peer.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Link {
    /// The server id of the peer.
    pub peer: u64,
    /// Whether the link works in both directions.
    pub is_up: bool,
    /// The reason why the link is down. A working link can also have a problem, such as a second
    /// process with the peer's id.
    pub problem: Option<String>,
    /// The smoothed round-trip time. This and the following fields are 0 while the link is down.
    pub rtt_ms: f64,
    /// The share of the packets that were lost since the connection was established.
    pub loss_percent: f64,
    /// The largest UDP payload that is known to reach the peer, in bytes.
    pub mtu: u16,
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rtt = self.rtt_ms;
        let loss = self.loss_percent;
        let mtu = self.mtu;
        let state = if self.is_up { "up" } else { "down" };
        write!(f, "Link to server {}: {state}", self.peer)?;
        if self.is_up {
            write!(f, ", RTT {rtt:.2} ms, loss {loss:.2} %, MTU {mtu}")?;
        }
        // The text can come from the peer. It must not add lines or control a terminal.
        let mut problem = self.problem.iter();
        problem.try_for_each(|text| write!(f, "; {}", text.replace(char::is_control, " ")))
    }
}

impl Link {
    /// Parses a line of the response to `quor`. Returns `None` if it does not describe a link.
    pub(super) fn parse(line: &str) -> Option<Self> {
        let (peer, state) = line.strip_prefix("Link to server ")?.split_once(": ")?;
        let mut parts = state.splitn(2, "; ");
        let words: Vec<&str> = parts.next()?.split(' ').collect();
        let number = |index: usize| words.get(index).unwrap_or(&"0");
        Some(Self {
            peer: peer.parse().ok()?,
            is_up: state.starts_with("up"),
            problem: parts.next().map(|text| text.replace(char::is_control, " ")),
            rtt_ms: number(2).parse().ok()?,
            loss_percent: number(5).parse().ok()?,
            mtu: number(8).parse().ok()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_survive_formatting_and_parsing() {
        let up = Link {
            peer: 2,
            is_up: true,
            problem: None,
            rtt_ms: 0.25,
            loss_percent: 1.5,
            mtu: 1452,
        };
        let down = Link {
            peer: 3,
            problem: Some("handshake rejected: the key is not trusted".to_owned()),
            ..Link::default()
        };
        let contested = Link {
            problem: Some("a second process; stop it".to_owned()),
            ..up.clone()
        };
        for link in [up, down, contested] {
            assert_eq!(Link::parse(&link.to_string()), Some(link));
        }
        assert_eq!(Link::parse("Server 2: no contact"), None);
    }

    #[test]
    fn a_reason_from_the_peer_cannot_add_lines() {
        let link = Link {
            problem: Some("a\nAlarm memory: low".to_owned()),
            ..Link::default()
        };
        assert_eq!(link.to_string().lines().count(), 1);
    }
}
