//! Grows large trees, and waits for their transfer.
//!
//! A run fails if the leader drops a learner whose transfer is making progress.
//!
//! Spec: `spec/verification/simulation.md`.

use super::World;
use super::scripts::create;
use keepright_types::ServerId;
use keepright_zab::Role;
use std::time::Duration;

/// The size of each znode's data.
pub(super) const ZNODE_BYTES: usize = 1_000_000;

impl World {
    /// Creates `megabytes` znodes of one megabyte, one at a time.
    pub(super) fn grow(&mut self, megabytes: usize) {
        for number in 0..megabytes {
            let path = format!("/large-{number}");
            self.ask(0, create(path.clone(), vec![number as u8; ZNODE_BYTES]));
            self.within(
                Duration::from_secs(6),
                "a large znode is created",
                |world| world.has(&path),
            );
        }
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
