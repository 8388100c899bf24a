//! The leader's limits on the ephemerals of each tenant.
//!
//! The log does not record identities. A leader therefore counts a session toward an identity only
//! after the session has requested an ephemeral from this leader.

use super::counts::{Change, Counts};
use super::{LIMITS_PATH, Resource, Tenant};
use crate::jobs::{Budget, Job, cost};
use keepright_types::persistent::OrdMap;
use keepright_wire::znode::{Identities, Lifetime, SessionId, Tree, Txn, TxnBody};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The ephemerals of the tenants in the leader's tree of proposals.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Ephemerals {
    counts: Counts<SessionId>,
    /// The identities with which each session has last requested an ephemeral.
    creators: OrdMap<SessionId, Identities>,
    /// Whether the tree may have other limits than `counts`.
    has_new_limits: bool,
    /// The subtrees that are being counted.
    uncounted: Vec<Tenant>,
    /// The owner and the path at which that count continues.
    next: Option<(SessionId, Arc<str>)>,
}

impl Ephemerals {
    pub(crate) fn new(tree: &Tree) -> Self {
        Self {
            has_new_limits: tree.contains(LIMITS_PATH),
            ..Self::default()
        }
    }

    /// Adopts new limits, and runs a slice of their count. Returns whether it is complete. Until
    /// then, the ephemerals in `tree` must not change.
    pub(crate) fn count(&mut self, budget: &mut Budget, tree: &Tree) -> bool {
        if std::mem::take(&mut self.has_new_limits)
            && let Some(new) = self.counts.update(tree, Resource::Ephemerals)
        {
            for (&creator, auth) in self.creators.iter().take_while(|_| new.has_identity) {
                self.counts
                    .add_owner(creator, auth, tree.owned_count(creator));
            }
            self.next = (!new.subtrees.is_empty()).then(|| (SessionId(i64::MIN), Arc::default()));
            self.uncounted = new.subtrees;
        }
        let Some(first) = self.next.take() else {
            return true;
        };
        for (owner, path) in tree.ephemerals_from(first) {
            if !budget.take(Job::Propose, cost::ENTRY) {
                self.next = Some((owner, path.clone()));
                return false;
            }
            for subtree in self.uncounted.iter().filter(|it| it.has_path(path)) {
                self.counts.add_items(subtree, 1);
            }
        }
        self.uncounted.clear();
        true
    }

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
        if self.counts.is_empty() {
            return true;
        }
        self.counts
            .add_owner(session, auth, tree.owned_count(session));
        self.counts.allows(&changes(tree, session, body), u64::MAX)
    }

    /// Records a proposed transaction that `tree` does not include yet.
    #[inline]
    pub(crate) fn on_proposed(&mut self, tree: &Tree, txn: &Txn) {
        self.has_new_limits |= parts(&txn.body).iter().any(changes_limits);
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

fn changes_limits(part: &TxnBody) -> bool {
    use TxnBody::{Create, Delete, SetData};
    match part {
        Create { path, .. } | SetData { path, .. } | Delete { path } => path == LIMITS_PATH,
        TxnBody::CloseSession { ephemerals } => ephemerals.iter().any(|it| it == LIMITS_PATH),
        _ => false,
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
