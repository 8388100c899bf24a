//! Incidents: things that have once done harm, each told step by step, with a limit for what it may cost.
//!
//! Spec: `spec/11-simulation.md`, "Past faults". They take steps that a drawn run hardly ever takes in this order, or are judged by a time that holds only
//! where nothing else goes wrong. What this must never do: look at how a server avoids the harm; only whether it does.

mod catching_up;
mod clients;
mod clocks;
mod directories;
mod histories;
mod leaders;

use super::client::{Client, Habit};
use super::machine::{Machine, line};
use super::trials::{ADMINISTERED, of};
use super::{CLIENTS, Failure, Settings, World, judge};
use jute::{Reconfiguration, Request};
use std::time::Duration;
use zab::Mutant;

const SECOND: Duration = Duration::from_secs(1);
/// Within so long comes about what nothing hinders.
const SOON: Duration = Duration::from_secs(5);

/// Short ticks: sessions end soon.
const BRISK: Settings = Settings::PLAIN;
/// ZooKeeper's usual tick: what waits for syncLimit takes ten seconds.
const USUAL: Settings = Settings {
    tick_ms: 2000,
    ..Settings::PLAIN
};
/// The same where members may be replaced.
const CHANGING: Settings = Settings {
    tick_ms: 2000,
    ..ADMINISTERED
};
const LOGS_APART: Settings = Settings {
    logs_apart: true,
    ..BRISK
};
const SNAPSHOTS: Settings = Settings {
    snap_count: 1000,
    ..BRISK
};
const ENCRYPTED: Settings = Settings {
    encrypts: true,
    ..BRISK
};

/// Something that happens to an ensemble at work.
pub struct Incident {
    /// What `--incident` calls it.
    pub name: &'static str,
    settings: Settings,
    act: fn(&mut World),
}

const fn incident(name: &'static str, settings: Settings, act: fn(&mut World)) -> Incident {
    Incident {
        name,
        settings,
        act,
    }
}

/// Every incident.
#[rustfmt::skip] // A line for each.
pub const INCIDENTS: &[Incident] = &[
    incident("stood-alone", BRISK, histories::stood_alone),
    incident("stood-alone-during-election", BRISK, histories::stood_alone_during_election),
    incident("grown-to-three", BRISK, histories::grown_to_three),
    incident("foreign-joiner", CHANGING, histories::foreign_joiner),
    incident("foreign-joiner-at-restart", CHANGING, histories::foreign_joiner_at_restart),
    incident("emptied-voter", BRISK, histories::emptied_voter),
    incident("stale-and-emptied", CHANGING, histories::stale_and_emptied),
    incident("log-missing", BRISK, directories::log_missing),
    incident("snapshots-missing", BRISK, directories::snapshots_missing),
    incident("other-log-directory", LOGS_APART, directories::other_log_directory),
    incident("follower-restarted", USUAL, catching_up::follower_restarted),
    incident("follower-far-behind", USUAL, catching_up::follower_far_behind),
    incident("snapshots-while-learning", SNAPSHOTS, catching_up::snapshots_while_learning),
    incident("link-full", BRISK, catching_up::link_full),
    incident("proposals-lost", USUAL, catching_up::proposals_lost),
    incident("follower-behind", BRISK, catching_up::follower_behind),
    incident("follower-dead", USUAL, catching_up::follower_dead),
    incident("slow-clock", USUAL, clocks::slow_clock),
    incident("fast-clock", USUAL, clocks::fast_clock),
    incident("earlier-clock", USUAL, clocks::earlier_clock),
    incident("same-start-time", USUAL, clocks::same_start_time),
    incident("container-flags", BRISK, clients::container_flags),
    incident("container-at-restart", BRISK, clients::container_at_restart),
    incident("longer-session", BRISK, clients::longer_session),
    incident("negative-zxid", USUAL, clients::negative_zxid),
    incident("unread-answers", USUAL, clients::unread_answers),
    incident("leader-killed", USUAL, leaders::killed),
    incident("leader-killed-and-back", USUAL, leaders::killed_and_back),
    incident("leader-stopped-and-back", USUAL, leaders::stopped_and_back),
    incident("leader-hangs", USUAL, leaders::hangs),
    incident("leader-deaf", USUAL, leaders::deaf),
    incident("leader-unheard", USUAL, leaders::unheard),
    incident("follower-unheard", USUAL, leaders::follower_unheard),
    incident("rolling-restart", USUAL, leaders::rolling_restart),
    incident("leader-removed", CHANGING, leaders::removed),
    incident("leader-demoted", CHANGING, leaders::demoted),
    incident("leader-unknown", CHANGING, leaders::unknown),
    incident("leader-deceived", ENCRYPTED, leaders::deceived),
];

impl Incident {
    /// Lets it happen while clients write. Afterwards the ensemble is judged as at the end of any run.
    ///
    /// # Errors
    /// If it does harm.
    pub fn run(&self, seed: u64, variant: Mutant) -> Result<(), Failure> {
        let act = |world: &mut World| {
            for client in &mut world.clients {
                client.habit = Habit::Writes;
            }
            world.go(2 * SECOND);
            (self.act)(world);
            if world.failure.is_some() {
                return;
            }
            world.heal();
            for client in &mut world.clients {
                (client.server, client.habit) = (None, Habit::Pings);
            }
            world.start_all();
            world.recover();
            world.finish();
        };
        let settings = Settings {
            variant,
            ..self.settings.clone()
        };
        judge(seed, &of(settings), act).map(|_| ())
    }
}

impl World {
    /// Lets time pass until something has come about, which it must within a limit. It is looked at every millisecond.
    pub(super) fn within(
        &mut self,
        limit: Duration,
        what: &str,
        mut has_come: impl FnMut(&mut Self) -> bool,
    ) {
        let since = self.now;
        while self.failure.is_none() && !has_come(self) {
            if self.now - since >= limit {
                return self.fail(format!("after {limit:?} it is not so that {what}"));
            }
            self.go(Duration::from_millis(1));
        }
    }

    /// The server that leads.
    fn leader(&mut self) -> u8 {
        let leads = |machine: &Machine| machine.leads() && machine.serves();
        self.within(SOON, "a server leads", |world| {
            world.machines.values().any(leads)
        });
        let leader = self.machines.values().find(|machine| leads(machine));
        leader.map_or(1, |machine| machine.sid)
    }

    /// The two others of the first three.
    pub(super) fn followers(&mut self) -> [u8; 2] {
        match self.leader() {
            1 => [2, 3],
            2 => [1, 3],
            _ => [1, 2],
        }
    }

    /// Whether a znode is there by what is committed.
    pub(super) fn has(&self, path: &str) -> bool {
        let tree = self.chronicle.tree(self.chronicle.last());
        tree.is_some_and(|tree| tree.contains(path))
    }

    /// A client asks for this next.
    pub(super) fn ask(&mut self, client: usize, request: Request) {
        self.clients[client].plan.push_back(request);
    }

    /// From now on all clients have this habit, and know one server alone, or all.
    fn direct_clients(&mut self, habit: Habit, server: Option<u8>) {
        for client in &mut self.clients {
            (client.habit, client.server) = (habit, server);
        }
        self.reconnect();
        self.go(SECOND);
    }

    /// All clients close their connections.
    pub(super) fn reconnect(&mut self) {
        for sid in self.sids() {
            self.break_connections(sid);
        }
        self.clients.iter_mut().for_each(Client::lose_connection);
    }

    /// Waits until every client is answered some more.
    fn await_answers(&mut self, what: &str) {
        let before: Vec<u64> = self.clients.iter().map(|client| client.answered).collect();
        self.within(6 * SOON, what, |world| {
            let mut clients = world.clients.iter().zip(&before);
            clients.all(|(client, before)| client.answered >= before + 10)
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

    /// The administrator asks for other members, and they come into force.
    fn reconfigure(&mut self, joining: String, leaving: String) {
        let before = self.members();
        let (members, version) = (String::new(), -1);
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
            world.members().servers() != before.servers() && world.chronicle.is_in_force()
        });
    }

    /// A new server starts, and is made a member.
    fn add_member(&mut self) -> u8 {
        let sid = self.machines.len() as u8 + 1;
        self.install(sid, &self.members(), &line(sid, false));
        self.go(2 * SECOND);
        self.reconfigure(line(sid, false), String::new());
        sid
    }
}
