//! The fair schedule.
//!
//! Messages arrive and saves become durable without delay, in the order in which they were
//! requested. The clock advances only when nothing else can happen, and timers fire when they are
//! due. The schedule is deterministic, so a state has one run without deviations.
//!
//! Between two calls of [`Lifecycle::step`], the next event is a *visible* one: it changes a server
//! or breaks a rule. The other events, such as the heartbeats of an idle ensemble, run in between.

use super::goal::IDLE;
use super::life::{Operation, Target, servers};
use super::model::Lifecycle;
use super::server::{Host, Input, Shared, Transition, imported_disk, new_disk, restored_disk};
use super::world::{
    Event, Failure, File, GRACE, MAX_BUSY, Millis, Requests, Timers, World, millis,
};
use crate::bounded::faults::run_alone;
use keepright_engine::search::intern::fingerprint;
use keepright_engine::search::panics::catch;
use keepright_properties::invariants::Record;
use keepright_properties::{CrashOutcome, Envelope, Process, Writes, transaction};
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::{Epoch, ServerId};
use keepright_zab::{Difference, DiskHealth, Message, PeerRole, Storage, Timer};
use std::sync::Arc;

/// The time after which the transport reports that a link has failed silently.
pub const DETECTION: Millis = 200;

/// The time for which a fault of limited duration lasts.
pub const OUTAGE: Millis = 1_000;

/// The duration of a slow snapshot. It exceeds initLimit.
const SLOW_TRANSFER: Millis = 30_000;

/// A number of writes that exceeds those which a server retains after a snapshot.
const BURST: u8 = 4;

/// The time after which a stage ends even if transfers keep starting.
const MAX_STAGE: Millis = 600_000;

/// The next step of a server.
pub struct Next {
    pub server: ServerId,
    pub input: Input,
    pub transition: Arc<Transition>,
}

impl Lifecycle {
    /// Returns the first state of the life.
    pub(super) fn start(&self) -> World {
        let is_member = |id| servers(self.bounds.members()).contains(id);
        let listed = |id| {
            if is_member(id) {
                self.bounds.voters
            } else {
                self.size()
            }
        };
        let files = servers(self.size())
            .iter()
            .map(|id| File::listing(servers(listed(id))));
        let mut world = World::new(files, self.bounds.deviations);
        self.begin_stage(&mut world);
        self.run_invisible(&mut world);
        world
    }

    /// Returns whether the run has ended, with or without a violation.
    pub(super) fn has_ended(&self, world: &World) -> bool {
        world.is_violated() || world.stage == self.bounds.life.stages.len()
    }

    /// Runs the next visible event, and the invisible events that follow it.
    pub(super) fn step(&self, world: &mut World) {
        self.run_event(world);
        self.run_invisible(world);
    }

    /// Takes at most `limit` steps, and stops at the start of the next stage.
    pub(super) fn follow(&self, world: &mut World, limit: usize) {
        let stage = world.stage;
        for _ in 0..limit {
            if self.has_ended(world) || world.stage != stage {
                break;
            }
            self.step(world);
        }
    }

    /// Runs events until the next one is visible.
    pub(super) fn run_invisible(&self, world: &mut World) {
        // The timers at the previous heartbeat, if no server has changed since.
        let mut previous = None;
        while !self.has_ended(world) {
            if world.ready.is_empty() {
                self.end_instant(world, &mut previous);
                continue;
            }
            let next = self.next(world);
            if next.as_ref().is_some_and(|it| it.transition.is_visible) {
                return;
            }
            self.complete_event(world, next);
        }
    }

    /// Returns the step that the first event of this instant causes, if it causes one.
    pub(super) fn next(&self, world: &World) -> Option<Next> {
        let (server, input) = match world.ready.front()? {
            Event::Input(id, input) => {
                let member = world.member(*id);
                let applies = match input {
                    Input::Deliver(envelope) => world.is_connected(*id, envelope.src),
                    Input::Flush => !member.hangs,
                    Input::Disk(DiskHealth::Stalled) => member.hangs,
                    // An earlier event of this instant may have restarted or canceled the timer.
                    Input::Timeout(timer) => member.timers.contains(&(*timer, world.now)),
                    _ => true,
                };
                (*id, applies.then(|| input.clone())?)
            }
            Event::Start(id) => {
                let starts = u64::from(world.member(*id).starts);
                (*id, Input::Start(100 * id.0 + starts))
            }
            Event::Detect(id) => (*id, self.measurements(world, *id)),
            Event::DetectTransfers(id) => {
                let is_receiver = |peer: &ServerId| world.member(*peer).downloads_from == Some(*id);
                let sending = world.ids().filter(is_receiver).collect();
                let receiving = world.member(*id).downloads_from.into_iter().collect();
                (*id, Input::Transfers { sending, receiving })
            }
            Event::MoveDisk(from, to) => {
                (*to, Input::Copy(*from, world.member(*from).host.clone()))
            }
            Event::Request => self.request(world)?,
            Event::Edit(..)
            | Event::EndDrops
            | Event::EndTransfer(_)
            | Event::Reconnect(..)
            | Event::Resume(_) => return None,
        };
        let transition = self.transition(world, server, &input);
        Some(Next {
            server,
            input,
            transition,
        })
    }

    pub(super) fn transition(&self, world: &World, id: ServerId, input: &Input) -> Arc<Transition> {
        let host = &world.member(id).host;
        let file = world.member(id).present_file();
        let key = [id.0, file.0.into(), host.fingerprint(), fingerprint(input)];
        let run = || Arc::new(Transition::of(self.actor(world, id), id, host, input));
        self.transitions.get(key, run)
    }

    fn measurements(&self, world: &World, id: ServerId) -> Input {
        let links = world.links(id);
        let is_searching = world.state(id).is_some_and(|it| it.search.is_some());
        let has_data = |peer: &ServerId| {
            let state = world.state(*peer).filter(|_| is_searching);
            state.is_some_and(|it| self.actor(world, *peer).reports_data(*peer, it))
        };
        let is_distant =
            |peer: &ServerId| [id, *peer].iter().any(|it| world.member(*it).is_distant);
        let is_lossy = |peer: &ServerId| [id, *peer].iter().any(|it| world.member(*it).is_lossy);
        Input::Network {
            lossy: links.iter().filter(is_lossy).collect(),
            with_data: links.iter().filter(has_data).collect(),
            distant: links.iter().filter(is_distant).collect(),
            links,
        }
    }

    /// Returns the leader with the first request that it has not accepted yet.
    fn request(&self, world: &World) -> Option<(ServerId, Input)> {
        let (leader, state) = world.leader()?;
        let requests = &world.requests;
        let history = &state.storage.history;
        let entries = || history.snapshot().state.iter().chain(history.entries());
        let missing = requests.writes.clone();
        let missing = Vec::from_iter(missing.filter(|txn| entries().all(|it| it.txn != *txn)));
        let zab = self.actor(world, leader);
        let voters = zab.voter_config(state);
        let requested = requests
            .voters
            .clone()
            .filter(|_| zab.config.reconfig_enabled);
        let due = zab
            .due_membership(leader, state)
            .map(|it| it.voters.clone());
        let is_new = |next: &ServerSet| voters.next.is_none() && voters.now.voters != *next;
        let input = if !missing.is_empty() {
            Input::Propose(missing)
        } else if let Some(next) = due.or(requested.filter(is_new)) {
            Input::Propose(vec![transaction::proposing(next)])
        } else {
            Input::TransferLeader(requests.successor.filter(|it| *it != leader)?)
        };
        Some((leader, input))
    }

    /// Runs the first event of this instant.
    pub(super) fn run_event(&self, world: &mut World) {
        let next = self.next(world);
        self.complete_event(world, next);
    }

    fn complete_event(&self, world: &mut World, next: Option<Next>) {
        match world.ready.pop_front() {
            Some(Event::Reconnect(one, other)) => {
                world.member_mut(one).interrupted.remove(other);
                world.member_mut(other).interrupted.remove(one);
                world.detect_after(0);
            }
            Some(Event::Resume(id)) => resume(world, id),
            Some(Event::Edit(id, file)) => {
                let member = world.member_mut(id);
                member.file = file.unwrap_or(member.file);
                member.mistake = None;
            }
            Some(Event::EndDrops) => world
                .members
                .iter_mut()
                .for_each(|it| (it.loses_data, it.is_silent) = (false, false)),
            Some(Event::EndTransfer(id)) => {
                let sender = world.member_mut(id).downloads_from.take();
                world
                    .ready
                    .extend(sender.into_iter().chain([id]).map(Event::DetectTransfers));
            }
            Some(Event::Input(id, Input::Flush)) if world.member(id).hangs => {
                self.watch_disk(world, id)
            }
            _ => {}
        }
        if let Some(next) = next {
            self.apply(world, &next);
        }
        world.busy += 1;
        if world.busy >= MAX_BUSY && !world.is_violated() {
            world.failure = Some(Failure::Stall);
        }
    }

    /// Executes the commands of a step, and evaluates the invariants.
    pub(super) fn apply(&self, world: &mut World, next: &Next) {
        let Next {
            server: id,
            input,
            transition,
        } = next;
        let now = world.now;
        let timers = &mut world.member_mut(*id).timers;
        if let Input::Timeout(timer) = input {
            set_timer(timers, *timer, None);
        }
        for (timer, duration) in &transition.timers {
            set_timer(timers, *timer, duration.map(|it| now + millis(it)));
        }
        for envelope in &transition.sent {
            send(world, envelope);
        }
        if !transition.is_visible {
            return;
        }
        let after = &transition.after;
        let before = std::mem::replace(&mut world.member_mut(*id).host, after.clone());
        let flushed = usize::from(*input == Input::Flush);
        for _ in before.process.unsaved.len()..after.process.unsaved.len() + flushed {
            world.push(*id, Input::Flush);
        }
        match input {
            Input::Start(_) => {
                world.member_mut(*id).starts += 1;
                world.detect_after(0);
            }
            Input::Crash(_) => stop(world, *id, false),
            Input::Corrupt(_) => {
                world.has_lost_disk = true;
                stop(world, *id, false);
            }
            Input::Wipe | Input::Copy(..) | Input::Foreign(_) => {
                let is_foreign = matches!(input, Input::Foreign(_));
                if is_foreign || world.is_foreign(*id) {
                    world.foreign = Some((*id, is_foreign));
                }
                stop(world, *id, true);
            }
            _ => {}
        }
        let mut votes = transition.sent.iter().filter_map(|it| vote_in(&it.message));
        if let Some(peer) = votes.find(|it| world.silences_candidate && it != id) {
            world.silences_candidate = false;
            world.member_mut(peer).is_silent = true;
        }
        let old_record = world.record.fingerprint();
        if transition.updates_record && !world.is_apart(*id) {
            let key = [
                old_record,
                id.0,
                before.fingerprint(),
                after.fingerprint(),
                fingerprint(&transition.findings),
            ];
            let update = || Shared::new(transition.recorded(&world.record, *id, &before.process));
            world.record = self.records.get(key, update);
        }
        if before.observed != after.observed || world.record.fingerprint() != old_record {
            world.violated = self.evaluate(world);
        }
        if let Some(panic) = &transition.panic {
            world.failure = Some(Failure::Panic(panic.clone()));
        } else if world
            .settled
            .as_ref()
            .is_some_and(|it| it.is_disturbed(world, *id))
        {
            // The goal does not wait for a preferred server that has crashed, but it may lead later.
            let settled = world.settled.as_ref();
            let mut rivals = settled
                .iter()
                .flat_map(|it| it.members.iter().filter(|id| *id != it.leader));
            let has_deviated = world.deviations < self.bounds.deviations;
            if has_deviated && rivals.any(|it| Some(it) == self.bounds.life.preferred) {
                world.settled = None;
            } else {
                world.failure = Some(Failure::Disturbance(*id));
            }
        }
    }

    /// Checks the goal of the stage, and advances the clock to the next event.
    fn end_instant(&self, world: &mut World, previous: &mut Option<Vec<Timers>>) {
        let heartbeat = self.heartbeat();
        if world.now.is_multiple_of(heartbeat) {
            let end = self.review_goal(world);
            if world.now >= end {
                *previous = None;
                return self.end_stage(world);
            }
            if let Some(timers) = previous.take().filter(|_| !self.transitions.is_disabled) {
                skip_repetitions(world, &timers, heartbeat, end);
            }
            *previous = Some(world.members.iter().map(|it| it.timers.clone()).collect());
        }
        let timers = world.members.iter().flat_map(|it| &it.timers);
        let times = timers
            .map(|it| it.1)
            .chain(world.later.first().map(|it| it.0));
        let now = times.fold((world.now + 1).next_multiple_of(heartbeat), Millis::min);
        world.now = now;
        world.busy = 0;
        let due = world.later.partition_point(|(time, _)| *time <= now);
        if due > 0 {
            world.ready.extend(world.later.drain(..due).map(|it| it.1));
            world.last_fault = now;
            *previous = None;
        }
        for (id, member) in world.ids().zip(&world.members) {
            let is_searching = || world.state(id).is_some_and(|it| it.search.is_some());
            let detects = now.is_multiple_of(heartbeat) && is_searching();
            let due = member.timers.iter().filter(|(_, time)| *time <= now);
            let timeouts = due.map(|(timer, _)| Event::Input(id, Input::Timeout(*timer)));
            let detection = detects.then_some(Event::Detect(id));
            world.ready.extend(detection.into_iter().chain(timeouts));
        }
        if now.is_multiple_of(heartbeat) && world.settled.is_none() {
            world.ready.push_back(Event::Request);
        }
    }

    /// Continues a stalled run for a few heartbeats, and calls `observe` before each step.
    pub(super) fn observe_continuation(
        &self,
        world: &World,
        mut observe: impl FnMut(&World, &Next),
    ) {
        let mut world = world.clone();
        world.failure = None;
        world.busy = 0;
        // A pending event keeps the stage from ending.
        world.after(OUTAGE, Event::Request);
        let end = world.now + OUTAGE / 2;
        while world.now < end && !world.is_violated() {
            if world.ready.is_empty() {
                self.end_instant(&mut world, &mut None);
                continue;
            }
            let next = self.next(&world);
            next.iter().for_each(|next| observe(&world, next));
            self.complete_event(&mut world, next);
        }
    }

    /// Records whether the ensemble has reached the goal. Returns the time at which the stage ends
    /// if that does not change.
    fn review_goal(&self, world: &mut World) -> Millis {
        if !world.later.is_empty() {
            return MAX_STAGE;
        }
        let is_final = |since| world.now >= since + GRACE;
        if !world.settled.as_ref().is_some_and(|it| is_final(it.since)) {
            let reached = self.goal(world).ok();
            let is_same = world.settled.as_ref().zip(reached.as_ref());
            if is_same.is_none_or(|(old, new)| old.epoch != new.epoch) {
                world.settled = reached;
            }
        }
        match &world.settled {
            Some(settled) => settled.since + IDLE,
            None => world.last_fault + self.bounds.life.stages[world.stage].limit,
        }
    }

    fn end_stage(&self, world: &mut World) {
        if world.settled.take().is_none() || self.goal(world).is_err() {
            world.failure = Some(Failure::Stall);
            return;
        }
        if let Some(id) = world.absent.take() {
            world.last_fault = world.now;
            return world.ready.push_back(Event::Start(id));
        }
        // Each stage has its own clock, so that runs of different lengths can reach the same state.
        let now = std::mem::take(&mut world.now);
        let timers = world.members.iter_mut().flat_map(|it| &mut it.timers);
        timers.for_each(|(_, time)| *time -= now);
        world.busy = 0;
        world.last_fault = 0;
        world.stage += 1;
        self.begin_stage(world);
    }

    fn begin_stage(&self, world: &mut World) {
        world.has_had_mistake = false;
        let next = world.requests.writes.end;
        world.requests = Requests {
            writes: next..next,
            ..Requests::default()
        };
        let Some(stage) = self.bounds.life.stages.get(world.stage) else {
            return;
        };
        for operation in stage.operations {
            self.perform(world, *operation);
        }
        world.ready.push_back(Event::Request);
    }

    /// Returns the server that has a role at the start of a stage.
    fn resolve(&self, world: &World, target: Target) -> ServerId {
        let leader = || world.leader().expect("the previous stage has a leader");
        match target {
            Target::Leader => leader().0,
            Target::Learner if self.bounds.observers > 0 => {
                ServerId(u64::from(self.bounds.voters) + 1)
            }
            Target::Follower | Target::LastFollower | Target::Learner => {
                let (leader, state) = leader();
                let voters = self.actor(world, leader).voter_config(state).voters();
                let followers = voters.intersection(&world.links(leader));
                let chosen = match target {
                    Target::LastFollower => followers.iter().last(),
                    _ => followers.iter().next(),
                };
                chosen.expect("the life has enough voters")
            }
        }
    }

    fn perform(&self, world: &mut World, operation: Operation) {
        let all = servers(self.size());
        let resolve = |target| self.resolve(world, target);
        let ids = |ids: &[u64]| ServerSet::from_iter(ids.iter().copied().map(ServerId));
        let others = |id| all.difference(&ServerSet::of(id));
        match operation {
            Operation::Import(lengths) => {
                let lengths = lengths.iter().cycle();
                for (id, length) in servers(self.bounds.members()).iter().zip(lengths) {
                    provide(world, id, imported_disk(*length));
                }
            }
            Operation::Restore => {
                world.has_lost_disk = true;
                provide(world, ServerId(1), restored_disk(ServerId(1)));
            }
            Operation::Start | Operation::StartQuorum | Operation::StartJoiners => {
                let count = match operation {
                    Operation::StartQuorum => self.bounds.voters / 2 + 1,
                    Operation::Start if world.stage == 0 => self.bounds.members(),
                    _ => self.size(),
                };
                let down = servers(count)
                    .iter()
                    .filter(|id| world.state(*id).is_none());
                let starts = Vec::from_iter(down.map(Event::Start));
                world.ready.extend(starts);
            }
            Operation::Edit { servers, voters } => {
                for id in ids(servers).iter() {
                    world.restart_with(0, id, Some(File::listing(ids(voters))));
                }
            }
            Operation::ExpectVoters(voters) => world.requests.voters = Some(ids(voters)),
            Operation::DropData(target) => {
                let id = resolve(target);
                world.member_mut(id).loses_data = true;
            }
            Operation::Silence(target) => {
                let id = resolve(target);
                world.member_mut(id).is_silent = true;
            }
            Operation::SilenceCandidate => world.silences_candidate = true,
            Operation::EndDropsSoon => world.after(2 * OUTAGE, Event::EndDrops),
            Operation::Restart(target) => {
                let id = resolve(target);
                world.restart_with(0, id, None);
            }
            Operation::Diverge(target) => {
                let id = resolve(target);
                let disk = match catch(|| self.standalone_disk(world, id)) {
                    Ok(disk) => disk,
                    Err(panic) => {
                        return world.failure =
                            Some(Failure::Panic(format!("in a standalone server, {panic}")));
                    }
                };
                world.push(id, Input::Foreign(Host::shared(Process::down(disk))));
                world.after(OUTAGE, Event::Start(id));
            }
            Operation::Fork(target) => {
                let id = resolve(target);
                let mut disk = world.process(id).disk.clone();
                let mut records = disk.lineage.records().to_vec();
                let written = disk.history.last_zxid().epoch();
                // Histories that differ only in an epoch without transactions have not diverged.
                let Some(last) = records.last_mut().filter(|it| it.epoch == written) else {
                    return world.restart_with(0, id, None);
                };
                last.id.incarnation += 1_000;
                disk.lineage = disk.lineage.with_records(records);
                world.push(id, Input::Foreign(Host::shared(Process::down(disk))));
                world.after(OUTAGE, Event::Start(id));
            }
            Operation::ForkVoters(target) => {
                let id = resolve(target);
                let mut disk = world.process(id).disk.clone();
                let voters = others(resolve(Target::Leader));
                disk.lineage = (disk.lineage).with_initial_membership(Membership::majority(voters));
                world.push(id, Input::Foreign(Host::shared(Process::down(disk))));
                world.after(OUTAGE, Event::Start(id));
            }
            Operation::UseWrongId => {
                let [failed, moved] = [Target::Follower, Target::LastFollower].map(resolve);
                let original = Input::Copy(failed, world.member(failed).host.clone());
                world.member_mut(moved).is_silent = true;
                world.ready.push_back(Event::MoveDisk(moved, failed));
                world.after(OUTAGE, Event::Start(failed));
                for event in [
                    Event::MoveDisk(failed, moved),
                    Event::Input(failed, original),
                    Event::EndDrops,
                    Event::Start(moved),
                ] {
                    world.after(4 * OUTAGE, event);
                }
            }
            Operation::RestartWithCopy(from, to) => {
                let [from, to] = [from, to].map(resolve);
                world.ready.push_back(Event::MoveDisk(from, to));
                world.push(from, Input::Crash(CrashOutcome::default()));
                all.iter()
                    .for_each(|id| world.after(OUTAGE, Event::Start(id)));
            }
            Operation::CopyDisk(target) => {
                let id = resolve(target);
                let disk = world.process(id).disk.clone();
                world.copy = Some((id, Host::shared(Process::down(disk))));
            }
            Operation::StartOldCopy => {
                let leader = resolve(Target::Leader);
                let (id, copy) = world.copy.take().expect("a disk has been copied");
                let down = all.iter().filter(|it| world.state(*it).is_none());
                let outdated: ServerSet = down.chain([id]).collect();
                world.push(id, Input::Foreign(copy));
                outdated
                    .iter()
                    .for_each(|it| world.after(OUTAGE, Event::Start(it)));
                cut(world, leader, outdated);
            }
            Operation::Reset => {
                let (id, _) = world.foreign.expect("a server has diverged");
                world.push(id, Input::Wipe);
                world.after(OUTAGE, Event::Start(id));
            }
            Operation::SlowSnapshots => world.has_slow_snapshots = true,
            Operation::Write(count) => world.requests.writes.end += count,
            Operation::WriteOnce => {
                let leader = resolve(Target::Leader);
                let txn = world.requests.writes.end;
                world.requests.writes = txn + 1..txn + 1;
                world.push(leader, Input::Propose(vec![txn]));
            }
            Operation::KeepWriting => {
                let leader = resolve(Target::Leader);
                for at in [5 * OUTAGE, 10 * OUTAGE] {
                    let first = world.requests.writes.end;
                    world.requests.writes = first + BURST..first + BURST;
                    let writes = Input::Propose(Vec::from_iter(first..first + BURST));
                    world.after(at, Event::Input(leader, writes));
                    for id in all.iter() {
                        world.after(at + OUTAGE, Event::Input(id, Input::Snapshot));
                    }
                }
            }
            Operation::Snapshot => all.iter().for_each(|id| world.push(id, Input::Snapshot)),
            Operation::Isolate(target) => {
                let id = resolve(target);
                cut(world, id, others(id));
            }
            Operation::Cut(one, other) => {
                let [one, other] = [one, other].map(resolve);
                cut(world, one, ServerSet::of(other));
            }
            Operation::Hang(target) => {
                let id = resolve(target);
                world.member_mut(id).hangs = true;
            }
            Operation::Heal => {
                world.silences_candidate = false;
                for id in all.iter() {
                    world.member_mut(id).cut = ServerSet::EMPTY;
                    world.member_mut(id).loses_data = false;
                    world.member_mut(id).is_silent = false;
                    resume(world, id);
                    if world.state(id).is_some_and(|it| it.service_declines) {
                        world.push(id, Input::Decline(false));
                    }
                }
                world.detect_after(0);
            }
            Operation::Crash(target) => {
                let id = resolve(target);
                world.push(id, Input::Crash(CrashOutcome::default()));
            }
            Operation::Stop(target) => {
                let id = resolve(target);
                world.push(id, Input::Stopping);
                let exit = Input::Crash(CrashOutcome::default());
                world.after(OUTAGE, Event::Input(id, exit));
            }
            Operation::Wipe(target) => {
                let id = resolve(target);
                world.push(id, Input::Wipe);
                world.after(OUTAGE, Event::Start(id));
            }
            Operation::Decline(target) => {
                let id = resolve(target);
                world.push(id, Input::Decline(true));
            }
            Operation::MoveAway(target) => {
                let id = resolve(target);
                world.member_mut(id).is_distant = true;
                world.detect_after(0);
            }
            Operation::LosePackets(target) => {
                let id = resolve(target);
                world.member_mut(id).is_lossy = true;
                world.detect_after(0);
            }
            Operation::Reconfigure { without } => {
                world.requests.voters = Some(without.map(resolve).map_or(all.clone(), others));
            }
            Operation::Transfer(target) => {
                let id = resolve(target);
                world.requests.successor = Some(id);
                world.requests.leaders = Some(ServerSet::of(id));
            }
            Operation::ExpectOtherLeader(target) => {
                world.requests.leaders = Some(others(resolve(target)));
            }
        }
    }

    /// Returns the disk of a standalone server with the id `id`, whose epoch is far later than those of
    /// the ensemble.
    fn standalone_disk(&self, world: &World, id: ServerId) -> Storage<Writes> {
        let epochs = world.ids().map(|it| world.process(it).disk.accepted_epoch);
        let disk = Storage {
            accepted_epoch: Epoch(epochs.max().unwrap_or_default().0 + 1_000),
            ..new_disk().for_process(100 * id.0 + 99)
        };
        run_alone(&self.first, disk, id)
    }

    /// Lets the runtime of a server report in time that a pending save does not complete.
    fn watch_disk(&self, world: &mut World, id: ServerId) {
        let report = stall_report(id);
        let is_new = world
            .state(id)
            .is_some_and(|it| it.disk_health != DiskHealth::Stalled);
        if is_new && world.later.iter().all(|(_, event)| *event != report) {
            world.after(millis(self.actor(world, id).config.disk_timeout), report);
        }
    }
}

/// Gives a server the disk with which its life begins. Later writes get the next numbers.
fn provide(world: &mut World, id: ServerId, disk: Storage<Writes>) {
    let history = &disk.history;
    let entries = history.snapshot().state.iter().chain(history.entries());
    let proposed = Vec::from_iter(entries.cloned());
    if proposed.len() > world.record.proposed.len() {
        let next = proposed.len() as u8 + 1;
        world.requests.writes = next..next;
        world.record = Shared::new(Record {
            proposed,
            ..Record::default()
        });
    }
    world.member_mut(id).host = Host::shared(Process::down(disk));
}

/// Returns the candidate for which the sender of a message votes.
fn vote_in(message: &Message<Writes>) -> Option<ServerId> {
    match message {
        Message::Status(status) => match status.role {
            PeerRole::Looking(candidate) => candidate,
            PeerRole::Following(_) | PeerRole::Leading { .. } => None,
        },
        _ => None,
    }
}

fn stall_report(id: ServerId) -> Event {
    Event::Input(id, Input::Disk(DiskHealth::Stalled))
}

fn set_timer(timers: &mut Timers, timer: Timer, deadline: Option<Millis>) {
    match (timers.binary_search_by_key(&timer, |it| it.0), deadline) {
        (Ok(index), Some(deadline)) => timers[index].1 = deadline,
        (Ok(index), None) => _ = timers.remove(index),
        (Err(index), Some(deadline)) => timers.insert(index, (timer, deadline)),
        (Err(_), None) => {}
    }
}

fn send(world: &mut World, envelope: &Shared<Envelope>) {
    let to = envelope.dst;
    if !(1..=world.members.len() as u64).contains(&to.0) {
        return;
    }
    if world.member(envelope.src).is_silent || world.member(to).is_silent {
        return;
    }
    let step = match &envelope.message {
        Message::Sync(sync) => Some(&sync.step),
        _ => None,
    };
    if world.member(envelope.src).loses_data
        && (step.is_some() || envelope.message.proposal().is_some())
    {
        return;
    }
    if world.has_slow_snapshots && matches!(step, Some(Difference::Snap { .. })) {
        return transfer_slowly(world, envelope);
    }
    if world.deviations > 0 {
        let earlier = &mut world.member_mut(to).earlier;
        let is_same = |it: &Shared<Envelope>| it.fingerprint() == envelope.fingerprint();
        if !earlier.iter().rev().any(is_same) {
            Arc::make_mut(earlier).push(envelope.clone());
        }
    }
    world.push(to, Input::Deliver(envelope.clone()));
}

/// Starts the transfer of a slow snapshot, unless its receiver is busy with another one.
fn transfer_slowly(world: &mut World, envelope: &Shared<Envelope>) {
    let Envelope { src, dst, .. } = **envelope;
    if world.member(dst).downloads_from.is_none() {
        world.member_mut(dst).downloads_from = Some(src);
        world.requests.slow_snapshots = world.requests.slow_snapshots.saturating_add(1).min(2);
        world.ready.extend([src, dst].map(Event::DetectTransfers));
        world.after(
            SLOW_TRANSFER,
            Event::Input(dst, Input::Deliver(envelope.clone())),
        );
        world.after(SLOW_TRANSFER, Event::EndTransfer(dst));
    }
}

fn cut(world: &mut World, id: ServerId, peers: ServerSet) {
    for peer in peers.iter() {
        world.member_mut(id).cut.insert(peer);
        world.member_mut(peer).cut.insert(id);
    }
    world.detect_after(DETECTION);
}

/// Lets a hung disk complete its saves. It counts as slow for a while if it was stalled.
fn resume(world: &mut World, id: ServerId) {
    if !std::mem::take(&mut world.member_mut(id).hangs) {
        return;
    }
    world.later.retain(|(_, event)| *event != stall_report(id));
    for _ in 0..world.process(id).unsaved.len() {
        world.push(id, Input::Flush);
    }
    if world
        .state(id)
        .is_some_and(|it| it.disk_health != DiskHealth::Healthy)
    {
        world.push(id, Input::Disk(DiskHealth::Slow));
        world.after(OUTAGE, Event::Input(id, Input::Disk(DiskHealth::Healthy)));
    }
}

/// Removes the timers of a server that has crashed. Its peers notice that at once.
fn stop(world: &mut World, id: ServerId, loses_disk: bool) {
    world.member_mut(id).timers.clear();
    world.later.retain(|(_, event)| *event != stall_report(id));
    world.detect_after(0);
    if loses_disk {
        world.has_lost_disk = true;
        // The models assume that no message outlives the replacement of a disk.
        let is_kept = |it: &Shared<Envelope>| it.src != id && it.dst != id;
        let stays = |event: &Event| match event {
            Event::Input(_, Input::Deliver(envelope)) => is_kept(envelope),
            _ => true,
        };
        world.ready.retain(stays);
        world.later.retain(|(_, event)| stays(event));
        for member in &mut world.members {
            Arc::make_mut(&mut member.earlier).retain(is_kept);
        }
    }
}

/// Advances the clock over the heartbeats that would repeat the last one exactly.
///
/// No server has changed since the timers were `previous`. The next interval is the same if each
/// timer either was restarted for the same time, or is not due yet. `end` limits the jump.
fn skip_repetitions(world: &mut World, previous: &[Timers], heartbeat: Millis, end: Millis) {
    let mut end = world.later.first().map_or(end, |(time, _)| end.min(*time));
    for (member, previous) in world.members.iter().zip(previous) {
        if member.timers.len() != previous.len() {
            return;
        }
        for (new, old) in member.timers.iter().zip(previous) {
            if new == old {
                end = end.min(new.1);
            } else if *new != (old.0, old.1 + heartbeat) {
                return;
            }
        }
    }
    let jump = (end - world.now - 1) / heartbeat * heartbeat;
    world.now += jump;
    for (member, previous) in world.members.iter_mut().zip(previous) {
        for (new, old) in member.timers.iter_mut().zip(previous) {
            new.1 += if new == old { 0 } else { jump };
        }
    }
}
