//! Each server's limits on the watches of each tenant.
//!
//! setWatches is never rejected, because clients ignore its result and would miss events. The
//! restored watches count toward the limits.

use super::{Resource, Tenant};
use crate::Service;
use crate::watches::WatchKind;
use jute::{KeeperList, Request};
use stateright::actor::Id;
use std::collections::BTreeSet;
use znode::Identities;

impl Service {
    /// Returns whether the watches that a read of the connection `id` sets stay within the limits.
    pub(crate) fn admits_watches(&mut self, id: Id, auth: &Identities, request: &Request) -> bool {
        let parts = match request {
            Request::MultiRead(parts) => parts,
            request => std::slice::from_ref(request),
        };
        let requested = || parts.iter().filter_map(watch_of);
        if requested().next().is_none() && !matches!(request, Request::SetWatches(_)) {
            return true;
        }
        self.update_watch_limits();
        let watches = &mut self.watches;
        if watches.tenants.is_empty() {
            return true;
        }
        let own = watches.count_of(id);
        watches.tenants.add_owner(id, auth, own);
        let new: BTreeSet<_> = requested()
            .filter(|(kind, path)| !watches.has(*kind, path, id))
            .collect();
        let changes = Vec::from_iter(new.into_iter().map(|(_, path)| (id, path, 1)));
        watches.tenants.allows(&changes)
    }

    fn update_watch_limits(&mut self) {
        let mut counts = std::mem::take(&mut self.watches.tenants);
        let count = |tenant: &Tenant| self.watches.count_in(tenant);
        if counts.update(&self.tree, Resource::Watches, &count) {
            for (&id, connection) in &self.connections {
                if let own @ 1.. = self.watches.count_of(id) {
                    counts.add_owner(id, &connection.auth, own);
                }
            }
        }
        self.watches.tenants = counts;
    }
}

/// Returns the watch that a single read requests.
fn watch_of(request: &Request) -> Option<(WatchKind, &str)> {
    let kind = match request {
        Request::Exists { watch: true, .. } | Request::GetData { watch: true, .. } => {
            WatchKind::Data
        }
        Request::GetChildren { watch: true, .. } => WatchKind::Children,
        Request::AddWatch { mode, .. } => WatchKind::of_mode(*mode)?,
        Request::KeeperRead(read) if read.watch => match read.list {
            KeeperList::WithStatsAndData { data: true, .. } => WatchKind::Contents,
            _ => WatchKind::Children,
        },
        _ => return None,
    };
    Some((kind, request.path()?))
}
