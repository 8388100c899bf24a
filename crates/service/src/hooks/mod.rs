//! Hooks through which the model checker injects deliberate bugs into the service.
//!
//! Handlers call them with [`keepright_zab::mutant!`] statements, which a reader can skip. This
//! crate only declares the hooks. Their implementations are in `models/server/src/service`. A
//! server is built without the feature `mutants`, and so contains neither.
//!
//! A hook exists only for the analogue of a historical bug, or for a mutant that explains a design
//! decision. Other bugs are patches in `tests/regressions/faults.toml`.
//!
//! A hook whose first argument is a value returns its replacement. A hook that returns an `Option`
//! ends the calling function if the result is `Some`.

pub(crate) mod condition;

pub use condition::Condition;

use crate::leader::LeaderState;
use crate::requests::classify::Disposition;
use crate::watches::{Events, Watches};
use crate::{Env, Service};
use keepright_data::znode::{Applied, Node, SessionId, Tree, Txn, TxnBody};
use keepright_types::Zxid;
use stateright::actor::Id;
use std::fmt::Debug;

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
    /// Runs before the watches of a closed connection are removed.
    fn before_removing_watches(&self) -> Option<()>;
    /// Replaces the classification of a request.
    fn classified(&self, disposition: Disposition) -> Disposition;
    /// Runs after a write has been forwarded to the leader.
    fn write_forwarded(&self, service: &mut Service, env: &mut Env, id: Id, cxid: i32);
    /// Runs after a new leader has started to track the open sessions.
    fn leader_started(&self, leader: &mut LeaderState);
    /// Runs before the leader validates a write against `proposed`.
    fn before_prepare(&self, proposed: &mut Tree, committed: &Tree);
    /// Replaces the counter in the name of a sequential znode.
    fn sequence_number(&self, sequence: i32, parent: &Node<'_>) -> i32;
    /// Runs when an operation of a multi fails after those in `prepared` succeeded.
    fn multi_failed(&self, prepared: &[TxnBody]) -> Option<TxnBody>;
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
    /// Runs after watches of the connection `id` have fired.
    fn watches_fired(&self, watches: &mut Watches, events: &Events, id: Id);
    /// Runs after a snapshot is installed, before the serving period ends.
    fn restored(&self) -> Option<()>;
    /// Runs before the end of a serving period closes the connections.
    fn period_ending(&self, service: &mut Service, env: &mut Env);
}

/// Gives a mutant write access to the watches of a service.
pub fn watches_mut(service: &mut Service) -> &mut Watches {
    &mut service.watches
}
