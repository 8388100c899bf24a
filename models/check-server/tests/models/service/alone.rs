//! A copy of one server that leads an ensemble of its own, and commits each proposal at once.
//!
//! Some duties of a leader take too many steps for an exhaustive search. The tests instead start
//! deterministic runs from states of the model.

use keepright_data::jute::{ConnectRequest, ConnectResponse, Request};
use keepright_data::znode::{AuthId, SessionId, Txn, TxnBody};
use keepright_server_models::service::ADDRESS;
use keepright_server_models::service::bounds::Bounds;
use keepright_server_models::service::oracle::{BelievedRole, Copy, Oracle};
use keepright_server_models::service::scenario::{EMPTY, Scenario};
use keepright_server_models::service::script::{Op, without_reconnect};
use keepright_server_models::service::{Model, Server};
use keepright_service::clock::Time;
use keepright_service::replication::settle;
use keepright_service::{ClientInput, ClientOutput, Config, Effect, Env, Service};
use keepright_types::{Epoch, Zxid};
use keepright_zab::{History, Snapshot};
use stateright::Model as _;
use stateright::actor::Id;

/// The first id of the connections of a run. No scripted client has such an id.
pub const CONNECTIONS: usize = 1 << 16;

/// The number of rounds of commits after which a server counts as never coming to rest.
const MAX_ROUNDS: usize = 100;

/// A way in which a server gets its tree again.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Reload {
    /// The server restarts and replays its log.
    Log,
    /// The server takes a snapshot and restarts from it.
    Snapshot,
    /// The server starts with an empty disk and receives a snapshot.
    Transfer,
}

/// The state of one run.
#[derive(Clone)]
pub struct Alone {
    pub service: Service,
    pub config: Config,
    pub copy: Copy,
    /// The messages to the run's connections so far.
    pub outputs: Vec<ClientOutput>,
    /// The true time.
    pub now_ms: i64,
    /// The differences between the clocks and the true time.
    pub skew: Time,
}

impl Alone {
    /// Copies a server that is running and has applied a transaction, and makes it the leader at
    /// the time `now_ms`. No session times out during the run.
    pub fn new(server: &Server, config: &Config, now_ms: i64) -> Option<Self> {
        let service = server
            .service()
            .cloned()
            .filter(|it| it.applied() > Zxid::ZERO)?;
        let config = Config {
            min_session_timeout_ms: 1000,
            max_session_timeout_ms: 1000,
            ..config.clone()
        };
        let copy = server.copy().clone();
        let outputs = Vec::new();
        let mut alone = Self {
            service,
            config,
            copy,
            outputs,
            now_ms,
            skew: Time::default(),
        };
        alone.lead();
        Some(alone)
    }

    /// Starts a new epoch.
    pub fn lead(&mut self) {
        self.set_clock();
        (self.copy.role, self.copy.epoch) = (BelievedRole::Looking, Epoch(self.copy.epoch.0 + 1));
        self.run(&|_, _| {});
        self.copy.role = BelievedRole::Leading;
        self.run(&|_, _| {});
    }

    /// Replaces the service by that of a new process with the same incarnation id.
    pub fn reload(&mut self, how: Reload) {
        if how != Reload::Log {
            self.compact();
        }
        self.service = match how {
            Reload::Log | Reload::Snapshot => Service::recover(&self.copy.history),
            Reload::Transfer => Service::default(),
        };
        self.lead();
    }

    fn set_clock(&mut self) {
        let stamp_ms = self.now_ms + self.skew.stamp_ms;
        let elapsed_ms = self.now_ms + self.skew.elapsed_ms;
        self.service.on_clock(Time {
            stamp_ms,
            elapsed_ms,
        });
    }

    /// Lets `ms` milliseconds pass without a session tick.
    pub fn wait(&mut self, ms: i64) {
        self.now_ms += ms;
        self.set_clock();
    }

    /// Lets `ms` milliseconds and one session tick pass, while all sessions are active.
    pub fn tick(&mut self, ms: i64) {
        self.wait(ms);
        self.run(&|service, env| {
            service.on_session_timeout(env);
            service.on_touch(service.tree().sessions().keys().copied().collect());
        });
    }

    /// Calls a handler of the service, and commits nothing. Returns the effects.
    pub fn step(&mut self, handler: &dyn Fn(&mut Service, &mut Env)) -> Vec<Effect> {
        let mut env = Env::new(&self.config);
        let me = self.config.sid;
        let copy = &mut self.copy;
        handler(&mut self.service, &mut env);
        settle(
            &mut self.service,
            &mut env,
            &mut Oracle { me, copy },
            &mut 0,
        );
        env.out
    }

    /// Calls a handler of the service, and commits all proposals. Returns the effects.
    pub fn run(&mut self, handler: &dyn Fn(&mut Service, &mut Env)) -> Vec<Effect> {
        self.copy.committed = self.copy.history.last_zxid();
        let mut effects = self.step(handler);
        let mut rounds = 0..MAX_ROUNDS;
        while self.copy.committed < self.copy.history.last_zxid() {
            rounds
                .next()
                .expect("a server without inputs stops proposing");
            self.copy.committed = self.copy.history.last_zxid();
            effects.extend(self.step(&|_, _| {}));
        }
        self.outputs
            .extend(effects.iter().filter_map(|effect| match effect {
                Effect::ToClient(id, output) if *id >= connection(0) => Some(output.clone()),
                _ => None,
            }));
        effects
    }

    /// Commits the whole log and replaces it by a snapshot, without a step of the service.
    pub fn compact(&mut self) {
        let zxid = self.copy.history.last_zxid();
        let mut state = self.service.tree().clone();
        for entry in self.copy.history.after(self.service.applied()) {
            let _ = state.apply(entry.zxid, &entry.txn);
        }
        (self.copy.history, self.copy.committed) =
            (History::from_snapshot(Snapshot { zxid, state }), zxid);
    }

    /// Sends a handshake on the connection `number`, and returns the response.
    pub fn connect(&mut self, number: usize, request: &ConnectRequest) -> Option<ConnectResponse> {
        let id = connection(number);
        let effects = self.run(&|service, env| service.on_client(env, id, handshake(request)));
        self.outputs.clear();
        match outputs_to(id, &effects).next() {
            Some(ClientOutput::Connected(response)) => Some(response.clone()),
            _ => None,
        }
    }

    /// Appends a transaction of another leader to the log, and returns its zxid.
    pub fn append(&mut self, txn: Txn) -> Zxid {
        let last = self
            .copy
            .history
            .last_zxid()
            .max(Zxid::new(self.copy.epoch, 0));
        self.copy.history.append(Zxid(last.0 + 1), txn.into());
        self.copy.history.last_zxid()
    }

    /// Commits the writes of a temporary local session, which causes no other transaction.
    pub fn commit(&mut self, ops: &[Op]) -> Result<(), String> {
        let before = std::mem::replace(&mut self.config.local_sessions, true);
        self.open(CONNECTIONS, &new_session())?;
        self.config.local_sessions = before;
        for op in ops.iter().chain([&Op::Close]) {
            self.send(CONNECTIONS, &op.request(0));
        }
        self.outputs.clear();
        Ok(())
    }

    /// Lets the server step down and receive a snapshot that includes these writes.
    pub fn skip(&mut self, ops: &[Op]) -> Result<Vec<Effect>, String> {
        let mut leader = self.clone();
        leader.commit(ops)?;
        leader.compact();
        self.copy = Copy {
            role: BelievedRole::Looking,
            ..leader.copy
        };
        Ok(self.step(&|_, _| {}))
    }

    /// Like [`Self::connect`], but the handshake must succeed.
    pub fn open(
        &mut self,
        number: usize,
        request: &ConnectRequest,
    ) -> Result<ConnectResponse, String> {
        let response = self.connect(number, request).filter(|it| it.timeout_ms > 0);
        response.ok_or_else(|| "rejects a valid handshake".to_owned())
    }

    /// Opens a session on the connection `number` for a client to whom ACLs apply.
    pub fn open_unprivileged(&mut self, number: usize) {
        let input = || ClientInput::Connect {
            request: new_session(),
            from: ADDRESS,
            auth_ids: Vec::new(),
        };
        self.run(&|service, env| service.on_client(env, connection(number), input()));
    }

    /// Sends a request on the connection `number`.
    pub fn send(&mut self, number: usize, request: &Request) -> Vec<Effect> {
        let input = || ClientInput::Request {
            xid: 1,
            request: request.clone(),
        };
        self.run(&|service, env| service.on_client(env, connection(number), input()))
    }
}

/// Returns the id of a connection of a run.
pub fn connection(number: usize) -> Id {
    Id::from(CONNECTIONS + number)
}

/// Returns the handshake of a client that has no session.
pub fn new_session() -> ConnectRequest {
    ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: Zxid::ZERO,
        timeout_ms: 1,
        session: SessionId::default(),
        password: vec![0; 16].into(),
        read_only: None,
    }
}

/// Returns the input for a handshake of the superuser.
pub fn handshake(request: &ConnectRequest) -> ClientInput {
    ClientInput::Connect {
        request: request.clone(),
        from: ADDRESS,
        auth_ids: vec![AuthId::superuser()],
    }
}

/// Returns the handshake that resumes a session.
pub fn resumption(of: &ConnectResponse) -> ConnectRequest {
    ConnectRequest {
        session: of.session,
        password: of.password.clone(),
        ..new_session()
    }
}

/// Returns the outputs to one connection.
pub fn outputs_to(id: Id, effects: &[Effect]) -> impl Iterator<Item = &ClientOutput> {
    effects.iter().filter_map(move |effect| match effect {
        Effect::ToClient(to, output) if *to == id => Some(output),
        _ => None,
    })
}

/// Returns a transaction without a time and without a digest.
pub fn txn(session: SessionId, cxid: i32, body: TxnBody) -> Txn {
    Txn {
        session,
        cxid,
        time: 0,
        body,
        digest: None,
    }
}

/// Returns a server that leads alone, and whose only session has been closed.
pub fn lone_server() -> Alone {
    const CLOSES: Scenario = Scenario {
        clients: &[without_reconnect(1, 1).sends(&[Op::Close])],
        ..EMPTY
    };
    let model = Model::unmodified(Bounds::new(&CLOSES).on(1));
    let mut world = model.init_states().remove(0);
    while let Some(next) = model
        .next_states(&world)
        .into_iter()
        .find(|it| *it != world)
    {
        world = next;
    }
    let server = world.servers[0];
    let config = Config {
        hold_connections: true,
        extended_types: true,
        ..model.config(&server)
    };
    Alone::new(&server, &config, 0).expect("the server has applied a transaction")
}
