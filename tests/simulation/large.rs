//! Large trees: members that have to learn one, and what single faults cost an ensemble that has one.
//!
//! Spec: `spec/11-simulation.md`, "Large trees". What it must never do: call a run good in which a member was given up while it got on.

use super::network::Network;
use super::trials::{ALONE, LASTS, Slowdown, create, of};
use super::turmoil::Kind;
use super::{Failure, Settings, World, judge};
use std::time::Duration;
use types::ServerId;
use zab::Role;

/// The data of a znode, in bytes.
const ZNODE: usize = 1_000_000;
/// In how many seconds a link carries the tree: that is five times initLimit, and a gigabit a second for a gigabyte.
const TRANSFER: u64 = 10;
/// But a link carries so many bytes a second at least: or the few large values of clients decide how long the slowest answers take, by chance.
const LEAST_BANDWIDTH: u64 = 20_000_000;
/// How long it takes to encode a tree: longer than initLimit.
const ENCODING: Duration = Duration::from_secs(3);

/// Lets a tree grow to so many megabytes while a follower is away that is needed afterwards; then each fault of [`ALONE`] happen, to a follower and to
/// the leader; then a member lose its disk. All that in one run, for to grow the tree takes longest. Tells a line of each.
///
/// # Errors
/// If answers take more than twice as long from a second after a fault on, a member is given up while it learns, or anything else is wrong.
pub fn on_large_tree(
    seed: u64,
    megabytes: usize,
    mut tell: impl FnMut(String),
) -> Result<(), Failure> {
    let bandwidth = ((megabytes * ZNODE) as u64 / TRANSFER).max(LEAST_BANDWIDTH);
    // The files are in memory, and once more in the record of what a power cut would leave.
    let settings = Settings {
        compresses: true,
        ..Settings::PLAIN
    };
    let act = |world: &mut World| {
        let took = world.wait_for_latecomer(|world| world.grow(megabytes), bandwidth);
        tell(format!(
            "a leader needs a member that lacks {megabytes} MB: it has a quorum after {took:?}"
        ));
        for (kind, hits_leader) in ALONE
            .into_iter()
            .flat_map(|kind| [(kind, false), (kind, true)])
        {
            if world.failure.is_some() {
                return;
            }
            world.spread_clients();
            let noticed = world.slow_down(kind, hits_leader);
            tell(format!("{kind:?}: {noticed:?}"));
            world.bear(kind, noticed);
            world.heal();
            world.recover();
        }
        world.spread_clients();
        world.encoding = ENCODING;
        let (noticed, took) = world.lose_disk(bandwidth);
        tell(format!(
            "a member learns {megabytes} MB anew: it takes {took:?}; {noticed:?}"
        ));
        world.bear(Kind::EmptyDisk, noticed);
    };
    judge(seed, &of(settings), act).map(|_| ())
}

impl World {
    fn bear(&mut self, kind: Kind, noticed: Slowdown) {
        if !noticed.is_bearable() {
            self.fail(format!(
                "{kind:?}: answers take more than twice as long: {noticed:?}"
            ));
        }
    }

    /// Each server gets a client. They gather where nothing has gone wrong, and then there is nobody elsewhere who could notice a fault.
    fn spread_clients(&mut self) {
        for client in &mut self.clients {
            client.server = Some(1 + client.number as u8 % self.settings.servers);
        }
        self.reconnect();
        self.go(Duration::from_secs(1));
        for client in &mut self.clients {
            client.server = None;
        }
    }

    /// Lets a client create so many znodes of a megabyte, one after the other.
    pub(super) fn grow(&mut self, megabytes: usize) {
        for number in 0..megabytes {
            let path = format!("/large-{number}");
            self.ask(0, create(path.clone(), vec![number as u8; ZNODE]));
            self.within(LASTS, "a large znode is created", |world| world.has(&path));
        }
    }

    /// A follower is away while the tree grows, and the other one is gone when it is back. Says how long it takes until there is a quorum.
    pub(super) fn wait_for_latecomer(
        &mut self,
        grow: impl FnOnce(&mut Self),
        bandwidth: u64,
    ) -> Duration {
        self.go(Duration::from_secs(2));
        let [late, gone] = self.followers();
        self.kill(late);
        grow(self);
        self.kill(gone);
        // The leader has to notice, or the latecomer would take the other one's place in its epoch.
        self.go(Duration::from_secs(2));
        self.network.bandwidth = Some(bandwidth);
        self.encoding = ENCODING;
        self.start(late);
        let took = self.learn(late);
        self.network = Network::good();
        self.encoding = Duration::ZERO;
        self.start(gone);
        self.recover();
        took
    }

    /// A follower loses its disk. Says what the clients of the others notice until it serves again, and how long that takes.
    pub(super) fn lose_disk(&mut self, bandwidth: u64) -> (Slowdown, Duration) {
        self.network.bandwidth = Some(bandwidth);
        self.go(Duration::from_secs(4));
        let quiet = self.now;
        self.go(LASTS);
        let before = self.slowest(quiet, 0, 99);
        let ([sid, _], noticed) = (self.followers(), self.now + Duration::from_secs(1));
        self.strike_at(Kind::EmptyDisk, sid, LASTS);
        let took = self.learn(sid);
        self.go(LASTS.saturating_sub(took));
        let after = self.slowest(noticed, sid, 99);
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

    /// Lets time pass until a server serves, and says how long that took. Once it and a leader have found each other, neither gives the other up.
    pub(super) fn learn(&mut self, sid: u8) -> Duration {
        let (since, mut has_joined) = (self.now, false);
        self.within(
            Duration::from_secs(60),
            "a member has learnt the tree",
            |world| {
                let is_joined = world.is_joined(sid);
                if std::mem::replace(&mut has_joined, is_joined) && !is_joined {
                    world.fail(format!("server {sid} is given up while it learns"));
                }
                world.machines[&sid].serves()
            },
        );
        self.now - since
    }

    /// Whether a server follows one that leads, and counts it among those who follow.
    fn is_joined(&self, sid: u8) -> bool {
        let zab = |sid: u8| {
            Some(
                self.machines[&sid]
                    .process
                    .as_ref()?
                    .event_loop
                    .state()
                    .zab(),
            )
        };
        let leader = zab(sid).and_then(|learner| zab(learner.following()?.0));
        matches!(leader.map(|leader| leader.role()), Some(Role::Leading(leader)) if leader.active.contains(ServerId(sid)))
    }
}
