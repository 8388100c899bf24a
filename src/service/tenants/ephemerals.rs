//! The leader's limits on the ephemerals of each tenant.
//!
//! The log does not record identities. A leader therefore counts a session toward an identity only
//! after the session has requested an ephemeral from this leader.

use super::counts::{Change, Counts};
use super::{Resource, Tenant};
use std::collections::BTreeMap;
use types::persistent::OrdMap;
use znode::{Identities, Lifetime, SessionId, Tree, Txn, TxnBody};

/// The ephemerals of the tenants in the leader's tree of proposals.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Ephemerals {
    counts: Counts<SessionId>,
    /// The identities with which each session has last requested an ephemeral.
    creators: OrdMap<SessionId, Identities>,
}

impl Ephemerals {
    /// Returns whether a client's transaction stays within the limits.
    pub(crate) fn admits(
        &mut self,
        tree: &Tree,
        session: SessionId,
        auth: &Identities,
        body: &TxnBody,
    ) -> bool {
        let is_creation = |part| {
            matches!(
                part,
                &TxnBody::Create {
                    lifetime: Lifetime::Ephemeral,
                    ..
                }
            )
        };
        if !parts(body).iter().any(is_creation) {
            return true;
        }
        self.creators.insert(session, auth.clone());
        let count = |tenant: &Tenant| {
            tree.all_ephemerals()
                .filter(|it| tenant.has_path(it))
                .count()
        };
        if self.counts.update(tree, Resource::Ephemerals, &count) {
            for (&creator, auth) in &self.creators {
                self.counts
                    .add_owner(creator, auth, tree.owned_count(creator));
            }
        }
        if self.counts.is_empty() {
            return true;
        }
        self.counts
            .add_owner(session, auth, tree.owned_count(session));
        self.counts.allows(&changes(tree, session, body))
    }

    /// Records a proposed transaction that `tree` does not include yet.
    #[inline]
    pub(crate) fn on_proposed(&mut self, tree: &Tree, txn: &Txn) {
        if !self.counts.is_empty() {
            for change in changes(tree, txn.session, &txn.body) {
                self.counts.apply(change);
            }
        }
        if matches!(txn.body, TxnBody::CloseSession { .. }) {
            self.creators.remove(&txn.session);
            self.counts.remove_owner(txn.session, 0);
        }
    }
}

fn parts(body: &TxnBody) -> &[TxnBody] {
    match body {
        TxnBody::Multi(parts) => parts,
        body => std::slice::from_ref(body),
    }
}

/// Returns the ephemerals that a transaction of `session` adds to `tree` and removes from it.
fn changes<'a>(tree: &Tree, session: SessionId, body: &'a TxnBody) -> Vec<Change<'a, SessionId>> {
    let mut changes = Vec::new();
    // A multi can delete a znode that it has created.
    let mut created = BTreeMap::new();
    for part in parts(body) {
        match part {
            TxnBody::Create { path, lifetime, .. } => {
                let owner = (*lifetime == Lifetime::Ephemeral).then_some(session);
                created.insert(path, owner);
                changes.extend(owner.map(|owner| (owner, path.as_str(), 1)));
            }
            TxnBody::Delete { path } => {
                let owner = created.remove(path).unwrap_or_else(|| {
                    let node = tree.node(path).filter(|node| node.is_ephemeral());
                    node.map(|node| node.ephemeral_owner)
                });
                changes.extend(owner.map(|owner| (owner, path.as_str(), -1)));
            }
            TxnBody::CloseSession { ephemerals } => {
                changes.extend(ephemerals.iter().map(|path| (session, path.as_str(), -1)));
            }
            _ => {}
        }
    }
    changes
}
