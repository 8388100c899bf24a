//! The two client ports of a server, which its `server.N` line can open, move and close.
//!
//! Spec: `spec/extensions/reconfiguration.md`.

use crate::members::{Endpoint, PeerAddress};

/// One of the two client ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum PortKind {
    /// The plaintext port. With `client.portUnification`, it also accepts TLS.
    Plain,
    /// The TLS port.
    Secure,
}

impl PortKind {
    /// Both kinds, in the order of a `server.N` line.
    pub const ALL: [Self; 2] = [Self::Plain, Self::Secure];

    /// Returns the configuration keys for the number and the host of the port.
    pub fn keys(self) -> (&'static str, &'static str) {
        match self {
            Self::Plain => ("clientPort", "clientPortAddress"),
            Self::Secure => ("secureClientPort", "secureClientPortAddress"),
        }
    }

    /// Returns the address of this port in a `server.N` line.
    pub fn in_line(self, line: &PeerAddress) -> Option<&Endpoint> {
        match self {
            Self::Plain => line.client.as_ref(),
            Self::Secure => line.secure_client.as_ref(),
        }
    }
}

/// The addresses at which one server accepts clients.
#[derive(Clone, Debug, Default)]
pub struct ClientPorts([Source; 2]);

/// The origin of a port's address.
#[derive(Clone, Debug, Default)]
enum Source {
    #[default]
    None,
    Keys(Endpoint),
    Line(Endpoint),
    Closed,
    Disabled,
}

impl ClientPorts {
    /// Returns the address of a port, or `None` if it is closed.
    pub fn get(&self, kind: PortKind) -> Option<&Endpoint> {
        match &self.0[kind as usize] {
            Source::Keys(address) | Source::Line(address) => Some(address),
            Source::None | Source::Closed | Source::Disabled => None,
        }
    }

    /// Returns whether a line has closed a port.
    pub fn was_closed(&self, kind: PortKind) -> bool {
        matches!(self.0[kind as usize], Source::Closed)
    }

    /// Sets the address that the [keys](PortKind::keys) of a port specify.
    pub fn configure(&mut self, kind: PortKind, address: Option<Endpoint>) {
        self.0[kind as usize] = address.map_or(Source::None, Source::Keys);
    }

    /// Keeps a port closed, even if a later line has it.
    pub fn disable(&mut self, kind: PortKind) {
        self.0[kind as usize] = Source::Disabled;
    }

    /// Adopts the addresses in the server's own line. A port from an earlier line closes if this
    /// line has only the other port. A line without a usable port closes none.
    pub fn follow(&mut self, line: &PeerAddress) {
        let is_allowed = |kind| !matches!(self.0[kind as usize], Source::Disabled);
        let listed = PortKind::ALL.map(|kind| kind.in_line(line).filter(|_| is_allowed(kind)));
        for (source, address) in self.0.iter_mut().zip(listed) {
            *source = match (std::mem::take(source), address) {
                (_, Some(address)) => Source::Line(address.clone()),
                (Source::Line(kept), None) if listed == [None; 2] => Source::Keys(kept),
                (Source::Line(_), None) => Source::Closed,
                (unchanged, None) => unchanged,
            };
        }
    }
}
