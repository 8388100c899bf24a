//! Starts and ends the processes, and passes their inputs to the replicas.

use super::{Event, World, millis};
use crate::machine::{Process, ProcessEvent, Status, real_time};
use crate::promises::Violation;
use crate::promises::faults::Trigger;
use crate::promises::progress::reports_serving;
use keepright_engine::explore::display::svg::Mark;
use keepright_properties::refinement::{self, Monitor};
use keepright_service::clock::Time;
use keepright_service::migration;
use keepright_service::replica::Timer;
use keepright_service::{Input, Msg, PeerMsg, Replica};
use keepright_storage::metrics::DiskMonitor;
use keepright_types::small::VecMap;
use keepright_zab::{History, StepOutcome};
use stateright::actor::{Command, Out};
use std::collections::VecDeque;
use std::mem::discriminant;
use std::time::Duration;

/// The wall-clock time at which every run starts: a day in 2026.
pub(super) const BEGINNING_MS: i64 = 1_780_000_000_000;

/// The time between two slices of a job. It is long enough for other inputs to arrive.
const SLICE: Duration = Duration::from_micros(400);

impl World<'_> {
    pub(super) fn start(&mut self, index: usize) {
        let instant = self.instant();
        let machine = &mut self.machines[index];
        if machine.is_up() || !machine.is_installed || self.now < machine.down_until {
            return;
        }
        let incarnation = machine.rng.next_u64().max(1);
        let boot_id = (machine.booted_at.as_micros() as u64) << 8 | (1 + index as u64);
        let bug = &self.subject.bug;
        let replica = self
            .setup
            .replica(machine.id, &machine.file, incarnation, boot_id, bug);
        if self.choose_program(index) {
            self.on_planned_change();
            return self.start_zookeeper(index, replica.config().clone());
        }
        let is_mixed = self.setup.is_mixed();
        let machine = &mut self.machines[index];
        // Recovery keeps only what the files contain.
        let old = &machine.disk.history;
        let history =
            History::from_parts(old.start(), old.entries().clone(), old.snapshot().clone());
        machine.disk.history = history.expect("the saved history is valid");
        if is_mixed {
            machine.disk.lineage = keepright_zab::Lineage::default();
        } else {
            machine.disk = machine.disk.clone().for_process(incarnation);
        }
        let disk = machine.disk.clone();
        let checks_refinement = self.subject.checks(refinement::ID) && !is_mixed;
        machine.process = Some(Process {
            incarnation,
            state: None,
            status: Status::default(),
            started_at: self.now,
            stops_at: None,
            links: VecMap::new(),
            peers: Vec::new(),
            pending: VecDeque::new(),
            flushing: 0,
            timers: VecMap::new(),
            backlog: Vec::new(),
            time: Time::default(),
            disk_monitor: DiskMonitor::new(instant, replica.zab().config.disk_timeout),
            refinement: checks_refinement.then(|| Monitor::new(machine.id, disk.clone())),
            gateway: is_mixed.then(|| Box::new(migration::Gateway::new(replica.config()))),
            translator: Default::default(),
            zookeeper_servers: Default::default(),
            for_zookeeper: VecDeque::new(),
            replica,
        });
        self.oracle.on_restart(machine.id.0);
        self.step(index, Input::Start(Box::new(disk)));
        self.report_resources(index);
        if is_mixed {
            self.post(migration::POLL_INTERVAL, index, ProcessEvent::Poll);
        }
    }

    /// Ends a process, and starts it again after `downtime`. The disk keeps some of the pending
    /// saves, and perhaps a part of the next one.
    pub(super) fn crash(&mut self, index: usize, downtime: Duration) {
        self.on_failure(index);
        self.break_connections(index);
        self.close_streams(index);
        self.stop_zookeeper(index);
        let mutant = self.subject.bug.protocol;
        let machine = &mut self.machines[index];
        if let Some(Process { mut pending, .. }) = machine.process.take() {
            let kept = machine.rng.below(pending.len() as u64 + 1) as usize;
            if let Some(disk) = pending.drain(..kept).next_back() {
                machine.disk = disk;
            }
            if let Some(next) = pending.front() {
                let torn = keepright_properties::torn::between(mutant, &machine.disk, next);
                if let Some(disk) = torn.get(machine.rng.below(torn.len() as u64 + 1) as usize) {
                    machine.disk = disk.clone();
                }
            }
        }
        machine.rejects_datagrams = true;
        machine.paused_until = self.now;
        machine.down_until = machine.down_until.max(self.now + downtime);
        self.schedule(downtime, Event::Start(index));
        self.check_durability();
    }

    pub(super) fn on_event(&mut self, index: usize, incarnation: u64, event: ProcessEvent) {
        let now = self.now;
        let instant = self.instant();
        let machine = &mut self.machines[index];
        let Some(process) = machine
            .process
            .as_mut()
            .filter(|it| it.incarnation == incarnation)
        else {
            return;
        };
        if now < machine.paused_until || !process.backlog.is_empty() {
            return process.backlog.push(event);
        }
        match event {
            ProcessEvent::Message(envelope) => self.deliver(index, *envelope),
            ProcessEvent::Client(id, data) => {
                self.step(index, Input::from_client(id, data.decode()))
            }
            ProcessEvent::Poll => {
                self.post(migration::POLL_INTERVAL, index, event);
                self.on_gateway_event(index, migration::Event::Poll);
            }
            ProcessEvent::Timer(timer) => match process.timers.get(&timer) {
                Some(&due) if due > now => self.post(due - now, index, event),
                Some(_) => {
                    process.timers.remove(&timer);
                    self.step(index, Input::Timeout(timer));
                }
                None => {}
            },
            ProcessEvent::Flushed if now < machine.hung_until => {
                let rest = machine.hung_until - now;
                self.post(rest, index, event);
            }
            ProcessEvent::Flushed => {
                let count = std::mem::take(&mut process.flushing);
                if let Some(save) = process.pending.drain(..count).next_back() {
                    let mutant = self.subject.bug.protocol;
                    machine.disk =
                        keepright_properties::torn::reported(mutant, &machine.disk, save);
                }
                process.disk_monitor.on_saved(instant);
                self.step(index, Input::Saved(count));
                self.check_durability();
            }
        }
    }

    /// Handles the events that have arrived during a pause. A server may read its sockets and its
    /// timers in any order.
    pub(super) fn resume(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        let Some(process) = machine
            .process
            .as_mut()
            .filter(|_| machine.paused_until <= self.now)
        else {
            return;
        };
        let incarnation = process.incarnation;
        let mut backlog = std::mem::take(&mut process.backlog);
        let ranks = [(); 3].map(|()| machine.rng.below(3));
        backlog.sort_by_key(|event| match event {
            ProcessEvent::Message(_) => ranks[0],
            ProcessEvent::Client(..) => ranks[1],
            ProcessEvent::Timer(_) | ProcessEvent::Poll | ProcessEvent::Flushed => ranks[2],
        });
        self.note(Some(index), Mark::Step, |it| {
            format!("server {} resumes", it.setup.ids[index])
        });
        for event in backlog {
            self.on_event(index, incarnation, event);
        }
    }

    /// Passes an input to a replica, checks the step, and carries out its commands.
    pub(super) fn step(&mut self, index: usize, mut input: Input) {
        let uptime = self.machines[index].uptime(self.now);
        let instant = self.instant();
        let machine = &mut self.machines[index];
        let Some(process) = &mut machine.process else {
            return;
        };
        let mut out = Out::new();
        let skew_ms = if self.now < machine.skewed_until {
            machine.skew_ms
        } else {
            0
        };
        let time = Time {
            stamp_ms: BEGINNING_MS + self.now.as_millis() as i64 + skew_ms,
            elapsed_ms: uptime.as_millis() as i64,
        };
        if process.state.is_some() && std::mem::replace(&mut process.time, time) != time {
            Input::Clock(time).run(&process.replica, &mut process.state, &mut out);
        }
        self.subject.bug.change_input(&mut input, || {
            process.state().service().resources().capacity()
        });
        let recorded = self.outcome.trace.is_some().then(|| input.clone());
        let before = (kind_of_input(&input), process.kind_of_state());
        let received = input.protocol_message();
        input.run(&process.replica, &mut process.state, &mut out);
        self.outcome.steps += 1;

        let state = process.state.as_ref().expect("the process has started");
        if process.replica.zab().hooks.is_none() {
            state.zab().assert_valid();
        }
        let unrefined = process.refinement.as_mut().and_then(|monitor| {
            let (saves, sent) = Replica::protocol_outputs(&out);
            let received = received.as_ref().map(|(from, message)| (*from, message));
            let zab = process.replica.zab();
            monitor
                .check(zab, received, state.zab(), &saves, &sent)
                .err()
        });
        let last = self.oracle.last();
        let mut observed = Ok(());
        if self.setup.is_mixed() && state.zab().is_leading() {
            let disk = state.zab().storage();
            self.transactions.record(&disk.history);
            // A snapshot from ZooKeeper can include transactions that only this leader commits.
            let snapshot = disk.history.snapshot().zxid;
            if last < snapshot && state.zab().serving() {
                let commits = self.transactions.up_to(snapshot);
                observed = self
                    .oracle
                    .observe_commits(machine.id.0, disk.current_epoch, &commits);
            }
        }
        let observed = observed.and(self.oracle.observe(machine.id.0, state));
        let health = process
            .disk_monitor
            .update(instant, state.zab().pending_saves() > 0);
        let is_health_new = health != state.zab().disk_health;
        let after = process.kind_of_state();

        let outcome = self.execute(index, out);
        self.reach((before, after, kind_of_outcome(outcome.clone())));
        let is_notable = self.update_status(index) || unrefined.is_some() || observed.is_err();
        if let Some(input) = recorded
            && (is_notable || self.subject.records_all_steps || matches!(input, Input::Links(_)))
        {
            self.note_input(index, &input, outcome);
        }
        self.check(observed);
        if let Some(violation) = unrefined {
            self.fail(Violation::new(refinement::ID, violation.0));
        }
        if self.oracle.last() != last {
            self.check_sessions();
        }
        if is_health_new {
            self.step(index, Input::Disk(health));
        }
        self.run_gateway(index, None);
    }

    fn execute(&mut self, index: usize, out: Out<Replica>) -> StepOutcome {
        let mut outcome = StepOutcome::Handled;
        for command in out {
            let machine = &mut self.machines[index];
            let process = machine
                .process
                .as_mut()
                .expect("the process has taken a step");
            match command {
                Command::Send(to, Msg::Peer(message)) => self.send(index, to, message),
                Command::Send(to, Msg::ToClient(output)) => self.respond(to, output),
                Command::Send(_, Msg::Outcome(reported)) => outcome = reported,
                Command::Send(..) | Command::ChooseRandom(..) => {}
                Command::Save(disk) => process.pending.push_back(disk),
                Command::CancelTimer(timer) => _ = process.timers.remove(&timer),
                Command::SetTimer(timer, range) => {
                    let spread = range.end.saturating_sub(range.start).as_millis() as u64;
                    let jitter = if spread > 0 {
                        machine.rng.below(spread)
                    } else {
                        0
                    };
                    let after = match timer {
                        Timer::Jobs => SLICE,
                        _ => real_time(range.start + millis(jitter), machine.clock_rate),
                    };
                    // Most timers are postponed before they fire. The earlier event covers those.
                    let earlier = process.timers.insert(timer, self.now + after);
                    if earlier.is_none_or(|due| due > self.now + after) {
                        self.post(after, index, ProcessEvent::Timer(timer));
                    }
                }
            }
        }
        let machine = &mut self.machines[index];
        if let Some(process) = &mut machine.process
            && process.flushing == 0
            && !process.pending.is_empty()
        {
            process.flushing = process.pending.len();
            let delay = machine
                .slow_flush
                .min(machine.slow_until.saturating_sub(self.now));
            self.post(self.setup.flush + delay, index, ProcessEvent::Flushed);
        }
        outcome
    }

    /// Updates the status of a server after a step, and returns whether it has changed.
    fn update_status(&mut self, index: usize) -> bool {
        self.trigger_on_write(index);
        let machine = &mut self.machines[index];
        let process = machine
            .process
            .as_mut()
            .expect("the process has taken a step");
        let state = process.state();
        let disk = state.zab().storage();
        let mut status = Status {
            leader: state.zab().leader(machine.id),
            serves: process.status.serves,
            may_serve: state.serving(),
            epochs: (disk.current_epoch, disk.accepted_epoch),
            disk_state: disk.disk_state,
            is_corrupt: disk.corruption.is_some(),
            last_change: disk.history.last_change(),
        };
        // The statistics are too expensive to collect after every step.
        if status != process.status || status.may_serve != status.serves {
            status.serves = reports_serving(&process.replica, state);
        }
        if status == process.status && !process.peers.is_empty() {
            return false;
        }
        process.peers = process.replica.servers(state).into_keys().collect();
        let before = std::mem::replace(&mut process.status, status);
        machine.has_data |= status.serves;
        if before.last_change != status.last_change {
            self.on_planned_change();
        }
        self.reach_ensemble_state();
        self.trigger(index, Trigger::Status);
        if before.epochs != status.epochs && before != Status::default() {
            self.trigger(index, Trigger::Epoch);
        }
        true
    }

    /// Records which kinds of servers exist at the same time.
    fn reach_ensemble_state(&mut self) {
        let voters = self.members().membership().voters.clone();
        let mut kinds = 0_u64;
        for machine in &self.machines {
            if let Some(process) = machine.awake(self.now) {
                let known = process.replica.zab().voter_config(process.state().zab());
                let facts = [
                    process.status.leader == Some(machine.id),
                    process.status.serves,
                    machine.has_data,
                    voters.contains(machine.id),
                    known.voters() == voters,
                ];
                kinds |= 1
                    << facts
                        .into_iter()
                        .fold(0, |all, fact| all << 1 | u8::from(fact));
            }
        }
        self.reach(kinds);
    }

    fn note_input(&mut self, index: usize, input: &Input, outcome: StepOutcome) {
        let mut text = input.describe(self.setup.ids[index]);
        if outcome != StepOutcome::Handled {
            text += &format!("; {outcome}");
        }
        let received = match input {
            Input::Peer(from, message) => self.index_of(*from).zip(Some(message.to_string())),
            _ => None,
        };
        let mark = if matches!(input, Input::Timeout(_)) {
            Mark::Timeout
        } else {
            Mark::Step
        };
        if let Some(step) = self.note(Some(index), mark, |_| text) {
            step.received = received;
        }
    }
}

fn kind_of_input(input: &Input) -> impl std::hash::Hash + use<> {
    let mut kind = (discriminant(input), None, None, None);
    match input {
        Input::Peer(_, PeerMsg::Zab(message)) => kind.1 = Some(discriminant(message)),
        Input::Peer(_, message) => kind.2 = Some(discriminant(message)),
        Input::Timeout(Timer::Zab(timer)) => kind.3 = Some(discriminant(timer)),
        _ => {}
    }
    kind
}

fn kind_of_outcome(outcome: StepOutcome) -> impl std::hash::Hash {
    match outcome {
        StepOutcome::Handled => (None, None),
        StepOutcome::Ignored(why) => (Some(discriminant(&why)), None),
        StepOutcome::StartedElection(why) => (None, Some(discriminant(&why))),
    }
}
