//! The small memories and disks of a run with limited machines.
//!
//! The check computes what a server needs from ZooKeeper's file format. It uses neither the logical
//! size nor the capacities that the servers report.

use keepright_service::TreePayload;
use keepright_service::capacity::MemoryPressure;
use keepright_service::replica::State;
use keepright_types::quorum::Membership;
use keepright_types::rng::Rng;
use keepright_types::storage::DiskSpace;
use keepright_zab::Payload;
use std::time::Duration;

/// The part of a run with limited machines.
pub struct Overload {
    pub hardware: Vec<Hardware>,
    /// The memberships so far. An operator may move the data to servers that are too small for it.
    pub memberships: Vec<Membership>,
    /// Whether the machines are large enough for the reserve to hold a lock.
    pub has_lock: bool,
    pub phase: Phase,
    pub phase_began: Duration,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Phase {
    Filling,
    Deleting,
    Creating,
}

#[derive(Clone, Copy)]
pub struct Hardware {
    pub memory_bytes: u64,
    pub disk: DiskSpace,
    /// From this time until the end of the cleanup, the runtime reports that the log space is low.
    pub low_at: Duration,
    /// At this time of every ten seconds, the runtime reports for one second that memory is short.
    short_at: Option<u64>,
}

impl Overload {
    pub fn draw(machines: usize, seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let has_low_logs = rng.one_in(3);
        let mut extras = Rng::new(!seed);
        let has_lock = extras.one_in(3);
        let scales = if has_lock {
            [48, 48, 56, 64]
        } else {
            [1, 1, 2, 4]
        };
        let hardware = (0..machines).map(|_| {
            let scale = rng.pick(&scales) << 10;
            let (memory, data_dir, log_dir) = rng.pick(&[
                (48, 1000, None),
                (1000, 96, None),
                (1000, 72, Some(1000)),
                (64, 1000, Some(48)),
            ]);
            Hardware {
                memory_bytes: memory * scale,
                disk: DiskSpace {
                    data_dir_bytes: data_dir * scale,
                    log_dir_bytes: log_dir.map(|it| it * scale),
                    ..DiskSpace::default()
                },
                low_at: if has_low_logs && !rng.one_in(3) {
                    Duration::from_millis(rng.below(20_000))
                } else {
                    Duration::MAX
                },
                short_at: extras.one_in(3).then(|| extras.below(10)),
            }
        });
        Self {
            hardware: hardware.collect(),
            memberships: Vec::new(),
            has_lock,
            phase: Phase::Filling,
            phase_began: Duration::ZERO,
        }
    }
}

impl Hardware {
    /// Returns the pressure that the runtime reports. Every second period of it is critical.
    pub fn pressure(&self, now: Duration) -> MemoryPressure {
        match self.short_at.map(|at| (now.as_secs() + 20 - at) % 20) {
            Some(0) => MemoryPressure::Short,
            Some(10) => MemoryPressure::Critical,
            Some(_) | None => MemoryPressure::Normal,
        }
    }

    /// Returns whether a server in this state fits. Its memory has two trees and the log since the
    /// last snapshot. Its disk has that log, that snapshot, and one that is being written.
    pub fn holds(&self, state: &State) -> bool {
        let tree = state.service().tree();
        let znodes = tree
            .walk()
            .map(|(path, node)| 76 + path.len() + node.data.len());
        let entries = tree.acls().flat_map(|acl| acl.iter());
        let acls = entries.map(|it| 12 + it.who.scheme.len() + it.who.id.len());
        let snapshot = (znodes.chain(acls).sum::<usize>() + 12 * tree.sessions().len()) as u64;
        let history = &state.zab().storage().history;
        let log = history.after(history.snapshot().zxid);
        let applied = log.take_while(|it| it.zxid <= tree.last_zxid());
        let log: u64 = applied.map(|it| TreePayload::weight(&it.txn) as u64).sum();
        let Some(rest) = self.disk.data_dir_bytes.checked_sub(2 * snapshot) else {
            return false;
        };
        log <= self.disk.log_dir_bytes.unwrap_or(rest) && 2 * snapshot + log <= self.memory_bytes
    }
}
