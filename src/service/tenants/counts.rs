//! Counts the watches or the ephemerals of each tenant that has a limit on them.

use super::{Limits, Resource, Tenant};
use types::Zxid;
use types::persistent::OrdSet;
use znode::{Identities, Tree};

/// The use of one resource. Each item has a path and an owner, which is a connection or a session.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Counts<O: Ord> {
    /// The [version](Limits::version) of the limits.
    version: Zxid,
    tenants: Vec<Count<O>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Count<O: Ord> {
    tenant: Tenant,
    limit: u64,
    used: u64,
    /// The owners that are known to have the tenant's identity.
    owners: OrdSet<O>,
}

/// A change in the number of items that an owner has at a path.
pub(crate) type Change<'a, O> = (O, &'a str, i64);

impl<O: Ord + Copy> Count<O> {
    fn covers(&self, owner: O, path: &str) -> bool {
        self.tenant.has_path(path) || self.owners.contains(&owner)
    }
}

impl<O: Ord + Copy> Counts<O> {
    /// Returns whether no tenant has a limit.
    pub(crate) fn is_empty(&self) -> bool {
        self.tenants.is_empty()
    }

    /// Adopts the limits in `tree`. `count` returns the number of items in a new subtree. Returns
    /// whether there is a new identity, in which case the caller must [add](Self::add_owner) all
    /// owners again.
    pub(crate) fn update(
        &mut self,
        tree: &Tree,
        resource: Resource,
        count: &dyn Fn(&Tenant) -> usize,
    ) -> bool {
        let version = Limits::version(tree);
        if std::mem::replace(&mut self.version, version) == version {
            return false;
        }
        let before = std::mem::take(&mut self.tenants);
        let mut has_new_identity = false;
        for (tenant, limit) in Limits::of(tree).on(resource) {
            let (used, owners) = match (before.iter().find(|it| it.tenant == *tenant), tenant) {
                (Some(known), _) => (known.used, known.owners.clone()),
                (None, Tenant::Subtree(_)) => (count(tenant) as u64, OrdSet::new()),
                (None, Tenant::Identity(_)) => {
                    has_new_identity = true;
                    (0, OrdSet::new())
                }
            };
            let tenant = tenant.clone();
            self.tenants.push(Count {
                tenant,
                limit,
                used,
                owners,
            });
        }
        has_new_identity
    }

    /// Counts an owner and its `items` toward those of its identities that do not count it yet.
    pub(crate) fn add_owner(&mut self, owner: O, auth: &Identities, items: usize) {
        for count in &mut self.tenants {
            if !count.owners.contains(&owner) && count.tenant.has_client(auth) {
                count.owners.insert(owner);
                count.used += items as u64;
            }
        }
    }

    /// Stops counting an owner and its remaining `items` toward its identities.
    pub(crate) fn remove_owner(&mut self, owner: O, items: usize) {
        for count in &mut self.tenants {
            if count.owners.remove(&owner).is_some() {
                count.used = count.used.saturating_sub(items as u64);
            }
        }
    }

    /// Records a change.
    #[inline]
    pub(crate) fn apply(&mut self, (owner, path, growth): Change<'_, O>) {
        for count in self.tenants.iter_mut().filter(|it| it.covers(owner, path)) {
            count.used = count.used.saturating_add_signed(growth);
        }
    }

    /// Returns whether the changes together make no tenant grow beyond its limit.
    pub(crate) fn allows(&self, changes: &[Change<'_, O>]) -> bool {
        self.tenants.iter().all(|count| {
            let own = changes
                .iter()
                .filter(|(owner, path, _)| count.covers(*owner, path));
            let growth: i64 = own.map(|(.., growth)| growth).sum();
            growth <= 0 || count.used.saturating_add_signed(growth) <= count.limit
        })
    }
}
