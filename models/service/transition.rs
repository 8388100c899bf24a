//! One step of one server: the production service on top of the oracle.
//!
//! A step depends only on the server's own state and on its input, so it can be cached.

use super::Model;
use super::hooks::Mutant;
use super::oracle::{BelievedRole, Oracle};
use super::script::{Feature, Sessions, Settings, TICK_MS, ticks};
use super::state::{Envelope, LocalStep, Server, SharedServer};
use super::steps::Input;
use service::clock::Time;
use service::replication::{Replication, settle};
use service::requests::view::is_plain_read;
use service::{ClientInput, Config, Effect, Env, Service, ZooKeeper};
use stateright::actor::Id;
use std::time::Duration;
use types::{ServerId, Zxid};
use zab::{History, Payload, Snapshot};
use znode::Tree;

/// The first incarnation id of each server. Real ids are random and unordered, so the model makes
/// each id smaller than the previous one. With this value, handshake cxids start at offset 0, as
/// they always do with [`Mutant::ConnectCxidReused`].
pub const FIRST_INCARNATION: u64 = 1 << 22;
/// The difference between consecutive incarnation ids. It exceeds every counter that starts from an
/// id.
const INCARNATION_STEP: u64 = 100;

impl Model {
    /// Returns the configuration of a server.
    pub(super) fn config(&self, server: &Server) -> Config {
        let Settings {
            sessions,
            feature,
            timeouts_ms,
            ..
        } = server.settings;
        let mut config = Config::new(server.id, server.incarnation, Duration::from_millis(2));
        config.session_tick = Duration::from_millis(TICK_MS as u64);
        config.entropy = [7; service::sessions::secret::SECRET_BYTES];
        (config.min_session_timeout_ms, config.max_session_timeout_ms) = timeouts_ms;
        config.snap_count = u64::MAX;
        config.hold_connections = false;
        // Sweeps are a separate action.
        config.container_check_ms = i64::MAX;
        config.local_sessions = sessions != Sessions::Global;
        config.local_sessions_upgrading = sessions == Sessions::Upgraded;
        let limits = &mut config.forwarding;
        match feature {
            None => {}
            Some(Feature::HeldConnections) => config.hold_connections = true,
            Some(Feature::Ttl) => config.extended_types = true,
            Some(Feature::Quotas) => config.enforce_quota = true,
            Some(Feature::QuorumReads) => config.reads_through_quorum = true,
            Some(Feature::LongReads) => config.max_queued_response_bytes = 0,
            Some(Feature::FewForwards) => (limits.window_writes, limits.burst_writes) = (2, 1),
            Some(Feature::SmallForwards) => (limits.window_bytes, limits.burst_bytes) = (1, 1),
        }
        config.hooks = super::mutants::hooks(self.mutant).filter(|_| server.is_mutated);
        config
    }

    /// Returns the result of passing `input` to a server, from the cache if possible.
    #[inline]
    pub(super) fn step(&self, server: SharedServer, input: Input) -> &'static LocalStep {
        let compute = || &*Box::leak(Box::new(self.compute(server, input)));
        server.cache.steps.get(input.key(), compute)
    }

    fn compute(&self, before: SharedServer, input: Input) -> LocalStep {
        let mut server = before.value.clone();
        if let Input::Starts(_) = input
            && self.mutant != Mutant::IncarnationRepeats
        {
            server.incarnation -= INCARNATION_STEP;
        }
        let config = self.config(&server);
        let mut env = Env::new(&config);
        server.retransmit_timer &= !matches!(input, Input::Retransmits);
        take(&mut server, &mut env, input);
        let src = server.id;
        let mut to_clients = Vec::new();
        let mut sent = Vec::new();
        for effect in env.out {
            match effect {
                Effect::ToClient(id, output) => to_clients.push((id, self.outputs.intern(output))),
                Effect::ToPeer(dst, message) => {
                    sent.push(self.envelopes.intern(Envelope { src, dst, message }))
                }
                // The timer may fire at any later point.
                Effect::SetRetransmitTimer => server.retransmit_timer = true,
                Effect::Warn(_) => {} // Warnings are only logged.
            }
        }
        let waits = |service: &Service| service.unaccepted() > 0;
        server.retransmit_timer &= server.service.as_ref().is_some_and(waits);
        let known = match input {
            Input::Leads(log) => log.last(),
            _ => before.copy.history.last_zxid(),
        };
        let mut proposed = Vec::new();
        if server.copy.role == BelievedRole::Leading && server.copy.history.last_zxid() > known {
            let entries = server.copy.history.after(known);
            proposed.extend(entries.map(|entry| self.entries.intern(entry.clone())));
        }
        server.gaps = super::monitor::gaps_after(&server, input, &sent, &proposed);
        LocalStep {
            violations: super::monitor::check(&before, input, &server, &to_clients, &sent),
            after: self.servers.share(server),
            to_clients,
            sent,
            proposed,
        }
    }
}

impl Server {
    /// Returns a server that has an empty log and no leader.
    pub(super) fn new(id: ServerId, settings: Settings) -> Self {
        Self {
            id,
            settings,
            is_mutated: false,
            copy: Default::default(),
            service: Some(start(Tree::default(), Zxid::ZERO, 0)),
            incarnation: FIRST_INCARNATION,
            retransmit_timer: false,
            gaps: Vec::new(),
        }
    }
}

fn take(server: &mut Server, env: &mut Env, input: Input) {
    match input {
        Input::Crashes => {
            server.service = None;
            server.copy.role = BelievedRole::Looking;
            return;
        }
        Input::Starts(now_ms) => {
            let snapshot = server.copy.history.snapshot();
            server.copy.committed = snapshot.zxid;
            server.service = Some(start(snapshot.state.clone(), snapshot.zxid, now_ms));
        }
        Input::Leads(_) | Input::Follows(_) => {
            // A server passes through LOOKING whenever it changes its role.
            server.copy.role = BelievedRole::Looking;
            rest(server, env);
        }
        _ => {}
    }
    let Server { copy, service, .. } = server;
    let Some(service) = service else { return };
    match input {
        Input::Crashes | Input::Starts(_) => {}
        Input::Client(message) => on_client(service, env, message.id, &message.input),
        Input::Peer(envelope) => service.on_peer(env, envelope.src, envelope.message.clone()),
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
            if server.settings.zab_proposes
                && let Some(txn) = ZooKeeper::noop()
            {
                Oracle {
                    me: server.id,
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
        Input::SessionTick => service.on_session_timeout(env),
        Input::Sweeps(now_ms) => {
            service.on_clock(time(now_ms));
            service.sweep(env.config);
        }
        Input::Clock(now_ms) => service.on_clock(time(now_ms)),
        Input::ReadIndex(index) => {
            if let Some(round) = service.awaited_round() {
                service.on_read_index(env, round, index);
            }
        }
        Input::Retransmits => service.on_retransmit_timeout(env),
    }
    rest(server, env);
}

/// Starts a service at the time `now_ms`. The service measures time from its first clock reading.
fn start(tree: Tree, applied: Zxid, now_ms: u32) -> Service {
    // Recovery starts the timers of container and TTL znodes. It also records the recovered zxid,
    // which would distinguish otherwise equal states, so the model omits it for other trees.
    let mut service = if tree.containers_and_ttl_znodes().next().is_some() {
        let zxid = applied;
        let state = tree;
        Service::recover(&History::from_snapshot(Snapshot { zxid, state }))
    } else {
        Service::new(tree, applied)
    };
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
        #[cfg(test)]
        super::tests::VIEWED.store(true, std::sync::atomic::Ordering::Relaxed);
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
fn rest(server: &mut Server, env: &mut Env) {
    let me = server.id;
    let Server { copy, service, .. } = server;
    if let Some(service) = service {
        // Servers in the model never take their own snapshots, so the counter is not kept.
        settle(service, env, &mut Oracle { me, copy }, &mut 0);
    }
}
