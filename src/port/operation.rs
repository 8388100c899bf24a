//! Classifies and names client requests for metrics, traces and the `cons` command.
//!
//! Spec: `spec/server/server.md`.

use jute::Request;
use service::ClientInput;

/// The type of a request, without its arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Operation {
    pub(super) kind: Kind,
    /// ZooKeeper's four-letter abbreviation.
    pub(super) name: &'static str,
    /// The full name, which traces use.
    pub(super) full: &'static str,
}

/// The category under which the metrics count a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A request that asks for a change, such as a write, or the opening or closing of a session.
    Update,
    /// Any other request except `sync`, including pings and authentication.
    Read,
    /// A `sync`, which waits for the leader but changes nothing. Its latency counts as a read's.
    Sync,
}

impl Operation {
    pub(super) fn of(input: &ClientInput) -> Self {
        let (kind, name, full) = match input {
            ClientInput::Connect { .. } => (Kind::Update, "SESS", "connect"),
            ClientInput::Auth { .. } => (Kind::Read, "AUTH", "auth"),
            ClientInput::Disconnected => (Kind::Read, "NA", "disconnect"),
            ClientInput::Request { request, .. } => named(request),
        };
        Self { kind, name, full }
    }
}

fn named(request: &Request) -> (Kind, &'static str, &'static str) {
    match request {
        Request::Create { .. } => (Kind::Update, "CREA", "create"),
        Request::Delete { .. } => (Kind::Update, "DELE", "delete"),
        Request::SetData { .. } => (Kind::Update, "SETD", "setData"),
        Request::SetAcl { .. } => (Kind::Update, "SETA", "setACL"),
        Request::Multi(_) => (Kind::Update, "MULT", "multi"),
        Request::Reconfig(_) => (Kind::Update, "RECO", "reconfig"),
        Request::MoveLeader { .. } => (Kind::Update, "MOVE", "moveLeader"),
        Request::CloseSession => (Kind::Update, "CLOS", "closeSession"),
        Request::Sync { .. } => (Kind::Sync, "SYNC", "sync"),
        Request::Exists { .. } => (Kind::Read, "EXIS", "exists"),
        Request::GetData { .. } => (Kind::Read, "GETD", "getData"),
        Request::GetAcl { .. } => (Kind::Read, "GETA", "getACL"),
        Request::GetChildren { .. } => (Kind::Read, "GETC", "getChildren"),
        Request::Ping => (Kind::Read, "PING", "ping"),
        Request::Check { .. } => (Kind::Read, "CHEC", "check"),
        Request::Auth { .. } => (Kind::Read, "AUTH", "auth"),
        Request::Sasl { .. } => (Kind::Read, "SASL", "sasl"),
        Request::SetWatches(_) => (Kind::Read, "SETW", "setWatches"),
        Request::AddWatch { .. } => (Kind::Read, "ADDW", "addWatch"),
        Request::CheckWatches { .. } => (Kind::Read, "CHKW", "checkWatches"),
        Request::RemoveWatches { .. } => (Kind::Read, "REMW", "removeWatches"),
        Request::MultiRead(_) => (Kind::Read, "MLTR", "multiRead"),
        Request::GetEphemerals { .. } => (Kind::Read, "GETE", "getEphemerals"),
        Request::GetAllChildrenNumber { .. } => (Kind::Read, "GACN", "getAllChildrenNumber"),
        Request::WhoAmI => (Kind::Read, "WHOA", "whoAmI"),
        Request::KeeperWrite(_) => (Kind::Update, "KEEW", "keeperWrite"),
        Request::KeeperRead(_) => (Kind::Read, "KEER", "keeperRead"),
        Request::Unimplemented(_) | Request::Malformed(_) => (Kind::Read, "UNKN", "unknown"),
    }
}
