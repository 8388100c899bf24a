//! The event loop: how a server handles each event, and what it does at the end of each iteration.
//!
//! An iteration handles all events that are ready. The actor's messages and saves collect in the
//! [`Context`] until [`EventLoop::end_iteration`], so they share their packets and their flush.
//!
//! This module never waits, and it reaches sockets, disks and clocks only through the
//! [`Application`]. [`super::driver`] calls it on a real machine, and `tests/simulation` on a
//! simulated one.
//!
//! Spec: `spec/server/server.md`.

use super::timers::Timers;
use metrics::DiskMonitor;
use peer::encoding::Wire;
use peer::link_layer::{self, LinkLayer};
use peer::transport::Datagrams;
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::{Duration, Instant};
use storage::{Save, Saves};
use types::quorum::ServerSet;
use zab::{DiskHealth, Payload, Storage, Zab};

/// The time after which an iteration leaves the remaining peer messages to the next one.
const MESSAGE_TIME_SLICE: Duration = Duration::from_millis(3);

/// An actor that contains Zab, together with its state and its I/O.
pub trait Application: Sized {
    /// The data that Zab replicates.
    type Payload: Payload;
    /// A message between two servers.
    type Message: Wire<Payload = Self::Payload>;
    /// A timer of the actor.
    type Timer: Ord + Clone;
    /// An input of the actor.
    type Input;
    /// The state of the actor.
    type State;

    /// The timer that stands for [`zab::Timer::Heartbeat`].
    const HEARTBEAT: Self::Timer;

    /// Returns the state of the actor.
    fn state(&self) -> &Self::State;
    /// Returns the replication protocol.
    fn zab(&self) -> &Zab<Self::Payload>;
    /// Returns the state of the replication protocol.
    fn zab_state(&self) -> &zab::State<Self::Payload>;
    /// Returns whether a client could notice that this server applies a transaction slightly later.
    /// Otherwise the leader may send it fewer and larger packets.
    fn has_readers(&self) -> bool {
        true
    }
    /// Returns whether the actor has failed and ignores all inputs. The loop then releases no more
    /// messages or saves.
    fn has_failed(&self) -> bool {
        false
    }

    /// Passes one input to the actor and carries out the resulting commands.
    fn step(&mut self, input: Self::Input, context: &mut Context<Self>);
    /// Converts an event to an input, and passes it to the actor.
    fn on_event(&mut self, event: Event<Self>, context: &mut Context<Self>);
    /// Passes the current time to the actor, if the actor uses a clock.
    fn update_clock(&mut self, _: &mut Context<Self>) {}

    /// Takes the application's own last steps of an iteration. It runs again after each timer that
    /// was set without a delay.
    fn after_events(&mut self, context: &mut Context<Self>);
    /// Runs after all steps of an iteration, before any of their effects leaves the process.
    fn before_output(&mut self, _: &mut Context<Self>) {}
    /// Runs when the datagrams of an iteration are sent and its saves are queued.
    fn after_output(&mut self, context: &Context<Self>);

    /// Returns the monotonic time that drives timers and paces datagrams.
    fn now(&self) -> Instant;
    /// Sends datagrams to another server. The transport is locked during the call.
    fn send(&mut self, datagrams: Datagrams<'_>);
    /// Queues the saves of one iteration behind all earlier saves. [`EventLoop::on_saved`] must be
    /// called when they become durable.
    fn save(&mut self, saves: Vec<Save<Self::Payload>>);
}

/// A fact that the event loop reports to its application.
pub enum Event<A: Application> {
    /// A message or a report from the link layer.
    Link(link_layer::Event<A::Message>),
    /// A timer has fired.
    Timeout(A::Timer),
    /// This number of pending saves, oldest first, have become durable.
    Saved(usize),
    /// A new measurement of the disk.
    Disk(DiskHealth),
    /// The servers with which a large message is making progress.
    Transferring(ServerSet),
    /// The servers to which this server is still sending a large amount of earlier data.
    Congested(ServerSet),
}

/// The event loop of one server.
pub struct EventLoop<A: Application> {
    /// The actor and its I/O.
    pub app: A,
    /// The links, the timers and the saves of the actor.
    pub context: Context<A>,
    disk: DiskMonitor,
    /// The time that the current iteration has spent on peer messages.
    message_time: Duration,
}

impl<A: Application> EventLoop<A> {
    /// Creates a loop without calling the actor. `seed` determines the jitter of the timers.
    pub fn new(app: A, link_layer: LinkLayer<A::Message>, seed: u64) -> Self {
        Self {
            disk: DiskMonitor::new(app.now(), app.zab().config.disk_timeout),
            message_time: Duration::ZERO,
            app,
            context: Context {
                link_layer,
                timers: Timers::new(seed),
                deferred: BTreeSet::new(),
                pending_saves: Vec::new(),
                saves: Saves::default(),
            },
        }
    }

    /// Returns the state of the actor.
    pub fn state(&self) -> &A::State {
        self.app.state()
    }

    /// Passes one input to the actor and carries out the resulting commands.
    #[inline]
    pub fn step(&mut self, input: A::Input) {
        self.app.step(input, &mut self.context);
    }

    /// Passes the current time to the actor.
    pub fn update_clock(&mut self) {
        self.app.update_clock(&mut self.context);
    }

    /// Reports that the oldest `count` saves are durable.
    ///
    /// Updates the clock first, so that the resulting commits see the current time.
    pub fn on_saved(&mut self, count: usize) {
        self.disk.on_saved(self.app.now());
        self.update_clock();
        self.report(Event::Saved(count));
    }

    /// Passes the received peer messages to the actor. Call this after giving datagrams to the
    /// transport.
    pub fn process_peer_messages(&mut self) {
        // Unread messages stay in the transport, whose flow control then slows their sender.
        if !self.context.link_layer.has_backlog() {
            self.context.link_layer.receive(self.app.now());
            self.deliver_messages();
        }
    }

    /// Passes one slice of the messages that have been read to the actor.
    fn deliver_messages(&mut self) {
        let Self { app, context, .. } = self;
        let start = app.now();
        let end = start + MESSAGE_TIME_SLICE.saturating_sub(self.message_time);
        let mut clock_updated = false;
        // The link layer repeats a report until the actor has it, and a failed actor never will.
        while !app.has_failed()
            && let Some(event) = context.link_layer.next_event(app.zab(), app.zab_state())
        {
            if !std::mem::replace(&mut clock_updated, true) {
                app.update_clock(context);
            }
            app.on_event(Event::Link(event), context);
            // The end of a transfer must not be reported before the messages that preceded it.
            let state = app.zab_state();
            let may_pause = state.serving() && state.congested.is_empty();
            if may_pause && context.link_layer.has_backlog() && app.now() >= end {
                break;
            }
        }
        if clock_updated {
            self.message_time += app.now() - start;
        }
    }

    /// Fires the timers that are due. Call this at the time that [`Self::deadline`] returned.
    pub fn on_timers(&mut self) {
        // The transport may have acknowledged a snapshot while the loop was busy. A status that
        // ignored it would make the leader send it again.
        if self.context.link_layer.has_backlog() {
            self.deliver_messages();
        } else {
            self.process_peer_messages();
        }
        if self.context.link_layer.has_backlog() {
            return;
        }
        let now = self.app.now();
        while let Some(timer) = self.context.timers.take_due(now) {
            self.update_clock();
            self.report(Event::Timeout(timer));
        }
        self.process_peer_messages();
    }

    /// Ends an iteration: takes its last steps, sends the datagrams, and queues the saves.
    pub fn end_iteration(&mut self) {
        self.fire_flexible_timer();
        self.report_progress();
        let Self { app, context, .. } = self;
        self.message_time = Duration::ZERO;
        app.after_events(context);
        while let Some(timer) = context.deferred.pop_first() {
            app.on_event(Event::Timeout(timer), context);
            app.after_events(context);
        }
        if app.has_failed() {
            return;
        }
        app.before_output(context);
        let now = app.now();
        let partners = app.zab_state().partners();
        let link_layer = &mut context.link_layer;
        link_layer.describe(app.zab(), app.zab_state(), app.has_readers());
        link_layer.transmit(now, partners, |datagrams| app.send(datagrams));
        // Queue the saves after sending. The log writer may preempt this thread, and the peers need
        // longer because they must both receive and save.
        if !context.pending_saves.is_empty() {
            app.save(context.pending_saves.split_off(0));
        }
        app.after_output(context);
    }

    /// Returns the time at which to call [`Self::on_timers`], unless another event occurs first.
    pub fn deadline(&self) -> Instant {
        let now = self.app.now();
        let link_layer = self.context.link_layer.deadline(now, self.app.zab_state());
        let timers = self.context.timers.next(self.flexible_timer().as_ref());
        let earliest = timers.into_iter().chain(link_layer).min();
        earliest.unwrap_or_else(|| now + Duration::from_secs(60))
    }

    /// Notifies the peers that this server is stopping, so that they need not wait for a timeout.
    pub fn send_shutdown_notice(&mut self) {
        let now = self.app.now();
        let mut transport = self.context.link_layer.transport();
        transport.close(now);
        transport.transmit(now, |datagrams| self.app.send(datagrams));
    }

    /// Returns the timer that needs no wake-up of its own. During an election or a synchronization,
    /// progress may depend on the heartbeat, so it is then exact.
    fn flexible_timer(&self) -> Option<A::Timer> {
        self.app.zab_state().serving().then_some(A::HEARTBEAT)
    }

    fn fire_flexible_timer(&mut self) {
        let now = self.app.now();
        let is_near = |timer: &A::Timer| self.context.timers.is_near(now, timer);
        let Some(timer) = self.flexible_timer().filter(is_near) else {
            return;
        };
        // As in `on_timers`, the status must reflect all messages that have arrived.
        self.process_peer_messages();
        if !self.context.link_layer.has_backlog() && self.context.timers.take_near(now, &timer) {
            self.update_clock();
            self.report(Event::Timeout(timer));
        }
    }

    /// Reports the health of the disk, the transfers and the congested links, if they have changed.
    fn report_progress(&mut self) {
        let now = self.app.now();
        let is_busy = self.app.zab_state().pending_saves() > 0;
        let health = self.disk.update(now, is_busy);
        if health != self.app.zab_state().disk_health {
            self.report(Event::Disk(health));
        }
        let peers = self.context.link_layer.transferring(now);
        if peers != self.app.zab_state().transferring {
            self.report(Event::Transferring(peers));
        }
        // Messages that arrive with the last acknowledgement of a transfer predate its effect. The
        // actor has already handled them here, so they do not make it send the same data again.
        let congested = self.context.link_layer.congested();
        if congested != self.app.zab_state().congested {
            self.report(Event::Congested(congested));
        }
    }

    fn report(&mut self, event: Event<A>) {
        self.app.on_event(event, &mut self.context);
    }
}

/// The part of the event loop that receives the actor's commands.
pub struct Context<A: Application> {
    /// The peer link layer, which carries messages between the actor and the other servers.
    pub link_layer: LinkLayer<A::Message>,
    timers: Timers<A::Timer>,
    /// The timers that were set without a delay. They fire at the end of this iteration.
    deferred: BTreeSet<A::Timer>,
    /// The saves of this iteration. They go to the log writer together.
    pending_saves: Vec<Save<A::Payload>>,
    saves: Saves,
}

impl<A: Application> Context<A> {
    /// Sets or resets a timer to fire after a random delay within `range`, by the clock of `app`. A
    /// timer without a delay fires at the end of this iteration.
    #[inline]
    pub fn set_timer(&mut self, app: &A, timer: A::Timer, range: Range<Duration>) {
        if range.end.is_zero() {
            self.deferred.insert(timer);
        } else {
            self.timers.set(app.now(), timer, range);
        }
    }

    /// Stops a timer, if it is running.
    #[inline]
    pub fn cancel_timer(&mut self, timer: &A::Timer) {
        self.deferred.remove(timer);
        self.timers.cancel(timer);
    }

    /// Requests that `storage` becomes durable. No later command waits for that, because the actor
    /// itself holds back the messages that depend on a save.
    #[inline]
    pub fn save(&mut self, storage: Storage<A::Payload>) {
        self.pending_saves.push(self.saves.next(storage));
    }
}
