//! The simulated network between servers: it loses, repeats, delays, reorders and damages datagrams, and links may be narrow, or cut one way.

use server::rng::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// How many bytes wait for a narrow link at most.
const QUEUE: u64 = 256 << 10;

/// What the network does to datagrams.
#[derive(Clone, Debug)]
pub struct Network {
    /// Of 1,000 datagrams so many are lost, repeated, and have a bit that is wrong.
    pub loss: u64,
    pub repetition: u64,
    pub damage: u64,
    /// How long one is under way at least, and how much longer at most.
    pub delay: Duration,
    pub jitter: Duration,
    /// From whom to whom nothing arrives.
    pub cut: BTreeSet<(u8, u8)>,
    /// How many bytes a link carries in a second; `None` where that is no matter.
    pub bandwidth: Option<u64>,
    /// Until when each link is busy with what waits for it.
    pub busy: BTreeMap<(u8, u8), Instant>,
    /// A server that no datagram of more than so many bytes reaches.
    pub black_hole: Option<(u8, usize)>,
    /// How many bytes were sent to each server, whether they have arrived or not.
    pub sent_to: BTreeMap<u8, usize>,
}

impl Network {
    /// A good network.
    pub fn good() -> Self {
        Self {
            loss: 0,
            repetition: 0,
            damage: 0,
            delay: Duration::from_micros(200),
            jitter: Duration::from_micros(100),
            cut: BTreeSet::new(),
            bandwidth: None,
            busy: BTreeMap::new(),
            black_hole: None,
            sent_to: BTreeMap::new(),
        }
    }

    /// How long a datagram of this length waits until a link has carried it; `None` if too many wait already.
    fn wait(&mut self, now: Instant, link: (u8, u8), length: usize) -> Option<Duration> {
        let Some(bandwidth) = self.bandwidth else {
            return Some(Duration::ZERO);
        };
        let takes = |bytes: u64| Duration::from_nanos(bytes * 1_000_000_000 / bandwidth);
        let free = self.busy.entry(link).or_insert(now);
        *free = (*free).max(now);
        if *free - now > takes(QUEUE) {
            return None;
        }
        *free += takes(length as u64);
        Some(*free - now)
    }

    /// What arrives of a datagram, be it repeated, and after what time each.
    pub fn carry(
        &mut self,
        now: Instant,
        rng: &mut Rng,
        link: (u8, u8),
        datagram: Vec<u8>,
    ) -> [Option<(Duration, Vec<u8>)>; 2] {
        *self.sent_to.entry(link.1).or_default() += datagram.len();
        let swallows = |(sid, longest)| sid == link.1 && datagram.len() > longest;
        let is_cut = self.cut.contains(&link) || self.black_hole.is_some_and(swallows);
        if is_cut || rng.below(1000) < self.loss {
            return [None, None];
        }
        let Some(wait) = self.wait(now, link, datagram.len()) else {
            return [None, None];
        };
        let again = (rng.below(1000) < self.repetition).then(|| datagram.clone());
        [Some(datagram), again].map(|copy| {
            let mut copy = copy?;
            if !copy.is_empty() && rng.below(1000) < self.damage {
                let bit = rng.below(8 * copy.len() as u64) as usize;
                copy[bit / 8] ^= 1 << (bit % 8);
            }
            let extra = rng.below(self.jitter.as_nanos().max(1) as u64);
            Some((wait + self.delay + Duration::from_nanos(extra), copy))
        })
    }
}
