//! The ways to deviate from the fair schedule.
//!
//! A deviation occurs just before a visible step. It affects the server that takes the step, or the
//! message or the save that causes it.

use super::model::Lifecycle;
use super::schedule::{DETECTION, Next, OUTAGE};
use super::server::{Input, Part};
use super::world::{Event, File, Millis, World};
use keepright_properties::prelude::*;
use keepright_properties::{CrashOutcome, Writes};
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, ServerId};
use keepright_zab::{DiskState, Message, Timer, Zab};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The delay of a message or a save. The messages of the next heartbeat overtake it.
const DELAY: Millis = 200;

/// The time for which a disk hangs. Its server reports that, and a leader may hand over.
const HANG: Millis = 2_000;

/// The time for which a server runs with a wrong file. It exceeds the waits before a first vote.
const MISTAKE: Millis = 4_000;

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
    /// The server crashes, and restarts only when the others have reached the goal without it.
    Fail,
    /// The server takes a snapshot.
    Snapshot,
    /// The server crashes, and restarts with an empty disk.
    Wipe,
    /// The server crashes, and cannot read this part of its history when it restarts.
    Corrupt(Part),
    /// The server crashes, and restarts with a copy of the directory of this server.
    Copy(ServerId),
    /// The server runs with a copy of the directory of this server, and gets its own directory back
    /// after [`MISTAKE`].
    Borrow(ServerId),
    /// The server restarts with this file, and the operator corrects it after [`MISTAKE`].
    Mistake(File),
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
        let is_turning_point = is_turning_point(world, next);
        if is_turning_point && !world.is_foreign(id) && !world.has_had_mistake {
            all.extend(self.mistakes(world, id).map(Deviation::Mistake));
        }
        if is_minor(world, next) {
            return all;
        }
        all.extend(self.disk_faults(world, id, is_turning_point));
        if world.state(id).is_none() {
            return all;
        }
        if matches!(next.input, Input::Deliver(_)) {
            all.push(Deviation::CutLink);
        }
        for left in member
            .host
            .process
            .crash_outcomes(self.actor(world, id).mutant())
        {
            all.extend([0, OUTAGE].map(|downtime| Deviation::Crash { left, downtime }));
        }
        all.extend(self.is_dispensable(world, id).then_some(Deviation::Fail));
        // An input without any effect would only use up a deviation.
        let has_effect = |input: Input| {
            let transition = self.transition(world, id, &input);
            transition.is_visible || !transition.sent.is_empty()
        };
        all.extend(has_effect(Input::Snapshot).then_some(Deviation::Snapshot));
        let timers = member.timers.iter().map(|(timer, _)| *timer);
        let timers = timers.filter(|timer| has_effect(Input::Timeout(*timer)));
        all.extend(timers.map(Deviation::Timeout));
        let earlier = member.earlier.iter().enumerate();
        let earlier = earlier.filter(|(_, it)| has_effect(Input::Deliver((*it).clone())));
        all.extend(earlier.map(|(index, _)| Deviation::Duplicate(index)));
        all
    }

    /// Returns the ways in which the server `id` can lose its disk, or a part of it.
    fn disk_faults(&self, world: &World, id: ServerId, is_turning_point: bool) -> Vec<Deviation> {
        if world.has_had_mistake {
            return Vec::new();
        }
        // No protocol can detect a copy of a directory that has never been used with keepright.
        let has_joined = |other: &ServerId| world.process(*other).disk.has_membership();
        let others = world.ids().filter(|other| is_turning_point && *other != id);
        let others = others.filter(has_joined);
        if is_only_copy(self.actor(world, id), world, id) {
            let has_data = |other: &ServerId| world.process(*other).disk.has_data();
            let others = others.filter(|it| world.state(id).is_some() && has_data(it));
            return others.map(Deviation::Borrow).collect();
        }
        if !are_others_healthy(world, id) {
            return Vec::new();
        }
        // A record that is not committed yet exists only between two turning points.
        let is_unfinished = world
            .state(id)
            .is_some_and(|it| it.committed() < it.durable.last_zxid);
        let parts = [(Part::LastRecord, is_unfinished), (Part::Scattered, false)].into_iter();
        let parts = parts.filter(|it| it.1 || is_turning_point).map(|it| it.0);
        let parts = parts.filter(|it| it.lost_from(&world.process(id).disk).is_some());
        let faults = parts.map(Deviation::Corrupt).chain([Deviation::Wipe]);
        faults.chain(others.map(Deviation::Copy)).collect()
    }

    /// Returns whether the other servers must reach the goal of the stage without the server `id`.
    fn is_dispensable(&self, world: &World, id: ServerId) -> bool {
        let others = ServerSet::from_iter(world.ids().filter(|it| *it != id));
        let suffice = |other| {
            let zab = self.actor(world, other);
            let voters = world
                .process(other)
                .disk
                .voter_config(&zab.config.membership);
            voters.is_quorum(&others)
        };
        let declines = |it: &Event| matches!(it, Event::Input(_, Input::Decline(true)));
        let requests = &world.requests;
        are_others_healthy(world, id)
            && !world.has_had_mistake
            && others.iter().all(suffice)
            && requests.voters.is_none()
            && requests.leaders.is_none()
            && !world.ready.iter().any(declines)
            && world.running().all(|(_, it)| !it.service_declines)
            && world.members.iter().all(|it| !it.loses_data)
    }

    /// Returns the wrong files that the server `id` can get: one without server lines, one with only
    /// its own line, and those with a missing or an extra line.
    fn mistakes(&self, world: &World, id: ServerId) -> impl Iterator<Item = File> + use<> {
        let member = world.member(id);
        let voters = member.file.voters();
        let own = ServerSet::of(id);
        let others = voters.difference(&own);
        let lacking = others
            .iter()
            .map(|it| voters.difference(&ServerSet::of(it)));
        let extra = voters.union(&ServerSet::of(ServerId(u64::from(self.size()) + 1)));
        let mut all = BTreeSet::from_iter(lacking.chain([own, extra]).map(File::listing));
        all.insert(File::STANDALONE);
        // No protocol can keep an empty server that knows no peer from starting its own ensemble.
        let is_alone = others.is_empty() && self.bounds.observers == 0;
        let disk = &member.host.process.disk;
        let is_imported = disk.current_epoch > Epoch(0) && disk.lineage.last().is_none();
        let is_protected = disk.has_membership() || is_imported || is_alone;
        all.retain(|file| {
            let has_peers = file.voters().iter().any(|it| it != id);
            *file != member.file && member.mistake.is_none() && (is_protected || has_peers)
        });
        all.into_iter()
    }

    /// Takes a deviation before the `next` step.
    pub(super) fn deviate(&self, world: &mut World, next: &Next, deviation: Deviation) {
        let server = next.server;
        let input = deviation.input(world, server);
        let original = world.member(server).host.clone();
        world.deviations -= 1;
        if world.deviations == 0 {
            let none = Arc::default();
            let members = world.members.iter_mut();
            members.for_each(|it| it.earlier = Arc::clone(&none));
        }
        world.has_had_mistake |= deviation.is_mistake();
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
            (Deviation::Crash { downtime, .. }, _) => {
                world.schedule(downtime, Event::Start(server))
            }
            (Deviation::Fail, _) => world.absent = Some(server),
            (Deviation::Wipe | Deviation::Corrupt(_) | Deviation::Copy(_), _) => {
                world.after(OUTAGE, Event::Start(server))
            }
            (Deviation::Borrow(_), _) => {
                world.schedule(0, Event::Start(server));
                world.after(MISTAKE, Event::Input(server, Input::Copy(server, original)));
                world.after(MISTAKE, Event::Start(server));
            }
            (Deviation::Mistake(file), _) => {
                world.member_mut(server).mistake = Some(file);
                world.schedule(0, Event::Start(server));
                world.restart_with(MISTAKE, server, None);
            }
            (
                Deviation::CutLink
                | Deviation::Duplicate(_)
                | Deviation::Timeout(_)
                | Deviation::Snapshot,
                _,
            ) => {}
        }
        self.run_invisible(world);
    }
}

impl Deviation {
    /// Returns whether the server gets a wrong disk or a wrong file.
    fn is_mistake(self) -> bool {
        matches!(
            self,
            Self::Wipe | Self::Corrupt(_) | Self::Copy(_) | Self::Borrow(_) | Self::Mistake(_)
        )
    }

    /// Returns the additional input of the server `id`, if the deviation has one.
    pub fn input(self, world: &World, id: ServerId) -> Option<Input> {
        match self {
            Self::Duplicate(index) => Some(Input::Deliver(world.member(id).earlier[index].clone())),
            Self::Timeout(timer) => Some(Input::Timeout(timer)),
            Self::Crash { left, .. } => Some(Input::Crash(left)),
            Self::Wipe => Some(Input::Wipe),
            Self::Corrupt(part) => Some(Input::Corrupt(part)),
            Self::Copy(other) | Self::Borrow(other) => {
                Some(Input::Copy(other, world.member(other).host.clone()))
            }
            Self::Snapshot => Some(Input::Snapshot),
            Self::Mistake(_) | Self::Fail => Some(Input::Crash(CrashOutcome::default())),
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
            Self::Fail => format!("{input}; it is down until the others have recovered"),
            Self::Wipe | Self::Corrupt(_) | Self::Copy(_) | Self::Snapshot => input,
            Self::Borrow(_) => format!("{input} for {MISTAKE} ms"),
            Self::Mistake(File::STANDALONE) => {
                format!("server {id} starts without its server lines for {MISTAKE} ms")
            }
            Self::Mistake(file) => {
                format!(
                    "server {id} starts with the voters {:?} for {MISTAKE} ms",
                    file.voters()
                )
            }
        }
    }
}

/// Returns whether a step starts a server, submits a request, or changes whether a server serves.
/// The operator's mistakes occur only before such steps, because each of them takes a long run.
fn is_turning_point(world: &World, next: &Next) -> bool {
    let before = world.state(next.server);
    let after = next.transition.after.process.state.as_ref();
    matches!(next.input, Input::Start(_) | Input::Propose(_))
        || before
            .zip(after)
            .is_some_and(|(old, new)| old.serving() != new.serving())
}

/// Returns whether a step only exchanges statuses or counts time, and keeps the server's role and
/// data. Such steps are the majority. Before them, the search only loses or delays their message.
pub fn is_minor(world: &World, next: &Next) -> bool {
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

/// Returns whether all servers except for `id` are available and have intact disks. Only then does
/// Zab tolerate the loss of that server or of its disk.
fn are_others_healthy(world: &World, id: ServerId) -> bool {
    let is_fault = |event: &Event| {
        matches!(
            event,
            Event::Input(_, Input::Crash(_) | Input::Wipe | Input::Foreign(_))
        )
    };
    let mut events = world.ready.iter().chain(world.later.iter().map(|it| &it.1));
    !events.any(is_fault)
        && !world.silences_candidate
        && world.foreign.is_none_or(|(_, remains)| !remains)
        && world.ids().all(|other| {
            let member = world.member(other);
            let disk = &member.host.process.disk;
            let is_intact = disk.disk_state == DiskState::Intact
                && disk.current_epoch > Epoch(0)
                && disk.corruption.is_none();
            let is_available = (world.state(other).is_some() || other == id)
                && member.cut.is_empty()
                && !member.hangs
                && !member.is_silent;
            is_available && (is_intact || other == id)
        })
}

/// Returns whether the server `id` is a quorum by itself, according to its disk.
fn is_only_copy(zab: &Zab<Writes>, world: &World, id: ServerId) -> bool {
    let voters = world.process(id).disk.voter_config(&zab.config.membership);
    voters.now.is_quorum(&ServerSet::of(id))
}
