//! The identifiers of the protocol: server ids, epochs, election rounds and zxids.
//!
//! Each identifier has its own type, so the compiler rejects a mix-up. No identifier wraps around.
//!
//! Spec: `spec/protocol/assumptions.md`.

use serde::{Deserialize, Serialize};
use std::fmt;

/// The id of a server, which is the content of `myid` and the N of `server.N`.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ServerId(pub u64);

// WebAssembly runs only models, whose ids are small.
#[cfg(not(target_family = "wasm"))]
const _: () = assert!(usize::BITS >= 64, "an actor id must hold a server id");

impl From<ServerId> for stateright::actor::Id {
    fn from(sid: ServerId) -> Self {
        Self::from(sid.0 as usize)
    }
}

impl ServerId {
    /// The largest id that a server can have. ZooKeeper stores an id in a signed 64-bit number.
    pub const MAX: Self = Self(i64::MAX as u64);

    /// Converts a stateright actor id. Returns `None` if the id is too large for a server.
    #[inline]
    pub fn from_actor(id: stateright::actor::Id) -> Option<Self> {
        Some(Self(usize::from(id) as u64)).filter(|id| *id <= Self::MAX)
    }
}

impl fmt::Display for ServerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl fmt::Debug for ServerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s{}", self.0)
    }
}

/// The number of one leader's period in office: the high 32 bits of a [`Zxid`]. Raft calls it a
/// term. Epoch 0 has no leader.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Epoch(pub u32);

impl Epoch {
    /// Returns the next epoch, or `None` if it does not fit in 32 bits.
    pub fn next(self) -> Option<Self> {
        self.0.checked_add(1).map(Self)
    }
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl fmt::Debug for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "e{}", self.0)
    }
}

/// Distinguishes two epochs that have the same number. It consists of the id of the server that
/// started the epoch and a random number that this server generated at startup.
///
/// While disks keep their data, each epoch number is used once. A server with a replaced or
/// restored disk, or a server that ran standalone, may use a number again. The two epochs then have
/// different ids. Apache ZooKeeper does not write epoch ids, so the epochs in its data directories
/// have the id [`Self::NONE`].
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct EpochId {
    /// The server that started the epoch, or 0 if it is unknown.
    pub leader: ServerId,
    /// The random number that the leader's process generated at startup.
    pub incarnation: u64,
}

impl EpochId {
    /// The id of an epoch that was started without an id.
    pub const NONE: Self = Self {
        leader: ServerId(0),
        incarnation: 0,
    };
}

/// Formats the id as `3-1f` (server 3, incarnation 0x1f), or as `unnamed` for [`Self::NONE`].
impl fmt::Display for EpochId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::NONE => write!(f, "unnamed"),
            Self {
                leader,
                incarnation,
            } => write!(f, "{}-{incarnation:x}", leader.0),
        }
    }
}

/// The error for text that is not an epoch id. It contains the text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not an epoch id")]
pub struct ParseEpochIdError(String);

impl std::str::FromStr for EpochId {
    type Err = ParseEpochIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let name = || {
            let (leader, incarnation) = text.split_once('-')?;
            Some(Self {
                leader: ServerId(leader.parse().ok()?),
                incarnation: u64::from_str_radix(incarnation, 16).ok()?,
            })
        };
        match text {
            "unnamed" => Ok(Self::NONE),
            _ => name().ok_or_else(|| ParseEpochIdError(text.to_owned())),
        }
    }
}

impl fmt::Debug for EpochId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

/// The id of a transaction. The high 32 bits are the epoch of the leader that proposed it, and the
/// low 32 bits are a counter. The first transaction of each epoch has the counter 1.
///
/// `Display` shows `epoch.counter`, as in the Zab paper. The server's output uses ZooKeeper's
/// hexadecimal form instead.
///
/// ```
/// use keepright_types::{Epoch, Zxid};
///
/// let first = Zxid::new(Epoch(2), 1);
/// assert_eq!(first.0, 0x2_0000_0001);
/// assert_eq!(first.to_string(), "2.1");
/// assert!(first > Zxid::new(Epoch(1), u32::MAX), "a later epoch comes later");
/// ```
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Zxid(pub u64);

impl Zxid {
    /// The last zxid of an empty history.
    pub const ZERO: Self = Self(0);

    /// Combines an epoch and a counter.
    pub const fn new(epoch: Epoch, counter: u32) -> Self {
        Self((epoch.0 as u64) << 32 | counter as u64)
    }

    /// Returns the epoch of the leader that proposed the transaction.
    pub const fn epoch(self) -> Epoch {
        Epoch((self.0 >> 32) as u32)
    }

    /// Returns the position of the transaction within its epoch.
    pub const fn counter(self) -> u32 {
        self.0 as u32
    }
}

/// Formats the first transaction of epoch 2 as `2.1`, and [`Zxid::ZERO`] as `0`.
impl fmt::Display for Zxid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::ZERO => write!(f, "0"),
            zxid => write!(f, "{}.{}", zxid.epoch(), zxid.counter()),
        }
    }
}

impl fmt::Debug for Zxid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}
