//! Hooks through which the model checker injects deliberate bugs into the service.
//!
//! Handlers call them with [`zab::mutant!`] statements, which a reader can skip. This crate only
//! declares the hooks. Their implementations are in `models/service`. A server is built without
//! the feature `mutants`, and so contains neither.
//!
//! A hook whose first argument is a value returns its replacement. A hook that returns an `Option`
//! ends the calling function if the result is `Some`.

pub(crate) mod condition;

pub use condition::Condition;

use crate::leader::LeaderState;
use crate::requests::classify::{Disposition, Read, Submission};
use crate::requests::forward::Forward;
use crate::watches::Watches;
use crate::{Env, PeerMsg, Service};
use stateright::actor::Id;
use std::fmt::Debug;
use std::sync::Arc;
use types::persistent::OrdMap;
use types::{ServerId, Zxid};
use znode::{Applied, ErrorCode, Identities, Node, SessionId, Tree, Txn, TxnBody};

/// The points at which a mutant can change the behaviour of the service.
pub trait Hooks: Debug + Sync + std::panic::RefUnwindSafe {
    /// Replaces the value of a condition.
    fn condition(&self, value: bool, condition: Condition) -> bool;
    /// Replaces the offset at which this incarnation starts to number its handshakes.
    fn first_connect_cxid(&self, first: i32) -> i32;
    /// Replaces the id of a new session.
    fn session_generated(&self, session: SessionId) -> SessionId;
    /// Runs after the transaction for a handshake has been submitted.
    fn handshake_submitted(&self, service: &mut Service, env: &mut Env, id: Id, is_new: bool);
    /// Runs after a handshake has bound `session` to its connection.
    fn session_bound(&self, sessions: &mut OrdMap<SessionId, Id>, session: SessionId);
    /// Runs before the watches of a closed connection are removed.
    fn before_removing_watches(&self) -> Option<()>;
    /// Runs before activity on a session is recorded.
    fn before_touch(&self, service: &Service) -> Option<()>;
    /// Replaces a message from another server.
    fn peer_received(&self, message: PeerMsg, service: &Service) -> PeerMsg;
    /// Replaces the classification of a request.
    fn classified(&self, disposition: Disposition) -> Disposition;
    /// Replaces a read just before it is served.
    fn before_read(&self, read: Read, service: &Service) -> Read;
    /// Replaces the identities with which a read is served.
    fn read_identities<'a>(&self, auth: &'a Identities, read: &Read) -> &'a Identities;
    /// Runs after a write has been forwarded to the leader.
    fn write_forwarded(&self, service: &mut Service, env: &mut Env, id: Id, cxid: i32);
    /// Replaces the writes that a connection sends again after it has reattached.
    fn writes_resent(&self, writes: Vec<Arc<Submission>>) -> Vec<Arc<Submission>>;
    /// Runs on the leader before forwarded writes are put in sequence. The result is the response.
    fn forward_received(
        &self,
        leader: &mut LeaderState,
        origin: ServerId,
        message: &Forward,
    ) -> Option<PeerMsg>;
    /// Runs after a new leader has started to track the open sessions.
    fn leader_started(&self, leader: &mut LeaderState);
    /// Runs before the leader validates a write against `proposed`.
    fn before_prepare(&self, proposed: &mut Tree, committed: &Tree);
    /// Replaces the counter in the name of a sequential znode.
    fn sequence_number(&self, sequence: i32, parent: &Node<'_>) -> i32;
    /// Runs when an operation of a multi fails after those in `prepared` succeeded.
    fn multi_failed(&self, prepared: &[TxnBody]) -> Option<TxnBody>;
    /// Runs when a recursive removal exceeds its limit after finding `paths`.
    fn removal_too_large(
        &self,
        tree: &Tree,
        paths: &[String],
    ) -> Option<Result<TxnBody, ErrorCode>>;
    /// Replaces the tree in which the leader looks for unused znodes.
    fn cleanup_tree<'a>(&self, proposed: &'a Tree, committed: &'a Tree) -> &'a Tree;
    /// Runs before a committed transaction is applied to the tree.
    fn before_apply(
        &self,
        service: &mut Service,
        env: &mut Env,
        zxid: Zxid,
        txn: &Txn,
    ) -> Option<()>;
    /// Runs after a transaction is applied, before its watches fire.
    fn before_events(
        &self,
        service: &mut Service,
        env: &mut Env,
        txn: &Txn,
        applied: &Applied,
    ) -> Option<()>;
    /// Runs after a change to `path` has fired a watch of the connection `id`.
    fn watch_fired(&self, watches: &mut Watches, path: &str, id: Id);
    /// Replaces the zxid of a snapshot that is being installed.
    fn restored_zxid(&self, zxid: Zxid, previous: Zxid) -> Zxid;
    /// Runs after a snapshot is installed, before the serving period ends.
    fn restored(&self) -> Option<()>;
    /// Runs before the end of a serving period closes the connections.
    fn period_ending(&self, service: &mut Service, env: &mut Env);
}

/// Gives a mutant write access to the watches of a service.
pub fn watches_mut(service: &mut Service) -> &mut Watches {
    &mut service.watches
}
