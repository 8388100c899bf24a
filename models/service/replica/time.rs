//! Real time for the scenarios that check when a client learns that its session is in danger.
//!
//! The servers tick in turn, one in each millisecond, so their timers are out of phase. The first
//! client behaves like ZooKeeper's libraries: it pings after a third of its timeout without a
//! request, and disconnects after two thirds without a response. Partitions can end at any time,
//! and need not be detected. Elections can take any time.
//!
//! Spec: `spec/service/leases.md`.

use crate::replica::Model;
use crate::replica::actions::{Action, Network};
use crate::replica::actor::NOW;
use crate::replica::observer::Request;
use crate::replica::state::{Envelope, Event, World};
use crate::replica::step::Step;
use crate::replica::violation::{SURVIVE, Violation, WARNED};
use service::clock::Time;
use service::replica::Timer;
use service::{ClientOutput, Input};
use types::ServerId;
use znode::TxnBody;

/// The session timeout in session ticks. It is the default minimum, which has the least slack.
const TIMEOUT_TICKS: u8 = 4;
/// The number of session ticks after which time stops. Clock readings never repeat, so the search
/// would not end otherwise.
const LAST_TICK: u8 = 9;
/// Faults begin only before this tick. After a later one, no session could expire in time.
const LAST_FAULT_TICK: u8 = 3;

/// Makes a session tick last one millisecond for each server.
pub(crate) fn configure(service: &mut service::Config, zab: &mut zab::Config) {
    let servers = service.members.as_ref().map_or(1, |it| it.servers().len()) as u8;
    service.session_tick *= servers.into();
    service.max_hold *= servers.into();
    zab.peer_timeout *= servers.into();
    service.min_session_timeout_ms = (servers * TIMEOUT_TICKS).into();
    service.max_session_timeout_ms = service.min_session_timeout_ms;
}

impl Model {
    fn timeout_ms(&self) -> u8 {
        self.scenario().servers * TIMEOUT_TICKS
    }

    fn ping_interval_ms(&self) -> u8 {
        self.timeout_ms() / 3
    }

    fn read_timeout_ms(&self) -> u8 {
        (2 * self.timeout_ms()).div_ceil(3)
    }

    /// Removes late faults and needless heartbeats, and adds the next tick or the next ping.
    pub(crate) fn restrict_to_time(&self, world: &World, all: &mut Vec<Action>) {
        let time = world.time;
        let servers = self.scenario().servers;
        // A heartbeat repeats a renewal as a tick does, and each new time would multiply the states.
        let needs_heartbeats = world
            .running()
            .any(|(id, state)| !state.serving() && world.isolated != Some(id));
        all.retain(|action| match *action {
            // The timers of Zab fire only between two rounds of ticks.
            Action::At(it, _)
                if matches!(it.event, Event::Input(Input::Timeout(Timer::Zab(_))))
                    && !time.now.is_multiple_of(servers) =>
            {
                false
            }
            Action::Isolate(_) | Action::At(_, Some(_)) => time.now < servers * LAST_FAULT_TICK,
            Action::At(it, None) if it == self.timeout(it.to, zab::Timer::Heartbeat) => {
                needs_heartbeats && world.isolated != Some(it.to)
            }
            _ => true,
        });
        if let Some((server, _)) = world.status(0).connection
            && time.idle == self.ping_interval_ms()
        {
            all.push(Action::Client(0, server, Request::Ping));
        } else if time.now < servers * LAST_TICK {
            let next = ServerId(u64::from(time.now % servers + 1));
            let tick = self.input(next, Input::Timeout(Timer::Session));
            all.push(Action::At(tick, None));
        }
    }

    /// Updates the time before an event.
    pub(crate) fn pass_time(&self, world: &mut World, envelope: &Envelope) {
        let time = &mut world.time;
        match envelope.event {
            Event::Input(Input::Client(..)) => time.idle = 0,
            Event::Input(Input::Timeout(Timer::Session)) => {
                time.now += 1;
                time.idle = self.ping_interval_ms().min(time.idle + 1);
                time.silent = self.read_timeout_ms().min(time.silent + 1);
                let elapsed_ms = time.now.into();
                for id in self.scenario().ids() {
                    let reading = self.input(id, Input::Clock(Time { elapsed_ms, ..NOW }));
                    self.occur(world, reading, Network::Timely);
                }
            }
            _ => {}
        }
    }

    /// Checks that the connection is closed and the client's read timeout has ended when the
    /// session expires, and that neither occurs without a fault.
    pub(crate) fn check_lease(&self, world: &mut World, step: &Step) {
        let has_timed_out = world.time.silent == self.read_timeout_ms();
        let mut outputs = step.effects.to_clients.iter();
        if outputs.any(|(_, output)| *output != ClientOutput::Close) {
            world.time.silent = 0;
        }
        let mut committed = step.effects.committed.iter();
        let expires = committed.any(|entry| matches!(entry.txn.body, TxnBody::CloseSession { .. }));
        let is_connected = world.status(0).connection.is_some();
        let is_healthy = !world.time.had_partition && self.scenario().unreliable == 0;
        let (id, why) = if is_healthy && (has_timed_out || !is_connected) {
            (SURVIVE, "loses its connection without a fault")
        } else if expires && is_connected {
            (WARNED, "expires while its connection is open")
        } else if expires && world.time.silent < self.read_timeout_ms() {
            (
                WARNED,
                "expires less than two thirds of its timeout after a response",
            )
        } else {
            return;
        };
        let why = format!("the session of client 1 {why}");
        self.report(world, &Violation { id, why });
    }
}
