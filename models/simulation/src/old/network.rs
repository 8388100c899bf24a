//! The simulated network between servers. It loses, duplicates, delays, reorders and corrupts
//! datagrams. Links can have limited bandwidth, a small MTU, or fail in one direction.

use keepright_types::rng::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// The queue capacity of a link with limited bandwidth.
const QUEUE_BYTES: u64 = 256 << 10;

/// The largest UDP payload on Ethernet with IPv4.
const ETHERNET_PAYLOAD_BYTES: usize = 1472;

/// The current state of the network.
#[derive(Clone, Debug)]
pub struct Network {
    /// The rates of loss, duplication and single-bit corruption, per 1,000 datagrams.
    pub loss: u64,
    pub repetition: u64,
    pub corruption: u64,
    /// The minimum latency.
    pub delay: Duration,
    /// The maximum random addition to the latency.
    pub jitter: Duration,
    /// The failed links, as pairs of sender and receiver.
    pub cut: BTreeSet<(u8, u8)>,
    /// The bandwidth of each link in bytes per second, or `None` for no limit.
    pub bandwidth: Option<u64>,
    /// The servers with narrow links, each with the bandwidth of its links in bytes per second.
    pub narrow: BTreeMap<u8, u64>,
    /// The servers whose paths have a small MTU, each with its largest UDP payload in bytes. Larger
    /// datagrams from and to that server are lost, and no ICMP error reports it.
    pub mtu: BTreeMap<u8, usize>,
    /// The time at which each link's queue becomes empty.
    pub busy: BTreeMap<(u8, u8), Instant>,
    /// A server and a size in bytes. Larger datagrams to that server are lost.
    pub black_hole: Option<(u8, usize)>,
    /// The bytes sent to each server, including lost ones.
    pub sent_to: BTreeMap<u8, usize>,
}

impl Network {
    /// Returns a network without faults.
    pub fn good() -> Self {
        Self {
            loss: 0,
            repetition: 0,
            corruption: 0,
            delay: Duration::from_micros(200),
            jitter: Duration::from_micros(100),
            cut: BTreeSet::new(),
            bandwidth: None,
            narrow: BTreeMap::new(),
            mtu: BTreeMap::new(),
            busy: BTreeMap::new(),
            black_hole: None,
            sent_to: BTreeMap::new(),
        }
    }

    /// Returns a network that has only the failed links, the narrow links and the MTUs of this one.
    pub fn without_degradation(&self) -> Self {
        Self {
            cut: self.cut.clone(),
            narrow: self.narrow.clone(),
            mtu: self.mtu.clone(),
            ..Self::good()
        }
    }

    /// Returns whether all links are worse than those of a network without faults.
    pub fn is_degraded(&self) -> bool {
        let good = Self::good();
        self.loss + self.repetition + self.corruption > 0
            || self.delay + self.jitter > good.delay + good.jitter
            || self.bandwidth.is_some()
    }

    /// Returns whether all links are up and have their full quality.
    pub fn is_fault_free(&self) -> bool {
        !self.is_degraded() && self.cut.is_empty() && self.narrow.is_empty()
    }

    /// Returns the queuing and transmission delay of a datagram, or `None` if the link's queue is
    /// full.
    fn wait(&mut self, now: Instant, link: (u8, u8), length: usize) -> Option<Duration> {
        let ends = [link.0, link.1].map(|sid| self.narrow.get(&sid).copied());
        let Some(bandwidth) = ends.into_iter().flatten().chain(self.bandwidth).min() else {
            return Some(Duration::ZERO);
        };
        let takes = |bytes: u64| Duration::from_nanos(bytes * 1_000_000_000 / bandwidth);
        let free = self.busy.entry(link).or_insert(now);
        *free = (*free).max(now);
        if *free - now > takes(QUEUE_BYTES) {
            return None;
        }
        *free += takes(length as u64);
        Some(*free - now)
    }

    /// Sends a datagram. Returns the up to two copies that arrive, each with its delay.
    pub fn carry(
        &mut self,
        now: Instant,
        rng: &mut Rng,
        link: (u8, u8),
        datagram: Vec<u8>,
    ) -> [Option<(Duration, Vec<u8>)>; 2] {
        *self.sent_to.entry(link.1).or_default() += datagram.len();
        let swallows = |(sid, longest)| sid == link.1 && datagram.len() > longest;
        let is_down = self.cut.contains(&link) || self.black_hole.is_some_and(swallows);
        let mtu = |sid| *self.mtu.get(&sid).unwrap_or(&ETHERNET_PAYLOAD_BYTES);
        let fits = datagram.len() <= mtu(link.0).min(mtu(link.1));
        if is_down || !fits || rng.below(1000) < self.loss {
            return [None, None];
        }
        let Some(wait) = self.wait(now, link, datagram.len()) else {
            return [None, None];
        };
        let again = (rng.below(1000) < self.repetition).then(|| datagram.clone());
        [Some(datagram), again].map(|copy| {
            let mut copy = copy?;
            // Corrupt the authentication tag. After a change to the header, the receiver would
            // interpret ciphertext, which differs between runs with the same seed.
            if let Some(last) = copy
                .last_mut()
                .filter(|_| rng.below(1000) < self.corruption)
            {
                *last ^= 1;
            }
            let extra = rng.below(self.jitter.as_nanos().max(1) as u64);
            Some((wait + self.delay + Duration::from_nanos(extra), copy))
        })
    }
}
