//! The lifetime of a znode: persistent, ephemeral, container or time to live (TTL).
//!
//! ZooKeeper encodes the lifetime in one number, the *owner* of the znode:
//!
//! * A persistent znode has the owner 0.
//! * An ephemeral znode has the id of its session.
//! * A container has `i64::MIN`.
//! * A TTL znode has eight one bits, sixteen zero bits, and the TTL in milliseconds. No session has
//!   such an id: ZooKeeper stores the server's start time in those sixteen bits, and keepright
//!   always sets the first of them.
//!
//! ZooKeeper 3.5.3 encoded a TTL as one set bit and the milliseconds (`emulate353TTLNodes` in later
//! releases). keepright reads that form but never writes it. Decoding does not depend on the
//! configuration, so all servers interpret a tree in the same way.
//!
//! Spec: `spec/service/service.md`.
//!
//! Departs from ZooKeeper: D31 in `spec/deviations.toml`.

use super::SessionId;
use serde::{Deserialize, Serialize};

/// The condition under which the service deletes a znode automatically.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Lifetime {
    /// The znode exists until a client deletes it.
    Persistent,
    /// The znode is deleted when the session that created it ends.
    Ephemeral,
    /// The leader deletes the znode some time after its last child has been deleted.
    Container,
    /// The leader deletes the znode once it has no children and is unmodified for the given time.
    Ttl(Ttl),
}

/// The time to live of a znode, from one millisecond to about 34 years.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "i64", into = "i64")]
pub struct Ttl(i64);

impl Ttl {
    const MAX_MS: i64 = (1 << 40) - 1;

    /// Creates a TTL from milliseconds. Returns `None` if the value is out of range.
    pub fn new(ms: i64) -> Option<Self> {
        (1..=Self::MAX_MS).contains(&ms).then_some(Self(ms))
    }

    /// Returns the TTL in milliseconds.
    pub fn ms(self) -> i64 {
        self.0
    }
}

impl From<Ttl> for i64 {
    fn from(ttl: Ttl) -> Self {
        ttl.0
    }
}

/// The error for a number of milliseconds that is out of range for a TTL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0} ms is not a valid TTL")]
pub struct InvalidTtl(i64);

impl TryFrom<i64> for Ttl {
    type Error = InvalidTtl;

    fn try_from(ms: i64) -> Result<Self, InvalidTtl> {
        Self::new(ms).ok_or(InvalidTtl(ms))
    }
}

impl Lifetime {
    /// The owner of every container.
    pub const CONTAINER: SessionId = SessionId(i64::MIN);
    /// The base of the owners of TTL znodes. The owner is this value plus the TTL in milliseconds.
    pub const NO_TTL: SessionId = SessionId(-1 << 56);

    /// Returns the owner of a znode with this lifetime that `session` creates.
    pub fn owner(self, session: SessionId) -> SessionId {
        match self {
            Self::Persistent => SessionId::default(),
            Self::Ephemeral => session,
            Self::Container => Self::CONTAINER,
            Self::Ttl(ttl) => SessionId(Self::NO_TTL.0 | ttl.ms()),
        }
    }

    /// Decodes the lifetime from the owner of a znode.
    pub fn of(owner: SessionId) -> Self {
        match owner {
            SessionId(0) => Self::Persistent,
            Self::CONTAINER => Self::Container,
            SessionId(id) => {
                let after = |first: SessionId| id.checked_sub(first.0).and_then(Ttl::new);
                match after(Self::NO_TTL).or_else(|| after(Self::CONTAINER)) {
                    Some(ttl) => Self::Ttl(ttl),
                    None => Self::Ephemeral,
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owner_encodes_the_lifetime_as_in_zookeeper() {
        let session = SessionId(0x0100_0001_2345_6789);
        let ttl = |ms| Lifetime::Ttl(Ttl::new(ms).unwrap());
        let all = [
            (Lifetime::Persistent, 0),
            (Lifetime::Ephemeral, session.0 as u64),
            (Lifetime::Container, 0x8000_0000_0000_0000),
            (ttl(1), 0xff00_0000_0000_0001),
            (ttl((1 << 40) - 1), 0xff00_00ff_ffff_ffff),
        ];
        for (lifetime, owner) in all {
            assert_eq!(lifetime.owner(session).0 as u64, owner, "{lifetime:?}");
            assert_eq!(Lifetime::of(SessionId(owner as i64)), lifetime);
        }
    }

    #[test]
    fn the_sessions_of_the_last_server_are_not_taken_for_a_ttl() {
        for id in [0xff01_0000_0000_0001_u64, 0xff00_0100_0000_0000, u64::MAX] {
            assert_eq!(Lifetime::of(SessionId(id as i64)), Lifetime::Ephemeral);
        }
    }

    #[test]
    fn ttl_of_zookeeper_3_5_3_differs_from_sessions_of_server_128() {
        let of = |owner: u64| Lifetime::of(SessionId(owner as i64));
        for ms in [1, 5000, (1 << 40) - 1] {
            let ttl = Lifetime::Ttl(Ttl::new(ms as i64).unwrap());
            assert_eq!(of(0x8000_0000_0000_0000 | ms), ttl);
        }
        assert_eq!(of(0x8001_8d4f_0000_0001), Lifetime::Ephemeral);
    }

    #[test]
    fn a_ttl_is_positive_and_has_forty_bits() {
        for ms in [i64::MIN, -1, 0, 1 << 40, i64::MAX] {
            assert_eq!(Ttl::new(ms), None, "{ms}");
        }
    }
}
