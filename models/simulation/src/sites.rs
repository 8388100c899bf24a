//! Draws the sites of a run, and the paths between them.

use keepright_types::rng::Rng;
use std::time::Duration;

/// The path between two machines. Both directions are alike and independent.
#[derive(Clone, Copy, Debug)]
pub struct Path {
    /// The one-way latency.
    pub latency: Duration,
    /// The bandwidth in Mbit/s, unless it is unlimited.
    pub mbit: Option<u64>,
    /// The share of the packets that later ones overtake.
    pub reorder_percent: u64,
    /// The additional delay of those packets.
    pub late: Duration,
}

impl Path {
    /// Returns the time for which `bytes` occupy the path.
    pub fn time_for(&self, bytes: u64) -> Duration {
        Duration::from_nanos(self.mbit.map_or(0, |mbit| bytes * 8000 / mbit))
    }

    /// Returns the bytes that pass in `time`, or zero if the path has no limit.
    pub fn bytes_in(&self, time: Duration) -> u64 {
        self.mbit
            .map_or(0, |mbit| time.as_micros() as u64 * mbit / 8)
    }
}

/// The places of the machines, which are identified by their index.
#[derive(Clone, Debug)]
pub struct Sites {
    /// The site of each machine.
    pub of_machine: Vec<usize>,
    /// The size of the data that the ensemble has in addition to that of the simulated clients.
    /// Replicas do not store it, but it occupies the path of each snapshot.
    pub tree_bytes: u64,
    local: Path,
    /// The path from each site to those with lower numbers.
    remote: Vec<Path>,
}

impl Sites {
    /// Returns one site with unlimited bandwidth.
    pub fn single(machines: usize, latency: Duration) -> Self {
        Self {
            of_machine: vec![0; machines],
            tree_bytes: 0,
            local: Path {
                latency,
                mbit: None,
                reorder_percent: 0,
                late: Duration::ZERO,
            },
            remote: Vec::new(),
        }
    }

    /// Moves a machine to a site of its own, with this latency to all others.
    pub fn separate(&mut self, machine: usize, latency: Duration) {
        self.remote.push(Path {
            latency,
            ..self.local
        });
        self.of_machine[machine] = self.remote.len();
    }

    /// Delays a share of the packets within a site by `late`.
    pub fn reorder(&mut self, percent: u64, late: Duration) {
        self.local.reorder_percent = percent;
        self.local.late = late;
    }

    /// Draws two or three sites. `latency` applies within a site.
    pub fn draw(rng: &mut Rng, machines: usize, latency: Duration) -> Self {
        let count = rng.pick(&[2, 2, 3]);
        let first = rng.below(3) as usize;
        let mut sites = Self::single(machines, latency);
        sites.local.mbit = Some(1000);
        sites.of_machine = (0..machines)
            .map(|index| (first + index) % 3 % count)
            .collect();
        for _ in 1..count {
            sites.remote.push(Path {
                latency: Duration::from_millis(rng.pick(&[5, 15, 40, 40, 100, 200])),
                mbit: Some(rng.pick(&[20, 50, 50, 200])),
                reorder_percent: rng.pick(&[0, 0, 1, 5]),
                late: Duration::from_millis(rng.pick(&[5, 30])),
            });
        }
        sites.tree_bytes = rng.pick(&[0, 0, 0, 10, 30, 60]) * 1_000_000;
        sites
    }

    pub fn path(&self, one: usize, other: usize) -> &Path {
        let [one, other] = [one, other].map(|it| self.of_machine[it]);
        if one == other {
            &self.local
        } else {
            &self.remote[one.max(other) - 1]
        }
    }

    /// Returns the longest round trip, without queues and faults.
    pub fn max_round_trip(&self) -> Duration {
        let latencies = self.remote.iter().map(|it| it.latency);
        2 * latencies.fold(self.local.latency, Duration::max)
    }

    /// Returns whether any path reorders what it carries.
    pub fn reorders(&self) -> bool {
        (self.remote.iter().chain([&self.local])).any(|it| it.reorder_percent > 0)
    }

    /// Returns the time that a snapshot needs on the narrowest path.
    pub fn max_transfer_time(&self) -> Duration {
        let times = self.remote.iter().map(|it| it.time_for(self.tree_bytes));
        times.max().unwrap_or_default()
    }

    /// Continues the description of a setup. The text is empty if there is only one site.
    pub fn describe(&self) -> String {
        if self.remote.is_empty() {
            return String::new();
        }
        let mut text = format!(
            "; a tree of {} MB; machines at the sites {:?}",
            self.tree_bytes / 1_000_000,
            self.of_machine
        );
        for (site, path) in (1..).zip(&self.remote) {
            text += &format!(
                "; to site {site}: round trip {:?}, {} Mbit/s, {} % reordered",
                2 * path.latency,
                path.mbit.unwrap_or_default(),
                path.reorder_percent
            );
        }
        text
    }
}
