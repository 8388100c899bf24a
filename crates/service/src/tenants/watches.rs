//! Each server's limits on the watches of each tenant, and on the memory of all watches.
//!
//! setWatches never fails, because clients ignore its result and would miss events. Its watches
//! count toward the limits of tenants. If they do not fit in the memory, the server closes the
//! connection.

use super::Resource;
use crate::watches::WatchKind;
use crate::{Config, Env, Service};
use keepright_wire::jute::{KeeperList, Request, SetWatches};
use keepright_wire::znode::Identities;
use stateright::actor::Id;
use std::collections::BTreeSet;

/// A limit does not stop a connection whose watches are at most this fraction of it. Such a
/// connection has not caused the problem, and its caches would become stale.
const LIMIT_PER_SMALL_CONSUMER: u64 = 16;

impl Service {
    /// Returns the bytes that the watches may take beside the current tree.
    fn watch_limit(&self) -> u64 {
        self.resources().watch_bytes(self.tree.logical_size())
    }

    /// Returns the bytes that unread events may take beside the current tree.
    pub fn event_limit(&self, config: &Config) -> usize {
        let limit = usize::try_from(self.watch_limit()).unwrap_or(usize::MAX);
        limit.min(config.max_queued_event_bytes)
    }

    /// Returns whether the watches that a read of the connection `id` sets stay within the limits.
    pub(crate) fn admits_watches(
        &mut self,
        env: &mut Env,
        id: Id,
        auth: &Identities,
        request: &Request,
    ) -> bool {
        let parts = match request {
            Request::MultiRead(parts) => parts,
            request => std::slice::from_ref(request),
        };
        let requested = || parts.iter().filter_map(watch_of);
        if requested().next().is_none() && !matches!(request, Request::SetWatches(_)) {
            return true;
        }
        self.update_watch_limits(env);
        let limit = self.watch_limit();
        let watches = &mut self.watches;
        if watches.tenants.is_empty()
            && watches.has_memory_for(id, &mut requested().map(|(_, path)| path), limit)
        {
            return true;
        }
        let own = watches.count_of(id);
        watches.tenants.add_owner(id, auth, own);
        let new: BTreeSet<_> = requested()
            .filter(|(kind, path)| !watches.has(*kind, path, id))
            .collect();
        let mut paths = new.iter().map(|(_, path)| *path);
        let changes = Vec::from_iter(paths.clone().map(|path| (id, path, 1)));
        let exempt_from = (own + new.len()) as u64 * LIMIT_PER_SMALL_CONSUMER;
        watches.tenants.allows(&changes, exempt_from)
            && watches.has_memory_for(id, &mut paths, limit)
    }

    /// Closes a connection unless these watches fit in the memory. Returns whether it has done so.
    pub(crate) fn close_unless_restorable(
        &mut self,
        env: &mut Env,
        id: Id,
        all: &SetWatches,
    ) -> bool {
        let limit = self.watch_limit();
        let lists = [
            &all.data,
            &all.exists,
            &all.children,
            &all.persistent,
            &all.recursive,
        ];
        let mut paths = lists.into_iter().flatten().map(String::as_str);
        let fits = self.watches.has_memory_for(id, &mut paths, limit);
        if !fits && let Some(connection) = self.connections.get(&id) {
            let detail = format!(
                "session {} of {}; restart that client, or enlarge the memory",
                connection.session, connection.address
            );
            env.warn(
                "closing connection: its watches do not fit in the memory",
                detail,
            );
            self.close(env, id);
        }
        !fits
    }

    fn update_watch_limits(&mut self, env: &mut Env) {
        let watches = &mut self.watches;
        let Some(new) = watches.tenants.update(&self.tree, Resource::Watches) else {
            return;
        };
        new.subtrees.iter().for_each(|it| watches.start_count(it));
        watches.count_subtrees(&mut env.budget);
        if new.has_identity {
            for (&id, connection) in &self.connections {
                if let own @ 1.. = watches.count_of(id) {
                    watches.tenants.add_owner(id, &connection.auth, own);
                }
            }
        }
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
