//! The admission rule: the leader rejects a write that a quorum could not hold.
//!
//! The rule applies to the validated transaction as a whole, and to the tree that includes all
//! proposals. It therefore counts the writes in flight, and a multi may create what it frees.
//!
//! Spec: `spec/service/admission.md`. Deviations from ZooKeeper: D260 in `spec/deviations.toml`.

use super::reserve::{self, Growth};
use super::state::LeaderState;
use crate::Env;
use crate::capacity::{MemoryPressure, REFUSED};
use crate::payload::new_txn;
use crate::requests::classify::Operation;
use crate::requests::prepare::{self, Requester};
use crate::tenants::LIMITS_PATH;
use keepright_data::jute::KeeperWrite;
use keepright_data::znode::{ErrorCode, TxnBody};
use keepright_types::Zxid;
use std::net::{IpAddr, Ipv4Addr};

/// A write of this size needs no space, because its rejection would be logged too.
const SMALL_WRITE_BYTES: u64 = 256;

impl LeaderState {
    /// Returns the transaction if it stays within the limits of the ensemble.
    pub(super) fn admit(
        &mut self,
        zxid: Zxid,
        requester: Requester,
        body: TxnBody,
    ) -> Result<TxnBody, ErrorCode> {
        let fits = match body {
            // The operator must be able to limit the client that has filled the ensemble.
            TxnBody::Create { ref path, .. } | TxnBody::SetData { ref path, .. }
                if path == LIMITS_PATH =>
            {
                true
            }
            TxnBody::Create { .. }
            | TxnBody::SetData { .. }
            | TxnBody::SetAcl { .. }
            | TxnBody::Multi(_) => self.has_space_for(zxid, requester, &body),
            TxnBody::Delete { .. }
            | TxnBody::Check { .. }
            | TxnBody::CreateSession { .. }
            | TxnBody::CloseSession { .. }
            | TxnBody::Reconfigure { .. }
            | TxnBody::Activate
            | TxnBody::Error(_)
            | TxnBody::Noop
            | TxnBody::FailedMulti(_) => true,
        };
        self.rejections += u64::from(!fits);
        fits.then_some(body).ok_or(REFUSED)
    }

    /// Counts a new session if its client's address has not used up its share.
    pub(super) fn admit_session(
        &mut self,
        env: &mut Env,
        requester: Requester,
    ) -> Result<(), ErrorCode> {
        let (session, address) = (requester.session, address_of(requester));
        let open = self.tree.sessions().len();
        let warn = &mut |problem, detail| env.warn(problem, detail);
        let fits = self
            .shares
            .admit(warn, session, address, open, self.limit.sessions);
        self.rejections += u64::from(!fits);
        fits.then_some(()).ok_or(REFUSED)
    }

    /// Prepares and admits a multi. A rejection names its first operation that stores something.
    pub(super) fn admit_multi(
        &mut self,
        zxid: Zxid,
        requester: Requester,
        operations: Vec<Operation>,
    ) -> TxnBody {
        let count = operations.len();
        let first = operations.iter().position(stores_data);
        let body = prepare::multi(&self.tree, zxid, requester, operations);
        match first {
            Some(first) => self
                .admit(zxid, requester, body)
                .unwrap_or_else(|error| prepare::failed_multi(count, first, error)),
            None => body,
        }
    }

    fn has_space_for(&mut self, zxid: Zxid, requester: Requester, body: &TxnBody) -> bool {
        let before = self.tree.logical_size();
        let limit = self.limit;
        self.reserve.update(limit, before);
        let unreserved = reserve::start(limit);
        let takes_large_writes = limit.has_log_space && limit.pressure < MemoryPressure::Critical;
        // Far from the limit, an estimate saves applying the transaction once more.
        if takes_large_writes && before + body.max_growth() <= unreserved {
            return true;
        }
        let session = requester.session;
        let mut tree = self.tree.clone();
        let _ = tree.apply_unwatched(zxid, &new_txn(session, 0, 0, body.clone()));
        let size = tree.logical_size();
        let freed = before.saturating_sub(size);
        if !takes_large_writes && body.weight() as u64 > freed + SMALL_WRITE_BYTES {
            return false;
        }
        let growth = Growth {
            tree: &self.tree,
            session,
            body,
            size,
        };
        size <= before.max(unreserved) || self.reserve.admits(limit, &growth)
    }
}

fn address_of(requester: Requester) -> IpAddr {
    (requester.auth.address()).unwrap_or(Ipv4Addr::UNSPECIFIED.into())
}

fn stores_data(operation: &Operation) -> bool {
    match operation {
        Operation::Create { .. }
        | Operation::SetData { .. }
        | Operation::SetAcl { .. }
        | Operation::RaiseCounter { .. } => true,
        Operation::Keeper(write) => matches!(write, KeeperWrite::CreateIfNotExists { .. }),
        Operation::Delete { .. } | Operation::Check { .. } => false,
    }
}
