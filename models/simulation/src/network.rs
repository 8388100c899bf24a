//! The state of the network between the servers, with its faults.

use keepright_service::PeerMsg;
use keepright_types::rng::Rng;
use std::time::Duration;

/// One end of a link.
#[derive(Clone, Copy)]
pub struct Link {
    /// The number that both ends share.
    pub number: u64,
    pub silence: Duration,
}

/// A message in flight.
#[derive(Clone)]
pub struct Envelope {
    pub from: usize,
    pub link: u64,
    pub message: PeerMsg,
}

pub struct Network {
    pub rng: Rng,
    /// For each sender and recipient, the time until which nothing arrives.
    pub cut_until: Vec<Vec<Duration>>,
    /// For each machine, the time until which its links are congested.
    pub narrow_until: Vec<Duration>,
    pub degraded_until: Duration,
    /// The share of lost messages in a degraded network, and also that of duplicated ones.
    pub loss_percent: u64,
    /// The longest additional delay in a degraded network.
    pub jitter_ms: u64,
}

impl Network {
    pub fn new(machines: usize, seed: u64) -> Self {
        Self {
            rng: Rng::new(seed),
            cut_until: vec![vec![Duration::ZERO; machines]; machines],
            narrow_until: vec![Duration::ZERO; machines],
            degraded_until: Duration::ZERO,
            loss_percent: 0,
            jitter_ms: 0,
        }
    }

    /// Returns whether at least one direction between two machines fails.
    pub fn is_cut(&self, now: Duration, one: usize, other: usize) -> bool {
        now < self.cut_until[one][other].max(self.cut_until[other][one])
    }

    /// Returns whether messages are lost or delayed on links that are up.
    pub fn is_degraded(&self, now: Duration) -> bool {
        now < self.degraded_until || self.narrow_until.iter().any(|until| now < *until)
    }

    pub fn is_narrow(&self, now: Duration, one: usize, other: usize) -> bool {
        now < self.narrow_until[one].max(self.narrow_until[other])
    }
}
