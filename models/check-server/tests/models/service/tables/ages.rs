//! Tries every short sequence of changes, restarts and wrong clocks on znodes that expire.
//!
//! The idle time that the server assumes must never exceed the true one, and must include the time
//! that the server can know of.

use super::{Run, Verdict};
use crate::service::alone::{Alone, Reload};
use keepright_data::jute::CreateMode;
use keepright_server_models::service::script::Op;

const HOUR_MS: i64 = 60 * 60 * 1000;
const DAY_MS: i64 = 24 * HOUR_MS;

/// The idle time after which a znode is unused. No sequence lasts that long.
const LIMIT_MS: i64 = 20 * DAY_MS;

/// The idle time that a checkpoint may lose.
const PRECISION_MS: i64 = 100;

/// The time between two sweeps, and the duration of a restart.
const CHECK_MS: i64 = 1000;

const PATHS: [&str; 2] = ["/t", "/u"];

#[derive(Clone, Copy, Debug)]
enum Event {
    /// A session tick occurs when a checkpoint is due.
    Tick,
    /// Two days pass without a tick.
    Pause,
    Change(usize),
    /// The running server receives a snapshot in which the first znode has changed.
    Snapshot,
    /// The wall clock jumps by this number of milliseconds.
    Jump(i64),
    Restart(Reload, Machine),
}

/// The machine on which a server restarts.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Machine {
    Same,
    /// The boot id differs, and both clocks are ahead.
    Other,
    /// The boot id is the same, but the monotonic clock is ahead.
    Cloned,
}

/// The ghost state of a znode. All times are true times.
#[derive(Clone, Copy)]
struct Age {
    changed_ms: i64,
    /// The time from which the server counts without a checkpoint.
    measured_ms: i64,
    /// The latest time from which the server may count.
    counted_ms: i64,
    /// The idle time in the last checkpoint, unless the znode has changed since.
    stored_ms: Option<i64>,
}

#[derive(Clone)]
struct Ages {
    alone: Alone,
    ages: [Age; 2],
    /// The time of the last checkpoint, if it has the current boot id.
    checkpoint_ms: Option<i64>,
    /// Whether a clock is wrong. If both are wrong within one boot, no server can detect that.
    has_wrong_clock: bool,
}

pub fn check(alone: Alone) -> Verdict {
    for (mode, boot_id, length) in [
        (CreateMode::Container, 0, 3),
        (CreateMode::Ttl(LIMIT_MS), 1, 4),
    ] {
        let mut alone = alone.clone();
        (alone.config.container_check_ms, alone.config.boot_id) = (CHECK_MS, boot_id);
        if mode == CreateMode::Container {
            alone.config.container_never_used_ms = LIMIT_MS;
        }
        // The two clocks have different origins.
        alone.skew.stamp_ms = 100 * DAY_MS;
        alone.wait(CHECK_MS);
        alone.commit(&PATHS.map(|path| Op::Create(path, mode)))?;
        let ages = [Age::new(alone.now_ms); 2];
        let run = Ages {
            alone,
            ages,
            checkpoint_ms: None,
            has_wrong_clock: false,
        };
        run.explore(&[], length)
            .map_err(|what| format!("{what} ({mode:?})"))?;
    }
    Ok(())
}

impl Age {
    fn new(now_ms: i64) -> Self {
        Self {
            changed_ms: now_ms,
            measured_ms: now_ms,
            counted_ms: now_ms,
            stored_ms: None,
        }
    }
}

impl Run for Ages {
    type Event = Event;
    const EVENTS: &[Event] = &[
        Event::Tick,
        Event::Pause,
        Event::Change(0),
        Event::Change(1),
        Event::Snapshot,
        Event::Jump(PRECISION_MS / 2),
        Event::Jump(30 * DAY_MS),
        Event::Restart(Reload::Log, Machine::Same),
        Event::Restart(Reload::Snapshot, Machine::Cloned),
        Event::Restart(Reload::Transfer, Machine::Other),
    ];

    fn is_enabled(&self, event: Event) -> bool {
        !(self.has_wrong_clock && event.falsifies_clock())
    }

    fn step(&mut self, event: Event) -> Verdict {
        let alone = &mut self.alone;
        self.has_wrong_clock |= event.falsifies_clock();
        match event {
            Event::Tick => {
                alone.tick(CHECK_MS);
                self.checkpoint_ms = (alone.config.boot_id != 0).then_some(alone.now_ms);
                for age in &mut self.ages {
                    age.stored_ms = Some(alone.now_ms - age.counted_ms - PRECISION_MS);
                }
            }
            Event::Pause => alone.wait(2 * DAY_MS),
            Event::Change(index) => {
                alone.commit(&[Op::Set(PATHS[index], -1)])?;
                self.ages[index] = Age::new(alone.now_ms);
            }
            Event::Snapshot => {
                alone.skip(&[Op::Set(PATHS[0], -1)])?;
                alone.lead();
                self.ages[0] = Age::new(alone.now_ms);
                self.read_checkpoint();
            }
            Event::Jump(ms) => {
                alone.skew.stamp_ms += ms;
                alone.wait(0);
            }
            Event::Restart(how, machine) => self.restart(how, machine),
        }
        Ok(())
    }

    fn finish(mut self) -> Verdict {
        let limits = |(age, path): (&Age, _)| {
            [
                (age.changed_ms, true, path),
                (age.counted_ms + 1, false, path),
            ]
        };
        let mut limits = Vec::from_iter(self.ages.iter().zip(PATHS).flat_map(limits));
        limits.sort_unstable();
        for (since_ms, must_exist, path) in limits {
            self.alone.wait(since_ms + LIMIT_MS - self.alone.now_ms);
            self.alone.run(&|service, env| service.sweep(env));
            let when = if must_exist { "early" } else { "late" };
            ensure!(
                self.alone.service.tree().contains(path) == must_exist,
                "deletes {path} too {when}"
            );
        }
        Ok(())
    }
}

impl Event {
    fn falsifies_clock(self) -> bool {
        matches!(self, Self::Jump(_) | Self::Restart(_, Machine::Cloned))
    }
}

impl Ages {
    fn restart(&mut self, how: Reload, machine: Machine) {
        let alone = &mut self.alone;
        if machine != Machine::Same {
            alone.skew.elapsed_ms += HOUR_MS;
        }
        if machine == Machine::Other {
            alone.skew.stamp_ms += HOUR_MS;
            alone.config.boot_id *= 2; // An unknown id stays 0.
            self.checkpoint_ms = None;
        }
        alone.now_ms += CHECK_MS;
        alone.reload(how);
        for age in &mut self.ages {
            age.measured_ms = alone.now_ms;
        }
        self.read_checkpoint();
    }

    fn read_checkpoint(&mut self) {
        let now_ms = self.alone.now_ms;
        let since_checkpoint = self.checkpoint_ms.map_or(0, |ms| now_ms - ms);
        for age in &mut self.ages {
            let stored_ms = age.stored_ms.map_or(0, |ms| ms + since_checkpoint);
            age.counted_ms = age.measured_ms.min(now_ms - stored_ms);
        }
    }
}
