//! Runs the production service on top of the oracle.

use super::{BelievedRole, Node, Oracle};
use crate::service::Model;
use crate::service::monitor::Transition;
use crate::service::scenario::{TICK_MS, ticks};
use crate::service::server::Server;
use crate::service::steps::{Input, Output};
use crate::service::transition::Run;
use keepright_data::znode::Tree;
use keepright_service::clock::Time;
use keepright_service::replica::Timer;
use keepright_service::replication::{Replication, settle};
use keepright_service::requests::view::is_plain_read;
use keepright_service::{ClientInput, Config, Effect, Env, Service, TreePayload};
use keepright_types::Zxid;
use keepright_zab::{History, Payload, Snapshot};
use stateright::actor::Id;
use std::time::Duration;

impl Model {
    /// Returns the configuration of a server on the oracle.
    pub fn config(&self, server: &Server) -> Config {
        let mut config = Config::new(
            server.id,
            self.incarnation(server.starts),
            Duration::from_millis(2),
        );
        config.session_tick = Duration::from_millis(TICK_MS as u64);
        config.entropy = [7; keepright_service::sessions::secret::SECRET_BYTES];
        (config.min_session_timeout_ms, config.max_session_timeout_ms) =
            server.settings.timeouts_ms;
        config.snap_count = u64::MAX;
        config.hold_connections = false;
        // Sweeps are a separate action.
        config.container_check_ms = i64::MAX;
        server.settings.apply(&mut config);
        config.hooks = self.mutant.hooks().filter(|_| server.is_mutated);
        config
    }
}

impl Run<'_> {
    /// Passes an input to `node`, which is a copy of the node of `before`.
    pub fn on_oracle(&mut self, before: &Server, node: &mut Node, input: Input) {
        let mut config = self.model.config(before);
        config.incarnation = self.model.incarnation(self.starts);
        if matches!(input, Input::Timeout(Timer::Jobs) | Input::Crashes) {
            node.paused = Default::default();
        }
        let mut env = Env::with_paused(&config, node.paused);
        let original = input.to_runtime();
        let mut received = original.clone();
        if let (Some(received), Some(service)) = (&mut received, &node.service) {
            self.mutant.change_input(received, service);
        }
        take(
            node,
            &mut env,
            input,
            received,
            before.settings.zab_proposes,
        );
        node.paused = env.budget.paused();
        self.timers.jobs = !node.paused.is_empty();
        let Some(after) = &node.service else { return };
        let outputs = env.out.into_iter().filter_map(|effect| match effect {
            Effect::ToClient(id, output) => Some(Output::Client(id, output)),
            Effect::ToPeer(to, message) => Some(Output::Peer(to, message)),
            Effect::SetRetransmitTimer => Some(Output::SetTimer(
                Timer::Retransmit,
                Duration::ZERO..Duration::MAX,
            )),
            Effect::Warn(_) => None,
        });
        let outputs = Vec::from_iter(outputs.filter(|output| self.mutant.keeps(output)));
        let known = match input {
            Input::Leads(log) => log.last(),
            _ => before.copy().history.last_zxid(),
        };
        let history = &node.copy.history;
        let proposed = match node.copy.role {
            BelievedRole::Leading => history.after(known).cloned().collect(),
            _ => Vec::new(),
        };
        self.execute(&Transition {
            id: self.id,
            config: &config,
            input: original.as_ref(),
            before: before.service().unwrap_or(after),
            after,
            outputs: &outputs,
            history,
            committed: &[],
            proposed: &proposed,
            skips_transactions: matches!(input, Input::InstallsSnapshot(_)),
            replica: None,
        });
    }
}

/// Handles `input`. If a real server has such an input, `received` is that form of it.
fn take(
    node: &mut Node,
    env: &mut Env,
    input: Input,
    received: Option<keepright_service::Input>,
    zab_proposes: bool,
) {
    match input {
        Input::Crashes => {
            node.service = None;
            node.copy.role = BelievedRole::Looking;
            return;
        }
        Input::Starts(now_ms) => {
            let snapshot = node.copy.history.snapshot();
            node.copy.committed = snapshot.zxid;
            node.service = Some(start(snapshot.state.clone(), snapshot.zxid, now_ms));
        }
        Input::Leads(_) | Input::Follows(_) => {
            // A server passes through LOOKING whenever it changes its role.
            node.copy.role = BelievedRole::Looking;
            rest(node, env);
        }
        _ => {}
    }
    let Node { copy, service, .. } = node;
    let Some(service) = service else { return };
    match input {
        Input::Crashes | Input::Starts(_) => {}
        Input::Runtime(_) | Input::Peer(_) | Input::Timeout(_) => match received {
            Some(keepright_service::Input::Client(id, input)) => {
                on_client(service, env, Id::from(id as usize), &input)
            }
            Some(keepright_service::Input::Peer(from, message)) => {
                service.on_peer(env, from, message)
            }
            Some(keepright_service::Input::Timeout(Timer::Session)) => {
                service.on_session_timeout(env)
            }
            Some(keepright_service::Input::Timeout(Timer::Retransmit)) => {
                service.on_retransmit_timeout(env)
            }
            Some(keepright_service::Input::Timeout(Timer::Jobs)) => {}
            _ => unreachable!("only Zab has other inputs"),
        },
        Input::Committed(entry) => {
            if entry.zxid > copy.history.last_zxid() {
                copy.history.append(entry.zxid, entry.txn.clone());
            }
            copy.committed = entry.zxid;
        }
        Input::Follows(log) => copy.join(
            &log,
            log.leader
                .map_or(BelievedRole::Looking, BelievedRole::Following),
        ),
        Input::Leads(log) => {
            copy.join(&log, BelievedRole::Leading);
            if zab_proposes && let Some(txn) = TreePayload::noop() {
                Oracle {
                    me: env.config.sid,
                    copy,
                }
                .propose(vec![txn]);
            }
        }
        Input::Looks => copy.role = BelievedRole::Looking,
        Input::InstallsSnapshot(log) => {
            let zxid = log.last();
            let state = log.tree();
            copy.history = History::from_snapshot(Snapshot { zxid, state });
            copy.committed = zxid;
        }
        Input::SessionTimeout(session) => {
            let others = service
                .tree()
                .sessions()
                .keys()
                .filter(|other| **other != session);
            let others: Vec<_> = others.copied().collect();
            // An inactive session expires at most two ticks after its timeout.
            for _ in 0..ticks(env.config.max_session_timeout_ms) + 2 {
                service.on_session_timeout(env);
                service.on_touch(others.clone());
            }
        }
        Input::LocalSessionTimeout(session) => service.expire_local(env, session),

        Input::Sweeps(now_ms) => {
            service.on_clock(time(now_ms));
            service.sweep(env);
        }
        Input::Clock(now_ms) => service.on_clock(time(now_ms)),
        Input::ReadIndex(index) => {
            if let Some(round) = service.awaited_round() {
                service.on_read_index(env, round, index);
            }
        }
    }
    rest(node, env);
}

/// Starts a service at the time `now_ms`. The service measures time from its first clock reading.
fn start(tree: Tree, applied: Zxid, now_ms: u32) -> Service {
    // Recovery would also record the recovered zxid, which distinguishes otherwise equal states.
    let mut service = Service::new(tree, applied);
    service.on_clock(time(now_ms));
    service
}

/// Passes a client input to the service. If a read view could serve the request, asserts that the
/// view gives the same response and that the service's state does not change. Views therefore need
/// no action of their own.
fn on_client(service: &mut Service, env: &mut Env, id: Id, input: &ClientInput) {
    let viewed = match input {
        ClientInput::Request { xid, request }
            if env.config.hooks.is_none() && is_plain_read(request) =>
        {
            let view = service.view(env.config);
            view.and_then(|view| view.session_view(id)?.respond(*xid, request))
        }
        _ => None,
    };
    let expected = viewed.map(|response| (vec![Effect::ToClient(id, response)], service.clone()));
    service.on_client(env, id, input.clone());
    if let Some((effects, before)) = expected {
        assert_eq!(
            env.out, effects,
            "the view's response differs from the service's"
        );
        assert!(
            *service == before,
            "the view served a request that changes the service"
        );
    }
}

/// Returns a clock reading. All clocks in the model agree, because no decision of the service
/// compares the clocks of two servers. Unit tests cover wrong clocks.
fn time(now_ms: u32) -> Time {
    Time {
        stamp_ms: now_ms.into(),
        elapsed_ms: now_ms.into(),
    }
}

/// Lets the service and the oracle exchange commits and proposals until neither has work left.
fn rest(node: &mut Node, env: &mut Env) {
    let me = env.config.sid;
    let Node { copy, service, .. } = node;
    if let Some(service) = service {
        // Servers in the model never take their own snapshots, so the counter is not kept.
        settle(service, env, &mut Oracle { me, copy }, &mut 0);
    }
}
