//! Unit tests of the service, and their harness.
//!
//! The harness replaces Zab with a single list of transactions, to which server 1 appends. Messages
//! between servers are delivered only when a test requests it.

mod actor;
mod ages;
mod bursts;
mod cleanup;
mod clocks;
mod digests;
mod elections;
mod ensemble;
mod fairness;
mod jobs;
mod keeper;
mod local;
mod order;
mod partitioned;
mod passwords;
mod permissions;
mod queued_reads;
mod quotas;
mod reads;
mod reconfig;
mod replication;
mod requests;
mod sessions;
mod start;
mod stats;
mod syncs;
mod tenants;
mod transfer;
mod views;
mod watches;

use super::*;
use crate::sessions::secret;
use bytes::Bytes;
use keepright_data::jute::{
    ConnectRequest, ConnectResponse, CreateMode, EventType, MultiResult, Reply, Request, Response,
    SetWatches, WatchEvent,
};
use keepright_data::members::Members;
use keepright_data::znode::{Acl, AuthId, Data, ErrorCode, Perms, acl};
use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

const LEADER: u64 = 1;

struct Harness {
    servers: BTreeMap<u64, (Config, Service)>,
    log: Vec<(Zxid, Txn)>,
    /// The number of transactions in the log that are committed.
    committed: usize,
    /// Whether proposals are committed immediately.
    commits: bool,
    in_flight: VecDeque<(u64, u64, PeerMsg)>,
    outputs: BTreeMap<Id, Vec<ClientOutput>>,
    /// The server of each connection.
    at: BTreeMap<Id, u64>,
    now_ms: i64,
    /// The error of each server's wall clock.
    skew_ms: BTreeMap<u64, i64>,
    warnings: Vec<String>,
    /// The number of times that each server has set its retransmission timer.
    retransmit_timers: BTreeMap<u64, usize>,
    /// The ensemble status that Zab would report.
    ensemble: EnsembleStatus,
}

impl Harness {
    fn new(servers: u64) -> Self {
        let tree = tree_with_secret();
        let mut harness = Self {
            servers: BTreeMap::new(),
            log: Vec::new(),
            committed: 0,
            commits: true,
            in_flight: VecDeque::new(),
            outputs: BTreeMap::new(),
            at: BTreeMap::new(),
            now_ms: 1000,
            skew_ms: BTreeMap::new(),
            warnings: Vec::new(),
            retransmit_timers: BTreeMap::new(),
            ensemble: EnsembleStatus::default(),
        };
        for sid in 1..=servers {
            let config = Config::new(ServerId(sid), 7, Duration::from_millis(2000));
            let mut service = Service::new(tree.clone(), Zxid::ZERO);
            let mut env = Env::new(&config);
            if sid == LEADER {
                service.begin_leading(&mut env, Epoch(1), std::iter::empty());
            } else {
                service.begin_following(&mut env, ServerId(LEADER), Epoch(1));
            }
            harness.servers.insert(sid, (config, service));
        }
        harness
    }

    fn service(&self, sid: u64) -> &Service {
        &self.servers[&sid].1
    }

    /// Runs one step on a server and records its effects.
    fn at(&mut self, sid: u64, step: impl FnOnce(&mut Service, &mut Env)) {
        let (config, service) = self.servers.get_mut(&sid).unwrap();
        let mut env = Env::new(config);
        step(service, &mut env);
        service.run_jobs(&mut env);
        for effect in env.out {
            match effect {
                Effect::ToClient(id, output) => self
                    .outputs
                    .entry(id)
                    .or_default()
                    .extend(output.into_messages()),
                Effect::ToPeer(peer, message) => self.in_flight.push_back((sid, peer.0, message)),
                Effect::SetRetransmitTimer => *self.retransmit_timers.entry(sid).or_default() += 1,
                Effect::Warn(words) => self.warnings.push(words.to_string()),
            }
        }
    }

    fn deliver(&mut self, from: u64, to: u64, message: PeerMsg) {
        self.at(to, |service, env| {
            service.on_peer(env, ServerId(from), message);
        });
    }

    /// Proposes all queued writes and applies the committed transactions on every server.
    fn order(&mut self) {
        let (config, leader) = self.servers.get_mut(&LEADER).unwrap();
        loop {
            let zxid = Zxid::new(Epoch(1), self.log.len() as u32 + 1);
            let mut env = Env::new(config);
            let proposal = leader.next_proposal(&mut env, zxid, &|| self.ensemble.clone());
            for effect in env.out {
                match effect {
                    Effect::Warn(words) => self.warnings.push(words.to_string()),
                    Effect::ToPeer(peer, message) => {
                        self.in_flight.push_back((LEADER, peer.0, message));
                    }
                    other => panic!("{other:?}"),
                }
            }
            match proposal {
                Some(txn) => self.log.push((zxid, txn)),
                None => break,
            }
        }
        if self.commits {
            self.committed = self.log.len();
        }
        for sid in self.servers.keys().copied().collect::<Vec<_>>() {
            for index in 0..self.committed {
                let (zxid, txn) = self.log[index].clone();
                if zxid > self.service(sid).applied() {
                    self.at(sid, |service, env| service.apply(env, zxid, &txn));
                }
            }
            // The read index includes the proposals, so that a test can delay a sync.
            let index = self.log.last().map_or(Zxid::ZERO, |(zxid, _)| *zxid);
            self.at(sid, |service, env| {
                service.complete_round(env);
                while let Some(round) = service.awaited_round() {
                    service.on_read_index(env, round, index);
                }
            });
        }
    }

    /// Delivers, proposes and applies until nothing is left to do.
    fn settle(&mut self) {
        self.order();
        while let Some((from, to, message)) = self.in_flight.pop_front() {
            self.deliver(from, to, message);
            self.order();
        }
    }

    fn session_ticks(&mut self, count: usize) {
        for _ in 0..count {
            for sid in self.servers.keys().copied().collect::<Vec<_>>() {
                self.at(sid, |service, env| service.on_session_timeout(env));
            }
            self.settle();
        }
    }

    /// Gives every server a new clock reading.
    fn read_clocks(&mut self) {
        for sid in self.servers.keys().copied().collect::<Vec<_>>() {
            let skew_ms = self.skew_ms.get(&sid).copied().unwrap_or(0);
            let time = Time {
                stamp_ms: self.now_ms + skew_ms,
                elapsed_ms: self.now_ms,
            };
            self.at(sid, |service, _| service.on_clock(time));
        }
    }

    fn handshake(&mut self, sid: u64, client: usize, request: ConnectRequest) -> Id {
        let id = Id::from((1 << 32) + client);
        self.at.insert(id, sid);
        self.read_clocks();
        let from = IpAddr::V4(Ipv4Addr::LOCALHOST);
        let input = ClientInput::Connect {
            request,
            from,
            auth_ids: Vec::new(),
        };
        self.at(sid, |service, env| service.on_client(env, id, input));
        id
    }

    /// Passes the result of an authentication request to the connection's server.
    fn send_auth_result(
        &mut self,
        id: Id,
        auth_ids: Vec<AuthId>,
        result: Result<Response, ErrorCode>,
    ) {
        let sid = self.at[&id];
        let xid = -4;
        let input = ClientInput::Auth {
            xid,
            auth_ids,
            result,
        };
        self.at(sid, |service, env| service.on_client(env, id, input));
    }

    /// Authenticates a client with the digest scheme.
    fn authenticate(&mut self, client: &Client, user_and_password: &str) {
        let id = AuthId::digest(user_and_password.as_bytes());
        self.send_auth_result(client.id, vec![id], Ok(Response::Empty));
        assert_eq!(self.receive(client.id).len(), 1);
    }

    /// Opens a session at a server.
    fn connect(&mut self, sid: u64, client: usize) -> Client {
        let id = self.handshake(sid, client, connect_request());
        self.settle();
        match self.receive(id).as_slice() {
            [ClientOutput::Connected(response)] => Client {
                id,
                session: response.session,
                password: response.password.clone(),
            },
            other => panic!("{other:?}"),
        }
    }

    /// Sends a request without delivering any resulting messages.
    fn send(&mut self, id: Id, xid: i32, request: Request) {
        let sid = self.at[&id];
        self.read_clocks();
        let input = ClientInput::Request { xid, request };
        self.at(sid, |service, env| service.on_client(env, id, input));
    }

    /// Removes and returns the outputs that a connection has received.
    fn receive(&mut self, id: Id) -> Vec<ClientOutput> {
        self.outputs.remove(&id).unwrap_or_default()
    }

    /// Sends a request, settles, and returns the single response.
    fn call(&mut self, client: &Client, xid: i32, request: Request) -> Result<Response, ErrorCode> {
        self.send(client.id, xid, request);
        self.settle();
        match self.receive(client.id).as_slice() {
            [ClientOutput::Reply { reply, .. }] => {
                assert_eq!(reply.xid, xid);
                reply.result.clone()
            }
            [ClientOutput::LongRead(read)] if read.xid == xid => read.respond().result,
            other => panic!("{other:?}"),
        }
    }
}

/// Returns the initial tree of every server. It already has the secret, so that tests need not
/// account for the transaction that creates it.
fn tree_with_secret() -> Tree {
    let mut tree = Tree::default();
    let config = Config::new(ServerId(LEADER), 7, Duration::from_millis(2000));
    let txn = Txn {
        session: SessionId::default(),
        cxid: 0,
        time: 0,
        body: secret::creation(&tree, &config.entropy).unwrap(),
        digest: None,
    };
    assert!(tree.apply(Zxid(1), &txn).outcome.is_ok());
    tree
}

struct Client {
    id: Id,
    session: SessionId,
    password: Bytes,
}

impl Client {
    fn resumption(&self) -> ConnectRequest {
        ConnectRequest {
            session: self.session,
            password: self.password.clone(),
            ..connect_request()
        }
    }

    fn reply(&self, xid: i32, zxid: u32, result: Result<Response, ErrorCode>) -> ClientOutput {
        let zxid = Zxid::new(Epoch(1), zxid);
        let session = self.session;
        let reply = Reply { xid, zxid, result };
        ClientOutput::Reply { session, reply }
    }
}

fn connect_request() -> ConnectRequest {
    ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: Zxid::ZERO,
        timeout_ms: 4000,
        session: SessionId(0),
        password: Bytes::from_static(&[0; 16]),
        read_only: Some(false),
    }
}

fn rejection() -> Vec<ClientOutput> {
    let response = ConnectResponse {
        timeout_ms: 0,
        session: SessionId(0),
        password: Bytes::from_static(&[0; 16]),
        read_only: Some(false),
    };
    vec![ClientOutput::Connected(response), ClientOutput::Close]
}

fn create(path: &str, mode: CreateMode) -> Request {
    Request::Create {
        path: path.into(),
        data: b"x".as_slice().into(),
        acl: acl::open_unsafe().to_vec(),
        mode,
        with_stat: false,
    }
}

fn exists(path: &str, watch: bool) -> Request {
    let path = path.into();
    Request::Exists { path, watch }
}

fn get(path: &str, watch: bool) -> Request {
    let path = path.into();
    Request::GetData { path, watch }
}

fn set(path: &str, data: &'static str, version: i32) -> Request {
    Request::SetData {
        path: path.into(),
        data: data.as_bytes().into(),
        version,
    }
}

fn sync(path: &str) -> Request {
    let path = Some(path.into());
    Request::Sync { path }
}

fn with_data(mut request: Request, wanted: Data) -> Request {
    match &mut request {
        Request::Create { data, .. } | Request::SetData { data, .. } => *data = wanted,
        other => panic!("{other:?} has no data"),
    }
    request
}

fn delete(path: &str) -> Request {
    let path = path.into();
    let version = -1;
    Request::Delete { path, version }
}

fn event(kind: EventType, path: &str, zxid: u32) -> ClientOutput {
    let path = path.into();
    let zxid = Zxid::new(Epoch(1), zxid);
    ClientOutput::Events(WatchEvent { kind, path, zxid }.into())
}

fn path(path: &str) -> Result<Response, ErrorCode> {
    Ok(Response::Path(path.into()))
}
