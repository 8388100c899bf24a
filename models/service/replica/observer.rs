//! The observer of a run: the committed history, Zab's history variables, and the clients.
//!
//! The observer sees every step of every server. It checks the server's tree and each response
//! against the committed history.
//!
//! Spec: `spec/verification/replica-model.md`.

use crate::replica::Model;
use crate::replica::actor::{Transaction, superuser};
use crate::replica::scenario::Start;
use crate::replica::state::{Envelope, Log, Observer, Server, World, intern, key, leak};
use crate::replica::step::Step;
use crate::replica::violation::{EXACTLY_ONCE, IN_ORDER, RESPONSES, SYNCS, TREE, Violation};
use crate::script::Op;
use crate::scripted::{Clients, Committed, Status, describe_op};
use jute::{Reply, Response};
use search::intern::{Interned, Interner};
use search::memo::Memo;
use service::{ClientInput, ClientOutput, Input};
use std::sync::Arc;
use types::{ServerId, Zxid};
use verification::invariants::Record;
use znode::{ErrorCode, SessionId, Tree, TxnBody};

/// The xid of a ping.
const PING_XID: i32 = -2;
/// The xid of the requests that create the initial znodes. No script uses it.
pub const SETUP_XID: i32 = 0;

/// The input that a client sends to a server.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Request {
    /// The handshake of a new connection. The server of the previous one is not informed.
    Connect,
    /// The next operation of the client's script.
    Next,
    /// This number of next operations, which the server handles in one step.
    Pipeline(u8),
    /// The scenario's choice with this index, instead of the next operation.
    Choice(u8),
    /// A ping.
    Ping,
}

/// The observer after a client has acted, and the inputs that the client has sent.
type Sent = (Interned<Observer>, Vec<Interned<Envelope>>);

/// The interned parts of observers and their cached transitions.
#[derive(Default)]
pub struct Cache {
    observers: Interner<Observer>,
    logs: Interner<Log>,
    records: Interner<Record<u8>>,
    clients: Interner<Clients>,
    trees: Memo<&'static Committed>,
    linearizable: Memo<bool>,
    checked_trees: Memo<Option<&'static str>>,
    requests: Memo<&'static Sent>,
    steps: Memo<(Interned<Observer>, &'static [Violation])>,
}

impl World {
    pub(crate) fn status(&self, client: usize) -> Status {
        self.observer.clients.status(client)
    }

    pub(crate) fn log(&self) -> &'static Log {
        self.observer.log.get()
    }
}

/// Returns the zxid of the last transaction of `log`.
pub fn last_zxid(log: &Log) -> Zxid {
    log.last().map_or(Zxid::ZERO, |entry| entry.zxid)
}

impl Model {
    pub(crate) fn new_observer(&self) -> Interned<Observer> {
        let cache = &self.observers;
        let observer = Observer {
            log: intern(&cache.logs, Log::new()),
            record: intern(&cache.records, Record::default()),
            clients: intern(&cache.clients, Clients::new(&self.scenario().workload)),
        };
        intern(&cache.observers, observer)
    }

    pub(crate) fn committed(&self, log: Interned<Log>) -> &'static Committed {
        // The specification takes the initial znodes from transactions that have no session.
        let as_specified = |entry: &Transaction| {
            let mut entry = entry.clone();
            if entry.txn.cxid == SETUP_XID {
                Arc::make_mut(&mut entry.txn).session = SessionId::default();
            }
            entry
        };
        let replay = || leak(Committed::of(&Vec::from_iter(log.iter().map(as_specified))));
        self.observers.trees.get(key([log.number()]), replay)
    }

    /// Lets `client` send `request` to `server`.
    pub(crate) fn request(
        &self,
        observer: Interned<Observer>,
        client: usize,
        server: ServerId,
        request: Request,
    ) -> &'static Sent {
        let cache = &self.observers;
        let workload = &self.scenario().workload;
        let code = match request {
            Request::Connect => 0,
            Request::Next => 1,
            Request::Pipeline(count) => 512 + u32::from(count),
            Request::Ping => 2,
            Request::Choice(index) => 3 + u32::from(index),
        };
        let what = [client as u32, server.0 as u32, code];
        let numbers = [observer.number()].into_iter().chain(what);
        cache.requests.get(key(numbers), || {
            let mut clients = observer.clients.get().clone();
            let mut inputs = match request {
                Request::Connect => clients.connect(workload, client, server),
                Request::Next => vec![clients.send(workload, client, last_zxid(&observer.log))],
                Request::Pipeline(count) => (0..count)
                    .map(|_| clients.send(workload, client, last_zxid(&observer.log)))
                    .collect(),
                Request::Choice(index) => {
                    let mut input = clients.send(workload, client, last_zxid(&observer.log));
                    if let ClientInput::Request { request, .. } = &mut input {
                        *request = self.scenario().choices[usize::from(index)].request(0);
                    }
                    vec![input]
                }
                Request::Ping => {
                    let xid = PING_XID;
                    let request = jute::Request::Ping;
                    vec![ClientInput::Request { xid, request }]
                }
            };
            if let Some(ClientInput::Connect { auth_ids, .. }) = inputs.first_mut() {
                auth_ids.extend(workload.clients[client].is_privileged.then(superuser));
            }
            let connection = clients.status(client).connection;
            let (_, id) = connection.expect("a client that sends has a connection");
            let send =
                |inputs| self.input(server, Input::from_client(usize::from(id) as u64, inputs));
            let observer = Observer {
                clients: intern(&cache.clients, clients),
                ..observer.get().clone()
            };
            let inputs = match request {
                Request::Pipeline(_) => vec![send(inputs)],
                _ => inputs.into_iter().map(|input| send(vec![input])).collect(),
            };
            leak((intern(&cache.observers, observer), inputs))
        })
    }

    /// Updates the observer of `world` for a step, and reports the violations that it finds.
    pub(crate) fn observe(&self, world: &mut World, step: &'static Step) {
        let before = world.observer;
        let both = (before.address(), std::ptr::from_ref(step).addr());
        let compute = || self.after_step(before.get(), step);
        let steps = &self.observers.steps;
        let (after, violations) = steps.get((both.0 as u64, both.1 as u64), compute);
        world.observer = after;
        for violation in violations {
            self.report(world, violation);
        }
    }

    fn after_step(
        &self,
        before: &Observer,
        step: &Step,
    ) -> (Interned<Observer>, &'static [Violation]) {
        let cache = &self.observers;
        let mut found = Vec::new();
        let mut violate = |id, why| found.push(Violation { id, why });
        let mut after = before.clone();
        let committed = step.effects.committed.iter();
        let mut new = committed.filter(|entry| entry.zxid > last_zxid(&before.log));
        if let Some(first) = new.next() {
            let all = before.log.iter().chain([first]).chain(new);
            after.log = intern(&cache.logs, all.cloned().collect());
            for (id, is_wrong) in [
                (EXACTLY_ONCE, i32::eq as fn(&i32, &i32) -> bool),
                (IN_ORDER, i32::gt),
            ] {
                if let Some(why) = self.find_pair(&after, is_wrong) {
                    violate(id, why);
                }
            }
        }
        let check = || Some(&*self.check_trees(step.after.get(), after.log)?.leak());
        let numbers = [step.after.number(), after.log.number()];
        if let Some(why) = cache.checked_trees.get(key(numbers), check) {
            violate(TREE, why.to_owned());
        }
        if let Some(record) = self.record_step(before.record, step, after.log) {
            after.record = intern(&cache.records, record);
        }
        let effects = &step.effects;
        if step.after.state.is_none()
            || !effects.to_clients.is_empty()
            || !effects.expired.is_empty()
        {
            after.clients = self.notify_clients(&after, step, &mut violate);
        }
        (intern(&cache.observers, after), found.leak())
    }

    /// Passes the outputs of a step to the clients, which check them.
    fn notify_clients(
        &self,
        observer: &Observer,
        step: &Step,
        violate: &mut dyn FnMut(&'static str, String),
    ) -> Interned<Clients> {
        let workload = &self.scenario().workload;
        let server = step.after.id;
        let mut clients = observer.clients.get().clone();
        for (client, script) in workload.clients.iter().enumerate() {
            let status = clients.status(client);
            if step.effects.expired.contains(&status.session) {
                clients.expire(client);
            }
            if step.after.state.is_none() && status.connection.is_some_and(|(at, _)| at == server) {
                clients.lose_connection(client);
            }
            for (id, output) in &step.effects.to_clients {
                if clients.status(client).connection != Some((server, *id)) {
                    continue;
                }
                if let ClientOutput::Reply { reply, .. } = output {
                    if [PING_XID, SETUP_XID].contains(&reply.xid) {
                        continue;
                    }
                    let floor = clients.floor(client, reply.xid);
                    let zxid = reply.zxid;
                    if let Some(floor) = floor.filter(|it| zxid < *it && reply.result.is_ok()) {
                        let why =
                            format!("a sync that began after the commit of {floor} at {zxid}");
                        violate(SYNCS, format!("server {server} completes {why}"));
                    }
                    let op = Clients::operation(script.ops, reply.xid);
                    let log = observer.log.get();
                    if let Some(why) = op.and_then(|op| check_response(status, op, reply, log)) {
                        violate(EXACTLY_ONCE, format!("client {} {why}", client + 1));
                    }
                }
                let committed = self.committed(observer.log);
                for (id, why) in clients.receive(workload, client, committed, output) {
                    violate(RESPONSES, format!("{why} ({id})"));
                }
            }
        }
        let clients = intern(&self.observers.clients, clients);
        let check = || clients.is_linearizable(workload);
        if !(self.observers.linearizable).get(key([clients.number()]), check) {
            let why = format!("no linearization explains this response of server {server}");
            violate(RESPONSES, format!("{why} together with the earlier ones"));
        }
        clients
    }

    /// Describes two committed requests of one client whose xids, in log order, are wrong.
    fn find_pair(&self, observer: &Observer, is_wrong: fn(&i32, &i32) -> bool) -> Option<String> {
        (0..self.scenario().workload.clients.len()).find_map(|client| {
            let session = observer.clients.status(client).session;
            // Handshakes and the leader's own transactions have negative cxids.
            let own = |entry: &&Transaction| entry.txn.session == session && entry.txn.cxid > 0;
            let own = Vec::from_iter(observer.log.iter().filter(own));
            let mut pairs = (0..own.len()).flat_map(|last| (0..last).map(move |it| [it, last]));
            let [first, second] = pairs
                .find(|[one, two]| is_wrong(&own[*one].txn.cxid, &own[*two].txn.cxid))?
                .map(|index| own[index])
                .map(|entry| format!("request {} as {}", entry.txn.cxid, entry.zxid));
            let client = client + 1;
            Some(format!(
                "client {client} has committed {first}, and then {second}"
            ))
        })
    }

    /// Checks that the tree and the snapshot of a server result from the committed history.
    fn check_trees(&self, server: &Server, log: Interned<Log>) -> Option<String> {
        let id = server.id;
        let state = server.state.as_ref()?;
        if self.is_corrupt(id, state) {
            return None;
        }
        let service = state.service();
        let snapshot = state.zab().storage().history.snapshot();
        let trees = [
            ("tree", service.applied(), service.tree()),
            ("snapshot", snapshot.zxid, &snapshot.state),
        ];
        for (name, zxid, tree) in trees {
            let empty = (zxid == Zxid::ZERO).then(Tree::default);
            if self.committed(log).tree(zxid).or(empty.as_ref()) != Some(tree) {
                return Some(format!(
                    "the {name} of server {id} at {zxid} is not the result of the committed \
                     transactions up to that zxid"
                ));
            }
        }
        let zxid = service.mismatch()?.zxid;
        // Only the digests of a leader with a corrupt tree can justify the mismatch.
        let has_wrong_digest = |entry: &Transaction| {
            let correct = self.committed(log).tree(entry.zxid).map(Tree::digest);
            entry.txn.digest.is_some() && entry.txn.digest != correct
        };
        let is_justified =
            matches!(self.scenario().start, Start::Corrupt(_)) && log.iter().any(has_wrong_digest);
        (!is_justified).then(|| {
            format!("server {id} has the correct tree, but reports a digest mismatch at {zxid}")
        })
    }
}

/// Checks that the response to a write reports the result of its committed transaction.
fn check_response(client: Status, op: Op, reply: &Reply, log: &Log) -> Option<String> {
    let error = reply.result.as_ref().err().copied();
    // The client itself checks that a request with one of these errors had no effect.
    let has_lost_session = matches!(
        error,
        Some(ErrorCode::SessionExpired | ErrorCode::SessionMoved)
    );
    if op.is_read() || has_lost_session {
        return None;
    }
    let own =
        |entry: &&Transaction| (entry.txn.session, entry.txn.cxid) == (client.session, reply.xid);
    let problem = match log.iter().find(own) {
        None => "no such transaction is committed".to_owned(),
        Some(Transaction { zxid, txn }) => {
            let committed = match txn.body {
                TxnBody::Error(error) => error,
                _ => None,
            };
            let has_list = match (&txn.body, &reply.result) {
                (TxnBody::Reconfigure { data }, Ok(Response::Data(list, stat))) => {
                    list == data && stat.mzxid == *zxid
                }
                (body, _) => !matches!(body, TxnBody::Reconfigure { .. }),
            };
            if has_list && committed == error && *zxid <= reply.zxid {
                return None;
            }
            format!("it is committed as {zxid}={}", txn.body)
        }
    };
    let op = describe_op(&op);
    let zxid = reply.zxid;
    let result = error.map_or("success".to_owned(), |error| format!("{error:?}"));
    Some(format!(
        "receives {result} at {zxid} for {op}, but {problem}"
    ))
}
