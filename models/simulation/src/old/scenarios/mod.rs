//! Regression scenarios: scripted sequences of faults that once exposed a bug.
//!
//! A random run rarely produces these sequences, and some scenarios have time limits that hold only
//! without other faults. A scenario checks the observable outcome and not the mechanism that
//! achieves it.
//!
//! Spec: `spec/verification/simulation.md`.

mod bootstrap;
mod catching_up;
mod clients;
mod clocks;
mod directories;
mod health;
mod histories;
mod leaders;
mod membership;
mod slow_learners;
#[cfg(test)]
mod tests;

use super::machine::{Machine, line};
use super::scripts::{ADMINISTERED, of};
use super::{CLIENTS, Failure, Settings, World, simulate};
use crate::promises::client::{Client, Workload};
use keepright_properties::Mutant;
use keepright_wire::jute::{Reconfiguration, Request};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
/// The time limit for an operation that no fault delays.
const SOON: Duration = Duration::from_secs(5);

/// Short ticks, so that sessions expire quickly.
const SHORT_TICKS: Settings = Settings::PLAIN;
/// ZooKeeper's usual tick, with which `syncLimit` is ten seconds.
const USUAL_TICKS: Settings = Settings {
    tick_ms: 2000,
    ..Settings::PLAIN
};
/// The usual tick, with reconfiguration enabled.
const RECONFIGURABLE: Settings = Settings {
    tick_ms: 2000,
    ..ADMINISTERED
};
const LOGS_APART: Settings = Settings {
    logs_apart: true,
    ..SHORT_TICKS
};
const SNAPSHOTS: Settings = Settings {
    snap_count: 1000,
    ..SHORT_TICKS
};
const FREQUENT_SNAPSHOTS: Settings = Settings {
    snap_count: 50,
    ..SHORT_TICKS
};
/// Frequent snapshots and small limits on memory.
const SMALL_LOG: Settings = Settings {
    snap_count: 200,
    retain: Some(2),
    memory_limit: Some(slow_learners::MEMORY_LIMIT),
    ..USUAL_TICKS
};
const WITH_KEY: Settings = Settings {
    has_key: true,
    ..SHORT_TICKS
};

/// A scripted sequence of faults in an ensemble under load.
pub struct Scenario {
    /// The name for `--scenario`.
    pub name: &'static str,
    settings: Settings,
    act: fn(&mut World),
}

const fn scenario(name: &'static str, settings: Settings, act: fn(&mut World)) -> Scenario {
    Scenario {
        name,
        settings,
        act,
    }
}

/// All regression scenarios.
#[rustfmt::skip] // Keep one line per scenario.
pub const SCENARIOS: &[Scenario] = &[
    scenario("ran-standalone", SHORT_TICKS, histories::ran_standalone),
    scenario("ran-standalone-during-election", SHORT_TICKS, histories::ran_standalone_during_election),
    scenario("grown-to-three", SHORT_TICKS, histories::grown_to_three),
    scenario("foreign-joiner", RECONFIGURABLE, histories::foreign_joiner),
    scenario("foreign-joiner-at-restart", RECONFIGURABLE, histories::foreign_joiner_at_restart),
    scenario("rejection-is-forgotten", health::FIVE, histories::rejection_is_forgotten),
    scenario("rejected-voter-is-reset", bootstrap::TWO_VOTERS, histories::rejected_voter_is_reset),
    scenario("wiped-voter", SHORT_TICKS, histories::wiped_voter),
    scenario("stale-and-wiped", RECONFIGURABLE, histories::stale_and_wiped),
    scenario("wiped-founder-joins", RECONFIGURABLE, bootstrap::founder_wiped),
    scenario("wiped-founder-joins-with-key", bootstrap::RECONFIGURABLE_WITH_KEY, bootstrap::founder_wiped),
    scenario("wiped-majority-waits", SHORT_TICKS, bootstrap::majority_wiped_and_moved),
    scenario("wiped-majority-waits-with-key", WITH_KEY, bootstrap::majority_wiped_and_moved),
    scenario("wiped-majority-waits-forever", SHORT_TICKS, bootstrap::majority_wiped_while_survivor_is_down),
    scenario("one-of-two-voters-recovers", bootstrap::TWO_VOTERS, bootstrap::one_of_two_voters_wiped),
    scenario("one-scales-to-three", bootstrap::ONE_SERVER, bootstrap::scaled_from_one_to_three),
    scenario("absent-member-rejoins", bootstrap::SHORT_EPOCHS, bootstrap::many_epochs_missed),
    scenario("log-missing", SHORT_TICKS, directories::log_missing),
    scenario("snapshots-missing", SHORT_TICKS, directories::snapshots_missing),
    scenario("other-log-directory", LOGS_APART, directories::other_log_directory),
    scenario("scrubbed", LOGS_APART, World::corrupt_running_servers),
    scenario("scrubbed-with-snapshots", FREQUENT_SNAPSHOTS, World::corrupt_running_servers),
    scenario("follower-restarted", USUAL_TICKS, catching_up::follower_restarted),
    scenario("follower-far-behind", USUAL_TICKS, catching_up::follower_far_behind),
    scenario("snapshots-during-sync", SNAPSHOTS, catching_up::snapshots_during_sync),
    scenario("link-full", SHORT_TICKS, catching_up::link_full),
    scenario("proposals-lost", USUAL_TICKS, catching_up::proposals_lost),
    scenario("follower-behind", SHORT_TICKS, catching_up::follower_behind),
    scenario("follower-dead", USUAL_TICKS, catching_up::follower_dead),
    scenario("hung-disk-keeps-memory-bounded", SMALL_LOG, slow_learners::hung_disk),
    scenario("one-snapshot-is-enough", SMALL_LOG, slow_learners::one_snapshot),
    scenario("slow-clock", USUAL_TICKS, clocks::slow_clock),
    scenario("fast-clock", USUAL_TICKS, clocks::fast_clock),
    scenario("earlier-clock", USUAL_TICKS, clocks::earlier_clock),
    scenario("ttl-over-restarts", USUAL_TICKS, clocks::ttl_over_restarts),
    scenario("same-start-time", USUAL_TICKS, clocks::same_start_time),
    scenario("container-flags", SHORT_TICKS, clients::container_flags),
    scenario("container-at-restart", SHORT_TICKS, clients::container_at_restart),
    scenario("longer-session", SHORT_TICKS, clients::longer_session),
    scenario("negative-zxid", USUAL_TICKS, clients::negative_zxid),
    scenario("unread-responses", USUAL_TICKS, clients::unread_responses),
    scenario("responses-grow", USUAL_TICKS, clients::responses_grow),
    scenario("leader-killed", USUAL_TICKS, leaders::killed),
    scenario("leader-killed-and-back", USUAL_TICKS, leaders::killed_and_back),
    scenario("leader-stopped-and-back", USUAL_TICKS, leaders::stopped_and_back),
    scenario("leader-hangs", USUAL_TICKS, leaders::hangs),
    scenario("leader-cannot-receive", USUAL_TICKS, leaders::cannot_receive),
    scenario("leader-cannot-send", USUAL_TICKS, leaders::cannot_send),
    scenario("follower-cannot-send", USUAL_TICKS, leaders::follower_cannot_send),
    scenario("rolling-restart", USUAL_TICKS, leaders::rolling_restart),
    scenario("leader-removed", RECONFIGURABLE, leaders::removed),
    scenario("leader-demoted", RECONFIGURABLE, leaders::demoted),
    scenario("leader-unknown", RECONFIGURABLE, leaders::unknown),
    scenario("joiner-outlives-the-leader", RECONFIGURABLE, membership::joiner_outlives_the_leader),
    scenario("leader-removal-acknowledged", RECONFIGURABLE, membership::removal_of_the_leader_is_acknowledged),
    scenario("hung-voter-not-relied-on", RECONFIGURABLE, membership::hung_voter_is_not_relied_on),
    scenario("old-voters-stopped", RECONFIGURABLE, membership::old_voters_stopped),
    scenario("ready-voter-counts", USUAL_TICKS, membership::ready_voter_counts),
    scenario("old-copy-and-removed-server", RECONFIGURABLE, membership::old_copy_and_removed_server),
    scenario("forged-datagram", WITH_KEY, leaders::forged_datagram),
    scenario("hung-disk-loses-the-election", USUAL_TICKS, health::hung_disk_loses_the_election),
    scenario("hung-leader-is-replaced", USUAL_TICKS, health::hung_leader_is_replaced),
    scenario("first-save-hangs", USUAL_TICKS, health::first_save_hangs),
    scenario("two-of-five-disks-hang", health::FIVE, health::two_of_five_disks_hang),
    scenario("slow-disk-loses-the-election", USUAL_TICKS, health::slow_disk_loses_the_election),
    scenario("all-disks-slow", USUAL_TICKS, health::all_disks_slow),
    scenario("leader-cannot-commit", USUAL_TICKS, health::leader_cannot_commit),
    scenario("successor-hangs", RECONFIGURABLE, health::successor_hangs),
    scenario("third-server-is-admitted", USUAL_TICKS, health::third_server_is_admitted),
];

impl Scenario {
    /// Runs the scenario while clients write, and then applies the final checks of every run.
    ///
    /// # Errors
    /// Fails if a check of the scenario or of the simulation fails.
    pub fn run(&self, seed: u64, variant: Mutant) -> Result<(), Failure> {
        let act = |world: &mut World| {
            for client in &mut world.clients {
                client.workload = Workload::Writes;
            }
            world.advance(2 * SECOND);
            (self.act)(world);
            if world.failure.is_some() {
                return;
            }
            world.heal();
            for client in &mut world.clients {
                (client.server, client.workload) = (None, Workload::Pings);
            }
            world.start_all();
            world.recover();
            world.finish();
        };
        let settings = Settings {
            variant,
            ..self.settings.clone()
        };
        simulate(seed, &of(settings), act).map(|_| ())
    }
}

impl World {
    /// Advances time in steps of one millisecond until `condition` holds. Fails the run after
    /// `limit`.
    pub(super) fn within(
        &mut self,
        limit: Duration,
        what: &str,
        mut condition: impl FnMut(&mut Self) -> bool,
    ) {
        let since = self.now;
        while self.failure.is_none() && !condition(self) {
            if self.now - since >= limit {
                return self.fail(format!("timed out after {limit:?} waiting until {what}"));
            }
            self.advance(Duration::from_millis(1));
        }
    }

    /// Waits for a serving leader and returns its id.
    fn leader(&mut self) -> u8 {
        let leads = |machine: &Machine| machine.leads() && machine.serves();
        self.within(SOON, "a server leads", |world| {
            world.machines.values().any(leads)
        });
        let leader = self.machines.values().find(|machine| leads(machine));
        leader.map_or(1, |machine| machine.sid)
    }

    /// Returns the two servers among 1 to 3 that are not the leader.
    pub(super) fn followers(&mut self) -> [u8; 2] {
        match self.leader() {
            1 => [2, 3],
            2 => [1, 3],
            _ => [1, 2],
        }
    }

    /// Returns whether a znode exists in the committed tree.
    pub(super) fn has(&self, path: &str) -> bool {
        let tree = self.oracle.tree(self.oracle.last());
        tree.is_some_and(|tree| tree.contains(path))
    }

    /// Adds a request to a client's plan.
    pub(super) fn ask(&mut self, client: usize, request: Request) {
        self.clients[client].plan.push_back(request);
    }

    /// Gives all clients a workload, and reconnects them to `server` or to random servers.
    fn direct_clients(&mut self, workload: Workload, server: Option<u8>) {
        for client in &mut self.clients {
            (client.workload, client.server) = (workload, server);
        }
        self.reconnect();
        self.advance(SECOND);
    }

    /// Closes all client connections.
    pub(super) fn reconnect(&mut self) {
        for sid in self.sids() {
            self.break_connections(sid);
        }
        self.clients.iter_mut().for_each(Client::lose_connection);
    }

    /// Waits until every client has completed ten more requests.
    fn await_responses(&mut self, what: &str) {
        let before: Vec<u64> = self.clients.iter().map(|client| client.completed).collect();
        self.within(6 * SOON, what, |world| {
            let mut clients = world.clients.iter().zip(&before);
            clients.all(|(client, before)| client.completed >= before + 10)
        });
    }

    fn stop_all(&mut self) {
        for sid in self.sids() {
            self.stop(sid);
        }
    }

    fn start_all(&mut self) {
        for sid in self.sids() {
            self.start(sid);
        }
    }

    /// Requests a reconfiguration through the administrator client, and waits until it is active.
    fn reconfigure(&mut self, joining: String, leaving: String) {
        let before = self.members();
        let members = String::new();
        let version = -1;
        self.ask(
            CLIENTS,
            Request::Reconfig(Reconfiguration {
                joining,
                leaving,
                members,
                version,
            }),
        );
        self.within(SOON, "the members are replaced", |world| {
            world.members().servers() != before.servers() && world.oracle.is_membership_active()
        });
    }

    /// Starts a new server, adds it as a voter, and returns its id.
    fn add_member(&mut self) -> u8 {
        let sid = self.machines.len() as u8 + 1;
        self.install(sid, &self.members(), &line(sid, false));
        self.advance(2 * SECOND);
        self.reconfigure(line(sid, false), String::new());
        sid
    }
}
