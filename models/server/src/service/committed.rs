//! Replays the committed transactions on the sequential specification. Responses, watch events and
//! trees are checked against the result.
//!
//! The specification executes the request that caused a transaction, and not the transaction
//! itself. A wrong decision of the leader therefore shows as a difference.

use super::client::{SETUP, number_of};
use super::log::Transaction;
use super::record::data;
use super::scenario::Scenario;
use super::script::Op;
use super::state::Position;
use crate::reference::{Caller, Change, ReferenceTree};
use keepright_data::jute::{Request, Response};
use keepright_data::znode::{CONFIG, ErrorCode, Lifetime, SessionId, Tree, TxnBody};
use keepright_service::leader::NO_CXID;
use keepright_types::Zxid;
use std::sync::Arc;

/// One committed transaction, with the state after it.
pub struct CommittedTxn {
    pub zxid: Zxid,
    session: SessionId,
    cxid: i32,
    closes: bool,
    /// Whether the leader rejected the resumption of an unknown session.
    rejects: bool,
    /// The correct result, if the transaction is for a write of a script.
    pub result: Option<Result<Response, ErrorCode>>,
    /// The state of the specification.
    pub reference: ReferenceTree,
    /// The tree that the production code computes from the transactions.
    pub tree: Tree,
    /// A description of a difference between the two.
    pub difference: Option<String>,
    /// `Some` if the leader deleted a znode as unused. An error explains why the znode was in use.
    pub deletion: Option<Result<(), String>>,
}

impl CommittedTxn {
    /// Executes `entry`, which follows `last`. `cause` is its request, if a client has sent one.
    pub fn after(
        last: Option<&Self>,
        entry: &Transaction,
        cause: Option<(Caller, Request)>,
    ) -> Self {
        let zxid = entry.zxid;
        let txn = &*entry.txn;
        let last = last.map(|last| (last.tree.clone(), last.reference.clone()));
        let (mut tree, mut reference) = last.unwrap_or_default();
        let deletion = deletes_unused(entry).map(|path| {
            was_unused(&tree, path, txn.time).map_err(|why| {
                let epoch = zxid.epoch();
                format!(
                    "the leader of epoch {epoch} has deleted {path} in transaction {zxid}, \
                         though {why}"
                )
            })
        });
        let _ = tree.apply(zxid, txn); // The specification determines the result and the events.
        reference.begin(zxid, txn.time);
        let result = match cause {
            // `reconfig_validated` and `transfer_as_requested` check these decisions of the leader.
            Some((caller, Request::Reconfig(_) | Request::MoveLeader { .. })) => {
                reference.apply_internal(txn.session, &txn.body);
                Some(match txn.body {
                    TxnBody::Error(error) => Err(error),
                    TxnBody::Noop => Ok(Response::Empty),
                    _ => reference.read(caller, &Op::Get(CONFIG, false).request(0), &mut [].into()),
                })
            }
            Some((caller, request)) => Some(reference.write(caller, &request)),
            None => {
                // The specification takes the initial znodes from transactions without a session.
                let session = if txn.cxid == SETUP {
                    SessionId::default()
                } else {
                    txn.session
                };
                reference.apply_internal(session, &txn.body);
                None
            }
        };
        Self {
            zxid,
            session: txn.session,
            cxid: txn.cxid,
            closes: matches!(txn.body, TxnBody::CloseSession { .. }),
            rejects: txn.body == TxnBody::Error(ErrorCode::SessionExpired),
            result,
            difference: reference.difference(&tree),
            reference,
            tree,
            deletion,
        }
    }
}

/// The write of a script that has caused a transaction.
#[derive(Clone, Copy, Hash)]
pub struct Cause {
    pub op: Op,
    data: u8,
    pub caller: Caller,
}

impl Cause {
    /// Finds the cause of `entry`. `sessions` has the session of each client.
    pub fn of(scenario: &Scenario, sessions: &[SessionId], entry: &Transaction) -> Option<Self> {
        let session = entry.txn.session;
        let number = number_of(entry.txn.cxid)?;
        let client = sessions
            .iter()
            .position(|own| *own == session && own.0 != 0)?;
        let op = *scenario.clients[client].ops.get(usize::from(number))?;
        (!op.is_read()).then(|| Self {
            op,
            data: data(client, number),
            caller: scenario.caller(client, number, session),
        })
    }
}

/// All committed transactions, in order.
#[derive(Default)]
pub struct CommittedHistory(Vec<Arc<CommittedTxn>>);

impl CommittedHistory {
    /// Returns this history followed by `entry`.
    pub fn then(&self, entry: &Transaction, cause: Option<Cause>) -> Self {
        let cause = cause.map(|cause| (cause.caller, cause.op.request(cause.data)));
        let last = self.0.last().map(|txn| &**txn);
        let mut all = self.0.clone();
        all.push(Arc::new(CommittedTxn::after(last, entry, cause)));
        Self(all)
    }

    pub fn txns(&self) -> impl Iterator<Item = &CommittedTxn> {
        self.0.iter().map(|txn| &**txn)
    }

    /// Returns the transaction `zxid`, if it is committed.
    pub fn at(&self, zxid: Zxid) -> Option<&CommittedTxn> {
        self.txns().find(|txn| txn.zxid == zxid)
    }

    /// Returns the transaction of a client's request, if it is committed.
    pub fn of_request(&self, session: SessionId, cxid: i32) -> Option<&CommittedTxn> {
        self.txns()
            .find(|txn| txn.session == session && txn.cxid == cxid)
    }

    /// Returns whether the service may report a session as ended: it was closed, was rejected while
    /// it did not exist, or was never a global session.
    pub fn is_over(&self, session: SessionId) -> bool {
        let has = |txn: &CommittedTxn| txn.tree.sessions().contains_key(&session);
        let ends = |txn: &CommittedTxn| txn.closes || txn.rejects && !has(txn);
        let mut own = self.txns().filter(|txn| txn.session == session);
        own.any(ends) || !self.txns().any(has)
    }

    /// Returns the changes after the position `after`, in order.
    pub fn changes(&self, after: Position) -> impl Iterator<Item = (Position, &Change)> {
        let all = self.txns().flat_map(|txn| {
            let changes = txn.reference.changes.iter().enumerate();
            changes.map(|(index, change)| ((txn.zxid, index), change))
        });
        all.filter(move |(position, _)| *position > after)
    }
}

/// Returns the path that a transaction deletes, if it is the leader's deletion of an unused znode.
pub fn deletes_unused(entry: &Transaction) -> Option<&str> {
    let by_leader = entry.txn.session == SessionId::default() && entry.txn.cxid == NO_CXID;
    match &entry.txn.body {
        TxnBody::Delete { path } if by_leader => Some(path),
        _ => None,
    }
}

/// Checks that a znode is unused at `time`. It must have no children, and be a container that once
/// had a child or a TTL znode that has expired. An error gives the reason why it is in use.
fn was_unused(tree: &Tree, path: &str, time: i64) -> Result<(), String> {
    let node = tree.node(path).ok_or("it did not exist")?;
    match node.lifetime() {
        _ if node.num_children > 0 => Err("it had a child".to_owned()),
        Lifetime::Container if node.cversion == 0 => Err("it never had a child".to_owned()),
        Lifetime::Ttl(ttl) if time - node.mtime <= ttl.ms() => {
            Err(format!("it was set {} ms before", time - node.mtime))
        }
        Lifetime::Container | Lifetime::Ttl(_) => Ok(()),
        Lifetime::Persistent | Lifetime::Ephemeral => {
            Err("it was not a container or TTL znode".to_owned())
        }
    }
}
