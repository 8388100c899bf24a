//! The driver of all tests: an ensemble with its network, disks and timers, in virtual time.
//!
//! Everything that happens to a server is an [`Event`]. [`Cluster::take`] runs it on the runtime of
//! the models, checks the invariants, and queues the resulting messages, saves and timeouts. Tests
//! differ only in how they choose the next event:
//!
//! * Scripts and reaction tables name it, with methods such as [`Cluster::deliver`].
//! * Transcripts take messages from the network with [`Cluster::intercept`].
//! * Timed scenarios and random schedules follow the clock with [`Cluster::step`].
//! * Random walks ignore the clock, and draw any event that is possible.
//!
//! Spec: `spec/protocol/assumptions.md`.

mod checks;
mod environment;
mod queries;

pub use checks::{
    JOINING_WITNESS, RECONFIG_WITNESSES, RECOVERY_WITNESS, STANDALONE_WITNESS, witnesses_except,
};
pub use environment::Faults;

use crate::seeds::Random;
use environment::Environment;
use keepright_properties::invariants::{self, Invariant, Record};
use keepright_properties::runtime::{Input, Runtime, Step};
use keepright_properties::{Envelope, Process, Writes, transaction};
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::small::VecMap;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{Config, Message, Msg, Out, Snapshot, State, StepOutcome, Storage, Timer, Zab};
use std::borrow::Cow;
use std::time::Duration;

/// An ensemble and its environment.
pub struct Cluster {
    pub zab: Zab<Writes>,
    pub nodes: VecMap<ServerId, Process>,
    pub record: Record<u8>,
    pub faults: Faults,
    /// The priorities of the servers that do not have the default.
    pub priorities: VecMap<ServerId, u16>,
    /// The source of all randomness in the environment.
    pub random: Random,
    /// Every message that was sent, with the time of sending.
    pub sent: Vec<(u64, Envelope)>,
    /// Virtual time in microseconds.
    pub now: u64,
    /// Whether a save completes before any other event, unless its disk hangs.
    pub instant_saves: bool,
    /// Whether each step must refine the abstract specification.
    pub checks_refinement: bool,
    /// If this is `Some`, it collects the violated invariants. Otherwise a violation fails the
    /// test.
    pub violated: Option<Vec<&'static str>>,
    invariants: Vec<Invariant<Writes>>,
    environment: Environment,
}

/// Something that happens to one server.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// The server starts from its disk.
    Start(ServerId),
    /// The server crashes. This many of its oldest pending saves survive.
    Crash(ServerId, usize),
    /// A message arrives.
    Deliver(Envelope),
    /// A timer fires.
    Fire(ServerId, Timer),
    /// This many of the oldest pending saves become durable.
    Flush(ServerId, usize),
    /// The runtime passes an input.
    Input(ServerId, Msg<Writes>),
    /// The service takes a snapshot of everything that the server has delivered.
    Snapshot(ServerId),
    /// The service forbids the server to lead, or allows it again.
    Decline(ServerId, bool),
}

impl Event {
    /// Returns the server that takes the step.
    pub fn server(&self) -> ServerId {
        match self {
            Self::Deliver(envelope) => envelope.dst,
            Self::Start(id)
            | Self::Crash(id, _)
            | Self::Fire(id, _)
            | Self::Flush(id, _)
            | Self::Input(id, _)
            | Self::Snapshot(id)
            | Self::Decline(id, _) => *id,
        }
    }
}

/// The effects of one step.
#[derive(Debug, Default)]
pub struct Effects {
    pub outcome: StepOutcome,
    pub changed: bool,
    pub sent: Vec<Envelope>,
    /// The timers that were set, each with its duration, or cancelled (`None`).
    pub timers: Vec<(Timer, Option<Duration>)>,
    /// The saves that the server requested.
    pub saved: Vec<Storage<Writes>>,
}

impl Effects {
    /// Returns the messages that the step has sent, except statuses.
    pub fn without_statuses(mut self) -> Vec<Envelope> {
        self.sent.retain(|it| !is_status(it));
        self.sent
    }

    /// Returns the duration with which the step has set `timer`.
    pub fn duration(&self, timer: Timer) -> Option<Duration> {
        self.timers.iter().rfind(|(it, _)| *it == timer)?.1
    }
}

/// Returns the transaction that proposes these servers as the voters. The ids must be 1 to 6.
pub fn voters(ids: &[u64]) -> u8 {
    assert!(ids.iter().all(|id| (1..=6).contains(id)), "{ids:?}");
    transaction::proposing(ids.iter().copied().map(ServerId).collect())
}

/// Returns whether a message belongs to the election.
pub fn is_status(envelope: &Envelope) -> bool {
    matches!(envelope.message, Message::Status(_))
}

/// Returns the server id with this number.
pub fn s(id: u64) -> ServerId {
    ServerId(id)
}

/// Returns the set of the servers with these numbers.
pub fn set(ids: &[u64]) -> ServerSet {
    ids.iter().copied().map(s).collect()
}

/// Returns the zxid with this epoch and counter.
pub fn z(epoch: u32, counter: u32) -> Zxid {
    Zxid::new(Epoch(epoch), counter)
}

/// Returns a configuration with timeouts that suit a simulation. The voters have the ids from 1,
/// and the observers have the following ids.
pub fn config(voters: u64, observers: u64) -> Config {
    let observers = (voters + 1..=voters + observers).map(ServerId).collect();
    let voters = (1..=voters).map(ServerId).collect();
    Config {
        heartbeat: Duration::from_millis(100),
        peer_timeout: Duration::from_millis(1000),
        establish_timeout: Duration::from_millis(2000),
        finalize_wait: Duration::from_millis(200),
        candidate_timeout: Duration::from_millis(400),
        reconfig_enabled: true,
        ..Config::new(Membership::majority(voters).with_observers(observers))
            .without(keepright_zab::Feature::ALL)
    }
}

fn empty_server() -> Process {
    Process::down(Storage::default())
}

impl Cluster {
    /// Creates a cluster in which every server is down and has an empty disk.
    pub fn new(config: Config) -> Self {
        Self::of(Zab::new(config))
    }

    /// Creates such a cluster from an actor, which may be a mutant.
    pub fn of(zab: Zab<Writes>) -> Self {
        let config = &zab.config;
        let all: ServerSet = config.membership.voters.union(&config.membership.observers);
        Self {
            nodes: all.iter().map(|id| (id, empty_server())).collect(),
            zab,
            record: Record::default(),
            faults: Faults::NONE,
            priorities: VecMap::new(),
            random: Random(1),
            sent: Vec::new(),
            now: 0,
            instant_saves: false,
            checks_refinement: false,
            violated: None,
            invariants: invariants::general(),
            environment: Environment::default(),
        }
    }

    /// Adds servers that are not in the configured membership.
    pub fn with_non_members(mut self, ids: &[u64]) -> Self {
        for id in ids {
            self.nodes.insert(ServerId(*id), empty_server());
        }
        self
    }

    /// Sets the seed of the environment.
    pub fn with_seed(mut self, seed: u64) -> Self {
        self.random = Random(seed);
        self
    }

    /// Creates a cluster and starts every server.
    pub fn started(config: Config, seed: u64) -> Self {
        let mut cluster = Self::new(config).with_seed(seed);
        cluster.start_all();
        cluster
    }

    /// Creates a cluster and runs it until all servers serve under one leader.
    pub fn established(config: Config, seed: u64) -> Self {
        let mut cluster = Self::started(config, seed);
        cluster.until("all servers serve", Self::all_serve);
        cluster
    }

    /// Returns the disk of a server for modification.
    pub fn disk_mut(&mut self, id: ServerId) -> &mut Storage<Writes> {
        &mut self.nodes.get_mut(&id).expect("the server exists").disk
    }

    /// Makes an event happen now, even if it is not queued or its link is cut. The result omits the
    /// effects of the instant saves that follow it.
    pub fn take(&mut self, event: &Event) -> Effects {
        let id = event.server();
        let priority = self.priorities.get(&id).copied();
        self.zab.config.priority = priority.unwrap_or(Config::DEFAULT_PRIORITY);
        let node = self.nodes.get_mut(&id).expect("the server exists");
        if let Event::Flush(_, count) | Event::Crash(_, count) = *event
            && let Some(last) = node.unsaved.drain(..count).next_back()
        {
            node.disk = last;
        }
        let before = node.state.take();
        let pending = node.unsaved.len();
        let process = Process {
            unsaved: std::mem::take(&mut node.unsaved),
            ..Process::down(node.disk.clone())
        };
        let (step, outcome, changed) = execute(&self.zab, event, before.as_ref(), process);
        *node = step.process;
        let effects = Effects {
            outcome,
            changed,
            sent: step.sent.into_vec(),
            timers: step.timers.into_vec(),
            saved: node.unsaved.get(pending..).unwrap_or_default().to_vec(),
        };
        self.record.sent_before_durable |= step.sent_before_durable;
        self.check(event, before.as_ref(), &effects);
        self.apply(event, &effects);
        effects
    }
}

/// Short forms of [`Cluster::take`] for scripts.
impl Cluster {
    pub fn start(&mut self, id: ServerId) -> Effects {
        self.take(&Event::Start(id))
    }

    pub fn start_all(&mut self) {
        for id in self.ids() {
            self.start(id);
        }
    }

    /// Crashes the servers that run, and starts all servers.
    pub fn restart_all(&mut self) {
        for id in self.ids() {
            if self.up(id) {
                self.crash(id, 0);
            }
        }
        while self.intercept().is_some() {}
        self.start_all();
    }

    pub fn crash(&mut self, id: ServerId, kept: usize) {
        self.take(&Event::Crash(id, kept));
    }

    pub fn deliver(&mut self, envelope: &Envelope) -> Effects {
        self.take(&Event::Deliver(envelope.clone()))
    }

    pub fn deliver_from(&mut self, from: u64, to: u64, message: Message<Writes>) -> Effects {
        let src = s(from);
        let dst = s(to);
        self.take(&Event::Deliver(Envelope { src, dst, message }))
    }

    /// Delivers the latest status of server `from` to server `to`.
    pub fn deliver_status(&mut self, from: u64, to: u64) -> Effects {
        self.deliver_from(from, to, self.status(from))
    }

    pub fn fire(&mut self, id: ServerId, timer: Timer) -> Effects {
        self.take(&Event::Fire(id, timer))
    }

    pub fn flush(&mut self, id: ServerId, count: usize) -> Effects {
        assert!(count > 0, "no save is pending");
        self.take(&Event::Flush(id, count))
    }

    pub fn input(&mut self, id: ServerId, msg: Msg<Writes>) -> Effects {
        self.take(&Event::Input(id, msg))
    }

    pub fn snapshot(&mut self, id: ServerId) -> Effects {
        self.take(&Event::Snapshot(id))
    }

    pub fn decline_leadership(&mut self, id: ServerId, declines: bool) -> Effects {
        self.take(&Event::Decline(id, declines))
    }

    /// Submits a transaction to the leader. Returns false if no leader can propose it.
    pub fn write(&mut self, number: u8) -> bool {
        let Some(leader) = self.leader() else {
            return false;
        };
        let can = self.state(leader).next_zxid().is_some();
        if can {
            self.input(leader, Msg::Propose(vec![number]));
        }
        can
    }
}

/// Runs an event on a server with the state `before` and the disk of `process`. Also returns the
/// handler's outcome, and whether the server has changed.
fn execute(
    zab: &Zab<Writes>,
    event: &Event,
    before: Option<&State<Writes>>,
    process: Process,
) -> (Step, StepOutcome, bool) {
    let id = event.server();
    let runtime = Runtime {
        zab,
        id,
        pending_saves: true,
        checks_refinement: false,
        on_handled: &|_, _, _| {},
    };
    let Some(before) = before else {
        assert_eq!(*event, Event::Start(id), "the server is down");
        let step = runtime.start(&process.disk).expect("the disk is complete");
        return (step, StepOutcome::default(), true);
    };
    let mut state = Cow::Borrowed(before);
    let mut out = Out::new();
    let mut run = |input: Input<'_>| input.run(zab, id, &mut state, &mut out);
    let outcome = match event {
        Event::Start(_) => panic!("server {id} is up"),
        Event::Crash(..) => {
            let step = Step::of(Process::down(process.disk));
            return (step, StepOutcome::default(), true);
        }
        Event::Deliver(envelope) => run(Input::Deliver(envelope)),
        Event::Fire(_, timer) => run(Input::Timeout(*timer)),
        Event::Flush(_, count) => run(Input::Local(Msg::Saved(*count))),
        Event::Input(_, msg) => run(Input::Local(msg.clone())),
        Event::Snapshot(_) => run(Input::Local(Msg::Snapshot(Snapshot {
            zxid: before.committed(),
            state: invariants::delivered(before).into_iter().cloned().collect(),
        }))),
        Event::Decline(_, declines) => zab.decline_leadership(id, &mut state, *declines, &mut out),
    };
    let changed = matches!(state, Cow::Owned(_));
    let step = runtime.execute(Step::of(process), state, out);
    (step, outcome, changed)
}
