//! The class, the names and the path of each request.
//!
//! The service derives from them how it orders a request, and how large its response can be. The
//! client port derives its statistics, traces and audit log.
//!
//! Spec: `spec/service/service.md`.

use super::keeper::{KeeperRead, KeeperWrite};
use super::records::Request;

/// The properties of a request that do not depend on its arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Description {
    /// The effect of the request.
    pub class: Class,
    /// The name, such as `getData`.
    pub name: &'static str,
    /// ZooKeeper's four-letter abbreviation, which the command `cons` shows.
    pub abbreviation: &'static str,
}

/// The effect of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// One operation on the tree, which becomes a transaction.
    TreeWrite,
    /// Any other request that becomes a transaction.
    OtherWrite,
    /// A request that waits for the leader, but changes nothing.
    Sync,
    /// A read of the tree whose response has a fixed size.
    SmallRead,
    /// A read of the tree whose response can be large.
    LargeRead,
    /// A request whose response does not depend on the tree.
    Local,
}

impl Class {
    /// Returns whether the request becomes a transaction.
    pub fn is_write(self) -> bool {
        matches!(self, Self::TreeWrite | Self::OtherWrite)
    }

    /// Returns whether the request is a read whose response depends on the tree.
    pub fn reads_tree(self) -> bool {
        matches!(self, Self::SmallRead | Self::LargeRead)
    }
}

/// Borrows the path of a request, mutably if `$request` is a mutable reference.
macro_rules! path_of {
    ($request:expr) => {
        match $request {
            Request::Create { path, .. }
            | Request::Delete { path, .. }
            | Request::Exists { path, .. }
            | Request::GetData { path, .. }
            | Request::SetData { path, .. }
            | Request::GetAcl { path, .. }
            | Request::SetAcl { path, .. }
            | Request::GetChildren { path, .. }
            | Request::Check { path, .. }
            | Request::AddWatch { path, .. }
            | Request::CheckWatches { path, .. }
            | Request::RemoveWatches { path, .. }
            | Request::GetAllChildrenNumber { path, .. }
            | Request::RaiseCounter { path, .. }
            | Request::GetStoredStat { path }
            | Request::Sync { path: Some(path) }
            | Request::KeeperRead(KeeperRead { path, .. })
            | Request::KeeperWrite(
                KeeperWrite::CheckNotExists { path, .. }
                | KeeperWrite::CheckStat { path, .. }
                | KeeperWrite::CreateIfNotExists { path, .. }
                | KeeperWrite::RemoveRecursive { path, .. }
                | KeeperWrite::TryRemove { path, .. },
            ) => Some(path),
            Request::Multi(_)
            | Request::Reconfig(_)
            | Request::MoveLeader { .. }
            | Request::RaiseVersion { .. }
            | Request::EndSession { .. }
            | Request::CloseSession
            | Request::Sync { path: None }
            | Request::Ping
            | Request::Auth { .. }
            | Request::Sasl { .. }
            | Request::SetWatches(_)
            | Request::MultiRead(_)
            | Request::GetEphemerals { .. }
            | Request::WhoAmI
            | Request::Unimplemented(_)
            | Request::Malformed(_) => None,
        }
    };
}

impl Request {
    /// Returns the class and the names of the request.
    #[inline]
    pub fn description(&self) -> Description {
        let (class, name, abbreviation) = match self {
            Self::Create { .. } => (Class::TreeWrite, "create", "CREA"),
            Self::Delete { .. } => (Class::TreeWrite, "delete", "DELE"),
            Self::SetData { .. } => (Class::TreeWrite, "setData", "SETD"),
            Self::SetAcl { .. } => (Class::TreeWrite, "setACL", "SETA"),
            Self::Multi(_) => (Class::OtherWrite, "multi", "MULT"),
            Self::Reconfig(_) => (Class::OtherWrite, "reconfig", "RECO"),
            Self::MoveLeader { .. } => (Class::OtherWrite, "moveLeader", "MOVE"),
            Self::RaiseVersion { .. } => (Class::OtherWrite, "raiseVersion", "VERS"),
            Self::EndSession { .. } => (Class::OtherWrite, "endSession", "ENDS"),
            Self::RaiseCounter { .. } => (Class::TreeWrite, "raiseCounter", "SEQU"),
            Self::GetStoredStat { .. } => (Class::SmallRead, "getStoredStat", "GETS"),
            Self::CloseSession => (Class::OtherWrite, "closeSession", "CLOS"),
            Self::Sync { .. } => (Class::Sync, "sync", "SYNC"),
            Self::Exists { .. } => (Class::SmallRead, "exists", "EXIS"),
            Self::GetData { .. } => (Class::LargeRead, "getData", "GETD"),
            Self::GetAcl { .. } => (Class::LargeRead, "getACL", "GETA"),
            Self::GetChildren { .. } => (Class::LargeRead, "getChildren", "GETC"),
            Self::Ping => (Class::Local, "ping", "PING"),
            Self::Check { .. } => (Class::Local, "check", "CHEC"),
            Self::Auth { .. } => (Class::Local, "auth", "AUTH"),
            Self::Sasl { .. } => (Class::Local, "sasl", "SASL"),
            Self::SetWatches(_) => (Class::Local, "setWatches", "SETW"),
            Self::AddWatch { .. } => (Class::Local, "addWatch", "ADDW"),
            Self::CheckWatches { .. } => (Class::Local, "checkWatches", "CHKW"),
            Self::RemoveWatches { .. } => (Class::Local, "removeWatches", "REMW"),
            Self::MultiRead(_) => (Class::LargeRead, "multiRead", "MLTR"),
            Self::GetEphemerals { .. } => (Class::LargeRead, "getEphemerals", "GETE"),
            Self::GetAllChildrenNumber { .. } => (Class::SmallRead, "getAllChildrenNumber", "GACN"),
            Self::WhoAmI => (Class::Local, "whoAmI", "WHOA"),
            Self::KeeperWrite(_) => (Class::TreeWrite, "keeperWrite", "KEEW"),
            Self::KeeperRead(_) => (Class::LargeRead, "keeperRead", "KEER"),
            Self::Unimplemented(_) | Self::Malformed(_) => (Class::Local, "unknown", "UNKN"),
        };
        Description {
            class,
            name,
            abbreviation,
        }
    }

    /// Returns the class of the request.
    #[inline]
    pub fn class(&self) -> Class {
        self.description().class
    }

    /// Returns the path, if the request names exactly one znode.
    pub fn path(&self) -> Option<&str> {
        path_of!(self)
    }

    /// Like [`Self::path`], but returns a mutable reference.
    pub fn path_mut(&mut self) -> Option<&mut String> {
        path_of!(self)
    }
}
