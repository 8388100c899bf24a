//! The state that determines the [pace](super::pace) of a transport.
//!
//! Spec: `spec/server/server.md`.

use std::time::{Duration, Instant};

/// The role of a server, as far as it affects the transport.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Role {
    #[default]
    NotServing,
    Leader,
    Learner,
}

/// The timing of a transport's ticks, in addition to the time of the next one.
#[derive(Default)]
pub(super) struct Schedule {
    pub(super) role: Role,
    /// The remaining ticks of this server's own alert, and of those of its peers.
    pub(super) own_alert: u32,
    pub(super) peer_alert: u32,
    pub(super) rounds: u32,
    /// The time of the middle tick, until it has run.
    pub(super) middle: Option<Instant>,
    /// Whether the middle tick must be punctual, because it starts a connection attempt.
    pub(super) middle_dials: bool,
    /// The time by which the next tick is postponed to wait for the leader's heartbeat.
    pub(super) slack: Duration,
    /// Whether the leader's heartbeat has just started a round.
    pub(super) is_prompted: bool,
}

impl Schedule {
    /// Returns the time of the middle tick, if the server must wake up for it.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.middle.filter(|_| self.middle_dials)
    }
}
