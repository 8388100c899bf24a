//! The state of one client connection: its session, its identities and its pending requests.
//!
//! Pending requests form a FIFO queue, so responses are sent in request order.
//!
//! Spec: `spec/service/service.md`.

use crate::requests::classify::{Read, ResponseKind, Submission, Write};
use keepright_data::jute::ConnectRequest;
use keepright_data::znode::{AuthId, Identities, SessionId};
use keepright_types::Zxid;
use keepright_types::persistent::Vector;
use stateright::actor::Id;
use std::net::IpAddr;
use std::sync::Arc;

/// The first message of the connection `id`, with what the runtime knows about the client.
pub struct Handshake {
    /// The actor id of the connection.
    pub id: Id,
    /// The client's message.
    pub request: ConnectRequest,
    /// The client's IP address.
    pub from: IpAddr,
    /// The identities from the client's TLS certificate.
    pub auth_ids: Vec<AuthId>,
}

/// An open connection.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Connection {
    /// The session that the connection has or requests.
    pub session: SessionId,
    /// The progress of the handshake.
    pub stage: SessionStage,
    /// The client's IP address.
    pub address: IpAddr,
    /// The client's identities: its IP address, its certificate if any, and one or more for each
    /// successful authentication request.
    pub auth: Identities,
    /// Requests without a response, oldest first. While the connection is open and attached, the
    /// first is always a write, a sync or a setWatches.
    ///
    /// A vector stores a few pointers inline, so a short queue allocates no block of 64 elements.
    pub pending: Vector<Arc<Pending>>,
    /// Whether the connection may send writes.
    pub attachment: Attachment,
    /// If a snapshot has skipped transactions since the connection was last attached, the last
    /// transaction before them.
    pub gap: Option<Zxid>,
    /// Whether the client has disconnected. The connection stays only until its writes are sent.
    pub is_abandoned: bool,
}

/// Whether a connection may send writes to the leader. See `spec/service/elections-and-clients.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Attachment {
    /// The connection may send writes.
    Attached,
    /// The connection is from an earlier serving period.
    Detached,
    /// The transaction with this cxid is in flight.
    Reattaching {
        /// The cxid of the transaction that reattaches the connection.
        cxid: i32,
    },
}

/// Progress of the handshake.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum SessionStage {
    /// The transaction that creates or resumes the session is in flight.
    Opening {
        /// The transaction's cxid.
        cxid: i32,
        /// Whether the handshake response must include the read-only flag.
        send_read_only_flag: bool,
    },
    /// The handshake is complete.
    Open,
}

/// A request that has no response yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Pending {
    /// The id that the client gave the request.
    pub xid: i32,
    /// The client's identities when the request arrived. Later authentication does not apply to it.
    pub auth: Identities,
    /// The request, and the event for which it waits.
    pub request: Waiting,
}

/// The reason why a request is pending.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Waiting {
    /// A write waits for its transaction to be applied. It may have to be sent again.
    ForTransaction(ResponseKind, Arc<Submission>),
    /// A read waits for the handshake, for earlier writes on the connection, or for a leader.
    ForEarlierRequests(Read),
    /// A sync also waits for the round of syncs with this number.
    ForRound(u64, Read),
}

impl Connection {
    /// Creates a connection with the identities of its IP address and its certificate.
    pub fn new(handshake: Handshake, session: SessionId, stage: SessionStage) -> Self {
        let mut connection = Self {
            session,
            stage,
            address: handshake.from,
            auth: [AuthId::ip(handshake.from)].into(),
            pending: Vector::new(),
            attachment: Attachment::Attached,
            gap: None,
            is_abandoned: false,
        };
        connection.add_auth(handshake.auth_ids);
        connection
    }

    /// Appends a request to the queue.
    pub fn wait(&mut self, xid: i32, request: Waiting) {
        let auth = self.auth.clone();
        self.pending
            .push_back(Arc::new(Pending { xid, auth, request }));
    }

    /// Removes the oldest request.
    pub fn pop_pending(&mut self) -> Option<Arc<Pending>> {
        let oldest = self.pending.pop_front();
        if self.pending.is_empty() {
            // An emptied vector keeps the memory for 64 requests or more.
            self.pending = Vector::new();
        }
        oldest
    }

    /// Adds the context of this connection, whose actor id is `id`, to a write.
    pub fn submission(&self, id: Id, is_local: bool, cxid: i32, write: Write) -> Arc<Submission> {
        Arc::new(Submission {
            connection: id,
            session: self.session,
            is_local,
            cxid,
            auth: self.auth.clone(),
            write,
        })
    }

    /// Returns the writes that have no response yet, oldest first.
    pub fn writes(&self) -> impl Iterator<Item = &Arc<Submission>> {
        self.pending.iter().filter_map(|it| match &it.request {
            Waiting::ForTransaction(_, write) => Some(write),
            _ => None,
        })
    }

    /// Returns whether the oldest pending request is a read or a sync.
    pub fn starts_with_read(&self) -> bool {
        let first = self.pending.front();
        first.is_some_and(|it| !matches!(it.request, Waiting::ForTransaction(..)))
    }

    /// Removes the oldest request if it is a read, or a sync whose round is at most `last_round`.
    /// Returns it with its xid and its identities.
    pub fn take_read(&mut self, last_round: u64) -> Option<(i32, Identities, Read)> {
        match self.pending.front()?.request {
            Waiting::ForTransaction(..) => return None,
            Waiting::ForRound(round, _) if round > last_round => return None,
            Waiting::ForEarlierRequests(_) | Waiting::ForRound(..) => {}
        }
        let Pending { xid, auth, request } = Arc::unwrap_or_clone(self.pop_pending()?);
        match request {
            Waiting::ForEarlierRequests(read) | Waiting::ForRound(_, read) => {
                Some((xid, auth, read))
            }
            Waiting::ForTransaction(..) => unreachable!("a write stays in the queue"),
        }
    }

    /// Returns whether a new read can be served immediately.
    pub fn is_idle(&self) -> bool {
        self.stage == SessionStage::Open && self.pending.is_empty()
    }

    /// Returns whether the client has requested to close its session. Later requests are ignored.
    pub fn is_closing(&self) -> bool {
        let ends = |request: &Waiting| {
            matches!(
                request,
                Waiting::ForTransaction(ResponseKind::Closed, _)
                    | Waiting::ForEarlierRequests(Read::EndLocal)
            )
        };
        self.pending.back().is_some_and(|last| ends(&last.request))
    }

    /// Adds identities that the client has authenticated as.
    pub fn add_auth(&mut self, ids: Vec<AuthId>) {
        ids.into_iter().for_each(|id| self.auth.add(id));
    }
}
