//! Experiments with large trees: snapshot transfers, and the cost of single faults.
//!
//! A run fails if the leader drops a learner whose transfer is making progress.
//!
//! Spec: `spec/verification/simulation.md`.

use super::experiments::{FAULT_WINDOW, SINGLE_FAULTS, Slowdown, create, of};
use super::faults::FaultKind;
use super::network::Network;
use super::{Failure, Settings, World, simulate};
use std::time::Duration;
use types::ServerId;
use zab::Role;

/// The size of each znode's data.
const ZNODE_BYTES: usize = 1_000_000;
/// The time that a link needs for the whole tree. This is five times `initLimit`, and about 1
/// Gbit/s for a gigabyte.
const TRANSFER_SECONDS: u64 = 10;
/// The minimum bandwidth in bytes per second. With less, the clients' occasional large values would
/// dominate the tail latency.
const MIN_BANDWIDTH: u64 = 20_000_000;
/// The time to encode a snapshot. It exceeds `initLimit`.
const ENCODING: Duration = Duration::from_secs(3);

/// Runs the single-fault experiments on a tree of `megabytes`, and passes one result line for each
/// to `report`.
///
/// First the tree grows while a follower is down that the quorum later needs. Then each fault of
/// [`SINGLE_FAULTS`] hits a follower and the leader. Finally a member loses its disk. All
/// experiments share one run, because growing the tree takes the most time.
///
/// # Errors
/// Fails if latency is more than doubled one second after a fault, if the leader drops a
/// synchronizing member, or if any other check fails.
pub fn on_large_tree(
    seed: u64,
    megabytes: usize,
    mut report: impl FnMut(String),
) -> Result<(), Failure> {
    let bandwidth = ((megabytes * ZNODE_BYTES) as u64 / TRANSFER_SECONDS).max(MIN_BANDWIDTH);
    // Compress snapshots to save memory: each file is held twice, once for simulating power loss.
    let settings = Settings {
        compresses: true,
        ..Settings::PLAIN
    };
    let act = |world: &mut World| {
        let took = world.await_late_quorum(|world| world.grow(megabytes), bandwidth);
        report(format!(
            "quorum needs a member that lacks {megabytes} MB: reached after {took:?}"
        ));
        for (kind, hits_leader) in SINGLE_FAULTS
            .into_iter()
            .flat_map(|kind| [(kind, false), (kind, true)])
        {
            if world.failure.is_some() {
                return;
            }
            world.spread_clients();
            let slowdown = world.slow_down(kind, hits_leader);
            report(format!("{kind:?}: {slowdown:?}"));
            world.check_slowdown(kind, slowdown);
            world.heal();
            world.recover();
        }
        world.spread_clients();
        world.encoding = ENCODING;
        let (slowdown, took) = world.lose_disk(bandwidth);
        report(format!(
            "resynchronizing {megabytes} MB takes {took:?}; {slowdown:?}"
        ));
        world.check_slowdown(FaultKind::EmptyDisk, slowdown);
    };
    simulate(seed, &of(settings), act).map(|_| ())
}

impl World {
    fn check_slowdown(&mut self, kind: FaultKind, slowdown: Slowdown) {
        if !slowdown.is_acceptable() {
            self.fail(format!(
                "{kind:?}: latency has more than doubled: {slowdown:?}"
            ));
        }
    }

    /// Connects a client to each server. Otherwise clients gather on the servers that had no fault,
    /// and a later fault could have no clients elsewhere to measure.
    fn spread_clients(&mut self) {
        for client in &mut self.clients {
            client.server = Some(1 + client.number as u8 % self.settings.servers);
        }
        self.reconnect();
        self.advance(Duration::from_secs(1));
        for client in &mut self.clients {
            client.server = None;
        }
    }

    /// Creates `megabytes` znodes of one megabyte, one at a time.
    pub(super) fn grow(&mut self, megabytes: usize) {
        for number in 0..megabytes {
            let path = format!("/large-{number}");
            self.ask(0, create(path.clone(), vec![number as u8; ZNODE_BYTES]));
            self.within(FAULT_WINDOW, "a large znode is created", |world| {
                world.has(&path)
            });
        }
    }

    /// Grows the tree while one follower is down, then kills the other follower and restarts the
    /// first. Returns the time until there is a quorum again.
    pub(super) fn await_late_quorum(
        &mut self,
        grow: impl FnOnce(&mut Self),
        bandwidth: u64,
    ) -> Duration {
        self.advance(Duration::from_secs(2));
        let [late, gone] = self.followers();
        self.kill(late);
        grow(self);
        self.kill(gone);
        // Let the leader notice the loss. Otherwise the lagging follower would join the old epoch.
        self.advance(Duration::from_secs(2));
        self.network.bandwidth = Some(bandwidth);
        self.encoding = ENCODING;
        self.start(late);
        let took = self.await_sync(late);
        self.network = Network::good();
        self.encoding = Duration::ZERO;
        self.start(gone);
        self.recover();
        took
    }

    /// Wipes a follower's disk. Returns the slowdown for the clients of other servers, and the time
    /// until the follower serves again.
    pub(super) fn lose_disk(&mut self, bandwidth: u64) -> (Slowdown, Duration) {
        self.network.bandwidth = Some(bandwidth);
        self.advance(Duration::from_secs(4));
        let quiet = self.now;
        self.advance(FAULT_WINDOW);
        let before = self.slowest(quiet, 0, 99);
        let [sid, _] = self.followers();
        let measured_from = self.now + Duration::from_secs(1);
        self.inject_fault(FaultKind::EmptyDisk, sid, FAULT_WINDOW);
        let took = self.await_sync(sid);
        self.advance(FAULT_WINDOW.saturating_sub(took));
        let after = self.slowest(measured_from, sid, 99);
        self.recover();
        (
            Slowdown {
                before,
                after,
                hit_leader: false,
            },
            took,
        )
    }

    /// Waits until a server serves, and returns the time taken. Fails the run if the server and its
    /// leader disconnect during synchronization.
    pub(super) fn await_sync(&mut self, sid: u8) -> Duration {
        let since = self.now;
        let mut has_joined = false;
        self.within(
            Duration::from_secs(60),
            "a member has received the snapshot",
            |world| {
                let is_joined = world.is_joined(sid);
                if std::mem::replace(&mut has_joined, is_joined) && !is_joined {
                    world.fail(format!("server {sid} is dropped while it synchronizes"));
                }
                world.machines[&sid].serves()
            },
        );
        self.now - since
    }

    /// Returns whether a server follows an established leader that counts it as active.
    pub(super) fn is_joined(&self, sid: u8) -> bool {
        let zab = |sid: u8| {
            Some(
                self.machines
                    .get(&sid)?
                    .process
                    .as_ref()?
                    .event_loop
                    .state()
                    .zab(),
            )
        };
        let leader = zab(sid).and_then(|learner| zab((learner.following()?.0) as u8));
        let Some(Role::Leading(leader)) = leader.map(|leader| leader.role()) else {
            return false;
        };
        leader.established() && leader.active.contains(ServerId(u64::from(sid)))
    }
}
