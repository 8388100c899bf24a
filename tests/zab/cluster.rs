//! A set of servers and their disks that a test drives one step at a time.
//!
//! The cluster has no network and no clock. It returns all effects of a step to the caller, and
//! checks the invariants after every step. Both the timed simulation and the random walk use it.
//!
//! Spec: `spec/protocol/assumptions.md`.

use stateright::actor::{Actor, Command, Id};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use types::persistent::Vector;
use types::quorum::{Membership, ServerSet};
use types::{Epoch, ServerId, Zxid};
use verification::invariants::{self, Ensemble, Invariant, Record};
use zab::{
    Change, Config, DurableMark, Entry, Message, Msg, Out, Payload, Snapshot, State, StepOutcome,
    Storage, Timer, Zab,
};

/// The payload of the tests, whose transactions are numbers.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Numbers;

impl Payload for Numbers {
    type Txn = u32;
    type Snapshot = Vector<Entry<u32>>;

    fn describe(txn: &u32) -> String {
        match Self::change(txn) {
            None => txn.to_string(),
            Some(Change::Activate) => "activate".to_owned(),
            Some(Change::Propose(membership)) => {
                let ids = membership.voters.iter().map(|id| id.to_string());
                format!("voters({})", ids.collect::<Vec<_>>().join(","))
            }
        }
    }

    fn change(txn: &u32) -> Option<Change> {
        let voters = (1..31).filter(|id| txn >> id & 1 == 1).map(ServerId);
        (txn & ACTIVATE != 0).then(|| match *txn {
            ACTIVATE => Change::Activate,
            _ => Change::Propose(Membership::majority(voters.collect())),
        })
    }

    fn activation() -> Option<u32> {
        Some(ACTIVATE)
    }

    fn membership(snapshot: &Self::Snapshot) -> Option<Membership> {
        let proposed = |entry: &Entry<u32>| match Self::change(&entry.txn)? {
            Change::Propose(membership) => Some(membership),
            Change::Activate => None,
        };
        snapshot.iter().rev().find_map(proposed)
    }
}

/// The witnesses that require a reconfiguration. Only `reconfiguration.rs` and the walks reach
/// them.
pub const RECONFIG_WITNESSES: [&str; 2] = ["reconfiguration_delivered", "membership_activated"];
/// The witness that requires a standalone server. Only `lineage.rs` reaches it.
pub const STANDALONE_WITNESS: &str = "peer_rejected";
/// The witness that only the model `joining` records.
pub const JOINING_WITNESS: &str = "leader_dispensable";

/// The transaction that activates the proposed membership.
pub const ACTIVATE: u32 = 1 << 31;

/// Returns the transaction that proposes these servers as the voters.
pub fn voters(ids: &[u64]) -> u32 {
    ids.iter().fold(ACTIVATE, |all, id| all | 1 << id)
}

/// A message with its sender and recipient.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Envelope {
    pub src: ServerId,
    pub dst: ServerId,
    pub message: Message<Numbers>,
}

/// One server and its disk.
#[derive(Clone, Debug)]
pub struct Node {
    /// The durable storage.
    pub disk: Storage<Numbers>,
    /// The saves that are not durable yet, oldest first.
    pub unsaved: VecDeque<Storage<Numbers>>,
    /// `None` while the server is down.
    pub state: Option<State<Numbers>>,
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
    pub saved: Vec<Storage<Numbers>>,
}

/// The servers of an ensemble.
pub struct Cluster {
    pub zab: Zab<Numbers>,
    pub nodes: BTreeMap<ServerId, Node>,
    pub record: Record<u32>,
    /// If this is `Some`, it collects the violated invariants. Otherwise a violation fails the
    /// test.
    pub violated: Option<BTreeSet<&'static str>>,
    invariants: Vec<Invariant<Numbers>>,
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
    }
}

impl Cluster {
    /// Creates a cluster in which every server is down and has an empty disk.
    pub fn new(config: Config) -> Self {
        Self::of(Zab::new(config))
    }

    /// Creates such a cluster from an actor, which may be a mutant.
    pub fn of(zab: Zab<Numbers>) -> Self {
        let config = &zab.config;
        let down = || Node {
            disk: Storage::default(),
            unsaved: VecDeque::new(),
            state: None,
        };
        let all: ServerSet = config.membership.voters.union(&config.membership.observers);
        Self {
            nodes: all.iter().map(|id| (id, down())).collect(),
            zab,
            record: Record::default(),
            violated: None,
            invariants: invariants::general(),
        }
    }

    /// Adds servers that are not in the configured membership.
    pub fn with_non_members(mut self, ids: &[u64]) -> Self {
        let empty = Node {
            disk: Storage::default(),
            unsaved: VecDeque::new(),
            state: None,
        };
        let more = ids.iter().map(|id| (ServerId(*id), empty.clone()));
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
    pub fn state(&self, id: ServerId) -> &State<Numbers> {
        self.nodes[&id].state.as_ref().expect("the server is up")
    }

    /// Starts a server from its disk.
    pub fn start(&mut self, id: ServerId) -> Effects {
        assert!(!self.up(id), "{id:?} is up");
        let mut out = Out::new();
        let storage = Some(self.nodes[&id].disk.clone());
        let state = self.zab.on_start(id.into(), &storage, &mut out);
        self.conclude(id, None, state, true, out)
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
        let Envelope { src, dst, message } = envelope.clone();
        self.step(dst, |zab, id, state, out| {
            zab.handle(id, state, src.into(), Msg::Peer(message), out)
        })
    }

    /// Passes an input from the runtime to a running server.
    pub fn input(&mut self, id: ServerId, msg: Msg<Numbers>) -> Effects {
        self.step(id, |zab, id, state, out| {
            zab.handle(id, state, id, msg, out)
        })
    }

    /// Sets whether the service of a server forbids it to lead.
    pub fn decline_leadership(&mut self, id: ServerId, declines: bool) -> Effects {
        self.step(id, |zab, _, state, out| {
            zab.decline_leadership(id, state, declines, out)
        })
    }

    /// Fires a timer of a running server.
    pub fn fire(&mut self, id: ServerId, timer: Timer) -> Effects {
        self.step(id, |zab, id, state, out| {
            zab.handle_timeout(id, state, &timer, out)
        })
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
    pub fn delivered(&self, id: ServerId) -> Vec<u32> {
        let delivered = invariants::delivered(self.state(id));
        delivered.iter().map(|entry| entry.txn).collect()
    }

    /// Returns a summary of a server's disk.
    pub fn mark(&self, id: ServerId) -> DurableMark {
        DurableMark::from(&self.nodes[&id].disk)
    }

    fn step(
        &mut self,
        id: ServerId,
        handler: impl FnOnce(
            &Zab<Numbers>,
            Id,
            &mut Cow<'_, State<Numbers>>,
            &mut Out<Numbers>,
        ) -> StepOutcome,
    ) -> Effects {
        let before = self
            .nodes
            .get_mut(&id)
            .and_then(|node| node.state.take())
            .expect("the server is up");
        let mut state = Cow::Borrowed(&before);
        let mut out = Out::new();
        let outcome = handler(&self.zab, id.into(), &mut state, &mut out);
        let changed = matches!(state, Cow::Owned(_));
        let after = state.into_owned();
        let effects = self.conclude(id, Some(before), after, changed, out);
        Effects { outcome, ..effects }
    }

    fn conclude(
        &mut self,
        id: ServerId,
        before: Option<State<Numbers>>,
        after: State<Numbers>,
        changed: bool,
        out: Out<Numbers>,
    ) -> Effects {
        if self.zab.hooks.is_none() {
            after.assert_valid();
        }
        let mut effects = Effects {
            changed,
            ..Effects::default()
        };
        let node = self.nodes.get_mut(&id).expect("the server exists");
        for command in out {
            match command {
                Command::Send(dst, Msg::Peer(message)) => {
                    self.record.sent_before_durable |=
                        !invariants::is_durable(&node.disk, &message);
                    let dst = ServerId::from_actor(dst).expect("a server's id");
                    effects.sent.push(Envelope {
                        src: id,
                        dst,
                        message,
                    });
                }
                Command::Send(..) => panic!("an input of the runtime was sent to a peer"),
                Command::Save(storage) => {
                    node.unsaved.push_back(storage.clone());
                    effects.saved.push(storage);
                }
                Command::SetTimer(timer, range) => effects.timers.push((timer, Some(range.start))),
                Command::CancelTimer(timer) => effects.timers.push((timer, None)),
                Command::ChooseRandom(..) => panic!("Zab uses no randomness"),
            }
        }
        node.state = Some(after);
        let after = self.nodes[&id]
            .state
            .as_ref()
            .expect("the state was just stored");
        let others = |id| self.nodes[&id].state.as_ref();
        if changed {
            self.record.observe(id, before.as_ref(), after, others);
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

    fn observe<R>(&self, look: impl FnOnce(&Ensemble<'_, Numbers>) -> R) -> R {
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
        let line = |(id, node): (&ServerId, &Node)| {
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
