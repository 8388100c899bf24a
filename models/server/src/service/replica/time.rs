//! Real time for the scenarios that check when a client learns that its session is in danger.
//!
//! The servers tick in turn, one in each millisecond, so their timers are out of phase. The first
//! client behaves like ZooKeeper's libraries: it pings after a third of its timeout without a
//! request, and disconnects after two thirds without a response. Partitions can end at any time,
//! and need not be detected. Elections can take any time.
//!
//! Spec: `spec/service/leases.md`.

use crate::service::server::Effects;
use crate::service::state::World;
use crate::service::steps::Input;
use crate::service::successors::cost;
use crate::service::{Action, Model};
use keepright_service::ClientOutput;
use keepright_service::replica::Timer;
use keepright_types::ServerId;
use keepright_wire::znode::TxnBody;

/// The session timeout in session ticks. It is the default minimum, which has the least slack.
const TIMEOUT_TICKS: u8 = 4;
/// The number of session ticks after which time stops. Clock readings never repeat, so the search
/// would not end otherwise.
const LAST_TICK: u8 = 9;
/// Faults begin only before this tick. After a later one, no session could expire in time.
const LAST_FAULT_TICK: u8 = 3;

/// Makes a session tick last one millisecond for each server.
pub(crate) fn configure(service: &mut keepright_service::Config, zab: &mut keepright_zab::Config) {
    let servers = service.members.as_ref().map_or(1, |it| it.servers().len()) as u8;
    service.session_tick *= servers.into();
    service.max_hold *= servers.into();
    zab.peer_timeout *= servers.into();
    service.min_session_timeout_ms = (servers * TIMEOUT_TICKS).into();
    service.max_session_timeout_ms = service.min_session_timeout_ms;
}

impl Model {
    fn timeout_ms(&self) -> u8 {
        self.bounds.servers * TIMEOUT_TICKS
    }

    fn ping_interval_ms(&self) -> u8 {
        self.timeout_ms() / 3
    }

    fn read_timeout_ms(&self) -> u8 {
        (2 * self.timeout_ms()).div_ceil(3)
    }

    /// Removes late faults and needless heartbeats, and adds the next tick or the next ping.
    pub(crate) fn restrict_to_time(&self, world: &World, all: &mut Vec<Action>) {
        let time = world.clock.time;
        let servers = self.bounds.servers;
        // A heartbeat repeats a renewal as a tick does, and each new time would add states.
        let needs_heartbeats = world
            .replicas()
            .any(|(id, state)| !state.serving() && world.isolated != Some(id));
        all.retain(|action| match *action {
            // The timers of Zab fire only between two rounds of ticks.
            Action::Local(_, Input::Timeout(Timer::Zab(_)), _)
                if !time.now.is_multiple_of(servers) =>
            {
                false
            }
            action if cost(world, action).is_some() => time.now < servers * LAST_FAULT_TICK,
            Action::Local(id, Input::Timeout(Timer::Zab(keepright_zab::Timer::Heartbeat)), _) => {
                needs_heartbeats && world.isolated != Some(id)
            }
            _ => true,
        });
        if let Some(connection) = &world.clients[0].connection
            && time.idle == self.ping_interval_ms()
        {
            all.push(Action::Ping {
                client: 0,
                server: connection.server,
            });
        } else if time.now < servers * LAST_TICK {
            let next = ServerId(u64::from(time.now % servers + 1));
            all.push(Action::Tick(next));
        }
    }

    /// Advances all clocks by one millisecond, and passes a session tick to `server`.
    pub(crate) fn pass_time(&self, world: &mut World, server: ServerId) {
        self.change_clock(world, &|clock| {
            let time = &mut clock.time;
            time.now += 1;
            time.idle = self.ping_interval_ms().min(time.idle + 1);
            time.silent = self.read_timeout_ms().min(time.silent + 1);
        });
        for id in world.ids() {
            self.input(world, id, Input::Clock(world.clock.time.now.into()));
        }
        self.input(world, server, Input::Timeout(Timer::Session));
    }

    /// Checks that the connection is closed and the client's read timeout has ended when the
    /// session expires, and that neither occurs without a fault.
    pub(crate) fn check_lease(&self, world: &mut World, input: Input, effects: &Effects) {
        if matches!(input, Input::Runtime(it) if matches!(*it, keepright_service::Input::Client(..)))
        {
            self.change_clock(world, &|clock| clock.time.idle = 0);
        }
        let has_timed_out = world.clock.time.silent == self.read_timeout_ms();
        let mut outputs = effects.to_clients.iter();
        if outputs.any(|(_, output)| **output != ClientOutput::Close) {
            self.change_clock(world, &|clock| clock.time.silent = 0);
        }
        let mut committed = effects.committed.iter();
        let expires = committed.any(|entry| matches!(entry.txn.body, TxnBody::CloseSession { .. }));
        let is_connected = world.clients[0].connection.is_some();
        let is_healthy = !world.clock.time.had_partition && world.scenario.unreliable == 0;
        let (id, why) = if is_healthy && (has_timed_out || !is_connected) {
            (
                "connection_stays_open",
                "loses its connection without a fault",
            )
        } else if expires && is_connected {
            (
                "client_warned_before_expiry",
                "expires while its connection is open",
            )
        } else if expires && world.clock.time.silent < self.read_timeout_ms() {
            (
                "client_warned_before_expiry",
                "expires less than two thirds of its timeout after a response",
            )
        } else {
            return;
        };
        let why = format!("the session of client 1 {why}");
        self.violate(world, id, why);
    }
}
