//! The network, the disks and the timers of a cluster, and their faults.
//!
//! One queue holds the messages in flight, the pending saves and the running timers.

use super::{Cluster, Effects, Event};
use keepright_properties::Envelope;
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use keepright_types::small::VecMap;
use keepright_zab::{DiskHealth, Msg};
use std::collections::{HashSet, VecDeque};
use std::time::Duration;

/// The behaviour of the network and the disks. Durations are in microseconds.
#[derive(Clone, Copy, Debug)]
pub struct Faults {
    /// The percentage of messages that are lost.
    pub loss: u8,
    /// The percentage of messages that arrive twice.
    pub duplicate: u8,
    /// The minimum and maximum delay of a message.
    pub delay: (u64, u64),
    /// The minimum and maximum duration of a save.
    pub save: (u64, u64),
}

impl Faults {
    /// A reliable, ordered network and disks, both with a delay of 1 ms.
    pub const NONE: Self = Self {
        loss: 0,
        duplicate: 0,
        delay: (1000, 1000),
        save: (1000, 1000),
    };
}

#[derive(Default)]
pub(super) struct Environment {
    /// The future events with their times, ordered by time and then by creation.
    queue: VecDeque<(u64, Event)>,
    /// The links that lose all messages, each with its sender and its recipient.
    cut: Vec<(ServerId, ServerId)>,
    /// The duration of each server's timers, in percent of the configured one. The default is 100.
    clocks: VecMap<ServerId, u64>,
    paused: ServerSet,
    /// The events that became due while their servers were paused.
    held: Vec<Event>,
    /// The servers whose disks hang.
    hung: ServerSet,
    /// An index of [`Cluster::sent`], if the network keeps its messages forever.
    kept: Option<HashSet<Envelope>>,
}

/// The clock.
impl Cluster {
    /// Advances the time to the next queued event, and processes it.
    pub fn step(&mut self) {
        let Some((time, event)) = self.environment.queue.pop_front() else {
            return;
        };
        self.now = time;
        match &event {
            Event::Deliver(envelope) if !self.arrives(envelope) => {}
            Event::Flush(id, _) if self.environment.hung.contains(*id) => {}
            _ if self.is_paused(event.server()) => self.environment.held.push(event),
            _ => _ = self.take(&event),
        }
    }

    /// Advances the time by `duration`.
    pub fn run(&mut self, duration: Duration) {
        let end = self.now + micros(duration);
        while matches!(self.environment.queue.front(), Some((time, _)) if *time <= end) {
            self.step();
        }
        self.now = end;
    }

    pub fn run_ms(&mut self, milliseconds: u64) {
        self.run(Duration::from_millis(milliseconds));
    }

    /// Runs until `done` is true, and returns the elapsed time. Panics after 30 s of virtual time.
    pub fn until(&mut self, what: &str, done: impl Fn(&Self) -> bool) -> Duration {
        let start = self.now;
        while !done(self) {
            self.step_before(start + 30_000_000, what);
        }
        Duration::from_micros(self.now - start)
    }

    fn step_before(&mut self, deadline: u64, what: &str) {
        assert!(
            self.now < deadline && !self.environment.queue.is_empty(),
            "timed out waiting until {what}\n{}",
            self.describe()
        );
        self.step();
    }

    /// Scales the duration of a server's future timers.
    pub fn set_clock(&mut self, id: ServerId, percent: u64) {
        self.environment.clocks.insert(id, percent);
    }

    /// Returns whether an event is queued.
    pub fn is_queued(&self, event: &Event) -> bool {
        self.times_of(event).next().is_some()
    }

    /// Updates the queue after a step.
    pub(super) fn apply(&mut self, event: &Event, effects: &Effects) {
        let id = event.server();
        match event {
            Event::Fire(..) => self.cancel(event),
            Event::Crash(..) => {
                let survives = |it: &Event| it.server() != id || matches!(it, Event::Deliver(_));
                self.environment.queue.retain(|(_, it)| survives(it));
                self.environment.held.retain(|it| it.server() != id);
                self.environment.paused.remove(id);
            }
            // A script may complete saves before they are due.
            Event::Flush(..) => {
                let earlier = self.nodes[&id].unsaved.len() - effects.saved.len();
                for _ in earlier..self.queued_saves(id) {
                    self.cancel(&Event::Flush(id, 1));
                }
            }
            _ => {}
        }
        for &(timer, duration) in &effects.timers {
            self.cancel(&Event::Fire(id, timer));
            if let Some(duration) = duration {
                let percent = self.environment.clocks.get(&id).unwrap_or(&100);
                self.schedule(micros(duration) * percent / 100, Event::Fire(id, timer));
            }
        }
        if !self.instant_saves {
            effects.saved.iter().for_each(|_| self.schedule_save(id));
        }
        for envelope in &effects.sent {
            self.transmit(envelope);
        }
        if self.instant_saves
            && !self.environment.hung.contains(id)
            && !self.nodes[&id].unsaved.is_empty()
        {
            self.flush(id, 1);
        }
    }

    fn schedule(&mut self, after: u64, event: Event) {
        let due = self.now + after;
        let queue = &mut self.environment.queue;
        let index = queue.partition_point(|(time, _)| *time <= due);
        queue.insert(index, (due, event));
    }

    /// Removes the first occurrence of an event from the queue.
    fn cancel(&mut self, event: &Event) {
        let queue = &mut self.environment.queue;
        if let Some(index) = queue.iter().position(|(_, queued)| queued == event) {
            queue.remove(index);
        }
    }

    fn times_of(&self, event: &Event) -> impl Iterator<Item = u64> {
        let queue = self.environment.queue.iter();
        queue.filter_map(move |(time, queued)| (queued == event).then_some(*time))
    }
}

/// The network.
impl Cluster {
    /// Returns the messages in flight, in the order in which they are due.
    pub fn in_flight(&self) -> impl Iterator<Item = &Envelope> {
        let queue = self.environment.queue.iter();
        queue.filter_map(|(_, event)| match event {
            Event::Deliver(envelope) => Some(envelope),
            _ => None,
        })
    }

    /// Removes the next message from the network without delivering it.
    pub fn intercept(&mut self) -> Option<Envelope> {
        let next = self.in_flight().next()?.clone();
        self.lose(&next);
        Some(next)
    }

    /// Removes one copy of a message from the network.
    pub fn lose(&mut self, envelope: &Envelope) {
        self.cancel(&Event::Deliver(envelope.clone()));
    }

    /// Returns whether a message can reach its recipient now.
    pub fn arrives(&self, &Envelope { src, dst, .. }: &Envelope) -> bool {
        self.nodes.contains_key(&dst) && self.up(dst) && !self.environment.cut.contains(&(src, dst))
    }

    /// Makes the network a set that only grows, as in the models. [`Self::sent`] then has each
    /// message once, and the clock delivers none of them.
    pub fn keep_messages(&mut self) {
        self.environment.kept = Some(HashSet::new());
    }

    /// Returns whether a message was sent after [`Self::keep_messages`].
    pub fn is_kept(&self, envelope: &Envelope) -> bool {
        let kept = self.environment.kept.as_ref();
        kept.is_some_and(|kept| kept.contains(envelope))
    }

    /// Cuts the link between two servers in both directions.
    pub fn cut(&mut self, a: ServerId, b: ServerId) {
        self.cut_one_way(a, b);
        self.cut_one_way(b, a);
    }

    /// Cuts the link between two servers in one direction.
    pub fn cut_one_way(&mut self, from: ServerId, to: ServerId) {
        self.environment.cut.push((from, to));
    }

    /// Cuts all links of a server.
    pub fn isolate(&mut self, id: ServerId) {
        for other in self.ids() {
            self.cut(id, other);
        }
    }

    /// Keeps only these links, and reports them to the running servers as a runtime does.
    pub fn connect(&mut self, links: &[[u64; 2]]) {
        self.heal();
        for id in self.ids() {
            let is_linked =
                |it: &ServerId| links.contains(&[id.0, it.0]) || links.contains(&[it.0, id.0]);
            let (peers, others): (Vec<_>, _) = self.ids().into_iter().partition(is_linked);
            others.into_iter().for_each(|other| self.cut(id, other));
            if self.up(id) {
                self.input(id, Msg::Links(peers.into_iter().collect()));
            }
        }
    }

    /// Restores all links.
    pub fn heal(&mut self) {
        self.environment.cut.clear();
    }

    fn transmit(&mut self, envelope: &Envelope) {
        if self.is_kept(envelope) {
            return;
        }
        self.sent.push((self.now, envelope.clone()));
        if let Some(kept) = &mut self.environment.kept {
            kept.insert(envelope.clone());
            return;
        }
        let copies = match (
            self.random.chance(self.faults.loss),
            self.random.chance(self.faults.duplicate),
        ) {
            (true, _) => 0,
            (false, false) => 1,
            (false, true) => 2,
        };
        for _ in 0..copies {
            let after = self.random.between(self.faults.delay);
            self.schedule(after, Event::Deliver(envelope.clone()));
        }
    }
}

/// The disks and the processes.
impl Cluster {
    /// Holds back all saves of a server until [`Self::resume_disk`].
    pub fn hang_disk(&mut self, id: ServerId) {
        self.environment.hung.insert(id);
    }

    /// Hangs the disk of a server, and reports the stall as a runtime does.
    pub fn stall_disk(&mut self, id: ServerId) {
        self.hang_disk(id);
        self.input(id, Msg::Disk(DiskHealth::Stalled));
    }

    /// Completes the saves that became due while the disk hung.
    pub fn resume_disk(&mut self, id: ServerId) -> Effects {
        self.environment.hung.remove(id);
        match self.nodes[&id].unsaved.len() - self.queued_saves(id) {
            0 => Effects::default(),
            overdue => self.flush(id, overdue),
        }
    }

    /// Holds back all events for a server, including its timers, until it is resumed.
    pub fn pause(&mut self, id: ServerId) {
        self.environment.paused.insert(id);
    }

    pub fn is_paused(&self, id: ServerId) -> bool {
        self.environment.paused.contains(id)
    }

    pub fn resume(&mut self, id: ServerId) {
        self.environment.paused.remove(id);
        let held = self.environment.held.extract_if(.., |it| it.server() == id);
        for event in Vec::from_iter(held) {
            // A timer that fired while the server was paused is still due.
            if matches!(event, Event::Fire(..)) {
                self.cancel(&event);
            }
            self.schedule(1, event);
        }
    }

    /// Ends all faults of links, network and clocks, and resumes or restarts all servers.
    pub fn recover(&mut self) {
        self.heal();
        self.environment.clocks.clear();
        self.faults = Faults::NONE;
        for id in self.ids() {
            self.resume(id);
            if !self.up(id) {
                self.start(id);
            }
        }
    }

    /// Queues the completion of a save, after those of the server's earlier saves.
    fn schedule_save(&mut self, id: ServerId) {
        let flush = Event::Flush(id, 1);
        let last = self.times_of(&flush).max().unwrap_or(self.now);
        let after = self.random.between(self.faults.save);
        self.schedule(after.max(last - self.now), flush);
    }

    fn queued_saves(&self, id: ServerId) -> usize {
        self.times_of(&Event::Flush(id, 1)).count()
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).expect("the duration fits in 64 bits")
}
