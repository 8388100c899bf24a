//! The scripts of clients: the operations that each one sends, and how it connects.
//!
//! Spec: `spec/verification/service-model.md`.

mod kinds;
mod op;

pub use kinds::{Access, ExpiringKind, Feature, Sessions, WatchKind, privileged_id};
pub use op::{MembershipChange, Op};

use keepright_data::jute::CreateMode;

pub(crate) const PERSISTENT: CreateMode = CreateMode::Persistent;
pub(crate) const EPHEMERAL: CreateMode = CreateMode::Ephemeral;
pub(crate) const SEQUENTIAL: CreateMode = CreateMode::PersistentSequential;

/// The behaviour of one client.
pub struct Script {
    /// The server that the client is connected to in the initial state. With 0, the client starts
    /// without a connection and without a session.
    pub server: u8,
    /// The operations that the client sends, in order.
    pub ops: &'static [Op],
    /// The maximum number of requests in flight.
    pub window: u8,
    /// Whether the client reconnects after losing its connection.
    pub returns: bool,
    /// Whether the client may access znodes with [`Access::Restricted`] from the start.
    pub is_privileged: bool,
    /// Whether the client is the superuser, to whom no ACL applies.
    pub is_superuser: bool,
    /// The session timeout that the client requests on its first connection and on later ones.
    pub timeouts_ms: [i32; 2],
}

impl Script {
    /// Sets the operations that the client sends.
    ///
    /// # Panics
    ///
    /// Panics if there are more than eight, because a client records their completion in one byte.
    pub const fn sends(self, ops: &'static [Op]) -> Self {
        assert!(ops.len() <= 8, "a script can have at most 8 operations");
        Self { ops, ..self }
    }

    /// Returns whether the client has authenticated before the operation with the given index.
    pub(crate) fn authenticates_before(&self, number: u8) -> bool {
        self.ops[..usize::from(number)].contains(&Op::Authenticate)
    }
}

/// Returns a client that starts on `server`, has up to `window` requests in flight, and reconnects.
pub const fn client(server: u8, window: u8) -> Script {
    Script {
        server,
        ops: &[],
        window,
        returns: true,
        is_privileged: false,
        is_superuser: false,
        timeouts_ms: [1; 2],
    }
}

/// Returns a client that does not reconnect.
pub const fn without_reconnect(server: u8, window: u8) -> Script {
    Script {
        returns: false,
        ..client(server, window)
    }
}

/// Returns a privileged client that does not reconnect.
pub const fn privileged(server: u8, window: u8) -> Script {
    Script {
        is_privileged: true,
        ..without_reconnect(server, window)
    }
}

/// Returns a superuser that reconnects.
pub const fn operator(server: u8, window: u8) -> Script {
    Script {
        is_superuser: true,
        ..client(server, window)
    }
}
