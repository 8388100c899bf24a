//! What other threads may know of the service, to answer the reads that change nothing.
//!
//! Spec: `spec/6-server.md`, "Reads on every core". A view answers a request only if the service would say the same, say nothing else, and
//! stay as it is. So the service need not hear of it, and all that is checked of the service holds with views, too. The model of the
//! service asks a view before each request, and compares. What it must never do: answer a request that sets a watch, waits for another
//! one, or prolongs a session.

use crate::keeper::features::Features;
use crate::requests::classify::Disposition;
use crate::requests::response::Reader;
use crate::sessions::connection::Connection;
use crate::sessions::local::LocalSessions;
use crate::sessions::tracker::Expiry;
use crate::variant::Variant;
use crate::watches::Watches;
use crate::{ClientOutput, Config, Rank, Service, requests::size};
use jute::{Reply, Request};
use stateright::actor::Id;
use types::Zxid;
use types::persistent::{OrdMap, OrdSet};
use znode::{SessionId, Tree};

/// Answers of more bytes than this are left to the service.
pub const MAX_RESPONSE_BYTES: usize = 16 << 10;
/// The same for a multiRead of more parts.
const PARTS: usize = 128;

/// The service at one moment. To make one costs O(1), and it never changes.
pub struct View {
    tree: Tree,
    applied: Zxid,
    connections: OrdMap<Id, Connection>,
    local: LocalSessions,
    heard: Heard,
    features: Option<Features>,
    variant: Variant,
}

/// Where a server notes that it has heard of a session of the ensemble.
enum Heard {
    Leader(Expiry),
    /// Since the last session tick.
    Learner(OrdSet<SessionId>),
    /// Read-only mode.
    Nowhere,
}

/// What one connection may see of a [`View`].
pub struct SessionView<'a> {
    view: &'a View,
    id: Id,
    connection: &'a Connection,
}

/// Whether a request is a read that leaves no watch. A ping is none: its answer says that the service itself is alive.
pub fn is_plain_read(request: &Request) -> bool {
    match request {
        Request::Exists { watch, .. }
        | Request::GetData { watch, .. }
        | Request::GetChildren { watch, .. } => !watch,
        Request::MultiRead(parts) => parts.len() <= PARTS && parts.iter().all(is_plain_read),
        _ => false,
    }
}

impl Service {
    /// The service as it is now; `None` if it must hear of every read.
    pub fn view(&self, config: &Config) -> Option<View> {
        (!config.reads_through_quorum).then(|| View {
            tree: self.tree.clone(),
            applied: self.applied,
            connections: self.connections.clone(),
            local: self.local.clone(),
            heard: match self.period.as_ref().map(|period| &period.rank) {
                Some(Rank::Leader(leading)) => Heard::Leader(leading.expiry.clone()),
                Some(Rank::Learner { .. }) => Heard::Learner(self.touched.clone()),
                None => Heard::Nowhere,
            },
            features: Features::of(config),
            variant: config.variant,
        })
    }
}

impl View {
    /// What a connection may see; `None` if it has no session, waits for an answer, or was not heard of since the last session tick.
    pub fn session_view(&self, id: Id) -> Option<SessionView<'_>> {
        let connection = self.connections.get(&id)?;
        (connection.is_idle() && self.has_heard(connection.session)).then_some(SessionView {
            view: self,
            id,
            connection,
        })
    }

    /// Whether a word of its client would not prolong a session.
    fn has_heard(&self, session: SessionId) -> bool {
        match &self.heard {
            _ if self.local.contains(session) => self.local.expiry().is_fresh(session),
            Heard::Leader(expiry) => expiry.is_fresh(session),
            Heard::Learner(touched) => touched.contains(&session),
            Heard::Nowhere => true,
        }
    }
}

impl SessionView<'_> {
    /// The answer to a request, or `None` if that is for the service.
    pub fn answer(&self, xid: i32, request: &Request) -> Option<ClientOutput> {
        let (view, session) = (self.view, self.connection.session);
        if !is_plain_read(request) || size::of_answer(&view.tree, request) > MAX_RESPONSE_BYTES {
            return None;
        }
        let Disposition::Read(read) = Disposition::of(request.clone()) else {
            return None;
        };
        let mut reader = Reader {
            tree: &view.tree,
            watches: &mut Watches::default(),
            connection: self.id,
            session,
            auth: &self.connection.auth,
            features: view.features,
            variant: view.variant,
        };
        let (zxid, result) = (view.applied, reader.read(read).result);
        let reply = Reply { xid, zxid, result };
        Some(ClientOutput::Reply { session, reply })
    }
}
