//! A set of servers and their disks that a test drives one step at a time.
//!
//! The servers run on the same runtime as in the models. The cluster has no network and no clock.
//! It returns all effects of a step to the caller, and checks the invariants after every step. Both
//! the timed simulation and the random walk use it.
//!
//! Spec: `spec/protocol/assumptions.md`.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use types::quorum::{Membership, ServerSet};
use types::{Epoch, ServerId, Zxid};
use verification::invariants::{self, Ensemble, Invariant, Record};
use verification::runtime::{Input, Runtime, Step};
use verification::{Envelope, Process, Writes, transaction};
use zab::{Config, DurableMark, Msg, Out, Snapshot, State, StepOutcome, Storage, Timer, Zab};

/// The witnesses that require a reconfiguration. Only `reconfiguration.rs` and the walks reach
/// them.
pub const RECONFIG_WITNESSES: [&str; 2] = ["reconfiguration_delivered", "membership_activated"];
/// The witness that requires a standalone server. Only `lineage.rs` reaches it.
pub const STANDALONE_WITNESS: &str = "peer_rejected";
/// The witness that only the model `joining` records.
pub const JOINING_WITNESS: &str = "leader_dispensable";

/// Returns the transaction that proposes these servers as the voters. The ids must be 1 to 6.
pub fn voters(ids: &[u64]) -> u8 {
    assert!(ids.iter().all(|id| (1..=6).contains(id)), "{ids:?}");
    transaction::proposing(ids.iter().copied().map(ServerId).collect())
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

/// The servers of an ensemble.
pub struct Cluster {
    pub zab: Zab<Writes>,
    pub nodes: BTreeMap<ServerId, Process>,
    pub record: Record<u8>,
    /// If this is `Some`, it collects the violated invariants. Otherwise a violation fails the
    /// test.
    pub violated: Option<BTreeSet<&'static str>>,
    invariants: Vec<Invariant<Writes>>,
}

/// Returns the server id with this number.
pub fn s(id: u64) -> ServerId {
    ServerId(id)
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
        ..Config::new(Membership::majority(voters).with_observers(observers))
            .without(zab::Feature::ALL)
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
            violated: None,
            invariants: invariants::general(),
        }
    }

    /// Adds servers that are not in the configured membership.
    pub fn with_non_members(mut self, ids: &[u64]) -> Self {
        let more = ids.iter().map(|id| (ServerId(*id), empty_server()));
        self.nodes.extend(more);
        self
    }

    pub fn ids(&self) -> Vec<ServerId> {
        self.nodes.keys().copied().collect()
    }

    pub fn up(&self, id: ServerId) -> bool {
        self.nodes[&id].state.is_some()
    }

    /// Returns the state of a running server.
    pub fn state(&self, id: ServerId) -> &State<Writes> {
        self.nodes[&id].state.as_ref().expect("the server is up")
    }

    /// Starts a server from its disk.
    pub fn start(&mut self, id: ServerId) -> Effects {
        assert!(!self.up(id), "{id:?} is up");
        let step = self.runtime(id).start(&self.nodes[&id].disk);
        self.conclude(id, None, step.expect("the disk is complete"), 0, true)
    }

    /// Crashes a server. The oldest `kept` of its pending saves survive.
    pub fn crash(&mut self, id: ServerId, kept: usize) {
        let node = self.nodes.get_mut(&id).expect("the server exists");
        node.state = None;
        if let Some(last) = node.unsaved.drain(..kept).next_back() {
            node.disk = last;
        }
        node.unsaved.clear();
        self.check();
    }

    /// Delivers a message to a running server.
    pub fn deliver(&mut self, envelope: &Envelope) -> Effects {
        self.handle(envelope.dst, &Input::Deliver(envelope))
    }

    /// Delivers a message to a copy of its recipient, and returns that copy and its commands.
    /// Returns `None` if the recipient is down.
    pub fn deliver_to_copy(
        &self,
        envelope: &Envelope,
    ) -> Option<(Cow<'_, State<Writes>>, Out<Writes>)> {
        let mut state = Cow::Borrowed(self.nodes[&envelope.dst].state.as_ref()?);
        let mut out = Out::new();
        let _ = Input::Deliver(envelope).run(&self.zab, envelope.dst, &mut state, &mut out);
        Some((state, out))
    }

    /// Passes an input from the runtime to a running server.
    pub fn input(&mut self, id: ServerId, msg: Msg<Writes>) -> Effects {
        self.handle(id, &Input::Local(msg))
    }

    /// Sets whether the service of a server forbids it to lead.
    pub fn decline_leadership(&mut self, id: ServerId, declines: bool) -> Effects {
        self.step(id, |zab, state, out| {
            zab.decline_leadership(id, state, declines, out)
        })
    }

    /// Fires a timer of a running server.
    pub fn fire(&mut self, id: ServerId, timer: Timer) -> Effects {
        self.handle(id, &Input::Timeout(timer))
    }

    /// Makes the oldest `count` pending saves of a server durable.
    pub fn flush(&mut self, id: ServerId, count: usize) -> Effects {
        let node = self.nodes.get_mut(&id).expect("the server exists");
        node.disk = node
            .unsaved
            .drain(..count)
            .next_back()
            .expect("a save is pending");
        self.input(id, Msg::Saved(count))
    }

    /// Takes a snapshot of everything that a server has delivered.
    pub fn snapshot(&mut self, id: ServerId) -> Effects {
        let state = self.state(id);
        let snapshot = Snapshot {
            zxid: state.committed(),
            state: invariants::delivered(state).into_iter().cloned().collect(),
        };
        self.input(id, Msg::Snapshot(snapshot))
    }

    /// Returns the transactions that a server has delivered, in order.
    pub fn delivered(&self, id: ServerId) -> Vec<u8> {
        let delivered = invariants::delivered(self.state(id));
        delivered.iter().map(|entry| entry.txn).collect()
    }

    /// Returns a summary of a server's disk.
    pub fn mark(&self, id: ServerId) -> DurableMark {
        DurableMark::from(&self.nodes[&id].disk)
    }

    fn runtime(&self, id: ServerId) -> Runtime<'_> {
        Runtime {
            zab: &self.zab,
            id,
            pending_saves: true,
            separates_notices: false,
            checks_refinement: false,
            on_handled: &|_, _, _| {},
        }
    }

    fn handle(&mut self, id: ServerId, input: &Input<'_>) -> Effects {
        self.step(id, |zab, state, out| input.run(zab, id, state, out))
    }

    fn step(
        &mut self,
        id: ServerId,
        handler: impl FnOnce(&Zab<Writes>, &mut Cow<'_, State<Writes>>, &mut Out<Writes>) -> StepOutcome,
    ) -> Effects {
        let mut process = self.nodes.remove(&id).expect("the server exists");
        let before = process.state.take().expect("the server is up");
        let pending = process.unsaved.len();
        let mut state = Cow::Borrowed(&before);
        let mut out = Out::new();
        let outcome = handler(&self.zab, &mut state, &mut out);
        let changed = matches!(state, Cow::Owned(_));
        let step = self.runtime(id).execute(Step::of(process), state, out);
        let effects = self.conclude(id, Some(&before), step, pending, changed);
        Effects { outcome, ..effects }
    }

    /// Records and checks the step of a server that had `pending` saves before it.
    fn conclude(
        &mut self,
        id: ServerId,
        before: Option<&State<Writes>>,
        step: Step,
        pending: usize,
        changed: bool,
    ) -> Effects {
        let effects = Effects {
            changed,
            sent: step.sent.into_vec(),
            timers: step.timers.into_vec(),
            saved: step.process.unsaved[pending..].to_vec(),
            ..Effects::default()
        };
        self.record.sent_before_durable |= step.sent_before_durable;
        self.nodes.insert(id, step.process);
        let after = self.nodes[&id].state.as_ref().expect("the server is up");
        let others = |id| self.nodes[&id].state.as_ref();
        if changed {
            self.record.observe(id, before, after, others);
        }
        if changed || !effects.sent.is_empty() {
            self.check();
        }
        effects
    }

    /// Returns the ids of the invariants that are violated in the current state.
    pub fn violations(&self) -> Vec<&'static str> {
        self.observe(|ensemble| {
            let violations = self.invariants.iter().filter(|i| !i.holds(ensemble));
            violations.map(|i| i.id).collect()
        })
    }

    /// Returns the ids of the witnesses that hold in the current state.
    pub fn witnessed(&self) -> Vec<&'static str> {
        self.observe(|ensemble| {
            let found = self.invariants.iter().filter(|i| (i.witness)(ensemble));
            found.map(|i| i.witness_id).collect()
        })
    }

    fn observe<R>(&self, look: impl FnOnce(&Ensemble<'_, Writes>) -> R) -> R {
        let servers: Vec<_> = self
            .nodes
            .iter()
            .map(|(id, node)| invariants::Server {
                id: *id,
                disk: &node.disk,
                state: node.state.as_ref(),
            })
            .collect();
        look(&Ensemble {
            zab: &self.zab,
            servers: &servers,
            record: &self.record,
        })
    }

    fn check(&mut self) {
        let violations = self.violations();
        if let Some(violated) = &mut self.violated {
            return violated.extend(violations);
        }
        assert!(
            violations.is_empty(),
            "broken: {violations:?}\n{}",
            self.describe()
        );
    }

    /// Describes each server on one line.
    pub fn describe(&self) -> String {
        let line = |(id, node): (&ServerId, &Process)| {
            format!(
                "{id:?} disk {:?} unsaved {} {}\n",
                DurableMark::from(&node.disk),
                node.unsaved.len(),
                match &node.state {
                    None => "down".to_owned(),
                    Some(state) => format!(
                        "committed {} last {} {:?}",
                        state.committed(),
                        state.storage().history.last_zxid(),
                        state.role()
                    ),
                }
            )
        };
        self.nodes.iter().map(line).collect()
    }
}
