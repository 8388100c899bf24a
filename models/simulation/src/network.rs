//! The state of the network between the servers, with its faults.

use crate::sites::{Path, Sites};
use keepright_service::PeerMsg;
use keepright_types::rng::Rng;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

/// The additional one-way delay on a congested link.
const NARROW_DELAY: Duration = Duration::from_millis(200);

/// The bandwidth of a congested link for datagrams, in Mbit/s. Its full queue causes that delay.
const NARROW_MBIT: u64 = 1;
/// The capacity of the queue of any other path for datagrams.
const QUEUE_BYTES: u64 = 256 << 10;

/// One end of a link.
#[derive(Clone)]
pub struct Link {
    /// The number that both ends share.
    pub number: u64,
    pub silence: Duration,
    /// The long message that this end is sending. It ends with the link.
    pub transfer: Option<Transfer>,
}

/// A message that needs longer than a sample to pass its path.
#[derive(Clone)]
pub struct Transfer {
    /// The message, until its last byte is sent.
    pub envelope: Option<Box<Envelope>>,
    /// The remaining time until the last byte is sent, and then until it is acknowledged.
    pub remaining: Duration,
}

/// A message in flight.
#[derive(Clone)]
pub struct Envelope {
    pub from: usize,
    pub link: u64,
    pub message: PeerMsg,
}

/// A period in which the links of one machine lose datagrams.
#[derive(Clone, Debug, Default)]
pub struct Lossy {
    pub period: Range<Duration>,
    /// The lost shares of the datagrams that the machine sends and receives, in percent.
    pub outgoing: u64,
    pub incoming: u64,
}

impl Lossy {
    /// The time that a server needs to measure a loss, or its end.
    const MEASUREMENT: Duration = Duration::from_secs(4);

    /// Returns whether the loss lasts, or has ended so recently that the peers still avoid the links.
    pub fn has_effect(&self, now: Duration) -> bool {
        !self.period.is_empty() && now < self.period.end + Self::MEASUREMENT
    }

    /// Returns whether the loss has begun or ended too recently to be measured. `last_start` is the
    /// latest start of a server, whose links have no earlier measurement.
    pub fn is_changing(&self, now: Duration, last_start: Duration) -> bool {
        let measured_at = self.period.start.max(last_start) + Self::MEASUREMENT;
        let has_settled = (measured_at..self.period.end).contains(&now);
        self.has_effect(now) && !has_settled
    }
}

pub struct Network {
    pub rng: Rng,
    pub sites: Sites,
    /// For each sender and recipient, a bandwidth in Mbit/s that replaces that of the path.
    pub mbit: Vec<Vec<Option<u64>>>,
    /// For each sender and recipient, the time until which earlier data occupies the path.
    busy_until: Vec<Vec<Duration>>,
    /// For each sender and recipient, the time until which nothing arrives.
    pub cut_until: Vec<Vec<Duration>>,
    /// For each machine, the time until which its links are congested.
    pub narrow_until: Vec<Duration>,
    pub lossy: Vec<Lossy>,
    pub degraded_until: Duration,
    /// The share of lost messages in a degraded network, and also that of duplicated ones.
    pub loss_percent: u64,
    /// The longest additional delay in a degraded network.
    pub jitter_ms: u64,
    /// If datagrams keep their order, the time at which the latest one on each path arrives.
    pub last_arrivals: Option<BTreeMap<(usize, usize), Duration>>,
}

impl Network {
    pub fn new(sites: Sites, machines: usize, seed: u64) -> Self {
        Self {
            rng: Rng::new(seed),
            sites,
            mbit: vec![vec![None; machines]; machines],
            busy_until: vec![vec![Duration::ZERO; machines]; machines],
            cut_until: vec![vec![Duration::ZERO; machines]; machines],
            narrow_until: vec![Duration::ZERO; machines],
            lossy: vec![Lossy::default(); machines],
            degraded_until: Duration::ZERO,
            loss_percent: 0,
            jitter_ms: 0,
            last_arrivals: None,
        }
    }

    /// Queues `bytes` on a path, and returns the time until they arrive. The caller applies cuts
    /// and the effects of a degraded network.
    pub fn transmit(&mut self, now: Duration, from: usize, to: usize, bytes: usize) -> Duration {
        let path = *self.sites.path(from, to);
        self.occupy(now, (from, to), path, bytes) + self.latency(now, from, to)
    }

    /// Returns the delay of each copy of a datagram that arrives. The caller applies cuts.
    pub fn carry_datagram(
        &mut self,
        now: Duration,
        from: usize,
        to: usize,
        bytes: usize,
    ) -> [Option<Duration>; 2] {
        let mut path = *self.sites.path(from, to);
        path.mbit = self.mbit[from][to].or(path.mbit);
        let mut capacity = path.time_for(QUEUE_BYTES);
        if self.is_narrow(now, from, to) {
            path.mbit = Some(NARROW_MBIT);
            capacity = NARROW_DELAY;
        }
        if path.mbit.is_some() && self.queue(now, from, to) > capacity {
            return [None; 2];
        }
        let delay = self.occupy(now, (from, to), path, bytes) + path.latency;
        let delays = self.degrade(now, delay);
        let (Some(arrivals), [_, Some(delay)]) = (&mut self.last_arrivals, delays) else {
            return delays;
        };
        let last = arrivals.entry((from, to)).or_default();
        *last = (*last).max(now + delay);
        [None, Some(*last - now)]
    }

    /// Applies loss, jitter and duplication. Returns the delay of each copy that arrives.
    pub fn degrade(&mut self, now: Duration, mut delay: Duration) -> [Option<Duration>; 2] {
        if self.degraded_until <= now {
            return [None, Some(delay)];
        }
        if self.rng.below(100) < self.loss_percent {
            return [None; 2];
        }
        delay += Duration::from_millis(self.rng.below(1 + self.jitter_ms));
        let is_repeated = self.rng.below(100) < self.loss_percent;
        [
            is_repeated.then(|| delay + Duration::from_millis(self.rng.below(1000))),
            Some(delay),
        ]
    }

    fn occupy(
        &mut self,
        now: Duration,
        (from, to): (usize, usize),
        path: Path,
        bytes: usize,
    ) -> Duration {
        let mut delay = self.queue(now, from, to) + path.time_for(bytes as u64);
        self.busy_until[from][to] = now + delay;
        if path.reorder_percent > 0 && self.rng.below(100) < path.reorder_percent {
            delay += path.late;
        }
        delay
    }

    /// Returns the time for which new data would wait for a path.
    pub fn queue(&self, now: Duration, from: usize, to: usize) -> Duration {
        self.busy_until[from][to].saturating_sub(now)
    }

    /// Returns the one-way latency between two machines, without the queue.
    pub fn latency(&self, now: Duration, one: usize, other: usize) -> Duration {
        self.sites.path(one, other).latency + NARROW_DELAY * self.is_narrow(now, one, other).into()
    }

    /// Returns whether all links lose or delay so many messages that no progress is promised.
    pub fn is_unusable(&self, now: Duration) -> bool {
        now < self.degraded_until && (self.loss_percent > 3 || self.jitter_ms > 50)
    }

    /// Decides whether the [lossy](Lossy) links of either machine drop a datagram.
    pub fn drops(&mut self, now: Duration, from: usize, to: usize) -> bool {
        let [sender, recipient] = [from, to].map(|it| &self.lossy[it]);
        let shares = [(sender, sender.outgoing), (recipient, recipient.incoming)];
        (shares.into_iter())
            .any(|(it, share)| it.period.contains(&now) && self.rng.below(100) < share)
    }

    /// Returns whether at least one direction between two machines fails.
    pub fn is_partitioned(&self, now: Duration, one: usize, other: usize) -> bool {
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
