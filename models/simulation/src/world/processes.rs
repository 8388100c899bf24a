//! Starts and ends the processes, and passes their inputs to the replicas.

use super::{Event, World, millis};
use crate::checks::Checks;
use crate::machine::{Process, ProcessEvent, Runtime, Status};
use crate::observer::{Observation, Observer};
use crate::promises::faults::Trigger;
use crate::promises::progress::reports_serving;
use crate::promises::{Promise, Violation};
use crate::server::ServerEvent;
use crate::witness::Witness;
use keepright_engine::explore::display::svg::Mark;
use keepright_properties::refinement::{self, Monitor};
use keepright_server::runtime;
use keepright_service::Input;
use keepright_types::small::VecMap;
use keepright_zab::StepOutcome;
use std::collections::VecDeque;
use std::time::Duration;

/// The longest time for which a leader that is stopping waits for its successor.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

impl World<'_> {
    pub(super) fn start(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        if machine.is_up() || !machine.is_installed || self.now < machine.down_until {
            return;
        }
        if machine.foreign_ensemble.is_some() {
            // The other servers notice this fault only now.
            self.checks.changed_at = self.now;
        }
        let incarnation = machine.rng.next_u64().max(1);
        let boot_id = (machine.booted_at.as_micros() as u64) << 8 | (1 + index as u64);
        let bug = &self.subject.bug;
        let replica = self.setup.replica(
            machine.configured_id(),
            &machine.file,
            incarnation,
            boot_id,
            bug,
        );
        let runtime = if self.setup.runs_servers {
            self.boot_server(index, replica.clone(), incarnation)
        } else {
            Some(self.boot_bare(index, &replica, incarnation))
        };
        let Some(runtime) = runtime else {
            return;
        };
        let machine = &mut self.machines[index];
        machine.process = Some(Process {
            incarnation,
            runtime,
            status: Status::default(),
            started_at: self.now,
            kept_bytes: 0,
            suspected: None,
            wrong_suspicion: None,
            stops_at: None,
            links: VecMap::new(),
            peers: Vec::new(),
            pending: VecDeque::new(),
            flushing: 0,

            backlog: Vec::new(),

            replica,
        });
        self.oracle.on_restart(machine.id.0);
        if self.setup.runs_servers {
            self.iterate(index, |_| ());
        } else {
            let disk = Box::new(machine.disk.clone());
            self.step(index, Input::Start(disk));
        }
        self.report_resources(index);
    }

    pub(super) fn observer(&self, index: usize) -> Observer {
        let machine = &self.machines[index];
        let checks_refinement = self.subject.checks(refinement::ID);
        Observer {
            bug: self.subject.bug,
            is_recorded: self.outcome.trace.is_some(),
            refinement: checks_refinement
                .then(|| Monitor::new(machine.configured_id(), machine.disk.clone())),
            stamps_ms: [0; 2],
        }
    }

    /// Begins a clean shutdown. A whole server first waits for up to `max_wait` until the quorum can
    /// continue without it.
    pub(super) fn stop(&mut self, index: usize, max_wait: Duration, downtime: Duration) {
        let machine = &mut self.machines[index];
        let Some(process) = &mut machine.process else {
            return;
        };
        let is_whole = self.setup.runs_servers;
        let limit = TRANSFER_TIMEOUT
            + if is_whole {
                max_wait + millis(1500)
            } else {
                Duration::ZERO
            };
        process.stops_at.get_or_insert(self.now + limit);
        machine.down_until = machine.down_until.max(self.now + downtime);
        self.schedule(downtime, Event::Start(index));
        self.on_failure(index);
        if is_whole {
            self.faults_end = self.faults_end.max(self.now + limit);
            self.iterate(index, |it| {
                it.event_loop.on_event(runtime::Event::Stop { max_wait })
            });
        } else {
            self.step(index, Input::Stopping);
        }
    }

    /// Ends a bare replica whose shutdown is complete. A whole server must exit by itself in time.
    pub(super) fn continue_shutdown(&mut self, index: usize) {
        let machine = &self.machines[index];
        let Some((process, deadline)) = machine
            .awake(self.now)
            .and_then(|it| Some((it, it.stops_at?)))
        else {
            return;
        };
        let id = machine.id;
        let zab = process.state().zab();
        if self.setup.runs_servers {
            if deadline.max(machine.paused_until + 3 * TRANSFER_TIMEOUT) < self.now {
                self.fail(
                    Promise::Availability
                        .violation(format!("server {id} does not complete its shutdown")),
                );
            }
        } else if deadline <= self.now || (zab.serving() && zab.successor().is_none()) {
            self.crash(index, Duration::ZERO);
        }
    }

    /// Ends a process, and starts it again after `downtime`. The disk keeps some of the pending
    /// saves, and perhaps a part of the next one.
    pub(super) fn crash(&mut self, index: usize, downtime: Duration) {
        self.on_failure(index);
        let was_leader = self.machines[index].leader() == Some(self.setup.ids[index]);
        self.checks.leadership.on_crash(self.now, was_leader);
        self.break_connections(index);
        let mutant = self.subject.bug.protocol;
        let machine = &mut self.machines[index];
        let process = machine.process.take();
        if let Some(Process {
            runtime: Runtime::Server(server),
            ..
        }) = process
        {
            server.kill(
                machine.directory.as_mut().expect("a server has files"),
                &mut machine.rng,
            );
        } else if let Some(Process { mut pending, .. }) = process {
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
        self.inspect(Checks::check_durability);
    }

    pub(super) fn on_event(&mut self, index: usize, incarnation: u64, event: ProcessEvent) {
        let now = self.now;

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
            ProcessEvent::Server(event) => self.on_server_event(index, event),
            ProcessEvent::Client(id, data) if self.setup.runs_servers => {
                self.receive_from_client(index, id, data)
            }
            ProcessEvent::Client(id, data) => {
                self.step(index, Input::from_client(id, data.decode()))
            }
            ProcessEvent::Timer(timer) => self.on_timer(index, timer),
            ProcessEvent::Flushed if now < machine.hung_until => {
                let rest = machine.hung_until - now;
                self.post(rest, index, event);
            }
            ProcessEvent::Flushed => {
                let count = std::mem::take(&mut process.flushing);
                let save = process.pending.drain(..count).next_back();
                if let Some(save) = save.filter(|_| self.write_log(index, count)) {
                    let disk = &mut self.machines[index].disk;
                    *disk =
                        keepright_properties::torn::reported(self.subject.bug.protocol, disk, save);
                    self.step(index, Input::Saved(count));
                    self.inspect(Checks::check_durability);
                }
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
            ProcessEvent::Message(_) | ProcessEvent::Server(ServerEvent::Datagram(..)) => ranks[0],
            ProcessEvent::Client(..) | ProcessEvent::Server(ServerEvent::Poll) => ranks[1],
            _ => ranks[2],
        });
        self.note(Some(index), Mark::Step, |it| {
            format!("server {} resumes", it.setup.ids[index])
        });
        for event in backlog {
            self.on_event(index, incarnation, event);
        }
    }

    /// Passes an input to a replica, checks the step, and carries out its effects.
    pub(super) fn step(&mut self, index: usize, input: Input) {
        if !self.setup.runs_servers {
            return self.step_bare(index, input);
        }
        self.iterate(index, |server| match input {
            Input::Saved(count) => server.event_loop.on_saved(count),
            input => {
                server.event_loop.update_clock();
                server.event_loop.step(input);
            }
        });
    }

    /// Checks and records the latest steps of a process. `execute` carries out their effects, once the
    /// oracle has their commits.
    pub(super) fn observe(
        &mut self,
        index: usize,
        steps: impl IntoIterator<Item = Observation>,
        execute: impl FnOnce(&mut Self),
    ) {
        let last = self.oracle.last();
        let verdict = self
            .observe_commits(index)
            .and(self.check_separation(index));
        execute(self);
        self.begin_flush(index);
        let is_notable = self.update_status(index) || verdict.is_err();
        let mut violation = verdict.err();
        let mut receives_snapshot = false;
        for step in steps {
            self.outcome.steps += 1;
            self.outcome.behaviours.insert(step.behaviour);
            if let Some(witness) = Witness::of_outcome(&step.outcome) {
                self.count(witness);
                if witness == Witness::BetterLeader {
                    self.inspect(Checks::expect_election);
                }
            }
            receives_snapshot |= step.receives_snapshot;
            if let Some(session) = step.handshake {
                let now = self.instant();
                (self.users.iter_mut()).for_each(|it| it.client.on_handshake_read(now, session));
            }
            violation = violation.or(step.violation);
            if let Some(input) = step.input
                && (is_notable
                    || violation.is_some()
                    || self.subject.records_all_steps
                    || matches!(input, Input::Links(_)))
            {
                self.note_input(index, &input, step.outcome);
            }
        }
        self.check(violation.map_or(Ok(()), Err));
        self.inspect(|checks, view| checks.check_history(view, index, receives_snapshot));
        if receives_snapshot {
            self.connections
                .values_mut()
                .for_each(|it| it.spans_snapshot |= it.machine == index);
        }
        if self.oracle.last() != last {
            self.inspect(Checks::check_sessions);
        }
    }

    fn observe_commits(&mut self, index: usize) -> Result<(), Violation> {
        let machine = &self.machines[index];
        let process = machine
            .process
            .as_ref()
            .filter(|_| machine.foreign_ensemble.is_none());
        let Some(state) = process.map(Process::state) else {
            return Ok(());
        };
        self.oracle.observe(machine.id.0, state)
    }

    /// Lets an idle disk flush the pending saves.
    fn begin_flush(&mut self, index: usize) {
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
            self.check_partial_flush(index);
        }
    }

    /// Updates the status of a server after a step, and returns whether it has changed.
    fn update_status(&mut self, index: usize) -> bool {
        self.trigger_on_write(index);
        let machine = &mut self.machines[index];
        let id = machine.configured_id();
        let process = machine
            .process
            .as_mut()
            .expect("the process has taken a step");
        let state = process.state();
        let disk = state.zab().storage();
        let mut status = Status {
            leader: state.zab().leader(id),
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
        machine.has_data |= status.serves && id == machine.id;
        if before.last_change != status.last_change {
            self.inspect(Checks::on_planned_change);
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
        let voters = self.view().members().membership().voters.clone();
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
