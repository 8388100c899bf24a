//! Counts the watches or the ephemerals of each tenant that has a limit on them.

use super::{Limits, Resource, Tenant};
use keepright_types::Zxid;
use keepright_types::persistent::OrdSet;
use keepright_wire::znode::{Identities, Tree};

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
    /// It is too low, or even negative, until the items from before the limit are counted.
    used: i64,
    /// The owners that are known to have the tenant's identity.
    owners: OrdSet<O>,
}

/// The tenants whose existing items must be counted.
#[derive(Default)]
pub(crate) struct NewTenants {
    /// The caller must [add the items](Counts::add_items) of these subtrees.
    pub(crate) subtrees: Vec<Tenant>,
    /// Whether the caller must [add all owners](Counts::add_owner) again.
    pub(crate) has_identity: bool,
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

    /// Adopts the limits in `tree`. Returns `None` if they have not changed.
    pub(crate) fn update(&mut self, tree: &Tree, resource: Resource) -> Option<NewTenants> {
        let version = Limits::version(tree);
        if std::mem::replace(&mut self.version, version) == version {
            return None;
        }
        let before = std::mem::take(&mut self.tenants);
        let mut new = NewTenants::default();
        for (tenant, limit) in Limits::of(tree).on(resource) {
            let (used, owners) = match (before.iter().find(|it| it.tenant == *tenant), tenant) {
                (Some(known), _) => (known.used, known.owners.clone()),
                (None, Tenant::Subtree(_)) => {
                    new.subtrees.push(tenant.clone());
                    (0, OrdSet::new())
                }
                (None, Tenant::Identity(_)) => {
                    new.has_identity = true;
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
        Some(new)
    }

    /// Counts items that a subtree had before it got its limit.
    pub(crate) fn add_items(&mut self, subtree: &Tenant, items: usize) {
        if let Some(count) = self.tenants.iter_mut().find(|it| it.tenant == *subtree) {
            count.used += items as i64;
        }
    }

    /// Counts an owner and its `items` toward those of its identities that do not count it yet.
    pub(crate) fn add_owner(&mut self, owner: O, auth: &Identities, items: usize) {
        for count in &mut self.tenants {
            if !count.owners.contains(&owner) && count.tenant.has_client(auth) {
                count.owners.insert(owner);
                count.used += items as i64;
            }
        }
    }

    /// Stops counting an owner and its remaining `items` toward its identities.
    pub(crate) fn remove_owner(&mut self, owner: O, items: usize) {
        for count in &mut self.tenants {
            if count.owners.remove(&owner).is_some() {
                count.used -= items as i64;
            }
        }
    }

    /// Records a change.
    #[inline]
    pub(crate) fn apply(&mut self, (owner, path, growth): Change<'_, O>) {
        for count in self.tenants.iter_mut().filter(|it| it.covers(owner, path)) {
            count.used += growth;
        }
    }

    /// Returns whether the changes together make no tenant grow beyond its limit.
    /// The limits from `exempt_from` upward do not apply.
    pub(crate) fn allows(&self, changes: &[Change<'_, O>], exempt_from: u64) -> bool {
        let mut applying = self.tenants.iter().filter(|it| it.limit < exempt_from);
        applying.all(|count| {
            let own = changes
                .iter()
                .filter(|(owner, path, _)| count.covers(*owner, path));
            let growth: i64 = own.map(|(.., growth)| growth).sum();
            growth <= 0 || (count.used + growth).max(0).unsigned_abs() <= count.limit
        })
    }
}
