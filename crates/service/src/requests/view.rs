//! Immutable views of the service, from which other threads serve reads.
//!
//! A view serves a request only if the service would send the same response, send nothing else and
//! keep its state unchanged. Every property of the service therefore also holds with views. The
//! service model verifies this by comparing the view with the service for each request.
//!
//! In particular, a view does not serve a request that sets a watch, must wait for an earlier
//! request, or would extend its session's timeout.
//!
//! Spec: `spec/server/clients.md`.

pub use crate::config::MAX_RESPONSE_BYTES;
use crate::requests::classify::{Disposition, Read};
use crate::requests::connection::Connection;
use crate::requests::keeper::features::Features;
use crate::requests::long_read::{LongRead, Query};
use crate::requests::response::Reader;
use crate::sessions::local::LocalSessions;
use crate::watches::Watches;
use crate::{ClientOutput, Config, Service, requests::size};
use keepright_data::jute::{Reply, Request};
use keepright_data::znode::{SessionId, Tree};
use keepright_types::Zxid;
use keepright_types::persistent::{OrdMap, OrdSet};
use stateright::actor::Id;

/// Maximum number of operations in a multiRead that a view serves.
const MAX_MULTI_PARTS: usize = 128;

/// An immutable snapshot of the service. Creating one is O(1).
pub struct View {
    tree: Tree,
    applied: Zxid,
    connections: OrdMap<Id, Connection>,
    local: LocalSessions,
    /// The global sessions that were active since the last session tick. Activity is not recorded
    /// in read-only mode.
    touched: Option<OrdSet<SessionId>>,
    /// The connections whose earlier output waits for a lease.
    blocked: OrdSet<Id>,
    features: Option<Features>,
}

/// A [`View`] for the requests of one connection.
pub struct SessionView<'a> {
    view: &'a View,
    id: Id,
    connection: &'a Connection,
}

/// Returns whether `request` is a read that sets no watch. Pings are excluded, because a ping
/// response must show that the service itself is alive.
pub fn is_plain_read(request: &Request) -> bool {
    match request {
        Request::Exists { watch, .. }
        | Request::GetData { watch, .. }
        | Request::GetChildren { watch, .. } => !watch,
        Request::MultiRead(parts) => {
            parts.len() <= MAX_MULTI_PARTS && parts.iter().all(is_plain_read)
        }
        _ => false,
    }
}

impl Service {
    /// Returns a view of the current state, or `None` if reads must wait for the quorum or for a
    /// leader, or could overtake watch events. The runtime must apply the leases to its responses.
    pub fn view(&self, config: &Config) -> Option<View> {
        let is_current = !self.is_holding() && self.backlog.is_empty();
        (!config.reads_through_quorum && is_current).then(|| View {
            tree: self.tree.clone(),
            applied: self.applied,
            connections: self.connections.clone(),
            local: self.local.clone(),
            touched: self.is_serving().then(|| self.sessions.touched().clone()),
            blocked: self.sessions.blocked().clone(),
            features: config.features(),
        })
    }
}

impl View {
    /// Returns the view for the connection `id`. Returns `None` if the connection has no session,
    /// has a pending request, or was inactive since the last session tick.
    pub fn session_view(&self, id: Id) -> Option<SessionView<'_>> {
        let connection = self.connections.get(&id);
        let connection = connection.filter(|_| !self.blocked.contains(&id))?;
        (connection.is_idle() && self.is_touched(connection.session)).then_some(SessionView {
            view: self,
            id,
            connection,
        })
    }

    /// Returns whether another request would leave the session's timeout unchanged.
    fn is_touched(&self, session: SessionId) -> bool {
        match &self.touched {
            _ if self.local.contains(session) => self.local.expiry.is_fresh(session),
            Some(touched) => touched.contains(&session),
            None => true,
        }
    }
}

impl SessionView<'_> {
    /// Returns the response to a request, or `None` if the service must handle it.
    pub fn respond(&self, xid: i32, request: &Request) -> Option<ClientOutput> {
        let view = self.view;
        let session = self.connection.session;
        if !is_plain_read(request) || size::of_response(&view.tree, request) > MAX_RESPONSE_BYTES {
            return None;
        }
        let Disposition::Read(Read::Request(read)) = Disposition::of(request.clone()) else {
            return None;
        };
        let mut reader = Reader {
            tree: &view.tree,
            watches: &mut Watches::default(),
            connection: self.id,
            session,
            auth: &self.connection.auth,
            features: view.features,
            events: Vec::new(),
        };
        let zxid = view.applied;
        if let Some(query) = Query::of(&read, &view.tree)
            && !reader.is_generated(&read)
        {
            let read = LongRead::new((session, xid, zxid), &view.tree, reader.auth, query);
            return Some(ClientOutput::LongRead(Box::new(read)));
        }
        let result = reader.read(&read);
        let reply = Reply { xid, zxid, result };
        Some(ClientOutput::Reply { session, reply })
    }
}
