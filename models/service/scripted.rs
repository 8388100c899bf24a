//! The scripted clients and their checks, for a model that has its own servers.
//!
//! The replica model runs these clients against whole replicas. They are the clients of the service
//! model, and they are checked against the same sequential specification. Each client receives a
//! message as soon as its server sends it.
//!
//! Spec: `spec/service/service.md`.

use super::client::{Receiver, is_logged, is_sync, xid};
use super::committed::{Cause, CommittedHistory};
use super::explain::client_line;
use super::record::{RequestLog, expiry, slot};
use super::script::{Op, Scenario};
use super::state::Client;
use search::intern::fingerprint;
use service::{ClientInput, ClientOutput};
use stateright::actor::Id;
use std::sync::{Arc, Mutex, PoisonError};
use types::{ServerId, Zxid};
use zab::Entry;
use znode::{SessionId, Tree, Txn};

pub use super::explain::{describe_message, describe_op, describe_output};

/// The committed transactions, against which responses are checked.
pub struct Committed {
    entries: Vec<Entry<Arc<Txn>>>,
    /// The tree after each transaction.
    trees: Vec<Tree>,
    /// The replays on the sequential specification, by a hash of the requests that they executed.
    histories: Mutex<Vec<(u64, Arc<CommittedHistory>)>>,
}

impl Committed {
    /// Applies `entries` to an empty tree.
    pub fn of(entries: &[Entry<Arc<Txn>>]) -> Self {
        let trees = entries.iter().scan(Tree::default(), |tree, entry| {
            let _ = tree.apply(entry.zxid, &entry.txn);
            Some(tree.clone())
        });
        Self {
            entries: entries.to_vec(),
            trees: trees.collect(),
            histories: Mutex::default(),
        }
    }

    /// Returns the tree at `zxid`, or `None` if that zxid is not committed.
    pub fn tree(&self, zxid: Zxid) -> Option<&Tree> {
        let index = self.entries.iter().position(|entry| entry.zxid == zxid)?;
        Some(&self.trees[index])
    }

    fn history(&self, scenario: &Scenario, sessions: &[SessionId]) -> Arc<CommittedHistory> {
        let causes = self
            .entries
            .iter()
            .map(|entry| Cause::of(scenario, sessions, entry));
        let causes: Vec<_> = causes.collect();
        let key = fingerprint(&causes);
        let mut histories = self
            .histories
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if let Some((_, history)) = histories.iter().find(|(known, _)| *known == key) {
            return history.clone();
        }
        let all = self.entries.iter().zip(causes);
        let history = Arc::new(
            all.fold(CommittedHistory::default(), |history, (entry, cause)| {
                history.then(entry, cause)
            }),
        );
        histories.push((key, history.clone()));
        history
    }
}

/// The clients of a scenario and the log of their requests. A client is identified by its index in
/// the scenario.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Clients {
    clients: Vec<Client>,
    record: RequestLog,
}

/// The progress of one client.
#[derive(Clone, Copy)]
pub struct Status {
    /// The server and the actor id of the client's connection, if it has one.
    pub connection: Option<(ServerId, Id)>,
    /// Whether the handshake of that connection is complete.
    pub is_open: bool,
    /// The number of requests on that connection that have no response yet.
    pub waiting: usize,
    /// The number of operations of the script that the client has sent.
    pub sent: usize,
    /// The client's session, which is zero before the first handshake.
    pub session: SessionId,
    /// Whether the client has learned that its session has ended.
    pub has_ended: bool,
}

impl Clients {
    /// Creates the clients of `scenario`, without sessions or connections.
    pub fn new(scenario: &Scenario) -> Self {
        let count = scenario.clients.len();
        Self {
            clients: vec![Client::default(); count],
            record: RequestLog::new(count),
        }
    }

    /// Returns the progress of `client`.
    pub fn status(&self, client: usize) -> Status {
        let state = &self.clients[client];
        let connection = state.connection.as_ref();
        Status {
            connection: connection.map(|connection| (connection.server, connection.id)),
            is_open: connection.is_some_and(|connection| connection.opened),
            waiting: connection.map_or(0, |connection| connection.waiting.len()),
            sent: usize::from(state.sent),
            session: state.session,
            has_ended: state.ended,
        }
    }

    /// Opens a new connection to `server` in place of any earlier one. Returns the inputs that the
    /// client sends on it: the handshake, and its credentials and watches if it has any.
    pub fn connect(
        &mut self,
        scenario: &Scenario,
        client: usize,
        server: ServerId,
    ) -> Vec<ClientInput> {
        self.clients[client].connect(client, &scenario.clients[client], server)
    }

    /// Returns the next request of the script, and records that `client` has sent it.
    /// `committed` is the last committed transaction at that time.
    ///
    /// # Panics
    /// Panics if the client has sent its whole script.
    pub fn send(&mut self, scenario: &Scenario, client: usize, committed: Zxid) -> ClientInput {
        let state = &mut self.clients[client];
        let ops = scenario.clients[client].ops;
        if is_logged(ops, state.sent) {
            self.record.sent(slot(client, state.sent));
        }
        if is_sync(scenario, ops[usize::from(state.sent)]) {
            state.floors.push((state.sent, committed));
        }
        state.send(client, ops, false) // Only a witness of the service model reads that flag.
    }

    /// If the request `cxid` of `client` is a sync without a response, returns the last transaction
    /// that was committed when it was sent.
    pub fn floor(&self, client: usize, cxid: i32) -> Option<Zxid> {
        let mut floors = self.clients[client].floors.iter();
        floors.find_map(|(number, floor)| (xid(*number) == cxid).then_some(*floor))
    }

    /// Returns the operation of `ops` that is sent with the xid `cxid`.
    pub fn operation(ops: &[Op], cxid: i32) -> Option<Op> {
        let mut numbered = (0..).zip(ops);
        numbered.find_map(|(number, op)| (xid(number) == cxid).then_some(*op))
    }

    /// Passes a message from its server to `client`. Returns the id and a description of each
    /// invariant of the service that the message violates.
    pub fn receive(
        &mut self,
        scenario: &Scenario,
        client: usize,
        committed: &Committed,
        output: &ClientOutput,
    ) -> Vec<(&'static str, String)> {
        let sessions: Vec<_> = self.clients.iter().map(|client| client.session).collect();
        let history = committed.history(scenario, &sessions);
        let mut violations = Vec::new();
        let mut receiver = Receiver {
            scenario,
            number: client,
            client: &mut self.clients[client],
            history: &history,
            record: &mut self.record,
            violations: &mut violations,
        };
        receiver.receive(output);
        violations
    }

    /// Drops the connection of `client`. The outcome of its pending requests is unknown.
    pub fn lose_connection(&mut self, client: usize) {
        self.clients[client].connection = None;
    }

    /// Records that a leader has proposed to close the session of `client` after its timeout.
    pub fn expire(&mut self, client: usize) {
        self.record.sent(expiry(client));
    }

    /// Returns whether some order of the requests explains every response and respects real-time
    /// order.
    pub fn is_linearizable(&self, scenario: &Scenario) -> bool {
        self.record.is_linearizable(scenario)
    }

    /// Describes `client` in one line.
    pub fn describe(&self, client: usize) -> String {
        client_line(client, &self.clients[client])
    }
}
