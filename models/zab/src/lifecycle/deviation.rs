//! The ways to deviate from the fair schedule.
//!
//! A deviation occurs just before a visible step. It affects the server that takes the step, or the
//! message or the save that causes it.

use super::model::Lifecycle;
use super::schedule::{DETECTION, Next, OUTAGE};
use super::server::Input;
use super::world::{Event, Millis, World};
use keepright_properties::prelude::*;
use keepright_properties::{CrashOutcome, Writes};
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, ServerId};
use keepright_zab::{DiskState, Message, Timer, Zab};
use std::sync::Arc;

/// The delay of a message or a save. The messages of the next heartbeat overtake it.
const DELAY: Millis = 200;

/// The time for which a disk hangs. Its server reports that, and a leader may hand over.
const HANG: Millis = 2_000;

/// A departure from the fair schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deviation {
    LoseMessage,
    DelayMessage,
    /// The link of the message fails for [`OUTAGE`].
    CutLink,
    /// A copy of the earlier message with this index arrives, however old it is.
    Duplicate(usize),
    DelaySave,
    HangDisk,
    /// A timer fires before it is due.
    Timeout(Timer),
    /// The server crashes, and restarts after `downtime`.
    Crash {
        left: CrashOutcome,
        downtime: Millis,
    },
    /// The server crashes, and restarts with an empty disk.
    Wipe,
}

impl Lifecycle {
    /// Returns the deviations that are possible before the `next` step.
    pub(super) fn deviations(&self, world: &World, next: &Next) -> Vec<Deviation> {
        if world.deviations == 0 {
            return Vec::new();
        }
        let id = next.server;
        let member = world.member(id);
        let mut all = match &next.input {
            Input::Deliver(_) => vec![Deviation::LoseMessage, Deviation::DelayMessage],
            Input::Flush => vec![Deviation::DelaySave, Deviation::HangDisk],
            _ => Vec::new(),
        };
        if world.state(id).is_none() || is_minor(world, next) {
            return all;
        }
        if matches!(next.input, Input::Deliver(_)) {
            all.push(Deviation::CutLink);
        }
        for left in member.host.process.crash_outcomes(self.actor(id).mutant()) {
            all.extend([0, OUTAGE].map(|downtime| Deviation::Crash { left, downtime }));
        }
        all.extend(may_wipe(self.actor(id), world, id).then_some(Deviation::Wipe));
        // An input without any effect would only use up a deviation.
        let has_effect = |input: Input| {
            let transition = self.transition(world, id, &input);
            transition.is_visible || !transition.sent.is_empty()
        };
        let timers = member.timers.iter().map(|(timer, _)| *timer);
        let timers = timers.filter(|timer| has_effect(Input::Timeout(*timer)));
        all.extend(timers.map(Deviation::Timeout));
        let earlier = member.earlier.iter().enumerate();
        let earlier = earlier.filter(|(_, it)| has_effect(Input::Deliver((*it).clone())));
        all.extend(earlier.map(|(index, _)| Deviation::Duplicate(index)));
        all
    }

    /// Takes a deviation before the `next` step.
    pub(super) fn deviate(&self, world: &mut World, next: &Next, deviation: Deviation) {
        let server = next.server;
        let input = deviation.input(world, server);
        world.deviations -= 1;
        if world.deviations == 0 {
            let none = Arc::default();
            let members = world.members.iter_mut();
            members.for_each(|it| it.earlier = Arc::clone(&none));
        }
        world.settled = None;
        world.last_fault = world.now;
        if let Some(input) = input {
            let transition = self.transition(world, server, &input);
            let step = Next {
                server,
                input,
                transition,
            };
            self.apply(world, &step);
        }
        match (deviation, &next.input) {
            (Deviation::LoseMessage, _) => _ = world.ready.pop_front(),
            (Deviation::DelayMessage, _) => {
                let delivery = world.ready.pop_front().expect("the message is next");
                world.after(DELAY, delivery);
            }
            (Deviation::CutLink, Input::Deliver(envelope)) => {
                world.member_mut(server).interrupted.insert(envelope.src);
                world.member_mut(envelope.src).interrupted.insert(server);
                world.detect_after(DETECTION);
                world.after(OUTAGE, Event::Reconnect(server, envelope.src));
            }
            (Deviation::DelaySave, _) => {
                world.member_mut(server).hangs = true;
                world.after(DELAY, Event::Resume(server));
            }
            (Deviation::HangDisk, _) => {
                world.member_mut(server).hangs = true;
                world.after(HANG, Event::Resume(server));
            }
            (Deviation::Crash { downtime, .. }, _) => restart(world, server, downtime),
            (Deviation::Wipe, _) => restart(world, server, OUTAGE),
            (Deviation::CutLink | Deviation::Duplicate(_) | Deviation::Timeout(_), _) => {}
        }
        self.run_invisible(world);
    }
}

impl Deviation {
    /// Returns the additional input of the server `id`, if the deviation has one.
    pub fn input(self, world: &World, id: ServerId) -> Option<Input> {
        match self {
            Self::Duplicate(index) => Some(Input::Deliver(world.member(id).earlier[index].clone())),
            Self::Timeout(timer) => Some(Input::Timeout(timer)),
            Self::Crash { left, .. } => Some(Input::Crash(left)),
            Self::Wipe => Some(Input::Wipe),
            Self::LoseMessage
            | Self::DelayMessage
            | Self::CutLink
            | Self::DelaySave
            | Self::HangDisk => None,
        }
    }

    /// Describes the deviation before the `next` step.
    pub fn describe(self, world: &World, next: &Next) -> String {
        let id = next.server;
        let subject = match &next.input {
            Input::Deliver(envelope) => {
                format!(
                    "{} from server {} to server {id}",
                    envelope.message, envelope.src
                )
            }
            _ => format!("the disk of server {id}"),
        };
        let input = self.input(world, id).map(|it| it.describe(id));
        let input = input.unwrap_or_default();
        match self {
            Self::LoseMessage => format!("{subject} is lost"),
            Self::DelayMessage => format!("{subject} is delayed by {DELAY} ms"),
            Self::CutLink => format!("{subject} is lost, and its link fails for {OUTAGE} ms"),
            Self::Duplicate(_) => format!("{input}, which is a copy of an earlier message"),
            Self::DelaySave => format!("{subject} completes no save for {DELAY} ms"),
            Self::HangDisk => format!("{subject} completes no save for {HANG} ms"),
            Self::Timeout(_) => format!("{input} early"),
            Self::Crash { downtime, .. } => format!("{input}; it is down for {downtime} ms"),
            Self::Wipe => input,
        }
    }
}

/// Returns whether a step only exchanges statuses or counts time, and keeps the server's role and
/// data. Such steps are the majority. Before them, the search only loses or delays their message.
fn is_minor(world: &World, next: &Next) -> bool {
    let after = &next.transition.after.process;
    let states = world.state(next.server).zip(after.state.as_ref());
    let is_status = |message: &Message<_>| matches!(message, Message::Status(_));
    let is_routine = match &next.input {
        Input::Deliver(envelope) => is_status(&envelope.message),
        Input::Timeout(_) | Input::Network { .. } => true,
        _ => false,
    };
    is_routine
        && states.is_some_and(|(old, new)| {
            let role = |it: &keepright_zab::State<_>| (it.leader(next.server), it.epoch());
            role(old) == role(new) && old.storage == new.storage
        })
}

/// Returns whether the disk of `id` may be replaced. Zab tolerates that only while other
/// voters have intact disks, and it makes progress only while they are available.
fn may_wipe(zab: &Zab<Writes>, world: &World, id: ServerId) -> bool {
    let voters = world
        .process(id)
        .disk
        .history
        .voter_config(&zab.config.membership);
    let is_only_copy = voters.now.is_quorum(&ServerSet::of(id));
    let is_fault = |event: &Event| matches!(event, Event::Input(_, Input::Crash(_) | Input::Wipe));
    let mut events = world.ready.iter().chain(world.later.iter().map(|it| &it.1));
    !events.any(is_fault)
        && !is_only_copy
        && world.ids().all(|other| {
            let member = world.member(other);
            let disk = &member.host.process.disk;
            let is_intact = disk.disk_state == DiskState::Intact && disk.current_epoch > Epoch(0);
            let is_available =
                world.state(other).is_some() && member.cut.is_empty() && !member.hangs;
            is_available && (is_intact || other == id)
        })
}

fn restart(world: &mut World, id: ServerId, downtime: Millis) {
    match downtime {
        0 => world.ready.push_back(Event::Start(id)),
        _ => world.after(downtime, Event::Start(id)),
    }
}
