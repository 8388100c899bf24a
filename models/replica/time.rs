//! Real time for the scenarios that check when a client learns that its session is in danger.
//!
//! The servers tick in turn, so their clocks run at the same rate but out of phase. The unit of
//! time is the interval between two of these ticks. The first client behaves like ZooKeeper's
//! libraries: it pings after a third of its timeout without a request, and disconnects after two
//! thirds without a response. A partition is permanent, and the isolated server detects it within
//! one session tick. Elections can take any time.
//!
//! Spec: `spec/19-elections-and-clients.md`.

use crate::Model;
use crate::actions::Action;
use crate::observer::Request;
use crate::state::{Envelope, Event, World};
use crate::step::Step;
use crate::violation::{Violation, WARNED};
use service::replica::Timer;
use service::{ClientOutput, Input};
use types::ServerId;
use znode::TxnBody;

/// The session timeout in these scenarios, in session ticks.
pub const TIMEOUT_TICKS: u8 = 9;

impl Model {
    fn ping_interval(&self) -> u8 {
        self.scenario().servers * TIMEOUT_TICKS / 3
    }

    /// Removes the actions that the assumptions exclude, and adds the next tick or the next ping.
    pub(crate) fn restrict_to_time(&self, world: &World, all: &mut Vec<Action>) {
        // A response between a partition and its detection is beyond any server's control.
        let is_excluded = |it: &Action| matches!(it, Action::Heal | Action::Client(..));
        all.retain(|action| world.isolated.is_none() || !is_excluded(action));
        let time = world.time;
        if let Some((server, _)) = world.status(0).connection
            && time.idle == self.ping_interval()
        {
            return all.push(Action::Client(0, server, Request::Ping));
        }
        let isolated = world.isolated.and_then(|id| world.state(id));
        let is_undetected = isolated.is_some_and(|state| state.service().is_serving());
        if !is_undetected || time.isolated < self.scenario().servers {
            let tick = self.input(ServerId(time.turn + 1), Input::Timeout(Timer::Session));
            all.push(Action::At(tick, None));
        }
    }

    /// Updates the time for a step. If the step commits the expiry of the session, checks that the
    /// server has closed the connection, and that the client's read timeout has ended.
    pub(crate) fn pass_time(&self, world: &mut World, envelope: &Envelope, step: &Step) {
        let (servers, interval) = (self.scenario().servers, self.ping_interval());
        let (is_isolated, time) = (world.isolated.is_some(), &mut world.time);
        match envelope.event {
            Event::Input(Input::Client(..)) => time.idle = 0,
            Event::Input(Input::Timeout(Timer::Session)) => {
                time.turn = (time.turn + 1) % servers;
                time.idle = interval.min(time.idle + 1);
                time.silent = (2 * interval).min(time.silent + 1);
                time.isolated = servers.min(time.isolated + u8::from(is_isolated));
            }
            _ => {}
        }
        let mut outputs = step.effects.to_clients.iter();
        if outputs.any(|(_, output)| *output != ClientOutput::Close) {
            time.silent = 0;
        }
        let mut committed = step.effects.committed.iter();
        if !committed.any(|entry| matches!(entry.txn.body, TxnBody::CloseSession { .. })) {
            return;
        }
        let why = if world.status(0).connection.is_some() {
            "the session of client 1 expires while its connection is open"
        } else if world.time.silent < 2 * interval {
            "the session of client 1 expires less than two thirds of its timeout after a response"
        } else {
            return;
        };
        let (id, why) = (WARNED, why.to_owned());
        self.report(world, &Violation { id, why });
    }
}
