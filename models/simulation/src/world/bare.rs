//! The runtime of a bare replica: it passes the inputs that an event loop would, and keeps timers.

use super::{ProcessEvent, World, millis};
use crate::machine::{Bare, Process, Runtime, real_time};
use keepright_service::clock::Time;
use keepright_service::replica::Timer;
use keepright_service::{Input, Msg, Output, Replica};
use keepright_storage::metrics::DiskMonitor;
use keepright_types::small::VecMap;
use keepright_zab::History;
use stateright::actor::{Command, Out};
use std::ops::Range;
use std::time::Duration;

/// The time between two slices of a job. It is long enough for other inputs to arrive.
const SLICE: Duration = Duration::from_micros(400);

impl World<'_> {
    pub(super) fn boot_bare(
        &mut self,
        index: usize,
        replica: &Replica,
        incarnation: u64,
    ) -> Runtime {
        let disk = &mut self.machines[index].disk;
        // Recovery keeps only what the files contain.
        let old = &disk.history;
        let history =
            History::from_parts(old.start(), old.entries().clone(), old.snapshot().clone());
        disk.history = history.expect("the saved history is valid");
        *disk = disk.clone().for_process(incarnation);
        Runtime::Bare(Box::new(Bare {
            state: None,
            observer: self.observer(index),
            timers: VecMap::new(),
            time: Time::default(),
            disk_monitor: DiskMonitor::new(self.instant(), replica.zab().config.disk_timeout),
        }))
    }

    /// Passes an input to a bare replica, checks the step, and carries out its commands.
    pub(super) fn step_bare(&mut self, index: usize, input: Input) {
        let instant = self.instant();
        let machine = &mut self.machines[index];
        let time = machine.time(self.now);
        let Some(Process {
            replica,
            runtime: Runtime::Bare(bare),
            ..
        }) = &mut machine.process
        else {
            return;
        };
        let mut out = Out::new();
        if bare.state.is_some() && std::mem::replace(&mut bare.time, time) != time {
            bare.observer
                .run(Input::Clock(time), replica, &mut bare.state, &mut out);
        }
        if let Input::Saved(_) = input {
            bare.disk_monitor.on_saved(instant);
        }
        let observation = bare.observer.run(input, replica, &mut bare.state, &mut out);
        let zab = bare.state.as_ref().expect("the replica has started").zab();
        let health = bare.disk_monitor.update(instant, zab.pending_saves() > 0);
        let is_health_new = health != zab.disk_health;
        self.observe(index, observation, |world| world.execute(index, out));
        if is_health_new {
            self.step_bare(index, Input::Disk(health));
        }
    }

    pub(super) fn on_timer(&mut self, index: usize, timer: Timer) {
        match self.timers(index).get(&timer).copied() {
            Some(due) if due > self.now => {
                self.post(due - self.now, index, ProcessEvent::Timer(timer))
            }
            Some(_) => {
                self.timers(index).remove(&timer);
                self.step_bare(index, Input::Timeout(timer));
            }
            None => {}
        }
    }

    fn execute(&mut self, index: usize, out: Out<Replica>) {
        for command in out {
            match command {
                Command::Send(to, Msg::Peer(message)) => self.send(index, to, message),
                Command::Send(to, Msg::Output(Output::ToClient(output))) => {
                    self.respond(to, output)
                }
                Command::Send(..) | Command::ChooseRandom(..) => {}
                Command::Save(disk) => {
                    let process = self.machines[index].process.as_mut();
                    process.expect("the replica runs").pending.push_back(disk);
                }
                Command::CancelTimer(timer) => _ = self.timers(index).remove(&timer),
                Command::SetTimer(timer, range) => self.set_timer(index, timer, range),
            }
        }
    }

    fn set_timer(&mut self, index: usize, timer: Timer, range: Range<Duration>) {
        let machine = &mut self.machines[index];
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
        let due = self.now + after;
        if self
            .timers(index)
            .insert(timer, due)
            .is_none_or(|earlier| earlier > due)
        {
            self.post(after, index, ProcessEvent::Timer(timer));
        }
    }

    fn timers(&mut self, index: usize) -> &mut VecMap<Timer, Duration> {
        &mut self.machines[index]
            .bare_mut()
            .expect("the replica runs")
            .timers
    }
}
