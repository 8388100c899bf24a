//! Each server's limit on the memory of all watches.
//!
//! setWatches never fails, because clients ignore its result and would miss events. If its watches
//! do not fit in the memory, the server closes the connection.
//!
//! Spec: `spec/service/admission.md`.

use crate::watches::WatchKind;
use crate::{Config, Env, Service};
use keepright_data::jute::{KeeperList, Request, SetWatches};
use stateright::actor::Id;
use std::collections::BTreeSet;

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

    /// Returns whether the watches that a read of the connection `id` sets fit in the memory.
    pub(crate) fn admits_watches(&self, id: Id, request: &Request) -> bool {
        let parts = match request {
            Request::MultiRead(parts) => parts,
            request => std::slice::from_ref(request),
        };
        let requested = || parts.iter().filter_map(watch_of);
        if requested().next().is_none() {
            return true;
        }
        let limit = self.watch_limit();
        let watches = &self.watches;
        if watches.has_memory_for(id, &mut requested().map(|(_, path)| path), limit) {
            return true;
        }
        let new: BTreeSet<_> = requested()
            .filter(|(kind, path)| !watches.has(*kind, path, id))
            .collect();
        let mut paths = new.iter().map(|(_, path)| *path);
        watches.has_memory_for(id, &mut paths, limit)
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
