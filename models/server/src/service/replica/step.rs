//! Runs the production replica with its disk.

use super::{Actor, NOW, Node, SYNC_LIMIT_TICKS, run};
use crate::service::Model;
use crate::service::log::Transaction;
use crate::service::monitor::{ReplicaStep, Transition};
use crate::service::scenario::Layer;
use crate::service::steps::{self, Output};
use crate::service::transition::{Run, without_progress};
use keepright_data::members::Members;
use keepright_engine::explore::differences::Differences;
use keepright_engine::search::memo::Memo;
use keepright_properties::invariants::is_durable;
use keepright_properties::refinement;
use keepright_service::replica::{State, Timer};
use keepright_service::{Input, PeerMsg, Replica, TreePayload};
use keepright_types::ServerId;
use keepright_zab::{Bootstrap, DiskState, Message, Snapshot, Storage, Zab};
use std::sync::Arc;
use std::time::Duration;

/// The actor of each incarnation of each server.
#[derive(Default)]
pub struct Cache {
    actors: Memo<&'static Actor>,
}

impl Model {
    /// Returns the actor of the server `id` on Zab, after it has started `starts` times. Its
    /// session tick is one millisecond.
    pub fn actor(&self, id: ServerId, starts: u8) -> &'static Actor {
        self.zab.steps.actors.get((id.0, starts.into()), || {
            let scenario = self.bounds.scenario;
            let members = self.members();
            let mut zab = keepright_zab::Config {
                peer_timeout: Duration::from_millis(SYNC_LIMIT_TICKS.into()),
                numbers_statuses: false,
                leader_transfer_wait: None,
                bootstrap: Some(Bootstrap {
                    listen: Duration::ZERO,
                    wait: None,
                }),
                ..keepright_zab::Config::new(members.membership().clone()).without(&[
                    keepright_zab::Feature::Batches,
                    keepright_zab::Feature::Consultation,
                    keepright_zab::Feature::FlowControl,
                ])
            };
            let mut config = keepright_service::Config {
                // No search has enough ticks to reach this timeout.
                min_session_timeout_ms: 100,
                max_session_timeout_ms: 100,
                members: Some(members),
                reconfig: true,
                ..keepright_service::Config::new(
                    id,
                    self.incarnation(starts),
                    Duration::from_millis(2),
                )
            };
            scenario.settings().apply(&mut config);
            (scenario.configure)(&mut config, &mut zab);
            let mut running = config.clone();
            self.mutant.configure(&mut running, &mut zab);
            let replica = Replica::new(Zab::new(zab), running);
            Box::leak(Box::new(Actor { replica, config }))
        })
    }

    /// Returns how the configuration of Zab differs from a server's, if the model runs Zab.
    pub(crate) fn differences(&self) -> Option<Differences> {
        (self.bounds.scenario.layer == Layer::Zab).then(|| {
            let config = &self.actor(ServerId(1), 0).replica.zab().config;
            let server = keepright_zab::Config::new(config.membership.clone());
            let notes = vec!["The scenario also changes timeouts and limits of the service."];
            Differences::between(config, &server, notes)
        })
    }

    /// Returns the member list in the configuration files.
    fn members(&self) -> Members {
        let scenario = self.bounds.scenario;
        let line = |id| super::line(id, id == 1 && scenario.has_observer);
        let lines = String::from_iter((1..=self.bounds.servers).map(line)) + scenario.groups;
        Members::parse(&lines).expect("a scenario's member list is valid")
    }
}

impl Node {
    /// Returns the node of a server that has never run.
    pub(super) fn unused() -> Self {
        let disk = Storage {
            disk_state: DiskState::New,
            ..Storage::default()
        };
        Self {
            disk,
            unsaved: Vec::new(),
            state: None,
        }
    }
}

impl Run<'_> {
    /// Passes an input to a replica, and then the inputs that follow at once in this scenario.
    pub fn on_zab(&mut self, node: &mut Node, input: steps::Input) {
        let announced = (node.state.as_ref()).and_then(|it| it.zab().election.sent.clone());
        match input {
            steps::Input::Crashes => {
                node.state = None;
                node.unsaved.clear();
            }
            steps::Input::Starts(_) => self.start(node),
            _ if node.state.is_none() => {}
            _ => {
                let input = input
                    .to_runtime()
                    .expect("only the oracle has other inputs");
                self.handle(node, &input);
            }
        }
        let scenario = self.model.bounds.scenario;
        while !scenario.pending_saves && !node.unsaved.is_empty() {
            self.handle(node, &Input::Saved(node.unsaved.len()));
        }
        if !scenario.batches && std::mem::take(&mut self.timers.accept) {
            self.handle(node, &Input::Timeout(Timer::Accept));
        }
        // Each change is announced at once, so that states do not differ in the age of statuses.
        if let Some(state) = &mut node.state {
            let zab = self.model.actor(self.id, self.starts).replica.zab();
            let status = Arc::new(without_progress(zab.status(self.id, state.zab())));
            if announced.as_ref() != Some(&status) && status.leader(self.id).is_some() {
                for peer in zab.linked_peers(self.id, state.zab()).iter() {
                    self.send(peer, PeerMsg::Zab(Message::Status(status.clone())));
                }
            }
            state.set_sent_status(status);
        }
    }

    /// Starts the server as its runtime does, which also computes the tree at the end of the log.
    fn start(&mut self, node: &mut Node) {
        node.disk.incarnation = self.model.incarnation(self.starts);
        let storage = node.disk.clone();
        let Snapshot { zxid, state } = storage.history.snapshot();
        let mut tree = state.clone();
        for entry in storage.history.after(*zxid) {
            let _ = tree.apply(entry.zxid, &entry.txn);
        }
        let zxid = storage.history.last_zxid();
        let state = tree;
        self.handle(node, &Input::Start(Box::new(storage)));
        self.handle(node, &Input::Clock(NOW));
        if let Some(running) = &mut node.state {
            running.set_recovered_state(Snapshot { zxid, state });
        }
    }

    /// Passes one input to the replica, checks the transition and executes its commands.
    fn handle(&mut self, node: &mut Node, input: &Input) {
        let id = self.id;
        let actor = self.model.actor(id, self.starts);
        let violations = &mut self.effects.violations;
        if let Input::Saved(count) = input {
            let state = node.state.as_ref().map(State::zab);
            for save in node.unsaved.drain(..node.unsaved.len().min(*count)) {
                let verdict = refinement::check_write(id, state, &node.disk, &save, &save);
                violations.extend(verdict.err().map(|it| ("refinement", it.0)));
                node.disk = save;
            }
        }
        let before = node.state.clone();
        let mut received = input.clone();
        if let Some(state) = &before {
            self.mutant.change_replica_input(&mut received, id, state);
        }
        let mut outputs = run(&actor.replica, &mut node.state, received);
        outputs.retain(|output| self.mutant.keeps(output));
        if self.model.checks("refinement") {
            let found = check_refinement(actor, node, before.as_ref(), input, &outputs);
            violations.extend(found.map(|why| ("refinement", why)));
        }
        let after = node.state.as_ref().expect("the server is running");
        let before = before.as_ref().unwrap_or(after);
        let replica = ReplicaStep::new(actor, before, input, after);
        let history = &replica.plain.storage().history;
        let committed = committed(before.zab(), after.zab());
        self.execute(&Transition {
            id,
            config: &actor.config,
            input: Some(input),
            before: before.service(),
            after: after.service(),
            outputs: &outputs,
            history,
            committed: &committed,
            proposed: &proposed(before.zab(), after.zab()),
            skips_transactions: history.start() > before.service().applied(),
            replica: Some(&replica),
        });
        for entry in committed {
            self.effects
                .committed
                .push(self.model.entries.intern(entry));
        }
        for output in outputs {
            match output {
                Output::Save(storage) => node.unsaved.push(storage),
                Output::Peer(_, PeerMsg::Zab(message)) if !is_durable(&node.disk, &message) => {
                    let why = format!("server {id} sends {message} before it is durable");
                    self.effects.violations.push(("zab_invariants_hold", why));
                }
                _ => {}
            }
        }
    }
}

/// Returns the transactions that a server has committed in a transition.
fn committed(
    before: &keepright_zab::State<TreePayload>,
    after: &keepright_zab::State<TreePayload>,
) -> Vec<Transaction> {
    let old = &before.storage().history;
    let new = &after.storage().history;
    // A snapshot in the same transition may have removed them from the history.
    let compacted = old.after(before.committed());
    let compacted = compacted.take_while(|entry| entry.zxid <= new.start());
    let all = compacted.chain(new.after(before.committed()));
    let all = all.take_while(|entry| entry.zxid <= after.committed());
    all.cloned().collect()
}

/// Returns the transactions that a server has proposed in a transition.
fn proposed(
    before: &keepright_zab::State<TreePayload>,
    after: &keepright_zab::State<TreePayload>,
) -> Vec<Transaction> {
    let leads = before.is_leading() || after.is_leading();
    let storage = after.storage();
    let new = storage.history.after(before.storage().history.last_zxid());
    new.filter(move |entry| leads && entry.zxid.epoch() == storage.current_epoch)
        .cloned()
        .collect()
}

/// Checks that the abstract specification allows the step that has led to the state of `node`.
fn check_refinement(
    actor: &Actor,
    node: &Node,
    before: Option<&State>,
    input: &Input,
    outputs: &[Output],
) -> Option<String> {
    let mut saves = Vec::new();
    let mut sent = Vec::new();
    for output in outputs {
        match output {
            Output::Save(save) => saves.push(save),
            Output::Peer(to, PeerMsg::Zab(message)) => sent.push((*to, message)),
            _ => {}
        }
    }
    let step = refinement::Step {
        zab: actor.replica.zab(),
        id: actor.config.sid,
        disk: &node.disk,
        before: before.map(State::zab),
        received: match input {
            Input::Peer(from, PeerMsg::Zab(message)) => Some((*from, message)),
            _ => None,
        },
        after: node.state.as_ref()?.zab(),
        saves: &saves,
        sent: &sent,
    };
    step.check().err().map(|violation| violation.0)
}
