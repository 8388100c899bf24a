//! One step of one server: the production service on top of the oracle.
//!
//! A step depends only on the server's own state and on its input, so it can be cached.

use super::hooks::Mutant;
use super::oracle::{BelievedRole, Oracle, Transaction};
use super::script::Sessions;
use super::state::{Envelope, Server};
use super::{FIRST_LEADER, Model, oracle};
use search::intern::{Interned, fingerprint};
use service::clock::Time;
use service::replication::{Replication, settle};
use service::{ClientInput, ClientOutput, Config, Effect, Env, PeerMsg, Service, ZooKeeper};
use smallvec::SmallVec;
use stateright::actor::Id;
use std::sync::Arc;
use std::time::Duration;
use types::{ServerId, Zxid};
use zab::{History, Payload, Snapshot};
use znode::{SessionId, Tree};

/// An input to one server.
#[derive(Clone, Hash)]
pub enum Input {
    Client(Id, ClientInput),
    Peer(ServerId, PeerMsg),
    /// The next transaction is committed. A leader already has it in its history.
    Committed(Transaction),
    /// The server becomes the leader. The log holds the epoch's initial history, which is
    /// committed.
    Leads(oracle::Log),
    /// The server synchronizes with a leader.
    Follows(ServerId, oracle::Log),
    /// The server loses contact with its leader and enters LOOKING.
    Looks,
    /// The server installs a snapshot from its leader.
    InstallsSnapshot(Zxid, Tree),
    Crashes,
    /// The server starts at this time, in milliseconds.
    Starts(i64),
    /// On the leader, the given session times out while the sessions in the list stay active.
    SessionTimeout(SessionId, Vec<SessionId>),
    /// This local session times out.
    LocalSessionTimeout(SessionId),
    /// The leader sweeps for unused znodes at this time, in milliseconds.
    Sweeps(i64),
    /// The clock advances to this time, in milliseconds.
    Clock(i64),
    /// The retransmission timer fires.
    Retransmits,
}

/// The interned result of one step of a server.
#[derive(PartialEq)]
pub struct LocalStep {
    pub after: Interned<Server>,
    pub to_clients: SmallVec<[(Id, Interned<ClientOutput>); 2]>,
    pub sent: SmallVec<[Interned<Envelope>; 2]>,
}

/// The first incarnation id of each server. Real ids are random and unordered, so the model makes
/// each id smaller than the previous one. With this value, handshake cxids start at offset 0, as
/// they always do with [`Mutant::ConnectCxidReused`].
const FIRST_INCARNATION: u64 = 1 << 22;
/// The difference between consecutive incarnation ids. It exceeds every counter that starts from an
/// id.
const INCARNATION_STEP: u64 = 100;

/// The number of session ticks after which an inactive session has certainly expired.
const EXPIRY_TICKS: usize = 3;

impl Model {
    /// Returns the configuration of a server in one of its incarnations.
    pub(super) fn config(&self, sid: ServerId, incarnation: u64) -> Config {
        let mut config = Config::new(sid, incarnation, Duration::from_millis(2));
        // The session timeout is one tick, so a session expires at its second inactive tick.
        config.session_tick = Duration::from_millis(1);
        config.min_session_timeout_ms = 1;
        config.max_session_timeout_ms = 1;
        config.snap_count = u64::MAX;
        // Sweeps are a separate action.
        config.container_check_ms = i64::MAX;
        let sessions = self.scenario().sessions;
        config.local_sessions = sessions != Sessions::Global;
        config.local_sessions_upgrading = sessions == Sessions::Upgraded;
        config.hooks = super::mutants::hooks(self.mutant);
        config
    }

    /// Returns the result of passing `input` to a server, from the cache if possible.
    pub(super) fn step(
        &self,
        id: ServerId,
        server: Interned<Server>,
        input: &Input,
    ) -> &'static LocalStep {
        // The key includes the id, because the state of a crashed server does not contain it.
        let what = fingerprint(&(id, input));
        let step = self.steps.get((server.address() as u64, what), || {
            Box::leak(Box::new(self.compute(id, server.get(), input)))
        });
        assert!(
            !self.verify_cache || *step == self.compute(id, server.get(), input),
            "two inputs of a server have the same hash"
        );
        step
    }

    fn compute(&self, id: ServerId, before: &Server, input: &Input) -> LocalStep {
        let mut server = before.clone();
        if let Input::Starts(_) = input
            && self.mutant != Mutant::IncarnationRepeats
        {
            server.incarnation -= INCARNATION_STEP;
        }
        let config = self.config(id, server.incarnation);
        let mut env = Env::new(&config);
        server.retransmit_timer &= !matches!(input, Input::Retransmits);
        self.take(id, &mut server, &mut env, input);
        let (mut to_clients, mut sent) = (SmallVec::new(), SmallVec::new());
        for effect in env.out {
            match effect {
                Effect::ToClient(id, output) => to_clients.push((id, self.outputs.intern(output))),
                Effect::ToPeer(dst, message) => sent.push(self.envelopes.intern(Envelope {
                    src: id,
                    dst,
                    message,
                })),
                // The timer may fire at any later point.
                Effect::SetRetransmitTimer => server.retransmit_timer = true,
                Effect::Warn(_) => {} // Warnings are only logged.
            }
        }
        let waits = |service: &Service| service.unaccepted() > 0;
        server.retransmit_timer &= server.service.as_ref().is_some_and(waits);
        LocalStep {
            after: self.servers.intern(server),
            to_clients,
            sent,
        }
    }

    fn take(&self, id: ServerId, server: &mut Server, env: &mut Env, input: &Input) {
        match input {
            Input::Crashes => {
                server.service = None;
                server.copy.role = BelievedRole::Looking;
                return;
            }
            Input::Starts(now_ms) => {
                let snapshot = server.copy.history.snapshot();
                server.copy.committed = snapshot.zxid;
                server.service = Some(start(snapshot.state.clone(), snapshot.zxid, *now_ms));
            }
            Input::Leads(_) | Input::Follows(..) => {
                // A server passes through LOOKING whenever it changes its role.
                server.copy.role = BelievedRole::Looking;
                rest(id, server, env);
            }
            _ => {}
        }
        let Server { copy, service, .. } = server;
        let Some(service) = service else { return };
        match input {
            Input::Crashes | Input::Starts(_) => {}
            Input::Client(connection, input) => on_client(service, env, *connection, input),
            Input::Peer(from, message) => service.on_peer(env, *from, message.clone()),
            Input::Committed(entry) => {
                if entry.zxid > copy.history.last_zxid() {
                    copy.history.append(entry.zxid, entry.txn.clone());
                }
                copy.committed = entry.zxid;
            }
            Input::Follows(leader, log) => copy.join(log, BelievedRole::Following(*leader)),
            Input::Leads(log) => {
                copy.join(log, BelievedRole::Leading);
                if self.scenario().zab_proposes
                    && let Some(txn) = ZooKeeper::noop()
                {
                    Oracle { me: id, copy }.propose(Arc::unwrap_or_clone(txn));
                }
            }
            Input::Looks => copy.role = BelievedRole::Looking,
            Input::InstallsSnapshot(zxid, tree) => {
                let (zxid, state) = (*zxid, tree.clone());
                copy.history = History::from_snapshot(Snapshot { zxid, state });
                copy.committed = zxid;
            }
            Input::SessionTimeout(_, others) => {
                for _ in 0..EXPIRY_TICKS {
                    service.on_session_timeout(env);
                    service.on_touch(others.clone(), 0);
                }
            }
            Input::LocalSessionTimeout(session) => service.expire_local(env, *session),
            Input::Sweeps(now_ms) => {
                service.on_clock(time(*now_ms));
                service.sweep(env.config);
            }
            Input::Clock(now_ms) => service.on_clock(time(*now_ms)),
            Input::Retransmits => service.on_retransmit_timeout(env),
        }
        rest(id, server, env);
    }

    /// Returns the initial state of a server, which has applied all of `log`.
    pub(super) fn initial_server(&self, id: ServerId, log: &oracle::Log) -> Server {
        let mut server = Server {
            copy: oracle::Copy::default(),
            service: Some(start(Tree::default(), Zxid::ZERO, 0)),
            incarnation: FIRST_INCARNATION,
            retransmit_timer: false,
        };
        let config = self.config(id, server.incarnation);
        let mut env = Env::new(&config);
        let input = match id {
            FIRST_LEADER => Input::Leads(log.clone()),
            _ => Input::Follows(FIRST_LEADER, log.clone()),
        };
        self.take(id, &mut server, &mut env, &input);
        server
    }
}

/// Starts a service at the time `now_ms`. The service measures time from its first clock reading.
fn start(tree: Tree, applied: Zxid, now_ms: i64) -> Service {
    let mut service = Service::new(tree, applied);
    service.on_clock(time(now_ms));
    service
}

/// Passes a client input to the service. If a read view could serve the request, asserts that the
/// view gives the same response and that the service's state does not change. Views therefore need
/// no action of their own.
fn on_client(service: &mut Service, env: &mut Env, id: Id, input: &ClientInput) {
    let viewed = match input {
        ClientInput::Request { xid, request } if env.config.hooks.is_none() => {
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
fn time(now_ms: i64) -> Time {
    Time {
        stamp_ms: now_ms,
        elapsed_ms: now_ms,
    }
}

/// Lets the service and the oracle exchange commits and proposals until neither has work left.
fn rest(me: ServerId, server: &mut Server, env: &mut Env) {
    let Server { copy, service, .. } = server;
    if let Some(service) = service {
        // Servers in the model never take their own snapshots, so the counter is not kept.
        settle(service, env, &mut Oracle { me, copy }, &mut 0);
    }
}
