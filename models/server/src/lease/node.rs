//! One replica of the lease model. Many states share it, so each of its steps is computed once.

use super::TICK_MS;
use super::bounds::{Bounds, Fault};
use crate::service::cache::{Store, pack};
use crate::service::replica::{NOW, line};
use keepright_data::members::Members;
use keepright_data::znode::TxnBody;
use keepright_engine::search::intern::Interned;
use keepright_engine::search::memo::Memo;
use keepright_service::clock::Time;
use keepright_service::message::RenewalStep;
use keepright_service::replica::{State, Timer};
use keepright_service::{Config, Input, Msg, Output, PeerMsg, Replica, TreePayload};
use keepright_types::{ServerId, Zxid};
use keepright_zab::{Feature, Storage, Zab};
use stateright::actor::{Command, Id, Out};
use std::time::Duration;

/// The number of zxids in an epoch, if the bounds allow a rollover.
pub const MAX_COUNTER: u32 = 5;

/// A deliberate bug. The model injects it into the inputs of the unmodified replica.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// A lease starts when its grant arrives, and not when it was requested.
    LeaseStartsAtGrant,
}

/// A running replica. Its saves complete at once, so its state also describes its disk.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Node {
    pub id: ServerId,
    pub state: State,
    /// Whether the timer of the jobs is set.
    pub has_jobs: bool,
    /// The logged transaction that ends the session of the lock's holder.
    pub expiry: Option<Zxid>,
}

/// An input with its recipient.
pub type Addressed = (ServerId, Interned<Input>);

pub struct Effects {
    pub after: Interned<Node>,
    pub to_peers: Vec<Addressed>,
    pub to_clients: Vec<(Id, Msg)>,
}

/// The code that all servers run.
pub struct Code {
    pub bounds: Bounds,
    bug: Option<Bug>,
    replicas: Memo<&'static Replica>,
    nodes: Store<Node>,
    inputs: Store<Input>,
    effects: Memo<&'static Effects>,
}

impl Node {
    pub fn leads(&self) -> bool {
        self.state.zab().is_leading() && self.state.zab().serving()
    }

    pub fn disk(&self) -> &Storage<TreePayload> {
        self.state.zab().storage()
    }
}

impl Code {
    pub fn new(bounds: Bounds, bug: Option<Bug>) -> Self {
        Self {
            bounds,
            bug,
            replicas: Memo::default(),
            nodes: Store::default(),
            inputs: Store::default(),
            effects: Memo::default(),
        }
    }

    pub fn ids(&self) -> impl Iterator<Item = ServerId> + use<> {
        (1..=self.bounds.servers.into()).map(ServerId)
    }

    pub fn input(&self, input: Input) -> Interned<Input> {
        self.inputs.intern(input)
    }

    pub fn replica(&self, id: ServerId, incarnation: u64) -> &'static Replica {
        self.replicas.get((id.0, incarnation), || {
            let lines = String::from_iter((1..=self.bounds.servers).map(|id| line(id, false)));
            let members = Members::parse(&lines).expect("the member list is valid");
            let mut zab = keepright_zab::Config {
                numbers_statuses: false,
                leader_transfer_wait: None,
                ..keepright_zab::Config::new(members.membership().clone())
            };
            if self.bounds.budget.allows(Fault::Rollover) {
                zab.max_counter = MAX_COUNTER;
            }
            let tick_time = Duration::from_millis(2 * TICK_MS.unsigned_abs());
            let mut config = Config::new(id, incarnation, tick_time);
            config.members = Some(members);
            config.local_sessions = self.bounds.budget.allows(Fault::Upgrade);
            config.local_sessions_upgrading = config.local_sessions;
            if self.bounds.budget.allows(Fault::Backlog) {
                config.job_budget = 1;
            }
            let zab = Zab::new(zab.without(Feature::ALL));
            Box::leak(Box::new(Replica::new(zab, config)))
        })
    }

    /// Starts a server. Its first messages are lost, so it joins at its next heartbeat.
    pub fn start(&self, id: ServerId, disk: Storage<TreePayload>) -> Interned<Node> {
        let replica = self.replica(id, disk.incarnation);
        let mut state = None;
        Input::Start(Box::new(disk)).run(replica, &mut state, &mut Out::new());
        self.node(id, state, false)
    }

    /// Passes an input to a server at the time `now_ms`.
    pub fn step(
        &self,
        node: Interned<Node>,
        input: Interned<Input>,
        now_ms: i64,
    ) -> &'static Effects {
        let key = pack([node.number(), input.number(), now_ms as u32]);
        let compute = || &*Box::leak(Box::new(self.compute(&node, input.get().clone(), now_ms)));
        self.effects.get(key, compute)
    }

    fn compute(&self, node: &Node, mut input: Input, elapsed_ms: i64) -> Effects {
        if self.bug == Some(Bug::LeaseStartsAtGrant)
            && let Input::Peer(_, PeerMsg::Renewal(renewal, RenewalStep::Grant(_))) = &mut input
        {
            renewal.requested_ms = elapsed_ms;
        }
        let replica = self.replica(node.id, node.disk().incarnation);
        let mut state = Some(node.state.clone());
        let mut has_jobs = node.has_jobs && input != Input::Timeout(Timer::Jobs);
        let mut to_peers = Vec::new();
        let mut to_clients = Vec::new();
        let mut inputs = vec![input, Input::Clock(Time { elapsed_ms, ..NOW })];
        while let Some(input) = inputs.pop() {
            let mut out = Out::new();
            input.run(replica, &mut state, &mut out);
            for command in out {
                match command {
                    Command::Send(to, Msg::Peer(message)) => {
                        let input = self.input(Input::Peer(node.id, message));
                        to_peers.extend(ServerId::from_actor(to).map(|to| (to, input)));
                    }
                    Command::Send(
                        to,
                        message
                        @ (Msg::Output(Output::ToClient(_)) | Msg::Output(Output::Lease(_))),
                    ) => to_clients.push((to, message)),
                    Command::Save(_) => inputs.push(Input::Saved(1)),
                    Command::SetTimer(Timer::Accept, _) => {
                        inputs.push(Input::Timeout(Timer::Accept))
                    }
                    Command::SetTimer(Timer::Jobs, _) => has_jobs = true,
                    _ => {}
                }
            }
        }
        Effects {
            after: self.node(node.id, state, has_jobs),
            to_peers,
            to_clients,
        }
    }

    fn node(&self, id: ServerId, state: Option<State>, has_jobs: bool) -> Interned<Node> {
        let state = state.expect("the server has started");
        let history = &state.zab().storage().history;
        let expiry = history
            .entries()
            .iter()
            .find_map(|entry| match &entry.txn.body {
                TxnBody::CloseSession { ephemerals } if !ephemerals.is_empty() => Some(entry.zxid),
                _ => None,
            });
        self.nodes.intern(Node {
            id,
            state,
            has_jobs,
            expiry,
        })
    }
}
